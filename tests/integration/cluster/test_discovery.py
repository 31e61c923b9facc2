"""Tests node discovery through DNS, Consul and etcd (reference/cluster.md, "Discovery"), with the servers of tests/harness/discovery.py."""
import base64
import contextlib
import json
import os
import shutil
import signal
import time

import pytest

from harness import eventually, free_ports, start_all, wait_equal, wait_leader, wait_members
from harness.discovery import Consul, Etcd, Resolver
from harness.slowness import Disk

FLAGS = ["-raft-heartbeat-timeout=500ms", "-raft-election-timeout=500ms"]


def disco(node):
    return node.status("disco")


# ---- DNS -------------------------------------------------------------------------------------------------


def test_dns_hosts_of_the_environment(cluster):
    """D4.1 D4.2 D4.3: the list overrides the name; a replica joins through it; unreachable hosts are skipped"""
    pairs = [free_ports(2) for _ in range(4)]
    os.environ["RQLITE_DISCO_DNS_HOSTS"] = ",".join(f"localhost:{r}" for _, r in pairs[:3])
    nodes = [cluster.node(f"{i + 1}", pairs[i], ["-disco-mode", "dns", "-bootstrap-expect", "3",
                                                 "-disco-config", '{"name":"nowhere.invalid"}']) for i in range(3)]
    start_all(nodes)
    wait_members(nodes, 3)
    replica = cluster.start("r", pairs[3], ["-disco-mode", "dns", "-raft-non-voter"])
    seen = wait_members([*nodes, replica], 4)
    assert seen["r"]["voter"] is False, seen
    reported = disco(nodes[0])
    assert reported["mode"] == "dns", reported
    assert reported["name"] == "nowhere.invalid", reported
    os.environ["RQLITE_DISCO_DNS_HOSTS"] = "localhost"
    bad = cluster.node("bad", flags=["-disco-mode", "dns", "-bootstrap-expect", "3", "-bootstrap-expect-timeout", "1s"]).start()
    bad.exits_with(1, "boot timeout", 10)
    assert "RQLITE_DISCO_DNS_HOSTS: invalid address localhost" in bad.log(), bad.tail()


def test_dns(cluster):
    """D4.4 D4.8: addresses of one name, all at one port, on three loopback addresses"""
    http_ports, raft = free_ports(3), free_ports(1)[0]
    ips = [f"127.0.0.{i}" for i in (1, 2, 3)]
    resolver = Resolver({"nodes.example": [("A", ip) for ip in ips]})
    config = os.path.join(cluster.root, "disco.json")
    with open(config, "w", encoding="utf-8") as f:
        json.dump({"name": "$MYNAME", "port": raft, "servers": f"127.0.0.1:{resolver.port}"}, f)
    inline = json.dumps({"name": "${MYNAME}", "port": raft, "servers": f"127.0.0.1:{resolver.port}"})
    os.environ["MYNAME"] = "nodes.example"
    nodes = [cluster.node(f"{i + 1}", (http_ports[i], raft), ["-raft-addr", f"{ips[i]}:{raft}", "-disco-mode", "dns",
                                                              "-bootstrap-expect", "3",
                                                              "-disco-config", config if i else inline]) for i in range(3)]
    start_all(nodes)
    wait_members(nodes, 3)
    assert f"[{ips[0]}:{raft} {ips[1]}:{raft} {ips[2]}:{raft}]" in nodes[0].log(), "the addresses are logged"
    reported = disco(nodes[1])
    assert reported["name"] == "nodes.example", reported
    assert reported["port"] == raft, reported
    assert reported["last_addresses"] == [f"{ip}:{raft}" for ip in ips], reported
    assert ("AAAA", "nodes.example") in resolver.asked, "IPv6 is asked for, too"
    resolver.close()


