"""A commit on a mount rests on the pages that its transaction has read. docs/internals/mount.md lists these cases."""
import contextlib
import ctypes
import fcntl
import itertools
import mmap
import os
import sqlite3
import subprocess

import pytest

from harness import until
from harness.mount import Mount, SqlError

pytestmark = pytest.mark.fuse
journals = pytest.mark.parametrize("journal", ["wal", "delete"])
numbers = itertools.count()

TABLES = ["CREATE TABLE t AS SELECT 'first' AS v", "CREATE TABLE u(v)"]
ROWS, COPY = "SELECT substr(v, 1, 5) FROM t", "INSERT INTO u SELECT v FROM t"
LARGE = "INSERT INTO t VALUES('large' || hex(zeroblob(4500)))"
UNCACHE = "PRAGMA shrink_memory"


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.start()


@pytest.fixture(scope="module")
def mount(shared_cluster, node):
    return Mount(shared_cluster, [node], flags=["--state", f"{shared_cluster.root}/state"]).start()


class Database(contextlib.ExitStack):
    def __init__(self, node, mount):
        super().__init__()
        self.node, self.mount, self.name = node, mount, f"d{next(numbers)}"
        self.path = mount.path / f"{self.name}.db"

    def connect(self, file=None):
        return self.enter_context(contextlib.closing(self.mount.connect(file or self.path.name)))

    def create(self, journal="wal"):
        sql = self.connect()
        sql(f"PRAGMA journal_mode={journal}", *TABLES, "PRAGMA wal_checkpoint", UNCACHE)
        return sql

    def http(self, sql):
        return self.node.request("POST", f"/databases/{self.name}/db/request", [sql], timeout_s=60).rows()

    def sh(self, script, check=True):
        subprocess.run(["sh", "-ec", script], cwd=self.mount.cluster.root, check=check)


@pytest.fixture
def db(node, mount):
    with Database(node, mount) as created:
        yield created


@journals
@pytest.mark.parametrize("vacuum", ["none", "full", "incremental"])
def test_free_and_moved_pages_are_not_taken_for_wrong_ones(db, journal, vacuum):
    """SQLite neither writes nor journals some free pages. With psow=0 it also repeats its commit frame."""
    fill = "INSERT INTO u VALUES(randomblob(300000))"
    sql = db.connect(f"{db.path.name}?psow=0")
    sql(f"PRAGMA journal_mode={journal}", "PRAGMA secure_delete=0", f"PRAGMA auto_vacuum={vacuum}", "VACUUM", *TABLES)
    for pages in (500, 2):
        sql(f"PRAGMA cache_size={pages}", fill, "BEGIN", fill, LARGE, "DELETE FROM u", "COMMIT", "BEGIN", fill, "ROLLBACK")
        sql("PRAGMA wal_checkpoint", fill, LARGE, "DELETE FROM u", "PRAGMA incremental_vacuum(50)", "VACUUM")
    assert db.http("PRAGMA integrity_check") == [["ok"]]


def test_commit_after_all_spilled_frames_were_rolled_back(db):
    """SQLite 3.40 then writes the header of the WAL again, and reads a checksum behind its new frames."""
    fill = "WITH s(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM s LIMIT 10000) INSERT INTO u SELECT randomblob(400) FROM s"
    sql = db.create()
    sql("PRAGMA cache_size=20", fill, "DELETE FROM u WHERE rowid > 1000", "PRAGMA wal_checkpoint(TRUNCATE)")
    sql("BEGIN", "SAVEPOINT a", fill, "ROLLBACK TO a", LARGE, "COMMIT", LARGE)
    assert db.http(ROWS) == [["first"], ["large"], ["large"]]
    assert db.http("PRAGMA integrity_check") == [["ok"]]


# ---- the kernel's cache


def test_refused_copy_is_never_read(db, node, tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "file")) as local:
        local.executescript(";".join(["PRAGMA journal_mode=WAL", *TABLES]))
    db.path.touch()
    with pytest.raises(PermissionError), open(db.path, "r+b") as f:  # as SQLite without locks
        f.write((tmp_path / "file").read_bytes())
    node.request("PUT", f"/databases/{db.name}")
    node.send("POST", f"/databases/{db.name}/db/load", (tmp_path / "file").read_bytes(), "application/octet-stream")
    db.http("INSERT INTO t VALUES('http')")
    db.connect()("BEGIN IMMEDIATE", LARGE, "COMMIT")
    assert db.http(ROWS) == [["first"], ["http"], ["large"]]


@journals
def test_refused_write_reaches_no_commit(db, journal):
    sql = db.create(journal)
    sql("BEGIN IMMEDIATE")
    with open(db.path, "r+b", buffering=0) as f, pytest.raises(PermissionError):
        os.pwrite(f.fileno(), f.read().replace(b"first", b"wrong"), 0)
    with pytest.raises(SqlError):
        sql(COPY, "COMMIT")
    with contextlib.suppress(SqlError):
        sql("ROLLBACK")
    sql(COPY)
    assert db.http("SELECT v FROM u") == [["first"]]


