/* run.h — executes inputs: dot-commands, and everything else as SQL. */
#ifndef RQ_SHELL_RUN_H
#define RQ_SHELL_RUN_H

#include "session.h"

#include <rq/shell_text/statement.h>

/* Joins lines until a statement is complete (reference/shell.md, "Lines"). */
struct run_lines {
    struct buf text; /* the collected lines, with their ends */

    /* private */
    struct statement_scan scan;
    size_t trigger_bytes; /* the text is within a trigger after so many bytes; 0: not known */
    const char *file;
    uint64_t count, first; /* of all lines so far; the number of the first one in `text` */
};
#define RUN_PIPE_NAME "stdin"
/* file: the name of the script for messages, borrowed until run_lines_fini; NULL at a terminal. */
void run_lines_init(struct run_lines *l, const char *file);
void run_lines_fini(struct run_lines *l);
/* Discards the collected lines. */
void run_lines_clear(struct run_lines *l);
/* Executes the collected lines, because the input has ended. */
void run_lines_end(struct session *s, struct run_lines *l);

/* Executes one complete input. Blank text has no effect. */
void run_text(struct session *s, struct slice text);
/* Executes lines of standard input, with their ends: one line, or several that were pasted. A
 * semicolon ends a statement; at a terminal the end of the block also does. *l keeps an incomplete
 * statement. */
void run_block(struct session *s, struct run_lines *l, struct slice block);
/* Executes a file, up to its end or until the session ends. Its PRAGMA settings end with it, and a
 * transaction that it leaves open is an error. name: for messages. */
void run_file(struct session *s, FILE *f, const char *name);

/* Prints the line of the statement that has failed, if it is from a script and s->failures has changed
 * from `failures`. */
void run_failure_locate(struct session *s, unsigned failures);

/* Returns the synopsis of the n-th dot-command, for completion; NULL after the last. */
const char *run_command_synopsis(size_t n);
/* Appends the text of .help for the commands that word occurs in; for "", all. */
void run_help(struct buf *out, const char *word);

#endif
