"""Programs that have few file descriptors left, or more than select() can handle."""
import contextlib
import glob
import json
import os
import re
import socket
import time

from common import output_of
from harness import ROOT, program, until
from harness.discovery import Resolver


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


def many_descriptors():
    """Returns a wrapper after which each new descriptor of the program is above 1023."""
    return ["bash", "-c", 'ulimit -Sn 2048 && for ((i = 3; i < 1100; i++)); do eval "exec $i</dev/null"; done; exec "$@"', "-"]


def test_dns_discovery_works_with_over_1024_descriptors(cluster):
    for mode in ("dns", "dns-srv"):
        node = cluster.node(mode, wrapper=many_descriptors())
        with contextlib.closing(Resolver({"n.example": [("A", "127.0.0.1")],
                                          "_db._tcp.n.example": [("SRV", (node.raft, "n.example"))]})) as resolver:
            config = {"name": "n.example", "port": node.raft, "service": "db", "servers": f"127.0.0.1:{resolver.port}"}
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
