"""Tests TLS between real nodes: encryption, mutual authentication, each reason for a refusal, certificate changes during
writes, and unauthenticated connections to the Raft port."""
import contextlib
import os
import socket
import ssl
import time

import pytest

from harness import Writers, eventually, leader_of, wait_equal, wait_leader
from harness.certificates import Certificates

REFUSED_AFTER_S = 3.0
WRITERS = 16


@pytest.fixture
def certs(cluster):
    return Certificates(cluster.root)


def flags_of(pair, *more):
    return ["-node-cert", pair[0], "-node-key", pair[1], *more]


def joining(cluster, name, first, flags):
    return cluster.node(name, flags=[*flags, "-join", f"localhost:{first.raft}"]).start()


def check_join_refused(cluster, name, first, flags, message):
    """The node does not become a member, the first node still accepts writes, and one of the two logs the reason."""
    node = joining(cluster, name, first, flags)
    end = time.monotonic() + 15
    while not any(w in node.log() + first.log() for w in message):
        assert time.monotonic() < end, f"no node logged {message}:\n{node.tail()}\n{first.tail()}"
        assert name not in first.members(""), f"{name} is a member"
        time.sleep(0.05)
    time.sleep(0.3)
    assert name not in first.members(""), f"{name} is a member"
    first.execute("INSERT INTO foo VALUES(1)")
    node.kill()


def check_cluster(cluster, certs, prefix, flags_for):
    """Three nodes; a leader killed; all equal at the end."""
    nodes = []
    for i in range(3):
        flags = flags_for(i)
        node = joining(cluster, f"{prefix}{i}", nodes[0], flags) if nodes else cluster.node(f"{prefix}0", flags=flags).start()
        node.wait_ready()
        nodes.append(node)
    nodes[1].execute("CREATE TABLE foo(x)")  # a forwarded write
    for i in range(50):
        nodes[i % 3].execute("INSERT INTO foo VALUES(?)", i)
    path = "/db/transaction/" + nodes[0].request("POST", "/db/transaction").json()["transaction"]
    for node, action, body in ((nodes[1], "", [["INSERT INTO foo VALUES(-length(?))", "x" * 300000]]), (nodes[2], "/commit", [])):
        answer = node.request("POST", path + action, body)  # passed to the node of the transaction
        assert answer.status == 200, answer.body
        assert b'"error"' not in answer.body, answer.body
    assert nodes[0].status("mux.tls") == "enabled", "mux.tls"
    message = nodes[0].log()
    assert "enabling node-to-node encryption with cert: " in message, message
    assert f"TLS mux serving on 127.0.0.1:{nodes[0].raft}, advertising localhost:{nodes[0].raft}" in message, message
    first = wait_leader(nodes)
    first.kill()
    others = [n for n in nodes if n is not first]
    wait_leader(others)
    others[0].wait_ready()  # it may not have heard from the new leader yet
    others[0].execute("INSERT INTO foo VALUES(100)")
    first.start().wait_ready()
    wait_equal(nodes)
    return nodes


def check_in_the_clear(node):
    """The Raft port closes connections that do not use TLS."""
    for data in (b"GET / HTTP/1.1\r\n\r\n", b"\x00" * 200, os.urandom(500)):
        with socket.create_connection(("localhost", node.raft), 5) as s:
            s.settimeout(10)
            with contextlib.suppress(ConnectionResetError):
                s.sendall(data)
                while s.recv(4096):
                    pass
    assert node.ready(), "garbage at the Raft port shook the node"


def check_no_certificate(node, certs):
    context = ssl.create_default_context(cafile=certs.ca[0])
    context.check_hostname = False
    with socket.create_connection(("localhost", node.raft), 5) as plain:
        plain.settimeout(10)
        with contextlib.suppress(ssl.SSLError, ConnectionResetError):
            with context.wrap_socket(plain, server_hostname="localhost") as s:
                assert s.recv(100) == b"", "a client without certificate was answered"


def serial(node, certs, shown):
    context = ssl.create_default_context(cafile=certs.ca[0])
    context.load_cert_chain(*shown)
    with socket.create_connection(("localhost", node.raft), 5) as plain, \
            context.wrap_socket(plain, server_hostname="localhost") as s:
        return s.getpeercert()["serialNumber"]


def check_reload(nodes, certs, pairs):
    """Replaces the certificate files three times while 16 clients write through all nodes. No write fails or is lost, and new
    connections get the new certificates."""
    before = [serial(n, certs, pairs[0]) for n in nodes]
    writers = Writers(nodes, lambda number: [["INSERT INTO foo VALUES(?)", number]], count=WRITERS, first=1000, timeout_s=30)
    for _ in range(3):
        for i, _ in enumerate(nodes):
            certs.make(f"node{i}", certs.ca, "node")
        time.sleep(1.2)
    end = time.monotonic() + 20
    while [serial(n, certs, pairs[0]) for n in nodes] == before or \
            any(a == serial(n, certs, pairs[0]) for a, n in zip(before, nodes)):
        assert time.monotonic() < end, "the new certificates were not taken"
        time.sleep(0.1)
    done = len(writers.stop())
    assert not writers.failed(), "writes failed while certificates changed"
    rows = nodes[0].rows("SELECT count(*) FROM foo WHERE rowid > 0 AND x >= 1000", "strong")
    assert rows == [[done]], f"{rows}, not {done} rows"
    print(f"{done} writes of {WRITERS} writers while certificates changed three times, none failed", flush=True)
    leader = leader_of(nodes)  # connections made after the change work as well
    follower = next(n for n in nodes if n is not leader)
    follower.kill()
    follower.start().wait_ready()
    wait_equal(nodes)


