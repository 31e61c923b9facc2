/* write_list.c — lists the holders of writers and the writes that wait, and ends one of them for an
 * operator (rq/node/writers.h). It reads the state of the other files when it is called. */
#include "write_module_int.h"

enum { LOAD_SILENT_MS = 10 * 1000 }; /* a load without a chunk for so long is not listed */

enum entry_kind { KIND_WRITE, KIND_TRANSACTION, KIND_PROGRAM, KIND_LOAD, KIND_MAINTENANCE };

/* An entry of a list. Its pointers are valid until the node changes. */
struct entry {
    enum entry_kind kind;
    const struct catalog_record *record;
    struct database *database;         /* NULL: it is not open */
    const struct write_client *client; /* NULL: the entry is a request, or work of the leader */
    struct request_pending *request;   /* NULL: none waits or runs for it */
    uint64_t id, began_ns;
};

struct search {
    struct node *node;
    const struct node_writers_scope *scope;
    uint64_t id;                          /* 0: any */
    struct entry found[NODE_WRITERS_MAX]; /* oldest first */
    uint32_t count, total;
};

/* ---- requests -------------------------------------------------------------------------------- */

static bool is_write(const struct request_pending *req)
{
    const struct wire_forward *f = &req->args.f;

    if (f->step != WIRE_STEP_NONE)
        return f->step < WIRE_STEP_ROLLBACK;
    return request_may_write(req) && req->class != CLASS_READS && request_command(req) &&
           request_command(req) != WIRE_CMD_CATALOG;
}

static enum entry_kind kind_of(const struct request_pending *req)
{
    if (req->args.f.kind == WIRE_PAGES)
        return KIND_PROGRAM;
    if (req->args.f.step != WIRE_STEP_NONE)
        return KIND_TRANSACTION;
    if (req->args.f.kind == WIRE_LOAD)
        return KIND_LOAD;
    return request_quota_is_maintenance(req) ? KIND_MAINTENANCE : KIND_WRITE;
}

static struct entry entry_of_request(struct request_pending *req)
{
    return (struct entry){.kind = kind_of(req),
                          .record = request_running_database(req),
                          .database = req->database,
                          .request = req,
                          .id = request_running_id(req),
                          .began_ns = req->submitted_ns};
}

/* Returns the transaction of which req is a step; NULL: it has neither the writer nor claims. */
static const struct write_client *transaction_of(const struct request_pending *req)
{
    const struct database *d = req->database;
    const uint64_t number = req->args.f.transaction;

    if (!d || number == 0 || d->node->view.role != RAFT_LEADER)
        return NULL;
    if (d->write->holder.transaction == number)
        return &d->write->holder.client;
    return concurrent_client(d->node, d->id, number);
}

/* ---- holders --------------------------------------------------------------------------------- */

static struct entry entry_of_client(struct node *n, const struct write_client *c,
                                    enum entry_kind kind)
{
    return (struct entry){.kind = kind,
                          .record = catalog_find_id(&n->catalog, c->database_id),
                          .database = database_find_open(n, c->database_id),
                          .client = c,
                          .id = c->id,
                          .began_ns = c->began_ns};
}

/* Returns true if the transaction holds the writer, or the writer makes the entries of its COMMIT. */
static bool has_writer(const struct database *d, uint64_t transaction)
{
    const struct writer *writer = &d->write->writer;

    return transaction != 0 &&
           (d->write->holder.transaction == transaction ||
            (writer->count > 0 && writer->requests[0]->args.f.transaction == transaction));
}

/* Returns false if the writer is free. Only the first write of a batch can take long. */
static bool holder_get(struct database *d, struct entry *out)
{
    const struct writer_holder *holder = &d->write->holder;
    const struct writer *writer = &d->write->writer;

    if (has_writer(d, holder->client.number)) {
        *out = entry_of_client(d->node, &holder->client,
                               holder->of_program ? KIND_PROGRAM : KIND_TRANSACTION);
        out->request = writer->count > 0 ? writer->requests[0] : NULL;
    } else if (writer->count > 0) {
        *out = entry_of_request(writer->requests[0]);
        out->began_ns = writer->started_ns;
    } else if (writer->state != WRITER_IDLE) { /* see request_write_is_due */
        *out = (struct entry){.kind = KIND_MAINTENANCE,
                              .record = d->slot->record,
                              .id = prng_mix(d->id, writer->started_ns) | 1,
                              .began_ns = writer->started_ns};
    } else {
        return false;
    }
    out->database = d;
    return true;
}

