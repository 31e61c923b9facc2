"""A node is ready when it can replace another one (internals/cluster.md, "Readiness")."""
import os
import socket

import pytest

from harness import Writers, eventually, until, wait_leader

ROWS = 16


def follower_behind(cluster, source):
    """Returns a stopped follower that needs the log or a snapshot."""
    nodes = cluster.three_by_join()
    leader = wait_leader(nodes)
    node = next(n for n in nodes if n is not leader)
    leader.execute("CREATE TABLE t(v)")
    eventually(lambda: node.rows("SELECT name FROM sqlite_schema"), "the table")
    node.terminate()
    for _ in range(ROWS):
        leader.execute("INSERT INTO t VALUES(randomblob(1 << 20))")
    if source == "snapshot":
        assert leader.request("POST", "/snapshot?trailing_logs=1", timeout_s=60).status in (200, 204)
    return node


@pytest.mark.parametrize("source", ["log", "snapshot"])
def test_not_ready_before_it_has_caught_up(cluster, source):
    node = follower_behind(cluster, source).start()
    until(node.ready, node.tail, 60)
    assert node.rows("SELECT count(*) FROM t") == [[ROWS]]


def test_service_manager_waits_until_it_has_caught_up(cluster):
    node = follower_behind(cluster, "snapshot")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(name := f"\0rqlited-test-{os.getpid()}")
        manager.settimeout(60)
        node.env = {"NOTIFY_SOCKET": "@" + name[1:]}
        node.start()
        assert manager.recv(100) == b"READY=1"
    assert node.rows("SELECT count(*) FROM t") == [[ROWS]]


@pytest.mark.slow
def test_ready_and_current_under_steady_writes(cluster, options):
    nodes = cluster.three_by_join()
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, number)")
    with Writers(nodes[:1], count=8):
        for node in nodes * (options.rounds or 20):
            row = nodes[0].execute("INSERT INTO t(number) VALUES(0)")["last_insert_id"]
            answer = node.request("GET", "/readyz")
            assert answer.status == 200, answer
            assert node.rows(f"SELECT count(*) FROM t WHERE id = {row}") == [[1]]
