#!/bin/sh
# When drizzle-kit's push recreates a table of SQLite, it creates each index of the table twice, and fails.
#
# Seen with  drizzle-kit 0.31.11, drizzle-orm 0.45.4, @libsql/client 0.18.0
# Behaviour  A new default makes pushSQLiteSchema of drizzle-kit/api copy the table. Its statements end with the same CREATE INDEX
#            twice, so the push raises an error after it has replaced the table. The migration that the same module generates
#            for this change has the statement once. Payload CMS uses this function at each start in development.
# Seen       push: 2 CREATE INDEX, migration: 1, error: SQLITE_ERROR: index by_name already exists
# Workaround docs/reference/clients.md, tests/applications
#
# No server takes part: the database is in memory. Needs node, npm and a package registry. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --prefix . drizzle-kit drizzle-orm @libsql/client

cat > push.cjs <<'JS'
const kit = require('drizzle-kit/api')
const { drizzle } = require('drizzle-orm/libsql')
const { sqliteTable, integer, text, index } = require('drizzle-orm/sqlite-core')

const schema = (name) => ({ pets: sqliteTable('pets', { id: integer().primaryKey(), name }, (t) => [index('by_name').on(t.name)]) })
const indexes = (statements) => statements.filter((s) => s.startsWith('CREATE INDEX')).length

async function main() {
  const before = schema(text()), after = schema(text().default('x')), db = drizzle(':memory:')
  await (await kit.pushSQLiteSchema(before, db)).apply()
  const push = await kit.pushSQLiteSchema(after, db)
  const error = await push.apply().then(() => 'none', (e) => e.cause.message)
  const migration = await kit.generateSQLiteMigration(await kit.generateSQLiteDrizzleJson(before), await kit.generateSQLiteDrizzleJson(after))
  console.log(`\npush: ${indexes(push.statementsToExecute)} CREATE INDEX, migration: ${indexes(migration)}, error: ${error}`)
}
main()
JS
seen=$(node push.cjs | tail -n 1)
echo "$seen"
[ "$seen" = "push: 2 CREATE INDEX, migration: 1, error: SQLITE_ERROR: index by_name already exists" ]
