"""Tests cluster formation: single node, forms of -join, -bootstrap-expect, restarts, changed names (docs/reference/daemon.md)."""
import contextlib
import os
import re
import signal
import socket
import subprocess
import time

import pytest

from harness import eventually, free_ports, in_time, start_all, wait_equal, wait_members
from harness.certificates import Certificates

LIMIT_S = 30
PROBE_S = 2  # does the address answer HTTP? (reference/cluster.md, "Joining")


# ---- helpers ------------------------------------------------------------------------------------------


def terminate_all(nodes):
    """SIGTERM; every one ends with 0."""
    for n in nodes:
        n.process.send_signal(signal.SIGTERM)
    for n in nodes:
        seconds, printed = n.wait_exit(), n.log_since_start()
        assert n.process.returncode == 0, f"node {n.name} ended with {n.process.returncode}:\n{printed}"
        assert "rqlite server stopped" in printed.splitlines()[-1], f"the last line is another one:\n{printed}"
        assert in_time(seconds, LIMIT_S), "too slow"


# ---- docs/reference/daemon.md ------------------------------------------------------------------------------------------------

@pytest.mark.quick
def test_command_line(cluster):
    """D1.1 D1.2 D1.4 D1.5 D1.6 D1.7 D1.8 D1.9 D1.15"""
    status, out, err = cluster.run()
    assert status == 1, f"no arguments: {status} {err}"
    assert "missing required argument: DataPath" in err, f"no arguments: {status} {err}"
    assert not out, f"no arguments: {status} {err}"
    status, out, err = cluster.run("-version")
    assert status == 0, f"-version: {status} {err!r}"
    assert out == "", f"-version: {status} {err!r}"
    version = r"rqlited \d+\.\d+\.\d+ \S+ \S+ \S+ sqlite3\.\d+\.\d+ \(commit \S+, compiler \S+\)\ncompatible with rqlite v10\.\S+\nfeatures: .+\n"
    assert re.fullmatch(version, err), f"-version: {status} {err!r}"
    for arguments, want_status, want_text in [
            (["-nope", "d"], 2, "flag provided but not defined: -nope\n"),
            (["-join-interval=5", "d"], 2, 'invalid value "5" for flag -join-interval: parse error\n'),
            (["d1", "-node-id", "1"], 1, "arguments after data directory ("),
            (["-fk", "true", "d"], 1, "arguments after data directory (true)"),
            (["-raft-reap-node-timeout=0s", "d"], 1, "fatal: -raft-reap-node-timeout must be greater than 0\n"),
            (["-http-addr", "0.0.0.0:4001", "d"], 1, "fatal: advertised HTTP address is not routable (0.0.0.0)"),
            (["-raft-addr", "[::]:4002", "d"], 1, "fatal: advertised Raft address is not routable (::)"),
            (["-disco-mode", "foo", "d"], 1, "fatal: disco mode must be one of"),
            (["-otlp-insecure", "d"], 1, "fatal: OTLP options require -otlp-endpoint\n")]:
        status, out, err = cluster.run(*arguments)
        assert status == want_status, f"{arguments}: {status} {err[:300]!r}"
        assert err.startswith(want_text), f"{arguments}: {status} {err[:300]!r}"
        assert not out, f"{arguments}: {status} {err[:300]!r}"
    status, out, err = cluster.run("-h")
    assert status == 0, f"-h: {status}"
    assert not out, f"-h: {status}"
    assert "Usage:" in err, f"-h: {status}"
    assert len(err.splitlines()) < 24
    assert max(map(len, err.splitlines())) <= 80
    assert cluster.run("help")[1] == err
    assert "-join string" in cluster.run("help", "join")[1]
    assert cluster.run("help", "backup") == cluster.run("backup", "-h")
    assert cluster.run("help", "nonsense")[0] == 2
    assert cluster.run("--ondisk=true", "d")[2].splitlines()[1:-1] == ["Did you mean -on-disk?"]


