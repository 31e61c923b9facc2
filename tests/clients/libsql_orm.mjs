// The same cases for @libsql/client, Drizzle, Kysely and Prisma, at the leader and at a follower. The migrations of Drizzle and Prisma
// are the applications in docs/use/examples. Started by test_libraries.py, which sets the addresses of the nodes in RQ_TOLD.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { cpSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname } from 'node:path'
import { inspect } from 'node:util'

const modules = process.env.RQ_MODULES
const require = createRequire(`${modules}/`)
const cluster = JSON.parse(process.env.RQ_TOLD)
const { createClient } = require('@libsql/client')
const observer = createClient({ url: `http://localhost:${cluster.followers[1]}` })

const examples = `${dirname(modules)}/examples`
const run = (example, args, env) => execFileSync('node', args, { cwd: `${examples}/${example}`, env: { ...process.env, ...env }, encoding: 'utf8' })
cpSync(new URL('../../docs/use/examples', import.meta.url), examples, { recursive: true })
// `generate` does not use the schema engine, but would download it.
run('prisma', [`${modules}/prisma/build/index.js`, 'generate'], { PRISMA_SCHEMA_ENGINE_BINARY: '/bin/true', CHECKPOINT_DISABLE: '1' })

// The second run must not apply the migrations again.
function runExample (example, programs, url) {
  for (const moved of [30, 60]) {
    assert.equal(programs.map((p) => run(example, [p], { DATABASE_URL: url })).join(''), `account 1: ${100 - moved}\naccount 2: ${moved}\n`)
  }
}

// Each library's way to use the table Account. `on` is `db` or a transaction.
const libraries = {
  '@libsql/client' (url) {
    const db = createClient({ url, intMode: 'bigint' })
    const statement = (args) => ({ sql: 'INSERT INTO Account VALUES(:id, :balance, :owner, :rate, :photo)', args })
    return {
      db,
      insert: (on, row) => on.execute(statement(row)),
      find: async (on, id) => (await on.execute({ sql: 'SELECT * FROM Account WHERE id = ?', args: [id] })).rows[0],
      batch: (rows) => db.batch(rows.map(statement), 'write'),
      async transaction (body) {
        const tx = await db.transaction('write')
        try {
          await body(tx)
          await tx.commit()
        } finally {
          tx.close()
        }
      },
      async migrate () {
        await db.migrate(['CREATE TABLE pets (id)', 'ALTER TABLE pets ADD name'])
        await assert.rejects(db.migrate(['DROP TABLE pets', 'DROP TABLE nowhere']))
        await observer.execute('SELECT name FROM pets')
      },
    }
  },

  Drizzle (url) {
    const { sqliteTable, integer, text, real, blob } = require('drizzle-orm/sqlite-core')
    const table = sqliteTable('Account', { id: integer(), balance: integer(), owner: text(), rate: real(), photo: blob({ mode: 'buffer' }) })
    const db = require('drizzle-orm/libsql').drizzle(createClient({ url, intMode: 'bigint' }))
    const insert = (on, row) => on.insert(table).values(row)
    return {
      db,
      insert,
      find: (on, id) => on.select().from(table).where(require('drizzle-orm').eq(table.id, id)).get(),
      batch: (rows) => db.batch(rows.map((row) => insert(db, row))),
      transaction: (body) => db.transaction(body),
      migrate: () => runExample('drizzle', ['app.mjs'], url),
    }
  },

  Kysely (url) {
    const { Kysely } = require('kysely')
    const { Migrator } = require('kysely/migration')
    const { LibsqlDialect } = require('@libsql/kysely-libsql')
    const db = new Kysely({ dialect: new LibsqlDialect({ url, intMode: 'bigint' }) })
    const insert = (on, row) => on.insertInto('Account').values(row).execute()
    const getMigrations = () => ({
      1: { up: (on) => on.schema.createTable('toys').addColumn('id', 'integer').execute() },
      2: { up: (on) => on.schema.alterTable('toys').addColumn('name', 'text').execute() },
    })
    return {
      db,
      insert,
      find: (on, id) => on.selectFrom('Account').selectAll().where('id', '=', id).executeTakeFirst(),
      batch: (rows) => db.transaction().execute(async (tx) => { for (const row of rows) await insert(tx, row) }), // it has no batches
      transaction: (body) => db.transaction().execute(body),
      async migrate () {
        for (const count of [2, 0]) {
          const { error, results } = await new Migrator({ db, provider: { getMigrations } }).migrateToLatest()
          assert.ifError(error)
          assert.equal(results.length, count)
        }
        await observer.execute('SELECT name FROM toys')
      },
    }
  },

  Prisma (url) {
    const { PrismaClient } = require(`${examples}/prisma/generated`)
    const { PrismaLibSql } = require('@prisma/adapter-libsql')
    const db = new PrismaClient({ adapter: new PrismaLibSql({ url, intMode: 'bigint' }) })
    const insert = (on, data) => on.account.create({ data })
    return {
      db,
      insert,
      find: (on, id) => on.account.findUnique({ where: { id } }),
      batch: (rows) => db.$transaction(rows.map((row) => insert(db, row))),
      transaction: (body) => db.$transaction(body, { timeout: 60000, maxWait: 60000 }),
      migrate: () => runExample('prisma', ['migrate.mjs', 'app.mjs'], url),
    }
  },
}

