/* api_misc.c — small endpoints: /debug/pprof/cmdline and /db/sql. */
#include "api_int.h"

/* Of Go's profiling endpoints only the command line is available (http-api.md §15.4). */
void api_pprof(struct api_request *r)
{
    const struct api *a = r->conn->api;
    struct buf text;
    if (!slice_equal_str(r->path, "/debug/pprof/cmdline")) {
        api_reply_text(r, 404, "Unknown profile");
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

static void sql_entry(struct json_writer *w, struct slice sql)
{
    json_object_begin(w);
    json_key_str(w, "original");
    json_string(w, sql);
    json_key_str(w, "rewritten");
    json_string(w, sql);
    json_object_end(w);
}

static int sql_entries(struct json_writer *w, struct slice payload)
{
    struct wire_cmd cmd;
    struct slice sql;
    uint32_t params = 0;
    int rc = wire_cmd_open(payload, false, &cmd);
    while (rc == 0 && (rc = wire_cmd_next(&cmd, &sql, &params)) == 0) {
        struct wire_param p;
        sql_entry(w, sql);
        for (uint32_t i = 0; rc == 0 && i < params; i++)
            rc = wire_cmd_next_param(&cmd, &p);
    }
    return rc == ERR_EOF ? 0 : rc;
}

/* Statements are never rewritten: only the leader executes functions of time and random numbers in
 * a write. So "rewritten" is the original text. */
void api_db_sql(struct api_request *r)
{
    struct api_conn *c = r->conn;
    struct err_text why;
    struct buf text;
    struct json_writer w;
    uint32_t count = 0;
    int rc;
    if (r->message->method == HTTP_METHOD_GET && !r->params.has_q) {
        api_reply_text(r, 400, "query not specified");
        return;
    }
    if (r->message->method == HTTP_METHOD_GET)
        rc = api_body_plain(r->params.q, WIRE_CMD_QUERY, 0, &c->payload);
    else
        rc = api_body_decode(r->message->body, WIRE_CMD_QUERY, 0, &c->arena, &c->payload, &count,
                             &why);
    if (rc != 0) {
        api_reply_text(r, rc == ERR_INVALID ? 400 : err_http_status(rc),
                       rc == ERR_INVALID ? why.text : err_text_of(rc));
        return;
    }
    buf_init(&text, LIMIT_RESULT_BYTES);
    json_writer_init(&w, &text, api_params_has(&r->params, API_FLAG_PRETTY), 0);
    json_object_begin(&w);
    json_key_str(&w, "results");
    json_array_begin(&w);
    rc = sql_entries(&w, buf_slice(&c->payload));
    json_array_end(&w);
    if (api_params_has(&r->params, API_FLAG_TIMINGS)) {
        json_key_str(&w, "time");
        json_real(&w, (double)(env_now_ns(c->api->env) - r->started_ns) / 1e9);
    }
    json_object_end(&w);
    if (rc != 0)
        api_reply_text(r, 500, err_text_of(rc));
    else
        api_reply_buf(r, API_TYPE_JSON, &text);
    buf_fini(&text);
}
