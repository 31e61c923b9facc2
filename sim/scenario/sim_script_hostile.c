/* sim_script_hostile.c — a scenario that sends the SQL of sim_hostile_grammar.c by every route.
 *
 * Any response is allowed, but there must be one, and the next plain write must succeed (L1). The
 * oracles of every run check that no node stops (N4), that none finds damage (S5), and that all
 * have the same bytes (S2). */
#include "sim_script_ask.h"
#include "sim_sql_generator.h"
#include <rq/client_pages.h>
#include <rq/util/assert.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

enum { STATEMENTS = 2000, STATEMENTS_PER_ROUND = 6, ROUNDS_PER_RESTART = 99 };
enum { ROUNDS_PER_SCHEMA = 40 };
enum { PAGE = WIRE_PAGE_BYTES, TIMEOUT_S = 200, PROGRAM_STEPS_MAX = 100000 };

struct round {
    struct sim *sim;
    struct sim_server *server;
    struct prng rng;
    struct sim_statement statement; /* the last one that was generated */
    uint32_t statement_count;
    struct sim_text body;   /* of the next request */
    struct sim_text answer; /* to the last request */
};

#define ONE_OF(r, ...)                                                                             \
    (const char *const[]){__VA_ARGS__}[prng_below(                                                 \
        &(r)->rng, sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *))]

static struct slice sql_draw(struct round *r, const char *pattern)
{
    const struct sim_sql_generator g = {.rules = sim_hostile_grammar, .rng = &r->rng};

    sim_sql_generate(&g, pattern, SIM_LITERALS, &r->statement);
    r->statement_count++;
    if (world_tracing(r->sim->world))
        world_trace(r->sim->world, "generated: %s", r->statement.sql.data);
    return sim_text_slice(&r->statement.sql);
}

/* Sends r->body and clears it. Returns the status. */
static int ask(struct round *r, const char *method, const char *target)
{
    int status = 0;
    char *answer = sim_single_request_bytes(
        r->sim, r->server, method, target, sim_text_slice(&r->body), TIMEOUT_S * ENV_S_NS, &status);

    sim_text_truncate(&r->body, 0);
    sim_text_truncate(&r->answer, 0);
    if (answer)
        sim_text_put(&r->answer, slice_of(answer, sim_single_request_len(r->sim)));
    else if (!strstr(target, "fmt=sql")) /* a dump reports a late error by ending the connection */
        sim_violate(r->sim, SIM_L1, "%s got no response", target);
    free(answer);
    return status;
}

/* ---- rqlite's API ---------------------------------------------------------------------------- */

static void statements_post(struct round *r, const char *target)
{
    for (int i = 0; i < STATEMENTS_PER_ROUND / 2; i++) {
        sim_text_add(&r->body, i ? "," : "[");
        sim_text_add_json(&r->body, sql_draw(r, "{script}"));
    }
    sim_text_add(&r->body, "]");
    (void)ask(r, "POST", target);
}

static void by_request(struct round *r)
{
    statements_post(r,
                    ONE_OF(r, "/db/execute", "/db/execute?transaction", "/db/execute?queue&wait"));
    statements_post(r, ONE_OF(r, "/db/request", "/db/request?transaction&associative",
                              "/db/request?if=%22SELECT+*+FROM+t0%22", "/db/query?level=none",
                              "/db/query?level=strong&transaction&qualify_columns"));
}

static void by_transaction(struct round *r)
{
    static const char key[] = "\"transaction\":\"";
    struct sim_text target = {0};

    (void)ask(r, "POST", ONE_OF(r, "/db/transaction", "/db/transaction?mode=deferred"));
    const char *id = strstr(sim_text_str(&r->answer), key);
    if (!id) {
        sim_violate(r->sim, SIM_L1, "no transaction begins: %.200s", sim_text_str(&r->answer));
        return;
    }
    id += strlen(key);
    sim_text_add(&target, "/db/transaction/%.*s", (int)strcspn(id, "\""), id);
    const size_t len = target.len;
    statements_post(r, target.data);
    sim_text_add(&target, "%s", ONE_OF(r, "", "?transaction"));
    statements_post(r, target.data);
    for (int i = 0; i < 2; i++) { /* it stays open if its COMMIT is refused */
        sim_text_truncate(&target, len);
        sim_text_add(&target, i ? "/rollback" : "/commit");
        (void)ask(r, "POST", target.data);
    }
    sim_text_free(&target);
}

