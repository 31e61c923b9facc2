/* db_rowids.c — chooses the rowids that SQLite generates on the writer, through the hook of
 * tools/cmake/sqlite_rowid_hook.inc (internals/transactions.md, "Suspend and replay").
 *
 *   any write                     gets a rowid above all that are reserved
 *   a concurrent transaction      also reserves that rowid, and lists it in its receipt
 *   the replay of such a step     gets the listed rowids again, unless a row has them now
 *
 * In an ordered table, a concurrent transaction gets its rowids like any write, and keeps the writer. */
#include "db_int.h"

#define ORDERED_TABLES "rqlite_ordered_tables"

enum { LISTED_MAX = 1024 }; /* in one receipt */
enum { ORDERED_TABLES_MAX = 1024 };

/* ---- ordered tables -------------------------------------------------------------------------- */

static uint32_t name_hash_nocase(struct slice name)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < name.len; i++)
        hash = prng_mix(hash, slice_byte_lower(name.data[i]));
    return (uint32_t)hash;
}

static bool is_ordered(const struct db_rowids *r, const char *table)
{
    const struct slice hashes = buf_slice(&r->ordered);

    if (r->orders_all)
        return true;
    const uint32_t hash = hashes.len > 0 ? name_hash_nocase(slice_str(table)) : 0;
    for (size_t at = 0; at < hashes.len; at += sizeof(hash))
        if (get_u32(hashes.data + at) == hash)
            return true;
    return false;
}

/* sqlite3_table_column_metadata finds no views. Returns a SQLite code; SQLITE_ERROR: there is none. */
static int table_find(sqlite3 *conn, const char *name)
{
    return sqlite3_table_column_metadata(conn, "main", name, NULL, NULL, NULL, NULL, NULL, NULL);
}

/* The user may have meant any table: the name can be misspelled, or its table can have been renamed.
 * An error would stop programs that declare a table before they create it. */
static void all_tables_order(struct db *d, const char *name, bool is_reported)
{
    d->writer.replay.rowids.orders_all = true;
    if (!is_reported)
        env_warn(d->env, "store",
                 "%s" ORDERED_TABLES " has the name '%.100s', but no ordinary table has it, so all "
                 "tables are ordered and concurrent inserts wait for each other; correct or delete "
                 "that row",
                 text_or(d->config.label, ""), name);
}

/* Returns a SQLite code. */
static int ordered_names_read(struct db *d, bool is_reported)
{
    static const char sql[] = "SELECT name, name COLLATE NOCASE IN (SELECT name FROM "
                              "main.sqlite_schema WHERE rootpage=0 AND type='table') AS is_virtual "
                              "FROM main." ORDERED_TABLES;
    struct db_rowids *r = &d->writer.replay.rowids;
    sqlite3_stmt *s = NULL;
    int rc = sqlite3_prepare_v2(d->writer.conn, sql, -1, &s, NULL);

    while (rc == SQLITE_OK && !r->orders_all && sqlite3_step(s) == SQLITE_ROW) {
        const char *name = text_or((const char *)sqlite3_column_text(s, 0), "");
        if (sqlite3_column_int(s, 1) || table_find(d->writer.conn, name) != SQLITE_OK) {
            all_tables_order(d, name, is_reported);
        } else {
            db_append_u32(&r->ordered, name_hash_nocase(slice_str(name)));
            r->orders_all = r->ordered.failed != 0; /* the list is incomplete */
        }
    }
    return rc == SQLITE_OK ? sqlite3_finalize(s) : rc;
}

/* Call it if no table has the name of the list. Returns as db_rowids_ordered_read. */
static int view_refuse(sqlite3 *conn, struct err_text *why)
{
    sqlite3_stmt *s = NULL;
    const int rc = sqlite3_prepare_v2(conn, "SELECT 1 FROM main." ORDERED_TABLES, -1, &s, NULL);

    (void)sqlite3_finalize(s);
    if (rc == SQLITE_OK)
        return err_set(why, ERR_SQL, ORDERED_TABLES " is a view: replace it with a table");
    return rc == SQLITE_ERROR ? 0 : db_machine_code(rc);
}

