"""Online migrations (docs/reference/migrations.md).

A fork stands still while a test writes to the original, so the tests with a fork decide exactly which changes must be
merged. test_migration_result.py and test_migration_model.py compare the result with plain SQLite."""
import concurrent.futures
import contextlib
import json
import pathlib
import sqlite3
import subprocess
import threading
import uuid

import pytest

from harness import Cluster, librqlite, program, until, wait_leader
from harness.migration import FILL, Database
from harness.mount import Mount


@pytest.fixture(scope="module")
def node():
    with Cluster(program("rqlited")) as cluster:
        yield cluster.start(flags=["-cdc-config", "stream"])


# ---- what is merged, and what is refused ----

PEOPLE = ["CREATE TABLE p(id INTEGER PRIMARY KEY, name TEXT UNIQUE, age)", "INSERT INTO p VALUES(1, 'a', 10), (2, 'b', 20), (3, 'c', NULL)"]
LOG = ["CREATE TABLE log(v)", "INSERT INTO log VALUES('x'), ('y'), ('z')", "DELETE FROM log WHERE v = 'x'"]
REBUILD_LOG = ["CREATE TABLE n AS SELECT * FROM log", "DROP TABLE log", "ALTER TABLE n RENAME TO log"]
SWAP = ["UPDATE p SET name = 'x' WHERE id = 1", "UPDATE p SET name = 'a' WHERE id = 2", "UPDATE p SET name = 'b' WHERE id = 1"]
WORDS = ["CREATE VIRTUAL TABLE f USING fts3(v)", "INSERT INTO f VALUES('one'), ('two')"]
NOTES = ["CREATE TABLE t(k TEXT PRIMARY KEY, v)", "INSERT INTO t VALUES('a', 1), ('A', 1), (NULL, 1), (NULL, 2)"]
# Name: schema, migration, options, changes of the application, a query, its result.
MERGED = {
    "backfill": (PEOPLE, ["ALTER TABLE p ADD big", "UPDATE p SET big = upper(name)"], {},
                 ["UPDATE p SET age = 11 WHERE id = 1", "DELETE FROM p WHERE id = 2", "INSERT INTO p VALUES(4, 'd', 40)"],
                 "SELECT * FROM p", [[1, "a", 11, "A"], [3, "c", None, "C"], [4, "d", 40, None]]),
    "swapped unique values": (PEOPLE, ["ALTER TABLE p ADD big", "UPDATE p SET big = upper(name)"], {}, SWAP,
                              "SELECT name, big FROM p ORDER BY id", [["b", "A"], ["a", "B"], ["c", "C"]]),
    "renamed and dropped": (PEOPLE + LOG,
                            ["ALTER TABLE p DROP age", "ALTER TABLE p RENAME name TO \"full name\"", "ALTER TABLE p RENAME TO q", "DROP TABLE log"],
                            {"dropped": "p.age, log", "renamed": 'p=q, p.name="full name"'},
                            ["UPDATE p SET name = 'z', age = 1 WHERE id = 1", "UPDATE p SET age = 5", "DELETE FROM log"],
                            "SELECT * FROM q ORDER BY id", [[1, "z"], [2, "b"], [3, "c"]]),
    "other type": (["CREATE TABLE t(k TEXT PRIMARY KEY, n TEXT)", "INSERT INTO t VALUES('a', '1'), ('b', '2'), ('c', '3')", "DELETE FROM t WHERE k = 'a'"],
                   ["CREATE TABLE n(k TEXT PRIMARY KEY, n INTEGER)", "INSERT INTO n SELECT * FROM t UNION ALL VALUES('s', 0), ('t', 0)", "DROP TABLE t",
                    "ALTER TABLE n RENAME TO t"], {}, ["UPDATE t SET n = '7' WHERE k = 'b'", "DELETE FROM t WHERE k = 'c'", "INSERT INTO t VALUES('d', '4')"],
                   "SELECT * FROM t ORDER BY k", [["b", 7], ["d", 4], ["s", 0], ["t", 0]]),
    "new trigger": (PEOPLE, ["CREATE VIRTUAL TABLE f USING fts5(name)", "CREATE TRIGGER i AFTER INSERT ON p BEGIN INSERT INTO f VALUES(new.name); END"], {},
                    ["INSERT INTO p VALUES(4, 'late', 40)"], "SELECT name FROM f('late')", [["late"]]),
    "old trigger after a rename": ([*PEOPLE, *LOG, "CREATE TRIGGER i AFTER INSERT ON p BEGIN INSERT INTO log VALUES(new.name); END"],
                                   ["ALTER TABLE p RENAME name TO n"], {"renamed": "p.name=n"}, ["INSERT INTO p VALUES(4, 'd', 40)"],
                                   "SELECT v FROM log", [["y"], ["z"], ["d"]]),
    "counter": (["CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT)"], ["CREATE INDEX i ON t(id)"], {}, ["INSERT INTO t VALUES(50)", "DELETE FROM t"],
                "SELECT * FROM sqlite_sequence", [["t", 50]]),
    "replaced column": (PEOPLE, ["ALTER TABLE p DROP age", "ALTER TABLE p RENAME name TO age"], {"dropped": "p.age", "renamed": "p.name=age"},
                        ["UPDATE p SET name = 'z', age = 1 WHERE id = 1"], "SELECT age FROM p WHERE id = 1", [["z"]]),
    "new key": (NOTES, ["CREATE TABLE n(id INTEGER PRIMARY KEY AUTOINCREMENT, k, v)", "INSERT INTO n SELECT rowid + 10, * FROM t", "DROP TABLE t",
                        "ALTER TABLE n RENAME TO t"], {}, ["INSERT INTO t VALUES('b', 3)"], "SELECT id FROM t WHERE k = 'b'", [[15]]),
    "swap beside a trigger": (PEOPLE, ["CREATE TABLE gone(v)", "CREATE TRIGGER i AFTER DELETE ON p BEGIN INSERT INTO gone VALUES(old.id); END"], {}, SWAP,
                              "SELECT name FROM p WHERE id NOT IN gone ORDER BY id", [["b"], ["a"], ["c"]]),
    "taken rowid": (NOTES, ["INSERT INTO t VALUES('seed', 0)", "CREATE TABLE n(k)",
                            "CREATE TRIGGER i AFTER INSERT ON t BEGIN INSERT INTO n VALUES(new.k); END"],
                    {}, ["INSERT INTO t VALUES('b', 3)"], "SELECT * FROM t NATURAL JOIN n", [["b", 3]]),
    "VACUUM of a table without key": (LOG, ["CREATE INDEX i ON log(v)"], {}, ["VACUUM", "INSERT INTO log VALUES('w')"], "SELECT v FROM log ORDER BY rowid",
                                      [["y"], ["z"], ["w"]]),
    "strict parent": (["CREATE TABLE t(k ANY PRIMARY KEY) STRICT", "INSERT INTO t VALUES(1), ('1')"],
                      ["CREATE TABLE c(k REFERENCES t)", "INSERT INTO c VALUES(1)"], {}, ["DELETE FROM t WHERE typeof(k) = 'text'"], "SELECT * FROM t", [[1]]),
    "full-text index": (WORDS, ["ALTER TABLE f RENAME TO g", "VACUUM"], {"renamed": "f=g"}, ["INSERT INTO f VALUES('three')"],
                        "SELECT v FROM g WHERE g MATCH 't*'", [["two"], ["three"]]),
    "VACUUM and ANALYZE of the original": (PEOPLE, ["CREATE INDEX i ON p(age)"], {},
                                           ["DELETE FROM p WHERE id = 1", "VACUUM", "ANALYZE", "UPDATE p SET age = 1"],
                                           "SELECT * FROM p ORDER BY id", [[2, "b", 1], [3, "c", 1]]),
}
# The same, but with the error instead of the last two.
REFUSED = {
    "unnamed column": (PEOPLE, ["ALTER TABLE p DROP age"], {}, [], "say that p.age is dropped or renamed"),
    "unnamed table": (PEOPLE, ["ALTER TABLE p RENAME TO q"], {}, [], "say that p is dropped or renamed"),
    "unknown name": (PEOPLE, [], {"dropped": "p.aeg"}, [], "the database has no column p.aeg"),
    "bad list": (PEOPLE, [], {"renamed": "p.age"}, [], "renamed must be TABLE=NEW"),
    "same value": (PEOPLE, ["UPDATE p SET age = age * 100"], {}, ["UPDATE p SET age = age + 1 WHERE id = 2"],
                   "table p, row with id = 2: the migration has changed its column age"),
    "removed row": (PEOPLE, ["DELETE FROM p WHERE id = 2"], {}, ["UPDATE p SET age = 0 WHERE id = 2"], "table p, row with id = 2: the migration has"),
    "taken key": (PEOPLE, ["INSERT INTO p VALUES(4, 'seed', 0)"], {}, ["INSERT INTO p VALUES(4, 'd', 40)"], "row with id = 4: UNIQUE constraint failed: p.id"),
    "new unique index": (PEOPLE, ["CREATE UNIQUE INDEX i ON p(age)"], {}, ["UPDATE p SET age = 10 WHERE id = 2"], "row with id = 2: UNIQUE constraint failed"),
    "ON CONFLICT REPLACE": (PEOPLE, ["CREATE TABLE n(id INTEGER PRIMARY KEY, name, age UNIQUE ON CONFLICT REPLACE)", "INSERT INTO n SELECT * FROM p",
                                     "DROP TABLE p", "ALTER TABLE n RENAME TO p"], {}, ["INSERT INTO p VALUES(4, 'd', 10)"], "UNIQUE constraint failed"),
    "new check": (PEOPLE, ["ALTER TABLE p ADD x CHECK(age < 99)"], {}, ["INSERT INTO p VALUES(4, 'd', 100)"], "row with id = 4: CHECK constraint failed"),
    "orphan": (PEOPLE, ["CREATE TABLE c(p REFERENCES p ON DELETE CASCADE)", "INSERT INTO c SELECT id FROM p"], {}, ["DELETE FROM p WHERE id = 2"],
               "table c, row with p = 2: FOREIGN KEY constraint failed"),
    "renumbered": (LOG, REBUILD_LOG, {}, ["DELETE FROM log WHERE v = 'y'"], "table log, row with rowid = 2: the table has no primary key"),
    "discarding trigger": (PEOPLE, ["CREATE TRIGGER i BEFORE INSERT ON p BEGIN SELECT RAISE(IGNORE); END"], {}, ["INSERT INTO p VALUES(4, 'd', 40)"],
                           "a new trigger has discarded it"),
    "trigger on old data": (PEOPLE + LOG, ["CREATE TRIGGER i AFTER INSERT ON p BEGIN INSERT INTO log VALUES(1); END"], {}, ["INSERT INTO p VALUES(4, 'd', 40)"],
                            "the trigger i is new or changed"),
    "trigger that replaces": (PEOPLE, ["ALTER TABLE p ADD last", "CREATE UNIQUE INDEX u ON p(last)", "UPDATE p SET last = 1 WHERE id = 3",
                                       "CREATE TRIGGER i AFTER INSERT ON p BEGIN UPDATE OR REPLACE p SET last = 1 WHERE id = new.id; END"], {},
                              ["INSERT INTO p VALUES(4, 'd', 40)"], "a new trigger has removed or moved a row of p"),
    "trigger that moves": (PEOPLE, ["CREATE TRIGGER i AFTER INSERT ON p BEGIN UPDATE p SET rowid = 9 WHERE id = new.id; END"], {},
                           ["INSERT INTO p VALUES(4, 'd', 40)"], "a new trigger has removed or moved a row of p"),
    "violation in a trigger": (PEOPLE, ["CREATE TABLE ages(v UNIQUE)", "INSERT INTO ages VALUES(5)",
                                        "CREATE TRIGGER i AFTER UPDATE ON p BEGIN INSERT INTO ages VALUES(new.age); END"], {},
                               ["UPDATE p SET age = 5 WHERE id = 1"], "UNIQUE constraint failed: ages.v"),
    "orphan by collation": (["CREATE TABLE t(k TEXT COLLATE NOCASE PRIMARY KEY)", "INSERT INTO t VALUES('a')"],
                            ["CREATE TABLE c(k REFERENCES t)", "INSERT INTO c VALUES('A')"], {}, ["DELETE FROM t"], "FOREIGN KEY constraint failed"),
    "orphan by affinity": (PEOPLE, ["CREATE TABLE c(p REFERENCES p)", "INSERT INTO c VALUES('2')"], {}, ["DELETE FROM p WHERE id = 2"],
                           "FOREIGN KEY constraint failed"),
    "generated orphan": (PEOPLE, ["ALTER TABLE p ADD boss AS (age / 10) REFERENCES p"], {}, ["UPDATE p SET age = 90 WHERE id = 1"],
                         "row with boss = 9: FOREIGN KEY constraint failed"),
    "similar key": (NOTES, ["CREATE TABLE n(k TEXT COLLATE NOCASE PRIMARY KEY, v)", "INSERT OR IGNORE INTO n SELECT * FROM t ORDER BY rowid", "DROP TABLE t",
                            "ALTER TABLE n RENAME TO t"], {}, ["UPDATE t SET v = 5 WHERE k = 'A'"], "row with k = A: the migration has removed it"),
    "NULL as key": (["CREATE TABLE t(k TEXT PRIMARY KEY, who, v)", "INSERT INTO t VALUES(NULL, 'x', 1), (NULL, 'y', 1)"], ["DELETE FROM t WHERE who = 'x'"], {},
                    ["UPDATE t SET v = 5 WHERE who = 'x'"], "row with k = NULL: its key has a NULL, and the migration has changed its column who"),
    "VACUUM beside a backfill": (LOG, ["ALTER TABLE log ADD big", "UPDATE log SET big = upper(v)"], {}, ["VACUUM"], "VACUUM may have changed its rowid"),
    "VACUUM that moves all rows": ([*LOG, "DELETE FROM log WHERE v = 'y'"], ["ALTER TABLE log ADD big", "UPDATE log SET big = 1"], {}, ["VACUUM"],
                                   "VACUUM may have changed its rowid"),
    "full-text index without triggers": (WORDS, [], {"dropped": "f"}, [], "f still exists after the migration"),
    "same full-text index": (WORDS, ["DELETE FROM f WHERE v = 'one'", "INSERT INTO f(f) VALUES('optimize')"], {}, ["INSERT INTO f VALUES('three')"],
                             "the migration has written to the virtual table f too"),
    "indexed rowid": ([*NOTES, "CREATE VIRTUAL TABLE f USING fts5(k, content=t)"], ["INSERT INTO t VALUES('seed', 0)"], {},
                      ["INSERT INTO t VALUES('b', 3)", "INSERT INTO f(rowid, k) VALUES(5, 'b')"], "row with k = b: UNIQUE constraint failed: t.rowid"),
    "column that is not dropped": (PEOPLE, [], {"dropped": "p.age"}, [], "p.age still exists after the migration"),
    "table that is not dropped": (PEOPLE, [], {"dropped": "p"}, [], "p still exists after the migration"),
    "schema of the original": (PEOPLE, [], {}, ["CREATE INDEX late ON p(age)"], "has changed during the migration, in late"),
    "user_version": (PEOPLE, [], {}, ["PRAGMA user_version = 2"], "in user_version"),
}