@journals
@pytest.mark.parametrize("reads_before", [False, True])
def test_store_to_a_mapping_reaches_no_commit(db, journal, reads_before):
    """The transaction only reads the page, or has it in SQLite's cache."""
    sql = db.create(journal)
    with contextlib.suppress(PermissionError), open(db.path, "r+b") as f, mmap.mmap(f.fileno(), 0) as mapping:
        mapping[8187:8192] = b"wrong"
        with contextlib.suppress(SqlError):
            sql(ROWS if reads_before else COPY)
    until(lambda: sql(COPY) == [], "a commit", ignore=[SqlError])  # the next fsync reports the refusal
    assert db.http("SELECT DISTINCT v FROM u") == [["first"]]


def test_store_to_the_mapped_index_reaches_no_commit(db):
    sql = db.create()
    sql("INSERT INTO t VALUES('next')", UNCACHE)
    with open(f"{db.path}-shm", "r+b") as f, mmap.mmap(f.fileno(), 32768) as mapping:
        mapping[16384:] = bytes(16384)
    with pytest.raises(SqlError):
        sql(LARGE)
    sql(LARGE)
    assert db.http(ROWS) == [["first"], ["next"], ["large"]]


def is_cached(file, offset):
    """Asks mincore(2), which does not load the page."""
    resident = ctypes.c_ubyte()
    with mmap.mmap(file.fileno(), 1, access=mmap.ACCESS_COPY, offset=offset - offset % mmap.PAGESIZE) as mapping:
        address = ctypes.addressof(ctypes.c_char.from_buffer(mapping))
        assert ctypes.CDLL(None).mincore(ctypes.c_void_p(address), ctypes.c_size_t(1), ctypes.byref(resident)) == 0
    return bool(resident.value & 1)


def test_commit_verifies_a_page_that_was_updated_while_the_replica_opened(cluster, node):
    """The verification reads the page through the kernel, so a dropped page is in its cache again afterwards.
    The table `distance` keeps the page out of the read-ahead of the first page."""
    mount = Mount(cluster, [node], flags=["--state", f"{cluster.root}/state"]).start()
    with Database(node, mount) as db:
        sql = db.connect()
        sql("PRAGMA journal_mode=wal", "CREATE TABLE distance AS SELECT zeroblob(2000000)", *TABLES)
        sql.close()
        mount.terminate()
        db.http("INSERT INTO t VALUES('http')")
        [[offset]] = db.http("SELECT (rootpage - 1) * 4096 FROM sqlite_schema WHERE name = 't'")
        mount.start()
        sql = db.connect()
        sql("BEGIN IMMEDIATE", "INSERT INTO t VALUES('next')")
        with open(db.path, "rb") as f:
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            sql("COMMIT")
            assert is_cached(f, offset)


# ---- the files of the replica


def damage(db, suffix):
    with open(f"{db.mount.cluster.root}/state/{db.name}.{suffix}", "r+b") as f:
        os.pwrite(f.fileno(), f.read().replace(b"first", b"wrong"), 0)
    with open(db.path, "rb") as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@pytest.mark.parametrize("journal, suffix", [("wal", "pages"), ("wal", "frames"), ("delete", "pages")])
def test_damaged_replica_is_repaired_and_never_read(db, journal, suffix):
    sql = db.create(journal)
    if suffix == "frames":
        sql("INSERT INTO t VALUES('first')", UNCACHE)
    damage(db, suffix)
    until(lambda: sql(COPY) == [], "the repair", ignore=[SqlError])
    assert db.http("SELECT DISTINCT v FROM u") == [["first"]]


@pytest.mark.parametrize("journal, suffix, end", [("wal", "frames", "COMMIT"), ("delete", "journal", "ROLLBACK")])
def test_damaged_transaction_is_not_committed(db, journal, suffix, end):
    sql = db.create(journal)
    sql("PRAGMA cache_size=2", "BEGIN", "INSERT INTO t VALUES('next')", "INSERT INTO u VALUES(zeroblob(200000))")
    damage(db, suffix)
    with contextlib.suppress(SqlError):
        sql(end)
    assert db.http(ROWS) == [["first"]]


# ---- locks


@journals
def test_closing_another_descriptor_keeps_the_locks(db, journal):
    sql = db.create(journal)
    sql("BEGIN", LARGE)
    sql.lose_locks("open")
    with pytest.raises(SqlError, match="locked"):
        db.connect()("PRAGMA busy_timeout=0", "BEGIN IMMEDIATE")
    sql("COMMIT")
    assert db.http(ROWS) == [["first"], ["large"]]


