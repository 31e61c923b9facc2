/* callbacks.c — runs the application's callbacks on one thread, from one bounded queue.
 *
 * An event that is still queued is updated in its place, so there is at most one for the leader and one
 * for each database. Only log lines are dropped. */
#include "embed_int.h"
#include <rq/util/crc.h>

#include <signal.h>
#include <stdio.h>

enum { LINES_MAX = 1024, BUCKETS = 1024 };

static_assert((int)ENV_LOG_DEBUG == RQLITE_NODE_LOG_DEBUG &&
                  (int)ENV_LOG_ERROR == RQLITE_NODE_LOG_ERROR,
              "levels are passed unchanged");

enum event_kind {
    /* These exist once, so they need no memory. */
    EVENT_LEADER,
    EVENT_STOPPED,
    EVENT_LINES_DROPPED,
    EVENT_ANY_CHANGED,
    /* These are allocated with their text. */
    EVENT_LINE,
    EVENT_CHANGED,
};
enum { FIXED_EVENTS = EVENT_LINE };

struct event_values {
    bool is_this_node; /* EVENT_LEADER */
    int level;         /* EVENT_LINE, EVENT_LINES_DROPPED */
    uint64_t index;    /* EVENT_CHANGED */
};

struct event {
    struct list link, bucket_link;
    enum event_kind kind;
    struct event_values values;
    char *text; /* the id of the leader, a reason, a line, or the name of a database */
};

struct callbacks {
    struct rqlite_node_callbacks of;
    pthread_t thread;
    pthread_mutex_t mutex; /* for the rest */
    pthread_cond_t queued;
    struct list queue;
    bool ending;
    unsigned line_count, database_count;
    uint64_t lines_dropped;
    struct event fixed[FIXED_EVENTS];
    struct err_text fixed_texts[FIXED_EVENTS];
    struct list buckets[BUCKETS]; /* EVENT_CHANGED, by name */
};

static thread_local bool is_callback_thread;
static atomic_bool muted;

bool embed_in_callback(void)
{
    return is_callback_thread;
}

void callbacks_mute_all(void)
{
    atomic_store(&muted, true);
}

/* ---- the thread ------------------------------------------------------------------------------ */

bool embed_thread_start(pthread_t *thread, void *(*run)(void *), void *arg)
{
    static const int faults[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, SIGSYS};
    sigset_t blocked, before;

    (void)sigfillset(&blocked);
    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++)
        (void)sigdelset(&blocked, faults[i]);
    (void)pthread_sigmask(SIG_BLOCK, &blocked, &before);
    const int rc = pthread_create(thread, NULL, run, arg);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc == 0;
}

static void call(const struct rqlite_node_callbacks *of, const struct event *e)
{
    switch (e->kind) {
    case EVENT_LEADER:
        of->leader(of->context, e->text, e->values.is_this_node);
        break;
    case EVENT_STOPPED:
        of->stopped(of->context, e->text);
        break;
    case EVENT_LINES_DROPPED:
    case EVENT_LINE:
        of->log(of->context, e->values.level, e->text);
        break;
    case EVENT_ANY_CHANGED:
    case EVENT_CHANGED:
        of->changed(of->context, e->text, e->values.index);
        break;
    }
}

/* Releases the mutex during the callback, when a fixed event may be queued again. */
static void deliver(struct callbacks *c, struct event *e)
{
    const bool is_fixed = (int)e->kind < FIXED_EVENTS;
    struct event copy = *e;
    struct err_text text;

    if (is_fixed) {
        text = c->fixed_texts[e->kind];
        copy.text = text.text;
    } else if (e->kind == EVENT_LINE) {
        ASSERT(c->line_count > 0);
        c->line_count--;
    } else {
        ASSERT(c->database_count > 0);
        c->database_count--;
        list_remove(&e->bucket_link);
    }
    if (e->kind == EVENT_LINES_DROPPED) {
        (void)snprintf(text.text, sizeof(text.text),
                       "%llu lines of the log were dropped: the callbacks are too slow",
                       (unsigned long long)c->lines_dropped);
        c->lines_dropped = 0;
    }
    pthread_mutex_unlock(&c->mutex);
    if (!atomic_load(&muted))
        call(&c->of, &copy);
    if (!is_fixed)
        mem_free(e);
    pthread_mutex_lock(&c->mutex);
}

static void *thread_main(void *arg)
{
    struct callbacks *c = arg;

    is_callback_thread = true;
    pthread_mutex_lock(&c->mutex);
    while (!c->ending || !list_empty(&c->queue)) {
        if (list_empty(&c->queue))
            pthread_cond_wait(&c->queued, &c->mutex);
        else
            deliver(c, LIST_ENTRY(list_pop_front(&c->queue), struct event, link));
    }
    pthread_mutex_unlock(&c->mutex);
    return NULL;
}

