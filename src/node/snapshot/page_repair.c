/* page_repair.c — fetches a damaged page from the other members, while the node keeps serving
 * (internals/storage.md, "Repair"). The job that has found the damage waits for the page. If no member
 * has that version, the job fails as without this module, and repair.c takes over.
 *
 *   job:   FREE ─► CLAIMED ─► WANTED                      FOUND, MISSING ─► FREE
 *   LOOP:                     WANTED ─► ASKED ─► FILLING ─► FOUND, MISSING
 *
 * After its timeout the job also frees WANTED and ASKED. A job cannot wake the LOOP, so the LOOP
 * looks at least once per heartbeat. After a page has arrived
 * it polls for a while, because damage often covers several pages. */
#include "snapshot_module_int.h"

#include <rq/util/crc.h>
#include <rq/util/endian.h>

enum { FREE, CLAIMED, WANTED, ASKED, FILLING, FOUND, MISSING };
enum { ID_BYTES = 8, POLL_MS = 2, POLL_FOR_MS = 100, BUDGET_PERIOD_S = 60 };
enum { REQUEST_BYTES = 2 * ID_BYTES }; /* the id of the page, then that of its database */

static bool move(struct page_repair *r, int from, int to)
{
    return atomic_compare_exchange_strong(&r->state, &from, to);
}

/* Packs the id into one number, for the atomic wanted_id and for the request. */
static uint64_t id_of(struct db_page_id page)
{
    ASSERT(page.set < DB_SET_LOAD);
    return (uint64_t)page.crc << 32 | page.number << 1 | page.set;
}

static struct db_page_id page_of(uint64_t id)
{
    return (struct db_page_id){
        .set = id & 1, .number = (uint32_t)id >> 1, .crc = (uint32_t)(id >> 32)};
}

/* ---- the damaged node ------------------------------------------------------------------------ */

/* In a job: sleeps briefly. Returns false if the database stops, or after a heartbeat timeout in which
 * no page has arrived for any job. */
static bool waits_longer(struct database *d, uint64_t began_ns)
{
    const uint64_t found_ns = atomic_load(&d->snapshot->pages.found_ns);

    return env_job_sleep(d->env, POLL_MS * ENV_MS_NS, &d->snapshot->stored.stopping) &&
           env_now_ns(d->env) < (found_ns > began_ns ? found_ns : began_ns) +
                                    d->node->config.heartbeat_timeout_ms * ENV_MS_NS;
}

bool page_repair_fetch(void *database, struct db_page_id page, void *dst)
{
    struct database *d = database;
    struct page_repair *r = &d->snapshot->pages;
    const uint64_t began_ns = env_now_ns(d->env);
    int state;

    if (!atomic_load(&r->possible))
        return false;
    while (!move(r, FREE, CLAIMED))
        if (!waits_longer(d, began_ns))
            return false;
    /* Many jobs can wait for the same page. */
    const bool known =
        r->found_id == id_of(page) && crc32c(0, r->page, sizeof(r->page)) == page.crc;
    atomic_store(&r->wanted_id, id_of(page));
    atomic_store(&r->state, known ? FOUND : WANTED);
    while ((state = atomic_load(&r->state)) < FOUND)
        if (!waits_longer(d, began_ns) && (move(r, WANTED, FREE) || move(r, ASKED, FREE)))
            return false;
    if (state == FOUND)
        memcpy(dst, r->page, sizeof(r->page));
    atomic_store(&r->state, FREE);
    return state == FOUND;
}

/* For much damage, one transfer is faster than single pages. But it needs a sender that still
 * serves, so there is no limit while another member is damaged too. */
static bool budget_take(struct database *d)
{
    struct page_repair *r = &d->snapshot->pages;
    const uint64_t now_ns = env_now_ns(d->env);

    if (now_ns >= r->period_end_ns) {
        r->period_end_ns = now_ns + BUDGET_PERIOD_S * ENV_S_NS;
        r->period_count = 0;
    }
    return r->period_count++ < LIMIT_PAGE_REPAIRS ||
           (r->other_damaged_ns && now_ns < r->other_damaged_ns + BUDGET_PERIOD_S * ENV_S_NS);
}

void page_repair_check(struct database *d)
{
    struct page_repair *r = &d->snapshot->pages;
    uint8_t body[REQUEST_BYTES];

    const struct wire_conf *members = node_conf(d->node);
    const bool has_others = peer_conns_after(d->node, NULL) || (members && members->count > 1);
    atomic_store_explicit(&r->possible, has_others && !d->snapshot->repair.exclusive,
                          memory_order_relaxed);
    if (atomic_load(&r->state) != WANTED || !move(r, WANTED, ASKED))
        return;
    const struct wire_conf *conf = budget_take(d) ? node_conf(d->node) : NULL;
    r->asked_id = atomic_load(&r->wanted_id);
    r->unanswered = 0;
    r->stream = peer_next_stream(d->node->peers);
    put_u64(body + ID_BYTES, d->id);
    put_u64(body, r->asked_id);
    for (uint32_t i = 0; conf && i < conf->count; i++) {
        if (conf->members[i].id == d->node->id)
            continue;
        const peer_conn c = peer_conns_to(d->node, conf->members[i].id);
        if (c && peer_send(d->node->peers, c, WIRE_PAGE_REQ, r->stream,
                           slice_of(body, sizeof(body))) == 0)
            r->unanswered++;
    }
    if (r->unanswered == 0)
        (void)move(r, ASKED, MISSING);
}

