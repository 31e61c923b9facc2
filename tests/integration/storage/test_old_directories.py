"""Data directories of releases 1.0 and 1.1 are converted, and older ones are refused untouched (internals/formats.md, "Old data").
formats/test_old_releases.py runs the old programs; these tests need only files that they have written.

Each file in tests/fixtures/old has the directory of a node after old_data.record, and its result. The node `stopped` ran in memory and got
SIGTERM. The others had -on-disk, and were killed: `log` before its first snapshot, and `journal` while it applied the journal of its second.

directories_0.9.0.tar.xz has two directories of a node with one row: `log` after kill -9, and `snapshot` with -on-disk after SIGTERM.

directories_1.1.0.tar.xz has four directories of a single node after kill -9. `memory`, and `disk` for -on-disk, got these requests:

1. `default`, `idle`, `busy`, `before` and `dropped` get a table t with the row 'NAME 1'. `busy` has a size limit.
2. POST /snapshot.
3. `default` and `busy` get the row 'NAME 2'. `before` is renamed to `renamed`, and `dropped` is dropped.
4. `fork` is created from `busy`, and `late` with the row 'late 1'.

In the other two, `default` has the rows 1 to 31, of which 30 are in an automatic snapshot. `single` has no catalog. In
`unsaved`, the database `other` has an earlier row that is only in the log.

directories_converted.tar.xz has the same four after a start of 1.2.0 that failed to listen, just after the conversion. So their catalogs
are new, but their snapshots and logs are still those of 1.1."""
import contextlib
import itertools
import json
import os
import pathlib
import shutil
import sqlite3
import subprocess
import tarfile

import pytest

from harness import eventually, free_ports, old_data, program

REFUSAL = "was written by a version of rqlited before 1.0; nothing was changed. Save its data with tools/convert-old-data"
BUSY, NUMBERS = ["busy 1", "busy 2"], list(range(1, 32))
MANY = {"default": ["default 1", "default 2"], "idle": ["idle 1"], "busy": BUSY, "renamed": ["before 1"], "fork": BUSY, "late": ["late 1"]}
ROWS = {"memory": MANY, "disk": MANY, "single": {"default": NUMBERS}, "unsaved": {"default": NUMBERS, "other": ["other 1"]}}
EACH_OLD_DIRECTORY = pytest.mark.parametrize("release, directory", [("0.9.0", "log"), ("0.9.0", "snapshot")])
EACH_DIRECTORY_OF_1_1 = pytest.mark.parametrize("release, directory", [(release, d) for release in ("1.1.0", "converted") for d in ROWS])
EACH_RECORDING = pytest.mark.parametrize("release, case", [("1.0", "stopped"), ("1.0", "log"), ("1.0", "journal"), ("1.1", "journal")])

pytestmark = pytest.mark.usefixtures("own_network")  # a node with a new address dials the recorded one


def stored_node(cluster, release, directory):
    root = pathlib.Path(cluster.root, release)
    with tarfile.open(pathlib.Path(__file__).with_name(f"directories_{release}.tar.xz")) as archive:
        archive.extractall(root, (m for m in archive if m.name.startswith(directory)))
    node = cluster.node("1", flags=[] if directory in ("log", "memory") else ["-on-disk"])
    node.folder = str(root / directory)
    return node


@contextlib.contextmanager
def untouched(folder):
    """Compares all names and bytes, and the times of the last changes. Those also show a file that was created and removed."""
    def state():
        paths = [pathlib.Path(folder), *pathlib.Path(folder).rglob("*")]
        return {path: (path.stat().st_ctime_ns, path.is_file() and path.read_bytes()) for path in paths}

    before = state()
    yield
    after = state()
    assert [path for path in before | after if before.get(path) != after.get(path)] == []


def invite_changes(folder):
    """A start would create, repair, remove or rename each of these files."""
    os.remove(f"{folder}/lock")
    pathlib.Path(folder, "raft/hard.a").write_text("damaged")
    pathlib.Path(folder, "rqlite-load-1").write_text("temporary")
    pathlib.Path(folder, "raft/peers.json").write_text('[{"id": "1", "address": "localhost:1"}]')


