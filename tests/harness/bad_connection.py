"""A relay in front of a node that breaks or delays chosen requests of a client, such as a browser."""
import contextlib
import socket
import threading

from .wait import until


class Fault:
    """Applies to the next `times` requests whose head begins with `start`."""

    def __init__(self, kind, start, times):
        self.kind, self.start, self.left = kind, start.encode(), times
        self.reached, self.released = threading.Event(), threading.Event()

    def wait(self):
        until(self.reached.is_set, lambda: f"no request began with {self.start}", 30)

    def hold(self):
        self.reached.set()
        self.released.wait()


class BadConnection:
    """Forwards connections from its port `http` to a node."""

    def __init__(self, cluster, node):
        self.node, self.fault = node, None
        self.listener = cluster.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.http = self.listener.getsockname()[1]
        cluster.callback(self.listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self._accept, daemon=True).start()

    @contextlib.contextmanager
    def _with(self, fault):
        self.fault = fault
        try:
            yield fault
        finally:
            self.fault = None
            fault.released.set()
        fault.wait()

    def losing_response(self, start, times=1):
        """Closes the connection when the node begins to respond."""
        return self._with(Fault("lose", start, times))

    def holding_request(self, start):
        return self._with(Fault("request", start, 1))

    def holding_upload(self, start):
        """Delays what follows the first megabyte."""
        return self._with(Fault("upload", start, 1))

    def holding_response(self, start):
        return self._with(Fault("response", start, 1))

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self.listener.accept()[0],), daemon=True).start()

    def _serve(self, client):
        with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.node.http)) as server:
            faults = []  # of the request in progress on this connection
            responses = threading.Thread(target=self._responses, args=(server, client, faults), daemon=True)
            responses.start()
            with contextlib.suppress(OSError):
                self._requests(client, server, faults)
                server.shutdown(socket.SHUT_WR)
            responses.join()

    def _requests(self, client, server, faults):
        sent = 0
        while data := client.recv(65536):
            if (fault := self.fault) and fault.left and data.startswith(fault.start):
                fault.left -= 1
                faults[:], sent = [fault], 0
            if faults and (faults[0].kind == "request" or (faults[0].kind == "upload" and sent > 1 << 20)):
                faults.pop().hold()
            server.sendall(data)
            sent += len(data)

    def _responses(self, server, client, faults):
        with contextlib.suppress(OSError):
            while data := server.recv(65536):
                if faults and faults[0].kind == "lose":
                    faults.pop().reached.set()
                    break
                if faults and faults[0].kind == "response":
                    faults.pop().hold()
                client.sendall(data)
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)
