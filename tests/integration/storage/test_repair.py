"""Damages or edits the snapshot of a stopped node. The node must report it, and repair it from other nodes or refuse to start."""
import os
import shutil
import sqlite3
import struct
import time

import pytest

from common import BOTH_MODES
from harness import wait_equal, wait_leader
from harness.checksum import crc32c

PAGE, SECTOR, SUMS = 4096, 512, 63


def snapshot_file(node, end):
    folder = os.path.join(node.folder, "snapshot")
    names = [f for f in sorted(os.listdir(folder)) if f.endswith(end)]
    assert len(names) == 1, f"{node.name}: {names} in {folder}"
    return os.path.join(folder, names[0])


def pages_file(node):
    """The pages of the main database: a file of the snapshot, or with a live one the database itself."""
    try:
        return snapshot_file(node, ".main")
    except AssertionError:
        return os.path.join(node.folder, "db.sqlite")


def flip(path, offset):
    mode = os.stat(path).st_mode
    os.chmod(path, 0o644)
    with open(path, "r+b") as f:
        f.seek(offset)
        byte = f.read(1)[0]
        f.seek(offset)
        f.write(bytes([byte ^ 4]))
    os.chmod(path, mode)


def sums_make_right(node):
    """The checksums of all pages, as the program would write them."""
    with open(pages_file(node), "rb") as f:
        pages = f.read()
    sums = [crc32c(pages[at:at + PAGE]) for at in range(0, len(pages), PAGE)]
    with open(snapshot_file(node, ".main.sums"), "r+b") as f:
        old, out = f.read(), b""
        for number in range(0, (len(sums) + SUMS - 1) // SUMS):
            part = sums[number * SUMS:(number + 1) * SUMS]
            indexes = old[number * SECTOR + 4 * SUMS:(number + 1) * SECTOR - 4]
            sector = struct.pack(f"<{SUMS}I", *(part + [0] * (SUMS - len(part)))) + indexes
            out += sector + struct.pack("<I", crc32c(sector, number ^ 0xFFFFFFFF))
        assert len(old) == len(out), f"{len(old)} bytes of checksums, {len(out)} made"
        f.seek(0)
        f.write(out)
    return old == out


def edit(node, sql):
    """What a person with SQLite's own tools would do to the snapshot of a stopped node."""
    assert sums_make_right(node), "the checksums are not what this test takes them for"
    path, copy = pages_file(node), os.path.join(os.path.dirname(node.folder), node.name + ".edit")
    shutil.copyfile(path, copy)
    with sqlite3.connect(copy) as db:
        db.execute("PRAGMA journal_mode=WAL")
        db.execute(sql)
    db.close()
    size = os.path.getsize(path)
    assert os.path.getsize(copy) == size, "the edit changed the number of pages"
    mode = os.stat(path).st_mode
    os.chmod(path, 0o644)
    shutil.copyfile(copy, path)
    os.chmod(path, mode)
    sums_make_right(node)


def snapshot_of(node):
    return node.status()["store"]["snapshot"]


def wait_logged(node, message, limit_s=30):
    end = time.monotonic() + limit_s
    while message not in node.log_since_start():
        assert node.process.poll() is None, f"{node.name} ended:\n{node.tail()}"
        assert time.monotonic() < end, f"{node.name} does not log {message!r} within {limit_s} s:\n{node.tail()}"
        time.sleep(0.05)


def with_snapshot(cluster, flags):
    nodes = cluster.three(flags=["-raft-snap", "1000"] + flags)
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    for i in range(50):
        nodes[0].execute("INSERT INTO t(id, v) VALUES(?, ?)", i, f"row {i} " + "x" * 500)
    wait_equal(nodes)
    leader = wait_leader(nodes)
    victim = next(n for n in nodes if n is not leader)
    assert victim.request("POST", "/snapshot?trailing_logs=1").status == 200, "a snapshot"
    leader.execute("INSERT INTO t(id, v) VALUES(100, 'behind it')")
    wait_equal(nodes)
    return nodes, leader, victim


@pytest.mark.parametrize("flags", [[], ["-on-disk"], ["-compress-snap-transport"]], ids=["memory", "disk", "compressed"])
def test_damaged_page(cluster, flags):
    """O8.1"""
    nodes, leader, victim = with_snapshot(cluster, flags)
    victim.kill()
    path = pages_file(victim)
    flip(path, 2 * PAGE + 77)
    victim.start()
    wait_logged(victim, f"offset {2 * PAGE}: page 3 is damaged")
    wait_logged(victim, "repaired: the database is valid again")
    victim.wait_ready()
    snapshot = snapshot_of(victim)
    assert snapshot["state"] == "whole", f"/status: {snapshot}"
    assert snapshot["serving"], f"/status: {snapshot}"
    assert snapshot["repair"] == {"begun": 1, "done": 1}, f"/status: {snapshot}"
    leader.execute("UPDATE t SET v = v || '.'")
    wait_equal(nodes)
    assert victim.rows("PRAGMA integrity_check") == [["ok"]], "integrity_check"
    victim.terminate()
    victim.start().wait_ready()
    assert "repair" not in victim.log_since_start(), "it stays whole"


def test_damaged_record(cluster):
    nodes, _leader, victim = with_snapshot(cluster, [])
    victim.kill()
    flip(os.path.join(victim.folder, "snapshot", "record.a"), 30)
    victim.start().wait_ready()
    wait_equal(nodes)
    victim.kill()
    flip(os.path.join(victim.folder, "snapshot", "record.a"), 30)
    flip(os.path.join(victim.folder, "snapshot", "record.b"), 30)
    victim.start()
    victim.process.wait(20)
    assert "record.a, record.b: offset 0: no good copy" in victim.log(), f"named: {victim.tail()}"


@BOTH_MODES
def test_edited_by_hand(cluster, flags):
    """O8.4"""
    nodes, leader, victim = with_snapshot(cluster, flags)
    victim.kill()
    edit(victim, "UPDATE t SET v = 'no longer ' || v WHERE id = 7")
    victim.start()
    wait_logged(victim, "repaired: the database is valid again")
    victim.wait_ready()
    assert victim.rows("SELECT count(*) FROM t WHERE v LIKE 'no longer%'") == [[0]], "the edit has remained"
    assert snapshot_of(victim)["repair"] == {"begun": 1, "done": 1}, f"/status: {snapshot_of(victim)}"
    assert snapshot_of(leader)["state"] == "whole", f"/status: {snapshot_of(leader)}"
    assert snapshot_of(leader)["repair"]["begun"] == 0, f"/status: {snapshot_of(leader)}"
    leader.execute("INSERT INTO t(v) VALUES('goes on')")
    wait_equal(nodes)


@pytest.mark.quick
def test_alone(cluster):
    """O8.2"""
    node = cluster.start("1")
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    assert node.request("POST", "/snapshot").status == 200, "a snapshot"
    node.kill()
    flip(pages_file(node), 77)
    node.start()
    assert node.process.wait(20) != 0, "it ends with a failure"
    assert "offset 0: page 1 is damaged" in node.log(), f"named: {node.tail()}"
