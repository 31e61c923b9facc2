/* db_capture.c — encodes the rows that the writer changes as JSON (operations.md §3.2).
 *
 *   pre-update hook ─► events ─► the next entry of the log ─► the sink of each node (db_view.c)
 *
 * SQLite reports a row before it is known if the change stays. Events are removed again after:
 *
 *   a rollback of the transaction   SQLite's rollback hook reports it
 *   ROLLBACK TO                     this file has the length of the events at each savepoint
 *   a failed statement              unless its changes stay (OR FAIL): see struct first_row
 */
#include "db_capture_int.h"
#include <rq/db/space.h>
#include <rq/json/fields.h>
#include <rq/util/crc.h>

enum {
    EVENTS_BYTES_MAX = 32 * 1024 * 1024, /* of one entry */
    SPARE_BYTES = 1024,                  /* for a GAP event */
    KEEP_BYTES = 256 * 1024,             /* memory that an emptied buffer keeps */
};

/* The first row that the statement changed, in its former state. SQLite does not report if it has
 * rolled back a failed statement, and changes() omits the rows of triggers. So this row is read
 * again after a failure: if it still differs from its former state, the changes have stayed. */
struct first_row {
    const struct db_capture_table *table; /* NULL: none yet */
    bool existed;
    uint64_t hash; /* of its values */
    int64_t rowid;
    struct buf key; /* without rowid: sqlite3_value pointers */
};

struct savepoint {
    uint64_t name_hash;
    size_t events_len;
};

struct db_capture {
    struct db *db;
    struct buf events; /* each followed by a comma */
    void *for_copies;  /* never written: keeps room in the memory budget until the entry is made */
    struct buf savepoints; /* struct savepoint, the newest last */
    size_t committed_len;  /* length of `events` at the last commit */
    size_t statement_len;  /* its length before the current statement */
    size_t gap_len;        /* its length after the GAP event; 0: there is no such event */
    bool no_memory;        /* an allocation has failed, so events may be missing */
    bool tables_stale;     /* a rollback may have changed the schema */
    struct db_capture_table *tables;
    struct first_row first_row;
    _Atomic uint64_t free_bytes; /* see db_space_estimate */
};

/* ---- values ---------------------------------------------------------------------------------- */

/* The current row of a query of db_capture_table_select; or else a row of the pre-update hook. */
struct row {
    const struct db_capture_table *table;
    sqlite3_stmt *query;
    bool old; /* the values before the change, not those after it */
};

/* Returns NULL if SQLite is out of memory. */
static sqlite3_value *value_of(struct db_capture *c, struct row r, uint32_t i)
{
    sqlite3_value *v = NULL;

    ASSERT(i < r.table->count);
    if (r.query)
        return sqlite3_column_value(r.query, (int)i);
#if RQ_SQLITE_HAS_PREUPDATE
    if (r.old)
        (void)sqlite3_preupdate_old(c->db->writer.conn, r.table->columns[i].number, &v);
    else
        (void)sqlite3_preupdate_new(c->db->writer.conn, r.table->columns[i].number, &v);
#else
    (void)c;
#endif
    return v;
}

static struct slice bytes_of(sqlite3_value *v, int type)
{
    const void *data = type == SQLITE_TEXT ? sqlite3_value_text(v) : sqlite3_value_blob(v);

    return data ? slice_of(data, (size_t)sqlite3_value_bytes(v)) : slice_str("");
}

static uint64_t row_hash(struct db_capture *c, struct row r)
{
    uint64_t hash = 0;

    for (uint32_t i = 0; i < r.table->count; i++) {
        sqlite3_value *v = value_of(c, r, i);
        int type = v ? sqlite3_value_type(v) : SQLITE_NULL;
        uint64_t part = 0;
        if (type == SQLITE_TEXT || type == SQLITE_BLOB) {
            struct slice s = bytes_of(v, type);
            part = (uint64_t)type << 32 | crc32c(0, s.data, s.len);
        } else if (type != SQLITE_NULL) { /* the hook may report 1.0 as 1 */
            double real = sqlite3_value_double(v);
            part = prng_mix(crc32c(0, &real, sizeof(real)), (uint64_t)sqlite3_value_int64(v));
        }
        hash = prng_mix(hash, part);
    }
    return hash;
}

