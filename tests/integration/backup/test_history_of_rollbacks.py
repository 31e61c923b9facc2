"""The history and the log of schema changes name only statements that were executed and committed (reference/monitoring.md, "The history of commands")."""
import re
import subprocess

import pytest

from harness import eventually, program

# The path, the texts of a request, and the statements that it commits.
REQUESTS = {
    "failures": ("/db/execute", ["INSERT INTO t VALUES(1)", "DROP TABLE a; oops; DROP TABLE b", "INSERT INTO t VALUES(2)", "SELECT 1"],
                 ["DROP TABLE a;", "INSERT INTO t VALUES(2)"]),
    "the parameter transaction": ("/db/execute?transaction", ["DROP TABLE a", "oops", "DROP TABLE b"], []),
    "ROLLBACK": ("/db/execute", ["BEGIN; DROP TABLE a; ROLLBACK", "BEGIN IMMEDIATE", "DROP TABLE b", "COMMIT"], ["DROP TABLE b"]),
    "OR ROLLBACK": ("/db/execute", ["BEGIN", "DROP TABLE a", "INSERT OR ROLLBACK INTO t VALUES(1)"], []),
    "no COMMIT": ("/db/execute", ["DROP TABLE b", "BEGIN", "DROP TABLE a"], ["DROP TABLE b"]),
    "savepoints": ("/db/execute", ["SAVEPOINT x; DROP TABLE a; SAVEPOINT y; DROP TABLE b; ROLLBACK TO y; RELEASE x"], ["DROP TABLE a;"]),
    "OR FAIL": ("/db/execute", ["INSERT OR FAIL INTO t VALUES(2), (1)", "INSERT INTO t VALUES(3), (1)"], ["INSERT OR FAIL INTO t VALUES(2), (1)"]),
    "EXPLAIN": ("/db/request", ["EXPLAIN DROP TABLE a", "DROP TABLE b"], ["DROP TABLE b"]),
    "a long comment": ("/db/execute", [f"/* {'x' * 5000} */ DROP TABLE a"], ["DROP TABLE a"]),
    "no room": ("/db/execute", ["BEGIN", *(f"INSERT INTO t VALUES({i})" for i in range(2, 100)), "ROLLBACK", "DROP TABLE a"], ["DROP TABLE a"]),
}


def history(node):
    return [command["sql"] for command in node.request("GET", "/db/history?limit=1000").json()["commands"]][::-1]


def logged_drops(node):
    node.execute("CREATE TABLE last(x)")
    eventually(lambda: "CREATE TABLE last" in node.log(), "the log is complete")
    return re.findall(r"\[schema\].*: (DROP TABLE \w+)", node.log())


def start(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x UNIQUE); INSERT INTO t VALUES(1); CREATE TABLE a(x); CREATE TABLE b(x)")
    return node, len(history(node))


@pytest.mark.parametrize("case", REQUESTS)
def test_a_request(cluster, case):
    (node, count), (path, texts, committed) = start(cluster), REQUESTS[case]
    assert node.request("POST", path, texts).status == 200
    assert history(node)[count:] == committed
    assert logged_drops(node) == [sql.strip(";") for sql in committed if sql.startswith("DROP")]


def test_a_transaction_over_several_requests(cluster):
    node, count = start(cluster)
    path = "/db/transaction/" + node.request("POST", "/db/transaction").json()["transaction"]
    for texts in (["SAVEPOINT x", "DROP TABLE a"], ["ROLLBACK TO x"], ["DROP TABLE b"]):
        node.request("POST", path, texts).result()
    assert node.request("POST", path + "/commit").status == 200
    assert history(node)[count:] == logged_drops(node) == ["DROP TABLE b"]


@pytest.mark.parametrize("pragma", ["", "PRAGMA foreign_keys=OFF;"])
def test_a_migration_that_is_applied_again(cluster, tmp_path, pragma):
    node, _ = start(cluster)
    (tmp_path / "1.sql").write_text(f"{pragma} DROP TABLE a; CREATE TABLE a(y);")
    for result in ("1 applied", "1 had it already"):
        shell = [program("rqlite"), "-p", str(node.http), "-e", f".apply {tmp_path}/1.sql default"]
        assert result in subprocess.run(shell, capture_output=True, text=True, check=True, timeout=60).stdout
    assert sum("DROP TABLE a" in sql for sql in history(node)) == 1
    assert logged_drops(node) == ["DROP TABLE a"]
