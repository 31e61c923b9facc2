"""Tests read consistency levels with three real voters and a read replica.

Covers every level on every kind of node, and which node serves it; linearizable reads during writes while the leader is paused
and resumed; wait_index directly after a write; freshness without contact to a leader; retries, redirects, no leader
(reference/http-api.md, "Read consistency" and "Forwarding and redirection to the leader"; docs/use/api.md, "Reads")."""
import contextlib
import json
import threading
import time
import urllib.parse

import pytest

from harness import wait_equal, wait_leader

LEVELS = ("none", "weak", "linearizable", "strong", "auto")
SLOW = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n+1 FROM c WHERE n<%d) SELECT max(n) FROM c"
STALE = '{"results":[],"error":"stale read"}'


def query(node, level, sql, more="", timeout_s=15):
    return node.request("GET", f"/db/query?level={level}&q={urllib.parse.quote(sql)}{more}", timeout_s=timeout_s)


def served_by(response):
    return response.headers["X-Rqlite-Served-By"]


def own(node):
    return f"localhost:{node.http}"


def raft(node):
    return f"localhost:{node.raft}"


def raft_index(node):
    """Of a write that is acknowledged now."""
    given = node.request("POST", "/db/execute?raft_index", ["INSERT INTO t(v) VALUES(1)"])
    assert '"error"' not in given.text, f"a write failed: {given}"
    return json.loads(given.text)["raft_index"]


class Topology:
    def __init__(self, cluster):
        self.voters = cluster.three()
        self.replica = cluster.node("r", flags=["-raft-non-voter", "-join", f"http://localhost:{self.voters[0].http}"])
        self.replica.start().wait_ready()
        self.nodes = self.voters + [self.replica]
        self.look()
        self.leader.execute("CREATE TABLE t(v)")
        self.leader.execute("CREATE TABLE counter(v)")
        self.leader.execute("INSERT INTO counter VALUES(0)")

    def look(self):
        self.leader = wait_leader(self.voters)
        self.followers = [n for n in self.voters if n is not self.leader]

    def steady(self):
        """Waits until all nodes follow one leader that has committed an entry of its term."""
        self.look()
        for node in self.nodes:
            node.wait_ready()
        end = time.monotonic() + 60
        while any(query(n, "linearizable", "SELECT 1").status != 200 for n in self.nodes):
            assert time.monotonic() < end, "no linearizable reads"
        self.look()


@pytest.fixture(scope="module")
def topology(shared_cluster):
    created = Topology(shared_cluster)
    yield created
    wait_equal(created.nodes)


@pytest.fixture
def c(topology):
    topology.steady()
    return topology


# ---- the serving node ----------------------------------------------------------------------------------


@pytest.mark.quick
def test_table(c):
    """reference/http-api.md, "Read consistency", except that the receiving node serves linearizable reads."""
    here = {"none": (1, 1, 1), "weak": (1, 0, 0), "linearizable": (1, 1, 1), "strong": (1, 0, 0), "auto": (1, 0, 1)}
    kinds = (c.leader, c.followers[0], c.replica)
    for level in LEVELS:
        for node, local in zip(kinds, here[level]):
            raft_index(c.leader)
            wait_equal(c.nodes)
            count = query(c.leader, "strong", "SELECT count(*) FROM t").rows()
            for given in (query(node, level, "SELECT count(*) FROM t", "&raft_index"),
                          node.request("POST", f"/db/request?level={level}", ["SELECT count(*) FROM t"])):
                what = f"{level} on {node.name} (leader {c.leader.name}): {given}"
                assert given.status == 200, what
                assert given.rows() == count, what
                assert served_by(given) == (own(node) if local else raft(c.leader)), what
                assert level == "strong" or "raft_index" not in given.text, what
    given = c.followers[0].request("POST", "/db/request?level=linearizable", ["SELECT 1", "INSERT INTO t(v) VALUES(2)"])
    assert served_by(given) == raft(c.leader), f"a request that writes: {given}"
    assert '"error"' not in given.text, f"a request that writes: {given}"


@pytest.mark.quick
def test_redirects(c):
    follower, path = c.followers[0], "redirect&pretty"
    for method, at in (("POST", "/db/execute?"), ("POST", "/db/query?"), ("POST", "/db/request?"),
                       ("DELETE", "/remove?"), ("POST", "/leader?wait&")):
        body = {"id": "nobody"} if at.startswith(("/remove", "/leader")) else ["SELECT 1"]
        given = follower.request(method, at + path, body)
        assert (given.status, given.text) == (301, ""), f"redirect of {at}: {given}"
        assert given.headers["Location"] == f"http://localhost:{c.leader.http}{at}{path}", given.headers["Location"]
        if not at.startswith(("/remove", "/leader")):
            assert c.leader.request(method, at + path, body).status == 200, f"redirect of {at} on the leader"
    for level in ("none", "linearizable"):
        given = query(follower, level, "SELECT 1", "&redirect")
        assert given.status == 200, f"redirect of what it can serve: {given}"
        assert served_by(given) == own(follower), f"redirect of what it can serve: {given}"
    given = follower.request("DELETE", "/remove", {"id": "nobody"})
    assert given.status == 200, f"remove through a follower: {given}"
    assert served_by(given) == raft(c.leader), f"remove through a follower: {given}"


