/* api_import.h — POST /db/import: a file becomes rows of a table (docs/reference/import.md).
 *
 *   api_import.c         the request, and its procedure: import_perform has the order of the work
 *   api_import_table.c   the columns of the table
 *   api_import_file.c    receives and checks the file, and builds statements from it
 *   api_import_batch.c   the transaction of one batch
 *   api_import_answer.c  waits for src/node
 *   api_import_reply.c   the phase, progress, the response, and the end of an import
 *
 * Each batch is an exclusive transaction, as a client would send it, so the leader needs to know
 * nothing about imports. Its COMMIT has a key that is the same in a repeated request.
 *
 * A disconnection or a DELETE ends an import during a wait, which then returns ERR_CANCELED. From then
 * on it has no request and no transaction. LOOP. */
#ifndef RQ_API_IMPORT_H
#define RQ_API_IMPORT_H

#include "api_transaction.h"

#include <rq/env_proc.h>
#include <rq/import.h>
#include <rq/node/upload.h>
#include <rq/util/prng.h>

#define API_IMPORT_CANCELED_TEXT "the import was canceled"

struct json_value;

/* What those outside of the procedure must know about its position. */
enum api_import_phase {
    API_IMPORT_PREPARING, /* no transaction has begun */
    API_IMPORT_INSERTING,
    API_IMPORT_DECIDING, /* it commits a batch, or asks whether that has committed */
    API_IMPORT_ENDED,    /* the file is being removed */
};

struct api_import {
    struct api_op op; /* must be the first field */
    struct list link; /* in api.imports */
    struct api *api;
    struct env_proc proc;
    enum api_import_phase phase;
    uint32_t place; /* of node_upload_path */
    uint64_t database_id;
    struct arena arena; /* the options; a job may outlive the request */
    struct import_options options;
    bool is_dry_run;
    bool has_key;     /* of the client, so an earlier request may have imported the file */
    uint64_t key;     /* a hash of that key; otherwise a random number */
    bool is_canceled; /* but it has to wait for the outcome of a COMMIT */
    uint64_t options_hash;
    bool counts_rows;          /* SQLite reports the rows that it inserts into this table */
    struct import_facts facts; /* as the last job has left them */
    struct env_timer progress_timer;

    struct api_transaction *transaction; /* of the batch; NULL: none */
    struct wire_session session;         /* of that transaction */
    uint64_t imported;                   /* rows that are committed, including options.after */
    uint64_t sent;                       /* those, and the rows that the batch has sent */
    uint64_t ignored;                    /* committed rows that the table has not taken */
    bool is_in_doubt;                    /* the COMMIT of the batch may have been applied */

    struct api_import_body {
        uint64_t bytes;
        enum { API_IMPORT_BODY_WANTED, API_IMPORT_BODY_PART, API_IMPORT_BODY_COMPLETE } state;
        struct buf unstored;
    } body;

    /* While a job runs, these and body.unstored belong to it. */
    struct api_import_file {
        struct import *reader;
        struct mem_account *memory;
        char path[NODE_UPLOAD_PATH_MAX];
        struct env_file *handle;
        uint32_t checksum;
        uint64_t bytes;
    } file;
    struct api_import_builder { /* its job runs beside the procedure */
        struct env_job job;
        bool is_running;
        uint64_t first, end; /* the rows that `step` is built from */
        struct import_step step;
        int rc;
        struct err_text why;
    } builder;

    struct api_import_answer { /* the last one of src/node */
        bool has_arrived;
        int rc;
        struct err_text reason;           /* if rc != 0; may be "" */
        struct err_text text;             /* if there are no results; may be "" */
        uint8_t kind;                     /* if rc is 0: the first byte of the body */
        const struct json_value *results; /* NULL: none */
        struct arena arena;
    } answer;
};

static inline struct api_import *api_import_of(const struct api_request *r)
{
    return LIST_ENTRY(r->op, struct api_import, op);
}

static inline struct api_request *api_import_request(const struct api_import *m)
{
    return &m->op.conn->request;
}

/* Each function that returns an int may wait, unless stated. Its error ends the import. */

/* api_import_table.c: tells the reader the columns, unless the import creates the table. */
int api_import_table_find(struct api_import *m, struct err_text *why) MUST_USE;

/* api_import_file.c */
int api_import_file_create(struct api_import *m) MUST_USE; /* does not wait; 0 or ERR_NOMEM */
/* Does not wait. Returns 0, or ERR_TOO_BIG for a file of this size, before it has been read. */
int api_import_size_check(const struct api_import *m, uint64_t bytes,
                          struct err_text *why) MUST_USE;
int api_import_file_receive(struct api_import *m, struct err_text *why) MUST_USE;
int api_import_file_check(struct api_import *m, struct err_text *why) MUST_USE;
/* Builds the first rows in m->builder.step, for a preview. */
int api_import_sample_build(struct api_import *m, struct err_text *why) MUST_USE;
/* Replaces *step by the rows from m->sent on, within their batch, and adds them to m->sent. A job then
 * builds the step after it. */
int api_import_step_take(struct api_import *m, struct import_step *step,
                         struct err_text *why) MUST_USE;
uint64_t api_import_batch_end_of(const struct api_import *m, uint64_t row);
void api_import_file_remove(struct api_import *m); /* waits, also if the import has ended */

/* api_import_batch.c. A failure of the transaction is no error of these functions, but is stored. */
struct api_import_batch {
    bool has_table;    /* it exists, or an earlier batch has created it */
    uint32_t attempts; /* of this batch */
    uint64_t number, begin_index, term;
    uint64_t end;            /* row */
    uint64_t ignored;        /* rows */
    struct import_step step; /* that was sent last */
    struct {
        int rc;
        struct err_text why;
    } failure;
};
int api_import_batch_begin(struct api_import *m, struct api_import_batch *b,
                           struct err_text *why) MUST_USE;
int api_import_batch_insert(struct api_import *m, struct api_import_batch *b,
                            struct err_text *why) MUST_USE;
int api_import_batch_commit(struct api_import *m, struct api_import_batch *b) MUST_USE;
/* After its transaction has ended. Clears the failure if the leader knows the key of the batch. */
int api_import_batch_ask(struct api_import *m, struct api_import_batch *b,
                         struct err_text *why) MUST_USE;
void api_import_batch_count(struct api_import *m, struct api_import_batch *b); /* as committed */
/* Does not wait. Returns 0 if the batch, which was rolled back, may be repeated. */
int api_import_batch_repeat_check(const struct api_import *m, const struct api_import_batch *b,
                                  struct err_text *why) MUST_USE;

/* api_import_answer.c */
node_reply_fn api_import_answered; /* its context is the connection */
/* Fills m->answer: with the reply to the request that was just submitted, or with `refusal` if
 * is_submitted is false. Returns 0 or ERR_CANCELED. */
int api_import_answer_await(struct api_import *m, bool is_submitted,
                            const struct node_answer *refusal) MUST_USE;

/* api_import_reply.c */
void api_import_phase_set(struct api_import *m, enum api_import_phase next);
void api_import_progress_begin(struct api_import *m);
void api_import_transaction_end(struct api_import *m);
/* These end the import. m is freed later, when its procedure does not run. */
void api_import_succeed(struct api_import *m);
void api_import_fail(struct api_import *m, int rc, const char *text);
void api_import_end(struct api_import *m); /* without a response */

#endif
