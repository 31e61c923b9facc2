/* sim_change_client.c — follows GET /db/changes, in seeds that capture changes. It keeps the last
 * index that it has, and often continues there at another voter.
 *
 * It reads the response line by line: a chunk never ends within a line of JSON, and no other line
 * begins with a brace. */
#include "sim_changes.h"
#include "sim_operator.h"
#include <rq/util/assert.h>
#include <stdlib.h>

#define ULL unsigned long long

struct sim_change_client {
    struct sim *sim;
    struct env *env;
    struct prng rng;
    struct env_timer next;
    uint64_t after;       /* it has all changes up to this index */
    uint64_t complete_to; /* a response with nofollow has promised all changes up to this index */
    char cluster[17];     /* "": not known */
    uint32_t lacking;     /* bit i: voter i does not have the changes that follow `after` */
    uint64_t available;   /* the lowest index after which one of them has changes */

    /* Of the current request. */
    struct sim_server *server;
    struct env_stream *stream; /* NULL: none */
    struct buf input;
    int status;
    uint64_t due;    /* with nofollow: applied index of the server; else 0 */
    bool has_length; /* the response is not chunked */
    bool whole;      /* it is complete */
};

static void request_end(struct sim_change_client *c)
{
    if (c->stream)
        env_stream_close(c->stream);
    c->stream = NULL;
    env_timer_arm(&c->next, prng_range(&c->rng, 1, 300) * ENV_MS_NS);
}

/* When no voter has the next changes, a consumer would copy the tables and continue later. */
static void gone(struct sim_change_client *c, uint64_t available)
{
    struct sim *s = c->sim;

    c->available = c->lacking && c->available < available ? c->available : available;
    c->lacking |= 1U << c->server->at;
    c->due = 0;
    for (uint32_t i = 0; i < s->plan.voter_count; i++)
        if (!(c->lacking >> i & 1) && !(s->servers[i].stays_down && s->servers[i].damaged))
            return;
    sim_changes_gap(s, &s->changes->streamed, c->after, s->plan.services.short_history);
    c->after = c->available;
    c->lacking = 0;
}

static void group_take(struct sim_change_client *c, const char *text)
{
    struct sim *s = c->sim;
    cJSON *group = json_tree_parse(slice_str(text));
    const cJSON *index = cJSON_GetObjectItem(group, "index");
    const cJSON *available = cJSON_GetObjectItem(group, "available_after");
    bool has_events = cJSON_GetArraySize(cJSON_GetObjectItem(group, "events")) > 0;
    const uint64_t known_to = c->after > c->complete_to ? c->after : c->complete_to;
    const uint64_t lowest = has_events ? known_to + 1 : c->after;

    sim_evaluated(s, SIM_S8);
    if (cJSON_IsNumber(available)) {
        gone(c, (uint64_t)available->valuedouble);
    } else if (s->disturbed && strstr(text, "this node may lack the newest changes")) {
        /* The stream ends, and the next one continues after the same index. */
    } else if (!cJSON_IsNumber(index) || (uint64_t)index->valuedouble < lowest) {
        sim_violate(s, SIM_S8, "the stream of %s must continue at index %llu, but has: %.200s",
                    c->server->name, (ULL)lowest, text);
    } else {
        c->lacking = (uint64_t)index->valuedouble > c->after ? 0 : c->lacking;
        c->after = (uint64_t)index->valuedouble;
        sim_changes_take(s, &s->changes->streamed, group);
    }
    cJSON_Delete(group);
}

static void line_take(struct sim_change_client *c, const char *line)
{
    const bool lacks_memory = c->status == 503 && strstr(line, "not enough memory") &&
                              sim_was_injected(c->sim, SIM_FAMILY_NO_MEMORY);

    if (sim_skipped(c->sim, SIM_SKIP_ERROR_MEMORY, lacks_memory))
        return;
    if (c->status == 0)
        c->status = (int)strtol(line + strlen("HTTP/1.1"), NULL, 10);
    else if (line[0] == '{' || strncmp(line, "data: {", 7) == 0)
        group_take(c, strchr(line, '{'));
    else if (strcmp(line, "0\r") == 0)
        c->whole = true;
    else if (strncmp(line, "Content-Length: ", 16) == 0)
        c->has_length = true;
    else
        (void)sscanf(line, "X-Rqlite-Cluster: %16s", c->cluster);
}