# ---- waiting ---------------------------------------------------------------------------------------------


def test_wait_index(c):
    for _ in range(40):
        index = raft_index(c.leader)
        count = query(c.leader, "strong", "SELECT count(*) FROM t").rows()
        for node in c.nodes:
            given = query(node, "none", "SELECT count(*) FROM t", f"&wait_index={index}")
            assert given.text, f"{node.name}: {given}"
            assert given.rows() == count, f"{node.name}: {given}"
            assert served_by(given) == own(node), f"{node.name}: {given}"
    far = (1 << 63) - 1
    for node in c.nodes:
        for level in ("none", "auto", "weak", "linearizable"):
            for timeout in ("80ms", "500ms", "3s"):  # on a busy machine, the leader's reply can arrive too late
                given = query(node, level, "SELECT 1", f"&wait_index={far}&timeout={timeout}")
                if "i/o timeout" not in given.text:
                    break
            assert f'"error":"index {far}: timeout waiting for fsm"' in given.text, f"{level} {node.name}: {given}"
    # A read waits on each node, and one write completes them all.
    index, got = raft_index(c.leader) + 1, []
    threads = [threading.Thread(target=lambda n=n: got.append(query(n, "none", "SELECT 1", f"&wait_index={index}")))
               for n in c.nodes for _ in range(5)]
    for t in threads:
        t.start()
    time.sleep(0.1)
    assert not got, "answered before the index"
    raft_index(c.followers[0])
    for t in threads:
        t.join(5)
    assert len(got) == 20, f"waiters: {got}"
    assert all(g.status == 200 and "error" not in g.text for g in got), f"waiters: {got}"


def test_limits(c):
    """timeout is for other nodes, db_timeout for SQL; the latter covers all statements together."""
    follower, slow = c.followers[0], SLOW % 300000
    for node, level in ((c.leader, "weak"), (follower, "none"), (follower, "linearizable"), (c.replica, "none")):
        given = query(node, level, slow, "&timeout=20ms")
        assert given.text.endswith('[[300000]]}]}'), f"a slow read with a short timeout: {given}"
    given = query(follower, "weak", slow, "&timeout=20ms")
    assert f'"read tcp {raft(c.leader)}: i/o timeout"' in given.text, f"forwarded: {given}"
    for node, levels in ((c.leader, LEVELS), (follower, LEVELS), (c.replica, ("none", "weak"))):
        for level in levels:
            given = node.request("POST", f"/db/query?level={level}&db_timeout=100ms&errors=v1", [SLOW % 100000000, "SELECT 1"])
            assert given.text == '{"results":[{"error":"query timeout"},{"error":"query timeout"}]}', f"db_timeout, {level} on {node.name}: {given}"


@pytest.mark.slow
def test_freshness(c):
    for node in c.followers + [c.replica]:
        assert query(node, "none", "SELECT 1", "&freshness=1ns").text == STALE, "freshness=1ns"
        assert query(node, "none", "SELECT 1", "&freshness=5s&freshness_strict").rows() == [[1]], "freshness=5s"
        assert query(node, "weak", "SELECT 1", "&freshness=1ns").rows() == [[1]], "freshness with weak"
    assert query(c.leader, "none", "SELECT 1", "&freshness=1ns").rows() == [[1]], "freshness on the leader"
    assert query(c.replica, "auto", "SELECT 1", "&freshness=1ns").text == STALE, "freshness with auto"
    given = c.replica.request("POST", "/db/request?level=auto&freshness=1ns", ["SELECT 1"])
    assert given.text == STALE, "freshness with auto on /db/request"


def test_stepdown(c):
    heir = c.followers[1]
    given = c.followers[0].request("POST", "/leader?wait", {"id": heir.name})
    assert given.status == 200, f"stepdown through a follower: {given}"
    assert served_by(given) == raft(c.leader), f"stepdown through a follower: {given}"
    end = time.monotonic() + 60
    while wait_leader(c.voters) is not heir:
        assert time.monotonic() < end, "the named successor does not lead"
    c.steady()


# ---- no stale read -------------------------------------------------------------------------------------------