struct callbacks *callbacks_create(const struct rqlite_node_callbacks *of)
{
    struct callbacks *c = mem_alloc(sizeof(*c));

    if (!c)
        return NULL;
    *c = (struct callbacks){
        .of = *of, .mutex = PTHREAD_MUTEX_INITIALIZER, .queued = PTHREAD_COND_INITIALIZER};
    list_init(&c->queue);
    for (size_t i = 0; i < FIXED_EVENTS; i++)
        list_init(&c->fixed[i].link);
    for (size_t i = 0; i < BUCKETS; i++)
        list_init(&c->buckets[i]);
    if (embed_thread_start(&c->thread, thread_main, c))
        return c;
    mem_free(c);
    return NULL;
}

static void unlock_and_signal(struct callbacks *c)
{
    pthread_mutex_unlock(&c->mutex);
    pthread_cond_signal(&c->queued);
}

void callbacks_destroy(struct callbacks *c)
{
    if (!c)
        return;
    pthread_mutex_lock(&c->mutex);
    c->ending = true;
    unlock_and_signal(c);
    (void)pthread_join(c->thread, NULL);
    pthread_cond_destroy(&c->queued);
    pthread_mutex_destroy(&c->mutex);
    mem_free(c);
}

/* ---- the queue ------------------------------------------------------------------------------- */

static void fixed_event_enqueue(struct callbacks *c, enum event_kind kind, const char *text,
                                struct event_values values)
{
    struct event *e = &c->fixed[kind];

    ASSERT((int)kind < FIXED_EVENTS);
    e->kind = kind;
    e->values = values;
    (void)text_copy(c->fixed_texts[kind].text, ERR_TEXT_MAX, slice_str(text));
    if (list_empty(&e->link))
        list_push_back(&c->queue, &e->link);
}

/* Returns NULL if memory is short. */
static struct event *new_event_enqueue(struct callbacks *c, enum event_kind kind, const char *text,
                                       struct event_values values)
{
    const size_t size = strlen(text) + 1;
    struct event *e = mem_alloc(sizeof(*e) + size);

    if (!e)
        return NULL;
    *e = (struct event){.kind = kind, .values = values, .text = memcpy(e + 1, text, size)};
    list_push_back(&c->queue, &e->link);
    return e;
}

void callbacks_log(void *callbacks, enum env_log_level level, const char *line)
{
    struct callbacks *c = callbacks;

    if (!c || !c->of.log)
        return;
    pthread_mutex_lock(&c->mutex);
    if (c->line_count < LINES_MAX &&
        new_event_enqueue(c, EVENT_LINE, line, (struct event_values){.level = (int)level})) {
        c->line_count++;
    } else {
        c->lines_dropped++;
        fixed_event_enqueue(c, EVENT_LINES_DROPPED, "",
                            (struct event_values){.level = RQLITE_NODE_LOG_WARN});
    }
    unlock_and_signal(c);
}

void callbacks_leader(struct callbacks *c, const char *id, bool is_this_node)
{
    if (!c || !c->of.leader)
        return;
    pthread_mutex_lock(&c->mutex);
    fixed_event_enqueue(c, EVENT_LEADER, id, (struct event_values){.is_this_node = is_this_node});
    unlock_and_signal(c);
}

void callbacks_stopped(struct callbacks *c, const char *reason)
{
    if (!c || !c->of.stopped)
        return;
    pthread_mutex_lock(&c->mutex);
    fixed_event_enqueue(c, EVENT_STOPPED, reason, (struct event_values){0});
    unlock_and_signal(c);
}

bool callbacks_want_changes(const struct callbacks *c)
{
    return c && c->of.changed;
}

static void change_enqueue(struct callbacks *c, const char *database, uint64_t index)
{
    struct list *bucket = &c->buckets[crc32c(0, database, strlen(database)) % BUCKETS];
    struct event *e;

    for (struct list *l = bucket->next; l != bucket; l = l->next) {
        e = LIST_ENTRY(l, struct event, bucket_link);
        if (strcmp(e->text, database) == 0) {
            e->values.index = index;
            return;
        }
    }
    e = NULL;
    if (c->database_count <= LIMIT_DATABASES)
        e = new_event_enqueue(c, EVENT_CHANGED, database, (struct event_values){.index = index});
    if (e) {
        c->database_count++;
        list_push_back(bucket, &e->bucket_link);
    } else {
        fixed_event_enqueue(c, EVENT_ANY_CHANGED, "", (struct event_values){0});
    }
}

void callbacks_changed(struct callbacks *c, const char *database, uint64_t index)
{
    if (!callbacks_want_changes(c))
        return;
    pthread_mutex_lock(&c->mutex);
    change_enqueue(c, database, index);
    unlock_and_signal(c);
}
