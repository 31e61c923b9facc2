// Drizzle, Kysely and Prisma: 3 processes with 16 concurrent sign-ups each, directly (a node for each process) and behind HAProxy
// with round robin. A sign-up is an interactive transaction; none may fail. Only Prisma's maxWait differs from the defaults.
// Started by test_libraries.py, which sets the addresses in RQ_TOLD; starts itself with the arguments LIBRARY URL PREFIX.
import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname } from 'node:path'
import { promisify } from 'node:util'

const [CONCURRENT, ROUNDS] = [16, 3]
const modules = process.env.RQ_MODULES
const require = createRequire(`${modules}/`)
const { createClient } = require('@libsql/client')
const prismaFolder = `${dirname(modules)}/sign_ups`

// Each returns a function that checks that the address is new, and inserts a person and a profile.
const libraries = {
  Drizzle (url) {
    const { sqliteTable, integer, text } = require('drizzle-orm/sqlite-core')
    const person = sqliteTable('Person', { id: integer().primaryKey(), mail: text() })
    const profile = sqliteTable('Profile', { person: integer(), bio: text() })
    const db = require('drizzle-orm/libsql').drizzle(createClient({ url }))
    return (mail) => db.transaction(async (tx) => {
      assert.ok(!await tx.select().from(person).where(require('drizzle-orm').eq(person.mail, mail)).get())
      const [{ id }] = await tx.insert(person).values({ mail }).returning()
      await tx.insert(profile).values({ person: id, bio: mail })
    })
  },

  Kysely (url) {
    const { LibsqlDialect } = require('@libsql/kysely-libsql')
    const db = new (require('kysely').Kysely)({ dialect: new LibsqlDialect({ url }) })
    return (mail) => db.transaction().execute(async (tx) => {
      assert.ok(!await tx.selectFrom('Person').select('id').where('mail', '=', mail).executeTakeFirst())
      const { insertId } = await tx.insertInto('Person').values({ mail }).executeTakeFirst()
      await tx.insertInto('Profile').values({ person: insertId, bio: mail }).execute()
    })
  },

  Prisma (url) {
    const { PrismaClient } = require(`${prismaFolder}/generated`)
    const { PrismaLibSql } = require('@prisma/adapter-libsql')
    // A transaction waits for the 15 others of its PrismaClient. On a slow machine, Prisma's own work for them
    // exceeds the default of 2 s. This is the value of docs/use/prisma.md.
    const db = new PrismaClient({ adapter: new PrismaLibSql({ url }), transactionOptions: { maxWait: 30000 } })
    return (mail) => db.$transaction(async (tx) => {
      assert.ok(!await tx.person.findUnique({ where: { mail } }))
      const { id } = await tx.person.create({ data: { mail } })
      await tx.profile.create({ data: { person: id, bio: mail } })
    })
  },
}

// Prints one line for each failure.
async function application (library, url, prefix) {
  const signUp = libraries[library](url)
  await Promise.all(Array.from({ length: CONCURRENT }, async (_, user) => {
    for (let round = 0; round < ROUNDS; round++) {
      await signUp(`${prefix}-${user}-${round}`).catch((e) => console.log(JSON.stringify((e.cause ?? e).message)))
    }
  }))
}

function generatePrismaClient () {
  mkdirSync(prismaFolder, { recursive: true })
  writeFileSync(`${prismaFolder}/schema.prisma`, `
    generator client {
      provider = "prisma-client-js"
      output = "./generated"
    }
    datasource db {
      provider = "sqlite"
    }
    model Person {
      id Int @id @default(autoincrement())
      mail String @unique
    }
    model Profile {
      person Int @id
      bio String
    }`)
  // `generate` does not use the schema engine, but would download it.
  const env = { ...process.env, PRISMA_SCHEMA_ENGINE_BINARY: '/bin/true', CHECKPOINT_DISABLE: '1' }
  execFileSync('node', [`${modules}/prisma/build/index.js`, 'generate'], { cwd: prismaFolder, env })
}

async function test () {
  const cluster = JSON.parse(process.env.RQ_TOLD)
  const routes = { directly: [cluster.leader, ...cluster.followers], 'behind HAProxy': Array(3).fill(cluster.balancer) }
  const observer = createClient({ url: `http://localhost:${cluster.leader}` })
  generatePrismaClient()
  await observer.batch(['CREATE TABLE Person(id INTEGER PRIMARY KEY AUTOINCREMENT, mail TEXT UNIQUE)',
    'CREATE TABLE Profile(person INTEGER PRIMARY KEY, bio TEXT)'])
  let [count, good] = [0, true]
  for (const [route, ports] of Object.entries(routes)) {
    for (const library of Object.keys(libraries)) {
      await observer.batch(['DELETE FROM Person', 'DELETE FROM Profile'])
      const outputs = await Promise.all(ports.map((port, i) =>
        promisify(execFile)('node', [process.argv[1], library, `http://127.0.0.1:${port}`, `${i}`], { timeout: 120000 })))
      const failures = outputs.flatMap(({ stdout }) => stdout.split('\n')).filter(Boolean)
      const stored = (await observer.execute('SELECT 1 FROM Person JOIN Profile ON person = id AND bio = mail')).rows.length
      const sent = ports.length * CONCURRENT * ROUNDS
      const passed = failures.length === 0 && stored === sent
      console.log(`${passed ? 'ok  ' : 'FAIL'} ${library} ${route}: ${sent} sign-ups, ${failures.length} failed, ${stored} stored`, ...new Set(failures))
      count += sent
      good &&= passed
    }
  }
  console.log(`${count} calls of a transaction`)
  process.exitCode = good ? 0 : 1
}

await (process.argv.length > 2 ? application(...process.argv.slice(2)) : test())
