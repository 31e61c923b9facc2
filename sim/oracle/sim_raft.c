/* sim_raft.c — oracles R1–R11, P5, S1, S5, S9 and L2 (internals/simulator.md, "Raft safety"), run after
 * every event.
 *
 * Some tables are kept across restarts of a node: the leader of each term, the vote of each node
 * and term, the term of each committed index, the term before each (index, term), a checksum of the
 * entry at each (index, term), and the checksum of the database at each index. The log of each node
 * is mirrored as an array of terms, so that a truncation is found without scanning the whole log:
 * by R3 two logs that agree at one index agree at all lower ones. */
#include "sim_int.h"
#include <rq/node/export.h>
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

/* Hash table with open addressing: two integers map to one. It never shrinks. */
struct map {
    uint64_t (*rows)[3];
    size_t cap, count;
};

static uint64_t *map_find(struct map *m, uint64_t a, uint64_t b, bool *fresh);

static void map_grow(struct map *m)
{
    struct map bigger = {.cap = m->cap ? m->cap * 2 : 1024};
    bigger.rows = calloc(bigger.cap, sizeof(*bigger.rows));
    for (size_t i = 0; i < m->cap; i++) {
        bool fresh;
        if (m->rows[i][0])
            *map_find(&bigger, m->rows[i][0], m->rows[i][1], &fresh) = m->rows[i][2];
    }
    free(m->rows);
    *m = bigger;
}

/* Returns the value of key (a, b) and inserts it if it is new (*fresh true, value 0). a must not be
 * 0. */
static uint64_t *map_find(struct map *m, uint64_t a, uint64_t b, bool *fresh)
{
    if (m->count * 2 >= m->cap)
        map_grow(m);
    size_t at = prng_mix(a, b) & (m->cap - 1);
    while (m->rows[at][0] && (m->rows[at][0] != a || m->rows[at][1] != b))
        at = (at + 1) & (m->cap - 1);
    *fresh = m->rows[at][0] == 0;
    if (*fresh) {
        m->rows[at][0] = a;
        m->rows[at][1] = b;
        m->count++;
    }
    return &m->rows[at][2];
}

struct mirror {      /* the log and state of a node at the last check */
    uint64_t *terms; /* by index; 0 unused */
    uint64_t cap, last;
    uint64_t term, commit; /* R6, in this incarnation */
    uint64_t term_ever;    /* R6, across incarnations */
    uint64_t applied;
    uint64_t unreported_sum, unreported_incarnation; /* C20 */
    uint64_t snapshot;                               /* the log starts after this index */
    uint64_t acked, acked_term; /* P2, across incarnations: the last acknowledged entry that was not
                                 * overwritten since */
    /* P2: the first index of a truncation, until Raft calls it durable; 0: none. */
    uint64_t replaced;
    enum raft_role role;
    uint64_t role_term;
    uint64_t last_contact_ms, contact_at_ns, checked_ns; /* L2, for a leader; last_contact_ms is in
                                                          * the clock of the node */
    bool seen;                                           /* already checked in this incarnation */
    uint64_t inspections;
    bool leads_commit; /* it advanced its commit index as leader in this event */
    uint64_t calls;    /* env calls so far: if the number is unchanged, the node did not run */
};

struct sim_raft_watch {
    struct mirror nodes[SIM_NODES_MAX];
    struct map leaders;       /* term → server + 1 */
    struct map votes;         /* (server + 1, term) → candidate */
    struct map previous;      /* (index, term) → term of index - 1, plus 1 */
    struct map entries;       /* (index, term) → checksum, plus 1 */
    struct map checksums;     /* (index, id of a database) → its checksum */
    struct map states;        /* (1, main_sum of `default`) → 1 if a node has applied that */
    uint64_t *committed;      /* term of the entry, by index */
    uint64_t *committed_when; /* term of the node that committed it first */
    uint64_t *committed_ns;   /* time of that */
    uint64_t elected_term;    /* the highest that has had a leader */
    uint64_t crashed_term, crashed_ns; /* of the last leader whose process has ended */
    uint64_t committed_cap, committed_when_cap, committed_ns_cap, committed_last;
};

