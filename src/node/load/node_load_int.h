/* node_load_int.h — state of a load, shared by its steps on the LOOP thread (node_load.c) and
 * its jobs (node_load_file.c). */
#ifndef RQ_NODE_UPLOAD_INT_H
#define RQ_NODE_UPLOAD_INT_H

#include "node_int.h"
#include <rq/util/gzip.h>

#define OPENSSL_SUPPRESS_DEPRECATED /* SHA256_CTX allocates nothing */
#include <openssl/sha.h>

enum { UPLOAD_POLL_MS = 20, UPLOAD_AGAIN_MS = 100 };

enum upload_state {
    UPLOAD_FINDING, /* finds or creates a database other than `default` */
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
    UPLOAD_COMPLETING, /* makes the created database usable */
    UPLOAD_CLOSING,
};

struct node_upload {
    struct node *node;
    struct node_upload_config config;
    uint32_t place;            /* in node_uploads.at */
    struct database *database; /* kept open from the end of the check on; NULL before */
    struct {
        char name[WIRE_DATABASE_MAX], from[WIRE_DATABASE_MAX];
        struct mem_account *memory; /* for the jobs; also set for `default` */
        uint64_t wanted_ns;         /* since when the load waits for it to be open; 0: not yet */
        bool incomplete;            /* the load must complete it, or drop it if it has created it */
        uint64_t renewed_ns;        /* when the load last told the leader that it still runs */
    } target;                       /* a database other than `default` */
    bool notified;                  /* done() was called or is not wanted */
    bool over;                      /* the outcome below is final: nothing more is proposed */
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
        uint8_t credentials[WIRE_USER_MAX + WIRE_PASSWORD_MAX];
        uint64_t received; /* bytes of the client, before decompression */
        SHA256_CTX sha256; /* of them, if the load is resumable; used by jobs */
        bool suspended;    /* from the loss of a client to the first node_upload_give of the next */
        bool step_due;     /* a step was omitted meanwhile */
        struct env_timer timer; /* ends the wait for a client, or calls taken() of a new one */
    } client;
    struct node_upload *next; /* replaces this load, and starts when its files are removed */

    struct env_job job;
    bool job_out;
    struct {
        bool waits;            /* for those of other loads */
        struct env_timer turn; /* armed while it makes them wait */
        uint64_t statement_ns; /* from node_upload_statement_ns */
    } long_job;
    struct env_file *file;
    struct buf bytes; /* received bytes that are being written, or the next chunks */
    bool last;
    struct gunzip *gunzip; /* NULL: the file is not compressed */
    struct db_import file_facts;
    bool is_text, pass_text; /* the file is SQL text; it is in `bytes`, for config.text() */
    atomic_bool canceled;
    struct {
        uint64_t ticket; /* of the backup that is being stored; 0: none */
        uint64_t index;  /* SQL text: the backup has all changes up to here; 0: no backup */
    } copy;
    struct db_import_dump dump;
    uint64_t hole_bytes; /* of the received file: pages of zeros, which were not written */
    uint64_t written;    /* size of u->file */
    struct {
        uint64_t checked;       /* `written` at the last space_check */
        uint64_t spare_bytes;   /* free disk space beyond the need of that check */
        uint64_t members_bytes; /* the other members have space for so many */
        uint64_t bytes_max;     /* of each file */
    } space;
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
};

/* The paths of the received file, and of the database that is made from it. */
void node_upload_paths(const struct node *n, uint32_t place, char *body, char *pages, size_t cap);

/* node_load.c */
void node_upload_start(struct node_upload *u);    /* takes its place, which must be free */
void node_upload_progress(struct node_upload *u); /* continues after any event */
void node_upload_job_submit(struct node_upload *u, void (*run)(struct env_job *job));
const char *node_upload_label(const struct node_upload *u); /* begins its lines in the log */

/* node_load_send.c */
/* Proposes what is due. Returns true if node_upload_read_run must follow. */
bool node_upload_send(struct node_upload *u);
void node_upload_drop_chunks(const struct node_upload *u);
uint64_t node_upload_interruption_ns(const struct node_upload *u); /* how long one may last */
/* Sets the outcome; only the first one counts. */
void node_upload_over(struct node_upload *u, int rc, enum wire_outcome outcome, const char *why);
void node_upload_fail(struct node_upload *u, int rc, const char *why); /* nothing was loaded */
void node_upload_notify(struct node_upload *u); /* tells the client the outcome, once */
/* Returns true if a proposal that has failed or was refused is sent again. */
bool node_upload_repeats(const struct node_upload *u, const struct node_answer *a);

/* node_load_database.c */
/* Returns a request for the database of the load, with the credentials of its client. */
struct node_request node_upload_request(const struct node_upload *u, enum wire_request_kind kind);
/* Each submits a request, which counts in in_flight, or ends the load. */
void node_upload_find(struct node_upload *u); /* sets config.database_id */
void node_upload_complete(struct node_upload *u);
void node_upload_drop_incomplete(struct node_upload *u);
bool node_upload_hold(struct node_upload *u); /* sets `database`; false: not yet, or it has ended */
uint64_t node_upload_statement_ns(const struct node_upload *u); /* in a dump; 0: no limit */
uint64_t node_upload_bytes_max(const struct node_upload *u);
bool node_upload_fork_is_too_large(const struct node_upload *u);
bool node_upload_lost_database(const struct node_upload *u);

/* The run() of node_upload.job, in the READ lane. A failure sets rc, and usually `why`. */
void node_upload_open_run(struct env_job *job);
void node_upload_write_run(struct env_job *job); /* appends `bytes`, decompressed */
void node_upload_check_run(struct env_job *job); /* sets is_text, pass_text and file_facts */
void node_upload_rewrite_run(struct env_job *job);
void node_upload_copy_run(struct env_job *job);    /* appends `bytes` to the copy of the database */
void node_upload_execute_run(struct env_job *job); /* executes the SQL text on that copy */
void node_upload_offer_run(
    struct env_job *job); /* opens the database, and offers it to the stored snapshot */
void node_upload_read_run(struct env_job *job);  /* the next chunks into `bytes`; none: closes */
void node_upload_close_run(struct env_job *job); /* removes the files */

#endif
