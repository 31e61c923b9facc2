"""Tests recovery with raft/peers.json after real nodes were killed."""
import json
import os
import shutil
import time

import pytest

from common import BOTH_MODES
from harness import eventually, free_ports, leader_of, start_all, stores, wait_equal, wait_leader, wait_members
from harness.recovery import follow_plan
from harness.slowness import Disk

FLAGS = ["-raft-snap", "30", "-raft-snap-int", "50ms"]


def peers_path(node, name="peers.json"):
    return os.path.join(node.folder, "raft", name)


def force(node, members):
    with open(peers_path(node), "w", encoding="utf-8") as f:
        f.write(members if isinstance(members, str) else json.dumps(members))


def member(name, port, **more):
    return {"id": name, "address": f"localhost:{port}", **more}


def filled(cluster, flags, rows):
    """Three nodes with so many rows, all killed."""
    nodes = cluster.three(FLAGS + flags)
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    for i in range(rows):
        nodes[i % 3].execute("INSERT INTO t(v) VALUES(?)", i)
    wait_equal(nodes)
    for node in nodes:
        node.kill()
    for node in nodes:
        node.flags = FLAGS + flags  # none joins by itself from now on
    return nodes


def recovered(nodes, rows):
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_ready()
        assert not os.path.exists(peers_path(node)), f"{node.name}: peers.json became peers.info"
        assert os.path.exists(peers_path(node, "peers.info")), f"{node.name}: peers.json became peers.info"
        assert "node recovered successfully using" in node.log(), f"{node.name} says so"
        assert node.counter("store.num_recoveries") == 1, f"{node.name} counts it"
    leader = wait_leader(nodes)
    assert leader.rows("SELECT count(*) FROM t", "strong") == [[rows]], "all rows are there at once"
    leader.execute("INSERT INTO t(v) VALUES('after')")
    return leader


@BOTH_MODES
def test_addresses(cluster, flags):
    """D8.1 D8.4: all three, on other Raft ports; a second restart does not do it again."""
    nodes = filled(cluster, flags, 40)
    for node, port in zip(nodes, free_ports(3)):
        node.raft = port
    for node in nodes:
        force(node, [member(n.name, n.raft) for n in nodes])
    recovered(nodes, 40)
    wait_equal(nodes)
    for node in nodes:
        node.terminate()
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_ready()
        assert node.counter("store.num_recoveries") == 0, "not a second time"
    held = wait_leader(nodes).request("GET", "/nodes?ver=2").json()["nodes"]
    assert [m["addr"] for m in held] == [f"localhost:{n.raft}" for n in nodes], f"the new addresses: {held}"
    assert wait_leader(nodes).rows("SELECT count(*) FROM t", "strong") == [[41]], "what came after is there, too"
    for node in nodes:
        node.terminate()


def test_the_recovery_waits_for_each_listed_node_even_if_it_is_new(cluster):
    """It could be a survivor with a new ID."""
    one = filled(cluster, [], 3)[0]
    new = cluster.node("new", flags=["-join", f"localhost:{one.raft}"])
    force(one, [member(n.name, n.raft) for n in (one, new)])
    one.start()
    eventually(lambda: "the recovery waits for node new" in one.log(), one.tail)
    new.start().wait_ready()
    new.execute("INSERT INTO t(v) VALUES('after')")


def recovered_with_new_ids(cluster):
    """Returns the leader and the followers."""
    nodes = filled(cluster, [], 3)
    for node in nodes:
        node.name = f"new-{node.name}"
    for node in nodes:
        force(node, [member(n.name, n.raft) for n in nodes])
    leader = recovered(nodes, 3)
    wait_equal(nodes)
    return leader, *(n for n in nodes if n is not leader)


def test_members_with_new_ids_serve_linearizable_reads(cluster):
    for node in recovered_with_new_ids(cluster):
        assert node.rows("SELECT count(*) FROM t", "linearizable") == [[4]]


def test_member_with_a_new_id_does_not_vote_after_it_has_lost_its_disk(cluster):
    leader, behind, emptied = recovered_with_new_ids(cluster)
    behind.kill()
    leader.execute("INSERT INTO t(v) VALUES('acknowledged')")
    leader.kill()
    emptied.kill()
    shutil.rmtree(emptied.folder)
    emptied.flags = ["-bootstrap-expect", "3", "-join", ",".join(f"localhost:{n.raft}" for n in (leader, behind, emptied))]
    emptied.start()
    behind.start()
    eventually(lambda: leader_of([behind]) or "has a new data directory" in emptied.log_since_start(), "a leader, or the reason for none")
    leader.start().wait_ready()
    assert leader.rows("SELECT count(*) FROM t WHERE v = 'acknowledged'", "strong") == [[1]]


