"""An online migration gives the result of "migrate, then write", or fails with the table, the column and the reason
(docs/reference/migrations.md). Plain SQLite supplies that result."""
import contextlib
import pathlib
import subprocess

import pytest

from harness import Cluster, eventually, fixtures, librqlite, program, wait_leader
from harness.migration import Database, content, plain, rebuild

USERS = ["CREATE TABLE users(id INTEGER PRIMARY KEY, name UNIQUE, role DEFAULT 'user')", "INSERT INTO users(name) VALUES('ann'), ('bob')"]
ADMINS = ["ALTER TABLE users ADD is_admin DEFAULT 0", "UPDATE users SET is_admin = 1"]
REUSE = ["DELETE FROM users WHERE id = 2", "INSERT INTO users(name) VALUES('eve')"]
BLOG = ["CREATE TABLE comments(id INTEGER PRIMARY KEY, post REFERENCES posts ON DELETE CASCADE, body)", "CREATE TABLE posts(id INTEGER PRIMARY KEY, title)"]
COUNTER = ["ALTER TABLE posts ADD comment_count DEFAULT 0",
           "CREATE TRIGGER more AFTER INSERT ON comments BEGIN UPDATE posts SET comment_count = comment_count + 1 WHERE id = new.post; END",
           "CREATE TRIGGER fewer AFTER DELETE ON comments BEGIN UPDATE posts SET comment_count = comment_count - 1 WHERE id = old.post; END"]
POSTING = ["INSERT INTO posts(title) VALUES('a'), ('b')", "INSERT INTO comments(post) VALUES(1), (1), (2), (2)", "DELETE FROM comments WHERE id = 3"]
EVENTS = "CREATE TABLE events(n INTEGER PRIMARY KEY, what)"
COUNTED = ["CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, v)", "INSERT INTO t(v) VALUES(1), (2), (3)", "DELETE FROM t WHERE id > 1"]


@pytest.fixture(scope="module")
def node():
    with Cluster(program("rqlited")) as cluster:
        yield cluster.start()


def noting(event, what, name="note"):
    return f"CREATE TRIGGER {name} AFTER {event} ON users BEGIN INSERT INTO events(what) VALUES({what}); END"


def write(d, *texts):
    """Unlike Database.execute, it accepts errors."""
    assert d.request("POST", "execute", list(texts)).status == 200


def check_switch(d, *texts):
    response = d.switch()
    assert response.status == 200, response.text
    assert content(d.copy()) == content(plain(*texts))


# Name: schema, migration, writes of the application.
SAME = {
    "reused id": (USERS, ADMINS, REUSE),
    "reused id in an old column": (USERS, ["UPDATE users SET role = 'admin'"], REUSE),
    "the same row again": (USERS, ADMINS, ["DELETE FROM users WHERE id = 2", "INSERT INTO users(name) VALUES('bob')"]),
    "REPLACE by the same row": (USERS, ADMINS, ["REPLACE INTO users(id, name) VALUES(2, 'bob')"]),
    "upsert": (USERS, ADMINS, ["INSERT INTO users(id, name) VALUES(2, 'eve') ON CONFLICT DO UPDATE SET name = excluded.name"]),
    "all rows deleted": (USERS, ADMINS, ["DELETE FROM users", "INSERT INTO users(name) VALUES('ann'), ('bob')"]),
    "changed key": (USERS, ADMINS, ["UPDATE users SET id = 7 WHERE id = 2", "INSERT INTO users(id, name) VALUES(2, 'eve')"]),
    "reused text key": (["CREATE TABLE users(name TEXT PRIMARY KEY) WITHOUT ROWID", "INSERT INTO users VALUES('ann'), ('bob')"], ADMINS,
                        ["REPLACE INTO users(name) VALUES('bob')"]),
    "reused rowid": (["CREATE TABLE users(name)", "INSERT INTO users VALUES('ann'), ('bob')"], ADMINS,
                     ["DELETE FROM users WHERE rowid = 2", "INSERT INTO users(name) VALUES('bob')"]),
    "rolled back": (USERS, ADMINS, ["BEGIN; DELETE FROM users; INSERT INTO users(name) VALUES('ann'), ('bob'); ROLLBACK",
                                    "BEGIN; SAVEPOINT s; REPLACE INTO users(id, name) VALUES(1, 'ann'); ROLLBACK TO s",
                                    "INSERT INTO users(name) VALUES('eve'), ('ann')", *REUSE, "COMMIT"]),
    "corrected violation": (USERS, [*ADMINS, "CREATE UNIQUE INDEX one ON users(lower(name))"],
                            ["UPDATE users SET name = 'ANN' WHERE id = 2", "INSERT INTO users(name) VALUES('Ann')", "DELETE FROM users WHERE id = 3",
                             "UPDATE users SET name = 'eve' WHERE id = 2"]),
    "counter in a later table": (BLOG, COUNTER, POSTING),
    "trigger for each write": (USERS, [EVENTS, noting("UPDATE", "old.name || new.name")],
                               ["UPDATE users SET name = 'x' WHERE id = 1", "UPDATE users SET name = name", "UPDATE users SET name = 'ann' WHERE id = 1"]),
    "trigger for a row that is gone": (USERS, [EVENTS, noting("INSERT", "new.name")],
                                       ["INSERT INTO users(name) VALUES('eve')", "DELETE FROM users WHERE id = 3"]),
    "trigger of a column": (USERS, [EVENTS, noting("UPDATE OF role", "new.name")], ["UPDATE users SET (\"role\") = ('user')", "UPDATE users SET name = id"]),
    "REPLACE fires no trigger": (USERS, [EVENTS, noting("DELETE", "old.name")], ["REPLACE INTO users(name) VALUES('ann')", "DELETE FROM users WHERE id = 2"]),
    "trigger that reads a view": ([*USERS, "CREATE TABLE votes(v)", "CREATE VIEW total AS SELECT count(*) FROM votes"],
                                  [EVENTS, noting("INSERT", "(SELECT * FROM total)")],
                                  ["INSERT INTO votes VALUES(1)", "INSERT INTO users(name) VALUES('eve')", "INSERT INTO votes VALUES(2)"]),
    "other default that is not used": (USERS, rebuild("users", "(id INTEGER PRIMARY KEY, name, role DEFAULT 'guest')", "id, name, role"),
                                       ["INSERT INTO users(name, role) VALUES('eve', 'admin')"]),
}


