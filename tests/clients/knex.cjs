// knex with knex-rqlite, as an application uses it. Run manually against a node without these tables (docs/internals/testing.md):
//     NODE_PATH=DIALECT/node_modules node tests/clients/knex.cjs DIALECT/dist/main.js 4001
// It is written for commit 8cbe60c of knex-rqlite.
const assert = require('node:assert/strict')
const path = require('node:path')
const { knex } = require('knex')
const { RqliteDialect } = require(path.resolve(process.argv[2]))

const db = knex({ client: RqliteDialect, useNullAsDefault: true, connection: { host: 'localhost', port: process.argv[3] } })

async function main () {
  await db.schema.createTable('pets', (t) => {
    t.increments('id')
    t.string('name').notNullable().unique()
    t.float('kg')
    t.timestamps(true, true)
  })
  await db.schema.createTable('visits', (t) => { t.integer('pet').references('id').inTable('pets') })
  assert.equal(await db.schema.hasColumn('pets', 'kg'), true)
  assert.deepEqual(Object.keys(await db('pets').columnInfo()), ['id', 'name', 'kg', 'created_at', 'updated_at'])

  assert.deepEqual(await db('pets').insert({ name: 'rex', kg: 12.5 }), [1])
  await db('pets').insert([{ name: 'tom' }, { name: "o'neil" }])
  await db('visits').insert([{ pet: 1 }, { pet: 1 }])
  const visits = await db('pets').join('visits', 'pets.id', 'visits.pet').groupBy('name').select('name').count('* as n')
  assert.deepEqual(visits, [{ name: 'rex', n: 2 }])
  assert.equal(await db('pets').where('name', 'tom').update({ kg: 4 }), 1)
  assert.equal((await db('pets').where({ name: 'tom' }).first()).kg, 4)
  assert.equal(await db('pets').where('id', '>', 1).del(), 2)
  await assert.rejects(db('pets').insert({ name: 'rex' }), /UNIQUE constraint failed/)

  await db.schema.renameTable('pets', 'animals')
  await db.schema.dropTable('visits')
  await db.schema.dropTable('animals')
  console.log('ok')
}

main().catch((why) => { console.error(why); process.exitCode = 1 })
