"""Finished applications on `rqlite mount`, with three nodes (docs/reference/clients.md)."""
import concurrent.futures
import itertools
import threading

import pytest

from harness import applications, until, wait_leader
from harness.increments import Increments
from harness.mount import Mount

pytestmark = [pytest.mark.slow, pytest.mark.fuse]

NEEDS = {"Gitea": [], "PocketBase": ["go"], "Chroma": [], "Fossil": ["apt-get"], "PowerDNS": ["apt-get", "sqlite3"],
         "MediaWiki": ["apt-get", "php"], "Trac": []}


@pytest.mark.parametrize("name", [pytest.param(name, marks=pytest.mark.needs(*programs)) for name, programs in NEEDS.items()])
def test_application(cluster, name):
    """A user adds items while first the leader is killed, and then the application with its mount. Another host has them all."""
    kind, nodes = getattr(applications, name), cluster.three()
    mounts = [Mount(cluster, nodes, f"mount{i}", kind.mount_options).start() for i in range(2)]
    first, second = (kind(cluster, f"host{i}", mount.path) for i, mount in enumerate(mounts))
    acknowledged, errors, stopping = [], [], threading.Event()

    def use():
        for key in (f"key{i}" for i in itertools.count()):
            try:
                first.add(key)
                acknowledged.append(key)
            except applications.FAILURES as error:
                errors.append(error)
            if stopping.wait(0.02):
                return

    def wait_for_items():
        count = len(acknowledged) + 5
        until(lambda: len(acknowledged) >= count, lambda: f"further items: {errors[-1:]}\n{first.output()}", 120)
        assert first.has(acknowledged[-1])

    first.migrate()
    first.serve()
    with concurrent.futures.ThreadPoolExecutor(1) as threads:
        user = threads.submit(use)
        try:
            wait_for_items()
            assert not errors
            wait_leader(nodes).kill()
            wait_for_items()
            print(f"errors during the failover: {errors}")
            mounts[0].kill()
            first.kill()
        finally:
            stopping.set()
    user.result()

    second.serve()
    second.add("keylast")
    acknowledged.append("keylast")
    assert [key for key in acknowledged if not second.has(key)] == []
    database, sql = kind.stored
    keys, integrity = (wait_leader(nodes).request("POST", f"/databases/{database}/db/query", [query]).rows() for query in (sql, "PRAGMA integrity_check"))
    assert integrity == [["ok"]]
    assert all(keys.count([key]) == 1 for key in acknowledged)


@pytest.mark.needs("go")
def test_three_languages_count_exactly(cluster):
    print(Increments(cluster, cluster.three()).run(10000, 5))
