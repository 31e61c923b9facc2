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

#define BATCH_LARGE_TEXT "more than 16 MB or about 100,000 statements"
/* Returns true if so many statements, with so many bytes in all, must be sent as text. */
bool batch_is_large(size_t count, size_t bytes);
/* Appends a statement to a text for /db/load. Returns the number of lines that it takes. */
uint64_t batch_text_append(struct buf *text, struct slice sql);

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

/* Makes the failed statement the place of the input. index: of the result that has the error;
 * SIZE_MAX for an error of the request. Returns the error without the line in the sent text. */
struct slice batch_error_locate(struct session *s, struct slice error, size_t index);
/* Call it when the request has failed and changed nothing. Returns true if it must be sent again as
 * text, because only /db/load fills a new table before the tables to which that refers. */
bool batch_becomes_dump(struct session *s, struct slice error);

#endif
