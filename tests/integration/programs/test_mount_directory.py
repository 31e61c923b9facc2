"""A mount as a directory: copies into it, names, removal, and backups of its files, with the real tools."""
import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import random
import select
import shutil
import socket
import socketserver
import sqlite3
import subprocess
import tarfile
import threading
import time

import pytest

from harness import packages, until, wait_leader
from harness.mount import Mount, Program, SqlError

pytestmark = [pytest.mark.fuse, pytest.mark.needs("rsync")]
numbers = itertools.count()

TABLE = "CREATE TABLE t AS WITH s(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM s LIMIT 100) SELECT 1 AS n, zeroblob(900) AS b FROM s"
SUM, DOUBLE = "SELECT sum(n) FROM t", "INSERT INTO t SELECT * FROM t"
tools = pytest.mark.parametrize("tool", ["cp -a", "mv", "rsync -a"])


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.start()


@pytest.fixture(scope="module")
def mount(shared_cluster, node):
    return Mount(shared_cluster, [node], flags=["--allow-drop", "--local", "*.kept"]).start()


@pytest.fixture(scope="module")
def second(shared_cluster, node):
    return Mount(shared_cluster, [node], "second").start()


class Folder:
    """A new directory in the mount, which scripts know as $M. They run in the local directory `here`."""

    def __init__(self, node, mount, here):
        self.node, self.mount, self.here, self.name = node, mount, here, f"f{next(numbers)}"
        self.path, self.logged = mount.path / self.name, len(mount.log())
        self.path.mkdir()

    def sh(self, script, fails=False):
        done = subprocess.run(["sh", "-ec", f"M={self.path}; {script}"], cwd=self.here, capture_output=True, text=True, check=False, timeout=120)
        assert bool(done.returncode) == fails, done.stderr + self.log()
        return done.stdout + done.stderr

    def python(self, code, fails=False):
        return self.sh(f"{packages.DEBIAN_PYTHON} -S -c \"import os, shutil, sqlite3, threading; M = '$M'; {code}\"", fails)

    def log(self):
        return self.mount.log()[self.logged:]

    def databases(self):
        listed = self.node.request("GET", f"/databases?match={self.name}-*").json()["databases"]
        return {d["path"].partition("/")[2]: d["name"] for d in listed}

    def trash(self):
        return [d for d in self.node.request("GET", "/trash").json()["databases"] if d["name"].startswith(f"{self.name}-")]

    def undelete(self, entry):
        """Brings a database back under a name of its own, and returns its sum."""
        name = f"undeleted{entry['id']}"
        assert self.node.request("POST", "/trash", {"id": entry["id"], "name": name}).status == 200
        return self.node.request("POST", f"/databases/{name}/db/query", [SUM]).rows()

    def http(self, sql, file="a.db"):
        return self.node.request("POST", f"/databases/{self.databases()[file]}/db/request", [sql], timeout_s=60).rows()


@pytest.fixture
def folder(node, mount, tmp_path):
    return Folder(node, mount, tmp_path)


@pytest.fixture
def strict(node, second, tmp_path):
    """Without --allow-drop."""
    return Folder(node, second, tmp_path)


def run(path, *statements):
    with contextlib.closing(sqlite3.connect(path, timeout=60, isolation_level=None)) as db:
        return [[list(row) for row in db.execute(sql)] for sql in statements][-1]


def crash(path, *statements):
    with contextlib.closing(Program(path)) as sql:
        sql(*statements)
        sql.process.kill()


def restic():
    return f"RESTIC_PASSWORD=p {packages.debian('restic', ['restic'])}/usr/bin/restic --no-cache -r repository"


# ---- copies


@pytest.mark.parametrize("script", ["cp -a a.db $M", "mv a.db $M", "rsync -a a.db $M; rsync -a a.db $M",
                                    "rsync -a --inplace --preallocate a.db $M",
                                    "tar -c a.db | tar -xC $M"])
def test_copy_is_imported(strict, script):
    run(strict.here / "a.db", TABLE)
    strict.sh(f"chmod 640 a.db; touch -d @86400 a.db; {script}")
    assert strict.http(SUM, "a.db") == [[100]]
    assert (list(strict.databases()), strict.log().count("was imported")) == (["a.db"], 1)
    assert strict.sh("ls -A $M; stat -c '%a %Y' $M/a.db").split() == ["a.db", "640", "86400"]
    assert run(strict.path / "a.db", DOUBLE, SUM) == strict.http(SUM, "a.db") == [[200]]
    strict.sh("mv $M/a.db $M/b.db", fails=True)


@pytest.mark.parametrize("script", ["cp a.data* $M", "mv a.data* $M", "mv a.data-wal a.data $M", "rsync -a a.data $M", "cat a.data > $M/a.db.old",
                                    "dd bs=5 count=9 if=a.data of=$M/a.data"])
def test_copy_to_an_undeclared_path_is_refused(strict, script):
    crash(strict.here / "a.data", *CRASHES["wal"])
    (strict.here / "a.data-shm").unlink()
    strict.sh(script, fails=True)
    assert (os.listdir(strict.path), strict.databases()) == ([], {})
    assert "would stay on this host" in strict.log()
    assert run(strict.here / "a.data", SUM) == [[100]]


def test_copy_to_a_path_of_the_option_is_imported(cluster, node, tmp_path):
    run(tmp_path / "a.data", TABLE)
    mount = Mount(cluster, [node], flags=["--db", "a.data=named", "--local", "*.tmp"]).start()
    shutil.move(tmp_path / "a.data", mount.path / "a.tmp")
    os.rename(mount.path / "a.tmp", mount.path / "a.data")
    assert node.request("POST", "/databases/named/db/query", [SUM]).rows() == [[100]]


def test_header_that_is_written_in_pieces_is_imported(strict):
    run(strict.here / "a.db", TABLE)
    strict.sh("head -c 7 a.db > $M/a.db; tail -c +8 a.db >> $M/a.db")
    assert strict.http(SUM) == [[100]]


def test_file_does_not_leave_the_local_paths_unreplicated(cluster, node):
    mount = Mount(cluster, [node], flags=["--local", "kept*/*"]).start()
    (mount.path / "kept/below").mkdir(parents=True)
    run(mount.path / "kept/below/a.db", TABLE)
    for change, source, target in (os.rename, "kept", "moved"), (os.rename, "kept/below/a.db", "a.data"), (os.link, "kept/below/a.db", "a.data"):
        with pytest.raises(PermissionError):
            change(mount.path / source, mount.path / target)
    os.rename(mount.path / "kept", mount.path / "kept2")
    assert run(mount.path / "kept2/below/a.db", SUM) == [[100]]


