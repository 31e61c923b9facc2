#!/usr/bin/env python3
"""soak — three -on-disk nodes under a steady mixed load: memory, descriptors and disk use must stay flat.

    tools/bench/soak.py build/release/rqlited [--minutes 60] [--size 100] [--rate 100] [--databases 300] [--database-rate 20]

Updates and overlapping read transactions never pause, and the leader writes automatic backups and the archive. In each cycle a client
takes a backup, and one follower is stopped (SIGSTOP) until the others have compacted their logs. The first third of the cycles is the
warm-up. Exit status 1: the median of the cycles' values is higher in the last third than in the second, a request has failed, or the
nodes differ at the end.

Further databases, of which 32 can be open, are updated, dropped, created and forked meanwhile. At the end each node must have all
their updates, and no directory of a dropped one."""
import argparse
import os
import random
import statistics
import sys
import threading
import time

import storage_lib as lib
from harness import Cluster, Writers, stores, until, wait_equal_bytes, wait_leader
from storage_lib import MB

# What is measured, the growth that counts as noise in addition to 5 %, and which sample stands for a cycle. The peak of descriptors
# depends on how many databases a catch-up fetches at the moment of the sample.
MEASURES = {"memory MB": (lambda node: lib.rss(node.process.pid)[0] / MB, 8, max),
            "descriptors": (lambda node: len(os.listdir(f"/proc/{node.process.pid}/fd")), 3, min),
            "disk MB": (lambda node: lib.disk_bytes(node) / MB, 16, max)}


class Tenants:
    """A constant number of databases of constant size. Each counts its updates."""
    SCHEMA = ["CREATE TABLE t(n, v)", "INSERT INTO t VALUES(0, randomblob(6000))"]
    REPLACED_EVERY = 20

    def __init__(self, node, count):
        self.updates = {f"t{i}": 0 for i in range(count)}
        self.locks = {name: threading.Lock() for name in self.updates}
        for name in ["template", *self.updates] if count else []:
            response = self.create(node, name)
            assert response.status == 200, f"{name}: {response.text}"

    def create(self, client, name, forks=False):
        response = client.request("PUT", f"/databases/{name}", {"from": "template"} if forks else None)
        if response.status >= 300:
            return response
        return client.request("POST", f"/databases/{name}/db/execute", ["UPDATE t SET n=0"] if forks else self.SCHEMA)

    def send(self, client, number):
        name = f"t{random.randrange(len(self.updates))}"
        with self.locks[name]:
            if number % self.REPLACED_EVERY:
                self.updates[name] += 1
                return client.request("POST", f"/databases/{name}/db/execute", ["UPDATE t SET n=n+1, v=randomblob(6000)"])
            self.updates[name] = 0
            response = client.request("DELETE", f"/databases/{name}")
            return response if response.status >= 300 else self.create(client, name, forks=random.random() < 0.5)

    def problems(self, node):
        for name, count in self.updates.items():
            response = node.request("POST", f"/databases/{name}/db/query?level=none", ["SELECT n FROM t"], 60)
            if f'"values":[[{count}]]' not in response.text:
                yield f"node {node.name}, {name}: expected {count} updates: {response.text}"
        if self.updates:
            until(lambda: sum(entry.is_dir() for entry in os.scandir(f"{node.folder}/databases")) <= len(self.updates) + 1,
                  f"node {node.name} has removed the dropped databases", 60)


def cycle(nodes, seconds):
    """Returns a value of each measure on each node."""
    *serving, paused = nodes
    values, began = {}, time.monotonic()

    def sample(share):
        while True:
            for name, (measure, _, choose) in MEASURES.items():
                for node in nodes:
                    value = measure(node)
                    values[name, node] = choose(values.get((name, node), value), value)
            if time.monotonic() > began + share * seconds:
                return
            time.sleep(2)

    paused.pause()
    sample(0.4)
    for node in serving:
        lib.snapshot(node, 1)
    paused.resume()
    lib.mark_wait(paused, lib.mark_write(serving[0], 60), 120)
    status, _, body = lib.stream(random.choice(serving), "GET", "/db/backup", limit_s=120)
    assert status == 200, f"backup: {status} {body}"
    sample(1)
    return values


def growth(cycles):
    third = len(cycles) // 3
    for name, node in cycles[0]:
        early, late = (statistics.median(values[name, node] for values in part) for part in (cycles[third:-third], cycles[-third:]))
        print(f"node {node.name}, {name}: {early:.0f}, then {late:.0f}")
        if late > 1.05 * early + MEASURES[name][1]:
            yield f"growth of {name} on node {node.name}"


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("program")
    p.add_argument("--minutes", type=float, default=60)
    p.add_argument("--size", type=int, default=100, help="MB")
    p.add_argument("--rate", type=int, default=100, help="writes per second")
    p.add_argument("--databases", type=int, default=300, help="besides `default`")
    p.add_argument("--database-rate", type=int, default=20, help="their writes per second")
    args = p.parse_args()
    count, cycles = max(3, round(args.minutes)), []
    with Cluster(args.program) as cluster:
        backups = stores.config(cluster, "b", type="file", sub={"dir": f"{cluster.root}/store", "name": "db"}, interval="5m", no_compress=True,
                                archive=True, archive_interval="1s", archive_snapshot_interval="10m", archive_retention="10m")
        nodes = cluster.three(["-on-disk", "-db-max-open", "32", "-auto-backup", backups])
        rows = lib.fill(wait_leader(nodes), args.size)
        tenants = Tenants(nodes[0], args.databases)
        with Writers(nodes[:2], lambda _: [[lib.CHANGE, (row := random.randrange(rows)), row + 1]], count=4, rate=args.rate) as writers, \
                Writers(nodes[:2], send=tenants.send, count=min(4, args.databases), rate=args.database_rate, timeout_s=60) as others, \
                lib.read_transactions(nodes[:2], 8) as readers:
            for number in range(count):
                cycles.append(cycle(nodes, args.minutes * 60 / count))
                print(f"cycle {number + 1}:", "; ".join(name + "".join(f" {cycles[-1][name, n]:.0f}" for n in nodes) for name in MEASURES), flush=True)
        wait_equal_bytes(nodes)
        print(f"{len(writers.writes)} writes, {len(others.writes)} to other databases, {len(readers.writes)} read transactions, "
              f"{lib.installed(nodes[2])} snapshots installed")
        failures = [clients.failed() for clients in (writers, others, readers)]
        problems = [*growth(cycles), *(f"{len(failed)} failures such as {failed[0]}" for failed in failures if failed)]
        problems += [problem for node in nodes for problem in tenants.problems(node)]
        if not lib.installed(nodes[2]):
            problems.append("the paused follower never needed a snapshot")
        cluster.keep = bool(problems)
    return "\n".join(problems) or None


if __name__ == "__main__":
    sys.exit(main())
