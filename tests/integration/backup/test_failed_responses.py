"""With HTTP/1.0, only a reset shows that a response in parts is incomplete (reference/http-api.md, "Results in parts")."""
import contextlib
import gzip
import socket
import ssl

import pytest

from harness import eventually, wait_leader
from harness.certificates import Certificates
from integration.backup.test_dump_constraints import file_with
from integration.backup.test_dumps import load

# More than the kernel buffers for a client that does not read.
FILL = "CREATE TABLE t AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1200) SELECT randomblob(10000) AS v FROM n"
QUERY = "/db/query?level=weak&q=SELECT+*+FROM+t"


def begun(cluster, node, target, wrap=lambda plain: plain):
    """Returns a connection on which the response has begun."""
    plain = socket.socket()
    plain.settimeout(30)
    plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    plain.connect(("127.0.0.1", node.http))
    connection = cluster.enter_context(contextlib.closing(wrap(plain)))
    connection.sendall(f"GET {target} HTTP/1.0\r\n\r\n".encode())
    assert connection.recv(12).endswith(b" 200"), target
    return connection


def rest(connection):
    return b"".join(iter(lambda: connection.recv(1 << 20), b""))


def is_reset(connection):
    try:
        rest(connection)
    except ConnectionResetError:
        return True
    return False


def test_the_end_of_a_node_resets_its_downloads_and_those_through_a_follower(cluster):
    nodes = cluster.three()
    leader = wait_leader(nodes)
    leader.execute(FILL)
    follower = next(node for node in nodes if node is not leader)
    whole = rest(begun(cluster, follower, "/db/backup?compress"))
    assert gzip.decompress(whole.partition(b"\r\n\r\n")[2]).startswith(b"SQLite format 3")
    requests = [(leader, "/db/backup?fmt=sql"), (leader, QUERY), (follower, "/db/backup?compress"), (follower, QUERY)]
    downloads = {(node.name, target): begun(cluster, node, target) for node, target in requests}
    leader.kill()
    assert [key for key, connection in downloads.items() if not is_reset(connection)] == []


def test_a_dump_that_fails_late_resets_the_connection(cluster):
    node = cluster.start()
    rows = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 50) SELECT i % 49, randomblob(10000) FROM n"
    assert load(node, file_with(cluster, "CREATE TABLE t(a UNIQUE, b)", rows), "/db/load?no_integrity_check") is None
    assert is_reset(begun(cluster, node, "/db/backup?fmt=sql&tables=t"))
    eventually(lambda: "two rows have the same key" in node.log(), node.tail)


@pytest.mark.slow
def test_with_tls_the_connection_is_reset_too(cluster):
    node = cluster.start()
    node.execute(FILL)
    node.terminate()
    made = Certificates(cluster.root)
    cert, key = made.make("node", made.ca)
    node.flags = ["-http-cert", cert, "-http-key", key]
    node.start()
    eventually(lambda: "is now Leader" in node.log_since_start(), node.tail)
    context = ssl.create_default_context(cafile=made.ca[0])

    def download():
        return begun(cluster, node, "/db/backup?fmt=sql", lambda plain: context.wrap_socket(plain, server_hostname="localhost"))

    assert rest(download()).endswith(b"\nCOMMIT;\n")
    connection = download()
    node.kill()
    # Python's TLS reports a reset as the end, so the socket below it is read.
    with socket.fromfd(connection.fileno(), socket.AF_INET, socket.SOCK_STREAM) as plain:
        plain.settimeout(30)
        assert is_reset(plain)
