/* node_load_int.h — a load: what its procedure (node_load.c) shares with its client, with the events
 * of the node, and with its jobs. */
#ifndef RQ_NODE_LOAD_INT_H
#define RQ_NODE_LOAD_INT_H

#include "node_int.h"
#include <rq/util/gzip.h>

#define OPENSSL_SUPPRESS_DEPRECATED /* SHA256_CTX allocates nothing */
#include <openssl/sha.h>

struct node_loads {
    struct node_load *at[NODE_LOADS]; /* NULL: free; the first is for `default` */
    uint32_t count;
    uint32_t long_job_count;                     /* those that count toward the limit */
    struct list long_job_waiters, place_waiters; /* of procedures */
    struct {
        uint64_t term, index, ns;
    } searched; /* when this leader last looked for abandoned incomplete databases */
};

enum { LOAD_AGAIN_MS = 100 };

/* The parts of the procedure in which an event has different effects. */
enum load_phase {
    LOAD_FINDING,    /* its database */
    LOAD_WORKING,    /* on the file, or on its chunks */
    LOAD_WAITING,    /* for the next bytes of the client */
    LOAD_OPENING,    /* it waits for its database */
    LOAD_EXECUTING,  /* SQL text, which can take any time */
    LOAD_INSTALLING, /* it has proposed the entry that replaces the database */
    LOAD_INSTALLED,
    LOAD_CLOSING,
};

enum load_client_state {
    LOAD_CLIENT_PRESENT,
    LOAD_CLIENT_SUSPENDED, /* another one may continue the load, or replace it */
    LOAD_CLIENT_RESUMING,  /* until the first node_load_give of that one */
    LOAD_CLIENT_GONE,      /* done() was called or is not wanted */
};

struct node_load {
    struct node *node;
    struct node_load_args config;
    uint64_t id;            /* identifies the load in its log entries */
    uint32_t place;         /* in node_loads.at */
    struct node_load *next; /* replaces this load, and gets its place */
    struct env_proc proc;   /* canceled when the result is final */
    enum load_phase phase;
    struct database *database; /* kept open from the end of the check on; NULL before */
    struct buf bytes;          /* the part of a file that is being written or read */
    uint64_t advanced_ns;      /* the last confirmed entry, or the arrival of a new client */
    uint64_t logged_ns;        /* the start, or the last line about the progress */
    bool has_proposed;         /* a chunk */
    struct {
        char name[WIRE_DATABASE_MAX], from[WIRE_DATABASE_MAX], path[WIRE_DATABASE_PATH_MAX];
        bool incomplete;     /* the load must complete it, or drop it if it has created it */
        uint64_t renewed_ns; /* when the load last told the leader that it still runs */
    } target;                /* a database other than `default` */
    struct {
        enum load_client_state state;
        uint8_t credentials[WIRE_USER_MAX + WIRE_PASSWORD_MAX];
        uint64_t received; /* bytes, before decompression */
        bool has_given_all;
        struct env_timer timer; /* ends the wait for a client, or calls taken() of a new one */
    } client;
    struct {
        int rc;
        enum wire_outcome outcome;
        bool is_text; /* nothing was loaded: `bytes` is for config.text() */
        char message[WIRE_TEXT_MAX + 1];
        char served_by[WIRE_ADDR_MAX + 1]; /* "": this node */
    } result;
};

/* The files of a load, on the stack of its procedure. A running job owns all of it. */
struct load_files {
    const struct node_load *load;
    char body_path[DB_PATH_MAX + 32];  /* as received */
    char pages_path[DB_PATH_MAX + 32]; /* the database that is made from that, if necessary */
    struct buf *bytes;                 /* node_load.bytes */
    struct err_text why;

    /* Set before a job, because they can change at any time. */
    struct mem_account *memory;
    uint64_t statement_ns, bytes_max;

    struct env_file *file;
    uint64_t written;    /* size of `file` */
    uint64_t hole_bytes; /* of the received file: pages of zeros, which were not written */
    struct {
        uint64_t checked;     /* `written` at the last check */
        uint64_t spare_bytes; /* free disk space beyond the need of that check */
    } space;
    struct gunzip *gunzip; /* NULL: the file is not compressed */
    SHA256_CTX sha256;     /* of the client's bytes, if the load is resumable */

    enum { LOAD_DATABASE, LOAD_SMALL_TEXT, LOAD_TEXT } content;
    struct db_import facts;
    struct db_import_dump dump;
    uint64_t total;    /* size of the database file */
    uint64_t if_index; /* as in struct wire_load */
};

