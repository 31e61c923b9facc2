/* sim_schema_client.c — a client that sends generated schemas and SQL through all endpoints, in
 * some seeds. No other client uses its tables, so a plain SQLite is its model (oracle C16):
 *
 *   results                     the model executes the request, and must have the same results
 *   "nothing was changed"       the model does not; later results and backups show a false promise
 *   an unknown outcome          it repeats a request with a key; otherwise it starts again with
 *                               new tables, because the request may still take effect later
 *
 * It takes keys from the responses, and commits a transaction only if that has changed rows. */
#include "sim_schema_client.h"
#include "env/sim_mem.h"
#include "sim_failure.h"
#include "sim_model_rules.h"
#include <stdio.h>
#include <stdlib.h>

#define ULL unsigned long long

enum { ATTEMPTS_MAX = 6, DROPS_MAX = 2 };

static bool chance(struct sim_schema_client *c, uint32_t percent)
{
    return sim_actor_chance(&c->actor, percent);
}

static void generation_begin(struct sim_schema_client *c)
{
    (void)sqlite3_close(c->model);
    c->model = sim_model_open();
    (void)snprintf(c->generator.prefix, sizeof(c->generator.prefix), "g%u_", ++c->generation);
    c->has_tables = false;
    c->handle[0] = '\0';
}

/* ---- statements ------------------------------------------------------------------------------ */

static void tables_draw(struct sim_schema_client *c)
{
    struct sim_text sql = {0};

    for (uint32_t g = c->dropped + 1; g < c->generation && g <= c->dropped + DROPS_MAX; g++) {
        for (unsigned t = 0; t < 3; t++)
            sim_text_add(&sql, "DROP VIEW IF EXISTS g%u_t%u_view;DROP TABLE IF EXISTS g%u_t%u;", g,
                         t, g, t);
        sim_text_add(&sql, "DROP TABLE IF EXISTS g%u_fts;DROP TABLE IF EXISTS g%u_log;", g, g);
    }
    sim_text_add(&sql, "{schema}");
    (void)sim_schema_step_add(c, sql.data, false);
    for (int i = 0; i < 4; i++)
        (void)sim_schema_step_add(c, i < 2 ? "{alter}" : "{insert}", true);
    sim_text_free(&sql);
}

static void mixture_draw(struct sim_schema_client *c, bool only_reads)
{
    static const char *const patterns[] = {"{read}",  "{read}",  "{read}",  "{write}",
                                           "{write}", "{write}", "{write}", "{write}",
                                           "{write}", "{alter}", "{script}"};
    struct prng *rng = &c->actor.rng;

    for (uint64_t n = prng_range(rng, 1, prng_range(rng, 1, 5)); n > 0; n--) {
        /* A query refuses a write. */
        size_t count = sizeof(patterns) / sizeof(patterns[0]);
        if (only_reads)
            count = chance(c, 10) ? 4U : 3U;
        /* A snapshot refuses this check, and the model does not know when a transaction has one. */
        const bool checks = !c->transaction && only_reads && chance(c, 3);
        (void)sim_schema_step_add(
            c, checks ? "PRAGMA integrity_check({t})" : patterns[prng_below(rng, count)], true);
    }
}

/* Clients share the settings, so the request restores them. */
static void writes_draw(struct sim_schema_client *c)
{
    bool foreign_keys = !c->transaction && chance(c, 25), begins = !c->transaction && chance(c, 20);

    if (foreign_keys)
        (void)sim_schema_step_add(c, "PRAGMA foreign_keys=ON", false);
    if (begins)
        (void)sim_schema_step_add(c, "BEGIN", false);
    if (c->transaction) /* reads alone would continue after an error (reference/http-api.md, "Executing statements") */
        (void)sim_schema_step_add(c, "{insert}", true);
    mixture_draw(c, false);
    if (begins) {
        (void)sim_schema_step_add(c, "{savepoint}", false);
        (void)sim_schema_step_add(c, "{write}", true);
        (void)sim_schema_step_add(c, chance(c, 80) ? "COMMIT" : "{savepoint}", false);
        (void)sim_schema_step_add(c, "ROLLBACK", false);
    }
    if (foreign_keys)
        (void)sim_schema_step_add(c, "PRAGMA foreign_keys=OFF", false);
}

