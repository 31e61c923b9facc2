"""What a cluster has stored is restored as it was, and one bad database does not take the others with it
(internals/backups.md, "What was stored is restored")."""
import contextlib
import errno
import gzip
import os
import pathlib
import sqlite3
import subprocess

import pytest

from harness import eventually, librqlite, stores
from harness import pages as page_protocol
from harness.mount import Mount
from harness.node import program
from integration.databases.test_databases_backup import (
    ARCHIVE,
    NOT_RESTORED,
    archived,
    backed_up,
    call,
    configure,
    lose_files,
    objects,
    populate,
    rounds_fail,
    state,
    write,
)
from integration.databases.test_databases_load import rows

# The index keeps the entries of the column that had that name. The leader does not notice that, because no row changes.
STALE_INDEX = """CREATE TABLE s(a, b); CREATE INDEX i ON s(a); INSERT INTO s VALUES(1, 2); PRAGMA writable_schema=ON;
                 UPDATE sqlite_schema SET sql='CREATE TABLE s(b, a)' WHERE name='s';"""


def damage(node, name):
    """Lets a program commit an index that does not match its table."""
    with contextlib.closing(librqlite.connect(librqlite.urls([node], name))) as db:
        db.executescript(STALE_INDEX + "PRAGMA schema_version=100")


def findings(node, name):
    return rows(node, name, "PRAGMA integrity_check")


def flip(path):
    content = bytearray(pathlib.Path(path).read_bytes())
    content[len(content) // 2] ^= 1
    with open(path, "r+b") as f:
        f.write(content)


def image_of(cluster, node, name):
    number = call(node, "GET", f"/{name}").json()["id"]
    path, = (p for p in objects(cluster, "*.image") if int(os.path.basename(p).split("-")[1]) == number)
    return path


def with_images(cluster, **keys):
    """Returns a node whose databases are older than its archive, and the file of -auto-backup."""
    path = configure(cluster, **ARCHIVE, **keys)
    node = cluster.start("n")
    populate(node)
    write(node, "default", "of default")
    node.kill()
    node.flags = ["-auto-backup", path]
    node.start().wait_ready()
    archived(node)
    backed_up(node)
    return node, path


def test_databases_that_fail_integrity_check_are_restored_on_every_route(cluster):
    path = configure(cluster, **ARCHIVE)
    node = cluster.start("n", flags=["-auto-backup", path])
    archived(node)
    populate(node)
    for name in "default", "a":
        damage(node, name)
    index, expected, found = write(node, "default", "x"), state(node), findings(node, "a")
    assert found != [["ok"]]
    archived(node)
    backed_up(node)
    for number, flags in enumerate([[], ["-restore-to", "latest"]]):
        new = cluster.start(f"new{number}", flags=["-auto-restore", path, *flags])
        assert state(new) == expected
        assert [findings(new, name) for name in ("default", "a")] == [found] * 2
    assert findings(cluster.start("one", flags=["-auto-restore", path, "-restore-database", "a"]), "default") == found
    for name in "default", "a":
        call(node, "POST", f"/{name}/db/restore", {"at": index})
    call(node, "PUT", "/fork", {"from": "a"}, 201)
    call(node, "PUT", "/past", {"from": "default", "at": index}, 201)
    assert [findings(node, name) for name in ("default", "a", "fork", "past")] == [found] * 4


def newest_export(cluster):
    """A restore that names an export with a time reads that file, whoever has changed it."""
    return max(pathlib.Path(cluster.root, "store").glob("*_db"))


def test_a_replaced_file_of_default_does_not_make_the_others_foreign(cluster):
    path = configure(cluster, no_compress=True, timestamp=True)
    node = cluster.start("n", flags=["-auto-backup", path])
    populate(node)
    damage(node, "a")
    write(node, "default", "x")
    backed_up(node)
    expected = state(node)
    node.kill()
    stored = newest_export(cluster)
    with contextlib.closing(sqlite3.connect(stored)) as db:
        db.execute("CREATE TABLE repaired(v)")
    assert state(cluster.start("new", flags=["-auto-restore", configure(cluster, stored.name)])) == expected


def test_a_copied_backup_is_restored_as_it_was(cluster):
    node, store = cluster.start("n", flags=["-auto-backup", configure(cluster)]), pathlib.Path(cluster.root, "store")
    damage(node, "default")
    backed_up(node)
    (store / "copy").write_bytes((store / "db").read_bytes())
    new = cluster.start("new", flags=["-auto-restore", configure(cluster, "copy")])
    assert findings(new, "default") == findings(node, "default")


def test_a_database_above_its_limit_is_restored(cluster):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster, interval="1h", **ARCHIVE)])
    archived(node)
    populate(node)
    write(node, "a", "x" * 100000)
    call(node, "PATCH", "/a", {"limits": {"size": 10000}})
    index, expected = write(node, "b", "x"), state(node)
    archived(node)
    call(node, "POST", "/a/db/restore", {"at": index})
    call(node, "DELETE", "/a")
    call(node, "POST", "/a/db/restore", {"at": index})
    assert state(node) == expected
    call(node, "PUT", "/same", {"from": "a", "limits": {"size": 10000}}, 201)
    call(node, "PUT", "/other", {"from": "a", "limits": {"size": 20000}}, 413)


