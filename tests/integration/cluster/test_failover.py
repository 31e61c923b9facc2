"""Kills or pauses the leader of three real nodes repeatedly under constant load.

Every write contains a unique number. At the end, no acknowledged write is missing, no write is duplicated, no refused write is
stored, the nodes have equal data, and all exit with 0 on SIGTERM. A kill preserves the page cache, so it does not test syncs;
test_syncs counts them with strace."""
import contextlib
import itertools
import os
import pathlib
import re
import signal
import statistics
import time

import pytest

from harness import REFUSED, Writers, check_outcomes, in_time, until, wait_equal, wait_leader

WRITERS = 4
FAILOVER_LIMIT_S = 3.0
ROUND_LOAD_S = 0.5   # under load between two kills
ANSWER_LIMIT_S = 5.0
PROBE_LIMIT_S = 0.5


def outcome(write):
    if write.outcome == "unsent" or write.response and any(text in write.response.body for text in REFUSED):
        return "refused"
    if write.outcome == "ok":
        assert write.response.result()["rows_affected"] == 1
        return "ok"
    assert not write.response or write.response.status in (200, 503), "a response that no node may give"
    return "unknown"


def kill_leader(nodes, writers):
    """(seconds until a write succeeded again, seconds until the node was ready again)"""
    leader = wait_leader(nodes)
    leader.kill()
    down_s = outage(nodes, writers, leader)
    leader.start()
    return down_s, leader.wait_ready()


def pause_leader(nodes, writers):
    """Like kill_leader, but pauses the leader. Its connections stay open, and it resumes in the leader state."""
    leader = wait_leader(nodes)
    leader.pause()
    down_s = outage(nodes, writers, leader)
    leader.resume()
    return down_s, leader.wait_ready()


def outage(nodes, writers, leader):
    """Seconds until another node acknowledges a write."""
    others, began = itertools.cycle(n for n in nodes if n is not leader), time.monotonic()

    def written(node):
        with contextlib.closing(node.client(PROBE_LIMIT_S)) as client:
            return writers.write(node, client).outcome == "ok"

    until(lambda: written(next(others)), f"a write without node {leader.name}", 10 * FAILOVER_LIMIT_S)
    down_s = time.monotonic() - began
    assert in_time(down_s, FAILOVER_LIMIT_S)
    return down_s


@pytest.mark.parametrize("fault, rounds, flags", [
    pytest.param(kill_leader, 3, [], id="kill", marks=pytest.mark.quick), pytest.param(pause_leader, 2, [], id="pause"),
    pytest.param(kill_leader, 3, ["-on-disk"], id="kill-disk", marks=pytest.mark.slow)])
def test_failover(cluster, options, fault, rounds, flags):
    nodes = cluster.three(flags)
    nodes[0].execute("CREATE TABLE t (number INTEGER)")
    nodes[1].execute("INSERT INTO t(number) VALUES(0)")
    assert nodes[2].rows("SELECT number FROM t", "linearizable") == [[0]]
    seconds = []
    with Writers(nodes, count=WRITERS, roam=True, timeout_s=ANSWER_LIMIT_S) as writers:
        for _ in range(options.rounds or rounds):
            time.sleep(ROUND_LOAD_S)
            seconds.append(fault(nodes, writers))
    check_outcomes({0: "ok", **{w.number: outcome(w) for w in writers.writes}}, [number for _, number in wait_equal(nodes)[1]["t"]])
    for what, values in zip(("a write succeeded", "the node was ready"), zip(*seconds)):
        print(f"{what} again after {statistics.median(values):.3f} s (median), {max(values):.3f} s (at most)")
    for node in nodes:
        node.terminate()
        assert node.process.returncode == 0, node.tail()


def leave(node):
    """Sends SIGTERM to the child of strace, because strace does not forward it."""
    with open(f"/proc/{node.process.pid}/task/{node.process.pid}/children", encoding="ascii") as f:
        for pid in f.read().split():
            os.kill(int(pid), signal.SIGTERM)
    assert node.process.wait(30) == 0, f"the node ended with {node.process.returncode}\n{node.tail()}"


@pytest.mark.needs("strace")
def test_syncs(cluster):
    writes = 500
    trace = f"{cluster.root}/syncs"
    node = cluster.start("1", wrapper=["strace", "-f", "-qq", "-e", "trace=fdatasync,fsync", "-o", trace])
    node.execute("CREATE TABLE ops (number INTEGER)")

    def count():
        return len(re.findall(r"f(?:data)?sync\(\d+\s*(?:\)|<)", pathlib.Path(trace).read_text()))

    before = count()
    client = node.client(ANSWER_LIMIT_S)
    for i in range(writes):
        answer = client.request("POST", "/db/execute", [["INSERT INTO ops(number) VALUES(?)", i]])
        assert answer.status == 200, f"write {i}: {answer.body!r}"
        assert b"error" not in answer.body, f"write {i}: {answer.body!r}"
    client.close()
    done = count() - before
    print(f"{done} syncs for {writes} writes, each sent after the answer to the one before: {done / writes:.3f}")
    assert done >= writes, "writes were acknowledged without a sync"
    leave(node)
