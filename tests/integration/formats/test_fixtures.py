"""Today's programs read the fixtures of every release, and write the same formats unless there is a new version.
docs/internals/formats.md explains what to do if one of these tests fails. tests/unit/catalog/test_recorded.c reads the frames."""
import contextlib
import json
import pathlib
import re
import sqlite3
import time

import pytest

from harness import ROOT, Cluster, eventually, fixtures, recording
from harness.mount import Mount

NEWEST = fixtures.releases()[-1]
CLUSTER_VERSION = "version.h CLUSTER_VERSION_MAX"


@pytest.fixture(scope="module", params=[*(path.name for path in fixtures.releases()), pytest.param("today", marks=[pytest.mark.slow, pytest.mark.fuse])])
def release(request, tmp_path_factory):
    """The folder of each release, and a new recording, so that tools/fixtures still works when the next release is made."""
    if request.param != "today":
        return fixtures.FOLDER / request.param
    recording.record(folder := tmp_path_factory.mktemp("fixtures"))
    return folder


def tool(cluster, *arguments):
    status, out, err = cluster.run(*arguments, timeout_s=120)
    assert status == 0, out + err


def check_folder(folder, databases):
    assert {path.stem for path in pathlib.Path(folder).glob("*.sqlite")} == databases.keys()
    for name, expected in databases.items():
        with contextlib.closing(sqlite3.connect(f"{folder}/{name}.sqlite")) as db:
            assert [v for v, in db.execute("SELECT v FROM t")] == expected["rows"]


def check_directory(cluster, content):
    tool(cluster, "data", "export", f"{cluster.root}/node", f"{cluster.root}/exported")
    trash = {f"trash-{number}": {"rows": [name]} for number, name, _ in content.get("trash", [])}
    check_folder(f"{cluster.root}/exported", content["databases"] | trash)
    # An idempotency key expires after a day, so the node runs a minute after the recording.
    ahead_s = content["changes"][-1]["commit_timestamp"] // 1000 + 60 - int(time.time())
    node = cluster.node("node", flags=fixtures.NODE_FLAGS).preload("wrong_clock", AHEAD_S=str(ahead_s))
    node.start().wait_ready()
    assert fixtures.databases(node) == content["databases"]
    assert fixtures.changes(node) == content["changes"] != []
    assert fixtures.leases(node) == content["leases"] != []
    fixtures.keyed_write(node).result()  # the stored key prevents a second row
    recording.call(node, "POST", "/snapshot")
    node.kill()
    node.start().wait_ready()
    assert fixtures.databases(node) == content["databases"]
    if "trash" in content:
        check_trash_and_migrations(node, content)


def check_trash_and_migrations(node, content):
    """One half of them was recorded in a snapshot, and the other half in the log."""
    assert fixtures.trash(node) == content["trash"] != []
    assert fixtures.migrations(node) == content["migrations"] != []
    for number, *_ in content["trash"]:
        recording.call(node, "POST", "/trash", {"id": number})
    for place in "snapshot", "log":
        recording.write(node, f"{place}-migrating", "meanwhile")
        recording.call(node, "POST", f"/databases/{place}-migrating/db/migration")
        databases = fixtures.databases(node)
        assert databases[f"{place}-removed"]["rows"] == [f"{place}-removed"]
        assert databases[f"{place}-migrating"]["rows"] == [f"{place}-migrating".upper(), "meanwhile"]


def check_backup(cluster, content):
    config = fixtures.backup_config(cluster)
    assert any(path.name.split("-")[3] != "0" for path in pathlib.Path(cluster.root).glob("store/db.archive/[!.]*.image*")), "an increment"
    tool(cluster, "backup", "verify", config)
    for index, databases in content["moments"].items():
        tool(cluster, "backup", "restore", f"-restore-index={index}", config, f"{cluster.root}/{index}")
        check_folder(f"{cluster.root}/{index}", databases)
    assert fixtures.databases(cluster.start("restored", flags=["-auto-restore", config])) == content["databases"]


@pytest.mark.parametrize("check", [check_directory, check_backup])
def test_stored_data_is_read(cluster, release, check):
    check(cluster, fixtures.unpack(cluster, release))


