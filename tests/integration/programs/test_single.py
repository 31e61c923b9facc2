"""`--single`, the process tree of a program, the health endpoint, and `--list` (docs/use/single.md)."""
import os
import pathlib
import re
import shutil
import signal
import socket
import struct
import subprocess
import time

import pytest

from harness import ROOT, free_ports, packages, program, until, wait_leader
from harness.certificates import Certificates
from harness.mount import Mount, SqlError
from harness.single import Relay, metric, state
from integration.cluster.test_identity import recover_alone

pytestmark = pytest.mark.fuse

# It starts a daemon, reads, and inserts a row at each SIGUSR1 and before a planned exit.
PROGRAM = """
import os, signal, sqlite3, sys, time
def say(*words):
    os.write(1, " ".join(map(str, ["program", *words, "\\n"])).encode())
signals = signal.SIGUSR1, signal.SIGTERM
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
say("pid", os.getpid())
if os.fork() == 0:
    os.setsid()
    if daemon := os.fork():
        say("pid", daemon)
    else:
        time.sleep(300)
    os._exit(0)
os.wait()
db = sqlite3.connect(sys.argv[1], float(sys.argv[2]), isolation_level=None)
say("read", *db.execute("SELECT count(*) FROM t").fetchone())
while True:
    number = signal.sigwait(signals)
    try:
        db.execute("INSERT INTO t VALUES('a new row')")
        say("wrote", 1)
    except sqlite3.Error:
        say("wrote", 0)
    if number == signal.SIGTERM:
        sys.exit(3)
"""
BYTES = 'rqlite_mount_replica_bytes{database="default"}'


class Host(Mount):
    def __init__(self, cluster, nodes, name, kind="mount", flags=("--single", "app"), busy_s=30):
        super().__init__(cluster, nodes, name)
        self.kind, [self.http] = kind, free_ports(1)
        self.flags = [*flags, "--health-addr", f"127.0.0.1:{self.http}", "--", packages.DEBIAN_PYTHON, "-Sc", PROGRAM, f"{self.path}/default.db", str(busy_s)]

    def command(self):
        return super().command() if self.kind == "mount" else [self.binary, "run", "--dir", f"{self.path}={self.urls}", *self.flags]

    def becomes(self, wanted):
        until(lambda: state(self) == wanted, self.tail, 60)
        return self

    def said(self, word, count=1):
        """Waits for so many lines of the program, and returns the numbers of all."""
        def numbers():
            return list(map(int, re.findall(rf"program {word} (\d+) ", self.log_since_start())))
        until(lambda: len(numbers()) >= count, self.tail, 60)
        return numbers()

    def tree_ends(self):
        until(lambda: not any(os.path.exists(f"/proc/{pid}") for pid in self.said("pid", 2)[:2]), self.tail)