@pytest.mark.parametrize("journal", ["wal", "delete", "persist"])
@pytest.mark.parametrize("before", [LARGE, ROWS], ids=["write", "read"])
def test_transaction_without_its_locks_erases_no_commit(db, journal, before):
    sql, other = db.create(journal), db.connect()
    sql(COPY, "BEGIN", before)
    sql.lose_locks("dup")
    db.http("INSERT INTO t VALUES('http')")
    other("BEGIN IMMEDIATE", "COMMIT")
    with pytest.raises(SqlError):
        sql(*[LARGE] * (before == ROWS), "COMMIT")
    other(LARGE)
    assert db.http(ROWS) == [["first"], ["http"], ["large"]]


def test_transaction_cannot_use_the_lock_of_the_next_one(db):
    """The WAL has restarted, and has as many frames as before."""
    sql, other = db.create(), db.connect()
    sql("PRAGMA wal_checkpoint(TRUNCATE)", COPY, "BEGIN", LARGE)
    sql.lose_locks("dup")
    other("PRAGMA wal_checkpoint(TRUNCATE)", "INSERT INTO t VALUES('other')", "BEGIN IMMEDIATE")
    with pytest.raises(SqlError):
        sql("COMMIT")
    assert db.http(ROWS) == [["first"], ["other"]]


def test_page_from_a_rolled_back_transaction_is_not_committed(db):
    """The last transaction has all its locks. Only its journal shows what it has read."""
    sql, other = db.create("delete"), db.connect()
    sql("BEGIN", "SELECT * FROM u")
    sql.lose_locks("unlock")
    other("PRAGMA cache_size=2", "BEGIN", "UPDATE t SET v = 'wrong'", "INSERT INTO u VALUES(zeroblob(200000))")
    sql(ROWS, "COMMIT")
    other("ROLLBACK")
    with pytest.raises(SqlError):
        sql(LARGE)
    sql(LARGE)
    assert db.http(ROWS) == [["first"], ["large"]]


# ---- paths


def test_a_former_local_file_does_not_become_the_wal(db):
    db.sh(f"touch {db.path}-wal; ln {db.path}-wal {db.path}.link")
    db.connect()("PRAGMA journal_mode=wal", *TABLES)
    assert db.http(ROWS) == [["first"]]


def test_opening_for_append_changes_nothing(db):
    sql = db.create()
    db.sh(f": >> {db.path}")
    assert sql(LARGE, ROWS) == db.http(ROWS)


@pytest.mark.root
@pytest.mark.parametrize("change", ["umount -l 'a b'", "mount -t tmpfs none 'a b'"], ids=["unmounted", "covered"])
@pytest.mark.parametrize("is_second", [False, True])
def test_no_commit_goes_to_another_directory(db, change, is_second):
    """The second connection of a process takes no lock of the main file."""
    db.create()
    db.callback(db.sh, "while umount -l 'a b'; do :; done; rm -r 'a b'")
    db.sh("mkdir 'a b'; mount --bind mount 'a b'")
    sql, working = (db.connect(f"../a b/{db.path.name}") for _ in range(2))
    working(ROWS)
    if is_second:
        sql(ROWS, "!first, db = db, None", "PRAGMA busy_timeout=0")
    db.sh(f"{change}; touch 'a b/{db.path.name}'")  # SQLite gives a new WAL the mode of that file
    with pytest.raises(SqlError):
        sql("INSERT INTO t VALUES('local')")
    working(LARGE)
    assert db.http(ROWS) == [["first"], ["large"]]


def connect_again(sql):
    """The WAL is empty, so the second connection misses no page if it opens another one."""
    sql(ROWS, "PRAGMA wal_checkpoint(TRUNCATE)", "!first, db = db, None", "PRAGMA busy_timeout=0")


@pytest.mark.root
@pytest.mark.parametrize("is_second", [False, True])
def test_no_commit_goes_to_the_former_path_of_a_moved_directory(db, is_second):
    db.create()
    db.callback(db.sh, "umount -l former/data; rm -r former current")
    db.sh("mkdir -p current/data; mount --bind mount current/data")
    sql = db.connect(f"../current/data/{db.path.name}")
    if is_second:
        connect_again(sql)
    db.sh(f"mv current former; mkdir -p current/data; touch current/data/{db.path.name}")
    with pytest.raises(SqlError):
        sql("INSERT INTO t VALUES('local')")


@pytest.mark.root
@pytest.mark.parametrize("is_second", [False, True])
def test_no_commit_goes_to_a_new_root(db, is_second):
    db.create()
    sql = db.connect()
    if is_second:
        connect_again(sql)
    db.sh(f"mkdir -p jail{db.path.parent}; touch jail{db.path}")
    sql(f"!os.chroot('{db.mount.cluster.root}/jail')")
    with pytest.raises(SqlError):
        sql("INSERT INTO t VALUES('local')")


