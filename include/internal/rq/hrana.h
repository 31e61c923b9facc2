/* hrana.h — requests of libSQL clients: the protocol Hrana with JSON, over HTTP and WebSocket
 * (docs/use/libsql.md). Parses request bodies and evaluates the conditions of batch steps. Pure;
 * any thread.
 *
 *   body ─► hrana_parse ─► requests ─► hrana_transaction_at: BEGIN … COMMIT that fit one entry
 *                                   └► hrana_condition_met: must this step be executed?
 *
 * All pointers and slices of the result are borrowed from the body and from the arena of
 * hrana_parse. */
#ifndef RQ_HRANA_H
#define RQ_HRANA_H

#include <rq/sql.h>
#include <rq/util/err.h>
#include <rq/util/mem.h>
#include <rq/wire.h>

enum hrana_kind {
    HRANA_EXECUTE = 1,
    HRANA_BATCH,
    HRANA_SEQUENCE,
    HRANA_DESCRIBE,
    HRANA_STORE_SQL,
    HRANA_CLOSE_SQL,
    HRANA_GET_AUTOCOMMIT,
    HRANA_CLOSE, /* only over HTTP */
    /* Only over a WebSocket. */
    HRANA_HELLO,
    HRANA_OPEN_STREAM,
    HRANA_CLOSE_STREAM,
    HRANA_OPEN_CURSOR,
    HRANA_FETCH_CURSOR,
    HRANA_CLOSE_CURSOR,
};
const char *hrana_kind_name(enum hrana_kind kind); /* its "type"; static */

/* How requests and their results are wrapped. */
enum hrana_form {
    HRANA_FORM_PIPELINE,
    HRANA_FORM_CURSOR,
    HRANA_FORM_V1_EXECUTE,
    HRANA_FORM_V1_BATCH,
    HRANA_FORM_SOCKET,
    /* POST /, which is older than Hrana. Its statements become a batch, whose last step is a ROLLBACK
     * that the client has not sent. */
    HRANA_FORM_STATEMENTS,
};

/* SQL text, or the id of a text that is stored in the stream. */
struct hrana_text {
    bool has_sql, has_id;
    struct slice sql;
    int32_t id;
};

struct hrana_statement {
    struct hrana_text text;
    const struct wire_param *params; /* positional ones, then named ones */
    uint32_t param_count;
    bool want_rows;
    bool inserts;        /* set by the caller: its result has a rowid */
    const char *refusal; /* set by the caller: why hrana_bind has failed; NULL: it has not */
};

/* Result of a step. */
enum hrana_outcome { HRANA_SKIPPED, HRANA_OK, HRANA_FAILED };

enum hrana_condition_kind {
    HRANA_IF_OK,
    HRANA_IF_FAILED,
    HRANA_NOT,
    HRANA_AND,
    HRANA_OR,
    HRANA_IF_AUTOCOMMIT
};
struct hrana_condition {
    enum hrana_condition_kind kind;
    uint32_t step;                       /* IF_OK, IF_FAILED: index of an earlier step */
    const struct hrana_condition *parts; /* NOT: one; AND, OR: `count` of them */
    uint32_t count;
};

struct hrana_step {
    const struct hrana_condition *condition; /* NULL: none */
    struct hrana_statement statement;
};

struct hrana_request {
    enum hrana_kind kind;
    struct hrana_statement statement; /* EXECUTE */
    struct hrana_step *steps;         /* BATCH, OPEN_CURSOR */
    uint32_t step_count;
    struct hrana_text text; /* SEQUENCE, DESCRIBE, STORE_SQL (sql and id), CLOSE_SQL */
};

struct hrana_body {
    struct slice baton; /* len 0: a new stream */
    struct hrana_request *requests;
    uint32_t count;
};

/* Parse the body of an HTTP request. All forms except the pipeline give one request. Unknown
 * members are ignored. arena: memory for the result, valid as long as body. Returns 0; ERR_INVALID
 * with a text for the client; ERR_NOMEM. */
int hrana_parse(struct slice body, enum hrana_form form, struct arena *arena,
                struct hrana_body *out, struct err_text *why) MUST_USE;

/* A message on a WebSocket. A member that its kind does not have is 0. */
struct hrana_message {
    struct hrana_request request;
    int32_t request_id, stream_id, cursor_id;
    uint32_t max_count; /* FETCH_CURSOR */
    struct slice token; /* HELLO; empty: none */
};
/* Like hrana_parse. */
int hrana_message_parse(struct slice text, struct arena *arena, struct hrana_message *out,
                        struct err_text *why) MUST_USE;

/* Replaces the arguments of s, whose text must be known, by one positional argument for each
 * parameter. A name may have its prefix or omit it. Returns 0; ERR_INVALID with a text: an argument
 * is missing, or there are too many; ERR_NOMEM. After an error s is unchanged. */
int hrana_bind(struct hrana_statement *s, struct arena *arena, struct err_text *why) MUST_USE;

/* Returns true if the condition is met; c NULL: always. outcomes: results of the previous steps.
 * autocommit: no transaction is open. */
bool hrana_condition_met(const struct hrana_condition *c, const enum hrana_outcome *outcomes,
                         bool autocommit);

/* Consecutive steps that are equivalent to one transaction that is rolled back at its first error:
 * BEGIN, statements and COMMIT, each requiring the success of the previous step, and then a
 * ROLLBACK if COMMIT did not succeed. */
struct hrana_transaction {
    uint32_t begin, commit; /* indexes of steps; the statements are between these two */
    enum sql_transaction_mode mode;
};
/* Returns true if such steps start at `from` < count. All SQL texts must be known (text.sql). */
bool hrana_transaction_at(const struct hrana_step *steps, uint32_t count, uint32_t from,
                          struct hrana_transaction *out);

#endif
