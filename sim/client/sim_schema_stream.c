/* sim_schema_stream.c — generated requests of a libSQL stream, and their expected responses. A
 * stream must behave like one connection to SQLite, so the model executes the same statements,
 * including those that control transactions. */
#include "sim_schema_client.h"
#include <rq/util/assert.h>

enum item_kind {
    ITEM_EXECUTE,
    ITEM_STORED, /* store_sql, execute, close_sql */
    ITEM_BATCH,
    ITEM_TRANSACTION, /* a batch from BEGIN to COMMIT, as client.batch() sends it */
    ITEM_SEQUENCE,
    ITEM_DESCRIBE,
    ITEM_AUTOCOMMIT,
};
enum condition { IF_ALWAYS, IF_OK, IF_NOT_OK, IF_ERROR, IF_AND, IF_OR, IF_AUTOCOMMIT, IF_COUNT };

struct sim_schema_step *sim_schema_step_add(struct sim_schema_client *c, const char *pattern,
                                            bool may_bind)
{
    ASSERT(c->step_count < SIM_SCHEMA_STEPS_MAX);
    struct sim_schema_step *s = &c->steps[c->step_count++];

    *s = (struct sim_schema_step){.statement = s->statement};
    sim_sql_generate(&c->generator, pattern,
                     may_bind ? (enum sim_binding)prng_below(&c->actor.rng, 3) : SIM_LITERALS,
                     &s->statement);
    return s;
}

/* ---- drawing --------------------------------------------------------------------------------- */

static const char *pattern_draw(struct sim_schema_client *c, bool controls)
{
    static const char *const patterns[] = {
        "{write}",   "{write}",   "{write}",  "{write}",
        "{read}",    "{read}",    "{alter}",  "SELECT last_insert_rowid() AS id",
        "{control}", "{control}", "{control}"};
    size_t count = sizeof(patterns) / sizeof(patterns[0]);

    return patterns[prng_below(&c->actor.rng, controls ? count : count - 3)];
}

static void batch_draw(struct sim_schema_client *c)
{
    struct prng *rng = &c->actor.rng;

    for (uint32_t i = 0, count = (uint32_t)prng_range(rng, 1, 4); i < count; i++) {
        struct sim_schema_step *s = sim_schema_step_add(c, pattern_draw(c, true), true);
        s->no_rows = sim_actor_chance(&c->actor, 10);
        s->condition = i > 0 ? (uint32_t)prng_below(rng, IF_COUNT) : IF_ALWAYS;
        s->first = i > 0 ? (uint32_t)prng_below(rng, i) : 0;
        s->second = i > 0 ? i - 1 : 0;
    }
}

static void transaction_draw(struct sim_schema_client *c)
{
    uint32_t commit = (uint32_t)prng_range(&c->actor.rng, 1, 3);

    (void)sim_schema_step_add(c, "BEGIN IMMEDIATE", false);
    for (uint32_t i = 1; i <= commit + 1; i++) {
        const char *pattern = "ROLLBACK";
        if (i < commit)
            pattern = pattern_draw(c, false);
        else if (i == commit)
            pattern = "COMMIT";
        struct sim_schema_step *s = sim_schema_step_add(c, pattern, true);
        s->condition = i <= commit ? IF_OK : IF_NOT_OK;
        s->first = i - 1;
    }
}

static void item_draw(struct sim_schema_client *c, enum item_kind kind)
{
    struct sim_schema_item *item = &c->items[c->item_count++];

    *item = (struct sim_schema_item){.kind = kind, .first = c->step_count};
    if (kind == ITEM_BATCH)
        batch_draw(c);
    else if (kind == ITEM_TRANSACTION)
        transaction_draw(c);
    else if (kind == ITEM_SEQUENCE)
        (void)sim_schema_step_add(c, "{control};{alter};{insert};{control};{read}", false);
    else if (kind == ITEM_DESCRIBE)
        (void)sim_schema_step_add(c, sim_actor_chance(&c->actor, 50) ? "{read}" : "{write}", true);
    else if (kind != ITEM_AUTOCOMMIT)
        (void)sim_schema_step_add(c, pattern_draw(c, true), true);
    item->count = c->step_count - item->first;
}

static void items_draw(struct sim_schema_client *c)
{
    static const enum item_kind kinds[] = {
        ITEM_BATCH,  ITEM_TRANSACTION, ITEM_EXECUTE,  ITEM_EXECUTE,  ITEM_EXECUTE,
        ITEM_STORED, ITEM_EXECUTE,     ITEM_SEQUENCE, ITEM_DESCRIBE, ITEM_AUTOCOMMIT};
    struct sim_actor *a = &c->actor;
    bool cursor = c->form.endpoint == SIM_CURSOR;
    uint64_t count = cursor || sim_actor_chance(a, 60) ? 1 : prng_range(&a->rng, 2, 3);

    c->item_count = 0;
    if (!c->handle[0] && !cursor && sim_actor_chance(a, 50)) {
        c->items[c->item_count++] = (struct sim_schema_item){.kind = ITEM_EXECUTE, .count = 1};
        (void)sim_schema_step_add(c, "PRAGMA foreign_keys=OFF", false);
    }
    while (c->item_count < count)
        item_draw(c, kinds[prng_below(&a->rng, cursor ? 2 : sizeof(kinds) / sizeof(kinds[0]))]);
    c->closes = !cursor && sim_actor_chance(a, 20);
    c->is_atomic =
        count == 1 && c->items[0].kind != ITEM_BATCH && c->items[0].kind != ITEM_SEQUENCE;
}

