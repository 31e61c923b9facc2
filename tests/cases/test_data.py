"""Cases 1 to 4: rows that differ between nodes, loads that lose rows or settings."""
import os
import shutil
import sqlite3

import pytest

from common import post_file
from harness import wait_equal

# Two indexes of which each gives another row first. Without statistics SQLite takes the one created last, with them the
# selective one.
SKEWED = ("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b, x, y, mark)",
          "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<400) "
          "INSERT INTO t(a, b, x, y) SELECT i%2, i%50, i, -i FROM n",
          "CREATE INDEX t_b ON t(b, y)", "CREATE INDEX t_a ON t(a, x)", "ANALYZE")
FIRST = "SELECT id FROM t WHERE a=1 AND b=3 LIMIT 1"


def skewed_dump(node):
    for sql in SKEWED:
        node.execute(sql)
    return node.request("GET", "/db/backup?fmt=sql").body.decode()


@pytest.mark.case(1, "rows that a statement changes after a dump with statistics was loaded")
@pytest.mark.quick
def test_1_equal_rows_after_load(cluster):
    source = cluster.start("source")
    dump = skewed_dump(source)
    nodes = cluster.three()
    assert text_load(nodes[0], dump)[0] == 200, "load"
    wait_equal(nodes)
    nodes[1].terminate()  # it starts again from a snapshot, not from the log
    nodes[1].start().wait_ready()
    late = cluster.start("4", flags=["-join", f"http://localhost:{nodes[0].http}"])
    nodes[0].execute(f"UPDATE t SET mark=1 WHERE id IN ({FIRST})")
    wait_equal(nodes + [late], 10)
    for node in nodes + [late]:
        assert node.rows("SELECT id FROM t WHERE mark=1") == [[353]], f"marked row on node {node.name}"
    assert sum("differs from the others" in n.log() for n in nodes + [late]) == 0, "nodes that found a difference"


@pytest.mark.case(2, "statistics of a dump in SQLite's own program")
def test_2_statistics_in_sqlite(cluster):
    node = cluster.start("1")
    dump = skewed_dump(node)
    conn = sqlite3.connect(":memory:")
    conn.executescript(dump)
    assert conn.execute(FIRST).fetchone()[0] == 353, "first row by the selective index"
    assert "t_b" in conn.execute("EXPLAIN QUERY PLAN " + FIRST).fetchone()[3], "plan"


def open_wal_database(path, rows):
    """A database in WAL mode whose rows are in the -wal file while the connection is open."""
    conn = sqlite3.connect(path, isolation_level=None)
    conn.execute("PRAGMA journal_mode=WAL")
    conn.execute("PRAGMA wal_autocheckpoint=0")
    conn.execute("CREATE TABLE app(id INTEGER PRIMARY KEY, v)")
    conn.executemany("INSERT INTO app(v) VALUES(?)", ((i,) for i in range(rows)))
    return conn


def text_load(node, text):
    path = os.path.join(os.path.dirname(node.folder), "text.sql")
    with open(path, "wb") as f:
        f.write(text.encode())
    return post_file(node, path)


@pytest.mark.case(3, "/db/load of a database in WAL mode, without its -wal file")
def test_3_load_without_wal(cluster):
    node = cluster.start("1")
    node.execute("CREATE TABLE kept(v)")
    path, copy = (os.path.join(cluster.root, name) for name in ("a.db", "copy.db"))
    conn = open_wal_database(path, 100)
    shutil.copy(path, copy)
    status, body = post_file(node, copy)
    assert status == 500, "status of the main file alone"
    assert "VACUUM INTO" in body, "the answer says how to copy it"
    assert node.rows("SELECT name FROM sqlite_schema") == [["kept"]], "old table"
    conn.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    shutil.copy(path, copy)
    assert post_file(node, copy)[0] == 200, "status after a checkpoint"
    assert node.rows("SELECT count(*) FROM app") == [[100]], "rows after a checkpoint"
    assert "was in WAL mode" in node.log(), "warning in the log"
    os.remove(copy)
    conn.execute("VACUUM INTO ?", (copy,))
    conn.close()
    assert post_file(node, copy)[0] == 200, "status of a copy by VACUUM INTO"


@pytest.mark.case(3, "/db/load without content")
def test_3_load_nothing(cluster):
    node = cluster.start("1")
    node.execute("CREATE TABLE kept(v)")
    assert node.request("POST", "/db/load").status == 400, "no body"
    assert text_load(node, "-- nothing\n")[0] == 400, "only a comment"
    assert text_load(node, "\0" * 4096)[0] == 400, "zeros"
    status, body = text_load(node, "BEGIN;CREATE TABLE lost(v);INSERT INTO lost VALUES(1);")
    assert (status, "ends inside a transaction" in body) == (200, True), "a dump without its end"
    assert node.rows("SELECT name FROM sqlite_schema") == [["kept"]], "old table"


@pytest.mark.case(4, "foreign keys after a dump with PRAGMA foreign_keys=OFF")
def test_4_foreign_keys_after_dump(cluster):
    node = cluster.start("1", flags=["-fk"])
    status, body = text_load(node, "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n"
                             "CREATE TABLE child(p REFERENCES parent(id));\nINSERT INTO child VALUES(1);\n"
                             "CREATE TABLE parent(id INTEGER PRIMARY KEY);\nINSERT INTO parent VALUES(1);\nCOMMIT;\n")
    assert (status, "error" in body) == (200, False), "load"
    answer = node.request("POST", "/db/execute", [["INSERT INTO child VALUES(99)"]]).json()
    assert answer["results"][0].get("error") == "FOREIGN KEY constraint failed", "orphan row"
    assert node.rows("PRAGMA foreign_keys", "strong") == [[1]], "PRAGMA foreign_keys"
