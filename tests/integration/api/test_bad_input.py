"""Sends bad input to one node: malformed HTTP, JSON and URLs, excessive sizes and counts, slow and broken clients. Every test
expects a specific status or a closed connection. After each test a write and a query must succeed."""

import contextlib
import resource
import socket
import struct
import time

import pytest

HEADER_BYTES_MAX = 1024 * 1024
BODY_BYTES_MAX = 64 * 1024 * 1024
HEADER_TIMEOUT_S = 10
CONNECTIONS_MAX, REFUSALS_MAX = 4096, 64
UNREAD_GROWTH_MAX = 40 * 1024 * 1024  # of the node, by 80 MB of unread responses; half of it AddressSanitizer's
CLOSED = 0  # a status: the server closed without an answer


def connect(node, timeout_s=10):
    s = socket.create_connection(("127.0.0.1", node.http), timeout=timeout_s)
    s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return s


def exchange(node, data, timeout_s=10):
    """Sends bytes and reads one response: (status, body). The status is CLOSED if there was none."""
    with connect(node, timeout_s) as s:
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # refused before all was sent; there may be a response
            s.sendall(data)
        return read_answer(s)[:2]


def read_answer(s):
    """(status, body, rest) of the next final answer on a socket."""
    data = b""
    try:
        while True:
            while b"\r\n\r\n" not in data:
                piece = s.recv(65536)
                if not piece:
                    return CLOSED, b"", b""
                data += piece
            head, rest = data.split(b"\r\n\r\n", 1)
            status = int(head.split(b" ", 2)[1])
            if status >= 200:
                break
            data = rest
        fields = {k.strip().lower(): v.strip() for k, _, v in
                  (line.partition(b":") for line in head.split(b"\r\n")[1:])}
        if fields.get(b"transfer-encoding", b"").lower() == b"chunked":
            return (status,) + read_chunks(s, rest)
        expected = int(fields.get(b"content-length", b"0"))
        while len(rest) < expected:
            piece = s.recv(65536)
            if not piece:
                break
            rest += piece
        return status, rest[:expected], rest[expected:]
    except ConnectionResetError:
        return CLOSED, b"", b""


def read_chunks(s, data):
    body = b""
    while True:
        while b"\r\n" not in data:
            data += s.recv(65536)
        size, data = data.split(b"\r\n", 1)
        expected = int(size.split(b";")[0], 16)
        while len(data) < expected + 2:
            data += s.recv(65536)
        body += data[:expected]
        data = data[expected + 2:]
        if expected == 0:
            return body, data


def post(path, body, headers=b""):
    return (b"POST " + path + b" HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n" % len(body)
            + headers + b"\r\n" + body)


def check_unharmed(node):
    [[before]] = node.rows("SELECT count(*) FROM t")
    node.execute("INSERT INTO t(x) VALUES(1)")
    assert node.rows("SELECT count(*) FROM t", "strong") == [[before + 1]]


@pytest.fixture(scope="module")
def shared_node(shared_cluster):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    node = shared_cluster.start()
    node.execute("CREATE TABLE t(x)")
    yield node
    node.terminate()
    assert node.process.returncode == 0


@pytest.fixture
def node(shared_node):
    yield shared_node
    check_unharmed(shared_node)


def one_of(expected):
    return expected if isinstance(expected, list) else [expected]


# ---- cases --------------------------------------------------------------------------------------

HEAD = b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n"

