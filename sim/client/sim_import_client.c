/* sim_import_client.c — a client that imports generated files with /db/import, each into a new table.
 * It believes `imported`, `in_doubt` and `outcome`, and oracle C21 holds the server to them.
 *
 *   next file ─► create its table ─► attempt ─► response | cancellation | closed connection
 *       ▲                               ▲            │
 *       │                               ├────────────┤ the same request with its key, at any node
 *       │                               ├────────────┤ with `after`, if the rows are known
 *       └───────────────────────────────┴────────────┘ */
#include "sim_actor.h"
#include "sim_cause.h"
#include "sim_failure.h"
#include "sim_import_file.h"
#include "sim_model.h"
#include <rq/json/value.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>
#include <stdlib.h>
#include <string.h>

enum {
    FILES_MAX = 24,
    ATTEMPTS_MAX = 6,
    FILE_PAUSE_MS = 400,
    LAST_PAUSE_S = 24 * 3600, /* outlasts the run */
    RESPONSE_BYTES_MAX = 1024 * 1024,
};

struct sim_import_client {
    struct sim_actor actor; /* must be the first field */
    struct sim_import_file files[FILES_MAX];
    uint32_t file_count;

    struct import_job { /* of the last file */
        bool has_table; /* or the import creates it */
        bool has_key;
        bool was_canceled; /* a DELETE may also arrive during a later attempt */
        uint32_t after, attempts;
        uint32_t continuations; /* each has a new key, which hides no wrong `after` */
    } job;

    struct canceler {
        struct sim_http_client http;
        struct env_timer delay;
        struct sim_text request;
    } canceler;
};

/* What the response to an import says. */
struct report {
    bool is_of_import; /* otherwise the request was refused before it began */
    bool is_canceled;
    uint64_t imported, in_doubt;
    struct wire_failure failure;
    struct err_text error;
};

static struct sim_import_file *file_of(struct sim_import_client *c)
{
    return &c->files[c->file_count - 1];
}

static bool chance(struct sim_import_client *c, uint32_t percent)
{
    return sim_actor_chance(&c->actor, percent);
}

static void file_begin(struct sim_import_client *c)
{
    c->file_count++;
    sim_import_file_draw(file_of(c), c->file_count, &c->actor.rng);
    c->job = (struct import_job){.has_table = file_of(c)->table == SIM_IMPORT_CREATED,
                                 .has_key = chance(c, 75)};
}

/* ---- requests -------------------------------------------------------------------------------- */

static void key_put(struct sim_import_client *c, struct sim_text *header)
{
    if (c->job.has_key)
        sim_text_add(header, "Idempotency-Key: file-%u-%u\r\n", file_of(c)->number,
                     c->job.continuations);
}

static void table_build(struct sim_import_client *c)
{
    struct sim_text sql = {0};

    sim_import_file_table_put(file_of(c), &sql);
    sim_actor_build(&c->actor, "POST", "/db/execute", "Content-Type: text/plain\r\n",
                    sim_text_slice(&sql));
    sim_text_free(&sql);
}

static void import_build(struct sim_import_client *c)
{
    const struct sim_import_file *f = file_of(c);
    struct sim_text target = {0}, header = {0}, body = {0};

    sim_text_add(&target, "/db/import?table=import_%u&timeout=%ums", f->number,
                 chance(c, 30) ? 100 : c->actor.sim->plan.answer_ms);
    if (f->table == SIM_IMPORT_CREATED)
        sim_text_add(&target, "&create");
    if (f->batch_rows)
        sim_text_add(&target, "&batch=%u", f->batch_rows);
    if (c->job.after)
        sim_text_add(&target, "&after=%u", c->job.after);
    if (chance(c, 50))
        sim_text_add(&target, "&progress");
    key_put(c, &header);
    sim_import_file_put(f, &body);
    sim_actor_build(&c->actor, "POST", target.data, sim_text_str(&header), sim_text_slice(&body));
    sim_text_free(&target);
    sim_text_free(&header);
    sim_text_free(&body);
}

static void cancel_send(struct env_timer *t)
{
    struct sim_import_client *c = t->ctx;
    struct canceler *k = &c->canceler;
    struct sim_text header = {0};

    sim_http_client_drop(&k->http);
    sim_text_truncate(&k->request, 0);
    key_put(c, &header);
    sim_http_request_add(&k->request, &k->http, "DELETE", "/db/import", header.data, slice_str(""));
    sim_text_free(&header);
    c->job.was_canceled = true;
    sim_http_client_ask(&k->http, c->actor.server, sim_text_slice(&k->request), 1);
}

/* An import is short, so random faults would rarely meet one of its steps or commits. */
static void leader_disconnect(void *client)
{
    const struct sim_import_client *c = client;
    struct sim *s = c->actor.sim;
    const struct sim_server *leader = sim_leader(s), *importing = c->actor.server;

    if (!s->faults_over && leader && importing && leader != importing)
        world_reset_all(s->world, importing->host, leader->host);
}

