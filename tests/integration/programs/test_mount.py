"""`rqlite mount`: names, local files, refusals, processes and failures. test_mount_sqlite.py has the modes of SQLite."""
import concurrent.futures
import contextlib
import errno
import fcntl
import json
import mmap
import os
import pathlib
import re
import shutil
import signal
import socket
import sqlite3
import struct
import subprocess
import sys

import pytest

from harness import ROOT, free_ports, packages, program, until, wait_leader
from harness.certificates import Certificates
from harness.mount import Mount, SqlError

pytestmark = pytest.mark.fuse

TABLE, ROWS = "CREATE TABLE t AS SELECT 1 AS n", "SELECT n FROM t"
NOBODY = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]


@pytest.fixture
def node(cluster):
    return cluster.start()


@pytest.fixture
def mount(cluster, node):
    return Mount(cluster, [node]).start()


def rows(node, name):
    return node.request("POST", f"/databases/{name}/db/request", [ROWS]).rows()


def names(node):
    return [d["name"] for d in node.request("GET", "/databases").json()["databases"]]


def sh(script, folder, wrapper=()):
    """The script may supervise a program, so it needs its own session. Node.start() explains why."""
    return subprocess.run([*wrapper, "sh", "-ec", script], cwd=folder, capture_output=True, text=True, check=False, start_new_session=True)


def sqlite_file(path, value=7):
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.execute(f"CREATE TABLE t AS SELECT 0 AS other, {value} AS n")
    return pathlib.Path(path)


def small_disk(cluster, name):
    if sh(f"mkdir {name}; mount -t tmpfs -o size=3m,mode=700 none {name}", cluster.root).returncode:
        pytest.skip("a tmpfs cannot be mounted")
    cluster.callback(sh, f"umount -l {name}", cluster.root)
    return pathlib.Path(cluster.root, name)


def has_ended(pid):
    with contextlib.suppress(OSError):
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    return True


# ---- names


@pytest.mark.quick
def test_databases_are_files(node, mount):
    mount.connect("app.db")(TABLE)
    assert rows(node, "app") == [[1]]
    for name in ("found", "listed"):
        assert node.request("PUT", f"/databases/{name}").status == 201
    assert (mount.path / "found.db").read_bytes().startswith(b"SQLite format 3")
    assert not (mount.path / "missing.db").exists()
    (mount.path / "bolt.db").write_text("no SQLite")
    assert sorted(os.listdir(mount.path)) == ["app.db", "bolt.db", "default.db", "found.db", "listed.db"]
    assert names(node) == ["app", "default", "found", "listed"]
    mount.terminate()
    assert mount.process.returncode == 0
    assert not mount.mounted()
    assert (mount.path / "bolt.db").read_text() == "no SQLite"
    with pytest.raises(SqlError, match="not a database"):
        mount.connect("app.db")(TABLE)


def test_a_database_has_its_size_before_it_is_opened(node, mount):
    assert (mount.path / "default.db").stat().st_size == 4096
    node.execute(TABLE)
    until(lambda: (mount.path / "default.db").stat().st_size == 8192, "the size in the cluster")
    assert "copied" not in mount.log()
    assert mount.connect()(ROWS) == [[1]]


def test_other_names(cluster, node):
    mount = Mount(cluster, [node], flags=["--suffix", ".sqlite", "--db", "data/Main=app", "--local", "cache*"]).start()
    (mount.path / "data").mkdir()
    for file in ("a.sqlite", "data/Main", "cache.sqlite"):
        assert mount.connect(file)("PRAGMA journal_mode=WAL", TABLE, ROWS) == [[1]]
    for file in ("app.sqlite", "a.imported", "b-wal"):
        with pytest.raises(SqlError, match="permission denied"):
            mount.connect(file)(TABLE)
        assert f"{file}: SQLite may not use this file" in mount.log()
    with pytest.raises(PermissionError):
        (mount.path / "data").rename(mount.path / "moved")
    assert names(node) == ["a", "app", "default"]
    assert rows(node, "app") == [[1]]


def test_two_hosts_create_one_database(cluster, node, mount):
    programs = [each.connect("app.db") for each in (mount, mount, Mount(cluster, [node], "second").start())]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda sql: sql("BEGIN IMMEDIATE", "CREATE TABLE IF NOT EXISTS t(n)", "INSERT INTO t VALUES(1)", "COMMIT"), programs))
    assert rows(node, "app") == [[1]] * 3


