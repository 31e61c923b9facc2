"""Random transactions of two programs, commits over HTTP and plain file operations on a real mount, against a model.

--rounds is the number of databases. Each gets 100 operations, chosen by its own seed, which counts from --seed.
"""
import collections
import contextlib
import dataclasses
import errno
import fcntl
import mmap
import os
import pathlib
import random
import shutil
import sqlite3
import struct
import subprocess

import pytest

from harness.mount import LOCK_LOSSES, Mount, SqlError

pytestmark = pytest.mark.fuse

OPERATIONS, KEYS, PAGE = 100, 8, 4096
READ_LOCK_0, INDEX_IN_USE = 123, 128  # bytes of the -shm file
SCHEMA = ["CREATE TABLE t(k INTEGER PRIMARY KEY, n, padding)", "CREATE INDEX by_n ON t(n)", "CREATE TABLE total AS SELECT 0 AS n"]
STATE = "SELECT k, n FROM t NOT INDEXED UNION ALL SELECT 'total', n FROM total"
JOURNALS = ["wal", "wal", "wal", "delete", "delete", "truncate", "persist"]


@dataclasses.dataclass
class Transaction:
    base: dict  # what it has read first
    state: dict
    has_writer: bool
    has_lost_locks: bool = False  # so its reads can be wrong
    may_fail: bool = False


