"""A read on a mount sees every acknowledged write or fails, unless its user asks for less (docs/reference/mount.md)."""
import concurrent.futures
import contextlib
import os
import sqlite3
import threading

import pytest

from harness import until, wait_leader
from harness.mount import Mount, SqlError

pytestmark = pytest.mark.fuse

TABLE, ROWS, RAISE = "CREATE TABLE t AS SELECT 0 AS n", "SELECT n FROM t", "UPDATE t SET n = n + 1"


@pytest.fixture
def node(cluster):
    node = cluster.start()
    node.execute(TABLE)
    return node


@contextlib.contextmanager
def steady_writer(node):
    """Yields a list whose only element is the last value of n that was acknowledged."""
    def write():
        while not done.is_set():
            node.execute(RAISE)
            acknowledged[0] += 1

    acknowledged, done = [0], threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield acknowledged
        finally:
            done.set()
        writer.result()


@pytest.mark.parametrize("journal", ["WAL", "DELETE"])
def test_read_sees_the_write_that_was_just_acknowledged(cluster, journal):
    """The mount uses a follower, which learns of a commit after its client does."""
    nodes = cluster.three()
    leader = wait_leader(nodes)
    leader.execute(TABLE)
    mount = Mount(cluster, [node for node in nodes if node is not leader]).start()
    sql = mount.connect()
    sql(f"PRAGMA journal_mode={journal}")
    readers = [sql, mount.connect("default.db?mode=ro")]
    for n in range(1, 101):
        leader.execute(RAISE)
        assert readers[n % 2](ROWS) == [[n]]


@pytest.mark.parametrize("journal", ["WAL", "DELETE"])
def test_steady_writer_does_not_starve_a_reader(cluster, node, journal):
    sql = Mount(cluster, [node]).start().connect()
    sql(f"PRAGMA journal_mode={journal}")
    with steady_writer(node) as acknowledged:
        for _ in range(200):
            least = acknowledged[0]
            assert sql(ROWS)[0][0] >= least


def test_read_waits_for_the_cluster(cluster, node):
    mount = Mount(cluster, [node]).start()
    sql = mount.connect()
    sql(ROWS)
    node.kill()
    sql.send(ROWS)
    node.start().wait_ready()
    assert sql.receive() == [[0]]


def test_reads_fail_without_the_cluster(cluster, node):
    """With a rollback journal the error comes at once. In WAL mode SQLite repeats the lock for ten seconds."""
    mount = Mount(cluster, [node], flags=["--timeout", "500ms"]).start()
    sql = mount.connect()
    assert sql("PRAGMA journal_mode=DELETE", "PRAGMA busy_timeout=0", ROWS) == [[0]]
    node.kill()
    with pytest.raises(SqlError, match="locked"):
        sql(ROWS)
    assert "--max-staleness allows reads of older data" in mount.log()
    with pytest.raises(OSError, match="Input/output"):
        (mount.path / "default.db").read_bytes()
    with pytest.raises(SqlError):
        mount.connect("default.db?mode=ro&immutable=1")(ROWS)
    node.start().wait_ready()
    node.execute(RAISE)
    assert sql("PRAGMA busy_timeout=60000", ROWS) == [[1]]


@pytest.mark.parametrize("locking", ["NORMAL", "EXCLUSIVE"])
def test_first_read_of_a_stored_replica_needs_the_cluster(cluster, node, locking):
    mount = Mount(cluster, [node], flags=["--timeout", "500ms"]).start()
    with contextlib.closing(mount.connect()) as sql:
        sql(ROWS)
    mount.terminate()
    node.execute(RAISE)
    node.kill()
    mount.start()
    with pytest.raises(SqlError, match="locked"):
        mount.connect()("PRAGMA busy_timeout=0", f"PRAGMA locking_mode={locking}", ROWS)


def test_only_the_holder_of_a_lease_reads_locally(cluster, node):
    flags = ["--timeout", "500ms", "--single", "app", "--single-timeout", "60s", "--", "sh", "-c", "echo started; exec sleep 600"]
    holder = Mount(cluster, [node], "holder", flags).start()
    until(lambda: "started\n" in holder.log(), holder.tail)
    standby = Mount(cluster, [node], "standby", flags).start()
    local, confirmed = holder.connect(), standby.connect()
    assert local(ROWS) == confirmed(ROWS) == [[0]]
    node.pause()
    try:
        assert local(ROWS) == [[0]]
        with pytest.raises(SqlError, match="locked"):
            standby.connect()("PRAGMA busy_timeout=0", ROWS)
    finally:
        node.resume()


@pytest.fixture
def pool(cluster, node):
    """Connections of this process, whose locks SQLite merges."""
    path = Mount(cluster, [node]).start().path / "default.db"
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(contextlib.closing(sqlite3.connect(path, timeout=60, isolation_level=None, check_same_thread=False))) for _ in range(4)]


def test_connections_of_a_pool_are_current_if_they_take_turns(node, pool):
    for n in range(1, 101):
        node.execute(RAISE)
        assert pool[n % len(pool)].execute(ROWS).fetchall() == [(n,)]


def test_busy_pool_keeps_reading_and_never_goes_back(node, pool):
    """Overlapping reads may share a confirmation, so each is only certain to see the writes from before all of them."""
    def read(db):
        return [db.execute(ROWS).fetchall()[0][0] for _ in range(20)]

    with steady_writer(node) as acknowledged, concurrent.futures.ThreadPoolExecutor(len(pool)) as threads:
        for _ in range(10):
            least = acknowledged[0]
            for values in list(threads.map(read, pool)):
                assert values == sorted(values)
                assert values[0] >= least


def test_open_read_hides_the_other_reads_of_its_process(node, pool):
    """The limit that the reference states: the second connection makes no system call, so it needs no cluster."""
    first, second, *_ = pool
    assert second.execute(ROWS).fetchall() == [(0,)]
    first.execute("BEGIN").execute(ROWS).fetchall()
    node.pause()
    try:
        assert second.execute(ROWS).fetchall() == [(0,)]
    finally:
        node.resume()
    node.execute(RAISE)
    until(lambda: second.execute(ROWS).fetchall() == [(1,)], "the mount has fetched the commit")
    first.execute("COMMIT")
    node.execute(RAISE)
    assert second.execute(ROWS).fetchall() == [(2,)]


@pytest.mark.parametrize("call", ["open", "list"])
def test_lookup_waits_until_there_is_a_leader(cluster, call):
    """The only node that runs answers with 503, until the test starts a second one."""
    def create():
        return mount.connect("new.db")(TABLE, ROWS) == [[0]]

    def find():
        return "other.db" in os.listdir(mount.path)

    nodes = cluster.three()
    leader = wait_leader(nodes)
    survivor, other = (node for node in nodes if node is not leader)
    mount = Mount(cluster, [survivor]).start()
    assert leader.request("PUT", "/databases/other").status == 201
    leader.kill()
    other.kill()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        result = pool.submit(create if call == "open" else find)
        until(lambda: result.done() or "waiting for the cluster" in mount.log(), mount.tail, 60)
        other.start()
        assert result.result()