let lastId = 100
const newRow = (values) => ({ id: ++lastId, balance: 0n, owner: null, rate: null, photo: null, ...values })
const stored = async (row) => (await observer.execute(`SELECT 1 FROM Account WHERE id = ${row.id}`)).rows.length === 1
const mentions = (pattern) => (e) => pattern.test(inspect(e, { depth: 6 }))

// Inserts a row in a transaction, then calls `disturb`, which must make the transaction fail.
async function expectNoEffect (l, disturb, error) {
  const row = newRow()
  let inserted = false
  await assert.rejects(l.transaction(async (tx) => {
    await l.insert(tx, row)
    inserted = true
    await disturb(tx)
  }), mentions(error))
  assert.ok(inserted && !await stored(row))
  await l.insert(l.db, row) // the client is still usable
}

const cases = {
  migrations: (l) => l.migrate(),
  async values (l) {
    const photo = Buffer.from(Array.from({ length: 256 }, (_, i) => i))
    for (const row of [newRow(), ...[2n ** 63n - 1n, -(2n ** 63n)].map((balance) => newRow({ balance, owner: 'it\'s 漢字 😀', rate: 2.5, photo }))]) {
      await l.insert(l.db, row)
      const found = await l.find(l.db, row.id)
      assert.deepEqual({ ...found, id: Number(found.id), photo: found.photo && Buffer.from(found.photo) }, row)
    }
  },
  async batch (l) {
    const [a, b, c] = [newRow(), newRow(), newRow()]
    await l.batch([a, b])
    await assert.rejects(l.batch([c, a]), mentions(/unique/i))
    assert.deepEqual(await Promise.all([a, b, c].map(stored)), [true, true, false])
  },
  async commit (l) {
    const row = newRow()
    await l.transaction(async (tx) => {
      await l.insert(tx, row)
      assert.ok(await l.find(tx, row.id) && !await stored(row))
    })
    assert.ok(await stored(row))
  },
  rollback: (l) => expectNoEffect(l, () => { throw new Error('on purpose') }, /on purpose/),
  // The other write waits until the node rolls the idle transaction back.
  'idle writer': (l) => expectNoEffect(l, () => observer.execute(`INSERT INTO Account(id, balance) VALUES(${newRow().id}, 0)`), /tx-lock-idle/),
  'dropped connection': (l) => expectNoEffect(l, (tx) => l.insert(tx, newRow({ owner: 'drop_connection' })), /fetch failed|socket hang up|closed/),
}

let [count, failed] = [0, 0]
for (const [role, port] of Object.entries(cluster.proxies)) {
  for (const { name } of (await observer.execute("SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite%'")).rows) {
    await observer.execute(`DROP TABLE "${name}"`)
  }
  for (const [name, test] of Object.entries(cases)) {
    for (const [library, open] of Object.entries(libraries)) {
      count += 1
      await (async () => test(open(`http://127.0.0.1:${port}`)))().catch((e) => {
        failed += 1
        console.log(`FAIL ${library}, ${role}, ${name}: ${e.stack}`)
      })
    }
  }
}
console.log(`${count - failed} of ${count} calls of a test case passed`)
process.exit(failed ? 1 : 0)
