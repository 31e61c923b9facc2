"""Tests the snapshot triggers of real nodes: number of entries, number of bytes, check interval, shutdown."""
import time

import pytest

from harness import until


def counters(node):
    return node.request("GET", "/debug/vars?key=store").json()["store"]


def wait_count(node, key, at_least, limit_s=20):
    until(lambda: counters(node)[key] >= at_least, lambda: f"{key} is {counters(node)[key]}, not {at_least}, after {limit_s} s", limit_s)


def fresh(cluster, name, *flags):
    node = cluster.start(name, flags=list(flags))
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    return node


def test_entries(cluster):
    node = fresh(cluster, "entries", "-raft-snap", "2", "-raft-snap-int", "1s")
    node.execute("INSERT INTO t(v) VALUES(1)")
    wait_count(node, "num_snapshots", 1)
    assert counters(node)["num_wal_snapshots"] == 0, "it was the entries, not the bytes"
    assert node.status("store")["trailing_logs"] == 2, "entries kept: 1.25 times two, rounded down"
    taken = counters(node)["num_snapshots"]
    time.sleep(3)
    assert counters(node)["num_snapshots"] == taken, "without writes there are no more"
    node.terminate()
    print(f"{taken} within 20 s of two writes")


def test_wal_bytes(cluster):
    node = fresh(cluster, "bytes", "-raft-snap-int", "200ms", "-raft-snap-wal-size", "200000")
    for _ in range(40):
        node.execute("INSERT INTO t(v) VALUES(hex(randomblob(10000)))")
    wait_count(node, "num_wal_snapshots", 1)
    node.terminate()
    other = fresh(cluster, "nobytes", "-raft-snap-int", "200ms", "-raft-snap-wal-size", "0")
    for _ in range(40):
        other.execute("INSERT INTO t(v) VALUES(hex(randomblob(10000)))")
    time.sleep(1)
    assert counters(other)["num_snapshots"] == 0, "-raft-snap-wal-size 0 prevents it"
    other.terminate()


def test_interval(cluster):
    node = fresh(cluster, "seldom", "-raft-snap", "2", "-raft-snap-int", "1h")
    for _ in range(20):
        node.execute("INSERT INTO t(v) VALUES(1)")
    time.sleep(1)
    assert counters(node)["num_snapshots"] == 0, "no snapshot before the interval of an hour"
    node.terminate()
    node = fresh(cluster, "zero", "-raft-snap", "0", "-raft-snap-int", "0", "-raft-snap-wal-size", "1")
    assert node.status("store")["trailing_logs"] == 10240, "-raft-snap 0 means 8192"
    time.sleep(1)
    assert counters(node)["num_snapshots"] == 0, "-raft-snap-int 0: two minutes, and bytes do not count"
    node.terminate()
    node = cluster.node("short", flags=["-raft-snap-int", "4ms"]).start()
    assert node.process.wait(20) == 1, "4ms are refused with status 1"
    assert "failed to open store: creating the raft system failed: SnapshotInterval is too low" in node.log(), "the refusal says why"
    node = fresh(cluster, "huge", "-raft-snap", "18446744073709551615", "-raft-snap-int", "5ms")
    node.execute("INSERT INTO t(v) VALUES(1)")
    time.sleep(0.2)
    assert counters(node)["num_snapshots"] == 0, "the largest -raft-snap is never reached"
    node.terminate()


@pytest.mark.quick
def test_stop(cluster):
    node = fresh(cluster, "stop")
    for _ in range(10):
        node.execute("INSERT INTO t(v) VALUES(1)")
    applied = node.status("store")["db_applied_index"]
    node.terminate()
    node.start().wait_ready()
    held = node.status("store")["raft"]["last_snapshot_index"]
    assert held >= applied, f"the stop took a snapshot: {held}, applied was {applied}"
    assert node.rows("SELECT count(*) FROM t") == [[10]], "all rows are there"
    node.terminate()
    node.start().wait_ready()
    assert node.status("store")["raft"]["last_snapshot_index"] == held, "nothing was written: no further one"
    node.terminate()
    print(f"snapshot at {held} after {applied}")
