/* submit.h — runs SQL of the user. The text is never executed as a dot-command. */
#ifndef RQ_SHELL_SUBMIT_H
#define RQ_SHELL_SUBMIT_H

#include "session.h"

/* Runs one input with the effects of .set, .confirm and .once. sql: borrowed. */
void submit_sql(struct session *s, struct slice sql);
/* Appends a file to sql, up to the limit of that buffer. Returns false after printing a message. */
bool submit_load(struct session *s, const char *path, struct buf *sql);
/* Commits the transaction that the script has implied (rq/sql/script.h), if that is open. */
void submit_implied_end(struct session *s);

enum { SUBMIT_FILE_BYTES_MAX = 1 << 24 };

#endif
