/* auth_queue.c — queue of password checks with bcrypt. Used by api for requests of clients, and by
 * node for requests that other nodes forward.
 *
 *   auth_queue_ask ─► auth_decide: YES, NO ─► immediate reply
 *                   └► HASH ─► a check with the same id exists? add the request to it
 *                                └► else a new check ─► READ job
 *                                     ├► correct: reply to all its requests
 *                                     └► wrong: they move to `delayed` until due_ns
 *
 * The delay is a leaky bucket: each wrong password moves wrong_until_ns by DELAY_FACTOR times
 * the duration of its check. Clients that wait for a reply before they send the next guess
 * therefore leave most of the time to other clients. */
#include <rq/auth_queue.h>
#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/mem.h>
#include <rq/wire/privileges.h>

enum {
    DELAY_FACTOR = 4,
    /* Every OLDEST_EVERY-th check is the oldest one, the others are the newest. 1 / DELAY_FACTOR
     * must be less than the share of the latter. */
    OLDEST_EVERY = 3,
};

struct auth_queue_check {
    struct list link;  /* element of checks, in order of arrival; the first one may be running */
    struct list waits; /* auth_queue_request */
    struct auth_queue *auth_queue;
    uint8_t id[AUTH_KEY_BYTES]; /* same as hash.id */
    struct env_job job;
    /* While the job runs, hash, rc and took_ns belong to it, the other fields to the loop. */
    struct auth_hash hash;
    int rc;
    uint64_t took_ns;
    uint32_t source;
};

struct auth_queue {
    struct env *env;
    struct auth *auth;
    struct auth_jwt *jwt; /* NULL: signed tokens are not accepted */
    struct list checks;
    uint32_t check_count;
    bool running;
    uint32_t begun_count; /* number of started checks */
    struct list delayed;  /* decided auth_queue_request, ordered by due_ns */
    struct env_timer delay_timer;
    uint64_t wrong_until_ns; /* the reply to the next wrong password is not sent before this time */
    struct env_turn stop_turn;
    void (*stopped)(void *ctx);
    void *stopped_ctx;
};

static void stop_run(struct env_turn *t)
{
    struct auth_queue *queue = t->ctx;
    ASSERT(!queue->running);
    ASSERT(queue->check_count == 0);
    queue->stopped(queue->stopped_ctx);
}

/* ---- delayed replies ------------------------------------------------------------------------- */

static void wait_delay(struct auth_queue *queue, struct auth_queue_request *w,
                       enum auth_queue_result answer, uint64_t due_ns)
{
    struct list *after = queue->delayed.prev;
    ASSERT(w->waiting);
    ASSERT(answer != AUTH_QUEUE_YES);
    ASSERT(due_ns > 0); /* 0 means undecided */
    w->answer = answer;
    w->due_ns = due_ns;
    while (after != &queue->delayed &&
           LIST_ENTRY(after, struct auth_queue_request, link)->due_ns > due_ns)
        after = after->prev;
    list_push_back(after->next, &w->link); /* after `after` */
}

static void delay_timer_set(struct auth_queue *queue)
{
    uint64_t now = env_now_ns(queue->env);
    if (list_empty(&queue->delayed))
        return;
    uint64_t due_ns = LIST_ENTRY(queue->delayed.next, struct auth_queue_request, link)->due_ns;
    env_timer_arm(&queue->delay_timer, due_ns > now ? due_ns - now : 0);
}

/* done() may add requests to `delayed` and remove them from `due`. */
static void delay_over(struct env_timer *t)
{
    struct auth_queue *queue = t->ctx;
    uint64_t now = env_now_ns(queue->env);
    struct list due;
    list_init(&due);
    while (!list_empty(&queue->delayed) &&
           LIST_ENTRY(queue->delayed.next, struct auth_queue_request, link)->due_ns <= now)
        list_push_back(&due, list_pop_front(&queue->delayed));
    for (struct list *l; (l = list_pop_front(&due));) {
        struct auth_queue_request *w = LIST_ENTRY(l, struct auth_queue_request, link);
        ASSERT(w->waiting);
        w->waiting = false;
        w->done(w, w->answer);
    }
    delay_timer_set(queue);
}

