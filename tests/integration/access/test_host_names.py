"""A web site that points its own name at 127.0.0.1 gets nothing from a server on loopback."""
import contextlib
import socket
import subprocess

from harness import Client, eventually, free_ports, librqlite, start_all
from harness.websocket import handshake

FOREIGN = ["site.example", "site.example:4001", "SITE.example.", "node", "localhost.example", "notlocalhost", "127.0.0.1.example", "xdb.test",
           "proxy.example.example"]
OWN = ["localhost", "LocalHost.:80", "app.localhost", "127.0.0.1:1", "192.0.2.7", "[::1]", "[::1]:4001", "advertised.example:4001", "db.test",
       "default.db.test", "proxy.example", "Second.Example:443"]


def status_for(node, host, **options):
    """As a browser sends it for a page of that host."""
    return node.request("POST", "/db/query", ["SELECT 1"], headers={"Host": host, "Origin": f"http://{host}"}, **options).status


def status_line(node, request):
    with socket.create_connection(("127.0.0.1", node.http), 10) as s, s.makefile("rb") as response:
        s.sendall(request)
        return response.readline().decode()


def test_only_addresses_localhost_and_configured_names_are_accepted(cluster):
    node = cluster.start(flags=["-http-adv-addr", "advertised.example:4001", "-database-domain", "db.test",
                                "-http-allow-host", "proxy.example, second.example:8443"])
    assert {host: status_for(node, host) for host in FOREIGN + OWN} == {**dict.fromkeys(FOREIGN, 403), **dict.fromkeys(OWN, 200)}
    assert "200" in status_line(node, b"GET /health HTTP/1.0\r\n\r\n")


def test_a_foreign_name_reaches_nothing_by_default(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(a)")
    for method, path, body in ("POST", "/db/execute", ["DROP TABLE t"]), ("GET", "/db/backup", None), ("GET", "/status", None), ("GET", "/console/", None):
        response = node.request(method, path, body, headers={"Host": "site.example", "X-Rqlite-Console": "1", "Sec-Fetch-Site": "same-origin"})
        assert (response.status, "-http-allow-host" in response.text) == (403, True)
    assert "403" in status_line(node, handshake("/").replace(b"localhost", b"site.example"))
    assert "403" in status_line(node, b"POST /db/load HTTP/1.1\r\nHost: site.example\r\nContent-Length: 999999\r\n\r\nSQLite format 3\0" + bytes(4096))
    assert node.rows("SELECT name FROM sqlite_schema") == [["t"]]


def test_any_name_is_accepted_where_a_page_gains_nothing_or_the_operator_says_so(cluster):
    def users(name, *anonymous):
        return cluster.credentials(name, {"username": "*", "perms": ["ready", *anonymous]}, {"username": "al", "password": "secret", "perms": ["all"]})

    guarded, public, waived = start_all([cluster.node("guarded", flags=users("guarded.json")), cluster.node("public", flags=users("public.json", "query")),
                                         cluster.node("waived", flags=["-http-allow-host", "*"])])
    assert [status_for(guarded, "site.example"), status_for(guarded, "site.example", user="al:secret")] == [401, 200]
    assert [status_for(public, "site.example"), status_for(public, "site.example", user="al:guess")] == [403, 403]
    assert status_for(waived, "site.example") == 200


def test_members_relay_requests_whatever_name_the_client_has_used(cluster):
    first = cluster.start("1")
    second = cluster.start("2", flags=["-http-allow-host", "proxy.example", "-raft-non-voter", "-join", f"http://localhost:{first.http}"])
    transaction = "/db/transaction/" + first.request("POST", "/db/transaction").json()["transaction"]
    assert second.request("POST", transaction, ["SELECT 1"], headers={"Host": "proxy.example"}).rows() == [[1]]
    assert "error" not in second.request("GET", "/db/running?cluster").text


def test_the_health_server_of_a_program_refuses_foreign_names(cluster):
    node, port = cluster.start(), free_ports(1)[0]
    command = librqlite.run_command(f"{cluster.root}/app.db", librqlite.urls([node]), "--single", "app", "--health-addr", f"localhost:{port}", "--", "cat")
    with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True), contextlib.closing(Client(port, 10)) as client:
        eventually(lambda: client.request("GET", "/health").status == 200, "the program is active")
        assert client.request("GET", "/metrics", headers={"Host": "site.example"}).status == 403
