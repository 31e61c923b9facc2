"""The conditions of real nodes under real faults: /health, /readyz, the log, the metrics, the alerts and `rqlite doctor`."""
import contextlib

from harness import NETWORK_ERRORS, start_all, until, wait_leader
from harness.slowness import HANG, Disk

# A loaded machine can cause these.
OF_LOAD = {"cpu_slow", "disk_slow", "link_slow", "disk_low"}


def found(node):
    return {each for each in node.conditions() if each[0] not in OF_LOAD}


def wait_for(node, name, at_fault, limit_s=30):
    return until(lambda: node.conditions().get((name, at_fault)), lambda: f"{name} of {at_fault}: {node.conditions()}", limit_s)


def statuses(node):
    return [node.request("GET", path).status for path in ("/readyz", "/health", "/readyz?reads", "/readyz?noleader")]


def with_disks(cluster):
    """Returns the leader, the followers, and the disk of each node."""
    nodes = cluster.expecting(3)
    disks = {node: Disk(cluster, node, "sync") for node in nodes}
    leader = wait_leader(start_all(nodes))
    leader.execute("CREATE TABLE t(a)")
    return leader, [node for node in nodes if node is not leader], disks


def try_write(node):
    with contextlib.suppress(*NETWORK_ERRORS):
        node.request("POST", "/db/execute?timeout=600ms", ["INSERT INTO t VALUES(1)"], timeout_s=2)


def test_hung_followers_stall_commits_but_not_reads(cluster):
    leader, followers, disks = with_disks(cluster)
    assert statuses(leader) == [200] * 4
    for node in followers:
        disks[node].delay(sync=HANG)
    try_write(followers[0])
    assert b"rqlited_requests_failed_total 1\n" in followers[0].request("GET", "/metrics").body
    for node in cluster.nodes:
        for follower in followers:
            assert wait_for(node, "commits_stalled", follower.name)["reporter"] == leader.name
            wait_for(node, "disk_slow", follower.name)
        assert ("commits_stalled", leader.name) not in node.conditions()
        assert statuses(node) == [503, 503, 200, 200]
    name = followers[0].name
    assert ("commits_stalled", name) not in followers[0].conditions("?local")
    assert f'rqlited_condition{{name="commits_stalled",severity="critical",id="{name}"}} 1' in leader.request("GET", "/metrics").body.decode()
    for node in followers:
        disks[node].delay()
    until(lambda: all(node.ready() and not found(node) for node in cluster.nodes), leader.tail)
    until(lambda: f"commits_stalled of node {name} has ended" in leader.log(), leader.tail)
    assert leader.log().count(f"commits_stalled of node {name}") == 2