static void transaction_steps_draw(struct sim_schema_client *c)
{
    if (c->is_deferred && chance(c, 20))
        sim_schema_step_add(c, "SELECT random()", false)->is_random = true;
    if (!c->transaction && chance(c, 25))
        (void)sim_schema_step_add(c, "{savepoint}", false);
    if (c->is_deferred && chance(c, 50))
        (void)sim_schema_step_add(c, "{read}", true);
    else
        mixture_draw(c, false);
}

static void json_body_put(const struct sim_schema_client *c, struct sim_text *body)
{
    sim_text_add(body, "[");
    for (uint32_t i = 0; i < c->step_count; i++) {
        const struct sim_statement *s = &c->steps[i].statement;
        sim_text_separate(body);
        sim_text_add(body, "%s", s->binding == SIM_LITERALS ? "" : "[");
        sim_text_add_json(body, sim_text_slice(&s->sql));
        if (s->params.len)
            sim_text_add(body, s->binding == SIM_NAMED ? ",{%s}" : ", %s", s->params.data);
        sim_text_add(body, "%s", s->binding == SIM_LITERALS ? "" : "]");
    }
    sim_text_add(body, "]");
}

static bool option_draw(struct sim_schema_client *c, struct sim_text *target, const char *name,
                        uint32_t percent)
{
    bool on = chance(c, percent);

    if (on)
        sim_text_add(target, "&%s", name);
    return on;
}

/* Every read must include the earlier writes of this client. */
static void options_draw(struct sim_schema_client *c, struct sim_text *target)
{
    static const char *const levels[] = {"linearizable", "STRONG", "none", "weak", "auto"};
    uint64_t level = prng_below(&c->actor.rng, c->index ? 5 : 2);

    sim_text_add(target, "?raft_index&level=%s", levels[level]);
    if (level >= 2 && !c->handle[0])
        sim_text_add(target, "&wait_index=%llu", (ULL)c->index);
    c->form.associative = option_draw(c, target, "associative", 25);
    c->form.blob_array = option_draw(c, target, "blob_array", 25);
    c->form.qualify_columns = option_draw(c, target, "qualify_columns", 15);
    c->form.timings = option_draw(c, target, "timings", 15);
    c->phases = option_draw(c, target, "phases", 10);
    c->transaction = option_draw(c, target, "transaction", c->handle[0] && c->is_deferred ? 0 : 30);
    (void)option_draw(c, target, "pretty", 15);
    (void)option_draw(c, target, "retries=3", 30);
    (void)option_draw(c, target, "timeout=1.5s", 50);
}

static enum sim_endpoint endpoint_draw(struct sim_schema_client *c)
{
    if (c->handle[0])
        return SIM_REQUEST;
    if (!c->has_tables)
        return SIM_EXECUTE;
    return (enum sim_endpoint)prng_below(&c->actor.rng, 3);
}

static void statements_build(struct sim_schema_client *c)
{
    static const char *const paths[] = {"/db/execute", "/db/query", "/db/request"};
    struct sim_text target = {0}, header = {0}, body = {0};
    enum sim_endpoint endpoint = endpoint_draw(c);

    c->form.endpoint = endpoint;
    sim_text_add(&target, "%s%s", c->handle[0] ? "/db/transaction/" : paths[endpoint], c->handle);
    options_draw(c, &target);
    if (!c->has_tables)
        tables_draw(c);
    else if (c->handle[0])
        transaction_steps_draw(c);
    else if (endpoint == SIM_QUERY)
        mixture_draw(c, true);
    else
        writes_draw(c);
    c->keyed = !c->handle[0] && endpoint != SIM_QUERY && chance(c, 60);
    if (c->keyed)
        sim_text_add(&header, "Idempotency-Key: schema-%llu\r\n", (ULL)++c->keys);
    bool is_text = c->step_count == 1 && endpoint != SIM_REQUEST && chance(c, 40);
    bool get = is_text && endpoint == SIM_QUERY && chance(c, 50);
    if (get) {
        sim_text_add(&target, "&q=");
        sim_text_add_url(&target, sim_text_slice(&c->steps->statement.literal));
    } else if (is_text) {
        sim_text_add(&header, "Content-Type: text/plain\r\n");
        sim_text_put(&body, sim_text_slice(&c->steps->statement.literal));
    } else {
        json_body_put(c, &body);
    }
    sim_actor_build(&c->actor, get ? "GET" : "POST", target.data, sim_text_str(&header),
                    sim_text_slice(&body));
    sim_text_free(&target);
    sim_text_free(&header);
    sim_text_free(&body);
}

