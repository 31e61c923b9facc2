/* sim_changes.h — the captured changes of the ledger that consumers have received (oracle S8). */
#ifndef SIM_CHANGES_H
#define SIM_CHANGES_H

#include "sim_tenant_model.h"
#include <rq/json/tree.h>

struct change {
    uint64_t row, op; /* op 0: not reported */
    bool follows_gap; /* one was reported since the previous change */
};

struct sim_consumer {
    const char *name;
    struct change *at; /* in the order of arrival */
    size_t count;
    bool has_gap; /* one was reported after the last change */
    uint64_t highest_row_index, highest_gap_index;
    bool repeats; /* it may receive a change again */
};

/* What the endpoint has received of one database of the tenants. */
struct sim_tenant_changes {
    uint64_t id;
    uint64_t last_row;
    bool has_gap; /* a loss was reported after last_row */
    uint64_t
        indexes[SIM_TENANT_ROWS_MAX + 1]; /* by row: the entry of its INSERT; 0: not received */
};

struct sim_changes {
    struct sim_tenant_changes *tenants;
    size_t tenant_count;
    struct sim_consumer delivered; /* by the leader, to the webhook or stdout */
    struct sim_consumer streamed;  /* read from /db/changes */
};

/* Record one group of events. They must be committed (S7). */
void sim_changes_take(struct sim *s, struct sim_consumer *c, const cJSON *group);
/* The endpoint got a group of the database with this name and id. Its rows must be the next ones. */
void sim_changes_take_of_tenant(struct sim *s, const char *name, uint64_t id, const cJSON *group);
/* True if the endpoint has received all acknowledged rows of d, or was told of their loss. */
bool sim_changes_has_tenant(struct sim *s, const struct sim_database *d, uint64_t id);
/* c was told that changes after this index are missing. deleted: nodes may delete old changes. */
void sim_changes_gap(struct sim *s, struct sim_consumer *c, uint64_t index, bool deleted);
/* True if c has received the ledger up to its last row, or gaps that explain the missing end. */
bool sim_changes_has(const struct sim_consumer *c, uint64_t last_row);

#endif
