"""Tenants that keep their databases open (docs/reference/databases.md, "Open and closed databases")."""
import concurrent.futures
import threading

import pytest

from harness import until
from integration.databases.test_databases_access import COUNT, ENDLESS, limited, running, sql, unread

ROWS = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c) SELECT zeroblob(50000) FROM c"


def two_places(cluster, idle):
    node = limited(cluster, ["-db-max-open=2", f"-tx-lock-idle={idle}", "-db-write-timeout=5m", "-db-read-timeout=5m"])
    assert node.request("PUT", "/databases/c").status == 201
    return node


@pytest.mark.parametrize("endpoint, text", [("query", ROWS), ("query", ENDLESS), ("execute", f"INSERT INTO t {ENDLESS}")],
                         ids=["unread", "read", "write"])
def test_long_requests_give_up_one_place(cluster, endpoint, text):
    node = two_places(cluster, "100ms")
    clients = {name: unread(cluster, node, f"POST /databases/{name}/db/{endpoint}", text) for name in "ab"}
    until(lambda: running(node, "a") and running(node, "b"), "both run")
    sql(node, "c", "CREATE TABLE t(v)").result()
    ended = next(name for name in "ab" if not running(node, name))
    if text != ROWS:
        answer = clients[ended].recv(4096)
        assert answer.startswith(b"HTTP/1.1 503")
        assert b"-db-max-open" in answer
    assert sql(node, ended, "SELECT count(*) FROM t").rows() == [[0]]


@pytest.mark.parametrize("path", ["dump", pytest.param("db/backup", marks=pytest.mark.slow)])
def test_unread_backups_give_up_one_place(cluster, path):
    node = two_places(cluster, "100ms")
    for name in "ab":
        sql(node, name, f"INSERT INTO t {ROWS} LIMIT {100 if path == 'dump' else 300}").result()
        assert unread(cluster, node, f"GET /databases/{name}/{path}").recv(12) == b"HTTP/1.1 200"
    sql(node, "c", "CREATE TABLE t(v)").result()


def test_overlapping_requests_take_turns_and_none_fails(cluster):
    node = two_places(cluster, "20s")
    stop = threading.Event()

    def write(name):
        count = 0
        while not stop.is_set():
            sql(node, name, f"INSERT INTO t {COUNT.format(100000)}", "execute").result()
            count += 1
        return count

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        counts = pool.map(write, "ab" * 4)
        try:
            for i in range(2):
                until(lambda: min(len(running(node, name)) for name in "ab") > 2, "both are busy")
                sql(node, "c", f"CREATE TABLE t{i}(v)").result()
        finally:
            stop.set()
    assert sum(counts) == sum(sql(node, name, "SELECT count(*) FROM t").rows()[0][0] for name in "ab")


@pytest.mark.slow
def test_the_conversion_of_a_dump_gives_up_its_place(cluster):
    node = limited(cluster, ["-db-max-open=1", "-tx-lock-idle=100ms", "-db-write-timeout=2m"])
    text = f"INSERT INTO t {ENDLESS};" + f"SELECT 1 /*{' ' * 2 ** 19}*/;\n" * 130
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        load = pool.submit(node.request, "POST", "/databases/a/db/load", text.encode(), 60)
        while not concurrent.futures.wait([load], 0.1).done:
            sql(node, "b", "SELECT 1").result()
    assert "-db-max-open" in load.result().text
