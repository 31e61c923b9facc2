"""`rqlited data inspect`, `verify` and `export` on the directories of stopped nodes (use/disaster.md, "Export the databases of a stopped node")."""
import contextlib
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import sqlite3
import subprocess
import tempfile
import time
import zlib

import pytest

from harness import NETWORK_ERRORS, Writers, program, sanitized, start_all, until, wait_leader

MODES = pytest.mark.parametrize("flags", [[], ["-on-disk"]], ids=["memory", "disk"])
MANY_SNAPSHOTS = ["-raft-snap", "24", "-raft-snap-int", "20ms"]
TABLE = "CREATE TABLE t(v, padding)"


def fingerprint(folder):
    paths = [pathlib.Path(folder), *pathlib.Path(folder).rglob("*")]
    return {p: (p.stat().st_ctime_ns, p.is_file() and zlib.crc32(p.read_bytes())) for p in paths}


def tool(command, folder, *more, wrapper=()):
    """Returns the report. The directory must stay as it is."""
    before = fingerprint(folder)
    done = subprocess.run([*wrapper, program("rqlited"), "data", command, folder, *more, "--json", "-quiet"], capture_output=True, text=True,
                          timeout=300, check=False, env={**os.environ, "TMPDIR": os.path.dirname(folder)})
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    assert (done.returncode, done.stderr) == ((0, "") if report["ok"] else (1, f"rqlited data {command}: {report['error']}\n"))
    assert fingerprint(folder) == before
    assert not list(pathlib.Path(folder).parent.glob("rqlited-tmp-*"))
    return report


class Export:
    def __init__(self, folder, *options, wrapper=()):
        self.folder = pathlib.Path(tempfile.mkdtemp(dir=os.path.dirname(folder)))
        self.report = tool("export", folder, self.folder, *options, wrapper=wrapper)
        self.databases = {d["name"]: d for d in self.report["databases"]}
        self.states = {name: d["state"] for name, d in self.databases.items()}
        self.problems = "\n".join(self.report["problems"])
        assert self.report["ok"] == (not self.problems), self.report
        assert self.problems or set(self.states.values()) <= {"complete", "unfilled"}
        assert set(os.listdir(self.folder)) == {"databases.json", *(d["file"] for d in self.databases.values() if "file" in d)}
        assert json.loads((self.folder / "databases.json").read_text())["databases"] == self.report["databases"]

    def path(self, name):
        return self.folder / self.databases[name]["file"]

    def values(self, name="default"):
        with contextlib.closing(sqlite3.connect(self.path(name))) as file:
            assert self.states[name] == "damaged" or file.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
            return [v for v, in file.execute("SELECT v FROM t")]


def execute(node, database, *statements):
    for statement in statements:
        node.request("POST", f"/databases/{database}/db/execute", [statement], 60).result()


def insert(node, database, *values):
    execute(node, database, *(["INSERT INTO t(v) VALUES(?)", v] for v in values))


def create(node, database, **body):
    assert node.request("PUT", f"/databases/{database}", body, 60).status == 201
    execute(node, database, TABLE)


def snapshot(node):
    assert node.request("POST", "/snapshot?trailing_logs=1", timeout_s=60).status in (200, 204)


def backup(node, database="default"):
    return node.request("GET", f"/databases/{database}/db/backup?fmt=delete", timeout_s=60).body


def flip(path, place):
    """place: an offset, or bytes of the file."""
    data = bytearray(path.read_bytes())
    data[place if isinstance(place, int) else data.rindex(place)] ^= 1
    path.write_bytes(data)


def test_arguments(cluster):
    assert "rqlited data export [options] DIRECTORY FOLDER" in cluster.run("data", "-h")[1]
    assert "-committed" in cluster.run("data", "export", "--help")[1]
    for arguments, status, text in [(["exprot"], 2, "unknown command"), (["export", "d"], 2, "FOLDER is missing"),
                                    (["verify", "-committed", "d"], 2, "not defined"), (["verify", "a", "b"], 2, "unexpected argument"),
                                    (["-node-id", "1"], 1, "arguments after data directory (data)"),
                                    (["verify", cluster.root], 1, "is not a data directory"), (["verify", "--", "-d"], 1, "cannot read -d")]:
        result = cluster.run("data", *arguments)
        assert result[0] == status
        assert text in result[2], result
    node = subprocess.run(["sh", "-c", 'ulimit -n 100; exec "$0" data', cluster.binary], cwd=cluster.root, capture_output=True, text=True,
                          timeout=60, check=False)
    assert "rqlited starting" in node.stderr, "it is a node, which the limit ends before it listens"


