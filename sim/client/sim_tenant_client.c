/* sim_tenant_client.c — clients that create, use, fork, rename and drop databases
 * (sim_tenant_model.h). While one of them changes a database, the others read it and write to its
 * padding, so requests race with each change. All databases use the same idempotency keys. */
#include "sim_actor.h"
#include "sim_cause.h"
#include "sim_failure.h"
#include "sim_tenant_model.h"
#include <rq/util/assert.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

enum { LIVE_MIN = 2, LIVE_MAX = 5, LOADED_ROWS = 2, THINK_MS = 150, TIMEOUT_MS = 3000 };

/* `default` has a table of this name too, so its consumers would notice a change of a tenant. */
#define TABLE "CREATE TABLE IF NOT EXISTS ledger(n INTEGER PRIMARY KEY,mark,pad)"
#define INSERT "INSERT INTO ledger VALUES(%u,'" SIM_TENANT_MARK "',NULL)"
#define PAD "UPDATE ledger SET pad=randomblob(%u) WHERE n=1"

enum operation {
    /* These change the model, and are repeated. */
    CREATE,
    FORK,
    RENAME,
    DROP,
    LOAD,
    WRITE,
    KEYED,
    STREAM,
    TRANSACTION,
    /* These are sent once. */
    READ,
    PADDING,
    ABANDONED, /* a transaction that is never committed */
    MISTAKE,   /* its error text has a mark */
    BACKUP,
    CHANGES,
    OPERATION_COUNT
};
static const uint8_t percents[OPERATION_COUNT] = {
    [CREATE] = 4,  [FORK] = 2,      [RENAME] = 3,  [DROP] = 4,        [LOAD] = 2,
    [WRITE] = 13,  [KEYED] = 12,    [STREAM] = 3,  [TRANSACTION] = 7, [READ] = 35,
    [PADDING] = 6, [ABANDONED] = 2, [MISTAKE] = 2, [BACKUP] = 2,      [CHANGES] = 3};

struct sim_tenant {
    struct sim_actor actor; /* must be the first field */
    enum operation operation;
    struct sim_database *database; /* NULL: between operations */
    struct sim_database *source;   /* FORK */
    struct sim_name *new_name;     /* RENAME */
    struct sim_visit visit;
    uint32_t pad_bytes;
    bool in_doubt;                                       /* an earlier attempt may take effect */
    enum { STEP_BEGIN, STEP_EXECUTE, STEP_COMMIT } step; /* of a TRANSACTION */
    char transaction[256];
    struct sim_text target, body;
};

/* ---- choosing an operation ------------------------------------------------------------------- */

static struct sim_name *name_find_free(struct sim_tenant_model *m)
{
    for (struct sim_name *n = m->names; n < m->names + SIM_NAMES_MAX; n++)
        if (!n->taken && !n->in_doubt)
            return n;
    return NULL;
}

static struct sim_name *name_take(struct sim_tenant_model *m, const struct sim_database *d)
{
    struct sim_name *n = name_find_free(m);

    ASSERT(n);
    n->taken = true;
    n->holders |= UINT64_C(1) << d->number;
    n->changes++;
    return n;
}

static struct sim_database *database_add(struct sim_tenant_model *m, struct sim_database *source)
{
    struct sim_database *d = &m->databases[m->count];

    d->number = m->count++;
    d->name = name_take(m, d);
    memset(d->marks, (int)d->number, sizeof(d->marks));
    if (source) {
        source->busy = true;
        d->rows = d->rows_sent = source->rows;
        memcpy(d->marks, source->marks, source->rows);
        for (uint32_t i = 0; i < source->rows; i++)
            d->is_copied[i] = true;
    }
    return d;
}

static enum operation operation_draw(struct sim_tenant *t, const struct sim_database *d,
                                     uint32_t live)
{
    const struct sim *s = t->actor.sim;
    const bool has_room = s->tenants->count < SIM_DATABASES_MAX && name_find_free(s->tenants);
    int op = 0;

    for (uint64_t dice = prng_below(&t->actor.rng, 100); dice >= percents[op]; op++)
        dice -= percents[op];
    if (!d || (live < LIVE_MIN && has_room))
        return CREATE;
    if (op >= LOAD && op < READ && (d->frozen || d->rows + LOADED_ROWS > SIM_TENANT_ROWS_MAX))
        op = DROP;
    if ((op < READ && d->busy) || (op <= DROP && !has_room) || (op <= FORK && live >= LIVE_MAX) ||
        (op == CHANGES && !s->plan.captures))
        return sim_actor_chance(&t->actor, 30) ? PADDING : READ;
    return (enum operation)op;
}

