"""What the cluster knows about the hosts of applications (internals/programs.md, "Reports of hosts")."""
import concurrent.futures
import contextlib
import json
import subprocess
import time

import pytest

from harness import program, until, wait_leader
from harness.mount import Mount, SqlError
from harness.single import Relay

pytestmark = pytest.mark.fuse

TABLE, ROWS, RAISE = "CREATE TABLE t AS SELECT 1 AS n", "SELECT n FROM t", "UPDATE t SET n = n + 1"


def applications(node, user=None):
    return {each["name"]: each for each in node.request("GET", "/applications", user=user).json()["applications"]}


def hosts(node, name):
    return applications(node).get(str(name), {}).get("hosts", [])


def shell(node, *arguments):
    return subprocess.run([program("rqlite"), *arguments, "-p", str(node.http)], capture_output=True, text=True, check=False)


def conditions(node):
    return [each["name"] for each in node.request("GET", "/health").json()["conditions"]]


def test_an_application_without_a_host_is_a_condition(cluster):
    nodes = cluster.three()
    follower = next(node for node in nodes if node is not wait_leader(nodes))
    active, standby = (Mount(cluster, [follower], name, ["--single", "shop", "--", "sleep", "600"]) for name in ("active", "standby"))
    active.start()
    until(lambda: [each["state"] for each in hosts(follower, "shop")] == ["active"], "the first host")
    standby.start()
    until(lambda: [each["state"] for each in hosts(follower, "shop")] == ["active", "standby"], "both hosts")
    shop = applications(follower)["shop"]
    assert (shop["has_host"], shop["lease"]["holder"], shop["hosts"][0]["program"]) == (True, shop["hosts"][0]["host"], "sleep")
    doctor = shell(follower, "doctor")
    assert "application: shop\n" in doctor.stdout
    assert f"(pid {active.process.pid}) is active, lease held, program sleep; lag 0 ms" in doctor.stdout

    standby.terminate()
    assert len(hosts(follower, "shop")) == 1
    active.pause()
    until(lambda: "application_down" in conditions(follower), "the condition", 30)
    doctor = shell(follower, "doctor")
    assert (doctor.returncode != 0, "the application shop has no host" in doctor.stdout) == (True, True)
    assert '"expired"' in shell(follower, "-e", ".mode json", "-e", ".applications").stdout
    assert json.loads(shell(follower, "doctor", "--json").stdout)["applications"][0]["hosts"][0]["state"] == "silent"

    assert shell(follower, "-e", ".applications remove shop").returncode == 0
    assert applications(follower) == {}
    until(lambda: "application_down" not in conditions(follower), "the end of the condition")
    active.resume()


def test_only_a_failed_program_leaves_its_application_without_a_host(cluster):
    node = cluster.start()
    for name, status in ("failed", 1), ("complete", 0):
        Mount(cluster, [node], name, ["--single", name, "--", "sh", "-c", f"sleep 0.3; exit {status}"]).launch().process.wait(30)
    Mount(cluster, [node], "script", ["--", "sh", "-c", "sleep 0.3; exit 1"]).launch().process.wait(30)
    assert list(applications(node)) == ["failed"]


def test_a_working_holder_keeps_the_writer_and_an_idle_one_learns_why_it_has_lost_it(cluster):
    node = cluster.start(flags=["-tx-lock-timeout=2500ms"])
    mount = Mount(cluster, [node]).start()
    sql = mount.connect()
    sql(TABLE)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        sql("BEGIN IMMEDIATE")
        other = pool.submit(node.execute, "UPDATE t SET n = -n")
        with contextlib.closing(mount.connect()) as neighbor, pytest.raises(SqlError, match="locked"):
            neighbor("PRAGMA busy_timeout=0", RAISE)
        for _ in range(25):
            sql(RAISE)
            time.sleep(0.2)
        sql("COMMIT")
        other.result()
    assert node.rows(ROWS) == [[-26]]

    sql("BEGIN IMMEDIATE", RAISE)
    node.execute("UPDATE t SET n = 0")
    with pytest.raises(SqlError, match="disk I/O error"):
        sql("COMMIT")
    assert "-tx-lock-timeout" in mount.log()
    until(lambda: hosts(node, mount.path)[0]["refused"] == 1, "the next report")
    host, = hosts(node, mount.path)
    assert (host["last_refusal"]["database"], "-tx-lock-timeout" in host["last_refusal"]["reason"]) == ("default", True)


def test_a_silent_host_loses_the_writer(cluster):
    node = cluster.start(flags=["-tx-lock-timeout=5m"])
    mount = Mount(cluster, [node]).start()
    sql = mount.connect()
    sql(TABLE, "BEGIN IMMEDIATE", RAISE)
    until(lambda: hosts(node, mount.path), "the first report")
    mount.pause()
    try:
        node.execute("UPDATE t SET n = 7")
    finally:
        mount.resume()
    assert "its host was silent" in node.log()
    with pytest.raises(SqlError, match="disk I/O error"):
        sql("COMMIT")
    assert node.rows(ROWS) == [[7]]


def test_lag_and_lock_conflicts_are_reported(cluster):
    node = cluster.start()
    relay = Relay(cluster, node)
    mount = Mount(cluster, [relay]).start()
    first, second = mount.connect(), mount.connect()
    first(TABLE)
    for _ in range(3):  # each is the only connection of its database, and so recovers the WAL
        with contextlib.closing(mount.connect("other.db")) as reader:
            reader("PRAGMA journal_mode=WAL", "SELECT * FROM sqlite_schema")
    for _ in range(3):
        second("BEGIN", ROWS)
        first(RAISE)
        with pytest.raises(SqlError, match="database is locked"):
            second(RAISE)
        second("ROLLBACK")
    until(lambda: [(each["commits"], each["conflicts"]) for each in hosts(node, mount.path)] == [(4, 3)], "the counters")
    assert "BEGIN IMMEDIATE" in shell(node, "doctor").stdout
    relay.hold(b"/db/pages/read")
    until(lambda: hosts(node, mount.path)[0]["lag_ms"] > 0, "a lag")
    relay.release()
    until(lambda: hosts(node, mount.path)[0]["lag_ms"] == 0, "its end")


def test_a_user_without_execute_gets_readonly_at_once(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready"]},
                                                   {"username": "root", "password": "s", "perms": ["all"]},
                                                   {"username": "reader", "password": "s", "perms": ["pages", "query"]}))
    node.request("POST", "/db/execute", [TABLE], user="root:s").result()
    mount = Mount(cluster, [node], flags=["--user", "reader:s"]).start()
    sql = mount.connect()
    assert sql(ROWS) == [[1]]
    with pytest.raises(SqlError, match="readonly"):
        sql(RAISE)
    assert "lacks the permission `execute`" in mount.log()
    node.request("POST", "/db/execute", [RAISE], user="root:s").result()
    until(lambda: sql(ROWS) == [[2]], "the commit of the other user")
    until(lambda: list(applications(node, "reader:s")) == [str(mount.path)], "its own application")