@pytest.mark.quick
def test_dns_srv(cluster):
    """reference/cluster.md, "DNS": ports come with the records"""
    pairs = [free_ports(2) for _ in range(3)]
    resolver = Resolver({"_db._tcp.cluster.example": [("SRV", (r, f"n{i}.example")) for i, (_, r) in enumerate(pairs)],
                         **{f"n{i}.example": [("A", "127.0.0.1")] for i in range(3)}})
    config = json.dumps({"name": "cluster.example", "service": "db", "servers": f"127.0.0.1:{resolver.port}"})
    nodes = [cluster.node(f"{i + 1}", pairs[i], ["-disco-mode", "dns-srv", "-bootstrap-expect", "3", "-disco-config", config])
             for i in range(3)]
    start_all(nodes)
    wait_members(nodes, 3)
    reported = disco(nodes[0])
    assert reported["mode"] == "dns-srv", reported
    assert reported["service"] == "db", reported
    assert reported["dns_name:"] == reported["dns_name"] == "_db._tcp.cluster.example.", reported
    assert sorted(reported["last_addresses"]) == sorted(f"127.0.0.1:{r}" for _, r in pairs), reported
    resolver.close()


def test_dns_without_records(cluster):
    """An empty answer, and none at all, skip the pass; a signal ends it"""
    resolver = Resolver({})
    config = json.dumps({"name": "gone.example", "servers": f"127.0.0.1:{resolver.port}"})
    node = cluster.node("1", flags=["-disco-mode", "dns", "-bootstrap-expect", "3", "-disco-config", config]).start()
    eventually(lambda: "provider lookup failed" in node.log(), "the failure is logged")
    assert "last_error" in disco(node), "… and reported by /status"
    resolver.close()  # further queries get no response
    time.sleep(0.5)
    node.process.send_signal(signal.SIGTERM)
    assert node.exits_with(1, "clustering failure: boot canceled", 5) < 3, "at once"


def test_bad_configurations(cluster):
    """reference/cluster.md, "Consul and etcd", D4.7"""
    for mode, config, arguments in [
            ("dns", "{", "clustering failure: error reading DNS configuration: "),
            ("consul-kv", "[{}]", "clustering failure: failed to start discovery service: create Consul config: "),
            ("consul-kv", '{"address":"http://a:1"}', "create Consul config: -disco-config: line 1, column 2: address should not contain HTTP or HTTPS"),
            ("etcd-kv", '{"endpoints":7}', "clustering failure: failed to start discovery service: create etcd config: ")]:
        node = cluster.node(f"b{abs(hash((mode, config)))}", flags=["-disco-mode", mode, "-disco-config", config] +
                            (["-bootstrap-expect", "3"] if mode == "dns" else [])).start()
        node.exits_with(1, arguments, 10)
    for arguments, text in [(["-disco-mode", "dns", "d"], "bootstrap-expect value required when using dns with a voting node"),
                            (["-disco-mode", "etcd-kv", "-bootstrap-expect", "3", "d"], "bootstrapping not applicable when using etcd-kv")]:
        status, _, err = cluster.run(*arguments)
        assert status == 1, f"{arguments}: {err}"
        assert err == f"fatal: {text}\n", f"{arguments}: {err}"


# ---- key-value stores ---------------------------------------------------------------------------------------


def seeded(store, prefix="rqlite", more=()):
    return [*FLAGS, "-disco-mode", store.mode, "-disco-config", store.config(), "-disco-key", prefix, *more]


def cluster_lifecycle(cluster, store):
    """D4.5 D4.6: a lone replica waits; the first voter bootstraps; others join; the record follows the leader"""
    replica = cluster.node("r", flags=seeded(store, "alpha", ["-raft-non-voter"])).start()
    eventually(lambda: "registering with discovery service" in replica.log(), "the replica looks")
    time.sleep(1)
    assert store.record("alpha") is None, "a replica writes no record"
    first = cluster.start("1", flags=seeded(store, "alpha"))
    assert store.record("alpha") == {"id": "1", "api_addr": f"http://localhost:{first.http}", "addr": f"localhost:{first.raft}"}, f"{store.record('alpha')}"
    rest = [cluster.node(i, flags=seeded(store, "alpha")).start() for i in "23"]
    for n in rest:
        n.wait_ready()
    replica.wait_ready()
    seen = wait_members([first, *rest, replica], 4)
    assert seen["r"]["voter"] is False, seen
    assert all(seen[i]["voter"] for i in "123"), seen
    reported = disco(first)
    assert reported["mode"] == store.mode, reported
    assert reported["register_interval"] == 3000000000, reported
    assert reported["report_interval"] == 10000000000, reported
    assert reported["last_contact"] > "2020", reported
    first.execute("CREATE TABLE t (n INTEGER)")
    leader = wait_leader([first, *rest])
    leader.kill()
    alive = [n for n in (first, *rest) if n is not leader]
    eventually(lambda: store.record("alpha")["id"] in {n.name for n in alive}, "the record names the new leader")
    four = cluster.start("4", flags=seeded(store, "alpha"))
    leader.start().wait_ready()
    assert "preexisting node configuration detected, not registering with discovery service" in leader.log(), leader.tail()
    wait_members([first, *rest, replica, four], 5)
    wait_equal([first, *rest, replica, four])


