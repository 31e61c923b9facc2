/* node_load_database.c — ties a load (node_load.c) to one database, which it may create.
 *
 * The name is resolved once, and all later requests have the id. A created database is incomplete, and
 * so refuses all clients, until its file is installed. The load drops it after a failure. In case it
 * cannot, it also alters the record at intervals, and the leader drops incomplete databases whose
 * record stays unchanged. Neither drop has any effect on a database that was completed meanwhile. */
#include "node_load_int.h"

enum { RENEW_HEARTBEATS = 10, ABANDONED_HEARTBEATS = 60, DROPS_MAX = 64 };

struct node_request node_load_request(const struct node_load *u, enum wire_request_kind kind)
{
    return (struct node_request){.f = {.kind = kind,
                                       .database = u->config.database,
                                       .database_id = u->config.database_id,
                                       .level = WIRE_LEVEL_WEAK,
                                       .timeout_ms = u->config.timeout_ms,
                                       .linearizable_timeout_ms = u->config.timeout_ms,
                                       .client = u->config.client,
                                       .lease_token = u->config.lease_token,
                                       .user = u->config.user,
                                       .password = u->config.password},
                                 .retries = u->config.retries,
                                 .waits_while_connected = u->config.waits_while_connected};
}

/* The reply for which the procedure waits. */
struct reply {
    struct node_load *load;
    uint32_t pending;
    int rc;
    enum wire_outcome outcome;
    char text[WIRE_TEXT_MAX + 1];
    uint64_t raft_index;
};

static void answered(void *reply, const struct node_answer *a)
{
    struct reply *r = reply;

    r->pending = 0;
    r->rc = a->rc;
    r->outcome = a->outcome;
    r->raft_index = a->raft_index;
    (void)snprintf(r->text, sizeof(r->text), "%s", a->rc && a->text ? a->text : "");
    env_proc_wake(&r->load->proc);
}

/* done() is called when the next load may start, or at once if it would otherwise wait for other
 * nodes. A failed creation first frees its name. */
int node_load_await_replies(struct node_load *u, const uint32_t *pending)
{
    while (*pending > 0 && env_proc_wait(&u->proc, ENV_NEVER) == 0)
        continue;
    if (*pending > 0 && u->config.creates)
        node_load_drop_incomplete(u);
    else if (*pending > 0)
        node_load_notify(u);
    while (*pending > 0)
        env_proc_wait_always(&u->proc);
    return node_load_is_over(u) ? ERR_CANCELED : 0;
}

static void answer_ignore(void *, const struct node_answer *)
{
}

/* ---- changes of the catalog ------------------------------------------------------------------ */

static int change_submit(struct node *n, struct node_request r, const struct wire_catalog_change *c,
                         node_reply_fn *reply, void *ctx)
{
    struct buf payload;

    buf_init(&payload, 1024);
    int rc = wire_cmd_catalog(&payload, c);
    r.f.payload = buf_slice(&payload);
    if (rc == 0)
        rc = node_submit(n, &r, reply, ctx, NULL);
    buf_fini(&payload);
    return rc;
}

/* Submits a change of the load's database. CREATE makes it as an incomplete one, ALTER completes
 * it, and DROP removes it only if it is still incomplete. */
static int change(struct node_load *u, enum wire_catalog_operation operation, struct reply *reply)
{
    struct wire_catalog_change c = {.operation = operation,
                                    .name = u->config.database,
                                    .id = u->config.database_id,
                                    .given = 1U << WIRE_DATABASE_INCOMPLETE,
                                    .user = u->config.user};

    if (operation == WIRE_CATALOG_CREATE) {
        memcpy(c.settings, u->config.settings, sizeof(c.settings));
        c.path = u->config.path;
        c.given = (1U << WIRE_DATABASE_SETTINGS) - 1;
    }
    c.settings[WIRE_DATABASE_INCOMPLETE] = operation == WIRE_CATALOG_ALTER ? 0 : WIRE_BEING_CREATED;
    struct node_request r = node_load_request(u, WIRE_EXECUTE);
    if (operation == WIRE_CATALOG_DROP) /* a load that was fenced must leave nothing behind */
        r.f.lease_token = 0;
    *reply = (struct reply){.load = u, .pending = 1};
    return change_submit(u->node, r, &c, answered, reply);
}

