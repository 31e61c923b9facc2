/* command_apply.c — .apply: applies migrations to many databases, with one thread and one client
 * for each request in flight. The shell stores nothing, so the same command resumes it. */
#include "command.h"

#include "databases.h"
#include "foreign_keys.h"
#include "interrupt.h"
#include "migration_history.h"
#include "notice.h"
#include "progress.h"

#include <pthread.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rq/wire.h>

enum { JOBS_DEFAULT = 8, JOBS_MAX = 64, NAME_BYTES = WIRE_DATABASE_MAX + 1, NAMES_MAX = 1 << 28 };

struct run {
    struct migration_list migrations;
    const struct online_options *online; /* NULL: they are ordinary writes */
    struct buf names;                    /* NAME_BYTES each */
    size_t count;

    pthread_mutex_t mutex; /* for the following */
    struct session *session;
    struct progress progress;
    size_t taken, applied, skipped, failed;
    bool unreachable;                /* no node responds, so no further database is tried */
    const struct migration *refused; /* the last one whose refusal was shown */
};

struct job {
    struct run *run;
    struct client *client;
    pthread_t thread;
};

static void name_put(struct buf *names, const struct json_value *database)
{
    char name[NAME_BYTES] = "";

    (void)text_copy(name, sizeof(name), json_member_text(database, "name"));
    (void)buf_append(names, name, sizeof(name));
}

/* What has become of one database. */
struct outcome {
    int rc; /* as for migration_apply */
    struct err_text why;
    const struct migration *refused; /* the database lacks it, and was left as it is; or NULL */
    bool warns; /* one has run without foreign keys, and has not asked for that */
};

/* Counts and shows an outcome. The caller holds the mutex. */
static void outcome_note(struct run *r, const char *name, const struct outcome *o)
{
    const bool has_failed = o->rc == ERR_SQL || o->rc == ERR_UNREACHABLE;

    r->applied += o->rc == 0;
    r->skipped += o->rc == ERR_EXISTS;
    r->failed += has_failed;
    r->unreachable |= o->rc == ERR_UNREACHABLE;
    if (has_failed || o->warns)
        progress_end(&r->progress);
    if (o->warns)
        foreign_keys_warn(name);
    if (has_failed && !o->refused)
        session_error(r->session, "%s: %s", name, o->why.text);
    if (o->refused && o->refused != r->refused) {
        session_error(r->session, "%s was not applied: %s", o->refused->file,
                      o->refused->refusal.text);
        r->refused = o->refused;
    }
    r->progress.rows = r->applied + r->skipped + r->failed;
    progress_at(&r->progress, r->progress.rows);
}

static int failure_set(const struct run *r, const struct migration *m, int rc, const char *cause,
                       struct outcome *o)
{
    if (r->migrations.count > 1)
        return err_set(&o->why, rc, "%s: %s", m->name, cause);
    return err_set(&o->why, rc, "%s", cause);
}

/* Returns 0 if all that the database lacks can be applied, or else ERR_SQL. */
static int states_check(const struct run *r, const enum migration_state *states, struct outcome *o)
{
    for (size_t i = 0; i < r->migrations.count; i++) {
        const struct migration *m = r->migrations.at[i];
        if (states[i] != MIGRATION_STATE_APPLIED && m->refusal.text[0]) {
            o->refused = m;
            return ERR_SQL;
        }
        if (states[i] == MIGRATION_STATE_CHANGED)
            return failure_set(r, m, ERR_SQL, MIGRATION_CHANGED_TEXT, o);
    }
    return 0;
}

/* Applies the missing migrations, up to the first failure. Returns as migration_apply. */
static int missing_apply(const struct run *r, struct client *c, const enum migration_state *states,
                         struct outcome *o)
{
    int result = ERR_EXISTS;
    struct err_text cause = {""};

    for (size_t i = 0; i < r->migrations.count; i++) {
        const struct migration *m = r->migrations.at[i];
        const int rc =
            states[i] == MIGRATION_STATE_MISSING ? migration_apply(m, c, &cause) : ERR_EXISTS;
        if (rc == ERR_EXISTS)
            continue;
        if (rc)
            return failure_set(r, m, rc, cause.text, o);
        o->warns = o->warns || (!m->sets_foreign_keys && foreign_keys_are_ignored(c));
        result = 0;
    }
    return result;
}

static struct outcome database_migrate(const struct run *r, struct client *c)
{
    enum migration_state *states =
        mem_must_zalloc(mem_array_bytes(r->migrations.count, sizeof(*states)));
    struct outcome o = {};

