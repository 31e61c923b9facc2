/* sim_grants — the grants of the simulated applications' leases, as the catalogs of the nodes have shown
 * them: oracles F1 and F2. */
#ifndef SIM_GRANTS_H
#define SIM_GRANTS_H

#include "sim_int.h"

enum { SIM_LEASES = 3 };
extern const char *const sim_lease_names[SIM_LEASES];

/* With the index of a grant, it is the name of a database that is created with that grant's token. */
#define SIM_LEASED_PREFIX "leased-"
enum { SIM_GRANTS_MAX = 4096 };

struct sim_grant {
    uint32_t lease; /* its position in sim_lease_names */
    uint64_t token, index, cluster_id;
    uint64_t last_index; /* of the newest catalog that had it */
    uint64_t end_index;  /* of the oldest later one that lacked it; 0: there is none */
    uint64_t ended_ns;   /* when that one was seen */
};

struct sim_grants {
    struct sim_grant at[SIM_GRANTS_MAX];
    uint32_t count;
    uint64_t inspected[SIM_NODES_MAX]; /* the index of each catalog */
};

/* What a standby has in place of a grant: it has ended before the first write. */
extern const struct sim_grant sim_grant_of_standby;

void sim_grants_inspect(struct sim *s);                           /* after every event */
struct sim_grant *sim_grants_find(struct sim *s, uint64_t token); /* NULL: no catalog has had it */
/* A write with the token of g, sent at sent_ns, has succeeded. index: of its entry; 0: unknown. */
void sim_grants_check_write(struct sim *s, const struct sim_grant *g, uint64_t sent_ns,
                            uint64_t index);
/* The cluster has refused the token of g for good. */
void sim_grants_check_refusal(struct sim *s, const struct sim_grant *g);

#endif