static void operation_begin(struct sim_tenant *t)
{
    struct sim_tenant_model *m = t->actor.sim->tenants;
    struct sim_database *d = NULL;
    uint32_t live = 0;

    for (uint32_t i = 0; i < m->count; i++)
        if (m->databases[i].name && prng_below(&t->actor.rng, ++live) == 0)
            d = &m->databases[i];
    const enum operation op = t->operation = operation_draw(t, d, live);
    t->source = op == FORK ? d : NULL;
    t->database = d = op <= FORK ? database_add(m, t->source) : d;
    ASSERT(d);
    t->new_name = op == RENAME ? name_take(m, d) : NULL;
    t->pad_bytes = (uint32_t)PICK(&t->actor.rng, 1, 1, 1, 300, 3000, 12000);
    t->in_doubt = false;
    d->busy |= op < READ;
    d->name->changes += op == RENAME || op == DROP;
    d->was_renamed |= op == RENAME;
    d->loads += op == LOAD;
    for (int i = 0; op == LOAD && i < LOADED_ROWS; i++)
        d->is_copied[d->rows_sent++] = true;
}

/* ---- requests -------------------------------------------------------------------------------- */

static void file_add(struct sim_text *out, const struct sim_database *d)
{
    struct sim_text sql = {0};
    sqlite3 *conn = NULL;
    sqlite3_int64 len = 0;

    sim_text_add(&sql, TABLE);
    for (uint32_t i = 0; i < d->rows_sent; i++)
        sim_text_add(&sql, ";" INSERT, i + 1, d->marks[i]);
    int rc = sqlite3_open(":memory:", &conn);
    rc = rc ? rc : sqlite3_exec(conn, sql.data, NULL, NULL, NULL);
    uint8_t *file = sqlite3_serialize(conn, "main", &len, 0);
    ASSERT(rc == SQLITE_OK && file);
    sim_text_put(out, slice_of(file, (size_t)len));
    sqlite3_free(file);
    (void)sqlite3_close(conn);
    sim_text_free(&sql);
}

static void read_build(struct sim_tenant *t)
{
    static const char *const names[SIM_LEVEL_COUNT] = {"none", "weak", "linearizable", "strong"};
    const uint64_t level = prng_below(&t->actor.rng, SIM_LEVEL_COUNT);
    const bool waits = level == SIM_NONE && t->database->index && sim_actor_chance(&t->actor, 50);

    sim_text_add(&t->target, "/db/%s?timeout=2s",
                 sim_actor_chance(&t->actor, 30) ? "request" : "query");
    if (level != SIM_LINEARIZABLE || t->database->index % 2) /* the others rely on the default */
        sim_text_add(&t->target, "&level=%s", names[level]);
    if (waits)
        sim_text_add(&t->target, "&wait_index=%llu", (unsigned long long)t->database->index);
    t->visit.may_be_stale = level <= SIM_WEAK && !waits;
    sim_text_add(&t->body, SIM_TENANT_READ);
}

static void write_build(struct sim_tenant *t)
{
    static const char *const modes[] = {"write", "deferred", "concurrent", "exclusive"};
    struct sim_database *d = t->database;

    if (t->step == STEP_COMMIT || t->operation != TRANSACTION)
        d->rows_sent = d->rows + 1;
    if (t->operation == TRANSACTION && t->step == STEP_BEGIN) {
        sim_text_add(&t->target, "/db/transaction?mode=%s", modes[prng_below(&t->actor.rng, 4)]);
    } else if (t->step == STEP_COMMIT) {
        sim_text_add(&t->target, "/db/transaction/%s/commit?raft_index", t->transaction);
    } else if (t->operation == STREAM) {
        sim_text_add(&t->target, "/v2/pipeline");
        sim_text_add(&t->body,
                     "{\"requests\":[{\"type\":\"sequence\",\"sql\":\"" TABLE ";" INSERT
                     "\"},{\"type\":\"close\"}]}",
                     d->rows + 1, d->number);
    } else {
        if (t->step == STEP_EXECUTE)
            sim_text_add(&t->target, "/db/transaction/%s", t->transaction);
        else
            sim_text_add(&t->target, "/db/execute?transaction&raft_index&timeout=2s");
        sim_text_add(&t->body, "[\"" TABLE "\",\"" INSERT "\",\"" PAD "\"]", d->rows + 1, d->number,
                     t->pad_bytes);
    }
}

static const char *method_of(enum operation op)
{
    if (op == CREATE || op == FORK)
        return "PUT";
    if (op == RENAME)
        return "PATCH";
    if (op == DROP)
        return "DELETE";
    if (op == BACKUP || op == CHANGES)
        return "GET";
    return "POST";
}

