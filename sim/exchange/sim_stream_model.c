/* sim_stream_model.c — a stream of libSQL must behave like one connection of a plain SQLite. Each
 * round generates the requests of a stream, with transactions, conditions, cursors and stored SQL.
 * Over HTTP each goes to any node. On a WebSocket all are sent before the first response is read. */
#include "sim_api_model.h"
#include "sim_model.h"
#include <rq/util/assert.h>

enum { ROUNDS = 60, REQUESTS = 14, STEPS_MAX = 8, TEXTS = 3, MESSAGES_MAX = 512, SQL_MAX = 128 };
enum outcome { SKIPPED, SUCCEEDED, FAILED };

#define SCHEMA                                                                                     \
    "CREATE TABLE m(id INTEGER PRIMARY KEY, v UNIQUE);"                                            \
    "CREATE TABLE d(id INTEGER PRIMARY KEY, m REFERENCES m DEFERRABLE INITIALLY DEFERRED)"

/* Each # becomes a random digit. */
static const char *const data_statements[] = {
    "INSERT INTO m VALUES(#,#)",
    "REPLACE INTO m VALUES(#,'a;#')",
    "REPLACE INTO m VALUES(#,x'0#'),(#,#.5) RETURNING v",
    "INSERT OR ROLLBACK INTO m VALUES(#,#)",
    "UPDATE m SET v=id+# WHERE id>#",
    "DELETE FROM m WHERE id>#",
    "REPLACE INTO d VALUES(1,#)",
    "DELETE FROM d",
    "SELECT * FROM m ORDER BY id",
    "SELECT * FROM m WHERE id<# ORDER BY id",
    "SELECT count(*) AS n FROM d",
    "SELECT * FROM missing",
};
static const char *const control_statements[] = {
    "BEGIN",       "BEGIN IMMEDIATE", "COMMIT",    "END",           "ROLLBACK",      "SAVEPOINT a",
    "SAVEPOINT b", "RELEASE A",       "RELEASE b", "ROLLBACK TO a", "ROLLBACK TO b",
};

struct stream {
    struct sim_player *player;
    sqlite3 *model;
    bool socket;
    char texts[TEXTS][SQL_MAX]; /* by sql_id; "": not stored */
    /* The request that is being generated: its members, and those of its response or its error. */
    struct sim_text request, response, errors;
    enum outcome outcomes[STEPS_MAX];
    struct sim_form form;
    /* WebSocket: by request_id. */
    struct sim_text expected[MESSAGES_MAX];
    uint32_t message_count;
};

static uint32_t draw(struct stream *x, size_t count)
{
    return (uint32_t)prng_below(&x->player->rng, count);
}

#define DRAW(x, list) (list)[draw(x, sizeof(list) / sizeof((list)[0]))]

static const char *sql_draw(struct stream *x, bool controls, char out[SQL_MAX])
{
    (void)snprintf(out, SQL_MAX, "%s",
                   controls && draw(x, 3) == 0 ? DRAW(x, control_statements)
                                               : DRAW(x, data_statements));
    for (char *c; (c = strchr(out, '#'));)
        *c = (char)('1' + draw(x, 9));
    return out;
}

/* ---- transport ------------------------------------------------------------------------------- */

static void compare(struct stream *x, const struct sim_text *expected, const struct sim_text *got)
{
    size_t at;

    sim_evaluated(x->player->sim, SIM_C18);
    if (!sim_json_matches(sim_text_slice(expected), sim_text_slice(got), &at))
        sim_player_fail(x->player, "the model differs", sim_text_str(expected), sim_text_str(got));
}

/* Sends x->request. x->response has the members after the type, or else the error. */
static void request_end(struct stream *x, const char *type, bool ok)
{
    struct sim_player *p = x->player;
    struct sim_text *e = &x->expected[x->message_count];

    ASSERT(x->message_count < MESSAGES_MAX);
    if (x->socket)
        sim_text_add(e, "{\"type\":\"response_%s\",\"request_id\":%u,", ok ? "ok" : "error",
                     x->message_count);
    else
        sim_text_add(e, "{\"...\":0,\"results\":[{\"type\":\"%s\",", ok ? "ok" : "error");
    if (ok)
        sim_text_add(e, "\"response\":{\"type\":\"%s\"%s}}", type, sim_text_str(&x->response));
    else
        sim_text_add(e, "\"error\":%s}", strchr(sim_text_str(&x->response), '{'));
    if (x->socket) {
        sim_player_run(p,
                       "send {\"type\":\"request\",\"request_id\":%u,\"request\":{\"type\":\"%s\","
                       "\"stream_id\":1%s}}",
                       x->message_count++, type, sim_text_str(&x->request));
    } else {
        sim_player_run(p, "{more {\"type\":\"%s\"%s}}\n200\n%s", type, sim_text_str(&x->request),
                       strcmp(type, "close") == 0 ? "" : "has \"baton\":\"<text:baton>\"");
        sim_text_add(e, "]}");
        compare(x, e, &p->response.body);
        sim_text_free(e);
    }
    sim_text_free(&x->request);
    sim_text_free(&x->response);
}

