/* complete.h — finds candidates for the word at the cursor: commands and their arguments, files,
 * keywords, tables and columns. */
#ifndef RQ_SHELL_COMPLETE_H
#define RQ_SHELL_COMPLETE_H

#include "session.h"

struct complete {
    struct session *session;
    struct buf names; /* "table\0column\0" pairs */
    bool known;       /* names are those of the database, or the request for them has failed */
};

void complete_init(struct complete *c, struct session *s);
void complete_fini(struct complete *c);
/* Deletes the names, because the schema may have changed. They are fetched again when needed. */
void complete_forget(struct complete *c);
/* Finds candidates for the end of text (the line up to the cursor).
 *   out      receives the candidates, each terminated by NUL
 *   returns  number of bytes at the end of text that a candidate replaces */
size_t complete_word(struct complete *c, struct slice text, struct buf *out);

#endif
