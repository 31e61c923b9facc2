#!/bin/sh
# Inside a transaction, an INSERT that fails on the type of a later row keeps its earlier rows. In autocommit mode it keeps none.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  SQLite opens a statement journal only if it expects that the statement can abort. A type error of a STRICT table and
#            malformed JSON in json_each() are not expected. The statement reports its error and changes() is 0, but the rows stay.
#            So a server that combines requests into one transaction changes their results.
# Seen       rows left in autocommit mode [0, 0], inside a transaction [1, 1]
# Fixed in   3.55.0. So this script tries the oldest version that the build accepts.
# Workaround src/storage/db/sql/db_open_transaction.c, src/storage/db/sql/db_run.c
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
oldest=$(sed -n 's/^set(sqlite_safe_version \(.*\))$/\1/p' "$(dirname "$0")/../../tools/cmake/sqlite.cmake")
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . "apsw==$oldest.*"

python3 - <<'PYTHON'
import apsw

CASES = (("CREATE TABLE t(a INT) STRICT", "INSERT INTO t VALUES(1), ('x')"),
         ("CREATE TABLE t(a)", "INSERT INTO t SELECT value FROM (VALUES('[1]'), ('[')), json_each(column1)"))


def rows_left(begin, schema, insert):
    db = apsw.Connection(":memory:")
    db.execute(f"{schema}; {begin}")
    try:
        db.execute(insert)
    except apsw.Error:
        assert db.changes() == 0
        return db.execute("SELECT count(*) FROM t").get
    raise SystemExit(f"no error: {insert}")


alone, inside = ([rows_left(begin, *case) for case in CASES] for begin in ("", "BEGIN"))
print(f"SQLite {apsw.sqlite_lib_version()}: rows left in autocommit mode {alone}, inside a transaction {inside}")
raise SystemExit((alone, inside) != ([0, 0], [1, 1]))
PYTHON
