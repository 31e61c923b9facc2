/* tls_reload.c — loads certificate, key and CA again when their files have changed
 * (reference/security.md, "Renewal").
 *
 *
 * If the last check is more than a second old, a new handshake waits for another one: a READ job
 * reads the files and compares their digest. It does not use modification times, because a file
 * can change without a new time. If the new files are invalid, or other nodes would refuse them,
 * the old ones stay in use and the error is logged once. Existing connections keep their context. */
#include "tls_int.h"

#include <openssl/evp.h>

enum { CHECK_INTERVAL_NS = 1000000000 };

static void digest_of(struct slice cert, struct slice key, struct slice ca,
                      uint8_t out[TLS_DIGEST_BYTES])
{
    EVP_MD_CTX *md = EVP_MD_CTX_new();
    const uint64_t lens[] = {cert.len, key.len};
    memset(out, 0, TLS_DIGEST_BYTES);
    /* Out of memory: matches no other digest, so the next check tries again. */
    if (!md || !EVP_DigestInit_ex(md, EVP_sha256(), NULL) ||
        !EVP_DigestUpdate(md, lens, sizeof(lens)) || !EVP_DigestUpdate(md, cert.data, cert.len) ||
        !EVP_DigestUpdate(md, key.data, key.len) || !EVP_DigestUpdate(md, ca.data, ca.len) ||
        !EVP_DigestFinal_ex(md, out, NULL))
        memset(out, 0, TLS_DIGEST_BYTES);
    EVP_MD_CTX_free(md);
}

/* ---- on the lane ----------------------------------------------------------------------------- */

static int file_get(struct env *e, const char *path, struct buf *out, struct err_text *why)
{
    int rc = path ? env_file_load(e, path, out, why) : 0;
    if (rc == 0 && path &&
        buf_len(out) == 0) /* it would mean no certificate, or the system's CAs */
        return err_set(why, ERR_INVALID, "%s is empty", path);
    return rc;
}

int tls_files_read(struct env *e, const struct tls_config *paths, struct tls_files *out,
                   struct err_text *why)
{
    buf_init(&out->cert, LIMIT_PEM_BYTES);
    buf_init(&out->key, LIMIT_PEM_BYTES);
    buf_init(&out->ca, LIMIT_PEM_BYTES);
    int rc = file_get(e, paths->cert_path, &out->cert, why);
    if (rc == 0)
        rc = file_get(e, paths->key_path, &out->key, why);
    return rc ? rc : file_get(e, paths->ca_path, &out->ca, why);
}

void tls_files_fini(struct tls_files *f)
{
    buf_wipe(&f->cert); /* one file may have both certificate and key */
    buf_wipe(&f->key);
    buf_fini(&f->ca);
}

static void look_run(struct env_job *job)
{
    struct tls *t = LIST_ENTRY(job, struct tls, reload.job);
    struct tls_reload *r = &t->reload;
    struct tls_rules rules = t->rules;
    const char *ca_path = env_file_is_pipe(t->env, t->ca_path) ? NULL : t->ca_path;
    const struct tls_config paths = {
        .cert_path = t->cert_path, .key_path = t->key_path, .ca_path = ca_path};
    struct tls_files f;
    r->rc = ERR_EXISTS;
    if (env_file_is_pipe(t->env, t->cert_path) || env_file_is_pipe(t->env, t->key_path))
        return;
    r->rc = tls_files_read(t->env, &paths, &f, &r->why);
    if (ca_path)
        rules.ca = buf_slice(&f.ca);
    memset(r->found, 0, sizeof(r->found));
    if (r->rc == 0) {
        digest_of(buf_slice(&f.cert), buf_slice(&f.key), rules.ca, r->found);
        /* Refused files are examined again, because a certificate can become valid with time. */
        if (memcmp(r->found, r->loaded, sizeof(r->found)) == 0)
            r->rc = ERR_EXISTS;
        else
            r->rc = tls_contexts_make(&rules, buf_slice(&f.cert), buf_slice(&f.key), &r->contexts,
                                      &r->why);
    }
    if (r->rc == 0)
        tls_check(&rules, &r->contexts);
    tls_files_fini(&f);
}

