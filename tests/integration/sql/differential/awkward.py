"""The workload of harness.random_sql: a schema that keeps changing, with every kind of object, and awkward names and comments."""
from harness.random_sql import Generator

from .statement import Statement


class Awkward:
    # In plain SQLite, a full-text table changes last_insert_rowid() whenever it writes its index.
    compares_ids = False
    setup = ()

    def __init__(self, random):
        self.generator = Generator(random.getrandbits(32), comparable=True)

    def statements(self):
        sql = self.generator.statement(reads=30)
        if sql.startswith('CREATE VIRTUAL TABLE "t" '):
            return self.statements()  # the generator's t_data would become its shadow table, which clients of a node cannot write
        # A statement can end inside a comment, so no other one can follow it in a text.
        return [Statement(sql, stands_alone=True)]