@pytest.mark.parametrize("case", MERGED)
def test_changes_arrive_in_the_new_schema(node, case):
    schema, migration, options, changes, query, expected = MERGED[case]
    d = Database(node, *schema)
    d.begin(*migration)
    d.execute(*changes)
    response = d.switch(**options)
    assert response.status == 200, response.text
    assert (d.rows(query), d.rows("PRAGMA integrity_check"), d.forks()) == (expected, [["ok"]], [])


@pytest.mark.parametrize("case", REFUSED)
def test_a_change_that_does_not_fit_leaves_the_original(node, case):
    schema, migration, options, changes, error = REFUSED[case]
    d = Database(node, *schema)
    d.begin(*migration)
    d.execute(*changes)
    before = d.request("GET", "backup").body
    response = d.switch(**options)
    assert (response.status, error in response.text) == (409, True), response.text
    assert (d.request("GET", "backup").body == before, len(d.forks())) == (True, 2)
    assert (d.request("DELETE", "migration").json()["migration"]["state"], d.forks()) == ("canceled", [])


def test_rehearsal_and_second_try(node):
    d = Database(node, *PEOPLE)
    d.begin("ALTER TABLE p DROP age")
    d.execute("INSERT INTO p VALUES(4, 'd', 40)", "UPDATE p SET name = 'e' WHERE id < 2")
    assert d.request("POST", "execute", ["VACUUM"], online=1).status == 409
    assert d.switch().status == 409
    rehearsed = d.switch(dropped="p.age", rehearse=1).json()["migration"]
    assert (rehearsed["state"], rehearsed["rows"], len(d.rows("SELECT * FROM p")[0])) == ("rehearsed", {"inserted": 1, "updated": 1, "deleted": 0}, 3)
    assert d.switch(dropped="p.age").json()["migration"]["state"] == "switched"
    assert (d.rows("SELECT * FROM p WHERE id IN (1, 4)"), d.switch().status) == ([[1, "e"], [4, "d"]], 404)


