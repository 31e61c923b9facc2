"""Disks that never complete an operation (internals/runtime.md, "Operations that hang")."""
import concurrent.futures
import socket
import sqlite3
import time

import pytest

from harness import pages
from harness.cluster import start_all, wait_equal, wait_leader
from harness.slowness import HANG, Disk
from harness.transactions import Database
from harness.wait import until

WRITE, READ = "INSERT INTO t SELECT randomblob(300000)", "SELECT sum(length(hex(v))) FROM t"
LARGE_SORT = ("SELECT count(DISTINCT randomblob(100000 + i)) FROM "  # it needs a temporary file
              "(WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 200) SELECT i FROM c)")
LIMIT_S = 8  # with timeout=1s; a loaded machine needs some of the difference


def pipeline(*statements):
    return {"requests": [{"type": "execute", "stmt": {"sql": sql}} for sql in statements]}


def database_file():
    db = sqlite3.connect(":memory:")
    db.execute("CREATE TABLE t(v)")
    return db.serialize()


OF_DATABASES = [
    ("POST", "/db/execute?", [WRITE]), ("POST", "/db/request?", [WRITE]), ("POST", "/db/execute?queue&wait", [WRITE]),
    *(("POST", f"/db/query?level={level}", [READ]) for level in ("none", "weak", "linearizable", "strong")),
    ("POST", "/db/transaction?mode=write", None), ("POST", "/v2/pipeline?", pipeline(READ)),
    ("POST", "/v3/pipeline?", pipeline("BEGIN", WRITE, "COMMIT")), ("POST", "/v1/execute?", {"stmt": {"sql": WRITE}}),
    ("POST", "/db/pages/read?", pages.request(pages.SYNC)),
    ("GET", "/db/backup?", None), ("GET", "/db/backup?vacuum", None), ("GET", "/dump?", None),
    ("GET", "/db/changes?nofollow&after=0", None), ("GET", "/db/running?", None), ("POST", "/db/load?", database_file()),
]
REQUESTS = [
    *OF_DATABASES, *((method, "/databases/a" + path, body) for method, path, body in OF_DATABASES),
    ("POST", "/snapshot?", None), ("PUT", "/databases/b?", None), ("PUT", "/databases/c?", {"from": "a"}),
    *(("GET", path + "?", None) for path in ("/status", "/metrics", "/nodes", "/readyz", "/health", "/databases", "/debug/vars")),
]


def fill(node):
    assert node.request("PUT", "/databases/a").status < 300
    for prefix in "", "/databases/a":
        for sql in "CREATE TABLE t(v)", WRITE:
            node.request("POST", prefix + "/db/execute", [sql]).result()


def answers(node, requests):
    """Sends all requests at once. Each must be answered in time."""
    def ask(request):
        method, path, body = request
        try:
            response = node.request(method, path + "&timeout=1s", body, LIMIT_S)
        except TimeoutError:
            return None
        assert response.status not in (400, 404, 405), (path, response)
        return response.body.decode(errors="replace")

    with concurrent.futures.ThreadPoolExecutor(len(requests)) as threads:
        texts = list(threads.map(ask, requests))
    assert [request[1] for request, text in zip(requests, texts) if text is None] == []
    return texts


def single(cluster):
    node = cluster.node("1", flags=["-on-disk", "-cdc-config", "stream", "-shutdown-timeout=0s"])
    disk = Disk(cluster, node)
    node.start().wait_ready()
    fill(node)
    return node, disk


@pytest.mark.parametrize("kind", ["read", pytest.param("write", marks=pytest.mark.slow), pytest.param("sync", marks=pytest.mark.slow)])
def test_every_request_is_answered(cluster, kind):
    node, disk = single(cluster)
    tenant = Database(node, "CREATE TABLE t(v)", WRITE)
    reader, writer = tenant.begin("read"), tenant.begin("concurrent", WRITE)
    steps = [("POST", reader.path + "?", [READ]), ("POST", writer.path + "/commit?", None)]
    disk.delay(**{kind: HANG})
    assert any("the disk of node 1 does not respond" in text for text in answers(node, steps + REQUESTS))
    disk.delay()
    until(lambda: node.execute(WRITE), "a write after the disk has recovered", ignore=(AssertionError,))
    node.terminate()
    assert node.process.returncode == 0


