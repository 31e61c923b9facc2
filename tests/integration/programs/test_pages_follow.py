"""WAIT and COMPARE of include/internal/rq/wire/pages.h, with which a client follows a database."""
import concurrent.futures
import hashlib
import struct
import time

import pytest

from harness import wait_leader
from harness.pages import COMPARE, NO_DATABASE, NO_VERSION, READ, SYNC, WAIT, Reply, reply, result, send

FILL = "CREATE TABLE t AS WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 2500) SELECT n, randomblob(3000) b FROM c"


def current(node, database="default"):
    return reply(send(node, SYNC, database=database)).version


def wait_during(node, database, action):
    """Returns the response, and whether it came before its time had passed."""
    version, began = current(node, database), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiter = pool.submit(lambda: (send(node, WAIT, version, wait_ms=2000, database=database), time.monotonic() - began < 1.99))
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
        return early and reply(response) == Reply(0, current(node, database), 0, struct.pack("<I", 2))

    write("CREATE TABLE t(n)")
    for node in leader, follower:
        version, began = current(node, database), time.monotonic()
        assert reply(send(node, WAIT, version, wait_ms=150, database=database)) == Reply(0, version, 0, b"")
        assert time.monotonic() - began >= 0.14
        assert any(ends_early(node) for _ in range(5))


def test_a_wait_takes_no_place_and_ends_with_its_database(cluster):
    node = cluster.start()

    def ends_early():
        assert node.request("PUT", "/databases/a", {"limits": {"requests": 1}}).status == 201
        others = []
        response, early = wait_during(node, "a", lambda: others.extend([send(node, SYNC, database="a"), node.request("DELETE", "/databases/a")]))
        return early and all(other.status < 300 for other in others) and response.status == 404 and result(response) == NO_DATABASE

    assert any(ends_early() for _ in range(5))


def test_a_wait_does_not_delay_a_shutdown(cluster):
    def ends_early(node):
        try:
            response, early = wait_during(node, "default", node.terminate)
        except OSError:  # the node had stopped before the request
            return False
        return early and response.status == 200

    assert any(ends_early(cluster.start(str(i))) for i in range(5))


def digests(node, version, since=NO_VERSION):
    found, first = [], 1
    while first:
        answer = reply(send(node, COMPARE, version, since_index=since.index, first_page=first))
        assert len(answer.list) <= 2048 * 20
        found += struct.iter_unpack("<I16s", answer.list)
        first = answer.next_page
    assert found == sorted(dict(found).items())
    return dict(found)


def test_compare_finds_the_pages_that_differ(cluster):
    node = cluster.start()
    node.execute(FILL)
    old = current(node)
    before = digests(node, old)
    assert list(before) == list(range(1, node.rows("PRAGMA page_count")[0][0] + 1))
    for number in 1, 2048, 2049, len(before):
        assert before[number] == hashlib.sha256(reply(send(node, READ, old, struct.pack("<I", number))).list[4:]).digest()[:16]
    node.execute("UPDATE t SET b = randomblob(3000) WHERE n % 1000 = 0; INSERT INTO t VALUES(0, randomblob(9000))")
    new = current(node)
    after = digests(node, new)
    assert digests(node, new, old).items() == after.items() - before.items()
    assert not digests(node, new, new)
    assert digests(node, old) == before
    assert reply(send(node, COMPARE, new, first_page=2**32 - 1)) == Reply(0, new, 0, b"")
    assert send(node, COMPARE, new, rest=b"1234").status == 400
    node.terminate()
    node.start()
    node.wait_ready()
    assert digests(node, current(node), old) == after
    assert set(digests(node, old).values()) == {bytes(16)}
