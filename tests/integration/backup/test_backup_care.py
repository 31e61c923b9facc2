"""Backups that survive their operator and an intruder, and that stay cheap (docs/reference/backups.md)."""
import datetime
import itertools
import os
import pathlib
import random
import shutil
import signal
import time

import pytest

from harness import eventually, start_all, stores, until, wait_leader
from harness.memory_store import MemoryStore
from integration.backup.test_increments import back_up
from integration.cluster.test_succession import has_condition, restored
from integration.databases.test_databases_backup import ARCHIVE, write

SELDOM = {"archive": True, "archive_interval": "1h"}


def configure(cluster, store, **keys):
    return stores.config(cluster, "b", **{"type": "s3", "sub": store.sub, "interval": "1h", "export": False, **keys})


def backed_up(cluster, path, *flags):
    node = cluster.start("1", flags=["-auto-backup", path, *flags])
    stores.fill(node, 1)
    back_up(node)
    return node


# ---- a planned stop ---------------------------------------------------------------------------------------------------

@pytest.mark.parametrize(("count", "keys"), [(1, SELDOM), (3, SELDOM), (3, {})], ids=["one node", "three nodes", "without segments"])
def test_planned_stop_uploads_the_last_writes(cluster, count, keys):
    path = configure(cluster, MemoryStore(cluster), **keys)
    nodes = start_all(cluster.expecting(count, more=["-auto-backup", path]))
    leader = wait_leader(nodes)
    stores.fill(leader, 1)
    back_up(leader)
    stores.fill(leader, 2, 3)
    for node in nodes:
        node.process.send_signal(signal.SIGTERM)
    for node in nodes:
        node.exits_with(0, "rqlite server stopped")
    assert restored(cluster, path) == [1, 2, 3]


def test_only_voter_acknowledges_no_write_during_its_last_upload(cluster):
    store = MemoryStore(cluster)
    path = configure(cluster, store, **SELDOM)
    node = backed_up(cluster, path)
    replica = cluster.start("replica", flags=["-raft-non-voter", "-join", f"localhost:{node.raft}"])
    store.delay_s, acknowledged = 0.05, {1}
    for value in itertools.count(2):
        if value == 10:
            node.process.send_signal(signal.SIGTERM)
        if '"rows_affected":1' not in replica.request("POST", "/db/execute?timeout=1s", [f"INSERT INTO t VALUES({value})"]).text:
            break
        acknowledged.add(value)
    node.exits_with(0, "rqlite server stopped")
    assert acknowledged <= set(restored(cluster, path))


def test_last_upload_replaces_a_snapshot_that_has_vanished(cluster):
    store = MemoryStore(cluster)
    path = configure(cluster, store, **SELDOM)
    node = backed_up(cluster, path)
    with store.changed:
        for name in set(store.names("")) - set(store.names("owner/")):
            store.remove(name)
    stores.fill(node, 2)
    node.terminate()
    assert "have vanished" in node.log()
    assert restored(cluster, path) == [1, 2]


def test_silent_store_delays_a_stop_only_by_the_timeout(cluster):
    store = MemoryStore(cluster)
    node = backed_up(cluster, configure(cluster, store, **SELDOM), "-shutdown-timeout", "500ms")
    stores.fill(node, 2)
    store.delay_s = 60
    node.process.send_signal(signal.SIGTERM)
    node.exits_with(0, "the backup lacks the changes after index", 20)


def test_verify_fails_if_the_newest_moment_is_too_old(cluster):
    path = configure(cluster, MemoryStore(cluster), **ARCHIVE)
    backed_up(cluster, path).kill()
    assert cluster.run("backup", "verify", "-max-age", "1h", path)[0] == 0
    time.sleep(0.3)
    status, _, error = cluster.run("backup", "verify", "-max-age", "1ms", path)
    assert (status, "is older than -max-age" in error) == (1, True), error


