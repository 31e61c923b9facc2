"""`error_v2` and the parameter `errors` (reference/http-api.md, "Error texts of statements")."""
from harness import start_all

TEXT = "UNIQUE constraint failed: t.v"
V1 = {"error": TEXT}
V2 = {"error_v2": {"message": TEXT, "sqlite": {"code": 19, "extended_code": 2067}}}
FORMS = {"": V1 | V2, "errors=v1": V1, "errors=v2": V2, "errors=V2": V2, "errors=v3": V1 | V2}
DUPLICATE = ["INSERT INTO t VALUES(1)"]


def test_each_way_to_send_a_statement_reports_its_error_in_the_requested_form(cluster):
    leader = cluster.start("1", flags=["-write-queue-timeout", "1ms"])
    [follower] = start_all([cluster.node("2", flags=[*leader.flags, "-raft-non-voter", "-join", f"localhost:{leader.raft}"])])
    leader.execute("CREATE TABLE t(v UNIQUE); INSERT INTO t VALUES(1)")

    for node in leader, follower:
        for query, form in FORMS.items():
            for path in "/db/execute?", "/db/request?", "/db/execute?transaction&pretty&", "/db/execute?queue&wait&":
                assert node.request("POST", path + query, DUPLICATE).json()["results"] == [form], path + query
            for _ in "executed", "replayed":
                keyed = node.request("POST", f"/db/execute?{query}", DUPLICATE, headers={"Idempotency-Key": "k"})
                assert keyed.json()["results"] == [form], query
            transaction = "/db/transaction/" + node.request("POST", "/db/transaction").json()["transaction"]
            assert node.request("POST", f"{transaction}?{query}", DUPLICATE).json()["results"] == [form], query
            node.request("DELETE", transaction)

        missing = {"message": "no such table: u", "sqlite": {"code": 1, "extended_code": 1}}
        assert node.request("POST", "/db/query?errors=v2&associative", ["SELECT * FROM u"]).json()["results"] == [{"rows": [], "error_v2": missing}]


def test_an_error_after_rows_or_of_the_whole_request(cluster):
    node = cluster.start()
    late = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT abs(iif(i > 100000, -1 << 63, i)) FROM n"
    [result] = node.request("POST", "/db/query?errors=v2", [late]).json()["results"]
    assert len(result["values"]) == 100000
    assert result["error_v2"]["message"] == "integer overflow"
    assert "error" not in result

    answer = node.request("POST", "/db/execute?errors=v2", ["BEGIN", "CREATE TABLE t(x)"]).json()
    assert answer["results"] == [{"error_v2": {"message": answer["error"]}}]