@pytest.mark.quick
def test_single_node_lifecycle(cluster):
    """D1.3 D1.11 D1.12 D1.13 D1.14 D2.1 D3.1: a single node becomes leader, logs the expected lines, exits with 0"""
    ports = free_ports(2)
    folder = os.path.join(cluster.root, "alone")
    out, err = os.path.join(cluster.root, "out"), os.path.join(cluster.root, "err")
    with open(out, "wb") as o, open(err, "wb") as e:
        process = subprocess.Popen([cluster.binary, f"--http-addr=localhost:{ports[0]}", f"-raft-addr=localhost:{ports[1]}",
                                    "-join-interval=1m30s", folder], stdout=o, stderr=e)
    try:
        node = cluster.node("alone", ports)
        began = time.monotonic()
        eventually(lambda: node.request("GET", "/readyz").status == 200, "a lone node is ready")
        assert in_time(time.monotonic() - began, 10), "too slow"
        status = node.status()
        assert status["store"]["node_id"] == f"localhost:{ports[1]}", "the default ID is the Raft address"
        taken = subprocess.run([cluster.binary, "-http-addr", f"localhost:{ports[0]}", "-raft-addr", "localhost:0", folder + "2"],
                               capture_output=True, text=True, timeout=10, check=False)
        assert taken.returncode == 1, f"a taken HTTP port: {taken}"
        assert "failed to start HTTP server: " in taken.stderr, f"a taken HTTP port: {taken}"
        assert "address already in use" in taken.stderr, f"a taken HTTP port: {taken}"
        taken = subprocess.run([cluster.binary, "-http-addr", "localhost:0", "-raft-addr", f"localhost:{ports[1]}", folder + "3"],
                               capture_output=True, text=True, timeout=10, check=False)
        assert taken.returncode == 1, f"a taken Raft port: {taken}"
        assert f"failed to listen on localhost:{ports[1]}: " in taken.stderr, f"a taken Raft port: {taken}"
        assert "address already in use" in taken.stderr, f"a taken Raft port: {taken}"
        process.send_signal(signal.SIGTERM)
        assert process.wait(10) == 0, "status of a graceful end"
    finally:
        process.kill()
        process.wait()
    printed = re.sub(r"(?m)^(\[[a-z-]+\]) \d{4}/\d\d/\d\d \d\d:\d\d:\d\d ", r"\1 ", open(err, encoding="utf-8").read())
    for message in ["rqlited starting, version ", "launch command: ", "no preexisting node state detected in ",
                    f"[http] service listening on 127.0.0.1:{ports[0]}", f"[cluster] service listening on localhost:{ports[1]}",
                    f"[mux] mux serving on 127.0.0.1:{ports[1]}, advertising localhost:{ports[1]}",
                    f"[store] opening store with node ID localhost:{ports[1]}, listening on localhost:{ports[1]}",
                    "0 preexisting snapshots present", "bootstrapping single new node", "is now Leader",
                    f"node HTTP API available at http://localhost:{ports[0]}",
                    f"connect using the command-line tool via 'rqlite -H localhost -p {ports[0]}'",
                    f"visit the console at http://localhost:{ports[0]}/console/",
                    'received signal "terminated"']:
        assert message in printed, f"stderr lacks {message!r}:\n{printed}"
    assert printed.rstrip().endswith("rqlite server stopped"), f"the last line:\n{printed[-300:]}"
    banner = open(out, encoding="utf-8").read()
    assert "replicated by Raft" in banner, "stdout holds the banner alone"
    assert "[rqlited]" not in banner, "stdout holds the banner alone"
    assert os.path.isdir(os.path.join(folder, "raft")), "raft/ exists"


def test_names_of_all_kinds(cluster):
    """D2.6"""
    for name in ["1", "node-a", "a b", "ünï"]:
        node = cluster.start(name)
        assert list(node.members()) == [name], f"{name!r} is called {node.members()}"
        node.terminate()