static bool load_get(struct database *d, struct entry *out)
{
    const struct write_load *load = &d->write->load;

    if (load->term != d->node->view.hard.term)
        return false;
    *out = entry_of_client(d->node, &load->client, KIND_LOAD);
    out->database = d;
    out->request = request_pending_find(d->node, load->ticket);
    return out->request || (!load->installs &&
                            env_now_ns(d->env) - load->client.seen_ns < LOAD_SILENT_MS * ENV_MS_NS);
}

/* ---- reasons --------------------------------------------------------------------------------- */

static struct node_wait wait_for(enum write_delay delay, uint64_t blocker)
{
    return (struct node_wait){write_admission_name(delay), blocker};
}

static struct node_wait queued_wait(const struct request_pending *req)
{
    struct database *d = req->database;
    const struct database_writes *w = d->write;
    const struct write_client *claimant = concurrent_blocker(req);
    struct entry other;

    if (claimant)
        return (struct node_wait){"claim", claimant->id};
    if (request_command(req) == WIRE_CMD_LOAD_CHUNK && w->load_delay > DELAY_WRITER)
        return wait_for(w->load_delay, 0);
    if (holder_get(d, &other) && !has_writer(d, req->args.f.transaction))
        return wait_for(other.client ? DELAY_TRANSACTION : DELAY_WRITER, other.id);
    if (w->writer_delay != DELAY_NONE) {
        const bool awaits_load =
            w->load.installs && load_get(d, &other) && other.request->state == REQUEST_PROPOSED;
        return wait_for(w->writer_delay, awaits_load ? other.id : 0);
    }
    if (leader_transfer_is_active(d->node))
        return wait_for(DELAY_TRANSFER, 0);
    return wait_for(w->holder.reserved_by ? DELAY_TRANSACTION : DELAY_WRITER, 0);
}

static bool is_waiting(const struct request_pending *req)
{
    if (req->state == REQUEST_EXECUTE)
        return req->database->write->writer.requests[0] != req;
    return req->state == REQUEST_WRITE_QUEUED || req->state == REQUEST_PROPOSED ||
           req->state == REQUEST_OPEN || req->state == REQUEST_RETRY ||
           req->state == REQUEST_FORWARD;
}

static struct node_wait wait_of(const struct request_pending *req)
{
    const struct node *n = req->node;

    if (req->state == REQUEST_EXECUTE && !is_waiting(req))
        return wait_for(req->database->write->writer_delay, 0);
    if (req->state == REQUEST_EXECUTE || req->state == REQUEST_WRITE_QUEUED)
        return queued_wait(req);
    if (req->state == REQUEST_PROPOSED)
        return (struct node_wait){.reason = req->index > n->committed_index ? "quorum" : "apply"};
    if (req->state == REQUEST_OPEN)
        return (struct node_wait){.reason = "closed"};
    if (req->state == REQUEST_RETRY && n->view.role == RAFT_LEADER)
        return wait_for(DELAY_UNAVAILABLE, 0);
    if (req->state == REQUEST_RETRY)
        return (struct node_wait){.reason = "no_leader"};
    return (struct node_wait){.reason = req->state == REQUEST_FORWARD ? "leader" : NULL};
}

struct node_wait node_writers_wait_of(struct node *n, uint64_t running_id)
{
    const struct request_pending *req = request_running_find(n, running_id);

    return req && is_write(req) ? wait_of(req) : (struct node_wait){0};
}

/* ---- the search ------------------------------------------------------------------------------ */

/* Inserts e by its age. If the array is full, the youngest entry is dropped. */
static void consider(struct search *s, struct entry e)
{
    if (!e.record || (s->id && e.id != s->id) ||
        !s->scope->allows(s->scope->ctx, e.record->database.name))
        return;
    s->total++;
    if (s->count < NODE_WRITERS_MAX)
        s->count++;
    else if (e.began_ns >= s->found[s->count - 1].began_ns)
        return;
    uint32_t at = s->count - 1;
    for (; at > 0 && s->found[at - 1].began_ns > e.began_ns; at--)
        s->found[at] = s->found[at - 1];
    s->found[at] = e;
}

