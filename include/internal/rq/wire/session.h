/* session.h — the counters of a struct wire_session that its client has not set yet.
 *
 * A request without a session of its own cannot know what its client has written before. The SQL
 * functions that would return such a value fail instead. Pure: any thread. */
#ifndef RQ_WIRE_SESSION_H
#define RQ_WIRE_SESSION_H

#include <rq/wire.h>

static constexpr int64_t WIRE_NO_ROWID = INT64_MIN;
static constexpr int64_t WIRE_NO_COUNT = -1;

/* Returns the state with which a request begins if its client has no connection of its own. */
static inline struct wire_session wire_session_of_request(void)
{
    return (struct wire_session){.last_insert_rowid = WIRE_NO_ROWID,
                                 .changes = WIRE_NO_COUNT,
                                 .total_changes = WIRE_NO_COUNT};
}

#endif