def rows(node, databases):
    return {name: [v for v, in node.request("POST", f"/databases/{name}/db/query?level=strong", ["SELECT v FROM t"], 60).rows()]
            for name in databases}


@EACH_OLD_DIRECTORY
def test_a_node_refuses_an_old_directory(cluster, release, directory):
    node = stored_node(cluster, release, directory)
    with untouched(node.folder):
        node.start().exits_with(1, REFUSAL)
    invite_changes(node.folder)
    with untouched(node.folder):
        node.start().exits_with(1, REFUSAL)


@EACH_OLD_DIRECTORY
def test_the_offline_tools_refuse_an_old_directory(cluster, release, directory):
    folder = stored_node(cluster, release, directory).folder
    for arguments in ["inspect", folder], ["verify", folder], ["export", folder, f"{cluster.root}/exported"]:
        with untouched(folder):
            status, out, err = cluster.run("data", *arguments, timeout_s=120)
        assert status == 1
        assert REFUSAL in out + err


@EACH_OLD_DIRECTORY
def test_a_node_in_a_program_refuses_an_old_directory(cluster, release, directory):
    node = stored_node(cluster, release, directory)
    invite_changes(node.folder)
    command = [program("example_counter"), str(free_ports(1)[0]), node.folder, "-node-id=1", f"-raft-addr=localhost:{node.raft}", *node.flags]
    with untouched(node.folder):
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    assert REFUSAL in done.stderr


@EACH_RECORDING
def test_a_recorded_directory_opens_whole(cluster, release, case):
    node, expected = old_data.unpack(cluster, release, case)
    with untouched(node.folder):
        status, out, err = cluster.run("data", "export", node.folder, f"{cluster.root}/exported", timeout_s=120)
    assert status == 0, out + err
    for name, database in expected["databases"].items():
        with contextlib.closing(sqlite3.connect(f"{cluster.root}/exported/{name}.sqlite")) as file:
            assert [v for v, in file.execute("SELECT hex(name) FROM child NOT INDEXED")] == [row[3] for row in database["tables"]["child"]]
    node.start().wait_ready()
    old_data.check(node, expected)
    later = old_data.write_more(node)
    node.kill()
    node.start().wait_ready()
    assert old_data.content(node) == later


@pytest.mark.slow
@EACH_RECORDING
def test_a_conversion_survives_a_kill_at_any_point(cluster, release, case):
    node, expected = old_data.unpack(cluster, release, case)
    original, usual = shutil.move(node.folder, f"{cluster.root}/original"), node.env
    killing = node.preload("killed_at").env | {"AHEAD_S": usual["AHEAD_S"]}
    killing["LD_PRELOAD"] += ":" + usual["LD_PRELOAD"]
    for point in itertools.count(1):
        shutil.copytree(original, node.folder)
        node.env = killing | {"KILLED_AT": str(point)}
        node.start()
        eventually(lambda: not node.running() or node.settled(), node.tail)
        has_started = node.running()
        node.kill()
        node.env = usual
        node.start().wait_ready()
        old_data.check(node, expected)
        node.kill()
        shutil.rmtree(node.folder)
        if has_started:
            break
    assert point > 10


def test_a_conversion_continues_after_the_first_rename(cluster):
    node, expected = old_data.unpack(cluster, "1.0", "journal")
    os.rename(f"{node.folder}/image", f"{node.folder}/snapshot")
    node.start().wait_ready()
    assert old_data.content(node) == expected["databases"]


def test_a_node_in_a_program_converts_a_directory(cluster):
    node, expected = old_data.unpack(cluster, "1.0", "journal")
    command = [program("example_counter"), str(free_ports(1)[0]), node.folder, "-node-id=1", f"-raft-addr=localhost:{node.raft}", "-on-disk",
               f"-http-addr=localhost:{node.http}"]
    with subprocess.Popen(command) as application:
        try:
            eventually(node.ready, "the node of the program")
            tables = old_data.content(node)["default"]["tables"]
        finally:
            application.kill()
    assert tables["t"] == expected["databases"]["default"]["tables"]["t"]