def test_advertised_addresses(cluster):
    """D2.2 D2.3"""
    h, r = free_ports(2)
    node = cluster.node("1", (h, r), ["-http-addr", f"0.0.0.0:{h}", "-http-adv-addr", f"localhost:{h}",
                                      "-raft-addr", f"0.0.0.0:{r}", "-raft-adv-addr", f"localhost:{r}"]).start()
    node.wait_ready()
    store = node.status()["store"]
    assert store["addr"] == f"localhost:{r}", store
    assert store["leader"]["addr"] == f"localhost:{r}", store
    only = node.members()["1"]
    assert only["api_addr"] == f"http://localhost:{h}", only
    assert only["addr"] == f"localhost:{r}", only


# ---- reference/cluster.md, "Joining": -join -----------------------------------------------------------------------------------------

@pytest.mark.quick
def test_join_by_raft_address(cluster):
    """D3.2 D3.3 D3.4: through the leader, through a follower, and again"""
    one = cluster.start("1")
    two = cluster.start("2", flags=["-join", f"localhost:{one.raft}"])
    three = cluster.start("3", flags=["-join", f"localhost:{two.raft}"])
    seen = wait_members([one, two, three], 3)
    assert all(m["voter"] for m in seen.values()), f"all vote: {seen}"
    assert two.counter("cluster.num_join_req") == 1, "a follower counts the request it redirects"
    one.execute("CREATE TABLE t (n INTEGER)")
    before = one.counter("cluster.num_join_req")
    two.terminate()
    two.start().wait_ready()
    assert one.counter("cluster.num_join_req") == before + 1, "a redundant join is counted"
    assert one.counter("store.num_ignored_joins") == 1, "… and ignored"
    wait_equal([one, two, three])
    terminate_all([one, two, three])


@pytest.mark.quick
def test_join_by_url(cluster):
    """D12.1 D12.3 D12.4: API addresses, a follower's, mixed lists, unreachable ones first"""
    dead = free_ports(1)[0]
    one = cluster.start("1")
    two = cluster.start("2", flags=["-join", f"http://localhost:{one.http}"])
    three = cluster.start("3", flags=["-join", f"http://localhost:{dead},localhost:{dead},http://localhost:{two.http}/"])
    four = cluster.start("4", flags=["-join", f"localhost:{dead},localhost:{one.raft}"])
    wait_members([one, two, three, four], 4)


def test_join_waits_for_its_target(cluster):
    """S5: retried until one works"""
    ports = free_ports(2)
    two = cluster.node("2", flags=["-join", f"http://localhost:{ports[0]}", "-join-attempts", "50", "-join-interval", "200ms"]).start()
    eventually(lambda: two.request("GET", "/readyz?noleader").status == 200, "the API is up while the node joins")
    assert two.request("GET", "/readyz").status == 503, "… and not ready"
    assert two.request("GET", "/status").status == 200, "… and reports its status"
    one = cluster.start("1", ports)
    two.wait_ready()
    wait_members([one, two], 2)


def test_join_gives_up(cluster):
    """D3.13"""
    dead = free_ports(1)[0]
    node = cluster.node("1", flags=["-join", f"localhost:{dead}", "-join-attempts", "2", "-join-interval", "1s"]).start()
    node.exits_with(1, "clustering failure: failed to join cluster: failed to join cluster", 10)
    printed = node.log()
    assert printed.count("[cluster-join]") == 2, f"each failure is logged:\n{printed}"
    assert f"failed to join via node at localhost:{dead}: " in printed, f"each failure is logged:\n{printed}"
    assert "-join-as" not in printed, f"each failure is logged:\n{printed}"


def test_address_must_resolve(cluster):
    """reference/cluster.md, "Joining": a name that the leader cannot resolve does not become a member"""
    one = cluster.start("1")
    port = free_ports(1)[0]
    node = cluster.node("2", flags=["-join", f"localhost:{one.raft}", "-raft-adv-addr", f"nowhere.invalid:{port}", "-join-attempts", "1"])
    node.start()
    node.exits_with(1, f"failed to resolve nowhere.invalid:{port}: no such host", 20)
    assert list(one.members()) == ["1"], one.members()


