"""A script of the shell that knows several nodes survives an election. --rounds sets the number of scripts."""
import pathlib
import random
import subprocess
import time

from harness import program, until, wait_leader
from harness.fake_node import FakeNode, Reply
from harness.terminal import Terminal

LIMIT_S = 300
STATEMENTS = 300
FAST_ELECTIONS = ["-raft-heartbeat-timeout", "500ms", "-raft-election-timeout", "500ms"]


def shell_start(ports, *flags):
    others = ",".join(f"127.0.0.1:{port}" for port in ports[1:])
    return subprocess.Popen([program("rqlite"), "-p", str(ports[0]), *(["-a", others] if others else []), "--no-history", "-t", "120", *flags],
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def test_each_statement_runs_once_although_the_leader_is_killed(cluster, options):
    nodes = cluster.three(FAST_ELECTIONS)
    nodes[0].execute("CREATE TABLE t(script, number)")
    script, chance = pathlib.Path(cluster.root, "script.sql"), random.Random(options.seed)
    for turn in range(options.rounds or 2):
        insert = f"INSERT INTO t VALUES({turn}, %d);\n"
        # Single writes, transactions and reads. The slow reads keep the script running until the kill.
        forms = [insert, f"BEGIN;\n{insert}COMMIT;\n",
                 insert + "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 20000) SELECT count(*) FROM c;\n"]
        script.write_text("".join(chance.choice(forms) % number for number in range(STATEMENTS)))
        leader = wait_leader(nodes, 60)
        others = [node for node in nodes if node is not leader]
        shell = shell_start([node.http for node in ([leader, *others] if turn % 2 else [*others, leader])], "-f", script)
        query = f"SELECT number FROM t WHERE script = {turn} ORDER BY rowid"
        until(lambda: leader.rows(query), "the script has begun", 60)  # noqa: B023
        time.sleep(chance.uniform(0, 0.05))
        leader.kill()
        output = shell.communicate(timeout=LIMIT_S)[0]
        assert shell.returncode == 0, output[-2000:]
        assert "[client]" in output, "the script has ended before the kill"
        leader.start().wait_ready()
        assert leader.rows(query, "linearizable") == [[number] for number in range(STATEMENTS)]


def failure(code, outcome, status=503):
    return Reply(status, {"error": f"text of {code}"}, {"X-Rqlite-Error": code, "X-Rqlite-Outcome": outcome})


def play(replies, has_keys, sql="DELETE FROM t"):
    """Returns the exit status, the output and the key of each attempt. The last reply is repeated."""
    status = Reply(body={"http": {"idempotency_keys": has_keys}, "store": {}})
    with FakeNode({"GET /status": status, "POST /db/request": lambda _: replies.pop(0) if replies[1:] else replies[0]}) as node:
        shell = shell_start([node.port], "-t", "2" if replies[-1].status == 503 else "120", "-e", sql)
        output = shell.communicate(timeout=LIMIT_S)[0]
        return shell.returncode, output, [request.headers["Idempotency-Key"] for request in node.asked("request")]


DONE = Reply(body={"results": [{"rows_affected": 1}]})


def test_a_write_is_repeated_only_if_that_is_safe():
    no_leader, lost = failure("NO_LEADER", "not-executed"), failure("LEADERSHIP_LOST", "unknown", 200)
    status, output, keys = play([no_leader, lost, DONE], has_keys=False)
    assert (status, keys) == (1, [None, None])
    assert "text of LEADERSHIP_LOST\nERR! the statement may or may not have been applied" in output
    status, output, keys = play([no_leader, lost, DONE], has_keys=True)
    assert (status, len(keys), len(set(keys))) == (0, 3, 1)
    assert "has answered the repeated request" in output
    status, _, keys = play([failure("NOSPC", "not-executed"), DONE], has_keys=True)
    assert (status, len(keys)) == (1, 1)


def test_a_later_refusal_does_not_hide_an_unknown_outcome():
    status, output, _ = play([Reply(disconnect=True), failure("NO_LEADER", "not-executed")], has_keys=True)
    assert status == 1
    assert "may or may not have been applied" in output
    status, output, _ = play([failure("NO_LEADER", "not-executed")], has_keys=True)
    assert status == 1
    assert "may or may not" not in output


def test_a_migration_whose_response_is_lost_counts_as_applied(cluster):
    node = cluster.start()
    migration = pathlib.Path(cluster.root, "1.sql")
    migration.write_text("CREATE TABLE t(n);")

    def pass_on(request):
        response = node.request(request.method, request.path, request.body or None)
        return Reply(disconnect=True) if "/db/execute" in request.path else Reply(response.status, response.body)

    with FakeNode({"GET /databases": pass_on, "GET /status": pass_on, "POST /": pass_on}) as proxy:
        output = shell_start([proxy.port, node.http], "-e", f".apply {migration} default").communicate(timeout=LIMIT_S)[0]
    assert "1 applied, 0 had it already, 0 failed" in output


def test_a_migration_is_repeated_at_the_only_node(cluster):
    node = cluster.start()
    migration = pathlib.Path(cluster.root, "1.sql")
    migration.write_text("CREATE TABLE t(n);")
    losses = [Reply(disconnect=True)]

    def pass_on(request):
        response = node.request(request.method, request.path, request.body or None)
        return losses.pop() if losses and "/db/execute" in request.path else Reply(response.status, response.body)

    with FakeNode({"GET /databases": pass_on, "GET /status": pass_on, "POST /": pass_on}) as proxy:
        output = shell_start([proxy.port], "-e", f".apply {migration} default").communicate(timeout=LIMIT_S)[0]
    assert "1 applied, 0 had it already, 0 failed" in output


def test_an_internal_read_does_not_leave_a_node_that_has_queued_writes(tmp_path):
    status, queued = Reply(body={"http": {"idempotency_keys": True}, "store": {}}), Reply(body={"results": [], "sequence_number": 1})
    with (FakeNode({"GET /status": status, "POST /db/query": Reply(disconnect=True), "POST /db/execute": queued}) as first,
          FakeNode({"GET /status": status, "POST /": queued}) as second):
        shell = Terminal([program("rqlite"), "-p", str(first.port), "-a", f"127.0.0.1:{second.port}"], {"HOME": str(tmp_path)}).shows("> ")
        shell.type(".queue on\nCREATE TABLE t(a);\nDELETE FROM t WHERE a;\n.queue flush\n.exit\n").end()  # DELETE asks for the foreign keys
        assert first.asked("query")
        assert second.asked("execute") == []


def test_the_shell_does_not_leave_a_node_that_has_its_queued_writes(tmp_path):
    (tmp_path / "script.sql").write_text(".queue on\nDELETE FROM t;\nDELETE FROM t;\n.queue flush\n")
    status, queued = Reply(body={"store": {}}), Reply(body={"results": [], "sequence_number": 1})
    replies = [queued, failure("NO_LEADER", "not-executed"), queued]
    with (FakeNode({"GET /status": status, "POST /": lambda _: replies.pop(0) if replies else Reply(disconnect=True)}) as first,
          FakeNode({"GET /status": status, "POST /": queued}) as second):
        shell = shell_start([first.port, second.port], "-f", tmp_path / "script.sql")
        shell.communicate(timeout=LIMIT_S)
        assert (shell.returncode, replies, second.asked("execute")) == (1, [], [])
