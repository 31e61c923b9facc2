/* probe.h — marks for situations that the simulator must reach (docs/internals/simulator.md,
 * "Probes"). In the server a probe does nothing and has no state. rqsim counts it, and fails if a
 * probe is never reached. */
#ifndef RQ_UTIL_PROBE_H
#define RQ_UTIL_PROBE_H

#include <stdint.h>

#define PROBE_TABLE(X)                                                                             \
    X(OLD_TERM_REPLY, "raft: a reply from an older term arrives")                                  \
    X(OLD_TERM_LEADER, "raft: a leader of an older term sends entries")                            \
    X(VOTE_TAKEN, "raft: a vote is refused because another candidate has it")                      \
    X(CANDIDATE_BEHIND, "raft: a pre-vote is refused because of an older log")                     \
    X(CANDIDATE_LOSES, "raft: a candidate becomes a follower")                                     \
    X(ELECTED, "raft: a candidate becomes the leader")                                             \
    X(TRUNCATION, "raft: a follower truncates its log")                                            \
    X(TRUNCATION_DURING_WRITE, "raft: the log is truncated during a pending write")                \
    X(CONF_APPENDED, "raft: a leader appends a configuration")                                     \
    X(CONF_ROLLED_BACK, "raft: a configuration is rolled back")                                    \
    X(STALE_REJECTION, "raft: a rejection arrives too late to count")                              \
    X(READ_OVERTAKEN, "raft: leadership ends before a read is confirmed")                          \
    X(READ_BEFORE_COMMIT, "raft: a read waits for the first commit of the term")                   \
    X(ENTRIES_COMPACTED, "raft: entries that a follower needs next are compacted")                 \
    X(PROPOSED, "raft: a leader appends entries of clients")                                       \
    X(LEADER_REMOVED, "raft: a leader commits its own removal")                                    \
    X(LOG_RECOVERY, "log: recovery reads an existing log")                                         \
    X(LOG_TORN_TAIL, "log: recovery finds a torn last batch")                                      \
    X(LOG_HARD_UNEQUAL, "log: recovery finds unequal copies of the hard state")                    \
    X(LOG_BATCH, "log: a batch of several sectors is written")                                     \
    X(LOG_HARD_SAVED, "log: term or vote are saved")                                               \
    X(LOG_SEGMENT_REUSED, "log: a spare segment is used again")                                    \
    X(LOG_SEGMENT_DROPPED, "log: a segment is removed")                                            \
    X(LOG_FULL, "log: a write waits because the disk is full")                                     \
    X(SNAPSHOT_SEALED, "snapshot: an update is sealed")                                            \
    X(SNAPSHOT_REDONE, "snapshot: recovery completes an interrupted update")                       \
    X(SNAPSHOT_VERIFIED, "snapshot: recovery verifies a main file that may have changed")          \
    X(SNAPSHOT_PATCHED, "snapshot: received pages are sealed as an update")                        \
    X(SNAPSHOT_FILLED, "snapshot: local pages complete the received files")                        \
    X(SNAPSHOT_CONTINUED, "snapshot: a transfer finds the pages of an interrupted one")            \
    X(INSTALL_BEGUN, "node: a received snapshot replaces the stored one")                          \
    X(INSTALL_TOO_LATE, "node: a received snapshot is older than the database")                    \
    X(INSTALL_INTERRUPTED, "node: the start finds a snapshot that the log does not continue")      \
    X(OFFER_DURING_INSTALL, "node: a snapshot is offered during an install")                       \
    X(CHUNK_STORED, "node: a part of a received snapshot is stored")                               \
    X(TRANSFER_RESUMED, "node: a snapshot transfer resumes on a new connection")                   \
    X(INDEX_OVERTAKEN, "node: the leader changes during a request for a read index")               \
    X(FORWARD_REPEATED, "node: a forwarded request is repeated after a lost connection")           \
    X(FORWARD_TO_OLD_LEADER, "node: a forwarded request reaches a former leader")                  \
    X(FORWARD_REPLY_LATE, "node: a reply to a forwarded request arrives after its end")            \
    X(WRITE_LOSES_LEADER, "node: leadership ends with uncommitted writes")                         \
    X(CHECKPOINT_BEGUN, "db: a checkpoint begins to write to the stored snapshot")                 \
    X(CHECKPOINT_ENDED, "db: such a checkpoint ends")                                              \
    X(LOAD_APPENDED, "snapshot: pages of a load bypass the journal")                               \
    X(LOAD_ADOPTED, "snapshot: the received file of a load becomes its page file")                 \
    X(VACUUM_CONTINUES, "node: a VACUUM holds the writer to send its result as a file")            \
    X(VACUUM_INSTALLED, "db: the result of a VACUUM replaces the main file")                       \
    X(PAGE_FETCHED, "repair: a damaged page is fetched from another member")                       \
    X(WAL_DELAYS_WRITES, "node: writes wait for a snapshot, because the WAL exceeds its limit")    \
    X(PAGE_RETAINED, "db: the older version of a page is kept for a reader")                       \
    X(SNAPSHOT_POSTPONED, "node: a snapshot that is due waits, because writes continue")           \
    X(PAGE_SPILLED, "db: a version of a page goes to the spill file")                              \
    X(MIRROR_OPENED, "db: the changed pages are written for another process")                      \
    X(SNAPSHOT_OVERTAKEN, "db: a write replaces a page that a snapshot needs")                     \
    X(CACHE_EVICTS, "cache: a page takes the place of another one")                                \
    X(CACHE_SHRINKS, "cache: it gives memory to requests")                                         \
    X(SERIES_DROPPED, "db: an incomplete series of entries is dropped")                            \
    X(UNPUBLISHED_DROPPED, "db: a former leader drops writes that it has not published")           \
    X(KEY_REPLAYED, "db: a repeated write gets its stored outcome")                                \
    X(BACKUP_RENAMED, "backup: a file gets its name in the backup directory")                      \
    X(SEGMENT_MERGED, "backup: a segment is removed, because a merged one has its entries")        \
    X(LAST_UPLOAD, "backup: a node that stops has uploaded its last changes")                      \
    X(CATALOG_STORED, "node: the catalog is written")                                              \
    X(CATALOG_FETCHED, "node: the catalog of another member is received")                          \
    X(STEP_FORWARDED, "transaction: the leader executes a step for another node")                  \
    X(SNAPSHOT_SKIPPED, "transaction: it reads on the writer, because there was a conflict")       \
    X(STEP_LOST, "transaction: the reply to a step is lost, and it may be sent again")             \
    X(STEP_BLOCKED, "transaction: a step waits for a claim")                                       \
    X(HANDOVER_USED, "transaction: a new leader has the reservations of its predecessor")          \
    X(COMMIT_FORBIDDEN, "transaction: a question for its outcome forbids a later commit")          \
    X(IMPORT_BATCH_REPEATED, "import: a batch is repeated with the next leader")                   \
    X(IMPORT_BATCH_FOUND, "import: a question for its outcome finds that a batch has committed")

enum probe_id {
#define PROBE_ENUM_(name, text) PROBE_##name,
    PROBE_TABLE(PROBE_ENUM_)
#undef PROBE_ENUM_
        PROBE_COUNT
};

/* Does nothing; rqsim links a function of its own. Any thread. */
void probe_hit(enum probe_id p);

/* Likewise, for the oracle that needs to know which database is repaired. LOOP. */
enum probe_repair { PROBE_REPAIR_POSTPONED, PROBE_REPAIR_BEGUN, PROBE_REPAIR_ENDED };
void probe_repair(enum probe_repair event, uint64_t database_id);

/* The condition must have no side effects. */
#define PROBE(name, condition) ((condition) ? probe_hit(PROBE_##name) : (void)0)

#endif
