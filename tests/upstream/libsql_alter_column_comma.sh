#!/bin/sh
# libSQL cannot alter a column whose type has a comma.
#
# Seen with  libsql 0.1.11 for Python
# Behaviour  ALTER TABLE ... ALTER COLUMN replaces the old definition only up to its first comma, also if that is within
#            parentheses, as in DECIMAL(9, 2). The statement fails, and its error is the resulting text.
# Seen       CREATE TABLE t(c TEXT, 2), d)
# Workaround tests/integration/sql/test_libsql_sql.py
#
# Needs python3, pip and a package registry. Exit status 0: the behaviour is as above.
set -eu
# libSQL has no build for the newest Python.
python=$(cd "$(dirname "$0")/../.." && "python$(cat .python-version)" -c 'import sys; print(sys.executable)')
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
"$python" -m pip install --quiet --only-binary :all: --disable-pip-version-check --target "$folder" libsql

seen=$(PYTHONPATH=$folder "$python" - <<'PY'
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
