/* write_admission.c — decides whether the leader may do the next piece of work for the writes of a
 * database, and if not, why (docs/reference/monitoring.md, "Delayed writes"). writer.c asks before each piece.
 *
 * The measurements come from wal_pace.c, catch_up.c, load_pace.c and disk_reserve.c. A delay ends with
 * a call of request_write_resume: by the event that removes its cause, or by a timer that the check
 * arms. Some checks start such a timed wait, so they come last, when nothing else delays the work. */
#include "write_module_int.h"

enum { SMALL_BYTES = 64 * 1024, RECENT_MS = 5000, MEMORY_RETRY_MS = 10 };

/* ---- shares of the databases ----------------------------------------------------------------- */

/* Returns the size of the last batch of d in the log; 0: d has not written recently. */
static uint64_t recent_bytes(const struct database *d, uint64_t now_ns)
{
    const struct writer *writer = &d->write->writer;

    return now_ns - writer->last_batch.ns < RECENT_MS * ENV_MS_NS ? writer->last_batch.bytes : 0;
}

/* Returns the size of the entries of all databases that are proposed and not yet applied. */
static uint64_t unpublished_total(const struct node *n)
{
    uint64_t bytes = 0;

    EACH_DATABASE (n, d)
        bytes += d->write->writer.unpublished_bytes;
    return bytes;
}

/* An entry is committed after all earlier ones, of any database. So a database proposes only one large
 * entry at a time while another database makes small writes, or while the node's limit is reached. */
static bool has_log_share(const struct database *d)
{
    if (d->write->writer.unpublished_bytes < SMALL_BYTES)
        return true;
    const uint64_t now_ns = env_now_ns(d->env);
    EACH_DATABASE (d->node, other) {
        const uint64_t bytes = recent_bytes(other, now_ns);
        if (other != d && bytes > 0 && bytes < SMALL_BYTES)
            return false;
    }
    return unpublished_total(d->node) < d->node->config.unpublished_bytes;
}

/* Captured rows can make an entry of many megabytes, and each node needs several copies of it that the
 * memory budget cannot refuse. So few such entries are replicated at a time. */
static bool entry_awaits_memory(struct database *d)
{
    struct writer *writer = &d->write->writer;
    const struct mem_budget *budget = d->node->config.db.budget;

    if (!budget || buf_len(&writer->entry) < WRITER_LARGE_ENTRY_BYTES)
        return false;
    const uint64_t others_bytes = unpublished_total(d->node) - writer->unpublished_bytes;
    if (others_bytes < d->node->config.unpublished_bytes + budget->plan.large_entries)
        return false;
    env_timer_arm(&writer->pause, MEMORY_RETRY_MS * ENV_MS_NS);
    return true;
}

/* The database with the largest batches gets the whole pause, and the others a proportional part. */
static bool pauses_for_learner(struct database *d)
{
    struct writer *writer = &d->write->writer;
    const uint32_t pause_ms = d->node->write->pause_ms;

    if (pause_ms == 0)
        return false;
    const uint64_t now_ns = env_now_ns(d->env);
    uint64_t largest = 1;
    EACH_DATABASE (d->node, other)
        if (recent_bytes(other, now_ns) > largest)
            largest = recent_bytes(other, now_ns);
    const uint64_t own_ms = pause_ms * recent_bytes(d, now_ns) / largest;
    const uint64_t due_ns = writer->started_ns + own_ms * ENV_MS_NS;
    if (now_ns >= due_ns)
        return false;
    env_timer_arm(&writer->pause, due_ns - now_ns);
    return true;
}

/* ---- the rules for each kind of work --------------------------------------------------------- */

static enum write_delay access_delay(const struct database *d)
{
    return database_access_allows(d, USE_WRITER) ? DELAY_NONE : DELAY_UNAVAILABLE;
}

/* The rules that a batch and the next entry of a series have in common. */
static enum write_delay new_entry_delay(const struct database *d)
{
    const struct writer *writer = &d->write->writer;

    if (!database_access_allows(d, USE_WRITER))
        return DELAY_UNAVAILABLE;
    if (d->node->view.transferring)
        return DELAY_TRANSFER;
    if (writer->unpublished_count >= DB_UNPUBLISHED_MAX ||
        writer->unpublished_bytes >= d->node->config.unpublished_bytes)
        return DELAY_REPLICATION;
    if (!has_log_share(d))
        return DELAY_LOG_SHARE;
    return DELAY_NONE;
}

static enum write_delay batch_delay(struct database *d)
{
    struct node *n = d->node;
    const enum write_delay common = new_entry_delay(d);

    if (common != DELAY_NONE)
        return common;
    if (d->write->writer.stopping)
        return DELAY_UNAVAILABLE;
    if (n->write->space.reclaim != RECLAIM_IDLE)
        return DELAY_DISK;
    if (d->write->wal_is_full)
        return DELAY_WAL;
    /* A write must see all entries of earlier terms, and the new file of a load or a VACUUM. */
    if (d->applied_index < n->view.term_start_index ||
        d->applied_index < d->write->writer.barrier_index)
        return DELAY_APPLY;
    if (disk_reserve_awaits_member(n))
        return DELAY_DISK;
    if (pauses_for_learner(d))
        return DELAY_LEARNER;
    return DELAY_NONE;
}

