/* sim_sign_up_client.c — clients that run sign-ups (sim_sql.h) in the databases of the tenants, in all
 * modes that write, while the tenants write, fork, load, rename and drop them: oracle T3.
 *
 *   prepare ─► begin ─► account ─► count ─► login ─► link ─► commit ─► check ─► begin ─► …
 *      ▲         └────────┴─────────┴────────┴───────┴─► rollback ─►──┤
 *      └────────────────────────────── after a failure ───────────────┘
 *
 * Their tables have the names that they have in `default`, so a leader that confuses two databases also
 * confuses their claims and their reserved rowids. */
#include "sim_actor.h"
#include "sim_tenant_model.h"
#include "sim_transaction_protocol.h"
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

#define ULL unsigned long long

enum { THINK_MS = 500, TIMEOUT_MS = 3000 };

#define PREPARE_BODY                                                                               \
    "[\"CREATE TABLE IF NOT EXISTS account(id INTEGER PRIMARY KEY AUTOINCREMENT, login);"          \
    "CREATE TABLE IF NOT EXISTS login(id INTEGER PRIMARY KEY, account, op, miscount);"             \
    "CREATE TABLE IF NOT EXISTS pick(id INTEGER PRIMARY KEY, mark);"                               \
    "INSERT OR IGNORE INTO pick VALUES(4,0)\"]"

enum step { PREPARE, BEGIN, ACCOUNT, COUNT, LOGIN, LINK, COMMIT, ROLLBACK, CHECK };

struct sim_sign_up_client {
    struct sim_actor actor; /* must be the first field */
    enum step step;
    const struct sim_database *database; /* NULL: there was none */
    uint64_t number;                     /* of the last sign-up; no other client has it */

    struct sign_up {
        struct sim_session session;
        struct sim_visit visit;
        uint32_t loads; /* of its database, when it began */
        enum sim_mode mode;
        bool returns_count;
        int64_t account, count, login; /* as returned */
        enum sim_op_end end;
    } t;
};

/* ---- requests -------------------------------------------------------------------------------- */

/* Usually the oldest database, so that the clients meet. */
static const struct sim_database *database_draw(struct sim_actor *a)
{
    const struct sim_tenant_model *m = a->sim->tenants;
    const struct sim_database *found = NULL;

    for (const struct sim_database *d = m->databases; d < m->databases + m->count; d++)
        if (d->name && (!found || sim_actor_chance(a, 10)))
            found = d;
    return found;
}

static void plain_build(struct sim_sign_up_client *c, const char *name, const char *endpoint,
                        const char *body)
{
    char target[96];

    (void)snprintf(target, sizeof(target), "/databases/%s/db/%s&timeout=2s", name, endpoint);
    sim_actor_build(&c->actor, "POST", target, "", slice_str(body));
}

static void begin_build(struct sim_sign_up_client *c)
{
    struct sim_actor *a = &c->actor;
    struct sign_up *t = &c->t;

    c->number += SIM_SIGN_UP_CLIENTS;
    *t = (struct sign_up){.session = {.http = &a->http},
                          .visit = sim_visit_begin(c->database),
                          .loads = c->database->loads,
                          .end = SIM_END_FAIL};
    t->session.stream = sim_actor_chance(a, 30);
    t->returns_count = sim_actor_chance(a, 40);
    t->mode = (enum sim_mode)PICK(&a->rng, SIM_MODE_WRITE, SIM_MODE_DEFERRED, SIM_MODE_EXCLUSIVE,
                                  SIM_MODE_CONCURRENT, SIM_MODE_CONCURRENT, SIM_MODE_CONCURRENT);
    (void)snprintf(t->session.prefix, sizeof(t->session.prefix), "/databases/%s",
                   t->visit.name->text);
    sim_session_begin(&t->session, t->mode, &a->request);
}

static void statement_build(struct sim_sign_up_client *c)
{
    const struct sign_up *t = &c->t;
    char sql[SIM_SQL_MAX];

    if (c->step == ACCOUNT)
        (void)snprintf(sql, sizeof(sql), "INSERT INTO account DEFAULT VALUES RETURNING id");
    else if (c->step == COUNT)
        (void)snprintf(sql, sizeof(sql), SIM_SQL_COUNT_SIGN_UP "%s",
                       t->returns_count ? " RETURNING mark" : "");
    else if (c->step == LOGIN)
        (void)snprintf(sql, sizeof(sql),
                       "INSERT INTO login VALUES(NULL,%lld,%llu,%s-%lld) RETURNING id",
                       (long long)t->account, (ULL)c->number,
                       t->returns_count ? SIM_SQL_SIGN_UPS : "0", (long long)t->count);
    else
        (void)snprintf(sql, sizeof(sql), "UPDATE account SET login=%lld WHERE id=%lld",
                       (long long)t->login, (long long)t->account);
    sim_session_execute(&t->session, &sql, 1, &c->actor.request);
}

static void check_build(struct sim_sign_up_client *c)
{
    char body[SIM_SQL_MAX];

    (void)snprintf(body, sizeof(body),
                   "[\"SELECT " SIM_SQL_SIGN_UP_DEFECTS
                   ",(SELECT count(*) FROM login WHERE op=%llu)\"]",
                   (ULL)c->number);
    plain_build(c, c->t.visit.name->text, "query?level=linearizable", body);
}

