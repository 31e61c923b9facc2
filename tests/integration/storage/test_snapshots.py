"""Tests snapshots of real nodes: log compaction, start from the snapshot, and transfer to a node that needs compacted entries."""
import os
import random
import time

import pytest

from common import BOTH_MODES, row_writer
from harness import until, wait_equal, wait_leader

SMALL = ["-raft-snap", "40", "-raft-snap-int", "100ms"]


def wait_snapshot(node, index, limit_s=20):
    until(lambda: node.status("store")["raft"]["last_snapshot_index"] > index, f"no snapshot behind index {index} within {limit_s} s", limit_s)


def log_bytes(node):
    folder = os.path.join(node.folder, "raft")
    return sum(os.path.getsize(os.path.join(folder, f)) for f in os.listdir(folder))


def check_rows(nodes, acked):
    wait_equal(nodes)
    held = {row[0] for row in nodes[0].rows("SELECT id FROM t")}
    missing = [i for i in acked if i not in held]
    assert not missing, f"{len(missing)} acknowledged rows are missing, first {missing[:3]}"
    for node in nodes:
        assert node.rows("PRAGMA integrity_check") == [["ok"]], f"{node.name}: integrity_check"


@BOTH_MODES
def test_one_node(cluster, flags):
    """D7.1 D7.2 D7.7"""
    node = cluster.start("one", flags=SMALL + flags)
    assert node.request("POST", "/snapshot").status == 200, "a first snapshot"
    assert node.request("POST", "/snapshot").status == 204, "a second one has nothing new"
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    for _ in range(300):
        node.execute("INSERT INTO t(v) VALUES(?)", "x" * 100)
    wait_snapshot(node, 200)
    node.execute("PRAGMA foreign_keys=ON")
    assert node.request("POST", "/snapshot?trailing_logs=1").status == 200, "a snapshot"
    assert len(node.status("store")["snapshot_store"]["snapshots"]) == 1, "one snapshot is reported"
    node.kill()
    node.start().wait_ready()
    assert node.rows("SELECT count(*) FROM t") == [[300]], "rows after a kill"
    answer = node.request("POST", "/db/execute", ["CREATE TABLE u(a)"]).json()
    assert answer["results"] == [{}], f"the id of an earlier write: {answer}"
    node.terminate()
    node.start().wait_ready()
    assert node.rows("SELECT count(*) FROM t") == [[300]], "rows after a stop"
    node.terminate()
    print(f"{log_bytes(node)} bytes of log")


@pytest.mark.quick
def test_transfer(cluster):
    """D7.4 D7.5: a node that was down during log compaction, and one that joins afterwards, are sent the snapshot."""
    nodes = cluster.three(flags=SMALL)
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    leader = wait_leader(nodes)
    away = next(n for n in nodes if n is not leader)
    away.kill()
    writer = row_writer([n for n in nodes if n is not away])
    until(lambda: len(writer.acknowledged()) >= 400, "400 writes", 120)
    away.start().wait_ready()
    fourth = cluster.start("4", flags=SMALL + ["-join", f"http://localhost:{nodes[0].http}"])
    time.sleep(0.3)
    writer.stop()
    check_rows(nodes + [fourth], writer.acknowledged())
    for node in (away, fourth):
        assert "installed the snapshot of index" in node.log(), f"{node.name} was not sent a snapshot"
    print(f"{len(writer.acknowledged())} rows, two nodes were sent a snapshot")


def test_kills(cluster, options):
    """D7.6"""
    rng = random.Random(7)
    nodes = cluster.three(flags=SMALL, prefix="k")
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    acked, first = [], 0
    for _ in range(options.rounds or 3):
        writer = row_writer(nodes, first)
        time.sleep(rng.uniform(0.1, 0.6))
        victim = rng.choice(nodes)
        victim.kill()
        time.sleep(rng.uniform(0.0, 0.4))
        victim.start().wait_ready()
        writer.stop()
        acked += writer.acknowledged()
        first = next(writer.numbers)
    check_rows(nodes, acked)
    print(f"{len(acked)} acknowledged rows, none missing")
