#!/bin/sh
# Connection.executescript() of libSQL's Python package returns normally when a statement of the script fails.
#
# Seen with  libsql 0.1.11 (PyPI)
# Behaviour  The script stops at the failing statement, no exception is raised, and a transaction that the script began stays
#            open. The same method of a cursor raises the error, as both do in Python's sqlite3.
# Seen       connection: no error, in a transaction: True; cursor: no such table: missing
# Workaround docs/reference/clients.md
#
# Needs python3, pip and a package registry.
# Exit status 0: the behaviour is as above.
set -eu
# libSQL has no build for the newest Python.
python=$(cd "$(dirname "$0")/../.." && "python$(cat .python-version)" -c 'import sys; print(sys.executable)')
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
"$python" -m pip install --quiet --only-binary :all: --target . libsql

seen=$("$python" - <<'PY'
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
