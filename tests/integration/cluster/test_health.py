"""The conditions of real nodes under real faults: /health, /readyz, the log, the metrics, the alerts and `rqlite doctor`."""
import contextlib
import json
import pathlib
import re
import socket
import subprocess
import time
import urllib.parse

import pytest

from harness import NETWORK_ERRORS, ROOT, Client, eventually, free_ports, program, start_all, until, wait_leader
from harness.browser import Browser
from harness.slowness import HANG, Cpu, Disk, Network
from harness.transactions import Database

DOCS = pathlib.Path(ROOT, "docs/use")
FILL = "CREATE TABLE big AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 5000) SELECT i, randomblob(100) AS b FROM c"
# A loaded machine can cause these.
OF_LOAD = {"cpu_slow", "disk_slow", "link_slow", "disk_low"}


def found(node):
    return {each for each in node.conditions() if each[0] not in OF_LOAD}


def wait_for(node, name, at_fault, limit_s=30):
    return until(lambda: node.conditions().get((name, at_fault)), lambda: f"{name} of {at_fault}: {node.conditions()}", limit_s)


def doctor(node, *arguments):
    done = subprocess.run([program("rqlite"), "doctor", "-H", node.host, "-p", str(node.http), *arguments],
                          capture_output=True, text=True, timeout=60, check=False)
    print(done.stdout, done.stderr)
    return done.returncode, done.stdout


def statuses(node):
    return [node.request("GET", path).status for path in ("/readyz", "/health", "/readyz?reads", "/readyz?noleader")]


def with_disks(cluster, kinds="sync", flags=()):
    """Returns the leader, the followers, and the disk of each node."""
    nodes = cluster.expecting(3, more=flags)
    disks = {node: Disk(cluster, node, kinds) for node in nodes}
    leader = wait_leader(start_all(nodes))
    leader.execute("CREATE TABLE t(a)")
    return leader, [node for node in nodes if node is not leader], disks


def try_write(node):
    with contextlib.suppress(*NETWORK_ERRORS):
        node.request("POST", "/db/execute?timeout=600ms", ["INSERT INTO t VALUES(1)"], timeout_s=2)


def test_hung_followers_stall_commits_but_not_reads(cluster):
    leader, followers, disks = with_disks(cluster)
    assert statuses(leader) == [200] * 4
    until(lambda: all(node.ready() for node in followers), "both followers have synced the table")
    for node in followers:
        disks[node].delay(sync=HANG)
    try_write(followers[0])
    until(lambda: b"rqlited_requests_failed_total 1\n" in followers[0].request("GET", "/metrics").body, "the failure is counted")
    for node in cluster.nodes:
        for follower in followers:
            assert wait_for(node, "commits_stalled", follower.name)["reporter"] == leader.name
            wait_for(node, "disk_slow", follower.name)
        assert ("commits_stalled", leader.name) not in node.conditions()
        assert statuses(node) == [503, 503, 200, 200]
    name = followers[0].name
    status, text = doctor(followers[1])
    assert status == 6
    assert f"critical: commits_stalled of node {name}" in text
    assert ("commits_stalled", name) not in followers[0].conditions("?local")
    assert f'rqlited_condition{{name="commits_stalled",severity="critical",id="{name}"}} 1' in leader.request("GET", "/metrics").body.decode()
    for node in followers:
        disks[node].delay()
    until(lambda: all(node.ready() and not found(node) for node in cluster.nodes), leader.tail)
    until(lambda: f"commits_stalled of node {name} has ended" in leader.log(), leader.tail)
    assert leader.log().count(f"commits_stalled of node {name}") == 2


