/* wal_limit.c — limits how much SQLite's WAL grows because of slow reads and backups.
 *
 * Each of them sees the database as it was at its start. SQLite restarts its WAL only when none of
 * them needs its content (sqlite.org/wal.html, "Avoiding Excessively Large WAL Files"). If the
 * database is in memory, the WAL is too. So reads that are slower than the database changes are
 * canceled. */
#include "node_int.h"

void wal_limit_hold(struct request_pending *w)
{
    w->read.hold = HOLD_WAL;
    w->read.wal_bytes = w->node->request.apply.state.wal_used_bytes;
}

static bool is_too_slow(const struct request_pending *w)
{
    const struct db_state *s = &w->node->request.apply.state;
    /* If the WAL was restarted, all its content is newer than the read. */
    uint64_t grown = s->wal_used_bytes >= w->read.wal_bytes ? s->wal_used_bytes - w->read.wal_bytes
                                                            : s->wal_used_bytes;

    return grown > w->node->config.limits.held_wal_bytes && grown > s->main_bytes;
}

static void end(struct request_pending *w)
{
    static const char *const texts[] = {
        "the query was too slow: too much was written meanwhile; ask for less at a time",
        "the backup was too slow: too much was written meanwhile",
    };

    env_log(w->node->env, w->backup ? "backup" : "db",
            "ended one %s: more was written meanwhile than the database has, and SQLite's WAL "
            "cannot be restarted before it ends",
            w->backup ? "backup" : "query");
    request_pending_fail(w, ERR_CANCELED, texts[w->backup != NULL]);
}

void wal_limit_check(struct node *n)
{
    if (n->request.backup_count + n->request.readers_busy == 0 ||
        n->request.apply.state.wal_used_bytes <= n->config.limits.held_wal_bytes)
        return; /* this function is called after every job */
    for (uint32_t i = 0; i < n->request.table.cap; i++) {
        struct request_pending *w = n->request.table.slots[i];
        if (w && w->state != REQUEST_FREE && w->read.hold != HOLD_NONE &&
            w->client != CLIENT_GONE && !w->replying && is_too_slow(w))
            end(w);
    }
}
