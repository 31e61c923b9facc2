"""Programs of two releases work together. The next release is that of tests/next. The previous one is in the folder $RQ_PREVIOUS, which
tools/previous-release builds. cluster/test_release_upgrade.py has the clusters of two releases."""
import os
import pathlib
import subprocess
import sys

import pytest

from harness import eventually, fixtures, librqlite, program, recording, wait_leader
from harness.mount import Mount
from integration.formats.test_fixtures import check_backup, check_directory, check_folder, tool
from integration.formats.test_newer_data import NEWER, NEXT, refuses, state

INSERT = "import sqlite3, sys; sqlite3.connect(sys.argv[1], timeout=60).executescript('INSERT INTO t SELECT count(*) FROM t')"


def previous(name):
    return os.path.abspath(os.path.join(os.environ.get("RQ_PREVIOUS") or pytest.skip("RQ_PREVIOUS is not set"), name))


def check_write_through(kind, rqlite, cluster, node):
    """A program that holds a lease reads and writes, with `rqlite mount` or with the library of `rqlite run`."""
    count = len(node.rows("SELECT v FROM t", "linearizable"))
    single = ["--single", "app", "--", sys.executable, "-c", INSERT]
    if kind == "mount":
        mount = Mount(cluster, [node], flags=[*single, f"{cluster.root}/mount/default.db"])
        mount.binary = rqlite
        mount.launch().exits_with(0, "is mounted", 120)
    else:
        path = f"{cluster.root}/app.db"
        subprocess.run([rqlite, "run", "--db", f"{path}={librqlite.urls([node])}", *single, path], check=True, timeout=120, start_new_session=True)
    assert node.rows("SELECT v FROM t", "linearizable")[count:] == [[count]]


def install_next(node):
    node.terminate()
    node.binary = program("rqlited_next")
    node.start().wait_ready()


def confirm(node):
    recording.call(node, "POST", "/cluster-version", {"version": NEXT})


@pytest.mark.fuse
def test_mounts_of_both_releases_work_at_each_stage_of_an_upgrade(cluster):
    node = cluster.start()
    recording.write(node, "default", 0)
    for step, formats in (None, "3-3"), (install_next, "3-3"), (confirm, "3-4"):
        if step:
            step(node)
        for name in "rqlite", "rqlite_next":
            check_write_through("mount", program(name), cluster, node)
        assert node.send("POST", "/db/pages/read", b"\xff", recording.BINARY).text.startswith(f"accepted formats: {formats};")


def test_the_data_of_the_next_release_is_refused_from_the_confirmation_on(cluster):
    root, config = pathlib.Path(cluster.root), fixtures.backup_config(cluster, interval="1h", archive=True)
    node = cluster.start("node", flags=["-on-disk", "-auto-backup", config])

    def back_up(value):
        recording.write(node, "default", value)
        eventually(lambda: node.request("POST", "/auto-backup", None, 60).status == 200, node.tail, 60)

    install_next(node)
    back_up("before")
    tool(cluster, "backup", "restore", config, root / "before")
    check_folder(root / "before", {"default": {"rows": ["before"]}})
    assert not (root / f"node/format.{NEXT}").exists()

    confirm(node)
    eventually((root / f"node/format.{NEXT}").exists, "the marker, without a further write")
    back_up("after")
    node.kill()
    before, node.binary = (state(root / "node"), state(root / "store")), cluster.binary
    node.start().exits_with(1, NEWER)
    refuses(cluster, "data", "verify", node.folder)
    refuses(cluster, "backup", "restore", config, root / "refused")
    assert (state(root / "node"), state(root / "store")) == before
    (root / f"node/format.{NEXT}").unlink()
    refuses(cluster, "data", "verify", node.folder)

    cluster.binary = program("rqlited_next")
    tool(cluster, "backup", "verify", config)
    tool(cluster, "backup", "restore", config, root / "after")
    check_folder(root / "after", {"default": {"rows": ["before", "after"]}})


def test_sqlite_computes_indexed_values_as_in_earlier_releases(cluster):
    """SQLite 3.55 fails this. Before you pin it, solve what internals/sql.md, "The pinned SQLite" describes."""
    node = cluster.start()
    node.execute("PRAGMA rqlite_settings='real_digits=15'")
    node.execute("CREATE TABLE t(lat); INSERT INTO t VALUES(1.0 / 3);"
                 "ALTER TABLE t ADD price TEXT DEFAULT 0.00; ALTER TABLE t ADD flag TEXT DEFAULT TRUE")
    assert node.rows("SELECT 'lat ' || lat, price, flag FROM t") == [["lat 0.333333333333333", "0.00", "1"]]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["run", pytest.param("mount", marks=pytest.mark.fuse)])
@pytest.mark.parametrize("client, server", [(previous, program), (program, previous)], ids=["old client", "old nodes"])
def test_clients_and_nodes_of_the_previous_release(cluster, kind, client, server):
    rqlite, cluster.binary = client("rqlite"), server("rqlited")
    nodes = cluster.three()
    recording.write(wait_leader(nodes), "default", 0)
    for node in nodes:
        check_write_through(kind, rqlite, cluster, node)


@pytest.mark.slow
def test_the_previous_release_reads_what_is_written_before_a_confirmation(cluster):
    cluster.binary = previous("rqlited")
    cluster.start("node", flags=fixtures.NODE_FLAGS).terminate()  # so that the cluster has the version of that release
    cluster.binary = program("rqlited")
    content = recording.stored(cluster)
    cluster.binary = previous("rqlited")
    check_directory(cluster, content)
    check_backup(cluster, content)