static void row_put(struct db_capture *c, struct json_writer *w, struct row r)
{
    ASSERT(r.table->wanted);
    json_key_str(w, r.old ? "before" : "after");
    json_object_begin(w);
    for (uint32_t i = 0; i < r.table->count; i++) {
        sqlite3_value *v = value_of(c, r, i);
        int type = v ? sqlite3_value_type(v) : SQLITE_NULL;
        json_key_str(w, r.table->columns[i].name);
        if (type == SQLITE_INTEGER)
            json_i64(w, sqlite3_value_int64(v));
        else if (type == SQLITE_FLOAT)
            json_real(w, sqlite3_value_double(v));
        else if (type == SQLITE_TEXT)
            json_string(w, bytes_of(v, type));
        else if (type == SQLITE_BLOB)
            json_base64(w, bytes_of(v, type));
        else
            json_null(w);
    }
    json_object_end(w);
}

/* ---- events ---------------------------------------------------------------------------------- */

static void events_truncate(struct db_capture *c, size_t len)
{
    c->no_memory |= c->events.failed == ERR_NOMEM;
    if (len <= buf_len(&c->events))
        buf_truncate(&c->events, len);
    if (len < c->gap_len)
        c->gap_len = 0;
    ASSERT(c->gap_len <= buf_len(&c->events));
}

/* Appends a GAP event, which tells consumers that changes are missing. No further event of the
 * entry follows, unless the GAP event is rolled back. */
static void gap_put(struct db_capture *c, const char *reason)
{
    if (c->gap_len)
        return;
    (void)buf_printf(
        &c->events, "{\"op\":\"GAP\",\"error\":\"further changes of this entry are missing: %s\"},",
        reason);
    c->gap_len = buf_len(&c->events);
}

/* Replaces the last event, which begins at len_before, by a GAP event if it did not fit. */
static void event_limit(struct db_capture *c, size_t len_before)
{
    if (!c->events.failed && buf_len(&c->events) <= EVENTS_BYTES_MAX)
        return;
    events_truncate(c, len_before);
    gap_put(c, "they are larger than 32 MiB");
}

static void event_put(struct db_capture *c, int op, struct row r, int64_t old_rowid,
                      int64_t new_rowid)
{
    bool values = !c->db->config.capture->row_ids_only;
    size_t len = buf_len(&c->events);
    struct json_writer w;

    ASSERT(c->gap_len == 0);
    json_writer_init(&w, &c->events, false, 0);
    json_object_begin(&w);
    if (op == SQLITE_INSERT)
        json_put_text(&w, "op", "INSERT");
    else if (op == SQLITE_UPDATE)
        json_put_text(&w, "op", "UPDATE");
    else
        json_put_text(&w, "op", "DELETE");
    json_put_text(&w, "table", r.table->name);
    if (op != SQLITE_DELETE && new_rowid)
        json_put_i64(&w, "new_row_id", new_rowid);
    if (op != SQLITE_INSERT && old_rowid) {
        json_put_i64(&w, "old_row_id", old_rowid);
    }
    if (values && op != SQLITE_INSERT)
        row_put(c, &w, (struct row){r.table, r.query, true});
    if (values && op != SQLITE_DELETE)
        row_put(c, &w, (struct row){r.table, r.query, false});
    json_object_end(&w);
    (void)buf_append_byte(&c->events, ',');
    event_limit(c, len);
}

/* ---- failed statements ----------------------------------------------------------------------- */

/* Returns value i of the primary key; NULL after the last value. */
static sqlite3_value *first_row_key(const struct first_row *p, size_t i)
{
    void *v = NULL;

    if (i < buf_len(&p->key) / sizeof(v))
        memcpy(&v, buf_slice(&p->key).data + i * sizeof(v), sizeof(v));
    return v;
}

static void first_row_clear(struct first_row *p)
{
    for (size_t i = 0; first_row_key(p, i); i++)
        sqlite3_value_free(first_row_key(p, i));
    buf_reset(&p->key, KEEP_BYTES);
    p->table = NULL;
}

static void first_row_set(struct db_capture *c, int op, const struct db_capture_table *t,
                          int64_t old_rowid, int64_t new_rowid)
{
    struct first_row *p = &c->first_row;
    const struct row r = {.table = t, .old = op != SQLITE_INSERT};

    ASSERT(buf_len(&p->key) == 0);
    p->hash = r.old ? row_hash(c, r) : 0;
    if (op == SQLITE_UPDATE && old_rowid == new_rowid &&
        p->hash == row_hash(c, (struct row){.table = t}))
        return; /* this row is the same with and without a rollback */
    p->table = t;
    p->existed = r.old;
    p->rowid = r.old ? old_rowid : new_rowid;
    for (uint32_t i = 0; !t->rowid && i < t->count; i++) {
        void *v = t->columns[i].key ? sqlite3_value_dup(value_of(c, r, i)) : NULL;
        if (v && buf_append(&p->key, &v, sizeof(v))) {
            sqlite3_value_free(v);
            c->no_memory = true;
        }
    }
}