/* Returns as db_rowids_ordered_read. */
static int ordered_read(struct db *d, struct err_text *why)
{
    struct db_rowids *r = &d->writer.replay.rowids;
    const bool is_reported = r->orders_all;
    int rc = table_find(d->writer.conn, ORDERED_TABLES);

    buf_reset(&r->ordered, 0);
    r->orders_all = false;
    if (rc == SQLITE_ERROR)
        return view_refuse(d->writer.conn, why);
    if (rc == SQLITE_OK)
        rc = ordered_names_read(d, is_reported);
    if (rc == SQLITE_ERROR)
        return err_set(why, ERR_SQL, "cannot read the column `name` of " ORDERED_TABLES ": %s",
                       sqlite3_errmsg(d->writer.conn));
    return rc == SQLITE_OK ? 0 : db_machine_code(rc);
}

int db_rowids_ordered_read(struct db_writer *writer, struct err_text *why)
{
    const enum db_authorizer_mode mode = writer->authorizer.mode;

    writer->authorizer.mode = DB_AUTHORIZER_OFF;
    const int rc = ordered_read(LIST_ENTRY(writer, struct db, writer), why);
    writer->authorizer.mode = mode;
    return rc;
}

/* ---- the hook -------------------------------------------------------------------------------- */

static struct db_replay *replay_of(struct db_sqlite_hook *hook)
{
    return LIST_ENTRY(hook, struct db_replay, hook);
}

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

static long long choose(struct db_sqlite_hook *hook, const char *name, unsigned root,
                        long long next, int is_autoincrement)
{
    struct db_rowids *r = &replay_of(hook)->rowids;
    const uint32_t table = db_rowids_table(name);
    const int64_t unused = above(r->reserved, table, next);
    struct wire_rowid chosen = {table, above(&r->deleted, root, unused)};

    if (!r->step)
        return unused;
    if (is_ordered(r, name)) {
        r->step->result.keeps_writer = true;
        return unused;
    }
    if (listed_next(r, table, &chosen.rowid)) {
        /* AUTOINCREMENT never repeats a rowid. If the reservation was lost with a leader, another row
         * may have had this one, and been deleted since. The digest must differ then. */
        const bool is_reserved =
            chosen.rowid <= wire_reservations_highest(&r->step->reserved, table);
        if (is_autoincrement && chosen.rowid < unused && !is_reserved)
            db_results_add_rowid(&replay_of(hook)->results, unused);
    } else if (r->replayed.len / WIRE_ROWID_BYTES == LISTED_MAX) {
        chosen.rowid = next; /* the list is incomplete: do not skip the step's own reservation */
    }
    wire_rowid_put(&r->listed, chosen);
    if (!wire_reservations_add(&r->step->reserved, chosen) || r->listed.failed)
        r->step->result.keeps_writer = true;
    return chosen.rowid;
}

/* Clients compute the rowids of a statement from the last one and from the number of rows. So they
 * have seen all of them. */
static void report(struct db_sqlite_hook *hook, long long rowid)
{
    struct db_replay *replay = replay_of(hook);

    if (replay->rowids.step)
        db_results_add_rowid(&replay->results, rowid);
}

/* A replay would take the old rows for later ones if the transaction used their rowids again. That can
 * still happen if there is no room. */
static void on_deleted(struct db_sqlite_hook *hook, unsigned root, long long rowid)
{
    (void)wire_reservations_add(&replay_of(hook)->rowids.deleted, (struct wire_rowid){root, rowid});
}

/* While no rowid is reserved, SQLite need not look up the name of a table. */
static void hook_update(struct db_rowids *r)
{
    struct db_sqlite_hook *hook = &LIST_ENTRY(r, struct db_replay, rowids)->hook;

    hook->choose = r->step || (r->reserved && r->reserved->count > 0) ? choose : NULL;
}

/* ---- steps ----------------------------------------------------------------------------------- */

void db_rowids_init(struct db_replay *r)
{
    r->hook.report = report;
    r->hook.deleted = on_deleted;
    buf_init(&r->rowids.ordered, ORDERED_TABLES_MAX * sizeof(uint32_t));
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
    r->position_count = 0;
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
