// output — values that leave the page, as a file or through the clipboard. A spreadsheet must not run any of them as a formula.
import { GUARD, csvLines, isFormula, quoted } from './csv.mjs';
import { copy, download, h } from './dom.mjs';
import { stringify } from './json.mjs';
import { folded } from './sql.mjs';
import { full, isBlob, isInvalidText } from './stored.mjs';

/** @typedef {import('./stored.mjs').Value} Value */
/** @typedef {{columns: string[], types: string[], rows: Value[][]}} Result */

let guards = true; // for all views, until the page is loaded again

/** @param {string} [className] */
export function guardOption(className) {
  const box = h('input', { type: 'checkbox', checked: guards, onchange: () => { guards = !guards; } });
  new IntersectionObserver(() => { box.checked = guards; }).observe(box); // another view may have changed it
  return h('label', { class: className, title: `In CSV files and copied cells, ${GUARD} precedes text that a spreadsheet would run. An import removes it.` }, box, ' Guard formulas');
}

// ---- the clipboard

// A spreadsheet divides pasted text at tabs and line ends, and removes the quotes around each part.
const hasFormula = (/** @type {string} */ text) => text.split(/[\t\r\n]/).some((part) => isFormula(part.replace(/^[" ]+/, '')));

/** @param {Value} value */
function cell(value) {
  const text = full(value);
  const guarded = guards && (isFormula(text) || text.startsWith(GUARD)) ? GUARD + text : text;
  return /["\t\r\n]/.test(text) ? quoted(guarded) : guarded;
}

/**
 * A single value is copied as it is, for any program, unless it needs the guard.
 * @param {Value[][]} rows
 */
export function copyCells(rows) {
  const isSingle = rows.length === 1 && rows[0].length === 1;
  if (isSingle && !(guards && hasFormula(full(rows[0][0])))) return copy(full(rows[0][0]));
  return copy(rows.map((row) => row.map(cell).join('\t')).join('\n'));
}

// ---- files

/**
 * Of two columns with one name, a reader of JSON keeps only one, and an import refuses them. So the later ones become name:1, name:2, …
 * @param {string[]} columns
 */
function uniqueNames(columns) {
  const original = new Set(columns.map(folded));
  const nextSuffix = new Map();
  return columns.map((name) => {
    const key = folded(name);
    let suffix = nextSuffix.get(key) ?? 0;
    while (suffix > 0 && original.has(`${key}:${suffix}`)) suffix++;
    nextSuffix.set(key, suffix + 1);
    return suffix > 0 ? `${name}:${suffix}` : name;
  });
}

const base64 = (/** @type {number[]} */ bytes) => btoa(bytes.map((byte) => String.fromCharCode(byte)).join(''));

/** @param {Value} value */
function jsonValue(value) {
  if (isBlob(value)) return `{"$blob":"${base64(value)}"}`;
  return isInvalidText(value) ? `{"$text":"${base64(value.text)}"}` : stringify(value);
}

/** @param {Result} result */
function jsonLines({ columns, rows }) {
  const keys = uniqueNames(columns).map((name) => JSON.stringify(name));
  const object = (/** @type {Value[]} */ row) => `{${row.map((value, i) => `${keys[i]}:${jsonValue(value)}`).join(',')}}`;
  return ['[\n', ...rows.map((row, r) => `${object(row)}${r + 1 < rows.length ? ',' : ''}\n`), ']\n'];
}

/** @param {Result} result */
function importableCsvLines(result) {
  const r = result.rows.findIndex((row) => row.some(isInvalidText));
  if (r >= 0) {
    throw new Error(`Row ${r + 1}, column ${result.columns[result.rows[r].findIndex(isInvalidText)]} has a text that is not valid UTF-8, which an import would refuse. `
      + 'Download JSON, or switch off "Guard formulas" to get the exact bytes.');
  }
  return csvLines({ ...result, columns: uniqueNames(result.columns) }, true);
}

/**
 * @param {'CSV' | 'JSON'} kind
 * @param {Result} result
 */
export function downloadResult(kind, result) {
  if (kind === 'JSON') download('result.json', jsonLines(result), 'application/json');
  else download('result.csv', guards ? importableCsvLines(result) : csvLines(result, false), 'text/csv');
}
