/* sim_member.c — see sim_member.h. */
#include "sim_member.h"

enum { CHANGE = 40 }; /* heartbeat timeouts that a change of the membership may take */

static const struct raft_member *member_in(const struct raft_view *view, const struct sim_server *v)
{
    raft_id id = wire_member_id(slice_str(v->name));

    for (uint32_t i = 0; i < view->conf->count; i++)
        if (view->conf->members[i].id == id)
            return &view->conf->members[i];
    return NULL;
}

const struct raft_member *sim_member_in_log(struct sim *s, bool *known, bool *committed)
{
    struct sim_server *leader = sim_leader(s);
    struct raft_view view;

    *known = leader != NULL;
    *committed = false;
    if (!leader)
        return NULL;
    raft_view_get(node_raft(leader->node), &view);
    *committed = view.conf_committed;
    return member_in(&view, s->watched);
}

bool sim_member_is_removed_in_log(struct sim *s)
{
    bool known, committed;
    return !sim_member_in_log(s, &known, &committed) && known;
}

bool sim_member_is_removed(struct sim *s)
{
    bool known, committed;
    return !sim_member_in_log(s, &known, &committed) && known && committed;
}

bool sim_member_is_back(struct sim *s)
{
    struct sim_server *v = s->watched;
    const struct raft *r = v->node && v->open ? node_raft(v->node) : NULL;
    bool known, committed;
    const struct raft_member *m = sim_member_in_log(s, &known, &committed);
    struct raft_view view;

    if (!r || !m || !committed || v->moving || m->voter == v->plan->replica)
        return false;
    raft_view_get(r, &view);
    return view.am_member && view.am_voter == m->voter;
}

void sim_member_await_return(struct sim_script *g, struct sim_server *v)
{
    g->sim->watched = v;
    if (!sim_script_until(g, CHANGE, sim_member_is_back) && !g->sim->result->violated)
        sim_violate(g->sim, SIM_L1, "%s did not become a member again within %d heartbeat timeouts",
                    v->name, CHANGE);
}

bool sim_member_remove(struct sim_script *g, struct sim_server *v)
{
    struct sim_server *leader = sim_script_leader(g);

    g->sim->watched = v;
    if (!leader)
        return false;
    sim_membership_remove(g->sim, leader, v);
    if (sim_script_until(g, CHANGE, sim_member_is_removed))
        return true;
    if (!g->sim->result->violated)
        sim_violate(g->sim, SIM_L1, "%s is not removed within %d heartbeat timeouts", v->name,
                    CHANGE);
    return false;
}
