// view_data — tables and views: their rows, structure and SQL.
import { query, run, session } from './api.mjs';
import { code } from './code.mjs';
import { count, h, plural, tell } from './dom.mjs';
import { deleteRows, dropObject, editRow, matches } from './edit.mjs';
import { Grid } from './grid.mjs';
import { importFile } from './import.mjs';
import { guardOption } from './output.mjs';
import { onSchema, readSchema, schema } from './schema.mjs';
import { condition, folded, literal, name as sqlName } from './sql.mjs';
import { full, isBlob, isInvalidText } from './stored.mjs';
import { showValue } from './value.mjs';

const PAGE = 500; // rows
const COUNT_LIMIT = '2s'; // a large table is not counted at any price
const VALUE_MAX = 10000; // characters or bytes of a value that are read with a page

// The address has the choices of the user, so that Back and a reload keep them: #data/TABLE?COLUMN=FILTER&.sort=COLUMN&.down&.page=2&.structure
// The name of a column that begins with a dot gets a second one.
const filterKey = (column) => column.replace(/^\./, '..');
export const address = (table, choices = []) => `#data/${encodeURIComponent(table)}?${new URLSearchParams(choices)}`.replace(/\?$/, '');

// The start of a long value. length() stops at a NUL, so a text that substr() would cut there is read whole.
const shortened = (column) => `iif(length(${column}) > ${VALUE_MAX}, substr(${column}, 1, ${VALUE_MAX + 1}), ${column})`;
const mayBeCut = (value) => (isInvalidText(value) ? value.text : value)?.length > VALUE_MAX;
const beginsWith = (whole, part) => (mayBeCut(part) ? full(whole).startsWith(full(part).slice(0, VALUE_MAX)) : literal(whole) === literal(part));

// The address of the row that `row` of the table refers to; null if it refers to none.
function parentAddress(table, link, row) {
  const values = link.from.map((name) => row[table.columns.findIndex((column) => column.name === name)]);
  return values.includes(null) ? null : address(link.table, link.to.map((name, i) => [filterKey(name), `=${literal(values[i])}`]));
}

const linksOf = (table, column) => table.links.filter((link) => link.from.includes(column.name));

export class DataView {
  constructor() {
    this.search = h('input', { type: 'search', placeholder: 'Find a table', 'aria-label': 'Find a table', oninput: () => this.listObjects() });
    this.list = h('ul');
    this.side = h('nav', { class: 'side', 'aria-label': 'Tables and views' }, this.search, this.list);
    this.pick = h('select', { class: 'pick', 'aria-label': 'Table', onchange: (event) => { location.hash = address(event.target.value); } });
    this.main = h('div', { class: 'object' });
    this.element = h('section', { class: 'data', 'aria-label': 'Data' }, this.side, this.main);
    onSchema(() => { this.listObjects(); if (!this.element.hidden && this.element.isConnected) this.show(this.path, this.choices); });
    this.listObjects();
  }

  listObjects() {
    const word = this.search.value.toLowerCase();
    this.search.hidden = schema.names.length < 10;
    const groups = [['Tables', ['table', 'virtual']], ['Views', ['view']], ['Shadow tables', ['shadow']]];
    const entries = groups.map(([title, kinds]) => [title, schema.names.filter((each) => kinds.includes(schema.objects.get(each).kind)
      && each.toLowerCase().includes(word))]).filter(([, names]) => names.length);
    this.list.replaceChildren(...entries.map(([title, names]) => h('li', {}, h('h2', {}, title), h('ul', {}, names.map((each) => h('li', {}, h('a', {
      href: address(each), 'aria-current': each === this.table?.name ? 'page' : undefined,
    }, each)))))));
    this.pick.replaceChildren(...entries.map(([title, names]) => h('optgroup', { label: title }, names.map((each) => h('option', { value: each }, each)))));
    this.pick.value = this.table?.name ?? '';
  }

