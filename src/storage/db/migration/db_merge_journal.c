/* db_merge_journal.c — reads the changes of a round from the journal of the original (db_journal.c).
 *
 * They are copied into a temporary table, in groups. Each table is a group of its own, except that all tables
 * which new triggers use form one. */
#include "db_migration_int.h"

enum { ORDERED_GROUP = -1 };
enum { WALL, SUM_BEFORE, SUM_AFTER, CHANGES };

#define ROWS_SQL "SELECT wall, sum_before, sum_after, changes FROM journal WHERE number "

/* After the entry ?1. */
static const char later_rows_sql[] = ROWS_SQL "> ?1 ORDER BY number";

/* After the state with the sum ?2, which became the base ?1. The id of a database is the index of its
 * creation, and it was copied after that. A write that had begun before can still be missing in it. */
static const char rows_after_base_sql[] =
    ROWS_SQL ">= coalesce("
             "(SELECT min(number) FROM journal WHERE sum_before = ?2 AND log_index >= ?1),"
             "(SELECT max(number) FROM journal WHERE sum_before = ?2 AND sum_after <> ?2),"
             "(SELECT min(number) FROM journal WHERE log_index >= ?1)) ORDER BY number";

struct reading {
    struct db_merge *merge;
    sqlite3_stmt *insert;
    struct db_change change;
    uint64_t count; /* of the changes */
    uint64_t sum;   /* of the state after them */
};

static int64_t group_of(const struct db_merge *m, const struct db_merge_table *t)
{
    return !t || db_merge_is_ordered(m, t) ? ORDERED_GROUP : t - m->tables;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* encoded: r->change. */
static int change_keep(struct reading *r, struct slice encoded, int64_t wall_ns)
{
    struct db_merge_table *t = db_merge_table_from(r->merge, r->change.table);

    /* The table may have had another definition for a while. Its effect then shows the gap. */
    if (!t || !t->target || t->column_count != r->change.column_count)
        return 0;
    t->round.has_recorded_changes = true;
    t->round.has_delete |= !r->change.exists[DB_AFTER];
    t->round.effect += db_change_effect(&r->change);
    (void)sqlite3_bind_int64(r->insert, 1, group_of(r->merge, t));
    (void)sqlite3_bind_int64(r->insert, 2, (sqlite3_int64)r->count++);
    (void)sqlite3_bind_int64(r->insert, 3, wall_ns);
    db_value_bind(r->insert, 4, &(struct db_value){.type = DB_BLOB, .bytes = encoded});
    (void)sqlite3_step(r->insert);
    const int rc = sqlite3_reset(r->insert);
    return rc == SQLITE_OK ? 0 : db_machine_code(rc);
}

static int row_read(struct reading *r, sqlite3_stmt *row)
{
    int rc = 0;

    r->merge->is_journal_complete &= r->sum == (uint64_t)sqlite3_column_int64(row, SUM_BEFORE);
    r->sum = (uint64_t)sqlite3_column_int64(row, SUM_AFTER);
    for (struct slice rest = db_column_blob(row, CHANGES); rc == 0 && rest.len > 0;) {
        const uint8_t *start = rest.data;
        rc = db_change_take(&rest, &r->change);
        if (rc == 0)
            rc = change_keep(r, slice_of(start, (size_t)(rest.data - start)),
                             sqlite3_column_int64(row, WALL));
    }
    return rc;
}

static int rows_read(struct reading *r, sqlite3 *keys)
{
    const struct db_past *before = r->merge->states[DB_BEFORE];
    const bool is_base = before->db != r->merge->states[DB_AFTER]->db;
    sqlite3_stmt *rows = NULL;

    int rc =
        sqlite3_prepare_v2(keys, is_base ? rows_after_base_sql : later_rows_sql, -1, &rows, NULL);
    if (rc != SQLITE_OK)
        return rc == SQLITE_ERROR ? 0 : db_machine_code(rc); /* nothing was ever recorded */
    (void)sqlite3_bind_int64(
        rows, 1, (sqlite3_int64)(is_base ? before->db->config.id : before->state.last_index));
    if (is_base)
        (void)sqlite3_bind_int64(rows, 2, (sqlite3_int64)before->journal_sum);
    while (rc == 0 && sqlite3_step(rows) == SQLITE_ROW)
        rc = row_read(r, rows);
    const int finished = db_statement_finish(rows, true);
    return rc ? rc : finished;
}

int db_merge_journal_read(struct db_merge *m, struct err_text *why)
{
    struct reading r = {.merge = m, .sum = m->states[DB_BEFORE]->journal_sum};
    sqlite3 *keys = NULL;

    for (struct db_merge_table *t = m->tables; t < m->tables + m->table_count; t++)
        t->round = (struct db_merge_round_table){.effect = 0};
    m->is_journal_complete = true;
    int rc = db_exec(m->target.conn,
                     "CREATE TEMP TABLE IF NOT EXISTS \"rqlited changes\"(part, number, wall,"
                     " change, PRIMARY KEY(part, number)); DELETE FROM temp.\"rqlited changes\"",
                     why);
    rc = rc ? rc : db_past_keys_open(m->states[DB_AFTER], &keys, why);
    if (rc == 0) {
        r.insert = db_schema_prepare(&m->target,
                                     "INSERT INTO temp.\"rqlited changes\" VALUES(?, ?, ?, ?)");
        rc = db_merge_failed(r.insert ? rows_read(&r, keys) : ERR_NOMEM, why);
    }
    m->is_journal_complete &= r.sum == m->states[DB_AFTER]->journal_sum;
    (void)sqlite3_finalize(r.insert);
    db_change_fini(&r.change);
    db_conn_close(keys);
    db_past_keys_release(m->states[DB_AFTER]);
    return rc;
}

/* ---- applying -------------------------------------------------------------------------------- */

int db_merge_journal_apply(struct db_merge *m, struct db_merge_table *t, struct err_text *why)
{
    const int64_t now_ns = db_exec_context()->wall_ns;
    struct db_change change = {.columns = NULL};
    sqlite3_stmt *rows = db_schema_prepare(
        &m->target,
        "SELECT wall, change FROM temp.\"rqlited changes\" WHERE part = %lld ORDER BY number",
        (long long)group_of(m, t));
    int rc = 0;

    while (rc == 0 && rows && sqlite3_step(rows) == SQLITE_ROW) {
        struct slice encoded = db_column_blob(rows, 1);
        /* A new trigger sees the time of the write. */
        db_context_repeatable(sqlite3_column_int64(rows, 0), NULL, 0);
        rc = db_merge_failed(db_change_take(&encoded, &change), why);
        if (rc == 0)
            rc = db_merge_change_apply(
                &(struct db_merge_step){m, db_merge_table_from(m, change.table), &change, why});
    }
    db_context_repeatable(now_ns, NULL, 0);
    db_change_fini(&change);
    const int finished = db_statement_finish(rows, true);
    return rc ? rc : db_merge_failed(finished, why);
}
