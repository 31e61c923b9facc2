"""A full store, and a full disk during `rqlited backup restore` (use/backups.md, "Keep the private key off the nodes")."""
import contextlib
import os
import pathlib
import subprocess

import pytest

from harness import eventually, stores
from integration.backup.test_increments import back_up
from integration.databases.test_databases_backup import ARCHIVE, archived, call, configure, state, write

pytestmark = pytest.mark.root


def small_disk(cluster, name, size="1m"):
    path = pathlib.Path(cluster.root, name)
    path.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "none", path], check=False).returncode:
        pytest.skip("this user cannot mount a file system")
    cluster.callback(subprocess.run, ["umount", "-l", path], check=True)
    return path


def started(cluster, **keys):
    path = configure(cluster, interval="1h", export=False, **keys)
    node = cluster.start(flags=["-auto-backup", path])
    for name in "ab":
        call(node, "PUT", f"/{name}", status=201)
        write(node, name, "first")
    back_up(node)
    return node, path


def grow(node, blob="randomblob"):
    call(node, "POST", "/a/db/execute", [f"CREATE TABLE large AS SELECT {blob}(1500000) v"])


@pytest.mark.parametrize(("blob", "written"), [("randomblob", ""), ("zeroblob", "ab"), ("zeroblob", "ba")])
def test_a_restore_saves_the_databases_that_fit(cluster, blob, written):
    folder = small_disk(cluster, "out")
    node, path = started(cluster, **ARCHIVE)
    grow(node, blob)
    back_up(node)
    for name in written:
        write(node, name, "in the log")
    archived(node)
    status, _, error = cluster.run("backup", "restore", path, folder)
    assert status == 1
    assert "the database a is not restored: the local disk" in error
    assert sorted(os.listdir(folder)) == ["b.sqlite", "databases.json", "default.sqlite"]
    assert stores.rows_of((folder / "b.sqlite").read_bytes()) == state(node)["b"][0]


def test_the_last_upload_of_a_database_that_outgrew_the_store_is_restored(cluster):
    def restore_check(name, *flags):
        folder = pathlib.Path(cluster.root, name)
        status, _, error = cluster.run("backup", "restore", *flags, path, folder)
        assert status == 1
        assert "the database a is restored from an older copy" in error
        assert stores.rows_of((folder / "a.sqlite").read_bytes()) == ["first"]

    small_disk(cluster, "store")
    node, path = started(cluster)
    grow(node)
    for _ in range(2):  # the second attempt skips the database
        assert node.request("POST", "/auto-backup", None, 60).status == 500
    assert node.status("auto_backups.restorable_index") > 0
    restore_check("all")
    call(node, "DELETE", "/a")
    back_up(node)
    restore_check("dropped", "-database", "a")
    call(node, "POST", "/a/db/restore")
    assert state(node)["a"][0] == ["first"]


def test_the_retention_makes_room_in_a_full_store(cluster):
    store = small_disk(cluster, "store")
    node, path = started(cluster, **ARCHIVE)
    for _ in range(3):
        node.execute("DROP TABLE IF EXISTS t; CREATE TABLE t AS SELECT randomblob(50000) v")
        back_up(node)
    node.terminate()
    with contextlib.suppress(OSError):
        (store / "other").write_bytes(bytes(1 << 20))
    configure(cluster, interval="1h", export=False, **ARCHIVE | {"archive_retention": "1s", "archive_snapshot_interval": "1s"})
    node.start().wait_ready()
    eventually(lambda: node.request("POST", "/auto-backup", None, 60).status == 200, node.tail, 30)
    node.terminate()
    assert cluster.run("backup", "verify", path)[0] == 0
