/* sim_copy.h — copies of the database from any source: the response of /db/backup, an upload to the
 * object store, or a node that was restored. Each is opened by SQLite when it arrives, and compared
 * with the complete ledger at the end of the run (sim_copy_check.c). */
#ifndef SIM_COPY_H
#define SIM_COPY_H

#include "sim_int.h"

struct sim_copy {
    enum sim_oracle oracle; /* that a wrong copy violates */
    const char *source;     /* static text, for messages */
    bool packed;            /* by gzip */
    int version;            /* of the file format in its header; 0: it is SQL text */
    bool may_lack_vacuum;   /* it may have version 2 instead */
    bool may_be_empty;      /* it may be from before the tables were created */
    uint64_t complete_ns;   /* it has every write that was acknowledged before this time */
    bool follows;           /* it is not older than the last copy with this flag */
    uint64_t index;         /* it has exactly the writes up to this Raft index; 0: not known */

    /* Set by sim_copy_take. */
    uint64_t number, taken_ns;
    uint64_t *ledger; /* the numbers of the writes */
    uint64_t first;   /* number of the first row */
    size_t rows;
    int64_t values[SIM_ORDER_KEYS_MAX]; /* 0: no row for this key */
};

struct sim_copies {
    struct sim_copy *at;
    size_t count;
};

/* Check the bytes, and keep a copy of *c. Returns the number of its last row; 0: it has none. */
uint64_t sim_copy_take(struct sim *s, struct sim_copy *c, struct slice bytes);

#endif