static void next(struct sim_actor *a)
{
    struct sim_sign_up_client *c = (struct sim_sign_up_client *)a;

    if (c->step == BEGIN || (c->step == PREPARE && !(c->database && c->database->name)))
        c->database = database_draw(a);
    if (!c->database) /* the request fails */
        c->step = PREPARE;
    /* The last rollback must not be lost, because no later write would free the writer. */
    if (c->step == BEGIN && a->sim->faults_over)
        c->step = PREPARE;
    if (c->step == PREPARE)
        plain_build(c, c->database ? c->database->name->text : "none", "execute?transaction",
                    PREPARE_BODY);
    else if (c->step == BEGIN)
        begin_build(c);
    else if (c->step == COMMIT)
        sim_session_commit(&c->t.session, 0, &a->request);
    else if (c->step == ROLLBACK)
        sim_session_rollback(&c->t.session, &a->request);
    else if (c->step == CHECK)
        check_build(c);
    else
        statement_build(c);
    sim_actor_send(a, NULL);
}

/* ---- responses ------------------------------------------------------------------------------- */

static void require(struct sim_sign_up_client *c, bool holds, const char *fault)
{
    sim_evaluated(c->actor.sim, SIM_T3);
    if (!holds)
        sim_violate(c->actor.sim, SIM_T3, "sign-up %llu in %s: %s", (ULL)c->number,
                    c->t.visit.name->text, fault);
}

/* row: the defects of all sign-ups, and the number of logins of the last one. */
static void outcome_check(struct sim_sign_up_client *c, const int64_t *row)
{
    const struct sign_up *t = &c->t;
    const struct sim_database *d = t->visit.database;
    const bool may_be_loaded = d->loads != t->loads || d->loads % 2 != 0 || d->frozen;

    require(c, row[0] == 0, "the sign-ups lack the ids or the counts that their clients saw");
    require(c, row[1] <= (t->end != SIM_END_FAIL), "it has more effects than its outcome allows");
    if (t->end == SIM_END_OK && sim_visit_is_exact(&t->visit) && !may_be_loaded)
        require(c, row[1] == 1, "it was committed, but is missing");
}

static void result_take(struct sim_sign_up_client *c, const struct sim_results *r)
{
    struct sign_up *t = &c->t;

    if (c->step == ACCOUNT)
        t->account = r->rows[0][0];
    else if (c->step == COUNT)
        t->count = r->rows[0][0];
    else if (c->step == LOGIN)
        t->login = r->rows[0][0];
    else if (c->step == COMMIT)
        t->end = SIM_END_OK;
    else if (c->step == CHECK)
        outcome_check(c, r->rows[0]);
    sim_probe(c->actor.sim, SIM_PROBE_TENANT_SIGN_UP, c->step == COMMIT);
}

static void failure_take(struct sim_sign_up_client *c, const struct sim_results *r)
{
    const bool is_conflict = c->step != PREPARE && strstr(r->error, "conflict: ");

    sim_probe(c->actor.sim, SIM_PROBE_TENANT_CONFLICT, is_conflict);
    if (is_conflict)
        require(c, c->t.mode != SIM_MODE_EXCLUSIVE, "it is exclusive, but has a conflict");
    if (c->step == COMMIT && !is_conflict)
        c->t.end = SIM_END_INFO;
}

/* After a failure, the write of PREPARE also frees the writer if the rollback was lost. */
static enum step step_after(const struct sim_sign_up_client *c, bool has_failed)
{
    if (c->step == CHECK)
        return has_failed || c->t.end != SIM_END_OK ? PREPARE : BEGIN;
    if (c->step == COMMIT || c->step == ROLLBACK)
        return CHECK;
    if (!has_failed)
        return (enum step)(c->step + 1);
    if (c->step == PREPARE)
        return PREPARE;
    return c->t.session.handle[0] ? ROLLBACK : CHECK;
}

static uint64_t answered(struct sim_actor *a, const struct sim_answer *answer)
{
    struct sim_sign_up_client *c = (struct sim_sign_up_client *)a;
    struct sim_session plain = {.http = &a->http};
    struct sim_results r = {.failed = true};

    if (answer)
        sim_session_read(c->step == PREPARE || c->step == CHECK ? &plain : &c->t.session, answer,
                         &r);
    if (r.failed)
        failure_take(c, &r);
    else
        result_take(c, &r);
    c->step = step_after(c, r.failed);
    /* The pause after a returned count lets the other client change it. */
    if (c->step <= BEGIN || (c->step == LOGIN && c->t.returns_count))
        return prng_range(&a->rng, 1, THINK_MS) * ENV_MS_NS;
    const uint64_t idle_ns = a->sim->plan.holder_idle_ms * ENV_MS_NS;
    return sim_actor_chance(a, 25) ? prng_below(&a->rng, 3 * idle_ns) : 0;
}

/* ---- start and end --------------------------------------------------------------------------- */

void sim_sign_up_clients_create(struct sim *s)
{
    for (uint32_t i = 0; s->tenants && i < SIM_SIGN_UP_CLIENTS; i++) {
        struct sim_sign_up_client *c = s->tenants->sign_up_clients[i] = calloc(1, sizeof(*c));
        char name[24];
        ASSERT(c);
        c->number = i;
        c->actor = (struct sim_actor){
            .next = next, .answered = answered, .timeout_ns = TIMEOUT_MS * ENV_MS_NS};
        (void)snprintf(name, sizeof(name), "signup%u", i + 1);
        sim_actor_start(&c->actor, s, name, THINK_MS * ENV_MS_NS);
        c->actor.http.is_of_tenant = true;
    }
}

void sim_sign_up_clients_destroy(struct sim *s)
{
    for (uint32_t i = 0; s->tenants && i < SIM_SIGN_UP_CLIENTS; i++) {
        sim_actor_fini(&s->tenants->sign_up_clients[i]->actor);
        free(s->tenants->sign_up_clients[i]);
    }
}
