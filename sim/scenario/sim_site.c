/* sim_site.c — implements sim_site.h. */
#include "sim_site.h"
#include "sim_peers.h"
#include <rq/util/assert.h>
#include <stdio.h>
#include <stdlib.h>

enum { LIMIT_S = 150, STOP_S = 30, PAUSE_MS = 200, REQUEST_S = 5, RECOVERY_S = 100 };

static bool has_failed(const struct site *x)
{
    return x->sim->result->violated;
}

void site_wait(struct site *x, uint32_t seconds)
{
    (void)sim_go(x->sim, seconds * ENV_S_NS, NULL);
}

/* For a loop that waits: pauses, and returns false after the deadline or a violation. */
static bool may_go_on(struct site *x, uint64_t deadline_ns)
{
    (void)sim_go(x->sim, PAUSE_MS * ENV_MS_NS, NULL);
    return !has_failed(x) && world_now_ns(x->sim->world) < deadline_ns;
}

static uint64_t deadline_in(const struct site *x, uint64_t seconds)
{
    return world_now_ns(x->sim->world) + seconds * ENV_S_NS;
}

/* ---- machines -------------------------------------------------------------------------------- */

void site_configure(struct site *x, struct site_machine *m, const struct site_machine *cluster)
{
    (void)snprintf(m->id, sizeof(m->id), "-node-id=%s", m->server->name);
    (void)snprintf(m->join, sizeof(m->join), "-join=%s,%s,%s", cluster[0].server->raft_addr,
                   cluster[1].server->raft_addr, cluster[2].server->raft_addr);
    const char *const flags[] = {
        m->id, m->join, "-bootstrap-expect=3", "-auto-backup=x", "-auto-restore=x", NULL};
    memcpy(m->flags, flags, sizeof(flags));
    m->server->more.flags = m->flags;
    m->server->more.file = x->config;
    m->server->more.secret = "the secret of the site";
}

void site_start(struct site_machine *m)
{
    sim_server_start(m->server);
}

static bool watched_is_down(struct sim *s)
{
    return !host_up(s->watched->host);
}

void site_end_process(struct site *x, struct site_machine *m)
{
    const uint64_t kind = prng_below(x->rng, 3);

    x->sim->watched = m->server;
    if (kind != 0 || !host_up(m->server->host)) {
        host_crash(m->server->host, kind == 1 ? HOST_CRASH_PROCESS : HOST_CRASH_POWER);
        return;
    }
    sim_server_stop(m->server);
    if (!sim_go(x->sim, 2 * STOP_S * ENV_S_NS, watched_is_down))
        sim_violate(x->sim, SIM_N1, "%s does not stop", m->server->name);
    host_crash(m->server->host, HOST_CRASH_PROCESS);
}

void site_wipe(struct site *x, struct site_machine *m)
{
    site_end_process(x, m);
    sim_disk_wipe(host_disk(m->server->host));
}

void site_disk_copy(struct site *x, const struct site_machine *from, struct site_machine *to)
{
    struct sim_disk *copy = sim_disk_clone(host_disk(from->server->host), prng_below(x->rng, 1000));

    host_crash(to->server->host, HOST_CRASH_PROCESS);
    sim_disk_power_cut(copy);
    sim_disk_destroy(host_disk_swap(to->server->host, copy));
}

void site_crash_soon(struct site *x, struct site_machine *m, uint32_t calls_max)
{
    const enum host_crash kind = prng_below(x->rng, 2) ? HOST_CRASH_POWER : HOST_CRASH_PROCESS;

    if (host_up(m->server->host) && prng_below(x->rng, 2))
        host_crash_at_call(m->server->host, kind, prng_range(x->rng, 1, calls_max));
}

void site_link_all(struct site *x, struct site_machine *m, bool is_up)
{
    for (const struct site_machine *o = x->machines; o < x->machines + SITE_MACHINES; o++) {
        if (o == m)
            continue;
        world_link_set(x->sim->world, m->server->host, o->server->host, is_up);
        world_link_set(x->sim->world, o->server->host, m->server->host, is_up);
    }
}

