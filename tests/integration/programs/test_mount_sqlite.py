"""Three versions of SQLite in a mount, in every journal and synchronous mode. A change reaches the cluster, or it fails."""
import concurrent.futures
import contextlib
import fcntl
import itertools
import struct
import time

import pytest

from harness import until
from harness.mount import Mount, SqlError

pytestmark = pytest.mark.fuse
versions = pytest.mark.parametrize("sqlite", ["system", "pinned", "apsw"])
numbers = itertools.count()

TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, v)"
SUMMARY = "SELECT count(*), sum(id), sum(length(v)), group_concat(hex(substr(v, -2))) FROM t"
FILL = "WITH n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n WHERE i < 40) INSERT INTO t(v) SELECT randomblob(3000) FROM n"
CHANGE = "UPDATE t SET v = randomblob(2900)"
TRANSACTIONS = [  # with a cache of five pages, most of them spill
    ["INSERT INTO t(v) VALUES('one')"],
    ["BEGIN", FILL, CHANGE, "COMMIT"],
    ["BEGIN", CHANGE, FILL, "ROLLBACK"],
    ["BEGIN IMMEDIATE", CHANGE, "SAVEPOINT s", FILL, CHANGE, "ROLLBACK TO s", "DELETE FROM t WHERE id % 3 = 0", "COMMIT"],
    ["BEGIN EXCLUSIVE", "COMMIT"],
    *([f"PRAGMA wal_checkpoint({mode})", "INSERT INTO t(v) VALUES('two')"] for mode in ("PASSIVE", "FULL", "RESTART", "TRUNCATE")),
    ["DELETE FROM t WHERE id NOT IN (SELECT id FROM t LIMIT 3)", "VACUUM"],
]


@pytest.fixture(scope="module")
def hosts(shared_cluster):
    node = shared_cluster.start()
    return node, [Mount(shared_cluster, [node], name).start() for name in "ab"]


class Database(contextlib.ExitStack):
    def __init__(self, node, mounts):
        super().__init__()
        self.node, self.mounts, self.name = node, mounts, f"d{next(numbers)}"

    def connect(self, sqlite, host=0):
        return self.enter_context(contextlib.closing(self.mounts[host].connect(f"{self.name}.db", sqlite)))

    def http(self, sql):
        return self.node.request("POST", f"/databases/{self.name}/db/request", [sql], timeout_s=60).rows()

    def check(self, *programs):
        for sql in programs:
            until(lambda sql=sql: sql(SUMMARY) == self.http(SUMMARY), "the rows of the cluster")
        for sql in (*programs, self.http):
            assert sql("PRAGMA integrity_check") == [["ok"]]


@pytest.fixture
def db(hosts):
    with Database(*hosts) as created:
        yield created


@versions
@pytest.mark.parametrize("locking", ["normal", "exclusive"])
@pytest.mark.parametrize("journal", ["wal", "delete", "truncate", "persist"])
def test_modes_are_replicated(db, sqlite, journal, locking):
    sql = db.connect(sqlite)
    assert sql(f"PRAGMA locking_mode={locking}", f"PRAGMA journal_mode={journal}") == [[journal]]
    sql(TABLE, "PRAGMA cache_size=5")
    other = db.connect("system", 1)
    for synchronous in range(4):
        sql(f"PRAGMA synchronous={synchronous}", f"PRAGMA mmap_size={synchronous % 2 << 28}")
        for statements in TRANSACTIONS:
            before = db.http(SUMMARY)
            after = sql(*statements, SUMMARY)
            assert after == db.http(SUMMARY), statements
            assert (after == before) == ("ROLLBACK" in statements or "BEGIN EXCLUSIVE" in statements), statements
        if locking == "normal":
            other("BEGIN IMMEDIATE", CHANGE, "COMMIT")
            db.http("INSERT INTO t(v) VALUES('http')")
            assert sql("BEGIN IMMEDIATE", SUMMARY) == db.http(SUMMARY)
            sql("COMMIT")
        db.check(sql, other)
    sql.close()
    again = db.connect(sqlite)
    assert again(CHANGE, "PRAGMA journal_mode=WAL") == [["wal"]]
    again(CHANGE)
    db.check(again, other)
    assert not [line for mount in db.mounts for line in mount.log().splitlines() if f"[WARN] {db.name}:" in line]


