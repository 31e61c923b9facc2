"""`.backup --all` and `.restore --all` (use/import.md, "All databases at once")."""
import contextlib
import os
import pathlib
import sqlite3

import pytest

from harness.fake_node import FakeNode, Reply
from integration.databases.test_databases_backup import call, populate, state, write
from integration.databases.test_databases_shell import output, shell, start


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def everything(node):
    return {name: (content, call(node, "GET", f"/{name}").json()["settings"]) for name, content in state(node).items()}


def test_round_trip(cluster):
    old = cluster.start("old")
    assert "successfully" in shell(old, ".backup one")
    assert "X-Rqlite-Warning" not in old.request("GET", "/db/backup").headers
    populate(old)
    for path in "/db/backup", "/db/backup?fmt=sql":
        assert "only the database default" in old.request("GET", path).headers["X-Rqlite-Warning"]
        assert "X-Rqlite-Warning" not in old.request("GET", f"/databases/default{path}").headers
    assert ".backup --all" in shell(old, ".dump one", status=1)
    assert "successfully" in shell(old, ".dump one", flags=["-D", "default"])
    assert ".backup --all" in shell(old, ".backup one", status=1)
    assert "successfully" in shell(old, ".backup one", flags=["-D", "default"])
    call(old, "PATCH", "/a", {"limits": {"size": 1, "statement_timeout": "1m30s"}})
    call(old, "PATCH", "/b", {"settings": {"foreign_keys": "auto", "real_digits": 15, "maintenance": False}})
    expected = everything(old)
    assert shell(old, ".use c", ".backup --all all", "SELECT v FROM t") == "all: 5 databases saved\nv\nof c\n"
    assert "exists" in shell(old, ".backup --all all", status=1)
    with contextlib.closing(sqlite3.connect("all/a.sqlite")) as db:
        assert db.execute("SELECT v FROM t").fetchall() == [("of a",)]

    new = cluster.start("new", flags=["-fk"])
    assert shell(new, ".restore --all all") == "all: 5 databases restored\n"
    assert everything(new) == expected
    for name in expected:
        write(new, name, "later")
    call(new, "PATCH", "/c", {"limits": {"transactions": 3}})
    shell(new, ".restore --all all")
    assert everything(new) == expected

    os.truncate("all/a.sqlite", 4096)
    os.remove("all/b.sqlite")
    pathlib.Path("all/c.sqlite").write_text("DROP TABLE t;".ljust(os.path.getsize("all/c.sqlite")))
    printed = shell(new, ".restore --all all", status=1)
    assert "2 restored, 3 failed" in printed
    assert all(f"all/{name}.sqlite" in printed for name in "abc")
    assert "1 database restored" in shell(new, ".restore --all all e*")
    assert "no database matches" in shell(new, ".restore --all all x", status=1)
    for text in ("", '{"databases":[{"name":"../a"}]}'):
        pathlib.Path("all/databases.json").write_text(text)
        assert "is damaged" in shell(new, ".restore --all all", status=1)
    assert "not the folder of a complete backup" in shell(new, ".restore --all .", status=1)
    assert everything(new) == expected


def test_a_tenant_gets_only_its_own(cluster):
    node = cluster.start(flags=cluster.credentials(
        "users.json", {"username": "*", "perms": ["ready"]}, {"username": "root", "password": "p", "perms": ["all"]},
        {"username": "u", "password": "p", "databases": {"a": ["all"], "b": ["query"]}}))
    for name in "abc":
        assert node.request("PUT", f"/databases/{name}", {"limits": {"requests": 9}}, user="root:p").status == 201
    assert "the database b is not saved" in shell(node, ".backup --all all", flags=["-uu:p"], status=4)
    assert sorted(os.listdir("all")) == ["a.sqlite", "databases.json"]
    assert "b could not be saved" in shell(node, ".restore --all all", flags=["-uroot:p"], status=1)
    shell(node, ".backup --all own a", ".restore --all own", flags=["-uu:p"])


def test_a_database_that_is_replaced_meanwhile_is_not_saved():
    with FakeNode({"GET /databases": Reply(body={"databases": [{"name": "a", "id": 5}]}),
                   "GET /databases/a": Reply(body={"id": 9, "limits": {}, "settings": {}}),
                   "GET /databases/a/db/backup": Reply(body=b"SQLite format 3\0\2".ljust(512, b"\0"))}) as node:
        assert "another database" in output(start(node.port, ".backup --all all"), 1)
    assert os.listdir("all") == ["databases.json"]
