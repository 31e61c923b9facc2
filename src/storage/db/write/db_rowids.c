/* db_rowids.c — chooses the rowids that SQLite generates on the writer, through the hook of
 * tools/cmake/sqlite_rowid_hook.inc (docs/decisions/0083).
 *
 *   any write                     gets a rowid above all that are reserved
 *   a concurrent transaction      also reserves that rowid, and lists it in its receipt
 *   the replay of such a step     gets the listed rowids again, unless a row has them now
 *
 * Correctness does not depend on this: if the client has seen another rowid, the replay conflicts. */
#include "db_int.h"

enum { LISTED_MAX = 1024 }; /* in one receipt */

#if RQ_SQLITE_HAS_ROWID_HOOK

/* Finds the next rowid that the replayed step had for this table. Each table has its own position,
 * because a trigger or a virtual table may now insert more or fewer rows into another one. */
static bool listed_next(struct db_rowids *r, uint32_t root, int64_t *rowid)
{
    const size_t count = r->replayed.len / WIRE_ROWID_BYTES;
    uint32_t table = 0;

    while (table < r->position_count && r->positions[table].root != root)
        table++;
    if (table == WIRE_RESERVATIONS_MAX)
        return false;
    if (table == r->position_count)
        r->positions[r->position_count++] = (struct db_rowids_position){.root = root};
    while (r->positions[table].next < count) {
        const struct wire_rowid listed = wire_rowid_at(r->replayed, r->positions[table].next++);
        if (listed.root == root) {
            *rowid = listed.rowid;
            return true;
        }
    }
    return false;
}

static int64_t above(const struct wire_reservations *all, uint32_t root, int64_t next)
{
    const int64_t highest = all ? wire_reservations_highest(all, root) : INT64_MIN;

    return highest >= next && highest < INT64_MAX ? highest + 1 : next;
}

/* AUTOINCREMENT never repeats a rowid. If a reservation was lost with a leader, another row may have
 * had the listed rowid, and been deleted since. The replay then gets the unused one.
 *
 * Reserving that one would also cover the lost ones below it. So a second entry of the reservations,
 * with the complement of the root page, holds the rowid up to which they are lost. */
static int64_t autoincrement_choose(struct db_step *step, int64_t listed, struct wire_rowid unused)
{
    const int64_t highest = wire_reservations_highest(&step->reserved, unused.root);
    const int64_t lost = wire_reservations_highest(&step->reserved, ~unused.root);

    if (listed >= unused.rowid || (listed > lost && listed <= highest))
        return listed;
    if (listed > highest || lost >= highest) /* otherwise a later step has valid reservations */
        (void)wire_reservations_add(&step->reserved,
                                    (struct wire_rowid){~unused.root, unused.rowid});
    return unused.rowid;
}

static sqlite3_int64 choose(void *hook, unsigned root, sqlite3_int64 next, int is_autoincrement)
{
    struct db_rowids *r = hook;
    struct wire_rowid chosen = {root, above(r->reserved, root, next)};
    int64_t listed;

    if (!r->step)
        return chosen.rowid;
    if (listed_next(r, root, &listed)) {
        chosen.rowid = is_autoincrement ? autoincrement_choose(r->step, listed, chosen) : listed;
    } else if (r->replayed.len / WIRE_ROWID_BYTES == LISTED_MAX) {
        chosen.rowid = next; /* the list is incomplete: do not skip the step's own reservation */
    }
    wire_rowid_put(&r->listed, chosen);
    if (!wire_reservations_add(&r->step->reserved, chosen) || r->listed.failed)
        r->step->result.keeps_writer = true;
    return chosen.rowid;
}

int db_rowids_install(struct db_rowids *r, sqlite3 *conn)
{
    r->choose = choose;
    return sqlite3_set_clientdata(conn, "rqlited rowid hook", r, NULL) ? ERR_NOMEM : 0;
}

#else

int db_rowids_install(struct db_rowids *r, sqlite3 *conn)
{
    (void)r;
    (void)conn;
    return 0;
}

#endif

void db_rowids_begin(struct db_rowids *r, struct db_step *step, struct slice replayed)
{
    r->step = step;
    r->replayed = replayed;
    r->position_count = 0;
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
