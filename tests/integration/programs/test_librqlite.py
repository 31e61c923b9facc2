"""librqlite and `rqlite run` (docs/reference/programs.md). tests/applications/test_programs.py has real programs."""
import concurrent.futures
import contextlib
import os
import pathlib
import random
import shutil
import socket
import sqlite3
import struct
import subprocess
import sys
import time

import pytest

from harness import ROOT, eventually, librqlite, program, proxy, stores, wait_equal_bytes, wait_leader
from harness import pages as page_protocol
from harness.certificates import Certificates
from harness.checksum import crc32c
from harness.librqlite import run_command, urls
from harness.random_sql import Generator

ROWS = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < {}) SELECT i, randomblob({}) FROM c"
SCHEMA_OF_SEVERAL_PAGES = "".join(f"CREATE TABLE other{i}({'x' * 500});" for i in range(20)) + f"CREATE TABLE t(n, b); INSERT INTO t {ROWS.format(50, 500)}"


def connect(cluster, nodes, **options):
    return cluster.enter_context(contextlib.closing(librqlite.connect(urls(nodes), **options)))


def value(db, sql):
    return db.execute(sql).fetchall()[0][0]


def error(db, sql):
    with pytest.raises(sqlite3.Error) as raised:
        db.execute(sql).fetchall()
    return raised.value.sqlite_errorname


@pytest.mark.quick
def test_programs_and_http_clients_share_the_database(cluster):
    nodes = cluster.three()
    a, b = connect(cluster, nodes[1:]), connect(cluster, nodes[2:])
    assert [value(a, f"PRAGMA {p}") for p in ("journal_mode=WAL", "locking_mode=EXCLUSIVE")] == ["wal", "normal"]
    a.executescript("PRAGMA page_size=1024; CREATE TABLE t(n); INSERT INTO t VALUES(1)")
    nodes[0].execute("INSERT INTO t VALUES(2); CREATE TABLE u(n)")
    b.executescript("INSERT INTO u SELECT sum(n) FROM t; ALTER TABLE t ADD COLUMN m")
    nodes[2].execute("UPDATE t SET m = 5")
    assert value(a, "SELECT sum(m) + (SELECT n FROM u) FROM t") == 13
    assert nodes[1].rows("SELECT * FROM u", "linearizable") == [[3]]
    assert a.execute("SELECT 1").fetchall()
    assert not os.path.exists("app")
    wait_equal_bytes(nodes)


def test_transactions_follow_the_rules_of_wal_mode(cluster):
    node = cluster.start(flags=["-tx-lock-idle=1m"])
    a, b = connect(cluster, [node]), connect(cluster, [node], busy_s=0.3)
    a.executescript(f"CREATE TABLE t(n, b); CREATE TABLE u(n); INSERT INTO t {ROWS.format(500, 1000)}; INSERT INTO u VALUES(0)")
    b.executescript("BEGIN; SELECT * FROM u")
    node.execute("UPDATE t SET n = 0, b = zeroblob(900)")
    assert value(b, "SELECT sum(n) FROM t") == 125250, "it reads pages that were replaced before it first asked for them"
    assert error(b, "UPDATE u SET n = 1") == "SQLITE_BUSY_SNAPSHOT"
    assert value(b, "SELECT max(n) FROM t") == 500
    b.execute("ROLLBACK")
    a.executescript("BEGIN IMMEDIATE; UPDATE u SET n = 2")
    began = time.monotonic()
    assert value(b, "SELECT n FROM u") == 0
    assert error(b, "UPDATE u SET n = 3") == "SQLITE_BUSY"
    assert time.monotonic() - began >= 0.3
    a.execute("COMMIT")
    for _ in a.execute("SELECT n FROM t LIMIT 3"):  # it commits while a statement reads
        a.execute("UPDATE u SET n = n + 1")
    b.executescript("PRAGMA cache_size=2; BEGIN; DELETE FROM t; SAVEPOINT s; DROP TABLE u; ROLLBACK TO s; ROLLBACK; BEGIN IMMEDIATE; COMMIT")
    assert node.rows("SELECT (SELECT count(*) FROM t), n FROM u") == [[500, 5]]
    assert value(b, "SELECT count(*) FROM t") == 500


def test_a_transaction_that_loses_the_writer(cluster):
    nodes = cluster.three(["-tx-lock-timeout=200ms"])
    db = connect(cluster, nodes)
    db.executescript("CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES(1)")
    nodes[1].execute("INSERT INTO t VALUES(2)")
    assert error(db, "COMMIT") == "SQLITE_ABORT_ROLLBACK", "after SQLITE_BUSY, a program may repeat only its commit(), which succeeds"
    assert not db.in_transaction
    assert value(db, "SELECT sum(n) FROM t") == 2
    db.executescript(f"PRAGMA cache_size=2; BEGIN; INSERT INTO t SELECT 100 + 0 * i FROM ({ROWS.format(9000, 1)})")
    nodes[1].execute("INSERT INTO t VALUES(0)")
    assert error(db, "COMMIT") == "SQLITE_ABORT_ROLLBACK"
    assert value(db, "SELECT sum(n) FROM t") == 2
    db.executescript("BEGIN; INSERT INTO t VALUES(3)")
    wait_leader(nodes).kill()
    db.execute("COMMIT")  # nobody else has written
    assert value(db, "SELECT sum(n) FROM t") == 5


def test_a_commit_without_a_response_has_an_unknown_outcome(cluster, capfd):
    leader, *others = cluster.three()
    db = connect(cluster, [leader], timeout="1s")
    db.executescript("CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES(1)")
    for node in others:
        node.kill()
    assert error(db, "COMMIT") == "SQLITE_IOERR_FSYNC"
    assert "not known" in capfd.readouterr().err