class Run:
    """One database. `history` has each state that was committed."""

    def __init__(self, node, mount, programs, seed, counts):
        self.node, self.programs, self.counts, self.random = node, programs, counts, random.Random(seed)
        self.url, self.path = f"/databases/d{seed}", mount.path / f"d{seed}.db"
        self.history, self.oldest_readable, self.open, self.trace = [{"total": 0}], 0, {}, []
        self.settings = {}
        self.copies, self.folder, self.saved = {}, mount.path / f"Copies {seed}", pathlib.Path(mount.cluster.root, "saved")
        self.refused = set()  # paths at which a copy has failed
        self.last_backup = None, None
        self.folder.mkdir()
        self.next_sync_fails = set()  # Linux reports a refused write-back once to each open descriptor
        self.local, self.local_bytes = mount.path / "local.db", b"local" * 2000
        self.local.write_bytes(self.local_bytes)

    def http(self, sql):
        return self.node.request("POST", f"{self.url}/db/request", [sql], timeout_s=60).rows()

    def note(self, event, *details):
        self.counts[event] += 1
        self.trace.append((event, *details))

    def start(self, file):
        self.old_file = self.whole_file = file
        if self.random.random() < 0.5:
            self.note("refused copy")
            self.path.touch()
            with pytest.raises(PermissionError), open(self.path, "r+b") as f:
                f.write(file)
        assert self.node.request("PUT", self.url, timeout_s=60).status == 201
        assert self.node.send("POST", f"{self.url}/db/load", file, "application/octet-stream", 60).status == 200
        self.remote_commit(None)
        self.change_mode(self.programs[0])

    def step(self):
        sql = self.random.choice([*self.programs, *list(self.open) * 4])
        weights = {self.remote_commit: 3, self.file_operation: 2, self.local_write: 0.5, self.copy_operation: 1}
        if sql in self.open:
            weights |= {self.write: 10, self.read: 2, self.commit: 8 if self.open[sql].state != self.open[sql].base else 1,
                        self.roll_back: 1, self.lose_locks: 2}
        elif self.open:
            weights |= {self.begin: 6}
        else:
            weights |= {self.begin: 15, self.maintain: 2, self.change_mode: 0.5, self.back_up: 3}
        if self.writer_is_taken():
            del weights[self.remote_commit]
        self.random.choices(list(weights), list(weights.values()))[0](sql)

    def finish(self):
        while self.open:
            self.commit(next(iter(self.open)))
        for sql in self.programs:
            assert dict(sql("PRAGMA busy_timeout=60000", "PRAGMA synchronous=0", "BEGIN IMMEDIATE", STATE)) == self.history[-1]
            assert sql("REINDEX", "COMMIT", "PRAGMA integrity_check") == [["ok"]]
            sql.reopen(":memory:")
        self.compare()
        shutil.rmtree(self.folder)
        assert self.listed_copies() == {}
        assert self.node.request("DELETE", self.url, timeout_s=60).status == 200

    def compare(self):
        found = dict(self.http(f"{STATE} UNION ALL SELECT 'check', * FROM pragma_integrity_check"))
        assert found == {**self.history[-1], "check": "ok"}

    # ---- SQL

    def writer_is_taken(self):
        return any(t.has_writer for t in self.open.values())

    def change(self, state):
        """Returns a statement and the next state. The total depends on pages that it does not write."""
        key, n, dice = self.random.randrange(KEYS), self.random.randrange(1 << 30), self.random.random()
        if dice < 0.2:
            return f"UPDATE total SET n = n + {n} + (SELECT ifnull(sum(n), 0) FROM t)", {**state, "total": n + sum(state.values())}
        if dice < 0.35:
            return f"DELETE FROM t WHERE k = {key}", {k: v for k, v in state.items() if k != key}
        return f"REPLACE INTO t VALUES({key}, {n}, randomblob({self.random.choice([1, 1500, 9000, 30000])}))", {**state, key: n}

    def remote_commit(self, _):
        statement, state = self.change(self.history[-1])
        self.note("remote commit", statement)
        self.http(statement)
        self.history.append(state)

    def attempt(self, sql, *statements):
        """Returns None after an error that is allowed. The transaction has then ended."""
        self.trace.append((self.programs.index(sql), *statements))
        try:
            return sql(*statements)
        except SqlError as error:
            is_locked = str(error).endswith("database is locked")
            self.note("locked" if is_locked else "failed", str(error))
            if not is_locked and not (sql in self.open and self.open[sql].may_fail):
                assert sql in self.next_sync_fails, error
                assert str(error).endswith("disk I/O error")
                self.next_sync_fails.remove(sql)
        self.roll_back(sql)
        return None

    def begin(self, sql):
        immediate = self.random.random() < 0.7 and not self.writer_is_taken()
        rows = self.attempt(sql, f"PRAGMA busy_timeout={0 if self.open else 60000}", "BEGIN IMMEDIATE" if immediate else "BEGIN", STATE)
        if rows is None:
            return
        oldest = len(self.history) - 1 if immediate else self.oldest_readable
        assert dict(rows) in self.history[oldest:], "it reads other rows than those of its version"
        self.oldest_readable = self.history.index(dict(rows), oldest)
        self.open[sql] = Transaction(dict(rows), dict(rows), immediate)
        sql("PRAGMA busy_timeout=0")

    def read(self, sql):
        t = self.open[sql]
        rows = self.attempt(sql, "PRAGMA shrink_memory", STATE)
        assert rows is None or t.has_lost_locks or dict(rows) == t.state

    def write(self, sql):
        t = self.open[sql]
        statement, state = self.change(t.state)
        undoes = self.random.random() < 0.1
        if self.attempt(sql, *(["SAVEPOINT s", statement, "ROLLBACK TO s"] if undoes else [statement])) is not None:
            t.state = t.state if undoes else state
            t.has_writer = True

    def commit(self, sql):
        t = self.open[sql]
        if self.attempt(sql, "COMMIT") is None:
            return
        if t.state != t.base:
            self.note("commit")
            assert t.base == self.history[-1], "a commit was accepted on another version than it has read"
            self.oldest_readable = len(self.history)
            self.history.append(t.state)
        self.ended(sql)

    def roll_back(self, sql):
        self.note("rollback", self.programs.index(sql))
        with contextlib.suppress(SqlError):
            sql("ROLLBACK")
        self.ended(sql)

    def ended(self, sql):
        t = self.open.pop(sql, None)
        if t and t.has_lost_locks:
            self.disturb()
            for other in list(self.open):  # the WAL index is stored again only when no program writes
                self.commit(other)
            self.connect(sql)  # SQLite takes some locks only once, and keeps the pages that it has read without them
        self.compare()

    def disturb(self):
        for t in self.open.values():
            t.may_fail = True

    def may_restart_wal(self):
        lock = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, READ_LOCK_0, 1, 0)
        with open(f"{self.path}-shm", "rb") as index:
            return struct.unpack_from("h", fcntl.fcntl(index, fcntl.F_GETLK, lock)) != (fcntl.F_UNLCK,)

    def lose_locks(self, sql):
        t, how = self.open[sql], self.random.choice(list(LOCK_LOSSES))
        if t.has_lost_locks or (t.has_writer and self.may_restart_wal()):  # SQLite would sleep for ten seconds, and then fail
            return
        if self.settings[sql]["mmap_size"]:  # a mapped file must not get shorter
            how = "open"
        self.note(f"locks: {how}", self.programs.index(sql))
        sql.lose_locks(how)
        if how == "open":  # a mount keeps them
            return
        t.has_writer, t.has_lost_locks, t.may_fail = False, True, True
        if not self.writer_is_taken() and self.random.random() < 0.7:
            self.remote_commit(sql)

    def maintain(self, sql):
        statement = self.random.choice(["VACUUM", "PRAGMA wal_checkpoint", "PRAGMA wal_checkpoint(TRUNCATE)"])
        self.attempt(sql, "PRAGMA busy_timeout=60000", statement)
        self.old_file = self.path.read_bytes()

    def connect(self, sql):
        sql.reopen(self.path)
        self.next_sync_fails.discard(sql)
        settings = {"cache_size": [2, 500], "mmap_size": [0, 0, 0, 1 << 24], "synchronous": [0, 2, 2], "secure_delete": [0, 1]}
        self.settings[sql] = {name: self.random.choice(values) for name, values in settings.items()}
        self.attempt(sql, f"PRAGMA busy_timeout={0 if self.open else 60000}",
                     *(f"PRAGMA {name}={value}" for name, value in self.settings[sql].items()))

    def change_mode(self, sql):
        [other] = [each for each in self.programs if each is not sql]
        other.reopen(":memory:")
        self.connect(sql)
        self.attempt(sql, f"PRAGMA journal_mode={self.random.choice(JOURNALS)}")
        self.connect(other)

    # ---- files

    def overwrite(self, flags):
        """With pages of an earlier version, which SQLite would accept."""
        start = self.random.randrange(3) * PAGE
        with open(os.open(self.path, flags), "wb", buffering=0) as f:
            try:
                os.pwrite(f.fileno(), self.old_file[start:start + self.random.randint(1, 4) * PAGE], start)
            finally:
                self.disturb()

    def store(self):
        self.next_sync_fails = set(self.programs)
        self.disturb()
        with open(self.path, "r+b") as f, mmap.mmap(f.fileno(), 4 * PAGE) as mapping:
            mapping[PAGE:] = self.old_file[PAGE:4 * PAGE]
            mapping.flush()

    def evict(self):
        with open(self.path, "rb") as f:
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def file_operation(self, _):
        file = pathlib.Path(f"{self.path}{self.random.choice(['', '-wal', '-shm', '-journal'])}")
        allowed = {"read": self.path.read_bytes, "evict": self.evict, "list": lambda: os.listdir(self.path.parent), "touch": self.path.touch}
        refused = {"overwrite": lambda: self.overwrite(self.random.choice([os.O_RDWR, os.O_WRONLY])), "store": self.store,
                   "copy": lambda: file.write_bytes(self.old_file), "truncate": lambda: os.truncate(file, 0), "remove": file.unlink,
                   "rename": lambda: file.rename(self.local), "replace": lambda: self.local.rename(file)}
        name = self.random.choice([*allowed, *refused, "overwrite"])
        self.note(name, file.name)
        if name in allowed:
            allowed[name]()
            return
        with pytest.raises(OSError, match="not permitted|denied|No such file|busy") as failure:
            refused[name]()
        assert failure.value.errno != errno.EBUSY or (name in ("remove", "copy", "replace") and file == self.path)
        if name in ("overwrite", "store"):  # no lock is granted until the kernel has dropped these bytes
            with open(self.path, "rb"), open(f"{self.path}-shm", "rb") as index:
                fcntl.lockf(index, fcntl.LOCK_SH, 1, INDEX_IN_USE)

    def state_of(self, content):
        self.saved.write_bytes(content)
        with contextlib.closing(sqlite3.connect(self.saved)) as db:
            assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
            return dict(db.execute(STATE))

    def back_up(self, _):
        """No transaction is open."""
        self.note("backup")
        content, facts = self.path.read_bytes(), self.path.stat()
        assert (self.state_of(content), len(content)) == (self.history[-1], facts.st_size)
        assert self.last_backup[0] != facts.st_mtime_ns or self.last_backup[1] == self.history[-1]
        self.last_backup, self.whole_file = (facts.st_mtime_ns, self.history[-1]), content

    def listed_copies(self):
        return {d["path"].partition("/")[2]: d["name"] for d in self.node.request("GET", "/databases?match=copies-*", timeout_s=60).json()["databases"]}

    def copy_to(self, path, content):
        script = self.random.choice(['dd bs=1M of="$0"', 'dd bs=1M of=part && mv part "$0" || { rm -f part; false; }'])
        done = subprocess.run(["sh", "-c", script, path], input=content, cwd=self.folder, capture_output=True, check=False)
        if done.returncode:
            raise OSError(done.stderr.decode())

    def copy_with_wal(self, path):
        self.saved.write_bytes(self.whole_file)
        with contextlib.closing(sqlite3.connect(self.saved)) as db:
            db.executescript("PRAGMA journal_mode=WAL; UPDATE total SET n = n + 1")
            endings = self.random.sample(["", "-wal", "-shm"], 3)
            for ending in sorted(endings) if path in self.refused else endings:  # a WAL cannot follow a refused file
                self.copy_to(pathlib.Path(f"{path}{ending}"), pathlib.Path(f"{self.saved}{ending}").read_bytes())
            original = pathlib.Path(f"{path}.imported")
            assert original.read_bytes() == self.saved.read_bytes()
            original.unlink()
            return dict(db.execute(STATE))

    def copy_operation(self, _):
        """On other databases, whose states are in `copies`."""
        name, other = self.random.sample(["a.db", "A.b.sqlite"], 2)
        path = self.folder / name
        action = self.random.choice(["drop", "move", "read copy", "copy again"] if name in self.copies else ["import", "with wal", "partial"])
        self.note(action, name)
        if action in ("import", "copy again"):
            self.copy_to(path, self.whole_file)
            self.copies[name] = self.state_of(self.whole_file)
        elif action == "with wal":
            self.copies[name] = self.copy_with_wal(path)
        elif action == "partial":
            self.refused.add(path)
            with pytest.raises(OSError, match="Invalid argument|not permitted"):
                self.copy_to(path, self.whole_file[:self.random.randrange(16, len(self.whole_file))])
        elif action == "drop":
            path.unlink()
            del self.copies[name]
        elif action == "move" and other not in self.copies:
            path.rename(self.folder / other)
            self.copies[other] = self.copies.pop(name)
        else:
            assert self.state_of(path.read_bytes()) == self.copies[name]
        assert set(os.listdir(self.folder)) == set(self.copies)
        assert self.copies == {file: dict(self.node.request("POST", f"/databases/{database}/db/query", [STATE], timeout_s=60).rows())
                               for file, database in self.listed_copies().items()}

    def local_write(self, _):
        self.note("local write")
        with open(self.local, "r+b", buffering=0) as f:
            if self.random.random() < 0.5:
                self.local_bytes = self.random.randbytes(len(self.local_bytes))
                f.write(self.local_bytes)
            else:
                with pytest.raises(PermissionError):
                    f.write(self.old_file)
        assert self.local.read_bytes() == self.local_bytes


