"""Sends bad input to the Raft port, without TLS: invalid bytes, lengths of gigabytes, thousands of connections, one byte per
second, valid frames without a password, and other protocol versions. The cluster keeps working, and logs and counts the
refusals."""
import contextlib
import itertools
import os
import resource
import socket
import struct
import time

from common import request_as
from harness import Writers, eventually, free_ports, in_time, wait_equal
from harness.checksum import crc32c

# ---- the protocol, as far as it is needed here (include/internal/rq/wire.h, src/format/wire/wire_msg.c) ---------------------------------

HELLO, JOIN_REQ, FORWARD_REQ, FORWARD_RES, REMOVE_REQ = 1, 3, 5, 6, 9
PING, REFUSED = 12, 25
EXECUTE = 1


def frame(kind, body, stream=0):
    rest = struct.pack("<BBHI", 1, kind, 0, stream) + body
    return struct.pack("<II", len(body), crc32c(rest)) + rest


def text(value):
    value = value.encode()
    return struct.pack("<H", len(value)) + value


UNKNOWN_NODE = "stranger"


def hello(identity, name=UNKNOWN_NODE, protocol=(10, 12)):
    """identity: SQLite's, and the id that belongs to UNKNOWN_NODE."""
    sqlite, number = identity
    return frame(HELLO, struct.pack("<HHQQQQQ", *protocol, 0, 77, number, 0, 0) + text(name) + text("localhost:1") +
                 text("http://localhost:1") + text("v10.0.0") + text(sqlite) + bytes(8))


def command(sql, kind, flags):
    head = struct.pack("<BBHIqQIHH", 2, kind, flags, 0, 0, 0, 1, 0, 0)
    return head + struct.pack("<I", len(sql)) + sql.encode() + struct.pack("<I", 0) + bytes(4)


def forward(sql, flags, user="", password="", kind=EXECUTE, level=1, command_kind=EXECUTE, command_flags=0):
    payload = command(sql, command_kind, command_flags)
    return frame(FORWARD_REQ, struct.pack("<BBBBIQQQQQB", kind, level, flags, 0, 0, 5000, 5000, 0, 0, 0, 0) + text(user) + text(password) +
                 struct.pack("<I", len(payload)) + payload, 1)


class Connection:
    """A connection to a Raft port."""

    def __init__(self, port, limit_s=10):
        self.socket = socket.create_connection(("localhost", port), limit_s)
        self.socket.settimeout(limit_s)

    def send(self, data):
        self.socket.sendall(data)

    def frame(self):
        """(kind, body); None: it was closed."""
        head = self.bytes(16)
        if head is None:
            return None
        length, _, _, kind = struct.unpack("<IIBB", head[:10])
        body = self.bytes(length)
        return self.frame() if kind == PING else (kind, body)  # the node sends these at any time

    def bytes(self, count):
        data = b""
        while len(data) < count:
            try:
                more = self.socket.recv(count - len(data))
            except ConnectionResetError:
                return None
            if not more:
                return None
            data += more
        return data

    def closed_after(self):
        """Returns the seconds until the peer closes the connection. Discards received bytes."""
        began = time.monotonic()
        with contextlib.suppress(ConnectionResetError):
            while self.socket.recv(65536):
                pass
        return time.monotonic() - began

    def close(self):
        self.socket.close()


def identity_of(cluster):
    """Returns the SQLite identity of this build and the id of UNKNOWN_NODE. Reads both from the HELLO of a joining node."""
    with socket.socket() as listener:
        port = free_ports(1)[0]
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", port))
        listener.listen(10)
        listener.settimeout(20)
        node = cluster.node(UNKNOWN_NODE, flags=["-join", f"127.0.0.1:{port}"]).start()
        while True:
            taken, _ = listener.accept()
            taken.settimeout(20)
            with taken:
                data = taken.recv(65536)
            if data[9:10] == bytes([HELLO]) and not data.startswith(b"GET"):
                break
    node.kill()
    body, at = data[16:], 4 + 5 * 8
    number = struct.unpack("<Q", body[20:28])[0]
    for _ in range(5):
        length = struct.unpack("<H", body[at:at + 2])[0]
        value, at = body[at + 2:at + 2 + length].decode(), at + 2 + length
    return value, number


# ---- invalid input ---------------------------------------------------------------------------------------------------


def open_files(node):
    return len(os.listdir(f"/proc/{node.process.pid}/fd"))


def under_load(cluster):
    """Three nodes, and a writer at a follower."""
    nodes = cluster.three_by_join()
    nodes[0].execute("CREATE TABLE t(number)")
    return nodes, Writers([nodes[1]], reconnect=1, timeout_s=30)


def stop(writer):
    count = len(writer.stop())
    assert not writer.failed(), "writes failed during the invalid input"
    return count