void sim_raft_watch_create(struct sim *s)
{
    s->watch = calloc(1, sizeof(*s->watch));
}

void sim_raft_watch_destroy(struct sim *s)
{
    struct sim_raft_watch *w = s->watch;

    for (int i = 0; i < SIM_NODES_MAX; i++)
        free(w->nodes[i].terms);
    free(w->leaders.rows);
    free(w->votes.rows);
    free(w->previous.rows);
    free(w->entries.rows);
    free(w->checksums.rows);
    free(w->states.rows);
    free(w->committed);
    free(w->committed_when);
    free(w->committed_ns);
    free(w);
}

static void reserve(uint64_t **array, uint64_t *cap, uint64_t index)
{
    if (index < *cap)
        return;
    uint64_t grown = *cap ? *cap : 256;
    while (grown <= index)
        grown *= 2;
    *array = realloc(*array, grown * sizeof(**array));
    memset(*array + *cap, 0, (grown - *cap) * sizeof(**array));
    *cap = grown;
}

/* Returns the term of an entry. Entries before the start of the log are in the stored snapshot, so
 * they are committed. */
static uint64_t term_at(const struct sim *s, const struct raft *r, const struct raft_view *view,
                        uint64_t index)
{
    return index < view->snapshot_index ? sim_raft_committed_term(s, index)
                                        : raft_term_at(r, index);
}

/* A leader can commit, respond and crash within one event, after which it is not inspected. */
void sim_raft_ended(struct sim *s, struct sim_server *v)
{
    const struct mirror *m = &s->watch->nodes[v->at];

    if (m->role != RAFT_LEADER || m->role_term <= s->watch->crashed_term)
        return;
    s->watch->crashed_term = m->role_term;
    s->watch->crashed_ns = world_now_ns(s->world);
}

void sim_raft_restarted(struct sim *s, struct sim_server *v)
{
    struct mirror *m = &s->watch->nodes[v->at];
    m->term = 0;
    m->commit = 0;
    m->last = 0;
    m->applied = 0;
    m->snapshot = 0;
    m->role = RAFT_FOLLOWER;
    sim_conf_restarted(s, v);
    m->calls = 0;
    m->seen = false;
    sim_power_loss_invalidate(s, v);
}

void sim_raft_wiped(struct sim *s, struct sim_server *v)
{
    struct mirror *m = &s->watch->nodes[v->at];
    m->acked = 0;
    m->acked_term = 0;
    sim_raft_restarted(s, v);
}

static void map_empty(struct map *m)
{
    free(m->rows);
    memset(m, 0, sizeof(*m));
}

void sim_raft_forced(struct sim *s)
{
    map_empty(&s->watch->leaders);
    s->watch->elected_term = 0;
    map_empty(&s->watch->votes);
    map_empty(&s->watch->previous);
    map_empty(&s->watch->entries);
    sim_conf_forced(s);
    s->cluster_id = 0;
}

uint64_t sim_raft_committed_term(const struct sim *s, uint64_t index)
{
    return index <= s->watch->committed_last ? s->watch->committed[index] : 0;
}

uint64_t sim_raft_committed_ns(const struct sim *s, uint64_t index)
{
    return index <= s->watch->committed_last ? s->watch->committed_ns[index] : 0;
}

uint64_t sim_raft_elected_term(const struct sim *s)
{
    return s->watch->elected_term;
}

/* ---- R1, R4 ---------------------------------------------------------------------------------- */

