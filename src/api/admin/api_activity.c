/* api_activity.c — GET /activity: the load of the last hour, the latest events and the running jobs
 * of each member (docs/reference/monitoring.md, "Activity"). A node keeps its own history in memory,
 * in two rings of a fixed size, and asks the others when a client wants it. LOOP. */
#include "api_gather.h"

#include <rq/health.h>
#include <rq/json/fields.h>
#include <rq/node/health.h>
#include <rq/util/text.h>
#include <stdio.h>

enum {
    SAMPLE_MS = 5000,
    SAMPLES_MAX = 3600 * 1000 / SAMPLE_MS,
    EVENTS_MAX = 100,
    NAME_BYTES = 64, /* a longer name of a node is cut */
    TEXT_BYTES = 160,
    CAUSE_BYTES = 200,
    /* The conditions, the members, the leader and the cluster version. */
    FACTS_MAX = HEALTH_FINDINGS_MAX + RAFT_NODES_MAX + 2,
    BODY_BYTES_MAX = 1024 * 1024,
};

enum series {
    SERIES_DURATION,
    SERIES_WRITES,
    SERIES_READS,
    SERIES_FAILED,
    SERIES_WRITE_P99,
    SERIES_READ_P99,
    SERIES_CPU,
    SERIES_MEMORY,
    SERIES_LOG,
    SERIES_COUNT
};
static const char *const series_names[SERIES_COUNT] = {[SERIES_DURATION] = "duration_ms",
                                                       [SERIES_WRITES] = "writes",
                                                       [SERIES_READS] = "reads",
                                                       [SERIES_FAILED] = "failed",
                                                       [SERIES_WRITE_P99] = "write_p99_us",
                                                       [SERIES_READ_P99] = "read_p99_us",
                                                       [SERIES_CPU] = "cpu_ms",
                                                       [SERIES_MEMORY] = "memory_bytes",
                                                       [SERIES_LOG] = "log_bytes"};

struct sample {
    uint64_t end_ns;
    uint64_t values[SERIES_COUNT];
};

/* Counters since the start. A sample has the differences of two readings. */
struct reading {
    uint64_t at_ns, cpu_ns, failed, sql_failures;
    struct histogram write, read;
};

/* Something that holds for a while. Its beginning and its end are events. */
struct fact {
    enum { FACT_LEADER, FACT_VERSION, FACT_MEMBER, FACT_CONDITION } kind;
    uint64_t number; /* the term; the version; 0; the enum health_kind */
    char node[NAME_BYTES];
    const char *cause; /* of a condition, or ""; valid only in the check that has found the fact */
};
struct facts {
    uint32_t count;
    struct fact items[FACTS_MAX];
};

struct event {
    uint64_t at_ns;
    const char *kind, *severity; /* static */
    char text[TEXT_BYTES], cause[CAUSE_BYTES];
};

struct api_activity {
    struct reading last;
    struct facts facts; /* of the last check */
    /* The numbers of all that were ever added. Number n is at index n modulo the size of its ring. */
    uint64_t sample_count, event_count;
    struct sample samples[SAMPLES_MAX];
    struct event events[EVENTS_MAX];
};

/* ---- samples --------------------------------------------------------------------------------- */

/* Returns the time within which 99 % of the requests between the two readings have ended; 0 if there
 * were none. */
static uint64_t p99_us(const struct histogram *before, const struct histogram *now)
{
    const uint64_t count = now->count - before->count;
    uint64_t missing = count - count / 100;
    uint32_t i = 0;

    if (count == 0)
        return 0;
    /* The last bucket has no bound, so the search ends before it. */
    for (; i < HISTOGRAM_BUCKETS - 2 && now->buckets[i] - before->buckets[i] < missing; i++)
        missing -= now->buckets[i] - before->buckets[i];
    return histogram_bound(i) / 1000;
}

static void reading_take(const struct api *a, struct reading *out)
{
    struct node_counters counters = {.failed.count = 0};

    if (a->node)
        node_counters_get(a->node, &counters);
    *out = (struct reading){.at_ns = env_now_ns(a->env),
                            .cpu_ns = a->facts.process.cpu_ns ? a->facts.process.cpu_ns() : 0,
                            .failed = counters.failed.count,
                            .sql_failures = a->latency.sql_failures,
                            .write = a->latency.write,
                            .read = a->latency.read};
}

