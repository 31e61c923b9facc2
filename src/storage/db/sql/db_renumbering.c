/* db_renumbering.c — compares the rowids of each captured table before and after a VACUUM. New rowids have
 * the order of the old ones and no holes, so all rowids are the same if the lowest and the highest are. */
#include "db_renumbering.h"

struct range {
    int64_t lowest, highest; /* both 0: the table has no rowids, or no events */
    bool is_known;
};

static struct range range_read(struct db_events *e, struct db_schema *s, struct db_object *o)
{
    struct range r = {.is_known = true};
    struct db_table *t;

    if (!db_object_has_rows(o) || !db_events_include(e, s, o))
        return r;
    if (db_schema_table(s, o, &t) != 0 || (t->has_rowid && !t->rowid))
        return (struct range){.is_known = false};
    if (!t->has_rowid)
        return r;
    sqlite3_stmt *query =
        db_schema_prepare(s, "SELECT (SELECT min(%s) FROM %s), (SELECT max(%s) FROM %s)", t->rowid,
                          t->from, t->rowid, t->from);
    r.is_known = query && sqlite3_step(query) == SQLITE_ROW;
    if (r.is_known) {
        r.lowest = sqlite3_column_int64(query, 0);
        r.highest = sqlite3_column_int64(query, 1);
    }
    (void)sqlite3_finalize(query);
    return r;
}

void db_renumbering_begin(struct db_events *e, struct db_schema *s, struct buf *ranges)
{
    buf_reset(ranges, 0);
    for (uint32_t i = 0; i < s->count; i++) {
        const struct range r = range_read(e, s, &s->objects[i]);
        e->no_memory |= buf_append(ranges, &r, sizeof(r)) != 0;
    }
}

void db_renumbering_end(struct db_events *e, struct db_schema *s, const struct buf *ranges)
{
    struct range before;

    for (uint32_t i = 0; i < s->count && i < buf_len(ranges) / sizeof(before); i++) {
        const struct range now = range_read(e, s, &s->objects[i]);
        memcpy(&before, buf_slice(ranges).data + i * sizeof(before), sizeof(before));
        if (!before.is_known || !now.is_known)
            db_events_gap(e, s->objects[i].name, DB_GAP_UNREADABLE);
        else if (before.lowest != now.lowest || before.highest != now.highest)
            db_events_gap(e, s->objects[i].name, "VACUUM has given its rows other rowids");
    }
}