static int database_create(struct node_load *u)
{
    struct reply reply;

    TRY(change(u, WIRE_CATALOG_CREATE, &reply));
    const int rc = node_load_await_replies(u, &reply.pending);
    if (reply.rc) { /* the entry may still be committed */
        node_load_over(u, reply.rc, reply.outcome, reply.text);
        return reply.rc;
    }
    u->config.database_id = reply.raft_index;
    u->target.incomplete = true;
    u->target.renewed_ns = env_now_ns(u->node->env);
    return rc;
}

/* After any error here, the file is installed, and an earlier attempt may have succeeded. */
int node_load_complete(struct node_load *u)
{
    while (u->target.incomplete) {
        struct reply reply;
        const int rc = change(u, WIRE_CATALOG_ALTER, &reply);
        if (rc) {
            node_load_over(u, rc, WIRE_OUTCOME_UNKNOWN, NULL);
            return rc;
        }
        TRY(node_load_await_replies(u, &reply.pending));
        if (reply.rc == 0) {
            u->target.incomplete = false;
        } else if (node_load_may_repeat(u, reply.rc)) {
            TRY(env_proc_sleep(&u->proc, LOAD_AGAIN_MS * ENV_MS_NS));
        } else {
            node_load_over(u, reply.rc, WIRE_OUTCOME_UNKNOWN, reply.text);
            return reply.rc;
        }
    }
    return 0;
}

void node_load_drop_incomplete(struct node_load *u)
{
    struct reply reply;

    if (!u->target.incomplete || !u->config.creates)
        return;
    ASSERT(node_load_is_over(u) && u->config.database_id != 0);
    u->target.incomplete = false;
    if (change(u, WIRE_CATALOG_DROP, &reply))
        return;
    while (reply.pending > 0)
        env_proc_wait_always(&u->proc);
}

/* ---- the database ---------------------------------------------------------------------------- */

/* The record exists now, but perhaps no longer when the procedure continues. */
static void found(void *reply, const struct node_answer *a)
{
    struct node_load *u = ((struct reply *)reply)->load;
    const struct catalog_record *record = catalog_find_id(&u->node->catalog, a->database_id);

    answered(reply, a);
    if (a->rc) {
        node_load_fail(u, a->rc, a->text);
        return;
    }
    const uint64_t incomplete = record->database.settings[WIRE_DATABASE_INCOMPLETE];
    u->target.incomplete = incomplete == WIRE_NOT_RESTORED;
    if (incomplete == WIRE_BEING_CREATED && u->config.database_id == 0)
        node_load_fail(u, ERR_NOT_READY, "the database is still being created");
    else
        u->config.database_id = a->database_id;
}

int node_load_find(struct node_load *u)
{
    struct node_request r = node_load_request(u, WIRE_QUERY);
    struct reply reply = {.load = u, .pending = 1};

    if (u->config.creates)
        return database_create(u);
    r.finds = true;
    r.f.level = WIRE_LEVEL_LINEARIZABLE;
    r.f.payload = slice_str("");
    TRY(node_submit(u->node, &r, found, &reply, NULL));
    return node_load_await_replies(u, &reply.pending);
}

bool node_load_lost_database(const struct node_load *u)
{
    const struct catalog *c = &u->node->catalog;
    const struct catalog_record *record = catalog_find(c, u->config.database);
    const uint64_t id = u->config.database_id;

    if (u->phase == LOAD_FINDING || id == 0)
        return false;
    if (id > c->index) /* this node has not applied the creation yet */
        return false;
    return !record || record->database.id != id;
}

/* Returns a setting of the database, or the requested one if this node does not have its record
 * yet. */
