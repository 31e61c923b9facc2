/* db_savepoints.c — follows SAVEPOINT, RELEASE and ROLLBACK TO, for which SQLite has no hook. */
#include "db_savepoints.h"

#include <rq/sql.h>
#include <rq/util/assert.h>

enum { KEEP_BYTES = 64 * 1024 }; /* memory that an emptied stack keeps */

struct savepoint {
    uint64_t name_hash;
    size_t len; /* of the record */
};

void db_savepoints_init(struct db_savepoints *s)
{
    s->committed_len = 0;
    buf_init(&s->stack, INT32_MAX); /* SQLite's memory limits their number */
}

void db_savepoints_fini(struct db_savepoints *s)
{
    buf_fini(&s->stack);
}

void db_savepoints_commit(struct db_savepoints *s, size_t len)
{
    s->committed_len = len;
    buf_reset(&s->stack, KEEP_BYTES);
}

/* Handles RELEASE or ROLLBACK TO of the newest savepoint whose name has this hash. Both remove all
 * later savepoints, but ROLLBACK TO keeps the named one. */
static bool savepoint_end(struct db_savepoints *s, uint64_t hash, bool rollback, size_t *len)
{
    struct savepoint p;

    ASSERT(buf_len(&s->stack) % sizeof(p) == 0);
    for (size_t end = buf_len(&s->stack); end > 0; end -= sizeof(p)) {
        memcpy(&p, buf_slice(&s->stack).data + end - sizeof(p), sizeof(p));
        if (p.name_hash != hash)
            continue;
        buf_truncate(&s->stack, rollback ? end : end - sizeof(p));
        if (rollback)
            *len = p.len;
        return rollback;
    }
    return false;
}

bool db_savepoints_follow(struct db_savepoints *s, sqlite3_stmt *stmt, size_t *len)
{
    if (!sqlite3_stmt_readonly(stmt)) /* statements that control savepoints count as read-only */
        return false;
    const struct sql_control control = sql_control_parse(slice_str(sqlite3_sql(stmt)));
    const struct savepoint p = {.name_hash = control.name, .len = *len};
    if (control.kind == SQL_CONTROL_SAVEPOINT)
        (void)buf_append(&s->stack, &p, sizeof(p));
    else if (control.kind == SQL_CONTROL_RELEASE || control.kind == SQL_CONTROL_ROLLBACK_TO)
        return savepoint_end(s, control.name, control.kind == SQL_CONTROL_ROLLBACK_TO, len);
    return false;
}
