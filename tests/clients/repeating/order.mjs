// Programs of test_repeating.py that depend on the order of ids or on a lock. Arguments: URL LIBRARY FUNCTION PROGRAM.
// Eight clients run the program. It prints what they have handed to the outside, and the highest number of attempts.
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { prismaClient } from './prisma.mjs'

const [url, library, source, program] = process.argv.slice(2)
const require = createRequire(`${process.env.RQ_MODULES}/`)
const transact = new Function(`return ${source}`)()

const orm = {
  Drizzle () {
    const { sqliteTable, integer } = require('drizzle-orm/sqlite-core')
    const { eq, gt, lt, sql } = require('drizzle-orm')
    const [seen, other] = ['seen', 'other'].map((name) => sqliteTable(name, { id: integer().primaryKey(), n: integer() }))
    const counter = sqliteTable('counter', { n: integer() })
    return {
      connect: () => require('drizzle-orm/libsql').drizzle(url),
      insert: (tx, n) => tx.insert(seen).values({ n }),
      link: (tx, n) => tx.insert(other).values({ id: sql`(SELECT max(id) FROM seen)`, n }),
      firstBelow: async (tx, n) => (await tx.select().from(seen).where(lt(seen.n, n)).limit(1))[0],
      update: (tx, id, n) => tx.update(seen).set({ n }).where(eq(seen.id, id)),
      after: (tx, id) => tx.select().from(seen).where(gt(seen.id, id)).orderBy(seen.id),
      count: async (tx) => (await tx.select().from(counter))[0].n,
      setCount: (tx, n) => tx.update(counter).set({ n }),
    }
  },

  Prisma: () => ({
    connect: () => prismaClient(url),
    insert: (tx, n) => tx.seen.create({ data: { n } }),
    link: async (tx, n) => tx.other.create({ data: { id: (await tx.seen.aggregate({ _max: { id: true } }))._max.id, n } }),
    firstBelow: (tx, n) => tx.seen.findFirst({ where: { n: { lt: n } } }),
    update: (tx, id, n) => tx.seen.update({ where: { id }, data: { n } }),
    after: (tx, id) => tx.seen.findMany({ where: { id: { gt: id } }, orderBy: { id: 'asc' } }),
    count: async (tx) => (await tx.counter.findFirst()).n,
    setCount: (tx, n) => tx.counter.updateMany({ data: { n } }),
  }),
}[library]()

const began = Date.now()
const think = () => sleep(Math.random() * 10)
const work = {
  async shop (tx, number) {
    await orm.insert(tx, number)
    await think()
    await orm.link(tx, number)
  },
  async queue (tx) { // n is the end of a job's lease
    const now = Date.now() - began + 1
    const job = await orm.firstBelow(tx, now)
    await think()
    await orm.update(tx, job.id, now + 3600000)
    return job.id
  },
  async outbox (tx, number) {
    await orm.insert(tx, number)
    await think()
  },
  async sales (tx) {
    const n = await orm.count(tx)
    await think()
    await orm.setCount(tx, n + 1)
    return n + 1
  },
}[program]

const report = { results: [], relayed: [], attempts: 0 }
async function client (first) {
  const db = orm.connect()
  for (let number = first; number < first + 20; number++) {
    let attempts = 0
    report.results.push(await transact(db, (tx) => { attempts++; return work(tx, number) }))
    report.attempts = Math.max(report.attempts, attempts)
  }
}

let isDone = false
async function relay () {
  const db = orm.connect()
  for (let id = 0, isLast = false; !isLast; await sleep(2)) {
    isLast = isDone
    for (const row of await orm.after(db, id)) {
      report.relayed.push(row.n)
      id = row.id
    }
  }
}

const relayed = program === 'outbox' && relay()
await Promise.all([0, 1, 2, 3, 4, 5, 6, 7].map((i) => client(i * 20)))
isDone = true
await relayed
console.log(JSON.stringify(report))
process.exit(0)