static void on_data(void *ctx, struct slice bytes)
{
    struct sim_change_client *c = ctx;
    int rc = buf_append_slice(&c->input, bytes);

    ASSERT(rc == 0);
    for (char *line, *end;
         buf_len(&c->input) > 0 &&
         (end = memchr(line = (char *)c->input.data + c->input.start, '\n', buf_len(&c->input)));) {
        *end = '\0';
        line_take(c, line);
        buf_consume(&c->input, (size_t)(end + 1 - line));
    }
}

static void on_ended(void *ctx, int rc)
{
    struct sim_change_client *c = ctx;
    struct sim *s = c->sim;

    c->whole |= c->has_length && rc == ERR_EOF && !s->disturbed; /* else it may be a crash */
    if (c->status == 200 && c->whole && c->due > c->complete_to)
        c->complete_to = c->due;
    if (c->status == 409 && s->plan.storage_case == SIM_STORAGE_CASE_FORCED)
        c->cluster[0] = '\0'; /* the recovery has lost no entry */
    else if (c->status && c->status != 200 && c->status != 410 && c->status != 503)
        sim_violate(s, SIM_S8, "%s answers a request for changes with status %d", c->server->name,
                    c->status);
    request_end(c);
}

static void on_opened(void *ctx, int rc)
{
    struct sim_change_client *c = ctx;
    const struct sim_server *v = c->server;
    bool follows = prng_chance_ppm(&c->rng, 700000), resumes = prng_chance_ppm(&c->rng, 300000);
    char request[400];

    c->due = follows || !v->open ? 0 : sim_applied_index(v);
    int len =
        snprintf(request, sizeof(request),
                 "GET /db/changes?%s%s%s%s%s%s%llu%s\r\nHost: sim\r\nConnection: close\r\n%s\r\n",
                 c->sim->plan.seed % 2 ? "tables=x,LEDGER&" : "", follows ? "" : "nofollow&",
                 c->cluster[0] ? "cluster=" : "", c->cluster, c->cluster[0] ? "&" : "",
                 resumes ? "fmt=sse HTTP/1.1\r\nLast-Event-ID: " : "after=", (ULL)c->after,
                 resumes ? "" : " HTTP/1.1", c->sim->plan.services.auth ? SIM_AUTHORIZATION : "");
    const struct slice bytes = slice_of(request, (size_t)len);
    if (rc || env_stream_write(c->stream, &bytes, 1, sizeof(request)))
        request_end(c);
    else
        env_stream_read_start(c->stream);
}

static void ignore(void *ctx)
{
    (void)ctx;
}

static void on_next(struct env_timer *t)
{
    static const struct env_stream_events events = {on_opened, on_data, on_ended, ignore, ignore};
    struct sim_change_client *c = t->ctx;
    struct sim *s = c->sim;

    if (c->stream) {
        request_end(c);
        return;
    }
    c->server = &s->servers[prng_below(&c->rng, s->plan.voter_count)];
    c->status = 0;
    c->whole = c->has_length = false;
    buf_truncate(&c->input, 0);
    int rc = env_stream_connect(c->env, c->server->api_addr, &events, c, &c->stream);
    ASSERT(rc == 0);
    env_timer_arm(t, PICK(&c->rng, 100, 500, 2000) * ENV_MS_NS);
}

static void boot(struct env *e, void *ctx)
{
    struct sim_change_client *c = ctx;

    c->env = e;
    buf_init(&c->input, SIZE_MAX); /* in the pool of the host, which frees it */
    env_timer_init(&c->next, e, on_next, c);
    env_timer_arm(&c->next, 0);
}

void sim_change_client_create(struct sim *s)
{
    if (!s->plan.captures || !s->plan.services.streams)
        return;
    struct sim_change_client *c = s->change_client = calloc(1, sizeof(*c));
    ASSERT(c);
    c->sim = s;
    world_stream_init(s->world, &c->rng, "changes", 0);
    host_start(world_host_add(s->world, "changes", NULL), boot, c);
}
