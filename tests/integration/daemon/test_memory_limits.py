"""Nodes with little memory: requests succeed, wait or are refused, and one database leaves memory for the others."""
import base64
import concurrent.futures
import contextlib
import json
import os
import resource
import socket
import sqlite3
import time

import pytest

from common import begin_transaction, errors, failure_text, kill_and_start, series, wait_applied, with_memory
from harness import eventually, sanitized, until
from harness.slowness import Disk
from harness.websocket import WebSocket, frame, handshake
from integration.databases.test_databases_backup import ARCHIVE, archived, backed_up, configure
from integration.programs.test_pages_parts import commit_file


def index_in_little_memory(cluster, rows, megabytes, node_count):
    """CREATE INDEX on a table that is larger than the memory of each node."""
    names = [str(i + 1) for i in range(node_count)]
    wrappers = [with_memory(cluster, name, megabytes) for name in names]
    nodes = []
    for name, wrapper in zip(names, wrappers):
        join = ["-join", f"http://localhost:{nodes[0].http}"] if nodes else []
        nodes.append(cluster.node(name, flags=["-on-disk", *join], wrapper=wrapper).start())
    for node in nodes:
        node.wait_ready()
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)")
    patient = "/db/execute?db_timeout=1h&timeout=1h"
    for first in range(0, rows, 500000):
        count = min(500000, rows - first)
        insert = ("INSERT INTO t(a, b) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<?) "
                  "SELECT random(), i FROM n")
        nodes[0].request("POST", patient, [[insert, count]], timeout_s=3600)
    begun = time.monotonic()
    answer = nodes[0].request("POST", patient, ["CREATE INDEX i ON t(a)"], timeout_s=3600)
    print(f"  CREATE INDEX on {rows} rows: {time.monotonic() - begun:.1f} s")
    assert answer.json() == {"results": [{}]}, "CREATE INDEX"
    for node in nodes:
        end = time.monotonic() + 600
        while not node.rows("SELECT 1 FROM sqlite_schema WHERE name='i'") and time.monotonic() < end:
            time.sleep(0.5)
        assert node.rows("SELECT count(*) FROM t INDEXED BY i WHERE a>=-1e99") == [[rows]], f"node {node.name}: rows by the index"
        assert node.process.poll() is None, f"node {node.name} runs"


@pytest.mark.slow
@pytest.mark.real_disk
def test_index_of_20_million_rows_fits_in_256_mb(cluster):
    index_in_little_memory(cluster, 20000000, 256, 3)


@pytest.mark.slow
@pytest.mark.real_disk
def test_index_of_2_million_rows_fits_in_64_mb(cluster):
    index_in_little_memory(cluster, 2000000, 64, 1)


def test_warning_near_the_memory_limit(cluster):
    if sanitized(cluster.binary):
        pytest.skip("a sanitizer maps more memory than the limit allows")
    node = cluster.start()
    node.execute("CREATE TABLE t(b)")
    for _ in range(11):
        node.execute("INSERT INTO t SELECT zeroblob(1000000) FROM json_each('[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20]')")
    node.terminate()
    assert "restart the node with -on-disk" not in node.log()
    node.wrapper = ["prlimit", f"--data={400 << 20}"]
    node.start()
    eventually(lambda: "restart the node with -on-disk" in node.log(), "the warning")


MB = 1 << 20


MEMORY_MB = 256
BLOBS = ["INSERT INTO t VALUES(zeroblob(9999))"] * 25000


def large_file(cluster):
    path = os.path.join(cluster.root, "large.db")
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript(f"PRAGMA synchronous=OFF; CREATE TABLE t(v); INSERT INTO t SELECT zeroblob({MB}) FROM {series(MEMORY_MB + 16)}")
    with open(path, "rb") as f:
        return f.read()


