/* sim_schema_client — private declarations of the client that sends generated SQL.
 *
 *      sim_schema_client.c   chooses requests, and follows their outcomes; rqlite's API; backups
 *      sim_schema_stream.c   requests of libSQL streams */
#ifndef SIM_SCHEMA_CLIENT_H
#define SIM_SCHEMA_CLIENT_H

#include "sim_actor.h"
#include "sim_model.h"
#include "sim_sql_generator.h"

enum { SIM_SCHEMA_STEPS_MAX = 16, SIM_SCHEMA_ITEMS_MAX = 3 };

enum sim_schema_request {
    SIM_SCHEMA_STATEMENTS, /* outside of a transaction, or in one of /db/transaction */
    SIM_SCHEMA_BEGIN,
    SIM_SCHEMA_COMMIT,
    SIM_SCHEMA_ROLLBACK,
    SIM_SCHEMA_STREAM,
    SIM_SCHEMA_BACKUP,
    SIM_SCHEMA_DUMP, /* of its own tables, for the next request */
    SIM_SCHEMA_LOAD, /* replaces them by that dump */
};

struct sim_schema_step {
    struct sim_statement statement;
    bool is_random; /* it has any result */
    /* In a batch: its condition, and what happened to it. */
    uint32_t condition, first, second;
    bool no_rows, succeeded, failed;
};

/* A request of a libSQL pipeline. */
struct sim_schema_item {
    uint32_t kind;
    uint32_t first, count; /* of its steps */
};

struct sim_schema_client {
    struct sim_actor actor; /* must be the first field */
    struct sim_sql_generator generator;
    sqlite3 *model;
    uint32_t generation, dropped; /* the current prefix; the tables before this one are dropped */
    bool has_tables;
    uint64_t index; /* of its last write; 0: unknown */
    uint64_t keys;
    /* The open transaction or stream. */
    char handle[64]; /* "": none */
    bool is_stream, is_deferred, abandons;
    int64_t rows_affected; /* by its last request, as the response has reported */
    /* The current request. */
    enum sim_schema_request kind;
    struct sim_form form;
    struct sim_schema_step steps[SIM_SCHEMA_STEPS_MAX];
    struct sim_schema_item items[SIM_SCHEMA_ITEMS_MAX];
    uint32_t step_count, item_count;
    bool transaction, phases, keyed, closes;
    bool is_atomic; /* an error with a promise concerns all of it */
    bool in_doubt;  /* an attempt with a key may have taken effect */
    uint32_t attempts;
    struct sim_text dump;
};

/* sim_schema_stream.c */
/* Adds a step to the current request. */
struct sim_schema_step *sim_schema_step_add(struct sim_schema_client *c, const char *pattern,
                                            bool may_bind);
void sim_schema_stream_build(struct sim_schema_client *c);
/* Executes the current request on the model, and appends the expected response. The lines of a
 * cursor are the elements of an array. */
void sim_schema_stream_expect(struct sim_schema_client *c, struct sim_text *out);

#endif
