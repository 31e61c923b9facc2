/* replay.h — the record from which a leader resumes a transaction
 * (internals/transactions.md, "Suspend and replay"). The node that executes a step returns a receipt.
 * The client's node keeps the payload and the receipt of each step. Pure: any thread.
 *
 *   record    the session before the first step; for each step: u32 bytes, payload, u32 bytes,
 *             receipt
 *   receipt   u8 flags, u32 serial, i64 wall ns, a digest for each text that was executed, rowids,
 *             u32 number of the rowids
 *   rowid     u32 table, i64 rowid
 *   handover  u64 term, u64 database, u64 transaction, u64 origin, u8 number of rowids, rowids,
 *             u8 number of claims, u64 claims
 *
 * The functions that append store errors in the field `failed` of their buffer. */
#ifndef RQ_WIRE_REPLAY_H
#define RQ_WIRE_REPLAY_H

#include <rq/wire.h>

enum { WIRE_DIGEST_BYTES = 16, WIRE_ROWID_BYTES = 12 };

struct wire_rowid {
    uint32_t table; /* a hash of its name, because root pages move */
    int64_t rowid;
};
void wire_rowid_put(struct buf *rowids, struct wire_rowid r);
struct wire_rowid wire_rowid_at(struct slice rowids, size_t i); /* i: below their number */

/* How a step was executed, and what its client has seen. */
struct wire_receipt {
    bool on_snapshot; /* by a read connection, not by the writer */
    bool concurrent;  /* by the mode of the transaction, or by the setting of its database */
    bool qualify_columns, describe;
    bool has_outcomes; /* the client gets result codes and counters with every statement */
    uint32_t serial;   /* selects the random numbers; 0: the step is a refused COMMIT */
    int64_t wall_ns;   /* the clock of its SQL functions */
    struct slice digests, rowids; /* borrowed */
};
/* Begins a receipt on an empty buffer, without the slices of r. The caller appends the digests. */
void wire_receipt_begin(struct buf *receipt, const struct wire_receipt *r);
void wire_receipt_end(struct buf *receipt, struct slice rowids);
int wire_receipt_get(struct slice bytes, struct wire_receipt *out) MUST_USE; /* 0, ERR_PROTOCOL */

/* Returns an upper limit for what a step adds to a record, apart from its rowids. */
size_t wire_record_step_bytes(size_t payload_bytes, uint32_t statement_count);
/* Appends a step. before: the session before it, which is only stored for the first step. */
void wire_record_append(struct buf *record, const struct wire_session *before, struct slice payload,
                        struct slice receipt);
/* Removes the session from the start of *record. Returns 0 or ERR_PROTOCOL. */
int wire_record_open(struct slice *record, struct wire_session *first) MUST_USE;
/* Removes the next step from *record, which is not empty. *payload: a valid REQUEST without a key or
 * a condition; borrowed. Returns 0 or ERR_PROTOCOL. */
int wire_record_next(struct slice *record, struct slice *payload, struct wire_receipt *r) MUST_USE;

/* ---- what a leader keeps for a concurrent transaction ---------------------------------------- */

/* For each table, the highest rowid that open transactions have generated. */
enum { WIRE_RESERVATIONS_MAX = 64 };
struct wire_reservations {
    uint32_t count;
    struct wire_rowid highest[WIRE_RESERVATIONS_MAX];
};
/* Returns INT64_MIN if no rowid of this table is reserved. */
int64_t wire_reservations_highest(const struct wire_reservations *all, uint32_t table);
/* Returns false, and changes nothing, if there is no room for another table. */
bool wire_reservations_add(struct wire_reservations *all, struct wire_rowid r);

/* A claim is the hash of something that a transaction has used, with a kind in its two lowest bits.
 * Claims only decide who waits, so a collision does no harm. */
enum wire_claim_kind {
    WIRE_CLAIM_CHANGED = 1, /* a row that it has updated or deleted */
    WIRE_CLAIM_RETURNED,    /* the same with RETURNING: its client has seen the row */
    WIRE_CLAIM_QUERY,       /* a row that a statement has found, in a table or an index */
};
static inline uint64_t wire_claim_of(uint64_t hash, enum wire_claim_kind kind)
{
    return (hash & ~UINT64_C(3)) | kind;
}
static inline enum wire_claim_kind wire_claim_kind(uint64_t claim)
{
    return (enum wire_claim_kind)(claim & 3);
}
/* tree: the bit of its table or index in a set of 64. It is stored above the kind. */
static inline uint64_t wire_claim_of_query(uint64_t hash, unsigned tree)
{
    return wire_claim_of(hash << 8 | tree << 2, WIRE_CLAIM_QUERY);
}
/* For the kind QUERY: returns the set with only its table or index. */
static inline uint64_t wire_claim_trees(uint64_t claim)
{
    return UINT64_C(1) << (claim >> 2 & 63);
}
enum { WIRE_CLAIMS_MAX = 96 };
struct wire_claims {
    uint32_t count;
    uint64_t at[WIRE_CLAIMS_MAX]; /* ascending */
};
bool wire_claims_contain(const struct wire_claims *all, uint64_t claim);
void wire_claims_add(struct wire_claims *all, uint64_t claim); /* no effect if there is no room */

/* The body of WIRE_HANDOVER. It replaces an earlier one for the same transaction. */
struct wire_handover {
    uint64_t term; /* in which it is valid */
    uint64_t database_id;
    uint64_t transaction; /* 0: forget all transactions */
    raft_id origin;       /* the client's node */
    struct wire_reservations reserved;
    struct wire_claims claims;
};
int wire_handover_put(struct buf *out, const struct wire_handover *h); /* returns out->failed */
int wire_handover_get(struct slice body, struct wire_handover *h) MUST_USE; /* 0, ERR_PROTOCOL */

/* The body of WIRE_WRITER_LOST. */
struct wire_writer_lost {
    uint64_t database_id;
    uint64_t number; /* of a transaction, or the id of a load; not 0 */
    bool is_ended;   /* by an operator, so it must not get the writer again */
};
int wire_writer_lost_put(struct buf *out,
                         const struct wire_writer_lost *l); /* returns out->failed */
/* Returns 0 or ERR_PROTOCOL. */
int wire_writer_lost_get(struct slice body, struct wire_writer_lost *l) MUST_USE;

#endif