@pytest.mark.parametrize("mode", ["memory", "disk", "path"])
def test_export_equals_the_backups_of_the_node(cluster, mode):
    node = cluster.start(flags={"memory": [], "disk": ["-on-disk"], "path": ["-on-disk", "-on-disk-path", f"{cluster.root}/x.db"]}[mode])
    limits = {"size": 1000000, "statement_timeout": "2s"}
    execute(node, "default", TABLE)
    create(node, "shop", limits=limits)
    create(node, "dropped")
    snapshot(node)
    insert(node, "default", *range(20))
    assert node.request("PATCH", "/databases/shop", {"settings": {"maintenance": False}}).status == 200
    assert node.request("DELETE", "/databases/dropped").status < 300
    create(node, "late")
    expected = {name: backup(node, name) for name in ("default", "shop", "late")}
    status, _, error = cluster.run("data", "inspect", node.folder)
    assert status == 1
    assert "in use by a running node" in error
    node.kill()

    export = Export(node.folder)
    assert not export.problems
    assert {name: export.path(name).read_bytes() for name in export.databases} == expected
    assert export.databases["shop"]["limits"] == limits
    assert export.databases["shop"]["settings"]["maintenance"] is False
    assert export.report["log"]["committed_index"] == export.report["log"]["last_index"], "it is the only voter"
    if mode == "disk":
        new = cluster.start("new")
        subprocess.run([program("rqlite"), "-p", str(new.http), "-e", f".restore --all {export.folder}"], timeout=60, check=True)
        assert new.rows("SELECT count(*) FROM t") == [[20]]
        shop = new.request("GET", "/databases/shop").json()
        assert (shop["limits"], shop["settings"]["maintenance"]) == (limits, False)


def test_entries_that_are_not_known_to_be_committed(cluster):
    leader = cluster.start(flags=["-raft-heartbeat-timeout", "20s", "-raft-election-timeout", "20s", "-raft-leader-lease-timeout", "20s"])
    follower = cluster.start("2", flags=[*leader.flags, "-join", f"localhost:{leader.raft}"])
    until(lambda: leader.members()["2"]["voter"], "the second node votes")
    execute(leader, "default", TABLE)
    insert(leader, "default", "committed")
    snapshot(leader)
    follower.pause()
    with pytest.raises(NETWORK_ERRORS):
        leader.request("POST", "/db/execute", ["INSERT INTO t(v) VALUES('doubtful')"], 1)
    until(lambda: any(b"doubtful" in p.read_bytes() for p in pathlib.Path(leader.folder).glob("raft/*.seg")), "the entry is in the log")
    leader.kill()
    follower.kill()
    export = Export(leader.folder, "-entries")
    assert export.values() == ["committed", "doubtful"]
    assert [e["text"] for e in export.report["log"]["not_known_committed"]] == ["INSERT INTO t(v) VALUES('doubtful')"]
    assert Export(leader.folder, "-committed").values() == ["committed"]
    assert re.search(r"are not known to be committed.*\n.* default  INSERT", cluster.run("data", "inspect", "-entries", leader.folder)[1])


def test_a_sealed_journal_is_read(cluster):
    node = cluster.start(flags=["-on-disk"])
    execute(node, "default", TABLE)
    snapshot(node)
    with contextlib.closing(sqlite3.connect(f"file:{node.folder}/db.sqlite?mode=ro", uri=True)) as reader:
        reader.executescript("BEGIN; SELECT * FROM t")
        insert(node, "default", "in the journal")
        index = int(node.status("store.raft.last_log_index"))
        assert node.request("POST", "/snapshot", timeout_s=60).status >= 400, "the reader stalls it"
        insert(node, "default", "in the log")
        node.kill()
    assert b"in the journal" not in pathlib.Path(node.folder, "db.sqlite").read_bytes()
    export = Export(node.folder)
    assert not export.problems
    assert export.databases["default"]["snapshot_index"] == index
    assert export.values() == ["in the journal", "in the log"]