def test_doctor_shows_names_and_sql_only_to_their_owners(cluster):
    store = pathlib.Path(cluster.root, "store")
    backup = cluster.write_json("backup.json", {"type": "file", "interval": "100ms", "sub": {"dir": str(store), "name": "db"}})
    users = cluster.credentials("users.json", {"username": "root", "password": "r", "perms": ["all"]}, {"username": "*", "perms": ["ready"]},
                                {"username": "tenant", "password": "t", "perms": ["status", "query"]},
                                {"username": "owner", "password": "o", "default_database": "secret", "databases": {"secret": ["all"]}})
    node = cluster.start(flags=[*users, "-auto-backup", backup])

    def ask(method, path, body=None):
        return node.request(method, path, body, user="root:r")

    ask("PUT", "/databases/secret")
    assert ask("POST", "/auto-backup").status == 200
    store.rename(store.with_name("moved"))
    store.touch()
    ask("POST", "/databases/secret/db/execute", [FILL]).result()
    for i in range(20):
        ask("POST", "/databases/secret/db/query", [f"SELECT b FROM big WHERE i = {i}"])
    transaction = ask("POST", "/databases/secret/db/transaction").json()["transaction"]
    ask("POST", f"/databases/secret/db/transaction/{transaction}", ["INSERT INTO big VALUES(0, 0)"]).result()
    time.sleep(1)
    until(lambda: b"backup_failing" in ask("GET", "/health").body, node.tail)

    status, text = doctor(node, "-u", "root:r")
    assert status == 5
    for part in ("backup_failing of node 1", str(store), "secret probably lacks an index", "held the writer of the database secret", "INSERT INTO big"):
        assert part in text
    report = json.loads(doctor(node, "--json", "-u", "root:r")[1])
    assert [each["database"] for each in report["holders"] + report["statements"]] == ["secret"] * 2
    text = doctor(node, "-u", "tenant:t")[1]
    assert "backup_failing" in text
    assert not re.search(f"secret|big|{store}", text)
    for user, is_hidden in (("root:r", False), ("tenant:t", True)):
        error = until(lambda: node.request("GET", "/status", user=user).json()["auto_backups"].get("last_error"), node.tail)
        assert error.startswith("see the log") == is_hidden
    assert "secret probably lacks" in doctor(node, "-u", "owner:o")[1]
    assert doctor(node) == (4, "")
    assert node.request("GET", "/health").body.endswith(b"[+]db ok")


def test_a_load_that_waits_for_a_reader_leaves_the_node_ready(cluster):
    leader = wait_leader(cluster.three(["-on-disk"]))
    follower = next(node for node in cluster.nodes if node is not leader)
    shop = Database(leader, "CREATE TABLE t(a)", "INSERT INTO t VALUES(1)")
    image = leader.request("GET", shop.prefix + "/db/backup").body
    until(lambda: follower.request("GET", "/readyz?sync").status == 200, follower.tail)
    time.sleep(1.5)  # for a check that finds it caught up
    uninterruptible = "SELECT instr(printf('%.*c', 6000000 + a, 'a'), printf('%.*c', 3000000, 'a') || 'b') FROM t"
    with contextlib.suppress(*NETWORK_ERRORS):
        follower.request("POST", shop.prefix + "/db/query?level=none", [uninterruptible], timeout_s=1)
    assert leader.request("POST", shop.prefix + "/db/load", image).status == 200
    until(follower.ready, follower.tail)
    until(lambda: follower.conditions("?sync&timeout=300ms")["not_ready", follower.name]["cause"].startswith("sync timeout"), follower.tail)
    follower.kill()


def test_doctor_says_at_once_why_a_node_is_not_ready(cluster):
    node = cluster.expecting(3)[0]
    node.start()
    eventually(lambda: node.status("store.open"), node.tail)
    status, text = doctor(node)
    assert status == 5
    assert "not_ready of node 1" in text


def test_doctor_runs_the_checklist(cluster):
    def findings(node):
        return [each["name"] for each in json.loads(doctor(node, "--json")[1])["checklist"]]

    def public(name, *flags):
        node = cluster.node(name)
        node.flags = ["-http-addr", f"0.0.0.0:{node.http}", "-http-adv-addr", f"localhost:{node.http}",
                      "-raft-addr", f"0.0.0.0:{node.raft}", "-raft-adv-addr", f"localhost:{node.raft}", *flags]
        return node

    secret = pathlib.Path(cluster.root, "secret")
    secret.write_text("the secret of the nodes")
    users = cluster.credentials("users.json", {"username": "*", "perms": ["status", "ready"]})
    backup = cluster.write_json("backup.json", {"type": "file", "interval": "1h", "sub": {"dir": f"{cluster.root}/store", "name": "db"}})
    local, exposed, protected = start_all([cluster.node("local"), public("exposed"),
                                           public("protected", *users, "-node-secret-file", str(secret), "-auto-backup", backup)])
    assert findings(local) == ["no_backup", "no_redundancy"]
    assert findings(protected) == ["no_tls", "no_redundancy"]
    table = (DOCS / "../reference/monitoring.md").read_text().split("\n### The checklist\n")[1].split("\n## ")[0]
    assert findings(exposed) == re.findall(r"^\| `(\w+)` ", table, re.M)
    assert [node.log().count("can read and change all data") for node in (local, exposed, protected)] == [0, 2, 0]
    until(lambda: doctor(exposed)[0] == 0, exposed.tail)
    status, text = doctor(exposed, "--production")
    assert (status, "no_credentials: other machines can reach" in text) == (5, True)
    assert doctor(exposed, "--production", "--json")[0] == 5


