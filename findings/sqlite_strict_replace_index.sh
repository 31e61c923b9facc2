#!/bin/sh
# Inside a transaction, a REPLACE that fails on a type of a STRICT table removes the old row from an index, and keeps the row.
#
# Version    SQLite 3.53.4, in apsw 3.53.4.0. SQLite 3.54.1, in apsw 3.54.1.0, keeps the index intact.
# Behaviour  The statement reports its type error, and the COMMIT succeeds. Afterwards a query through the index misses the row.
# Seen       3.53.4: 0 rows by the index, integrity_check "wrong # of entries in index i"; 3.54.1: 1 row, "ok"
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

# check <version of apsw> <rows by the index> <first line of integrity_check>
check() {
    python3 -m pip install --quiet --target "$folder/$1" "apsw==$1" 2>/dev/null
    PYTHONPATH=$folder/$1 python3 - "$2" "$3" <<'PYTHON'
import contextlib
import sys

import apsw

db = apsw.Connection(":memory:")
db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, n INT) STRICT; CREATE INDEX i ON t(n); INSERT INTO t VALUES(1, 5); BEGIN")
with contextlib.suppress(apsw.ConstraintError):
    db.execute("REPLACE INTO t VALUES(1, 'five')")
db.execute("COMMIT")
seen = [str(db.execute(sql).fetchall()[0][0]) for sql in ("SELECT count(*) FROM t WHERE n = 5", "PRAGMA integrity_check")]
print(f"SQLite {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(seen != sys.argv[1:])
PYTHON
}

check 3.53.4.0 0 "wrong # of entries in index i"
check 3.54.1.0 1 ok
