"""`rqlite run` with programs whose SQLite is older than Debian's."""
import os
import subprocess

import pytest

from harness import packages, program
from harness.librqlite import urls

pytestmark = [pytest.mark.slow, pytest.mark.needs("cc")]

# Python's module needs functions that these versions lack, and their own shell is linked statically.
SOURCE = """#include <sqlite3.h>
int main(int argc, char **argv) {
    sqlite3 *db;
    return sqlite3_open(argv[1], &db) || sqlite3_exec(db, argv[2], 0, 0, 0) || sqlite3_close(db);
}"""
TABLE = "CREATE TABLE t(n UNIQUE ON CONFLICT IGNORE, m UNIQUE ON CONFLICT FAIL)"
UPSERT = "INSERT INTO t VALUES(1, 1) ON CONFLICT"
IN_TRIGGERS = ["UPDATE t SET n = (1) FROM (SELECT 1)", "UPDATE t SET n = (SELECT 1 FROM t); DELETE FROM t",
               f"{UPSERT} DO UPDATE SET n = 1", f"{UPSERT}(n) DO NOTHING ON CONFLICT DO NOTHING",
               f"{UPSERT}(n) DO UPDATE SET m = 1; {UPSERT} DO NOTHING",
               "WITH c AS MATERIALIZED (SELECT 1) SELECT * FROM c", "SELECT 1 ->> 1", "SELECT 1 IS DISTINCT FROM 2",
               "SELECT * FROM t JOIN (SELECT 1 AS right) ON n <= right LEFT JOIN t AS u",
               *(f"SELECT * FROM t {kind} JOIN t AS u"
                 for kind in ("LEFT NATURAL", "right", "RIGHT NATURAL", "FULL OUTER NATURAL", "RIGHT LEFT", "AS full NATURAL", "as right", "AS like RIGHT"))]


@pytest.fixture
def node(cluster):
    return cluster.start()


@pytest.fixture(params=["3.32.3", "3.37.1"])
def succeeds(cluster, node, request):
    """Returns a function that executes SQL in a file. The files of the directory `data` are databases of the node."""
    libraries = packages.conda(f"sqlite-{request.param}", [f"sqlite={request.param}"]) + "/../lib"
    subprocess.run(["cc", "-xc", "-", f"-L{libraries}", f"-Wl,-rpath,{libraries}", "-lsqlite3"], input=SOURCE, text=True, cwd=cluster.root, check=True)
    os.mkdir(f"{cluster.root}/data")
    command = [program("rqlite"), "run", "--dir", f"data={urls([node])}", "./a.out"]
    return lambda path, sql: subprocess.run([*command, path, sql], cwd=cluster.root, timeout=60, check=False).returncode == 0


def test_each_form_of_a_path_reaches_the_cluster(cluster, node, succeeds):
    os.symlink("data", f"{cluster.root}/link")
    for i, folder in enumerate(["data", "./data", "data/../data", "data/", "link"]):
        assert succeeds(f"{folder}/d{i}.db", "CREATE TABLE t AS SELECT 7"), folder
        assert node.request("POST", f"/databases/d{i}/db/query", ["SELECT * FROM t"]).rows() == [[7]], folder


def test_the_leader_refuses_only_syntax_that_the_program_cannot_read(node, succeeds):
    assert succeeds("data/default.db", "CREATE TABLE first(n)")
    node.execute(TABLE)
    triggers = [f"CREATE TRIGGER r{i} AFTER DELETE ON t BEGIN {body}; END" for i, body in enumerate(IN_TRIGGERS)]
    for sql in "CREATE TABLE u(n INT) STRICT", *triggers:
        if succeeds(":memory:", f"{TABLE}; {sql}"):
            node.execute(sql)
        else:
            assert "a program with SQLite 3." in node.request("POST", "/db/execute", [sql]).text, sql
    assert succeeds("data/default.db", "SELECT * FROM t")
