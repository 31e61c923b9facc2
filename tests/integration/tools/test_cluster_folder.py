"""`rqlited cluster` (reference/security.md, "The cluster folder"). test_systemd_guide.py runs its script on hosts."""
import base64
import pathlib
import re
import shutil
import signal
import socket
import ssl
import subprocess
import time

import pytest

from common import output_of
from harness import Node, Writers, free_ports, program, start_all, until, wait_members
from harness.certificates import Certificates

pytestmark = pytest.mark.needs("openssl")


class FolderNode(Node):
    """It runs in the cluster folder, with the flags from there."""

    def command(self):
        folder = pathlib.Path(self.folder).with_name("folder")
        flags = (folder / "flags").read_text() + (folder / f"node-{self.name}.flags").read_text()
        return ["env", "-C", folder, self.binary, *flags.split(), "-join-interval=200ms", self.folder]

    def request(self, *arguments, **options):
        password = pathlib.Path(self.folder).with_name("folder").joinpath("admin.password").read_text().strip()
        return super().request(*arguments, **{"user": f"admin:{password}", **options})


class Folder:
    def __init__(self, cluster):
        self.cluster, self.path = cluster, pathlib.Path(cluster.root, "folder")

    def run(self, command, *arguments):
        status, output, errors = self.cluster.run("cluster", command, self.path, *arguments)
        assert status == 0, errors
        return output

    def files(self):
        return {path.name: path.read_bytes() for path in self.path.glob("*")}

    def refuses(self, message, command, *arguments):
        before = self.files()
        status, output, errors = self.cluster.run("cluster", command, self.path, *arguments)
        assert (status, output, message in errors) == (1, "", True), errors
        assert self.files() == before

    def node(self, name):
        """Adds a node to the test, and returns it with its text for the commands."""
        while True:
            ports = sorted(free_ports(2))
            if ports[1] == ports[0] + 1:
                break
        self.cluster.nodes.append(FolderNode(self.cluster.binary, self.cluster.root, name, ports))
        return self.cluster.nodes[-1], f"{name}=localhost:{ports[0]}"

    def trust(self, nodes):
        context = ssl.create_default_context(cafile=self.path / "ca.pem")
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        for node in nodes:
            node.tls = context
        return nodes

    def create(self, count, *options):
        nodes, texts = zip(*(self.node(str(number + 1)) for number in range(count)))
        self.run("init", ",".join(texts), *options)
        return self.trust(list(nodes))

    def add(self, name, *options):
        node, text = self.node(name)
        self.run("add-node", text, *options)
        return self.trust([node])[0]

    def user(self, name):
        return f"{name}:{(self.path / f'{name}.password').read_text().strip()}"

    def certificate(self, name):
        return output_of("openssl", "x509", "-noout", "-text", "-in", self.path / name)


@pytest.fixture
def folder(cluster):
    return Folder(cluster)


def reload(nodes, message, before=None):
    """before: how often each node had logged the message before the change, which it may notice by itself."""
    before = before or [node.log().count(message) for node in nodes]
    for node in nodes:
        node.process.send_signal(signal.SIGHUP)
    until(lambda: all(node.log().count(message) > count for node, count in zip(nodes, before)), message)


def presents(node, path):
    with socket.create_connection(("localhost", node.http), 5) as plain, node.tls.wrap_socket(plain, server_hostname="localhost") as secured:
        return secured.getpeercert(True) == ssl.PEM_cert_to_DER_cert(path.read_text())


@pytest.mark.needs("age-keygen")
def test_a_new_cluster_is_secured_and_backed_up_and_can_grow(cluster, folder):
    nodes = start_all(folder.create(3, "-backup", f"{cluster.root}/store"))
    assert {path.stat().st_mode & 0o777 for path in folder.path.iterdir()} == {0o600}
    assert output_of("age-keygen", "-y", folder.path / "backup.key") == (folder.path / "backup.pub").read_text()
    nodes[1].execute("CREATE TABLE t AS SELECT 'confidential' AS v")
    assert [nodes[0].request("GET", path, user=None).status for path in ("/readyz", "/status", "/db/query?q=SELECT+1")] == [200, 401, 401]
    assert nodes[0].request("GET", "/health").json()["checklist"] == []
    output_of("sh", "-ec", f". {folder.path}/admin.env; {program('rqlite')} -e '.backup --now'")
    assert "Problems: 0" in output_of(cluster.binary, "backup", "verify", folder.path / "backup.json", "-identity", folder.path / "backup.key")
    elsewhere = subprocess.run([cluster.binary, "backup", "verify", folder.path / "backup.json"], capture_output=True, text=True, timeout=60)
    assert (elsewhere.returncode, "-identity PATH names another file" in elsewhere.stderr) == (1, True), elsewhere
    assert not [path for path in pathlib.Path(cluster.root, "store").rglob("*") if path.is_file() and b"confidential" in path.read_bytes()]

    voter, replica = start_all([folder.add("voter"), folder.add("replica", "-read-replica")])
    wait_members([*nodes, voter, replica], 5)
    assert [name for name, member in voter.members().items() if not member["voter"]] == ["replica"]


