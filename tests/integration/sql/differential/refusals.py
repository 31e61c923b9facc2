"""All cases in which a node may respond differently from plain SQLite. model.py has the condition of each one, and executes nothing
that is refused. So a refusal is a fault if it comes at another time, if it is missing, or if it changes the database."""
import enum


class Refusal(enum.Enum):
    """The value is a regular expression for the text of the error."""

    # Values
    TOO_MANY_VALUES = "too many (args|parameters)"
    TOO_FEW_VALUES = "not enough args|too few parameters|value for parameter .* not found"

    # A request without a connection of its own cannot know what its client has written before.
    UNKNOWN_ID = r"last_insert_rowid\(\) has no value"
    UNKNOWN_COUNT = r"changes\(\) and total_changes\(\) have no value"

    # SQLite would keep a part of a statement, or change rows that the statement does not name.
    STATEMENT_AFTER_HALF_DONE = "the transaction has failed, because an earlier statement may be half done"
    COMMIT_AFTER_HALF_DONE = "an earlier statement of the transaction has failed, and may have been half done"
    DROP_WITH_CHILDREN = "DROP TABLE .* would (delete|change) rows of"

    # SQLite would ignore the PRAGMA, or it would have no effect on a later statement.
    UNKNOWN_PRAGMA = "no such PRAGMA"
    UNKNOWN_PRAGMA_VALUE = "the value of this PRAGMA must be"
    SETTING_ENDS_WITH_REQUEST = "this setting would end with its request"
    FOREIGN_KEYS_IN_QUERY = "a query cannot switch (foreign keys off|them on)"
    FOREIGN_KEYS_OFF_IN_TRANSACTION = "foreign keys cannot be switched off in a transaction"

    # The request does not allow the statement.
    WRITE_IN_QUERY = "attempt to change database via query operation"
    WRITE_IN_READ_TRANSACTION = "attempt to write in a read-only transaction"
    CONTROL_IN_TRANSACTION = "COMMIT and ROLLBACK cannot be used with the parameter transaction"
    UNENDED_TRANSACTION = "ends inside a transaction"