def vacuum(node, _field):
    """The table fills 60 % of the memory, or as much of it as the node accepts."""
    for _ in range(MEMORY_MB * 6 // 10 // 4):
        if failure_text(node, "/db/execute", [f"INSERT INTO ballast VALUES(zeroblob({4 * MB}))"]):
            break
    return failure_text(node, "/db/execute", ["VACUUM"])


TOO_LARGE = {
    "VACUUM": vacuum,
    "a load": lambda node, cluster: failure_text(node, "/db/load", large_file(cluster)),
    "25,000 inserts": lambda node, _: failure_text(node, "/db/execute", BLOBS),
    "one statement": lambda node, _: failure_text(node, "/db/execute", [f"INSERT INTO t SELECT zeroblob(9999) FROM {series(30000)}"]),
    "in a transaction": lambda node, _: failure_text(node, begin_transaction(node), [f"INSERT INTO t SELECT zeroblob(9999) FROM {series(30000)}"]),
}


def skip_with_sanitizers(cluster):
    if sanitized(cluster.binary):
        pytest.skip("the memory of a program with sanitizers cannot be limited; .ci/run runs it with the preset check")


def too_little_memory(cluster, wrapper, names):
    skip_with_sanitizers(cluster)
    for number, name in enumerate(names):
        node = cluster.start(str(number), wrapper=wrapper)
        node.execute("CREATE TABLE t(v); CREATE TABLE ballast(v)")
        node.execute(BLOBS[0])
        assert "memory" in (TOO_LARGE[name](node, cluster) or "success"), name
        assert errors(node, "/db/execute", ["INSERT INTO t VALUES(2)"]) == [], f"{name}: the next write"
        kill_and_start(node)
        assert node.rows("SELECT count(*) FROM t", "strong") == [[2]], f"{name}: rows after a restart"
        node.kill()


def test_writes_beyond_rlimit_data_are_refused(cluster):
    too_little_memory(cluster, ["sh", "-c", f'ulimit -d {MEMORY_MB * 1024}; exec "$@"', "sh"], TOO_LARGE)


def test_stacks_leave_rlimit_data_to_the_budget(cluster):
    skip_with_sanitizers(cluster)
    node = cluster.start(wrapper=["prlimit", f"--data={MEMORY_MB * MB}"])
    node.execute("CREATE TABLE t(v)")
    with open(f"/proc/{node.process.pid}/status") as status:
        kilobytes = next(int(line.split()[1]) for line in status if line.startswith("VmData:"))
    assert kilobytes * 1024 < MEMORY_MB * MB / 8


def test_memory_reserve_holds_with_transactions_and_an_old_reader(cluster):
    skip_with_sanitizers(cluster)
    node = cluster.start("1", wrapper=["sh", "-c", f'ulimit -d {4 * MEMORY_MB * 1024}; exec "$@"', "sh"])
    node.execute("CREATE TABLE t(v)")
    insert = [f"INSERT INTO t VALUES(zeroblob({4 * MB}))"]

    def fill():
        return next(filter(None, (failure_text(node, "/db/execute", insert) for _ in range(MEMORY_MB))), "success")

    fill()
    node.execute("DELETE FROM t WHERE rowid <= 10")
    reader = node.request("POST", "/db/transaction?mode=read").json()["transaction"]
    node.request("POST", f"/db/transaction/{reader}", ["SELECT count(*) FROM t"])
    assert "memory" in fill(), "writes while a reader keeps older pages"
    path = begin_transaction(node)
    node.request("POST", path, ["DELETE FROM t WHERE 0"])
    assert "memory" in (failure_text(node, path, insert) or "success"), "a later step of a transaction"
    assert node.request("POST", f"/db/transaction/{reader}/commit").status == 200
    node.execute("DELETE FROM t WHERE rowid <= 20")
    until(lambda: not failure_text(node, "/db/execute", ["INSERT INTO t VALUES(1)"]), lambda: "a write after a DELETE")


@pytest.mark.real_disk
def test_writes_beyond_the_limit_of_a_control_group_are_refused(cluster):
    too_little_memory(cluster, with_memory(cluster, "writes", MEMORY_MB), ["VACUUM", "a load", "25,000 inserts"])


# ---- one budget for the node; `-s` shows the peaks ----

both_modes = pytest.mark.parametrize("flags", [[], ["-on-disk"]], ids=["memory", "disk"])
ROW = "SELECT v FROM large"


def start_small(node):
    """Without a control group, RLIMIT_DATA only tells the node its limit: it would also count freed memory."""
    node.start()
    eventually(lambda: "rqlited starting" in node.log_since_start(), "the node has read its limit")
    resource.prlimit(node.process.pid, resource.RLIMIT_DATA, resource.getrlimit(resource.RLIMIT_DATA))
    node.wait_ready(120)
    return node


def small_node(cluster, name, flags):
    skip_with_sanitizers(cluster)
    try:
        wrapper = with_memory(cluster, name, MEMORY_MB)
    except pytest.skip.Exception:
        wrapper = ["prlimit", f"--data={MEMORY_MB * MB}:"]
    return start_small(cluster.node(name, flags=flags, wrapper=wrapper))


def replica_of(leader):
    return ["-join", f"http://localhost:{leader.http}", "-raft-non-voter"]


def sql(node, name, statement, endpoint="request"):
    return node.request("POST", f"/databases/{name}/db/{endpoint}", [statement], 120)


def create(node, *names):
    for name in names:
        assert node.request("PUT", f"/databases/{name}", timeout_s=60).status == 201
        sql(node, name, "CREATE TABLE t(v)").result()


def create_tenants(node):
    create(node, "hostile", "neighbour")
    sql(node, "hostile", "CREATE TABLE large AS SELECT printf('%*s', 20000000, '') AS v").result()


def metric(node, name):
    return next(float(line.split()[1]) for line in node.request("GET", "/metrics").text.splitlines() if line.startswith(f"rqlited_{name} "))


@contextlib.contextmanager
def neighbour_of(*nodes):
    """Reads and writes of another database succeed during the block and after it, and the nodes stay below their limit."""
    def use():
        sql(nodes[0], "neighbour", ["REPLACE INTO t(rowid, v) VALUES(1, ?)", "x" * 200000]).result()
        assert len(sql(nodes[0], "neighbour", "SELECT v FROM t WHERE rowid = 1").rows()[0][0]) == 200000

    def repeat():
        while not ended:
            use()
            time.sleep(0.05)

    ended = False
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        repeated = pool.submit(repeat)
        try:
            yield
        finally:
            ended = True
        repeated.result()
    use()
    for node in nodes:
        assert node.running()
        peak_mb = node.memory_kb("VmHWM") // 1024
        print(f"  node {node.name}: peak of {peak_mb} MB")
        assert peak_mb < MEMORY_MB


def post(cluster, node, path, body, missing=0):
    s = cluster.enter_context(socket.create_connection(("127.0.0.1", node.http), 60))
    with contextlib.suppress(ConnectionError):  # a refusal can precede the end of the body
        s.sendall(f"POST /databases/hostile{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body) + missing}\r\n\r\n{body}".encode())
    return s


def unread(path, body):
    """Ten requests one after the other, then ten at once."""
    def send(cluster, node):
        for count in [1] * 10 + [10]:
            for s in [post(cluster, node, path, json.dumps(body)) for _ in range(count)]:
                assert s.recv(5) == b"HTTP/"
    return send


def unread_websockets(cluster, node):
    for _ in range(12):
        ws = cluster.enter_context(contextlib.closing(WebSocket(node, headers="x-namespace: hostile\r\n"))).hello()
        ws.call("open_stream", stream_id=1)
        ws.send("execute", stream_id=1, stmt={"sql": ROW})
        assert ws.input.read(1)


def unfinished_bodies(cluster, node):
    for _ in range(14):
        post(cluster, node, "/db/execute", " " * (20 * MB), missing=1)


def escaped_texts(_cluster, node):
    for megabytes, endpoint in (40, "query"), (28, "query"), (40, "execute"):
        text = f"CAST(zeroblob({megabytes * MB}) AS TEXT)" if endpoint == "query" else f"printf('%.*c', {megabytes * MB}, '<')"
        statement = f"SELECT {text}" if endpoint == "query" else f"INSERT INTO t VALUES(1) RETURNING {text}"
        assert "memory" in sql(node, "hostile", statement, endpoint).text
    assert sql(node, "hostile", "SELECT count(*) FROM t").rows() == [[0]]


HOSTILE = {
    "results": unread("/db/query", [f"{ROW}, {series(3)}"]),
    "returning": unread("/db/execute", ["INSERT INTO t VALUES(1) RETURNING printf('%*s', 15000000, '')"]),
    "libsql": unread("/v2/pipeline", {"requests": [{"type": "execute", "stmt": {"sql": ROW}}]}),
    "websockets": unread_websockets,
    "bodies": unfinished_bodies,
    "escapes": escaped_texts,
}


@pytest.mark.real_disk
@both_modes
@pytest.mark.parametrize("kind", HOSTILE)
def test_requests_of_one_database_leave_memory(cluster, flags, kind):
    node = small_node(cluster, "1", flags)
    create_tenants(node)
    with neighbour_of(node), contextlib.ExitStack() as clients:
        HOSTILE[kind](clients, node)
        assert len(sql(node, "neighbour", f"SELECT hex(zeroblob({2 * MB}))").rows()[0][0]) == 4 * MB
    assert metric(node, "memory_refusals_total") > 0
    eventually(lambda: "memory_low of node" in node.log(), "the condition")
    eventually(lambda: "the last one for the database hostile" in node.log(), "the warning")
    eventually(lambda: sql(node, "hostile", ROW).status == 200, "the memory is free again")


def websocket_with(clients, node, requests):
    """Returns when the node has taken all requests, or has closed the socket."""
    ws = clients.enter_context(contextlib.closing(WebSocket(node, headers="x-namespace: hostile\r\n"))).hello()
    with contextlib.suppress(ConnectionError):
        ws.socket.sendall(b"".join(frame(json.dumps({"type": "request", "request_id": 0, "request": r}).encode()) for r in requests))
        ws.send("close_sql", sql_id=9)
        received = b""
        while b"close_sql" not in received and (data := ws.input.read1(MB)):
            received += data


def open_streams(count):
    return [{"type": "open_stream", "stream_id": i} for i in range(count)]


def stored_texts(clients, node):
    websocket_with(clients, node, [
        *open_streams(1), {"type": "store_sql", "sql_id": 1, "sql": "SELECT 1 --" + "x" * 20000},
        {"type": "execute", "stream_id": 0, "stmt": {"sql": "DELETE FROM t"}},
        *[{"type": "execute", "stream_id": 0, "stmt": {"sql_id": 1}}] * 150])


def cursors(clients, node):
    batch = {"steps": [{"stmt": {"sql": "SELECT zeroblob(10000)"}}]}
    websocket_with(clients, node, [*open_streams(200), *({"type": "open_cursor", "stream_id": i, "cursor_id": i, "batch": batch} for i in range(200))])


def small_batches(clients, node):
    steps = [{"stmt": {"sql": "DELETE FROM t"}}] + [{"stmt": {"sql": "SELECT 1"}}] * 1100
    post(clients, node, "/v2/pipeline", json.dumps({"requests": [{"type": "batch", "batch": {"steps": steps}}]}, separators=",:"))


def idle_streams(clients, node):
    websocket_with(clients, node, open_streams(256))


@pytest.mark.real_disk
@pytest.mark.parametrize("connect", [stored_texts, idle_streams, *(pytest.param(c, marks=pytest.mark.slow) for c in (cursors, small_batches))])
def test_many_small_requests_leave_memory(cluster, connect):
    node = small_node(cluster, "1", ["-on-disk", "-tx-lock-idle=5m", "-tx-lock-timeout=5m", "-tx-idle-timeout=5m", "-tx-busy-timeout=5m"])
    create(node, "hostile", "neighbour")
    path = "/databases/hostile/db/transaction"
    path += "/" + node.request("POST", path).json()["transaction"]
    node.request("POST", path, ["INSERT INTO t VALUES(1)"]).result()  # other writes now wait
    with neighbour_of(node), contextlib.ExitStack() as clients:
        for _ in range(150):
            for _ in range(10):
                connect(clients, node)
            if metric(node, "memory_refusals_total") > 0:
                break
        assert metric(node, "memory_refusals_total") > 0
        for _ in range(80):
            connect(clients, node)
        assert metric(node, "memory_work_bytes") < 170 * MB
    assert node.request("POST", f"{path}/commit").status == 200


@contextlib.contextmanager
def unread_requests(node, paths):
    """A connection with pipelined requests. Small segments keep the kernel from buffering the responses."""
    with socket.socket() as s:
        s.settimeout(60)
        s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
        s.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 256)
        s.connect(("127.0.0.1", node.http))
        with contextlib.suppress(ConnectionError):
            s.sendall("".join(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n" for path in paths).encode())
            s.recv(1)
        yield


@pytest.mark.real_disk
def test_unread_static_files_leave_memory(cluster):
    """They need no permission."""
    node = small_node(cluster, "1", ["-on-disk"])
    create(node, "neighbour")
    with neighbour_of(node), contextlib.ExitStack() as clients:
        for _ in range(900):
            clients.enter_context(unread_requests(node, ["/openapi.yaml"] * 10))
        assert metric(node, "memory_work_bytes") < 130 * MB
        assert metric(node, "memory_refusals_total") > 0
        assert node.request("HEAD", "/openapi.yaml").status == 200
    eventually(lambda: node.request("GET", "/openapi.yaml").status == 200, "the memory is free again")


def allow_connections(count):
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    if descriptors < 2 * count:
        pytest.skip("the limit of open files is too low")
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))