def test_users_and_tokens(folder):
    node, = start_all(folder.create(1))
    assert node.request("PUT", "/databases/shop").status == 201

    def may(database, **options):
        """Whether it may read, and write."""
        responses = [node.request("POST", f"/databases/{database}/db/{path}", [sql], **options)
                     for path, sql in (("query", "SELECT 1"), ("execute", "CREATE TABLE IF NOT EXISTS t(a)"))]
        return [response.status == 200 and "error" not in response.text for response in responses]

    def token(*options):
        return {"user": None, "headers": {"Authorization": "Bearer " + folder.run("token", *options).strip()}}

    folder.run("add-user", "reader", "-perms", "query")
    folder.run("add-user", "tenant", "-perms", "query,execute,ui", "-database", "shop")
    folder.refuses("not a permission for a database", "add-user", "other", "-perms", "query,remove", "-database", "shop")
    reload([node], "reloaded ")
    assert node.request("GET", "/console/", user=folder.user("tenant")).status == 200
    assert folder.user("reader").split(":")[1] not in (folder.path / "users.json").read_text()
    assert may("default", user=folder.user("reader")) == [True, False]
    assert [may(name, user=folder.user("tenant")) for name in ("shop", "default")] == [[True, True], [False, False]]
    assert may("default", **token("-access", "ro")) == [True, False]
    assert [may(name, **token("-access", "rw", "-database", "shop")) for name in ("shop", "default")] == [[True, True], [False, False]]
    claims = base64.urlsafe_b64decode(folder.run("token", "-access", "ro", "-days", "2").split(".")[1] + "==").decode()
    assert abs(int(re.search(r'"exp":(\d+)', claims)[1]) - time.time() - 2 * 86400) < 60
    folder.run("remove-user", "reader")
    reload([node], "reloaded ")
    assert may("default", user=folder.user("reader")) == [False, False]


def test_certificates_and_the_ca_are_renewed_while_no_write_fails(folder):
    nodes = start_all(folder.create(3))
    nodes[0].execute("CREATE TABLE t(number)")
    keys = {name: content for name, content in folder.files().items() if name.endswith(".key")}

    def step(*command):
        before = [node.log().count("reloading CA certificates") for node in nodes]
        folder.run(*command)
        folder.trust(nodes)
        reload(nodes, "reloading CA certificates", before)
        until(lambda: all(presents(node, folder.path / f"node-{node.name}.pem") for node in nodes), "the certificates are in use")

    def send(_, number):
        return nodes[number % 3].request("POST", "/db/execute", [["INSERT INTO t VALUES(?)", number]])

    with Writers(nodes[:1], send=send, pause_s=0.01) as writers:
        step("renew-ca")
        step("renew")
        assert keys.items() <= folder.files().items()
        (folder.path / "ca.key").unlink()
        step("renew-ca", "-new-key")
        step("renew")
        ca = folder.path / "ca.pem"
        ca.with_suffix(".new").write_text(output_of("openssl", "x509", "-in", ca))
        ca.with_suffix(".new").replace(ca)
        step("renew")
    assert writers.acknowledged()
    assert not writers.failed()
    nodes[2].terminate()
    nodes[2].start().wait_ready()
    assert not any("failed to reload" in node.log() for node in nodes)


