"""GET /activity and /db/running?cluster: any node knows what the others do."""
import concurrent.futures
import json
import re
import subprocess
import sys

from harness import eventually, program, wait_leader

ENDLESS = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c) SELECT count(*) FROM c"
USERS = [{"username": "root", "password": "r", "perms": ["all"]}, {"username": "*", "perms": ["ready", "join"]},
         {"username": "ann", "password": "a", "perms": ["status"], "default_database": "ann", "databases": {"ann": ["all"]}}]


def test_history_of_a_failover(cluster):
    nodes = cluster.three()
    old = wait_leader(nodes)
    home, other = (n for n in nodes if n is not old)
    other.execute("CREATE TABLE t(n)")
    for _ in range(7):
        other.rows("SELECT 1")
    old.kill()
    new = wait_leader([home, other])

    def report():
        whole = home.request("GET", "/activity").json()
        texts = [event["text"] for each in whole["nodes"].values() for event in each["events"]]
        is_complete = f"The condition member_unreachable of node {old.name} has begun" in texts and sum(whole["nodes"][other.name]["samples"]["reads"]) >= 7
        return is_complete and (whole, texts)

    whole, texts = eventually(report, home.tail, 60)
    assert [each["node"] for each in whole["unanswered"]] == [old.name]
    assert any(text.startswith(f"Node {new.name} is the leader of term") for text in texts), texts
    samples = whole["nodes"][other.name]["samples"]
    assert (sum(samples["writes"]), sum(samples["reads"])) == (1, 7)
    assert [bool(each) for each in samples["read_p99_us"]] == [bool(each) for each in samples["reads"]]
    assert all(samples["memory_bytes"])


def test_each_way_to_write_is_counted(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(n)")
    node.request("POST", "/v2/pipeline", {"requests": [{"type": "execute", "stmt": {"sql": sql}} for sql in (
        "INSERT INTO t VALUES(1)", "BEGIN", "INSERT INTO t VALUES(2)", "COMMIT")]})
    path = "/db/transaction/" + node.request("POST", "/db/transaction").json()["transaction"]
    node.request("POST", path, ["INSERT INTO t VALUES(3)"])
    node.request("POST", f"{path}/commit")
    subprocess.run([program("rqlite"), "run", f"--db=app.db=http://localhost:{node.http}", "--", sys.executable, "-c",
                    "import sqlite3; sqlite3.connect('app.db', isolation_level=None).execute('INSERT INTO t VALUES(4)')"], cwd=cluster.root, check=True)
    assert "rqlited_read_total_seconds_count 0\n" in node.request("GET", "/metrics").text
    assert node.rows("SELECT sum(n) FROM t") == [[10]]
    assert re.search(r"^rqlited_write_total_seconds_count (\d+)", node.request("GET", "/metrics").text, re.M)[1] == "5"


def test_a_member_that_does_not_answer_is_no_failed_request(cluster):
    leader = wait_leader(nodes := cluster.three())
    paused = next(n for n in nodes if n is not leader)
    paused.pause()
    eventually(lambda: "member_unreachable" in leader.request("GET", "/health").text, leader.tail, 60)
    assert leader.request("GET", "/activity?timeout=600ms").json()["unanswered"][0]["node"] == paused.name
    assert "rqlited_requests_failed_total 0\n" in leader.request("GET", "/metrics").text
    paused.resume()


def test_a_long_read_on_another_node_and_in_another_database(cluster):
    nodes = cluster.three(cluster.credentials("users.json", *USERS))
    here, there, _ = nodes
    for name in ("ann", "shop"):
        assert here.request("PUT", f"/databases/{name}", user="root:r").status == 201

    def doctor(user, *flags):
        return subprocess.run([program("rqlite"), "doctor", "-p", str(here.http), "-u", user, *flags], capture_output=True, text=True, check=False).stdout

    eventually(lambda: there.request("GET", "/databases/shop?level=none", user="root:r").status == 200, there.tail)
    with concurrent.futures.ThreadPoolExecutor() as clients:
        answer = clients.submit(there.request, "POST", "/databases/shop/db/query?level=none&db_timeout=60s", [ENDLESS], 90, user="root:r")
        [read] = eventually(lambda: json.loads(doctor("root:r", "--json"))["reads"], here.tail, 30)
        assert (read["node"], read["request"]["database"]) == (there.name, "shop")
        path = f"/databases/shop/db/running/{read['request']['id']}?node={there.name}"
        assert f"DELETE {path}\n" in doctor("root:r")
        assert "RECURSIVE" not in doctor("ann:a")
        assert here.request("GET", "/db/running?cluster&all", user="ann:a").json() == {"nodes": {n.name: {"requests": []} for n in nodes}, "unanswered": []}
        assert here.request("GET", "/activity", user="ann:a").json()["unanswered"] == []
        assert here.request("DELETE", path, user="ann:a").status == 401
        assert here.request("DELETE", path.replace("node=", "node=no"), user="root:r").status == 404
        assert here.request("DELETE", path, user="root:r").status == 200
        assert "ended by an operator" in answer.result().text


def test_a_request_with_a_failed_statement_is_a_failure(cluster):
    leader = wait_leader(nodes := cluster.three())
    node = next(n for n in nodes if n is not leader)
    node.execute("CREATE TABLE t(error UNIQUE); INSERT INTO t VALUES('\"error\":')")
    duplicate = "INSERT INTO t SELECT * FROM t"
    for path in ("execute", "execute?transaction", "execute?errors=v2&pretty", "request?associative"):
        assert '"error' in node.request("POST", f"/db/{path}", [duplicate]).text
    node.request("POST", "/db/query", ["SELECT nope"])
    node.request("POST", "/v2/pipeline", {"requests": [{"type": "execute", "stmt": {"sql": duplicate}}]})
    for path in ("query?associative", "query"):
        node.request("POST", f"/db/{path}", ["SELECT error FROM t"])

    def totals():
        samples = node.request("GET", "/activity?local").json()["samples"]
        return sum(samples["reads"]) >= 2 and [sum(samples[name]) for name in ("writes", "reads", "failed")]

    assert eventually(totals, node.tail, 60) == [1, 2, 6]