/* ---- the request ----------------------------------------------------------------------------- */

static void statement_put(struct sim_text *out, const struct sim_schema_step *s, bool stored)
{
    const struct sim_statement *x = &s->statement;

    sim_text_add(out, stored ? "\"stmt\":{\"sql_id\":-5" : "\"stmt\":{\"sql\":");
    if (!stored)
        sim_text_add_json(out, sim_text_slice(&x->sql));
    sim_text_add(out, ",\"%sargs\":[%s]%s}", x->binding == SIM_NAMED ? "named_" : "",
                 sim_text_str(&x->args), s->no_rows ? ",\"want_rows\":false" : "");
}

static void condition_put(struct sim_text *out, const struct sim_schema_step *s)
{
    sim_text_add(out, "\"condition\":");
    if (s->condition == IF_ALWAYS)
        sim_text_add(out, "null");
    else if (s->condition == IF_AUTOCOMMIT)
        sim_text_add(out, "{\"type\":\"is_autocommit\"}");
    else if (s->condition == IF_NOT_OK)
        sim_text_add(out, "{\"type\":\"not\",\"cond\":{\"type\":\"ok\",\"step\":%u}}", s->first);
    else if (s->condition == IF_OK || s->condition == IF_ERROR)
        sim_text_add(out, "{\"type\":\"%s\",\"step\":%u}", s->condition == IF_OK ? "ok" : "error",
                     s->first);
    else
        sim_text_add(out,
                     "{\"type\":\"%s\",\"conds\":[{\"type\":\"ok\",\"step\":%u},"
                     "{\"type\":\"error\",\"step\":%u}]}",
                     s->condition == IF_AND ? "and" : "or", s->first, s->second);
}

static void batch_put(struct sim_text *out, const struct sim_schema_step *steps, uint32_t count)
{
    sim_text_add(out, "\"batch\":{\"steps\":[");
    for (uint32_t i = 0; i < count; i++) {
        sim_text_add(out, i ? ",{" : "{");
        condition_put(out, &steps[i]);
        sim_text_add(out, ",");
        statement_put(out, &steps[i], false);
        sim_text_add(out, "}");
    }
    sim_text_add(out, "]}");
}

static void item_put(struct sim_text *out, const struct sim_schema_item *item,
                     const struct sim_schema_step *steps)
{
    static const char *const starts[] = {[ITEM_EXECUTE] = "execute\",",
                                         [ITEM_STORED] = "store_sql\",\"sql_id\":-5,\"sql\":",
                                         [ITEM_BATCH] = "batch\",",
                                         [ITEM_TRANSACTION] = "batch\",",
                                         [ITEM_SEQUENCE] = "sequence\",\"sql\":",
                                         [ITEM_DESCRIBE] = "describe\",\"sql\":",
                                         [ITEM_AUTOCOMMIT] = "get_autocommit\""};

    sim_text_separate(out);
    sim_text_add(out, "{\"type\":\"%s", starts[item->kind]);
    if (item->kind == ITEM_EXECUTE)
        statement_put(out, steps, false);
    else if (item->kind == ITEM_BATCH || item->kind == ITEM_TRANSACTION)
        batch_put(out, steps, item->count);
    else if (item->kind != ITEM_AUTOCOMMIT)
        sim_text_add_json(out, sim_text_slice(&steps->statement.sql));
    if (item->kind == ITEM_STORED) {
        sim_text_add(out, "},{\"type\":\"execute\",");
        statement_put(out, steps, true);
        sim_text_add(out, "},{\"type\":\"close_sql\",\"sql_id\":-5");
    }
    sim_text_add(out, "}");
}

void sim_schema_stream_build(struct sim_schema_client *c)
{
    bool cursor = sim_actor_chance(&c->actor, 15);
    struct sim_text body = {0};

    c->form.endpoint = cursor ? SIM_CURSOR : SIM_PIPELINE;
    items_draw(c);
    sim_text_add(&body, c->handle[0] ? "{\"baton\":\"%s\"," : "{%s", c->handle);
    if (cursor) {
        batch_put(&body, c->steps, c->step_count);
    } else {
        sim_text_add(&body, "\"requests\":[");
        for (uint32_t i = 0; i < c->item_count; i++)
            item_put(&body, &c->items[i], c->steps + c->items[i].first);
        sim_text_add(&body, c->closes ? ",{\"type\":\"close\"}]" : "]");
    }
    sim_text_add(&body, "}");
    sim_actor_build(&c->actor, "POST", cursor ? "/v3/cursor" : "/v3/pipeline", "",
                    sim_text_slice(&body));
    sim_text_free(&body);
}

