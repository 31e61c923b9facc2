"""A cluster is created, replaced or restored only on purpose (docs/internals/cluster.md)."""
import contextlib
import os
import shutil
import sqlite3
import tempfile

import pytest

from harness import eventually, start_all, stores, wait_equal, wait_leader, wait_members
from harness.certificates import Certificates
from harness.recovery import follow_plan, plan, recover
from integration.backup.test_increments import back_up
from integration.cluster.test_identity import serve
from integration.databases.test_databases_backup import ARCHIVE, configure, objects, write

ROWS = "SELECT v FROM t"


def values(node):
    return [v for v, in node.rows(ROWS, "strong")]


def restored(cluster, path, *options):
    """The rows according to `rqlited backup restore`, or its error."""
    folder = tempfile.mkdtemp(dir=cluster.root)
    status, _, error = cluster.run("backup", "restore", "-quiet", *options, path, folder, timeout_s=60)
    if status != 0:
        return error
    with contextlib.closing(sqlite3.connect(f"{folder}/default.sqlite")) as db:
        return [v for v, in db.execute(ROWS)]


def both(path):
    return ["-auto-restore", path, "-auto-backup", path]


def tls_flags(certs, issuer):
    cert, key = certs.make(f"node of {os.path.basename(issuer[0])}", issuer, "localhost")
    return ["-node-cert", cert, "-node-key", key, "-node-ca-cert", issuer[0]]