def test_a_recovery_and_a_dispute_are_read(cluster, release):
    content = fixtures.unpack(cluster, release).get("succession")
    if not content:
        assert json.loads((release / "numbers.json").read_text())[CLUSTER_VERSION] == 1
        return
    config = fixtures.backup_config(cluster, "disputed")
    survivor = cluster.start("survivor")
    replaced = cluster.node("replaced", flags=["-raft-adv-addr", content["replaced_address"]]).start()
    assert survivor.status("store.cluster_id") == content["cluster_id"]
    assert fixtures.databases(survivor)["default"]["rows"] == ["before", "recovered"]
    eventually(lambda: f"cluster {content['cluster_id']} has replaced its cluster" in replaced.log(), replaced.tail)

    status, _, error = cluster.run("backup", "restore", config, f"{cluster.root}/refused", timeout_s=120)
    assert (status, "-restore-cluster" in error) == (1, True), error
    for branch, target, rows in [(content["cluster_id"], "-restore-to=latest", ["before", "recovered", "from the clone"]),
                                 (content["former_id"], f"-restore-index={content['former_index']}", ["before"])]:
        tool(cluster, "backup", "restore", target, f"-restore-cluster={branch}", config, f"{cluster.root}/{branch}")
        check_folder(f"{cluster.root}/{branch}", {"default": {"rows": rows}})


def test_recorded_clients_get_the_recorded_responses(cluster, release):
    def stable_part(path, body):
        """Without the mark of a lease or the index of a version, which depend on the entries that this start adds."""
        at = 18 if path.startswith("/leases") else 19
        return body[:at] + body[at + 8:]

    fixtures.unpack(cluster, release)
    node = cluster.start("node", flags=fixtures.NODE_FLAGS)
    for path, status, request, recorded in map(str.split, (release / "exchanges.txt").read_text().splitlines()):
        response = node.send("POST", path, bytes.fromhex(request), recording.BINARY, 60)
        assert (response.status, response.body[:2].hex()) == (int(status), recorded[:4]), response
        if response.status == 200:
            assert stable_part(path, response.body) == stable_part(path, bytes.fromhex(recorded)), request
    assert fixtures.databases(node)["idle"]["rows"] == ["idle 1", "from librqlite"]


@pytest.mark.fuse
def test_a_mount_reads_the_replicas_without_the_cluster(cluster, release):
    content = fixtures.unpack(cluster, release)
    mount = Mount(cluster, [cluster.node("stopped")], flags=["--state", f"{cluster.root}/replicas", "--max-staleness", "unlimited"]).start()
    assert [v for v, in mount.connect("busy.db")("SELECT v FROM t")] == content["databases"]["busy"]["rows"]


def test_the_current_release_has_fixtures():
    assert NEWEST.name == pathlib.Path(ROOT, "VERSION").read_text().strip(), "run tools/fixtures"


def test_kinds_and_flags_change_only_with_a_cluster_version(release):
    recorded, now = json.loads((release / "numbers.json").read_text()), fixtures.numbers()
    if now[CLUSTER_VERSION] == recorded[CLUSTER_VERSION]:
        added = {name for name in now.keys() - recorded.keys() if not name.startswith("health.h")}  # a receiver skips unknown conditions
        assert (added, {name: now.get(name) for name in recorded}) == (set(), recorded), "a new kind, flag or format needs a new cluster version"
    permanent = {name: value for name, value in recorded.items() if not re.search("MAGIC|VERSION|FORMAT_MAX|_BYTES|FORCED_", name)}
    assert {name: now.get(name) for name in permanent} == permanent, "a released number never changes"


def test_files_change_their_layout_only_with_a_cluster_version(cluster):
    recording.stored(cluster)
    with Cluster(cluster.binary) as recorded:
        fixtures.unpack(recorded, NEWEST)
        has_new_version = fixtures.numbers()[CLUSTER_VERSION] > json.loads((NEWEST / "numbers.json").read_text())[CLUSTER_VERSION]
        assert has_new_version or fixtures.layout(cluster.root) == fixtures.layout(recorded.root)
