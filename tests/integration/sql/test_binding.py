"""Each value of a request is bound to its variable, or refused (reference/http-api.md, "Parameter values")."""
import pytest

from common import errors


@pytest.mark.quick
def test_surplus_positional_values_are_refused(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(n)")
    for statement in (["INSERT INTO t VALUES(1)", "INSERT INTO t VALUES(2)"], ["INSERT INTO t VALUES(?)", 1, 2], ["INSERT INTO t VALUES('?')", 1],
                      ["INSERT INTO t VALUES(1); INSERT INTO t VALUES(2)", 3], ["", "INSERT INTO t VALUES(1)"], ["-- why?", 1],
                      ["INSERT INTO t VALUES(:a)", {"a": 1}, 2]):
        for path in ("/db/execute", "/db/request"):
            assert "too many args" in errors(node, path, [statement])[0], statement
    assert "too many args" in errors(node, "/db/query", [["SELECT ?", 1, 2]])[0]
    assert node.rows("SELECT * FROM t") == []
    assert errors(node, "/db/execute", [["INSERT INTO t VALUES(:a)", {"a": 1, "unused": 2}], ["INSERT INTO t VALUES(?); INSERT INTO t VALUES(?)", 2, 3]]) == []
    assert node.rows("SELECT * FROM t") == [[1], [2], [3]]


def test_many_variables_keep_their_values_and_names(cluster):
    node = cluster.start()
    values = {f"v{i}": i for i in range(1000)}
    rows = ",".join(f"(:v{i}, @v{i // 2}, :v{i // 3})" for i in range(1000))
    result, = node.request("POST", "/db/query", [[f"VALUES {rows}", values | {f"unused{i}": 0 for i in range(500)}]]).json()["results"]
    assert result["values"] == [[i, i // 2, i // 3] for i in range(1000)]
    result, = node.request("POST", "/db/query", [["SELECT " + ",".join(":" + name for name in values), values]]).json()["results"]
    assert result["columns"] == [":" + name for name in values]
    assert result["values"] == [list(values.values())]


def test_longest_texts_bind_all_values(cluster):
    count = 32000
    node = cluster.start()
    node.execute("CREATE TABLE t(n)")
    named = {f"v{i}": i for i in range(count)}
    for statement in (["INSERT INTO t VALUES(?);" * count, *range(count)], ["".join(f"INSERT INTO t VALUES(:{name});" for name in named), named],
                      ["INSERT INTO t VALUES" + ",".join(f"(:{name})" for name in named), named]):
        response = node.request("POST", "/db/execute", [statement], timeout_s=120)
        assert response.result()["last_insert_id"] == count
        assert node.rows("SELECT count(*) FROM t WHERE n = rowid - 1") == [[count]]
        node.execute("DELETE FROM t")
