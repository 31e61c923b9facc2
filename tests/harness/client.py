"""An HTTP client that never repeats a request."""
import base64
import http.client
import json

NETWORK_ERRORS = (OSError, http.client.HTTPException)


class Canceled(AssertionError):
    """The node has canceled a request, for example because a load has replaced its database."""


class Response:
    """A complete response: status, headers, and the body as bytes."""

    def __init__(self, received):
        self.status, self.headers, self.body = received.status, received.headers, received.read()

    @property
    def text(self):
        return self.body.decode()

    def json(self):
        return json.loads(self.body)

    def result(self):
        """The result of the first statement, which must have succeeded."""
        if self.headers["X-Rqlite-Error"] == "CANCELED":
            raise Canceled(self)
        assert self.status == 200, self
        decoded = self.json()
        assert "error" not in decoded, self
        assert "error" not in decoded["results"][0], self
        return decoded["results"][0]

    def rows(self):
        return self.result().get("values", [])

    def __repr__(self):
        return f"<{self.status} {self.body[:1000]!r}>"


class Client:
    """One persistent connection. A failed request closes it, and the next request opens another. tls: an ssl.SSLContext."""

    def __init__(self, port, timeout_s, host="127.0.0.1", tls=None):
        self.port, self.timeout_s, self.host, self.tls, self.connection = port, timeout_s, host, tls, None

    def close(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def connect(self):
        """request() connects by itself. Call this first to know that nothing was sent if it fails."""
        if self.connection is None:
            kind, options = (http.client.HTTPSConnection, {"context": self.tls}) if self.tls else (http.client.HTTPConnection, {})
            connection = kind(self.host, self.port, timeout=self.timeout_s, **options)
            connection.connect()
            self.connection = connection

    def request(self, method, path, body=None, headers=(), user=None):
        """A list or dict is sent as JSON, any other body unchanged. user: "name:password". Raises one of NETWORK_ERRORS."""
        headers = dict(headers)
        if isinstance(body, (list, tuple, dict)):
            body, headers = json.dumps(body), {"Content-Type": "application/json", **headers}
        if user:
            headers["Authorization"] = "Basic " + base64.b64encode(user.encode()).decode()
        self.connect()
        try:
            self.connection.request(method, path, body, headers)
            received = self.connection.getresponse()
            response = Response(received)
        except NETWORK_ERRORS:
            self.close()
            raise
        if received.will_close:
            self.close()
        return response
