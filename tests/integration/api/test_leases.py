"""Leases over HTTP: permissions, operators, recovery, and the token of librqlite. The scenarios lease_* have the timing."""
import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import signal
import sqlite3
import struct
import subprocess
import time

import pytest

from harness import librqlite, until, wait_leader

ACQUIRE, RENEW, RELEASE, CLOSED, REMOVE = range(1, 6)
GRANTED, TAKEN, ENDED = range(1, 4)
numbers = itertools.count(1)


class Instance:
    """Its port is 0, so the nodes take it for a client behind a proxy."""

    def __init__(self, node, name="app", user=None):
        self.node, self.name, self.user, self.claim, self.token = node, name, user, next(numbers), 0

    def send(self, operation):
        body = struct.pack("<BBQQQQIHH4s", 1, operation, self.claim, next(numbers), self.token, 0, 0, 0, 4, b"host")
        return self.node.request("POST", f"/leases/{self.name}", body, user=self.user)

    def expect(self, operation, result):
        def has_result():
            response = self.send(operation)
            return response.status == 200 and response.body[1] == result and response.body
        self.token = struct.unpack_from("<Q", until(has_result, lambda: repr(self.send(operation))), 2)[0] or self.token
        return self

    def request(self, method, path, body=None):
        return self.node.request(method, path, body, headers={"X-Rqlite-Lease": f"{self.token:x}"})

    def write(self):
        return self.request("POST", "/db/execute", ["CREATE TABLE IF NOT EXISTS t(n)"]).status


def leases(node, **options):
    return {lease["name"]: lease for lease in node.request("GET", "/leases", **options).json()["leases"]}


def test_a_former_holder_changes_nothing_and_loses_the_writer(cluster, monkeypatch):
    nodes = cluster.three(["-tx-lock-timeout", "60s"])
    leader = wait_leader(nodes)
    node = next(n for n in nodes if n is not leader)
    old = Instance(node).expect(ACQUIRE, GRANTED)
    new = Instance(node).expect(ACQUIRE, TAKEN)
    assert leases(node)["app"]["holder"] == "host"
    assert old.request("PUT", "/databases/shop").status == 201
    monkeypatch.setenv("RQLITE_LEASE_TOKEN", f"{old.token:x}")
    db = cluster.enter_context(contextlib.closing(librqlite.connect(librqlite.urls([node]))))
    db.executescript("CREATE TABLE t(n); INSERT INTO t VALUES(1); BEGIN; INSERT INTO t VALUES(zeroblob(3000000))")
    file = node.request("GET", "/db/backup").body

    old.expect(RELEASE, ENDED)
    new.expect(ACQUIRE, GRANTED)
    until(lambda: not node.request("GET", "/db/writers").json()["holders"], "the writer is free", 10)
    with pytest.raises(sqlite3.DatabaseError):
        db.execute("COMMIT")
    assert db.execute("SELECT n FROM t").fetchall() == [(1,)]
    for request in (("PUT", "/databases/empty"), ("PUT", "/databases/copy", file), ("POST", "/db/load", file),
                    ("POST", "/db/load", "DELETE FROM t;"), ("POST", "/db/request", ["DELETE FROM t"]),
                    ("PATCH", "/databases/shop", {"name": "other"}), ("DELETE", "/databases/shop")):
        assert old.request(*request).status == 412, request[:2]
    for path in ("/db/execute?queue", "/db/transaction", "/v2/pipeline"):
        assert "do not support" in old.request("POST", path, ["DELETE FROM t"]).text
    assert [d["name"] for d in node.request("GET", "/databases").json()["databases"]] == ["default", "shop"]
    assert new.request("PUT", "/databases/copy", file).status == 201


