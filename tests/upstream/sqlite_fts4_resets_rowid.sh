#!/bin/sh
# In a transaction, an UPDATE of an ordinary table sets last_insert_rowid() to 0 if an FTS4 table was written before it.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0 (SQLite 3.40.1 keeps the value)
# Behaviour  FTS3 and FTS4 write their pending terms at every savepoint, also at the one that SQLite opens for a statement that can
#            fail halfway. They do so with an INSERT of their own, which replaces the rowid of the application. FTS5 keeps it, and
#            so does FTS4 outside a transaction. But FTS5 also writes them, and replaces the rowid, before it deletes a row with a
#            lower rowid than that of the last change.
# Seen       {('fts4', ''): 7, ('fts4', 'BEGIN'): 0, ('fts5', ''): 7, ('fts5', 'BEGIN'): 7, 'delete': 10}
# Workaround src/storage/db/sql/db_session.c
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw

python3 - <<'PYTHON'
import apsw

seen = {}
for module in ("fts4", "fts5"):
    for begin in ("", "BEGIN"):
        db = apsw.Connection(":memory:")
        db.execute(f"CREATE TABLE t(a UNIQUE); CREATE VIRTUAL TABLE f USING {module}(body); {begin}")
        db.execute("INSERT INTO f(rowid, body) VALUES(7, 'one'); UPDATE t SET a = a + 1")
        seen[module, begin] = db.last_insert_rowid()
db.execute("DELETE FROM f; INSERT INTO f(rowid, body) VALUES(5, 'a'), (7, 'b'); DELETE FROM f WHERE rowid = 5")
seen["delete"] = db.last_insert_rowid()
print(f"SQLite {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(list(seen.values()) != [7, 0, 7, 7, 10])
PYTHON