def test_a_complete_log_replaces_a_damaged_snapshot_and_repeats_loads(cluster):
    node = cluster.start()
    execute(node, "default", TABLE, "INSERT INTO t VALUES('loaded', randomblob(600000))")
    file = backup(node)
    for key in "ab":
        assert node.send("POST", "/db/load", file, "application/octet-stream", 60).status == 200
        node.request("POST", "/db/execute", [f"INSERT INTO t(v) VALUES('{key}')"], headers={"Idempotency-Key": key}).result()
    node.kill()
    flip(max(pathlib.Path(node.folder).glob("snapshot/*.main")), 5000)
    export = Export(node.folder)
    assert "offset 4096: page 2 is damaged" in export.problems
    assert (export.states, export.values()) == ({"default": "complete"}, ["loaded", "b"])
    node.start().exits_with(1, "rqlited data export")


# ---- damage -------------------------------------------------------------------------------------------------------------------

VALUES = {name: [f"{name} stored", f"{name} first", f"{name} second"] for name in ("default", "shop")}


@pytest.fixture(scope="module")
def original(shared_cluster):
    """The first of VALUES are only in the snapshots, and the others only in the log. "early" is a copy from before all of them."""
    node = shared_cluster.start(flags=["-on-disk", "-raft-snap-wal-size", "0"])
    execute(node, "default", TABLE)
    create(node, "shop")
    snapshot(node)
    node.kill()
    shutil.copytree(node.folder, f"{shared_cluster.root}/early")
    node.start().wait_ready()
    for name, values in VALUES.items():
        insert(node, name, values[0])
    create(node, "filler")
    execute(node, "filler", "CREATE TABLE big AS SELECT randomblob(17000000)", "CREATE TABLE covered_by_snapshots(x)")
    assert node.request("DELETE", "/databases/filler").status < 300
    snapshot(node)
    until(lambda: len(list(pathlib.Path(node.folder).glob("raft/*.seg"))) == 1, "the log is compacted")
    until(lambda: len(list(pathlib.Path(node.folder).glob("databases/0*"))) == 1, "the dropped database is removed")
    for i, name in itertools.product((1, 2), VALUES):
        insert(node, name, VALUES[name][i])
    node.kill()
    return pathlib.Path(node.folder)


@pytest.fixture
def folder(original, cluster):
    return shutil.copytree(original, pathlib.Path(cluster.root, "copy"), ignore=shutil.ignore_patterns("spare.*"), copy_function=shutil.copyfile)


def test_the_output_replaces_nothing(folder):
    assert "inside the data directory" in tool("export", folder, folder / "out")["error"]
    assert "no database" in tool("verify", folder, "-database", "nope")["error"]
    export = Export(folder, "-database", "shop")
    assert export.states == {"shop": "complete"}
    assert "has files" in tool("export", folder, export.folder)["error"]


def test_a_read_only_mount(folder):
    wrapper = ["unshare", "-m", "sh", "-ec", f'mount -o bind,ro {folder} {folder}; exec "$@"', "sh"]
    if not shutil.which("unshare") or subprocess.run([*wrapper, "true"], capture_output=True, check=False).returncode:
        pytest.skip("this user cannot mount")
    assert Export(folder, wrapper=wrapper).values() == VALUES["default"]


@pytest.mark.parametrize("files, place, problem", [
    ("**/*.a", 20, ""), ("raft/hard.?", 20, "no good copy of term and vote"), ("snapshot/*.main.sums", 0, "damaged checksums"),
    ("snapshot/*.keys", 200, "page 1 is damaged"), ("raft/*.seg", b"covered_by_snapshots", "of the log are lost")])
def test_damage_that_loses_no_data(folder, files, place, problem):
    for path in folder.glob(files):
        flip(path, place)
    export = Export(folder)
    assert problem in export.problems if problem else (export.problems, len(export.report["notes"])) == ("", 4)
    assert set(export.states.values()) == {"complete"}
    assert {name: export.values(name) for name in VALUES} == VALUES


def test_the_log_is_applied_to_a_damaged_page(folder):
    flip(folder / "db.sqlite", b"stored")
    export = Export(folder)
    assert "db.sqlite: offset 4096: page 2 is damaged" in export.problems
    assert export.states == {"default": "damaged", "shop": "complete"}
    assert export.path("default").name == "default.damaged.sqlite"
    assert export.values()[1:] == VALUES["default"][1:]
    assert tool("verify", folder)["problems"] == export.report["problems"]


