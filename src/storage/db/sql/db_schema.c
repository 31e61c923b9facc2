/* db_schema.c — lists the objects of a schema, and describes the columns and the key of a table. */
#include "db_schema_int.h"

#include <stdarg.h>
#include <stdlib.h>

enum { PREPARED_MAX = 256 };

/* ---- texts and statements -------------------------------------------------------------------- */

const char *db_schema_keep(struct db_schema *s, sqlite3_str *text)
{
    const char *kept = sqlite3_str_errcode(text) != SQLITE_OK
                           ? NULL
                           : arena_dup(&s->arena, text_or(sqlite3_str_value(text), ""),
                                       (size_t)sqlite3_str_length(text));

    sqlite3_free(sqlite3_str_finish(text));
    return kept;
}

const char *db_schema_printf(struct db_schema *s, const char *format, ...)
{
    sqlite3_str *text = sqlite3_str_new(s->conn);
    va_list arguments;

    va_start(arguments, format);
    sqlite3_str_vappendf(text, format, arguments);
    va_end(arguments);
    return db_schema_keep(s, text);
}

sqlite3_stmt *db_schema_prepare(const struct db_schema *s, const char *format, ...)
{
    sqlite3_stmt *stmt = NULL;
    va_list arguments;

    va_start(arguments, format);
    char *sql = sqlite3_vmprintf(format, arguments);
    va_end(arguments);
    if (sql)
        (void)sqlite3_prepare_v2(s->conn, sql, -1, &stmt, NULL);
    sqlite3_free(sql);
    return stmt;
}

void db_value_bind(sqlite3_stmt *stmt, int number, const struct db_value *v)
{
    if (v->type == DB_INTEGER)
        (void)sqlite3_bind_int64(stmt, number, v->integer);
    else if (v->type == DB_REAL)
        (void)sqlite3_bind_double(stmt, number, v->real);
    else if (v->type == DB_TEXT)
        (void)sqlite3_bind_text64(stmt, number, v->bytes.len ? (const char *)v->bytes.data : "",
                                  v->bytes.len, SQLITE_STATIC, SQLITE_UTF8);
    else if (v->type == DB_BLOB)
        (void)sqlite3_bind_blob64(stmt, number, v->bytes.len ? (const char *)v->bytes.data : "",
                                  v->bytes.len, SQLITE_STATIC);
    else
        (void)sqlite3_bind_null(stmt, number);
}

sqlite3_stmt *db_schema_query(struct db_schema *s, struct db_query_text *q,
                              const struct db_value *values, uint32_t count)
{
    if (!q->stmt) {
        uint8_t *listed = buf_reserve(&s->prepared, sizeof(struct db_query_text *));
        if (!listed)
            (void)db_context_failed(ERR_NOMEM);
        else
            (void)sqlite3_prepare_v3(s->conn, q->sql, -1, SQLITE_PREPARE_PERSISTENT, &q->stmt,
                                     NULL);
        if (!q->stmt)
            return NULL;
        (void)buf_append(&s->prepared, &q, sizeof(struct db_query_text *));
    }
    for (uint32_t i = 0; i < count; i++)
        db_value_bind(q->stmt, (int)i + 1, &values[i]);
    return q->stmt;
}

static void statements_finalize(struct db_schema *s)
{
    struct db_query_text *q;

    for (size_t at = 0; at < buf_len(&s->prepared); at += sizeof(struct db_query_text *)) {
        memcpy(&q, buf_slice(&s->prepared).data + at, sizeof(struct db_query_text *));
        (void)sqlite3_finalize(q->stmt);
        q->stmt = NULL;
    }
    buf_reset(&s->prepared, 0);
}

void db_schema_trim(struct db_schema *s)
{
    if (s->prepared.failed || buf_len(&s->prepared) > PREPARED_MAX * sizeof(void *))
        statements_finalize(s);
}

int db_statement_finish(sqlite3_stmt *stmt, bool had_memory)
{
    const int rc = stmt ? sqlite3_finalize(stmt) : SQLITE_ERROR;

    if (rc != SQLITE_OK)
        return db_machine_code(rc);
    return had_memory ? 0 : ERR_NOMEM;
}

static const char *text_keep(struct db_schema *s, sqlite3_stmt *stmt, int column)
{
    const char *text = db_column_text(stmt, column);

    return arena_dup(&s->arena, text, strlen(text));
}

