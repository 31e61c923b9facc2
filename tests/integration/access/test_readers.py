"""A user who may only read can read with every tool, and write with none."""
import contextlib
import pathlib
import re
import signal
import sqlite3
import subprocess

import pytest

from harness import eventually, librqlite, program, start_all
from harness.mount import Mount, SqlError
from harness.terminal import Terminal

ROOT, READER = "root:secret", "reader:secret"
ROWS = [[1, "rex"], [2, "tom"]]
READS = ["SELECT name FROM pet WHERE id = 1", "WITH p AS (SELECT * FROM pet) SELECT name FROM p", "VALUES('rex')", "/* INSERT */ SELECT 'rex'",
         "PRAGMA table_info(pet)", "PRAGMA user_version", "PRAGMA integrity_check", "EXPLAIN QUERY PLAN SELECT * FROM pet"]
WRITES = ["DELETE FROM pet", "WITH p AS (SELECT 1) DELETE FROM pet", "SELECT 1; DELETE FROM pet", "PRAGMA user_version=7", "VACUUM", "ANALYZE",
          "REINDEX pet", "CREATE TEMP TABLE other(a)"]


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    """The leader, and a read replica, which forwards what it cannot do itself."""
    users = shared_cluster.credentials("users.json", {"username": "*", "perms": ["ready"]},
                                       {"username": "root", "password": "secret", "perms": ["all"]},
                                       {"username": "reader", "password": "secret", "perms": ["query", "pages"]})
    leader = shared_cluster.start("1", flags=users)
    leader.request("POST", "/db/execute", ["CREATE TABLE pet(id INTEGER PRIMARY KEY, name UNIQUE); INSERT INTO pet VALUES(1, 'rex'), (2, 'tom')"],
                   user=ROOT).result()
    replica = shared_cluster.node("2", flags=[*users, "-raft-non-voter", "-join", f"localhost:{leader.raft}", "-join-as", "root"])
    return [leader, *start_all([replica])]


@pytest.fixture(autouse=True)
def nothing_changes(nodes):
    yield
    state = nodes[0].request("POST", "/db/query", ["SELECT * FROM pet", "PRAGMA user_version", "SELECT count(*) FROM sqlite_schema"], user=ROOT)
    assert [result["values"] for result in state.json()["results"]] == [ROWS, [[0]], [[2]]]


def shell(node, user, *arguments, script=""):
    done = subprocess.run([program("rqlite"), "-p", str(node.http), "-u", user, "--no-history", "--batch", *arguments], input=script, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60, check=False)
    return done.returncode, re.sub(r"[\d.]+ sec", "", done.stdout)


@pytest.mark.parametrize("level", ["none", "weak", "linearizable", "strong"])
def test_request_executes_reads_and_refuses_writes(nodes, level):
    for node in nodes:
        path = f"/db/request?level={level}"
        assert node.request("POST", path, READS, user=READER).json() == node.request("POST", path, READS, user=ROOT).json()
        for sql in WRITES:
            response = node.request("POST", path, [sql], user=READER)
            assert response.status == 401 or "error" in response.json()["results"][0], sql
        assert node.request("POST", path, ["SELECT 1", "DELETE FROM pet"], user=READER).status == 401
        assert node.request("POST", path + "&if_index=1", ["SELECT 1"], user=READER).status == 401


def begin(node, mode, user):
    return "/db/transaction/" + node.request("POST", f"/db/transaction?mode={mode}", user=user).json()["transaction"]


@pytest.mark.parametrize("mode", ["read", "deferred"])
def test_a_transaction_reads_one_snapshot(nodes, mode):
    leader, replica = nodes
    transaction = begin(replica, mode, READER)
    assert replica.request("POST", transaction, ["SELECT * FROM pet"], user=READER).rows() == ROWS
    leader.request("POST", "/db/execute", ["UPDATE pet SET name = upper(name)"], user=ROOT).result()
    for sql in WRITES:
        assert '"error"' in replica.request("POST", transaction, [sql], user=READER).text, sql
    assert leader.request("POST", transaction, ["SELECT * FROM pet"], user=READER).rows() == ROWS
    assert replica.request("POST", transaction + "/commit", user=READER, headers={"Idempotency-Key": "k"}).json() == {"results": []}
    leader.request("POST", "/db/execute", ["UPDATE pet SET name = lower(name)"], user=ROOT).result()


