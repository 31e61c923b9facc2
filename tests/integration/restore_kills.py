#!/usr/bin/env python3
"""kill -9 of nodes at random moments of an automatic restore (docs/spec/operations.md §2, facts O2.10 and O2.11).

    restore_kills.py PATH/TO/rqlited [--seed N] [--rounds N] [--first N] [--megabytes N]

Each round starts a new cluster with one object for -auto-restore and -auto-backup. The cluster is a single node, three nodes with
-bootstrap-expect, or a first node and two that join it without -auto-restore. Once or twice the leader, any node or all nodes are
killed and started again. Meanwhile a client writes. Required: no node is ready or accepts a write without the data, every
acknowledged write stays, and the backup is at all times unchanged or newer, and has all writes in the end.

The seed and the number of a round determine its choices; --first repeats a round. Exit status 0: all rounds passed."""
import argparse
import collections
import contextlib
import gzip
import http.client
import os
import random
import sqlite3
import time

from nodes import Field, free_ports, leader_of, until, want
from object_store import config, read

ROW_BYTES = 100_000
NETWORK = (OSError, http.client.HTTPException)
FAST = ["-raft-heartbeat-timeout", "500ms", "-raft-election-timeout", "500ms", "-join-interval", "200ms", "-join-attempts", "300"]
BEGUN = "auto-restoring from"


def database(megabytes):
    """A database with the tables big, with that much data, and t, which is empty."""
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.executescript("CREATE TABLE big(v); CREATE TABLE t(v)")
        db.executemany(f"INSERT INTO big VALUES(randomblob({ROW_BYTES}))", [()] * (megabytes * 10))
        db.commit()
        return db.serialize()


def stored(path):
    """The number of rows of big in a backup, and the values of t."""
    data = read(path)
    data = gzip.decompress(data) if data[:2] == b"\x1f\x8b" else data
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.deserialize(data[:18] + b"\1\1" + data[20:])  # a copy in memory cannot be in WAL mode
        if db.execute("SELECT count(*) FROM sqlite_schema WHERE name IN ('big', 't')").fetchone()[0] != 2:
            return 0, set()
        return db.execute("SELECT count(*) FROM big").fetchone()[0], {v for v, in db.execute("SELECT v FROM t")}


