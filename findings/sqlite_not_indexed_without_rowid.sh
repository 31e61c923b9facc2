#!/bin/sh
# NOT INDEXED has no effect on a WITHOUT ROWID table.
#
# Version    SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  For a table with a rowid, NOT INDEXED makes a scan return the rows by primary key. For the same table WITHOUT ROWID,
#            the planner still scans a covering index, and still searches an index for a WHERE clause. There is no error.
# Seen       ['SCAN t', 'SCAN t', [1, 2], 'SCAN t USING COVERING INDEX i', 'SEARCH t USING INDEX i (b=?)', [2, 1]]
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw==3.54.1.0 2>/dev/null

python3 - <<'PYTHON'
import apsw

seen = []
for option in "", "WITHOUT ROWID":
    db = apsw.Connection(":memory:")
    db.execute(f"CREATE TABLE t(id INTEGER PRIMARY KEY, b, c) {option}; CREATE INDEX i ON t(b); INSERT INTO t VALUES(1, 9, 0), (2, 8, 0)")
    for query in "SELECT id FROM t NOT INDEXED", "SELECT * FROM t NOT INDEXED WHERE b = 8":
        seen.append(db.execute("EXPLAIN QUERY PLAN " + query).get[3])
    seen.append(db.execute("SELECT id FROM t NOT INDEXED").get)
print(f"SQLite {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(seen != ["SCAN t", "SCAN t", [1, 2], "SCAN t USING COVERING INDEX i", "SEARCH t USING INDEX i (b=?)", [2, 1]])
PYTHON