    o.rc = migration_history_read(&r->migrations, c, states, &o.why);
    if (o.rc == 0)
        o.rc = states_check(r, states, &o);
    if (o.rc == 0)
        o.rc = missing_apply(r, c, states, &o);
    mem_free(states);
    return o;
}

/* The thread of a job: takes one database after another. It releases the mutex for its requests. */
static void *job_run(void *ctx)
{
    const struct job *j = ctx;
    struct run *r = j->run;

    (void)pthread_mutex_lock(&r->mutex);
    while (r->taken < r->count && !r->unreachable && !interrupt_pending()) {
        const char *name = (const char *)buf_slice(&r->names).data + r->taken++ * NAME_BYTES;
        (void)pthread_mutex_unlock(&r->mutex);
        client_set_database(j->client, name);
        const struct outcome outcome = database_migrate(r, j->client);
        (void)pthread_mutex_lock(&r->mutex);
        outcome_note(r, name, &outcome);
    }
    (void)pthread_mutex_unlock(&r->mutex);
    return NULL;
}

static void jobs_run(struct run *r, size_t wanted)
{
    const struct client *own = r->session->client;
    struct job jobs[JOBS_MAX];
    struct err_text why = {"no thread can be started"};
    size_t started = 0;

    for (; started < wanted && started < r->count; started++) {
        struct job *j = &jobs[started];
        *j = (struct job){.run = r};
        if (client_create(&j->client, client_settings_of(own), &why) ||
            client_use(j->client, client_host(own)) ||
            pthread_create(&j->thread, NULL, job_run, j)) {
            client_destroy(j->client);
            break;
        }
    }
    for (size_t i = 0; i < started; i++)
        (void)pthread_join(jobs[i].thread, NULL);
    for (size_t i = 0; i < started; i++)
        client_destroy(jobs[i].client);
    if (started == 0)
        session_error(r->session, "%s", why.text);
}

static void apply_all(struct run *r, const char *file, size_t jobs)
{
    progress_begin(&r->progress, file, r->count);
    r->progress.unit = "databases";
    jobs_run(r, jobs);
    progress_end(&r->progress);
    if (interrupt_pending())
        session_interrupted(r->session, false);
    if (interrupt_pending() && r->online)
        (void)puts("A migration that has begun continues: `.online cancel` ends it.");
    const size_t left = r->count - r->applied - r->skipped - r->failed;
    notice_print(stdout, "%s: %zu applied, %zu had it already, %zu failed", file, r->applied,
                 r->skipped, r->failed);
    if (left > 0)
        (void)printf(", %zu left", left);
    (void)puts(left > 0 || r->failed > 0 ? "; the same command continues" : "");
}

/* The leader runs one online migration at a time, so further jobs would only wait. */
static bool options_take(struct run *r, const struct statement_words *w, uint64_t *jobs,
                         struct online_options *online)
{
    if (w->count < 2 || w->words[1][0] == '\0' || w->words[1][0] == '-')
        return false;
    if (w->count == 4 && strcmp(w->words[2], "--jobs") == 0)
        return text_number(slice_str(w->words[3]), JOBS_MAX, jobs) && *jobs > 0;
    if (w->count == 2 || strcmp(w->words[2], "--online") != 0)
        return w->count == 2;
    r->online = online;
    *jobs = 1;
    for (size_t at = 3; at < w->count;)
        if (!online_option_take(online, w->words, w->count, &at))
            return false;
    return !online->rehearses;
}

void command_apply(struct session *s, const struct statement_words *w)
{
    struct run r = {.session = s, .mutex = PTHREAD_MUTEX_INITIALIZER};
    uint64_t jobs = JOBS_DEFAULT;
    struct online_options online = {.rehearses = false};

    if (!options_take(&r, w, &jobs, &online)) {
        session_error(s,
                      "use .apply FILE PATTERN [--jobs N], with 1 to %d jobs, or .apply FILE "
                      "PATTERN --online [--dropped LIST] [--renamed LIST]. PATTERN names "
                      "the databases, such as default. To rehearse, use rqlite online",
                      JOBS_MAX);
        return;
    }
    buf_init(&r.names, NAMES_MAX);
    if (migration_list_read(s, w->words[0], r.online, &r.migrations) &&
        databases_list(s, w->words[1], name_put, &r.names)) {
        r.count = buf_len(&r.names) / NAME_BYTES;
        if (r.count > 0)
            apply_all(&r, w->words[0], (size_t)jobs);
        else
            session_error(s, "no database matches '%s': .databases lists them", w->words[1]);
    }
    migration_list_fini(&r.migrations);
    buf_fini(&r.names);
    (void)pthread_mutex_destroy(&r.mutex);
}
