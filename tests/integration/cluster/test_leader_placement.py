"""Leadership moves away from a slow node, and to a node with a higher -raft-priority. tools/bench/faults.py measures how fast."""
import contextlib

import pytest

from harness import NETWORK_ERRORS, leader_of, start_all, until, wait_equal, wait_leader
from harness.slowness import HANG, Disk, Network

# A loaded machine must not cause an ordinary election.
PATIENT = ["-raft-heartbeat-timeout", "3s", "-raft-election-timeout", "3s", "-raft-leader-lease-timeout", "3s"]


def three_not_started(cluster):
    """The first node becomes the leader without waiting for an election timeout."""
    first = cluster.node("1", flags=PATIENT)
    return [first, *(cluster.node(name, flags=[*PATIENT, "-join", f"localhost:{first.raft}"]) for name in "23")]


def start_in_order(nodes):
    start_all(nodes[:1])
    start_all(nodes[1:])
    nodes[0].execute("CREATE TABLE t(number)")


def test_leader_with_slow_syncs_hands_over(cluster):
    slow, *others = nodes = three_not_started(cluster)
    disk, acknowledged = Disk(cluster, slow, "sync"), []
    start_in_order(nodes)
    disk.delay(sync=0.5)

    def write_and_find_successor():
        with contextlib.suppress(AssertionError):
            acknowledged.append(others[0].execute("INSERT INTO t VALUES(1)")["last_insert_id"])
        return leader_of(others)

    successor = until(write_and_find_successor, slow.tail, 60)
    assert any("the leader's disk needs at least" in n.log() for n in nodes)
    disk.delay(sync=HANG)
    acknowledged.append(successor.execute("INSERT INTO t VALUES(2)")["last_insert_id"])
    disk.delay()
    assert len(set(acknowledged)) == len(acknowledged)
    assert set(acknowledged) <= {rowid for rowid, _ in wait_equal(nodes)[1]["t"]}


@pytest.mark.root
@pytest.mark.slow
def test_leader_with_slow_links_hands_over(cluster):
    slow, *others = nodes = three_not_started(cluster)
    network = Network(cluster, nodes)
    start_in_order(nodes)
    network.limit(slow, delay_s=0.2)
    wait_leader(others, 60).execute("INSERT INTO t VALUES(1)")
    assert any("a round trip on the leader's links" in n.log() for n in nodes)


@pytest.mark.root
@pytest.mark.slow
def test_leader_with_congested_links_is_replaced(cluster):
    """The followers are behind, and entries keep arriving for longer than this test waits."""
    slow, *others = nodes = three_not_started(cluster)
    network = Network(cluster, nodes)
    start_in_order(nodes)
    network.limit(slow, incoming=False, bytes_per_s=16000, queue_s=0.1)
    for _ in range(300):
        with contextlib.suppress(*NETWORK_ERRORS, AssertionError):
            slow.execute("INSERT INTO t VALUES(randomblob(4000))", timeout_s=0.02)
    wait_leader(others, 60).execute("INSERT INTO t VALUES(1)")


def test_followers_do_not_wait_for_a_leader_that_has_stepped_down(cluster):
    leader, *others = nodes = three_not_started(cluster)
    for node in others:
        node.flags += ["-raft-heartbeat-timeout", "60s", "-raft-election-timeout", "60s"]
    start_in_order(nodes)
    for node in others:
        node.pause()
    until(lambda: "stepping down" in leader.log(), leader.tail)
    assert not leader.ready()  # the response also shows that the turn with the announcement has ended
    leader.pause()
    for node in others:
        node.resume()
    until(lambda: any("starting election" in n.log() for n in others), others[0].tail)


def test_leadership_moves_to_the_highest_priority(cluster):
    first, second, preferred = nodes = three_not_started(cluster)
    second.flags += ["-raft-priority", "1"]
    preferred.flags += ["-raft-priority", "2"]
    start_in_order(nodes)
    until(lambda: "transferring leadership to node 3: it has -raft-priority 2" in first.log() + second.log(), first.tail, 60)
    wait_leader([preferred], 30).execute("INSERT INTO t VALUES(1)")
