"""HTTPS in real processes: requests, client certificates, certificates that change under load, plain HTTP, slow and
broken handshakes, joining through https://. Certificates are made with the openssl command."""
import contextlib
import http.client
import json
import os
import select
import shutil
import socket
import ssl
import subprocess
import threading
import time

import pytest

from harness import NETWORK_ERRORS, Writers, in_time, start_all, until
from harness.certificates import Certificates

HANDSHAKE_LIMIT_S = 10


def connect(node, context, timeout_s=15):
    return http.client.HTTPSConnection("localhost", node.http, timeout=timeout_s, context=context)


def start(cluster, name, context, flags):
    node = cluster.node(name, flags=flags)
    node.tls = context
    return start_all([node])[0]


def serial_seen(node, context):
    with socket.create_connection(("localhost", node.http), 5) as plain, \
            context.wrap_socket(plain, server_hostname="localhost") as s:
        return s.getpeercert()["serialNumber"]


# ---- requests -----------------------------------------------------------------------------------------------


def check_requests(node, context):
    tls = node.status("http.tls")
    assert tls["enabled"] == "true", tls
    assert tls["client_auth"] == "NoClientCert", tls
    assert tls["next_protos"] == ["http/1.1"], tls
    assert node.request("GET", "/nodes").json()[node.name]["api_addr"] == f"https://localhost:{node.http}", "api_addr"
    node.execute("CREATE TABLE big(x TEXT)")
    kept = connect(node, context)
    for i in range(20):  # one connection
        kept.request("POST", "/db/execute", json.dumps([["INSERT INTO big VALUES(?)", str(i) * 300_000]]))
        assert kept.getresponse().read() == b'{"results":[{"last_insert_id":%d,"rows_affected":1}]}' % (i + 1), "the insert"
    kept.request("GET", "/db/query?q=SELECT+x+FROM+big")
    answer = kept.getresponse()
    time.sleep(0.3)  # the response exceeds the socket buffers, so the node must wait for the client
    rows = json.loads(answer.read())["results"][0]["values"]
    assert rows == [[str(i) * 300_000] for i in range(20)], "a large answer came out differently"
    kept.close()


