"""Incremental snapshots, their schedule, and POST /auto-backup (reference/backups.md, "Uploads" and "Snapshots of the databases")."""
import os
import pathlib
import subprocess
import threading
import time

import pytest

from common import BOTH_MODES
from harness import eventually, program, wait_leader
from integration.databases.test_databases_backup import ARCHIVE, archived, configure, objects, populate, state, write

FILL = "CREATE TABLE big AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000) SELECT randomblob(2000) AS v FROM n"


def back_up(node):
    answers = []
    eventually(lambda: answers.append(node.request("POST", "/auto-backup", None, 60)) or answers[-1].status != 503, node.tail, 60)
    assert answers[-1].status == 200, answers[-1].text
    return answers[-1].json()["index"]


@BOTH_MODES
def test_a_snapshot_has_only_the_changed_pages_also_after_a_restart(cluster, flags):
    path = configure(cluster, interval="1h", export=False, archive_retention="24h")
    node = cluster.start("n", flags=["-auto-backup", path, *flags])
    node.execute(FILL)
    assert populate(node) <= back_up(node)
    moments = {}
    for value in range(3):
        before = objects(cluster, "*")
        write(node, "default", value)
        if value == 1:
            node.kill()
            node.start().wait_ready()
        index = back_up(node)
        moments[index] = state(node)
        assert sum(map(os.path.getsize, objects(cluster, "*") - before)) < 20000
    assert back_up(node) == index, "nothing has changed"
    assert os.listdir(f"{cluster.root}/store") == ["db.archive"]
    new = cluster.start("new", flags=["-auto-restore", path])
    assert state(new) == moments[index]
    assert new.rows("PRAGMA integrity_check") == [["ok"]]
    assert state(cluster.start("past", flags=["-auto-restore", path, f"-restore-index={min(moments)}"])) == moments[min(moments)]


def test_any_node_backs_up_now_and_a_failure_is_its_answer(cluster):
    assert cluster.start("plain").request("POST", "/auto-backup").status == 400
    nodes = cluster.three(flags=["-auto-backup", configure(cluster, interval="1h")])
    leader = wait_leader(nodes)
    follower = next(n for n in nodes if n is not leader)
    assert write(leader, "default", "x") <= back_up(leader)
    eventually(lambda: follower.request("POST", "/auto-backup?redirect").status == 301, follower.tail)
    assert write(leader, "default", "relayed") <= back_up(follower)
    os.remove(f"{cluster.root}/store/db")
    back_up(leader)
    assert os.path.exists(f"{cluster.root}/store/db")
    os.rename(f"{cluster.root}/store", f"{cluster.root}/moved")
    write(leader, "default", "y")
    for node in leader, follower:
        assert node.request("POST", "/auto-backup", None, 60).status == 500


def test_schedule_and_age_follow_the_store(cluster):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster, interval="1h", export=False)])
    write(node, "default", "x")
    back_up(node)
    write(node, "default", "y")

    def restart_after(minutes):
        node.kill()
        manifest, = map(pathlib.Path, objects(cluster, "*.manifest"))
        fields = manifest.name.split("-")
        fields[4] = str(int(time.time() - minutes * 60) * 1000)
        manifest.rename(manifest.with_name("-".join(fields)))
        node.start().wait_ready()

    def age():
        return float((node.request("GET", "/metrics").text.partition("\nrqlited_auto_backup_age_seconds ")[2] or "0").split()[0])

    restart_after(30)
    eventually(lambda: age() >= 1800, node.tail, 60)
    assert node.counter("uploader.num_uploads_ok") == 0
    restart_after(61)
    eventually(lambda: node.counter("uploader.num_uploads_ok") == 1, node.tail, 60)
    assert age() < 1800

    node.kill()
    folder = pathlib.Path(cluster.root, "store/db.archive")
    moved = folder.rename(folder.with_name("moved"))
    folder.touch()  # it cannot be listed
    node.start().wait_ready()
    eventually(lambda: age() > 1e9, node.tail, 60)
    folder.unlink()
    moved.rename(folder)
    back_up(node)
    assert age() < 1800


