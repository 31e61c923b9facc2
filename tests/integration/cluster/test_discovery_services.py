"""Discovery follows the rules of DNS, of Consul's client and of etcd (reference/cluster.md, "Discovery")."""
import contextlib
import json
import os
import shutil
import ssl
import subprocess

import pytest

from harness import eventually, until
from harness.certificates import Certificates
from harness.discovery import Consul, Etcd, Resolver
from harness.node import free_ports

SERVICE = "_rqlite._tcp.cluster.example"


def closing(cluster, server):
    return cluster.enter_context(contextlib.closing(server))


# ---- DNS ----

def srv_node(cluster, name, ports, resolver, expected=1):
    config = json.dumps({"name": "cluster.example", "servers": f"127.0.0.1:{resolver.port}"})
    return cluster.node(name, ports, ["-disco-mode", "dns-srv", "-bootstrap-expect", str(expected), "-disco-config", config])


def test_a_target_without_an_address_does_not_block_a_join(cluster):
    first, ports = cluster.start("1"), free_ports(2)
    targets = [(4002, "gone.example"), (4002, "."), (first.raft, "node.example"), (ports[1], "node.example")]
    resolver = closing(cluster, Resolver({SERVICE: [("SRV", t) for t in targets], "node.example": [("A", "127.0.0.1")],
                                          "gone.example.search.example": [("A", "127.0.0.1")]}))
    second = srv_node(cluster, "2", ports, resolver, 2)
    second.env["LOCALDOMAIN"] = "search.example"
    second.start().wait_ready(10)
    assert len(first.members()) == 2
    reported = second.status()["disco"]
    assert sorted(reported["last_addresses"]) == sorted(f"127.0.0.1:{port}" for port in (first.raft, ports[1]))
    assert "gone.example" in reported["last_error"]
    assert "no address for 1 of the listed nodes" in second.log()


@pytest.mark.slow
def test_targets_without_an_address_count_against_a_new_cluster(cluster):
    """They may be members of a cluster that is down."""
    ports = [free_ports(2) for _ in range(2)]
    targets = [*((raft, "node.example") for _, raft in ports), (4002, "gone-1.example"), (4002, "gone-2.example")]
    table = {SERVICE: [("SRV", t) for t in targets], "node.example": [("A", "127.0.0.1")]}
    resolver = closing(cluster, Resolver(table))
    nodes = [srv_node(cluster, name, pair, resolver, 2).start() for name, pair in zip("12", ports)]
    until(lambda: any("only 2 of 4 listed addresses" in node.log() for node in nodes), "the refusal", 10)
    assert not any(node.ready() for node in nodes)
    table[SERVICE].pop()
    for node in nodes:
        node.wait_ready()


@pytest.mark.parametrize(("count", "like_consul"), [(5, True), (50, False)])
def test_a_long_list_of_targets_arrives_whole(cluster, count, like_consul):
    """Consul needs EDNS, and a truncated reply needs TCP. No node listens on the port of the targets."""
    ports = free_ports(1)
    table = {f"node-{i}.cluster.example": [("A", f"127.0.1.{i + 1}")] for i in range(count)}
    table["node-0.cluster.example"].append(("AAAA", "::1"))
    resolver = closing(cluster, Resolver({SERVICE: [("SRV", (ports[0], name)) for name in table], **table}, like_consul))
    node = srv_node(cluster, "1", free_ports(2), resolver, count).start()
    eventually(lambda: "last_addresses" in node.status()["disco"], "a lookup")
    assert len(node.status()["disco"]["last_addresses"]) == count + 1


# ---- Consul ----

def consul_node(cluster, name, config, **variables):
    node = cluster.node(name, flags=["-disco-mode", "consul-kv", "-disco-config", json.dumps(config), "-disco-key", name])
    node.env.update(variables)
    return node.start()


def test_the_token_of_the_configuration_precedes_the_variables(cluster):
    consul = closing(cluster, Consul(token="own"))
    other = os.path.join(cluster.root, "token")
    with open(other, "w") as file:
        file.write("other")
    consul_node(cluster, "1", {"address": f"127.0.0.1:{consul.port}", "token": "own"}, CONSUL_HTTP_TOKEN_FILE=other).wait_ready(10)
    assert consul.refused == 0


