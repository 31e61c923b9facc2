"""Single bits flip in the files and the shared memory of running nodes. No result may be wrong, no acknowledged write may be lost,
and no other node may repair itself. --rounds is the number of flips; -s prints what they caused."""
import collections
import contextlib
import glob
import json
import os
import random
import shutil
import sqlite3
import struct

import pytest

from harness import until, wait_leader
from harness.client import NETWORK_ERRORS

PAGE, FRAME, WAL_HEADER = 4096, 24 + 4096, 32
FRAMES_AT, NUMBERS_AT, SLOTS_AT, REGION, FIRST_REGION_FRAMES = 16, 136, 16384, 32768, 4062  # sqlite.org/walformat.html
ROWS = 6
LIMIT_S = 60


def read(path, length):
    with open(path, "rb") as f:
        return f.read(length)


def flip(path, offset, bit):
    mode = os.stat(path).st_mode
    os.chmod(path, mode | 0o200)
    with open(path, "r+b", 0) as f:
        os.fchmod(f.fileno(), mode)
        os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, offset)[0] ^ 1 << bit]), offset)


def mirror_open(node):
    """The node writes db.sqlite-wal and its index for ten seconds after another process has read the file."""
    with contextlib.suppress(sqlite3.Error), contextlib.closing(sqlite3.connect(f"file:{node.folder}/db.sqlite?mode=ro", uri=True)) as db:
        db.execute("PRAGMA schema_version")


def frame_count(node):
    return struct.unpack_from("=I", read(f"{node.folder}/db.sqlite-shm", NUMBERS_AT), FRAMES_AT)[0]


def repairs(node):
    return node.log().count("requests are refused until the database has been copied") + node.log().count("repaired page")


def answer(node, path, statement, headers=()):
    """The result of one statement, or None if the node gives none."""
    with contextlib.suppress(*NETWORK_ERRORS):
        response = node.request("POST", path, [statement], 30, headers=headers)
        if response.status == 200 and "error" not in response.json():
            return response.result()
    return None


@pytest.mark.parametrize("frames", [0, FIRST_REGION_FRAMES], ids=["short WAL", "long WAL"])
def test_an_older_version_of_a_page_is_not_used(cluster, frames):
    """Only other processes use the WAL index in the file, so its damage needs no repair."""
    nodes = cluster.three(["-on-disk", "-raft-snap-wal-size", "100000000"])
    leader = wait_leader(nodes)
    leader.execute("CREATE TABLE filler AS SELECT zeroblob(?)", frames * PAGE)
    leader.execute("CREATE TABLE t AS SELECT 10 AS n")
    mirror_open(leader)
    leader.execute("UPDATE t SET n = 20")
    region, at = divmod(NUMBERS_AT + 4 * (frame_count(leader) - 1), SLOTS_AT)
    flip(f"{leader.folder}/db.sqlite-shm", region * REGION + at, 6)
    if not frames:
        assert until(lambda: answer(leader, "/db/query?level=linearizable", "SELECT n FROM t"), leader.tail, LIMIT_S)["values"] == [[20]]
        leader.request("POST", "/snapshot")
    until(lambda: answer(leader, "/db/execute", "UPDATE t SET n = n + 1", {"Idempotency-Key": "once"}), leader.tail, LIMIT_S)
    for node in nodes:
        assert until(lambda n=node: answer(n, "/db/query?level=linearizable", "SELECT n FROM t"), node.tail, LIMIT_S)["values"] == [[21]]
    assert [n.name for n in nodes if repairs(n)] == []


# ---- bytes in use: each function returns an offset in the file

def recent_frame(node, rng):
    return max(1, frame_count(node) - rng.randrange(3))


def in_header(_node, _path, rng):
    return rng.randrange(NUMBERS_AT)


def in_page_number(node, _path, rng):
    return NUMBERS_AT + 4 * (recent_frame(node, rng) - 1) + rng.randrange(4)


def in_slot(node, path, rng):
    return SLOTS_AT + 2 * struct.unpack_from("=8192H", read(path, REGION), SLOTS_AT).index(recent_frame(node, rng)) + rng.randrange(2)


def in_frame(node, _path, rng):
    return WAL_HEADER + FRAME * (recent_frame(node, rng) - 1) + rng.randrange(FRAME)


def in_data(_node, path, rng):
    """Zeros are mostly padding, or space for later."""
    data = read(path, 1 << 20).rstrip(b"\0")
    return len(data) - len(data[rng.randrange(len(data)):].lstrip(b"\0"))


# name: files, bytes, and whether only a start reads them
TARGETS = {
    "index header": ("db.sqlite-shm", in_header, False),
    "index page number": ("db.sqlite-shm", in_page_number, False),
    "index hash table": ("db.sqlite-shm", in_slot, False),
    "WAL": ("db.sqlite-wal", in_frame, False),
    "database": ("db.sqlite", in_data, False),
    "keys": ("db.sqlite-keys", in_data, False),
    "changes": ("cdc/*.changes", in_data, False),
    "snapshot": ("snapshot/*", in_data, True),
    "log": ("raft/[0h]*", in_data, True),
}