static void model_execute(struct sim_schema_client *c, const char *sql)
{
    (void)sqlite3_exec(c->model, sql, NULL, NULL, NULL);
}

/* reference/http-api.md, "Executing statements" and "Transactions within a request", and
 * docs/reference/transactions.md. Returns false if a statement has failed. */
static bool steps_expect(struct sim_schema_client *c, struct sim_text *out)
{
    bool held = c->handle[0] != '\0', failed = false;
    bool stops = c->transaction && c->form.endpoint != SIM_QUERY;

    for (uint32_t i = 0; i < c->step_count && !(failed && stops); i++) {
        if (held && sqlite3_get_autocommit(c->model))
            break;
        sim_text_separate(out);
        if (c->steps[i].is_random)
            sim_text_add(out, "\"*\"");
        else
            failed |= !sim_model_run(c->model, c->steps[i].statement.literal.data, &c->form, out);
    }
    return !failed;
}

static void statements_expect(struct sim_schema_client *c, struct sim_text *out)
{
    if (c->transaction)
        sim_model_request_begin(c->model);
    sim_text_add(out, "{\"results\":[");
    bool ok = steps_expect(c, out);
    sim_text_add(out, "]%s%s,\"%sraft_index\":\"*\"}", c->form.timings ? ",\"time\":\"*\"" : "",
                 c->phases ? ",\"phases\":{\"...\":0,\"total\":\"*\"}" : "",
                 c->form.endpoint == SIM_EXECUTE ? "" : "?");
    if (c->transaction)
        sim_model_request_end(c->model, ok);
}

/* ---- backups --------------------------------------------------------------------------------- */

static void backup_build(struct sim_schema_client *c)
{
    static const char *const forms[] = {"fmt=sql", "fmt=binary", "fmt=delete", "vacuum"};
    uint64_t form = c->kind == SIM_SCHEMA_DUMP ? 0 : prng_below(&c->actor.rng, 4);
    struct sim_text target = {0}, sql = {0};

    c->form.endpoint = form == 0 ? SIM_QUERY : SIM_EXECUTE; /* QUERY: it is text */
    sim_text_add(&target, "/db/backup?%s", forms[form]);
    if (c->kind == SIM_SCHEMA_DUMP) {
        sim_text_add(&target, "&tables=");
        sim_text_add(&sql, "SELECT upper(name)||',+'" SIM_MODEL_TABLES, c->generator.prefix);
        sim_model_collect(c->model, sql.data, &target);
        sim_text_truncate(&target, target.len - 2);
    }
    sim_actor_build(&c->actor, "GET", target.data, "", slice_str(""));
    sim_text_free(&target);
    sim_text_free(&sql);
}

static void backup_check(struct sim_schema_client *c, struct slice backup, bool is_text)
{
    sqlite3 *restored = sim_model_restore(backup, is_text);
    struct sim_text expected = {0}, found = {0};
    size_t at = 0;

    sim_evaluated(c->actor.sim, SIM_C16);
    sim_model_content(c->model, c->generator.prefix, &expected);
    if (restored)
        sim_model_content(restored, c->generator.prefix, &found);
    while (at < found.len && found.data[at] == expected.data[at])
        at++;
    size_t from = at > 60 ? at - 60 : 0;
    if (at < expected.len || at < found.len)
        sim_violate(c->actor.sim, SIM_C16, "a backup has %.130s, but the model has %.130s",
                    restored ? found.data + from : "an invalid format", expected.data + from);
    (void)sqlite3_close(restored);
    sim_text_free(&expected);
    sim_text_free(&found);
}

