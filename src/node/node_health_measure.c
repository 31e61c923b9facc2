/* node_health_measure.c — finds what is wrong with this node, and with the members that it observes.
 * Called by node_health.c for each check. It reads only the state of the LOOP and atomic counters, so
 * it works while all lanes hang.
 *
 * Time that the SQL of a client takes is never a stall. */
#include "node_health_int.h"

#include <inttypes.h>
#include <rq/env_watch.h>
#include <rq/node/applications.h>
#include <rq/node/clock.h>
#include <rq/node/identity.h>
#include <rq/node/speed.h>
#include <rq/node/webhook.h>

enum {
    STALL_MS = 4000,
    SLOW_DISK_MS = 100, /* even if all members have such disks */
    DISTANT_LINK_MS = 400,
    BEHIND_MS = 5000,
    DATABASE_BEHIND_MS = 3000,
    HELD_MS = 7000,
    HELD_AWAITED_MS = 2000,
    ROLLBACK_SHOWN_MS = 10 * 1000,
    PAUSES_PERIOD_MS = 10 * 1000,
    FAILING_MS = 5000, /* longer than an election */
    FAILING_COUNT = 3,
    FAILING_GAP_MS = 15 * 1000,
    UNSTABLE_MINUTES = 15,
};

/* Call it once in a check. Returns the milliseconds for which the work has been stalled. */
static uint64_t progress_note(struct progress *p, bool waits, uint64_t position)
{
    const bool is_stalled = waits && p->waits && position == p->position;

    *p = (struct progress){waits, position, is_stalled ? p->stalled_ms + HEALTH_CHECK_MS : 0};
    return p->stalled_ms;
}

static bool has_grown(uint64_t *seen, uint64_t counter)
{
    const bool grew = counter > *seen;

    *seen = counter;
    return grew;
}

/* ---- the leader and the members -------------------------------------------------------------- */

/* Returns true if nothing arrives from a member, not even slowly. */
static bool is_silent(const struct node *n, raft_id id)
{
    return !node_speed(n, id) && node_speed_link_ms(n, id) == 0;
}

struct voter_counts {
    uint32_t all, connected;
};

static struct voter_counts voters_count(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    struct voter_counts voters = {0, 0};

    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++) {
        voters.all += m->voter;
        voters.connected +=
            m->voter && (m->id == n->id || (peer_conns_to(n, m->id) && !is_silent(n, m->id)));
    }
    return voters;
}

/* Returns a clause about the voters that this node reaches, stored in out. */
static const char *quorum_text(const struct node *n, struct err_text *out)
{
    const struct wire_conf *conf = node_conf(n);
    const struct voter_counts voters = voters_count(n);

    (void)err_set(out, 0, "a quorum needs %u of %u voters, and %u are connected", conf_quorum(conf),
                  voters.all, voters.connected);
    return out->text;
}

static void measure_leader(const struct node *n, struct health *h)
{
    struct health_history *past = &n->health->history;
    struct err_text quorum;

    if (!n->view.leader)
        health_raise(h, HEALTH_NO_LEADER, "", "node %s knows no leader: %s", n->name,
                     quorum_text(n, &quorum));
    else if (has_grown(&past->leader_term, n->view.hard.term))
        past->elected_ms[past->leader_count++ % HEALTH_LEADERS] = node_now_ms(n);

    const struct voter_counts voters = voters_count(n);
    if (n->view.role == RAFT_LEADER && voters.connected < voters.all &&
        voters.connected <= conf_quorum(node_conf(n)))
        health_raise(h, HEALTH_QUORUM_AT_RISK, "", "no further voter may fail: %s",
                     quorum_text(n, &quorum));

    if (n->view.role == RAFT_LEADER && node_original_id(n) != 0)
        health_raise(h, HEALTH_CLUSTER_IS_COPY, "",
                     "this cluster is a copy of %016" PRIx64
                     ", so it writes to no store, discovery key or "
                     "webhook. To replace that cluster, see: rqlited recover %s",
                     node_original_id(n), n->api_url);

    const uint64_t span_s =
        (node_now_ms(n) - past->elected_ms[past->leader_count % HEALTH_LEADERS]) / 1000;
    if (past->leader_count > HEALTH_LEADERS && span_s < UNSTABLE_MINUTES * 60)
        health_raise(h, HEALTH_LEADER_UNSTABLE, "", "%d leaders were elected within %" PRIu64 " s",
                     HEALTH_LEADERS, span_s);
}

