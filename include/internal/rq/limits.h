/* limits.h — the main limits: meaning, the flag that changes each one, and the response to a client
 * beyond it. Sizes are in bytes unless the name contains another unit. Other limits are defaults of
 * flags (rq/daemon/flags.h), or constants of the file that enforces them. */
#ifndef RQ_LIMITS_H
#define RQ_LIMITS_H

#include <stddef.h>
#include <stdint.h>

enum {
    /* HTTP. No flags change these. Request line and headers together; beyond: 414 or 431, and the
     * connection is closed. */
    LIMIT_HTTP_HEADER_BYTES = 1024 * 1024,
    /* A decoded body; beyond: 413, and the connection is closed. A larger one would not fit into a
     * frame to the leader. */
    LIMIT_HTTP_BODY_BYTES = 64 * 1024 * 1024,
    /* Received data of all connections whose response is not sent yet. Beyond: 503 + Retry-After,
     * and the connection is closed, if it uses more than the second value. Small requests are still
     * accepted. */
    LIMIT_HTTP_INPUT_BYTES = 512 * 1024 * 1024,
    LIMIT_HTTP_INPUT_SMALL_BYTES = 128 * 1024,
    /* Open connections; fewer if RLIMIT_NOFILE is low. For a further one, the connection that was
     * idle longest is closed, if it had no request for the second value. Otherwise the new one is in
     * the reserve for operators and probes, where a request for a database gets 503. */
    LIMIT_HTTP_CONNECTIONS = 4096,
    LIMIT_HTTP_SPARED_MS = 1000,
    /* The size of that reserve. For a further connection, one in it is closed without a response. */
    LIMIT_HTTP_REFUSALS = 64,
    /* The process needs so many bytes of memory for each connection that it allows. */
    LIMIT_HTTP_MEMORY_PER_CONNECTION = 256 * 1024,
    /* Temporary files of SQLite are in memory up to this size, then in the data directory. Beyond
     * that number of files, a further one fails its statement. */
    LIMIT_TEMP_MEMORY_BYTES = 1024 * 1024,
    LIMIT_TEMP_FILES = 48,
    /* File descriptors that are not available for clients and other nodes: log, database,
     * snapshots, transfers, temporary files. */
    LIMIT_FILES_RESERVED = 96,
    /* Unsent output of a connection. Beyond it, no further requests are read until all output was
     * sent. */
    LIMIT_HTTP_OUTPUT_BYTES = 1024 * 1024,
    /* Input of a connection that waits for the end of the current request; then reading stops. */
    LIMIT_HTTP_WAITING_BYTES = 256 * 1024,
    /* JSON in memory for one response. Reads: one row and the unsent part before it. Requests
     * through the log: the complete result. Beyond: 500 "result is larger than the limit", or the
     * connection is closed. */
    LIMIT_RESULT_BYTES = 256 * 1024 * 1024,
    /* A read pauses after it has encoded this much, until the client has received it. */
    LIMIT_PART_BYTES = 256 * 1024,
    /* A paused read keeps a connection and its retained pages. The client must receive each
     * part within the first time, all parts within the second. Beyond: the connection is closed. */
    LIMIT_PARTS_STALL_MS = 60 * 1000,
    LIMIT_PARTS_TOTAL_MS = 15 * 60 * 1000,
    /* A read that computes for longer counts as long. Long reads run in parallel up to the number
     * of processors, at least 4 and at most 8. A further one is restarted when another has ended,
     * at the latest after its `timeout`. The maximum time of a read: -db-read-timeout, or its
     * `db_timeout`; beyond: "query timeout". */
    LIMIT_READ_SHORT_MS = 100,
    /* Pages that short reads fetch from the disk in parallel. Beyond: they wait. */
    LIMIT_PREFETCH_JOBS = 32,
    /* Other reads that wait for the disk without counting as running. Beyond: further reads wait. */
    LIMIT_READS_AT_DISK = 32,
    /* Further running reads, each of a database that has no other one of its kind (read_long.c). */
    LIMIT_FIRST_READS = 16,
    /* Damaged pages that a node fetches singly in one minute. Beyond: it repairs its whole database. */
    LIMIT_PAGE_REPAIRS = 256,
    /* A reader in another process cannot be ended. After this time, requests that wait for the
     * snapshot get an error. */
    LIMIT_SNAPSHOT_STALL_MS = 3 * 1000,
    /* Parallel backups for clients, with `vacuum` one of each database; beyond: 503 + Retry-After. Each keeps
     * an SQLite snapshot open, like a paused read, but the limit for all parts is the second
     * value, and grows with the bytes sent, so that a database of any size has enough time. */
    LIMIT_BACKUPS = 4,
    LIMIT_BACKUP_TOTAL_MS = 60 * 60 * 1000,
    LIMIT_BACKUP_NS_PER_BYTE = 1000,
    LIMIT_LOADS = 16, /* concurrent ones on a node, besides that of `default` */
    /* Older versions of pages that all reads and backups together need, or the size of the database
     * if that is more. An eighth of this value is in memory, the rest in a temporary file. Beyond: the
     * oldest read or backup ends with an error. */
    LIMIT_RETAINED_BYTES = 256 * 1024 * 1024,
    /* The WAL, if the memory is unknown (mem_plan.disk_wal); twice -raft-snap-wal-size can be more. At half
     * of it a snapshot starts at once. Beyond: writes get half the speed of the snapshots, so the WAL
     * does not double. */
    LIMIT_WAL_BYTES = 512 * 1024 * 1024,
    /* A snapshot is postponed until so many bytes were written to the WALs, which a restart must write
     * again, or for so long. Each time, the node draws values between half of these and all. */
    LIMIT_REPLAY_BYTES = 1536 * 1024 * 1024,
    LIMIT_SNAPSHOT_AGE_MS = 5 * 60 * 1000,
    /* What a snapshot, or its transfer, writes between two syncs; on a slow disk an eighth of it.
     * Beyond: the work pauses, so that the log can use the disk. */
    LIMIT_IO_CHUNK_BYTES = 1024 * 1024,
    /* Maximum time to receive a header; maximum pause in a body; maximum time without a request, or
     * without progress of a response. Beyond: the connection is closed. */
    LIMIT_HTTP_HEADER_MS = 10 * 1000,
    LIMIT_HTTP_BODY_IDLE_MS = 30 * 1000,
    LIMIT_HTTP_IDLE_MS = 120 * 1000,
    /* From the connection to the end of the handshake; beyond: closed. */
    LIMIT_TLS_HANDSHAKE_MS = 10 * 1000,

