/* archive_writer_schedule.c — decides when a round begins, and how much it reads of the store.
 *
 * With "archive": true there is a round in each archive_interval. Otherwise there are no segments, and
 * rounds run on request, and now and then to notice another owner. While nothing changes, most rounds are left
 * out. A load starts rounds early, and waits for them unless they fail. */
#include "archive_writer.h"

enum {
    /* Between two whole listings of a leader, in rounds that are not left out, unless something unexpected may
     * be in the store. */
    LIST_ROUNDS = 60,
    IDLE_FOLLOWER_ROUNDS = 360, /* between two looks of a follower that has nothing new */
    FOLLOWER_ROUNDS = 60,       /* between two looks of a follower whose changes the store lacks */
    RECHECK_ROUNDS = 6,         /* the same, once the store has lacked a change at a look */
    IDLE_ROUNDS = 30,           /* the most from one round of an idle leader to the next */
    IDLE_S = 5 * 60,    /* the same as a time, and the pause between rounds without segments */
    BACKOFF_MAX = 6,    /* intervals */
    HURRY_MS = 100,     /* between rounds while a load waits */
    HURRY_FAILURES = 3, /* after so many in a row, it no longer waits */
};

/* ---- when ------------------------------------------------------------------------------------ */

uint64_t archive_schedule_backoff_ns(const struct archive *a, uint64_t failures_in_row)
{
    return (uint64_t)a->settings.archive_interval_ns * clamp_u64(failures_in_row, 1, BACKOFF_MAX);
}

uint64_t archive_schedule_idle_ns(const struct archive *a)
{
    return min_u64(IDLE_ROUNDS * (uint64_t)a->settings.archive_interval_ns, IDLE_S * ENV_S_NS);
}

static bool is_requested(const struct archive *a)
{
    return a->schedule.requested_ns != ENV_NEVER;
}

void archive_schedule_request(struct archive *a, uint64_t ms)
{
    if (is_requested(a))
        return;
    a->schedule.requested_ns = env_now_ns(a->env) + ms * ENV_MS_NS;
    env_proc_wake(&a->proc);
}

/* The node calls this while a load waits for the archive. Starts the next round early, and returns
 * false if the load should not wait, because the archive makes no progress. */
bool archive_schedule_hurry(void *archive)
{
    struct archive *a = archive;

    if (!node_export_position(a->node).leads || a->failures_in_row >= HURRY_FAILURES ||
        (a->log.lacks_entries && a->snapshot.failures_in_row > 0))
        return false;
    archive_schedule_request(a, HURRY_MS);
    return true;
}

uint64_t archive_schedule_next(struct archive *a)
{
    const uint64_t ns = a->settings.archive ? archive_schedule_backoff_ns(a, a->failures_in_row)
                                            : IDLE_S * ENV_S_NS;

    a->schedule.requested_ns = ENV_NEVER;
    return env_now_ns(a->env) + ns;
}

int archive_schedule_await(struct archive *a, uint64_t due_ns)
{
    while (!is_requested(a)) {
        const int rc = env_proc_wait(&a->proc, due_ns);
        if (rc != 0)
            return rc == ERR_TIMEOUT ? 0 : rc;
    }
    const uint64_t requested_ns = a->schedule.requested_ns;
    return env_proc_sleep(&a->proc, requested_ns - min_u64(requested_ns, env_now_ns(a->env)));
}

/* ---- how much -------------------------------------------------------------------------------- */

void archive_schedule_relist(struct archive *a)
{
    a->schedule.rounds_to_list = 0;
}

/* Returns true if the last round has left nothing to do, and nothing has happened since. */
static bool leader_is_idle(const struct archive *a, const struct node_export_position *now)
{
    const struct archive_snapshots *s = &a->snapshot;

    return a->settings.archive && a->position.leads && now->term == a->position.term &&
           now->index == a->position.index && !archive_is_behind(a) &&
           archive_error(a)[0] == '\0' && s->reports == s->reports_served &&
           !a->summary.run.is_due && a->owner.ordered_id == 0;
}

static enum archive_look leader_look(struct archive *a, const struct node_export_position *now)
{
    struct archive_schedule *s = &a->schedule;
    const bool is_idle = leader_is_idle(a, now);

    if (now->term != a->checked_term || s->rounds_to_list == 0 || archive_is_finishing(a))
        return LOOK_ALL;
    if (is_idle && !is_requested(a) && s->left_out < s->idle_pause &&
        env_now_ns(a->env) - s->look_ns < archive_schedule_idle_ns(a))
        return LOOK_NOTHING;
    s->idle_pause = is_idle ? (uint32_t)min_u64(2 * s->idle_pause + 1, IDLE_ROUNDS - 1) : 0;
    s->rounds_to_list--;
    return LOOK_CLAIMS;
}

static enum archive_look follower_look(const struct archive *a,
                                       const struct node_export_position *now)
{
    const struct archive_schedule *s = &a->schedule;
    const bool is_ahead =
        a->settings.archive ? now->index > a->summary.index : archive_lacks_changes(a);
    const uint32_t rounds_of_log = s->stopped_ns != 0 ? RECHECK_ROUNDS : FOLLOWER_ROUNDS;
    const uint32_t rounds_if_ahead = a->settings.archive ? rounds_of_log : 1;
    const uint32_t rounds = is_ahead ? rounds_if_ahead : IDLE_FOLLOWER_ROUNDS;

    if (s->rounds_to_list == 0)
        return LOOK_ALL;
    return s->left_out + 1 >= rounds ? LOOK_NEW : LOOK_NOTHING;
}

enum archive_look archive_schedule_look(struct archive *a, const struct node_export_position *now)
{
    struct archive_schedule *s = &a->schedule;

    if (now->cluster_id != a->lineage.cluster_id ||
        (now->leads && a->snapshot.reports > a->snapshot.reports_taken) ||
        (a->snapshot.state == SNAPSHOT_ENDED && a->snapshot.has_uploaded))
        archive_schedule_relist(a);
    if (s->lacking_index == 0 && archive_lacks_changes(a)) {
        s->lacking_index = catalog_last_change(node_catalog(a->node), 0);
        s->lacking_ns = env_now_ns(a->env);
    }
    const enum archive_look look = now->leads ? leader_look(a, now) : follower_look(a, now);
    s->left_out = look == LOOK_NOTHING ? s->left_out + 1 : 0;
    if (look != LOOK_NOTHING)
        s->look_ns = env_now_ns(a->env);
    return look;
}

/* Follows the oldest change that the store has lacked at each look. */
void archive_schedule_on_look(struct archive *a, bool has_listed_all)
{
    struct archive_schedule *s = &a->schedule;

    if (has_listed_all)
        s->rounds_to_list = LIST_ROUNDS;
    if (s->lacking_index <= a->summary.reach)
        s->lacking_index = 0;
    s->stopped_ns = s->lacking_index != 0 ? s->look_ns - s->lacking_ns : 0;
}
