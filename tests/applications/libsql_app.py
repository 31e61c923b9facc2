"""PyPI's libsql: savepoints with and without BEGIN."""
import os

import libsql

db = libsql.connect(os.environ["DATABASE_URL"], isolation_level=None)
db.execute("CREATE TABLE t(v)")
for sql in ("BEGIN", "INSERT INTO t VALUES(1)", "SAVEPOINT s", "INSERT INTO t VALUES(2)", "ROLLBACK TO s", "RELEASE s", "COMMIT"):
    db.execute(sql)
assert db.execute("SELECT v FROM t").fetchall() == [(1,)]

db.execute("SAVEPOINT s")  # the package closes the stream in the same request (tests/upstream/libsql_closes_stream.sh)
try:
    db.execute("RELEASE s")
    raise AssertionError("the package has kept its stream")
except ValueError as error:
    assert "no such savepoint" in str(error), error
input("kill the leader\n")
