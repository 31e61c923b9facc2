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
 * interrupted and repeated. See internals/runtime.md, "Long reads".
 *
 * Each database has its own queue, and the queues take turns. While other databases are in use, one
 * gets only its share of the places. A statement may not stop when it is interrupted, so a share
 * alone would not keep a place free. Therefore the first short read and the first long read of each
 * database can use LIMIT_FIRST_READS further places (internals/runtime.md, "Shares of processors").
 *
 * The places limit the use of processors. So while a short read waits for the disk, another one may
 * start. */
#include "read_module_int.h"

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

/* Returns how many further places the first read of a database may use. A database that has used
 * much processor time gets only a quarter of them. */
static uint32_t first_places(const struct database *d)
{
    if (!node_is_shared(d->node))
        return 0;
    return cpu_share_is_costly(d) ? LIMIT_FIRST_READS / 4 : LIMIT_FIRST_READS;
}

/* Returns true if the read may continue as a long one. */
static bool has_place(const struct request_pending *req)
{
    const struct node *n = req->node;
    const uint32_t own = req->database->read->long_count;
    uint32_t max = n->config.reader_long_jobs;

    if (is_bound(req) || own == 0) /* it may borrow the places for short reads, except the last */
        max += n->config.reader_jobs - 1;
    if (own == 0 && node_is_shared(n))
        max += LIMIT_FIRST_READS / 4;
    return request_quota_has_share(n, own, n->read->places.long_count, max);
}

static struct database *database_of_turn(struct list *link)
{
    return LIST_ENTRY(link, struct database_reads, turn_link)->database;
}

/* Returns true if a long read must give up its place for short reads: another read is queued for
 * the same database, or for a database that has no short read running. A bound read would fail, so
 * it stays if most of the long reads belong to other databases. */
static bool is_in_the_way(const struct request_pending *req)
{
    const struct read_long *r = &req->node->read->places;

    if (is_bound(req) && 2 * req->database->read->long_count < r->long_count)
        return false;
    for (struct list *l = r->turns.next; l != &r->turns; l = l->next) {
        const struct database *d = database_of_turn(l);
        if (!list_empty(&d->read->read_queue) &&
            (d == req->database || d->read->reads_running == 0))
            return true;
    }
    return false;
}

/* Returns true if more reads run than there are places. That happens when a read continues after a
 * wait for the disk, during which another read has taken its place. */
static bool is_crowded(const struct node *n)
{
    return n->read->reads_running + n->read->places.long_count > places(n);
}

/* Returns true if the read may be slow only because it shares the disk or the processors with many
 * others. */
static bool was_held_up(const struct request_pending *req, unsigned disk_waits)
{
    const struct node *n = req->node;
    const bool waits_for_disk = disk_waits % 2 == 1;
    const bool has_waited_for_disk = disk_waits != req->read.disk_waits_seen;
    const bool was_crowded = n->read->places.crowded_ns > req->read.job_submitted_ns;

    return waits_for_disk || has_waited_for_disk || is_crowded(n) || was_crowded;
}

/* A short read has used up its time. The table at the top of this file has the outcomes. */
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
        n->read->reads_running--;
        req->database->read->reads_running--;
        n->read->places.long_count++;
        req->database->read->long_count++;
    } else if (is_bound(req) && req->read.extensions < LIMIT_READS_AT_DISK &&
               was_held_up(req, disk_waits)) {
        req->read.extensions++;
        req->read.disk_waits_seen = disk_waits;
        req->read.job_submitted_ns = env_now_ns(n->env);
        list_push_back(&n->read->places.running, &req->link);
    } else if (is_bound(req)) {
        request_pending_fail(req, ERR_FULL, "too many long queries are running, try again later");
    } else {
        req->read.place = PLACE_YIELDING;
        atomic_store_explicit(&req->canceled, true, memory_order_relaxed);
    }
}

void read_long_check(struct node *n)
{
    struct read_long *r = &n->read->places;
    const uint64_t now_ns = env_now_ns(n->env);
    uint64_t next_ns = now_ns + short_ns(n);

    r->polls = false;
    /* Only the end of its job removes another read from the list. */
    for (struct list *l = r->running.next, *next; l != &r->running; l = next) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        next = l->next;
        if (req->read.job_submitted_ns + short_ns(n) > now_ns) {
            next_ns = req->read.job_submitted_ns + short_ns(n);
            break;
        }
        if (has_place(req) || is_in_the_way(req)) {
            list_remove(l);
            too_long(req);
        }
    }
    if (!list_empty(&r->running))
        env_timer_arm_at(&r->timer, next_ns);
}

void read_long_stop(struct node *n)
{
    EACH_REQUEST (n, req)
        if (req->read.place == PLACE_LONG && req->in_lane && req->client != CLIENT_GONE)
            request_pending_fail(req, ERR_CANCELED, stopping_text);
}

/* Returns for how many of `wanted` further places there are connections. One connection stays free for
 * a health check. */
static uint32_t further_places(const struct node *n, uint32_t wanted)
{
    const uint32_t used = places(n) + 1 + n->read->parts_count, all = n->config.reader_count;

    if (used >= all)
        return 0;
    return all - used < wanted ? all - used : wanted;
}

/* Returns the number of further places that reads at the disk can give. */
static uint32_t disk_places_max(const struct node *n)
{
    return n->config.db.on_disk || node_is_shared(n) ? further_places(n, LIMIT_READS_AT_DISK) : 0;
}

