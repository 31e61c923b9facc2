"""Hosts with `--single`, and a way to cut them off from their cluster."""
import contextlib
import select
import socket
import threading

from .client import NETWORK_ERRORS


def state(host):
    """The body of /health; None if there is no response."""
    with contextlib.suppress(*NETWORK_ERRORS):
        response = host.request("GET", "/health")
        assert response.status == (200 if response.text == "active\n" else 503), response
        return response.text.strip()
    return None


def metric(host, name):
    return next((float(line.split()[-1]) for line in host.request("GET", "/metrics").text.splitlines() if line.startswith(name + " ")), None)


class Relay:
    """Forwards connections from its port `http` to a node. Between hold() and release(), it delays the requests that contain the text."""

    def __init__(self, cluster, node):
        self.node, self.text, self.released = node, b"", threading.Event()
        self.listener = cluster.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.http, self.release = self.listener.getsockname()[1], self.released.set
        self.release()
        cluster.callback(self.listener.shutdown, socket.SHUT_RDWR)
        cluster.callback(self.release)
        threading.Thread(target=self.accept, daemon=True).start()

    def hold(self, text=b""):
        self.text = text
        self.released.clear()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.forward, args=[self.listener.accept()[0]], daemon=True).start()

    def forward(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.node.http)) as server:
            poll, ends = select.poll(), {client.fileno(): (client, server), server.fileno(): (server, client)}
            for fd in ends:
                poll.register(fd, select.POLLIN)
            while True:
                source, target = ends[poll.poll()[0][0]]
                data = source.recv(1 << 20)
                if source is client and self.text in data:
                    self.released.wait()
                if not data:
                    return
                target.sendall(data)
