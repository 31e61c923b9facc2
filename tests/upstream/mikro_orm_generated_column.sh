#!/bin/sh
# MikroORM's schema update throws a TypeError if a table with a generated column has no space after its name.
#
# Seen with  @mikro-orm/core and @mikro-orm/libsql 6.6.16
# Behaviour  MikroORM reads column definitions from the text of CREATE TABLE, and expects a space before the parenthesis.
#            Without it, it finds no definition for a generated column. The table need not belong to an entity.
# Seen       "other (": ok, "other(": TypeError
# Workaround docs/reference/clients.md, tests/applications/mikro_orm.mjs
#
# No server takes part: the database is in memory. Needs node, npm and a package registry. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --ignore-scripts --prefix . @mikro-orm/core @mikro-orm/libsql

cat > update.mjs <<'JS'
import { EntitySchema, MikroORM } from '@mikro-orm/libsql'

const seen = []
for (const start of ['other (', 'other(']) {
  const entities = [new EntitySchema({ name: 'Pet', properties: { id: { type: 'number', primary: true } } })]
  const orm = await MikroORM.init({ dbName: ':memory:', entities })
  await orm.em.execute(`CREATE TABLE ${start}a integer, b integer AS (a + 1))`)
  seen.push(`"${start}": ${await orm.schema.update().then(() => 'ok', (error) => error.name)}`)
  await orm.close()
}
console.log(seen.join(', '))
JS
seen=$(node update.mjs)
echo "$seen"
[ "$seen" = '"other (": ok, "other(": TypeError' ]
