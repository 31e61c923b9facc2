"""Cases 45 to 47 and 50 to 52: no SQL makes nodes differ, limits hold before a write is proposed, and a damaged node never
wins. Also the SQL that was refused only because every node executed it, and data directories of that time."""
import contextlib
import glob
import http.client
import json
import os
import re
import sqlite3
import tarfile

from budgets import with_memory
from cases import case
from nodes import Client, leader_of, until, wait_leader
from ownership import containing, outcome, tree
from statements import errors, started
from stream import sanitized

HERE = os.path.dirname(os.path.abspath(__file__))
MB = 1 << 20
WITHOUT_FMA = ["env", "GLIBC_TUNABLES=glibc.cpu.hwcaps=-AVX2,-FMA"]


def series(count):
    return f"(WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT {count}) SELECT i FROM c)"


def three(field, flags=(), prefix=""):
    """Returns the leader and both followers."""
    members = field.three(flags=flags, prefix=prefix)
    for member in members:
        member.wait_ready()
    leader = wait_leader(members)
    return [leader, *(m for m in members if m is not leader)]


def store(node):
    return node.ask("GET", "/status").json()["store"]


def repairs(node):
    return store(node)["image"]["repair"]["begun"]


def wait_applied(members):
    index = max(store(m)["raft"]["commit_index"] for m in members)
    until(lambda: all(store(m)["raft"]["applied_index"] >= index for m in members), lambda: f"index {index} is applied")


def check_everywhere(check, members, sql, expected):
    """Each node has these rows in its own database, and none needed a repair for that."""
    wait_applied(members)
    for member in members:
        check(f"node {member.name}: {sql}", expected, member.rows(sql))
    check("repairs", [0] * len(members), [repairs(m) for m in members])


def kill_and_start(*members):
    for member in members:
        member.kill()
    for member in members:
        member.start()
    for member in members:
        member.wait_ready()


def begin(node):
    return "/db/transaction/" + node.ask("POST", "/db/transaction").json()["transaction"]


def transaction(node, *statements):
    """One request for each statement, then COMMIT. Returns all errors."""
    path = begin(node)
    return [e for s in statements for e in errors(node, path, [s])] + errors(node, path + "/commit", None)


# ---- results that differ between nodes -----------------------------------------------------------------------------------------

LOCAL_RESULTS = ["PRAGMA database_list", "EXPLAIN SELECT * FROM t", "EXPLAIN SELECT value FROM json_each('[1]')",
                 "SELECT file FROM pragma_database_list", "SELECT random(), julianday('now'), total_changes()"]


@case(45, "a transaction that reads what differs between nodes, then writes", quick=True)
def local_result_in_transaction(check, field):
    members = three(field, ["-on-disk"])
    members[0].execute("CREATE TABLE t(v)")
    for role, node in (("leader", members[0]), ("follower", members[1])):
        for sql in LOCAL_RESULTS:
            check(f"{role}: {sql}", [], transaction(node, sql, "INSERT INTO t VALUES(1)"))
    check_everywhere(check, members, "SELECT count(*) FROM t", [[2 * len(LOCAL_RESULTS)]])


@case(45, "the same on one node, with kill -9", quick=True)
def local_result_after_kill(check, field):
    node = started(field)
    node.execute("CREATE TABLE t(v)")
    for sql in LOCAL_RESULTS:
        check(sql, [], transaction(node, sql, "INSERT INTO t VALUES(1)"))
    kill_and_start(node)
    check("rows", [[len(LOCAL_RESULTS)]], node.rows("SELECT count(*) FROM t", "strong"))


def with_key(node, key, statements):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)) as connection:
        connection.request("POST", "/db/request", json.dumps(statements), {"Content-Type": "application/json", "Idempotency-Key": key})
        answer = connection.getresponse()
        return answer.status, answer.read()


@case(46, "an idempotency key for a result that differs between nodes", quick=True)
def local_result_with_key(check, field):
    members = three(field, ["-on-disk"])
    members[0].execute("CREATE TABLE t(v)")
    requests = [[sql, *write] for sql in LOCAL_RESULTS for write in ([], ["INSERT INTO t VALUES(1)"])]
    answers = [with_key(members[0], f"key-{i}", request) for i, request in enumerate(requests)]
    check("failures", [], [a for a in answers if a[0] != 200 or b'"error"' in a[1]])
    wait_applied(members)
    check("the next write", [], errors(members[1], "/db/execute", ["INSERT INTO t VALUES(2)"]))
    kill_and_start(*members)
    for i in range(1, len(requests), 2):
        again = with_key(members[i % 3], f"key-{i}", requests[i])
        check(f"after a restart, the same response to {requests[i][0]}", True, again == answers[i])
    check("a write after a restart", [], errors(members[2], "/db/execute", ["INSERT INTO t VALUES(2)"]))
    check_everywhere(check, members, "SELECT count(*) FROM t", [[len(LOCAL_RESULTS) + 2]])


