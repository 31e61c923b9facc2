/* message.h — the only place that interprets the texts of SQLite. Each of them reports something for
 * which SQLite has no result code of its own. internals/sql.md, "What the server assumes about SQLite"
 * lists them with their tests. Pure: any thread. All texts are borrowed. */
#ifndef RQ_SQL_MESSAGE_H
#define RQ_SQL_MESSAGE_H

#include <rq/util/slice.h>

enum sql_message {
    SQL_MESSAGE_OTHER,
    SQL_MESSAGE_SYNTAX,     /* the grammar does not allow a token */
    SQL_MESSAGE_BAD_TOKEN,  /* characters form no token, such as a string without its end */
    SQL_MESSAGE_INCOMPLETE, /* the statement ends too early */
    SQL_MESSAGE_NO_COLLATION,
    SQL_MESSAGE_NO_FUNCTION,     /* the schema uses a function that is not defined */
    SQL_MESSAGE_NO_COLUMN_INF,   /* some programs write infinity as Inf, which is a name in SQL */
    SQL_MESSAGE_SHADOW_TRIGGER,  /* the defensive mode refuses a trigger on a shadow table */
    SQL_MESSAGE_BARE_CONSTRAINT, /* a constraint without a description has failed */
    /* A row has no parent, or the table or the index of its parent is missing. */
    SQL_MESSAGE_NO_PARENT,
};
/* error: a text of sqlite3_errmsg. */
enum sql_message sql_message_of(struct slice error);
/* Returns the name in an error of the kind SQL_MESSAGE_NO_FUNCTION, as a part of that text. */
struct slice sql_message_function(struct slice error);
/* Returns the name in an error such as "no such column: t.name", without its qualifiers, as a part of
 * that text. It is empty for other errors. */
struct slice sql_message_unknown_name(struct slice error);

enum sql_finding {
    SQL_FINDING_NONE,
    SQL_FINDING_CONSTRAINT, /* a row violates a constraint or a column type of its table */
    SQL_FINDING_KEY_ORDER,  /* the rows of a table WITHOUT ROWID are not sorted by its collations */
    SQL_FINDING_DAMAGE,     /* anything else */
};
/* line: a row of PRAGMA integrity_check or quick_check. */
enum sql_finding sql_finding_of(struct slice line);
/* The start of the line for a text that its numeric column would convert; for use within SQL. */
#define SQL_FINDING_TEXT_VALUE "TEXT value in "

#endif
