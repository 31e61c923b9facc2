"""A new database for each test, on a node that many tests share."""
import itertools

from harness.shell import shell

NUMBERS = itertools.count()


class Database:
    """It enforces foreign keys, like every new database with a name."""

    def __init__(self, node):
        self.node, self.name = node, f"d{next(NUMBERS)}"
        assert node.request("PUT", f"/databases/{self.name}").status == 201

    def post(self, path, body):
        return self.node.request("POST", f"/databases/{self.name}/db/{path}", body, 120)

    def execute(self, sql):
        self.post("execute", [sql]).result()

    def column(self, sql):
        return [row[0] for row in self.post("query", [sql]).rows()]

    def tables(self):
        return self.column("SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE '_qlite%' ORDER BY 1")

    def shell(self, *commands, flags=()):
        """(exit status, all output)"""
        return shell(self.node, *commands, flags=["-D", self.name, *flags])