@pytest.fixture
def node(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(n)")
    return node


@pytest.mark.parametrize("kind", ["mount", "run"])
def test_stop_and_kill_hand_over(cluster, node, kind):
    a, b = (Host(cluster, [node], name, kind) for name in "ab")
    assert a.launch().said("read") == [0]
    b.launch().becomes("standby").process.send_signal(signal.SIGHUP)
    assert (state(a), b.said("pid", 0)) == ("active", [])
    node.request("PUT", "/databases/late")
    a.process.terminate()
    a.exits_with(3, "wrote 1")
    a.tree_ends()
    assert b.said("read") == [1]
    assert (b.path / "late.db").exists()
    a.launch().becomes("standby")
    b.kill()
    b.tree_ends()
    assert a.said("read") == [1]
    a.terminate()
    assert f"pid {a.process.pid}" not in node.request("GET", "/leases").text, "a planned stop releases the lease"


def test_successor_waits_for_its_replica(cluster, node):
    relay = Relay(cluster, node)
    a, b = Host(cluster, [node], "a"), Host(cluster, [relay], "b")
    a.launch().said("read")
    b.launch().becomes("standby")
    until(lambda: metric(b, BYTES) == 8192, "the standby copies the database")
    with pytest.raises(SqlError):
        b.connect()("PRAGMA busy_timeout=100", "INSERT INTO t VALUES(0)")
    relay.hold(b"POST /databases/default/")
    node.execute("CREATE TABLE u(n)")  # this ends the request that has passed the relay already
    time.sleep(0.1)
    a.terminate()
    b.said("pid", 2)
    time.sleep(0.2)
    relay.release()
    assert b.said("read") == [1]
    b.terminate()


@pytest.mark.parametrize("kind", [pytest.param("mount", marks=pytest.mark.slow), "run"])
def test_former_holder_is_fenced_and_becomes_a_standby(cluster, node, kind):
    relay = Relay(cluster, node)
    a, b = Host(cluster, [relay], "a", kind, ["--single", "app", "--single-timeout", "0"], 0.5), Host(cluster, [node], "b", kind)
    a.launch().said("read")
    relay.hold(b"/leases/")
    b.launch().said("read")
    a.becomes("unconfirmed").process.send_signal(signal.SIGUSR1)
    assert a.said("wrote") == [0]
    relay.release()
    a.becomes("standby").tree_ends()
    b.terminate()
    assert a.said("read", 2) == [0, 1]
    assert metric(a, "rqlite_host_lease_losses_total") == 1
    a.terminate()


@pytest.mark.slow
def test_successor_waits_for_the_list_of_databases(cluster, node):
    relay = Relay(cluster, node)
    a, b = Host(cluster, [node], "a"), Host(cluster, [relay], "b")
    a.launch().said("read")
    b.launch().becomes("standby")
    relay.hold(b"?match=")
    (a.path / "data").mkdir()
    a.connect("data/late.db")("CREATE TABLE t(n)")
    a.terminate()
    until(lambda: "waits for the list" in b.log(), b.tail)
    assert not b.said("pid", 0)
    relay.release()
    b.said("read")
    assert (b.path / "data/late.db").exists()
    b.terminate()


@pytest.mark.slow
def test_killed_program_in_a_write_keeps_no_lease(cluster, node):
    inner = Relay(cluster, node)
    outer = Relay(cluster, inner)
    a, b = Host(cluster, [outer], "a", flags=["--single", "app", "--single-timeout", "2s", "--timeout", "100s"]), Host(cluster, [node], "b")
    a.launch().said("read")
    inner.hold(b"a new row")  # a COMMIT cannot be interrupted
    a.process.send_signal(signal.SIGUSR1)
    outer.hold(b"/leases/")
    until(lambda: "the program is killed" in a.log(), a.tail)
    outer.release()
    b.launch().said("read")
    assert state(a) == "unconfirmed"
    inner.release()
    a.becomes("standby").terminate()
    b.terminate()


@pytest.mark.slow
def test_program_ends_without_renewals(cluster, node):
    """Even if its supervisor is stopped. The next start has a valid token."""
    a = Host(cluster, [node], "a", flags=["--single", "app", "--single-timeout", "2s"])
    a.launch().said("read")
    a.pause()
    try:
        daemon = a.said("pid")[1]  # the program itself cannot close its files yet
        until(lambda: not os.path.exists(f"/proc/{daemon}"), a.tail)
    finally:
        a.resume()
    a.said("read", 2)
    a.process.terminate()
    a.exits_with(3, "wrote 1")


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_change_of_leader_restarts_nothing(cluster, fault):
    nodes = cluster.three()
    nodes[0].execute("CREATE TABLE t(n)")
    a, b = (Host(cluster, nodes, name) for name in "ab")
    a.launch().said("read")
    b.launch().becomes("standby")
    getattr(wait_leader(nodes), fault)()
    time.sleep(12)
    a.process.send_signal(signal.SIGUSR1)
    assert a.said("wrote") == [1]
    assert [metric(host, "rqlite_host_program_starts_total") for host in (a, b)] == [1, 0]
    b.process.terminate()
    b.exits_with(0, f"(pid {a.process.pid}) holds the lease app")
    a.terminate()


@pytest.mark.slow
def test_reset_that_the_node_finds_by_writing(cluster, node):
    """The reply to a renewal is due before the node reads the reset of its connection. The standby must not wait for 5 s."""
    def send(operation, token):
        body = struct.pack("<BBQQQQIHH4s", 1, operation, 7, operation, token, 0, 0, holder.getsockname()[1], 4, b"host")
        holder.sendall(b"POST /leases/app HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    with socket.create_connection(("127.0.0.1", node.http), 30) as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        send(1, 0)  # ACQUIRE
        [token] = struct.unpack_from("<Q", holder.recv(4096).partition(b"\r\n\r\n")[2], 2)
        b = Host(cluster, [node], "b").launch().becomes("standby")
        send(2, token)  # RENEW
        time.sleep(0.1)
        node.pause()
    time.sleep(0.2)
    node.resume()
    began = time.monotonic()
    b.becomes("active")
    seconds = time.monotonic() - began
    b.terminate()
    assert seconds < 4


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["mount", "run"])
def test_recovery_restarts_the_program(cluster, node, kind):
    a = Host(cluster, [node], "a", kind, ["--single", "app", "--single-timeout", "0"])
    a.launch().said("read")
    recover_alone(cluster, node)
    assert a.said("read", 2) == [0, 0]
    a.tree_ends()
    assert "the cluster was recovered" in a.log()
    assert "the lease app is free" in node.log(), "the holder releases its invalid grant"
    a.process.terminate()
    a.exits_with(3, "wrote 1")


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["mount", "run"])
def test_restore_into_a_new_cluster_refuses_the_holder(cluster, node, kind):
    a = Host(cluster, [node], "a", kind, ["--single", "app", "--single-timeout", "0", "--timeout", "2s"], 0.5)
    a.launch().said("read")
    backup = node.request("GET", "/db/backup").body
    a.process.send_signal(signal.SIGUSR1)
    assert a.said("wrote") == [1]
    node.terminate()
    until(lambda: "requests for the lease app fail" in a.log(), a.tail)
    shutil.rmtree(node.folder)
    node.start().wait_ready()
    assert node.request("POST", "/db/load", backup).status == 200
    new = node.status()["store"]["cluster_id"]
    until(lambda: re.search(f"lease app fail: .* --cluster {new}", a.log()), a.tail)
    a.process.terminate()
    a.exits_with(3, "wrote 0")
    a.flags[:0] = ["--cluster", new]
    assert a.launch().said("read") == [0]
    a.process.terminate()
    a.exits_with(3, "wrote 1")