def many_at_once(cluster, store):
    """Five voters started together: one cluster"""
    nodes = [cluster.node(f"{i}", flags=seeded(store, "beta")).start() for i in range(5)]
    for n in nodes:
        n.wait_ready(60)
    wait_members(nodes, 5)


def test_consul(cluster):
    store = Consul()
    cluster_lifecycle(cluster, store)
    claims = [p for _, p, _ in store.writes if "cas" in p]
    assert len(claims) == 1, f"one claim was granted: {claims}"
    store.close()


def test_consul_many_at_once(cluster):
    store = Consul()
    many_at_once(cluster, store)
    store.close()


@pytest.mark.quick
def test_consul_token_and_key(cluster):
    """Credentials go with it; the key is escaped; without the token nothing is formed"""
    store = Consul(token="secret")
    bad = cluster.node("bad", flags=seeded(store, "a b/c")).start()
    eventually(lambda: store.refused > 0, "refused")
    eventually(lambda: "Consul returned 403" in bad.log(), "and it logs the reason")
    bad.process.send_signal(signal.SIGTERM)
    assert bad.exits_with(1, "clustering failure: failed to join cluster: join operation canceled", 5) < 3, "at once"
    config = json.dumps({"address": f"127.0.0.1:{store.port}", "token": "$CONSUL_TEST_TOKEN", "datacenter": "dc 1"})
    os.environ["CONSUL_TEST_TOKEN"] = "secret"
    cluster.start("good", flags=["-disco-mode", "consul-kv", "-disco-config", config, "-disco-key", "a b/c"])
    assert store.record("a b/c")["id"] == "good", store.writes
    assert store.writes[0][1]["dc"] == "dc 1", store.writes
    store.close()


def test_consul_unavailable(cluster):
    """The node waits for an unavailable Consul, a signal ends the wait, and the node reports to Consul when it is available
    again"""
    port = free_ports(1)[0]
    config = json.dumps({"address": f"127.0.0.1:{port}"})
    flags = [*FLAGS, "-disco-mode", "consul-kv", "-disco-config", config]
    waiting = cluster.node("w", flags=flags).start()
    eventually(lambda: "failed to read from discovery service" in waiting.log(), "it logs the error")
    waiting.process.send_signal(signal.SIGTERM)
    assert waiting.exits_with(1, "join operation canceled", 5) < 3, "at once"
    node = cluster.node("1", flags=flags).start()
    time.sleep(0.5)
    store = Consul(port=port)
    node.wait_ready()
    store.close()
    node.kill()
    node.start()  # it has state now: it serves without Consul
    node.wait_ready()
    eventually(lambda: "failed to update discovery service" in node.log(), "a failed report is logged", 15)
    store = Consul(port=port)
    eventually(lambda: store.record("rqlite"), "reported again within an interval", 25)
    store.close()


def test_signal_ends_a_failing_join(cluster):
    """the record names a node that no longer exists"""
    store = Consul()
    store.put("rqlite", {"id": "gone", "api_addr": "http://localhost:1", "addr": "localhost:1"})
    node = cluster.node("1", flags=seeded(store)).start()
    eventually(lambda: "discovery service returned localhost:1 as join address" in node.log(), "it tries")
    eventually(lambda: "[cluster-join]" in node.log(), "… and fails")
    node.process.send_signal(signal.SIGTERM)
    assert node.exits_with(1, "clustering failure: failed to join cluster: join operation canceled", 5) < 3, "at once"
    store.close()


