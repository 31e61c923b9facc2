// grid — a table of any length: only the rows in view are elements. Moved through by keyboard, copied as cells.
import { bytes, count, h, tell } from './dom.mjs';
import { copyCells } from './output.mjs';
import { full, isBlob, isInvalidText, isNumber, sortKey } from './stored.mjs';

const ROW = 30; // pixels; as in console.css
const MARGIN = 8; // rows above and below the view
const TEXT_MAX = 300; // characters of a value that are shown

// Unicode has a picture for each control character. A real line end would make its row higher than ROW.
const picture = (control) => (control === '\n' ? '↵' : String.fromCharCode(0x2400 + control.charCodeAt(0)));

// A value in one line, as in a cell.
function brief(value) {
  if (value === null) return 'NULL';
  if (isBlob(value)) return `BLOB ${value.cut ? 'over ' : ''}${bytes(value.length)}`;
  const text = full(value);
  return (text.length > TEXT_MAX ? `${text.slice(0, TEXT_MAX)}…` : text).replace(/[\0-\x1f]/g, picture);
}

// The order of rows by one column, as indexes.
export function sorted(rows, column, down) {
  const keys = rows.map((row) => sortKey(row[column]));
  const compare = ([classA, a], [classB, b]) => classA - classB || (a > b) - (a < b);
  return rows.map((_, i) => i).sort((a, b) => (compare(keys[a], keys[b]) || a - b) * (down ? -1 : 1));
}

let grids = 0;

export class Grid {
  // label     text for screen readers
  // columns   [{name, type, note, link}]; link(row): address of the row that it refers to, or null
  // rows      arrays of values
  // sort      {column, down} or null; onsort(column, down): show the rows in another order
  // filters   one text per column, or null: no filters; onfilter(column, text)
  // onopen    (row, column): Enter, or a double click
  // wholeRows (top, bottom): these rows or a promise of them, if `rows` may have only the start of a value
  constructor(options) {
    Object.assign(this, { sort: null, filters: null, wholeRows: (top, bottom) => this.rows.slice(top, bottom + 1), ...options });
    this.id = `grid-${grids++}`;
    this.top = h('tr', { class: 'space', 'aria-hidden': 'true' }, h('td', { colspan: this.columns.length + 1 }));
    this.bottom = this.top.cloneNode(true);
    this.body = h('tbody');
    this.cols = h('colgroup');
    this.table = h('table', {
      role: 'grid', tabindex: '0', 'aria-label': this.label, 'aria-multiselectable': 'true', 'aria-colcount': this.columns.length + 1,
      onkeydown: (event) => this.key(event),
      onpointerdown: (event) => this.point(event),
      onpointermove: (event) => event.buttons === 1 && event.pointerType === 'mouse' && this.dragging && this.point(event, true),
      onpointerup: () => { this.dragging = false; },
      ondblclick: (event) => event.target.closest('tbody td[data-column]') && this.onopen?.(this.row, this.column),
    }, this.cols, h('thead', {}, this.head()), this.body);
    this.element = h('div', { class: 'grid', onscroll: () => { this.frame ??= requestAnimationFrame(() => this.draw()); } }, this.table);
    this.observer = new ResizeObserver(() => this.draw());
    this.observer.observe(this.element);
    this.show({});
  }

  head() {
    this.titles = this.columns.map(({ name, type, note }, i) => h('th', { scope: 'col', title: note ?? type },
      h('button', { type: 'button', tabindex: '-1', onclick: () => this.onsort?.(i, this.sort?.column === i && !this.sort.down) },
        h('span', {}, name), h('small', {}, type ?? ''))));
    const rows = [h('tr', {}, h('th', { class: 'number', scope: 'col' }, h('span', { class: 'offscreen' }, 'Row')), this.titles)];
    if (this.filters) {
      rows.push(h('tr', { class: 'filters' }, h('td'), this.columns.map(({ name }, i) => h('td', {}, h('input', {
        type: 'search', value: this.filters[i] ?? '', placeholder: 'Filter', 'aria-label': `Filter ${name}`, title: 'text, =text, >5, null, !null',
        onkeydown: (event) => event.stopPropagation(),
        onchange: (event) => this.onfilter(i, event.target.value),
      })))));
    }
    return rows;
  }

  // Shows other rows: {rows, sort, offset}. The head stays, and with it what the user is typing into a filter.
  show(content) {
    Object.assign(this, content);
    this.row = this.column = this.fromRow = this.fromColumn = 0;
    this.table.classList.remove('used');
    this.table.setAttribute('aria-rowcount', this.rows.length + 1);
    for (const title of this.titles) title.ariaSort = null;
    if (this.sort) this.titles[this.sort.column].ariaSort = this.sort.down ? 'descending' : 'ascending';
    if (!this.widths || this.rows.length) this.measure();
    this.element.scrollTop = 0;
    this.draw(true);
  }

  measure() {
    const sample = this.rows.slice(0, 100);
    const digits = String(this.rows.length + (this.offset ?? 0)).length;
    this.widths = this.columns.map(({ name, type, link }, i) => {
      const longest = sample.reduce((most, row) => Math.max(most, brief(row[i]).length), 0) + (link ? 4 : 0);
      return Math.round(Math.min(Math.max(longest * 7.9, name.length * 8.2 + (type?.length ?? 0) * 7 + 14, this.filters ? 84 : 48), 340)) + 24;
    });
    const number = Math.max(44, digits * 8 + 20);
    this.cols.replaceChildren(...[number, ...this.widths].map((width) => {
      const col = h('col');
      col.style.width = `${width}px`;
      return col;
    }));
    this.table.style.width = `${this.widths.reduce((sum, width) => sum + width, number)}px`;
  }

