"""Threads, descriptors and syncs of many databases. ThreadSanitizer runs this file too."""
import concurrent.futures
import contextlib
import glob
import os
import select
import socket
import subprocess

from common import BOTH_MODES
from harness import program, until, wait_leader

FOREVER = "CREATE TABLE n AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c) SELECT max(i) FROM c"


def run(node, name, sql, endpoint="execute", **options):
    response = node.request("POST", f"/databases/{name}/db/{endpoint}", [sql], timeout_s=60, **options)
    assert response.status == 200, response
    assert '"error"' not in response.text, response
    return response.json()["results"][0].get("values")


def create(node, name):
    assert node.request("PUT", f"/databases/{name}", timeout_s=60).status in (200, 201)
    run(node, name, "CREATE TABLE t(owner, v)")


def open_files(node):
    paths = []
    for link in glob.glob(f"/proc/{node.process.pid}/fd/*"):
        with contextlib.suppress(FileNotFoundError):
            paths.append(os.readlink(link))
    return [path for path in paths if "/databases/0" in path and not os.path.isdir(path)]


@BOTH_MODES
def test_parallel_writers(cluster, flags):
    """Databases are closed and opened meanwhile, and their WALs move to the disk while others read."""
    nodes = cluster.three([*flags, "-db-max-open", "4"])
    leader, names, rows = wait_leader(nodes), [f"d{i}" for i in range(6)], 20
    for name in names:
        create(leader, name)

    def write(name, client):
        for i in range(rows):
            run(leader, name, f"INSERT INTO t SELECT '{name}', randomblob({300000 if i % 8 == 7 else 900}) WHERE date() REGEXP '^2'",
                headers={"Idempotency-Key": f"{client}-{i}"})
            assert run(nodes[i % 3], name, "SELECT DISTINCT owner FROM t", "query?level=linearizable") == [[name]]
    with concurrent.futures.ThreadPoolExecutor(2 * len(names)) as pool:
        list(pool.map(write, 2 * names, range(2 * len(names))))
    for node in nodes:
        for name in names:
            assert run(node, name, "SELECT count(*), integrity_check FROM t, pragma_integrity_check",
                       "query?level=linearizable") == [[2 * rows, "ok"]]


def test_long_statements_leave_a_thread(cluster):
    node = cluster.start(flags=["-db-write-timeout", "0"])
    busy = [f"d{i}" for i in range(9)]  # more than the threads for short jobs on any machine
    for name in [*busy, "other"]:
        create(node, name)
    body = f'["{FOREVER}"]'
    with contextlib.ExitStack() as stack:
        for name in busy:
            connection = stack.enter_context(socket.create_connection(("localhost", node.http)))
            connection.sendall(f"POST /databases/{name}/db/execute HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            run(node, "other", "INSERT INTO t VALUES(1, 1)")
        assert not select.select([connection], [], [], 0)[0], "the long statement has ended"


def test_descriptors_do_not_run_out(cluster):
    node = cluster.start(flags=["-on-disk", "-db-max-open", "1000"], wrapper=["sh", "-c", 'ulimit -n 1024; exec "$@"', "sh"])
    subprocess.run([program("rqbench"), "-a", f"localhost:{node.http}", "-workload", "insert", "-databases", "20", "-c", "8", "-n", "40"],
                   check=True, capture_output=True)
    assert [run(node, f"rqbench-{i}", "SELECT count(*) FROM rqbench", "query") for i in range(20)] == [[[2]]] * 20
    assert sum(path.endswith("/db.sqlite") for path in open_files(node)) <= 8


def test_a_read_of_a_closed_database_writes_no_file(cluster):
    def files():
        return {path: os.stat(path).st_mtime_ns for path in glob.glob(f"{node.folder}/databases/0*/**", recursive=True)}
    node = cluster.start(flags=["-on-disk", "-db-max-open", "1", "-db-idle-timeout", "0"])
    create(node, "a")
    assert [os.path.basename(path) for path in files() if os.path.isfile(path)] == ["db.sqlite"]
    create(node, "b")
    run(node, "a", "SELECT * FROM t", "query")
    before = files()
    for name in "bab":
        run(node, name, "SELECT * FROM t", "query")
    until(lambda: len(open_files(node)) == 2, lambda: f"two open files: {open_files(node)}")
    assert files() == before


def test_a_load_gets_the_place_of_an_idle_transaction(cluster):
    """The load opens its database in an extra place, where the leader executes no request."""
    node = cluster.start(flags=["-db-max-open=1", "-tx-idle-timeout=5m", "-tx-timeout=5m"])
    create(node, "a")
    file = node.request("GET", "/databases/a/db/backup").body
    reader = node.request("POST", "/databases/a/db/transaction?mode=read").json()["transaction"]
    run(node, "a", "SELECT * FROM t", f"transaction/{reader}")
    response = node.request("PUT", "/databases/b?timeout=20s", file, 60)
    assert response.status == 201, response.text


def test_writes_beside_a_reader_need_no_further_file(cluster):
    node = cluster.start(flags=["-on-disk", "-tx-timeout", "10m", "-db-idle-timeout", "0"])
    create(node, "a")
    run(node, "a", "CREATE TABLE n AS SELECT 0 AS v")
    for _ in range(100):
        run(node, "a", "UPDATE n SET v = v + 1")
    assert len(open_files(node)) == 1
    reader = "transaction/" + node.request("POST", "/databases/a/db/transaction?mode=read").json()["transaction"]
    for _ in range(100):
        run(node, "a", "SELECT * FROM t", reader)
        run(node, "a", "UPDATE n SET v = v + 1")
    assert run(node, "a", "SELECT v FROM n", reader) == [[100]]
    assert run(node, "a", "SELECT v FROM n", "query") == [[200]]
    assert len(open_files(node)) == 1
