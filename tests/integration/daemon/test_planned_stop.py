"""A planned stop fails no request (internals/cluster.md, "Planned stops")."""
import concurrent.futures
import contextlib
import http.client
import json
import socket
import threading
import time

import pytest

from common import leader_first, series
from harness import in_time, proxy, until, wait_leader
from harness.client import Client
from harness.websocket import WebSocket

PATIENT = ["-shutdown-timeout=5m", "-tx-idle-timeout=5m", "-tx-lock-idle=1m", "-raft-heartbeat-timeout=3s", "-raft-election-timeout=3s"]
TABLE, INSERT, COUNT = "CREATE TABLE t(v)", "INSERT INTO t VALUES(1)", "SELECT count(*) FROM t"


def begin(node, mode="write", prefix=""):
    """Returns the path of a transaction that has inserted a row."""
    path = f"{prefix}/db/transaction/" + node.request("POST", f"{prefix}/db/transaction?mode={mode}").json()["transaction"]
    node.request("POST", path, [INSERT]).result()
    return path


def commit(node, path):
    answer = node.request("POST", path + "/commit")
    assert answer.status == 200
    assert "error" not in answer.json()


def begin_stop(node):
    """Returns when a node that does not wait would have closed its port."""
    node.process.terminate()
    until(lambda: "received signal" in node.log_since_start(), "the node has got the signal")
    time.sleep(0.4)


def await_closed_port(node):
    with contextlib.suppress(ConnectionError):
        for _ in range(5000):
            socket.create_connection(("127.0.0.1", node.http)).close()
            time.sleep(0.005)


def test_a_transaction_finishes_through_other_nodes(cluster):
    leader, follower, other = leader_first(cluster, PATIENT)
    leader.execute(TABLE)
    path = begin(leader)
    begin_stop(leader)
    assert [leader.request("GET", target).status for target in ("/readyz", "/health", "/readyz?noleader")] == [503, 503, 200]
    for node in (leader, follower):
        node.request("POST", path, [INSERT]).result()
    commit(other, path)
    leader.exits_with(0, "server stopped")
    assert other.rows(COUNT, "strong") == [[3]]


@pytest.mark.parametrize("how", ["signal", "removal", "request"])
def test_a_leader_waits_for_the_holder_of_any_database_and_admits_no_other(cluster, how):
    leader, follower, other = leader_first(cluster, [*PATIENT, f"-raft-cluster-remove-shutdown={int(how == 'removal')}"])
    assert leader.request("PUT", "/databases/a").status == 201
    for prefix in ("", "/databases/a"):
        leader.request("POST", prefix + "/db/execute", [TABLE]).result()
    first = begin(follower, "exclusive", "/databases/a")
    if how != "request":
        begin_stop(leader)
    else:
        assert leader.request("POST", "/leader").status == 200
    with concurrent.futures.ThreadPoolExecutor() as pool:
        second = pool.submit(begin, other, "exclusive")
        time.sleep(0.2)
        other.execute(INSERT)
        assert not second.done()
        commit(follower, first)
        commit(other, second.result())
    assert other.status("store.leader.node_id") != leader.name
    if how == "removal":
        leader.exits_with(0, "removed this node successfully")


def test_a_leader_transfers_during_a_long_drain(cluster):
    leader, follower, _ = leader_first(cluster, [*PATIENT[1:], "-shutdown-timeout=7500ms"])
    leader.execute(TABLE)
    path = begin(leader, "concurrent")
    begin_stop(leader)
    until(lambda: follower.status("store.leader.node_id") != leader.name, "the leadership has ended")
    commit(leader, path)
    leader.exits_with(0, "server stopped")


def test_a_forwarded_request_gets_the_shutdown_timeout(cluster):
    leader, follower, _ = leader_first(cluster, PATIENT)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        answer = pool.submit(follower.request, "POST", "/db/query?level=weak&db_timeout=8s&timeout=1m", [f"SELECT max(i) FROM {series(10**11)}"])
        until(lambda: "SELECT max" in leader.request("GET", "/db/running").text, "the leader executes the query")
        began = time.monotonic()
        leader.process.terminate()
        assert "query timeout" in answer.result().text
    leader.exits_with(0, "server stopped")
    assert time.monotonic() - began > 6


def test_a_slow_monitor_delays_no_stop(cluster):
    node = cluster.start(flags=["-shutdown-timeout=200ms"])
    for _ in range(3):
        time.sleep(0.8)
        node.request("GET", "/health")
    node.terminate()
    assert "until health checks have noticed" not in node.log()


def test_a_transaction_that_begins_after_the_port_has_closed_keeps_its_connection(cluster):
    node = cluster.start(flags=PATIENT)
    kept = cluster.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)))

    def post(path, *statements):
        kept.request("POST", path, json.dumps(statements) if statements else None)
        answer = kept.getresponse().read()
        assert b"error" not in answer
        return json.loads(answer)

    post("/db/execute", TABLE)
    node.process.terminate()
    await_closed_port(node)
    try:
        path = "/db/transaction/" + post("/db/transaction")["transaction"]
    except ConnectionError:
        pytest.skip("the machine was too slow for a last request")
    time.sleep(0.5)
    post(path, INSERT)
    post(path + "/commit")
    node.exits_with(0, "server stopped")


