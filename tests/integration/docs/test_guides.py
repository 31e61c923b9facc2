"""The procedures of the guides in docs/use, with their own commands, on three nodes of which one is far behind: it lacks
--megabytes of data, and needs a snapshot. For the network, see test_documents.py."""
import itertools
import json
import pathlib
import re
import time

import pytest

from harness import Writers, eventually, start_all, until, wait_leader
from harness.documents import Shell, commands_of
from harness.recovery import plan
from integration.databases.test_databases_backup import call, state, write

pytestmark = [pytest.mark.needs("curl"), pytest.mark.xdist_group("port_4001")]

LIMIT_S = 600  # for catching up, at any size


# The functions of the guide to a secured cluster, for nodes without TLS and users, with which the harness can talk. The nodes log
# to the shell instead of files, because it looks for reports of the sanitizers there.
FUNCTIONS = """
start_node() {
    rqlited -node-id $1 -http-addr localhost:$((3999 + 2 * $1)) -raft-addr localhost:$((4000 + 2 * $1)) -bootstrap-expect 3 \\
        -join localhost:4002,localhost:4004,localhost:4006 $(test -e backup.json && echo -auto-backup backup.json) "${@:2}" data$1 &
}
wait_ready() {
    for n; do curl -fs --retry 600 --retry-delay 1 --retry-all-errors -o /dev/null localhost:$((3999 + 2 * n))/readyz; done
}
"""


def commands(guide, *headings):
    script = "".join(commands_of(f"docs/use/{guide}.md", heading) for heading in headings)
    return FUNCTIONS + re.sub(r">+ \S+\.log 2>&1", "", script).replace("https://", "http://")


class Site:
    """The nodes of the guide, with its ports and directories."""

    def __init__(self, cluster, shell, megabytes):
        self.shell, self.megabytes = shell, megabytes
        self.nodes = [cluster.node(str(i), (3999 + 2 * i, 4000 + 2 * i)) for i in (1, 2, 3)]

    def start(self, *flags):
        for node in self.nodes:
            node.folder = str(self.shell.home / f"data{node.name}")
            node.flags = [*flags, *(["-join", "http://localhost:4001"] if node.name != "1" else [])]
            start_all([node])
        self.nodes[0].execute("CREATE TABLE large(v); CREATE TABLE t(id INTEGER PRIMARY KEY, number)")
        self.wait_ready()
        return self.nodes

    def start_with_archive(self):
        path = self.shell.home / "backup.json"
        path.write_text(json.dumps({"type": "file", "interval": "1h", "archive": True, "archive_interval": "100ms", "archive_retention": "1h",
                                    "archive_snapshot_interval": "1h", "sub": {"dir": str(self.shell.home / "store"), "name": "db"}}))
        self.start("-auto-backup", str(path))
        self.wait_archived()
        return self.nodes

    def wait_archived(self):
        leader = wait_leader(self.nodes)
        index = int(leader.status("store.raft.commit_index"))
        eventually(lambda: leader.status("auto_backups.archive").get("last_index", 0) >= index, leader.tail, LIMIT_S)

    def leave_behind(self, node):
        node.terminate()
        others = [n for n in self.nodes if n is not node]
        leader = wait_leader(others)
        for _ in range(self.megabytes):
            leader.execute("INSERT INTO large VALUES(randomblob(1 << 20))")
        for other in others:
            other.wait_ready(LIMIT_S)
            assert other.request("POST", "/snapshot?trailing_logs=1", timeout_s=LIMIT_S).status in (200, 204)

    def wait_ready(self):
        self.shell.run(FUNCTIONS + "wait_ready 1 2 3", limit_s=LIMIT_S)

    def check_complete(self, *nodes):
        """At its first 200, a node must have the data, and vote."""
        for node in nodes:
            until(node.ready, f"node {node.name} is ready", LIMIT_S)
            assert node.rows("SELECT count(*) FROM large") == [[self.megabytes]]
            assert node.status("store.raft.voter")


@pytest.fixture
def site(own_network, cluster, options):
    (home := pathlib.Path(cluster.root, "home")).mkdir()
    with Shell(home) as shell:
        yield Site(cluster, shell, options.megabytes or 8)
        for node in cluster.nodes:
            if node.running():
                node.kill()


def longest_wait(writers, began, ended):
    """The longest time that one client needed for a write, including failed attempts and their repetition at other nodes."""
    times = [[began, *(w.ended for w in writers.writes if w.thread == i and w.outcome == "ok"), ended] for i in range(len(writers.threads))]
    return max((b - a, a - began) for each in times for a, b in itertools.pairwise(each))


