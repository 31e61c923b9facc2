/* request_database.c — finds the database that a request names, and proposes changes of the catalog.
 *
 * A name is resolved on the node that executes the request, and again each time that the request is
 * dispatched. The catalog is then as recent as the level of the request demands of the data. A node
 * calls a name unknown only after it has caught up with the leader, so a database can be used through
 * any node as soon as its creation is acknowledged. */
#include "write_module_int.h"
#include <rq/node/identity.h>

/* The catalog of this node may be too old to justify a refusal. Returns true if the request now
 * waits for the leader's index, and is dispatched again afterwards. Returns false if it has done so
 * before, or if it is a read of level none (is_local) and there is no leader. */
static bool catch_up_begin(struct request_pending *req, bool is_local)
{
    struct wire_forward *f = &req->args.f;

    if (req->read_index.index || (is_local && req->node->view.leader == 0))
        return false;
    if (f->linearizable_timeout_ms == 0)
        f->linearizable_timeout_ms = f->timeout_ms;
    read_index_request(req);
    return true;
}

/* Refuses the request, unless a newer catalog may know its database. An id is never used again, so
 * a dropped one needs no newer catalog. */
static void unknown_name(struct request_pending *req, bool is_local)
{
    const struct node *n = req->node;
    struct wire_forward *f = &req->args.f;
    const bool is_dropped = f->database_id && f->database_id <= n->catalog.index &&
                            !catalog_find_id(&n->catalog, f->database_id);
    struct err_text why;

    if (!is_dropped && catch_up_begin(req, is_local))
        return;
    if (f->database_id)
        (void)err_set(&why, 0, "the database \"%s\" was dropped or renamed", req->database_name);
    else
        (void)err_set(&why, 0, "the database \"%s\" does not exist; PUT /databases/%s creates it",
                      req->database_name, req->database_name);
    request_pending_fail(req, ERR_NO_DATABASE, why.text);
}

static int not_restored(const char *name, struct err_text *why)
{
    return err_set(
        why, ERR_NOT_RESTORED,
        "the database \"%s\" could not be restored from its backup: load a SQLite file into it",
        name);
}

void request_database_not_restored(struct request_pending *req, const char *name)
{
    struct err_text why;
    const int rc = not_restored(name, &why);

    request_pending_fail(req, rc, why.text);
}

int node_database_refusal(const struct node *n, uint64_t id, struct err_text *why)
{
    if (n->phase != NODE_OPEN)
        return 0;
    if (id == WIRE_DEFAULT_ID && db_state_is_not_restored(&n->default_db->state))
        return not_restored(WIRE_DEFAULT_DATABASE, why);
    const struct catalog_record *record = catalog_find_id(&n->catalog, id);
    if (record && record->database.settings[WIRE_DATABASE_INCOMPLETE] == WIRE_NOT_RESTORED)
        return not_restored(record->database.name, why);
    return 0;
}

/* Returns the index that the database must have applied before this read. At an earlier index it
 * may have been incomplete or have had another name, and no read may see that content, even if the
 * catalog is already further. A transaction that has its snapshot needs no index. */
static uint64_t named_index(const struct request_pending *req, const struct catalog_record *record)
{
    return req->args.f.step == WIRE_STEP_READ
               ? 0
               : min_u64(record->database.altered_index, record->database.last_index);
}

/* Returns true if the turn of d among the open databases allows the request. While the turn is
 * ending, open transactions may finish. As long as one holds the writer, all reads are admitted
 * too, because its client may need a read before it can commit. */
static bool turn_admits(const struct database *d, const struct request_pending *req, bool writes)
{
    const struct wire_forward *f = &req->args.f;
    const uint64_t holder = d->write->holder.transaction;

    if (d->turn.state != TURN_ENDING)
        return d->turn.state == TURN_RUNNING;
    return f->step == WIRE_STEP_READ || (holder && (!writes || f->transaction == holder));
}

/* Returns false if the request must wait: until the database is open, or has applied more entries. */
static bool record_bind(struct request_pending *req, struct catalog_record *record, bool writes)
{
    struct database_slot *s = database_slot_want(req->node, record);
    struct database *d = s->database;

    ASSERT(!req->database);
    if (!d || !database_admits_requests(d) || !turn_admits(d, req, writes)) {
        req->state = REQUEST_OPEN;
        list_remove(&req->link);
        list_push_back(&s->requests, &req->link);
        request_pending_set_timeout(req, req->until_ns);
        read_index_limit_catch_up(req);
        return false;
    }
    req->database = d;
    database_gate_enter(d, USER_CLIENT);
    request_quota_space_update(d);
    const uint64_t index =
        max_u64(d->opened_index, min_u64(named_index(req, record), s->routed_index));
    if (writes || database_current_index(d) >= index || !database_access_allows(d, USE_WRITER))
        return true;
    read_index_wait(req, index);
    return false;
}

