#!/bin/sh
# libSQL cannot alter a column whose type has a comma.
#
# Versions   libsql 0.1.11 for Python
# Behaviour  ALTER TABLE ... ALTER COLUMN replaces the old definition only up to its first comma, also if that is within
#            parentheses, as in DECIMAL(9, 2). The statement fails, and its error is the resulting text.
# Seen       CREATE TABLE t(c TEXT, 2), d)
#
# Needs python3, pip and a package registry. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
python3 -m pip install --quiet --disable-pip-version-check --target "$folder" libsql==0.1.11

seen=$(PYTHONPATH=$folder python3 - <<'PY'
import libsql

db = libsql.connect(":memory:")
db.execute("CREATE TABLE t(c DECIMAL(9, 2), d)")
try:
    db.execute("ALTER TABLE t ALTER COLUMN c TO c TEXT")
except ValueError as error:
    print(error)
PY
)
echo "$seen"
[ "$seen" = "CREATE TABLE t(c TEXT, 2), d)" ]
