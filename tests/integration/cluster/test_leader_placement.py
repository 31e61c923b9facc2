"""Leadership moves away from a slow node, and to a node with a higher -raft-priority. tools/bench/faults.py measures how fast."""
import contextlib

import pytest

from harness import leader_of, start_all, until, wait_equal, wait_leader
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


def test_leadership_moves_to_the_highest_priority(cluster):
    first, second, preferred = nodes = three_not_started(cluster)
    second.flags += ["-raft-priority", "1"]
    preferred.flags += ["-raft-priority", "2"]
    start_in_order(nodes)
    until(lambda: "transferring leadership to node 3: it has -raft-priority 2" in first.log() + second.log(), first.tail, 60)
    wait_leader([preferred], 30).execute("INSERT INTO t VALUES(1)")
