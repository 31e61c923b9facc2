"""Clusters of two releases (docs/reference/versions.md): this build, and rqlited_next, which has a new frame, a new kind of entry
and a new snapshot field (tests/next/next_release.patch). With RQ_PREVIOUS, the folder of an earlier release's programs, the
upgrade under load also runs from that release to this build."""
import collections
import concurrent.futures
import contextlib
import datetime
import json
import os
import pathlib
import re
import sqlite3
import subprocess
import tempfile
import threading
import time

import pytest

from harness import ROOT, Client, eventually, fixtures, packages, program, proxy, recording, start_all, until, wait_equal_bytes, wait_leader
from harness.documents import Terminal
from harness.mount import Mount
from integration.formats.test_fixtures import tool

# libsql-experimental has no build for Python 3.14, so these run with Debian's Python.
SQLALCHEMY = ["sqlalchemy==2.0.59", "typing-extensions==4.16.0", "sqlalchemy-libsql==0.2.0", "libsql-experimental==0.0.55"]
MIN = fixtures.numbers()["version.h CLUSTER_VERSION_MIN"]
OLD = fixtures.numbers()["version.h CLUSTER_VERSION_MAX"]
NEW = OLD + 1
GUIDE = "docs/use/upgrade.md"


def stop(node):
    node.terminate(60)
    assert node.process.returncode == 0, node.tail()


def install(node, binary):
    if node.running():
        stop(node)
    node.binary = binary
    node.start().wait_ready(60)


def state_of(node):
    return node.request("GET", "/cluster-version").json()


def confirm(node, version, **options):
    return node.request("POST", "/cluster-version", {"version": version}, timeout_s=60, **options)


def wait_confirmed(nodes, version):
    """A member that has just started may not be connected yet."""
    eventually(lambda: confirm(nodes[-1], version).status == 200, lambda: confirm(nodes[-1], version))
    eventually(lambda: all(state_of(n)["version"] == version for n in nodes), "the version on all nodes")


def wait_refused(node, version, text):
    eventually(lambda: (r := confirm(node, version)).status == 409 and text in r.text, lambda: confirm(node, version))


def files_of(node):
    return {path: path.read_bytes() for path in pathlib.Path(node.folder).rglob("*") if path.is_file()}


def take_snapshots(nodes):
    """rqlited_next then uses each new format that it may use."""
    nodes[0].execute("INSERT INTO t(client) VALUES('test')")
    for node in nodes:
        node.rows("SELECT 1", "linearizable")
        eventually(lambda: node.request("POST", "/snapshot", timeout_s=60).status in (200, 204), node.tail)


def new_formats_of(nodes):
    logs = "".join(node.log() for node in nodes)
    found = {"frame": "received a note" in logs, "entry": "applied a note" in logs,
             "snapshot": any(b"RQS4" in path.read_bytes() for node in nodes for path in pathlib.Path(node.folder, "snapshot").iterdir())}
    return {name for name in found if found[name]}


def check_new_formats(nodes, expected):
    eventually(lambda: new_formats_of(nodes) == expected, lambda: f"{expected}, not {new_formats_of(nodes)}")


def check_refused_untouched(node):
    before, node.binary = files_of(node), program("rqlited")
    node.start().exits_with(1, "release")
    assert f"cluster version {NEW}" in node.log_since_start() or "newer release" in node.log_since_start()
    after = files_of(node)
    assert [path for path in {*before, *after} if before.get(path) != after.get(path)] == []


