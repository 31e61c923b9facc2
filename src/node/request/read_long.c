/* read_long.c — executes long reads separately, so that short reads do not wait for them.
 *
 * Every read starts as a short one. A read that still runs after config.read_short_ms is long:
 *
 *   a place for long reads is free  it continues as a long read
 *   no other read waits             it continues until one waits
 *   no place, nothing was sent yet  it is interrupted, and starts again when a place is free
 *   no place, parts were sent       it uses a place for short reads, but not the last; or it fails
 *
 * Places: config.reader_jobs for short reads, config.reader_long_jobs for long ones, and one for
 * health checks. SQLite cannot suspend a statement while it computes, so the statement is
 * interrupted and repeated. See docs/decisions/0012-long-reads.md.
 *
 * One of several databases gets only its share of the places. Its first long read may also use one
 * for short reads, and passes the waiting reads of databases that have their share.
 *
 * The places limit the use of processors. So while a short read waits for the disk, another one may
 * start. */
#include "node_int.h"

enum { DISK_POLL_MS = 1 };
static const char stopping_text[] = "the node is stopping";

static uint64_t short_ns(const struct node *n)
{
    return n->config.read_short_ms * ENV_MS_NS;
}

static uint32_t places(const struct node *n)
{
    return n->config.reader_jobs + n->config.reader_long_jobs;
}

/* Returns true if the read cannot start again on another connection. */
static bool is_bound(const struct request_pending *req)
{
    return req->parts_end_ns != 0 || req->args.f.step != WIRE_STEP_NONE;
}

/* Returns true if the read may continue as a long one. */
static bool has_place(const struct request_pending *req)
{
    const struct node *n = req->node;
    const uint32_t own = req->database->request.long_count;
    const uint32_t borrowed = is_bound(req) || own == 0 ? n->config.reader_jobs - 1 : 0;

    return request_quota_has_share(n, own, n->request.reading.long_count,
                                   n->config.reader_long_jobs + borrowed);
}

/* Reads that have lent their places continue beside those that took them. */
static bool is_crowded(const struct node *n)
{
    return n->request.reads_running + n->request.reading.long_count > places(n);
}

static void too_long(struct request_pending *req)
{
    struct node *n = req->node;
    const unsigned disk_waits = atomic_load(&req->read.disk_waits);

    ASSERT(req->in_lane && req->read.place == PLACE_SHORT);
    if (req->client == CLIENT_GONE)
        return; /* it is being interrupted */
    if (n->phase != NODE_OPEN) {
        request_pending_fail(req, ERR_CANCELED, stopping_text);
    } else if (has_place(req)) {
        req->read.place = PLACE_LONG;
        n->request.reads_running--;
        n->request.reading.long_count++;
        req->database->request.long_count++;
    } else if (is_bound(req) && req->read.extensions < LIMIT_READS_AT_DISK &&
               (disk_waits % 2 || disk_waits != req->read.disk_waits_seen || is_crowded(n) ||
                n->request.reading.crowded_ns > req->read.job_submitted_ns)) {
        /* It may be slow only because it shares the disk or the processors with so many others. */
        req->read.extensions++;
        req->read.disk_waits_seen = disk_waits;
        req->read.job_submitted_ns = env_now_ns(n->env);
        list_push_back(&n->request.reading.running, &req->link);
    } else if (is_bound(req)) {
        request_pending_fail(req, ERR_FULL, "too many long queries are running, try again later");
    } else {
        req->read.place = PLACE_YIELDING;
        atomic_store_explicit(&req->canceled, true, memory_order_relaxed);
    }
}

void read_long_check(struct node *n)
{
    uint64_t now_ns = env_now_ns(n->env);

    n->request.reading.polls = false;
    while (!list_empty(&n->request.reading.running)) {
        struct request_pending *req =
            LIST_ENTRY(n->request.reading.running.next, struct request_pending, link);
        uint64_t end_ns = req->read.job_submitted_ns + short_ns(n);
        if (end_ns <= now_ns && !has_place(req) && list_empty(&n->request.read_queue))
            end_ns = now_ns + short_ns(n);
        if (end_ns > now_ns) {
            env_timer_arm(&n->request.reading.timer, end_ns - now_ns);
            break;
        }
        list_remove(&req->link);
        too_long(req);
    }
}

void read_long_stop(struct node *n)
{
    for (uint32_t i = 0; i < n->request.table.cap; i++) {
        struct request_pending *req = n->request.table.slots[i];
        if (req && req->state != REQUEST_FREE && req->read.place == PLACE_LONG && req->in_lane &&
            req->client != CLIENT_GONE)
            request_pending_fail(req, ERR_CANCELED, stopping_text);
    }
}

