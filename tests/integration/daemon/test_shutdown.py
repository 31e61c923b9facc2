"""Tests shutdown and start of real processes: SIGTERM under load, a directory in use, restarts."""
import json
import signal
import socket
import time

from common import BOTH_MODES
from harness import Writers, in_time, wait_equal, wait_leader

STOP_LIMIT_S = 3.0  # whatever clients do, except
TRANSFER_LIMIT_S = 0.9  # less than any timeout of Raft's
STALL_LIMIT_S = 8.0  # when one does not read its answer: it is given 5 s for that


def idle_connections(node):
    """Opens four connections: unused, within a request head, within a body, and after a response."""
    sockets = [socket.create_connection(("127.0.0.1", node.http), 5) for _ in range(4)]
    sockets[1].sendall(b"GET /readyz HT")
    sockets[2].sendall(b"POST /db/execute HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n[")
    sockets[3].sendall(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n")
    sockets[3].recv(4096)
    return sockets


def stalled_connection(node):
    """Asks for more than the kernel buffers and does not read it."""
    query = json.dumps(["SELECT hex(zeroblob(8000000))"]).encode()
    s = socket.create_connection(("127.0.0.1", node.http), 5)
    s.sendall(b"POST /db/query HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % len(query) + query)
    return s


def stop(node, limit_s=STOP_LIMIT_S):
    spent_s = node.terminate()
    assert node.process.returncode == 0, f"node {node.name} ended with {node.process.returncode}\n{node.tail()}"
    assert in_time(spent_s, limit_s), f"node {node.name} took {spent_s:.1f} s to stop"
    return spent_s


def numbers(node):
    return {row[0] for row in node.rows("SELECT number FROM t")}


@BOTH_MODES
def test_stop_while_busy(cluster, flags):
    """Acknowledged writes survive SIGTERM under load and a restart. No client blocks the shutdown."""
    node = cluster.start("busy", flags=flags)
    node.execute("CREATE TABLE t (number INTEGER)")
    load, idle = Writers([node], count=8), idle_connections(node)
    time.sleep(1)
    spent_s = stop(node)
    acknowledged = set(load.stop())
    for s in idle:
        s.close()
    assert len(acknowledged) > 10, "the load did not load"
    node.start().wait_ready()
    lost = acknowledged - numbers(node)
    assert not lost, f"{len(lost)} acknowledged writes are missing after the restart"
    with stalled_connection(node):
        time.sleep(0.5)
        stalled_s = stop(node, STALL_LIMIT_S)
    print(f"stopped after {spent_s:.2f} s, {len(acknowledged)} writes acknowledged; {stalled_s:.2f} s with one that does not read")


@BOTH_MODES
def test_killed_while_busy(cluster, flags):
    node = cluster.start("killed", flags=flags)
    node.execute("CREATE TABLE t (number INTEGER)")
    acknowledged = set()
    for _ in range(3):
        load = Writers([node], count=8)
        time.sleep(0.3)
        node.kill()
        acknowledged |= set(load.stop())
        node.start().wait_ready()
        lost = acknowledged - numbers(node)
        assert not lost, f"{len(lost)} acknowledged writes are missing after kill -9"
        node.execute("DELETE FROM t")
        acknowledged.clear()
    stop(node)


@BOTH_MODES
def test_directory_in_use(cluster, flags):
    """A second process on the same directory is refused and does not disturb the first."""
    first = cluster.start("folder", flags=flags)
    first.execute("CREATE TABLE t (number INTEGER)")
    second = cluster.node(first.name, flags=flags)
    second.log_path += ".second"
    second.start()
    assert second.process.wait(20) == 1, f"the second process ended with {second.process.returncode}\n{second.tail()}"
    first.execute("INSERT INTO t(number) VALUES(1)")
    stop(first)
    first.start().wait_ready()
    assert numbers(first) == {1}, "the first process lost its write"
    stop(first)


@BOTH_MODES
def test_signal_at_start(cluster, flags):
    """SIGTERM at any moment of a start ends it; the next start works."""
    node = cluster.node("early", flags=flags)
    for i in range(10):
        node.start()
        time.sleep(0.003 * i)
        node.process.send_signal(signal.SIGINT if i % 2 else signal.SIGTERM)
        status = node.process.wait(20)
        assert status in (0, 1, -signal.SIGTERM, -signal.SIGINT), f"ended with {status}\n{node.tail()}"
    node.start().wait_ready()
    stop(node)


@BOTH_MODES
def test_all_at_once(cluster, flags):
    """A whole cluster is terminated, then killed, at once; it comes back by itself with the same content."""
    nodes = cluster.three(flags=flags)
    nodes[2].execute("CREATE TABLE t (number INTEGER)")
    for i in range(20):
        nodes[i % 3].execute("INSERT INTO t(number) VALUES(?)", i)
    before = wait_equal(nodes)
    back_s = []
    for how in (signal.SIGTERM, signal.SIGKILL):
        for node in nodes:
            node.process.send_signal(how)
        for node in nodes:
            status = node.process.wait(20)
            assert how == signal.SIGKILL or status == 0, f"node {node.name} ended with {status}\n{node.tail()}"
        for node in nodes:
            node.start()
        begun = time.monotonic()
        for node in nodes:
            node.wait_ready()
        back_s.append(time.monotonic() - begun)
        assert wait_equal(nodes) == before, "the content changed"
    nodes[1].execute("INSERT INTO t(number) VALUES(20)")
    wait_leader(nodes)
    assert len(wait_equal(nodes)[1]["t"]) == 21, "a row is missing"
    for node in nodes:
        stop(node)
    print(f"all ready {back_s[0]:.2f} s after SIGTERM, {back_s[1]:.2f} s after kill -9")


@BOTH_MODES
def test_leadership_transfer(cluster, flags):
    """A leader transfers leadership at once, on request or at shutdown. No node waits for a timeout."""
    nodes = cluster.three(flags=flags, prefix="over")
    leader = wait_leader(nodes)
    begun = time.monotonic()
    status = leader.request("POST", "/leader?wait").status
    asked_s = time.monotonic() - begun
    assert status == 200, f"POST /leader?wait: {status}"
    assert in_time(asked_s, TRANSFER_LIMIT_S), f"handing over took {asked_s:.2f} s"
    leader = wait_leader(nodes)
    spent_s = stop(leader, TRANSFER_LIMIT_S)
    rest = [n for n in nodes if n is not leader]
    begun = time.monotonic()
    wait_leader(rest)
    assert in_time(time.monotonic() - begun, TRANSFER_LIMIT_S), "no leader after the old one handed over"
    for node in rest:
        stop(node)
    print(f"{asked_s:.3f} s when asked, {spent_s:.3f} s when stopped")