    /* Passwords that wait for bcrypt; one is checked at a time. Beyond: 503 + Retry-After for one
     * of the source with the most pending ones. */
    LIMIT_AUTH_QUEUE_CHECKS = 64,
    /* Maximum delay of the reply to a wrong password while many clients send wrong ones. */
    LIMIT_AUTH_QUEUE_DELAY_MS = 10 * 1000,

    /* Requests. Beyond: 400 "too many statements", "too many parameters", "invalid JSON body". */
    LIMIT_STATEMENTS = 100 * 1000,
    LIMIT_PARAMS_PER_STATEMENT = 32766, /* upstream default of SQLITE_MAX_VARIABLE_NUMBER */
    /* A statement that needs more stack fails. The rest of a thread's stack is for recursion that
     * allocates no memory, and therefore is not checked. */
    LIMIT_SQL_STACK_BYTES = 4 * 1024 * 1024,
    LIMIT_THREAD_STACK_BYTES = 64 * 1024 * 1024,
    LIMIT_STATEMENT_CACHE_BYTES = 8 * 1024 * 1024, /* prepared statements of one connection */
    LIMIT_JSON_DEPTH = 100,
    /* A larger request is decoded in a job, not on the LOOP (internals/runtime.md, "Large requests").
     * So many of these jobs run at a time; further ones wait. */
    LIMIT_LOOP_DECODE_BYTES = 32 * 1024,
    LIMIT_DECODE_JOBS = 2,

    /* Idempotency keys. A longer key: 400. Beyond the count or size, the oldest ones are removed,
     * and a retry writes again. For a larger result only the log index is stored, and a retry gets
     * nothing else. */
    LIMIT_KEY_BYTES = 255,
    LIMIT_KEYS_COUNT = 256 * 1024,
    LIMIT_KEYS_BYTES = 64 * 1024 * 1024,
    LIMIT_KEY_OUTCOME_BYTES = 64 * 1024,

