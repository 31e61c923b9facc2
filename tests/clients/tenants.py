"""PyPI's libsql with a database for each tenant. Started by test_libraries.py with the port of a node."""
import sys

import libsql

BASE = f"http://localhost:{sys.argv[1]}"

tenants = {name: libsql.connect(BASE + path) for name, path in {"a": "/databases/a", "b": "/databases/b/", "c": "/dev/c", "d": "/databases/d"}.items()}
for name, db in tenants.items():  # all hold their writers at the same time
    db.execute("CREATE TABLE t(v)")
    db.executemany("INSERT INTO t VALUES(?)", [(name,), (name.upper(),)])
    assert db.in_transaction
for name, db in tenants.items():
    db.commit()
    assert db.execute("SELECT v FROM t").fetchall() == [(name,), (name.upper(),)]

try:
    libsql.connect(BASE + "/databases/none").execute("CREATE TABLE wrong(v)")
except ValueError as error:
    sys.exit(0 if "does not exist" in str(error) else str(error))
sys.exit("an unknown database was accepted")
