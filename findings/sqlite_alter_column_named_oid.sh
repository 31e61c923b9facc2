#!/bin/sh
# Since SQLite 3.54, ALTER TABLE cannot add, rename or drop an ordinary column named oid, although CREATE TABLE accepts it.
#
# Versions   SQLite 3.53.4, 3.54.1 and 3.55.0, in apsw
# Behaviour  A migration that worked with 3.53 fails, because oid is also a name of the rowid.
# Seen       3.53.4: ok; ok; ok
#            3.54.1 and 3.55.0: cannot add rowid alias: oid; cannot rename from rowid alias: oid; cannot drop rowid alias: oid
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"

cat > alter.py <<'PYTHON'
import apsw

def attempt(columns, change):
    try:
        apsw.Connection(":memory:").execute(f"CREATE TABLE t({columns}); ALTER TABLE t {change}")
        return "ok"
    except apsw.SQLError as error:
        return str(error)

print(attempt("a", "ADD oid"), attempt("a, oid", "RENAME oid TO b"), attempt("a, oid", "DROP oid"), sep="; ")
PYTHON

check() {
    python3 -m pip install --quiet --target "$1" "apsw==$1.0" 2>/dev/null
    seen=$(PYTHONPATH=$1 python3 alter.py)
    echo "$1: $seen"
    [ "$seen" = "$2" ]
}
refused="cannot add rowid alias: oid; cannot rename from rowid alias: oid; cannot drop rowid alias: oid"
check 3.53.4 "ok; ok; ok"
check 3.54.1 "$refused"
check 3.55.0 "$refused"