static void check_new_leader(struct sim *s, struct sim_server *v, const struct raft *r,
                             const struct raft_view *view)
{
    struct sim_raft_watch *w = s->watch;
    bool fresh;

    sim_evaluated(s, SIM_R1);
    s->result->elections++;
    if (view->hard.term > w->elected_term)
        w->elected_term = view->hard.term;
    uint64_t *leader = map_find(&w->leaders, view->hard.term, 0, &fresh);
    if (fresh)
        *leader = v->at + 1;
    else if (*leader != v->at + 1)
        sim_violate(s, SIM_R1, "n%llu and %s are both leader in term %llu",
                    (unsigned long long)*leader, v->name, (unsigned long long)view->hard.term);
    sim_evaluated(s, SIM_R4);
    for (uint64_t i = 1; i <= w->committed_last; i++) {
        /* Only commits of earlier terms count: a leader that was paused during the commit is
         * outdated, but correct. */
        if (w->committed_when[i] < view->hard.term && term_at(s, r, view, i) != w->committed[i]) {
            sim_violate(s, SIM_R4,
                        "%s is leader of term %llu without committed entry %llu of term %llu",
                        v->name, (unsigned long long)view->hard.term, (unsigned long long)i,
                        (unsigned long long)w->committed[i]);
            return;
        }
    }
}

/* ---- R2, R3, R9: changes of the log ---------------------------------------------------------- */

static void check_entry(struct sim *s, struct sim_server *v, uint64_t index, uint64_t term,
                        uint64_t previous)
{
    bool fresh;
    uint64_t *known = map_find(&s->watch->previous, index, term, &fresh);

    sim_evaluated(s, SIM_R3);
    if (fresh)
        *known = previous + 1;
    else if (*known != previous + 1)
        sim_violate(s, SIM_R3, "%s: entry %llu of term %llu follows term %llu, elsewhere %llu",
                    v->name, (unsigned long long)index, (unsigned long long)term,
                    (unsigned long long)previous, (unsigned long long)(*known - 1));
}

/* Checks that no committed entry was removed: the entries of the old log from index `from` on. */
static void check_removed(struct sim *s, struct sim_server *v, const struct mirror *m,
                          uint64_t from)
{
    struct sim_raft_watch *w = s->watch;

    for (uint64_t i = from; i <= m->last; i++) {
        sim_evaluated(s, SIM_R9);
        if (i <= w->committed_last && m->terms[i] == w->committed[i])
            sim_violate(s, SIM_R9, "%s removed committed entry %llu of term %llu", v->name,
                        (unsigned long long)i, (unsigned long long)m->terms[i]);
    }
}

static void check_log(struct sim *s, struct sim_server *v, const struct raft *r,
                      const struct raft_view *view)
{
    struct mirror *m = &s->watch->nodes[v->at];

    if (m->last == view->last_index && (m->last == 0 || m->terms[m->last] == view->last_term))
        return;
    reserve(&m->terms, &m->cap, view->last_index + 1);
    uint64_t same = m->last < view->last_index ? m->last : view->last_index;
    while (same > 0 && m->terms[same] != term_at(s, r, view, same))
        same--;
    bool own =
        m->role == RAFT_LEADER && view->role == RAFT_LEADER && m->role_term == view->hard.term;
    sim_evaluated(s, SIM_R2);
    if (own && same < m->last)
        sim_violate(s, SIM_R2, "leader %s removed its own entry %llu", v->name,
                    (unsigned long long)(same + 1));
    check_removed(s, v, m, same + 1);
    if (same < m->last)
        m->replaced = same + 1;
    if (m->last && same < m->acked) {
        m->acked = same;
        m->acked_term = same ? m->terms[same] : 0;
    }
    for (uint64_t i = same + 1; i <= view->last_index; i++) {
        uint64_t term = term_at(s, r, view, i);
        check_entry(s, v, i, term, i > 1 ? term_at(s, r, view, i - 1) : 0);
        m->terms[i] = term;
    }
    m->last = view->last_index;
}

