/* request_running.c — lists the SQL requests that have no reply yet or still run, and ends one
 * for an operator (reference/monitoring.md, "Running requests"). It reads the table of pending
 * requests when it is called; requests store nothing for it. LOOP. */
#include "request_module_int.h"

#include <rq/node/writers.h>

static const char ended_text[] = "the request was ended by an operator";

/* Tickets repeat after a restart. With the time, an old id does not select a new request. */
uint64_t request_running_id(const struct request_pending *req)
{
    return request_pending_ticket(req) ^ (req->submitted_ns << 32);
}

struct request_pending *request_running_find(struct node *n, uint64_t id)
{
    uint64_t slot = (id & UINT32_MAX) - 1;
    struct request_pending *req =
        slot < n->request->table.cap ? n->request->table.slots[slot] : NULL;

    return req && req->state != REQUEST_FREE && request_running_id(req) == id ? req : NULL;
}

static bool awaits_reply(const struct request_pending *req)
{
    return req && req->state != REQUEST_FREE && req->client < CLIENT_ANSWERED;
}

/* SQLite cannot interrupt a function, so a statement can outlast its client and its database. */
static bool is_stopping(const struct request_pending *req)
{
    return req && req->in_lane && req->state != REQUEST_PAUSED &&
           (req->client == CLIENT_GONE || req->cancel_rc);
}

/* A request that waits or was forwarded is not bound to a database. Its id is then the one that it
 * demands, or else the one that its name had in request_quota_admit. */
static uint64_t database_id_of(const struct request_pending *req)
{
    if (req->database)
        return req->database->id;
    if (req->args.f.database_id)
        return req->args.f.database_id;
    return req->quota.id;
}

const struct catalog_record *request_running_database(const struct request_pending *req)
{
    const uint64_t id = database_id_of(req);

    if (id == WIRE_DEFAULT_ID && req->args.f.database.len > 0)
        return NULL;
    return catalog_find_id(&req->node->catalog, id);
}

/* Returns true if the request is for the database that has this name now. It compares ids, because
 * the name in the request may have passed to another database. */
static bool is_for(const struct request_pending *req, struct slice name)
{
    if (name.len == 0 || req->args.f.database.len == 0)
        return name.len == req->args.f.database.len;
    const struct catalog_record *record = catalog_find(&req->node->catalog, name);
    return record && record->database.id == database_id_of(req);
}

static bool statements_get(const struct request_pending *req, struct node_running *out)
{
    return request_calls_first(req, &out->sql, &out->statement_count);
}

/* Only the first write of a batch can take long, and only it can be interrupted. */
static bool follows_in_batch(const struct request_pending *req)
{
    return req->state == REQUEST_EXECUTE && !req->node->events->is_first_write(req);
}

static const char *state_text(const struct request_pending *req)
{
    if (req->state == REQUEST_PROPOSED)
        return "committing";
    if (is_stopping(req))
        return "stopping";
    if (req->state == REQUEST_FORWARD)
        return "forwarded";
    if (req->state == REQUEST_PAUSED)
        return "sending";
    return req->in_lane && !follows_in_batch(req) ? "running" : "waiting";
}

static const char *state_refusal(const struct request_pending *req)
{
    if (req->state == REQUEST_PROPOSED)
        return "the request is in the log and cannot be ended";
    if (req->state == REQUEST_FORWARD && req->args.f.kind != WIRE_QUERY)
        return "the request was forwarded and may write: end it at the leader";
    if (follows_in_batch(req))
        return "the request is executed together with another write: end that one";
    return NULL;
}

const char *request_running_refusal(const struct request_pending *req)
{
    const struct wire_client *c = &req->args.f.client;
    const char *refusal = state_refusal(req);

    /* Its writes are acknowledged, and it delays nobody. The queue would send them again singly. */
    if (!refusal && req->state != REQUEST_EXECUTE && c->address[0] == '\0' &&
        strcmp(c->program, NODE_WRITERS_QUEUE_PROGRAM) == 0)
        return "a batch of the write queue can only be ended while it runs: end what it waits for";
    return refusal;
}

