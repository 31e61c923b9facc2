"""Tests loads of all kinds of SQLite database files through any node. A load is atomic, also with concurrent clients and killed
leaders. Memory does not grow with the size of the file."""
import concurrent.futures
import os
import socket
import sqlite3
import struct
import threading
import time

import pytest

from common import BOTH_MODES, post_file, small_quarantine
from harness import NETWORK_ERRORS, Writers, free_ports, start_all, until, wait_equal, wait_leader
from harness.transactions import Database

pytestmark = pytest.mark.timeout(900)


SMALL = ["-raft-snap", "60"]


def make_file(path, rows, mode="delete", page=4096, marker="v", width=100):
    if os.path.exists(path):
        os.remove(path)
    conn = sqlite3.connect(path)
    conn.execute(f"PRAGMA page_size={page}")
    conn.execute(f"PRAGMA journal_mode={mode}")
    conn.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, marker, v)")
    conn.executemany("INSERT INTO t(marker, v) VALUES(?, ?)", ((marker, os.urandom(width).hex()) for _ in range(rows)))
    conn.execute("CREATE INDEX t_v ON t(v)")
    conn.commit()
    conn.close()
    return path


def rows_of(path):
    conn = sqlite3.connect(path)
    rows = [list(row) for row in conn.execute("SELECT id, marker, v FROM t ORDER BY id")]
    conn.close()
    return rows


def load(node, path, target="/db/load", **more):
    status, body = post_file(node, path, target, **more)
    assert status == 200, f"{target} of {os.path.basename(path)} through {node.name}: {status} {body}"
    return body


def leftovers(node):
    return [f for f in os.listdir(node.folder) if f.startswith("rqlite-load")]


def follower_of(nodes):
    leader = wait_leader(nodes)
    return leader, next(n for n in nodes if n is not leader)


def kinds(root, nodes):
    """D7.15: leader and follower; journal modes, page sizes, chunked; what is no database changes nothing."""
    leader, follower = follower_of(nodes)
    turn = 0
    for mode in ("delete", "wal"):
        for page in (4096, 512, 65536):
            path = make_file(os.path.join(root, "kind.db"), 3000, mode, page, f"{mode}{page}")
            node = (leader, follower)[turn % 2]
            assert load(node, path, chunked=turn % 3 == 0) == '{"results":[]}', "the body of a load's answer"
            turn += 1
            wait_equal(nodes)
            assert nodes[2].rows("SELECT id, marker, v FROM t ORDER BY id") == rows_of(path), f"{mode} {page}: rows differ"
    before = nodes[0].rows("SELECT count(*), max(v) FROM t")
    whole = open(path, "rb").read()
    damaged = bytearray(whole)
    damaged[65536:65536 + 4000] = b"\xa5" * 4000
    for name, content in {"truncated": whole[:-65536], "short": whole[:5000], "damaged": bytes(damaged),
                          "head": whole[:20]}.items():
        bad = os.path.join(root, name + ".db")
        with open(bad, "wb") as f:
            f.write(content)
        for node in (leader, follower):
            status, body = post_file(node, bad)
            assert status == 500, f"{name}: {status} {body}"
            assert body.startswith("error swapping databases: "), f"{name}: {status} {body}"
    wait_equal(nodes)
    assert nodes[1].rows("SELECT count(*), max(v) FROM t") == before, "a refused file has changed the database"
    assert not any(leftovers(n) for n in nodes), "files were left behind"
    return f"{turn} loads, 8 refused"


class Readers(threading.Thread):
    """Each answer must be one of the states that the database had: all rows of one file, by one marker."""

    def __init__(self, nodes, counts):
        super().__init__()
        self.nodes, self.counts, self.seen, self.wrong, self.ended = nodes, counts, {}, None, False

    def run(self):
        turn = 0
        clients = [n.client(30) for n in self.nodes]
        while not self.ended and not self.nodes[0].abandoned:
            turn += 1
            answer = clients[turn % len(clients)].request(
                "POST", "/db/query?level=none", ["SELECT marker, count(*) FROM t WHERE marker IS NOT NULL GROUP BY marker"])
            if answer.status == 503 or "the database was replaced during the query" in answer.text:
                time.sleep(0.01)
                continue
            values = answer.rows()  # pytest reports an exception of this thread
            if len(values) != 1 or self.counts.get(values[0][0]) != values[0][1]:
                self.wrong = answer
                return
            self.seen[values[0][0]] = self.seen.get(values[0][0], 0) + 1

    def stop(self):
        self.ended = True
        self.join()
        assert self.wrong is None, f"a reader saw neither the old nor the new database: {self.wrong}"


