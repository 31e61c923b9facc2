"""Consumers that follow docs/use/changes.md end with exactly the tables of the database.

RQ_TRANSACTIONS=100000 gives the long run."""
import contextlib
import http.server
import json
import os
import random
import sqlite3
import threading

import pytest

from harness import librqlite, until
from harness.mount import Mount

# Each has the columns k, u and v. The second item is the primary key.
TABLES = {
    "texts": ("(k TEXT PRIMARY KEY NOT NULL, u, v)", "k"),
    "uniques": ("(k INTEGER PRIMARY KEY, u UNIQUE, v)", "k"),
    "pairs": ("(k NOT NULL, u NOT NULL, v, PRIMARY KEY(u, k))", "u, k"),
    "clustered": ("(k TEXT COLLATE NOCASE PRIMARY KEY, u UNIQUE, v) WITHOUT ROWID", "k"),
    "partial": ("(k INTEGER PRIMARY KEY, u, v); CREATE UNIQUE INDEX odd ON partial(u % 16) WHERE v % 2", "k"),
    "keyless": ("(k, u, v)", None),
}
SERIES = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 12)"
# t is a table, and a, b and c are numbers from 1 to 20.
STEPS = ["REPLACE INTO {t}(k, u, v) VALUES({a}, {b}, {c})",
         "DELETE FROM {t}; " + SERIES + " REPLACE INTO {t}(k, u, v) SELECT i + {a} % 3, i + {b} % 3, i FROM c",
         "UPDATE OR REPLACE {t} SET k = {a} WHERE u = {b}",
         "UPDATE OR REPLACE {t} SET u = {a}, v = {c} WHERE k = {b}",
         "UPDATE OR IGNORE {t} SET v = v + 1 WHERE k > {a}",
         "UPDATE OR IGNORE {t} SET u = -u; UPDATE OR IGNORE {t} SET u = {a} % 3 - u WHERE u < 0",
         "UPDATE OR IGNORE {t} SET k = -k; UPDATE OR IGNORE {t} SET k = 21 + k WHERE k + 0 < 0",
         "INSERT OR IGNORE INTO {t}(k, u, v) VALUES({a}, {b}, 0) ON CONFLICT DO NOTHING",
         "DELETE FROM {t} WHERE k % 5 = {a}",
         "SAVEPOINT s; DELETE FROM {t}; ROLLBACK TO s; RELEASE s",
         "UPDATE OR IGNORE clustered SET k = iif(k = upper(k), 'k' || {a}, upper(k)) WHERE u = {b}"]
SCHEMA_STEPS = ["ALTER TABLE {t} ADD w DEFAULT {a}; ALTER TABLE {t} DROP w", "DROP TABLE {t}; CREATE TABLE {t}{definition}",
                "ALTER TABLE {t} RENAME TO x; UPDATE OR IGNORE x SET u = u + 1; ALTER TABLE x RENAME TO {t}"]


def content(db, table, by_rowid):
    has_rowid = by_rowid and table != "clustered"
    return sorted((list(row) for row in db(f"SELECT {'rowid' if has_rowid else 0}, k, u, v FROM {table}")), key=repr)


class Consumer:
    """Its copy has the constraints of the source, so an event that comes too early fails."""

    def __init__(self, node, by_rowid):
        self.node, self.by_rowid, self.db = node, by_rowid, sqlite3.connect(":memory:", isolation_level=None)

    def uses_rowid(self, table):
        return table == "keyless" or (self.by_rowid and table != "clustered")

    def schema_apply(self, event):
        if "old_sql" in event and "new_sql" in event:  # the values keep their positions, and so the records stay
            self.db.execute("PRAGMA writable_schema=ON")
            self.db.execute("UPDATE sqlite_schema SET sql=? WHERE name=?", (event["new_sql"], event["name"]))
            self.db.execute("PRAGMA writable_schema=RESET")
        else:
            self.db.execute(event.get("new_sql") or f"DROP {event['type']} {event['name']}")

    def row_apply(self, event, table):
        """table: the name of its definition in TABLES."""
        if "before" in event:
            key = {"rowid": event.get("old_row_id", 0)} if self.uses_rowid(table) else {c: event["before"][c] for c in TABLES[table][1].split(", ")}
            deleted = self.db.execute(f"DELETE FROM {event['table']} WHERE {' AND '.join(c + ' = ?' for c in key)}", list(key.values()))
            assert deleted.rowcount == 1, event
        if "after" in event:
            row = event["after"] | ({"rowid": event.get("new_row_id", 0)} if self.uses_rowid(table) else {})
            self.db.execute(f"INSERT INTO {event['table']}({','.join(row)}) VALUES({','.join('?' * len(row))})", list(row.values()))

    def table_copy(self, table):
        assert table == "keyless", "only a VACUUM can cause a GAP here"
        self.db.execute("DELETE FROM keyless")
        self.db.executemany("INSERT INTO keyless(rowid, k, u, v) VALUES(?, ?, ?, ?)", self.node.rows("SELECT rowid, k, u, v FROM keyless"))

    def apply(self, events, renamed):
        for event in events:
            if event["op"] == "SCHEMA":
                self.schema_apply(event)
            elif event["op"] == "GAP":
                self.table_copy(event.get("table"))
            elif event["op"] != "VACUUM":
                self.row_apply(event, renamed if event["table"] == "x" else event["table"])


def events_after(node, index):
    groups = [json.loads(line) for line in node.request("GET", f"/db/changes?nofollow&after={index}").body.splitlines()]
    return groups[-1]["index"], [event for group in groups for event in group["events"]]


