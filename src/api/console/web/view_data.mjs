// view_data — tables and views: their rows, structure and SQL.
import { query, run, session } from './api.mjs';
import { code } from './code.mjs';
import { count, h, plural, tell } from './dom.mjs';
import { deleteRows, dropObject, editRow, matches } from './edit.mjs';
import { Grid } from './grid.mjs';
import { importFile } from './import.mjs';
import { onSchema, readSchema, schema } from './schema.mjs';
import { condition, literal, name as sqlName } from './sql.mjs';
import { showValue } from './value.mjs';

const PAGE = 500; // rows
const COUNT_LIMIT = '2s'; // a large table is not counted at any price
const VALUE_MAX = 10000; // characters or bytes of a value that are read with a page

export const address = (table, filters = {}) => `#data/${encodeURIComponent(table)}${Object.keys(filters).length ? `?${new URLSearchParams(filters)}` : ''}`;

// What a row is read with: its values, and for each the first letter of its type and whether it was cut ('+').
//
// The values are expressions, because the API converts those of columns that are declared as dates and the like. A BLOB would then come as
// text, hence as hex. max: characters or bytes of a value that are read.
function selection(columns, max) {
  const names = columns.map((column) => sqlName(column.name));
  const values = names.map((each) => `CASE typeof(${each}) WHEN 'blob' THEN hex(substr(${each}, 1, ${max})) WHEN 'text' THEN substr(${each}, 1, ${max}) ELSE ${each} END`);
  return [...values, names.map((each) => `substr(typeof(${each}), 1, 1) || iif(length(${each}) > ${max}, '+', ' ')`).join(' || ')];
}

const fromHex = (text) => Array.from({ length: text.length / 2 }, (_, i) => parseInt(text.substr(2 * i, 2), 16));

// The values of a row that was read so, and whether all are complete.
function received(row) {
  const types = row.pop();
  return { values: row.map((value, i) => (types[2 * i] === 'b' ? Object.assign(fromHex(value), { cut: types[2 * i + 1] === '+' }) : value)), complete: !types.includes('+') };
}

export class DataView {
  constructor() {
    this.search = h('input', { type: 'search', placeholder: 'Find a table', 'aria-label': 'Find a table', oninput: () => this.listObjects() });
    this.list = h('ul');
    this.side = h('nav', { class: 'side', 'aria-label': 'Tables and views' }, this.search, this.list);
    this.pick = h('select', { class: 'pick', 'aria-label': 'Table', onchange: (event) => { location.hash = address(event.target.value); } });
    this.main = h('div', { class: 'object' });
    this.element = h('section', { class: 'data', 'aria-label': 'Data' }, this.side, this.main);
    onSchema(() => { this.listObjects(); if (!this.element.hidden && this.element.isConnected) this.show(this.path, this.given); });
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
    if (this.table) this.pick.value = this.table.name;
  }

  // path: the table's name; given: URLSearchParams, filters by column
  show(path, given) {
    Object.assign(this, { path, given });
    const table = schema.objects.get(path || this.table?.name) ?? schema.objects.get(schema.names[0]);
    if (!table) {
      this.main.replaceChildren(h('div', { class: 'empty' }, h('h1', {}, 'No tables yet'), h('p', {}, 'Create the first one in ', h('a', { href: '#sql' }, 'SQL'), ':'),
        code('CREATE TABLE pets (id INTEGER PRIMARY KEY, name TEXT);'), session.may.execute && h('button', { onclick: () => this.import() }, 'Import a CSV file…')));
      return;
    }
    const same = this.table?.name === table.name && String(given ?? '') === this.shownGiven;
    this.table = table;
    this.shownGiven = String(given ?? '');
    if (!same) {
      this.filters = table.columns.map((column) => given?.get(column.name) ?? '');
      this.sort = null;
      this.page = 0;
    }
    this.listObjects();
    this.draw();
  }