def test_invalid_bytes(cluster):
    """D14.2: an invalid handshake closes the connection and is counted; the cluster keeps working"""
    nodes, writer = under_load(cluster)
    node = nodes[0]
    rubbish = [b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", os.urandom(3000), b"\xff" * 16,
               struct.pack("<I", 0xFFFFFFFF) + bytes(12), struct.pack("<II", 64 << 20, 0) + b"\x01\x01" + bytes(6),
               frame(2, bytes(100)), frame(HELLO, b"too short"), frame(JOIN_REQ, bytes(50)), bytes(5000)]
    for i, data in enumerate(rubbish):
        before = node.counter("mux.num_unregistered_handlers")
        conn = Connection(node.raft)
        with contextlib.suppress(ConnectionResetError, BrokenPipeError):
            conn.send(data)
        seconds = conn.closed_after()
        assert in_time(seconds, 2), f"rubbish {i}: hung up on after {seconds:.1f} s"
        conn.close()
        eventually(lambda: node.counter("mux.num_unregistered_handlers") == before + 1, f"rubbish {i} is counted")
    for first in (b"\x00", b"\x07", b"\x03"):  # one byte, and no more
        before = node.counter("mux.num_unregistered_handlers")
        conn = Connection(node.raft)
        conn.send(first)
        seconds = conn.closed_after()
        assert in_time(seconds, 7), f"one byte: hung up on after {seconds:.1f} s"
        conn.close()
        eventually(lambda: node.counter("mux.num_unregistered_handlers") == before + 1, "one byte is counted")
    print(f"     {stop(writer)} writes meanwhile", flush=True)
    wait_equal(nodes)


def test_lengths_and_slow_bytes(cluster):
    """Announced gigabytes use no memory; the timeout also applies to a handshake that arrives byte by byte"""
    nodes, writer = under_load(cluster)
    node = nodes[0]
    before = node.memory_kb() / 1000
    lines = [Connection(node.raft, 20) for _ in range(60)]
    for conn in lines:
        conn.send(struct.pack("<I", 4000))  # a length that a handshake may have, then nothing
    slow = Connection(node.raft, 20)
    began = time.monotonic()
    data = hello(("whatever", 1))
    with contextlib.suppress(ConnectionResetError, BrokenPipeError):
        for byte in data:
            slow.send(bytes([byte]))
            time.sleep(0.2)
    seconds = time.monotonic() - began
    assert in_time(seconds, 8), f"a byte every 200 ms was listened to for {seconds:.1f} s of {len(data) / 5:.0f}"
    for conn in lines:
        assert conn.closed_after() < 8, "a greeting that does not come was waited for"
        conn.close()
    grown = node.memory_kb() / 1000 - before
    assert grown < 60, f"{grown:.0f} MB more"
    print(f"     {stop(writer)} writes meanwhile", flush=True)


def test_thousands(cluster):
    """3000 idle connections for ten seconds: the node limits their number, and a starting member can still connect"""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    count = min(3000, hard - 200)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, max(soft, count + 200)), hard))
    nodes, writer = under_load(cluster)
    node = nodes[0]
    files = open_files(node)
    held, peak = [], 0
    began = time.monotonic()
    nodes[2].kill()
    nodes[2].start()
    while len(held) < count or time.monotonic() - began < 10:
        if len(held) < count:
            with contextlib.suppress(OSError):
                held.append(Connection(node.raft).socket)
        else:
            time.sleep(0.05)
        if len(held) % 100 == 0:
            peak = max(peak, open_files(node) - files)
    nodes[2].wait_ready()
    assert peak < 400, f"{peak} more files open"
    rejected = node.counter("cluster.num_conn_rejected")
    assert rejected > count // 2, f"{rejected} of {count} were sent away"
    for s in held:
        s.close()
    print(f"     {len(held)} connections, {rejected} sent away, {peak} files at most; {stop(writer)} writes meanwhile", flush=True)
    wait_equal(nodes)


# ---- valid frames ------------------------------------------------------------------------------------------------------

