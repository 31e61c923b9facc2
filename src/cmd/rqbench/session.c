/* session.c — prepares, runs and reports the measurements of one command. */
#include "session.h"

#include "report.h"

#include <rq/env_uv.h>
#include <rq/limits.h>
#include <rq/tls.h>

#include <rq/util/base64.h>
#include <rq/util/text.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { ADDRESS_MAX = 300, WORKLOAD_FILE_MAX = 1 << 20, SERVERS = 2 };

struct server {
    const char *address;
    char url[ADDRESS_MAX + 1000];
    struct http_client_target target;
    struct run_result result; /* sum of all rounds */
};
struct session {
    const struct bench_options *options;
    struct env *env;
    struct tls *tls; /* NULL: http */
    struct workload workload;
    char authorization[8192]; /* header line, or empty */
    char path[1000];
    struct server servers[SERVERS];
    uint32_t server_count;
};

/* ---- preparation ----------------------------------------------------------------------------- */

/* Builds the Authorization header (RFC 7617). */
static int authorization_build(struct session *s)
{
    struct buf encoded;
    if (!s->options->user)
        return 0;
    buf_init(&encoded, sizeof(s->authorization) / 2);
    int rc = base64_append(&encoded, slice_str(s->options->user));
    const struct slice text = buf_slice(&encoded);
    if (rc == 0)
        (void)snprintf(s->authorization, sizeof(s->authorization), "Authorization: Basic %.*s\r\n",
                       (int)text.len, (const char *)text.data);
    buf_fini(&encoded);
    return rc;
}

static int tls_start(struct session *s, struct err_text *why)
{
    const struct bench_options *o = s->options;
    const struct tls_config config = {.cert_path = o->cert,
                                      .key_path = o->key,
                                      .ca_path = o->ca,
                                      .no_verify = o->insecure,
                                      .http = true,
                                      .component = "rqbench"};

    return strcmp(o->transport, "https") == 0 ? tls_load(s->env, config, &s->tls, why) : 0;
}

static int workload_load(struct session *s, struct err_text *why)
{
    const struct bench_options *o = s->options;
    if (!o->workload)
        return workload_add(&s->workload, slice_str(s->path), slice_str(o->sql),
                            (uint32_t)o->batch);
    const char *named = workload_named(o->workload);
    if (named)
        return workload_parse(&s->workload, slice_str(named), why);
    struct buf text;
    buf_init(&text, WORKLOAD_FILE_MAX);
    int rc = env_file_load(s->env, o->workload, &text, why);
    if (rc == 0)
        rc = workload_parse(&s->workload, buf_slice(&text), why);
    buf_fini(&text);
    return rc;
}

/* -q has priority over -x, as in rqlite. */
static void path_build(struct session *s)
{
    const struct bench_options *o = s->options;
    const char *separator = strchr(o->path, '?') ? "&" : "?";

    if (o->queued)
        (void)snprintf(s->path, sizeof(s->path), "%s%squeue", o->path, separator);
    else if (o->transaction)
        (void)snprintf(s->path, sizeof(s->path), "%s%stransaction", o->path, separator);
    else
        (void)snprintf(s->path, sizeof(s->path), "%s", o->path);
}

static void server_add(struct session *s, const char *address)
{
    struct server *v = &s->servers[s->server_count++];
    v->address = address;
    (void)snprintf(v->url, sizeof(v->url), "%s://%s%s", s->options->transport, address,
                   s->options->workload ? "" : s->path);
    v->target = (struct http_client_target){
        .env = s->env,
        .net = s->tls ? tls_net(s->tls) : s->env,
        .address = address,
        .body_bytes_max = 1 << 30,
        .timeout_ns = (uint64_t)s->options->timeout_ns,
    };
}

/* ---- runs ------------------------------------------------------------------------------------ */

static void progressed(uint64_t requests, uint64_t last_ns)
{
    char text[32];
    text[http_duration_text((int64_t)last_ns, text)] = '\0';
    (void)printf("%llu requests completed in %s\n", (unsigned long long)requests, text);
}

/* Sends one request to each database; it is not measured. path "": it creates the database. Returns
 * false if one failed; result contains the reason. */
