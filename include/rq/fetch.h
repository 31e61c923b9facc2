/* fetch.h — implements env_fetch and env_resolve with libcurl and c-ares. Only env_uv uses it;
 * env_fetch.h has the contracts (docs/decisions/0029). */
#ifndef RQ_FETCH_H
#define RQ_FETCH_H

#include <rq/env_fetch.h>

enum { FETCH_CANCEL_CHECK_MS = 100 }; /* the longest wait between two checks of *cancel */

/* Owns the state of the libraries, and the connections of requests with keeps_connection. */
struct fetch;

struct fetch *fetch_create(void) MUST_USE;
void fetch_destroy(struct fetch *client); /* no request may be running */

/* Both block. Any thread, also several at once. */
int fetch_http(struct fetch *client, struct env_fetch *f, const atomic_bool *cancel,
               struct err_text *why) MUST_USE;
int fetch_resolve(struct fetch *client, const struct env_resolve *r, const atomic_bool *cancel,
                  struct err_text *why) MUST_USE;

#endif
