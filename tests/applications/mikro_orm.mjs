// MikroORM: creates and updates a schema with a relation, including the failure that docs/reference/clients.md describes.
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

// A changed column makes it rebuild the table, which must keep the child rows.
const changed = await open({ age: { type: 'string' } })
await changed.orm.schema.update()
assert.equal(await changed.orm.schema.getUpdateSchemaSQL(), '')
assert.equal(await changed.orm.em.fork().count(changed.Book), 1)
await changed.orm.close()

// tests/upstream/mikro_orm_generated_column.sh
for (const dbName of ['local.db', url]) {
  const { orm } = await open({}, dbName)
  await orm.em.execute('CREATE TABLE other(a, b AS (a + 1))')
  await assert.rejects(orm.schema.update(), TypeError)
  await orm.close()
}
await killLeader()
