/* word.h — writes a word of a command that is run later, or that the user copies. Pure: any thread. */
#ifndef RQ_UTIL_WORD_H
#define RQ_UTIL_WORD_H

#include <rq/util/buf.h>

/* Appends the word, with quotes if it needs them. Both sh and a dot-command read it unchanged. */
void word_put(struct buf *out, struct slice word);

#endif