/* After a restart, an entry that the node acknowledged before must be in its log, or the node must
 * refuse to start. The power-loss check cannot prove this for a node with damaged durable data. */
static void check_acked(struct sim *s, struct sim_server *v, const struct raft *r,
                        const struct raft_view *view)
{
    struct mirror *m = &s->watch->nodes[v->at];
    uint64_t covered = m->acked < view->snapshot_index ? m->acked : view->snapshot_index;

    /* A snapshot that arrived just before the crash has replaced uncommitted entries. */
    if (covered && m->terms[covered] != term_at(s, r, view, covered))
        m->acked = m->acked_term = 0;
    if (m->acked == 0)
        return;
    sim_evaluated(s, SIM_P2);
    if (term_at(s, r, view, m->acked) != m->acked_term)
        sim_violate(s, SIM_P2,
                    "%s restarted without entry %llu of term %llu, which it had acknowledged",
                    v->name, (unsigned long long)m->acked, (unsigned long long)m->acked_term);
}

/* The end of a write that began before a truncation does not make the new entries durable. */
static void check_replaced(struct sim *s, struct sim_server *v, const struct raft_view *view)
{
    struct mirror *m = &s->watch->nodes[v->at];
    const uint64_t index = m->replaced;

    if (index == 0 || index > view->durable_index)
        return;
    m->replaced = 0;
    if (v->damaged || index <= view->snapshot_index)
        return;
    sim_evaluated(s, SIM_P2);
    if (!sim_power_loss_has(sim_power_loss_take(s, v), index, m->terms[index]))
        sim_violate(s, SIM_P2, "%s counts entry %llu as durable before it has replaced the old one",
                    v->name, (unsigned long long)index);
}

/* ---- R8, R10, commit ------------------------------------------------------------------------- */

/* A leader has advanced its commit index. The entry must be of its term, and it must be durable on
 * a quorum according to the simulated disks. The copy of the leader counts only if it is durable
 * too. */
static void check_commit_rule(struct sim *s, struct sim_server *v, const struct raft *r,
                              const struct raft_view *view)
{
    uint32_t have = 0, voters = 0;
    uint64_t term = raft_term_at(r, view->commit_index);

    sim_evaluated(s, SIM_R8);
    if (term != view->hard.term) {
        sim_violate(s, SIM_R8,
                    "leader %s of term %llu committed entry %llu of term %llu by counting", v->name,
                    (unsigned long long)view->hard.term, (unsigned long long)view->commit_index,
                    (unsigned long long)term);
        return;
    }
    if (!sim_power_loss_sampled(s, view->commit_index))
        return;
    for (uint32_t i = 0; i < view->conf->count; i++) {
        if (!view->conf->members[i].voter)
            continue;
        voters++;
        for (uint32_t j = 0; j < s->plan.node_count; j++) {
            struct sim_server *o = &s->servers[j];
            if (!sim_server_is(o, view->conf->members[i].id) || have > view->conf->count / 2)
                continue;
            if (sim_excused(o)) {
                have++;
                continue;
            }
            const struct sim_power_loss *x = sim_power_loss_take(s, o);
            have += sim_power_loss_has(x, view->commit_index, term);
        }
    }
    if (have < voters / 2 + 1)
        sim_violate(s, SIM_R8,
                    "leader %s committed entry %llu, which is durable on only %u of %u voters",
                    v->name, (unsigned long long)view->commit_index, have, voters);
}

