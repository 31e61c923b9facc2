/* command_apply.c — .apply: applies a migration to many databases, with one thread and one client
 * for each request in flight. The shell stores nothing, so the same command resumes it. */
#include "command.h"

#include "databases.h"
#include "foreign_keys.h"
#include "interrupt.h"
#include "migration.h"
#include "progress.h"

#include <pthread.h>
#include <rq/util/text.h>
#include <rq/wire.h>

enum { JOBS_DEFAULT = 8, JOBS_MAX = 64, NAME_BYTES = WIRE_DATABASE_MAX + 1, NAMES_MAX = 1 << 28 };

struct run {
    struct migration migration;
    struct buf names; /* NAME_BYTES each */
    size_t count;

    pthread_mutex_t mutex; /* for the following */
    struct session *session;
    struct progress progress;
    size_t taken, applied, skipped, failed;
    bool unreachable; /* no node responds, so no further database is tried */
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

/* Counts and shows the result of migration_apply for one database. The caller holds the mutex. */
static void outcome_note(struct run *r, const char *name, int rc, const struct err_text *why)
{
    r->applied += rc == 0;
    r->skipped += rc == ERR_EXISTS;
    r->unreachable |= rc == ERR_UNREACHABLE;
    if (rc == ERR_SQL || rc == ERR_UNREACHABLE) {
        r->failed++;
        progress_end(&r->progress);
        session_error(r->session, "%s: %s", name, why->text);
    }
    r->progress.rows = r->applied + r->skipped + r->failed;
    progress_at(&r->progress, r->progress.rows);
}

/* The thread of a job: takes one database after another. It releases the mutex for its requests. */
static void *job_run(void *ctx)
{
    const struct job *j = ctx;
    struct run *r = j->run;
    struct err_text why;

    (void)pthread_mutex_lock(&r->mutex);
    while (r->taken < r->count && !r->unreachable && !interrupt_pending()) {
        const char *name = (const char *)buf_slice(&r->names).data + r->taken++ * NAME_BYTES;
        (void)pthread_mutex_unlock(&r->mutex);
        client_set_database(j->client, name);
        const int rc = migration_apply(&r->migration, j->client, &why);
        /* A migration that is sent as text sets foreign_keys itself, so it needs no warning. */
        const bool warns = rc == 0 && !r->migration.is_text && foreign_keys_are_ignored(j->client);
        (void)pthread_mutex_lock(&r->mutex);
        if (warns) {
            progress_end(&r->progress);
            foreign_keys_warn(name);
        }
        outcome_note(r, name, rc, &why);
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
    const size_t left = r->count - r->applied - r->skipped - r->failed;
    (void)printf("%s: %zu applied, %zu had it already, %zu failed", file, r->applied, r->skipped,
                 r->failed);
    if (left > 0)
        (void)printf(", %zu left", left);
    (void)puts(left > 0 || r->failed > 0 ? "; the same command continues" : "");
}

void command_apply(struct session *s, const struct statement_words *w)
{
    struct run r = {.session = s, .mutex = PTHREAD_MUTEX_INITIALIZER};
    uint64_t jobs = JOBS_DEFAULT;
    const bool has_jobs = w->count == 4 && strcmp(w->words[2], "--jobs") == 0 &&
                          text_number(slice_str(w->words[3]), JOBS_MAX, &jobs) && jobs > 0;

    if ((w->count != 2 && !has_jobs) || w->words[1][0] == '\0') {
        session_error(s, "use .apply FILE PATTERN [--jobs N], with 1 to %d jobs", JOBS_MAX);
        return;
    }
    buf_init(&r.names, NAMES_MAX);
    if (migration_read(s, w->words[0], &r.migration) &&
        databases_list(s, w->words[1], name_put, &r.names)) {
        r.count = buf_len(&r.names) / NAME_BYTES;
        if (r.count > 0)
            apply_all(&r, w->words[0], (size_t)jobs);
        else
            session_error(s, "no database matches '%s': .databases lists them", w->words[1]);
    }
    migration_fini(&r.migration);
    buf_fini(&r.names);
    (void)pthread_mutex_destroy(&r.mutex);
}