def test_upgrade_rollback_and_confirmation(cluster):
    old, new = cluster.binary, program("rqlited_next")
    one, two, three = nodes = cluster.three()
    one.execute("CREATE TABLE t(client)")
    install(one, new)
    install(two, new)
    take_snapshots(nodes)
    wait_refused(three, NEW, f"node 3 supports cluster versions {MIN} to {OLD}")
    install(three, new)
    take_snapshots(nodes)
    check_new_formats(nodes, {"frame"})
    install(one, old)
    install(one, new)

    wait_confirmed(nodes, NEW)
    wait_refused(one, OLD, "cannot be lowered")
    take_snapshots(nodes)
    check_new_formats(nodes, {"frame", "entry", "snapshot"})
    eventually(lambda: [m.get("cluster_version_max") for m in one.members("?progress").values()] == [NEW] * 3, "the versions in /nodes")
    assert one.status("store.cluster_version") == {"available": NEW, "max": NEW, "min": MIN, "version": NEW}
    assert f"\nrqlited_cluster_version {NEW}\n" in one.request("GET", "/metrics").text

    late = cluster.node("4", flags=["-join", f"localhost:{one.raft}", "-join-attempts", "1"])
    late.start().exits_with(1, f"the cluster version is {NEW}, but node 4 supports versions {MIN} to {OLD}")
    assert len(one.members()) == 3
    stop(two)
    check_refused_untouched(two)
    install(two, new)
    wait_equal_bytes(nodes)


def test_version_survives_a_crash_a_boot_and_a_recovery(cluster):
    node = cluster.start(flags=["-on-disk"])
    node.execute("CREATE TABLE t(client)")
    backup = node.request("GET", "/db/backup").body
    install(node, program("rqlited_next"))
    wait_confirmed([node], NEW)
    node.kill()  # no snapshot has the version yet
    check_refused_untouched(node)

    node.name = "renamed"  # else the file would change nothing
    pathlib.Path(node.folder, "raft/peers.json").write_text(json.dumps([{"id": node.name, "address": f"localhost:{node.raft}"}]))
    install(node, program("rqlited_next"))
    assert node.send("POST", "/boot", backup, "application/octet-stream", 60).status == 200
    take_snapshots([node])
    install(node, program("rqlited_next"))
    assert state_of(node)["version"] == NEW


@pytest.mark.parametrize("second, version", [("rqlited", OLD), pytest.param("rqlited_next", NEW, marks=pytest.mark.slow)])
def test_new_cluster_has_the_highest_common_version(cluster, second, version):
    nodes = cluster.expecting(3)
    for node, name in zip(nodes, ["rqlited_next", second, "rqlited_next"], strict=True):
        node.binary = program(name)
    assert [state_of(node)["version"] for node in start_all(nodes)] == [version] * 3


def test_permissions_and_invalid_requests(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready", "status"]},
                                                   {"username": "operator", "password": "p", "perms": ["status", "remove"]}))
    assert state_of(node) == {"version": OLD, "available": OLD, "nodes": [{"id": "1", "connected": True, "min": MIN, "max": OLD}]}
    assert confirm(node, 1).status == 401
    for version, status in ((OLD, 200), (NEW, 409), (0, 400), (2**32 + 1, 400), ("1", 400), (None, 400)):
        assert confirm(node, version, user="operator:p").status == status
    assert node.request("POST", "/cluster-version", {"version": 1, "dry_run": True}, user="operator:p").status == 400


@pytest.mark.slow
@pytest.mark.xdist_group("port_4001")
def test_guide(cluster, tmp_path):
    """The guide shows the upgrade from release 1.3 to 1.4, so its versions are raised by one for these two programs."""
    guide = tmp_path / "guide.md"
    text = re.sub(r'([12] to |version is (?:now )?|version |upgrade |"(?:version|available|max)": ?)([23])\b',
                  lambda found: f"{found[1]}{int(found[2]) - 2 + OLD}", pathlib.Path(ROOT, GUIDE).read_text())
    guide.write_text(text.replace("1 to ", f"{MIN} to "))
    with Terminal(tmp_path) as terminal:
        nodes = [cluster.start(str(i + 1), (4001 + 2 * i, 4002 + 2 * i), ["-join", "localhost:4002"] if i else []) for i in range(3)]
        try:
            for node, sections in zip(nodes, [[], ["See the progress"], ["Confirm the upgrade"]], strict=True):
                install(node, program("rqlited_next"))
                for section in sections:
                    terminal.follow(guide, section)
        finally:
            for node in nodes:
                node.kill()


# ---- under load ------------------------------------------------------------------------------------------------------

