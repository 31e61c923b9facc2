#!/bin/sh
# The sqlite3 program dumps an infinite real as Inf, and cannot read that dump again.
#
# Seen with  sqlite3 3.53.4, from conda-forge (3.40.1 writes 1e999, which loads)
# Behaviour  .dump writes the bare word Inf. Reading the dump fails for that row with "no such column: Inf"; without -bail the other
#            rows are committed, so the restored table lacks rows.
# Seen       INSERT INTO t VALUES(Inf); then 1 of 2 rows
# Workaround src/storage/db/sql/db_dump_statement.c
#
# Needs micromamba. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --yes --quiet --prefix ./sqlite --channel conda-forge sqlite >/dev/null

sqlite/bin/sqlite3 :memory: "CREATE TABLE t(x); INSERT INTO t VALUES(9e999), (1.5)" .dump >dump.sql
sqlite/bin/sqlite3 copy.db <dump.sql 2>errors || true
rows=$(sqlite/bin/sqlite3 copy.db "SELECT count(*) FROM t")
echo "sqlite3 $(sqlite/bin/sqlite3 --version | cut -d' ' -f1): $(grep Inf dump.sql) then $rows of 2 rows"
grep -q "no such column: Inf" errors && [ "$rows" = 1 ]