/* Responses may come in any order, but each only once. */
static void messages_check(struct stream *x)
{
    struct sim_player *p = x->player;

    for (uint32_t i = 0; i < x->message_count; i++) {
        sim_player_run(p, "receive {\"type\":\"<text>\",\"request_id\":<int:id>,<any>");
        struct sim_text *e = &x->expected[sim_player_number(p, "id") % MESSAGES_MAX];
        if (e->len == 0)
            sim_player_fail(p, "message", "another request_id", sim_text_str(&p->response.body));
        else
            compare(x, e, &p->response.body);
        sim_text_free(e);
    }
    while (x->message_count > 0)
        sim_text_free(&x->expected[--x->message_count]);
}

/* ---- batches --------------------------------------------------------------------------------- */

/* Appends a statement: `sql`, or if that is NULL a random or stored one. Returns its text. */
static const char *statement_add(struct stream *x, const char *sql, char room[SQL_MAX])
{
    const uint32_t id = draw(x, 3 * (size_t)TEXTS);

    x->form.no_rows = draw(x, 8) == 0;
    sim_text_add(&x->request, "\"stmt\":{%s", x->form.no_rows ? "\"want_rows\":false," : "");
    if (!sql && id < TEXTS && x->texts[id][0]) {
        sim_text_add(&x->request, "\"sql_id\":%u}", id);
        return x->texts[id];
    }
    sql = sql ? sql : sql_draw(x, true, room);
    sim_text_add(&x->request, "\"sql\":\"%s\"}", sql);
    return sql;
}

static bool outcome_require(struct stream *x, uint32_t step, enum outcome outcome)
{
    sim_text_add(&x->request, "{\"type\":\"%s\",\"step\":%u}", outcome == FAILED ? "error" : "ok",
                 step);
    return x->outcomes[step] == outcome;
}

/* Appends a random condition, and returns its value. */
static bool condition_add(struct stream *x, uint32_t depth) /* NOLINT(misc-no-recursion) */
{
    enum { OK, ERROR, AUTOCOMMIT, NOT, AND, OR };
    const uint32_t kind = draw(x, depth < 2 ? OR + 1 : NOT);
    bool value = kind == AND;

    if (kind <= ERROR && x->form.step > 0)
        return outcome_require(x, draw(x, x->form.step), kind == OK ? SUCCEEDED : FAILED);
    if (kind <= AUTOCOMMIT) {
        sim_text_add(&x->request, "{\"type\":\"is_autocommit\"");
        value = sqlite3_get_autocommit(x->model);
    } else if (kind == NOT) {
        sim_text_add(&x->request, "{\"type\":\"not\",\"cond\":");
        value = !condition_add(x, depth + 1);
    } else {
        sim_text_add(&x->request, "{\"type\":\"%s\",\"conds\":[", kind == AND ? "and" : "or");
        for (uint32_t count = draw(x, 4); count > 0; count--) {
            sim_text_separate(&x->request);
            const bool part = condition_add(x, depth + 1);
            value = kind == AND ? value && part : value || part;
        }
        sim_text_add(&x->request, "]");
    }
    sim_text_add(&x->request, "}");
    return value;
}

/* The server executes the usual chain from BEGIN to ROLLBACK as one request. So some chains have a
 * condition that is only nearly the usual one. */
static bool chain_condition_add(struct stream *x, bool last)
{
    const uint32_t variant = draw(x, 12);
    const bool combines = !last && variant < 2;

    if (x->form.step == 0) {
        sim_text_add(&x->request, "null");
        return true;
    }
    if (last)
        sim_text_add(&x->request, "{\"type\":\"not\",\"cond\":");
    if (combines)
        sim_text_add(&x->request, "{\"type\":\"%s\",\"conds\":[", variant ? "and" : "or");
    bool value = outcome_require(x, variant == 2 ? 0 : x->form.step - 1, SUCCEEDED);
    if (combines) {
        sim_text_separate(&x->request);
        const bool part = condition_add(x, 1);
        value = variant ? value && part : value || part;
    }
    if (last)
        sim_text_add(&x->request, "}");
    else if (combines)
        sim_text_add(&x->request, "]}");
    return value != last;
}

