"""Other users cannot read the data that the node and the shell store, unless the operator has allowed it."""
import os
import pathlib
import subprocess

import pytest

from harness import fixtures, program, recording


@pytest.fixture(autouse=True)
def usual_umask():
    former = os.umask(0o022)
    yield
    os.umask(former)


def mode_of(path):
    return os.stat(path).st_mode & 0o777


def open_to_others(folder):
    return [str(path) for path in pathlib.Path(folder).rglob("*") if mode_of(path) & 0o077]


def shell(node, folder, *commands):
    subprocess.run([program("rqlite"), "-p", str(node.http), "--no-history"], input="\n".join(commands), cwd=folder, text=True, check=True, timeout=60)


@pytest.mark.parametrize("flags", [[], ["-on-disk"], ["-on-disk", "-on-disk-path", "{}/elsewhere.sqlite"]], ids=["memory", "disk", "path"])
def test_new_files_are_private(cluster, flags):
    root = pathlib.Path(cluster.root)
    for folder in "node", "shell", "other":
        (root / folder).mkdir()
    config = fixtures.backup_config(cluster, interval="1h", archive=True)
    node = cluster.start("node", flags=[*(flag.format(root / "other") for flag in flags), "-auto-backup", config])
    recording.call(node, "PUT", "/databases/shop")
    for name in "default", "shop":
        recording.write(node, name, "secret")
    recording.call(node, "POST", "/snapshot")
    recording.call(node, "POST", "/auto-backup")
    shell(node, root / "shell", ".log log", ".backup --all folder", ".use shop", ".backup backup", ".dump dump", ".export t.csv SELECT * FROM t",
          ".sysdump status", ".output output", "SELECT * FROM t;")
    assert len(os.listdir(root / "shell")) == 7
    assert [path for folder in ("node", "shell", "other", "store") for path in open_to_others(root / folder)] == []


def test_the_shell_keeps_the_mode_and_the_link_of_a_file(cluster, tmp_path):
    node = cluster.start()
    for name, mode in ("private", 0o600), ("shared", 0o640):
        (tmp_path / name).touch(mode)
        (tmp_path / f"{name}-link").symlink_to(name)
        shell(node, tmp_path, f".backup {name}", f".dump {name}-link")
        assert mode_of(tmp_path / name) == mode
        assert (tmp_path / name).read_text().endswith("COMMIT;\n")


def test_the_database_file_keeps_its_mode_when_it_is_replaced(cluster):
    node = cluster.start(flags=["-on-disk"])
    path = pathlib.Path(node.folder, "db.sqlite")
    recording.write(node, "default", "secret")
    backup = node.request("GET", "/db/backup").body
    node.terminate()
    path.chmod(0o440)
    node.start().wait_ready()
    for target, body, kind in [("/db/load", backup, "application/octet-stream"), ("/boot", backup, "application/octet-stream"),
                               ("/db/execute?online", b'["CREATE INDEX i ON t(v)"]', "application/json")]:
        with path.open() as former:
            assert node.send("POST", target, body, kind, 60).status == 200
            assert not os.path.samestat(os.fstat(former.fileno()), path.stat())
        assert [mode_of(f"{path}{suffix}") for suffix in ("", "-wal", "-shm")] == [0o440] * 3, target
