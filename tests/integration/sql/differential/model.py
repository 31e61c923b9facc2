"""What a client must see: plain SQLite on a file, and the conditions for the refusals of refusals.py."""
import contextlib
import dataclasses
import re

from harness.random_sql import quoted, string

from .plain import Connection
from .refusals import Refusal
from .statement import Statement

SESSION_SETTINGS = {"recursive_triggers", "ignore_check_constraints", "legacy_alter_table", "reverse_unordered_selects"}
STORED_SETTINGS = {"user_version", "application_id"}
SWITCHES = {"ON": True, "OFF": False}
# SQLite expects these errors, and undoes their statements. The last one is that of the triggers in harness.random_sql.
CONSTRAINT = re.compile(r"(UNIQUE|NOT NULL|CHECK|FOREIGN KEY) constraint failed|rtree constraint failed|no; END")
# The layout of these shadow tables depends on the boundaries of the transactions.
FULL_TEXT_INDEX = re.compile("_(data|idx|segdir|segments|stat)$")
# It takes the place of a function that must fail, so that SQLite decides if and when the call is reached.
FAILING_CALL, FAILING_CALL_ERROR = "json_error_position(json_object(1, 1))", "json_object() labels must be TEXT"


def may_be_half_done(statement, error):
    if statement.only_reads or statement.controls_transaction or statement.uses_savepoint or statement.begins_with("VACUUM"):
        return False
    # ALTER TABLE has the texts of constraints, but not their codes.
    return statement.begins_with("ALTER") or not CONSTRAINT.match(error)


@dataclasses.dataclass
class Expected:
    """The result of a statement or text. `errors` is empty after a success. It has texts of SQLite and refusals; if there are
    several reasons to fail, a node may report any of them."""

    statement: Statement | None
    errors: list = dataclasses.field(default_factory=list)
    rows: list = dataclasses.field(default_factory=list)
    changes: int = 0
    rowid: int = 0


class Model:
    """The database. `foreign_keys` is the setting that the clients of rqlite's API share."""

    def __init__(self, path):
        self.path, self.foreign_keys = path, False
        self.observer = Connection(path)
        self.schema_version, self.query = None, None

    def content_query(self):
        """One query for the schema and the committed rows. Each row is a text that shows the types and exact values."""
        version = self.observer.rows("PRAGMA schema_version")
        if version != self.schema_version:
            tables = self.observer.rows("SELECT name, type FROM pragma_table_list WHERE schema = 'main' AND type IN ('table', 'shadow') ORDER BY name")
            queries = [self.table_query(name) for name, kind in tables if kind == "table" or not FULL_TEXT_INDEX.search(name)]
            self.schema_version, self.query = version, " UNION ALL ".join([*queries, "SELECT 'user_version: ' || user_version FROM pragma_user_version"])
        return self.query

    def table_query(self, table):
        columns = [quoted(row[1]) for row in self.observer.rows(f"PRAGMA table_xinfo({quoted(table)})") if row[1] != "rootpage"]
        values = [f"iif(typeof({column}) = 'text', json_quote({column}), quote({column}))" for column in columns]
        return f"SELECT concat_ws(' ', {string(table + ':')}, {', '.join(values)}) FROM {quoted(table)}"

    def close(self):
        self.observer.close()


