"""Nodes keep equal data: no SQL makes them differ, and damage of one node does not spread."""
import contextlib
import glob
import os
import re

import pytest

from common import (
    begin_transaction,
    check_everywhere,
    errors,
    kill_and_start,
    leader_first,
    repairs,
    series,
    wait_applied,
)
from harness import leader_of, until

MB = 1 << 20
WITHOUT_FMA = ["env", "GLIBC_TUNABLES=glibc.cpu.hwcaps=-AVX2,-FMA"]


def transaction(node, *statements):
    """One request for each statement, then COMMIT. Returns all errors."""
    path = begin_transaction(node)
    return [e for s in statements for e in errors(node, path, [s])] + errors(node, path + "/commit", None)


# ---- results that differ between nodes -----------------------------------------------------------------------------------------

LOCAL_RESULTS = ["PRAGMA database_list", "EXPLAIN SELECT * FROM t", "EXPLAIN SELECT value FROM json_each('[1]')",
                 "SELECT file FROM pragma_database_list", "SELECT random(), julianday('now')"]


@pytest.mark.quick
def test_transaction_may_read_what_differs_between_nodes(cluster):
    members = leader_first(cluster, ["-on-disk"])
    members[0].execute("CREATE TABLE t(v)")
    for role, node in (("leader", members[0]), ("follower", members[1])):
        for sql in LOCAL_RESULTS:
            assert transaction(node, sql, "INSERT INTO t VALUES(1)") == [], f"{role}: {sql}"
    check_everywhere(members, "SELECT count(*) FROM t", [[2 * len(LOCAL_RESULTS)]])


