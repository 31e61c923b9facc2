/* check.h — checks if a response is a success (docs/spec/shell-and-tools.md §2.2). No side
 * effects. */
#ifndef BENCH_CHECK_H
#define BENCH_CHECK_H

#include <rq/http_client.h>

enum { CHECK_ID_MAX = 512 }; /* bytes of the ID of a transaction, with its NUL */

/* Returns false after an error; reason contains the text, such as "received 503 Service
 * Unavailable". status_only: ignore the body. */
bool check_reply(const struct http_client_reply *reply, bool status_only, char *reason,
                 size_t reason_max);
/* The same for the response that begins a transaction; id receives its ID. */
bool check_begun(const struct http_client_reply *reply, char id[CHECK_ID_MAX], char *reason,
                 size_t reason_max);
/* The same for the response to the commit of a transaction. */
bool check_committed(const struct http_client_reply *reply, char *reason, size_t reason_max);

#endif