def test_member_starts_although_its_store_cannot_be_written(cluster):
    folder = pathlib.Path(cluster.root, "volume")
    path = stores.config(cluster, "b", type="file", sub={"dir": f"{folder}/store", "name": "db"}, interval="50ms")
    node = backed_up(cluster, path)
    node.terminate()
    folder.rename(f"{folder}.away")
    folder.touch()
    node.start().wait_ready()
    stores.fill(node, 2)
    has_condition(node, "backup_failing")
    folder.unlink()
    os.rename(f"{folder}.away", folder)
    eventually(lambda: restored(cluster, path) == [1, 2], node.tail, 60)


# ---- keys -------------------------------------------------------------------------------------------------------------

@pytest.mark.parametrize("source", ["configuration", "credentials file"])
def test_expired_keys_of_the_store_are_read_again(cluster, source):
    store, credentials = MemoryStore(cluster), pathlib.Path(cluster.root, "credentials")

    def keys_issue(name):
        store.key_id = name
        store.sub["access_key_id"] = name if source == "configuration" else ""
        credentials.write_text(f"[default]\naws_access_key_id={name}\naws_secret_access_key=s\naws_session_token=t\n", encoding="ascii")
        return configure(cluster, store, **SELDOM)

    node = cluster.node("1", flags=["-auto-backup", keys_issue("first")])
    node.env = {"AWS_SHARED_CREDENTIALS_FILE": str(credentials), "AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": ""}
    node.start().wait_ready()
    stores.fill(node, 1)
    back_up(node)
    keys_issue("second")
    stores.fill(node, 2)
    back_up(node)
    assert node.status("auto_backups.archive.failures") == 0, node.tail()


@pytest.mark.needs("age-keygen")
def test_keys_of_age_must_match_and_are_renewed(cluster):
    old, new, public = (os.path.join(cluster.root, name) for name in ("old.key", "new.key", "public"))
    stores.age_key(new, f"{public}.new")
    stores.age_key(old, public)
    store = MemoryStore(cluster)
    path = configure(cluster, store, age_recipients_file=public, age_identity_file=new, **SELDOM)
    cluster.node("wrong", flags=["-auto-backup", path]).start().exits_with(1, "age-keygen -y")

    node = backed_up(cluster, configure(cluster, store, age_recipients_file=public, **SELDOM))
    shutil.copy(f"{public}.new", public)
    stores.fill(node, 2)
    back_up(node)
    assert restored(cluster, path, "-identity", new) == [1, 2]


# ---- an intruder ------------------------------------------------------------------------------------------------------

def test_claim_without_the_secret_stops_uploads_but_not_the_service(cluster):
    store = MemoryStore(cluster)
    node = backed_up(cluster, configure(cluster, store, **ARCHIVE), *cluster.secret())
    own, = store.names("owner/")
    _, term, index, start, stretch, branch, _, _, _, ms, tag = own.split("/")[-1].split(".")[0].split("-")
    other = "0000000000000100"
    with store.changed:
        store.put(f"db.archive/owner/000002-{term}-{index}-{start}-{stretch}-{other}-{other}-{branch}-{index}-{ms}-{tag}.successor", store.objects[own])
    has_condition(node, "backup_disputed")
    stores.fill(node, 2)
    assert node.rows("SELECT v FROM t", "strong") == [[1], [2]]


def test_deleted_backup_is_a_condition(cluster):
    store = MemoryStore(cluster)
    node = backed_up(cluster, configure(cluster, store, **ARCHIVE))
    with store.changed:
        for name in store.names(""):
            store.remove(name)
    stores.fill(node, 2)
    has_condition(node, "backup_damaged")


def test_leader_does_not_sign_a_claim_that_another_has_written(cluster):
    """It could be copied to the store of another cluster with the same secret."""
    store = MemoryStore(cluster)
    node = backed_up(cluster, configure(cluster, store, **ARCHIVE), *cluster.secret())
    own, = store.names("owner/")
    fields, no_tag = own.split("/")[-1].split(".")[0].split("-"), "0" * 16
    fields[:2], fields[7], fields[10] = ("000002", "0"), "0000000000000100", no_tag
    with store.changed:
        store.put(f"db.archive/owner/{'-'.join(fields)}.successor", store.objects[own])
    stores.fill(node, 2)
    back_up(node)
    assert [name.endswith(f"{no_tag}.successor") for name in store.names(".successor")] == [True, True]