bool request_database_bind(struct request_pending *req, bool writes)
{
    struct node *n = req->node;
    const struct wire_forward *f = &req->args.f;
    const bool is_local = !writes && f->level == WIRE_LEVEL_NONE;
    uint64_t index = req->read_index.index; /* the catalog must have all changes up to here */

    if (!writes)
        index = max_u64(index, f->wait_index);
    /* A new leader may not have routed a rename or a drop that was acknowledged. */
    if (n->view.role == RAFT_LEADER && !is_local)
        index = max_u64(index, n->view.term_start_index);

    /* On a follower, the name may still be that of a database that was dropped. */
    const bool needs_index = req->args.finds || (n->view.role != RAFT_LEADER &&
                                                 f->database_id == 0 && f->step != WIRE_STEP_READ);
    if (needs_index && f->level == WIRE_LEVEL_LINEARIZABLE && req->read_index.index == 0) {
        read_index_request(req);
        return false;
    }
    if (index > n->routed_index) {
        read_index_wait_routed(req, index);
        return false;
    }
    if (f->kind == WIRE_PAGES)
        req->args.f.database_id = request_pages_database_id(req);
    /* A transaction must be able to free the writer of a database that was renamed. A program
     * chooses its id itself, and its permissions were checked only for the name. */
    const bool by_id = f->step == WIRE_STEP_ROLLBACK && f->database_id && f->kind != WIRE_PAGES;
    struct catalog_record *record = by_id ? catalog_find_id(&n->catalog, f->database_id)
                                          : catalog_find(&n->catalog, f->database);
    if (record && !by_id && wire_database_is_in_trash(&record->database))
        record = NULL;
    const bool has_other_id = record && f->database_id && f->database_id != record->database.id;
    /* Such a load is what fills an incomplete database, so it must not be refused. */
    const bool is_of_running_load = f->kind == WIRE_LOAD && f->database_id != 0;

    if (f->database.len > 0 && (!record || has_other_id)) {
        unknown_name(req, is_local);
    } else if (req->args.finds || !record) {
        request_pending_reply(
            req, &(struct node_answer){.database_id = record ? record->database.id : 0});
    } else if (record->database.settings[WIRE_DATABASE_INCOMPLETE] && !is_of_running_load &&
               !by_id) {
        if (catch_up_begin(req, is_local))
            return false;
        if (record->database.settings[WIRE_DATABASE_INCOMPLETE] == WIRE_NOT_RESTORED)
            request_database_not_restored(req, record->database.name);
        else
            request_pending_fail(req, ERR_NOT_READY, "the database is still being created");
    } else if (record->database.id > n->routed_index && record->database.local.stored_index == 0) {
        read_index_wait_routed(req, record->database.id); /* it is not fetched yet */
    } else if (named_index(req, record) >
               max_u64(n->routed_index, record->database.local.stored_index)) {
        read_index_wait_routed(req, named_index(req, record));
    } else {
        return record_bind(req, record, writes);
    }
    return false;
}

/* ---- changes of the catalog ------------------------------------------------------------------ */

static bool change_decode(const struct log_entry *e, struct wire_catalog_change *change)
{
    struct wire_cmd cmd;

    return wire_cmd_open(slice_of(e->payload, e->len), false, &cmd) == 0 &&
           wire_catalog_change_get(cmd.body, change) == 0;
}

/* Returns true if an entry that is not routed yet may change the catalog or this database.
 * record: may be NULL. */
static bool change_is_pending(const struct node *n, const struct catalog_record *record)
{
    for (uint64_t index = n->routed_index + 1; index <= n->view.last_index; index++) {
        const struct log_entry *e = log_cache_get(n, index);
        if (!e)
            return true;
        if (e->kind != RAFT_ENTRY_NORMAL)
            continue;
        const struct slice payload = slice_of(e->payload, e->len);
        if (wire_cmd_kind_of(payload) == WIRE_CMD_CATALOG ||
            (record && wire_cmd_database(payload) == record->database.id))
            return true;
    }
    return false;
}

