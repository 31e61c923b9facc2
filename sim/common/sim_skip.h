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
    X(SLOW_JOIN, "slow_join", "L1: the clients stopped, because a joining node was too slow")      \
    X(CONCURRENT, "concurrent", "N2: a node may not know that a concurrent transaction has ended") \
    X(ROLLBACK, "rollback", "L7: a transaction whose rollback was lost had time to expire")        \
    X(LEASE, "lease", "N2, N3, L7: the last transaction of a program had time to expire")          \
    X(LOST_VOTER, "lost_voter", "L6: voter_timeout was added; only dead voters had changes")       \
    X(POSTPONED, "postponed", "S5: a catch-up has left one database to a repair")                  \
    X(VACUUM, "vacuum", "B1: a backup is a plain copy, after a fault made VACUUM fail")            \
    X(SURVEY, "survey", "L10: writes were slow while a VACUUM had a slow follower")                \
    X(LATE_SYNC, "late_sync", "C17: /readyz?sync timed out with slow syncs and many databases")    \
    X(CATCH_UP, "catch_up", "C17: a node that needed a snapshot or a restore was not ready")       \
    X(KEY_EXPIRED, "key_expired", "T1, C15: a key expired after most clocks had jumped by days")   \
    X(GAP_DELETED, "gap_deleted", "S8: a gap in a stream, with a short history")                   \
    X(GAP_MEMBER, "gap_member", "S8: a gap after voters were removed or replaced")                 \
    X(GAP_DISK, "gap_disk", "S8: a gap after a disk was lost, damaged or full")                    \
    X(GAP_MEMORY, "gap_memory", "S8: a gap after an allocation failed")                            \
    X(LATE_CREATE, "late_create", "S8: a late request may have created a database again")          \
    X(ERROR_WAIT, "error_wait", "C15: a timeout of a request that has waited")                     \
    X(ERROR_REQUEST, "error_request", "C15: an error that belongs to the kind of the request")     \
    X(ERROR_REPLACEMENT, "error_replacement", "C15: an error of a database that is replaced")      \
    X(ERROR_LIMIT, "error_limit", "C15: an error of a limit that the seed has lowered")            \
    X(ERROR_SETTING, "error_setting", "C15: an error of credentials or of a restore")              \
    X(ERROR_LEADER, "error_leader", "C15: an error after a node was without a leader")             \
    X(ERROR_FAULT, "error_fault", "C15: an error after a fault")                                   \
    X(ERROR_SPACE, "error_space", "C15: an error after a disk was full")                           \
    X(ERROR_MEMORY, "error_memory", "C15: an error after an allocation failed")                    \
    X(ERROR_DAMAGE, "error_damage", "C15: an error after a database was damaged")                  \
    X(LOG_LENGTH, "log_length", "N3: the archive, or a recent start, lets a node keep entries")
enum sim_skip {
#define SIM_SKIP_ENUM_(id, name, text) SIM_SKIP_##id,
    SIM_SKIP_TABLE(SIM_SKIP_ENUM_)
#undef SIM_SKIP_ENUM_
        SIM_SKIP_COUNT
};

#endif