def test_temporary_directory_needs_the_option_to_rename(folder, strict):
    run(folder.here / "a.db", TABLE)
    strict.sh("rsync -a --delay-updates a.db $M", fails=True)
    assert "only with --allow-drop" in strict.log()
    folder.sh("rsync -a --delay-updates a.db $M")
    assert (list(folder.databases()), folder.http(SUM)) == (["a.db"], [[100]])


def test_use_of_sqlite_does_not_change_what_a_copy_does(folder):
    run(folder.here / "b", "PRAGMA page_size=1024", TABLE)
    folder.python("db = sqlite3.connect(M + '/a.db', timeout=60); db.execute('CREATE TABLE t(n)'); db.close(); "
                  "shutil.copy('b', M + '/upload.kept'); shutil.copy('b', M + '/b.db')")
    folder.sh("cmp b $M/upload.kept")
    assert sorted(folder.databases()) == ["a.db", "b.db"]


@tools
def test_other_files_keep_their_bytes(folder, tool):
    run(folder.here / "a", TABLE)
    files = {"a.kept": (folder.here / "a").read_bytes(), "a.gpg": random.Random(1).randbytes(4096), "my-journal": b"text", "short": b"SQL"}
    for name, content in files.items():
        (folder.here / name).write_bytes(content)
    folder.sh(f"{tool} {' '.join(files)} $M")
    folder.sh(f"{tool} a $M/a.db-journal", fails=True)
    assert ({p.name: p.read_bytes() for p in folder.path.iterdir()}, folder.databases()) == (files, {})


def test_start_imports_by_content_and_only_with_the_option(cluster, node):
    mount = Mount(cluster, [node])
    (mount.path / "start").mkdir()
    for name in ("start/a.sqlite", "start.data"):
        run(mount.path / name, TABLE)
        done = subprocess.run([*mount.command(), "--", "true"], capture_output=True, text=True, check=False, timeout=60)
        assert (done.returncode, "add --import" in done.stderr) == (125, True), done.stderr
    assert node.request("GET", "/databases?match=start*").json()["databases"] == []
    Mount(cluster, [node], flags=["--import"]).start()
    assert len(node.request("GET", "/databases?match=start*").json()["databases"]) == 2
    assert run(mount.path / "start.data", SUM) == [[100]]


@pytest.mark.parametrize("fails", [False, True])
def test_import_by_rename_does_not_block_its_directory(folder, node, fails):
    run(folder.here / "a", TABLE)
    content = (folder.here / "a").read_bytes()
    (folder.path / "a.kept").write_bytes(BAD["integrity_check"](content) if fails else content)
    os.symlink("former", folder.path / "b.db")
    with contextlib.ExitStack() as stack:
        node.pause()
        stack.callback(node.resume)
        move = subprocess.Popen(["mv", "a.kept", "b.db"], cwd=folder.path)
        until(lambda: f"/{folder.name}/a.kept" in folder.sh(f"ls -l /proc/{folder.mount.process.pid}/fd || true"), "the import")
        folder.sh("mv $M/b.db $M/former.kept")
        assert move.poll() is None
    assert move.wait(60) == fails
    assert os.readlink(folder.path / "former.kept") == "former"
    assert (min(os.listdir(folder.path)), list(folder.databases())) == (("a.kept", []) if fails else ("b.db", ["b.db"]))


BAD = {"incomplete": lambda b: b[:-4096], "encrypted": lambda b: random.Random(1).randbytes(len(b)),
       "checksum VFS": lambda b: b[:20] + b"\x08" + b[21:], "integrity_check": lambda b: b[:8192] + bytes(4096) + b[12288:],
       "UTF-16": lambda b: b[:59] + b"\x02" + b[60:]}


@tools
@pytest.mark.parametrize("reason", BAD)
def test_bad_file_leaves_nothing(folder, tool, reason):
    source = folder.here / "a.db"
    run(source, TABLE)
    source.write_bytes(BAD[reason](source.read_bytes()))
    error = "Operation not permitted" if tool == "rsync -a" else "Invalid argument"  # rsync imports by a rename
    assert error in folder.sh(f"{tool} a.db $M", fails=True)
    assert reason in folder.log()
    assert (source.exists(), os.listdir(folder.path), folder.databases()) == (True, [], {})


@pytest.mark.parametrize("resize", ["ftruncate(fd, len(b))", "posix_fallocate(fd, 0, len(b))"])
def test_interrupted_copy_into_preallocated_space(folder, resize):
    """No check of SQLite notices that the end of a blob is missing."""
    run(folder.here / "a", "CREATE TABLE t AS SELECT randomblob(20000)")
    script = f"b = open('a', 'rb').read(); fd = os.open(M + '/%s', os.O_WRONLY | os.O_CREAT); os.{resize}; os.pwrite(fd, %s); os.close(fd)"
    assert "Invalid argument" in folder.python(script % ("a.db", "b[:-4096], 0"), fails=True)
    assert (os.listdir(folder.path), folder.databases()) == ([], {})
    assert "move the file here with mv" in folder.log()
    folder.python(script % ("a.db", "b[4096:-4096], 4096"))  # nothing shows yet that this is a SQLite file
    folder.sh("dd if=a of=$M/a.db bs=4096 count=1 conv=notrunc", fails=True)
    assert (os.listdir(folder.path), folder.databases()) == ([], {})
    folder.python(script % ("a.db", "b, 0"))
    folder.python(script % ("b.kept", "b[:-4096], 0"))
    if os.geteuid() == 0:  # the kernel then forgets the file
        folder.sh("mount --internal-only --options-mode=ignore -o remount,nosuid,nodev $(dirname $M)")
    folder.sh("mv $M/b.kept $M/a.db", fails=True)
    assert (folder.http("SELECT count(*) FROM t"), folder.trash()) == ([[1]], [])