    /* Clients of libSQL (docs/use/libsql.md). Open streams; for a further one, the one that was
     * idle longest is closed. One without a transaction is closed when it is idle for the second
     * value: "STREAM_EXPIRED".
     * SQL texts stored in a stream; beyond: "SQL_STORE_TOO_MANY". */
    LIMIT_STREAMS = 4096,
    LIMIT_STREAM_IDLE_MS = 10 * 1000,
    LIMIT_STREAM_TEXTS = 150,
    LIMIT_STREAM_TEXT_BYTES = 8 * 1024 * 1024,
    LIMIT_STREAMS_TEXT_BYTES = 128 * 1024 * 1024, /* of all streams */
    /* Nested savepoints of a transaction that a SAVEPOINT has begun; beyond: "SQLITE_FULL". */
    LIMIT_STREAM_SAVEPOINTS = 1024,
    /* Transactions over several requests (docs/use/transactions.md): open ones (-tx-max-open);
     * beyond: 503. */
    LIMIT_TRANSACTIONS = 1024,
    /* Time without a request (-tx-idle-timeout), and in total (-tx-timeout). Beyond: the
     * transaction is rolled back. The leader applies the second limit to a holder of the writer that
     * sends no request. */
    LIMIT_TRANSACTION_IDLE_MS = 60 * 1000,
    LIMIT_TRANSACTION_MS = 5 * 60 * 1000,
    /* While other writes wait, a transaction loses the writer after this time without a request
     * (-tx-lock-idle), or after the second one in total (-tx-lock-timeout). */
    LIMIT_HOLDER_IDLE_MS = 10 * 1000,
    LIMIT_HOLDER_MS = 30 * 1000,
    /* It replaces the first of these if the leader has no contact with the transaction's node. */
    LIMIT_HOLDER_SILENCE_MS = 2 * 1000,
    /* After a conflict, the transactions of a database take turns for so long. */
    LIMIT_TURNS_MS = 5 * 1000,
    /* Maximum time that a write waits behind transactions (-tx-busy-timeout); then SQLITE_BUSY. */
    LIMIT_WRITER_WAIT_MS = 60 * 1000,
    /* The record of a transaction, from which it is replayed. Beyond: one that has the writer keeps
     * it. A deferred one can still read, but its first write rolls it back. */
    LIMIT_RECORD_BYTES = 16 * 1024 * 1024,
    LIMIT_ALL_RECORD_BYTES = 256 * 1024 * 1024, /* of all open ones */
    /* One response to a libSQL client, which is created in memory. Beyond: 500
     * "RESPONSE_TOO_LARGE". */
    LIMIT_HRANA_ANSWER_BYTES = 64 * 1024 * 1024,
    LIMIT_FORMER_PAGES = 8192, /* replaced pages that a node keeps for readers of librqlite */
    /* Responses of the largest size that a node builds at once, or that wait on one WebSocket. */
    LIMIT_HRANA_LARGE_ANSWERS = 4,
    LIMIT_STORED_USE_BYTES = 16 * 1024 * 1024, /* stored SQL in one request, counted for each use */
    LIMIT_SOCKET_HELLO_BYTES = 16 * 1024,      /* the first message, which has the credentials */
    /* Of one WebSocket: its streams, and the memory of its pending requests, beyond which it is not
       read. */
    LIMIT_SOCKET_STREAMS = 256,
    LIMIT_SOCKET_PENDING_BYTES = 8 * 1024 * 1024,

    /* Log. Payload of one entry or request; a larger request gets 413. Beyond the limits for
     * pending requests: 503 + Retry-After. */
    LIMIT_ENTRY_BYTES = 64 * 1024 * 1024,
    /* A transaction whose changed pages need more is a series of entries of about this size. */
    LIMIT_DELTA_BYTES = 512 * 1024,
    /* The writer waits while entries of this size are proposed and not yet applied. */
    LIMIT_UNPUBLISHED_BYTES = 8 * 1024 * 1024,
    /* Log entries that are kept although a snapshot contains them, also limited by -raft-snap: for
     * followers that are a little behind. Followers that need older ones receive the snapshot. */
    LIMIT_LOG_TRAILING_BYTES = 64 * 1024 * 1024,
    /* Changed pages, and growth of the log, for which a snapshot is postponed so that a member can
     * catch up (snapshot_policy.c). */
    LIMIT_SNAPSHOT_POSTPONED_BYTES = 64 * 1024 * 1024,
    LIMIT_NODE_PENDING_COUNT = 16 * 1024,         /* client requests without a reply */
    LIMIT_NODE_PENDING_BYTES = 256 * 1024 * 1024, /* payloads of these requests */
    /* Read connections (-db-max-ro-conns sets the number, up to this). Each idle one can keep a
     * large result for a client; for a further large result: 503 + Retry-After before its first
     * byte. */
    LIMIT_NODE_READERS = 1024,
    /* Maximum time that a write waits while the leader executes a long one (-db-write-timeout);
     * then 503. */
    LIMIT_WRITE_QUEUED_MS = 60 * 60 * 1000,
    /* Recent log entries in memory on a leader whose followers lack them; otherwise 1/32 of it.
     * Older ones are read from disk. */
    LIMIT_ENTRY_CACHE_BYTES = 64 * 1024 * 1024,
    /* A read with a larger request or result gets a job of its own
     * (internals/runtime.md, "Short reads"). */
    LIMIT_SHORT_REQUEST_BYTES = 2048,
    LIMIT_SHORT_RESULT_BYTES = 16 * 1024,