@pytest.mark.parametrize("change, message", [
    (lambda folder: shutil.rmtree(f"{folder}/raft"), "image belongs to a log that is missing"),
    (lambda folder: shutil.copytree(f"{folder}/image", f"{folder}/snapshot"), "has two snapshots"),
], ids=["no log", "two snapshots"])
def test_a_directory_that_cannot_be_converted_is_refused(cluster, change, message):
    node, _ = old_data.unpack(cluster, "1.0", "stopped")
    change(node.folder)
    with untouched(node.folder):
        node.start().exits_with(1, message)


@EACH_DIRECTORY_OF_1_1
def test_a_directory_with_snapshots_of_1_1_opens(cluster, release, directory):
    node = stored_node(cluster, release, directory)
    expected = ROWS[directory]
    for end in (node.kill, node.terminate):
        node.start().wait_ready()
        assert rows(node, expected) == expected
        end()

    node.start().wait_ready()
    for name in expected:
        node.request("POST", f"/databases/{name}/db/execute", ["INSERT INTO t VALUES('new')"], 60).result()
    node.request("POST", "/snapshot", timeout_s=60)
    node.kill()
    node.start().wait_ready()
    assert rows(node, expected) == {name: [*old, "new"] for name, old in expected.items()}


def test_a_converted_catalog_keeps_its_names_and_limits(cluster):
    node = stored_node(cluster, "1.1.0", "memory")
    node.start().wait_ready()
    assert node.request("GET", "/databases/dropped").status == 404
    assert rows(node, ["busy"]) == {"busy": BUSY}
    busy = node.request("GET", "/databases/busy").json()
    assert busy["settings"]["real_digits"] == 15, "1.1 had no settings, and always used 15"
    assert busy["limits"]["size"] == 1000000


@EACH_DIRECTORY_OF_1_1
def test_a_directory_with_snapshots_of_1_1_is_exported(cluster, release, directory):
    exported = pathlib.Path(cluster.root, "exported")
    status, out, err = cluster.run("data", "export", stored_node(cluster, release, directory).folder, exported, timeout_s=120)
    assert status == 0, out + err
    found = {}
    for database in json.loads((exported / "databases.json").read_text())["databases"]:
        with contextlib.closing(sqlite3.connect(exported / database["file"])) as file:
            found[database["name"]] = [v for v, in file.execute("SELECT v FROM t")]
    assert found == ROWS[directory]


@pytest.mark.parametrize("first, second", [("torn", "old"), ("new", "old"), ("new", "torn")])
@pytest.mark.parametrize("directory", ["single", "disk"])  # `single` has no old catalog, so such a copy is missing
def test_a_conversion_continues_after_a_power_failure(cluster, directory, first, second):
    """The conversion writes one copy of the catalog, and then the other."""
    converted = pathlib.Path(stored_node(cluster, "converted", directory).folder, "databases")
    node = stored_node(cluster, "1.1.0", directory)
    catalog = pathlib.Path(node.folder, "databases")
    catalog.mkdir(exist_ok=True)
    for name, content in ("catalog.a", first), ("catalog.b", second):
        if content != "old":
            shutil.copy(converted / name, catalog)
        if content == "torn":
            os.truncate(catalog / name, 60)
    node.start().wait_ready()
    assert rows(node, ROWS[directory]) == ROWS[directory]


def test_a_new_snapshot_without_a_catalog_is_not_refused(cluster):
    """A node can crash before it has stored its first catalog."""
    node = cluster.start()
    node.execute("CREATE TABLE t AS SELECT 7 AS v")
    node.request("POST", "/snapshot", timeout_s=60)
    node.kill()
    shutil.rmtree(f"{node.folder}/databases")
    node.start().wait_ready()
    assert rows(node, ["default"]) == {"default": [7]}