@pytest.mark.parametrize("case", SAME)
def test_the_result_is_that_of_plain_sqlite(node, case):
    schema, migration, writes = SAME[case]
    d = Database(node, *schema)
    d.begin(*migration)
    write(d, *writes)
    check_switch(d, *schema, *migration, *writes)


VERSIONED = [*USERS, "ALTER TABLE users ADD version DEFAULT 0",
             "CREATE TRIGGER bump AFTER UPDATE ON users BEGIN UPDATE users SET version = version + 1 WHERE id = new.id; END"]
ORDERS = ["CREATE TABLE orders(id INTEGER PRIMARY KEY, user REFERENCES users ON DELETE CASCADE)", "INSERT INTO orders VALUES(1, 1)"]
RESETTING = "(id INTEGER PRIMARY KEY, user DEFAULT {} REFERENCES users ON DELETE SET DEFAULT)"
# The same, and the error.
UNKNOWN = {
    "assignment of the old value": (USERS, ["UPDATE users SET role = 'admin'"], ["UPDATE users SET role = 'user' WHERE id = 2"],
                                    "table users, row with id = 2: the migration has changed its column role"),
    "trigger that counts": (VERSIONED, ADMINS, ["UPDATE users SET name = 'x' WHERE id = 2"], "has changed its column version"),
    "renumbered rows": (USERS, ["UPDATE users SET id = id - 1"], ["DELETE FROM users WHERE name = 'ann'"], "has changed its column name, so it may be another"),
    "reused id of a new parent": (USERS, ["CREATE TABLE admins(user REFERENCES users ON DELETE CASCADE)", "INSERT INTO admins VALUES(2)"], REUSE,
                                  "table admins, row with user = 2: the migration has added such references"),
    "reused id with new children": ([*USERS, "CREATE TABLE admins(user REFERENCES users ON DELETE CASCADE)"], ["INSERT INTO admins VALUES(2)"], REUSE,
                                    "table admins, row with user = 2: the migration has added such references"),
    "dropped trigger": (VERSIONED, ["DROP TRIGGER bump"], ["UPDATE users SET name = 'x' WHERE id = 2"], "the trigger bump may have written it"),
    "dropped cascade": ([*BLOG, *POSTING], rebuild("comments", "(id INTEGER PRIMARY KEY, post REFERENCES posts ON DELETE SET NULL, body)", "id, post"),
                        ["DELETE FROM posts WHERE id = 2"], "table comments, row with id = 4: a cascade of its column post may have written it"),
    "cascade by a changed reference": ([*USERS, "CREATE TABLE orders(id INTEGER PRIMARY KEY, user REFERENCES users ON DELETE CASCADE)",
                                        "INSERT INTO orders VALUES(1, 2)"], ["UPDATE orders SET user = 1"], ["DELETE FROM users WHERE id = 2"],
                                       "table orders, row with id = 1: the migration has changed its column user, by which a cascade"),
    "trigger by a changed value": ([*USERS, "CREATE TABLE orders(id INTEGER PRIMARY KEY, user)", "INSERT INTO orders VALUES(1, 2)",
                                    "CREATE TRIGGER gone AFTER DELETE ON users BEGIN DELETE FROM orders WHERE user = old.id; END"],
                                   ["UPDATE orders SET user = 1"], ["DELETE FROM users WHERE id = 2"], "its column user, by which a cascade, a trigger"),
    "REPLACE by a changed value": (USERS, ["UPDATE users SET name = 'old ' || name"], ["REPLACE INTO users(name) VALUES('ann')"],
                                   "its column name, by which a cascade, a trigger or a REPLACE"),
    "REPLACE by a dropped constraint": (USERS, rebuild("users", "(id INTEGER PRIMARY KEY, name, role DEFAULT 'user')", "id, name, role"),
                                        ["REPLACE INTO users(name) VALUES('ann')"], "drops or changes a UNIQUE constraint"),
    "REPLACE by a dropped index": ([*USERS, "CREATE UNIQUE INDEX one ON users(lower(name))"], ["DROP INDEX one"],
                                   ["REPLACE INTO users(name) VALUES('ANN')"], "drops or changes a UNIQUE constraint"),
    "reused id with a moved child": ([*USERS, *ORDERS], ["UPDATE orders SET user = 2"], REUSE, "the migration has added such references"),
    "other default of SET DEFAULT": ([*USERS, f"CREATE TABLE orders{RESETTING.format(2)}", "INSERT INTO orders VALUES(1, 1)"],
                                     rebuild("orders", RESETTING.format("NULL"), "id, user"), ["DELETE FROM users WHERE id = 1"],
                                     "its column user may have got the default"),
    "two triggers at once": (USERS, [EVENTS, noting("INSERT", "1"), noting("INSERT", "2", "other")], REUSE, "fires together with another"),
    "trigger after a cascade": ([*USERS, *ORDERS], [EVENTS, noting("DELETE", "(SELECT count(*) FROM orders)")], ["DELETE FROM users WHERE id = 1"],
                                "a cascade may have written it before a new trigger reads it"),
    "trigger before an insert": (USERS, [EVENTS, noting("INSERT", "new.id").replace("AFTER", "BEFORE")], REUSE, "writes before an INSERT"),
    "trigger that fires an old one": (VERSIONED, ["ALTER TABLE users ADD slug", "CREATE TRIGGER s AFTER INSERT ON users BEGIN UPDATE users SET slug = 1; END"],
                                      REUSE[1:], "would fire a trigger of the original"),
    "trigger with a changed view": ([*USERS, EVENTS, "CREATE VIEW a AS SELECT 1", "CREATE VIEW b AS SELECT * FROM a", noting("INSERT", "(SELECT * FROM b)")],
                                    ["DROP VIEW a", "CREATE VIEW a AS SELECT 2"], REUSE[1:], "the trigger note "),
    "second trigger of a view": ([*USERS, "CREATE VIEW v AS SELECT 1 x", "CREATE TRIGGER a INSTEAD OF INSERT ON v BEGIN DELETE FROM users; END"],
                                 [EVENTS, "CREATE TRIGGER b INSTEAD OF INSERT ON v BEGIN INSERT INTO events(what) VALUES(1); END"],
                                 ["INSERT INTO v VALUES(1)"], "would fire for writes to the view v"),
    "other default": (USERS, rebuild("users", "(id INTEGER PRIMARY KEY, name, role DEFAULT 'guest')", "id, name, role"), REUSE,
                      "its column role may have got the default"),
}


