// edit — forms that change rows. Each shows the SQL that it is about to send.
import { run } from './api.mjs';
import { spans } from './code.mjs';
import { count, dialog, h, plural } from './dom.mjs';
import { isBlob, isNumber as isNumeric } from './grid.mjs';
import { affinity, isNumber, literal, name } from './sql.mjs';
import { refuseInTransaction } from './transaction.mjs';
import { blobParts } from './value.mjs';

const COMPARED_MAX = 500; // characters of an old value that the condition names
const SHOWN_MAX = 4000; // characters of SQL

async function execute(sql) {
  refuseInTransaction();
  const { results: [result] } = await run('execute', [sql]);
  if (result.error) throw new Error(result.error);
  return result.rows_affected;
}

// What was typed, as SQL: a number where the column, or the value before, is one.
export function typedLiteral(text, column, old) {
  const kind = affinity(column.type);
  const numeric = kind === 'BLOB' ? old === undefined || old === null || isNumeric(old) : kind !== 'TEXT';
  return numeric && isNumber(text) ? text.trim() : literal(text);
}

export const matches = (keys, values) => keys.map((each, i) => `${name(each)} = ${literal(values[i])}`).join(' AND ');

// The UPDATE for changes ([{column, old, sql}]) of the row with that key. It changes nothing if another client was faster.
export function updateSql(table, values, changes) {
  const unchanged = changes.filter(({ old }) => !isBlob(old) && String(old).length <= COMPARED_MAX && !Number.isNaN(old))
    .map(({ column, old }) => ` AND ${name(column)} IS ${literal(old)}`).join('');
  return `UPDATE ${name(table.name)} SET ${changes.map(({ column, sql }) => `${name(column)} = ${sql}`).join(', ')} WHERE ${matches(table.key, values)}${unchanged}`;
}

export function insertSql(table, changes) {
  if (!changes.length) return `INSERT INTO ${name(table.name)} DEFAULT VALUES`;
  return `INSERT INTO ${name(table.name)} (${changes.map(({ column }) => name(column)).join(', ')}) VALUES (${changes.map(({ sql }) => sql).join(', ')})`;
}

export function deleteSql(table, keys) {
  const [first, ...others] = table.key;
  const where = others.length ? keys.map((values) => `(${matches(table.key, values)})`).join(' OR ')
    : keys.length === 1 ? matches(table.key, keys[0]) : `${name(first)} IN (${keys.map(([value]) => literal(value)).join(', ')})`;
  return `DELETE FROM ${name(table.name)} WHERE ${where}`;
}

function preview() {
  const place = h('pre', { class: 'code sql-preview', tabindex: '0' });
  return [place, (sql) => place.replaceChildren(...spans(sql.length > SHOWN_MAX ? `${sql.slice(0, SHOWN_MAX)}…` : sql))];
}

// A control for one column. current(): {column, old, sql}, or null while it is as before.
function field(column, old, changed) {
  const adding = old === undefined;
  let file = null;
  const empty = h('input', { type: 'checkbox', checked: old === null, onchange: () => { area.disabled = empty.checked; changed(); } });
  const area = isBlob(old) ? h('input', { type: 'file', 'aria-label': `New content of ${column.name}`, onchange: async () => { file = [...new Uint8Array(await area.files[0].arrayBuffer())]; changed(); } })
    : h('textarea', { rows: 1, spellcheck: 'false', value: adding || old === null ? '' : String(old), disabled: old === null,
      placeholder: adding ? (column.preset !== null ? `default: ${column.preset}` : column.key && affinity(column.type) === 'INTEGER' ? 'next number' : 'NULL') : '', oninput: () => { touched = true; changed(); } });
  let touched = false;
  const current = () => {
    if (empty.checked) return old === null ? null : { column: column.name, old, sql: 'NULL' };
    if (isBlob(old)) return file && { column: column.name, old, sql: literal(file) };
    if (adding ? !touched || area.value === '' : old !== null && area.value === String(old)) return null;
    return { column: column.name, old, sql: typedLiteral(area.value, column, old) };
  };
  const label = h('label', { class: 'field' }, h('span', {}, column.name, ' ', h('small', { class: 'muted' }, column.type.toLowerCase())), area);
  const nullable = !column.notNull && !column.key && !adding && h('label', { class: 'check null' }, empty, ' NULL');
  return { column, area, current, element: h('div', { class: 'row' }, label, nullable, isBlob(old) && h('div', {}, blobParts(old))) };
}

// Change a row, or add one (row undefined). focus: index of a column. Resolves to whether something was sent.
export async function editRow(table, { row, key, focus = 0 } = {}) {
  const [place, show] = preview();
  const sql = () => {
    const changes = fields.map((each) => each.current()).filter(Boolean);
    if (row && !changes.length) return '';
    return row ? updateSql(table, key, changes) : insertSql(table, changes);
  };
  const update = () => show(sql() || '-- nothing was changed yet');
  const fields = table.columns.map((column, i) => [column, row?.[i]]).filter(([column]) => !column.generated).map(([column, old]) => field(column, old, update));
  const focused = fields.find((each) => each.column === table.columns[focus]) ?? fields[0];
  focused.area.setAttribute('autofocus', '');
  update();
  const buttons = [['', 'Cancel', ''], ...(row ? [['delete', 'Delete row', 'quiet']] : []), ['save', row ? 'Save' : 'Add', 'primary']];
  const answer = await dialog(row ? `Row of ${table.name}` : `New row of ${table.name}`, [...fields.map((each) => each.element), place], buttons, async (button) => {
    if (button === 'delete') return '';
    if (!sql()) return '';
    const affected = await execute(sql());
    return affected ? '' : 'Nothing was changed: another client changed or deleted this row meanwhile. Close this, and look at it again.';
  });
  return answer === 'delete' ? deleteRows(table, [key]) : Boolean(answer);
}

export async function deleteRows(table, keys) {
  const [place, show] = preview();
  const sql = deleteSql(table, keys);
  show(sql);
  const title = `Delete ${plural(keys.length, 'row')} of ${table.name}?`;
  return Boolean(await dialog(title, [place], [['', 'Cancel', ''], ['yes', `Delete ${keys.length > 1 ? count(keys.length) : 'it'}`, 'danger']], () => execute(sql).then(() => '')));
}

export async function dropObject({ name: title, type }) {
  const [place, show] = preview();
  const sql = `DROP ${type.toUpperCase()} ${name(title)}`;
  show(sql);
  return Boolean(await dialog(`Drop the ${type} ${title}?`, [type === 'table' && h('p', {}, 'All its rows, indexes and triggers are lost.'), place],
    [['', 'Cancel', ''], ['yes', `Drop ${type}`, 'danger']], () => execute(sql).then(() => '')));
}
