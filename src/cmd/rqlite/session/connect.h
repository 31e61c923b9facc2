/* connect.h — creates the client for the nodes that the command line and the environment name. */
#ifndef RQ_SHELL_CONNECT_H
#define RQ_SHELL_CONNECT_H

#include "session.h"

#include <rq/shell_text/options.h>

struct connect_storage { /* memory that the client borrows; zeroed by the caller; large */
    char url[OPTIONS_URL_MAX];
    char hosts[OPTIONS_URL_MAX * 2];
    char user[256], password[256];
};

/* Reads the address from o->url or RQLITE_HOST, unless host, port or scheme were given as options.
 * The scheme of RQLITE_HOST applies unless another one is given.
 * Returns 0, or ERR_INVALID with a text. */
int connect_address(struct options *o, struct connect_storage *storage,
                    struct err_text *why) MUST_USE;
/* Creates the client. Asks for a missing password on a terminal. Returns 0, or ERR_* with a
 * text. If o->ca_cert is NULL, RQLITE_CA_CERT does not apply either. */
int connect_client(struct client **out, const struct options *o, struct connect_storage *storage,
                   struct err_text *why) MUST_USE;
/* Sends the first request of c; any response is sufficient. Sets s->supports_keys and
 * s->load_tail, or returns false after printing a message. banner: printed before "Connected to …";
 * NULL: neither is printed. */
bool connect_greet(struct session *s, struct client *c, const char *banner);

#endif
