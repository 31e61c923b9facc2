/* host_report.c — tells the leader about this host once a second
 * (internals/programs.md, "Reports of hosts"). The requests block, so they have their own thread. A
 * report that fails is not repeated, because the next one replaces it. */
#include "supervisor_int.h"

#include <rq/json/fields.h>

enum { REPORT_BYTES_MAX = 8 * 1024, FAREWELL_MS = 1500, RETRY_MS = 250 };

static void report_write(struct buf *out, const struct wire_host *h,
                         const struct wire_host_work *work)
{
    struct json_writer w;
    char id[24];

    (void)snprintf(id, sizeof(id), "%llx", (unsigned long long)h->id);
    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "id", id);
    json_put_text(&w, "host", h->name);
    json_put_text(&w, "state", h->state);
    json_put_text(&w, "program", h->program);
    json_put_text(&w, "lease", h->lease);
    json_put_text(&w, "directory", h->directory);
    json_put_u64(&w, "lag_ms", h->lag_ms);
    json_put_u64(&w, "commits", h->commits);
    json_put_u64(&w, "refused", h->refused);
    json_put_u64(&w, "conflicts", h->conflicts);
    json_put_text(&w, "database", h->database);
    json_put_text(&w, "refusal", h->refusal);
    json_key_str(&w, "working");
    json_array_begin(&w);
    for (uint32_t i = 0; i < work->count; i++)
        json_string_str(&w, work->databases[i]);
    json_array_end(&w);
    json_object_end(&w);
}

/* Returns true if the leader has taken it. */
static bool report_send(struct host_report *r, const char *state, bool (*continues)(void *r))
{
    struct wire_host host = r->constant;
    struct wire_host_work work = {.count = 0};
    struct buf json;

    (void)text_copy(host.state, sizeof(host.state), slice_str(state));
    if (r->config->report)
        r->config->report(r->config->ctx, &host, &work);
    buf_init(&json, REPORT_BYTES_MAX);
    report_write(&json, &host, &work);
    const bool is_taken =
        !json.failed && client_http_report(r->client, buf_slice(&json), continues, r);
    buf_fini(&json);
    return is_taken;
}

static bool runs(void *report)
{
    return ((const struct host_report *)report)->stop_ns == 0;
}

static bool has_time_for_farewell(void *report)
{
    const struct host_report *r = report;

    return client_http_now_ns() < r->stop_ns + FAREWELL_MS * ENV_MS_NS;
}

/* Tries each node once. */
static void farewell_send(struct host_report *r)
{
    const uint32_t first_node = client_http_node(r->client);

    while (!report_send(r, WIRE_HOST_STOPPED, has_time_for_farewell))
        if (client_http_node(r->client) == first_node || !has_time_for_farewell(r))
            return;
}

static void *thread_run(void *argument)
{
    struct host_report *r = argument;
    struct pollfd stop = {.fd = r->stop_fd, .events = POLLIN};
    unsigned failures = 0;

    while (runs(r)) {
        failures = report_send(r, r->state, runs) ? 0 : failures + 1;
        /* The first failures are probably those of one node, and the host must not become silent. */
        const bool hurries = failures > 0 && failures * RETRY_MS <= WIRE_HOST_SILENCE_MS;
        (void)poll(&stop, 1, hurries ? RETRY_MS : WIRE_HOST_REPORT_MS);
    }
    if (r->is_planned_stop)
        farewell_send(r);
    return NULL;
}

int host_report_start(struct host_report *r, const struct supervisor_config *config,
                      struct err_text *why)
{
    ASSERT(r->constant.id != 0);
    ASSERT(r->state);
    r->config = config;
    const int rc = client_http_create(config->remote, &r->client, why);
    if (rc)
        return rc;
    r->stop_fd = eventfd(0, EFD_CLOEXEC);
    if (r->stop_fd >= 0 && pthread_create(&r->thread, NULL, thread_run, r) == 0)
        return 0;
    if (r->stop_fd >= 0)
        (void)close(r->stop_fd);
    client_http_destroy(r->client);
    r->client = NULL;
    return err_set(why, ERR_NOMEM, "cannot start a thread");
}

void host_report_stop(struct host_report *r, bool is_planned)
{
    if (!r->client)
        return;
    r->is_planned_stop = is_planned;
    r->stop_ns = client_http_now_ns();
    (void)eventfd_write(r->stop_fd, 1);
    pthread_join(r->thread, NULL);
    (void)close(r->stop_fd);
    client_http_destroy(r->client);
    r->client = NULL;
}
