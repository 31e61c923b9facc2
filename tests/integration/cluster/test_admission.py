"""Which nodes may start, connect and join if clients need credentials (reference/security.md, "The Raft port")."""
import base64
import os
import pathlib
import threading

import pytest

from harness import Writers, check_outcomes, start_all, wait_equal, wait_members
from harness.certificates import Certificates

USERS = ({"username": "node", "password": "n", "perms": ["join"]}, {"username": "*", "perms": ["ready", "status", "query", "execute"]})
WAIVER = "-raft-insecure"


def users(cluster):
    return [*cluster.credentials("users.json", *USERS), "-join-as=node"]


def tokens(cluster):
    path = pathlib.Path(cluster.root, "jwt.pub")
    path.write_bytes(base64.urlsafe_b64encode(bytes(range(32))).rstrip(b"="))
    return ["-auth-jwt-key-file", str(path)]


def client_certificates(cluster):
    return tls(cluster, "http")


def tls(cluster, side):
    made = Certificates(cluster.root)
    cert, key = made.make("node", made.ca)
    return [f"-{side}-cert={cert}", f"-{side}-key={key}", f"-{side}-ca-cert={made.ca[0]}", f"-{side}-verify-client"]


def expose(node, host="0.0.0.0"):
    """The node listens on all addresses, and is still dialled through loopback."""
    node.flags += [f"-raft-addr={host}:{node.raft}", f"-raft-adv-addr=localhost:{node.raft}"]
    return node


def join(node):
    return ["-join", f"localhost:{node.raft}", "-join-attempts=1"]


@pytest.mark.parametrize(("credentials", "host"), [(users, "0.0.0.0"), (users, ""), (tokens, "[::]"), (client_certificates, "0.0.0.0")])
def test_an_open_port_is_refused_before_anything_is_written(cluster, credentials, host):
    node = expose(cluster.node("1", flags=credentials(cluster)), host).start()
    node.exits_with(1, "add -node-secret-file", 10)
    assert WAIVER in node.log()
    assert not os.path.exists(node.folder)


def test_certificates_of_public_authorities_do_not_protect_the_port(cluster):
    flags = [flag for flag in tls(cluster, "node") if "-ca-cert" not in flag]
    expose(cluster.node("1", flags=[*tokens(cluster), *flags])).start().exits_with(1, "-node-verify-client with -node-ca-cert", 10)


@pytest.mark.parametrize("protection", ["secret", "certificate"])
def test_a_cluster_with_only_tokens_admits_nodes_by_their_proof(cluster, protection):
    flags = [*tokens(cluster), *(cluster.secret() if protection == "secret" else tls(cluster, "node"))]
    first = expose(cluster.node("1", flags=flags)).start()
    first.wait_ready()
    cluster.start("2", flags=[*flags, *join(first)])
    cluster.node("stranger", flags=join(first)).start().exits_with(1, "failed to join cluster")
    assert sorted(first.members()) == ["1", "2"]


@pytest.mark.parametrize("port", ["loopback", "waived", "optional secret"])
def test_tokens_admit_no_anonymous_join(cluster, port):
    more = {"loopback": [], "waived": [WAIVER], "optional secret": [WAIVER, *cluster.secret()]}[port]
    first = cluster.start(flags=[*tokens(cluster), *more])
    for name, role in ("voter", []), ("replica", ["-raft-non-voter"]):
        cluster.node(name, flags=[*role, *join(first)]).start().exits_with(1, "a node can join only if all have -node-secret-file", 10)
    assert list(first.members()) == ["1"]


def test_tokens_admit_no_anonymous_founder(cluster):
    guarded, stranger = cluster.expecting(2, more=["-bootstrap-expect-timeout=1500ms"])
    guarded.flags += tokens(cluster)
    guarded.start()
    stranger.start().exits_with(1, "boot timeout", 10)
    assert "a node can join only if all have -node-secret-file" in stranger.log()
    guarded.exits_with(1, "boot timeout", 10)


def test_the_waiver_does_not_replace_a_password(cluster):
    first = expose(cluster.node("1", flags=[*users(cluster), WAIVER])).start()
    first.wait_ready()
    assert "with -raft-insecure, anyone who can reach" in first.log()
    cluster.node("stranger", flags=join(first)).start().exits_with(1, "unauthorized", 10)
    cluster.start("2", flags=[*users(cluster), *join(first)])


def test_a_wrong_secret_shows_while_it_is_optional(cluster):
    first = cluster.start(flags=[*cluster.secret(), WAIVER])
    other = ["-node-secret-file", cluster.write_json("other", "b" * 32), WAIVER]
    cluster.node("2", flags=[*other, *join(first)]).start().exits_with(1, "different secrets", 10)


class Balancer:
    """Stands for a node of Writers. It sends each write once, to the next node that is not restarting."""
    name, abandoned = "balancer", False

    def __init__(self, nodes):
        self.nodes, self.restarting, self.lock = nodes, None, threading.Lock()

    def client(self, _):
        return self

    def connect(self):
        pass

    close = connect

    def request(self, method, path, body):
        with self.lock:
            serving = [node for node in self.nodes if node is not self.restarting]
            return serving[body[0][1] % len(serving)].request(method, path, body)

    def restart_each(self, change):
        for node in self.nodes:
            with self.lock:
                self.restarting = node
            node.terminate()
            change(node)
            node.start().wait_ready()
            wait_members(self.nodes, len(self.nodes))
        self.restarting = None


@pytest.mark.parametrize("release", ["this", *(["previous"] if os.environ.get("RQ_PREVIOUS") else [])])
def test_a_secret_is_introduced_without_an_outage(cluster, release):
    """The steps of docs/use/rotation.md. With RQ_PREVIOUS, an upgrade, a rollback and another upgrade come first."""
    new = cluster.binary
    if release == "previous":
        cluster.binary = old = os.path.abspath(os.environ["RQ_PREVIOUS"] + "/rqlited")
    nodes = cluster.expecting(3, more=[*users(cluster), "-shutdown-timeout=200ms", *([WAIVER] if release == "this" else [])])
    start_all([expose(node) for node in nodes])[0].execute("CREATE TABLE t(number)")
    cluster.binary = new

    def upgrade(node):
        node.binary = new
        node.flags.append(WAIVER)

    def roll_back(node):
        node.binary = old
        node.flags.remove(WAIVER)

    balancer = Balancer(nodes)
    with Writers([balancer], pause_s=0.01) as writers:
        for change in (upgrade, roll_back, upgrade) if release == "previous" else ():
            balancer.restart_each(change)
        balancer.restart_each(lambda node: node.flags.extend(cluster.secret()))
        balancer.restart_each(lambda node: node.flags.remove(WAIVER))
    assert writers.acknowledged()
    assert not writers.failed()
    wait_equal(nodes)
    check_outcomes(dict.fromkeys(writers.acknowledged(), "ok"), [row[0] for row in nodes[0].rows("SELECT number FROM t")])
    cluster.node("late", flags=[*users(cluster), *join(nodes[0])]).start().exits_with(1, "lacks -node-secret-file", 10)
