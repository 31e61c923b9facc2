/* sim_service_check.c — the checks of the services at the end of a run. Consumers of changes, the
 * backup and the archive must catch up (L6). Then the cluster is paused, and a new node is restored
 * from the store, to the backup or to a point of the archive (B2). */
#include "sim_changes.h"
#include "sim_copy.h"
#include "sim_epoch.h"
#include "sim_peers.h"
#include "sim_tenant_model.h"
#include <inttypes.h>
#include <rq/node/export.h>
#include <rq/node/version.h>
#include <rq/util/date.h>
#include <stdlib.h>
#include <string.h>

enum { REFUSE_S = 5, CATCH_UP_S = 150, RESTORE_S = 60, RESTORE_ENTRY_MS = 50, RESTORE_MAX_S = 600 };
enum { VOTER_TIMEOUT_S = 300 }; /* the default of -cdc-config */

/* ---- L6 -------------------------------------------------------------------------------------- */

static const char endpoint_name[] = "the endpoint of the changes";
static const char tenant_endpoint_name[] = "the endpoint of a tenant";

/* Returns true if the archive has all databases as of this index. */
static bool backup_has_all(const struct sim_server *leader, uint64_t index)
{
    const uint64_t changed = catalog_last_change(node_catalog(leader->node), 0);
    const uint64_t cluster = node_export_position(leader->node).cluster_id;

    return sim_store_newest_index(&leader->sim->peers->store, cluster) >=
           (changed < index ? changed : index);
}

static bool reports_complete_round(struct sim_server *leader, uint64_t index)
{
    const uint64_t changed = catalog_last_change(node_catalog(leader->node), 0);
    const uint64_t needed = changed < index ? changed : index;
    int status = 0;

    if (needed == 0)
        return true;
    char *text =
        sim_single_request(leader->sim, leader, "GET", "/status?key=auto_backups.databases_index",
                           "", 5 * ENV_S_NS, &status);
    const bool is_complete = text && status == 200 && strtoull(text, NULL, 10) >= needed;
    free(text);
    return is_complete;
}

/* Returns the leader's record of a database of which the endpoint lacks rows; NULL: none. */
static const struct wire_database *undelivered_tenant(struct sim *s)
{
    const struct sim_server *leader = sim_leader(s);

    if (!s->tenants || !leader || !s->plan.captures ||
        s->plan.services.sink == SIM_SINK_STREAM_ONLY)
        return NULL;
    for (uint32_t i = 0; i < s->tenants->count; i++) {
        const struct sim_database *d = &s->tenants->databases[i];
        if (!d->name || d->name->changes % 2 != 0)
            continue;
        const struct catalog_record *r =
            catalog_find(node_catalog(leader->node), slice_str(d->name->text));
        if (r && !sim_changes_has_tenant(s, d, r->database.id))
            return &r->database;
    }
    return NULL;
}

/* A damaged file of the log cannot be read, and a member of an earlier release is not asked. */
static bool can_supply(struct sim_server *v, const struct sim_server *leader, uint64_t index)
{
    const struct sim *s = v->sim;

    if (!v->node || !v->open || node_export_first_index(v->node) > index ||
        sim_was_injected(s, SIM_FAMILY_ROT) || sim_was_injected(s, SIM_FAMILY_FLIP))
        return false;
    return v == leader || node_cluster_version(leader->node) >= CLUSTER_VERSION_1_4;
}

static bool reports_gap(struct sim_server *leader)
{
    int status = 0;
    char *text =
        sim_single_request(leader->sim, leader, "GET", "/status?key=auto_backups.archive.gaps", "",
                           5 * ENV_S_NS, &status);
    const bool has_gap = text && status == 200 && strtoull(text, NULL, 10) > 0;

    free(text);
    return has_gap;
}

/* The archive has reached `index`. It may have a gap before that only if no member has the first missing entry,
 * and the leader must report it. Returns what is wrong; NULL: nothing. */
static const char *gap_finding(struct sim_server *leader, uint64_t index)
{
    struct sim *s = leader->sim;
    const uint64_t cluster = node_export_position(leader->node).cluster_id;
    bool has_gap = false;
    struct sim_range r;

    if (s->plan.services.timestamp) /* the snapshots of its exports outlast their segments */
        return NULL;
    for (size_t i = 0; i < s->peers->store.count; i++) {
        if (!sim_store_range(&s->peers->store, i, &r) || r.cluster != cluster || r.last >= index)
            continue;
        has_gap = true;
        for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
            if (can_supply(v, leader, r.last + 1))
                return "the archive, with a gap whose entries a member has,";
    }
    return has_gap && !reports_gap(leader) ? "the archive, with a gap that /status hides," : NULL;
}

