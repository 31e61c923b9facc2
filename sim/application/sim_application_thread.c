/* sim_application_thread.c — the calls that a VFS makes for the transactions of one thread. Like
 * SQLite it keeps its pages while local_generation stays the same, but it compares them (C20). */
#include "sim_application.h"
#include <rq/util/crc.h>
#include <string.h>

enum { PAGE = WIRE_PAGE_BYTES, ROUND_MS = 500, PATIENT_MS = 6000 };

static void pause_up_to(struct sim_thread *t, uint64_t ns)
{
    sim_mutex_wait(NULL, t->app, prng_range(&t->app->rng, 1, ns));
}

/* All threads begin at about the same times, so that few transactions are enough for bundles. */
static void round_await(struct sim_thread *t)
{
    const uint64_t round_ns = ROUND_MS * ENV_MS_NS;

    sim_mutex_wait(NULL, t->app,
                   round_ns - world_now_ns(t->app->sim->world) % round_ns +
                       PICK(&t->app->rng, 0, 0, 1, 5) * ENV_MS_NS);
}

static bool error_is_allowed(const struct sim_thread *t, int rc, const char *text)
{
    const struct sim *s = t->app->sim;
    const bool may_time_out = s->disturbed || t->options.timeout_ns < PATIENT_MS * ENV_MS_NS;
    /* Overload makes it repeat a commit also without a fault. */
    const bool lost_key = s->plan.limits.keys_count && strstr(text, "cannot be known any more");

    switch (rc) {
    case ERR_ABORTED:
    case ERR_STALE:
        return true;
    case ERR_BUSY:
        return t->busy_left == 0;
    case ERR_NO_DATABASE:
        return t->uses == SIM_USES_TENANT && !sim_visit_is_exact(&t->visit);
    case ERR_TIMEOUT:
        return (may_time_out || lost_key) && t->copy.commits;
    case ERR_UNREACHABLE:
        return may_time_out;
    default:
        return s->disturbed && (rc == ERR_NOMEM || rc == ERR_NOSPC || rc == ERR_IO);
    }
}

/* Traces and checks the result of a call, and returns it. */
static int result_of(struct sim_thread *t, const char *call, int rc, const char *text)
{
    struct sim_application *a = t->app;

    world_trace(a->sim->world, "%s thread %d, %s, transaction %llu: %s: %d %s", a->server->name,
                (int)(t - a->threads), t->options.database, (unsigned long long)t->copy.op.number,
                call, rc, rc ? text : "");
    sim_probe(a->sim, SIM_PROBE_APPLICATION_BUSY, rc == ERR_BUSY);
    sim_probe(a->sim, SIM_PROBE_APPLICATION_UNKNOWN, rc == ERR_TIMEOUT);
    if (rc)
        sim_election_failed(a->sim, call, text);
    if (rc && (!text[0] || !error_is_allowed(t, rc, text)))
        sim_violate(a->sim, SIM_C15, "%s of %s on %s fails with \"%s\": %s", call,
                    t->options.database, a->server->name, err_text_of(rc), text);
    return rc;
}

static int result(struct sim_thread *t, const char *call, int rc)
{
    return result_of(t, call, rc, local_error(t->conn));
}

/* ---- snapshots ------------------------------------------------------------------------------- */

/* Reads the first pages. It compares those that the file has, and appends the others. */
static int pages_read(struct sim_thread *t, struct sim_text *file, uint32_t count, const char *when)
{
    struct sim *s = t->app->sim;

    sim_evaluated(s, SIM_C20);
    if (count < sim_file_page_count(file))
        sim_violate(s, SIM_C20, "a snapshot on %s has fewer pages %s", t->app->server->name, when);
    for (uint32_t n = 1; n <= count; n++) {
        const uint8_t *page;
        const int rc = local_page(t->conn, n, &page);
        if (rc)
            return result(t, "page", rc);
        if (prng_below(&t->app->rng, 200) == 0) /* the page must stay valid */
            pause_up_to(t, 20 * ENV_MS_NS);
        if (n > sim_file_page_count(file))
            sim_text_put(file, slice_of(page, PAGE));
        else if (memcmp(page, sim_file_page(file, n), PAGE) != 0)
            sim_violate(s, SIM_C20, "transaction %llu on %s gets another page %u %s",
                        (unsigned long long)t->copy.op.number, t->app->server->name, n, when);
    }
    return 0;
}