@pytest.mark.parametrize("case", UNKNOWN)
def test_an_unknown_result_is_refused(node, case):
    schema, migration, writes, error = UNKNOWN[case]
    d = Database(node, *schema)
    d.begin(*migration)
    d.execute(*writes)
    response = d.switch()
    assert (response.status, error in response.text) == (409, True), response.text


@pytest.mark.parametrize("condition", ["", "WHEN new.updated_at IS old.updated_at"])
def test_a_trigger_may_set_the_time_of_an_update(node, condition):
    d = Database(node, *USERS, "ALTER TABLE users ADD updated_at", "INSERT INTO users(name) VALUES('eve')",
                 f"CREATE TRIGGER stamp AFTER UPDATE ON users {condition} BEGIN UPDATE users SET updated_at = random() WHERE id = new.id; END")
    d.begin(*ADMINS)
    d.execute("UPDATE users SET name = 'x' WHERE id = 1", "DELETE FROM users WHERE id = 3")
    written = d.rows("SELECT updated_at FROM users WHERE id = 1")
    assert d.switch().status == 200
    assert d.rows("SELECT updated_at FROM users WHERE id = 1") == written
    assert d.rows("SELECT name, is_admin, updated_at NOTNULL FROM users ORDER BY id") == [["x", 1, 1], ["bob", 1, 1]]


