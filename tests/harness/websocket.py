"""A client for libSQL's protocol over a WebSocket, with control over each frame."""
import json
import socket
import struct

TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10


def frame(payload, opcode=TEXT, last=True):
    """Its mask is zero."""
    n = len(payload)
    if n < 126:
        size = bytes([0x80 | n])
    elif n < 65536:
        size = struct.pack(">BH", 0xFE, n)
    else:
        size = struct.pack(">BQ", 0xFF, n)
    return bytes([0x80 * last | opcode]) + size + bytes(4) + payload


def handshake(path, protocol="hrana3", headers=""):
    return (f"GET {path} HTTP/1.1\r\nHost: localhost\r\nUpgrade: WebSocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
            f"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: {protocol}\r\n{headers}\r\n").encode()


class WebSocket:
    def __init__(self, node, protocol="hrana3", headers="", context=None, path="/"):
        self.socket = socket.create_connection(("localhost", node.http), 30)
        if context:
            self.socket = context.wrap_socket(self.socket, server_hostname="localhost")
        self.socket.sendall(handshake(path, protocol, headers))
        self.input, self.last_id, self.responses = self.socket.makefile("rb"), 0, {}
        self.head = b"".join(iter(self.input.readline, b"\r\n")).decode()

    def close(self):
        self.input.close()
        self.socket.close()

    def read(self):
        """Returns opcode and payload of the next frame."""
        first, size = self.input.read(2)
        if size >= 126:
            size = int.from_bytes(self.input.read(2 if size == 126 else 8), "big")
        return first & 15, self.input.read(size)

    def close_status(self):
        while (received := self.read())[0] != CLOSE:
            continue
        return int.from_bytes(received[1][:2], "big")

    def hello(self, token=None):
        self.socket.sendall(frame(json.dumps({"type": "hello", "jwt": token}).encode()))
        return self

    def send(self, kind, **members):
        """Returns the ID of the request."""
        self.last_id += 1
        self.socket.sendall(frame(json.dumps({"type": "request", "request_id": self.last_id, "request": {"type": kind, **members}}).encode()))
        return self.last_id

    def response(self, request_id):
        """Returns the response or the error. None selects that of hello."""
        while request_id not in self.responses:
            opcode, payload = self.read()
            assert opcode != CLOSE, payload
            if opcode == TEXT:
                message = json.loads(payload)
                self.responses[message.get("request_id")] = message.get("response") or message.get("error")
        return self.responses.pop(request_id)

    def call(self, kind, **members):
        return self.response(self.send(kind, **members))

    def run(self, sql, stream=1):
        """Returns the values of the rows, or the code of the error."""
        response = self.call("execute", stream_id=stream, stmt={"sql": sql})
        return response.get("code") or [[value.get("value") for value in row] for row in response["result"]["rows"]]
