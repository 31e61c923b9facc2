/* sql_message.c — recognizes texts of SQLite (rq/sql/message.h). */
#include <rq/sql/message.h>
#include <rq/util/assert.h>
#include <rq/util/text.h>

static const char function_start[] = "unknown function: ", function_end[] = "()";

static bool ends_with(struct slice text, const char *end)
{
    const size_t len = strlen(end);

    return text.len >= len && memcmp(text.data + text.len - len, end, len) == 0;
}

/* An error can quote any SQL, so the texts that have no fixed position are searched last. */
enum sql_message sql_message_of(struct slice error)
{
    if (slice_equal_str(error, "incomplete input"))
        return SQL_MESSAGE_INCOMPLETE;
    if (slice_equal_str(error, "no such column: Inf"))
        return SQL_MESSAGE_NO_COLUMN_INF;
    if (slice_equal_str(error, "constraint failed"))
        return SQL_MESSAGE_BARE_CONSTRAINT;
    if (slice_equal_str(error, "FOREIGN KEY constraint failed") ||
        slice_begins_with(error, "foreign key mismatch") ||
        slice_begins_with(error, "no such table: main."))
        return SQL_MESSAGE_NO_PARENT;
    if (slice_begins_with(error, "unrecognized token"))
        return SQL_MESSAGE_BAD_TOKEN;
    if (slice_begins_with(error, function_start) && ends_with(error, function_end))
        return SQL_MESSAGE_NO_FUNCTION;
    if (ends_with(error, ": syntax error"))
        return SQL_MESSAGE_SYNTAX;
    if (text_contains(error, "cannot create triggers on shadow tables"))
        return SQL_MESSAGE_SHADOW_TRIGGER;
    if (text_contains(error, "no such collation sequence"))
        return SQL_MESSAGE_NO_COLLATION;
    return SQL_MESSAGE_OTHER;
}

struct slice sql_message_function(struct slice error)
{
    const size_t start = strlen(function_start);

    ASSERT(sql_message_of(error) == SQL_MESSAGE_NO_FUNCTION);
    return slice_of(error.data + start, error.len - start - strlen(function_end));
}

struct slice sql_message_unknown_name(struct slice error)
{
    struct slice name = slice_of(NULL, 0);

    if (!text_take(&error, "no such column: ") && !text_take(&error, "no such table: ") &&
        !text_take(&error, "no such function: "))
        return name;
    while (error.len > 0)
        name = text_cut(&error, '.');
    return name;
}

enum sql_finding sql_finding_of(struct slice line)
{
    static const char *const constraints[] = {"CHECK constraint failed", "NULL value in",
                                              "NUMERIC value in", SQL_FINDING_TEXT_VALUE, "non-"};

    if (slice_equal_str(line, "ok"))
        return SQL_FINDING_NONE;
    for (size_t i = 0; i < sizeof(constraints) / sizeof(constraints[0]); i++)
        if (slice_begins_with(line, constraints[i]))
            return SQL_FINDING_CONSTRAINT;
    if (text_contains(line, "not in PRIMARY KEY order"))
        return SQL_FINDING_KEY_ORDER;
    return SQL_FINDING_DAMAGE;
}