def test_import(cluster, node):
    mount = Mount(cluster, [node])
    sqlite_file(mount.path / "app.db").chmod(0o640)
    mount.launch().exits_with(125, "app.db is a local SQLite file: add --import")
    mount.flags = ["--import"]
    for _ in range(2):
        assert mount.start().connect("app.db")(ROWS) == rows(node, "app") == [[7]]
        assert (mount.path / "app.db.imported").exists()
        assert (mount.path / "app.db").stat().st_mode & 0o777 == 0o640
        mount.terminate()
    assert mount.log().count("importing app.db (0 MB) into the database app") == 1
    assert "affected" not in mount.log()


def test_a_path_that_repeats_the_directory(cluster, node):
    mount = Mount(cluster, [node], "data")
    for path, warns in (("data/a.db", True), ("database.db", False)):
        done = subprocess.run([mount.binary, "mount", "--url", mount.urls, "--db", f"{path}=b", "data", "--", "true"],
                              cwd=mount.path.parent, capture_output=True, text=True, timeout=60, check=True, start_new_session=True)
        assert ("did you mean --db" in done.stderr) == warns


def test_load_and_drop(cluster, node, mount):
    sql = mount.connect("app.db")
    sql(TABLE)
    assert node.send("POST", "/databases/app/db/load", sqlite_file(f"{cluster.root}/loaded").read_bytes(), "application/octet-stream").status == 200
    assert sql("BEGIN IMMEDIATE", "COMMIT", ROWS) == [[7]]
    assert node.request("DELETE", "/databases/app").status == 200
    with pytest.raises(SqlError):
        sql("PRAGMA busy_timeout=0", "DELETE FROM t")
    sql.close()
    until(lambda: "app.db" not in os.listdir(mount.path), "the file disappears")
    assert not (mount.path / "app.db").exists()
    mount.connect("app.db")("BEGIN IMMEDIATE", TABLE, "COMMIT")
    assert rows(node, "app") == [[1]]


def test_drop_removes_a_closed_replica(node, mount):
    mount.connect("app.db")(TABLE)
    mount.terminate()
    assert node.request("DELETE", "/databases/app").status == 200
    assert os.listdir(mount.start().path) == ["default.db"]
    mount.terminate()
    assert os.listdir(mount.path / ".rqlite") == ["cluster"]


def test_credentials_and_tls(cluster):
    authority = Certificates(cluster.root)
    certificate, key = authority.make("node", authority.ca)
    users = cluster.credentials("users.json", {"username": "*", "perms": ["ready", "status"]},
                                {"username": "app", "password": "a:b", "databases": {"*": ["all"], "new*": ["databases"]}})
    node = cluster.node("1", flags=[*users, "-http-cert", certificate, "-http-key", key])
    node.tls = authority.client()
    node.start().wait_ready()
    mount = Mount(cluster, f"https://localhost:{node.http}")
    mount.flags = ["--ca-cert", shutil.copy(authority.ca[0], mount.path), "--user", "app:a:b"]
    assert mount.start().connect("new.db")(TABLE, ROWS) == [[1]]
    with pytest.raises(SqlError, match="permission denied"):
        mount.connect("other.db")(TABLE)
    assert "cannot create the database other: the cluster denies access" in mount.log()
    without_authority = Mount(cluster, mount.urls, "second", ["--import"])
    sqlite_file(without_authority.path / "app.db")
    without_authority.launch()
    until(lambda: re.search("waiting for the cluster: .*check --ca-cert", without_authority.log()), "the reason")
    without_authority.kill()


def test_bad_options(cluster, node, mount):
    for flags, message in (([], "is mounted already"), (["--db", "../a=b"], "--db needs"), (["--db", "a=b", "--db", "c=b"], "twice"),
                           (["--suffix", "db"], "--suffix needs"), (["--max-staleness", "1ms"], "at least 100ms"),
                           (["--max-staleness", "any"], "or unlimited"), (["true"], "write --"),
                           (["--url", "http://a/databases/b"], "only nodes"), (["--timeout", "1"], "must be a duration"), (["-x"], "-x")):
        Mount(cluster, [node], flags=flags).launch().exits_with(125, message)
    state = ["--state", f"{cluster.root}/state"]
    Mount(cluster, [node], "first", state).start()
    Mount(cluster, [node], "second", state).launch().exits_with(125, "another mount uses the replicas")
    Mount(cluster, "http://127.0.0.1:1", "third", ["--timeout", "100ms"]).launch().exits_with(125, "waiting for the cluster")


# ---- no change bypasses the cluster

MAPPED_WRITE = "import mmap; f = open('app.db', 'r+b'); m = mmap.mmap(f.fileno(), 0); m[4096:8192] = bytes(4096); m.flush()"


