/* database_recovery.c — before raft/peers.json is applied: finds the last entry that the catalog or a
 * database contains although the log lacks it, as after an interrupted catch-up. A leader without it
 * would use these indexes again: the databases would skip its writes, and a new database could get the
 * files of another one. */
#include "node_int.h"
#include <rq/util/hex.h>

struct search {
    struct node *node;
    uint64_t index; /* of that entry; 0: none */
    bool failed;
};

/* An entry before the first run was compacted. Its term is unknown, and it counts as present. */
static bool log_has(const struct node *n, uint64_t index, uint64_t term)
{
    uint32_t run = n->start.run_count;

    while (run > 0 && n->start.runs[run - 1].first_index > index)
        run--;
    return index <= n->start.recovered.last_index &&
           (run == 0 || n->start.runs[run - 1].term == term);
}

/* The stored catalog may be older than the files. A database without a valid record serves nothing. */
static bool directory_visit(void *ctx, const char *name, const struct env_file_facts *facts)
{
    struct search *s = ctx;
    struct node *n = s->node;
    char dir[DB_PATH_MAX], path[DB_PATH_MAX + 32], main_path[DB_PATH_MAX + 32];
    struct snapshot_place place = {
        .lazy = true, .main_path = main_path, .live = n->config.db.on_disk};
    struct snapshot_store *store = NULL;
    struct err_text why;
    uint64_t id;

    if (facts->kind != ENV_KIND_DIRECTORY || strlen(name) != 2 * sizeof(id) ||
        !hex_parse(slice_str(name), &id) || id == 0)
        return true;
    const struct catalog_record *record = catalog_find_id(&n->catalog, id);
    place.durable_index = record ? record->database.local.stored_index : 0;
    catalog_database_dir(n->dir, id, dir, sizeof(dir));
    (void)snprintf(path, sizeof(path), "%s/snapshot", dir);
    (void)snprintf(main_path, sizeof(main_path), "%s/db.sqlite", dir);
    s->failed = snapshot_store_open_placed(n->env, path, &place, &store, &why) == ERR_IO;
    const struct snapshot_metadata *m = store ? snapshot_store_now(store) : NULL;
    if (m && m->index > s->index && !log_has(n, m->index, m->term))
        s->index = m->index;
    snapshot_store_close(store);
    return !s->failed;
}

int database_recovery_check(struct node *n, struct peers_recovery *r)
{
    struct search s = {.node = n};
    struct env_file_facts facts;
    char path[DB_PATH_MAX + 32];

    (void)snprintf(path, sizeof(path), "%s/raft/peers.json", n->dir);
    if (env_file_stat(n->env, path, &facts) == ERR_NOT_FOUND)
        return 0;
    (void)snprintf(path, sizeof(path), "%s/databases", n->dir);
    const int rc = env_dir_scan(n->env, path, directory_visit, &s);
    if (s.failed) /* not within the scan, which must close its directory */
        env_halt(n->env, "a database cannot be opened: the machine failed");
    if (rc && rc != ERR_NOT_FOUND)
        return err_set(&n->start.why, rc, "failed to recover node: %.300s: %s", path,
                       err_text_of(rc));
    const struct snapshot_tasks *stored = &n->default_db->snapshot.stored; /* it is elsewhere */
    if (stored->index > s.index && !log_has(n, stored->index, stored->term))
        s.index = stored->index;
    if (n->catalog.index > n->start.recovered.last_index && n->catalog.index > s.index)
        s.index = n->catalog.index;
    /* Entries that were never committed can make the log longer than a fetched catalog. */
    const struct catalog_origin *origin = &n->snapshot.catalog.origin;
    if (origin->index > s.index && !log_has(n, origin->index, origin->term))
        s.index = origin->index;
    r->ahead_index = s.index;
    return 0;
}