@case(47, "a node whose processor has no FMA stores the values of the leader", quick=True)
def other_processor(check, field):
    leader = started(field)
    join = ["-join", f"http://localhost:{leader.http}"]
    members = [leader, started(field, "2", join), field.node("3", flags=join, wrapper=WITHOUT_FMA).start()]
    members[2].wait_ready()
    exact = "SELECT printf('%!.20g', {}) FROM {}"
    if len({str(m.rows(exact.format("sin(692)", "(SELECT 1)"))) for m in members}) == 1:
        print("  skipped: all nodes compute the same value on this machine")
        return
    leader.execute("CREATE TABLE m(v); CREATE TABLE many(i, v AS (sin(i) + cos(i) + exp(i / 1e3) + pow(i, 0.3)) STORED)")
    told = leader.ask("POST", "/db/request", ["INSERT INTO m VALUES(sin(692)) RETURNING printf('%!.20g', v)"]).json()
    check_everywhere(check, members, exact.format("v", "m"), told["results"][0]["values"])
    members[2].execute(f"INSERT INTO many SELECT i FROM {series(5000)}")
    wait_applied(members)
    check("sibling: different contents of a generated column", 1, len({str(m.rows(exact.format("v", "many"))) for m in members}))
    values = leader.rows(exact.format("v", "many"))
    leader.wrapper = WITHOUT_FMA
    kill_and_start(leader)
    wait_applied(members)
    check("sibling: the values after a restart on another processor", True, values == leader.rows(exact.format("v", "many")))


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
        answer = node.ask("POST", path, body, 60)
        status, text = answer.status, answer.body.decode()
    found = re.search(r'"error":"[^"]*"', text)
    return found[0] if found else text if status != 200 else None


def large_file(field):
    path = os.path.join(field.root, "large.db")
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
    "a load": lambda node, field: refusal(node, "/db/load", large_file(field)),
    "25,000 inserts": lambda node, _: refusal(node, "/db/execute", BLOBS),
    "sibling: one statement": lambda node, _: refusal(node, "/db/execute", [f"INSERT INTO t SELECT zeroblob(9999) FROM {series(30000)}"]),
    "sibling: in a transaction": lambda node, _: refusal(node, begin(node), [f"INSERT INTO t SELECT zeroblob(9999) FROM {series(30000)}"]),
}


def too_little_memory(check, field, wrapper, names):
    if sanitized(field.binary) or not wrapper:
        print("  skipped: the memory of this program cannot be limited here")
        return
    for number, name in enumerate(names):
        node = field.node(str(number), wrapper=wrapper).start()
        node.wait_ready()
        node.execute("CREATE TABLE t(v); CREATE TABLE ballast(v)")
        node.execute(BLOBS[0])
        try:
            check(name, containing("memory"), TOO_LARGE[name](node, field) or "success")
        except (OSError, http.client.HTTPException):
            check(f"{name}: the node responds", "a response", node.tail()[-200:])
            continue
        check(f"{name}: the next write", [], errors(node, "/db/execute", ["INSERT INTO t VALUES(2)"]))
        kill_and_start(node)
        check(f"{name}: rows after a restart", [[2]], node.rows("SELECT count(*) FROM t", "strong"))
        node.kill()


@case(50, "writes that need more memory than RLIMIT_DATA allows", quick=True)
def data_limit(check, field):
    too_little_memory(check, field, ["sh", "-c", f'ulimit -d {MEMORY_MB * 1024}; exec "$@"', "sh"], TOO_LARGE)