  draw() {
    const { table } = this;
    this.place = h('div', { class: 'fill' });
    this.info = h('span', { class: 'muted', role: 'status' });
    this.back = h('button', { 'aria-label': 'Previous page', title: 'Previous page', onclick: () => { this.page--; this.read(); } }, '‹');
    this.next = h('button', { 'aria-label': 'Next page', title: 'Next page', onclick: () => { this.page++; this.read(); } }, '›');
    const tab = (title, structure) => h('button', { role: 'tab', 'aria-selected': String(Boolean(this.structure) === structure), onclick: () => { this.structure = structure; this.draw(); } }, title);
    this.main.replaceChildren(
      h('div', { class: 'bar' }, this.pick, h('h1', {}, table.name), h('div', { role: 'tablist', class: 'tabs', 'aria-label': table.name }, tab('Rows', false), tab('Structure', true)),
        !this.structure && this.changes(), h('span', { class: 'gap' }), !this.structure && [this.info, this.back, this.next],
        h('button', { 'aria-label': 'Refresh', title: 'Read tables and rows again', onclick: () => this.refresh() }, '↻')),
      this.place,
    );
    if (this.structure) this.place.replaceChildren(this.describe());
    else this.read();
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
      h('button', { title: 'Enter, or a double click', onclick: () => this.edit(this.shown.row, this.shown.column) }, 'Edit'),
      h('button', { title: 'Delete: the selected rows', onclick: () => this.delete(this.shown.range()) }, 'Delete')];
    return [h('button', { onclick: () => this.change(editRow(this.table)) }, 'Add row'), this.selected,
      h('button', { onclick: () => this.import(this.table) }, 'Import…')];
  }

  // The whole row, also if it has long values.
  async wholeRow(r) {
    const { table, keys, rows, complete } = this;
    if (complete[r] || !table.key.length) return rows[r];
    const [[row]] = await query([`SELECT ${selection(table.columns, 1e9).join(', ')} FROM ${sqlName(table.name)} WHERE ${matches(table.key, keys[r])}`]);
    return row ? received(row).values : rows[r];
  }

  async edit(r, column) {
    if (this.rows[r]) this.change(editRow(this.table, { row: await this.wholeRow(r), key: this.keys[r], focus: column }));
  }

  delete([top, bottom]) {
    if (this.rows.length) this.change(deleteRows(this.table, this.keys.slice(top, bottom + 1)));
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
    this.table = null;
    this.structure = false;
    location.hash = '#data';
    await readSchema();
  }

  async import(table) {
    const target = await importFile(table);
    if (!target) return;
    this.table = null;
    await readSchema();
    location.hash = address(target);
  }

  // ---- rows

  get conditions() {
    const all = this.table.columns.map((column, i) => condition(column.name, column.type, this.filters[i] ?? '')).filter(Boolean);
    return all.length ? ` WHERE ${all.join(' AND ')}` : '';
  }

  async read() {
    const { table, page, sort, place } = this;
    const started = this.started = {};
    const order = sort ? ` ORDER BY ${sqlName(table.columns[sort.column].name)}${sort.down ? ' DESC' : ''}` : '';
    const from = ` FROM ${sqlName(table.name)}${this.conditions}`;
    const keys = table.key.map(sqlName);
    try {
      const [rows] = await query([`SELECT ${[...keys, ...selection(table.columns, VALUE_MAX)].join(', ')}${from}${order} LIMIT ${PAGE + 1} OFFSET ${page * PAGE}`]);
      if (this.started !== started) return;
      this.keys = rows.map((row) => row.splice(0, keys.length));
      const all = rows.map(received);
      this.rows = all.map((each) => each.values);
      this.complete = all.map((each) => each.complete);
      this.showRows(rows.length > PAGE, from);
    } catch (error) {
      if (this.started === started) place.replaceChildren(h('p', { class: 'error', role: 'alert' }, error.message), this.grid([]).element);
    }
  }

  showRows(more, from) {
    const { rows, page } = this;
    performance.mark('data');
    rows.length = Math.min(rows.length, PAGE);
    const focused = this.place.querySelector('.filters input:focus')?.getAttribute('aria-label');
    this.place.replaceChildren(this.grid(rows).element, rows.length === 0 && h('p', { class: 'empty muted' }, this.conditions ? 'No row matches the filters.' : 'The table has no rows.') || '');
    if (focused) this.place.querySelector(`.filters input[aria-label="${CSS.escape(focused)}"]`)?.focus();
    this.back.hidden = this.next.hidden = !more && page === 0;
    this.back.disabled = page === 0;
    this.next.disabled = !more;
    const first = page * PAGE + 1;
    this.info.textContent = more || page ? `${count(first)} to ${count(first + rows.length - 1)}` : plural(rows.length, 'row');
    if (!more && !page) return;
    const started = this.started;
    run('query', [`SELECT count(*)${from}`], { limit: COUNT_LIMIT }).then(({ results: [{ rows: [[total] = []] }] }) => {
      if (this.started === started && total !== undefined) this.info.textContent += ` of ${count(total)}`;
    }, () => {});
  }

  grid(rows) {
    this.shown = this.makeGrid(rows);
    for (const button of this.selected ?? []) button.disabled = true;
    return this.shown;
  }

  makeGrid(rows) {
    const { table } = this;
    const links = new Map(table.links.map((link) => [link.from, link]));
    return new Grid({
      label: `Rows of ${table.name}`, rows, offset: this.page * PAGE, sort: this.sort, filters: this.filters,
      columns: table.columns.map((column) => {
        const link = links.get(column.name);
        const target = link && schema.objects.get(link.table);
        const to = link?.to ?? target?.columns.find((each) => each.key)?.name;
        return {
          name: column.name, type: column.type.toLowerCase(), note: `${column.type || 'any type'}${column.key ? ', primary key' : ''}${link ? `, refers to ${link.table}` : ''}`,
          link: to && ((value) => address(link.table, { [to]: `=${typeof value === 'string' ? value : literal(value)}` })),
        };
      }),
      onselect: () => { for (const button of this.selected ?? []) button.disabled = false; },
      onsort: (column, down) => { this.sort = { column, down }; this.page = 0; this.read(); },
      onfilter: (filters) => { this.filters = filters; this.page = 0; this.read(); },
      onopen: async (r, c) => (this.writable ? this.edit(r, c) : showValue(table.columns[c].name, (await this.wholeRow(r))[c])),
      ondelete: this.writable ? (range) => this.delete(range) : undefined,
    });
  }

  // ---- structure

  describe() {
    const { table } = this;
    const links = new Map(table.links.map((link) => [link.from, link]));
    const part = (title, ...content) => [h('h2', {}, title), ...content];
    return h('div', { class: 'structure' },
      h('table', { class: 'plain' }, h('thead', {}, h('tr', {}, ['Column', 'Type', 'Properties'].map((each) => h('th', { scope: 'col' }, each)))),
        h('tbody', {}, table.columns.map((column) => {
          const link = links.get(column.name);
          const properties = [column.key && 'primary key', column.notNull && 'not null', column.preset !== null && `default ${column.preset}`, column.generated && 'generated'].filter(Boolean).join(', ');
          return h('tr', {}, h('th', { scope: 'row' }, column.name), h('td', {}, column.type.toLowerCase()), h('td', {}, properties,
            link && [properties && ', ', 'refers to ', h('a', { href: address(link.table) }, link.table)]));
        }))),
      table.indexes.length > 0 && part('Indexes', table.indexes.map((each) => (each.sql ? code(each.sql) : h('p', { class: 'muted' }, `${each.name}: made by a constraint of the table`)))),
      table.triggers.length > 0 && part('Triggers', table.triggers.map((each) => code(each.sql))),
      part('SQL', code(table.sql), session.may.execute && h('div', {}, h('button', { class: 'quiet', onclick: () => this.drop() }, `Drop ${table.type}…`))));
  }
}
