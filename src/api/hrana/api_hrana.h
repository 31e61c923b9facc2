/* api_hrana.h — types and functions shared by the files of libSQL's protocol (docs/use/libsql.md).
 * Private to src/api.
 *
 *   api_hrana_http.c     the endpoints of HTTP
 *   api_hrana_socket.c   a WebSocket: its handshake, messages and limits
 *   api_hrana_channel.c  one stream of a WebSocket
 *   api_hrana.c          executes requests on a stream, one after the other
 *   api_hrana_plan.c     reads their SQL, and decides how each step is executed
 *   api_hrana_answer.c   writes the body of the response
 *   api_hrana_plain.c    its columns and rows for POST /
 *   api_hrana_encode.c   part of the codec: converts rows to records */
#ifndef RQ_API_HRANA_H
#define RQ_API_HRANA_H

#include "api_choice.h"
#include "api_stream.h"

#include <rq/hrana.h>

#define API_HRANA_OUTCOME_UNKNOWN "OUTCOME_UNKNOWN"

struct api_hrana_error {
    const char *code; /* static */
    struct slice text;
    const char *prefix;   /* static; it precedes the text. May be NULL. */
    const char *extended; /* static: the name of SQLite's extended result code. May be NULL. */
    uint32_t position;    /* of the error in the statement, from 1; 0: none */
};

/* The response while it is written. A pipeline has one JSON object per request; a cursor has one
 * per line. */
struct api_hrana_answer {
    enum hrana_form form;
    int32_t request_id;   /* FORM_SOCKET */
    int status;           /* FORM_V1_…, FORM_STATEMENTS: of the response */
    struct buf out;       /* at most LIMIT_HRANA_ANSWER_BYTES; also stores an error of the buffer */
    struct buf errors;    /* step_errors of a batch */
    enum hrana_kind kind; /* of the current request */
    uint32_t count;       /* number of completed requests */
    uint32_t step;        /* batch: number of the current step */
    size_t request_at;    /* length of out before the current request */
    size_t begun_at;      /* … before the current result */
    size_t previous_at;   /* … before the previous one */
    bool failed;          /* a request has failed as a whole */
    bool columns;         /* the columns of the current result are written */
    bool rows;            /* … at least one row */
    bool want_rows;
};

void api_hrana_answer_init(struct api_hrana_answer *a, enum hrana_form form, size_t max_bytes);
void api_hrana_answer_fini(struct api_hrana_answer *a);

/* Writes one request: begin, then its result or those of its steps in order, then end. */
void api_hrana_begin(struct api_hrana_answer *a, enum hrana_kind kind);
void api_hrana_end(struct api_hrana_answer *a);
/* Replaces the output of the current request by an error, and ends the request. A cursor keeps its
 * lines, and the error follows them. */
void api_hrana_fail(struct api_hrana_answer *a, const struct api_hrana_error *e);

/* Writes one result: columns and rows as JSON (if there are any), then done or error. A step can be
 * skipped instead. */
void api_hrana_columns(struct api_hrana_answer *a, struct slice json);
void api_hrana_row(struct api_hrana_answer *a, struct slice json);
void api_hrana_done(struct api_hrana_answer *a, int64_t changes,
                    const int64_t *last_insert_rowid /* may be NULL */);
void api_hrana_error(struct api_hrana_answer *a, const struct api_hrana_error *e);
void api_hrana_skip(struct api_hrana_answer *a);
/* Writes the result of DESCRIBE. */
void api_hrana_description(struct api_hrana_answer *a, struct slice json);
/* Writes the result of GET_AUTOCOMMIT. */
void api_hrana_autocommit(struct api_hrana_answer *a, bool autocommit);

/* Each appends the JSON of a record in the form of POST /. An error is stored in `out`. */
void api_hrana_plain_columns(struct buf *out, struct slice json);
void api_hrana_plain_row(struct buf *out, struct slice json);