static void key_draw(struct env *e, uint8_t key[AUTH_KEY_BYTES])
{
    for (size_t at = 0; at < AUTH_KEY_BYTES; at += sizeof(uint64_t)) {
        uint64_t word = env_random_u64(e);
        memcpy(key + at, &word, sizeof(word));
    }
}

int auth_queue_jwt_keys_set(struct auth_queue *queue, struct slice text, struct err_text *why)
{
    uint8_t key[AUTH_KEY_BYTES];
    struct auth_jwt *jwt;
    key_draw(queue->env, key);
    int rc = auth_jwt_create(text, key, &jwt, why);
    if (rc != 0)
        return rc;
    auth_jwt_destroy(queue->jwt);
    queue->jwt = jwt;
    return 0;
}

/* Each file gets another key. So no result of a check for the previous file is ever used for it. */
int auth_queue_replace(struct auth_queue *queue, struct slice json, struct err_text *why)
{
    uint8_t key[AUTH_KEY_BYTES];
    struct auth *auth;
    key_draw(queue->env, key);
    int rc = auth_create(json, key, &auth, why);
    if (rc != 0)
        return rc;
    auth_destroy(queue->auth);
    queue->auth = auth;
    return 0;
}

int auth_queue_create(struct env *e, struct slice json, struct auth_queue **out,
                      struct err_text *why)
{
    struct auth_queue *queue = mem_zalloc(sizeof(*queue));
    if (!queue)
        return err_set(why, ERR_NOMEM, "out of memory");
    queue->env = e;
    int rc = auth_queue_replace(queue, json, why);
    if (rc != 0) {
        mem_free(queue);
        return rc;
    }
    list_init(&queue->checks);
    list_init(&queue->delayed);
    env_timer_init(&queue->delay_timer, e, delay_over, queue);
    env_turn_init(&queue->stop_turn, e, stop_run, queue);
    *out = queue;
    return 0;
}

/* ---- the running check ----------------------------------------------------------------------- */

static void check_run(struct env_job *job)
{
    struct auth_queue_check *c = LIST_ENTRY(job, struct auth_queue_check, job);
    uint64_t began_ns = env_now_ns(c->auth_queue->env);
    c->rc = auth_hash_run(&c->hash);
    c->took_ns = env_now_ns(c->auth_queue->env) - began_ns;
}

static void check_free(struct auth_queue_check *c)
{
    ASSERT(list_empty(&c->waits));
    ASSERT(c->auth_queue->check_count > 0);
    list_remove(&c->link);
    c->auth_queue->check_count--;
    mem_wipe(&c->hash, sizeof(c->hash));
    mem_free(c);
}

static void auth_queue_next(struct auth_queue *queue);

/* Returns the time for the reply to this wrong password. */
static uint64_t wrong_due(struct auth_queue *queue, uint64_t took_ns)
{
    uint64_t now = env_now_ns(queue->env), latest = now + LIMIT_AUTH_QUEUE_DELAY_MS * ENV_MS_NS;
    uint64_t due = queue->wrong_until_ns > now ? queue->wrong_until_ns : now;
    queue->wrong_until_ns =
        due + DELAY_FACTOR * took_ns < latest ? due + DELAY_FACTOR * took_ns : latest;
    return due;
}

