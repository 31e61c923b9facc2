"""A daemon and its shell in a cluster whose leader is an embedded node without HTTP."""
import contextlib
import subprocess

from harness import free_ports, program
from harness.discovery import Consul


def test_a_daemon_discovers_and_uses_a_leader_without_http(cluster):
    def shell(commands):
        return subprocess.run([program("rqlite"), "-p", str(daemon.http)], input=commands, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=60, check=False).stdout

    store = cluster.enter_context(contextlib.closing(Consul()))
    flags = ["-disco-mode", store.mode, "-disco-config", store.config()]
    app, port = cluster.node("app"), str(free_ports(1)[0])
    app.command = lambda: [program("example_counter"), port, app.folder, "-node-id=app", f"-raft-addr=localhost:{app.raft}", *flags]
    app.start()
    daemon = cluster.start("daemon", flags=[*flags, "-raft-non-voter"])  # so the leader never changes
    assert store.record("rqlite") == {"id": "app", "api_addr": "", "addr": f"localhost:{app.raft}"}
    member = daemon.members()["app"]
    assert (member["leader"], member["reachable"], member["api_addr"]) == (True, True, "")
    assert "4242" in shell("CREATE TABLE t(n);\nBEGIN;\nINSERT INTO t VALUES(42);\nCOMMIT;\nSELECT n * 101 FROM t;\n")
    assert "no HTTP API" in shell(".hosts\n")
    assert "node app cannot be compared: no HTTP API" in shell(".verify\n")
