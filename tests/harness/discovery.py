"""Servers for node discovery. DNS is a stub (UDP and TCP; A, AAAA, SRV). Consul is a stub of its key-value interface as documented (GET,
PUT, ?cas=0, base64, tokens). etcd is the real server (package etcd-server)."""
import base64
import contextlib
import http.server
import json
import os
import posixpath
import socket
import struct
import subprocess
import threading
import urllib.parse
import urllib.request

from .node import free_ports
from .wait import eventually


class Resolver:
    """Answers from a table: name -> [("A", "127.0.0.1"), ("SRV", (port, "host"))…]

    A reply that is too long for UDP is marked as truncated (RFC 1035 §4.2.1). With `like_consul`, a query without EDNS gets at most
    three records over UDP, without that mark."""
    KINDS = {1: "A", 28: "AAAA", 33: "SRV"}

    def __init__(self, table, like_consul=False):
        self.table, self.like_consul, self.asked = table, like_consul, []
        self.port = free_ports(1)[0]
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.1", self.port))
        self.listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self.serve, daemon=True).start()
        threading.Thread(target=self.serve_tcp, daemon=True).start()

    def serve(self):
        with contextlib.suppress(OSError):  # the socket was closed
            while True:
                question, sender = self.socket.recvfrom(4096)
                self.socket.sendto(self.answer(question, is_udp=True), sender)

    def serve_tcp(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve_connection, args=[self.listener.accept()[0]], daemon=True).start()

    def serve_connection(self, connection):
        with connection, connection.makefile("rb") as stream, contextlib.suppress(OSError):
            while length := stream.read(2):
                reply = self.answer(stream.read(int.from_bytes(length, "big")), is_udp=False)
                connection.sendall(struct.pack(">H", len(reply)) + reply)

    @staticmethod
    def name(labels):
        return b"".join(bytes([len(label)]) + label.encode() for label in labels.split(".") if label) + b"\0"

    def answer(self, question, is_udp):
        at, labels = 12, []
        while question[at]:
            labels.append(question[at + 1:at + 1 + question[at]].decode())
            at += question[at] + 1
        kind = self.KINDS.get(struct.unpack(">H", question[at + 1:at + 3])[0])
        name = ".".join(labels).lower()
        self.asked.append((kind, name))
        records = self.table.get(name)
        rows = [r for k, r in records or [] if k == kind]
        edns_bytes = int.from_bytes(question[at + 8:at + 10], "big")  # the class of the OPT record; 0: there is none
        if is_udp and self.like_consul and not edns_bytes:
            rows = rows[:3]
        body = b""
        for row in rows:
            if kind == "SRV":
                data = struct.pack(">HHH", 1, 1, row[0]) + self.name(row[1])
            else:
                data = socket.inet_pton(socket.AF_INET if kind == "A" else socket.AF_INET6, row)
            number = {"A": 1, "AAAA": 28, "SRV": 33}[kind]
            body += b"\xc0\x0c" + struct.pack(">HHIH", number, 1, 1, len(data)) + data
        flags = 0x8180 if records is not None else 0x8183
        if is_udp and at + 5 + len(body) > (edns_bytes or 512):
            flags, rows, body = flags | 0x0200, [], b""
        return question[:2] + struct.pack(">HHHHH", flags, 1, len(rows), 0, 0) + question[12:at + 5] + body

    def close(self):
        self.socket.close()
        self.listener.close()


class Consul:
    """A stub of Consul's key-value interface."""

    def __init__(self, token=None, port=None, tls=None):
        self.store, self.lock, self.writes, self.refused = {}, threading.Lock(), [], 0
        self.port = port or free_ports(1)[0]
        stub = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_):
                pass

            def reply(self, status, body=b""):
                self.send_response(status)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def key(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                if token and self.headers.get("X-Consul-Token") != token:
                    stub.refused += 1
                    self.reply(403, b"Permission denied")
                    return None, None, None
                url = urllib.parse.urlsplit(self.path)
                if posixpath.normpath(url.path) != url.path:  # Consul's router redirects it
                    self.reply(301)
                    return None, None, None
                if not url.path.startswith("/v1/kv/"):
                    self.reply(404)
                    return None, None, None
                return urllib.parse.unquote(url.path[len("/v1/kv/"):]), dict(urllib.parse.parse_qsl(url.query)), body

            def do_GET(self):
                key, _, _ = self.key()
                if key is None:
                    return
                with stub.lock:
                    value = stub.store.get(key)
                if value is None:
                    self.reply(404)
                else:
                    self.reply(200, json.dumps([{"LockIndex": 0, "Key": key, "Flags": 0, "CreateIndex": 1, "ModifyIndex": 2,
                                                 "Value": base64.b64encode(value).decode() or None}]).encode())

            def do_PUT(self):
                key, parameters, body = self.key()
                if key is None:
                    return
                with stub.lock:
                    done = not (parameters.get("cas") == "0" and key in stub.store)
                    if done:
                        stub.store[key] = body
                        stub.writes.append((key, parameters, body))
                self.reply(200, b"true" if done else b"false")

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", self.port), Handler)
        self.server.daemon_threads = True
        if tls:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    mode = "consul-kv"

    def config(self):
        return json.dumps({"address": f"127.0.0.1:{self.port}"})

    def record(self, prefix):
        value = self.store.get(f"{prefix}/leader")
        return json.loads(value) if value else None

    def put(self, prefix, record):
        self.store[f"{prefix}/leader"] = json.dumps(record).encode()

    def close(self):
        self.server.shutdown()
        self.server.server_close()


class Etcd:
    """The real server, asked here through its gateway."""
    mode = "etcd-kv"

    def __init__(self, cluster, name="etcd"):
        client, peer = free_ports(2)
        self.url = f"http://127.0.0.1:{client}"
        folder = os.path.join(cluster.root, name)
        self.log = open(os.path.join(cluster.root, name + ".log"), "wb")
        self.process = subprocess.Popen(
            ["etcd", "--data-dir", folder, "--listen-client-urls", self.url, "--advertise-client-urls", self.url,
             "--listen-peer-urls", f"http://127.0.0.1:{peer}", "--initial-advertise-peer-urls", f"http://127.0.0.1:{peer}",
             "--initial-cluster", f"default=http://127.0.0.1:{peer}"],
            stdout=self.log, stderr=self.log)
        eventually(lambda: self.request("/v3/kv/range", {"key": "YQ=="}), "etcd answers")

    def request(self, path, body, token=None):
        request = urllib.request.Request(self.url + path, json.dumps(body).encode(),
                                         {"Authorization": token} if token else {})
        with urllib.request.urlopen(request, timeout=5) as answer:
            return json.load(answer)

    def config(self):
        return json.dumps({"endpoints": [f"127.0.0.1:{free_ports(1)[0]}", self.url[len("http://"):]]})  # the first is unreachable

    def record(self, prefix):
        found = self.request("/v3/kv/range", {"key": base64.b64encode(f"/{prefix}/leader".encode()).decode()}).get("kvs")
        return json.loads(base64.b64decode(found[0]["value"])) if found else None

    def put(self, prefix, record):
        self.request("/v3/kv/put", {"key": base64.b64encode(f"/{prefix}/leader".encode()).decode(),
                                    "value": base64.b64encode(json.dumps(record).encode()).decode()})

    def close(self):
        self.process.kill()
        self.process.wait()
        self.log.close()
