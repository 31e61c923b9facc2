"""Managing and choosing databases, and the endpoints that keep state between requests (docs/use/databases.md)."""
import pytest

from harness import wait_leader


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    """The leader comes first."""
    three = shared_cluster.three()
    leader = wait_leader(three)
    return [leader] + [node for node in three if node is not leader]


def create(node, *names):
    """Each database gets a table t, whose first row is its name."""
    for name in names:
        assert node.request("PUT", f"/databases/{name}").status == 201
        assert "error" not in node.request("POST", f"/databases/{name}/db/execute", ["CREATE TABLE t(v)", f"INSERT INTO t VALUES('{name}')"]).text


def values(node, name):
    return [row[0] for row in node.request("POST", f"/databases/{name}/db/query?level=linearizable", ["SELECT v FROM t"]).rows()]


def refused(response, status, text):
    assert response.status == status and text in response.text, response


def test_list(nodes):
    def listed(query):
        body = nodes[2].request("GET", "/databases?" + query).json()
        return [d["name"] for d in body["databases"]], body.get("next")

    create(nodes[1], "dz", "da", "db")
    assert listed("match=d*") == listed("match=d*&limit=4") == (["da", "db", "default", "dz"], None)
    assert listed("match=d*&limit=2") == (["da", "db"], "db")
    assert listed("match=d*&limit=1&after=db") == (["default"], "default")
    assert listed("match=d*&after=default") == (["dz"], None)
    assert listed("after=zzz") == ([], None)
    refused(nodes[0].request("GET", "/databases?limit=0"), 400, "limit")
    shown = nodes[0].request("GET", "/databases/da").json()
    assert shown["size"] == 8192 and shown["created"] and shown["last_write"]
    assert nodes[0].request("GET", "/databases/default").json()["id"] == 0


def test_create_change_and_drop(nodes):
    _, a, b = nodes
    limits = {"size": 1 << 40, "statement_timeout": "1.5s", "transactions": 3, "requests": 4}
    assert a.request("PUT", "/databases/one", {"limits": limits}).status == 201
    before = b.request("GET", "/databases/one").json()
    assert before["limits"] == limits
    for name in "one", "default":
        refused(a.request("PUT", f"/databases/{name}"), 409, "exists already")
    refused(a.request("PATCH", "/databases/one", {"name": "default"}), 409, "exists already")
    assert a.request("PATCH", "/databases/one", {"name": "two", "limits": {"size": None, "statement_timeout": 0, "requests": 9}}).status == 200
    assert b.request("GET", "/databases/two").json() == {**before, "name": "two", "limits": {"transactions": 3, "requests": 9}}
    refused(b.request("GET", "/databases/one"), 404, "PUT /databases/one creates it")
    assert a.request("DELETE", "/databases/two").status == 200
    refused(a.request("DELETE", "/databases/two"), 404, "does not exist")
    refused(a.request("DELETE", "/databases/default"), 400, "cannot be dropped")


def test_bad_input_creates_nothing(nodes):
    node = nodes[0]
    for body, text in (({"limit": {}}, '"limit" is unknown'), ({"name": "x"}, '"name" is unknown'), ({"limits": {"rows": 1}}, '"rows" is unknown'),
                       ({"limits": []}, "an object"), ({"limits": {"size": -1}}, "integer"), ({"limits": {"size": "1"}}, "integer"),
                       ({"limits": {"statement_timeout": 5}}, "duration"), ({"from": "../x"}, "lower case"), ({"at": 5}, "requires"), ("{", "JSON")):
        refused(node.request("PUT", "/databases/bad", body), 400, text)
    assert node.request("GET", "/databases/bad").status == 404
    for name in "A", "..", "%2e%2e%2fx", "a%00", "a%2Fdb%2Fquery", "a" * 64:
        refused(node.request("PUT", f"/databases/{name}"), 400, "lower case")
    refused(node.request("POST", "/databases/default/snapshot"), 404, "whole cluster")