/* Returns the service that lacks the last row of the ledger, or the index; NULL: none. */
static const char *service_behind(struct sim *s, uint64_t row, uint64_t index)
{
    const struct sim_services *x = &s->plan.services;
    const struct sim_store *store = &s->peers->store;
    bool has_event = s->plan.captures && row % SIM_EPOCH_ROWS != 0; /* not the row of a load */
    uint64_t archived = 0;
    struct sim_range r;

    if (has_event && x->sink != SIM_SINK_STREAM_ONLY &&
        !sim_changes_has(&s->changes->delivered, row))
        return endpoint_name;
    if (undelivered_tenant(s))
        return tenant_endpoint_name;
    if (has_event && s->change_client && !sim_changes_has(&s->changes->streamed, row))
        return "the change stream";
    if (sim_store_is_remote(x) && x->stored != SIM_STORED_FOREIGN && !x->timestamp &&
        (x->refuses_conditions ? !store->has_backup : store->last_row != row))
        return "the backup";
    if (sim_store_is_remote(x) && !(sim_leader(s) && backup_has_all(sim_leader(s), index) &&
                                    reports_complete_round(sim_leader(s), index)))
        return "the backup of all databases";
    if (x->store == SIM_STORE_FILE && !x->timestamp &&
        (!sim_leader(s) || sim_store_inspect_file(s, sim_leader(s)) != row))
        return "the backup file";
    for (size_t i = 0; i < store->count; i++)
        archived = sim_store_range(store, i, &r) && r.last > archived ? r.last : archived;
    if (!sim_store_is_remote(x) || !x->archive)
        return NULL;
    return archived < index || !sim_leader(s) ? "the archive" : gap_finding(sim_leader(s), index);
}

/* Writes a request for the changes that the leader must deliver next. Returns false if its watermark
 * is not known. tenant NULL: of `default`. */
static bool next_changes_target(struct sim_server *leader, const struct wire_database *tenant,
                                char *out, size_t cap)
{
    int status = 0;

    if (tenant) {
        (void)snprintf(out, cap, "/databases/%s/db/changes?nofollow&after=%" PRIu64, tenant->name,
                       tenant->local.delivered_index);
        return true;
    }
    char *text = sim_single_request(leader->sim, leader, "GET", "/status?key=cdc.highwater_mark",
                                    "", 5 * ENV_S_NS, &status);
    const bool is_known = text && status == 200;
    if (is_known)
        (void)snprintf(out, cap, "/db/changes?nofollow&after=%llu", strtoull(text, NULL, 10));
    free(text);
    return is_known;
}

static bool running_voters_lack(struct sim *s, const char *target)
{
    bool all_lack = true;

    for (struct sim_server *v = s->servers; all_lack && v < s->servers + s->plan.node_count; v++) {
        int status = 0;
        if (v->stays_down || v->plan->replica)
            continue;
        char *text = sim_single_request(s, v, "GET", target, "", 5 * ENV_S_NS, &status);
        all_lack = text && strstr(text, "\"available_after\"");
        free(text);
    }
    return all_lack;
}

/* Delivery waits for a voter that alone may have some changes, until voter_timeout
 * (docs/use/changes.md). It must not wait if a running voter has them. */
static bool waits_for_lost_voter(struct sim *s, const struct wire_database *tenant)
{
    char target[256];
    bool has_lost_voter = false;

    if (!sim_leader(s) || !next_changes_target(sim_leader(s), tenant, target, sizeof(target)) ||
        !running_voters_lack(s, target))
        return false;
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        has_lost_voter |= s->servers[i].stays_down && !s->servers[i].plan->replica;
    return sim_skipped(s, SIM_SKIP_LOST_VOTER, has_lost_voter);
}

static void check_caught_up(struct sim *s, uint64_t row)
{
    uint64_t index = 0;
    const char *behind;
    int limit_s = CATCH_UP_S;

    while (sim_raft_committed_ns(s, index + 1))
        index++;
    sim_evaluated(s, SIM_L6);
    for (int i = 0; (behind = service_behind(s, row, index)) && !s->result->violated; i++) {
        const bool is_endpoint = behind == endpoint_name || behind == tenant_endpoint_name;
        if (i == CATCH_UP_S && is_endpoint &&
            waits_for_lost_voter(s, behind == endpoint_name ? NULL : undelivered_tenant(s)))
            limit_s += VOTER_TIMEOUT_S;
        if (i == limit_s)
            sim_violate(s, SIM_L6,
                        "%s lacks row %" PRIu64 " or index %" PRIu64
                        " after %d s without writes and faults",
                        behind, row, index, limit_s);
        (void)sim_go(s, ENV_S_NS, NULL);
    }
}

/* ---- B2 -------------------------------------------------------------------------------------- */

