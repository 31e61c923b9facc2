"""Responses that client programs need: PRAGMAs, invalid dates, malformed parameters and uploads, CORS."""
import contextlib
import http.client
import re

import pytest

from common import execute, query


@pytest.mark.quick
def test_query_accepts_pragmas_that_read(cluster):
    node = cluster.start()
    values = {"read_uncommitted": 0, "locking_mode": "normal", "mmap_size": 0, "journal_size_limit": -1,
              "soft_heap_limit": 0, "threads": 0}
    for name, value in values.items():
        assert query(node, f"PRAGMA {name}")[0] == {"columns": [name], "types": ["text" if isinstance(value, str) else "integer"], "values": [[value]]}, name
    listed = query(node, "PRAGMA database_list")[0]
    assert [listed["columns"], listed["values"][0][:2]] == [["seq", "name", "file"], [0, "main"]], "database_list"
    options = [row[0] for row in query(node, "PRAGMA compile_options")[0]["values"]]
    assert any(o.startswith("THREADSAFE=") for o in options), "compile_options has THREADSAFE"
    assert query(node, "PRAGMA no_such_pragma")[0] == {}, "no_such_pragma"


def test_pragma_assignment_takes_effect_only_in_a_write(cluster):
    node = cluster.start()
    for setting in ("foreign_keys=ON", "busy_timeout=1"):
        assert query(node, f"PRAGMA {setting}")[0] == {}, f"/db/query {setting}"
    for setting in ("case_sensitive_like(1)", "writable_schema=1", "no_such_pragma=1"):
        assert "error" in query(node, f"PRAGMA {setting}")[0], f"/db/query {setting}"
    assert query(node, "PRAGMA foreign_keys")[0]["values"] == [[0]], "foreign_keys afterwards"
    for setting in ("busy_timeout=1", "cache_size=-2000", "temp_store=MEMORY", "mmap_size=1000000"):
        assert execute(node, f"PRAGMA {setting}").json() == {"results": [{}]}, f"/db/execute {setting}"
    assert execute(node, "PRAGMA writable_schema=ON").json()["results"][0].get("error", "").startswith("writable_schema cannot be set: "), \
        "/db/execute writable_schema=ON"
    assert execute(node, "PRAGMA journal_mode=DELETE").json().get("error") == "disallowed pragma", "/db/execute journal_mode=DELETE"
    execute(node, "PRAGMA user_version=7", "PRAGMA foreign_keys=ON", "CREATE TABLE p(x INTEGER PRIMARY KEY)",
            "CREATE TABLE c(x REFERENCES p)")
    assert query(node, "PRAGMA user_version")[0]["values"] == [[7]], "user_version is kept"
    assert execute(node, "INSERT INTO c VALUES(5)").json()["results"][0].get("error") == "FOREIGN KEY constraint failed", "foreign_keys are enforced"


def test_timestamp_column_may_hold_other_values(cluster):
    node = cluster.start()
    stored = [1700000000, 1700000000000, 1700000000000000, 1700000000000000000, "2023-11-14 22:13:20", "2023-11-14  22:13:20",
              "next week"]
    shown = ["2023-11-14T22:13:20Z", "2023-11-14T22:13:20Z", 1700000000000000, 1700000000000000000, "2023-11-14T22:13:20Z",
             "2023-11-14  22:13:20", "next week"]
    execute(node, "CREATE TABLE e(at TIMESTAMP)", *[["INSERT INTO e VALUES(?)", v] for v in stored])
    assert query(node, "SELECT at FROM e ORDER BY rowid")[0].get("values") == [[v] for v in shown], "at"


def test_json_object_for_an_unnamed_parameter(cluster):
    node = cluster.start()
    execute(node, "CREATE TABLE t(v)")
    refused = execute(node, ["INSERT INTO t VALUES(?)", {"a": 1}])
    assert refused.status == 400, "status"
    assert refused.body.startswith(b"no value for ?: "), "text"
    assert query(node, "SELECT count(*) FROM t")[0]["values"] == [[0]], "rows"
    assert execute(node, ["INSERT INTO t VALUES(:a)", {"a": 1}]).json() == {"results": [{"last_insert_id": 1, "rows_affected": 1}]}, "by name"


