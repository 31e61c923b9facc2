"""Costly statements end in time, and leave the event loop, threads and read connections to other databases
(internals/runtime.md, "Shares of processors")."""
import contextlib
import os
import re
import select
import socket
import sqlite3
import time

import pytest

from common import with_memory
from harness import sanitized, until
from integration.databases.test_databases_access import ENDLESS, begin, limit, limited, running, sql, unread
from integration.sql.test_extensions import compiled

CALL = "length(randomblob(20000000))"  # some tens of milliseconds
SEARCH = "hex(zeroblob(2500)) || value LIKE '%' || hex(zeroblob(2500)) || 1"  # as slow, without large allocations
SHAPES = {"rows": f"SELECT sum({SEARCH}) FROM json_each('{[0] * 1000}')",
          "one row": "SELECT " + "+".join([CALL] * 300),
          "script": f"SELECT {CALL};" * 300}
NEEDS_A_JOB = "SELECT 'a' LIKE 'a'"


@contextlib.contextmanager
def stops_soon(node):
    """Unlike a latency, CPU time does not depend on other load."""
    before = node.cpu_seconds()
    yield
    assert node.cpu_seconds() - before < 1.5


def states(node, name):
    return [request["state"] for request in running(node, name)]


def computes(node):
    before = node.cpu_seconds()
    until(lambda: node.cpu_seconds() > before + 0.1, "the statement")


def test_the_time_limit_interrupts_slow_functions(cluster):
    node = limited(cluster, ["-tx-idle-timeout=1m"], statement_timeout="100ms")
    for text in SHAPES.values():
        for endpoint in "query", "execute":
            with stops_soon(node):
                assert "statement_timeout" in sql(node, "a", text, endpoint).text
    for mode in "read", "write":
        with stops_soon(node):
            endpoint = "transaction/" + begin(node, "a", mode).json()["transaction"]
            assert "statement_timeout" in sql(node, "a", SHAPES["rows"], endpoint).text
    assert "statement_timeout" in sql(node, "a", f"INSERT INTO t VALUES(1); INSERT INTO t {SHAPES['rows']}").text
    assert sql(node, "a", "SELECT count(*) FROM t", "query").rows() == [[0]]


@pytest.mark.parametrize("endpoint", ["query", "execute"])
def test_disconnect_cancel_and_drop_interrupt_slow_functions(cluster, endpoint):
    node = limited(cluster)
    for how in "disconnect", "cancel", "drop":
        client = unread(cluster, node, f"POST /databases/a/db/{endpoint}", SHAPES["rows"])
        computes(node)
        with stops_soon(node):
            if how == "disconnect":
                client.close()
            else:
                path = f"/db/running/{running(node, 'a')[0]['id']}" if how == "cancel" else ""
                assert node.request("DELETE", f"/databases/a{path}").status == 200
                assert client.recv(100)
            until(lambda: not running(node, "default" if how == "drop" else "a"), "the end of the statement")


def test_the_time_limit_interrupts_the_counting_of_a_table(cluster):
    """SQLite counts in one instruction. This one reads and verifies 32 MB."""
    node = limited(cluster)
    sql(node, "a", f"INSERT INTO t SELECT zeroblob(2100) FROM json_each('{[0] * 8000}')").result()

    def has_begun():
        """If the node loses its processor, the limit can pass before the statement begins."""
        answer = sql(node, "a", "INSERT INTO t SELECT count(*) FROM t", "execute?db_timeout=500us").text
        assert "timeout" in answer or "context deadline exceeded" in answer
        return "timeout" in answer

    for _ in range(5):
        assert "error" in sql(node, "a", "SELECT count(*) FROM t", "query?db_timeout=500us").text
        until(has_begun, "a write was interrupted")
    sql(node, "a", "INSERT INTO t VALUES(1)").result()
    assert sql(node, "a", "SELECT count(*) FROM t", "query").rows() == [[8001]]


def becomes_idle(node):
    def is_idle():
        before = node.cpu_seconds()
        time.sleep(0.3)
        return node.cpu_seconds() - before < 0.015

    until(is_idle, "the end of the work")


def test_the_preparing_of_many_statements_is_interrupted(cluster):
    node, statements = limited(cluster), [f"SELECT {i} FROM wide" for i in range(3000)]
    sql(node, "a", "CREATE VIEW wide AS " + " UNION ".join([f"SELECT v FROM t WHERE v IN {tuple(range(200))}"] * 50)).result()
    client = unread(cluster, node, "POST /databases/a/db/request", *statements)
    computes(node)
    with stops_soon(node):
        client.close()
        becomes_idle(node)
    limit(node, statement_timeout="100ms")
    for endpoint in "query", "request":
        with stops_soon(node):
            assert "statement_timeout" in node.request("POST", f"/databases/a/db/{endpoint}", statements).text
            becomes_idle(node)


