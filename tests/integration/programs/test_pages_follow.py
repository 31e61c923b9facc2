"""WAIT and COMPARE of include/internal/rq/wire/pages.h, with which a client follows a database."""
import concurrent.futures
import hashlib
import struct
import time

import pytest

from harness import wait_leader

SYNC, READ, WAIT, COMPARE = 1, 2, 16, 17
FILL = "CREATE TABLE t AS WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 2500) SELECT n, randomblob(3000) b FROM c"


def call(node, operation, version=bytes(28), index=0, count=0, rest=b"", database="default"):
    body = bytes([2, operation]) + version + struct.pack("<QI", index, count) + rest
    return node.send("POST", f"/databases/{database}/db/pages/read", body, "application/octet-stream")


def current(node, database="default"):
    return call(node, SYNC, database=database).body[2:30]


def wait_during(node, database, action):
    """Returns the response, and whether it came before its time had passed."""
    version, began = current(node, database), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiter = pool.submit(lambda: (call(node, WAIT, version, count=2000, database=database), time.monotonic() - began < 1.99))
        time.sleep(0.2)
        action()
        return waiter.result()


@pytest.mark.parametrize("database", ["default", "a"])
def test_a_wait_ends_with_a_change_or_after_its_time(cluster, database):
    nodes = cluster.three()
    leader = wait_leader(nodes)
    follower = next(node for node in nodes if node is not leader)
    assert leader.request("PUT", "/databases/a").status == 201

    def write(sql="INSERT INTO t VALUES(1)"):
        leader.request("POST", f"/databases/{database}/db/request", [sql]).rows()

    def ends_early(node):
        response, early = wait_during(node, database, write)
        return early and response.body[1:] == b"\0" + current(node, database) + struct.pack("<I", 2)

    write("CREATE TABLE t(n)")
    for node in leader, follower:
        version, began = current(node, database), time.monotonic()
        assert call(node, WAIT, version, count=150, database=database).body[1:] == b"\0" + version
        assert time.monotonic() - began >= 0.14
        assert any(ends_early(node) for _ in range(5))


def test_a_wait_takes_no_place_and_ends_with_its_database(cluster):
    node = cluster.start()

    def ends_early():
        assert node.request("PUT", "/databases/a", {"limits": {"requests": 1}}).status == 201
        others = []
        response, early = wait_during(node, "a", lambda: others.extend([call(node, SYNC, database="a"), node.request("DELETE", "/databases/a")]))
        return early and all(other.status < 300 for other in others) and response.status == 404 and "the database" in response.text

    assert any(ends_early() for _ in range(5))


def test_a_wait_does_not_delay_a_shutdown(cluster):
    def ends_early(node):
        try:
            response, early = wait_during(node, "default", node.terminate)
        except OSError:  # the node had stopped before the request
            return False
        return early and response.status == 200

    assert any(ends_early(cluster.start(str(i))) for i in range(5))


def digests(node, version, since=bytes(28)):
    found, first = [], 1
    while first:
        body = call(node, COMPARE, version, struct.unpack_from("<Q", since, 8)[0], first).body
        assert len(body) <= 30 + 2048 * 20
        found += struct.iter_unpack("<I16s", body[30:])
        first, = struct.unpack_from("<I", body, 26)
    assert found == sorted(dict(found).items())
    return dict(found)


def test_compare_finds_the_pages_that_differ(cluster):
    node = cluster.start()
    node.execute(FILL)
    old = current(node)
    before = digests(node, old)
    assert list(before) == list(range(1, node.rows("PRAGMA page_count")[0][0] + 1))
    for number in 1, 2048, 2049, len(before):
        assert before[number] == hashlib.sha256(call(node, READ, old, rest=struct.pack("<I", number)).body[34:]).digest()[:16]
    node.execute("UPDATE t SET b = randomblob(3000) WHERE n % 1000 = 0; INSERT INTO t VALUES(0, randomblob(9000))")
    new = current(node)
    after = digests(node, new)
    assert digests(node, new, old).items() == after.items() - before.items()
    assert not digests(node, new, new)
    assert digests(node, old) == before
    assert call(node, COMPARE, new, count=2**32 - 1).body[26:] == bytes(4)
    assert call(node, COMPARE, new, rest=b"1234").status == 400
    node.terminate()
    node.start()
    node.wait_ready()
    assert digests(node, current(node), old) == after
    assert set(digests(node, old).values()) == {bytes(16)}
