"""Which cluster a backup belongs to, and what a restore takes (reference/backups.md, "Restores" and "The owner of a store")."""
import contextlib
import os
import shutil
import sqlite3
import tempfile

import pytest

from harness import eventually
from harness.recovery import follow_plan
from integration.backup.test_increments import back_up
from integration.databases.test_databases_backup import ARCHIVE, call, configure, objects, state, write


def started(cluster, **keys):
    path = configure(cluster, interval="1h", **keys)
    node = cluster.start("n", flags=["-auto-backup", path])
    call(node, "PUT", "/a", status=201)
    write(node, "default", "first")
    stored(node, "first")
    return node, path


def stored(node, value):
    write(node, "a", value)
    return back_up(node)


def restored(cluster, path, *flags):
    """The rows of the database a according to the tool, or its error."""
    folder = tempfile.mkdtemp(dir=cluster.root)
    status, _, error = cluster.run("backup", "restore", "-quiet", *flags, path, folder)
    if status != 0:
        return error
    with contextlib.closing(sqlite3.connect(f"{folder}/a.sqlite")) as db:
        return [v for v, in db.execute("SELECT v FROM t")]


def age(node):
    return float((node.request("GET", "/metrics").text.partition("\nrqlited_auto_backup_age_seconds ")[2] or "0").split()[0])


@pytest.mark.parametrize("keys", [ARCHIVE, pytest.param({"export": False}, marks=pytest.mark.slow)])
def test_a_copy_that_repeats_terms_and_indexes_begins_a_branch(cluster, keys):
    node, path = started(cluster, **keys)
    node.kill()
    copy = shutil.copytree(node.folder, f"{cluster.root}/copy")
    node.start().wait_ready()
    index = stored(node, "abandoned")
    node.kill()
    node.folder, node.flags = copy, []
    node.start().wait_ready()
    write(node, "a", "real")
    while write(node, "default", "real") <= index:
        pass
    node.kill()
    node.flags = ["-auto-backup", path]
    node.start().wait_ready()
    follow_plan(node, loses=True)
    index = back_up(node)
    assert state(cluster.start("new", flags=["-auto-restore", path])) == state(node)
    assert restored(cluster, path, "-restore-cluster", node.status("store.cluster_id")) == ["first", "abandoned"]
    if keys == ARCHIVE:
        call(node, "PUT", "/past", {"from": "a", "at": str(index)}, 201)
        assert state(node)["past"][0] == ["first", "real"]


@pytest.mark.parametrize("export", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_restore_takes_the_successor(cluster, export):
    node, path = started(cluster, export=export)
    node.kill()
    node.name = "renamed"
    cluster.write_json(f"{node.folder}/raft/peers.json", [{"id": node.name, "address": f"localhost:{node.raft}"}])
    node.start().wait_ready()
    follow_plan(node)
    stored(node, "recovered")
    node.kill()
    new = cluster.start("new", flags=["-auto-restore", path, "-auto-backup", path])
    new.request("POST", "/snapshot?trailing_logs=1")
    new.terminate()
    new.start().wait_ready()
    stored(new, "restored")
    assert restored(cluster, path) == ["first", "recovered", "restored"]
    for manifest in objects(cluster, new.status("store.cluster_id") + "*.manifest"):
        os.remove(manifest)
    assert "manifest is missing" in restored(cluster, path)


def test_a_successor_that_has_ended_in_its_first_snapshot_is_no_problem(cluster):
    def remove(*kinds):
        for name in (name for kind in kinds for name in objects(cluster, f"{successor}*.{kind}")):
            os.remove(name)

    node, path = started(cluster, export=False)
    node.kill()
    new = cluster.start("new", flags=["-auto-restore", path, "-auto-backup", path])
    stored(new, "restored")
    successor = new.status("store.cluster_id")
    new.kill()
    remove("manifest")
    assert cluster.run("backup", "verify", path)[0] == 1
    remove("log", "end")
    status, output = cluster.run("backup", "verify", path)[:2]
    assert status == 0, output
    assert "a snapshot is unfinished" in output


def test_only_a_current_export_replaces_a_lost_image(cluster):
    def images_remove():
        for image in objects(cluster, "?" * 16 + "-0-*.image"):
            os.remove(image)

    node, path = started(cluster)
    images_remove()
    assert state(cluster.start("new", flags=["-auto-restore", path])) == state(node)
    node.kill()
    configure(cluster, interval="1h", export=False)
    node.start().wait_ready()
    write(node, "default", "later")
    back_up(node)
    images_remove()
    assert state(cluster.start("other", flags=["-auto-restore", configure(cluster)]))["default"] == "not restored"


def test_only_the_operator_replaces_a_damaged_export_by_an_older_archive(cluster):
    node, path = started(cluster)
    folder = f"{cluster.root}/store/db.archive"
    older, expected = shutil.copytree(folder, f"{cluster.root}/older"), state(node)
    write(node, "default", "only in the export")
    back_up(node)
    node.kill()
    shutil.rmtree(folder)
    os.rename(older, folder)
    with open(f"{cluster.root}/store/db", "r+b") as export:
        export.write(b"\x1e")
    cluster.node("refused", flags=["-auto-restore", path]).start().exits_with(1, "give -restore-to latest")
    assert state(cluster.start("new", flags=["-auto-restore", path, "-restore-to", "latest"])) == expected


def test_a_restored_cluster_backs_up_to_an_empty_place_without_a_write(cluster):
    _, path = started(cluster)
    other = configure(cluster, "other", interval="1h")
    new = cluster.start("new", flags=["-auto-restore", path, "-auto-backup", other])
    eventually(lambda: os.path.exists(f"{cluster.root}/store/other"), new.tail, 60)
    new.kill()
    new.start().wait_ready()
    back_up(new)
    assert restored(cluster, other) == ["first"]


def test_the_age_is_not_fresh_before_the_first_snapshot(cluster):
    node = cluster.start("n")
    write(node, "default", "x")
    node.kill()
    obstacle = f"{node.folder}/rqlite-backup-temp-image"
    os.makedirs(f"{obstacle}/x")
    node.flags = ["-auto-backup", configure(cluster, interval="1h", export=False)]
    node.start().wait_ready()
    eventually(lambda: "failed to upload" in node.log(), node.tail, 60)
    assert age(node) > 1e9
    shutil.rmtree(obstacle)
    back_up(node)
    assert age(node) < 1800