static bool send_once(const struct session *s, const struct server *v, const char *path,
                      struct slice sql, uint32_t batch, struct run_result *result)
{
    struct workload one;
    const struct run_config config = {
        .target = &v->target,
        .workload = &one,
        .host = v->address,
        .authorization = s->authorization,
        .database = s->options->database,
        .databases = (uint32_t)s->options->databases,
        .creates = path[0] == '\0',
        .connections = s->options->databases ? (uint32_t)s->options->connections : 1,
        .requests = s->options->databases ? (uint64_t)s->options->databases : 1,
        .status_only = batch == 0,
    };
    memset(result, 0, sizeof(*result));
    workload_init(&one, 0, 0);
    int rc = workload_add(&one, slice_str(path), sql, batch);
    if (rc == 0)
        run_execute(&config, result);
    workload_fini(&one);
    if (rc != 0)
        (void)snprintf(result->reasons[0].text, sizeof(result->reasons[0].text), "%s",
                       err_text_of(rc));
    return rc == 0 && result->failed == 0;
}

/* Executes the statement of -o, then those of the workload. */
static bool prepare(const struct session *s, const struct server *v)
{
    static const char endpoint[] = "/db/execute";
    const char *one_shot = s->options->one_shot;
    struct run_result r;
    bool good = !s->options->databases || send_once(s, v, "", slice_str(""), 0, &r);
    good = good && (!one_shot || send_once(s, v, endpoint, slice_str(one_shot), 1, &r));
    for (uint32_t i = 0; good && i < s->workload.setup_count; i++)
        good = send_once(s, v, endpoint, s->workload.setup[i], 1, &r);
    if (!good)
        (void)printf("failed to execute oneshot: %s\n", r.reasons[0].text);
    return good;
}

static bool is_queued(struct slice target)
{
    struct slice path, query;

    http_target_split(target, &path, &query);
    while (query.len > 0) {
        struct slice parameter = text_cut(&query, '&');
        if (slice_equal_str(text_cut(&parameter, '='), "queue"))
            return true;
    }
    return false;
}

static const struct workload_entry *queued_entry(const struct workload *w)
{
    for (const struct workload_entry *e = w->entries; e < w->entries + w->entry_count; e++)
        if (is_queued(e->path))
            return e;
    return NULL;
}

/* Waits until all queued writes have been executed. */
static bool queue_flush(const struct session *s, const struct server *v)
{
    struct run_result r;
    char path[sizeof(s->path) + 8], text[32];
    const struct workload_entry *e = queued_entry(&s->workload);
    if (!e)
        return true;
    (void)snprintf(path, sizeof(path), "%.*s&wait", (int)e->path.len, (const char *)e->path.data);
    if (!send_once(s, v, path, slice_str(""), 0, &r)) {
        (void)printf("failed to run test: Close() %s\n", r.reasons[0].text);
        return false;
    }
    text[http_duration_text((int64_t)r.latency.sum_ns, text)] = '\0';
    if (!s->options->json)
        (void)printf("Queued tester wait request took %s\n", text);
    return true;
}

/* Returns the duration for computing rates. With one connection it is the sum of the request times,
 * without the time between them, as in rqlite. */
static uint64_t total_ns(const struct bench_options *o, const struct run_result *r)
{
    return o->connections == 1 && o->rate == 0 ? r->latency.sum_ns : r->elapsed_ns;
}

static bool measure(struct session *s, struct server *v)
{
    const struct bench_options *o = s->options;
    const struct run_config config = {
        .target = &v->target,
        .workload = &s->workload,
        .host = v->address,
        .authorization = s->authorization,
        .database = o->database,
        .databases = (uint32_t)o->databases,
        .connections = (uint32_t)o->connections,
        .requests = o->duration_ns > 0 ? 0 : (uint64_t)o->requests,
        .duration_ns = (uint64_t)o->duration_ns,
        .warm_up_ns = (uint64_t)o->warm_up_ns,
        .rate = (uint64_t)o->rate,
        .pause_ns = (uint64_t)o->pause_ns,
        .retries = (uint64_t)o->retries,
        .keep_going = o->keep_going,
        .status_only = o->queued,
        .progress = (uint64_t)o->progress,
        .progressed = progressed,
        .second = o->detailed && isatty(STDERR_FILENO) ? report_second : NULL,
    };
    uint64_t failed_before = v->result.failed;
    if (config.requests > 0 || config.duration_ns > 0)
        run_execute(&config, &v->result);
    if (config.second)
        (void)fputs("\r\x1b[K", stderr);
    if (v->result.failed == failed_before || o->keep_going)
        return queue_flush(s, v);
    (void)printf("failed to run test: %s\n", v->result.reasons[0].text);
    return false;
}