class Counting:
    """One writer counts up; readers of each node see at least what was acknowledged when they asked."""

    def __init__(self, c):
        self.c, self.acknowledged, self.stop = c, 0, False
        self.faults, self.reads, self.refused = [], {n.name: 0 for n in c.nodes}, 0
        self.threads = [threading.Thread(target=self.write)]
        self.threads += [threading.Thread(target=self.read, args=(n,)) for n in c.nodes]
        for t in self.threads:
            t.start()

    def write(self):
        """Uses max, because a paused node can still execute a write after its timeout."""
        at, value = 0, 0
        while not self.stop and not self.c.leader.abandoned:
            value += 1
            with contextlib.suppress(OSError):
                given = self.c.voters[at].request("POST", "/db/execute", [["UPDATE counter SET v=max(v,?)", value]], 1)
                if given.status == 200 and "error" not in given.text:
                    self.acknowledged = value
                    continue
            at = (at + 1) % 3

    def read(self, node):
        while not self.stop and not self.c.leader.abandoned:
            floor = self.acknowledged
            try:
                given = query(node, "linearizable", "SELECT v FROM counter", "&linearizable_timeout=2s", timeout_s=1)
            except OSError:
                continue
            if given.status != 200 or "error" in given.text:
                self.refused += 1
                time.sleep(0.01)
                continue
            seen = given.rows()[0][0]
            self.reads[node.name] += 1
            if seen < floor:
                self.faults.append(f"{node.name} read {seen} after {floor} was acknowledged")

    def end(self):
        self.stop = True
        for t in self.threads:
            t.join(10)
        assert not self.faults, f"stale linearizable reads: {self.faults[:3]}"
        assert all(self.reads.values()), f"no reads: {self.reads}"


@pytest.mark.slow
def test_paused_leader(c):
    counting, leader = Counting(c), c.leader
    time.sleep(0.7)
    before = counting.acknowledged
    assert before > 0, "nothing was written"
    leader.pause()
    begun, stale = time.monotonic(), False
    others = [n for n in c.nodes if n is not leader]
    while time.monotonic() < begun + 6 and not (stale and counting.acknowledged > before + 5):
        for node in others:  # they have no leader contact until the next election
            given = query(node, "none", "SELECT 1", "&freshness=250ms")
            stale = stale or given.text == STALE
            assert given.text == STALE or given.rows() == [[1]], f"freshness: {given}"
            assert query(node, "none", "SELECT 1").rows() == [[1]], "none without a leader"
    assert stale, "nothing was stale although the leader was paused"
    assert counting.acknowledged > before + 5, "no writes without the paused leader"
    end = time.monotonic() + 3
    while any(query(n, "none", "SELECT 1", "&freshness=2s&freshness_strict").text == STALE for n in others):
        assert time.monotonic() < end, "still stale with a new leader"
    leader.resume()  # it resumes in the leader state
    time.sleep(1)
    counting.end()


# ---- leader changes ---------------------------------------------------------------------------------------------


def test_no_leader(c):
    for node in c.followers:
        node.pause()
    alone, end = c.leader, time.monotonic() + 60
    while query(alone, "weak", "SELECT 1").status == 200:
        assert time.monotonic() < end, "a leader without followers goes on"
        time.sleep(0.02)
    before = alone.counter("http.leader_not_found")
    for level in ("weak", "linearizable", "strong", "auto"):
        given = query(alone, level, "SELECT 1")
        assert (given.status, given.text) == (503, "leader not found\n"), f"{level}: {given}"
        assert query(alone, level, "SELECT 1", "&redirect").status == 500, f"{level} with redirect"
    for method, path, body in (("POST", "/db/execute", ["SELECT 1"]), ("POST", "/leader?wait", None),
                               ("DELETE", "/remove", {"id": "x"})):
        given = alone.request(method, path, body)
        text = "leader not found\n" if path == "/db/execute" else '{"error":"leader not found"}'
        assert (given.status, given.text) == (503, text), f"{path}: {given}"
    assert alone.counter("http.leader_not_found") == before + 11
    time.sleep(0.1)  # the replica got heartbeats until the leader stepped down
    for node in (alone, c.replica):
        assert query(node, "none", "SELECT 1").rows() == [[1]], "none without a leader"
        assert query(node, "none", "SELECT 1", "&freshness=10ms").text == STALE, "freshness without a leader"
    assert served_by(query(c.replica, "auto", "SELECT 1")) == own(c.replica), "auto on a replica without a leader"
    for node in c.followers:
        node.resume()
    c.steady()


def test_retries(c):
    follower = c.followers[0]
    c.leader.kill()
    given = follower.request("POST", "/db/execute?retries=50&timeout=10s", ["INSERT INTO t(v) VALUES(3)"])
    # Sent before the connection was known to be dead: its outcome is unknown, and it is not sent again.
    assert given.status == 200, f"write: {given}"
    assert "error" not in given.text or "connection reset" in given.text, f"write: {given}"
    c.leader.start()
    c.steady()
    c.leader.kill()
    given = query(c.followers[0], "linearizable", "SELECT count(*)>0 FROM t", "&retries=50")
    assert given.text.endswith("[[1]]}]}"), f"linearizable: {given}"
    c.leader.start()
    c.steady()
    c.leader.kill()
    given = query(c.replica, "weak", "SELECT count(*)>0 FROM t", "&retries=50")
    assert given.text.endswith("[[1]]}]}"), f"weak: {given}"
    c.leader.start()
    c.steady()
