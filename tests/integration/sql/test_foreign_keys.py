"""The flag -fk and PRAGMA foreign_keys, across restarts and changes of leader."""

import pytest

from common import errors, restart_with
from harness import start_all, until, wait_leader

FAMILY = "CREATE TABLE parent(id INTEGER PRIMARY KEY); CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE)"
VIOLATION = ["FOREIGN KEY constraint failed"]


def insert_orphan(node, value):
    return errors(node, "/db/execute", [f"INSERT INTO child VALUES({value})"])


@pytest.mark.quick
def test_flag_applies_to_new_writes_only(cluster):
    for name, snapshot in (("log", False), ("snapshot", True)):
        node = cluster.start(name)
        node.execute(FAMILY)
        insert_orphan(node, 1)
        restart_with(node, ["-fk"], snapshot)
        assert node.rows("SELECT id FROM child", "linearizable") == [[1]], f"{name}: the old row"
        assert node.rows("PRAGMA foreign_keys") == [[1]], f"{name}: the setting"
        assert insert_orphan(node, 2) == VIOLATION, f"{name}: a new orphan"
        node.execute("INSERT INTO parent VALUES(3); INSERT INTO child VALUES(3); DELETE FROM parent")
        restart_with(node, [], snapshot)
        assert node.rows("SELECT id FROM child", "linearizable") == [[1]], f"{name}: without the flag, the old DELETE still cascades"
        assert insert_orphan(node, 4) == [], f"{name}: without the flag, a new orphan"


def test_pragma_ends_with_a_restart_but_not_with_a_change_of_leader(cluster):
    nodes = cluster.three(flags=["-fk"])
    nodes[0].execute(FAMILY)
    nodes[0].execute("PRAGMA foreign_keys=OFF")
    first = wait_leader(nodes)
    first.terminate()
    others = [node for node in nodes if node is not first]
    assert insert_orphan(wait_leader(others), 1) == [], "an orphan on the next leader"
    for node in others:
        node.terminate()
    start_all(nodes)
    assert insert_orphan(wait_leader(nodes), 2) == VIOLATION, "an orphan after the restart"
    for node in nodes:
        assert node.rows("SELECT id FROM child", "linearizable") == [[1]], f"rows of node {node.name}"
        assert node.rows("PRAGMA foreign_keys", "linearizable") == [[1]], f"setting of node {node.name}"


@pytest.mark.slow
def test_pragma_on_a_leader_whose_log_was_truncated(cluster):
    nodes = cluster.three(flags=["-fk"])
    first = wait_leader(nodes)
    first.execute(FAMILY)
    first.execute("INSERT INTO parent DEFAULT VALUES")  # further ones are proposed at once
    others, clients = [node for node in nodes if node is not first], [first.client(5) for _ in range(40)]
    for client in clients:
        client.request("GET", "/readyz")
    for node in others + [first]:
        node.pause()
    for client in clients:  # only the leader appends these; inserts would share one entry
        client.connection.request("POST", "/db/execute", '["CREATE TABLE IF NOT EXISTS lost(x)"]')
    first.resume()
    until(lambda: first.status()["store"]["raft"]["last_log_index"] > 30, first.tail)
    for node in nodes:
        node.kill()
    for node in others:
        node.start()
    wait_leader(others, 30).execute("INSERT INTO parent DEFAULT VALUES")
    first.start().wait_ready()
    wait_leader(others).request("POST", "/leader?wait", {"id": first.name})
    until(lambda: wait_leader(nodes) is first, first.tail)
    first.execute("PRAGMA foreign_keys=OFF")
    assert first.rows("PRAGMA foreign_keys") == [[0]], "the setting"
    assert insert_orphan(first, 99) == [], "an orphan"


def test_member_without_the_flag_stores_the_rows_of_the_leader(cluster):
    leader = cluster.start(flags=["-fk"])
    follower = cluster.start("2", flags=["-join", f"http://localhost:{leader.http}"])
    leader.execute(FAMILY)
    assert insert_orphan(follower, 1) == VIOLATION, "an orphan"
    assert follower.rows("SELECT id FROM child", "linearizable") == [], "rows of the follower"


def test_off_fails_in_a_transaction_that_the_server_begins(cluster):
    """SQLite would ignore the PRAGMA, and DROP TABLE would delete the child rows."""
    nodes = cluster.three(["-fk"])
    nodes[0].execute(FAMILY + "; INSERT INTO parent VALUES(1); INSERT INTO child VALUES(1)")
    statements = ["PRAGMA defer_foreign_keys=ON", "PRAGMA foreign_keys=ON", "PRAGMA foreign_keys=OFF", "DROP TABLE parent"]
    for node in nodes:
        transaction = "/db/transaction/" + node.request("POST", "/db/transaction").json()["transaction"]
        for path in ("/db/execute?transaction", "/db/request?transaction", transaction):
            assert "cannot be switched off" in node.request("POST", path, statements).text
        assert node.request("POST", transaction + "/commit").status == 409
        assert "must be ON or OFF" in node.request("POST", "/db/execute?transaction", ["PRAGMA foreign_keys=256"]).text
        assert errors(node, "/db/execute", ["BEGIN; PRAGMA foreign_keys=OFF; COMMIT"]) == [], "the client's own BEGIN"
    assert nodes[0].rows("SELECT * FROM child", "strong") == [[1]]
    nodes[0].execute("PRAGMA foreign_keys=OFF")
    assert errors(nodes[0], "/db/execute?transaction", statements[2:]) == [], "they are not enforced"