static int snapshot_read(struct sim_thread *t, const char *when)
{
    return pages_read(t, &t->copy.before, local_page_count(t->conn), when);
}

static uint64_t file_sum(const struct sim_text *file)
{
    uint64_t sum = 0;

    for (uint32_t n = 1; n <= sim_file_page_count(file); n++)
        sum += wire_page_share(n, crc32c(0, sim_file_page(file, n), PAGE));
    return sum;
}

static int snapshot_take(struct sim_thread *t, bool for_writing)
{
    int rc =
        result(t, for_writing ? "begin for writing" : "begin", local_begin(t->conn, for_writing));

    if (rc)
        return rc;
    if (t->generation != local_generation(t->conn))
        sim_text_truncate(&t->copy.before, 0);
    t->generation = local_generation(t->conn);
    sim_probe(t->app->sim, SIM_PROBE_APPLICATION_CACHED, t->copy.before.len > 0);
    rc = snapshot_read(t, "in the same generation");
    if (rc || t->uses != SIM_USES_DEFAULT)
        return rc;
    if (sim_file_page_count(&t->copy.before) <= 1 && !for_writing &&
        t->options.level == LOCAL_LEVEL_NONE)
        return ERR_STALE; /* the node does not have the tables yet */
    if (!for_writing)
        sim_raft_snapshot_seen(t->app->sim, t->app->server, file_sum(&t->copy.before));
    return 0;
}

/* ---- transactions ---------------------------------------------------------------------------- */

static bool other_commits(const struct sim_thread *t)
{
    for (const struct sim_thread *o = t->app->threads; o < t->app->threads + SIM_THREADS_MAX; o++)
        if (o->in_commit && strcmp(o->options.database, t->options.database) == 0)
            return true;
    return false;
}

/* A bundle exists for milliseconds, so random faults would rarely meet one. */
static void holder_pause(struct sim_thread *t)
{
    struct sim *s = t->app->sim;
    const bool follows = other_commits(t);

    if (follows && s->disturbed && !s->faults_over && sim_thread_chance(t, 15) && sim_leader(s))
        sim_server_transfer(sim_leader(s));
    if (sim_thread_chance(t, follows ? 30 : 8))
        pause_up_to(t, PICK(&t->app->rng, 2, 10, 40, 40, 2 * s->plan.holder_ms) * ENV_MS_NS);
    t->was_overtaken = follows && !other_commits(t);
}

static int unchanged_commit(struct sim_thread *t)
{
    int rc;

    switch (prng_below(&t->app->rng, 3)) {
    case 0:
        rc = result(t, "empty commit", local_commit(t->conn, local_page_count(t->conn)));
        t->generation += rc == 0;
        return rc;
    case 1:
        rc = result(t, "confirm", local_confirm(t->conn));
        local_rollback(t->conn);
        return rc;
    default:
        return result(t, "unlock", local_unlock(t->conn));
    }
}

/* for_writing: a transaction that takes the writer, and then changes nothing. */
static int read_transaction(struct sim_thread *t, bool for_writing)
{
    sim_thread_op_begin(t, false, for_writing ? LOCAL_LEVEL_LINEARIZABLE : t->options.level);
    int rc = snapshot_take(t, for_writing);
    if (rc == 0)
        sim_thread_op_run(t);
    if (rc == 0 && for_writing) {
        holder_pause(t);
        rc = unchanged_commit(t);
    }
    sim_thread_op_end(t, rc);
    return rc;
}

