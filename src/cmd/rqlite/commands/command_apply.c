/* command_apply.c — .apply: applies migrations to many databases, with one thread and one client
 * for each request in flight. The shell stores nothing, so the same command resumes it. */
#include "command.h"

#include "databases.h"
#include "foreign_keys.h"
#include "interrupt.h"
#include "migration.h"
#include "progress.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rq/wire.h>
#include <stdlib.h>
#include <unistd.h>

enum { JOBS_DEFAULT = 8, JOBS_MAX = 64, NAME_BYTES = WIRE_DATABASE_MAX + 1, NAMES_MAX = 1 << 28 };

struct run {
    struct migration *migrations; /* in their order */
    size_t migration_count;
    const struct online_options *online; /* NULL: they are ordinary writes */
    struct buf names;                    /* NAME_BYTES each */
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

/* ---- the files ------------------------------------------------------------------------------- */

/* Orders by the number at the start of the name, so that 10 follows 9. */
static int entries_compare(const struct dirent **a, const struct dirent **b)
{
    const unsigned long long x = strtoull((*a)->d_name, NULL, 10),
                             y = strtoull((*b)->d_name, NULL, 10);

    if (x != y)
        return x < y ? -1 : 1;
    return strcmp((*a)->d_name, (*b)->d_name);
}

/* Adds NAME.sql or NAME/migration.sql, and ignores other entries. Returns false after a message. */
static bool entry_read(struct run *r, const char *folder, const char *name)
{
    const bool is_sql = strcmp(text_or(strrchr(name, '.'), ""), ".sql") == 0;
    char file[2 * PATH_MAX];

    (void)snprintf(file, sizeof(file), "%s/%s%s", folder, name, is_sql ? "" : "/" MIGRATION_FILE);
    if (name[0] == '.' ||
        (!is_sql && access(file, F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR)))
        return true;
    return migration_read(r->session, file, true, r->online, &r->migrations[r->migration_count++]);
}

/* path: a file or a folder. Returns false after a message. */
static bool migrations_read(struct run *r, const char *path)
{
    struct dirent **entries = NULL;
    const int count = scandir(path, &entries, NULL, entries_compare);
    bool ok = true;

    r->migrations = mem_must_zalloc((count > 0 ? (size_t)count : 1) * sizeof(*r->migrations));
    if (count < 0)
        return migration_read(r->session, path, false, r->online,
                              &r->migrations[r->migration_count++]);
    for (int i = 0; i < count; i++) {
        ok = ok && entry_read(r, path, entries[i]->d_name);
        free(entries[i]);
    }
    free((void *)entries);
    if (r->migration_count == 0)
        session_error(r->session, "%s has no NAME.sql and no NAME/" MIGRATION_FILE, path);
    return ok && r->migration_count > 0;
}

/* ---- the databases --------------------------------------------------------------------------- */

static void name_put(struct buf *names, const struct json_value *database)
{
    char name[NAME_BYTES] = "";

    (void)text_copy(name, sizeof(name), json_member_text(database, "name"));
    (void)buf_append(names, name, sizeof(name));
}

/* Counts and shows the result of database_migrate for one database. The caller holds the mutex. */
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

/* Applies the migrations that the chosen database lacks, up to the first failure. Returns as
 * migration_apply. *warns: one has run without foreign keys, and has not asked for that. */
static int database_migrate(const struct run *r, struct client *c, bool *warns,
                            struct err_text *why)
{
    int result = ERR_EXISTS;
    struct err_text cause = {""};

    for (const struct migration *m = r->migrations; m < r->migrations + r->migration_count; m++) {
        const int rc = migration_apply(m, c, &cause);
        if (rc == ERR_EXISTS)
            continue;
        if (rc && r->migration_count > 1)
            return err_set(why, rc, "%s: %s", m->name, cause.text);
        if (rc)
            return err_set(why, rc, "%s", cause.text);
        *warns = *warns || (!m->is_text && foreign_keys_are_ignored(c));
        result = 0;
    }
    return result;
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
        bool warns = false;
        const int rc = database_migrate(r, j->client, &warns, &why);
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
    if (interrupt_pending() && r->online)
        (void)puts("A migration that has begun continues: `.online cancel` ends it.");
    const size_t left = r->count - r->applied - r->skipped - r->failed;
    (void)printf("%s: %zu applied, %zu had it already, %zu failed", file, r->applied, r->skipped,
                 r->failed);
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
    if (migrations_read(&r, w->words[0]) && databases_list(s, w->words[1], name_put, &r.names)) {
        r.count = buf_len(&r.names) / NAME_BYTES;
        if (r.count > 0)
            apply_all(&r, w->words[0], (size_t)jobs);
        else
            session_error(s, "no database matches '%s': .databases lists them", w->words[1]);
    }
    for (size_t i = 0; i < r.migration_count; i++)
        migration_fini(&r.migrations[i]);
    mem_free(r.migrations);
    buf_fini(&r.names);
    (void)pthread_mutex_destroy(&r.mutex);
}