static void step_run(struct stream *x, const char *sql, bool runs)
{
    struct sim_text result = {0};
    enum outcome outcome = SKIPPED;
    if (runs)
        outcome = sim_model_run(x->model, sql, &x->form, &result) ? SUCCEEDED : FAILED;
    const bool cursor = x->form.endpoint == SIM_CURSOR;

    x->outcomes[x->form.step] = outcome;
    if (runs || !cursor) {
        sim_text_separate(&x->response);
        sim_text_add(&x->response, "%s", cursor || outcome == SUCCEEDED ? result.data : "null");
    }
    sim_text_separate(&x->errors);
    sim_text_add(&x->errors, "%s", outcome == FAILED ? result.data : "null");
    sim_text_free(&result);
}

static void steps_add(struct stream *x)
{
    const uint32_t count = 1 + draw(x, STEPS_MAX);
    const bool chain = count > 2 && draw(x, 2) == 0;
    char room[SQL_MAX];

    sim_text_truncate(&x->errors, 0);
    sim_text_add(&x->request, ",\"batch\":{\"steps\":[");
    for (uint32_t i = 0; i < count; i++) {
        x->form.step = i;
        sim_text_add(&x->request, "%s{\"condition\":", i ? "," : "");
        const bool runs =
            chain && draw(x, 15) ? chain_condition_add(x, i + 1 == count) : condition_add(x, 0);
        const char *sql = NULL;
        if (chain) {
            if (i == 0)
                sql = control_statements[draw(x, 2)];
            else if (i + 2 == count)
                sql = "COMMIT";
            else if (i + 1 == count)
                sql = "ROLLBACK";
            else
                sql = sql_draw(x, draw(x, 4) == 0, room);
        }
        if (sql && strstr(sql, "OR ROLLBACK")) /* the final ROLLBACK would differ (libsql.md) */
            sql = "DELETE FROM d";
        sim_text_separate(&x->request);
        step_run(x, statement_add(x, sql, room), runs);
        sim_text_add(&x->request, "}");
    }
    sim_text_add(&x->request, "]}");
}

static void batch(struct stream *x)
{
    sim_text_add(&x->response, ",\"result\":{\"step_results\":[");
    steps_add(x);
    sim_text_add(&x->response, "],\"step_errors\":[%s]}", sim_text_str(&x->errors));
    request_end(x, "batch", true);
}

/* ---- cursors --------------------------------------------------------------------------------- */

/* The length of the first `count` objects of a list. Its strings contain no braces. */
static int entries_len(const char *entries, uint32_t count)
{
    int len = 0;

    for (int depth = 0; entries[len] && count > 0; len++) {
        depth += (entries[len] == '{') - (entries[len] == '}');
        count -= entries[len] == '}' && depth == 0;
    }
    return len;
}

static void cursor_fetch(struct stream *x, const char *entries)
{
    const uint32_t id = draw(x, 3);

    sim_text_add(&x->request, ",\"cursor_id\":%u", id);
    request_end(x, "open_cursor", true);
    do { /* it may be closed before its end */
        const uint32_t count = 1 + draw(x, 6);
        const int len = entries_len(entries, count);
        sim_text_add(&x->request, ",\"cursor_id\":%u,\"max_count\":%u", id, count);
        sim_text_add(&x->response, ",\"entries\":[%.*s],\"done\":%s", len, entries,
                     entries[len] ? "false" : "true");
        request_end(x, "fetch_cursor", true);
        entries += len + (entries[len] == ',');
    } while (*entries && draw(x, 8));
    sim_text_add(&x->request, ",\"cursor_id\":%u", id);
    request_end(x, "close_cursor", true);
}

static void cursor_post(struct stream *x, const char *entries)
{
    struct sim_text expected = {0}, got = {0};

    sim_player_run(
        x->player,
        "POST /v3/cursor | {\"baton\":\"{baton}\"%s}\n200\nhas \"baton\":\"<text:baton>\"",
        sim_text_str(&x->request));
    sim_text_add(&expected,
                 "[\"*\",%s%s{\"type\":\"replication_index\",\"replication_index\":null},null]",
                 entries, *entries ? "," : "");
    sim_text_add(&got, "[%snull]", sim_text_str(&x->player->response.body));
    for (char *c = got.data; (c = strchr(c, '\n'));)
        *c = ',';
    compare(x, &expected, &got);
    sim_text_free(&expected);
    sim_text_free(&got);
    sim_text_free(&x->request);
}

