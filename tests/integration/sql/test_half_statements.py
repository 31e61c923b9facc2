"""No transaction commits a part of a failed statement (docs/reference/sql.md, "A commit after an error")."""
import subprocess

import pytest

from common import begin_transaction, errors, leader_first
from harness import program, until, wait_leader
from harness.libsql import Stream

TABLE = "CREATE TABLE t(n INTEGER UNIQUE, text TEXT) STRICT; INSERT INTO t VALUES(1, '10'), (2, 'x')"
ROWS = [[1], [2]]
HALF_DONE = ["UPDATE t SET n = text", "UPDATE OR IGNORE t SET n = json_extract(text, '$')"]


def numbers(node):
    return node.rows("SELECT n FROM t ORDER BY n", "linearizable")


@pytest.mark.quick
@pytest.mark.parametrize("failing", HALF_DONE)
def test_transaction_within_a_request_is_rolled_back(cluster, failing):
    node = cluster.start()
    node.execute(TABLE)
    statements = ["INSERT INTO t VALUES(3, '3')", failing, "INSERT INTO t VALUES(4, '4')"]
    _, later, commit = errors(node, "/db/execute", ["BEGIN", *statements, "COMMIT"])
    assert "transaction has failed" in later
    assert "rolled back" in commit
    assert "rolled back" in errors(node, "/db/execute", ["SAVEPOINT s", *statements, "RELEASE s"])[0]
    assert numbers(node) == ROWS
    assert len(errors(node, "/db/execute", ["BEGIN", failing, "ROLLBACK", "INSERT INTO t VALUES(5, '5')"])) == 1
    assert numbers(node) == ROWS + [[5]]


@pytest.mark.parametrize("mode", ["write", "concurrent"])
def test_transaction_over_several_requests_cannot_commit(cluster, mode):
    node = cluster.start()
    node.execute(TABLE)
    path = "/db/transaction/" + node.request("POST", f"/db/transaction?mode={mode}").json()["transaction"]
    assert "cannot store TEXT" in errors(node, path, [HALF_DONE[0]])[0]
    for suffix in ("", "?transaction", ""):
        assert "transaction has failed" in errors(node, path + suffix, ["INSERT INTO t VALUES(4, '4')"])[0]
    commit = node.request("POST", path + "/commit")
    assert commit.status == 409
    assert "half done" in commit.text
    assert numbers(node) == ROWS


def test_stream_continues_after_a_rollback(cluster):
    node = cluster.start()
    node.execute(TABLE)
    stream = Stream(node)
    for end in ([], ["COMMIT"]):
        stream.execute("BEGIN")
        assert stream.send(HALF_DONE[0])["code"] == "SQLITE_CONSTRAINT"
        for sql in ["SELECT 1", "DELETE FROM t", *end]:
            assert "half done" in stream.error(sql)
        stream.execute("ROLLBACK")
        assert numbers(node) == ROWS
    stream.execute("BEGIN", "INSERT INTO t VALUES(3, '3')", "SAVEPOINT s")
    stream.error(HALF_DONE[0])
    stream.execute("ROLLBACK TO s", "INSERT INTO t VALUES(4, '4')", "COMMIT")
    assert numbers(node) == ROWS + [[3], [4]]


def test_errors_that_change_nothing_keep_the_transaction(cluster):
    node = cluster.start()
    node.execute(TABLE)
    harmless = ["UPDATE t SET n = 7", "INSERT INTO missing VALUES(1)", "SELECT json('{')", "BEGIN IMMEDIATE", "VACUUM"]
    assert len(errors(node, "/db/request", ["BEGIN", *harmless, "INSERT INTO t VALUES(3, '3')", "COMMIT"])) == len(harmless)
    path = begin_transaction(node)
    assert len(errors(node, path + "?transaction", [HALF_DONE[0]])) == 1, "its savepoint undoes it"
    assert errors(node, path, ["INSERT INTO t VALUES(4, '4')"]) == []
    assert errors(node, path + "/commit", None) == []
    assert numbers(node) == ROWS + [[3], [4]]


def test_next_leader_refuses_the_commit_too(cluster):
    leader, follower, other = leader_first(cluster)
    leader.execute(TABLE)
    path = begin_transaction(follower)
    assert len(errors(follower, path, [HALF_DONE[0]])) == 1
    leader.request("POST", "/leader?wait", {"id": other.name})
    until(lambda: wait_leader([leader, follower, other]) is other, other.tail)
    assert "half done" in follower.request("POST", path + "/commit").text
    assert numbers(other) == ROWS


def test_script_that_rolls_back_is_executed_and_undone(cluster):
    node = cluster.start()
    node.execute(TABLE)

    def run(script):
        done = subprocess.run([program("rqlite"), "-p", str(node.http), "-m", "list", "-f", "-"], input=script, capture_output=True, text=True, timeout=20)
        return done.returncode, done.stdout + done.stderr

    status, output = run("BEGIN; DELETE FROM t; SELECT 'left: ' || count(*) FROM t; ROLLBACK;")
    assert (status, "left: 0" in output) == (0, True)
    status, output = run("BEGIN; INSERT OR ROLLBACK INTO t VALUES(1, 'x'); DELETE FROM t; ROLLBACK;")
    assert (status, "UNIQUE" in output) == (1, True)
    status, output = run("PRAGMA foreign_keys=OFF; BEGIN; DELETE FROM t; ROLLBACK;")
    assert (status, "nothing was sent" in output) == (1, True)
    assert numbers(node) == ROWS
