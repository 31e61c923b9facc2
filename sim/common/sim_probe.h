/* sim_probe — what a run counts besides its oracles: the probes of the server and of the simulator,
 * and the states that nodes had when a fault was aimed at them. */
#ifndef SIM_PROBE_H
#define SIM_PROBE_H

#include <rq/util/probe.h>

/* The probes of the server are first, so they have the same numbers as in enum probe_id. The others
 * are situations that only the simulator can see: call sim_probe() for them. */
#define SIM_PROBE_TABLE(X)                                                                         \
    PROBE_TABLE(X)                                                                                 \
    X(CRASH_IN_START, "sim: a node crashes during its recovery")                                   \
    X(CRASH_IN_CHECKPOINT, "sim: a node crashes during a checkpoint")                              \
    X(SERIES, "sim: a write needs a series of entries")                                            \
    X(CONFLICT, "client: a transaction gets a conflict")                                           \
    X(HOLDER_ENDED, "client: a holder of the writer is rolled back")                               \
    X(COMMIT_REPEATED, "client: a repeated COMMIT succeeds")                                       \
    X(KEY_DISPLACED, "client: the key of a repeated commit may have been displaced")               \
    X(DEFERRED_COMMIT, "client: a deferred transaction commits")                                   \
    X(CONCURRENT_COMMIT, "client: a concurrent transaction commits")                               \
    X(RESUMED_COMMIT, "client: a transaction commits although its leader has changed")             \
    X(SOCKET_COMMIT, "client: a stream on a WebSocket commits")                                    \
    X(PAGES_COMMIT, "client: librqlite commits")                                                   \
    X(PAGES_REPEATED, "client: a repeated commit of librqlite succeeds")                           \
    X(PAGES_IN_PARTS, "client: librqlite commits in parts")                                        \
    X(PAGES_TOO_OLD, "client: a snapshot of librqlite is too old")                                 \
    X(MOUNT_WAL_COMMIT, "mount: a program commits in WAL mode")                                    \
    X(MOUNT_JOURNAL_COMMIT, "mount: a program commits with a rollback journal")                    \
    X(MOUNT_EXCLUSIVE_COMMIT, "mount: a program commits with exclusive locking")                   \
    X(MOUNT_UNKNOWN, "mount: the outcome of a commit is unknown")                                  \
    X(MOUNT_KILLED_COMMIT, "mount: a program is killed during COMMIT")                             \
    X(MOUNT_CRASH, "mount: it starts after a crash or a power failure")                            \
    X(MOUNT_RESTART, "mount: it starts after an orderly stop")                                     \
    X(MOUNT_FULL, "mount: a write fails for lack of space")                                        \
    X(APPLICATION_GROUP, "application: a thread commits while another commit is pending")          \
    X(APPLICATION_GROUP_FAILED, "application: a commit fails while another one is pending")        \
    X(APPLICATION_SLOW, "application: a transaction commits after its group has ended")            \
    X(APPLICATION_CONTINUED, "application: a snapshot is kept for a further commit")               \
    X(APPLICATION_CACHED, "application: a new snapshot has the same generation")                   \
    X(APPLICATION_NAMED, "application: a thread commits in a further database")                    \
    X(APPLICATION_BUSY, "application: a thread stops waiting for the writer")                      \
    X(APPLICATION_UNKNOWN, "application: the outcome of a commit is unknown")                      \
    X(LEASE_LOST, "lease: a holder loses it")                                                      \
    X(LEASE_FENCED, "lease: the token of a former holder is refused")                              \
    X(LEASE_MOUNT_COMMIT, "lease: a holder commits on a mount")                                    \
    X(LEASE_MOUNT_FENCED, "lease: the COMMIT of a former holder fails on a mount")                 \
    X(LEASE_IMPORT, "lease: a holder imports a file")                                              \
    X(LEASE_FENCED_NAMED, "lease: SQL of a former holder is refused in a further database")        \
    X(LEASES_DISTURBED, "lease: the holders of several leases fail at once")                       \
    X(TENANT_FORK, "client: a database is forked")                                                 \
    X(TENANT_LOAD, "client: a file is loaded into a further database")                             \
    X(TENANT_COMMIT, "client: a transaction commits in a further database")                        \
    X(TENANT_SIGN_UP, "client: a sign-up commits in a further database")                           \
    X(TENANT_CONFLICT, "client: a sign-up gets a conflict in a further database")                  \
    X(MIGRATION_MERGED, "client: an online migration switches after it has merged rows")           \
    X(STATISTICS_GATHERED, "leader: a table gets statistics without a client")                     \
    X(IMPORT_CANCELED, "client: a DELETE stops an import")                                         \
    X(IMPORT_CONTINUED, "client: an import is completed with `after`")                             \
    X(TENANT_PAST, "sim: further databases are restored to an index before their last row")        \
    X(STREAM_COMMIT, "client: a libSQL stream commits")
enum sim_probe {
#define SIM_PROBE_ENUM_(name, text) SIM_PROBE_##name,
    SIM_PROBE_TABLE(SIM_PROBE_ENUM_)
#undef SIM_PROBE_ENUM_
        SIM_PROBE_COUNT
};
const char *sim_probe_text(enum sim_probe p);

/* A node is in exactly one of the states before PAUSED, and in any number of the others. */
#define SIM_STATE_TABLE(X)                                                                         \
    X(DOWN, "down")                                                                                \
    X(STARTING, "starting")                                                                        \
    X(STOPPING, "stopping")                                                                        \
    X(FOLLOWER, "follower")                                                                        \
    X(CANDIDATE, "candidate")                                                                      \
    X(LEADER, "leader")                                                                            \
    X(PAUSED, "paused")                                                                            \
    X(NON_VOTER, "not a voter")                                                                    \
    X(SYNCING, "writing the log")                                                                  \
    X(APPLYING, "applying")                                                                        \
    X(SENDING, "sending a snapshot")                                                               \
    X(CHANGING, "changing members")                                                                \
    X(TRANSFERRING, "transferring leadership")
enum sim_state {
#define SIM_STATE_ENUM_(name, text) SIM_STATE_##name,
    SIM_STATE_TABLE(SIM_STATE_ENUM_)
#undef SIM_STATE_ENUM_
        SIM_STATE_COUNT
};
const char *sim_state_text(enum sim_state state);

#endif
