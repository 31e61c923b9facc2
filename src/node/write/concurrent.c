/* concurrent.c — what the leader knows about the concurrent transactions that are open
 * (internals/transactions.md, "Suspend and replay"). All of it only avoids conflicts, so it may be
 * lost at any time.
 *
 * - Reserved rowids, which other writes skip.
 * - Claims. If the claim of a new step and that of another transaction could not both commit, the
 *   step is taken back and blocked until that transaction ends.
 * - Where transactions take turns after a conflict.
 *
 * A leader that transfers leadership sends the first two to the other voters. */
#include "write_module_int.h"

enum {
    TRANSACTIONS_MAX = 8192, /* of all databases; further ones keep the writer */
    REVIEW_MS = 100,
    DEADLOCK_DEPTH = 16, /* a longer chain of waits is treated like a cycle */
};

struct concurrent_transaction {
    /* In the list for its database. The blocked ones are in the order in which they were blocked. */
    struct list link;
    struct wire_handover state;
    uint64_t began_ns, seen_ns;
    struct write_client client;
    struct concurrent_wait {
        uint64_t ticket;    /* of its request in holder.blocked; 0: none */
        uint64_t claim;     /* which that request needs */
        uint64_t blocker;   /* the transaction that prevents it */
        uint64_t review_ns; /* the timer leaves it alone until then */
    } wait;
};

#define TRANSACTION_OF(l) LIST_ENTRY(l, struct concurrent_transaction, link)

/* ---- the table ------------------------------------------------------------------------------- */

static struct list *list_of(struct node *n, uint64_t database_id)
{
    return &n->write->concurrent.lists[prng_mix(database_id, 0) % CONCURRENT_LISTS];
}

static struct concurrent_transaction *find(struct node *n, uint64_t database_id, uint64_t number)
{
    struct list *all = list_of(n, database_id);

    for (struct list *l = all->next; l != all; l = l->next)
        if (TRANSACTION_OF(l)->state.transaction == number &&
            TRANSACTION_OF(l)->state.database_id == database_id)
            return TRANSACTION_OF(l);
    return NULL;
}

/* Returns NULL if there is no room. */
static struct concurrent_transaction *find_or_add(struct node *n, uint64_t database_id,
                                                  uint64_t number)
{
    struct concurrent_transaction *t = find(n, database_id, number);

    if (t || n->write->concurrent.count == TRANSACTIONS_MAX)
        return t;
    const struct mem_scope outer =
        mem_enter(node_memory_account(n, database_id, NODE_MEMORY_EXECUTION), MEM_LIMITED);
    t = mem_zalloc(sizeof(*t));
    (void)mem_leave(outer);
    if (!t)
        return NULL;
    t->state.database_id = database_id;
    t->state.transaction = number;
    t->began_ns = env_now_ns(n->env);
    /* After a handover, no more is known until its next step. */
    t->client = (struct write_client){.number = number,
                                      .database_id = database_id,
                                      .began_ns = t->began_ns,
                                      .seen_ns = t->began_ns};
    list_push_front(list_of(n, database_id), &t->link);
    n->write->concurrent.count++;
    return t;
}

/* Returns NULL if t has no blocked request any more. */
static struct request_pending *blocked_request(struct node *n,
                                               const struct concurrent_transaction *t)
{
    struct request_pending *req = t->wait.ticket ? request_pending_find(n, t->wait.ticket) : NULL;

    return req && req->state == REQUEST_WRITE_QUEUED ? req : NULL;
}

/* Dispatches the blocked request again. */
static void wait_end(struct node *n, struct concurrent_transaction *t)
{
    struct request_pending *req = blocked_request(n, t);

    t->wait = (struct concurrent_wait){0};
    t->seen_ns = env_now_ns(n->env);
    if (req)
        request_pending_resubmit(req);
}

static void forget(struct node *n, struct concurrent_transaction *t)
{
    wait_end(n, t);
    list_remove(&t->link);
    n->write->concurrent.count--;
    mem_free(t);
}