def file_with_a_costly_index(path, page_size=4096, size=5000000):
    with contextlib.closing(sqlite3.connect(path / "slow.db")) as db:
        db.create_function("hex", 1, lambda _: "", deterministic=True)  # so that only the node computes
        db.create_function("zeroblob", 1, lambda _: "", deterministic=True)
        db.executescript(f"PRAGMA page_size={page_size}; CREATE TABLE t AS SELECT {size} v FROM json_each('{[0] * 3000}');"
                         "CREATE INDEX i ON t(typeof(hex(zeroblob(v))) COLLATE NOCASE)")
    return (path / "slow.db").read_bytes()


def upload(cluster, node, path, body):
    client = cluster.enter_context(socket.create_connection(("127.0.0.1", node.http), 30))
    client.sendall(f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
    return client


def test_slow_checks_of_loaded_files_do_not_stop_a_fork(cluster, tmp_path):
    node = limited(cluster)
    body = file_with_a_costly_index(tmp_path)
    assert node.request("PUT", "/databases/c").status == 201
    clients = [upload(cluster, node, f"/databases/{name}/db/load", body) for name in "ac"]
    computes(node)
    assert node.request("PUT", "/databases/fork", {"from": "b"}, 15).status == 201
    assert not select.select(clients, [], [], 0)[0], "both checks still run"
    for client in clients:
        client.close()


@pytest.mark.slow
def test_the_time_for_a_loaded_file_allows_for_a_shared_processor(cluster, tmp_path):
    node = limited(cluster, statement_timeout="100ms")
    with contextlib.closing(sqlite3.connect(tmp_path / "slow.db")) as db:
        db.execute("CREATE TABLE megabyte AS SELECT zeroblob(1 << 20)")
    client = upload(cluster, node, "/databases/a/db/load", file_with_a_costly_index(tmp_path))
    assert not select.select([client], [], [], 9)[0], "the check still runs"
    client.close()


LOADS = pytest.mark.parametrize("page_size, load", [(4096, "load"), (1024, "load?no_integrity_check")], ids=["check", "page size"])


@LOADS
def test_the_work_on_a_loaded_file_ends_with_its_database(cluster, tmp_path, page_size, load):
    node = limited(cluster)
    upload(cluster, node, f"/databases/a/db/{load}", file_with_a_costly_index(tmp_path, page_size))
    computes(node)
    with stops_soon(node):
        assert node.request("DELETE", "/databases/a").status == 200
        becomes_idle(node)


@pytest.mark.slow
@LOADS
def test_the_work_on_a_loaded_file_has_a_time_limit(cluster, tmp_path, page_size, load):
    node = limited(cluster, statement_timeout="100ms")
    answer = node.request("POST", f"/databases/a/db/{load}", file_with_a_costly_index(tmp_path, page_size))
    assert answer.status == 500, "as for every refused file"
    assert "statement_timeout" in answer.text


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["vacuum", "fmt=sql"])
def test_a_backup_that_computes_has_a_time_limit(cluster, tmp_path, kind):
    node = limited(cluster)
    assert node.request("POST", "/databases/a/db/load?no_integrity_check", file_with_a_costly_index(tmp_path), 300).status == 200
    sql(node, "a", "ALTER TABLE t ADD g AS (length(hex(zeroblob(v))))").result()
    limit(node, statement_timeout="100ms")
    assert "statement_timeout" in node.request("GET", f"/databases/a/db/backup?{kind}").text


@pytest.mark.slow
def test_automatic_vacuum_has_a_time_limit(cluster, tmp_path):
    node = limited(cluster, ["-auto-vacuum-int=1s"])
    assert node.request("PATCH", "/databases/a", {"settings": {"maintenance": False}}).status == 200
    # The load computes the index too, so the limit comes afterwards.
    assert node.request("POST", "/databases/a/db/load?no_integrity_check", file_with_a_costly_index(tmp_path), 300).status == 200
    limit(node, statement_timeout="100ms")
    assert node.request("PATCH", "/databases/a", {"settings": {"maintenance": True}}).status == 200
    until(lambda: "automatic maintenance: execute timeout" in node.log(), "the end of the VACUUM")
    becomes_idle(node)


