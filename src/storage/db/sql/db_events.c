/* db_events.c — encodes changes of rows and of the schema as JSON
 * (reference/changes.md, "Groups and events"), within the size limit of an entry. */
#include "db_capture_int.h"
#include <rq/json/fields.h>
#include <rq/util/utf8.h>

enum {
    EVENTS_BYTES_MAX = 32 * 1024 * 1024, /* of one entry */
    /* So many GAP events name their table, and one more stands for all others. */
    NAMED_GAPS_MAX = 256,
    GAP_NAME_BYTES_MAX = 256,
    GAP_BYTES_MAX = 256 + 6 * GAP_NAME_BYTES_MAX,
    KEEP_BYTES = 256 * 1024, /* memory that an emptied buffer keeps */
};

struct gap {
    uint64_t table_hash; /* 0: all tables */
    size_t end;          /* of its event in the text */
};

void db_events_init(struct db_events *e, const struct db_capture_sink *sink)
{
    *e = (struct db_events){.sink = sink};
    buf_init(&e->text, EVENTS_BYTES_MAX + (NAMED_GAPS_MAX + 1) * GAP_BYTES_MAX);
    buf_init(&e->gaps, (NAMED_GAPS_MAX + 1) * sizeof(struct gap));
}

void db_events_fini(struct db_events *e)
{
    buf_fini(&e->text);
    buf_fini(&e->gaps);
}

/* ---- gaps and the size limit ----------------------------------------------------------------- */

static size_t gap_count(const struct db_events *e)
{
    return buf_len(&e->gaps) / sizeof(struct gap);
}

static struct gap gap_at(const struct db_events *e, size_t i)
{
    struct gap g;

    memcpy(&g, buf_slice(&e->gaps).data + i * sizeof(g), sizeof(g));
    return g;
}

void db_events_truncate(struct db_events *e, size_t len)
{
    size_t kept = gap_count(e);

    e->no_memory = len > 0 && (e->no_memory || e->text.failed == ERR_NOMEM);
    if (len == 0)
        buf_reset(&e->text, KEEP_BYTES);
    else if (len <= buf_len(&e->text))
        buf_truncate(&e->text, len);
    if (len < e->full_len)
        e->full_len = 0;
    while (kept > 0 && gap_at(e, kept - 1).end > len)
        kept--;
    buf_truncate(&e->gaps, kept * sizeof(struct gap));
}

static void event_begin(struct db_events *e, struct json_writer *w, const char *op,
                        const char *table)
{
    json_writer_init(w, &e->text, false, 0);
    json_object_begin(w);
    json_put_text(w, "op", op);
    if (table)
        json_put_text(w, "table", table);
}

static void event_end(struct db_events *e, struct json_writer *w)
{
    json_object_end(w);
    (void)buf_append_byte(&e->text, ',');
}

void db_events_gap(struct db_events *e, const char *table, const char *reason)
{
    struct json_writer w;
    char error[128];

    if (gap_count(e) >= NAMED_GAPS_MAX || (table && strlen(table) > GAP_NAME_BYTES_MAX))
        table = NULL;
    struct gap g = {.table_hash = table ? prng_hash(0, table, strlen(table)) | 1 : 0};
    for (size_t i = 0; i < gap_count(e); i++)
        if (gap_at(e, i).table_hash == g.table_hash || gap_at(e, i).table_hash == 0)
            return;
    (void)snprintf(error, sizeof(error), "further changes of this entry are missing: %s", reason);
    event_begin(e, &w, "GAP", table);
    json_put_text(&w, "error", error);
    event_end(e, &w);
    g.end = buf_len(&e->text);
    e->no_memory |= buf_append(&e->gaps, &g, sizeof(g)) != 0;
}

bool db_events_have_room(struct db_events *e, const char *table)
{
    if (e->full_len)
        db_events_gap(e, table, "they are larger than 32 MiB");
    return e->full_len == 0;
}

/* Replaces the last event, which begins at `start`, by a GAP if it does not fit. */
static bool event_limit(struct db_events *e, size_t start, const char *table)
{
    if (!e->text.failed && buf_len(&e->text) <= EVENTS_BYTES_MAX)
        return true;
    const bool no_memory = e->text.failed == ERR_NOMEM;
    db_events_truncate(e, start);
    e->no_memory |= no_memory;
    e->full_len = start + 1; /* within the GAP, so that its rollback gives room again */
    return db_events_have_room(e, table);
}