# Each sale raises a counter and stores a purchase with its value, in one transaction. So these three numbers are always equal.
SALES = "SELECT count(purchase.id), coalesce(max(serial), 0), sold FROM product LEFT JOIN purchase"
SALE = ["BEGIN IMMEDIATE", "UPDATE product SET sold = sold + 1", "INSERT INTO purchase(serial) SELECT sold FROM product", "COMMIT"]
CLIENTS = "SELECT client FROM t ORDER BY rowid"


@contextlib.contextmanager
def repeated(write, seconds, pause_s=0.02):
    """Calls write() in a thread until the end of the block, and appends each duration. An error of any call fails the test."""
    done = threading.Event()

    def run():
        while not done.wait(pause_s):
            began = time.monotonic()
            write()
            seconds.append(time.monotonic() - began)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            done.set()
        running.result()


@contextlib.contextmanager
def http_client(port, seconds):
    def write():
        rowid = client.request("POST", "/db/execute", ["INSERT INTO t(client) VALUES('http')"]).result()["last_insert_id"]
        assert client.request("POST", "/db/query?level=linearizable", [f"SELECT client FROM t WHERE rowid = {rowid}"]).rows() == [["http"]]

    with contextlib.closing(Client(port, 30)) as client, repeated(write, seconds):
        yield


@contextlib.contextmanager
def orm_client(port, seconds):
    command = [packages.DEBIAN_PYTHON, pathlib.Path(__file__).with_name("orm_orders.py"), f"sqlite+libsql://127.0.0.1:{port}"]
    env = {**os.environ, "PYTHONPATH": packages.pip("sqlalchemy_libsql", SQLALCHEMY, python=packages.DEBIAN_PYTHON)}
    with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "ready\n"
            yield
            output = process.communicate(timeout=60)[0]
        finally:
            process.kill()
    assert process.returncode == 0, "a transaction has failed"
    seconds += json.loads(output)


def content_of(image):
    """Checks a SQLite file. Returns its number of sales, and the rows of t."""
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.deserialize(image[:18] + b"\1\1" + image[20:])  # a copy in memory cannot be in WAL mode
        assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        count, highest, sold = db.execute(SALES).fetchone()
        assert count == highest == sold
        return sold, [client for client, in db.execute(CLIENTS)]


@contextlib.contextmanager
def backup_client(port, seconds):
    def download():
        response = client.request("GET", "/db/backup")
        assert response.status == 200, response
        content_of(response.body)

    with contextlib.closing(Client(port, 30)) as client, repeated(download, seconds, pause_s=0.25):
        yield


Mark = collections.namedtuple("Mark", "index rowid sold")


class Moments:
    """Marks moments with a row in t while other clients write, and restores them from the log archive."""

    def __init__(self, cluster):
        self.cluster, self.marked = cluster, []
        self.config = fixtures.backup_config(cluster, interval="1h", archive=True, archive_interval="200ms", archive_retention="1h",
                                             archive_snapshot_interval="7s")

    def mark(self, nodes):
        """Concurrent requests can share an entry of the log, so a second write limits what the moment may contain. Returns when
        the archive has both."""
        def write(client):
            statements = [["INSERT INTO t(client) VALUES(?)", client], "SELECT sold FROM product"]
            response = recording.call(nodes[0], "POST", "/db/request?transaction&raft_index", statements).json()
            return Mark(response["raft_index"], response["results"][0]["last_insert_id"], response["results"][1]["values"][0][0])

        mark, later = write(f"moment {len(self.marked)}"), write("later")
        self.marked.append((mark, later))
        eventually(lambda: wait_leader(nodes).status("auto_backups.archive.last_index") >= later.index, "the moment in the archive")

    def restore(self, binary, flag):
        with tempfile.TemporaryDirectory(dir=self.cluster.root) as folder:
            subprocess.run([binary, "backup", "restore", flag, self.config, f"{folder}/files"], stdout=subprocess.DEVNULL, timeout=120, check=True)
            return content_of(pathlib.Path(folder, "files/default.sqlite").read_bytes())

    def check(self, binary, node):
        rows = [client for client, in node.rows(CLIENTS, "linearizable")]
        for mark, later in self.marked:
            sold, restored = self.restore(binary, f"-restore-index={mark.index}")
            assert mark.sold <= sold <= later.sold
            assert mark.rowid <= len(restored) < later.rowid
            assert restored == rows[:len(restored)]


