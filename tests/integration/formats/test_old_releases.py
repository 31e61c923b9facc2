"""What each earlier release has stored opens whole (internals/formats.md, "Old data"). These tests run the programs of those releases, which
tools/convert-old-data builds from the history of git. storage/test_old_directories.py has the part that needs only recorded files."""
import contextlib
import itertools
import json
import os
import pathlib
import shutil
import subprocess

import pytest

from harness import NETWORK_ERRORS, eventually, fixtures, old_data, program, start_all, wait_equal_bytes, wait_leader
from harness.old_data import COMMITS, Release, program_of
from harness.recording import back_up, call
from integration.storage.test_old_directories import untouched

pytestmark = pytest.mark.slow
EACH_MODE = pytest.mark.parametrize("on_disk", [False, True], ids=["memory", "disk"])
EACH_END = pytest.mark.parametrize("end", ["stopped", "killed"])
WITH_SQL, WITH_PAGES = list(COMMITS)[:2], list(COMMITS)[2:]


def each(names):
    return pytest.mark.parametrize("release", [Release(name) for name in names], ids=names)


def old_nodes(cluster, release, flags, count=1):
    cluster.binary = program_of(release.name)
    nodes = cluster.three(flags) if count == 3 else [cluster.start(flags=flags)]
    cluster.binary = program("rqlited")
    return nodes


def archive_config(cluster):
    return fixtures.backup_config(cluster, interval="1h", archive=True, archive_interval="20ms", archive_retention="1h",
                                  archive_snapshot_interval="1h")


def wait_archived(node):
    index = int(node.status("store.raft.applied_index"))
    eventually(lambda: int(node.status("auto_backups.archive.last_index")) >= index, node.tail, 60)


def stop(node, end):
    node.terminate() if end == "stopped" else node.kill()


def upgrade(nodes):
    for node in nodes:
        node.binary = program("rqlited")
    return start_all(nodes)


def convert(cluster, *arguments):
    command = [old_data.TOOL, *arguments, "--rqlited", program("rqlited"), "--output", f"{cluster.root}/saved"]
    return subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)


def converted(cluster, *arguments):
    done = convert(cluster, *arguments)
    assert done.returncode == 0, done.stderr
    return loaded(cluster, f"{cluster.root}/saved")


def loaded(cluster, folder):
    """The content of a new cluster that has loaded the folder."""
    node = cluster.start("new")
    subprocess.run([program("rqlite"), "-p", str(node.http), "-e", f".restore --all {folder}"], check=True, timeout=120, stdin=subprocess.DEVNULL)
    return old_data.content(node)


def check_opens(nodes, expected):
    """After the first start, after a kill, and after further writes with a snapshot. The last node has made the recorded writes."""
    for _ in range(2):
        for node in upgrade(nodes):
            old_data.check(node, expected, has_changes=node is nodes[-1])
        for node in nodes:
            node.kill()
    later = old_data.write_more(wait_leader(upgrade(nodes)))
    for node in nodes:
        assert old_data.content(node) == later
        call(node, "POST", "/snapshot")
    for node in nodes:
        node.kill()
    assert [old_data.content(node) for node in upgrade(nodes)] == [later] * len(nodes)


@each(list(COMMITS))
@EACH_MODE
@pytest.mark.parametrize("end", ["stopped", "killed", "killed without a snapshot"])
def test_the_directory_of_a_node(cluster, release, on_disk, end):
    node, = old_nodes(cluster, release, release.flags(on_disk))
    expected = old_data.record(node, release, takes_snapshot=end != "killed without a snapshot")
    stop(node, end)
    with untouched(node.folder):
        if release >= "1.0":
            status, out, err = cluster.run("data", "export", node.folder, f"{cluster.root}/saved", timeout_s=120)
            assert status == 0, out + err
            assert loaded(cluster, f"{cluster.root}/saved") == expected["databases"]
        else:
            node.binary = program("rqlited")
            node.start().exits_with(1, "tools/convert-old-data")
            assert converted(cluster, "directory", node.folder, "--foreign-keys=on") == expected["databases"]
    if release >= "1.0":
        check_opens([node], expected)


@each(list(COMMITS))
@EACH_MODE
@EACH_END
def test_the_directories_of_a_cluster(cluster, release, on_disk, end):
    """The first directory lacks all writes."""
    nodes = old_nodes(cluster, release, release.flags(on_disk), 3)
    leader = wait_leader(nodes)
    nodes.sort(key=lambda node: node is leader)
    stop(nodes[0], end)
    expected = old_data.record(nodes[-1], release)
    for node in nodes[1:]:
        stop(node, end)
    if release >= "1.0":
        check_opens(nodes, expected)
        wait_equal_bytes(nodes)
    else:
        refused = convert(cluster, "directory", nodes[0].folder, "--foreign-keys=on")
        assert (refused.returncode, "Name the directories of all" in refused.stderr) == (1, True)
        assert converted(cluster, "directory", *(node.folder for node in nodes), "--foreign-keys=on") == expected["databases"]


