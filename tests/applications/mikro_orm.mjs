// MikroORM: creates and updates a schema with a relation, including the failures that docs/reference/clients.md describes.
import assert from 'node:assert/strict'
import { EntitySchema, MikroORM } from '@mikro-orm/libsql'
import { killLeader, url } from './common.mjs'

async function open(more, dbName = url) {
  const id = { type: 'number', primary: true }
  const Author = new EntitySchema({ name: 'Author', properties: { id, name: { type: 'string', unique: true }, ...more } })
  const Book = new EntitySchema({ name: 'Book', properties: { id, author: { kind: 'm:1', entity: () => Author, deleteRule: 'cascade' } } })
  return { orm: await MikroORM.init({ dbName, entities: [Author, Book] }), Author, Book }
}

const first = await open({ age: { type: 'number', default: 1 } })
await first.orm.schema.update()
const em = first.orm.em.fork()
em.create(first.Book, { author: { name: 'ann' } })
await em.flush()
await first.orm.close()

const { orm, Book } = await open({ age: { type: 'number', default: 1 }, city: { type: 'string', default: 'here' } })
await orm.schema.update()
assert.equal(await orm.schema.getUpdateSchemaSQL(), '')
const books = await orm.em.fork().findAll(Book, { populate: ['author'] })
assert.deepEqual(books.map((book) => [book.author.name, book.author.city]), [['ann', 'here']])
await orm.close()

// A changed column makes it rebuild the table. Returns the number of child rows afterwards.
async function rebuild(age, update) {
  const { orm, Book } = await open({ age })
  await update(orm)
  assert.equal(await orm.schema.getUpdateSchemaSQL(), '')
  const count = await orm.em.fork().count(Book)
  await orm.close()
  return count
}
assert.equal(await rebuild({ type: 'string' }, async (orm) => orm.em.getConnection().executeDump(await orm.schema.getUpdateSchemaSQL())), 1)
// The client closes its stream after PRAGMA foreign_keys=OFF (tests/upstream/libsql_closes_stream.sh).
assert.equal(await rebuild({ type: 'number' }, (orm) => orm.schema.update()), 0)

// tests/upstream/mikro_orm_generated_column.sh
for (const dbName of ['local.db', url]) {
  const { orm } = await open({}, dbName)
  await orm.em.execute('CREATE TABLE other(a, b AS (a + 1))')
  await assert.rejects(orm.schema.update(), TypeError)
  await orm.close()
}
await killLeader()
