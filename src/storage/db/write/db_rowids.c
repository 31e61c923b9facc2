/* db_rowids.c — chooses the rowids that SQLite generates on the writer, through the hook of
 * tools/cmake/sqlite_rowid_hook.inc (docs/decisions/0083).
 *
 *   any write                     gets a rowid above all that are reserved
 *   a concurrent transaction      also reserves that rowid, and lists it in its receipt
 *   the replay of such a step     gets the listed rowids again, unless a row has them now
 *
 * A replay can so insert a row below the highest rowid, which SQLite itself never does. SQL such as
 * (SELECT max(id) FROM t) would then find the row of another client. So the digest also covers the
 * rowids, and the rows that may depend on their order. If those differ, the replay conflicts. */
#include "db_int.h"

enum { LISTED_MAX = 1024 }; /* in one receipt */

#if RQ_SQLITE_HAS_ROWID_HOOK

/* Finds the next rowid that the replayed step had for this table. Each table has its own position,
 * because a trigger or a virtual table may now insert more or fewer rows into another one. */
static bool listed_next(struct db_rowids *r, uint32_t table, int64_t *rowid)
{
    const size_t count = r->replayed.len / WIRE_ROWID_BYTES;
    uint32_t i = 0;

    while (i < r->position_count && r->positions[i].table != table)
        i++;
    if (i == WIRE_RESERVATIONS_MAX)
        return false;
    if (i == r->position_count)
        r->positions[r->position_count++] = (struct db_rowids_position){.table = table};
    while (r->positions[i].next < count) {
        const struct wire_rowid listed = wire_rowid_at(r->replayed, r->positions[i].next++);
        if (listed.table == table) {
            *rowid = listed.rowid;
            return true;
        }
    }
    return false;
}

static int64_t above(const struct wire_reservations *all, uint32_t table, int64_t next)
{
    const int64_t highest = all ? wire_reservations_highest(all, table) : INT64_MIN;

    return highest >= next && highest < INT64_MAX ? highest + 1 : next;
}

static struct db_results *results_of(struct db_rowids *r)
{
    return &LIST_ENTRY(r, struct db_replay, rowids)->results;
}

static sqlite3_int64 choose(void *hook, const char *name, sqlite3_int64 next, int is_autoincrement)
{
    struct db_rowids *r = hook;
    const uint32_t table = db_table_hash(name);
    const int64_t unused = above(r->reserved, table, next);
    struct wire_rowid chosen = {table, unused};

    if (!r->step)
        return chosen.rowid;
    if (listed_next(r, table, &chosen.rowid)) {
        /* AUTOINCREMENT never repeats a rowid. If the reservation was lost with a leader, another row
         * may have had this one, and been deleted since. The digest must differ then. */
        const bool is_reserved =
            chosen.rowid <= wire_reservations_highest(&r->step->reserved, table);
        if (is_autoincrement && chosen.rowid < unused && !is_reserved)
            db_results_add_rowid(results_of(r), unused);
    } else if (r->replayed.len / WIRE_ROWID_BYTES == LISTED_MAX) {
        chosen.rowid = next; /* the list is incomplete: do not skip the step's own reservation */
    }
    if (chosen.rowid < next)
        db_table_set_add(&r->order.overtaken, table);
    wire_rowid_put(&r->listed, chosen);
    if (!wire_reservations_add(&r->step->reserved, chosen) || r->listed.failed)
        r->step->result.keeps_writer = true;
    r->last_table = table;
    return chosen.rowid;
}

/* Clients compute the rowids of a statement from the last one and from the number of rows. So they
 * have seen all of them. */
static void report(void *hook, sqlite3_int64 rowid)
{
    struct db_rowids *r = hook;

    if (r->step)
        db_results_add_rowid(results_of(r), rowid);
}

/* Returns what a query has decided about this row. It may have relied on the order of rowids or of
 * times. A plain UPDATE of a counter has no query. */
