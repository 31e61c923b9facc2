/* local_conn.c — opens and closes connections, and takes their snapshots. */
#include "local_int.h"

enum { TIMEOUT_S = 30, PIN_ATTEMPTS = 8 };

const char *local_error(const struct local_conn *c)
{
    return c->error.text;
}

/* ---- snapshots ------------------------------------------------------------------------------- */

static int level_await(struct local_conn *c)
{
    return local_call_sync(c, c->options.level == LOCAL_LEVEL_NONE ? WIRE_LEVEL_NONE
                                                                   : WIRE_LEVEL_LINEARIZABLE);
}

/* Takes a snapshot. The node is not asked if its last reply is still valid, and the published pages
 * contain the last commit of this process. */
static int read_begin(struct local_conn *c)
{
    const uint64_t own_index = atomic_load(&c->database->committed_index);

    if (c->epoch == atomic_load(&c->local->epoch) && local_now_ns(c) < c->valid_until_ns &&
        local_pages_pin(c, false) != DB_LOCAL_DETACHED &&
        (c->version.index >= own_index || c->applied_index >= own_index))
        return 0;
    for (int i = 0; i < PIN_ATTEMPTS; i++) {
        int rc = level_await(c);
        if (rc || local_pages_pin(c, false) != DB_LOCAL_DETACHED)
            return rc;
    }
    return err_set(&c->error, ERR_BUSY, "the database is being replaced");
}

int local_begin(struct local_conn *c, bool for_writing)
{
    ASSERT(!c->writes);
    local_pages_drop(c);
    int rc = for_writing ? local_writer_take(c, false) : read_begin(c);
    if (rc)
        local_end(c);
    return rc;
}

void local_end(struct local_conn *c)
{
    local_rollback(c);
    local_pages_drop(c);
    db_local_unpin(c->reader);
    c->has_snapshot = false;
}

/* ---- open and close -------------------------------------------------------------------------- */

/* Under the mutex. Returns NULL if memory is short. */
static struct local_database *database_get(struct local *l, const char *name, uint64_t seed)
{
    const struct client_pages_config config = {.node_count = 1,
                                               .cache_pages = CLIENT_PAGES_CACHE_PAGES_MIN,
                                               .part_bytes = l->host.part_bytes};

    name = strcmp(name, WIRE_DEFAULT_DATABASE) == 0 ? "" : name;
    for (struct list *at = l->databases.next; at != &l->databases; at = at->next)
        if (strcmp(LIST_ENTRY(at, struct local_database, link)->name, name) == 0)
            return LIST_ENTRY(at, struct local_database, link);
    struct local_database *d = mem_zalloc(sizeof(*d));
    if (!d || !(d->remote = client_pages_create(&config, seed))) {
        mem_free(d);
        return NULL;
    }
    memcpy(d->name, name, strlen(name) + 1);
    atomic_init(&d->committed_index, l->committed_index); /* a closed connection may have written */
    list_init(&d->waiting);
    list_push_front(&l->databases, &d->link);
    return d;
}

static bool conn_init(struct local_conn *c, struct local *l, const struct local_options *o)
{
    const uint64_t seed = env_random_u64(l->env);

    c->local = l;
    c->options = *o;
    c->options.database = NULL;
    c->options.timeout_ns = o->timeout_ns ? o->timeout_ns : TIMEOUT_S * ENV_S_NS;
    c->version.index = LOCAL_NO_INDEX;
    list_init(&c->queue_link);
    if (!changed_pages_init(&c->changed) || !(c->reader = db_local_create()) ||
        !(c->condition = l->host.condition_create(l->host.ctx)))
        return false;
    c->changed.spill = o->spill;
    local_mutex_lock(l);
    c->database = database_get(l, o->database, seed);
    if (c->database) {
        c->database->conn_count++;
        list_push_back(&l->conns, &c->link);
    }
    local_mutex_unlock(l);
    return c->database != NULL;
}

static void conn_free(struct local_conn *c)
{
    if (c->condition)
        c->local->host.condition_destroy(c->local->host.ctx, c->condition);
    db_local_destroy(c->reader);
    changed_pages_fini(&c->changed);
    mem_free(c);
}

/* Without a leader, the level none reports a name as unknown that this node has not received yet. */
static int database_find(struct local_conn *c)
{
    int rc = level_await(c);

    if (rc != ERR_NO_DATABASE || !c->options.creates)
        return rc;
    rc = local_call_create(c);
    return rc ? rc : local_call_sync(c, WIRE_LEVEL_LINEARIZABLE);
}

int local_open(struct local *l, const struct local_options *o, struct local_conn **out,
               struct err_text *why)
{
    if (!wire_database_name_is_valid(slice_str(o->database)))
        return err_set(why, ERR_INVALID, "the name of a database has 1 to %d of a-z, 0-9, - and _",
                       WIRE_DATABASE_MAX);
    struct local_conn *c = mem_zalloc(sizeof(*c));
    if (!c || !conn_init(c, l, o)) {
        if (c)
            conn_free(c);
        return err_set(why, ERR_NOMEM, "out of memory");
    }
    int rc = database_find(c);
    c->reattached = false;
    if (rc) {
        *why = c->error;
        local_close(c);
    } else {
        *out = c;
    }
    return rc;
}

void local_close(struct local_conn *c)
{
    struct local_database *d = c->database;

    local_end(c);
    db_local_detach(c->reader); /* while local_stop would still wait for that */
    local_mutex_lock(c->local);
    list_remove(&c->link);
    ASSERT(d->conn_count > 0);
    ASSERT(d->owner != c);
    const bool unused = --d->conn_count == 0;
    if (unused)
        list_remove(&d->link);
    local_mutex_unlock(c->local);
    if (unused) {
        client_pages_destroy(d->remote);
        mem_free(d);
    }
    conn_free(c);
}