static void committed_record(struct sim *s, struct sim_server *v, const struct raft *r,
                             uint64_t upto, uint64_t term)
{
    struct sim_raft_watch *w = s->watch;

    reserve(&w->committed, &w->committed_cap, upto + 1);
    reserve(&w->committed_when, &w->committed_when_cap, upto + 1);
    reserve(&w->committed_ns, &w->committed_ns_cap, upto + 1);
    for (uint64_t i = w->committed_last + 1; i <= upto; i++) {
        w->committed[i] = raft_term_at(r, i);
        w->committed_when[i] = term;
        w->committed_ns[i] =
            w->committed[i] == w->crashed_term ? w->crashed_ns : world_now_ns(s->world);
        s->result->commits++;
    }
    if (upto > w->committed_last)
        w->committed_last = upto;
    sim_evaluated(s, SIM_R5);
    if (upto && raft_term_at(r, upto) != 0 && raft_term_at(r, upto) != w->committed[upto])
        sim_violate(s, SIM_R5, "%s commits entry %llu of term %llu, elsewhere it is of term %llu",
                    v->name, (unsigned long long)upto, (unsigned long long)raft_term_at(r, upto),
                    (unsigned long long)w->committed[upto]);
}

/* ---- P5 -------------------------------------------------------------------------------------- */

static void check_snapshot(struct sim *s, struct sim_server *v, uint64_t index, bool installed)
{
    if (v->damaged || !(installed || sim_power_loss_sampled(s, index)))
        return;
    const struct sim_power_loss *x = sim_power_loss_take(s, v);
    sim_databases_check_compaction(s, v, index);
    sim_evaluated(s, SIM_P5);
    if (x->rc || x->stored_index < index)
        sim_violate(s, SIM_P5,
                    "%s compacted its log up to %llu; after power loss its stored snapshot would "
                    "end at %llu (%s)",
                    v->name, (unsigned long long)index, (unsigned long long)x->stored_index,
                    err_text_of(x->rc));
    else if (x->needs_repair && !v->corrupted)
        sim_violate(s, SIM_P5, "after power loss the stored snapshot of %s would be damaged",
                    v->name);
}

/* The log was compacted, or replaced by a snapshot. In the second case the commit index was lower
 * than the stored snapshot's index. */
static void snapshot_record(struct sim *s, struct sim_server *v, const struct raft_view *view)
{
    struct mirror *m = &s->watch->nodes[v->at];

    if (view->snapshot_index > m->snapshot && m->commit) {
        const bool installed = view->snapshot_index > m->commit;
        s->result->compactions++;
        s->result->installs += installed;
        check_snapshot(s, v, view->snapshot_index, installed);
    }
    m->snapshot = view->snapshot_index;
}

static void check_commit(struct sim *s, struct sim_server *v, const struct raft *r,
                         const struct raft_view *view)
{
    struct mirror *m = &s->watch->nodes[v->at];

    snapshot_record(s, v, view);
    sim_evaluated(s, SIM_R10);
    if (sim_applied_index(v) > view->commit_index || view->commit_index > view->last_index)
        sim_violate(s, SIM_R10, "%s: applied %llu, commit %llu, last %llu", v->name,
                    (unsigned long long)sim_applied_index(v),
                    (unsigned long long)view->commit_index, (unsigned long long)view->last_index);
    sim_evaluated(s, SIM_R6);
    if (view->hard.term < m->term || view->commit_index < m->commit)
        sim_violate(s, SIM_R6, "%s went back: term %llu after %llu, commit %llu after %llu",
                    v->name, (unsigned long long)view->hard.term, (unsigned long long)m->term,
                    (unsigned long long)view->commit_index, (unsigned long long)m->commit);
    if (view->commit_index > m->commit) {
        if (view->role == RAFT_LEADER)
            check_commit_rule(s, v, r, view);
        m->leads_commit = view->role == RAFT_LEADER;
        committed_record(s, v, r, view->commit_index, view->hard.term);
    }
    m->term = view->hard.term;
    m->commit = view->commit_index;
}

/* ---- L2 -------------------------------------------------------------------------------------- */

/* Returns the last time of contact with a quorum: the time of the (n/2)-th latest response of the
 * other voters. */