void *db_schema_keep_array(struct db_schema *s, struct buf *array)
{
    void *kept = array->failed ? NULL : arena_alloc(&s->arena, buf_len(array) + 1);

    if (kept && buf_len(array) > 0)
        memcpy(kept, buf_slice(array).data, buf_len(array));
    buf_fini(array);
    return kept;
}

/* ---- objects --------------------------------------------------------------------------------- */

static int object_compare(const void *a, const void *b)
{
    const struct db_object *x = *(struct db_object *const *)a, *y = *(struct db_object *const *)b;
    const int order = sqlite3_stricmp(x->name, y->name);

    return order ? order : strcmp(x->type, y->type);
}

static int objects_read(struct db_schema *s)
{
    enum { TYPE, NAME, TABLE, SQL, ROOT };
    sqlite3_stmt *stmt = db_schema_prepare(
        s,
        "SELECT lower(type), name, tbl_name, sql, rootpage FROM main.sqlite_schema ORDER BY rowid");
    bool has_memory = true;
    struct buf objects;

    buf_init(&objects, INT32_MAX);
    while (has_memory && stmt && sqlite3_step(stmt) == SQLITE_ROW) {
        struct db_object o = {.type = text_keep(s, stmt, TYPE),
                              .name = text_keep(s, stmt, NAME),
                              .table = text_keep(s, stmt, TABLE),
                              .sql = text_keep(s, stmt, SQL),
                              .root = (uint32_t)sqlite3_column_int64(stmt, ROOT)};
        has_memory = o.type && o.name && o.table && o.sql && !buf_append(&objects, &o, sizeof(o));
    }
    s->count = (uint32_t)(buf_len(&objects) / sizeof(*s->objects));
    s->objects = db_schema_keep_array(s, &objects);
    s->by_name = arena_alloc(&s->arena, (s->count + 1) * sizeof(struct db_object *));
    return db_statement_finish(stmt, has_memory && s->objects && s->by_name);
}

int db_schema_read(struct db_schema *s, sqlite3 *conn)
{
    ASSERT(!s->conn);
    s->conn = conn;
    /* SQLite has the same schema in memory, and that is limited. */
    arena_init(&s->arena, SIZE_MAX / 2);
    buf_init(&s->prepared, INT32_MAX);
    const int rc = objects_read(s);
    if (rc) {
        db_schema_fini(s);
        return rc;
    }
    for (uint32_t i = 0; i < s->count; i++)
        s->by_name[i] = &s->objects[i];
    qsort(s->by_name, s->count, sizeof(struct db_object *), object_compare);
    return 0;
}

void db_schema_fini(struct db_schema *s)
{
    statements_finalize(s);
    buf_fini(&s->prepared);
    arena_fini(&s->arena);
    *s = (struct db_schema){.conn = NULL};
}

struct db_object *db_schema_find(const struct db_schema *s, const char *type, const char *name)
{
    const struct db_object *wanted = &(struct db_object){.type = type, .name = name};

    ASSERT(s->conn);
    struct db_object **found =
        bsearch(&wanted, s->by_name, s->count, sizeof(struct db_object *), object_compare);
    return found ? *found : NULL;
}

struct db_object *db_schema_owner(const struct db_schema *s, const char *table)
{
    const char *suffix = strrchr(table, '_');
    char *name = suffix ? sqlite3_mprintf("%.*s", (int)(suffix - table), table) : NULL;
    struct db_object *owner = name ? db_schema_find(s, "table", name) : NULL;

    sqlite3_free(name);
    return owner && db_shadow_of(owner->sql, suffix + 1) == DB_SHADOW_YES ? owner : NULL;
}

/* ---- changes --------------------------------------------------------------------------------- */

static bool is_table(const struct db_object *o)
{
    return strcmp(o->type, "table") == 0;
}

/* Like db_schema_former, but it does not consider the table of an index or a trigger. */
static struct db_object *former_of(const struct db_schema *before, const struct db_object *o)
{
    struct db_object *old = db_schema_find(before, o->type, o->name);

    if (!old || strcmp(old->sql, o->sql) == 0)
        return old;
    return db_object_has_rows(old) && db_object_has_rows(o) && !o->is_rewritten ? old : NULL;
}

struct db_object *db_schema_former(const struct db_schema *before, const struct db_schema *after,
                                   const struct db_object *o)
{
    const struct db_object *owner = db_schema_find(after, "table", o->table);

    if (!owner)
        owner = db_schema_find(after, "view", o->table);
    return owner && !former_of(before, owner) ? NULL : former_of(before, o);
}