static bool may_disconnect(const struct sim *s)
{
    return s->disturbed &&
           (s->plan.family[SIM_FAMILY_RESET] || s->plan.family[SIM_FAMILY_PARTITION]);
}

/* The time of an import differs widely between seeds, so the delays do too. */
static uint64_t delay_draw(struct sim_import_client *c)
{
    struct prng *r = &c->actor.rng;

    return prng_range(r, 1, PICK(r, 3, 20, 100) * ENV_MS_NS);
}

static void next(struct sim_actor *a)
{
    struct sim_import_client *c = (struct sim_import_client *)a;

    a->timeout_ns = a->sim->plan.client_timeout_ns;
    if (!c->job.has_table) {
        table_build(c);
        sim_actor_send(a, NULL);
        return;
    }
    import_build(c);
    if (chance(c, 15))
        a->timeout_ns = delay_draw(c); /* then it closes the connection */
    else if (c->job.has_key && chance(c, 20))
        env_timer_arm(&c->canceler.delay, delay_draw(c));
    if (may_disconnect(a->sim) && chance(c, 50))
        world_after(a->sim->world, delay_draw(c), leader_disconnect, c);
    sim_actor_send(a, NULL);
}

/* ---- responses ------------------------------------------------------------------------------- */

static void cancel_answered(void *client, const struct sim_answer *a)
{
    struct sim_import_client *c = client;

    world_trace(c->actor.sim->world, "answer to the cancellation of an import: %d", a->status);
    if (a->status != 200 && a->failure.rc != ERR_NOT_FOUND)
        (void)sim_failure_check(a);
    sim_http_client_drop(&c->canceler.http); /* some seeds allow few connections */
}

static void cancel_broken(void *client, bool sent)
{
    (void)client;
    (void)sent;
}

/* Lines of progress may precede the result. */
static struct report report_read(const struct sim_answer *a)
{
    struct slice rest = slice_of(a->body, a->len), line = rest;
    struct arena arena;

    while (rest.len > 0)
        line = text_cut(&rest, '\n');
    arena_init(&arena, RESPONSE_BYTES_MAX);
    const struct json_value *result = json_value_parse(line, &arena);
    struct report r = {.is_of_import = json_member(result, "imported") != NULL,
                       .imported = json_member_u64(result, "imported"),
                       .in_doubt = json_member_u64(result, "in_doubt")};
    if (json_member(result, "error"))
        r.failure = (struct wire_failure){wire_failure_rc(json_member_text(result, "code")),
                                          wire_outcome_parse(json_member_text(result, "outcome"))};
    (void)text_copy(r.error.text, sizeof(r.error.text), json_member_text(result, "error"));
    r.is_canceled = r.failure.rc == ERR_ABORTED && strstr(r.error.text, "import was canceled");
    arena_fini(&arena);
    return r;
}

/* Returns NULL if the members of the report fit together. */
static const char *contradiction_of(struct sim_import_client *c, const struct report *r)
{
    const struct sim_import_file *f = file_of(c);

    if (r->imported < c->job.after || r->imported + r->in_doubt > sim_import_file_reachable(f))
        return "it counts rows that cannot be imported, or forgets those of `after`";
    if (r->failure.rc == 0)
        return r->imported == f->rows && r->in_doubt == 0 ? NULL : "it succeeds without all rows";
    if (wire_changed_nothing(r->failure.outcome) != (r->imported + r->in_doubt == c->job.after))
        return "its outcome does not fit its rows";
    if (r->is_canceled && !c->job.was_canceled)
        return "it was not canceled";
    return NULL;
}

static bool disk_has_failed(const struct sim *s)
{
    return sim_was_injected(s, SIM_FAMILY_READ_EIO) || sim_was_injected(s, SIM_FAMILY_WRITE_EIO);
}

/* Oracle C15 for the last transaction of the import. Earlier ones make any outcome `unknown`. */
static void cause_check(struct sim_import_client *c, const struct report *r,
                        const struct sim_answer *a)
{
    struct sim *s = c->actor.sim;
    struct sim_answer last = *a;

    if (sim_import_file_is_refused_by(file_of(c), r->error.text))
        return;
    if (strstr(r->error.text, "UNIQUE") || strstr(r->error.text, "already exists")) {
        if (!sim_skipped(s, SIM_SKIP_KEY_EXPIRED, sim_clocks_may_expire_keys(s)))
            sim_violate(s, SIM_C21, "an import fails because of its own rows: %.200s", a->body);
        return;
    }
    /* Unlike an error of the log, one of the stored file does not stop the node. */
    if (sim_skipped(s, SIM_SKIP_ERROR_FAULT, r->failure.rc == ERR_IO && disk_has_failed(s)))
        return;
    last.failure = (struct wire_failure){r->failure.rc, r->in_doubt ? WIRE_OUTCOME_UNKNOWN
                                                                    : WIRE_OUTCOME_ROLLED_BACK};
    if (r->failure.rc == ERR_INVALID) /* a statement has failed */
        last.failure.rc = strstr(r->error.text, "ended by an operator") ? ERR_SQL : 0;
    (void)sim_failure_check(&last);
}