def test_the_forks_have_no_other_use(node):
    d = Database(node, *PEOPLE)
    d.begin("ALTER TABLE p ADD x")
    for ending in ("-base", "-fork"):
        response = node.request("PATCH", f"/databases/{d.name}{ending}", {"name": f"kept{d.name}"})
        assert (response.status, "belongs to a migration" in response.text) == (400, True), response.text
    for method in ("POST", "DELETE"):
        assert d.request(method, "migration", id=1).status == 404
    d.execute("DELETE FROM p", ending="-base")
    assert "the base was written" in d.switch().text


@pytest.mark.parametrize("parameters", [{"rehearse": 1}, {"dropped": "p"}, {"renamed": "p=q"}, {"online": 1, "rehearsal": 1}], ids=str)
def test_a_rehearsal_is_never_executed_by_mistake(node, parameters):
    d = Database(node, *PEOPLE)
    assert (d.request("POST", "execute", ["DELETE FROM p"], **parameters).status, d.rows("SELECT count(*) FROM p")) == (400, [[3]])


def test_a_tool_that_fails_or_does_nothing_leaves_no_trace(node):
    def start(script):
        command = [program("rqlite"), "-p", str(node.http), "-D", d.name, "online", "run", "--url-variable", "URL", "--", "sh", "-c", script]
        return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def outcome(process, text):
        output = process.communicate(timeout=30)[0]
        assert (text in output, "is canceled" in output, d.forks()) == (True, True, []), output
        return process.returncode

    d = Database(node, *PEOPLE)
    assert outcome(start("true"), "has not changed the fork") == 0
    assert outcome(start("exit 7"), "has failed with status 7") == 1
    stopped = start("echo started; exec sleep 60")
    assert "started\n" in iter(stopped.stdout.readline, "")
    stopped.terminate()
    assert outcome(stopped, "was interrupted") == 1


