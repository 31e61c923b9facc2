#!/usr/bin/env python3
"""The log archive with real processes (docs/spec/operations.md §12): three nodes archive while their leader is killed; new
nodes restore random indexes, which are compared with a model.

    log_archive.py PATH/TO/rqlited PATH/TO/rqlite --store files|moto|minio|gcs [--restores 20] [--cache FOLDER]

object_store.py installs and starts the servers."""
import argparse
import contextlib
import datetime
import os
import random
import subprocess
import time

import object_store as stores
from cluster_start import until
from nodes import Field, free_ports, wait_leader, want

ROWS = "SELECT * FROM t ORDER BY id"


@contextlib.contextmanager
def store_of(field, kind, cache):
    """Yields the keys `type` and `sub`."""
    if kind == "files":
        yield {"type": "file", "sub": {"dir": os.path.join(field.root, "store"), "name": "db"}}
    elif kind == "gcs":
        server, sub = stores.gcs(field, cache)
        with stores.running(server):
            yield {"type": "gcs", "sub": sub}
    else:
        with stores.running(getattr(stores, kind)(field, cache)) as server:
            client = stores.s3_client(server, cache)
            client.create_bucket(Bucket="nightly", CreateBucketConfiguration={"LocationConstraint": "lab"})
            for i in range(501):  # the archive is on the second page of the list
                client.put_object(Bucket="nightly", Key=f"a b/d&b.archive/!{i}", Body=b"")
            yield {"type": "s3", "sub": {"endpoint": f"http://127.0.0.1:{server.port}", "region": "lab", "bucket": "nightly",
                                         "path": "a b/d&b", "access_key_id": stores.KEY, "secret_access_key": stores.SECRET}}


def status(node):
    return node.ask("GET", "/status").json().get("auto_backups", {}).get("archive", {})


def archived(node):
    until(lambda: status(node).get("ranges") and status(node)["lag_entries"] == 0 < status(node)["last_index"], node.tail, 60)
    return status(node)


def write(node, model, count):
    """model: the rows after each index that changed them."""
    for _ in range(count):
        sql = f"REPLACE INTO t VALUES({random.randrange(10)}, random() || total_changes() || julianday()) RETURNING *"
        answer = node.ask("POST", "/db/request?raft_index", [sql]).json()
        rows = dict(model[max(model)] if model else [])
        rows.update(answer["results"][0]["values"])
        model[answer["raft_index"]] = sorted(map(list, rows.items()))
        time.sleep(0.01)


def check(field, store, given):
    keys = {"interval": "1h", "archive": True, "archive_interval": "100ms", "archive_snapshot_interval": "1s", **store}
    path = stores.config(field, "b", archive_retention="1h", **keys)

    def restored(rows, *flags):
        node = field.node(f"r{len(field.nodes)}", flags=["-auto-restore", path, *flags]).start()
        node.wait_ready()
        want(node.rows(ROWS) == rows, f"{flags}: {node.rows(ROWS)} instead of {rows}")
        want(not os.listdir(os.path.join(node.folder, "rqlite-restore-replay")), "temporary files remain")
        return node

    def refused(words, *flags):
        node = field.node(f"r{len(field.nodes)}", flags=flags).start()
        want(node.process.wait(60) == 1 and words in node.words(), node.tail())
        return node

    nodes, model = field.three(flags=["-auto-backup", path]), {}
    for node in nodes:
        node.wait_ready()
    first = wait_leader(nodes)
    archived(first)
    first.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    write(first, model, 20)
    moment, then = datetime.datetime.now(datetime.timezone.utc).isoformat(), model[max(model)]
    write(first, model, 10)
    first.kill()
    nodes.remove(first)
    leader = wait_leader(nodes, 30)
    write(leader, model, 30)
    last = archived(leader)
    want(len(last["ranges"]) == 1 and last["gaps"] == 0, f"{last}")
    want(f"\nrqlited_archive_index {last['last_index']}\n" in leader.ask("GET", "/metrics").body.decode(), "no metric")
    listed = subprocess.run([given.rqlite, "-p", str(leader.http), "-e", ".restore --list"], capture_output=True, text=True, check=False)
    print(listed.stdout, end="")
    want(f" to {last['last_index']}, time " in listed.stdout, f"{listed}")
    for node in nodes:
        node.kill()

    for index in random.sample(sorted(model), given.restores):
        restored(model[index], "-restore-index", str(index)).kill()
    refused("need -auto-restore", "-restore-index", "5")
    refused("could exceed", "-auto-backup", stores.config(field, "bad", **keys))

    # The restored cluster archives to the same place. Its retention removes only its own objects.
    second = restored(then, "-restore-to", moment, "-auto-backup", stores.config(field, "c", archive_retention="10ms", **keys))
    second.execute("INSERT INTO t(v) VALUES('first write')")
    before = archived(second)["last_index"]
    second.execute("DELETE FROM t")
    until(lambda: status(second)["ranges"][-1]["first_index"] > before, second.tail, 60)
    want(status(second)["failures"] == 0, second.tail())
    second.terminate()
    node = refused("-restore-cluster", "-auto-restore", path, "-restore-to", "latest")
    want(f"cluster {last['cluster']}: index {last['ranges'][0]['first_index']} to" in node.words(), node.tail())

    ports = free_ports(6)
    flags = ["-auto-restore", path, "-restore-to", "latest", "-restore-cluster", last["cluster"], "-bootstrap-expect", "3",
             "-join", ",".join(f"localhost:{port}" for port in ports[1::2])]
    for node in [field.node(f"n{i}", ports[2 * i:2 * i + 2], flags).start() for i in range(3)]:
        node.wait_ready()
        until(lambda: node.rows("SELECT name FROM sqlite_schema") and node.rows(ROWS) == model[max(model)], node.tail, 30)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    parser.add_argument("rqlite")
    parser.add_argument("--store", required=True, choices=["files", "moto", "minio", "gcs"])
    parser.add_argument("--restores", type=int, default=20, help="at most 60")
    parser.add_argument("--cache", default=os.path.join(stores.HERE, "..", "..", "build", "object_store"))
    given = parser.parse_args()
    with Field(given.rqlited) as field, store_of(field, given.store, os.path.abspath(given.cache)) as store:
        check(field, store, given)
    print(f"ok: {given.restores} restores to an index, one to a time, one of three nodes")


if __name__ == "__main__":
    main()
