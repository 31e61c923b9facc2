"""Cases for responses that client programs need: PRAGMAs, invalid dates, malformed parameters and uploads."""
import pytest

from common import execute, query


@pytest.mark.case(19, "PRAGMAs that only read, through /db/query")
@pytest.mark.quick
def test_19_reading_pragmas(cluster):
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


@pytest.mark.case(20, "PRAGMA name=value: no effect on /db/query, accepted or refused on /db/execute")
def test_20_setting_pragmas(cluster):
    node = cluster.start()
    for setting in ("foreign_keys=ON", "busy_timeout=1", "case_sensitive_like(1)", "writable_schema=1", "no_such_pragma=1"):
        assert query(node, f"PRAGMA {setting}")[0] == {}, f"/db/query {setting}"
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


@pytest.mark.case(21, "TIMESTAMP columns with values that are no dates")
def test_21_values_without_dates(cluster):
    node = cluster.start()
    stored = [1700000000, 1700000000000, 1700000000000000, 1700000000000000000, "2023-11-14 22:13:20", "2023-11-14  22:13:20",
              "next week"]
    shown = ["2023-11-14T22:13:20Z", "2023-11-14T22:13:20Z", 1700000000000000, 1700000000000000000, "2023-11-14T22:13:20Z",
             "2023-11-14  22:13:20", "next week"]
    execute(node, "CREATE TABLE e(at TIMESTAMP)", *[["INSERT INTO e VALUES(?)", v] for v in stored])
    assert query(node, "SELECT at FROM e ORDER BY rowid")[0].get("values") == [[v] for v in shown], "at"


@pytest.mark.case(22, "a JSON object for a parameter without a name")
def test_22_object_as_parameter(cluster):
    node = cluster.start()
    execute(node, "CREATE TABLE t(v)")
    refused = execute(node, ["INSERT INTO t VALUES(?)", {"a": 1}])
    assert refused.status == 400, "status"
    assert refused.body.startswith(b"no value for ?: "), "text"
    assert query(node, "SELECT count(*) FROM t")[0]["values"] == [[0]], "rows"
    assert execute(node, ["INSERT INTO t VALUES(:a)", {"a": 1}]).json() == {"results": [{"last_insert_id": 1, "rows_affected": 1}]}, "by name"


@pytest.mark.case(22, "uploads in the form of a web page")
def test_22_uploads_as_forms(cluster):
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
