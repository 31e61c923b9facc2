/* sim_final_check.c — the checks at the end of a run, after all faults have ended: every node
 * accepts writes again (L1), every acknowledged write exists exactly once (C2), all nodes have the
 * same data (S2, S4), and the histories are linearizable (C1). */
#include "sim_epoch.h"
#include "sim_int.h"
#include "sim_model.h"
#include "sim_text.h"
#include <rq/util/assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ROUND_PAUSE_MS = 100 };
enum { SERVE_LIMIT_S = 90, AGAIN_S = 5, COPY_ROUNDS = 8 + LIMIT_PARTS_STALL_MS / 1000 / AGAIN_S };

static bool is_available(const struct sim_server *v)
{
    return !v->stays_down;
}

/* ---- L1 -------------------------------------------------------------------------------------- */

/* Repeats a write through this server until it succeeds, or returns false after the time limit. */
static bool serves(struct sim *s, struct sim_server *v)
{
    static const char body[] = "[\"UPDATE kv SET v=v WHERE k=-1\"]";
    uint64_t until = world_now_ns(s->world) + SERVE_LIMIT_S * ENV_S_NS;

    while (world_now_ns(s->world) < until && !s->result->violated) {
        int status = 0;
        char *answer = sim_single_request(s, v, "POST", "/db/execute?raft_index&timeout=3s", body,
                                          5 * ENV_S_NS, &status);
        bool ok = answer && status == 200 && !strstr(answer, "\"error\"");
        free(answer);
        if (ok)
            return true;
        (void)sim_go(s, 100 * ENV_MS_NS, NULL);
    }
    return false;
}

/* All queued writes have been executed when a later request to the same queue gets its response. */
static bool queue_drains(struct sim *s, struct sim_server *v)
{
    uint64_t until = world_now_ns(s->world) + SERVE_LIMIT_S * ENV_S_NS;
    int status = 0;

    while (status != 200 && world_now_ns(s->world) < until && !s->result->violated) {
        free(sim_single_request(s, v, "POST", "/db/execute?queue&wait&timeout=30s", "[]",
                                40 * ENV_S_NS, &status));
        (void)sim_go(s, 100 * ENV_MS_NS, NULL);
    }
    return status == 200;
}

static bool converged(struct sim *s)
{
    uint64_t applied = 0;

    /* A load may take longer than other requests, and the log can be idle between its chunks. */
    if (sim_loader_is_busy(s))
        return false;
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[i];
        struct raft_view view;
        if (!is_available(v))
            continue;
        if (!v->node || !v->open)
            return false;
        raft_view_get(node_raft(v->node), &view);
        if (sim_applied_index(v) != view.last_index || (applied && applied != sim_applied_index(v)))
            return false;
        applied = sim_applied_index(v);
    }
    return true;
}

static void check_liveness(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[i];
        if (sim_skipped(s, SIM_SKIP_NODE, !is_available(v)))
            continue;
        sim_evaluated(s, SIM_L1);
        if (!serves(s, v) && !s->result->violated && is_available(v))
            sim_violate(s, SIM_L1, "%s accepts no write within %d s after the end of all faults",
                        v->name, SERVE_LIMIT_S);
        if (!s->result->violated && is_available(v) && !queue_drains(s, v) && !s->result->violated)
            sim_violate(s, SIM_L1, "the queue of %s is not empty after %d s", v->name,
                        SERVE_LIMIT_S);
    }
    sim_evaluated(s, SIM_L1);
    if (!sim_go(s, SERVE_LIMIT_S * ENV_S_NS, converged))
        sim_violate(s, SIM_L1, "the nodes did not converge within %d s", SERVE_LIMIT_S);
}

/* Breaks all links of the leader in one direction. The other nodes must accept writes without
 * it. */