@pytest.mark.slow
@pytest.mark.parametrize("flags", [["-on-disk"], []], ids=["disk", "memory"])
def test_rolling_upgrade(site, flags):
    nodes = site.start(*flags)
    site.leave_behind(nodes[2])
    began = time.monotonic()
    with Writers(nodes, count=8, roam=True, pause_s=0.005) as writers:
        nodes[2].start()
        for node in nodes:
            site.wait_ready()
            print(f"{time.monotonic() - began:.1f} s: all are ready; node {node.name} stops")
            node.terminate()
            assert node.process.returncode == 0, node.tail()
            node.start()
        site.wait_ready()
    wait_s, at_s = longest_wait(writers, began, time.monotonic())
    print(f"{site.megabytes} MB behind, {len(writers.acknowledged())} writes; the longest waited {wait_s:.3f} s, from {at_s:.1f} s on")
    assert wait_s < 2
    site.check_complete(*nodes)
    for node in nodes:
        assert {number for number, in node.rows("SELECT number FROM t")} >= set(writers.acknowledged())


def test_lost_disk(site):
    one, *_ = site.start()
    site.leave_behind(one)
    site.shell.start(commands("members", "Replace a node"))
    site.check_complete(one)


@pytest.mark.slow
def test_older_copy(site):
    *_, three = site.start()
    three.terminate()
    site.shell.run("cp -a data3 copy")
    site.leave_behind(start_all([three])[0])
    site.check_complete(three.start())
    three.terminate()
    site.shell.run("rm -r data3 && mv copy data3")
    site.check_complete(three.start())


@pytest.mark.slow
def test_secret_changes_while_a_node_is_down(site):
    """The steps of docs/use/rotation.md. The files of a stopped node change too."""
    old, new = "a" * 32, "b" * 32
    site.shell.run(f"echo {old} > secret")
    *running, three = site.start("-node-secret-file", str(site.shell.home / "secret"))
    site.leave_behind(three)
    with Writers(running, count=2, pause_s=0.005) as writers:
        for step, lines in enumerate([f"{old} {new}", f"{new} {old}", new], 1):
            site.shell.run(f"printf '%s\\n' {lines} > secret.new && mv secret.new secret")
            until(lambda step=step: all(n.log().count("reloaded ") >= step for n in running), "the nodes read the file")
        site.check_complete(three.start())
    assert not writers.failed()


@pytest.mark.slow
def test_removed_node_returns(site):
    one, _, three = site.start()
    site.leave_behind(three)
    site.shell.wait_for(commands("troubleshooting", "Which node is behind"), lambda seen: "id:3" in seen)
    assert one.request("DELETE", "/remove", {"id": "3"}).status == 200
    site.shell.start(commands("members", "Add a removed node again"))
    site.check_complete(three)


def test_recovery_with_the_usual_flags(site):
    one, two, three = site.start()
    site.leave_behind(three)
    one.kill()
    plan(two)
    site.shell.start(commands("lost-quorum", "See the plan", "Run the printed command", "Add new nodes"))
    until(two.ready, "the recovered node is ready", 60)
    site.check_complete(two, one)
    one.execute("INSERT INTO t(number) VALUES(1)")


def test_archive_is_newer_than_the_survivor(site):
    one, two, three = site.start_with_archive()
    site.leave_behind(two)
    site.wait_archived()
    one.kill()
    three.kill()
    plan(two.start())
    assert "LOSS: the backup has entries up to index" in site.shell.run(commands("lost-quorum", "See the plan"))
    two.terminate()
    site.shell.start(commands("restore-cluster", "Start all nodes with empty directories"))
    site.check_complete(one)


@pytest.mark.slow
def test_backup_and_load_at_a_node_that_is_behind(site):
    one, two, three = site.start()
    site.leave_behind(one)
    one.start()
    eventually(lambda: one.status("store.leader").get("node_id"), one.tail)
    site.shell.run("rqlite -e '.backup copy.db'", limit_s=LIMIT_S)
    two.execute("DELETE FROM large")
    site.shell.run("rqlite -e '.restore copy.db'", limit_s=LIMIT_S)
    site.check_complete(one, two, three)


