/* sim_http_request.c — encodes an operation as an HTTP request. The number of a write is stored in
 * its row of the ledger. The number of a read is returned in each row, so that the response can be
 * matched to the request. */
#include "sim_workload_int.h"
#include <rq/util/assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#define ULL unsigned long long

#define SET_VALUE                                                                                  \
    "[\"INSERT INTO kv(k,v) VALUES(?,?) ON CONFLICT(k) DO UPDATE SET v=excluded.v\",%u,%lld]"
#define ADD_ROW "[\"" SIM_SQL_ADD_ROW("?") "\",%llu]"
#define THROUGH_TEMPORARY                                                                          \
    "\"CREATE TEMP TABLE scratch AS SELECT %llu AS op\",\"" SIM_SQL_ADD_ROW(                       \
        "(SELECT op FROM scratch)") "\""

static const char *const level_names[SIM_LEVEL_COUNT] = {"none", "weak", "linearizable", "strong"};

struct text_buf { /* text of limited length */
    char text[1200];
    size_t len;
};

static void PRINTF_LIKE(2, 3) text_add(struct text_buf *w, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    int n = vsnprintf(w->text + w->len, sizeof(w->text) - w->len, fmt, args);
    va_end(args);
    ASSERT(n >= 0 && (size_t)n < sizeof(w->text) - w->len);
    w->len += (size_t)n;
}

void sim_http_request_add(struct sim_http_request *q, const char *method, const char *target,
                          const char *header, const char *body)
{
    size_t room = sizeof(q->text) - q->len;
    int n = snprintf(q->text + q->len, room,
                     "%s %s HTTP/1.1\r\nHost: sim\r\n%sContent-Length: %zu\r\n\r\n%s", method,
                     target, header, strlen(body), body);
    ASSERT(n > 0 && (size_t)n < room);
    q->len += (size_t)n;
}

/* ---- writes ---------------------------------------------------------------------------------- */

static void body_put(struct text_buf *b, const struct sim_client_op *d, const struct sim_plan *plan)
{
    ULL number = (ULL)d->number;
    long long value = (long long)d->value, expected = (long long)d->expected;
    char bulk[SIM_SQL_MAX];

    sim_sql_bulk(bulk, d->number, plan->bulk_rows_max);
    if (d->kind == SIM_CLIENT_OP_SWAP)
        text_add(b, "[[\"UPDATE kv SET v=? WHERE k=? AND v=?\",%lld,%u,%lld]," ADD_ROW "]", value,
                 d->key, expected, number);
    else if (d->kind == SIM_CLIENT_OP_MIXED)
        text_add(b,
                 "[\"" SIM_SQL_ORPHAN "\"," SET_VALUE "," ADD_ROW
                 ",[\"SELECT ?,v FROM kv WHERE k=?\",%llu,%u]]",
                 d->key, value, number, number, d->key);
    else if (d->kind == SIM_CLIENT_OP_ABORTED)
        text_add(b, "[" ADD_ROW "," SET_VALUE ",\"%s\",\"INSERT INTO nowhere VALUES(1)\"]", number,
                 d->key, value, number % 4 ? "DELETE FROM bulk" : bulk);
    else if (d->kind == SIM_CLIENT_OP_BULK)
        text_add(b, "[\"%s%s\"," SET_VALUE "," ADD_ROW "]",
                 number % 3 ? "DELETE FROM bulk;" : "DROP TABLE bulk;" SIM_SQL_BULK_TABLE, bulk,
                 d->key, value, number);
    else if (d->kind == SIM_CLIENT_OP_TEMPORARY)
        text_add(b, "[" SET_VALUE "," THROUGH_TEMPORARY "]", d->key, value, number);
    else if (sim_client_op_queues(d->kind))
        text_add(b, "[" ADD_ROW "]", number);
    else
        text_add(b, "[" SET_VALUE "," ADD_ROW "]", d->key, value, number);
}

