/* transaction.h — begins and ends a transaction of the server (docs/use/transactions.md). query.c
 * sends its statements. */
#ifndef RQ_SHELL_TRANSACTION_H
#define RQ_SHELL_TRANSACTION_H

#include "session.h"

#include <rq/sql.h>

/* Changes the state from NONE to OPEN; to COLLECTING if the server has no such transactions or does
 * not permit them; to FAILED after any other error, which is printed. */
void transaction_begin(struct session *s, enum sql_transaction_mode mode);
/* Commits an OPEN transaction and prints errors. The state becomes NONE, unless a deferred foreign
 * key is violated: then the transaction continues, as in SQLite. */
void transaction_commit(struct session *s);
/* Discards a transaction in any state and prints nothing. The state becomes NONE. */
void transaction_drop(struct session *s);
/* Prints the error of the last response, whose status is not 200. */
void transaction_refused(struct session *s);

#endif