def test_transaction_with_a_local_result_survives_a_kill(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(v)")
    for sql in LOCAL_RESULTS:
        assert transaction(node, sql, "INSERT INTO t VALUES(1)") == [], sql
    kill_and_start(node)
    assert node.rows("SELECT count(*) FROM t", "strong") == [[len(LOCAL_RESULTS)]], "rows"


def with_key(node, key, statements):
    response = node.request("POST", "/db/request", statements, 30, headers={"Idempotency-Key": key})
    return response.status, response.body


def test_idempotency_key_for_a_local_result(cluster):
    members = leader_first(cluster, ["-on-disk"])
    members[0].execute("CREATE TABLE t(v)")
    requests = [[sql, *write] for sql in LOCAL_RESULTS for write in ([], ["INSERT INTO t VALUES(1)"])]
    answers = [with_key(members[0], f"key-{i}", request) for i, request in enumerate(requests)]
    assert [a for a in answers if a[0] != 200 or b'"error"' in a[1]] == [], "failures"
    wait_applied(members)
    assert errors(members[1], "/db/execute", ["INSERT INTO t VALUES(2)"]) == [], "the next write"
    kill_and_start(*members)
    for i in range(1, len(requests), 2):
        again = with_key(members[i % 3], f"key-{i}", requests[i])
        assert again == answers[i], f"after a restart, the same response to {requests[i][0]}"
    assert errors(members[2], "/db/execute", ["INSERT INTO t VALUES(2)"]) == [], "a write after a restart"
    check_everywhere(members, "SELECT count(*) FROM t", [[len(LOCAL_RESULTS) + 2]])


def test_node_without_fma_stores_the_values_of_the_leader(cluster):
    leader = cluster.start()
    join = ["-join", f"http://localhost:{leader.http}"]
    members = [leader, cluster.start("2", flags=join), cluster.node("3", flags=join, wrapper=WITHOUT_FMA).start()]
    members[2].wait_ready()
    exact = "SELECT printf('%!.20g', {}) FROM {}"
    if len({str(m.rows(exact.format("sin(692)", "(SELECT 1)"))) for m in members}) == 1:
        pytest.skip("all nodes compute the same value on this machine")
    leader.execute("CREATE TABLE m(v); CREATE TABLE many(i, v AS (sin(i) + cos(i) + exp(i / 1e3) + pow(i, 0.3)) STORED)")
    told = leader.request("POST", "/db/request", ["INSERT INTO m VALUES(sin(692)) RETURNING printf('%!.20g', v)"]).json()
    check_everywhere(members, exact.format("v", "m"), told["results"][0]["values"])
    members[2].execute(f"INSERT INTO many SELECT i FROM {series(5000)}")
    wait_applied(members)
    assert len({str(m.rows(exact.format("v", "many"))) for m in members}) == 1, "different contents of a generated column"
    values = leader.rows(exact.format("v", "many"))
    leader.wrapper = WITHOUT_FMA
    kill_and_start(leader)
    wait_applied(members)
    assert values == leader.rows(exact.format("v", "many")), "the values after a restart on another processor"


# ---- damage --------------------------------------------------------------------------------------------------------------------

VALUE = "A VALUE THAT OCCURS NOWHERE ELSE"


def damage_copies(file, start, length):
    """Changes one bit in each copy of VALUE. Returns their number."""
    found = [m.start() for m in re.finditer(VALUE.encode(), os.pread(file.fileno(), length, start))]
    for at in found:
        os.pwrite(file.fileno(), bytes([ord(VALUE[0]) ^ 2]), start + at)
    return len(found)


def damage_memory(node):
    count = 0
    with open(f"/proc/{node.process.pid}/maps", encoding="ascii") as maps, open(f"/proc/{node.process.pid}/mem", "r+b", 0) as memory:
        for start, end in re.findall(r"^(\w+)-(\w+) rw", maps.read(), re.MULTILINE):
            start, length = int(start, 16), int(end, 16) - int(start, 16)
            if length <= 64 * MB:  # larger ranges belong to a sanitizer
                with contextlib.suppress(OSError):  # unmapped meanwhile
                    count += damage_copies(memory, start, length)
    return count


def damage_files(node):
    count = 0
    for path in glob.glob(os.path.join(node.folder, "db.sqlite*")):
        with open(path, "r+b", 0) as f:
            count += damage_copies(f, 0, os.path.getsize(path))
    return count


def damaged_cluster(cluster, victim_at, damage, flags=()):
    members = leader_first(cluster, flags)
    members[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v, n)")
    members[0].execute("INSERT INTO t VALUES(1, upper(?), 0)", VALUE.lower())
    if "-on-disk" in flags:  # a load empties the page cache, which would hide the damage of a file
        members[0].send("POST", "/db/load", members[0].request("GET", "/db/backup").body, "application/octet-stream")
    wait_applied(members)
    assert damage(members[victim_at]) > 0, "changed copies"
    return members, members[victim_at]


def succeeds(node, path, body=None):
    with contextlib.closing(node.client(30)) as client:
        answer = client.request("POST", path, body)
    return answer.status in (200, 204) and b'"error"' not in answer.body


def check_repaired(members, victim, n):
    read = ["SELECT v, n FROM t"]
    for member in members:
        until(lambda m=member: succeeds(m, "/db/query?level=none", read), member.tail)
    wait_applied(members)
    for member in members:
        assert member.rows(read[0]) == [[VALUE, n]], f"node {member.name}"
    assert [m.name for m in members if repairs(m)] == [victim.name], "repaired nodes"


def updates_of_damaged_row(cluster, victim_at, damage, flags=()):
    members, victim = damaged_cluster(cluster, victim_at, damage, flags)
    healthy = members[2]
    for n in range(1, 61):  # an update may fail while the leader changes
        until(lambda n=n: succeeds(healthy, "/db/execute", [["UPDATE t SET n = ? WHERE id = 1", n]]), victim.tail)
    check_repaired(members, victim, 60)


def test_flipped_bit_in_the_memory_of_the_leader_is_repaired(cluster):
    updates_of_damaged_row(cluster, 0, damage_memory)


def test_flipped_bit_in_the_memory_of_a_follower_is_repaired(cluster):
    updates_of_damaged_row(cluster, 1, damage_memory)


def test_flipped_bit_in_the_files_of_the_leader_is_repaired(cluster):
    updates_of_damaged_row(cluster, 0, damage_files, ["-on-disk"])


def test_flipped_bit_does_not_spread_with_a_snapshot(cluster):
    members, victim = damaged_cluster(cluster, 0, damage_memory)
    for member in members:
        member.request("POST", "/snapshot?trailing_logs=1", timeout_s=60)
    until(lambda: leader_of(members), victim.tail)
    new = cluster.start("4", flags=["-join", ",".join(f"localhost:{m.raft}" for m in members)])
    check_repaired([*members, new], victim, 0)


# ---- SQL that needs no equal results -------------------------------------------------------------------------------------------

def test_temporary_objects_end_with_their_request_or_transaction(cluster):
    members = leader_first(cluster)
    members[0].execute("CREATE TABLE t(v)")
    script = ["CREATE TEMP TABLE work(v)", "CREATE TEMP VIEW doubled AS SELECT 2 * v FROM work",
              "CREATE TEMP TRIGGER copied AFTER INSERT ON main.t BEGIN INSERT INTO work VALUES(new.v); END",
              "INSERT INTO t VALUES(1)", "INSERT INTO t SELECT * FROM doubled"]
    for node in members[:2]:
        ways = {"a request": lambda n=node: errors(n, "/db/execute", script),
                "a request with the parameter transaction": lambda n=node: errors(n, "/db/request?transaction", script),
                "a transaction": lambda n=node: transaction(n, *script)}
        for name, run in ways.items():
            assert run() == [], f"node {node.name}: {name}"
            assert errors(node, "/db/execute", ["INSERT INTO work VALUES(1)"]) == ["no such table: work"], "the table afterwards"
    path = begin_transaction(members[0])
    assert errors(members[0], path, ["CREATE TEMP TABLE work(v)"]) == []
    members[0].request("POST", path + "/commit")
    members[0].execute("INSERT INTO t VALUES(100)")
    check_everywhere(members, "SELECT sum(v), (SELECT group_concat(name) FROM sqlite_schema) FROM t", [[118, "t"]])


def test_writes_may_use_dbstat_source_id_and_checked_columns(cluster):
    members = leader_first(cluster)
    leader = members[0]
    leader.execute("CREATE TABLE t(v); CREATE TABLE s(a INT) STRICT; INSERT INTO t VALUES(1); INSERT INTO s VALUES(1)")
    for sql in ("ALTER TABLE t ADD COLUMN n INTEGER DEFAULT 1 CHECK(n > 0)", "ALTER TABLE s ADD COLUMN b TEXT NOT NULL DEFAULT 'b'",
                "CREATE TABLE sizes AS SELECT name, count(*) AS pages FROM dbstat GROUP BY name",
                "CREATE TABLE facts AS SELECT sqlite_source_id() AS id, (SELECT count(*) FROM pragma_compile_options) AS options"):
        assert errors(members[1], "/db/execute", [sql]) == [], sql
    assert errors(leader, "/db/execute", ["ALTER TABLE t ADD COLUMN m INTEGER DEFAULT 0 CHECK(m > 0)"]) == ["CHECK constraint failed"], \
        "a CHECK that a row violates"
    check_everywhere(members, "SELECT t.*, s.*, pages, id = sqlite_source_id() FROM t, s, sizes, facts WHERE name = 't'",
                     [[1, 1, 1, "b", 1, 1]])


def test_only_a_load_writes_shadow_tables(cluster):
    node, other = cluster.start(), cluster.start("2")
    node.execute("CREATE VIRTUAL TABLE f USING fts5(body); INSERT INTO f VALUES('some words')")
    dump = node.request("GET", "/db/backup?fmt=sql").body
    assert b"error" not in other.send("POST", "/db/load", dump, "text/plain").body, "a load of the dump"
    for at in (node, other):
        for sql in ("UPDATE f_content SET c0 = 'other'", "DELETE FROM f_docsize", "DROP TABLE f_idx"):
            for way, found in (("request", errors(at, "/db/execute", [sql])), ("transaction", transaction(at, sql))):
                assert "may not be" in " ".join(found), f"node {at.name}, {way}: {sql}"
        assert at.rows("SELECT body FROM f('words')", "strong") == [["some words"]], f"node {at.name}: search"