static void suspended_consider(void *ctx, const struct write_client *c)
{
    struct search *s = ctx;
    const struct entry e = entry_of_client(s->node, c, KIND_TRANSACTION);

    if (!e.database || !has_writer(e.database, c->number))
        consider(s, e);
}

static void holders_search(struct search *s)
{
    struct entry e;

    EACH_DATABASE (s->node, d) {
        if (holder_get(d, &e))
            consider(s, e);
        if (load_get(d, &e))
            consider(s, e);
    }
}

/* The chunks of a load are not listed one by one. */
static void waiting_search(struct search *s)
{
    EACH_REQUEST (s->node, req)
        if (is_waiting(req) && req->client == CLIENT_WAITING && is_write(req) &&
            request_command(req) < WIRE_CMD_LOAD_CHUNK)
            consider(s, entry_of_request(req));
}

static void search(struct search *s, enum node_writers_list list)
{
    const bool is_leader = s->node->view.role == RAFT_LEADER;

    if (s->node->phase != NODE_OPEN)
        return;
    if (list == NODE_WRITERS_WAITING)
        waiting_search(s);
    else if (is_leader && list == NODE_WRITERS_HOLDING)
        holders_search(s);
    else if (is_leader)
        concurrent_clients_visit(s->node, suspended_consider, s);
}

/* ---- showing an entry ------------------------------------------------------------------------ */

static bool is_load_of_file(const struct entry *e)
{
    return e->kind == KIND_LOAD && e->client;
}

static bool is_executed(const struct entry *e)
{
    return e->request && e->request->state == REQUEST_EXECUTE;
}

static bool is_committing(const struct entry *e)
{
    if (is_executed(e))
        return e->database->write->writer.state != WRITER_RUNNING;
    if (is_load_of_file(e) && !e->database->write->load.installs)
        return false;
    return e->request && e->request->state == REQUEST_PROPOSED;
}

/* Returns the reason why the entry cannot be ended; NULL: it can. */
static const char *refusal_of(const struct node *n, const struct entry *e)
{
    if (is_committing(e))
        return "the write is in the log, or is entering it, and cannot be ended";
    if ((!e->client && !e->request) || node_awaits_restore(n))
        return "the database needs this work, so it cannot be ended";
    if (e->client)
        return NULL;
    if (e->request->args.f.repeated)
        return "the request asks for the outcome of a COMMIT, and cannot be ended";
    return request_running_refusal(e->request);
}

static const char *state_of(const struct entry *e, enum node_writers_list list)
{
    if (is_committing(e))
        return "committing";
    if (list != NODE_WRITERS_HOLDING)
        return list == NODE_WRITERS_WAITING ? "waiting" : "suspended";
    if (is_load_of_file(e))
        return "sending";
    if (e->database->write->holder.ending || (e->request && atomic_load(&e->request->canceled)))
        return "stopping";
    return e->database->write->writer.state == WRITER_IDLE ? "idle" : "running";
}

static void client_get(const struct node *n, const struct entry *e, struct write_client *out)
{
    if (e->client)
        *out = *e->client;
    else if (e->request)
        write_client_init(out, e->request);
    else
        *out = (struct write_client){.node = n->id};
    if (e->request)
        write_client_statement_set(out, request_calls_summary(e->request).last, false);
}

static const char *kind_name(enum entry_kind kind)
{
    static const char *const names[] = {[KIND_WRITE] = "write",
                                        [KIND_TRANSACTION] = "transaction",
                                        [KIND_PROGRAM] = "program",
                                        [KIND_LOAD] = "load",
                                        [KIND_MAINTENANCE] = "maintenance"};

    return names[kind];
}

static uint64_t idle_ns_of(const struct entry *e, uint64_t now_ns)
{
    if (e->request || !e->client)
        return 0;
    return now_ns -
           (e->kind == KIND_PROGRAM ? e->database->write->holder.idle_ns : e->client->seen_ns);
}