static int commit(struct sim_thread *t)
{
    struct sim_application *a = t->app;
    const bool follows = other_commits(t);

    t->in_commit = true;
    sim_thread_op_commit(t);
    const int rc = result(t, "commit", local_commit(t->conn, sim_file_page_count(&t->copy.after)));
    t->in_commit = false;
    sim_probe(a->sim, SIM_PROBE_APPLICATION_GROUP_FAILED, follows && rc);
    sim_probe(a->sim, SIM_PROBE_APPLICATION_SLOW, t->was_overtaken && rc == 0);
    sim_probe(a->sim, SIM_PROBE_APPLICATION_GROUP, follows && rc == 0);
    sim_probe(a->sim, SIM_PROBE_APPLICATION_NAMED, t->uses != SIM_USES_DEFAULT && rc == 0);
    if (rc)
        return rc;
    sim_text_truncate(&t->copy.before, 0);
    sim_text_put(&t->copy.before, sim_text_slice(&t->copy.after));
    if (local_generation(t->conn) != ++t->generation)
        sim_violate(a->sim, SIM_C20, "a commit on %s does not add 1 to the generation",
                    a->server->name);
    return 0;
}

/* Returns ERR_CANCELED if it has chosen to roll back. */
static int snapshot_change(struct sim_thread *t)
{
    struct sim_text *after = &t->copy.after;
    int rc = result(t, "lock", local_lock(t->conn));

    if (rc == 0 && sim_thread_chance(t, 10)) /* BEGIN EXCLUSIVE */
        rc = result(t, "confirm", local_confirm(t->conn));
    if (rc)
        return rc;
    sim_thread_op_run(t);
    for (uint32_t n = 1; n <= sim_file_page_count(after) && rc == 0; n++)
        if (sim_page_copy_differs(&t->copy, n) || sim_thread_chance(t, 3))
            rc = local_page_write(t->conn, n, sim_file_page(after, n));
    holder_pause(t);
    if (result(t, "write", rc) == 0 && sim_thread_chance(t, 20))
        rc = pages_read(t, after, sim_file_page_count(after), "than it has written");
    if (rc)
        return rc;
    return sim_thread_chance(t, 90) ? commit(t) : ERR_CANCELED;
}

enum start { DEFERRED, IMMEDIATE, CONTINUED /* a statement has kept the last snapshot */ };

/* Returns true if the snapshot can still be used. */
static bool write_transaction(struct sim_thread *t, enum start start)
{
    sim_thread_op_begin(t, true, LOCAL_LEVEL_NONE);
    int rc = start == CONTINUED ? 0 : snapshot_take(t, start == IMMEDIATE);
    if (rc)
        return false;
    rc = snapshot_change(t);
    sim_thread_op_end(t, rc);
    sim_probe(t->app->sim, SIM_PROBE_APPLICATION_CONTINUED, start == CONTINUED && rc == 0);
    if (sim_thread_chance(t, 30))
        return false;
    local_rollback(t->conn);
    return true;
}

static void step(struct sim_thread *t)
{
    const uint64_t dice = prng_below(&t->app->rng, 100);

    t->busy_left = (uint32_t)PICK(&t->app->rng, 0, 3, 40, 40);
    bool usable;
    if (dice < 42)
        usable = write_transaction(t, IMMEDIATE);
    else if (dice < 55)
        usable = write_transaction(t, DEFERRED);
    else
        usable = read_transaction(t, dice < 67) == 0;
    while (usable && sim_thread_chance(t, 30) && !t->app->sim->stop_clients) {
        if (sim_thread_chance(t, 40))
            pause_up_to(t, PICK(&t->app->rng, 50, 2000) * ENV_MS_NS);
        usable = snapshot_read(t, "later in its snapshot") == 0 && sim_thread_chance(t, 60) &&
                 write_transaction(t, CONTINUED);
    }
    if (!usable || sim_thread_chance(t, 90))
        local_end(t->conn);
}