@pytest.mark.parametrize("commands", [
    ["cp ../other app.db", "echo >> app.db", "rm app.db", "mv app.db b", "ln app.db b", "cp ../other b; mv b app.db", "ln -sf b app.db",
     "rm app.db-shm"],
    ["cp ../other b; ln b linked.db", "fallocate -l 1M app.db", "fallocate -p -l 8K app.db"],
    ["truncate -s 0 app.db", "truncate -s 1M app.db", "dd if=../other of=app.db bs=4096 conv=notrunc", "dd if=../other of=app.db conv=notrunc",
     f'{sys.executable} -c "{MAPPED_WRITE}"', f"{sys.executable} -c \"import os; os.truncate('app.db', 0)\""],
    ["rm app.db-wal", ": > app.db-wal", "truncate -s 0 app.db-wal", "dd if=../other of=app.db-wal conv=notrunc", "mv app.db-wal b",
     "cp ../other app.db-journal", "mkdir app.db-journal", "truncate -s 0 app.db-shm", "touch b; mv b app.db-shm"],
], ids=["names", "copies", "content", "other_files"])  # each stays below the limit of log lines
def test_other_writes_are_refused(cluster, node, mount, commands):
    sqlite_file(f"{cluster.root}/other")
    sql = mount.connect("app.db")
    sql(TABLE, "PRAGMA wal_checkpoint", "CREATE TABLE u(n)")
    for command in commands:
        logged = mount.log().count("[WARN]")
        assert sh(command, mount.path).returncode != 0, command
        assert mount.log().count("[WARN]") > logged, command
        assert sql("PRAGMA shrink_memory", ROWS) == [[1]], command
    assert sql("UPDATE t SET n = n + 1", "PRAGMA integrity_check") == [["ok"]]
    assert rows(node, "app") == [[2]]


@pytest.mark.parametrize("parameter", ["nolock=1", "vfs=unix-none", "vfs=unix-dotfile"])
def test_sqlite_without_locks_is_refused(node, mount, parameter):
    for file in ("default.db", "new.db"):
        logged = mount.log().count("[WARN]")
        with pytest.raises(SqlError):
            mount.connect(f"{file}?{parameter}")("PRAGMA locking_mode=EXCLUSIVE", TABLE)
        # With nolock, SQLite itself refuses to open a file in WAL mode.
        assert mount.log().count("[WARN]") > logged or (file, parameter) == ("default.db", "nolock=1")
    assert node.rows("SELECT * FROM sqlite_schema") == []
    assert (mount.path / "new.db").stat().st_size == 0


def test_write_to_the_index_is_undone(node, mount):
    """Without its hash table, SQLite reads the outdated page from the main file."""
    damage = "dd if=/dev/zero bs=16K seek=1 count=1 conv=notrunc 1<> default.db-shm"
    sql = mount.connect()
    sql(TABLE, "PRAGMA wal_checkpoint", "UPDATE t SET n = 2", "PRAGMA shrink_memory")
    sh(damage, mount.path)
    sql("UPDATE t SET n = n + 10", "PRAGMA shrink_memory", "BEGIN IMMEDIATE")
    assert node.rows(ROWS) == [[12]]
    sh(damage, mount.path)
    with pytest.raises(SqlError):
        sql("UPDATE t SET n = n + 100", "COMMIT")
    assert sql(ROWS) == node.rows(ROWS) == [[12]]
    assert sh("dd if=/dev/zero of=default.db-shm count=0 conv=notrunc", mount.path).returncode != 0


def test_write_to_the_index_stops_a_program_with_exclusive_locking(node, mount):
    with contextlib.closing(mount.connect()) as sql:
        sql(TABLE, "PRAGMA wal_checkpoint", "PRAGMA locking_mode=EXCLUSIVE", "UPDATE t SET n = 2", "PRAGMA shrink_memory")
        sh("dd if=/dev/zero bs=16K seek=1 count=1 conv=notrunc 1<> default.db-shm", mount.path)
        with contextlib.suppress(SqlError):
            sql("UPDATE t SET n = n + 100")
    assert mount.connect()("UPDATE t SET n = n + 10", ROWS) == node.rows(ROWS) == [[12]]


def test_link_out_of_the_mount_is_reported(mount):
    (mount.path / "app.db").symlink_to("../outside")
    mount.connect("app.db")(TABLE)
    assert "app.db is a symbolic link" in mount.log()


def test_sqlite_with_one_lock_is_replicated(node, mount):
    mount.connect("app.db?vfs=unix-excl")(TABLE, "UPDATE t SET n = 2")
    assert rows(node, "app") == [[2]]