@pytest.mark.real_disk
def test_websockets_with_long_urls_leave_memory(cluster):
    """A handshake needs no credentials, and its socket keeps both the URL and a decoded copy."""
    lengths = [520000] * 220 + [7900] * 3500
    allow_connections(len(lengths))
    node = small_node(cluster, "1", ["-on-disk"])
    create(node, "neighbour")
    with neighbour_of(node), contextlib.ExitStack() as clients:
        for length in lengths:
            s = clients.enter_context(socket.create_connection(("127.0.0.1", node.http), 60))
            with contextlib.suppress(ConnectionError):
                s.sendall(handshake("/?q=%41" + "a" * length))
                s.recv(1)


QUERY = "/db/query?q=SELECT+1&level=none"
WAITING_QUERY = f"{QUERY}&wait_index=999999999&timeout=5m"


@pytest.mark.real_disk
@pytest.mark.parametrize(("paths", "max_mb"), [
    pytest.param(["/version"] * 600, 58, id="only small ones"),
    pytest.param(["/version"] * 90 + [WAITING_QUERY], 32, id="then one that waits"),
    pytest.param([QUERY] + ["/version"] * 90 + [WAITING_QUERY], 44, id="on a connection of a database")])
def test_unread_small_responses_leave_memory(cluster, paths, max_mb):
    count = 3000
    allow_connections(count)
    node = small_node(cluster, "1", ["-on-disk"])
    create(node, "neighbour")
    with neighbour_of(node), contextlib.ExitStack() as clients:
        before_kb = node.memory_kb("RssAnon")
        for _ in range(count):
            clients.enter_context(unread_requests(node, paths))
        growth_kb = node.memory_kb("RssAnon") - before_kb
        print(f"growth: {growth_kb // 1024} MB")
        assert growth_kb * 1024 < max_mb * MB


