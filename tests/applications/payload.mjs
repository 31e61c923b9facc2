// Payload CMS. Its argument is the step: 1 fills the first schema, 2 pushes a schema that replaces a parent table, 3 uses that.
import assert from 'node:assert/strict'
import { sqliteAdapter } from '@payloadcms/db-sqlite'
import { buildConfig, getPayload } from 'payload'
import { concurrently, retrying, url } from './common.mjs'

const step = process.argv[2]
const second = step !== '1'
const payload = await getPayload({
  config: buildConfig({
    secret: 'secret',
    telemetry: false,
    typescript: { autoGenerate: false },
    admin: { importMap: { autoGenerate: false } },
    db: sqliteAdapter({ client: { url } }),
    collections: [
      { slug: 'topics', fields: [{ name: 'name', type: 'text' }] },
      {
        slug: 'posts',
        fields: [
          { name: 'title', type: 'text' },
          { name: 'status', type: 'text', ...(second && { defaultValue: 'draft' }) },
          { name: 'tags', type: 'array', fields: [{ name: 'tag', type: 'text' }] },
          { name: 'topics', type: 'relationship', relationTo: 'topics', hasMany: true },
        ],
      },
    ],
  }),
}).catch((error) => {
  // On any server, that push ends with this error (tests/upstream/drizzle_kit_index_twice.sh). The next start completes it.
  assert.ok(step === '2' && /already exists/.test(error.cause?.message), error)
  process.exit(0)
})
const sql = (text) => retrying(async () => (await payload.db.client.execute(text)).rows)

if (!second) {
  const topic = await payload.create({ collection: 'topics', data: { name: 'pets' } })
  await payload.create({ collection: 'posts', data: { title: 'kept', tags: [{ tag: 'a' }, { tag: 'b' }], topics: [topic.id] } })
} else {
  const [kept] = (await payload.find({ collection: 'posts' })).docs
  await concurrently(6, 6, async (n) => {
    const post = await payload.create({ collection: 'posts', data: { title: `${n}`, tags: [{ tag: `${n}` }], topics: [1] } })
    const changed = await payload.update({ collection: 'posts', id: post.id, data: { status: 'public' } })
    assert.deepEqual(changed.tags.map((t) => t.tag), [`${n}`], 'a post has only its own tags')
    await payload.delete({ collection: 'posts', id: post.id })
  })
  assert.deepEqual(await sql('PRAGMA foreign_key_check'), [], 'no child row survives its parent')
  assert.deepEqual([kept.tags.length, kept.topics.length], [2, 1], 'the push has kept the child rows')
}
process.exit(0)
