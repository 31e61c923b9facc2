"""Cases 9 and 10: long or endless writes with concurrent writers."""
import json
import time

import pytest

from harness import Writers, wait_leader

ENDLESS = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c) "
SUMS = "SELECT (SELECT count(*) FROM other), count(*), sum(b), sum(a % 1000) FROM big INDEXED BY big_a"


def other_writers(members, count):
    return Writers(members, lambda _: [["INSERT INTO other(v) VALUES(?)", 7]], count=count, timeout_s=600)


def term(node):
    return node.status()["store"]["raft"]["term"]


def three_with_tables(cluster, flags=()):
    members = cluster.three(flags=flags)
    leader = wait_leader(members)
    leader.execute("CREATE TABLE other(id INTEGER PRIMARY KEY, v)")
    leader.execute("CREATE TABLE big(id INTEGER PRIMARY KEY, a, b)")
    return members, leader


@pytest.mark.case(9, "a write that computes for longer than its db_timeout")
@pytest.mark.timed
def test_9_write_with_limit(cluster):
    members, leader = three_with_tables(cluster)
    follower = next(m for m in members if m is not leader)
    with other_writers([leader, follower], 4) as writers:
        for name, node in (("leader", leader), ("follower", follower)):
            start = time.monotonic()
            answer = node.request("POST", "/db/execute?db_timeout=1s",
                                  [ENDLESS + "INSERT INTO big(a) SELECT i FROM c LIMIT 100000000000"], 60)
            took_s = time.monotonic() - start
            assert "execute timeout" in str(answer.json().get("error")), f"the answer of the {name}"
            assert 0.9 < round(took_s, 2) < 5, f"seconds at the {name}"
        before = len(writers.acknowledged())
        time.sleep(0.5)
        assert len(writers.acknowledged()) > before, "rows written by others in the next half second"
    assert writers.failed() == [], "failed writes of others"
    for member in members:
        assert member.rows("SELECT count(*) FROM big") == [[0]], f"rows on node {member.name}"


@pytest.mark.case(9, "the client of an endless write leaves, or its node stops")
@pytest.mark.timed
def test_9_write_is_given_up(cluster):
    node = cluster.start("1")
    node.execute("CREATE TABLE t(x)")
    for what in ("the client leaves", "the node stops"):
        client = node.client(60)
        client.connect()
        client.connection.request("POST", "/db/execute", json.dumps([ENDLESS + "INSERT INTO t SELECT i FROM c"]))
        time.sleep(1)
        if what == "the client leaves":
            client.close()
            start = time.monotonic()
            node.execute("INSERT INTO t VALUES(1)")
            assert round(time.monotonic() - start, 2) < 3, "seconds until another write is answered"
        else:
            # A stop waits 10 s for requests that are under way.
            assert round(node.terminate(60), 2) < 18, "seconds until the node has stopped"
            client.close()


def fill(leader, first, rows, timeout_s):
    """Rows first … rows of the large table."""
    for at in range(first, rows, 1000000):
        leader.execute(ENDLESS + "INSERT INTO big(a,b) SELECT abs(random()), i FROM c LIMIT ?", min(rows - at, 1000000),
                       timeout_s=timeout_s)


def applied(node):
    return node.status()["store"]["raft"]["applied_index"]


def wait_applied(members, leader, timeout_s=1800):
    """Until every node has applied what the leader has; seconds."""
    start, index = time.monotonic(), applied(leader)
    while any(applied(m) < index for m in members):
        assert time.monotonic() - start < timeout_s, "a node does not apply what the leader has applied"
        time.sleep(0.5)
    return time.monotonic() - start


def create_index(members, leader, rows, timeout_s):
    fill(leader, 0, rows, timeout_s)
    before = term(leader)
    with other_writers(members, 16) as writers:
        time.sleep(0.3)
        start = time.monotonic()
        leader.execute("CREATE INDEX big_a ON big(a, b)", timeout_s=timeout_s)
        took_s = time.monotonic() - start
        time.sleep(0.3)
    print(f"  CREATE INDEX on {rows} rows took {took_s:.1f} s; {len(writers.writes)} other writes, the slowest took "
          f"{max(writers.latencies()):.1f} s", flush=True)
    assert term(leader) == before, "term"
    assert writers.failed() == [], "failed writes"
    wait_applied(members, leader)  # followers execute it after the leader
    assert len({str(m.rows(SUMS, "linearizable")) for m in members}) == 1, "equal sums through the index"


@pytest.mark.case(10, "CREATE INDEX beside 16 writers, on a small table")
@pytest.mark.timed
def test_10_index_on_small_table(cluster):
    members, leader = three_with_tables(cluster)
    create_index(members, leader, 300000, 120)


@pytest.mark.case(10, "CREATE INDEX on 20 million rows beside 16 writers")
@pytest.mark.slow
def test_10_index_on_large_table(cluster):
    members, leader = three_with_tables(cluster)
    create_index(members, leader, 20000000, 1800)