def test_random_operations_match_the_model(cluster, options, tmp_path):
    node = cluster.start()
    mount = Mount(cluster, [node], flags=["--allow-drop", "--local", "*/part"]).start()
    programs, counts = [mount.connect(sqlite=sqlite) for sqlite in ("system", "apsw")], collections.Counter()
    with contextlib.closing(sqlite3.connect(tmp_path / "file")) as local:
        local.executescript(";".join(["PRAGMA journal_mode=WAL", *SCHEMA]))
    for seed in range(options.seed, options.seed + (options.rounds or 8)):
        run = Run(node, mount, programs, seed, counts)
        try:
            run.start((tmp_path / "file").read_bytes())
            for _ in range(OPERATIONS):
                run.step()
            run.finish()
        except BaseException:
            print(*run.trace, f"to repeat it: --seed={seed} --rounds=1", sep="\n")
            raise
    print(dict(counts))


class Caller:
    """Runs file operations in a directory of its own. tools: a directory with cp, mv and rm under other names; None: by Python."""

    def __init__(self, name, node, mount, tools):
        self.name, self.node, self.tools, self.folder = name, node, tools, mount.path / name
        self.folder.mkdir()

    def run(self, operation, *names):
        """Returns whether it has succeeded."""
        paths = [self.folder / name for name in names]  # an absolute path stays as it is
        try:
            if operation == "use":
                with contextlib.closing(sqlite3.connect(f"file:{paths[0]}?mode=rw", timeout=60, uri=True, isolation_level=None)) as db:
                    db.execute("UPDATE total SET n = n + 1")
            elif self.tools:
                subprocess.run([self.tools[operation], *paths], capture_output=True, check=True)
            else:
                {"cp": shutil.copyfile, "mv": os.rename, "rm": os.unlink}[operation](*paths)
        except (OSError, sqlite3.Error, subprocess.CalledProcessError):
            return False
        return True

    def state(self, listed, trash):
        names = {d["path"].partition("/")[2]: d["name"] for d in listed if d["path"].startswith(f"{self.name}/")}
        assert set(names) <= set(os.listdir(self.folder))
        files = {file: self.node.request("POST", f"/databases/{names[file]}/db/query", ["SELECT n FROM total"]).rows() if file in names else "local"
                 for file in os.listdir(self.folder)}
        return files, [d["path"].partition("/")[2] for d in trash if d["path"].startswith(f"{self.name}/")]