/* ---- which tables have events ---------------------------------------------------------------- */

/* This is SQLite's rule (https://sqlite.org/vtab.html#the_xshadowname_method). PRAGMA table_list
 * would tell the same, but it first compiles all views and connects all virtual tables, which a
 * hook must not do. */
enum db_shadow db_shadow_of(const char *create, const char *suffix)
{
    static const struct {
        const char *modules, *suffixes;
    } all[] = {{"fts5", "config content data docsize idx"},
               {"fts3 fts4", "content docsize segdir segments stat"},
               {"rtree rtree_i32 geopoly", "node parent rowid"},
               {"fts5vocab fts4aux fts3tokenize dbstat", ""}};
    struct sql_tokens t;
    const struct slice module = db_module_take(&t, create).text;

    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        if (text_is_one_of(module, all[i].modules))
            return text_is_one_of(slice_str(suffix), all[i].suffixes) ? DB_SHADOW_YES
                                                                      : DB_SHADOW_NO;
    return DB_SHADOW_UNKNOWN;
}

static bool is_shadow(const struct db_schema *s, const char *table)
{
    const char *suffix = strrchr(table, '_');
    char *name = suffix ? sqlite3_mprintf("%.*s", (int)(suffix - table), table) : NULL;
    const struct db_object *owner = name ? db_schema_find(s, "table", name) : NULL;

    sqlite3_free(name);
    return owner && db_shadow_of(owner->sql, suffix + 1) == DB_SHADOW_YES;
}

bool db_events_include(struct db_events *e, const struct db_schema *s, struct db_object *o)
{
    bool is_included = false;

    if (o->capture != DB_CAPTURE_UNKNOWN)
        return o->capture == DB_CAPTURE_YES;
    const bool is_internal = sqlite3_strnicmp(o->table, "sqlite_", 7) == 0 ||
                             (!e->sink->shadow_tables && is_shadow(s, o->table));
    if (db_exec_context()->machine_rc ||
        (!is_internal && e->sink->wanted(e->sink->ctx, o->table, &is_included))) {
        db_events_gap(e, NULL, "the filter of tables has failed");
        return false;
    }
    o->capture = is_included ? DB_CAPTURE_YES : DB_CAPTURE_NO;
    return is_included;
}

/* ---- rows ------------------------------------------------------------------------------------ */

sqlite3_value *db_row_value(const struct db_row *r, uint32_t i)
{
    sqlite3_value *v = NULL;

    ASSERT(i < r->table->column_count);
    if (r->query)
        return sqlite3_column_value(r->query, (int)i);
#if RQ_SQLITE_HAS_PREUPDATE
    if (r->is_old)
        (void)sqlite3_preupdate_old(r->conn, r->table->columns[i].number, &v);
    else
        (void)sqlite3_preupdate_new(r->conn, r->table->columns[i].number, &v);
#endif
    return v;
}

static struct db_value value_of(const struct db_row *r, uint32_t i)
{
    sqlite3_value *value = db_row_value(r, i);
    struct db_value v = {.type = DB_NULL};

    if (value)
        db_value_read(value, &v);
    return v;
}

/* Returns true if rqlite's JSON for the value also stands for another value. */
static bool is_ambiguous(const struct db_value *v)
{
    constexpr double whole_from = 0x1p53; /* no real number has a fraction from here on */

    if (v->type == DB_REAL)
        return v->real <= -whole_from || v->real >= whole_from ||
               v->real == (double)(int64_t)v->real;
    return v->type == DB_BLOB || (v->type == DB_TEXT && v->bytes.len > 0 && !utf8_valid(v->bytes));
}

/* Adds what the JSON of those values lacks. */
static void exact_values_put(struct json_writer *w, const char *key, const struct db_row *r)
{
    json_key_str(w, key);
    json_object_begin(w);
    for (uint32_t i = 0; i < r->table->column_count; i++) {
        const struct db_value v = value_of(r, i);
        if (!is_ambiguous(&v))
            continue;
        json_key_str(w, r->table->columns[i].name);
        json_object_begin(w);
        if (v.type == DB_TEXT) {
            json_put_text(w, "type", "text");
            json_key_str(w, "base64");
            json_base64(w, v.bytes);
        } else {
            json_put_text(w, "type", v.type == DB_BLOB ? "blob" : "real");
        }
        if (v.type == DB_REAL && isinf(v.real))
            json_put_text(w, "value", v.real < 0 ? "-Infinity" : "Infinity");
        json_object_end(w);
    }
    json_object_end(w);
}

