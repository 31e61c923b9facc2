/* node_load_client.c — begins, feeds, suspends and continues a load for its client.
 *
 * A resumable load that loses its client before INSTALLING is suspended. It keeps its state and
 * proposes nothing until a client continues it, so it cannot replace later writes by itself. */
#include "node_load_int.h"

/* ---- suspended loads ------------------------------------------------------------------------- */

static void load_drop(struct node_load *u)
{
    ASSERT(!node_load_has_client(u));
    node_load_fail(u, ERR_CANCELED, NULL);
}

/* Drops a suspended load for which no client has come, or asks its new client for the next
 * bytes. */
static void client_timer_fired(struct env_timer *t)
{
    struct node_load *u = t->ctx;

    ASSERT(node_load_is_suspended(u));
    if (!node_load_has_client(u))
        load_drop(u);
    else if (!node_load_is_over(u))
        u->config.taken(u->config.ctx);
}

/* Only the same user may continue a load, and only with the same file. Once the installation is
 * proposed, the load needs no client. */
static bool is_resumable_by(const struct node_load *u, const struct node_load_args *ask)
{
    return u && u->config.resumable && ask->resumable && u->client.received > 0 &&
           !node_load_is_over(u) && u->phase < LOAD_INSTALLING &&
           slice_equal(u->config.user, ask->user) &&
           memcmp(u->config.sha256, ask->sha256, sizeof(ask->sha256)) == 0;
}

/* Gives a suspended load to a new client, whose body must be exactly the rest of the file. */
static int load_resume(struct node_load *u, const struct node_load_args *ask,
                       struct node_load **out)
{
    if (!is_resumable_by(u, ask) || node_load_has_client(u) || ask->offset != u->client.received)
        return ERR_NOT_FOUND;
    const bool sizes_are_known = (ask->bytes != 0 || ask->empty) && u->config.bytes != 0;
    if (sizes_are_known && ask->bytes != u->config.bytes - u->client.received)
        return ERR_NOT_FOUND;
    env_log(u->node->env, "load", "%scontinued at byte %llu", node_load_label(u),
            (unsigned long long)u->client.received);
    node_load_client_set(u, LOAD_CLIENT_RESUMING);
    u->config.ctx = ask->ctx;
    u->advanced_ns = env_now_ns(u->node->env);
    env_timer_disarm(&u->client.timer);
    if (u->phase == LOAD_WAITING ||
        u->client.has_given_all) /* otherwise taken() follows the running job */
        env_timer_arm(&u->client.timer, 0);
    *out = u;
    return 0;
}

/* Returns the place of the load of that database, or else a free one; NODE_LOADS: there is none. */
static uint32_t place_find(const struct node *n, const struct node_load_args *ask)
{
    uint32_t place = NODE_LOADS;

    if (ask->database.len == 0 || slice_equal_str(ask->database, WIRE_DEFAULT_DATABASE))
        return 0;
    for (uint32_t i = NODE_LOADS - 1; i > 0; i--) {
        const struct node_load *u = n->loads->at[i];
        if (!u)
            place = i;
        else if (!ask->creates && !u->config.creates && !node_load_lost_database(u) &&
                 slice_equal(u->config.database, ask->database))
            return i;
    }
    return place;
}

uint64_t node_load_suspend(struct node *n, const struct node_load_args *ask)
{
    const uint32_t place = place_find(n, ask);
    struct node_load *u = place < NODE_LOADS ? n->loads->at[place] : NULL;

    if (!is_resumable_by(u, ask))
        return 0;
    if (node_load_has_client(u)) { /* this node has not noticed that the connection is broken */
        node_load_cancel(u);
        u->config.done(u->config.ctx, ERR_BUSY, WIRE_OUTCOME_NOT_EXECUTED,
                       "another request has taken over this load", NULL);
    }
    return u->client.received;
}

/* ---- functions for the client's request ------------------------------------------------------ */

/* Copies a borrowed text, and makes the slice point to the copy. */
static void text_keep(struct slice *text, void *copy, size_t cap)
{
    ASSERT(text->len <= cap);
    if (text->len > 0)
        memcpy(copy, text->data, text->len);
    text->data = copy;
}

int node_load_begin(struct node *n, const struct node_load_args *config, struct node_load **out)
{
    const uint32_t place = place_find(n, config);
    struct node_load *former = place < NODE_LOADS ? n->loads->at[place] : NULL;

    ASSERT(!config->creates || (!config->resumable && !config->text));
    if (n->phase != NODE_OPEN)
        return ERR_NOT_OPEN;
    if (config->creates && place == 0)
        return ERR_EXISTS;
    if (config->offset)
        return load_resume(former, config, out);
    const bool may_replace_former =
        former && former->client.state == LOAD_CLIENT_SUSPENDED && !former->next;
    if (former && !may_replace_former)
        return ERR_BUSY;
    if (place == NODE_LOADS)
        return ERR_FULL;
    if (config->bytes > LIMIT_LOAD_BYTES)
        return ERR_TOO_BIG;
    struct node_load *u = mem_zalloc(sizeof(*u));
    if (!u)
        return ERR_NOMEM;
    u->node = n;
    u->place = place;
    u->config = *config;
    text_keep(&u->config.user, u->client.credentials, WIRE_USER_MAX);
    text_keep(&u->config.password, u->client.credentials + WIRE_USER_MAX, WIRE_PASSWORD_MAX);
    text_keep(&u->config.database, u->target.name, sizeof(u->target.name));
    text_keep(&u->config.from, u->target.from, sizeof(u->target.from));
    text_keep(&u->config.path, u->target.path, sizeof(u->target.path));
    /* The two bits keep the id apart from the generations of snapshots and from the ids of
     * VACUUMs. */
    u->id = env_random_u64(n->env) | UINT64_C(1) << 63 | 1;
    u->logged_ns = env_now_ns(n->env);
    buf_init(&u->bytes, LIMIT_HTTP_BODY_BYTES);
    env_timer_init(&u->client.timer, n->env, client_timer_fired, u);
    const int rc = node_load_start(u, former);
    if (rc) {
        mem_wipe(u->client.credentials, sizeof(u->client.credentials));
        mem_free(u);
        return rc;
    }
    if (former)
        load_drop(former);
    *out = u;
    return 0;
}

void node_load_give(struct node_load *u, struct slice bytes, bool last)
{
    if (node_load_is_over(u))
        return; /* done() will be called */
    ASSERT(node_load_has_client(u));
    ASSERT(u->client.state == LOAD_CLIENT_RESUMING || !u->client.has_given_all);
    if (u->client.state == LOAD_CLIENT_RESUMING)
        node_load_client_set(u, LOAD_CLIENT_PRESENT);
    env_proc_wake(&u->proc);
    if (u->client.has_given_all) { /* it was suspended with the complete file */
        if (bytes.len > 0 || !last)
            node_load_fail(u, ERR_INVALID, "the body continues after the end of the file");
        return;
    }
    ASSERT(u->phase == LOAD_WAITING);
    node_load_phase_set(u, LOAD_WORKING);
    u->client.received += bytes.len;
    u->client.has_given_all = last;
    if (buf_append_slice(&u->bytes, bytes))
        node_load_fail(u, u->bytes.failed, NULL);
}

void node_load_cancel(struct node_load *u)
{
    if (is_resumable_by(u, &u->config)) {
        node_load_client_set(u, LOAD_CLIENT_SUSPENDED);
        env_timer_arm(&u->client.timer, node_load_interruption_ns(u));
        return;
    }
    node_load_client_forget(u);
    if (u->phase < LOAD_INSTALLING)
        load_drop(u);
}
