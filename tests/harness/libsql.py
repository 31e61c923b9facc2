"""A stream of libSQL's protocol over HTTP."""


class Stream:
    def __init__(self, node):
        self.node, self.baton = node, None

    def send(self, sql):
        """Returns the result of the statement, or its error: an object with a code and a message."""
        body = {"baton": self.baton, "requests": [{"type": "execute", "stmt": {"sql": sql}}]}
        response = self.node.request("POST", "/v2/pipeline", body).json()
        self.baton = response["baton"]
        entry, = response["results"]
        return entry["error"] if entry["type"] == "error" else entry["response"]["result"]

    def execute(self, *statements):
        """All must succeed. Returns the rows of the last one."""
        for sql in statements:
            result = self.send(sql)
            assert "rows" in result, f"{sql}: {result}"
        return [[int(v["value"]) if v["type"] == "integer" else v.get("value") for v in row] for row in result["rows"]]

    def error(self, sql):
        result = self.send(sql)
        assert "message" in result, f"{sql} has succeeded"
        return result["message"]
