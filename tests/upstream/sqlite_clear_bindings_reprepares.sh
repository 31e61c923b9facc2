#!/bin/sh
# sqlite3_clear_bindings makes SQLite compile "… WHERE column = ? ORDER BY id" again at each execution.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0, which clears the bindings of its cached statements
# Behaviour  Because of the ORDER BY, the planner also considers a scan without the index. There it estimates "column = ?" differently if the
#            value is 0 or 1, so it marks the statement as dependent on that parameter, although it then chooses the index.
#            Binding another value expires the statement only if it changes to or from 0 or 1. But sqlite3_clear_bindings expires each
#            marked statement. So a cache of statements no longer saves the compilation. Binding NULL to each parameter avoids that.
#            The authorizer shows the compilations. The same query without ORDER BY is not affected.
# Seen       compilations for 100 executions: {'a = ? ORDER BY id DESC': 100, 'a = ?': 1}
# Fixed in   3.55.0. So this script tries the oldest version that the build accepts.
# Workaround db_bindings_clear in src/storage/db/db_sql_int.h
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

db, actions, seen = apsw.Connection(":memory:"), [], {}
db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b); CREATE INDEX by_a ON t(a)")
db.authorizer = lambda action, *_: actions.append(action) or apsw.SQLITE_OK
for condition in "a = ? ORDER BY id DESC", "a = ?":
    actions.clear()
    for value in range(100, 200):
        db.execute(f"SELECT b FROM t WHERE {condition}", (value,)).fetchall()
    seen[condition] = actions.count(apsw.SQLITE_SELECT)
print(f"SQLite {apsw.sqlite_lib_version()}: compilations for 100 executions: {seen}")
raise SystemExit(seen["a = ? ORDER BY id DESC"] < 100 or seen["a = ?"] != 1)
PYTHON