static void sample_add(const struct api *a, const struct node_status *status)
{
    struct api_activity *t = a->recent.activity;
    const struct reading *before = &t->last;
    uint64_t resident = 0, mapped = 0;
    struct reading now;

    reading_take(a, &now);
    if (a->facts.process.memory)
        a->facts.process.memory(&resident, &mapped);
    /* The counters of the node begin again when the process reopens it. */
    const uint64_t failed = now.failed >= before->failed ? now.failed - before->failed : now.failed;
    t->samples[t->sample_count++ % SAMPLES_MAX] = (struct sample){
        .end_ns = now.at_ns,
        .values = {[SERIES_DURATION] = (now.at_ns - before->at_ns) / ENV_MS_NS,
                   [SERIES_WRITES] = now.write.count - before->write.count,
                   [SERIES_READS] = now.read.count - before->read.count,
                   [SERIES_FAILED] = failed + now.sql_failures - before->sql_failures,
                   [SERIES_WRITE_P99] = p99_us(&before->write, &now.write),
                   [SERIES_READ_P99] = p99_us(&before->read, &now.read),
                   [SERIES_CPU] = (now.cpu_ns - before->cpu_ns) / ENV_MS_NS,
                   [SERIES_MEMORY] = resident,
                   [SERIES_LOG] = status->log.disk_bytes}};
    t->last = now;
}

/* ---- events ---------------------------------------------------------------------------------- */

/* Returns the event, which has no cause yet. It replaces the oldest one if the ring is full. */
PRINTF_LIKE(3, 4)
static struct event *event_add(const struct api *a, const char *kind, const char *format, ...)
{
    struct event *e = &a->recent.activity->events[a->recent.activity->event_count++ % EVENTS_MAX];
    va_list args;

    *e = (struct event){.at_ns = env_now_ns(a->env), .kind = kind, .severity = "info"};
    va_start(args, format);
    (void)vsnprintf(e->text, sizeof(e->text), format, args);
    va_end(args);
    return e;
}

static void fact_add(struct facts *facts, struct fact fact, const char *node)
{
    ASSERT(facts->count < FACTS_MAX);
    (void)text_copy(fact.node, sizeof(fact.node), slice_str(node));
    facts->items[facts->count++] = fact;
}

static void facts_collect(const struct api *a, const struct node_status *s, struct facts *out)
{
    struct health_list own;

    out->count = 0;
    if (s->leader_name[0] != '\0') /* a joining node learns the name after the id */
        fact_add(out, (struct fact){.kind = FACT_LEADER, .number = s->term}, s->leader_name);
    fact_add(out, (struct fact){.kind = FACT_VERSION, .number = s->versions.current}, "");
    for (uint32_t i = 0; i < s->member_count; i++)
        fact_add(out, (struct fact){.kind = FACT_MEMBER}, s->members[i].name);
    node_health(a->node, true, &own);
    for (const struct health_condition *c = own.items; c < own.items + own.count; c++) {
        /* Tenants can read the events. */
        const char *cause = health_rule(c->kind)->may_name_database ? "" : c->cause;
        fact_add(out, (struct fact){.kind = FACT_CONDITION, .number = c->kind, .cause = cause},
                 c->node);
    }
}

static bool facts_have(const struct facts *facts, const struct fact *wanted)
{
    for (const struct fact *f = facts->items; f < facts->items + facts->count; f++)
        if (f->kind == wanted->kind && f->number == wanted->number &&
            strcmp(f->node, wanted->node) == 0)
            return true;
    return false;
}

static void condition_event_add(const struct api *a, const struct fact *f, bool has_begun)
{
    const enum health_kind kind = (enum health_kind)f->number;
    struct event *e =
        event_add(a, "condition", "The condition %s%s%s has %s", health_rule(kind)->name,
                  f->node[0] ? " of node " : "", f->node, has_begun ? "begun" : "ended");

    if (!has_begun)
        return;
    e->severity = health_severity(kind);
    (void)text_copy(e->cause, sizeof(e->cause), slice_str(f->cause));
}

/* was_member: the last check knew a cluster. Otherwise its members and its version are no news. */
static void beginning_add(const struct api *a, const struct fact *f, bool was_member)
{
    if (f->kind == FACT_CONDITION)
        condition_event_add(a, f, true);
    else if (f->kind == FACT_LEADER)
        event_add(a, "leader", "Node %s is the leader of term %llu", f->node,
                  (unsigned long long)f->number);
    else if (f->kind == FACT_MEMBER && was_member)
        event_add(a, "member", "Node %s has joined", f->node);
    else if (f->kind == FACT_VERSION && was_member)
        event_add(a, "version", "The cluster version is now %llu", (unsigned long long)f->number);
}

static void events_add(const struct api *a, const struct node_status *status)
{
    struct facts *before = &a->recent.activity->facts, now;
    bool was_member = false;

    facts_collect(a, status, &now);
    for (const struct fact *f = before->items; f < before->items + before->count; f++) {
        was_member = was_member || f->kind == FACT_MEMBER;
        if (f->kind == FACT_MEMBER && !facts_have(&now, f))
            event_add(a, "member", "Node %s was removed", f->node);
        if (f->kind == FACT_CONDITION && !facts_have(&now, f))
            condition_event_add(a, f, false);
    }
    for (const struct fact *f = now.items; f < now.items + now.count; f++)
        if (!facts_have(before, f))
            beginning_add(a, f, was_member);
    *before = now;
}

