// schema — tables, views, their columns and foreign keys, as the page last read them.
import { query } from './api.mjs';
import { folded } from './sql.mjs';

export const schema = { objects: new Map(), names: [], ignoresLinks: false }; // by name: {name, type, kind, sql, columns, links, indexes, triggers, key}
const listeners = new Set();
export const onSchema = (listener) => listeners.add(listener);

const COLUMNS = (type) => `SELECT m.name, c.name, c.type, c."notnull", c.dflt_value, c.pk, c.hidden FROM sqlite_schema m, pragma_table_xinfo(m.name) c
  WHERE m.type = '${type}' ORDER BY m.name, c.cid`;

// The console must open without a leader too, so it then takes the schema that this node has.
const querySchema = (queries) => query(queries).catch((error) => {
  if (error.status !== 503) throw error;
  return query(queries, { level: 'none' });
});

// Adds the foreign keys to their tables: {table, from: [names], to: [names]}, with the names that the parent table has.
// A name in `to` is undefined if that table or column does not exist.
function addLinks(objects, rows) {
  const parents = new Map([...objects.values()].map((each) => [folded(each.name), each]));
  for (const [table, id, from, target, to] of rows) {
    if (!objects.has(table)) continue;
    const parent = parents.get(folded(target));
    const link = objects.get(table).links[id] ??= { table: parent?.name ?? target, from: [], to: [] };
    link.from.push(from);
    link.to.push(parent?.columns.find((each) => (to === null ? each.key === link.from.length : folded(each.name) === folded(to)))?.name);
  }
}

export async function readSchema() {
  const [objects, kinds, columns, links, [[enforced]], views] = await querySchema([
    'SELECT type, name, tbl_name, sql FROM sqlite_schema ORDER BY name COLLATE NOCASE',
    "SELECT name, type, wr FROM pragma_table_list WHERE schema = 'main'",
    COLUMNS('table'),
    'SELECT m.name, f.id, f."from", f."table", f."to" FROM sqlite_schema m, pragma_foreign_key_list(m.name) f WHERE m.type = \'table\' ORDER BY f.id, f.seq',
    'SELECT foreign_keys FROM pragma_foreign_keys',
    { optional: COLUMNS('view') }, // fails if there is a view whose table is gone
  ]);
  const found = new Map();
  for (const [type, name, , sql] of objects) {
    if ((type === 'table' || type === 'view') && !name.startsWith('sqlite_')) {
      found.set(name, { name, type, sql, kind: type, columns: [], links: [], indexes: [], triggers: [], key: [] });
    }
  }
  for (const [name, kind, withoutRowid] of kinds) if (found.has(name)) Object.assign(found.get(name), { kind, withoutRowid: Boolean(withoutRowid) });
  for (const [table, name, type, notNull, preset, key, hidden] of [...columns, ...views]) {
    // hidden: 1 of a virtual table, 2 and 3 generated
    if (hidden !== 1) found.get(table)?.columns.push({ name, type, notNull: Boolean(notNull), preset, key, generated: hidden > 1 });
  }
  addLinks(found, links);
  for (const [type, name, table, sql] of objects) {
    if (type === 'index') found.get(table)?.indexes.push({ name, sql });
    if (type === 'trigger') found.get(table)?.triggers.push({ name, sql });
  }
  for (const object of found.values()) object.key = rowKey(object);
  schema.objects = found;
  schema.ignoresLinks = links.length > 0 && !enforced;
  schema.names = [...found.keys()];
  for (const listener of listeners) listener();
}

// What identifies a row: the primary key, or a name of the rowid that no column has; empty if there is none.
function rowKey({ kind, withoutRowid, columns }) {
  if (kind === 'view') return [];
  const keys = columns.filter((c) => c.key).sort((a, b) => a.key - b.key);
  if (withoutRowid || (keys.length === 1 && /^integer$/i.test(keys[0].type))) return keys.map((c) => c.name);
  const names = new Set(columns.map((c) => c.name.toLowerCase()));
  return ['rowid', '_rowid_', 'oid'].filter((each) => !names.has(each)).slice(0, 1);
}