static void report_take(struct sim_import_client *c, const struct report *r,
                        const struct sim_answer *a)
{
    struct sim *s = c->actor.sim;
    struct sim_import_file *f = file_of(c);
    const char *contradiction = contradiction_of(c, r);

    sim_evaluated(s, SIM_C21);
    if (contradiction)
        sim_violate(s, SIM_C21, "the response for import_%u is wrong, as %s: %.200s", f->number,
                    contradiction, a->body);
    else if (r->failure.rc)
        cause_check(c, r, a);
    f->least = (uint32_t)max_u64(f->least, r->imported);
    f->most = (uint32_t)max_u64(f->most, r->imported + r->in_doubt);
    sim_probe(s, SIM_PROBE_IMPORT_CANCELED, r->is_canceled);
    sim_probe(s, SIM_PROBE_IMPORT_CONTINUED, r->failure.rc == 0 && c->job.after > 0);
}

/* Returns true if the file gets another attempt. */
static bool attempt_plan(struct sim_import_client *c, bool has_met_bad_row)
{
    struct sim_import_file *f = file_of(c);
    /* A batch whose key was displaced is imported again. */
    const bool can_repeat = c->job.has_key && !c->actor.sim->plan.limits.keys_count;
    const bool can_continue = f->least == f->most && f->least < f->rows;

    /* A later success would hide rows that this attempt has wrongly left. */
    if (++c->job.attempts == ATTEMPTS_MAX || chance(c, 15))
        return false;
    if (can_continue && (!can_repeat || chance(c, 60))) {
        c->job.after = f->least;
        c->job.continuations++;
        if (has_met_bad_row) /* the user corrects the file */
            f->bad_row = 0;
        return true;
    }
    const bool repeats = can_repeat && (f->least < f->rows || chance(c, 25));
    f->was_repeated |= repeats;
    return repeats;
}

static uint64_t answered(struct sim_actor *a, const struct sim_answer *answer)
{
    struct sim_import_client *c = (struct sim_import_client *)a;
    struct sim_import_file *f = file_of(c);
    const uint64_t pause_ns = prng_range(&a->rng, 1, a->sim->plan.think_ns);

    if (!c->job.has_table) {
        c->job.has_table = answer && answer->status == 200 && !strstr(answer->body, "\"error\"");
        return pause_ns;
    }
    env_timer_disarm(&c->canceler.delay);
    const struct report r = answer ? report_read(answer) : (struct report){0};
    if (r.is_of_import)
        report_take(c, &r, answer);
    else if ((answer ? sim_failure_end(answer) : sim_actor_unanswered_end(a)) == SIM_END_INFO)
        f->most = sim_import_file_reachable(f);
    if (attempt_plan(c, sim_import_file_is_refused_by(f, r.error.text)))
        return pause_ns;
    if (c->file_count == FILES_MAX)
        return LAST_PAUSE_S * ENV_S_NS;
    file_begin(c);
    return prng_range(&a->rng, 1, FILE_PAUSE_MS * ENV_MS_NS);
}

/* ---- start and end --------------------------------------------------------------------------- */

static void canceler_init(struct env *e, void *client)
{
    struct sim_import_client *c = client;

    c->canceler.http = (struct sim_http_client){.sim = c->actor.sim,
                                                .env = e,
                                                .ctx = c,
                                                .answered = cancel_answered,
                                                .broken = cancel_broken};
    env_timer_init(&c->canceler.delay, e, cancel_send, c);
}

void sim_import_client_create(struct sim *s)
{
    if (!s->plan.imports)
        return;
    struct sim_import_client *c = s->files.importer = calloc(1, sizeof(*c));
    ASSERT(c);
    c->actor.next = next;
    c->actor.answered = answered;
    sim_actor_start(&c->actor, s, "importer", FILE_PAUSE_MS * ENV_MS_NS);
    host_post(c->actor.host, 0, canceler_init, c);
    file_begin(c);
}

void sim_import_client_check(struct sim *s, sqlite3 *copy)
{
    const struct sim_import_client *c = s->files.importer;

    ASSERT(!c->actor.http.due);
    for (uint32_t i = 0; i < c->file_count; i++)
        sim_import_file_check(&c->files[i], s, copy);
}

void sim_import_client_destroy(struct sim *s)
{
    struct sim_import_client *c = s->files.importer;

    if (!c)
        return;
    sim_text_free(&c->canceler.request);
    sim_actor_fini(&c->actor);
    free(c);
}