/* Loading the dump instead of the tables changes nothing, so the model stays as it is. */
static void load_build(struct sim_schema_client *c)
{
    struct sim_text sql = {0}, body = {0};

    sim_text_add(&sql, "SELECT 'DROP '||type||' '||name||';'" SIM_MODEL_TABLES,
                 c->generator.prefix);
    sim_model_collect(c->model, sql.data, &body);
    sim_text_put(&body, sim_text_slice(&c->dump));
    sim_text_truncate(&c->dump, 0);
    c->actor.http.rng = NULL; /* a text in chunks would be executed on a copy of the database */
    sim_actor_build(&c->actor, "POST", "/db/load", "", sim_text_slice(&body));
    c->actor.http.rng = &c->actor.rng;
    sim_text_free(&sql);
    sim_text_free(&body);
}

/* ---- the next request ------------------------------------------------------------------------ */

static enum sim_schema_request kind_draw(struct sim_schema_client *c)
{
    uint64_t dice = prng_below(&c->actor.rng, 100);

    if (c->handle[0] && c->is_stream)
        return SIM_SCHEMA_STREAM;
    if (c->handle[0] && c->abandons)
        return SIM_SCHEMA_ROLLBACK;
    if (c->handle[0] && dice < 40 && c->kind != SIM_SCHEMA_BEGIN)
        return c->rows_affected > 0 || dice < 10 ? SIM_SCHEMA_COMMIT : SIM_SCHEMA_ROLLBACK;
    if (c->dump.len)
        return SIM_SCHEMA_LOAD;
    if (c->handle[0] || !c->has_tables || dice < 66)
        return SIM_SCHEMA_STATEMENTS;
    if (dice < 80)
        return SIM_SCHEMA_BEGIN;
    if (dice < 94)
        return SIM_SCHEMA_STREAM;
    if (dice < 97)
        return SIM_SCHEMA_BACKUP;
    return SIM_SCHEMA_DUMP;
}

static void transaction_build(struct sim_schema_client *c)
{
    char target[128];

    if (c->kind == SIM_SCHEMA_BEGIN) {
        c->is_deferred = chance(c, 50);
        (void)snprintf(target, sizeof(target), "/db/transaction?mode=%s",
                       c->is_deferred ? "deferred" : "write");
    } else {
        (void)snprintf(target, sizeof(target), "/db/transaction/%s/%s", c->handle,
                       c->kind == SIM_SCHEMA_COMMIT ? "commit?raft_index" : "rollback");
    }
    sim_actor_build(&c->actor, "POST", target, "", slice_str(""));
}

static void request_build(struct sim_schema_client *c)
{
    c->kind = kind_draw(c);
    c->form = (struct sim_form){.endpoint = SIM_EXECUTE};
    c->step_count = c->attempts = 0;
    c->keyed = c->closes = false;
    c->is_atomic = true;
    if (!c->handle[0]) {
        c->is_stream = c->kind == SIM_SCHEMA_STREAM;
        c->abandons = false;
        c->rows_affected = 0;
        sim_model_reset(c->model);
        if (c->kind == SIM_SCHEMA_STREAM)
            model_execute(c, "PRAGMA foreign_keys=ON");
    }
    if (c->kind == SIM_SCHEMA_STATEMENTS)
        statements_build(c);
    else if (c->kind == SIM_SCHEMA_STREAM)
        sim_schema_stream_build(c);
    else if (c->kind == SIM_SCHEMA_LOAD)
        load_build(c);
    else if (c->kind >= SIM_SCHEMA_BACKUP)
        backup_build(c);
    else
        transaction_build(c);
}

static void next(struct sim_actor *a)
{
    struct sim_schema_client *c = (struct sim_schema_client *)a;
    struct sim_pool *pool = sim_pool_switch(NULL); /* the model outlives the host */

    if (!c->in_doubt)
        request_build(c);
    (void)sim_pool_switch(pool);
    /* Some responses are lost, so that stored outcomes are sent again. */
    bool loses = c->keyed && c->attempts++ == 0 && chance(c, 15);
    a->timeout_ns = loses ? prng_range(&a->rng, 1, 5 * ENV_MS_NS) : a->sim->plan.client_timeout_ns;
    sim_actor_send(a, NULL);
}

/* ---- responses ------------------------------------------------------------------------------- */

