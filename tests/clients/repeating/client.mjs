// A client of test_repeating.py, which describes the dialogue. Arguments: URL LIBRARY FUNCTION.
import { createRequire } from 'node:module'
import { createInterface } from 'node:readline'
import { prismaClient } from './prisma.mjs'

const [url, library, source] = process.argv.slice(2)
const require = createRequire(`${process.env.RQ_MODULES}/`)
const transact = new Function(`return ${source}`)()
const [READ, INSERT] = ['SELECT n FROM counter', 'INSERT INTO seen(n) VALUES(?)']

const { db, read, insert } = {
  HTTP: () => ({ db: url, read: async (tx) => (await tx(READ)).values[0][0], insert: (tx, n) => tx(INSERT, n) }),

  '@libsql/client': () => ({
    db: require('@libsql/client').createClient({ url }),
    read: async (tx) => (await tx.execute(READ)).rows[0].n,
    insert: (tx, n) => tx.execute({ sql: INSERT, args: [n] }),
  }),

  Drizzle () {
    const { sqliteTable, integer } = require('drizzle-orm/sqlite-core')
    const [counter, seen] = [sqliteTable('counter', { n: integer() }), sqliteTable('seen', { id: integer().primaryKey(), n: integer() })]
    return {
      db: require('drizzle-orm/libsql').drizzle(url),
      read: async (tx) => (await tx.select().from(counter))[0].n,
      insert: (tx, n) => tx.insert(seen).values({ n }).returning(),
    }
  },

  Prisma: () => ({
    db: prismaClient(url),
    read: async (tx) => (await tx.counter.findFirst()).n,
    insert: (tx, n) => tx.seen.create({ data: { n } }),
  }),
}[library]()

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()
async function report (event) {
  console.log(event)
  if ((await lines.next()).done) process.exit(0)
}

for (let outcome = 'ready'; ;) {
  await report(outcome)
  outcome = await transact(db, async (tx) => {
    const n = await read(tx)
    for (const event of ['first', 'second']) {
      await insert(tx, n)
      await report(event)
    }
    return 'committed'
  }).catch((error) => `failed: ${JSON.stringify([error.code, error.message, error.cause?.message])}`)
}