static uint64_t setting(const struct node_load *u, enum wire_database_setting which)
{
    const struct catalog_record *record = catalog_find_id(&u->node->catalog, u->config.database_id);

    return record ? record->database.settings[which] : u->config.settings[which];
}

uint64_t node_load_statement_ns(const struct node_load *u)
{
    const uint64_t node_ns = u->node->config.write_timeout_ns;
    const uint64_t database_ms = setting(u, WIRE_DATABASE_STATEMENT_MS);
    const uint64_t longest_ns = node_ns ? node_ns : INT64_MAX;

    /* A database can only shorten the limit of the node. For both, 0 means no limit. */
    if (database_ms == 0 || database_ms > longest_ns / ENV_MS_NS)
        return node_ns;
    return database_ms * ENV_MS_NS;
}

/* Only the leader enforces the exact size limit. A dump can be much larger than its database. */
uint64_t node_load_bytes_max(const struct node_load *u)
{
    enum { FACTOR = 16 };
    const uint64_t limit = setting(u, WIRE_DATABASE_MAX_BYTES);

    /* The size limit applies neither to a restore nor to a fork that keeps its source's limit. */
    if (u->config.checks == DB_IMPORT_HEADER &&
        (!u->config.fork.on || limit == u->config.fork.source_limit))
        return LIMIT_LOAD_BYTES;
    if (limit == 0 || limit >= LIMIT_LOAD_BYTES / FACTOR / 2)
        return LIMIT_LOAD_BYTES;
    return FACTOR * limit + LIMIT_LOAD_TEXT_BYTES;
}

bool node_load_fork_is_too_large(const struct node_load *u, uint64_t bytes)
{
    const uint64_t limit = setting(u, WIRE_DATABASE_MAX_BYTES);

    return u->config.fork.on && limit && limit != u->config.fork.source_limit &&
           bytes >= limit + WIRE_PAGE_BYTES;
}

/* Sets u->database, or asks for it to be opened. */
static void hold_try(struct node_load *u)
{
    struct node *n = u->node;
    struct catalog_record *record = catalog_find_id(&n->catalog, u->config.database_id);
    struct database *d = database_find_open(n, u->config.database_id);

    if (d && database_admits_requests(d) && d->turn.state == TURN_RUNNING) {
        d->slot->for_load = false;
        u->database = d;
        database_gate_enter(d, USER_CLIENT);
        node_load_phase_set(u, LOAD_WORKING);
        env_proc_wake(&u->proc);
    } else if (record) { /* a follower may not have its creation yet */
        database_slot_want(n, record)->for_load = true;
    }
}

int node_load_hold(struct node_load *u)
{
    const uint64_t deadline_ns =
        env_now_ns(u->node->env) + min_u64(u->config.timeout_ms, INT64_MAX / ENV_MS_NS) * ENV_MS_NS;

    node_load_phase_set(u, LOAD_OPENING);
    hold_try(u);
    while (u->phase == LOAD_OPENING) { /* node_load_check_catalog tries again */
        const int rc = env_proc_wait(&u->proc, deadline_ns);
        if (rc == ERR_TIMEOUT)
            node_load_fail(u, rc, "timed out waiting for the database to be opened");
        TRY(rc);
    }
    return 0;
}

static struct node_load *load_of(const struct database *d)
{
    const struct node_loads *all = d->node->loads;

    for (uint32_t i = 0; all->count > 0 && i < NODE_LOADS; i++)
        if (all->at[i] && all->at[i]->database == d)
            return all->at[i];
    return NULL;
}

bool node_load_needs_place(const struct database *d)
{
    const struct node_load *u = load_of(d);

    return u && !node_load_is_over(u) && u->phase != LOAD_EXECUTING;
}

void node_load_end_turn(const struct database *d)
{
    struct node_load *u = load_of(d);

    if (u && !node_load_is_over(u) && u->phase == LOAD_EXECUTING)
        node_load_fail(
            u, ERR_FULL,
            "the load has kept its database open for too long while other databases waited "
            "for memory or for a place (-db-max-open), try again");
}

