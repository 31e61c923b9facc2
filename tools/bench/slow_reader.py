#!/usr/bin/env python3
"""slow_reader — memory of a node while a client reads a large result slowly.

    tools/bench/slow_reader.py PATH/TO/rqlited [--gigabytes 5] [--rate 100] [--seconds 60] [--level weak] [--on-disk] [--follower]

One client reads a result of so many gigabytes at so many kB/s, while another one updates rows all the time: SQLite's WAL
grows during the read, and the node ends the read when it is too long. Then the same without writes; the client disconnects.
Printed for each node: resident memory before, at most, and ten seconds after.
Exit status 1: a node grew by more than --limit MB, or has more than 100 MB too much after the read."""
import argparse
import sys
import time

from harness import Cluster, Writers, wait_leader
from harness.streaming import Raw

ROW_BYTES = 1000
QUERY = ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT {}) "
         f"SELECT i, hex(zeroblob({ROW_BYTES // 2})) AS x, (SELECT count(*) FROM t) AS c FROM n")
ROWS = 1000
AFTER_S = 10


def read_slowly(raw, rate, seconds, look):
    """Bytes read, and when the node ended the read (None: it did not)."""
    begun, taken = time.monotonic(), 0
    while (elapsed := time.monotonic() - begun) < seconds:
        while taken < rate * 1000 * elapsed:
            try:
                part = raw.socket.recv(16384)
            except ConnectionResetError:
                part = b""
            if not part:
                return taken, elapsed
            taken += len(part)
        look()
        time.sleep(0.05)
    return taken, None


def measure(given, nodes, asked, leader, writes):
    """One slow read. False: too much memory."""
    writer = Writers([leader], lambda _: ["UPDATE t SET x=randomblob(1000)"], count=int(writes), pause_s=0.01, timeout_s=30)
    if writes:
        time.sleep(3)
    before = {n: n.memory_kb() / 1024 for n in nodes}
    most = dict(before)

    def look():
        for n in nodes:
            most[n] = max(most[n], n.memory_kb() / 1024)

    raw = Raw(asked, QUERY.format(int(given.gigabytes * 1e9 / ROW_BYTES)), level=given.level)
    taken, ended = read_slowly(raw, given.rate, given.seconds, look)
    written = len(writer.acknowledged()) * ROWS // 1000
    raw.close()
    for _ in range(AFTER_S * 10):
        look()
        time.sleep(0.1)
    after = {n: n.memory_kb() / 1024 for n in nodes}
    writer.stop()
    how = f"ended by the node after {ended:.0f} s" if ended else f"{given.seconds:.0f} s"
    print(f"{taken / 1e6:.1f} MB of {given.gigabytes * 1000:.0f} MB read at {given.rate:.0f} kB/s, {written} MB written meanwhile; {how}")
    for n in nodes:
        if n is asked:
            role = "asked"
        elif n is leader:
            role = "leader"
        else:
            role = "follower"
        print(f"  node {n.name} ({role}): {before[n]:.0f} MB before, {most[n]:.0f} MB at most, {after[n]:.0f} MB {AFTER_S} s after", flush=True)
    return all(most[n] - before[n] <= given.limit and after[n] - before[n] <= 100 for n in nodes)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    parser.add_argument("--gigabytes", type=float, default=5)
    parser.add_argument("--rate", type=float, default=100, help="kB/s")
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--level", default="weak")
    parser.add_argument("--on-disk", action="store_true")
    parser.add_argument("--follower", action="store_true", help="three nodes; the client is connected to a follower")
    parser.add_argument("--limit", type=float, default=400, help="MB")
    given = parser.parse_args()
    flags = ["-on-disk"] if given.on_disk else []
    with Cluster(given.rqlited) as cluster:
        nodes = cluster.three(flags=flags) if given.follower else [cluster.node("1", flags=flags).start()]
        leader = wait_leader(nodes)
        asked = next(n for n in nodes if n is not leader) if given.follower else leader
        leader.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
        leader.execute(f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT {ROWS}) "
                       "INSERT INTO t SELECT i, randomblob(1000) FROM n")
        kept = [measure(given, nodes, asked, leader, writes) for writes in (True, False)]
    return 0 if all(kept) else 1


if __name__ == "__main__":
    sys.exit(main())