@pytest.mark.real_disk
def test_unread_change_streams_leave_memory(cluster):
    node = small_node(cluster, "1", ["-on-disk", "-cdc-config", "stream"])
    create(node, "hostile", "neighbour")
    sql(node, "hostile", f"INSERT INTO t VALUES(zeroblob({10 * MB}))").result()
    path = "/databases/hostile/db/changes?after=0"
    with neighbour_of(node), contextlib.ExitStack() as clients:
        for _ in range(30):
            s = clients.enter_context(socket.create_connection(("127.0.0.1", node.http), 60))
            s.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            with s.makefile("rb") as response:
                if b"200" in response.readline():
                    response.read(2000)
    assert metric(node, "memory_refusals_total") > 0
    eventually(lambda: metric(node, "memory_work_bytes") < 50 * MB, "the memory is free again")
    assert len(node.request("GET", f"{path}&nofollow").text) > 10 * MB


@pytest.mark.real_disk
def test_a_long_url_does_not_count_for_the_database_of_the_previous_request(cluster):
    """A proxy uses one connection for the requests of all tenants."""
    node = small_node(cluster, "1", [])
    create(node, "hostile", "neighbour")
    kept = cluster.enter_context(contextlib.closing(node.client()))
    assert kept.request("GET", "/databases/hostile/db/query?q=SELECT+1").rows() == [[1]]
    for size in [8 * MB] * 14 + [MB] * 16 + [100000] * 30 + [9000] * 30:
        s = cluster.enter_context(socket.create_connection(("127.0.0.1", node.http), 60))
        with contextlib.suppress(ConnectionError):
            s.sendall(f"POST /databases/hostile/db/query HTTP/1.1\r\nHost: localhost\r\nContent-Length: {size + 1}\r\n\r\n".encode() + bytes(size))
    eventually(lambda: metric(node, "memory_refusals_total") > 0, "a body is refused")
    assert kept.request("GET", f"/databases/neighbour/db/query?q=SELECT+length('{'x' * 200000}')").rows() == [[200000]]


