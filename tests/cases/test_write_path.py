"""Cases 45 to 47 and 50 to 52: no SQL makes nodes differ, limits hold before a write is proposed, and a damaged node never
wins. Also the SQL that was refused only because every node executed it, and data directories of that time."""
import contextlib
import glob
import http.client
import os
import re
import sqlite3
import tarfile

import pytest

from common import contains, errors, leader_first, outcome, series, tree, with_memory
from harness import leader_of, sanitized, start_all, until

HERE = os.path.dirname(os.path.abspath(__file__))
MB = 1 << 20
WITHOUT_FMA = ["env", "GLIBC_TUNABLES=glibc.cpu.hwcaps=-AVX2,-FMA"]


def store(node):
    return node.status()["store"]


def repairs(node):
    return store(node)["image"]["repair"]["begun"]


def wait_applied(members):
    index = max(store(m)["raft"]["commit_index"] for m in members)
    until(lambda: all(store(m)["raft"]["applied_index"] >= index for m in members), lambda: f"index {index} is applied")


def check_everywhere(members, sql, expected):
    """Each node has these rows in its own database, and none needed a repair for that."""
    wait_applied(members)
    for member in members:
        assert member.rows(sql) == expected, f"node {member.name}: {sql}"
    assert [repairs(m) for m in members] == [0] * len(members), "repairs"


def kill_and_start(*members):
    for member in members:
        member.kill()
    start_all(members)


def begin(node):
    return "/db/transaction/" + node.request("POST", "/db/transaction").json()["transaction"]


def transaction(node, *statements):
    """One request for each statement, then COMMIT. Returns all errors."""
    path = begin(node)
    return [e for s in statements for e in errors(node, path, [s])] + errors(node, path + "/commit", None)


# ---- results that differ between nodes -----------------------------------------------------------------------------------------

LOCAL_RESULTS = ["PRAGMA database_list", "EXPLAIN SELECT * FROM t", "EXPLAIN SELECT value FROM json_each('[1]')",
                 "SELECT file FROM pragma_database_list", "SELECT random(), julianday('now'), total_changes()"]


@pytest.mark.case(45, "a transaction that reads what differs between nodes, then writes")
@pytest.mark.quick
def test_45_local_result_in_transaction(cluster):
    members = leader_first(cluster, ["-on-disk"])
    members[0].execute("CREATE TABLE t(v)")
    for role, node in (("leader", members[0]), ("follower", members[1])):
        for sql in LOCAL_RESULTS:
            assert transaction(node, sql, "INSERT INTO t VALUES(1)") == [], f"{role}: {sql}"
    check_everywhere(members, "SELECT count(*) FROM t", [[2 * len(LOCAL_RESULTS)]])


@pytest.mark.case(45, "the same on one node, with kill -9")
def test_45_local_result_after_kill(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(v)")
    for sql in LOCAL_RESULTS:
        assert transaction(node, sql, "INSERT INTO t VALUES(1)") == [], sql
    kill_and_start(node)
    assert node.rows("SELECT count(*) FROM t", "strong") == [[len(LOCAL_RESULTS)]], "rows"


def with_key(node, key, statements):
    response = node.request("POST", "/db/request", statements, 30, headers={"Idempotency-Key": key})
    return response.status, response.body


@pytest.mark.case(46, "an idempotency key for a result that differs between nodes")
def test_46_local_result_with_key(cluster):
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


@pytest.mark.case(47, "a node whose processor has no FMA stores the values of the leader")
def test_47_other_processor(cluster):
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
    assert len({str(m.rows(exact.format("v", "many"))) for m in members}) == 1, "sibling: different contents of a generated column"
    values = leader.rows(exact.format("v", "many"))
    leader.wrapper = WITHOUT_FMA
    kill_and_start(leader)
    wait_applied(members)
    assert values == leader.rows(exact.format("v", "many")), "sibling: the values after a restart on another processor"


# ---- limits --------------------------------------------------------------------------------------------------------------------

MEMORY_MB = 256
BLOBS = ["INSERT INTO t VALUES(zeroblob(9999))"] * 25000


def refusal(node, path, body):
    """The text of a response that reports a failure; None if the request succeeded."""
    if isinstance(body, bytes):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=60)) as connection:
            with contextlib.suppress(ConnectionError):  # the node may respond before it has read the body
                connection.request("POST", path, body, {"Content-Type": "application/octet-stream"})
            answer = connection.getresponse()
            status, text = answer.status, answer.read().decode()
    else:
        answer = node.request("POST", path, body, 60)
        status, text = answer.status, answer.body.decode()
    found = re.search(r'"error":"[^"]*"', text)
    return found[0] if found else text if status != 200 else None


