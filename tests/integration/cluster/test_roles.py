"""/promote and /demote (reference/cluster.md, "Read replicas")."""
import subprocess

from harness import eventually, free_ports, program, start_all, wait_leader

QUICK = ["-raft-heartbeat-timeout", "300ms", "-raft-election-timeout", "300ms", "-raft-leader-lease-timeout", "300ms",
         "-join-interval", "100ms", "-join-attempts", "300"]


def voters(node):
    return {name for name, member in node.members("?nonvoters&timeout=200ms").items() if member["voter"]}


def change(node, action, name, query="", **options):
    return node.request("POST", f"/{action}{query}", {"id": name}, **options)


def shell(node, command):
    done = subprocess.run([program("rqlite"), "-p", str(node.http), "-e", command], capture_output=True, text=True, check=False, timeout=60)
    return done.returncode, done.stdout + done.stderr


def voter_and_replica(cluster, flags=()):
    voter = cluster.start("voter", flags=[*QUICK, *flags])
    return voter, cluster.start("replica", flags=[*QUICK, *flags, "-raft-non-voter", "-join", f"localhost:{voter.raft}"])


def test_a_replica_takes_over_from_the_only_voter(cluster):
    voter, replica = voter_and_replica(cluster)
    voter.execute("CREATE TABLE t AS SELECT 7")
    refused = change(replica, "demote", "voter")
    assert (refused.status, refused.headers["X-Rqlite-Outcome"]) == (500, "not-executed"), refused
    assert "is the only voter" in refused.json()["error"]
    assert change(replica, "promote", "replica", "?redirect").status == 301

    for _ in range(2):  # a repetition succeeds too
        assert shell(replica, ".promote replica") == (0, "")
    assert voters(voter) == {"voter", "replica"}
    assert shell(voter, ".demote voter") == (0, "")
    assert wait_leader([replica]) is replica
    eventually(lambda: change(voter, "demote", "voter").status == 200, "a repeated demotion succeeds")
    voter.kill()
    replica.execute("INSERT INTO t VALUES(8)")  # it needs no other vote

    replica.terminate()
    start_all([replica, voter])  # their flags name the former roles
    assert voters(replica) == {"replica"}
    assert voter.rows("SELECT * FROM t", "linearizable") == [[7], [8]]


def test_a_demoted_node_restarts_with_the_flags_of_a_voter(cluster):
    nodes = start_all(cluster.expecting(2, more=QUICK))
    follower = next(node for node in nodes if node is not wait_leader(nodes))
    assert change(follower, "demote", follower.name).status == 200
    follower.terminate()
    follower.start().wait_ready()
    assert follower.name not in voters(follower)
    assert "POST /promote changes its role" in follower.log_since_start()
    follower.terminate()
    [follower.raft] = free_ports(1)
    follower.start().wait_ready()
    member = wait_leader(nodes).members()[follower.name]
    assert (member["addr"], member["voter"]) == (f"localhost:{follower.raft}", False)


def test_a_promoted_node_moves_only_with_the_flags_of_a_voter(cluster):
    voter, promoted = voter_and_replica(cluster)
    assert change(voter, "promote", "replica").status == 200
    promoted.terminate()
    [promoted.raft] = free_ports(1)
    promoted.start().exits_with(1, "start it without -raft-non-voter")
    promoted.flags.remove("-raft-non-voter")
    promoted.start().wait_ready()
    eventually(lambda: voter.members()["replica"]["addr"] == f"localhost:{promoted.raft}", voter.tail)


def test_no_change_stops_the_cluster(cluster):
    first, second, third = cluster.three(QUICK)
    assert change(first, "demote", "3").status == 200
    third.kill()
    refused = change(second, "promote", "3")
    assert refused.status == 503, refused
    assert "node 3 is unreachable or behind" in refused.json()["error"]

    third.start().wait_ready()
    assert change(second, "promote", "3").status == 200
    third.kill()
    refused = change(first, "demote", "2")
    assert refused.status == 503, refused
    assert "would have no quorum" in refused.json()["error"]
    assert voters(first) == {"1", "2", "3"}
    first.execute("CREATE TABLE t(x)")


def test_bad_requests_and_permissions(cluster):
    users = [{"username": name, "password": "x", "perms": [name]} for name in ("promote", "demote")]
    users.append({"username": "*", "perms": ["ready", "status", "join-read-only", "leader-ops", "cdc-hwm-update"]})
    voter, replica = voter_and_replica(cluster, cluster.credentials("users.json", *users))
    for action, other in ("promote", "demote"), ("demote", "promote"):
        assert change(replica, action, "replica", user=f"{other}:x").status == 401
        for name in "nobody", "", "x" * 1000:
            unknown = change(replica, action, name, user=f"{action}:x")
            assert (unknown.status, unknown.json()) == (404, {"error": "node not found in cluster"})
        for body in "", "{}", '{"id":1}', '{"id":"replica","force":"yes"}', '{"id":"replica"} x':
            assert replica.request("POST", f"/{action}", body, user=f"{action}:x").status == 400, body
    assert voters(voter) == {"voter"}
    assert change(replica, "promote", "replica", user="promote:x").status == 200
    assert change(replica, "demote", "replica", user="demote:x").status == 200

    unknown = change(replica, "leader", "nobody", "?wait")
    assert (unknown.status, unknown.json()) == (404, {"error": "node not found in cluster"})
    assert "404 Not Found: node not found in cluster" in shell(voter, ".stepdown nobody")[1]
