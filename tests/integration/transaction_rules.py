#!/usr/bin/env python3
"""Tests the rules of docs/use/transactions.md at a follower: owners, repeated commits, the queue for the writer, and unusual SQL.

    transaction_rules.py PATH/TO/rqlited [CHECK…]

Exit status 0: all passed."""
import concurrent.futures
import http.client
import json
import os
import socket
import sys
import time

from nodes import Failed, Field, until, wait_equal, wait_leader, want

ANN, BOB, EVE = "ann:a", "0123456789abcdef", "fedcba9876543210"
USERS = [{"username": "ann", "password": "a", "perms": ["all"]},
         {"username": "bob", "token": BOB, "perms": ["query", "execute"]},
         {"username": "eve", "token": EVE, "perms": ["query", "execute"]},
         {"username": "*", "perms": ["ready", "status", "join", "query", "backup"]}]
LIMITS = ["-tx-max-open", "8", "-tx-lock-idle", "1m"]
NODES = []
ENDLESS = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i FROM c) SELECT count(*) FROM c"


def ask(node, path, body=None, status=200, token=ANN, key=None, method="POST"):
    connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)
    connection.request(method, path, None if body is None else json.dumps(body),
                       {"Authorization": f"Bearer {token}", **({"Idempotency-Key": key} if key else {})})
    answer = connection.getresponse()
    text = answer.read().decode()
    connection.close()
    want(answer.status == status, f"{path} {body!s:.200}: status {answer.status}, not {status}: {text}")
    return text


def succeed(node, path, body=None, **more):
    text = ask(node, path, body, **more)
    want('"error"' not in text, f"{path} {body}: {text}")
    return text


def has(text, part):
    want(part in text, f"{part!r} is not in {text!r}")


def begin(node, *statements, mode="write", **more):
    path = "/db/transaction/" + json.loads(ask(node, f"/db/transaction?mode={mode}", **more))["transaction"]
    for sql in statements:
        succeed(node, path, [sql], **more)
    return path


def pipeline(node, baton, *statements, **more):
    return ask(node, "/v2/pipeline", {"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": s}} for s in statements]}, **more)


def want_count(node, count, table="t"):
    found = node.rows(f"SELECT count(*) FROM {table}", "strong")
    want(found == [[count]], f"{table} has {found} rows, not {count}")


def others(node):
    return [n for n in NODES if n is not node]


def start_again(node):
    """Returns when the other nodes have dialled it again."""
    node.start().wait_ready()
    path = begin(node, mode="read")

    def relays(at):
        try:
            return succeed(at, path, ["SELECT 1"]) or True
        except Failed:
            return False

    until(lambda: all(relays(at) for at in others(node)), lambda: "the other nodes pass requests to the node")
    succeed(node, path + "/rollback")


def wait_waiting(count):
    leader = wait_leader(NODES)
    until(lambda: leader.ask("GET", "/status").json()["store"]["writers_waiting"] == count, lambda: f"{count} writes wait")


def check_tokens(node):
    succeed(node, "/db/execute", ["INSERT INTO t VALUES(1)"], token=BOB)  # the leader checks it too
    ask(node, "/snapshot", status=401, token=BOB)
    for wrong in (BOB + "0", "bob:", "bob:" + BOB, "a"):
        ask(node, "/db/execute", ["DELETE FROM t"], status=401, token=wrong)


def check_another_user(node):
    for owner, other, at in ((ANN, EVE, node), (BOB, EVE, others(node)[0])):
        path = begin(node, "INSERT INTO t VALUES(1)", token=owner)
        for action in ("", "/commit", "/rollback"):
            ask(at, path + action, ["SELECT * FROM t"], status=404, token=other)
        with concurrent.futures.ThreadPoolExecutor() as clients:  # the writer looks up the key
            stolen = clients.submit(ask, at, path + "/commit", status=409, token=other, key="stolen")
            wait_waiting(1)
            succeed(at, path + "/commit", token=owner)
            stolen.result()
        baton = json.loads(pipeline(node, None, "BEGIN", token=owner))["baton"]
        pipeline(at, baton, "COMMIT", status=400, token=other)
        succeed(at, "/db/transaction/" + baton, method="DELETE", token=other)  # an operator
        pipeline(at, baton, "COMMIT", status=400, token=owner)
    want_count(node, 2)