@pytest.mark.timeout(300)
def test_stale_record_of_this_node(cluster):
    """it names this node, which has lost its data: waited for a while, then overwritten"""
    store = Consul()
    node = cluster.node("1", flags=seeded(store))
    store.put("rqlite", {"id": "1", "api_addr": "http://localhost:1", "addr": f"localhost:{node.raft}"})
    node.start()
    eventually(lambda: "the record names this node, which has no data" in node.log(), "it notices")
    node.wait_ready(60)
    assert store.record("rqlite")["api_addr"] == f"http://localhost:{node.http}", f"{store.record('rqlite')}"
    store.close()


@pytest.mark.slow
def test_wait_for_another_leader_begins_again_after_an_outage(cluster):
    """A running leader could not write the record meanwhile either"""
    with contextlib.closing(Consul()) as store:
        node = cluster.node("1", flags=seeded(store))
        own = {"id": "1", "api_addr": "http://localhost:1", "addr": f"localhost:{node.raft}"}
        store.put("rqlite", own)
        node.start()
        eventually(lambda: "the record names this node" in node.log(), "it waits")
        store.store["rqlite/leader"] = b"this makes its reads fail"
        time.sleep(20)
        assert "failed to read from discovery service" in node.log()
        store.put("rqlite", own)
        time.sleep(10)  # the interval in which a leader writes the record
        assert store.writes == []


@pytest.mark.slow
@pytest.mark.parametrize("new_id", ["1", "4"])
def test_emptied_leader_creates_no_cluster_while_a_member_connects(cluster, new_id):
    """The cluster has no quorum meanwhile, so the record keeps the address of the emptied node"""
    with contextlib.closing(Consul()) as store:
        emptied, _, absent = (cluster.start(name, flags=seeded(store)) for name in "123")
        emptied.execute("CREATE TABLE t(v)")
        absent.kill()
        emptied.kill()
        shutil.rmtree(emptied.folder)
        emptied.name = new_id
        emptied.start()
        time.sleep(30)
        assert "node registered as leader" not in emptied.log_since_start()
        assert "creating no cluster" in emptied.log_since_start()
        absent.start()
        emptied.wait_ready()
        assert emptied.rows("SELECT count(*) FROM t", "strong") == [[0]]


@pytest.mark.slow
def test_cluster_that_was_created_by_mistake_stops_reporting(cluster):
    """New nodes would join it. Its record has another key here, so that the leader does not interfere"""
    with contextlib.closing(Consul()) as store:
        *members, emptied = (cluster.start(name, flags=seeded(store)) for name in "123")
        for member in members:  # a node that they have reached creates no cluster
            member.pause()
        emptied.kill()
        shutil.rmtree(emptied.folder)
        emptied.flags = seeded(store, "other")
        emptied.start().wait_ready()
        for member in members:
            member.resume()
        eventually(lambda: "it serves no data" in emptied.log_since_start(), "it learns of its cluster")
        time.sleep(1)
        del store.store["other/leader"]
        time.sleep(12)
        assert store.record("other") is None


def interrupt_join(cluster, leader, member):
    """Empties the directory of the member, and kills it when it has received only the first entries."""
    configured = leader.status("store.raft.latest_configuration_index")
    leader.execute("CREATE TABLE t (n)")
    for _ in range(30):
        leader.execute("INSERT INTO t VALUES (randomblob(1000000))")
    member.kill()
    shutil.rmtree(member.folder)
    disk = Disk(cluster, member, "sync")
    disk.delay(sync=0.3)  # receiving the rows takes several seconds
    member.start()
    eventually(lambda: member.status("store.raft")["applied_index"] >= configured, "it has the configuration with its former directory")
    member.kill()
    disk.delay()