static int64_t last_number(const char *body, const char *name, int64_t otherwise)
{
    for (const char *at = strstr(body, name); at; at = strstr(at + 1, name))
        otherwise = strtoll(at + strlen(name) + strspn(at + strlen(name), "\": "), NULL, 10);
    return otherwise;
}

static void expected_put(struct sim_schema_client *c, struct sim_text *out)
{
    if (c->kind == SIM_SCHEMA_STATEMENTS) {
        statements_expect(c, out);
    } else if (c->kind == SIM_SCHEMA_STREAM) {
        sim_schema_stream_expect(c, out);
    } else if (c->kind == SIM_SCHEMA_BEGIN) {
        model_execute(c, "BEGIN");
        sim_text_add(out, "{\"transaction\":\"*\"}");
    } else if (c->kind == SIM_SCHEMA_LOAD) {
        sim_text_add(out, "{\"results\":[{\"?last_insert_id\":\"*\",\"?rows_affected\":\"*\"}]}");
    } else if (c->kind == SIM_SCHEMA_ROLLBACK ||
               sqlite3_exec(c->model, "COMMIT", NULL, NULL, NULL) == SQLITE_OK) {
        sim_text_add(out, "{\"results\":[],\"?raft_index\":\"*\"}");
    } else {
        sim_text_add(out, "\"an error with status 409\"");
    }
}

static void results_check(struct sim_schema_client *c, const struct sim_answer *a)
{
    struct sim_text expected = {0}, found = {0};
    size_t at;

    expected_put(c, &expected);
    sim_text_add(&found, c->form.endpoint == SIM_CURSOR ? "[%s" : "%s", a->body);
    for (at = 0; c->form.endpoint == SIM_CURSOR && at < found.len; at++)
        if (found.data[at] == '\n')
            found.data[at] = at + 1 < found.len ? ',' : ']';
    sim_evaluated(c->actor.sim, SIM_C16);
    if (!sim_json_matches(sim_text_slice(&expected), sim_text_slice(&found), &at)) {
        size_t from = at > 200 ? at - 200 : 0;
        world_trace(c->actor.sim->world, "expected %s", expected.data);
        sim_violate(c->actor.sim, SIM_C16, "a response differs from the model at the end of: %.*s",
                    (int)(at - from), found.data + from);
    }
    sim_text_free(&expected);
    sim_text_free(&found);
}

static void succeeded(struct sim_schema_client *c, const struct sim_answer *a)
{
    if (c->kind == SIM_SCHEMA_BACKUP || c->kind == SIM_SCHEMA_DUMP) {
        backup_check(c, slice_of(a->body, a->len), c->form.endpoint == SIM_QUERY);
        if (c->kind == SIM_SCHEMA_DUMP)
            sim_text_put(&c->dump, slice_of(a->body, a->len));
        return;
    }
    results_check(c, a);
    c->generator.known_id = last_number(a->body, "\"last_insert_id", c->generator.known_id);
    c->rows_affected += last_number(a->body, "\"rows_affected", 0);
    c->index = c->kind == SIM_SCHEMA_STREAM || c->kind == SIM_SCHEMA_LOAD
                   ? 0
                   : (uint64_t)last_number(a->body, "\"raft_index", (int64_t)c->index);
    if (!c->has_tables) {
        /* With the parameter transaction, an error takes the tables back too. */
        c->has_tables = !c->transaction || !strstr(a->body, "\"error\"");
        if (c->has_tables)
            c->dropped =
                c->dropped + DROPS_MAX < c->generation ? c->dropped + DROPS_MAX : c->generation - 1;
    }
    if (c->kind == SIM_SCHEMA_STATEMENTS)
        return;
    c->handle[0] = '\0';
    if (c->kind == SIM_SCHEMA_BEGIN || c->kind == SIM_SCHEMA_STREAM)
        (void)sscanf(a->body, "{\"%*[a-z]\":\"%63[0-9a-f]", c->handle);
}

/* A statement in a transaction cannot take effect, because the client will not commit. */
static bool may_change(const struct sim_schema_client *c)
{
    if (c->kind == SIM_SCHEMA_STATEMENTS)
        return !c->handle[0] && c->form.endpoint != SIM_QUERY;
    return c->kind == SIM_SCHEMA_COMMIT || c->kind == SIM_SCHEMA_STREAM ||
           c->kind == SIM_SCHEMA_LOAD;
}