def check_repeated_commit(node):
    succeed(node, "/db/execute", ["INSERT INTO t VALUES(0)"])
    path = begin(node, "UPDATE t SET n = n + 1")
    succeed(node, path + "/commit", key="one")
    for action in ("/commit", "", "/rollback"):
        ask(node, path + action, ["SELECT 1"], status=404)
    for at in NODES:
        succeed(at, path + "/commit", key="one")
    path = begin(node, "UPDATE t SET n = n + 1")
    ask(node, path + "/commit", status=422, key="one")
    succeed(node, path + "/rollback")
    want_count(node, 1, "t WHERE n = 1")


def check_repeated_commit_without_its_node(node):
    committed = begin(node, "INSERT INTO t VALUES(1)")
    succeed(node, committed + "/commit", key="before")
    unsent = begin(node, "INSERT INTO t VALUES(2)")
    node.kill()
    for at in others(node):
        succeed(at, committed + "/commit", key="before")
        ask(at, unsent + "/commit", status=409, key="after")
    start_again(node)
    succeed(node, committed + "/commit", key="before")
    ask(node, unsent + "/commit", status=409, key="after")
    want_count(node, 1)


def check_conflict(node):
    path = begin(node, "SELECT * FROM t", mode="deferred")
    succeed(node, "/db/execute", ["INSERT INTO t VALUES(0)"])
    has(ask(node, path, ["INSERT INTO t VALUES(1)"], status=409), "conflict:")
    has(ask(node, path + "/commit", status=409, key="conflict"), "conflict:")
    ask(node, path + "/commit", status=409, key="conflict")
    want_count(node, 1)


def check_reads_commit_without_conflict(node):
    for mode, key in (("deferred", None), ("read", "read")):
        path = begin(node, "SELECT * FROM t", mode=mode)
        succeed(node, "/db/execute", ["INSERT INTO t VALUES(0)"])
        succeed(node, path + "/commit", key=key)


def check_an_invalid_read_is_no_write(node):
    path = begin(node, mode="read")
    has(ask(node, path, ["SELECT x FROM t"]), "no such column")
    has(ask(node, path, ["SELECT 1; DELETE FROM t"]), "read-only transaction")
    succeed(node, path + "/commit")


def check_parameter_transaction(node):
    for mode in ("write", "deferred"):
        path = begin(node, "SELECT * FROM t", mode=mode)
        has(ask(node, path + "?transaction", ["INSERT INTO t VALUES(1)", "SELECT x", "INSERT INTO t VALUES(1)"]), "no such column")
        has(ask(node, path, ["INSERT INTO t VALUES(2)", "SELECT x", "INSERT INTO t VALUES(2)"]), "no such column")
        succeed(node, path + "/commit")
    want(node.rows("SELECT n FROM t", "strong") == [[2]] * 4, node.rows("SELECT n FROM t", "strong"))


def check_writers_wait_in_order(node):
    first = begin(node, "INSERT INTO t VALUES(0)")
    with concurrent.futures.ThreadPoolExecutor(3) as clients:
        waiting = []
        for number, at in enumerate(NODES, 1):
            waiting.append(clients.submit(lambda n=number, at=at: succeed(at, begin(at, f"INSERT INTO t VALUES({n})") + "/commit")))
            wait_waiting(number)
        succeed(node, first + "/commit")
        for each in waiting:
            each.result()
    want(node.rows("SELECT n FROM t", "strong") == [[0], [1], [2], [3]], node.rows("SELECT n FROM t", "strong"))


def check_every_end_frees_the_writer(node):
    """With -tx-lock-idle of a minute, the write would otherwise exceed the time limit of ask()."""
    for at in NODES:
        succeed(at, begin(node, "INSERT INTO t VALUES(1)") + "/rollback")
        succeed(at, begin(node, "INSERT INTO t VALUES(1)"), method="DELETE")
        baton = json.loads(pipeline(node, None, "BEGIN", "INSERT INTO t VALUES(1)"))["baton"]
        ask(at, "/v2/pipeline", {"baton": baton, "requests": [{"type": "close"}]})
        holder, waiter = begin(node, "INSERT INTO t VALUES(1)"), begin(node)
        connection = http.client.HTTPConnection("127.0.0.1", at.http, timeout=30)
        connection.request("POST", waiter, '["INSERT INTO t VALUES(1)"]', {"Authorization": f"Bearer {ANN}"})
        wait_waiting(1)
        connection.close()
        wait_waiting(0)
        succeed(at, holder + "/rollback")
    begin(node, "INSERT INTO t VALUES(1)")
    node.terminate()
    succeed(others(node)[0], "/db/execute", ["INSERT INTO t VALUES(2)"])
    start_again(node)
    want_count(node, 1)


