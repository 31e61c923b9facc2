/* batch.h — collects statements that are sent in one request: those of a transaction in a script,
 * or one write with the settings of its script (settings.h).
 *
 * They are sent as JSON if possible, because then each has a result and may have parameters. They
 * are sent as text to /db/load if the script has settings, if they are not valid UTF-8, or if they
 * are large. A long text is kept in a temporary file. /db/load returns no rows, so a statement that
 * has rows is refused then. */
#ifndef RQ_SHELL_BATCH_H
#define RQ_SHELL_BATCH_H

#include "session.h"

/* Starts s->transaction.batch. transaction: otherwise it is for one statement, sent as text. */
void batch_begin(struct session *s, bool transaction);
/* Appends a statement. Returns false after printing a message; the batch must not be sent then. */
bool batch_add(struct session *s, struct slice sql);
/* Completes the body of the request. Returns false after printing a message. */
bool batch_finish(struct session *s, bool transaction);
/* Discards the statements and the temporary file. */
void batch_reset(struct session_batch *b);
/* Makes the request undo its statements after it has executed them. It must be JSON, and have some. */
void batch_undo(struct session_batch *b);

#endif
