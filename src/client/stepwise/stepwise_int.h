/* stepwise_int.h — what the files of this module share. */
#ifndef RQ_STEPWISE_INT_H
#define RQ_STEPWISE_INT_H

#include <rq/stepwise.h>
#include <rq/util/buf.h>
#include <rq/util/mem.h>

enum { STEPWISE_BYTES_MAX = 64 << 20 };

/* ---- stepwise_statement.c -------------------------------------------------------------------- */

struct stepwise_statement { /* the slices are parts of `whole`, and empty if the clause is absent */
    struct slice whole;     /* without its semicolon */
    struct slice head;      /* up to the table or its alias */
    struct slice assignments, sources, condition; /* after SET, FROM and WHERE */

    struct buf table, alias; /* names without quotes; without AS, both are equal */
    struct buf assigned;     /* the names of the columns that it sets, each with a NUL */
    struct buf values; /* what it sets them to, as a list of expressions, each after a comma */
};

/* sql: borrowed. Returns 0; ERR_INVALID, ERR_NOMEM. In any case, call stepwise_statement_fini. */
int stepwise_statement_parse(struct stepwise_statement *out, struct slice sql,
                             struct err_text *why) MUST_USE;
void stepwise_statement_fini(struct stepwise_statement *s);
bool stepwise_statement_assigns(const struct stepwise_statement *s, struct slice column);

/* ---- stepwise_sql.c -------------------------------------------------------------------------- */

struct stepwise_key_column {
    struct slice name, collation;
};

/* The order in which the rows are visited: by rowid, or by the primary key of a table without one. */
struct stepwise_key {
    struct stepwise_key_column *columns;
    uint32_t count;
    struct slice index;     /* empty for a rowid */
    bool may_be_renumbered; /* a rowid that is no column */
};

struct stepwise_sql {
    const struct stepwise_statement *statement;
    struct stepwise_key key;
    struct arena texts; /* the parts of one request */
    bool lacks_memory;
    struct buf body;
};

/* The results of the request of stepwise_sql_describe. */
enum stepwise_description {
    STEPWISE_TABLE,       /* type, WITHOUT ROWID */
    STEPWISE_COLUMNS,     /* name, position in the primary key */
    STEPWISE_PRIMARY_KEY, /* index, column, collation */
    STEPWISE_ROW_COUNT,
    STEPWISE_EARLIER_RUN, /* its statement and its changed rows; an error if there is none */
};
/* Likewise for stepwise_sql_explain. */
enum stepwise_explanation { STEPWISE_PROGRAM, STEPWISE_ROOT_PAGES };

/* Appends the name of the progress table, as SQL. */
void stepwise_progress_table_put(const struct stepwise_statement *s, struct buf *out);

/* Each of these replaces q->body. They return 0, ERR_NOMEM or ERR_TOO_BIG. */
int stepwise_sql_describe(struct stepwise_sql *q) MUST_USE;
/* The program reads the table only if a subquery or a join of the statement does. */
int stepwise_sql_explain(struct stepwise_sql *q, const struct json_value *columns) MUST_USE;
/* replaces: the progress table exists, and its run must still have made no step. */
int stepwise_sql_begin(struct stepwise_sql *q, bool replaces) MUST_USE;
/* Its last result has one row: whether it was the last step, the changed rows, the examined rows. */
int stepwise_sql_step(struct stepwise_sql *q, uint64_t rows) MUST_USE;
int stepwise_sql_end(struct stepwise_sql *q) MUST_USE;

#define STEPWISE_VALIDITY "stepwise_is_valid" /* the constraint that a step violates otherwise */

#endif