    /* Queued writes. -write-queue-capacity limits their number. Beyond it, or beyond this size, a
     * request waits for at most its `timeout`. Then, or if too many wait: 503 + Retry-After. */
    LIMIT_QUEUE_BYTES = 128 * 1024 * 1024,
    /* A batch is also complete at this size; a single request may be larger. */
    LIMIT_QUEUE_BATCH_BYTES = 8 * 1024 * 1024,
    LIMIT_QUEUE_BLOCKED_COUNT = 1024,

    /* Loading a database file: size of a chunk in the log; number of chunks that are proposed in
     * parallel. If no chunk follows for this number of other entries, the received ones are
     * deleted. */
    LIMIT_LOAD_CHUNK_BYTES = 256 * 1024,
    LIMIT_LOAD_WINDOW = 4,
    LIMIT_LOAD_IDLE_ENTRIES = 64 * 1024,
    /* Loading SQL text. Up to the first size it is one write; a larger text is executed on a
     * copy of the database, which is then loaded as a file. The second size limits one statement;
     * it is SQLite's limit, and above that of the largest row in hexadecimal digits. */
    LIMIT_LOAD_TEXT_BYTES = LIMIT_ENTRY_BYTES - 64 * 1024,
    LIMIT_DUMP_STATEMENT_BYTES = 1000 * 1000 * 1000,
    /* Chunks without a snapshot; beyond, a snapshot starts. */
    LIMIT_LOAD_BYTES_SINCE_SNAPSHOT = 16 * 1024 * 1024,
    /* Beyond, further chunks wait for the snapshot, at most for the next value. */
    LIMIT_LOAD_AHEAD_BYTES = 48 * 1024 * 1024,
    LIMIT_LOAD_AHEAD_MS = 10 * 1000,
    /* From this size on, the result of a VACUUM is replicated as a file, like a load. */
    LIMIT_VACUUM_FILE_BYTES = 64 * 1024 * 1024,
    /* Free disk space that loads must leave; below it writes are refused. For a small disk: a
     * sixteenth of its size. */
    LIMIT_DISK_RESERVE_BYTES = 128 * 1024 * 1024,

    LIMIT_PEM_BYTES = 1024 * 1024, /* of a file with certificates, a key or a token */

    /* Databases other than `default`; beyond: 413. All members must have the same value. */
    LIMIT_DATABASES = 100 * 1000,
    LIMIT_TRASH_S = 24 * 60 * 60, /* for which a database stays in the trash; then it is dropped */
    /* Databases that a node keeps open. To open a further one, it closes the one that was idle
     * longest. A database is also closed after LIMIT_DATABASE_IDLE_MS without use. */
    LIMIT_OPEN_DATABASES = 1024,
    LIMIT_DATABASE_IDLE_MS = 30 * 1000,
    /* Size of the log entries of these databases, after which all of them take a snapshot, so that
     * the log is compacted. */
    LIMIT_DATABASES_LOG_BYTES = 256 * 1024 * 1024,

    /* Connections between nodes. */
    LIMIT_PEER_FRAME_BYTES = LIMIT_ENTRY_BYTES + 64 * 1024,
    LIMIT_PEER_OUTPUT_BYTES =
        8 * 1024 * 1024, /* unsent bytes per peer; beyond, Raft messages are dropped */
    LIMIT_PEER_CONNECTIONS = 256,
    /* Members, including learners and read replicas; also RAFT_NODES_MAX. */
    LIMIT_CLUSTER_NODES = 16,
};

