"""SQLite extensions (reference/daemon.md, "Extensions"), with sample_extension.c. Needs cc and sqlite3ext.h."""
import io
import os
import signal
import subprocess
import tarfile
import zipfile

import pytest

from harness import NETWORK_ERRORS, until, wait_equal_bytes, wait_leader


def compiled(cluster, name, shift, entry):
    path = os.path.join(cluster.root, name)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    subprocess.run(["cc", "-shared", "-fPIC", "-fstack-clash-protection", f"-DSHIFT={shift}", f"-DENTRY={entry}", "-o", path,
                    os.path.join(os.path.dirname(__file__), "sample_extension.c")], check=True)
    return path


@pytest.fixture
def rot13(cluster):
    return compiled(cluster, "13/rot.so", 13, "sqlite3_extension_init")


@pytest.fixture
def rot1(cluster):
    return compiled(cluster, "1/rot.so", 1, "sqlite3_rot_init")


def stored(cluster, name, content):
    with open(os.path.join(cluster.root, name), "wb") as f:
        f.write(content)
    return f.name


def zip_of(name, content=b"x", method=zipfile.ZIP_DEFLATED):
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", method) as archive:
        archive.writestr(name, content)
    return out.getvalue()


def tar_of(name, content=b"", kind=tarfile.REGTYPE):
    out, info = io.BytesIO(), tarfile.TarInfo(name)
    info.size, info.type, info.mtime = len(content), kind, 1.5  # the fraction needs an extended header
    with tarfile.open(fileobj=out, mode="w:gz") as archive:
        archive.addfile(info, io.BytesIO(content))
    return out.getvalue()


def start(node, path, *flags):
    node.flags = ["-extensions-path", path, *flags]
    node.start().wait_ready()
    return node


def refused(node, path, text):
    node.flags = ["-extensions-path", path]
    code = node.start().process.wait(30)
    assert code == 1, f"{text}: exit status {code}\n{node.tail()}"
    assert text in node.log_since_start(), f"{text}: exit status {code}\n{node.tail()}"


def fails(node, sql, text):
    body = node.request("POST", "/db/request", [sql]).body.decode()
    assert text in body, f"{sql}: {body}"


def has_rows(node, sql, rows):
    until(lambda: node.request("POST", "/db/query?level=none", [sql]).body.endswith(b'"values":' + rows + b"}]}"),
          lambda: f"{sql} on {node.name} is not {rows}\n{node.tail()}")


@pytest.mark.quick
def test_sources(cluster, rot13, rot1):
    """O4.1, O4.2, O4.4, O4.5, O4.8"""
    with open(rot13, "rb") as f:
        code = f.read()
    folder = os.path.join(cluster.root, "folder")
    os.makedirs(os.path.join(folder, "ignored"))
    stored(cluster, "folder/.hidden", b"x")
    node = start(cluster.node("sources"), folder)
    fails(node, "SELECT rot13('a')", "no such function: rot13")
    node.terminate()
    os.symlink(rot13, os.path.join(folder, "d.so"))
    start(node, ",".join([rot1, rot13, folder, stored(cluster, "z", zip_of("z.so", code)), stored(cluster, "t", tar_of("./t.so", code)),
                          stored(cluster, "s", zip_of("s.so", code, zipfile.ZIP_STORED))]))
    names, shown = ["d.so", "rot.so", "s.so", "t.so", "z.so"], node.status("extensions")
    assert shown["names"] == names == node.status("store.sqlite3.extensions"), shown
    assert "loaded extensions: " + ", ".join(names) in node.log(), node.tail()
    assert node.rows("SELECT rot13('hello')") == [["uryyb"]], "rot13"
    assert all(node.rows("SELECT hex(1)") == [[0]] for _ in range(5)), "hex() was not replaced"
    assert b"db_short_reads_total 0\n" in node.request("GET", "/metrics").body, "code of an extension ran in the loop"
    fails(node, f"SELECT load_extension('{rot1}')", "not authorized")
    second = cluster.node("second")
    second.folder = node.folder
    refused(second, "", "in use by another process")
    node.terminate()
    refused(node, shown["dir"], "is emptied at each start")
    digest = subprocess.check_output(f"cmp rot.so {rot13} && sha256sum * | sha256sum", shell=True, cwd=shown["dir"], text=True)
    assert digest[:16] == shown["digest"], f"{digest} {shown}"
    start(node, "")
    assert os.listdir(shown["dir"]) == [], "copies remain"
    fails(node, "SELECT rot13('a')", "no such function: rot13")
    node.kill()


