/* member_survey.c — asks the other members, one after the other, for their disk space and their
 * readers, before a file replaces the database. A member that does not respond is left out after the
 * heartbeat timeout, so it prevents nothing. If it is known to need longer, it is left out at once,
 * because writes wait for the survey of a VACUUM. */
#include "write_module_int.h"

enum { ATTEMPTS = 25, AGAIN_MS = 20 }; /* while a member measures its space */

void member_survey_fill(struct node *n, uint64_t database_id, struct wire_meta *m)
{
    const struct database *d = database_find_open(n, database_id);

    m->spare_bytes = disk_reserve_spare(n);
    m->reading = d && (database_gate_has(d, USER_BACKUP) || read_long_uses(d));
}

/* A member that reports 0 spare bytes is still measuring its space, and is asked again. */
static void answered(void *ctx, int rc, const struct wire_meta *meta, const char *why)
{
    struct member_survey *s = ctx;
    const uint64_t spare = rc == 0 ? meta->spare_bytes : 0;

    (void)why;
    ASSERT(s->asking);
    s->asking = false;
    s->again_ns = env_now_ns(s->node->env);
    if (rc == 0 && spare == 0 && ++s->attempts < ATTEMPTS) {
        s->again_ns += AGAIN_MS * ENV_MS_NS;
    } else {
        s->reading |= rc == 0 && meta->reading;
        s->next++;
        s->attempts = 0;
    }
    if (spare && (s->spare_bytes == 0 || spare < s->spare_bytes)) {
        s->spare_bytes = spare;
        memcpy(s->fullest, s->name, sizeof(s->name));
    }
    if (s->answered)
        s->answered(s);
}

bool member_survey_step(struct node *n, struct member_survey *s)
{
    const struct wire_conf *conf = node_conf(n);

    ASSERT(!s->asking);
    s->node = n;
    for (; conf && s->next < conf->count; s->next++) {
        (void)snprintf(s->name, sizeof(s->name), "%s", conf->members[s->next].name);
        if (conf->members[s->next].id == n->id ||
            n->events->replies_late(n, conf->members[s->next].id))
            continue;
        s->asking = peer_rpc_meta(n, slice_str(s->name), s->database_id,
                                  n->config.heartbeat_timeout_ms, answered, s) == 0;
        if (s->asking)
            return false;
    }
    return true;
}

/* ---- in a procedure -------------------------------------------------------------------------- */

struct awaited_survey {
    struct member_survey survey;
    struct env_proc *proc;
};

static void proc_wake(struct member_survey *s)
{
    env_proc_wake(LIST_ENTRY(s, struct awaited_survey, survey)->proc);
}

int member_survey_require_space(struct env_proc *p, struct node *n, uint64_t bytes,
                                const char *subject, struct err_text *why)
{
    struct awaited_survey awaited = {.survey.answered = proc_wake, .proc = p};
    struct member_survey *s = &awaited.survey;

    if (bytes < n->config.limits.load_bytes_since_snapshot) /* it fits into the reserve */
        return 0;
    while (!member_survey_step(n, s)) {
        while (s->asking) /* the question cannot be withdrawn */
            env_proc_wait_always(p);
        const uint64_t now_ns = env_now_ns(n->env);
        TRY(env_proc_sleep(p, s->again_ns > now_ns ? s->again_ns - now_ns : 0));
    }
    if (s->spare_bytes == 0 || s->spare_bytes >= bytes)
        return 0;
    return err_set(why, ERR_NOSPC,
                   "%s needs %llu MB of free disk space beyond the reserve, node %s has %llu",
                   subject, (unsigned long long)(bytes >> 20), s->fullest,
                   (unsigned long long)(s->spare_bytes >> 20));
}