def test_a_round_has_a_time_limit(cluster):
    d = Database(cluster.start(flags=["-db-write-timeout", "300ms"]), *PEOPLE)
    d.begin(f"CREATE TRIGGER i AFTER DELETE ON p BEGIN SELECT ({FILL.format(-1)} SELECT count(*) FROM c); END")
    d.execute("DELETE FROM p")
    assert "merging the changes takes longer" in d.switch().text


def test_the_database_keeps_everything_but_its_pages(node):
    def keyed():
        return node.request("POST", f"/databases/{d.name}/db/execute", ["UPDATE p SET age = age + 1"], headers={"Idempotency-Key": "once"}).json()

    def shown():
        return {key: value for key, value in node.request("GET", f"/databases/{d.name}").json().items() if key not in ("size", "last_write")}

    d = Database(node, *PEOPLE, *LOG, f"{FILL.format(300)} INSERT INTO log SELECT zeroblob(4000) FROM c", "DELETE FROM log WHERE rowid > 3")
    for change in ({"limits": {"size": 9_000_000}}, {"settings": {"foreign_keys": False}}):
        assert node.request("PATCH", f"/databases/{d.name}", change).status == 200
    first, before = keyed(), shown()
    index = json.loads(d.request("GET", "changes", nofollow=1).body)["index"]
    assert d.online("CREATE INDEX i ON p(age)", "VACUUM", ["INSERT INTO p(name) VALUES(?)", "seed"])["state"] == "switched"
    assert (keyed(), shown(), d.rows("SELECT sum(age), count(*) FROM p")) == (first, before, [[32, 4]])
    assert (d.rows("PRAGMA freelist_count"), d.rows("SELECT rowid FROM log")) == ([[0]], [[2], [3]])
    assert [e["op"] for line in d.request("GET", "changes", nofollow=1, after=index).body.splitlines() for e in json.loads(line)["events"]] == ["LOAD"]
    assert "UPDATE p SET age" in d.request("GET", "statements").text
    assert "size limit" in d.online(f"{FILL.format(2500)} INSERT INTO log SELECT zeroblob(4000) FROM c")["error"]
    assert "no such table: nope" in d.online("CREATE INDEX j ON p(age)", "DROP TABLE nope")["error"]
    assert "add a COMMIT" in d.online("BEGIN", "CREATE INDEX j ON p(age)")["error"]
    assert d.rows("SELECT count(*) FROM sqlite_schema WHERE name = 'j'") == [[0]]


