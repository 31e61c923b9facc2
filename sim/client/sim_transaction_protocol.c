/* sim_transaction_protocol.c — encodes the requests of transactions and parses their responses
 * (sim_transaction_protocol.h). */
#include "sim_transaction_protocol.h"
#include <cjson/cJSON.h>
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

enum { BODY_MAX = SIM_STATEMENTS_MAX * (SIM_SQL_MAX + 4) + SIM_HANDLE_MAX };

/* ---- requests -------------------------------------------------------------------------------- */

/* Like real clients, it sends its first request before hello is answered. */
static void socket_put(const struct sim_session *x, const char *sql, struct sim_text *q)
{
    char text[BODY_MAX];

    sim_text_truncate(q, 0);
    if (!x->handle[0])
        sim_socket_open_add(q, x->http);
    (void)snprintf(text, sizeof(text),
                   "{\"type\":\"request\",\"request_id\":1,\"request\":"
                   "{\"type\":\"execute\",\"stream_id\":7,\"stmt\":{\"sql\":\"%s\"}}}",
                   sql);
    sim_socket_message_add(q, x->http, text);
}

static void stream_put(const struct sim_session *x, const char *sql, bool closes,
                       struct sim_text *q)
{
    const char *quote = x->handle[0] ? "\"" : "";
    char body[BODY_MAX], target[64];

    if (x->socket) {
        socket_put(x, sql, q);
        return;
    }
    (void)snprintf(
        body, sizeof(body),
        "{\"baton\":%s%s%s,\"requests\":[{\"type\":\"execute\",\"stmt\":{\"sql\":\"%s\"}}%s]}",
        quote, x->handle[0] ? x->handle : "null", quote, sql,
        closes ? ",{\"type\":\"close\"}" : "");
    (void)snprintf(target, sizeof(target), "%s/v2/pipeline", x->prefix);
    sim_text_truncate(q, 0);
    sim_http_request_add(q, x->http, "POST", target, "", slice_str(body));
}

static void transaction_put(const struct sim_session *x, const char *action, const char *header,
                            const char *body, struct sim_text *q)
{
    char target[SIM_HANDLE_MAX + 96];

    (void)snprintf(target, sizeof(target), "%s/db/transaction%s%s%s", x->prefix,
                   x->handle[0] ? "/" : "", x->handle, action);
    sim_text_truncate(q, 0);
    sim_http_request_add(q, x->http, "POST", target, header, slice_str(body));
}

void sim_session_begin(const struct sim_session *x, enum sim_mode mode, struct sim_text *q)
{
    static const char *const statements[] = {"BEGIN IMMEDIATE", "BEGIN",
                                             "BEGIN TRANSACTION READONLY", "BEGIN CONCURRENT",
                                             "BEGIN EXCLUSIVE"};
    static const char *const parameters[] = {"", "?mode=deferred", "?mode=read", "?mode=concurrent",
                                             "?mode=exclusive"};

    if (x->stream)
        stream_put(x, statements[mode], false, q);
    else
        transaction_put(x, parameters[mode], "", "", q);
}

void sim_session_execute(const struct sim_session *x, char (*sql)[SIM_SQL_MAX], uint32_t count,
                         struct sim_text *q)
{
    char body[BODY_MAX] = "[";
    size_t len = 1;

    ASSERT(count >= 1 && count <= (x->stream ? 1 : SIM_STATEMENTS_MAX));
    if (x->stream) {
        stream_put(x, sql[0], false, q);
        return;
    }
    for (uint32_t i = 0; i < count; i++)
        len += (size_t)snprintf(body + len, sizeof(body) - len, "\"%s\"%c", sql[i],
                                i + 1 < count ? ',' : ']');
    transaction_put(x, "", "", body, q);
}

void sim_session_commit(const struct sim_session *x, uint64_t key, struct sim_text *q)
{
    char header[64] = "";

    if (key)
        (void)snprintf(header, sizeof(header), "Idempotency-Key: op-%llu\r\n",
                       (unsigned long long)key);
    if (x->stream)
        stream_put(x, "COMMIT", true, q);
    else
        transaction_put(x, "/commit?raft_index", header, "", q);
}

void sim_session_rollback(const struct sim_session *x, struct sim_text *q)
{
    if (x->stream)
        stream_put(x, "ROLLBACK", true, q);
    else
        transaction_put(x, "/rollback", "", "", q);
}

/* ---- responses ------------------------------------------------------------------------------- */

static const cJSON *member(const cJSON *object, const char *name)
{
    return cJSON_GetObjectItemCaseSensitive(object, name);
}

/* A stream has integers as {"value":"1"}. */
static int64_t integer_of(const cJSON *value)
{
    const char *text = cJSON_GetStringValue(member(value, "value"));

    if (text)
        return strtoll(text, NULL, 10);
    return cJSON_IsNumber(value) ? (int64_t)value->valuedouble : 0;
}

static void fail(struct sim_results *out, const char *text)
{
    out->failed = true;
    (void)snprintf(out->error, sizeof(out->error), "%s", text);
}

static void result_read(const cJSON *result, bool stream, struct sim_results *out)
{
    const cJSON *error = member(result, "error");
    const cJSON *rows = stream ? member(member(member(result, "response"), "result"), "rows")
                               : member(result, "values");

    if (error) {
        char *text = cJSON_PrintUnformatted(error);
        ASSERT(text);
        fail(out, text);
        cJSON_free(text);
        return;
    }
    for (int i = 0; i < SIM_COLUMNS_MAX; i++)
        out->rows[out->count][i] = integer_of(cJSON_GetArrayItem(cJSON_GetArrayItem(rows, 0), i));
    out->count++;
}

void sim_session_read(struct sim_session *x, const struct sim_answer *a, struct sim_results *out)
{
    cJSON *body = cJSON_Parse(a->body);
    const char *handle = cJSON_GetStringValue(member(body, x->stream ? "baton" : "transaction"));
    const cJSON *results = member(body, "results");
    int count = cJSON_GetArraySize(results), count_max = x->stream ? 1 : SIM_STATEMENTS_MAX;

    memset(out, 0, sizeof(*out));
    if (x->socket) {
        (void)snprintf(x->handle, sizeof(x->handle), "open");
        result_read(body, true, out);
        cJSON_Delete(body);
        return;
    }
    ASSERT(!handle || strlen(handle) < sizeof(x->handle));
    if (handle || x->stream)
        (void)snprintf(x->handle, sizeof(x->handle), "%s", handle ? handle : "");
    if (a->status != 200 || !body || member(body, "error"))
        fail(out, a->body);
    for (int i = 0; i < count && i < count_max && !out->failed; i++)
        result_read(cJSON_GetArrayItem(results, i), x->stream, out);
    out->raft_index = (uint64_t)integer_of(member(body, "raft_index"));
    cJSON_Delete(body);
}
