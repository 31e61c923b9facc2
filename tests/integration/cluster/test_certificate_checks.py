"""A node examines its own certificate (reference/security.md, "Renewal"), so that a mistake does not show only at the next restart of another node."""
import os
import pathlib
import re
import shutil
import signal

import pytest

from harness import start_all, until, wait_members
from harness.certificates import Certificates

pytestmark = pytest.mark.needs("openssl")


class Files:
    """The certificate, key and CA files of a node."""

    def __init__(self, cluster, pair, ca):
        self.paths = [os.path.join(cluster.root, name) for name in ("used.pem", "used.key", "trusted.pem")]
        self.flags = ["-node-cert", self.paths[0], "-node-key", self.paths[1], "-node-ca-cert", self.paths[2], "-node-verify-client"]
        self.write(pair, ca)

    def write(self, pair, ca):
        for source, target in zip((*pair, ca[0]), self.paths):
            shutil.copy(source, target + ".new")
            os.replace(target + ".new", target)

    def change(self, node, pair, ca, message):
        offset = len(node.log())
        self.write(pair, ca)
        node.process.send_signal(signal.SIGHUP)
        until(lambda: message in node.log()[offset:], node.tail)


@pytest.fixture
def made(cluster):
    return Certificates(cluster.root)


def causes(node, name):
    return [each["cause"] for each in node.request("GET", "/health").json()["conditions"] if each["name"] == name]


def test_a_certificate_that_the_peers_would_refuse_is_not_loaded(cluster, made):
    good = made.make("good", made.ca, "node")
    files = Files(cluster, good, made.ca)
    common = ["-node-verify-common-name", "node"]
    node = cluster.start(flags=files.flags + common)
    for pair, ca, message in ((made.make("foreign", made.strange, "node"), made.ca, "not valid for the CA of -node-ca-cert"),
                              (good, made.strange, "not valid for the CA of -node-ca-cert"),
                              (made.make("server", made.ca, "node", usage="serverAuth"), made.ca, "must allow the usage clientAuth"),
                              (made.make("client", made.ca, "node", usage="clientAuth"), made.ca, "must allow the usage serverAuth"),
                              (made.make("elsewhere", made.ca, "node", "DNS:elsewhere"), made.ca, "not for the name localhost"),
                              (made.make("other", made.ca), made.ca, "-node-verify-common-name"),
                              (made.expired("late", "node"), made.ca, "has expired")):
        files.change(node, pair, ca, message)
    assert "reloading certificate" not in node.log()
    second = cluster.start("2", flags=["-node-cert", good[0], "-node-key", good[1], "-node-ca-cert", made.ca[0], "-node-verify-client", *common,
                                       "-join", f"localhost:{node.raft}"])
    wait_members([node, second], 2)
    assert "has expired" in until(lambda: causes(second, "certificate_refused"), node.tail)[0]
    files.change(node, made.make("renewed", made.ca, "node"), made.ca, "reloading certificate")
    until(lambda: not causes(node, "certificate_refused"), node.tail)


def test_https_keeps_a_certificate_that_it_shares_with_the_raft_port(cluster, made):
    files = Files(cluster, made.make("good", made.ca), made.ca)
    node = cluster.node("1", flags=[*files.flags, "-http-cert", files.paths[0], "-http-key", files.paths[1]]).start()
    until(lambda: "is now Leader" in node.log(), node.tail)
    files.change(node, made.make("foreign", made.strange), made.ca, "failed to reload")
    until(lambda: re.search(r"^\[http\].*would refuse", node.log(), re.M), node.tail)
    assert "reloading certificate" not in node.log()
    files.change(node, made.make("renewed", made.ca), made.ca, "reloading certificate")
    until(lambda: re.search(r"^\[http\].*reloading certificate", node.log(), re.M), node.tail)


def test_at_the_start_such_a_certificate_is_a_warning_and_can_be_renewed(cluster, made):
    """The other nodes may trust another CA than this one does."""
    files = Files(cluster, made.make("foreign", made.strange), made.ca)
    node = cluster.start(flags=files.flags)
    assert "will refuse the certificate of this node" in node.log()
    files.change(node, made.make("renewed", made.strange), made.ca, "reloading certificate")


@pytest.mark.parametrize("port", ["http", "node"])
def test_the_key_of_another_certificate_is_refused_at_the_start(cluster, made, port):
    node = cluster.node("1", flags=[f"-{port}-cert", made.make("node", made.ca)[0], f"-{port}-key", made.strange[1]])
    node.start().exits_with(1, "use the key for which the certificate was issued")


def test_a_ca_near_its_end_is_a_condition_unless_it_is_unused(cluster, made):
    lasting = made.make("lasting", days=100)
    both = pathlib.Path(cluster.root, "both.pem")
    both.write_text(pathlib.Path(made.ca[0]).read_text() + pathlib.Path(lasting[0]).read_text())
    files = Files(cluster, made.make("old", made.ca, days=100), [both])
    node = cluster.start(flags=files.flags)
    assert until(lambda: causes(node, "certificate_expiring"), node.tail)[0].startswith("the CA of -node-cert expires at")
    files.change(node, made.make("new", lasting, days=100), [both], "reloading certificate")
    until(lambda: node.request("GET", "/metrics") and not causes(node, "certificate_expiring"), node.tail)


def test_an_intermediate_ca_needs_no_root(cluster, made):
    intermediate = made.make("intermediate", made.ca, names=None)
    pair = made.make("node", intermediate)
    nodes = cluster.expecting(2, more=Files(cluster, pair, intermediate).flags)
    start_all(nodes)[1].execute("CREATE TABLE t(a)")
    assert "will refuse" not in nodes[0].log()
