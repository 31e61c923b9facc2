/* recovery_plan.c — decides what a recovery would do, or why it must not take place.
 *
 * A request and raft/peers.json differ in who takes part. After a request, all old members that answer do.
 * With the file, the listed nodes do, and no other old member may answer. The other rules are the same:
 * the node with the newest log acts, and it has each entry that another one has committed. */
#include "recovery_int.h"

#include <rq/util/clamp.h>
#include <rq/util/text.h>

#include <inttypes.h>
#include <stdio.h>

/* Sets the action and its reason. The first such decision is final, so it returns false. */
PRINTF_LIKE(3, 4) static bool stop(struct plan *p, enum plan_action action, const char *fmt, ...)
{
    va_list args;

    p->action = action;
    va_start(args, fmt);
    (void)vsnprintf(p->reason.text, sizeof(p->reason.text), fmt, args);
    va_end(args);
    return false;
}

static raft_id id_of(const struct wire_identity *x)
{
    return wire_member_id(slice_str(x->name));
}

/* ---- what would be lost ---------------------------------------------------------------------- */

/* An object has only committed entries, of the term of its leader or an earlier one. So the order of
 * elections shows whether a log that ends at `last` is sure to have them (thesis §3.6.1). */
static void store_compare(const struct facts *f, uint64_t cluster_id, struct wire_position last,
                          uint64_t committed_index, struct plan *p)
{
    const struct archive_listing *c = &f->store->listing;
    const struct archive_claim *owner = archive_claims_owner(&c->claims);
    uint64_t stored = 0;

    if (f->store->state == STORE_UNREADABLE)
        (void)err_set(&p->loss, 0, "the backup may have later writes, but cannot be read: %.300s",
                      f->store->why.text);
    if (f->store->state != STORE_LISTED)
        return;
    for (size_t i = 0; i < c->count; i++) {
        const struct archive_object *o = &c->at[i];
        const bool counts = owner && owner->cluster_id == cluster_id
                                ? o->cluster_id == owner->branch_id
                                : archive_is_branch_of(o->cluster_id, cluster_id);
        if (counts && o->kind != ARCHIVE_SUCCESSOR && o->last > committed_index &&
            wire_position_is_before(last, (struct wire_position){o->last, o->term}))
            stored = max_u64(stored, o->last);
    }
    if (stored > last.index)
        (void)err_set(&p->loss, 0,
                      "the backup has entries up to index %" PRIu64
                      ", but the recovered log ends at index %" PRIu64,
                      stored, last.index);
    else if (stored != 0)
        (void)err_set(&p->loss, 0,
                      "the backup is from a later leader, and may have other entries up to index "
                      "%" PRIu64,
                      stored);
}

/* To replace a cluster is also to take its store over. That ends a dispute, and a store without a trace of
 * the cluster may be a volume that is not mounted. */
static void takeover_compare(const struct facts *f, uint64_t cluster_id, struct plan *p)
{
    const struct archive_listing *c = &f->store->listing;

    if (f->store->state != STORE_LISTED || p->loss.text[0] != '\0')
        return;
    const uint64_t rival_id = archive_owner_rival(c);
    if (rival_id != 0 && rival_id != cluster_id)
        (void)err_set(&p->loss, 0,
                      "%016" PRIx64
                      " disputes the store, and may have writes that this cluster lacks",
                      rival_id);
    else if (c->count + c->old.count + c->claims.count == 0)
        (void)err_set(
            &p->loss, 0,
            "the store has no backup to compare. If it had one, it may have later writes: "
            "check that it is mounted");
}

static bool is_not_replaced(const struct wire_identity *x, struct plan *p)
{
    return x->successor_id == 0 ||
           stop(p, PLAN_REFUSE,
                "node %.100s has stopped, because cluster %016" PRIx64
                " has replaced its cluster. Let it join that one with an empty directory",
                x->name, x->successor_id);
}

/* Returns false if this node lacks an entry that x has committed. */
static bool participant_check(const struct facts *f, const struct wire_identity *x, struct plan *p)
{
    const struct wire_identity *self = &f->survey->self;

    p->recovery.term = max_u64(p->recovery.term, x->term);
    if (!is_not_replaced(x, p))
        return false;
    if (!node_log_has(f->node, x->committed))
        return stop(p, PLAN_REFUSE,
                    "the databases of node %.100s contain entry %" PRIu64
                    ", which the log of node %.100s lacks. Stop one of them, and recover without "
                    "it; or restore a backup. `rqlited data export` saves what a node has",
                    x->name, x->committed.index, self->name);
    if (wire_position_is_before(self->last, x->missing))
        (void)err_set(&p->loss, 0,
                      "node %.100s has acknowledged entry %" PRIu64
                      ", and was then started from an older directory",
                      x->name, x->missing.index);
    return true;
}

