/* sim_order — checks if one order of all operations exists that satisfies the guarantee of every
 * read level.
 *
 * Every write of the workload adds one row to the ledger in the same transaction. So the rows are
 * the order in which the writes took effect, and the number of rows that a read returns is its
 * position in this order. With known positions no search is necessary: one pass checks strict
 * serializability over all keys, and also the weaker guarantees. (sim_history.h needs no positions,
 * and finds errors in the ledger itself.) Pure. The simulator and the test corpus of good and bad
 * orders use the same checker. */
#ifndef SIM_ORDER_H
#define SIM_ORDER_H

#include "sim_history.h"
#include "sim_oracle.h"

/* Kinds of operations of a client. */
#define SIM_CLIENT_OP_TABLE(X)                                                                     \
    X(WRITE, "write")     /* key := value */                                                       \
    X(SWAP, "swap")       /* key := value where key = expected, by UPDATE */                       \
    X(MIXED, "mixed")     /* WRITE and a SELECT of the written value in one request */             \
    X(ABORTED, "aborted") /* WRITE, then a statement that fails: everything is rolled back */      \
    X(KEYED, "keyed")     /* WRITE with an idempotency key, repeated until its result is known */  \
    X(CONDITION, "condition")     /* SWAP by if=, is= */                                           \
    X(UNCHANGED, "unchanged")     /* WRITE by if_index= */                                         \
    X(BULK, "bulk")               /* WRITE that also replaces many pages */                        \
    X(TEMPORARY, "temporary")     /* WRITE through a temporary table */                            \
    X(TRANSACTION, "transaction") /* over several requests: reads read_key, then WRITE */          \
    X(QUEUED, "queued")           /* a row of the ledger through a write queue */                  \
    X(AWAITED, "awaited")         /* as QUEUED, with wait */                                       \
    X(LOAD,                                                                                        \
      "load") /* replaces the database: the first `key` keys := value + key, an empty ledger */    \
    X(READ, "read")           /* reads one key, at any level */                                    \
    X(FRESH, "fresh")         /* level none, with freshness */                                     \
    X(CAUGHT_UP, "caught_up") /* level none, after an index is applied */                          \
    X(SNAPSHOT, "snapshot")   /* READ in a transaction that changes nothing */                     \
    X(LARGE, "large")         /* reads many rows, at any level */
enum sim_client_op_kind {
#define SIM_CLIENT_OP_ENUM_(name, text) SIM_CLIENT_OP_##name,
    SIM_CLIENT_OP_TABLE(SIM_CLIENT_OP_ENUM_)
#undef SIM_CLIENT_OP_ENUM_
        SIM_CLIENT_OP_COUNT
};
const char *sim_client_op_name(enum sim_client_op_kind k);
static inline bool sim_client_op_writes(enum sim_client_op_kind k)
{
    return k <= SIM_CLIENT_OP_LOAD;
}
static inline bool sim_client_op_swaps(enum sim_client_op_kind k)
{
    return k == SIM_CLIENT_OP_SWAP || k == SIM_CLIENT_OP_CONDITION;
}
static inline bool sim_client_op_queues(enum sim_client_op_kind k)
{
    return k == SIM_CLIENT_OP_QUEUED || k == SIM_CLIENT_OP_AWAITED;
}

struct sim_client_op {
    enum sim_client_op_kind kind;
    enum sim_level level; /* reads */
    enum sim_op_end end;
    uint64_t number; /* writes: number in the ledger, from 1; reads: number in the response rows */
    uint64_t invoke_ns, return_ns;
    uint32_t server;      /* the node that responded, or got the last attempt */
    uint64_t incarnation; /* incarnation of that node */
    uint32_t key, attempts;
    int64_t value, expected; /* OK reads: the returned value */
    uint32_t read_key;       /* TRANSACTION: it has read `expected` there */
    bool forwarded;          /* another node has executed it */
    bool is_blind;           /* a write that does not ask for its position */
    bool was_executed;       /* a write without a result: an error has had the outcome `executed` */
    bool swapped;            /* SWAP, CONDITION, UNCHANGED that are OK: it took effect */
    /* From the response; 0: not reported. */
    uint64_t position, raft_index, sequence;
    uint64_t last_write; /* reads: number of the write in the last row of the ledger */
    /* For the checks. */
    uint64_t committed_ns; /* writes: when Raft committed raft_index; 0: unknown */
    /* Weak reads: the lowest index that a leader of that period had applied at the request. */
    uint64_t leader_index;
    uint64_t wait_index; /* CAUGHT_UP */
    bool is_doomed;      /* QUEUED, AWAITED: a transaction whose last statement fails */
    bool survived;       /* QUEUED: the incarnation that accepted it ran until the end */
    uint32_t
        mount; /* through which it was made, from 1; 0: none. An application has 100 * incarnation + node */
    uint64_t fresh_ns; /* reads of a mount: it must show what any client has seen before then */
};

enum { SIM_ORDER_KEYS_MAX = 8 };

struct sim_order {
    const struct sim_client_op *client_ops;
    size_t count;
    const uint64_t *ledger; /* numbers of the writes, in the order of rows; 0: unknown writer */
    size_t rows;
    bool forgets;          /* rows that no response reported may be missing */
    uint64_t *evaluations; /* by oracle, incremented; may be NULL */
};

/* Returns true if everything is correct, else false with the violated oracle and the reason. */
bool sim_order_check(const struct sim_order *o, enum sim_oracle *oracle, struct err_text *why);

#endif