# ---- local files


@pytest.mark.needs("git")
def test_local_files_behave_as_without_the_mount(cluster, mount):
    script = """
        mkdir top; cd top; mkdir -p a/b; echo one > a/b/f; ln a/b/f hard; ln -s a/b/f soft; mkfifo fifo
        exec 3< hard; echo two >> soft; cat hard; rm a/b/f hard; cat <&3; stat -Lc %h,%s /dev/fd/3
        (cd a/b; mv ../../a ../../c; echo moved > g); rmdir c || echo refused
        echo old > x; exec 4< x; echo new > y; mv y x; cat - x <&4; echo shorter > z; echo s > z; truncate -s 5 z; fallocate -l 9 z
        chmod 604 x; touch -d @86400 x; touch -hd @7 soft; stat -c %Y x soft; cp /bin/true .; ./true; flock x flock -n x true || echo locked
        mkdir many; cd many; seq 300 | xargs touch; ls | wc -l
        git init -q; git add .; git -c user.name=n -c user.email=n@example.com commit -qm m; git gc -q; git clone -q . ../clone
        cd ..; git -C clone fsck; rm -r many clone; find . ! -type d -printf '%p %M %n %s %l\\n' | sort
    """
    mounted, plain = sh(script, mount.path), sh(script, cluster.root)
    assert (mounted.returncode, mounted.stdout, mounted.stderr) == (0, plain.stdout, plain.stderr)
    with open(mount.path / "top/x", "r+b") as f, mmap.mmap(f.fileno(), 0) as mapping:
        mapping[:3] = b"map"
    with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
        server.bind(f"{mount.path}/socket")
        server.listen()
        client.connect(f"{mount.path}/socket")
    assert sh("ls .rqlite || touch .rqlite/a || mv .rqlite a || rmdir .rqlite", mount.path).returncode != 0
    mount.terminate()
    assert (mount.path / "top/x").read_text() == "map\n"


@pytest.mark.parametrize(("file", "offset"), [("local", 0), ("default.db", 0x40000000)])
def test_locks_end_with_their_owner(mount, file, offset):
    """More callers wait than the mount keeps threads."""
    lock = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, offset, 1, 0)

    def take(command):
        fd = os.open(mount.path / file, os.O_RDWR)
        try:
            return fcntl.fcntl(fd, command, lock)
        finally:
            os.close(fd)

    fd = os.open(mount.path / file, os.O_RDWR | os.O_CREAT)
    fcntl.fcntl(fd, fcntl.F_SETLK, lock)
    with pytest.raises(BlockingIOError):
        take(fcntl.F_OFD_SETLK)  # its close releases the lock of this process
    fcntl.fcntl(fd, fcntl.F_OFD_SETLK, lock)
    with concurrent.futures.ThreadPoolExecutor(30) as pool:
        waiting = [pool.submit(take, fcntl.F_OFD_SETLKW) for _ in range(30)]
        seen, finished = take(fcntl.F_GETLK), any(each.done() for each in waiting)
        os.close(fd)
    assert seen[:2] == lock[:2]
    assert not finished
    assert all(each.result() for each in waiting)


def test_waiting_locks_cannot_take_all_threads(mount):
    lock = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 1, 0)
    with open(mount.path / "f", "wb") as f, concurrent.futures.ThreadPoolExecutor(257) as pool, open(mount.path / "f", "wb") as holder:
        fcntl.fcntl(holder, fcntl.F_OFD_SETLK, lock)
        calls = [pool.submit(fcntl.fcntl, f, fcntl.F_OFD_SETLKW, lock) for _ in range(257)]
        until(lambda: any(call.done() for call in calls), "a refusal")
    assert [call.exception().errno for call in calls if call.exception()] == [errno.ENOLCK]


