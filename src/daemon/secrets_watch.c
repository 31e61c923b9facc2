/* secrets_watch.c — loads the files of -auth, -auth-jwt-key-file and -node-secret-file again when
 * they have changed (daemon.md §9.4). It compares their content, because a file can change without
 * a new time. If the new content is invalid, the old one stays in use, and the error is logged
 * once. */
#include "secrets.h"

#include <rq/util/mem.h>
#include <rq/util/prng.h>

enum { CHECK_MS = 2000 };

static void check(void *ctx);

/* Runs on the lane READ. A pipe is skipped, because it can be read only once. */
static int files_read(void *ctx)
{
    struct secrets *s = ctx;

    for (struct secrets_file *f = s->files; f < s->files + SECRETS_FILE_COUNT; f++) {
        f->was_read = f->path && !env_file_is_pipe(s->env, f->path);
        if (f->was_read)
            f->rc = env_file_load(s->env, f->path, &f->content, &f->why);
    }
    return 0;
}

static uint64_t digest_of(const struct secrets_file *f)
{
    return f->rc ? 0 : prng_hash(1, buf_slice(&f->content).data, buf_len(&f->content));
}

static void content_drop(struct secrets_file *f)
{
    buf_wipe(&f->content);
    buf_init(&f->content, AUTH_FILE_MAX);
}

static void file_reload(struct secrets *s, struct secrets_file *f)
{
    uint64_t digest = digest_of(f);

    if (digest == f->digest && !s->reloads_all)
        return;
    int rc = f->rc ? f->rc : f->use(s, buf_slice(&f->content), &f->why);
    if (rc != ERR_NOMEM) /* else the next check tries again */
        f->digest = digest;
    if (rc == 0)
        env_log(s->env, "rqlited", "reloaded %s", f->path);
    else
        env_error(s->env, "rqlited", "failed to reload %s, its previous content stays in use: %s",
                  f->path, f->why.text);
}

static void files_reload(void *ctx)
{
    struct secrets *s = ctx;

    for (struct secrets_file *f = s->files; f < s->files + SECRETS_FILE_COUNT; f++) {
        if (f->was_read)
            file_reload(s, f);
        content_drop(f);
    }
    s->reloads_all = false;
    env_task_after(&s->task, s->reload_wanted ? 0 : CHECK_MS * ENV_MS_NS, check);
}

static void check(void *ctx)
{
    struct secrets *s = ctx;

    s->reloads_all = s->reload_wanted;
    s->reload_wanted = false;
    env_task_run(&s->task, ENV_LANE_READ, files_read, files_reload);
}

int secrets_file_load(struct secrets *s, struct secrets_file *f, struct err_text *why)
{
    buf_init(&f->content, AUTH_FILE_MAX);
    int rc = env_file_load(s->env, f->path, &f->content, why);
    f->digest = digest_of(f);
    if (rc == 0) {
        rc = f->use(s, buf_slice(&f->content), &f->why);
        if (rc != 0)
            (void)err_set(why, rc, "%s: %s", f->path, f->why.text);
    }
    content_drop(f);
    return rc;
}

static bool has_files(const struct secrets *s)
{
    return s->auth_queue || s->files[SECRETS_OF_NODES].path;
}

void secrets_watch(struct secrets *s)
{
    env_task_init(&s->task, s->env, s);
    if (has_files(s))
        env_task_after(&s->task, CHECK_MS * ENV_MS_NS, check);
}

void secrets_reload(struct secrets *s)
{
    if (s->tls)
        tls_reload(s->tls);
    if (s->node_tls)
        tls_reload(s->node_tls);
    s->reload_wanted = true;
    if (has_files(s) && !env_task_is_running(&s->task))
        env_task_after(&s->task, 0, check);
}

void secrets_stop(struct secrets *s, void (*stopped)(void *ctx), void *ctx)
{
    env_task_stop(&s->task, NULL, stopped, ctx);
    if (s->auth_queue)
        auth_queue_stop(s->auth_queue, env_task_part_stopped, env_task_part(&s->task));
    if (s->tls)
        tls_stop(s->tls, env_task_part_stopped, env_task_part(&s->task));
    if (s->node_tls)
        tls_stop(s->node_tls, env_task_part_stopped, env_task_part(&s->task));
}
