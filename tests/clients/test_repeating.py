"""Runs the functions of use/transactions.md, "Repeat a transaction" with the real libraries, and SQLAlchemy with threads.

A client in repeating/ prints an event and then waits for a line. After "ready" it runs one transaction after the other, on the
same connection: it reads the counter, inserts that value twice ("first", "second"), and reports "committed" or "failed: …"."""
import concurrent.futures
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time

import pytest

from harness import ROOT, librqlite, packages, until
from harness.mount import Mount
from test_libraries import PACKAGES

HERE = pathlib.Path(__file__).parent
# libsql-experimental has no build for Python 3.14, so these run with Debian's Python.
SQLALCHEMY = [*PACKAGES["sqlalchemy20"], "sqlalchemy-libsql==0.2.0", "libsql-experimental==0.0.55"]
WHOLE = ["first", "second", "committed"]
slow, fuse = pytest.mark.slow, pytest.mark.fuse


def function_of(library):
    guide = pathlib.Path(ROOT, "docs/use/transactions.md").read_text(encoding="utf-8")
    return re.search(rf"^### {library}\n.*?^```\w+\n(.*?)^```", guide, re.M | re.S)[1]


@pytest.fixture(scope="module", name="folder")
def folder_for_clients(tmp_path_factory):
    return tmp_path_factory.mktemp("clients")


@functools.cache
def go_client(folder):
    shutil.copytree(HERE / "libsql_go", folder / "go")
    (folder / "go/main.go").write_text((HERE / "repeating/client.go").read_text() + function_of("Go"))
    subprocess.run(["go", "build", "-o", "client", "."], cwd=folder / "go", check=True)
    return folder / "go/client"


def sqlalchemy_command(cluster, node, way):
    pathlib.Path(cluster.root, "guide.py").write_text(function_of("SQLAlchemy"))
    os.environ["PYTHONPATH"] = f"{packages.pip('sqlalchemy_dialects', SQLALCHEMY, python=packages.DEBIAN_PYTHON)}:{cluster.root}"
    python = [packages.DEBIAN_PYTHON, HERE / "repeating/client.py"]
    if way == "run":
        return librqlite.run_command(f"{cluster.root}/app.db", librqlite.urls([node]), "--", *python, f"sqlite:///{cluster.root}/app.db?timeout=30")
    if way == "mount":
        return [*python, f"sqlite:///{Mount(cluster, [node]).start().path}/default.db?timeout=30"]
    return [*python, f"{way}://127.0.0.1:{node.http}"]


def node_start(cluster, flags=()):
    node = cluster.start(flags=flags)
    for sql in ("CREATE TABLE counter AS SELECT 0 AS n", "CREATE TABLE seen(id INTEGER PRIMARY KEY, n CHECK(n >= 0))",
                "CREATE TABLE other(id, n)"):
        node.execute(sql)
    return node


def client_start(cluster, node, folder, library, way):
    """Returns a function that lets the client continue, and checks its next events."""
    url = f"{way}://127.0.0.1:{node.http}"
    if library == "SQLAlchemy":
        command = sqlalchemy_command(cluster, node, way)
    elif library == "Go":
        command = [go_client(folder), url]
    else:
        name = "libsql_orm" if library in ("Drizzle", "Prisma") else "libsql_js"
        os.environ["RQ_MODULES"] = packages.npm(name, PACKAGES[name])
        command = ["node", HERE / "repeating/client.mjs", url, library, function_of(library)]
    client = cluster.enter_context(subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    cluster.callback(client.kill)
    assert client.stdout.readline() == "ready\n"

    def expect(*events):
        for event in events:
            print(file=client.stdin, flush=True)
            line = client.stdout.readline()
            assert re.match(event, line), line

    return expect


def seen(node):
    return [n for n, in node.rows("SELECT n FROM seen ORDER BY n", "linearizable")]


def check_other_error(node, expect):
    """It is not taken for a conflict, and leaves the connection usable."""
    node.execute("UPDATE counter SET n = -1")
    expect("failed: .*CHECK")
    node.execute("UPDATE counter SET n = 3")
    expect(*WHOLE)


@pytest.mark.parametrize("flag", [pytest.param("-tx-lock-idle=100ms", marks=slow), "-tx-concurrent"])
@pytest.mark.parametrize(("library", "way"), [
    ("HTTP", "http"), ("@libsql/client", "http"), ("@libsql/client", "ws"), ("SQLAlchemy", "sqlite+libsql"),
    *(pytest.param(library, way, marks=slow) for library in ("Drizzle", "Prisma", "Go") for way in ("http", "ws"))])
def test_conflicts(cluster, folder, library, way, flag):
    node = node_start(cluster, [flag])
    expect = client_start(cluster, node, folder, library, way)
    for events in (["first"], ["first", "second"]):  # a statement follows; COMMIT follows
        expect(*events)
        node.execute("UPDATE counter SET n = n + 1")
        expect(*WHOLE)
    check_other_error(node, expect)
    assert seen(node) == [1, 1, 2, 2, 3, 3]


@slow
@pytest.mark.parametrize("way", ["run", pytest.param("mount", marks=fuse)])
def test_sqlalchemy_loses_the_writer(cluster, folder, way):
    """Its statements run in its own SQLite, so only COMMIT notices that."""
    node = node_start(cluster, ["-tx-lock-timeout=2s"])
    expect = client_start(cluster, node, folder, "SQLAlchemy", way)
    expect("first")
    node.execute("UPDATE counter SET n = 1")
    expect("second")
    if way == "mount":  # a file system cannot tell SQLite that nothing was written
        expect("failed: .*disk I/O error")
    expect(*WHOLE)
    check_other_error(node, expect)
    assert seen(node) == [1, 1, 3, 3]


@slow
@pytest.mark.parametrize(("library", "way"), [("Drizzle", "http"), ("Prisma", "http"), ("SQLAlchemy", "sqlite+libsql"), ("SQLAlchemy", "run")])
def test_a_payment_of_three_seconds(cluster, folder, library, way):
    """With default settings, the transaction commits at its first attempt, and excludes other writes meanwhile."""
    node = node_start(cluster)
    expect = client_start(cluster, node, folder, library, way)
    expect("first")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        other = pool.submit(node.execute, "INSERT INTO other VALUES(1, 1)")
        time.sleep(3)
        assert not other.done()
        expect("second", "committed")
        other.result()
    assert seen(node) == [0, 0]


@slow
@pytest.mark.parametrize("flags", [[], ["-tx-concurrent"]], ids=["default", "concurrent"])
@pytest.mark.parametrize("library", ["Drizzle", "Prisma"])
@pytest.mark.parametrize("program", ["shop", "queue", "outbox", "sales"])
def test_programs_that_depend_on_order(cluster, folder, program, library, flags):
    node, numbers = node_start(cluster, flags), list(range(160))
    if program == "queue":
        node.execute("INSERT INTO seen(n) VALUES" + ",".join(["(0)"] * len(numbers)))
    if program == "outbox" and flags:
        node.execute("CREATE TABLE rqlite_ordered_tables AS SELECT 'seen' AS name")
    os.environ["RQ_MODULES"] = packages.npm("libsql_orm", PACKAGES["libsql_orm"])
    command = ["node", HERE / "repeating/order.mjs", f"http://127.0.0.1:{node.http}", library, function_of(library), program]
    report = json.loads(subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, timeout=120, check=True).stdout)
    print(f"at most {report['attempts']} attempts")
    if program == "shop":
        assert node.rows("SELECT count(*) FROM seen JOIN other USING(id, n)") == [[len(numbers)]]
    elif program == "outbox":
        assert sorted(report["relayed"]) == numbers
    else:
        assert sorted(report["results"]) == [n + 1 for n in numbers]