@pytest.mark.parametrize(("rights", "can_write"), [
    ({"perms": ["all"]}, True), ({"perms": ["load"]}, True), ({"perms": ["databases"]}, True), ({"databases": {"shop-*": ["execute"]}}, True),
    ({"tables": {"default": {"notes": ["insert"]}}}, True), ({"tables": {"default": {"notes": ["select"]}}}, False),
    ({"perms": ["query", "backup"]}, False)])
def test_the_checklist_finds_each_way_to_write_without_credentials(cluster, rights, can_write):
    node = cluster.node("1")
    users = cluster.credentials("users.json", {"username": "*", **rights, "perms": ["status", "ready", *rights.get("perms", [])]})
    node.flags = ["-http-addr", f"0.0.0.0:{node.http}", "-http-adv-addr", f"localhost:{node.http}", *users]
    start_all([node])
    findings = [each["name"] for each in node.request("GET", "/health").json()["checklist"]]
    assert ("no_credentials" in findings) == can_write


def test_guide_lists_the_conditions_and_a_new_node_has_none(cluster):
    node = cluster.start()
    exported = re.findall(r'rqlited_condition{name="(\w+)",severity="(\w+)"', node.request("GET", "/metrics").body.decode())
    table = (DOCS / "../reference/monitoring.md").read_text().split("\n## Conditions\n")[1].split("\n## ")[0]
    assert exported == re.findall(r"^\| `(\w+)` \| (\w+) ", table, re.M)
    status, text = doctor(node, "--json")
    report = json.loads(text)
    assert {each["name"] for each in report["conditions"]} <= OF_LOAD
    assert (status, report["holders"], report["statements"]) == (5 if report["conditions"] else 0, [], [])
    node.kill()
    assert doctor(node)[0] == 3


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.parametrize("name", ["disk_slow", "link_slow", "cpu_slow", "clock_wrong"])
def test_doctor_names_the_resource_and_its_node(cluster, name):
    nodes = cluster.expecting(3)
    disk, network = Disk(cluster, nodes[2], "sync"), Network(cluster, nodes)
    if name == "clock_wrong":
        nodes[2].preload("wrong_clock")
    start_all(nodes)[0].execute("CREATE TABLE t(a)")
    if name == "disk_slow":
        disk.delay(sync=0.3)
    elif name == "link_slow":
        network.limit(nodes[2], delay_s=0.15)
    elif name == "cpu_slow":
        Cpu(cluster, nodes[2]).starve()
    until(lambda: try_write(nodes[0]) or (name, "3") in nodes[0].conditions(), nodes[2].tail, 10)
    assert re.findall(rf"{name} of node (\w+)", doctor(nodes[0])[1]) == ["3"]
    assert nodes[0].ready()


@pytest.mark.slow
@pytest.mark.parametrize(("name", "sql"), [("reads_stalled", "SELECT sum(length(b)) FROM big"), ("commits_stalled", "UPDATE big SET b = 1")])
def test_probes_answer_while_the_only_disk_hangs(cluster, name, sql):
    node = cluster.node("1", flags=["-on-disk"])
    disk = Disk(cluster, node)
    start_all([node])[0].execute(FILL)
    assert node.request("POST", "/snapshot").status == 200
    node.terminate()
    start_all([node])  # so that its own cache lacks the pages
    disk.delay(read=HANG, write=HANG)
    with contextlib.suppress(*NETWORK_ERRORS):
        node.request("POST", "/db/query" if name == "reads_stalled" else "/db/execute", [sql], timeout_s=1)
    wait_for(node, name, "1", 9)
    assert statuses(node) == [503, 503, 503 if name == "reads_stalled" else 200, 200]  # the probe's own read finds its page in the cache
    disk.delay()
    until(node.ready, node.tail)


@pytest.mark.slow
def test_follower_that_cannot_apply_leaves_the_balancer_alone(cluster):
    leader, (follower, other), disks = with_disks(cluster, "read", ["-on-disk"])
    leader.execute(FILL)
    follower.rows("SELECT 1", "linearizable")
    follower.terminate()
    start_all([follower])  # applying writes no file, but it must now read the pages that it changes
    disks[follower].delay(read=HANG, files="*/db.sqlite")
    leader.execute("UPDATE big SET b = 1")
    wait_for(other, "apply_stalled", follower.name, 10)
    assert statuses(follower) == [503, 503, 503, 200]
    assert statuses(other) == statuses(leader) == [200] * 4


@pytest.mark.slow
def test_failing_webhook(cluster):
    node = cluster.start(flags=["-cdc-config", f"http://localhost:{free_ports(1)[0]}/"])
    node.execute("CREATE TABLE t(a)")
    node.execute("INSERT INTO t VALUES(1)")
    wait_for(node, "webhook_failing", "1", 10)
    assert node.ready()


