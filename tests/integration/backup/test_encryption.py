"""Encrypted backups and archives (reference/backups.md, "Encryption"), in both directions with the program age."""
import gzip
import os
import pathlib
import shutil
import subprocess

import pytest

from harness import eventually, program, stores, wait_leader

VALUE = os.urandom(150_000).hex()  # several chunks, also when it is compressed
ARCHIVE = {"interval": "1h", "archive": True, "archive_interval": "100ms", "archive_retention": "1h"}


class Key:
    def __init__(self, cluster, name):
        self.secret, self.public = f"{cluster.root}/{name}.key", f"{cluster.root}/{name}.pub"
        stores.age_key(self.secret, self.public)

    def encrypt(self, data):
        return subprocess.check_output(["age", "-R", self.public], input=data)

    def decrypt(self, path):
        return subprocess.check_output(["age", "-d", "-i", self.secret, path])


def joined(*paths):
    pathlib.Path(paths[0] + ".all").write_bytes(b"".join(map(stores.read, paths)))
    return paths[0] + ".all"


def config(cluster, **keys):
    return stores.config(cluster, f"c{len(cluster.nodes)}", type="file", sub={"dir": f"{cluster.root}/store", "name": "db"}, **keys)


def restoring(cluster, *flags, **keys):
    return cluster.node(f"r{len(cluster.nodes)}", flags=["-auto-restore", config(cluster, **keys), *flags]).start()


def values(node):
    node.wait_ready()
    return [v for v, in node.rows("SELECT v FROM t")]


def refused(node, message):
    node.exits_with(1, message)
    assert "bootstrap successful" not in node.log()
    assert not [path for path in pathlib.Path(node.folder).iterdir() if path.is_file() and path.stat().st_size > 100]


def archived(node):
    """Waits until the archive has all writes."""
    index = node.status("store.raft")["commit_index"]
    eventually(lambda: any(r["last_index"] >= index for r in node.status()["auto_backups"]["archive"]["ranges"]), node.tail)


@pytest.mark.parametrize("no_compress", [False, True])
def test_backup_and_restore(cluster, no_compress):
    a, b, other = (Key(cluster, name) for name in "abc")
    stored = pathlib.Path(cluster.root, "store/db")
    node = cluster.start(flags=["-auto-backup", config(cluster, interval="50ms", no_compress=no_compress,
                                                       age_recipients_file=joined(a.public, b.public))])
    node.execute("CREATE TABLE t AS SELECT ? AS v", VALUE)
    eventually(stored.exists, node.tail)
    node.kill()
    plain = a.decrypt(stored)
    assert stores.rows_of(plain) == [VALUE]
    assert b.decrypt(stored) == plain
    assert plain.startswith(b"SQLite") == no_compress
    assert values(restoring(cluster, age_identity_file=joined(other.secret, b.secret))) == [VALUE]
    shutil.rmtree(f"{stored}.archive", ignore_errors=True)  # beside a snapshot, a restore refuses the file of another program
    stored.write_bytes(other.encrypt(plain))
    assert values(restoring(cluster, age_identity_file=other.secret)) == [VALUE]


def test_a_backup_that_cannot_be_decrypted_changes_nothing(cluster):
    key, plain = Key(cluster, "a"), gzip.compress(f"CREATE TABLE t AS SELECT '{VALUE}' AS v;".encode())
    good, stored = key.encrypt(plain), pathlib.Path(cluster.root, "store/db")
    stored.parent.mkdir()
    for content, message in [(Key(cluster, "b").encrypt(plain), "encrypted for another key"), (plain, "it is not encrypted"),
                             (good[:100], "header is damaged or truncated"), (good[:184 + 65552], "data is truncated"),
                             (good[:70000] + bytes(16) + good[70016:], "data is damaged after byte 65736")]:
        stored.write_bytes(content)
        refused(restoring(cluster, age_identity_file=key.secret, continue_on_failure=True), message)
    stored.write_bytes(good)
    refused(restoring(cluster), "it is encrypted: set age_identity_file")
    refused(restoring(cluster, age_identity_file=key.public), "line 1 is not a valid X25519 key (AGE-SECRET-KEY-1")


def test_an_archive_that_began_without_encryption(cluster):
    key, folder, latest = Key(cluster, "a"), pathlib.Path(cluster.root, "store/db.archive"), ("-restore-to", "latest")
    node = cluster.start(flags=["-auto-backup", config(cluster, **ARCHIVE)])
    stores.fill(node, "before")
    archived(node)
    node.terminate()
    refused(restoring(cluster, *latest, age_identity_file=key.secret), "it is not encrypted")
    node.flags = ["-auto-backup", config(cluster, age_recipients_file=key.public, **ARCHIVE)]
    node.start().wait_ready()
    eventually(lambda: list(folder.glob("*.manifest.age.*")), node.tail)
    stores.fill(node, VALUE)
    archived(node)
    node.kill()
    assert values(restoring(cluster, *latest, age_identity_file=key.secret)) == ["before", VALUE]
    refused(restoring(cluster, *latest), "it is encrypted: set age_identity_file")

    other = Key(cluster, "b")
    for path in folder.glob("*.age.v?"):
        path.write_bytes(other.encrypt(key.decrypt(path)))
    refused(restoring(cluster, *latest, age_identity_file=key.secret), ".manifest.age.v3: it is encrypted for another key")
    assert values(restoring(cluster, *latest, age_identity_file=other.secret)) == ["before", VALUE]
    for path in list(folder.glob("*.age.v?")):
        path.with_name(path.name.replace(".age", "")).write_bytes(other.decrypt(path))
        path.unlink()
    assert values(restoring(cluster, *latest)) == ["before", VALUE]


