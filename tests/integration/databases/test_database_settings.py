"""The settings of a database, and what the node leaves alone in the database of a program (docs/reference/databases.md#settings)."""
import contextlib
import datetime
import gzip
import os
import pathlib
import re
import shutil
import sqlite3
import subprocess

import pytest

from harness import eventually, librqlite, program, stores, wait_leader
from harness.mount import Mount, Program
from harness.terminal import Terminal
from integration.databases.test_databases_backup import backed_up, configure

NEW = {"foreign_keys": True, "real_digits": 17, "maintenance": True, "concurrent_transactions": False}
CHANGED = {"foreign_keys": False, "real_digits": 15, "maintenance": False, "concurrent_transactions": True}
CARDS = ("CREATE TABLE user(id INTEGER PRIMARY KEY); CREATE TABLE card(user REFERENCES user ON DELETE CASCADE);"
         "INSERT INTO user VALUES(1); INSERT INTO card VALUES(1)")
EXACT = "0.30000000000000004"


def call(node, method, path, body=None, status=200, **options):
    answer = node.request(method, "/databases/" + path, body, 60, **options)
    assert answer.status == status, answer.body
    return answer


def run(node, name, sql):
    return call(node, "POST", f"{name}/db/request?level=linearizable", [sql]).result().get("values", [])


def failure(node, name, *sql):
    return call(node, "POST", f"{name}/db/execute", list(sql)).json()["results"][0].get("error", "")


def settings(node, name):
    return call(node, "GET", name).json()["settings"]


def connect(cluster, node):
    return cluster.enter_context(contextlib.closing(librqlite.connect(librqlite.urls([node]))))


def shell(node, *inputs):
    words = [word for each in inputs for word in ("-e", each)]
    return subprocess.run([program("rqlite"), "-p", str(node.http), "-m", "list", *words], capture_output=True, text=True, timeout=60, check=True)


def start_current(cluster, **options):
    node = cluster.start(**options)
    if not (3, 52) <= tuple(map(int, node.rows("SELECT sqlite_version()")[0][0].split("."))) < (3, 55):
        pytest.skip("this SQLite cannot change its digits")
    return node


# ---- seeing, changing and keeping them ----

def test_a_new_named_database_enforces_foreign_keys(cluster):
    node = cluster.start()
    call(node, "PUT", "shop", status=201)
    for name, cards in ("shop", []), ("default", [[1]]):
        run(node, name, CARDS + "; DELETE FROM user")
        assert run(node, name, "SELECT * FROM card") == cards


def test_a_failed_migration_leaves_foreign_keys_on(cluster):
    node, off, on = cluster.start(), "PRAGMA foreign_keys=OFF", "PRAGMA foreign_keys=ON"
    call(node, "PUT", "a", status=201)
    for texts in [f"{off}; BEGIN; bad; COMMIT; {on}"], [f"{off}; bad"], [off, "BEGIN; bad; COMMIT", on]:
        call(node, "POST", "a/db/execute", texts)
        assert settings(node, "a")["foreign_keys"], texts
    assert run(node, "a", CARDS + "; DELETE FROM user; SELECT * FROM card") == []
    for texts in [off, "bad"], [off, "DROP TABLE old_foreign_keys"], [off, f"bad; {on}"], [f"{off}; bad", off]:
        call(node, "POST", "a/db/execute", [on])
        call(node, "POST", "a/db/execute", texts)
        assert not settings(node, "a")["foreign_keys"], f"the client relies on a PRAGMA that has succeeded: {texts}"


def test_a_change_beyond_the_time_limit_fails(cluster):
    node = start_current(cluster)
    call(node, "PUT", "a", status=201)
    run(node, "a", "CREATE TABLE t AS WITH RECURSIVE c(v) AS (SELECT 0.5 UNION ALL SELECT v + 1 FROM c LIMIT 50000) SELECT v FROM c;"
                   "CREATE INDEX i ON t(v || '')")
    call(node, "PATCH", "a", {"limits": {"statement_timeout": "1ms"}})
    assert "timeout" in call(node, "PATCH", "a", {"settings": CHANGED}, 400).text
    call(node, "PATCH", "a", {"limits": {"statement_timeout": None}})
    assert settings(node, "a") == NEW


def test_the_backup_has_those_of_an_empty_default(cluster):
    path = configure(cluster)
    node = cluster.start(flags=["-auto-backup", path])
    call(node, "PUT", "a", status=201)
    backed_up(node)
    call(node, "PATCH", "default", {"settings": {"foreign_keys": True}})
    backed_up(node)
    assert settings(cluster.start("new", flags=["-auto-restore", path]), "default") == settings(node, "default")


