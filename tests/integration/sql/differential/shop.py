"""The workload of an ordinary application with a fixed schema. It has all kinds of values, and makes the usual mistakes.

The generator does not see any result, so a seed determines all statements."""
import dataclasses
import math

from .statement import Statement, is_utf8, literal

CUSTOMER = "(id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, active BOOLEAN, since DATE, seen DATETIME, photo BLOB, balance REAL, extra)"
TABLES = {
    "customer": CUSTOMER,
    "orders": "(id INTEGER PRIMARY KEY AUTOINCREMENT, customer REFERENCES customer ON DELETE CASCADE, quantity INTEGER CHECK (quantity > 0))",
    "review": "(id INTEGER PRIMARY KEY, customer REFERENCES customer ON DELETE SET NULL DEFERRABLE INITIALLY DEFERRED)",
    "stock": "(id INTEGER PRIMARY KEY, amount INTEGER, details TEXT) STRICT",
    "tag": "(name TEXT PRIMARY KEY, uses INTEGER) WITHOUT ROWID",
    "note": "(id INTEGER PRIMARY KEY, value)",
}
COUNT_TAG = "INSERT INTO tag VALUES({}, 1) ON CONFLICT DO UPDATE SET uses = uses + 1"
TRIGGER = f"CREATE TRIGGER IF NOT EXISTS ordered AFTER INSERT ON orders BEGIN {COUNT_TAG.format("'ordered'")}; END"
FIRST_ROWS = ["INSERT INTO customer(name) VALUES('ann'), ('bob'), ('cy')", "INSERT INTO orders VALUES(1, 1, 5), (2, 2, 1)",
              "INSERT INTO review VALUES(1, 1)", """INSERT INTO stock VALUES(1, 10, '{"size": 1}'), (2, 20, '{"size": "XL"}'), (3, 30, '{size')"""]

INTEGERS = [0, 1, -1, 2, 1_700_000_000, 1_700_000_000_123, 2**53 + 1, 2**63 - 1, -2**63]
REALS = [0.0, 1.0, -2.5, 0.1, 2.0**60, 1e21, 1e-7, 5e-324, math.inf]
TEXTS = ["", "it's", "a;b", "-- c", "42", "1.0", "naïve 😀", "line\nbreak", "a\0b", "\udce9", "x'41'", "true",
         "2026-03-04", "2026-03-04 05:06:07", "2026-03-04T05:06:07.250+02:00", "2026-02-30"]
BLOBS = [b"", b"hi", b"\0", b"\xff\0\x10", "é".encode()]


def create(table):
    return f"CREATE TABLE IF NOT EXISTS {table}{TABLES[table]}"


def is_portable(value):
    """Whether all APIs can send it as a parameter. JSON has no infinity, and rqlite's API takes x'41' for a BLOB."""
    if isinstance(value, str):
        return is_utf8(value) and not value.startswith("x'")
    return value != math.inf


