"""No part of a request is silently ignored: it takes effect, or the request is refused and changes nothing."""
import json
import subprocess

import pytest

from harness import leader_of, program, until, wait_leader

pytestmark = pytest.mark.quick

INSERT = "INSERT INTO t VALUES(1)"
BODY = json.dumps([INSERT])
TEXT = {"Content-Type": "text/plain"}


@pytest.fixture(scope="module")
def started(shared_cluster):
    node = shared_cluster.start()
    node.execute("CREATE TABLE t(v)")
    return node


@pytest.fixture
def node(started):
    started.execute("DELETE FROM t")
    return started


def check_refused(node, response, reason):
    assert response.status in (400, 404), response
    assert reason in response.text
    assert node.request("POST", "/db/execute?queue&wait", []).status == 200
    assert node.rows("SELECT v FROM t") == []


@pytest.mark.parametrize("path", ["/db/execute", "/db/request", "/db/execute?queue&wait"])
@pytest.mark.parametrize("body, reason", [
    (BODY + BODY, "text follows the array"),
    ("[]" + BODY, "invalid JSON"),
    (b'[["INSERT INTO t VALUES(?)", "caf\xe9"]]', "invalid UTF-8"),
    (r'[["INSERT INTO t VALUES(?)", "\ud83d"]]', "unpaired surrogate"),
    (r'["INSERT INTO t SELECT 1\u0000 WHERE false"]', "NUL"),
    ('[["INSERT INTO t VALUES(?)", 18446744073709551615]]', "send it as a string"),
    ('[["INSERT INTO t VALUES(?)", 1e-400]]', "invalid number")])
def test_a_body_with_a_part_that_would_be_lost_is_refused(node, path, body, reason):
    check_refused(node, node.request("POST", path, body), reason)


@pytest.mark.parametrize("path", ["/db/execute", "/db/execute?queue&wait"])
@pytest.mark.parametrize("body, reason", [
    (json.dumps([[INSERT, INSERT]]), "too many args"),
    ('[["INSERT INTO t VALUES(:a)", {"a": 1, "a": 2}]]', "has two values"),
    ('[["INSERT INTO t VALUES(:a)", {"a": 1}, {"a": 2}]]', "has two values"),
    ('[["INSERT INTO t VALUES(:a)", 1, {"a": 2}]]', "has two values")])
def test_a_value_that_would_be_lost_fails_its_statement(node, path, body, reason):
    assert reason in node.request("POST", path, body).json()["results"][0]["error"]
    assert node.rows("SELECT v FROM t") == []


@pytest.mark.parametrize("method, path, body, reason", [
    ("POST", "/db/execute?transaction=ture", BODY, "transaction must be true or false"),
    ("POST", "/db/execute?transaction=false&transaction", BODY, "more than once"),
    ("POST", "/db/query?level=none&level=strong", BODY, "more than once"),
    ("POST", "/db/query?level=linearisable", BODY, "level must be"),
    ("POST", "/db/execute?q=DELETE+FROM+t", BODY, "parameter q"),
    ("POST", "/db/execute?mode=read", BODY, "parameter mode"),
    ("POST", "/db/execute?queue&db_timeout=1s", BODY, "db_timeout"),
    ("POST", "/db/execute&transaction", BODY, ""),
    ("POST", "/db/query?if_index=1", BODY, "condition"),
    ("POST", "/db/query?fmt=csv", BODY, "parameter fmt"),
    ("GET", "/db/query?q=SELECT+1", BODY, "cannot have a body"),
    ("GET", "/db/query", BODY, "cannot have a body"),
    ("GET", "/db/query?q=SELECT+1%00+WHERE+false", None, "NUL"),
    ("POST", "/db/load?transaction", INSERT + "; nonsense", "parameter transaction"),
    ("POST", "/db/load?tables=other", INSERT, "parameter tables"),
    ("GET", "/db/backup?fmt=sqll", None, "fmt must be"),
    ("GET", "/db/backup?tables=t", None, "requires fmt=sql"),
    ("GET", "/db/backup?noleader&freshness=1s", None, "noleader"),
    ("GET", "/nodes?ver=3", None, "ver must be"),
    ("POST", "/snapshot", '{"trailing_logs": 5}', "cannot have a body"),
    ("PUT", "/databases/new", '{"limits": {"size": 1000000, "size": 0}}', "repeated keys"),
    ("DELETE", "/remove", '{"id": "x"}{"id": "y"}', "the body must be"),
    ("POST", "/promote", "{}", "the body must be"),
    ("POST", "/demote", '{"id": 3}', "the ID of a node in quotes")])
def test_an_option_that_would_be_lost_is_refused(node, method, path, body, reason):
    check_refused(node, node.request(method, path, body), reason)


def test_plain_text_with_a_nul_is_refused(node):
    check_refused(node, node.request("POST", "/db/execute", INSERT + "\0 nonsense", headers=TEXT), "NUL")


