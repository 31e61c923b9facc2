"""Tests membership changes: removal, leaving, reaping, transfer of leadership, read replicas, timeouts
(reference/cluster.md, "Removal")."""
import contextlib
import signal
import time

import pytest

from harness import NETWORK_ERRORS, eventually, in_time, leader_of, start_all, wait_equal, wait_leader, wait_members

DEFAULT_ELECTION_S = 1.0  # no follower waits less for its leader


def state(node):
    return node.status()["store"]["raft"]["state"]


def replica_of(cluster, name, node, more=()):
    r = cluster.start(name, flags=["-raft-non-voter", "-join", f"localhost:{node.raft}", *more])
    return r


def gap_s(nodes):
    """Seconds until one of nodes acknowledges a write."""
    began = time.monotonic()

    def write():
        for n in nodes:
            with contextlib.suppress(*NETWORK_ERRORS):
                if b"rows_affected" in n.request("POST", "/db/execute", ["INSERT INTO t VALUES (7)"], 2).body:
                    return True
        return False
    eventually(write, "a write succeeds")
    return time.monotonic() - began


# ---- removal ---------------------------------------------------------------------------------------------

@pytest.mark.quick
def test_remove_through_any_node(cluster):
    """D3.17; an unknown ID is fine, the last voter is not"""
    nodes = cluster.three_by_join()
    one, two, three = nodes
    assert one.request("DELETE", "/remove", {"id": "nobody"}).status == 200, "an unknown ID"
    assert two.request("DELETE", "/remove", {"id": "3"}).status == 200, "through a follower"
    wait_members([one, two], 2)
    assert two.counter("proxy.remote_remove_node") == 1, "the follower passed it on"
    assert one.request("DELETE", "/remove", {"id": "2"}).status == 200, "through the leader"
    wait_members([one], 1)
    answer = one.request("DELETE", "/remove", {"id": "1"})
    assert answer.status == 500, f"{answer.status} {answer.body}"
    assert b"need at least one voter in configuration" in answer.body, f"{answer.status} {answer.body}"
    one.execute("CREATE TABLE t (n INTEGER)")
    assert three.process.poll() is None, "the removed keep running"
    assert two.process.poll() is None, "the removed keep running"


def test_removed_node_comes_back(cluster):
    """with its data: as a member, and caught up"""
    one, two, three = cluster.three_by_join()
    one.execute("CREATE TABLE t (n INTEGER)")
    assert one.request("DELETE", "/remove", {"id": "3"}).status == 200, "removed"
    wait_members([one, two], 2)
    one.execute("INSERT INTO t VALUES (1)")
    three.terminate()
    three.start().wait_ready()
    wait_members([one, two, three], 3)
    wait_equal([one, two, three])


def test_leader_is_removed(cluster):
    """The leader removes itself and reports success; the other two nodes elect a leader"""
    nodes = cluster.three_by_join()
    leader = wait_leader(nodes)
    rest = [n for n in nodes if n is not leader]
    answer = leader.request("DELETE", "/remove", {"id": leader.name})
    assert answer.status == 200, f"{answer.status} {answer.body}"
    wait_members(rest, 2)
    assert state(leader) != "Shutdown", "without the flag it goes on"


def test_removed_leader_shuts_raft_down(cluster):
    """D3.23"""
    nodes = cluster.expecting(3, more=["-raft-remove-shutdown"])
    start_all(nodes)
    nodes[0].execute("CREATE TABLE t (n INTEGER)")
    leader = wait_leader(nodes)
    rest = [n for n in nodes if n is not leader]
    answer = rest[0].request("DELETE", "/remove", {"id": leader.name})
    assert answer.status == 200, f"through a follower: {answer.status} {answer.body}"
    eventually(lambda: state(leader) == "Shutdown", "its Raft part shuts down")
    wait_members(rest, 2)
    assert leader.process.poll() is None, "the process stays up"
    assert leader.rows("SELECT count(*) FROM t", "none") == [[0]], "… and reads what it has"
    assert leader.request("GET", "/readyz").status == 503, "… but is not ready"
    leader.terminate()
    assert leader.process.returncode == 0, "it ends as others do"


# ---- leaving on shutdown -------------------------------------------------------------------------------------

