/* sim_changes.h — the captured changes of the ledger that consumers have received (oracle S8). */
#ifndef SIM_CHANGES_H
#define SIM_CHANGES_H

#include "sim_int.h"
#include <rq/json/tree.h>

struct change {
    uint64_t row, op; /* op 0: not reported */
    bool after_gap;   /* the first one after a gap that was reported */
};

struct sim_consumer {
    const char *name;
    struct change *at; /* in the order of arrival */
    size_t count;
    bool gap;     /* a gap was reported after the last change */
    bool repeats; /* it may receive a change again */
};

struct sim_changes {
    struct sim_consumer delivered; /* by the leader, to the webhook or stdout */
    struct sim_consumer streamed;  /* read from /db/changes */
};

/* Record one group of events. They must be committed (S7). */
void sim_changes_take(struct sim *s, struct sim_consumer *c, const cJSON *group);
/* The endpoint got a group of another database: it must be committed, and no needless gap. */
void sim_changes_take_of_tenant(struct sim *s, const cJSON *group);
/* c was told that changes after this index are missing. deleted: nodes may delete old changes. */
void sim_changes_gap(struct sim *s, struct sim_consumer *c, uint64_t index, bool deleted);
/* True if c has received this row of the ledger, or was told of a gap after its last row. */
bool sim_changes_has(const struct sim_consumer *c, uint64_t row);

#endif