@pytest.mark.parametrize("new_id", ["voter", "replacement"])
def test_surviving_read_replica_prevents_a_bootstrap(cluster, new_id):
    """It may have the last copy of the data."""
    voter, other = cluster.start("voter"), cluster.node("other")
    replica = cluster.start("replica", flags=["-raft-non-voter", "-join", f"localhost:{voter.raft}"])
    voter.kill()
    shutil.rmtree(voter.folder)
    voter.name = new_id
    voter.flags = other.flags = ["-bootstrap-expect", "2", "-join", f"localhost:{voter.raft},localhost:{other.raft}"]
    voter.start()
    eventually(lambda: f"node replica at localhost:{replica.raft}" in voter.log(), voter.tail)
    other.start()
    time.sleep(3)
    assert not leader_of([voter, other])


@BOTH_MODES
def test_one_of_three(cluster, flags):
    """D8.2: one node continues alone; a new node joins; an omitted node is refused with its old data, and joins without it."""
    nodes = filled(cluster, flags, 35)
    one, left = nodes[1], nodes[2]
    force(one, [member(one.name, one.raft)])
    recovered([one], 35)
    join = ["-join", f"localhost:{one.raft}", "-join-attempts", "2", "-join-interval", "200ms"]
    fresh = cluster.start("fresh", flags=FLAGS + flags + join)
    wait_equal([one, fresh])
    left.flags = FLAGS + flags + join
    left.start()
    assert left.process.wait(60) == 1, "an omitted node cannot rejoin with its old data"
    for root, _, files in os.walk(left.folder, topdown=False):
        for name in files:
            os.remove(os.path.join(root, name))
    left.start().wait_ready()
    wait_equal([one, fresh, left])
    one.kill()
    one.start().wait_ready()
    wait_equal([one, fresh, left])
    assert len(one.request("GET", "/nodes?ver=2").json()["nodes"]) == 3, "three members again"
    for node in (one, fresh, left):
        node.terminate()


@BOTH_MODES
def test_two_of_three(cluster, flags):
    """D8.5: two continue, one of them as a read replica; then two voters, one under another name."""
    nodes = filled(cluster, flags, 20)
    two = nodes[:2]
    for node in two:
        force(node, [member(two[0].name, two[0].raft), member(two[1].name, two[1].raft, non_voter=True)])
    leader = recovered(two, 20)
    assert leader is two[0], "the voter leads"
    held = leader.request("GET", "/nodes?ver=2&nonvoters").json()["nodes"]
    assert [m["voter"] for m in held] == [True, False], f"a voter and a replica: {held}"
    wait_equal(two)
    for node in two:
        node.kill()
    two[1].name = "other"
    for node in two:
        force(node, [member(n.name, n.raft) for n in two])
    recovered(two, 21)
    wait_equal(two)
    for node in two:
        node.kill()
    start_all(two)
    wait_leader(two).execute("INSERT INTO t(v) VALUES('and on')")
    wait_equal(two)
    for node in two:
        node.terminate()


def with_one_ahead(cluster, count, behind_count, then=None):
    """Returns stopped nodes: the only survivor that has an acknowledged row, and the survivors that lack it.
    then: is called with the leader after that write."""
    nodes = start_all(cluster.expecting(count))
    ahead = wait_leader(nodes)
    ahead.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    wait_equal(nodes)
    behind = [n for n in nodes if n is not ahead][:behind_count]
    for node in behind:
        node.kill()
    ahead.execute("INSERT INTO t(v) VALUES('acknowledged')")
    if then:
        then(ahead)
    for node in nodes:
        node.kill()
        node.flags = []
    return ahead, behind


def test_survivors_that_are_behind_wait_for_the_others(cluster):
    """They are a majority of the listed voters, and their leader would remove the row from the log of the third."""
    ahead, behind = with_one_ahead(cluster, 5, 2)
    for node in (ahead, *behind):
        force(node, [member(n.name, n.raft) for n in (ahead, *behind)])
    for node in behind:
        node.start()
    eventually(lambda: leader_of(behind) or f"the recovery waits for node {ahead.name}" in behind[0].log(), "a leader, or the reason for none")
    eventually(lambda: "the recovery waits for node" in str(behind[0].request("GET", "/health").json()), "/health has the reason too")
    ahead.start().wait_ready()
    assert ahead.rows("SELECT v FROM t", "strong") == [["acknowledged"]]
    ahead.execute("INSERT INTO t(v) VALUES('after')")
    wait_equal([ahead, *behind])
    ahead.kill()
    wait_leader(behind).execute("INSERT INTO t(v) VALUES('a majority is enough again')")


