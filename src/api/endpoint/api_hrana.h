/* api_hrana.h — types and functions shared by the files of libSQL's protocol (docs/use/libsql.md).
 * Private to src/api.
 *
 *   api_hrana.c          endpoints: execute the requests of a body one after the other
 *   api_hrana_answer.c   writes the body of the response
 *   api_hrana_stream.c   streams between requests
 *   api_hrana_encode.c   part of the codec: converts rows to records */
#ifndef RQ_API_HRANA_H
#define RQ_API_HRANA_H

#include "api_transaction.h"

#include <rq/hrana.h>

/* ---- streams --------------------------------------------------------------------------------- */

enum { API_BATON_MAX = 40 + 1 };

struct api_stored {
    int32_t id;
    size_t len;
    uint8_t *sql; /* owned by this struct */
};
struct api_stream {
    struct list link; /* in the list of idle streams */
    struct api_streams *all;
    uint32_t slot;
    char baton[API_BATON_MAX];
    uint64_t owner;   /* hash of the credentials that opened it */
    uint64_t idle_ns; /* time when it became idle; 0: a request uses it */
    struct api_stored *texts;
    uint32_t text_count;
    size_t text_bytes;
    struct wire_session session;
    struct api_transaction *transaction; /* owned; NULL: none is open */
    /* If a SAVEPOINT has begun the transaction: the names of its savepoints, each a uint64_t as in
     * struct sql_control. */
    struct buf savepoints;
    bool fixed; /* its baton stays the same: api_db_transaction.c */
};

/* Creates a stream, which is in use. Returns NULL if memory is short or too many streams are in
 * use. */
struct api_stream *api_stream_open(const struct api_request *r, bool fixed);
/* Makes the stream idle. It gets a new baton unless it is fixed. */
void api_stream_keep(struct api_stream *s);
/* Returns the idle stream with this baton, which is in use from now on; NULL: there is none, other
 * credentials than those of r opened it, or its field `fixed` differs. */
struct api_stream *api_stream_take(const struct api_request *r, struct slice baton, bool fixed);
/* Returns the stream with this baton, of any owner, idle or in use; NULL: none. */
struct api_stream *api_stream_find(struct api *a, struct slice baton);
void api_stream_close(struct api_stream *s); /* rolls its transaction back, and frees it */

enum api_baton_origin {
    API_BATON_INVALID,
    API_BATON_OTHER_NODE,
    API_BATON_EARLIER_START, /* of this node */
    API_BATON_THIS_START,
};
/* Returns who has created a baton. *address: for api_relay, if it was another node. */
enum api_baton_origin api_baton_origin(const struct api *a, struct slice baton, uint32_t *address);
/* Returns the number of the transaction of a fixed stream. It is equal on all nodes, and depends on
 * the credentials of r, because /status shows batons. */
uint64_t api_baton_transaction(const struct api_request *r, struct slice baton);

/* Stores an SQL text. sql: copied. Returns 0; ERR_EXISTS if the id is in use; ERR_FULL;
 * ERR_NOMEM. */
int api_stream_store_text(struct api_stream *s, int32_t id, struct slice sql) MUST_USE;
void api_stream_remove_text(struct api_stream *s, int32_t id); /* no effect if there is none */
/* Returns false if there is no such text. *sql: borrowed until the text is removed. */
bool api_stream_text(struct api_stream *s, int32_t id, struct slice *sql);

/* Rolls the transaction back unless it has committed; the stream is in autocommit mode again. */
void api_stream_transaction_end(struct api_stream *s);

/* Savepoints are followed only if a SAVEPOINT has begun the transaction, because its RELEASE
 * commits. name: as in struct sql_control. */

/* Returns the number of savepoints up to the latest one with this name; 0: there is none. */
size_t api_stream_savepoint_depth(const struct api_stream *s, uint64_t name);
/* Call it before a SAVEPOINT is executed. Returns false if there is no room for its name. */
bool api_stream_savepoint_push(struct api_stream *s, uint64_t name);
/* Call it after each statement. Ends the transaction if its first SAVEPOINT has failed. */
void api_stream_savepoints_follow(struct api_stream *s, const struct sql_control *c,
                                  bool succeeded);

/* ---- responses ------------------------------------------------------------------------------- */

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

void api_hrana_answer_init(struct api_hrana_answer *a, bool cursor);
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