/* ---- on the loop ----------------------------------------------------------------------------- */

static void look_take(struct tls *t)
{
    struct tls_reload *r = &t->reload;
    if (r->rc == 0)
        r->rc = tls_check_replacement(t, &r->contexts, &r->why);
    if (r->rc == 0 || r->rc == ERR_EXISTS) {
        r->refusal.text[0] = '\0';
        memset(r->refused, 0xff, sizeof(r->refused));
    }
    if (r->rc == ERR_EXISTS)
        return;
    if (r->rc == 0) {
        if (t->cert_path)
            env_log(t->env, t->component, "reloading certificate at %s and key at %s", t->cert_path,
                    t->key_path);
        if (t->ca_path)
            env_log(t->env, t->component, "reloading CA certificates at %s", t->ca_path);
        tls_contexts_free(&t->contexts);
        t->contexts = r->contexts;
        memset(&r->contexts, 0, sizeof(r->contexts));
        memcpy(r->loaded, r->found, sizeof(r->loaded));
        return;
    }
    tls_contexts_free(&r->contexts);
    r->refusal = r->why;
    /* Zeros: the files could not be read. Each digest is logged once. */
    if (memcmp(r->refused, r->found, sizeof(r->refused)) != 0)
        env_warn(t->env, t->component, "failed to reload certificate (%s), returning prior cert",
                 r->why.text);
    memcpy(r->refused, r->found, sizeof(r->refused));
}

static void lookup_done(struct env_job *job)
{
    struct tls *t = LIST_ENTRY(job, struct tls, reload.job);
    struct tls_reload *r = &t->reload;
    struct list ready;
    r->busy = false;
    r->checked_ns = env_now_ns(t->env);
    look_take(t);
    if (r->again && !t->stopped) { /* the handshakes wait for that check too */
        tls_reload(t);
        return;
    }
    list_init(&ready);
    for (struct list *l; (l = list_pop_front(&r->waiters));)
        list_push_back(&ready, l);
    for (struct list *l; (l = list_pop_front(&ready));) {
        struct tls_waiter *w = LIST_ENTRY(l, struct tls_waiter, link);
        w->ready(w);
    }
    t->idle(t);
}

void tls_reload_init(struct tls *t, struct slice cert, struct slice key)
{
    struct tls_reload *r = &t->reload;
    list_init(&r->waiters);
    r->checked_ns = env_now_ns(t->env);
    digest_of(cert, key, t->rules.ca, r->loaded);
    memset(r->refused, 0xff, sizeof(r->refused));
    r->job.run = look_run;
    r->job.done = lookup_done;
}

/* Starts a check unless there was one within interval_ns. Returns true if a check is running. */
static bool check_start(struct tls *t, uint64_t interval_ns)
{
    struct tls_reload *r = &t->reload;
    if ((!t->cert_path && !t->ca_path) || t->stopped)
        return false;
    if (!r->busy && env_now_ns(t->env) - r->checked_ns < interval_ns)
        return false;
    if (!r->busy) {
        r->busy = true;
        env_job_submit(t->env, ENV_LANE_READ, &r->job);
    }
    return true;
}

bool tls_reload_wait(struct tls *t, struct tls_waiter *w)
{
    if (!check_start(t, CHECK_INTERVAL_NS))
        return false;
    list_push_back(&t->reload.waiters, &w->link);
    return true;
}

void tls_reload(struct tls *t)
{
    t->reload.again = t->reload.busy;
    (void)check_start(t, 0);
}

uint64_t tls_expiry(struct tls *t)
{
    if (t->contexts.server)
        (void)check_start(t, CHECK_INTERVAL_NS);
    return t->contexts.expiry_s;
}

void tls_share_certificate(struct tls *t, const struct tls *node)
{
    t->node = node;
}

uint64_t tls_ca_expiry(const struct tls *t)
{
    return t->contexts.ca_expiry_s;
}

const char *tls_refusal(struct tls *t)
{
    if (t->reload.refusal.text[0] == '\0')
        return NULL;
    (void)check_start(t, CHECK_INTERVAL_NS);
    return t->reload.refusal.text;
}
