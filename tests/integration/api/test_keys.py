"""Writes with idempotency keys and conditions against real nodes: kill -9 of the leader between a write and
its retry, retries through other nodes, a restart of all."""
import collections
import contextlib
import json
import threading
import time
import urllib.parse

import pytest

from harness import NETWORK_ERRORS, Writers, start_all, wait_equal, wait_leader

WRITERS = 6
LIMIT_S = 20


def replayed(response):
    return response.headers["Idempotency-Replayed"] == "true"


def post(node, path, statements, key=None):
    return node.request("POST", path, statements, 5, headers={"Idempotency-Key": key} if key else {})


def post_until_done(nodes, path, statements, key):
    """Retries through the nodes in turn until the request has an outcome."""
    end, tries = time.monotonic() + LIMIT_S, 0
    while time.monotonic() < end:
        node = nodes[tries % len(nodes)]
        tries += 1
        with contextlib.suppress(*NETWORK_ERRORS):
            reply = post(node, path, statements, key)
            if reply.status in (412, 422) or reply.status == 200 and "error" not in reply.json():
                return reply, tries
        time.sleep(0.02)
    raise AssertionError(f"no outcome for key {key} within {LIMIT_S} s")


def condition(query, rows=None, **more):
    parts = dict(more, **{"if": json.dumps(query)})
    if rows is not None:
        parts["is"] = json.dumps(rows)
    return "/db/execute?raft_index&" + urllib.parse.urlencode(parts)


def others(nodes, node):
    return [n for n in nodes if n is not node]


# ---- keys ------------------------------------------------------------------------------------------------------


def key_through_every_node(nodes):
    sql = [["INSERT INTO t(n) VALUES(?) RETURNING id, n", 1]]
    first = post(nodes[0], "/db/execute?raft_index", sql, "every-node")
    assert first.status == 200, f"first: {first}"
    assert not replayed(first), f"first: {first}"
    for node in nodes:
        again = post(node, "/db/execute?raft_index", sql, "every-node")
        assert replayed(again), f"{again} instead of {first}"
        assert again.body == first.body, f"{again} instead of {first}"
        other = post(node, "/db/execute", [["INSERT INTO t(n) VALUES(2)"]], "every-node")
        assert other.status == 422, f"reused: {other}"
        assert b"different request" in other.body, f"reused: {other}"
    shown = post(nodes[1], "/db/execute?associative", sql, "every-node")
    assert replayed(shown), f"associative: {shown}"
    assert shown.json()["results"][0]["rows"] == [{"id": 1, "n": 1}], f"associative: {shown}"
    failed = [post(node, "/db/execute", [["INSERT INTO t(id) VALUES(1)"]], "fails") for node in nodes]
    assert len({f.body for f in failed}) == 1, f"fails: {failed}"
    assert [replayed(f) for f in failed] == [False, True, True], f"fails: {failed}"
    bad = post(nodes[0], "/db/execute", sql, "not visible")
    assert bad.status == 400, f"bad key: {bad}"


def leader_killed_between_write_and_retry(nodes):
    leader = wait_leader(nodes)
    asked = others(nodes, leader)[0]
    sql = [["INSERT INTO t(n) VALUES(?)", 1000]]
    first = post(asked, "/db/execute?raft_index", sql, "killed")
    assert first.status == 200, f"first: {first}"
    leader.kill()
    again, tries = post_until_done(others(nodes, leader), "/db/execute?raft_index", sql, "killed")
    assert replayed(again), f"{again} instead of {first}"
    assert again.body == first.body, f"{again} instead of {first}"
    print(f"leader killed between write and retry: the same answer at the {tries}. try")
    leader.start().wait_ready()


def leaders_killed_under_load(nodes, rounds):
    attempts = []

    def send(_, number):
        reply, tries = post_until_done(nodes[number % 3:] + nodes[:number % 3], "/db/execute", [["INSERT INTO t(n) VALUES(?)", number]], f"w{number}")
        assert reply.result()["rows_affected"] == 1
        attempts.append(tries)
        return reply

    writers = Writers(nodes, send=send, count=WRITERS, first=10_000, reconnect=1)
    for _ in range(rounds):
        time.sleep(0.4)
        leader = wait_leader(nodes)
        leader.kill()
        wait_leader(others(nodes, leader))
        leader.start().wait_ready()
    done = set(writers.stop())
    assert max(attempts) > 1, "nothing was ever sent again: the test has shown nothing"
    _, tables = wait_equal(nodes)
    seen = collections.Counter(row[2] for row in tables["t"] if row[2] >= 10_000)
    twice = [n for n, count in seen.items() if count > 1]
    assert not twice, f"written twice: {twice[:5]}"
    assert seen.keys() == done


