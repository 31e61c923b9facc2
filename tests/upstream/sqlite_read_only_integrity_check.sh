#!/bin/sh
# On a read-only connection, PRAGMA integrity_check says ok for a row that violates a CHECK constraint.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  The same file passes or fails the check, depending on how it was opened.
# Seen       read-write: CHECK constraint failed in t; read-only: ok
# Workaround DB_CONN_CHECKING in src/storage/db/db_sql_int.h
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw

python3 - <<'PYTHON'
import apsw

apsw.Connection("t.db").execute("CREATE TABLE t(n CHECK(n > 0)); PRAGMA ignore_check_constraints=ON; INSERT INTO t VALUES(-1)")
seen = [apsw.Connection("t.db", flags=flags).execute("PRAGMA integrity_check").get for flags in (apsw.SQLITE_OPEN_READWRITE, apsw.SQLITE_OPEN_READONLY)]
print("read-write: {}; read-only: {}".format(*seen))
raise SystemExit(seen != ["CHECK constraint failed in t", "ok"])
PYTHON