/* ---- the new cluster ------------------------------------------------------------------------- */

static void member_add(struct plan *p, const struct wire_identity *x, const char *addr,
                       const struct wire_member *role)
{
    struct wire_member m = {
        .id = id_of(x), .store_id = x->store_id, .voter = role->voter, .replica = role->replica};

    memcpy(m.name, x->name, sizeof(m.name));
    (void)text_copy(m.addr, sizeof(m.addr), slice_str(addr));
    wire_conf_insert(&p->recovery.members, &m);
}

/* The last checks, after all other participants have been added. */
static void recovery_complete(const struct facts *f, struct plan *p)
{
    const struct wire_identity *self = &f->survey->self;
    const uint64_t successor_id =
        f->store->state == STORE_LISTED
            ? archive_owner_successor(&f->store->listing.claims, self->conf.cluster_id)
            : 0;

    if (!participant_check(f, self, p))
        return;
    if (successor_id != 0) {
        (void)stop(
            p, PLAN_REFUSE,
            "the store says that cluster %016" PRIx64
            " has replaced this one. Let this node join that cluster with an empty directory",
            successor_id);
        return;
    }
    member_add(p, self, f->raft_addr, &(struct wire_member){.voter = true});
    store_compare(f, self->conf.cluster_id, self->last, self->committed.index, p);
    if (!p->recovery.is_copy)
        takeover_compare(f, self->conf.cluster_id, p);
    p->replaced_id = p->former_id = self->conf.cluster_id;
    p->action = PLAN_RECOVER;
}

/* Calls check() for each member of the latest configuration and of the one before, until it returns false. */
static bool old_members_check(const struct facts *f, const struct wire_conf *listed, struct plan *p,
                              bool (*check)(const struct facts *, const struct wire_conf *,
                                            const struct wire_member *, struct plan *))
{
    const struct wire_conf *latest = &f->survey->self.conf, *previous = &f->survey->previous;

    for (uint32_t i = 0; i < latest->count; i++)
        if (!check(f, listed, &latest->members[i], p))
            return false;
    for (uint32_t i = 0; i < previous->count; i++) {
        const struct wire_member *m = &previous->members[i], *now = member_in(latest, m->id);
        if ((!now || now->store_id != m->store_id) && !check(f, listed, m, p))
            return false;
    }
    return true;
}

/* A node with another secret or an older release may still be a member. */
static bool is_known_to_be_gone(const struct facts *f, const struct wire_member *m, struct plan *p)
{
    const struct survey_answer *a = survey_at(f->survey, m->addr);

    if (!a || a->kind != ANSWER_REFUSAL)
        return true;
    return stop(
        p, PLAN_REFUSE,
        "a process at %.100s, the address of node %.100s, does not say what it has: %.150s. "
        "Correct that, or stop it",
        m->addr, m->name, a->refusal.text);
}

/* ---- a request to a node without a leader ---------------------------------------------------- */

static bool is_connected(const struct facts *f, const struct wire_member *m)
{
    struct node_status status;

    node_status_get(f->node, &status);
    for (uint32_t i = 0; i < status.member_count; i++)
        if (strcmp(status.members[i].name, m->name) == 0)
            return status.members[i].connected;
    return false;
}