def test_bootstrap_addresses_must_resolve(cluster):
    """reference/cluster.md, "Creating a cluster of several nodes": a node with an unresolvable address does not count for the bootstrap"""
    port = free_ports(1)[0]
    nodes = cluster.expecting(3)
    lost = cluster.node("lost", (nodes[2].http, nodes[2].raft), nodes[2].flags + ["-raft-adv-addr", f"nowhere.invalid:{port}"])
    for n in (nodes[0], nodes[1], lost):
        n.start()
    eventually(lambda: f"failed to resolve nowhere.invalid:{port}" in lost.log(), lambda: lost.tail())
    time.sleep(2)
    assert not any("is now Leader" in n.log() for n in nodes[:2]), "two of three bootstrapped with an unresolvable node"
    lost.kill()
    nodes[2].start()
    for n in nodes:
        n.wait_ready()
    wait_members(nodes, 3)


def test_connect_timeout(cluster):
    """-cluster-connect-timeout limits the wait for a target that accepts no connection"""
    with socket.socket() as full, contextlib.ExitStack() as held:
        full.bind(("127.0.0.1", 0))
        full.listen(0)
        for _ in range(4):  # fills the listen queue, so the kernel ignores further connections
            s = held.enter_context(socket.socket())
            s.setblocking(False)
            s.connect_ex(full.getsockname())
        for seconds in (1, 4):
            node = cluster.node(f"t{seconds}", flags=["-join", f"127.0.0.1:{full.getsockname()[1]}", "-join-attempts", "1",
                                                      "-cluster-connect-timeout", f"{seconds}s"]).start()
            eventually(lambda: "service listening on" in node.log(), "it starts")
            took = node.exits_with(1, "failed to join cluster", 20)
            assert took - PROBE_S > seconds - 0.5
            assert in_time(took - PROBE_S, seconds + 3), f"{took:.1f} s for {seconds} s and the probe before it"


def test_signal_ends_a_failing_join(cluster):
    """reference/daemon.md, "Signals": at once, with 1; D1.10"""
    for target in ["http://nonsense", "localhost:1", "http://localhost:1,localhost:1"]:
        node = cluster.node("x" + str(len(target)), flags=["-join", target, "-join-attempts", "100"]).start()
        eventually(lambda: node.request("GET", "/readyz?noleader").status == 200, "the API is up while the node joins")
        assert node.request("GET", "/readyz").status != 200, "not ready while it joins"
        eventually(lambda: "[cluster-join]" in node.log() or "failed to join" in node.log(), "a failed attempt")
        node.process.send_signal(signal.SIGTERM)
        seconds = node.exits_with(1, "clustering failure: failed to join cluster: join operation canceled", 5)
        assert in_time(seconds, 3), f"{seconds:.1f} s until a signal ended the join loop"


def test_join_refuses_http_given_as_raft(cluster):
    """D3.12"""
    one = cluster.start("1")
    two = cluster.node("2", flags=["-join", f"localhost:{one.http}"]).start()
    two.exits_with(1, f"clustering failure: join address localhost:{one.http} appears to be serving HTTP when it should be Raft", 10)


def test_single_node_cluster_joins_no_other(cluster):
    """D3.11"""
    one = cluster.node("1").start()
    two = cluster.node("2").start()
    one.wait_ready()
    two.wait_ready()
    two.terminate()
    two.flags += ["-join", f"localhost:{one.raft}"]
    two.start()
    two.exits_with(1, "node is the only node in a single-node cluster, joining other clusters not supported", 5)


def test_replica_alone_is_refused(cluster):
    """D3.15"""
    node = cluster.node("1", flags=["-raft-non-voter"]).start()
    node.exits_with(1, "clustering failure: cannot create a new non-voting node without joining it to an existing cluster", 10)


# ---- reference/cluster.md, "Changed address" and "Equal names and addresses": changed addresses and names
# ------------------------------------------------------------------


