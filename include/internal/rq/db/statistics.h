/* statistics.h — gathers the statistics of the query planner without the writer
 * (internals/sql.md, "Statistics of the planner"). */
#ifndef RQ_DB_STATISTICS_H
#define RQ_DB_STATISTICS_H

#include <rq/db.h>

/* A table that has changed by fewer rows is no reason for new statistics. */
enum { DB_STATISTICS_ROWS_MIN = 1000 };

struct db_statistics_order {
    bool renews_all; /* otherwise only if a table has changed much, or an index has no statistics */
    /* db_counters.changed_rows at the last check, and now. A large table is counted less often. */
    uint64_t changed_rows_before, changed_rows;
    bool counts_all;             /* those two are not known */
    const atomic_bool *canceled; /* any thread may set it, which gives ERR_CANCELED */
};

/* Runs ANALYZE on a private view of the published state.
 *   payload  empty; receives the write that stores the results, unless there are none
 *   returns  0; ERR_CANCELED, ERR_ABORTED (the view was open for too long), ERR_SQL, ERR_NOMEM, ERR_TOO_BIG,
 *            ERR_IO, ERR_CORRUPT
 *   lane     READ */
int db_statistics_gather(struct db *d, const struct db_statistics_order *order, struct buf *payload,
                         struct err_text *why) MUST_USE;

#endif