@pytest.mark.parametrize("flags", [[], ["-restore-to", "latest"]])
def test_a_database_without_an_intact_image_stays_unavailable(cluster, flags):
    node, path = with_images(cluster)
    expected, content = state(node), call(node, "GET", "/b/db/backup").body
    flipped, missing = (image_of(cluster, node, name) for name in "ab")
    node.kill()
    flip(flipped)
    os.remove(missing)

    new = cluster.start("new", flags=["-auto-restore", path, "-auto-backup", path, *flags])
    assert state(new) == {**expected, "a": NOT_RESTORED, "b": NOT_RESTORED}
    assert "the database a is not restored" in new.log()
    assert "could not be restored" in call(new, "POST", "/a/db/execute", ["CREATE TABLE u(v)"], 503).text
    call(new, "POST", "/a/db/execute?queue", ["CREATE TABLE u(v)"], 503)
    assert page_protocol.result(page_protocol.send(new, page_protocol.SYNC, database="a")) == page_protocol.NOT_RESTORED
    call(new, "POST", "/a/db/load", content[:5000], 500)
    call(new, "POST", "/b/db/load", content)
    assert state(new) == {**expected, "a": NOT_RESTORED}
    backed_up(new)
    assert state(cluster.start("third", flags=["-auto-restore", path])) == state(new)
    eventually(lambda: "the database a is unavailable" in cluster.nodes[-1].log(), cluster.nodes[-1].tail)

    flip(flipped)  # the successor has left it in the store
    former = ["-restore-cluster", os.path.basename(flipped)[:16], "-restore-database", "a", *flags]
    assert state(cluster.start("one", flags=["-auto-restore", path, *former])) == {"default": (["of a"], {})}


@pytest.mark.parametrize("flags", [[], ["-restore-to", "latest"]])
def test_a_damaged_copy_of_default_leaves_the_others(cluster, flags):
    node, path = with_images(cluster)
    expected, content = state(node), call(node, "GET", "/default/db/backup").body
    node.kill()
    for stored in [os.path.join(cluster.root, "store", "db"), *objects(cluster, "?" * 16 + "-0-*.image*")]:
        flip(stored)
    new = cluster.start("new", flags=["-auto-restore", path, "-auto-backup", path, *flags])
    new.kill()
    new.start().wait_ready()
    assert state(new) == {**expected, "default": NOT_RESTORED}
    assert "could not be restored" in call(new, "POST", "/default/db/query", ["SELECT 1"], 503).text
    call(new, "POST", "/default/db/execute?queue", ["CREATE TABLE u(v)"], 503)
    call(new, "POST", "/default/db/load", content)
    assert state(new) == expected
    eventually(lambda: "is not replaced" in new.log(), new.tail, 60)


def test_the_archive_replaces_a_damaged_export(cluster):
    node, path = with_images(cluster)
    expected = state(node)
    node.kill()
    flip(os.path.join(cluster.root, "store", "db"))
    new = cluster.start("new", flags=["-auto-restore", path])
    assert state(new) == expected
    assert "[WARN] the export " in new.log()


def test_a_damaged_header_of_age_concerns_only_default(cluster):
    key = os.path.join(cluster.root, "key")
    stores.age_key(key, key + ".pub")
    node, path = with_images(cluster, age_recipients_file=key + ".pub", age_identity_file=key)
    expected = {**state(node), "default": NOT_RESTORED}
    node.kill()
    for at, flags in (50, []), (51, ["-restore-to", "latest"]), (3, ["-restore-to", "latest"]):  # the key share; the magic
        for stored in map(pathlib.Path, [os.path.join(cluster.root, "store", "db"), *objects(cluster, "?" * 16 + "-0-*.image*")]):
            content = stored.read_bytes()
            stored.write_bytes(content[:at] + (b"B" if content[at] == ord("A") else b"A") + content[at + 1:])
        assert state(cluster.start(f"new{at}", flags=["-auto-restore", path, *flags])) == expected


