"""A tenant that forges what it sends, or takes all that it can get, must not affect others (docs/reference/databases.md)."""
import contextlib

import pytest

from harness.websocket import WebSocket
from integration.databases.test_databases_access import ENDLESS, ask, begin, guarded, limited, sql, unread
from integration.databases.test_databases_api import pipeline
from integration.databases.test_databases_backup import ARCHIVE, archived, configure


def test_a_baton_cannot_claim_the_id_of_another_database(cluster):
    node = limited(cluster, transactions=1)
    baton = pipeline(node, "b", None, "SELECT 1").json()["baton"]
    answers = [pipeline(node, "b", f"{baton[:-32]}{forged:016x}{baton[-16:]}", "BEGIN")
               for forged in (node.request("GET", "/databases/a").json()["id"], 0, 2 ** 64 - 1)]
    assert begin(node, "a").status == 200
    assert "transactions" not in node.request("GET", "/db/running").json()
    assert {(a.status, a.text) for a in answers} == {(404, answers[0].text)}


def test_the_id_of_a_transaction_has_56_random_bits(cluster):
    node = limited(cluster, ["-tx-idle-timeout=1m"])
    for name in "default", "a":
        ids = [begin(node, name).json()["transaction"] for _ in range(16)]
        assert all(len({i[digit] for i in ids}) > 1 for digit in range(16, 30)), ids
        for other in {ids[0][:40], ids[0][:40] + "000000"} - {ids[0]}:
            assert node.request("POST", f"/databases/{name}/db/transaction/{other}/commit").status == 404
        assert node.request("POST", f"/databases/{name}/db/transaction/{ids[0]}/commit").status == 200


@pytest.mark.slow
def test_stored_texts_of_one_database_leave_space(cluster):
    """A node stores 128 MB."""
    node = limited(cluster)

    def stores(name):
        ws = cluster.enter_context(contextlib.closing(WebSocket(node, headers=f"x-namespace: {name}\r\n"))).hello()
        return "code" not in ws.response(ws.send("store_sql", sql_id=1, sql="x" * (8 << 20)))

    assert sum(stores("a") for _ in range(16)) == 12
    assert stores("b") is True


@pytest.mark.parametrize("kind", ["keep-alive", "websocket", "changes"])
def test_one_database_cannot_have_all_connections(cluster, kind):
    node = cluster.start(flags=["-cdc-config=stdout"], wrapper=["sh", "-c", 'ulimit -n 256; exec "$@"', "sh"])
    for name in "ab":
        assert node.request("PUT", f"/databases/{name}").status == 201
    limit = node.status("http.connections_max")

    def connects(name):
        """The client never closes the connection, not even after a refusal."""
        if kind == "websocket":
            ws = cluster.enter_context(contextlib.closing(WebSocket(node, headers=f"x-namespace: {name}\r\n")))
            return "101" in ws.head and b"hello_ok" in ws.hello().read()[1]
        path = "changes" if kind == "changes" else "query?q=SELECT+1"
        return unread(cluster, node, f"GET /databases/{name}/db/{path}").recv(4096).startswith(b"HTTP/1.1 200")

    accepted = sum(connects("a") for _ in range(limit + 4))
    assert connects("b")
    assert connects("b")
    assert connects("default")
    assert accepted == limit * 3 // 4 or kind == "keep-alive"  # after a second, unused ones are closed instead


@pytest.mark.parametrize("flags", [[], ["-on-disk"]])
def test_sql_does_not_show_the_data_directory(cluster, flags):
    node = limited(cluster, flags)
    store = "INSERT INTO t SELECT file FROM pragma_database_list WHERE name = 'main';"
    sql(node, "a", store).result()
    assert load_large(node, store).json().get("error") is None
    assert sql(node, "a", "SELECT v FROM t").rows() == [["/main"]] * 2
    assert sql(node, "a", "PRAGMA database_list").rows()[0] == [0, "main", "/main"]
    for pragma in "temp_store_directory", "data_store_directory", "lock_proxy_file":
        assert "/" not in sql(node, "a", f"PRAGMA {pragma}").text
    assert node.rows("PRAGMA database_list")[0][2].endswith("/1/db.sqlite")


