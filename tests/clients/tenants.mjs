// @libsql/client with a database for each tenant. Started by test_libraries.py with the port of a node.
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'

const { createClient } = createRequire(`${process.env.RQ_MODULES}/`)('@libsql/client')
const host = `localhost:${process.argv[2]}`
const withHeader = (request) => {
  request.headers.set('x-namespace', 'd')
  return fetch(request)
}
const tenants = {
  a: { url: `http://${host}/databases/a/` },
  b: { url: `ws://${host}/databases/b/` },
  c: { url: `ws://${host}/databases/c` },
  d: { url: `http://${host}`, fetch: withHeader },
}

// All hold their writers at the same time.
const open = await Promise.all(Object.entries(tenants).map(async ([name, options]) => {
  const db = createClient(options)
  await db.batch(['CREATE TABLE t(v)', { sql: 'INSERT INTO t VALUES(?)', args: [name] }], 'write')
  const transaction = await db.transaction('write')
  await transaction.execute('INSERT INTO t SELECT upper(v) FROM t')
  return { name, db, transaction }
}))
for (const { name, db, transaction } of open) {
  await transaction.commit()
  assert.deepEqual((await db.execute('SELECT v FROM t')).rows.map((row) => row.v), [name, name.toUpperCase()])
  db.close()
}

for (const [url, text] of [[`http://${host}/databases/a`, /slash/], [`http://${host}/databases/none/`, /does not exist/],
  [`ws://${host}/databases/none/`, /does not exist/]]) {
  const db = createClient({ url })
  await assert.rejects(db.execute('CREATE TABLE wrong(v)'), text)
  db.close()
}