def test_bad_files(cluster):
    """O4.6, O4.7, O4.9"""
    node, large = cluster.node("bad"), bytearray(zip_of("a"))
    large[25] = large[large.index(b"PK\1\2") + 27] = 0x7f  # the announced size, in both headers
    for content, text in (
            (b"text", "failed to open store: cannot load the extension input"),
            (zip_of("d/a"), "failed to load extensions from zip file: zip file contains subdirectories"),
            (tar_of("d/a"), "failed to load extensions from tar.gz file: tar.gz file contains subdirectories"),
            (zip_of("../a"), "invalid file path"), (tar_of("/a"), "invalid file path"),
            (tar_of("a", kind=tarfile.SYMTYPE), "a is not a regular file"), (large, "is larger than"),
            (zip_of("a", b"right", zipfile.ZIP_STORED).replace(b"right", b"wrong"), "damaged"), (tar_of("a")[:-1], "damaged")):
        refused(node, stored(cluster, "input", content), text)


def test_every_connection(cluster, rot13, rot1):
    """O4.3, O4.10"""
    node = start(cluster.node("one"), rot13)
    node.execute("CREATE TABLE t(a CHECK(rot13(a) > ''), b AS (rot13(a))); CREATE INDEX i ON t(rot13(a))")
    node.execute("INSERT INTO t VALUES('hello')")
    node.kill()
    for other in (rot1, ""):
        has_rows(start(node, other), "SELECT a FROM t", b'[["hello"]]')
        node.kill()
    fails(start(node, ""), "INSERT INTO t VALUES('a')", "unknown function: rot13")
    node.execute("CREATE TABLE other(a)")
    assert "the index i cannot be verified" in node.log(), node.tail()
    node.kill()
    start(node, rot13).execute("VACUUM")
    assert b"'hello'" in node.request("GET", "/db/backup?fmt=sql").body, "dump"
    for backup, load in (("vacuum", "/boot"), ("fmt=delete", "/db/load")):
        answer = node.send("POST", load, node.request("GET", "/db/backup?" + backup).body, "application/octet-stream")
        assert answer.status == 200, f"{load}: {answer.body}"
        assert b"error" not in answer.body, f"{load}: {answer.body}"
        has_rows(node, "SELECT b FROM t", b'[["uryyb"]]')
    node.execute("UPDATE t SET a='a'")
    node.request("POST", "/snapshot?trailing_logs=1")
    replica = start(cluster.node("replica"), rot13, "-raft-non-voter", "-on-disk", "-join", f"localhost:{node.raft}")
    has_rows(replica, "SELECT b FROM t", b'[["n"]]')
    assert replica.status("store.snapshot.transfers.received_bytes") > 0, "no snapshot was sent"
    replica.kill()
    node.terminate()
    start(node, rot1).execute("UPDATE t SET a='b'")  # fails unless the index was rebuilt with the other function
    assert node.rows("PRAGMA integrity_check") == [["ok"]], "integrity_check"
    node.kill()


def test_different_members(cluster, rot13, rot1):
    """O4.11"""
    leader = start(cluster.node("leader"), rot13)
    leader.execute("CREATE TABLE t(a); CREATE TABLE w(a PRIMARY KEY) WITHOUT ROWID; INSERT INTO t VALUES(rot13('a'))")
    others = [start(cluster.node(name), path, "-raft-non-voter", "-join", f"localhost:{leader.raft}")
              for name, path in (("none", ""), ("other", rot1))]
    digests = leader.status("extensions.other_digests")
    assert digests == {"none": "none", "other": others[1].status("extensions.digest")}, digests
    assert "node none has other SQLite extensions (none)" in leader.log(), leader.tail()
    for table, rows in (("t", b'[["n"],["o"]]'), ("w", b'[["o"]]')):
        leader.execute(f"INSERT INTO {table} VALUES(rot13('b'))")
        for node in others:
            has_rows(node, f"SELECT a FROM {table}", rows)
    wait_equal_bytes([leader, *others])
    for node in (leader, *others):
        node.kill()