static enum db_queried queried_of(struct db_rowids *r, sqlite3 *conn, int operation,
                                  const char *table)
{
    const struct db_run *run = results_of(r)->run;
    struct db_stmt *s = run ? run->at.stmt : NULL;

    if (!s || !s->is_dml)
        return DB_QUERIED_NOTHING;
    if (sqlite3_preupdate_depth(conn) == 0) {
        if (!db_stmt_writes_to(s, table))
            return DB_QUERIED_NOTHING;
        r->wrote_own_table = run->at.rest.data;
        return db_stmt_queried(s);
    }
    /* The updates of triggers are mostly counters. Only triggers store what is written to a view,
     * and a BEFORE trigger can divert a row. */
    const bool may_be_only_copy = s->has_early_trigger || r->wrote_own_table != run->at.rest.data;
    const bool is_computed = (may_be_only_copy && db_stmt_queried(s) == DB_QUERIED_VALUES) ||
                             (s->trigger_selects && db_table_hash(table) == r->last_table);
    return operation == SQLITE_INSERT && is_computed ? DB_QUERIED_VALUES : DB_QUERIED_NOTHING;
}

static void values_add(struct db_results *results, sqlite3 *conn, int operation)
{
    for (int i = 0; i < sqlite3_preupdate_count(conn); i++) {
        sqlite3_value *value;
        const int rc = operation == SQLITE_DELETE ? sqlite3_preupdate_old(conn, i, &value)
                                                  : sqlite3_preupdate_new(conn, i, &value);
        if (rc == SQLITE_OK)
            db_results_add_value(results, value);
    }
}

static void on_row(void *ctx, sqlite3 *conn, int operation, const char *schema, const char *table,
                   sqlite3_int64 old_rowid, sqlite3_int64 new_rowid)
{
    struct db *d = ctx;
    struct db_replay *replay = &d->writer.replay;
    const enum db_queried queried = queried_of(&replay->rowids, conn, operation, table);
    const int64_t rowid = operation == SQLITE_INSERT ? new_rowid : old_rowid; /* 0: it has none */

    if (queried != DB_QUERIED_NOTHING)
        db_results_add_rowid(&replay->results, rowid);
    if (queried == DB_QUERIED_VALUES || (queried == DB_QUERIED_ROWS && rowid == 0))
        values_add(&replay->results, conn, operation);
    if (d->capture)
        db_capture_row(d->capture, conn, operation, schema, table, old_rowid, new_rowid);
}

/* A connection has only one such hook, so it passes the rows on to change capture. */
void db_rowids_watch(struct db *d, bool on)
{
    if (on)
        (void)sqlite3_preupdate_hook(d->writer.conn, on_row, d);
    else
        (void)sqlite3_preupdate_hook(d->writer.conn, d->capture ? db_capture_row : NULL,
                                     d->capture);
}

/* While no rowid is reserved, SQLite need not look up the name of a table. */
static void hook_update(struct db_rowids *r)
{
    r->choose = r->step || (r->reserved && r->reserved->count > 0) ? choose : NULL;
}

int db_rowids_install(struct db_rowids *r, sqlite3 *conn)
{
    r->report = report;
    return sqlite3_set_clientdata(conn, "rqlited rowid hook", r, NULL) ? ERR_NOMEM : 0;
}

#else

void db_rowids_watch(struct db *d, bool on)
{
    (void)d;
    (void)on;
}

static void hook_update(struct db_rowids *r)
{
    (void)r;
}

int db_rowids_install(struct db_rowids *r, sqlite3 *conn)
{
    (void)r;
    (void)conn;
    return 0;
}

#endif

bool db_rowids_order_check(struct db_rowids *r)
{
    for (uint32_t i = 0; r->step && i < r->step->reserved.count; i++) {
        const uint32_t table = r->step->reserved.highest[i].table;
        if (!db_table_set_has(&r->order.compared, table))
            continue;
        if (db_table_set_has(&r->order.overtaken, table))
            return false;
        r->step->result.keeps_writer = true;
    }
    return true;
}

void db_rowids_reserve(struct db_rowids *r, const struct wire_reservations *reserved)
{
    r->reserved = reserved;
    hook_update(r);
}

void db_rowids_begin(struct db_rowids *r, struct db_step *step, struct slice replayed)
{
    r->step = step;
    r->replayed = replayed;
    r->wrote_own_table = NULL;
    r->position_count = r->last_table = 0;
    hook_update(r);
    buf_init(&r->listed, LISTED_MAX * WIRE_ROWID_BYTES);
}

void db_rowids_end(struct db_rowids *r, struct buf *receipt)
{
    const struct slice listed = buf_slice(&r->listed);

    if (receipt) /* without a rowid that was appended in part */
        wire_receipt_end(receipt,
                         slice_of(listed.data, listed.len - listed.len % WIRE_ROWID_BYTES));
    buf_fini(&r->listed);
    r->step = NULL;
}
