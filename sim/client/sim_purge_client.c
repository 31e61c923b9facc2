/* sim_purge_client.c — a client that fills tables, and deletes or updates some of their rows with
 * rq/stepwise.h. It repeats requests that fail, and sometimes forgets its run and continues it, like a shell
 * that was killed. Oracle C22 compares the tables with the effect of the whole statement.
 *
 * The first table is large enough to get statistics, so the leader gathers them beside the steps. */
#include "sim_actor.h"
#include "sim_failure.h"
#include "sim_model.h"
#include <rq/stepwise.h>
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

enum {
    TABLES_MAX = 6,
    FIRST_ROWS = 1500,
    TABLE_PAUSE_MS = 400,
    LAST_PAUSE_S = 24 * 3600, /* outlasts the run */
    RESPONSE_BYTES_MAX = 1024 * 1024,
};

struct purged_table {
    uint32_t rows, divisor; /* the statement selects the rows whose n it divides */
    bool deletes;           /* otherwise it adds 1 to v */
    bool has_rowid;
    enum { TABLE_FILLING, TABLE_RUNNING, TABLE_FINISHED } stage;
};

struct sim_purge_client {
    struct sim_actor actor; /* must be the first field */
    struct purged_table tables[TABLES_MAX];
    uint32_t table_count;

    struct stepwise *run; /* of the last table; its memory ends with the host */
    bool has_stepped;     /* then that table is never begun again */
    uint32_t key;         /* of the present request */
};

static struct purged_table *table_of(struct sim_purge_client *c)
{
    return &c->tables[c->table_count - 1];
}

static void table_begin(struct sim_purge_client *c)
{
    struct prng *r = &c->actor.rng;
    struct purged_table *t = &c->tables[c->table_count++];

    t->rows = c->table_count == 1 ? FIRST_ROWS : (uint32_t)prng_range(r, 1, 800);
    t->divisor = (uint32_t)prng_range(r, 1, 3);
    t->deletes = sim_actor_chance(&c->actor, 30);
    t->has_rowid = sim_actor_chance(&c->actor, 50);
    c->has_stepped = false;
}

static void run_begin(struct sim_purge_client *c, bool continues)
{
    const struct purged_table *t = table_of(c);
    struct sim_text sql = {0};

    sim_text_add(&sql, "%s purge_%u %s WHERE n %% %u = 0", t->deletes ? "DELETE FROM" : "UPDATE",
                 c->table_count, t->deletes ? "" : "SET v = v + 1", t->divisor);
    stepwise_destroy(c->run);
    const int rc = stepwise_create(&c->run, sim_text_slice(&sql), continues, NULL);
    ASSERT(rc == 0);
    sim_text_free(&sql);
    c->key++;
}

/* ---- requests -------------------------------------------------------------------------------- */

/* A late repetition must not bring deleted rows back, so it fails at the table that exists. */
static void filling_build(struct sim_purge_client *c)
{
    const struct purged_table *t = table_of(c);
    struct sim_text body = {0};

    sim_text_add(&body,
                 "[\"CREATE TABLE purge_%u(n INTEGER, v, PRIMARY KEY(%s\",\"WITH RECURSIVE c(n) AS "
                 "(SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT %u) INSERT INTO purge_%u(n, v) "
                 "SELECT n, 0 FROM c\"]",
                 c->table_count, t->has_rowid ? "n))" : "n DESC)) WITHOUT ROWID", t->rows,
                 c->table_count);
    sim_actor_build(&c->actor, "POST", "/db/execute?transaction", "", sim_text_slice(&body));
    sim_text_free(&body);
}

static void step_build(struct sim_purge_client *c)
{
    const struct stepwise_request r = stepwise_request(c->run);
    struct sim_text target = {0}, header = {0};

    sim_text_add(&target, "/%s", r.path);
    if (r.needs_key)
        sim_text_add(&header, "Idempotency-Key: purge-%u\r\n", c->key);
    c->has_stepped |= stepwise_status(c->run).stage == STEPWISE_UNFINISHED;
    sim_actor_build(&c->actor, "POST", target.data, sim_text_str(&header), r.body);
    sim_text_free(&target);
    sim_text_free(&header);
}

static void next(struct sim_actor *a)
{
    struct sim_purge_client *c = (struct sim_purge_client *)a;

    a->timeout_ns = a->sim->plan.client_timeout_ns;
    if (table_of(c)->stage == TABLE_FILLING)
        filling_build(c);
    else
        step_build(c);
    /* It gives up early, so a step is often executed again, or overtaken by the next one. */
    if (c->has_stepped && sim_actor_chance(a, 15))
        a->timeout_ns = prng_range(&a->rng, 1, 10 * ENV_MS_NS);
    sim_actor_send(a, NULL);
}

/* ---- responses ------------------------------------------------------------------------------- */

static void filling_take(struct sim_purge_client *c, const struct sim_answer *a)
{
    if (strstr(a->body, "\"error\"") && !strstr(a->body, "already exists"))
        return;
    table_of(c)->stage = TABLE_RUNNING;
    run_begin(c, false);
}

static void finish(struct sim_purge_client *c)
{
    struct purged_table *t = table_of(c);
    const struct stepwise_status status = stepwise_status(c->run);

    t->stage = TABLE_FINISHED;
    if (status.stage == STEPWISE_FINISHED && status.changed != t->rows / t->divisor)
        sim_violate(c->actor.sim, SIM_C22, "the run on purge_%u reports %llu rows instead of %u",
                    c->table_count, (unsigned long long)status.changed, t->rows / t->divisor);
}

