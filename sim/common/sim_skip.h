/* sim_skip — the checks that a run can leave out or relax. Each is counted and printed, so that a
 * run without violations tells what it has not shown (docs/internals/simulator.md). */
#ifndef SIM_SKIP_H
#define SIM_SKIP_H

#define SIM_SKIP_TABLE(X)                                                                          \
    X(LEDGER, "ledger", "C2-C10: loads with unknown outcomes allow too many orders")               \
    X(SEARCH, "search", "C1: the search for a linearization of one key did not end")               \
    X(COPY, "copy", "S6, B1, B2: a copy is of a load that no client observed")                     \
    X(SERVICES, "services", "L6, B2: the ledger has no row")                                       \
    X(RESTORE, "restore", "B2: the backup has a time in its name, or is of another cluster")       \
    X(RESTORE_INDEX, "restore_index", "B2: a restore to a time has no expected index")             \
    X(NODE, "node", "L1, S2, S4, N3: a node stays down")                                           \
    X(HALF_PARTITION, "half_partition", "L1: no leader, or no quorum without it")                  \
    X(WIPE, "wipe", "a fault waited until all logs had the term of the leader")                    \
    X(ROLLBACK, "rollback", "L7: a transaction whose rollback was lost had time to expire")        \
    X(LOG_LENGTH, "log_length", "N3: the archive, or a recent start, lets a node keep entries")
enum sim_skip {
#define SIM_SKIP_ENUM_(id, name, text) SIM_SKIP_##id,
    SIM_SKIP_TABLE(SIM_SKIP_ENUM_)
#undef SIM_SKIP_ENUM_
        SIM_SKIP_COUNT
};

#endif
