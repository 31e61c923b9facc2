"""/db/writers with real programs, the shell and the log. The scenarios api_writers and api_programs have its rules."""
import contextlib
import os
import re
import sqlite3

import pytest

from harness import librqlite, until, wait_leader
from harness.mount import Mount, SqlError
from integration.databases.test_databases_shell import shell


def holders(node):
    return node.request("GET", "/db/writers").json()["holders"]


def test_the_shell_ends_a_program_of_another_node(cluster):
    nodes = cluster.three()
    leader = wait_leader(nodes)
    home, other = (node for node in nodes if node is not leader)
    db = cluster.enter_context(contextlib.closing(librqlite.connect(librqlite.urls([home]))))
    db.executescript("CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES(1)")
    holder, = holders(other)
    assert (holder["kind"], holder["node"]) == ("program", home.name)
    assert re.fullmatch(rf"librqlite: \S+ \(pid {os.getpid()}\)", holder["program"])
    assert holder["client"] in shell(other, ".writers")
    assert "Ended" in shell(other, f".writers end {holder['id']}")
    with pytest.raises(sqlite3.OperationalError):
        db.execute("COMMIT")
    db.execute("INSERT INTO t VALUES(2)")
    assert leader.rows("SELECT n FROM t", "linearizable") == [[2]]
    until(lambda: holder["program"] in leader.log(), leader.tail)


@pytest.mark.fuse
def test_a_mounted_program_is_named_and_ended(cluster):
    node = cluster.start()
    mount = Mount(cluster, [node]).start()
    db = mount.connect("shop.db")
    db("CREATE TABLE t(n)", "BEGIN", "INSERT INTO t VALUES(1)")
    holder, = holders(node)
    assert holder["database"] == "shop"
    assert re.fullmatch(rf"rqlite mount: \S+ \(pid {db.process.pid}\)", holder["program"])
    assert node.request("DELETE", f"/db/writers/{holder['id']}").status == 200
    with pytest.raises(SqlError):
        db("COMMIT")
    until(lambda: "ended by an operator" in mount.log(), mount.tail)
    assert db("INSERT INTO t VALUES(2)", "SELECT n FROM t") == [[2]]


def test_the_log_describes_a_transaction_that_is_rolled_back(cluster):
    node, bob = cluster.start(flags=["-tx-lock-idle=100ms"]), {"Authorization": "Bearer bob:secret"}
    path = "/db/transaction/" + node.request("POST", "/db/transaction?mode=exclusive", headers=bob).json()["transaction"]
    node.request("POST", path, ["CREATE TABLE t(n)", ["INSERT INTO t VALUES(?)", "secret"]], headers=bob)
    node.execute("CREATE TABLE u(n)")
    line = r"rolling back a transaction .*; database default, user bob, node 1, client .*, last statement: INSERT INTO t VALUES\(\?\)"
    until(lambda: re.search(line, node.log()), node.tail)
    assert node.request("GET", "/db/running").json()["transactions"][0]["state"] == "lost"


@pytest.mark.slow
def test_maintenance_is_ended(cluster):
    node = cluster.start(flags=["-auto-vacuum-int=1s"])
    node.execute("CREATE TABLE t AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 50000) SELECT randomblob(1000) FROM c")

    def is_ended():
        for holder in holders(node):
            assert (holder["kind"], holder["last_statement"]) == ("maintenance", "VACUUM")
            node.request("DELETE", f"/db/writers/{holder['id']}")
        return "automatic maintenance: the request was ended by an operator" in node.log()
    until(is_ended, node.tail)