bool db_schema_columns_differ(const struct db_schema *before, const struct db_schema *after,
                              const struct db_object *table)
{
    enum { TYPE = 2, DEFAULT = 4 };
    const struct db_object *former = db_schema_find(before, table->type, table->name);

    if (!former || !db_object_has_rows(former) || strcmp(former->sql, table->sql) == 0)
        return false;
    sqlite3_stmt *old = db_schema_prepare(before, "PRAGMA main.table_xinfo(%Q)", table->name);
    sqlite3_stmt *now = db_schema_prepare(after, "PRAGMA main.table_xinfo(%Q)", table->name);
    bool differs = !old || !now;
    while (!differs && sqlite3_step(old) == SQLITE_ROW)
        differs = sqlite3_step(now) != SQLITE_ROW ||
                  strcmp(db_column_text(old, TYPE), db_column_text(now, TYPE)) != 0 ||
                  strcmp(db_column_text(old, DEFAULT), db_column_text(now, DEFAULT)) != 0;
    (void)sqlite3_finalize(old);
    (void)sqlite3_finalize(now);
    return differs;
}

void db_schema_changes(const struct db_schema *before, const struct db_schema *after,
                       enum db_changes part,
                       void (*visit)(void *ctx, struct db_object *old, struct db_object *now),
                       void *ctx)
{
    for (uint32_t i = before->count; part == DB_CHANGES_FIRST && i-- > 0;) {
        struct db_object *old = &before->objects[i];
        const struct db_object *now = db_schema_find(after, old->type, old->name);
        if (old->sql[0] && (!now || !db_schema_former(before, after, now)))
            visit(ctx, old, NULL);
    }
    for (struct db_object *now = after->objects; now < after->objects + after->count; now++) {
        if (!now->sql[0] || is_table(now) != (part == DB_CHANGES_FIRST))
            continue;
        struct db_object *old = db_schema_former(before, after, now);
        if (!old || strcmp(old->sql, now->sql) != 0)
            visit(ctx, old, now);
    }
}

char *db_schema_change_text(const struct db_object *old, const struct db_object *now)
{
    const char *type = "TABLE";

    if (old && now)
        return sqlite3_mprintf("ALTER TABLE \"%w\" -- it is now: %.*s", now->name,
                               WIRE_COMMAND_TEXT_MAX, now->sql);
    if (now)
        return sqlite3_mprintf("%.*s", WIRE_COMMAND_TEXT_MAX, now->sql);
    if (strcmp(old->type, "index") == 0)
        type = "INDEX";
    else if (strcmp(old->type, "view") == 0)
        type = "VIEW";
    else if (strcmp(old->type, "trigger") == 0)
        type = "TRIGGER";
    return sqlite3_mprintf("DROP %s \"%w\"", type, old->name);
}

/* ---- tables ---------------------------------------------------------------------------------- */

static int column_compare(const void *a, const void *b)
{
    return strcmp(((const struct db_column *)a)->name, ((const struct db_column *)b)->name);
}

/* Sets t->columns, and t->rowid as if the table had one. */
static int columns_read(struct db_schema *s, struct db_table *t)
{
    enum { NUMBER = 0, NAME = 1, HIDDEN = 6 };
    enum { HIDDEN_VIRTUAL = 2, HIDDEN_STORED = 3, ROWID_NAMES = 3 };
    const char *rowids[ROWID_NAMES] = {"rowid", "_rowid_", "oid"};
    sqlite3_stmt *stmt = db_schema_prepare(s, "PRAGMA main.table_xinfo(%Q)", t->name);
    bool has_memory = true;
    struct buf columns;

    buf_init(&columns, INT32_MAX);
    while (has_memory && stmt && sqlite3_step(stmt) == SQLITE_ROW) {
        const int hidden = sqlite3_column_int(stmt, HIDDEN);
        const struct db_column c = {.name = text_keep(s, stmt, NAME),
                                    .number = sqlite3_column_int(stmt, NUMBER),
                                    .is_generated = hidden == HIDDEN_STORED};
        has_memory = c.name != NULL;
        for (size_t i = 0; i < ROWID_NAMES; i++)
            if (sqlite3_stricmp(rowids[i], c.name) == 0)
                rowids[i] = NULL;
        if (hidden != HIDDEN_VIRTUAL)
            (void)buf_append(&columns, &c, sizeof(c));
    }
    for (size_t i = 0; !t->rowid && i < ROWID_NAMES; i++)
        t->rowid = rowids[i];
    t->column_count = (uint32_t)(buf_len(&columns) / sizeof(*t->columns));
    t->columns = db_schema_keep_array(s, &columns);
    const int rc = db_statement_finish(stmt, has_memory && t->columns);
    if (rc == 0)
        qsort(t->columns, t->column_count, sizeof(*t->columns), column_compare);
    return rc;
}

