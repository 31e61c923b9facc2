"""A dropped database is restored by its name (docs/use/dropped-database.md)."""
import os

from integration.databases.test_databases_backup import ARCHIVE, archived, call, configure, objects, populate, state, write
from integration.databases.test_databases_shell import shell


def start(cluster, **keys):
    node = cluster.start(flags=["-auto-backup", configure(cluster, interval="1h", **keys)])
    populate(node)
    assert "up to index" in shell(node, ".backup --now")
    return node


def test_the_last_drop_of_the_name_counts(cluster):
    node = start(cluster, **ARCHIVE)
    call(node, "DELETE", "/a")
    call(node, "PATCH", "/b", {"name": "a"})
    write(node, "a", "last")
    expected = state(node)
    for name in ("a", "empty"):
        call(node, "DELETE", f"/{name}")
    shell(node, ".backup --now")
    call(node, "PUT", "/a", b"SQLite format 3\0" + bytes(4080), 400)  # it is created, and dropped again
    call(node, "POST", "/a/db/restore", {"at": None}, 400)
    shell(node, ".database restore a", ".database restore empty")
    assert state(node) == expected
    for name, status in (("a", 400), ("default", 400), ("b", 404), ("never", 404)):
        call(node, "POST", f"/{name}/db/restore", status=status)


def test_missing_writes_are_reported(cluster):
    node = start(cluster, **ARCHIVE | {"archive_interval": "1h"})
    archived(node)
    before = objects(cluster, "*.log")
    write(node, "a", "last")
    call(node, "DELETE", "/a")
    assert "may not have the drop yet" in call(node, "POST", "/a/db/restore?timeout=1s", status=503).text
    shell(node, ".backup --now")
    for path in objects(cluster, "*.log") - before:
        os.remove(path)
    refusal = call(node, "POST", "/a/db/restore", status=400).text
    assert "gap before the drop" in refusal
    status, _, error = cluster.run("backup", "restore", "-database", "a", node.flags[node.flags.index("-auto-backup") + 1], f"{cluster.root}/out")
    assert status == 1
    assert "gap before the drop" in error
    call(node, "POST", "/a/db/restore", {"at": int(refusal.split()[-1])})
    assert state(node)["a"][0] == ["of a"]


def test_without_the_log_it_returns_as_of_the_last_backup(cluster):
    node = start(cluster)
    expected = state(node)
    shell(node, ".database drop a --yes", ".backup --now", ".database restore a")
    assert state(node) == expected
