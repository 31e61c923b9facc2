"""The test clusters (stages) for exchanges: one new node; the leader of three; a follower of three, with a read replica; a
follower and a replica after the other two nodes were killed; a node with a credentials file. Each stage starts separate
processes on loopback and stops them at its end."""

import exchange
from harness import free_ports, until, wait_equal, wait_leader

# Long timeouts prevent elections on a busy machine: the exchanges refer to the initial leader.
PATIENCE = ["-raft-heartbeat-timeout", "3s", "-raft-election-timeout", "3s", "-raft-leader-lease-timeout", "2s"]
PERMISSIONS = ["execute", "query", "backup", "load", "snapshot", "remove", "status", "leader-ops", "ui", "join"]
CREDENTIALS = [
    {"username": "bob", "password": "s", "perms": ["all"]},
    {"username": "mary", "password": "s", "perms": ["query", "status"]},
    {"username": "*", "password": "", "perms": ["ready"]},
    {"username": "both", "password": "s", "perms": ["query", "execute"]},
    {"username": "none", "password": "s"},
    {"username": "colon", "password": "a:b c", "perms": ["query"]},
] + [{"username": p, "password": "s", "perms": [p]} for p in PERMISSIONS]  # a user for each, of the same name


def names_of(**roles):
    """{…} of the exchanges: for each role its HTTP address, Raft address and id."""
    names = {}
    for role, node in roles.items():
        names[role] = f"localhost:{node.http}"
        names[role + ".raft"] = f"localhost:{node.raft}"
        names[role + ".id"] = node.name
    return names


def player(stage, leads, **roles):
    """`leads`: the node under test is the leader."""
    names = names_of(**roles)
    names["server"] = names["self"] if leads else names["leader.raft"]
    return exchange.Player(stage, {role: names[role] for role in roles}, names)


def join(first):
    return ["-join", f"localhost:{first.raft}"]


def three(cluster, stage):
    """(leader, follower, third)"""
    ports = free_ports(6)
    first = cluster.start(f"{stage}-1", ports[:2], PATIENCE)
    others = [cluster.node(f"{stage}-{i}", ports[2 * i - 2:2 * i], PATIENCE + join(first)).start() for i in (2, 3)]
    for node in others:
        node.wait_ready()
    leader = wait_leader([first, *others])
    follower, third = [n for n in (first, *others) if n is not leader]
    return leader, follower, third


def node(cluster):
    one = cluster.start("node-1")
    return player("node", True, self=one, leader=one)


def leader(cluster):
    leader, follower, third = three(cluster, "leader")
    return player("leader", True, self=leader, leader=leader, follower=follower, third=third)


def follower(cluster):
    leader, follower, third = three(cluster, "follower")
    replica = cluster.start("follower-4", flags=PATIENCE + ["-raft-non-voter"] + join(leader))
    return player("follower", False, self=follower, leader=leader, follower=follower, third=third, replica=replica)


def lonely(cluster):
    ports = free_ports(8)
    first = cluster.start("lonely-1", ports[:2])
    others = [cluster.node(f"lonely-{i}", ports[2 * i - 2:2 * i], join(first)).start() for i in (2, 3)]
    replica = cluster.node("lonely-4", ports[6:], ["-raft-non-voter"] + join(first)).start()
    for each in (*others, replica):
        each.wait_ready()
    first.execute("CREATE TABLE kept (n INTEGER)")
    first.execute("INSERT INTO kept VALUES(7)")
    wait_equal([first, *others, replica])
    leader = wait_leader([first, *others])
    follower, third = [n for n in (first, *others) if n is not leader]
    leader.kill()
    third.kill()
    for each in (follower, replica):
        wait_leaderless(each)
    return player("lonely", False, self=follower, leader=leader, third=third, replica=replica)


def wait_leaderless(node, limit_s=20):
    until(lambda: node.request("GET", "/leader").status == 503, f"node {node.name} still reports a leader after {limit_s} s", limit_s)


def auth(cluster):
    one = cluster.start("auth-1", flags=cluster.credentials("credentials.json", *CREDENTIALS))
    return player("auth", True, self=one, leader=one)


STAGES = {"node": node, "leader": leader, "follower": follower, "lonely": lonely, "auth": auth}
