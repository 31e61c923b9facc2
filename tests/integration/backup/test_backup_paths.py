"""Every kind of backup keeps the path at which mounts show a database (docs/reference/databases.md)."""
import pytest

from integration.databases.test_databases_backup import ARCHIVE, call, configure, write
from integration.databases.test_databases_shell import shell

PATHS = {"a": "x/Ä+", "b": 'y "&'}


def paths(node):
    return {d["name"]: d["path"] for d in call(node, "GET", "").json()["databases"] if "path" in d}


def start(cluster, config):
    """One path is in the first backup. The other one is the only change after that."""
    node = cluster.start(flags=["-auto-backup", config])
    call(node, "PUT", "/a?path=x/%C3%84%2B", status=201)
    call(node, "PUT", "/b", status=201)
    index = write(node, "a", "first")
    shell(node, ".backup --now")
    call(node, "PATCH", "/b?path=y+%22%26", {})
    shell(node, ".backup --now")
    return node, index


@pytest.mark.parametrize("keys", [{}, ARCHIVE], ids=["images", "archive"])
def test_automatic_backups_keep_the_path(cluster, keys):
    config = configure(cluster, interval="1h", **keys)
    node, index = start(cluster, config)
    call(node, "DELETE", "/b")
    shell(node, ".database restore b")
    call(node, "PUT", "/fork", {"from": "a"}, 201)  # a fork is another file
    if keys:
        call(node, "POST", "/a/db/restore", {"at": index})
        call(node, "PUT", "/past", {"from": "a", "at": index}, 201)
    assert paths(node) == PATHS
    shell(node, ".backup --now")
    node.terminate()
    assert paths(cluster.start("new", flags=["-auto-restore", config])) == PATHS


def test_folders_keep_the_path(cluster, tmp_path):
    config = configure(cluster, interval="1h", **ARCHIVE)
    node, _ = start(cluster, config)
    shell(node, f".backup --all {tmp_path}/shell")
    assert node.request("POST", "/snapshot").status < 300
    node.terminate()
    commands = {"all": ["backup", "restore", config], "one": ["backup", "restore", "-database", "b", config], "data": ["data", "export", node.folder]}
    for folder, command in commands.items():
        assert cluster.run(*command, f"{tmp_path}/{folder}")[0] == 0
    node.start().wait_ready()
    assert paths(node) == PATHS
    for folder in ("shell", *commands):
        call(node, "DELETE", "/b")
        shell(node, f".restore --all {tmp_path}/{folder}")
        assert paths(node) == PATHS, folder
