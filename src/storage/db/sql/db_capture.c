/* db_capture.c — captures what the SQL of clients changes (operations.md §3.2).
 *
 *   rows: SQLite's pre-update hook ───────────────┬─► events ─► the next entry of the log
 *   schema: compared before and after a statement ┘             ─► the sink of each node (db_view.c)
 *
 * SQLite reports a row before it is known if the change stays. Events are removed again after:
 *
 *   a rollback of the transaction   SQLite's rollback hook reports it
 *   ROLLBACK TO                     db_savepoints.c has the length of the events at each savepoint
 *   a failed statement              unless its changes stay (OR FAIL): see struct first_row
 */
#include "db_capture_int.h"
#include "db_renumbering.h"
#include "db_steps.h"
#include <rq/db/space.h>
#include <rq/util/crc.h>

enum { KEEP_BYTES = 256 * 1024 }; /* memory that an emptied buffer keeps */

/* The first row that the statement changed, in its former state. SQLite does not report if it has
 * rolled back a failed statement, and changes() omits the rows of triggers. So this row is read
 * again after a failure: if it still differs from its former state, the changes have stayed. */
struct first_row {
    const struct db_table *table; /* NULL: none yet */
    bool existed;
    bool is_restored; /* the statement may have brought it back, so that it proves nothing */
    uint64_t hash;    /* of its values */
    int64_t rowid;
    struct buf key; /* without rowid: sqlite3_value pointers */
};

struct db_capture {
    struct db *db;
    struct db_events events;
    void *for_copies; /* never written: keeps room in the memory budget until the entry is made */
    struct db_savepoints savepoints;
    size_t statement_len; /* of the events before the current statement */
    bool is_suspended;
    struct db_schema schema; /* read when it is needed; within a statement, that before it */
    bool schema_is_uncommitted, schema_is_stale;
    enum { CHANGES_ROWS, CHANGES_SCHEMA, REWRITES_TABLE } statement;
    struct first_row first_row;
    struct buf rowid_ranges;     /* before a VACUUM */
    _Atomic uint64_t free_bytes; /* see db_space_estimate */
};

static size_t events_len(const struct db_capture *c)
{
    return buf_len(&c->events.text);
}

/* Lets the writer run internal SQL. Returns the mode that the caller restores afterwards. */
static enum db_authorizer_mode authorizer_stop(struct db_capture *c)
{
    const enum db_authorizer_mode mode = c->db->writer.authorizer.mode;

    c->db->writer.authorizer.mode = DB_AUTHORIZER_OFF;
    return mode;
}

/* Returns false, after a GAP event, if that fails. */
static bool schema_read(struct db_capture *c, struct db_schema *s)
{
    if (s->conn)
        return true;
    const enum db_authorizer_mode mode = authorizer_stop(c);
    const int rc = db_schema_read(s, c->db->writer.conn);
    c->db->writer.authorizer.mode = mode;
    if (rc)
        db_events_gap(&c->events, NULL, "the leader cannot read the schema");
    return rc == 0;
}

static uint64_t row_hash(const struct db_row *r)
{
    uint64_t hash = 0;

    for (uint32_t i = 0; i < r->table->column_count; i++) {
        sqlite3_value *value = db_row_value(r, i);
        struct db_value v = {.type = DB_NULL};
        uint64_t part = 0;
        if (value)
            db_value_read(value, &v);
        if (v.type == DB_TEXT || v.type == DB_BLOB) {
            part =
                (uint64_t)v.type << 32 | (v.bytes.data ? crc32c(0, v.bytes.data, v.bytes.len) : 0);
        } else if (v.type != DB_NULL) { /* the hook may report 1.0 as 1 */
            double real = sqlite3_value_double(value);
            part = prng_mix(crc32c(0, &real, sizeof(real)), (uint64_t)sqlite3_value_int64(value));
        }
        hash = prng_mix(hash, part);
    }
    return hash;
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
    p->is_restored = false;
}

static uint32_t column_position(const struct db_table *t, int number)
{
    uint32_t i = 0;

    while (i + 1 < t->column_count && t->columns[i].number != number)
        i++;
    return i;
}

static void first_row_set(struct db_capture *c, const struct db_row *before,
                          const struct db_row *after)
{
    struct first_row *p = &c->first_row;
    const struct db_row *r = before->table ? before : after;

    ASSERT(buf_len(&p->key) == 0);
    p->hash = before->table ? row_hash(before) : 0;
    if (before->table && after->table && before->rowid == after->rowid &&
        p->hash == row_hash(after))
        return; /* this row is the same with and without a rollback */
    p->table = r->table;
    p->existed = r == before;
    p->rowid = r->rowid;
    for (uint32_t i = 0; !r->table->has_rowid && i < r->table->key_count; i++) {
        void *v =
            sqlite3_value_dup(db_row_value(r, column_position(r->table, r->table->key_columns[i])));
        if (v && buf_append(&p->key, &v, sizeof(v))) {
            sqlite3_value_free(v);
            c->events.no_memory = true;
        }
    }
}