@pytest.mark.root
@pytest.mark.needs("setpriv")
def test_other_users(cluster, node):
    os.chmod(cluster.root, 0o755)
    mount = Mount(cluster, [node], flags=["--allow-other"]).start()
    assert sh("echo secret > private; chmod 600 private default.db; chmod 1777 .", mount.path).returncode == 0
    assert sh("mkdir d; touch d/f; ln -s f d/l; stat -c %u:%g d d/f d/l", mount.path, NOBODY).stdout.split() == ["65534:65534"] * 3
    for ending in ("wal", "journal"):  # they do not exist yet
        assert "Permission denied" in sh(f": <> default.db-{ending}", mount.path, NOBODY).stderr
    assert sh("chgrp 7 default.db; chmod 660 default.db; chmod -t .", mount.path).returncode == 0
    mount.connect(wrapper=[*NOBODY[:-1], "--groups=7"])("PRAGMA journal_mode=DELETE", "PRAGMA journal_mode=WAL", TABLE)
    mount.path.chmod(0o1777)
    for command in ("cat private", "rm -f private", "cat default.db", "cat default.db-wal", "cat .rqlite/0default", "chown 0 d/f"):
        assert sh(command, mount.path, NOBODY).returncode != 0, command
    mount.connect("app.db", wrapper=NOBODY)("PRAGMA journal_mode=DELETE", TABLE)
    mount.terminate()
    assert mount.start().connect("app.db", wrapper=NOBODY)("UPDATE t SET n = 2", ROWS) == rows(node, "app") == [[2]]
    mount.terminate()
    os.chown(mount.path / ".rqlite", 65534, 65534)
    mount.launch().exits_with(125, "belongs to another user")


@pytest.mark.root
@pytest.mark.needs("setpriv")
def test_user_in_another_pid_namespace(cluster, node):
    """The mount cannot read its groups."""
    unshare = ["unshare", "--pid", "--kill-child", "--mount-proc"]
    if sh("true", cluster.root, unshare).returncode:
        pytest.skip("a namespace cannot be created")
    mount = Mount(cluster, [node], flags=["--allow-other"], wrapper=unshare).start()
    [pid] = mount.children()
    path = f"/proc/{pid}/root{os.path.realpath(mount.path)}"
    try:
        assert sh("chgrp 7 . default.db; chmod 660 default.db; chmod 777 .", path).returncode == 0
        assert "wal: Permission denied" in sh(": <> default.db-wal", path, NOBODY).stderr
    finally:
        os.kill(pid, signal.SIGTERM)
        mount.process.wait(60)


@pytest.mark.root
@pytest.mark.needs("setpriv", "unshare", "fusermount3")
def test_without_root(cluster, node):
    """In a mount namespace whose /dev/fuse all users may open. The first mount is killed."""
    os.chmod(cluster.root, 0o777)
    private = ["unshare", "-m", "sh", "-ec",
               'mkdir -p dev; mount -t tmpfs none dev; mknod -m 666 dev/fuse c 10 229; mount --bind dev/fuse /dev/fuse; exec "$@"', "-", *NOBODY]
    if sh("grep -q 'NoNewPrivs:.0' /proc/self/status; test -u $(command -v fusermount3); : <> /dev/fuse", cluster.root, private).returncode:
        pytest.skip("other users cannot use fusermount3")
    shutil.copy(program("rqlite"), cluster.root)
    command = f"ASAN_OPTIONS=detect_leaks=0 ./rqlite mount --url http://127.0.0.1:{node.http} data --"
    done = sh(f"""mkdir data; {command} sh -c 'kill -9 $(cut -d" " -f4 /proc/$PPID/stat); sleep 60' || grep -c $PWD/data /proc/mounts
                  {command} {packages.DEBIAN_PYTHON} -c "import sqlite3; sqlite3.connect('data/app.db', timeout=60).execute('{TABLE}')"
                  grep -c $PWD/data /proc/mounts""", cluster.root, private)
    assert done.stdout.split() == ["1", "0"], done.stderr
    assert rows(node, "app") == [[1]], done.stderr


# ---- processes


def test_program(cluster, node):
    mount = Mount(cluster, [node], flags=["--", "/missing"])
    mount.launch().exits_with(127, "/missing: No such file")
    mount.wrapper = ["env", "-C", mount.folder]
    mount.flags = ["--", "sh", "-c", "trap 'head -c 6 default.db; exit 3' TERM; echo started; while sleep 0.05; do :; done"]
    mount.env["NOTIFY_SOCKET"] = f"{cluster.root}/notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(mount.env["NOTIFY_SOCKET"])
        mount.start()
        assert manager.recv(100) == b"READY=1"
    until(lambda: "started" in mount.log(), mount.tail)
    mount.process.terminate()
    mount.exits_with(3, "SQLite")
    assert not mount.mounted()


@pytest.mark.root
@pytest.mark.needs("sqlite3", "setpriv")
def test_commands_of_the_container_examples(cluster, node):
    def commands(name):
        text = re.sub(r"https?://[\w:-]+", mount.urls, pathlib.Path(ROOT, "docs/use/deploy", name).read_text()).replace("/data", mount.folder)
        text = text.replace("0.0.0.0:4010", f"127.0.0.1:{free_ports(1)[0]}")
        return [json.loads(words) for words in re.findall(r'(?:entrypoint|command): (\[".*?\])', text, re.S)]

    mount = Mount(cluster, [node])
    os.chmod(cluster.root, 0o755)
    os.chown(mount.path, 0, 1000)  # fsGroup
    os.chmod(mount.path, 0o2775)
    compose, application = commands("mount-compose.yaml")
    for words in (*commands("mount-kubernetes.yaml"), compose):
        subprocess.run([mount.binary, *words[1:], *application], check=True, start_new_session=True)
        assert "app" in names(node)