def test_object_with_an_index_of_the_future_is_an_error(cluster):
    store = MemoryStore(cluster)
    node = backed_up(cluster, configure(cluster, store, **{**ARCHIVE, "archive_interval": "10ms"}), *cluster.secret())
    stores.fill(node, 2)
    fields = until(lambda: store.names(".log"), node.tail)[-1].split("-")
    fields[2] = f"{10 ** 12:020}"
    with store.changed:
        store.put("-".join(fields), b"no segment")
    until(lambda: stores.fill(node, 3) or "which this cluster has not reached" in node.log(), node.tail)


@pytest.mark.slow
def test_bucket_with_object_lock_is_restored_as_of_a_time(cluster):
    server = stores.minio(cluster)
    client = stores.s3_client(server)
    client.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True, CreateBucketConfiguration={"LocationConstraint": "lab"})
    client.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration={
        "ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}})
    sub = {"endpoint": f"http://127.0.0.1:{server.port}", "region": "lab", "bucket": "locked", "path": "a b/db",
           "access_key_id": stores.KEY, "secret_access_key": stores.SECRET}
    path = stores.config(cluster, "b", type="s3", sub=sub, interval="1h", archive_merge_count=5, **{**ARCHIVE, "archive_interval": "10ms"})
    node = backed_up(cluster, path)
    for value in range(2, 300):  # so that the versions need several pages
        stores.fill(node, value)
        time.sleep(0.03)
    node.terminate()
    assert "failed to" not in node.log()
    time.sleep(1)
    before = datetime.datetime.now(datetime.timezone.utc).isoformat()
    time.sleep(1)
    for item in client.list_objects_v2(Bucket="locked")["Contents"]:
        client.put_object(Bucket="locked", Key=item["Key"], Body=b"encrypted")
        client.delete_object(Bucket="locked", Key=item["Key"])
    client.put_object(Bucket="locked", Key="a b/db.archive/not for XML: \x01", Body=b"")
    client.delete_object(Bucket="locked", Key="a b/db.archive/not for XML: \x01")

    assert "-restore-as-of" in restored(cluster, path)
    cluster.node("empty", flags=["-auto-backup", path]).start().exits_with(1, "-restore-as-of")
    plain = cluster.node("plain", flags=["-auto-backup", path, "-auto-restore", path]).start()
    until(lambda: "trying again. If the backup was deleted, see -restore-as-of" in plain.log(), plain.tail)
    assert not plain.ready()
    plain.kill()
    assert cluster.run("backup", "verify", "-restore-as-of", before, path, timeout_s=60)[0] == 0
    assert restored(cluster, path, "-restore-as-of", before) == list(range(1, 300))
    again = cluster.start("again", flags=["-auto-restore", path, "-restore-as-of", before, "-auto-backup", path])
    stores.fill(again, 300)
    back_up(again)
    assert restored(cluster, path) == list(range(1, 301))


# ---- costs ------------------------------------------------------------------------------------------------------------

def test_small_segments_are_merged_and_an_idle_cluster_sends_little(cluster):
    store = MemoryStore(cluster)
    path = configure(cluster, store, archive_merge_count=10, **{**ARCHIVE, "archive_interval": "10ms"})
    node, indexes = backed_up(cluster, path), {}
    while store.counts["segments"] < 60:
        value = len(indexes) + 2
        indexes[value] = write(node, "default", value)
        time.sleep(0.01)
    eventually(lambda: node.status("auto_backups.archive.lag_entries") == 0 and len(store.names(".log")) < 20, lambda: str(store.keys))
    for value in (*random.sample(sorted(indexes), 2), max(indexes)):
        assert restored(cluster, path, "-restore-index", str(indexes[value])) == [1, *map(str, range(2, value + 1))]

    time.sleep(1)
    before = store.counts["requests"]
    time.sleep(1)
    assert store.counts["requests"] - before < 20, "100 rounds would have made 300"
