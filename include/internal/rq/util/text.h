/* text.h — small operations on text: between slices, buffers and C strings. Pure: any thread. */
#ifndef RQ_UTIL_TEXT_H
#define RQ_UTIL_TEXT_H

#include <rq/util/buf.h>

/* Returns text, or `otherwise` if it is NULL or empty. */
const char *text_or(const char *text, const char *otherwise);
/* Copies text and a NUL to dst; cap >= 1. Returns false if the text had to be truncated. */
bool text_copy(char *dst, size_t cap, struct slice text);
/* Returns the content of b as a C string, borrowed until b changes. The NUL does not become part of
 * the content. Returns "" if b has failed, so check b->failed afterwards. */
const char *text_terminate(struct buf *b);
/* Appends text between two quotes, and doubles each quote in it, as SQL and CSV do. */
void text_quote(struct buf *out, struct slice text, char quote);

/* Returns the part of *rest before the first separator, or all of it. Removes that part and the
 * separator from *rest. */
struct slice text_cut(struct slice *rest, char separator);
/* Removes the prefix and returns true, if *rest begins with it. */
bool text_take(struct slice *rest, const char *prefix);
/* Returns true if part, which is not empty, occurs in text. */
bool text_contains(struct slice text, const char *part);
/* Returns true if text is one of the words, which spaces separate. Ignores ASCII case. */
bool text_is_one_of(struct slice text, const char *words);
/* Returns true and sets *out if text consists of decimal digits whose value is at most max. */
bool text_number(struct slice text, uint64_t max, uint64_t *out);

enum { TEXT_DISTANCE_BYTES_MAX = 64 };
/* Returns how many bytes must be inserted, deleted or replaced to make the texts equal (Levenshtein
 * distance), ignoring ASCII case; SIZE_MAX if b is longer than TEXT_DISTANCE_BYTES_MAX. */
size_t text_distance(struct slice a, struct slice b);

#endif
