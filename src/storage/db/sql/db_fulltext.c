/* db_fulltext.c — refuses schemas in which full-text tables could depend on each other.
 *
 * A full-text table keeps the prepared statements that read its content, and a statement keeps each
 * virtual table that it reads. SQLite never frees a cycle of such references, and makes a new one
 * whenever it has read the schema again. So the rule is: a full-text table whose content comes from
 * a full-text table is not itself read as content.
 *
 * The check follows names through the SQL of the schema, and prepares nothing. A view need not be
 * valid yet, and SQLite's authorizer does not report a table that only a USING clause reads.
 * Source: https://sqlite.org/fts5.html#external_content_tables, https://sqlite.org/fts3.html */
#include "db_int.h"
#include <rq/util/text.h>
#include <stdlib.h>

struct object { /* a view or a full-text table */
    char *name, *sql;
    bool is_view;
    bool reached;        /* by the current search */
    struct object *next; /* in check.pending */
};
struct check {
    struct object *objects; /* sorted by name */
    size_t count;
    struct object *pending; /* their references were not followed yet */
};

/* Marks the objects with this name as reached, and queues the views among them for search().
 * name: transferred; may be NULL. */
static void reach(struct check *c, char *name)
{
    size_t at = 0;

    for (size_t end = name ? c->count : 0; at < end;) {
        const size_t middle = at + (end - at) / 2;
        if (sqlite3_stricmp(c->objects[middle].name, name) < 0)
            at = middle + 1;
        else
            end = middle;
    }
    /* A loaded schema can have a name twice. */
    for (; name && at < c->count && sqlite3_stricmp(c->objects[at].name, name) == 0; at++) {
        struct object *o = &c->objects[at];
        if (o->is_view && !o->reached) {
            o->next = c->pending;
            c->pending = o;
        }
        o->reached = true;
    }
    sqlite3_free(name);
}

/* ---- the tables that a view reads ------------------------------------------------------------ */

static bool ends_from_clause(struct sql_token t)
{
    return text_is_one_of(t.text, "SELECT WHERE GROUP ORDER LIMIT");
}

/* Reaches each name that stands where the grammar allows a table
 * (https://sqlite.org/syntax/table-or-subquery.html), so a column may have any name. */
static void view_follow(struct check *c, const char *sql)
{
    enum { DEPTH_MAX = 64 }; /* deeper parentheses all count as part of a FROM clause */
    bool in_from[DEPTH_MAX + 1] = {false};
    bool is_table = false, was_table = false; /* the next token; the one before it */
    size_t depth = 0;
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, slice_str(sql));
    for (struct sql_token t = sql_tokens_next(&tokens); t.kind != SQL_TOKEN_END;
         t = sql_tokens_next(&tokens)) {
        if (sql_token_is(t, "DISTINCT") && sql_tokens_take(&tokens, "FROM"))
            continue; /* the operator IS DISTINCT FROM */
        const bool opens = sql_token_is(t, "(");
        const bool follows_schema = was_table && sql_token_is(t, ".");
        if (is_table)
            reach(c, db_name_of(t));
        if (opens)
            depth++;
        else if (depth > 0 && sql_token_is(t, ")"))
            depth--;
        bool *from = &in_from[depth < DEPTH_MAX ? depth : DEPTH_MAX];
        if (depth >= DEPTH_MAX || sql_token_is(t, "FROM"))
            *from = true;
        else if (opens) /* parentheses in the place of a table can contain a list of tables */
            *from = is_table;
        else if (ends_from_clause(t))
            *from = false;
        was_table = is_table;
        is_table = sql_token_is(t, "FROM") || sql_token_is(t, "JOIN") || follows_schema ||
                   (*from && (opens || sql_token_is(t, ",")));
        if (sql_token_is(t, "IN")) { /* a table, or a list of values */
            struct sql_tokens after = tokens;
            is_table = !sql_tokens_take(&after, "(");
        }
    }
}

/* ---- the content of a full-text table -------------------------------------------------------- */

/* Returns the table that an argument of the module names as content, or NULL. FTS5 accepts any
 * prefix of the word "content" and spaces around "="; FTS4 takes the rest as it is. */
static char *content_of(struct slice argument, bool fts5)
{
    struct slice value = argument;
    const struct slice before = text_cut(&value, '='), key = slice_trim(before);
    struct sql_tokens t;

    if (before.len == argument.len ||
        sqlite3_strnicmp((const char *)key.data, "content", (int)key.len) != 0)
        return NULL;
    if (fts5)
        value = slice_trim(value);
    sql_tokens_init(&t, value);
    const bool is_quoted = value.len > 0 && strchr("'\"`[", value.data[0]);
    if (is_quoted)
        return db_name_of(sql_tokens_next(&t));
    return sqlite3_mprintf("%.*s", (int)value.len, (const char *)value.data);
}

