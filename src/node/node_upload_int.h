/* node_upload_int.h — state of a load, shared by its steps on the LOOP thread (node_upload.c) and
 * its jobs (node_upload_file.c). */
#ifndef RQ_NODE_UPLOAD_INT_H
#define RQ_NODE_UPLOAD_INT_H

#include "node_int.h"
#include <rq/util/gzip.h>

#define OPENSSL_SUPPRESS_DEPRECATED /* SHA256_CTX allocates nothing */
#include <openssl/sha.h>

enum upload_state {
    UPLOAD_OPENING,
    UPLOAD_WAITING, /* waits for the next bytes of the client */
    UPLOAD_WRITING,
    UPLOAD_CHECKING,
    UPLOAD_REWRITING,
    UPLOAD_COPYING, /* stores a backup of the database, on which SQL text is then executed */
    UPLOAD_EXECUTING,
    UPLOAD_OFFERING,
    UPLOAD_SENDING,
    UPLOAD_INSTALLING,
    UPLOAD_SNAPSHOT,
    UPLOAD_CLOSING,
};

struct node_upload {
    struct node *node;
    struct node_upload_config config;
    uint8_t credentials[WIRE_USER_MAX + WIRE_PASSWORD_MAX];
    bool notified; /* done() was called or is not wanted */
    bool over;     /* the outcome below is final: nothing more is proposed */
    struct {
        int rc;
        enum wire_outcome outcome;
        char message[WIRE_TEXT_MAX + 1];
        const char *served_by;
        char served_text[WIRE_ADDR_MAX + 1];
    } result;
    enum upload_state state;
    char body_path[DB_PATH_MAX + 32], pages_path[DB_PATH_MAX + 32];

    struct {
        uint64_t received; /* bytes of the client, before decompression */
        SHA256_CTX sha256; /* of them, if the load is resumable; used by jobs */
        bool suspended;    /* from the loss of a client to the first node_upload_give of the next */
        bool step_due;     /* a step was omitted meanwhile */
        struct env_timer timer; /* ends the wait for a client, or calls taken() of a new one */
    } client;
    struct node_upload *next; /* replaces this load, and starts when its files are removed */

    struct env_job job;
    bool job_out;
    struct env_file *file;
    struct buf bytes; /* received bytes that are being written, or the chunk that is being read */
    bool last;
    struct gunzip *gunzip; /* NULL: the file is not compressed */
    struct db_import file_facts;
    bool is_text, pass_text; /* the file is SQL text; it is in `bytes`, for config.text() */
    atomic_bool canceled;
    uint64_t copy_ticket; /* of the backup that is being stored; 0: none */
    uint64_t copy_index;  /* the backup has all changes up to this index; 0: no backup */
    struct db_import_dump dump;
    uint64_t hole_bytes; /* of the received file: pages of zeros, which were not written */
    uint64_t written, space_checked; /* size of u->file now, and at the last space_check */
    uint64_t spare_bytes;            /* free disk space beyond the need of that check */
    int rc;
    struct err_text why;

    uint64_t id, total, sent;
    struct {
        uint64_t bytes; /* at least so many are committed */
        uint64_t ns;    /* since when */
    } confirmed;
    enum {
        UPLOAD_ALONE,     /* one proposal at a time, so a refusal is not caused by an earlier one */
        UPLOAD_PIPELINED, /* after a success */
        UPLOAD_REWINDING, /* after a failure: continues at `confirmed` when nothing is pending */
    } flow;
    uint64_t again_ns; /* REWINDING: not before */
    uint32_t digest, in_flight;
    struct db_checksum checksum;
    bool proposed;          /* a chunk was proposed */
    struct env_turn turn;   /* calls done() outside of the caller's functions */
    struct env_timer timer; /* continues after a wait for a snapshot or for other members */
    uint64_t logged_ns;     /* the start, or the last line about the progress */
    struct member_survey members;
    uint64_t members_bytes; /* they have space for so many */
};

/* The paths of the received file, and of the database that is made from it. */
void node_upload_paths(const struct node *n, char *body, char *pages, size_t cap);

/* The run() of node_upload.job, in the READ lane. A failure sets rc, and usually `why`. */
void node_upload_open_run(struct env_job *job);
void node_upload_write_run(struct env_job *job); /* appends `bytes`, decompressed */
void node_upload_check_run(struct env_job *job); /* sets is_text, pass_text and file_facts */
void node_upload_rewrite_run(struct env_job *job);
void node_upload_copy_run(struct env_job *job);    /* appends `bytes` to the copy of the database */
void node_upload_execute_run(struct env_job *job); /* executes the SQL text on that copy */
void node_upload_offer_run(
    struct env_job *job); /* opens the database, and offers it to the stored snapshot */
void node_upload_read_run(struct env_job *job);  /* the next chunk into `bytes`; none: closes */
void node_upload_close_run(struct env_job *job); /* removes the files */

#endif
