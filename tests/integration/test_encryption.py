"""Encrypted backups and archives (docs/spec/operations.md §1.7), in both directions with the program age."""
import gzip
import os
import pathlib
import subprocess

import pytest

from harness import eventually, stores

VALUE = os.urandom(150_000).hex()  # several chunks, also when it is compressed
ARCHIVE = {"interval": "1h", "archive": True, "archive_interval": "100ms", "archive_retention": "1h"}


class Key:
    def __init__(self, cluster, name):
        self.secret, self.public = f"{cluster.root}/{name}.key", f"{cluster.root}/{name}.pub"
        subprocess.run(["age-keygen", "-o", self.secret], check=True)
        subprocess.run(["age-keygen", "-y", "-o", self.public, self.secret], check=True)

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
    assert not [path for path in pathlib.Path(node.folder).rglob("*") if path.is_file() and path.stat().st_size > 100]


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
    assert stores.rows_of(plain) == [VALUE] and b.decrypt(stored) == plain and plain.startswith(b"SQLite") == no_compress
    assert values(restoring(cluster, age_identity_file=joined(other.secret, b.secret))) == [VALUE]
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
    refused(restoring(cluster, age_identity_file=key.public), "line 1 is not a valid key that begins with AGE-SECRET-KEY-1")


def test_an_archive_that_began_without_encryption(cluster):
    key, folder, latest = Key(cluster, "a"), pathlib.Path(cluster.root, "store/db.archive"), ("-restore-to", "latest")
    node = cluster.start(flags=["-auto-backup", config(cluster, **ARCHIVE)])
    stores.fill(node, "before")
    archived(node)
    node.terminate()
    refused(restoring(cluster, *latest, age_identity_file=key.secret), "it is not encrypted")
    node.flags = ["-auto-backup", config(cluster, age_recipients_file=key.public, **ARCHIVE)]
    node.start().wait_ready()
    eventually(lambda: list(folder.glob("*.snapshot.age")), node.tail)
    stores.fill(node, VALUE)
    archived(node)
    node.kill()
    assert values(restoring(cluster, *latest, age_identity_file=key.secret)) == ["before", VALUE]
    refused(restoring(cluster, *latest), "it is encrypted: set age_identity_file")

    other = Key(cluster, "b")
    for path in folder.glob("*.age"):
        path.write_bytes(other.encrypt(key.decrypt(path)))
    refused(restoring(cluster, *latest, age_identity_file=key.secret), ".snapshot.age: it is encrypted for another key")
    assert values(restoring(cluster, *latest, age_identity_file=other.secret)) == ["before", VALUE]
    for path in list(folder.glob("*.age")):
        path.with_suffix("").write_bytes(other.decrypt(path))
        path.unlink()
    assert values(restoring(cluster, *latest)) == ["before", VALUE]
