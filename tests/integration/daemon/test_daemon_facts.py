"""Tests the facts of daemon.md that no other test covers: flags in /status, timeouts, permissions, monitoring, databases in
memory and on disk. tests/compat/test_facts.py prints where each fact is checked."""
import contextlib
import http.client
import os
import shutil
import time

import pytest

from common import request_as
from harness import NETWORK_ERRORS, eventually, in_time, leader_of, wait_equal, wait_leader, wait_members

# ---- flags that /status shows ------------------------------------------------------------------------------


@pytest.mark.quick
def test_flags_are_shown(cluster):
    """D1.16 D6.4 D6.5"""
    node = cluster.start("plain")
    store = node.status("store")
    assert store["trailing_logs"] == 10240, f"D6.4: {store['trailing_logs']}"
    shown = {k: store[k] for k in ("apply_timeout", "heartbeat_timeout", "election_timeout", "commit_timeout", "snapshot_interval",
                                   "reap_timeout", "reap_read_only_timeout")}
    assert shown == {"apply_timeout": "10s", "heartbeat_timeout": "1s", "election_timeout": "1s", "commit_timeout": "50ms",
                     "snapshot_interval": "10s", "reap_timeout": "0s", "reap_read_only_timeout": "0s"}, f"D6.5: {shown}"
    node.terminate()
    node = cluster.start("given", flags=["-write-queue-capacity=7", "-write-queue-batch-size", "3", "-write-queue-timeout=1m30s",
                                         "-db-max-ro-conns=9", "-raft-snap=100", "-raft-heartbeat-timeout=2s", "-raft-election-timeout=2500ms",
                                         "-raft-apply-timeout=7s", "-raft-reap-node-timeout=90m", "-raft-reap-read-only-node-timeout=36h",
                                         "-raft-commit-timeout=70ms", "-raft-snap-int=1m5s"])
    queue, store = node.status("http.queue._default"), node.status("store")
    assert (queue["max_size"], queue["batch_size"], queue["timeout"]) == (7, 3, "1m30s"), f"D1.16: {queue}"
    ro = store["sqlite3"]["conn_pool_stats"]["ro"]
    assert ro["max_open_connections"] == 9, f"D1.16: {ro}"
    assert store["trailing_logs"] == 125, f"D6.4: {store['trailing_logs']}"
    shown = [store[k] for k in ("apply_timeout", "heartbeat_timeout", "election_timeout", "commit_timeout", "snapshot_interval",
                                "reap_timeout", "reap_read_only_timeout")]
    assert shown == ["7s", "2s", "2.5s", "70ms", "1m5s", "1h30m0s", "36h0m0s"], f"D6.5: {shown}"


def test_what_a_first_start_creates(cluster):
    """D1.13"""
    node = cluster.start("1", flags=["-on-disk"])
    have = set(os.listdir(node.folder))
    assert {"db.sqlite", "raft"} <= have, have
    assert os.path.isdir(os.path.join(node.folder, "raft")), have
    assert os.stat(node.folder).st_mode & 0o777 == 0o700, "the folder's mode"


def test_raft_log_level(cluster):
    """docs/reference/flags.md: which lines of Raft's are logged; any case, and what is no level is INFO"""
    marks = ("[ERROR]", "[WARN]", "[INFO]", "[DEBUG]", "[TRACE]")
    for level, wanted in [("OFF", ()), ("error", ()), ("WARN", marks[1:2]), (None, marks[1:2]), ("Info", marks[1:3]), ("nonsense", marks[1:3]),
                          ("DEBUG", marks[1:4]), ("trace", marks[1:])]:
        flags = ["-raft-log-level", level] if level else []
        one = cluster.start(f"{level}1", flags=flags)
        two = cluster.start(f"{level}2", flags=["-join", f"localhost:{one.raft}"])
        one.execute("CREATE TABLE t(n)")
        two.kill()
        eventually(lambda: one.status("store.raft.state") != "Leader", "it leads no more")
        printed = [line for line in one.log().splitlines() if line.startswith("[raft] ")]
        seen = tuple(m for m in marks if any(f" {m} " in line or f" {m}  " in line for line in printed))
        assert seen == tuple(wanted), f"{level}: {seen}, not {wanted}:\n" + "\n".join(printed[:20])
        assert ("entering leader state: leader=\"Node at localhost" in one.log()) == ("[INFO]" in wanted), level
        assert "[DEBUG]" not in wanted or any("connection made: " in line and "protocol=12" in line for line in printed), f"{level}: {printed}"
        one.kill()