static bool survivor_or_lost(const struct facts *f, const struct wire_conf *listed,
                             const struct wire_member *m, struct plan *p)
{
    const struct wire_identity *self = &f->survey->self;
    const struct survey_answer *a = survey_of_member(f->survey, m);
    const bool is_latest = m == member_in(&self->conf, m->id);

    (void)listed;
    if (m->store_id == self->store_id || (m->store_id == 0 && m->id == id_of(self)))
        return !a ? is_known_to_be_gone(f, m, p)
                  : stop(p, PLAN_REFUSE,
                         "this node runs on a copy of the directory of the node at %.100s",
                         a->addr);
    if (!a && is_latest && is_connected(f, m))
        return stop(p, PLAN_REFUSE,
                    "node %.100s is connected, but does not answer at %.100s. If it has a new "
                    "address, recover with raft/peers.json",
                    m->name, m->addr);
    if (!a && is_latest)
        wire_conf_insert(&p->lost, m);
    if (!a)
        return is_known_to_be_gone(f, m, p);
    const struct wire_identity *x = &a->identity;
    if (x->has_leader)
        return stop(p, PLAN_REFUSE,
                    "node %.100s has a leader. Check the network between it and this node",
                    x->name);
    if (wire_position_is_before(self->last, x->last))
        return stop(p, PLAN_REFUSE,
                    "node %.100s has a newer log: run this command with the URL of that node",
                    x->name);
    if (x->conf.count > 0 && x->conf.cluster_id != self->conf.cluster_id &&
        !wire_conf_former(&self->conf, x->conf.cluster_id))
        return stop(p, PLAN_REFUSE,
                    "node %.100s has formed another cluster, %016" PRIx64
                    ". Stop that node, and recover without it",
                    x->name, x->conf.cluster_id);
    if (id_of(x) == id_of(self) || member_in(&p->recovery.members, id_of(x)))
        return stop(p, PLAN_REFUSE, "two nodes have the ID %.100s", x->name);
    if (is_latest && p->recovery.members.count + 1 < RAFT_NODES_MAX)
        member_add(p, x, a->addr, m);
    return participant_check(f, x, p);
}

static bool can_vote(const struct wire_identity *x, const struct wire_identity *self)
{
    return x->cluster_id == self->conf.cluster_id && x->missing.index == 0 && !x->is_paused;
}

static bool has_quorum(const struct survey *s)
{
    uint32_t voters = 0, present = 0;

    for (const struct wire_member *m = s->self.conf.members;
         m < s->self.conf.members + s->self.conf.count; m++) {
        const struct wire_identity *x = survey_identity_of(s, m);
        voters += m->voter;
        present += m->voter && x && can_vote(x, &s->self);
    }
    return present > voters / 2;
}

static void plan_without_leader(const struct facts *f, struct plan *p)
{
    if (!is_not_replaced(&f->survey->self, p) || !old_members_check(f, NULL, p, survivor_or_lost))
        return;
    if (has_quorum(f->survey))
        (void)stop(p, PLAN_REFUSE,
                   "a quorum of the voters answers, so they can elect a leader. If they do not, "
                   "check their disks and the network between them");
    else
        recovery_complete(f, p);
}

/* ---- a request to a leader ------------------------------------------------------------------- */

static bool has_taken_over(const struct facts *f, uint64_t branch_id)
{
    const struct archive_claim *owner = archive_claims_owner(&f->store->listing.claims);

    return f->store->state == STORE_LISTED && owner && owner->kind == ARCHIVE_CLAIM_SUCCESSOR &&
           owner->cluster_id == f->survey->self.cluster_id && owner->parent_id == branch_id;
}

/* A cluster has only one successor that uses its store. */
static void plan_for_copy(const struct facts *f, const struct wire_former *former, struct plan *p)
{
    const struct archive_claims *claims = &f->store->listing.claims;
    const struct archive_claim *owner =
        f->store->state == STORE_LISTED ? archive_claims_owner(claims) : NULL;

    if (owner && owner->cluster_id != f->survey->self.cluster_id &&
        archive_owner_successor(claims, former->cluster_id) != 0) {
        (void)stop(p, PLAN_REFUSE,
                   "another cluster has already replaced %016" PRIx64 ". To keep this one instead, "
                   "first replace %016" PRIx64,
                   former->cluster_id, owner->branch_id);
        return;
    }
    p->action = PLAN_REPLACE;
    p->former_id = former->cluster_id;
    store_compare(f, former->cluster_id,
                  (struct wire_position){former->last_index, former->last_term}, 0, p);
    takeover_compare(f, former->cluster_id, p);
}

/* Without an order, it offers what ends a dispute about the store, or else to replace the parent. */
static void plan_as_leader(const struct facts *f, uint64_t ordered_id, struct plan *p)
{
    const struct wire_conf *conf = &f->survey->self.conf;
    const uint64_t offered_id = f->rival_id ? f->rival_id : conf->former[0].cluster_id;
    const uint64_t id = ordered_id ? ordered_id : offered_id;
    const struct wire_former *former = NULL;

    for (uint32_t i = 0; i < WIRE_FORMER_MAX && !former; i++)
        if (archive_is_branch_of(id, conf->former[i].cluster_id))
            former = &conf->former[i];
    p->replaced_id = id;
    if (former && former->is_copy) {
        plan_for_copy(f, former, p);
    } else if (id != 0 && id == f->rival_id) {
        p->action = PLAN_TAKE_OVER;
        (void)err_set(&p->loss, 0, "%016" PRIx64 " may have writes that this cluster lacks", id);
    } else if (former || ordered_id == 0 || has_taken_over(f, id)) {
        p->action = PLAN_NOTHING;
    } else {
        (void)stop(p, PLAN_REFUSE,
                   "this cluster has a leader. It was not recovered from %016" PRIx64
                   ", and does not dispute a store with it",
                   id);
    }
}

