"""Joins with the ID or the address of a member (reference/cluster.md, "Equal names and addresses"), and new nodes beside a cluster that is down
(reference/cluster.md, "Creating a cluster of several nodes")."""
import shutil
import time

import pytest

from harness import eventually, free_ports, start_all, wait_leader, wait_members

REPLICA = "-raft-non-voter"


def members_of(node):
    return sorted((each["id"], each["addr"], each["suffrage"]) for each in node.status("store.nodes"))


def check_refused(cluster, leader, name, flags, message, ports=None, copy_of=None):
    before = members_of(leader)
    node = cluster.node(f"joining-{len(cluster.nodes)}", ports, [*flags, "-join", f"localhost:{leader.raft}", "-join-attempts=1"])
    node.name = name
    if copy_of:
        shutil.copytree(copy_of.folder, node.folder)
    node.start().exits_with(1, message, 20)
    assert members_of(leader) == before


def test_a_running_member_keeps_its_address(cluster):
    one, two, _ = cluster.three_by_join()
    for member, host, role in (two, "localhost", [REPLICA]), (one, "127.0.0.1", []), (two, "localhost", []), (two, "LOCALHOST", [REPLICA]):
        check_refused(cluster, one, "new", [*role, f"-raft-adv-addr={host}:{member.raft}"], f"is the address of node {member.name}, which is running")


def test_a_stopped_member_is_not_replaced_by_another_role(cluster):
    one, _, voter = cluster.three_by_join()
    replica = cluster.start("replica", flags=[REPLICA, "-join", f"localhost:{one.raft}"])
    for member, role, text in (voter, [REPLICA], "voter"), (replica, [], "read replica"):
        member.terminate()
        ports = member.http, member.raft
        check_refused(cluster, one, member.name, role, f"has the ID of member {member.name}, which is a {text}")
        check_refused(cluster, one, member.name, role, f"has the ID of member {member.name}, which is a {text}", ports)
        if member is voter:
            check_refused(cluster, one, member.name, role, f"has the ID of member {member.name}, which is a {text}", copy_of=member)
        check_refused(cluster, one, "new", role, f"has the address of member {member.name}, which is a {text}", ports)
        member.start().wait_ready()


def test_a_replica_does_not_move_to_the_address_of_a_stopped_voter(cluster):
    one, _, voter = cluster.three_by_join()
    replica = cluster.start("replica", flags=[REPLICA, "-join", f"localhost:{one.raft}"])
    members = {name: member["addr"] for name, member in one.members().items()}
    voter.terminate()
    replica.terminate()
    replica.raft = voter.raft
    replica.start()
    eventually(lambda: f"has the address of member {voter.name}, which is a voter" in replica.log(), replica.tail)
    assert {name: member["addr"] for name, member in one.members().items()} == members


def test_a_node_that_is_not_at_its_address_replaces_no_member(cluster):
    one, _, three = cluster.three_by_join()
    three.terminate()
    for name in "new", three.name:
        check_refused(cluster, one, name, [f"-raft-adv-addr=localhost:{three.raft}"], "the leader does not reach it")


@pytest.mark.slow
def test_a_member_that_hangs_is_not_replaced(cluster):
    one, _, three = cluster.three_by_join()
    three.pause()
    eventually(lambda: not one.members("?timeout=200ms")["3"]["reachable"], "it does not reply")
    time.sleep(5)  # until the leader has closed all connections with it
    check_refused(cluster, one, three.name, [], "a node with this ID is alive")


def test_an_empty_node_replaces_a_lost_one_at_another_address(cluster):
    one, two, three = cluster.three_by_join()
    three.kill()
    shutil.rmtree(three.folder)
    three.http, three.raft = free_ports(2)
    three.start().wait_ready()
    assert wait_members([one, two, three], 3)["3"]["addr"] == f"localhost:{three.raft}"


def test_a_demoted_member_moves_and_stays_a_read_replica(cluster):
    one, _, three = cluster.three_by_join()
    assert one.request("POST", "/demote", {"id": three.name}, 30).status == 200
    three.terminate()
    three.http, three.raft = free_ports(2)
    three.start().wait_ready()
    moved = one.members()[three.name]
    assert (moved["addr"], moved["voter"]) == (f"localhost:{three.raft}", False)


def listing(nodes, expect, hosts=("localhost",)):
    return [f"-bootstrap-expect={expect}", "-join", ",".join(f"{host}:{node.raft}" for node in nodes for host in hosts)]


@pytest.mark.parametrize(("listed", "expect"), [(6, 3), (4, 2)])
def test_half_of_the_list_creates_no_cluster(cluster, listed, expect):
    nodes = [cluster.node(str(i)) for i in range(listed)]
    for node in nodes:
        node.flags = listing(nodes, expect)
    started = [node.start() for node in nodes[:expect]]
    eventually(lambda: any(f"only {expect} of {listed} listed addresses have answered" in n.log() for n in started), started[0].tail)
    assert not any(node.ready() for node in started)
    nodes[expect].start()
    wait_members([node for node in nodes[:expect + 1] if node.wait_ready()], expect + 1)


def test_each_address_family_is_counted_separately(cluster):
    """The nodes listen on only one of the two addresses that the list has for each."""
    nodes = [cluster.node(str(i)) for i in range(3)]
    for node in nodes:
        node.flags = [*listing(nodes, 3, ("127.0.0.1", "[::1]")), f"-raft-addr=127.0.0.1:{node.raft}"]
    wait_members(start_all(nodes), 3)


def test_listed_read_replicas_count_towards_the_majority(cluster):
    voter, replica = cluster.node("voter"), cluster.node("replica")
    voter.flags = listing([voter, replica], 1)
    replica.flags = [REPLICA, "-join", f"localhost:{voter.raft}", "-join-interval=100ms", "-join-attempts=300"]
    assert wait_leader(start_all([voter, replica])) is voter
