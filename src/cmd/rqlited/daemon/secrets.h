/* secrets.h — loads the files of -auth and of the certificate flags -http-… and -node-… at the
 * start. */
#ifndef RQ_DAEMON_SECRETS_H
#define RQ_DAEMON_SECRETS_H

#include <rq/daemon/flags.h>

#include <rq/auth_queue.h>
#include <rq/tls.h>

struct secrets {
    struct auth_queue *auth_queue; /* NULL: no -auth */
    struct tls *tls;               /* NULL: neither -http-cert nor an https:// address in -join */
    struct tls *node_tls; /* NULL: no -node-cert; connections between nodes are not encrypted */
    /* User of -join-as, borrowed from the flags; NULL: none, or not in the credentials file. */
    const char *join_user;
    char *join_password; /* its password */
};
/* Returns 0; or an error with the text of the fatal log line, and nothing is loaded. */
int secrets_load(struct env *e, const struct flags *f, struct secrets *out,
                 struct err_text *why) MUST_USE;
void secrets_destroy(struct secrets *s); /* call it when all parts that use them have stopped */

#endif
