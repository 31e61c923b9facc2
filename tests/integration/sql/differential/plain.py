"""A connection of the pinned SQLite, in a process of plain_sqlite.c."""
import dataclasses
import json
import subprocess

from harness import program


def text_of(data):
    """A text of SQLite need not be valid UTF-8. Such bytes become surrogates."""
    return data.decode(errors="surrogateescape")


def decoded(value):
    if not isinstance(value, str):
        return value
    if value[0] == "r":
        return float.fromhex(value[1:])
    return text_of(bytes.fromhex(value[1:])) if value[0] == "t" else bytes.fromhex(value[1:])


@dataclasses.dataclass
class Result:
    error: str | None
    rows: list
    changes: int
    rowid: int
    has_begun: bool  # false if the statement cannot be prepared


class Connection:
    def __init__(self, path):
        self.process = subprocess.Popen([program("plain_sqlite"), path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.in_transaction = False
        self.rows("PRAGMA synchronous=OFF")

    def run(self, sql):
        print(sql.encode().hex(), file=self.process.stdin, flush=True)
        line = json.loads(self.process.stdout.readline())
        self.in_transaction = not line["autocommit"]
        rows = [[decoded(value) for value in row] for row in line["rows"]]
        return Result(line["error"] and text_of(bytes.fromhex(line["error"])), rows, line["changes"], line["rowid"], "unprepared" not in line)

    def rows(self, sql):
        """For a statement that must succeed."""
        result = self.run(sql)
        assert result.error is None, f"{sql}: {result.error}"
        return result.rows

    def close(self):
        self.process.communicate()
