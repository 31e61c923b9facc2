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

    def start_plain_node(self):
        self.do("rqlited -node-id 1 data > node.log 2>&1 &")
        self.expect("SELECT 1", "1")

    def crash(self, *nodes):
        for n in nodes:
            self.do(f"pid=$(cat node{n}.pid) && kill -KILL $pid && tail --pid $pid -s 0.1 -f /dev/null && rm node{n}.pid")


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
    reader.do("sed -i 's,^-join .*,-join https://localhost:4001 -http-ca-cert ca.pem,' flags; start_node 4; wait_ready 4")


def secured_cluster_with_bucket(reader, minio):
    (reader.home / "bin/minio").symlink_to(f"{minio}/minio")
    reader.read("security")
    reader.read("backups", "Create a bucket", "Create a key", "Write the configuration")


@pytest.mark.slow
@pytest.mark.needs("age-keygen")
def test_encrypted_backup_and_recoveries(minio, reader):
    secured_cluster_with_bucket(reader, minio)
    reader.read("backups", "Restart the nodes", "Verify the backup")
    reader.read("undo", "To practise, drop a table", "Find the drop", "Restore that moment into a second database",
                "Copy the table back", "Check the result")
    reader.do("""rqlite -D past -e "CREATE TABLE items AS SELECT 1 AS id, 'ink' AS name" && rqlite -e 'CREATE TABLE items(id, name)'""")
    reader.do("rqlite -e 'CREATE TABLE tickets(id, order_id)' -e '.use past' -e 'CREATE TABLE tickets AS SELECT 1 AS id, 2 AS order_id'")
    reader.read("undo", "If the table exists again", "If the drop has changed other tables", "Remove the second database")
    reader.expect("SELECT * FROM items", "1|ink")
    reader.expect("SELECT count(*) FROM old_orders", "2")
    reader.do("rqlite -e 'DROP TABLE orders'")
    reader.read("undo", "If the nodes have no room", "Undo a wrong UPDATE", "Recover a dropped database")
    reader.read("disaster", "Before a disaster")
    reader.do("for n in 1 2 3; do stop_node $n; done")
    reader.read("restore-cluster", "Start all nodes with empty directories")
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
    reader.read("undo", "To practise, drop a table", "Find the drop", "To practise, drop a database")
    reader.do("rqlite -e '.backup --now' -e \".database fork default past $BEFORE\"", "…it is encrypted: set age_identity_file…", "fails")
    reader.read("undo", "If the nodes lack the private key", "Copy the table back", "Check the result", "Remove the second database")
    reader.do("rqlite -D shop -m list -e 'SELECT * FROM products'", "name lamp")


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
    reader.read("security")
    reader.read("members", "Add a node", "Change a role", "Remove a node", "Choose the leader")
    reader.read("troubleshooting", "The disk is full")
    reader.read("upgrade", "Restart the nodes")
    reader.do("rqlite -e '.remove 3' && stop_node 3")
    reader.read("members", "Add a removed node again")
    reader.do("stop_node 1")
    reader.read("members", "Replace a node")
    reader.read("balancer")


@pytest.mark.slow
def test_slow_requests(reader):
    reader.start_plain_node()
    reader.read("slow-requests")
    reader.expect("SELECT count(*) FROM sales", "10000")


@pytest.mark.slow
def test_diagnosis(reader):
    reader.read("security")
    reader.do("stop_node 3; rqlite -e 'CREATE TABLE t(x)'")
    reader.read("troubleshooting", "Ask the cluster")


@pytest.mark.slow
@pytest.mark.parametrize("guide", ["lost-quorum", "restore-cluster"])
def test_lost_nodes(reader, guide):
    store = {"dir": str(reader.home / "store"), "name": "db"}
    reader.read("security", "Create the keys and the flags")
    (reader.home / "cluster/backup.json").write_text(json.dumps({"type": "file", "interval": "1h", "archive": True, "export": False, "sub": store}))
    reader.do("echo -auto-backup backup.json >> flags")
    reader.read("security", "Start the nodes", "Connect")
    reader.do("rqlite -e 'CREATE TABLE t AS SELECT 7' -e '.backup --now' && rqlite https://localhost:4003 -l linearizable -e 'SELECT 1'")
    reader.read("restore-cluster", "Practise a restore")
    reader.crash(3, 1)
    if guide == "lost-quorum":
        reader.read(guide)
    else:
        reader.crash(2)
        reader.read("disaster", "Export the databases of a stopped node")
        reader.read(guide, "Check the backup", "Start all nodes with empty directories")
    reader.expect("SELECT * FROM t", "7")


@pytest.mark.slow
@pytest.mark.needs("etcd")
def test_discovery(reader):
    reader.do("etcd &")
    reader.read("security", "Create the keys and the flags")
    reader.read("discovery", "With etcd or Consul")
    reader.read("security", "Start the nodes")
    reader.read("discovery", "Check the result")


@pytest.mark.slow
@pytest.mark.needs("cc")
def test_extensions(reader):
    reader.do(f"cd '{ROOT}'")
    reader.read("extensions")