def test_names(cluster, certs):
    """D9.8 D9.9: certificates for another name than the one dialled, which all nodes are configured to expect"""
    pair = certs.make("example", certs.ca, "example.com", "DNS:example.com")
    expecting = ["-node-ca-cert", certs.ca[0], "-node-verify-server-name"]
    nodes = check_cluster(cluster, certs, "named", lambda i: flags_of(pair, *expecting, "example.com", "-node-verify-client",
                                                                    "-node-verify-common-name", "example.com"))
    check_join_refused(cluster, "misled", wait_leader(nodes), flags_of(pair, *expecting, "bad.com"), ["failed: "])
    for n in nodes:
        n.terminate()


def test_refused_at_start(cluster, certs):
    for flags, message in ((["-node-cert", certs.ca[0]], "either both -node-cert and -node-key must be set, or neither"),
                         (["-node-ca-cert", certs.ca[0]], "failed to create cluster client: "),
                         (["-node-cert", "/nowhere.pem", "-node-key", certs.ca[1]], "-node-cert: no such file")):
        node = cluster.node(f"bad{len(cluster.nodes)}", flags=flags).start()
        node.process.wait(20)
        assert node.process.returncode == 1, f"{flags}: {node.process.returncode} {node.log()}"
        assert message in node.log(), f"{flags}: {node.process.returncode} {node.log()}"


def test_encryption(cluster, certs):
    pairs = [certs.make(f"node{i}", certs.ca, "node") for i in range(3)]
    ca = ["-node-ca-cert", certs.ca[0]]
    nodes = check_cluster(cluster, certs, "plain", lambda i: flags_of(pairs[i], *ca))
    first = wait_leader(nodes)
    check_join_refused(cluster, "clear", first, [], ["TLS with"])  # D9.10
    check_join_refused(cluster, "wrongca", first, flags_of(pairs[1], "-node-ca-cert", certs.strange[0]), ["failed: "])
    check_join_refused(cluster, "badname", first, flags_of(pairs[1], *ca, "-node-verify-server-name", "bad.com"), ["failed: "])
    late = certs.expired("late", "node")
    check_join_refused(cluster, "expired", first, flags_of(late, *ca), ["certificate has expired"])
    wrong_host = certs.make("wronghost", certs.ca, "node", "DNS:elsewhere.example")
    check_join_refused(cluster, "wronghost", first, flags_of(wrong_host, *ca), ["ostname mismatch"])
    assert "set -node-verify-server-name" in first.log()
    check_in_the_clear(first)
    for n in nodes:
        n.terminate()


def test_mutual_authentication(cluster, certs):
    pairs = [certs.make(f"node{i}", certs.ca, "node") for i in range(3)]
    elsewhere, late = certs.make("elsewhere", certs.strange, "node"), certs.expired("late", "node")
    mutual = ["-node-ca-cert", certs.ca[0], "-node-verify-client", "-node-verify-common-name", "node"]
    nodes = check_cluster(cluster, certs, "mutual", lambda i: flags_of(pairs[i], *mutual))
    first = wait_leader(nodes)
    check_join_refused(cluster, "stranger", first, flags_of(elsewhere, *mutual), ["failed: "])
    check_join_refused(cluster, "outdated", first, flags_of(late, *mutual), ["certificate has expired"])
    check_join_refused(cluster, "othername", first, flags_of(certs.make("other", certs.ca, "other"), *mutual), ['matches CN "node"'])
    check_no_certificate(first, certs)
    check_reload(nodes, certs, pairs)
    for n in nodes:
        n.terminate()


def test_self_signed(cluster, certs):
    """D9.7"""
    self_signed = [certs.make(f"self{i}") for i in range(2)]
    alone = cluster.start("self0", flags=flags_of(self_signed[0]))
    alone.execute("CREATE TABLE foo(x)")
    check_join_refused(cluster, "self1", alone, flags_of(self_signed[1]), ["failed: "])
    trusting = joining(cluster, "self2", alone, flags_of(self_signed[1], "-node-no-verify"))
    time.sleep(REFUSED_AFTER_S)  # it may dial, but the first node does not take its certificate when it dials back
    trusting.kill()
    alone.terminate()
    both = check_cluster(cluster, certs, "trusting", lambda i: flags_of(self_signed[i % 2], "-node-no-verify"))
    for n in both:
        n.terminate()


@pytest.mark.slow
def test_cluster_that_cannot_form_names_the_certificate(cluster, certs):
    flags = flags_of(certs.make("other", certs.ca, names="DNS:other"), "-node-ca-cert", certs.ca[0])
    one, two = (node.start() for node in cluster.expecting(2, more=flags))
    eventually(lambda: f"waiting for the node at localhost:{two.raft}: this node does not accept the certificate" in one.log(), one.tail)
    eventually(lambda: "has not joined or formed a cluster" in str(one.conditions()), one.tail)
    assert "hostname mismatch" in one.log()
