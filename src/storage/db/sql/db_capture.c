/* db_capture.c — captures what the SQL of clients changes (reference/changes.md, "Groups and events").
 *
 *   rows: SQLite's pre-update hook ───────────────┬─► events ─► the next entry of the log
 *   schema: compared before and after a statement ┘             ─► the sink of each node (db_view.c)
 *
 * During an online migration, the rows also go to its journal (db_change_int.h), and are removed from
 * it like the events.
 *
 * SQLite reports a row before it is known if the change stays. Events are removed again after:
 *
 *   a rollback of the transaction   SQLite's rollback hook reports it
 *   ROLLBACK TO                     db_savepoints.c has the length of the events at each savepoint
 *   a failed statement              unless its changes stay (OR FAIL): see struct first_row
 */
#include "db_change_int.h"
#include "db_renumbering.h"
#include "db_steps.h"
#include <rq/db/space.h>
#include <rq/env_room.h>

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

/* How much was captured at some moment. */
struct mark {
    size_t events_len, journal_len;
};

/* What the running statement itself writes, for the journal. */
struct written {
    const struct db_table *table; /* NULL: not known yet */
    bool deletes;
    struct buf assigned; /* an enum db_assigned as a byte for each column */
};

struct db_capture {
    struct db *db;
    struct db_events events;
    void *for_copies; /* never written: keeps room in the memory budget until the entry is made */
    struct db_savepoints savepoints, journal_savepoints;
    struct mark statement_start;
    struct written written;
    struct db_change change; /* keeps its memory for the next row */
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

static struct db_journal *journal_of(const struct db_capture *c)
{
    return &c->db->writer.journal;
}

static struct mark mark_get(const struct db_capture *c)
{
    return (struct mark){events_len(c), buf_len(&journal_of(c)->changes)};
}

static void mark_restore(struct db_capture *c, struct mark mark)
{
    db_events_truncate(&c->events, mark.events_len);
    db_journal_truncate(journal_of(c), mark.journal_len);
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
        if (value)
            db_value_read(value, &v);
        hash = prng_mix(hash, db_value_hash(&v));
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

/* ---- the journal ----------------------------------------------------------------------------- */

static void written_note(void *ctx, const struct db_written *w)
{
    struct written *written = ctx;
    const struct db_table *t = written->table;

    if (!db_token_names(w->table, t->name))
        return;
    written->deletes = w->deletes;
    for (uint32_t i = 0; w->column.kind != SQL_TOKEN_END && i < t->column_count; i++) {
        uint8_t *assigned = &written->assigned.data[i];
        if (*assigned < w->assigned && db_token_names(w->column, t->columns[i].name))
            *assigned = (uint8_t)w->assigned;
    }
}

/* The settings of the session are those from before the request, which may have had the PRAGMA. */
static bool has_recursive_triggers(struct db_capture *c)
{
    int is_on = 0;

    (void)db_query_integer(&c->db->writer.authorizer, "PRAGMA recursive_triggers", &is_on);
    return is_on;
}

/* Gives c->change what only the text of its statement shows. Returns 0 or ERR_NOMEM. */
static int statement_examine(struct db_capture *c, const struct db_table *t)
{
    const struct db_run *run = db_exec_context()->progress.run;
    struct written *written = &c->written;

    if (!run) /* the node renews stored columns */
        return 0;
    if (written->table != t) {
        buf_truncate(&written->assigned, 0);
        uint8_t *assigned = buf_reserve(&written->assigned, t->column_count);
        if (!assigned)
            return ERR_NOMEM;
        memset(assigned, DB_ASSIGNED_NOTHING, t->column_count);
        written->table = t;
        written->deletes = false;
        db_written_each(slice_str(sqlite3_sql(run->at.stmt->stmt)), written_note, written);
    }
    for (uint32_t i = 0; i < t->column_count; i++)
        c->change.columns[i].assigned = written->assigned.data[i];
    if (!c->change.exists[DB_AFTER] && !written->deletes && !has_recursive_triggers(c))
        c->change.flags |= DB_CHANGE_SILENT;
    return 0;
}

static void journal_add(struct db_capture *c, const struct db_row *before,
                        const struct db_row *after)
{
    struct buf *out = &journal_of(c)->changes;

    if (out->failed)
        return;
    int rc = db_change_set(&c->change, before, after);
#if RQ_SQLITE_HAS_PREUPDATE
    c->change.flags = sqlite3_preupdate_depth(before->conn) > 0 ? DB_CHANGE_INDIRECT : 0;
#endif
    if (rc == 0 && c->change.flags == 0 && before->table)
        rc = statement_examine(c, before->table);
    if (rc)
        out->failed = rc;
    else
        db_change_put(out, &c->change);
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* Returns NULL, after a GAP event, if that fails. */
static const struct db_table *table_describe(struct db_capture *c, struct db_object *o)
{
    const enum db_authorizer_mode mode = authorizer_stop(c);
    struct db_table *t = NULL;
    const int rc = db_schema_table(&c->schema, o, &t);

    c->db->writer.authorizer.mode = mode;
    if (rc)
        db_events_gap(&c->events, o->name, DB_GAP_UNREADABLE);
    return rc ? NULL : t;
}

/* SQLite's pre-update hook. It ignores a table that the running statement has created, because all its
 * rows follow its SCHEMA event. */
static void on_preupdate(void *ctx, sqlite3 *conn, int op, const char *schema, const char *table,
                         sqlite3_int64 old_rowid, sqlite3_int64 new_rowid)
{
    struct db_capture *c = ctx;

    if (c->is_suspended || strcmp(schema, "main") != 0 || !schema_read(c, &c->schema))
        return;
    struct db_object *o = db_schema_find(&c->schema, "table", table);
    if (!o || !db_object_has_rows(o))
        return;
    const bool has_event = db_events_include(&c->events, &c->schema, o);
    const bool is_recorded = journal_of(c)->records && db_journal_includes(&c->schema, o);
    const struct db_table *t = has_event || is_recorded ? table_describe(c, o) : NULL;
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
    if (has_event)
        (void)db_events_row(&c->events, &before, &after);
    if (is_recorded)
        journal_add(c, &before, &after);
}

/* ---- transactions and savepoints ------------------------------------------------------------- */

void db_capture_roll_back(struct db_capture *c)
{
    mark_restore(c,
                 (struct mark){c->savepoints.committed_len, c->journal_savepoints.committed_len});
    c->schema_is_stale |= c->schema_is_uncommitted;
}

static void savepoints_commit(struct db_capture *c)
{
    const struct mark now = mark_get(c);

    db_savepoints_commit(&c->savepoints, now.events_len);
    db_savepoints_commit(&c->journal_savepoints, now.journal_len);
}

void db_capture_committed(struct db_capture *c)
{
    savepoints_commit(c);
    c->schema_is_uncommitted = false;
}

void db_capture_control(struct db_capture *c, sqlite3_stmt *s)
{
    struct mark mark = mark_get(c);

    if (sqlite3_get_autocommit(c->db->writer.conn)) {
        db_capture_committed(c);
        return;
    }
    (void)db_savepoints_follow(&c->journal_savepoints, s, &mark.journal_len);
    if (db_savepoints_follow(&c->savepoints, s, &mark.events_len)) {
        mark_restore(c, mark);
        c->schema_is_stale |= c->schema_is_uncommitted;
    }
    if (c->journal_savepoints.stack.failed)
        journal_of(c)->changes.failed = ERR_NOMEM;
    c->events.no_memory |= c->savepoints.stack.failed != 0;
}

/* ---- statements ------------------------------------------------------------------------------ */

static void schema_forget(struct db_capture *c)
{
    first_row_clear(&c->first_row);
    c->written.table = NULL;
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
    c->statement_start = mark_get(c);
    c->written.table = NULL;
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
    const struct mark now = mark_get(c), start = c->statement_start;
    if (!ok && (now.events_len > start.events_len || now.journal_len > start.journal_len)) {
        /* In autocommit mode, db_capture_roll_back would have removed the events. */
        bool stays =
            autocommit || (s->is_dml && sqlite3_changes64(conn) > 0) || first_row_changed(c);
        if (!stays)
            mark_restore(c, start);
        /* Only a trigger can change rows before FAIL without counting in changes(). */
        if (!stays && s->triggers && c->first_row.is_restored) {
            db_events_gap(&c->events, NULL, "a failed statement may have kept changes of triggers");
            journal_of(c)->changes.failed = ERR_ABORTED;
        }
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
    return disk_room_free_at(d->env, r->dir) < needed ? ERR_NOSPC : 0;
}

void db_capture_truncate(struct db_capture *c, size_t len)
{
    db_events_truncate(&c->events, len);
    if (len == 0)
        copies_release(c);
    savepoints_commit(c);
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

static int no_table_is_wanted(void *ctx, const char *table, bool *out)
{
    (void)ctx;
    (void)table;
    *out = false;
    return 0;
}

struct db_capture *db_capture_create(struct db *d)
{
    static const struct db_capture_sink only_for_journal = {.wanted = no_table_is_wanted,
                                                            .shadow_tables = true};
    struct db_capture *c = mem_zalloc(sizeof(*c));

    if (!c)
        return NULL;
    c->db = d;
    db_events_init(&c->events, d->config.capture ? d->config.capture : &only_for_journal);
    db_savepoints_init(&c->savepoints);
    db_savepoints_init(&c->journal_savepoints);
    buf_init(&c->written.assigned, KEEP_BYTES);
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
    db_savepoints_fini(&c->journal_savepoints);
    buf_fini(&c->written.assigned);
    db_change_fini(&c->change);
    copies_release(c);
    db_events_fini(&c->events);
    mem_free(c);
}