def restarted(cluster, node, key, **keys):
    node.terminate()
    node.flags = ["-auto-backup", config(cluster, **keys, **({"age_recipients_file": key.public} if key else {}))]
    node.start().wait_ready()


def test_each_index_can_be_restored_after_changes_of_the_key(cluster):
    a, b, folder = Key(cluster, "a"), Key(cluster, "b"), pathlib.Path(cluster.root, "store/db.archive")
    node, written = cluster.start(), []
    stores.fill(node)
    for number, key in enumerate([None, a, b, None]):
        node.terminate()
        node.flags = []  # a periodic backup could add a snapshot of its own
        node.start().wait_ready()  # adds an entry that precedes the next snapshot
        restarted(cluster, node, key, **ARCHIVE)
        eventually(lambda: len(list(folder.glob("*.manifest*.v?"))) > number, node.tail)
        node.execute("INSERT INTO t VALUES(?)", number)
        written.append(node.status("store.db_applied_index"))
        archived(node)
    listed, = node.status("auto_backups.archive")["ranges"]
    node.kill()
    both = joined(a.secret, b.secret)
    snapshots = sorted(int(path.name.split("-")[2]) for path in folder.glob("*.manifest*"))
    for index in range(listed["first_index"], listed["last_index"] + 1):
        past = restoring(cluster, f"-restore-index={index}", age_identity_file=both, archive_allow_plaintext=True)
        assert values(past) == [number for number, at in enumerate(written) if at <= index]
        if index in written:
            assert ("is not encrypted" in past.log()) == (index in (written[0], written[3]))
        past.kill()
    assert values(restoring(cluster, f"-restore-index={written[2]}", age_identity_file=b.secret)) == [0, 1, 2]
    refused(restoring(cluster, f"-restore-index={written[1]}", age_identity_file=b.secret),
            f"another key; the next snapshot with other keys is at index {snapshots[2]}")
    for index in snapshots[1] - 1, snapshots[3] - 1:  # a plain snapshot, and a plain segment
        refused(restoring(cluster, f"-restore-index={index}", age_identity_file=both), "archive_allow_plaintext")


def test_an_idle_backup_follows_the_key(cluster):
    node, stored = cluster.start(), pathlib.Path(cluster.root, "store/db")
    stores.fill(node, 1)
    for key in None, Key(cluster, "a"), Key(cluster, "b"), None:
        for expected in (1, 0):
            restarted(cluster, node, key, interval="50ms")
            eventually(lambda: node.counter("uploader.num_uploads_ok") + node.counter("uploader.num_uploads_skipped_id"), node.tail)
            assert node.counter("uploader.num_uploads_ok") == expected
        assert stores.rows_of(key.decrypt(stored) if key else stored.read_bytes()) == [1]


def test_a_leader_that_returns_encrypts_the_backup_again(cluster):
    """As in a rolling restart, where a node with the former configuration leads in between."""
    nodes, stored = cluster.three(["-auto-backup", config(cluster, interval="50ms")]), pathlib.Path(cluster.root, "store/db")
    stores.fill(wait_leader(nodes), 1)
    restarted(cluster, nodes[0], Key(cluster, "a"), interval="50ms")

    def has_uploaded(node):
        if (leader := wait_leader(nodes)) is not node:
            leader.request("POST", "/leader?wait=true", {"id": node.name})
        return leader is node and stored.exists() and stored.read_bytes().startswith(b"age-") == (node is nodes[0])
    for node in nodes[0], nodes[1], nodes[0]:
        eventually(lambda: has_uploaded(node), node.tail)


def test_the_history_names_the_segment_that_it_cannot_read(cluster):
    a, b, node = Key(cluster, "a"), Key(cluster, "b"), cluster.start()
    for number, key in enumerate([None, a, b]):
        restarted(cluster, node, key, **ARCHIVE)
        archived(node)
        node.execute(f"CREATE TABLE t{number}(v)")
        archived(node)

    def search():
        page, count = {"next": 1 << 60}, 0
        while "next" in page:
            page = node.request("GET", f"/db/history?match=TABLE+t&before={page['next']}").json()
            count += len(page["commands"])
        return count, page.get("unreadable", "")

    def is_compacted():
        node.request("POST", "/db/execute", ["DROP TABLE IF EXISTS f", "CREATE TABLE f AS SELECT randomblob(3000000)"]).result()
        archived(node)
        node.request("POST", "/snapshot?trailing_logs=1")
        return search()[0] == 0
    eventually(is_compacted, node.tail, 60)
    assert search()[1].endswith(".log.age.v3: it is encrypted: set age_identity_file")
    shell = subprocess.run([program("rqlite"), "-p", str(node.http), "-e", ".commits t0"], capture_output=True, text=True, check=True)
    assert "set age_identity_file" in shell.stderr
    both = joined(a.secret, b.secret)
    for identities, plain, count, reason in (b.secret, False, 1, "another key"), (both, False, 2, "not encrypted"), (both, True, 3, ""):
        restarted(cluster, node, b, age_identity_file=identities, archive_allow_plaintext=plain, **ARCHIVE)
        found, unreadable = search()
        assert found == count
        assert reason in unreadable
        assert bool(reason) == bool(unreadable)
