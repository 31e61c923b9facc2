/* check.h — checks if a response is a success (reference/rqbench.md, "Behaviour"). No side
 * effects. */
#ifndef BENCH_CHECK_H
#define BENCH_CHECK_H

#include <rq/http_client.h>
#include <rq/wire/failure.h>

enum { CHECK_ID_MAX = 512 }; /* bytes of the ID of a transaction, with its NUL */

/* Returns 0, or an error with a text for the report, such as "received 503 Service
 * Unavailable". status_only: ignore the body. */
int check_reply(const struct http_client_reply *reply, bool status_only, struct err_text *why);
/* The same for the response that begins a transaction; id receives its ID. */
int check_begun(const struct http_client_reply *reply, char id[CHECK_ID_MAX], struct err_text *why);
/* The same for a statement whose first row must begin with an integer; *out receives it. */
int check_integer(const struct http_client_reply *reply, int64_t *out, struct err_text *why);
/* The same for the response to the commit of a transaction. */
int check_committed(const struct http_client_reply *reply, struct err_text *why);

/* Returns how the request has failed as a whole; rc is 0 if it has not. */
struct wire_failure check_failure(const struct http_client_reply *reply);

#endif
