/* secrets_watch.c — loads the files of -auth, -auth-jwt-key-file and -node-secret-file again when
 * they have changed (reference/security.md, "Users"). It compares their content, because a file can
 * change without a new time. If the new content is invalid, the old one stays in use, and the error is
 * logged once. */
#include "secrets.h"

#include <rq/util/mem.h>
#include <rq/util/prng.h>

enum { CHECK_MS = 2000 };

struct reading {
    bool was_read;
    int rc;
    struct err_text why;
    struct buf content;
};

struct check {
    const struct secrets *secrets;
    struct reading of[SECRETS_FILE_COUNT];
};

/* A pipe is skipped, because it can be read only once. */
static int files_read(void *ctx, struct err_text *)
{
    struct check *c = ctx;
    struct env *e = c->secrets->env;

    for (int i = 0; i < SECRETS_FILE_COUNT; i++) {
        const char *path = c->secrets->files[i].path;
        struct reading *r = &c->of[i];
        r->was_read = path && !env_file_is_pipe(e, path);
        if (r->was_read)
            r->rc = env_file_load(e, path, &r->content, &r->why);
    }
    return 0;
}

static uint64_t digest_of(const struct buf *content)
{
    return prng_hash(1, buf_slice(content).data, buf_len(content));
}

static void file_reload(struct secrets *s, struct secrets_file *f, struct reading *r,
                        bool even_if_unchanged)
{
    const uint64_t digest = r->rc ? 0 : digest_of(&r->content);

    if (digest == f->digest && !even_if_unchanged)
        return;
    const int rc = r->rc ? r->rc : f->use(s, buf_slice(&r->content), &r->why);
    if (rc != ERR_NOMEM) { /* else the next check tries again */
        f->digest = digest;
        f->is_refused = rc != 0;
    }
    if (rc == 0)
        env_log(s->env, "rqlited", "reloaded %s", f->path);
    else
        env_error(s->env, "rqlited", "failed to reload %s, its previous content stays in use: %s",
                  f->path, r->why.text);
}

static void files_check(struct secrets *s)
{
    const bool reloads_all = s->reload_wanted;
    struct check c = {.secrets = s};

    s->reload_wanted = false;
    for (int i = 0; i < SECRETS_FILE_COUNT; i++)
        buf_init(&c.of[i].content, AUTH_FILE_MAX);
    const int rc = env_proc_job(&s->watch, ENV_LANE_READ, files_read, &c, NULL);
    for (int i = 0; i < SECRETS_FILE_COUNT; i++) {
        if (rc == 0 && c.of[i].was_read)
            file_reload(s, &s->files[i], &c.of[i], reloads_all);
        buf_wipe(&c.of[i].content);
    }
}

static void watch_run(void *ctx)
{
    struct secrets *s = ctx;

    while (!env_proc_is_stopping(&s->watch)) {
        if (!s->reload_wanted)
            (void)!env_proc_wait(&s->watch, env_now_ns(s->env) + CHECK_MS * ENV_MS_NS);
        files_check(s);
    }
}

int secrets_file_load(struct secrets *s, struct secrets_file *f, struct err_text *why)
{
    [[gnu::cleanup(buf_wipe)]] struct buf content;
    struct err_text reason = {""};

    buf_init(&content, AUTH_FILE_MAX);
    TRY(env_file_load(s->env, f->path, &content, why));
    f->digest = digest_of(&content);
    const int rc = f->use(s, buf_slice(&content), &reason);
    return rc == 0 ? 0 : err_set(why, rc, "%s: %s", f->path, reason.text);
}

int secrets_watch(struct secrets *s)
{
    const bool has_files = s->auth_queue || s->files[SECRETS_OF_NODES].path;

    return has_files ? env_proc_start(&s->watch, watch_run, NULL, s) : 0;
}

void secrets_reload(struct secrets *s)
{
    if (s->tls)
        tls_reload(s->tls);
    if (s->node_tls)
        tls_reload(s->node_tls);
    s->reload_wanted = true;
    env_proc_wake(&s->watch);
}

void secrets_health(const struct secrets *s, struct health *h)
{
    for (const struct secrets_file *f = s->files; f < s->files + SECRETS_FILE_COUNT; f++) {
        if (f->is_refused)
            health_raise(h, HEALTH_CREDENTIALS_REFUSED, NULL,
                         "it still uses the previous content of %s", f->path);
    }
}