def test_survivor_whose_removal_was_not_committed_is_waited_for(cluster):
    """Three of five nodes get their earlier directories back, as if the removal had never reached them."""
    nodes = start_all(cluster.expecting(5))
    leader = wait_leader(nodes)
    leader.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    wait_equal(nodes)
    follower, *majority = (n for n in nodes if n is not leader)
    ahead, behind = majority[0], [leader, follower]
    for node in majority:
        node.pause()
        shutil.copytree(node.folder, f"{node.folder}.earlier")
        node.resume()
    assert leader.request("DELETE", "/remove", {"id": ahead.name}).status == 200
    wait_members(behind, 4)
    for node in nodes:
        node.kill()
        node.flags = []
    for node in majority:
        node.folder += ".earlier"
    wait_leader(start_all(majority)).execute("INSERT INTO t(v) VALUES('acknowledged')")
    for node in majority:
        node.kill()

    for node in (ahead, *behind):
        force(node, [member(n.name, n.raft) for n in (ahead, *behind)])
    for node in behind:
        node.start()
    eventually(lambda: leader_of(behind) or f"the recovery waits for node {ahead.name}" in leader.log(), "a leader, or the reason for none")
    ahead.start().wait_ready()
    assert ahead.rows("SELECT v FROM t", "strong") == [["acknowledged"]]


def test_snapshot_of_the_first_leader_does_not_end_the_wait(cluster):
    """It is killed when the others have received its snapshot, but not yet the entries after it."""
    def snapshot_and_rows(leader):
        for _ in range(5):
            leader.execute("INSERT INTO t(v) VALUES('before')")
        assert leader.request("POST", "/snapshot?trailing_logs=1").status == 200
        for _ in range(20):
            leader.execute("INSERT INTO t(v) VALUES(randomblob(1000000))")

    ahead, behind = with_one_ahead(cluster, 5, 2, snapshot_and_rows)
    disks = [Disk(cluster, node, "sync") for node in behind]
    for node in (ahead, *behind):
        force(node, [member(n.name, n.raft) for n in (ahead, *behind)])
        node.start()
    for disk in disks:
        disk.delay(sync=0.2)
    eventually(lambda: all("installed the snapshot" in n.log_since_start() for n in behind), "the snapshot is installed", 60)
    ahead.kill()
    for disk in disks:
        disk.delay()
    eventually(lambda: leader_of(behind) or "the recovery waits for node" in behind[0].log(), "a leader, or the reason for none")
    ahead.start().wait_ready()
    assert ahead.rows("SELECT count(*) FROM t", "strong") == [[26]]


def test_read_replica_that_is_ahead_prevents_an_election(cluster):
    ahead, (behind,) = with_one_ahead(cluster, 3, 1)
    for node in (ahead, behind):
        force(node, [member(behind.name, behind.raft), member(ahead.name, ahead.raft, non_voter=True)])
        node.start()
    eventually(lambda: leader_of([behind]) or "list it as a voter" in behind.log() + ahead.log(), "a leader, or the reason for none")
    for node in (ahead, behind):
        node.terminate()
        force(node, [member(n.name, n.raft) for n in (ahead, behind)])
    recovered([ahead, behind], 1)


@BOTH_MODES
def test_snapshot_between(cluster, flags):
    """D8.6: a row, a snapshot, a row, kill -9, recovery: both are there at once, and after a further restart."""
    node = cluster.start("x", flags=flags)
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    node.execute("INSERT INTO t(v) VALUES(1)")
    assert node.request("POST", "/snapshot").status == 200, "a snapshot"
    node.execute("INSERT INTO t(v) VALUES(2)")
    node.kill()
    force(node, [member(node.name, node.raft)])
    recovered([node], 2)
    node.kill()
    node.start().wait_ready()
    assert node.rows("SELECT count(*) FROM t") == [[3]], "three rows"
    node.kill()
    force(node, [member(node.name, node.raft)])  # the same once more
    recovered([node], 3)
    node.terminate()


def test_duplicate_id(cluster):
    """O8.3: a node with the ID of a running member is refused. A member that lost its disk is added again."""
    nodes = cluster.three(FLAGS, "s")
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    leader = wait_leader(nodes)
    owner = next(n for n in nodes if n is not leader)
    duplicate = cluster.node("thief", flags=FLAGS + ["-join", f"localhost:{leader.raft}", "-join-attempts", "2", "-join-interval", "100ms"])
    duplicate.name = owner.name
    duplicate.start()
    assert duplicate.process.wait(60) == 1, "the thief gives up"
    assert "a node with this ID is alive and in the cluster" in duplicate.log(), duplicate.log()
    nodes[0].execute("INSERT INTO t(v) VALUES('undisturbed')")
    wait_equal(nodes)
    owner.kill()
    for root, _, files in os.walk(owner.folder, topdown=False):
        for name in files:
            os.remove(os.path.join(root, name))
    owner.flags = FLAGS + ["-join", f"localhost:{leader.raft}"]
    store_id = leader.status("store.store_id")
    owner.start().wait_ready()
    wait_equal(nodes)
    assert wait_leader(nodes).counter("store.num_removed_before_joins") >= 1, "it was removed first"
    assert owner.status("store.store_id") != store_id, "it is another store"
    for node in nodes:
        node.terminate()


