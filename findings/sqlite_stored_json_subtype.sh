#!/bin/sh
# A stored generated column gets another value at an UPDATE than at its INSERT, and SQLite corrupts its index.
#
# Version    SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  The result of json() has a subtype, which no table stores. At an INSERT, the expression of a generated column still
#            sees that subtype, so json_array(j) embeds the value as JSON. An UPDATE of another column computes the stored column
#            again, now from plain text. SQLite writes the new value, but leaves the index, because no input of the column has changed.
#            So the same version of SQLite does not always compute a stored column as it has stored it.
# Seen       ['[[1]]', '["[1]"]', 'row 1 missing from index i']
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
db.execute("CREATE TABLE t(j, other, s AS (json_array(j)) STORED); CREATE INDEX i ON t(s)")
seen = [db.execute(sql).get for sql in ("INSERT INTO t(j) VALUES(json('[1]')); SELECT s FROM t",
                                        "UPDATE t SET other = 1; SELECT s FROM t NOT INDEXED",
                                        "PRAGMA integrity_check")]
print(f"SQLite {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(seen != ["[[1]]", '["[1]"]', "row 1 missing from index i"])
PYTHON