static void values_put(struct json_writer *w, const char *key, const char *exact_key,
                       const struct db_row *r)
{
    bool has_ambiguous = false;

    json_key_str(w, key);
    json_object_begin(w);
    for (uint32_t i = 0; i < r->table->column_count; i++) {
        const struct db_value v = value_of(r, i);
        has_ambiguous |= is_ambiguous(&v);
        json_key_str(w, r->table->columns[i].name);
        if (v.type == DB_INTEGER)
            json_i64(w, v.integer);
        else if (v.type == DB_REAL)
            json_real(w, v.real);
        else if (v.type == DB_TEXT)
            json_string(w, v.bytes.data ? v.bytes : slice_str(""));
        else if (v.type == DB_BLOB)
            json_base64(w, v.bytes.data ? v.bytes : slice_str(""));
        else
            json_null(w);
    }
    json_object_end(w);
    if (has_ambiguous)
        exact_values_put(w, exact_key, r);
}

bool db_events_row(struct db_events *e, const struct db_row *before, const struct db_row *after)
{
    const char *table = after->table ? after->table->name : before->table->name;
    const size_t start = buf_len(&e->text);
    const char *op = "UPDATE";
    struct json_writer w;

    if (!db_events_have_room(e, table))
        return false;
    if (!before->table)
        op = "INSERT";
    else if (!after->table)
        op = "DELETE";
    event_begin(e, &w, op, table);
    if (after->table && after->rowid)
        json_put_i64(&w, "new_row_id", after->rowid);
    if (before->table && before->rowid)
        json_put_i64(&w, "old_row_id", before->rowid);
    if (before->table && !e->sink->row_ids_only)
        values_put(&w, "before", "before_exact", before);
    if (after->table && !e->sink->row_ids_only)
        values_put(&w, "after", "after_exact", after);
    event_end(e, &w);
    return event_limit(e, start, table);
}

void db_events_vacuum(struct db_events *e)
{
    const size_t start = buf_len(&e->text);
    struct json_writer w;

    if (!db_events_have_room(e, NULL))
        return;
    event_begin(e, &w, "VACUUM", NULL);
    event_end(e, &w);
    (void)event_limit(e, start, NULL);
}

/* ---- the schema ------------------------------------------------------------------------------ */

struct change {
    struct db_events *events;
    struct db_schema *before, *after;
};

static void all_rows_put(struct db_events *e, struct db_schema *s, struct db_object *o)
{
    const struct db_row none = {.table = NULL};
    struct db_table *t;
    sqlite3_stmt *rows = db_schema_table(s, o, &t) ? NULL : db_schema_prepare(s, "%s", t->rows_sql);

    for (bool has_room = true; has_room && rows && sqlite3_step(rows) == SQLITE_ROW;) {
        const struct db_row row = db_row_of_query(t, rows);
        has_room = db_events_row(e, &none, &row);
    }
    if (!rows || sqlite3_finalize(rows) != SQLITE_OK)
        db_events_gap(e, o->name, DB_GAP_UNREADABLE);
}

static void object_put(void *ctx, struct db_object *old, struct db_object *now)
{
    const struct change *c = ctx;
    struct db_events *e = c->events;
    struct db_object *o = now ? now : old;
    struct json_writer w;

    if (!db_events_include(e, now ? c->after : c->before, o) || !db_events_have_room(e, o->table))
        return;
    const size_t start = buf_len(&e->text);
    event_begin(e, &w, "SCHEMA", o->table);
    json_put_text(&w, "type", o->type);
    json_put_text(&w, "name", o->name);
    if (old)
        json_put_text(&w, "old_sql", old->sql);
    if (now)
        json_put_text(&w, "new_sql", now->sql);
    event_end(e, &w);
    if (event_limit(e, start, o->table) && !old && db_object_has_rows(o))
        all_rows_put(e, c->after, o);
}

void db_events_schema(struct db_events *e, struct db_schema *before, struct db_schema *after,
                      enum db_changes part)
{
    db_schema_changes(before, after, part, object_put, &(struct change){e, before, after});
}
