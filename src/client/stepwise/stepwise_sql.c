/* stepwise_sql.c — composes the requests of a run.
 *
 * The only row of the progress table has three keys: `next`, the first row that no step has seen; `high`, the
 * last row of the present step; and `last`, the last row at the beginning of the run. A step reads and moves
 * them in its own transaction, so a request that is repeated simply makes the following step. */
#include "stepwise_int.h"

#include <rq/util/text.h>

#include <stdarg.h>
#include <stdio.h>

/* VACUUM and a dump may renumber rowids that are no column. They then give this row the number 1. */
#define PROGRESS_ROWID "2"

/* ---- texts that last until the next request -------------------------------------------------- */

static const char *kept(struct stepwise_sql *q, struct buf *b)
{
    const char *text = arena_dup(&q->texts, buf_slice(b).data, buf_len(b));

    q->lacks_memory |= !text || b->failed;
    buf_fini(b);
    return text_or(text, "");
}

static struct buf new_text(void)
{
    struct buf b;

    buf_init(&b, STEPWISE_BYTES_MAX);
    return b;
}

PRINTF_LIKE(2, 3) static const char *formatted(struct stepwise_sql *q, const char *format, ...)
{
    va_list measured, written;

    va_start(measured, format);
    va_copy(written, measured);
    const size_t size = (size_t)vsnprintf(NULL, 0, format, measured) + 1;
    char *text = arena_alloc(&q->texts, size);
    if (text)
        (void)vsnprintf(text, size, format, written);
    va_end(written);
    va_end(measured);
    q->lacks_memory |= !text;
    return text_or(text, "");
}

static const char *plain(struct stepwise_sql *q, struct slice text)
{
    return formatted(q, "%.*s", (int)text.len, text.len ? (const char *)text.data : "");
}

static const char *quoted(struct stepwise_sql *q, struct slice text, char quote)
{
    struct buf b = new_text();

    text_quote(&b, text, quote);
    return kept(q, &b);
}

static void body_begin(struct stepwise_sql *q)
{
    arena_reset(&q->texts);
    buf_reset(&q->body, STEPWISE_BYTES_MAX);
}

static void body_add(struct stepwise_sql *q, const char *statement)
{
    struct json_writer w;

    (void)buf_append_byte(&q->body, buf_len(&q->body) == 0 ? '[' : ',');
    json_writer_init(&w, &q->body, false, 0);
    json_string_str(&w, statement);
}

static int body_end(struct stepwise_sql *q)
{
    return q->lacks_memory ? ERR_NOMEM : buf_append_byte(&q->body, ']');
}

/* ---- parts of statements --------------------------------------------------------------------- */

void stepwise_progress_table_put(const struct stepwise_statement *s, struct buf *out)
{
    struct buf name = new_text();

    (void)buf_append_str(&name, "_stepwise_");
    if (buf_append_slice(&name, buf_slice(&s->table)) != 0)
        out->failed = name.failed;
    text_quote(out, buf_slice(&name), '"');
    buf_fini(&name);
}

static const char *progress_table(struct stepwise_sql *q)
{
    struct buf b = new_text();

    stepwise_progress_table_put(q->statement, &b);
    return kept(q, &b);
}

static const char *table_name(struct stepwise_sql *q, char quote)
{
    return quoted(q, buf_slice(&q->statement->table), quote);
}

static const char *alias(struct stepwise_sql *q)
{
    return quoted(q, buf_slice(&q->statement->alias), '"');
}

/* With another index, each step could read all rows that the condition selects. */
static const char *index_choice(struct stepwise_sql *q)
{
    if (q->key.index.len == 0)
        return "NOT INDEXED";
    return formatted(q, "INDEXED BY %s", quoted(q, q->key.index, '"'));
}

/* Returns the columns of the progress table for one of its keys, such as "next_1, next_2". */
static const char *position_columns(struct stepwise_sql *q, const char *position)
{
    struct buf b = new_text();

    for (uint32_t i = 0; i < q->key.count; i++)
        (void)buf_printf(&b, "%s%s_%u", i ? ", " : "", position, i + 1);
    return kept(q, &b);
}

