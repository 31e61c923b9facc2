/* online.h — requests that run an online migration (docs/reference/migrations.md). */
#ifndef RQ_SHELL_ONLINE_H
#define RQ_SHELL_ONLINE_H

#include "session.h"

#include <rq/shell_text/statement.h>

enum { ONLINE_QUERY_BYTES = 8192 };
struct online_options {
    bool rehearses;
    char query[ONLINE_QUERY_BYTES]; /* the parameters for the request, each after a '&' */
};
/* Takes --dropped LIST, --renamed LIST or --rehearse from words[*at], and advances *at. Returns false if
 * there is no such option, or if the lists are too long. */
bool online_option_take(struct online_options *o, const char *const *words, size_t count,
                        size_t *at);

/* Like client_send, but without a time limit. Meanwhile a terminal shows the progress. */
int online_send(struct client *c, const struct client_request *r, struct err_text *why) MUST_USE;
long long online_number_of(const struct json_value *object, const char *key); /* 0: it has none */
/* Appends "3 inserted, 1 updated, 0 deleted" if the migration has these numbers, and returns true then.
 * migration: as in GET /migrations. */
bool online_rows_put(struct buf *out, const struct json_value *migration);
/* Appends its phase and progress, as in "copying, 40 of 620 MB". */
void online_progress_put(struct buf *out, const struct json_value *migration);
/* Prints the outcome of a migration that has succeeded. */
void online_outcome_print(const struct json_value *migration);

#endif