static uint64_t quorum_contact_ms(const struct raft_view *view, uint32_t *others)
{
    uint64_t at[RAFT_NODES_MAX];

    *others = 0;
    for (uint32_t i = 0; i < view->peer_count; i++) {
        uint32_t j = *others;
        if (!view->peers[i].voter)
            continue;
        for (; j > 0 && at[j - 1] < view->peers[i].last_reply_ms; j--)
            at[j] = at[j - 1];
        at[j] = view->peers[i].last_reply_ms;
        ++*others;
    }
    return *others ? at[(*others + 1) / 2 - 1] : 0;
}

/* After a pause of the process the time starts again, because the leader could not act. */
static void check_quorum_contact(struct sim *s, struct sim_server *v, const struct raft_view *view)
{
    struct mirror *m = &s->watch->nodes[v->at];
    uint64_t now = world_now_ns(s->world), limit_ns = s->plan.heartbeat_timeout_ms * ENV_MS_NS;
    uint32_t others;
    uint64_t contact = quorum_contact_ms(view, &others);
    bool same =
        m->role == RAFT_LEADER && m->role_term == view->hard.term && contact == m->last_contact_ms;

    if (!same || now - m->checked_ns > limit_ns || v->stopping) /* its Raft part may have stopped */
        m->contact_at_ns = now;
    m->last_contact_ms = contact;
    m->checked_ns = now;
    sim_evaluated(s, SIM_L2);
    if (others && view->am_voter && now - m->contact_at_ns > 4 * limit_ns)
        sim_violate(s, SIM_L2,
                    "%s is still leader of term %llu, %llu ms after the last contact with a quorum",
                    v->name, (unsigned long long)view->hard.term,
                    (unsigned long long)((now - m->contact_at_ns) / ENV_MS_NS));
}

/* ---- S5 -------------------------------------------------------------------------------------- */

static bool leader_was_corrupted(const struct sim *s, const struct sim_server *v)
{
    struct raft_view view;

    raft_view_get(node_raft(v->node), &view);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (wire_member_id(slice_str(s->servers[i].name)) == view.leader)
            return sim_may_have_damage(&s->servers[i]);
    return false;
}

static struct sim_postponed *unrepaired_find(struct sim_repairs *r, uint64_t database_id)
{
    for (struct sim_postponed *p = r->postponed; p < r->postponed + r->count; p++)
        if (p->database_id == database_id && !p->is_repaired)
            return p;
    return NULL;
}

/* A repair from another node would hide a wrong page from all other oracles. Without damage, only a
 * database that a catch-up has postponed may be repaired, once. A restart may begin that again. */
void sim_raft_on_repair(struct sim_server *v, enum probe_repair event, uint64_t database_id)
{
    struct sim *s = v->sim;
    struct sim_repairs *r = &v->repairs;
    struct sim_postponed *postponed = unrepaired_find(r, database_id);

    switch (event) {
    case PROBE_REPAIR_POSTPONED:
        ASSERT(r->count < SIM_POSTPONED_MAX);
        if (sim_skipped(s, SIM_SKIP_POSTPONED,
                        v->corrupted || v->damaged || leader_was_corrupted(s, v)))
            r->postponed[r->count++] = (struct sim_postponed){.database_id = database_id};
        break;
    case PROBE_REPAIR_BEGUN:
        if (!postponed && !v->corrupted && !v->damaged)
            sim_violate(s, SIM_S5,
                        "%s has begun a repair of database %llu, but its data was not changed",
                        v->name, (unsigned long long)database_id);
        break;
    case PROBE_REPAIR_ENDED:
        if (postponed)
            postponed->is_repaired = true;
        break;
    }
}

static void check_counters(struct sim *s, struct sim_server *v)
{
    struct node_counters counters;

    node_counters_get(v->node, &counters);
    sim_bounds_note_snapshots(v, &counters);
    sim_evaluated(s, SIM_S5);
    if (counters.repaired_pages > 0 && !v->corrupted && !v->damaged)
        sim_violate(s, SIM_S5, "%s has repaired a page, but its data was not changed", v->name);
}

