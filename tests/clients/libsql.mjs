// @libsql/client as an application uses it. Started by test_libraries.py, which sets the addresses of the nodes in RQ_TOLD.
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'

const require = createRequire(`${process.env.RQ_MODULES}/`)
const { createClient } = require('@libsql/client')

const clusterInfo = JSON.parse(process.env.RQ_TOLD)
const ports = [clusterInfo.leader, ...clusterInfo.followers]
let calls = 0

// Counts every request that the library sends.
const counted = (...given) => {
  calls += 1
  return fetch(...given)
}
const open = (port, options = {}) => createClient({ url: `http://localhost:${port}`, fetch: counted, ...options })
const db = open(clusterInfo.leader)

const refusedWith = (code) => (e) => {
  assert.equal(e.code, code, `${e.code}: ${e.message}`)
  return true
}
const plain = (result) => result.rows.map((row) => ({ ...row }))
const first = async (sql, client = db) => (await client.execute(sql)).rows[0][0]

const tests = {
  async valuesOfAllTypes () {
    await db.execute('CREATE TABLE given (i INTEGER, r REAL, t TEXT, b BLOB, d DATETIME, f BOOLEAN)')
    const exact = open(clusterInfo.leader, { intMode: 'bigint' })
    const bytes = Uint8Array.from({ length: 256 }, (_, i) => i)
    const text = 'it\'s "quoted" <&> \u0000 漢字 😀'
    for (const i of [0n, 1n, -1n, 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n)]) {
      const written = await exact.execute({ sql: 'INSERT INTO given VALUES(?,?,?,?,?,?)', args: [i, 2.5, text, bytes, '2024-02-29', true] })
      assert.equal(written.rowsAffected, 1)
      const { rows, columns, columnTypes } = await exact.execute({ sql: 'SELECT * FROM given WHERE rowid = :id', args: { id: written.lastInsertRowid } })
      assert.deepEqual(columns, ['i', 'r', 't', 'b', 'd', 'f'])
      assert.deepEqual(columnTypes, ['INTEGER', 'REAL', 'TEXT', 'BLOB', 'DATETIME', 'BOOLEAN'])
      assert.deepEqual([rows[0].i, rows[0].r, rows[0].t, rows[0].d, rows[0].f], [i, 2.5, text, '2024-02-29', 1n])
      assert.deepEqual(new Uint8Array(rows[0].b), bytes)
    }
    const { rows } = await db.execute({ sql: 'SELECT ?, ?, ?, ?', args: [null, new Uint8Array(0), '', 1e300] })
    assert.deepEqual([rows[0][0], rows[0][1].byteLength, rows[0][2], rows[0][3]], [null, 0, '', 1e300])
    await assert.rejects(db.execute('SELECT 9007199254740993'), RangeError)
  },

  async statementsWithoutAndWithRows () {
    await db.execute('CREATE TABLE pets (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE)')
    assert.equal((await db.execute("INSERT INTO pets(name) VALUES('rex'), ('tom')")).lastInsertRowid, 2n)
    assert.equal((await db.execute("UPDATE pets SET name = name || '!'")).rowsAffected, 2)
    const returned = await db.execute("DELETE FROM pets WHERE id = 2 RETURNING id, name")
    assert.deepEqual([plain(returned), returned.rowsAffected], [[{ id: 2, name: 'tom!' }], 1])
    assert.deepEqual(plain(await db.execute('SELECT * FROM pets;  -- all of them')), [{ id: 1, name: 'rex!' }])
    assert.equal((await db.execute('CREATE TABLE others (n)')).rowsAffected, 0)
  },

  async errors () {
    await assert.rejects(db.execute("INSERT INTO pets(name) VALUES('rex!')"), refusedWith('SQLITE_CONSTRAINT'))
    await assert.rejects(db.execute('SELECT * FROM nowhere'), refusedWith('SQLITE_UNKNOWN'))
    await assert.rejects(db.execute('SELECT 1; SELECT 2'), refusedWith('SQL_MANY_STATEMENTS'))
    await assert.rejects(db.execute(' -- nothing'), refusedWith('SQL_NO_STATEMENT'))
    await assert.rejects(db.execute({ sql: 'SELECT ?, ?', args: [1] }), refusedWith('ARGS_INVALID'))
  },

  async aBatchIsATransaction () {
    for (const mode of ['deferred', 'write']) {
      await db.execute('DELETE FROM others')
      const results = await db.batch([{ sql: 'INSERT INTO others VALUES(?)', args: [1n] }, 'INSERT INTO others SELECT n + 1 FROM others',
        'SELECT sum(n) AS s FROM others'], mode)
      assert.deepEqual(results.map((r) => r.rowsAffected), [1, 1, 0])
      assert.deepEqual(plain(results[2]), [{ s: 3 }])
      await assert.rejects(db.batch(['INSERT INTO others VALUES(7)', "INSERT INTO pets(name) VALUES('rex!')", 'DELETE FROM others'], mode),
        (e) => refusedWith('SQLITE_CONSTRAINT')(e) && assert.equal(e.statementIndex, 1) === undefined)
      assert.equal(await first('SELECT count(*) FROM others'), 2)
    }
    const read = await db.batch(['SELECT count(*) FROM others', 'SELECT count(*) FROM pets'], 'read')
    assert.deepEqual(read.map((r) => r.rows[0][0]), [2, 1])
    assert.deepEqual(await db.batch([]), [])
  },

  // A repeated text is stored once, at most 30 of them: the batch names it by number.
  async aBatchOfManyStatements () {
    const many = Array.from({ length: 200 }, (_, i) => ({ sql: `INSERT INTO others VALUES(? + ${i % 40})`, args: [i] }))
    assert.equal((await db.batch(many, 'write')).length, 200)
    assert.equal(await first('SELECT count(*) FROM others'), 202)
  },

  // A migration can rebuild referenced tables, so it runs without foreign key enforcement.
  async migrations () {
    await db.migrate(['CREATE TABLE parents (id INTEGER PRIMARY KEY)', 'CREATE TABLE children (parent REFERENCES parents)'])
    await db.migrate(['INSERT INTO children VALUES(9)', 'INSERT INTO parents VALUES(9)', 'ALTER TABLE parents RENAME TO elders'])
    assert.equal(await first('SELECT count(*) FROM elders'), 1)
    await assert.rejects(db.migrate(['DELETE FROM children', 'DELETE FROM nowhere']), refusedWith('SQLITE_UNKNOWN'))
    assert.equal(await first('SELECT count(*) FROM children'), 1)
    assert.equal(await first('PRAGMA foreign_keys'), 1) // as before
  },

  async manyStatementsInOneText () {
    await db.executeMultiple("CREATE TABLE log (n); INSERT INTO log VALUES(1); BEGIN; INSERT INTO log VALUES(2); COMMIT; -- end")
    await assert.rejects(db.executeMultiple('INSERT INTO log VALUES(3); INSERT INTO nowhere VALUES(1); INSERT INTO log VALUES(4)'),
      refusedWith('SQLITE_UNKNOWN'))
    assert.equal(await first("SELECT group_concat(n) FROM log"), '1,2,3')
  },

  async everyNode () {
    await db.execute('CREATE TABLE crowd (n INTEGER UNIQUE)')
    for (const [i, port] of ports.entries()) {
      const one = open(port)
      await one.execute({ sql: 'INSERT INTO crowd VALUES(?)', args: [i] })
      await one.batch([{ sql: 'INSERT INTO crowd VALUES(?)', args: [i + 10] }], 'write')
      for (const other of ports) assert.equal(await first('SELECT count(*) FROM crowd', open(other)), 2 * i + 2)
    }
    await Promise.all(Array.from({ length: 100 }, (_, i) => open(ports[i % 3]).execute(`INSERT INTO crowd VALUES(${i + 100})`)))
    assert.equal(await first('SELECT count(*) FROM crowd'), 106)
  },

  async transactionsOverSeveralRequests () {
    await db.execute('CREATE TABLE accounts (id INTEGER PRIMARY KEY, n INTEGER)')
    for (const port of ports) {
      const one = open(port)
      for (const mode of ['write', 'deferred']) {
        const tx = await one.transaction(mode)
        assert.equal((await tx.execute('INSERT INTO accounts(n) VALUES(7)')).rowsAffected, 1)
        await assert.rejects(tx.execute('INSERT INTO nowhere VALUES(1)'), refusedWith('SQLITE_UNKNOWN'))
        assert.equal(await first('SELECT count(*) FROM accounts', tx), 1)
        assert.equal(await first('SELECT count(*) FROM accounts'), 0)
        await tx.rollback()
        const again = await one.transaction(mode)
        await again.batch(['INSERT INTO accounts(n) VALUES(8)', { sql: 'UPDATE accounts SET n = n + ?', args: [1] }])
        await again.executeMultiple('INSERT INTO accounts(n) VALUES(1); DELETE FROM accounts WHERE n = 1')
        await again.commit()
        assert.equal(await first('SELECT n FROM accounts'), 9)
        await db.execute('DELETE FROM accounts')
      }
    }
    const given = await db.transaction('write')
    await given.execute('INSERT INTO accounts(n) VALUES(1)')
    given.close()
    const reads = await db.transaction('read')
    assert.equal(await first('SELECT count(*) FROM accounts', reads), 0)
    await assert.rejects(reads.execute('DELETE FROM accounts'), refusedWith('SQLITE_READONLY'))
    await reads.commit()
    await assert.rejects(db.batch(['INSERT INTO accounts(n) VALUES(1)'], 'read'))
    assert.equal(await first('SELECT count(*) FROM accounts'), 0)
  },

  // Each client reads the counter and writes the next number. Only a deferred transaction can get a conflict.
  async noIncrementIsLost () {
    await db.batch(['CREATE TABLE counter (n INTEGER)', 'INSERT INTO counter VALUES(0)'], 'write')
    let conflicts = 0
    const increment = async (client, mode) => {
      const tx = await client.transaction(mode)
      try {
        const n = await first('SELECT n FROM counter', tx)
        await tx.execute({ sql: 'UPDATE counter SET n = ?', args: [n + 1] })
        await tx.commit()
        return true
      } catch (e) {
        assert.equal(e.code, 'SQLITE_BUSY', e.message)
        conflicts += 1
        return false
      } finally {
        tx.close()
      }
    }
    for (const mode of ['write', 'deferred']) {
      await Promise.all(ports.map(async (port) => {
        for (let done = 0; done < 20;) done += await increment(open(port), mode) ? 1 : 0
      }))
      assert.equal(conflicts > 0, mode === 'deferred')
    }
    assert.equal(await first('SELECT n FROM counter'), 120)
  },

  async aTransactionMayPause () {
    const tx = await db.transaction('write')
    await tx.execute('INSERT INTO accounts(n) VALUES(1)')
    await new Promise((resolve) => { setTimeout(resolve, 11000) })
    await tx.commit()
    assert.equal(await first('SELECT count(*) FROM accounts'), 1)
  },

  async aLargeResult () {
    const { rows } = await db.execute("WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 20000) SELECT n, hex(zeroblob(100)) FROM c")
    assert.deepEqual([rows.length, rows[19999][0]], [20000, 20000])
  },

  async credentials () {
    const known = open(clusterInfo.guarded, { authToken: `${clusterInfo.user}:${clusterInfo.password}` })
    await known.execute('CREATE TABLE secret (n)')
    assert.equal(await first('SELECT count(*) FROM secret', known), 0)
    for (const authToken of [undefined, 'wrong', `${clusterInfo.user}:wrong`]) {
      await assert.rejects(open(clusterInfo.guarded, { authToken }).execute('SELECT 1'), /401/)
    }
  },
}

let failed = 0
for (const [name, test] of Object.entries(tests)) {
  try {
    await test()
  } catch (e) {
    failed += 1
    console.log(`FAIL ${name}: ${e.stack}`)
  }
}
console.log(`${Object.keys(tests).length - failed} of ${Object.keys(tests).length} tests passed, ${calls} calls of the library`)
process.exit(failed ? 1 : 0)