def test_an_export_with_a_time_is_not_restored_with_an_earlier_snapshot(cluster):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster, interval="1h", timestamp=True)])
    populate(node)
    back_up(node)
    before = objects(cluster, "*.manifest")
    write(node, "a", "later")  # often in the same second
    back_up(node)
    node.kill()
    os.remove(*objects(cluster, "*.manifest") - before)
    name = max(pathlib.Path(cluster.root, "store").glob("2*_db")).name
    cluster.node("new", flags=["-auto-restore", configure(cluster, name)]).start().exits_with(1, ".image.v3 is missing, or a clock")


@BOTH_MODES
@pytest.mark.slow
def test_an_image_ends_although_all_pages_change_all_the_time(cluster, flags):
    path = configure(cluster, interval="1h", export=False, archive_piece_size=32768)
    node = cluster.start("n", flags=["-auto-backup", path, "-raft-snap=1", "-raft-snap-int=5ms", *flags])
    node.execute(FILL)
    is_over = threading.Event()

    def update():
        while not is_over.wait(0.01):
            node.execute("UPDATE big SET v = randomblob(2000) WHERE rowid % 2")

    writer = threading.Thread(target=update)
    writer.start()
    try:
        back_up(node)
    finally:
        is_over.set()
        writer.join()
    assert max(map(os.path.getsize, objects(cluster, "*.image"))) < 8_000_000
    node.kill()
    assert cluster.start("new", flags=["-auto-restore", path]).rows("SELECT count(*) FROM big") == [[1000]]


def test_only_an_explicit_retention_shortens_the_history(cluster):
    node = cluster.node("n", flags=["-auto-backup", configure(cluster)])
    for keys, count in (({"archive_retention": "24h"}, 2), ({}, 4), ({"archive_retention": "0s"}, 1)):
        configure(cluster, interval="1h", export=False, **keys)
        node.start().wait_ready()
        for value in "xy":
            write(node, "default", value)
            back_up(node)
        assert len(objects(cluster, "*.manifest")) == count
        node.kill()
        subprocess.run([program("rqlited"), "backup", "verify", node.flags[1]], check=True)


def test_the_objects_of_release_1_1_are_refused_and_stay(cluster):
    path = configure(cluster, interval="1h")
    old = pathlib.Path(cluster.root, "store/db.archive", f"{1:016x}-{5:020}-{5:020}-1790000000000-2.backup-manifest")
    old.parent.mkdir(parents=True)
    old.touch()
    cluster.node("a", flags=["-auto-restore", path, "-restore-to", "latest"]).start().exits_with(1, "tools/convert-old-data")
    export = pathlib.Path(cluster.root, "store/db")
    export.write_text("CREATE TABLE t(v);")
    cluster.node("b", flags=["-auto-restore", path]).start().exits_with(1, "tools/convert-old-data")
    export.unlink()
    node = cluster.start_then_add("n", ["-auto-backup", path])
    for value in "xy":
        write(node, "default", value)
        back_up(node)
    assert old.exists()


def test_an_earlier_snapshot_and_the_log_replace_a_bad_image(cluster):
    path = configure(cluster, interval="1h", export=False, **ARCHIVE)
    node = cluster.start("n", flags=["-auto-backup", path])
    node.execute(FILL)
    populate(node)
    back_up(node)
    before = objects(cluster, "*.image")
    for name in ("default", "a", "b"):
        write(node, name, "in the image")
    back_up(node)
    for name in ("default", "a"):
        write(node, name, "in the log")
    archived(node)
    expected = state(node)
    node.kill()
    for name, spoil in (("damaged", lambda image: os.truncate(image, 50)), ("lost", os.remove)):
        for image in objects(cluster, "*.image") - before:
            spoil(image)
        new = cluster.start(name, flags=["-auto-restore", path])
        assert state(new) == expected
        assert "from an earlier snapshot" in new.log()
