#!/bin/sh
# Connection.executescript() of libSQL's Python package returns normally when a statement of the script fails.
#
# Versions   libsql 0.1.11 (PyPI)
# Behaviour  The script stops at the failing statement, no exception is raised, and a transaction that the script began stays
#            open. The same method of a cursor raises the error, as both do in Python's sqlite3.
# Seen       connection: no error, in a transaction: True; cursor: no such table: missing
#
# Needs python3, pip and a package registry.
# Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . libsql==0.1.11

seen=$(python3 - <<'PY'
import libsql

def outcome(runner):
    try:
        runner.executescript("BEGIN; CREATE TABLE t(x); INSERT INTO missing VALUES(1); COMMIT")
    except ValueError as error:
        return str(error)
    return "no error"

one, other = libsql.connect(":memory:"), libsql.connect(":memory:")
print(f"connection: {outcome(one)}, in a transaction: {one.in_transaction}; cursor: {outcome(other.cursor())}")
PY
)
echo "$seen"
[ "$seen" = "connection: no error, in a transaction: True; cursor: no such table: missing" ]
