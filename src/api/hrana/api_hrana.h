/* api_hrana.h — types and functions shared by the files of libSQL's protocol (docs/use/libsql.md).
 * Private to src/api.
 *
 *   api_hrana.c          endpoints: execute the requests of a body one after the other
 *   api_hrana_answer.c   writes the body of the response
 *   api_hrana_encode.c   part of the codec: converts rows to records */
#ifndef RQ_API_HRANA_H
#define RQ_API_HRANA_H

#include "api_stream.h"

#include <rq/hrana.h>

struct api_hrana_error {
    const char *code; /* static */
    struct slice text;
    bool of_sqlite; /* the text is an error text of SQLite */
};

/* The response while it is written. A pipeline has one JSON object per request; a cursor has one
 * per line. */
struct api_hrana_answer {
    bool cursor;
    struct buf out;       /* at most LIMIT_HRANA_ANSWER_BYTES; also stores an error of the buffer */
    struct buf errors;    /* step_errors of a batch */
    enum hrana_kind kind; /* of the current request */
    uint32_t count;       /* number of completed requests */
    uint32_t step;        /* batch: number of the current step */
    size_t request_at;    /* length of out before the current request */
    size_t begun_at;      /* … before the current result */
    bool columns;         /* the columns of the current result are written */
    bool rows;            /* … at least one row */
    bool want_rows;
};

void api_hrana_answer_init(struct api_hrana_answer *a, bool cursor, size_t max_bytes);
void api_hrana_answer_fini(struct api_hrana_answer *a);

/* Writes one request: begin, then its result or those of its steps in order, then end. */
void api_hrana_begin(struct api_hrana_answer *a, enum hrana_kind kind);
void api_hrana_end(struct api_hrana_answer *a);
/* Replaces the output of the current request by an error, and ends the request. */
void api_hrana_fail(struct api_hrana_answer *a, const struct api_hrana_error *e);

/* Writes one result: columns and rows as JSON (if there are any), then done or error. A step can be
 * skipped instead. */
void api_hrana_columns(struct api_hrana_answer *a, struct slice json);
void api_hrana_row(struct api_hrana_answer *a, struct slice json);
void api_hrana_done(struct api_hrana_answer *a, int64_t changes, int64_t last_insert_rowid);
void api_hrana_error(struct api_hrana_answer *a, const struct api_hrana_error *e);
void api_hrana_skip(struct api_hrana_answer *a);
/* Writes the result of DESCRIBE. */
void api_hrana_description(struct api_hrana_answer *a, struct slice json);
/* Writes the result of GET_AUTOCOMMIT. */
void api_hrana_autocommit(struct api_hrana_answer *a, bool autocommit);

/* Writes {"message":…,"code":…}. whole: within a member `error` as well, for responses with another
 * status than 200. */
void api_hrana_error_write(struct buf *out, const struct api_hrana_error *e, bool whole);
/* Returns the name of SQLite's primary result code, such as "SQLITE_CONSTRAINT". */
const char *api_hrana_code(uint32_t sqlite_rc);

#endif
