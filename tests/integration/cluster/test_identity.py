"""Another cluster at a known address, a copy of a member, and requests that arrive late (docs/internals/cluster.md)."""
import contextlib
import http.server
import os
import shutil
import socket
import sqlite3
import subprocess
import sys
import threading

import pytest

from harness import eventually, free_ports, librqlite, until, wait_members
from harness import pages as page_protocol
from harness.librqlite import urls
from harness.mount import Mount, SqlError
from harness.recovery import follow_plan
from integration.databases.test_databases_backup import backed_up, call, configure, state, write

ROWS = "SELECT n FROM t"
COMMIT, HOLD = 5, 7


def with_table(node, value=1):
    node.execute(f"CREATE TABLE t AS SELECT {value} AS n")
    return node


def connect(cluster, url, /, **parameters):
    """Returns a function like that of Mount.connect."""
    db = cluster.enter_context(contextlib.closing(librqlite.connect(url, **parameters)))
    return lambda *statements: [[list(row) for row in db.execute(sql)] for sql in statements][-1]


def replace_cluster(node):
    node.kill()
    shutil.rmtree(node.folder)
    node.start().wait_ready()
    return with_table(node, 9)


def serve(cluster, respond):
    """respond(method, path, body) returns a status and a body. Returns the URL."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            status, body = respond(self.command, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))))
            with contextlib.suppress(OSError):
                self.wfile.write(b"HTTP/1.0 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))

        do_GET = do_POST

    server = cluster.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    server.handle_error = lambda *_: None  # the nodes end first
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    cluster.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"


# ---- another cluster


def test_a_second_cluster_serves_no_data(cluster):
    one = cluster.three()[0]
    one.terminate()
    shutil.rmtree(one.folder)
    one.start()
    until(lambda: "has it as a member;" in one.log_since_start(), one.tail, 60)
    statement = {"stmt": {"sql": "SELECT 1"}}
    requests = {
        **dict.fromkeys(f"/db/query?q=SELECT+1&level={level}" for level in ("none", "weak", "linearizable", "strong")),
        **dict.fromkeys(["/db/backup", "/db/backup?noleader", "/dump", "/db/history", "/db/changes?nofollow", "/databases", "/databases/app"]),
        "/db/request": ["SELECT 1"],
        "/db/transaction?mode=read": ["SELECT 1"],
        "/databases/app/db/pages/read": page_protocol.request(page_protocol.SYNC),
        "/v1/execute": statement,
        "/v2/pipeline": {"requests": [{"type": "execute", **statement}]},
        "/databases/app/v2/pipeline": {"requests": [{"type": "execute", **statement}]},
        "/v3/cursor": {"batch": {"steps": [statement]}},
    }
    answers = {path: one.request("POST" if body else "GET", path, body) for path, body in requests.items()}
    assert {path: a for path, a in answers.items() if b"has it as a member" not in a.body} == {}


def test_a_program_skips_a_node_of_another_cluster(cluster):
    other, own = cluster.node("other"), with_table(cluster.start())
    assert connect(cluster, urls([other, own]))(ROWS) == [[1]]
    other.start().wait_ready()
    with_table(other, 9)
    connect(cluster, urls([other, own]))("UPDATE t SET n=2")
    assert own.rows(ROWS) == [[2]]


def test_a_program_moves_only_when_it_is_told_to(cluster):
    node = with_table(cluster.start())
    sql = connect(cluster, urls([node]), timeout="200ms")
    replace_cluster(node)
    with pytest.raises(sqlite3.OperationalError):
        sql(ROWS)
    assert connect_to(cluster, node, node.status("store.cluster_id")) == [(9,)]
    for wrong in "123", "0", "production":
        with pytest.raises(sqlite3.OperationalError):
            connect_to(cluster, node, wrong)


def test_a_program_follows_a_recovery(cluster):
    node = with_table(cluster.start())
    sql = connect(cluster, urls([node]))
    recover_alone(cluster, node)
    assert sql("UPDATE t SET n=2", ROWS) == [[2]]


def connect_to(cluster, node, cluster_id):
    return cluster.enter_context(contextlib.closing(librqlite.connect(urls([node]), cluster=cluster_id))).execute(ROWS).fetchall()


def test_the_programs_of_rqlite_run_inherit_its_cluster(cluster):
    node, path = with_table(cluster.start()), f"{cluster.root}/app.db"
    script = f"import sqlite3; print(flush=True); input(); sqlite3.connect('{path}').execute('{ROWS}')"
    with subprocess.Popen(librqlite.run_command(path, urls([node]), sys.executable, "-c", script), text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        process.stdout.readline()
        replace_cluster(node)
        assert f"--cluster {node.status('store.cluster_id')}" in process.communicate("\n", 60)[1]


@pytest.mark.fuse
def test_a_restarted_mount_skips_a_node_of_another_cluster(cluster):
    other, own = cluster.node("other"), cluster.start()
    mount = Mount(cluster, [other, own]).start()
    with contextlib.closing(mount.connect("app.db")) as sql:
        sql("CREATE TABLE t(n)")
    mount.kill()
    other.start().wait_ready()
    assert "app.db" in os.listdir(mount.start().path)
    mount.connect("app.db")("INSERT INTO t VALUES(2)")
    assert own.request("POST", "/databases/app/db/query", [ROWS]).rows() == [[2]]


def read(mount):
    with contextlib.closing(mount.connect()) as sql:
        return sql(ROWS)


@pytest.mark.fuse
def test_a_mount_moves_only_when_it_is_told_to(cluster):
    node = with_table(cluster.start())
    old_data = ["--max-staleness", "unlimited"]  # so that a read shows which replica the mount has
    mount = Mount(cluster, [node], flags=["--timeout", "3s", *old_data]).start()
    assert read(mount) == [[1]]
    new_id = replace_cluster(node).status("store.cluster_id")
    with contextlib.closing(mount.connect()) as sql, pytest.raises(SqlError, match="locked"):
        sql("PRAGMA busy_timeout=500", "DELETE FROM t")
    mount.terminate()
    mount.flags = ["--cluster", "123", "--timeout", "1s"]
    mount.launch().exits_with(125, f"--cluster {new_id}")
    for mount.flags, value in (old_data, 1), (["--cluster", new_id], 9), ([], 9):
        assert read(mount.start()) == [[value]], mount.flags
        mount.terminate()


@pytest.mark.fuse
@pytest.mark.parametrize("first", ["silent", "proxy without its node"])
def test_a_stored_replica_is_not_used_while_a_node_answers(cluster, first):
    node = with_table(cluster.start())
    mount = Mount(cluster, [node], flags=["--timeout", "3s", "--max-staleness", "unlimited"]).start()
    read(mount)
    mount.terminate()
    node.execute("UPDATE t SET n=2")
    if first == "silent":
        url = f"http://127.0.0.1:{cluster.enter_context(socket.create_server(('127.0.0.1', 0))).getsockname()[1]}"
    else:
        url = serve(cluster, lambda *_: (404, b"no such page"))
    mount.urls = f"{url},{mount.urls}"
    assert read(mount.start()) == [[2]]
    assert "the stored replica is kept" not in mount.log()  # an update can be faster than the first read


# ---- late requests


@pytest.mark.parametrize("client", ["library", pytest.param("mount", marks=pytest.mark.fuse)])
def test_a_late_commit_has_no_effect_after_begin_immediate(cluster, client):
    node, delayed = with_table(cluster.start()), []

    def respond(method, path, body):
        if body and body[1] == COMMIT:
            delayed.append((path, body))
        if body and body[1] in (COMMIT, HOLD):
            return 504, b""
        response = node.request(method, path, body)
        return response.status, response.body

    url = serve(cluster, respond)
    sql = Mount(cluster, url, flags=["--timeout", "1s"]).start().connect() if client == "mount" else connect(cluster, url, timeout="1s")
    with pytest.raises((SqlError, sqlite3.OperationalError), match="disk I/O error"):
        sql("UPDATE t SET n=2")
    assert sql("BEGIN IMMEDIATE", ROWS) == [[1]]
    sql("COMMIT")
    assert node.request("POST", *delayed[0]).status == 409
    assert node.rows(ROWS) == [[1]]


def test_a_late_commit_of_exclusive_sql_has_no_effect_after_begin_immediate(cluster):
    node = with_table(cluster.start(flags=["-tx-lock-idle", "200ms"]))

    def stream(baton, *statements):
        return node.request("POST", "/v2/pipeline", {"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": s}} for s in statements]}).json()

    baton = stream(None, "BEGIN EXCLUSIVE", "UPDATE t SET n=2")["baton"]
    stream(stream(None, "BEGIN IMMEDIATE", ROWS)["baton"], "ROLLBACK")
    stream(baton, "COMMIT")
    assert node.rows(ROWS) == [[1]]


def test_a_rename_frees_the_writer_of_a_program(cluster):
    node = cluster.start(flags=["-tx-lock-idle", "25s"])
    node.request("PUT", "/databases/old")
    sql = connect(cluster, urls([node], "old"))
    sql("BEGIN IMMEDIATE")
    assert node.request("PATCH", "/databases/old", {"name": "new"}).status == 200
    sql("ROLLBACK")
    node.request("POST", "/databases/new/db/execute", ["CREATE TABLE t(n)"], timeout_s=60).result()
    assert "rolling back a transaction" not in node.log()


# ---- a copy of a data directory


def copy_is_refused(cluster, member, *flags, text="is a copy of that of the member at"):
    copy = cluster.node(f"copy{len(cluster.nodes)}", free_ports(2), flags)
    member.pause()
    shutil.copytree(member.folder, copy.folder)
    member.resume()
    copy.start().exits_with(1, f"{text} localhost:{member.raft}")


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_copy_cannot_replace_a_running_member(cluster, role):
    nodes = cluster.three()
    member, join = nodes[role == "follower"], ["-join", f"localhost:{nodes[0].raft}"]
    before = {name: m["addr"] for name, m in wait_members(nodes, 3).items()}
    copy_is_refused(cluster, member, "-node-id", member.name, *join)
    copy_is_refused(cluster, member, "-node-id", member.name, text="but its cluster has")
    copy_is_refused(cluster, member, "-node-id", member.name, "-raft-adv-addr", f"localhost:{member.raft}")
    copy_is_refused(cluster, member, *join)
    assert {name: m["addr"] for name, m in wait_members(nodes, 3).items()} == before


def test_a_copy_of_the_only_voter_cannot_lead_its_replica(cluster):
    voter = with_table(cluster.start())
    replica = cluster.start("2", flags=["-raft-non-voter", "-join", f"localhost:{voter.raft}"])
    wait_members([voter, replica], 2)
    term = replica.status("store.raft.term")
    copy_is_refused(cluster, voter, "-node-id", voter.name)
    assert replica.status("store.raft.term") == term


def test_a_copy_of_a_running_node_does_not_start_with_peers_json_either(cluster):
    node = with_table(cluster.start())
    copy_is_refused(cluster, node, "-node-id", node.name)
    copy = cluster.nodes[-1]
    copy.start().exits_with(1, "is a copy")
    force_alone(cluster, copy, node.name)
    eventually(lambda: "raft/peers.json is refused" in copy.log_since_start(), copy.tail)
    assert not copy.ready()


def force_alone(cluster, node, name):
    cluster.write_json(f"{node.folder}/raft/peers.json", [{"id": name, "address": f"localhost:{node.raft}"}])
    node.start()


def recover_alone(cluster, node):
    node.terminate()
    node.name = "renamed"  # else the file would change nothing
    force_alone(cluster, node, node.name)
    node.wait_ready()  # as a copy
    follow_plan(node)


def test_a_drill_takes_neither_the_backup_nor_the_programs(cluster):
    path = configure(cluster)
    node = cluster.start("n", flags=["-auto-backup", path])
    call(node, "PUT", "/a", status=201)
    for name in "a", "default":
        write(node, name, "production")
    backed_up(node)
    copy = cluster.node("copy", flags=["-node-id", "n", "-auto-backup", path])
    node.pause()  # as if the copy could not reach it
    shutil.copytree(node.folder, copy.folder)
    force_alone(cluster, copy, "n")
    copy.wait_ready()
    node.resume()
    for name in "a", "default":
        write(copy, name, "drill")
    sql = connect(cluster, urls([copy, node]), cluster=node.status("store.cluster_id"))
    assert sql("SELECT v FROM t") == [["production"]]
    eventually(lambda: "so nothing is uploaded" in copy.log(), copy.tail)
    assert state(cluster.start("restored", flags=["-auto-restore", path])) == state(node)


def test_a_recovery_continues_a_backup_whose_last_change_is_a_setting(cluster):
    node = with_table(cluster.start("n", flags=["-auto-backup", configure(cluster)]))
    call(node, "PATCH", "/default", {"settings": {"foreign_keys": True}})
    backed_up(node)
    recover_alone(cluster, node)
    node.execute("DELETE FROM t")
    eventually(lambda: node.status("auto_backups.last_index") != "0", node.tail)


def test_a_copy_replaces_a_silent_member(cluster):
    one, two, three = cluster.three()
    three.pause()
    moved = cluster.node("moved", flags=["-node-id", three.name, *three.flags])
    shutil.copytree(three.folder, moved.folder)
    moved.start()
    eventually(lambda: wait_members([one, two, moved], 3)["3"]["addr"] == f"localhost:{moved.raft}", moved.tail)
    three.resume()
    three.exits_with(1, f"is a copy of that of the member at localhost:{moved.raft}")


def test_pages_of_another_cluster_are_refused_without_the_header(cluster):
    node = cluster.node("1").start()
    node.wait_ready()
    node.execute("CREATE TABLE t(n)")
    own = page_protocol.reply(page_protocol.send(node, page_protocol.LOCK, transaction=1)).version
    other = own._replace(cluster_id=own.cluster_id ^ 1)
    for version, status in (other, 421), (own, 200):
        response = page_protocol.send(node, page_protocol.COMMIT, version, transaction=1, new_page_count=own.page_count)
        assert response.status == status
