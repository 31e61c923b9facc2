"""How a transaction ends although a node lacks a part of its state (docs/reference/transactions.md)."""
import pytest

from common import leader_first
from harness import until, wait_leader
from harness.transactions import Database, RolledBack

TABLES = ("CREATE TABLE t(n)", "INSERT INTO t VALUES(0)")
READ, INCREMENT = "SELECT n FROM t", "UPDATE t SET n = n + 1"


@pytest.mark.parametrize("first_headers", [{}, {"Idempotency-Key": "first"}], ids=["no key", "another key"])
def test_a_commit_that_is_repeated_with_a_new_key_has_succeeded(cluster, first_headers):
    node = cluster.start()
    db = Database(node, *TABLES)
    committed = db.begin("write", INCREMENT)
    committed.commit(headers=first_headers)
    committed.commit(headers={"Idempotency-Key": "second"})
    db.begin("write", INCREMENT).commit()
    lost = db.begin("write", INCREMENT)
    node.kill()
    wait_leader([node.start()])
    committed.commit(headers={"Idempotency-Key": "third"})
    with pytest.raises(RolledBack):
        lost.commit(headers={"Idempotency-Key": "fourth"})
    assert db(READ) == [[2]]


def test_a_transaction_that_begins_before_its_node_has_applied_anything_has_its_outcome(cluster):
    first, *others = nodes = cluster.three()
    wait_leader(nodes).execute("CREATE TABLE t(v)")
    for node in nodes:
        node.kill()
    first.start()
    path = "/db/transaction/" + until(lambda: first.request("POST", "/db/transaction?mode=concurrent").json()["transaction"],
                                      "it accepts requests", ignore=[OSError, ValueError])
    wait_leader([first, *(node.start() for node in others)])
    assert first.request("POST", path, ["INSERT INTO t VALUES(1)"]).json()["results"][0]["rows_affected"] == 1
    assert first.request("POST", f"{path}/commit").status == 200
    assert first.request("POST", f"{path}/commit", headers={"Idempotency-Key": "k"}).status == 200


def test_a_forgotten_commit_without_a_key_has_an_unknown_outcome(cluster):
    db = Database(cluster.start(), *TABLES)
    db.change(limits={"size": 300000})  # so that about 1,100 commits are kept
    first = db.begin("write", INCREMENT)
    first.commit()
    for _ in range(40):
        for _ in range(100):
            last = db.begin("write", INCREMENT)
            last.commit()
        if (status := first.post(suffix="/commit", headers={"Idempotency-Key": "k"}).status) != 200:
            break
    assert status == 410
    last.commit(headers={"Idempotency-Key": "k"})


def test_a_rollback_at_a_limit_is_final_after_many_others(cluster):
    db = Database(cluster.start(flags=["-tx-lock-idle=1ms"]), *TABLES)
    first = db.begin("write", INCREMENT)
    for _ in range(257):  # each takes the writer from the one before
        last = db.begin("write", INCREMENT)
    with pytest.raises(RolledBack, match="-tx-lock-idle"):
        first.commit()
    last.commit()
    assert db(READ) == [[1]]


def test_a_node_that_has_closed_the_database_still_reads_a_snapshot(cluster):
    leader, follower, _ = leader_first(cluster, ["-db-idle-timeout=100ms"])
    db = Database(leader, *TABLES)
    db.change(settings={"concurrent_transactions": True})

    def wait_closed():
        until(lambda: "\nrqlited_databases_open 0\n" in follower.request("GET", "/metrics").text, "the database is closed")

    def pipeline(baton, sql):
        body = {"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": sql}}]}
        response = follower.request("POST", db.prefix + "/v2/pipeline", body).json()
        assert response["results"][0]["type"] == "ok", response
        return response["baton"]

    assert db.begin("read", READ, node=follower).try_commit() is None  # it has applied all entries
    wait_closed()
    reader = db.begin("write", READ, node=follower)
    db(INCREMENT)
    assert reader(READ) == [[0]]
    reader.commit()

    wait_closed()
    baton = pipeline(pipeline(None, "BEGIN IMMEDIATE"), READ)
    db(INCREMENT)
    pipeline(pipeline(baton, READ), "COMMIT")

    wait_closed()
    db.begin("write", READ, INCREMENT, node=follower).commit()
    assert db(READ) == [[3]]
    assert leader.request("GET", db.prefix + "/db/writers").json()["holders"] == []
