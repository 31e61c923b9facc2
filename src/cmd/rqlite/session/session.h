/* session.h — the state of the shell between two inputs: settings, output files, result so far.
 *
 * main.c owns the one session, and passes each input down:
 *
 *   input.c ─► run.c ─► command_*.c ──────────┐
 *                 └───► submit.c ─► query.c ──┴─► session.c ─► client.c
 *
 * The files in text/ parse and print without I/O. The shell repeats a write only if it has an
 * idempotency key or is known to have changed nothing, and it never applies a part of a transaction that it
 * has collected. The first failure decides the exit status of a script. */
#ifndef RQ_SHELL_SESSION_H
#define RQ_SHELL_SESSION_H

#include "client.h"
#include "line_map.h"

#include <rq/shell_text/params.h>
#include <rq/shell_text/print.h>
#include <rq/sql/script.h>

/* Exit status of a script (reference/shell.md, "Exit status"). */
enum session_outcome {
    SESSION_GOOD = 0,
    SESSION_FAILED = 1, /* a statement or command */
    SESSION_USAGE = 2,
    SESSION_NO_CONNECTION = 3,
    SESSION_UNAUTHORIZED = 4,
    SESSION_WARNING = 5, /* the worst condition that .doctor has found */
    SESSION_CRITICAL = 6,
    SESSION_INTERRUPTED = 130
};

/*   NONE ─ BEGIN ─► OPEN, COLLECTING or FAILED ─ COMMIT, ROLLBACK ─► NONE
 *   OPEN, COLLECTING ─► FAILED */
enum session_transaction_state {
    SESSION_TRANSACTION_NONE,
    SESSION_TRANSACTION_OPEN,       /* the server executes each statement at once */
    SESSION_TRANSACTION_COLLECTING, /* the statements are sent together at COMMIT */
    SESSION_TRANSACTION_FAILED,     /* statements are refused, so that none is applied alone */
};

enum session_batch_kind {
    SESSION_BATCH_OTHER,
    SESSION_BATCH_ROWS,  /* the statement changes rows */
    SESSION_BATCH_QUIET, /* the shell has added it */
};

/* Statements that are sent together (batch.h). */
struct session_batch {
    size_t count;     /* of statements */
    bool load;        /* they are sent as text to /db/load; otherwise as JSON */
    bool has_params;  /* one of them has values of .param */
    bool has_reads;   /* one of them, other than `check`, returns rows */
    char check[256];  /* the last of them, if it is PRAGMA foreign_key_check; otherwise "" */
    struct buf json;  /* without `load`: an array without its closing bracket */
    struct buf kinds; /* without `load`: an enum session_batch_kind for each statement, as a byte */
    FILE *spool;      /* the first part of a long text; owned; NULL: none */
    struct buf text;  /* the rest of the text */

    bool has_references; /* one of them creates a table with a foreign key */
    bool is_undone;      /* see batch_undo */
    uint64_t text_line;  /* at which the next statement will begin in the text */
    struct line_map json_places, text_places;
};

struct session_transaction {
    enum session_transaction_state state;
    char path[300];     /* "db/transaction/ID"; "": the server has no transaction */
    char address[512];  /* of the node that has it */
    bool forced;        /* by --transaction: statements cannot end it */
    uint64_t savepoint; /* the name of the savepoint that began it, as in struct sql_control */
    unsigned savepoint_depth; /* open savepoints of this name; 0: BEGIN began it */
    struct session_batch batch;
};

/* The PRAGMA settings of a script (settings.h). Each setting has one bit in both masks. */
struct session_settings {
    uint8_t given; /* the settings that are sent with each write */
    uint8_t on;    /* their values */
    bool unused;   /* no write was sent with them */
};

struct session_foreign_keys { /* see foreign_keys.h */
    enum {
        SESSION_FOREIGN_KEYS_UNKNOWN,
        SESSION_FOREIGN_KEYS_CHECKED,
        SESSION_FOREIGN_KEYS_WARNED
    } state;
    char database[64]; /* to which the state applies */
};

struct session_counters { /* see counters.h */
    int64_t rowid;        /* 0: unknown */
    bool has_written; /* so the values that it does not know are not those of a new connection */
    bool has_changes;
    uint64_t changes;
    char database[64]; /* in which they were made */
};

enum { SESSION_KEY_MAX = 48 };

struct connect_storage;
struct past;
struct sqlite3;

struct session_input {
    const struct past *past; /* borrowed; NULL: there is no history */
    bool direct;             /* the input is one line from the terminal, or the text of -e */
    bool typed;              /* the input was typed at a terminal: it is not a script or a paste */
    bool waiting;            /* the terminal has sent further input already */
    bool stopped;            /* the rest of the script is not run */
    bool echo;               /* print each input */
    bool confirm;            /* see confirm.h */
    bool starting;           /* the input is ~/.rqliterc */
    bool hinted;             /* the user was told that a statement needs its semicolon */
    bool multiline;          /* only a semicolon ends a statement */
    char prompt[64];         /* format, see prompt.h; "": the default */

    struct place place; /* of the running input; after an error, of the statement that has failed */
    enum sql_implied implied; /* the transaction that the running script implies */
};

