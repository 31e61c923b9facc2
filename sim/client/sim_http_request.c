/* sim_http_request.c — encodes an operation as an HTTP request. The number of a write is stored in
 * its row of the ledger. The number of a read is returned in each row, so that the response can be
 * matched to the request. */
#include "sim_workload_int.h"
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

/* ---- writes ---------------------------------------------------------------------------------- */

static void body_put(struct sim_text *b, const struct sim_client_op *d, const struct sim_plan *plan)
{
    ULL number = (ULL)d->number;
    long long value = (long long)d->value, expected = (long long)d->expected;
    char bulk[SIM_SQL_MAX];

    sim_sql_bulk(bulk, d->number, plan->bulk_rows_max);
    if (d->kind == SIM_CLIENT_OP_SWAP)
        sim_text_add(b, "[[\"UPDATE kv SET v=? WHERE k=? AND v=?\",%lld,%u,%lld]," ADD_ROW "]",
                     value, d->key, expected, number);
    else if (d->kind == SIM_CLIENT_OP_MIXED)
        sim_text_add(b,
                     "[\"" SIM_SQL_ORPHAN "\"," SET_VALUE "," ADD_ROW
                     ",[\"SELECT ?,v FROM kv WHERE k=?\",%llu,%u]]",
                     d->key, value, number, number, d->key);
    else if (d->kind == SIM_CLIENT_OP_ABORTED)
        sim_text_add(b, "[" ADD_ROW "," SET_VALUE ",\"%s\",\"INSERT INTO nowhere VALUES(1)\"]",
                     number, d->key, value, number % 4 ? "DELETE FROM bulk" : bulk);
    else if (d->kind == SIM_CLIENT_OP_BULK)
        sim_text_add(b, "[\"%s%s\"," SET_VALUE "," ADD_ROW "]",
                     number % 3 ? "DELETE FROM bulk;" : "DROP TABLE bulk;" SIM_SQL_BULK_TABLE, bulk,
                     d->key, value, number);
    else if (d->kind == SIM_CLIENT_OP_TEMPORARY)
        sim_text_add(b, "[" SET_VALUE "," THROUGH_TEMPORARY "]", d->key, value, number);
    else if (d->is_doomed)
        sim_text_add(b, "[" ADD_ROW ",\"INSERT INTO nowhere VALUES(1)\"]", number);
    else if (sim_client_op_queues(d->kind))
        sim_text_add(b, "[" ADD_ROW "]", number);
    else
        sim_text_add(b, "[%s" SET_VALUE "," ADD_ROW "]",
                     number % 7 ? "" : "\"" SIM_SQL_EXCHANGE_STATISTICS "\",", d->key, value,
                     number);
}

static void write_put(struct sim_text *q, const struct sim_http_client *t,
                      const struct sim_client_op *d)
{
    const struct sim_plan *plan = &t->sim->plan;
    struct sim_text target = {0}, body = {0}, header = {0};

    if (sim_client_op_queues(d->kind))
        sim_text_add(&target, "/db/execute?queue%s%s&timeout=%ums",
                     d->is_doomed || d->number % 2 ? "&transaction" : "",
                     d->kind == SIM_CLIENT_OP_AWAITED ? "&wait" : "", plan->answer_ms);
    else
        sim_text_add(&target, "/db/%s?transaction&raft_index&timeout=%ums",
                     d->kind == SIM_CLIENT_OP_SWAP || d->kind == SIM_CLIENT_OP_MIXED ? "request"
                                                                                     : "execute",
                     plan->answer_ms);
    if (d->kind == SIM_CLIENT_OP_CONDITION)
        sim_text_add(&target, "&if=%%22SELECT+v+FROM+kv+WHERE+k%%3D%u%%22&is=%%5B%%5B%lld%%5D%%5D",
                     d->key, (long long)d->expected);
    if (d->kind == SIM_CLIENT_OP_UNCHANGED)
        sim_text_add(&target, "&if_index=%llu", (ULL)d->wait_index);
    if (d->kind == SIM_CLIENT_OP_KEYED)
        sim_text_add(&header, "Idempotency-Key: op-%llu\r\n", (ULL)d->number);
    body_put(&body, d, plan);
    sim_http_request_add(q, t, "POST", target.data, sim_text_str(&header), sim_text_slice(&body));
    sim_text_free(&target);
    sim_text_free(&body);
    sim_text_free(&header);
}

/* ---- reads ----------------------------------------------------------------------------------- */

static void sql_put(struct sim_text *w, const struct sim_client_op *d, uint32_t large_rows)
{
    if (d->kind == SIM_CLIENT_OP_LARGE && large_rows == 0)
        sim_text_add(w, "SELECT %llu,n," SIM_SQL_ROWS ",op FROM ledger ORDER BY n", (ULL)d->number);
    else if (d->kind == SIM_CLIENT_OP_LARGE)
        sim_text_add(w,
                     "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c WHERE x<%u) "
                     "SELECT %llu,x," SIM_SQL_ROWS ",hex(zeroblob(12)) FROM c",
                     large_rows, (ULL)d->number);
    else
        sim_text_add(w, "SELECT %llu," SIM_SQL_VALUE "," SIM_SQL_END ",%s", (ULL)d->number, d->key,
                     d->number % 4 ? "0" : SIM_SQL_DEFECTS);
}

static void read_put(struct sim_text *q, const struct sim_http_client *t,
                     const struct sim_client_op *d, uint32_t large_rows, struct prng *rng)
{
    const struct sim_plan *plan = &t->sim->plan;
    bool get = d->kind != SIM_CLIENT_OP_LARGE && prng_chance_ppm(rng, 500000);
    bool leave_open = !get && d->level != SIM_STRONG && prng_chance_ppm(rng, 40000);
    bool request = !get && prng_chance_ppm(rng, 500000);
    struct sim_text target = {0}, sql = {0}, body = {0};

    sim_text_add(&target, "/db/%s?linearizable_timeout=3s&timeout=%ums",
                 request && !leave_open ? "request" : "query", plan->answer_ms);
    if (d->level != SIM_LINEARIZABLE || d->number % 2) /* the others rely on the default */
        sim_text_add(&target, "&level=%s", level_names[d->level]);
    if (d->kind == SIM_CLIENT_OP_FRESH)
        sim_text_add(&target, "&freshness=%llums%s", (ULL)plan->heartbeat_timeout_ms,
                     prng_chance_ppm(rng, 500000) ? "&freshness_strict" : "");
    if (d->kind == SIM_CLIENT_OP_CAUGHT_UP)
        sim_text_add(&target, "&wait_index=%llu", (ULL)d->wait_index);
    sql_put(&sql, d, large_rows);
    if (get) {
        sim_text_add(&target, "&q=");
        sim_text_add_url(&target, sim_text_slice(&sql));
    } else { /* The next request on that read connection must not see an open transaction. */
        sim_text_add(&body, leave_open ? "[\"BEGIN\",\"%s\"]" : "[\"%s\"]", sql.data);
    }
    sim_http_request_add(q, t, get ? "GET" : "POST", target.data, "", sim_text_slice(&body));
    sim_text_free(&target);
    sim_text_free(&sql);
    sim_text_free(&body);
}

void sim_http_request_put(struct sim_text *q, const struct sim_http_client *t,
                          const struct sim_client_op *d, uint32_t large_rows, struct prng *rng)
{
    if (sim_client_op_writes(d->kind))
        write_put(q, t, d);
    else
        read_put(q, t, d, large_rows, rng);
}
