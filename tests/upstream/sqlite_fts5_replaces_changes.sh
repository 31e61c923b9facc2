#!/bin/sh
# In a transaction, changes() is 1 after an UPDATE of no row, if an earlier statement has written to an FTS5 table.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  FTS5 keeps new terms in memory until a savepoint begins. A statement that needs a statement journal, here because of
#            its trigger, begins one before it evaluates changes(). The internal INSERTs of FTS5 then replace the count. The UPDATE
#            in between needs no journal. In autocommit mode, or after SAVEPOINT, the result is 0.
# Seen       [0, 1, 0]
# Workaround src/storage/db/sql/db_session.c, sim/client/sim_model.c, tests/unit/db/test_corpus.c
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw

python3 - <<'PYTHON'
import apsw

seen = []
for before, between in ("", ""), ("BEGIN;", ""), ("BEGIN;", "SAVEPOINT s;"):
    db = apsw.Connection(":memory:")
    db.execute("""CREATE VIRTUAL TABLE f USING fts5(a); CREATE TABLE t(id INTEGER PRIMARY KEY, n); CREATE TABLE log(n);
                  CREATE TRIGGER logged AFTER INSERT ON t BEGIN INSERT INTO log VALUES(new.n); END""")
    db.execute(f"{before} INSERT INTO f VALUES('one'); {between} UPDATE t SET n=0 WHERE id=8; INSERT INTO t VALUES(1, changes())")
    seen.append(db.execute("SELECT n FROM t").get)
print(f"SQLite {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(seen != [0, 1, 0])
PYTHON