uint32_t node_writers_visit(struct node *n, enum node_writers_list list,
                            const struct node_writers_scope *scope,
                            void (*visit)(void *ctx, const struct node_writer *w), void *ctx)
{
    const uint64_t now_ns = env_now_ns(n->env);
    struct search s = {.node = n, .scope = scope};
    struct write_client c;

    search(&s, list);
    for (const struct entry *e = s.found; e < s.found + s.count; e++) {
        client_get(n, e, &c);
        const struct wire_member *member = node_member(n, c.node);
        /* A step has the id of its transaction, so that a chain of waits can be followed. */
        const struct write_client *transaction = e->request ? transaction_of(e->request) : NULL;
        visit(ctx, &(struct node_writer){.id = transaction ? transaction->id : e->id,
                                         .database = e->record->database.name,
                                         .kind = kind_name(e->kind),
                                         .state = state_of(e, list),
                                         .user = c.user,
                                         .last_statement = c.last_statement,
                                         .node = member ? member->name : "",
                                         .client = &c.origin,
                                         .age_ns = now_ns - e->began_ns,
                                         .idle_ns = idle_ns_of(e, now_ns),
                                         .wait = e->request ? wait_of(e->request)
                                                            : (struct node_wait){0},
                                         .can_end = !refusal_of(n, e)});
    }
    return s.total - s.count;
}

/* ---- ending an entry ------------------------------------------------------------------------- */

/* d: NULL if the database is not open. A request is checked against the ended clients only when it is
 * dispatched. */
static void transaction_end(struct node *n, struct database *d, const struct write_client *c)
{
    write_client_report_ended(n, c);
    concurrent_remove(n, c->database_id, c->number);
    if (!d)
        return;
    struct writer_holder *holder = &d->write->holder;
    if (holder->transaction == c->number)
        writer_holder_terminate(d);
    for (struct list *l = holder->waiting.next, *next; l != &holder->waiting; l = next) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        next = l->next;
        if (req->args.f.transaction == c->number)
            request_pending_resubmit(req);
    }
}

/* Its earlier chunks may still enter the log. They change nothing without the installation. */
static void load_end(struct node *n, const struct entry *e)
{
    write_client_report_ended(n, e->client);
    e->database->write->load.term = 0;
    if (e->request && e->request->state == REQUEST_WRITE_QUEUED)
        request_pending_resubmit(e->request);
}

static int request_end(struct node *n, const struct entry *e)
{
    const int rc = is_executed(e) ? ERR_BUSY : 0;

    ASSERT(e->request);
    if (e->kind == KIND_MAINTENANCE && e->database)
        auto_maintenance_put_off(e->database);
    node_interrupt(n, request_pending_ticket(e->request));
    return rc;
}

int node_writers_end(struct node *n, const struct node_writers_scope *scope, uint64_t id,
                     struct err_text *why)
{
    struct search s = {.node = n, .scope = scope, .id = id};
    const struct entry *e = s.found;
    struct write_client c;
    struct err_text text;

    for (enum node_writers_list list = NODE_WRITERS_HOLDING;
         id != 0 && s.count == 0 && list <= NODE_WRITERS_WAITING; list++)
        search(&s, list);
    if (s.count == 0)
        return err_set(why, ERR_NOT_FOUND,
                       "no such holder or write: it has committed, ended or given up the writer");
    const char *refusal = refusal_of(n, e);
    if (refusal)
        return err_set(why, ERR_INVALID, "%s", refusal);
    client_get(n, e, &c);
    env_warn(n->env, "store", "an operator ends the %s %016llx after %llu ms; %s",
             kind_name(e->kind), (unsigned long long)id,
             (unsigned long long)((env_now_ns(n->env) - e->began_ns) / ENV_MS_NS),
             write_client_text(n, &c, &text));
    /* A COMMIT that runs may complete, so no member is told that its transaction has ended. */
    if (!e->client || (is_executed(e) && e->request->args.f.step == WIRE_STEP_COMMIT))
        return request_end(n, e);
    if (is_load_of_file(e))
        load_end(n, e);
    else
        transaction_end(n, e->database, &c);
    return 0;
}
