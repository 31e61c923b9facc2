/* secrets.h — the files of -auth, -auth-jwt-key-file, -node-secret-file and of the certificate
 * flags -http-… and -node-…. secrets.c loads them at the start, and secrets_watch.c again after a
 * change. LOOP. */
#ifndef RQ_DAEMON_SECRETS_H
#define RQ_DAEMON_SECRETS_H

#include <rq/daemon/flags.h>

#include <rq/auth_queue.h>
#include <rq/env_proc.h>
#include <rq/health.h>
#include <rq/peer.h>
#include <rq/tls.h>

struct secrets;

enum { SECRETS_CREDENTIALS, SECRETS_OF_NODES, SECRETS_JWT_KEYS, SECRETS_FILE_COUNT };
struct secrets_file {
    const char *path; /* NULL: its flag is not given */
    /* Puts a content to use. After an error nothing has changed. */
    int (*use)(struct secrets *s, struct slice content, struct err_text *why);
    uint64_t digest; /* of the last content, valid or not; 0: the file could not be read */
    bool is_refused; /* the previous content is still in use */
};

struct secrets {
    struct env *env;
    const struct flags *flags;
    struct auth_queue *auth_queue; /* NULL: neither -auth nor -auth-jwt-key-file */
    struct tls *tls;               /* NULL: neither -http-cert nor an https:// address in -join */
    struct tls *node_tls; /* NULL: no -node-cert; connections between nodes are not encrypted */
    struct peer_secrets of_nodes; /* count 0: no -node-secret-file */
    /* User of -join-as, borrowed from the flags; NULL: none, or not in the credentials file. */
    const char *join_user;
    char join_password[AUTH_PASSWORD_MAX + 1];

    struct secrets_file files[SECRETS_FILE_COUNT];
    struct env_proc watch; /* it runs only if there are files */
    bool reload_wanted;    /* secrets_reload was called since the last check began */
};
/* f: borrowed until secrets_destroy. Returns 0; or an error with the text of the fatal log line,
 * and nothing is loaded. */
int secrets_load(struct env *e, const struct flags *f, struct secrets *out,
                 struct err_text *why) MUST_USE;
/* Call it before the LOOP runs, or when `watch`, the queue and both filters have stopped. */
void secrets_destroy(struct secrets *s);

/* From now on, changed files are loaded again. Returns 0 or ERR_NOMEM. */
int secrets_watch(struct secrets *s) MUST_USE;
void secrets_reload(struct secrets *s); /* reads all files now; not during the stop */
void secrets_health(const struct secrets *s, struct health *h);

/* For secrets.c: reads the file for the first time, and calls f->use. Blocks. */
int secrets_file_load(struct secrets *s, struct secrets_file *f, struct err_text *why) MUST_USE;

#endif
