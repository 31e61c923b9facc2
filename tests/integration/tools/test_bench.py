"""Tests the load generator rqbench: its requests (with fake_node.py), its output, and a run against a real node.

S… are facts of docs/reference/shell.md."""
import json
import re
import subprocess
import tempfile
import time

import pytest

from harness import free_ports, program
from harness.fake_node import FakeNode, Reply, conflict

pytestmark = pytest.mark.quick


BENCH = program("rqbench")
GOOD = Reply(body={"results": [{"last_insert_id": 1, "rows_affected": 1}]})


def bench(port, *arguments):
    address = ["-a", f"127.0.0.1:{port}"] if port else []
    return subprocess.run([BENCH, *address, *arguments], capture_output=True, text=True, timeout=60, check=False)


def check_totals(out):
    assert re.search(r"^Total duration: \S+s\nRequests/sec: [\d.]+\nStatements/sec: [\d.]+\n\Z", out, re.M), out  # S4.80


def test_options():
    for arguments, status in (((), 1), (("-h",), 0), (("-z",), 2), (("-t", "ftp", "SELECT 1"), 2), (("-c", "0", "SELECT 1"), 2)):  # S4.75
        done = bench(None, *arguments)
        assert done.returncode == status, (arguments, done)
        assert done.stdout == "", (arguments, done)
        assert done.stderr != "", (arguments, done)


def test_requests():
    with FakeNode({"POST /db/execute": GOOD}) as node:
        done = bench(node.port, "-b", "3", "-n", "2", "-o", "CREATE TABLE t(a)", "INSERT INTO t VALUES(1)")
        assert done.returncode == 0, done
        check_totals(done.stdout)
        assert [json.loads(r.body) for r in node.asked()] == [["CREATE TABLE t(a)"]] + [["INSERT INTO t VALUES(1)"] * 3] * 2, node.asked()  # S4.76
        assert {r.headers["Content-Type"] for r in node.asked()} == {"application/json"}, "content type"
    with FakeNode({"POST /db/execute": GOOD}) as node:
        done = bench(node.port, "-m", "10", "SELECT 1")
        assert [line.split()[0] for line in done.stdout.splitlines() if "requests completed in" in line] == [str(n) for n in range(10, 100, 10)], done  # S4.77
        assert len(node.asked()) == 100, len(node.asked())
    with FakeNode({"POST /db/execute": GOOD}) as node:
        bench(node.port, "-x", "-n", "1", "SELECT 1")
        bench(node.port, "-x", "-n", "1", "-p", "/db/execute?timings", "SELECT 1")
        done = bench(node.port, "-q", "-n", "2", "SELECT 1")
        assert [r.path for r in node.asked()] == ["/db/execute?transaction", "/db/execute?timings&transaction", "/db/execute?queue",
                                                  "/db/execute?queue", "/db/execute?queue&wait"], node.asked()  # S4.78
        assert node.asked()[-1].body == b"", node.asked()[-1]
        assert done.stdout.startswith("using queued write tester\nTest target: http://127.0.0.1"), done
        for query, waits in ("queue_name=a", False), ("timings&queue=true", True):
            assert ("wait request" in bench(node.port, "-n", "1", "-p", f"/db/execute?{query}", "SELECT 1").stdout) == waits


def test_failures():
    replies = iter([GOOD, Reply(503), Reply(body={"results": [{"error": "no such table: t"}]}), Reply(body={"results": []}),
                    Reply(disconnect=True), Reply(body=b"hello")] + [GOOD] * 4)
    with FakeNode({"POST /db/execute": lambda _: next(replies)}) as node:
        done = bench(node.port, "-k", "-json", "-n", "10", "SELECT 1")
        server = json.loads(done.stdout)["servers"][0]
        assert done.returncode == 1, done
        assert server["requests"] == 5, done
        assert server["failures"] == {
            "received 503 Service Unavailable": 1, "received error: no such table: t": 1, "expected at least 1 result, got 0": 1,
            "connection reset by peer": 1, "the response is not the JSON of rqlite": 1}, done
    with FakeNode({"POST /db/execute": Reply(body={"results": [{"error": "no such table: t"}]})}) as node:
        done = bench(node.port, "SELECT 1")  # S4.81
        assert done.returncode == 1, done
        assert done.stdout.endswith("\nfailed to run test: received error: no such table: t\n"), done
        assert len(node.asked()) == 1, node.asked()
    done = subprocess.run([BENCH, "-a", f"127.0.0.1:{free_ports(1)[0]}", "SELECT 1"], capture_output=True, text=True, check=False)
    assert done.returncode == 1, done
    assert done.stdout.endswith("failed to run test: connection refused\n"), done


def run_workload(port, text, *arguments):
    with tempfile.NamedTemporaryFile("w", encoding="ascii") as f:
        f.write(text)
        f.flush()
        return bench(port, "-workload", f.name, *arguments)


def test_entries_with_several_statements():
    statements = "SELECT :hex(8), :rand(1,1000000)\n+ SELECT 1\n+ SELECT :same(2)\n"
    with FakeNode({"POST /db/execute": GOOD}) as node:
        run_workload(node.port, "1*2 /db/execute " + statements, "-n", "1")
        sent = json.loads(node.asked()[0].body)
        assert len(sent) == 6, sent
        assert re.fullmatch("[0-9A-F]{8}", sent[0][1]), sent
        assert sent[0][1:] != sent[3][1:], sent
        assert [sent[2][1], sent[5][1]] == [sent[0][2], sent[3][2]], sent
    for text in ("+ SELECT 1", "1 / SELECT :same(1)", "1 / SELECT :str(1), :same(1)", "1 / SELECT 1" + "\n+ SELECT 1" * 64):
        done = run_workload(None, text)
        assert done.returncode == 1, done
        assert done.stderr.startswith("line "), done


