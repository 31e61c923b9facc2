"""Tests automatic VACUUM and ANALYZE on real nodes: they run through the log, on all nodes, and only after writes."""
import os
import re
import time

from common import BOTH_MODES
from harness import until, wait_equal, wait_leader

FLAGS = ["-auto-vacuum-int", "1s", "-auto-optimize-int", "1s"]


def counters(node):
    return node.request("GET", "/debug/vars?key=store").json()["store"]


def pages(node):
    return node.rows("PRAGMA page_count")[0][0]


def fill(node):
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    node.execute("CREATE INDEX i ON t(v)")
    node.execute("INSERT INTO t(v) SELECT hex(randomblob(200)) FROM (WITH RECURSIVE n(i) AS "
                 "(SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<3000) SELECT i FROM n)")
    full = pages(node)
    node.execute("DELETE FROM t WHERE id>30")
    return full


@BOTH_MODES
def test_alone(cluster, flags):
    """D7.14 O11.2"""
    node = cluster.start("alone", flags=FLAGS + flags)
    full = fill(node)
    until(lambda: pages(node) * 4 < full and node.rows("SELECT count(*) FROM sqlite_schema WHERE name='sqlite_stat1'")
             == [[1]] and node.rows("SELECT stat FROM sqlite_stat1 WHERE idx='i'") == [["30 1"]],
             "the file is small and its index is known")
    assert "database vacuumed in " in node.log(), "the log says so"
    held = node.status()["store"]["auto_vacuum"]
    assert held["last_vacuum"] < held["next_vacuum_after"], f"the status says when: {held}"
    time.sleep(1.5)
    done, log = counters(node), node.status()["store"]["raft"]["last_log_index"]
    time.sleep(3)
    assert counters(node) == done, "no maintenance runs without writes"
    assert node.status()["store"]["raft"]["last_log_index"] == log, "nor does the log grow"
    node.kill()
    node.start().wait_ready()
    time.sleep(2.5)
    assert node.status()["store"]["auto_vacuum"] == held, "a restart knows of the last one"
    node.terminate()


@BOTH_MODES
def test_cluster(cluster, flags):
    nodes = cluster.three(FLAGS + flags)
    full = fill(wait_leader(nodes))
    until(lambda: all(pages(n) * 4 < full for n in nodes), "all files are small")
    wait_equal(nodes)
    leader = wait_leader(nodes)
    leader.kill()
    rest = [n for n in nodes if n is not leader]
    after = wait_leader(rest)
    last = after.status()["store"]["auto_vacuum"]["last_vacuum"]
    after.execute("INSERT INTO t(v) VALUES('more')")
    until(lambda: after.status()["store"]["auto_vacuum"]["last_vacuum"] > last, "the next leader goes on")
    leader.start().wait_ready()
    wait_equal(nodes)
    until(lambda: len({pages(n) for n in nodes}) == 1, "files of one size")
    for node in nodes:
        assert node.rows("PRAGMA integrity_check") == [["ok"]], f"{node.name}: integrity_check"
        node.terminate()


def test_statistics_follow_rows_indexes_and_loads_with_default_flags(cluster):
    def wait_statistics(node, *expected):
        until(lambda: node.request("POST", "/db/query", ["SELECT stat FROM sqlite_stat1 ORDER BY idx"]).json()["results"][0].get("values")
              == [[stat] for stat in expected], "the statistics are those of ANALYZE", 30)

    node, other = cluster.start("1"), cluster.start("2")
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b); CREATE INDEX a ON t(a)")
    node.execute("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 6000) INSERT INTO t SELECT i, i % 2, i % 100 FROM n")
    index = node.request("POST", "/db/execute?raft_index", ["CREATE INDEX b ON t(b)"]).json()["raft_index"]
    wait_statistics(node, "6000 3000", "6000 60")
    node.request("POST", f"/db/execute?if_index={index}", ["DELETE FROM t WHERE id > 2000"]).result()
    wait_statistics(node, "2000 1000", "2000 20")
    assert other.request("POST", "/db/load", node.request("GET", "/db/backup?fmt=sql&tables=t").body).status == 200
    wait_statistics(other, "2000 1000", "2000 20")


def test_off(cluster):
    node = cluster.start("off", flags=["-auto-optimize-int", "0s"])
    fill(node)
    time.sleep(2)
    assert counters(node)["num_auto_vacuums"] == 0, "neither"
    assert counters(node)["num_auto_optimizes"] == 0, "neither"
    assert "auto_vacuum" not in node.status()["store"], "nor in the status"
    node.terminate()


def test_a_large_vacuum_replaces_the_file(cluster):
    node = cluster.start(flags=["-on-disk"])
    node.execute("CREATE TABLE t(v); INSERT INTO t SELECT zeroblob(7000000) FROM json_each('[0,1,2,3,4,5,6,7,8,9]')")

    def keyed(key, *statements):
        results = node.request("POST", "/db/execute", statements, 120, headers={"Idempotency-Key": key}).json()["results"]
        assert not any("error" in result for result in results), results
        return node.log().count("a vacuumed file of")

    assert keyed("earliest", "VACUUM") == 1, "the file of the keys is still empty"
    assert keyed("first", "INSERT INTO t VALUES(1)", "VACUUM") == 1, "this key must be stored"
    assert keyed("second", "VACUUM;") == 2, "the shell always sends a key"
    node.kill()
    node.start()
    node.wait_ready()
    assert keyed("first", "INSERT INTO t VALUES(1)", "VACUUM") == 2
    assert node.rows("SELECT count(*) FROM t", "strong") == [[11]]


def test_a_vacuum_that_leaves_little_frees_the_disk(cluster):
    node = cluster.start(flags=["-on-disk", "-raft-snap-int", "50ms"])
    node.execute("CREATE TABLE t(v); INSERT INTO t VALUES(zeroblob(20000000))")
    node.execute("DELETE FROM t")
    until(lambda: node.request("POST", "/snapshot").status in (200, 204), node.tail)
    path = os.path.join(node.folder, "db.sqlite")
    assert os.path.getsize(path) > 20000000
    node.execute("VACUUM")
    until(lambda: os.path.getsize(path) < 100000, "a smaller file")


def test_a_change_of_the_schema_is_reported_truly(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(a); INSERT INTO t WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 50000) SELECT n FROM c")
    [altered] = node.request("POST", "/db/execute?timings", ["ALTER TABLE t ALTER COLUMN a TO a NOT NULL"]).json()["results"]
    assert altered["time"] > 0.001, "no machine converts that many rows faster"
    node.request("POST", "/db/execute?transaction", ["CREATE TABLE undone(a)", "INSERT INTO missing VALUES(1)", "DROP TABLE t"],
                 headers={"Idempotency-Key": "k"})
    node.execute("CREATE TABLE last(a)")
    until(lambda: "CREATE TABLE last" in node.log(), node.tail)
    assert not re.search(r"\[schema\].*(undone|DROP)", node.log())


def test_a_database_in_memory_that_has_shrunk_causes_no_series_of_snapshots(cluster):
    node = cluster.start(flags=["-raft-snap-int", "20ms"])
    node.execute("CREATE TABLE t(v); INSERT INTO t VALUES(zeroblob(20000000))")
    for sql in ("DELETE FROM t", "VACUUM"):
        node.execute(sql)
        until(lambda: node.request("POST", "/snapshot").status in (200, 204), node.tail)
    before = counters(node)["num_snapshots"]
    for _ in range(5):
        node.execute("INSERT INTO t VALUES(1)")
        time.sleep(0.06)
    assert counters(node)["num_snapshots"] == before
