"""Transactions that give up the writer (internals/transactions.md, "Suspend and replay"): conflicts, limits, claims, and the loss of a leader."""
import concurrent.futures
import contextlib
import json
import re
import subprocess
import sys
import threading
import time

import pytest

from common import leader_first, series, with_memory
from harness import sanitized, until, wait_leader
from harness.librqlite import run_command, urls
from harness.mount import Mount
from harness.transactions import Database, RolledBack, Transaction
from integration.backup.test_backup_without_space import small_disk

TABLES = ("CREATE TABLE t(id INTEGER PRIMARY KEY, v)", "CREATE TABLE other(v)", "CREATE TABLE counters(id INTEGER PRIMARY KEY, n)",
          "INSERT INTO counters VALUES(1, 0), (2, 0)")
INSERT, OTHER = "INSERT INTO t(v) VALUES(1)", "INSERT INTO other VALUES(1)"
READ, INCREMENT = "SELECT n FROM counters WHERE id=1", "UPDATE counters SET n=n+1 WHERE id=1"
CLAIM, SECOND_CLAIM = (f"UPDATE counters SET n=n+1 WHERE id={i} RETURNING n" for i in (1, 2))
MODES = ("concurrent", "write", "deferred")


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    return shared_cluster.three(["-tx-lock-idle=1m"])


@pytest.fixture(scope="module")
def single(shared_cluster):
    return shared_cluster.start("single", flags=["-tx-lock-idle=20ms"])


@pytest.fixture
def db(nodes):
    """At a follower. No idle transaction loses the writer or a claim because of a time limit."""
    leader = wait_leader(nodes)
    return Database(next(node for node in nodes if node is not leader), *TABLES)


@pytest.fixture
def short_idle(single):
    """A database in which an idle transaction soon loses the writer."""
    return Database(single, *TABLES)


@pytest.fixture
def pool():
    with concurrent.futures.ThreadPoolExecutor() as created:
        yield created


def metric(nodes, name):
    return sum(float(re.search(rf"^rqlited_{name} (\S+)", node.request("GET", "/metrics").text, re.MULTILINE)[1]) for node in nodes)


def blocked(nodes, send, *arguments):
    """Returns the result of send() when its request waits for a claim."""
    before = metric(nodes, "transaction_waits_total")
    result = send(*arguments)
    until(lambda: metric(nodes, "transaction_waits_total") > before, "the request waits for a claim")
    return result


def queued(nodes, pool, write, sql):
    """Returns the future of a write that waits for the writer."""
    future, leader = pool.submit(write, sql), wait_leader(nodes)
    until(lambda: future.done() or leader.status()["store"]["writers_waiting"], "the write has arrived")
    assert not concurrent.futures.wait([future], 0.2).done
    return future


def pipeline(db, baton, *statements):
    requests = [{"type": "execute", "stmt": {"sql": sql}} for sql in statements]
    return db.node.request("POST", db.prefix + "/v2/pipeline", {"baton": baton, "requests": requests}).json()


# ---- suspension and conflicts ----

def test_a_pause_with_default_settings(cluster, pool):
    db = Database(cluster.start(), *TABLES)
    order = db.begin("write", READ, INSERT)
    write = pool.submit(db.insert, INSERT)
    assert not concurrent.futures.wait([write], 3).done
    order("UPDATE t SET v='paid' WHERE id=last_insert_rowid()")
    order.commit()
    assert write.result() == 2
    assert db("SELECT * FROM t") == [[1, "paid"], [2, 1]]


def test_a_conflict_names_its_statement_and_changes_nothing(short_idle):
    t = short_idle.begin("concurrent", INSERT, READ, OTHER)
    short_idle(INCREMENT)
    for attempt in (lambda: t(INSERT), t.commit):
        with pytest.raises(RolledBack, match=f"^conflict: .*statement 2 .*{READ}"):
            attempt()
    assert short_idle("SELECT v FROM t UNION SELECT v FROM other") == []
    assert short_idle.insert(INSERT) == 1