@pytest.mark.parametrize("kind", ["mount", pytest.param("run", marks=pytest.mark.slow)])
def test_tls_and_permissions(cluster, kind, monkeypatch):
    def host(name, lease, user="app:x"):
        monkeypatch.setenv("RQLITE_USER", user)
        flags = ["--single", lease, "--ca-cert", os.path.relpath(authority.ca[0])]
        return Host(cluster, f"https://localhost:{node.http}", name, kind, flags).launch()

    authority = Certificates(cluster.root)
    certificate, key = authority.make("node", authority.ca)
    needed = ["pages", "query", "execute"]
    users = cluster.credentials("users.json", {"username": "*", "perms": ["ready", "status"]},
                                {"username": "app", "password": "x", "databases": {"default": needed, "app": needed, "read": needed[:2]}})
    node = cluster.node("1", flags=[*users, "-http-cert", certificate, "-http-key", key])
    node.tls = authority.client()
    node.start().wait_ready()
    assert node.request("POST", "/db/execute", ["CREATE TABLE t(n)"], user="app:x").status == 200
    host("c", "read").exits_with(125, 'needs `pages`, `query` and `execute` for a database with the name "read"')
    host("d", "app", "app:wrong").exits_with(125, "user")
    a = host("a", "app")
    a.said("read")
    assert (b"app:x" in pathlib.Path(f"/proc/{a.said('pid')[0]}/environ").read_bytes()) == (kind == "run")
    b = host("b", "app").becomes("standby")
    a.process.terminate()
    a.exits_with(3, "wrote 1")
    assert b.said("read") == [1]
    b.kill()
    until(lambda: not node.request("GET", "/leases", user="app:x").json()["leases"], "the keeper releases the lease")


def test_tree_ends_without_single(cluster, node):
    a = Host(cluster, [node], "a", flags=[])
    for victim, status in (("mount", -9), ("process group", -9), ("keeper", 125), ("program", 137)):
        a.launch().said("read")
        pids = {"mount": a.process.pid, "process group": -a.process.pid, "keeper": a.children()[0], "program": a.said("pid")[0]}
        os.kill(pids[victim], signal.SIGKILL)
        a.exits_with(status, "")
        a.tree_ends()


@pytest.mark.needs("promtool")
def test_health_metrics_and_list(cluster, node):
    def listing(path):
        return subprocess.run([program("rqlite"), "mount", "--list", path], capture_output=True, text=True, check=False)

    a = Host(cluster, [node], "a", flags=["--local", "cache.db"])
    assert "not in a running mount" in listing(a.path).stderr
    a.launch().said("read")
    for _ in range(40):
        silent = cluster.enter_context(socket.create_connection(("127.0.0.1", a.http), 30))
    silent.sendall(b"\0\r\n\r\n")
    assert silent.recv(12) == b"HTTP/1.1 400"
    assert (state(a), a.request("GET", "/").status, a.request("POST", "/health").status) == ("active", 404, 405)
    a.process.send_signal(signal.SIGUSR1)
    a.said("wrote")
    assert [metric(a, f"rqlite_mount_{name}_total") for name in ("commits", "commit_failures")] == [1, 0]
    text = a.request("GET", "/metrics").text
    subprocess.run(["promtool", "check", "metrics"], input=text, text=True, check=True)
    assert re.findall(r"TYPE (\w+)", text) == re.findall(r"\| `(rqlite_\w+)`", pathlib.Path(ROOT, "docs/reference/leases.md").read_text())
    a.connect("cache.db")("CREATE TABLE c(n)")
    (a.path / "media").mkdir()
    (a.path / "media/a\nb").write_text("x")
    assert listing(a.path).stdout == "local\t-\t8192\tcache.db\nreplicated\tdefault\t8192\tdefault.db\nlocal\t-\t1\tmedia/a?b\n"
    a.terminate()


def test_wrong_options(cluster, node):
    for flags, message in (("--single app", "needs a program"), ("--single A/b -- true", "needs a name"), ("--single-timeout 5s", "needs --single"),
                           ("--single app --single-timeout 1ms -- true", "at least 1s"), (f"--health-addr 127.0.0.1:{node.http}", "in use")):
        Mount(cluster, [node], flags=flags.split()).launch().exits_with(125, message)
    other = f"{cluster.root}/other.db=http://127.0.0.1:{cluster.start('2').http}"
    Host(cluster, [node], "a", "run", ["--single", "app", "--db", other]).launch().exits_with(125, "one cluster")