/* A follower needs only its leader, so it does not judge the other members. */
static void measure_member(const struct node *n, const struct wire_member *m, struct health *h)
{
    const bool leads = n->view.role == RAFT_LEADER, follows = n->view.leader && !leads;
    const char *build = sqlite_build_other(n, m->id);
    struct node_member_view lag;
    struct err_text quorum;

    if (m->id == n->id || (follows && m->id != n->view.leader))
        return;
    member_lag_progress(n, m->id, &lag);
    if (!peer_conns_to(n, m->id) || (!follows && is_silent(n, m->id)))
        health_raise(h, HEALTH_MEMBER_UNREACHABLE, m->name, "node %s cannot reach it at %s; %s",
                     n->name, m->addr, quorum_text(n, &quorum));
    else if (lag.lag_ms > BEHIND_MS)
        health_raise(h, HEALTH_MEMBER_BEHIND, m->name,
                     "it is %" PRIu64 " entries and %" PRIu64 " s behind",
                     n->view.commit_index - lag.match_index, lag.lag_ms / 1000);
    if (leads && build)
        health_raise(h, HEALTH_BUILDS_DIFFER, m->name,
                     "its SQLite (%s) or its extensions differ from those of the leader", build);
}

/* Each node judges its own clock. Of two clocks that differ, either can be the wrong one. */
static void measure_clock(const struct node *n, const struct wire_conf *conf, struct health *h)
{
    uint32_t known = 1, differing = 0;
    const char *other = "", *direction = "";
    int64_t difference_ms = 0;

    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++) {
        int64_t ahead_ns;
        if (m->id == n->id || !node_clock_difference(n, m->id, &ahead_ns))
            continue;
        known++;
        const int64_t ms = (ahead_ns < 0 ? -ahead_ns : ahead_ns) / (int64_t)ENV_MS_NS;
        if (ms <= NODE_CLOCK_TOLERANCE_MS)
            continue;
        differing++;
        other = m->name;
        difference_ms = ms;
        direction = ahead_ns < 0 ? "ahead of" : "behind";
    }
    if (2 * differing >= known)
        health_raise(h, HEALTH_CLOCK_WRONG, NULL,
                     "its clock is %" PRId64
                     " s %s that of node %s, and differs from %u of %u other members",
                     (difference_ms + 500) / 1000, direction, other, differing, known - 1);
}

/* ---- progress -------------------------------------------------------------------------------- */

static void measure_commits(const struct node *n, const struct wire_conf *conf, struct health *h)
{
    const struct raft_view *v = &n->view;
    const bool waits = v->role == RAFT_LEADER && v->last_index > v->commit_index;
    const uint64_t ms = progress_note(&n->health->history.commits, waits, v->commit_index);
    /* Entries of earlier terms are committed only with one of this term. */
    const uint64_t needed = max_u64(v->commit_index + 1, v->term_start_index);

    if (ms < STALL_MS)
        return;
    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++) {
        struct node_member_view lag;
        member_lag_progress(n, m->id, &lag);
        if (m->voter && (m->id == n->id ? v->durable_index : lag.match_index) < needed)
            health_raise(h, HEALTH_COMMITS_STALLED, m->name,
                         "nothing was committed for %" PRIu64
                         " s, and this voter has not confirmed entry %" PRIu64 " of %" PRIu64,
                         ms / 1000, needed, v->last_index);
    }
}

/* A writer that waits for the disk proposes nothing, so measure_commits finds no waiting entry. */
static void measure_writers(const struct node *n, struct health *h)
{
    bool writes = false;

    EACH_DATABASE (n, d)
        writes |= n->view.role == RAFT_LEADER && writer_is_running(d);
    const uint64_t ms = progress_note(&n->health->history.writer, writes, n->view.commit_index);
    if (ms >= STALL_MS && env_disk_wait_ns(n->env) >= STALL_MS * ENV_MS_NS)
        health_raise(h, HEALTH_COMMITS_STALLED, NULL,
                     "nothing was committed for %" PRIu64 " s, because a write waits for its disk",
                     ms / 1000);
}