def load_large(node, text):
    """A text of this size is converted to a file."""
    return node.request("POST", "/databases/a/db/load", (text + f"SELECT 1 /*{' ' * 2 ** 19}*/;\n" * 130).encode(), 400)


def test_statement_timeout_ends_the_conversion_of_a_dump(cluster):
    node = limited(cluster, statement_timeout="50ms")
    assert load_large(node, f"INSERT INTO t {ENDLESS};").json()["error"] == "line 1: execute timeout"


def test_permissions_for_past_moments(cluster):
    users = [{"username": "manager", "password": "secret", "databases": {"acme": ["databases"]}},
             {"username": "*", "perms": ["ready", "status"]}]
    node = guarded(cluster, ["-auto-backup", configure(cluster, **ARCHIVE)], users)
    assert ask(node, "ci", "PUT /databases/test-1").status == 201
    archived(node)
    at = {"at": ask(node, "ci", "POST /databases/test-1/db/execute?raft_index", ["CREATE TABLE t AS SELECT 1"]).json()["raft_index"]}
    ask(node, "ci", "POST /databases/test-1/db/execute", ["DROP TABLE t"]).result()
    archived(node)
    for user in "acme", "manager", "plain", "reports", "ci", "nobody":
        for prefix in "", "/databases/acme", "/databases/default", "/databases/template", "/databases/missing":
            assert ask(node, user, f"POST {prefix}/db/restore", at).status == 401, (user, prefix)
    for source in "template", "acme", "default", "missing":
        assert ask(node, "ci", "PUT /databases/test-2", {"from": source, **at}).status == 401, source
    assert ask(node, "ci", "PUT /databases/test-2", {"from": "test-1", **at}).status == 201
    assert ask(node, "ci", "POST /databases/test-1/db/restore", at).status == 200
    assert ask(node, "ci", "POST /databases/test-1/db/query", ["SELECT * FROM t"]).rows() == [[1]]


def transaction(node, name, mode, *statements):
    """Sends each in a request of its own, and returns the last status."""
    path = f"/databases/{name}/db/transaction/{begin(node, name, mode).json()['transaction']}"
    return [node.request("POST", path, [s], 60).status for s in statements][-1]


def large(megabytes):
    return ["SELECT ? IS NULL", "x" * (megabytes << 20)]


@pytest.mark.slow
def test_transactions_leave_pending_bytes(cluster):
    """A node has 256 MB. The last request of a transaction is pending while it keeps the snapshot."""
    node = limited(cluster, ["-tx-idle-timeout=5m", "-tx-timeout=5m"])
    accepted = sum(transaction(node, "a", "read", "SELECT * FROM t", large(31)) == 200 for _ in range(8))
    assert accepted == 6
    assert sql(node, "b", large(9)).status == 200


@pytest.mark.slow
def test_reads_of_deferred_transactions_leave_space(cluster):
    """A node keeps 256 MB of them, to repeat them before the first write."""
    node = limited(cluster, ["-tx-idle-timeout=5m", "-tx-timeout=5m"])
    for _ in range(17):
        assert transaction(node, "a", "deferred", large(15), "SELECT 1") == 200
    assert transaction(node, "b", "deferred", large(2), "INSERT INTO t VALUES(1)") == 200


def test_a_large_relayed_step_is_not_refused_by_the_limit_of_requests(cluster):
    node = limited(cluster, ["-tx-idle-timeout=5m"], requests=1)
    other = cluster.start("2", flags=["-join", f"localhost:{node.raft}"])
    path = f"/databases/a/db/transaction/{begin(node, 'a', 'write').json()['transaction']}"
    for _ in range(2):
        assert other.request("POST", path, [large(1)], 60).rows() == [[0]]
    assert other.request("POST", path + "/commit").status == 200
    sql(node, "a", "SELECT 1").result()
