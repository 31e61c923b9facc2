"""Data of a newer release is refused and stays as it is, but a flipped bit in a version is damage (docs/internals/formats.md)."""
import json
import pathlib
import struct
import subprocess

import pytest

from harness import eventually, fixtures, pages, program, recording
from harness.checksum import crc32c
from harness.mount import Mount

NEWER = "was written by a newer release"
NEXT = fixtures.numbers()["version.h CLUSTER_VERSION_MAX"] + 1


@pytest.fixture
def root(cluster):
    fixtures.unpack(cluster, fixtures.releases()[-1])
    return pathlib.Path(cluster.root)


def state(folder):
    """All names and bytes, and the times of the last changes."""
    return {path: (path.stat().st_ctime_ns, path.is_file() and path.read_bytes()) for path in folder.rglob("*")}


def refuses(cluster, *arguments):
    status, out, err = cluster.run(*arguments, timeout_s=120)
    assert status == 1, out + err
    assert NEWER in out + err, out + err
    assert "damage" not in out + err, out + err


def test_a_marked_directory_is_not_touched(cluster, root):
    folder = root / "node"
    (folder / f"format.{NEXT}").touch()
    (folder / "raft/hard.a").write_bytes(b"a start would repair this copy")
    (folder / "raft/peers.json").write_text('[{"id": "node", "address": "localhost:1"}]')
    before = state(folder)
    for flags in fixtures.NODE_FLAGS, ["-auto-restore", fixtures.backup_config(cluster)]:
        cluster.node("node", flags=flags).start().exits_with(1, NEWER)
    for arguments in ["inspect", folder], ["verify", folder], ["export", folder, root / "exported"]:
        refuses(cluster, "data", *arguments)
    assert state(folder) == before


def seal_sector(data):
    struct.pack_into("<I", data, 12, crc32c(data[:12] + data[16:512]))


def seal_journal(data):
    data[:8] = b"rqimgcut"  # a finished snapshot has erased it
    seal_sector(data)


def seal_state(data):
    struct.pack_into("<I", data, 76, crc32c(data[512:512 + struct.unpack_from("<I", data, 72)[0]]))
    seal_sector(data)


def seal_catalog(data):
    magic, length = struct.unpack_from("<I20xQ", data)
    struct.pack_into("<I", data, 4, crc32c(data[8:48 + length], magic))


# name: files, offset of their version, how their checksum is computed
HEADS = {
    "hard state": ("raft/hard.b", 8, seal_sector),
    "segment": ("raft/*.seg", 8, seal_sector),
    "catalog": ("databases/catalog.b", 3, seal_catalog),
    "record": ("snapshot/record.b", 8, seal_sector),
    "journal": ("snapshot/journal", 8, seal_journal),
    "state of the node": ("snapshot/record.?", 515, seal_state),
    "state of the database": ("snapshot/record.?", 535, seal_state),
}


def raise_version(path, offset, seal=None):
    data = bytearray(path.read_bytes())
    data[offset] |= 64
    if seal:
        seal(data)
    path.write_bytes(data)
    return data


@pytest.mark.parametrize("head", HEADS)
def test_a_newer_file_is_refused_even_without_the_marker(cluster, root, head):
    files, offset, seal = HEADS[head]
    changed = {path: raise_version(path, offset, seal) for path in (root / "node").glob(files)}
    refuses(cluster, "data", "verify", root / "node")
    cluster.node("node", flags=fixtures.NODE_FLAGS).start().exits_with(1, NEWER)
    start = 512 if seal is seal_state else 0  # the head of such a record is not newer, and gets the inode of the unpacked file
    assert all(path.read_bytes()[start:] == data[start:] for path, data in changed.items())


def test_a_flipped_bit_in_a_version_is_damage(cluster, root):
    for files, offset, _ in map(HEADS.get, ["hard state", "catalog", "record"]):
        raise_version(root / "node" / files, offset)
    node = cluster.start("node", flags=fixtures.NODE_FLAGS)
    assert fixtures.databases(node) == json.loads((fixtures.releases()[-1] / "content.json").read_text())["databases"]
    node.kill()
    raise_version(min(root.glob("node/raft/*.seg")), 8)
    node.start().exits_with(1, "bad segment head")
    raise_version(min(root.glob("store/db.archive/[!.]*.image*")), 8)
    status, out, err = cluster.run("backup", "verify", fixtures.backup_config(cluster), timeout_s=120)
    assert status == 1
    assert "it is damaged" in out + err
    assert NEWER not in out + err


def test_a_newer_backup_is_neither_restored_nor_pruned_nor_replaced(cluster, root):
    folder = root / "store"
    (folder / f"db.archive/0123456789abcdef-any-fields.any-kind.v{NEXT}").write_text("unknown")
    before, config = state(folder), fixtures.backup_config(cluster, interval="50ms", archive_retention="1s")
    for arguments in ["list", config], ["verify", config], ["restore", config, root / "restored"]:
        refuses(cluster, "backup", *arguments)
    cluster.node("new", flags=["-auto-restore", config]).start().exits_with(1, NEWER)
    node = cluster.start("node", flags=[*fixtures.NODE_FLAGS, "-auto-backup", config])
    for value in range(3):
        recording.write(node, "default", value)
        eventually(lambda: NEWER in node.request("POST", "/auto-backup", None, 60).text, node.tail)
    node.terminate()
    assert state(folder) == before


def test_a_newer_backup_is_no_reason_to_start_without_data(cluster, root):
    (root / f"store/db.archive/0123456789abcdef-any-fields.any-kind.v{NEXT}").write_text("unknown")
    config = fixtures.backup_config(cluster, continue_on_failure=True)
    cluster.node("new", flags=["-auto-restore", config]).start().exits_with(1, NEWER)


def test_a_newer_record_in_a_backup_is_no_damage(cluster, root):
    def seal(data):
        struct.pack_into("<I", data, 0, crc32c(data[4:11 + struct.unpack_from("<I", data, 4)[0]]))

    for path in root.glob("store/db.archive/[!.]*.image*"):
        raise_version(path, 8, seal)
    refuses(cluster, "backup", "verify", fixtures.backup_config(cluster))


def test_the_shell_refuses_a_newer_folder_of_databases(cluster):
    node = cluster.start()
    pathlib.Path(cluster.root, "databases.json").write_text(json.dumps({"format": 2, "databases": []}))
    done = subprocess.run([program("rqlite"), "-p", str(node.http)], input=f".restore --all {cluster.root}\n", capture_output=True, text=True,
                          timeout=60, check=False)
    assert NEWER in done.stdout + done.stderr


@pytest.mark.fuse
def test_a_mount_leaves_newer_replicas(cluster, root):
    (root / "replicas/format.2").touch()
    before = state(root / "replicas")
    Mount(cluster, [cluster.node("stopped")], flags=["--state", root / "replicas"]).launch().exits_with(125, NEWER)
    assert state(root / "replicas") == before


def test_a_node_tells_clients_its_formats(cluster):
    node = cluster.start()
    for path, oldest in ("/db/pages/read", pages.FORMAT), ("/db/pages/write", pages.FORMAT), ("/leases/app", 1):
        for number, advice in (oldest - 1, "upgrade the mount"), (200, "upgrade all nodes"):
            response = node.send("POST", path, bytes([number]), recording.BINARY)
            assert response.status == 400
            assert response.text.startswith(f"accepted formats: {oldest}-")
            assert advice in response.text
