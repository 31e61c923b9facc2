"""GET /db/history and `.commits` (reference/monitoring.md, "The history of commands"), and the procedure of use/undo.md, "If the nodes have no room"."""
import os
import pathlib
import re
import subprocess
import time
import urllib.parse

from harness import Writers, eventually, program, stores, wait_equal, wait_leader

SMALL_LOG = ["-raft-snap=20", "-raft-snap-int=20ms"]


def page(node, **parameters):
    response = node.request("GET", "/db/history?" + urllib.parse.urlencode(parameters))
    assert response.status == 200, response
    return response.json()


def history(node, **parameters):
    """Returns the commands of all pages, and the index at which they begin."""
    commands = []
    while True:
        found = page(node, **parameters)
        commands += found["commands"]
        if "next" not in found:
            return commands, found["first_index"]
        parameters["before"] = found["next"]


def shell(node, *commands):
    arguments = [word for command in commands for word in ("-e", command)]
    return subprocess.run([program("rqlite"), "-p", str(node.http), *arguments], capture_output=True, text=True, check=True, timeout=60).stdout


def archive_config(cluster, **more):
    return stores.config(cluster, "b", interval="1h", archive=True, archive_interval="50ms", archive_retention="1h",
                         archive_snapshot_interval="1h", type="file",
                         sub={"dir": os.path.join(cluster.root, "store"), "name": "db"}, **more)


def wait_archived(node):
    def done():
        archive = node.status().get("auto_backups", {}).get("archive", {})
        return archive.get("ranges") and archive["lag_entries"] == 0
    eventually(done, "the archive is up to date")


def test_the_shell_says_when_no_command_matches(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x)")
    typed = subprocess.run([program("rqlite"), "-p", str(node.http)], input=".commits DROP\n.commits CREATE\n", capture_output=True, text=True,
                           check=True, timeout=60).stdout
    assert typed.count("No command was found.") == 1
    assert "CREATE TABLE t(x)" in typed
    assert shell(node, ".commits DROP") == "", "a script gets only the commands"


def test_pages_and_filters(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "ann", "password": "x", "perms": ["all"]},
                                                   {"username": "*", "perms": ["ready", "status", "backup"]}))
    texts = ["CREATE TABLE t(x)", *(f"INSERT INTO t VALUES({i})" for i in range(9))]
    for request in (texts[:1], texts[1:4], texts[4:5], texts[5:]):
        node.request("POST", "/db/execute", request, user="ann:x").result()
    commands, first_index = history(node)
    assert [c["sql"] for c in commands] == texts[::-1]
    assert {c["user"] for c in commands} == {"ann"}
    assert first_index == 1
    assert history(node, limit=1)[0] == commands, "a page ends between two entries"
    assert len(page(node, limit=1)["commands"]) == 5
    assert history(node, match="create table")[0] == commands[-1:] == history(node, before=commands[-1]["index"] + 1)[0]
    assert history(node, user="bob")[0] == [] == history(node, until="2020-01-01T00:00:00Z")[0]
    assert history(node, until=commands[0]["time"])[0] == commands
    for query in ("limit=0", "limit=1001", "before=-1", "before=" + "9" * 30, "until=yesterday", "match=" + "x" * 2000):
        assert node.request("GET", "/db/history?" + query).status == 400, query


