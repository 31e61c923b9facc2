"""The rows that the leader derives from the pages of programs (internals/programs.md, "Rows from pages").

RQ_TRANSACTIONS=100000 gives the long run. RQ_OTHER_NODES lists further programs rqlited, with other versions of SQLite."""
import contextlib
import itertools
import json
import os
import random
import sqlite3

import pytest

from harness import librqlite, program, until
from harness.mount import Mount, SqlError

pytestmark = pytest.mark.fuse

# ---- a copy that is fed only by the stream ----

ROWID_TABLE = "(id INTEGER PRIMARY KEY, k, v, big, n, stored AS (length(big)) STORED)"
CLUSTERED_TABLE = "(v, k TEXT COLLATE NOCASE PRIMARY KEY, big, n) WITHOUT ROWID"
# t and u are tables, and a, b and c are numbers below 100.
ROWS = ["REPLACE INTO {t}(k, v, big, n) VALUES(printf('%0*d', {a} % 5 * 370, {b} * 10 + {c} % 10), {b}, printf('%*d', {c} % 7 * 2000, {a}), 50)",
        "WITH RECURSIVE c(i) AS (SELECT {a} UNION ALL SELECT i + 1 FROM c LIMIT {b} / 4) REPLACE INTO {t}(k, v, n) SELECT 'k' || i, i % 100, 50 FROM c",
        "UPDATE {t} SET n = 2 + {a} WHERE v = {b}",  # only the last overflow page
        "UPDATE {t} SET big = printf('%*d', {a} % 7 * 2000, {b}) WHERE v = {c}",
        "UPDATE OR IGNORE {t} SET k = upper(k), v = {a} WHERE v = {b}",
        "DELETE FROM {t} WHERE v % 20 = {a} % 20",
        "REPLACE INTO {u}(k, v, big, n) SELECT k, v, big, n FROM {t} WHERE v = {a}; DELETE FROM {t} WHERE v = {a}"]
SCHEMA = ["CREATE INDEX i{a} ON {t}(v, k)", "CREATE INDEX i{a} ON {t}(substr(big, -3), n) WHERE v > {b}", "DROP INDEX i{a}", "DELETE FROM {t}",
          "ALTER TABLE {t} ADD c{a} TEXT DEFAULT {b}", "ALTER TABLE {t} DROP c{a}", "ALTER TABLE {t} RENAME c{a} TO c{b}",
          "ALTER TABLE {t} RENAME TO x; ALTER TABLE {u} RENAME TO {t}; ALTER TABLE x RENAME TO {u}",
          *(f"CREATE TABLE x{columns}; REPLACE INTO x(k, v, big, n) SELECT k, v, big, n FROM {{t}}; DROP TABLE {{t}}; ALTER TABLE x RENAME TO {{t}}"
            for columns in (ROWID_TABLE, CLUSTERED_TABLE))]


class Copy:
    def __init__(self, node):
        self.node, self.index, self.db = node, 0, sqlite3.connect(":memory:", isolation_level=None)

    def schema_apply(self, event):
        name, old, new = event["name"], event.get("old_sql"), event.get("new_sql")
        if old and new:  # the values keep their positions, and so the records stay
            self.db.execute("PRAGMA writable_schema=ON")
            self.db.execute("UPDATE sqlite_schema SET sql=? WHERE name=?", (new, name))
            self.db.execute("PRAGMA writable_schema=RESET")
        else:
            self.db.execute(new or f"DROP {event['type']} {name}")

    def row_apply(self, event):
        table, has_rowid = event["table"], "old_row_id" in event or "new_row_id" in event
        if "before" in event:
            column, key = ("rowid", event["old_row_id"]) if has_rowid else ("k", event["before"]["k"])
            assert self.db.execute(f"DELETE FROM {table} WHERE {column}=?", (key,)).rowcount == 1, event
        if "after" in event:
            row = {name: value for name, value in event["after"].items() if name not in ("id", "stored")}
            row |= {"rowid": event["new_row_id"]} if has_rowid else {}
            self.db.execute(f"INSERT INTO {table}({','.join(row)}) VALUES({','.join('?' * len(row))})", list(row.values()))

    def follow(self):
        for group in map(json.loads, self.node.request("GET", f"/db/changes?nofollow&after={self.index}").body.splitlines()):
            self.index = group["index"]
            for event in group["events"]:
                assert event["op"] != "GAP", event
                (self.schema_apply if event["op"] == "SCHEMA" else self.row_apply)(event)


