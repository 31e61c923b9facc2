// import — rows of a CSV file become rows of a table.
import { run } from './api.mjs';
import { code } from './code.mjs';
import { parse } from './csv.mjs';
import { count, dialog, h, plural, tell } from './dom.mjs';
import { stringify } from './json.mjs';
import { schema } from './schema.mjs';
import { isNumber, name } from './sql.mjs';
import { refuseInTransaction } from './transaction.mjs';

const REQUEST_BYTES = 8e6;
const REQUEST_STATEMENTS = 100000; // LIMIT_STATEMENTS of the server

// The narrowest type that keeps every value: 007 is text, and so is a number with more digits than SQLite has.
export function columnType(values) {
  const given = values.filter((value) => value !== null);
  if (!given.length || !given.every(isNumber) || given.some((value) => /^\s|\s$|^[-+]?0\d|^\+/.test(value))) return 'TEXT';
  if (given.every((value) => /^-?\d{1,18}$/.test(value))) return 'INTEGER';
  return given.some((value) => value.replace(/e.*|\D/gi, '').length > 15) ? 'TEXT' : 'REAL';
}

// {create, insert, rows} for a table: of its own columns if it exists, else of a new one.
export function plan(rows, titled, target, existing) {
  const width = rows.reduce((most, row) => Math.max(most, row.length), 0);
  const titles = Array.from({ length: width }, (_, i) => (titled && rows[0][i]?.trim()) || `column_${i + 1}`);
  const body = titled ? rows.slice(1) : rows;
  let columns = titles;
  if (existing) {
    const own = existing.columns.filter((column) => !column.generated).map((column) => column.name);
    columns = titled ? titles.map((title) => own.find((each) => each.toLowerCase() === title.toLowerCase())) : own.slice(0, width);
    const missing = titled ? titles.filter((_, i) => !columns[i]) : [];
    if (missing.length) throw new Error(`${existing.name} has no column ${missing.join(', ')}.`);
    if (columns.length < width) throw new Error(`The file has ${width} columns, ${existing.name} has ${own.length}.`);
  }
  const create = existing ? null : `CREATE TABLE ${name(target)} (${columns.map((column, i) => `${name(column)} ${columnType(body.map((row) => row[i] ?? null))}`).join(', ')})`;
  const insert = `INSERT INTO ${name(target)} (${columns.map(name).join(', ')}) VALUES (${columns.map(() => '?').join(', ')})`;
  return { create, insert, rows: body.map((row) => columns.map((_, i) => row[i] ?? null)) };
}

async function send({ create, insert, rows }, progress) {
  refuseInTransaction();
  let batch = create ? [create] : [];
  let size = 0;
  let sent = 0;
  const flush = async () => {
    const { results } = await run('execute', batch, { transaction: true });
    const failed = results.find((each) => each.error);
    if (failed) throw new Error(`${failed.error}${sent ? `. The first ${count(sent)} rows are in the table.` : '. Nothing was imported.'}`);
    sent += batch.length - (batch[0] === create ? 1 : 0);
    progress(sent);
    batch = [];
    size = 0;
  };
  for (const row of rows) {
    batch.push([insert, ...row]);
    size += stringify(row).length + insert.length;
    if (size > REQUEST_BYTES || batch.length === REQUEST_STATEMENTS) await flush();
  }
  if (batch.length) await flush();
}

// table: the one that is open, or undefined. Resolves to the name of the table that got rows, or ''.
export async function importFile(table) {
  let rows = null;
  let ready = null;
  const file = h('input', { type: 'file', accept: '.csv,.tsv,.txt,text/csv', 'aria-label': 'CSV file', autofocus: true });
  const titled = h('input', { type: 'checkbox', checked: true });
  const target = h('input', { value: table?.name ?? '', list: 'import-tables', autocomplete: 'off', spellcheck: 'false' });
  const place = h('div', { class: 'import' });
  const progress = h('p', { class: 'muted', role: 'status' });
  const update = () => {
    ready = null;
    if (!rows?.length || !target.value) {
      place.replaceChildren();
      return;
    }
    try {
      ready = plan(rows, titled.checked, target.value, schema.objects.get(target.value));
      place.replaceChildren(h('div', { class: 'scroll', tabindex: '0' }, h('table', { class: 'plain' }, h('tbody', {}, ready.rows.slice(0, 4).map((row) => h('tr', {}, row.map((value) => h('td', {}, value ?? 'NULL'))))))),
        code([ready.create, `${ready.insert} -- ${plural(ready.rows.length, 'row')}`].filter(Boolean).join(';\n')));
    } catch (error) {
      place.replaceChildren(h('p', { class: 'error', role: 'alert' }, error.message));
    }
  };
  file.onchange = async () => {
    try {
      rows = parse(await file.files[0].text());
      if (!target.value) target.value = file.files[0].name.replace(/\.\w+$/, '').replace(/\W+/g, '_');
      update();
    } catch (error) {
      rows = null;
      place.replaceChildren(h('p', { class: 'error', role: 'alert' }, error.message));
    }
  };
  titled.onchange = target.oninput = update;
  const answer = await dialog('Import a CSV file', [file, h('label', { class: 'field' }, 'Into table (a new name creates it)', target), h('datalist', { id: 'import-tables' }, schema.names.map((each) => h('option', { value: each }))),
    h('label', { class: 'check' }, titled, ' The first line has the names of the columns'), place, progress], [['', 'Cancel', ''], ['yes', 'Import', 'primary']], async () => {
    if (!ready) return 'Choose a file and a table.';
    await send(ready, (sent) => { progress.textContent = `${count(sent)} of ${plural(ready.rows.length, 'row')}`; });
    return '';
  });
  if (!answer) return '';
  tell(`${plural(ready.rows.length, 'row')} imported`);
  return target.value;
}