# ---- timeouts, seen from outside -----------------------------------------------------------------------------

def write(node, limit_s=1.0):
    """Was a write acknowledged?"""
    try:
        answer = node.request("POST", "/db/execute", ["INSERT INTO t VALUES(1)"], limit_s)
        return answer.status == 200 and b"rows_affected" in answer.body
    except NETWORK_ERRORS:
        return False


def failover_s(nodes):
    """Seconds from a pause of the leader to the next leader. A crash would be detected at once."""
    leader = wait_leader(nodes)
    rest = [n for n in nodes if n is not leader]
    leader.pause()
    began = time.monotonic()
    eventually(lambda: leader_of(rest), "another leader")
    seconds = time.monotonic() - began
    leader.resume()
    return seconds


def test_failover_time_follows_timeouts(cluster):
    """D6.2"""
    nodes = cluster.three_by_join()
    seconds = failover_s(nodes)
    assert seconds > 0.9
    assert in_time(seconds, 4), f"at defaults {seconds:.1f} s"
    for n in nodes:
        n.terminate()
        n.flags = ["-raft-heartbeat-timeout=5s", "-raft-election-timeout=5s"]
    for n in nodes:
        n.start()
    for n in nodes:
        n.wait_ready(60)
    seconds = failover_s(nodes)
    assert seconds > 4.5
    assert in_time(seconds, 15), f"at 5 s {seconds:.1f} s"


def test_leader_without_quorum_steps_down(cluster):
    """D6.3 D11.7: both followers stop; the leader steps down within its lease, reports no leader, and accepts no writes"""
    nodes = cluster.three_by_join()
    nodes[0].execute("CREATE TABLE t(n)")
    leader = wait_leader(nodes)
    for n in nodes:
        if n is not leader:
            n.pause()
    began = time.monotonic()
    eventually(lambda: leader.status("store.raft.state") != "Leader", "D6.3: it leads no more")
    assert in_time(time.monotonic() - began, 2.5), f"D6.3: {time.monotonic() - began:.1f} s"
    assert leader.status("store.raft.state") in ("Follower", "Candidate"), "D6.3: the state"
    assert not write(leader, 3), "D6.3: a write without a quorum"
    assert leader.status("store.leader") == {"node_id": "", "addr": ""}, f"D11.7: {leader.status('store.leader')}"
    answer = leader.request("GET", "/readyz")
    assert answer.status == 503, f"D11.7: {answer.body}"
    assert answer.body == b"[+]node ok\n[+]leader does not exist", f"D11.7: {answer.body}"
    for n in nodes:
        n.resume()


def test_a_restarted_leader_is_asked_at_once(cluster):
    """D3.22: no connection here is stale, so none has to be forced"""
    one = cluster.start("1")
    two = cluster.start("2", flags=["-join", f"localhost:{one.raft}", "-raft-non-voter"])
    one.execute("CREATE TABLE t(n)")
    assert write(two, 10), "a forwarded write"
    for kill in (one.kill, one.terminate):
        kill()
        one.start().wait_ready()
        eventually(lambda: two.status("store.leader")["node_id"] == "1", "the replica follows it again")
        assert write(two, 10), "the first write after the restart failed"
    forced = two.counter("cluster.num_client_force_new_conn")
    assert forced == 0, f"{forced} connections were forced"
    one.kill()
    answer = two.request("POST", "/db/query?level=weak&retries=2&timeout=2s", ["SELECT 1"], 20)
    assert b"results" not in answer.body or b"error" in answer.body, f"there is no leader: {answer.body}"
    forced = two.counter("cluster.num_client_force_new_conn")
    assert forced <= 1, f"one request, {forced} last attempts"


# ---- credentials ---------------------------------------------------------------------------------------------

