"""The procedures of docs/use/rotation.md on three nodes: a password, a CA and the secret of the nodes change while no request fails."""
import os
import pathlib
import shutil
import signal
import socket
import ssl
import struct

import pytest

from harness import Writers, eventually, free_ports, start_all, wait_equal, wait_leader, wait_members
from harness.certificates import Certificates

READY = {"username": "*", "perms": ["ready", "status", "join", "query"]}
OLD, NEW = "the old secret of the nodes", "the new secret of the nodes"


def user(name):
    return {"username": name, "password": name + "'s password", "perms": ["execute"]}


def write_as(node, name):
    return node.request("POST", "/db/execute", ["CREATE TABLE IF NOT EXISTS t(number)"], user=f"{name}:{name}'s password").status


def change_files(nodes, change, message, hangup=False):
    """Calls change(), and waits until every node has logged the message."""
    before = [n.log().count(message) for n in nodes]
    change()
    for n in nodes if hangup else []:
        n.process.send_signal(signal.SIGHUP)
    eventually(lambda: all(n.log().count(message) > count for n, count in zip(nodes, before)), message)


def finish_current_writes(writers):
    """A write that has begun still uses the old password or certificate."""
    seen = len(writers.writes)
    eventually(lambda: len({w.thread for w in writers.writes[seen:]}) == len(writers.threads), "a write of each thread")


def test_password(cluster):
    nodes = cluster.three(cluster.credentials("users.json", READY, user("old")))
    assert write_as(nodes[0], "old") == 200
    assert write_as(nodes[1], "new") == 401
    assert "[WARN] refused user new from 127.0.0.1:" in nodes[1].log()
    assert "'s password" not in nodes[1].log()
    current = ["old"]

    def send(client, number):
        return client.request("POST", "/db/execute", [["INSERT INTO t VALUES(?)", number]], user=f"{current[0]}:{current[0]}'s password")

    with Writers(nodes, send=send, count=3, pause_s=0.005) as writers:
        change_files(nodes, lambda: cluster.credentials("users.json", READY, user("old"), user("new")), "reloaded ")
        current[0] = "new"
        finish_current_writes(writers)
        change_files(nodes, lambda: pathlib.Path(cluster.root, "users.json").write_text("[{"), "previous content stays in use", hangup=True)
        change_files(nodes, lambda: cluster.credentials("users.json", READY, user("new")), "reloaded ", hangup=True)
        assert [write_as(n, "old") for n in nodes] == [401] * 3
    assert writers.acknowledged()
    assert not writers.failed()


def test_credentials_from_a_pipe_are_read_once(cluster):
    os.mkfifo(pipe := os.path.join(cluster.root, "users.json"))
    node = cluster.node("1", flags=["-auth", pipe]).start()
    cluster.credentials("users.json", READY, user("old"))
    node.wait_ready()
    node.process.send_signal(signal.SIGHUP)
    assert write_as(node, "old") == 200
    node.terminate(10)
    assert "reload " not in node.log()


def test_ca(cluster):
    """Trust both CAs, replace the certificates, then trust only the new CA."""
    made = Certificates(cluster.root)
    old, new = made.make("old", made.ca), made.make("new", made.strange)
    ca, cert, key = (os.path.join(cluster.root, name) for name in ("trusted", "cert", "key"))

    def trust(*authorities):
        pathlib.Path(ca + ".new").write_text("".join(pathlib.Path(each[0]).read_text() for each in authorities))
        os.replace(ca + ".new", ca)

    def present(pair):
        for source, target in zip(pair, (cert, key)):
            shutil.copy(source, target + ".new")
            os.replace(target + ".new", target)

    trust(made.ca)
    present(old)
    flags = [f"-{side}-{flag}" for side in ("http", "node") for flag in (f"cert={cert}", f"key={key}", f"ca-cert={ca}", "verify-client")]
    nodes = cluster.expecting(3, more=flags)

    def clients_present(pair):
        context = made.client(pair)
        context.load_verify_locations(made.strange[0])
        for n in nodes:
            n.tls = context

    clients_present(old)
    start_all(nodes)[0].execute("CREATE TABLE t(number)")

    def send(_, number):
        return nodes[number % 3].request("POST", "/db/execute", [["INSERT INTO t VALUES(?)", number]])

    with Writers(nodes[:1], send=send, pause_s=0.005) as writers:
        change_files(nodes, lambda: trust(made.ca, made.strange), "reloading CA certificates", hangup=True)
        change_files(nodes, lambda: present(new), "reloading certificate", hangup=True)
        clients_present(new)
        finish_current_writes(writers)
        change_files(nodes, lambda: trust(made.strange), "reloading CA certificates", hangup=True)
    assert writers.acknowledged()
    assert not writers.failed()
    follower = next(n for n in nodes if n is not wait_leader(nodes))
    follower.terminate()
    follower.start().wait_ready()  # its new connections need the new CA on all nodes
    wait_equal(nodes)
    clients_present(old)
    with pytest.raises((ssl.SSLError, ConnectionError)):
        nodes[0].request("GET", "/readyz")