BAD = {
    "[]": "need at least one voter in configuration",
    "{": "failed to read peers file: ",
    '[{"id":"x","address":"h:1","non_voter":true}]': "need at least one voter in configuration",
    '[{"id":"","address":"h:1"}]': "empty ID in configuration",
    '[{"id":"x"}]': "empty address in configuration",
    '[{"id":"x","address":"h:1"},{"id":"x","address":"h:2"}]': "found duplicate ID in configuration: x",
    '[{"id":"x","address":"h:1"},{"id":"y","address":"h:1"}]': "found duplicate address in configuration: h:1",
    '[{"id":"x","address":"http://h:1"}]': "protocol specified in address: http://h:1",
    '[{"id":"x","address":"h"}]': "invalid address in configuration: h",
    '[{"id":"somebody","address":"h:1"}]': "this node's ID is not in",
}


@pytest.mark.quick
def test_refused(cluster):
    """D8.3"""
    node = cluster.start("bad")
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    node.kill()
    for text, message in BAD.items():
        force(node, text)
        start = len(node.log())
        node.start()
        assert node.process.wait(30) == 1, f"{text}: status {node.process.returncode}"
        assert "failed to open store: failed to re" in node.log()[start:], f"{text}: {node.log()[start:]}"
        assert message in node.log()[start:], f"{text}: {node.log()[start:]}"
        assert os.path.exists(peers_path(node)), f"{text}: the file stays"
    force(node, "null trailing")
    os.remove(peers_path(node))
    node.start().wait_ready()
    node.execute("INSERT INTO t(v) VALUES(1)")
    node.terminate()
    empty = cluster.node("empty")
    os.makedirs(os.path.join(empty.folder, "raft"))
    force(empty, [member("empty", empty.raft)])
    empty.start()
    assert empty.process.wait(30) == 1, "nothing to recover"
    assert "there is no state to recover" in empty.log(), "nothing to recover"


def test_second_daemon(cluster):
    """Two processes in one directory: the second is refused, the first undisturbed."""
    node = cluster.start("twice")
    other = cluster.node("twice")
    other.log_path += ".second"
    start = time.monotonic()
    other.start()
    assert other.process.wait(30) == 1, f"status {other.process.returncode}"
    assert f"{node.folder} is in use by another process" in other.log(), other.log()
    node.execute("CREATE TABLE t(id)")
    took = time.monotonic() - start
    node.terminate()
    print(f"refused after {took:.1f} s")


@pytest.mark.parametrize("uploader", ["was behind", "joined later", "recovered twice"])
def test_any_leader_replaces_the_backup_of_the_former_cluster(cluster, uploader):
    backups = ["-auto-backup", stores.config(cluster, "b", type="file", interval="100ms", sub={"dir": cluster.root, "name": "backup"})]

    def backed_up(node, rows):
        stores.fill(node, rows[-1])
        eventually(lambda: stores.rows_of(stores.read(f"{cluster.root}/backup")) == rows, node.tail)

    def recover(*members, is_disputed=False):
        for node in members:
            force(node, [member(m.name, m.raft) for m in members])
            node.start()
        follow_plan(leader := wait_leader(members))
        if is_disputed and first_id not in leader.log().split("the operator replaces")[-1].split()[0]:
            follow_plan(leader)  # the first plan was made before the node had read the store, so it replaced only the parent
        return leader

    nodes = cluster.three(backups)
    complete = wait_leader(nodes)
    successor = next(node for node in nodes if node is not complete)
    successor.kill()
    backed_up(complete, [1])
    first_id = complete.status("store.cluster_id")
    for node in nodes:
        node.kill()
    complete.flags, successor.flags = [], backups  # the first leader uploads nothing
    if uploader == "was behind":
        assert recover(complete, successor) is complete
    elif uploader == "joined later":
        successor = cluster.start("new", flags=[*backups, "-join", f"localhost:{recover(complete).raft}"])
        eventually(lambda: "joined successfully" in complete.log().split("recovered successfully")[-1], complete.tail)
    else:
        recover(complete).kill()
        complete.flags, complete.raft = backups, free_ports(1)[0]
        successor = recover(complete, is_disputed=True)
    if successor is not complete:
        eventually(lambda: complete.request("DELETE", "/remove", {"id": complete.name}).status == 200, complete.tail)
    backed_up(wait_leader([successor]), [1, 2])