def test_it_needs_the_permission_backup(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready", "status", "query", "execute"]}))
    assert node.request("GET", "/db/history").status == 401


def test_changes_of_the_catalog(cluster):
    flags = cluster.credentials("users.json", {"username": "ann", "password": "x", "perms": ["all"]},
                                {"username": "dan", "password": "x", "databases": {"d*": ["all", "databases"]}},
                                {"username": "*", "perms": ["ready", "status", "backup", "join-read-only"]})
    leader = cluster.start("1", flags=flags)
    node = cluster.start("2", flags=[*flags, "-raft-non-voter", "-join", f"http://localhost:{leader.http}"])
    for method, name, body, status in (("PUT", "a", None, 201), ("PUT", "a", None, 409), ("PUT", "b", {"from": "a"}, 201),
                                       ("PATCH", "a", {"name": "b"}, 409), ("PATCH", "a", {"limits": {"requests": 9}}, 200),
                                       ("PATCH", "a", {"name": "c"}, 200), ("DELETE", "a", None, 404), ("DELETE", "c", None, 200)):
        assert node.request(method, f"/databases/{name}", body, user="ann:x").status == status
    commands = leader.request("GET", "/db/history", user="ann:x").json()["commands"][::-1]
    texts = ["create database a", "create database b", "rename database a to c", "drop database c"]
    assert [(c["sql"], c["user"]) for c in commands] == [(f"-- {text}", "ann") for text in texts]
    logged = [(str(c["index"]), text) for c, text in zip(commands, texts)]
    eventually(lambda: all(re.findall(r"index (\d+): (.*), at 2\S+Z by user ann", n.log()) == logged for n in (leader, node)), node.tail)
    for user in (None, "ann:wrong", "dan:x"):
        assert leader.request("GET", "/db/history", user=user).json()["commands"] == [], user


def test_a_drop_is_found_behind_many_statements(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x); CREATE TABLE a(x); CREATE TABLE b(x)")
    inserts = [f"INSERT INTO t VALUES({i})" for i in range(200)]
    node.request("POST", "/db/execute?transaction", [*inserts, "DROP TABLE a"]).result()
    node.execute(f"BEGIN; {'; '.join(inserts)}; DROP TABLE b; COMMIT")
    assert [c["sql"].strip(" ;") for c in history(node, match="DROP")[0]] == ["DROP TABLE b", "DROP TABLE a"]


def test_a_new_leader_does_not_create_a_missing_backup_directory(cluster):
    nodes = cluster.three(flags=["-auto-backup", archive_config(cluster)])
    wait_archived(leader := wait_leader(nodes))
    os.rename(store := os.path.join(cluster.root, "store"), store + ".away")  # like a volume that is not mounted
    leader.terminate()
    leader = wait_leader([n for n in nodes if n is not leader])
    eventually(lambda: os.path.exists(store) or "failed to update the archive" in leader.log(), "an upload is tried")
    assert not os.path.exists(store)


def test_a_verification_does_not_create_a_missing_backup_directory(cluster):
    node = cluster.start(flags=["-auto-backup", archive_config(cluster, verify_interval="100ms")])
    wait_archived(node)
    os.rename(store := os.path.join(cluster.root, "store"), store + ".away")
    time.sleep(1)  # several verifications, each of which stores its result
    assert not os.path.exists(store)


def test_a_backup_directory_that_returns_has_no_gap(cluster):
    node = cluster.start(flags=["-auto-backup", config := archive_config(cluster)])
    node.execute("CREATE TABLE t(number)")
    wait_archived(node)
    os.rename(store := os.path.join(cluster.root, "store"), store + ".away")
    with Writers([node], rate=50):
        eventually(lambda: node.log().count("failed to update the archive") >= 2, "two rounds fail")
        os.rename(store + ".away", store)
    wait_archived(node)
    assert node.log().count("archived a snapshot") == 1, "the missing directory was taken for an empty one"
    status, out, _ = cluster.run("backup", "verify", config)
    assert status == 0, out


def test_it_continues_in_the_archive(cluster):
    node = cluster.start(flags=[*SMALL_LOG, "-auto-backup", archive_config(cluster)])
    wait_archived(node)
    texts = ["CREATE TABLE t(x)", *(f"INSERT INTO t VALUES(randomblob(100000 + {i}))" for i in range(300))]  # more than one segment of the log
    for sql in texts:
        node.execute(sql)
    first_segment = pathlib.Path(node.folder, "raft/0000000001.seg")

    def compact():
        """A snapshot needs a new entry, and keeps the segments that are not archived yet."""
        node.request("GET", "/db/query?level=strong&q=SELECT+1")
        node.request("POST", "/snapshot")
        return not first_segment.exists()

    eventually(compact, "the first commands are only in the archive")
    wait_archived(node)
    node.terminate()
    node.start().wait_ready()
    wait_archived(node)
    os.rename(store := os.path.join(cluster.root, "store"), store + ".away")  # like a volume that is not mounted
    assert node.request("GET", "/db/query?level=strong&q=SELECT+1").status == 200  # an entry to upload, without a command
    eventually(lambda: "failed to update the archive" in node.log_since_start(), "an upload fails")
    assert page(node, before=9)["commands"] == []
    assert not os.path.exists(store)
    os.rename(store + ".away", store)
    commands = history(node, limit=7)[0]
    assert [c["sql"] for c in commands] == texts[::-1]
    middle = commands[150]["time"]
    assert history(node, until=middle)[0] == [c for c in commands if c["time"] <= middle]


def test_bring_back_a_dropped_table(cluster):
    config = archive_config(cluster)
    nodes = cluster.three([*SMALL_LOG, "-auto-backup", config])
    leader = wait_leader(nodes)
    wait_archived(leader)
    leader.execute("CREATE TABLE t(number); CREATE TABLE orders(id INTEGER PRIMARY KEY AUTOINCREMENT, item); CREATE INDEX by_item ON orders(item);"
                   "CREATE TRIGGER counted AFTER INSERT ON orders BEGIN INSERT INTO t VALUES(-1); END;"
                   "CREATE TABLE other(id INTEGER PRIMARY KEY AUTOINCREMENT);"
                   "INSERT INTO orders(item) VALUES('ink'), (x'00ff'), (1.5), ('last'); DELETE FROM orders WHERE id = 4")
    checks = ["SELECT * FROM orders", "SELECT sql FROM sqlite_schema WHERE tbl_name = 'orders' ORDER BY name",
              "SELECT seq FROM sqlite_sequence WHERE name = 'orders'", "SELECT count(*) FROM t WHERE number < 0"]
    before = [leader.rows(sql) for sql in checks]
    with Writers(nodes, count=2, pause_s=0.002) as writers:
        leader.execute("DROP TABLE orders")
        leader.execute("INSERT INTO other VALUES(7); DELETE FROM other")
        eventually(lambda: len(writers.writes) > 200, "more writes than the log keeps")
        line = shell(nodes[2], ".commits 'DROP TABLE' --limit 1").splitlines()[0].split(maxsplit=3)
        assert line[2:] == ["-", "DROP TABLE orders"]
        past = cluster.start("past", flags=["-auto-restore", config, "-restore-index", str(int(line[1]) - 1)])
        dump = past.request("GET", "/db/backup?fmt=sql&tables=orders").body
        nodes[1].request("POST", "/db/load", dump).result()
    assert not writers.failed()
    assert [leader.rows(sql, "weak") for sql in checks] == before
    assert leader.rows("SELECT seq FROM sqlite_sequence WHERE name = 'other'") == [[7]], "other tables keep their later state"
    assert leader.rows("SELECT count(*) FROM t WHERE number > 0") == [[len(writers.acknowledged())]]
    wait_equal(nodes)


def test_other_nodes_report_a_failing_backup(cluster):
    config = stores.config(cluster, "b", interval="100ms", type="s3", sub={
        "endpoint": "http://127.0.0.1:1", "region": "lab", "bucket": "b", "path": "db", "access_key_id": "k", "secret_access_key": "s"})
    first = cluster.start_then_add("1", ["-auto-backup", config])
    nodes = [first, cluster.start("2", flags=[*first.flags, "-join", f"localhost:{first.raft}"])]
    leader = wait_leader(nodes)
    leader.execute("CREATE TABLE t(x)")
    follower = next(n for n in nodes if n is not leader)
    eventually(lambda: ("backup_failing", leader.name) in follower.conditions(), "the condition", 60)


def test_what_is_missing_and_what_failed(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x)")
    node.request("POST", "/db/execute", ["DROP TABLE t junk"])
    node.request("POST", "/db/execute", [f"INSERT INTO t VALUES({i})" for i in range(40)]).result()
    commands = [c["sql"] for c in history(node)[0]]
    assert commands[0] == "-- this entry has more commands"
    assert "DROP TABLE t junk" not in commands


def test_damage_in_an_old_entry_does_not_stop_the_node(cluster):
    node = cluster.start(flags=["-on-disk"])
    node.execute("CREATE TABLE t(x) -- marker")
    node.execute("INSERT INTO t VALUES(1)")
    node.request("POST", "/snapshot")
    node.terminate()
    node.start().wait_ready()
    for path in pathlib.Path(node.folder).rglob("*"):
        if path.is_file() and (at := path.read_bytes().find(b"-- marker")) >= 0:
            with open(path, "r+b") as file:
                os.pwrite(file.fileno(), b"X", at)
    assert node.request("GET", "/db/history").status == 503
    node.execute("INSERT INTO t VALUES(2)")


def test_bring_back_the_rows_of_a_cascade(cluster):
    past, live = cluster.start("past"), cluster.start("live")
    past.execute("CREATE TABLE items(id INTEGER PRIMARY KEY, v); INSERT INTO items VALUES(1, 'a' || char(10) || 'INSERT INTO'), (2, x'00'), (3, 0.1)")
    live.execute("CREATE TABLE items(id INTEGER PRIMARY KEY, v); INSERT INTO items VALUES(3, 'changed later')")
    script = shell(past, ".mode list", ".headers off", "SELECT format('INSERT OR IGNORE INTO items VALUES(%s, %s);', quote(id), quote(v)) FROM items")
    live.request("POST", "/db/load", script.encode()).result()
    assert live.rows("SELECT * FROM items") == [*past.rows("SELECT * FROM items")[:2], [3, "changed later"]]
