// drizzle-kit with the dialect sqlite, which copies a table to alter a column. The server must behave like a local file.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { createClient } from '@libsql/client'
import { killLeader, url as server } from './common.mjs'

// Returns the errors, or 'ok'.
function push(url, name) {
  writeFileSync('schema.ts', `import { integer, sqliteTable, text } from 'drizzle-orm/sqlite-core'
    export const t = sqliteTable('t', { id: integer().primaryKey(), name: ${name} })`)
  const { status, stdout, stderr } = spawnSync('node_modules/.bin/drizzle-kit',
    ['push', '--force', '--dialect=sqlite', '--schema=schema.ts', `--url=${url}`], { encoding: 'utf8' })
  return status === 0 ? 'ok' : stdout + stderr
}

for (const url of ['file:local.db', server]) {
  const db = createClient({ url })
  assert.equal(push(url, 'text()'), 'ok')
  await db.execute("INSERT INTO t VALUES(1, 'kept')")
  assert.equal(push(url, 'text().default("a")'), 'ok')
  assert.equal(push(url, 'text().default("a").unique()'), 'ok')
  // tests/upstream/drizzle_kit_index_twice.sh
  assert.match(push(url, 'text().default("b").unique()'), /index t_name_unique already exists/)
  assert.equal(push(url, 'text().default("b").unique()'), 'ok')
  await db.execute('INSERT INTO t(id) VALUES(2)')
  assert.deepEqual((await db.execute('SELECT name FROM t ORDER BY id')).rows.map((row) => row.name), ['kept', 'b'])
}
await killLeader()
