// editor — a text area for SQL with colours and completion.
//
// The text area is the real control: selection, undo, input methods, screen readers and phones work as everywhere. Behind it lies a
// coloured copy of its text, which is also measured to place the list of completions.
import { h } from './dom.mjs';
import { tokens, name as sqlName, COMPLETIONS, FUNCTIONS } from './sql.mjs';
import { schema } from './schema.mjs';

const COLOURED_MAX = 50000; // characters; a longer text has no colours
const LIST_MAX = 8;

export class Editor {
  constructor({ value = '', label, onchange }) {
    this.onchange = onchange;
    this.copy = h('pre', { 'aria-hidden': 'true' });
    this.list = h('ul', { class: 'completions', role: 'listbox', id: 'completions', 'aria-label': 'Completions', hidden: true });
    this.area = h('textarea', {
      'aria-label': label, 'aria-autocomplete': 'list', 'aria-controls': 'completions', spellcheck: 'false', autocapitalize: 'off',
      autocomplete: 'off', autocorrect: 'off', wrap: 'off', value,
      oninput: () => { this.paint(); this.suggest(false); },
      onscroll: () => this.follow(),
      onblur: () => this.close(),
      onclick: () => this.close(),
      onkeydown: (event) => this.key(event),
    });
    this.element = h('div', { class: 'editor' }, this.copy, this.area, this.list);
    this.options = [];
    this.paint();
  }

  get value() { return this.area.value; }

  set value(text) {
    this.area.value = text;
    this.paint();
  }

  // [from, to] of the selection; null if it is blank.
  get selection() {
    const { value, selectionStart, selectionEnd } = this.area;
    return value.slice(selectionStart, selectionEnd).trim() ? [selectionStart, selectionEnd] : null;
  }

  paint() {
    const text = this.area.value;
    const parts = text.length > COLOURED_MAX ? [text]
      : tokens(text).map(({ kind, text: part }) => (kind === 'space' || kind === 'other' || kind === 'word' ? part : h('span', { class: kind }, part)));
    this.copy.replaceChildren(...parts, '\n');
    this.element.style.setProperty('--lines', text.split('\n', 31).length);
    this.follow();
    this.onchange?.(text);
  }

  follow() {
    this.copy.scrollTop = this.area.scrollTop;
    this.copy.scrollLeft = this.area.scrollLeft;
  }

  // ---- completion

  // {word, table}: the name before the caret, and what stands before its dot
  before() {
    const head = this.area.value.slice(0, this.area.selectionStart);
    const last = tokens(head).at(-1);
    if (last && ['comment', 'string'].includes(last.kind)) return null;
    const [, table, word] = /(?:([\w\u0080-\uffff]+|"[^"]*")\.)?([\w\u0080-\uffff]*)$/.exec(head);
    return { word, table: table?.replaceAll('"', '') };
  }

  candidates({ word, table }) {
    const text = this.area.value;
    const objects = [...schema.objects.values()];
    const used = objects.filter(({ name }) => text.toLowerCase().includes(name.toLowerCase()));
    const columns = (list) => list.flatMap((object) => object.columns.map((c) => [c.name, `${object.name} · ${c.type.toLowerCase() || 'column'}`]));
    let all;
    if (table) {
      const escaped = table.replace(/[^\w]/g, '\\$&');
      const alias = new RegExp(`([\\w\\u0080-\\uffff]+)"?\\s+(?:as\\s+)?${escaped}\\b`, 'i').exec(text)?.[1];
      const same = (name, other) => name.toLowerCase() === other?.toLowerCase();
      const owners = objects.filter(({ name }) => same(name, table));
      const aliased = objects.filter(({ name }) => same(name, alias));
      all = columns([owners, aliased, used, objects].find((list) => list.length) ?? []); // an alias may be written before its table
    } else {
      all = [...columns(used), ...objects.map(({ name, kind }) => [name, kind]), ...FUNCTIONS.map((each) => [each, 'function']),
        ...COMPLETIONS.map((each) => [each, ''])];
    }
    const start = word.toLowerCase();
    const seen = new Set();
    return all.filter(([name]) => name.toLowerCase().startsWith(start) && name.length > start.length && !seen.has(name.toLowerCase())
      && seen.add(name.toLowerCase()));
  }

  suggest(asked) {
    const place = this.before();
    if (!place || (!asked && !place.table && place.word.length < 2)) {
      this.close();
      return;
    }
    this.word = place.word;
    this.options = this.candidates(place).slice(0, LIST_MAX);
    this.active = 0;
    this.moved = asked;
    this.show();
  }

  show() {
    this.list.hidden = this.options.length === 0;
    this.list.replaceChildren(...this.options.map(([name, note], i) => h('li', {
      role: 'option', id: `completion-${i}`, 'aria-selected': String(i === this.active),
      onpointerdown: (event) => { event.preventDefault(); this.active = i; this.accept(); },
    }, h('span', {}, name), h('small', {}, note))));
    if (this.list.hidden) this.area.removeAttribute('aria-activedescendant');
    else {
      this.area.setAttribute('aria-activedescendant', `completion-${this.active}`);
      this.place();
    }
  }

  // Below the word: where the copy has it.
  place() {
    let offset = this.area.selectionStart - this.word.length;
    const walker = document.createTreeWalker(this.copy, NodeFilter.SHOW_TEXT);
    let node = walker.nextNode();
    while (node && offset > node.length) {
      offset -= node.length;
      node = walker.nextNode();
    }
    if (!node) return;
    const range = document.createRange();
    range.setStart(node, offset);
    range.setEnd(node, Math.min(offset + 1, node.length));
    const box = range.getBoundingClientRect();
    const frame = this.element.getBoundingClientRect();
    const width = Math.min(320, frame.width - 16);
    this.list.style.width = `${width}px`;
    this.list.style.left = `${Math.max(8, Math.min(box.left - frame.left - 10, frame.width - width - 8))}px`;
    this.list.style.top = `${box.bottom - frame.top + 4}px`;
  }

  accept() {
    let [text] = this.options[this.active];
    const isName = schema.objects.has(text) || this.options[this.active][1].includes('·');
    if (isName) text = sqlName(text);
    if (this.options[this.active][1] === 'function') text += '(';
    const end = this.area.selectionStart;
    this.area.setSelectionRange(end - this.word.length, end);
    this.insert(text);
    this.close();
  }

  // Keeps the browser's undo.
  insert(text) {
    this.area.focus();
    if (!document.execCommand('insertText', false, text)) {
      this.area.setRangeText(text, this.area.selectionStart, this.area.selectionEnd, 'end');
      this.paint();
    }
  }

  close() {
    this.options = [];
    this.list.hidden = true;
    this.area.removeAttribute('aria-activedescendant');
  }

  key(event) {
    const open = this.options.length > 0;
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === ' ' && event.ctrlKey) this.suggest(true);
    else if (open && step) {
      this.active = (this.active + step + this.options.length) % this.options.length;
      this.moved = true;
      this.show();
    } else if (open && event.key === 'Escape') {
      this.close();
      event.stopPropagation();
    } else if (open && !event.ctrlKey && !event.metaKey && !event.shiftKey && (event.key === 'Tab' || (event.key === 'Enter' && this.moved))) this.accept();
    else return;
    event.preventDefault();
  }
}