def test_transactions():
    """The second transaction fails at a statement, the third at its commit, the fourth at its begin."""
    begun, path = Reply(body={"transaction": "x"}), "/db/transaction"
    begins, commits = iter([begun] * 3 + [Reply(body={})]), iter([Reply(body={}), Reply(body={"error": "b"})])
    steps = iter([GOOD, GOOD, Reply(body={"results": [{"error": "a"}]}), GOOD, GOOD])
    with FakeNode({f"POST {path}": lambda _: next(begins), f"POST {path}/x": lambda _: next(steps),
                   f"POST {path}/x/commit": lambda _: next(commits), f"POST {path}/x/rollback": GOOD}) as node:
        done = run_workload(node.port, f"1 {path}?mode=write SELECT 1\n+ SELECT 2", "-n", "4", "-k", "-json")
        begin, one, two = ("?mode=write", b""), ("/x", b'["SELECT 1"]'), ("/x", b'["SELECT 2"]')
        whole = [begin, one, two, ("/x/commit", b"")]
        assert [(r.path.removeprefix(path), r.body) for r in node.asked()] == [*whole, begin, one, ("/x/rollback", b""), *whole, begin], node.asked()
        server = json.loads(done.stdout)["servers"][0]
        assert server["requests"] == 1, done
        assert server["failures"] == {"received error: a": 1, "received error: b": 1, "the response has no ID of a transaction": 1}, done


def test_retries_results_and_pauses():
    """The first transaction commits at its third attempt. The second has no attempt left, and the third gets no row."""
    def row(value):
        return Reply(body={"results": [{"values": [[value, 0]]}]})

    lost, path = conflict(), "/db/transaction"
    steps, commits = iter([row(7), lost, row(-8), GOOD, row(9), GOOD, *[lost] * 3, GOOD]), iter([lost, GOOD])
    with FakeNode({f"POST {path}": Reply(body={"transaction": "x"}), f"POST {path}/x": lambda _: next(steps),
                   f"POST {path}/x/commit": lambda _: next(commits), f"POST {path}/x/rollback": GOOD}) as node:
        done = run_workload(node.port, f"1 {path} SELECT 1\n+ SELECT :result(1), :seq, :result(1)",
                            "-n", "3", "-k", "-json", "-retries", "2", "-pause", "20ms")
        sent = [json.loads(r.body)[0][1:] for r in node.asked() if b"?" in r.body]
        assert sent == [[value, sent[0][1], value] for value in (7, -8, 9)]
        server = json.loads(done.stdout)["servers"][0]
        assert [server[key] for key in ("requests", "retries", "retries_max", "connection_requests_min")] == [1, 4, 2, 1]
        assert server["failures"] == {"received 409 Conflict": 1, "the statement returned no integer for :result": 1}
        assert server["latency_ns"]["min"] >= 11 * 19e6
        for wrong in (f"1 {path} SELECT :result(1)", f"1 {path} SELECT 1\n+ SELECT :result(0)", "1 /db/query SELECT 1\n+ SELECT :result(1)"):
            assert ":result needs" in run_workload(node.port, wrong).stderr


@pytest.mark.slow
def test_waiting_requests_count_as_slow():
    """A server that stops for 0.5 s in a run of 1 s: with planned times a third of all latencies and more shows it."""
    begun = []

    def reply(_):
        begun.append(time.monotonic())
        if 0.3 < begun[-1] - begun[0] < 0.8:
            time.sleep(0.8 - (begun[-1] - begun[0]))
        return GOOD

    with FakeNode({"POST /db/execute": reply}) as node:
        measured = json.loads(bench(node.port, "-r", "200", "-d", "1s", "-json", "SELECT 1").stdout)["servers"][0]
        assert measured["requests"] == 200, measured
        assert measured["latency_ns"]["p90"] > 200e6, measured


def test_a_real_node(cluster):
    node = cluster.start("1")
    done = bench(node.http, "-q", "-n", "20", "-o", "CREATE TABLE t(a)", "INSERT INTO t VALUES(1)")  # S4.79
    assert done.returncode == 0, done
    assert "Queued tester wait request took" in done.stdout, done
    assert node.request("POST", "/db/query", ["SELECT count(*) FROM t"]).json()["results"][0]["values"] == [[20]], "queued rows"
    for workload in ("insert", "batch", "queued", "read-none", "read-weak", "read-linearizable", "read-strong", "scan", "mixed", "counter"):
        done = bench(node.http, "-c", "4", "-n", "40", "-workload", workload)
        assert done.returncode == 0, done
        assert "Requests: 40 succeeded, 0 failed" in done.stdout, done
        assert ("wait request" in done.stdout) == (workload == "queued")
        check_totals(done.stdout)
    done = bench(node.http, "-n", "20", "-rounds", "2", "-against", f"127.0.0.1:{node.http}", "SELECT 1")
    assert done.returncode == 0, done
    assert "Ratio of the second to the first" in done.stdout, done