@pytest.mark.root
def test_umount(cluster, node):
    """The file system that the mount has covered stays mounted."""
    volume = small_disk(cluster, "mount")
    mount = Mount(cluster, [node]).start()
    sql = mount.connect()
    sql(TABLE)
    assert "busy" in sh("umount mount || umount -l mount", cluster.root).stderr
    assert sql("UPDATE t SET n = 2", ROWS) == [[2]]
    mount.terminate()
    assert volume.is_mount()
    with contextlib.closing(mount.start().connect()) as sql:
        assert sql(ROWS) == [[2]]
    until(lambda: sh("umount mount", cluster.root).returncode == 0, "umount")
    mount.exits_with(0, "another process has ended the mount")
    assert volume.is_mount()
    assert (volume / ".rqlite/default.version").exists()


@pytest.mark.root
def test_umount_beside_a_bind_mount(cluster, node):
    volume = small_disk(cluster, "mount")
    mount = Mount(cluster, [node]).start()
    cluster.callback(sh, "umount -l other", cluster.root)
    assert sh("mkdir other && mount --bind mount other && umount -l mount", cluster.root).returncode == 0
    assert "an earlier mount" in sh(f"{mount.binary} mount --url {mount.urls} --state second mount -- true", cluster.root).stderr
    mount.terminate()
    assert volume.is_mount()


@pytest.mark.root
def test_the_end_unmounts_only_its_own_file_system(cluster, mount):
    mount.connect()(TABLE)
    sh("umount -f mount", cluster.root)
    mount.exits_with(0, "another process has ended the mount")
    assert not mount.mounted()
    mount.start()
    assert sh("mount -t tmpfs none mount; touch mount/above", cluster.root).returncode == 0
    mount.terminate()
    assert sh("test -e mount/above; umount mount", cluster.root).returncode == 0


@pytest.mark.root
@pytest.mark.parametrize("end", ["umount", "terminate"])
@pytest.mark.parametrize("before, after", [
    (["PRAGMA busy_timeout"], ["UPDATE t SET n = 2"]),
    (["PRAGMA locking_mode=EXCLUSIVE"], ["UPDATE t SET n = 2"]),
    (["PRAGMA journal_mode=DELETE", "PRAGMA synchronous=OFF", "BEGIN IMMEDIATE", ROWS], ["UPDATE t SET n = 2", "COMMIT"]),
    (["PRAGMA journal_mode=DELETE", "BEGIN", "UPDATE t SET n = 2"], ["COMMIT"]),
], ids=["wal", "exclusive", "new journal", "open journal"])
def test_no_write_goes_to_the_covered_directory(cluster, node, end, before, after):
    """SQLite keeps the main file open, but opens and removes the others by their paths."""
    node.execute(TABLE)
    mount = Mount(cluster, [node])
    (mount.path / "default.db-journal").touch()
    with contextlib.closing(mount.start().connect()) as sql:
        sql(*before)
        if end == "umount":
            assert sh("umount -l mount", cluster.root).returncode == 0
        else:
            mount.terminate()
        with pytest.raises(SqlError):
            sql(*after)
    mount.wait_exit()
    assert sorted(os.listdir(mount.path)) == [".rqlite", "default.db"]
    assert rows(node, "default") == [[1]]


def test_guards_are_hidden_and_removed(node, mount):
    files = [f"{'d' * 50}{i:02}.db" for i in range(40)]
    for file in files:
        assert node.request("PUT", f"/databases/{file[:-3]}").status == 201
    os.listdir(mount.path)
    for file in files:
        (mount.path / file).read_bytes()
    assert node.request("DELETE", f"/databases/{files.pop(0)[:-3]}").status < 300
    until(lambda: sorted(os.listdir(mount.path)) == [*files, "default.db"], "the listing")
    mount.kill()
    mount.close()
    (mount.path / files.pop()).unlink()
    mount.start().terminate()
    assert sorted(os.listdir(mount.path)) == [".rqlite", *files, "default.db"]