/* collates: as for ORDER BY. direction: follows each column. */
static const char *key_columns(struct stepwise_sql *q, bool collates, const char *direction)
{
    struct buf b = new_text();

    for (uint32_t i = 0; i < q->key.count; i++) {
        const struct stepwise_key_column *c = &q->key.columns[i];
        (void)buf_printf(&b, "%s%s.%s", i ? ", " : "", alias(q), quoted(q, c->name, '"'));
        if (collates)
            (void)buf_printf(&b, " COLLATE %s", quoted(q, c->collation, '`'));
        (void)buf_append_str(&b, direction);
    }
    return kept(q, &b);
}

/* Compares the key of a row with a position. The likelihood makes SQLite prefer this limit to one of the
 * user's condition, and begin a join with this table. */
static const char *key_limit(struct stepwise_sql *q, const char *operator, const char *position)
{
    struct buf b = new_text();

    (void)buf_printf(&b, "likelihood((%s) %s (", key_columns(q, false, ""), operator);
    for (uint32_t i = 0; i < q->key.count; i++)
        (void)buf_printf(&b, "%s(SELECT %s_%u FROM %s) COLLATE %s", i ? ", " : "", position, i + 1,
                         progress_table(q), quoted(q, q->key.columns[i].collation, '`'));
    (void)buf_append_str(&b, "), 0.001)");
    return kept(q, &b);
}

/* Returns an assignment that sets a position to the key of a row, or to NULL if there is no such row. */
static const char *position_set(struct stepwise_sql *q, const char *position, const char *condition,
                                const char *direction, uint64_t skipped)
{
    return formatted(
        q, "(%s) = (SELECT %s FROM %s AS %s %s WHERE %s ORDER BY %s LIMIT 1 OFFSET %llu)",
        position_columns(q, position), key_columns(q, false, ""), table_name(q, '"'), alias(q),
        index_choice(q), condition, key_columns(q, true, direction), (unsigned long long)skipped);
}

/* While this stays equal, a position means the same. It is evaluated for the row of the progress table. */
static const char *layout(struct stepwise_sql *q)
{
    const char *numbering = formatted(q, " || rootpage || ' ' || %s.rowid", progress_table(q));

    return formatted(
        q, "(SELECT sql%s FROM sqlite_schema WHERE type = 'table' AND name = %s COLLATE NOCASE)",
        q->key.may_be_renumbered ? numbering : "", table_name(q, '\''));
}

static const char *validity_check(struct stepwise_sql *q)
{
    return formatted(q, "UPDATE %s SET is_valid = statement IS %s AND layout IS %s",
                     progress_table(q), quoted(q, q->statement->whole, '\''), layout(q));
}

static const char *clause(struct stepwise_sql *q, const char *lead, struct slice text)
{
    return text.len > 0 ? formatted(q, "%s%s", lead, plain(q, text)) : "";
}

static const char *users_condition(struct stepwise_sql *q)
{
    return q->statement->condition.len > 0 ? plain(q, q->statement->condition) : "1";
}

static const char *statement_of_range(struct stepwise_sql *q)
{
    const struct stepwise_statement *s = q->statement;

    return formatted(q, "%s %s%s%s WHERE %s AND %s AND (%s)", plain(q, s->head), index_choice(q),
                     clause(q, " SET ", s->assignments), clause(q, " FROM ", s->sources),
                     key_limit(q, ">=", "next"), key_limit(q, "<=", "high"), users_condition(q));
}

/* ---- the requests ---------------------------------------------------------------------------- */

int stepwise_sql_describe(struct stepwise_sql *q)
{
    body_begin(q);
    const char *name = table_name(q, '\'');
    body_add(q, formatted(q, "SELECT type, wr FROM pragma_table_list(%s)", name));
    body_add(q, formatted(q, "SELECT name, pk FROM pragma_table_xinfo(%s)", name));
    body_add(q, formatted(q,
                          "SELECT i.name, c.name, c.coll FROM pragma_index_list(%s) AS i,"
                          " pragma_index_xinfo(i.name) AS c WHERE i.origin = 'pk' AND c.key"
                          " ORDER BY c.seqno",
                          name));
    body_add(q, formatted(q, "SELECT count(*) FROM %s", table_name(q, '"')));
    body_add(q, formatted(q, "SELECT statement, changed, examined FROM %s", progress_table(q)));
    return body_end(q);
}