def content(db):
    objects = db.execute("SELECT name, type, sql FROM sqlite_schema WHERE sql NOT NULL ORDER BY name").fetchall()
    return objects, [sorted(db.execute(f"SELECT * FROM {name}"), key=repr) for name, kind, _ in objects if kind == "table"]


def transaction_run(db, rng):
    db.execute("BEGIN IMMEDIATE")
    try:
        for _ in range(rng.randint(1, 3)):
            values = dict(zip("tuabc", [*rng.sample("abc", 2), *rng.choices(range(100), k=3)], strict=True))
            for sql in rng.choice(ROWS if rng.random() < 0.95 else SCHEMA).format(**values).split(";"):
                db.execute(sql)
    except sqlite3.OperationalError as error:
        assert error.sqlite_errorname == "SQLITE_ERROR", error  # such as a column that exists already
        db.execute("ROLLBACK")
        return False
    db.execute("COMMIT")
    return True


def test_a_copy_that_is_fed_only_by_the_stream_stays_equal(cluster):
    node, rng = cluster.start(flags=["-cdc-config", "stream"]), random.Random(1)
    mount = Mount(cluster, [node]).start()
    writers = [cluster.enter_context(contextlib.closing(db)) for db in
               (librqlite.connect(librqlite.urls([node])), sqlite3.connect(mount.path / "default.db", timeout=30, isolation_level=None))]
    writers[0].executescript(f"CREATE TABLE a{ROWID_TABLE}; CREATE TABLE b{CLUSTERED_TABLE}; CREATE TABLE c(k, v, big, n)")
    copy, committed = Copy(node), 0
    while committed < int(os.environ.get("RQ_TRANSACTIONS", "600")):
        committed += sum(transaction_run(rng.choice(writers), rng) for _ in range(100))
        if rng.random() < 0.2:
            writers[0].execute("VACUUM")
        expected = content(writers[0])
        until(lambda expected=expected: copy.follow() or content(copy.db) == expected, "the copy is equal")
    assert node.rows("PRAGMA integrity_check") == [["ok"]]


# ---- versions of SQLite ----

WRITERS = ["system", "older-apsw", "pinned", "apsw"]  # 3.40 on Debian 12, 3.50, 3.54 and 3.55
NODES = [None, *os.environ.get("RQ_OTHER_NODES", "").split()]
# The steps that define a table t, which has the rows 1 to 4 afterwards.
FILL = "INSERT INTO t(lat) VALUES(1.0 / 3), (0.1 + 0.2), (2), (1.005)"
DEFINITIONS = {
    "stored": ["CREATE TABLE t(lat, other, label AS ('lat ' || lat) STORED)", "CREATE INDEX i ON t(label)", FILL],
    "stored, indexed later": ["CREATE TABLE t(lat, other, label AS ('lat ' || lat) STORED)", FILL, "CREATE INDEX i ON t(label)"],
    "virtual": ["CREATE TABLE t(lat, other, label AS ('lat ' || lat))", "CREATE INDEX i ON t(label)", FILL],
    "added real": ["CREATE TABLE t(lat, other)", FILL, "ALTER TABLE t ADD price TEXT DEFAULT 0.00", "CREATE INDEX i ON t(price)"],
    "added boolean": ["CREATE TABLE t(lat, other)", FILL, "ALTER TABLE t ADD flag TEXT DEFAULT TRUE", "CREATE INDEX i ON t(flag)"],
    "expression": ["CREATE TABLE t(lat, other)", "CREATE INDEX i ON t(round(lat, 2), lat || '')", FILL],
    "partial": ["CREATE TABLE t(lat, other)", "CREATE INDEX i ON t(other) WHERE length(lat || '') > 17", FILL],
}
CHANGES = ["UPDATE t SET other = 1 WHERE rowid = 1", "DELETE FROM t WHERE rowid = 2", "INSERT INTO t(lat) VALUES(2.0 / 3)", "REINDEX i",
           "UPDATE t SET other = 2", "DELETE FROM t WHERE rowid = 1"]


