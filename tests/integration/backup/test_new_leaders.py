"""A leader that has caught up from a snapshot gets the entries for the log archive from other members
(reference/backups.md, "Uploads")."""
import contextlib
import sqlite3

import pytest

from harness import eventually
from integration.backup.test_increments import back_up
from integration.databases.test_databases_backup import ARCHIVE, archived, configure, write


def status(node):
    return node.status("auto_backups.archive")


def joined_by_snapshot(cluster, count):
    """Returns a first node with writes that are not archived, their indexes, and nodes that lack those entries."""
    path = configure(cluster, interval="1h", **ARCHIVE | {"archive_interval": "1h"})
    first = cluster.start("first", flags=["-auto-backup", path])
    write(first, "default", "archived")
    back_up(first)
    archived(first)
    indexes = [write(first, "default", value) for value in range(4)]
    assert first.request("POST", "/snapshot?trailing_logs=1").status == 200
    flags = ["-auto-backup", path, "-join", f"localhost:{first.raft}"]
    return first, indexes, [cluster.start(f"new{i}", flags=flags) for i in range(count)]


def restored(cluster, node, index):
    folder = f"{cluster.root}/at{index}"
    code, _, error = cluster.run("backup", "restore", "-restore-index", str(index), node.flags[1], folder)
    assert code == 0, error
    with contextlib.closing(sqlite3.connect(f"{folder}/default.sqlite")) as db:
        return db.execute("SELECT count(*) FROM t").fetchone()[0]


def test_the_former_leader_supplies_the_entries(cluster):
    first, indexes, (new,) = joined_by_snapshot(cluster, 1)
    eventually(lambda: first.request("POST", "/leader?wait", {"id": new.name}).status == 200, first.tail)
    eventually(lambda: status(new).get("last_success_time"), new.tail)
    assert [restored(cluster, new, index) for index in indexes] == [2, 3, 4, 5]
    assert (status(new)["gaps"], len(status(new)["ranges"])) == (0, 1)


@pytest.mark.slow
def test_a_gap_is_reported_until_a_member_with_its_entries_returns(cluster):
    first, indexes, others = joined_by_snapshot(cluster, 2)
    eventually(lambda: [member["voter"] for member in first.members().values()] == [True] * 3, first.tail)
    first.kill()
    leader = eventually(lambda: next((node for node in others if status(node).get("last_success_time")), None), others[0].tail, 60)
    assert status(leader)["gaps"] == 1
    eventually(lambda: ("backup_damaged", leader.name) in leader.conditions(), leader.tail)
    last = write(leader, "default", "after the gap")
    back_up(leader)
    assert status(leader)["gaps"] == 1

    first.start().wait_ready()
    eventually(lambda: status(first).get("gaps") == 1, first.tail)
    first.request("POST", "/snapshot?trailing_logs=1")  # it must keep those entries
    eventually(lambda: back_up(leader) and status(leader)["gaps"] == 0, leader.tail)
    assert [restored(cluster, leader, index) for index in (*indexes, last)] == [2, 3, 4, 5, 6]
    eventually(lambda: ("backup_damaged", leader.name) not in leader.conditions(), leader.tail)
