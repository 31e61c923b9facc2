"""A dropped database is restored by its name (use/undo.md, "Recover a dropped database")."""
import contextlib
import os
import re
import sqlite3

import pytest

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


BOTH_FORMS = pytest.mark.parametrize("keys", [pytest.param(ARCHIVE, id="log"), pytest.param({}, id="snapshots")])


def created(node, name, value):
    call(node, "PUT", f"/{name}", status=201)
    write(node, name, value)


def trashed(node, name):
    """Returns the body of a request for it."""
    found = {"id": call(node, "GET", f"/{name}").json()["id"]}
    call(node, "PATCH", f"/{name}", {"trash": True})
    return found


def back_up(node):
    assert node.request("POST", "/auto-backup", None, 60).status == 200


def saved(cluster, node, name):
    """Returns the rows that `rqlited backup restore` finds under a name."""
    folder = f"{cluster.root}/out{len(os.listdir(cluster.root))}"
    status, _, error = cluster.run("backup", "restore", "-database", name, node.flags[1], folder)
    assert status == 0, error
    with contextlib.closing(sqlite3.connect(f"{folder}/{name}.sqlite")) as db:
        return [v for v, in db.execute("SELECT v FROM t")]


@BOTH_FORMS
def test_a_database_from_the_trash_counts_as_dropped_when_it_was_removed(cluster, keys):
    node = start(cluster, **keys)
    call(node, "DELETE", "/a")
    back_up(node)
    created(node, "a", "second")
    second, first_b = trashed(node, "a"), trashed(node, "b")
    assert f".database undelete {second['id']}" in call(node, "POST", "/a/db/restore", status=400).text
    created(node, "b", "later")
    back_up(node)
    assert saved(cluster, node, "a") == ["second"]
    call(node, "DELETE", "/b")
    for gone in (second, first_b):
        back_up(node)
        assert node.request("DELETE", "/trash", gone).status == 200
    for value in "xy":  # without the log, these replace all snapshots that have no grace period
        write(node, "c", value)
        back_up(node)
    assert cluster.run("backup", "verify", node.flags[1])[0] == 0
    assert saved(cluster, node, "a") == ["second"]
    shell(node, ".database restore a", ".database restore b")
    assert [state(node)[name][0] for name in "ab"] == [["second"], ["later"]]


@BOTH_FORMS
def test_a_database_that_lives_under_another_name_was_not_dropped(cluster, keys):
    node = start(cluster, **keys)
    expected = state(node)["a"]
    call(node, "DELETE", "/a")
    created(node, "a", "returns")
    returning = trashed(node, "a")
    created(node, "a", "renamed")
    back_up(node)
    assert node.request("POST", "/trash", {**returning, "name": "returned"}).status == 200
    call(node, "PATCH", "/a", {"name": "renamed"})
    shell(node, ".database restore a")
    assert state(node)["a"] == expected


def test_a_gap_after_a_drop_may_hide_a_later_database(cluster):
    node = start(cluster, **ARCHIVE | {"archive_interval": "1h"})
    call(node, "DELETE", "/a")
    back_up(node)
    before = objects(cluster, "*.log")
    created(node, "a", "second")
    call(node, "DELETE", "/a")
    back_up(node)
    node.kill()
    for path in objects(cluster, "*.log") - before:
        os.remove(path)
    status, _, error = cluster.run("backup", "restore", "-database", "a", node.flags[1], f"{cluster.root}/out")
    assert (status, "a later database with this name may be missing" in error) == (1, True), error


def renamed_from_b(node):
    call(node, "PATCH", "/b", {"name": "a"})


def written_after_the_backup(node):
    created(node, "a", "second")


def never_written(node):
    call(node, "PUT", "/a", status=201)
    back_up(node)


@pytest.mark.parametrize("successor", [renamed_from_b, written_after_the_backup, never_written])
def test_an_earlier_database_does_not_stand_in_for_one_that_no_backup_has(cluster, successor):
    node = start(cluster)
    call(node, "DELETE", "/a")
    back_up(node)
    successor(node)
    call(node, "DELETE", "/a")
    for value in "xy":  # these replace all snapshots that have no grace period
        write(node, "default", value)
        back_up(node)
    refusal = call(node, "POST", "/a/db/restore", status=400).text
    call(node, "GET", "/a", status=404)
    flags = re.search(r"`rqlited backup restore (.*) FILE FOLDER`", refusal)[1].split()
    assert cluster.run("backup", "restore", *flags, node.flags[1], f"{cluster.root}/out")[0] == 0
    with contextlib.closing(sqlite3.connect(f"{cluster.root}/out/a.sqlite")) as db:
        assert db.execute("SELECT v FROM t").fetchall() == [("of a",)]


def test_without_the_log_the_result_names_the_database_and_its_backup(cluster):
    node = start(cluster)
    notice = {name: rf"database {name} with the id {call(node, 'GET', f'/{name}').json()['id']}, created at 2\S+Z, as of index \d+ in the backup of 2\S+Z"
              for name in "ab"}
    shell(node, ".database drop a --yes", ".database drop b --yes", ".backup --now")
    assert re.search(notice["a"], cluster.run("backup", "restore", "-database", "a", node.flags[1], f"{cluster.root}/out")[1])
    assert re.search(notice["a"], shell(node, ".database restore a"))
    assert re.search(notice["b"], call(node, "POST", "/b/db/restore").json()["notice"])


def test_a_new_node_names_the_way_to_a_dropped_database(cluster):
    node = start(cluster)
    shell(node, ".database drop a --yes", ".backup --now")
    flags = ["-auto-restore", node.flags[1], "-restore-database", "a"]
    refused = cluster.node("refused", flags=flags).start()
    refused.exits_with(1, "If it was dropped, give -restore-index")
    assert 'older "default"' not in refused.tail()
    index = re.search(r"  a, dropped after index (\d+)", cluster.run("backup", "list", node.flags[1])[1])[1]
    assert state(cluster.start("new", flags=[*flags, "-restore-index", index]))["default"][0] == ["of a"]