def test_result_does_not_depend_on_the_caller(cluster, options, tmp_path):
    """This process is the script. It also uses SQLite on the mount. Each round has 100 operations of each caller."""
    node, choose = cluster.start(), random.Random(options.seed).choice
    mount = Mount(cluster, [node], flags=["--allow-drop"]).start()
    tools = {name: shutil.which(name) for name in ("cp", "mv", "rm")}
    renamed = {name: shutil.copy(path, tmp_path / f"tool{n}") for n, (name, path) in enumerate(tools.items())}
    callers = [Caller(name, node, mount, each) for name, each in {"tools": tools, "renamed": renamed, "script": None}.items()]
    for n in (1000, 2000):
        with contextlib.closing(sqlite3.connect(tmp_path / f"good{n}")) as db:
            db.executescript(";".join([*SCHEMA, f"UPDATE total SET n = {n}"]))
    (tmp_path / "partial").write_bytes((tmp_path / "good1000").read_bytes()[:-PAGE])
    (tmp_path / "text").write_text("text")
    names, sources = ["a.db", "b.sqlite", "c.data"], [tmp_path / name for name in ("good1000", "good2000", "partial", "text")]
    counts = collections.Counter()
    for _ in range(OPERATIONS * (options.rounds or 1)):
        name = choose(names)
        other = choose([each for each in names if each != name])
        step = choose([("cp", choose(sources), name)] * 3 + [("cp", other, name), ("mv", other, name), ("rm", name), ("use", name)])
        results = [caller.run(*step) for caller in callers]
        listed = [d for d in node.request("GET", "/databases").json()["databases"] if "path" in d]
        trash = node.request("GET", "/trash").json()["databases"]
        first, *others = [(result, caller.state(listed, trash)) for result, caller in zip(results, callers, strict=True)]
        assert others == [first, first], (step, sum(counts.values()))
        counts[step[0], results[0], "trash" if trash else ""] += 1
        for entry in trash:
            assert node.request("DELETE", "/trash", {"id": entry["id"]}).status == 200
    print(dict(counts))
    assert counts["cp", True, "trash"] > 0