def test_followers_whose_disks_hang(cluster):
    nodes = cluster.expecting(3, more=["-on-disk"])
    disks = {node: Disk(cluster, node) for node in nodes}
    start_all(nodes)
    leader = wait_leader(nodes)
    first, second = (node for node in nodes if node is not leader)
    fill(leader)
    wait_equal(nodes)

    disks[first].delay(read=HANG, write=HANG)
    leader.execute(WRITE)
    answers(first, [("POST", "/db/query?level=linearizable", [READ])] * 20)
    until(lambda: first.request("POST", "/db/query?level=linearizable&timeout=1s", [READ]).rows(), "a forwarded read", ignore=(AssertionError,))
    first.execute(WRITE + " " * 2_000_000)  # a job decodes it
    assert '"error"' not in first.request("POST", "/v2/pipeline", pipeline(WRITE, READ)).text

    disks[second].delay(sync=HANG)
    texts = answers(leader, [*(r for r in REQUESTS if "changes" not in r[1]), ("DELETE", "/remove?", {"id": first.name})])
    assert any("no quorum stores the log" in text and "outcome unknown" in text for text in texts)


@pytest.mark.parametrize("kind", ["read", pytest.param("write", marks=pytest.mark.slow)])
def test_a_former_leader_does_not_keep_a_write(cluster, kind):
    nodes = cluster.expecting(3, more=["-on-disk"])
    disks = {node: Disk(cluster, node) for node in nodes}
    start_all(nodes)
    fill(wait_leader(nodes))
    leader = wait_leader(nodes)
    follower = next(node for node in nodes if node is not leader)
    disks[leader].delay(**{kind: HANG})
    follower.request("POST", "/db/execute?timeout=60s", [f"INSERT INTO t {READ if kind == 'read' else LARGE_SORT}"], 20).result()
    disks[leader].delay()
    wait_equal(nodes)
    assert follower.rows("SELECT count(*) FROM t", "none") == [[2]]


def test_a_hung_backup_folder_fails_no_load(cluster):
    folder = cluster.root + "/backups"
    config = {"version": 1, "type": "file", "interval": "100ms", "sub": {"dir": folder, "name": "x"}}
    node = cluster.node("1", flags=["-auto-backup", cluster.write_json("backup.json", config)])
    disk = Disk(cluster, node)
    disk.folder = folder
    node.start().wait_ready()
    disk.delay(sync=HANG, write=HANG)
    fill(node)
    file = node.request("GET", "/db/backup").body
    with socket.create_connection((node.host, node.http), LIMIT_S) as client:
        client.sendall(b"PUT /databases/b?timeout=1s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % len(file) + file[:-1])
        time.sleep(2)
        client.sendall(file[-1:])
        assert client.recv(1000).startswith(b"HTTP/1.1 201")
    disk.delay()


def test_the_process_exits_after_a_signal(cluster):
    node, disk = single(cluster)
    disk.delay(sync=HANG, write=HANG)
    node.process.terminate()
    node.exits_with(1, "a disk does not respond", 25)
    disk.delay()
    node.start().wait_ready()
    assert node.rows(READ, "strong") == [[600000]]


@pytest.mark.slow
def test_a_blocked_loop_does_not_prevent_the_end(cluster):
    node = cluster.node("1").preload("blocked_loop").start()
    until(lambda: "node HTTP API available" in node.log(), "the start")
    assert not node.ready()
    node.process.terminate()
    node.exits_with(1, "the event loop is blocked", 40)