/* The limits that have no flag, but that the simulator makes small: X(field, default). */
#define LIMITS_TABLE(X)                                                                            \
    X(http_header_bytes, LIMIT_HTTP_HEADER_BYTES)                                                  \
    X(http_body_bytes, LIMIT_HTTP_BODY_BYTES)                                                      \
    X(http_input_bytes, LIMIT_HTTP_INPUT_BYTES)                                                    \
    X(http_input_small_bytes, LIMIT_HTTP_INPUT_SMALL_BYTES)                                        \
    X(http_waiting_bytes, LIMIT_HTTP_WAITING_BYTES)                                                \
    X(http_output_bytes, LIMIT_HTTP_OUTPUT_BYTES)                                                  \
    X(http_refusals, LIMIT_HTTP_REFUSALS)                                                          \
    X(loop_decode_bytes, LIMIT_LOOP_DECODE_BYTES)                                                  \
    X(streams, LIMIT_STREAMS)                                                                      \
    X(stream_idle_ms, LIMIT_STREAM_IDLE_MS)                                                        \
    X(stream_texts, LIMIT_STREAM_TEXTS)                                                            \
    X(record_bytes, LIMIT_RECORD_BYTES)                                                            \
    X(all_record_bytes, LIMIT_ALL_RECORD_BYTES)                                                    \
    X(hrana_answer_bytes, LIMIT_HRANA_ANSWER_BYTES)                                                \
    X(queue_bytes, LIMIT_QUEUE_BYTES)                                                              \
    X(queue_batch_bytes, LIMIT_QUEUE_BATCH_BYTES)                                                  \
    X(queue_blocked_count, LIMIT_QUEUE_BLOCKED_COUNT)                                              \
    X(pending_count, LIMIT_NODE_PENDING_COUNT)                                                     \
    X(pending_bytes, LIMIT_NODE_PENDING_BYTES)                                                     \
    X(result_bytes, LIMIT_RESULT_BYTES)                                                            \
    X(backups, LIMIT_BACKUPS)                                                                      \
    X(retained_bytes, LIMIT_RETAINED_BYTES)                                                        \
    X(wal_bytes, LIMIT_WAL_BYTES)                                                                  \
    X(replay_bytes, LIMIT_REPLAY_BYTES)                                                            \
    X(io_chunk_bytes, LIMIT_IO_CHUNK_BYTES)                                                        \
    X(peer_output_bytes, LIMIT_PEER_OUTPUT_BYTES)                                                  \
    X(log_trailing_bytes, LIMIT_LOG_TRAILING_BYTES)                                                \
    X(snapshot_postponed_bytes, LIMIT_SNAPSHOT_POSTPONED_BYTES)                                    \
    X(load_bytes_since_snapshot, LIMIT_LOAD_BYTES_SINCE_SNAPSHOT)                                  \
    X(load_ahead_bytes, LIMIT_LOAD_AHEAD_BYTES)                                                    \
    X(vacuum_file_bytes, LIMIT_VACUUM_FILE_BYTES)                                                  \
    X(open_databases, LIMIT_OPEN_DATABASES)                                                        \
    X(database_idle_ms, LIMIT_DATABASE_IDLE_MS)                                                    \
    X(databases_log_bytes, LIMIT_DATABASES_LOG_BYTES)                                              \
    X(former_pages, LIMIT_FORMER_PAGES)                                                            \
    X(keys_count, LIMIT_KEYS_COUNT)                                                                \
    X(temp_memory_bytes, LIMIT_TEMP_MEMORY_BYTES)

/* Each field but wal_bytes is at most its default. 0: the default. */
struct limits {
#define LIMITS_FIELD_(field, value) size_t field;
    LIMITS_TABLE(LIMITS_FIELD_)
#undef LIMITS_FIELD_
};

/* Returns l with the default in each field that is 0. */
static inline struct limits limits_complete(struct limits l)
{
#define LIMITS_DEFAULT_(field, value) l.field = l.field ? l.field : (size_t)(value);
    LIMITS_TABLE(LIMITS_DEFAULT_)
#undef LIMITS_DEFAULT_
    return l;
}

/* Receives the size of one queue or buffer, and its bound (node_usage, api_usage). what: static
 * text. */
typedef void limit_usage_fn(void *ctx, const char *what, uint64_t used, uint64_t max);

/* Returns the free space in bytes that a disk of this size must keep. */
static inline uint64_t limit_disk_reserve(uint64_t disk_bytes)
{
    return disk_bytes / 16 < LIMIT_DISK_RESERVE_BYTES ? disk_bytes / 16 : LIMIT_DISK_RESERVE_BYTES;
}

/* Maximum size of a loaded database file: that of any database, SQLite's most pages of 4 KiB. */
#define LIMIT_LOAD_BYTES (UINT64_C(0xfffffffe) * 4096)

#endif
