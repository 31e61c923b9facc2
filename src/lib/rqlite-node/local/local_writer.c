/* local_writer.c — the connections to one database write one after the other, and share commits
 * (docs/internals/library.md).
 *
 *   wait to be the owner ─┬─► LOCK ──────────┬─► write ─┬─► COMMIT alone
 *                         └─► join a bundle ─┘          └─► add to the bundle, pass on, wait for it
 *
 * A member sends the bundle when no connection waits, when it is full, or after host.bundle_ns. If the
 * owner still writes then, the member gets the leader's writer back for it.
 *
 * The leader accepts a commit only if its base is current. So a lost writer causes a conflict, never a
 * lost update. */
#include "local_int.h"

#include <rq/util/machine.h>
#include <rq/wire/sqlite_file.h>

enum { LOCK_ATTEMPTS = 3, ALONE_MS = 10 * 1000, CATCH_UP_MS = 250 };

/* ---- sending pages --------------------------------------------------------------------------- */

struct changes {
    struct local_conn *conn;
    const uint32_t *numbers; /* ascending */
    uint32_t count;
    bool of_bundle; /* otherwise those of the connection */
    bool differs;   /* one of the pages so far differs from its old content */
};

/* Implements client_pages_changes.get. */
static int change_get(void *ctx, uint32_t at, struct client_pages_change *out)
{
    struct changes *all = ctx;
    struct local_conn *c = all->conn;
    const uint32_t number = all->numbers[at];
    const uint32_t page_count = (all->of_bundle ? c->pinned : c->version).page_count;

    *out = (struct client_pages_change){.number = number};
    if (!all->of_bundle)
        out->now = changed_pages_get(&c->changed, number);
    else if (local_pages_get(c, c->bundle->count, number, &out->now))
        out->now = NULL;
    if (!out->now)
        return ERR_IO;
    if (number > page_count ||
        local_pages_get(c, all->of_bundle ? 0 : c->bundle_count, number, &out->old))
        out->old = NULL;
    /* A commit without a difference would not be sent, and nothing would show that its base is
     * current. */
    all->differs = all->differs || !out->old || memcmp(out->old, out->now, WIRE_PAGE_BYTES) != 0;
    if (!all->differs && at + 1 == all->count)
        out->old = NULL;
    return 0;
}

/* Replaces *version, the base, if it succeeds. */
static int changes_send(struct changes *all, struct wire_version *version, uint32_t page_count,
                        enum local_run how)
{
    struct local_conn *c = all->conn;
    struct client_pages *r = c->database->remote;
    const struct client_pages_changes changes = {all->count, change_get, all};
    int rc = client_pages_commit_changes(r, local_now_ns(c), version, page_count, &changes);

    rc = local_call_run(c, rc, how);
    if (rc)
        return rc;
    *version = *client_pages_version(r);
    local_mutex_lock(c->local);
    if (version->index > c->local->committed_index)
        c->local->committed_index = version->index;
    atomic_store(&c->database->committed_index, version->index);
    local_mutex_unlock(c->local);
    return 0;
}

/* Sets `numbers` to those of the bundle's pages, ascending and each once. Returns their count. */
static uint32_t bundle_numbers_sort(const struct local_bundle *g,
                                    uint32_t numbers[LOCAL_BUNDLE_PAGES])
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < g->count; i++) {
        uint32_t at = count;
        while (at > 0 && numbers[at - 1] > g->numbers[i])
            at--;
        if (at > 0 && numbers[at - 1] == g->numbers[i])
            continue;
        memmove(numbers + at + 1, numbers + at, (count++ - at) * sizeof(*numbers));
        numbers[at] = g->numbers[i];
    }
    return count;
}

static int bundle_commit(struct local_conn *c, struct wire_version *version, bool reserves)
{
    const struct local_bundle *g = c->bundle;
    uint32_t numbers[LOCAL_BUNDLE_PAGES];
    const uint32_t count = bundle_numbers_sort(g, numbers);

    return changes_send(&(struct changes){c, numbers, count, .of_bundle = true}, version,
                        g->page_count, reserves ? LOCAL_RUN_RESERVES : LOCAL_RUN_PLAIN);
}

/* ---- owner and bundle; under the mutex -------------------------------------------------------- */