@pytest.mark.real_disk
@pytest.mark.parametrize(("path", "user"), [("/databases/neighbour", "neighbour:wrong"), ("/databases/neighbour", "hostile:p"), ("", "hostile:p")])
def test_a_body_counts_only_for_a_database_of_its_credentials(cluster, path, user):
    users = [{"username": name, "password": "p", "default_database": name, "databases": {name: ["all"]}} for name in ("hostile", "neighbour")]
    users += [{"username": "*", "perms": ["ready", "status"]}, {"username": "root", "password": "p", "perms": ["all"]}]
    with open(os.path.join(cluster.root, "users.json"), "w", encoding="utf-8") as f:
        json.dump(users, f)
    node = small_node(cluster, "1", ["-auth", f.name])
    for name in "hostile", "neighbour":
        assert node.request("PUT", f"/databases/{name}", user="root:p").status == 201
    head = f"POST {path}/db/query HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {base64.b64encode(user.encode()).decode()}\r\n"
    for size in [8 * MB] * 14 + [MB] * 16 + [100000] * 30:
        s = cluster.enter_context(socket.create_connection(("127.0.0.1", node.http), 60))
        with contextlib.suppress(ConnectionError):
            s.sendall(f"{head}Content-Length: {size + 1}\r\n\r\n".encode() + bytes(size))
    eventually(lambda: metric(node, "memory_refusals_total") > 0, "a body is refused")
    assert node.request("POST", f"{path}/db/query", [["SELECT length(?)", "x" * 4 * MB]], user="neighbour:p").rows() == [[4 * MB]]


@pytest.mark.real_disk
def test_a_dump_too_large_for_one_write_is_loaded_as_a_file(cluster):
    node = small_node(cluster, "1", ["-on-disk"])
    text = "BEGIN; CREATE TABLE t(v);" + f"INSERT INTO t VALUES('{'x' * MB}');" * 45 + "COMMIT;"
    assert not failure_text(node, "/db/load", text.encode())
    assert node.rows("SELECT count(*) FROM t") == [[45]]


VIEWS = [f"CREATE VIEW v{i} AS SELECT * FROM t WHERE v IN ({'1,' * 45000}2);" for i in range(12)]
LARGE_SCHEMA = "the schema of this database would take more than 16 MB"


@pytest.mark.real_disk
def test_a_schema_takes_a_sixteenth_of_the_memory(cluster):
    node = small_node(cluster, "1", ["-on-disk"])
    node.execute("CREATE TABLE t(v)")
    path = os.path.join(cluster.root, "views.db")
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript("".join(VIEWS))
    with open(path, "rb") as f:
        data = f.read()
    assert LARGE_SCHEMA in str(failure_text(node, "/db/load", data))
    assert LARGE_SCHEMA in commit_file(node, data).text
    for statements in VIEWS, [*VIEWS, "BEGIN; CREATE TABLE u(v); ROLLBACK"]:
        assert LARGE_SCHEMA in str(failure_text(node, "/db/execute", statements))
    assert LARGE_SCHEMA in str(failure_text(node, begin_transaction(node), VIEWS))
    assert LARGE_SCHEMA in str(failure_text(node, "/db/load", ("".join(VIEWS) + f"/*{' ' * MB}*/ DELETE FROM t;" * 33).encode()))
    assert node.rows("SELECT name FROM sqlite_schema") == [["t"]]
    refused = next(view for view in VIEWS if failure_text(node, "/db/execute", [view]))
    assert node.rows("SELECT count(*) FROM t") == [[0]]
    assert metric(node, "memory_work_bytes") < 36 * MB, "only the writer and one read connection have the schema"
    node.execute("DROP VIEW v0")
    node.execute(refused)


@pytest.mark.slow
@pytest.mark.real_disk
def test_the_writer_and_one_reader_keep_a_large_schema(cluster):
    node = small_node(cluster, "1", ["-on-disk"])
    columns = ",".join(f"column_{i} TEXT DEFAULT 0" for i in range(150))
    node.execute("".join(f"CREATE TABLE t{i}({columns});" for i in range(520)))
    for count in 1, 2, 3:
        node.execute(f"INSERT INTO t0(column_0) SELECT zeroblob(3000) FROM {series(1000)}")
        assert node.rows("SELECT count(*) FROM t0") == [[count * 1000]]
    assert metric(node, "memory_work_bytes") > 44 * MB, "two copies of 19 MB, and cached pages"


@pytest.mark.real_disk
def test_a_schema_from_a_larger_node_stays_usable(cluster):
    node = small_node(cluster, "1", ["-on-disk"])
    wrapper, node.wrapper = node.wrapper, []
    kill_and_start(node)
    node.execute("CREATE TABLE t(v);" + "".join(VIEWS))
    node.terminate()
    node.wrapper = wrapper
    start_small(node)
    assert LARGE_SCHEMA in str(failure_text(node, "/db/execute", ["CREATE TABLE u(v)"]))
    for statement in "INSERT INTO t VALUES(1)", "CREATE TABLE IF NOT EXISTS t(v)", "DROP VIEW v0":
        node.execute(statement)
    assert node.rows("SELECT * FROM v1") == [[1]]