def test_a_running_migration_can_be_watched_and_canceled(node):
    def listed():
        return [m for m in node.request("GET", "/migrations").json()["migrations"] if m["database"] == d.name]

    d = Database(node, *PEOPLE)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        endless = pool.submit(d.online, f"{FILL.format(-1)} SELECT count(*) FROM c")
        until(lambda: [m.get("phase") for m in listed()] == ["executing"], "the statement runs")
        assert 'rqlited_migration_running{phase="executing"} 1' in node.request("GET", "/metrics").text
        d.execute("DELETE FROM p")
        assert d.request("DELETE", "migration").json()["migration"]["state"] == endless.result()["state"] == "canceled"


# ---- a cluster ----

@pytest.mark.parametrize("flags", [[], ["-on-disk"]], ids=["memory", "disk"])
def test_migration_survives_its_leader_and_runs_once(cluster, flags):
    def write():
        while not done.is_set():
            key = uuid.uuid4().hex
            until(lambda key=key: "rows_affected" in follower.request("POST", "/db/execute", [["INSERT INTO t(key) VALUES(?)", key]],
                                                                      headers={"Idempotency-Key": key}).text, "a write")
            keys.append(key)

    nodes, done, keys = cluster.three(flags), threading.Event(), []
    leader = wait_leader(nodes)
    follower = next(node for node in nodes if node is not leader)
    d = Database(follower, "CREATE TABLE t(id INTEGER PRIMARY KEY, key, price, big)",
                 f"{FILL.format(20000)} INSERT INTO t(price, big) SELECT 1, randomblob(500) FROM c", name="default")
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        stack.callback(done.set)
        writer = pool.submit(write)
        job = pool.submit(d.online, "UPDATE t SET price = price * 100", f"{FILL.format(2000000)} SELECT count(*) FROM c", "CREATE INDEX i ON t(key)")
        until(lambda: [m.get("phase") for m in leader.request("GET", "/migrations").json()["migrations"]] == ["executing"], "the statements run")
        leader.kill()
        assert job.result()["state"] == "switched"
    writer.result()
    leader.start().wait_ready()
    for node in nodes:
        node.terminate()
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_ready()
        assert node.request("POST", "/db/query?level=linearizable", ["SELECT sum(price), count(key) FROM t"]).rows() == [[2000000, len(keys)]]


