#!/usr/bin/env python3
"""large_restore — restores a very large database into one -on-disk node, reads and changes its last page, and restarts the node.

    tools/bench/large_restore.py build/release/rqlited [--size 65600] [--by load|boot|auto-restore] [--chunked]

The source is a sparse file: free pages, and a table in the last page. It needs 0.1 % of its size on the disk. The node needs the whole
size, and twice that with auto-restore. With --chunked, load and boot do not announce the size; the node then needs space only for the
pages that are not zeros."""
import argparse
import contextlib
import os
import sqlite3
import struct
import tempfile
import time

import storage_lib as lib
from harness import Cluster, stores
from storage_lib import MB, PAGE

LOCK_PAGE = 1024 * MB // PAGE + 1  # SQLite never uses it
TRUNK_PAGES = 1000


def sparse_database(path, pages):
    """See "The Freelist" in SQLite's file format."""
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.executescript(f"CREATE TABLE t(v); INSERT INTO t VALUES('last'); PRAGMA writable_schema=ON; UPDATE sqlite_schema SET rootpage={pages}")
    with open(path, "r+b") as f:
        os.pwrite(f.fileno(), os.pread(f.fileno(), PAGE, PAGE), (pages - 1) * PAGE)
        following = free = 0
        for first in reversed(range(2, pages, TRUNK_PAGES)):
            trunk, *leaves = (page for page in range(first, min(first + TRUNK_PAGES, pages)) if page != LOCK_PAGE)
            os.pwrite(f.fileno(), struct.pack(f">{len(leaves) + 2}I", following, len(leaves), *leaves), (trunk - 1) * PAGE)
            following, free = trunk, free + 1 + len(leaves)
        os.pwrite(f.fileno(), struct.pack(">3I", pages, following, free), 28)


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("program")
    p.add_argument("--size", type=int, default=65600, help="MB")
    p.add_argument("--by", choices=["load", "boot", "auto-restore"], default="load")
    p.add_argument("--folder", help="where the node's folder is made")
    p.add_argument("--chunked", action="store_true", help="send no Content-Length")
    args = p.parse_args()
    size, limit_s = args.size * MB, 60 + args.size // 10
    with tempfile.TemporaryDirectory(dir=args.folder) as folder, Cluster(args.program) as cluster:
        sparse_database(f"{folder}/source", size // PAGE)
        node, began = cluster.node("1", flags=["-on-disk"]), time.monotonic()
        node.folder = f"{folder}/node"  # removed also after a failure
        if args.by == "auto-restore":
            node.flags += ["-auto-restore", stores.config(cluster, "r", type="file", sub={"dir": folder, "name": "source"})]
        with lib.Watch(node.start()) as watch:
            node.wait_ready(limit_s)
            if args.by != "auto-restore":
                with open(f"{folder}/source", "rb") as f:
                    status, _, body = lib.stream(node, "POST", "/boot" if args.by == "boot" else "/db/load", f,
                                                 None if args.chunked else size, limit_s)
                assert status == 200, f"{status} {body}"
                assert b"error" not in body, f"{status} {body}"
        print(f"{args.size} MB in {time.monotonic() - began:.0f} s, CPU {node.cpu_seconds():.0f} s; peak memory {watch.memory_most / MB:.0f} MB, "
              f"peak disk {watch.disk_most / size:.2f} ×", flush=True)
        node.execute("INSERT INTO t VALUES('new')")
        node.terminate(limit_s)
        print(f"restart in {lib.seconds_to_ready(node, limit_s):.1f} s")
        assert node.rows("SELECT v FROM t", "strong") == [["last"], ["new"]]
        assert lib.db_bytes(node) == size


if __name__ == "__main__":
    main()