def test_the_import_of_a_silent_holder_frees_its_name(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(n)")
    file = node.request("GET", "/db/backup").body
    old = Instance(node).expect(ACQUIRE, GRANTED)
    client = cluster.enter_context(contextlib.closing(node.client()))
    client.connect()
    client.connection.request("PUT", "/databases/copy", file, {"X-Rqlite-Lease": f"{old.token:x}", "Content-Length": 1 << 24})
    until(lambda: node.request("GET", "/databases/copy?brief").status == 200, "the import has begun")
    old.expect(RELEASE, ENDED)
    until(lambda: node.request("GET", "/databases/copy?brief").status == 404, "the import was dropped", 10)


def test_a_grant_survives_a_restart_but_no_recovery(cluster):
    node = cluster.start()
    holder = Instance(node).expect(ACQUIRE, GRANTED)
    assert holder.write() == 200
    index = node.status()["store"]["raft"]["last_log_index"]
    holder.expect(RENEW, GRANTED)
    assert node.status()["store"]["raft"]["last_log_index"] == index
    node.terminate()
    node.start()
    node.wait_ready()
    assert holder.expect(RENEW, GRANTED).write() == 200

    node.terminate()
    node.name = "renamed"  # else the file would change nothing
    cluster.write_json(f"{node.folder}/raft/peers.json", [{"id": node.name, "address": f"localhost:{node.raft}"}])
    node.start()
    node.wait_ready()
    assert holder.expect(RENEW, ENDED).write() == 412
    until(lambda: leases(node)["app"]["expired"], "the lease has expired")
    assert node.request("DELETE", "/leases/app").status == 200
    assert not leases(node)


def tree_kill(pid):
    """Parents are stopped first, so no process can release the lease."""
    with contextlib.suppress(OSError):
        os.kill(pid, signal.SIGSTOP)
        for children in pathlib.Path(f"/proc/{pid}/task").glob("*/children"):
            for child in children.read_text().split():
                tree_kill(int(child))
        os.kill(pid, signal.SIGKILL)


@pytest.mark.slow
def test_a_closed_connection_moves_the_lease_before_it_expires(cluster):
    node = cluster.start()
    command = librqlite.run_command(f"{cluster.root}/app.db", librqlite.urls([node]), "--single", "app", "--", "sleep", 100)
    hosts = []
    for _ in range(2):
        hosts.append(cluster.enter_context(subprocess.Popen(command, start_new_session=True)))
        cluster.callback(tree_kill, hosts[-1].pid)
        index = until(lambda: leases(node), "a grant")["app"]["index"]
    time.sleep(1)
    tree_kill(hosts[0].pid)
    began = time.monotonic()
    until(lambda: leases(node)["app"]["index"] > index, "the next grant", 4)
    print(f"moved after {time.monotonic() - began:.2f} s")


def tenants_start(cluster):
    return cluster.start(flags=tenants_flags(cluster))


def tenants_flags(cluster):
    return cluster.credentials(
        "users.json", {"username": "*", "perms": ["status", "ready", "join"]}, {"username": "admin", "password": "x", "perms": ["all"]},
        {"username": "reader", "password": "x", "databases": {"*": ["pages", "query"]}},
        *({"username": name, "password": "x", "databases": {f"{name}-*": ["all"]}} for name in "ab"))


def test_tenants_have_their_own_leases(cluster):
    node = tenants_start(cluster)
    Instance(node, "b-app", "b:x").expect(ACQUIRE, GRANTED)
    holder = Instance(node, "a-app", "a:x").expect(ACQUIRE, GRANTED)
    assert node.request("DELETE", "/leases/a-app", user="admin:x").status == 409
    for user in ("b:x", "reader:x", "a:wrong", None):
        assert Instance(node, "a-app", user).send(ACQUIRE).status == 401
        assert node.request("DELETE", "/leases/a-app", user=user).status == 401
    assert [list(leases(node, user=f"{user}:x")) for user in ("a", "reader", "admin")] == [["a-app"], [], ["a-app", "b-app"]]
    assert [holder.send(operation).status for operation in (0, CLOSED, REMOVE)] == [400] * 3
    assert Instance(node, "a-App", "a:x").send(ACQUIRE).status == 400


@pytest.mark.slow
def test_one_user_cannot_take_all_leases(cluster):
    node = tenants_start(cluster)
    for i in range(768):
        Instance(node, f"a-{i}", "a:x").expect(ACQUIRE, GRANTED)
    assert Instance(node, "a-more", "a:x").send(ACQUIRE).status == 413
    Instance(node, "b-app", "b:x").expect(ACQUIRE, GRANTED)
    assert len(leases(node, user="admin:x")) == 769


@pytest.mark.slow
def test_changes_of_one_user_do_not_delay_those_of_another(cluster):
    """Nothing commits, so the log has exactly the changes that need not wait."""
    def last_index():
        return leader.status()["store"]["raft"]["last_log_index"]

    nodes = cluster.three([*tenants_flags(cluster), *(f"-raft-{name}-timeout=8s" for name in ("heartbeat", "election", "leader-lease"))])
    leader = wait_leader(nodes)
    Instance(leader, "b-first", "b:x").expect(ACQUIRE, GRANTED)
    before = last_index()
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(70) as pool:
        for node in set(nodes) - {leader}:
            node.pause()
            stack.callback(node.resume)
        list(pool.map(lambda i: Instance(leader, f"a-{i}", "a:x").send(ACQUIRE), range(70)))
        assert last_index() == before + 48
        first, second = (Instance(leader, "b-app", "b:x").expect(ACQUIRE, TAKEN) for _ in range(2))
        assert last_index() == before + 49
    first.expect(ACQUIRE, GRANTED)
    second.expect(ACQUIRE, TAKEN)