static void cursor(struct stream *x)
{
    x->form.endpoint = SIM_CURSOR;
    steps_add(x);
    x->form.endpoint = SIM_PIPELINE;
    struct sim_text entries = x->response;
    x->response = (struct sim_text){0};
    if (x->socket)
        cursor_fetch(x, sim_text_str(&entries));
    else
        cursor_post(x, sim_text_str(&entries));
    sim_text_free(&entries);
}

/* ---- other requests -------------------------------------------------------------------------- */

static void execute(struct stream *x)
{
    char room[SQL_MAX];

    sim_text_add(&x->request, ",");
    sim_text_add(&x->response, ",\"result\":");
    const char *sql = statement_add(x, NULL, room);
    request_end(x, "execute", sim_model_run(x->model, sql, &x->form, &x->response));
}

static void sequence(struct stream *x)
{
    struct sim_text sql = {0};
    char room[SQL_MAX];

    for (uint32_t count = 1 + draw(x, 4); count > 0; count--)
        sim_text_add(&sql, "%s;", sql_draw(x, true, room));
    sim_text_add(&x->request, ",\"sql\":\"%s\"", sim_text_str(&sql));
    const bool ok = sim_model_run(x->model, sim_text_str(&sql), &x->form, &x->response);
    if (ok)
        sim_text_free(&x->response);
    request_end(x, "sequence", ok);
    sim_text_free(&sql);
}

static void text_store_or_close(struct stream *x)
{
    const uint32_t id = draw(x, TEXTS);

    sim_text_add(&x->request, ",\"sql_id\":%u", id);
    if (!x->texts[id][0]) {
        sim_text_add(&x->request, ",\"sql\":\"%s\"", sql_draw(x, true, x->texts[id]));
        request_end(x, "store_sql", true);
        return;
    }
    x->texts[id][0] = '\0';
    request_end(x, "close_sql", true);
    sim_text_add(&x->request, ",\"stmt\":{\"sql_id\":%u}", id);
    sim_text_add(&x->response, "{\"message\":\"*\",\"code\":\"SQL_NOT_FOUND\"}");
    request_end(x, "execute", false);
}

static void autocommit_get(struct stream *x)
{
    sim_text_add(&x->response, ",\"is_autocommit\":%s",
                 sqlite3_get_autocommit(x->model) ? "true" : "false");
    request_end(x, "get_autocommit", true);
}

static void round_run(struct stream *x)
{
    static void (*const requests[])(struct stream *) = {execute,
                                                        execute,
                                                        execute,
                                                        batch,
                                                        batch,
                                                        cursor,
                                                        sequence,
                                                        autocommit_get,
                                                        text_store_or_close,
                                                        text_store_or_close};

    memset(x->texts, 0, sizeof(x->texts));
    sim_model_reset(x->model);
    (void)sqlite3_exec(x->model, "PRAGMA foreign_keys=ON", NULL, NULL, NULL);
    if (x->socket) {
        sim_player_run(x->player, "connection 1\nGET /\nUpgrade: {upgrade}\n101\n"
                                  "send {\"type\":\"hello\"}\nreceive {\"type\":\"hello_ok\"}");
        request_end(x, "open_stream", true);
    } else {
        sim_player_run(x->player, "{open }\n{results }");
    }
    for (int i = 0; i < REQUESTS; i++)
        DRAW(x, requests)(x);
    request_end(x, x->socket ? "close_stream" : "close", true);
    messages_check(x);
    sim_player_run(x->player, "disconnect");
}

void sim_stream_model_run(struct sim_player *p)
{
    struct stream x = {.player = p, .model = sim_model_open(), .form.endpoint = SIM_PIPELINE};

    (void)sqlite3_exec(x.model, SCHEMA, NULL, NULL, NULL);
    sim_player_run(p, "{write " SCHEMA "}\n{done}");
    for (int i = 0; i < ROUNDS && !p->failed; i++) {
        x.socket = i % 2;
        round_run(&x);
    }
    sim_text_free(&x.errors);
    (void)sqlite3_close(x.model);
}
