/* replay.h — what db_write and db_query need so that a step of a transaction can be executed again
 * (internals/transactions.md, "Suspend and replay"). Both structs belong to the caller. */
#ifndef RQ_DB_REPLAY_H
#define RQ_DB_REPLAY_H

#include <rq/wire/replay.h>

struct db_recording {
    struct wire_replay replay;
    int64_t snapshot_wall_ns; /* the clock of a read; the writer uses the present time */
    /* Empty. With replay.records it receives the receipt of the statements. If they cannot be
     * repeated, its field `failed` is set. */
    struct buf receipt;
};

/* A step with SQL on the writer. */
struct db_step {
    struct db_recording recording;
    bool asks_outcome;    /* wire_forward.repeated */
    uint64_t begin_index; /* wire_forward.begin_index */
    /* Of a concurrent transaction. db_write adds the rowids that it generates. */
    struct wire_reservations reserved;
    struct db_step_result {
        bool replayed; /* the record of the payload was executed, at least in part */
        uint64_t replay_ns;
        uint64_t cost_ns; /* an estimate for all statements that were executed, from their work */
        /* A replay would probably conflict, or slow other writes down: the transaction has changed
         * the schema, or has generated rowids that are not reserved, as in an ordered table. */
        bool keeps_writer;
        bool conflicts; /* the cause of ERR_ABORTED */
        /* The client has got the result that differs from a snapshot, not from the writer. */
        bool conflict_on_snapshot;
        /* For a concurrent transaction: the tables and indexes that its statements have opened, and
         * those of the statement with the conflict. Several may share one bit. */
        uint64_t opened_trees, conflict_trees;
    } result;
    struct wire_claims claims; /* result: of the new statements of a concurrent transaction */
};

#endif
