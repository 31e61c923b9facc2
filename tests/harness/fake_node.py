"""A fake node for tests of clients. It returns configured responses and records the requests."""
import contextlib
import http.server
import json
import socket
import threading

from .node import free_ports
from .wait import until


class Request:
    def __init__(self, method, path, headers, body):
        self.method, self.path, self.headers, self.body = method, path, headers, body

    def __repr__(self):
        return f"{self.method} {self.path} {self.body[:200]!r}"


class Reply:
    """status and body; hang: no response until the node stops; disconnect: the connection is closed without one."""

    def __init__(self, status=200, body=b"{}", headers=(), hang=False, disconnect=False):
        self.status, self.headers, self.hang, self.disconnect = status, dict(headers), hang, disconnect
        self.body = body if isinstance(body, bytes) else json.dumps(body).encode()


def conflict():
    return Reply(409, {"error": "conflict: x"}, {"X-Rqlite-Error": "ABORTED", "X-Rqlite-Outcome": "rolled-back"})


def rows(columns, *values):
    return Reply(body={"results": [{"columns": columns, "types": ["text"] * len(columns), "values": values}]})


STATUS = {"build": {"version": "v10"}, "store": {"sqlite3": {"fk_constraints": "enabled"}}}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, format, *args):
        pass

    def body(self):
        if self.headers.get("Transfer-Encoding") == "chunked":
            pieces = []
            while (size := int(self.rfile.readline(), 16)) > 0:
                pieces.append(self.rfile.read(size))
                self.rfile.readline()
            self.rfile.readline()
            return b"".join(pieces)
        return self.rfile.read(int(self.headers.get("Content-Length") or 0))

    def answer(self):
        node = self.server.node
        request = Request(self.command, self.path, self.headers, self.body())
        node.requests.append(request)
        reply = node.reply_to(request)
        if reply.hang:
            node.stopping.wait(60)
        if reply.hang or reply.disconnect:
            self.close_connection = True
            with contextlib.suppress(OSError):
                self.connection.shutdown(socket.SHUT_RDWR)
            return
        self.send_response(reply.status)
        for name, value in {"X-Rqlite-Version": node.version, "Content-Length": len(reply.body), **reply.headers}.items():
            if value is not None:
                self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(reply.body)

    do_GET = do_POST = do_DELETE = answer


class Server(http.server.ThreadingHTTPServer):
    daemon_threads = True
    allow_reuse_address = True

    def handle_error(self, request, client_address):
        pass  # the client has disconnected


class FakeNode:
    """replies: {"METHOD /path": Reply or function of the request}; the longest path that fits counts."""

    def __init__(self, replies=None, version="v10", port=None, host="127.0.0.1"):
        self.port, self.version, self.requests = port or free_ports(1)[0], version, []
        self.replies = {"GET /status": Reply(body=STATUS), **(replies or {})}
        self.stopping = threading.Event()
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.server = type("S", (Server,), {"address_family": family})((host, self.port), Handler)
        self.server.node = self
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def reply_to(self, request):
        asked = f"{request.method} {request.path}"
        fits = [path for path in self.replies if asked.startswith(path)]
        reply = self.replies[max(fits, key=len)] if fits else Reply(404, b"")
        return reply(request) if callable(reply) else reply

    def asked(self, path=""):
        """Requests, without those for the status, with which every session begins"""
        return [r for r in self.requests if path in r.path and not r.path.endswith("/status")]

    def wait_asked(self, path, limit_s=10):
        until(lambda: self.asked(path), f"a request for {path}", limit_s)

    def stop(self):
        self.stopping.set()
        self.server.shutdown()
        self.server.server_close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()
