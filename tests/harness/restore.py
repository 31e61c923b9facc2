"""A new cluster that restores a backup automatically, and the checks that must hold meanwhile."""
import contextlib
import gzip
import os
import sqlite3
import time

from .client import NETWORK_ERRORS
from .node import free_ports
from .stores import config, read
from .wait import until

ROW_BYTES = 100_000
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

    def __init__(self, cluster, shape, data, flags=()):
        self.path = os.path.join(cluster.root, "store", "db")
        os.makedirs(os.path.dirname(self.path))
        with open(self.path, "wb") as f:
            f.write(data)
        self.rows, self.backed_up = stored(self.path)
        self.sent, self.acknowledged, self.inode = 0, set(), None
        file = config(cluster, "store", type="file", interval="200ms", no_compress=True, sub={"dir": os.path.dirname(self.path), "name": "db"})
        ports = [free_ports(2) for _ in range(1 if shape == "single" else 3)]
        addresses = [f"localhost:{raft}" for _, raft in ports]
        self.nodes = []
        for i, pair in enumerate(ports):
            own = ["-auto-restore", file]
            if shape == "bootstrap":
                own += ["-bootstrap-expect", "3", "-join", ",".join(addresses)]
            elif i > 0:
                own = ["-join", ",".join(addresses[:i] + addresses[i + 1:])]
            self.nodes.append(cluster.node(str(i + 1), pair, [*FAST, *flags, "-auto-backup", file, *own]))

    def logged(self, text):
        return [n for n in self.nodes if text in n.log()]

    def check_backup(self):
        if self.inode != (now := os.stat(self.path).st_ino):
            self.inode = now
            rows, values = stored(self.path)
            assert rows == self.rows, f"the backup went back: {rows} of {self.rows} rows, {len(values)} writes"
            assert values >= self.backed_up, f"the backup went back: {rows} of {self.rows} rows, {len(values)} writes"
            self.backed_up = values

    def observe(self):
        """One write and one check of readiness on each running node."""
        for node in (n for n in self.nodes if n.process.poll() is None):
            with contextlib.suppress(*NETWORK_ERRORS):
                if node.ready():
                    answer = node.request("POST", "/db/query?level=none", ["SELECT count(*) FROM big"])
                    assert b"no such table" not in answer.body, f"node {node.name} is ready without the data"
                self.sent += 1
                answer = node.request("POST", "/db/execute?timeout=300ms", ["CREATE TABLE IF NOT EXISTS t(v)", ["INSERT INTO t VALUES(?)", self.sent]], 0.3)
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
            assert all(n.process.poll() is None for n in self.nodes), f"a node has ended:\n{logs()}"
            self.observe()
            return len(self.acknowledged) >= 3 and all(n.ready() for n in self.nodes)

        def complete(node):
            with contextlib.suppress(*NETWORK_ERRORS):
                return node.rows("SELECT count(*) FROM big") == [[self.rows]] and {v for v, in node.rows("SELECT v FROM t")} >= self.acknowledged
            return False

        until(serving, lambda: f"not all nodes are ready:\n{logs()}", 90)
        until(lambda: all(map(complete, self.nodes)), lambda: f"data or acknowledged writes are missing:\n{logs()}")
        until(lambda: self.check_backup() or self.backed_up >= self.acknowledged, lambda: f"the backup lacks writes:\n{logs()}")