static void check_done(struct env_job *job)
{
    struct auth_queue_check *c = LIST_ENTRY(job, struct auth_queue_check, job);
    struct auth_queue *queue = c->auth_queue;
    bool failed = c->rc != 0, matched = c->rc == 0 && c->hash.matched;
    uint64_t due_ns = !failed && !matched ? wrong_due(queue, c->took_ns) : 0;
    bool later = due_ns > env_now_ns(queue->env);
    struct list waits;
    ASSERT(queue->running);
    if (!failed)
        auth_hash_keep(queue->auth, &c->hash);
    list_init(&waits);
    for (struct list *l; (l = list_pop_front(&c->waits));) {
        struct auth_queue_request *w = LIST_ENTRY(l, struct auth_queue_request, link);
        if (later && !w->half_closed)
            wait_delay(queue, w, AUTH_QUEUE_NO, due_ns);
        else
            list_push_back(&waits, l);
    }
    queue->running = false;
    check_free(c);
    delay_timer_set(queue);
    auth_queue_next(queue);
    for (struct list *l; (l = list_pop_front(&waits));) {
        struct auth_queue_request *w = LIST_ENTRY(l, struct auth_queue_request, link);
        ASSERT(w->waiting);
        w->waiting = false;
        if (failed)
            w->done(w, AUTH_QUEUE_FULL);
        else
            w->done(w, matched && w->granted ? AUTH_QUEUE_YES : AUTH_QUEUE_NO);
    }
}

/* Returns true if a request is from a client that has not closed its side of the connection. */
static bool check_is_urgent(const struct auth_queue_check *c)
{
    for (const struct list *l = c->waits.next; l != &c->waits; l = l->next)
        if (!LIST_ENTRY(l, struct auth_queue_request, link)->half_closed)
            return true;
    return false;
}

/* Returns the number of urgent checks with the same source. */
static uint32_t source_count(const struct auth_queue *queue, uint32_t source)
{
    uint32_t count = 0;
    for (const struct list *l = queue->checks.next; l != &queue->checks; l = l->next) {
        const struct auth_queue_check *c = LIST_ENTRY(l, struct auth_queue_check, link);
        count += c->source == source && check_is_urgent(c);
    }
    return count;
}

/* Returns the priority of a check; lower ones run first: urgent checks, then those of the source
 * with the fewest. */
static uint32_t check_rank(const struct auth_queue *queue, const struct auth_queue_check *c)
{
    return check_is_urgent(c) ? source_count(queue, c->source) : UINT32_MAX;
}

/* Returns the oldest or newest check with the lowest or highest rank, except the running one. NULL:
 * none. */
static struct auth_queue_check *check_pick(const struct auth_queue *queue, bool lowest, bool oldest)
{
    struct auth_queue_check *best = NULL;
    uint32_t best_rank = 0;
    for (struct list *l = queue->checks.next; l != &queue->checks; l = l->next) {
        struct auth_queue_check *c = LIST_ENTRY(l, struct auth_queue_check, link);
        if (c->job.submitted)
            continue;
        uint32_t rank = check_rank(queue, c);
        bool better = lowest ? rank < best_rank : rank > best_rank;
        bool wins_tie = rank == best_rank && !oldest; /* the list begins with the oldest */
        if (!best || better || wins_tie) {
            best = c;
            best_rank = rank;
        }
    }
    return best;
}

/* Starts the next check. Checks without requests are removed. */
static void auth_queue_next(struct auth_queue *queue)
{
    struct auth_queue_check *c;
    ASSERT(list_empty(&queue->checks) == (queue->check_count == 0));
    while (!queue->running) {
        bool oldest = queue->begun_count % OLDEST_EVERY == OLDEST_EVERY - 1;
        c = check_pick(queue, true, oldest);
        if (!c)
            break;
        if (list_empty(&c->waits)) {
            check_free(c);
            continue;
        }
        queue->begun_count++;
        queue->running = true;
        c->job.run = check_run;
        c->job.done = check_done;
        /* All threads of READ may wait for a disk. */
        env_job_submit(queue->env, ENV_LANE_DATABASES, &c->job);
    }
    if (queue->stopped && !queue->running)
        env_turn_schedule(&queue->stop_turn);
}

/* ---- requests -------------------------------------------------------------------------------- */

static struct auth_queue_check *check_find(struct auth_queue *queue, const struct auth_hash *hash)
{
    for (struct list *l = queue->checks.next; l != &queue->checks; l = l->next) {
        struct auth_queue_check *c = LIST_ENTRY(l, struct auth_queue_check, link);
        if (memcmp(c->id, hash->id, sizeof(c->id)) == 0)
            return c;
    }
    return NULL;
}