def test_copy_into_space_of_unknown_origin_must_fill_it(cluster, node, tmp_path):
    """The mount knows as little of a file that the kernel has forgotten."""
    folder = Folder(node, Mount(cluster, [node]).start(), tmp_path)
    run(tmp_path / "a", "CREATE TABLE t AS SELECT randomblob(20000)")
    folder.sh("truncate -r a $M/a.db")
    folder.mount.terminate()
    folder.mount.start()
    folder.sh("dd if=a of=$M/a.db bs=20480 count=1 conv=notrunc", fails=True)
    assert (os.listdir(folder.path), folder.databases()) == (["a.db"], {})
    folder.sh("dd if=a of=$M/a.db bs=4096 skip=5 seek=5 conv=notrunc")
    assert folder.http("SELECT count(*) FROM t") == [[1]]


def test_reserved_space_loses_no_copy(folder):
    run(folder.here / "a.db", TABLE, "CREATE TABLE z AS SELECT zeroblob(90000)")
    folder.sh("rsync -aS --inplace --preallocate --remove-source-files a.db $M/sparse.db || true")
    assert (folder.here / "a.db").exists() or folder.databases()
    run(folder.here / "b.db", TABLE)
    folder.sh("fallocate -l 1M $M/b.db; dd if=b.db of=$M/b.db bs=64k conv=notrunc", fails=True)
    assert "b.db" not in [*os.listdir(folder.path), *folder.databases()]


def test_wal_with_unwritten_space_is_refused(folder):
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("truncate -r a.db-wal $M/a.db-wal; dd if=a.db-wal of=$M/a.db-wal bs=8192 count=1 conv=notrunc", fails=True)
    assert os.listdir(folder.path) == []


@pytest.mark.slow
def test_restic_needs_a_second_step(strict):
    run(strict.here / "a.db", TABLE, "CREATE TABLE large AS SELECT randomblob(20000000)")
    strict.sh(f"{restic()} init; {restic()} backup a.db")
    strict.sh(f"{restic()} restore latest -t $M", fails=True)
    assert (os.listdir(strict.path), strict.databases()) == ([], {})
    strict.sh(f"{restic()} restore latest -t restored; mv restored/a.db $M")
    assert strict.http(SUM) == [[100]]


def test_refused_copy_can_be_completed_while_it_is_open(folder):
    run(folder.here / "a", TABLE)
    content = (folder.here / "a").read_bytes()
    with open(folder.path / "a.db", "wb", buffering=0) as f, concurrent.futures.ThreadPoolExecutor() as pool:
        f.write(content[:4096])
        assert isinstance(pool.submit(os.close, os.dup(f.fileno())).exception(), OSError)
        f.write(content[4096:])
    assert folder.http(SUM) == [[100]]


def test_earlier_file_that_was_refused_can_get_a_declared_name(folder):
    run(folder.here / "a", TABLE)
    folder.sh("echo text > $M/a.data; dd if=a of=$M/a.data bs=1M conv=notrunc", fails=True)
    folder.sh("mv $M/a.data $M/a.db")
    assert folder.http(SUM) == [[100]]


def test_early_wal_can_be_overwritten(folder):
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("head -c 8192 a.db-wal > $M/a.db-wal; cp a.db-wal a.db $M")
    assert folder.http(SUM) == [[100]]


CRASHES = {"wal": ["PRAGMA journal_mode=WAL", TABLE, "PRAGMA cache_size=2", "BEGIN", "UPDATE t SET n = 0"],
           "journal": [TABLE, "PRAGMA cache_size=2", "BEGIN", "UPDATE t SET n = 0"]}


@pytest.mark.parametrize("script, page", [("mv a.db* $M", 4096), ("rsync -a a.db* $M", 8192), ("cp a.db-* a.db $M", 1024),
                                          ("rsync -aS --inplace a.db* $M", 4096), ("cp a.db $M; cksum $M/a.db; cp a.db-* $M", 4096),
                                          ("for f in a.db*; do cp $f $M/part.kept; mv $M/part.kept $M/$f; done", 4096),
                                          ("cp a.db-* $M; cp -p a.db $M/part.kept; mv $M/part.kept $M/a.db", 4096)])
@pytest.mark.parametrize("kind", CRASHES)
def test_wal_or_hot_journal_is_applied(folder, script, page, kind):
    crash(folder.here / "a.db", f"PRAGMA page_size={page}", *CRASHES[kind])
    folder.sh(script)
    assert folder.http(SUM) == [[100]]
    assert sorted(os.listdir(folder.path)) == ["a.db", "a.db.imported"]
    assert run(folder.path / "a.db", SUM) == [[100]]
    assert run(folder.path / "a.db", DOUBLE, SUM) == [[200]]


def test_refused_file_is_not_separated_from_its_journal(folder):
    crash(folder.here / "a.db", TABLE, "CREATE INDEX i ON t(n)", *CRASHES["journal"][1:])
    folder.sh("mv a.db a.db-journal $M", fails=True)
    assert (os.listdir(folder.path), folder.databases()) == ([], {})
    assert run(folder.here / "a.db", SUM) == [[100]]


def test_refusal_of_a_file_outlasts_any_number_of_others(folder):
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("head -c 16 a.db > part; for name in a $(seq 260); do cp part $M/$name.db || true; done")
    folder.sh("mv a.db-wal $M", fails=True)
    folder.sh("mv a.db a.db-wal $M")
    assert folder.http(SUM) == [[100]]
    folder.sh("rm $M/a.db")
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("mv a.db-wal a.db $M")


def test_wal_of_a_refused_file_needs_a_decision(folder):
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("mv a.db-wal $M; head -c 16 a.db > part; cp part $M/a.db", fails=True)
    folder.sh("mv a.db $M", fails=True)
    folder.sh("mv $M/a.db-wal.refused $M/a.db-wal; mv a.db $M")
    assert folder.http(SUM) == [[100]]


@pytest.mark.parametrize("script", ["cp outdated $M/a.db-wal; mv a.db $M", "mv a.db $M; cp outdated $M/a.db-wal"])
def test_outdated_wal_leaves_the_original(folder, script):
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("cp a.db-wal outdated; echo earlier > $M/a.db.imported")
    run(folder.here / "a.db", DOUBLE)
    folder.sh(f"{script}; cp $M/a.db.2.imported a.db")
    assert (run(folder.here / "a.db", SUM), folder.sh("cat $M/a.db.imported")) == ([[200]], "earlier\n")
    assert "its original is kept as" in folder.log()