def make_file(path, sql):
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.create_collation("own", lambda a, b: (a > b) - (a < b))
        db.executescript(sql)
    return path.read_bytes()


def test_a_database_that_cannot_be_vacuumed_is_backed_up(cluster, tmp_path):
    path = configure(cluster, vacuum=True)
    node = cluster.start("n", flags=["-auto-backup", path])
    call(node, "POST", "/default/db/load", make_file(tmp_path / "f", "CREATE TABLE o(a UNIQUE COLLATE own); INSERT INTO o VALUES('a')"))
    populate(node)
    backed_up(node)
    assert "copied without vacuum" in node.log()
    assert state(cluster.start("new", flags=["-auto-restore", path])) == state(node)


def test_an_unreadable_database_does_not_stop_the_backup_after_a_change_of_keys(cluster):
    key = os.path.join(cluster.root, "key")
    stores.age_key(key, key + ".pub")
    node = cluster.start("n", flags=["-auto-backup", configure(cluster)])
    populate(node)
    backed_up(node)
    expected = state(node)
    path = configure(cluster, age_recipients_file=key + ".pub", age_identity_file=key, archive_allow_plaintext=True)
    lose_files(node, ["a"], ["-auto-backup", path])
    write(node, "b", "later")
    expected["b"][0].append("later")
    rounds_fail(node, "the database a: cannot read")
    node.kill()
    assert state(cluster.start("new", flags=["-auto-restore", path])) == expected


def test_a_load_can_be_told_to_accept_a_damaged_file(cluster, tmp_path):
    node = cluster.start()
    content = make_file(tmp_path / "f", STALE_INDEX)
    assert "no_integrity_check" in call(node, "POST", "/default/db/load", content, 500).text
    call(node, "POST", "/default/db/load?no_integrity_check", content.replace(b"CREATE TABLE", b"CREATE CHAIR"), 500)
    call(node, "PUT", "/a?no_integrity_check", content, 201)
    subprocess.run([program("rqlite"), "-p", str(node.http), "-e", f".restore --no-integrity-check {tmp_path}/f"], check=True, timeout=60)
    assert [rows(node, name, "SELECT * FROM s") for name in ("default", "a")] == [[[1, 2]]] * 2
    node.execute("REINDEX")
    assert findings(node, "default") == [["ok"]]


def restore_with_unreadable_schema(cluster, pack):
    path = configure(cluster, no_compress=True, timestamp=True)
    node = cluster.start("n", flags=["-auto-backup", path])
    populate(node)
    write(node, "default", "x")
    backed_up(node)
    node.kill()
    stored = newest_export(cluster)
    stored.write_bytes(pack(stored.read_bytes().replace(b"CREATE TABLE", b"CREATE CHAIR")))
    return cluster.start("new", flags=["-auto-restore", configure(cluster, stored.name)])


def test_a_changed_file_without_a_checksum_is_not_restored(cluster):
    new = restore_with_unreadable_schema(cluster, bytes)
    assert "the database default is not restored" in new.log()
    assert rows(new, "a", "SELECT v FROM t") == [["of a"]]


def test_a_stored_schema_that_sqlite_cannot_read_is_restored(cluster):
    """Another version of SQLite may have accepted it."""
    new = restore_with_unreadable_schema(cluster, gzip.compress)
    assert rows(new, "a", "SELECT v FROM t") == [["of a"]]
    call(new, "PUT", "/fork", {"from": "default"}, 201)
    assert b"CREATE CHAIR" in call(new, "GET", "/fork/db/backup").body


@pytest.mark.fuse
def test_a_mount_does_not_wait_for_a_database_that_is_not_restored(cluster):
    node, path = with_images(cluster)
    content = call(node, "GET", "/a/db/backup").body
    image = image_of(cluster, node, "a")
    node.kill()
    os.remove(image)
    new = cluster.start("new", flags=["-auto-restore", path])
    mount = Mount(cluster, [new], flags=["--timeout", "10m"]).start()

    def read():
        return subprocess.run(["head", "-c", "6", mount.path / "a.db"], capture_output=True, text=True, timeout=30, check=False)

    assert os.strerror(errno.EIO) in read().stderr
    assert "could not be restored" in mount.log()
    call(new, "POST", "/a/db/load", content)
    assert read().stdout == "SQLite"