/* For a later change in the same table. Without rowid, any row can be the first one. */
static bool first_row_returns(const struct first_row *p, const struct db_row *before,
                              const struct db_row *after)
{
    const bool is_gone = before->table && (!p->table->has_rowid || before->rowid == p->rowid);
    const bool is_there = after->table && (!p->table->has_rowid || after->rowid == p->rowid);

    if (p->existed)
        return is_there && row_hash(after) == p->hash;
    return is_gone && !(is_there && p->table->has_rowid);
}

/* Returns true if the row is not in its former state. */
static bool first_row_changed(struct db_capture *c)
{
    const struct first_row *p = &c->first_row;

    if (!p->table)
        return false;
    const enum db_authorizer_mode mode = authorizer_stop(c);
    sqlite3_stmt *s = db_schema_prepare(&c->schema, "%s", p->table->row.sql);
    c->db->writer.authorizer.mode = mode;
    if (!s)
        return false;
    if (p->table->has_rowid)
        (void)sqlite3_bind_int64(s, 1, p->rowid);
    for (size_t i = 0; first_row_key(p, i); i++)
        (void)sqlite3_bind_value(s, (int)i + 1, first_row_key(p, i));
    const bool exists = sqlite3_step(s) == SQLITE_ROW;
    const struct db_row now = {.table = p->table, .query = s};
    const bool changed = exists != p->existed || (exists && row_hash(&now) != p->hash);
    (void)sqlite3_finalize(s);
    return changed;
}

/* Returns NULL if the rows of the table get no events here. That includes a table that the running statement
 * has created: all its rows follow its SCHEMA event. */
static const struct db_table *captured_table(struct db_capture *c, const char *name)
{
    struct db_object *o =
        schema_read(c, &c->schema) ? db_schema_find(&c->schema, "table", name) : NULL;
    struct db_table *t = NULL;

    if (!o || !db_object_has_rows(o) || !db_events_include(&c->events, &c->schema, o))
        return NULL;
    const enum db_authorizer_mode mode = authorizer_stop(c);
    const int rc = db_schema_table(&c->schema, o, &t);
    c->db->writer.authorizer.mode = mode;
    if (rc)
        db_events_gap(&c->events, o->name, DB_GAP_UNREADABLE);
    return rc ? NULL : t;
}

/* SQLite's pre-update hook. */
static void on_preupdate(void *ctx, sqlite3 *conn, int op, const char *schema, const char *table,
                         sqlite3_int64 old_rowid, sqlite3_int64 new_rowid)
{
    struct db_capture *c = ctx;

    if (c->is_suspended || strcmp(schema, "main") != 0)
        return;
    const struct db_table *t = captured_table(c, table);
    if (!t)
        return;
    const struct db_row before = {
        .table = op == SQLITE_INSERT ? NULL : t, .rowid = old_rowid, .conn = conn, .is_old = true};
    const struct db_row after = {
        .table = op == SQLITE_DELETE ? NULL : t, .rowid = new_rowid, .conn = conn};
    if (!c->first_row.table)
        first_row_set(c, &before, &after);
    else if (c->first_row.table == t && !c->first_row.is_restored)
        c->first_row.is_restored = first_row_returns(&c->first_row, &before, &after);
    (void)db_events_row(&c->events, &before, &after);
}

/* ---- transactions and savepoints ------------------------------------------------------------- */

void db_capture_roll_back(struct db_capture *c)
{
    db_events_truncate(&c->events, c->savepoints.committed_len);
    c->schema_is_stale |= c->schema_is_uncommitted;
}

void db_capture_committed(struct db_capture *c)
{
    db_savepoints_commit(&c->savepoints, events_len(c));
    c->schema_is_uncommitted = false;
}

void db_capture_control(struct db_capture *c, sqlite3_stmt *s)
{
    size_t len = events_len(c);

    if (sqlite3_get_autocommit(c->db->writer.conn)) {
        db_capture_committed(c);
    } else if (db_savepoints_follow(&c->savepoints, s, &len)) {
        db_events_truncate(&c->events, len);
        c->schema_is_stale |= c->schema_is_uncommitted;
    }
    c->events.no_memory |= c->savepoints.stack.failed != 0;
}

/* ---- statements ------------------------------------------------------------------------------ */

static void schema_forget(struct db_capture *c)
{
    first_row_clear(&c->first_row);
    db_schema_fini(&c->schema);
    c->schema_is_stale = false;
    c->statement = CHANGES_ROWS;
}

static bool drops_column(struct slice sql)
{
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    if (!sql_token_is(sql_tokens_first(&t), "ALTER") || !sql_tokens_take(&t, "TABLE"))
        return false;
    (void)db_main_name_take(&t);
    return sql_tokens_take(&t, "DROP") && !sql_tokens_take(&t, "CONSTRAINT");
}