def test_a_follower_shows_and_changes_them(cluster):
    start_current(cluster, name="probe").kill()
    nodes = cluster.three()
    leader = wait_leader(nodes)
    one, other = (node for node in nodes if node is not leader)
    call(one, "PUT", "a", {"settings": CHANGED, "limits": {"requests": 50, "size": 10 ** 6}}, 201)
    call(other, "PUT", "b", {"from": "a", "settings": {"foreign_keys": True}, "limits": {"size": None}}, 201)
    assert settings(one, "b") == CHANGED | {"foreign_keys": True}
    assert call(one, "GET", "b").json()["limits"] == {"requests": 50}
    for body in {"real_digits": 16}, {"foreign_keys": True, "other": 1}, {"maintenance": None}, []:
        call(one, "PATCH", "a", {"settings": body}, 400)
    call(one, "PATCH", "a", {"settings": NEW, "name": "b"}, 400)
    call(one, "PATCH", "missing", {"settings": NEW}, 404)
    assert "request of its own" in failure(one, "a", "PRAGMA rqlite_settings='foreign_keys=on'", "SELECT 1")
    assert settings(other, "a") == CHANGED
    call(one, "PATCH", "default", {"settings": {"foreign_keys": True}})
    assert run(other, "default", "PRAGMA foreign_keys") == [[1]]
    call(one, "PATCH", "default", {"settings": {"foreign_keys": "auto"}})
    assert run(other, "default", "PRAGMA foreign_keys") == [[0]]


