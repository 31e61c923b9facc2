/* api_misc.c — small endpoints: /debug/pprof/cmdline and /db/sql. */
#include "api_int.h"

#include <rq/json/fields.h>

/* Of Go's profiling endpoints only the command line is available
 * (reference/monitoring.md, "Counters of rqlite"). */
void api_pprof(struct api_request *r)
{
    const struct api *a = r->conn->api;
    struct buf text;
    if (!a->facts.process.serves_pprof) {
        api_refuse_empty(r, ERR_NOT_FOUND, false);
        return;
    }
    if (!slice_equal_str(r->path, "/debug/pprof/cmdline")) {
        api_refuse(r, ERR_NOT_FOUND, "Unknown profile");
        return;
    }
    buf_init(&text, 1024 * 1024);
    for (uint32_t i = 0; a->facts.args && a->facts.args[i]; i++) {
        if (i > 0)
            buf_append_byte(&text, 0);
        buf_append_str(&text, a->facts.args[i]);
    }
    api_reply_buf(r, API_TYPE_TEXT, &text);
    buf_fini(&text);
}

/* ---- /db/sql --------------------------------------------------------------------------------- */

static int sql_entries(struct json_writer *w, struct slice payload)
{
    struct wire_cmd cmd;
    struct slice sql;
    uint32_t params = 0;
    int rc = wire_cmd_open(payload, false, &cmd);
    while (rc == 0) {
        struct wire_param p;
        rc = wire_cmd_next(&cmd, &sql, &params);
        if (rc)
            break;
        json_object_begin(w);
        json_put_slice(w, "original", sql);
        json_put_slice(w, "rewritten", sql);
        json_object_end(w);
        for (uint32_t i = 0; rc == 0 && i < params; i++)
            rc = wire_cmd_next_param(&cmd, &p);
    }
    return rc == ERR_EOF ? 0 : rc;
}

struct analysis {
    int rc;
    struct err_text why;
    struct json_writer writer; /* of the text of the connection */
};

static void analyze(struct api_request *r, void *state)
{
    struct api_conn *c = r->conn;
    struct analysis *a = state;
    uint32_t count = 0;
    if (r->message->method == HTTP_METHOD_GET)
        a->rc = api_body_plain(r->params.q, WIRE_CMD_QUERY, 0, &c->payload);
    else
        a->rc = api_body_decode(r->message->body, WIRE_CMD_QUERY, 0, &c->arena, &c->payload, &count,
                                &a->why);
    if (a->rc != 0)
        return;
    json_writer_init(&a->writer, &c->text, api_params_has(&r->params, API_FLAG_PRETTY), 0);
    json_object_begin(&a->writer);
    json_key_str(&a->writer, "results");
    json_array_begin(&a->writer);
    a->rc = sql_entries(&a->writer, buf_slice(&c->payload));
    json_array_end(&a->writer);
}

static void analyzed(struct api_request *r, void *state)
{
    struct analysis *a = state;
    const int rc = a->rc ? a->rc : r->conn->text.failed;
    if (rc != 0) {
        api_refuse(r, rc, rc == ERR_INVALID ? a->why.text : NULL);
        return;
    }
    if (api_params_has(&r->params, API_FLAG_TIMINGS))
        json_put_seconds(&a->writer, "time", env_now_ns(r->conn->api->env) - r->started_ns);
    json_object_end(&a->writer);
    api_reply_buf(r, API_TYPE_JSON, &r->conn->text);
}

/* Statements are never rewritten: only the leader executes functions of time and random numbers in
 * a write. So "rewritten" is the original text. */
void api_db_sql(struct api_request *r)
{
    struct analysis a = {0};
    if (r->message->method == HTTP_METHOD_GET && !r->params.has_q)
        api_refuse(r, ERR_INVALID, "query not specified");
    else
        api_job_run(r, api_request_bytes(r), analyze, analyzed, &a, sizeof(a));
}