/* After an error, it does what the message tells a user. */
static void step_take(struct sim_purge_client *c, const struct sim_answer *a)
{
    struct arena arena;
    struct err_text why;

    arena_init(&arena, RESPONSE_BYTES_MAX);
    const int rc = stepwise_take(c->run, json_value_parse(slice_of(a->body, a->len), &arena), &why);
    arena_fini(&arena);
    c->key++;
    if (rc == ERR_INVALID)
        sim_violate(c->actor.sim, SIM_C22, "a valid run is refused: %s", why.text);
    else if (stepwise_status(c->run).stage == STEPWISE_FINISHED ||
             (rc == ERR_NOT_FOUND && c->has_stepped))
        finish(c);
    else if (rc != 0 || (c->has_stepped && sim_actor_chance(&c->actor, 10)))
        run_begin(c, rc != ERR_NOT_FOUND);
}

static uint64_t answered(struct sim_actor *a, const struct sim_answer *answer)
{
    struct sim_purge_client *c = (struct sim_purge_client *)a;
    const struct purged_table *t = table_of(c);
    const int rc = answer ? sim_failure_of(answer).rc : ERR_RESET;

    if (answer && rc != 0 && rc != ERR_SQL)
        (void)sim_failure_check(answer);
    if (answer && answer->status == 200 && (rc == 0 || rc == ERR_SQL)) {
        if (t->stage == TABLE_FILLING)
            filling_take(c, answer);
        else
            step_take(c, answer);
    } else if (t->stage == TABLE_RUNNING && rc == ERR_KEY_LOST) {
        run_begin(c, true);
    }
    if (t->stage != TABLE_FINISHED)
        return prng_range(&a->rng, 1, a->sim->plan.think_ns);
    if (c->table_count == TABLES_MAX)
        return LAST_PAUSE_S * ENV_S_NS;
    table_begin(c);
    return prng_range(&a->rng, 1, TABLE_PAUSE_MS * ENV_MS_NS);
}

/* ---- C22 ------------------------------------------------------------------------------------- */

/* Returns -1 if the query fails. */
static int64_t count_of(sqlite3 *copy, char *sql)
{
    sqlite3_stmt *s = NULL;
    int64_t count = -1;

    if (sqlite3_prepare_v2(copy, sql, -1, &s, NULL) == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        count = sqlite3_column_int64(s, 0);
    (void)sqlite3_finalize(s);
    sqlite3_free(sql);
    return count;
}

/* The progress table of an unfinished run says how many rows are changed. Without one, the run has either
 * not begun, or has ended. */
static void table_check(struct sim *s, sqlite3 *copy, const struct purged_table *t, uint32_t number)
{
    const int64_t selected = t->rows / t->divisor;
    const int64_t others =
        count_of(copy, sqlite3_mprintf("SELECT count(*) FROM purge_%u WHERE n %% %u AND v = 0",
                                       number, t->divisor));
    const int64_t untouched =
        count_of(copy, sqlite3_mprintf("SELECT count(*) FROM purge_%u WHERE n %% %u = 0 AND v = 0",
                                       number, t->divisor));
    const int64_t sum = count_of(copy, sqlite3_mprintf("SELECT total(v) FROM purge_%u", number));
    const int64_t stated =
        count_of(copy, sqlite3_mprintf("SELECT changed FROM _stepwise_purge_%u", number));
    const int64_t changed = selected - untouched;

    sim_evaluated(s, SIM_C22);
    if (others != t->rows - selected || sum != (t->deletes ? 0 : changed))
        sim_violate(s, SIM_C22, "rows of purge_%u were changed twice, or without being selected",
                    number);
    else if (t->stage == TABLE_FINISHED && untouched != 0)
        sim_violate(s, SIM_C22, "the run on purge_%u has left out %lld rows", number,
                    (long long)untouched);
    else if (stated >= 0 ? stated != changed && t->stage != TABLE_FINISHED
                         : changed != 0 && changed != selected)
        sim_violate(s, SIM_C22, "%lld rows of purge_%u are changed, but its progress says %lld",
                    (long long)changed, number, (long long)stated);
}

void sim_purge_client_check(struct sim *s, sqlite3 *copy)
{
    const struct sim_purge_client *c = s->files.purger;

    for (uint32_t i = 0; i < c->table_count; i++)
        if (c->tables[i].stage != TABLE_FILLING)
            table_check(s, copy, &c->tables[i], i + 1);
    sim_probe(s, SIM_PROBE_STATISTICS_GATHERED,
              count_of(copy, sqlite3_mprintf("SELECT count(*) FROM sqlite_stat1"
                                             " WHERE tbl = 'purge_1'")) > 0);
}

/* ---- start and end --------------------------------------------------------------------------- */

void sim_purge_client_create(struct sim *s)
{
    if (!s->plan.purges)
        return;
    struct sim_purge_client *c = s->files.purger = calloc(1, sizeof(*c));
    ASSERT(c);
    c->actor.next = next;
    c->actor.answered = answered;
    sim_actor_start(&c->actor, s, "purger", TABLE_PAUSE_MS * ENV_MS_NS);
    table_begin(c);
}

void sim_purge_client_destroy(struct sim *s)
{
    struct sim_purge_client *c = s->files.purger;

    if (!c)
        return;
    sim_actor_fini(&c->actor);
    free(c);
}