void sim_final_check_half_partitioned(struct sim *s)
{
    struct sim_server *victim = sim_leader(s);
    uint32_t available = 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[i];
        /* A damaged node may refuse to start, or need the pages that only the victim has. */
        const bool is_intact = !sim_excused(v) && (v == victim || !v->corrupted);
        available += is_available(v) && !v->plan->replica && is_intact;
    }
    if (!victim || available < 2 || available - 1 <= s->plan.voter_count / 2) {
        (void)sim_skipped(s, SIM_SKIP_HALF_PARTITION, true);
        return;
    }
    bool receives_nothing = s->plan.seed % 2 != 0;
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct host *other = s->servers[i].host;
        if (other != victim->host)
            world_partition_one_way(s->world, receives_nothing ? other : victim->host,
                                    receives_nothing ? victim->host : other);
    }
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[i];
        if (v == victim || !is_available(v))
            continue;
        sim_evaluated(s, SIM_L1);
        if (!serves(s, v) && !s->result->violated && is_available(v))
            sim_violate(s, SIM_L1,
                        "%s accepts no write within %d s while only %s is half partitioned",
                        v->name, SERVE_LIMIT_S, victim->name);
    }
    world_links_heal(s->world);
}

/* ---- S4 -------------------------------------------------------------------------------------- */

/* A reset that was planned during the faults may still break the first connections, a node may
 * find damage only now, and abandoned transactions may have its read connections. So the request is
 * repeated. */
static char *dump(struct sim *s, struct sim_server *v, const char *query)
{
    char target[1024];

    (void)snprintf(target, sizeof(target), "/db/query?level=none&q=%s", query);
    /* The result for a client that is gone keeps its memory for a while. */
    for (int tries = 0; tries < LIMIT_PARTS_STALL_MS / 1000 / AGAIN_S + 3 && !s->result->violated;
         tries++) {
        int status = 0;
        char *answer = sim_single_request(s, v, "GET", target, "", 20 * ENV_S_NS, &status);
        if (answer && status == 200 && !strstr(answer, "\"error\""))
            return answer;
        free(answer);
        (void)sim_go(s, AGAIN_S * ENV_S_NS, NULL);
    }
    return NULL;
}

static char *check_equal(struct sim *s, const char *query)
{
    char *first = NULL;
    const char *first_name = "";

    for (uint32_t i = 0; i < s->plan.node_count && !s->result->violated; i++) {
        struct sim_server *v = &s->servers[i];
        if (!is_available(v))
            continue;
        char *answer = dump(s, v, query);
        sim_evaluated(s, SIM_S4);
        if (!answer)
            sim_violate(s, SIM_L1, "%s does not serve a local read without load", v->name);
        else if (first && strcmp(first, answer) != 0)
            sim_violate(s, SIM_S4, "%s and %s differ in: %s", first_name, v->name, query);
        if (first) {
            free(answer);
        } else {
            first = answer;
            first_name = v->name;
        }
    }
    return first;
}

/* ---- S2 -------------------------------------------------------------------------------------- */

/* Hashes the database file of a node. Returns false unless it is that of the index. */
static bool file_hash(struct sim *s, struct sim_server *v, uint64_t index, uint64_t *hash)
{
    int status = 0;
    char *file = sim_single_request(s, v, "GET", "/db/backup?noleader", "", 20 * ENV_S_NS, &status);
    bool taken = file && status == 200;

    if (taken)
        *hash = prng_hash(0, file, sim_single_request_len(s));
    else
        (void)sim_go(s, AGAIN_S * ENV_S_NS, NULL);
    taken = taken && sim_applied_index(v) == index;
    if (taken)
        sim_tenants_check_default(s, slice_of(file, sim_single_request_len(s)));
    if (taken && v == sim_leader(s))
        sim_schema_client_check(s, slice_of(file, sim_single_request_len(s)));
    free(file);
    return taken;
}

/* Returns false if an entry, such as an automatic VACUUM, was applied meanwhile. */
static bool files_compare(struct sim *s, struct sim_server *first, struct sim_server *v,
                          uint64_t *index, uint64_t *expected)
{
    uint64_t hash = 0;

    if (!sim_go(s, SERVE_LIMIT_S * ENV_S_NS, converged))
        return false;
    uint64_t now = sim_applied_index(first);
    if (now != *index && !file_hash(s, first, now, expected)) {
        *index = 0;
        return false;
    }
    *index = now;
    if (!file_hash(s, v, now, &hash))
        return false;
    sim_evaluated(s, SIM_S2);
    if (hash != *expected)
        sim_violate(s, SIM_S2, "%s and %s have different database files at index %llu", first->name,
                    v->name, (unsigned long long)now);
    return true;
}