@pytest.mark.parametrize(("migration", "writes", "next_id"), [
    (rebuild("t", "(id INTEGER PRIMARY KEY AUTOINCREMENT, v NOT NULL)", "id, v"), [], 4),
    (["DELETE FROM sqlite_sequence"], [], 2), (["CREATE INDEX i ON t(v)"], ["DELETE FROM sqlite_sequence"], 2)],
    ids=["rebuild", "reset by the migration", "reset by the application"])
def test_ids_are_used_again_only_on_request(node, migration, writes, next_id):
    d = Database(node, *COUNTED)
    d.begin(*migration)
    d.execute(*writes)
    assert d.switch().status == 200
    d.execute("INSERT INTO t(v) VALUES(0)")
    assert d.rows("SELECT max(id) FROM t") == [[next_id]]


# ---- other writers, and other leaders ----

def program_write(d, *texts):
    with contextlib.closing(librqlite.connect(librqlite.urls([d.node], d.name))) as db:
        for text in texts:
            db.executescript(f"BEGIN; {text}; COMMIT")


@pytest.mark.parametrize(("migration", "commits"), [
    (ADMINS, REUSE), (ADMINS, ["DELETE FROM users WHERE id = 2", "INSERT INTO users(name) VALUES('bob')"]),
    (["ALTER TABLE users ADD is_admin DEFAULT 0"], ["UPDATE users SET name = NULL; UPDATE users SET name = iif(id = 1, 'bob', 'ann')"])],
    ids=["reused id", "the same row again", "exchanged values"])
def test_the_commits_of_a_program_are_merged_in_their_order(node, migration, commits):
    d = Database(node, *USERS)
    d.begin(*migration)
    program_write(d, *commits)
    check_switch(d, *USERS, *migration, *commits)


@pytest.mark.parametrize(("migration", "commit", "error"), [
    (ADMINS, ";".join(REUSE), "table users, row with id = 2: the migration has written its column is_admin, and it is not known whether"),
    (ADMINS, "UPDATE users SET id = 9 WHERE id = 2", "its column is_admin, and it is not known whether"),
    ([EVENTS, noting("INSERT", "1")], REUSE[1], "how often the new trigger note would fire")], ids=["reused id", "changed key", "trigger"])
def test_what_the_pages_of_a_program_do_not_show_is_refused(node, migration, commit, error):
    d = Database(node, *USERS)
    d.begin(*migration)
    program_write(d, commit)
    response = d.switch()
    assert (response.status, error in response.text) == (409, True), response.text


@pytest.mark.parametrize(("migration", "error"), [(["CREATE INDEX i ON users(role)"], None), (ADMINS, "its column is_admin, and it is not known"),
                                                  ([EVENTS, noting("UPDATE", "1")], "the order of its changes was not recorded")],
                         ids=["index", "backfill", "trigger"])
def test_a_write_that_is_too_large_to_record_is_merged_only_if_its_order_does_not_matter(node, migration, error):
    writes = ["UPDATE users SET role = zeroblob(4500000)", "UPDATE users SET role = id"]
    d = Database(node, *USERS)
    d.begin(*migration)
    for text in writes:
        d.execute(text)
    if error:
        assert error in d.switch().text
    else:
        check_switch(d, *USERS, *migration, *writes)


def test_writes_are_known_from_the_first_fork_on_and_across_leaders(cluster):
    nodes = cluster.three()
    leader = wait_leader(nodes)
    d = Database(next(node for node in nodes if node is not leader), *USERS, *BLOG)
    early = ["REPLACE INTO users(id, name) VALUES(1, 'ann')", "INSERT INTO posts(title) VALUES('early')"]
    d.begin(*ADMINS, *COUNTER, while_forking=early)
    d.execute(REUSE[0], POSTING[0])
    assert leader.request("POST", "/leader?wait").status == 200
    leader.kill()
    wait_leader([node for node in nodes if node is not leader])
    d.execute(REUSE[1], *POSTING[1:])
    check_switch(d, *USERS, *BLOG, *ADMINS, *COUNTER, *early, *early, *REUSE, *POSTING)


