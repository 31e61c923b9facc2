// A shop with Drizzle and Prisma in their default settings. Customers order until standard input ends, and nothing is repeated.
// Started by test_libraries.py with the URL of a balancer. Prints "open", and at the end its counts and failures as JSON.
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const [CUSTOMERS, PRODUCTS, PAYMENT_MS, BROWSING_MS] = [3, 5, 100, 500]
const [modules, url] = [process.env.RQ_MODULES, process.argv[2]]
const require = createRequire(`${modules}/`)
const { createClient } = require('@libsql/client')

function drizzleShop () {
  const { eq, sql } = require('drizzle-orm')
  const { sqliteTable, integer } = require('drizzle-orm/sqlite-core')
  const products = sqliteTable('Product', { id: integer().primaryKey(), stock: integer() })
  const purchases = sqliteTable('Purchase', { id: integer().primaryKey(), product: integer() })
  const payments = sqliteTable('Payment', { purchase: integer(), shipped: integer() })
  const db = require('drizzle-orm/libsql').drizzle(createClient({ url }))
  return async (product) => {
    await db.select().from(products)
    const purchase = await db.transaction(async (tx) => {
      const [{ id }] = await tx.insert(purchases).values({ product }).returning()
      await tx.update(products).set({ stock: sql`stock - 1` }).where(eq(products.id, product))
      await sleep(PAYMENT_MS)
      await tx.insert(payments).values({ purchase: id, shipped: 0 })
      return id
    })
    await db.update(payments).set({ shipped: sql`shipped + 1` }).where(eq(payments.purchase, purchase))
  }
}

function prismaShop () {
  const folder = `${dirname(modules)}/shop-${process.argv[3]}`
  mkdirSync(folder, { recursive: true })
  writeFileSync(`${folder}/schema.prisma`, `
    generator client {
      provider = "prisma-client-js"
      output = "./generated"
    }
    datasource db {
      provider = "sqlite"
    }
    model Product {
      id Int @id
      stock Int
    }
    model Purchase {
      id Int @id @default(autoincrement())
      product Int
    }
    model Payment {
      purchase Int @id
      shipped Int
    }`)
  // `generate` does not use the schema engine, but would download it.
  const env = { ...process.env, PRISMA_SCHEMA_ENGINE_BINARY: '/bin/true', CHECKPOINT_DISABLE: '1' }
  execFileSync('node', [`${modules}/prisma/build/index.js`, 'generate'], { cwd: folder, env })
  const { PrismaClient } = require(`${folder}/generated`)
  const { PrismaLibSql } = require('@prisma/adapter-libsql')
  const db = new PrismaClient({ adapter: new PrismaLibSql({ url }) })
  return async (product) => {
    await db.product.findMany()
    const purchase = await db.$transaction(async (tx) => {
      const { id } = await tx.purchase.create({ data: { product } })
      await tx.product.update({ where: { id: product }, data: { stock: { decrement: 1 } } })
      await sleep(PAYMENT_MS)
      await tx.payment.create({ data: { purchase: id, shipped: 0 } })
      return id
    })
    await db.payment.update({ where: { purchase }, data: { shipped: { increment: 1 } } })
  }
}

await createClient({ url }).batch([
  'CREATE TABLE Product(id INTEGER PRIMARY KEY, stock INTEGER)',
  'CREATE TABLE Purchase(id INTEGER PRIMARY KEY AUTOINCREMENT, product INTEGER REFERENCES Product)',
  'CREATE TABLE Payment(purchase INTEGER PRIMARY KEY REFERENCES Purchase, shipped INTEGER)',
  ...Array.from({ length: PRODUCTS }, (_, id) => `INSERT INTO Product VALUES(${id}, 100000)`)])
const shops = { Drizzle: drizzleShop(), Prisma: prismaShop() }
const result = { Drizzle: 0, Prisma: 0, failures: [] }
process.stdin.resume()
console.log('open')
await Promise.all(Object.entries(shops).flatMap(([name, order]) => Array.from({ length: CUSTOMERS }, async () => {
  while (!process.stdin.readableEnded) {
    await order(Math.floor(Math.random() * PRODUCTS))
      .then(() => result[name]++, (e) => result.failures.push(`${new Date().toISOString()} ${name}: ${(e.cause ?? e).message}`))
    await sleep(2 * Math.random() * BROWSING_MS)
  }
})))
console.log(JSON.stringify(result))
