/* api_import_reply.c — the phase of an import, what its client gets, and its end. */
#include "api_import.h"

#include <rq/util/machine.h>
#include <rq/util/text.h>

enum { PROGRESS_MS = 250 };

static const struct machine_state import_states[] = {
    [API_IMPORT_PREPARING] = {"preparing", TO(API_IMPORT_INSERTING) | TO(API_IMPORT_ENDED)},
    [API_IMPORT_INSERTING] = {"inserting", TO(API_IMPORT_INSERTING) | TO(API_IMPORT_DECIDING) |
                                               TO(API_IMPORT_ENDED)},
    [API_IMPORT_DECIDING] = {"deciding", TO(API_IMPORT_INSERTING) | TO(API_IMPORT_DECIDING) |
                                             TO(API_IMPORT_ENDED)},
    [API_IMPORT_ENDED] = {"ended", 0},
};
static const struct machine import_machine = MACHINE("import", import_states);

void api_import_phase_set(struct api_import *m, enum api_import_phase next)
{
    machine_check(&import_machine, m->phase, next);
    ASSERT((next == API_IMPORT_ENDED) == !m->op.conn);
    m->phase = next;
}

static struct json_writer line_begin(const struct api_import *m, struct buf *out)
{
    struct json_writer w;

    buf_init(out, LIMIT_ENTRY_BYTES);
    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_key_str(&w, "imported");
    json_u64(&w, m->imported);
    return w;
}

static struct slice line_end(struct json_writer *w)
{
    json_object_end(w);
    (void)buf_append_byte(w->out, '\n');
    return buf_slice(w->out);
}

static void number_put(struct json_writer *w, const char *key, uint64_t value)
{
    json_key_str(w, key);
    json_u64(w, value);
}

static void text_put(struct json_writer *w, const char *key, struct slice text)
{
    json_key_str(w, key);
    json_string(w, text);
}

/* ---- progress -------------------------------------------------------------------------------- */

static void progress_send(struct env_timer *timer)
{
    struct api_import *m = timer->ctx;
    struct api_request *r = api_import_request(m);
    const bool is_checking = m->phase == API_IMPORT_PREPARING;
    struct buf text;

    env_timer_arm(timer, PROGRESS_MS * ENV_MS_NS);
    if (r->part_due) /* the client has not read the last line */
        return;
    struct json_writer w = line_begin(m, &text);
    text_put(&w, "phase", slice_str(is_checking ? "checking" : "inserting"));
    number_put(&w, "done", is_checking ? m->facts.bytes : m->sent);
    number_put(&w, "total", is_checking ? m->body.bytes : m->facts.rows);
    const struct slice line = line_end(&w);
    if (!text.failed && r->in_parts)
        api_reply_part(r, line);
    else if (!text.failed)
        api_reply_begin(r, &(struct api_reply){.status = 200,
                                               .content_type = "application/x-ndjson",
                                               .no_sniff = true,
                                               .parts = {line}});
    buf_fini(&text);
}

static void part_sent(struct api_op *op)
{
    (void)op; /* the timer sends the next one */
}

void api_import_progress_begin(struct api_import *m)
{
    m->op.part_sent = part_sent;
    env_timer_init(&m->progress_timer, m->api->env, progress_send, m);
    env_timer_arm(&m->progress_timer, PROGRESS_MS * ENV_MS_NS);
}

/* ---- the end --------------------------------------------------------------------------------- */

static void import_free(void *import)
{
    struct api_import *m = import;
    struct api *a = m->api;

    list_remove(&m->link);
    import_destroy(m->file.reader);
    import_step_fini(&m->builder.step);
    buf_fini(&m->body.unstored);
    arena_fini(&m->answer.arena);
    arena_fini(&m->arena);
    mem_free(m);
    a->conn_removed(a);
}

void api_import_transaction_end(struct api_import *m)
{
    api_transaction_end(m->transaction);
    m->transaction = NULL;
}

void api_import_end(struct api_import *m)
{
    api_import_phase_set(m, API_IMPORT_ENDED);
    api_import_transaction_end(m);
    if (m->op.part_sent)
        env_timer_disarm(&m->progress_timer);
    env_proc_stop(&m->proc, import_free, m);
}

static void respond(struct api_import *m, struct wire_failure f, struct json_writer *w)
{
    struct api_request *r = api_op_end(&m->op);
    const struct slice line = line_end(w);

    if (r->ticket)
        node_abandon(m->api->node, r->ticket);
    r->ticket = 0;
    api_import_end(m);
    if (w->out->failed)
        api_conn_close(r->conn);
    else if (r->in_parts)
        api_reply_end(r, line, slice_of(NULL, 0));
    else
        api_reply(r, &(struct api_reply){.status = f.rc ? err_http_status(f.rc) : 200,
                                         .failure = f,
                                         .content_type = API_TYPE_JSON,
                                         .parts = {line}});
    buf_fini(w->out);
}

void api_import_succeed(struct api_import *m)
{
    struct buf text;
    struct json_writer w = line_begin(m, &text);

    number_put(&w, "rows", m->facts.rows);
    if (m->ignored)
        number_put(&w, "ignored", m->ignored);
    if (m->facts.header_line)
        number_put(&w, "header", m->facts.header_line);
    if (m->facts.create.len > 0)
        text_put(&w, "create", m->facts.create);
    if (m->is_dry_run)
        import_preview_write(m->file.reader, &m->builder.step, &w);
    respond(m, (struct wire_failure){0}, &w);
}

static enum wire_outcome outcome_of(const struct api_import *m)
{
    if (m->is_in_doubt || m->imported > m->options.after)
        return WIRE_OUTCOME_UNKNOWN;
    return m->phase == API_IMPORT_PREPARING ? WIRE_OUTCOME_NOT_EXECUTED : WIRE_OUTCOME_ROLLED_BACK;
}

void api_import_fail(struct api_import *m, int rc, const char *text)
{
    /* Unlike in the results of a query, an error of SQL must not have the status 200. */
    const struct wire_failure f = {rc == ERR_SQL ? ERR_INVALID : rc, outcome_of(m)};
    struct buf line;
    struct json_writer w = line_begin(m, &line);

    if (m->is_in_doubt)
        number_put(&w, "in_doubt", m->sent - m->imported);
    text_put(&w, "error", slice_str(text_or(text, err_text_of(rc))));
    text_put(&w, "code", slice_str(wire_failure_code(f.rc)));
    text_put(&w, "outcome", slice_str(wire_outcome_name(f.outcome)));
    respond(m, f, &w);
}