/* With the smallest chunks a restore has thousands of entries, so each of them adds some time. */
static uint64_t restore_limit_ns(const struct sim_server *v)
{
    struct raft_view view = {.last_index = 0};

    if (v->node && v->open)
        raft_view_get(node_raft(v->node), &view);
    uint64_t ns = RESTORE_S * ENV_S_NS + view.last_index * RESTORE_ENTRY_MS * ENV_MS_NS;
    return ns < RESTORE_MAX_S * ENV_S_NS ? ns : RESTORE_MAX_S * ENV_S_NS;
}

bool sim_service_wait_ready(struct sim *s, struct sim_server *v)
{
    uint64_t began_ns = world_now_ns(s->world), limit_ns = restore_limit_ns(v);
    int status = 0;

    while (!s->result->violated && world_now_ns(s->world) - began_ns < limit_ns) {
        free(sim_single_request(s, v, "GET", "/readyz", "", 5 * ENV_S_NS, &status));
        if (status == 200)
            return true;
        (void)sim_go(s, 100 * ENV_MS_NS, NULL);
        limit_ns = restore_limit_ns(v) > limit_ns ? restore_limit_ns(v) : limit_ns;
        sim_server_start(v); /* if it has crashed */
    }
    sim_violate(s, SIM_B2, "%s is not ready %" PRIu64 " s after its restore began", v->name,
                limit_ns / ENV_S_NS);
    return false;
}

/* Writes the flags for a random point of the archive. Returns its index; 0: it is a time.
 * *before: its range, up to that point. */
static uint64_t target_draw(struct sim *s, struct prng *rng, char target[64], char cluster[64],
                            struct sim_range *before)
{
    const struct sim_store *store = &s->peers->store;
    struct sim_range r, chosen = {0}, oldest = {0};
    char date[DATE_TEXT_MAX];
    uint64_t count = 0;

    for (size_t i = 0; i < store->count; i++) {
        if (!sim_store_range(store, i, &r))
            continue;
        oldest = count == 0 ? r : oldest;
        chosen = prng_below(rng, ++count) == 0 ? r : chosen;
    }
    /* The clocks of the hosts differ, and a time between two of them is refused. */
    bool by_time = oldest.first_ms <= oldest.last_ms && prng_chance_ppm(rng, 400000) &&
                   sim_store_has_one_clock(s, oldest.cluster);
    uint64_t index = by_time ? 0 : prng_range(rng, chosen.first, chosen.last);
    uint64_t ms = by_time ? prng_range(rng, oldest.first_ms, oldest.last_ms) : 0;
    if (s->tenants && !by_time && prng_chance_ppm(rng, 300000)) /* only then are all names known */
        index = chosen.last;
    *before = by_time ? oldest : chosen;
    before->last = by_time ? before->last : index;
    before->last_ms = by_time ? ms : UINT64_MAX;
    (void)snprintf(cluster, 64, "-restore-cluster=%016" PRIx64,
                   (by_time ? oldest : chosen).cluster);
    if (by_time)
        (void)snprintf(target, 64, "-restore-to=%s.%03uZ",
                       date_text(date_of_seconds((int64_t)(ms / 1000)), date),
                       (unsigned)(ms % 1000));
    else
        (void)snprintf(target, 64, "-restore-index=%" PRIu64, index);
    return index;
}

/* Ends the process after its download has broken; its file may then be torn or damaged. Returns true
 * if the next process must continue that download. */
static bool download_interrupt(struct sim *s, struct sim_server *v, struct prng *rng)
{
    static const char *const paths[] = {"data/rqlite-restore-download",
                                        "data/rqlite-restore-download" ARCHIVE_DOWNLOAD_SUFFIX};
    const char *path = paths[0];
    struct sim_store *store = &s->peers->store;
    enum { KILL, POWER, DAMAGE, KINDS };
    const uint64_t kind = prng_below(rng, KINDS);
    uint64_t size = 0;

    for (int i = 0; i < RESTORE_S * 100 && (store->broken_len == 0 || size <= store->broken_len);
         i++) {
        (void)sim_go(s, 10 * ENV_MS_NS, NULL);
        path = paths[sim_disk_cache_size(host_disk(v->host), paths[1], &size) == 0];
        (void)!sim_disk_cache_size(host_disk(v->host), path, &size);
    }
    if (host_up(v->host))
        host_crash(v->host, kind == POWER ? HOST_CRASH_POWER : HOST_CRASH_PROCESS);
    if (kind == DAMAGE && size > 0)
        (void)!sim_disk_flip_cached(host_disk(v->host), path, prng_below(rng, size), 0);
    store->broken_downloads = store->continued_downloads = 0;
    sim_server_start(v);
    return kind == KILL;
}

/* Returns the catalog of the paused leader, if it is of this cluster. */
static const struct catalog *catalog_of(const struct sim_server *leader, uint64_t cluster)
{
    return leader && leader->node && leader->open &&
                   (cluster == 0 || node_export_position(leader->node).cluster_id == cluster)
               ? node_catalog(leader->node)
               : NULL;
}