def test_a_conflict_is_busy_for_libsql(db):
    baton = pipeline(db, None, "BEGIN CONCURRENT", INSERT, READ)["baton"]
    db(INCREMENT)
    error = pipeline(db, baton, "COMMIT")["results"][0]["error"]
    assert error["code"] == "SQLITE_BUSY"
    assert READ in error["message"]
    assert db("SELECT * FROM t") == []


@pytest.mark.parametrize("mode", ["write", "exclusive"])
def test_begin_takes_the_writer_for_libsql(nodes, db, pool, mode):
    baton = pipeline(db, None, "BEGIN " + {"write": "IMMEDIATE", "exclusive": "EXCLUSIVE"}[mode])["baton"]
    write = queued(nodes, pool, db, INCREMENT)
    assert pipeline(db, baton, "COMMIT")["results"][0]["type"] == "ok"
    write.result()


def test_a_transaction_that_only_reads_has_no_conflict(db):
    db.change(settings={"concurrent_transactions": True})
    readers = [db.begin(mode, READ) for mode in MODES]
    db(INCREMENT)
    for t in readers:
        assert t(READ) == [[0]]
        t.commit()


def test_an_ordered_table_keeps_the_writer(nodes, db, pool):
    db("CREATE TABLE rqlite_ordered_tables(name TEXT PRIMARY KEY); INSERT INTO rqlite_ordered_tables VALUES('t')")
    t = db.begin("concurrent", OTHER)
    db(OTHER)
    owner = db.begin("concurrent", CLAIM)
    t(INSERT)
    write = queued(nodes, pool, db.insert, INSERT)
    assert t(CLAIM) == [[1]], "if it waited for the claim, it would lose its id"
    owner.rollback()
    t.commit()
    assert write.result() == 2


def test_a_second_request_finds_the_transaction_busy(nodes, db, pool):
    owner, t = db.begin("concurrent", CLAIM), db.begin("concurrent")
    waiting = blocked(nodes, pool.submit, t, CLAIM)
    second = db.node.request("POST", t.path, [READ])
    assert second.status == 503
    assert "still executing an earlier request" in second.text
    owner.commit()
    assert waiting.result() == [[2]]
    t.commit()


def test_generated_ids_and_blind_updates_do_not_conflict(nodes, db):
    transactions = [db.begin("concurrent", INSERT, INCREMENT, node=node) for node in nodes]
    assert db.insert(INSERT) == 4
    for t in reversed(transactions):
        t.commit()
    assert db(f"SELECT group_concat(id), ({READ}) FROM t") == [["1,2,3,4", 3]]


@pytest.mark.parametrize(("mode", "sql"), [("exclusive", INSERT), ("write", INSERT), ("concurrent", "CREATE INDEX i ON other(v)")])
def test_keeps_the_writer(nodes, db, pool, mode, sql):
    t = db.begin(mode, sql, READ)
    write = queued(nodes, pool, db, INCREMENT)
    assert t(READ) == [[0]]
    t.commit()
    write.result()


@pytest.mark.parametrize("mode", ["write", "deferred", "exclusive"])
def test_the_idle_limit_rolls_back(short_idle, mode):
    t = short_idle.begin(mode, INSERT)
    short_idle(OTHER)
    with pytest.raises(RolledBack, match="-tx-lock-idle"):
        t.commit()


def test_changes_of_the_schema(short_idle):
    own = short_idle.begin("concurrent", "CREATE TABLE new(v)", "CREATE TEMP TABLE notes AS SELECT 7", "INSERT INTO new SELECT * FROM notes")
    unaffected, wider, dropped = (short_idle.begin("concurrent", sql) for sql in (INSERT, f"{INCREMENT}; SELECT * FROM t", OTHER))
    assert "no such table" in short_idle.post(["INSERT INTO new VALUES(1)"]).text
    short_idle("ALTER TABLE t ADD w DEFAULT 5; CREATE INDEX i ON t(w); DROP TABLE other")
    for t in (wider, dropped):
        with pytest.raises(RolledBack, match="^conflict:"):
            t.commit()
    own.commit()
    unaffected.commit()
    assert short_idle("SELECT * FROM t, new WHERE w=5") == [[1, 1, 5, 7]]


