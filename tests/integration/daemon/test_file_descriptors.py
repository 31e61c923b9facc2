"""Programs that have few file descriptors left, or more than select() can handle."""
import contextlib
import glob
import json
import os
import re
import socket
import time

import pytest

from common import output_of
from harness import ROOT, program, until
from harness.discovery import Resolver
from integration.databases.test_databases_access import ENDLESS, running, sql, unread


def idle_connections(node, count):
    """Sockets without a request; those that the node refused are among them."""
    sockets = []
    for _ in range(count):
        with contextlib.suppress(OSError):
            sockets.append(socket.create_connection(("localhost", node.http), timeout=5))
    return sockets


def test_idle_clients_leave_descriptors_for_snapshots(cluster):
    few_files = ["sh", "-c", 'ulimit -n 256; exec "$@"', "sh"]
    for name, flags in (("memory", []), ("disk", ["-on-disk"])):
        node = cluster.start(name, flags=["-raft-snap", "50", "-raft-snap-int", "50ms", *flags], wrapper=few_files)
        node.execute("CREATE TABLE t(v)")
        sockets = idle_connections(node, 300)
        time.sleep(1.1)  # after this time the node closes the longest idle connections to accept new ones
        for value in range(400):
            node.execute("INSERT INTO t VALUES(?)", value)
            if value % 200 == 199:  # all inserts together can take less time than two intervals
                until(lambda n=node, v=value: n.counter("store.num_snapshots") > v // 200, f"{name}: a snapshot")
        status = node.status()
        counters = node.request("GET", "/debug/vars").json()["store"]
        assert node.rows("SELECT count(*) FROM t") == [[400]], f"{name}: rows"
        assert counters["num_snapshots"] >= 2, f"{name}: snapshots"
        assert counters["num_snapshots_failed"] == 0, f"{name}: failed snapshots"
        assert status["http"]["connections"] <= status["http"]["connections_max"], f"{name}: connections"
        assert len(os.listdir(f"/proc/{node.process.pid}/fd")) <= 256 - 32, f"{name}: file descriptors"
        for s in sockets:
            s.close()
        assert (node.terminate(), node.process.returncode)[1] == 0, f"{name}: exit status"


def flood(cluster, node, start, count):
    for s in idle_connections(node, count):
        with contextlib.suppress(OSError):
            cluster.enter_context(s).sendall(start)


UNFINISHED = b"POST /db/execute HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n["


@pytest.mark.parametrize("name, files", [("default", 1024), ("a", 256)])
def test_operators_get_in_while_clients_have_all_connections(cluster, name, files):
    node = cluster.start(flags=["-db-write-timeout=5m"], wrapper=["sh", "-c", f'ulimit -n {files}; exec "$@"', "sh"])
    if name != "default":
        assert node.request("PUT", f"/databases/{name}").status == 201
    limit, execute = node.status("http.connections_max"), f"POST /databases/{name}/db/execute"
    endless = unread(cluster, node, execute, f"CREATE TABLE t AS {ENDLESS}")
    until(lambda: running(node, name), "the statement runs")
    for _ in range(limit + 10):
        unread(cluster, node, execute, "SELECT 1")
    for start in b"", b"GET /readyz HT", UNFINISHED:
        flood(cluster, node, start, 70)
        for path in "/readyz?noleader", "/status", "/metrics", "/nodes", "/databases":
            assert node.request("GET", path).status == 200, (start, path)
    assert node.request("PUT", "/databases/other").status == 201
    assert node.request("PATCH", "/databases/other", {"limits": {"requests": 1}}).status == 200
    assert node.request("DELETE", "/databases/other").status == 200
    assert node.request("DELETE", f"/databases/{name}/db/running/{running(node, name)[0]['id']}").status == 200
    assert b"ended by an operator" in endless.recv(4096)


def test_unfinished_requests_do_not_keep_others_out(cluster):
    node = cluster.start(wrapper=["sh", "-c", 'ulimit -n 256; exec "$@"', "sh"])
    flood(cluster, node, UNFINISHED, 120)
    sql(node, "default", "SELECT 1").result()
    flood(cluster, node, UNFINISHED, 10)
    with socket.create_connection(("127.0.0.1", node.http), 30, ("127.0.0.2", 0)) as operator:
        operator.sendall(b"GET /status HTTP/1.1\r\n")
        flood(cluster, node, UNFINISHED, 120)
        sql(node, "default", "SELECT 1").result()
        operator.sendall(b"Host: localhost\r\n\r\n")
        assert operator.recv(4096).startswith(b"HTTP/1.1 200")


def many_descriptors():
    """Returns a wrapper after which each new descriptor of the program is above 1023."""
    return ["bash", "-c", 'ulimit -Sn 2048 && for ((i = 3; i < 1100; i++)); do eval "exec $i</dev/null"; done; exec "$@"', "-"]


def test_dns_discovery_works_with_over_1024_descriptors(cluster):
    for mode in ("dns", "dns-srv"):
        node = cluster.node(mode, wrapper=many_descriptors())
        with contextlib.closing(Resolver({"n.example": [("A", "127.0.0.1")],
                                          "_db._tcp.n.example": [("SRV", (node.raft, "n.example"))]})) as resolver:
            config = {"name": "n.example", "servers": f"127.0.0.1:{resolver.port}", **({"port": node.raft} if mode == "dns" else {"service": "db"})}
            node.flags = ["-disco-mode", mode, "-bootstrap-expect", "2", "-disco-config", json.dumps(config)]
            node.start()
            found = f"[127.0.0.1:{node.raft}]"
            until(lambda: found in node.log() or node.process.poll() is not None, node.tail)
            assert node.process.poll() is None, f"{mode}: exit status"


def test_shell_works_with_over_1024_descriptors(cluster):
    node = cluster.start()
    assert "42" in output_of(*many_descriptors(), program("rqlite"), "-H", "localhost", "-p", str(node.http), "-e", "SELECT 6*7"), "output"
    sources = glob.glob(os.path.join(ROOT, "src", "**", "*.[ch]"), recursive=True)
    assert [path for path in sources if re.search(r"\bfd_set\b", open(path, encoding="utf-8").read())] == [], "files that use fd_set"
