"""A node follows the limits of its control group (docs/reference/resources.md). It sees files of the test in place of the kernel's."""
import os
import pathlib
import subprocess

import pytest

from common import series
from harness import until

MB = 1024 * 1024
UNSHARE = ["unshare", "--user", "--map-root-user", "--mount"]
MOUNT = 'mount --bind "$0/groups" /sys/fs/cgroup && mount --bind "$0/membership" /proc/$$/cgroup && exec "$@"'


class Groups:
    def __init__(self, cluster):
        self.root = pathlib.Path(cluster.root)
        (self.root / "groups/pod/node").mkdir(parents=True)
        (self.root / "membership").write_text("0::/pod/node\n")
        self.wrapper = [*UNSHARE, "sh", "-c", MOUNT, str(self.root)]

    def write(self, name, value):
        (self.root / "new").write_text(f"{value}\n")
        (self.root / "new").rename(self.root / "groups" / name)


@pytest.fixture
def groups(cluster):
    files = Groups(cluster)
    if subprocess.run([*files.wrapper, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("it needs user namespaces")
    return files


def wait_limit(node, megabytes):
    until(lambda: node.status()["store"]["memory"]["limit"] == megabytes * MB, f"a limit of {megabytes} MB")


def test_the_budget_follows_the_memory_limit(cluster, groups):
    groups.write("pod/node/memory.max", 2048 * MB)
    node = cluster.node("1", flags=["-on-disk"], wrapper=groups.wrapper).start()
    node.wait_ready()
    node.execute("CREATE TABLE t(v)")
    large_read = "/db/query?q=SELECT+length(randomblob(40000000))"

    groups.write("pod/memory.high", 64 * MB)
    wait_limit(node, 64)
    assert node.status()["store"]["memory"]["plan"]["budget"] == 48 * MB
    assert node.request("GET", large_read).status == 503
    node.execute(f"INSERT INTO t SELECT zeroblob(10000) FROM {series(4000)}")  # its changed pages exceed the share of a write

    groups.write("pod/memory.high", "max")
    groups.write("pod/node/memory.max", 3072 * MB)
    wait_limit(node, 3072)
    assert node.request("GET", large_read).json()["results"][0]["values"] == [[40000000]]
    assert node.status()["store"]["memory"]["page_cache"]["bytes_max"] > 256 * MB


def test_the_number_of_processors_respects_the_quota(cluster, groups):
    groups.write("pod/cpu.max", "50000 100000")
    node = cluster.node("1", wrapper=groups.wrapper).start()
    node.wait_ready()
    assert node.status()["runtime"]["num_cpu"] == 1


def test_the_number_of_processors_respects_the_affinity(cluster):
    node = cluster.node("1", wrapper=["taskset", "--cpu-list", str(min(os.sched_getaffinity(0)))]).start()
    node.wait_ready()
    assert node.status()["runtime"]["num_cpu"] == 1
