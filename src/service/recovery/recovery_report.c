/* recovery_report.c — the text that `rqlited recover` prints. */
#include "recovery_int.h"

#include <rq/util/text.h>
#include <rq/util/word.h>

#include <inttypes.h>

static const struct wire_member *next_by_name(const struct wire_conf *conf,
                                              const struct wire_member *m)
{
    return wire_conf_next_by_name(conf, m ? m->name : "");
}

static void member_put(struct buf *out, const struct survey *s, const struct wire_member *m)
{
    const struct survey_answer *a = survey_of_member(s, m), *at = survey_at(s, m->addr);
    const bool is_self = m->store_id == s->self.store_id;
    const struct wire_identity *x = survey_identity_of(s, m);

    (void)buf_printf(out, "Node %s at %s%s: ", m->name, a ? a->addr : m->addr,
                     is_self ? " (this node)" : "");
    if (x)
        (void)buf_printf(out, "its log ends at index %" PRIu64 " of term %" PRIu64 "\n",
                         x->last.index, x->last.term);
    else if (at && at->kind == ANSWER_REFUSAL)
        (void)buf_append_str(out, "it refuses to answer\n");
    else if (at && at->kind == ANSWER_IDENTITY)
        (void)buf_printf(out, "lost; the node there has %s directory\n",
                         at->identity.cluster_id == 0 ? "an empty" : "another");
    else
        (void)buf_append_str(out, "lost; it does not answer\n");
}

static void facts_put(struct buf *out, const struct facts *f)
{
    const struct wire_identity *self = &f->survey->self;

    if (self->conf.count == 0)
        return;
    (void)buf_printf(out, "Cluster %016" PRIx64 " has %s leader.\n", self->conf.cluster_id,
                     self->has_leader ? "a" : "no");
    for (const struct wire_member *m = NULL;
         !self->has_leader && (m = next_by_name(&self->conf, m));)
        member_put(out, f->survey, m);
}

static void names_put(struct buf *out, const struct wire_conf *conf, const char *separator)
{
    for (const struct wire_member *m = next_by_name(conf, NULL); m;) {
        (void)buf_append_str(out, m->name);
        m = next_by_name(conf, m);
        (void)buf_append_str(out, m ? separator : "");
    }
}

static void action_put(struct buf *out, const struct facts *f, const struct plan *p)
{
    if (p->action == PLAN_RECOVER) {
        (void)buf_append_str(
            out, "\nPlan: form a new cluster from the log of this node, with these members: ");
        names_put(out, &p->recovery.members, ", ");
        (void)buf_append_str(out,
                             ".\nWrites that only the lost nodes have are lost. Make sure that "
                             "those cannot start again.\n");
    } else {
        (void)buf_printf(out,
                         "\nPlan: replace %016" PRIx64 ", and take over its backups. If it still "
                         "runs, it stops serving when it learns that.\n",
                         p->replaced_id);
    }
    if (p->loss.text[0] != '\0')
        (void)buf_printf(out, "LOSS: %s. `rqlited backup restore` saves what a backup has.\n",
                         p->loss.text);
    else if (f->store->state == STORE_LISTED)
        (void)buf_append_str(out, "The backup has no later writes.\n");
    else
        (void)buf_append_str(out, "This node has no -auto-backup, so no backup was compared.\n");
}

static void command_put(struct buf *out, const struct plan *p, const char *api_url)
{
    struct buf lost;

    (void)buf_printf(out, "\nTo do that, run:\n  rqlited recover -replace %016" PRIx64,
                     p->replaced_id);
    buf_init(&lost, RAFT_NODES_MAX * (WIRE_NAME_MAX + 1));
    names_put(&lost, &p->lost, ",");
    if (p->lost.count > 0) {
        (void)buf_append_str(out, " -lost ");
        word_put(out, buf_slice(&lost));
    }
    buf_fini(&lost);
    (void)buf_append_str(out, p->loss.text[0] != '\0' ? " -accept-loss " : " ");
    word_put(out, slice_str(api_url));
    (void)buf_append_str(out, "\n");
}

void report_put(struct buf *out, const struct facts *f, const struct plan *p, const char *api_url)
{
    facts_put(out, f);
    if (p->action == PLAN_NOTHING && p->replaced_id != 0) {
        (void)buf_printf(out, "It has replaced cluster %016" PRIx64 ".\n", p->replaced_id);
    } else if (p->action == PLAN_NOTHING) {
        (void)buf_append_str(out, "There is nothing to recover.\n");
    } else if (p->action != PLAN_REFUSE) {
        action_put(out, f, p);
        command_put(out, p, api_url);
    }
    if (p->reason.text[0] != '\0')
        (void)buf_printf(out, "\nNothing was changed: %s.", p->reason.text);
}