  // path: the table's name, or '' for the one that was shown last; choices: URLSearchParams
  show(path, choices) {
    const named = (name) => schema.objects.get(name) ?? [...schema.objects.values()].find((each) => folded(each.name) === folded(name));
    const last = schema.objects.get(this.table?.name);
    const table = path ? named(path) : last ?? schema.objects.get(schema.names[0]);
    if (path || !last) this.choices = choices;
    this.table = table;
    this.path = table?.name ?? path;
    this.started = null;
    this.listObjects();
    if (table) this.draw();
    else if (schema.names.length) this.main.replaceChildren(h('div', { class: 'bar' }, this.pick), h('p', { class: 'empty' }, `There is no table or view "${path}".`));
    else {
      this.main.replaceChildren(h('div', { class: 'empty' }, h('h1', {}, 'No tables yet'), h('p', {}, 'Create the first one in ', h('a', { href: '#sql' }, 'SQL'), ':'),
        code('CREATE TABLE pets (id INTEGER PRIMARY KEY, name TEXT);'), session.may.execute && h('button', { onclick: () => this.import() }, 'Import a file…')));
    }
  }

  // ---- the choices of the user

  get filters() { return this.table.columns.map((column) => this.choices.get(filterKey(column.name)) ?? ''); }

  get page() { return Math.max(0, (parseInt(this.choices.get('.page'), 10) || 1) - 1); }

  get structure() { return this.choices.has('.structure'); }

  get sort() {
    const column = this.table.columns.findIndex((each) => each.name === this.choices.get('.sort'));
    return column < 0 ? null : { column, down: this.choices.has('.down') };
  }

  // changes: key → value; null removes a choice
  choose(changes) {
    for (const [key, value] of Object.entries(changes)) {
      if (value === null) this.choices.delete(key);
      else this.choices.set(key, value);
    }
    if (this.element.isConnected) history.replaceState(null, '', address(this.table.name, this.choices));
  }

  turnTo(page, changes = {}) {
    this.choose({ ...changes, '.page': page ? page + 1 : null });
    return this.read();
  }

  draw() {
    const { table } = this;
    this.choose({});
    this.place = h('div', { class: 'fill' });
    this.info = h('span', { class: 'muted', role: 'status' });
    this.back = h('button', { 'aria-label': 'Previous page', title: 'Previous page', hidden: true, onclick: () => this.turnTo(this.page - 1) }, '‹');
    this.next = h('button', { 'aria-label': 'Next page', title: 'Next page', hidden: true, onclick: () => this.turnTo(this.page + 1) }, '›');
    const tab = (title, structure) => h('button', {
      role: 'tab', 'aria-selected': String(this.structure === structure), onclick: () => { this.choose({ '.structure': structure ? '' : null }); this.draw(); },
    }, title);
    this.main.replaceChildren(
      h('div', { class: 'bar' }, this.pick, h('h1', {}, table.name), h('div', { role: 'tablist', class: 'tabs', 'aria-label': table.name }, tab('Rows', false), tab('Structure', true)),
        !this.structure && this.changes(), h('span', { class: 'gap' }), !this.structure && [guardOption('wide'), this.info, this.back, this.next],
        h('button', { 'aria-label': 'Refresh', title: 'Read tables and rows again', onclick: () => this.refresh() }, '↻')),
      this.place,
    );
    if (this.structure) {
      this.place.replaceChildren(this.describe());
      return;
    }
    this.shown = this.makeGrid();
    this.note = h('p', { hidden: true });
    this.place.replaceChildren(this.shown.element, this.note);
    this.showRows([]);
    this.read();
  }

  async refresh() {
    await readSchema().catch((error) => tell(error.message));
    this.main.querySelector('[aria-label=Refresh]')?.focus();
  }

  // ---- changes

  get writable() { return session.may.execute && this.table.key.length > 0; }