@pytest.mark.slow
def test_rolling_change(cluster, rot13):
    """Three voters get an extension one after the other. Then one is killed and starts without it."""
    nodes = cluster.three()
    nodes[0].execute("CREATE TABLE t(a)")
    for node in nodes:
        node.terminate()
        start(node, rot13)
        wait_leader(nodes).execute("INSERT INTO t VALUES('a')")
    leader = wait_leader(nodes)
    leader.execute("UPDATE t SET a=rot13(a)")
    follower = next(node for node in nodes if node is not leader)
    follower.kill()
    start(follower, "")
    for node in nodes:
        has_rows(node, "SELECT group_concat(a) FROM t", b'[["n,n,n"]]')
    leader.execute("CREATE INDEX i ON t(rot13(a))")
    wait_equal_bytes(nodes)
    for node in nodes:
        node.kill()


def test_different_values(cluster, rot13):
    """O4.12"""
    leader = start(cluster.node("first"), rot13)
    replica = start(cluster.node("differs"), rot13, "-raft-non-voter", "-join", f"localhost:{leader.raft}")
    leader.execute("CREATE TABLE t(a)")
    leader.execute("INSERT INTO t VALUES(process())")
    has_rows(replica, "SELECT a FROM t", b"[[%d]]" % leader.process.pid)


def test_an_extension_gets_other_random_numbers_on_each_node(cluster, rot13):
    nodes = cluster.three(["-extensions-path", rot13])
    assert len({node.request("POST", "/db/query?level=none", ["SELECT token()"]).json()["results"][0]["values"][0][0] for node in nodes}) == 3


def test_a_statement_that_needs_too_much_stack_fails(cluster, rot13):
    node = start(cluster.node("1", wrapper=["sh", "-c", 'ulimit -s 1024; exec "$@"', "sh"]), rot13)
    node.execute("CREATE TABLE t(x); INSERT INTO t VALUES(stack(3000))")
    for path, sql in [("query", "SELECT stack(5000)"), ("request", "SELECT stack(30000)"),
                      ("execute", "DELETE FROM t; INSERT INTO t VALUES(stack(5000))")]:
        assert "nested too deeply" in node.request("POST", "/db/" + path, [sql]).text
    assert node.rows("SELECT x, stack(3000) FROM t") == [[1, 1]]


@pytest.mark.parametrize("path", ["/db/query", "/db/execute"])
def test_a_node_that_dies_of_a_signal_logs_the_user_and_the_statement(cluster, rot13, path):
    node = cluster.node("1", wrapper=["sh", "-c", 'ulimit -c 0; ASAN_OPTIONS=handle_segv=0 exec "$@"', "sh"])
    start(node, rot13, *cluster.credentials("users.json", {"username": "*", "perms": ["ready"]},
                                            {"username": "ann", "password": "secret", "perms": ["all"]}))
    with pytest.raises(NETWORK_ERRORS):
        node.request("POST", path, ["SELECT 1", "SELECT\nstack(1000000)"], user="ann:secret")
    node.exits_with(-signal.SIGSEGV, 'the thread was executing SQL of the user "ann": SELECT stack(?)\n')


def test_a_connection_that_sqlite_refuses_to_close_stops_nothing(cluster, rot13):
    node = start(cluster.node("1"), rot13, "-on-disk")
    node.execute("CREATE TABLE t(x)")
    empty = node.request("GET", "/db/backup").body
    assert node.rows("SELECT forget()") == [[1]]
    node.execute("CREATE TEMP TABLE until_the_close(x); INSERT INTO t VALUES(forget())")
    assert node.rows("SELECT process() > 0, x FROM t") == [[1, 1]]
    assert node.send("POST", "/db/load", empty, "application/octet-stream", 60).status == 200
    node.execute("INSERT INTO t VALUES(2)")
    assert node.rows("SELECT x FROM t") == [[2]]