static bool machine_is_slow(const struct node *n)
{
    const struct wire_speed *own = node_speed(n, n->id);

    return env_disk_wait_ns(n->env) >= STALL_MS * ENV_MS_NS ||
           own->files.least_ms >= NODE_SLOW_DISK_MS || node_speed_lacks_cpu(own);
}

uint64_t node_health_current_index(const struct node *n)
{
    const uint64_t applied = database_applied_index(n);

    if (!n->health->history.has_caught_up || machine_is_slow(n))
        return applied;
    return max_u64(applied, min_u64(n->routed_index, database_current_index(n->default_db)));
}

/* What a node has missed while it was down or cut off is not the work of one tenant. */
static void catch_up_note(const struct node *n)
{
    struct health_history *past = &n->health->history;
    const struct wire_speed *leader = node_speed(n, n->view.leader);
    const uint64_t leaderless_ms = progress_note(&past->election, !n->view.leader, 0);

    if (n->fetch_step != FETCH_IDLE || leaderless_ms >= STALL_MS)
        past->has_caught_up = false;
    else if (leader && log_route_term(n) == leader->term &&
             database_applied_index(n) >= leader->commit_index)
        past->has_caught_up = true;
}

static void measure_backlog(const struct node *n, struct health *h)
{
    struct health_history *past = &n->health->history;
    const uint64_t applied = database_applied_index(n);

    past->awaited_ms += HEALTH_CHECK_MS;
    if (applied >= past->awaited_index) {
        past->awaited_index = n->routed_index;
        past->awaited_ms = 0;
    }
    if (past->awaited_ms < DATABASE_BEHIND_MS)
        return;
    for (const struct list *l = n->databases.slots.next; l != &n->databases.slots; l = l->next) {
        const struct database_slot *s = LIST_ENTRY(l, struct database_slot, link);
        const struct queued_entry *q = database_slot_oldest(s);
        if (s->record && q && q->index == applied + 1)
            health_raise(h, HEALTH_DATABASE_BEHIND, NULL,
                         "its copy of the database %s is at least %" PRIu64 " s behind",
                         s->record->database.name, past->awaited_ms / 1000);
    }
}

/* Returns true if the database has committed entries that only the machine can delay: no statement,
 * reader or load. Damage and a lack of room have their own conditions. */
static bool should_apply(const struct database *d)
{
    if (d->phase != NODE_OPEN || d->access != ACCESS_SERVING || !database_slot_oldest(d->slot))
        return false;
    if (d->obstacle.text[0])
        return database_is_sole(d);
    /* One entry of a tenant can take long, or wait for that tenant's readers. */
    if (d != d->node->default_db && !machine_is_slow(d->node))
        return false;
    return writer_is_free(d);
}

static void measure_apply(const struct node *n, struct health *h)
{
    const uint64_t applied = database_applied_index(n);
    bool waits = log_route_is_reading(n);

    EACH_DATABASE (n, d)
        waits |= should_apply(d);
    waits = waits && applied < n->view.commit_index && n->fetch_step == FETCH_IDLE;
    const uint64_t ms =
        progress_note(&n->health->history.apply, waits, applied + n->counters.applies);
    if (ms >= STALL_MS)
        health_raise(h, HEALTH_APPLY_STALLED, NULL,
                     "it has applied nothing for %" PRIu64 " s, and is at entry %" PRIu64
                     " of %" PRIu64,
                     ms / 1000, applied, n->view.commit_index);
}

/* A job without a read connection, or a canceled one, computes too little to last otherwise. */
static bool read_waits_for_disk(const struct request_pending *req)
{
    if (!req->in_lane || req->args.f.kind == WIRE_BACKUP ||
        (req->state != REQUEST_READ && req->state != REQUEST_CLASSIFY))
        return false;
    return atomic_load(&req->read.disk_waits) % 2 == 1 || !req->reader ||
           atomic_load(&req->canceled);
}