@pytest.mark.root
def test_full_disk_leaves_no_truncated_original(cluster, node, tmp_path):
    parent = pathlib.Path(cluster.root, "small")
    parent.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "none", parent], check=True)
    cluster.callback(subprocess.run, ["umount", "-l", parent], check=True)
    folder = Folder(node, Mount(cluster, [node], "small/mount", ["--state", tmp_path / "state"]).start(), tmp_path)
    run(folder.here / "a.db", "CREATE TABLE large AS SELECT randomblob(2500000)")
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("cp a.db $M")
    folder.sh("cp a.db-wal $M", fails=True)
    assert "the original cannot be kept" in folder.log()
    assert os.listdir(folder.path) == ["a.db"]
    folder.sh(f"mount -o remount,size=16m {parent}; cp a.db-wal $M")
    assert folder.http(SUM) == [[100]]


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_early_wal_of_another_user_is_not_applied(folder):
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("cp a.db-wal $M; chown 65534 $M/a.db-wal; cp a.db $M", fails=True)
    assert "different users" in folder.log()


@pytest.mark.parametrize("renames", [False, True])
def test_wal_that_arrives_during_the_import_is_applied(folder, node, renames):
    crash(folder.here / "a.db", *CRASHES["wal"])
    main, wal = (os.open(folder.path / name, os.O_WRONLY | os.O_CREAT) for name in ("a.db", "part" if renames else "a.db-wal"))
    os.write(main, (folder.here / "a.db").read_bytes())
    os.write(wal, (folder.here / "a.db-wal").read_bytes())

    def main_descriptors():
        return sum(os.readlink(link).endswith(f"/{folder.name}/a.db") for link in pathlib.Path(f"/proc/{folder.mount.process.pid}/fd").iterdir())

    def wal_finish():
        os.close(wal)
        if renames:
            os.rename(folder.path / "part", folder.path / "a.db-wal")

    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        node.pause()
        stack.callback(node.resume)
        before, steps = main_descriptors(), [pool.submit(os.close, main)]
        until(lambda: main_descriptors() > before, "the import", ignore=[OSError])
        steps.append(pool.submit(wal_finish))
        concurrent.futures.wait(steps, 0.4)
    assert [step.exception() for step in steps] == [None, None], folder.log()
    assert folder.http(SUM) == [[100]]


def test_wal_that_continues_after_a_close_is_not_ignored(folder):
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("cp a.db $M; (head -c 32 a.db-wal; tail -c +33 a.db-wal) > $M/a.db-wal", fails=True)
    assert "a.db.imported" in folder.log()


def test_wal_does_not_hide_a_truncated_file(folder):
    run(folder.here / "a.db", "PRAGMA journal_mode=WAL", TABLE, "CREATE TABLE b AS SELECT randomblob(20000)")
    crash(folder.here / "a.db", "PRAGMA secure_delete=OFF", "BEGIN", DOUBLE, DOUBLE, "DELETE FROM t WHERE rowid > 150", "COMMIT")
    folder.sh("head -c -4096 a.db > part; cp a.db-wal $M; cp -p part $M/a.db", fails=True)
    assert "pages are missing" in folder.log()
    folder.sh("rm $M/a.db-wal.refused; cp a.db-wal a.db $M")
    assert folder.http(SUM) == [[150]]


def test_name_of_an_applied_wal_can_be_used_again(folder):
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("cp a.db-wal $M/part.kept; stat $M/part.kept; mv $M/part.kept $M/a.db-wal; cp -p a.db $M; rm $M/a.db; cat a.db-wal > $M/a.db-wal; cp -p a.db $M")
    assert folder.http(SUM) == [[100]]


def test_refusal_removes_no_earlier_file(folder):
    run(folder.here / "a", TABLE)
    folder.sh("seq 1000 > text; mv text $M/text; ln $M/text $M/a.db; dd if=a of=$M/a.db bs=100 count=1 conv=notrunc", fails=True)
    assert (folder.path / "a.db").read_bytes().endswith(b"1000\n")


def test_late_wal_replaces_no_other_database(folder, node):
    crash(folder.here / "a.db", *CRASHES["wal"])
    run(folder.path / "b.db", TABLE, DOUBLE)
    folder.sh("cp a.db $M")
    names = folder.databases()
    assert node.request("DELETE", f"/databases/{names['a.db']}").status == 200
    assert node.request("PATCH", f"/databases/{names['b.db']}?path={folder.name}/a.db", {"name": names["a.db"]}).status == 200
    folder.sh("cp a.db-wal $M", fails=True)
    assert folder.http(SUM) == [[200]]


def test_move_out_leaves_a_later_commit_in_the_trash(folder):
    run(folder.path / "a.db", TABLE)
    folder.sh("cp $M/a.db .")
    folder.http(DOUBLE)
    folder.sh("rm $M/a.db")
    assert (run(folder.here / "a.db", SUM), folder.databases()) == ([[100]], {})
    assert [folder.undelete(entry) for entry in folder.trash()] == [[[200]]]


def relay_start(cluster, node, marker, overtake):
    """Starts a proxy that calls overtake() before it passes on a request with the marker. Returns its URL."""
    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", node.http)) as server:
                other = {server: self.request, self.request: server}
                while data := (source := select.select(list(other), [], [])[0][0]).recv(65536):
                    if source is not server and marker in data:
                        overtake()
                    other[source].sendall(data)

    relay = cluster.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay))
    threading.Thread(target=relay.serve_forever, args=(0.05,)).start()
    cluster.callback(relay.shutdown)
    return f"http://127.0.0.1:{relay.server_address[1]}"


@pytest.mark.parametrize("marker", [b"maintenance=off", b"/db/load"])
def test_import_option_spares_a_commit_that_overtakes_it(cluster, marker):
    node = cluster.start()
    url = relay_start(cluster, node, marker, lambda: node.request("POST", "/db/execute", [TABLE, DOUBLE]))
    mount = Mount(cluster, url, flags=["--import", "--", "true"])
    run(mount.path / "default.db", TABLE)
    status = mount.launch().process.wait(60)
    assert (node.rows(SUM), status) == ([[200]], 125), mount.log()
    assert run(mount.path / "default.db", SUM) == [[100]]


REPLACEMENTS = ["cp a.db $M", "mv a.db $M", "tar -c a.db | tar -xC $M", "cp --remove-destination a.db $M", "install a.db $M", "rsync -I a.db $M",
                "gzip <a.db >$M/a.db.gz; gunzip -f $M/a.db.gz", "rm $M/a.db; cat a.db > $M/a.db"]