MALFORMED = [  # (bytes, status); the connection is closed after each
    (b"hello\r\n\r\n", 400),
    (b"GET / b HTTP/1.1\r\nHost: localhost\r\n\r\n", 400),
    (b"GET /\r\n\r\n", 400),
    (b"GET / HTTP/2.0\r\nHost: localhost\r\n\r\n", 505),
    (b"GET / HTTP/1.1\r\n\r\n", 400),
    (b"GET / HTTP/1.1\nHost: a\n\n", 400),
    (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", 400),
    (b"\x00" * 100, 400),
    (HEAD + b"Host: localhost\r\n\r\n", 400),
    (HEAD + b"X : a\r\n\r\n", 400),
    (HEAD + b"X: a\r\n b\r\n\r\n", 400),
    (HEAD + b"X: \x01\r\n\r\n", 400),
    (HEAD + b"no colon\r\n\r\n", 400),
    (HEAD + b"Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n", 400),
    (HEAD + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n", 400),
    (HEAD + b"Content-Length: -1\r\n\r\n", 400),
    (HEAD + b"Content-Length: 1x\r\n\r\n", 400),
    (HEAD + b"Transfer-Encoding: gzip\r\n\r\n", 501),
    (HEAD + b"Transfer-Encoding: chunked\r\n\r\nzz\r\n", 400),
    (HEAD + b"Transfer-Encoding: chunked\r\n\r\n1\r\nab\r\n", 400),
    (HEAD + b"Transfer-Encoding: chunked\r\n\r\nffffffffffffffffff\r\n", 413),
    (b"GET /" + b"a" * (HEADER_BYTES_MAX + 1) + b" HTTP/1.1\r\nHost: localhost\r\n\r\n", [414, CLOSED]),
    (HEAD + b"X: " + b"a" * (HEADER_BYTES_MAX + 1) + b"\r\n\r\n", [431, CLOSED]),
    (HEAD + b"X: y\r\n" * 1000 + b"\r\n", [431, CLOSED]),
    (HEAD + b"Content-Length: %d\r\n\r\n" % (BODY_BYTES_MAX + 1), 413),
    (HEAD + b"Content-Length: 9000000000000000000\r\n\r\n", 413),
]

BAD_BODIES = [  # (body, message) of POST /db/execute, status 400
    (b"", b"invalid JSON body\n"),
    (b"[", b"invalid JSON body\n"),
    (b'["SELECT 1"', b"invalid JSON body\n"),
    (b'["SELECT 1",]', b"invalid JSON body\n"),
    (b'["SELECT 1" "SELECT 2"]', b"invalid JSON body\n"),
    (b'["SELECT 1"}', b"invalid JSON body\n"),
    (b"SELECT 1", b"invalid JSON body\n"),
    (b"\xef\xbb\xbf[]", b"invalid JSON body\n"),
    (b"\x1f\x8b\x08\x00", b"invalid JSON body\n"),
    (b"[" * 100000, b"invalid JSON body\n"),
    (b'["\\u12', b"invalid JSON body\n"),
    (b"{}", b"invalid request\n"),
    (b"7", b"invalid request\n"),
    (b"null", b"invalid request\n"),
    (b'"SELECT 1"', b"invalid request\n"),
    (b"[]", b"no statements\n"),
    (b"[7]", b"invalid request\n"),
    (b"[null]", b"invalid request\n"),
    (b"[[]]", b"invalid request\n"),
    (b"[[7]]", b"invalid request\n"),
    (b'[{"sql":"SELECT 1"}]', b"invalid request\n"),
    (b'[["SELECT ?",[256]]]', b"unsupported type 256\n"),
    (b'[["SELECT ?",[1.5]]]', b"unsupported type 1.5\n"),
    (b'[["SELECT ?",["a"]]]', b"unsupported type string\n"),
    (b'[["SELECT ?",1e400]]', b"invalid number 1e400\n"),
]

BAD_URLS = [  # (method, target, status, body or None)
    (b"GET", b"/no/such/path", 404, b""),
    (b"GET", b"//db/query", 404, b""),
    (b"GET", b"/no/such/path?timeout=x", 400, b"timeout is not a valid duration\n"),
    (b"GET", b"/db/query?q=%zz", 400, b'invalid URL escape "%zz"\n'),
    (b"GET", b"/db/query?q=1;2", 400, b"invalid semicolon separator in query\n"),
    (b"GET", b"/db/query?q=", 400, b"query parameter not set\n"),
    (b"GET", b"/db/query?retries=x", 400, b"retries is not a valid integer\n"),
    (b"GET", b"/%zz", [400, 404], None),
    (b"PUT", b"/db/execute", 405, b""),
    (b"GET", b"/db/execute", 405, b""),
    (b"DELETE", b"/db/query", 405, b""),
    (b"BREW", b"/db/query", 405, b""),
    (b"get", b"/db/query", 405, b""),
    (b"HEAD", b"/db/query", 405, None),
]


def closes(s):
    """Returns whether the connection closes without further bytes."""
    try:
        return s.recv(1) == b""
    except ConnectionResetError:
        return True
    except socket.timeout:
        return False


@pytest.mark.quick
def test_malformed_http(node):
    for data, expected in MALFORMED:
        with connect(node) as s:
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                s.sendall(data)
            status = read_answer(s)[0]
            assert status in one_of(expected), data[:80]
            assert closes(s), f"closed behind {data[:80]!r}"


@pytest.mark.quick
def test_bad_bodies(node):
    with connect(node) as s:  # one connection: each answer leaves it usable
        for body, message in BAD_BODIES:
            s.sendall(post(b"/db/execute", body))
            assert read_answer(s)[:2] == (400, message), f"body {body[:60]!r}"


@pytest.mark.quick
def test_bad_urls(node):
    for method, target, status, message in BAD_URLS:
        got, body = exchange(node, method + b" " + target + b" HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        assert got in one_of(status), (method, target)
        if message is not None:
            assert body == message, f"words of {method} {target}"


def test_largest_header(node):
    head = b"GET /no/such/path HTTP/1.1\r\nHost: localhost\r\nX: "
    tail = b"\r\n\r\n"
    status, _ = exchange(node, head + b"a" * (HEADER_BYTES_MAX - len(head) - len(tail)) + tail)
    assert status == 404, "a header of just the limit"


def test_bytewise(node):
    request = post(b"/db/query", b'["SELECT 1"]')
    with connect(node) as s:
        for i in range(len(request)):
            s.sendall(request[i:i + 1])
        assert read_answer(s)[0] == 200, "one byte at a time"
        s.sendall(request * 3)  # pipelined
        rest = b""
        answers = 0
        while answers < 3:
            piece = s.recv(65536)
            if not piece:
                break
            rest += piece
            answers = rest.count(b"HTTP/1.1 200")
        assert answers == 3, "three pipelined answers"


def test_expect_continue(node):
    body = b'["SELECT 1"]'
    with connect(node) as s:
        s.sendall(b"POST /db/query HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n"
                  b"Content-Length: %d\r\n\r\n" % len(body))
        assert s.recv(65536)[:12] == b"HTTP/1.1 100", "100 before the body"
        s.sendall(body)
        assert read_answer(s)[0] == 200, "answer behind the body"


def test_resets(node):
    linger = struct.pack("ii", 1, 0)  # close() sends RST
    request = post(b"/db/execute", b'["SELECT 1"]')
    for prefix_len in list(range(0, len(request), 3)) + [len(request)]:
        s = connect(node)
        s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
        s.sendall(request[:prefix_len])
        s.close()
    for prefix_len in range(0, len(request), 5):  # truncated requests with an orderly close
        with connect(node) as s:
            s.sendall(request[:prefix_len])
            s.shutdown(socket.SHUT_WR)
            assert read_answer(s)[0] in [CLOSED, 400], f"half a request of {prefix_len} bytes"


def test_answers_not_read(node):
    query = post(b"/db/query", b'["SELECT hex(zeroblob(100000))"]')
    sockets = []
    for _ in range(20):
        s = connect(node, timeout_s=0.2)
        sockets.append(s)
        with contextlib.suppress(OSError):  # expected: the node stops reading from a client that does not read
            for _ in range(50):
                s.sendall(query)
    check_unharmed(node)
    for s in sockets:
        s.close()


def test_idle_connections(node):
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = 1000 if hard >= 2048 else max(10, hard - 100)
    sockets = [connect(node) for _ in range(wanted)]
    for s in sockets[::2]:
        s.sendall(b"GET /rea")
    check_unharmed(node)
    sockets[1].sendall(HEAD + b"\r\n")
    assert read_answer(sockets[1])[0] == 200, "an idle connection still serves"
    for s in sockets:
        s.close()


def test_pipelined_unread(node):
    """The node stops reading from a client that does not read its responses, and continues when the client reads."""
    before = 1024 * node.memory_kb()
    request = b"GET /debug/vars HTTP/1.1\r\nHost: localhost\r\nX: " + b"x" * 1000 + b"\r\n\r\n"
    with connect(node, timeout_s=1) as s:
        sent, blocked = 0, False
        pending = request * 10000
        try:
            while sent < len(pending):
                sent += s.send(pending[sent:])
        except socket.timeout:
            blocked = True
        assert blocked, "blocked by a node that reads no further"
        check_unharmed(node)
        grown = 1024 * node.memory_kb() - before
        assert grown < UNREAD_GROWTH_MAX, "growth by unread answers"
        # What the kernel took was answered or waits: read on, and all of it is answered, in whole.
        s.settimeout(5)
        expected, got, data = sent // len(request), 0, b""
        while got < expected:
            piece = s.recv(1 << 20)
            if not piece:
                break
            data = data[-11:] + piece  # a status line can span two chunks
            got += data.count(b"HTTP/1.1 200")
        assert got == expected, "answers when it reads after all"
    print(f"     {sent // len(request)} requests were taken, {grown // 1024} KB more in memory", flush=True)


def test_chunked_body_too_large(node):
    """Its length is not announced: refused where it passes the limit, and memory comes back."""
    chunk = b"100000\r\n" + b" " * 0x100000 + b"\r\n"
    with connect(node, timeout_s=60) as s:
        s.sendall(b"POST /db/execute HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n")
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            for _ in range(BODY_BYTES_MAX // 0x100000 + 1):
                s.sendall(chunk)
        assert read_answer(s)[0] in [413, CLOSED], "a chunked body beyond the limit"


def test_many_large_bodies(node):
    """Bodies that never end, 40 MB each: together they are bounded, and others are served."""
    head = b"POST /db/execute HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % BODY_BYTES_MAX
    piece, sockets, refused = b" " * (1 << 20), [], 0
    for _ in range(20):
        s = connect(node, timeout_s=30)
        sockets.append(s)
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            s.sendall(head)
            for _ in range(40):
                s.sendall(piece)
        check_unharmed(node)
    for s in sockets:  # only now, because the bytes that exceed the limit can wait in the socket's buffers for a while
        s.settimeout(0.1)
        with contextlib.suppress(socket.timeout):  # still taken in
            refused += read_answer(s)[0] in (503, CLOSED)
    assert 5 <= refused < 20, "some large bodies of many are refused"
    for s in sockets:
        s.close()


def test_too_many_connections(node, request):
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = CONNECTIONS_MAX + REFUSALS_MAX + 200
    if hard < wanted + 100:
        pytest.skip(f"only {hard} files may be open, {wanted + 100} are needed")
    sockets, query = [], b"GET /db/query?q=SELECT+1 HTTP/1.1\r\nHost: localhost\r\n\r\n"
    # An unused connection would be closed for a new one. A body may pause for 30 s, but headers only for 10 s, which a busy machine needs here.
    unfinished, end = post(b"/db/query", b'["SELECT 1"]')[:-1], b"]"
    request.addfinalizer(lambda: [s.close() for s in sockets])  # after a failure, later tests would get descriptors that select() refuses
    for _ in range(CONNECTIONS_MAX):
        sockets.append(connect(node))
        sockets[-1].sendall(query + unfinished)
    assert {read_answer(s)[0] for s in sockets} == {200}
    for s in (sockets[0], sockets[-1]):
        s.sendall(end + unfinished)
        assert read_answer(s)[0] == 200, "a connection within the limit"
    with connect(node) as s:
        s.sendall(query)
        assert read_answer(s)[:2] == (503, b"too many connections\n"), "one connection too many"
    refused = [connect(node) for _ in range(REFUSALS_MAX + 100)]
    for s in refused:
        s.sendall(query)
    statuses = [read_answer(s)[0] for s in refused]
    assert set(statuses) <= {503, CLOSED}, "many connections too many"
    assert 503 in statuses, "many connections too many"
    for s in sockets[1:] + refused:
        s.close()
    time.sleep(0.5)
    sockets[0].sendall(end)
    assert read_answer(sockets[0])[0] == 200, "the first connection still serves"
    sockets[0].close()


def test_large_body(node):
    value = b"x" * (8 * 1024 * 1024)
    body = b'[["SELECT length(?)","' + value + b'"]]'
    status, answer = exchange(node, post(b"/db/query", body), timeout_s=60)
    assert status == 200, "8 MiB parameter"
    assert b"8388608" in answer, "8 MiB parameter"


@pytest.mark.slow
def test_slow_header(node):
    start = time.monotonic()
    with connect(node, timeout_s=3 * HEADER_TIMEOUT_S) as s:
        s.sendall(b"GET /readyz HT")
        status = read_answer(s)[0]
        spent = time.monotonic() - start
        assert status in [CLOSED, 408], "a header that stalls"
        assert HEADER_TIMEOUT_S / 2 < spent < 2.5 * HEADER_TIMEOUT_S, "time until it is closed"