def test_changed_ports(cluster):
    """D3.5 D2.5: with -join the address is updated; a changed HTTP port needs no join"""
    one, two, three = cluster.three_by_join()
    one.execute("CREATE TABLE t (n INTEGER)")
    three.terminate()
    one.execute("INSERT INTO t VALUES (1)")
    three.http, three.raft = free_ports(2)
    three.start().wait_ready()
    assert one.counter("store.num_removed_before_joins") == 0, "it has kept its vote"
    seen = wait_members([one, two, three], 3)
    assert seen["3"]["addr"] == f"localhost:{three.raft}", f"the new address: {seen}"
    wait_equal([one, two, three])
    two.terminate()
    two.http, two.flags = free_ports(1)[0], []
    two.start().wait_ready()
    eventually(lambda: one.members()["2"]["api_addr"] == f"http://localhost:{two.http}", "the new API address is known")


def test_address_reused_under_a_new_name(cluster):
    """the new member replaces the record at that address"""
    one, two, three = cluster.three_by_join()
    one.execute("CREATE TABLE t (n INTEGER)")
    three.terminate()
    new = cluster.start("new", (three.http, three.raft), ["-join", f"localhost:{one.raft}"])
    seen = wait_members([one, two, new], 3)
    assert sorted(seen) == ["1", "2", "new"], sorted(seen)
    wait_equal([one, two, new])


def test_name_and_address_of_two_members(cluster):
    """a joining node with the name of one member and the address of another replaces both"""
    one, two, three = cluster.three_by_join()
    one.execute("CREATE TABLE t (n INTEGER)")
    four = cluster.node("4", flags=["-join", f"localhost:{one.raft}"]).start()
    five = cluster.node("5", flags=["-join", f"localhost:{one.raft}"]).start()
    four.wait_ready()
    five.wait_ready()
    for n in (three, four):
        n.terminate()
    mix = cluster.node("3", (four.http, four.raft), ["-join", f"localhost:{one.raft}"])
    mix.folder += "-mixed"
    mix.start().wait_ready()
    seen = wait_members([one, two, five, mix], 4)
    assert sorted(seen) == ["1", "2", "3", "5"], seen
    assert seen["3"]["addr"] == f"localhost:{four.raft}", seen


def test_voter_moves_to_the_address_of_a_dead_voter(cluster):
    """reference/cluster.md, "Joining": the other voter may have moved too, so it stays a member until the operator removes it"""
    one, two, three = cluster.three_by_join()
    three.kill()
    two.kill()
    two.raft = three.raft
    two.start().wait_ready()
    assert one.members()["2"]["addr"] == f"localhost:{three.raft}"
    assert one.request("DELETE", "/remove", {"id": "3"}, 60).status == 200
    wait_members([one, two], 2)
    one.execute("CREATE TABLE t (n INTEGER)")


def test_restart_without_join(cluster):
    """reference/cluster.md, "Joining": a member restarts without -join; with an unreachable -join target it continues"""
    nodes = cluster.three_by_join()
    nodes[0].execute("CREATE TABLE t (n INTEGER)")
    for n in nodes:
        n.kill()
        n.flags = []
    start_all(nodes)
    wait_members(nodes, 3)
    wait_equal(nodes)
    nodes[2].terminate()
    nodes[2].flags = ["-join", f"localhost:{free_ports(1)[0]}", "-join-attempts", "1"]
    nodes[2].start().wait_ready()
    assert "-join has no effect" in nodes[2].log_since_start()


SHORT_TIMEOUTS = ["-raft-heartbeat-timeout=300ms", "-raft-election-timeout=300ms", "-raft-leader-lease-timeout=300ms"]


@pytest.mark.parametrize("limit", [["-join-attempts=1"], ["-bootstrap-expect=2", "-bootstrap-expect-timeout=200ms"]], ids=["join", "expect"])
def test_member_without_quorum_waits_and_names_the_guide(cluster, limit):
    one = cluster.start("1", flags=SHORT_TIMEOUTS)
    two = cluster.start("2", flags=[*SHORT_TIMEOUTS, "-join", f"localhost:{one.raft}"])
    eventually(lambda: "this cluster has two voters" in one.log() + two.log(), "a warning about the size")
    one.kill()
    two.kill()
    two.flags += limit
    two.start()
    eventually(lambda: "rqlited recover" in two.log_since_start(), two.tail)
    assert "a quorum needs 2 of 2 voters, and 1 are connected" in two.log_since_start()
    one.start()
    two.wait_ready()


