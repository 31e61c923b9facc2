#!/bin/sh
# A connection that leaves WAL mode keeps outdated pages, and its next write undoes the commit of another connection.
#
# Seen with  SQLite 3.40.1 and 3.55.0, in apsw 3.40.1.0 and 3.55.0.0
# Behaviour  A commit in WAL mode that does not touch the first page leaves the change counter as it is. PRAGMA journal_mode=DELETE
#            checkpoints that commit, but then validates its own cache only by the counter. No error is reported.
# Seen       after inserting 1, 2 (by the other connection) and 3, the file has the rows [1, 3]
# Workaround src/mount/replica/mount_locks.c
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw

python3 - <<'PYTHON'
import apsw

name = apsw.sqlitelibversion() + ".db"
db = apsw.Connection(name)
db.execute("CREATE TABLE t(a); INSERT INTO t VALUES(1); PRAGMA journal_mode=WAL; SELECT * FROM t").fetchall()
other = apsw.Connection(name)
other.execute("INSERT INTO t VALUES(2)")
other.close()
db.execute("PRAGMA journal_mode=DELETE; INSERT INTO t VALUES(3)").fetchall()
db.close()
rows = [a for a, in apsw.Connection(name).execute("SELECT a FROM t")]
print(f"SQLite {apsw.sqlitelibversion()}: the file has the rows {rows}")
raise SystemExit(rows != [1, 3])
PYTHON
