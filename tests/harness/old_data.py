"""Data that the earlier releases write, with as many of their features as each has, and the check that a node has all of it."""
import contextlib
import dataclasses
import functools
import json
import pathlib
import sqlite3
import subprocess
import tarfile
import time

from . import fixtures
from .node import ROOT
from .recording import BINARY, call
from .wait import eventually

TOOL = f"{ROOT}/tools/convert-old-data"
COMMITS = {
    "0.0": "51fba20938c400ad084bce3345055082f8251acd",  # it has no number
    "0.9": "e851b2eac812a2e25a16b7bbb6a9d0e9b4cbab79",
    "1.0": "ea1254133106af9a3dcb403f57a1acd23f41ab8d",
    "1.1": "18ffcfb265b1d0d1d73bd0cee99e5af733d0e1f3",
    "1.2": "408b8254d8a1e5e601f75ec123d87547dd82a73d",
    "1.3": "84021bec2ce81fc39d9d94f38854eccfd24084e8",
}
SCHEMA = [
    "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, v)",
    "CREATE INDEX as_text ON t('x' || v)",  # its entries depend on the digits of a REAL
    "CREATE TABLE child(id REFERENCES t ON DELETE CASCADE, name TEXT, PRIMARY KEY(name, id)) WITHOUT ROWID",
    "CREATE VIRTUAL TABLE words USING fts5(text)",
    "CREATE TRIGGER adopt AFTER INSERT ON t BEGIN INSERT INTO child VALUES(new.id, hex(randomblob(4))); END",
]
WRITES = [
    "INSERT INTO t(v) VALUES(NULL), (''), ('Müller'), (x'00ff10'), (1.0 / 3), (-9223372036854775808), (round(1.005, 2))",
    "INSERT INTO t(v) VALUES(random()), (randomblob(20)), (strftime('%Y-%m-%d %H:%M:%f', 'now')), (printf('%.5000c', 'x'))",
    "INSERT INTO words VALUES('one two ' || random())",
    "DELETE FROM t WHERE id = (SELECT min(id) FROM t)",  # and its child, because of -fk
    "UPDATE t SET v = random() WHERE id = (SELECT min(id) FROM t)",
]


