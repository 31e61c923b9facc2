/* api_history.c — GET /db/history: committed commands, newest first
 * (reference/monitoring.md, "The history of commands"); and POST /db/restore, which takes a database
 * back to a past moment (docs/reference/databases.md). */
#include "api_databases.h"

#include <rq/catalog.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { PARAMS_MAX = 256, ROWS_DEFAULT = 50 };

struct search_op {
    struct api_op op; /* must be the first field */
    struct api_turn turn;
    struct api_history_query query;
};

static void found(void *ctx, int rc, struct slice text)
{
    struct api_request *r = api_op_end(ctx);
    struct err_text why;

    if (r && rc == 0) {
        api_reply_json(r, text);
    } else if (r) {
        (void)err_set(&why, rc, "cannot read the history: %.*s", (int)text.len,
                      (const char *)text.data);
        /* The errors of a store, such as DENIED, would seem to be about this request. */
        const bool is_of_node = rc == ERR_NOMEM || rc == ERR_CANCELED;
        api_reply_error(r, 503, wire_refusal(is_of_node ? rc : ERR_IO), why.text);
    }
    mem_free(ctx);
}

/* Returns NULL, or the text of an error. */
static const char *param_take(const struct http_param *p, struct api_history_query *q)
{
    uint64_t limit;

    if (p->value.len > API_HISTORY_TEXT_MAX)
        return "a parameter is too long";
    if (slice_equal_str(p->key, "limit")) {
        if (!text_number(p->value, API_HISTORY_ROWS_MAX, &limit) || limit == 0)
            return "limit must be a number from 1 to 1000";
        q->limit = (uint32_t)limit;
    } else if (slice_equal_str(p->key, "before")) {
        if (!text_number(p->value, INT64_MAX, &q->before) || q->before == 0)
            return "before must be an index of the log";
    } else if (slice_equal_str(p->key, "until") && p->value.len > 0) {
        (void)text_copy(q->until, sizeof(q->until), p->value);
    } else if (slice_equal_str(p->key, "user")) {
        q->user = p->value;
    } else if (slice_equal_str(p->key, "match")) {
        q->match = p->value;
    }
    return NULL;
}

/* A search that has begun is freed by found(). */
static void search_disconnected(struct api_op *o)
{
    struct search_op *op = LIST_ENTRY(o, struct search_op, op);

    if (!op->turn.queue)
        return;
    api_turn_cancel(&op->turn);
    mem_free(op);
}

static bool search_begin(struct api_turn *t, bool may_wait)
{
    struct search_op *op = LIST_ENTRY(t, struct search_op, turn);
    const struct api_history *history = &op->op.conn->api->history;
    struct err_text why = {"store not open"};
    int rc = ERR_NOT_READY;
    if (history->find)
        rc = history->find(history->ctx, &op->query, found, op, &why);

    if (rc == ERR_BUSY && may_wait)
        return false;
    if (rc != 0) {
        api_reply_error(api_op_end(&op->op), rc == ERR_INVALID ? 400 : 503, wire_refusal(rc),
                        why.text);
        mem_free(op);
    }
    return true;
}

static void search(struct api_request *r, uint64_t database_id, bool with_catalog)
{
    struct api_history_query q = {.database_id = database_id,
                                  .limit = ROWS_DEFAULT,
                                  .before = UINT64_MAX,
                                  .with_catalog = with_catalog,
                                  .pretty = api_params_has(&r->params, API_FLAG_PRETTY)};
    struct http_param params[PARAMS_MAX];
    struct err_text why;
    uint32_t count = 0;

    if (http_query_parse(r->query_raw, &r->conn->arena, params, PARAMS_MAX, &count, &why) != 0) {
        api_refuse(r, ERR_NOMEM, NULL); /* the router has checked the syntax */
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        const char *error = param_take(&params[i], &q);
        if (error) {
            api_refuse(r, ERR_INVALID, error);
            return;
        }
    }
    struct search_op *op = api_op_begin(r, sizeof(*op));
    if (!op)
        return;
    op->op.disconnected = search_disconnected;
    api_op_watch_disks(&op->op, true);
    op->query = q;
    op->turn =
        (struct api_turn){.database = r->database,
                          .until_ns = r->started_ns + api_params_timeout_ms(&r->params) * ENV_MS_NS,
                          .begin = search_begin};
    (void)api_turn_take(&r->conn->api->databases.searches, &op->turn);
}

static void search_named(struct api_request *r, const struct node_answer *a)
{
    if (a->rc)
        api_database_failed(r, api_failure_of(a), a->text);
    else
        search(r, a->database_id, false);
}

static void search_default(struct api_request *r, enum auth_queue_result manages_all)
{
    if (manages_all == AUTH_QUEUE_FULL)
        api_refuse(r, ERR_FULL, "too many passwords are being checked, try again");
    else
        search(r, WIRE_DEFAULT_ID, manages_all == AUTH_QUEUE_YES);
}

void api_history(struct api_request *r)
{
    if (r->database.len > 0)
        api_database_find(r, search_named);
    else /* changes of the catalog show the names of all tenants */
        api_auth_optional(r, AUTH_DATABASES | AUTH_LIMITS, search_default);
}

static bool is_being_created(const struct api_request *r)
{
    const struct node *n = r->conn->api->node;
    const struct catalog_record *record = n ? catalog_find(node_catalog(n), r->database) : NULL;

    return record && record->database.settings[WIRE_DATABASE_INCOMPLETE] == WIRE_BEING_CREATED;
}

static void restore_begin(struct api_request *r, const struct node_answer *a)
{
    const struct json_value *v;
    struct err_text why;

    const int rc = api_database_body(r, &v, &why);
    if (rc == ERR_NOMEM)
        api_refuse(r, ERR_NOMEM, why.text);
    else if (rc || (v && (v->next || !slice_equal_str(v->key, "at") || v->text.len == 0)))
        api_refuse(r, ERR_INVALID, "the body must be {\"at\": TIME} or {\"at\": INDEX}");
    else if (a->rc != 0 && a->rc != ERR_NO_DATABASE)
        api_database_failed(r, api_failure_of(a), a->text);
    else if (!v && is_being_created(r))
        api_refuse(r, ERR_NOT_READY,
                   "the database is still being created by an unfinished restore, fork or "
                   "load: wait, or drop it");
    else if (!v && a->rc == 0)
        api_refuse(
            r, ERR_INVALID,
            "the database exists, so a restore needs a moment: {\"at\": TIME} or {\"at\": INDEX}");
    else
        api_load_past(r, v ? v->text : slice_str(""), a);
}

void api_restore(struct api_request *r)
{
    if (api_write_options_refused(r))
        api_refuse(r, ERR_INVALID,
                   "this endpoint supports neither an Idempotency-Key nor a condition");
    else /* a stale catalog could lack the last drop of this name */
        api_database_find_at(r, WIRE_LEVEL_LINEARIZABLE, restore_begin);
}
