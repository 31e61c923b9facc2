"""`rqlite mount`: a statement that outgrows SQLite's cache needs another read lock while it runs. If it does not get that lock,
it fails with "locking protocol", but SQLite keeps the changes that it has made so far. They must never be committed."""
import fcntl
import time

import pytest

from harness.mount import Mount, SqlError

pytestmark = pytest.mark.fuse

ROW_COUNT = 2000
INCREMENT, VALUES = "UPDATE t SET n = n + 1", "SELECT n, count(*) FROM t GROUP BY n"
WAL_READ_LOCKS = range(124, 128)  # offsets in the WAL index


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