def test_rebuilding_an_index_has_the_memory_limit_of_a_write(cluster, tmp_path):
    if sanitized(cluster.binary):
        pytest.skip("a sanitizer needs more memory than the limit allows")
    flags = ["-extensions-path", compiled(cluster, "sample.so", 13, "sqlite3_extension_init")]
    node = cluster.node("1", flags=flags, wrapper=with_memory(cluster, "1", 256)).start()
    node.wait_ready()
    assert node.request("POST", "/db/load?no_integrity_check", file_with_a_costly_index(tmp_path, size=120000000)).status == 200
    node.execute("CREATE TABLE other(v)")
    node.kill()
    node.flags = []  # other functions, so the node verifies the index
    node.start().wait_ready()
    node.execute("INSERT INTO other VALUES(1)")
    assert "the index i cannot be verified" in node.log()


def test_a_dump_that_computes_ends_with_its_client(cluster):
    node = limited(cluster)
    sql(node, "a", f"INSERT INTO t SELECT 5000000 FROM json_each('{[0] * 3000}');"
                   "ALTER TABLE t ADD g AS (length(hex(zeroblob(v))))").result()
    client = unread(cluster, node, "GET /databases/a/db/backup?fmt=sql")
    computes(node)
    with stops_soon(node):
        client.close()
        becomes_idle(node)


@pytest.fixture
def one_long_call(cluster, tmp_path):
    """A node, a statement that nothing can interrupt, and a function that lets it end."""
    node = limited(cluster, ["-extensions-path", compiled(cluster, "sample.so", 13, "sqlite3_extension_init")])
    yield node, f"SELECT await('{tmp_path}/end')", (tmp_path / "end").touch
    (tmp_path / "end").touch()


def test_a_statement_that_has_not_stopped_is_listed_and_counted(one_long_call):
    node, text, end = one_long_call
    limit(node, statement_timeout="1s", requests=1)
    assert "statement_timeout" in sql(node, "a", text, "query").text
    assert states(node, "a") == ["stopping"]
    assert sql(node, "a", "SELECT 1").status == 503
    assert node.request("DELETE", "/databases/a").status == 200
    assert [request["sql"] for request in running(node, "default")] == ["-- a statement of a dropped database"]
    end()
    until(lambda: not running(node, "default"), "the end of the statement")


def test_statements_that_do_not_stop_leave_connections_and_threads(cluster, one_long_call):
    node, text, _ = one_long_call
    for name in "a", "default":
        for _ in range(30):
            unread(cluster, node, f"POST /databases/{name}/db/query", text)
    unread(cluster, node, "POST /databases/a/db/execute", text)
    until(lambda: (states(node, "a") + states(node, "default")).count("running") >= 6, "the statements")
    sql(node, "b", "INSERT INTO t VALUES(1)", "request?timeout=5s").result()
    assert sql(node, "b", "SELECT v FROM t", "query").rows() == [[1]]
    assert node.request("GET", "/databases/b/db/backup").status == 200
    assert node.ready()


def test_reads_that_are_slow_for_the_loop_leave_it(cluster):
    """The database is in memory, because not every file system lets the loop read cached pages."""
    node = limited(cluster)
    node.execute("CREATE TABLE t AS SELECT hex(zeroblob(7000)) AS v")
    for _ in range(100):
        assert sql(node, "default", "SELECT " + "+".join(["length(v)"] * 90) + " FROM t", "query").rows() == [[90 * 14000]]
    assert 0 < int(re.search(r"db_short_reads_total (\d+)", node.request("GET", "/metrics").text)[1]) < 80


def test_a_read_does_not_wait_for_the_queue_of_another_database(cluster):
    """Each of the queued reads has a place for 100 ms."""
    node = limited(cluster)
    for _ in range(300):
        unread(cluster, node, "POST /databases/a/db/query", ENDLESS)
    with stops_soon(node):
        assert sql(node, "b", NEEDS_A_JOB, "query").rows() == [[1]]


@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="needs two processors")
def test_costly_statements_leave_a_processor_to_other_databases(cluster):
    node = limited(cluster)

    def confined():
        sql(node, "b", "SELECT 1", "query").result()
        return sum(os.sched_getaffinity(int(thread)) != os.sched_getaffinity(0)
                   for thread in os.listdir(f"/proc/{node.process.pid}/task"))

    clients = [unread(cluster, node, f"POST /databases/a/db/{endpoint}", ENDLESS) for endpoint in ("query", "query", "execute")]
    until(lambda: confined() == 3, "confined threads")
    for client in clients:
        client.close()
    until(lambda: confined() == 0, "free threads")