def while_busy(root, nodes, rows):
    leader, follower = follower_of(nodes)
    counts = {"a": 2 * rows, "b": rows // 2}
    files = {m: make_file(os.path.join(root, m + ".db"), c, marker=m) for m, c in counts.items()}
    load(leader, files["a"])
    wait_equal(nodes)
    readers, writer = Readers(nodes, counts), Writers([leader], lambda _: ["INSERT INTO t(marker) VALUES(NULL)"], timeout_s=60)
    readers.start()
    for i in range(6):
        load((follower, leader)[i % 2], files["ba"[i % 2]])
    writer.stop()
    readers.stop()
    assert not writer.failed()
    wait_equal(nodes)
    for node in nodes:
        assert node.rows("PRAGMA integrity_check") == [["ok"]], f"{node.name}: integrity_check"
        assert node.rows("SELECT count(*) FROM t WHERE marker='a'") == [[counts["a"]]], f"{node.name}: rows of the last load"
    assert len(readers.seen) == 2, f"readers saw {readers.seen}"
    return f"6 loads, {sum(readers.seen.values())} reads of either, {len(writer.writes)} writes, longest {max(writer.latencies()):.2f} s"


def killed_leader(root, nodes, rows):
    """Killed anywhere in a load, the load is installed on all nodes or on none; and the next one works."""
    outcomes = []
    path = make_file(os.path.join(root, "k.db"), rows, marker="k")
    begun = time.monotonic()
    load(follower_of(nodes)[1], path)
    whole_s = time.monotonic() - begun
    for turn, part in enumerate((0.05, 0.25, 0.5, 0.8)):
        leader, follower = follower_of(nodes)
        marker = f"k{turn}"
        make_file(path, rows, marker=marker)
        before = nodes[0].rows("SELECT DISTINCT marker FROM t WHERE marker IS NOT NULL", "strong")
        responses = []
        through = follower if turn % 2 else leader

        def attempt():
            try:
                responses.append(post_file(through, path))
            except NETWORK_ERRORS as e:
                responses.append((0, str(e)))

        thread = threading.Thread(target=attempt)
        thread.start()
        time.sleep(part * whole_s)
        leader.kill()
        thread.join()
        leader.start()
        for node in nodes:
            node.wait_ready()
        wait_leader(nodes)
        wait_equal(nodes)
        after = nodes[0].rows("SELECT DISTINCT marker FROM t WHERE marker IS NOT NULL", "strong")
        status, body = responses[0]
        assert after in ([[marker]], before), f"neither old nor new: {after}"
        if status == 200:
            assert after == [[marker]], "an acknowledged load is gone"
        elif status and "nevertheless" not in body:
            assert after == before, f"a load that failed was installed: {status} {body}"
        outcomes.append(status)
        assert not leftovers(through) or status == 200, f"files were left behind: {leftovers(through)}"
        load(follower_of(nodes)[1], path)
        wait_equal(nodes)
        assert nodes[0].rows("SELECT count(*) FROM t") == [[rows]], "the load after a kill"
    return f"answers {outcomes}"


def restarts(root, nodes):
    """D7.15"""
    path = make_file(os.path.join(root, "r.db"), 5000, marker="r")
    load(nodes[0], path)
    for node in nodes:
        node.kill()
    start_all(nodes)
    wait_leader(nodes)
    wait_equal(nodes)
    for node in nodes:
        assert node.rows("SELECT id, marker, v FROM t ORDER BY id") == rows_of(path), f"{node.name}: rows after kills"
    return "all killed, rows are there"


def test_large_file(cluster, options):
    """On disk: memory stays as it is, however large the file."""
    root, mb = cluster.root, options.megabytes or 20
    small_quarantine()
    node = cluster.start("large", flags=["-on-disk"])
    small = make_file(os.path.join(root, "s.db"), 2000)
    load(node, small)
    path = make_file(os.path.join(root, "l.db"), mb * 1024 * 1024 // 4400, width=1000)
    size = os.path.getsize(path)
    before = node.memory_kb("VmHWM")
    start = time.monotonic()
    load(node, path)
    took = time.monotonic() - start
    grown = node.memory_kb("VmHWM") - before
    assert node.rows("SELECT count(*) FROM t") == [[mb * 1024 * 1024 // 4400]], "rows of the large file"
    if mb >= 200:  # recent entries, page caches, batches: the same for every size
        assert grown < 160 * 1024, f"memory grew by {grown} KB while {size >> 10} KB were loaded"
    node.terminate()
    print(f"{size >> 20} MB in {took:.1f} s, memory grew by {grown >> 10} MB from {before >> 10}")


@pytest.mark.quick
def test_boot(cluster):
    """A booted node, and two that join it."""
    root = cluster.root
    ports = free_ports(6)
    first = cluster.start("b1", ports[:2], SMALL)
    first.execute("CREATE TABLE old(a)")
    path = make_file(os.path.join(root, "boot.db"), 8000, mode="wal", marker="boot")
    assert load(first, path, "/boot") == "", "the body of a boot's answer"
    assert first.rows("SELECT id, marker, v FROM t ORDER BY id") == rows_of(path), "rows of a booted database"
    first.kill()
    first.start().wait_ready()
    assert first.rows("SELECT count(*) FROM t") == [[8000]], "rows after a boot and a kill"
    others = [cluster.node(f"b{i}", ports[2 * i - 2:2 * i], SMALL + ["-join", f"localhost:{first.raft}"]).start()
              for i in (2, 3)]
    for node in others:
        node.wait_ready()
    wait_equal([first, *others])
    assert others[1].rows("SELECT id, marker, v FROM t ORDER BY id") == rows_of(path), "rows at a node that joined"
    status, body = post_file(first, path, "/boot")
    assert (status, body) == (503, "not single-node\n"), f"boot of a cluster: {status} {body}"
    for node in (first, *others):
        node.terminate()


@BOTH_MODES
def test_loads(cluster, options, flags):
    small_quarantine()
    nodes, rows = cluster.three(SMALL + flags), 20000 if (options.megabytes or 0) >= 200 else 6000
    print("kinds of files:", kinds(cluster.root, nodes))
    print("readers and a writer:", while_busy(cluster.root, nodes, rows))
    print("killed leaders:", killed_leader(cluster.root, nodes, rows))
    print("restarts:", restarts(cluster.root, nodes))
    for node in nodes:
        node.terminate()


def test_load_with_an_outdated_if_index_gets_412(cluster):
    nodes = cluster.three()
    path = make_file(os.path.join(cluster.root, "new.db"), 1)
    nodes[0].execute("CREATE TABLE kept AS SELECT 7")
    for node in nodes:
        status, body = post_file(node, path, "/db/load?if_index=1")
        assert (status, body.strip()) == (412, "the database has changed after if_index; nothing was loaded")
        assert node.rows("SELECT * FROM kept") == [[7]]
    load(nodes[0], path, "/db/load?if_index=1000000")
    commands = nodes[0].request("GET", "/db/history?match=load").json()["commands"]
    assert [command["sql"] for command in commands] == ["-- load of a database file"], "the history has no refused load"


def test_a_load_waits_for_the_commit_of_a_client_that_has_gone(cluster):
    nodes = cluster.three([f"-raft-{name}-timeout=10s" for name in ("heartbeat", "election", "leader-lease")])
    leader, *followers = nodes
    db = Database(leader, "CREATE TABLE kept(n)")
    path = make_file(os.path.join(cluster.root, "new.db"), 1)
    index = leader.status("store.raft.last_log_index")
    transaction = db.begin("write", "INSERT INTO kept VALUES(7)")

    def requests():
        writers = leader.request("GET", db.prefix + "/db/writers").json()
        return [each.get("reason") for each in writers["holders"] + writers["waiting"]]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        loading = pool.submit(post_file, leader, path, f"{db.prefix}/db/load?if_index={index}")
        until(lambda: "transaction" in requests(), "the load waits for the transaction")
        for node in followers:
            node.pause()
        with socket.create_connection(("localhost", leader.http)) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.sendall(f"POST {transaction.path}/commit HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n".encode())
            until(lambda: "quorum" in requests(), lambda: f"the commit is proposed: {requests()}")
        until(lambda: "quorum" not in requests(), "the leader has noticed that the client has gone")
        later = pool.submit(db, "INSERT INTO kept VALUES(8)")  # makes the leader look at the load again
        until(lambda: len(requests()) == 2, "the next write waits")
        for node in followers:
            node.resume()
        assert loading.result()[0] == 412
        later.result()
    assert db("SELECT n FROM kept") == [[7], [8]]
    assert leader.request("GET", db.prefix + "/db/history?match=load").json()["commands"] == []