def check_schema_changes(node):
    path = begin(node, "CREATE TABLE a(n)", "INSERT INTO a VALUES(1)", "ALTER TABLE a RENAME TO b", "CREATE INDEX i ON b(n)",
                 "CREATE VIRTUAL TABLE f USING fts5(x)", "INSERT INTO f VALUES('y')", "SELECT * FROM f('y')", "ANALYZE")
    want_count(node, 0, "sqlite_schema WHERE name IN ('a', 'b', 'f')")
    for sql in ("VACUUM", "COMMIT", "SELECT 1; END", "ROLLBACK", "RELEASE nothing"):
        has(ask(node, path, [sql]), '"error"')
    succeed(node, path + "/commit")
    want_count(node, 1, "b")
    path = begin(node, "SELECT * FROM b", mode="deferred")
    succeed(node, "/db/execute", ["DROP TABLE b", "DROP TABLE f"])
    ask(node, path, ["INSERT INTO t VALUES(1)"], status=409)
    succeed(node, path + "/rollback")


def check_describe_sees_the_schema_of_the_transaction(node):
    baton = json.loads(pipeline(node, None, "BEGIN", "CREATE TABLE d(only_here)"))["baton"]
    requests = [{"type": "describe", "sql": "INSERT INTO d VALUES(1) RETURNING only_here"},
                {"type": "execute", "stmt": {"sql": "SELECT * FROM d"}}, {"type": "close"}]
    described, selected, _ = json.loads(succeed(node, "/v2/pipeline", {"baton": baton, "requests": requests}))["results"]
    want(described["response"]["result"]["cols"][0]["name"] == "only_here", described)
    want(selected["response"]["result"]["rows"] == [], selected)


def check_reserved_savepoints(node):
    """The node uses savepoints with these names around the statements of a client."""
    path = begin(node, "INSERT INTO t VALUES(1)")
    for sql in ("RELEASE rq_entry", 'ROLLBACK TO "RQ_entry"', "SAVEPOINT [rq_entry]"):
        has(ask(node, path, [sql]), "reserved")
    succeed(node, path + "/commit")
    want_count(node, 1)


def check_qualified_columns(node):
    path = begin(node)
    has(ask(node, path + "?qualify_columns", ["SELECT n FROM t"]), '"t.n"')
    succeed(node, path + "/commit")


def check_deferred_foreign_keys(node):
    for clause, first in (("", ["PRAGMA defer_foreign_keys=ON"]), ("DEFERRABLE INITIALLY DEFERRED", [])):
        succeed(node, "/db/execute", ["CREATE TABLE p(id INTEGER PRIMARY KEY)", f"CREATE TABLE c(p REFERENCES p {clause})"])
        succeed(node, begin(node, *first, "INSERT INTO c VALUES(1)", "INSERT INTO p VALUES(1)") + "/commit")
        path = begin(node, *first, "INSERT INTO c VALUES(2)")
        has(ask(node, path + "/commit", key=f"deferred-{len(first)}"), "FOREIGN KEY")
        succeed(node, path, ["DELETE FROM c WHERE p = 2"])
        succeed(node, path + "/commit", key=f"deferred-{len(first)}")
        results = json.loads(pipeline(node, None, "BEGIN", *first, "INSERT INTO c VALUES(2)", "COMMIT", "ROLLBACK"))["results"]
        want([r["type"] for r in results[-3:]] == ["ok", "error", "ok"], results)
        want_count(node, 1, "c")
        succeed(node, "/db/execute", ["DROP TABLE c", "DROP TABLE p"])


def check_committed_is_not_open(node):
    for i in range(10):
        path = begin(node, "INSERT INTO t VALUES(1)")
        succeed(node, path + "/commit", key=f"many-{i}")
    other = begin(node)
    want(path[-40:] not in ask(node, "/status", method="GET"), "/status lists a committed transaction")
    succeed(node, other + "/rollback")


def check_an_id_is_no_baton(node):
    path = begin(node)
    pipeline(node, path[-40:], "ROLLBACK", status=400)
    succeed(node, path + "/commit")


def check_clock_and_random_numbers(node):
    seen = []
    for mode in ("write", "deferred", "read") * 2:
        path = begin(node, mode=mode)
        now, number = json.loads(succeed(node, path, ["SELECT unixepoch(), random()"]))["results"][0]["values"][0]
        want(abs(now - time.time()) < 600, f"mode {mode}: the time is {now}")
        seen.append(number)
        if mode != "read":
            succeed(node, path, ["INSERT INTO t VALUES(1)"])
        succeed(node, path + "/commit")
    want(len(set(seen)) == len(seen), seen)