static const struct machine_state bundle_states[] = {
    [LOCAL_BUNDLE_OPEN] = {"open", TO(LOCAL_BUNDLE_CLOSED)},
    [LOCAL_BUNDLE_CLOSED] = {"closed", TO(LOCAL_BUNDLE_DONE)},
    [LOCAL_BUNDLE_DONE] = {"done", 0},
};
static const struct machine bundle_machine = MACHINE("local_bundle", bundle_states);

static void bundle_phase_set(struct local_bundle *g, enum local_bundle_phase phase)
{
    machine_check(&bundle_machine, g->phase, phase);
    ASSERT(!list_empty(&g->members)); /* one of them must send it */
    g->phase = phase;
}

static bool is_open(const struct local_bundle *g)
{
    return g->phase == LOCAL_BUNDLE_OPEN;
}

static bool may_write(const struct local_conn *c)
{
    const struct local_database *d = c->database;

    return d->owner == c && !d->sending && (!d->bundle || is_open(d->bundle));
}

static bool is_done(const struct local_conn *c)
{
    return c->bundle->phase == LOCAL_BUNDLE_DONE;
}

static bool is_due(const struct local_conn *c)
{
    return !is_open(c->bundle);
}

/* Lets no further transaction join, and wakes the first member, which sends the bundle. */
static void bundle_close(struct local_bundle *g)
{
    if (!is_open(g))
        return;
    bundle_phase_set(g, LOCAL_BUNDLE_CLOSED);
    local_signal(LIST_ENTRY(g->members.next, struct local_conn, queue_link));
}

/* Makes the next waiting connection the owner. The bundle is closed unless that one can join it. */
static void owner_pass(struct local_database *d)
{
    struct list *next = list_pop_front(&d->waiting);

    d->joined = false;
    d->owner = next ? LIST_ENTRY(next, struct local_conn, queue_link) : NULL;
    if (d->owner && may_write(d->owner))
        local_signal(d->owner);
    else if (d->bundle)
        bundle_close(d->bundle);
}

/* Gives the result to all members. The leader does not say which transaction it has refused, so after
 * a refusal all get a conflict, and their repetitions are committed alone. */
static void bundle_finish(struct local_conn *c, int rc)
{
    struct local_bundle *g = c->bundle;
    const bool repeats = g->commit_count > 1 && (rc == ERR_INVALID || rc == ERR_NOSPC);

    if (repeats)
        c->database->bundles_from_ns = local_now_ns(c) + ALONE_MS * ENV_MS_NS;
    g->rc = repeats ? ERR_ABORTED : rc;
    g->why = c->error;
    bundle_phase_set(g, LOCAL_BUNDLE_DONE);
    for (struct list *l; (l = list_pop_front(&g->members));)
        local_signal(LIST_ENTRY(l, struct local_conn, queue_link));
}

/* Commits the bundle, without the mutex while it waits. If the owner has begun a transaction on the
 * bundle's pages, it then gets the leader's writer back for the owner. */
static void bundle_send(struct local_conn *c)
{
    struct local_database *d = c->database;
    struct local_bundle *g = c->bundle;
    struct wire_version version = g->base;
    const bool reserves = d->joined;
    const uint64_t own_timeout_ns = c->options.timeout_ns;

    ASSERT(d->bundle == g);
    ASSERT(!d->sending);
    d->bundle = NULL;
    d->sending = true;
    if (is_open(g)) /* its time has passed */
        bundle_phase_set(g, LOCAL_BUNDLE_CLOSED);
    c->options.timeout_ns = g->timeout_ns;
    local_mutex_unlock(c->local);
    int rc = bundle_commit(c, &version, reserves);
    local_mutex_lock(c->local);
    g->committed = version;
    bundle_finish(c, rc);
    if (rc == 0 && reserves) {
        local_mutex_unlock(c->local);
        rc = local_call_run(c, client_pages_lock_again(d->remote, local_now_ns(c)),
                            LOCAL_RUN_RESERVED);
        local_mutex_lock(c->local);
        g->committed = rc ? version : *client_pages_version(d->remote);
    }
    c->options.timeout_ns = own_timeout_ns;
    d->sending = false;
    if (d->owner)
        local_signal(d->owner);
}

