/* db_commands.c — keeps the list of statements of the next entry. */
#include "db_commands.h"

#include <rq/limits.h>
#include <rq/sql.h>
#include <rq/util/text.h>
#include <rq/wire/delta.h>

enum {
    KEEP_BYTES = 64 * 1024, /* memory that an emptied list keeps */
    /* The rest is for changes of the schema: an operator must find a DROP TABLE, also if it follows many
     * statements. */
    COMMANDS_MAX = WIRE_COMMANDS_MAX / 2,
    SCHEMA_COMMANDS_MAX = WIRE_COMMANDS_MAX - 1, /* the last one says that some are missing */
};

void db_commands_init(struct db_commands *c)
{
    buf_init(&c->list, LIMIT_ENTRY_BYTES);
    db_savepoints_init(&c->savepoints);
}

void db_commands_fini(struct db_commands *c)
{
    buf_fini(&c->list);
    db_savepoints_fini(&c->savepoints);
}

/* Returns true if the list lacks this command, and then sets *count to the number of those that it has. */
static bool is_new(const struct db_commands *c, struct slice user, struct slice sql,
                   uint32_t *count)
{
    struct slice known = buf_slice(&c->list), known_user, known_sql;

    for (*count = 0; wire_delta_next_command(&known, &known_user, &known_sql); ++*count)
        if (slice_equal(sql, known_sql) && slice_equal(user, known_user))
            return false;
    return true;
}

/* Returns the part that is recorded. A long comment must not hide the statement after it. */
static struct slice shortened(struct slice sql)
{
    struct sql_tokens tokens;

    sql = slice_trim(sql);
    if (sql.len <= WIRE_COMMAND_TEXT_MAX)
        return sql;
    sql_tokens_init(&tokens, sql);
    const struct sql_token first = sql_tokens_first(&tokens);
    if (first.kind != SQL_TOKEN_END)
        sql = slice_of(first.text.data, (size_t)(sql.data + sql.len - first.text.data));
    return slice_of(sql.data, sql.len < WIRE_COMMAND_TEXT_MAX ? sql.len : WIRE_COMMAND_TEXT_MAX);
}

void db_commands_add(struct db_commands *c, struct slice user, struct slice sql)
{
    uint32_t count;

    if (slice_equal_str(user, ":")) /* see auth_basic_parse */
        user = slice_str("(a token)");
    sql = shortened(sql);
    if (!is_new(c, user, sql, &count))
        return;
    if (count < COMMANDS_MAX || (count < SCHEMA_COMMANDS_MAX && sql_changes_schema(sql)))
        wire_delta_command(&c->list, user, sql);
    else
        db_commands_add_ellipsis(c);
}

void db_commands_add_ellipsis(struct db_commands *c)
{
    const struct slice user = slice_str(""), text = slice_str("-- this entry has more commands");
    uint32_t count;

    if (is_new(c, user, text, &count))
        wire_delta_command(&c->list, user, text);
}

/* buf_truncate would forget that a command is missing. */
static void list_shorten(struct db_commands *c, size_t len)
{
    if (!c->list.failed)
        buf_truncate(&c->list, len);
}

void db_commands_follow(struct db_commands *c, sqlite3_stmt *stmt)
{
    size_t len = buf_len(&c->list);

    if (!sqlite3_get_autocommit(sqlite3_db_handle(stmt))) {
        if (db_savepoints_follow(&c->savepoints, stmt, &len))
            list_shorten(c, len);
    } else if (!db_commands_failed(c)) {
        db_savepoints_commit(&c->savepoints, len);
    }
}

void db_commands_roll_back(struct db_commands *c)
{
    list_shorten(c, c->savepoints.committed_len);
}

void db_commands_truncate(struct db_commands *c, size_t len)
{
    if (len == 0)
        buf_reset(&c->list, KEEP_BYTES);
    else
        list_shorten(c, len);
    db_savepoints_commit(&c->savepoints, buf_len(&c->list));
}

bool db_commands_failed(const struct db_commands *c)
{
    return c->list.failed || c->savepoints.stack.failed;
}