@pytest.mark.slow
def test_dropped_table(site):
    cascade = commands("undo", "If the drop has changed other tables").replace("-D past", "-s http -p 5001")
    separate_node = commands("undo", "Find the drop", "If the nodes have no room").replace("kill $PAST", f"{cascade}kill $PAST")
    one, _, three = site.start_with_archive()
    site.leave_behind(three)
    one.execute("CREATE TABLE orders AS SELECT 7 AS id; CREATE TABLE items(id INTEGER PRIMARY KEY, name); INSERT INTO items VALUES(1, 'ink')")
    one.execute("CREATE TABLE tickets AS SELECT 1 AS id, 7 AS order_id")
    one.execute("DROP TABLE orders")
    one.execute("DELETE FROM items; UPDATE tickets SET order_id = NULL")
    site.wait_archived()
    three.start()
    assert "error" not in site.shell.run(separate_node, limit_s=LIMIT_S)
    site.check_complete(three)
    assert three.rows("SELECT orders.id, name FROM orders, items") == [[7, "ink"]]
    assert three.rows("SELECT order_id FROM tickets") == [[7]]
    one.execute("DROP TABLE orders")
    with Writers([one], count=2):
        site.shell.run(commands("undo", "If the dump is large"))
    assert one.rows("SELECT id FROM orders", "strong") == [[7]]


@pytest.mark.slow
def test_large_dump_is_divided_only_between_rows(site):
    one, *_ = site.start()
    text = "x" * 900_000 + '\n\nINSERT INTO "orders" VALUES(\'it is text\');\n'
    one.execute("CREATE TABLE orders(note /* the customer's */)")
    for _ in range(12):
        one.execute("INSERT INTO orders VALUES(?)", text)
    site.shell.run("rqlite -e '.dump orders.sql orders' -e 'DROP TABLE orders'", limit_s=LIMIT_S)
    site.shell.run(commands("undo", "If the dump is large").replace("| rqlite", "| tee parts.sql | rqlite"), limit_s=LIMIT_S)
    assert (site.shell.home / "parts.sql").read_text().count("COMMIT;") == 2
    assert one.rows("SELECT count(*), length(note) FROM orders GROUP BY 2", "strong") == [[12, len(text)]]


# ---- the procedures that docs/use/disaster.md lists ----

def before_the_disaster(site):
    """Returns the state of the databases, whose last writes are only in the log."""
    one, *_ = site.start_with_archive()
    call(one, "PUT", "/shop", {"limits": {"requests": 99}}, 201)
    one.execute("DROP TABLE t")
    write(one, "shop", "first")
    site.shell.run(commands("disaster", "Before a disaster"))
    for name in ("default", "shop"):
        write(one, name, "last")
    return state(one)


def test_disaster_of_a_drop(site):
    expected, one = before_the_disaster(site), site.nodes[0]
    one.execute("CREATE TABLE orders AS SELECT 7 AS id; CREATE INDEX by_id ON orders(id)")
    one.execute("DROP TABLE orders")
    one.execute("INSERT INTO large VALUES('later')")
    site.wait_ready()
    site.shell.run(commands("undo", "Find the drop", "Restore that moment into a second database", "Copy the table back",
                            "Remove the second database"))
    assert one.rows("SELECT id, v FROM orders INDEXED BY by_id, large", "strong") == [[7, "later"]]

    by_name = commands("undo", "Restore it by its name").replace("products", "sqlite_schema")
    by_file = commands("undo", "A dropped database without the key").replace("-identity backup.key", "")
    call(one, "DELETE", "/shop")
    call(one, "GET", "/shop", status=404)  # this node has applied the drop
    assert "-- drop database shop" in site.shell.run(by_name)
    assert state(one) == expected
    call(one, "DELETE", "/shop")
    site.wait_archived()
    site.shell.run(by_file)
    assert state(one) == expected


@pytest.mark.parametrize(("guide", "check", "recover", "lost"), [
    ("lost-quorum", "See the plan", ["Run the printed command", "Add new nodes"], "data1 data3"),
    ("restore-cluster", "Check the backup", ["Start all nodes with empty directories"], "data1 data2 data3")], ids=["quorum", "site"])
def test_disaster_of_lost_nodes(site, guide, check, recover, lost):
    expected, (one, two, _) = before_the_disaster(site), site.nodes
    site.wait_archived()
    two.rows("SELECT 1", "linearizable")
    for node in site.nodes:
        if f"data{node.name}" in lost:
            node.kill()
    if two.running():
        plan(two)
    print(site.shell.run(f"rm -r {lost}\n{commands(guide, check)}"))
    site.shell.start(commands(guide, *recover))
    until(lambda: all(node.ready() for node in site.nodes), "the new nodes are ready", 120)
    assert state(one) == expected
    write(one, "shop", "again")
    until(lambda: "auto_backups" in one.request("GET", "/status").text, "a node that has joined starts its backups")
    check_backup = commands("disaster", "Before a disaster")
    site.shell.run(check_backup)
