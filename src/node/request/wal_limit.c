/* wal_limit.c — limits how much SQLite's WAL grows because of slow reads and backups.
 *
 * Each of them sees the database as it was at its start. SQLite restarts its WAL only when none of
 * them needs its content (sqlite.org/wal.html, "Avoiding Excessively Large WAL Files"). If the
 * database is in memory, the WAL is too. So reads that are slower than the database changes are
 * canceled. */
#include "node_int.h"

void wal_limit_hold(struct request_pending *req)
{
    ASSERT(req->read.hold == HOLD_NONE);
    req->read.hold = HOLD_WAL;
    req->read.wal_bytes = req->node->request.apply.state.wal_used_bytes;
}

static bool is_too_slow(const struct request_pending *req)
{
    const struct db_state *s = &req->node->request.apply.state;
    /* If the WAL was restarted, all its content is newer than the read. */
    uint64_t grown = s->wal_used_bytes >= req->read.wal_bytes
                         ? s->wal_used_bytes - req->read.wal_bytes
                         : s->wal_used_bytes;

    return grown > req->node->config.limits.held_wal_bytes && grown > s->main_bytes;
}

static void end(struct request_pending *req)
{
    static const char *const texts[] = {
        "the query was too slow: too much was written meanwhile; ask for less at a time",
        "the backup was too slow: too much was written meanwhile",
    };

    env_log(req->node->env, req->backup ? "backup" : "db",
            "ended one %s: more was written meanwhile than the database has, and SQLite's WAL "
            "cannot be restarted before it ends",
            req->backup ? "backup" : "query");
    request_pending_fail(req, ERR_CANCELED, texts[req->backup != NULL]);
}

void wal_limit_check(struct node *n)
{
    if (n->request.backup_count + n->request.readers_busy == 0 ||
        n->request.apply.state.wal_used_bytes <= n->config.limits.held_wal_bytes)
        return; /* this function is called after every job */
    for (uint32_t i = 0; i < n->request.table.cap; i++) {
        struct request_pending *req = n->request.table.slots[i];
        if (req && req->state != REQUEST_FREE && req->read.hold != HOLD_NONE &&
            req->client != CLIENT_GONE && !req->replying && is_too_slow(req))
            end(req);
    }
}
