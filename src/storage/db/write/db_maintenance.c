/* db_maintenance.c — records the automatic VACUUM and ANALYZE of the leader (rq/db.h). The time of the last
 * ones is part of the replicated state, so every later leader has it. Called by db_request.c. */
#include "db_int.h"

int db_analysis_limit_reset(struct db *d)
{
    const int rc = db_exec_internal(&d->writer.authorizer, "PRAGMA analysis_limit=0", NULL);

    d->writer.authorizer.analysis_limit = rc != 0;
    return rc;
}

static bool begins_with(struct wire_cmd cmd, const char *statement)
{
    struct slice sql;
    uint32_t params;

    return wire_cmd_next(&cmd, &sql, &params) == 0 && slice_equal_str(sql, statement);
}

void db_maintenance_end(struct db *d, const struct wire_cmd *cmd, bool failed, uint64_t began_ns)
{
    const struct db_maintenance_time now = {.wall_ns = d->writer.wall_ns, .index = DB_THIS_ENTRY};
    const bool vacuum = begins_with(*cmd, DB_MAINTENANCE_VACUUM);
    struct db_maintenance_counts *counts = vacuum ? &d->counters.vacuums : &d->counters.optimizes;

    if (vacuum)
        d->writer.state.maintenance.vacuum = now;
    else if (begins_with(*cmd, DB_MAINTENANCE_OPTIMIZE))
        d->writer.state.maintenance.optimize = now;
    counts->done += !failed;
    counts->failed += failed;
    counts->last_ns = env_now_ns(d->env) - began_ns;
}