def test_role_and_address_change_only_by_a_join(cluster):
    one, _, node = cluster.three_by_join()
    join = node.flags

    def restart(*flags):
        node.terminate()
        node.flags = list(flags)
        node.start()
        eventually(lambda: "node HTTP API available" in node.log_since_start(), node.tail)
        return node.log_since_start()

    assert "-raft-non-voter has no effect: this node stays a voter" in restart("-raft-non-voter", *join)
    assert one.request("DELETE", "/remove", {"id": node.name}).status == 200
    assert "no effect" not in restart("-raft-non-voter", *join)
    assert not one.members()[node.name]["voter"]
    assert "stays a read replica" in restart(*join)
    [node.raft] = free_ports(1)
    node.terminate()
    node.flags = ["-raft-non-voter"]
    node.start().exits_with(1, f"the Raft address of this node is localhost:{node.raft}, but its cluster has")
    node.flags += join
    node.start().wait_ready()
    assert one.members()[node.name]["addr"] == f"localhost:{node.raft}"


# ---- reference/cluster.md, "Creating a cluster of several nodes": -bootstrap-expect
# --------------------------------------------------------------------------------


@pytest.mark.quick
def test_expect_three(cluster):
    """D3.6 D3.7: any order, one cluster; killed and started again with the same flags; a fourth joins"""
    nodes = cluster.expecting(4, expect=3)
    for n in reversed(nodes[:3]):
        n.start()
        time.sleep(0.3)
    for n in nodes[:3]:
        n.wait_ready()
    for n in nodes[:3]:
        assert "failed to" not in n.log(), f"waiting for the others is no failure: {n.tail()}"
    seen = wait_members(nodes[:3], 3)
    assert all(m["voter"] for m in seen.values()), f"all vote: {seen}"
    nodes[1].execute("CREATE TABLE t (n INTEGER)")
    nodes[1].execute("INSERT INTO t VALUES (1)")
    for n in nodes[:3]:
        n.kill()
    start_all(nodes[:3])
    assert nodes[0].rows("SELECT n FROM t", "linearizable") == [[1]], "data survived"
    nodes[3].start().wait_ready()
    wait_members(nodes, 4)
    wait_equal(nodes)


def test_expect_by_urls(cluster):
    """D12.2"""
    nodes = cluster.expecting(3, url=True)
    start_all(nodes)
    wait_members(nodes, 3)


def test_expect_five(cluster):
    """D3.8: at once"""
    nodes = cluster.expecting(5)
    start_all(nodes)
    wait_members(nodes, 5)


def test_expect_three_of_four_at_once(cluster):
    """More nodes than are expected, all at the same moment: one cluster all the same"""
    nodes = cluster.expecting(4, expect=3)
    start_all(nodes)
    wait_members(nodes, 4)


def test_expect_survives_a_crash(cluster):
    """One of three nodes announces itself and crashes before the set is complete: another node replaces it"""
    nodes = cluster.expecting(4, expect=3)
    nodes[0].start()
    nodes[3].start()
    eventually(lambda: nodes[0].counter("cluster.num_notify_req") >= 2, "two have announced themselves")
    nodes[3].kill()
    for n in nodes[1:3]:
        n.start()
    for n in nodes[:3]:
        n.wait_ready()
    wait_members(nodes[:3], 3)


def test_expect_gives_up(cluster):
    """D3.14"""
    nodes = cluster.expecting(3, more=["-bootstrap-expect-timeout", "3s"])
    nodes[0].start()
    seconds = nodes[0].exits_with(1, "clustering failure: boot timeout", 10)
    assert seconds > 2.5
    assert in_time(seconds, 6), f"{seconds:.1f} s"


def tls_flags(certificates, name):
    """Each name gets its own CA."""
    authority = certificates.make(f"{name}-ca")
    certificate, key = certificates.make(name, authority)
    return ["-node-cert", certificate, "-node-key", key, "-node-ca-cert", authority[0]]