void plan_for_request(const struct facts *f, const struct api_recovery_order *order, struct plan *p)
{
    const struct wire_identity *self = &f->survey->self;

    *p = (struct plan){.action = PLAN_REFUSE};
    if (self->conf.count == 0)
        (void)stop(p, PLAN_REFUSE,
                   "this node has no data: use the URL of a node that has survived");
    else if (self->has_leader)
        plan_as_leader(f, order->replace_id, p);
    else
        plan_without_leader(f, p);
}

static bool names_lost_nodes(const struct wire_conf *lost, struct slice names)
{
    size_t len = 0;

    for (const struct wire_member *m = lost->members; m < lost->members + lost->count; m++) {
        const size_t name_len = strlen(m->name);
        bool is_named = false;
        /* An ID may contain a comma, so the list is not split. */
        for (struct slice rest = names; rest.len > 0; (void)text_cut(&rest, ','))
            is_named |= slice_begins_with(rest, m->name) &&
                        (rest.len == name_len || rest.data[name_len] == ',');
        if (!is_named)
            return false;
        len += name_len + (len > 0);
    }
    return len == names.len;
}

bool plan_is_ordered(struct plan *p, const struct api_recovery_order *order)
{
    const char *lack = NULL;

    if (order->replace_id != p->replaced_id)
        lack = "-replace does not name this cluster";
    else if (p->action == PLAN_RECOVER && !names_lost_nodes(&p->lost, order->lost))
        lack = "-lost must name exactly the nodes that are lost";
    else if (p->loss.text[0] != '\0' && !order->accepts_loss)
        lack = "writes would be lost, which needs -accept-loss";
    if (lack)
        (void)err_set(&p->reason, 0, "%s", lack);
    return !lack;
}

/* ---- raft/peers.json ------------------------------------------------------------------------- */

static bool has_members(const struct wire_conf *conf, const struct wire_conf *listed)
{
    bool same = conf->count == listed->count;

    for (uint32_t i = 0; same && i < conf->count; i++)
        same = conf->members[i].id == listed->members[i].id &&
               strcmp(conf->members[i].addr, listed->members[i].addr) == 0 &&
               conf->members[i].voter == listed->members[i].voter;
    return same;
}

/* Some deployments write the file before each start, and a crash can precede its renaming. Another listed
 * node may have the entry that this one still lacks. */
static bool is_in_effect(const struct survey *s, const struct wire_conf *listed)
{
    const struct wire_identity *self = &s->self;
    const bool lacks_first_entry = self->cluster_id != self->conf.cluster_id;
    const struct wire_member *own = member_in(&self->conf, id_of(self));

    if (!lacks_first_entry && self->missing.index == 0 && has_members(&self->conf, listed) &&
        own->store_id == self->store_id)
        return true;
    for (uint32_t i = 0; i < listed->count; i++) {
        const struct survey_answer *a = survey_at(s, listed->members[i].addr);
        const struct wire_identity *x = &a->identity;
        const struct wire_member *known = member_in(&x->conf, id_of(self));
        if (a->kind == ANSWER_IDENTITY && !x->is_paused && x->cluster_id == self->cluster_id &&
            x->conf.cluster_id == x->cluster_id && known && known->store_id == self->store_id &&
            (lacks_first_entry || has_members(&x->conf, listed)))
            return true;
    }
    return false;
}

static bool is_listed_or_gone(const struct facts *f, const struct wire_conf *listed,
                              const struct wire_member *m, struct plan *p)
{
    const struct survey_answer *a = survey_of_member(f->survey, m);

    if (!a)
        return is_known_to_be_gone(f, m, p);
    if (a->identity.store_id != f->survey->self.store_id && member_in(listed, id_of(&a->identity)))
        return true;
    return stop(p, PLAN_REFUSE,
                "node %.100s is running at %.100s, and does not take part. List it and give it the "
                "same file, or stop it",
                a->identity.name, a->addr);
}

