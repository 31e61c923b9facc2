"""Clients that read large responses slowly or not at all, and the memory that nodes need meanwhile."""
import http.server
import json
import socket
import time
import urllib.parse


def query_path(sql, **flags):
    """A follower forwards a read at the level weak, so its result also passes between two nodes."""
    return "/db/query?" + urllib.parse.urlencode({"q": sql, "level": "weak", **flags})


def request_bytes(sql, path, version, **flags):
    if path == "/db/query":
        return f"GET {query_path(sql, **flags)} HTTP/{version}\r\nHost: localhost\r\n\r\n".encode()
    body = json.dumps([sql])
    return (f"POST {path}?{urllib.parse.urlencode(flags)} HTTP/{version}\r\nHost: localhost\r\nContent-Type: application/json\r\n"
            f"Content-Length: {len(body)}\r\n\r\n{body}").encode()


class Raw:
    """A client with a small receive buffer that reads only when the test requests it."""

    def __init__(self, node, sql, version="1.1", path="/db/query", **flags):
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        self.socket.settimeout(60)
        self.socket.connect(("127.0.0.1", node.http))
        self.socket.sendall(request_bytes(sql, path, version, **flags))

    def response(self):
        response = http.client.HTTPResponse(self.socket)
        response.begin()
        return response

    def close(self):
        self.socket.close()


class Growth:
    """Resident memory of some nodes, the most that was seen since."""

    def __init__(self, nodes, limit_mb):
        self.limit_mb = limit_mb
        self.begun = {n: n.memory_kb() / 1024 for n in nodes}
        self.most = dict.fromkeys(nodes, 0.0)

    def look(self):
        for n, mb in self.begun.items():
            self.most[n] = max(self.most[n], n.memory_kb() / 1024 - mb)

    def check_limit(self, what):
        self.look()
        for n, mb in self.most.items():
            assert mb < self.limit_mb, f"{what}: node {n.name} grew by {mb:.0f} MB, {self.limit_mb} are allowed"
        return f"{what}: memory grew by {max(self.most.values()):.1f} MB at most"


def other_clients_latency(nodes, count):
    """Small reads and writes of others; the longest took so many seconds."""
    longest = 0.0
    clients = [n.client(10) for n in nodes]
    for i in range(count):
        for client in clients:
            begun = time.monotonic()
            write = client.request("POST", "/db/execute", [["INSERT INTO small(x) VALUES(?)", i]])
            read = client.request("GET", query_path("SELECT count(*) FROM small", level="linearizable"))
            longest = max(longest, time.monotonic() - begun)
            assert b"rows_affected" in write.body, f"{write.body!r} {read.body!r}"
            assert b"values" in read.body, f"{write.body!r} {read.body!r}"
    for client in clients:
        client.close()
    return longest
