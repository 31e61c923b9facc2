/* plan.h — prints the result of EXPLAIN QUERY PLAN as a tree. Pure. */
#ifndef RQ_SHELL_TEXT_PLAN_H
#define RQ_SHELL_TEXT_PLAN_H

#include <rq/json/value.h>
#include <rq/util/buf.h>

/* result: an object with "values", rows of id, parent, unused, detail. False: it is something else;
 * nothing was written. */
bool plan_print(struct buf *out, const struct json_value *result);

#endif