/* before: zeros for the periodic backup. */
static void check_restored_tenants(struct sim_server *v, const struct sim_server *leader,
                                   const struct sim_range *before)
{
    const struct catalog *c = v->sim->tenants ? catalog_of(leader, before->cluster) : NULL;

    if (c &&
        (before->cluster
             ? before->last_ms == UINT64_MAX &&
                   before->last >= catalog_last_change(c, WIRE_DEFAULT_ID + 1) &&
                   before->last >= node_export_position(leader->node).term_start_index
             : !v->sim->plan.services.refuses_conditions && backup_has_all(leader, UINT64_MAX)))
        sim_tenants_check_restored(v, c);
}

/* Without conditions, the export of a former cluster can remain. A restore then follows it, or asks for
 * the cluster. */
static bool export_is_of_former_cluster(struct sim *s, const struct sim_server *leader)
{
    const struct sim_object *export = sim_store_find(&s->peers->store, SIM_BACKUP_PATH);

    if (!s->plan.services.refuses_conditions || !export)
        return false;
    return !catalog_of(leader, strtoull(export->cluster, NULL, 16));
}

static void check_restore(struct sim *s, uint64_t last_row)
{
    const struct sim_services *x = &s->plan.services;
    struct sim_copy copy = {.oracle = SIM_B2, .source = "restored database", .version = 2};
    char target[64], cluster[64];
    const char *flags[] = {target, cluster, NULL};
    const struct sim_server *leader = sim_leader(s);
    struct sim_range before = {0};
    struct prng rng;
    int status = 0;

    world_stream_init(s->world, &rng, "restore", 0);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        host_pause(s->servers[i].host);
    (void)sim_go(s, 10 * ENV_S_NS, NULL); /* their last requests arrive */
    struct sim_server *v = sim_outsider_add(s, SIM_ROLE_RESTORED);
    bool of_archive = x->archive && prng_chance_ppm(&rng, 800000);
    if (of_archive) {
        copy.index = target_draw(s, &rng, target, cluster, &before);
        (void)sim_skipped(s, SIM_SKIP_RESTORE_INDEX, copy.index == 0); /* api_history has one */
        copy.may_be_empty = true;
        v->more.flags = flags;
    } else if (sim_skipped(s, SIM_SKIP_RESTORE,
                           x->timestamp || x->stored == SIM_STORED_FOREIGN ||
                               export_is_of_former_cluster(s, leader))) {
        return;
    }
    s->peers->store.broken_downloads = (uint32_t)(s->plan.seed % 3);
    sim_server_start(v);
    const bool continues = s->plan.seed % 3 == 1 && download_interrupt(s, v, &rng);
    if (!continues && prng_chance_ppm(&rng, 500000))
        host_crash_at_call(v->host, HOST_CRASH_POWER, prng_range(&rng, 1, 1500));
    char *file = NULL;
    for (int i = 0; i < 2 && status != 200 && sim_service_wait_ready(s, v);
         i++) { /* it may crash once */
        free(file);
        file = sim_single_request(s, v, "GET", "/db/backup", "", 20 * ENV_S_NS, &status);
    }
    uint64_t row =
        status == 200 ? sim_copy_take(s, &copy, slice_of(file, sim_single_request_len(s))) : 0;
    if (status != 200 || (!of_archive && row != last_row))
        sim_violate(s, SIM_B2,
                    "the restored node has row %" PRIu64 " (status %d), the backup row %" PRIu64,
                    row, status, last_row);
    if (continues && s->peers->store.continued_downloads == 0)
        sim_violate(s, SIM_B2, "%s has not continued its download after a restart", v->name);
    free(file);
    if (!s->result->violated && s->tenants && copy.index != 0)
        sim_tenants_check_past(v, copy.index);
    if (!s->result->violated)
        check_restored_tenants(v, leader, &before);
    v->more.flags = NULL;
}

/* In half of the seeds the uploads of the last writes fail. No later write causes another one. */
void sim_service_check_prepare(struct sim *s)
{
    s->peers->store.is_read_only = sim_store_is_remote(&s->plan.services) && s->plan.seed % 2;
}

void sim_service_check_final(struct sim *s, uint64_t last_row)
{
    if (s->peers->store.is_read_only)
        (void)sim_go(s, REFUSE_S * ENV_S_NS, NULL);
    s->peers->store.is_read_only = false;
    (void)sim_skipped(s, SIM_SKIP_SERVICES,
                      last_row == 0 &&
                          (s->plan.captures || s->plan.services.store != SIM_STORE_NONE));
    if (last_row == 0) /* a restored cluster uploads nothing before its first write */
        return;
    check_caught_up(s, last_row);
    if (sim_store_is_remote(&s->plan.services) && !s->result->violated)
        check_restore(s, last_row);
}
