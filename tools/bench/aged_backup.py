#!/usr/bin/env python3
"""aged_backup — what a backup costs after a week of one write per second, in a store with a latency of 40 ms.

    tools/bench/aged_backup.py build/release --before build/previous             about 35 minutes
    tools/bench/aged_backup.py build/release --days 0.2

The week is accelerated: a round follows the previous one after 10 ms instead of 10 s, and has ten writes. Each day begins with a
snapshot, so the restore has to read a whole day. The daily verification is off. The store is tests/harness/memory_store.py."""
import argparse
import concurrent.futures
import contextlib
import json
import os
import signal
import sqlite3
import subprocess
import sys
import time

from harness import Cluster, start_all, wait_leader
from harness.memory_store import MemoryStore

DAY_ROUNDS, ROUND_WRITES, LATENCY_S, LIMIT_S = 8640, 10, 0.04, 3600
BUSY_ROUNDS = 720  # two hours
IDLE_SPEED, IDLE_HOURS = 200, 4
INSERT = json.dumps(["INSERT INTO t(v) VALUES(hex(randomblob(40)))"])


class Subject:
    def __init__(self, stack, build):
        self.build, self.cluster = build, stack.enter_context(Cluster(os.path.join(build, "rqlited")))
        self.store, self.rows = MemoryStore(self.cluster, needs_md5=False), 0
        self.config = self.configure(10)
        self.nodes = [self.cluster.start("1", flags=["-auto-backup", self.config])]
        self.nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")

    def configure(self, round_ms):
        """The other keys are those of the guide: a backup every 15 minutes."""
        return self.cluster.write_json("backup.json", {
            "version": 1, "type": "s3", "sub": self.store.sub, "export": False, "interval": f"{90 * round_ms}ms", "verify_interval": "0s",
            "archive": True, "archive_interval": f"{round_ms}ms", "archive_retention": "1h", "archive_snapshot_interval": "1h"})

    def write(self, rounds):
        with contextlib.closing(wait_leader(self.nodes).client(LIMIT_S)) as client:
            for _ in range(rounds):
                for _ in range(ROUND_WRITES):
                    client.request("POST", "/db/execute", INSERT.encode(), {"Content-Type": "application/json"}).result()
                    self.rows += 1
                with self.store.changed:
                    self.store.changed.wait_for(lambda: self.store.counts["segments"] * ROUND_WRITES >= self.rows, 0.05)

    def age(self, days):
        for first in range(0, round(days * DAY_ROUNDS), DAY_ROUNDS):
            assert self.nodes[0].request("POST", "/auto-backup", None, LIMIT_S).status == 200
            self.write(min(DAY_ROUNDS, round(days * DAY_ROUNDS) - first))
            print(f"{self.build}: {self.rows:,} writes, {self.store.counts['segments']:,} uploaded segments, {len(self.store.keys):,} objects", flush=True)

    def counted(self, name, work):
        before = self.store.counts[name]
        work()
        return self.store.counts[name] - before

    def tool(self, *arguments, latency_s=LATENCY_S):
        """Returns seconds and requests."""
        self.store.delay_s, begun = latency_s, time.monotonic()
        requests = self.counted("requests", lambda: subprocess.run([self.cluster.binary, "backup", *arguments], check=True, capture_output=True))
        self.store.delay_s = 0
        return time.monotonic() - begun, requests

    def stop(self):
        while wait_leader(self.nodes).status("auto_backups.archive.lag_entries") > 0:
            time.sleep(0.1)
        for node in self.nodes:
            node.kill()

    def measure_tools(self):
        """A list that would take more than a minute is not waited for."""
        self.stop()
        seconds, requests = self.tool("list", self.config, latency_s=0)
        if requests * LATENCY_S < 60:
            print(f"{self.build}: list {self.tool('list', self.config)[0]:.1f} s, {requests:,} requests")
        else:
            print(f"{self.build}: list {seconds:.1f} s without latency, {requests:,} requests")
        seconds, requests = self.tool("restore", self.config, f"{self.cluster.root}/restored")
        with contextlib.closing(sqlite3.connect(f"{self.cluster.root}/restored/default.sqlite")) as db:
            assert db.execute("SELECT count(*) FROM t").fetchone() == (self.rows,)
        print(f"{self.build}: restore {seconds:.1f} s, {requests:,} requests", flush=True)
        return seconds

    def measure_nodes(self):
        """Returns the bytes of listings in a day with writes, and the requests in an idle day, both for three nodes."""
        flags = ["-auto-backup", self.config, "-join", f"localhost:{self.nodes[0].raft}"]
        self.nodes = start_all([*self.nodes, *(self.cluster.node(name, flags=flags) for name in "23")])
        self.write(BUSY_ROUNDS // 6)
        listed = self.counted("listed bytes", lambda: self.write(BUSY_ROUNDS)) * DAY_ROUNDS / BUSY_ROUNDS
        self.stop()
        self.configure(10000 // IDLE_SPEED)
        start_all(self.nodes)
        time.sleep(3600 / IDLE_SPEED)
        requests = self.counted("requests", lambda: time.sleep(IDLE_HOURS * 3600 / IDLE_SPEED)) * 24 / IDLE_HOURS
        self.stop()
        print(f"{self.build}: {listed / 1e6:,.0f} MB of listings in a day with writes, {requests:,.0f} requests in an idle day", flush=True)
        return listed, requests


def subject_run(build, days):
    with contextlib.ExitStack() as stack:
        subject = Subject(stack, build)
        subject.age(days)
        return subject.measure_tools(), *subject.measure_nodes()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", help="the directory with the programs")
    parser.add_argument("--before", metavar="BUILD", help="other programs, which run at the same time")
    parser.add_argument("--days", type=float, default=7)
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the nodes are stopped
    with concurrent.futures.ProcessPoolExecutor(2) as pool:
        runs = [pool.submit(subject_run, build, given.days) for build in (given.build, given.before) if build]
        results = [run.result() for run in runs]
    if given.before:
        for name, now, before in zip(("time of a restore", "bytes of listings", "idle requests"), *results):
            print(f"{name}: {now / before:.3f} of before")


if __name__ == "__main__":
    main()