/* Returns true if the row is not in its former state. */
static bool first_row_changed(struct db_capture *c)
{
    const struct first_row *p = &c->first_row;
    bool has_key = p->table && (p->table->rowid || first_row_key(p, 0));
    sqlite3_stmt *s = has_key ? db_capture_table_select(c->db, p->table) : NULL;

    if (!s)
        return false;
    if (p->table->rowid)
        (void)sqlite3_bind_int64(s, 1, p->rowid);
    for (size_t i = 0; first_row_key(p, i); i++)
        (void)sqlite3_bind_value(s, (int)i + 1, first_row_key(p, i));
    bool exists = sqlite3_step(s) == SQLITE_ROW;
    bool changed = exists != p->existed ||
                   (exists && row_hash(c, (struct row){.table = p->table, .query = s}) != p->hash);
    (void)sqlite3_finalize(s);
    return changed;
}

/* SQLite's pre-update hook. */
static void on_preupdate(void *ctx, sqlite3 *conn, int op, const char *schema, const char *table,
                         sqlite3_int64 old_rowid, sqlite3_int64 new_rowid)
{
    struct db_capture *c = ctx;

    (void)conn;
    if (c->gap_len || strcmp(schema, "main") != 0)
        return;
    const struct db_capture_table *t = db_capture_table_get(c->db, &c->tables, table);
    if (!t)
        gap_put(c, "a table cannot be read");
    if (!t || !t->wanted)
        return;
    if (!c->first_row.table)
        first_row_set(c, op, t, old_rowid, new_rowid);
    event_put(c, op, (struct row){.table = t}, old_rowid, new_rowid);
}

/* ---- transactions and savepoints ------------------------------------------------------------- */

static void on_rollback(void *ctx)
{
    struct db_capture *c = ctx;

    events_truncate(c, c->committed_len);
    c->tables_stale = true;
}

/* Handles RELEASE or ROLLBACK TO of the newest savepoint whose name has this hash. Both remove all
 * later savepoints, but ROLLBACK TO keeps the named one. */
static void savepoint_end(struct db_capture *c, uint64_t hash, bool rollback)
{
    struct savepoint p;

    ASSERT(buf_len(&c->savepoints) % sizeof(p) == 0);
    for (size_t end = buf_len(&c->savepoints); end > 0; end -= sizeof(p)) {
        memcpy(&p, buf_slice(&c->savepoints).data + end - sizeof(p), sizeof(p));
        if (p.name_hash != hash)
            continue;
        buf_truncate(&c->savepoints, rollback ? end : end - sizeof(p));
        if (rollback)
            events_truncate(c, p.events_len);
        c->tables_stale |= rollback;
        return;
    }
}

void db_capture_control(struct db_capture *c, sqlite3_stmt *s)
{
    if (sqlite3_get_autocommit(c->db->writer.conn)) {
        c->committed_len = buf_len(&c->events);
        buf_reset(&c->savepoints, KEEP_BYTES);
        return;
    }
    if (!sqlite3_stmt_readonly(s)) /* statements that control transactions count as read-only */
        return;
    const struct sql_control control = sql_control_parse(slice_str(sqlite3_sql(s)));
    const struct savepoint p = {.name_hash = control.name, .events_len = buf_len(&c->events)};
    if (control.kind == SQL_CONTROL_SAVEPOINT)
        c->no_memory |= buf_append(&c->savepoints, &p, sizeof(p)) != 0;
    else if (control.kind == SQL_CONTROL_RELEASE || control.kind == SQL_CONTROL_ROLLBACK_TO)
        savepoint_end(c, control.name, control.kind == SQL_CONTROL_ROLLBACK_TO);
}

/* ---- statements ------------------------------------------------------------------------------ */

void db_capture_statement_begin(struct db_capture *c)
{
    first_row_clear(&c->first_row);
    if (c->tables_stale)
        db_capture_tables_free(&c->tables);
    c->tables_stale = false;
    c->statement_len = buf_len(&c->events);
}

void db_capture_statement_end(struct db_capture *c, const struct db_stmt *s, bool ok)
{
    sqlite3 *conn = c->db->writer.conn;
    bool autocommit = sqlite3_get_autocommit(conn);
    size_t len = buf_len(&c->events);

    ASSERT(sqlite3_db_handle(s->stmt) == conn);
    if (!ok && len > c->statement_len) {
        /* In autocommit mode, on_rollback would have removed the events. */
        bool stays =
            autocommit || (s->is_dml && sqlite3_changes64(conn) > 0) || first_row_changed(c);
        if (!stays)
            events_truncate(c, c->statement_len);
    }
    if (ok && c->db->writer.authorizer.vacuum && !c->gap_len) {
        (void)buf_append_str(&c->events, "{\"op\":\"VACUUM\"},");
        event_limit(c, len);
    }
    if (ok || autocommit)
        db_capture_control(c, s->stmt);
    c->tables_stale |= !s->plain;
}