/* ---- connections ----------------------------------------------------------------------------- */

static bool on_busy(void *ctx)
{
    struct sim_thread *t = ctx;

    if (t->busy_left == 0)
        return false;
    t->busy_left--;
    local_sleep(t->conn, PICK(&t->app->rng, 1, 10, 100) * ENV_MS_NS);
    return true;
}

static int spill_read(void *ctx, uint32_t number, uint8_t *page)
{
    memcpy(page, sim_file_page(ctx, number), PAGE);
    return 0;
}

static int spill_write(void *ctx, uint32_t number, const uint8_t *page)
{
    while (sim_file_page_count(ctx) < number)
        sim_text_put(ctx, slice_of(page, PAGE));
    memcpy(sim_file_page(ctx, number), page, PAGE);
    return 0;
}

static void named_choose(struct sim_thread *t)
{
    const struct sim_tenant_model *m = t->app->sim->tenants;

    t->uses = SIM_USES_COUNTER;
    t->options.database = SIM_COUNTER_DATABASE;
    for (const struct sim_database *d = m->databases; d < m->databases + m->count; d++) {
        if (!d->name || sim_thread_chance(t, 80))
            continue;
        t->uses = SIM_USES_TENANT;
        t->visit = sim_visit_begin(d);
        t->visit.may_be_stale = t->options.level != LOCAL_LEVEL_LINEARIZABLE;
        t->options.database = d->name->text;
    }
    t->options.creates = t->uses == SIM_USES_COUNTER;
}

static bool connection_open(struct sim_thread *t, bool is_named)
{
    struct prng *r = &t->app->rng;
    struct err_text why = {""};

    t->uses = SIM_USES_DEFAULT;
    t->epoch = UINT64_MAX;
    sim_text_truncate(&t->copy.before, 0);
    t->options = (struct local_options){.database = "default", .busy = on_busy, .busy_ctx = t};
    t->options.level = (enum local_level)prng_below(r, 3);
    t->options.timeout_ns = PICK(r, 5, 300, 1000, PATIENT_MS, PATIENT_MS) * ENV_MS_NS;
    if (t->app->sim->programs.election)
        t->options.timeout_ns = SIM_ELECTION_TIMEOUT_S * ENV_S_NS;
    if (sim_thread_chance(t, 50))
        t->options.spill = (struct client_pages_spill){(uint32_t)PICK(r, 2, 6), spill_read,
                                                       spill_write, &t->spill};
    if (is_named)
        named_choose(t);
    return result_of(t, "open", local_open(t->app->local, &t->options, &t->conn, &why), why.text) ==
           0;
}

void sim_thread_workload(struct sim_thread *t)
{
    struct sim_application *a = t->app;

    round_await(t);
    if (!connection_open(t, a->sim->tenants && sim_thread_chance(t, 40)))
        return;
    for (uint64_t left = prng_range(&a->rng, 1, 12); left > 0 && !a->sim->stop_clients; left--) {
        step(t);
        if (sim_thread_chance(t, 50) && !a->stopped)
            round_await(t);
    }
    local_close(t->conn);
}

void sim_thread_alone(struct sim_thread *t)
{
    if (!connection_open(t, false))
        return;
    t->busy_left = 0;
    while (!t->app->stopped && sim_election_continues(t->app->sim)) {
        if (sim_thread_chance(t, 30))
            (void)read_transaction(t, true);
        else
            (void)write_transaction(t, sim_thread_chance(t, 50) ? IMMEDIATE : DEFERRED);
        local_end(t->conn);
    }
    local_close(t->conn);
}

bool sim_thread_final(struct sim_thread *t)
{
    if (!connection_open(t, false))
        return false;
    (void)write_transaction(t, IMMEDIATE);
    local_end(t->conn);
    const bool served = t->copy.op.end == SIM_END_OK && read_transaction(t, false) == 0;
    local_close(t->conn);
    return served;
}