/* ---- M1 -------------------------------------------------------------------------------------- */

static void check_cluster(struct sim *s, struct sim_server *leader)
{
    uint64_t id = node_export_position(leader->node).cluster_id;

    sim_evaluated(s, SIM_M1);
    if (s->cluster_id && s->cluster_id != id)
        sim_violate(s, SIM_M1, "%s is the leader of a second cluster", leader->name);
    s->cluster_id = id;
}

static void snapshot_receivers_note(struct sim *s, const struct raft_view *leader)
{
    for (uint32_t i = 0; i < leader->peer_count; i++) {
        if (!leader->peers[i].snapshotting)
            continue;
        for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
            v->needed_snapshot |= sim_server_is(v, leader->peers[i].id);
    }
}

static void inspect_server(struct sim *s, struct sim_server *v)
{
    struct mirror *m = &s->watch->nodes[v->at];
    const struct raft *r = v->node ? node_raft(v->node) : NULL;
    struct raft_view view;

    /* A node that is shutting down first transfers its leadership, and it commits until then. */
    if (!r || !(v->open || v->stopping))
        return;
    m->calls = host_env_calls(v->host);
    m->leads_commit = false;
    raft_view_get(r, &view);
    if (!s->forming && (view.leader == 0 || view.transferring))
        v->lacked_leader_ns = world_now_ns(s->world);
    if (m->inspections % 8 == 0)
        sim_bounds_inspect(s, v);
    if (m->inspections++ % 64 == 0) {
        node_check(v->node);
        check_counters(s, v);
    } else if (view.snapshot_index != m->snapshot) {
        check_counters(s, v); /* P6 must know of a database that was postponed just now */
    }
    if (view.role == RAFT_LEADER && m->role != RAFT_LEADER)
        check_cluster(s, v);
    if (!m->seen) {
        check_acked(s, v, r, &view);
        sim_probes_opened(s, v);
    }
    m->seen = true;
    check_log(s, v, r, &view);
    check_replaced(s, v, &view);
    check_commit(s, v, r, &view);
    sim_conf_inspect(s, v, r, &view);
    sim_version_inspect(s, v, &view);
    bool leads =
        view.role == RAFT_LEADER && (m->role != RAFT_LEADER || m->role_term != view.hard.term);
    if (leads)
        check_new_leader(s, v, r, &view);
    if (view.role == RAFT_LEADER) {
        v->led_ns = world_now_ns(s->world);
        check_quorum_contact(s, v, &view);
        snapshot_receivers_note(s, &view);
    }
    if (view.leader_contact_ms != v->last_contact.reported_ms) {
        v->last_contact.reported_ms = view.leader_contact_ms;
        v->last_contact.ns =
            v->last_contact.reported_ms ? world_now_ns(s->world) : v->last_contact.ns;
    }
    bool campaigns = view.role == RAFT_CANDIDATE &&
                     (m->role != RAFT_CANDIDATE || m->role_term != view.hard.term);
    m->role = view.role;
    m->role_term = view.hard.term;
    if (campaigns)
        s->on.campaigned(s, v, view.hard.term);
    if (leads)
        s->on.led(s, v, view.hard.term);
    if (m->leads_commit)
        s->on.committed(s, v, view.hard.term);
}

void sim_raft_inspect(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (host_env_calls(s->servers[i].host) != s->watch->nodes[i].calls)
            inspect_server(s, &s->servers[i]);
}

/* ---- notifications of other files ------------------------------------------------------------ */

/* Readers see a state before the node reports it, so an unknown one must be in the next report. */
void sim_raft_snapshot_seen(struct sim *s, struct sim_server *v, uint64_t main_sum)
{
    bool fresh;

    if (*map_find(&s->watch->states, 1, main_sum, &fresh))
        return;
    s->watch->nodes[v->at].unreported_sum = main_sum;
    s->watch->nodes[v->at].unreported_incarnation = host_incarnation(v->host);
}

