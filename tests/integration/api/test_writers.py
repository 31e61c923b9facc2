"""/db/writers with real programs, the shell and the log. The scenarios api_writers and api_programs have its rules."""
import concurrent.futures
import contextlib
import os
import re
import sqlite3

import pytest

from harness import librqlite, until, wait_leader
from harness.mount import Mount, SqlError
from harness.transactions import Database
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


def waiting(node):
    return node.request("GET", "/db/writers").json()["waiting"]


def test_a_waiting_batch_of_the_queue_is_not_ended(cluster):
    node = cluster.start(flags=["-tx-lock-idle=60s"])
    db = Database(node, "CREATE TABLE t(n)")
    holder = db.begin("exclusive", "DELETE FROM t")
    node.request("POST", db.prefix + "/db/execute?queue", ["INSERT INTO t VALUES(1)"])
    batch, = until(lambda: waiting(node), "the batch")
    assert not batch["can_end"]
    for path in "writers", "running":
        assert node.request("DELETE", f"{db.prefix}/db/{path}/{batch['id']}").status == 409
    holder.rollback()
    until(lambda: db("SELECT n FROM t") == [[1]], "the queued write")


def test_lists_do_not_read_large_requests(cluster):
    node = cluster.start(flags=["-tx-lock-idle=60s", "-tx-busy-timeout=60s"])
    db = Database(node, "CREATE TABLE t(n)")
    db.begin("exclusive", "DELETE FROM t")

    def cost():
        before = node.cpu_seconds()
        for path in ("writers", "running") * 100:
            node.request("GET", f"{db.prefix}/db/{path}")
        return node.cpu_seconds() - before

    usual = cost()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        threads.submit(node.request, "POST", db.prefix + "/db/execute", [["SELECT 1", *[0] * 1000]] * 1000 + ["SELECT 2"], 60)
        write, = until(lambda: waiting(node), "the write")
        with_write = cost()
        node.request("DELETE", f"/db/writers/{write['id']}")
    assert write["last_statement"] == "SELECT 2"
    assert with_write < 3 * usual + 0.2


def test_a_tenant_does_not_displace_what_was_ended_in_another_database(cluster):
    node = cluster.start()
    tenant = Database(node, "CREATE TABLE t(n)")
    db = cluster.enter_context(contextlib.closing(librqlite.connect(librqlite.urls([node]))))
    db.executescript("CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES(1)")
    assert node.request("DELETE", f"/db/writers/{holders(node)[0]['id']}").status == 200
    for _ in range(256):
        transaction = tenant.begin("exclusive", "DELETE FROM t")
        assert node.request("DELETE", f"/db/writers/{holders(node)[-1]['id']}").status == 200
        node.request("DELETE", transaction.path)
    with pytest.raises(sqlite3.OperationalError):
        db.execute("COMMIT")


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