/* Sets the fields for the key. This PRAGMA has rows for a table only if it is WITHOUT ROWID. */
static int key_read(struct db_schema *s, struct db_table *t)
{
    enum { NUMBER = 1, NAME = 2, COLLATION = 4, IS_KEY = 5 };
    sqlite3_stmt *stmt = db_schema_prepare(s, "PRAGMA main.index_xinfo(%Q)", t->name);
    sqlite3_str *has_key = sqlite3_str_new(s->conn);
    struct buf columns, fields;

    buf_init(&columns, INT32_MAX);
    buf_init(&fields, INT32_MAX);
    while (stmt && sqlite3_step(stmt) == SQLITE_ROW && sqlite3_column_int(stmt, IS_KEY)) {
        const int number = sqlite3_column_int(stmt, NUMBER);
        sqlite3_str_appendf(has_key, "%s\"%w\" COLLATE \"%w\" = ?", t->key_count ? " AND " : "",
                            db_column_text(stmt, NAME), db_column_text(stmt, COLLATION));
        (void)buf_append(&columns, &number, sizeof(number));
        (void)buf_append(&fields, &t->key_count, sizeof(t->key_count));
        t->key_count++;
    }
    t->has_rowid = t->key_count == 0;
    if (t->has_rowid) {
        t->key_count = 1;
        sqlite3_str_appendf(has_key, "%s = ?", text_or(t->rowid, "")); /* or a syntax error */
    } else {
        t->rowid = NULL;
    }
    t->has_key = db_schema_keep(s, has_key);
    t->key_columns = db_schema_keep_array(s, &columns);
    t->key_fields = db_schema_keep_array(s, &fields);
    return db_statement_finish(stmt, t->has_key && t->key_columns && t->key_fields);
}

/* Without rowid, SQLite would take the columns from a covering index despite NOT INDEXED. */
static int from_read(struct db_schema *s, struct db_table *t)
{
    enum { NAME = 1, ORIGIN = 3 };

    t->from = db_schema_printf(s, "main.\"%w\" NOT INDEXED", t->name);
    if (t->has_rowid)
        return t->from ? 0 : ERR_NOMEM;
    sqlite3_stmt *stmt = db_schema_prepare(s, "PRAGMA main.index_list(%Q)", t->name);
    while (stmt && sqlite3_step(stmt) == SQLITE_ROW)
        if (strcmp(db_column_text(stmt, ORIGIN), "pk") == 0)
            t->from = db_schema_printf(s, "main.\"%w\" INDEXED BY \"%w\"", t->name,
                                       db_column_text(stmt, NAME));
    return db_statement_finish(stmt, t->from != NULL);
}

static int queries_make(struct db_schema *s, struct db_table *t)
{
    sqlite3_str *rows = sqlite3_str_new(s->conn);

    sqlite3_str_appendall(rows, "SELECT ");
    for (uint32_t i = 0; i < t->column_count; i++)
        sqlite3_str_appendf(rows, "\"%w\",", t->columns[i].name);
    sqlite3_str_appendf(rows, "%s FROM %s", text_or(t->rowid, "0"), t->from);
    t->rows_sql = db_schema_keep(s, rows);
    t->row.sql = t->rows_sql ? db_schema_printf(s, "%s WHERE %s", t->rows_sql, t->has_key) : NULL;
    return t->row.sql ? 0 : ERR_NOMEM;
}

int db_schema_table(struct db_schema *s, struct db_object *o, struct db_table **out)
{
    struct db_table t = {.name = o->name};

    ASSERT(db_object_has_rows(o));
    *out = o->description;
    if (*out)
        return 0;
    int rc = columns_read(s, &t);
    rc = rc ? rc : key_read(s, &t);
    rc = rc ? rc : from_read(s, &t);
    rc = rc ? rc : queries_make(s, &t);
    if (rc)
        return rc;
    *out = o->description = arena_alloc(&s->arena, sizeof(t));
    if (!*out)
        return ERR_NOMEM;
    **out = t;
    return 0;
}