/* Forgets the transactions of terms before `term`, those that are abandoned, and those of dropped databases. */
static void forget_before(struct node *n, uint64_t term)
{
    const uint64_t limit_ns = n->config.transaction.abandoned_ms * ENV_MS_NS;

    for (size_t i = 0; i < CONCURRENT_LISTS && n->write->concurrent.count > 0; i++) {
        struct list *all = &n->write->concurrent.lists[i];
        for (struct list *l = all->next, *next; l != all; l = next) {
            struct concurrent_transaction *t = TRANSACTION_OF(l);
            next = l->next;
            /* The catalog of a later leader may still lack a new database. */
            const bool is_dropped = t->state.database_id != WIRE_DEFAULT_ID &&
                                    n->view.role == RAFT_LEADER &&
                                    n->routed_index >= n->view.term_start_index &&
                                    !catalog_find_id(&n->catalog, t->state.database_id);
            if (is_dropped || t->state.term < term || env_now_ns(n->env) - t->seen_ns > limit_ns)
                forget(n, t);
        }
    }
}

void concurrent_init(struct node *n)
{
    for (size_t i = 0; i < CONCURRENT_LISTS; i++)
        list_init(&n->write->concurrent.lists[i]);
}

void concurrent_fini(struct node *n)
{
    for (size_t i = 0; i < CONCURRENT_LISTS; i++)
        for (struct list *l; (l = list_pop_front(&n->write->concurrent.lists[i]));)
            mem_free(TRANSACTION_OF(l));
    n->write->concurrent.count = 0;
}

void concurrent_tick(struct node *n)
{
    struct concurrent_table *table = &n->write->concurrent;

    if (table->count == 0 || env_now_ns(n->env) - table->checked_ns < ENV_S_NS)
        return;
    table->checked_ns = env_now_ns(n->env);
    forget_before(n, n->view.hard.term);
}

void concurrent_on_rename(struct node *n, uint64_t database_id)
{
    struct list *all = list_of(n, database_id);

    for (struct list *l = all->next, *next; l != all; l = next) {
        next = l->next;
        if (TRANSACTION_OF(l)->state.database_id == database_id)
            forget(n, TRANSACTION_OF(l));
    }
}

uint32_t concurrent_reservations(struct database *d, struct wire_reservations *out)
{
    struct list *all = list_of(d->node, d->id);
    uint32_t count = 0;

    out->count = 0;
    for (struct list *l = all->next; l != all; l = l->next) {
        const struct wire_handover *t = &TRANSACTION_OF(l)->state;
        if (t->database_id != d->id)
            continue;
        count++;
        for (uint32_t i = 0; i < t->reserved.count; i++)
            (void)wire_reservations_add(out, t->reserved.highest[i]);
    }
    return count;
}

void concurrent_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    const struct concurrent_table *table = &n->write->concurrent;
    uint64_t count = 0, waiting = 0, blocked = 0;

    for (const struct list *all = table->lists; all < table->lists + CONCURRENT_LISTS; all++) {
        for (struct list *l = all->next; l != all; l = l->next) {
            count++;
            waiting += TRANSACTION_OF(l)->wait.ticket != 0;
        }
    }
    EACH_DATABASE (n, d) {
        const struct writer_holder *holder = &d->write->holder;
        for (const struct list *l = holder->blocked.next; l != &holder->blocked; l = l->next)
            blocked++;
        if (!list_empty(&holder->blocked))
            visit(ctx, "blocked steps without a timer", !env_timer_armed(&holder->review_timer), 0);
    }
    visit(ctx, "concurrent transactions", count, TRANSACTIONS_MAX);
    visit(ctx, "counted concurrent transactions", table->count, count);
    visit(ctx, "blocked steps", blocked, waiting);
}

/* ---- the handover ---------------------------------------------------------------------------- */

/* The successor is not known yet, so each voter gets it. */
static void handover_send(struct node *n, const struct wire_handover *state)
{
    const struct wire_conf *conf = node_conf(n);

    if (!n->view.transferring)
        return;
    struct wire_handover h = *state;
    h.term = n->view.hard.term + 1;
    for (uint32_t i = 0; conf && i < conf->count; i++) {
        if (!conf->members[i].voter || conf->members[i].id == n->id)
            continue;
        const peer_conn c = peer_conns_to(n, conf->members[i].id);
        struct buf *out = peer_frame_begin(n->peers, c, WIRE_HANDOVER, 0);
        if (!out)
            continue;
        (void)wire_handover_put(out, &h);
        (void)peer_frame_send(n->peers, c);
    }
}

