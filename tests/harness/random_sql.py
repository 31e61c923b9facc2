"""Random SQL for test_round_trip.py and test_differential.py: schemas with every kind of object, awkward names and awkward values.

A seed determines all statements. The generator does not see their results, so some of them fail; both tests want that too."""
import random
import struct

NAMES = ["t", "u", "Abc", "orders", "select", "a b", 'quo"te', "it's", "semi;colon", "--dash", "/*star", "new\nline", "naïve",
         "表", ".dot", "pragma_log", "t_data", "x_content", "Inf", "go", "%s"]
HIDING_NAMES = ["pragma_table_info", "dbstat", "tables_used"]  # of SQLite's virtual tables, some of which writes cannot read
COLUMNS = ["a", "b", "c", "d", "rowid", "oid", "_rowid_", "from", "a b", 'q"', "Inf", "é"]
TYPES = ["", "INTEGER", "INT", "TEXT", "REAL", "BLOB", "NUMERIC", "VARCHAR(10)", "DECIMAL(10, 2)"]
STRICT_TYPES = ["INTEGER", "TEXT", "REAL", "BLOB", "ANY", "ANY"]
COMMENTS = [" -- note", " -- it's; a note\n", " /* note; */", " /* open", "\n"]
WORDS = ["one", "two", "three", "naïve", "it's", "a;b", "--", "/*", "line\nbreak", "\n.quit\n", "\ngo\n", "$HOME", "{{x}}", "\\n", "😀", " ", ""]
INTEGERS = [0, 1, -1, 2, 3, 7, 255, 2**31, 2**53 + 1, -2**63]
REALS = ["0.1", "-0.0", "1.0", "1e15", "1e22", "1e23", "9e999", "-9e999", "5e-324", "2.2250738585072011e-308",
         "1.7976931348623157e308", "9007199254740993.0", "0.30000000000000004"]
BYTES = ["", "00", "410042", "ff41", "c328", "eda080", "0d0a", "610d0a62", "0d", "efbbbf41", "1a", "27"]


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


def string(text):
    return "'" + text.replace("'", "''") + "'"


class Table:
    def __init__(self, name, columns, kind="table"):
        self.name, self.columns, self.kind = name, columns, kind  # columns: those that an INSERT accepts; quoted


