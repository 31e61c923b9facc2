"""Compatibility facts, checked from outside over HTTP.

Most facts are exchanges (exchanges/*.txt, format: exchange.py). Each runs on every stage (stages.py) that it names.
deviations.txt lists facts that do not hold, as "number reason" or "number@stage reason". A test fails if any other fact fails, or
if a listed one holds. The facts that need a kill or restart are "C…" for clusters, and "D…" for daemon.md."""
import os

import pytest

import exchange
import stages
from common import executed_despite_election
from harness import NETWORK_ERRORS, until, wait_leader

HERE = os.path.dirname(os.path.abspath(__file__))
pytestmark = pytest.mark.quick

FAILOVER_LIMIT_S = 20


def deviations():
    with open(os.path.join(HERE, "deviations.txt"), encoding="utf-8") as lines:
        return {line.split()[0] for line in lines if line.strip() and not line.startswith("#")}


@pytest.mark.parametrize("stage", stages.STAGES)
def test_exchanges(cluster, stage):
    player, listed, problems = stages.STAGES[stage](cluster), deviations(), []
    for _, exchanges in exchange.load(os.path.join(HERE, "exchanges")):
        for each in (e for e in exchanges if stage in e.stages):
            deviates = {each.number, f"{each.number}@{stage}"} & listed
            try:
                player.play(each)
                problems += [f"{number} holds, but deviations.txt lists it" for number in deviates]
            except (exchange.Mismatch, *NETWORK_ERRORS, ValueError, KeyError) as why:
                problems += [] if deviates else [f"{each.number}: {why}"]
        player.close()  # a file has a connection of its own
    print(f"{player.seen} responses compared")
    assert player.seen, "\n".join(problems)
    assert not problems, "\n".join(problems)


# ---- kills and restarts ------------------------------------------------------------------------------------------


def count(node):
    return node.rows("SELECT count(*) FROM foo")


def test_restarts(cluster):
    node = cluster.start("restart-1")
    node.execute("CREATE TABLE foo (id INTEGER PRIMARY KEY)")
    node.execute("INSERT INTO foo VALUES(1)")

    # D1.11
    node.terminate()
    assert node.process.returncode == 0, f"exit status {node.process.returncode}"
    assert "rqlite server stopped" in node.log().strip().splitlines()[-1], "the last line"
    node.start().wait_ready()
    assert count(node) == [[1]], "a row is missing after a clean stop"

    # D12.8
    node.kill()
    node.start().wait_ready()
    assert count(node) == [[1]], "a row is missing after kill -9"

    node.terminate()


def test_failover(cluster):
    three = cluster.three(prefix="failover-")
    leader = wait_leader(three)
    one, other = [n for n in three if n is not leader]
    leader.execute("CREATE TABLE foo (id INTEGER PRIMARY KEY)")

    # C6
    leader.kill()
    until(lambda: executed_despite_election(one, "INSERT OR IGNORE INTO foo VALUES(7)"), "a write with the next leader", FAILOVER_LIMIT_S)
    assert other.rows("SELECT id FROM foo", "strong") == [[7]], "the write is not seen through the other follower"
    listed = one.request("GET", "/nodes?timeout=2s").json()
    assert not listed[leader.name]["reachable"], f"the dead node is called reachable: {listed}"

    # C7
    leader.start().wait_ready()
    assert leader.request("GET", "/readyz?sync&timeout=10s", timeout_s=15).status == 200, "not ready"
    until(lambda: leader.rows("SELECT id FROM foo") == [[7]], "the restarted node did not catch up", 10)

    for node in three:
        node.terminate()