def test_upload_as_a_web_form(cluster):
    node = cluster.start()
    part = b'--x\r\nContent-Disposition: form-data; name="file"; filename="a.db"\r\n\r\nSQLite format 3\0\xff\r\n--x--\r\n'
    urlencoded = "application/x-www-form-urlencoded"
    for path, kind, body, expected in (
            ("/db/load", "multipart/form-data; boundary=x", part, "--data-binary"),
            ("/boot", "multipart/form-data; boundary=x", part, "--data-binary"),
            ("/db/load", urlencoded, b"SQLite format 3\x10\xff", "--data-binary"),
            ("/db/execute", "multipart/form-data; boundary=x", part, "JSON array"),
            ("/db/query", urlencoded, b"q=SELECT+1", "JSON array")):
        answer = node.send("POST", path, body, kind)
        assert answer.status == 400, f"{path} {kind}"
        assert expected in answer.body.decode(), "text"


def listed(response, name):
    return {word.strip().lower() for word in response.getheader(name, "").split(",")}


def exchange(node, method, path, headers, body=None):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)) as connection:
        connection.request(method, path, body, {"Origin": "https://app.example", **headers})
        return connection.getresponse()


@pytest.mark.quick
def test_cors_allows_the_headers_and_methods_of_the_api(cluster):
    for name, flags in (("behind-proxy", []), ("with-flag", ["-http-allow-origin", "https://app.example"])):
        node = cluster.start(name, flags=flags)
        preflight = exchange(node, "OPTIONS", "/db/transaction", {"Access-Control-Request-Method": "DELETE"})
        assert {"get", "post", "delete"} - listed(preflight, "Access-Control-Allow-Methods") == set(), "methods that are not allowed"
        assert {"content-type", "authorization", "idempotency-key", "last-event-id",
                "x-libsql-client-version"} - listed(preflight, "Access-Control-Allow-Headers") == set(), \
            "headers that are not allowed"
    for _ in range(2):
        write = exchange(node, "POST", "/db/execute", {"Content-Type": "application/json", "Idempotency-Key": "k"}, '["CREATE TABLE t(a)"]')
    assert write.getheader("Idempotency-Replayed") == "true", "replayed"
    sent = {name.lower() for name, _ in write.getheaders() if not re.match("Access-Control-|Content-|Date", name)}
    assert sent - listed(write, "Access-Control-Expose-Headers") == set(), "headers that a page cannot read"
    assert "x-rqlite-cluster" in listed(write, "Access-Control-Expose-Headers"), "a consumer of /db/changes needs it"


def test_requests_from_pages_of_other_sites_are_refused(cluster):
    node = cluster.start(flags=["-http-allow-origin", "https://allowed.example"])
    node.execute("CREATE TABLE t(a)")

    def insert(headers):
        return exchange(node, "POST", "/db/execute", {"Content-Type": "text/plain", **headers}, "INSERT INTO t VALUES(1)").status

    own = f"http://127.0.0.1:{node.http}"
    for origin in ("https://app.example", "null", "http://127.0.0.1", own + "0", own + ".example", "https://allowed.example.org"):
        assert insert({"Origin": origin}) == 403, origin
    assert insert({"Sec-Fetch-Site": "same-site"}) == 403
    assert [exchange(node, "GET", path, {}).status for path in ("/db/query?q=SELECT+1", "/status", "/db/backup", "/nope")] == [403] * 4
    assert node.rows("SELECT count(*) FROM t") == [[0]]
    for headers in ({"Origin": own}, {"Origin": "https://allowed.example"}, {"Sec-Fetch-Site": "same-origin"}, {"X-Rqlite-Console": "1"}):
        assert insert(headers) == 200, headers
    assert node.rows("SELECT count(*) FROM t") == [[4]]
    script = re.search(r'static/[^"]*js', node.request("GET", "/console/").text)[0]
    assert exchange(node, "GET", f"/console/{script}", {}).status == 200
    preflight = exchange(node, "OPTIONS", "/db/execute", {"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "x-rqlite-console"})
    assert "x-rqlite-console" not in listed(preflight, "Access-Control-Allow-Headers")