def test_a_child_cannot_commit_the_transaction_of_its_parent(cluster):
    node = cluster.start()
    script = """if True:
        import os, sqlite3
        db = sqlite3.connect('db.sqlite3', isolation_level=None)
        db.executescript('CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES(1)')
        if os.fork() == 0:
            db.executescript('INSERT INTO t VALUES(2); COMMIT')
        os.wait()
        db.execute('COMMIT')"""
    done = run(cluster, urls([node]), sys.executable, "-c", script)
    assert done.returncode == 0
    assert "after fork()" in done.stderr
    assert node.rows("SELECT n FROM t") == [[1]]


def test_a_discarded_write_hides_no_earlier_one(cluster):
    leader, *others = nodes = cluster.three()
    leader.execute("CREATE TABLE t(n); CREATE TABLE u(n); INSERT INTO t VALUES(1)")
    db = connect(cluster, [leader])
    assert value(db, "SELECT n FROM t") == 1
    leader.execute("UPDATE t SET n = 2")
    for node in others:
        node.kill()
    assert "leadership lost" in leader.request("POST", "/db/execute", ["UPDATE t SET n = 3"]).text
    leader.pause()
    for node in others:
        node.start()
    wait_leader(others).execute("INSERT INTO u VALUES(1)")
    other = connect(cluster, others)
    leader.resume()
    wait_equal_bytes(nodes)
    db.execute("UPDATE t SET n = n + 10")
    assert value(other, "SELECT n FROM t") == 12


def test_a_write_leaves_a_node_that_has_stopped(cluster):
    nodes = cluster.three()
    db = connect(cluster, [nodes[1], nodes[0]])
    nodes[1].pause()
    db.execute("CREATE TABLE t(n)")
    nodes[1].kill()


@pytest.mark.parametrize("other", [0, 2], ids=["leader", "follower"])
def test_a_read_continues_at_a_node_that_no_program_has_used(cluster, other):
    """That is the state of each restarted node in a rolling upgrade. It learns of programs from a commit of several entries."""
    nodes = cluster.three()
    nodes[0].execute(f"CREATE TABLE t(n, b); INSERT INTO t {ROWS.format(2000, 2000)}; CREATE TABLE u(n)")
    wait_equal_bytes(nodes)
    writer, reader = connect(cluster, [nodes[1]]), connect(cluster, [nodes[1], nodes[other]])
    reader.execute("BEGIN")
    assert value(reader, "SELECT count(*) FROM u") == 0
    writer.execute("UPDATE t SET n = 0, b = randomblob(2000)")
    wait_equal_bytes(nodes)
    nodes[1].kill()
    assert value(reader, "SELECT count(*) FROM t WHERE n > 0") == 2000


def test_a_process_waits_only_once_for_a_silent_node(cluster):
    node, silent = cluster.start(), cluster.enter_context(socket.create_server(("127.0.0.1", 0)))
    name = f"file:app?vfs=rqlite&url=http://127.0.0.1:{silent.getsockname()[1]},{urls([node])}"
    script = f"import sqlite3; kept = [sqlite3.connect('{name}', uri=True) for _ in range(3)]; kept[2].execute('CREATE TABLE t(n)')"
    assert run(cluster, urls([node]), sys.executable, "-c", script).returncode == 0
    silent.setblocking(False)
    silent.accept()[0].close()
    with pytest.raises(BlockingIOError):
        silent.accept()


def test_a_long_wait_for_the_writer_is_no_failure(cluster):
    """The library repeats its request after 3 s. HAProxy keeps the first one, which must not get the writer."""
    node = cluster.start(flags=["-tx-lock-timeout=4s"])
    db = cluster.enter_context(contextlib.closing(librqlite.connect(f"http://127.0.0.1:{proxy.round_robin(cluster, [node])}", timeout="1s")))
    connect(cluster, [node]).executescript("CREATE TABLE t(n); BEGIN IMMEDIATE")
    db.execute("INSERT INTO t VALUES(1)")
    assert node.log().count("rolling back a transaction") == 1


@pytest.mark.parametrize("other_program", [False, True])
def test_a_node_returns_to_a_copy_of_its_directory(cluster, other_program):
    """It uses the indexes of the lost writes again."""
    node = cluster.start()
    node.execute("CREATE TABLE t(n); CREATE TABLE u(n); INSERT INTO t VALUES(1)")
    node.terminate()
    shutil.copytree(node.folder, f"{node.folder}.copy")
    node.start().wait_ready()
    db = connect(cluster, [node])
    db.execute("INSERT INTO t VALUES(2)")
    node.terminate()
    shutil.rmtree(node.folder)
    os.rename(f"{node.folder}.copy", node.folder)
    node.start().wait_ready()
    for _ in range(5):
        (connect(cluster, [node]) if other_program else node).execute("INSERT INTO u VALUES(1)")
    assert value(db, "SELECT sum(n) FROM t") == 1


def test_a_snapshot_that_begins_after_a_strong_read_survives_a_write(cluster):
    """The entry of that read has the index that is the commit number of the write."""
    nodes = cluster.three()
    nodes[0].execute(f"CREATE TABLE t(n, b); INSERT INTO t {ROWS.format(50, 3000)}")
    nodes[0].rows("SELECT 1", "strong")
    readers = [connect(cluster, [node]) for node in nodes]
    for db in readers:
        db.executescript("BEGIN; SELECT * FROM sqlite_schema")
    nodes[0].execute("UPDATE t SET n = 2")
    wait_equal_bytes(nodes)
    assert [value(db, "SELECT sum(n) FROM t") for db in readers] == [1275] * 3
    assert [value(db.execute("COMMIT"), "SELECT sum(n) FROM t") for db in readers] == [100] * 3


