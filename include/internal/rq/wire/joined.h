/* joined.h — a command that joins several queued requests (reference/http-api.md, "Queued writes").
 * Each of them is executed as if it had come alone, but they share one idempotency key and one trip to
 * the leader. It needs CLUSTER_VERSION_1_4. Pure: any thread.
 *
 * It is an EXECUTE with the flags QUEUED and JOINED. In place of a condition (rq/wire.h) it has:
 *
 *   u32 n, n × (u32 statements, u8 transaction: 0 or 1)
 *
 * Each request has at least one statement, and together they have all statements of the command. Its
 * results are one entry for each statement, without rows and counts. */
#ifndef RQ_WIRE_JOINED_H
#define RQ_WIRE_JOINED_H

#include <rq/wire.h>

/* Call order: wire_cmd_begin; wire_joined_begin; wire_joined_add for each of `count` requests;
 * wire_cmd_join for each of them; wire_cmd_finish. */
void wire_joined_begin(struct buf *b, uint32_t count);
void wire_joined_add(struct buf *b, uint32_t statement_count, bool is_transaction);

struct wire_joined { /* private */
    struct slice table, statements;
    struct wire_cmd request;
};
/* c: opened with the flag JOINED, and still at its first statement. Its payload is borrowed. */
void wire_joined_open(const struct wire_cmd *c, struct wire_joined *j);
/* Returns the next request as a command without a key, valid until the next call; NULL after the last. */
const struct wire_cmd *wire_joined_next(struct wire_joined *j);

#endif