def test_a_start_removes_the_file_of_an_interrupted_vacuum(cluster):
    """After a power failure, it can exist without the file that it was made from."""
    node = cluster.start()
    node.kill()
    leftover = pathlib.Path(node.folder, "rqlite-migration-vacuum")
    leftover.touch()
    node.start().wait_ready()
    assert not leftover.exists()


def test_any_moment_can_be_restored(cluster):
    def index(sql):
        return d.request("POST", "execute", [sql], raft_index=1).json()["raft_index"]

    def restored(at):
        return node.request("PUT", f"/databases/at{at}", {"from": d.name, "at": at}, timeout_s=60).status == 201

    backup = {"type": "file", "interval": "1h", "archive": True, "sub": {"dir": f"{cluster.root}/backups", "name": "db"}}
    node = cluster.start(flags=["-auto-backup", cluster.write_json("backup.json", backup)])
    d = Database(node, *PEOPLE)
    assert node.request("POST", "/auto-backup", timeout_s=60).status == 200
    before = index("UPDATE p SET age = 1")
    assert d.online("ALTER TABLE p ADD x DEFAULT 7", "VACUUM")["state"] == "switched"
    after = index("UPDATE p SET age = 2")
    d.execute("UPDATE p SET age = 3")
    for at, row in [(before, [1, "a", 1]), (after - 2, [1, "a", 1, 7]), (after, [1, "a", 2, 7])]:
        until(lambda at=at: restored(at), "the archive has that entry")
        assert Database(node, name=f"at{at}").rows("SELECT * FROM p WHERE id = 1") == [row]