/* Reads the database file in chunks. */
struct load_reader {
    struct load_files *files;
    struct buf *chunks; /* LIMIT_LOAD_WINDOW */
    uint64_t at;        /* offset of the next chunk; it may be set back */
    uint32_t digest;    /* CRC-32C */
    struct db_checksum checksum;
};

/* Below, functions that return an int wait in the procedure, except node_load_start and the jobs. */

/* ---- node_load.c ----------------------------------------------------------------------------- */

/* Starts the procedure. Returns 0 or ERR_NOMEM. former: has the place; may be NULL. */
int node_load_start(struct node_load *u, struct node_load *former) MUST_USE;
/* For any procedure: waits until a load ends. Returns as env_proc_wait. */
int node_load_await_place(struct env_proc *p, struct node *n, uint64_t deadline_ns) MUST_USE;

/* ---- node_load_state.c ----------------------------------------------------------------------- */

void node_load_phase_set(struct node_load *u, enum load_phase phase);
/* Sets the result, and cancels the procedure; only the first call counts. */
void node_load_over(struct node_load *u, int rc, enum wire_outcome outcome, const char *why);
void node_load_fail(struct node_load *u, int rc, const char *why); /* nothing was loaded */
static inline bool node_load_is_over(const struct node_load *u)
{
    return atomic_load(&u->proc.cancel);
}
const char *node_load_label(const struct node_load *u); /* begins its lines in the log */
bool node_load_progress_is_due(struct node_load *u);    /* true: the caller logs it */

void node_load_client_set(struct node_load *u, enum load_client_state state);
void node_load_client_forget(struct node_load *u); /* none of its functions is called any more */
bool node_load_has_client(const struct node_load *u);
int node_load_await_bytes(struct node_load *u) MUST_USE; /* the next ones, in u->bytes */
bool node_load_is_suspended(const struct node_load *u);
int node_load_await_client(struct node_load *u) MUST_USE; /* while it is suspended */
void node_load_notify(struct node_load *u);               /* tells the client the result, once */

/* Returns how long the load waits for a new client or a new leader. */
uint64_t node_load_interruption_ns(const struct node_load *u);
bool node_load_may_continue(const struct node_load *u); /* after an interruption */
/* Returns true if a request that has failed with rc is worth another attempt. */
bool node_load_may_repeat(const struct node_load *u, int rc);

/* ---- node_load_send.c ------------------------------------------------------------------------ */

/* Proposes the chunks and the installation. */
int node_load_send(struct node_load *u, struct load_files *f) MUST_USE;
/* Submits an entry that makes all members discard the chunks; its result is ignored. */
void node_load_drop_chunks(const struct node_load *u);

/* ---- node_load_database.c -------------------------------------------------------------------- */

/* Returns a request for the database of the load, with the credentials of its client. */
struct node_request node_load_request(const struct node_load *u, enum wire_request_kind kind);
/* Waits until no reply is pending, even if the load is over. Returns 0 or ERR_CANCELED. */
int node_load_await_replies(struct node_load *u, const uint32_t *pending);
int node_load_find(struct node_load *u) MUST_USE; /* or creates it; sets config.database_id */
int node_load_hold(struct node_load *u) MUST_USE; /* sets `database` */
int node_load_complete(struct node_load *u) MUST_USE;
/* Drops the database if the load has created it, and has not completed it. It waits. */
void node_load_drop_incomplete(struct node_load *u);
uint64_t node_load_statement_ns(const struct node_load *u); /* in a dump; 0: no limit */
/* Returns the size limit for each temporary file of the load. */
uint64_t node_load_bytes_max(const struct node_load *u);
bool node_load_fork_is_too_large(const struct node_load *u, uint64_t bytes);
/* Returns true if the database was dropped or renamed after the load had found it. */
bool node_load_lost_database(const struct node_load *u);

/* ---- node_load_file.c: jobs for a struct load_files, which usually set its `why` --------------- */

void load_files_init(struct load_files *f, struct node_load *u);
env_proc_work_fn load_files_create;
env_proc_work_fn load_files_receive;     /* appends the client's `bytes`, decompressed */
env_proc_work_fn load_files_append;      /* appends `bytes` as they are */
env_proc_work_fn load_files_check;       /* sets content, facts and total */
env_proc_work_fn load_files_rewrite;     /* with the page size of this node */
env_proc_work_fn load_files_append_copy; /* appends `bytes` to a copy of the database */
env_proc_work_fn load_files_execute;     /* the SQL text, on that copy if there is one */
env_proc_work_fn load_files_offer;       /* to the stored snapshot; opens the database file */
env_proc_work_fn load_files_read_chunks; /* for a struct load_reader */
env_proc_work_fn load_files_close;
env_proc_work_fn load_files_remove;

#endif