void concurrent_on_view_updated(struct node *n, uint64_t former_term)
{
    struct concurrent_table *table = &n->write->concurrent;
    const bool transfer_begins = n->view.transferring && !table->is_handed_over;

    table->is_handed_over = n->view.transferring;
    if (n->view.hard.term != former_term)
        forget_before(n, n->view.hard.term);
    PROBE(HANDOVER_USED,
          table->count > 0 && n->view.role == RAFT_LEADER && !n->view.committed_in_term);
    if (!transfer_begins)
        return;
    handover_send(n, &(struct wire_handover){.transaction = 0}); /* after a transfer that failed */
    for (size_t i = 0; i < CONCURRENT_LISTS; i++)
        for (struct list *l = table->lists[i].next; l != &table->lists[i]; l = l->next)
            handover_send(n, &TRANSACTION_OF(l)->state);
}

void concurrent_on_handover(struct node *n, struct slice body)
{
    /* A leader that writes already may have given these rowids to others. */
    const bool is_late = n->view.role == RAFT_LEADER && n->view.committed_in_term;
    struct wire_handover h;

    if (wire_handover_get(body, &h) || is_late || h.term < n->view.hard.term ||
        h.term > n->view.hard.term + 1)
        return;
    if (h.transaction == 0) {
        forget_before(n, UINT64_MAX);
        return;
    }
    struct concurrent_transaction *t = find_or_add(n, h.database_id, h.transaction);
    if (!t)
        return;
    t->state = h;
    t->client.node = h.origin;
    t->client.id = env_random_u64(n->env) | 1;
    t->seen_ns = env_now_ns(n->env);
    if (h.reserved.count == 0 && h.claims.count == 0)
        forget(n, t);
}

/* ---- taking turns ---------------------------------------------------------------------------- */

static uint64_t turns_trees(const struct database *d, const struct turns *turns)
{
    return env_now_ns(d->env) < turns->until_ns ? turns->trees : 0;
}

static void turns_extend(const struct database *d, struct turns *turns, uint64_t trees,
                         uint64_t until_ns)
{
    const uint64_t before = turns_trees(d, turns);

    turns->trees = before | trees;
    if (turns->trees != before)
        turns->since_ns = env_now_ns(d->env);
    turns->until_ns = max_u64(turns->until_ns, until_ns);
}

uint64_t concurrent_writer_turns(const struct database *d)
{
    return turns_trees(d, &d->write->holder.writer_turns);
}

/* Transactions take turns at the rows that they find in the tables of the statement with the conflict.
 * That does not help against plain writes and new rows. So if the transaction has had such a turn,
 * those that use the tables take turns at the writer. */
void concurrent_conflict_note(struct database *d, uint64_t transaction,
                              const struct db_step_result *result)
{
    const struct concurrent_transaction *t = find(d->node, d->id, transaction);
    struct writer_holder *holder = &d->write->holder;
    const uint64_t now_ns = env_now_ns(d->env), trees = result->conflict_trees;

    if (!t || trees == 0)
        return;
    /* The next attempt may need as long as this one to reach the statement. */
    const uint64_t until_ns = now_ns + (now_ns - t->began_ns) + LIMIT_TURNS_MS * ENV_MS_NS;
    const bool had_turn = (trees & ~turns_trees(d, &holder->row_turns)) == 0 &&
                          t->began_ns > holder->row_turns.since_ns && !result->conflict_on_snapshot;
    turns_extend(d, &holder->row_turns, trees, until_ns);
    if (had_turn)
        turns_extend(d, &holder->writer_turns, trees, until_ns);
}

static bool takes_turns_at(const struct database *d, uint64_t claim)
{
    return (wire_claim_trees(claim) & turns_trees(d, &d->write->holder.row_turns)) != 0;
}

/* ---- waiting for a claim --------------------------------------------------------------------- */