def test_the_record_of_the_writes_ends_with_the_migration(cluster):
    def stored_bytes():
        assert node.request("POST", "/snapshot").status == 200
        return sum(path.stat().st_size for path in pathlib.Path(node.folder).glob("snapshot/*.keys"))

    def keyed_write():
        return node.request("POST", "/db/execute", [REUSE[1]], headers={"Idempotency-Key": "once"}).json()["results"]

    node = cluster.start(flags=["-on-disk"])
    d = Database(node, *USERS, name="default")
    first = keyed_write()
    d.begin(*ADMINS)
    d.execute("UPDATE users SET role = zeroblob(500000)", "UPDATE users SET role = 1")
    assert stored_bytes() > 1_000_000
    assert d.switch().status == 200
    d.execute("UPDATE users SET role = 2")
    assert stored_bytes() < 100_000
    node.kill()
    node.start().wait_ready()
    assert keyed_write() == first


def test_a_migration_from_before_the_record_fails_only_if_it_needs_one(cluster):
    fixtures.unpack(cluster, fixtures.FOLDER / "1.3.0")
    node = cluster.start("node", flags=fixtures.NODE_FLAGS)
    d = Database(node, "REPLACE INTO t(rowid, v) VALUES(1, 'other')", name="log-migrating")
    assert "the migration has written its column v, and it is not known whether" in d.switch().text
    d = Database(node, "INSERT INTO t(v) VALUES('at version 2')", name="snapshot-migrating")
    assert node.request("POST", "/cluster-version", {"version": 3}).status == 200
    d.execute("INSERT INTO t(v) VALUES('at version 3')")
    assert d.switch().status == 200
    assert d.rows("SELECT v FROM t") == [["SNAPSHOT-MIGRATING"], ["at version 2"], ["at version 3"]]


# ---- foreign keys ----

SHOP = ["CREATE TABLE users(id INTEGER PRIMARY KEY, name)", "CREATE TABLE orders(user REFERENCES users ON DELETE CASCADE)",
        "INSERT INTO users VALUES(1, 'ann')", "INSERT INTO orders VALUES(1), (1)"]
REBUILD = rebuild("users", "(id INTEGER PRIMARY KEY, name NOT NULL)", "id, name")


@pytest.mark.parametrize("parameters", [{}, {"transaction": 1}], ids=str)
def test_a_rebuild_keeps_the_child_rows(node, parameters):
    d = Database(node, *SHOP)
    assert d.online(*REBUILD, **parameters)["state"] == "switched"
    assert d.online(REBUILD[0], "BEGIN", *REBUILD[1:-1], "COMMIT", REBUILD[-1])["state"] == "switched"
    assert d.online("BEGIN", *REBUILD, "COMMIT")["state"] == "switched"
    assert "orders" in d.online(*REBUILD[1:-1], **parameters)["error"]
    assert d.rows("SELECT count(*) FROM orders") == [[2]]


def test_a_fork_has_the_foreign_keys_that_are_in_effect(cluster):
    node = cluster.start(flags=["-fk"])
    d = Database(node, *SHOP, name="default")
    d.execute("PRAGMA foreign_keys=OFF")
    d.begin(*REBUILD[1:-1])
    assert d.switch().status == 200
    assert d.rows("SELECT count(*) FROM orders") == [[2]]


# ---- the history ----

def test_the_history_shows_what_a_migration_did_and_who_did_it(cluster):
    def history(match):
        return [(c["user"], c["sql"]) for c in node.request("GET", f"/db/history?match={match}", user="ann:p").json()["commands"]]

    users = [{"username": "*", "perms": ["ready"]}, {"username": "ann", "password": "p", "perms": ["all"]}]
    node = cluster.node("1", flags=cluster.credentials("users.json", *users)).start()
    node.wait_ready()
    shell = [program("rqlite"), "-p", str(node.http), "-u", "ann:p"]
    assert node.request("POST", "/db/execute", ["CREATE TABLE first(v)", "CREATE TABLE second(v)"], user="ann:p").status == 200
    many = [f"CREATE TABLE t{number}(v)" for number in range(100)]
    assert "switched" in node.request("POST", "/db/execute?online&dropped=first", [*many, "DROP TABLE first"], user="ann:p").text
    for words in (["online", "begin"], ["-D", "default-migration", "-e", "DROP TABLE second"], ["online", "switch", "--dropped", "second"]):
        subprocess.run([*shell, *words], check=True, capture_output=True)
    assert history("DROP%20TABLE") == [("ann", 'DROP TABLE "second"'), ("ann", "DROP TABLE first")]
    assert [user for user, _ in history("online%20migration")] == ["ann", "ann"]
    eventually(lambda: 'user ann: DROP TABLE "second"' in node.log(), node.tail)
