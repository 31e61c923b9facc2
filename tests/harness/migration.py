"""A database with the steps of an online migration, and the same steps in plain SQLite."""
import contextlib
import sqlite3
import urllib.parse
import uuid

FILL = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT {})"


class Database:
    def __init__(self, node, *statements, name=None):
        self.node, self.name = node, name or f"d{uuid.uuid4().hex[:8]}"
        assert name or node.request("PUT", f"/databases/{self.name}").status == 201
        self.execute(*statements)

    def request(self, method, path, body=None, ending="", **parameters):
        return self.node.request(method, f"/databases/{self.name}{ending}/db/{path}?{urllib.parse.urlencode(parameters)}", body, timeout_s=60)

    def execute(self, *statements, ending=""):
        if statements:
            response = self.request("POST", "execute", list(statements), ending)
            assert response.status == 200, response.text
            assert "error" not in response.text

    def rows(self, sql):
        return self.request("POST", "query", [sql]).rows()

    def online(self, *statements, **parameters):
        response = self.request("POST", "execute", list(statements), online=1, **parameters)
        assert response.status == 200, response.text
        return response.json()["migration"]

    def begin(self, *migration, while_forking=()):
        for ending, source in [("-base", ""), ("-fork", "-base")]:
            assert self.node.request("PUT", f"/databases/{self.name}{ending}", {"from": self.name + source, "exact": True}).status == 201
            self.execute(*while_forking)
        assert self.request("PUT", "migration", base=f"{self.name}-base", fork=f"{self.name}-fork").json()["migration"]["state"] == "open"
        self.execute(*migration, ending="-fork")

    def switch(self, **parameters):
        return self.request("POST", "migration", **parameters)

    def forks(self):
        return [d["name"] for d in self.node.request("GET", f"/databases?match={self.name}-*").json()["databases"]]

    def copy(self):
        db = sqlite3.connect(":memory:", isolation_level=None)
        db.deserialize(self.request("GET", "backup", fmt="delete").body)
        return db


def rebuild(table, definition, columns):
    return ["PRAGMA foreign_keys=OFF", f"CREATE TABLE new{definition}", f"INSERT INTO new({columns}) SELECT {columns} FROM {table}",
            f"DROP TABLE {table}", f"ALTER TABLE new RENAME TO {table}", "PRAGMA foreign_keys=ON"]


def plain(*texts):
    """Returns a database in memory that has executed these texts. As in a request, a violated constraint ends only its text."""
    db = sqlite3.connect(":memory:", isolation_level=None)
    for text in ("PRAGMA foreign_keys=ON", *texts):
        with contextlib.suppress(sqlite3.IntegrityError):
            for statement in statements_of(text):
                db.execute(statement).fetchall()
    return db


def statements_of(text):
    statement = ""
    for part in text.split(";"):
        statement += part + ";"
        if sqlite3.complete_statement(statement):
            yield statement
            statement = ""


def content(db):
    """Returns the rows of each ordinary table, with their types."""
    assert (db.execute("PRAGMA integrity_check").fetchall(), db.execute("PRAGMA foreign_key_check").fetchall()) == ([("ok",)], [])
    db.text_factory = lambda text: text.decode(errors="surrogateescape")
    tables = db.execute("SELECT name FROM pragma_table_list WHERE type = 'table' AND name NOT GLOB 'sqlite_*'").fetchall()
    return {name: sorted(map(repr, db.execute(f'SELECT * FROM "{name}"'))) for name, in tables}