  changes() {
    if (!this.writable) return null;
    this.selected = [ // disabled until a row is selected
      h('button', { title: 'Enter, or a double click', onclick: () => this.open(this.shown.row, this.shown.column) }, 'Edit'),
      h('button', { title: 'Delete: the selected rows', onclick: () => this.delete(this.shown.range()) }, 'Delete')];
    return [h('button', { onclick: () => this.change(editRow(this.table)) }, 'Add row'), this.selected,
      h('button', { onclick: () => this.import(this.table) }, 'Import…')];
  }

  async edit(r, column) {
    if (this.rows[r]) this.change(editRow(this.table, { key: this.keys[r], row: (await this.wholeRows(r, r))[0], focus: column }));
  }

  delete([top, bottom]) {
    if (this.rows.length) this.change(deleteRows(this.table, this.keys.slice(top, bottom + 1), this.rows.slice(top, bottom + 1)));
  }

  // Reads the rows again if a dialog changed some, and returns to the cell.
  async change(dialog) {
    const { row, column } = this.shown;
    if (await dialog) await this.read();
    this.shown.table.focus({ preventScroll: true });
    this.shown.select(row, column);
    this.shown.reveal();
  }

  async drop() {
    const { table } = this;
    if (!await dropObject(table)) return;
    this.path = '';
    this.choices = new URLSearchParams();
    await readSchema();
  }

  async import(table) {
    const target = await importFile(table);
    if (!target) return;
    await readSchema();
    location.hash = address(target);
  }

  // ---- rows

  async read() {
    const { table, page, sort, filters } = this;
    const started = this.started = {};
    const conditions = table.columns.map((column, i) => condition(column.name, column.type, filters[i])).filter(Boolean).join(' AND ');
    const from = `FROM ${sqlName(table.name)}${conditions && ` WHERE ${conditions}`}`;
    const source = sort ? `${from} ORDER BY ${sqlName(table.columns[sort.column].name)}${sort.down ? ' DESC' : ''}` : from;
    const selection = [...table.key.map(sqlName), ...table.columns.map((column) => shortened(sqlName(column.name)))];
    try {
      const [rows] = await query([`SELECT ${selection.join(', ')} ${source} LIMIT ${PAGE + 1} OFFSET ${page * PAGE}`]);
      if (rows.length === 0 && page > 0) { // the rows of this page were deleted
        const [[[total]]] = await query([`SELECT count(*) ${from}`]);
        if (this.started === started) await this.turnTo(Math.max(0, Math.min(page, Math.ceil(total / PAGE)) - 1));
      }
      if (this.started !== started) return;
      performance.mark('data');
      this.source = source;
      this.showRows(rows.slice(0, PAGE));
      if (rows.length === 0) this.showNote('empty muted', conditions ? 'No row matches the filters.' : 'The table has no rows.');
      this.showPosition(rows.length > PAGE, from);
    } catch (error) {
      if (this.started !== started) return;
      this.showRows([]);
      this.showNote('error', error.message);
    }
  }

  // rows: each begins with its key
  showRows(rows) {
    this.keys = rows.map((row) => row.splice(0, this.table.key.length));
    this.rows = rows;
    for (const blob of rows.flat().filter(isBlob)) blob.cut = mayBeCut(blob);
    this.shown.show({ rows, sort: this.sort, offset: this.page * PAGE });
    this.note.hidden = true;
    this.info.textContent = '';
    for (const button of this.selected ?? []) button.disabled = true;
  }

  showNote(className, textContent) {
    Object.assign(this.note, { hidden: false, role: className === 'error' ? 'alert' : null, className, textContent });
  }

  showPosition(more, from) {
    const { rows, page, started } = this;
    this.back.hidden = this.next.hidden = !more && page === 0;
    this.back.disabled = page === 0;
    this.next.disabled = !more;
    const first = page * PAGE + 1;
    this.info.textContent = more || page ? `${count(first)} to ${count(first + rows.length - 1)}` : plural(rows.length, 'row');
    if (!more && !page) return;
    run('query', [`SELECT count(*) ${from}`], { limit: COUNT_LIMIT }).then(({ results: [{ rows: [[total] = []] }] }) => {
      if (this.started === started && total !== undefined) this.info.textContent += ` of ${count(total)}`;
    }, () => {});
  }

