"""A cluster of version 1 opens when all its nodes were stopped, and is left alone while some still run (docs/reference/versions.md).
These tests run the programs of releases 1.2 and 1.3. The scenario release_skips_a_version of rqsim has the same rules."""
import pathlib

import pytest

from harness import eventually, program, recording, start_all, wait_equal, wait_leader
from harness.old_data import program_of

pytestmark = pytest.mark.slow
REMEDY = "`.upgrade 2`"


def install(node, binary):
    node.terminate()
    node.binary = binary
    return node.start()


def version_of(node):
    return node.request("GET", "/cluster-version").json()["version"]


def running(cluster, release):
    """Three nodes of this release, in a cluster that release 1.2 has created."""
    cluster.binary = program_of("1.2")
    nodes = cluster.three()
    for node in nodes:
        install(node, program_of(release)).wait_ready()
    recording.write(wait_leader(nodes), "default", "old")
    cluster.binary = program("rqlited")
    return nodes


def check_rows(nodes):
    recording.write(wait_leader(nodes), "default", "new")
    wait_equal(nodes)
    assert nodes[0].rows("SELECT v FROM t") == [["old"], ["new"]]


@pytest.mark.parametrize("release", ["1.2", "1.3"])
@pytest.mark.parametrize("is_first", [False, True], ids=["after the others", "before the others"])
def test_a_node_changes_nothing_beside_running_peers(cluster, release, is_first):
    upgraded, *others = nodes = running(cluster, release)
    if is_first:
        for node in others:
            node.terminate()
    install(upgraded, program("rqlited"))
    if is_first:
        eventually(lambda: "preexisting snapshots" in upgraded.log_since_start(), upgraded.tail)
        for node in others:
            node.start()
    upgraded.exits_with(1, REMEDY)
    assert not list(pathlib.Path(upgraded.folder).glob("format.*"))

    leader = wait_leader(others)
    cluster.node("new", flags=["-join", f"localhost:{leader.raft}", "-join-attempts", "1"]).start().exits_with(1, REMEDY)
    upgraded.binary = program_of(release)
    upgraded.start().wait_ready()
    check_rows(nodes)
    assert (len(leader.members()), version_of(leader)) == (3, 1)


def test_a_stopped_cluster_rises_to_version_2(cluster):
    nodes = running(cluster, "1.2")
    for node in nodes:
        node.kill()
        node.binary = program("rqlited")
    start_all(nodes)
    eventually(lambda: [version_of(node) for node in nodes] == [2] * 3, "version 2")
    install(nodes[0], program_of("1.3")).wait_ready()
    check_rows(nodes)


def test_a_confirmed_cluster_is_upgraded_node_by_node_and_takes_new_nodes(cluster):
    nodes = running(cluster, "1.3")
    eventually(lambda: nodes[0].request("POST", "/cluster-version", {"version": 2}).status == 200, "the confirmation")
    new = cluster.start("new", flags=["-join", f"localhost:{nodes[0].raft}"])  # its log begins with version 1
    for node in nodes:
        install(node, program("rqlited")).wait_ready()
    check_rows([*nodes, new])