@case(50, "sibling: the reserve of memory, with transactions and a long WAL", quick=True)
def memory_reserve(check, field):
    if sanitized(field.binary):
        print("  skipped: the memory of this program cannot be limited here")
        return
    node = field.node("1", wrapper=["sh", "-c", f'ulimit -d {4 * MEMORY_MB * 1024}; exec "$@"', "sh"]).start()
    node.wait_ready()
    node.execute("CREATE TABLE t(v)")
    insert = [f"INSERT INTO t VALUES(zeroblob({4 * MB}))"]

    def fill():
        return next(filter(None, (refusal(node, "/db/execute", insert) for _ in range(MEMORY_MB))), "success")

    fill()
    node.execute("DELETE FROM t WHERE rowid <= 10")
    reader = node.ask("POST", "/db/transaction?mode=read").json()["transaction"]
    node.ask("POST", f"/db/transaction/{reader}", ["SELECT count(*) FROM t"])
    check("writes while a reader keeps the WAL", containing("memory"), fill())
    path = begin(node)
    node.ask("POST", path, ["DELETE FROM t WHERE 0"])
    check("a later step of a transaction", containing("memory"), refusal(node, path, insert) or "success")
    node.ask("POST", f"/db/transaction/{reader}/commit")
    until(lambda: not refusal(node, "/db/execute", ["INSERT INTO t VALUES(1)"]), lambda: "a write after the reader has ended")


@case(50, "sibling: the same with the limit of a control group", quick=True)
def group_limit(check, field):
    too_little_memory(check, field, with_memory("writes", MEMORY_MB), ["VACUUM", "a load", "25,000 inserts"])


@case(51, "many updates by primary key that together exceed the time limit", quick=True)
def many_slow_updates(check, field):
    members = three(field, ["-db-write-timeout", "2s"])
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
        check(name, containing("timeout"), refusal(node, path, statements) or "success")
        check(f"{name}: the next write", [], errors(follower, "/db/execute", ["INSERT INTO other VALUES(1)"]))
    check_everywhere(check, members, "SELECT json_array_length(v), (SELECT count(*) FROM other) FROM doc", [[1, len(rows)]])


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


def damaged_cluster(check, field, victim_at, damage, flags=()):
    members = three(field, flags)
    members[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v, n)")
    members[0].execute("INSERT INTO t VALUES(1, upper(?), 0)", VALUE.lower())
    wait_applied(members)
    check("changed copies", lambda count: count > 0, damage(members[victim_at]))
    return members, members[victim_at]


def succeeds(node, path, body=None):
    with contextlib.closing(Client(node.http, 30)) as client:
        answer = client.ask("POST", path, body)
    return answer.status in (200, 204) and b'"error"' not in answer.body


def check_repaired(check, members, victim, n):
    read = ["SELECT v, n FROM t"]
    for member in members:
        until(lambda m=member: succeeds(m, "/db/query?level=none", read), member.tail)
    wait_applied(members)
    for member in members:
        check(f"node {member.name}", [[VALUE, n]], member.rows(read[0]))
    check("repaired nodes", [victim.name], [m.name for m in members if repairs(m)])


def updates_of_damaged_row(check, field, victim_at, damage, flags=()):
    members, victim = damaged_cluster(check, field, victim_at, damage, flags)
    healthy = members[2]
    for n in range(1, 61):  # an update may fail while the leader changes
        until(lambda n=n: succeeds(healthy, "/db/execute", [["UPDATE t SET n = ? WHERE id = 1", n]]), victim.tail)
    check_repaired(check, members, victim, 60)


@case(52, "a bit of a row changes in the memory of the leader", quick=True)
def bit_in_leader(check, field):
    updates_of_damaged_row(check, field, 0, damage_memory)


@case(52, "sibling: in the memory of a follower", quick=True)
def bit_in_follower(check, field):
    updates_of_damaged_row(check, field, 1, damage_memory)


@case(52, "sibling: in the files of a leader with -on-disk", quick=True)
def bit_on_disk(check, field):
    updates_of_damaged_row(check, field, 0, damage_files, ["-on-disk"])


@case(52, "a new node does not get the changed bit with a snapshot of the leader", quick=True)
def bit_in_snapshot(check, field):
    members, victim = damaged_cluster(check, field, 0, damage_memory)
    for member in members:
        member.ask("POST", "/snapshot?trailing_logs=1", timeout_s=60)
    until(lambda: leader_of(members), victim.tail)
    new = started(field, "4", ["-join", ",".join(f"localhost:{m.raft}" for m in members)])
    check_repaired(check, [*members, new], victim, 0)


# ---- SQL that needs no equal results -------------------------------------------------------------------------------------------