@pytest.mark.fuse
def test_programs_continue_after_the_switch(cluster):
    def write(db):
        count = 0
        while not done.is_set():
            try:
                db.executescript("BEGIN IMMEDIATE; UPDATE p SET age = age + 1 WHERE id = 1; COMMIT")
                count += 1
            except sqlite3.OperationalError as error:
                assert error.sqlite_errorcode & 0xFF == sqlite3.SQLITE_BUSY, error
                db.rollback()
        return count

    def with_connection(connect):
        with contextlib.closing(connect()) as db:
            return write(db)

    node, done = cluster.start(flags=["-on-disk"]), threading.Event()
    d, mount = Database(node, *PEOPLE, name="default"), Mount(cluster, [node]).start()
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        stack.callback(done.set)
        writers = [pool.submit(with_connection, connect) for connect in
                   (lambda: sqlite3.connect(mount.path / "default.db", timeout=30, isolation_level=None), lambda: librqlite.connect(librqlite.urls([node])))]
        for number in range(10):
            assert d.online(f"ALTER TABLE p ADD c{number}", "VACUUM")["state"] == "switched"
    assert d.rows("SELECT age FROM p WHERE id = 1") == [[10 + sum(writer.result() for writer in writers)]]


def test_migration_needs_its_permissions(cluster):
    users = [{"username": "*", "perms": ["ready"]}, {"username": "operator", "password": "p", "perms": ["all"]},
             {"username": "writer", "password": "p", "databases": {"a": ["query", "execute"]}},
             {"username": "owner", "password": "p", "databases": {"a*": ["all", "databases"]}}]
    node = cluster.node("1", flags=cluster.credentials("users.json", *users)).start()
    node.wait_ready()
    for name in ("a", "a-base", "b"):
        assert node.request("PUT", f"/databases/{name}", user="operator:p").status == 201
    assert node.request("POST", "/databases/a/db/execute?online", ["VACUUM"], user="writer:p").status in (401, 403)
    assert node.request("PUT", "/databases/a/db/migration?base=a-base&fork=b", user="owner:p").status in (401, 403)
    for name, user in [("a", "owner:p"), ("b", "operator:p")]:
        assert node.request("POST", f"/databases/{name}/db/execute?online", ["VACUUM"], user=user).json()["migration"]["state"] == "switched"
    assert [m["database"] for m in node.request("GET", "/migrations", user="writer:p").json()["migrations"]] == ["a"]
