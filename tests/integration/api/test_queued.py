"""Tests queued writes in real processes: a shutdown flushes the queue, and a crash of the leader duplicates no write."""
import contextlib
import time

import pytest

from harness import Writers, in_time, leader_of, wait_equal, wait_leader

ROUNDS = 4
INSERT = "INSERT INTO t(number) VALUES(?)"


def queue(client, statements, flags=""):
    """The sequence number; None if it was refused. Failures of the connection are the caller's."""
    answer = client.request("POST", "/db/execute?queue" + flags, statements)
    return answer.json().get("sequence_number") if answer.status == 200 else None


@pytest.mark.quick
def test_stop_writes_what_is_queued(cluster):
    """Pending batches are written before the node exits."""
    node = cluster.start("stop", flags=["-write-queue-timeout", "1h", "-write-queue-batch-size", "64"])
    node.execute("CREATE TABLE t (number INTEGER)")
    client = node.client(10)
    for number in range(200):
        assert queue(client, [[INSERT, number]]), f"write {number} was refused"
    written = len(node.rows("SELECT number FROM t"))
    assert written <= 192, f"{written} written, although no batch of the last 8 was due"
    spent_s = node.terminate()
    assert node.process.returncode == 0, f"ended with {node.process.returncode}\n{node.tail()}"
    node.start().wait_ready()
    rows = [row[0] for row in node.rows("SELECT number FROM t ORDER BY rowid")]
    assert rows == list(range(200)), f"after the stop: {len(rows)} rows, in this order: {rows[:20]}…"
    node.terminate()
    print(f"stopped after {spent_s:.2f} s")


def test_stop_without_leader_is_bounded(cluster):
    """After the shutdown timeout, the node discards unwritten batches and logs this."""
    nodes = cluster.three(prefix="alone")
    for node in nodes[:2]:
        node.kill()
    last = nodes[2]
    with contextlib.closing(last.client(10)) as client:
        for number in range(5):
            assert queue(client, [[INSERT, number]], "&noleader"), "refused although noleader"
    spent_s = last.terminate()
    assert spent_s > 9
    assert in_time(spent_s, 15), f"the stop took {spent_s:.1f} s"
    assert "5 queued requests may not have been written" in last.log(), last.tail()
    print(f"given up after {spent_s:.1f} s")


def queue_number(client, number):
    """Every fourth request waits for its write."""
    return client.request("POST", "/db/execute?queue&noleader" + "&wait&timeout=30s" * (number % 4 == 0), [[INSERT, number]])


def check_rows(rows, writers):
    """rows: numbers by rowid. Returns how many."""
    assert len(rows) == len(set(rows)), f"written twice: {sorted(n for n in set(rows) if rows.count(n) > 1)[:20]}"
    for w in writers:
        queued = {each.number: each.response.json()["sequence_number"] for each in w.writes if each.outcome == "ok"}
        lost = set(queued) - set(rows)
        assert not lost, f"{len(lost)} queued writes are missing although their node lived: {sorted(lost)[:20]}"
        order = [queued[n] for n in rows if n in queued]
        assert order == sorted(order), "the order of a queue was not kept"
    return len(rows)


def test_leaders_crash_while_queues_flush(cluster):
    """Two survivors' queues while the third, made leader each time, is killed: all once, and in order."""
    nodes = cluster.three(prefix="die", flags=["-write-queue-batch-size", "8", "-write-queue-timeout", "20ms"])
    victim = nodes[0]
    victim.execute("CREATE TABLE t (number INTEGER)")
    writers = [Writers([nodes[i]], send=queue_number, first=i * 1_000_000, pause_s=0.002, timeout_s=60) for i in (1, 2)]
    for _ in range(ROUNDS):
        time.sleep(0.5)
        if leader_of(nodes) is not victim:
            wait_leader(nodes).request("POST", "/leader?wait", {"id": victim.name})
        victim.kill()
        wait_leader(nodes[1:])
        victim.start().wait_ready()
    for w in writers:
        w.stop()
        with contextlib.closing(w.nodes[0].client(60)) as client:
            assert queue(client, [], "&wait&timeout=30s"), "the marker behind all of it was not answered"
    held = wait_equal(nodes)
    rows = [row[-1] for row in held[1]["t"]]
    count = check_rows(rows, writers)
    retried = sum(n.request("GET", "/debug/vars?key=http").json()["http"]["queued_executions_failed"] for n in nodes[1:])
    assert retried > 0, "no batch failed: nothing was tested"
    for node in nodes:
        node.terminate()
    print(f"{count} writes; {retried} attempts failed and were repeated")