/* ---- entries --------------------------------------------------------------------------------- */

struct slice db_capture_events(const struct db_capture *c, bool *failed)
{
    *failed = c->no_memory || c->events.failed;
    return buf_slice(&c->events);
}

void db_space_estimate(struct db *d, uint64_t free_bytes)
{
    if (d->capture)
        atomic_store(&d->capture->free_bytes, free_bytes);
}

static void copies_release(struct db_capture *c)
{
    mem_free(c->for_copies);
    c->for_copies = NULL;
}

/* The events will be copied into the entry, the log, messages and the sink, and those allocations
 * must not fail. So the room is reserved now, while the write can still be refused. The budget lets
 * an account grow only while as much stays free as the account uses: reserving twice the size of
 * the events therefore ensures room for five copies. Returns false if the budget refuses. */
static bool copies_reserve(struct db_capture *c)
{
    if (buf_len(&c->events) < KEEP_BYTES || !mem_scope_account())
        return true;
    copies_release(c);
    mem_mode_set(MEM_LIMITED);
    c->for_copies = mem_alloc(2 * buf_len(&c->events));
    mem_mode_set(MEM_COUNTED);
    return c->for_copies != NULL;
}

/* Events are stored in the log and by the sink. Those of a DELETE can be far larger than its pages,
 * which are all that db_vfs_room_check counts. As in that function, small writes are not checked,
 * because the disk reserve covers them. */
int db_capture_room_check(struct db *d, uint64_t end)
{
    enum { SMALL_BYTES = 16 * 1024 };
    const struct db_wal_room *r = &d->files.wal.room;

    if (!copies_reserve(d->capture))
        return ERR_NOMEM;
    if (buf_len(&d->capture->events) < SMALL_BYTES || r->dir[0] == '\0')
        return 0;
    uint64_t free_bytes = atomic_load(&d->capture->free_bytes);
    uint64_t bytes = buf_len(&d->capture->events) + (end > r->from ? end - r->from : 0);
    uint64_t growth = (uint64_t)(r->last_page - r->page_count) * DB_PAGE_BYTES;
    uint64_t needed = r->pending_bytes + 2 * bytes + growth + r->reserve_bytes / 4;
    if (free_bytes >= 2 * (needed + r->reserve_bytes))
        return 0; /* the estimate is so far above the need that no system call is necessary */
    if (env_disk_free(d->env, r->dir, &free_bytes) == 0 && free_bytes < needed)
        return ERR_NOSPC;
    return 0;
}

void db_capture_truncate(struct db_capture *c, size_t len)
{
    events_truncate(c, len);
    if (len == 0) {
        buf_reset(&c->events, KEEP_BYTES);
        copies_release(c);
        c->no_memory = false;
    }
    buf_reset(&c->savepoints, KEEP_BYTES);
    c->committed_len = buf_len(&c->events);
}

void db_capture_install(struct db_capture *c)
{
    c->tables_stale = true;
    (void)sqlite3_rollback_hook(c->db->writer.conn, on_rollback, c);
#if RQ_SQLITE_HAS_PREUPDATE
    (void)sqlite3_preupdate_hook(c->db->writer.conn, on_preupdate, c);
#else
    (void)on_preupdate;
#endif
}

void db_capture_suspend(struct db_capture *c)
{
#if RQ_SQLITE_HAS_PREUPDATE
    (void)sqlite3_preupdate_hook(c->db->writer.conn, NULL, NULL);
#else
    (void)c;
#endif
}

struct db_capture *db_capture_create(struct db *d)
{
    struct db_capture *c = mem_zalloc(sizeof(*c));

    if (!c)
        return NULL;
    c->db = d;
    buf_init(&c->events, EVENTS_BYTES_MAX + SPARE_BYTES);
    buf_init(&c->savepoints, INT32_MAX); /* SQLite's memory limits their number */
    buf_init(&c->first_row.key, KEEP_BYTES);
    return c;
}

void db_capture_destroy(struct db_capture *c)
{
    first_row_clear(&c->first_row);
    db_capture_tables_free(&c->tables);
    buf_fini(&c->first_row.key);
    buf_fini(&c->savepoints);
    copies_release(c);
    buf_fini(&c->events);
    mem_free(c);
}