/* Returns true if a transaction with these claims and one with `claim` should not both be open. */
static bool claims_exclude(const struct wire_claims *claims, uint64_t claim)
{
    switch (wire_claim_kind(claim)) {
    case WIRE_CLAIM_CHANGED:
        return wire_claims_contain(claims, wire_claim_of(claim, WIRE_CLAIM_RETURNED));
    case WIRE_CLAIM_RETURNED:
        return wire_claims_contain(claims, claim) ||
               wire_claims_contain(claims, wire_claim_of(claim, WIRE_CLAIM_CHANGED));
    case WIRE_CLAIM_QUERY:
        return wire_claims_contain(claims, claim);
    }
    return false;
}

static bool is_active(struct node *n, const struct concurrent_transaction *t)
{
    const uint64_t idle_ns = n->config.transaction.idle_ms * ENV_MS_NS;
    /* A new leader may not have a reply of the client's node yet. */
    const bool is_recent =
        env_now_ns(n->env) - t->seen_ns < n->config.heartbeat_timeout_ms * ENV_MS_NS;

    if (!is_recent && t->state.origin != n->id && !member_has_recent_contact(n, t->state.origin))
        return false;
    return t->wait.ticket != 0 || env_now_ns(n->env) - t->seen_ns < idle_ns;
}

/* Returns true if `other` waits for t, directly or through further transactions. */
static bool waits_for(struct node *n, const struct concurrent_transaction *other,
                      const struct concurrent_transaction *t)
{
    for (unsigned depth = 0; depth < DEADLOCK_DEPTH && other != t; depth++) {
        if (!other || other->wait.ticket == 0)
            return false;
        other = find(n, t->state.database_id, other->wait.blocker);
    }
    return true;
}

/* Returns the transaction for which the request of t must wait because of this claim; 0: none. */
static uint64_t blocker_of(const struct request_pending *req,
                           const struct concurrent_transaction *t, uint64_t claim)
{
    struct node *n = req->node;
    struct list *all = list_of(n, t->state.database_id);

    if (env_now_ns(n->env) - req->submitted_ns >= n->config.transaction.hold_ms * ENV_MS_NS)
        return 0;
    if (wire_claim_kind(claim) == WIRE_CLAIM_QUERY && !takes_turns_at(req->database, claim))
        return 0;
    for (struct list *l = all->next; l != all; l = l->next) {
        const struct concurrent_transaction *other = TRANSACTION_OF(l);
        if (other != t && other->state.database_id == t->state.database_id &&
            claims_exclude(&other->state.claims, claim) && is_active(n, other))
            return waits_for(n, other, t) ? 0 : other->state.transaction;
    }
    return 0;
}

/* Lets the requests continue that need not wait any more. Each gets its claim at once, so that no
 * later one can pass it. ended: only those that wait for this transaction; 0: all. */
static void blocked_review(struct database *d, uint64_t ended)
{
    /* Each review of a wait reads all transactions, so it is less frequent if there are many. */
    const uint64_t pause_ns = d->node->write->concurrent.count * ENV_MS_NS;
    const uint64_t now_ns = env_now_ns(d->env);
    struct list *all = list_of(d->node, d->id);

    for (struct list *l = all->next, *next; l != all; l = next) {
        struct concurrent_transaction *t = TRANSACTION_OF(l);
        next = l->next;
        if (t->state.database_id != d->id || !t->wait.ticket || (ended && t->wait.blocker != ended))
            continue;
        /* The blocker cannot continue before the next turn, and this request keeps the database open. */
        if (d->turn.state != TURN_RUNNING) {
            wait_end(d->node, t);
            continue;
        }
        if (!ended && now_ns < t->wait.review_ns)
            continue;
        t->wait.review_ns = now_ns + pause_ns;
        const struct request_pending *req = blocked_request(d->node, t);
        t->wait.blocker = req ? blocker_of(req, t, t->wait.claim) : 0;
        if (t->wait.blocker)
            continue;
        if (req)
            wire_claims_add(&t->state.claims, t->wait.claim);
        wait_end(d->node, t);
        list_remove(l);
        list_push_front(all, l); /* where the others find it first */
    }
}

void concurrent_review_timer_fired(struct env_timer *timer)
{
    struct database *d = timer->ctx;

    blocked_review(d, 0);
    if (!list_empty(&d->write->holder.blocked))
        env_timer_arm(timer, REVIEW_MS * ENV_MS_NS);
}

