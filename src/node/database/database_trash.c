/* database_trash.c — the leader drops the databases that have been in the trash for a day, and the oldest
 * one while its disk or the catalog is nearly full (docs/internals/databases.md). */
#include "database_module_int.h"
#include <rq/node/clock.h>

enum {
    CHECK_MS = 1000,
    /* The files of a dropped database are removed only after the catalog was stored. */
    EVICTION_PAUSE_MS = 10 * 1000,
    DROPS_MAX = 64,
};

static void answered(void *ctx, const struct node_answer *a)
{
    (void)ctx, (void)a; /* a later check repeats a drop that has failed */
}

static void drop(struct node *n, const struct wire_database *d, const char *reason)
{
    const struct wire_catalog_change change = wire_trash_change(WIRE_CATALOG_DROP, d);
    struct node_request r = {.f = {.kind = WIRE_EXECUTE,
                                   .level = WIRE_LEVEL_WEAK,
                                   .timeout_ms = n->config.apply_timeout_ms},
                             .redirect = true};
    struct buf payload;

    env_log(n->env, "store", "dropping the database %s from the trash, because %s",
            d->trash.former_name, reason);
    buf_init(&payload, 1024);
    if (wire_cmd_catalog(&payload, &change) == 0) {
        r.f.payload = buf_slice(&payload);
        (void)!node_submit(n, &r, answered, NULL, NULL); /* or a later check does */
    }
    buf_fini(&payload);
}

/* Returns NULL if the trash may keep everything. */
static const char *shortage_of(struct node *n)
{
    (void)disk_reserve_spare(n); /* measures the space for the next check */
    const struct disk_space s = disk_reserve_space(n);
    if (s.is_low || s.free_bytes < 2 * s.reserve_bytes)
        return "little disk space is left";
    if (n->catalog.count > LIMIT_DATABASES / 10 * 9)
        return "the cluster has almost as many databases as it can have";
    return NULL;
}

void database_trash_check(struct node *n)
{
    const uint64_t now_ns = env_now_ns(n->env);
    const struct wire_database *oldest = NULL, *d;
    uint32_t position = 0, drop_count = 0;

    if (n->view.role != RAFT_LEADER || now_ns < n->pool->trash_check_ns)
        return;
    const int64_t expired_ns = node_time(n).earliest_ns - LIMIT_TRASH_S * (int64_t)ENV_S_NS;
    while (drop_count < DROPS_MAX && (d = catalog_trash_next(&n->catalog, &position))) {
        if (d->trash.since_ns <= expired_ns) {
            drop(n, d, "a day has passed");
            drop_count++;
        } else if (!oldest || d->trash.since_ns < oldest->trash.since_ns) {
            oldest = d;
        }
    }
    const char *shortage = oldest && drop_count == 0 ? shortage_of(n) : NULL;
    if (shortage)
        drop(n, oldest, shortage);
    n->pool->trash_check_ns = now_ns + (shortage ? EVICTION_PAUSE_MS : CHECK_MS) * ENV_MS_NS;
}
