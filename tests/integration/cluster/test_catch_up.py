"""A node whose missing entries are compacted, or whose data is damaged, gets only the pages that differ."""
import contextlib
import glob
import os
import pathlib
import sqlite3

import pytest

from common import BOTH_MODES
from harness import until, wait_equal, wait_leader

PAGE = 4096
ROWS = int(os.environ.get("RQ_CATCH_UP_PAGES", "1000"))  # one in each page


def main_file(node):
    return (glob.glob(f"{node.folder}/snapshot/0*.main") or [f"{node.folder}/db.sqlite"])[0]


def snapshot(node):
    assert node.request("POST", "/snapshot?trailing_logs=1", timeout_s=60).status in (200, 204)


def transfers(node):
    return node.status("store")["snapshot"]["transfers"]


def damage(node, number):
    os.chmod(main_file(node), 0o644)
    with open(main_file(node), "r+b") as f:
        f.seek((number - 1) * PAGE + 2000)
        f.write(b"damaged bytes")


def filled(cluster, flags, rows):
    nodes = cluster.three(flags=flags)
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    for _ in range(rows // 500):
        nodes[0].execute("WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 500) INSERT INTO t(v) SELECT randomblob(4000) FROM c")
    wait_equal(nodes)
    for node in nodes:
        snapshot(node)
    leader = wait_leader(nodes)
    return nodes, leader, next(n for n in nodes if n is not leader)


def miss_one_percent(nodes, away):
    away.kill()
    others = [n for n in nodes if n is not away]
    for part in range(5):
        wait_leader(others).execute(f"UPDATE t SET v = randomblob(4000) WHERE id % 500 = {part * 100}")
    wait_equal(others)
    for node in others:
        snapshot(node)
    return others


@BOTH_MODES
def test_a_follower_gets_only_the_pages_that_it_missed(cluster, flags):
    nodes, _, away = filled(cluster, flags, ROWS)
    miss_one_percent(nodes, away)
    before = os.stat(main_file(away))
    away.start().wait_ready()
    wait_equal(nodes)
    got = transfers(away)
    print(f"{got['received_bytes']} of {before.st_size} bytes, both directions")
    assert 0.009 < got["received_bytes"] / before.st_size < 0.03
    assert got["installed_in_place"] == 1
    assert os.stat(main_file(away)).st_ino == before.st_ino
    assert not glob.glob(f"{away.folder}/snapshot/incoming.*")
    away.kill()
    away.start().wait_ready()
    assert away.rows("PRAGMA integrity_check") == [["ok"]]


@pytest.mark.parametrize("case", ["removed", pytest.param("replaced", marks=pytest.mark.slow), pytest.param("open", marks=pytest.mark.slow)])
def test_a_file_that_cannot_be_patched_is_built_from_local_pages(cluster, case):
    nodes, _, away = filled(cluster, ["-on-disk"], 500)
    others = miss_one_percent(nodes, away)
    for node in others:
        node.kill()
    away.start()
    until(lambda: " preexisting snapshots" in away.log_since_start() and "[[1]]" in away.request("POST", "/db/query?level=none", ["SELECT 1"]).text,
          "the start", 30)
    path, foreign = main_file(away), pathlib.Path(cluster.root, "foreign")
    foreign.write_bytes(b"of a user" * PAGE)
    with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as reader:
        if case == "open":
            assert reader.execute("SELECT count(*) FROM t").fetchall() == [(500,)]
        else:
            os.remove(path)
        if case == "replaced":
            os.link(foreign, path)
        for node in others:
            node.start()
        until(lambda: "installed the snapshot" in away.log_since_start(), "the transfer", 60)
    for node in nodes:
        node.wait_ready()
    wait_equal(nodes)
    assert transfers(away)["installed_in_place"] == 0
    assert transfers(away)["received_bytes"] < 50 * PAGE
    assert foreign.read_bytes() == b"of a user" * PAGE


@pytest.mark.slow
@BOTH_MODES
def test_nodes_with_different_damaged_pages_repair_each_other_at_the_start(cluster, flags):
    nodes, _, _ = filled(cluster, flags, 500)
    for i, node in enumerate(nodes):
        node.kill()
        damage(node, 100 + i)
    for node in nodes:
        node.start()
    until(lambda: all("repaired: " in node.log_since_start() for node in nodes), "three repairs", 120)
    wait_leader(nodes).execute("DELETE FROM t WHERE id = 1")
    wait_equal(nodes)
    for node in nodes:
        assert node.rows("PRAGMA integrity_check") == [["ok"]]
        assert transfers(node)["received_bytes"] < 50 * PAGE
