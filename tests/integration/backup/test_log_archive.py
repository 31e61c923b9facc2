"""The log archive with real processes (docs/reference/backups.md): three nodes archive while their leader is killed; new
nodes restore random indexes (--rounds, at most 60), which are compared with a model."""
import concurrent.futures
import datetime
import glob
import os
import random
import subprocess
import time

import pytest

from harness import eventually, free_ports, program, start_all, stores, wait_leader

ROWS = "SELECT * FROM t ORDER BY id"


def store_of(cluster, kind):
    """Returns the keys `type` and `sub`."""
    if kind == "files":
        return {"type": "file", "sub": {"dir": os.path.join(cluster.root, "store"), "name": "db"}}
    if kind == "gcs":
        return {"type": "gcs", "sub": stores.gcs(cluster)[1]}
    server = getattr(stores, kind)(cluster)
    client = stores.s3_client(server)
    client.create_bucket(Bucket="nightly", CreateBucketConfiguration={"LocationConstraint": "lab"})
    for i in range(501):  # the archive is on the second page of the list
        client.put_object(Bucket="nightly", Key=f"a b/d&b.archive/!{i}", Body=b"")
    slash = "/" if kind == "minio" else ""  # MinIO 2025-01-20 drops it from keys, but not from the prefix of a list
    return {"type": "s3", "sub": {"endpoint": f"http://127.0.0.1:{server.port}", "region": "lab", "bucket": "nightly",
                                  "path": slash + "a b/d&b", "access_key_id": stores.KEY, "secret_access_key": stores.SECRET}}


def status(node):
    return node.status().get("auto_backups", {}).get("archive", {})


def archived(node):
    eventually(lambda: status(node).get("ranges") and status(node)["lag_entries"] == 0 < status(node)["last_index"], node.tail, 60)
    return status(node)


def write(node, model, count):
    """model: the rows after each index that changed them."""
    for _ in range(count):
        sql = f"REPLACE INTO t VALUES({random.randrange(10)}, random() || julianday()) RETURNING *"
        answer = node.request("POST", "/db/request?raft_index", [sql]).json()
        rows = dict(model[max(model)] if model else [])
        rows.update(answer["results"][0]["values"])
        model[answer["raft_index"]] = sorted(map(list, rows.items()))
        time.sleep(0.01)


@pytest.mark.parametrize("kind", ["files", *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("moto", "minio", "gcs"))])
def test_restores(cluster, options, kind):
    keys = {"interval": "1h", "archive": True, "archive_interval": "100ms", "archive_snapshot_interval": "1s", **store_of(cluster, kind)}
    path = stores.config(cluster, "b", archive_retention="1h", **keys)

    def restored(rows, *flags):
        node = cluster.start(f"r{len(cluster.nodes)}", flags=["-auto-restore", path, *flags])
        assert node.rows(ROWS) == rows, f"{flags}: {node.rows(ROWS)} instead of {rows}"
        eventually(lambda: not glob.glob(os.path.join(node.folder, "rqlite-restore-*")), "temporary files remain")
        return node

    def refused(message, *flags):
        node = cluster.node(f"r{len(cluster.nodes)}", flags=flags).start()
        assert node.process.wait(60) == 1, node.tail()
        assert message in node.log(), node.tail()
        return node

    creator = cluster.start_then_add("1", ["-auto-backup", path])  # a bucket has the objects of store_of
    joined = start_all([cluster.node(name, flags=["-auto-backup", path, "-join", f"localhost:{creator.raft}"]) for name in "23"])
    nodes, model = [creator, *joined], {}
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
    assert len(last["ranges"]) == 1, last
    assert last["gaps"] == 0, last
    assert f"\nrqlited_archive_index {last['last_index']}\n" in leader.request("GET", "/metrics").body.decode(), "no metric"
    listed = subprocess.run([program("rqlite"), "-p", str(next(n for n in cluster.nodes if n.running() and n is not leader).http),
                             "-e", ".restore --list"], capture_output=True, text=True, check=False)
    print(listed.stdout, end="")
    assert f" to {last['last_index']}, time " in listed.stdout, listed
    for node in nodes:
        node.kill()

    for index in random.sample(sorted(model), options.rounds or 1):
        restored(model[index], "-restore-index", str(index)).kill()
    refused("need -auto-restore", "-restore-index", "5")
    refused("could exceed", "-auto-backup", stores.config(cluster, "bad", **keys))

    ports = free_ports(6)
    flags = ["-auto-restore", path, "-restore-to", "latest", "-restore-cluster", last["cluster"], "-bootstrap-expect", "3",
             "-join", ",".join(f"localhost:{port}" for port in ports[1::2])]
    for node in [cluster.node(f"n{i}", ports[2 * i:2 * i + 2], flags).start() for i in range(3)]:
        node.wait_ready()
        eventually(lambda: node.rows("SELECT name FROM sqlite_schema") and node.rows(ROWS) == model[max(model)], node.tail, 30)

    # The restored cluster takes the store over, and applies its own retention.
    second = restored(then, "-restore-to", moment, "-auto-backup", stores.config(cluster, "c", archive_retention="10ms", **keys))
    second.execute("INSERT INTO t(v) VALUES('first write')")
    before = archived(second)["last_index"]
    second.execute("DELETE FROM t")
    eventually(lambda: status(second)["ranges"][-1]["first_index"] > before, second.tail, 60)
    assert status(second)["failures"] == 0, second.tail()