def test_changing_them_needs_the_permission_execute(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready", "status", "databases"]}))
    call(node, "PUT", "a", {"settings": CHANGED}, 401)
    call(node, "PUT", "a", status=201)
    call(node, "PATCH", "a", {"settings": CHANGED}, 401)
    assert settings(node, "a")["foreign_keys"]


def test_they_survive_each_kind_of_copy(cluster):
    path = stores.config(cluster, "db", type="file", sub={"dir": os.path.join(cluster.root, "store"), "name": "db"}, interval="50ms",
                         archive=True, archive_interval="50ms", archive_retention="1h", archive_snapshot_interval="1h")
    node = start_current(cluster, flags=["-auto-backup", path])

    def stored():
        def done():
            status = node.status().get("auto_backups", {})
            return status.get("last_current_time", "") > now and status["archive"].get("ranges") and status["archive"]["lag_entries"] == 0
        now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
        eventually(done, node.tail, 60)

    run(node, "default", CARDS)
    stored()
    run(node, "default", "PRAGMA foreign_keys=ON")  # no page changes
    call(node, "PUT", "of-default", {"from": "default"}, 201)
    assert run(node, "of-default", "PRAGMA foreign_keys") == [[1]]
    call(node, "PUT", "empty", {"settings": CHANGED}, 201)
    call(node, "PUT", "first", {"settings": CHANGED, "limits": {"requests": 50}}, 201)
    call(node, "PATCH", "first", {"name": "a"})
    index = call(node, "POST", "a/db/execute?raft_index", [CARDS, "VACUUM"]).json()["raft_index"]
    call(node, "PUT", "fork", {"from": "a"}, 201)
    call(node, "PUT", "file", call(node, "GET", "a/db/backup?vacuum&compress").body, 201)
    call(node, "PUT", "loaded", status=201)
    call(node, "POST", "loaded/db/load", call(node, "GET", "a/db/backup").body)
    call(node, "PATCH", "a", {"settings": NEW})
    stored()
    call(node, "PUT", "past", {"from": "a", "at": index}, 201)
    assert call(node, "GET", "past").json()["limits"] == {"requests": 50}
    call(node, "POST", "a/db/restore", {"at": index})
    stored()
    node.kill()
    expected = dict.fromkeys(["empty", "a", "fork", "file", "loaded", "past"], CHANGED) | {"default": NEW, "of-default": NEW}
    restore = ["-auto-restore", path]
    assert settings(cluster.start("one", flags=[*restore, "-restore-database", "a"]), "default") == CHANGED
    restored = [cluster.start("backup", flags=restore), cluster.start("archive", flags=[*restore, "-restore-to", "latest"])]
    node.start().wait_ready()
    for each in node, *restored:
        assert {name: settings(each, name) for name in expected} == expected, each.name


def test_a_backup_of_default_does_not_switch_foreign_keys_off(cluster):
    node = cluster.start()
    run(node, "default", CARDS)
    call(node, "PUT", "a", call(node, "GET", "default/db/backup").body, 201)
    assert run(node, "a", "PRAGMA foreign_keys") == [[1]]


def test_the_shell_warns_about_foreign_keys_that_are_not_enforced(cluster, tmp_path):
    node, delete = cluster.start(), "DELETE FROM user WHERE id = 2"

    def warnings_at_the_prompt(*statements):
        terminal = Terminal([program("rqlite"), "-p", str(node.http)], {"HOME": str(tmp_path)}).shows("> ")
        terminal.type("".join(f"{each};\n" for each in statements) + ".exit\n").end()
        return terminal.screen.text().count("foreign keys are not enforced")

    assert warnings_at_the_prompt("CREATE TABLE t(n)", "DELETE FROM t WHERE n") == 0
    run(node, "default", CARDS)
    assert warnings_at_the_prompt(delete, delete) == 1
    assert shell(node, delete).stderr == ""
    (tmp_path / "1.sql").write_text(delete)
    assert "not enforced in the database default" in shell(node, f".apply {tmp_path}/1.sql *").stderr
    done = shell(node, ".database settings default foreign_keys=on maintenance=off", delete, ".database settings default")
    assert warnings_at_the_prompt(delete) == 0
    assert done.stdout.count("affected") == 1  # of the DELETE
    assert re.search(r"1\|1[57]\|0", done.stdout)


# ---- real numbers as text ----

def test_a_file_of_a_current_sqlite_is_loaded_as_it_is(cluster):
    node, path = start_current(cluster), pathlib.Path(cluster.root, "file.db")
    with contextlib.closing(Program(path, "pinned")) as sql:
        sql("CREATE TABLE t(v, g TEXT AS (v) UNIQUE)", "CREATE INDEX i ON t(v || ',')", "INSERT INTO t VALUES(0.3), (0.1 + 0.2)")
    call(node, "PUT", "a", path.read_bytes(), 201)
    assert call(node, "GET", "a/db/backup").body[100:] == path.read_bytes()[100:]
    assert "UNIQUE" in call(node, "PATCH", "a", {"settings": CHANGED}, 400).text
    assert settings(node, "a") == NEW
    run(node, "a", "UPDATE t SET v = v")
    assert run(node, "a", f"SELECT g FROM t WHERE v || ',' = '{EXACT},'") == [[EXACT]]
    assert run(node, "a", "PRAGMA integrity_check") == [["ok"]]


def test_other_digits_rebuild_the_indexes_that_depend_on_them(cluster):
    node = start_current(cluster)
    run(node, "default", "CREATE TABLE t(v); CREATE INDEX i ON t(CAST(v AS TEXT))")
    for count, (digits, text) in enumerate([(15, "0.3"), (17, EXACT), (15, "0.3")], 1):
        call(node, "PATCH", "default", {"settings": {"real_digits": digits}})
        run(node, "default", "INSERT INTO t VALUES(0.1 + 0.2)")
        assert node.rows(f"SELECT count(*) FROM t WHERE CAST(v AS TEXT) = '{text}'") == [[count]]
        assert node.rows("PRAGMA integrity_check") == [["ok"]]
    file = call(node, "GET", "default/db/backup").body
    call(node, "PUT", "former", file[:84] + bytes(4) + file[88:], 201)  # as from a build without settings
    assert settings(node, "former")["real_digits"] == 15


def test_a_database_gets_the_digits_of_the_program_that_creates_it(cluster):
    node = start_current(cluster)
    db = connect(cluster, node)
    db.executescript("CREATE TABLE t(v); CREATE INDEX i ON t(CAST(v AS TEXT)); INSERT INTO t VALUES(0.1 + 0.2)")
    node.execute("INSERT INTO t VALUES(0.1 + 0.2)")
    assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]


@pytest.mark.skipif(sqlite3.sqlite_version_info >= (3, 52), reason="it needs a SQLite with 15 digits")
def test_the_first_program_decides_the_digits_of_an_existing_database(cluster):
    node, index = start_current(cluster), "CREATE INDEX i ON t(v || '')"
    for name, sql, digits in (("plain", "INSERT INTO t VALUES(0.1 + 0.2)", 15),
                              ("equal", index + "; INSERT INTO t VALUES(0.5)", 17),
                              ("unrelated", "INSERT INTO t VALUES(CAST(1.0 / 3 AS TEXT))", 17),
                              ("stored", "CREATE TABLE s(v, g TEXT AS (v) STORED UNIQUE)", 17),
                              ("differing", index + "; INSERT INTO t VALUES(0.1 + 0.2)", 17),
                              ("chosen", "PRAGMA rqlite_settings='real_digits=17'", 17)):
        call(node, "PUT", name, status=201)
        run(node, name, "CREATE TABLE t(v)")
        assert failure(node, name, sql) == ""
        with contextlib.closing(librqlite.connect(librqlite.urls([node], name))) as db:
            db.execute("CREATE TABLE u(v)")
            if name in ("plain", "stored", "chosen"):
                db.execute(index)
        assert settings(node, name)["real_digits"] == digits, name
        assert run(node, name, "PRAGMA integrity_check") == [["ok"]]


