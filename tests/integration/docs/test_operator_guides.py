"""Follows the guides for operators in the order of a reader, and compares the output that they show. test_guides.py runs the same
procedures under harder conditions. For the network, see test_documents.py."""
import json
import shutil

import pytest

from harness import ROOT, packages
from harness.documents import Step, Terminal
from harness.stores import MINIO

pytestmark = [pytest.mark.needs("curl", "sqlite3", "openssl", "jq"), pytest.mark.xdist_group("port_4001")]


class Reader(Terminal):
    def read(self, guide, *headings):
        return self.follow(f"docs/use/{guide}.md", *headings)

    def do(self, command, output=None, *options):
        return self.check(Step(command, set(options), output))

    def expect(self, sql, rows):
        self.do(f"rqlite -m list -e '.headers off' -e '{sql}'", rows, "retry")

    def wait_ready(self):
        self.read("operations", "Wait until all nodes are ready")

    def signal(self, name, *jobs):
        """Ends the running jobs whose command contains one of these texts."""
        for job in jobs:
            self.do(f"pid=$(jobs -p '%?{job}') && kill -{name} $pid && {{ wait $pid; true; }}")


@pytest.fixture
def reader(own_network, tmp_path):
    with Reader(tmp_path) as created:
        yield created


@pytest.fixture(scope="module")
def minio():
    """With this scope, it is installed before the test leaves the network."""
    return packages.conda("minio", [MINIO])


def test_secured_cluster(reader):
    reader.read("security")
    reader.do("""curl -s --cacert ca.pem -u $RQLITE_USER 'https://localhost:4005/nodes?pretty' | grep -c '"reachable": true'""", "3", "retry")
    reader.do("RQLITE_CA_CERT= RQLITE_USER= rqlite -s https -c ca.pem -u $APP -H localhost -p 4003 -e 'SELECT 1'", "…| 1 |…")
    reader.do("rqlited cluster add-node . 4=localhost:4007")
    reader.do("sed -i 's,^-join .*,-join https://localhost:4001 -http-ca-cert ca.pem,' flags; ./start-node 4 &")
    reader.do("curl -fsS --cacert ca.pem https://localhost:4007/readyz", None, "retry")


def test_manual_backup(reader):
    reader.read("clustering", "Start the first node")
    reader.expect("SELECT 1", "1")
    reader.do("rqlite -e 'CREATE TABLE foo(x)' -e 'INSERT INTO foo VALUES(1), (2)'")
    reader.read("manual-backup", "Save a database")
    reader.do("rqlite -e 'DELETE FROM foo'")
    reader.do("sqlite3 app.db 'PRAGMA journal_mode=WAL; CREATE TABLE foo(x); INSERT INTO foo VALUES(7), (8), (9)'")
    for heading, count in [("Load a database", "2"), ("Save and load SQL text", "2"), ("Load the database of another program", "3"),
                           ("All databases at once", "3")]:
        reader.read("manual-backup", heading)
        reader.expect("SELECT count(*) FROM foo", count)


def secured_cluster_with_bucket(reader, minio):
    (reader.home / "bin/minio").symlink_to(f"{minio}/minio")
    reader.read("security")
    reader.read("backups", "Create a bucket", "Create a key", "Write the configuration")


@pytest.mark.slow
@pytest.mark.needs("age-keygen")
def test_encrypted_backup_and_recoveries(minio, reader):
    secured_cluster_with_bucket(reader, minio)
    reader.read("backups", "Restart the nodes", "Verify the backup")
    reader.read("backup-tools")
    reader.read("dropped-table", "To practise, drop a table", "Find the statement", "Restore that moment into a second database",
                "Copy the table back", "Check the result")
    reader.do("""rqlite -D past -e "CREATE TABLE items AS SELECT 1 AS id, 'ink' AS name" && rqlite -e 'CREATE TABLE items(id, name)'""")
    reader.do("rqlite -e 'CREATE TABLE tickets(id, order_id)' -e '.use past' -e 'CREATE TABLE tickets AS SELECT 1 AS id, 2 AS order_id'")
    reader.read("dropped-table", "If the table exists again", "If the drop has changed other tables", "Remove the second database")
    reader.expect("SELECT * FROM items", "1|ink")
    reader.expect("SELECT count(*) FROM old_orders", "2")
    reader.do("rqlite -e 'DROP TABLE orders'")
    reader.read("dropped-table-node")
    reader.read("wrong-update")
    reader.read("dropped-database", "To practise, drop a database", "Find the drop", "Restore it by its name", "Check the result")
    reader.read("disaster")
    reader.do("kill $(cat node?.pid); wait $(cat node?.pid)")
    reader.read("restore-cluster", "With `-bootstrap-expect`")
    reader.expect("SELECT count(*) FROM orders", "2")