/* Reply to one pending check with AUTH_QUEUE_FULL, in a later turn. */
static void check_evict(struct auth_queue *queue)
{
    struct auth_queue_check *c = check_pick(queue, false, true);
    if (!c)
        return;
    for (struct list *l; (l = list_pop_front(&c->waits));)
        wait_delay(queue, LIST_ENTRY(l, struct auth_queue_request, link), AUTH_QUEUE_FULL, 1);
    check_free(c);
    delay_timer_set(queue);
}

static struct auth_queue_check *check_new(struct auth_queue *queue, const struct auth_hash *hash,
                                          uint32_t source)
{
    if (queue->stopped)
        return NULL;
    struct auth_queue_check *c = mem_zalloc(sizeof(*c));
    if (!c)
        return NULL;
    if (queue->check_count >= LIMIT_AUTH_QUEUE_CHECKS)
        check_evict(queue);
    c->auth_queue = queue;
    c->source = source;
    c->hash = *hash;
    memcpy(c->id, hash->id, sizeof(c->id));
    list_init(&c->waits);
    list_push_back(&queue->checks, &c->link);
    queue->check_count++;
    ASSERT(queue->check_count <= LIMIT_AUTH_QUEUE_CHECKS);
    return c;
}

uint32_t auth_queue_source(const char *peer)
{
    const char *end = strrchr(peer, ':'); /* start of the port */
    bool is_ipv6 = peer[0] == '[';
    uint32_t colons = 0;

    /* Of an IPv6 address, only the first 64 bits count, or what precedes "::". */
    for (const char *at = peer; is_ipv6 && at < end; at++) {
        if (*at != ':')
            continue;
        colons++;
        if (colons == 4 || at[1] == ':')
            end = at;
    }
    return crc32c(0, peer, end ? (size_t)(end - peer) : strlen(peer));
}

static bool token_allows(struct auth_queue *queue, const struct auth_request *q,
                         enum auth_jwt_fault *fault)
{
    if (!queue->jwt || !slice_equal_str(q->user, AUTH_TOKEN_USER))
        return false;
    const int64_t now_s = env_wall_ns(queue->env) / (int64_t)ENV_S_NS;
    return (q->perms & ~auth_jwt_perms(queue->jwt, q, now_s, NULL, fault)) == 0;
}

/* Like auth_decide, also for signed tokens. */
static enum auth_decision decide(struct auth_queue *queue, const struct auth_request *q,
                                 struct auth_hash *hash, enum auth_jwt_fault *fault)
{
    const enum auth_decision verdict = auth_decide(queue->auth, q, hash);

    *fault = AUTH_JWT_OTHER;
    return verdict == AUTH_DECISION_NO && token_allows(queue, q, fault) ? AUTH_DECISION_YES
                                                                        : verdict;
}

/* Returns what a client that is limited to some tables needs in place of q. */
static struct auth_request request_for_tables(const struct auth_request *q)
{
    struct auth_request limited = *q;

    ASSERT((q->perms & ~(uint32_t)(AUTH_QUERY | AUTH_EXECUTE)) == 0);
    limited.perms = q->perms & AUTH_EXECUTE ? AUTH_TABLE_WRITES : AUTH_TABLES;
    return limited;
}

bool auth_queue_allows_now(struct auth_queue *queue, const struct auth_request *q)
{
    struct auth_hash hash;
    enum auth_jwt_fault fault;

    if (!queue)
        return true;
    const enum auth_decision verdict = decide(queue, q, &hash, &fault);
    mem_wipe(&hash, sizeof(hash));
    return verdict == AUTH_DECISION_YES;
}