def keys_outlive_a_restart_of_all(nodes):
    for node in nodes:
        node.kill()
    start_all(nodes)
    before = nodes[0].rows("SELECT count(*) FROM t", "strong")
    for key, number in (("killed", 1000), ("w10000", 10000)):
        again, _ = post_until_done(nodes, "/db/execute", [["INSERT INTO t(n) VALUES(?)", number]], key)
        assert replayed(again), f"{key}: {again}"
        assert again.json()["results"][0]["rows_affected"] == 1, f"{key}: {again}"
    assert nodes[0].rows("SELECT count(*) FROM t", "strong") == before, "a retry after the restart wrote again"


# ---- conditions ---------------------------------------------------------------------------------------------------


def conditions_are_checked_at_apply(nodes):
    follower = others(nodes, wait_leader(nodes))[0]
    create = post(follower, "/db/execute?raft_index", ["CREATE TABLE doc(id INTEGER PRIMARY KEY, version)",
                                                      "INSERT INTO doc VALUES(7,0)"])
    since = create.json()["raft_index"]
    update = ["UPDATE doc SET version=version+1 WHERE id=7"]
    query = ["SELECT version FROM doc WHERE id=?", 7]
    met = post(follower, condition(query, [[0]], if_index=since), update)
    assert met.status == 200, f"met: {met}"
    assert met.json()["results"][0]["rows_affected"] == 1, f"met: {met}"
    unmet = post(follower, condition(query, [[0]]), update)
    assert unmet.status == 412, f"unmet: {unmet}"
    assert unmet.json()["error"] == "condition not met", f"unmet: {unmet}"
    assert "raft_index" in unmet.json(), f"unmet: {unmet}"
    stale = post(follower, f"/db/execute?if_index={since}", update)
    assert stale.status == 412, f"if_index: {stale}"
    error = post(follower, condition("SELECT * FROM nowhere"), update)
    failure = {"error": "condition: no such table: nowhere"}
    assert error.json() | {"raft_index": 0} == {"results": [failure | {"error_v2": {"message": failure["error"]}}], **failure, "raft_index": 0}, error
    for path in (condition("DELETE FROM doc"), "/db/execute?queue&if_index=1"):
        bad = post(follower, path, update)
        assert bad.status == 400, f"{path}: {bad}"
    assert follower.rows("SELECT version FROM doc", "strong") == [[1]], "a condition that was not met has written"


def counter_loses_no_update(nodes):
    """Clients that read, add one, and write only if it is still what they read."""
    met = collections.Counter()
    lock = threading.Lock()

    def count(which):
        for _ in range(25):
            node = nodes[which % 3]
            value = node.rows("SELECT version FROM doc WHERE id=7", "linearizable")[0][0]
            reply = post(node, condition("SELECT version FROM doc WHERE id=7", [[value]]),
                        [["UPDATE doc SET version=? WHERE id=7", value + 1]])
            assert reply.status in (200, 412), reply
            with lock:
                met[reply.status] += 1

    before = nodes[0].rows("SELECT version FROM doc WHERE id=7", "strong")[0][0]
    threads = [threading.Thread(target=count, args=(i,), daemon=True) for i in range(4)]
    for t in threads:
        t.start()
    for t in threads:
        t.join(30)
    after = nodes[0].rows("SELECT version FROM doc WHERE id=7", "strong")[0][0]
    print(f"counter: {met[200]} updates, {met[412]} conditions not met")
    assert met.total() == 100, "a client ended early"
    assert after - before == met[200], f"{after - before} counted, {met[200]} acknowledged"
    assert met[412] > 0, "no conflict occurred: the test has shown nothing"


@pytest.mark.quick
def test_keys_and_conditions(cluster):
    nodes = cluster.three()
    wait_leader(nodes)
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, n)")
    key_through_every_node(nodes)
    leader_killed_between_write_and_retry(nodes)
    leaders_killed_under_load(nodes, 2)
    keys_outlive_a_restart_of_all(nodes)
    conditions_are_checked_at_apply(nodes)
    counter_loses_no_update(nodes)
    wait_equal(nodes)
    for node in nodes:
        node.terminate()
        assert node.process.returncode == 0, f"node {node.name} ended with {node.process.returncode}"