static void failed(struct sim_schema_client *c, bool unknown)
{
    c->in_doubt = (c->in_doubt || unknown) && may_change(c);
    if (c->in_doubt && c->keyed && c->attempts < ATTEMPTS_MAX &&
        !c->actor.sim->plan.limits.keys_count)
        return;
    if (c->in_doubt)
        generation_begin(c);
    c->in_doubt = false;
    c->abandons = true;
    if (c->kind != SIM_SCHEMA_STATEMENTS)
        c->handle[0] = '\0';
}

/* A CREATE VIEW that was in doubt can run after the tables of its generation were dropped. Such a
 * view makes ALTER TABLE fail. Returns its generation; 0: the response does not name one. */
static uint32_t late_view_generation(const struct sim_schema_client *c, const char *body)
{
    static const char lead[] = "error in view g";
    const char *at = strstr(body, lead);
    uint32_t g = at ? (uint32_t)strtoul(at + strlen(lead), NULL, 10) : 0;

    return g < c->generation ? g : 0;
}

/* The model predicts the errors of SQL, including those of a whole request. libSQL has the codes of
 * SQLite for them; there the code SQL stands for a limit, which C15 checks. */
static bool has_results(const struct sim_answer *a)
{
    if (a->failure.rc == ERR_SQL)
        return !strstr(a->body, "ended by an operator");
    return !sim_failure_is_possible(a);
}

static void response_take(struct sim_schema_client *c, const struct sim_answer *a)
{
    struct sim *s = c->actor.sim;
    bool is_backup = c->kind == SIM_SCHEMA_BACKUP || c->kind == SIM_SCHEMA_DUMP;

    if (!a || (is_backup && a->status != 200)) {
        failed(c, c->actor.http.sent);
    } else if (!is_backup && late_view_generation(c, a->body)) {
        c->dropped = late_view_generation(c, a->body) - 1;
        generation_begin(c);
        c->in_doubt = false;
        c->abandons = true;
    } else if (is_backup || (a->status == 200 && has_results(a))) {
        c->in_doubt = false;
        succeeded(c, a);
    } else {
        if (strstr(a->body, "conflict:"))
            sim_violate(s, SIM_C13, "a transaction has a conflict, but no client shares its data");
        failed(c,
               !wire_changed_nothing(sim_failure_check(a)) || (a->status == 200 && !c->is_atomic));
    }
}

static uint64_t answered(struct sim_actor *a, const struct sim_answer *answer)
{
    struct sim_schema_client *c = (struct sim_schema_client *)a;
    struct sim_result *r = a->sim->result;
    struct sim_pool *pool = sim_pool_switch(NULL);

    response_take(c, answer);
    (void)sim_pool_switch(pool);
    r->ok += answer && answer->status == 200;
    return c->handle[0] ? 0 : prng_range(&a->rng, 1, 2 * a->sim->plan.think_ns);
}

/* ---- start and end --------------------------------------------------------------------------- */

void sim_schema_client_create(struct sim *s)
{
    if (!s->plan.generates_sql)
        return;
    struct sim_schema_client *c = calloc(1, sizeof(*c));
    s->schema_client = c;
    c->actor.next = next;
    c->actor.answered = answered;
    c->generator.rng = &c->actor.rng;
    generation_begin(c);
    sim_actor_start(&c->actor, s, "schema", s->plan.think_ns);
}

void sim_schema_client_check(struct sim *s, struct slice database)
{
    struct sim_schema_client *c = s->schema_client;

    if (!c || !c->has_tables || c->in_doubt || c->actor.http.due)
        return;
    sim_model_reset(c->model);
    backup_check(c, database, false);
}

void sim_schema_client_destroy(struct sim *s)
{
    struct sim_schema_client *c = s->schema_client;

    if (!c)
        return;
    for (uint32_t i = 0; i < SIM_SCHEMA_STEPS_MAX; i++)
        sim_statement_free(&c->steps[i].statement);
    (void)sqlite3_close(c->model);
    sim_text_free(&c->dump);
    sim_actor_fini(&c->actor);
    free(c);
}
