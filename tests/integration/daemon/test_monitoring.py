"""The values that docs/reference/monitoring.md describes, and the alert rules and the dashboard that use them.

It needs promtool, which also checks the rules, the queries of the dashboard and the response of /metrics."""
import json
import pathlib
import re
import shutil
import subprocess
import time

from harness import ROOT, until
from harness.certificates import Certificates
from harness.metrics import metrics_parse

DOCS = pathlib.Path(ROOT, "docs", "use")
EXPIRY = 'certificate_expiry_timestamp_seconds{use="node"}'


def metrics(node):
    families = metrics_parse(node.request("GET", "/metrics").body.decode())
    return {name.removeprefix("rqlited_") + (f"{{{labels}}}" if labels else ""): value
            for _, samples in families.values() for (name, labels), value in samples.items()}


def wait(node, name, condition):
    until(lambda: (value := metrics(node).get(name)) is not None and condition(value), lambda: f"{name} is {metrics(node).get(name)}")


def check_disk(node):
    pathlib.Path(node.folder, "notes").write_text("x" * 100000)
    began = time.time()
    assert node.request("POST", "/snapshot").status == 200, "snapshot"
    wait(node, "snapshot_age_seconds", lambda v: v <= time.time() - began + 1)
    for kind in ("log", "snapshot", "other"):
        wait(node, f'disk_used_bytes{{kind="{kind}"}}', lambda v: v > 0)
    m, usage = metrics(node), node.status("store.disk.usage")
    assert 0 < m["disk_free_bytes"] < m["disk_size_bytes"] == shutil.disk_usage(node.folder).total == sum(usage.values()), usage


def check_lag(leader, replica):
    wait(leader, 'member_lag_entries{id="2"}', lambda v: v == 0)
    before = metrics(leader)
    assert before['member_lag_seconds{id="2"}'] == 0, before
    assert before['member_connected{id="2"}'] == 1, before
    assert not any(name.startswith("member_") for name in metrics(replica)), "a follower reports progress"
    replica.kill()
    for _ in range(3):
        leader.execute("INSERT INTO t VALUES(1)")
    wait(leader, 'member_lag_seconds{id="2"}', lambda v: 0.3 < v < 60)
    wait(leader, 'member_connected{id="2"}', lambda v: v == 0)
    after = metrics(leader)
    assert after['member_lag_entries{id="2"}'] == 3, after
    assert after['member_match_index{id="2"}'] == before["raft_commit_index"], after
    replica.start().wait_ready()
    wait(leader, 'member_lag_seconds{id="2"}', lambda v: v == 0)


def check_backup(node, folder):
    def status():
        return node.status("auto_backups")
    moved = folder.rename(folder.with_name("moved"))
    node.execute("INSERT INTO t VALUES(1)")
    until(lambda: "last_error" in status(), status)
    wait(node, "auto_backup_age_seconds", lambda v: v > 0.5)
    moved.rename(folder)
    until(lambda: "last_error" not in status() and status()["last_current_time"] > "2020", status)
    time.sleep(0.5)
    wait(node, "auto_backup_age_seconds", lambda v: v < 0.5)  # without writes the backup stays current


def check_certificate(node, certificates):
    assert abs(metrics(node)[EXPIRY] - time.time() - 2 * 86400) < 3600, "expiry"
    certificates.make("node", certificates.ca, days=1)
    wait(node, EXPIRY, lambda v: abs(v - time.time() - 86400) < 3600)
    until(lambda: ("certificate_expiring", node.name) in node.conditions(), node.conditions)


def check_documents(cluster, node):
    queries = [t["expr"] for p in json.loads((DOCS / "deploy/grafana.json").read_text())["panels"] for t in p["targets"]]
    config = cluster.write_json("archive.json", {"type": "file", "interval": "1h", "archive": True, "sub": {"dir": cluster.root + "/archive", "name": "db"}})
    have = {*metrics(node), *metrics(cluster.start("archiver", flags=["-auto-backup", config]))}
    for text in (*queries, *((DOCS / name).read_text() for name in ("deploy/alerts.yaml", "monitoring.md", "../reference/monitoring.md"))):
        used = re.findall(r"rqlited_(\w+)(?:{(.*?)})?", text)
        assert used, f"no metric in {text}"
        for name, labels in used:
            pairs = re.findall(r'\w+="\w+"', labels)
            assert any(s.split("{")[0] == name and all(p in s for p in pairs) for s in have), f"/metrics lacks {name} {pairs}"
    rules = pathlib.Path(cluster.root, "queries.yaml")
    rules.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": [
        {"record": f"query{i}", "expr": q.replace("$__rate_interval", "1m")} for i, q in enumerate(queries)]}]}))
    subprocess.run(["promtool", "check", "rules", DOCS / "deploy/alerts.yaml", rules], check=True)
    subprocess.run(["promtool", "check", "metrics"], input=node.request("GET", "/metrics").body, check=True)


def test_monitoring(cluster):
    certificates = Certificates(cluster.root)
    cert, key = certificates.make("node", certificates.ca)
    tls = ["-node-cert", cert, "-node-key", key, "-node-ca-cert", certificates.ca[0]]
    config, backups = pathlib.Path(cluster.root, "backup.json"), pathlib.Path(cluster.root, "backups")
    config.write_text(json.dumps({"type": "file", "interval": "50ms", "sub": {"dir": str(backups), "name": "db"}}))
    leader = cluster.start("1", flags=[*tls, "-auto-backup", str(config)])
    short = ["-raft-heartbeat-timeout", "300ms", "-raft-leader-lease-timeout", "300ms"]
    replica = cluster.start("2", flags=[*tls, *short, "-raft-non-voter", "-join", f"localhost:{leader.raft}"])
    leader.execute("CREATE TABLE t(a)")
    check_disk(leader)
    check_lag(leader, replica)
    check_backup(leader, backups)
    check_documents(cluster, leader)
    assert metrics(replica)["removed"] == 0, "remove"
    assert leader.request("DELETE", "/remove", {"id": "2"}).status == 200, "remove"
    wait(replica, "removed", lambda v: v == 1)
    check_certificate(leader, certificates)
    leader.terminate()
    assert leader.process.returncode == 0, leader.tail()