/* Completes target and body, and returns the method. */
static const char *request_build(struct sim_tenant *t)
{
    const enum operation op = t->operation;

    if (op == FORK) {
        sim_text_add(&t->body, "{\"from\":\"%s\"}", t->source->name->text);
    } else if (op == RENAME) {
        sim_text_add(&t->body, "{\"name\":\"%s\"}", t->new_name->text);
    } else if (op == LOAD) {
        sim_text_add(&t->target, "/db/load?timeout=2s");
        file_add(&t->body, t->database);
    } else if (op >= WRITE && op < READ) {
        write_build(t);
    } else if (op == READ) {
        read_build(t);
    } else if (op == PADDING) {
        sim_text_add(&t->target, "/db/execute?raft_index&timeout=2s");
        sim_text_add(&t->body, "[\"" PAD "\"]", t->pad_bytes);
    } else if (op == ABANDONED) {
        sim_text_add(&t->target, "/db/transaction%s", t->pad_bytes > 1 ? "?mode=read" : "");
    } else if (op == MISTAKE) {
        sim_text_add(&t->target, "/db/execute?timeout=2s");
        sim_text_add(&t->body, "[\"DELETE FROM [" SIM_TENANT_MARK "]\"]", t->database->number);
    } else if (op >= BACKUP) {
        sim_text_add(&t->target,
                     op == BACKUP ? "/db/backup?fmt=sql" : "/db/changes?nofollow&after=0");
    }
    t->visit.may_be_stale |= op == CHANGES;
    return method_of(op);
}

static void next(struct sim_actor *a)
{
    struct sim_tenant *t = (struct sim_tenant *)a;
    char header[48] = "";

    if (!t->database)
        operation_begin(t);
    t->visit = sim_visit_begin(t->database);
    sim_text_truncate(&t->target, 0);
    sim_text_truncate(&t->body, 0);
    sim_text_add(&t->target, "/databases/%s", t->database->name->text);
    const char *method = request_build(t);
    if (t->operation == KEYED)
        (void)snprintf(header, sizeof(header), "Idempotency-Key: op-%u\r\n", t->database->rows + 1);
    sim_actor_build(a, method, t->target.data, header, sim_text_slice(&t->body));
    sim_actor_send(a, NULL);
}

/* ---- responses ------------------------------------------------------------------------------- */

static bool has_succeeded(const struct sim_answer *a)
{
    return a->status / 100 == 2 && !strstr(a->body, "\"error\"");
}

static bool lacks_database(const struct sim_answer *a)
{
    return sim_failure_of(a).rc == ERR_NO_DATABASE || strstr(a->body, "is still being created");
}

static void unexpected(struct sim_tenant *t, enum sim_oracle o, const struct sim_answer *a)
{
    sim_violate(t->actor.sim, o, "database %u: %s gets %d: %.200s", t->database->number,
                t->target.data, a->status, a->body);
}

static void visit_answered(struct sim_tenant *t, const struct sim_answer *a)
{
    const enum operation op = t->operation;

    if (op == CHANGES)
        return;
    if (lacks_database(a)) {
        if (sim_visit_is_exact(&t->visit))
            unexpected(t, SIM_T1, a);
    } else if (!has_succeeded(a) && !strstr(a->body, "no such table: ")) {
        if (op != BACKUP)
            (void)sim_failure_check(a);
    } else if (op == READ || op == BACKUP) {
        sim_visit_check_rows(t->actor.sim, &t->visit, a->body);
    }
}

/* Returns true if the response says that an earlier attempt has taken effect. */
static bool was_done(const struct sim_tenant *t, const struct sim_answer *a)
{
    if (t->operation <= DROP)
        return a->failure.rc == ERR_EXISTS || (t->operation >= RENAME && a->status == 404);
    return a->replayed || strstr(a->body, "UNIQUE constraint failed");
}

/* Other keys can displace a key, or it can expire early. */
static bool key_may_be_gone(struct sim *s)
{
    return s->plan.limits.keys_count > 0 ||
           sim_skipped(s, SIM_SKIP_KEY_EXPIRED, sim_clocks_may_expire_keys(s));
}

static enum sim_op_end change_outcome(struct sim_tenant *t, const struct sim_answer *a)
{
    struct sim *s = t->actor.sim;

    sim_evaluated(s, SIM_T1);
    if (a->failure.rc == ERR_KEY_REUSED || (a->replayed && !t->in_doubt))
        unexpected(t, SIM_T2, a); /* it has met the key of another database */
    if (was_done(t, a)) {
        if (!t->in_doubt || (t->operation == KEYED && !a->replayed && !key_may_be_gone(s)))
            unexpected(t, SIM_T1, a);
        return SIM_END_OK;
    }
    if (has_succeeded(a))
        return SIM_END_OK;
    if (lacks_database(a))
        unexpected(t, SIM_T1, a);
    if (t->operation == LOAD || t->operation == FORK) /* as in sim_load_client.c */
        return wire_changed_nothing(a->failure.outcome) ? SIM_END_FAIL : SIM_END_INFO;
    return sim_failure_end(a);
}

