/* stepwise.h — executes one DELETE or UPDATE as many short transactions, each for a range of the table's key
 * (internals/tools.md, "Statements in steps"). It composes the requests and reads their responses, and
 * its caller sends them. So the shell and the simulator run the same code. */
#ifndef RQ_STEPWISE_H
#define RQ_STEPWISE_H

#include <rq/json/value.h>

struct stepwise;

struct stepwise_request { /* a POST; valid until the next call of stepwise_take */
    const char *path;     /* such as "db/request?transaction" */
    struct slice body;
    bool needs_key; /* an Idempotency-Key; any other request can be repeated without harm */
};

struct stepwise_status {
    enum stepwise_stage {
        STEPWISE_NOT_BEGUN,  /* nothing has changed */
        STEPWISE_UNFINISHED, /* the progress table exists */
        STEPWISE_FINISHED,
    } stage;
    const char *progress_table; /* its name, as SQL */
    uint64_t changed;           /* rows, including those of the run that it continues */
    uint64_t examined, total;   /* rows of the table; estimates */
};

/*   sql        copied
 *   continues  take up the unfinished run of this statement; otherwise no run of its table may have changed rows
 *   returns    0; ERR_INVALID, ERR_NOMEM */
int stepwise_create(struct stepwise **out, struct slice sql, bool continues,
                    struct err_text *why) MUST_USE;
void stepwise_destroy(struct stepwise *s); /* s may be NULL */

struct stepwise_status stepwise_status(const struct stepwise *s);
/* Returns the request to send, until the stage is STEPWISE_FINISHED. */
struct stepwise_request stepwise_request(const struct stepwise *s);
/* Takes the body of its response with status 200, and composes the next request.
 *   response  may be NULL
 *   returns   0; ERR_INVALID, ERR_SQL, ERR_NOMEM: the run cannot go on;
 *             ERR_EXISTS, ERR_NOT_FOUND: `continues` was wrong */
int stepwise_take(struct stepwise *s, const struct json_value *response,
                  struct err_text *why) MUST_USE;

#endif