# ---- limits ----

def commit_megabytes(nodes, db, pool, count):
    t = db.begin("concurrent", INSERT)
    db(OTHER)
    for _ in range(count):
        t("INSERT INTO t(v) VALUES(length(?))", "x" * 2**20)
    write = queued(nodes, pool, db, OTHER)
    t.commit()
    write.result()
    assert db("SELECT sum(v) FROM t") == [[count * 2**20 + 1]]


def test_too_large_to_replay(nodes, db, pool):
    commit_megabytes(nodes, db, pool, 17)


def test_too_large_for_the_memory(cluster, pool):
    if sanitized(cluster.binary):
        pytest.skip("a sanitizer needs more memory")
    node = cluster.start(flags=["-on-disk", "-tx-lock-idle=1m"], wrapper=with_memory(cluster, "1", 64))
    commit_megabytes([node], Database(node, *TABLES), pool, 80)


@pytest.mark.root
def test_suspended_transactions_cannot_use_the_disk_reserve(cluster):
    node = cluster.node("1", flags=["-on-disk"])
    disk = small_disk(cluster, "disk", "32m")
    node.folder = str(disk / "data")
    node.start().wait_ready()
    db = Database(node, *TABLES)
    transactions = [db.begin("concurrent", "INSERT INTO t(v) VALUES(randomblob(200000))") for _ in range(200)]
    with pytest.raises(RolledBack, match="below the reserve"):
        list(map(Transaction.commit, transactions))


def test_an_operator_ends_a_long_replay_of_a_commit(short_idle, pool):
    db, running = short_idle, short_idle.prefix + "/db/running"
    t = db.begin("concurrent", INSERT, f"SELECT count(*) >= 0 FROM {series(f'({READ})')}")
    db("UPDATE counters SET n=1000000000000")
    commit = pool.submit(t.commit)
    until(lambda: db.node.request("GET", running).json()["requests"], "the commit is listed")
    request, = db.node.request("GET", running).json()["requests"]
    assert db.node.request("DELETE", f"{running}/{request['id']}").status == 200
    assert isinstance(commit.exception(), RolledBack)


def test_a_commit_with_a_used_key_causes_no_conflict(db):
    key = {"Idempotency-Key": "used"}
    db.begin("concurrent", OTHER).commit(headers=key)
    t = db.begin("concurrent", INSERT)
    assert t.post(suffix="/commit", headers=key).status == 422
    db(OTHER)
    t.commit()


@pytest.mark.parametrize("at_commit", [False, True])
def test_a_replay_counts_against_the_statement_timeout(db, at_commit):
    t = db.begin("concurrent", INSERT, f"SELECT count(*) >= 0 FROM {series(f'({READ})')}")
    db("UPDATE counters SET n=1000000000000")
    db.change(limits={"statement_timeout": "50ms"})
    with pytest.raises(RolledBack, match="timeout"):
        t.commit() if at_commit else t("SELECT 1")
    db.change(limits={"statement_timeout": None})
    assert db("SELECT * FROM t") == []


def test_a_replay_counts_against_the_size(db):
    db.change(limits={"size": 300000})
    first, second = (db.begin("concurrent", "INSERT INTO t(v) VALUES(zeroblob(200000))", "DELETE FROM other") for _ in range(2))
    first.commit()
    with pytest.raises(RolledBack, match="size"):
        second.commit()
    assert db("SELECT id FROM t") == [[1]]


# ---- claims ----

def test_returning_waits_in_the_order_of_arrival(nodes, db, pool):
    owner, second, third = db.begin("concurrent", CLAIM), db.begin("concurrent", INSERT), db.begin("concurrent")
    waiting = [blocked(nodes, pool.submit, t, CLAIM) for t in (second, third)]
    db.begin("concurrent", SECOND_CLAIM).commit()
    owner.commit()
    assert waiting[0].result() == [[2]]
    second.rollback()
    assert waiting[1].result() == [[2]]
    db(INCREMENT)  # other kinds of writes do not wait
    with pytest.raises(RolledBack, match="^conflict:"):
        third.commit()