class Session:
    """One connection, as a libSQL stream or a transaction over several requests has it. Closing it rolls back."""

    spans_requests = True

    def __init__(self, model, foreign_keys):
        self.connection = Connection(model.path)
        self.connection.rows(f"PRAGMA foreign_keys={foreign_keys}")
        self.knows_id = self.knows_count = True
        self.keeps_settings = True  # further statements can follow
        self.is_query = False
        self.is_managed = False  # the API has begun the transaction, and not the client's SQL
        self.has_only_read = True
        self.is_half_done = self.foreign_keys_are_suspended = self.began_without_foreign_keys = False

    def __enter__(self):
        return self

    def __exit__(self, *details):
        self.connection.close()

    @property
    def in_transaction(self):
        return self.connection.in_transaction

    @property
    def foreign_keys(self):
        return self.connection.rows("PRAGMA foreign_keys") == [[1]]

    def run(self, statement):
        refusals = list(self.refusals_of(statement))
        if Refusal.FOREIGN_KEYS_OFF_IN_TRANSACTION in refusals or Refusal.COMMIT_AFTER_HALF_DONE in refusals:
            self.connection.rows("ROLLBACK")
        if refusals:
            expected = Expected(statement, refusals)
        elif statement.setting and self.is_query:
            expected = Expected(statement)  # it could not change any result
        elif statement.setting and statement.setting[0] == "foreign_keys" and self.in_transaction:
            self.switch_foreign_keys(SWITCHES[statement.setting[1]])
            expected = Expected(statement)
        else:
            with self.foreign_keys_for(statement):
                expected = self.execute(statement)
        self.has_only_read &= statement.only_reads and not expected.errors
        if not self.in_transaction:
            self.transaction_end()
        return expected

    def run_text(self, statements):
        """A text ends at its first error. It has the rows of its last statement, and an id and a count only if it has changed rows."""
        has_changed_rows = False
        for statement in statements:
            expected = self.run(statement)
            if expected.errors:
                return expected
            has_changed_rows |= expected.changes > 0
        if not has_changed_rows:
            return dataclasses.replace(expected, rowid=0)
        return dataclasses.replace(expected, changes=self.connection.run("SELECT 1").changes)

    def control(self, sql):
        """BEGIN, COMMIT and the like, where the API itself sends them."""
        is_managed, self.is_managed = self.is_managed, False
        has_only_read = self.has_only_read
        expected = self.run(Statement(sql))
        self.is_managed, self.has_only_read = is_managed, has_only_read
        return expected

    # ---- refusals before a statement begins

    def commits(self, statement):
        return statement.begins_with("COMMIT")

    def refusals_of_values(self, statement):
        if statement.surplus:
            yield Refusal.TOO_MANY_VALUES if statement.surplus > 0 else Refusal.TOO_FEW_VALUES

    def refusals_of(self, statement):
        yield from self.refusals_of_values(statement)
        if self.is_managed and statement.controls_transaction and not statement.begins_with("BEGIN"):
            yield Refusal.CONTROL_IN_TRANSACTION
        if self.is_half_done and not statement.begins_with("ROLLBACK") and not self.commits(statement):
            yield Refusal.STATEMENT_AFTER_HALF_DONE
            if statement.begins_with("BEGIN"):
                yield self.connection.run(statement.sql).error
        elif self.is_half_done and self.spans_requests and self.commits(statement):
            yield Refusal.COMMIT_AFTER_HALF_DONE  # within one request, SQLite first checks the deferred foreign keys
        elif statement.setting:
            yield from self.refusals_of_setting(*statement.setting)
        elif self.is_query and statement.changes_rows and self.connection.run("EXPLAIN " + statement.sql).has_begun:
            yield Refusal.WRITE_IN_QUERY
        elif statement.begins_with("DROP TABLE") and not self.began_without_foreign_keys and self.drop_has_actions(statement):
            yield Refusal.DROP_WITH_CHILDREN

    def refusals_of_setting(self, name, value):
        if [name] not in self.connection.rows("PRAGMA pragma_list"):
            yield Refusal.UNKNOWN_PRAGMA
        elif self.is_query and name in STORED_SETTINGS:
            yield Refusal.WRITE_IN_QUERY
        elif value not in SWITCHES and not value.lstrip("-").isdigit():
            yield Refusal.UNKNOWN_PRAGMA_VALUE
        elif name in SESSION_SETTINGS and value == "ON" and not self.keeps_settings:
            yield Refusal.SETTING_ENDS_WITH_REQUEST
        elif name == "foreign_keys" and self.is_query and SWITCHES[value] != self.foreign_keys:
            if value == "OFF" or self.connection.rows("SELECT 1 FROM sqlite_schema t, pragma_foreign_key_list(t.name) WHERE t.type = 'table'"):
                yield Refusal.FOREIGN_KEYS_IN_QUERY
        elif (name, value) == ("foreign_keys", "OFF") and self.is_managed and self.foreign_keys:
            yield Refusal.FOREIGN_KEYS_OFF_IN_TRANSACTION

    def drop_has_actions(self, statement):
        """Whether the table has rows, and another table has a row that refers to it with an ON DELETE action."""
        name = re.sub("^DROP TABLE (IF EXISTS )?", "", statement.sql)
        if not self.foreign_keys or not self.connection.run(f"SELECT 1 FROM {name} LIMIT 1").rows:
            return False
        parent = string(re.sub('^"|"$', "", name).replace('""', '"'))
        keys = self.connection.rows(f"""SELECT child.name, key."from" FROM sqlite_schema child, pragma_foreign_key_list(child.name) key
                                        WHERE child.type = 'table' AND key."table" = {parent} COLLATE NOCASE AND child.name <> {parent} COLLATE NOCASE
                                        AND key.on_delete NOT IN ('NO ACTION', 'RESTRICT')""")
        return any(self.connection.rows(f"SELECT 1 FROM {quoted(child)} WHERE {quoted(column)} NOT NULL LIMIT 1") for child, column in keys)

    # ---- executing a statement

    def execute(self, statement):
        sql, unknown = self.without_unknown_counters(statement.sql)
        result = self.connection.run(sql)
        self.knows_id |= result.rowid != 0
        self.knows_count |= statement.changes_rows and result.has_begun
        if result.error is None:
            if statement.begins_with("ROLLBACK TO"):
                self.set_half_done(False)
            return Expected(statement, [], result.rows, result.changes if statement.changes_rows else 0, result.rowid)
        if self.is_half_done and not self.in_transaction:
            return Expected(statement, [Refusal.COMMIT_AFTER_HALF_DONE])
        if self.in_transaction and result.has_begun and may_be_half_done(statement, result.error):
            self.set_half_done(True)
        return Expected(statement, unknown if unknown and result.error == FAILING_CALL_ERROR else [result.error])

    def without_unknown_counters(self, sql):
        """Returns SQL in which the calls without a value fail, and their refusals."""
        unknown = []
        for is_known, call, refusal in ((self.knows_id, r"last_insert_rowid\(\)", Refusal.UNKNOWN_ID),
                                        (self.knows_count, r"(total_)?changes\(\)", Refusal.UNKNOWN_COUNT)):
            if not is_known and re.search(call, sql):
                sql = re.sub(call, FAILING_CALL, sql)
                unknown.append(refusal)
        return sql, unknown

    # ---- the state of a transaction

    def set_half_done(self, on):
        if on != self.is_half_done:
            self.connection.rows(f"SELECT refuse_commits({on})")
        self.is_half_done = on

    def enforce_foreign_keys(self, on):
        self.connection.rows(f"SELECT enforce_foreign_keys({on})")

    def switch_foreign_keys(self, on):
        """SQLite ignores this PRAGMA in a transaction. On a node, ON lasts, and OFF ends with the transaction."""
        if on != self.foreign_keys:
            self.began_without_foreign_keys |= on and not self.foreign_keys_are_suspended
            self.foreign_keys_are_suspended = not on
            self.enforce_foreign_keys(on)

    @contextlib.contextmanager
    def foreign_keys_for(self, statement):
        """A transaction that began without foreign keys drops tables as SQLite would: without them."""
        suspends = self.began_without_foreign_keys and statement.begins_with("DROP TABLE") and self.foreign_keys
        if suspends:
            self.enforce_foreign_keys(False)
        yield
        if suspends:
            self.enforce_foreign_keys(True)

    def transaction_end(self):
        self.set_half_done(False)
        if self.foreign_keys_are_suspended:
            self.enforce_foreign_keys(True)
        self.foreign_keys_are_suspended = self.began_without_foreign_keys = False


class Request(Session):
    """A request without a connection of its own is like a new connection, except that its counters have no value at first."""

    spans_requests = False

    def __init__(self, model):
        super().__init__(model, model.foreign_keys)
        self.knows_id = self.knows_count = False