/* Returns the name of the request's database if the scope has it; otherwise NULL. */
static const char *name_in_scope(const struct request_pending *req,
                                 const struct node_writers_scope *scope)
{
    const struct catalog_record *record = scope ? request_running_database(req) : NULL;

    return record && scope->allows(scope->ctx, record->database.name) ? record->database.name
                                                                      : NULL;
}

uint32_t node_running_list(struct node *n, struct slice database,
                           const struct node_writers_scope *others, struct node_running *out,
                           uint32_t max)
{
    uint64_t now_ns = env_now_ns(n->env);
    uint32_t count = 0;

    ASSERT(max > 0);
    for (uint32_t i = 0; i < n->request->table.cap; i++) {
        const struct request_pending *req = n->request->table.slots[i];
        if (!awaits_reply(req) && !is_stopping(req))
            continue;
        /* Such a request is listed for `default`, whose users may not see its SQL. */
        const bool is_dropped =
            is_stopping(req) && req->database && database_slot_is_dropped(req->database->slot);
        const bool is_asked_for = is_dropped ? database.len == 0 : is_for(req, database);
        const char *other = is_asked_for || is_dropped ? NULL : name_in_scope(req, others);
        if (!is_asked_for && !other)
            continue;
        struct node_running r = {.id = request_running_id(req),
                                 .database = other,
                                 .age_ns = now_ns - req->submitted_ns,
                                 .state = state_text(req),
                                 .can_end = !is_stopping(req) && !request_running_refusal(req)};
        if ((count == max && r.age_ns <= out[max - 1].age_ns) || !statements_get(req, &r))
            continue;
        if (is_dropped)
            r.sql = slice_str("-- a statement of a dropped database");
        /* Insert by age. If the array is full, its youngest request is dropped. */
        if (count < max)
            count++;
        uint32_t at = count - 1;
        for (; at > 0 && out[at - 1].age_ns < r.age_ns; at--)
            out[at] = out[at - 1];
        out[at] = r;
    }
    return count;
}

static void end(struct request_pending *req)
{
    /* Not ERR_CANCELED: clients and the write queue repeat a request after that error. */
    if (req->state == REQUEST_EXECUTE)
        request_pending_interrupt(req, ERR_SQL, ended_text);
    else
        request_pending_abort(req, ERR_SQL, ended_text);
}

int node_running_end(struct node *n, struct slice database, uint64_t id, struct err_text *why)
{
    struct request_pending *req = request_running_find(n, id);
    struct node_running listed;

    if (!(awaits_reply(req) || is_stopping(req)) || !is_for(req, database) ||
        !statements_get(req, &listed))
        return err_set(why, ERR_NOT_FOUND, "no such request: it has ended, or is at another node");
    if (is_stopping(req))
        return 0;
    const char *refusal = request_running_refusal(req);
    if (refusal)
        return err_set(why, ERR_INVALID, "%s", refusal);
    end(req);
    return 0;
}

void node_interrupt(struct node *n, uint64_t ticket)
{
    struct request_pending *req = request_pending_find(n, ticket);

    if (awaits_reply(req) && !request_running_refusal(req))
        end(req);
}

bool request_running_end_turn(struct database *d, bool only_unread)
{
    static const char text[] =
        "the request has kept its database open for too long while other databases waited "
        "for memory or for a place (-db-max-open), try again";
    const struct request_table *t = &d->node->request->table;
    bool found = false;

    for (uint32_t i = 0; i < t->cap && database_gate_has(d, USER_CLIENT); i++) {
        struct request_pending *req = t->slots[i];
        if (!awaits_reply(req) || req->database != d || state_refusal(req) ||
            request_command(req) > WIRE_CMD_QUERY ||
            (only_unread && req->client != CLIENT_READING_PART))
            continue;
        found = true;
        if (req->state == REQUEST_EXECUTE)
            request_pending_interrupt(req, ERR_FULL, text);
        else
            request_pending_fail(req, ERR_FULL, text);
    }
    return found;
}
