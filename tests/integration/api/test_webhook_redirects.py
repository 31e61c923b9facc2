"""A webhook that redirects (reference/changes.md, "The webhook")."""
import base64
import collections
import http.server
import json
import ssl
import threading

from harness import until
from harness.certificates import Certificates
from integration.api.test_changes import insert, no_proxy, start  # noqa: F401

BASIC = "Basic " + base64.b64encode(b"u:secret").decode()
Request = collections.namedtuple("Request", "path authorization has_certificate body")


class Server:
    """Redirects the paths in `redirects`, and answers all others with 200, as a login page does."""

    def __init__(self, cluster, tls=None):
        self.redirects, self.requests = {}, []
        server = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                server.requests.append(Request(self.path, self.headers["Authorization"], bool(tls and self.connection.getpeercert()), body))
                status, location = server.redirects.get(self.path, (200, None))
                self.send_response_only(status)
                if location:
                    self.send_header("Location", location)
                self.send_header("Content-Length", "0")
                self.end_headers()

            do_GET = do_POST

        listener = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if tls:
            listener.socket = tls.wrap_socket(listener.socket, server_side=True)
        threading.Thread(target=listener.serve_forever, args=[0.01], daemon=True).start()
        cluster.callback(listener.server_close)
        cluster.callback(listener.shutdown)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{listener.server_port}"

    def rowids(self, path):
        return [e["new_row_id"] for r in self.requests if r.path == path for g in json.loads(r.body)["payload"] for e in g["events"] if "new_row_id" in e]

    def wait_for_attempts(self):
        count = len(self.requests)
        until(lambda: len(self.requests) >= count + 3, "further attempts")


def test_a_redirect_that_drops_the_body_is_no_delivery(cluster):
    server = Server(cluster)
    server.redirects["/hook"] = (302, "/login")
    node = start(cluster, "1", {"endpoint": server.url + "/hook"})
    insert(node, 3)
    for redirect in [(302, "/login"), (300, "/login"), (301, "/login"), (303, "/login"), (307, None), (308, "/hook")]:
        server.redirects["/hook"] = redirect
        server.wait_for_attempts()
    assert {r.path for r in server.requests} == {"/hook"}
    assert "status 302; only the redirects 307 and 308 are followed" in node.log()
    server.redirects["/hook"] = (307, "moved")
    until(lambda: server.rowids("/moved") == [1, 2, 3], "all rows")


def test_credentials_stay_at_the_origin_of_the_endpoint(cluster):
    files = Certificates(cluster.root)
    pair = files.make("both", files.ca)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=files.ca[0])
    tls.load_cert_chain(*pair)
    tls.verify_mode = ssl.CERT_OPTIONAL
    own, other, plain = Server(cluster, tls), Server(cluster, tls), Server(cluster)
    own.redirects = {"/a": (307, "/b"), "/b": (308, own.url + "/c"), "/c": (307, other.url.removeprefix("https:") + "/d")}
    other.redirects = {"/d": (307, own.url + "/e")}
    node = start(cluster, "1", {"endpoint": own.url.replace("//", "//u:secret@") + "/a",
                                "tls": {"ca_cert_file": files.ca[0], "cert_file": pair[0], "key_file": pair[1]}})
    insert(node)
    until(lambda: own.rowids("/e") == [1], "the row")
    assert {r[:3] for r in own.requests + other.requests} == {
        ("/a", BASIC, True), ("/b", BASIC, True), ("/c", BASIC, True), ("/d", None, False), ("/e", None, False)}

    other.redirects = {"/d": (307, plain.url)}
    insert(node)
    until(lambda: "a redirect from https to a URL without TLS" in node.log(), "the refusal")
    assert not plain.requests