class Run:
    """A cluster, and what it must contain. All flips hit one node, because damage can stay unnoticed for a long time."""

    def __init__(self, cluster, rng):
        self.nodes, self.rng = cluster.three(["-on-disk", "-cdc-config", "stream"]), rng
        self.victim, self.healthy = self.nodes[2], self.nodes[:2]
        self.values, self.writes, self.outcomes = [0] * ROWS, [], collections.Counter()
        self.nodes[0].execute("CREATE TABLE t(k INTEGER PRIMARY KEY, n, pad)")
        for k in range(ROWS):
            self.nodes[0].execute("INSERT INTO t VALUES(?, 0, ?)", k, "x" * 2100)

    def wait(self, condition):
        def attempt():
            if not self.victim.running():
                self.revive()
            return condition()
        return until(attempt, self.victim.tail, LIMIT_S, NETWORK_ERRORS)

    def revive(self):
        """Only damage of the log may stop a node (docs/internals/storage.md, Repair)."""
        end = self.victim.log_since_start()[-600:]
        assert "/raft/" in end or "Raft log cannot be read" in end, self.victim.tail()
        shutil.rmtree(self.victim.folder)
        self.victim.start().wait_ready(LIMIT_S)

    def send(self, number):
        k, n = self.writes[number]
        result = self.wait(lambda: answer(self.healthy[0], "/db/request", f"UPDATE t SET n = n + 1 WHERE k = {k} RETURNING n",
                                          {"Idempotency-Key": f"write-{number}"}))
        assert result["values"] == [[n]], f"write {number}"

    def write(self):
        k = self.rng.randrange(ROWS)
        self.values[k] += 1
        self.writes.append((k, self.values[k]))
        self.send(len(self.writes) - 1)

    def repeat_write(self):
        self.send(len(self.writes) - 1)

    def check_rows(self, node=None):
        result = self.wait(lambda: answer(node or self.victim, "/db/query?level=linearizable", "SELECT k, n, pad FROM t"))
        assert result["values"] == [[k, n, "x" * 2100] for k, n in enumerate(self.values)]

    def check_changes(self, path):
        """The victim may lack changes, but then its stream ends."""
        after = int(path[-len(".changes") - 16:-len(".changes")], 16)
        lines = [n.request("GET", f"/db/changes?after={after}&nofollow") for n in (self.victim, self.healthy[0])]
        got, right = ([line for line in r.body.splitlines() if r.status == 200 and "events" in json.loads(line)] for r in lines)
        assert got == right[:len(got)]
        return len(got) < len(right)

    def snapshot(self):
        self.wait(lambda: self.victim.request("POST", "/snapshot", timeout_s=30))

    def set_role(self, leads):
        def attempt():
            if (self.victim.status("store.raft.state") == "Leader") == leads:
                return True
            self.healthy[0].request("POST", "/leader?wait=true", {"id": (self.victim if leads else self.healthy[0]).name})
            return False
        self.wait(attempt)

    def try_flip(self, pattern, aim):
        """Returns the file; None if earlier damage has led to a repair that has emptied or replaced it."""
        if pattern in ("db.sqlite-wal", "db.sqlite-shm"):
            mirror_open(self.victim)
        self.write()
        self.check_rows()
        if not pattern.startswith("db.sqlite-"):
            self.snapshot()
        with contextlib.suppress(FileNotFoundError, IndexError, ValueError, struct.error):
            path = self.rng.choice([p for p in sorted(glob.glob(f"{self.victim.folder}/{pattern}")) if os.path.getsize(p)])
            flip(path, aim(self.victim, path, self.rng), self.rng.randrange(8))
            return path
        return None

    def round(self, target, leads):
        pattern, aim, restarts = TARGETS[target]
        self.set_role(leads)
        logged = os.path.getsize(self.victim.log_path)
        path = self.wait(lambda: self.try_flip(pattern, aim))
        if restarts:
            self.victim.kill()
            self.victim.start()
        for step in self.rng.sample([self.check_rows, self.write, self.repeat_write, self.snapshot], 3):
            step()
        for node in self.nodes:
            self.check_rows(node)
        noticed = self.check_changes(path) if target == "changes" else "damaged" in self.victim.log(logged)
        self.outcomes[target, "noticed" if noticed else "no effect"] += 1
        for node in self.healthy:
            assert node.running(), node.tail()
            assert not repairs(node), node.tail()


def test_single_bits(cluster, options):
    run, names = Run(cluster, random.Random(options.seed)), list(TARGETS)
    for i in range(options.rounds or len(names)):
        run.round(names[i % len(names)], leads=(i + i // len(names)) % 2 == 1)
    print(*(f"\n{target}, {outcome}: {count}" for (target, outcome), count in sorted(run.outcomes.items())))
    print(f"repairs: {repairs(run.victim)}")
    assert repairs(run.victim) > 0
