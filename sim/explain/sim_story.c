/* sim_story.c — the record of a run as sentences: faults, what they did to processes and links,
 * elections, and the failure. */
#include "sim_explain.h"

struct story {
    FILE *out;
    const char *prefix;
    uint32_t node_count;
    struct sim_mark states[SIM_NODES_MAX]; /* the latest of each node */
    bool ended[SIM_NODES_MAX];
    uint64_t requests[SIM_END_INFO + 1];
};

static void line_begin(const struct story *y, uint64_t at_ns)
{
    (void)fprintf(y->out, "%s%7.3f s  ", y->prefix, (double)at_ns / 1e9);
}

static void node_sentence(const struct story *y, const struct sim_mark *m, const char *text,
                          uint64_t term)
{
    line_begin(y, m->at_ns);
    (void)fprintf(y->out, "n%u %s", m->node + 1, text);
    if (term)
        (void)fprintf(y->out, " term %llu", (unsigned long long)term);
    (void)fputs(".\n", y->out);
}

/* Only the faults with effects that no later sentence shows need a description. */
static void fault_tell(const struct story *y, const struct sim_mark *m)
{
    static const char *const effects[SIM_FAMILY_COUNT] = {
        [SIM_FAMILY_CRASH_CALL] = "it will crash within its next calls of env",
        [SIM_FAMILY_CRASH_PROBE] = "a node will crash within a chosen step",
        [SIM_FAMILY_CUT_PROBE] =
            "a node will be cut off, or its disk will stall, within a chosen step",
        [SIM_FAMILY_RESET] = "a connection will be reset",
        [SIM_FAMILY_LOSS] = "the network loses packets for a while",
        [SIM_FAMILY_BLACK_HOLE] = "connections to another node stop without an error",
        [SIM_FAMILY_SYNC_EIO] = "one of its next syncs will fail",
        [SIM_FAMILY_WRITE_EIO] = "one of its next writes will fail",
        [SIM_FAMILY_NOSPC] = "its disk is full for a while",
        [SIM_FAMILY_STALL] = "its disk will stall",
        [SIM_FAMILY_SLOW] = "its disk, links or processor, or those of all, are slow for a while",
        [SIM_FAMILY_ROT] = "a stored bit changes, if the fault budget allows it",
        [SIM_FAMILY_FLIP] = "bits of its database change, if the fault budget allows it",
        [SIM_FAMILY_WALL_JUMP] = "its wall clock jumps",
        [SIM_FAMILY_TRANSFER] = "it is asked to transfer leadership",
        [SIM_FAMILY_MEMBER] = "members are removed, and join again later",
    };

    line_begin(y, m->at_ns);
    (void)fprintf(y->out, "The fault `%s` is injected", sim_family_name((enum sim_family)m->what));
    if (m->node < SIM_NODES_MAX)
        (void)fprintf(y->out, m->value ? " at n%u" : " while n%u is the leader", m->node + 1);
    if (effects[m->what])
        (void)fprintf(y->out, ": %s", effects[m->what]);
    (void)fputs(".\n", y->out);
}

static void state_tell(struct story *y, const struct sim_mark *m)
{
    const struct sim_mark was = y->states[m->node];

    y->states[m->node] = *m;
    if (m->what == SIM_STATE_DOWN)
        return;
    if (was.what == SIM_STATE_DOWN && y->ended[m->node])
        node_sentence(y, m, "starts again", 0);
    else if (m->what == SIM_STATE_PAUSED || was.what == SIM_STATE_PAUSED)
        node_sentence(y, m, m->what == SIM_STATE_PAUSED ? "is paused" : "continues", 0);
    else if (m->what == SIM_STATE_STOPPING)
        node_sentence(y, m, "begins to shut down", 0);
    else if (m->what == SIM_STATE_LEADER)
        node_sentence(y, m, "becomes the leader of", m->value);
    else if (m->what == SIM_STATE_CANDIDATE && was.value && m->value > was.value)
        node_sentence(y, m, "starts an election for", m->value);
    else if (was.what == SIM_STATE_LEADER)
        node_sentence(y, m, "steps down as the leader of", was.value);
}

static void links_tell(const struct story *y, const struct sim_mark *m)
{
    const char *separator = "Now ";

    line_begin(y, m->at_ns);
    for (uint32_t from = 0; from < y->node_count; from++) {
        bool first = true;
        for (uint32_t to = 0; to < y->node_count; to++) {
            if (!(m->value & SIM_LINK_BIT(from, to)))
                continue;
            if (first)
                (void)fprintf(y->out, "%sn%u cannot send to", separator, from + 1);
            (void)fprintf(y->out, "%s n%u", first ? "" : ",", to + 1);
            separator = "; ";
            first = false;
        }
    }
    (void)fputs(m->value ? ".\n" : "All links work again.\n", y->out);
}

static void mark_tell(struct story *y, const struct sim_mark *m)
{
    static const char *const ends[] = {"crashes", "loses power", "stops because of an error",
                                       "has shut down"};

    switch (m->kind) {
    case SIM_MARK_FAULT:
        fault_tell(y, m);
        return;
    case SIM_MARK_HEAL:
        line_begin(y, m->at_ns);
        (void)fputs("The random faults end, and the final checks follow.\n", y->out);
        return;
    case SIM_MARK_STATE:
        state_tell(y, m);
        return;
    case SIM_MARK_END:
        y->ended[m->node] = true;
        node_sentence(y, m, ends[m->what], 0);
        return;
    case SIM_MARK_LINKS:
        links_tell(y, m);
        return;
    case SIM_MARK_REQUEST:
        y->requests[m->what]++;
        return;
    }
}

void sim_story_print(FILE *out, const char *prefix, const struct sim_plan *p,
                     const struct sim_trial *t)
{
    struct story y = {.out = out, .prefix = prefix, .node_count = p->node_count};

    line_begin(&y, 0);
    (void)fprintf(out, "The cluster starts. Nodes: %u, voters: %u, clients: %u.\n", p->node_count,
                  p->voter_count, p->client_count + p->transaction_client_count);
    for (uint32_t i = 0; i < t->record.mark_count; i++)
        mark_tell(&y, &t->record.marks[i]);
    line_begin(&y, t->record.now_ns);
    (void)fprintf(out, "So far %llu requests have succeeded, %llu failed, and %llu are in doubt.\n",
                  (unsigned long long)y.requests[SIM_END_OK],
                  (unsigned long long)y.requests[SIM_END_FAIL],
                  (unsigned long long)y.requests[SIM_END_INFO]);
    line_begin(&y, t->record.now_ns);
    if (t->result.violated)
        (void)fprintf(out, "Oracle %s (\"%s\") is violated: %s.\n", t->failure,
                      sim_oracle_text(t->result.oracle), t->result.text);
    else if (t->failure[0])
        (void)fprintf(out, "The process of the simulator dies: %s.\n", t->failure);
    else
        (void)fputs("All checks pass.\n", out);
}