class Generator:
    """comparable: no invalid UTF-8, which JSON cannot show; and not the largest integer, after which SQLite chooses random rowids."""

    def __init__(self, seed, comparable):
        self.random, self.comparable = random.Random(seed), comparable
        self.pick = self.random.choice
        self.tables, self.count = [], 0

    def chance(self, share):
        return self.random.random() < share

    def maybe(self, share, text):
        return text if self.chance(share) else ""

    def new_name(self):
        self.count += 1
        return quoted(self.pick(NAMES + HIDING_NAMES * (not self.comparable)) + self.maybe(0.4, str(self.count)))

    def table(self, *kinds):
        found = [t for t in self.tables if not kinds or t.kind in kinds]
        return self.pick(found) if found else Table("missing", ["a"])

    # ---- values

    def value(self):
        kind = self.random.randrange(10)
        if kind < 3:
            return str(self.random.randrange(12))
        if kind == 3:
            return self.pick(["NULL", str(self.pick(INTEGERS + [2**63 - 1] * (not self.comparable)))])
        if kind == 4:
            return self.pick(REALS)
        if kind == 5:
            real = struct.unpack("<d", self.random.randbytes(8))[0]
            return self.pick([repr(real) if real == real else "1.5", repr(round(self.random.uniform(-999, 999), 6))])
        if kind < 8:
            return string(" ".join(self.random.choices(WORDS, k=self.random.randrange(1, 4))))
        data = self.pick(BYTES + [self.random.randbytes(self.pick([3, 5000, 20000]) if self.chance(0.1) else 3).hex()])
        if kind == 8:
            return f"x'{self.pick(['', '00', '4142']) if self.comparable else data}'"
        return f"CAST(x'{self.pick(['410042', '610d0a62']) if self.comparable else data}' AS TEXT)"

    def expression(self, table):
        a, b = self.pick(table.columns), self.pick(table.columns)
        return self.pick([f"+{a}", f"typeof({a})", f"{a} + 1", f"{a} || 'x'", f"coalesce({a}, {b})", f"length({a})", f"hex({a})",
                          f"json_quote(typeof({a}))", f"CASE WHEN {a} > {b} THEN 1 ELSE 2 END", f"abs({a})", f"round({a}, 1)", self.value()])

    def condition(self, table):
        a = self.pick(table.columns)
        return self.pick([f"{a} = {self.value()}", f"{a} > {self.value()}", f"{a} IS NULL", f"{a} LIKE '%o%'", f"{a} IN (1, 2, 3)",
                          f"typeof({a}) = 'text'", f"{a} BETWEEN 2 AND 7"])

    # ---- schema

    def create_table(self):
        name, strict = self.new_name(), self.chance(0.2)
        columns = [quoted(c) for c in self.random.sample(COLUMNS, self.random.randrange(1, 6))]
        key = self.pick(["", "", "", "INTEGER PRIMARY KEY", "INTEGER PRIMARY KEY AUTOINCREMENT", "INTEGER PRIMARY KEY DESC", "TEXT PRIMARY KEY"])
        parts = [f"{column} {key if key and i == 0 else self.column_rest(column, strict)}" for i, column in enumerate(columns)]
        if self.chance(0.3):
            parts.insert(self.random.randrange(1, len(parts) + 1),
                         f"generated TEXT AS (typeof({columns[0]})) {self.pick(['STORED', 'VIRTUAL'])}")
        options = ["STRICT"] * strict + ["WITHOUT ROWID"] * (bool(key) and "AUTO" not in key and self.chance(0.4))
        self.tables.append(Table(name, columns))
        return (f"CREATE TABLE {self.maybe(0.2, 'IF NOT EXISTS ')}{name}({(', ' + self.maybe(0.2, '-- a; note' + chr(10))).join(parts)}) "
                + ", ".join(options) + self.comment())

    def column_rest(self, column, strict):
        rule = self.pick(["NOT NULL", "UNIQUE", "UNIQUE ON CONFLICT REPLACE", f"CHECK ({column} <> 3)", "DEFAULT 'a;b'", "DEFAULT (1 + 1)",
                          "COLLATE NOCASE", f"REFERENCES {self.table('table').name} ON DELETE CASCADE",
                          f"REFERENCES {self.table('table').name} DEFERRABLE INITIALLY DEFERRED"])
        return self.pick(STRICT_TYPES if strict else TYPES) + self.maybe(0.35, " " + rule)

    def comment(self):
        return self.maybe(0.25, self.pick(COMMENTS))

    def create_virtual(self):
        name, source = self.new_name(), self.table("table")
        column = source.columns[0]
        kind, columns, module = self.pick([
            ("fts", ["a", "b"], "fts5(a, b)"), ("fts", ["a"], "fts5(a, tokenize='trigram')"), ("fts", ["a"], "fts5(a, content='')"),
            ("fts", ["a", "b"], "fts4(a, b, prefix=2)"), ("fts", ["a"], "fts3(a)"),
            ("external", [column], f"fts5({column}, content={source.name})"), ("external", [column], f"fts4({column}, content={source.name})"),
            ("rtree", ["id", "low", "high"], "rtree(id, low, high)"), ("rtree", ["id", "low", "high"], "rtree_i32(id, low, high, +note)"),
            ("geopoly", ["_shape"], "geopoly(a)"), ("view", ["term"], f"fts5vocab({self.table('fts').name}, row)"),
            ("view", ["term"], f"fts4aux({self.table('fts').name})"), ("view", ["token"], "fts3tokenize(porter)")])
        self.tables.append(Table(name, columns, kind))
        return f"CREATE VIRTUAL TABLE {name} USING {module}{self.comment()}"

    def create_index(self):
        table = self.table("table")
        column = self.pick(table.columns)
        key = self.pick([column, f"{column} DESC, {table.columns[0]}", f"{column} COLLATE NOCASE", f"typeof({column})"])
        return (f"CREATE {self.maybe(0.3, 'UNIQUE ')}INDEX {self.maybe(0.3, 'IF NOT EXISTS ')}i{self.random.randrange(6)} ON {table.name}({key})"
                + self.maybe(0.3, f" WHERE {column} > 2") + self.comment())

    def create_view(self):
        name, table = self.new_name(), self.table("table")
        self.tables.append(Table(name, ["a"], "view"))
        return f"CREATE VIEW {name} AS\nSELECT {self.pick(table.columns)} AS a\nFROM {table.name}{self.comment()}"

    def create_trigger(self):
        table, target = self.table("table", "table", "view"), self.table("table", "fts")
        when = "INSTEAD OF" if table.kind == "view" else self.pick(["BEFORE", "AFTER"])
        body = self.pick([self.insert(target, plain=True), f"DELETE FROM {target.name} WHERE {self.condition(target)}",
                          f"SELECT CASE WHEN 1 THEN RAISE({self.pick(['IGNORE', 'ABORT, ' + string('no; END')])}) END"])
        return (f"CREATE TRIGGER {self.maybe(0.5, 'IF NOT EXISTS ')}g{self.random.randrange(4)} {when} "
                f"{self.pick(['INSERT', 'UPDATE', 'DELETE'])} ON {table.name} BEGIN\n{body};\nEND{self.comment()}")

    def alter(self):
        table, kind = self.table("table"), self.random.randrange(5)
        if kind == 0:
            old, table.name = table.name, self.new_name()
            return f"ALTER TABLE {old} RENAME TO {table.name}"
        if kind == 1:
            return f"ALTER TABLE {table.name} RENAME COLUMN generated TO computed"
        if kind == 2 and len(table.columns) > 1:
            return f"ALTER TABLE {table.name} DROP COLUMN {table.columns.pop()}"
        self.count += 1
        column = f"added{self.count}"
        return f"ALTER TABLE {table.name} ADD COLUMN {column} " + self.pick(
            ["TEXT", "INTEGER DEFAULT 5 NOT NULL", f"INTEGER CHECK ({column} > 0)", "TEXT DEFAULT 7", "REAL DEFAULT 1 CHECK (0)",
             f"TEXT AS (typeof({table.columns[0]})) NOT NULL"])

    def drop(self):
        if self.chance(0.5):
            return self.pick([f"DROP TRIGGER IF EXISTS g{self.random.randrange(4)}", f"DROP INDEX IF EXISTS i{self.random.randrange(6)}"])
        table = self.table()
        self.tables = [t for t in self.tables if t is not table]
        return f"DROP {'VIEW' if table.columns == ['a'] and table.kind == 'view' else 'TABLE'} {self.maybe(0.5, 'IF EXISTS ')}{table.name}"

    def copy_table(self):
        name, table = self.new_name(), self.table("table")
        self.tables.append(Table(name, list(table.columns)))
        return f"CREATE TABLE {name} AS SELECT {', '.join(table.columns)} FROM {table.name} NOT INDEXED"

    def setting(self):
        return self.pick([f"PRAGMA user_version={self.pick([0, 7, -1])}", "PRAGMA application_id=42", "ANALYZE", "REINDEX", "VACUUM"] +
                         [f"PRAGMA {name}={self.pick(['ON', 'OFF'])}"
                          for name in ("foreign_keys", "ignore_check_constraints", "legacy_alter_table", "recursive_triggers")])

    # ---- rows

    def row(self, table):
        if table.kind == "rtree":
            return f"({self.random.randrange(99)}, {self.random.randrange(5)}, {self.random.uniform(4, 99)})"
        if table.kind == "geopoly":
            return f"(geopoly_regular({self.random.randrange(9)}, 0, 1, 4))"
        return "(" + ", ".join(self.value() for _ in table.columns) + ")"

    def insert(self, table=None, plain=False):
        table = table or self.table()
        if table.kind == "external":
            return f"INSERT INTO {table.name}({table.name}) VALUES('rebuild')"
        if table.kind == "table" and not plain and self.chance(0.1):
            return f"INSERT INTO {table.name}(_rowid_) VALUES({self.pick([-5, 0, 1000, 2**62])})"
        rows = ", ".join(self.row(table) for _ in range(self.random.randrange(1, 4)))
        return (f"INSERT {self.pick(['', '', 'OR IGNORE ', 'OR REPLACE '])}INTO {table.name}({', '.join(table.columns)}) VALUES {rows}"
                + ("" if plain else self.maybe(0.1, " ON CONFLICT DO NOTHING") + self.returning(table)))

    def returning(self, table):
        return self.maybe(0.15, f" RETURNING {self.expression(table)}")

    def update(self):
        table = self.table("table", "fts")
        return (f"UPDATE {self.maybe(0.2, 'OR IGNORE ')}{table.name} SET {self.pick(table.columns)} = {self.expression(table)}"
                + self.maybe(0.8, f" WHERE {self.condition(table)}") + self.returning(table))

    def delete(self):
        table = self.table("table", "fts", "rtree")
        return f"DELETE FROM {table.name}{self.maybe(0.9, ' WHERE ' + self.condition(table))}{self.returning(table)}"

    def select(self):
        table, other = self.table(), self.table()
        a = self.pick(table.columns)
        return self.pick([
            f"SELECT {self.expression(table)}, {self.expression(table)} FROM {table.name} WHERE {self.condition(table)}",
            f"SELECT typeof({a}), count(*), median(length({a})) FROM {table.name} GROUP BY 1",
            f"WITH x AS (SELECT {a} AS v FROM {table.name}) SELECT +v, rank() OVER (ORDER BY v) FROM x",
            f"SELECT count(*) FROM {table.name} x LEFT JOIN {other.name} y ON x.{a} = y.{self.pick(other.columns)}",
            f"SELECT count(*) FROM {self.table('fts').name} WHERE a MATCH {string(self.pick(WORDS))}",
            f"PRAGMA table_xinfo({table.name})", f"PRAGMA foreign_key_check({self.table('table').name})", "PRAGMA user_version",
            "SELECT type, name, sql FROM sqlite_schema"])

    def statement(self, reads):
        """reads: the weight of SELECT among about 100 for the others."""
        if len(self.tables) > 12:
            return self.drop()
        kinds = {self.create_table: 6 if len(self.tables) > 2 else 200, self.create_virtual: 3, self.create_index: 4, self.create_view: 2,
                 self.create_trigger: 3, self.alter: 4, self.drop: 4, self.copy_table: 1, self.setting: 4, self.insert: 50,
                 self.update: 10, self.delete: 6, self.select: reads}
        return self.random.choices(list(kinds), list(kinds.values()))[0]()