class Restore:
    """A new cluster that restores a backup, and the checks of one round."""

    def __init__(self, field, shape, data, flags=()):
        self.path = os.path.join(field.root, "store", "db")
        os.makedirs(os.path.dirname(self.path))
        with open(self.path, "wb") as f:
            f.write(data)
        self.rows, self.backed_up = stored(self.path)
        self.sent, self.acknowledged, self.inode = 0, set(), None
        file = config(field, "store", type="file", interval="200ms", no_compress=True, sub={"dir": os.path.dirname(self.path), "name": "db"})
        ports = [free_ports(2) for _ in range(1 if shape == "single" else 3)]
        addresses = [f"localhost:{raft}" for _, raft in ports]
        self.nodes = []
        for i, pair in enumerate(ports):
            own = ["-auto-restore", file]
            if shape == "bootstrap":
                own += ["-bootstrap-expect", "3", "-join", ",".join(addresses)]
            elif i > 0:
                own = ["-join", ",".join(addresses[:i] + addresses[i + 1:])]
            self.nodes.append(field.node(str(i + 1), pair, [*FAST, *flags, "-auto-backup", file, *own]))

    def logged(self, text):
        return [n for n in self.nodes if text in n.words()]

    def check_backup(self):
        if self.inode != (now := os.stat(self.path).st_ino):
            self.inode = now
            rows, values = stored(self.path)
            want(rows == self.rows and values >= self.backed_up, f"the backup went back: {rows} of {self.rows} rows, {len(values)} writes")
            self.backed_up = values

    def observe(self):
        """One write and one check of readiness on each running node."""
        for node in (n for n in self.nodes if n.process.poll() is None):
            with contextlib.suppress(*NETWORK):
                if node.ready():
                    answer = node.ask("POST", "/db/query?level=none", ["SELECT count(*) FROM big"])
                    want(b"no such table" not in answer.body, f"node {node.name} is ready without the data")
                self.sent += 1
                answer = node.ask("POST", "/db/execute?timeout=300ms", ["CREATE TABLE IF NOT EXISTS t(v)", ["INSERT INTO t VALUES(?)", self.sent]], 0.3)
                if answer.status == 200 and b'"error"' not in answer.body:
                    self.acknowledged.add(self.sent)
        self.check_backup()

    def observe_for(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.observe()
            time.sleep(0.005)

    def finish(self):
        def logs():
            return "\n".join(f"node {n.name}:\n{n.tail()}" for n in self.nodes)

        def serving():
            want(all(n.process.poll() is None for n in self.nodes), f"a node has ended:\n{logs()}")
            self.observe()
            return len(self.acknowledged) >= 3 and all(n.ready() for n in self.nodes)

        def complete(node):
            with contextlib.suppress(*NETWORK):
                return node.rows("SELECT count(*) FROM big") == [[self.rows]] and {v for v, in node.rows("SELECT v FROM t")} >= self.acknowledged
            return False

        until(serving, lambda: f"not all nodes are ready:\n{logs()}", 90)
        until(lambda: all(map(complete, self.nodes)), lambda: f"data or acknowledged writes are missing:\n{logs()}")
        until(lambda: self.check_backup() or self.backed_up >= self.acknowledged, lambda: f"the backup lacks writes:\n{logs()}")


def kill(restore, rng):
    """Kills nodes and starts them again. Returns the phase of the restore."""
    target = rng.choice(["leader", "leader", "any", "all"])
    victims = restore.nodes if target == "all" else [(leader_of(restore.nodes) if target == "leader" else None) or rng.choice(restore.nodes)]
    for node in victims:
        node.kill()
    phase = "after the load" if restore.logged("auto-restored successfully") else "during the load" if restore.logged(BEGUN) else "before the load"
    restore.observe_for(rng.choice([0, 0.3, 2]))
    for node in victims:
        node.start()
    return phase


def run_round(field, rng, data, load_s):
    shape = rng.choice(["single", "bootstrap", "bootstrap", "join"])
    restore = Restore(field, shape, data, rng.choice([[], ["-on-disk"]]))
    for node in restore.nodes:
        node.start()
    phases = []
    for _ in range(rng.choice([1, 1, 2])):
        # Most kills are timed from the start of a load, because the time before it varies much.
        if rng.random() < 0.8:
            until(lambda: restore.observe() or restore.acknowledged or any(BEGUN in n.words()[n.words_from:] for n in restore.nodes),
                  lambda: "no load begins:\n" + "\n".join(n.tail() for n in restore.nodes), 90)
        restore.observe_for(rng.uniform(0, load_s[len(restore.nodes)]))
        phases.append(kill(restore, rng))
    restore.finish()
    return shape, phases


def measure_load(binary, shape, data):
    """Seconds of an undisturbed load."""
    with Field(binary) as field:
        restore = Restore(field, shape, data)
        for node in restore.nodes:
            node.start()
        until(lambda: restore.logged(BEGUN), lambda: "no load begins", 90)
        began = time.monotonic()
        until(lambda: restore.logged("auto-restored successfully"), lambda: "the load does not end", 90)
        return time.monotonic() - began


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--rounds", type=int, default=50)
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument("--megabytes", type=int, default=20)
    given = parser.parse_args()
    data = database(given.megabytes)
    load_s = {1: measure_load(given.rqlited, "single", data), 3: measure_load(given.rqlited, "bootstrap", data)}
    print(f"seed {given.seed}; a load takes {load_s[1]:.1f} s on one node and {load_s[3]:.1f} s on three", flush=True)
    kills = collections.Counter()
    for number in range(given.first, given.first + given.rounds):
        print(f"round {number}: ", end="", flush=True)
        with Field(given.rqlited) as field:
            shape, phases = run_round(field, random.Random(f"{given.seed} {number}"), data, load_s)
        kills.update(phases)
        print(f"ok, {shape}, killed {' and '.join(phases)}", flush=True)
    print(f"{given.rounds} rounds passed; kills: {', '.join(f'{n} {phase}' for phase, n in sorted(kills.items()))}")


if __name__ == "__main__":
    main()