@pytest.mark.root
def test_a_listing_continues_after_many_guards(cluster, node):
    """A tmpfs lists by the time of creation, so the guards follow each other."""
    small_disk(cluster, "mount")
    mount = Mount(cluster, [node], flags=["--state", f"{cluster.root}/state"]).start()
    for i in range(40):
        assert node.request("PUT", f"/databases/{'d' * 50}{i}").status == 201
    files = os.listdir(mount.path)
    for file in files:
        (mount.path / file).read_bytes()
    (mount.path / "last").touch()
    assert len(files) == 41
    assert set(os.listdir(mount.path)) == {*files, "last"}


def test_guards_follow_no_link(cluster, node):
    mount = Mount(cluster, [node], flags=["--db", "link/a.db=app"])
    assert sh("mkdir -p outside/a.db-wal; ln -s ../outside mount/link", cluster.root).returncode == 0
    sqlite_file(f"{cluster.root}/a.db").rename(mount.path / "link/a.db")
    mount.launch().exits_with(125, "add --import")
    assert (mount.path / "link/a.db-wal").exists()


@pytest.mark.root
def test_no_space_for_guards(cluster, node):
    small_disk(cluster, "mount")
    mount = Mount(cluster, [node], flags=["--state", f"{cluster.root}/state"])
    assert sh("mount -o remount,nr_inodes=3 mount", cluster.root).returncode == 0
    assert mount.start().connect()(TABLE, ROWS) == [[1]]
    sql = mount.connect()
    sql("PRAGMA busy_timeout")
    assert sh("umount -l mount; mount -o remount,nr_inodes=100 mount", cluster.root).returncode == 0
    with pytest.raises(SqlError):
        sql("UPDATE t SET n = 2")
    mount.terminate()
    assert os.listdir(mount.path) == ["default.db"]


@pytest.mark.parametrize("imports", [False, True])
def test_start_refuses_an_open_local_file(cluster, node, imports):
    mount = Mount(cluster, [node], flags=["--import"])
    with contextlib.closing(mount.connect("app.db")) as early:
        early(TABLE if imports else "PRAGMA busy_timeout")
        mount.launch().exits_with(125, "app.db is open in another program")
    assert names(node) == ["default"]
    (mount.start().path / "new.db").touch()  # as if between that check and the mount
    with pytest.raises(PermissionError):
        (mount.path / "new.db-journal").touch()


@pytest.mark.parametrize("event", ["none", "other killed", "dropped"])
def test_connection_from_before_the_mount(node, mount, event):
    """It has the placeholder as its main file, so it must not get the WAL."""
    mount.connect("app.db")("PRAGMA user_version")
    mount.terminate()
    early = mount.connect("app.db")
    early("PRAGMA busy_timeout=100")
    mount.start()
    for method in ("DELETE", "PUT") * (event == "dropped"):
        assert node.request(method, "/databases/app").status < 300
        os.listdir(mount.path)
    other = mount.connect("app.db")
    other(TABLE)
    if event == "other killed":
        other.process.kill()
    with pytest.raises(SqlError):
        early("CREATE TABLE u(n)")
    assert mount.connect("app.db")("UPDATE t SET n = 2", "SELECT name FROM sqlite_schema") == [["t"]]


@pytest.mark.parametrize("victim", ["mount", "cache process"])
def test_kill_leaves_no_process_hanging(cluster, node, victim):
    mount = Mount(cluster, [node], flags=["--timeout", "3s", "--", "sleep", "600"]).start()
    sql, children = mount.connect(), mount.children()
    sql(TABLE, "BEGIN", "UPDATE t SET n = 2")
    node.kill()
    sql.send("COMMIT")
    os.kill(mount.process.pid if victim == "mount" else children[1], signal.SIGKILL)
    with pytest.raises(SqlError):
        sql.receive()
    mount.wait_exit()
    until(lambda: all(map(has_ended, children)), "the end of the program and the cache process")
    assert (mount.process.returncode, mount.mounted()) == ((-9, True) if victim == "mount" else (125, False))
    node.start().wait_ready()
    assert mount.start().connect()("UPDATE t SET n = n + 10", ROWS) == [[11]]


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_end_under_load_loses_no_commit(cluster, node, mount, options, number):
    def write(sql):
        with contextlib.suppress(SqlError, BrokenPipeError):
            while True:
                committed.append(sql("BEGIN IMMEDIATE", "UPDATE t SET n = n + 1, b = randomblob(400000)", "COMMIT"))

    node.execute("CREATE TABLE t AS SELECT 0 AS n, 0 AS b")
    for _ in range(options.rounds or 1):
        programs, committed = [mount.connect() for _ in range(3)], []
        [[before]] = programs[0]("BEGIN IMMEDIATE", "COMMIT", ROWS)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.map(write, programs)
            try:
                until(lambda committed=committed: len(committed) > 10, mount.tail, 120)
            finally:
                mount.process.send_signal(number)
        mount.wait_exit()
        sql = mount.start().connect()
        assert sql("BEGIN IMMEDIATE", "COMMIT", ROWS)[0][0] - before - len(committed) in (0, 1)
        assert sql("PRAGMA integrity_check") == [["ok"]]


