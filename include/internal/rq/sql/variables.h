/* variables.h — numbers the variables of a statement as SQLite does, in linear time
 * (https://sqlite.org/lang_expr.html#varparam). Pure: any thread. */
#ifndef RQ_SQL_VARIABLES_H
#define RQ_SQL_VARIABLES_H

#include <rq/sql.h>
#include <rq/util/buf.h>
#include <rq/util/names.h>

struct sql_variables {
    /* All variables except "?", with their prefixes and the numbers of their slots. A slot can have
     * several, such as :a and ?1. "?0" has the number 0. */
    struct names names;
    uint32_t slot_count; /* not exact above LIMIT_PARAMS_PER_STATEMENT, but it stays above it */
};

/* statement: borrowed for as long as *out is used, whose memory is in the arena. Returns 0 or
 * ERR_NOMEM. */
int sql_variables_read(struct slice statement, struct arena *arena,
                       struct sql_variables *out) MUST_USE;
/* Appends the statement with the same slots, but with "?" or "?NNN" in place of each name. v: of this
 * statement, with at most LIMIT_PARAMS_PER_STATEMENT slots. Returns 0 or out->failed. */
int sql_variables_unname(struct slice statement, const struct sql_variables *v,
                         struct buf *out) MUST_USE;

#endif