static void change_done(struct sim_tenant *t, const char *body)
{
    struct sim_database *d = t->database;
    const char *index = strstr(body, "\"raft_index\":");

    sim_probe(t->actor.sim, SIM_PROBE_TENANT_FORK, t->operation == FORK);
    sim_probe(t->actor.sim, SIM_PROBE_TENANT_LOAD, t->operation == LOAD);
    sim_probe(t->actor.sim, SIM_PROBE_TENANT_COMMIT, t->operation == TRANSACTION);
    d->index = index && !t->in_doubt ? strtoull(strchr(index, ':') + 1, NULL, 10) : 0;
    if (t->operation >= WRITE)
        d->row_indexes[d->rows] = d->index;
    d->rows = d->rows_sent;
    d->loads += t->operation == LOAD;
    d->frozen |= t->operation == LOAD && t->in_doubt;
    d->busy = false;
    d->name->changes += t->operation <= DROP;
    if (t->operation == RENAME || t->operation == DROP) {
        d->name->taken = false;
        d->name = t->new_name;
    }
    if (t->new_name)
        t->new_name->changes++;
    t->database = NULL;
}

static void doubt_note(struct sim_tenant *t)
{
    t->in_doubt = t->database->name->in_doubt = true;
    if (t->new_name)
        t->new_name->in_doubt = true;
    if (t->source) { /* it may be copied later */
        t->source->name->in_doubt = true;
        t->database->name->holders |= UINT64_C(1) << t->source->number;
    }
}

static void change_answered(struct sim_tenant *t, const struct sim_answer *a)
{
    const bool continues = t->operation == TRANSACTION && t->step != STEP_COMMIT;
    const enum sim_op_end end = a ? change_outcome(t, a) : sim_actor_unanswered_end(&t->actor);
    const char *id = a ? strstr(a->body, "\"transaction\":") : NULL;

    if (id)
        (void)sscanf(id, "\"transaction\":\"%255[^\"]", t->transaction);
    if (continues && end == SIM_END_OK) {
        t->step = t->step == STEP_BEGIN ? STEP_EXECUTE : STEP_COMMIT;
        return;
    }
    t->step = STEP_BEGIN;
    if (end == SIM_END_INFO || (end == SIM_END_FAIL && t->source))
        doubt_note(t);
    if (a && end == SIM_END_OK)
        change_done(t, a->body);
    else if (t->operation == TRANSACTION) /* a second one could see the uncommitted row */
        t->operation = WRITE;
    else if (t->operation == FORK) /* it may have left an incomplete database */
        t->operation = DROP;
    if (t->source)
        t->source->busy = false;
    t->source = NULL;
}

static uint64_t answered(struct sim_actor *actor, const struct sim_answer *a)
{
    struct sim_tenant *t = (struct sim_tenant *)actor;

    if (a)
        sim_visit_check_marks(actor->sim, &t->visit, slice_of(a->body, a->len));
    if (t->operation < READ) {
        change_answered(t, a);
    } else {
        if (a)
            visit_answered(t, a);
        t->database = NULL;
    }
    const bool hurries = t->step != STEP_BEGIN || sim_actor_chance(actor, 30);
    return prng_range(&actor->rng, 1, hurries ? 3 : 4 * THINK_MS) * ENV_MS_NS;
}

void sim_tenants_create(struct sim *s)
{
    if (s->plan.tenant_count == 0)
        return;
    struct sim_tenant_model *m = s->tenants = calloc(1, sizeof(*m));
    ASSERT(m);
    for (unsigned i = 0; i < SIM_NAMES_MAX; i++)
        (void)snprintf(m->names[i].text, sizeof(m->names[i].text), "d%u", i);
    for (uint32_t i = 0; i < s->plan.tenant_count; i++) {
        struct sim_tenant *t = m->tenants[i] = calloc(1, sizeof(*t));
        char name[24];
        ASSERT(t);
        t->actor = (struct sim_actor){
            .next = next, .answered = answered, .timeout_ns = TIMEOUT_MS * ENV_MS_NS};
        (void)snprintf(name, sizeof(name), "tenant%u", i + 1);
        sim_actor_start(&t->actor, s, name, THINK_MS * ENV_MS_NS);
        t->actor.http.is_of_tenant = true;
    }
}

void sim_tenants_destroy(struct sim *s)
{
    for (uint32_t i = 0; s->tenants && i < s->plan.tenant_count; i++) {
        struct sim_tenant *t = s->tenants->tenants[i];
        sim_actor_fini(&t->actor);
        sim_text_free(&t->target);
        sim_text_free(&t->body);
        free(t);
    }
    free(s->tenants);
}