@pytest.mark.slow
def test_silent_store(cluster):
    port = cluster.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
    node = cluster.start_then_add("1", ["-auto-backup", cluster.write_json("backup.json", {"type": "s3", "interval": "1s", "sub": {
        "endpoint": f"http://127.0.0.1:{port}", "region": "x", "force_path_style": True, "access_key_id": "k", "secret_access_key": "s",
        "bucket": "b", "path": "p"}})])
    node.execute("CREATE TABLE t(a)")
    assert "is being repeated" in wait_for(node, "backup_failing", "1", 90)["cause"]


def prometheus(cluster):
    """Starts it with the shipped rules, whose times are shortened. Returns a function that evaluates a query."""
    rules, port = pathlib.Path(cluster.root, "alerts.yaml"), free_ports(1)[0]
    rules.write_text(re.sub(r"for: \w+", "for: 3s", (DOCS / "deploy/alerts.yaml").read_text()).replace("[1m]", "[2s]"))
    config = cluster.write_json("prometheus.yaml", {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(rules)],
        "scrape_configs": [{"job_name": "rqlite", "static_configs": [{"targets": [f"localhost:{node.http}" for node in cluster.nodes]}]}]})
    process = cluster.enter_context(subprocess.Popen(["prometheus", f"--config.file={config}", f"--storage.tsdb.path={cluster.root}/tsdb",
                                                      f"--web.listen-address=127.0.0.1:{port}", "--log.level=warn"]))
    cluster.callback(process.kill)

    def query(text):
        with contextlib.closing(Client(port, 10, "127.0.0.1", None)) as client:
            body = client.request("GET", "/api/v1/query?query=" + urllib.parse.quote(text)).body
        return [each["metric"] for each in json.loads(body)["data"]["result"]]

    eventually(lambda: len(query("up == 1")) == len(cluster.nodes), "Prometheus scrapes all nodes", 60)
    return query


def test_asking_a_stopped_member_is_no_failed_request(cluster):
    leader, _, stopped = cluster.three()
    stopped.kill()
    for _ in range(28):  # longer than the delay of the condition
        assert leader.request("GET", "/db/statements").status == 200
        time.sleep(0.25)
    assert "requests_failing" not in leader.log()


@pytest.mark.slow
@pytest.mark.needs("prometheus")
def test_alerts_fire_and_end_in_prometheus(cluster):
    leader, followers, disks = with_disks(cluster)
    query = prometheus(cluster)

    def firing():
        time.sleep(0.3)
        return {(each["severity"], each.get("name", each["alertname"]), each.get("id")) for each in query('ALERTS{alertstate="firing"}')}

    assert not query('ALERTS{severity="critical"}')
    expected = {("critical", "requests_failing", None)}
    for node in followers:
        disks[node].delay(sync=HANG)
        expected |= {("critical", "commits_stalled", node.name), ("warning", "disk_slow", node.name)}
    until(lambda: try_write(followers[0]) or expected <= firing(), firing)
    for panel in json.loads((DOCS / "deploy/grafana.json").read_text())["panels"]:
        series = [query(each["expr"].replace("$job", "rqlite").replace("$__rate_interval", "10s")) for each in panel["targets"]]
        assert panel["title"] != "Conditions" or len(series[0]) >= len(expected)
    for node in followers:
        disks[node].delay()
    leader.kill()
    until(lambda: {("critical", "RqlitedNodeDown", None), ("warning", "member_unreachable", leader.name)} <= firing(), firing)
    until(lambda: not expected & firing(), firing)


@pytest.mark.slow
@pytest.mark.needs("chromium", "chromedriver")
def test_console_shows_conditions_and_keeps_the_database(cluster):
    leader, followers, disks = with_disks(cluster)
    leader.request("PUT", "/databases/shop")
    leader.execute("DROP TABLE t")
    with Browser() as page:
        page.size(1280, 800)
        page.go(f"http://localhost:{leader.http}/console/")
        page.wait_text(".databases", "shop", 40)
        leader.execute("CREATE TABLE t(a)")
        page.go(f"http://localhost:{leader.http}/console/?database=shop#cluster")
        page.wait_text(".summary", "All 3 nodes are up to date", 40)
        assert page.run("return [...document.querySelectorAll('.members a')].map((each) => each.search)") == ["?database=shop"] * 2
        assert page.text(".members").count(leader.status()["build"]["release"]) == 3
        for node in followers:
            disks[node].delay(sync=HANG)
        try_write(followers[0])
        page.wait(".summary.bad", 20)
        page.wait_text(".summary", f"Disk slow: node {followers[0].name}")
        assert page.text(".members").count("Commits stalled") == 2