  draw(force = false) {
    this.frame = undefined;
    const first = Math.max(0, Math.floor(this.element.scrollTop / ROW) - MARGIN);
    const last = Math.min(this.rows.length, first + Math.ceil((this.element.clientHeight || 600) / ROW) + 2 * MARGIN);
    if (!force && first === this.first && last === this.last) return;
    Object.assign(this, { first, last });
    const lines = [];
    for (let r = first; r < last; r++) lines.push(this.line(r));
    this.top.firstChild.style.height = `${first * ROW}px`;
    this.bottom.firstChild.style.height = `${(this.rows.length - last) * ROW}px`;
    this.body.replaceChildren(...(first ? [this.top] : []), ...lines, ...(last < this.rows.length ? [this.bottom] : []));
    this.mark();
  }

  line(r) {
    const cells = this.columns.map(({ link }, c) => {
      const value = this.rows[r][c];
      const kind = value === null ? 'null' : isBlob(value) || isInvalidText(value) ? 'blob' : isNumber(value) ? 'numeric' : undefined;
      const target = link?.(this.rows[r]);
      return h('td', { id: `${this.id}-${r}-${c}`, class: kind, 'data-row': r, 'data-column': c },
        target && h('a', { href: target, tabindex: '-1', title: 'Go to the row it refers to', 'aria-label': 'Go to the row it refers to' }, '↗'), brief(value));
    });
    return h('tr', { 'aria-rowindex': r + 2 }, h('th', { class: 'number', scope: 'row' }, count(r + 1 + (this.offset ?? 0))), cells);
  }

  range() {
    return [Math.min(this.row, this.fromRow), Math.max(this.row, this.fromRow), Math.min(this.column, this.fromColumn), Math.max(this.column, this.fromColumn)];
  }

  mark() {
    const [top, bottom, left, right] = this.range();
    for (const cell of this.body.querySelectorAll('td[data-column]')) {
      const [r, c] = [Number(cell.dataset.row), Number(cell.dataset.column)];
      cell.classList.toggle('active', r === this.row && c === this.column);
      cell.setAttribute('aria-selected', String(r >= top && r <= bottom && c >= left && c <= right));
    }
    if (this.row >= this.first && this.row < this.last) this.table.setAttribute('aria-activedescendant', `${this.id}-${this.row}-${this.column}`);
    else this.table.removeAttribute('aria-activedescendant');
  }

  select(row, column, extend) {
    this.row = Math.max(0, Math.min(row, this.rows.length - 1));
    this.column = Math.max(0, Math.min(column, this.columns.length - 1));
    this.table.classList.add('used');
    if (!extend) [this.fromRow, this.fromColumn] = [this.row, this.column];
    this.mark();
    this.onselect?.(this.row, this.column);
  }

  point(event, extend = false) {
    const cell = event.target.closest('td[data-column]');
    if (!cell || event.target.closest('a')) return;
    this.dragging = true;
    this.select(Number(cell.dataset.row), Number(cell.dataset.column), extend || event.shiftKey);
  }

  // Scrolls so that the active cell is in view, beside the fixed head and the row numbers.
  reveal() {
    const head = this.table.tHead.offsetHeight;
    const top = this.row * ROW;
    const view = this.element;
    if (top < view.scrollTop) view.scrollTop = top;
    else if (top + ROW > view.scrollTop + view.clientHeight - head) view.scrollTop = top + ROW - view.clientHeight + head;
    this.draw();
    const cell = this.body.querySelector('td.active');
    const number = this.cols.firstChild.offsetWidth || 44;
    if (!cell) return;
    if (cell.offsetLeft - number < view.scrollLeft) view.scrollLeft = cell.offsetLeft - number;
    else if (cell.offsetLeft + cell.offsetWidth > view.scrollLeft + view.clientWidth) view.scrollLeft = cell.offsetLeft + cell.offsetWidth - view.clientWidth;
  }

  key(event) {
    if (event.target !== this.table) return;
    const page = Math.max(1, Math.floor(this.element.clientHeight / ROW) - 2);
    const step = {
      ArrowDown: [1, 0], ArrowUp: [-1, 0], ArrowLeft: [0, -1], ArrowRight: [0, 1], PageDown: [page, 0], PageUp: [-page, 0],
      Home: event.ctrlKey ? [-Infinity, -Infinity] : [0, -Infinity], End: event.ctrlKey ? [Infinity, Infinity] : [0, Infinity],
    }[event.key];
    if (step) {
      this.select(this.row + step[0], this.column + step[1], event.shiftKey);
      this.reveal();
    } else if (event.key === 'Enter' && this.rows.length) this.onopen?.(this.row, this.column);
    else if ((event.key === 'Delete' || event.key === 'Backspace') && this.ondelete && this.rows.length) this.ondelete(this.range());
    else if (event.key.toLowerCase() === 'c' && (event.ctrlKey || event.metaKey) && !getSelection().toString()) this.copy().catch((error) => tell(`Nothing was copied. ${error.message}`));
    else if (event.key.toLowerCase() === 'a' && (event.ctrlKey || event.metaKey)) {
      [this.fromRow, this.fromColumn, this.row, this.column] = [0, 0, this.rows.length - 1, this.columns.length - 1];
      this.mark();
    } else return;
    event.preventDefault();
  }

  // The selected cells, for a spreadsheet.
  async copy() {
    const [top, bottom, left, right] = this.range();
    const rows = await this.wholeRows(top, bottom);
    await copyCells(rows.map((row) => row.slice(left, right + 1)));
    this.table.focus();
  }
}
