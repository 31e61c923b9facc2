"""A client gets the values that are stored. rqlite's conversions apply only where they lose nothing (reference/http-api.md, "Values")."""
import json

import pytest

from harness import wait_leader

pytestmark = pytest.mark.quick


@pytest.fixture(scope="module")
def follower(shared_cluster):
    nodes = shared_cluster.three()
    leader = wait_leader(nodes)
    leader.execute("CREATE TABLE t(b BLOB, untyped, s TEXT, flag BOOLEAN, r REAL, at DATETIME)")
    return next(n for n in nodes if n is not leader)


def stored(node, column, literal, flags="", expression=None):
    """Returns the reported type, and the value as JSON, in which 1.0 differs from 1 and from true."""
    statements = ["DELETE FROM t", f"INSERT INTO t({column}) VALUES({literal})", f"SELECT {expression or column} FROM t"]
    result = node.request("POST", "/db/request?" + flags, statements).json()["results"][2]
    return result["types"][0], json.dumps(result["values"][0][0])


@pytest.mark.parametrize("column, literal, converted, exact", [
    ("b", "x'ff00'", "/wA=", [255, 0]),
    ("untyped", "x'ff00'", "/wA=", [255, 0]),
    ("untyped", "x'6869'", "hi", [104, 105]),
    ("s", "x'ff00'", [255, 0], [255, 0]),
    ("s", "CAST(x'e9' AS TEXT)", [233], {"text": [233]}),
    ("s", "'é\ufffd'", "é\ufffd", "é\ufffd"),
    ("flag", "1", True, 1),
    ("flag", "0", False, 0),
    ("flag", "-1", -1, -1),
    ("flag", "2", 2, 2),
    ("r", "1", 1.0, 1.0),
    ("r", "1 << 60", 2.0**60, 2.0**60),
    ("r", "1e21", 1e21, 1e21),
    ("r", "-9e999", float("-inf"), float("-inf")),
    ("at", "0", "1970-01-01T00:00:00Z", 0),
    ("at", "'2021-03-04 05:06:07.1234567890'", "2021-03-04T05:06:07.123456789Z", "2021-03-04 05:06:07.1234567890"),
    ("at", "'2021-03-04 05:06:07.1234567891'", "2021-03-04 05:06:07.1234567891", "2021-03-04 05:06:07.1234567891")])
def test_a_value_is_converted_only_without_loss(follower, column, literal, converted, exact):
    assert stored(follower, column, literal)[1] == json.dumps(converted)
    assert stored(follower, column, literal, "exact_values")[1] == json.dumps(exact)


def test_the_type_of_an_expression_says_that_its_bytes_are_base64(follower):
    assert stored(follower, "b", "x'ff00'", expression="max(b)") == ("blob", '"/wA="')
    assert stored(follower, "b", "x'6869'", expression="max(b)") == ("text", '"hi"')
    assert stored(follower, "b", "x'6869'", "exact_blobs", "max(b)") == ("text", '"aGk="')
    assert follower.rows("VALUES('text'), (x'ff')") == [["text"], [[255]]]


def test_exact_values_reports_only_declared_types(follower):
    types = [stored(follower, column, "1", "exact_values", expression)[0] for column, expression in (("flag", None), ("untyped", None), ("r", "r + 1"))]
    assert types == ["boolean", "", ""]


def test_exact_values_keeps_a_text_that_looks_like_a_blob(follower):
    for flags, kind in ("", "blob"), ("exact_values", "text"):
        assert follower.request("POST", "/db/query?" + flags, [["SELECT typeof(?)", "x'41'"]]).rows() == [[kind]]


def test_columns_with_one_name_keep_their_values_in_associative_form(follower):
    response = follower.request("POST", "/db/query?associative", ['SELECT 1 AS id, 2 AS id, 3 AS "id:2", 4 AS id'])
    assert response.result()["rows"] == [{"id:1": 1, "id:6": 2, "id:2": 3, "id": 4}]


def test_libsql_gets_the_bytes_of_a_text_that_is_not_utf8(follower):
    response = follower.request("POST", "/v1/execute", {"stmt": {"sql": "SELECT CAST(x'e9' AS TEXT)"}})
    assert response.json()["result"]["rows"] == [[{"type": "blob", "base64": "6Q"}]]
