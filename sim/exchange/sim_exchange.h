/* sim_exchange — plays exchanges: requests, faults and the expected responses, as text (oracle
 * C18). README.md describes the format. sim_exchange.c reads the lines, sends the requests and
 * compares the responses; sim_exchange_command.c has the lines that act on the cluster,
 * sim_exchange_store.c those for the object store, and sim_exchange_lease.c the messages about leases. */
#ifndef SIM_EXCHANGE_H
#define SIM_EXCHANGE_H

#include "sim_connection.h"
#include "sim_notation.h"

/* The files of exchanges, which embed.cmake compiles in. The last one has no path. */
extern const struct sim_exchange_file {
    const char *path; /* from the root of the tree */
    const unsigned char *text;
} sim_exchange_files[];

enum { SIM_NUMBERED_CONNECTIONS = 20 };

struct sim_player {
    struct sim *sim;
    struct prng rng;
    struct sim_names names;
    const char *stage;       /* only the exchanges of this stage are played */
    struct sim_server *self; /* gets requests without "to"; NULL: any server that runs */
    struct sim_text flags;   /* of the last "launch" */
    const char *flag_list[16];
    struct sim_disk *copy;    /* of the stranger's disk; NULL: none */
    struct sim_text database; /* of the requests that name none; empty: `default` */
    uint64_t lease_serial;    /* of the last request about a lease */

    const char *path, *text; /* of the file */
    const char *next;        /* its next line */
    struct sim_text line;    /* the current one, expanded */
    bool failed;             /* the rest of this exchange is skipped */
    bool deviates;           /* it is played only for its effect on later exchanges */
    uint32_t failures;
    struct err_text first_failure;

    struct sim_connection usual[SIM_NODES_MAX + SIM_ROLE_STRANGER]; /* one for each server */
    struct sim_connection numbered[SIM_NUMBERED_CONNECTIONS];
    struct sim_connection *connection; /* the current one; NULL: none */
    struct sim_text always;            /* header lines for the rest of the exchange */
    /* For the next request only. */
    bool is_numbered;
    struct sim_server *to;
    struct sim_text headers;
    uint64_t within_ns;

    struct sim_text request;      /* the last one */
    struct sim_response response; /* the last one */
};

void sim_player_init(struct sim_player *p, struct sim *s, const char *stage);
/* Reports the first difference as a violation. All of them were printed to stderr. */
void sim_player_fini(struct sim_player *p);
/* Plays a file. text: borrowed. */
void sim_player_play(struct sim_player *p, const char *path, const char *text);
/* Plays lines that a model has generated, unless there was a difference before. */
void sim_player_run(struct sim_player *p, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* ---- sim_exchange_command.c ------------------------------------------------------------------ */

/* Records a difference at the current line. */
void sim_player_fail(struct sim_player *p, const char *what, const char *expected, const char *got);
/* The server of a role, or of the stage's node for "self". */
struct sim_server *sim_player_server(struct sim_player *p, const char *role);
void sim_player_roles_name(struct sim_player *p); /* sets {leader}, {leader.raft} and so on */
uint64_t sim_player_duration(const char *text);   /* "1.5s" in nanoseconds */
uint64_t sim_player_number(const struct sim_player *p, const char *name); /* 0: no such name */
/* Executes a line; false: it is no command. */
bool sim_player_command(struct sim_player *p, const char *line);
/* Returns what follows the first word of the line; NULL: it begins with another word. */
const char *sim_word_skip(const char *line, const char *word);

/* ---- sim_exchange_store.c -------------------------------------------------------------------- */

void sim_player_store_command(struct sim_player *p, const char *text); /* after the word "store" */

/* ---- sim_exchange_lease.c -------------------------------------------------------------------- */

/* Appends the request line and the body for the text after the word "lease". */
void sim_player_lease_encode(struct sim_player *p, const char *text, struct sim_text *line,
                             struct sim_text *body);
/* Replaces the body of a response by its text, unless it is no reply about a lease. */
void sim_player_lease_decode(struct sim_text *body);

#endif
