// field — the controls for one column in the form of a row, and the SQL for what was entered.
import { h } from './dom.mjs';
import { affinity, isNumber, literal, tokens } from './sql.mjs';
import { full, isBlob, isInvalidText, isNumber as isNumeric } from './stored.mjs';
import { blobParts } from './value.mjs';

/** @typedef {{name: string, type: string, notNull: boolean, preset: string | null, key: number}} Column */

const KINDS = { value: 'Value', text: 'Text', null: 'NULL', default: 'Default', hex: 'BLOB: hex', file: 'BLOB: file' };
const LINE_END = /\r\n|\r|\n/g;

/**
 * What was typed, as SQL: a number where the column, or the value before, is one.
 * @param {string} text @param {{type: string}} column @param {unknown} [old]
 */
export function typedLiteral(text, column, old) {
  const kind = affinity(column.type);
  const numeric = kind === 'BLOB' ? old === undefined || old === null || isNumeric(old) : kind !== 'TEXT';
  return numeric && isNumber(text) ? text.trim() : literal(text);
}

/**
 * A <textarea> turns each line end into LF. This gives the lines of `typed` the ends that they had in `old`.
 * @param {string} typed @param {string} old
 */
export function withLineEnds(typed, old) {
  const ends = old.match(LINE_END) ?? [];
  const oldLines = old.split(LINE_END);
  const lines = typed.split('\n');
  const firstChanged = lines.findIndex((line, i) => line !== oldLines[i]);
  // From the first change on, the lines are counted from the end.
  const oldIndex = (/** @type {number} */ i) => (firstChanged < 0 || i < firstChanged ? i : Math.max(firstChanged, i + oldLines.length - lines.length));
  let i = 0;
  return typed.replaceAll('\n', () => ends[oldIndex(i++)] ?? ends.at(-1) ?? '\n');
}

/**
 * UPDATE has no DEFAULT, so it needs the expression. In a DEFAULT clause, a name is a text.
 * @param {string} preset
 */
function presetSql(preset) {
  const [{ kind }, ...others] = tokens(preset);
  if (others.length > 0 || /^(true|false)$/i.test(preset)) return preset;
  if (kind === 'name') return literal(preset.slice(1, -1).replaceAll(preset[0].repeat(2), preset[0]));
  return kind === 'word' ? literal(preset) : preset;
}

/** @param {Column} column */
function presetText(column) {
  if (column.preset !== null) return `default: ${column.preset}`;
  return column.key && affinity(column.type) === 'INTEGER' ? 'next number' : 'NULL';
}

/** @param {unknown} old */
function kindOf(old) {
  if (old === undefined) return 'default';
  if (old === null) return 'null';
  return isBlob(old) ? 'file' : 'value';
}

export class Field {
  #old;
  #firstKind;
  #firstText;
  #kind;
  #file;
  /** @type {number[] | undefined} */
  #bytes;

  /** @param {Column} column @param {import('./stored.mjs').Value | undefined} old  undefined in a new row @param {() => void} onchange */
  constructor(column, old, onchange) {
    this.column = column;
    this.#old = old;
    this.#firstKind = kindOf(old);
    const changed = () => {
      this.#draw();
      onchange();
    };
    const offered = Object.entries(KINDS).filter(([kind]) => kind === this.#firstKind
      || ((kind !== 'null' || !column.notNull) && (kind !== 'default' || column.preset !== null)));
    this.#kind = h('select', { 'aria-label': `Kind of ${column.name}`, onchange: changed }, offered.map(([value, text]) => h('option', { value }, text)));
    this.#kind.value = this.#firstKind;
    this.area = h('textarea', { rows: 1, spellcheck: 'false', value: this.#firstKind === 'value' ? full(old ?? null) : '', oninput: () => { this.#typed(); changed(); } });
    this.#firstText = this.area.value;
    this.#file = h('input', { type: 'file', 'aria-label': `New content of ${column.name}`, onchange: () => this.#read().then(changed) });
    this.element = h('div', { class: 'row' },
      h('label', { class: 'field' }, h('span', {}, column.name, ' ', h('small', { class: 'muted' }, column.type.toLowerCase())), this.area, this.#file),
      this.#kind, isBlob(old) && h('div', {}, blobParts(old)));
    this.#draw();
  }

  // Typing replaces NULL or the default, and deleting what was typed brings it back.
  #typed() {
    const textless = ['null', 'default'];
    if (textless.includes(this.#kind.value)) this.#kind.value = 'value';
    else if (this.area.value === '' && this.#kind.value === 'value' && textless.includes(this.#firstKind)) this.#kind.value = this.#firstKind;
  }

  async #read() {
    const [file] = this.#file.files ?? [];
    this.#bytes = file && [...new Uint8Array(await file.arrayBuffer())];
  }

  #draw() {
    const kind = this.#kind.value;
    if (kind === 'null' || kind === 'default') this.area.value = '';
    this.area.placeholder = { null: 'NULL', default: presetText(this.column), hex: '00ff' }[kind] ?? 'empty text';
    this.area.hidden = kind === 'file';
    this.#file.hidden = kind !== 'file';
  }

  // The new value as SQL; undefined if the statement must not name this column. Throws if the input is incomplete.
  get sql() {
    const { column, area: { value: text } } = this;
    const kind = this.#kind.value;
    if (kind === this.#firstKind && (kind === 'file' ? !this.#bytes : text === this.#firstText)) return undefined;
    if (kind === 'null') return 'NULL';
    if (kind === 'default') return presetSql(column.preset ?? 'NULL');
    if (kind === 'file') {
      if (!this.#bytes) throw new Error(`Choose a file for ${column.name}.`);
      return literal(this.#bytes);
    }
    if (kind === 'hex') {
      const digits = text.replace(/\s/g, '');
      if (!/^[\da-f]*$/i.test(digits) || digits.length % 2) throw new Error(`${column.name} needs two hexadecimal digits for each byte, such as 00ff.`);
      return `x'${digits}'`;
    }
    const typed = typeof this.#old === 'string' ? withLineEnds(text, this.#old) : text;
    if (kind === 'text') return literal(typed);
    if (isInvalidText(this.#old)) throw new Error(`${column.name} is not valid UTF-8, and cannot be edited. Choose Text to replace it with what is shown.`);
    if (typed === '' && !['TEXT', 'BLOB'].includes(affinity(column.type))) throw new Error(`${column.name} is empty: choose NULL, or Text for an empty text.`);
    return typedLiteral(typed, column, this.#old);
  }
}
