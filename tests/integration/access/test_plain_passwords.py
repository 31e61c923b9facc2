"""A client that was given a certificate sends no password without TLS."""
import os
import sqlite3
import subprocess

import pytest

from harness import librqlite, program
from harness.certificates import Certificates
from harness.fake_node import FakeNode

pytestmark = pytest.mark.needs("openssl")

USER = "al:secret"
# {host} is a server without TLS. Variables precede the program, and _ in an argument stands for a space.
COMMANDS = [
    "rqlite -H 127.0.0.1 -p {port} -u {user} --ca-cert {ca} -e .tables",
    "rqlite http://{user}@{host} --ca-cert {ca} -e .tables",
    "rqlite http://{host} -u {user} --client-cert {ca} --client-key {key} -e .tables",
    "RQLITE_USER={user} RQLITE_CA_CERT={ca} RQLITE_HOST={host} rqlite -e .tables",
    "rqlite http://{host} --ca-cert {ca} -e .connect_http://{user}@{host}",
    "rqlite run --ca-cert {ca} --user {user} --db {folder}/app.db=http://{host} -- true",
    "rqlite run --ca-cert {ca} --user {user} --single app --db {folder}/app.db=http://{host},https://{host} -- true",
    "RQLITE_CA_CERT={ca} rqlite run --db {folder}/app.db=http://{user}@{host} -- true",
    "rqlite mount --ca-cert {ca} --user {user} --url http://{host},https://{host} {folder}",
    "RQLITE_USER={user} RQLITE_CA_CERT={ca} rqlite mount --url http://{host} {folder}",
    "rqbench -a {host} -ca {ca} -user {user} SELECT_1",
    "rqbench -a {host} -cert {ca} -key {key} -user {user} SELECT_1",
    "rqlited recover -ca-cert {ca} -user {user} {host}",
    "RQLITE_CA_CERT={ca} rqlited recover http://{user}@{host}",
]


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Certificates(tmp_path_factory.mktemp("certificates")).ca


@pytest.fixture(scope="module")
def server():
    with FakeNode() as node:
        yield node


def passwords_received(server):
    found = [request for request in server.requests if "Authorization" in request.headers]
    server.requests.clear()
    return found


@pytest.mark.parametrize("command", COMMANDS)
def test_a_program_refuses(server, ca, tmp_path, command):
    values = {"host": f"127.0.0.1:{server.port}", "port": server.port, "user": USER, "ca": ca[0], "key": ca[1], "folder": tmp_path}
    words = command.split()
    while words[0].startswith("RQLITE_"):
        name, value = words.pop(0).split("=")
        os.environ[name] = value.format(**values)
    done = subprocess.run([program(words[0]), *(word.replace("_", " ").format(**values) for word in words[1:])], stdin=subprocess.DEVNULL,
                          capture_output=True, text=True, timeout=10, check=False)
    assert passwords_received(server) == []
    assert done.returncode != 0
    assert "https" in done.stdout + done.stderr
    assert "secret" not in done.stdout + done.stderr


def test_the_shell_uses_a_named_server_without_tls_anonymously(server, ca):
    os.environ.update(RQLITE_USER=USER, RQLITE_CA_CERT=ca[0], RQLITE_HOST="https://127.0.0.1:1")
    subprocess.run([program("rqlite"), f"http://127.0.0.1:{server.port}", "-e", ".status"], capture_output=True, timeout=10, check=True)
    assert server.requests
    assert passwords_received(server) == []


def test_librqlite_refuses(server, ca):
    with pytest.raises(sqlite3.OperationalError):
        librqlite.connect(f"http://127.0.0.1:{server.port},https://127.0.0.1:{server.port}", user=USER, ca_cert=ca[0], timeout="1s").execute("VACUUM")
    assert passwords_received(server) == []


def test_migrate_sends_only_the_password_that_was_named_for_a_source_without_tls(cluster, server):
    made = Certificates(cluster.root)
    cert, key = made.make("node", made.ca)
    node = cluster.node("1", flags=["-http-cert", cert, "-http-key", key])
    node.tls = made.client()
    node.start().wait_ready()
    os.environ.update(RQLITE_USER=USER, RQLITE_CA_CERT=made.ca[0])
    for credentials, is_sent in ("", False), ("old:password@", True):
        subprocess.run([program("rqlite"), f"https://localhost:{node.http}", "-e", f".migrate http://{credentials}127.0.0.1:{server.port}"],
                       capture_output=True, timeout=10, check=False)
        assert bool(passwords_received(server)) == is_sent