def test_leaving_on_shutdown(cluster):
    """D3.9: out on SIGTERM, in again with the same flags"""
    nodes = cluster.expecting(3, more=["-raft-cluster-remove-shutdown"])
    start_all(nodes)
    nodes[0].execute("CREATE TABLE t (n INTEGER)")
    leader = wait_leader(nodes)
    goes = next(n for n in nodes if n is not leader)
    stay = [n for n in nodes if n is not goes]
    goes.terminate()
    printed = goes.log_since_start()
    assert goes.process.returncode == 0, printed
    assert "initiating removal of this node from cluster before shutdown" in printed, printed
    assert "removed this node successfully from cluster before shutdown" in printed, printed
    wait_members(stay, 2)
    goes.start().wait_ready()
    wait_members(nodes, 3)


def test_leader_leaves(cluster):
    """D3.10: two, then one that works alone; and that one ends well, too"""
    nodes = cluster.expecting(2, more=["-raft-cluster-remove-shutdown"])
    start_all(nodes)
    nodes[0].execute("CREATE TABLE t (n INTEGER)")
    leader = wait_leader(nodes)
    last = next(n for n in nodes if n is not leader)
    leader.terminate()
    assert leader.process.returncode == 0, leader.tail()
    gap_s([last])
    wait_members([last], 1)
    last.terminate()
    assert last.process.returncode == 0, last.tail()
    assert "initiating removal" not in last.log(), last.tail()


def test_leaving_fails_without_quorum(cluster):
    """The node exits with 1 and logs the reason"""
    one, two, three = cluster.three_by_join()
    three.terminate()
    three.flags = ["-raft-cluster-remove-shutdown"]
    three.start().wait_ready()
    one.kill()
    two.kill()
    three.process.send_signal(signal.SIGTERM)
    three.exits_with(1, "failed to remove this node from cluster before shutdown: ", 30)


# ---- reaping ---------------------------------------------------------------------------------------------------

def test_dead_voter_is_reaped(cluster):
    """D3.18 D3.19: voters by the one flag only"""
    nodes = cluster.expecting(3, more=["-raft-reap-node-timeout=2s"])
    start_all(nodes)
    leader = wait_leader(nodes)
    replica = replica_of(cluster, "r", leader)
    dead = next(n for n in nodes if n is not leader)
    rest = [n for n in nodes if n is not dead]
    wait_members(nodes, 4)
    replica.kill()
    dead.kill()
    eventually(lambda: leader.members()[dead.name]["reachable"] is False and leader.members()[dead.name]["error"], "seen dead")
    eventually(lambda: dead.name not in leader.members(), "the voter is reaped", 10)
    assert "r" in leader.members(), "the replica is not"
    # A configuration is in use as soon as it is in the log; the message is logged when it is committed.
    eventually(lambda: f"successfully reaped voting node {dead.name}" in leader.log(), "the removal is logged", 5)
    assert leader.counter("store.nodes_reaped_ok") == 1, "counted"
    dead.start()  # with -bootstrap-expect: it joins again
    dead.wait_ready()
    eventually(lambda: dead.name in rest[0].members(), "it is back")


def test_dead_replica_is_reaped(cluster):
    """D3.19, the other way round"""
    nodes = cluster.expecting(3, more=["-raft-reap-read-only-node-timeout=1s"])
    start_all(nodes)
    leader = wait_leader(nodes)
    replica = replica_of(cluster, "r", leader)
    dead = next(n for n in nodes if n is not leader)
    dead.kill()
    replica.kill()
    eventually(lambda: "r" not in leader.members(), "the replica is reaped", 10)
    time.sleep(1.5)
    assert dead.name in leader.members(), "the voter is not"
    eventually(lambda: "successfully reaped non-voting node r" in leader.log(), "the removal is logged", 5)


# ---- leadership ---------------------------------------------------------------------------------------------------

@pytest.mark.quick
def test_transfer_to_a_chosen_node(cluster):
    """D3.21, through leader and follower, with `wait` and without"""
    nodes = cluster.three_by_join()
    for through_leader in (True, False):
        for path in ("/leader?wait", "/leader"):
            leader = wait_leader(nodes)
            to, other = [n for n in nodes if n is not leader]
            asked = leader if through_leader else other
            answer = asked.request("POST", path, {"id": to.name})
            assert answer.status == 200, f"{path}: {answer.status} {answer.body}"
            eventually(lambda: state(to) == "Leader", f"{path} through {asked.name}: {to.name} leads", 5)
            eventually(lambda: len({n.members()[to.name]["leader"] for n in nodes}) == 1, "all agree")
    leader = wait_leader(nodes)
    answer = leader.request("POST", "/leader?wait", {"id": leader.name})
    assert answer.status == 500, answer.body
    assert answer.body == b'{"error":"cannot step down to the current Leader"}', answer.body
    answer = leader.request("POST", "/leader?wait", {"id": "nobody"})
    assert answer.status == 404, answer.body
    assert answer.body == b'{"error":"node not found in cluster"}', answer.body