/* Returns the result of the bundle, which is done. count: the pages of it that c sees. */
static int bundle_result(struct local_conn *c, uint32_t count)
{
    const struct local_bundle *g = c->bundle;

    ASSERT(g->phase == LOCAL_BUNDLE_DONE);
    ASSERT(count <= g->count);
    if (g->rc) {
        c->error = g->why;
        if (c->bundle_count > 0) /* the snapshot has pages that were not committed */
            c->has_snapshot = false;
    } else if (count == g->count) {
        c->version = g->committed;
    } else {
        c->version.index = LOCAL_NO_INDEX;
    }
    return g->rc;
}

/* The owner's transaction has ended. Makes the owner a member of its bundle, passes the ownership on, and
 * returns the result of the bundle. */
static int bundle_await(struct local_conn *c)
{
    const struct local_host *host = &c->local->host;
    struct local_database *d = c->database;
    struct local_bundle *g = c->bundle;
    const bool is_first = list_empty(&g->members);
    const uint32_t count = g->count;

    ASSERT(d->owner == c);
    ASSERT(d->bundle == g);
    list_push_back(&g->members, &c->queue_link);
    if (c->options.timeout_ns > g->timeout_ns)
        g->timeout_ns = c->options.timeout_ns;
    const bool is_nearly_full = count > host->bundle_pages / 4 * 3;
    /* No transaction joins in the second half of the time, so that the last one usually ends in time. */
    const bool is_late = local_now_ns(c) - g->began_ns >= host->bundle_ns / 2;
    if (is_open(g) && (list_empty(&d->waiting) || is_nearly_full || is_late))
        bundle_phase_set(g, LOCAL_BUNDLE_CLOSED);
    owner_pass(d);
    (void)local_wait(c, is_due, is_first ? g->began_ns + host->bundle_ns : LOCAL_NEVER);
    if (d->bundle == g)
        bundle_send(c);
    (void)local_wait(c, is_done, LOCAL_NEVER);
    return bundle_result(c, count);
}

/* Adds the owner's pages to its bundle, or to a new one. Returns false if it must commit alone. */
static bool bundle_add(struct local_conn *c, uint32_t page_count)
{
    struct local_database *d = c->database;
    struct local_bundle *g = c->bundle;
    const uint32_t count = c->changed.count;

    if (g != d->bundle || c->bundle_count + count > c->local->host.bundle_pages)
        return false;
    if (!g) {
        if (list_empty(&d->waiting) || local_now_ns(c) < d->bundles_from_ns)
            return false;
        g = mem_zalloc(sizeof(*g));
        if (!g)
            return false;
        g->references = 1;
        g->began_ns = local_now_ns(c);
        g->base = c->version;
        list_init(&g->members);
        c->bundle = d->bundle = g;
    }
    ASSERT(g->count + count <= LOCAL_BUNDLE_PAGES);
    for (uint32_t i = 0; i < count; i++) {
        g->numbers[g->count] = c->changed.numbers[i];
        g->pages[g->count++] = page_map_take(&c->changed.memory, c->changed.numbers[i]);
    }
    g->page_count = page_count;
    g->commit_count++;
    return true;
}

/* Lets the bundle of the owner commit without it. Returns 0 or ERR_ABORTED. */
static int bundle_leave(struct local_conn *c)
{
    if (!c->bundle)
        return 0;
    bundle_close(c->bundle);
    (void)local_wait(c, may_write, LOCAL_NEVER);
    return bundle_result(c, c->bundle_count) ? ERR_ABORTED : 0;
}

/* ---- taking the writer ----------------------------------------------------------------------- */

static int outdated(struct local_conn *c)
{
    return err_set(&c->error, ERR_ABORTED,
                   "another client has written since this transaction began");
}

/* Makes the pending bundle the snapshot. Returns false if it is sent instead. Under the mutex. */
static bool bundle_join(struct local_conn *c)
{
    struct local_database *d = c->database;
    struct wire_version base = d->bundle->base;

    local_mutex_unlock(c->local);
    const bool pinned = db_local_pin(c->reader, &base, true) == DB_LOCAL_UNCHANGED;
    local_mutex_lock(c->local);
    struct local_bundle *g = d->bundle; /* only the owner creates one */
    if (g && !pinned)
        bundle_close(g);
    if (!g || !is_open(g))
        return false;
    g->references++;
    d->joined = c->has_snapshot = true;
    c->bundle = g;
    c->bundle_count = g->count;
    c->pinned = base;
    c->version = (struct wire_version){.index = LOCAL_NO_INDEX, .page_count = g->page_count};
    c->generation++;
    c->replacements += c->reattached;
    c->has_first = c->reattached = false;
    return true;
}