static void write_put(struct sim_http_request *q, const struct sim_client_op *d,
                      const struct sim_plan *plan)
{
    struct text_buf target = {"", 0}, body = {"", 0}, header = {"", 0};

    if (sim_client_op_queues(d->kind))
        text_add(&target, "/db/execute?queue%s&timeout=%ums",
                 d->kind == SIM_CLIENT_OP_AWAITED ? "&wait" : "", plan->answer_ms);
    else
        text_add(&target, "/db/%s?transaction&raft_index&timeout=%ums",
                 d->kind == SIM_CLIENT_OP_SWAP || d->kind == SIM_CLIENT_OP_MIXED ? "request"
                                                                                 : "execute",
                 plan->answer_ms);
    if (d->kind == SIM_CLIENT_OP_CONDITION)
        text_add(&target, "&if=%%22SELECT+v+FROM+kv+WHERE+k%%3D%u%%22&is=%%5B%%5B%lld%%5D%%5D",
                 d->key, (long long)d->expected);
    if (d->kind == SIM_CLIENT_OP_UNCHANGED)
        text_add(&target, "&if_index=%llu", (ULL)d->wait_index);
    if (d->kind == SIM_CLIENT_OP_KEYED)
        text_add(&header, "Idempotency-Key: op-%llu\r\n", (ULL)d->number);
    body_put(&body, d, plan);
    sim_http_request_add(q, "POST", target.text, header.text, body.text);
}

/* ---- reads ----------------------------------------------------------------------------------- */

static void sql_put(struct text_buf *w, const struct sim_client_op *d, uint32_t large_rows)
{
    if (d->kind == SIM_CLIENT_OP_LARGE && large_rows == 0)
        text_add(w, "SELECT %llu,n," SIM_SQL_ROWS ",op FROM ledger ORDER BY n", (ULL)d->number);
    else if (d->kind == SIM_CLIENT_OP_LARGE)
        text_add(w,
                 "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c WHERE x<%u) "
                 "SELECT %llu,x," SIM_SQL_ROWS ",hex(zeroblob(12)) FROM c",
                 large_rows, (ULL)d->number);
    else
        text_add(w, "SELECT %llu," SIM_SQL_VALUE "," SIM_SQL_END ",%s", (ULL)d->number, d->key,
                 d->number % 4 ? "0" : SIM_SQL_DEFECTS);
}

static void plus_for_spaces(char *text)
{
    ASSERT(!strpbrk(text, "+&%#;"));
    for (; *text; text++)
        if (*text == ' ')
            *text = '+';
}

static void read_put(struct sim_http_request *q, const struct sim_client_op *d,
                     const struct sim_plan *plan, uint32_t large_rows, struct prng *rng)
{
    bool get = d->kind != SIM_CLIENT_OP_LARGE && prng_chance_ppm(rng, 500000);
    bool leave_open = !get && d->level != SIM_STRONG && prng_chance_ppm(rng, 40000);
    bool request = !get && prng_chance_ppm(rng, 500000);
    struct text_buf target = {"", 0}, sql = {"", 0}, body = {"", 0};

    text_add(&target, "/db/%s?level=%s&linearizable_timeout=3s&timeout=%ums",
             request && !leave_open ? "request" : "query", level_names[d->level], plan->answer_ms);
    if (d->kind == SIM_CLIENT_OP_FRESH)
        text_add(&target, "&freshness=%llums%s", (ULL)plan->heartbeat_timeout_ms,
                 prng_chance_ppm(rng, 500000) ? "&freshness_strict" : "");
    if (d->kind == SIM_CLIENT_OP_CAUGHT_UP)
        text_add(&target, "&wait_index=%llu", (ULL)d->wait_index);
    sql_put(&sql, d, large_rows);
    if (get) {
        plus_for_spaces(sql.text);
        text_add(&target, "&q=%s", sql.text);
        sim_http_request_add(q, "GET", target.text, "", "");
        return;
    }
    /* Some requests leave a transaction open. The next request on that read connection must not be
     * affected. */
    text_add(&body, leave_open ? "[\"BEGIN\",\"%s\"]" : "[\"%s\"]", sql.text);
    sim_http_request_add(q, "POST", target.text, "", body.text);
}

void sim_http_request_put(struct sim_http_request *q, const struct sim_client_op *d,
                          const struct sim_plan *plan, uint32_t large_rows, struct prng *rng)
{
    if (sim_client_op_writes(d->kind))
        write_put(q, d, plan);
    else
        read_put(q, d, plan, large_rows, rng);
}