/* ---- one server, or two alternately ---------------------------------------------------------- */

/* Returns the requests per second since r had `count` requests and a total_ns of `ns`. */
static double rate_since(const struct bench_options *o, const struct run_result *r, uint64_t count,
                         uint64_t ns)
{
    return (double)(r->latency.count - count) * 1e9 / (double)(total_ns(o, r) - ns);
}

/* The order alternates from round to round, so that a machine that slows down affects both
 * servers. */
static bool compare(struct session *s, struct report_pair *rounds)
{
    const struct bench_options *o = s->options;
    bool good = true;
    for (int64_t i = 0; good && i < o->rounds; i++) {
        double rate[SERVERS] = {0};
        for (uint32_t n = 0; good && n < SERVERS; n++) {
            uint32_t at = (uint32_t)(i + n) % SERVERS;
            struct server *v = &s->servers[at];
            uint64_t count = v->result.latency.count, ns = total_ns(o, &v->result);
            good = measure(s, v);
            rate[at] = rate_since(o, &v->result, count, ns);
        }
        rounds[i] = (struct report_pair){rate[0], rate[1]};
        if (good && !o->json)
            (void)printf("Round %lld: %.0f and %.0f requests/s, ratio %.3f\n", (long long)i + 1,
                         rate[0], rate[1], rate[1] / rate[0]);
    }
    return good;
}

static bool run_all(struct session *s)
{
    const struct bench_options *o = s->options;
    struct report reports[SERVERS];
    struct report_pair *rounds =
        mem_must_zalloc(mem_array_bytes((size_t)o->rounds, sizeof(*rounds)));
    bool good = true;
    for (uint32_t i = 0; good && i < s->server_count; i++)
        good = prepare(s, &s->servers[i]);
    if (good && o->queued && !o->json)
        (void)printf("using queued write tester\n");
    for (uint32_t i = 0; good && !o->json && i < s->server_count; i++)
        (void)printf("Test target: %s\n", s->servers[i].url);
    good = good && (s->server_count == SERVERS ? compare(s, rounds) : measure(s, &s->servers[0]));
    for (uint32_t i = 0; i < s->server_count; i++) {
        const struct server *v = &s->servers[i];
        reports[i] = (struct report){v->url, &v->result, total_ns(o, &v->result)};
    }
    if (good && o->json) {
        report_json(&reports[0], s->server_count == SERVERS ? &reports[1] : NULL, rounds,
                    (uint32_t)o->rounds);
    } else if (good) {
        if (s->server_count == SERVERS)
            report_comparison(s->servers[0].address, s->servers[1].address, rounds,
                              (uint32_t)o->rounds);
        for (uint32_t i = 0; i < s->server_count; i++)
            report_text(&reports[i], o->detailed);
    }
    for (uint32_t i = 0; i < s->server_count; i++)
        good = good && s->servers[i].result.failed == 0;
    mem_free(rounds);
    return good;
}

/* ---- start and stop -------------------------------------------------------------------------- */

static void tls_stopped(void *ctx)
{
    env_uv_stop(ctx);
}

int session_run(const struct bench_options *o)
{
    const struct env_uv_config config = {.read_threads = 1};
    struct err_text why = {"out of memory"};
    struct session *s = mem_must_zalloc(sizeof(*s));
    s->options = o;
    int rc = env_uv_create(&config, &s->env, &why);
    if (rc != 0) {
        (void)fprintf(stderr, "%s\n", why.text);
        mem_free(s);
        return 1;
    }
    workload_init(&s->workload, env_random_u64(s->env), env_wall_ns(s->env) / 1000);
    path_build(s);
    rc = authorization_build(s);
    rc = rc != 0 ? rc : tls_start(s, &why);
    rc = rc != 0 ? rc : workload_load(s, &why);
    bool good = false;
    if (rc == 0) {
        server_add(s, o->address);
        if (o->against)
            server_add(s, o->against);
        good = run_all(s);
    } else {
        (void)fprintf(stderr, "%s\n", why.text);
    }
    if (s->tls) {
        tls_stop(s->tls, tls_stopped, s->env);
        env_uv_run(s->env);
        tls_destroy(s->tls);
    }
    workload_fini(&s->workload);
    env_uv_destroy(s->env);
    mem_free(s);
    return good ? 0 : 1;
}
