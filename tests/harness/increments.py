"""Eight processes in Go, Node.js and Python increment one counter through three mounts, while leaders and mounts are killed."""
import collections
import concurrent.futures
import contextlib
import itertools
import subprocess
import sys
import threading
import time

from . import packages
from .cluster import wait_equal_bytes, wait_leader
from .mount import Mount
from .node import ROOT
from .wait import until

SOURCES = f"{ROOT}/tests/applications/increment"


def commands():
    go = packages.install("increment", ["see go.mod"], lambda to: ["env", "CGO_ENABLED=0", "go", "build", "-C", SOURCES, "-o", f"{to}/", "."], reuse=False)
    return {"Go": [f"{go}/increment"], "Python": [sys.executable, f"{SOURCES}/increment.py"],
            "Node.js": ["node", "--no-warnings", f"{SOURCES}/increment.mjs"]}


class Increments:
    def __init__(self, cluster, nodes):
        self.nodes, self.commands = nodes, commands()
        nodes[0].execute("CREATE TABLE counter(n INTEGER); INSERT INTO counter VALUES(0); CREATE TABLE increments(attempt TEXT, n INTEGER)")
        self.mounts = [Mount(cluster, nodes[i:] + nodes[:i], f"mount{i}").start() for i in range(3)]
        self.numbers, self.stopping = itertools.count(), threading.Event()
        self.acknowledged, self.unknown, self.failed = {}, set(), set()  # attempts; the first with the value that each has stored

    def work(self, language, mount):
        """Starts the program again after each error, as a supervisor would."""
        while not self.stopping.wait(0.2):
            with subprocess.Popen([*self.commands[language], mount.path / "default.db"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
                while not self.stopping.is_set() and self.attempt(process, f"{language} {next(self.numbers)}"):
                    pass
                process.kill()

    def attempt(self, process, name):
        with contextlib.suppress(BrokenPipeError):
            process.stdin.write(f"{name}\n".encode())
        outcome, _, value = process.stdout.readline().partition(b" ")
        if outcome == b"ok":
            self.acknowledged[name] = int(value)
        else:
            (self.failed if outcome == b"fail" else self.unknown).add(name)
        return outcome == b"ok"

    def wait_for(self, count):
        while (before := len(self.acknowledged)) < count:
            until(lambda: len(self.acknowledged) > before, "a further increment", 60)

    def run(self, total, kills):
        """Continues until `total` increments are acknowledged. kills: of each kind. Checks the result, and returns a summary."""
        began = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(8) as threads:
            workers = [threads.submit(self.work, *pair) for pair in list(itertools.product(self.commands, self.mounts))[:8]]
            try:
                for i in range(2 * kills):
                    self.wait_for(total * (i + 1) // (2 * kills + 1))
                    (victim := self.mounts[i % 3] if i % 2 else wait_leader(self.nodes, 60)).kill()
                    self.wait_for(len(self.acknowledged) + 10)
                    victim.start()
                self.wait_for(total)
            finally:
                self.stopping.set()
        for worker in workers:
            worker.result()
        return f"{time.monotonic() - began:.0f} s, {kills} kills of the leader and {kills} of a mount: {self.check()}"

    def check(self):
        leader = wait_leader(self.nodes, 60)
        rows = leader.rows("SELECT attempt, n FROM increments ORDER BY rowid", "strong")
        stored, languages = dict(rows), collections.Counter(name.split()[0] for name in self.acknowledged)
        assert len(stored) == len(rows), "an increment was applied twice"
        assert not self.acknowledged.items() - stored.items(), "an acknowledged increment was lost"
        assert not stored.keys() - self.acknowledged.keys() - self.unknown, "a failed increment was applied"
        assert list(stored.values()) == list(range(1, len(rows) + 1))
        assert leader.rows("SELECT n FROM counter") == [[len(rows)]]
        assert languages.keys() == self.commands.keys()
        for mount in self.mounts:
            assert mount.connect()("BEGIN IMMEDIATE", "COMMIT", "SELECT n, integrity_check FROM counter, pragma_integrity_check") == [[len(rows), "ok"]]
        wait_equal_bytes(self.nodes)
        return (f"{len(self.acknowledged):,} acknowledged increments, each applied once ({', '.join(f'{k} {n:,}' for k, n in languages.items())}); "
                f"{len(self.unknown)} with an unknown outcome, of which {len(self.unknown & stored.keys())} were applied; {len(self.failed)} failed")
