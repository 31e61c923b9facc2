"""What programs see while the cluster does not answer, and with little permission or space
(internals/programs.md, "Only another client makes a database locked")."""
import concurrent.futures
import contextlib
import os
import pathlib
import subprocess
import time

import pytest

from harness import until, wait_leader
from harness.mount import Mount, SqlError

pytestmark = pytest.mark.fuse

TABLE, ROWS, RAISE = "CREATE TABLE t AS SELECT 1 AS n", "SELECT n FROM t", "UPDATE t SET n = n + 1"


@contextlib.contextmanager
def frozen(node):
    node.pause()
    try:
        yield
    finally:
        node.resume()


def test_an_election_is_only_a_delay(cluster):
    nodes = cluster.three()
    leader = wait_leader(nodes)
    mount = Mount(cluster, sorted(nodes, key=lambda node: node is not leader)).start()
    programs = {journal: mount.connect(f"{journal}.db") for journal in ("wal", "delete")}
    for journal, sql in programs.items():
        sql(f"PRAGMA journal_mode={journal}", TABLE, "PRAGMA busy_timeout=0")
    with frozen(leader), concurrent.futures.ThreadPoolExecutor() as pool:
        created = pool.submit(lambda: mount.connect("new.db")("PRAGMA busy_timeout=0", TABLE, ROWS))
        assert list(pool.map(lambda sql: sql("BEGIN", ROWS, RAISE, "COMMIT", ROWS), programs.values())) == [[[2]]] * 2
        assert created.result() == [[1]]


def test_a_killed_program_stops_waiting_for_its_lock(cluster):
    node = cluster.start()
    mount = Mount(cluster, [node], flags=["--timeout", "60s"]).start()
    sql = mount.connect()
    sql(TABLE)
    with frozen(node):
        sql.send(RAISE)
        time.sleep(0.2)
        sql.process.terminate()
        sql.process.wait(15)
    assert mount.connect()(RAISE, ROWS) == [[2]]


@pytest.mark.parametrize("end", ["commit", "timeout"])
def test_a_waiting_commit_does_not_block_its_directory(cluster, end):
    def use_directory():
        (mount.path / "file").write_text("text")
        (mount.path / "file").unlink()
        return other(ROWS)

    node = cluster.start()
    mount = Mount(cluster, [node], flags=["--max-staleness", "unlimited", *["--timeout", "3s"] * (end == "timeout")]).start()
    sql, other = mount.connect(), mount.connect("other.db")
    other("PRAGMA journal_mode=DELETE", TABLE)
    sql("PRAGMA journal_mode=DELETE", "PRAGMA synchronous=OFF", TABLE, "BEGIN", RAISE)
    with concurrent.futures.ThreadPoolExecutor() as pool, frozen(node):
        commit = pool.submit(sql, "COMMIT")
        time.sleep(0.3)
        assert pool.submit(use_directory).result(15) == [[1]]
        if end == "timeout":
            node.kill()
            with pytest.raises(SqlError, match="disk I/O error"):
                commit.result()
            node.start()
            return
        assert not commit.done()
    commit.result()
    assert sql(RAISE, ROWS) == node.rows(ROWS) == [[3]]


@pytest.mark.root
@pytest.mark.needs("setpriv")
def test_reader_without_write_permission_after_a_restart_of_the_wal(cluster):
    node = cluster.start()
    os.chmod(cluster.root, 0o755)
    mount = Mount(cluster, [node], flags=["--allow-other"]).start()
    owner, others = mount.connect(), [mount.connect() for _ in range(4)]
    owner(TABLE, "CREATE TABLE large AS SELECT randomblob(200000)")
    (mount.path / "default.db").chmod(0o644)
    for sql in others:  # each raises another read mark
        owner(RAISE)
        sql("BEGIN", ROWS)
    for sql in others:
        sql("COMMIT")
    reader = mount.connect(wrapper=["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"])
    assert reader(ROWS) == [[5]]
    owner("PRAGMA wal_checkpoint")
    node.execute(RAISE)
    until(lambda: reader(ROWS) == [[6]], "the new row")
    owner(f"!import mmap; f = open('{mount.path}/default.db-shm', 'r+b'); mmap.mmap(f.fileno(), 4096)[8] ^= 1")
    assert reader(ROWS) == [[6]]  # the two headers differ, as during a publication


def small_disk(cluster):
    state = pathlib.Path(cluster.root, "state")
    state.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=3m,mode=700", "none", state], check=False).returncode:
        pytest.skip("a tmpfs cannot be mounted")
    cluster.callback(subprocess.run, ["umount", "-l", state])
    return state


@pytest.mark.root
@pytest.mark.parametrize("journal", ["WAL", "DELETE"])
def test_replica_is_updated_in_place_between_transactions(cluster, journal):
    node, query = cluster.start(), "SELECT n, hex(substr(b, -8)) FROM t"
    node.execute("CREATE TABLE t AS SELECT 5 AS n, randomblob(2000000) AS b")
    mount = Mount(cluster, [node], flags=["--state", small_disk(cluster)]).start()
    idle, reader = mount.connect(), mount.connect()
    before = idle(f"PRAGMA journal_mode={journal}", "PRAGMA mmap_size=10000000", "CREATE TABLE u(n)", query)
    reader("BEGIN", "SELECT * FROM u")
    node.execute("UPDATE t SET n = 2, b = randomblob(2000000); CREATE TABLE added AS SELECT randomblob(50000)")
    until(lambda: "the disk of the replica has failed" in mount.log(), mount.tail, 30)
    time.sleep(0.4)
    assert reader(query) == before
    reader("COMMIT")
    until(lambda: "updated in place" in mount.log(), mount.tail, 30)
    assert idle(query) == reader(query) == node.rows(query)
    assert idle("INSERT INTO added VALUES(1)", "PRAGMA integrity_check") == [["ok"]]


@pytest.mark.root
@pytest.mark.parametrize("stopped", [True, False])
def test_replica_catches_up_without_space_for_two_versions(cluster, stopped):
    def read():
        with contextlib.closing(mount.connect()) as sql:
            return sql("SELECT n, hex(substr(b, -8)) FROM t")

    node, state = cluster.start(), small_disk(cluster)
    node.execute("CREATE TABLE t AS SELECT 5 AS n, randomblob(2000000) AS b")
    mount = Mount(cluster, [node], flags=["--state", state]).start()
    read()
    if stopped:
        mount.terminate()
    node.execute("UPDATE t SET n = 2, b = randomblob(2000000)")
    if stopped:
        mount.start()
    else:
        until((state / "default.version").exists, "the replica is closed", 30)
    assert read() == node.rows("SELECT n, hex(substr(b, -8)) FROM t")
    assert mount.connect()("CREATE TABLE u(n)", "PRAGMA integrity_check") == [["ok"]]