class Shop:
    compares_ids = True

    def __init__(self, random):
        self.random, self.pick = random, random.choice
        self.setup = [*map(create, TABLES), TRIGGER, *FIRST_ROWS]

    def chance(self, share):
        return self.random.random() < share

    def statements(self):
        """A few statements that belong together."""
        kinds = {self.add_customer: 14, self.add_order: 8, self.add_child_of_new_parent: 6, self.add_review: 5, self.change_stock: 10,
                 self.count_tag: 3, self.update: 6, self.delete: 3, self.note_counter: 4, self.counter_after_write: 10, self.wrong_values: 4,
                 self.typo: 2, self.select: 14, self.select_counter: 3, self.change_schema: 3, self.drop: 3, self.rebuild: 3, self.setting: 10}
        return [each if isinstance(each, Statement) else Statement(each) for each in self.random.choices(list(kinds), kinds.values())[0]()]

    # ---- values

    def value(self):
        return self.pick(self.pick([INTEGERS, REALS, TEXTS, TEXTS, BLOBS, [None]]))

    def id(self):
        """Often that of an existing row."""
        return self.random.randrange(1, 7)

    def new_id(self):
        return None if self.chance(0.6) else self.random.randrange(1, 40)

    def bound(self, template, *values):
        """Replaces each {} by a literal, or by a positional or named parameter."""
        sql, style = template.format(*map(literal, values)), self.pick(["literal", "positional", "positional", "named"])
        if style == "literal":
            return Statement(sql)
        variables = ["?" if style == "positional" else f":v{i}" for i in range(len(values))]
        template = template.format(*(variable if is_portable(value) else literal(value) for variable, value in zip(variables, values)))
        given = {f"v{i}": value for i, value in enumerate(values) if is_portable(value)}
        return Statement(sql, template, list(given.values()) if style == "positional" else given, stands_alone=style == "named")

    def insert(self, table, rows, conflict="", returning=""):
        """Each row begins with its id."""
        places = ", ".join("(" + ", ".join("{}" for _ in row) + ")" for row in rows)
        statement = self.bound(f"INSERT {conflict}INTO {table} VALUES {places}{returning}", *(value for row in rows for value in row))
        return dataclasses.replace(statement, generates_id=any(row[0] is None for row in rows))

    def some(self, make_row):
        return [make_row() for _ in range(self.pick([1, 1, 2, 3]))]

    # ---- writes

    def add_customer(self):
        def row():
            name = None if self.chance(0.05) else f"name {self.random.randrange(30)}"
            return [self.new_id(), name, *(self.value() for _ in range(6))]

        conflict = self.pick(["", "", "", "OR IGNORE ", "OR IGNORE ", "OR REPLACE ", "OR FAIL ", "OR ROLLBACK "])
        return [self.insert("customer", self.some(row), conflict, " RETURNING *" if self.chance(0.2) else "")]

    def add_order(self):
        return [self.insert("orders", self.some(lambda: [self.new_id(), self.id(), self.random.randrange(6)]))]

    def add_review(self):
        return [self.insert("review", [[self.new_id(), self.id()]])]

    def add_child_of_new_parent(self):
        parent = f"INSERT OR IGNORE INTO customer(name) VALUES('name {self.random.randrange(30)}')"
        return [Statement(sql, generates_id=True) for sql in (parent, "INSERT INTO orders(customer, quantity) VALUES(last_insert_rowid(), 1)")]

    def change_stock(self):
        """Most of these fail at a later row than the first."""
        if self.chance(0.4):
            return [self.insert("stock", self.some(lambda: [self.new_id(), self.pick([1, 2, 3.0, "4", "many"]), "{}"]), self.pick(["", "OR REPLACE "]))]
        return [self.pick(["UPDATE stock SET amount = amount + 1", "UPDATE stock SET amount = iif(id = 2, 'many', amount + 1)",
                           "UPDATE stock SET amount = details ->> 'size'", "UPDATE stock SET details = json_set(details, '$.seen', amount)",
                           "DELETE FROM stock WHERE details ->> 'size' = 2"])]

    def count_tag(self):
        return [self.bound(COUNT_TAG, self.pick(["new", "old", "red"]))]

    def update(self):
        column = self.pick(["name", "active", "since", "seen", "photo", "balance", "extra"])
        returning = f" RETURNING {column}" if self.chance(0.2) else ""
        return [self.bound(f"UPDATE customer SET {column} = {{}} WHERE id {self.pick('=<>')} {{}}{returning}", self.value(), self.id())]

    def delete(self):
        return [self.bound(f"DELETE FROM {self.pick(['customer', 'orders', 'review', 'note'])} WHERE id = {{}}", self.id())]

    def counter(self):
        return self.pick(["last_insert_rowid()", "last_insert_rowid()", "changes()", "total_changes()"])

    def note_counter(self):
        statement = self.bound(f"INSERT INTO note VALUES({{}}, {self.counter()})", new_id := self.new_id())
        return [dataclasses.replace(statement, generates_id=new_id is None)]

    def counter_after_write(self):
        """Another statement can come in between. SQLite keeps the id and the count across most of them."""
        write = Statement("INSERT INTO note(value) VALUES('first'), ('second')", generates_id=True)
        between = self.pick([self.select_counter, self.change_schema, self.count_tag, self.delete, self.setting, list])()
        return [write, *between, *self.pick([self.note_counter, self.select_counter])()]

    def wrong_values(self):
        count = self.pick([0, 1, 3, 3])
        template = "UPDATE note SET value = ? WHERE id > ?"
        return [Statement(template.replace("?", "0"), template, [0] * count, surplus=count - 2, stands_alone=True)]

    def typo(self):
        return [self.pick(["INSERT INTO notes VALUES(1, 2)", "UPDATE note SET valeu = 1", "DELETE note", "SELECT nme FROM note"])]

    # ---- reads

    def select(self):
        return [self.pick(["SELECT * FROM customer", "SELECT * FROM customer", "SELECT max(photo), min(balance), max(since) FROM customer",
                           "SELECT extra FROM customer ORDER BY id DESC", "SELECT count(*) FROM orders", "SELECT * FROM note",
                           "PRAGMA foreign_keys", self.bound("SELECT {} AS given", self.value())])]

    def select_counter(self):
        return [f"SELECT {self.counter()} AS counter"]

    # ---- the schema and settings

    def change_schema(self):
        return [self.pick(["CREATE INDEX by_customer ON orders(customer)", "DROP INDEX IF EXISTS by_customer", create("customer"), create("orders"),
                           "CREATE UNIQUE INDEX one_review ON review(customer)", "DROP INDEX IF EXISTS one_review", TRIGGER])]

    def drop(self):
        table = self.pick(["customer", "customer", "customer", "orders"])
        return [f"DROP TABLE {table}", create(table)]

    def rebuild(self):
        """SQLite's recipe for changing a table. It needs the PRAGMA before BEGIN, but tools also send it later, or not at all."""
        steps = ["BEGIN", "DROP TABLE IF EXISTS rebuilt", f"CREATE TABLE rebuilt{CUSTOMER}", "INSERT INTO rebuilt SELECT * FROM customer",
                 "DROP TABLE customer", "ALTER TABLE rebuilt RENAME TO customer", "COMMIT"]
        if self.chance(0.7):
            steps.insert(self.pick([0, 1]), "PRAGMA foreign_keys=OFF")
            steps.insert(len(steps) - self.pick([0, 1]), "PRAGMA foreign_keys=ON")
        return steps

    def setting(self):
        setting = self.pick(["foreign_keys=ON", "foreign_keys=ON", "foreign_keys=ON", "foreign_keys=OFF", "foreign_key=ON", "foreign_keys=ONN",
                             "ignore_check_constraints=ON", "ignore_check_constraints=ON", "defer_foreign_keys=ON", "user_version=7",
                             "user_version=seven"])
        return [f"PRAGMA {setting}", *(self.add_order() if self.chance(0.5) else [])]