def test_consul_is_verified_as_by_its_own_client(cluster):
    files = Certificates(cluster.root)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(*files.make("consul", files.ca, names="DNS:server.dc1.consul"))
    address = f"127.0.0.1:{closing(cluster, Consul(tls=tls)).port}"
    folder = os.path.join(cluster.root, "authorities")
    os.mkdir(folder)
    os.symlink(files.ca[0], os.path.join(folder, "any name.crt"))
    trusting = consul_node(cluster, "1", {"tls_config": {"address": "server.dc1.consul:8501", "ca_path": folder}},
                           CONSUL_HTTP_ADDR="http://" + address, CONSUL_HTTP_SSL="True")

    system = os.path.join(cluster.root, "system")
    os.mkdir(system)
    shutil.copy(files.ca[0], system)
    subprocess.run(["openssl", "rehash", system], check=True)
    pinned = consul_node(cluster, "2", {"address": address, "scheme": "https",
                                        "tls_config": {"address": "server.dc1.consul", "ca_file": files.strange[0]}}, SSL_CERT_DIR=system)
    until(lambda: "certificate" in pinned.log(), "the refusal of an authority that ca_file lacks", 10)
    trusting.wait_ready(10)


def test_settings_that_cannot_work_are_refused(cluster):
    address = f"127.0.0.1:{closing(cluster, Consul()).port}"
    consul_node(cluster, "1", {"address": address}, CONSUL_HTTP_SSL="yes").exits_with(1, "CONSUL_HTTP_SSL must be true or false", 5)
    consul_node(cluster, "2", {}, CONSUL_HTTP_ADDR="unix:///none").exits_with(1, "Unix sockets are not supported", 5)
    node = cluster.node("3", flags=["-disco-mode", "consul-kv", "-disco-config", json.dumps({"address": address}), "-disco-key", "a/"])
    node.start().exits_with(1, "is no key of Consul", 5)


# ---- etcd ----

def etcd_node(cluster, **config):
    return cluster.start("1", flags=["-disco-mode", "etcd-kv", "-disco-config", json.dumps(config)])


@pytest.mark.slow
@pytest.mark.needs("etcd")
def test_an_expired_token_of_etcd_is_replaced(cluster):
    """A token also ends when its user gets a new password, even the same one."""
    etcd = closing(cluster, Etcd(cluster))
    user = {"name": "root", "password": "secret"}
    etcd.request("/v3/auth/user/add", user)
    etcd.request("/v3/auth/user/grant", {"user": "root", "role": "root"})
    etcd.request("/v3/auth/enable", {})
    node = etcd_node(cluster, endpoints=[etcd.url], username="root", password="secret")
    etcd.request("/v3/auth/user/changepw", user, etcd.request("/v3/auth/authenticate", user)["token"])
    wait_reports(node)
    assert "failed to update" not in node.log()
    config = json.dumps({"endpoints": [etcd.url], "token": etcd.request("/v3/auth/authenticate", user)["token"]})
    cluster.start("2", flags=["-disco-mode", "etcd-kv", "-disco-config", config])
    assert len(node.members()) == 2


@pytest.mark.slow
@pytest.mark.needs("etcd")
def test_members_of_etcd_become_endpoints(cluster):
    etcd = closing(cluster, Etcd(cluster))
    port = free_ports(1)[0]
    with subprocess.Popen(["etcd", "gateway", "start", f"--endpoints={etcd.url}", f"--listen-addr=127.0.0.1:{port}"],
                          stderr=subprocess.DEVNULL) as gateway:
        try:
            node = etcd_node(cluster, endpoints=[f"127.0.0.1:{port}"], **{"auto-sync-interval": "1m"})
        finally:
            gateway.kill()
    wait_reports(node)


def wait_reports(node):
    """The first report may have been under way."""
    for _ in range(2):
        last = node.status()["disco"]["last_contact"]
        until(lambda last=last: node.status()["disco"]["last_contact"] != last, "the next report", 30)
