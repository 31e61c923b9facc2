"""One statement of a workload: its SQL, its values, and the facts by which a client decides how it can be sent."""
import dataclasses
import math
import re

from harness.random_sql import string


def is_utf8(text):
    return not re.search("[\udc80-\udcff]", text)


def literal(value):
    match value:
        case None:
            return "NULL"
        case bytes():
            return f"x'{value.hex()}'"
        case str() if "\0" in value or not is_utf8(value):
            return f"CAST(x'{value.encode(errors='surrogateescape').hex()}' AS TEXT)"
        case str():
            return string(value)
        case float() if math.isinf(value):
            return "9e999" if value > 0 else "-9e999"
    return repr(value)


@dataclasses.dataclass
class Statement:
    """`sql` has its values as literals. Where an API has parameters, it gets `template` and `values`, a list or a dict.
    `surplus` is the number of values that the client sends too many; it is negative if some are missing."""

    sql: str
    template: str | None = None
    values: list | dict = dataclasses.field(default_factory=list)
    surplus: int = 0
    generates_id: bool = False
    stands_alone: bool = False  # it cannot share a text with other statements

    def __post_init__(self):
        self.template = self.template or self.sql

    def begins_with(self, words):
        return re.match(rf"({words})\b", self.sql) is not None

    @property
    def changes_rows(self):
        return self.begins_with("INSERT|REPLACE|UPDATE|DELETE")

    @property
    def inserts(self):
        return self.begins_with("INSERT|REPLACE")

    @property
    def changes_schema(self):
        return self.begins_with("CREATE|ALTER|DROP|PRAGMA user_version(?==)")

    @property
    def controls_transaction(self):
        return self.begins_with("BEGIN|COMMIT|ROLLBACK(?! TO)")

    @property
    def uses_savepoint(self):
        return self.begins_with("SAVEPOINT|RELEASE|ROLLBACK TO")

    @property
    def setting(self):
        """The name and the value if it sets a PRAGMA, or None."""
        found = re.fullmatch(r"PRAGMA (\w+)=(\S+)", self.sql)
        return found and found.groups()

    @property
    def only_reads(self):
        return self.begins_with("SELECT|WITH|PRAGMA") and not self.setting

    @property
    def has_returning(self):
        return " RETURNING " in self.sql

    def without_parameters(self):
        return dataclasses.replace(self, template=self.sql, values=[], surplus=0)
