"""Helpers for tests with real nodes: processes, directories, HTTP. Standard library only."""
import contextlib
import fcntl
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time

HERE = os.path.dirname(os.path.abspath(__file__))
REPORTS = ("ERROR: AddressSanitizer", "ERROR: LeakSanitizer", "WARNING: ThreadSanitizer", "runtime error:",
           "ASSERT failed")


class Failed(Exception):
    """A check failed. The message names it."""


def want(condition, words):
    if not condition:
        raise Failed(words)


def until(condition, describe, limit_s=30):
    """Waits until condition() is true. describe() returns the text of the failure."""
    end = time.monotonic() + limit_s
    while not condition():
        if time.monotonic() > end:
            raise Failed(f"not within {limit_s} s: {describe()}")
        time.sleep(0.02)


given_ports = set()


ports_lock = open(os.path.join(tempfile.gettempdir(), "rqlited-test-ports"), "a", encoding="ascii")


def hold_port(port):
    """Tries to reserve the port until this process exits. Concurrent tests must not choose the same port, bound or not."""
    try:
        fcntl.lockf(ports_lock, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    return True


def free_ports(count):
    """Returns distinct unused ports that were not returned before. They are below the ephemeral range, so an outgoing
    connection of another process cannot take one while its node is down."""
    with open("/proc/sys/net/ipv4/ip_local_port_range", encoding="ascii") as f:
        first = int(f.read().split()[0])
    at = first - 2 - (os.getpid() * 64) % (first - 11000)
    ports = []
    while len(ports) < count:
        at = at - 1 if at > 10000 else first - 2
        if at in given_ports or not hold_port(at):
            continue
        with contextlib.suppress(OSError), socket.socket() as s:
            s.bind(("127.0.0.1", at))
            ports.append(at)
            given_ports.add(at)
    return ports


class Answer:
    def __init__(self, status, body):
        self.status, self.body = status, body

    def json(self):
        return json.loads(self.body)


class Client:
    """One kept connection. A request that fails closes it; nothing is ever sent twice."""

    def __init__(self, port, timeout_s):
        self.port, self.timeout_s, self.connection = port, timeout_s, None

    def close(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def connect(self):
        """Separate from ask: if this call fails, nothing was sent."""
        if self.connection is None:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=self.timeout_s)
            connection.connect()
            connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.connection = connection

    def ask(self, method, path, body=None):
        self.connect()
        try:
            self.connection.request(method, path, body=None if body is None else json.dumps(body),
                                    headers={"Content-Type": "application/json"} if body is not None else {})
            answer = self.connection.getresponse()
            result = Answer(answer.status, answer.read())
            if answer.will_close:
                self.close()
            return result
        except (OSError, http.client.HTTPException):
            self.close()
            raise


class Node:
    def __init__(self, binary, root, name, ports, flags=(), wrapper=()):
        self.http, self.raft = ports
        self.name, self.flags, self.wrapper = name, list(flags), list(wrapper)
        self.binary, self.folder = binary, os.path.join(root, name)
        self.words_path = os.path.join(root, name + ".log")
        self.process, self.words_from = None, 0

    def start(self):
        tsan = "suppressions=" + os.path.join(HERE, "..", "support", "tsan.supp")
        env = dict(os.environ, TSAN_OPTIONS=os.environ.get("TSAN_OPTIONS", tsan))
        if self.wrapper:
            env["ASAN_OPTIONS"] = "detect_leaks=0"  # LeakSanitizer cannot work under ptrace
        with open(self.words_path, "ab") as words:
            self.words_from = words.tell()
            self.process = subprocess.Popen(
                [*self.wrapper, self.binary, "-node-id", self.name, "-http-addr", f"localhost:{self.http}",
                 "-raft-addr", f"localhost:{self.raft}", *self.flags, self.folder], stdout=words, stderr=words, env=env)
        return self

    def ask(self, method, path, body=None, timeout_s=10):
        client = Client(self.http, timeout_s)
        try:
            return client.ask(method, path, body)
        finally:
            client.close()

    def send(self, method, path, body, content_type, timeout_s=10):
        """A request whose body is these bytes, of this type."""
        connection = http.client.HTTPConnection("127.0.0.1", self.http, timeout=timeout_s)
        try:
            connection.request(method, path, body=body, headers={"Content-Type": content_type})
            answer = connection.getresponse()
            return Answer(answer.status, answer.read())
        finally:
            connection.close()

    def ready(self):
        with contextlib.suppress(OSError, http.client.HTTPException):
            return self.ask("GET", "/readyz", timeout_s=2).status == 200
        return False

    def settled(self):
        """Ready, and done with joining: a learner that catches up is ready before that."""
        return "node HTTP API available" in self.words()[self.words_from:] and self.ready()

    def wait_ready(self, limit_s=30):
        start = time.monotonic()
        while not self.settled():
            want(self.process.poll() is None, f"node {self.name} ended with {self.process.returncode}:\n{self.tail()}")
            want(time.monotonic() - start < limit_s, f"node {self.name} is not ready after {limit_s} s:\n{self.tail()}")
            time.sleep(0.02)
        return time.monotonic() - start

    def execute(self, sql, *parameters, timeout_s=30):
        answer = self.ask("POST", "/db/execute", [[sql, *parameters]], timeout_s)
        want(answer.status == 200, f"{sql}: {answer.status} {answer.body!r}")
        result = answer.json()
        want("error" not in result and "error" not in result["results"][0], f"{sql}: {answer.body!r}")
        return result["results"][0]

    def rows(self, sql, level="none"):
        answer = self.ask("POST", f"/db/query?level={level}", [sql], 60)
        want(answer.status == 200, f"{sql}: {answer.status} {answer.body!r}")
        result = answer.json()
        want("error" not in result and "error" not in result["results"][0], f"{sql}: {answer.body!r}")
        return result["results"][0].get("values", [])

    def kill(self):
        self.process.kill()
        self.process.wait()

    def terminate(self, limit_s=30):
        """SIGTERM; seconds until the exit. The status is in process.returncode."""
        start = time.monotonic()
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(limit_s)
        except subprocess.TimeoutExpired:
            raise Failed(f"node {self.name} still runs {limit_s} s after SIGTERM:\n{self.tail()}") from None
        return time.monotonic() - start

    def words(self):
        if not os.path.exists(self.words_path):
            return ""  # never started
        with open(self.words_path, "rb") as f:
            return f.read().decode(errors="replace")

    def tail(self):
        return self.words()[-3000:]


class Field:
    """A temporary directory and its nodes. Both are removed at the end; the directory is kept after a failure."""

    def __init__(self, binary):
        self.binary = os.path.abspath(binary)
        self.root = tempfile.mkdtemp(prefix="rqlited-test.", dir=os.environ.get("RQ_TEST_FOLDER") or None)
        self.nodes = []

    def __enter__(self):
        return self

    def __exit__(self, kind, failure, trace):
        for node in self.nodes:
            if node.process and node.process.poll() is None:
                node.kill()
        reports = [(n.name, line) for n in self.nodes for line in n.words().splitlines() if any(r in line for r in REPORTS)]
        for name, line in reports:
            print(f"FAIL node {name}: {line}")
        if kind is None and not reports:
            shutil.rmtree(self.root, ignore_errors=True)
            return False
        if kind is Failed:
            print(f"FAIL {failure}")
        print(f"folders and logs are kept in {self.root}", flush=True)
        if kind is None or kind is Failed:
            raise SystemExit(1)
        return False

    def node(self, name, ports=None, flags=(), wrapper=()):
        node = Node(self.binary, self.root, name, ports or free_ports(2), flags, wrapper)
        self.nodes.append(node)
        return node

    def three(self, ports=None, flags=(), prefix=""):
        """The cluster of the README: the second and third join through the HTTP address of the first."""
        ports = ports or free_ports(6)
        join = ["-join", f"http://localhost:{ports[0]}"]
        nodes = [self.node(f"{prefix}{i + 1}", ports[2 * i:2 * i + 2], list(flags) + (join if i else [])) for i in range(3)]
        for node in nodes:
            node.start()
        return nodes


def leader_of(nodes):
    """Returns the node that reports itself as leader in /status, or None."""
    for node in nodes:
        with contextlib.suppress(OSError, http.client.HTTPException, KeyError, ValueError):
            if node.ask("GET", "/status", timeout_s=2).json()["store"]["raft"]["state"] == "Leader":
                return node
    return None


def wait_leader(nodes, limit_s=10):
    end = time.monotonic() + limit_s
    while time.monotonic() < end:
        leader = leader_of(nodes)
        if leader:
            return leader
        time.sleep(0.02)
    raise Failed(f"no leader within {limit_s} s")


def content(node):
    """Schema and every row of every table, in order, as this node holds them."""
    schema = node.rows("SELECT type, name, tbl_name, sql FROM sqlite_schema ORDER BY name")
    tables = [name for kind, name, *_ in schema if kind == "table"]
    return schema, {t: node.rows(f'SELECT rowid, * FROM "{t}" ORDER BY rowid') for t in tables}


def wait_equal(nodes, limit_s=60):
    """Waits until all nodes have equal content, and returns it."""
    end = time.monotonic() + limit_s
    while True:
        held = [content(n) for n in nodes]
        if all(h == held[0] for h in held):
            return held[0]
        if time.monotonic() > end:
            sizes = {n.name: {t: len(r) for t, r in h[1].items()} for n, h in zip(nodes, held)}
            raise Failed(f"nodes still differ after {limit_s} s: rows {sizes}")
        time.sleep(0.1)


def wait_equal_bytes(nodes, limit_s=30):
    """Waits until all nodes have applied the same entries. Their databases must then have equal checksums and bytes, without a repair.
    No client may write meanwhile."""
    def checksums():
        return [n.ask("GET", "/status?key=store.checksum").json() for n in nodes]

    until(lambda: len({c["index"] for c in checksums()}) == 1, lambda: f"equal applied indexes: {checksums()}", limit_s)
    want(len({c["value"] for c in checksums()}) == 1, f"the checksums differ: {checksums()}")
    files = [n.ask("GET", "/db/backup?noleader", timeout_s=60) for n in nodes]
    want(all(f.status == 200 and f.body == files[0].body for f in files), f"the files differ: {[(f.status, len(f.body)) for f in files]}")
    for node in nodes:
        want(node.ask("GET", "/status?key=store.image.repair.begun").json() == 0, f"node {node.name} needed a repair:\n{node.tail()}")
