// @libsql/client over a WebSocket, or with the argument "serverless" the same calls through @tursodatabase/serverless.
import assert from 'node:assert/strict'
import { concurrently, retrying, url } from './common.mjs'

const serverless = process.argv[2] === 'serverless'
const library = await import(serverless ? '@tursodatabase/serverless/compat' : '@libsql/client')
const connect = () => library.createClient({ url: serverless ? url : url.replace('http', 'ws') })

// Runs an operation on a connection of its own.
async function connected(operation) {
  const db = connect()
  try {
    return await operation(db)
  } finally {
    db.close()
  }
}
const value = (sql) => retrying(() => connected(async (db) => (await db.execute(sql)).rows[0][0]))

await connected(async (db) => {
  await db.batch(['CREATE TABLE moves(id INTEGER PRIMARY KEY)', 'CREATE TABLE total(n)', 'INSERT INTO total VALUES(0)'], 'write')
  assert.equal((await db.execute({ sql: 'SELECT ? + ?', args: [1, 2] })).rows[0][0], 3)
  await assert.rejects(db.batch(['UPDATE total SET n = 7', 'SELECT * FROM missing'], 'write'), /no such table/)
})
assert.equal(await value('SELECT n FROM total'), 0)
if (serverless) { // The second transaction commits while the first is open, and both keep their ids.
  const db = (await import('@tursodatabase/serverless')).connect({ url })
  await db.batch(['CREATE TABLE orders(id INTEGER PRIMARY KEY)'], 'concurrent')
  const order = db.transactionAsync(async (tx, meanwhile) => {
    const { id } = await (await tx.prepare('INSERT INTO orders DEFAULT VALUES RETURNING id')).get()
    return [id, ...await meanwhile()]
  }).concurrent
  assert.deepEqual(await order(() => order(() => [])), [1, 2])
  assert.equal(await value('SELECT count(*) FROM orders'), 2)
}
await concurrently(8, 10, (n) => connected(async (db) => {
  const tx = await db.transaction('write')
  if ((await tx.execute({ sql: 'INSERT OR IGNORE INTO moves VALUES(?)', args: [n] })).rowsAffected === 1) await tx.execute('UPDATE total SET n = n + 1')
  await tx.commit()
}))
assert.equal(await value('SELECT n FROM total'), 80)
process.exit(0)
