#!/bin/sh
# ALTER TABLE ADD CHECK verifies the rows with date('now') and succeeds, but the table then refuses every INSERT.
#
# Version    SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  The statement evaluates the condition: it fails if a row is in the future. So it appears to work. An INSERT refuses to
#            evaluate the same condition, even for a valid row.
# Seen       with a future row: constraint failed; without: ok; INSERT: non-deterministic use of date() in a CHECK constraint
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw==3.54.1.0 2>/dev/null

python3 - <<'PYTHON'
import apsw

db = apsw.Connection(":memory:")

def attempt(sql):
    try:
        db.execute(sql)
        return "ok"
    except apsw.Error as error:
        return str(error)

add = "ALTER TABLE t ADD CHECK(d <= date('now'))"
db.execute("CREATE TABLE t(d); INSERT INTO t VALUES('2020-01-01'), ('9999-01-01')")
seen = attempt(add), attempt(f"DELETE FROM t WHERE d = '9999-01-01'; {add}"), attempt("INSERT INTO t VALUES('2020-01-02')")
print("with a future row: {}; without: {}; INSERT: {}".format(*seen))
raise SystemExit(seen != ("constraint failed", "ok", "non-deterministic use of date() in a CHECK constraint"))
PYTHON