@versions
@pytest.mark.parametrize("before", ["journal_mode=WAL", "journal_mode=DELETE", "locking_mode=EXCLUSIVE"])
@pytest.mark.parametrize("journal", ["memory", "off"])
def test_modes_without_a_journal_are_replicated_or_refused(db, sqlite, journal, before):
    db.connect(sqlite)(TABLE)
    db.close()
    for synchronous in range(4):
        sql = db.connect(sqlite)
        rows = sql(f"PRAGMA {before}", f"PRAGMA synchronous={synchronous}", "PRAGMA cache_size=5", SUMMARY)
        if before == "journal_mode=WAL":
            assert sql(f"PRAGMA journal_mode={journal}", FILL, SUMMARY) == db.http(SUMMARY) != rows
        else:
            with pytest.raises(SqlError, match="I/O error"):
                sql(f"PRAGMA journal_mode={journal}", FILL)
            assert db.http(SUMMARY) == rows
            assert f"{db.name}: a change was refused" in db.mounts[0].log()
        sql.close()
    db.check(db.connect(sqlite))


@pytest.mark.parametrize("journal", ["wal", "delete"])
def test_writers_of_all_versions_on_two_mounts(db, journal):
    """They write enough for checkpoints and restarts of the WAL."""
    db.connect("system")(f"PRAGMA journal_mode={journal}", TABLE, FILL, "CREATE TABLE counter AS SELECT 0 AS n")
    programs = [db.connect(sqlite, host) for sqlite in ("system", "pinned", "apsw") for host in (0, 1)]

    def increment(sql):
        for _ in range(15):
            [[n]] = sql("BEGIN IMMEDIATE", "SELECT n FROM counter")
            assert sql(f"UPDATE counter SET n = {n + 1}", CHANGE, "COMMIT", "SELECT n FROM counter") > [[n]]

    with concurrent.futures.ThreadPoolExecutor(len(programs)) as pool:
        list(pool.map(increment, programs))
    assert db.http("SELECT n FROM counter") == [[90]]
    db.check(*programs)


@versions
def test_mode_changes_beside_another_writer(db, sqlite):
    """Some drivers set a journal mode for each connection. As with a file, that can fail without the busy handler."""
    sql = db.connect(sqlite)
    sql(TABLE)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for journal in ("delete", "wal") * 20:
            writes = pool.map(db.http, ["INSERT INTO t(v) VALUES('http')"] * 5)
            try:
                sql(f"PRAGMA journal_mode={journal}")
            except SqlError as error:
                assert "locked" in str(error)
            sql("INSERT INTO t(v) VALUES('mount')")
            list(writes)
            db.check(sql)
    assert db.http("SELECT count(*) FROM t") == [[240]]


@versions
def test_reader_keeps_its_snapshot(db, sqlite):
    reader, writer = db.connect(sqlite), db.connect(sqlite)
    writer(TABLE, FILL)
    rows = reader("PRAGMA cache_size=5", "BEGIN", SUMMARY)
    for _ in range(15):
        db.http(CHANGE)
        writer(CHANGE, "PRAGMA wal_checkpoint")
    assert reader(SUMMARY) == rows
    with pytest.raises(SqlError, match="locked"):
        reader(CHANGE)
    reader("ROLLBACK")
    db.check(reader, writer)


@pytest.mark.parametrize("journal", ["wal", "delete"])
def test_killed_program_is_rolled_back(db, journal):
    sql = db.connect("system")
    rows = sql(f"PRAGMA journal_mode={journal}", TABLE, FILL, SUMMARY)
    sql("PRAGMA cache_size=5", "BEGIN", CHANGE, FILL)
    sql.process.kill()
    survivor = db.connect("system")
    assert survivor("BEGIN IMMEDIATE", "COMMIT", SUMMARY) == rows
    db.http(CHANGE)
    db.check(survivor)