/* A batch publishes the state after each of its entries. */
static void states_note(struct sim *s, struct sim_server *v, const struct db_entry *entries,
                        uint32_t count, uint64_t main_sum)
{
    const struct mirror *m = &s->watch->nodes[v->at];
    bool fresh;

    *map_find(&s->watch->states, 1, main_sum, &fresh) = 1;
    for (uint32_t i = 0; i + 1 < count; i++)
        if (db_entry_main_sum(&entries[i], &main_sum))
            *map_find(&s->watch->states, 1, main_sum, &fresh) = 1;
    if (m->unreported_incarnation == host_incarnation(v->host) &&
        !*map_find(&s->watch->states, 1, m->unreported_sum, &fresh))
        sim_violate(s, SIM_C20, "a snapshot on %s had the checksum of no committed state", v->name);
}

static void installations_check(struct sim *s, const struct db_entry *entries, uint32_t count)
{
    for (const struct db_entry *e = entries; e < entries + count; e++) {
        if (e->kind != RAFT_ENTRY_NORMAL || wire_cmd_kind_of(e->payload) != WIRE_CMD_LOAD_INSTALL)
            continue;
        sim_evaluated(s, SIM_S9);
        if (e->refused)
            sim_violate(s, SIM_S9, "entry %llu was refused: %s", (unsigned long long)e->index,
                        e->refused);
    }
}

void sim_raft_applied(struct sim *s, struct sim_server *v, uint64_t id, uint64_t index,
                      const struct db_entry *entries, uint32_t count, const struct db_state *state)
{
    const uint64_t checksum = state->checksum;
    struct mirror *m = &s->watch->nodes[v->at];
    bool fresh;

    sim_evaluated(s, SIM_R11);
    if (id == 0 && index <= m->applied)
        sim_violate(s, SIM_R11, "%s applied %llu after %llu", v->name, (unsigned long long)index,
                    (unsigned long long)m->applied);
    m->applied = id == 0 ? index : m->applied;
    if (id == 0 && s->plan.application_count > 0)
        states_note(s, v, entries, count, state->main_sum);
    installations_check(s, entries, count);
    uint64_t *known = map_find(&s->watch->checksums, index, id, &fresh);
    if (fresh) {
        *known = checksum;
        return;
    }
    sim_evaluated(s, SIM_S1);
    if (*known != checksum)
        sim_violate(s, SIM_S1, "%s has checksum %016llx at index %llu, elsewhere it is %016llx",
                    v->name, (unsigned long long)checksum, (unsigned long long)index,
                    (unsigned long long)*known);
}

bool sim_raft_entry_seen(struct sim *s, uint64_t index, uint64_t term, uint32_t crc)
{
    bool fresh;
    uint64_t *known = map_find(&s->watch->entries, index, term, &fresh);

    sim_evaluated(s, SIM_R3);
    if (fresh)
        *known = (uint64_t)crc + 1;
    else if (*known != (uint64_t)crc + 1)
        sim_violate(s, SIM_R3, "entry %llu of term %llu was sent with two different contents",
                    (unsigned long long)index, (unsigned long long)term);
    return fresh;
}

void sim_raft_acked(struct sim *s, struct sim_server *v, uint64_t index, uint64_t term)
{
    struct mirror *m = &s->watch->nodes[v->at];

    if (index > m->acked && term) {
        m->acked = index;
        m->acked_term = term;
    }
}

void sim_raft_vote_seen(struct sim *s, uint32_t voter, uint64_t term, uint64_t candidate)
{
    bool fresh;
    uint64_t *known = map_find(&s->watch->votes, voter + 1, term, &fresh);

    sim_evaluated(s, SIM_R7);
    if (fresh)
        *known = candidate;
    else if (*known != candidate)
        sim_violate(s, SIM_R7, "n%u voted for two candidates in term %llu", voter + 1,
                    (unsigned long long)term);
}