@pytest.mark.parametrize("writer", ["program", "http"])
def test_consumers_by_primary_key_and_by_rowid_stay_equal(cluster, writer):
    node, rng = cluster.start(flags=["-cdc-config", "stream"]), random.Random(1)
    program = cluster.enter_context(contextlib.closing(librqlite.connect(librqlite.urls([node]))))
    write = program.executescript if writer == "program" else node.execute
    write("".join(f"CREATE TABLE {name}{definition};" for name, (definition, _) in TABLES.items()))
    consumers, index = [Consumer(node, by_rowid=False), Consumer(node, by_rowid=True)], 0
    for _ in range(int(os.environ.get("RQ_TRANSACTIONS", "120"))):
        table = rng.choice(list(TABLES))
        steps = [rng.choice(STEPS if rng.random() < 0.95 else SCHEMA_STEPS) for _ in range(rng.randint(1, 3))]
        values = dict(zip("abc", rng.choices(range(1, 21), k=3), strict=True), t=table, definition=TABLES[table][0])
        sql = f"BEGIN IMMEDIATE; {'; '.join(steps).format(**values)}; COMMIT" if rng.random() < 0.93 else "VACUUM"
        write(sql)
        index, events = events_after(node, index)
        for consumer in consumers:
            consumer.apply(events, renamed=table)
        for name in TABLES if sql == "VACUUM" else [table]:
            for consumer in consumers:
                by_rowid = consumer.uses_rowid(name)
                assert content(consumer.db.execute, name, by_rowid) == content(node.rows, name, by_rowid), (name, sql)


@pytest.mark.fuse
def test_a_row_is_updated_unless_its_key_changes_or_another_takes_its_unique_value(cluster):
    node = cluster.start(flags=["-cdc-config", "stream"])
    sql = Mount(cluster, [node]).start().connect()
    sql("CREATE TABLE t(k TEXT PRIMARY KEY, u UNIQUE)", "INSERT INTO t VALUES('a', 1), ('b', 2)")
    index, _ = events_after(node, 0)
    for statements, expected in [(["UPDATE t SET u = u + 10"], "UPDATE UPDATE"),
                                 (["UPDATE t SET u = 13 WHERE k = 'b'", "UPDATE t SET u = 12 WHERE k = 'a'"], "DELETE UPDATE INSERT"),
                                 (["DELETE FROM t", "INSERT INTO t VALUES('b', 1), ('c', 2)"], "DELETE DELETE INSERT INSERT")]:
        sql("BEGIN IMMEDIATE", *statements, "COMMIT")
        index, events = events_after(node, index)
        assert [event["op"] for event in events] == expected.split()


def test_a_webhook_is_told_when_its_copy_is_outdated(cluster, monkeypatch):
    received, clusters = [], set()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            envelope = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            clusters.add(self.headers["X-Rqlite-Cluster"])
            received.extend((event["op"], event.get("table")) for group in envelope["payload"] for event in group["events"])
            self.send_response_only(200)
            self.end_headers()

    monkeypatch.setenv("no_proxy", "*")
    server = cluster.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    cluster.callback(server.shutdown)
    node = cluster.start(flags=["-cdc-config", f"http://127.0.0.1:{server.server_port}/"])
    for table, columns in [("keyless", "(op)"), ("keyed", "(op TEXT PRIMARY KEY)")]:
        node.execute(f"CREATE TABLE {table}{columns}; INSERT INTO {table} VALUES('x'), ('LOAD'); DELETE FROM {table} WHERE op = 'x'")
    node.execute("VACUUM")
    node.execute("VACUUM")  # it changes no rowid
    assert node.send("POST", "/db/load", node.request("GET", "/db/backup").body, "application/octet-stream").status == 200
    node.execute("CREATE TABLE last(op)")
    until(lambda: ("SCHEMA", "last") in received, "all events have arrived")
    assert received[8:] == [("GAP", "keyless"), ("GAP", None), ("SCHEMA", "last")]
    assert clusters == {node.request("GET", "/db/changes?nofollow").headers["X-Rqlite-Cluster"]}


def test_values_that_json_cannot_tell_apart_are_described(cluster):
    node = cluster.start(flags=["-cdc-config", "stream"])
    node.execute("CREATE TABLE t(op); INSERT INTO t VALUES('YQ=='), (x'61'), (1), (1.0), (1.5), (NULL), (-9e999), (CAST(x'61ff' AS TEXT))")
    assert [(event["after"]["op"], event.get("after_exact", {}).get("op")) for event in events_after(node, 0)[1][1:]] == [
        ("YQ==", None), ("YQ==", {"type": "blob"}), (1, None), (1, {"type": "real"}), (1.5, None), (None, None),
        (None, {"type": "real", "value": "-Infinity"}), ("a\ufffd", {"type": "text", "base64": "Yf8="})]


def test_changes_that_a_failed_statement_may_have_kept_give_a_gap(cluster):
    node = cluster.start(flags=["-cdc-config", "stream"])
    node.execute("""CREATE TABLE t(x); CREATE TABLE log(x); CREATE TABLE busy(x); INSERT INTO busy VALUES(0);
                    CREATE TRIGGER refuses BEFORE INSERT ON t BEGIN UPDATE busy SET x = 1; INSERT INTO log VALUES(new.x);
                    UPDATE busy SET x = 0; SELECT RAISE(FAIL, 'no'); END""")
    index, _ = events_after(node, 0)
    node.request("POST", "/db/execute", ["BEGIN", "INSERT INTO t VALUES(1)", "COMMIT"])
    assert node.rows("SELECT x FROM log") == [[1]]
    assert [event["op"] for event in events_after(node, index)[1]] == ["GAP"]
