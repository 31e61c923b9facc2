#!/usr/bin/env python3
"""soak — three -on-disk nodes under a steady mixed load: memory, descriptors and disk use must stay flat.

    tools/bench/soak.py build/release/rqlited [--minutes 60] [--size 100] [--rate 100]

Updates and overlapping read transactions never pause, and the leader writes automatic backups and the archive. In each cycle a client
takes a backup, and one follower is stopped (SIGSTOP) until the others have compacted their logs. The first third of the cycles is the
warm-up. Exit status 1: the median of the cycles' peaks is higher in the last third than in the second, a request has failed, or the
nodes differ at the end."""
import argparse
import os
import random
import signal
import statistics
import sys
import time

import storage_lib as lib
from harness import Cluster, Writers, stores, wait_equal_bytes, wait_leader
from storage_lib import MB

# What is measured, and the growth that counts as noise in addition to 5 %.
MEASURES = {"memory MB": (lambda node: lib.rss(node.process.pid)[0] / MB, 8),
            "descriptors": (lambda node: len(os.listdir(f"/proc/{node.process.pid}/fd")), 3),
            "disk MB": (lambda node: lib.disk_bytes(node) / MB, 16)}


def cycle(nodes, seconds):
    """Returns the peak of each measure on each node."""
    *serving, paused = nodes
    peaks, began = {}, time.monotonic()

    def sample(share):
        while True:
            for name, (measure, _) in MEASURES.items():
                for node in nodes:
                    peaks[name, node] = max(peaks.get((name, node), 0), measure(node))
            if time.monotonic() > began + share * seconds:
                return
            time.sleep(0.5)

    paused.process.send_signal(signal.SIGSTOP)
    sample(0.4)
    for node in serving:
        lib.snapshot(node, 1)
    paused.process.send_signal(signal.SIGCONT)
    lib.mark_wait(paused, lib.mark_write(serving[0], 60), 120)
    status, _, body = lib.stream(random.choice(serving), "GET", "/db/backup", limit_s=120)
    assert status == 200, f"backup: {status} {body}"
    sample(1)
    return peaks


def growth(cycles):
    third = len(cycles) // 3
    for name, node in cycles[0]:
        early, late = (statistics.median(peaks[name, node] for peaks in part) for part in (cycles[third:-third], cycles[-third:]))
        print(f"node {node.name}, {name}: {early:.0f}, then {late:.0f}")
        if late > 1.05 * early + MEASURES[name][1]:
            yield f"growth of {name} on node {node.name}"


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("program")
    p.add_argument("--minutes", type=float, default=60)
    p.add_argument("--size", type=int, default=100, help="MB")
    p.add_argument("--rate", type=int, default=100, help="writes per second")
    args = p.parse_args()
    count, cycles = max(3, round(args.minutes)), []
    with Cluster(args.program) as cluster:
        backups = stores.config(cluster, "b", type="file", sub={"dir": f"{cluster.root}/store", "name": "db"}, interval="5m", no_compress=True,
                                archive=True, archive_interval="1s", archive_snapshot_interval="10m", archive_retention="10m")
        nodes = cluster.three(["-on-disk", "-auto-backup", backups])
        rows = lib.fill(wait_leader(nodes), args.size)
        with Writers(nodes[:2], lambda _: [[lib.CHANGE, (row := random.randrange(rows)), row + 1]], count=4, rate=args.rate) as writers, \
                lib.read_transactions(nodes[:2], 8) as readers:
            for number in range(count):
                cycles.append(cycle(nodes, args.minutes * 60 / count))
                print(f"cycle {number + 1}:", "; ".join(name + "".join(f" {cycles[-1][name, n]:.0f}" for n in nodes) for name in MEASURES), flush=True)
        wait_equal_bytes(nodes)
        print(f"{len(writers.writes)} writes, {len(readers.writes)} read transactions, {lib.installed(nodes[2])} snapshots installed")
        problems = [*growth(cycles), *(f"{len(failed)} failures such as {failed[0]}" for failed in (writers.failed(), readers.failed()) if failed)]
        if not lib.installed(nodes[2]):
            problems.append("the paused follower never needed a snapshot")
        cluster.keep = bool(problems)
    return "\n".join(problems) or None


if __name__ == "__main__":
    sys.exit(main())