def large_file(cluster):
    path = os.path.join(cluster.root, "large.db")
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript(f"PRAGMA synchronous=OFF; CREATE TABLE t(v); INSERT INTO t SELECT zeroblob({MB}) FROM {series(MEMORY_MB + 16)}")
    with open(path, "rb") as f:
        return f.read()


def vacuum(node, _field):
    """The table fills 60 % of the memory, or as much of it as the node accepts."""
    for _ in range(MEMORY_MB * 6 // 10 // 4):
        if refusal(node, "/db/execute", [f"INSERT INTO ballast VALUES(zeroblob({4 * MB}))"]):
            break
    return refusal(node, "/db/execute", ["VACUUM"])


TOO_LARGE = {
    "VACUUM": vacuum,
    "a load": lambda node, cluster: refusal(node, "/db/load", large_file(cluster)),
    "25,000 inserts": lambda node, _: refusal(node, "/db/execute", BLOBS),
    "sibling: one statement": lambda node, _: refusal(node, "/db/execute", [f"INSERT INTO t SELECT zeroblob(9999) FROM {series(30000)}"]),
    "sibling: in a transaction": lambda node, _: refusal(node, begin(node), [f"INSERT INTO t SELECT zeroblob(9999) FROM {series(30000)}"]),
}


def skip_with_sanitizers(cluster):
    if sanitized(cluster.binary):
        pytest.skip("the memory of a program with sanitizers cannot be limited; .ci/run runs it with build/sim")


def too_little_memory(cluster, wrapper, names):
    skip_with_sanitizers(cluster)
    for number, name in enumerate(names):
        node = cluster.start(str(number), wrapper=wrapper)
        node.execute("CREATE TABLE t(v); CREATE TABLE ballast(v)")
        node.execute(BLOBS[0])
        assert "memory" in (TOO_LARGE[name](node, cluster) or "success"), name
        assert errors(node, "/db/execute", ["INSERT INTO t VALUES(2)"]) == [], f"{name}: the next write"
        kill_and_start(node)
        assert node.rows("SELECT count(*) FROM t", "strong") == [[2]], f"{name}: rows after a restart"
        node.kill()


@pytest.mark.case(50, "writes that need more memory than RLIMIT_DATA allows")
def test_50_data_limit(cluster):
    too_little_memory(cluster, ["sh", "-c", f'ulimit -d {MEMORY_MB * 1024}; exec "$@"', "sh"], TOO_LARGE)


@pytest.mark.case(50, "sibling: the reserve of memory, with transactions and a long WAL")
def test_50_memory_reserve(cluster):
    skip_with_sanitizers(cluster)
    node = cluster.start("1", wrapper=["sh", "-c", f'ulimit -d {4 * MEMORY_MB * 1024}; exec "$@"', "sh"])
    node.execute("CREATE TABLE t(v)")
    insert = [f"INSERT INTO t VALUES(zeroblob({4 * MB}))"]

    def fill():
        return next(filter(None, (refusal(node, "/db/execute", insert) for _ in range(MEMORY_MB))), "success")

    fill()
    node.execute("DELETE FROM t WHERE rowid <= 10")
    reader = node.request("POST", "/db/transaction?mode=read").json()["transaction"]
    node.request("POST", f"/db/transaction/{reader}", ["SELECT count(*) FROM t"])
    assert "memory" in fill(), "writes while a reader keeps the WAL"
    path = begin(node)
    node.request("POST", path, ["DELETE FROM t WHERE 0"])
    assert "memory" in (refusal(node, path, insert) or "success"), "a later step of a transaction"
    node.request("POST", f"/db/transaction/{reader}/commit")
    until(lambda: not refusal(node, "/db/execute", ["INSERT INTO t VALUES(1)"]), lambda: "a write after the reader has ended")


@pytest.mark.case(50, "sibling: the same with the limit of a control group")
@pytest.mark.real_disk
def test_50_group_limit(cluster):
    too_little_memory(cluster, with_memory(cluster, "writes", MEMORY_MB), ["VACUUM", "a load", "25,000 inserts"])


@pytest.mark.case(51, "many updates by primary key that together exceed the time limit")
@pytest.mark.timed
def test_51_many_slow_updates(cluster):
    members = leader_first(cluster, ["-db-write-timeout", "2s"])
    leader, follower, _ = members
    append = f"UPDATE doc SET v = json_insert(v, '$[#]', '{'x' * 100}') WHERE id = 1"
    leader.execute("CREATE TABLE doc(id INTEGER PRIMARY KEY, v); INSERT INTO doc VALUES(1, '[]'); CREATE TABLE other(v)")
    leader.execute(f"CREATE TABLE event(v); CREATE TRIGGER logged AFTER INSERT ON event BEGIN {append}; END")
    leader.execute(append)  # one of them is fast
    limited = "?db_timeout=300ms"
    rows = [("60,000 updates", leader, "/db/execute" + limited, [append] * 60000),
            ("sibling: through a follower, as one transaction", follower, "/db/request" + limited + "&transaction", [append] * 20000),
            ("sibling: in a trigger", leader, "/db/execute" + limited, ["INSERT INTO event VALUES(1)"] * 20000),
            ("sibling: in a transaction over several requests", leader, begin(leader) + limited, [append] * 9000),
            ("sibling: -db-write-timeout", leader, "/db/execute", [append] * 20000)]
    for name, node, path, statements in rows:
        assert "timeout" in (refusal(node, path, statements) or "success"), name
        assert errors(follower, "/db/execute", ["INSERT INTO other VALUES(1)"]) == [], f"{name}: the next write"
    check_everywhere(members, "SELECT json_array_length(v), (SELECT count(*) FROM other) FROM doc", [[1, len(rows)]])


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


@pytest.mark.case(52, "a bit of a row changes in the memory of the leader")
def test_52_bit_in_leader(cluster):
    updates_of_damaged_row(cluster, 0, damage_memory)


@pytest.mark.case(52, "sibling: in the memory of a follower")
def test_52_bit_in_follower(cluster):
    updates_of_damaged_row(cluster, 1, damage_memory)


@pytest.mark.case(52, "sibling: in the files of a leader with -on-disk")
def test_52_bit_on_disk(cluster):
    updates_of_damaged_row(cluster, 0, damage_files, ["-on-disk"])


@pytest.mark.case(52, "a new node does not get the changed bit with a snapshot of the leader")
def test_52_bit_in_snapshot(cluster):
    members, victim = damaged_cluster(cluster, 0, damage_memory)
    for member in members:
        member.request("POST", "/snapshot?trailing_logs=1", timeout_s=60)
    until(lambda: leader_of(members), victim.tail)
    new = cluster.start("4", flags=["-join", ",".join(f"localhost:{m.raft}" for m in members)])
    check_repaired([*members, new], victim, 0)


# ---- SQL that needs no equal results -------------------------------------------------------------------------------------------

@pytest.mark.case(45, "sibling: temporary objects work, and end with their request or transaction")
def test_45_temporary_objects(cluster):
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
    path = begin(members[0])
    assert errors(members[0], path, ["CREATE TEMP TABLE t(v)"]) == [], "a table with the name of a stored one"
    members[0].request("POST", path + "/commit")
    members[0].execute("INSERT INTO t VALUES(100)")
    check_everywhere(members, "SELECT sum(v), (SELECT group_concat(name) FROM sqlite_schema) FROM t", [[118, "t"]])


@pytest.mark.case(45, "sibling: ADD COLUMN with a CHECK or on a STRICT table; dbstat and sqlite_source_id() in writes")
def test_45_formerly_refused(cluster):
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


@pytest.mark.case(45, "sibling: shadow tables can be written by a load only")
def test_45_shadow_tables(cluster):
    node, other = cluster.start(), cluster.start("2")
    node.execute("CREATE VIRTUAL TABLE f USING fts5(body); INSERT INTO f VALUES('some words')")
    dump = node.request("GET", "/db/backup?fmt=sql").body
    assert b"error" not in other.send("POST", "/db/load", dump, "text/plain").body, "a load of the dump"
    for at in (node, other):
        for sql in ("UPDATE f_content SET c0 = 'other'", "DELETE FROM f_docsize", "DROP TABLE f_idx"):
            for way, found in (("request", errors(at, "/db/execute", [sql])), ("transaction", transaction(at, sql))):
                assert "may not be" in " ".join(found), f"node {at.name}, {way}: {sql}"
        assert at.rows("SELECT body FROM f('words')", "strong") == [["some words"]], f"node {at.name}: search"


@pytest.mark.case(45, "sibling: a data directory of version 0.9.0 is refused and stays untouched")
def test_45_former_directory(cluster):
    """The archive has two directories of a node with one row: after kill -9, and with -on-disk after SIGTERM."""
    with tarfile.open(os.path.join(HERE, "directories_0.9.0.tar.xz")) as archive:
        archive.extractall(cluster.root)
    for name, flags in (("log", []), ("snapshot", ["-on-disk"])):
        node = cluster.node("1", flags=flags)
        node.folder = os.path.join(cluster.root, name)
        before = tree(node.folder)
        assert contains(outcome(node), "status 1", "/db/backup"), name
        assert tree(node.folder) == before, f"files of {name}"