  // The rows from top to bottom with the rest of their long values. The rows of a view have no key, so they are found by their position.
  async wholeRows(top, bottom) {
    const { table, keys, source } = this;
    const shown = this.rows.slice(top, bottom + 1);
    if (!shown.flat().some(mayBeCut)) return shown;
    const select = `SELECT ${table.columns.map((column) => sqlName(column.name)).join(', ')}`;
    const queries = table.key.length ? keys.slice(top, bottom + 1).map((key) => `${select} FROM ${sqlName(table.name)} WHERE ${matches(table.key, key)}`)
      : [`${select} ${source} LIMIT ${shown.length} OFFSET ${this.shown.offset + top}`];
    const whole = (await query(queries)).flat();
    if (whole.length < shown.length || !shown.every((row, r) => row.every((part, c) => beginsWith(whole[r][c], part)))) {
      throw new Error('The rows have changed meanwhile. Refresh them, and try again.');
    }
    return whole;
  }

  async open(r, c) {
    try {
      if (this.writable) await this.edit(r, c);
      else showValue(this.table.columns[c].name, (await this.wholeRows(r, r))[0][c]);
    } catch (error) {
      tell(error.message);
    }
  }

  makeGrid() {
    const { table } = this;
    return new Grid({
      label: `Rows of ${table.name}`, rows: [], filters: this.filters,
      columns: table.columns.map((column) => {
        const link = linksOf(table, column).find((each) => !each.to.includes(undefined));
        return {
          name: column.name, type: column.type.toLowerCase(), note: `${column.type || 'any type'}${column.key ? ', primary key' : ''}${link ? `, refers to ${link.table}` : ''}`,
          link: link && ((row) => parentAddress(table, link, row)),
        };
      }),
      wholeRows: (top, bottom) => this.wholeRows(top, bottom),
      onselect: () => { for (const button of this.selected ?? []) button.disabled = false; },
      onsort: (column, down) => this.turnTo(0, { '.sort': table.columns[column].name, '.down': down ? '' : null }),
      onfilter: (column, text) => this.turnTo(0, { [filterKey(table.columns[column].name)]: text || null }),
      onopen: (r, c) => this.open(r, c),
      ondelete: this.writable ? (range) => this.delete(range) : undefined,
    });
  }

  // ---- structure

  describe() {
    const { table } = this;
    const part = (title, ...content) => [h('h2', {}, title), ...content];
    return h('div', { class: 'structure' },
      h('table', { class: 'plain' }, h('thead', {}, h('tr', {}, ['Column', 'Type', 'Properties'].map((each) => h('th', { scope: 'col' }, each)))),
        h('tbody', {}, table.columns.map((column) => {
          const properties = [column.key && 'primary key', column.notNull && 'not null', column.preset !== null && `default ${column.preset}`, column.generated && 'generated'].filter(Boolean).join(', ');
          return h('tr', {}, h('th', { scope: 'row' }, column.name), h('td', {}, column.type.toLowerCase()), h('td', {}, properties,
            linksOf(table, column).map((link, i) => [(properties || i > 0) && ', ', 'refers to ', h('a', { href: address(link.table) }, link.table)])));
        }))),
      table.indexes.length > 0 && part('Indexes', table.indexes.map((each) => (each.sql ? code(each.sql) : h('p', { class: 'muted' }, `${each.name}: made by a constraint of the table`)))),
      table.triggers.length > 0 && part('Triggers', table.triggers.map((each) => code(each.sql))),
      part('SQL', code(table.sql), session.may.execute && h('div', {}, h('button', { class: 'quiet', onclick: () => this.drop() }, `Drop ${table.type}…`))));
  }
}