def three_with_an_abandoned_join(cluster, store):
    """Returns three nodes. The last one is stopped, and the leader has given up its join."""
    leader, follower, emptied = (cluster.start(name, flags=seeded(store)) for name in "123")
    interrupt_join(cluster, leader, emptied)
    assert leader.request("DELETE", "/remove", {"id": emptied.name}).status == 200
    return leader, follower, emptied


def test_emptied_member_repeats_its_join(cluster):
    """Its configuration lists only its former directory, so it has no vote until it has joined"""
    with contextlib.closing(Consul()) as store:
        first, second, emptied = three_with_an_abandoned_join(cluster, store)
        emptied.start().wait_ready()
        first.kill()
        wait_leader([second, emptied])
        emptied.execute("INSERT INTO t VALUES (1)")


def test_emptied_member_with_entries_creates_no_cluster(cluster):
    """It does not claim a missing record, but waits for the report of a leader"""
    with contextlib.closing(Consul()) as store:
        nodes = three_with_an_abandoned_join(cluster, store)
        *others, emptied = nodes
        for n in others:
            n.kill()
        store.store.clear()
        emptied.start()
        eventually(lambda: "its join is not complete" in emptied.log_since_start(), "it reads the record")
        time.sleep(1)
        assert store.record("rqlite") is None
        start_all(others)
        emptied.wait_ready()
        wait_members(nodes, 3)


def test_repeated_join_ends_with_the_promotion(cluster):
    """The record names a leader that hangs, and its successor completes the join. A request that continued could undo a removal"""
    with contextlib.closing(Consul()) as store:
        leader, *_, emptied = (cluster.start(name, flags=seeded(store)) for name in "1234")
        interrupt_join(cluster, leader, emptied)
        leader.pause()
        emptied.start().wait_ready()
        emptied.terminate()  # the canceled request is still waiting for its reply
        assert emptied.process.returncode == 0


def test_directory_of_another_member_replaces_no_member(cluster):
    """With swapped volumes, the configuration also lists the ID of the node with another directory"""
    with contextlib.closing(Consul()) as store:
        first, second, third = (cluster.start(name, flags=seeded(store)) for name in "123")
        replica = cluster.start("r", flags=seeded(store, more=["-raft-non-voter"]))
        third.terminate()
        replica.terminate()
        own, third.folder = third.folder, replica.folder
        third.start()
        eventually(lambda: "this data directory needs -node-id r" in third.log_since_start(), "it reports the mistake")
        third.terminate()
        third.folder = own
        third.start().wait_ready()
        second.kill()
        wait_leader([first, third])
        third.execute("CREATE TABLE t (n)")


@pytest.fixture
def etcd(cluster):
    with contextlib.closing(Etcd(cluster)) as server:
        yield server


@pytest.mark.needs("etcd")
def test_etcd(cluster, etcd):
    cluster_lifecycle(cluster, etcd)


@pytest.mark.needs("etcd")
def test_etcd_many_at_once(cluster, etcd):
    many_at_once(cluster, etcd)


@pytest.mark.needs("etcd")
def test_etcd_with_users(cluster, etcd):
    """username and password become a token; an old one is replaced"""
    etcd.request("/v3/auth/user/add", {"name": "root", "password": 'r"oot'})
    etcd.request("/v3/auth/user/grant", {"user": "root", "role": "root"})
    etcd.request("/v3/auth/enable", {})
    anonymous = cluster.node("a", flags=seeded(etcd)).start()
    eventually(lambda: "etcd returned" in anonymous.log(), "a node without credentials is refused")
    anonymous.process.send_signal(signal.SIGTERM)
    anonymous.exits_with(1, "join operation canceled", 5)
    config = json.dumps({"endpoints": [etcd.url], "username": "root", "password": 'r"oot'})
    cluster.start("1", flags=["-disco-mode", "etcd-kv", "-disco-config", config])
    token = etcd.request("/v3/auth/authenticate", {"name": "root", "password": 'r"oot'})["token"]
    found = etcd.request("/v3/kv/range", {"key": base64.b64encode(b"/rqlite/leader").decode()}, token)
    assert json.loads(base64.b64decode(found["kvs"][0]["value"]))["id"] == "1", found