static void measure_reads(const struct node *n, struct health *h)
{
    uint64_t oldest_ms = 0;

    if (env_disk_wait_ns(n->env) < STALL_MS * ENV_MS_NS)
        return;
    EACH_REQUEST (n, req)
        if (read_waits_for_disk(req))
            oldest_ms = max_u64(oldest_ms, node_now_ms(n) - req->submitted_ns / ENV_MS_NS);
    if (oldest_ms >= STALL_MS)
        health_raise(h, HEALTH_READS_STALLED, NULL, "a read has waited %" PRIu64 " s for its disk",
                     oldest_ms / 1000);
}

static void measure_failures(const struct node *n, struct health *h)
{
    struct health_history *past = &n->health->history;
    const uint64_t now_ms = node_now_ms(n);

    if (now_ms - past->failures.last_ms > FAILING_GAP_MS)
        past->failures.before = past->failures.seen;
    if (past->failures.before == past->failures.seen)
        past->failures.first_ms = now_ms;
    if (has_grown(&past->failures.seen, n->counters.failed.count))
        past->failures.last_ms = now_ms;
    const uint64_t count = past->failures.seen - past->failures.before;
    if (count >= FAILING_COUNT && past->failures.last_ms - past->failures.first_ms >= FAILING_MS)
        health_raise(h, HEALTH_REQUESTS_FAILING, "",
                     "%" PRIu64 " requests to node %s have failed in %" PRIu64
                     " s, the last one with \"%s\"",
                     count, n->name, (now_ms - past->failures.first_ms) / 1000,
                     err_text_of(n->counters.failed.last_rc));
}

/* ---- resources ------------------------------------------------------------------------------- */

static void measure_machine(const struct node *n, const struct wire_conf *conf, struct health *h)
{
    const struct wire_speed *own = node_speed(n, n->id);
    const uint64_t wait_ms = env_disk_wait_ns(n->env) / ENV_MS_NS;
    const struct speed_disk disk = speed_machine_disk(n);
    uint64_t slow_sync_ms = SLOW_DISK_MS;

    for (uint32_t i = 0; conf && i < conf->count; i++) {
        const struct wire_speed *s = node_speed(n, conf->members[i].id);
        if (s && s->log.most_ms > 0)
            slow_sync_ms = min_u64(slow_sync_ms, (uint64_t)SPEED_FACTOR * s->log.most_ms);
    }
    if (wait_ms >= STALL_MS)
        health_raise(h, HEALTH_DISK_SLOW, NULL,
                     "an operation on its disk has not ended for %" PRIu64 " s", wait_ms / 1000);
    if (disk.log_ms >= max_u64(slow_sync_ms, NODE_SLOW_DISK_MS))
        health_raise(h, HEALTH_DISK_SLOW, NULL, "its disk needs at least %u ms to sync the log",
                     disk.log_ms);
    if (disk.files_ms >= NODE_SLOW_DISK_MS)
        health_raise(h, HEALTH_DISK_SLOW, NULL,
                     "its disk needs at least %u ms to read or write a page", disk.files_ms);
    if (node_speed_lacks_cpu(own))
        health_raise(h, HEALTH_CPU_SLOW, NULL,
                     "it gets %u%% of a processor, and reacts up to %u ms late",
                     own->cpu_permille / 10, own->late_ms);
}

static bool has_lower_priority_than_leader(const struct node *n, raft_id member)
{
    const struct wire_speed *leader = node_speed(n, n->view.leader);
    const struct wire_speed *report = node_speed(n, member);

    return leader && leader->configured_priority > (report ? report->configured_priority : 0);
}

/* Replicas, and members with a lower priority, are often far away on purpose. */
static bool link_is_slow(const struct node *n, const struct wire_member *m)
{
    const bool may_be_distant = !m->voter || !n->view.am_voter ||
                                has_lower_priority_than_leader(n, n->id) ||
                                has_lower_priority_than_leader(n, m->id);

    return node_speed_link_ms(n, m->id) >=
           (may_be_distant ? (uint32_t)DISTANT_LINK_MS : (uint32_t)NODE_SLOW_LINK_MS);
}