@functools.cache
def program_of(release):
    """The first call builds it from the history of git."""
    return subprocess.run([TOOL, "build", COMMITS[release]], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


@dataclasses.dataclass
class Release:
    name: str

    def __ge__(self, name):
        return list(COMMITS).index(self.name) >= list(COMMITS).index(name)

    def flags(self, on_disk):
        return ["-fk", *(["-on-disk"] if on_disk else []), *(["-cdc-config", "stream"] if self >= "1.0" else [])]


def prefix(database):
    return "" if database == "default" else f"/databases/{database}"


def execute(node, database, statements):
    for sql in statements:
        call(node, "POST", f"{prefix(database)}/db/execute", [sql])


def load(node, database):
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.execute("CREATE TABLE loaded AS WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n LIMIT 200) SELECT i, printf('%.50c', 'y') AS v FROM n")
        response = node.send("POST", f"{prefix(database)}/db/load", db.serialize(), BINARY, 60)
    assert response.status == 200, response
    execute(node, database, [*SCHEMA, *WRITES])


def keyed_write(node, key):
    response = node.request("POST", "/db/execute", [["INSERT INTO t(v) VALUES(?)", key]], 60, headers={"Idempotency-Key": key})
    return response.result()


def write(node, release, takes_snapshot=True):
    """Writes before and after a snapshot. Returns the results of the writes with idempotency keys."""
    keys = {}
    load(node, "default")
    if release >= "1.0":
        keys["early"] = keyed_write(node, "early")
    if release >= "1.1":
        for name in "idle", "busy", "before", "dropped":
            call(node, "PUT", f"/databases/{name}", {"limits": {"size": 1000000}} if name == "busy" else None)
            execute(node, name, [*SCHEMA, *WRITES])
    if takes_snapshot:
        call(node, "POST", "/snapshot")
    execute(node, "default", [*WRITES, "VACUUM", "PRAGMA user_version = 7", *WRITES])
    if release >= "1.0":
        keys["late"] = keyed_write(node, "late")
    if release >= "1.1":
        execute(node, "busy", WRITES)
        call(node, "PATCH", "/databases/before", {"name": "renamed"})
        call(node, "DELETE", "/databases/dropped")
        call(node, "PUT", "/databases/fork", {"from": "busy"})
        call(node, "PUT", "/databases/late")
        load(node, "late")
    return keys


def database_content(node, database):
    def rows(sql):
        return node.request("POST", f"{prefix(database)}/db/query?level=strong", [sql], 60).rows()

    def exact(column):  # in a form that no release formats differently
        return f"""typeof("{column}"), iif(typeof("{column}") = 'real', "{column}", hex("{column}"))"""

    found = {"sqlite_schema": rows("SELECT type, name, sql FROM sqlite_schema ORDER BY name"), "user_version": rows("PRAGMA user_version"),
             "as_text": rows("SELECT count(*) FROM t AS a WHERE EXISTS (SELECT 1 FROM t INDEXED BY as_text WHERE 'x' || v = 'x' || a.v)"),
             "match": rows("SELECT count(*) FROM words('two')"), "digits": rows("SELECT 'x' || (1.0 / 3)")}
    for table, in rows("SELECT name FROM sqlite_schema WHERE type = 'table'"):
        columns = [column for _, column, *_ in rows(f"PRAGMA table_info({table})")]
        found[table] = rows(f"SELECT {', '.join(map(exact, columns))} FROM {table} NOT INDEXED")
    return found


def content(node):
    """The limits, the schema and all rows of each database."""
    node.rows("SELECT 1", "strong")  # the list is complete when the log is applied
    listing = node.request("GET", "/databases")
    limits = {d["name"]: d["limits"].get("size") for d in listing.json()["databases"]} if listing.status == 200 else {"default": None}
    return {name: {"size": size, "tables": database_content(node, name)} for name, size in limits.items()}


def record(node, release, takes_snapshot=True):
    """Writes, and returns what `check` expects."""
    expected = {"keys": write(node, release, takes_snapshot), "databases": content(node)}
    if release >= "1.0":
        expected["changes"] = eventually(lambda: "late" in json.dumps(changes := fixtures.changes(node)) and changes, node.tail)
    return expected


def check(node, expected, has_changes=True):
    """Changes nothing, because the keys are known. A node that has received a snapshot lacks the captured changes before it."""
    assert content(node) == expected["databases"]
    assert not has_changes or fixtures.changes(node) == expected["changes"]
    assert {key: keyed_write(node, key) for key in expected["keys"]} == expected["keys"]
    for name in expected["databases"]:
        assert node.request("POST", f"{prefix(name)}/db/query", ["PRAGMA integrity_check"], 60).rows() == [["ok"]]


def write_more(node):
    """Changes each database, and returns the new content."""
    for name in content(node):
        execute(node, name, WRITES)
    keyed_write(node, "new")
    return content(node)


def unpack(cluster, release, case):
    """Returns a node that is not started, with the directory of tests/fixtures/old/RELEASE-CASE.tar.xz, and what `check` expects."""
    with tarfile.open(fixtures.FOLDER / f"old/{release}-{case}.tar.xz") as archive:
        archive.extractall(cluster.root)
    expected = json.loads(pathlib.Path(cluster.root, "expected.json").read_text())
    # An idempotency key expires after a day, so the node runs a minute after the recording.
    ahead_s = expected["changes"][-1]["commit_timestamp"] // 1000 + 60 - int(time.time())
    return cluster.node("1", flags=Release(release).flags(case != "stopped")).preload("wrong_clock", AHEAD_S=str(ahead_s)), expected
