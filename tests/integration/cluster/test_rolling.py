"""A rolling restart, and planned and unplanned changes of leader, under writers.

Each writer inserts numbers through a persistent connection to one node, and reconnects after a restart of that node. Each node
in turn receives SIGTERM, restarts and becomes ready. Then POST /leader transfers leadership, and a leader is killed with -9.
Output for each step: failed requests by kind, and the longest gap between two acknowledged writes of the cluster.

Required: an unsuccessful response is 503 with Retry-After, or "store not open" from a starting node. A connection breaks during
a request only if its node is killed; a node that shuts down completes its pending requests. If the leader is killed, pending
requests have an unknown outcome. No acknowledged write is missing or duplicated."""
import collections
import time

import pytest

from harness import Writers, check_outcomes, leader_of, wait_equal, wait_leader

pytestmark = pytest.mark.slow


def kind_of(write):
    response = write.response
    if write.outcome != "error":
        return {"ok": "ok", "lost": "cut", "unsent": "unsent"}[write.outcome]
    if response.status == 503 and response.headers["Retry-After"]:
        return "later"
    if b'"error":"store not open"' in response.body:  # from a starting node, as in rqlite (reference/http-api.md, "Response documents")
        return "starting"
    if b'connection reset by peer"' in response.body:  # the leader crashed during the request; the outcome is unknown
        return "unknown"
    return repr(response)


def check_step(writers, name, act, restarted=(), killed=False):
    """restarted: the names of nodes. Prints one line for the step."""
    begin = time.monotonic()
    act()
    time.sleep(0.7)
    end = time.monotonic()
    seen = collections.Counter((kind_of(w), w.node) for w in writers.writes if begin <= w.ended <= end)
    print(f"{name:<34} longest gap {1000 * writers.longest_gap(begin, end):6.0f} ms; {dict(seen)}", flush=True)
    for kind, node in seen:
        allowed = {"starting": node in restarted, "cut": killed and node in restarted, "unknown": killed}
        assert kind in ("ok", "later", "unsent") or allowed.get(kind), f"{name}: {kind} at node {node}"


def check_stored(writers, node):
    told = {"ok": "ok", "later": "refused", "starting": "refused", "unsent": "refused"}
    check_outcomes({w.number: told.get(kind_of(w), "unknown") for w in writers.writes}, [n for n, in node.rows("SELECT number FROM t", "strong")])


def restart(node):
    node.terminate()
    assert node.process.returncode == 0, node.tail()
    node.start().wait_ready()


def transfer(leader, target):
    assert leader.request("POST", "/leader?wait", {"id": target.name}).status == 200


def kill(node):
    node.kill()
    time.sleep(1.5)
    node.start().wait_ready()


@pytest.mark.parametrize("flags", [[], ["-on-disk"]], ids=["memory", "disk"])
def test_rolling_restart(cluster, options, flags):
    nodes = cluster.three(flags)
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, number INTEGER)")
    with Writers(nodes, count=16) as writers:
        check_step(writers, "quiet", lambda: time.sleep(0.3))
        for _ in range(options.rounds or 1):
            for node in nodes:
                role = "leader" if leader_of(nodes) is node else "follower"
                check_step(writers, f"restart of {node.name}, {role}", lambda: restart(node), [node.name])
            leader = wait_leader(nodes)
            check_step(writers, f"POST /leader at {leader.name}", lambda: transfer(leader, next(n for n in nodes if n is not leader)))
            leader = wait_leader(nodes)
            check_step(writers, f"kill -9 of {leader.name}, leader", lambda: kill(leader), [leader.name], killed=True)
    wait_equal(nodes)
    check_stored(writers, nodes[0])
    for node in nodes:
        node.terminate()