def check_byte_by_byte(node, context):
    """Sends each byte of a request as one TLS record, and each record byte by byte."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_hostname="localhost")
    with socket.create_connection(("localhost", node.http), 5) as s:
        s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        def step(call):
            while True:
                try:
                    result = call()
                    break
                except ssl.SSLWantReadError:
                    for byte in outgoing.read():
                        s.sendall(bytes([byte]))
                    incoming.write(s.recv(65536))
            for byte in outgoing.read():
                s.sendall(bytes([byte]))
            return result

        step(tls.do_handshake)
        for byte in b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n":
            step(lambda b=byte: tls.write(bytes([b])))
        got = b""
        while b"leader ok" not in got:
            got += step(lambda: tls.read(4096))
        assert got.startswith(b"HTTP/1.1 200 OK\r\n"), f"{got[:100]!r}"


def check_plain_http(node):
    for request in (b"GET /status HTTP/1.1\r\nHost: localhost\r\n\r\n", b"DELETE /remove HTTP/1.1\r\nHost: localhost\r\n\r\n"):
        with socket.create_connection(("localhost", node.http), 5) as s:
            s.sendall(request)
            got = b""
            while piece := s.recv(4096):
                got += piece
        assert got == b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n", f"{got!r}"


def check_garbage(node):
    for data in (b"\x00" * 100, b"\x16\x03\x01\x00\x05hello", os.urandom(3000), b"SSH-2.0-x\r\n"):
        with socket.create_connection(("localhost", node.http), 5) as s:
            with contextlib.suppress(ConnectionResetError):
                s.sendall(data)
                while s.recv(4096):
                    pass
    assert node.ready(), "the node is not ready after garbage"


def check_versions(node, certificates):
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        context = certificates.client()
        context.minimum_version = context.maximum_version = version
        connection = connect(node, context)
        connection.request("GET", "/readyz")
        assert connection.getresponse().status == 200, str(version)
        connection.close()
    done = subprocess.run(["openssl", "s_client", "-connect", f"localhost:{node.http}", "-tls1_1", "-cipher",
                           "ALL:@SECLEVEL=0"], stdin=subprocess.DEVNULL, capture_output=True, timeout=10, check=False)
    assert done.returncode != 0, "TLS 1.1 is accepted"


class SlowHandshake:
    """One byte, and nothing more: after how many seconds does the node end it?"""

    def __init__(self, node):
        self.socket = socket.create_connection(("localhost", node.http), HANDSHAKE_LIMIT_S + 20)
        self.socket.sendall(b"\x16")
        self.seconds, self.got = None, b""
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        begun = time.monotonic()
        self.got = self.socket.recv(100)
        self.seconds = time.monotonic() - begun

    def wait(self):
        self.thread.join(HANDSHAKE_LIMIT_S + 25)
        assert self.seconds is not None, "the node did not end the connection"
        assert self.got == b"", f"the node answered with {self.got!r}"
        return self.seconds


def handshake_time(node, context):
    begun, rounds = time.monotonic(), 50
    for _ in range(rounds):
        serial_seen(node, context)
    return (time.monotonic() - begun) / rounds


# ---- certificates that change ------------------------------------------------------------------------------------


def wait_serial(node, context, serial, message, limit_s=5):
    until(lambda: serial_seen(node, context) == serial, message, limit_s)


def check_reload(node, certificates, context, files):
    """D9.4 D9.5"""
    node.execute("CREATE TABLE load(i)")
    load = Writers([node], lambda _: ["INSERT INTO load VALUES(1)"], count=4, reconnect=10, timeout_s=15)
    first = serial_seen(node, context)
    kept = connect(node, context)
    kept.request("GET", "/readyz")
    assert kept.getresponse().read().startswith(b"[+]node ok"), "the kept connection"

    second = certificates.make("second", certificates.ca)
    shutil.copy(second[0], files[0])  # for a moment the key does not fit
    time.sleep(1.3)
    wait_serial(node, context, first, "a certificate without its key is shown")
    shutil.copy(second[1], files[1])
    until(lambda: serial_seen(node, context) != first, "the new certificate is not shown", 5)
    kept.request("GET", "/readyz")
    assert kept.getresponse().status == 200, "a connection that was there before"
    kept.close()
    with open(files[1], "w", encoding="ascii") as f:
        f.write("nonsense\n")
    now = serial_seen(node, context)
    time.sleep(1.3)
    wait_serial(node, context, now, "a broken key ended the certificate")
    written = len(load.stop())
    assert not load.failed(), "a write failed while certificates changed"
    assert node.log().count("reloading certificate at") == 1, "reloads in the log"
    assert node.log().count("failed to reload certificate") == 2, "failed reloads in the log"
    shutil.copy(second[1], files[1])
    assert node.rows("SELECT count(*) FROM load") == [[written]], "writes are missing"
    return written


# ---- client certificates ----------------------------------------------------------------------------------------


def check_client_certificates(cluster, certificates, server):
    """D9.6"""
    alice = certificates.make("alice", certificates.ca, "alice")
    eve = certificates.make("eve", certificates.strange, "alice")
    flags = ["-http-cert", server[0], "-http-key", server[1], "-http-ca-cert", certificates.ca[0], "-http-verify-client"]
    node = start(cluster, "verified", certificates.client(alice), flags)
    assert node.request("GET", "/status?key=http.tls.client_auth").body == b'"RequireAndVerifyClientCert"', "client_auth"

    def refused(shown, message):
        try:
            connection = connect(node, certificates.client(shown))
            connection.request("GET", "/readyz")
            status = connection.getresponse().status
        except (ssl.SSLError, *NETWORK_ERRORS):
            status = None
        assert status is None, f"{message} was answered {status}"

    refused(None, "a client without certificate")
    refused(eve, "a client of another CA")
    node.terminate()
    named = start(cluster, "named", certificates.client(alice), flags + ["-http-verify-common-name", "alice"])
    named.terminate()
    node = cluster.node("misnamed", flags=flags + ["-http-verify-common-name", "alic"]).start()
    until(lambda: "node HTTP API available" in node.log(), "the node does not start", 10)
    refused(alice, "a client of another name")
    assert 'matches CN "alic"' in node.log(), "the log does not say why"
    node.terminate()


# ---- joining, redirects, starts that fail -----------------------------------------------------------------------


def check_join(cluster, certificates, context, first, flags):
    own = flags + ["-http-ca-cert", certificates.ca[0], "-join", f"https://localhost:{first.http}"]
    second = start(cluster, "second", context, own)
    answer = second.request("POST", "/db/execute?redirect", ["SELECT 1"])
    assert answer.status == 301, answer.headers
    assert answer.headers["Location"] == f"https://localhost:{first.http}/db/execute?redirect", answer.headers
    assert second.execute("INSERT INTO load VALUES(2)")["rows_affected"] == 1, "a write through the follower"
    listed = second.request("GET", "/nodes").json()
    assert all(m["api_addr"].startswith("https://localhost:") for m in listed.values()), f"D2.4: {listed}"
    second.terminate()
    wrong_ca_node = cluster.node("stranger", flags=["-http-ca-cert", certificates.strange[0], "-join-attempts", "1",
                                              "-join", f"https://localhost:{first.http}"]).start()
    assert wrong_ca_node.process.wait(20) == 1, "it joined through a node that it cannot verify"
    assert "self-signed certificate in certificate chain" in wrong_ca_node.log() or "unable to get local issuer certificate" in wrong_ca_node.log(), \
        wrong_ca_node.tail()


def check_bad_starts(cluster, server, certificates):
    missing = os.path.join(cluster.root, "none.pem")
    for name, flags, message in [
        ("emptycert", ["-http-cert", os.devnull, "-http-key", server[1]], f"{os.devnull} is empty"),
        ("emptyca", ["-http-cert", server[0], "-http-key", server[1], "-http-verify-client", "-http-ca-cert", os.devnull],
         f"{os.devnull} is empty"),
        ("nocert", ["-http-cert", missing, "-http-key", server[1]], "-http-cert: no such file"),
        ("wrongkey", ["-http-cert", server[0], "-http-key", certificates.ca[1]],
         "failed to start HTTP server: private key: key values mismatch"),
        ("half", ["-http-cert", server[0]], "either both -http-cert and -http-key must be set, or neither"),
    ]:
        node = cluster.node(name, flags=flags).start()
        assert node.process.wait(20) == 1, f"exit status {node.process.returncode}"
        assert message in node.log(), f"the log does not contain {message!r}: {node.tail()}"


def test_https(cluster):
    certificates = Certificates(cluster.root)
    server = certificates.make("server", certificates.ca)
    files = tuple(os.path.join(cluster.root, name) for name in ("live.pem", "live.key"))
    for source, copy in zip(server, files):
        shutil.copy(source, copy)
    context = certificates.client()
    flags = ["-http-cert", files[0], "-http-key", files[1]]
    node = start(cluster, "first", context, flags)
    slow = SlowHandshake(node)

    check_requests(node, context)
    check_byte_by_byte(node, context)
    check_plain_http(node)
    check_garbage(node)
    check_versions(node, certificates)
    milliseconds = handshake_time(node, context) * 1000
    written = check_reload(node, certificates, context, files)
    check_client_certificates(cluster, certificates, server)
    check_join(cluster, certificates, context, node, flags)
    check_bad_starts(cluster, server, certificates)

    seconds = slow.wait()
    assert seconds > HANDSHAKE_LIMIT_S - 1
    assert in_time(seconds, HANDSHAKE_LIMIT_S + 8), f"a handshake that did not go on ended after {seconds} s"
    idle = [context.wrap_socket(socket.create_connection(("localhost", node.http), 5), server_hostname="localhost")
            for _ in range(3)]
    seconds = node.terminate()
    assert node.process.returncode == 0, f"the stop took {seconds:.1f} s"
    assert in_time(seconds, 3), f"the stop took {seconds:.1f} s"
    for s in idle:
        s.close()
    print(f"{written} writes while certificates changed; a connection with its handshake takes {milliseconds:.1f} ms")


def test_new_handshakes_delay_neither_requests_nor_begun_handshakes(cluster):
    """Heartbeats would wait too, so the clients that connect after a failover could cause the next one."""
    def client_hello():
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(incoming, outgoing, server_hostname="localhost")
        with pytest.raises(ssl.SSLWantReadError):
            tls.do_handshake()
        return tls, incoming, outgoing

    certificates = Certificates(cluster.root)
    cert, key = certificates.make("server", certificates.ca)
    context = certificates.client()
    node = start(cluster, "1", context, ["-http-cert", cert, "-http-key", key])
    begun, *new = [cluster.enter_context(socket.create_connection(("localhost", node.http), 30)) for _ in range(400)]
    tls, incoming, outgoing = client_hello()
    begun.sendall(outgoing.read())
    while not outgoing.pending:  # until the client has its last flight
        incoming.write(begun.recv(65536))
        with contextlib.suppress(ssl.SSLWantReadError):
            tls.do_handshake()
    kept = cluster.enter_context(contextlib.closing(connect(node, context)))
    kept.request("GET", "/version")  # the node has accepted the other connections before this one
    kept.getresponse().read()
    arrivals = cluster.enter_context(select.epoll())  # reports sockets in the order in which they became readable
    for s in [*new, begun, kept.sock]:
        arrivals.register(s, select.EPOLLIN | select.EPOLLONESHOT)
    hellos = [client_hello()[2].read() for _ in new]

    node.pause()
    for s, hello in zip(new, hellos):
        s.sendall(hello)
    tls.write(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
    begun.sendall(outgoing.read())
    kept.request("GET", "/version")
    node.resume()

    order = []
    while len(order) < len(new) + 2:
        events = arrivals.poll(30)
        assert events, f"only {len(order)} connections got a response"
        order += [fd for fd, _ in events]
    assert order.index(kept.sock.fileno()) < len(new) / 2
    assert order.index(begun.fileno()) < len(new) / 2