static void by_dump(struct round *r)
{
    for (int i = 0; i < STATEMENTS_PER_ROUND / 2; i++) {
        sim_text_put(&r->body, sql_draw(r, "{dump};"));
        (void)ask(r, "POST", "/db/load");
    }
    (void)ask(r, "GET",
              ONE_OF(r, "/db/backup?fmt=sql", "/db/backup?vacuum", "/status", "/db/history"));
}

/* ---- libSQL ---------------------------------------------------------------------------------- */

/* Appends the members of request number i of a stream. */
static void stream_request_add(struct round *r, int i, struct sim_text *out)
{
    const char *type = ONE_OF(r, "execute", "execute", "execute", "batch", "sequence", "describe");
    const bool is_batch = strcmp(type, "batch") == 0, is_execute = strcmp(type, "execute") == 0;
    const char *pattern = "{script}";
    if (i == 0)
        pattern = ONE_OF(r, "{statement}", "{pragma}", "BEGIN", "BEGIN IMMEDIATE");
    else if (i == STATEMENTS_PER_ROUND - 1)
        pattern = ONE_OF(r, "{statement}", "COMMIT");
    else if (is_batch || is_execute)
        pattern = "{statement}";

    sim_text_add(out, "\"type\":\"%s\",%s%s\"sql\":", type,
                 is_batch ? "\"batch\":{\"steps\":[{" : "",
                 is_batch || is_execute ? "\"stmt\":{" : "");
    sim_text_add_json(out, sql_draw(r, pattern));
    if (is_batch)
        sim_text_add(out, "}}]}");
    else if (is_execute)
        sim_text_add(out, "}");
}

static void by_pipeline(struct round *r)
{
    sim_text_add(&r->body, "{\"requests\":[{");
    for (int i = 0; i < STATEMENTS_PER_ROUND; i++) {
        stream_request_add(r, i, &r->body);
        sim_text_add(&r->body, "},{");
    }
    sim_text_add(&r->body, "\"type\":\"close\"}]}");
    (void)ask(r, "POST", "/v2/pipeline");
}

/* The last request has the id 1, whose response the client waits for. */
static void by_socket(struct round *r)
{
    struct sim_text texts[STATEMENTS_PER_ROUND] = {{0}};
    const char *messages[STATEMENTS_PER_ROUND + 1] = {NULL};

    for (int i = 0; i < STATEMENTS_PER_ROUND; i++) {
        sim_text_add(&texts[i], "{\"type\":\"request\",\"request_id\":%d,\"request\":{",
                     STATEMENTS_PER_ROUND - i);
        stream_request_add(r, i, &texts[i]);
        sim_text_add(&texts[i], ",\"stream_id\":7}}");
        messages[i] = texts[i].data;
    }
    char *answer = sim_single_request_socket(r->sim, r->server, messages, TIMEOUT_S * ENV_S_NS);
    if (!answer)
        sim_violate(r->sim, SIM_L1, "a request on a WebSocket got no response");
    free(answer);
    for (int i = 0; i < STATEMENTS_PER_ROUND; i++)
        sim_text_free(&texts[i]);
}

/* ---- another program, whose SQLite knows more and allows more -------------------------------- */

static int foreign_order(void *ctx, int a_len, const void *a, int b_len, const void *b)
{
    (void)ctx;
    return a_len != b_len || a_len == 0 ? a_len - b_len : memcmp(a, b, (size_t)a_len);
}

static void foreign_function(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    sqlite3_result_value(c, argv[0]);
}

static int interrupt(void *ctx)
{
    (void)ctx;
    return 1;
}