@pytest.mark.parametrize("flags", [[], ["-on-disk"]])
def test_a_snapshot_and_a_cache_survive_large_changes(cluster, flags):
    node = cluster.start(flags=flags)
    assert node.request("PATCH", "/databases/default", {"settings": {"maintenance": False}}).status == 200
    node.execute(f"CREATE TABLE t(n, b); INSERT INTO t {ROWS.format(1000, 3000)}; CREATE TABLE u(n)")
    reader, version = connect(cluster, [node]), page_protocol.reply(page_protocol.send(node, page_protocol.SYNC, lease_id=7)).version
    reader.executescript("BEGIN; SELECT * FROM u")
    for _ in range(10):
        node.execute("UPDATE t SET n = -abs(n) - 1 WHERE rowid > 1")
    reply = page_protocol.reply(page_protocol.send(node, page_protocol.SYNC, version, lease_id=7))
    assert reply.flags == 0, "it names the changed pages"
    assert len(reply.list) == 4 * 999, "it names the changed pages"
    node.execute("DROP TABLE t")
    node.request("POST", "/snapshot")
    assert value(reader, "SELECT sum(n) FROM t") == 500500
    assert value(reader, "PRAGMA integrity_check") == "ok"


def test_a_snapshot_survives_a_smaller_file(cluster):
    nodes = cluster.three()
    connect(cluster, nodes).executescript(f"PRAGMA auto_vacuum=FULL; VACUUM; CREATE TABLE t(n, b); INSERT INTO t {ROWS.format(50, 3000)}")
    readers = [connect(cluster, [node]) for node in nodes]
    for db in readers:
        db.executescript("BEGIN; SELECT * FROM sqlite_schema")
    nodes[0].execute("DELETE FROM t WHERE n > 10")
    wait_equal_bytes(nodes)
    assert nodes[0].rows("PRAGMA page_count")[0][0] < 20
    assert [value(db, "SELECT sum(n) FROM t") for db in readers] == [1275] * 3


@pytest.mark.parametrize("journal_mode", ["DELETE", "OFF", "WAL"])
def test_exclusive_locking_loses_no_acknowledged_write(cluster, journal_mode):
    """SQLite then never releases a lock, and would use a WAL without shared memory."""
    node = cluster.start(flags=["-tx-lock-timeout=100ms"])
    node.execute("CREATE TABLE t(n)")
    librqlite.load()
    db = cluster.enter_context(contextlib.closing(sqlite3.connect(f"file:{cluster.root}/local.db", isolation_level=None, uri=True)))
    pathlib.Path(cluster.root, "app").touch()
    db.executescript(f"ATTACH 'file:{cluster.root}/app?vfs=rqlite&url={urls([node])}' AS c; PRAGMA locking_mode=EXCLUSIVE")
    with contextlib.suppress(sqlite3.Error):
        db.executescript(f"PRAGMA journal_mode={journal_mode}; BEGIN; INSERT INTO t VALUES(0)")
        node.execute("INSERT INTO t VALUES(0)")
        db.execute("COMMIT")
    db.rollback()
    for n in (1, 2):
        with contextlib.suppress(sqlite3.Error):
            db.execute("INSERT INTO t VALUES(?)", [n])
            assert [n] in node.rows("SELECT n FROM t")


def test_the_database_is_replaced(cluster):
    node, path = cluster.start(), f"{cluster.root}/other.db"
    db, other = connect(cluster, [node]), cluster.enter_context(contextlib.closing(sqlite3.connect(path)))
    db.executescript("CREATE TABLE a AS SELECT 'a'; CREATE TABLE b AS SELECT 'b'")
    other.executescript("CREATE TABLE b AS SELECT 'new b'; CREATE TABLE a AS SELECT 'new a'")  # it has the same schema cookie
    assert node.send("POST", "/db/load", pathlib.Path(path).read_bytes(), "application/octet-stream").status == 200
    assert value(db, "SELECT * FROM a") == "new a"
    db.execute("DROP TABLE b")
    assert node.rows("PRAGMA schema_version") == [[3]]
    other.execute("PRAGMA journal_mode=WAL")
    other.backup(db)
    assert value(db, "SELECT * FROM b") == "new b"


def test_a_local_file_with_the_name_of_the_label_has_a_journal(cluster, monkeypatch):
    monkeypatch.chdir(cluster.root)
    db = librqlite.connect(urls([cluster.start()]))
    db.executescript("ATTACH 'app' AS old; CREATE TABLE old.t(n); BEGIN; INSERT INTO old.t VALUES(1)")
    assert os.path.exists("app-journal")
    db.close()


