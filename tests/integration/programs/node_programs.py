"""Programs with an embedded node, for test_node_sqlite.py. Each has its own process, because the library is never unloaded.
usage: node_programs.py FUNCTION DIRECTORY [flags of rqlited]"""
import concurrent.futures
import contextlib
import ctypes
import json
import os
import resource
import sqlite3
import sys
import threading
import time
import urllib.request
import uuid

import counter

CONNECTIONS = contextlib.ExitStack()


def connect(name="default", more="", busy_s=30):
    db = sqlite3.connect(f"file:{name}?vfs=rqlite-node{more}", uri=True, timeout=busy_s, isolation_level=None, check_same_thread=False)
    return CONNECTIONS.enter_context(contextlib.closing(db))


def value(db, sql="SELECT sum(n) FROM t"):
    return db.execute(sql).fetchall()[0][0]


def outcome(function, *arguments):
    try:
        function(*arguments)
    except sqlite3.Error as error:
        return error.sqlite_errorname.removeprefix("SQLITE_")
    return "OK"


def http(method, path, body):
    request = urllib.request.Request(f"http://{sys.argv[-1]}{path}", json.dumps(body).encode(), {"Content-Type": "application/json"}, method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        return response.read()


def with_table(*arguments):
    db = connect(*arguments)
    db.executescript("CREATE TABLE t(n); INSERT INTO t VALUES(1)")
    return db


def increments(_node):
    """Prints each attempt with its outcome and the value of the counter, until it is killed. One thread only reads, with the writer."""
    def attempts(db, kind):
        while True:
            key, seen = uuid.uuid4().hex, []
            steps = {"alone": ["INSERT INTO attempts VALUES(:key, (SELECT n + 1 FROM counter)) RETURNING key, n"],
                     "reader": ["BEGIN IMMEDIATE", "SELECT key, n FROM attempts ORDER BY rowid DESC LIMIT 1", "COMMIT"]}.get(
                kind, [kind, "SELECT :key, n + 1 FROM counter", "INSERT INTO attempts SELECT :key, n + 1 FROM counter", "COMMIT"])
            result = outcome(seen.extend, (row for sql in steps for row in db.execute(sql, {"key": key}).fetchall()))
            key, n = seen[0] if result == "OK" and seen else (key, 0)
            os.write(1, f"\nattempt {'READ' if kind == 'reader' and result == 'OK' else result} {key} {n} end\n".encode())
            outcome(db.rollback)
            time.sleep(0.002)

    for kind in "alone", "alone", "BEGIN IMMEDIATE", "BEGIN EXCLUSIVE", "BEGIN", "reader":
        threading.Thread(target=attempts, args=[connect(), kind]).start()
    threading.Event().wait()


def check_names(node):
    os.symlink("elsewhere", "default")
    with_table()
    os.remove("default")
    for more in f"&node={node.value}", "&level=none", "&level=linearizable&timeout=1m", "&_driver=1", "&mode=ro", "&cache=shared":
        assert value(connect(more=more)) == 1, more
    for more in ("level=strong", "level=", "levle=none", "level=none&level=weak", "node=0", "node=1x", "node=", f"node={node.value + 1}",
                 f"node={node.value + 2**64}", "timeout=5", "timeout=-1s", "nolock=1", "immutable=1", "cache=shared&node=99999"):
        assert outcome(connect, "default", "&" + more) == "CANTOPEN", more
    for name in "/default", "a/default", "Upper", "app.db", "x" * 100, "x" * 1000:
        assert outcome(connect, name) == "CANTOPEN", name
    assert outcome(connect, "new", "&mode=rw") == "CANTOPEN"
    assert outcome(connect(more="&mode=ro").execute, "DELETE FROM t") == "READONLY"
    sqlite, plain = ctypes.CDLL("libsqlite3.so.0"), ctypes.c_void_p()  # without the URI, it must not become a local file
    sqlite.sqlite3_open_v2(b"default", ctypes.byref(plain), 6, b"rqlite-node")
    assert sqlite.sqlite3_exec(plain, b"CREATE TABLE u(n)", None, None, None) == sqlite3.SQLITE_CANTOPEN
    os.rmdir(os.getcwd())  # it is empty
    assert value(with_table("new")) == 1


def check_reasons(_node):
    for name, more, reason in (("app.db", "", "a-z"), ("new", "&mode=rw", "database new"), ("default", "&level=x", "level must"),
                               ("default", "&timeout=5", "duration"), ("default", "&x=1", "unknown"), ("default", "&node=99", "not open")):
        assert outcome(connect, name, more) == "CANTOPEN"
        assert reason in counter.library.rqlite_node_error().decode()


def alone(_node):
    """Writes without a busy handler while the file `frozen` exists, which the test creates after it has frozen the leader."""
    writer, reader = with_table("default", "", 0), with_table("other", "", 0)
    writer.executescript("BEGIN; SELECT * FROM t")
    reader.executescript("BEGIN IMMEDIATE; SELECT * FROM t")
    print("has begun", flush=True)
    while not os.path.exists(f"{sys.argv[2]}.frozen"):
        time.sleep(0.02)
    print("results", outcome(writer.execute, "UPDATE t SET n = 2"), outcome(writer.commit), outcome(reader.commit), "end", flush=True)


def check_locks(node):
    a, b = with_table(), connect(busy_s=0.05)
    assert value(a, "PRAGMA journal_mode = WAL") == "wal"
    a.executescript("BEGIN; UPDATE t SET n = 2")
    assert outcome(b.execute, "UPDATE t SET n = 3") == "BUSY"
    b.executescript("PRAGMA busy_timeout = 30000; BEGIN")
    assert value(b) == 1
    a.commit()
    assert value(b) == 1
    assert outcome(b.execute, "UPDATE t SET n = 3") == "BUSY_SNAPSHOT"
    b.rollback()
    assert ctypes.CDLL(counter.LIBRARY).rqlite_node_close(node) == 4  # BUSY
    a.executescript("BEGIN EXCLUSIVE; COMMIT; CREATE TEMP TABLE copy AS SELECT * FROM t; VACUUM")
    assert value(b) == 2


def check_attach(_node):
    db, other = with_table(), with_table("other")
    db.executescript("ATTACH 'file:other?vfs=rqlite-node' AS o; BEGIN IMMEDIATE; UPDATE o.t SET n = 2; COMMIT; BEGIN IMMEDIATE; COMMIT")
    assert outcome(db.executescript, "BEGIN; UPDATE t SET n = 3; UPDATE o.t SET n = 3") == "IOERR_WRITE"
    db.executescript("VACUUM INTO 'copy'; ATTACH 'copy' AS file; UPDATE file.t SET n = 4; BEGIN IMMEDIATE; UPDATE t SET n = 5; COMMIT")
    db.executescript("ATTACH 'file:third?timeout=30s' AS third; CREATE TABLE third.u(n); DETACH third")
    assert value(connect("third"), "SELECT count(*) FROM u") == 0
    both = "BEGIN; UPDATE t SET n = n + 1; UPDATE file.t SET n = n + 1; COMMIT"
    assert outcome(db.executescript, both) == "IOERR_WRITE"
    assert os.listdir() == ["copy"]
    db.executescript("PRAGMA file.journal_mode = WAL;" + both)
    assert value(db) == 6
    assert value(other) == 2
    assert value(sqlite3.connect("copy")) == 5


def check_ended(_node):
    db = with_table()
    db.executescript("BEGIN; INSERT INTO t VALUES(2)")
    holder, = json.loads(http("GET", "/db/writers", None))["holders"]
    assert holder["program"] == "librqlite-node"
    http("DELETE", f"/db/writers/{holder['id']}", None)
    result = outcome(db.execute, "COMMIT")
    assert result == "IOERR_WRITE", result
    db.execute("INSERT INTO t VALUES(4)")
    assert value(db) == 5


def check_lost_writer(_node):
    """COMMIT fails, and changes no other file, if a database that it has only read has changed. A write over HTTP gets the writer
    after -tx-lock-timeout."""
    db, other = with_table(), with_table("other")
    db.execute("VACUUM INTO 'file'")
    file = CONNECTIONS.enter_context(contextlib.closing(sqlite3.connect("file:file", uri=True, isolation_level=None)))
    cases = [(db, "main", "BEGIN IMMEDIATE"),
             (db, "main", "ATTACH 'file:other?vfs=rqlite-node' AS o; BEGIN IMMEDIATE"),
             (db, "main", "PRAGMA o.synchronous = OFF; BEGIN IMMEDIATE; DELETE FROM o.t"),
             (file, "c", "ATTACH 'file:default?vfs=rqlite-node' AS c; BEGIN IMMEDIATE; DELETE FROM t"),
             (file, "c", "PRAGMA main.journal_mode = WAL; BEGIN IMMEDIATE; DELETE FROM t"),
             (connect(more="&level=linearizable"), "main", "ATTACH 'file' AS f; BEGIN IMMEDIATE; DELETE FROM f.t"),
             (db, "main", "DETACH o; ATTACH 'file' AS f; BEGIN IMMEDIATE; DELETE FROM f.t")]
    for n, (each, schema, begin) in enumerate(cases, 1):
        each.executescript(begin)
        assert value(each, f"SELECT n FROM {schema}.t") == n
        http("POST", "/db/execute", ["UPDATE t SET n = n + 1"])
        assert outcome(each.commit) == "IOERR_WRITE", begin
        assert each.in_transaction is False, begin
        assert value(other) == 1, begin
        assert value(file) == 1, begin


def reads_without_quorum(_node):
    """Reads at two levels once the test has added a second voter, and again when it has paused that."""
    default, local = with_table("default", "&timeout=2s"), connect(more="&level=none")
    print("ready", flush=True)
    for _ in sys.stdin:
        print(outcome(value, default), outcome(value, local), flush=True)


def check_attached_reads(_node):
    """A statement does not need the writer of a database that it only reads, and still gets its turn at the one that it writes."""
    def attached(name, other, busy_s=30):
        db = connect(name, busy_s=busy_s)
        db.execute(f"ATTACH 'file:{other}?vfs=rqlite-node' AS o")
        return db

    def repeat(db, sql):
        for _ in range(50):
            db.executescript(sql)

    to_main, to_attached = (f"UPDATE {a}.t SET n = n + (SELECT count(*) FROM {b}.t)" for a, b in (("main", "o"), ("o", "main")))
    a, b = with_table("a"), with_table("b")
    a.execute("BEGIN IMMEDIATE")
    attached("b", "a", 0).execute(to_main)
    attached("a", "b", 0).execute(to_attached)
    connect("a", busy_s=0).executescript("VACUUM INTO 'copy'; ATTACH 'copy' AS o;" + to_attached)
    a.commit()
    work = [(attached(*names), sql) for names in ("ab", "ba") for sql in (to_main, to_attached)]
    work += [(attached("a", "b"), f"BEGIN {kind}; {to_attached}; COMMIT") for kind in ("IMMEDIATE", "EXCLUSIVE")]
    with concurrent.futures.ThreadPoolExecutor(len(work)) as pool:
        list(pool.map(lambda each: repeat(*each), work))
    assert value(a) == 101
    assert value(b) == 203


def check_size_limit(_node):
    http("PUT", "/databases/small", {"limits": {"size": 50 * 4096}})
    db = with_table("small")
    for size in 300_000, 5_000_000:  # one request, and several
        assert outcome(db.execute, "INSERT INTO t VALUES(randomblob(?))", [size]) == "FULL"
    db.execute("INSERT INTO t VALUES(1)")
    assert value(db, "SELECT count(*) FROM t") == 2


def check_refused_group(_node):
    """A transaction waits for one that the leader then refuses."""
    def exclusive(db):
        db.execute("BEGIN EXCLUSIVE")
        assert value(db) == 2
        db.commit()

    def with_cursor(db):
        cursor = db.cursor()
        db.executescript("ATTACH ':memory:' AS m; BEGIN IMMEDIATE")
        outcome(cursor.execute, "SELECT n FROM t")
        outcome(db.commit)
        assert outcome(value, db) != "OK" or value(db) == 2
        cursor.close()
        assert value(db) == 2

    for second in exclusive, with_cursor:
        http("PUT", f"/databases/{second.__name__}", {"limits": {"size": 10 * 4096}})
        first = with_table(second.__name__)
        first.executescript("INSERT INTO t VALUES(1); BEGIN; INSERT INTO t VALUES(100), (zeroblob(60000))")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(second, connect(second.__name__))
            time.sleep(0.1)
            assert outcome(first.commit) == "FULL"
            waiting.result()


def check_few_places(_node):
    """Two databases can be open. One with a transaction is closed only if both have one."""
    def reader(name):
        writer, db = with_table(name), connect(name)
        db.executescript("BEGIN; SELECT * FROM sqlite_schema")
        writer.execute("UPDATE t SET n = 2")
        return db

    first = reader("first")
    for name in "abcd":
        with_table(name)
    assert value(first) == 1
    reader("second")
    assert value(connect("a")) == 1


def check_backup(_node):
    db, source, copy = with_table(), sqlite3.connect("source"), sqlite3.connect(":memory:")
    source.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t(n, b); INSERT INTO t VALUES(7, randomblob(100000))")
    source.backup(db)
    db.executescript("UPDATE t SET n = n + 1, b = NULL; VACUUM")
    connect().backup(copy)
    assert value(copy) == 8
    assert value(copy, "PRAGMA integrity_check") == "ok"


def check_fork(_node):
    writer, reader = with_table(), connect()
    assert value(reader) == 1
    writer.executescript("BEGIN; UPDATE t SET n = 2")
    if (child := os.fork()) == 0:
        seen = outcome(value, reader), outcome(writer.commit), outcome(connect), outcome(CONNECTIONS.close)
        os._exit(seen != ("IOERR_LOCK", "IOERR_WRITE", "CANTOPEN", "OK"))
    assert os.waitpid(child, 0)[1] == 0
    assert value(reader) == 1
    writer.commit()
    assert value(reader) == 2


def check_callback(node):
    """The log of a second node has the reason for an error, and its callback cannot use the first node."""
    library, second, db, seen = ctypes.CDLL(counter.LIBRARY), ctypes.c_uint64(), with_table(), []

    @ctypes.CFUNCTYPE(None, ctypes.c_void_p, ctypes.c_int, ctypes.c_char_p)
    def on_log(_context, _level, line):
        if b"level must be" in line:
            seen.extend([outcome(value, db), outcome(connect, "default", f"&node={node.value}")])

    callbacks = (ctypes.c_void_p * 6)(6 * ctypes.sizeof(ctypes.c_void_p), None, ctypes.cast(on_log, ctypes.c_void_p))
    options = (ctypes.c_char_p * 3)(b"-raft-addr", os.environb[b"SPARE_ADDRESS"])
    assert library.rqlite_node_open(b"second", options, callbacks, ctypes.byref(second)) == 0
    assert outcome(connect) == "CANTOPEN"  # it must name one of the nodes
    assert outcome(connect, "default", f"&node={second.value}&level=wrong") == "CANTOPEN"
    assert library.rqlite_node_close(second) == 0
    assert seen == ["IOERR_LOCK", "CANTOPEN"]
    assert value(db) == 1


def check_librqlite(_node):
    db = with_table()
    db.enable_load_extension(True)
    db.load_extension("librqlite.so")
    remote = sqlite3.connect(f"file:default?vfs=rqlite&url=http://{sys.argv[-1]}", uri=True, timeout=30, isolation_level=None)
    for each in remote, db, remote:
        each.execute("UPDATE t SET n = n + 1")
    assert value(db) == value(remote) == 4
    stale = sqlite3.connect(f"file:default?vfs=rqlite&staleness=1h&url=http://{sys.argv[-1]}", uri=True, timeout=0, isolation_level=None)
    stale.executescript("ATTACH 'file' AS f; SELECT * FROM t")
    for each in db, stale:  # beside a local file, a write needs no busy handler to get a current snapshot
        each.execute("UPDATE t SET n = n + 1")


def check_no_descriptor(_node):
    """With both libraries, the transaction ends if SQLite cannot open the temporary file for its savepoint."""
    db = connect()
    db.execute("""CREATE TABLE t AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < 1000)
                  SELECT 0 AS n, zeroblob(500) AS filler FROM c""")
    db.enable_load_extension(True)
    db.load_extension("librqlite.so")
    remote = sqlite3.connect(f"file:default?vfs=rqlite&url=http://{sys.argv[-1]}", uri=True, timeout=30, isolation_level=None)
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    for each in db, remote:
        each.executescript("BEGIN IMMEDIATE; UPDATE t SET n = 1; SAVEPOINT s")
        resource.setrlimit(resource.RLIMIT_NOFILE, (3, hard_limit))
        result = outcome(each.execute, "UPDATE t SET n = 2")
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft_limit, hard_limit))
        assert (result, each.in_transaction) == ("IOERR_WRITE", False), result
        assert value(each) == 0


if __name__ == "__main__":
    with counter.node(sys.argv[2], sys.argv[3:]) as handle, CONNECTIONS:
        globals()[sys.argv[1]](handle)