/* Does not depend on the checksums of the nodes. */
static void check_bytes(struct sim *s)
{
    struct sim_server *first = NULL;
    uint64_t index = 0, expected = 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[i];
        if (!is_available(v))
            continue;
        bool compared = first == NULL;
        first = first ? first : v;
        for (int round = 0; round < COPY_ROUNDS && !compared; round++) {
            /* Without a pause, the entries of one large VACUUM could use up all rounds. */
            if (round > 0)
                (void)sim_go(s, ROUND_PAUSE_MS * ENV_MS_NS, NULL);
            compared = files_compare(s, first, v, &index, &expected);
        }
        if (!compared)
            sim_violate(s, SIM_L1, "%s and %s serve no backup of one index", first->name, v->name);
    }
}

/* ---- C21, C22 -------------------------------------------------------------------------------- */

static void check_tables_in(struct sim *s, struct slice file)
{
    sqlite3 *copy = sim_model_restore(file, false);

    if (!copy)
        sim_violate(s, SIM_C21, "the backup with the imported and purged tables is no database");
    if (copy && s->files.importer)
        sim_import_client_check(s, copy);
    if (copy && s->files.purger)
        sim_purge_client_check(s, copy);
    (void)sqlite3_close(copy);
}

/* One node is enough, because S2 has compared their files. */
static void check_tables(struct sim *s)
{
    for (int round = 0; round < COPY_ROUNDS && !s->result->violated; round++) {
        struct sim_server *v = sim_leader(s);
        int status = 0;
        char *file =
            v ? sim_single_request(s, v, "GET", "/db/backup", "", 20 * ENV_S_NS, &status) : NULL;
        const bool is_taken = file && status == 200;
        if (is_taken)
            check_tables_in(s, slice_of(file, sim_single_request_len(s)));
        free(file);
        if (is_taken)
            return;
        (void)sim_go(s, AGAIN_S * ENV_S_NS, NULL);
    }
    sim_violate(s, SIM_L1, "the leader serves no backup with the imported and purged tables");
}

/* ---- C2–C7, C9, C10 -------------------------------------------------------------------------- */

/* Parses the pairs in {"values":[[1,5],[2,7],…]}. The caller frees the result. */
static struct sim_epoch_row *ledger_read(const char *answer, size_t *count)
{
    /* 6 is the length of the shortest pair, "[1,5]," */
    struct sim_epoch_row *rows = malloc((strlen(answer) / 6 + 1) * sizeof(*rows));
    const char *at = strstr(answer, "\"values\":[");

    *count = 0;
    for (at = at ? at + 10 : NULL; at && *at == '['; at++) {
        char *comma;
        rows[*count].row = strtoull(at + 1, &comma, 10);
        rows[(*count)++].op = strtoull(comma + 1, NULL, 10);
        at = strchr(at, ']');
        if (at && at[1] == ',')
            at++;
    }
    return rows;
}

/* Checks the run with one order of its loads. Returns the number of possible orders. */
static uint64_t ledger_check(struct sim *s, const struct sim_epoch_row *last, size_t rows,
                             uint64_t order)
{
    const struct sim_client_ops *all = sim_clients_ops(s);
    struct sim_client_op *ops = calloc(all->count + 1, sizeof(*ops)); /* their positions change */
    struct sim_epochs epochs;
    enum sim_oracle oracle = SIM_C2;
    struct err_text why = {""};

    ASSERT(ops);
    for (size_t i = 0; i < all->count; i++)
        ops[i] = all->at[i];
    const bool laid = sim_epochs_lay(ops, all->count, last, rows, order, &epochs, &why);
    struct sim_order o = {.client_ops = ops,
                          .count = all->count,
                          .evaluations = s->result->evaluations,
                          .ledger = epochs.ledger,
                          .rows = epochs.rows,
                          .forgets = epochs.count > 1};
    if (!laid || !sim_order_check(&o, &oracle, &why))
        sim_violate(s, oracle, "%s", why.text);
    if (!s->result->violated)
        sim_copies_check(s, &o, &epochs);
    if (!s->result->violated)
        sim_changes_check(s, &o, &epochs);
    const uint64_t order_count = laid ? epochs.order_count : 1;
    sim_epochs_fini(&epochs);
    free(ops);
    return order_count;
}