def expect_intact(node, name, case):
    def request(method, path, body=None):
        return node.request(method, f"/databases/{path}", body)
    assert request("POST", f"{name}/db/query", ["PRAGMA integrity_check"]).rows() == [["ok"]], case
    loaded = request("POST", "loaded/db/load", request("GET", f"{name}/db/backup").body)
    assert (loaded.status, "error" in loaded.text) == (200, False), (case, loaded.text)


@pytest.mark.parametrize("binary", NODES)
@pytest.mark.parametrize("sqlite", WRITERS)
def test_a_step_leaves_the_database_intact_or_is_refused(cluster, sqlite, binary):
    cluster.binary = binary or cluster.binary
    node = cluster.start()
    mount, refusals = Mount(cluster, [node]).start(), 0
    assert node.request("PUT", "/databases/loaded").status < 300
    # Each bit says whether the program or the node executes the next step.
    for number, (definition, choices) in enumerate(itertools.product(DEFINITIONS, ["0001111111", "1110000000", "0101010101", "1010101010"])):
        assert node.request("PUT", f"/databases/d{number}").status < 300
        with contextlib.closing(mount.connect(f"d{number}.db", sqlite)) as sql:
            for step, choice in zip([*DEFINITIONS[definition], *CHANGES], choices, strict=False):
                try:
                    if choice == "1":
                        sql("BEGIN IMMEDIATE", step, "COMMIT")
                    else:
                        assert "malformed" not in node.request("POST", f"/databases/d{number}/db/execute", [step]).text
                except SqlError:
                    refusals += 1
                    with contextlib.suppress(SqlError):
                        sql("ROLLBACK")
                expect_intact(node, f"d{number}", (definition, choices, step))
    assert binary or (refusals == 0) == (sqlite == "pinned")


@pytest.mark.parametrize(("first", "second"), list(itertools.permutations(NODES, 2)) or [(None, None)])
def test_a_node_with_another_version_renews_the_values(cluster, first, second):
    cluster.binary = first or cluster.binary
    node = cluster.start()
    for number, steps in enumerate(DEFINITIONS.values()):
        assert node.request("PUT", f"/databases/d{number}").status < 300
        assert "error" not in node.request("POST", f"/databases/d{number}/db/execute", steps).text
    node.terminate()
    node.binary = second or program("rqlited")
    node.start().wait_ready()
    assert node.request("PUT", "/databases/loaded").status < 300
    for (number, definition), step in itertools.product(enumerate(DEFINITIONS), CHANGES):
        assert "error" not in node.request("POST", f"/databases/d{number}/db/execute", [step]).text
        expect_intact(node, f"d{number}", (definition, step))


@pytest.mark.parametrize("definition", ["(a TEXT COLLATE NOCASE UNIQUE)", "(a TEXT COLLATE NOCASE PRIMARY KEY) WITHOUT ROWID"])
def test_keys_that_only_the_program_tells_apart_are_refused(cluster, definition):
    node = cluster.start()
    sql = Mount(cluster, [node]).start().connect()
    sql("!db.create_collation('NOCASE', lambda a, b: (a > b) - (a < b))", f"CREATE TABLE t{definition}", "INSERT INTO t VALUES('A')")
    with pytest.raises(SqlError):
        sql("INSERT INTO t VALUES('a')")
    assert node.rows("PRAGMA integrity_check") == [["ok"]]