/* Returns NULL for a report of an earlier term: it may have waited for seconds on a slow link. */
static const struct wire_speed *current_report(const struct node *n, raft_id member)
{
    const struct wire_speed *report = node_speed(n, member);

    return report && report->term >= n->view.hard.term ? report : NULL;
}

/* The reports of the leader may be missing only because they wait behind its entries for this node.
 * Then the other followers tell whether their links to it are slow too. */
static bool has_only_slow_links(const struct node *n, const struct wire_conf *conf, raft_id member)
{
    const struct wire_speed *report = current_report(n, member);

    if (report)
        return report->quorum_link_ms >= NODE_SLOW_LINK_MS;
    for (uint32_t i = 0; member == n->view.leader && i < conf->count; i++) {
        const struct wire_speed *s = node_speed(n, conf->members[i].id);
        if (s && s->leader_link_ms < NODE_SLOW_LINK_MS)
            return false;
    }
    return n->view.leader != 0; /* otherwise it may be a leader that this node has given up */
}

/* Another follower may be a former leader whose reports still wait behind its entries for this node.
 * Without a report, only the leader can tell whether that member is at fault. */
static bool is_left_to_leader(const struct node *n, raft_id member)
{
    const raft_id leader = n->view.leader;

    return leader != 0 && leader != n->id && leader != member && !current_report(n, member);
}

/* The end of a slow link that has no fast links is at fault. */
static void measure_links(const struct node *n, const struct wire_conf *conf, struct health *h)
{
    const struct wire_member *const end = conf->members + conf->count;
    bool has_fast_link = false;

    for (const struct wire_member *m = conf->members; m < end; m++)
        has_fast_link |= m->id != n->id && node_speed(n, m->id) && !link_is_slow(n, m);
    for (const struct wire_member *m = conf->members; m < end; m++) {
        if (!link_is_slow(n, m) || (has_fast_link && is_left_to_leader(n, m->id)))
            continue;
        const char *at_fault = "";
        if (!has_fast_link)
            at_fault = n->name;
        else if (has_only_slow_links(n, conf, m->id))
            at_fault = m->name;
        health_raise(h, HEALTH_LINK_SLOW, at_fault,
                     "a round trip between the nodes %s and %s takes at least %u ms; %s%s", n->name,
                     m->name, node_speed_link_ms(n, m->id),
                     at_fault[0] ? "the end that has no fast link to a quorum is node "
                                 : "both have fast links to others",
                     at_fault);
    }
}

static void measure_space(const struct node *n, struct health *h)
{
    const struct disk_space space = disk_reserve_space(n);

    if (log_writer_is_full(n))
        health_raise(h, HEALTH_DISK_FULL, NULL,
                     "no space left for the log in %s; the file system reports %" PRIu64
                     " MB as free, but a quota may be lower",
                     n->dir, space.free_bytes >> 20);
    if (space.is_over_quota)
        health_raise(h, HEALTH_DISK_FULL, NULL,
                     "files in %s cannot grow, although the file system reports %" PRIu64
                     " MB as free: a quota is probably exceeded",
                     n->dir, space.free_bytes >> 20);
    if (space.is_low)
        health_raise(h, HEALTH_DISK_FULL, NULL,
                     "%" PRIu64 " MB are free on the disk of %s, less than the reserve of %" PRIu64
                     " MB and what the next snapshot needs: while this node leads, writes are "
                     "refused, except DELETE and DROP",
                     space.free_bytes >> 20, n->dir, space.reserve_bytes >> 20);
}

static void measure_memory(const struct node *n, struct health *h)
{
    const struct mem_budget *b = n->config.db.budget;

    if (!b)
        return;
    if (has_grown(&n->health->history.memory_refusals, b->refusals))
        health_raise(h, HEALTH_MEMORY_LOW, NULL,
                     "requests were refused: pages take %" PRIu64
                     " MB, requests and caches %" PRIu64 " MB of the budget of %" PRIu64 " MB",
                     b->pages >> 20, mem_budget_work(b) >> 20, b->plan.budget >> 20);
}

/* ---- databases ------------------------------------------------------------------------------- */