def test_a_reader_neither_takes_the_writer_nor_ends_other_transactions(nodes):
    leader = nodes[0]
    for mode in "write", "exclusive", "concurrent":
        assert leader.request("POST", f"/db/transaction?mode={mode}", user=READER).status == 401
    foreign, own = begin(leader, "write", ROOT), begin(leader, "read", READER)
    assert [leader.request("DELETE", each, user=READER).status for each in (foreign, own, own)] == [404, 200, 404]
    assert leader.request("POST", foreign + "/commit", user=ROOT).status == 200


def test_a_transaction_stops_writing_when_its_user_becomes_a_reader(cluster):
    def users(*perms):
        return cluster.credentials("users.json", {"username": "*", "perms": ["ready"]}, {"username": "reader", "password": "secret", "perms": perms})

    node = cluster.start(flags=users("query", "execute"))
    transaction = begin(node, "write", READER)
    node.request("POST", transaction, ["CREATE TABLE t(a)"], user=READER).result()
    users("query")
    node.process.send_signal(signal.SIGHUP)
    eventually(lambda: node.request("GET", "/db/execute", user=READER).status == 401, "the reload")
    assert node.request("POST", transaction, ["INSERT INTO t VALUES(1)"], user=READER).status == 401
    assert node.request("POST", transaction + "/commit", user=READER).status == 401
    assert node.request("DELETE", transaction, user=READER).status == 200
    assert node.request("POST", "/db/query", ["SELECT * FROM sqlite_schema"], user=READER).rows() == []


SCRIPTS = [";\n".join(READS) + ";\n.tables\n.schema\n.indexes\n.param set :id 2\nSELECT name FROM pet WHERE id = :id;\n.explain SELECT * FROM pet\n",
           "BEGIN; SELECT * FROM pet; SELECT count(*) FROM pet; COMMIT;\n",
           "BEGIN; SELECT * FROM pet; ROLLBACK;\n",
           "SAVEPOINT a; SELECT * FROM pet; RELEASE a;\n",
           "PRAGMA foreign_keys=ON;\nPRAGMA foreign_keys;\nSELECT * FROM pet;\nPRAGMA table_info(pet);\nWITH p AS (SELECT 1) SELECT * FROM p;\n",
           "BEGIN; PRAGMA table_info(pet); END;\n"]


@pytest.mark.parametrize("script", SCRIPTS, ids=range(len(SCRIPTS)))
def test_the_shell_prints_for_a_reader_what_it_prints_for_any_user(nodes, script):
    status, expected = shell(nodes[1], ROOT, "-f", "-", script=script)
    assert status == 0, expected
    assert shell(nodes[1], READER, "-f", "-", script=script) == (0, expected)


def test_the_shell_exports_and_does_not_write(nodes, tmp_path):
    assert shell(nodes[1], READER, "-e", f".export {tmp_path}/pets.csv SELECT * FROM pet")[0] == 0
    assert pathlib.Path(tmp_path, "pets.csv").read_text().split() == ["id,name", "1,rex", "2,tom"]
    assert shell(nodes[1], READER, "--transaction", "-m", "list", "-e", "SELECT name FROM pet")[1].split()[-2:] == ["rex", "tom"]
    assert [sql for sql in WRITES if shell(nodes[1], READER, "-e", sql)[0] == 0] == []


def test_the_shell_opens_a_transaction_at_a_terminal(nodes):
    terminal = Terminal([program("rqlite"), "-p", str(nodes[1].http), "-u", READER, "--no-history"]).shows(">")
    terminal.type("BEGIN;\r").until(lambda t: t.screen.text().count(">") > 1)
    terminal.type("SELECT upper(name) FROM pet;\r").until(lambda t: "TOM" in t.screen.text(), "the rows before COMMIT")
    assert terminal.type("COMMIT;\r.quit\r").end() == 0
    assert "ERR" not in terminal.screen.text()


def test_rqbench_reads(nodes):
    for path in "/db/query", "/db/request", "/db/transaction?mode=read":
        subprocess.run([program("rqbench"), "-a", f"localhost:{nodes[0].http}", "-user", READER, "-n", "3", "-p", path, "SELECT * FROM pet"],
                       check=True, capture_output=True)


def test_librqlite_reads(nodes):
    with contextlib.closing(librqlite.connect(librqlite.urls(nodes), user=READER)) as db:
        assert [list(row) for row in db.execute("SELECT * FROM pet")] == ROWS
        with pytest.raises(sqlite3.DatabaseError):
            db.execute("DELETE FROM pet")


@pytest.mark.fuse
def test_a_mount_reads(shared_cluster, nodes):
    sql = Mount(shared_cluster, nodes, flags=["--user", READER]).start().connect()
    assert sql("SELECT * FROM pet") == ROWS
    with pytest.raises(SqlError, match="readonly"):
        sql("DELETE FROM pet")