@pytest.mark.parametrize("name", ["a", "a?no_integrity_check"])
def test_a_load_finds_the_digits_without_integrity_check(cluster, tmp_path, name):
    node, path = start_current(cluster), tmp_path / "file"
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.create_collation("own", lambda a, b: (a > b) - (a < b))
        db.executescript("CREATE TABLE t(v); CREATE INDEX i ON t(v || ''); INSERT INTO t VALUES(0.1 + 0.2); CREATE TABLE o(a COLLATE own UNIQUE)")
    file, last_writer = path.read_bytes(), 3054000 if sqlite3.sqlite_version_info < (3, 52) else 3040000
    call(node, "PUT", name, file[:96] + last_writer.to_bytes(4, "big") + file[100:], 201)
    assert run(node, "a", "PRAGMA integrity_check(t)") == [["ok"]]


def test_a_file_whose_index_begins_with_a_constant_is_loaded_in_time(cluster, tmp_path):
    node, path = start_current(cluster), tmp_path / "file"
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript("CREATE TABLE t AS WITH RECURSIVE c(v) AS (SELECT 1 UNION ALL SELECT v + 1 FROM c LIMIT 40000) SELECT v FROM c;"
                         "CREATE INDEX i ON t(0, v)")
    call(node, "PUT", "a", {"limits": {"statement_timeout": "10s"}}, 201)
    for query in "", "?no_integrity_check":
        assert "error" not in call(node, "POST", "a/db/load" + query, path.read_bytes()).text


def test_a_file_with_another_page_size_is_converted_with_its_digits(cluster, tmp_path):
    node = start_current(cluster)
    with contextlib.closing(sqlite3.connect(tmp_path / "file")) as db:
        db.executescript("PRAGMA page_size=1024; CREATE TABLE t(v, e); CREATE INDEX i ON t(v || '', e COLLATE NOCASE); INSERT INTO t VALUES(1.0 / 3, 'a')")
    call(node, "PUT", "a", (tmp_path / "file").read_bytes(), 201)
    assert run(node, "a", "PRAGMA integrity_check") == [["ok"]]


def test_a_file_with_a_stored_column_brings_its_digits(cluster, tmp_path):
    node, insert = start_current(cluster), "INSERT INTO t VALUES(0.1 + 0.2)"
    with contextlib.closing(sqlite3.connect(tmp_path / "file")) as db:
        db.executescript("CREATE TABLE t(v, g TEXT AS (v) STORED UNIQUE);" + insert)
    call(node, "PUT", "a", (tmp_path / "file").read_bytes(), 201)
    assert "UNIQUE" in failure(node, "a", insert)


def test_a_file_in_place_of_the_backup_brings_its_digits(cluster):
    path = configure(cluster)
    node = start_current(cluster, flags=["-auto-backup", path])
    call(node, "PUT", "a", status=201)
    node.execute("CREATE TABLE t(v); CREATE INDEX i ON t(v || ''); INSERT INTO t VALUES(0.1 + 0.2)")
    backed_up(node)
    file = call(node, "GET", "default/db/backup").body
    node.kill()
    shutil.rmtree(f"{cluster.root}/store/db.archive")
    pathlib.Path(cluster.root, "store", "db").write_bytes(gzip.compress(file[:84] + bytes(8) + file[92:]))
    assert cluster.start("new", flags=["-auto-restore", path]).rows("PRAGMA integrity_check") == [["ok"]]


def test_the_library_gives_a_current_sqlite_the_digits_of_the_database(cluster):
    node = start_current(cluster)
    node.execute("CREATE TABLE t(v); CREATE INDEX i ON t(CAST(v AS TEXT))")
    uri, loads = f"file:app?vfs=rqlite&url={librqlite.urls([node])}", ["env", f"PLAIN_SQLITE_EXTENSION={librqlite.library()}"]
    with contextlib.closing(Program(uri, "pinned", loads)) as sql:
        for digits, text in (17, EXACT), (15, "0.3"), (17, EXACT):
            call(node, "PATCH", "default", {"settings": {"real_digits": digits}})
            assert sql("INSERT INTO t VALUES(0.1 + 0.2) RETURNING CAST(v AS TEXT)") == [[text]]


# ---- indexes that the node computes differently ----

