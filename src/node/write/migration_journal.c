/* migration_journal.c — decides when the writer of a database records its rows (rq/db/journal.h).
 *
 * That must begin before the state from which a migration starts. For a tool, that state is an exact fork,
 * and the catalog learns of the migration only later. So the leader also records for some time after such a
 * fork. If it loses its leadership meanwhile, the journal has a gap, which the merge notices. */
#include "write_module_int.h"

#include <rq/node/version.h>

enum { AFTER_FORK_S = 3600 };

static bool is_possible(const struct node *n)
{
    return node_cluster_version(n) >= CLUSTER_VERSION_1_4 && db_library_reports_rows();
}

bool migration_is_pending(const struct database *d)
{
    const struct wire_migration *m = catalog_migrations_find(&d->node->catalog.migrations, d->id);

    return m && (wire_migration_is_active(m) || wire_migration_is_open(m));
}

void migration_journal_decide(struct database *d)
{
    struct writer_journal *j = &d->write->writer.journal;
    const struct wire_migration *m = catalog_migrations_find(&d->node->catalog.migrations, d->id);

    if (m && m->id > j->fork_index) /* it has followed that fork */
        j->until_ns = 0;
    const bool records =
        (migration_is_pending(d) || (j->until_ns && env_now_ns(d->env) < j->until_ns)) &&
        is_possible(d->node);
    if (records && !j->records)
        j->unrecorded_index = d->write->writer.proposed_index;
    j->records = records;
}

bool migration_writer_is_idle(const struct database *d)
{
    const struct writer *w = &d->write->writer;

    return w->state == WRITER_IDLE && !w->needs_entry && w->unpublished_count == 0 &&
           d->write->holder.transaction == 0;
}

bool migration_journal_has_begun(const struct database *d)
{
    const struct writer_journal *j = &d->write->writer.journal;

    return !is_possible(d->node) || migration_writer_is_idle(d) ||
           (j->records && database_current_index(d) >= j->unrecorded_index);
}

bool migration_journal_prepare_fork(struct database *d)
{
    struct writer_journal *j = &d->write->writer.journal;

    j->fork_index = d->node->view.last_index;
    j->until_ns = env_now_ns(d->env) + AFTER_FORK_S * ENV_S_NS;
    return migration_journal_has_begun(d);
}
