/* main_file_guard.c — holds the main files on both sides of a replacement.
 *
 * SQLite in another process finds the WAL and its index by their names. It would combine those of the new
 * file with the old one, or create its own while the node has none. So the new file is locked before it gets
 * its name, and the old one stays locked as long as another process has it open.
 *
 * Closing the old file frees it, which takes a second for 5 GB. That is left to a task for which no write
 * waits.
 *
 * All functions run in tasks of the stored snapshot. */
#include "snapshot_module_int.h"

#include <rq/sqlite_lock.h>

static void retired_close(struct main_file_guard *g, uint32_t i)
{
    ASSERT(i < g->retired_count);
    env_file_close(g->retired[i]);
    g->retired_count--;
    for (; i < g->retired_count; i++)
        g->retired[i] = g->retired[i + 1];
}

void main_file_guard_retire(struct database *d, struct env_file *old)
{
    struct main_file_guard *g = &d->snapshot->guard;

    if (!old)
        return;
    if (g->retired_count == RETIRED_FILES_MAX)
        retired_close(g, 0);
    g->retired[g->retired_count++] = old;
}

void main_file_guard_release(struct database *d)
{
    struct main_file_guard *g = &d->snapshot->guard;

    for (uint32_t i = g->retired_count; i-- > 0;)
        if (!database_is_shared(d) || !env_file_is_open_elsewhere(g->retired[i]))
            retired_close(g, i);
}

int main_file_guard_place(struct database *d, struct err_text *why)
{
    struct main_file_guard *g = &d->snapshot->guard;
    struct snapshot_store *store = d->snapshot->stored.store;

    ASSERT(d->live);
    if (database_is_shared(d) && !g->next) {
        g->next = snapshot_main_take(store);
        if (g->next) /* after a failure, db_open tries again */
            (void)!sqlite_lock_exclude_others(g->next);
    }
    const int rc = snapshot_place_finalize(store, why);
    if (rc) /* their space may be needed */
        main_file_guard_release(d);
    return rc;
}

void main_file_guard_cancel(struct database *d)
{
    env_file_close(d->snapshot->guard.next);
    d->snapshot->guard.next = NULL;
}

void main_file_guard_close(struct database *d)
{
    struct main_file_guard *g = &d->snapshot->guard;

    main_file_guard_cancel(d);
    while (g->retired_count > 0)
        retired_close(g, 0);
}