@each(list(COMMITS)[1:])  # the first one has no automatic backups
@EACH_MODE
@EACH_END
def test_a_log_archive(cluster, release, on_disk, end):
    config = archive_config(cluster)
    node, = old_nodes(cluster, release, [*release.flags(on_disk), "-auto-backup", config])
    expected = old_data.record(node, release)["databases"]
    wait_archived(node)
    if release >= "1.2":
        back_up(node)
    stop(node, end)
    with untouched(f"{cluster.root}/store"):
        if release >= "1.2":
            assert old_data.content(cluster.start("new", flags=["-auto-restore", config, "-restore-to", "latest"])) == expected
        else:
            for name, target in ("refused", []), ("refused-latest", ["-restore-to", "latest"]):
                cluster.node(name, flags=["-auto-restore", config, *target]).start().exits_with(1, "tools/convert-old-data")
            assert converted(cluster, "archive", config, "--release", release.name, "--foreign-keys=on") == expected


def test_the_periodic_backup_of_several_databases(cluster):
    release, config = Release("1.1"), fixtures.backup_config(cluster, interval="50ms")
    node, = old_nodes(cluster, release, [*release.flags(False), "-auto-backup", config])
    old_data.write(node, release)
    index = call(node, "POST", "/db/execute?raft_index", ["INSERT INTO t(v) VALUES('last')"]).json()["raft_index"]
    expected = old_data.content(node)
    eventually(lambda: int(node.status("auto_backups.databases_index")) >= index - 1, node.tail, 60)
    eventually(lambda: f'"{index}_databases"' in pathlib.Path(cluster.root, "store/METADATA.json").read_text(), node.tail, 60)
    node.kill()
    assert converted(cluster, "archive", config, "--release=1.1", "--periodic") == expected


@each(["1.0", "1.1"])
@EACH_MODE
def test_a_node_that_was_killed_at_any_point_of_a_snapshot(cluster, release, on_disk):
    old, = old_nodes(cluster, release, release.flags(on_disk))
    expected = old_data.record(old, release)
    old.kill()
    original = shutil.move(old.folder, f"{cluster.root}/original")
    new = cluster.node("1", ports=(old.http, old.raft), flags=old.flags)
    old.preload("killed_at")
    for point in itertools.count(1, 1 if release.name == "1.0" else 5):  # 1.1 has five databases, and today's names of files
        shutil.copytree(original, old.folder)
        old.env["KILLED_AT"] = str(point)
        old.start()
        eventually(lambda: not old.running() or old.settled(), old.tail)
        has_finished = False
        with contextlib.suppress(*NETWORK_ERRORS):
            has_finished = old.request("POST", "/snapshot", None, 60).status == 200
        old.kill()
        old_data.check(start_all([new])[0], expected)
        new.kill()
        shutil.rmtree(old.folder)
        if has_finished:
            break
    assert point > 20


@each(WITH_PAGES)
def test_a_new_member_receives_old_snapshots_and_entries(cluster, release):
    node, = old_nodes(cluster, release, release.flags(True))
    expected = old_data.record(node, release)
    call(node, "POST", "/snapshot?trailing_logs=1")
    node.kill()
    upgrade([node])
    new = cluster.start("2", flags=["-join", f"localhost:{node.raft}"])
    wait_equal_bytes([node, new])
    new.kill()
    wait_equal_bytes([node, *start_all([new])])
    assert old_data.content(new) == expected["databases"]


@each(WITH_PAGES)
def test_an_upgraded_node_continues_its_backups(cluster, release):
    config = archive_config(cluster)
    node, = old_nodes(cluster, release, [*release.flags(True), "-auto-backup", config])
    expected = old_data.record(node, release)
    wait_archived(node)
    node.kill()
    back_up(upgrade([node])[0])
    node.kill()
    assert old_data.content(cluster.start("new", flags=["-auto-restore", config])) == expected["databases"]