def test_a_lost_entry_stops_only_its_database(folder):
    flip(next(folder.glob("raft/*.seg")), b"first")
    export = Export(folder)
    assert export.states == {"default": "complete", "shop": "outdated"}
    assert (export.values(), export.values("shop")) == (VALUES["default"], VALUES["shop"][:1])


@pytest.mark.parametrize("kept", [1, 2], ids=["missing", "truncated"])
def test_the_end_of_the_log_is_lost(folder, kept):
    segment = next(folder.glob("raft/*.seg"))
    os.truncate(segment, segment.read_bytes().index(b"second"))
    if kept == 1:
        shutil.rmtree(folder / "raft")
    export = Export(folder)
    assert set(export.states.values()) == {"outdated"}
    assert export.values("shop") == VALUES["shop"][:kept]


def test_without_the_catalog_only_the_names_are_lost(folder):
    for path in folder.glob("databases/catalog.?"):
        path.unlink()
    export = Export(folder)
    assert re.search(r"database id\.\d+: its name and its limits are lost", export.problems)
    assert [export.values(name) for name in export.databases] == list(VALUES.values())


def test_lost_records_and_a_lost_database(folder):
    for path in folder.glob("snapshot/record.?"):
        flip(path, 20)
    shutil.rmtree(next(folder.glob("databases/0*")))
    export = Export(folder)
    assert export.states == {"default": "damaged", "shop": "missing"}
    assert export.values() == VALUES["default"][:1]


def test_a_database_that_is_ahead_of_the_log(original, cluster):
    """As in a catch-up, which has fetched `shop`, but not yet `default`."""
    folder = shutil.copytree(original.with_name("early"), pathlib.Path(cluster.root, "copy"))
    shop = next(original.glob("databases/0*"))
    shutil.rmtree(folder / "databases" / shop.name)
    shutil.copytree(shop, folder / "databases" / shop.name)
    export = Export(folder)
    assert export.states["default"] == "outdated"
    assert (export.values(), export.values("shop")) == ([], VALUES["shop"][:1])


@pytest.mark.slow
def test_random_damage_gives_no_wrong_file(folder, options):
    rng = random.Random(1)
    files = {p: p.read_bytes() for p in sorted(folder.rglob("*")) if p.is_file() and p.stat().st_size}
    segment = next(folder.glob("raft/*.seg"))
    # Damage to the last batch cannot be told from a torn write.
    places = {segment: (files[segment].index(b"covered_by") - 2000, files[segment].index(b"second"))}
    for _ in range(options.rounds or 200):
        victims = set(rng.choices([*files, *[segment] * 8], k=rng.randint(1, 3)))
        for path in sorted(victims):
            at = rng.choice((rng.randrange(min(512, len(files[path]))), rng.randrange(*places.get(path, [len(files[path])]))))
            rng.choice((flip, flip, flip, os.truncate, lambda p, _: p.unlink()))(path, at)
        export = Export(folder)
        for name, state in export.states.items():
            expected = VALUES.get(name, VALUES["shop"])
            if state in ("complete", "outdated"):
                values = export.values(name)
                assert values == (expected if state == "complete" else expected[:len(values)]), (victims, export.report)
        for path in victims:
            path.write_bytes(files[path])


# ---- kills --------------------------------------------------------------------------------------------------------------------

NAMES = ("default", "shop")


def write_number(client, number):
    return client.request("POST", f"/databases/{NAMES[number % 2]}/db/execute",
                          [["INSERT INTO t VALUES(?, randomblob(?))", number, random.choice((10, 200, 5000))]])


def kill_under_load(leader, victims, turn):
    """Returns the acknowledged numbers."""
    with Writers([leader], send=write_number, count=4, first=turn * 10**6) as writers:
        until(lambda: len(writers.acknowledged()) > 50, "writes succeed")
        time.sleep(random.uniform(0, 0.05))
        for node in victims:
            node.process.kill()
    for node in victims:
        node.process.wait()
    return set(writers.acknowledged())


@MODES
@pytest.mark.parametrize("rounds", [2, pytest.param(50, marks=pytest.mark.slow)])
def test_export_after_a_kill_has_all_acknowledged_writes(cluster, flags, rounds):
    node, acknowledged = cluster.start(flags=flags + MANY_SNAPSHOTS), set()
    execute(node, "default", TABLE)
    create(node, "shop")
    for turn in range(rounds):
        acknowledged |= kill_under_load(node, [node], turn)
        export = Export(node.folder)
        assert not export.problems
        values = {name: export.values(name) for name in NAMES}
        assert acknowledged <= {*values["default"], *values["shop"]}
        shutil.rmtree(export.folder)
        node.start().wait_ready()
        for name in NAMES:
            assert node.request("POST", f"/databases/{name}/db/query?level=strong", ["SELECT count(*) FROM t"], 60).rows() == [[len(values[name])]]
    print(f"{len(acknowledged)} acknowledged writes")