void site_peers_file_put(struct site_machine *m)
{
    char text[128];
    const int len = snprintf(text, sizeof(text), "[{\"id\":\"%s\",\"address\":\"%s\"}]",
                             strchr(m->id, '=') + 1, m->server->raft_addr);

    sim_disk_file_put(host_disk(m->server->host), "data/raft/peers.json", text, (size_t)len);
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Returns the body of a response with status 200, which the caller frees; else NULL. */
static char *ask(struct site *x, struct site_machine *m, const char *target, const char *body,
                 uint64_t seconds)
{
    int status = 0;
    char *answer = sim_single_request(x->sim, m->server, body ? "POST" : "GET", target,
                                      body ? body : "", seconds * ENV_S_NS, &status);

    if (status == 200)
        return answer;
    world_trace(x->sim->world, "site: %s%s: %d %.600s", m->server->name, target, status,
                answer ? answer : "");
    free(answer);
    return NULL;
}

bool site_answers(struct site *x, struct site_machine *m, const char *target, const char *body,
                  const char *part)
{
    char *answer = ask(x, m, target, body, REQUEST_S);
    const bool has = answer && strstr(answer, part);

    free(answer);
    return has;
}

bool site_is_ready(struct site *x, struct site_machine *m)
{
    return host_up(m->server->host) && site_answers(x, m, "/readyz", NULL, "");
}

/* Other nodes may have crashed too. */
static void restart(struct site *x, struct site_machine *m)
{
    struct site_machine *first =
        m < x->spare ? x->machines + (m - x->machines) / SITE_NODES * SITE_NODES : m;

    for (struct site_machine *o = first; o < (m < x->spare ? first + SITE_NODES : m + 1); o++)
        site_start(o);
}

bool site_await_ready(struct site *x, struct site_machine *m)
{
    const uint64_t deadline_ns = deadline_in(x, LIMIT_S);

    sim_evaluated(x->sim, SIM_L1);
    do {
        restart(x, m);
        if (site_is_ready(x, m))
            return true;
    } while (may_go_on(x, deadline_ns));
    sim_violate(x->sim, SIM_L1, "%s does not become ready; %s", m->server->name,
                m->server->failure);
    return false;
}

uint32_t site_insert(struct site *x, struct site_machine *m)
{
    char body[128];

    if (x->last_row + 1 == SITE_ROWS_MAX)
        sim_violate(x->sim, SIM_L1, "too many writes have failed");
    if (has_failed(x))
        return 0;
    (void)snprintf(body, sizeof(body),
                   "[\"CREATE TABLE IF NOT EXISTS t(k)\",\"INSERT INTO t VALUES(%u)\"]",
                   ++x->last_row);
    return site_answers(x, m, "/db/execute?timeout=3s", body, "\"rows_affected\":1") ? x->last_row
                                                                                     : 0;
}

void site_write(struct site *x, struct site_machine *m)
{
    uint32_t row = 0;

    while (row == 0 && site_await_ready(x, m))
        row = site_insert(x, m);
    x->kept.has[row] = row != 0;
}

void site_back_up(struct site *x, struct site_machine *m)
{
    const uint64_t deadline_ns = deadline_in(x, LIMIT_S);

    sim_evaluated(x->sim, SIM_L6);
    do {
        restart(x, m);
        if (site_answers(x, m, "/auto-backup", "", "index")) {
            x->backed_up = x->kept;
            return;
        }
    } while (may_go_on(x, deadline_ns));
    sim_violate(x->sim, SIM_L6, "%s makes no backup", m->server->name);
}

/* Returns false if the plan has no command. */
static bool order_of(const char *plan, char *out, size_t cap)
{
    const char *command = plan ? strstr(plan, "rqlited recover -replace ") : NULL;
    char id[17], lost[100] = "";

    if (!command || sscanf(command, "rqlited recover -replace %16s -lost %99s", id, lost) < 1)
        return false;
    (void)snprintf(out, cap, "{\"replace\":\"%s\",\"lost\":\"%s\",\"accept_loss\":%s}", id, lost,
                   strstr(command, "-accept-loss") ? "true" : "false");
    return true;
}

bool site_recover(struct site *x, struct site_machine *m)
{
    const uint64_t deadline_ns = deadline_in(x, 2 * LIMIT_S);
    bool has_accepted = false, is_done = false;
    char order[256] = "";

    sim_evaluated(x->sim, SIM_L1);
    for (uint32_t attempts = 0; !is_done && may_go_on(x, deadline_ns);) {
        site_start(m);
        char *plan = ask(x, m, "/recover", NULL, RECOVERY_S);
        (void)order_of(plan, order, sizeof(order)); /* else the last command is repeated */
        free(plan);
        if (order[0] == '\0')
            continue;
        has_accepted |= strstr(order, ":true") != NULL;
        if (attempts++ < 2)
            site_crash_soon(x, m, 400);
        char *result = ask(x, m, "/recover", order, RECOVERY_S);
        is_done = result != NULL;
        free(result);
    }
    if (!is_done)
        sim_violate(x->sim, SIM_L1, "`rqlited recover` does not succeed on %s", m->server->name);
    return has_accepted;
}

/* ---- oracles --------------------------------------------------------------------------------- */

void site_require_stopped(struct site *x, struct site_machine *m)
{
    const uint64_t deadline_ns = deadline_in(x, STOP_S);

    sim_evaluated(x->sim, SIM_I1);
    while (!site_answers(x, m, "/status?key=store.not_ready", NULL, "serves no data"))
        if (!may_go_on(x, deadline_ns)) {
            sim_violate(x->sim, SIM_I1, "%s was replaced, but has not stopped", m->server->name);
            return;
        }
    if (site_insert(x, m) != 0 ||
        site_answers(x, m, "/db/query?level=none", "[\"SELECT 7\"]", "[[7]]"))
        sim_violate(x->sim, SIM_I1, "%s has stopped, but serves data", m->server->name);
}

static bool rows_read(struct site *x, struct site_machine *m, struct site_rows *out)
{
    char *answer = ask(x, m, "/db/query?level=linearizable", "[\"SELECT k FROM t\"]", REQUEST_S);
    const char *at = answer ? strstr(answer, "\"values\":[") : NULL;
    const bool has_rows = at != NULL;

    *out = (struct site_rows){{false}};
    while (at && (at = strpbrk(at, "0123456789"))) {
        char *end;
        out->has[strtoul(at, &end, 10) % SITE_ROWS_MAX] = true;
        at = end;
    }
    free(answer);
    return has_rows;
}

static void rows_await(struct site *x, struct site_machine *m, struct site_rows *out)
{
    const uint64_t deadline_ns = deadline_in(x, LIMIT_S);

    while (site_await_ready(x, m) && !rows_read(x, m, out))
        if (!may_go_on(x, deadline_ns))
            sim_violate(x->sim, SIM_I2, "%s is ready, but has no rows", m->server->name);
}

/* Returns a row that a has and b lacks; 0: none. */
static uint32_t row_beyond(const struct site_rows *a, const struct site_rows *b)
{
    for (uint32_t row = 1; row < SITE_ROWS_MAX; row++)
        if (a->has[row] && !b->has[row])
            return row;
    return 0;
}

/* This is also a drill, which deletes what it has restored. Returns false if the restore refuses. */
static bool restore(struct site *x, struct site_rows *out)
{
    struct site_machine *m = x->spare;
    const uint64_t deadline_ns = deadline_in(x, LIMIT_S);

    site_wipe(x, m);
    site_configure(x, m, x->nodes);
    m->flags[1] = "-auto-restore=x";
    m->flags[2] = NULL;
    site_start(m);
    while (host_up(m->server->host) && !site_is_ready(x, m) && may_go_on(x, deadline_ns))
        continue;
    if (!host_up(m->server->host))
        return false;
    rows_await(x, m, out);
    (void)site_answers(x, m, "/db/execute", "[\"DELETE FROM t\"]", "");
    site_wipe(x, m);
    return true;
}

void site_check_restore(struct site *x, const struct site_rows *foreign, bool may_refuse)
{
    struct site_rows rows = {{false}};

    sim_evaluated(x->sim, SIM_I4);
    if (!restore(x, &rows)) {
        if (!may_refuse || !strstr(x->spare->server->failure, "-restore-cluster"))
            sim_violate(x->sim, SIM_I4, "a restore fails: %s", x->spare->server->failure);
        return;
    }
    if (row_beyond(&x->backed_up, &rows) != 0)
        sim_violate(x->sim, SIM_I4, "a restore lacks row %u", row_beyond(&x->backed_up, &rows));
    for (uint32_t row = 1; row < SITE_ROWS_MAX; row++)
        if (rows.has[row] && foreign->has[row])
            sim_violate(x->sim, SIM_I4, "a restore has row %u, which its owner lacks", row);
}

void site_check(struct site *x)
{
    struct site_rows first = {{false}}, rows = {{false}};

    for (uint32_t i = 0; i < SITE_NODES; i++)
        site_write(x, &x->nodes[i]);
    for (uint32_t i = 0; i < SITE_NODES && !has_failed(x); i++) {
        const char *name = x->nodes[i].server->name;
        rows_await(x, &x->nodes[i], i == 0 ? &first : &rows);
        sim_evaluated(x->sim, SIM_I2);
        if (row_beyond(&x->kept, &first) != 0)
            sim_violate(x->sim, SIM_I2, "%s lacks the acknowledged row %u", name,
                        row_beyond(&x->kept, &first));
        sim_evaluated(x->sim, SIM_I3);
        if (i > 0 && memcmp(&first, &rows, sizeof(rows)) != 0)
            sim_violate(x->sim, SIM_I3, "%s has other rows than the first node", name);
    }
    x->kept = first;
    site_back_up(x, &x->nodes[0]);
    for (uint32_t row = 0; row < SITE_ROWS_MAX; row++)
        rows.has[row] = !first.has[row];
    site_check_restore(x, &rows, false);
}

/* ---- the site -------------------------------------------------------------------------------- */

void site_store_set(struct site *x, bool is_up)
{
    x->sim->peers->all[0]->faults.refused_ppm = is_up ? 0 : 1000000;
}

void site_begin(struct site *x, struct sim_script *g, bool needs_segments)
{
    *x = (struct site){.sim = g->sim, .rng = &g->rng};
    x->nodes = x->machines;
    x->spare = &x->machines[SITE_MACHINES - 1];
    (void)snprintf(x->config, sizeof(x->config),
                   "{\"type\":\"s3\",\"interval\":\"%s\",\"timeout\":\"10s\",\"archive\":%s,"
                   "\"archive_interval\":\"500ms\",\"archive_retention\":\"%s\",\"export\":%s,"
                   "\"archive_merge_count\":3,"
                   "\"archive_grace_period\":\"10s\",\"sub\":{\"endpoint\":\"" SIM_STORE_URL
                   "\",\"force_path_style\":true,\"bucket\":\"b\",\"path\":\"" SIM_SITE_FOLDER
                   "db\",\"access_key_id\":\"" SIM_STORE_KEY "\",\"secret_access_key\":\"s\"}}",
                   prng_below(x->rng, 2) ? "2s" : "1h",
                   prng_below(x->rng, 2) || needs_segments ? "true" : "false",
                   prng_below(x->rng, 2) ? "20s" : "24h", prng_below(x->rng, 2) ? "true" : "false");
    sim_peers_add_s3(x->sim);
    for (uint32_t i = 0; i < SITE_MACHINES; i++)
        x->machines[i].server = sim_outsider_add(x->sim, SIM_ROLE_STRANGER);
    for (uint32_t i = 0; i < SITE_MACHINES; i++)
        site_configure(x, &x->machines[i], x->machines + (i < SITE_NODES ? 0 : SITE_NODES));
}

void site_end(struct site *x)
{
    for (uint32_t i = 0; i < SITE_MACHINES; i++) {
        site_end_process(x, &x->machines[i]);
        x->machines[i].server->more.flags = NULL;
        x->machines[i].server->more.file = NULL;
        x->machines[i].server->more.secret = NULL;
    }
}
