/* sim_oracle — names and texts of all oracles, and the read levels. */
#ifndef SIM_ORACLE_H
#define SIM_ORACLE_H

#define SIM_ORACLE_TABLE(X)                                                                        \
    X(P1, "a vote is sent only after it is durable")                                               \
    X(P2, "an append is acknowledged only after it is durable")                                    \
    X(P3, "a write succeeds only after it is durable on a quorum")                                 \
    X(P5, "the log is compacted only after a snapshot that covers it is durable")                  \
    X(P6, "the log is compacted only after the catalog and all databases have saved it")           \
    X(R1, "one leader per term")                                                                   \
    X(R2, "a leader never removes its own entries")                                                \
    X(R3, "same index and term, same entry and same prefix")                                       \
    X(R4, "a leader has every committed entry")                                                    \
    X(R5, "no two nodes apply different entries at one index")                                     \
    X(R6, "term and commit never go back")                                                         \
    X(R7, "one vote per node and term")                                                            \
    X(R8, "a leader commits by counting only entries of its term, durable on a quorum")            \
    X(R9, "a committed entry is never removed")                                                    \
    X(R10, "applied <= commit <= last")                                                            \
    X(R11, "each index applied once, in order")                                                    \
    X(R12, "membership changes one at a time, and with the log")                                   \
    X(S1, "equal checksums at equal indexes")                                                      \
    X(S2, "equal bytes at equal indexes")                                                          \
    X(S3, "a read returns no part of a large write and no changed bit")                            \
    X(S4, "equal content on all nodes")                                                            \
    X(S5, "only a node that was damaged finds damage")                                             \
    X(S6, "a backup has the state of one time between request and response")                       \
    X(S7, "a change is not visible outside of a transaction before it is committed")               \
    X(S8, "the captured changes are the committed ones, in order")                                 \
    X(S9, "each installation of a load in the log takes effect")                                   \
    X(D1, "another process cannot write the database file, and reads its newest state")            \
    X(B1, "a backup is a committed state, and replaces neither a newer nor a foreign one")         \
    X(B2, "a restored node has the backup, or the state at the chosen index of the archive")       \
    X(B3, "a moment that is reported as verified restores, and a loss is reported and repaired")   \
    X(B4, "the export of a stopped node has all its writes, or reports a finding")                 \
    X(I1, "a replaced cluster, and a copy of a running member, serve no data")                     \
    X(I2, "an acknowledged write is lost only if the operator has accepted that")                  \
    X(I3, "ready nodes are equal after a recovery")                                                \
    X(I4, "a restore has the data of the owner of the store, or refuses")                          \
    X(A1, "no request exceeds its permissions, also when it is forwarded")                         \
    X(M1, "exactly one cluster forms")                                                             \
    X(V1, "the cluster version rises only if it is confirmed and all members support it")          \
    X(V2, "the cluster version never falls, and no older release gets past its entry")             \
    X(V3, "a rollback is possible until a confirmation, and refused after it")                     \
    X(C1, "per-key histories are linearizable")                                                    \
    X(C2, "acknowledged writes exist exactly once")                                                \
    X(C3, "a read returns a prefix of the history; on one node it never gets shorter")             \
    X(C4, "a weak read is at least as new as the state of a leader during the request")            \
    X(C5, "writes, linearizable and strong reads take effect between request and response")        \
    X(C6, "a queue writes in the order of its numbers, and loses nothing while its node runs")     \
    X(C7, "a write repeated with the same idempotency key takes effect once")                      \
    X(C8, "each response belongs to its request")                                                  \
    X(C9, "a write takes effect if and only if its condition is true")                             \
    X(C10, "a read that waits for a write returns it")                                             \
    X(C11, "a large result is complete")                                                           \
    X(C12, "a read with a freshness limit comes from a node with leader contact within it")        \
    X(C13, "a transaction reads one state and its own writes, and commits on that state")          \
    X(C14, "settings, last_insert_rowid() and temporary tables belong to their client")            \
    X(C15, "each error has a cause, and an outcome that its code can have")                        \
    X(C16, "generated SQL has the results and the effects that it has in a plain SQLite")          \
    X(C17, "invalid requests and those of operators get the specified responses")                  \
    X(C18, "each feature of the API gives the responses that its documents or a model predict")    \
    X(C19, "a mount or an application never goes back, shows its writes, and is not too stale")    \
    X(C20, "the snapshot of an application is a committed state, and its pages do not change")     \
    X(C21, "a table has the rows that the responses of its imports allow, each once")              \
    X(C22, "a statement in steps changes each selected row once, and no other")                    \
    X(T1, "each database has the name and the rows of its model")                                  \
    X(T2, "no data, key, event or error text of one database appears in another")                  \
    X(T3, "sign-ups in further databases are atomic and serializable, and keep their ids")         \
    X(F1, "no write with the token of a lease follows the end of its grant")                       \
    X(F2, "all nodes have the same grants, and accept a token while its grant is in force")        \
    X(F3, "a lease stays with a live holder, and otherwise moves in bounded time")                 \
    X(N1, "a clean shutdown ends in time and leaks no memory")                                     \
    X(N2, "each queue and buffer, and the memory of a node, stay within their bounds")             \
    X(N3, "the files of a node stay within their bounds, and no temporary one is left")            \
    X(N4, "a node stops only for a listed reason")                                                 \
    X(N5, "a node with a full disk serves reads, refuses writes, and gives up leadership")         \
    X(N6, "requests to other services are well-formed")                                            \
    X(L1, "after the faults the cluster accepts requests again in bounded time")                   \
    X(L2, "a leader without contact to a quorum steps down")                                       \
    X(L3,                                                                                          \
      "a snapshot transfer sends only differing pages, and completes despite lost connections")    \
    X(L4, "in a scenario the term changes no more often than necessary")                           \
    X(L5, "without faults a write that waits for the writer is served in bounded time")            \
    X(L6, "consumers of changes, the backup and the archive catch up")                             \
    X(L7, "idle databases are closed, and the files of dropped ones are removed")                  \
    X(L8, "after the faults a mount catches up, accepts writes, and has a short WAL")              \
    X(L9, "after the faults an application commits and reads, and none of its threads hangs")      \
    X(L10, "with a healthy quorum, latency returns to normal in bounded time")                     \
    X(L11, "the healthy voter with the highest priority becomes the leader")                       \
    X(L13, "while no other client writes, a program sees an election only as a delay")             \
    X(H1, "if clients fail or wait for seconds, a condition names the node and the resource")      \
    X(H2, "no condition calls a healthy disk, link or processor slow")                             \
    X(H3, "after the faults the conditions about leader, progress, space and members end")
enum sim_oracle {
#define SIM_ORACLE_ENUM_(name, text) SIM_##name,
    SIM_ORACLE_TABLE(SIM_ORACLE_ENUM_)
#undef SIM_ORACLE_ENUM_
        SIM_ORACLE_COUNT
};
const char *sim_oracle_name(enum sim_oracle o);
const char *sim_oracle_text(enum sim_oracle o);
/* Returns true for the oracles that check how slow resources are recognized: L10, H1 and H2. */
bool sim_oracle_is_best_effort(enum sim_oracle o);

enum sim_level { SIM_NONE, SIM_WEAK, SIM_LINEARIZABLE, SIM_STRONG, SIM_LEVEL_COUNT };

#endif
