"""The command lines that rqlite's guides and its Helm chart give, and those of its older releases. Each must start a working cluster, or
be refused with the one flag that it lacks. Only addresses and paths differ from the originals."""
import json
import os
import socket

import pytest

from harness import ROOT, Node, eventually, free_ports, start_all
from harness.certificates import Certificates
from harness.discovery import Resolver
from harness.memory_store import MemoryStore


def check_replication(nodes, user=None):
    nodes[-1].request("POST", "/db/execute", ["CREATE TABLE t AS SELECT 7"], user=user).result()
    for node in nodes:
        assert node.request("POST", "/db/query", ["SELECT * FROM t"], user=user).rows() == [[7]]


def start_with_users(nodes, user):
    for node in nodes:
        node.start()
    for node in nodes:
        eventually(lambda node=node: node.request("GET", "/readyz", user=user).status == 200, node.tail, 30)


# ---- the guides ----

@pytest.mark.slow
@pytest.mark.parametrize("address", ["localhost:{.raft}", "http://localhost:{.http}"], ids=["raft", "url"])
@pytest.mark.parametrize("together", [False, True], ids=["join", "bootstrap"])
def test_three_nodes(cluster, address, together):
    nodes = [cluster.node(name) for name in "123"]
    for node in nodes if together else nodes[1:]:
        node.flags = ["-bootstrap-expect=3", "-join=" + ",".join(map(address.format, nodes))] if together else ["-join", address.format(nodes[0])]
    check_replication(start_all(nodes))


@pytest.mark.slow
@pytest.mark.parametrize("flags", [
    "-on-disk -on-disk-startup -on-disk-path {root}/db.sqlite",
    "-raft-reap-node-timeout=48h -raft-reap-read-only-node-timeout=30m",
    "-auto-vacuum-int=24h -auto-optimize-int=0h",
    "-cdc-config=stdout -cdc-as=ann",
    "-otlp-endpoint {collector} -otlp-insecure -otlp-metrics-interval 15s",
    "-query-log=stderr -http-pprof -write-queue-retry=0 -node-max-request-size=0",
])
def test_one_node(cluster, flags):
    collector = cluster.enter_context(socket.create_server(("127.0.0.1", 0)))
    check_replication([cluster.start(flags=flags.format(root=cluster.root, collector=f"127.0.0.1:{collector.getsockname()[1]}").split())])


@pytest.mark.slow
def test_users_and_mutual_tls_on_both_ports(cluster):
    roles = {"writer": ["query", "execute"], "health": ["ready"], "node-join": ["join"]}
    users = cluster.credentials("users.json", *({"username": name, "password": "x", "perms": perms} for name, perms in roles.items()))
    certificates = Certificates(cluster.root)
    nodes = [cluster.node(name, flags=users) for name in ("node-1", "node-2")]
    for node in nodes:
        for port in "http", "node":
            cert, key = certificates.make(f"{port}-{node.name}", certificates.ca)
            node.flags += [f"-{port}-cert", cert, f"-{port}-key", key, f"-{port}-ca-cert", certificates.ca[0], f"-{port}-verify-client"]
        node.tls = certificates.client(certificates.make("client", certificates.ca))
    nodes[1].flags += ["-join", f"localhost:{nodes[0].raft}", "-join-as", "node-join"]
    start_with_users(nodes, "health:x")
    check_replication(nodes, "writer:x")


# ---- the Helm chart ----

class Pod(Node):
    """A node that starts through the entry point of the image, and so listens on all interfaces."""

    def command(self):
        self.env = {"PATH": f"{os.path.dirname(os.path.abspath(self.binary))}:{os.environ['PATH']}", "NODE_ID": self.name, "DATA_DIR": self.folder,
                    "HTTP_ADDR": f"0.0.0.0:{self.http}", "HTTP_ADV_ADDR": f"localhost:{self.http}",
                    "RAFT_ADDR": f"0.0.0.0:{self.raft}", "RAFT_ADV_ADDR": f"localhost:{self.raft}", "START_DELAY": "0"}
        return ["env", *(f"{name}={value}" for name, value in self.env.items()), f"{ROOT}/tools/deploy/docker-entrypoint.sh", *self.flags]


def pods(cluster, flags=(), voter_flags=()):
    """Three voters and a read replica, which find the voters in SRV records."""
    nodes = [Pod(cluster.binary, cluster.root, name, free_ports(2)) for name in ("rqlite-0", "rqlite-1", "rqlite-2", "rqlite-readonly-0")]
    resolver = Resolver({"_raft._tcp.rqlite-headless": [("SRV", (node.raft, "localhost")) for node in nodes[:3]], "localhost": [("A", "127.0.0.1")]})
    cluster.callback(resolver.close)
    config = json.dumps({"name": "rqlite-headless", "service": "raft", "servers": f"127.0.0.1:{resolver.port}"})
    for node in nodes:
        role = ["-raft-cluster-remove-shutdown=true", "-raft-non-voter=true"] if "readonly" in node.name else ["-bootstrap-expect=3", *voter_flags]
        node.flags = [*flags, "-disco-mode=dns-srv", f"-disco-config={config}", *role, "-join-interval=1s", "-join-attempts=120", "-raft-shutdown-stepdown"]
        os.makedirs(f"{node.folder}/lost+found")
    cluster.nodes += nodes
    return nodes


def chart_users(cluster):
    users = [{"username": "_system_probes", "password": "x", "perms": ["ready"]}, {"username": "_system_rqlite", "password": "x", "perms": ["all"]}]
    return [f"-auth={cluster.write_json('users.json', users)}", "-join-as=_system_rqlite"]


@pytest.mark.slow
def test_the_chart_with_backups(cluster):
    store = MemoryStore(cluster)
    sub = {**store.sub, "region": "us-east-1", "force_path_style": True}
    backup = {"version": 1, "type": "s3", "interval": "1h", "vacuum": False, "no_compress": False, "timestamp": False, "sub": sub}
    restore = {"version": 1, "type": "s3", "timeout": "60s", "continue_on_failure": True, "sub": sub}
    flags = [f"-auto-backup={cluster.write_json('backup.json', backup)}", f"-auto-restore={cluster.write_json('restore.json', restore)}"]
    check_replication(start_all(pods(cluster, voter_flags=flags)))


def test_the_chart_with_users_needs_one_more_flag(cluster):
    nodes = pods(cluster, chart_users(cluster))
    nodes[0].start().exits_with(1, "add -node-secret-file")
    assert os.listdir(nodes[0].folder) == ["lost+found"]
    for node in nodes:
        node.flags.append("=".join(cluster.secret()))
    start_with_users(nodes, "_system_probes:x")
    check_replication(nodes, "_system_rqlite:x")


@pytest.mark.slow
def test_the_chart_with_users_and_mutual_tls(cluster):
    certificates = Certificates(cluster.root)
    cert, key = certificates.make("node", certificates.ca, names="DNS:rqlite")
    nodes = pods(cluster, [*chart_users(cluster), f"-node-cert={cert}", f"-node-key={key}", "-node-verify-server-name=rqlite",
                           f"-node-ca-cert={certificates.ca[0]}", "-node-verify-client"])
    start_with_users(nodes, "_system_probes:x")
    check_replication(nodes, "_system_rqlite:x")