enum auth_queue_result auth_queue_ask(struct auth_queue *queue, const struct auth_request *q,
                                      struct auth_queue_request *w)
{
    struct auth_hash hash;
    ASSERT(!w->waiting);
    ASSERT(w->done != NULL);
    w->is_limited = false;
    if (!queue)
        return AUTH_QUEUE_YES;
    struct auth_request asked = *q;
    enum auth_decision verdict = decide(queue, &asked, &hash, &w->fault);
    const bool lacks_perms = verdict == AUTH_DECISION_NO ||
                             (verdict == AUTH_DECISION_HASH && !auth_grants(queue->auth, &asked));
    if (lacks_perms && q->or_tables) {
        w->is_limited = true;
        asked = request_for_tables(q);
        verdict = decide(queue, &asked, &hash, &w->fault);
    }
    if (verdict != AUTH_DECISION_HASH)
        return verdict == AUTH_DECISION_YES ? AUTH_QUEUE_YES : AUTH_QUEUE_NO;
    struct auth_queue_check *c = check_find(queue, &hash);
    if (!c)
        c = check_new(queue, &hash, w->source);
    mem_wipe(&hash, sizeof(hash));
    if (!c)
        return AUTH_QUEUE_FULL;
    w->granted = auth_grants(queue->auth, &asked);
    w->waiting = true;
    w->half_closed = false;
    w->due_ns = 0;
    list_push_back(&c->waits, &w->link);
    auth_queue_next(queue);
    return AUTH_QUEUE_LATER;
}

bool auth_queue_lets_anyone_write(const struct auth_queue *queue)
{
    return !queue || auth_lets_anyone_write(queue->auth);
}

struct slice auth_queue_default_database(const struct auth_queue *queue,
                                         const struct auth_request *q)
{
    return queue ? auth_default_database(queue->auth, q) : slice_str("");
}

int auth_queue_patterns(struct auth_queue *queue, const struct auth_request *q, struct buf *out)
{
    enum auth_jwt_fault fault;

    ASSERT(q->perms == AUTH_LIST);
    if (!queue)
        return buf_append(out, "*", sizeof("*"));
    auth_patterns(queue->auth, q, out);
    if (queue->jwt && slice_equal_str(q->user, AUTH_TOKEN_USER))
        (void)auth_jwt_perms(queue->jwt, q, env_wall_ns(queue->env) / (int64_t)ENV_S_NS, out,
                             &fault);
    return out->failed;
}

int auth_queue_privileges(struct auth_queue *queue, const struct auth_request *q, struct buf *out)
{
    struct auth_request asked = *q;
    enum auth_jwt_fault fault;

    asked.perms = AUTH_TABLES;
    wire_privileges_begin(out);
    auth_privileges(queue->auth, &asked, out);
    if (queue->jwt && slice_equal_str(q->user, AUTH_TOKEN_USER))
        (void)auth_jwt_perms(queue->jwt, &asked, env_wall_ns(queue->env) / (int64_t)ENV_S_NS, out,
                             &fault);
    return out->failed;
}

void auth_queue_half_closed(struct auth_queue *queue, struct auth_queue_request *w)
{
    if (!w->waiting || w->half_closed)
        return;
    w->half_closed = true;
    if (w->due_ns == 0)
        return; /* not decided yet */
    list_remove(&w->link);
    wait_delay(queue, w, w->answer, 1);
    delay_timer_set(queue);
}

void auth_queue_cancel(struct auth_queue_request *w)
{
    if (!w->waiting)
        return;
    ASSERT(!list_empty(&w->link));
    w->waiting = false;
    list_remove(&w->link);
}

/* ---- shutdown -------------------------------------------------------------------------------- */

void auth_queue_stop(struct auth_queue *queue, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(!queue->stopped);
    ASSERT(stopped != NULL);
    queue->stopped = stopped;
    queue->stopped_ctx = ctx;
    auth_queue_next(queue);
}

void auth_queue_destroy(struct auth_queue *queue)
{
    if (!queue)
        return;
    ASSERT(!queue->running);
    ASSERT(list_empty(&queue->checks));
    ASSERT(list_empty(&queue->delayed));
    env_timer_disarm(&queue->delay_timer);
    env_turn_cancel(&queue->stop_turn);
    auth_destroy(queue->auth);
    auth_jwt_destroy(queue->jwt);
    mem_free(queue);
}