@pytest.mark.parametrize("script", REPLACEMENTS)
def test_replaced_database_is_in_the_trash(folder, script):
    run(folder.path / "a.db", TABLE, DOUBLE)
    run(folder.here / "a.db", TABLE)
    folder.sh(script)
    assert folder.http(SUM) == run(folder.path / "a.db", SUM) == [[100]]
    assert [folder.undelete(entry) for entry in folder.trash()] == [[[200]]]


@pytest.mark.parametrize("script", REPLACEMENTS)
def test_truncated_backup_loses_no_database(folder, script):
    run(folder.path / "a.db", TABLE, DOUBLE)
    run(folder.here / "a.db", TABLE)
    folder.sh(f"truncate -s -4096 a.db; {script}", fails=True)
    for entry in folder.trash():
        assert folder.node.request("POST", "/trash", {"id": entry["id"]}).status == 200
    until(lambda: "a.db" in os.listdir(folder.path), "the mount shows the database")
    assert folder.http(SUM) == run(folder.path / "a.db", SUM) == [[200]]


@pytest.mark.parametrize("script", REPLACEMENTS)
def test_replacement_needs_the_option(strict, script):
    run(strict.path / "a.db", TABLE, DOUBLE)
    run(strict.here / "a.db", TABLE)
    strict.sh(script, fails=True)
    assert (strict.http(SUM), strict.trash()) == ([[200]], [])


