"""Kills nodes at random times during writes and frequent snapshots, and checks all rows after each round.

In a round, clients write to every node. One or more nodes are killed at once, some of them again during their start. After the
restart, every node must pass PRAGMA integrity_check and have the same content: every acknowledged row exactly once, rows of
unknown outcome at most once, no row that was not sent, both rows of a transaction or neither, and the acknowledged rows of a
writer in order."""
import contextlib
import pathlib
import random
import threading
import time

import pytest

from common import BOTH_MODES
from harness import NETWORK_ERRORS, Writers, check_outcomes, wait_equal, wait_equal_bytes

SNAP_ENTRIES = 24
SCHEMA = ("CREATE TABLE t(seq INTEGER PRIMARY KEY AUTOINCREMENT, round, id, half, v)",
          "CREATE TABLE blobs(k INTEGER PRIMARY KEY, v)")
BLOBS = "INSERT INTO blobs(k, v) VALUES(?, randomblob(?)) ON CONFLICT(k) DO UPDATE SET v=excluded.v"
ROW = "INSERT INTO t(round, id, half, v) VALUES(?, ?, ?, hex(randomblob(?)))"


def has_two_rows(number):
    return number % 3 == 0


def statements(turn, number):
    row, size = [ROW, turn, number], random.choice((10, 10, 200, 3000))
    if has_two_rows(number):
        return [row + [1, size], [BLOBS, random.randrange(40), random.choice((100, 5000, 30000))], row + [2, 10]]
    return [row + [1, size]]


def kill_and_start(victims, rng):
    for node in victims:
        node.process.kill()
    for node in victims:
        node.process.wait()
    time.sleep(rng.choice((0, 0, 0.05, 0.4)))
    for node in victims:
        node.start()
    for node in victims:
        if rng.random() < 0.3:  # while it recovers
            time.sleep(rng.uniform(0, 0.25))
            node.kill()
            node.start()


def check_rows(writers, rows):
    """rows: (id, half) in the order in which they were applied."""
    check_outcomes({w.number: {"ok": "ok", "unsent": "refused"}.get(w.outcome, "unknown") for w in writers.writes}, [i for i, half in rows if half == 1])
    assert sorted(i for i, half in rows if half != 1) == sorted(i for i, half in rows if half == 1 and has_two_rows(i)), "half of a transaction"
    for thread in range(len(writers.threads)):
        acknowledged = {w.number for w in writers.writes if w.thread == thread and w.outcome == "ok"}
        order = [i for i, half in rows if half == 1 and i in acknowledged]
        assert order == sorted(order), "acknowledged rows out of order"


SUMS = "SELECT round, count(*), sum(id), sum(length(v)) FROM t GROUP BY 1 ORDER BY 1"


def check_nodes(nodes, writers, turn, old):
    wait_equal_bytes(nodes)
    blobs = nodes[0].rows("SELECT k, hex(v) FROM blobs ORDER BY k")
    for node in nodes:
        assert node.rows("SELECT k, hex(v) FROM blobs ORDER BY k") == blobs, f"{node.name}: another content of blobs"
        assert node.rows("PRAGMA integrity_check") == [["ok"]], f"{node.name}: integrity_check"
        check_rows(writers, node.rows(f"SELECT id, half FROM t WHERE round={turn} ORDER BY seq"))
        earlier = [row for row in node.rows(SUMS) if row[0] < turn]
        assert earlier == old, f"{node.name}: rows of earlier rounds changed: {earlier} instead of {old}"


def one_round(nodes, turn, old, rng):
    writers = Writers(nodes, lambda number: statements(turn, number), count=4, path="/db/execute?transaction", roam=True, reconnect=1, timeout_s=5)
    time.sleep(rng.uniform(0.05, 0.7))
    if rng.random() < 0.3:
        threading.Thread(target=request_snapshot, args=(rng.choice(nodes),), daemon=True).start()
        time.sleep(rng.uniform(0, 0.03))
    victims = rng.sample(nodes, rng.choice((1, 1, 1, len(nodes), rng.randint(1, len(nodes)))))
    kill_and_start(victims, rng)
    for node in nodes:
        node.wait_ready()
    time.sleep(rng.uniform(0, 0.2))
    writers.stop()
    check_nodes(nodes, writers, turn, old)


def request_snapshot(node):
    with contextlib.suppress(*NETWORK_ERRORS):
        node.request("POST", "/snapshot")


@BOTH_MODES
@pytest.mark.parametrize("size", [1, 3])
def test_kills(cluster, options, flags, size):
    flags, rng = ["-raft-snap", str(SNAP_ENTRIES), "-raft-snap-int", "50ms", *flags], random.Random(options.seed)
    nodes = cluster.three(flags) if size == 3 else [cluster.start(flags=flags)]
    for sql in SCHEMA:
        nodes[0].execute(sql)
    old = []
    for turn in range(options.rounds or 2):
        one_round(nodes, turn, old, rng)
        if turn % 4 == 3:  # old rows leave, so that the file shrinks inside and pages are used again
            nodes[0].execute("DELETE FROM t WHERE round < ? OR id % 3 = 0", turn - 6)
        if turn % 16 == 15:
            nodes[0].execute("VACUUM")
        wait_equal_bytes(nodes)
        old = nodes[0].rows(SUMS)
    wait_equal(nodes)


def test_damage_to_the_last_write_is_not_taken_for_a_torn_write(cluster):
    node = cluster.start()
    node.request("POST", "/db/execute", ["CREATE TABLE acknowledged(v)"])
    node.kill()
    segment = next(pathlib.Path(node.folder).glob("raft/*.seg"))
    segment.write_bytes(segment.read_bytes().replace(b"acknowledged", b"Acknowledged"))
    assert node.start().process.wait(30) == 1
    assert "known to be synced" in node.log()