def wait_balanced(node):
    """Until the balancer uses the node, and the node knows the interval of its checks."""
    checks = node.counter("http.num_readyz")
    until(lambda: node.counter("http.num_readyz") >= checks + 7, "health checks of the balancer")


@pytest.mark.slow
@pytest.mark.fuse
@pytest.mark.needs("haproxy")
@pytest.mark.parametrize("target", ["rqlited_next", *(["rqlited"] if os.environ.get("RQ_PREVIOUS") else [])])
def test_no_request_fails_under_load(cluster, options, target):
    """Neither the clients nor the balancer repeat a request. The mount keeps the old release throughout. The archive has a moment
    from before the upgrade, and one after each restart."""
    adds_formats = target == "rqlited_next"
    old_folder = os.path.dirname(cluster.binary) if adds_formats else os.path.abspath(os.environ["RQ_PREVIOUS"])
    old, new = f"{old_folder}/rqlited", program(target)
    cluster.binary = old
    moments = Moments(cluster)
    nodes = cluster.three(["-on-disk", "-auto-backup", moments.config])
    nodes[0].execute("CREATE TABLE t(client); CREATE TABLE purchase(id INTEGER PRIMARY KEY, serial UNIQUE);"
                     "CREATE TABLE product(id INTEGER PRIMARY KEY, sold); INSERT INTO product VALUES(1, 0)")
    port = proxy.with_health_checks(cluster, nodes, "300ms")
    mount = Mount(cluster, nodes)
    mount.binary = f"{old_folder}/rqlite"
    sql = mount.start().connect()
    seconds, stopped_leaders = {"http": [], "orm": [], "mount": [], "backup": []}, []

    def install_on_all(binary):
        for node in nodes:
            stopped_leaders.append(wait_leader(nodes) is node)
            install(node, binary)
            wait_balanced(node)
            take_snapshots(nodes)
            moments.mark(nodes)

    with contextlib.ExitStack() as clients:
        for _ in range(4):
            clients.enter_context(http_client(port, seconds["http"]))
        for _ in range(2):
            clients.enter_context(orm_client(port, seconds["orm"]))
        clients.enter_context(repeated(lambda: sql(*SALE), seconds["mount"]))
        clients.enter_context(backup_client(port, seconds["backup"]))
        wait_balanced(nodes[0])
        moments.mark(nodes)
        time_before = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
        for _ in range(options.rounds or 1):
            install_on_all(new)
            install_on_all(old)
        moments.check(old, nodes[0])  # it reads what the new release has archived
        install_on_all(new)
        if adds_formats:
            check_new_formats(nodes, {"frame"})
        response = confirm(nodes[0], nodes[0].status("store.cluster_version.max"))
        assert response.status == 200, response
        take_snapshots(nodes)
        moments.mark(nodes)
        install_on_all(new)  # each node starts from the new formats
        if adds_formats:
            check_new_formats(nodes, {"frame", "entry", "snapshot"})

    print(f"{len(stopped_leaders)} restarts, {sum(stopped_leaders)} of the leader")
    for name, each in seconds.items():
        print(f"{name}: {len(each)} operations, none failed; the longest took {max(each):.3f} s")
    assert nodes[0].rows("SELECT count(*) FROM t WHERE client = 'http'", "strong") == [[len(seconds["http"])]]
    assert nodes[0].rows(SALES, "strong") == [[len(seconds["orm"]) + len(seconds["mount"])] * 3]
    wait_equal_bytes(nodes)

    moments.check(new, nodes[0])
    print(f"{len(moments.marked)} moments restored")
    cluster.binary = new
    tool(cluster, "backup", "verify", moments.config)
    restored = cluster.start("restored", flags=["-auto-restore", moments.config, f"-restore-to={time_before}"])
    _, rows = content_of(restored.request("GET", "/db/backup").body)
    assert [client for client in rows if client != "http"] == ["moment 0", "later"]
    assert max(max(each) for each in seconds.values()) < 2
