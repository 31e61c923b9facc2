/* db_merge_sequences.c — gives the file the counters of AUTOINCREMENT. They can be above all rows, so the
 * rows do not bring them: the highest one may have been deleted, and a rebuild copies only those that exist. */
#include "db_migration_int.h"

#define SEQUENCES "temp.\"rqlited sequences\""

/* sqlite_sequence has no index, so all its rows are changed together. */
static const char apply_sql[] =
    "UPDATE main.sqlite_sequence SET seq = s.seq FROM " SEQUENCES " s"
    " WHERE s.name = sqlite_sequence.name AND (s.is_lowered OR s.seq > sqlite_sequence.seq);"
    "INSERT INTO main.sqlite_sequence SELECT name, seq FROM " SEQUENCES
    " WHERE seq > 0 AND name NOT IN (SELECT name FROM main.sqlite_sequence WHERE name NOTNULL);"
    "DELETE FROM " SEQUENCES;

/* Returns the counter of each of m->tables; the caller frees them with mem_free, also after an error.
 * *rc: 0, or as db_machine_code. */
static int64_t *sequences_read(const struct db_merge *m, const struct db_schema *source, int *rc)
{
    int64_t *all = mem_zalloc(mem_array_bytes(m->table_count + 1, sizeof(*all)));

    *rc = all ? 0 : ERR_NOMEM;
    if (!all || !db_schema_find(source, "table", "sqlite_sequence"))
        return all;
    sqlite3_stmt *rows = db_schema_prepare(source, "SELECT name, seq FROM main.sqlite_sequence");
    while (rows && sqlite3_step(rows) == SQLITE_ROW) {
        const struct db_merge_table *t = db_merge_table_from(m, slice_str(db_column_text(rows, 0)));
        if (t)
            all[t - m->tables] = sqlite3_column_int64(rows, 1);
    }
    *rc = db_statement_finish(rows, true);
    return all;
}

int db_merge_sequences_plan(struct db_merge *m, const struct db_schema *source,
                            struct err_text *why)
{
    int rc = 0;
    int64_t *all = sequences_read(m, source, &rc);

    for (struct db_merge_table *t = m->tables; rc == 0 && t < m->tables + m->table_count; t++) {
        const struct db_object *old = db_schema_find(source, "table", t->source_name);
        const struct db_object *now = db_schema_find(&m->target, "table", t->target_name);
        t->sequence = all[t - m->tables];
        /* In any other table, a lower counter is one that the migration has set. */
        t->is_rebuilt = old->root != now->root || strcmp(old->sql, now->sql) != 0;
    }
    mem_free(all);
    if (rc)
        return db_merge_failed(rc, why);
    return db_exec(m->target.conn, "CREATE TABLE " SEQUENCES "(name PRIMARY KEY, seq, is_lowered)",
                   why);
}

int db_merge_sequences_apply(struct db_merge *m, struct err_text *why)
{
    bool has_changes = false;
    int rc = 0;
    int64_t *all = sequences_read(m, &m->states[DB_AFTER]->schema, &rc);

    rc = db_merge_failed(rc, why);
    for (struct db_merge_table *t = m->tables; rc == 0 && t < m->tables + m->table_count; t++) {
        const struct db_object *now = db_schema_find(&m->target, "table", t->target_name);
        const int64_t sequence = all[t - m->tables];
        if ((t->is_rebuilt || sequence != t->sequence) && t->target &&
            sql_has_word(slice_str(now->sql), "AUTOINCREMENT")) {
            rc = db_merge_exec(m, why, "INSERT INTO " SEQUENCES " VALUES(%Q, %lld, %d)", now->name,
                               (long long)sequence, sequence < t->sequence);
            has_changes = true;
        }
        t->sequence = sequence;
        t->is_rebuilt = false;
    }
    mem_free(all);
    return rc == 0 && has_changes ? db_exec(m->target.conn, apply_sql, why) : rc;
}