def secret_flags(cluster, name, *secrets):
    path = pathlib.Path(cluster.root, name)
    path.with_suffix(".new").write_text("\n".join(secrets) + "\n")
    path.with_suffix(".new").replace(path)
    return ["-node-secret-file", str(path)]


def test_secret(cluster):
    nodes = cluster.three(secret_flags(cluster, "secret", OLD))
    nodes[0].execute("CREATE TABLE t(number)")
    with Writers(nodes, count=3, pause_s=0.005) as writers:
        for secrets in ((OLD, NEW), (NEW, OLD), (NEW,)):
            change_files(nodes, lambda secrets=secrets: secret_flags(cluster, "secret", *secrets), "reloaded ", hangup=True)
    assert writers.acknowledged()
    assert not writers.failed()
    join = ["-join", f"localhost:{nodes[0].raft}", "-join-attempts=1"]
    cluster.node("old", flags=join + secret_flags(cluster, "old.txt", OLD)).start().exits_with(1, "different secrets")
    cluster.node("none", flags=join).start().exits_with(1, "lacks -node-secret-file\n")
    nodes.append(cluster.start("new", flags=join + secret_flags(cluster, "new.txt", NEW)))
    wait_members(nodes, 4)
    assert "[WARN] refusing a connection from 127.0.0.1:" in nodes[0].log()


def test_secret_on_one_side(cluster):
    first = cluster.start(flags=cluster.credentials("users.json", READY))
    assert "can read and change all data" in first.log()
    flags = [*secret_flags(cluster, "secret", OLD), *cluster.credentials("users.json", READY), "-join", f"localhost:{first.raft}", "-join-attempts=1"]
    second = cluster.node("2", flags=flags).start()
    second.exits_with(1, "only the connecting node has")
    assert "can read and change all data" not in second.log()


def frame_read(connection):
    head = connection.recv(16, socket.MSG_WAITALL)
    return head + connection.recv(struct.unpack("<I", head[:4])[0], socket.MSG_WAITALL)


def test_handshake_cannot_be_replayed(cluster):
    flags = secret_flags(cluster, "secret", OLD)
    first = cluster.start(flags=flags)
    with socket.create_server(("127.0.0.1", port := free_ports(1)[0])) as relay:
        relay.settimeout(20)
        cluster.node("2", flags=[*flags, "-join", f"127.0.0.1:{port}", "-join-interval=100ms"]).start()
        while True:  # the joining node first checks that this is not an HTTP port
            joining = relay.accept()[0]
            if joining.recv(1, socket.MSG_PEEK) == b"\x10":
                break
            joining.close()
        with joining, socket.create_connection(("127.0.0.1", first.raft), 10) as upstream:
            upstream.sendall(challenge := frame_read(joining))
            joining.sendall(frame_read(upstream))
            upstream.sendall(hello := frame_read(joining))
            assert b"different secrets" not in frame_read(upstream)
            assert OLD.encode() not in hello
    with socket.create_connection(("127.0.0.1", first.raft), 10) as again:
        again.sendall(challenge)
        frame_read(again)
        again.sendall(hello)
        assert b"different secrets" in frame_read(again)


def test_a_joining_node_uses_the_reloaded_password(cluster):
    def joiner(password):
        return {"username": "node", "password": password, "perms": ["join"]}

    first = cluster.start(flags=cluster.credentials("first.json", {**READY, "perms": ["ready", "status"]}, joiner("right")))
    second = cluster.node("2", flags=[*cluster.credentials("second.json", READY, joiner("wrong")), "-join", f"localhost:{first.raft}",
                                      "-join-as=node", "-join-interval=200ms", "-join-attempts=100"]).start()
    eventually(lambda: "failed to join" in second.log(), "a refusal")
    cluster.credentials("second.json", READY, joiner("right"))
    second.wait_ready()


def test_the_change_stream_of_a_removed_user_ends(cluster):
    everyone = {**READY, "perms": ["ready", "status", "execute"]}
    node = cluster.start(flags=[*cluster.credentials("users.json", everyone, {**user("bob"), "perms": ["query"]}), "-cdc-config", "stream"])
    node.execute("CREATE TABLE t(x)")
    with socket.create_connection(("127.0.0.1", node.http), 10) as stream:
        stream.sendall(b"GET /db/changes HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer bob:bob's password\r\n\r\n")
        assert stream.recv(12) == b"HTTP/1.1 200"
        change_files([node], lambda: cluster.credentials("users.json", everyone), "reloaded ", hangup=True)
        node.execute("INSERT INTO t VALUES('private')")
        assert b"private" not in stream.makefile("rb").read()


def test_a_ca_from_a_pipe_is_read_once(cluster):
    made = Certificates(cluster.root)
    cert, key = made.make("node", made.ca)
    os.mkfifo(pipe := os.path.join(cluster.root, "pipe"))
    node = cluster.node("1", flags=["-node-cert", cert, "-node-key", key, "-node-ca-cert", pipe]).start()
    pathlib.Path(pipe).write_bytes(pathlib.Path(made.ca[0]).read_bytes())
    node.wait_ready()
    change_files([node], lambda: made.make("node", made.ca), "reloading certificate", hangup=True)
    node.terminate(10)