@pytest.mark.quick
def test_permissions(cluster):
    """D9.1 D9.2 D9.3"""
    node = cluster.node("1", flags=cluster.credentials("users.json",
                                                       {"username": "bob", "password": "secret", "perms": ["all"]},
                                                       {"username": "writer", "password": "w", "perms": ["execute"]},
                                                       {"username": "both", "password": "b", "perms": ["execute", "query"]},
                                                       {"username": "*", "perms": ["status", "ready"]})).start()
    eventually(lambda: request_as(node, "GET", "/readyz").status == 200, "ready")

    def answer(user, method, path, body=None):
        return request_as(node, method, path, user, body).status

    query, request = ("GET", "/db/query?q=SELECT+1"), ("POST", "/db/request", '["SELECT 1"]')
    assert answer(None, *query) == 401, "D9.1"
    assert answer("bob:secret", *query) == 200, "D9.1"
    assert answer("bob:wrong", *query) == 401, "D9.1"
    connection = http.client.HTTPConnection("localhost", node.http, timeout=10)
    connection.request("GET", "/db/query?q=SELECT+1")
    assert connection.getresponse().getheader("WWW-Authenticate") == 'Basic realm="rqlite"', "D9.1: the header"
    connection.close()
    assert answer(None, "GET", "/status") == 200, "D9.2"
    assert answer(None, *query) == 401, "D9.2"
    assert answer("writer:w", *request) == 401, "D9.3"
    assert answer("both:b", *request) == 200, "D9.3"


# ---- monitoring ----------------------------------------------------------------------------------------------

@pytest.mark.quick
def test_monitoring_of_one(cluster):
    """D11.2 D11.3 D11.4 D11.5 D11.13 D11.14"""
    node = cluster.start("1", flags=["-http-allow-origin", "https://example.com"])
    whole = node.request("GET", "/debug/vars").json()
    assert "cmdline" in whole, "D11.2"
    assert list(node.request("GET", "/debug/vars?key=http").json()) == ["http"], "D11.2"
    assert node.status("store.raft.state") == "Leader", "D11.3"
    assert node.status("no.such.key") == {}, "D11.3"
    raft = node.status("store.raft")
    numbers = ("term", "last_log_index", "last_log_term", "commit_index", "applied_index", "fsm_pending", "last_snapshot_index",
               "last_snapshot_term", "protocol_version", "num_peers", "latest_configuration_index", "log_size")
    assert all(type(raft[k]) is int for k in numbers), f"D11.4: {raft}"
    assert node.request("GET", "/readyz?noleader").body == b"[+]node ok", "D11.5"
    connection = http.client.HTTPConnection("localhost", node.http, timeout=10)
    connection.request("GET", "/readyz")
    answer = connection.getresponse()
    assert answer.getheader("Access-Control-Allow-Origin") == "https://example.com", "D11.14"
    printed = cluster.run("-version")[2]
    connection.close()
    assert printed.split()[1] == node.status("build.release") == node.members()["1"]["version"], "D11.13"
    assert answer.getheader("X-RQLITE-VERSION") == node.status("build.version"), "D11.13"
    assert f"compatible with rqlite {node.status('build.version')}\n" in printed, "D11.13"


@pytest.mark.quick
def test_monitoring_of_three(cluster):
    """D11.6 D11.8 D11.9 D11.11"""
    nodes = cluster.three_by_join()
    leader = wait_leader(nodes)
    follower, third = [n for n in nodes if n is not leader]
    answer = follower.request("GET", "/readyz?sync&timeout=5s")
    assert answer.status == 200, f"D11.6: {answer.body}"
    assert b"[+]sync ok" in answer.body, f"D11.6: {answer.body}"
    here, there = (n.request("GET", "/leader").json() for n in (leader, follower))
    assert (here["addr"], here["api_addr"]) == (there["addr"], there["api_addr"]), f"D11.9: {here} {there}"
    listed = follower.request("GET", "/nodes?ver=2").json()
    assert list(listed) == ["nodes"], f"D11.11: {listed}"
    assert [n["id"] for n in listed["nodes"]] == ["1", "2", "3"], f"D11.11: {listed}"
    third.kill()
    seen = leader.members()
    assert seen[third.name]["reachable"] is False, f"D11.8: {seen}"
    assert seen[third.name]["error"], f"D11.8: {seen}"
    assert all(m["time"] > 0 for name, m in seen.items() if name != third.name), f"D11.8: {seen}"


