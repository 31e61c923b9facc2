"""The workload of harness.random_sql: a schema that keeps changing, with every kind of object, and awkward names and comments."""
import re

from harness.random_sql import Generator

from .statement import Statement

# A node lets no client write to t_data if that is a shadow table, and refuses a full-text table that is its own content.
UNSUPPORTED = re.compile(r'CREATE VIRTUAL TABLE ("t" |(".*") USING .*content=\2\))', re.DOTALL)


class Awkward:
    # In plain SQLite, a full-text table changes last_insert_rowid() whenever it writes its index.
    compares_ids = False
    setup = ()

    def __init__(self, random):
        self.generator = Generator(random.getrandbits(32), comparable=True)

    def statements(self):
        sql = self.generator.statement(reads=30)
        if UNSUPPORTED.match(sql):
            return self.statements()
        # A statement can end inside a comment, so no other one can follow it in a text.
        return [Statement(sql, stands_alone=True)]
