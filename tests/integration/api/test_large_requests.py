"""Large requests neither occupy the event loop nor stop the node (internals/runtime.md, "Large requests")."""
import contextlib
import gzip
import json
import os
import pathlib
import random
import re
import select
import socket
import struct
import threading

import pytest

from harness import pages as page_protocol
from harness import wait_leader
from harness.websocket import WebSocket

NULL = {"type": "null"}


def tokens(size):
    """SQLite refuses it at its start, but our own code reads all of it."""
    return "SELECT pragma wal_ " + "1," * (size // 2)


def pipeline(*requests):
    return "/v2/pipeline", {"requests": requests}


def execute(sql, **more):
    return {"type": "execute", "stmt": {"sql": sql, **more}}


def batch(steps):
    return {"type": "batch", "batch": {"steps": steps}}


def span(count):
    steps = [{"stmt": {"sql": sql}, "condition": {"type": "ok", "step": i}} for i, sql in enumerate(["SELECT 1"] * count + ["COMMIT"])]
    return batch([{"stmt": {"sql": "BEGIN"}}, *steps, {"stmt": {"sql": "ROLLBACK"}, "condition": {"type": "not", "cond": {"type": "ok", "step": count + 1}}}])


def rows(size):
    return f"WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT {size // 200}) SELECT printf('%100d', i) FROM c"


def page_commit(size, edit_bytes):
    """It is well-formed, but based on a version that never existed."""
    edits = b"".join(struct.pack("<HH", at, edit_bytes) + bytes(edit_bytes) for at in range(0, 4096, edit_bytes))
    count = size // len(edits)
    pages = b"".join(struct.pack("<BIIH", 1, n + 1, 0, len(edits)) + edits for n in range(count))
    return "/db/pages/write", page_protocol.request(page_protocol.COMMIT, rest=pages, transaction=random.getrandbits(60) | 1, new_page_count=count)


# Each returns a route, and a body of about n bytes or with that effect.
SQL_SHAPES = {
    "execute": lambda n: ("/db/execute", [tokens(n)]),
    "query": lambda n: ("/db/query", [tokens(n)]),
    "named argument": lambda n: ("/db/request", [[tokens(n), {"a": 1}]]),
    "queue": lambda n: ("/db/execute?queue&wait&timeout=5m", [tokens(n)]),
    "transaction": lambda n: ("transaction", [tokens(n)]),
    "load": lambda n: ("/db/load", tokens(n)),
    "pipeline": lambda n: pipeline(execute(tokens(n))),
    "WebSocket": lambda n: ("socket", execute(tokens(n))),
    "stored SQL": lambda n: pipeline({"type": "store_sql", "sql_id": 1, "sql": tokens(16000)}, batch([{"stmt": {"sql_id": 1}}] * min(n // 16000, 750))),
    "numbered parameter": lambda n: pipeline(batch([{"stmt": {"sql": "SELECT ?32766"}}] * 500)),
}
OTHER_SHAPES = {
    "gzip": lambda n: ("/db/load", gzip.compress(tokens(n).encode(), 1)),
    "strong": lambda n: ("/db/query?level=strong", [tokens(n)]),
    "statements": lambda n: ("/db/request", ["SELECT 1" + " " * (n // 100000 - 12)] * 100000),
    "arguments": lambda n: ("/db/execute", [["x", *[None] * 30000]] * (n // 180000)),
    "/db/sql": lambda n: ("/db/sql", ["\n" * (n // 4)]),
    "/leader": lambda n: ("/leader", {"x": [1] * (n // 3)}),
    "pages": lambda n: page_commit(n, 1),
    "cursor": lambda n: ("/v3/cursor", batch([execute(tokens(n))])),
    "sequence": lambda n: pipeline({"type": "sequence", "sql": "BEGIN; ROLLBACK;" * 2000 + tokens(n)}),
    "describe": lambda n: pipeline({"type": "describe", "sql": tokens(n)}),
    "requests": lambda n: pipeline(*[{"type": "get_autocommit"}] * (n // 100)),
    "steps": lambda n: pipeline(span(99000)),
    "typed arguments": lambda n: pipeline(*[execute("x" + "?" * 30000, args=[NULL] * 30000)] * (n // 1500000)),
    "conditions": lambda n: pipeline(batch([{**execute("x"), "condition": {"type": "and", "conds": [{"type": "is_autocommit"}] * (n // 40)}}])),
    "long error": lambda n: pipeline(execute("x" * n)),
    "rows": lambda n: ("/db/query", [rows(n)]),
    "rows of a write": lambda n: ("/db/request", ["DROP TABLE IF EXISTS t", rows(n)]),
    "rows on a WebSocket": lambda n: ("socket", execute(rows(n))),
    "short read": lambda n: ("/db/query?level=none", ["SELECT length(" + "hex(" * 24 + "1" + ")" * 25]),
}


def send(node, route, body):
    if route == "socket":
        with contextlib.closing(WebSocket(node)) as client:
            client.socket.settimeout(300)
            client.hello().send("open_stream", stream_id=1)
            client.call(body["type"], stream_id=1, **body)
        return
    if route == "transaction":
        route = "/db/transaction/" + node.request("POST", "/db/transaction?mode=deferred").json()["transaction"]
    response = node.request("POST", route, body, 300)
    assert response.status == {"/leader": 400, "/db/pages/write": 409}.get(route, 200), response.text[:200]


def metered(cluster, count):
    """Starts nodes. Returns a function that sends a request to the last one and returns the longest iteration of any loop in ms."""
    times = pathlib.Path(cluster.root, "times")
    nodes = []
    for i in range(count):
        node = cluster.node(str(i + 1), flags=["-raft-non-voter", "-join", f"localhost:{nodes[0].raft}"] if nodes else [])
        nodes.append(node.preload("loop_meter", LOOP_METER=str(times)).start())
        node.wait_ready()
    if not times.exists():
        pytest.skip("libuv is linked statically")

    def stall_ms(route, body):
        times.write_text("0\n")
        send(nodes[-1], route, body)
        wait_leader(nodes[:1])  # the iteration that has responded is over
        return max(map(int, times.read_text().split()))

    return stall_ms


@pytest.mark.needs("cc")
def test_the_loop_only_copies_a_large_request(cluster):
    size, stall_ms = 600_000, metered(cluster, 1)
    copying = max(stall_ms("/db/query", [["SELECT length(?)", "x" * size]]) for _ in range(3))
    assert [name for name, shape in SQL_SHAPES.items() if all(stall_ms(*shape(size)) > 3 * copying + 15 for _ in range(3))] == []


@pytest.mark.slow
@pytest.mark.needs("cc")
@pytest.mark.parametrize("count", [1, 2], ids=["leader", "forwarded"])
def test_the_largest_requests_cause_no_election(cluster, count):
    stall_ms, stalls = metered(cluster, count), {}
    for name, shape in {**SQL_SHAPES, **OTHER_SHAPES}.items():
        stalls[name] = stall_ms(*shape(60_000_000))
        print(f"{name}: {stalls[name]} ms", flush=True)
    assert 0 < max(stalls.values()) < 500


def test_a_large_strong_read_is_not_copied_to_the_log(cluster):
    node = cluster.start()
    for path in "/db/query", "/db/request":
        assert node.request("POST", path + "?level=strong", [["SELECT length(?)", "large" * 20000]]).rows() == [[100000]]
    assert node.rows("SELECT 'a small one'", "strong") == [["a small one"]]
    log = b"".join(path.read_bytes() for path in pathlib.Path(cluster.root).rglob("*.seg"))
    assert log.count(b"a small one") == 1
    assert log.count(b"large") == 0


def test_clients_disconnect_while_their_requests_are_decoded(cluster):
    node = cluster.start()
    for name in ["execute", "queue", "pipeline", "stored SQL", "WebSocket"] * 3:
        route, body = SQL_SHAPES[name](100_000)
        if route == "socket":
            client = WebSocket(node).hello()
            for stream in range(3):
                client.send("open_stream", stream_id=stream)
                client.send("execute", stream_id=stream, **body)
        else:
            client, text = socket.create_connection(("localhost", node.http)), json.dumps(body)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.sendall(f"POST {route} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
        assert node.rows("SELECT 1") == [[1]]
        client.close()
    node.process.terminate()
    assert node.process.wait(60) == 0


def test_statements_after_a_result_that_cannot_be_encoded(cluster):
    node = cluster.start()
    node.execute(f"CREATE TABLE t({'a' * 100000})")
    statements = ["SELECT " + "*," * 700 + "1 FROM t", *["SELECT 1 WHERE 0"] * 300]
    assert node.request("POST", "/db/query", statements, 60).status == 500
    assert node.rows("SELECT 1") == [[1]]


def test_a_batch_does_not_wait_for_much_larger_requests(cluster):
    node, text = cluster.start(), json.dumps([tokens(3_000_000)])
    clients = [cluster.enter_context(socket.create_connection(("localhost", node.http))) for _ in range(16)]
    for part in f"POST /db/query HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(text)}\r\n\r\n{text[:-1]}", text[-1]:
        for client in clients:
            client.sendall(part.encode())
    assert select.select(clients, [], [], 120)[0]
    send(node, *pipeline(batch([execute("SELECT 1" + " " * 4000)] * 10)))
    assert len(select.select(clients, [], [], 0)[0]) < 12
    node.kill()


def test_large_buffers_may_use_huge_pages(cluster):
    node = cluster.start()
    if not os.path.exists("/sys/kernel/mm/transparent_hugepage"):
        pytest.skip("this system has no transparent huge pages")
    with socket.create_connection(("localhost", node.http)) as client:
        client.sendall(b"POST /db/query HTTP/1.1\r\nHost: localhost\r\nContent-Length: 60000000\r\n\r\n" + bytes(59_000_000))
        assert re.search(r"VmFlags:.* hg", pathlib.Path(f"/proc/{node.process.pid}/smaps").read_text())


def stalling_relay(cluster, port, after_bytes):
    """Passes connections to a port. A direction stalls after so many bytes. Returns its own port, its connections, and an event for the stall."""
    listener, accepted, stalled = cluster.enter_context(socket.create_server(("127.0.0.1", 0))), [], threading.Event()

    def copy(source, target):
        with contextlib.suppress(OSError):
            count = 0
            while count < after_bytes:
                if not (data := source.recv(65536)):
                    return target.shutdown(socket.SHUT_WR)
                target.sendall(data)
                count += len(data)
            stalled.set()
        return None

    def accept():
        with contextlib.suppress(OSError):
            while True:
                ends = [cluster.enter_context(listener.accept()[0]), cluster.enter_context(socket.create_connection(("localhost", port)))]
                accepted.append(ends)
                for direction in (ends, ends[::-1]):
                    threading.Thread(target=copy, args=direction, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return listener.getsockname()[1], accepted, stalled


def test_replies_of_raft_do_not_wait_behind_a_forwarded_request(cluster):
    patient = ["-raft-heartbeat-timeout=5s", "-raft-election-timeout=5s", "-raft-leader-lease-timeout=5s"]
    leader = cluster.node("1", flags=patient)
    port, accepted, stalled = stalling_relay(cluster, leader.raft, 100_000)
    leader.flags += ["-raft-adv-addr", f"127.0.0.1:{port}"]
    leader.start().wait_ready()
    follower = cluster.start("2", flags=[*patient, "-join", f"127.0.0.1:{port}"])
    body = json.dumps([["SELECT length(?)", "x" * 20_000_000]]).encode()
    with socket.create_connection(("127.0.0.1", follower.http)) as client:
        client.sendall(b"POST /db/query?level=weak HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        assert stalled.wait(60)
        count = len(accepted)
        leader.execute("CREATE TABLE needs_the_follower(x)")
        assert len(accepted) == count, "the reply has waited for a new connection"


def test_a_request_that_is_too_large_to_relay_is_not_reported_as_temporary(cluster):
    """Its body is within the limit, but not together with its header."""
    node, foreign = cluster.start(), "0" * 40
    for path, body in (f"/db/transaction/{foreign}", '["SELECT 1"]'), ("/v2/pipeline", f'{{"baton":"{foreign}","requests":[]}}'):
        assert node.send("POST", path, body.encode().ljust(64 << 20), "application/json", 60).status == 413, path