def test_a_commit_with_statements_is_refused(node):
    path = "/db/transaction/" + node.request("POST", "/db/transaction", {}).json()["transaction"]
    response = node.request("POST", path + "/commit", [INSERT])
    assert node.request("POST", path + "/commit", []).status == 200
    check_refused(node, response, "send statements to")


@pytest.mark.parametrize("value, rows", [("", []), ("true", []), ("yes", []), ("false", [[1]]), ("False", [[1]]), ("0", [[1]])])
def test_a_flag_follows_its_value(node, value, rows):
    assert node.request("POST", f"/db/execute?transaction={value}", [INSERT, "nonsense"]).status == 200
    assert node.rows("SELECT v FROM t") == rows


def test_what_real_clients_send_is_accepted(node):
    body = '[["INSERT INTO t VALUES(:a),(:b),(:c)", {"a": 100000000000000000000, "b": 12345678901234567000, "c": 0e-400, "unused": 2}]]\r\n'
    node.request("POST", "/db/execute/?timings&level=weak&level=weak&atomic=true&unknown=1&unknown=2", body).result()
    assert node.rows("SELECT v FROM t") == [[1e20], [1.2345678901234567e19], [0.0]]


def integer(value):
    return {"type": "integer", "value": str(value)}


def pipeline(**statement):
    return json.dumps({"requests": [{"type": "execute", "stmt": statement}]})


@pytest.mark.parametrize("body", [
    pipeline(sql="INSERT INTO t VALUES(?)", args=[integer(1), integer(2)]),
    pipeline(sql="INSERT INTO t VALUES(:a),(@a)", args=[integer(1)], named_args=[{"name": "a", "value": integer(2)}]),
    pipeline(sql="INSERT INTO t VALUES(:a),(@a)", named_args=[{"name": "a", "value": integer(n)} for n in (1, 2)]),
    pipeline(sql=INSERT + "\0 nonsense"),
    pipeline(sql="INSERT INTO t VALUES('\ud83d')"),
    pipeline(sql="INSERT INTO t VALUES('X')").encode().replace(b"X", b"\xe9"),
    pipeline(sql=INSERT) * 2,
    pipeline(sql=INSERT, other="DELETE FROM t").replace("other", "sql"),
    json.dumps({"requests": [{"type": "sequence", "sql": INSERT, "args": [integer(1)]}]})])
def test_libsql_refuses_a_part_that_would_be_lost(node, body):
    response = node.request("POST", "/v3/pipeline", body)
    assert response.status == 400 or response.json()["results"][0]["type"] == "error", response
    assert node.rows("SELECT v FROM t") == []


@pytest.mark.parametrize("arguments, reason", [
    (["shop", "-e", INSERT], "unexpected argument 'shop'"),
    (["-e", INSERT, "DELETE FROM t"], "unexpected argument"),
    (["-e", ".exit 3", "-e", INSERT], "takes no argument"),
    (["-e", ".status store http", "-e", INSERT], "at most one argument"),
    (["-e", ".param clear a", "-e", INSERT], "use .param"),
    (["-e", ".nodes 2", "-e", INSERT], "usage: .nodes")])
def test_the_shell_refuses_a_surplus_argument(node, arguments, reason):
    done = subprocess.run([program("rqlite"), "-p", str(node.http), *arguments], capture_output=True, text=True, timeout=30, check=False)
    assert (done.returncode != 0, reason in done.stderr) == (True, True), done
    assert node.rows("SELECT v FROM t") == []


def test_the_shell_runs_a_query_whose_comment_is_not_utf8(node):
    done = subprocess.run([program("rqlite"), "-p", str(node.http), "-m", "csv", "-e", b"SELECT /* caf\xe9 */ 7 AS n"],
                          capture_output=True, timeout=30, check=True)
    assert done.stdout.split() == [b"n", b"7"]


def test_rqbench_refuses_arguments_after_its_statement(node):
    done = subprocess.run([program("rqbench"), "-a", f"127.0.0.1:{node.http}", INSERT, "-n", "1"], capture_output=True, timeout=30, check=False)
    assert done.returncode == 2, done
    assert node.rows("SELECT v FROM t") == []


def test_a_transfer_of_leadership_follows_its_body_of_any_type(cluster):
    nodes = cluster.three()
    leader = wait_leader(nodes)
    one, other = (n for n in nodes if n is not leader)
    for asked in leader, one:
        assert asked.request("POST", "/leader", '{"id": "nobody"}').status == 404
        assert asked.request("POST", "/leader", other.name + "!", headers=TEXT).status == 400
    assert leader.request("POST", "/leader?wait", json.dumps({"id": other.name})).status == 200
    until(lambda: leader_of(nodes) is other, "the named node leads", 10)
    assert one.request("POST", "/leader").status == 200
    until(lambda: leader_of(nodes) not in (None, other), "a follower passes the request on", 10)