@pytest.mark.parametrize("written", ["in a segment", "before the archive began"])
def test_restore_to_a_time_after_the_last_write(cluster, written):
    path = stores.config(cluster, "b", interval="1h", archive=True, archive_interval="100ms", archive_retention="1h",
                         archive_snapshot_interval="1h", **store_of(cluster, "files"))
    node = cluster.start("1")
    stores.fill(node, 1)
    node.terminate()
    node.flags = ["-auto-backup", path]
    node.start().wait_ready()
    archived(node)
    if written == "in a segment":
        stores.fill(node, 2)
    rows, index = node.rows("SELECT v FROM t", "linearizable"), archived(node)["last_index"]
    moment = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=0.3)
    eventually(lambda: status(node)["ranges"][0].get("last_time", "") > moment.isoformat(), lambda: str(status(node)))
    assert archived(node)["last_index"] == index, "the log of an idle cluster has grown"
    node.kill()
    assert cluster.start("2", flags=["-auto-restore", path, "-restore-to", moment.isoformat()]).rows("SELECT v FROM t") == rows


def test_an_end_marker_that_cannot_be_removed_fails_no_round(cluster):
    """An idle node writes a marker only about every 90 intervals, so they are short here."""
    path = stores.config(cluster, "b", interval="1h", archive=True, archive_interval="10ms", archive_retention="1h",
                         archive_snapshot_interval="1h", **store_of(cluster, "files"))
    node, markers = cluster.start(flags=["-auto-backup", path]), f"{cluster.root}/store/db.archive/*.end.v?"
    stores.fill(node, 1)
    eventually(lambda: glob.glob(markers), node.tail)
    node.pause()
    os.waitpid(node.process.pid, os.WUNTRACED)
    locked = max(glob.glob(markers))
    os.remove(locked)
    os.makedirs(f"{locked}/not empty")
    node.resume()
    seen = set()
    eventually(lambda: seen.update(glob.glob(markers)) or len(seen) > 4, node.tail)
    assert "failed to update" not in node.log_since_start()


def test_a_strong_read_that_passes_a_write_does_not_end_a_restore_before_it(cluster):
    path = stores.config(cluster, "b", interval="1h", archive=True, archive_interval="100ms", archive_retention="1h",
                         **store_of(cluster, "files"))
    node = cluster.start(flags=["-auto-backup", path])
    node.execute("CREATE TABLE t(began, n)")
    archived(node)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        long_write = pool.submit(node.execute, "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 1000000) "
                                 "INSERT INTO t SELECT strftime('%FT%H:%M:%fZ', 'now', '+0.002 seconds'), max(i) FROM c")
        while concurrent.futures.wait([long_write], 0.01).not_done:
            node.rows("SELECT 1", "strong")
    [row] = node.rows("SELECT * FROM t", "strong")
    archived(node)
    assert cluster.start("restored", flags=["-auto-restore", path, "-restore-to", row[0]]).rows("SELECT * FROM t") == [row]
