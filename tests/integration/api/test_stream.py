"""Tests large values and results through real nodes: exact bytes and bounded memory. A client that does not read blocks no
other client.

With a sanitized build there are fewer rows, the blob is of 1 MB instead of 10, and memory may grow more."""
import base64
import contextlib
import http.client
import json
import random
import time

from common import small_quarantine
from harness import in_time, sanitized, wait_leader
from harness.streaming import Growth, Raw, other_clients_latency, query_path

STALLED = 50
OTHERS_LIMIT_S = 10  # their clients give up then
STEP = 50_000  # rows of one entry: a longer one would make the leader give up
ROWS_SQL = ("WITH RECURSIVE n(i) AS (SELECT ?+1 UNION ALL SELECT i+1 FROM n LIMIT ?) "
            "INSERT INTO big SELECT i, 'row '||i FROM n")


def get(node, sql, **flags):
    return node.request("GET", query_path(sql, **flags), timeout_s=60)


def expected(rows):
    values = ",".join(f'[{i},"row {i}"]' for i in range(1, rows + 1))
    return f'{{"results":[{{"columns":["x","y"],"types":["integer","text"],"values":[{values}]}}]}}'.encode()


def read_all(response, growth, pause_s=0.0):
    parts = []
    while part := response.read(256 * 1024):
        parts.append(part)
        if len(parts) % 8 == 0:
            growth.look()
        time.sleep(pause_s)
    return b"".join(parts)


# ---- values -------------------------------------------------------------------------------------------------------

def check_values(leader, follower):
    values = [9007199254740993, -9223372036854775808, 1e308, "\u0000", "a\u0000b\u2028<&>", "漢😀"]
    leader.execute("CREATE TABLE v(id INTEGER PRIMARY KEY, x)")
    for v in values:
        follower.execute("INSERT INTO v(x) VALUES(?)", v)
    for node in (leader, follower):
        got = [row[0] for row in node.rows("SELECT x FROM v ORDER BY id", "linearizable")]
        assert got == values, f"values came back as {got}"
        assert list(map(type, got)) == list(map(type, values)), f"values came back as {got}"


def check_blob(leader, follower, size):
    blob = random.Random(1).randbytes(size)
    leader.execute("CREATE TABLE b(x BLOB)")
    begun = time.monotonic()
    answer = follower.request("POST", "/db/execute", [f"INSERT INTO b VALUES(x'{blob.hex()}')"], 60)
    assert b'"rows_affected":1' in answer.body, f"a blob of {size} bytes: {answer.status} {answer.body[:300]!r}"
    for node in (leader, follower):
        row = node.rows("SELECT x, length(x) FROM b", "weak")[0]
        assert row[1] == size, f"a blob of {size} bytes was damaged"
        assert base64.b64decode(row[0], validate=True) == blob, f"a blob of {size} bytes was damaged"
    answer = get(follower, f"SELECT substr(x,1,{size // 10}) AS x FROM b UNION ALL SELECT x FROM b WHERE 0", blob_array="")
    assert answer.status == 200, "blob_array failed"
    return f"a blob of {size >> 20} MB, in and out twice: {time.monotonic() - begun:.1f} s"


# ---- results ------------------------------------------------------------------------------------------------------

def check_result(nodes, body, limit_mb, pause_s):
    """Through each node, level weak: from the leader itself, and by a follower from the leader."""
    begun = time.monotonic()
    growth = Growth(nodes, limit_mb)
    for node in nodes:
        raw = Raw(node, "SELECT x, y FROM big")
        response = raw.response()
        assert response.status == 200, "not in chunks"
        assert response.getheader("Transfer-Encoding") == "chunked", "not in chunks"
        got = read_all(response, growth, pause_s)
        raw.close()
        assert got == body, f"node {node.name} gave another result: {len(got)} bytes instead of {len(body)}"
    how = f"{len(body) >> 20} MB through each node, {'slowly' if pause_s else 'fast'}"
    return f"{growth.check_limit(how)}; {time.monotonic() - begun:.1f} s"


def check_forms(node, rows):
    """The other response formats are also unchanged by streaming."""
    sql = f"SELECT x, y FROM big WHERE x<={min(rows, 20000)}"
    whole = [[i, f"row {i}"] for i in range(1, min(rows, 20000) + 1)]
    got = get(node, sql, pretty="", timings="").json()
    assert got["results"][0]["values"] == whole, "pretty and timings"
    assert got["time"] > 0, "pretty and timings"
    got = get(node, sql, associative="").json()
    assert [[r["x"], r["y"]] for r in got["results"][0]["rows"]] == whole, "associative"
    raw = Raw(node, sql, version="1.0")
    response = raw.response()
    assert not response.getheader("Transfer-Encoding"), "chunks for HTTP/1.0"
    assert json.loads(response.read())["results"][0]["values"] == whole, "HTTP/1.0"
    raw.close()