@versions
def test_leaving_wal_mode_drops_outdated_pages(db, sqlite):
    """With an ordinary file, SQLite keeps its cached page here."""
    sql = db.connect(sqlite)
    sql(TABLE, "INSERT INTO t(v) VALUES('first')")
    sql.close()  # the next connection reads the change counter from the file
    sql = db.connect(sqlite)
    sql(SUMMARY)
    other = db.connect(sqlite)
    other("INSERT INTO t(v) VALUES('second')")
    other.close()
    sql("PRAGMA journal_mode=DELETE", "INSERT INTO t(v) VALUES('third')")
    assert db.http("SELECT v FROM t") == [["first"], ["second"], ["third"]]


WRITE_LOCK, CHECKPOINT_LOCK = 120, 121


@versions
def test_checkpoint_continues_after_a_commit(db, sqlite):
    writer, sql = db.connect(sqlite), db.connect(sqlite)
    writer(TABLE, "PRAGMA wal_checkpoint", "BEGIN IMMEDIATE", FILL)
    sql("PRAGMA busy_timeout=20000", SUMMARY)
    sql.send("PRAGMA wal_checkpoint(TRUNCATE)")
    lock = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, CHECKPOINT_LOCK, 1, 0)
    with open(db.mounts[0].path / f"{db.name}.db-shm", "rb") as index:
        until(lambda: fcntl.fcntl(index, fcntl.F_GETLK, lock)[:2] == lock[:2], "the lock of the checkpoint")
    writer("COMMIT")
    assert sql.receive() == [[0, 0, 0]]
    db.check(writer, sql)


def test_write_lock_beside_a_checkpoint_has_the_writer(db):
    """These are the locks of apsw, if one thread checkpoints and another one begins a transaction."""
    other = db.connect("system", 1)
    other(TABLE, "BEGIN IMMEDIATE", FILL)
    with open(db.mounts[0].path / f"{db.name}.db", "rb"), open(db.mounts[0].path / f"{db.name}.db-shm", "r+b") as index:
        fcntl.lockf(index, fcntl.LOCK_EX, 1, CHECKPOINT_LOCK)
        with pytest.raises(BlockingIOError):
            fcntl.lockf(index, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, WRITE_LOCK)
        other("COMMIT")
        fcntl.lockf(index, fcntl.LOCK_EX, 1, WRITE_LOCK)
        assert db.connect("system")(SUMMARY) == db.http(SUMMARY)


@pytest.mark.parametrize("journal", ["wal", "delete"])
def test_process_that_has_waited_goes_first(db, journal):
    def begins(sql):
        try:
            return sql("PRAGMA busy_timeout=0", "BEGIN IMMEDIATE") == []
        except SqlError as error:
            assert "locked" in str(error)
            return False

    def is_held_back():
        end = time.monotonic() + 0.6
        while time.monotonic() < end:
            time.sleep(0.01)
            assert not begins(patient)
        eager("ROLLBACK")
        return not begins(eager)

    eager, patient = db.connect("system"), db.connect("system")
    eager(f"PRAGMA journal_mode={journal}", TABLE)
    for follower in (patient, eager):  # the second time, the waiting one has given up
        until(lambda: begins(eager), "the lock")
        until(is_held_back, "a turn for the other process", 20)
        until(lambda follower=follower: begins(follower), "the lock")
        follower("ROLLBACK")


def test_exclusive_program_is_killed_while_it_restarts_the_wal(db):
    sql = db.connect("system")
    sql("PRAGMA journal_mode=WAL", TABLE, FILL, "PRAGMA wal_checkpoint", "PRAGMA locking_mode=EXCLUSIVE")
    sql("!import resource; resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))")  # the new header does not reach the mount
    with pytest.raises(SqlError):
        sql("INSERT INTO t(v) VALUES('lost')")
    sql.process.kill()
    survivor = db.connect("system")
    survivor(CHANGE)
    db.check(survivor)
