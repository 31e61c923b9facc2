/* request_quota.c — applies the limits of a database to its requests (docs/reference/databases.md). LOOP.
 *
 * A refused request has changed nothing. A limit never refuses what frees something: the end of a
 * transaction without pages, or a change of the catalog. Without other databases than `default`, nothing is counted
 * or refused. */
#include "request_module_int.h"

static uint64_t setting(const struct database *d, enum wire_database_setting which)
{
    return d->slot->record ? d->slot->record->database.settings[which] : 0;
}

bool request_quota_has_share(const struct node *n, uint64_t own, uint64_t all, uint64_t max)
{
    return node_is_shared(n) ? catalog_share_allows(own, all, 1, max) : all < max;
}

/* ---- pending requests ------------------------------------------------------------------------ */

#define UNKNOWN_NAME UINT64_MAX /* in place of an id: all such requests have one share */

/* Returns NULL if the database was dropped. */
static struct catalog_pending *pending_of(struct node *n, uint64_t id)
{
    if (id == UNKNOWN_NAME)
        return &n->request->table.of_unknown;
    struct catalog_record *record = catalog_find_id(&n->catalog, id);
    return record ? &record->pending : NULL;
}

/* Returns true for a backup that the node reads for its own purposes, and not for a client. */
static bool is_backup_of_node(const struct wire_forward *f)
{
    struct wire_backup b;

    return f->kind == WIRE_BACKUP && wire_backup_get(f->payload, &b) == 0 &&
           b.reader != WIRE_BACKUP_FOR_CLIENT;
}

/* Returns true if the request does not count toward the number of pending requests. That holds for
 * the node's own requests, and for loads and open transactions: they have few requests at a time,
 * and a refusal would waste their work. */
static bool is_exempt(const struct request_pending *req)
{
    const struct wire_forward *f = &req->args.f;

    return req->args.health || req->args.finds || f->kind == WIRE_HTTP || f->kind == WIRE_LEASE ||
           is_backup_of_node(f) || request_command(req) > WIRE_CMD_QUERY ||
           (f->step && f->step != WIRE_STEP_BEGIN && f->step != WIRE_STEP_SNAPSHOT);
}

/* Of an exempt request only the bytes count, and only if it is large. A load limits its own. */
static bool is_counted(const struct request_pending *req)
{
    enum { SMALL_BYTES = 8 * 1024 };

    return !is_exempt(req) ||
           (req->payload->len > SMALL_BYTES && (req->args.f.step || req->args.f.kind == WIRE_HTTP));
}

bool request_quota_admit(struct request_pending *req)
{
    struct node *n = req->node;
    const struct request_table *t = &n->request->table;
    const uint64_t bytes = req->payload->len;

    if (req->quota.counted || !is_counted(req))
        return true;
    const uint32_t count = !is_exempt(req);
    const struct catalog_record *record = catalog_find(&n->catalog, req->args.f.database);
    const uint64_t max = record ? record->database.settings[WIRE_DATABASE_REQUESTS] : 0;
    if (record)
        req->quota.id = record->database.id;
    else
        req->quota.id = req->args.f.database.len > 0 ? UNKNOWN_NAME : WIRE_DEFAULT_ID;
    struct catalog_pending *own = pending_of(n, req->quota.id);
    ASSERT(own);
    if (count && max && own->count >= max) {
        request_pending_fail(req, ERR_FULL,
                             "the database has reached its limit of pending requests, try again");
        return false;
    }
    const bool count_fits = count == 0 || catalog_share_allows(own->count, t->counted.count, 1,
                                                               n->config.limits.pending_count);
    const bool bytes_fit =
        catalog_share_allows(own->bytes, t->counted.bytes, bytes, n->config.limits.pending_bytes);
    if (!count_fits || !bytes_fit) {
        request_pending_fail(req, ERR_FULL, NULL);
        return false;
    }
    req->quota.counted = true;
    own->count += count;
    own->bytes += req->payload->len;
    n->request->table.counted.count += count;
    n->request->table.counted.bytes += req->payload->len;
    return true;
}