@pytest.mark.parametrize("mismatch", ["secret", "certificate"])
def test_refused_nodes_create_no_second_cluster(cluster, mismatch):
    """The new nodes do not learn that the first address is a member of a cluster. They also wait while it restarts."""
    if mismatch == "secret":
        of_member, of_added = cluster.secret(), []
    else:
        certificates = Certificates(cluster.root)
        of_member, of_added = tls_flags(certificates, "member"), tls_flags(certificates, "added")
    member = cluster.start(flags=of_member)
    added = [cluster.node(name) for name in ("added1", "added2")]
    addresses = ",".join(f"localhost:{node.raft}" for node in [member, *added])
    for node in added:
        node.flags = [*of_added, "-bootstrap-expect=2", "-bootstrap-expect-timeout=5s", "-join", addresses]
        node.start()
    for node in added:
        eventually(lambda node=node: "creating no cluster" in node.log(), node.tail)
    member.kill()
    for node in added:
        node.exits_with(1, "clustering failure: boot timeout", 20)


def test_signal_ends_a_bootstrap(cluster):
    nodes = cluster.expecting(3)
    nodes[0].start()
    eventually(lambda: nodes[0].request("GET", "/readyz?noleader").status == 200, "the API is up")
    time.sleep(0.5)
    nodes[0].process.send_signal(signal.SIGTERM)
    seconds = nodes[0].exits_with(1, "clustering failure: boot canceled", 5)
    assert in_time(seconds, 3), f"{seconds:.1f} s until a signal ended it"


def test_expect_alone_means_nothing(cluster):
    """docs/reference/flags.md: without -join and -disco-mode the node bootstraps alone"""
    node = cluster.start("1", flags=["-bootstrap-expect", "3"])
    assert len(node.members()) == 1, "alone"


# ---- credentials ------------------------------------------------------------------------------------------------

USERS = [{"username": "bob", "password": "secret1", "perms": ["all"]},
         {"username": "hashed", "password": "$2b$10$/gmb7BVUPWtpEuojlz9FhuK3iIzDccmzuD2ij6Q5LUJ6i1Nmimqui", "perms": ["all"]},
         {"username": "replica", "password": "secret2", "perms": ["join-read-only"]},
         {"username": "*", "perms": ["status", "ready", "query", "execute"]}]


def test_joins_with_credentials(cluster):
    """D3.16 D12.5"""
    users = cluster.write_json("users.json", USERS)
    one = cluster.start("1", flags=["-auth", users])
    join = ["-auth", users, "-join", f"localhost:{one.raft}", "-join-attempts", "1"]
    anonymous = cluster.node("nobody", flags=join).start()
    anonymous.exits_with(1, "unauthorized (did you forget to set -join-as?)", 10)
    unknown_user = cluster.node("stranger", flags=join + ["-join-as", "nobody"]).start()
    unknown_user.exits_with(1, "user nobody of -join-as is not in the credentials file", 10)
    hashed = cluster.node("hashed", flags=join + ["-join-as", "hashed"]).start()
    hashed.exits_with(1, "the password of user hashed is a hash, so this node cannot join", 10)
    voter = cluster.node("voter", flags=join + ["-join-as", "replica"]).start()
    voter.exits_with(1, "unauthorized", 10)
    assert len(one.members()) == 1, f"no node has joined: {one.members()}"
    bob = cluster.start("bob", flags=["-auth", users, "-join-as", "bob", "-join", f"http://localhost:{one.http}"])
    replica = cluster.start("replica", flags=join + ["-join-as", "replica", "-raft-non-voter"])
    seen = wait_members([one, bob, replica], 3)
    assert seen["bob"]["voter"], seen
    assert not seen["replica"]["voter"], seen


def test_expect_with_credentials(cluster):
    users = cluster.write_json("users.json", USERS)
    nodes = cluster.expecting(3, more=["-auth", users, "-join-as", "bob"])
    start_all(nodes)
    wait_members(nodes, 3)