void api_activity_record(struct api *a)
{
    struct node_status status;

    if (!a || !api_node_status(a, &status))
        return;
    if (a->recent.activity->event_count == 0)
        event_add(a, "start", "Node %.*s has started with release %s", NAME_BYTES - 1, status.name,
                  text_or(a->facts.release, "unknown"));
    events_add(a, &status);
    api_samples_record(a, &status);
    if (env_now_ns(a->env) - a->recent.activity->last.at_ns >= SAMPLE_MS * ENV_MS_NS)
        sample_add(a, &status);
}

int api_activity_create(struct api *a)
{
    a->recent.activity = mem_zalloc(sizeof(*a->recent.activity));
    if (!a->recent.activity)
        return ERR_NOMEM;
    reading_take(a, &a->recent.activity->last);
    return 0;
}

/* ---- the response ---------------------------------------------------------------------------- */

/* Returns the number of the oldest entry of a ring. */
static uint64_t oldest_of(uint64_t count, uint64_t size)
{
    return count > size ? count - size : 0;
}

/* Times are ages, so that the clocks of the nodes and of the client need not agree. */
static void samples_put(struct json_writer *w, const struct api_activity *t, uint64_t now_ns)
{
    const uint64_t oldest = oldest_of(t->sample_count, SAMPLES_MAX);

    json_key_str(w, "samples");
    json_object_begin(w);
    json_key_str(w, "age_ms");
    json_array_begin(w);
    for (uint64_t n = oldest; n < t->sample_count; n++)
        json_u64(w, (now_ns - t->samples[n % SAMPLES_MAX].end_ns) / ENV_MS_NS);
    json_array_end(w);
    for (enum series series = 0; series < SERIES_COUNT; series++) {
        json_key_str(w, series_names[series]);
        json_array_begin(w);
        for (uint64_t n = oldest; n < t->sample_count; n++)
            json_u64(w, t->samples[n % SAMPLES_MAX].values[series]);
        json_array_end(w);
    }
    json_object_end(w);
}

static void events_put(struct json_writer *w, const struct api_activity *t, uint64_t now_ns)
{
    json_key_str(w, "events");
    json_array_begin(w);
    for (uint64_t n = oldest_of(t->event_count, EVENTS_MAX); n < t->event_count; n++) {
        const struct event *e = &t->events[n % EVENTS_MAX];
        json_object_begin(w);
        json_put_u64(w, "age_ms", (now_ns - e->at_ns) / ENV_MS_NS);
        json_put_text(w, "kind", e->kind);
        json_put_text(w, "severity", e->severity);
        json_put_text(w, "text", e->text);
        json_put_text(w, "cause", e->cause);
        json_object_end(w);
    }
    json_array_end(w);
}

static void jobs_put(struct json_writer *w, const struct api *a, const struct node_status *s)
{
    struct api_transfers transfers = {.uploading = false};

    if (a->facts.transfers)
        a->facts.transfers(a->facts.transfers_ctx, &transfers);
    const struct {
        const char *name;
        bool runs;
    } jobs[] = {
        {"snapshot",
         s->snapshot_step && !text_is_one_of(slice_str(s->snapshot_step), "idle postponed")},
        {"snapshot_send", s->transfers.sending > 0},
        {"snapshot_receive", s->transfers.receiving},
        {"repair", s->repair.state == NODE_DAMAGED},
        {"restore", s->awaits_restore},
        {"backup", transfers.uploading},
        {"backup_verification", transfers.verification.running},
    };

    json_key_str(w, "jobs");
    json_array_begin(w);
    for (size_t i = 0; i < sizeof(jobs) / sizeof(jobs[0]); i++)
        if (jobs[i].runs)
            json_string_str(w, jobs[i].name);
    json_array_end(w);
}

void api_activity(struct api_request *r)
{
    const struct api *a = r->conn->api;
    const uint64_t now_ns = env_now_ns(a->env);
    struct node_status status;
    struct json_writer w;
    struct buf own;

    if (!api_node_status(a, &status)) {
        api_refuse(r, ERR_NOT_READY, NULL);
        return;
    }
    buf_init(&own, BODY_BYTES_MAX);
    json_writer_init(&w, &own, false, 0);
    json_object_begin(&w);
    samples_put(&w, a->recent.activity, now_ns);
    events_put(&w, a->recent.activity, now_ns);
    jobs_put(&w, a, &status);
    json_object_end(&w);
    if (api_params_has(&r->params, API_FLAG_LOCAL))
        api_reply_buf(r, API_TYPE_JSON, &own);
    else
        api_gather_documents(r, "/activity?local", &own);
    buf_fini(&own);
}