bool concurrent_block(struct request_pending *req, const struct wire_claims *claims)
{
    struct database *d = req->database;
    struct writer_holder *holder = &d->write->holder;
    struct concurrent_transaction *t = find(d->node, d->id, req->args.f.transaction);
    struct concurrent_wait wait = {.ticket = request_pending_ticket(req)};

    if (!t || req->client == CLIENT_GONE || req->cancel_rc || d->phase != NODE_OPEN)
        return false;
    for (uint32_t i = 0; i < claims->count && !wait.blocker; i++) {
        wait.claim = claims->at[i];
        if (!wire_claims_contain(&t->state.claims, wait.claim))
            wait.blocker = blocker_of(req, t, wait.claim);
    }
    if (!wait.blocker)
        return false;
    PROBE(STEP_BLOCKED, true);
    t->wait = wait;
    list_remove(&t->link);
    list_push_back(list_of(d->node, d->id), &t->link);
    request_write_again(req);
    list_remove(&req->link);
    list_push_back(&holder->blocked, &req->link);
    if (!env_timer_armed(&holder->review_timer))
        env_timer_arm(&holder->review_timer, REVIEW_MS * ENV_MS_NS);
    return true;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void client_update(struct concurrent_transaction *t, const struct database *d)
{
    if (d->write->holder.transaction == t->state.transaction)
        t->client = d->write->holder.client;
}

bool concurrent_step_begin(const struct request_pending *req, struct db_step *step)
{
    struct node *n = req->node;
    struct concurrent_transaction *t = find_or_add(n, req->database->id, req->args.f.transaction);

    if (!t)
        return false;
    t->state.term = n->view.hard.term;
    t->state.origin = req->args.origin ? req->args.origin : n->id;
    wait_end(n, t);
    client_update(t, req->database);
    step->reserved = t->state.reserved;
    return true;
}

void concurrent_step_end(const struct request_pending *req, const struct db_step *step)
{
    struct database *d = req->database;
    struct concurrent_transaction *t = find(d->node, d->id, req->args.f.transaction);

    if (!t)
        return;
    t->seen_ns = env_now_ns(d->env);
    t->state.reserved = step->reserved;
    client_update(t, d);
    for (uint32_t i = 0; i < step->claims.count; i++) {
        const uint64_t claim = step->claims.at[i];
        /* Claims that delay nobody now must leave room for the others. */
        if (wire_claim_kind(claim) != WIRE_CLAIM_QUERY || takes_turns_at(d, claim) ||
            t->state.claims.count < WIRE_CLAIMS_MAX / 2)
            wire_claims_add(&t->state.claims, claim);
    }
    handover_send(d->node, &t->state);
}

void concurrent_end(struct database *d, uint64_t transaction)
{
    struct concurrent_transaction *t = find(d->node, d->id, transaction);

    if (!t)
        return;
    t->state.reserved.count = t->state.claims.count = 0;
    handover_send(d->node, &t->state);
    forget(d->node, t);
    blocked_review(d, transaction);
}

/* ---- for operators --------------------------------------------------------------------------- */

void concurrent_remove(struct node *n, uint64_t database_id, uint64_t transaction)
{
    struct concurrent_transaction *t = find(n, database_id, transaction);
    struct database *d = database_find_open(n, database_id);

    if (d)
        concurrent_end(d, transaction);
    else if (t)
        forget(n, t);
}

const struct write_client *concurrent_client(struct node *n, uint64_t database_id,
                                             uint64_t transaction)
{
    const struct concurrent_transaction *t = find(n, database_id, transaction);

    return t ? &t->client : NULL;
}

void concurrent_clients_visit(struct node *n,
                              void (*visit)(void *ctx, const struct write_client *c), void *ctx)
{
    struct list *lists = n->write->concurrent.lists;

    for (struct list *all = lists; all < lists + CONCURRENT_LISTS; all++)
        for (struct list *l = all->next; l != all; l = l->next)
            visit(ctx, &TRANSACTION_OF(l)->client);
}

const struct write_client *concurrent_blocker(const struct request_pending *req)
{
    const struct database *d = req->database;
    const struct concurrent_transaction *t = find(d->node, d->id, req->args.f.transaction);

    if (!t || t->wait.ticket != request_pending_ticket(req))
        return NULL;
    return concurrent_client(d->node, d->id, t->wait.blocker);
}
