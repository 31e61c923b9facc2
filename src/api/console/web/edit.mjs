// edit — forms that change rows. Each shows the SQL that it is about to send.
//
// A key alone does not identify the row on the screen, because a new row can take it. So the statements also name the row's values.
import { newKey, query, run, withDoubt } from './api.mjs';
import { spans } from './code.mjs';
import { count, dialog, h, plural } from './dom.mjs';
import { Field } from './field.mjs';
import { literal, name } from './sql.mjs';
import { isBlob, isInvalidText } from './stored.mjs';
import { refuseInTransaction } from './transaction.mjs';

const COMPARED_MAX = 1000; // bytes of a value that identify its row
const SHOWN_MAX = 4000; // characters of SQL

// Returns a function that runs a statement of one dialog, and resolves to the number of changed rows.
// A statement keeps its key until it has a result, so that a second click after a failure cannot write twice.
function writer() {
  const keys = new Map();
  return async (sql) => {
    refuseInTransaction();
    if (!keys.has(sql)) keys.set(sql, newKey());
    const { results: [result] } = await run('execute', [sql], { key: keys.get(sql) }).catch((error) => {
      if (withDoubt(error).inDoubt) error.message += ' Send it again from this dialog: it takes effect only once.';
      throw error;
    });
    keys.delete(sql);
    if (result.error) throw new Error(result.error);
    return result.rows_affected ?? 0;
  };
}

export const matches = (keys, values) => keys.map((each, i) => `${name(each)} = ${literal(values[i])}`).join(' AND ');

// An expression and its value, for a column that still has this value. Of a long value, the page may have only the start.
function comparison(column, value) {
  let bytes = isBlob(value) ? value : [];
  if (isInvalidText(value)) bytes = value.text;
  if (typeof value === 'string') bytes = new TextEncoder().encode(value.slice(0, COMPARED_MAX + 1));
  if (bytes.length < COMPARED_MAX) return [name(column), literal(value)];
  return [`substr(CAST(${name(column)} AS BLOB), 1, ${COMPARED_MAX})`, literal(Array.from(bytes.slice(0, COMPARED_MAX)))];
}

// The stored columns of a row, as [name, value], without its key and those in `skipped`.
const storedValues = (table, row, skipped = []) => table.columns.map((column, i) => [column.name, row[i], column.generated])
  .filter(([column, , generated]) => !generated && !table.key.includes(column) && !skipped.includes(column));

// A row value, because SQLite limits the length of a chain of ANDs.
function andIs(values) {
  const pairs = values.map(([column, value]) => comparison(column, value));
  return pairs.length ? ` AND (${pairs.map(([left]) => left).join(', ')}) IS (${pairs.map(([, right]) => right).join(', ')})` : '';
}

// The UPDATE for changes ([{column, old, sql}]) of the row with that key. It changes nothing if another client has changed one of these
// columns, or one of `others` ([[name, value]]).
export function updateSql(table, key, changes, others = []) {
  const unchanged = changes.map(({ column, old }) => ` AND ${(isBlob(old) ? comparison(column, old) : [name(column), literal(old)]).join(' IS ')}`).join('');
  return `UPDATE ${name(table.name)} SET ${changes.map(({ column, sql }) => `${name(column)} = ${sql}`).join(', ')} WHERE ${matches(table.key, key)}${unchanged}${andIs(others)}`;
}

export function insertSql(table, changes) {
  if (!changes.length) return `INSERT INTO ${name(table.name)} DEFAULT VALUES`;
  return `INSERT INTO ${name(table.name)} (${changes.map(({ column }) => name(column)).join(', ')}) VALUES (${changes.map(({ sql }) => sql).join(', ')})`;
}

export function deleteSql(table, keys, rows) {
  return `DELETE FROM ${name(table.name)} WHERE ${keys.map((key, i) => `${matches(table.key, key)}${andIs(storedValues(table, rows[i]))}`).join('\n  OR ')}`;
}

function preview() {
  const place = h('pre', { class: 'code sql-preview', tabindex: '0' });
  return [place, (sql) => place.replaceChildren(...spans(sql.length > SHOWN_MAX ? `${sql.slice(0, SHOWN_MAX)}…` : sql))];
}