@case(45, "sibling: temporary objects work, and end with their request or transaction", quick=True)
def temporary_objects(check, field):
    members = three(field)
    members[0].execute("CREATE TABLE t(v)")
    script = ["CREATE TEMP TABLE work(v)", "CREATE TEMP VIEW doubled AS SELECT 2 * v FROM work",
              "CREATE TEMP TRIGGER copied AFTER INSERT ON main.t BEGIN INSERT INTO work VALUES(new.v); END",
              "INSERT INTO t VALUES(1)", "INSERT INTO t SELECT * FROM doubled"]
    for node in members[:2]:
        ways = {"a request": lambda n=node: errors(n, "/db/execute", script),
                "a request with the parameter transaction": lambda n=node: errors(n, "/db/request?transaction", script),
                "a transaction": lambda n=node: transaction(n, *script)}
        for name, run in ways.items():
            check(f"node {node.name}: {name}", [], run())
            check("the table afterwards", ["no such table: work"], errors(node, "/db/execute", ["INSERT INTO work VALUES(1)"]))
    path = begin(members[0])
    check("a table with the name of a stored one", [], errors(members[0], path, ["CREATE TEMP TABLE t(v)"]))
    members[0].ask("POST", path + "/commit")
    members[0].execute("INSERT INTO t VALUES(100)")
    check_everywhere(check, members, "SELECT sum(v), (SELECT group_concat(name) FROM sqlite_schema) FROM t", [[118, "t"]])


@case(45, "sibling: ADD COLUMN with a CHECK or on a STRICT table; dbstat and sqlite_source_id() in writes", quick=True)
def formerly_refused(check, field):
    members = three(field)
    leader = members[0]
    leader.execute("CREATE TABLE t(v); CREATE TABLE s(a INT) STRICT; INSERT INTO t VALUES(1); INSERT INTO s VALUES(1)")
    for sql in ("ALTER TABLE t ADD COLUMN n INTEGER DEFAULT 1 CHECK(n > 0)", "ALTER TABLE s ADD COLUMN b TEXT NOT NULL DEFAULT 'b'",
                "CREATE TABLE sizes AS SELECT name, count(*) AS pages FROM dbstat GROUP BY name",
                "CREATE TABLE facts AS SELECT sqlite_source_id() AS id, (SELECT count(*) FROM pragma_compile_options) AS options"):
        check(sql, [], errors(members[1], "/db/execute", [sql]))
    check("a CHECK that a row violates", ["CHECK constraint failed"],
          errors(leader, "/db/execute", ["ALTER TABLE t ADD COLUMN m INTEGER DEFAULT 0 CHECK(m > 0)"]))
    check_everywhere(check, members, "SELECT t.*, s.*, pages, id = sqlite_source_id() FROM t, s, sizes, facts WHERE name = 't'",
                     [[1, 1, 1, "b", 1, 1]])


@case(45, "sibling: shadow tables can be written by a load only", quick=True)
def shadow_tables(check, field):
    node, other = started(field), started(field, "2")
    node.execute("CREATE VIRTUAL TABLE f USING fts5(body); INSERT INTO f VALUES('some words')")
    dump = node.ask("GET", "/db/backup?fmt=sql").body
    check("a load of the dump", False, b"error" in other.send("POST", "/db/load", dump, "text/plain").body)
    for at in (node, other):
        for sql in ("UPDATE f_content SET c0 = 'other'", "DELETE FROM f_docsize", "DROP TABLE f_idx"):
            for way, found in (("request", errors(at, "/db/execute", [sql])), ("transaction", transaction(at, sql))):
                check(f"node {at.name}, {way}: {sql}", containing("may not be"), " ".join(found))
        check(f"node {at.name}: search", [["some words"]], at.rows("SELECT body FROM f('words')", "strong"))


@case(45, "sibling: a data directory of version 0.9.0 is refused and stays untouched", quick=True)
def former_directory(check, field):
    """The archive has two directories of a node with one row: after kill -9, and with -on-disk after SIGTERM."""
    with tarfile.open(os.path.join(HERE, "directories_0.9.0.tar.xz")) as archive:
        archive.extractall(field.root)
    for name, flags in (("log", []), ("snapshot", ["-on-disk"])):
        node = field.node("1", flags=flags)
        node.folder = os.path.join(field.root, name)
        before = tree(node.folder)
        check(name, containing("status 1", "/db/backup"), outcome(node))
        check(f"files of {name}", before, tree(node.folder))
