"""Tests reads whose client names no level: a quorum confirms them, and any node serves them (reference/http-api.md, "Read consistency").

The scenarios reads_at_* of the simulator cover the moments around a change of leader."""
import json

import pytest

from harness import until, wait_equal, wait_leader

COUNT = "SELECT count(*) FROM t"
# The leader stays while its followers are paused, so only a round of heartbeats can tell that it has no quorum.
PATIENT = ["-raft-timeout", "5s", "-raft-election-timeout", "5s", "-raft-leader-lease-timeout", "5s", "-cdc-config", "stream"]


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    """The leader, then the followers."""
    members = shared_cluster.three(PATIENT)
    leader = wait_leader(members)
    leader.execute("CREATE TABLE t(v)")
    assert leader.request("PUT", "/databases/shop").status in (200, 201)
    assert '"error"' not in leader.request("POST", "/databases/shop/db/execute", ["CREATE TABLE t(v)"]).text
    wait_equal(members)
    return [leader, *(node for node in members if node is not leader)]


@pytest.fixture
def lone_leader(nodes):
    for follower in nodes[1:]:
        follower.pause()
    yield nodes[0]
    for follower in nodes[1:]:
        follower.resume()


@pytest.mark.parametrize("path", ["/db/query", "/db/request", "/databases/shop/db/query"])
@pytest.mark.parametrize("limit", ["timeout=50ms", "linearizable_timeout=50ms", "timeout=50ms&freshness=1h&redirect&level="])
def test_a_leader_without_a_quorum_returns_no_rows(lone_leader, path, limit):
    assert "timeout waiting for fsm" in lone_leader.request("POST", f"{path}?{limit}", [COUNT], timeout_s=5).json().get("error", "")
    for level in ("weak", "auto", "none"):
        assert lone_leader.request("POST", f"{path}?level={level}", [COUNT]).rows()


def test_a_finite_list_of_changes_needs_a_quorum(lone_leader):
    with pytest.raises(TimeoutError):
        lone_leader.request("GET", "/db/changes?nofollow&after=0", timeout_s=0.3)
    assert lone_leader.request("GET", "/db/changes?nofollow&after=0&level=none").status == 200


@pytest.mark.parametrize("prefix", ["", "/databases/shop"])
def test_a_follower_shows_each_acknowledged_write(nodes, prefix):
    leader, *followers = nodes
    for value in range(60):
        index = leader.request("POST", f"{prefix}/db/execute?raft_index", [["INSERT INTO t VALUES(?)", value]]).json()["raft_index"]
        follower = followers[value % 2]
        if value % 3 == 0:
            lines = follower.request("GET", f"{prefix}/db/changes?nofollow&after={index - 1}").text.splitlines()
            assert [group["index"] for group in map(json.loads, lines) if group["events"]] == [index]
        else:
            assert follower.request("POST", prefix + ("/db/query", "/db/request")[value % 3 - 1], ["SELECT max(v) FROM t"]).rows() == [[value]]


def test_a_follower_serves_queries_and_forwards_the_rest(nodes):
    leader, follower, _ = nodes
    wait_equal(nodes)

    def served_by(path, sql):
        response = follower.request("POST", path, [sql])
        assert '"error"' not in response.text
        return response.headers["X-Rqlite-Served-By"]

    until(lambda: served_by("/db/query", COUNT) == f"localhost:{follower.http}", "the follower serves a query")  # a slow one forwards it
    assert served_by("/db/request", COUNT) == f"localhost:{leader.raft}"
    assert follower.request("POST", "/db/query?redirect", [COUNT]).status == 301