struct session_requests {
    int64_t timeout_ms;   /* sent to the node; 0: not sent */
    int64_t freshness_ms; /* for the level none; 0: no limit */
    bool strict;          /* freshness_strict */
    bool queue;           /* writes outside of transactions are queued */
    bool queued;          /* the queue of the node may still contain a write of this shell */
    struct session_counters counters;
};

struct session_style_texts { /* struct print_style borrows them */
    char separator[16], table[128];
    struct buf generated; /* see stored_generated_update */
};

struct session_raw { /* --raw: files of CSV and TSV get no guards */
    bool all;        /* on the command line */
    bool out;        /* of the command that has chosen the file `out` */
};

struct session {
    struct client *client;
    struct connect_storage *storage; /* of client after .connect, otherwise NULL; owned */
    struct sqlite3 *parser;          /* see statement_is_open */
    const char *version;             /* of the shell; constant */

    bool supports_keys; /* the server supports idempotency keys */
    /* SQL to append to a text for /db/load, if the server does not restore its settings itself. */
    const char *load_tail;
    /* During .migrate, which uses two clusters: the advice that is printed if the cluster of
     * `client` responds with 401. Otherwise NULL. */
    const char *permission_hint;

    /* settings of dot-commands */
    bool blobarray, changes, forcewrites, bail;
    bool timer, writetime; /* show the time of queries; of writes */
    char level[16];        /* read consistency */
    struct print_style style;
    char null_text[64]; /* style borrows it */
    struct session_style_texts texts;

    struct params params; /* .param */
    bool explain;         /* show the plan of each statement */
    bool pager;           /* for results taller than the terminal */
    struct session_input input;
    struct session_requests requests;

    /* targets */
    struct buf text; /* output that is being composed */
    FILE *out;       /* results; stdout or the file of .output */
    char *out_name;  /* "stdout" or the path; owned */
    struct session_raw raw;
    FILE *errors;     /* stdout, as rqlite; stderr with --batch */
    FILE *log;        /* the file of .log; owned; NULL: none */
    bool color;       /* errors is a terminal that may show colours */
    bool interactive; /* standard input is a terminal */
    bool on_screen;   /* standard output is a terminal that can move its cursor */
    bool batch;       /* --batch: no banner, prompts or notes are printed */

    enum session_outcome outcome; /* result of the first failure */
    unsigned failures;            /* number of failures; it may wrap around */
    unsigned read_depth;          /* nesting level of .read */
    bool scripted;                /* the input is a file, a pipe or the text of -e */
    bool leaving;                 /* .quit, or the output is closed */

    struct buf last;  /* the last SQL input, for .watch */
    bool exporting;   /* out receives rows only: no errors, plans or times */
    bool omits_empty; /* a result without rows is not printed */
    bool once;        /* .once: after the next result, `out` is stdout again */
    bool interrupted; /* by Ctrl-C, during the last request */

    struct session_transaction transaction;
    struct session_settings settings;
    struct session_foreign_keys foreign_keys;
};

/* Sets the defaults. The caller sets client, parser and the output files. */
void session_init(struct session *s);
/* Closes the file of .output. The caller frees client and parser. */
void session_fini(struct session *s);

/* Prints "ERR! <text>" and records the failure. */
void session_error(struct session *s, const char *format, ...) PRINTF_LIKE(2, 3);
/* Appends an error message to the file of .log, if there is one. */
void session_log(struct session *s, struct slice message);
/* Records a failure; with bail the script stops. In a script, a transaction that is being collected
 * fails too, so that its COMMIT does not apply a part of it. */
void session_fail(struct session *s, enum session_outcome outcome);
/* Returns true while further inputs of a script may run. */
bool session_continues(const struct session *s);
/* Both write s->text and empty it: to the output file of results, or to standard output. A terminal
 * gets no control characters. */
void session_write(struct session *s);
void session_say(struct session *s);
/* Appends a result to s->text, in the form for its target: a screen, a pipe or a file. Returns like
 * print_result. */
bool session_put_rows(struct session *s, const struct json_value *result) MUST_USE;
/* Writes a result that the shell has composed: JSON with "columns" and "values". */
void session_write_table(struct session *s, struct slice json);

/* Writes results to another file from now on; NULL: to standard output. After a failure, which
 * returns false, the file does not change. */
bool session_output(struct session *s, const char *path, bool append);

/* These two print the error if they return NULL. */
FILE *session_open(struct session *s, const char *path); /* for reading */
FILE *session_create(struct session *s, const char *path, bool append);

/* Creates a random idempotency key. Returns false if the system has no random numbers. */
bool session_key_make(char key[SESSION_KEY_MAX]);
/* Reports a request that Ctrl-C canceled. writes: it may have changed data. */
void session_interrupted(struct session *s, bool writes);
/* These four send a request. They return NULL after printing a message; otherwise the result is
 * valid until the next request. session_send accepts every status. The others accept only success,
 * and session_get only a JSON object. lead, joint: see session_refused. */
const struct client_reply *session_send(struct session *s, const struct client_request *r);
const struct client_reply *session_fetch(struct session *s, const struct client_request *r);
const struct client_reply *session_fetch_or(struct session *s, const struct client_request *r,
                                            const char *lead, const char *joint);
const struct json_value *session_get(struct session *s, const char *path);
/* Prints the last response as an error: lead, status and, after joint, the body if there is one.
 * Status 401 is "unauthorized". */
void session_refused(struct session *s, const char *lead, const char *joint);

#endif