def test_unknown_node_without_password(cluster):
    """With -auth, a peer without a password cannot forward requests (with any flag), join or remove"""
    users = cluster.credentials("users.json", {"username": "bob", "password": "s", "perms": ["all"]},
                        {"username": "reader", "password": "r", "perms": ["query"]},
                        {"username": "*", "perms": ["ready", "status"]})
    node = cluster.node("1", flags=users).start()
    eventually(lambda: request_as(node, "GET", "/readyz").status == 200, "ready")
    assert request_as(node, "POST", "/db/execute", "bob:s", '["CREATE TABLE t(n)"]').status == 200, "a table"
    identity = identity_of(cluster)
    conn = Connection(node.raft)
    conn.send(hello(identity))
    assert conn.frame()[0] == HELLO, "a valid handshake of an unknown node gets a reply"
    insert = "INSERT INTO t VALUES(666)"
    for flags in range(4):
        for user, password in (("", ""), ("bob", "wrong"), ("reader", "r"), ("nobody", "s")):
            conn.send(forward(insert, flags, user, password))
            kind, body = conn.frame()
            assert kind == FORWARD_RES, f"flags {flags}, {user}: {body[:60]}"
            assert body[:2] != b"\0\0", f"flags {flags}, {user}: {body[:60]}"
    conn.send(frame(REMOVE_REQ, text("1") + text("") + text(""), 2))
    assert conn.frame()[1][:2] != b"\0\0", "a removal"
    conn.send(frame(JOIN_REQ, struct.pack("<QBQ", 77, 1, 0) + text(UNKNOWN_NODE) + text("localhost:1") + text("") + text(""), 3))
    assert conn.frame()[1][:2] != b"\0\0", "a join"
    rows = request_as(node, "POST", "/db/query?level=strong", "bob:s", '["SELECT n FROM t"]').json()["results"][0]
    assert "values" not in rows, f"an unknown node wrote {rows}"
    conn.send(forward(insert, 0, "bob", "s"))  # the frames are right: with the password it would have been written
    kind, body = conn.frame()
    assert kind == FORWARD_RES, f"bob himself: {body[:80]}"
    assert body[:2] == b"\0\0", f"bob himself: {body[:80]}"
    conn.close()


def test_other_versions(cluster):
    """A handshake with unsupported versions gets a reply with the supported ones; the node logs the refusal with the peer's
    name. A wider range is accepted"""
    identity = identity_of(cluster)
    for name, lowest, highest in (("from-the-future", 13, 14), ("from-the-past", 4, 10)):
        node = cluster.node(f"with-{name}").start()  # a node logs few refusals in a short time
        node.wait_ready()
        conn = Connection(node.raft)
        conn.send(hello(identity, name, (lowest, highest)))
        kind, body = conn.frame()
        assert kind == HELLO, f"its own versions: {body[:4]}"
        assert struct.unpack("<HH", body[:4]) == (11, 12), f"its own versions: {body[:4]}"
        conn.close()
        message = f"refusing node {name} at localhost:1, version v10.0.0: it supports protocol versions {lowest} to {highest}, this node 11 to 12"
        eventually(lambda: message in node.log(), node.tail)
    conn = Connection(node.raft)
    conn.send(hello(identity, protocol=(1, 12)))
    assert conn.frame()[0] == HELLO, "a wider range"
    conn.send(frame(7, b"", 5))  # this request gets a reply only after a successful handshake
    assert conn.frame()[0] == REFUSED, "a node that is not a member gets a notice"
    assert conn.frame()[0] == 8, "the common version is used"
    conn.close()


def test_a_refused_connection_gets_no_memory(cluster):
    node = cluster.start(flags=cluster.secret())
    before = node.memory_kb()
    connections = [cluster.enter_context(socket.create_connection(("127.0.0.1", node.raft))) for _ in range(4)]
    for connection in connections:
        with contextlib.suppress(OSError):
            connection.sendall(frame(1, b"no proof") + struct.pack("<IIBBHI", 16 << 20, 0, 1, 2, 0, 0) + bytes(15 << 20))
    assert node.memory_kb() < before + 20_000


def test_a_forwarded_write_that_is_declared_a_query_needs_execute(cluster):
    identity = identity_of(cluster)
    users = {"username": "*", "perms": ["query", "status", "ready"]}, {"username": "writer", "password": "p", "perms": ["execute"]}
    node = cluster.start(flags=cluster.credentials("users.json", *users))
    requests = [forward(f"CREATE TABLE t{level}(a)", 0, kind=2, level=level) for level in range(5)]
    for request in *requests, forward("CREATE TABLE allowed(a)", 0, "writer", "p"):
        with contextlib.closing(Connection(node.raft)) as conn:
            conn.send(hello(identity))
            assert conn.frame()[0] == HELLO
            conn.send(request)
            assert conn.frame()[0] == FORWARD_RES
    assert node.rows("SELECT name FROM sqlite_schema") == [["allowed"]]


def test_a_forwarded_command_of_another_kind_than_its_request_gets_a_reply(cluster):
    identity = identity_of(cluster)
    node = cluster.start()
    node.execute("CREATE TABLE t(a)")
    statements, flags = ("DELETE FROM t", "SELECT 1"), (0, *(1 << bit for bit in range(12)))
    with contextlib.closing(Connection(node.raft)) as conn:
        conn.send(hello(identity))
        assert conn.frame()[0] == HELLO
        for case in itertools.product(statements, range(1, 8), range(5), range(1, 4), flags):
            conn.send(forward(case[0], 0, "", "", *case[1:]))
            reply = conn.frame()
            assert reply, case
            assert reply[0] == FORWARD_RES, case
    assert node.rows("SELECT count(*) FROM t", "strong") == [[0]]
