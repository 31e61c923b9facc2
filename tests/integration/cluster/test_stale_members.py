"""Nodes whose stored membership or log differs from that of their cluster."""
import shutil

import pytest

from harness import eventually


def three_members(cluster):
    nodes = cluster.three()
    nodes[0].execute("CREATE TABLE t(v)")
    return nodes


def test_first_node_restarts_without_its_disk(cluster):
    """D3.24 D3.25"""
    one, two, three = three_members(cluster)
    one.terminate()
    shutil.rmtree(one.folder)
    one.start()
    eventually(lambda: "belongs to cluster" in one.log_since_start(), "the new node logs the conflict")
    eventually(lambda: "belongs to another cluster" in two.log(), "a member logs the conflict")
    eventually(lambda: "belongs to another cluster" in three.log(), "the other member logs the conflict")
    answer = one.request("POST", "/db/execute", ["CREATE TABLE lost(v)"])
    assert answer.status == 503, "write to the new node"
    assert b"-join localhost:" in answer.body, "the answer says how to join"
    readiness = one.request("GET", "/readyz")
    assert readiness.status == 503
    assert "-join" in readiness.text
    assert "conflict" in one.status()["store"], "its /status names the conflict"
    eventually(lambda: two.request("POST", "/db/execute", ["INSERT INTO t VALUES(1)"]).status == 200, "the cluster accepts writes")
    listed = two.request("GET", "/nodes").json()["1"]
    assert listed["reachable"] is False, "/nodes of a member"
    assert "another cluster" in listed["error"], "/nodes of a member"
    assert two.request("DELETE", "/remove", {"id": "1"}).status == 200, "the operator removes it from the old cluster"
    eventually(lambda: one.request("POST", "/db/execute", ["CREATE TABLE kept(v)"]).status == 200, "the new cluster accepts writes")


def test_removed_node_returns(cluster):
    one, two, three = three_members(cluster)
    three.terminate()
    removal = two.request("DELETE", "/remove", {"id": "3"})
    assert removal.status == 200
    assert removal.body == b""
    eventually(lambda: f"node with ID 3, at localhost:{three.raft}, removed from the cluster" in one.log(), "the leader logs the removal")
    three.flags = []  # as an operator restarts a member
    three.start()
    eventually(lambda: "was removed from its cluster" in three.log_since_start(), "the node logs the reason")
    readiness = three.request("GET", "/readyz")
    assert readiness.status == 503
    assert "was removed" in readiness.text
    assert "-join" in readiness.text
    assert "was removed" in three.status()["store"].get("conflict", ""), "its /status names the reason"


def test_member_starts_from_an_older_copy(cluster):
    """D3.27"""
    one, two, three = three_members(cluster)
    copy = three.folder + ".copy"
    three.pause()  # so that all files are of one moment
    shutil.copytree(three.folder, copy)
    three.resume()
    for _ in range(10):
        one.request("POST", "/db/execute", [["INSERT INTO t VALUES(?)", i] for i in range(1000)])
    three.terminate()
    shutil.rmtree(three.folder)
    shutil.move(copy, three.folder)
    three.start().wait_ready()
    assert three.rows("SELECT count(*) FROM t") == [[10000]], "rows of the returned node"
    assert "is an older copy" in three.log_since_start(), "it logs what happened"
    assert "lacks entries that it acknowledged" in one.log(), "the leader logs it"
    leader = one.status()["store"]["raft"]["state"]
    assert leader == "Leader", "the leader did not change"


@pytest.mark.quick
def test_removal_of_an_unknown_id(cluster):
    """D3.29"""
    one, two, _ = three_members(cluster)
    for name, node in (("leader", one), ("follower", two)):
        answer = node.request("DELETE", "/remove", {"id": "nobody"})
        assert answer.status == 200, f"status of the {name} (rqlite's, on which scripts rely)"
        assert answer.body == b"nothing was removed: no node has the ID nobody. The members are 1, 2, 3\n", "the answer names the members"
    assert one.log().count("no node has the ID nobody") == 2, "the log of the leader"


def test_member_that_is_behind(cluster):
    """D3.28"""
    one, two, three = three_members(cluster)
    three.kill()
    one.request("POST", "/db/execute", [["INSERT INTO t VALUES(?)", i] for i in range(10)])
    eventually(lambda: "behind" in one.status()["store"], "the leader notices")
    listed = one.status()["store"]["behind"]
    assert [(n["id"], n["reason"]) for n in listed] == [("3", "it does not answer")], "/status of the leader"
    node = two.request("GET", "/nodes").json()["3"]
    assert node.get("behind") == listed[0]["entries"], "/nodes of a follower"
    assert node.get("behind_reason") == "it does not answer", "/nodes of a follower"
    metric = f'rqlited_member_behind_entries{{id="3"}} {listed[0]["entries"]}\n'
    assert metric.encode() in one.request("GET", "/metrics").body, "/metrics of the leader"
