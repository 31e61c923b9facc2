#!/bin/sh
# SQLite 3.55.0 reads another value than 3.54.1 from the same file, if a TEXT column was added with a real number as its default.
#
# Version    SQLite 3.54.1 and 3.55.0, in apsw 3.54.1.0 and 3.55.0.0
# Behaviour  A row that is older than its column has no stored value, so SQLite computes the default when it reads the row. The versions
#            compute different texts. So a plain index that one version has built on that column is invalid for the other version.
# Seen       indexed by 3.54.1: it reads '0.00' and "ok", but 3.55.0 reads '0.0' and "row 1 missing from index i"
#            indexed by 3.55.0: it reads '0.0' and "ok", but 3.54.1 reads '0.00' and "row 1 missing from index i"
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

old=3.54.1.0 new=3.55.0.0
for version in $old $new; do
    python3 -m pip install --quiet --target "$folder/$version" "apsw==$version" 2>/dev/null
    PYTHONPATH=$folder/$version python3 - "$folder/$version.db" <<'PYTHON'
import sys

import apsw

apsw.Connection(sys.argv[1]).execute(
    "CREATE TABLE t(a); INSERT INTO t VALUES(1); ALTER TABLE t ADD price TEXT DEFAULT 0.00; CREATE INDEX i ON t(price)")
PYTHON
done

# check <version that has written> <version that reads> <value> <first line of integrity_check>
check() {
    PYTHONPATH=$folder/$2 python3 - "$folder/$1.db" "$1" "$3" "$4" <<'PYTHON'
import sys

import apsw

db = apsw.Connection(sys.argv[1])
seen = [db.execute(sql).fetchall()[0][0] for sql in ("SELECT price FROM t NOT INDEXED", "PRAGMA integrity_check")]
print(f"indexed by {sys.argv[2]}, read by {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(seen != sys.argv[3:])
PYTHON
}

check $old $old 0.00 ok
check $old $new 0.0 "row 1 missing from index i"
check $new $new 0.0 ok
check $new $old 0.00 "row 1 missing from index i"