/* Returns the number of further places that reads at the disk can give. One connection stays free
 * for a health check. */
static uint32_t disk_places_max(const struct node *n)
{
    const uint32_t used = places(n) + 1 + n->request.parts_count, all = n->config.reader_count;

    if (!n->config.db.on_disk || used >= all)
        return 0;
    return all - used < LIMIT_READS_AT_DISK ? all - used : LIMIT_READS_AT_DISK;
}

static uint32_t disk_places(const struct node *n)
{
    const struct list *running = &n->request.reading.running;
    uint32_t count = 0, max = disk_places_max(n);

    for (struct list *l = running->next; l != running && count < max; l = l->next)
        count += atomic_load(&LIST_ENTRY(l, struct request_pending, link)->read.disk_waits) % 2;
    return count;
}

/* The list is short: each of its reads has computed for read_short_ms. */
static struct request_pending *waiting_next(struct node *n)
{
    struct list *waiting = &n->request.reading.waiting;

    for (struct list *l = waiting->next; n->catalog.count > 0 && l != waiting; l = l->next)
        if (has_place(LIST_ENTRY(l, struct request_pending, link)))
            return LIST_ENTRY(l, struct request_pending, link);
    return list_empty(waiting) ? NULL : LIST_ENTRY(waiting->next, struct request_pending, link);
}

struct request_pending *read_long_start_next(struct node *n)
{
    struct read_long *r = &n->request.reading;
    uint32_t at_work = n->request.reads_running + r->long_count, more = disk_places(n);

    struct request_pending *req = waiting_next(n);
    if (req && has_place(req) && at_work < places(n) + more) {
        list_remove(&req->link);
        return req;
    }
    if (list_empty(&n->request.read_queue))
        return NULL;
    req = LIST_ENTRY(n->request.read_queue.next, struct request_pending, link);
    if (req->args.health) /* one additional place */
        more = disk_places_max(n) + 1;
    if (n->request.reads_running < n->config.reader_jobs + more && at_work < places(n) + more) {
        list_remove(&req->link);
        return req;
    }
    /* No event tells that a read has begun to wait for the disk. */
    if (more < disk_places_max(n) && !list_empty(&r->running) && !r->polls) {
        r->polls = true;
        env_timer_arm(&r->timer, DISK_POLL_MS * ENV_MS_NS);
    }
    return NULL;
}

void read_long_job_started(struct request_pending *req)
{
    struct node *n = req->node;

    ASSERT(req->reader && !req->in_lane);
    req->read.job_submitted_ns = env_now_ns(n->env);
    if (req->read.place == PLACE_LONG) {
        n->request.reading.long_count++;
        req->database->request.long_count++;
        return;
    }
    n->request.reads_running++;
    list_push_back(&n->request.reading.running, &req->link);
    if (!env_timer_armed(&n->request.reading.timer)) /* otherwise it is armed for an older read */
        env_timer_arm(&n->request.reading.timer, short_ns(n));
}

void read_long_job_ended(struct request_pending *req)
{
    struct node *n = req->node;

    ASSERT(req->read.place == PLACE_LONG ? n->request.reading.long_count > 0
                                         : n->request.reads_running > 0);
    if (is_crowded(n) && atomic_load(&req->read.disk_waits) > 0)
        n->request.reading.crowded_ns = env_now_ns(n->env);
    list_remove(&req->link);
    req->database->request.long_count -= req->read.place == PLACE_LONG;
    if (req->read.place == PLACE_LONG)
        n->request.reading.long_count--;
    else
        n->request.reads_running--;
    if (req->read.place == PLACE_LONG)
        req->read.place = PLACE_SHORT;
}

bool read_long_yielded(struct request_pending *req)
{
    bool again = req->read.place == PLACE_YIELDING && req->client != CLIENT_GONE && !req->cancel_rc;

    req->read.place = PLACE_SHORT;
    if (!again)
        return false;
    atomic_store_explicit(&req->canceled, false, memory_order_relaxed);
    return req->rc == ERR_CANCELED; /* otherwise the query ended before it was interrupted */
}

void read_long_wait(struct request_pending *req)
{
    struct node *n = req->node;

    ASSERT(!req->reader && !req->in_lane);
    if (n->phase != NODE_OPEN) {
        request_pending_fail(req, ERR_CANCELED, stopping_text);
        return;
    }
    req->read.place = PLACE_LONG;
    req->read.queued_ns = env_now_ns(n->env);
    request_pending_set_timeout(req, req->read.queued_ns + req->args.f.timeout_ms * ENV_MS_NS);
    list_push_back(&n->request.reading.waiting, &req->link);
}