static void content_follow(struct check *c, const struct object *table)
{
    struct sql_tokens t;
    const bool fts5 = sql_token_is(db_module_take(&t, table->sql), "fts5");

    reach(c, sqlite3_mprintf("%s_content", table->name)); /* a load can replace it */
    for (bool more = sql_tokens_take(&t, "("); more; more = sql_tokens_take(&t, ","))
        reach(c, content_of(sql_tokens_argument(&t), fts5));
}

/* ---- the check ------------------------------------------------------------------------------- */

/* Starts at the full-text tables that are marked as reached, and marks what their content reads
 * instead. Returns a full-text table among that, or NULL. */
static const struct object *search(struct check *c)
{
    for (size_t i = 0; i < c->count; i++) {
        struct object *o = &c->objects[i];
        if (o->reached && !o->is_view) {
            o->next = c->pending;
            c->pending = o;
        }
        o->reached = false;
    }
    while (c->pending) {
        const struct object *o = c->pending;
        c->pending = o->next;
        if (o->is_view)
            view_follow(c, o->sql);
        else
            content_follow(c, o);
    }
    for (size_t i = 0; i < c->count; i++)
        if (c->objects[i].reached && !c->objects[i].is_view)
            return &c->objects[i];
    return NULL;
}

/* After a failed allocation the context has the error. */
static void object_add(struct check *c, const char *name, const char *sql)
{
    struct sql_tokens t;
    const struct sql_token module = db_module_take(&t, sql);
    const bool is_view = sql_tokens_take(&t, "CREATE VIEW");

    if (!name || !(is_view || text_is_one_of(module.text, "fts3 fts4 fts5")))
        return;
    const bool is_full = (c->count & (c->count - 1)) == 0; /* the capacity is a power of two */
    struct object *all = c->objects;
    if (is_full) {
        const size_t capacity = c->count ? 2 * c->count : 1;
        all = sqlite3_realloc64(all, capacity * sizeof(*all));
    }
    if (!all)
        return;
    c->objects = all;
    all[c->count++] = (struct object){.name = sqlite3_mprintf("%s", name),
                                      .sql = sqlite3_mprintf("%s", sql),
                                      .is_view = is_view,
                                      .reached = true};
}

/* The pattern skips ordinary tables, triggers and indexes. */
static int objects_read(struct check *c, sqlite3 *conn, const char *schema)
{
    char sql[128];
    sqlite3_stmt *s = NULL;

    (void)snprintf(sql, sizeof(sql),
                   "SELECT name, sql FROM %s.sqlite_schema WHERE sql NOT GLOB 'CREATE [TIU]*'",
                   schema);
    int rc = sqlite3_prepare_v2(conn, sql, -1, &s, NULL);
    while (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        object_add(c, (const char *)sqlite3_column_text(s, 0),
                   (const char *)sqlite3_column_text(s, 1));
    rc = rc == SQLITE_OK ? sqlite3_finalize(s) : rc;
    return rc == SQLITE_OK ? db_exec_context()->machine_rc : db_machine_code(rc);
}

static int by_name(const void *a, const void *b)
{
    return sqlite3_stricmp(((const struct object *)a)->name, ((const struct object *)b)->name);
}

int db_fulltext_check(sqlite3 *conn, const char *schema, struct err_text *why)
{
    static const char refusal[] =
        "not supported: the content of a full-text table comes from a full-text table whose own "
        "content comes from a full-text table; give them the same content";
    struct check c = {.count = 0};
    const struct object *source = NULL;

    int rc = objects_read(&c, conn, schema);
    if (rc == 0 && c.count > 0) {
        qsort(c.objects, c.count, sizeof(*c.objects), by_name);
        (void)search(&c);    /* marks the full-text tables that are read as content */
        source = search(&c); /* one that their own content reads */
        rc = db_exec_context()->machine_rc;
    }
    if (rc) {
        (void)err_set(why, rc, "%s", db_context_error_text(rc));
    } else if (source) {
        db_exec_context()->sql_error = refusal;
        rc = err_set(why, ERR_SQL, "%s (the chain ends at %.100s)", refusal, source->name);
    }
    for (size_t i = 0; i < c.count; i++) {
        sqlite3_free(c.objects[i].name);
        sqlite3_free(c.objects[i].sql);
    }
    sqlite3_free(c.objects);
    return rc;
}
