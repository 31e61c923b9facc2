"""Nodes with little memory: large writes succeed, or are refused before they are proposed."""
import contextlib
import os
import sqlite3
import time

import pytest

from common import begin_transaction, errors, failure_text, kill_and_start, series, with_memory
from harness import eventually, sanitized, until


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
    assert answer.json() == {"results": [{"last_insert_id": rows, "rows_affected": rows % 500000 or 500000}]}, "CREATE INDEX"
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
        pytest.skip("the memory of a program with sanitizers cannot be limited; .ci/run runs it with the release build")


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
