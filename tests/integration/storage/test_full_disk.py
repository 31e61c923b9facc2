"""Nodes on small disks (docs/reference/resources.md, "Disk")."""
import concurrent.futures
import os
import shutil
import subprocess
import threading

import pytest

from harness import eventually, start_all, wait_leader

pytestmark = [pytest.mark.root, pytest.mark.parametrize("flags", [pytest.param([], marks=pytest.mark.slow), ["-on-disk"]], ids=["memory", "on_disk"])]
MB = 1 << 20


def nodes_on_disks(cluster, flags, *sizes_mb):
    nodes = [cluster.node(str(i + 1), flags=[*flags, "-raft-heartbeat-timeout=5s", "-raft-election-timeout=5s", "-raft-leader-lease-timeout=5s"])
             for i in range(3)]
    for node, size in zip(nodes, sizes_mb):
        os.mkdir(node.folder)
        if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}m", "none", node.folder], check=False).returncode:
            pytest.skip("this user cannot mount a file system")
        cluster.callback(subprocess.run, ["umount", "-l", node.folder], check=True)
        node.flags += ["-join", f"localhost:{nodes[0].raft}"] * (node is not nodes[0])
        start_all([node])
    nodes[0].execute("CREATE TABLE t(b)")
    return nodes


def write(node, sql):
    """Returns False if it is refused for lack of space. A leader with a full disk transfers leadership, so it may have to be repeated."""
    def attempt():
        response = node.request("POST", "/db/execute", [sql], 60)
        return response if "space" in response.text or (response.status == 200 and "error" not in response.text) else None
    return "space" not in eventually(attempt, sql).text


def fill(node, size):
    while write(node, f"INSERT INTO t VALUES(randomblob({size}))"):
        pass


def wait_rows(nodes):
    count = "SELECT count(*) FROM t"
    eventually(lambda: all(n.rows(count) == wait_leader(nodes).rows(count) for n in nodes), lambda: "\n".join(n.tail() for n in nodes))


@pytest.mark.parametrize("disk_mb, row_bytes, clients",
                         [(32, MB, 1), *(pytest.param(*p, marks=pytest.mark.slow) for p in [(120, 3 * MB, 1), (120, 20000, 16)])])
def test_a_full_cluster_can_be_emptied_and_takes_writes_again(cluster, flags, disk_mb, row_bytes, clients):
    nodes = nodes_on_disks(cluster, flags, *[disk_mb] * 3)
    for empty in ["DELETE FROM t"], ["DROP TABLE t", "CREATE TABLE t(b)"]:
        if len(empty) > 1:  # the disks are almost full now, and a member falls behind
            nodes[2].pause()
            threading.Timer(0.7, nodes[2].resume).start()
        for size in row_bytes, row_bytes // 10:
            with concurrent.futures.ThreadPoolExecutor(clients) as pool:
                list(pool.map(fill, [nodes[0]] * clients, [size] * clients))
            wait_rows(nodes)
        stored, free = nodes[0].rows("SELECT sum(length(b)) FROM t")[0][0], [shutil.disk_usage(n.folder).free for n in nodes]
        print(f"{stored // MB} MB of rows; free: {free}")
        assert all(write(nodes[0], sql) for sql in empty)
        assert stored > disk_mb * MB / 4
        assert write(nodes[0], f"INSERT INTO t VALUES(randomblob({row_bytes // 10}))")
        wait_rows(nodes)


def test_a_full_follower_catches_up_when_the_database_has_shrunk(cluster, flags):
    leader, _, full = nodes = nodes_on_disks(cluster, flags, 500, 500, 24)
    for _ in range(40):
        leader.execute(f"INSERT INTO t VALUES(randomblob({MB}))")
    eventually(lambda: "no space left" in full.log(), full.tail)
    assert full.rows("SELECT count(*) < 40 FROM t") == [[1]]
    leader.execute("DELETE FROM t")
    leader.execute("VACUUM")
    assert leader.request("POST", "/snapshot?trailing_logs=1", timeout_s=60).status in (200, 204)
    leader.execute("INSERT INTO t VALUES(1)")
    wait_rows(nodes)


@pytest.mark.parametrize("first", ["DELETE FROM t", pytest.param("DELETE FROM t LIMIT 1", marks=pytest.mark.slow)], ids=["at_once", "in_steps"])
def test_captured_rows_do_not_keep_a_cluster_full(cluster, flags, first):
    nodes = nodes_on_disks(cluster, [*flags, "-cdc-config=stream"], 32, 32, 32)
    fill(nodes[0], MB // 5)
    wait_rows(nodes)
    write(nodes[0], first)  # may be refused
    while nodes[0].rows("SELECT count(*) FROM t") != [[0]]:
        eventually(lambda: write(nodes[0], "DELETE FROM t LIMIT 2"), nodes[0].tail)  # a pending snapshot can need the room first
    eventually(lambda: write(nodes[0], "INSERT INTO t VALUES('last')"), nodes[0].tail)
    wait_rows(nodes)
    assert nodes[0].request("GET", "/db/changes?after=0&nofollow").status == 410