static void polled(struct env_timer *timer)
{
    struct database *d = timer->ctx;

    page_repair_check(d);
    if (env_now_ns(d->env) < atomic_load(&d->snapshot->pages.found_ns) + POLL_FOR_MS * ENV_MS_NS)
        env_timer_arm(timer, POLL_MS * ENV_MS_NS);
}

void page_repair_init(struct database *d)
{
    env_timer_init(&d->snapshot->pages.poll, d->env, polled, d);
}

static bool is_member(const struct node *n, const struct peer_conns_entry *from)
{
    return node_member(n, from->id) && !peer_conns_is_another(n, from);
}

void page_repair_on_reply(struct database *d, const struct peer_conns_entry *from,
                          const struct wire_frame *f)
{
    struct page_repair *r = &d->snapshot->pages;

    if (f->stream != r->stream || r->unanswered == 0 || !is_member(d->node, from))
        return;
    const bool right = f->body.len == sizeof(r->page) &&
                       crc32c(0, f->body.data, f->body.len) == page_of(r->asked_id).crc;
    r->unanswered--;
    if (right && move(r, ASKED, FILLING)) {
        memcpy(r->page, f->body.data, sizeof(r->page));
        r->found_id = r->asked_id;
        d->node->counters.repaired_pages++;
        PROBE(PAGE_FETCHED, true);
        atomic_store(&r->found_ns, env_now_ns(d->env));
        atomic_store(&r->state, FOUND);
        if (d->phase == NODE_OPEN)
            env_timer_arm(&r->poll, POLL_MS * ENV_MS_NS);
    } else if (r->unanswered == 0) {
        (void)move(r, ASKED, MISSING);
    }
}

/* ---- the other members ----------------------------------------------------------------------- */

struct lookup {
    struct env_job job;
    struct database *database;
    peer_conn conn;
    uint32_t stream;
    struct db_page_id wanted;
    bool found;
    uint8_t page[WIRE_PAGE_BYTES];
};

static void lookup_run(struct env_job *job)
{
    struct lookup *l = LIST_ENTRY(job, struct lookup, job);

    l->found = db_page_find(l->database->db, l->wanted, l->page);
}

static void lookup_done(struct env_job *job)
{
    struct lookup *l = LIST_ENTRY(job, struct lookup, job);
    struct database *d = l->database;

    ASSERT(d->snapshot->pages.lookups > 0);
    if (d->phase == NODE_OPEN)
        (void)!peer_send(d->node->peers, l->conn, WIRE_PAGE_RES, l->stream,
                         slice_of(l->page, l->found ? sizeof(l->page) : 0));
    mem_free(l);
    d->snapshot->pages.lookups--;
    database_gate_leave(d, USER_READER);
    d->events->database_job_ended(d);
}

/* A node that awaits its own repair may have the only intact copy of another page. */
static bool has_pages(const struct database *d)
{
    return database_access_allows(d, USE_SNAPSHOT) ||
           (d->access == ACCESS_REPAIRING && d->snapshot->replace.step == REPLACE_IDLE && d->db);
}

uint64_t page_repair_database(const struct wire_frame *request)
{
    return request->body.len == REQUEST_BYTES ? get_u64(request->body.data + ID_BYTES) : 0;
}

void page_repair_on_request(struct node *n, struct database *d, const struct peer_conns_entry *from,
                            const struct wire_frame *f)
{
    const peer_conn c = from->conn;

    if (!is_member(n, from))
        return;
    const bool possible = d && f->body.len == REQUEST_BYTES &&
                          d->snapshot->pages.lookups < RAFT_NODES_MAX && has_pages(d);
    struct lookup *l = possible ? mem_alloc(sizeof(*l)) : NULL;
    if (d)
        d->snapshot->pages.other_damaged_ns = env_now_ns(d->env);
    if (!l) {
        (void)!peer_send(n->peers, c, WIRE_PAGE_RES, f->stream, slice_str(""));
        return;
    }
    ASSERT(d->db);
    *l = (struct lookup){.job = {.run = lookup_run, .done = lookup_done},
                         .database = d,
                         .conn = c,
                         .stream = f->stream,
                         .wanted = page_of(get_u64(f->body.data))};
    d->snapshot->pages.lookups++;
    database_gate_enter(d, USER_READER); /* the database stays open */
    env_job_submit(d->env, ENV_LANE_READ, &l->job);
}

uint32_t page_repair_job_count(const struct database *d)
{
    return d->snapshot->pages.lookups;
}
