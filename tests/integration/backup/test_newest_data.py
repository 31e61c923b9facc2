"""A restore refuses if the store may have newer data than it would get (reference/backups.md, "Restores")."""
import contextlib
import json
import os
import pathlib
import shutil
import sqlite3
import tempfile

import pytest

from integration.backup.test_increments import back_up
from integration.databases.test_databases_backup import ARCHIVE, call, configure, objects, state, write

TOOL = "tools/convert-old-data"
FUTURE_MS = 4102444800000


def exported_then_archived(cluster):
    """Returns the configuration of a store whose archive has a row that its export lacks, and the state with that row."""
    path = configure(cluster, interval="1h", **ARCHIVE)
    node = cluster.start("n", flags=["-auto-backup", path])
    write(node, "default", "exported")
    back_up(node)
    write(node, "default", "only archived")
    expected = state(node)
    node.terminate()
    return path, expected


def refused(cluster, message, *flags):
    cluster.node(f"refused{len(cluster.nodes)}", flags=["-auto-restore", *flags]).start().exits_with(1, message)


def old_object(cluster, cluster_id, ms, ending):
    old = pathlib.Path(cluster.root, "store/db.archive", f"{cluster_id}-{5:020}-{900:020}-{ms}-2{ending}")
    old.parent.mkdir(exist_ok=True)
    old.touch()
    return old


@pytest.mark.parametrize("ending", [".log", pytest.param("-77.snapshot", marks=pytest.mark.slow), pytest.param("-0badc0de.log.age", marks=pytest.mark.slow)])
def test_an_archive_of_an_old_release_is_not_passed_over(cluster, ending):
    path, expected = exported_then_archived(cluster)
    own = os.path.basename(objects(cluster, "*.manifest").pop())[:16]
    upgraded = old_object(cluster, own, 1790000000000, ending)
    assert state(cluster.start("upgraded", flags=["-auto-restore", path])) == expected
    rolled_back = old_object(cluster, own, FUTURE_MS, ending)
    refused(cluster, TOOL, path)
    upgraded.unlink()
    rolled_back.unlink()

    old_object(cluster, "1" * 16, FUTURE_MS, ending)
    refused(cluster, TOOL, path)
    for tool in (["list", path], ["verify", path], ["restore", path, f"{cluster.root}/out"]):
        status, _, error = cluster.run("backup", *tool)
        assert (status, TOOL in error) == (1, True), error
    assert cluster.run("backup", "restore", "-restore-cluster", own, path, f"{cluster.root}/chosen")[0] == 0

    shutil.rmtree(f"{cluster.root}/store/db.archive")
    old_object(cluster, own, 1790000000000, ending)
    refused(cluster, TOOL, configure(cluster, continue_on_failure=True))
    refused(cluster, TOOL, path, "-restore-database", "default")


def test_an_export_that_has_lost_its_mark_does_not_replace_a_newer_archive(cluster):
    path, expected = exported_then_archived(cluster)
    store = pathlib.Path(cluster.root, "store")
    for mark in (store / "METADATA.json", *store.glob(".db..mark-*")):
        mark.unlink()
    assert state(cluster.start("new", flags=["-auto-restore", path])) == expected


def test_the_operator_chooses_between_the_archive_and_a_foreign_export(cluster):
    path, expected = exported_then_archived(cluster)
    export = pathlib.Path(cluster.root, "store/db")
    export.write_text("CREATE TABLE t(v);")
    refused(cluster, "either may be newer", path)
    export.with_name("METADATA.json").write_text(json.dumps({"id": "7", "name": str(export), "timestamp": 1}))  # as rqlite writes it
    refused(cluster, "either may be newer", path)
    assert "either may be newer" in saved(cluster, path)
    assert state(cluster.start("new", flags=["-auto-restore", path, "-restore-to", "latest"])) == expected


def test_segments_without_their_manifest_show_that_the_export_is_old(cluster):
    path, _ = exported_then_archived(cluster)
    for name in objects(cluster, "*.manifest") | objects(cluster, "*.end"):
        os.remove(name)
    refused(cluster, "the manifest is missing", path)


def saved(cluster, path, *flags):
    """Returns the rows of each database that `rqlited backup restore` saves, or its error."""
    folder = pathlib.Path(tempfile.mkdtemp(dir=cluster.root))
    status, _, error = cluster.run("backup", "restore", *flags, path, str(folder))
    if status != 0:
        assert list(folder.iterdir()) == []
        return error
    rows = {}
    for file in folder.glob("*.sqlite"):
        with contextlib.closing(sqlite3.connect(file)) as db:
            rows[file.stem] = [v for v, in db.execute("SELECT v FROM t")]
    return rows


@pytest.mark.parametrize("keys", [pytest.param(ARCHIVE, id="log"), pytest.param({"no_compress": True}, id="snapshots")])
def test_the_tool_saves_an_export_that_is_newer_than_the_archive(cluster, keys):
    path = configure(cluster, interval="1h", **keys)
    node = cluster.start("n", flags=["-auto-backup", path])
    call(node, "PUT", "/a", status=201)
    write(node, "a", "of a")
    write(node, "default", "archived")
    back_up(node)
    node.terminate()
    store = pathlib.Path(cluster.root, "store")
    older = shutil.copytree(store / "db.archive", f"{cluster.root}/older")
    node.start().wait_ready()
    write(node, "default", "exported")
    back_up(node)
    node.kill()
    shutil.rmtree(store / "db.archive")
    os.rename(older, store / "db.archive")

    assert saved(cluster, path) == {"a": ["of a"], "default": ["archived", "exported"]}
    assert saved(cluster, path, "-database", "default") == {"default": ["archived", "exported"]}
    with open(store / "db", "r+b") as export:
        export.write(b"\x1e")
    assert "give -restore-to latest" in saved(cluster, path)
    assert saved(cluster, path, "-database", "a") == {"a": ["of a"]}
    assert saved(cluster, path, "-restore-to", "latest") == {"a": ["of a"], "default": ["archived"]}