static void measure_holder(const struct database *d, struct health *h)
{
    struct writer_hold hold;

    if (!writer_hold_get(d, &hold))
        return;
    if (hold.waiting > 0 ? hold.held_ms >= HELD_AWAITED_MS : hold.idle_ms >= HELD_MS)
        health_raise(
            h, HEALTH_WRITER_HELD, NULL,
            "%s has held the writer of the database %s on this node, the leader, for %" PRIu64
            " s; waiting writes: %" PRIu64,
            hold.of_program ? "a program" : "an open transaction", database_name(d),
            hold.held_ms / 1000, hold.waiting);
}

/* A client may block the writer again and again, each time too briefly for measure_holder. */
static void measure_rollbacks(const struct node *n, struct health *h)
{
    struct health_history *past = &n->health->history;

    if (has_grown(&past->rollbacks, n->counters.transactions.aborted))
        past->rollback_until_ms = node_now_ms(n) + ROLLBACK_SHOWN_MS;
    if (node_now_ms(n) < past->rollback_until_ms)
        health_raise(h, HEALTH_WRITER_HELD, NULL,
                     "a transaction has made other writes wait until it was rolled back (%" PRIu64
                     " since the start); the log names it",
                     past->rollbacks);
}

/* Short transactions can keep the writer idle for most of the time too. */
static void measure_pauses(const struct node *n, struct health *h)
{
    struct health_history *past = &n->health->history;
    const uint64_t counter_ns = n->counters.transactions.paused_ns;

    if (node_now_ms(n) - past->pauses.since_ms >= PAUSES_PERIOD_MS) {
        past->pauses.last_ms = (counter_ns - past->pauses.counter_ns) / ENV_MS_NS;
        past->pauses.since_ms = node_now_ms(n);
        past->pauses.counter_ns = counter_ns;
    }
    if (past->pauses.last_ms > PAUSES_PERIOD_MS / 2)
        health_raise(h, HEALTH_WRITER_HELD, NULL,
                     "within %d s, writes have waited for %" PRIu64
                     " s while a transaction had the writer, but executed no statement",
                     PAUSES_PERIOD_MS / 1000, past->pauses.last_ms / 1000);
}

static void measure_database(const struct database *d, struct health *h)
{
    measure_holder(d, h);
    if (repair_damage(d)[0])
        health_raise(h, HEALTH_DATABASE_DAMAGED, NULL,
                     "its copy of the database with id %" PRIu64 " has damaged pages", d->id);
    if (d->obstacle.text[0])
        health_raise(h, log_apply_lacks_memory(d) ? HEALTH_MEMORY_LOW : HEALTH_DISK_FULL, NULL,
                     "%s", d->obstacle.text);
}

static void measure_storage(const struct node *n, struct health *h)
{
    struct health_history *past = &n->health->history;
    const struct node_counters *c = &n->counters;

    for (const struct list *l = n->databases.slots.next; l != &n->databases.slots; l = l->next) {
        const struct database_slot *s = LIST_ENTRY(l, struct database_slot, link);
        if (s->record && s->database && s->database->phase == NODE_OPEN)
            measure_database(s->database, h);
        if (s->record && s->unsaved_index && catalog_save_obstacle(s))
            health_raise(h, HEALTH_SNAPSHOTS_FAILING, NULL,
                         "the database with id %" PRIu64 " cannot take a snapshot: %s", s->id,
                         catalog_save_obstacle(s));
    }
    if (has_grown(&past->snapshots, c->snapshots))
        past->snapshots_fail = false;
    if (has_grown(&past->snapshots_failed, c->snapshots_failed))
        past->snapshots_fail = true;
    if (past->snapshots_fail)
        health_raise(h, HEALTH_SNAPSHOTS_FAILING, NULL,
                     "its last snapshot has failed, and its log has %" PRIu64 " MB",
                     log_writer_stat(n)->disk_bytes >> 20);
    if (has_grown(&past->repairs, c->repaired_pages + c->repairs))
        health_raise(h, HEALTH_DATABASE_REPAIRED, NULL,
                     "repairs of pages or whole databases since its start: %" PRIu64,
                     past->repairs);
}

