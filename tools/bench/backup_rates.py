#!/usr/bin/env python3
"""backup_rates — compares the speed of backups and restores of two builds, with one -on-disk node.

    tools/bench/backup_rates.py build/release/rqlited --before build/previous/rqlited [--rows 1000000] [--rounds 5]

The table has a unique text and an index, and about 300 bytes in a row. The stores are a directory, MinIO, and an emulator of
Google Cloud Storage. The builds take turns, and each line has the medians of the seconds."""
import argparse
import collections
import contextlib
import pathlib
import sqlite3
import statistics
import tempfile
import time
from collections.abc import Iterator

import storage_lib as lib
from harness import Cluster, Node, stores

LIMIT_S = 600
DOWNLOADS = {"binary": "", "gzip": "?compress", "SQL": "?fmt=sql"}
type Seconds = dict[str, list[float]]


def file_create(path: pathlib.Path, rows: int) -> None:
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript(f"""
            CREATE TABLE event(id INTEGER PRIMARY KEY, token TEXT NOT NULL UNIQUE, account INTEGER NOT NULL, amount REAL, note TEXT);
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
            INSERT INTO event SELECT i, hex(randomblob(12)), abs(random() % 10000), i / 8.0, hex(randomblob(100)) FROM n;
            CREATE INDEX by_account ON event(account);""")


@contextlib.contextmanager
def timed(seconds: Seconds, name: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    seconds[name].append(time.monotonic() - began)


def store_config(cluster: Cluster, kind: str) -> str:
    if kind == "directory":
        keys = {"type": "file", "sub": {"dir": f"{cluster.root}/store", "name": "db"}}
    elif kind == "Google":
        keys = {"type": "gcs", "sub": stores.gcs(cluster)[1]}
    else:
        server = stores.minio(cluster)
        stores.s3_client(server).create_bucket(Bucket="bench", CreateBucketConfiguration={"LocationConstraint": "lab"})
        keys = {"type": "s3", "sub": {"endpoint": f"http://127.0.0.1:{server.port}", "region": "lab", "bucket": "bench", "path": "db",
                                      "access_key_id": stores.KEY, "secret_access_key": stores.SECRET}}
    return str(stores.config(cluster, "store", interval="1h", no_compress=True, **keys))


def load(node: Node, path: pathlib.Path) -> None:
    with path.open("rb") as f:
        status, _, body = lib.stream(node, "POST", "/db/load", f, path.stat().st_size)
    assert (status, b"error" in body) == (200, False), body


def measure_manual(program: str, path: pathlib.Path, seconds: Seconds) -> None:
    with Cluster(program) as cluster:
        node = cluster.start(flags=["-on-disk"])
        with timed(seconds, "/db/load"):
            load(node, path)
        lib.snapshot(node)
        for name, query in DOWNLOADS.items():
            with timed(seconds, f"/db/backup, {name}"):
                assert lib.stream(node, "GET", f"/db/backup{query}")[0] == 200


def measure_store(program: str, path: pathlib.Path, kind: str, rows: int, seconds: Seconds) -> None:
    with Cluster(program) as cluster:
        config = store_config(cluster, kind)
        node = cluster.start(flags=["-on-disk", "-auto-backup", config])
        load(node, path)
        lib.snapshot(node)
        with timed(seconds, f"backup, {kind}"):
            assert node.request("POST", "/auto-backup", timeout_s=LIMIT_S).status == 200
        node.kill()
        restored = cluster.node("restored", flags=["-on-disk", "-auto-restore", config])
        with timed(seconds, f"restore, {kind}"):
            restored.start().wait_ready(LIMIT_S)
        assert restored.rows("SELECT max(id) FROM event") == [[rows]]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--before", required=True, metavar="PROGRAM")
    parser.add_argument("--rows", type=int, default=1000000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--stores", nargs="*", default=["directory", "S3", "Google"], choices=["directory", "S3", "Google"])
    given = parser.parse_args()
    now: Seconds = collections.defaultdict(list)
    before: Seconds = collections.defaultdict(list)
    turns = [(given.program, now), (given.before, before)]
    with tempfile.TemporaryDirectory() as folder:
        path = pathlib.Path(folder, "event.db")
        file_create(path, given.rows)
        print(f"{path.stat().st_size / lib.MB:.0f} MB", flush=True)
        for _ in range(given.rounds):
            turns.reverse()
            for program, seconds in turns:
                measure_manual(program, path, seconds)
                for kind in given.stores:
                    measure_store(program, path, kind, given.rows, seconds)
    for name, values in now.items():
        new, old = statistics.median(values), statistics.median(before[name])
        print(f"{name:20} {new:6.2f} s ({min(values):.2f} to {max(values):.2f}); before {old:6.2f} s; rate {old / new:.2f} ×")


if __name__ == "__main__":
    main()
