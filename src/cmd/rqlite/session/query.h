/* query.h — sends SQL to the server and prints the results (reference/shell.md, "SQL"). */
#ifndef RQ_SHELL_QUERY_H
#define RQ_SHELL_QUERY_H

#include "session.h"

/* Executes one statement. After BEGIN it is part of a transaction (enum
 * session_transaction_state). */
void query_run(struct session *s, struct slice sql);
/* Omits a statement because an earlier one of its input has failed. A transaction that it begins or
 * belongs to fails. */
void query_skip(struct session *s, struct slice sql);

/* Executes an internal read of the shell, for example for .tables. Errors are
 * printed as "ERR! …". */
void query_show(struct session *s, const char *sql);
/* Executes an internal write of the shell, outside of a transaction. Only an error is printed. */
void query_change(struct session *s, struct slice sql);

/* Sends statements that write, with a key if the server supports keys. Returns true for status 200;
 * otherwise prints a message. client_reply has the response. */
bool query_send(struct session *s, const char *path, struct slice body);

/* Prints the query plan of a statement as a tree. complain: print an error in the statement. */
void query_plan(struct session *s, struct slice sql, bool complain);

/* Discards a transaction that was begun and never committed, and prints a message. */
void query_abandon(struct session *s);
/* Returns false if the database has no tables or other objects; true also if that is unknown. It
 * prints nothing. */
bool query_has_objects(struct session *s);
/* The same for one table or view, but false if that is unknown. */
bool query_has_table(struct session *s, const char *name);
/* For .migrate: returns an index of the log at which the database had no tables; 0 after printing a message. */
uint64_t query_empty_index(struct session *s);

#endif