/* Waits until this node has all commits, and raises catch_up_ns to fit: a node that is always slow will
 * need about as long again when it has the writer. */
static int catch_up(struct local_conn *c)
{
    const uint64_t began_ns = local_now_ns(c), max_ns = 4 * ENV_S_NS;
    const int rc = local_call_sync(c, WIRE_LEVEL_LINEARIZABLE);
    const uint64_t needed_ns = 2 * (local_now_ns(c) - began_ns);

    while (c->catch_up_ns < needed_ns && c->catch_up_ns < max_ns)
        c->catch_up_ns *= 2;
    return rc;
}

/* All writers of the cluster wait while this node has the writer and still lacks earlier entries. So a
 * node that lags catches up without it. The time doubles, or a slow node would never get a turn. */
static int lock_when_caught_up(struct local_conn *c)
{
    struct local_database *d = c->database;
    const uint64_t timeout_ns = c->options.timeout_ns;
    uint64_t until_ns = LOCAL_NEVER;
    int rc;

    for (c->catch_up_ns = CATCH_UP_MS * ENV_MS_NS;;) {
        if (d->lags && (rc = catch_up(c)))
            break;
        const uint64_t began_ns = local_now_ns(c);
        rc = local_call_run(c, client_pages_begin(d->remote, began_ns, true), LOCAL_RUN_PLAIN);
        d->lags = rc == ERR_NOT_READY;
        if (!d->lags)
            return rc;
        rc = ERR_UNREACHABLE;
        const uint64_t now_ns = local_now_ns(c);
        until_ns = until_ns == LOCAL_NEVER ? now_ns + timeout_ns : until_ns;
        if (now_ns >= until_ns)
            break;
        /* This node can also refuse at once, as when it has too many requests. */
        if (now_ns - began_ns < c->catch_up_ns)
            (void)local_call_pause(c);
        else
            c->catch_up_ns *= 2;
        if (c->catch_up_ns > until_ns - now_ns)
            c->catch_up_ns = until_ns - now_ns;
    }
    const struct err_text reason = c->error;
    return err_set(&c->error, rc, "this node has not caught up with the leader: %s", reason.text);
}

/* Gets the leader's writer and a current snapshot. keeps_snapshot: fails if the snapshot would change. */
static int leader_lock(struct local_conn *c, bool keeps_snapshot)
{
    struct client_pages *r = c->database->remote;

    for (int i = 0; i < LOCK_ATTEMPTS; i++) {
        int rc = lock_when_caught_up(c);
        if (rc)
            return rc;
        c->writer_term = c->call.term;
        const enum db_local_state state = local_pages_pin(c, keeps_snapshot);
        c->version.cluster_id = client_pages_version(r)->cluster_id;
        c->version.database_id = client_pages_version(r)->database_id;
        if (state == DB_LOCAL_UNCHANGED || (state == DB_LOCAL_CHANGED && !keeps_snapshot))
            return 0;
        local_call_unlock(c);
        if (state == DB_LOCAL_CHANGED)
            return outdated(c);
    }
    return err_set(&c->error, ERR_BUSY, "the database is being replaced");
}

/* Ends the ownership of the connection, or its wait for the ownership. */
static void owner_end(struct local_conn *c)
{
    local_mutex_lock(c->local);
    list_remove(&c->queue_link);
    if (c->database->owner == c)
        owner_pass(c->database);
    local_mutex_unlock(c->local);
}

int local_writer_take(struct local_conn *c, bool keeps_snapshot)
{
    struct local_database *d = c->database;
    int rc;

    local_mutex_lock(c->local);
    ASSERT(!c->writes);
    ASSERT(d->owner != c);
    if (d->owner)
        list_push_back(&d->waiting, &c->queue_link);
    else
        d->owner = c;
    do {
        rc = local_wait_busy(c, may_write, LOCAL_NEVER);
        if (rc == 0 && d->bundle && keeps_snapshot)
            rc = outdated(c);
    } while (rc == 0 && d->bundle && !bundle_join(c));
    const bool needs_lock = rc == 0 && !d->joined;
    local_mutex_unlock(c->local);
    if (needs_lock)
        rc = leader_lock(c, keeps_snapshot);
    if (rc)
        owner_end(c);
    c->writes = rc == 0;
    return rc;
}

