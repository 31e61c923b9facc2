/* json_string.h — decoding of one JSON string. */
#ifndef RQ_JSON_STRING_H
#define RQ_JSON_STRING_H

#include <rq/util/mem.h>
#include <rq/util/slice.h>

/* `in` begins after the opening quote. *out: the decoded bytes, in `in` or in the arena; *used:
 * consumed bytes of `in`, including the closing quote. Returns 0, or an error of
 * json_reader.failed. */
int json_string_read(struct slice in, struct arena *arena, struct slice *out,
                     size_t *used) MUST_USE;

#endif
