"""POST / of libSQL's server, and the ends of cursors and streams (docs/reference/libsql.md)."""
import json

from harness import wait_leader


def post(node, *statements, path="/", **options):
    return node.request("POST", path, {"statements": list(statements)}, **options)


def outcomes(response):
    assert response.status == 200, response.body
    return [step and (step["results"]["rows"] if "results" in step else step["code"]) for step in response.json()]


def test_statements_have_plain_values(cluster):
    node = cluster.start()
    values = [None, -2**63, 2**63 - 1, 1.0, 1e20, -0.5, 'é\0"', "", {"base64": "AP8"}]
    response = post(node, "CREATE TABLE t(v)", *({"q": "INSERT INTO t VALUES(?)", "params": [v]} for v in values),
                    {"q": 'SELECT v AS "a""b", :x + @y FROM t', "params": {"x": True, "@y": 2}})
    assert response.headers["Content-Type"] == "application/json"
    *writes, read = response.json()
    assert writes[-1] == {"results": {"columns": [], "rows": [], "rows_written": 1}}
    assert read["results"]["columns"] == ['a"b', ":x + @y"]
    assert repr(read["results"]["rows"]) == repr([[v, 3] for v in values])
    assert post(node).json() == []

    node.request("PUT", "/databases/other")
    assert outcomes(post(node, "CREATE TABLE u(v)", path="/databases/other/")) == [[]]
    assert outcomes(post(node, "SELECT name FROM sqlite_schema", headers={"x-namespace-bin": "b3RoZXI"})) == [[["u"]]]
    assert node.request("GET", "/").status == 302


def test_statements_end_at_the_first_error(cluster):
    nodes = cluster.three()
    leader = wait_leader(nodes)
    node = next(n for n in nodes if n is not leader)
    one, two = "INSERT INTO t VALUES(1)", "INSERT INTO t VALUES(2)"
    assert outcomes(post(node, "CREATE TABLE t(v UNIQUE)", one, one, two)) == [[], [], "SQLITE_CONSTRAINT", None]
    assert "UNIQUE constraint failed" in post(node, one).json()[0]["error"]
    assert outcomes(post(node, "BEGIN", two, one, "COMMIT")) == [[], [], "SQLITE_CONSTRAINT", None]
    assert outcomes(post(node, "SELECT 1", "BEGIN", two, one, "COMMIT")) == [[[1]], [], [], "SQLITE_CONSTRAINT", None]
    for refused in ([two, "BEGIN"], ["SAVEPOINT s", two], [two, "SELECT 1; SELECT 2"], [two, ""], [two, 7], [two, {"q": "SELECT 1", "args": []}],
                    [two, {"q": "SELECT ?", "params": [2**63]}], [two, {"q": "SELECT ?", "params": [[]]}]):
        response = post(node, *refused)
        assert (response.status, "error" in response.json()) == (400, True), refused
    assert outcomes(post(node, "BEGIN", two, "SELECT v FROM t", "COMMIT")) == [[], [], [[1], [2]], []]


def test_statements_need_the_permissions_of_libsql(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready", "status"]},
                                                   {"username": "reader", "password": "secret", "perms": ["query"]}))
    assert post(node, "SELECT 1").status == 401
    assert outcomes(post(node, "SELECT 1", "CREATE TABLE t(v)", headers={"Authorization": "Bearer reader:secret"})) == [[[1]], "BLOCKED"]


def test_cursors_and_streams_have_an_end(cluster):
    node = cluster.start()

    def cursor(*statements):
        body = node.request("POST", "/v3/cursor", {"batch": {"steps": [{"stmt": s} for s in statements]}}).body
        return [json.loads(line) for line in body.splitlines()][1:]

    end = {"type": "replication_index", "replication_index": None}
    assert cursor() == [end]
    assert cursor({"sql": "SELECT 1"})[-1] == cursor({"sql": "SELECT x"})[-1] == end
    assert [entry["type"] for entry in cursor({"sql_id": 1})] == ["error"]

    after_close = [{"type": "close"}, {"type": "execute", "stmt": {"sql": "CREATE TABLE t(v)"}}]
    assert node.request("POST", "/v2/pipeline", {"requests": after_close}).status == 400
    assert node.rows("SELECT count(*) FROM sqlite_schema") == [[0]]