/* Returns how many short reads wait for the disk now; their disk_waits is odd. */
static uint32_t disk_places(const struct node *n)
{
    const struct list *running = &n->read->places.running;
    uint32_t count = 0, max = disk_places_max(n);

    for (struct list *l = running->next; l != running && count < max; l = l->next)
        count += atomic_load(&LIST_ENTRY(l, struct request_pending, link)->read.disk_waits) % 2;
    return count;
}

/* more: further places that the read may use, beyond the configured ones. */
static bool has_thread(const struct node *n, uint32_t more)
{
    return n->read->reads_running + n->read->places.long_count < places(n) + more;
}

static bool has_short_place(const struct node *n, uint32_t more)
{
    return n->read->reads_running < n->config.reader_jobs + more && has_thread(n, more);
}

/* Returns the oldest waiting long read of the database that has the fewest running, if it can start.
 * The list is short: each of its reads has computed for read_short_ms. */
static struct request_pending *waiting_next(struct node *n, uint32_t at_disk)
{
    struct list *waiting = &n->read->places.waiting;
    struct request_pending *next = NULL;

    for (struct list *l = waiting->next; l != waiting; l = l->next) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        if (!next || req->database->read->long_count < next->database->read->long_count)
            next = req;
        if (!node_is_shared(n))
            break;
    }
    if (!next || !has_place(next))
        return NULL;
    const uint32_t first = next->database->read->long_count == 0 ? first_places(next->database) : 0;
    return has_thread(n, further_places(n, at_disk + first)) ? next : NULL;
}

static struct request_pending *queue_first(struct database *d)
{
    struct list *queue = &d->read->read_queue;

    return list_empty(queue) ? NULL : LIST_ENTRY(queue->next, struct request_pending, link);
}

/* Returns true if a queued read finds a place. at_disk: the result of disk_places. A health check
 * has one place beyond all that other reads can occupy. */
static bool may_start(const struct request_pending *req, uint32_t at_disk)
{
    const struct node *n = req->node;
    const struct database *d = req->database;
    const uint32_t own = d->read->reads_running;

    if (req->args.health) {
        const uint32_t first = node_is_shared(n) ? LIMIT_FIRST_READS : 0;
        return has_short_place(n, further_places(n, disk_places_max(n) + first) + 1);
    }
    if (own == 0)
        return has_short_place(n, further_places(n, at_disk + first_places(d)));
    return has_short_place(n, at_disk) &&
           (!cpu_share_is_contended(d) || request_quota_has_share(n, own, n->read->reads_running,
                                                                  n->config.reader_jobs + at_disk));
}

/* Returns the next queued read that can start, and moves its database to the end of the turns. */
static struct request_pending *queued_next(struct node *n, uint32_t at_disk)
{
    struct list *turns = &n->read->places.turns;

    for (struct list *l = turns->next, *next; l != turns; l = next) {
        struct request_pending *req = queue_first(database_of_turn(l));
        next = l->next;
        if (!req) {
            list_remove(l);
        } else if (may_start(req, at_disk)) {
            list_remove(l);
            list_push_back(turns, l);
            return req;
        } else if (!has_short_place(n, at_disk + LIMIT_FIRST_READS)) {
            break;
        }
    }
    return NULL;
}

void read_long_enqueue(struct request_pending *req)
{
    struct database_reads *own = req->database->read;
    struct list *turns = &req->node->read->places.turns;

    if (req->args.health) {
        list_push_front(&own->read_queue, &req->link);
        list_remove(&own->turn_link);
        list_push_front(turns, &own->turn_link);
        return;
    }
    list_push_back(&own->read_queue, &req->link);
    if (list_empty(&own->turn_link))
        list_push_back(turns, &own->turn_link);
}

struct request_pending *read_long_start_next(struct node *n)
{
    struct read_long *r = &n->read->places;
    const uint32_t at_disk = disk_places(n);
    struct request_pending *req = waiting_next(n, at_disk);

    if (!req)
        req = queued_next(n, at_disk);
    if (req) {
        list_remove(&req->link);
        return req;
    }
    /* No event tells that a read has begun to wait for the disk. */
    if (!list_empty(&r->turns) && at_disk < disk_places_max(n) && !list_empty(&r->running) &&
        !r->polls) {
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
        n->read->places.long_count++;
        req->database->read->long_count++;
        return;
    }
    n->read->reads_running++;
    req->database->read->reads_running++;
    list_push_back(&n->read->places.running, &req->link);
    if (!env_timer_armed(&n->read->places.timer)) /* otherwise it is armed for an older read */
        env_timer_arm(&n->read->places.timer, short_ns(n));
}

void read_long_job_ended(struct request_pending *req)
{
    struct node *n = req->node;

    if (is_crowded(n) && atomic_load(&req->read.disk_waits) > 0)
        n->read->places.crowded_ns = env_now_ns(n->env);
    list_remove(&req->link);
    if (req->read.place == PLACE_LONG) {
        ASSERT(n->read->places.long_count > 0);
        n->read->places.long_count--;
        req->database->read->long_count--;
        req->read.place = PLACE_SHORT;
    } else {
        ASSERT(n->read->reads_running > 0);
        n->read->reads_running--;
        req->database->read->reads_running--;
    }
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
    list_push_back(&n->read->places.waiting, &req->link);
}

bool read_long_uses(const struct database *d)
{
    const struct node *n = d->node;

    if (n->read->parts_count + n->read->places.long_count == 0)
        return false;
    EACH_REQUEST (n, req)
        if (req->database == d && req->reader &&
            (req->read.keeps_connection || req->read.place == PLACE_LONG))
            return true;
    return false;
}

void read_long_close(struct node *n)
{
    env_timer_disarm(&n->read->places.timer);
}