@pytest.mark.real_disk
def test_schemas_of_many_databases_leave_memory(cluster):
    node = small_node(cluster, "1", ["-on-disk"])
    names = [f"d{i}" for i in range(60)]
    columns = ",".join(f"c{i} DEFAULT 0" for i in range(200))
    create(node, "neighbour", *names)
    with neighbour_of(node):
        for name in names:
            sql(node, name, "".join(f"CREATE TABLE t{i}({columns});" for i in range(30)), "execute").result()
        for name in names:
            sql(node, name, "INSERT INTO t VALUES(1)").result()
            assert sql(node, name, "SELECT v FROM t", "query").rows() == [[1]]
    eventually(lambda: metric(node, "memory_work_bytes") < 80 * MB, "idle databases free their schemas")


@pytest.mark.real_disk
@pytest.mark.parametrize("statement", ["INSERT INTO t VALUES(length(randomblob(120000000)))",
                                       f"INSERT INTO t VALUES(1) RETURNING CAST(zeroblob({20 * MB}) AS TEXT)"])
def test_a_write_that_can_never_fit_is_not_retried(cluster, statement):
    node = small_node(cluster, "1", ["-on-disk"])
    node.execute("CREATE TABLE t(v)")
    answer = node.request("POST", "/db/execute", [statement])
    assert answer.status == 200
    assert "memory" in answer.json()["error"]
    node.request("POST", "/db/execute?queue", [statement])
    assert node.request("POST", "/db/execute?queue&wait&timeout=20s", ["INSERT INTO t VALUES(2)"], 30).status == 200


@pytest.mark.slow
@pytest.mark.real_disk
def test_a_queued_write_is_dropped_if_its_own_database_has_the_memory(cluster):
    node = small_node(cluster, "1", [])
    create(node, "a")
    node.execute("CREATE TABLE t(v)")
    for _ in range(48):
        node.execute(f"INSERT INTO t SELECT zeroblob(3900) FROM {series(1000)}")
    assert sql(node, "default", f"INSERT INTO t SELECT zeroblob(3900) FROM {series(5700)}", "execute?queue").status == 200
    eventually(lambda: "trying again every second" in node.log(), "the first refusal")
    assert node.request("POST", "/db/execute?queue&wait&timeout=110s", ["DELETE FROM t WHERE rowid=1"], 120).status == 200
    assert node.rows("SELECT count(*) FROM t") == [[47999]]


@pytest.mark.slow
@pytest.mark.real_disk
def test_a_queued_write_waits_for_memory_that_another_database_has(cluster):
    node = small_node(cluster, "1", ["-on-disk"])
    create(node, "hostile", "neighbour")
    with contextlib.ExitStack() as clients:
        while metric(node, "memory_refusals_total") == 0:
            idle_streams(clients, node)
        assert sql(node, "neighbour", f"INSERT INTO t VALUES(length(randomblob({70 * MB})))", "execute?queue").status == 200
        time.sleep(70)
        assert sql(node, "neighbour", "SELECT v FROM t").rows() == []
    eventually(lambda: sql(node, "neighbour", "SELECT v FROM t").rows() == [[70 * MB]], "the write")


@pytest.mark.slow
@pytest.mark.real_disk
def test_captured_rows_of_many_databases_leave_memory(cluster):
    flags = ["-on-disk", "-cdc-config", "stream", "-raft-heartbeat-timeout=10s", "-raft-election-timeout=10s", "-raft-leader-lease-timeout=10s"]
    leader = small_node(cluster, "1", flags)
    follower = small_node(cluster, "2", [*flags, "-join", f"http://localhost:{leader.http}"])
    names = [f"d{i}" for i in range(10)]
    create(leader, "neighbour", *names)

    def write(name):
        while (answer := sql(leader, name, f"INSERT INTO t SELECT randomblob(3900) FROM {series(3500)}", "execute")).status == 503:
            time.sleep(1 + names.index(name) / 5)
        return answer.result()["rows_affected"]

    with neighbour_of(leader, follower), concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
        assert list(pool.map(write, names)) == [3500] * len(names)


@pytest.mark.real_disk
@both_modes
def test_forwarded_results_leave_memory(cluster, flags):
    leader = small_node(cluster, "1", flags)
    follower = small_node(cluster, "2", flags + replica_of(leader))
    create_tenants(follower)
    with neighbour_of(follower, leader):
        unread("/db/query", [ROW])(cluster, follower)
        refusal = sql(follower, "hostile", ROW, "query")
    assert refusal.status == 503
    assert 'the database "hostile" would exceed its share' in refusal.text


def test_a_database_is_created_although_the_default_one_fills_the_memory(cluster):
    node = small_node(cluster, "1", [])
    node.execute("CREATE TABLE t(v)")
    until(lambda: "no memory left" in sql(node, "default", "INSERT INTO t VALUES(zeroblob(1000000))").text, "a refusal")
    create(node, "a")


