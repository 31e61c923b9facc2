"""Long or endless writes with concurrent writers."""
import json
import time

import pytest

from common import begin_transaction, check_everywhere, errors, failure_text, leader_first
from harness import Writers, eventually, in_time, wait_leader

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


def test_write_stops_at_its_db_timeout(cluster):
    members, leader = three_with_tables(cluster)
    follower = next(m for m in members if m is not leader)
    with other_writers([leader, follower], 4) as writers:
        for name, node in (("leader", leader), ("follower", follower)):
            start = time.monotonic()
            answer = node.request("POST", "/db/execute?db_timeout=1s",
                                  [ENDLESS + "INSERT INTO big(a) SELECT i FROM c LIMIT 100000000000"], 60)
            took_s = time.monotonic() - start
            assert "execute timeout" in str(answer.json().get("error")), f"the answer of the {name}"
            assert took_s > 0.9, f"seconds at the {name}"
            assert in_time(took_s, 5), f"seconds at the {name}"
        before = len(writers.acknowledged())
        time.sleep(0.5)
        assert len(writers.acknowledged()) > before, "rows written by others in the next half second"
    assert writers.failed() == [], "failed writes of others"
    for member in members:
        assert member.rows("SELECT count(*) FROM big") == [[0]], f"rows on node {member.name}"


@pytest.mark.slow
def test_endless_write_is_canceled_when_its_client_or_node_leaves(cluster):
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


@pytest.mark.parametrize("busy", [False, True], ids=["idle", "beside_an_endless_write"])
def test_a_dead_node_is_removed(cluster, busy):
    members, leader = three_with_tables(cluster)
    dead = next(m for m in members if m is not leader)
    dead_id = dead.status("store.node_id")
    dead.kill()
    client = leader.client(60)
    client.connect()
    if busy:
        client.connection.request("POST", "/db/execute", json.dumps([ENDLESS + "INSERT INTO big(a) SELECT max(i) FROM c"]))
        eventually(lambda: "max(i)" in leader.request("GET", "/db/running").text, "the write runs")
    start = time.monotonic()
    assert leader.request("DELETE", "/remove", {"id": dead_id}).status == 200
    print(f"removed in {time.monotonic() - start:.3f} s")
    assert leader.rows("SELECT count(*) FROM big", "strong") == [[0]]
    assert ("max(i)" in leader.request("GET", "/db/running").text) == busy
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


@pytest.mark.slow
def test_small_index_fails_no_other_write(cluster):
    members, leader = three_with_tables(cluster)
    create_index(members, leader, 300000, 120)


@pytest.mark.slow
def test_large_index_fails_no_other_write(cluster):
    members, leader = three_with_tables(cluster)
    create_index(members, leader, 20000000, 1800)


@pytest.mark.slow
def test_time_limit_covers_all_statements_of_a_request(cluster):
    members = leader_first(cluster, ["-db-write-timeout", "2s"])
    leader, follower, _ = members
    append = f"UPDATE doc SET v = json_insert(v, '$[#]', '{'x' * 100}') WHERE id = 1"
    leader.execute("CREATE TABLE doc(id INTEGER PRIMARY KEY, v); INSERT INTO doc VALUES(1, '[]'); CREATE TABLE other(v)")
    leader.execute(f"CREATE TABLE event(v); CREATE TRIGGER logged AFTER INSERT ON event BEGIN {append}; END")
    leader.execute(append)  # one of them is fast
    limited = "?db_timeout=300ms"
    rows = [("60,000 updates", leader, "/db/execute" + limited, [append] * 60000),
            ("through a follower, as one transaction", follower, "/db/request" + limited + "&transaction", [append] * 20000),
            ("in a trigger", leader, "/db/execute" + limited, ["INSERT INTO event VALUES(1)"] * 20000),
            ("in a transaction over several requests", leader, begin_transaction(leader) + limited, [append] * 9000),
            ("-db-write-timeout", leader, "/db/execute", [append] * 20000)]
    for name, node, path, statements in rows:
        assert "timeout" in (failure_text(node, path, statements) or "success"), name
        assert errors(follower, "/db/execute", ["INSERT INTO other VALUES(1)"]) == [], f"{name}: the next write"
    check_everywhere(members, "SELECT json_array_length(v), (SELECT count(*) FROM other) FROM doc", [[1, len(rows)]])