/* The record also counts the entries of an abandoned load or series; an open database does not. */
static uint64_t last_change_index(const struct node *n, const struct wire_database *record)
{
    const struct database *d = database_find_open(n, record->id);
    const bool is_applied = d && d->applied_index >= record->last_index;

    return max_u64(record->altered_index,
                   is_applied ? d->state.transaction_index : record->last_index);
}

/* Returns false if the if_index of a drop has failed or postponed the request. A write that is
 * proposed after the drop is never acknowledged. */
static bool condition_check(struct request_pending *req)
{
    const struct node *n = req->node;
    struct wire_catalog_change change;

    if (!change_decode(req->payload, &change) || change.if_index == 0)
        return true;
    const struct catalog_record *record = catalog_find(&n->catalog, change.name);
    if (record && last_change_index(n, &record->database) > change.if_index)
        request_pending_fail(req, ERR_ABORTED, "the database has changed after if_index");
    else if (change_is_pending(n, record))
        request_retry_until_timeout(req, ERR_BUSY, "earlier changes are not committed yet");
    else
        return true;
    return false;
}

/* The catalog cannot refuse such a name, because the log of release 1.2.0 may have it. */
static bool takes_name_of_trash(const struct request_pending *req)
{
    struct wire_catalog_change c;

    return change_decode(req->payload, &c) && !c.trash_ns && !req->args.restore_term &&
           wire_database_name_is_of_trash(c.operation == WIRE_CATALOG_CREATE ? c.name : c.new_name);
}

void request_database_change(struct request_pending *req)
{
    struct node *n = req->node;
    struct raft_in in = {.kind = RAFT_IN_PROPOSE,
                         .u.propose = {.count = 1, .bytes = &req->payload->len}};
    const char *refusal = disk_reserve_refusal(n, req);

    ASSERT(n->view.role == RAFT_LEADER && !n->write->proposer && !n->write->change);
    if (request_stall_refuse(req) || !condition_check(req))
        return;
    if (takes_name_of_trash(req)) {
        request_pending_fail(req, ERR_INVALID, "names such as trash-12 are reserved for the trash");
    } else if (log_writer_is_full(n) || refusal) {
        request_pending_fail(req, ERR_NOSPC, refusal);
    } else {
        n->write->change = req;
        (void)raft_driver_step(n, &in);                /* refused during a leadership transfer */
        const bool refused = n->write->change != NULL; /* request_database_on_appended clears it */
        n->write->change = NULL;
        if (refused)
            request_retry_until_timeout(req, ERR_NOT_READY, "the leader is changing");
    }
}

/* Returns true if the catalog will refuse this change. That is known only while no earlier change
 * is still to be applied. The change is proposed anyway, because only its commit shows that this
 * node is still the leader. */
static bool will_be_refused(const struct node *n, const struct log_entry *e)
{
    struct wire_catalog_change change;
    struct err_text why;

    if (n->routed_index < max_u64(n->view.term_start_index, n->write->change_index))
        return false;
    return change_decode(e, &change) && catalog_change_check(&n->catalog, &change, &why) != 0;
}

void request_database_on_appended(struct node *n)
{
    struct request_pending *req = n->write->change;
    struct log_entry *e = req->payload;

    n->write->change = NULL;
    list_remove(&req->link);
    wire_cmd_set_database(e->payload, 0);
    wire_cmd_catalog_set_refused(e->payload, will_be_refused(n, e));
    n->write->change_index = n->view.last_index;
    wire_cmd_seal(e->payload, e->len, env_wall_ns(n->env), sqlite_build_id(n));
    request_write_proposed(req, n->view.last_index, &n->write->changes);
    request_write_cache(n, e);
}

void request_database_on_applied(struct node *n, uint64_t index, int rc, const char *reason)
{
    const struct node_answer a = {.rc = rc,
                                  .reason = reason,
                                  .raft_index = index,
                                  .outcome = rc == ERR_LEADERSHIP_LOST ? WIRE_OUTCOME_UNKNOWN
                                                                       : WIRE_OUTCOME_NOT_EXECUTED};

    while (!list_empty(&n->write->changes)) {
        struct request_pending *req =
            LIST_ENTRY(n->write->changes.next, struct request_pending, link);
        if (req->index > index)
            break;
        ASSERT(req->index == index || rc == ERR_LEADERSHIP_LOST);
        list_remove(&req->link);
        request_pending_reply(req, &a);
    }
}