/* ---- at intervals ---------------------------------------------------------------------------- */

static bool has_passed(const struct node *n, uint64_t since_ns, uint64_t heartbeats)
{
    return (env_now_ns(n->env) - since_ns) / ENV_MS_NS >=
           heartbeats * n->config.heartbeat_timeout_ms;
}

/* Alters nothing but the record's altered_index, which shows the leader that the load still
 * runs. */
static void renew(struct node_load *u)
{
    const struct wire_catalog_change c = {
        .operation = WIRE_CATALOG_ALTER, .name = u->config.database, .id = u->config.database_id};

    u->target.renewed_ns = env_now_ns(u->node->env);
    (void)change_submit(u->node, node_load_request(u, WIRE_EXECUTE), &c, answer_ignore, NULL);
}

/* Drops the databases that are being created and have not changed after this index. The next search
 * repeats a drop that fails. */
static void abandoned_drop(struct node *n, uint64_t index)
{
    const struct node_request r = {.f = {.kind = WIRE_EXECUTE,
                                         .level = WIRE_LEVEL_WEAK,
                                         .timeout_ms = n->config.apply_timeout_ms},
                                   .redirect = true};

    for (uint32_t i = 0, count = 0; i < n->catalog.count && count < DROPS_MAX; i++) {
        const struct wire_database *d = &n->catalog.by_id[i]->database;
        if (d->settings[WIRE_DATABASE_INCOMPLETE] != WIRE_BEING_CREATED ||
            d->altered_index > index || d->last_index > index)
            continue;
        const struct wire_catalog_change c = {.operation = WIRE_CATALOG_DROP,
                                              .name = slice_str(d->name),
                                              .id = d->id,
                                              .given = 1U << WIRE_DATABASE_INCOMPLETE,
                                              .settings[WIRE_DATABASE_INCOMPLETE] =
                                                  WIRE_BEING_CREATED};
        env_warn(n->env, "load", "dropping the database %s: its creation was interrupted", d->name);
        (void)change_submit(n, r, &c, answer_ignore, NULL);
        count++;
    }
}

/* A silent client would keep its successor from using the name. The grant precedes the creation, so
 * a catalog that has the database and lacks the token is not just behind. */
static bool creation_is_fenced(const struct node_load *u)
{
    const struct catalog *c = &u->node->catalog;

    return u->config.lease_token && u->config.creates && u->target.incomplete &&
           u->config.database_id <= c->index &&
           !catalog_leases_find_token(&c->leases, u->config.lease_token);
}

void node_load_check_catalog(struct node *n)
{
    struct node_loads *all = n->loads;
    const bool same_term = all->searched.term == n->view.hard.term;

    for (uint32_t i = 0; all->count > 0 && i < NODE_LOADS; i++) {
        struct node_load *u = all->at[i];
        if (!u || node_load_is_over(u))
            continue;
        /* Only its reply tells the outcome of an installation. */
        if (u->phase < LOAD_INSTALLING && node_load_lost_database(u))
            node_load_fail(u, ERR_NO_DATABASE,
                           "the database was dropped or renamed during the load");
        else if (u->phase < LOAD_INSTALLING && creation_is_fenced(u))
            node_load_fail(u, ERR_FENCED, err_text_of(ERR_FENCED));
        else if (u->target.incomplete && u->config.creates &&
                 has_passed(n, u->target.renewed_ns, RENEW_HEARTBEATS))
            renew(u);
        if (u->phase == LOAD_OPENING && !node_load_is_over(u))
            hold_try(u);
    }
    if (n->view.role != RAFT_LEADER ||
        (same_term && !has_passed(n, all->searched.ns, ABANDONED_HEARTBEATS)))
        return;
    if (same_term)
        abandoned_drop(n, all->searched.index);
    all->searched.term = n->view.hard.term;
    all->searched.index = n->catalog.index;
    all->searched.ns = env_now_ns(n->env);
}
