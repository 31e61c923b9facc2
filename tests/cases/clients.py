"""Cases for responses that client programs need: PRAGMAs, invalid dates, malformed parameters and uploads."""
from cases import case


def one_node(field):
    node = field.node("1").start()
    node.wait_ready()
    return node


def query(node, *sql):
    return node.ask("POST", "/db/query", list(sql)).json()["results"]


def execute(node, *statements):
    return node.ask("POST", "/db/execute", list(statements))


@case(19, "PRAGMAs that only read, through /db/query", quick=True)
def reading_pragmas(check, field):
    node = one_node(field)
    values = {"read_uncommitted": 0, "locking_mode": "normal", "mmap_size": 0, "journal_size_limit": -1,
              "soft_heap_limit": 0, "threads": 0}
    for name, value in values.items():
        check(name, {"columns": [name], "types": ["text" if isinstance(value, str) else "integer"], "values": [[value]]},
              query(node, f"PRAGMA {name}")[0])
    listed = query(node, "PRAGMA database_list")[0]
    check("database_list", [["seq", "name", "file"], [0, "main"]], [listed["columns"], listed["values"][0][:2]])
    options = [row[0] for row in query(node, "PRAGMA compile_options")[0]["values"]]
    check("compile_options has THREADSAFE", True, any(o.startswith("THREADSAFE=") for o in options))
    check("no_such_pragma", {}, query(node, "PRAGMA no_such_pragma")[0])


@case(20, "PRAGMA name=value: no effect on /db/query, accepted or refused on /db/execute", quick=True)
def setting_pragmas(check, field):
    node = one_node(field)
    for setting in ("foreign_keys=ON", "busy_timeout=1", "case_sensitive_like(1)", "writable_schema=1", "no_such_pragma=1"):
        check(f"/db/query {setting}", {}, query(node, f"PRAGMA {setting}")[0])
    check("foreign_keys afterwards", [[0]], query(node, "PRAGMA foreign_keys")[0]["values"])
    for setting in ("busy_timeout=1", "cache_size=-2000", "temp_store=MEMORY", "mmap_size=1000000"):
        check(f"/db/execute {setting}", {"results": [{}]}, execute(node, f"PRAGMA {setting}").json())
    check("/db/execute writable_schema=ON", lambda e: e.startswith("writable_schema cannot be set: "),
          execute(node, "PRAGMA writable_schema=ON").json()["results"][0].get("error", ""))
    check("/db/execute journal_mode=DELETE", "disallowed pragma", execute(node, "PRAGMA journal_mode=DELETE").json().get("error"))
    execute(node, "PRAGMA user_version=7", "PRAGMA foreign_keys=ON", "CREATE TABLE p(x INTEGER PRIMARY KEY)",
            "CREATE TABLE c(x REFERENCES p)")
    check("user_version is kept", [[7]], query(node, "PRAGMA user_version")[0]["values"])
    check("foreign_keys are enforced", "FOREIGN KEY constraint failed",
          execute(node, "INSERT INTO c VALUES(5)").json()["results"][0].get("error"))


@case(21, "TIMESTAMP columns with values that are no dates", quick=True)
def values_without_dates(check, field):
    node = one_node(field)
    stored = [1700000000, 1700000000000, 1700000000000000, 1700000000000000000, "2023-11-14 22:13:20", "2023-11-14  22:13:20",
              "next week"]
    shown = ["2023-11-14T22:13:20Z", "2023-11-14T22:13:20Z", 1700000000000000, 1700000000000000000, "2023-11-14T22:13:20Z",
             "2023-11-14  22:13:20", "next week"]
    execute(node, "CREATE TABLE e(at TIMESTAMP)", *[["INSERT INTO e VALUES(?)", v] for v in stored])
    check("at", [[v] for v in shown], query(node, "SELECT at FROM e ORDER BY rowid")[0].get("values"))


@case(22, "a JSON object for a parameter without a name", quick=True)
def object_as_parameter(check, field):
    node = one_node(field)
    execute(node, "CREATE TABLE t(v)")
    refused = execute(node, ["INSERT INTO t VALUES(?)", {"a": 1}])
    check("status", 400, refused.status)
    check("text", lambda t: t.startswith(b"no value for ?: "), refused.body)
    check("rows", [[0]], query(node, "SELECT count(*) FROM t")[0]["values"])
    check("by name", {"results": [{"last_insert_id": 1, "rows_affected": 1}]}, execute(node, ["INSERT INTO t VALUES(:a)", {"a": 1}]).json())


@case(22, "uploads in the form of a web page", quick=True)
def uploads_as_forms(check, field):
    node = one_node(field)
    part = b'--x\r\nContent-Disposition: form-data; name="file"; filename="a.db"\r\n\r\nSQLite format 3\0\xff\r\n--x--\r\n'
    urlencoded = "application/x-www-form-urlencoded"
    for path, kind, body, expected in (
            ("/db/load", "multipart/form-data; boundary=x", part, "--data-binary"),
            ("/boot", "multipart/form-data; boundary=x", part, "--data-binary"),
            ("/db/load", urlencoded, b"SQLite format 3\x10\xff", "--data-binary"),
            ("/db/execute", "multipart/form-data; boundary=x", part, "JSON array"),
            ("/db/query", urlencoded, b"q=SELECT+1", "JSON array")):
        answer = node.send("POST", path, body, kind)
        check(f"{path} {kind}", 400, answer.status)
        check("text", lambda t: expected in t.decode(), answer.body)