@pytest.mark.parametrize(("index", "length"), [("(lower(a))", 1), ("(a) WHERE lower(a) != 'ä'", 1), ("(lower(a))", 900)], ids=["key", "condition", "long"])
def test_a_reindex_of_a_program_is_checked(cluster, index, length):
    node = cluster.start()
    node.execute(f"CREATE TABLE t(a); CREATE INDEX i ON t{index}; INSERT INTO t(rowid, a) VALUES(-70000, '{'Ä' * length}'), (1, 'b')")
    db = connect(cluster, node)
    db.execute("INSERT INTO t VALUES('c')")
    db.execute("REINDEX i")
    db.create_function("lower", 1, str.lower, deterministic=True)
    with pytest.raises(sqlite3.OperationalError):
        db.execute("REINDEX i")
    assert node.rows("PRAGMA integrity_check") == [["ok"]]


def test_a_load_renews_the_stored_columns_that_differ(cluster, tmp_path):
    node = cluster.start()
    with contextlib.closing(sqlite3.connect(tmp_path / "file.db")) as db:
        db.create_function("lower", 1, str.lower, deterministic=True)
        db.executescript("CREATE TABLE t(a, b, s AS (lower(a)) STORED); CREATE INDEX i ON t(s); INSERT INTO t(a) VALUES('Ä')")
    assert node.request("POST", "/db/load", (tmp_path / "file.db").read_bytes()).status == 200
    eventually(lambda: node.rows("SELECT s FROM t") == [["Ä"]], "the new value, without a write")
    node.execute("UPDATE t SET b = 1")
    assert node.rows("PRAGMA integrity_check") == [["ok"]]


@pytest.mark.parametrize("table", ["(a COLLATE NOCASE UNIQUE, b)", "(a COLLATE NOCASE PRIMARY KEY, b) WITHOUT ROWID"], ids=["index", "table"])
def test_the_node_does_not_sort_an_index_with_the_collation_of_a_program(cluster, table, tmp_path):
    node = cluster.start()
    db, local = connect(cluster, node), sqlite3.connect(tmp_path / "local.db", isolation_level=None)
    for each in db, local:
        each.create_collation("NOCASE", lambda a, b: (a.lower() > b.lower()) - (a.lower() < b.lower()))
        each.executescript(f"CREATE TABLE t{table}; INSERT INTO t(a) VALUES('a'), ('B')")
    node.execute("VACUUM")
    in_another_order = "INSERT INTO t(a) VALUES('äa'), ('Äb'), ('äc'), ('Äd')"
    with pytest.raises(sqlite3.OperationalError):
        db.execute(in_another_order)
    local.execute(in_another_order)
    local.close()
    assert node.request("POST", "/db/load?no_integrity_check", (tmp_path / "local.db").read_bytes()).status == 200
    eventually(lambda: "It is not rebuilt, because a program may have its own collation" in node.log(), "the leader's check")
    for sql in "VACUUM", "ALTER TABLE t ALTER COLUMN b TO b TEXT":
        assert "would rebuild the index sqlite_autoindex_t_1" in failure(node, "default", sql)
    assert "would rebuild" in node.request("GET", "/db/backup?vacuum").text
    assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]


# ---- automatic maintenance ----

@pytest.mark.fuse
def test_the_node_does_not_write_to_the_database_of_a_program(cluster):
    node = cluster.start(flags=["-auto-optimize-int=100ms", "-auto-vacuum-int=300ms"])
    mount = Mount(cluster, [node], flags=["--import"])
    with contextlib.closing(sqlite3.connect(mount.path / "imported.db")) as db:
        db.executescript("CREATE TABLE t(n); CREATE INDEX i ON t(n); INSERT INTO t VALUES(1)")
    mount.start()
    writer, reader = mount.connect(), mount.connect("imported.db")
    writer("PRAGMA locking_mode=EXCLUSIVE", "CREATE TABLE t(n UNIQUE)", "INSERT INTO t VALUES(1)")
    reader("PRAGMA locking_mode=EXCLUSIVE", "SELECT * FROM t")

    def analyzed(name):
        return run(node, name, "SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_stat1'")
    for name in "later", "last":
        call(node, "PUT", name, status=201)
        run(node, name, CARDS)
        eventually(lambda name=name: analyzed(name), node.tail, 60)
    for sql, name in (writer, "default"), (reader, "imported"):
        sql("INSERT INTO t VALUES(2)")
        assert not analyzed(name)
        sql.close()
    call(node, "PATCH", "default", {"settings": {"maintenance": True}})
    eventually(lambda: analyzed("default"), node.tail, 60)