/* Writes {"message":…,"code":…}. whole: the message is repeated in a member `error`, for responses
 * with another status than 200. */
void api_hrana_error_write(struct buf *out, const struct api_hrana_error *e, bool whole);
/* Returns the error as libSQL's server reports it. code: the first u32 of an error record, with
 * result code and position (api_hrana_record.h). text: borrowed by the result. */
struct api_hrana_error api_hrana_error_of_sqlite(uint32_t code, struct slice text);
static inline struct api_hrana_error api_hrana_error_of(const char *code, const char *text)
{
    return (struct api_hrana_error){.code = code, .text = slice_str(text)};
}
/* Returns why the credentials of r were refused. */
struct api_hrana_error api_hrana_error_of_credentials(const struct api_request *r);

void api_hrana_statements(struct api_request *r); /* POST / */

/* ---- planning (api_hrana_plan.c) ------------------------------------------------------------- */

enum api_hrana_action {
    API_HRANA_END,       /* the request has no further step */
    API_HRANA_FAIL,      /* it fails as a whole, with `error` */
    API_HRANA_REFUSE,    /* the step fails with `error` */
    API_HRANA_SKIP,      /* its condition is not met */
    API_HRANA_STATEMENT, /* this and the next ones have a payload */
    API_HRANA_SPAN,
    API_HRANA_DESCRIBE,
};
struct api_hrana_plan {
    /* Set by the caller. */
    struct api_conn *conn;         /* only its arena and payload are used, and request.read_only */
    struct api_stream *stream;     /* only its stored texts are read */
    struct hrana_request *request; /* EXECUTE, BATCH, SEQUENCE or DESCRIBE */
    bool first;                    /* the first step of the request; planning resets it */
    bool in_transaction, holds_writer;
    uint32_t step; /* BATCH: number of the current step */
    /* Kept between the steps. */
    enum hrana_outcome *outcomes; /* BATCH: the caller stores them */
    struct slice rest;            /* SEQUENCE: the statements that were not planned yet */
    size_t stored_bytes;          /* of the stored texts that the requests have used, each time */
    /* The result. */
    enum api_hrana_action action;
    struct api_hrana_error error;
    struct sql_control control; /* STATEMENT */
    /* DESCRIBE: as a step of the transaction, which holds the writer; else as a query. */
    bool by_writer;
    struct hrana_transaction span;
    enum wire_request_kind kind;                  /* of the payload */
    int payload_rc;                               /* of wire_cmd_finish */
    struct api_transaction_statements statements; /* if the payload is for a transaction */
};
/* Decides the next step, and builds its payload. This is all the work that grows with the SQL and
 * its arguments. Any thread. */
void api_hrana_plan_next(struct api_hrana_plan *p);

/* ---- execution (api_hrana.c) ----------------------------------------------------------------- */

struct api_hrana_result { /* borrowed during the callback */
    /* Transferred to the callback. NULL: the stream was closed, as always with an error. */
    struct api_stream *stream;
    struct api_hrana_answer *answer;
    const struct api_hrana_error *error; /* NULL: none. Otherwise it replaces the answer. */
    struct wire_failure failure;         /* with `error`: for the headers */
    int status;                          /* of HTTP */
};
struct api_hrana_task {
    struct api_stream *stream; /* in use; transferred. It is closed if the client disconnects. */
    struct hrana_body body;    /* borrowed until done() */
    size_t body_bytes;         /* of the text from which it was parsed */
    enum hrana_form form;
    int32_t request_id;
    /* Called once, possibly before api_hrana_start returns; not if the client disconnects. */
    void (*done)(struct api_request *r, const struct api_hrana_result *result);
};
/* Executes the requests. Of the connection it uses only the request, the payload, the arena and the
 * job. */
void api_hrana_start(struct api_request *r, const struct api_hrana_task *task);
/* Executes STORE_SQL. Returns the error; its code is NULL if there is none. */
struct api_hrana_error api_hrana_text_store(struct api_stream *s, const struct hrana_text *text);

#endif