static void measure_output(const struct node *n, struct health *h)
{
    uint64_t *dropped = &n->health->history.dropped_lines;
    struct node_webhook webhook;

    if (has_grown(dropped, env_log_dropped(n->env)) ||
        env_log_wait_ns(n->env) >= STALL_MS * ENV_MS_NS)
        health_raise(h, HEALTH_LOG_LINES_DROPPED, NULL,
                     "its standard error is blocked; lines dropped since its start: %" PRIu64,
                     *dropped);
    node_webhook(n, &webhook);
    if (webhook.failing_ns >= STALL_MS * ENV_MS_NS)
        health_raise(
            h, HEALTH_WEBHOOK_FAILING, NULL,
            "deliveries have failed for %" PRIu64 " s: %s; databases with waiting changes: %u",
            (uint64_t)(webhook.failing_ns / ENV_S_NS), webhook.cause, webhook.backlog_databases);
}

/* ---- applications ---------------------------------------------------------------------------- */

struct down_applications {
    uint32_t count;
    struct err_text first; /* describes one of them */
};

static void application_note(void *down_applications, const struct node_application *a)
{
    struct down_applications *down = down_applications;

    if (!a->lacks_host || down->count++ > 0)
        return;
    const char *last_host =
        a->lease ? a->lease->stored.grant.host : a->hosts[a->host_count - 1]->report.name;
    (void)err_set(&down->first, 0, "the application %.100s has no host, because %s is silent",
                  a->name, last_host);
}

/* A new leader has the leases of earlier leaders only when it has routed their entries. */
static void measure_applications(struct node *n, struct health *h)
{
    struct down_applications down = {.count = 0};

    if (n->view.role != RAFT_LEADER || n->routed_index < n->view.term_start_index)
        return;
    node_applications_visit(n, application_note, &down);
    if (down.count == 1)
        health_raise(h, HEALTH_APPLICATION_DOWN, "", "%s", down.first.text);
    else if (down.count > 1)
        health_raise(h, HEALTH_APPLICATION_DOWN, "", "%s; other applications without a host: %u",
                     down.first.text, down.count - 1);
}

/* A migration is abandoned if it waits for a person, and its fork has not been written either. */
static void measure_migrations(struct node *n, struct health *h)
{
    enum { ABANDONED_S = 3600 };
    const struct catalog *c = &n->catalog;
    const int64_t limit_ns = env_wall_ns(n->env) - ABANDONED_S * (int64_t)ENV_S_NS;

    for (uint32_t i = 0; n->view.role == RAFT_LEADER && i < c->migrations.count; i++) {
        const struct wire_migration *m = &c->migrations.at[i].stored;
        const struct catalog_record *fork = catalog_find_id(c, m->fork_id);
        if (!wire_migration_is_open(m) || m->changed_ns > limit_ns ||
            (fork && fork->database.local.written_ns > limit_ns))
            continue;
        health_raise(h, HEALTH_MIGRATION_ABANDONED, "",
                     "the migration of the database %s has been left open for more than an hour",
                     catalog_find_id(c, m->database_id)->database.name);
        return;
    }
}

void node_health_measure(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    struct health *h = &n->health->own;
    const bool has_left = cluster_conflict_current(n) == NODE_CONFLICT_REMOVED ||
                          cluster_conflict_current(n) == NODE_CONFLICT_STOPPED;
    struct err_text why;

    if (conf && n->view.am_member && !has_left) {
        measure_leader(n, h);
        measure_commits(n, conf, h);
        measure_links(n, conf, h);
        measure_clock(n, conf, h);
        measure_applications(n, h);
        measure_migrations(n, h);
        for (uint32_t i = 0; i < conf->count; i++)
            measure_member(n, &conf->members[i], h);
    }
    if (node_lacks_data(n, &why))
        health_raise(h, HEALTH_NOT_READY, NULL, "%s", why.text);
    measure_writers(n, h);
    catch_up_note(n);
    measure_apply(n, h);
    measure_backlog(n, h);
    measure_reads(n, h);
    measure_failures(n, h);
    measure_machine(n, conf, h);
    measure_space(n, h);
    measure_memory(n, h);
    measure_storage(n, h);
    measure_output(n, h);
    measure_rollbacks(n, h);
    measure_pauses(n, h);
}