/* Changes a backup of the database, and puts the file into r->body. r->answer keeps the backup. */
static bool program_run(struct round *r)
{
    sqlite3 *conn = NULL;

    if (ask(r, "GET", "/db/backup?fmt=delete") != 200) {
        sim_violate(r->sim, SIM_L1, "no binary backup: %.200s", sim_text_str(&r->answer));
        return false;
    }
    sqlite3_int64 bytes = (sqlite3_int64)r->answer.len;
    uint8_t *file = sqlite3_malloc64(r->answer.len);
    ASSERT(file && sqlite3_open(":memory:", &conn) == SQLITE_OK);
    memcpy(file, r->answer.data, r->answer.len);
    (void)sqlite3_deserialize(conn, "main", file, bytes, bytes,
                              SQLITE_DESERIALIZE_FREEONCLOSE | SQLITE_DESERIALIZE_RESIZEABLE);
    (void)sqlite3_create_collation(conn, "foreign_order", SQLITE_UTF8, NULL, foreign_order);
    (void)sqlite3_create_function(conn, "foreign_function", 1, SQLITE_UTF8 | SQLITE_DETERMINISTIC,
                                  NULL, foreign_function, NULL, NULL);
    sqlite3_progress_handler(conn, PROGRAM_STEPS_MAX, interrupt, NULL);
    for (int i = 0; i < STATEMENTS_PER_ROUND; i++) {
        const char *sql = (const char *)sql_draw(r, "{program}").data;
        const bool edits = strstr(sql, "VALUES('table'") || strstr(sql, "SET sql=sql");
        (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_WRITABLE_SCHEMA, edits, NULL);
        (void)sqlite3_exec(conn, sql, NULL, NULL, NULL);
    }
    (void)sqlite3_exec(conn, "ROLLBACK", NULL, NULL, NULL);
    file = sqlite3_serialize(conn, "main", &bytes, SQLITE_SERIALIZE_NOCOPY);
    ASSERT(file);
    sim_text_put(&r->body, slice_of(file, (size_t)bytes));
    (void)sqlite3_close(conn);
    return true;
}

static void by_file(struct round *r)
{
    if (program_run(r))
        (void)ask(r, "POST", "/db/load");
}

/* Sends the requests of an operation of librqlite, and returns its result. */
static int operation_finish(struct round *r, struct client_pages *remote, int rc)
{
    while (rc == CLIENT_PAGES_PENDING && !r->sim->result->violated) {
        const struct client_pages_request *q = client_pages_request(remote);
        (void)sim_go(r->sim, q->delay_ns, NULL);
        sim_text_put(&r->body, q->body);
        int status = ask(r, "POST", q->path);
        rc = client_pages_replied(remote, world_now_ns(r->sim->world), status, WIRE_OUTCOME_UNKNOWN,
                                  sim_text_slice(&r->answer));
    }
    return rc;
}

static void by_pages(struct round *r)
{
    static const struct client_pages_config config = {
        .node_count = 1, .cache_pages = CLIENT_PAGES_CACHE_PAGES_MIN, .timeout_ns = 10 * ENV_S_NS};
    struct world *world = r->sim->world;

    if (!program_run(r))
        return;
    struct sim_text before = r->answer, after = r->body;
    struct client_pages *remote = client_pages_create(&config, world_now_ns(world));
    ASSERT(remote);
    r->answer = r->body = (struct sim_text){0};
    after.data[18] = after.data[19] = 2; /* the WAL format */
    int rc = operation_finish(r, remote, client_pages_begin(remote, world_now_ns(world), true));
    for (size_t at = 0; rc == 0 && at < after.len; at += PAGE)
        if (at >= before.len || memcmp(before.data + at, after.data + at, PAGE) != 0)
            rc = client_pages_write(remote, (uint32_t)(at / PAGE) + 1, (uint8_t *)after.data + at);
    if (rc == 0)
        rc = operation_finish(
            r, remote,
            client_pages_commit(remote, world_now_ns(world), (uint32_t)(after.len / PAGE)));
    if (rc && rc != ERR_INVALID)
        sim_violate(r->sim, SIM_L1, "pages were neither committed nor refused: %s",
                    client_pages_error(remote));
    client_pages_destroy(remote);
    sim_text_free(&before);
    sim_text_free(&after);
}

