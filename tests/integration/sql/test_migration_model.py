"""Random online migrations beside random writes give what plain SQLite gives for "migrate, then write". --rounds is their number."""
import concurrent.futures
import contextlib
import random
import threading

import pytest

from harness import Cluster, program
from harness.migration import FILL, Database, content, plain, rebuild

# `child` precedes its parent, whose ids SQLite uses again.
SCHEMA = ["CREATE TABLE child(k TEXT PRIMARY KEY, p REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE, v, big)",
          "CREATE TABLE parent(id INTEGER PRIMARY KEY, u UNIQUE, v, text, touched DEFAULT 0, role DEFAULT 'user')",
          "CREATE TABLE pair(a, b TEXT COLLATE NOCASE, v, PRIMARY KEY(a, b)) WITHOUT ROWID",
          "CREATE TABLE audit(what, v)", "CREATE INDEX keeps_rowids_in_vacuum ON audit(v)",
          'CREATE TABLE kinds(id INTEGER PRIMARY KEY AUTOINCREMENT, r REAL, computed AS (r / 2), n NUMERIC, "a ""b" BLOB, t TEXT COLLATE RTRIM, x,'
          " stored AS (n || t) STORED)",
          "CREATE VIRTUAL TABLE words USING fts5(text, content=parent, content_rowid=id)"]
FORGET = "INSERT INTO words(words, rowid, text) VALUES('delete', old.id, old.text);"
LEARN = "INSERT INTO words(rowid, text) VALUES(new.id, new.text);"
TRIGGERS = [f"CREATE TRIGGER added AFTER INSERT ON parent BEGIN {LEARN} INSERT INTO audit(v) VALUES(new.id); END",
            f"CREATE TRIGGER gone AFTER DELETE ON parent BEGIN {FORGET} END",
            f"CREATE TRIGGER moved AFTER UPDATE OF id ON parent BEGIN {FORGET} {LEARN} END",
            "CREATE TRIGGER touch AFTER UPDATE OF v ON parent BEGIN UPDATE parent SET touched = 1 WHERE id = new.id; END"]
VALUES = ["NULL", "1", "2.0", "-1.5", "1e300", "9007199254740993", "''", "'7'", "'a '", "x''", "x'00ff'", "char(0, 228)"]
# a, b and c are numbers below 100, and x is one of VALUES. Each write names its columns, and reads none that a migration changes.
WRITES = ["INSERT OR IGNORE INTO parent(u, v, text) VALUES({a}, {b}, 'word{c} other{a}')",
          "INSERT INTO parent(u, v, text) VALUES({a}, 0, 'word1'), ({b}, 0, 'word2')",
          "INSERT INTO parent(u, v, text) VALUES({a}, {b}, 'word3') ON CONFLICT(u) DO UPDATE SET v = v + excluded.v",
          "UPDATE parent SET v = {a} WHERE id % 7 = {b} % 7", "DELETE FROM parent WHERE u = {a}",
          "DELETE FROM parent WHERE id = (SELECT max(id) FROM parent)", "UPDATE OR IGNORE parent SET id = {a} WHERE id = {b} % 20",
          "UPDATE parent SET u = -1 WHERE u = {a}; UPDATE parent SET u = {a} WHERE u = {b}; UPDATE parent SET u = {b} WHERE u = -1",
          "BEGIN; SAVEPOINT s; DELETE FROM parent WHERE u > {a}; ROLLBACK TO s; UPDATE parent SET v = v WHERE u < {b}; COMMIT",
          "REPLACE INTO child(k, p, v, big) SELECT 'k{a}' || id % 3, id, {b}, printf('%*d', {c} * 99, {a}) FROM parent WHERE u % 10 = {c} % 10 ORDER BY +id",
          "UPDATE child SET v = {a} WHERE v % 5 = {b} % 5", "UPDATE OR IGNORE child SET k = k || 'x{b}' WHERE v = {a}",
          "UPDATE child SET big = substr(big, 2) || '{a}' WHERE v % 9 = {b} % 9",
          f"{FILL.format('{c}')} REPLACE INTO pair(a, b, v) SELECT {{a}} % 9, printf('b%0*d', i % 4 * 200, i), {{b}} FROM c",
          "UPDATE pair SET b = upper(b), v = {c} WHERE v = {a}", "DELETE FROM pair WHERE v % 4 = {a} % 4 AND a = {b} % 9",
          "DELETE FROM audit WHERE v % 10 = {a} % 10", "UPDATE audit SET what = {a} WHERE v = {b}",
          'REPLACE INTO kinds(id, r, n, "a ""b", t, x) VALUES(nullif({a} % 8, 0), {x}, {x}, {x}, {x}, {x})',
          'UPDATE kinds SET (r, "a ""b") = ({x}, x), x = {x} WHERE id % 3 = {a} % 3', "DELETE FROM kinds WHERE id % 9 = {a} % 9"]


def noting(table, value):
    """A log of each event, in which the order and the state of another table show."""
    return [f"CREATE TABLE {table}_log(n INTEGER PRIMARY KEY, event, value, parents)",
            *(f"CREATE TRIGGER {table}_{event} AFTER {event} ON {table} BEGIN INSERT INTO {table}_log(event, value, parents)"
              f" SELECT '{event}', {row}.{value}, total(v) FROM parent; END" for event, row in [("INSERT", "new"), ("UPDATE", "new"), ("DELETE", "old")])]