/* A row of unknown values takes the place of the table. The assigned values are part of the condition, where
 * SQLite refuses aggregate and window functions: those would begin anew in each step. */
int stepwise_sql_explain(struct stepwise_sql *q, const struct json_value *columns)
{
    const struct stepwise_statement *s = q->statement;
    struct buf row = new_text();

    body_begin(q);
    for (const struct json_value *c = json_first(columns); c && c->child; c = c->next)
        (void)buf_printf(&row, "random() AS %s, ", quoted(q, c->child->text, '"'));
    (void)buf_append_str(&row, "random() AS rowid, random() AS oid, random() AS _rowid_");
    body_add(q, formatted(
                    q, "EXPLAIN SELECT 1 FROM (SELECT %s) AS %s%s WHERE random() IN (0%s) AND (%s)",
                    kept(q, &row), alias(q), clause(q, ", ", s->sources),
                    plain(q, buf_slice(&s->values)), users_condition(q)));
    body_add(q,
             formatted(q, "SELECT rootpage FROM sqlite_schema WHERE tbl_name = %s COLLATE NOCASE",
                       table_name(q, '\'')));
    return body_end(q);
}

/* The user's statement runs for no row, so that one with an error leaves no progress table. */
int stepwise_sql_begin(struct stepwise_sql *q, bool replaces)
{
    body_begin(q);
    const char *progress = progress_table(q);
    if (replaces) {
        body_add(q, formatted(q, "UPDATE %s SET is_valid = examined = 0", progress));
        body_add(q, formatted(q, "DROP TABLE %s", progress));
    }
    body_add(q,
             formatted(q,
                       "CREATE TABLE %s(statement, layout, is_valid CONSTRAINT " STEPWISE_VALIDITY
                       " CHECK (is_valid), changed, examined, %s, %s, %s)",
                       progress, position_columns(q, "next"), position_columns(q, "high"),
                       position_columns(q, "last")));
    body_add(q,
             formatted(q,
                       "INSERT INTO %s(rowid, statement, changed, examined) VALUES(" PROGRESS_ROWID
                       ", %s, 0, 0)",
                       progress, quoted(q, q->statement->whole, '\'')));
    body_add(q, statement_of_range(q));
    body_add(q, formatted(q, "UPDATE %s SET layout = %s, %s, %s", progress, layout(q),
                          position_set(q, "next", "1", "", 0),
                          position_set(q, "last", "1", " DESC", 0)));
    return body_end(q);
}

int stepwise_sql_step(struct stepwise_sql *q, uint64_t rows)
{
    body_begin(q);
    const char *progress = progress_table(q), *to_last = key_limit(q, "<=", "last");
    const char *from_next = formatted(q, "%s AND %s", key_limit(q, ">=", "next"), to_last);
    const char *after_high = formatted(q, "%s AND %s", key_limit(q, ">", "high"), to_last);

    body_add(q, formatted(q, "%s, %s", validity_check(q),
                          position_set(q, "high", from_next, "", rows - 1)));
    body_add(q, formatted(q, "UPDATE %s SET (%s) = (%s) WHERE high_1 IS NULL", progress,
                          position_columns(q, "high"), position_columns(q, "last")));
    body_add(q, statement_of_range(q));
    body_add(q, formatted(q,
                          "UPDATE %s SET changed = changed + changes(), examined = examined + %llu,"
                          " %s RETURNING next_1 IS NULL, changed, examined",
                          progress, (unsigned long long)rows,
                          position_set(q, "next", after_high, "", 0)));
    return body_end(q);
}

/* The table may by now be that of a later run. */
int stepwise_sql_end(struct stepwise_sql *q)
{
    body_begin(q);
    body_add(q, formatted(q, "UPDATE %s SET is_valid = next_1 IS NULL", progress_table(q)));
    body_add(q, formatted(q, "DROP TABLE %s", progress_table(q)));
    return body_end(q);
}