def check_ends(node, rows):
    """A failure after the first bytes have been sent is reported in the entry, after the preceding rows."""
    last = min(rows, 50000)
    body = get(node, f"SELECT abs(CASE WHEN x={last} THEN -9223372036854775808 ELSE x END) AS a FROM big").json()
    entry = body["results"][0]
    assert entry["error"] == "integer overflow", f"{str(body)[-200:]}"
    assert len(entry["values"]) == last - 1, f"{str(body)[-200:]}"
    values = get(node, f"SELECT CASE WHEN x={last} THEN 1e999 ELSE x END AS a FROM big").json()["results"][0]["values"]
    assert len(values) == rows, "infinity is a number that overflows"
    assert values[last - 1] == [float("inf")], "infinity is a number that overflows"
    raw = Raw(node, f"SELECT CASE WHEN x={last} THEN zeroblob(300000000) ELSE x END AS a FROM big")
    response = raw.response()
    assert response.status == 200, "the row that is too large is far behind"
    with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
        assert "error" in json.loads(response.read())["results"][0], "a row that is too large is neither an error nor the end of the connection"
    raw.close()


# ---- clients that do not read -------------------------------------------------------------------------------------


def check_stalled(nodes, body, limit_mb):
    leader = nodes[0]
    leader.execute("CREATE TABLE small(x)")
    growth = Growth(nodes, limit_mb)
    for _ in range(2):  # the second round finds all connections free again
        stalled = [Raw(nodes[i % len(nodes)], "SELECT x, y FROM big") for i in range(STALLED)]
        time.sleep(0.5)
        longest = other_clients_latency(nodes, 8)
        growth.look()
        got = stalled[-1].response().read()
        assert got == body, f"the last of {STALLED} clients got another result, of {len(got)} bytes"
        for raw in stalled:
            raw.close()
        assert in_time(longest, OTHERS_LIMIT_S), f"others waited for clients that do not read: {longest:.1f} s"
    return f"{growth.check_limit(f'{STALLED} clients that do not read')}; others took {longest * 1000:.0f} ms at most"


def test_a_large_row_is_sent_in_small_chunks(cluster):
    """The event loop copies each chunk."""
    node = cluster.start("row")
    answer = Raw(node, "SELECT printf('%.*c', 3000000, 'x')").response()
    chunks = []
    while size := int(answer.fp.readline(), 16):
        chunks.append(answer.fp.read(size + 2)[:-2])
    assert json.loads(b"".join(chunks))["results"][0]["values"] == [["x" * 3000000]]
    assert max(map(len, chunks)) < 600000


def test_one_more(cluster):
    """More large results than read connections: refused before the first byte, and served when others left."""
    node = cluster.start("few", flags=["-db-max-ro-conns", "6"])
    sql = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<2000000) SELECT i FROM n"
    stalled, refused = [], 0
    for _ in range(12):
        raw = Raw(node, sql)
        answer = raw.response()
        refused += answer.status == 503
        assert answer.status == 200 or b"too many large results" in answer.read(), f"status {answer.status}"
        stalled.append(raw)
    assert 0 < refused < 12, f"{refused} of 12 were refused"
    assert get(node, "SELECT 1").status == 200, "a small one is served"
    for raw in stalled:
        raw.close()
    end = time.monotonic() + 20
    while (answer := get(node, sql)).status == 503 and time.monotonic() < end:
        time.sleep(0.05)
    assert answer.status == 200, "read connections did not come back"
    assert answer.body.endswith(b"[2000000]]}]}"), "read connections did not come back"
    node.terminate()


def check_leader_crash(leader, follower):
    """The leader crashes while it sends a result through a follower. The client must detect the failure."""
    raw = Raw(follower, "SELECT a.x, b.y FROM big a, big b")
    response = raw.response()
    response.read(1 << 20)
    leader.kill()
    with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
        while response.read(1 << 20):
            pass
        raise AssertionError("half a result has an end")
    raw.close()


def test_large_results(cluster):
    slow_build = sanitized(cluster.binary)
    rows, limit_mb = (100_000, 96) if slow_build else (1_000_000, 32)
    small_quarantine()
    # An entry of 10 MB must not cause a timeout on a busy machine.
    patience = ["heartbeat", "election", "leader-lease"]
    nodes = cluster.three(flags=[f"-raft-{p}-timeout=4s" for p in patience])
    nodes[0].execute("CREATE TABLE big(x INTEGER PRIMARY KEY, y TEXT)")
    for begun in range(0, rows, STEP):
        nodes[0].execute(ROWS_SQL, begun, min(STEP, rows - begun))
    leader = wait_leader(nodes)
    nodes.sort(key=lambda n: n is not leader)
    follower = nodes[1]
    body = expected(rows)
    get(leader, "SELECT count(*) FROM big")
    print(check_result(nodes, body, limit_mb, 0), flush=True)
    print(check_result(nodes[:2], body, limit_mb, 0.002), flush=True)
    print(check_stalled(nodes, body, 2 * limit_mb), flush=True)
    check_forms(follower, rows)
    for node in nodes[:2]:
        check_ends(node, rows)
    check_values(leader, follower)
    print(check_blob(leader, follower, (1 if slow_build else 10) << 20), flush=True)
    check_leader_crash(leader, follower)
    for node in nodes[1:]:
        node.terminate()
        assert node.process.returncode == 0, f"node {node.name} ended with {node.process.returncode}"