def test_a_deadlock_becomes_one_conflict(nodes, db, pool):
    first, second = db.begin("concurrent", CLAIM), db.begin("concurrent", SECOND_CLAIM)
    waiting = blocked(nodes, pool.submit, first, SECOND_CLAIM)
    assert second(CLAIM) == [[1]]
    second.commit()
    with pytest.raises(RolledBack, match="^conflict:"):
        waiting.result()
    assert db("SELECT n FROM counters") == [[1], [1]]


def test_an_idle_owner_loses_its_claim(short_idle):
    owner = short_idle.begin("concurrent", CLAIM)
    short_idle.begin("concurrent", CLAIM).commit()
    with pytest.raises(RolledBack, match="^conflict:"):
        owner.commit()


@pytest.mark.parametrize("how", ["disconnect", "delete"])
def test_a_blocked_transaction_ends(nodes, db, how):
    owner, t = db.begin("concurrent", CLAIM), db.begin("concurrent", SECOND_CLAIM)
    with contextlib.closing(db.node.client()) as client:
        client.connect()
        blocked(nodes, client.connection.request, "POST", t.path, json.dumps([CLAIM]))
        if how == "delete":
            assert db.node.request("DELETE", t.path).status == 200
            assert client.connection.getresponse().status == 409
    db.begin("concurrent", SECOND_CLAIM).commit()
    owner.commit()
    db.begin("concurrent", CLAIM).commit()
    assert db("SELECT n FROM counters") == [[2], [1]]


@pytest.mark.parametrize("how", ["drop", "rename"])
def test_the_database_loses_its_name(nodes, db, pool, how):
    owner = db.begin("concurrent", CLAIM)
    waiting = blocked(nodes, pool.submit, db.begin("concurrent", INSERT), CLAIM)
    if how == "drop":
        assert db.node.request("DELETE", db.prefix).status == 200
    else:
        db.change(name=db.name + "-new")
    with pytest.raises(RolledBack):
        waiting.result()
    assert db.node.request("PUT", db.prefix).status == 201
    db(";".join(TABLES))  # a replay would have the same results here
    assert db.node.request("POST", owner.path + "/commit").status in (400, 404, 409)
    assert db(READ) == [[0]]
    if how == "rename":
        db.prefix += "-new"
        assert db.begin("concurrent")(CLAIM) == [[1]]


def test_the_database_is_closed(cluster, pool):
    node = cluster.start(flags=["-on-disk", "-db-max-open=1", "-tx-lock-idle=1m"])
    db = Database(node, *TABLES)
    owner, t = db.begin("concurrent", INSERT, CLAIM), db.begin("concurrent", INSERT)
    db(OTHER)
    opened = metric([node], "databases_opened_total")
    neighbor = Database(node, *TABLES)
    assert db.insert(INSERT) == 3
    assert metric([node], "databases_opened_total") >= opened + 2
    waiting = blocked([node], pool.submit, t, CLAIM)
    write = pool.submit(neighbor, INSERT)
    time.sleep(0.5)  # until the first database must give up its place
    owner.commit()
    assert waiting.result() == [[2]]
    t.commit()
    write.result()
    assert db("SELECT id FROM t") == [[1], [2], [3]]


@pytest.mark.parametrize("sql", [READ, CLAIM, "DELETE FROM other", CLAIM + " -- TIME"], ids=["query", "returning", "rows_affected", "with_time"])
def test_plain_writes_do_not_starve_a_transaction(db, pool, sql):
    done = threading.Event()

    def write():
        while not done.wait(0.005):
            db(f"{INCREMENT}; {OTHER}")

    def attempt():
        with contextlib.suppress(RolledBack):
            t = db.begin("concurrent", sql.replace("TIME", str(time.time())))
            time.sleep(0.1)
            t(INSERT)
            t.commit()
            return True
        return False

    writer = pool.submit(write)
    try:
        assert any(attempt() for _ in range(20))
    finally:
        done.set()
    writer.result()