def test_leadership_transfer_at_shutdown(cluster):
    """D3.20: on SIGTERM; not with -raft-shutdown-stepdown=false"""
    nodes = cluster.three_by_join()
    nodes[0].execute("CREATE TABLE t (n INTEGER)")
    leader = wait_leader(nodes)
    rest = [n for n in nodes if n is not leader]
    leader.terminate()
    assert leader_of(rest) is not None or in_time(gap_s(rest), DEFAULT_ELECTION_S), "a new leader without any timeout"
    leader.start().wait_ready()
    for n in nodes:
        n.terminate()
        n.flags = ["-raft-shutdown-stepdown=false"]
        n.start().wait_ready()
    leader = wait_leader(nodes)
    output_start = len(leader.log())
    leader.terminate()
    assert leader.process.returncode == 0, "it ends well all the same"
    rest = [n for n in nodes if n is not leader]
    seconds = gap_s(rest)
    assert seconds > 0.3, f"{seconds:.2f} s: leadership was transferred despite the flag: {leader.log()[output_start:]}"


# ---- read replicas ---------------------------------------------------------------------------------------------------

@pytest.mark.quick
def test_replica(cluster):
    """D5.1 D5.2 D5.3 D5.4 D5.6"""
    nodes = cluster.three_by_join()
    replica = replica_of(cluster, "r", nodes[1])
    assert replica.status("store.raft.voter") is False, "suffrage"
    assert nodes[0].status("store.raft.voter") is True, "suffrage"
    assert "r" not in nodes[0].members(""), "/nodes hides it unless asked"
    assert nodes[0].members()["r"]["voter"] is False, "/nodes hides it unless asked"
    replica.execute("CREATE TABLE t (n INTEGER)")
    replica.execute("INSERT INTO t VALUES (1)")
    assert nodes[0].rows("SELECT n FROM t", "strong") == [[1]], "a write through a replica"
    assert replica.rows("SELECT n FROM t", "linearizable") == [[1]], "a linearizable read of a replica"
    leader = wait_leader(nodes)
    leader.kill()
    rest = [n for n in nodes if n is not leader]
    gap_s(rest)
    eventually(lambda: len(replica.rows("SELECT n FROM t", "none")) >= 2, "the replica follows the new leader")
    replica.kill()
    replica.flags = ["-raft-non-voter"]
    gap_s(rest)
    replica.start().wait_ready()
    wait_equal([*rest, replica])


def test_replica_does_not_count(cluster):
    """D5.5 D5.7"""
    one = cluster.start("1")
    replica = replica_of(cluster, "r", one)
    one.execute("CREATE TABLE t (n INTEGER)")
    replica.kill()
    one.execute("INSERT INTO t VALUES (1)")
    replica.start().wait_ready()
    wait_equal([one, replica])
    one.kill()
    eventually(lambda: replica.request("GET", "/readyz", timeout_s=5).status == 503, "the replica detects that there is no leader")
    assert replica.rows("SELECT n FROM t", "auto") == [[1]], "it still answers"
    assert replica.rows("SELECT n FROM t", "none") == [[1]], "it still answers"
    answer = replica.request("POST", "/db/query?level=weak", ["SELECT n FROM t"], 60)
    assert answer.status != 200 or b"error" in answer.body, f"weak fails: {answer.status} {answer.body}"


# ---- timeouts --------------------------------------------------------------------------------------------------------

def test_timeouts_are_checked(cluster):
    """reference/cluster.md, "Timeouts of Raft", D6.1"""
    for i, (flags, message) in enumerate([
            (["-raft-heartbeat-timeout=100ms"],
             "LeaderLeaseTimeout (500ms) cannot be larger than heartbeat timeout (100ms)"),
            (["-raft-heartbeat-timeout=2s"],
             "ElectionTimeout (1s) must be equal or greater than Heartbeat Timeout (2s)"),
            (["-raft-commit-timeout=1us"], "CommitTimeout is too low")]):
        node = cluster.node(f"t{i}", flags=flags).start()
        node.exits_with(1, "failed to open store: creating the raft system failed: " + message, 10)
    node = cluster.node("fast", flags=["-raft-heartbeat-timeout=100ms", "-raft-leader-lease-timeout=50ms",
                                     "-raft-election-timeout=300ms"]).start()
    node.wait_ready()
    config = node.status()["store"]["raft"]["config"]
    assert config["ElectionTimeout"] == 300_000_000, config
    assert config["HeartbeatTimeout"] == 100_000_000, config