@pytest.mark.slow
@pytest.mark.needs("age-keygen")
def test_object_lock(minio, reader):
    secured_cluster_with_bucket(reader, minio)
    reader.read("object-lock", "Create a locked bucket")
    reader.read("backups", "Restart the nodes", "Verify the backup")
    reader.read("object-lock", "To practise, delete everything", "Read the bucket as it was")


@pytest.mark.slow
@pytest.mark.needs("age-keygen")
def test_private_key_off_the_nodes(minio, reader):
    secured_cluster_with_bucket(reader, minio)
    reader.do("sed -i /age_identity_file/d backup.json")
    reader.read("backups", "Restart the nodes")
    reader.do("rqlite -e '.backup --now'")
    reader.read("backups", "Keep the private key off the nodes")
    reader.read("dropped-table", "To practise, drop a table", "Find the statement")
    reader.do("rqlite -e '.backup --now' -e \".database fork default past $BEFORE\"", "…it is encrypted: set age_identity_file…", "fails")
    reader.read("dropped-table", "If the nodes lack the private key", "Copy the table back", "Check the result", "Remove the second database")
    reader.read("dropped-database", "To practise, drop a database", "If the nodes lack the private key", "Check the result")


@pytest.mark.slow
@pytest.mark.needs("prometheus")
def test_new_certificate_and_monitoring(reader):
    reader.read("security")
    shutil.copy(f"{ROOT}/docs/use/deploy/alerts.yaml", reader.home / "cluster")
    reader.read("rotation")
    reader.read("monitoring")


@pytest.mark.slow
@pytest.mark.needs("haproxy")
def test_maintenance(reader):
    reader.read("clustering")
    reader.read("members", "Add a node", "Remove a node")
    reader.read("full-disk")
    reader.read("leader")
    reader.read("operations")
    reader.do("kill $NODE1; wait $NODE1")
    reader.read("replace-node")
    reader.read("balancer")


@pytest.mark.slow
def test_diagnosis(reader):
    reader.do("rqlited() { exec rqlited -raft-priority $(($2 == 1)) \"$@\"; }")  # the guide asks node 1 as the leader
    reader.read("clustering")
    reader.read("slow-requests")
    reader.expect("SELECT count(*) FROM sales", "10000")
    reader.signal("TERM", "-node-id 3")
    reader.do("rqlite -e 'CREATE TABLE t(x)'")
    reader.read("health")


@pytest.mark.slow
@pytest.mark.parametrize("guide", ["lost-quorum", "restore-cluster"])
def test_lost_nodes(reader, guide):
    store = {"dir": str(reader.home / "store"), "name": "db"}
    (reader.home / "backup.json").write_text(json.dumps({"type": "file", "interval": "1h", "archive": True, "export": False, "sub": store}))
    reader.do("alias rqlited='rqlited -auto-backup backup.json'")
    reader.read("clustering")
    reader.do("unalias rqlited; rqlite -e 'CREATE TABLE t AS SELECT 7' -e '.backup --now' && rqlite -p 4003 -l linearizable -e 'SELECT 1'")
    reader.read("restore-cluster", "Practise a restore")
    reader.signal("KILL", "-node-id 3", "-node-id 1")
    if guide == "lost-quorum":
        reader.read(guide)
    else:
        reader.signal("KILL", "-node-id 2")
        reader.read("data-directory")
        reader.read(guide, "Check the backup", "Start the first node", "Add the other nodes", "Check the result")
    reader.wait_ready()
    reader.expect("SELECT * FROM t", "7")


@pytest.mark.slow
@pytest.mark.needs("etcd")
def test_discovery(reader):
    reader.do("etcd &")
    reader.read("discovery")


@pytest.mark.slow
@pytest.mark.needs("cc")
def test_extensions(reader):
    reader.do(f"cd '{ROOT}'")
    reader.read("extensions")