static enum write_delay series_delay(struct database *d)
{
    const enum write_delay common = new_entry_delay(d);

    if (common != DELAY_NONE)
        return common;
    return d->write->writer.batch.as_file ? load_pace_vacuum_delay(d) : DELAY_NONE;
}

/* Raft refuses a proposal during a leadership transfer. If that fails, the entry is still valid. */
static enum write_delay proposal_delay(struct database *d)
{
    if (d->node->view.transferring)
        return DELAY_TRANSFER;
    return entry_awaits_memory(d) ? DELAY_MEMORY : DELAY_NONE;
}

static enum write_delay load_delay(struct database *d)
{
    const struct writer *writer = &d->write->writer;

    if (d->node->view.transferring)
        return DELAY_TRANSFER;
    /* A chunk is applied by a job, which would wait for the job of the writer, and delay all later
     * entries. It would also end a series. */
    if (writer->state != WRITER_IDLE || writer->needs_entry)
        return DELAY_WRITER;
    if (d->node->write->space.reclaim != RECLAIM_IDLE)
        return DELAY_DISK;
    return request_write_next_of_load_is(d, WIRE_CMD_LOAD_CHUNK) ? load_pace_chunk_delay(d)
                                                                 : DELAY_NONE;
}

enum write_delay write_admission(struct database *d, enum write_work work)
{
    enum write_delay delay = DELAY_NONE;

    switch (work) {
    case WORK_BATCH:
        delay = batch_delay(d);
        break;
    case WORK_STEP: /* a delay would only prolong the transaction's hold on the writer */
        delay = access_delay(d);
        break;
    case WORK_SERIES:
        delay = series_delay(d);
        break;
    case WORK_PROPOSAL:
        delay = proposal_delay(d);
        break;
    case WORK_LOAD:
        delay = load_delay(d);
        break;
    case WORK_CHUNKS:
        delay = load_pace_awaits_snapshot(d) ? DELAY_SNAPSHOT : DELAY_NONE;
        break;
    }
    if (work == WORK_LOAD)
        d->write->load_delay = delay;
    else if (work == WORK_CHUNKS)
        d->write->chunks_delay = delay;
    else
        d->write->writer_delay = delay;
    return delay;
}

/* ---- for /status ----------------------------------------------------------------------------- */

void write_admission_end_chunks_wait(struct database *d)
{
    d->write->chunks_delay = DELAY_NONE;
}

/* The last result of write_admission counts only if something waits. */
static enum write_delay present_delay(const struct database *d)
{
    const struct database_writes *w = d->write;
    const bool has_queued = !list_empty(&w->queue) || !list_empty(&w->holder.waiting);
    const bool has_begun = w->writer.state != WRITER_IDLE || !list_empty(&w->holder.steps);

    if ((has_queued || has_begun) && w->writer_delay != DELAY_NONE)
        return w->writer_delay;
    if ((has_queued && w->holder.transaction) || !list_empty(&w->holder.blocked))
        return DELAY_TRANSACTION;
    if (has_queued)
        return DELAY_WRITER;
    return request_write_next_of_load_is(d, WIRE_CMD_LOAD_CHUNK) ? w->load_delay : DELAY_NONE;
}

const char *write_admission_name(enum write_delay delay)
{
    static const char *const names[] = {
        [DELAY_WRITER] = "writer",
        [DELAY_TRANSACTION] = "transaction",
        [DELAY_REPLICATION] = "replication",
        [DELAY_LOG_SHARE] = "log_share",
        [DELAY_APPLY] = "apply",
        [DELAY_SURVEY] = "survey",
        [DELAY_SNAPSHOT] = "snapshot",
        [DELAY_TRANSFER] = "transfer",
        [DELAY_FOLLOWER] = "follower",
        [DELAY_ARCHIVE] = "archive",
        [DELAY_LEARNER] = "learner",
        [DELAY_MEMORY] = "memory",
        [DELAY_WAL] = "wal",
        [DELAY_DISK] = "disk",
        [DELAY_UNAVAILABLE] = "unavailable",
    };

    return names[delay];
}

const char *write_admission_status(const struct node *n)
{
    enum write_delay worst = DELAY_NONE;

    EACH_DATABASE (n, d) {
        const enum write_delay delay = present_delay(d);
        if (delay > worst)
            worst = delay;
        if (d->write->chunks_delay > worst)
            worst = d->write->chunks_delay;
    }
    return worst == DELAY_NONE ? "none" : write_admission_name(worst);
}

void write_admission_hold(struct database *d, bool holds)
{
    if (d->write->is_held == holds)
        return;
    d->write->is_held = holds;
    request_write_resume(d);
}

void write_admission_note_wal(struct database *d, bool is_full)
{
    d->write->wal_is_full = is_full;
}

bool write_admission_wal_is_full(const struct database *d)
{
    return d->write->wal_is_full;
}

void write_admission_note_catch_up(struct node *n, raft_id member, uint32_t pause_ms)
{
    n->write->catching_up = member;
    n->write->pause_ms = pause_ms;
}

uint32_t write_admission_pause_ms(const struct node *n)
{
    return n->write->pause_ms;
}