def counting(event, row, change):
    return f"CREATE TRIGGER count_{event} AFTER {event} ON child BEGIN UPDATE parent SET children = children {change} WHERE id = {row}.p; END"


STEPS = [["CREATE INDEX by_v ON parent(v, text)"], ["CREATE UNIQUE INDEX by_k ON child(k, v)"], ["VACUUM"],
         rebuild("child", "(k TEXT PRIMARY KEY, v INTEGER, p REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE, big)", "k, p, v, big"),
         rebuild("pair", "(b TEXT COLLATE NOCASE, a, v, double AS (2 * v) STORED, UNIQUE(a, b))", "a, b, v"),
         [*rebuild("parent", "(id INTEGER PRIMARY KEY, text, v NOT NULL, u UNIQUE, role DEFAULT 'user', touched DEFAULT 0)", "id, u, v, text, touched, role"),
           *TRIGGERS],
         ["ALTER TABLE audit ADD flag NOT NULL DEFAULT 1", "UPDATE audit SET flag = v"],
         ["ALTER TABLE parent ADD is_admin DEFAULT 0", "UPDATE parent SET is_admin = id"],
         ["UPDATE parent SET role = 'admin', touched = 2"],
         ["ALTER TABLE pair ADD copy TEXT", "UPDATE pair SET copy = v"],
         ["ALTER TABLE child ADD copy", "UPDATE child SET copy = k"],
         ["ALTER TABLE kinds ADD copy DEFAULT x'01'", "UPDATE kinds SET copy = x", "ALTER TABLE kinds ADD more AS (typeof(r))"],
         ["ALTER TABLE parent ADD children DEFAULT 0", "UPDATE parent SET children = (SELECT count(*) FROM child WHERE p = id)",
           counting("INSERT", "new", "+ 1"), counting("DELETE", "old", "- 1")],
         noting("kinds", "x")]
# Each with its parameter. The writes need the former names, so the model makes these changes last.
NAMED_STEPS = [("ALTER TABLE audit RENAME what TO kind", "renamed", "audit.what=kind"), ("ALTER TABLE child DROP big", "dropped", "child.big"),
               ("ALTER TABLE pair RENAME TO pairs", "renamed", "pair=pairs")]


def writes_of(rng, count):
    return [rng.choice(WRITES).format(**dict(zip("abc", rng.choices(range(100), k=3), strict=True)), x=rng.choice(VALUES)) for _ in range(count)]


def all_content(db):
    db.execute("INSERT INTO words(words, rank) VALUES('integrity-check', 1)")
    return content(db), db.execute("SELECT rowid FROM words('word1* OR other2*')").fetchall(), db.execute("SELECT * FROM sqlite_sequence").fetchall()


def random_migration(node, seed):
    def write(texts):
        for at in range(0, len(texts), 20):
            response = d.request("POST", "execute", texts[at:at + 20])
            assert response.status == 200, response.text
            assert all("constraint failed" in result.get("error", "constraint failed") for result in response.json()["results"]), response.text
        return texts

    def write_until_the_switch():
        """Uses only what every migration keeps."""
        while not done.is_set():
            late.extend(write([f"INSERT INTO parent(u, v, text) VALUES({1000 + len(late)}, 0, 'word1')", "UPDATE parent SET v = v + 1 WHERE id % 5 = 0",
                               f"DELETE FROM parent WHERE u = {1000 + len(late)} AND u % 2"]))

    rng, done, late = random.Random(seed), threading.Event(), []
    first = [f"PRAGMA auto_vacuum={rng.randrange(3)}", "VACUUM", *SCHEMA, *TRIGGERS]
    d = Database(node, *first)
    before = write(writes_of(rng, rng.randrange(300)))
    migration = [sql for step in STEPS if rng.random() < 0.5 for sql in step]
    named = [step for step in NAMED_STEPS if rng.random() < 0.5]
    renames = [sql for sql, _, _ in named]
    d.begin(";".join([*migration, *renames]) or "SELECT 1")
    meanwhile = write(writes_of(rng, rng.randrange(200)))
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        stack.callback(done.set)
        writer = pool.submit(write_until_the_switch)
        response = d.switch(**{parameter: ",".join(name for _, p, name in named if p == parameter) for parameter in ("dropped", "renamed")})
    writer.result()
    assert response.status == 200, response.text
    assert all_content(d.copy()) == all_content(plain(*first, *before, *migration, *meanwhile, *late, *renames))
    assert node.request("DELETE", f"/databases/{d.name}").status == 200


@pytest.mark.parametrize("flags", [[], ["-cdc-config", "stream"]], ids=["plain", "with captured changes"])
def test_random_migrations_equal_migrate_then_write(options, flags):
    first = options.seed + 1000 * len(flags)
    with Cluster(program("rqlited")) as cluster:
        node = cluster.start(flags=flags)
        for seed in range(first, first + (options.rounds or 6)):
            print(f"to repeat it: --seed={seed - first + options.seed} --rounds=1")
            random_migration(node, seed)