def lose(*nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        shutil.rmtree(node.folder)


def logs(node, text):
    eventually(lambda: text in node.log_since_start(), node.tail, 60)


def has_condition(node, name):
    eventually(lambda: any(found == name for found, _ in node.conditions()), node.tail, 60)


def has_recorded_its_stop(node):
    """A node stops first, and writes this file a moment later."""
    return os.path.exists(f"{node.folder}/raft/stopped")


def serves_nothing(node):
    eventually(lambda: "serves no data" in node.request("POST", "/db/query?level=none", ["SELECT 1"]).text, node.tail, 60)
    assert "serves no data" in node.request("POST", "/db/execute", ["DELETE FROM t"]).text
    assert not node.ready()
    eventually(lambda: has_recorded_its_stop(node), node.tail)


def filled(cluster, flags=(), count=3):
    """Returns the leader and the followers, which all have one row."""
    nodes = start_all(cluster.expecting(count, more=flags))
    leader = wait_leader(nodes)
    stores.fill(leader, 1)
    wait_equal(nodes)
    return leader, *(node for node in nodes if node is not leader)


def force(cluster, *nodes):
    for node in nodes:
        cluster.write_json(f"{node.folder}/raft/peers.json", [{"id": n.name, "address": f"localhost:{n.raft}"} for n in nodes])


# ---- one command line


@pytest.mark.parametrize("count", [1, 3])
def test_one_command_line_creates_joins_and_restores(cluster, count):
    path = configure(cluster, **ARCHIVE)
    os.mkdir(f"{cluster.root}/store")
    nodes = cluster.expecting(3, more=both(path)) if count == 3 else [cluster.node("1", flags=both(path))]
    stores.fill(wait_leader(start_all(nodes)), 1)
    if count == 3:
        lose(nodes[0])
        nodes[0].start().wait_ready()
    for rows in [1], [1, 2]:
        back_up(nodes[0])
        lose(*nodes)
        assert values(start_all(nodes)[0]) == rows
        stores.fill(nodes[0], 2)
    back_up(nodes[0])
    assert restored(cluster, path) == [1, 2, 2]


def test_a_node_waits_for_its_store_unless_it_joins(cluster):
    server = stores.moto(cluster)
    stores.s3_client(server).create_bucket(Bucket="backups", CreateBucketConfiguration={"LocationConstraint": "lab"})
    path = stores.config(cluster, "s3", type="s3", interval="1h", continue_on_failure=True, sub={
        "access_key_id": stores.KEY, "secret_access_key": stores.SECRET, "endpoint": f"http://127.0.0.1:{server.port}", "region": "lab",
        "bucket": "backups", "path": "db", "force_path_style": True})
    first = cluster.start("1", flags=both(path))
    server.stop()
    cluster.start("2", flags=[*both(path), "-bootstrap-expect", "2", "-join", f"localhost:{first.raft}"])
    alone = cluster.node("3", flags=both(path)).start()
    logs(alone, "cannot be read")
    assert not alone.ready()


def test_no_empty_cluster_starts_beside_a_backup(cluster):
    path = configure(cluster)
    node = cluster.start(flags=["-auto-backup", path])
    stores.fill(node, 1)
    back_up(node)
    lose(node)
    node.start().exits_with(1, "add -auto-restore")
    node.flags = both(path)
    os.rename(f"{cluster.root}/store", f"{cluster.root}/not mounted")
    logs(node.start(), "is missing: mount or create it")
    os.rename(f"{cluster.root}/not mounted", f"{cluster.root}/store")
    node.wait_ready()
    assert values(node) == [1]


@pytest.mark.parametrize("restorer", [0, 2])
def test_one_node_with_the_flag_makes_all_wait_for_the_restore(cluster, restorer):
    path = configure(cluster)
    node = cluster.start("old", flags=["-auto-backup", path])
    stores.fill(node, 1)
    back_up(node)
    nodes = cluster.expecting(3)
    nodes[restorer].flags += ["-auto-restore", path]
    assert values(start_all(nodes)[1]) == [1]


def test_a_new_instance_waits_until_the_old_one_has_stopped(cluster):
    path = configure(cluster, archive_grace_period="0s")
    old = cluster.start("old", flags=["-auto-backup", path])
    stores.fill(old, 1)
    back_up(old)
    new = cluster.node("new", flags=both(path)).start()
    logs(new, "whose node old is running")
    stores.fill(old, 2)
    back_up(old)
    old_id = old.status("store.cluster_id")
    old.terminate()
    new.wait_ready()
    assert values(new) == [1, 2]
    eventually(lambda: stores.fill(new, 3) or not back_up(new) or not objects(cluster, f"{old_id}*"), new.tail, 60)


def test_a_drill_without_tls_or_with_another_authority_waits_too(cluster):
    path, certs = configure(cluster), Certificates(cluster.root)
    old = cluster.start("old", flags=["-auto-backup", path, *tls_flags(certs, certs.ca)])
    stores.fill(old, 1)
    back_up(old)
    plain = cluster.node("plain", flags=both(path)).start()
    other = cluster.node("other", flags=[*both(path), *tls_flags(certs, certs.strange)]).start()
    logs(plain, "it requires TLS")
    logs(other, "which may be running: this node does not accept the certificate")


def test_a_claim_without_a_backup_is_explained(cluster):
    path = configure(cluster, export=False)
    node = cluster.start(flags=["-auto-backup", path])
    stores.fill(node, 1)
    back_up(node)
    lose(node)
    for name in objects(cluster, "*"):
        os.remove(name)
    logs(node.start(), "remove the folder .archive/owner")
    shutil.rmtree(f"{cluster.root}/store/db.archive/owner")
    node.wait_ready()


# ---- rqlited recover


def test_two_commands_recover_a_survivor_and_the_lost_nodes_stop(cluster):
    path = configure(cluster, **ARCHIVE)
    *lost, survivor = filled(cluster, ["-auto-backup", path])
    moment = back_up(survivor)
    stores.fill(survivor, 2)
    wait_equal([survivor, *lost])
    for node in lost:
        node.kill()
    old_id = survivor.status("store.cluster_id")
    text, options = plan(survivor)
    assert options == ["-replace", old_id, "-lost", ",".join(sorted(n.name for n in lost))], text
    for wrong in ["-replace", "123", *options[2:]], options[:2], [*options[:3], lost[0].name], [*options[:3], "1,2,3"]:
        assert recover(survivor, *wrong)[0] == 1
    assert survivor.status("store.cluster_id") == old_id
    for _ in "done", "repeated":
        assert recover(survivor, *options)[0] == 0
    stores.fill(survivor, 3)
    back_up(survivor)
    assert restored(cluster, path) == [1, 2, 3]
    assert f"A restore takes cluster {survivor.status('store.cluster_id')}" in cluster.run("backup", "list", path)[1]
    assert restored(cluster, path, "-restore-index", str(moment)) == [1]

    for node in lost:
        serves_nothing(node.start())
    survivor.kill()
    for node in lost:
        node.kill()
        node.flags = []
        serves_nothing(node.start())
    assert "has replaced its cluster" in recover(lost[0])[1]


@pytest.mark.parametrize("changes_secret", [False, True])
def test_lost_nodes_that_reach_only_the_store_stop(cluster, changes_secret):
    path = configure(cluster)
    *lost, survivor = filled(cluster, ["-auto-backup", path, *cluster.secret()])
    back_up(survivor)
    for node in lost:
        node.kill()
    follow_plan(survivor)
    back_up(survivor)
    survivor.kill()
    if changes_secret:
        cluster.write_json("secret", "b" * 32)
        back_up(start_all([survivor])[0])
        survivor.kill()
    for node in lost:
        node.start()
    for node in lost:
        serves_nothing(node)


def test_a_survivor_behind_its_backup_needs_the_loss_accepted(cluster):
    path = configure(cluster, **ARCHIVE)
    leader, other, survivor = filled(cluster, ["-auto-backup", path])
    survivor.kill()
    stores.fill(leader, 2)
    back_up(leader)
    lose(leader, other)
    force(cluster, survivor)
    logs(survivor.start(), "raft/peers.json is refused: the backup has entries up to index")
    text, options = plan(survivor)
    assert "LOSS" in text
    assert recover(survivor, *options[:-1])[0] == 1
    follow_plan(survivor, loses=True)
    survivor.wait_ready()
    assert values(survivor) == [1]
    assert sorted(name for name in os.listdir(f"{survivor.folder}/raft") if name.startswith("peers")) == ["peers.refused"]


def test_an_empty_store_does_not_prove_that_nothing_is_lost(cluster):
    leader, survivor = filled(cluster, ["-auto-backup", configure(cluster)], 2)
    back_up(leader)
    lose(leader)
    eventually(lambda: "has no leader" in recover(survivor)[1], survivor.tail)
    os.rename(f"{cluster.root}/store", f"{cluster.root}/not mounted")
    os.mkdir(f"{cluster.root}/store")
    assert "LOSS: the store has no backup to compare" in plan(survivor)[0]


def test_the_newest_survivor_recovers_all_of_them(cluster):
    ahead, behind, *lost = filled(cluster, count=5)
    behind.kill()
    stores.fill(ahead, 2)
    for node in ahead, *lost:
        node.kill()
    for node in ahead, behind:
        node.flags = []
        node.start()
    eventually(lambda: f"node {ahead.name} has a newer log" in recover(behind)[1], behind.tail)
    follow_plan(ahead)
    assert values(behind) == [1, 2]
    wait_members([ahead, behind], 2)


def test_nodes_with_empty_directories_join_after_the_recovery(cluster):
    *lost, survivor = nodes = filled(cluster)
    lose(*lost)
    for node in lost:
        node.start()
    eventually(lambda: recover(survivor)[1].count("has an empty directory") == 2, survivor.tail)
    assert "no data" in recover(lost[0])[1]
    follow_plan(survivor)
    for node in lost:
        node.wait_ready()
    wait_members(nodes, 3)
    assert values(lost[0]) == [1]


def test_a_healthy_cluster_is_not_recovered(cluster):
    leader, follower, _ = filled(cluster)
    assert "There is nothing to recover" in recover(follower)[1]
    assert recover(follower, "-replace", leader.status("store.cluster_id"), "-lost", leader.name)[0] == 1
    follower.terminate()
    force(cluster, follower)
    logs(follower.start(), "raft/peers.json is refused: node")
    assert not follower.ready()
    assert "has a leader" in recover(follower)[1]
    follower.terminate()
    assert values(start_all([follower])[0]) == [1]


def test_a_recovery_needs_permissions(cluster):
    users = [{"username": "a", "password": "p:q", "perms": ["remove", "load"]}, {"username": "b", "password": "p", "perms": ["remove"]},
             {"username": "*", "perms": ["ready"]}]
    node = cluster.start(flags=cluster.credentials("users.json", *users))
    assert [recover(node, *options)[0] for options in ([], ["-user", "b:p"], ["-user", "a:p:q"])] == [1, 1, 0]


# ---- copies


def test_a_cluster_of_peers_json_is_a_copy_until_it_replaces_its_parent(cluster):
    path, deliveries = configure(cluster), []
    webhook = serve(cluster, lambda *request: deliveries.append(request[2].decode()) or (200, b""))
    *lost, survivor = filled(cluster, ["-auto-backup", path, "-cdc-config", webhook])
    back_up(survivor)
    for node in survivor, *lost:
        node.kill()
    force(cluster, survivor)
    stores.fill(start_all([survivor])[0], "later")
    for name in "cluster_is_copy", "backup_disputed":
        has_condition(survivor, name)
    assert restored(cluster, path) == [1]
    assert "later" not in str(deliveries)
    follow_plan(survivor)
    eventually(lambda: "later" in str(deliveries), survivor.tail)
    back_up(survivor)
    assert restored(cluster, path) == [1, "later"]


def test_a_copy_does_not_become_a_second_successor(cluster):
    path = configure(cluster)
    lost, survivor, copy = filled(cluster, ["-auto-backup", path])
    back_up(lost)
    old_id = lost.status("store.cluster_id")
    for node in lost, survivor, copy:
        node.kill()
    force(cluster, copy)
    start_all([copy])[0].kill()
    follow_plan(survivor.start())
    back_up(survivor)
    status, output = recover(start_all([copy])[0], "-replace", old_id, "-accept-loss")
    assert status == 1
    assert "has already replaced" in output


def cloned(cluster, node, path):
    """Gives the node and its clone different rows. The clone uploads first, and so owns the store. They have the same
    address, as on two machines, so only one can run. Returns their folders."""
    write(node, "default", "production")
    back_up(node)
    node.kill()
    original, node.folder = node.folder, shutil.copytree(node.folder, f"{cluster.root}/clone")
    write(start_all([node])[0], "default", "staging")
    back_up(node)
    has_condition(run_from(node, original), "backup_disputed")
    eventually(lambda: "-restore-cluster" in restored(cluster, path), node.tail)
    return original, f"{cluster.root}/clone"


def run_from(node, folder):
    node.kill()
    node.folder = folder
    return node.start()


@pytest.mark.parametrize("chosen, rows", [(0, ["production"]), (1, ["production", "staging"])])
def test_a_clone_of_a_machine_stops_restores_until_one_is_chosen(cluster, chosen, rows):
    path = configure(cluster, **ARCHIVE)
    node = cluster.start(flags=["-auto-backup", path, *cluster.secret()])
    folders = cloned(cluster, node, path)
    follow_plan(run_from(node, folders[chosen]), loses=True)
    back_up(node)
    assert restored(cluster, path) == rows
    serves_nothing(run_from(node, folders[1 - chosen]))


def test_the_chosen_history_disputes_a_later_clone_of_itself(cluster):
    """No history has a write of its own when the operator chooses, so their logs differ only in terms."""
    path = configure(cluster, **ARCHIVE)
    node = cluster.start(flags=["-auto-backup", path])
    write(node, "default", "production")
    back_up(node)
    node.kill()
    original, first = node.folder, shutil.copytree(node.folder, f"{cluster.root}/first")
    back_up(start_all([node])[0])
    has_condition(run_from(node, first), "backup_disputed")
    follow_plan(run_from(node, original), loses=True)
    node.kill()
    second = shutil.copytree(original, f"{cluster.root}/second")
    write(wait_leader([run_from(node, second)]), "default", "staging")
    back_up(node)
    has_condition(run_from(node, original), "backup_disputed")
    assert values(node) == ["production"]
    eventually(lambda: "-restore-cluster" in restored(cluster, path), node.tail)


def test_the_chosen_history_ignores_that_the_other_has_stopped(cluster):
    path = configure(cluster, **ARCHIVE)
    nodes = filled(cluster, ["-auto-backup", path, *cluster.secret()])
    back_up(nodes[0])
    for node in nodes:
        node.kill()
    first, second = [node.folder for node in nodes], [shutil.copytree(node.folder, f"{node.folder}.older") for node in nodes[:2]]

    def run(folders):
        for node in nodes:
            node.kill()
        return [run_from(node, folder) for node, folder in zip(nodes, folders)]
    stores.fill(wait_leader(run(first)), 2)
    back_up(nodes[0])
    stores.fill(wait_leader(run(second)), 3)
    follow_plan(wait_leader(nodes[:2]), loses=True)
    run(first)
    stopped = eventually(lambda: next(filter(has_recorded_its_stop, nodes), None), nodes[0].tail, 60)
    logs(stopped, "another history of its cluster")
    nodes[2].kill()
    if not has_recorded_its_stop(nodes[2]):  # as if it had been the leader that learned it
        shutil.copy(f"{stopped.folder}/raft/stopped", f"{nodes[2].folder}/raft")
    leader = wait_leader(run([*second, first[2]])[:2])
    logs(leader, "refuses connections of this node")
    stores.fill(leader, 4)
    back_up(leader)
    assert restored(cluster, path) == [1, 3, 4]


def test_a_recovery_shows_an_open_dispute_as_a_loss(cluster):
    path = configure(cluster, **ARCHIVE)
    old = cluster.start("old", flags=["-auto-backup", path])
    stores.fill(old, 1)
    back_up(old)
    old.kill()
    lost, survivor = start_all(cluster.expecting(2, more=both(path)))
    back_up(lost)
    stores.fill(start_all([old])[0], 2)
    eventually(lambda: "-restore-cluster" in restored(cluster, path), old.tail)
    lose(lost)
    eventually(lambda: "has no leader" in recover(survivor)[1], survivor.tail)
    assert f"LOSS: {old.status('store.cluster_id')} disputes the store" in plan(survivor)[0]


def test_a_former_owner_without_claims_is_a_rival_by_its_uploads(cluster):
    """As a cluster of release 1.2, which a new cluster cannot ask."""
    path, folder = configure(cluster, **ARCHIVE), f"{cluster.root}/store"
    old = cluster.start("old", flags=["-auto-backup", path])
    stores.fill(old, 1)
    back_up(old)
    old.kill()
    shutil.copytree(folder, f"{folder}.earlier", ignore=shutil.ignore_patterns("owner"))
    stores.fill(start_all([old])[0], 2)
    back_up(old)
    old.kill()
    os.rename(folder, f"{folder}.later")
    os.rename(f"{folder}.earlier", folder)
    new = cluster.start("new", flags=both(path))
    back_up(new)
    assert restored(cluster, path) == [1]
    shutil.copytree(f"{folder}.later/db.archive", f"{folder}/db.archive", ignore=shutil.ignore_patterns("owner"), dirs_exist_ok=True)
    assert "two of them claim it" in restored(cluster, path)


def test_the_export_is_not_replaced_while_its_owner_is_unknown(cluster):
    path, archive = configure(cluster), f"{cluster.root}/store/db.archive"
    node = cluster.start(flags=["-auto-backup", path])
    stores.fill(node, 1)
    back_up(node)
    node.kill()
    os.rename(archive, f"{archive}.away")
    open(archive, "w").close()
    before = os.stat(f"{cluster.root}/store/db").st_ino
    stores.fill(start_all([node])[0], 2)
    assert node.request("POST", "/auto-backup").status != 200
    assert os.stat(f"{cluster.root}/store/db").st_ino == before