@pytest.mark.root
def test_bind_mount_of_only_the_main_file_is_refused(db):
    sql = db.create()
    db.callback(db.sh, "umount -l single", check=False)
    db.sh(f"touch single; mount --bind {db.path} single")
    with pytest.raises(SqlError, match="permission denied"):
        db.connect("../single")(LARGE)
    assert sql(LARGE, ROWS) == db.http(ROWS)


@pytest.mark.root
@pytest.mark.needs("setpriv")
def test_paths_are_checked_without_access_to_descriptors(cluster, node):
    mount = Mount(cluster, [node], wrapper=["setpriv", "--bounding-set=-sys_ptrace"]).start()
    with Database(node, mount) as db:
        working = db.create()
        db.callback(db.sh, "umount -l bound single", check=False)
        db.sh("mkdir bound; mount --bind mount bound")
        sql = db.connect(f"../bound/{db.path.name}")
        db.sh(f"umount -l bound; touch bound/{db.path.name}")
        with pytest.raises(SqlError):
            sql("INSERT INTO t VALUES('local')")
        assert working(LARGE, ROWS) == db.connect()(ROWS) == db.http(ROWS)
        db.sh(f"touch single; mount --bind {db.path} single")
        with pytest.raises(SqlError, match="permission denied"):
            db.connect("../single")(LARGE)


@pytest.mark.root
@pytest.mark.needs("setpriv")
def test_path_of_a_new_database_is_checked_without_access_to_descriptors(cluster, node):
    mount = Mount(cluster, [node], wrapper=["setpriv", "--bounding-set=-sys_ptrace"]).start()
    with Database(node, mount) as db:
        db.callback(db.sh, "umount -l bound", check=False)
        db.sh("mkdir bound; mount --bind mount bound")
        sql = db.connect(f"../bound/{db.path.name}")
        db.sh(f"umount -l bound; touch bound/{db.path.name}")
        with pytest.raises(SqlError, match="permission denied"):
            sql("CREATE TABLE local(v)")


@pytest.mark.root
@pytest.mark.needs("setpriv")
def test_closing_another_descriptor_does_not_refuse_a_connection(cluster, node):
    mount = Mount(cluster, [node], wrapper=["setpriv", "--bounding-set=-sys_ptrace"]).start()
    with Database(node, mount) as db:
        def lock(ending, at):
            file = db.enter_context(open(f"{db.path}{ending}", "r+b"))
            fcntl.lockf(file, fcntl.LOCK_SH, 1 if ending else 510, at)
            return file

        db.create()
        main = lock("", (1 << 30) + 2)  # the two locks with which SQLite connects
        os.close(os.open(db.path, os.O_RDONLY))
        lock("-shm", 128).close()
        main.close()
        with pytest.raises(PermissionError):
            lock("-shm", 128)
    assert "CAP_SYS_PTRACE" in mount.log()


@pytest.mark.root
@pytest.mark.needs("unshare")
def test_program_outside_of_the_pid_namespace_is_refused(cluster, node):
    """The mount could not notice that only the main file is bind-mounted."""
    mount = Mount(cluster, [node], wrapper=["unshare", "--pid", "--kill-child"]).start()
    cluster.callback(mount.kill)  # unshare does not pass SIGTERM on
    with Database(node, mount) as db:
        db.callback(db.sh, "umount -l single", check=False)
        db.sh("touch single; mount --bind mount/default.db single")
        with pytest.raises(SqlError, match="permission denied"):
            db.connect("../single")("CREATE TABLE local(v)")
    assert "run it in the PID namespace of the mount" in mount.log()


def test_connection_to_a_deleted_placeholder_gets_no_wal(cluster, node):
    mount = Mount(cluster, [node]).start()
    with Database(node, mount) as db:
        db.create().close()
        mount.terminate()
        early = db.connect()
        early("PRAGMA busy_timeout=0")
        db.path.unlink()
        mount.start()
        db.connect()("CREATE TABLE later(v)")
        with pytest.raises(SqlError):
            early("CREATE TABLE early(v)")
        early.close()
        assert db.connect()(LARGE, "SELECT name FROM sqlite_schema") == [["t"], ["u"], ["later"]]


def test_placeholder_that_is_deleted_under_the_mount_gets_no_local_wal(cluster, node):
    mount = Mount(cluster, [node])
    covered = os.open(mount.path, os.O_RDONLY)
    cluster.callback(os.close, covered)
    with Database(node, mount.start()) as db:
        db.create()
        sql = db.connect()
        db.sh(f"rm -r /proc/{os.getpid()}/fd/{covered}/{db.name}.db*")
        sql(LARGE)
        assert db.http(ROWS) == [["first"], ["large"]]