static bool are_related(const struct wire_conf *a, const struct wire_conf *b)
{
    return a->cluster_id == b->cluster_id || wire_conf_former(a, b->cluster_id) ||
           wire_conf_former(b, a->cluster_id);
}

static bool listed_node_check(const struct facts *f, const struct wire_member *m, struct plan *p)
{
    const struct wire_identity *self = &f->survey->self;
    const struct survey_answer *a = survey_at(f->survey, m->addr);
    const struct wire_identity *x = &a->identity;
    const struct wire_member *old = member_in(&self->conf, m->id);

    if (a->kind != ANSWER_IDENTITY || id_of(x) != m->id)
        return stop(p, PLAN_WAIT, "the recovery waits for node %.100s at %.100s%s%.150s", m->name,
                    m->addr, a->kind == ANSWER_REFUSAL ? ": " : "", a->refusal.text);
    if (x->cluster_id != 0 && !x->awaits_recovery)
        return stop(p, PLAN_WAIT,
                    "the recovery waits for node %.100s, which must be started with the same file",
                    m->name);
    if (x->cluster_id == 0 && old && old->store_id != x->store_id)
        return stop(p, PLAN_REFUSE,
                    "node %.100s has an empty directory. If its data is lost, omit it from the "
                    "file, and let it join afterwards",
                    m->name);
    if (x->conf.count > 0 && !are_related(&x->conf, &self->conf))
        return stop(p, PLAN_REFUSE, "node %.100s has the data of another cluster", m->name);
    bool is_copy = x->store_id == self->store_id;
    for (uint32_t i = 0; i < p->recovery.members.count; i++)
        is_copy |= x->store_id == p->recovery.members.members[i].store_id;
    if (is_copy)
        return stop(p, PLAN_REFUSE,
                    "node %.100s runs on a copy of the directory of another listed node. Omit it "
                    "from the file, and let it join with an empty directory",
                    m->name);
    member_add(p, x, m->addr, m);
    return true;
}

static const struct wire_identity *listed_identity(const struct survey *s,
                                                   const struct wire_member *m)
{
    return m->id == id_of(&s->self) ? &s->self : &survey_at(s, m->addr)->identity;
}

/* All listed nodes make the same choice: the newest log, then a voter, then the first in the list. */
static bool is_chosen(const struct survey *s, const struct wire_conf *listed, struct plan *p)
{
    const struct wire_member *best = &listed->members[0];

    for (const struct wire_member *m = best + 1; m < listed->members + listed->count; m++) {
        const struct wire_position of_best = listed_identity(s, best)->last;
        const struct wire_position of_m = listed_identity(s, m)->last;
        if (wire_position_is_before(of_best, of_m) ||
            (!wire_position_is_before(of_m, of_best) && m->voter && !best->voter))
            best = m;
    }
    if (!best->voter)
        return stop(p, PLAN_REFUSE, "node %.100s has the newest log: list it as a voter",
                    best->name);
    if (best->id != id_of(&s->self))
        return stop(p, PLAN_WAIT, "the recovery waits for node %.100s, which has the newest log",
                    best->name);
    return true;
}

void plan_for_file(const struct facts *f, const struct wire_conf *listed, struct plan *p)
{
    const struct survey *s = f->survey;
    const struct wire_member *own = member_in(listed, id_of(&s->self));

    *p = (struct plan){.action = PLAN_NOTHING, .recovery.is_copy = true};
    if (s->self.conf.count == 0) {
        (void)stop(p, PLAN_REFUSE, "there is no state to recover");
        return;
    }
    if (is_in_effect(s, listed) || !old_members_check(f, listed, p, is_listed_or_gone))
        return;
    if (strcmp(own->addr, f->raft_addr) != 0) {
        (void)stop(p, PLAN_REFUSE,
                   "the file has the address %.100s for this node, which advertises %.100s",
                   own->addr, f->raft_addr);
        return;
    }
    for (const struct wire_member *m = listed->members; m < listed->members + listed->count; m++)
        if (m != own && !listed_node_check(f, m, p))
            return;
    if (!is_chosen(s, listed, p))
        return;
    for (const struct wire_member *m = listed->members; m < listed->members + listed->count; m++)
        if (m != own && !participant_check(f, listed_identity(s, m), p))
            return;
    recovery_complete(f, p);
    if (p->action == PLAN_RECOVER && p->loss.text[0] != '\0')
        (void)stop(p, PLAN_REFUSE, "%s", p->loss.text);
}
