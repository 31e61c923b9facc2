/* db_maintenance.c — automatic VACUUM and ANALYZE, which the leader executes at intervals
 * (rq/db.h). The time of the last ones is part of the replicated state, so every later leader has
 * it. Called by db_request.c.
 *
 * ANALYZE reads a limited number of rows of each index, so a large table costs no more than a small
 * one. */
#include "db_int.h"

enum { ANALYSIS_ROWS = 1000 };

static int analysis_limit(struct db *d, int rows)
{
    char sql[64];

    (void)snprintf(sql, sizeof(sql), "PRAGMA analysis_limit=%d", rows);
    return db_exec_internal(&d->writer.authorizer, sql, NULL);
}

int db_analysis_limit_reset(struct db *d)
{
    const int rc = analysis_limit(d, 0);

    d->writer.authorizer.analysis_limit = rc != 0;
    return rc;
}

static bool is_vacuum(const struct wire_cmd *cmd)
{
    struct wire_cmd c = *cmd;
    struct slice sql;
    uint32_t params;

    return wire_cmd_next(&c, &sql, &params) == 0 && slice_equal_str(sql, DB_MAINTENANCE_VACUUM);
}

int db_maintenance_begin(struct db *d)
{
    return analysis_limit(d, ANALYSIS_ROWS);
}

int db_maintenance_end(struct db *d, const struct wire_cmd *cmd, bool failed, uint64_t began_ns)
{
    bool vacuum = is_vacuum(cmd);
    struct db_maintenance_time *last =
        vacuum ? &d->writer.state.maintenance.vacuum : &d->writer.state.maintenance.optimize;
    struct db_maintenance_counts *counts = vacuum ? &d->counters.vacuums : &d->counters.optimizes;

    last->wall_ns = d->writer.wall_ns;
    last->index = DB_THIS_ENTRY;
    counts->done += !failed;
    counts->failed += failed;
    counts->last_ns = env_now_ns(d->env) - began_ns;
    return analysis_limit(d, 0);
}
