"""Tests the entry point of the container with a stub for rqlited that prints its arguments."""
import os
import subprocess

import pytest

from harness import ROOT

pytestmark = pytest.mark.quick


ENTRY = os.path.join(ROOT, "tools", "deploy", "docker-entrypoint.sh")


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "rqlited").write_text('#!/bin/sh\nfor a in "$@"; do printf "%s\\n" "$a"; done\n')
    (tmp_path / "rqlited").chmod(0o755)
    return str(tmp_path)


def called(folder, *arguments, **environment):
    done = subprocess.run([ENTRY, *arguments], capture_output=True, text=True, timeout=30,
                          env={"PATH": folder + ":/usr/bin:/bin", **environment})
    return done.returncode, done.stdout.splitlines(), done.stderr


def test_defaults(folder):
    """D10.1"""
    host = subprocess.run(["hostname"], capture_output=True, text=True).stdout.strip()
    for arguments in ((), ("run",)):
        code, got, _ = called(folder, *arguments)
        names = [g.split("=")[0] for g in got]
        assert code == 0, f"{arguments}: {got}"
        assert names == ["-http-addr", "-http-adv-addr", "-raft-addr", "-raft-adv-addr", "-node-id", "/rqlite/file/data"], f"{arguments}: {got}"
        assert got[0] == "-http-addr=0.0.0.0:4001", got
        assert got[2] == "-raft-addr=0.0.0.0:4002", got
        assert got[4] == f"-node-id={host}", got


def test_flags(folder):
    """D10.2 D10.3"""
    code, got, _ = called(folder, "-node-id", "x", "-http-addr", "0.0.0.0:9001")
    assert code == 0, got
    assert got[-5:] == ["-node-id", "x", "-http-addr", "0.0.0.0:9001", "/rqlite/file/data"], got
    assert not any(g.startswith(("-node-id=", "-http-addr=")) for g in got), got
    plain, moved = called(folder)[1], called(folder, DATA_DIR="/d")[1]
    assert moved[:-1] == plain[:-1], moved
    assert moved[-1] == "/d", moved
    code, got, _ = called(folder, '-disco-config={"name":"a b"}', "-http-adv-addr=h:1", DATA_DIR="/d", ENABLE_FK="1",
                          RAFT_ADV_ADDR="r:2", NODE_ID="n 1")
    assert got[-3:] == ['-disco-config={"name":"a b"}', "-http-adv-addr=h:1", "/d"], got
    assert "-fk" in got, got
    assert "-raft-adv-addr=r:2" in got, got
    assert "-node-id=n 1" in got, got
    assert "-fk" in called(folder, "-fk-rebuild-prefix=new_", ENABLE_FK="1")[1]


def test_others(folder):
    """D10.4"""
    code, got, _ = called(folder, "sh", "-c", "echo a shell")
    assert code == 0, got
    assert got == ["a shell"], got
    code, got, message = called(folder, "-extensions-path", "/x", SQLITE_EXTENSIONS="icu")
    assert code == 1, message
    assert not got, message
    assert message == "Setting both -extensions-path and SQLITE_EXTENSIONS is not allowed\n", message
    code, got, message = called(folder, SQLITE_EXTENSIONS="icu")
    assert code == 1, message
    assert not got, message
    assert message == "SQLite extension icu does not exist\n", message
    code, got, _ = called(folder, CUSTOM_SQLITE_EXTENSIONS_PATH="/a,/b")
    assert code == 0, got
    assert "-extensions-path=/a,/b" in got, got