@pytest.mark.slow
@MODES
def test_a_majority_of_a_killed_cluster_has_all_acknowledged_writes(cluster, flags, options):
    nodes = cluster.three(flags + MANY_SNAPSHOTS)
    execute(nodes[0], "default", TABLE)
    create(nodes[0], "shop")
    for turn in range(options.rounds or 10):
        leader = wait_leader(nodes)
        acknowledged, lacking = kill_under_load(leader, nodes, turn), {}
        for node in nodes:
            export = Export(node.folder)
            lacking[node] = len(acknowledged - {*export.values(), *export.values("shop")})
            shutil.rmtree(export.folder)
        print(f"the leader lacks {lacking[leader]} writes")
        assert list(lacking.values()).count(0) >= 2
        start_all(nodes)


@pytest.mark.slow
@MODES
def test_export_after_a_kill_during_loads(cluster, flags, options):
    node = cluster.start(flags=flags)
    execute(node, "default", TABLE, *["INSERT INTO t VALUES(0, randomblob(12000000))"] * 3)
    file = backup(node)

    def send(client, number):
        if number % 3 == 0:
            return client.request("POST", "/db/load", file, {"Content-Type": "application/octet-stream"})
        return client.request("POST", "/db/execute", ["VACUUM" if number % 3 == 1 else "INSERT INTO t(v) VALUES(random())"])

    for turn in range(options.rounds or 10):
        with Writers([node], send=send, first=turn):
            time.sleep(random.uniform(0.1, 0.8))
            node.kill()
        export = Export(node.folder)
        assert not export.problems
        node.start().wait_ready()
        node.rows("SELECT 1", "strong")
        assert zlib.crc32(export.path("default").read_bytes()) == zlib.crc32(backup(node))
        shutil.rmtree(export.folder)


@pytest.mark.slow
def test_export_after_a_kill_during_a_catch_up(cluster):
    leader = cluster.start(flags=["-on-disk"])
    node = cluster.start("2", flags=["-on-disk", "-raft-non-voter", "-join", f"localhost:{leader.raft}"])
    names = [f"d{i}" for i in range(20)]
    for name in names:
        create(leader, name)
    until(lambda: node.status("store.raft.applied_index") == leader.status("store.raft.last_log_index"), "it has all databases")
    node.terminate()
    for name in names:
        execute(leader, name, "INSERT INTO t VALUES(1, randomblob(2000000))")
    snapshot(leader)
    files = list(pathlib.Path(node.folder).glob("databases/*/db.sqlite"))

    def is_installed(file):
        with contextlib.suppress(FileNotFoundError):  # the node is replacing it
            return file.stat().st_size > 10**6
        return False

    node.start()
    while not any(map(is_installed, files)):
        assert node.running()
        time.sleep(0.001)
    node.kill()
    export = Export(node.folder)
    assert {(export.states[name], len(export.values(name))) for name in names} == {("complete", 1), ("outdated", 0)}


@pytest.mark.slow
def test_memory_does_not_depend_on_the_size(cluster):
    node = cluster.start(flags=["-on-disk", "-raft-snap-wal-size", "0"])
    grow = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 25000) INSERT INTO t SELECT i, randomblob(4000) FROM n"
    execute(node, "default", TABLE, *[grow] * 3)
    snapshot(node)
    execute(node, "default", grow, grow)
    node.kill()
    peak = pathlib.Path(cluster.root, "peak")
    measure = "import os, sys; pid = os.spawnv(os.P_NOWAIT, sys.argv[2], sys.argv[2:]); print(os.wait4(pid, 0)[2].ru_maxrss, file=open(sys.argv[1], 'w'))"
    export = Export(node.folder, wrapper=["python3", "-c", measure, peak])
    print(f"{int(peak.read_text()) // 1000} MB of memory for {export.databases['default']}")
    assert len(export.values()) == 125000
    assert sanitized(cluster.binary) or int(peak.read_text()) < 95000