// The names of the columns that no longer have these values; null if the row is gone.
async function changedColumns(table, key, values) {
  const tests = values.map(([column, value]) => comparison(column, value).join(' IS '));
  const [[equal]] = await query([`SELECT ${[...tests, 1].join(', ')} FROM ${name(table.name)} WHERE ${matches(table.key, key)}`]);
  return equal ? values.filter((_, i) => !Number(equal[i])).map(([column]) => column) : null;
}

// Change a row, or add one (row undefined). focus: index of a column. Resolves to whether something was sent.
export async function editRow(table, { row, key, focus = 0 } = {}) {
  const [place, show] = preview();
  const execute = writer();
  let sent = false;
  let accepted = []; // columns that another client has changed, as the user was told
  const changes = () => fields.map(({ column, sql }) => ({ column: column.name, old: row?.[table.columns.indexOf(column)], sql })).filter(({ sql }) => sql !== undefined);
  const untouched = (list) => storedValues(table, row, [...accepted, ...list.map(({ column }) => column)]);
  const statement = (list) => (row ? list.length > 0 && updateSql(table, key, list, untouched(list)) : insertSql(table, list));
  const update = () => {
    try {
      show(statement(changes()) || '-- nothing was changed yet');
    } catch (error) {
      show(`-- ${error.message}`);
    }
  };
  const save = async () => {
    const list = changes();
    if (!statement(list)) return '';
    sent = true;
    if (await execute(statement(list))) return '';
    if (!row) return 'No row was added: a trigger or a conflict clause of the table has ignored it.';
    const changed = await changedColumns(table, key, storedValues(table, row));
    if (!changed?.length || list.some(({ column }) => changed.includes(column))) {
      return 'Nothing was changed: another client changed or deleted this row meanwhile, or a trigger has ignored the change. Close this, and look at the row again.';
    }
    accepted = changed;
    update();
    return `Nothing was changed: another client has changed ${changed.join(', ')} in this row, or has replaced the row. Save again to make your change nevertheless.`;
  };
  const fields = table.columns.map((column, i) => !column.generated && new Field(column, row?.[i], update)).filter(Boolean);
  const focused = fields.find((each) => each.column === table.columns[focus]) ?? fields[0];
  focused.area.setAttribute('autofocus', '');
  update();
  const buttons = [['', 'Cancel', ''], ...(row ? [['delete', 'Delete row', 'quiet']] : []), ['save', row ? 'Save' : 'Add', 'primary']];
  const answer = await dialog(row ? `Row of ${table.name}` : `New row of ${table.name}`, [...fields.map((each) => each.element), place], buttons,
    (button) => button === 'save' && save());
  return (answer === 'delete' && await deleteRows(table, [key], [row])) || sent;
}

// rows: as they are shown. Resolves to whether something was sent.
export async function deleteRows(table, keys, rows) {
  const [place, show] = preview();
  const execute = writer();
  const sql = deleteSql(table, keys, rows);
  let sent = false;
  let deleted = 0;
  show(sql);
  await dialog(`Delete ${plural(keys.length, 'row')} of ${table.name}?`, [place], [['', 'Cancel', ''], ['yes', `Delete ${keys.length > 1 ? count(keys.length) : 'it'}`, 'danger']], async () => {
    sent = true;
    deleted += await execute(sql);
    if (deleted >= keys.length) return '';
    const outcome = deleted ? `${count(deleted)} of ${plural(keys.length, 'row')} were deleted. The others were` : 'Nothing was deleted: what you have selected was';
    return `${outcome} changed or deleted meanwhile, or a trigger has kept it. Close this, and look at the rows again.`;
  });
  return sent;
}

export async function dropObject({ name: title, type }) {
  const [place, show] = preview();
  const execute = writer();
  const sql = `DROP ${type.toUpperCase()} ${name(title)}`;
  show(sql);
  return Boolean(await dialog(`Drop the ${type} ${title}?`, [type === 'table' && h('p', {}, 'All its rows, indexes and triggers are lost.'), place],
    [['', 'Cancel', ''], ['yes', `Drop ${type}`, 'danger']], () => execute(sql).then(() => '')));
}
