"""Slow reads, and results that are read slowly."""
import time

import pytest

from harness.streaming import Growth, Raw

SLOW = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 2000000000) SELECT count(*) FROM n"


def seconds_of(action):
    begun = time.monotonic()
    result = action()
    return result, time.monotonic() - begun


def processor_share(node, seconds):
    """Processors that a node uses, on average over so many seconds."""
    before = node.cpu_seconds()
    time.sleep(seconds)
    return (node.cpu_seconds() - before) / seconds


def ten_slow_reads(nodes, asked, level, path="/db/query"):
    """On one node, at one level; the other nodes are asked as well."""
    what = f"ten slow reads by {path}, level {level}, node {asked.name}"
    clients = [Raw(asked, SLOW, path=path, level=level) for _ in range(10)]
    time.sleep(1)
    longest = 0
    for node in nodes:
        for request in (lambda: node.rows("SELECT 1"), node.ready, lambda: node.execute("CREATE TABLE IF NOT EXISTS t(x)") is not None):
            result, seconds = seconds_of(request)
            assert result
            longest = max(longest, seconds)
    assert round(longest, 3) < 1.5, f"{what}: the longest SELECT 1, /readyz or write, in seconds"
    for client in clients:
        client.close()
    time.sleep(0.7)
    busy = sum(processor_share(n, 0.5) for n in nodes)
    assert round(busy, 2) < 0.4, f"{what}: processors in use after the clients have left"


@pytest.mark.slow
def test_slow_reads_block_no_others_and_end_with_their_clients(cluster):
    leader, follower, _ = nodes = cluster.three()
    ten_slow_reads(nodes, follower, "weak", "/db/request")
    ten_slow_reads(nodes, leader, "strong", "/db/request")


@pytest.mark.slow
def test_slow_reads_at_each_level_on_leader_and_follower(cluster):
    leader, follower, _ = nodes = cluster.three()
    for level in ("none", "weak", "linearizable", "strong"):
        for asked in (leader, follower):
            for path in ("/db/query", "/db/request"):
                ten_slow_reads(nodes, asked, level, path)


@pytest.mark.slow
def test_large_result_that_is_read_slowly_takes_bounded_memory(cluster):
    """tools/bench/slow_reader.py does the same for longer, and prints the figures."""
    nodes = cluster.three()
    for asked in nodes[:2]:
        raw = Raw(asked, "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 5000000) "
                         "SELECT i, hex(zeroblob(500)) AS x FROM n")
        growth = Growth(nodes, 0)
        begun = time.monotonic()
        while time.monotonic() - begun < 3:
            raw.socket.recv(10000)
            nodes[0].execute("CREATE TABLE IF NOT EXISTS t(x)")
            growth.look()
            time.sleep(0.1)
        raw.close()
        assert round(max(growth.most.values()), 1) < 100, f"node {asked.name}: growth of the largest node, in MB"
