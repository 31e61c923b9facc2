"""`.import` says how far it has come, also when it is canceled or a node fails."""
import pathlib
import re
import signal

import pytest

from harness import until, wait_leader
from harness.fake_node import FakeNode, Reply
from harness.shell import shell, shell_end, shell_start

FAST_ELECTIONS = ["-raft-heartbeat-timeout", "500ms", "-raft-election-timeout", "500ms"]
# Each row takes some milliseconds.
SLOW_TABLE = ("CREATE TABLE t(n); CREATE TRIGGER slow AFTER INSERT ON t BEGIN "
              "SELECT count(*) FROM (WITH RECURSIVE c(i) AS (SELECT new.n UNION ALL SELECT i + 1 FROM c LIMIT 10000) SELECT i FROM c); END")


def numbers(cluster, count):
    path = pathlib.Path(cluster.root, "numbers.csv")
    path.write_text("n\n" + "".join(f"{n}\n" for n in range(count)))
    return path


def column(node):
    return [row[0] for row in node.rows("SELECT n FROM t ORDER BY rowid", "linearizable")]


def holds_writer(node):
    return "INSERT INTO" in node.request("GET", "/db/writers").text


def test_batches_are_continued_and_skip_is_refused(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(n UNIQUE); INSERT INTO t VALUES(5)")
    path = numbers(cluster, 8)
    status, output = shell(node, f".import {path} t --skip 1")
    assert (status, "--after" in output, column(node)) == (1, True, [5])
    assert shell(node, f".import {path} t") == (1, f"ERR! {path}: line 7: UNIQUE constraint failed: t.n\nnothing was imported\n")
    status, output = shell(node, f".import {path} t --batch 2")
    assert (status, output.splitlines()[-1]) == (1, "4 rows are imported: to continue, repeat the command with --after 4")
    node.execute("DELETE FROM t WHERE n = 5")
    assert shell(node, f".import {path} t --batch 2 --create --after 4")[1].startswith("4 rows imported")
    assert column(node) == list(range(8))


@pytest.mark.parametrize("batch", ["", "--batch 50"])
def test_ctrl_c_leaves_only_the_rows_that_it_names(cluster, batch):
    node = cluster.start()
    node.execute(SLOW_TABLE)
    process = shell_start([node], f".import {numbers(cluster, 200000)} t {batch}", "DROP TABLE t")
    until(lambda: column(node) if batch else holds_writer(node), "the import has begun", 60)
    process.send_signal(signal.SIGINT)
    status, output = shell_end(process)
    count = int(re.search(r"--after (\d+)$", output)[1]) if batch else 0
    assert (status, "nothing was imported" in output) == (130, not batch), output
    node.execute("INSERT INTO t VALUES('last')")
    assert column(node) == [*range(count), "last"]


@pytest.mark.parametrize(("batch", "victim"), [("", "leader"), ("--batch 40", "leader"), ("--batch 40", "own node")])
def test_each_row_arrives_once_although_a_node_is_killed(cluster, batch, victim):
    nodes = cluster.three(FAST_ELECTIONS)
    leader = wait_leader(nodes, 60)
    leader.execute(SLOW_TABLE)
    followers = [node for node in nodes if node is not leader]
    process = shell_start([*followers, leader], f".import {numbers(cluster, 600)} t {batch}")
    until(lambda: column(leader) if batch else holds_writer(leader), "the import has begun", 60)
    (leader if victim == "leader" else followers[0]).kill()
    status, output = shell_end(process)
    assert (status, "600 rows imported" in output) == (0, True), output
    assert column(followers[1]) == list(range(600))


def test_a_lost_response_names_the_key(cluster):
    with FakeNode({"GET /status": Reply(body={"store": {}}), "POST /db/import": Reply(disconnect=True)}) as node:
        node.http = node.port
        status, output = shell(node, f".import {numbers(cluster, 3)} t --key mine", flags=["-t", "1"])
    assert (status, output.splitlines()[-1].endswith("--after 0 --key mine")) == (1, True), output


def test_a_repetition_begins_after_the_confirmed_rows(cluster):
    """The keys of the first batches may be gone by then."""
    replies = [Reply(body={"imported": 2, "error": "leader not found", "code": "NO_LEADER", "outcome": "unknown"}), Reply(body={"imported": 3, "rows": 3})]
    targets = []

    def reply(request):
        targets.append(request.path)
        return replies.pop(0)

    with FakeNode({"GET /status": Reply(body={"store": {}}), "POST /db/import": reply}) as node:
        node.http = node.port
        assert shell(node, f".import {numbers(cluster, 3)} t --batch 1")[0] == 0
    assert [target.rpartition("&")[2] for target in targets] == ["after=0", "after=2"]