int local_lock(struct local_conn *c)
{
    if (c->writes)
        return 0;
    return c->has_snapshot ? local_writer_take(c, true) : outdated(c);
}

/* ---- ending a transaction -------------------------------------------------------------------- */

/* The writer may be that of a former leader. Without a commit, only a quorum's confirmation shows that
 * the transaction has read current data, and that no earlier COMMIT is pending at another leader. After
 * an election, the transaction gets the writer of the new leader. */
static int snapshot_confirm(struct local_conn *c)
{
    for (int locks = 0;; locks++) {
        if (local_call_sync(c, WIRE_LEVEL_LINEARIZABLE))
            return ERR_ABORTED;
        if (c->bundle || c->call.term == c->writer_term)
            break;
        if (locks == LOCK_ATTEMPTS)
            return err_set(&c->error, ERR_ABORTED, "the leader keeps changing");
        local_call_unlock(c);
        if (leader_lock(c, true))
            return ERR_ABORTED;
    }
    return local_pages_pin(c, true) == DB_LOCAL_UNCHANGED ? 0 : outdated(c);
}

int local_confirm(struct local_conn *c)
{
    ASSERT(c->writes);
    ASSERT(c->changed.memory.count == 0);
    local_mutex_lock(c->local);
    const int rc = bundle_leave(c);
    local_mutex_unlock(c->local);
    return rc ? rc : snapshot_confirm(c);
}

/* Ends a write transaction without a commit. Returns ERR_ABORTED if its bundle has failed, or if its
 * snapshot was to be confirmed and is not. */
static int writer_free(struct local_conn *c, bool confirms)
{
    if (!c->writes)
        return 0;
    c->writes = false;
    changed_pages_reset(&c->changed);
    local_mutex_lock(c->local);
    const bool shares = c->database->bundle != NULL;
    int rc = shares ? bundle_await(c) : bundle_leave(c);
    local_mutex_unlock(c->local);
    if (!shares) {
        if (rc == 0 && confirms)
            rc = snapshot_confirm(c);
        local_call_unlock(c);
        owner_end(c);
    }
    return rc ? ERR_ABORTED : 0;
}

int local_unlock(struct local_conn *c)
{
    /* A quorum confirms the leader for the commit of a bundle. */
    return writer_free(c, !c->bundle);
}

void local_rollback(struct local_conn *c)
{
    (void)writer_free(c, false);
}

/* Returns true if the transaction may be part of a bundle. One that changes the schema may not: the
 * leader may refuse the schema, and SQLite would keep a schema that it has read from a failed bundle. */
static bool may_share(struct local_conn *c, uint32_t page_count)
{
    const uint8_t *old;

    if (c->changed.spilled_count > 0 || page_count < c->version.page_count)
        return false;
    if (!changed_pages_has(&c->changed, 1))
        return true;
    if (local_pages_get(c, c->bundle_count, 1, &old))
        return false;
    const uint8_t *now = changed_pages_get(&c->changed, 1);
    return get_be32(old + FILE_SCHEMA_COOKIE_AT) == get_be32(now + FILE_SCHEMA_COOKIE_AT);
}

static int pages_commit(struct local_conn *c, uint32_t page_count)
{
    bool shares = may_share(c, page_count);

    c->writes = false;
    local_mutex_lock(c->local);
    shares = shares && bundle_add(c, page_count);
    const uint32_t bundle_count = shares ? c->bundle->count : c->bundle_count;
    int rc = shares ? bundle_await(c) : bundle_leave(c);
    local_mutex_unlock(c->local);
    if (!shares) {
        struct changes own = {.conn = c, .numbers = c->changed.numbers, .count = c->changed.count};
        rc = rc ? rc : changes_send(&own, &c->version, page_count, LOCAL_RUN_PLAIN);
        owner_end(c);
    }
    if (rc) {
        changed_pages_reset(&c->changed);
        return rc;
    }
    c->bundle_count = bundle_count;
    c->version.page_count = page_count;
    return 0;
}

int local_commit(struct local_conn *c, uint32_t page_count)
{
    ASSERT(c->writes);
    if (!changed_pages_list(&c->changed, page_count)) {
        local_rollback(c);
        return err_set(&c->error, ERR_NOMEM, "out of memory");
    }
    int rc = c->changed.count > 0 ? pages_commit(c, page_count) : local_unlock(c);
    if (rc == 0)
        c->generation++;
    return rc;
}