def test_a_main_database_without_a_url_is_never_a_local_file(cluster):
    script = f"""
import ctypes, os, sqlite3
from harness import librqlite
librqlite.load()
c, db = ctypes.CDLL("libsqlite3.so.0"), ctypes.c_void_p()
assert c.sqlite3_open_v2(b"lost", ctypes.byref(db), 6, b"rqlite") == sqlite3.SQLITE_CANTOPEN
other = librqlite.connect("{urls([cluster.start()])}")
assert (c.sqlite3_open_v2(b"lost", ctypes.byref(db), 6, b"rqlite") or c.sqlite3_exec(db, b"CREATE TABLE t(n)", None, None, None)) == sqlite3.SQLITE_CANTOPEN
assert c.sqlite3_close(db) == 0 and not os.path.exists("lost")
other.executescript("CREATE TABLE t(n); VACUUM INTO 'copy'; ATTACH 'copy' AS copy; PRAGMA copy.journal_mode=WAL; INSERT INTO copy.t VALUES(1)")
assert sqlite3.connect("copy").execute("SELECT * FROM t").fetchall() == [(1,)]
"""
    done = subprocess.run([sys.executable, "-c", script], cwd=cluster.root, env={**os.environ, "PYTHONPATH": f"{ROOT}/tests"},
                          capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert done.stderr.count("no URL has reached") == 2, done.stderr


def test_no_parameter_is_ignored(cluster, capfd):
    nodes = [cluster.start()]
    connect(cluster, nodes, mode="rw", _busy_timeout=5)
    for rest, message in [("stalenes=1s", "3 of the URI is unknown"), ("url=http://other", "is repeated"), ("ca_cert=ca.pem", "needs a URL with https")]:
        with pytest.raises(sqlite3.OperationalError, match="unable to open"):
            sqlite3.connect(f"file:app?vfs=rqlite&url={urls(nodes)}&{rest}", uri=True)
        assert message in capfd.readouterr().err


def test_limits(cluster):
    node = cluster.start()
    db, reader = connect(cluster, [node], cache_mb=1), connect(cluster, [node])
    db.execute("CREATE TABLE t(n, b)")
    db.execute(f"INSERT INTO t {ROWS.format(9000, 4000)}")
    reader.executescript("CREATE TEMP TABLE copy(n); BEGIN; SELECT count(*) FROM (SELECT n FROM t LIMIT 5)")
    node.execute("UPDATE t SET n = -n")
    for number in range(1, 257):  # these readers take all leases
        page_protocol.send(node, page_protocol.SYNC, lease_id=number)
    assert error(reader, "SELECT sum(n) FROM t") == "SQLITE_BUSY_SNAPSHOT"
    assert error(reader, "INSERT INTO copy SELECT n FROM t") == "SQLITE_IOERR_READ"
    assert value(reader, "SELECT count(*) FROM copy") == 0
    db.executescript("DELETE FROM t WHERE n < -100; VACUUM")
    assert value(reader, "SELECT sum(n) FROM t") == -5050
    assert node.rows("PRAGMA integrity_check") == [["ok"]]
    assert value(db, "PRAGMA page_count") < 200


def test_random_sql_equals_a_local_file(cluster):
    """Three connections take turns, so each must learn the changes of the others."""
    nodes = cluster.three()
    connections = [connect(cluster, [node], cache_mb=1) for node in nodes]
    local, generator, choices = sqlite3.connect(":memory:", isolation_level=None), Generator(7, comparable=True), random.Random(7)

    def result(db, sql):
        db.text_factory = bytes
        try:
            return sorted(map(repr, db.execute(sql)))
        except (sqlite3.Error, sqlite3.Warning) as failure:
            return str(failure)

    for _ in range(150):
        db = choices.choice(connections)
        statements = [generator.statement(reads=30) for _ in range(choices.randrange(1, 6))]
        for sql in choices.choice([statements, ["BEGIN", *statements, choices.choice(["COMMIT", "ROLLBACK"]), "ROLLBACK"]]):
            if not sql.startswith("PRAGMA"):
                assert result(db, sql) == result(local, sql), sql
    wait_equal_bytes(nodes)
    assert nodes[0].rows("PRAGMA quick_check") == [["ok"]]


@pytest.mark.needs("haproxy")
def test_threads_behind_a_load_balancer(cluster):
    nodes = cluster.three()
    url = f"http://127.0.0.1:{proxy.round_robin(cluster, nodes)}"
    nodes[0].execute("CREATE TABLE t(n); INSERT INTO t VALUES(0)")

    def count(_):
        for _ in range(50):
            with contextlib.closing(librqlite.connect(url)) as db:
                db.execute("BEGIN IMMEDIATE")
                db.execute("UPDATE t SET n = ?", [value(db, "SELECT n FROM t") + 1])
                db.execute("COMMIT")
            nodes[1].execute("UPDATE t SET n = n + 1")

    with concurrent.futures.ThreadPoolExecutor(4) as threads:
        list(threads.map(count, range(4)))
    assert nodes[0].rows("SELECT n FROM t", "linearizable") == [[400]]


def test_staleness(cluster):
    node = cluster.start()
    db = connect(cluster, [node], staleness="1h")
    db.executescript("CREATE TABLE t(n); INSERT INTO t VALUES(1)")
    node.execute("UPDATE t SET n = 2")
    assert value(db, "SELECT n FROM t") == 1
    db.execute("UPDATE t SET n = n * 10")
    assert value(db, "SELECT n FROM t") == 20


def test_the_ca_file_may_have_only_an_intermediate_ca(cluster):
    made = Certificates(cluster.root)
    intermediate = made.make("intermediate", made.ca, names=None)
    cert, key = made.make("node", intermediate)
    node = cluster.node("1", flags=["-http-cert", cert, "-http-key", key]).start()
    eventually(lambda: "is now Leader" in node.log(), "a leader")
    with contextlib.closing(librqlite.connect(f"https://localhost:{node.http}", ca_cert=intermediate[0])) as db:
        assert value(db, "SELECT count(*) FROM sqlite_schema") == 0


def test_permissions_and_tls(cluster, capfd):
    made = Certificates(cluster.root)
    cert, key = made.make("node", made.ca)
    users = [{"username": name, "password": "p@ss", "perms": perms.split()}
             for name, perms in {"writer": "pages query execute", "reader": "pages query", "sql": "query execute"}.items()]
    node = cluster.node("1", flags=["-http-cert", cert, "-http-key", key, *cluster.credentials("users.json", *users)]).start()
    eventually(lambda: "is now Leader" in node.log(), "a leader")

    def open_as(user, host="localhost", **options):
        return cluster.enter_context(contextlib.closing(librqlite.connect(f"https://{user}@{host}:{node.http}", **options)))

    open_as("writer:p%40ss", "127.0.0.1", ca_cert=made.ca[0]).executescript(f"CREATE TABLE t(n, b); INSERT INTO t {ROWS.format(300, 3000)}")
    reader = open_as("reader:p%40ss", ca_cert=made.ca[0])
    reader.execute("CREATE TEMP TABLE copy AS SELECT * FROM t")
    assert value(reader, "SELECT count(*) FROM copy") == 300
    assert error(reader, "DELETE FROM t") == "SQLITE_READONLY"
    for user, options, text in [("sql:p%40ss", {"ca_cert": made.ca[0]}, "missing permission"), ("writer:wrong", {"ca_cert": made.ca[0]}, "wrong user"),
                                ("writer:p%40ss", {}, "certificate"), ("writer:p%40ss", {"host": "127.0.0.2", "ca_cert": made.ca[0]}, "127.0.0.2")]:
        with pytest.raises(sqlite3.Error):
            open_as(user, **options)
        assert text in (said := capfd.readouterr().err)
        assert "p%40ss" not in said


def test_a_schema_with_the_functions_of_the_program(cluster):
    node = cluster.start(flags=["-cdc-config", "stdout"])
    db = connect(cluster, [node])
    db.create_function("twice", 1, lambda n: 2 * n, deterministic=True)
    db.create_collation("backwards", lambda a, b: (a < b) - (a > b))
    db.executescript("CREATE TABLE own(n CHECK(twice(n) > 0), g AS (twice(n)), s COLLATE backwards UNIQUE); CREATE INDEX i ON own(twice(n));"
                     "INSERT INTO own VALUES(1, 'a'), (2, 'b'); CREATE TABLE plain(n)")
    assert "-- pages from a program, for the tables own" in node.request("GET", "/db/history").text
    eventually(lambda: '"after":{"n":2,"s":"b"}' in node.log(), "an event")
    node.execute("INSERT INTO plain VALUES(1)")
    backup = node.request("GET", "/db/backup").body
    assert "INSERT INTO" in node.request("GET", "/db/backup?fmt=sql&tables=plain").text
    node.execute("DELETE FROM plain")
    assert node.send("POST", "/db/load", backup, "application/octet-stream").status == 200
    assert node.rows("SELECT * FROM plain") == [[1]]
    assert value(db, "SELECT sum(g) + (SELECT count(*) FROM plain) FROM own") == 7


@pytest.mark.parametrize("columns", ["last", f"{'x' * 9000}, last"], ids=["leaf", "overflow"])
def test_a_wrong_edit_of_any_page_of_the_schema_is_refused(cluster, columns):
    node = cluster.start()
    db = connect(cluster, [node])
    db.execute("CREATE TABLE first(n)")
    node.execute(f"{SCHEMA_OF_SEVERAL_PAGES}; CREATE TABLE edited({columns})")
    db.executescript("INSERT INTO t(n) VALUES(1); PRAGMA writable_schema=ON")
    assert error(db, "UPDATE sqlite_schema SET sql = replace(sql, 'last', 'la,,') WHERE name = 'edited'") == "SQLITE_IOERR_WRITE"
    db.execute("UPDATE sqlite_schema SET sql = replace(sql, 'last', 'good') WHERE name = 'edited'")
    node.execute("INSERT INTO edited(good) VALUES(1)")
    assert node.rows("SELECT good FROM edited") == [[1]]


# ---- another version of SQLite ----

def test_both_sides_index_the_same_text_for_a_real_number(cluster):
    node = cluster.start()
    db = connect(cluster, [node])
    digits = 15 if sqlite3.sqlite_version_info < (3, 52) else 17
    if "is not possible" in node.request("POST", "/db/execute", [f"PRAGMA rqlite_settings='real_digits={digits}'"]).text:
        pytest.skip("the SQLite of the node cannot use the digits of this one")
    node.execute("CREATE TABLE t(a, b); CREATE INDEX i ON t(CAST(a AS TEXT)); CREATE UNIQUE INDEX u ON t(a || ',' || b)")
    insert = "INSERT INTO t SELECT column1, ? FROM (VALUES(0.1 + 0.2), (1.0 / 3), (1e15), (1e20), (-1e-7))"
    node.execute(insert, 1)
    db.execute(insert, [2])
    assert error(db, "INSERT INTO t VALUES(0.1 + 0.2, 1)") == "SQLITE_CONSTRAINT_UNIQUE"
    assert value(db, "PRAGMA integrity_check") == "ok"
    assert node.rows("PRAGMA integrity_check") == [["ok"]]
    assert db.execute("DELETE FROM t WHERE b = 1").rowcount == node.execute("DELETE FROM t WHERE b = 2")["rows_affected"] == 5


def test_a_file_whose_index_has_17_digits_can_be_loaded(cluster):
    node, path = cluster.start(), pathlib.Path(cluster.root, "new.db")
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.create_function("lower", 1, repr, deterministic=True)
        db.executescript("CREATE TABLE t AS SELECT 0.1 + 0.2 AS a; CREATE INDEX i ON t(lower(a))")
    if tuple(map(int, node.rows("SELECT sqlite_version()")[0][0].split("."))) < (3, 52):
        pytest.skip("this SQLite cannot verify such an index")
    assert node.send("POST", "/db/load", path.read_bytes(), "application/octet-stream").status == 200
    assert node.rows("SELECT count(*) FROM t WHERE lower(a) = '0.30000000000000004'") == [[1]]
    assert node.rows("PRAGMA integrity_check") == [["ok"]]


def test_an_index_that_the_program_computes_differently_is_refused(cluster, capfd):
    node = cluster.start()
    db = connect(cluster, [node])
    db.create_function("lower", 1, lambda text: text and text.lower(), deterministic=True)  # SQLite's own changes only ASCII
    versions = [node.rows("SELECT sqlite_version()")[0][0], sqlite3.sqlite_version]
    for table, index in [("(n, a)", "(n, lower(a) COLLATE NOCASE DESC)"), ("(n, a)", "(n) WHERE lower(a) = 'ä'"), ("(n, a)", "(n) WHERE lower(a) != 'ä'"),
                         ("(n, a, desc AS ('!'))", "(lower(a) || desc)"), ("(n, a, asc AS ('!'))", "(lower(a) || asc, n || asc ASC)"),
                         ("(n, a, rowid AS (lower(a)))", "(rowid)"), ("(n PRIMARY KEY, a) WITHOUT ROWID", "(lower(a))")]:
        node.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t{table}; CREATE INDEX computed ON t{index}")
        db.execute("INSERT INTO t VALUES(1, 'AB'), (2, 'ä'), (3, NULL)")
        assert error(db, "INSERT INTO t VALUES(4, 'Ä')") == error(db, "UPDATE t SET a = 'Ä' WHERE n = 1") == "SQLITE_IOERR_WRITE", index
        message = capfd.readouterr().err
        assert all(part in message for part in ["index computed", *versions])
        db.executescript("DROP INDEX computed; INSERT INTO t VALUES(4, 'Ä')")
        assert error(db, f"CREATE INDEX computed ON t{index}") == "SQLITE_IOERR_WRITE"
        assert node.rows("PRAGMA integrity_check") == [["ok"]]


def test_no_client_creates_a_schema_that_the_program_cannot_read(cluster):
    node = cluster.start()
    db, local = connect(cluster, [node]), cluster.enter_context(contextlib.closing(sqlite3.connect(":memory:")))
    refused = []
    for each in db, local:
        each.execute("CREATE TABLE t(a_1)")
    for sql in ["CREATE TABLE u(n DEFAULT 1_000)", "ALTER TABLE t ADD m DEFAULT 0xF_F", "CREATE VIEW v AS SELECT group_concat((a_1) ORDER BY a_1) FROM t",
                "CREATE TRIGGER r AFTER DELETE ON t BEGIN SELECT RAISE(FAIL, 'no ' || old.a_1); END",
                "CREATE TRIGGER s AFTER DELETE ON t BEGIN SELECT RAISE(FAIL, '1_0'), RAISE(IGNORE); END",
                "CREATE VIEW w AS SELECT sum(a_1) OVER (ORDER BY 1), a_1 ->> 1 FROM (SELECT * FROM t ORDER BY 1) ORDER BY 1"]:
        try:
            local.execute(sql)
            node.execute(sql)
        except sqlite3.OperationalError:
            refused.append(sql)
            assert f"a program with SQLite 3.{sqlite3.sqlite_version_info[1]}" in node.request("POST", "/db/execute", [sql]).text, sql
        assert value(db, "SELECT count(*) FROM t") == 0
    node.execute("VACUUM")
    assert not any("a program with" in node.request("POST", "/db/execute", [sql]).text for sql in refused)


# ---- pages of a faulty client ----

def commit(node, pages, grows=0, damage=0, offset=0):
    transaction = random.getrandbits(60) | 1
    version = page_protocol.reply(page_protocol.send(node, page_protocol.LOCK, transaction=transaction)).version
    rest = b"".join(struct.pack("<BIIHHH", 1, n, crc32c(page) ^ damage, 4100, offset, 4096) + page for n, page in sorted(pages.items()))
    response = page_protocol.send(node, page_protocol.COMMIT, version, rest, transaction=transaction, new_page_count=version.page_count + grows)
    page_protocol.send(node, page_protocol.UNLOCK, transaction=transaction)
    return response


def table_damage(node, table):
    numbers = [n for n, in node.rows(f"SELECT pageno FROM dbstat WHERE name = '{table}' AND pageno > 1", "linearizable")]
    return commit(node, dict.fromkeys(numbers, bytes(4096))).status


def test_invalid_pages_are_refused(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(n)")
    first = node.request("GET", "/db/backup").body[:4096]
    for pages, options in [({2: bytes(4096)}, {"damage": 1}), ({3: bytes(4096)}, {}), ({}, {"grows": 1}), ({1: first}, {"grows": 1}),
                           ({1: bytes(4096)}, {}), ({1: first[:16] + b"\x20" + first[17:]}, {}), ({1: first.replace(b"CREATE", b"CRUSTY")}, {})]:
        assert commit(node, pages, **options).status == 400, options
    assert "the edits of a page are malformed" in commit(node, {2: bytes(4096)}, offset=1).text
    assert "not enough" in commit(node, {1: first[:28] + struct.pack(">I", 2 ** 30) + first[32:]}, grows=2 ** 30 - 2).text
    node.execute("INSERT INTO t VALUES(1)")


def test_parts_take_effect_only_with_their_commit(cluster):
    node = cluster.start(flags=["-tx-lock-idle=1m"])
    node.execute("CREATE TABLE t AS SELECT 'old'")
    page = node.request("GET", "/db/backup").body[4096:8192].replace(b"old", b"new")
    edit = struct.pack("<BIIHHH", 1, 2, crc32c(page), 4100, 0, 4096) + page
    lock, unlock, end, part = page_protocol.LOCK, page_protocol.UNLOCK, page_protocol.COMMIT, page_protocol.PART
    for number, (steps, expected) in enumerate([
            ([(unlock, None, b"", 200), (end, 1, b"", 409)], "old"), ([(end, 0, b"", 409)], "old"), ([(end, 2, b"", 409)], "old"),
            ([(part, 2, b"", 409), (end, 1, b"", 409)], "old"), ([(end, 1, edit, 400)], "old"),
            ([(part, 0, edit, 200), (end, 1, b"", 200), (end, 1, b"", 200), (part, 0, edit, 409)], "new")], 1):
        version = page_protocol.reply(page_protocol.send(node, lock, transaction=number)).version
        for operation, position, rest, status in [(part, 0, edit, 200), *steps]:
            fields = {} if operation == unlock else {"new_page_count": 2, "part": position}
            assert page_protocol.send(node, operation, version, rest, transaction=number, **fields).status == status, number
        node.execute(f"PRAGMA user_version={number}")
        assert node.rows("SELECT * FROM t") == [[expected]], number


def test_a_load_repairs_what_a_client_has_damaged(cluster):
    nodes = cluster.three()
    nodes[0].execute(SCHEMA_OF_SEVERAL_PAGES)
    backup = nodes[0].request("GET", "/db/backup").body
    assert table_damage(nodes[1], "sqlite_schema") == 400
    assert table_damage(nodes[1], "t") == 200
    for node in nodes:
        for path, sql in [("/db/query?level=none", "SELECT * FROM t"), ("/db/request", "DELETE FROM t"), ("/db/execute", "CREATE TABLE u(n)")]:
            node.request("POST", path, [sql])
        node.request("GET", "/db/backup?noleader")
        node.request("POST", "/snapshot")
    nodes[2].kill()
    nodes[2].start()
    eventually(lambda: "is now Leader" in nodes[2].log_since_start(), "the node runs again")
    assert nodes[1].send("POST", "/db/load", backup, "application/octet-stream").status == 200
    nodes[2].execute("DELETE FROM t WHERE n > 10")
    wait_equal_bytes(nodes)
    assert nodes[2].rows("SELECT count(*) FROM t") == [[10]]
    assert not any("damaged" in node.log() for node in nodes)


def test_the_archive_undoes_what_a_client_has_damaged(cluster):
    settings = stores.config(cluster, "archive", type="file", interval="1h", archive=True, archive_interval="100ms", archive_retention="1h",
                             sub={"dir": os.path.join(cluster.root, "store"), "name": "db"})
    node = cluster.start(flags=["-auto-backup", settings])

    def archived_index():
        eventually(lambda: node.status()["auto_backups"]["archive"]["last_index"] == node.status()["store"]["raft"]["applied_index"], node.tail)
        return node.status()["auto_backups"]["archive"]["last_index"]

    archived_index()
    connect(cluster, [node]).executescript(SCHEMA_OF_SEVERAL_PAGES)
    good = archived_index()
    assert table_damage(node, "t") == 200
    assert archived_index() > good
    assert error(connect(cluster, [node]), "SELECT * FROM t") == "SQLITE_CORRUPT"
    restored = cluster.start("restored", flags=["-auto-restore", settings, "-restore-index", str(good)])
    assert value(connect(cluster, [restored]), "SELECT sum(n) FROM t") == 1275
    assert restored.rows("PRAGMA integrity_check") == [["ok"]]


# ---- rqlite run ----

def run(cluster, url, *words):
    return subprocess.run(run_command("db.sqlite3", url, *words), cwd=cluster.root, capture_output=True, text=True, timeout=60, check=False)


def test_run_never_falls_back_to_a_local_file(cluster):
    node, path = cluster.start(), pathlib.Path(cluster.root, "db.sqlite3")
    script = "import sqlite3, sys; sqlite3.connect(sys.argv[1], uri=True).execute('CREATE TABLE t(n)')"
    for url, words, text in [("http://127.0.0.1:1", ["true"], "refused"), ("http://", ["true"], "http://HOST:PORT"),
                             (urls([node]), ["--staleness=x", "true"], "duration"), (urls([node]), ["/sbin/ldconfig"], "linked statically")]:
        done = run(cluster, url, *words)
        assert done.returncode == 125, done.stderr
        assert text in done.stderr, done.stderr
        assert path.exists() is False, done.stderr
    assert "not a database" in run(cluster, urls([node]), sys.executable, "-c", script, "file:db.sqlite3?vfs=unix").stderr
    assert run(cluster, urls([node]), sys.executable, "-c", script, "other.db").returncode == 0
    assert node.rows("SELECT * FROM sqlite_schema") == []
    assert run(cluster, urls([node]), sys.executable, "-c", script, f"../{path.parent.name}/db.sqlite3").returncode == 0
    assert node.rows("SELECT name FROM sqlite_schema") == [["t"]]
    assert "placeholder" in path.read_text()


def test_the_options_survive_a_cleared_environment(cluster):
    users = {"username": "app", "password": "secret", "perms": ["all"]}, {"username": "*", "perms": ["ready", "status", "query"]}
    node = cluster.start(flags=cluster.credentials("users.json", *users))
    script = "import os, sqlite3; os.environ.clear(); sqlite3.connect('db.sqlite3').execute('CREATE TABLE t AS SELECT 7')"
    done = run(cluster, urls([node]), "--user=app:secret", sys.executable, "-c", script)
    assert done.returncode == 0, done.stderr
    assert node.rows("SELECT * FROM t") == [[7]], done.stderr
    assert "secret" not in pathlib.Path(cluster.root, "db.sqlite3").read_text()


def test_a_tenant_is_told_to_name_its_database(cluster):
    users = [{"username": "*", "perms": ["ready", "status"], "databases": {"a": ["all"]}}]
    node = cluster.start(flags=cluster.credentials("users.json", *users))
    assert "end each URL with /databases/NAME" in run(cluster, urls([node]), "true").stderr


def test_import(cluster):
    node, path = cluster.start(), pathlib.Path(cluster.root, "db.sqlite3")
    script = "import os, sqlite3; db = sqlite3.connect('db.sqlite3'); db.executescript('PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 7'); os._exit(0)"
    subprocess.run([sys.executable, "-c", script], cwd=cluster.root, check=True)
    assert "add --import" in run(cluster, urls([node]), "true").stderr
    assert run(cluster, f"http://127.0.0.1:1,{urls([node])}", "--import").returncode == 0
    assert node.rows("SELECT * FROM t") == [[7]]
    os.replace(f"{path}.imported", path)
    assert "already has tables" in run(cluster, urls([node]), "--import").stderr


def test_the_path_is_a_link(cluster):
    node, target = cluster.start(), pathlib.Path(cluster.root, "it's a \"file\"")
    os.symlink(target, f"{cluster.root}/db.sqlite3")
    assert run(cluster, urls([node]), sys.executable, "-c", "import sqlite3; sqlite3.connect('db.sqlite3').execute('PRAGMA user_version')").returncode == 0
    target.unlink()
    with contextlib.closing(sqlite3.connect(target)) as db:
        db.execute("CREATE TABLE t AS SELECT 7")
    assert run(cluster, urls([node]), "--import").returncode == 0
    assert node.rows("SELECT * FROM t") == [[7]]


def test_the_default_vfs_keeps_its_file_size(cluster):
    """PROJ 9.1 stores a pointer behind each file, and asks the default VFS for that size again when it closes the file."""
    script = """if True:
        import ctypes, sqlite3
        find = ctypes.CDLL('libsqlite3.so.0').sqlite3_vfs_find
        find.restype = ctypes.POINTER(ctypes.c_int * 2)
        before = find(None).contents[1]
        sqlite3.connect(':memory:')
        assert find(None).contents[1] == before"""
    assert run(cluster, urls([cluster.start()]), sys.executable, "-c", script).returncode == 0


def test_a_linked_program(cluster):
    node, source = cluster.start(), pathlib.Path(cluster.root, "main.c")
    source.write_text("""#include <rqlite.h>
        int main(int argc, char **argv) {
            sqlite3 *db;
            return argc != 2 || rqlite_register() || sqlite3_open_v2(argv[1], &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI, 0) ||
                   sqlite3_exec(db, "CREATE TABLE t AS SELECT 7", 0, 0, 0) || sqlite3_close(db);
        }""")
    folder = os.path.dirname(program("rqlite"))
    subprocess.run(["cc", "-Wall", "-Werror", source, f"-I{ROOT}/include", f"-L{folder}", f"-Wl,-rpath,{folder}", "-lrqlite", "-lsqlite3"],
                   cwd=cluster.root, check=True)
    subprocess.run(["./a.out", f"file:app?vfs=rqlite&url={urls([node])}"], cwd=cluster.root, check=True)
    assert subprocess.run(["./a.out", "file:app?vfs=rqlite"], cwd=cluster.root, check=False).returncode == 1
    assert node.rows("SELECT * FROM t") == [[7]]
    assert not os.path.exists(f"{cluster.root}/app")
    source.write_text('#include <dlfcn.h>\nint main(void) { return !dlopen("librqlite.so", RTLD_NOW); }')
    subprocess.run(["cc", source, f"-Wl,--enable-new-dtags,-rpath,{folder}"], cwd=cluster.root, check=True)
    assert run(cluster, urls([node]), "./a.out").returncode == 0, "under rqlite run, dlopen still uses the run path of its caller"


def test_an_election_needs_no_busy_timeout(cluster):
    nodes = cluster.three()
    leader = wait_leader(nodes)
    with contextlib.closing(librqlite.connect(librqlite.urls(sorted(nodes, key=lambda node: node is not leader)), busy_s=0)) as db:
        db.executescript("CREATE TABLE t(n); BEGIN; SELECT * FROM t")
        leader.pause()
        try:
            db.execute("INSERT INTO t VALUES(1)")
            db.execute("COMMIT")
        finally:
            leader.resume()
        assert db.execute("SELECT n FROM t").fetchall() == [(1,)]


def test_a_lock_that_was_given_up_at_a_frozen_node_gets_no_writer(cluster):
    nodes = cluster.three()
    leader = wait_leader(nodes)
    follower = next(node for node in nodes if node is not leader)
    lock = page_protocol.request(page_protocol.LOCK, transaction=7)
    with socket.create_connection(("127.0.0.1", follower.http), 60) as s:
        follower.pause()
        s.sendall(b"POST /db/pages/write HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % len(lock) + lock)
        s.shutdown(socket.SHUT_WR)
        follower.resume()
        assert s.recv(12) != b"HTTP/1.1 200"