@each(list(COMMITS))
@pytest.mark.parametrize("end", ["stopped", "killed"])
def test_a_node_that_was_recovered_alone(cluster, release, end):
    """Its log still has the members of the former cluster."""
    nodes = old_nodes(cluster, release, release.flags(True), 3)
    node = wait_leader(nodes)
    expected = old_data.record(node, release, takes_snapshot=False)
    cluster.binary = node.binary
    nodes.append(cluster.start("4", flags=[*release.flags(True), "-join", f"localhost:{node.raft}"]))
    cluster.binary = program("rqlited")
    for member in nodes:
        member.kill()
    pathlib.Path(node.folder, "raft/peers.json").write_text(json.dumps([{"id": node.name, "address": f"localhost:{node.raft}"}]))
    node.flags = release.flags(True)
    node.start().wait_ready()
    if release >= "1.2":
        node.execute("PRAGMA user_version = 7")  # it waits for the end of the recovery
    else:
        eventually(lambda: node.counter("store.num_snapshots"), node.tail)
    stop(node, end)
    if release >= "1.0":
        check_opens([node], expected)
        assert list(node.members()) == [node.name]
    else:
        assert converted(cluster, "directory", node.folder, "--foreign-keys=on") == expected["databases"]


@each(["1.0", "1.1"])
def test_an_unfinished_recovery_is_refused_untouched(cluster, release):
    nodes = old_nodes(cluster, release, release.flags(True), 3)
    node = wait_leader(nodes)
    expected = old_data.record(node, release)
    for member in nodes:
        member.kill()
    members = [next(member for member in nodes if member is not node), node]
    peers = json.dumps([{"id": member.name, "address": f"localhost:{member.raft}"} for member in members])
    for member in members:
        pathlib.Path(member.folder, "raft/peers.json").write_text(peers)
        member.flags = release.flags(True)
    node.start()
    eventually(lambda: os.path.exists(f"{node.folder}/raft/peers.info"), node.tail)
    node.kill()
    old, node.binary = node.binary, program("rqlited")
    with untouched(node.folder):
        node.start().exits_with(1, "Run the node with that release until its cluster accepts writes")
    node.binary = old
    for member in start_all(members):
        eventually(lambda: member.counter("store.num_snapshots"), member.tail)
    for member in members:
        member.kill()
    check_opens(members, expected)


@each(WITH_PAGES)
def test_a_file_at_another_path_and_a_shared_pragma(cluster, release):
    node, = old_nodes(cluster, release, ["-on-disk", "-on-disk-path", f"{cluster.root}/elsewhere.db", "-cdc-config", "stream"])
    node.execute("PRAGMA foreign_keys = ON")
    expected = old_data.record(node, release)
    node.execute("PRAGMA foreign_keys = ON")  # a load may have reset it
    node.kill()
    check_opens([node], expected)
    assert node.rows("SELECT count(*) FROM child WHERE id NOT IN (SELECT id FROM t)") == [[0]]
    assert "FOREIGN KEY" in node.request("POST", "/db/execute", ["INSERT INTO child VALUES(-1, '')"]).text


@each(WITH_SQL)
def test_the_tool_refuses_before_it_writes(cluster, release):
    node, = old_nodes(cluster, release, [])
    node.execute("CREATE TABLE t(v)")
    for arguments, message in [([], "Add --foreign-keys=on"), (["--foreign-keys=off"], "is in use: stop its node first"),
                               ([node.folder, "--foreign-keys=off"], "belong to the same node")]:
        done = convert(cluster, "directory", node.folder, *arguments)
        assert (done.returncode, message in done.stderr) == (1, True), done.stderr
        assert not list(pathlib.Path(cluster.root).glob("saved*"))


def test_an_archive_of_1_1_is_not_converted_in_part_by_1_0(cluster):
    release, config = Release("1.1"), archive_config(cluster)
    node, = old_nodes(cluster, release, [*release.flags(False), "-auto-backup", config])
    old_data.write(node, release)
    wait_archived(node)
    node.kill()
    done = convert(cluster, "archive", config, "--release=1.0")
    assert (done.returncode, "failed to restore from the archive" in done.stderr) == (1, True), done.stderr


def test_an_archive_of_sql_is_not_converted_with_the_wrong_program_or_without_its_flag(cluster):
    release, config = Release("0.9"), archive_config(cluster)
    node, = old_nodes(cluster, release, [*release.flags(False), "-auto-backup", config])
    node.execute("CREATE TABLE t(v)")
    wait_archived(node)
    node.kill()
    for argument, message in ("--release=1.1", "has no archive"), ("--release=0.9", "Add --foreign-keys=on"):
        done = convert(cluster, "archive", config, argument)
        assert (done.returncode, message in done.stderr) == (1, True), done.stderr
        assert not list(pathlib.Path(cluster.root).glob("saved*"))
