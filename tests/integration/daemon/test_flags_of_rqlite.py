"""The flags -query-log, -node-max-request-size, -write-queue-retry, -http-pprof and -cdc-as (docs/reference/flags.md)."""
import re

import pytest

from harness import eventually, start_all

SLOW = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?) SELECT count(*) FROM n"


def logged(node):
    node.terminate()
    return re.findall(r"\[db-query\] \S+ \S+ (.*) \(\d+\.\d{3}ms\)$", node.log(), re.MULTILINE)


def test_the_query_log_has_each_statement_once_with_its_values(cluster):
    node = cluster.start(flags=["-query-log", "stderr"])
    node.execute("CREATE TABLE t(v); INSERT INTO t VALUES(?)", "it's")
    node.execute("INSERT INTO t VALUES(?)", "x" * 100000)
    assert node.rows("SELECT count(*) FROM t") == [[2]]
    assert logged(node) == ["CREATE TABLE t(v);", "INSERT INTO t VALUES('it''s')", "INSERT INTO t VALUES(?)", "SELECT count(*) FROM t"]


def test_the_query_log_can_omit_values_and_quick_statements(cluster):
    node = cluster.start(flags=["-query-log", cluster.write_json("log.json", {"min_duration": 50000000, "no_expanded_sql": True})])
    node.request("POST", "/db/query", [[SLOW, 2000000]], 60).rows()
    node.rows("SELECT 1")
    assert SLOW in logged(node)
    assert "2000000" not in node.log()
    for wrong, named in ({"min_duraton": 0}, "min_duration"), ({"min_duration": -1}, "min_duration"), ([], "line 1"):
        status, _, errors = cluster.run("-query-log", cluster.write_json("log.json", wrong), f"{cluster.root}/unused")
        assert status == 1
        assert "log.json" in errors
        assert named in errors


def test_a_forwarded_request_beyond_the_limit_is_refused(cluster):
    leader = cluster.start("1", flags=["-node-max-request-size", "10000"])
    [replica] = start_all([cluster.node("2", flags=["-raft-non-voter", "-join", f"localhost:{leader.raft}"])])
    replica.execute("CREATE TABLE t(v)")
    refused = replica.request("POST", "/db/execute", [["INSERT INTO t VALUES(?)", "x" * 10000]])
    assert (refused.status, refused.headers["X-Rqlite-Outcome"]) == (413, "not-executed"), refused
    assert "node 1 has -node-max-request-size 10000" in refused.text
    leader.execute("INSERT INTO t VALUES(?)", "y" * 100000)
    assert replica.rows("SELECT length(v) FROM t", "linearizable") == [[100000]]
    for query in ["queue"] * 30 + ["queue&wait"]:  # together they exceed the limit
        assert replica.request("POST", f"/db/execute?{query}", [["INSERT INTO t VALUES(?)", "x" * 1000]]).status == 200
    assert leader.rows("SELECT count(*) FROM t") == [[32]]


@pytest.mark.slow
def test_only_a_given_limit_of_retries_drops_a_queued_write(cluster):
    leader = cluster.start("1")
    flags = ["-raft-non-voter", "-join", f"localhost:{leader.raft}"]
    patient, limited = start_all([cluster.node("2", flags=flags), cluster.node("3", flags=[*flags, "-write-queue-retry", "1"])])
    leader.execute("CREATE TABLE t(v)")
    leader.kill()
    for node in patient, limited:
        assert node.request("POST", "/db/execute?queue&noleader", [["INSERT INTO t VALUES(?)", node.name]]).status == 200
    eventually(lambda: "; dropped" in limited.log(), "the batch is dropped", 60)
    assert limited.counter("http.queued_executions_failed") == 2
    leader.start().wait_ready()
    eventually(lambda: leader.rows("SELECT v FROM t") == [["2"]], "the other write arrives", 30)


def test_pprof_needs_its_flag_and_cdc_as_warns(cluster):
    plain, node = start_all([cluster.node("1"), cluster.node("2", flags=["-http-pprof", "-cdc-as", "ann", "-write-queue-retry", "0"])])
    assert plain.request("GET", "/debug/pprof/cmdline").status == 404
    assert b"-http-pprof" in node.request("GET", "/debug/pprof/cmdline").body
    assert "-cdc-as has no effect" in node.log()