def test_a_pool_gets_no_uncommitted_rows_after_a_conflict(cluster):
    """Like SQLAlchemy's engine.connect(), the program sends no ROLLBACK after its COMMIT has failed."""
    script = """
import sqlite3, sys
db = sqlite3.connect('app.db', timeout=20)
db.execute('INSERT INTO seen(n) VALUES(1)')
input('written\\n')
try:
    db.commit()
except sqlite3.OperationalError as error:
    print(error, db.execute('SELECT n FROM seen').fetchall())"""
    node = node_start(cluster, ["-tx-lock-timeout=100ms"])
    command = librqlite.run_command("app.db", librqlite.urls([node]), sys.executable, "-c", script)
    with subprocess.Popen(command, cwd=cluster.root, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout.readline() == "written\n"
        node.execute("INSERT INTO seen(n) VALUES(2)")
        assert client.communicate("\n", 60)[0] == "abort due to ROLLBACK [(2,)]\n"


@pytest.mark.parametrize("way", ["run", pytest.param("mount", marks=fuse)])
def test_sqlalchemy_with_threads(cluster, way):
    node = node_start(cluster)
    subprocess.run([*sqlalchemy_command(cluster, node, way), "12"], timeout=120, check=True)
    assert seen(node) == list(range(36))
    assert node.rows("SELECT n FROM counter") == [[36]]


@slow
@pytest.mark.parametrize("flags", [[], ["-tx-concurrent"]], ids=["write", "concurrent"])
def test_sqlalchemy_libsql_with_processes(cluster, flags):
    node = node_start(cluster, flags)
    command = [*sqlalchemy_command(cluster, node, "sqlite+libsql"), "1"]
    clients = [cluster.enter_context(subprocess.Popen(command)) for _ in range(4)]
    assert [client.wait(120) for client in clients] == [0] * 4
    assert seen(node) == list(range(12))


@slow
def test_sqlalchemy_libsql_fails_with_threads(cluster):
    """If this test or the next one fails with a new version, correct the warning in docs/reference/clients.md."""
    node = node_start(cluster)
    client = cluster.enter_context(subprocess.Popen([*sqlalchemy_command(cluster, node, "sqlite+libsql"), "12"]))
    cluster.callback(client.kill)
    until(lambda: "rolling back a transaction" in node.log(), "a thread that has the writer is stopped by another one")
    committed = seen(node)
    assert committed == list(range(len(committed)))


@slow
def test_sqlalchemy_rqlite_keeps_what_was_rolled_back(cluster):
    node = node_start(cluster)
    command = sqlalchemy_command(cluster, node, "rqlite+pyrqlite")
    pathlib.Path(cluster.root, "guide.py").write_text(function_of("SQLAlchemy").replace("BEGIN IMMEDIATE", "SELECT 1"))
    subprocess.run([*command, "12"], timeout=120, check=True)
    assert len(seen(node)) == 48