def test_names_and_dates_of_certificates(folder):
    folder.run("init", "db1.example.com,10.0.0.2,six=[2001:db8::3]:5001", "-names", "db.example.com,10.0.0.9", "-days", "30")
    assert "DNS:db1.example.com, DNS:db.example.com, IP Address:10.0.0.9, DNS:localhost" in folder.certificate("node-db1.example.com.pem")
    assert "IP Address:10.0.0.2," in folder.certificate("node-10.0.0.2.pem")
    assert "IP Address:2001:DB8:0:0:0:0:0:3," in folder.certificate("node-six.pem")
    assert "-raft-addr [::]:5002 -raft-adv-addr [2001:db8::3]:5002" in (folder.path / "node-six.flags").read_text()
    lasts = [subprocess.run(["openssl", "x509", "-in", folder.path / "node-six.pem", "-checkend", str(days * 86400)], check=False).returncode == 0
             for days in (29, 31)]
    assert lasts == [True, False]
    key = folder.files()["node-six.key"]
    (folder.path / "node-six.key").unlink()
    assert "The CA expires then" in folder.run("renew", "-days", "9000")
    assert folder.files()["node-six.key"] != key


def test_certificates_of_another_ca(cluster, folder):
    made = Certificates(cluster.root)
    first, = folder.create(1)
    (folder.path / "ca.key").unlink()
    shutil.copy(made.ca[0], folder.path / "ca.pem")
    for path in (*made.make("node-1", made.ca), *made.make("node-2", made.ca)):
        shutil.copy(path, folder.path)
    second = folder.add("2")
    first.tls = second.tls = made.client()
    wait_members([*start_all([first]), *start_all([second])], 2)
    folder.refuses("ca.key is missing", "renew")


def test_the_script_has_only_the_files_of_its_node(folder):
    folder.run("init", "db1,db2", "-backup", "s3://bucket/path")
    folder.run("add-user", "app", "-perms", "query")
    script = folder.run("script", "db1")
    sent = {name: base64.b64decode(text) for name, text in re.findall(r"^    put (\S+) '(.*)'$", script, re.M)}
    assert set(sent) == set("backup.json backup.key backup.pub ca.pem installed jwt.pub node-db1.key node-db1.pem rqlited.env secret users.json".split())
    assert all(sent[name] == content for name, content in folder.files().items() if name in sent)
    subprocess.run(["sh", "-n"], input=script, text=True, check=True)
    folder.run("add-node", "db3", "-read-replica")
    assert "put backup." not in folder.run("script", "db3")


def test_bad_input_changes_nothing(folder):
    for message, *arguments in (("two nodes would have the ID a", "a,a"),
                                ("would use the same port", "a=h:4001,b=h:4002"),
                                ("only one has a loopback address", "localhost,db2"),
                                ("is not [ID=]HOST[:PORT]", "a,,b"),
                                ("is not [ID=]HOST[:PORT]", "https://a"),
                                ("is not [ID=]HOST[:PORT]", "0.0.0.0"),
                                ("is not [ID=]HOST[:PORT]", "a:65535"),
                                ("needs an ID", "../x=a"),
                                ("at most 16 nodes", ",".join(f"h{i}" for i in range(17))),
                                ("neither a host name nor an IP address", "a", "-names", "x:y"),
                                ("-days must be", "a", "-days", "0"),
                                ("needs a bucket and a path", "a", "-backup", "s3://bucket"),
                                ("absolute path", "a", "-backup", "here"),
                                ("need -backup s3://", "a", "-s3-region", "r")):
        folder.refuses(message, "init", *arguments)
    assert not folder.path.exists()
    folder.refuses("Name the folder of `rqlited cluster init`", "renew")
    folder.run("init", "a,b")
    folder.run("add-user", "gone", "-perms", "query")
    folder.run("remove-user", "gone")
    for message, *arguments in (("keys are never overwritten", "init", "a,b"),
                                ("ca.key exists, and is never overwritten", "renew-ca", "-new-key"),
                                ("gone.password exists, and is never overwritten", "add-user", "gone", "-perms", "query"),
                                ("two nodes would have the ID b", "add-node", "b:5001"),
                                ("the user admin exists", "add-user", "admin", "-perms", "all"),
                                ("-perms is missing", "add-user", "app"),
                                ('"write" is no permission', "add-user", "app", "-perms", "query,write"),
                                ("a name has only", "add-user", "../app", "-perms", "query"),
                                ("need the user node", "remove-user", "node"),
                                ("has no user app", "remove-user", "app"),
                                ("give -access ro", "token"),
                                ("has no node c", "script", "c")):
        folder.refuses(message, *arguments)
    shutil.copy(folder.path / "node-a.key", folder.path / "ca.key")
    folder.refuses("ca.key is not the key of any certificate", "renew")
    with open(folder.path / "flags", "a", encoding="ascii") as flags:
        flags.write("-on-dsik\n")
    folder.refuses("-on-dsik", "script", "a")