def test_a_store_that_is_not_open_yet(cluster):
    """D11.10: a log so long that its replay can be watched"""
    node = cluster.start("1", flags=["-raft-snap=1000000", "-raft-snap-wal-size=0"])
    node.execute("CREATE TABLE t(v)")
    for _ in range(40):
        node.request("POST", "/db/execute?transaction", [["INSERT INTO t WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM s "
                                                          "WHERE i < 20000) SELECT randomblob(20) FROM s"]], 60)
    node.kill()
    node.start()
    seen = set()
    end = time.monotonic() + 60
    while not node.ready():
        assert time.monotonic() < end, "it does not open"
        with contextlib.suppress(OSError):
            seen.add((node.request("GET", "/nodes").status, node.request("GET", "/status").status))
    assert (503, 200) in seen, f"D11.10: {seen}"
    assert all(s == 200 for _, s in seen), f"D11.10: /status always answers: {seen}"


# ---- in memory, on disk ----------------------------------------------------------------------------------------

@pytest.mark.quick
def test_database_on_disk(cluster):
    """D12.6 D12.7"""
    node = cluster.start("1", flags=["-on-disk"])
    assert os.path.exists(os.path.join(node.folder, "db.sqlite")), "D12.6"
    path = os.path.join(cluster.root, "ram", "n2", "db.sqlite")
    node = cluster.start("2", flags=["-on-disk", "-on-disk-startup", "-on-disk-path", path])
    node.execute("CREATE TABLE t(n)")
    node.execute("INSERT INTO t VALUES(1)")
    assert os.path.exists(path), "D12.7: the file is where it was wanted"
    node.kill()
    shutil.rmtree(os.path.dirname(path))
    node.start().wait_ready()
    assert os.path.exists(path), "D12.7: rebuilt"
    assert node.rows("SELECT n FROM t") == [[1]], "D12.7: rebuilt"


@pytest.mark.quick
def test_mixed_modes(cluster):
    """D12.9"""
    one = cluster.start("1")
    rest = [cluster.start(str(i), flags=["-on-disk", "-join", f"localhost:{one.raft}"]) for i in (2, 3)]
    one.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v, w DEFAULT (random()))")
    for i in range(30):
        [one, *rest][i % 3].execute("INSERT INTO t(v) VALUES(?)", f"v{i}")
    wait_equal([one, *rest])
    rest[0].kill()
    one.execute("UPDATE t SET v = v || 'x' WHERE id % 2")
    rest[0].start().wait_ready()
    wait_equal([one, *rest])
    assert one.status("store.sqlite3.path") == ":memory:", "modes"
    assert rest[0].status("store.sqlite3.path").endswith("db.sqlite"), "modes"


# ---- DNS changes -----------------------------------------------------------------------------------------------

@pytest.mark.root
def test_name_with_new_address(cluster):
    """D10.6: after a member's name resolves to a new address, the other nodes reach it without a restart"""
    hosts = os.path.join(cluster.root, "hosts")

    def point(address):
        with open(hosts, "w", encoding="ascii") as f:  # in place: it is mounted
            f.write(f"127.0.0.1 localhost\n{address} moving\n")

    point("127.0.0.2")
    own = ["unshare", "-m", "sh", "-c", f'mount --bind {hosts} /etc/hosts && exec "$0" "$@"']
    one = cluster.start("1", wrapper=own)
    two = cluster.node("2", wrapper=own)
    two.flags = ["-join", f"localhost:{one.raft}", "-raft-addr", f"moving:{two.raft}"]
    two.start().wait_ready()
    three = cluster.start("3", flags=["-join", f"localhost:{one.raft}"], wrapper=own)
    one.execute("CREATE TABLE t(n)")
    two.terminate()
    point("127.0.0.3")
    two.flags = ["-raft-addr", f"moving:{two.raft}"]
    two.start().wait_ready()
    seen = wait_members([one, two, three], 3)
    assert seen["2"]["addr"] == f"moving:{two.raft}", seen
    wait_equal([one, two, three])