def check_a_read_beyond_its_time_is_not_repeated(node):
    path = begin(node, mode="deferred")
    has(ask(node, path + "?db_timeout=50ms", [ENDLESS]), "timeout")
    succeed(node, path, ["SELECT 1"])
    has(ask(node, path, ["INSERT INTO t VALUES(1)"], status=409), "mode write")
    succeed(node, path + "/rollback")


def check_parameter_transaction_after_a_savepoint(node):
    path = begin(node, "SAVEPOINT a", mode="deferred")
    succeed(node, path + "?transaction", ["INSERT INTO t VALUES(1)"])
    succeed(node, path + "/commit")


def check_nothing_is_ignored(node):
    ask(node, "/db/transaction", ["INSERT INTO t VALUES(1)"], status=400)
    path = begin(node)
    ask(node, path, ["INSERT INTO t VALUES(1)"], status=400, key="step")
    for action in ("", "/commit"):
        ask(node, path + action + "?if_index=1", ["INSERT INTO t VALUES(1)"], status=400)
    succeed(node, path + "/commit")
    want_count(node, 0)
    has(ask(node, "/db/query", ["PRAGMA foreign_keys=OFF"]), "/db/execute")
    succeed(node, "/db/query", ["PRAGMA foreign_keys=ON"])


def check_settings_and_typos_do_not_wait(node):
    path = begin(node, "INSERT INTO t VALUES(1)")
    answer = json.loads(pipeline(node, None, "PRAGMA foreign_keys=OFF", "PRAGMA recursive_triggers=ON", "selec 1"))
    want([r["type"] for r in answer["results"]] == ["ok", "ok", "error"], answer)
    show = "SELECT foreign_keys || recursive_triggers FROM pragma_foreign_keys, pragma_recursive_triggers"
    has(pipeline(node, answer["baton"], show), '"01"')
    has(pipeline(node, None, show), '"10"')
    succeed(node, path + "/commit")


def check_temporary_objects_of_a_stream(node):
    def sequence(sql):
        return ask(node, "/v2/pipeline", {"requests": [{"type": "sequence", "sql": sql}]})

    rebuild = "CREATE TEMP TABLE old AS SELECT * FROM t; DROP TABLE t; CREATE TABLE t(n); INSERT INTO t SELECT * FROM old"
    for sql in ("INSERT INTO t VALUES(1); " + rebuild, f"BEGIN; {rebuild}; COMMIT"):
        want('"error"' not in sequence(sql), sql)
    has(sequence(rebuild.replace("DROP", "BEGIN; DROP") + "; COMMIT"), "after BEGIN")
    for sql in ("CREATE TEMPORARY VIEW v AS SELECT 1", 'CREATE TABLE IF NOT EXISTS "temp" . t(n)'):
        has(pipeline(node, None, sql), "after BEGIN")
    want_count(node, 1)


def check_streams_do_not_displace_a_transaction(node):
    path = begin(node, "INSERT INTO t VALUES(1)")
    connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)
    for _ in range(4100):
        connection.request("POST", "/v2/pipeline", '{"requests":[]}', {"Authorization": f"Bearer {BOB}"})
        has(connection.getresponse().read().decode(), '"baton":"')
    connection.close()
    succeed(node, path + "/commit")


def check_a_client_closes_during_a_statement(node):
    body = json.dumps({"requests": [{"type": "execute", "stmt": {"sql": s}} for s in ("BEGIN", ENDLESS)]})
    with socket.create_connection(("127.0.0.1", node.http), 30) as s:
        s.sendall(f"POST /v2/pipeline HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {ANN}\r\n"
                  f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
        until(lambda: "count(*)" in ask(node, "/db/running", method="GET"), lambda: "the statement runs")
        s.shutdown(socket.SHUT_WR)
        has(s.makefile("rb").read().decode(), "rolled back")


def main():
    failed = 0
    with Field(sys.argv[1]) as field:
        users = os.path.join(field.root, "users.json")
        with open(users, "w", encoding="ascii") as f:
            json.dump(USERS, f)
        nodes = field.three(flags=["-fk", "-auth", users, *LIMITS])
        for node in nodes:
            node.wait_ready()
        NODES.extend(nodes)
        for name in sys.argv[2:] or [n[6:] for n in globals() if n.startswith("check_")]:
            follower = others(wait_leader(nodes))[0]
            succeed(follower, "/db/execute", ["DROP TABLE IF EXISTS t", "CREATE TABLE t(n)"])
            try:
                globals()["check_" + name](follower)
                print(f"ok {name}")
            except Failed as why:
                print(f"FAIL {name}: {why}")
                failed += 1
        wait_equal(nodes)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