/* ---- the expected response ------------------------------------------------------------------- */

static bool condition_met(const struct sim_schema_client *c, const struct sim_schema_step *steps,
                          const struct sim_schema_step *s)
{
    const bool met[IF_COUNT] = {
        [IF_ALWAYS] = true,
        [IF_OK] = steps[s->first].succeeded,
        [IF_NOT_OK] = !steps[s->first].succeeded,
        [IF_ERROR] = steps[s->first].failed,
        [IF_AND] = steps[s->first].succeeded && steps[s->second].failed,
        [IF_OR] = steps[s->first].succeeded || steps[s->second].failed,
        [IF_AUTOCOMMIT] = sqlite3_get_autocommit(c->model),
    };
    return met[s->condition];
}

/* Appends results and errors of a batch; for a cursor all is in `results`. */
static void batch_expect(struct sim_schema_client *c, const struct sim_schema_item *item,
                         struct sim_text *results, struct sim_text *errors)
{
    struct sim_schema_step *steps = c->steps + item->first;
    struct sim_form form = c->form;
    struct sim_text one = {0};

    form.any_id = item->kind == ITEM_TRANSACTION && sqlite3_get_autocommit(c->model);
    for (form.step = 0; form.step < item->count; form.step++) {
        struct sim_schema_step *s = &steps[form.step];
        bool runs = condition_met(c, steps, s);
        /* The last ROLLBACK also succeeds after OR ROLLBACK. */
        if (runs && form.any_id && form.step + 1 == item->count)
            (void)sqlite3_exec(c->model, "BEGIN", NULL, NULL, NULL);
        form.no_rows = s->no_rows;
        sim_text_truncate(&one, 0);
        s->succeeded = runs && sim_model_run(c->model, s->statement.literal.data, &form, &one);
        s->failed = runs && !s->succeeded;
        if (form.endpoint == SIM_CURSOR) {
            sim_text_add(results, "%s%s", runs ? "," : "", sim_text_str(&one));
            continue;
        }
        sim_text_add(results, "%s%s", form.step ? "," : "", s->succeeded ? one.data : "null");
        sim_text_add(errors, "%s%s", form.step ? "," : "", s->failed ? one.data : "null");
    }
    sim_text_free(&one);
}

static void response_put(struct sim_text *out, const char *type, const char *rest)
{
    sim_text_separate(out);
    sim_text_add(out, "{\"type\":\"ok\",\"response\":{\"type\":\"%s\"%s}}", type, rest);
}

static void item_expect(struct sim_schema_client *c, const struct sim_schema_item *item,
                        struct sim_text *out)
{
    static const char *const types[] = {"execute",  "execute",  "batch",         "batch",
                                        "sequence", "describe", "get_autocommit"};
    const struct sim_statement *s = &c->steps[item->first].statement;
    struct sim_text result = {0}, errors = {0};
    bool ok = true;

    sim_text_add(&result, ",\"result\":");
    size_t start = result.len;
    if (item->kind == ITEM_BATCH || item->kind == ITEM_TRANSACTION) {
        sim_text_add(&result, "{\"step_results\":[");
        batch_expect(c, item, &result, &errors);
        sim_text_add(&result, "],\"step_errors\":[%s]}", errors.data);
    } else if (item->kind == ITEM_DESCRIBE) {
        ok = sim_model_describe(c->model, s->sql.data, &result);
    } else if (item->kind == ITEM_AUTOCOMMIT) {
        sim_text_truncate(&result, 0);
        sim_text_add(&result, ",\"is_autocommit\":%s",
                     sqlite3_get_autocommit(c->model) ? "true" : "false");
    } else {
        ok = sim_model_run(c->model, s->literal.data, &c->form, &result);
    }
    if (item->kind == ITEM_STORED)
        response_put(out, "store_sql", "");
    if (ok) {
        response_put(out, types[item->kind], item->kind == ITEM_SEQUENCE ? "" : result.data);
    } else {
        sim_text_separate(out);
        sim_text_add(out, "{\"type\":\"error\",\"error\":%s}", result.data + start);
    }
    if (item->kind == ITEM_STORED)
        response_put(out, "close_sql", "");
    sim_text_free(&result);
    sim_text_free(&errors);
}

void sim_schema_stream_expect(struct sim_schema_client *c, struct sim_text *out)
{
    if (c->form.endpoint == SIM_CURSOR) {
        sim_text_add(out, "[{\"baton\":\"*\",\"base_url\":null}");
        batch_expect(c, c->items, out, NULL);
        sim_text_add(out, ",{\"type\":\"replication_index\",\"replication_index\":null}]");
        return;
    }
    sim_text_add(out, "{\"baton\":%s,\"base_url\":null,\"results\":[",
                 c->closes ? "null" : "\"*\"");
    for (uint32_t i = 0; i < c->item_count; i++)
        item_expect(c, &c->items[i], out);
    if (c->closes)
        response_put(out, "close", "");
    sim_text_add(out, "]}");
}
