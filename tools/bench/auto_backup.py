#!/usr/bin/env python3
"""auto_backup: what automatic backups of a large database cost.

    tools/bench/auto_backup.py BUILD_DIRECTORY [--gigabytes 2] [--no-compress]          about ten minutes

Two nodes have the same database on disk; one makes a backup to a directory. They take turns: one gets inserts of 16 connections,
the other is stopped. Printed: the ratio of their rates for each phase and for the whole backup, and their highest memory that is
not mapped from files. Exit status 1: the ratio is below 0.9, or the backup needs more than 64 MB.

    tools/bench/auto_backup.py BUILD_DIRECTORY --before DIRECTORY --litestream PROGRAM [--gigabytes 2] [--row-bytes 200]

Increments: 30 times, 0.1 % of the rows change at random, and a backup without the export follows. Its bytes and CPU time are compared
with both kinds of backup of a build that has no increments, and the restore to a file with that of Litestream 0.5 after the same
changes. Each changed row costs a page, so the results depend on --row-bytes. Exit status 1: a printed limit is missed."""
import argparse
import collections
import concurrent.futures
import glob
import json
import os
import sqlite3
import subprocess
import sys

import backup_increments
from compare import INSERT, TABLE, url_of, wrk
from harness import Cluster

TURN_SECONDS = 4
RATIO_MIN, MEMORY_MAX_MB = 0.9, 64


def database_make(path, gigabytes):
    """Half of each row can be compressed."""
    with sqlite3.connect(path, isolation_level=None) as db:
        db.execute("PRAGMA page_size=4096")
        db.execute("PRAGMA synchronous=OFF")
        db.execute("PRAGMA journal_mode=OFF")
        db.execute(TABLE)
        db.execute("CREATE TABLE big(v)")
        db.execute("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT ?) "
                   "INSERT INTO big SELECT randomblob(1900) || zeroblob(1900) FROM n", [int(gigabytes * 1e9 / 4096)])


def private_mb(node):
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as f:
        return next(int(line.split()[1]) for line in f if line.startswith("RssAnon")) / 1024


def turn(node, seconds):
    """Returns the write rate, the highest memory, and the counters of backups."""
    node.resume()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        run, memory = pool.submit(wrk, url_of(node) + "/db/execute", 16, seconds, json.dumps([INSERT])), 0
        while concurrent.futures.wait([run], 0.05).not_done:
            memory = max(memory, private_mb(node))
    counters = node.request("GET", "/debug/vars?key=uploader").json()["uploader"]
    node.pause()
    return run.result().rate, memory, counters


def stopped_node(cluster, name, path, flags):
    node = cluster.start(name, flags=["-on-disk"])
    subprocess.run(["curl", "-sf", "-XPOST", url_of(node) + "/boot", "--upload-file", path], check=True)
    node.terminate(120)
    node.flags = ["-on-disk", *flags]
    node.start().wait_ready(300)
    node.pause()
    return node


def phase_of(node, target):
    files = glob.glob(os.path.join(node.folder, "rqlite-backup-temp-upload*"))
    if not files:
        return "archive"
    if any(entry.is_file() for entry in os.scandir(target)):
        return "upload"
    if len(files) == 2:
        return "compression"
    return "copy"


def measure(plain, busy, target):
    rates, memory, counters = collections.defaultdict(list), (0, 0), {}
    while not counters.get("num_uploads_ok"):
        phase = phase_of(busy, target)
        without, less, _ = turn(plain, 1)
        beside, more, counters = turn(busy, TURN_SECONDS)
        assert counters["num_uploads_fail"] == 0, "the backup has failed"
        memory = max(memory[0], less), max(memory[1], more)
        rates[phase].append((beside, without))
        print(f"{phase}: {beside:,.0f}/s, without a backup {without:,.0f}/s", file=sys.stderr)
    for phase, pairs in {**rates, "whole backup": sum(rates.values(), [])}.items():
        ratio = sum(beside for beside, _ in pairs) / sum(without for _, without in pairs)
        print(f"{phase}: {len(pairs) * TURN_SECONDS} s, ratio {ratio:.2f}")
    print(f"memory: {memory[1]:.0f} MB, without a backup {memory[0]:.0f} MB")
    return ratio >= RATIO_MIN and memory[1] - memory[0] <= MEMORY_MAX_MB


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build")
    parser.add_argument("--gigabytes", type=float, default=2)
    parser.add_argument("--no-compress", action="store_true")
    parser.add_argument("--before")
    parser.add_argument("--litestream")
    parser.add_argument("--row-bytes", type=int, default=200)
    given = parser.parse_args()
    if bool(given.before) != bool(given.litestream):
        parser.error("--before and --litestream need each other")
    if given.before:
        return 0 if backup_increments.measure(given) else 1
    with Cluster(os.path.join(given.build, "rqlited")) as cluster:
        path, config, target = (os.path.join(cluster.root, name) for name in ("big.db", "backup.json", "out"))
        with open(config, "w", encoding="utf-8") as f:
            json.dump({"type": "file", "interval": "100ms", "no_compress": given.no_compress, "sub": {"dir": target, "name": "db"}}, f)
        database_make(path, given.gigabytes)
        nodes = stopped_node(cluster, "plain", path, []), stopped_node(cluster, "busy", path, ["-auto-backup", config])
        os.remove(path)
        os.sync()
        return 0 if measure(*nodes, target) else 1


if __name__ == "__main__":
    sys.exit(main())