@pytest.mark.real_disk
def test_a_named_database_can_exceed_the_memory(cluster):
    node = small_node(cluster, "1", [])
    create_tenants(node)
    insert = f"INSERT INTO t VALUES(zeroblob({2 * MB}))"
    with neighbour_of(node):
        for _ in range(MEMORY_MB // 2):
            sql(node, "hostile", insert).result()
        assert metric(node, "memory_pages_bytes") < MB
        assert 0 < metric(node, "page_cache_bytes") <= node.status("store.memory.plan")["page_cache"] == MEMORY_MB * MB // 8
        HOSTILE["results"](cluster, node)
        for _ in range(5):
            sql(node, "neighbour", insert).result()


@pytest.mark.real_disk
@pytest.mark.parametrize("way", ["load", *(pytest.param(each, marks=pytest.mark.slow) for each in ("backup", "archive"))])
def test_an_empty_node_restores_what_a_full_one_has_accepted(cluster, way):
    path = configure(cluster, **(ARCHIVE | {"interval": "1h"} if way == "archive" else {"interval": "3s"}))
    full = small_node(cluster, "1", [] if way == "load" else ["-auto-backup", path])
    count = 0
    full.execute("CREATE TABLE t(v)")
    while "memory" not in sql(full, "default", f"INSERT INTO t VALUES(printf('%*s', {2 * MB}, ''))").text or count < 60:
        count = full.rows("SELECT count(*) FROM t")[0][0]
    if way == "load":
        node = small_node(cluster, "2", [])
        data = full.request("GET", "/db/backup", timeout_s=120).body
        for _ in "into an empty database", "into a full one":
            assert not failure_text(node, "/db/load", data)
    else:
        (archived if way == "archive" else backed_up)(full)
        full.kill()
        node = small_node(cluster, "2", ["-auto-restore", path, *(["-restore-to", "latest"] if way == "archive" else [])])
    assert sql(node, "default", "SELECT count(*) FROM t").rows() == [[count]]
    print(f"  {2 * count} MB restored with a peak of {node.memory_kb('VmHWM') // 1024} MB")
    assert node.memory_kb("VmHWM") // 1024 < MEMORY_MB


@pytest.mark.real_disk
def test_a_reader_of_one_database_leaves_memory_for_the_entries_of_another(cluster):
    skip_with_sanitizers(cluster)
    leader = cluster.start("1")
    create(leader, "read", "written", "neighbour")
    node = small_node(cluster, "2", replica_of(leader))

    def fill(name):
        for _ in range(70):
            sql(leader, name, f"INSERT INTO t VALUES(zeroblob({2 * MB}))").result()
        return sql(node, name, "SELECT count(*) FROM t", "query?level=linearizable&linearizable_timeout=1m&timeout=1m").rows()

    fill("read")
    with neighbour_of(node), contextlib.closing(node.client(60)) as reader:
        reader.connect()
        reader.connection.request("GET", "/databases/read/db/query?level=none&q=SELECT+v+FROM+t")
        assert fill("written") == [[70]]


@pytest.mark.real_disk
@both_modes
def test_concurrent_forks_leave_memory(cluster, flags):
    node = small_node(cluster, "1", flags)
    create(node, "template", "neighbour")
    for _ in range(15):
        sql(node, "template", f"INSERT INTO t VALUES(zeroblob({2 * MB}))").result()

    def fork(i):
        return node.request("PUT", f"/databases/fork{i}?timeout=2m", {"from": "template"}, 120).status

    with neighbour_of(node), concurrent.futures.ThreadPoolExecutor(12) as pool:
        assert set(pool.map(fork, range(12))) == {201}


@pytest.mark.real_disk
@both_modes
@pytest.mark.parametrize(("source", "count"), [("snapshots", 14), *(pytest.param(s, 24, marks=pytest.mark.slow) for s in ("snapshots", "log"))])
def test_databases_that_exceed_the_memory_catch_up_and_are_read(cluster, flags, source, count):
    skip_with_sanitizers(cluster)
    names = [f"d{i}" for i in range(count)]
    leader = cluster.start("1")
    create(leader, "neighbour", *names)
    for name in names:
        sql(leader, name, f"INSERT INTO t SELECT zeroblob(2000) FROM {series(10240)}").result()  # 20 MB
    if source == "snapshots":
        assert leader.request("POST", "/snapshot?trailing_logs=1", timeout_s=120).status == 200
    node = small_node(cluster, "2", flags + replica_of(leader))

    def read(name):
        return sql(node, name, "SELECT count(v) FROM t", "query?level=linearizable&linearizable_timeout=1m&timeout=1m").rows()

    with neighbour_of(node):
        wait_applied([leader, node])
    assert ("installed the snapshot" in node.log()) == (source == "snapshots")
    node.terminate(120)
    start_small(node)
    with neighbour_of(node), concurrent.futures.ThreadPoolExecutor(count) as pool:
        assert list(pool.map(read, names)) == [[[10240]]] * count
        assert list(map(read, names)) == [[[10240]]] * count


@pytest.mark.slow
@pytest.mark.real_disk
@both_modes
@pytest.mark.parametrize("value", ["zeroblob(2000)", "randomblob(400) || zeroblob(1600)"], ids=["cached log", "log on disk"])
def test_databases_with_interleaved_entries_catch_up_within_the_memory(cluster, flags, value):
    skip_with_sanitizers(cluster)
    names = [f"d{i}" for i in range(16)]
    leader = cluster.start("1")
    create(leader, "neighbour", *names)
    for name in names * 20:
        sql(leader, name, f"INSERT INTO t SELECT {value} FROM {series(512)}").result()  # 1 MB
    node = small_node(cluster, "2", flags + replica_of(leader))
    with neighbour_of(node):
        wait_applied([leader, node])
    assert "installed the snapshot" not in node.log()
    assert "[repair]" not in node.log()
    for name in names:
        assert sql(node, name, "SELECT count(v) FROM t", "query?level=none").rows() == [[20 * 512]]


@pytest.mark.slow
@pytest.mark.real_disk
def test_reads_that_wait_for_an_entry_do_not_keep_the_memory(cluster):
    """The entries wait for the database `large`, which needs the memory of the databases that are read."""
    skip_with_sanitizers(cluster)
    names = [f"d{i}" for i in range(4)]
    insert = f"INSERT INTO t SELECT zeroblob(2000) FROM {series(512)}"  # 1 MB
    leader = cluster.start("1")
    create(leader, "large", *names)
    node = small_node(cluster, "2", replica_of(leader))
    for name in names * 28:
        sql(leader, name, insert).result()
    wait_applied([leader, node])
    for name in names:
        sql(node, name, "SELECT 1", "query?level=none").result()
    node.pause()
    for _ in range(130):
        sql(leader, "large", insert).result()
    index = leader.status()["store"]["raft"]["commit_index"]
    node.resume()

    def write_and_read(name):
        sql(leader, name, "REPLACE INTO t(rowid, v) VALUES(1, random())").result()
        assert sql(node, name, "SELECT max(rowid) FROM t", "query?level=linearizable").status in (200, 503)
        return node.status()["store"]["raft"]["applied_index"] >= index

    with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
        list(pool.map(lambda name: until(lambda: write_and_read(name), node.tail), names))
    assert sql(node, "large", "SELECT count(v) FROM t", "query?level=none").rows() == [[130 * 512]]
    print(f"peak: {node.memory_kb('VmHWM') // 1024} MB")


@pytest.mark.slow
@pytest.mark.real_disk
def test_a_backlog_of_small_changes_to_many_pages_fits(cluster):
    """Each entry has a few kilobytes, and changes 2 MB of pages."""
    skip_with_sanitizers(cluster)
    leader = cluster.start("1")
    leader.execute("CREATE TABLE t(v)")
    node = small_node(cluster, "2", replica_of(leader))
    for _ in range(130):
        sql(leader, "default", f"INSERT INTO t SELECT zeroblob(2000) FROM {series(512)}").result()  # 1 MB
    wait_applied([leader, node])
    node.pause()
    for i in range(600):
        sql(leader, "default", f"UPDATE t SET v = CAST('{i % 10}' || zeroblob(1999) AS BLOB) WHERE rowid < 1000 AND rowid % 2").result()
    node.resume()
    patient = "query?level=linearizable&linearizable_timeout=1m&timeout=1m"
    assert sql(node, "default", "SELECT hex(substr(v, 1, 1)) FROM t LIMIT 1", patient).rows() == [["39"]]
    print(f"peak: {node.memory_kb('VmHWM') // 1024} MB")


@pytest.mark.slow
@pytest.mark.real_disk
def test_the_wal_fits_during_a_slow_snapshot(cluster):
    """The pages of the WAL cannot go to the database in memory while a snapshot reads it."""
    skip_with_sanitizers(cluster)
    leader = cluster.start("1")
    leader.execute("CREATE TABLE t(v)")
    limit = with_memory(cluster, "2", MEMORY_MB)
    node = cluster.node("2", flags=replica_of(leader))
    disk = Disk(cluster, node, "sync")
    node.wrapper += limit  # the helper of the disk outlives the node, so it stays outside of the control group
    start_small(node)
    for _ in range(180):
        sql(leader, "default", f"INSERT INTO t SELECT zeroblob(2000) FROM {series(512)}").result()  # 1 MB
    wait_applied([leader, node])
    disk.delay(sync=0.5)
    for i in range(660):
        rows = f"rowid BETWEEN {i % 66 * 1000} AND {i % 66 * 1000 + 999} AND rowid % 2"
        sql(leader, "default", f"UPDATE t SET v = CAST('{i // 66}' || zeroblob(1999) AS BLOB) WHERE {rows}").result()
        time.sleep(0.05)
    disk.delay(sync=0)
    wait_applied([leader, node])
    print(f"peak: {node.memory_kb('VmHWM') // 1024} MB")


@pytest.mark.slow
@pytest.mark.real_disk
def test_databases_that_have_caught_up_make_room_for_a_large_one(cluster):
    """Their last entries add no pages, so they give up their turn just before they have finished."""
    skip_with_sanitizers(cluster)
    names = [f"d{i}" for i in range(6)]
    insert = f"INSERT INTO t SELECT zeroblob(2000) FROM {series(512)}"  # 1 MB
    leader = cluster.start("1")
    create(leader, "neighbour", "large", *names)
    for targets, statement in ((names * 24, insert), (names * 2, "UPDATE t SET v = randomblob(2000) WHERE rowid <= 300"), (["large"] * 120, insert)):
        for name in targets:
            sql(leader, name, statement).result()
    node = small_node(cluster, "2", replica_of(leader))
    with neighbour_of(node):
        wait_applied([leader, node])