void db_capture_prepare(struct db_capture *c, struct slice sql, bool of_dump)
{
    if (c->schema_is_stale)
        schema_forget(c);
    if (sql_changes_schema(sql))
        c->statement =
            drops_column(sql) || db_alter_column_is(sql) ? REWRITES_TABLE : CHANGES_SCHEMA;
    if (c->statement != CHANGES_ROWS || of_dump) /* a dump can insert into sqlite_schema */
        (void)schema_read(c, &c->schema);
    if (c->db->writer.authorizer.vacuum && schema_read(c, &c->schema)) {
        const enum db_authorizer_mode mode = authorizer_stop(c);
        db_renumbering_begin(&c->events, &c->schema, &c->rowid_ranges);
        c->db->writer.authorizer.mode = mode;
    }
}

void db_capture_statement_begin(struct db_capture *c)
{
    first_row_clear(&c->first_row);
    if (c->schema_is_stale)
        schema_forget(c);
    c->statement_len = events_len(c);
}

/* After a statement that may have changed the schema. */
static void schema_compare(struct db_capture *c)
{
    struct db_schema now = {.conn = NULL};

    if (c->schema.conn && !c->schema_is_stale && schema_read(c, &now)) {
        const enum db_authorizer_mode mode = authorizer_stop(c);
        for (uint32_t i = 0; i < now.count; i++)
            now.objects[i].is_rewritten = c->statement == REWRITES_TABLE;
        db_events_schema(&c->events, &c->schema, &now, DB_CHANGES_FIRST);
        db_events_schema(&c->events, &c->schema, &now, DB_CHANGES_LAST);
        c->db->writer.authorizer.mode = mode;
    }
    schema_forget(c);
    c->schema = now;
    c->schema_is_uncommitted = true;
}

static void vacuum_report(struct db_capture *c)
{
    const enum db_authorizer_mode mode = authorizer_stop(c);

    db_events_vacuum(&c->events);
    db_renumbering_end(&c->events, &c->schema, &c->rowid_ranges);
    c->db->writer.authorizer.mode = mode;
}

void db_capture_statement_end(struct db_capture *c, const struct db_stmt *s, bool ok)
{
    sqlite3 *conn = c->db->writer.conn;
    bool autocommit = sqlite3_get_autocommit(conn);

    ASSERT(sqlite3_db_handle(s->stmt) == conn);
    if (!ok && events_len(c) > c->statement_len) {
        /* In autocommit mode, db_capture_roll_back would have removed the events. */
        bool stays =
            autocommit || (s->is_dml && sqlite3_changes64(conn) > 0) || first_row_changed(c);
        if (!stays)
            db_events_truncate(&c->events, c->statement_len);
        /* Only a trigger can change rows before FAIL without counting in changes(). */
        if (!stays && s->triggers && c->first_row.is_restored)
            db_events_gap(&c->events, NULL, "a failed statement may have kept changes of triggers");
    }
    if (ok && c->db->writer.authorizer.vacuum)
        vacuum_report(c);
    if (c->statement != CHANGES_ROWS || s->defines)
        schema_compare(c);
    if (ok || autocommit)
        db_capture_control(c, s->stmt);
}

/* ---- entries --------------------------------------------------------------------------------- */

struct slice db_capture_events(const struct db_capture *c, bool *failed)
{
    *failed = c->events.no_memory || c->events.text.failed;
    return buf_slice(&c->events.text);
}

struct db_events *db_capture_buffer(struct db_capture *c)
{
    return &c->events;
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
    if (events_len(c) < KEEP_BYTES || !mem_scope_account())
        return true;
    copies_release(c);
    mem_mode_set(MEM_LIMITED);
    c->for_copies = mem_alloc(2 * events_len(c));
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
    if (events_len(d->capture) < SMALL_BYTES || r->dir[0] == '\0')
        return 0;
    uint64_t free_bytes = atomic_load(&d->capture->free_bytes);
    uint64_t bytes = events_len(d->capture) + (end > r->from ? end - r->from : 0);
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
    db_events_truncate(&c->events, len);
    if (len == 0)
        copies_release(c);
    db_savepoints_commit(&c->savepoints, events_len(c));
}

void db_capture_install(struct db_capture *c)
{
#if RQ_SQLITE_HAS_PREUPDATE
    (void)sqlite3_preupdate_hook(c->db->writer.conn, on_preupdate, c);
#else
    (void)c;
    (void)on_preupdate;
#endif
}

void db_capture_uninstall(struct db_capture *c)
{
    schema_forget(c);
}

void db_capture_suspend(struct db_capture *c, bool is_suspended)
{
    c->is_suspended = is_suspended;
}

struct db_capture *db_capture_create(struct db *d)
{
    struct db_capture *c = mem_zalloc(sizeof(*c));

    if (!c)
        return NULL;
    c->db = d;
    db_events_init(&c->events, d->config.capture);
    db_savepoints_init(&c->savepoints);
    buf_init(&c->first_row.key, KEEP_BYTES);
    buf_init(&c->rowid_ranges, INT32_MAX);
    return c;
}

void db_capture_destroy(struct db_capture *c)
{
    ASSERT(!c->schema.conn);
    buf_fini(&c->first_row.key);
    buf_fini(&c->rowid_ranges);
    db_savepoints_fini(&c->savepoints);
    copies_release(c);
    db_events_fini(&c->events);
    mem_free(c);
}
