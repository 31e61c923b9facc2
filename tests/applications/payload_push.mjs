// Payload CMS with a change of two collections: each start replaces one table and fails (tests/upstream/drizzle_kit_index_twice.sh).
// The server must behave like a local file. With the arguments URL and DEFAULT, this is one start.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { killLeader, url as server } from './common.mjs'

const [, script, url, defaultValue] = process.argv
if (url) {
  const { sqliteAdapter } = await import('@payloadcms/db-sqlite')
  const { buildConfig, getPayload } = await import('payload')
  await getPayload({
    config: buildConfig({
      secret: 'secret',
      telemetry: false,
      typescript: { autoGenerate: false },
      db: sqliteAdapter({ client: { url } }),
      collections: ['topics', 'posts'].map((slug) => ({ slug, fields: [{ name: 'title', type: 'text', defaultValue }] })),
    }),
  })
  process.exit(0)
}

for (const target of ['file:local.db', server]) {
  const starts = ['a', 'b', 'b', 'b'].map((value) => {
    const { status, stderr } = spawnSync('node', [script, target, value], { encoding: 'utf8' })
    return status === 0 ? 'ok' : /index (\w+?)_\w+ already exists/.exec(stderr)?.[1] ?? stderr
  })
  assert.deepEqual(starts, ['ok', 'topics', 'posts', 'ok'], `${target}: ${starts}`)
}
await killLeader()