@pytest.mark.parametrize("is_concurrent", [False, True])
def test_deferred_transactions_take_turns_too(db, is_concurrent):
    def attempts(_):
        for count in range(1, 20):
            with contextlib.suppress(RolledBack):
                t = db.begin("deferred")
                [[n]] = t(READ)
                time.sleep(0.1)
                t("UPDATE counters SET n=? WHERE id=1", n + 1)
                t.commit()
                return count
        return 20

    db.change(settings={"concurrent_transactions": is_concurrent})
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        assert max(pool.map(attempts, range(12))) <= 6
    assert db(READ) == [[12]]


# ---- failures of nodes ----

def test_the_leader_is_killed(cluster):
    leader, follower, third = leader_first(cluster)
    db, *others = (Database(follower, *TABLES) for _ in range(5))
    transactions = [each.begin(mode, "SELECT * FROM other", INCREMENT) for each, mode in zip((db, *others), MODES)]
    told = transactions[0]("INSERT INTO t(v) VALUES(random() || strftime('%f')) RETURNING *")
    outdated, exclusive = others[2].begin("write", INSERT), others[3].begin("exclusive", OTHER)
    leader.kill()
    transactions[1](INCREMENT)  # during the election
    for t in transactions:
        t.node = third
        t.commit()
    assert others[2].insert("INSERT INTO t(v) VALUES(2)") == 1  # ids stay in the order of the commits
    for t in (outdated, exclusive):
        with pytest.raises(RolledBack):
            t.commit()
    assert [db("SELECT * FROM t"), others[2]("SELECT * FROM t"), others[3]("SELECT * FROM other")] == [told, [[1, 2]], []]
    assert [each(READ) for each in (db, *others[:2])] == [[[1]], [[2]], [[1]]]


def test_not_committed_is_final_although_the_record_exists(cluster):
    leader, origin, _ = leader_first(cluster)
    db, key = Database(leader, *TABLES), {"Idempotency-Key": "k"}
    late, later, resumed, without_key, unasked = (db.begin("concurrent", INSERT, node=origin) for _ in range(5))
    origin.pause()
    for t in (late, later, resumed, without_key):  # a request waits in each of the two connections to the paused node
        until(lambda t=t: leader.request("POST", t.path + "/commit", None, 60, headers=key).status == 409, "the outcome is known", 60)
    origin.resume()
    until(lambda: origin.request("POST", "/db/query?level=strong", ["SELECT 1"]).text.count("values"), "the node has a leader")
    resumed(OTHER)  # so that its commit needs no replay
    for t in (resumed, late, later, without_key):
        with pytest.raises(RolledBack):
            t.commit(headers={} if t is without_key else key)
    unasked.commit(headers={"Idempotency-Key": "other"})
    assert db("SELECT id FROM t") == [[5]]


# ---- programs that send pages ----

def beside_a_program(db, execute):
    """A program does not know the reserved rowids."""
    taken, free, outdated = (db.begin("concurrent", *sql) for sql in ([INSERT], [INSERT, INCREMENT], [OTHER, READ]))
    execute("BEGIN IMMEDIATE", "INSERT INTO t(v) VALUES('program')", INCREMENT, "COMMIT")
    for t in (taken, outdated):
        with pytest.raises(RolledBack, match="^conflict:"):
            t.commit()
    free.commit()
    execute(f"INSERT INTO t(v) {READ}")
    assert db("SELECT * FROM t") == [[1, "program"], [2, 1], [3, 2]]
    assert db("PRAGMA integrity_check") == [["ok"]]


@pytest.mark.fuse
def test_beside_a_mount(cluster, nodes, db):
    beside_a_program(db, Mount(cluster, nodes).start().connect(f"{db.name}.db"))


def test_beside_rqlite_run(cluster, nodes, db):
    script = "import sqlite3, sys; sqlite3.connect('app.db', timeout=20).executescript(';'.join(sys.argv[1:]))"
    command = run_command("app.db", urls(nodes, db.name), sys.executable, "-c", script)
    beside_a_program(db, lambda *sql: subprocess.run([*command, *sql], cwd=cluster.root, timeout=60, check=True))
