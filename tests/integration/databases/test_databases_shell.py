"""The shell with many databases: choosing and managing them, and .apply."""
import pathlib
import signal
import subprocess

import pytest

from harness import REPORTS, eventually, program, wait_leader
from harness.fake_node import FakeNode, Reply
from harness.terminal import Terminal

TABLES = "SELECT name FROM sqlite_schema ORDER BY 1"


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def start(port, *inputs, flags=()):
    words = [word for each in inputs for word in ("-e", each)]
    return subprocess.Popen([program("rqlite"), "-p", str(port), "-m", "list", *flags, *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True)


def output(process, status=0):
    text = process.communicate(timeout=120)[0]
    assert process.returncode == status, text
    assert not any(report in text for report in REPORTS), text
    return text


def shell(node, *inputs, flags=(), status=0):
    return output(start(node.http, *inputs, flags=flags), status)


def rows(node, name, sql):
    return node.request("POST", f"/databases/{name}/db/request?level=linearizable", [sql], 30).rows()


def create(node, names, sql="CREATE TABLE t(n)"):
    for name in names:
        assert node.request("PUT", f"/databases/{name}").status == 201
        node.request("POST", f"/databases/{name}/db/execute", [sql]).result()


def names_of(node):
    return [line.split("|")[0] for line in shell(node, ".databases").splitlines()[1:]]


def test_commands_act_on_the_chosen_database(cluster):
    node = cluster.start()
    pathlib.Path("rows.csv").write_text("n\n2\n")
    shell(node, ".database create a", ".database create b", ".use a", "BEGIN; CREATE TABLE t(n); COMMIT", ".import rows.csv t",
          ".queue on", "INSERT INTO t VALUES(3)", ".backup a.db", ".dump a.sql", ".status", ".nodes", ".ready", ".use leader",
          ".database fork a c", ".database rename a d", "INSERT INTO t VALUES(4)", ".use b", ".restore a.db")
    assert names_of(node) == ["b", "c", "d", "default"]
    assert node.rows(TABLES) == []
    assert "CREATE TABLE t" in pathlib.Path("a.sql").read_text()
    assert [rows(node, name, "SELECT sum(n) FROM t") for name in "bcd"] == [[[5]], [[5]], [[9]]]
    url = f"http://localhost:{node.http}/databases/d/"
    for flags in (["-D", "d"], [url], [url, "--database=d"], ["-P", "/databases/d"], ["-e", f".connect {url}"]):
        assert shell(node, "SELECT sum(n) AS s FROM t", ".use b", "SELECT sum(n) AS s FROM t", ".leader", flags=flags).startswith("s\n9\ns\n5\n")


def test_a_wrong_name_reaches_no_database(cluster):
    node = cluster.start()
    create(node, ["a", "1"])
    for flags, message in ((["-D", "../.."], "invalid database name"), (["-D", ""], "invalid database name"), (["-D", "b"], "does not exist"),
                           (["-D", "a", "-P", "databases/b"], "different databases"), (["-e", ".use b"], "no database or node"),
                           (["-e", ".use 1"], "a database and a node"), (["-e", "BEGIN", "-e", ".use a"], "part of a transaction"),
                           (["-e", ".database drop a?x --yes"], "invalid database name"), (["-e", ".database drop a"], "--yes"),
                           (["-e", ".database create a"], "409"), (["-e", ".database"], "use .database create"),
                           (["-D", "a", "-e", ".database drop a --yes"], "does not exist"), (["-D", "1", "-e", ".verify"], "only the checksum")):
        assert message in shell(node, "CREATE TABLE lost(n)", flags=flags, status=1)
    assert node.rows(TABLES) == []
    assert shell(node, ".use database 1", ".use node 1", ".tables") == "name\nt\n"


def test_prompt_completion_and_confirmation(cluster):
    node = cluster.start()
    create(node, ["acme"])
    t = Terminal([program("rqlite"), "-p", str(node.http), "--no-history"], {"HOME": cluster.root})
    t.shows(">")
    t.type(".use ac\t").shows(".use acme")
    t.type("\r").shows("/acme>")
    t.type("BEGIN\r").shows("/acme*>")
    t.type("COMMIT\r").shows("/acme>")
    for answer, left in (("n", ["acme", "default"]), ("y", ["default"])):
        t.type(".database drop acme\r").shows("[y/n]")
        t.type(answer + "\r").shows("/acme>")
        assert names_of(node) == left
    assert t.type(".quit\r").end() == 0


def test_a_tenant_needs_no_permission_for_the_cluster(cluster):
    users = [{"username": "*", "perms": ["ready"]}, {"username": "u", "password": "p", "databases": {"a": ["all", "databases"]}}]
    node = cluster.start(flags=["-auth", cluster.write_json("users.json", users)])
    pathlib.Path("1.sql").write_text("CREATE TABLE t(n)")
    printed = shell(node, ".database create a", ".apply 1.sql *", ".use a", ".backup f", ".restore f", "SELECT * FROM t", ".databases", flags=["-uu:p"])
    assert "1 applied" in printed
    assert "\na|" in printed
    assert "default" not in printed
    assert "unauthorized" in shell(node, ".use b", flags=["-uu:p"], status=4)
    assert "the user u lacks a permission. To choose a database" in shell(node, ".tables", flags=["-uu:p"], status=4)
    assert "Give a user and password" in shell(node, ".tables", status=4)


def test_all_pages_of_the_list_are_read():
    no_leader = Reply(503, b"leader not found", {"X-Rqlite-Error": "NO_LEADER", "X-Rqlite-Outcome": "not-executed"})
    pages = [Reply(body={"databases": [{"name": "b"}]}), no_leader, Reply(body={"databases": [{"name": "a"}], "next": "a"})]
    with FakeNode({"GET /databases": lambda _: pages.pop()}) as node:
        notice, table = output(start(node.port, ".databases")).split("\n", 1)
        assert notice.endswith("leader not found; repeating the request")
        assert table == "name|size|last_write\na|NULL|NULL\nb|NULL|NULL\n"
        pages += [Reply(body={"databases": [], "next": "a"})] * 2
        assert "is invalid" in output(start(node.port, ".databases"), 1)


@pytest.mark.parametrize("setting", ["", "PRAGMA foreign_keys=OFF;"])
def test_apply_is_atomic_and_reports_failures(cluster, setting):
    node, file = cluster.start(flags=["-fk"]), pathlib.Path("it's.sql")
    create(node, ["t1", "t2", "t3", "other"],
           "CREATE TABLE p(n PRIMARY KEY); CREATE TABLE c(n REFERENCES p ON DELETE CASCADE); INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)")
    rows(node, "t2", "CREATE TABLE u(n)")
    file.write_text(setting + "BEGIN; DELETE FROM p; COMMIT; CREATE TABLE u(n); CREATE TRIGGER g AFTER INSERT ON u BEGIN SELECT 1; END -- last")
    apply = f'.apply "{file}" t*'
    assert shell(node, apply, status=1) == ("ERR! t2: line 1: table u already exists\n"
                                            f"{file}: 2 applied, 0 had it already, 1 failed; the same command continues\n")
    assert rows(node, "t2", "SELECT * FROM p") == rows(node, "other", "SELECT * FROM p") == [[1]]
    rows(node, "t2", "DROP TABLE u")
    assert "1 applied, 2 had it already, 0 failed\n" in shell(node, ".timeout 1m", apply)
    assert rows(node, "t2", "SELECT * FROM c") == ([[1]] if setting else [])
    for text, message in (("DELETE FROM c", "t3: a different file"), ("DELETE FROM c; ROLLBACK", "ROLLBACK"), ("BEGIN; DELETE FROM c", "without a COMMIT"),
                          ("SELECT '", "ends inside"), ("-- nothing", "no statement"), ("", "no statement"), ("SELECT 1\0", "UTF-8"),
                          ("DELETE FROM u; PRAGMA foreign_keys=OFF; DROP TABLE p", "start or end")):
        file.write_text(text)
        assert message in shell(node, apply, status=1)
    file.write_text("SELECT 1")
    assert "no database matches" in shell(node, apply + "x", status=1)
    assert "1 to 64" in shell(node, apply + " --jobs 0", status=1)


def rebuild(table, columns):
    return f"CREATE TABLE new({columns}); INSERT INTO new SELECT * FROM {table}; DROP TABLE {table}; ALTER TABLE new RENAME TO {table};"


@pytest.mark.parametrize("layout", ["m/{}/migration.sql", "m/{}.sql"])
def test_apply_takes_the_folders_of_prisma_and_drizzle(cluster, layout):
    def add(name, text):
        file = pathlib.Path(layout.format(name))
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    node, off, on, parent = cluster.start(), "PRAGMA foreign_keys=OFF;", "PRAGMA foreign_keys=ON;--> statement-breakpoint\n", rebuild("p", "n PRIMARY KEY")
    create(node, "ab")
    pathlib.Path("m/meta").mkdir(parents=True)
    pathlib.Path("m/migration_lock.toml").touch()
    assert "has no NAME.sql" in shell(node, ".apply m ?", status=1)
    first = add("8_init", "CREATE TABLE p(n PRIMARY KEY); CREATE TABLE c(n REFERENCES p ON DELETE CASCADE); INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)")
    add("9_prisma", f"CREATE TABLE u(n); PRAGMA defer_foreign_keys=ON; {off} {parent} {on} PRAGMA defer_foreign_keys=OFF; CREATE INDEX i ON u(n)")
    add("10_drizzle", f"{off} {rebuild('u', 'n')} {on} CREATE INDEX i ON u(n); {parent}")
    add("11_empty", "-- nothing")
    shell(node, f".cd {first.parent}", f".apply {first.name} a")
    assert "2 applied" in shell(node, ".apply m/ ?")
    assert rows(node, "a", "SELECT * FROM c") == rows(node, "b", "SELECT * FROM c") == [[1]]
    rows(node, "a", f"UPDATE rqlite_migrations SET name = '{first.name}' WHERE name GLOB '8*'")  # as earlier versions have recorded it
    assert "2 had it already" in shell(node, ".apply m ?")
    orphan = add("12_orphan", f"INSERT INTO c VALUES(2); {off} {parent}")
    add("13_last", "DROP TABLE c")
    assert f"a: {orphan.relative_to('m')}: CHECK constraint failed: rows would violate a foreign key" in shell(node, ".apply m a", status=1)
    assert rows(node, "a", "SELECT * FROM c") == [[1]]
    add("14_other.down.", "DROP TABLE p")
    assert "seems to undo" in shell(node, ".apply m a", status=1)


def test_apply_repeats_after_a_lost_leader():
    lost = {"error": "leadership lost while committing log"}
    writes = iter([Reply(200, {"results": [lost], **lost}, {"X-Rqlite-Error": "LEADERSHIP_LOST", "X-Rqlite-Outcome": "unknown"}),
                   Reply(body={"results": [{}]})])

    def reply(request):
        return next(writes) if b"TABLE t(" in request.body else Reply(body={"databases": [{"name": "a"}], "results": [{}]})

    pathlib.Path("m.sql").write_text("CREATE TABLE t(v);", encoding="ascii")
    with FakeNode({"": reply}) as node:
        assert "1 applied" in output(start(node.port, ".apply m.sql a"))


def test_apply_is_parallel_and_happens_once_despite_interruptions(cluster):
    nodes, names = cluster.three(["-tx-lock-idle=2m", "-tx-idle-timeout=2m"]), [f"t{i:02}" for i in range(12)]
    leader = wait_leader(nodes)
    follower = next(node for node in nodes if node is not leader)
    create(leader, names)
    pathlib.Path("1.sql").write_text("INSERT INTO t VALUES(1)")
    for name in ("t00", "t06"):  # these stop one job each
        path = f"/databases/{name}/db/transaction"
        leader.request("POST", f"{path}/{leader.request('POST', path).json()['transaction']}", ["INSERT INTO t VALUES(0)"]).result()
    process = start(leader.http, ".apply 1.sql t* --jobs 2")
    eventually(lambda: rows(leader, "t05", "SELECT * FROM t"), "the second job passes the first")
    process.send_signal(signal.SIGINT)
    assert "left; the same command continues" in output(process, 130)
    assert rows(leader, "t11", "SELECT * FROM t") == []
    processes = [start(node.http, ".apply 1.sql t*", flags=["-a", f"localhost:{follower.http}"]) for node in (leader, follower)]
    eventually(lambda: rows(leader, "t11", "SELECT * FROM t"), "the shells have begun")
    leader.kill()
    assert all("0 failed\n" in output(process) for process in processes)
    assert all(rows(follower, name, "SELECT * FROM t") == [[1]] for name in names)
