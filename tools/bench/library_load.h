/* library_load.h — what library_load.c needs of a replicated SQLite in its process. Each function
 * ends the process after an error. */
#ifndef LIBRARY_LOAD_H
#define LIBRARY_LOAD_H

#include <err.h>
#include <stdint.h>

#define REQUIRE(condition, text) ((condition) ? (void)0 : errx(1, "%s: %s", #condition, (text)))

/* Returns when the node is a member. arguments: those of the program, NULL-terminated. */
void node_start(char **arguments);
void node_stop(void);
int node_leads(void);

/* A connection with one prepared statement, which has at most one parameter. */
struct statement;
struct statement *statement_open(const char *target, const char *sql);
/* Runs it in a transaction of its own. Returns the first value of a SELECT, else the changed rows. */
int64_t statement_run(struct statement *s, int64_t parameter);
void statement_close(struct statement *s);

#endif
