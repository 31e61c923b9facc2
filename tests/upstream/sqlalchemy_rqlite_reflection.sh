#!/bin/sh
# SQLAlchemy cannot reflect the columns of a table through sqlalchemy-rqlite, whatever the server.
#
# Seen with  sqlalchemy-rqlite 2.0 (the newest release) with SQLAlchemy 2.0.59 and 2.1.10
# Behaviour  inspect(engine).get_columns("t") raises TypeError. SQLAlchemy's SQLite dialect compares server_version_info with
#            a tuple; sqlalchemy-rqlite 2.0 does not set it. Its repository has the missing method, no release does.
# Seen       2.0.59: tables ['t'], columns: TypeError: '>=' not supported between instances of 'NoneType' and 'tuple'
# Workaround docs/reference/clients.md
#
# No rqlite server takes part: the dialect works on a database of Python's sqlite3 module, and SQLAlchemy's own SQLite dialect
# reflects the same table. Needs python3, pip and a package registry. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT

cat > "$folder/reflect.py" <<'PYTHON'
import sqlite3
import sys

import sqlalchemy as sa

path = sys.argv[1]
with sqlite3.connect(path) as file:
    file.execute("CREATE TABLE IF NOT EXISTS t(x INTEGER)")
assert [c["name"] for c in sa.inspect(sa.create_engine(f"sqlite:///{path}")).get_columns("t")] == ["x"]
inspector = sa.inspect(sa.create_engine("rqlite+pyrqlite://", creator=lambda: sqlite3.connect(path)))
try:
    seen = inspector.get_columns("t")
except TypeError as why:
    seen = f"TypeError: {why}"
print(f"{sa.__version__}: tables {inspector.get_table_names()}, columns: {seen}")
sys.exit(0 if seen == "TypeError: '>=' not supported between instances of 'NoneType' and 'tuple'" else 1)
PYTHON

python3 -m pip install --quiet --no-deps --target "$folder/packages" sqlalchemy sqlalchemy-rqlite pyrqlite typing-extensions
PYTHONPATH="$folder/packages" python3 "$folder/reflect.py" "$folder/t.db"