def test_end_after_a_late_interrupt(cluster, node):
    """libfuse keeps an interrupt whose call was answered until the next call, and leaks it if the session is destroyed first."""
    mount = Mount(cluster, [node]).preload("late_interrupt").start()
    (mount.path / "folder").mkdir()
    caller = subprocess.run(["stat", "-f", mount.path / "folder"], timeout=60, check=False)
    mount.terminate()
    assert (caller.returncode, mount.process.returncode) == (-signal.SIGUSR1, 0), mount.tail()


@pytest.mark.parametrize("end", ["terminate", "kill"])
def test_restart_copies_only_changes(node, mount, end):
    node.execute("CREATE TABLE large AS SELECT randomblob(4000000)")
    mount.connect()(TABLE)
    getattr(mount, end)()
    node.execute("UPDATE t SET n = 2")
    assert mount.start().connect()("BEGIN IMMEDIATE", ROWS) == [[2]]
    first, *later = map(int, re.findall(r"copied (\d+) of", mount.log()))
    assert first > 900
    assert sum(later) < 5


@pytest.mark.root
@pytest.mark.parametrize("journal", ["wal", "delete"])
def test_transaction_that_fills_the_disk_frees_it(cluster, node, journal):
    state = small_disk(cluster, "state")
    sql = Mount(cluster, [node], flags=["--state", state]).start().connect()
    with pytest.raises(SqlError, match="full"):
        sql(f"PRAGMA journal_mode={journal}", TABLE, "INSERT INTO t VALUES(zeroblob(4000000))")
    until(lambda: shutil.disk_usage(state).free > 2 << 20, "free space")
    assert sql("INSERT INTO t VALUES(zeroblob(500000))", "PRAGMA wal_checkpoint", "PRAGMA integrity_check") == [["ok"]]


# ---- failures of the cluster


def test_reads_without_the_cluster(cluster, node):
    mount = Mount(cluster, [node], flags=["--timeout", "3s", "--max-staleness", "unlimited"]).start()
    bounded = Mount(cluster, [node], "bounded", ["--timeout", "1s", "--max-staleness", "2s"]).start()
    sql = mount.connect()
    sql(TABLE)
    fresh = bounded.connect()
    assert fresh(ROWS) == [[1]]
    node.kill()
    assert sql(ROWS) == [[1]]
    assert os.listdir(mount.path) == ["default.db"]
    with pytest.raises(SqlError, match="locked"):
        sql("PRAGMA busy_timeout=0", "DELETE FROM t")
    with pytest.raises(OSError, match="Input/output"):
        os.stat(mount.path / "unknown.db")
    mount.terminate()
    sql = mount.start().connect()
    assert sql(ROWS) == [[1]]
    with pytest.raises(SqlError):
        until(lambda: not fresh("PRAGMA busy_timeout=0", ROWS), "a refused read")
    assert "has not confirmed that the replica is current" in bounded.log()
    node.start().wait_ready()
    sql("UPDATE t SET n = 2")
    until(lambda: fresh(ROWS) == [[2]], "the new row", ignore=[SqlError])


def test_unknown_outcome_is_an_io_error(cluster, node):
    mount = Mount(cluster, [node], flags=["--timeout", "3s"]).start()
    sql = mount.connect()
    sql(TABLE, "BEGIN", "UPDATE t SET n = 2")
    node.pause()
    with pytest.raises(SqlError, match="disk I/O error"):
        sql("COMMIT")
    node.resume()
    assert "COMMIT has no result" in mount.log()
    until(lambda: sql("UPDATE t SET n = n + 10", ROWS), "a further commit", ignore=[SqlError])
    assert sql(ROWS) == node.rows(ROWS) in ([[11]], [[12]])


def test_transaction_survives_the_leader(cluster):
    nodes = cluster.three()
    sql = Mount(cluster, nodes).start().connect("app.db")
    sql(TABLE, "BEGIN", "UPDATE t SET n = 2")
    wait_leader(nodes).kill()
    assert sql("COMMIT", "UPDATE t SET n = n + 1", ROWS) == rows(wait_leader(nodes), "app") == [[3]]