static void pending_remove(struct catalog_pending *p, const struct request_pending *req)
{
    const uint32_t count = !is_exempt(req);

    ASSERT(p->count >= count && p->bytes >= req->payload->len);
    p->count -= count;
    p->bytes -= req->payload->len;
}

void request_quota_release(struct request_pending *req)
{
    struct catalog_pending *own = pending_of(req->node, req->quota.id);

    ASSERT(req->quota.counted);
    pending_remove(&req->node->request->table.counted, req);
    if (own)
        pending_remove(own, req);
}

/* ---- time and size --------------------------------------------------------------------------- */

bool request_quota_is_maintenance(const struct request_pending *req)
{
    return request_command(req) && wire_cmd_is_maintenance(req->args.f.payload);
}

/* Returns the statement_timeout of the database; 0: none. Automatic maintenance gets more time,
 * because it reads the whole database. It still needs a limit, because it evaluates the expressions
 * that a client has put into the schema. */
static uint64_t statement_ms_max(const struct request_pending *req)
{
    enum { BASE_MS = 5000, PAGE_MS = 4 };
    const uint64_t ms = setting(req->database, WIRE_DATABASE_STATEMENT_MS);

    if (ms == 0 || !request_quota_is_maintenance(req))
        return ms;
    return ms + BASE_MS + PAGE_MS * (uint64_t)req->database->state.page_count;
}

uint64_t request_quota_timeout_ns(struct request_pending *req, uint64_t default_ns)
{
    const uint64_t max_ms = statement_ms_max(req);
    uint64_t ns = req->args.f.db_timeout_ns ? req->args.f.db_timeout_ns : default_ns;

    /* The database can only shorten the timeout. For both, 0 means no limit. */
    const uint64_t longest_ns = ns ? ns : INT64_MAX;
    req->quota.limits_time = max_ms != 0 && max_ms <= longest_ns / ENV_MS_NS;
    return req->quota.limits_time ? max_ms * ENV_MS_NS : ns;
}

uint64_t request_quota_deadline(struct request_pending *req, uint64_t default_ns)
{
    const uint64_t ns = request_quota_timeout_ns(req, default_ns);

    return ns ? env_now_ns(req->node->env) + ns : 0;
}

uint32_t request_quota_pages(const struct database *d)
{
    const uint64_t pages =
        (setting(d, WIRE_DATABASE_MAX_BYTES) + WIRE_PAGE_BYTES - 1) / WIRE_PAGE_BYTES;

    return pages < UINT32_MAX ? (uint32_t)pages : 0;
}

/* A database that is larger than its limit needs the space to delete rows, and to shrink. */
void request_quota_space_update(struct database *d)
{
    const uint64_t limit = request_quota_pages(d), pages = d->state.page_count;
    const uint64_t bytes =
        db_space_working_bytes((limit > pages ? limit : pages) * WIRE_PAGE_BYTES);

    atomic_store_explicit(&d->space.working_bytes, limit ? bytes : 0, memory_order_relaxed);
    atomic_store_explicit(&d->space.has_neighbors, node_is_shared(d->node), memory_order_relaxed);
}

bool request_quota_refuses_load(const struct request_pending *req)
{
    const uint64_t max = (uint64_t)request_quota_pages(req->database) * WIRE_PAGE_BYTES;
    struct wire_cmd c;

    if (max == 0 || request_command(req) <= WIRE_CMD_QUERY)
        return false;
    if (wire_cmd_open(req->args.f.payload, false, &c) != 0)
        return false;
    if (c.kind != WIRE_CMD_LOAD_CHUNK && c.kind != WIRE_CMD_LOAD_INSTALL)
        return false;
    if (c.load.was_stored) /* a restore or a fork */
        return false;
    return wire_load_file_bytes(&c.load) > max;
}
