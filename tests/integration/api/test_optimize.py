"""POST /db/optimize (docs/reference/loads.md)."""
from harness import start_all

# Only the first 2,000 keys differ, so an analysis of fewer rows gives another estimate than a complete one.
FILL = """CREATE TABLE {0}(k); CREATE INDEX {0}_k ON {0}(k);
          WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10000) INSERT INTO {0} SELECT min(i, 2000) FROM n"""
COMPLETE = "10000 5"


def test_it_analyzes_the_tables_that_need_it(cluster):
    users = cluster.credentials("users.json", {"username": "tuner", "password": "x", "perms": ["optimize"]},
                                {"username": "root", "password": "x", "perms": ["all"]}, {"username": "*", "perms": ["ready", "join-read-only"]})
    leader = cluster.start("1", flags=users)
    [replica] = start_all([cluster.node("2", flags=[*users, "-raft-non-voter", "-join", f"localhost:{leader.raft}"])])

    def run(sql):
        return replica.request("POST", "/db/request", [sql], user="root:x").rows()

    def optimize(query=""):
        return replica.request("POST", "/db/optimize" + query, user="tuner:x")

    assert leader.request("PATCH", "/databases/default", {"settings": {"maintenance": False}}, user="root:x").status == 200
    run(FILL.format("a") + ";" + FILL.format("b"))
    assert replica.request("POST", "/db/optimize").status == 401
    for limit in "-1", "many", "2147483648":
        assert optimize(f"?limit={limit}").status == 400
    assert optimize().json() == {"tables_optimized": 2}
    assert optimize().json() == {"tables_optimized": 0}
    assert COMPLETE not in [stat for [stat] in run("SELECT stat FROM sqlite_stat1")]

    run(FILL.format("c") + "; ANALYZE c")  # the limit has ended with its request
    run(FILL.format("d"))
    assert optimize("?limit=0").json() == {"tables_optimized": 1}
    assert run("SELECT stat FROM sqlite_stat1 WHERE tbl > 'b'") == [[COMPLETE], [COMPLETE]]

    assert leader.request("PUT", "/databases/other", user="root:x").status == 201
    assert replica.request("POST", "/databases/other/db/optimize", user="tuner:x").status == 401
    assert replica.request("POST", "/databases/other/db/optimize", user="root:x").json() == {"tables_optimized": 0}
    assert replica.request("POST", "/databases/missing/db/optimize", user="root:x").status == 404