/* ---- the scenario ---------------------------------------------------------------------------- */

static void plain_write(struct round *r)
{
    sim_text_add(&r->body, "[\"REPLACE INTO kv SELECT -7,count(*)+total(v) FROM kv WHERE k=-7\"]");
    (void)ask(r, "POST", "/db/execute");
    sim_evaluated(r->sim, SIM_L1);
    if (!strstr(sim_text_str(&r->answer), "\"rows_affected\":1"))
        sim_violate(r->sim, SIM_L1, "a plain write has failed: %.200s", sim_text_str(&r->answer));
}

uint32_t sim_hostile_round(struct sim *s, uint64_t seed)
{
    static void (*const routes[])(struct round *r) = {
        by_request,     by_request,     by_request,  by_request,  by_request,  by_transaction,
        by_transaction, by_transaction, by_pipeline, by_pipeline, by_pipeline, by_socket,
        by_socket,      by_dump,        by_dump,     by_pages,    by_pages,    by_file};
    struct round r = {.sim = s};

    prng_init(&r.rng, seed);
    r.server = &s->servers[prng_below(&r.rng, s->plan.node_count)];
    routes[prng_below(&r.rng, sizeof(routes) / sizeof(routes[0]))](&r);
    plain_write(&r);
    sim_statement_free(&r.statement);
    sim_text_free(&r.body);
    sim_text_free(&r.answer);
    return r.statement_count;
}

/* Time limits end long statements after few steps. Whole files are sent often, so in few pieces. */
void sim_hostile_plan(struct sim_plan *p)
{
    struct world_config usual;

    world_config_default(&usual, p->seed);
    sim_plan_slow(p);
    p->captures = p->services.all_tables = true;
    p->services.sink = SIM_SINK_STREAM_ONLY;
    p->holder_idle_ms = p->holder_ms = 1000;
    p->writer_wait_ms = TIMEOUT_S * 1000;
    p->world.net = usual.net;
    p->world.net.cut = SIM_SPLIT_WHOLE;
    p->power_loss_ppm = 0;
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].load_chunk_bytes = p->nodes[i].part_bytes = 256 * 1024;
}

/* The next leader, and the node that restarts, must open the schema that was left. Some virtual
 * tables can never be dropped, so the first database is loaded again before they have all names. */
static void play(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct round first = {.sim = s, .server = leader};
    int status = ask(&first, "GET", "/db/backup");

    for (uint32_t count = 0, round = 1; count < STATEMENTS && !s->result->violated; round++) {
        count += sim_hostile_round(s, prng_u64(&g->rng));
        if (round % ROUNDS_PER_SCHEMA == 0)
            free(sim_single_request_bytes(s, first.server, "POST", "/db/load",
                                          sim_text_slice(&first.answer), TIMEOUT_S * ENV_S_NS,
                                          &status));
        if (status != 200)
            sim_violate(s, SIM_L1, "the first database cannot be loaded again: status %d", status);
        if (round % ROUNDS_PER_RESTART != 0 || !(leader = sim_script_leader(g)))
            continue;
        sim_script_watch(g, 0, 0, 10);
        sim_script_kill(g, leader);
        sim_script_idle(g, 1);
        sim_script_restart(g, leader);
        sim_script_idle(g, 30);
    }
    sim_text_free(&first.answer);
    sim_script_met(g);
}

static const struct sim_scenario hostile_sql = {
    .name = "hostile_sql",
    .text = "2,000 hostile but valid statements by all routes: no node stops, and writes succeed",
    .nodes = 3,
    .any_schema = true,
    .plan = sim_hostile_plan,
    .play = play,
};

const struct sim_scenario *const sim_scripts_of_hostile_sql[] = {&hostile_sql, NULL};