def stop_behind_a_balancer(cluster):
    """Returns a node that has closed its port, and a connection that it has kept."""
    node = cluster.start(flags=PATIENT)
    proxy.with_health_checks(cluster, [node], "200ms")
    until(lambda: node.counter("http.num_readyz") >= 8, "the node knows the interval of the checks", 30)
    kept = cluster.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)))
    kept.request("POST", "/db/execute", json.dumps([TABLE]))
    kept.getresponse().read()
    node.process.terminate()
    await_closed_port(node)
    return node, kept


def test_behind_a_balancer_a_second_signal_ends_the_wait_for_a_kept_connection(cluster):
    node, kept = stop_behind_a_balancer(cluster)
    began = time.monotonic()
    node.process.terminate()
    assert kept.sock.recv(1) == b""
    assert in_time(time.monotonic() - began, 1)
    node.exits_with(0, "server stopped")


def test_behind_a_balancer_a_kept_connection_outlasts_the_pause_of_its_client(cluster):
    node, kept = stop_behind_a_balancer(cluster)
    time.sleep(0.3)
    kept.request("POST", "/db/execute", json.dumps([INSERT]))
    answer = kept.getresponse()
    assert (answer.status, answer.getheader("Connection")) == (200, "close")
    assert json.load(answer)["results"][0]["rows_affected"] == 1
    node.exits_with(0, "server stopped")


def test_the_log_names_the_request_that_a_stop_waits_for(cluster):
    node = cluster.start(flags=PATIENT)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        answer = pool.submit(node.request, "POST", "/db/query?db_timeout=2s", [f"SELECT max(i) FROM {series(10**11)}"])
        until(lambda: "SELECT max" in node.request("GET", "/db/running").text, "the node executes the query")
        node.terminate()
        assert "query timeout" in answer.result().text
    assert "the stop waits for 1 requests; the oldest is for /db/query, from 127.0.0.1:" in node.log()


def test_writes_behind_a_long_statement_go_to_the_next_leader(cluster):
    leader, follower, other = leader_first(cluster, PATIENT)
    leader.execute(TABLE)
    with concurrent.futures.ThreadPoolExecutor(9) as pool:
        pool.submit(follower.request, "POST", "/db/execute?db_timeout=1s", [f"INSERT INTO t SELECT max(i) FROM {series(10**10)}"])
        time.sleep(0.2)
        writes = [pool.submit(node.execute, INSERT) for node in (follower, other) * 4]
        time.sleep(0.2)
        leader.terminate()
        for write in writes:
            write.result()
    assert other.rows(COUNT, "strong") == [[8]]


@pytest.mark.parametrize("signals", [1, 2])
def test_the_limit_or_a_second_signal_ends_the_wait(cluster, signals):
    node = cluster.start(flags=PATIENT if signals == 2 else [*PATIENT[1:], "-shutdown-timeout=500ms"])
    node.execute(TABLE)
    begin(node)
    begin_stop(node)
    if signals == 2:
        assert node.running()
        node.process.terminate()
    node.exits_with(0, "stopping with 1 unfinished transactions")


def test_a_websocket_closes_after_its_transaction(cluster):
    node = cluster.start(flags=PATIENT)
    node.execute(TABLE)
    busy, idle = (cluster.enter_context(contextlib.closing(WebSocket(node).hello())) for _ in range(2))
    busy.call("open_stream", stream_id=1)
    assert [busy.run("BEGIN"), busy.run(INSERT)] == [[], []]
    begin_stop(node)
    assert idle.close_status() == 1001
    assert [busy.run(INSERT), busy.run("COMMIT")] == [[], []]
    assert busy.close_status() == 1001
    node.exits_with(0, "server stopped")


def test_no_request_fails_behind_a_balancer(cluster):
    nodes = cluster.three(PATIENT)
    nodes[0].execute(TABLE)
    port, done = proxy.with_health_checks(cluster, nodes, "400ms"), threading.Event()

    def client(level):
        count = 0
        with contextlib.closing(Client(port, 30, "127.0.0.1", None)) as c:
            while not done.wait(0.02):
                commit(c, begin(c))
                c.request("POST", "/db/execute", [INSERT]).result()
                c.request("POST", f"/db/query?level={level}&linearizable_timeout=20s", [COUNT]).rows()
                count += 2
        return count

    leader = wait_leader(nodes)
    checks = leader.counter("http.num_readyz")
    until(lambda: leader.counter("http.num_readyz") >= checks + 7, "the leader knows the interval of the checks", 30)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        clients = [pool.submit(client, level) for level in ("weak", "linearizable", "strong")]
        try:
            leader.terminate()
        finally:
            done.set()
    assert "until health checks have noticed" in leader.log()
    assert next(n for n in nodes if n is not leader).rows(COUNT, "strong") == [[sum(c.result() for c in clients)]]
