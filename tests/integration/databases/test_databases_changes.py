"""The change stream and the webhook of databases other than `default` (docs/reference/databases.md)."""
import json

from harness import until, wait_leader
from integration.api.test_changes import OPENER, Receiver, flags_of
from integration.databases.test_databases_load import create, rows


def insert(node, name, value):
    response = node.request("POST", f"/databases/{name}/db/execute", [["CREATE TABLE IF NOT EXISTS t(v)"], ["INSERT INTO t VALUES(?)", value]])
    assert response.status == 200, response
    assert "error" not in response.text, response


def stream(node, name, query=""):
    return OPENER.open(f"http://localhost:{node.http}/databases/{name}/db/changes?{query}", timeout=60)


def groups(lines):
    return (group for group in map(json.loads, lines) if group.get("events") != [])


def values(some):
    return [(group.get("database"), event["after"]["v"]) for group in some for event in group["events"] if event["op"] != "SCHEMA"]


def test_a_stream_has_the_changes_of_one_database(cluster):
    node = cluster.start(flags=["-cdc-config", "stream"])
    gone = [{"error": "the database was dropped or renamed"}]
    create(node, "a")
    create(node, "b")
    assert node.request("GET", "/databases/c/db/changes").status == 404
    assert values(groups(stream(node, "a", "after=0&nofollow"))) == []
    with stream(node, "a") as a, stream(node, "b") as b:
        for value, name in enumerate(["default", "a", "b"]):
            insert(node, name, value)
        first = next(groups(a))
        assert values([first, next(groups(b))]) == [("a", 1), ("b", 2)]
        assert node.request("DELETE", "/databases/b").status == 200
        assert list(groups(b)) == gone
        assert node.request("PATCH", "/databases/a", {"name": "c"}).status == 200
        insert(node, "c", 3)
        assert list(groups(a)) == gone
    create(node, "a")
    assert node.request("GET", f"/databases/a/db/changes?after={first['index']}").status == 409
    with stream(node, "c"):
        node.terminate()
    node.start().wait_ready()
    assert values(groups(stream(node, "c", f"after={first['index']}&nofollow"))) == [("c", 3)]
    assert values(groups(stream(node, "default", "after=0&nofollow"))) == [(None, 0)]
    create(node, "fork", {"from": "c"})
    assert [e["op"] for g in groups(stream(node, "fork", "after=0&nofollow")) for e in g["events"]] == ["LOAD"]
    assert rows(node, "fork", "SELECT v FROM t") == [[1], [3]]


def test_the_next_leader_delivers_for_all_databases(cluster, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    receiver = Receiver()
    receiver.down = receiver.has_schema = True
    nodes = cluster.three(flags_of(cluster, "cdc", {"endpoint": receiver.failing, "table_filter": "^t$"}))
    leader = wait_leader(nodes)
    names = [f"d{i}" for i in range(6)]
    for name in names:
        create(leader, name)
        insert(leader, name, name)
    insert(leader, "default", None)
    leader.kill()
    receiver.down = False
    until(lambda: set(values(receiver.groups)) == {(name, name) for name in [None, *names]}, "all rows")
