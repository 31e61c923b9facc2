/* api_import.h — POST /db/import: a file becomes rows of a table (docs/reference/import.md).
 *
 *   api_import.c        the request: the columns of the table ─► receiving ─► checking
 *   api_import_write.c  for each batch: inserting ─► committing
 *                                           └────────────┴─► asking for the outcome ─► again
 *   api_import_job.c    the work on the file, outside of the LOOP
 *   api_import_reply.c  progress, the response, and the end of an import
 *
 * Each batch is an exclusive transaction, as a client would send it, so the leader needs to know
 * nothing about imports. Its COMMIT has a key that is the same in a repeated request. LOOP. */
#ifndef RQ_API_IMPORT_H
#define RQ_API_IMPORT_H

#include "api_transaction.h"

#include <rq/env_task.h>
#include <rq/import.h>
#include <rq/node/upload.h>
#include <rq/util/prng.h>

#define API_IMPORT_CANCELED_TEXT "the import was canceled"

struct json_value;

struct api_import {
    struct api_op op; /* must be the first field */
    struct list link; /* in api.imports */
    struct api *api;
    uint32_t place; /* of node_upload_path */
    uint64_t database_id;
    enum api_import_phase {
        API_IMPORT_FINDING, /* the columns of the table */
        API_IMPORT_RECEIVING,
        API_IMPORT_CHECKING,
        API_IMPORT_INSERTING,
        API_IMPORT_COMMITTING,
        API_IMPORT_ASKING, /* whether the batch has committed */
        API_IMPORT_ENDED,  /* the file is being removed */
    } phase;
    struct arena arena; /* the options; a job may outlive the request */
    struct import_options options;
    bool is_dry_run;
    bool has_key;     /* of the client, so an earlier request may have imported the file */
    uint64_t key;     /* a hash of that key; otherwise a random number */
    bool is_canceled; /* but it has to wait for the outcome of a COMMIT */
    uint64_t options_hash;
    bool counts_rows;          /* SQLite reports the rows that it inserts into this table */
    uint64_t ignored;          /* committed rows that the table has not taken */
    uint64_t imported;         /* rows that are committed, including options.after */
    struct import_facts facts; /* as the last job has left them */
    struct env_timer progress_timer;

    /* While a job runs, these belong to it. */
    struct env_task task;
    struct api_import_work {
        struct import *reader;
        struct mem_account *memory;
        char path[NODE_UPLOAD_PATH_MAX];
        struct env_file *file;
        struct buf received; /* not yet in the file */
        uint32_t checksum;
        uint64_t file_bytes;
        uint64_t first, end; /* the rows that `step` is built from */
        struct import_step step;
    } work;
    uint64_t received_bytes;
    bool has_body; /* all of it was received */

    struct api_import_batch {
        struct api_transaction *transaction; /* NULL: none is open */
        struct wire_session session;
        uint64_t number, begin_index, term;
        uint64_t sent, end; /* rows */
        uint64_t ignored;
        bool has_table;
        uint32_t attempts;
        struct import_step step; /* that was sent last */
        bool is_narrowed;        /* `step` only looks for the row that has failed */
        bool is_in_doubt;        /* its COMMIT may have been applied */
        struct {
            int rc;
            struct err_text why;
        } failure;
        uint64_t asks_until_ns;
    } batch;
    bool has_next_step; /* in work.step */
};

static inline struct api_import *api_import_of(const struct api_request *r)
{
    return LIST_ENTRY(r->op, struct api_import, op);
}

/* api_import_write.c: inserts the rows of the checked file, and responds. */
void api_import_write(struct api_import *m);
/* Returns the array of results in the body of an answer; NULL after setting *why. */
const struct json_value *api_import_results(struct slice body, struct arena *arena,
                                            struct err_text *why);

/* api_import_job.c. They are work functions of m->task, with m as their context. */
env_task_work_fn api_import_store_run, api_import_check_run, api_import_step_run,
    api_import_remove_run;
struct import_source api_import_source(struct api_import *m);

/* api_import_reply.c. The last four end the import, so m must not be used after them. */
void api_import_progress_begin(struct api_import *m);
void api_import_succeed(struct api_import *m);
void api_import_fail(struct api_import *m, int rc, const char *text);
void api_import_fail_by_job(struct api_import *m);
void api_import_end(struct api_import *m); /* without a response */

#endif