@pytest.mark.root
def test_oldest_database_leaves_the_trash_when_space_is_short(cluster):
    def trash():
        return [d["name"] for d in node.request("GET", "/trash").json()["databases"]]

    node = cluster.node("1")
    os.makedirs(node.folder, exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m,mode=700", "none", node.folder], check=True)
    cluster.callback(subprocess.run, ["umount", "-l", node.folder], check=True)
    node.start().wait_ready()
    for name in ("older", "newer"):
        assert node.request("PUT", f"/databases/{name}").status == 201
        assert node.request("PATCH", f"/databases/{name}", {"trash": True}).status == 200
    assert trash() == ["older", "newer"]
    with open(os.path.join(node.folder, "filler"), "wb") as f:
        os.posix_fallocate(f.fileno(), 0, shutil.disk_usage(node.folder).free - (10 << 20))
    until(lambda: trash() == ["newer"], "the eviction")
    assert "dropping the database older from the trash, because little disk space is left" in node.log()


def test_only_an_operator_reads_the_trash(cluster, tmp_path):
    users = [{"username": "*", "perms": ["ready"]}, {"username": "operator", "password": "p", "perms": ["all"]},
             {"username": "tenant", "password": "p", "databases": {"*": ["all", "databases"]}}]
    node = cluster.node("1", flags=cluster.credentials("users.json", *users)).start()
    node.wait_ready()
    mount = Mount(cluster, [node], flags=["--allow-drop", "--user", "tenant:p"]).start()
    run(mount.path / "a.db", TABLE)
    (mount.path / "a.db").unlink()

    def shell(user, line):
        done = subprocess.run([mount.binary, "-p", str(node.http), "-u", f"{user}:p"], input=line, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    [entry] = node.request("GET", "/trash", user="operator:p").json()["databases"]
    assert node.request("GET", "/trash", user="tenant:p").status in (401, 403)
    assert node.request("POST", "/trash", {"id": entry["id"]}, user="tenant:p").status in (401, 403)
    assert node.request("POST", f"/databases/trash-{entry['id']}/db/query", [SUM], user="operator:p").status == 404
    assert node.request("GET", f"/databases/trash-{entry['id']}/db/statements", user="tenant:p").status in (401, 403)
    assert node.request("PUT", "/databases/copy", {"from": f"trash-{entry['id']}", "at": "1"}, user="tenant:p").status in (401, 403)
    assert "reserved" in node.request("PUT", "/databases/trash-99", user="operator:p").text
    assert entry["removed"] in shell("operator", ".database trash")
    shell("operator", f".database undelete {entry['id']}")
    until(lambda: "a.db" in os.listdir(mount.path), "the mount shows the database")
    assert run(mount.path / "a.db", SUM) == [[100]]
    assert node.request("DELETE", "/databases/a", user="tenant:p").status == 200
    assert node.request("GET", "/trash", user="operator:p").json()["databases"] == []


def test_consumer_notices_that_another_database_has_taken_the_name(cluster):
    def changes(query=""):
        return node.request("GET", f"/databases/a/db/changes?nofollow&{query}")

    node = cluster.start(flags=["-cdc-config", "stream"])
    for _ in range(2):
        assert node.request("PUT", "/databases/a").status == 201
        index = node.request("POST", "/databases/a/db/execute?raft_index", [TABLE]).json()["raft_index"]
        position = f"after={index}&cluster={changes().headers['X-Rqlite-Cluster']}"
        assert changes(position).status == 200
        assert node.request("PATCH", "/databases/a", {"trash": True}).status == 200
    assert node.request("POST", "/trash", {"id": node.request("GET", "/trash").json()["databases"][0]["id"]}).status == 200
    assert changes(position).status == 409


def test_empty_default_is_restored_through_a_follower(cluster, tmp_path):
    nodes = cluster.three()
    mount = Mount(cluster, [next(node for node in nodes if node is not wait_leader(nodes))]).start()
    subprocess.run(f"tar -C {mount.path} -cf b.tar default.db && tar -C {mount.path} -xf b.tar", shell=True, cwd=tmp_path, check=True)


def test_link_leaves_no_local_database_at_a_declared_path(folder):
    run(folder.here / "a.db", TABLE)
    folder.sh("cp a.db $M/a.kept; ln $M/a.kept $M/a.sqlite", fails=True)
    assert os.listdir(folder.path) == ["a.kept"]


def test_compressor_drops_the_database_that_it_has_read(folder):
    run(folder.path / "a.db", TABLE)
    folder.sh("gzip $M/a.db")
    assert folder.databases() == {}
    folder.sh("gunzip $M/a.db.gz")
    assert folder.http(SUM) == [[100]]


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_other_user_gets_no_database(cluster, node, folder):
    def as_nobody(code):
        script = f"import fcntl, os; os.setuid(65534); {code}"
        return subprocess.run([packages.DEBIAN_PYTHON, "-S", "-c", script], cwd=shared.path, capture_output=True, text=True, check=False)

    run(folder.path / "a.db", TABLE)
    shared = Mount(cluster, [node], flags=["--allow-other"]).start()
    shared.path.chmod(0o1777)
    text, forged = "This file is a placeholder." + " " * 100, f"{folder.databases()['a.db']}.db"
    assert as_nobody(f"os.write(os.open('{forged}', os.O_RDWR | os.O_CREAT), b'{text}')").returncode == 0
    os.listdir(shared.path)
    assert (shared.path / forged).read_bytes() == text.encode()
    (shared.path / "log").touch()
    (shared.path / "log").chmod(0o644)
    assert "not permitted" in as_nobody("fcntl.lockf(open('log'), fcntl.LOCK_SH, 1, 1 << 30)").stderr


def test_local_files_at_the_paths_of_a_database(cluster, node, folder):
    other = Mount(cluster, [node])
    there = other.path / folder.name
    there.mkdir()
    for path in (folder.path, there):
        run(path / "my", TABLE)
    other.launch().exits_with(125, "if another host has imported it, move it away")
    (there / "my").unlink()
    (there / "my-journal").write_text("text")
    other.start()
    assert run(there / "my", SUM) == [[100]]
    assert (there / "my-journal.local").read_text() == "text"


@pytest.mark.slow
def test_standby_with_a_current_replica_has_a_recent_time(cluster):
    node, flags = cluster.start(), ["--single", "app", "--", "sh", "-c", "echo running; exec sleep 600"]
    active = Mount(cluster, [node], "active", flags).start()
    until(lambda: "running\n" in active.log(), active.tail)
    standby, began = Mount(cluster, [node], "standby", flags).start(), time.time()
    node.execute(TABLE)
    until(lambda: run(standby.path / "default.db", SUM), "the replica", ignore=[sqlite3.Error])
    standby.terminate()
    standby.start()
    time.sleep(2)  # it opens the replica by itself
    assert (standby.path / "default.db").stat().st_mtime >= began - 1


def test_late_wal_replaces_no_write(folder):
    crash(folder.here / "a.db", *CRASHES["wal"])
    folder.sh("mv a.db $M")
    folder.http("CREATE TABLE later AS SELECT 7")
    folder.sh("mv a.db-wal $M", fails=True)
    assert folder.http("SELECT * FROM later") == [[7]]
    until(lambda: "another client has changed the database" in folder.mount.log(), folder.mount.tail)
    folder.sh("mv $M/a.db.imported a.db")
    assert run(folder.here / "a.db", SUM) == [[100]]


@pytest.mark.parametrize("tool", ["cp", "rsync -I"])
def test_wal_of_another_file_is_refused(strict, tool):
    run(strict.here / "first", TABLE, DOUBLE)
    crash(strict.here / "a.db", *CRASHES["wal"])
    strict.sh(f"cp first $M/a.db; {tool} a.db a.db-wal $M", fails=True)
    assert strict.http(SUM) == [[200]]


def test_standby_changes_nothing(cluster, node, folder):
    flags = ["--allow-drop", "--single", "app", "--", "sh", "-c", "echo running; exec sleep 600"]
    active = Mount(cluster, [node], "active", flags).start()
    until(lambda: "running\n" in active.log(), active.tail)
    standby = Mount(cluster, [node], "standby", flags).start()
    run(folder.here / "a.db", TABLE)
    folder.sh(f"cp a.db {active.path}/fenced.db")
    crash(folder.here / "early.db", *CRASHES["wal"])
    for script in (f"mv {folder.here}/a.db .", f"mv {folder.here}/early.db-wal .", "rm fenced.db", "mv fenced.db a.db"):
        assert "not permitted" in folder.sh(f"cd {standby.path}; {script}", fails=True)
    folder.sh(f"test -e a.db; rm {active.path}/fenced.db")


def test_import_option_needs_no_permission_for_the_status(cluster):
    users = [{"username": "*", "perms": ["ready"]}, {"username": "tenant", "password": "p", "databases": {"a": ["all", "databases"]}}]
    node = cluster.node("1", flags=cluster.credentials("users.json", *users)).start()
    node.wait_ready()
    mount = Mount(cluster, [node], flags=["--import", "--user", "tenant:p"])
    run(mount.path / "a.db", TABLE)
    assert run(mount.start().path / "a.db", SUM) == [[100]]
    assert "refused user" not in node.log()


def test_permissions_and_failures(cluster, tmp_path):
    users = cluster.credentials("users.json", {"username": "*", "perms": ["all"]})
    limited = {"username": "*", "perms": ["ready", "status"], "databases": {"*": ["all"], "f*": ["databases"]}}
    node = cluster.node("1", flags=users).start()
    node.wait_ready()
    assert node.request("PUT", "/databases/kept").status == 201
    node.kill()
    cluster.credentials("users.json", limited)
    node.start().wait_ready()
    mount = Mount(cluster, [node], flags=["--allow-drop", "--timeout", "1s"]).start()
    folder = Folder(node, mount, tmp_path)
    run(tmp_path / "a.db", TABLE, "CREATE TABLE large AS SELECT zeroblob(8000000)")
    for script in ("rm $M/../kept.db", "mv a.db $M/.."):
        assert "not permitted" in folder.sh(script, fails=True), folder.log()
    assert "denies access to the database a;" in folder.log()
    assert sorted(os.listdir(mount.path)) == ["default.db", folder.name, "kept.db"]
    for victim in (mount, node):
        with pytest.raises(OSError, match="not connected|Input/output|abort"), open(folder.path / "a.db", "wb", buffering=0) as f:  # noqa: PT012
            f.write((tmp_path / "a.db").read_bytes())
            victim.kill()
        victim.start()
        node.wait_ready()
        assert (os.listdir(folder.path), folder.databases()) == ([], {})


@pytest.mark.parametrize("reason", ["encrypted", "checksum VFS", "was not imported"])
def test_import_option_refuses_a_bad_file(cluster, node, reason):
    mount = Mount(cluster, [node], flags=["--import"])
    file = mount.path / "below/bad.db"
    file.parent.mkdir()
    run(file, TABLE)
    file.write_bytes(BAD.get(reason, BAD["integrity_check"])(file.read_bytes()))
    mount.launch().exits_with(125, reason)
    done = subprocess.run([mount.binary, "run", "--import", "--dir", f"{file.parent}={mount.urls}"], capture_output=True, text=True, check=False)
    assert (done.returncode, reason in done.stderr) == (125, True)
    assert node.request("GET", "/databases?match=below*").json()["databases"] == []


# ---- programs that need an empty file, or another format


@pytest.mark.needs("sqlite3")
@pytest.mark.parametrize("sqlite", ["system", "apsw"])
def test_vacuum_into_needs_a_local_target(folder, sqlite):
    with contextlib.closing(Program(folder.path / "a.db", sqlite)) as sql:
        sql(TABLE)
        with pytest.raises(SqlError, match="already exists"):
            sql(f"VACUUM INTO '{folder.path}/saved.db'")
        sql(f"VACUUM INTO '{folder.path}/a.kept'")
    until(lambda: "Instead of VACUUM INTO, use .backup" in folder.log(), folder.log)
    assert folder.http("SELECT count(*) FROM sqlite_schema", "saved.db") == [[0]]
    folder.sh("sqlite3 $M/a.db '.timeout 60000' \".backup $M/saved.db\"; mv $M/a.kept $M/moved.db")
    assert folder.http(SUM, "saved.db") == folder.http(SUM, "moved.db") == [[100]]


def test_new_database_stays_after_the_calls_of_a_vacuum_into(folder):
    script = ("db = sqlite3.connect(M + '/a.db', timeout=60); fd = os.open(M + '/a.db', os.O_RDWR); "
              "db.execute('SELECT * FROM sqlite_schema').fetchall(); print(os.fstat(fd).st_size); db.close()")
    assert folder.python(script) == "4096\n"
    until(lambda: "closed while it is empty" in folder.log(), folder.log)
    assert list(folder.databases()) == ["a.db"]


@pytest.mark.needs("sqlite3")
def test_checksums_cannot_be_switched_on(folder):
    run(folder.path / "a.db", TABLE)
    folder.sh("sqlite3 $M/a.db '.timeout 60000' '.filectrl reserve_bytes 8' VACUUM", fails=True)
    assert "checksum VFS" in folder.log()
    assert run(folder.path / "a.db", DOUBLE, SUM) == [[200]]


@pytest.mark.slow
def test_sqlcipher_is_refused(folder):
    root = packages.debian("sqlcipher", ["sqlcipher", "libsqlcipher0"])
    create = f"LD_LIBRARY_PATH=$(echo {root}/usr/lib/*-linux-*) {root}/usr/bin/sqlcipher %s \"PRAGMA key='k'; {TABLE}\""
    folder.sh(create % "$M/a.db", fails=True)
    folder.sh(create % "b.db")
    folder.sh("cp b.db $M", fails=True)
    assert "seems to be encrypted" in folder.log()
    assert "b.db" not in folder.databases()


# ---- names


def test_all_hosts_show_the_same_names(folder, second):
    files = ["Library.db", "library.db", "my.app.db", ".coverage", "000/cache.db", f"{'long' * 30}/Ä ö+%&.sqlite3"]
    for n, file in enumerate(files):
        (folder.path / file).parent.mkdir(exist_ok=True)
        run(folder.path / file, f"CREATE TABLE t AS SELECT {n} AS n")
    there = second.path / folder.name
    for n, file in enumerate(files):
        until((there / file).exists, file)
        assert run(there / file, SUM) == [[n]]
    assert {str(p.relative_to(there)) for p in there.rglob("*") if p.is_file()} == set(files) == set(folder.databases())
    assert not (second.path / f"{folder.databases()['Library.db']}.db").exists()
    folder.sh("mv $M/000 $M/001", fails=True)
    folder.sh(f"rm {there}/Library.db", fails=True)
    folder.sh("rm -r $M")
    assert folder.databases() == {}
    until(lambda: not os.listdir(there / "000"), "the other host")


def test_other_host_follows_a_creation_and_a_drop(cluster, node, folder):
    other = Mount(cluster, [node], flags=["--state", folder.here / "state"]).start()
    there = other.path / folder.name
    folder.sh(f"mkdir {there}; touch {there}/a.db {there}/b")
    for name in ("a.db", "b"):
        run(folder.path / name, TABLE)
    assert (there / "a.db").read_bytes().startswith(b"SQLite")
    os.listdir(other.path)
    assert (there / "b").read_bytes().startswith(b"SQLite")
    other.terminate()
    folder.sh("rm -r $M")
    assert list(folder.here.glob("state/*.pages"))
    os.listdir(other.start().path)
    until(lambda: not list(folder.here.glob("state/*.pages")), other.tail)


def test_hidden_database_is_reported_once(cluster, node, folder):
    other = Mount(cluster, [node]).start()
    folder.sh(f"mkdir -p $M/file {other.path}/{folder.name}/directory; touch {other.path}/{folder.name}/file")
    for name in ("file/a", "directory"):
        run(folder.path / name, TABLE)
    for _ in range(3):
        os.listdir(other.path)
    assert other.log().count("cannot be shown") == 2


def test_repeated_refusal_does_not_hide_another_reason(cluster, node, tmp_path):
    folder = Folder(node, Mount(cluster, [node]).start(), tmp_path)
    run(folder.path / "a.db", TABLE)
    for _ in range(100):
        with pytest.raises(PermissionError):
            os.truncate(folder.path / "a.db", 0)
    folder.sh("rm $M/a.db", fails=True)
    assert "only with --allow-drop" in folder.log()
    assert 10 <= folder.log().count("cannot be truncated") < 100


def test_drop_and_journal_mode_do_not_fill_the_log(strict):
    run(strict.path / "a.db", TABLE)
    for _ in range(3):
        run(strict.path / "a.db", "PRAGMA journal_mode=OFF", SUM)
    until(lambda: f"/{strict.name}/a.db" not in strict.sh(f"ls -l /proc/{strict.mount.process.pid}/fd || true"), "the release")
    assert strict.node.request("DELETE", f"/databases/{strict.databases()['a.db']}").status == 200
    until(lambda: not (strict.path / "a.db").exists(), strict.log)
    assert (strict.log().count("MEMORY and OFF"), "creates it" in strict.log()) == (1, False)


def test_stored_path_cannot_lead_elsewhere(folder, node, second):
    for path in ("../a", "/a", "a//b", "a/", "a%00", "%ff", "a" * 256):
        assert node.request("PUT", f"/databases/other?path={path}").status == 400
    assert node.request("PUT", "/databases/other?path=chosen.db").status == 201
    (second.path / folder.name).symlink_to(folder.here)
    run(folder.path / "a.db", TABLE)
    assert {"other.db", "chosen.db"} & set(os.listdir(second.path)) == {"other.db"}
    assert os.listdir(folder.here) == []


@pytest.mark.needs("sqlite3")
def test_rotation(folder):
    run(folder.path / "a.db", TABLE)
    for _ in range(2):
        folder.sh(f"cd $M; sqlite3 a.db '.timeout 60000' '{DOUBLE}' '.backup a-1.db'; rm -f a-2.db-wal a-2.db-shm a-2.db; mv a-1.db a-2.db")
        assert run(folder.path / "a-2.db", SUM) == folder.http(SUM)
    assert sorted(os.listdir(folder.path)) == sorted(folder.databases()) == ["a-2.db", "a.db"]
    with open(folder.path / "a.db", "rb"):
        assert "busy" in folder.sh("rm $M/a.db", fails=True)


def test_links_cost_no_descriptors(folder, mount):
    def held():
        return folder.sh(f"ls -l /proc/{mount.process.pid}/fd || true").count(f"/{folder.name}/")

    for i in range(50):  # as Git adds an object, and as Maildir does
        (folder.path / "new").write_text(str(i))
        os.link(folder.path / "new", folder.path / str(i))
        (folder.path / "other").touch()
        if i % 2:
            os.rename(folder.path / "other", folder.path / "new")
        os.unlink(folder.path / "new")
    until(lambda: held() == 0, held)
    assert [(folder.path / str(i)).read_text() for i in range(50)] == [str(i) for i in range(50)]


# ---- backups


def by_tarfile(folder):
    """It reads as many bytes as lstat has reported before the open."""
    with tarfile.open(folder.here / "tar", "w") as archive:
        archive.add(folder.path, ".")
    folder.sh("tar -xf tar -C saved")


def by_restic(folder):
    folder.sh(f"test -e repository || {restic()} init; {restic()} backup $M; {restic()} dump latest $M/a.db > saved/a.db")


@pytest.mark.parametrize("save", [
    lambda f: f.sh("tar -cf tar -C $M .; tar -xf tar -C saved"), lambda f: f.sh("rsync -a $M/ saved"), by_tarfile,
    pytest.param(by_restic, marks=pytest.mark.slow)], ids=["tar", "rsync", "tarfile", "restic"])
def test_idle_database_is_a_complete_file(folder, save):
    def saved():
        save(folder)
        return run(shutil.copy(folder.here / "saved/a.db", folder.here), SUM)

    (folder.here / "saved").mkdir()
    crash(folder.path / "a.db", TABLE)
    assert saved() == [[100]]
    with contextlib.closing(Program(folder.path / "a.db")) as sql:
        sql("UPDATE t SET n = 0 WHERE rowid = 1")
        assert saved() == [[99]]
        folder.http(DOUBLE)
        until(lambda: sql(SUM) == [[198]], "the replica")
        assert saved() == [[198]]


def test_touch_does_not_make_a_time_repeat(folder):
    path, times = folder.path / "a.db", set()
    run(path, TABLE)
    for _ in range(4):
        path.read_bytes()
        times.add(int(path.stat().st_mtime))
        os.utime(path)
        run(path, "UPDATE t SET n = n + 1")
    assert len(times) == 4


def test_backup_does_not_change_the_directory(folder):
    run(folder.here / "a.db", TABLE)
    times = "stat --cached=never -c %.9Z $M"
    before, after = folder.sh(f"cp a.db $M; {times}; sleep 0.02; tar -cf tar -C $M .; {times}").split()
    assert before == after


def test_restore_replaces_default_only_while_it_is_empty(strict, node):
    run(strict.here / "default.db", TABLE)
    run(strict.here / "empty", "VACUUM")
    strict.sh("cp /etc/passwd $M/../default.db", fails=True)
    for script in ("cp default.db $M/..", "rsync -I default.db $M/..", "tar -c default.db | tar -xC $M/.."):
        strict.sh(script)
        assert run(strict.path / "../default.db", DOUBLE, SUM) == [[200]]
        strict.sh(script, fails=True)
        assert node.rows(SUM) == [[200]]
        assert node.send("POST", "/db/load", (strict.here / "empty").read_bytes(), "application/octet-stream", 60).status == 200


def test_removed_default_returns_when_it_gets_content(cluster):
    node = cluster.start()
    mount = Mount(cluster, [node]).start()
    (mount.path / "default.db").unlink()
    time.sleep(2.5)  # a tool may take any time to create the new file
    assert os.listdir(mount.path) == []
    node.execute(TABLE)
    assert run(mount.path / "default.db", SUM) == [[100]]


@pytest.mark.slow
def test_backup_of_more_databases_than_descriptors_allow(cluster, node, tmp_path):
    folder = Folder(node, Mount(cluster, [node], wrapper=["prlimit", "--nofile=128"]).start(), tmp_path)
    run(tmp_path / "a", TABLE)
    folder.sh("for i in $(seq 40); do cp a $M/$i.db; done; tar -cf tar -C $M .")
    assert run(folder.path / "1.db", DOUBLE, SUM) == [[200]]


def test_closed_replica_has_the_size_and_time_of_the_cluster(folder):
    run(folder.here / "a.db", TABLE)
    folder.sh("cp a.db $M")
    before = (folder.path / "a.db").stat()
    folder.http(DOUBLE)
    after = (folder.path / "a.db").stat()
    assert after.st_mtime_ns > before.st_mtime_ns
    assert "copied" not in folder.log()
    assert len((folder.path / "a.db").read_bytes()) == after.st_size > before.st_size
    assert (folder.path / "a.db").stat().st_mtime_ns == after.st_mtime_ns


def test_wal_is_listed_while_a_lock_keeps_the_file_incomplete(folder):
    with contextlib.closing(Program(folder.path / "a.db")) as sql:
        sql("PRAGMA locking_mode=EXCLUSIVE", TABLE)
        folder.sh("tar -cf tar -C $M .; tar -xf tar")
    assert run(pathlib.Path(folder.here, "a.db"), SUM) == [[100]]
