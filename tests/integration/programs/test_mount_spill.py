"""`rqlite mount`: a statement that outgrows SQLite's cache needs another read lock while it runs. If it does not get that lock,
it fails with "locking protocol", but SQLite keeps the changes that it has made so far. They must never be committed. The same holds
after a failed read, and after a refusal of the exclusive lock that a statement needs with a rollback journal."""
import fcntl
import mmap
import pathlib
import struct
import subprocess
import time

import pytest

from harness.mount import Mount, SqlError

pytestmark = pytest.mark.fuse

ROW_COUNT = 2000
INCREMENT, VALUES = "UPDATE t SET n = n + 1", "SELECT n, count(*) FROM t GROUP BY n"
WAL_READ_LOCKS = range(124, 128)  # offsets in the WAL index
LAST_FRAME_AT, LAST_READ_MARK_AT = 16, 116  # likewise


@pytest.fixture
def node(cluster):
    node = cluster.start()
    node.execute(f"""CREATE TABLE t AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < {ROW_COUNT})
                     SELECT 0 AS n, zeroblob(500) AS filler FROM c""")
    return node


def begin(mount):
    sql = mount.connect()
    sql("PRAGMA cache_size=10", "BEGIN IMMEDIATE")
    return sql


def test_statement_continues_on_a_stale_replica(cluster, node):
    sql = begin(Mount(cluster, [node], flags=["--max-staleness", "1s"]).start())
    node.pause()
    try:
        time.sleep(1.5)
        sql(INCREMENT)
    finally:
        node.resume()
    sql("COMMIT")
    assert node.rows(VALUES) == [[1, ROW_COUNT]]


@pytest.mark.parametrize("later_reader", [False, True])
def test_half_finished_statement_is_not_committed(cluster, node, later_reader):
    mount = Mount(cluster, [node]).start()
    sql = begin(mount)
    with open(mount.path / "default.db-shm", "r+b") as index:
        for offset in WAL_READ_LOCKS:
            fcntl.lockf(index, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, offset)
        with pytest.raises(SqlError, match="locking protocol"):
            sql(INCREMENT)
    if later_reader:  # as another connection of the same process would
        sql(f"!index = open('{index.name}'); fcntl.lockf(index, fcntl.LOCK_SH, 1, {WAL_READ_LOCKS[-1]})")
    with pytest.raises(SqlError, match="disk I/O error"):
        sql("COMMIT")
    assert node.rows(VALUES) == [[0, ROW_COUNT]]
    sql(INCREMENT)
    assert node.rows(VALUES) == [[1, ROW_COUNT]]


def test_frames_need_a_read_lock(cluster, node):
    """This check covers refusals of the lock that the replica does not see, such as errors of the kernel."""
    mount = Mount(cluster, [node]).start()
    sql = begin(mount)
    sql(INCREMENT)
    sql(f"!index = open('{mount.path}/default.db-shm'); fcntl.lockf(index, fcntl.LOCK_UN, {len(WAL_READ_LOCKS)}, {WAL_READ_LOCKS[0]})")
    with pytest.raises(SqlError, match="disk I/O error"):
        sql("COMMIT")
    assert node.rows(VALUES) == [[0, ROW_COUNT]]


def test_earlier_reader_does_not_hide_a_refused_lock(cluster, node):
    """Another connection of the process already has a read lock, so the mount cannot see that the writer has none."""
    mount = Mount(cluster, [node]).start()
    sql = mount.connect()
    sql(f"!other = sqlite.connect('{mount.path}/default.db'); other.execute('SELECT count(*) FROM t').fetchall()")
    sql("CREATE TABLE log(x)", "!other.execute('BEGIN').execute('SELECT * FROM log')")
    sql("PRAGMA wal_checkpoint", "PRAGMA cache_size=10", "BEGIN IMMEDIATE")
    with open(mount.path / "default.db-shm", "r+b") as index, mmap.mmap(index.fileno(), mmap.PAGESIZE) as header:
        fcntl.lockf(index, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, WAL_READ_LOCKS[-1])  # like a reader that is paused while it sets its mark
        struct.pack_into("I", header, LAST_READ_MARK_AT, *struct.unpack_from("I", header, LAST_FRAME_AT))
        with pytest.raises(SqlError, match="locking protocol"):
            sql(INCREMENT)
    with pytest.raises(SqlError, match="disk I/O error"):
        sql("COMMIT")
    assert node.rows(VALUES) == [[0, ROW_COUNT]]


@pytest.mark.parametrize("setting", ["journal_mode=WAL", "journal_mode=DELETE", "locking_mode=EXCLUSIVE"])
def test_statement_with_a_failed_read_is_not_committed(cluster, node, setting):
    """SQLite would report EIO as a malformed database, and would not roll back. Since 3.37 it refuses a COMMIT afterwards, but not
    the automatic commit at the end of another statement."""
    node.execute("CREATE TABLE log(x)")
    state = pathlib.Path(cluster.root, "state")
    sql = Mount(cluster, [node], flags=["--state", state]).start().connect()
    sql(f"PRAGMA {setting}", "SELECT * FROM log")
    replica = max(state.rglob("*"), key=lambda path: path.stat().st_size)
    with open(replica, "r+b") as file:
        file.seek(200 * 4096 + 3000)
        file.write(b"damage")
    sql("!unfinished = db.execute('INSERT INTO log VALUES (1), (2) RETURNING x')")
    with pytest.raises(SqlError, match="disk I/O error"):
        sql(INCREMENT)
    sql("!try: unfinished.fetchall()\nexcept sqlite.Error: pass")
    assert node.rows(VALUES) == [[0, ROW_COUNT]]
    assert node.rows("SELECT * FROM log") == []


@pytest.mark.root
def test_refused_exclusive_lock_ends_the_transaction(cluster, node):
    """The mount refuses the lock while another file system covers the directory of the program."""
    mount = Mount(cluster, [node]).start()
    sql = mount.connect(wrapper=["unshare", "--mount", "--propagation", "private"])
    sql("PRAGMA journal_mode=DELETE", "PRAGMA cache_size=10", "BEGIN IMMEDIATE", "UPDATE t SET n = 1 WHERE rowid = 1")
    in_its_namespace = ["nsenter", "--mount", "--target", str(sql.process.pid)]
    subprocess.run([*in_its_namespace, "mount", "-t", "tmpfs", "none", mount.path], check=True)
    with pytest.raises(SqlError):
        sql(INCREMENT)
    subprocess.run([*in_its_namespace, "umount", mount.path], check=True)
    with pytest.raises(SqlError, match="no transaction is active"):
        sql("COMMIT")
    assert node.rows(VALUES) == [[0, ROW_COUNT]]