/* A run is correct if any possible order of its loads explains it. */
static void orders_check(struct sim *s, const struct sim_epoch_row *last, size_t rows)
{
    const struct sim_result before = *s->result;

    for (uint64_t order = 0; !sim_skipped(s, SIM_SKIP_LEDGER, order == SIM_EPOCH_ORDERS_MAX);
         order++) {
        if (ledger_check(s, last, rows, order) == order + 1 || !s->result->violated)
            return;
        world_trace(s->world, "that violation does not count: the loads may have another order");
        *s->result = before;
    }
}

static void check_order(struct sim *s, const char *answer)
{
    struct sim_client_ops *all = sim_clients_ops(s);
    size_t rows;

    for (size_t i = 0; i < all->count; i++) {
        struct sim_client_op *d = &all->at[i];
        const struct sim_server *v = &s->servers[d->server];
        d->survived = host_up(v->host) && host_incarnation(v->host) == d->incarnation;
        /* A repeated request may report the index of the repetition. */
        if (d->raft_index && d->attempts == 1)
            d->committed_ns = sim_raft_committed_ns(s, d->raft_index);
    }
    struct sim_epoch_row *last = ledger_read(answer, &rows);
    sim_service_check_final(s, rows ? last[rows - 1].row : 0);
    if (!s->result->violated)
        orders_check(s, last, rows);
    free(last);
}

static void check_histories(struct sim *s)
{
    for (uint32_t k = 0; k < s->plan.key_count && !s->result->violated; k++) {
        struct err_text why = {""};
        enum sim_history_result verdict =
            sim_history_check(s->histories[k], 20 * 1000 * 1000, &why);
        /* With many unknown outcomes the search may not end; C5 has checked the order anyway. */
        if (!sim_skipped(s, SIM_SKIP_SEARCH, verdict == SIM_LINEARIZABLE_UNKNOWN))
            s->result->evaluations[SIM_C1] += sim_history_count(s->histories[k]);
        if (verdict != SIM_LINEARIZABLE_YES && verdict != SIM_LINEARIZABLE_UNKNOWN)
            sim_violate(s, SIM_C1, "key %u: %s", k, why.text);
    }
}

static void check_sign_ups(struct sim *s)
{
    struct sim_text query = {0};

    sim_text_add_url(&query, slice_str("SELECT " SIM_SQL_SIGN_UP_DEFECTS " AS defects"));
    char *answer = check_equal(s, query.data);
    sim_evaluated(s, SIM_C13);
    if (answer && !strstr(answer, "[[0]]"))
        sim_violate(s, SIM_C13,
                    "the sign-ups do not have the ids or counts that their clients saw");
    free(answer);
    sim_text_free(&query);
}

/* ---- N1 -------------------------------------------------------------------------------------- */

static bool all_down(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->servers[i].stopping && host_up(s->servers[i].host))
            return false;
    return true;
}

/* A node that stops has its memory checked, so a leak on any path of this seed is found. */
static void check_stop(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count && !s->result->violated; i++) {
        s->servers[i].stays_down = true;
        if (s->servers[i].open)
            sim_server_stop(&s->servers[i]);
    }
    (void)sim_go(s, 10 * ENV_MS_NS, NULL);
    (void)sim_go(s, SERVE_LIMIT_S * ENV_S_NS, all_down);
}

void sim_final_check_final(struct sim *s)
{
    check_liveness(s);
    if (s->result->violated)
        return;
    world_net(s->world)->cut = SIM_SPLIT_WHOLE; /* fewer events for the large responses */
    check_bytes(s);
    if (s->files.importer || s->files.purger)
        check_tables(s);
    sim_tenants_check_final(s);
    free(check_equal(s, "SELECT+*+FROM+ledger+ORDER+BY+n"));
    free(check_equal(s, "SELECT+*+FROM+kv+ORDER+BY+k"));
    /* Without rootpage and rowid, which an automatic VACUUM between two of the reads changes. */
    free(check_equal(s, "SELECT+type,name,tbl_name,sql+FROM+sqlite_master+ORDER+BY+name"));
    if (s->plan.transaction_client_count > 0)
        check_sign_ups(s);
    char *ledger =
        s->result->violated ? NULL : check_equal(s, "SELECT+n,op+FROM+ledger+ORDER+BY+n");
    if (ledger)
        check_order(s, ledger);
    free(ledger);
    check_histories(s);
    sim_bounds_check_idle(s);
    check_stop(s);
}
