"""librqlite and `rqlite run` with several databases of one cluster."""
import contextlib
import json
import os
import sqlite3
import subprocess
import sys

import pytest

from harness import librqlite, program
from harness.librqlite import urls


def rows(node, name, sql):
    return node.request("POST", f"/databases/{name}/db/request", [sql]).rows()


def create(node, name, *statements):
    assert node.request("PUT", f"/databases/{name}").status == 201
    for sql in statements:
        rows(node, name, sql)


def connect(cluster, node, name):
    return cluster.enter_context(contextlib.closing(librqlite.connect(urls([node], name))))


def test_each_mapped_file_is_its_own_database(cluster):
    node = cluster.start()
    for name in "ab":
        create(node, name)
        with contextlib.closing(sqlite3.connect(f"{cluster.root}/{name}.db")) as db:
            db.executescript(f"CREATE TABLE t(n); INSERT INTO t VALUES('{name}')")
    script = """
import sqlite3
db = sqlite3.connect("a.db", isolation_level=None)
db.executescript("ATTACH 'b.db' AS b; BEGIN IMMEDIATE; INSERT INTO b.t SELECT * FROM main.t; COMMIT; INSERT INTO main.t VALUES(1)")
try:
    db.executescript("BEGIN; DELETE FROM main.t; DELETE FROM b.t; COMMIT")
except sqlite3.OperationalError:
    assert not db.in_transaction
    db.execute("INSERT INTO b.t VALUES(2)")
"""
    command = librqlite.run_command("a.db", urls([node], "a"), "--db", f"b.db={urls([node], 'b')}", "--import", sys.executable, "-c", script)
    done = subprocess.run(command, cwd=cluster.root, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "a transaction cannot change two databases" in done.stderr, done.stderr
    assert [rows(node, name, "SELECT group_concat(n) FROM t") for name in "ab"] == [[["a,1"]], [["b,a,2"]]]
    assert node.rows("SELECT * FROM sqlite_schema") == []


def test_wrong_names(cluster, capfd):
    node = cluster.start()
    for url, message in ((urls([node], "a"), "PUT /databases/a"), (f"{urls([node])},{urls([node], 'a')}", "all URLs must end with the same")):
        with pytest.raises(sqlite3.OperationalError):
            librqlite.connect(url)
        assert message in capfd.readouterr().err


@pytest.mark.parametrize("renames", [False, True])
def test_pages_of_two_databases_with_one_name_are_not_mixed(cluster, renames):
    def fill(name, value):
        create(node, name, *(f"CREATE TABLE {table} AS SELECT '{value}' AS {value}" for table in "tuvwxyz"))

    node = cluster.start()
    fill("b", "second")
    fill("a", "first")
    idle, reader = connect(cluster, node, "a"), connect(cluster, node, "a")
    reader.execute("BEGIN")
    assert idle.execute("SELECT * FROM t").fetchall() == reader.execute("SELECT * FROM t").fetchall() == [("first",)]
    assert node.request("DELETE", "/databases/a").status == 200
    with pytest.raises(sqlite3.OperationalError):
        idle.execute("SELECT * FROM t")
    if renames:
        assert node.request("PATCH", "/databases/b", {"name": "a"}).status == 200
    else:
        fill("a", "second")
    with pytest.raises(sqlite3.OperationalError):
        reader.execute("SELECT * FROM z")
    reader.rollback()
    assert idle.execute("SELECT second FROM t").fetchall() == reader.execute("SELECT * FROM t").fetchall() == [("second",)]


def test_a_commit_does_not_reach_an_equal_database_with_the_same_name(cluster):
    node = cluster.start()
    create(node, "a")
    db = connect(cluster, node, "a")
    db.executescript("BEGIN; CREATE TABLE secret(n)")
    assert node.request("DELETE", "/databases/a").status == 200
    create(node, "a")
    with pytest.raises(sqlite3.OperationalError):
        db.execute("COMMIT")
    assert rows(node, "a", "SELECT * FROM sqlite_schema") == []


def run_in(cluster, node, folder, script, *options):
    os.makedirs(f"{cluster.root}/{folder}/sub", exist_ok=True)
    script = f"import os, sqlite3; os.environ.clear(); os.chdir('{folder}')\n{script}"
    command = [program("rqlite"), "run", "--dir", f"{folder}=http://127.0.0.1:1,{urls([node])}/", *options, sys.executable, "-c", script]
    return subprocess.run(command, cwd=cluster.root, capture_output=True, text=True, timeout=60, check=False)


def names(node):
    return [d["name"] for d in json.loads(node.request("GET", "/databases").body)["databases"]]


def test_each_file_of_a_directory_is_a_database(cluster):
    node = cluster.start()
    script = """
for name in "a.sqlite", "sub/../b-2.sqlite", "cache.sqlite", "sub/x.tmp", "../one.sqlite", "Main":
    sqlite3.connect(name).execute(f"CREATE TABLE t AS SELECT '{name}'")
for name in "c.db", "C.sqlite", "sub/c.sqlite", "file:c.sqlite?mode=rw":
    try:
        sqlite3.connect(name, uri=True)
        assert False, name
    except sqlite3.OperationalError:
        pass
assert sorted(os.listdir()) == ["Main", "a.sqlite", "b-2.sqlite", "cache.sqlite", "default.sqlite", "sub"]
"""
    done = run_in(cluster, node, "one", script, "--suffix=.sqlite", "--local", "cache.*", "--local=*.tmp", f"--db=one/Main={urls([node])}")
    assert done.returncode == 0, done.stderr
    assert done.stderr.count("--local") == 3, done.stderr
    assert "does not exist" in done.stderr, done.stderr
    assert names(node) == ["a", "b-2", "default"]
    assert rows(node, "a", "SELECT * FROM t") == [["a.sqlite"]]
    assert node.rows("SELECT * FROM t") == [["Main"]]
    done = run_in(cluster, node, "two", "assert 'placeholder' in open('a.db').read(); print(*sqlite3.connect('a.db').execute('SELECT * FROM t'))")
    assert done.stdout == "('a.sqlite',)\n", done.stderr
    for option in "--suffix=db", "--suffix=./x", "--local=a\tb", f"--dir=missing={urls([node])}", f"--dir=one={urls([node], 'a')}", "--dir=one=http://127.0.0.1:1":
        assert run_in(cluster, node, "two", "", option).returncode == 125, option


def test_a_directory_hides_no_local_data(cluster):
    node = cluster.start()
    script = "open('bolt.db', 'w').write('other'); sqlite3.connect('file:a.db?vfs=unix-none', uri=True).execute('CREATE TABLE t AS SELECT 7')"
    script += "; sqlite3.connect('a.db')"
    for status in 1, 125:
        done = run_in(cluster, node, "data", script)
        assert done.returncode == status, done.stderr
        assert "add --import" in done.stderr, done.stderr
        assert names(node) == ["default"], done.stderr
    for _ in range(2):
        assert run_in(cluster, node, "data", "assert open('bolt.db').read() == 'other'", "--import").returncode == 0
    assert rows(node, "a", "SELECT * FROM t") == [[7]]
    assert names(node) == ["a", "default"]


def test_a_file_is_created_only_with_the_permission(cluster):
    users = {"username": "app", "password": "secret", "databases": {"*": ["all"], "own-*": ["databases"]}}, {"username": "*", "perms": ["ready", "status"]}
    node = cluster.start(flags=cluster.credentials("users.json", *users))
    done = run_in(cluster, node, "data", "sqlite3.connect('own-1.db').execute('CREATE TABLE t(n)'); sqlite3.connect('b.db')", "--user=app:secret")
    assert "permission `databases`" in done.stderr, done.stderr
    assert sorted(os.listdir(f"{cluster.root}/data")) == ["default.db", "own-1.db", "sub"], done.stderr


def test_opening_a_file_creates_its_dropped_database_again(cluster):
    node = cluster.start()
    done = run_in(cluster, node, "data", f"""
import urllib.request
for _ in range(2):
    db = sqlite3.connect('a.db')
    db.execute('CREATE TABLE t(n)')
    urllib.request.urlopen(urllib.request.Request('{urls([node], "a")}', method='DELETE'))
    try:
        db.execute('CREATE TABLE u(n)')
    except sqlite3.OperationalError:
        db.close()
""")
    assert done.returncode == 0, done.stderr
    assert names(node) == ["default"], done.stderr
