/* node_load_int.h — state of a load, shared by its steps on the LOOP thread (node_load.c) and
 * its jobs (node_load_file.c). */
#ifndef RQ_NODE_LOAD_INT_H
#define RQ_NODE_LOAD_INT_H

#include "node_int.h"
#include <rq/util/gzip.h>

#define OPENSSL_SUPPRESS_DEPRECATED /* SHA256_CTX allocates nothing */
#include <openssl/sha.h>

struct node_loads {
    struct node_load *at[NODE_LOADS]; /* NULL: free; the first is for `default` */
    uint32_t count;
    struct {
        uint64_t term, index, ns;
    } searched; /* when this leader last looked for abandoned incomplete databases */
};

enum { LOAD_POLL_MS = 20, LOAD_AGAIN_MS = 100 };

enum load_state {
    LOAD_FINDING,    /* finds or creates a database other than `default` */
    LOAD_OPENING,    /* creates the file for the received bytes */
    LOAD_WAITING,    /* waits for the next bytes of the client */
    LOAD_WRITING,    /* appends them to the file */
    LOAD_CHECKING,   /* validates the complete file */
    LOAD_REWRITING,  /* converts it to the page size of this node */
    LOAD_COPYING,    /* stores a backup of the database, on which SQL text is then executed */
    LOAD_EXECUTING,  /* makes a database file from SQL text */
    LOAD_OFFERING,   /* moves the file to where the stored snapshot can adopt it */
    LOAD_SENDING,    /* proposes the chunks */
    LOAD_INSTALLING, /* has proposed the entry that replaces the database */
    LOAD_SNAPSHOT,   /* only after a boot */
    LOAD_COMPLETING, /* makes the created database usable */
    LOAD_CLOSING,    /* removes the files */
};

struct node_load {
    struct node *node;
    struct node_load_args config;
    uint32_t place;            /* in node_loads.at */
    struct database *database; /* kept open from the end of the check on; NULL before */
    struct {
        char name[WIRE_DATABASE_MAX], from[WIRE_DATABASE_MAX], path[WIRE_DATABASE_PATH_MAX];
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
    enum load_state state;
    char body_path[DB_PATH_MAX + 32], pages_path[DB_PATH_MAX + 32];

    struct {
        uint8_t credentials[WIRE_USER_MAX + WIRE_PASSWORD_MAX];
        uint64_t received; /* bytes of the client, before decompression */
        SHA256_CTX sha256; /* of them, if the load is resumable; used by jobs */
        bool suspended;    /* from the loss of a client to the first node_load_give of the next */
        bool step_due;     /* a step was omitted meanwhile */
        struct env_timer timer; /* ends the wait for a client, or calls taken() of a new one */
    } client;
    struct node_load *next; /* replaces this load, and starts when its files are removed */

    struct env_job job;
    bool has_job; /* `job` runs, or waits for its turn */
    struct {
        bool waits;            /* for the long jobs of other loads */
        struct env_timer turn; /* armed while the job counts toward LONG_JOBS */
        uint64_t statement_ns; /* from node_load_statement_ns */
    } long_job;
    struct env_file *file;
    struct buf bytes;      /* received bytes that are being written, or the next chunks */
    bool last;             /* the client has given the last bytes of the file */
    struct gunzip *gunzip; /* NULL: the file is not compressed */
    struct db_import file_facts;
    bool is_text;   /* the file is SQL text */
    bool pass_text; /* that text is small, and is in `bytes` for config.text() */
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

    uint64_t id;    /* identifies the load in its log entries */
    uint64_t total; /* size of the database file in bytes */
    uint64_t sent;  /* offset of the next chunk */
    struct {
        uint64_t bytes; /* at least so many are committed */
        uint64_t ns;    /* since when */
    } confirmed;
    enum {
        LOAD_ALONE,     /* one proposal at a time, so a refusal is not caused by an earlier one */
        LOAD_PIPELINED, /* after a success */
        LOAD_REWINDING, /* after a failure: continues at `confirmed` when nothing is pending */
    } flow;
    uint64_t again_ns;  /* REWINDING: not before */
    uint32_t digest;    /* CRC-32C of the bytes that were read for chunks */
    uint32_t in_flight; /* requests whose callbacks still refer to this load */
    struct db_checksum checksum;
    bool proposed;          /* a chunk was proposed */
    struct env_turn turn;   /* calls done() outside of the caller's functions */
    struct env_timer timer; /* continues after a wait for a snapshot or for other members */
    uint64_t logged_ns;     /* the start, or the last line about the progress */
    struct member_survey members;
};

/* The paths of the received file, and of the database that is made from it. */
void node_load_paths(const struct node *n, uint32_t place, char *body, char *pages, size_t cap);

/* node_load.c */
void node_load_start(struct node_load *u);    /* takes its place, which must be free */
void node_load_progress(struct node_load *u); /* continues after any event */
void node_load_job_submit(struct node_load *u, void (*run)(struct env_job *job));
const char *node_load_label(const struct node_load *u); /* begins its lines in the log */

/* node_load_send.c */
/* Proposes what is due. Returns true if node_load_read_run must follow. */
bool node_load_send(struct node_load *u);
/* Submits an entry that makes all members discard the chunks; its result is ignored. */
void node_load_drop_chunks(const struct node_load *u);
/* Returns how long the load waits for a new client or a new leader. */
uint64_t node_load_interruption_ns(const struct node_load *u);
/* Sets the outcome and cancels the job; only the first call counts. It may notify the client. */
void node_load_over(struct node_load *u, int rc, enum wire_outcome outcome, const char *why);
void node_load_fail(struct node_load *u, int rc, const char *why); /* nothing was loaded */
void node_load_notify(struct node_load *u); /* tells the client the outcome, once */
/* Returns true if a proposal that has failed or was refused is sent again. */
bool node_load_repeats(const struct node_load *u, const struct node_answer *a);

/* node_load_database.c */
/* Returns a request for the database of the load, with the credentials of its client. */
struct node_request node_load_request(const struct node_load *u, enum wire_request_kind kind);
/* Each submits a request, which counts in in_flight, or ends the load. */
void node_load_find(struct node_load *u); /* sets config.database_id */
void node_load_complete(struct node_load *u);
void node_load_drop_incomplete(struct node_load *u);
bool node_load_hold(struct node_load *u); /* sets `database`; false: not yet, or it has ended */
uint64_t node_load_statement_ns(const struct node_load *u); /* in a dump; 0: no limit */
/* Returns the size limit for each temporary file of the load. */
uint64_t node_load_bytes_max(const struct node_load *u);
bool node_load_fork_is_too_large(const struct node_load *u);
/* Returns true if the database was dropped or renamed after the load had found it. */
bool node_load_lost_database(const struct node_load *u);

/* The run() of node_load.job, in the READ lane. A failure sets rc, and usually `why`. */
void node_load_open_run(struct env_job *job);
void node_load_write_run(struct env_job *job); /* appends `bytes`, decompressed */
void node_load_check_run(struct env_job *job); /* sets is_text, pass_text and file_facts */
void node_load_rewrite_run(struct env_job *job);
void node_load_copy_run(struct env_job *job);    /* appends `bytes` to the copy of the database */
void node_load_execute_run(struct env_job *job); /* executes the SQL text on that copy */
/* Opens the database file, and offers it to the stored snapshot. */
void node_load_offer_run(struct env_job *job);
void node_load_read_run(struct env_job *job);  /* the next chunks into `bytes`; none: closes */
void node_load_close_run(struct env_job *job); /* removes the files */

#endif
