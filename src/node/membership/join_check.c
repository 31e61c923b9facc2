/* join_check.c — keeps a join from displacing a member that runs, or one of another role
 * (reference/cluster.md, "Joining" and "Equal names and addresses").
 * Called by member_change.c, on the leader.
 *
 * Two spellings of an address can lead to one process, and a new leader has not heard from each member yet.
 * So before the join enters the queue, the leader dials the addresses, and asks who is there:
 *
 *   address_check ─► the address of the joining node ─► that of the member with its name ─► done
 *
 * The members can change while the join waits. So before each of its steps, join_check_members compares
 * these findings with the members and the open connections of that moment. */
#include "membership_module_int.h"

enum { SILENT_RC = ERR_BUSY };

static const struct wire_member *namesake_of(const struct member_change *c)
{
    return conf_member_by_name(node_conf(c->node), slice_str(c->name));
}

static int refuse_as_running(const struct member_change *c, const struct wire_member *m,
                             struct err_text *why)
{
    if (m == namesake_of(c))
        return err_set(why, ERR_IDENTITY,
                       "a node with this ID is alive and in the cluster: give this node its own "
                       "-node-id, or stop the member at %.200s first",
                       m->addr);
    return err_set(why, ERR_ADDRESS,
                   "%.200s is the address of member %.100s, which is running: give this node its "
                   "own -raft-adv-addr",
                   m->addr, m->name);
}

/* ---- who runs at the addresses --------------------------------------------------------------- */

static void check_end(struct member_change *c, int rc, const char *why)
{
    c->findings.done(c, rc, why);
}

static void ask(struct member_change *c, const char *addr, node_identity_fn *answered)
{
    const int rc = peer_rpc_inquire(c->node, addr, SILENT_RC, answered, c);

    if (rc == ERR_INVALID) /* no process can listen there */
        answered(c, rc, NULL, "");
    else if (rc)
        check_end(c, rc, NULL);
}

static bool is_joining_node(const struct member_change *c, const struct wire_identity *found)
{
    return found->store_id == c->store_id && found->start_id == c->start_id;
}

static void namesake_answered(void *ctx, int rc, const struct wire_identity *found, const char *why)
{
    struct member_change *c = ctx;
    const struct wire_member *m = namesake_of(c);
    const bool answers = found && !is_joining_node(c, found) &&
                         found->cluster_id == c->node->cluster_id &&
                         strcmp(found->name, c->name) == 0;
    struct err_text text;

    if (rc == ERR_CANCELED)
        check_end(c, rc, why);
    else if (m && (answers || rc == SILENT_RC)) /* a process that hangs can continue */
        check_end(c, refuse_as_running(c, m, &text), text.text);
    else
        check_end(c, 0, NULL);
}

static void own_address_answered(void *ctx, int rc, const struct wire_identity *found,
                                 const char *why)
{
    struct member_change *c = ctx;
    const struct wire_member *m = namesake_of(c);
    struct err_text text;

    c->findings.is_reached = found && is_joining_node(c, found);
    if (rc == ERR_CANCELED) {
        check_end(c, rc, why);
    } else if (found && !c->findings.is_reached) {
        rc = err_set(&text, ERR_ADDRESS,
                     "%.200s is the address of node %.100s, which is running: give this node its "
                     "own -raft-adv-addr",
                     c->addr, found->name);
        check_end(c, rc, text.text);
    } else if (m && m->store_id != c->store_id && strcmp(m->addr, c->addr) != 0) {
        c->findings.absent_store_id = m->store_id;
        ask(c, m->addr, namesake_answered);
    } else {
        check_end(c, 0, NULL);
    }
}

static void address_checked(void *ctx, int rc, const char *why)
{
    struct member_change *c = ctx;
    const struct wire_member *m = namesake_of(c);
    const bool has_restarted = m && m->store_id == c->store_id && strcmp(m->addr, c->addr) == 0;

    if (rc || has_restarted)
        check_end(c, rc, why);
    else
        ask(c, c->addr, own_address_answered);
}

void join_check_start(struct member_change *c, node_done_fn *done)
{
    ASSERT(c->kind == CHANGE_JOIN);
    c->findings.done = done;
    const int rc = address_check(c->node, c->addr, address_checked, c);
    if (rc)
        check_end(c, rc, NULL);
}

/* ---- the members that the join would replace ------------------------------------------------- */

/* A member that has moved is not at its address, but it connects to the leader. */
static bool is_connected(const struct member_change *c, const struct wire_member *m)
{
    const struct node *n = c->node;

    EACH_PEER_CONN (n, k) {
        if (k->id == m->id && k->start_id != c->start_id && !peer_conns_is_another(n, k))
            return true;
    }
    return m->id == n->id;
}

static int refuse_for_role(const struct member_change *c, const struct wire_member *m,
                           struct err_text *why)
{
    return err_set(
        why, ERR_INVALID,
        "this node has the %s of member %.100s, which is a %s: give it its own, start it "
        "%s -raft-non-voter, or remove that member first (DELETE /remove)",
        m == namesake_of(c) ? "ID" : "address", m->name, m->replica ? "read replica" : "voter",
        m->replica ? "with" : "without");
}

/* m has the name or the address of the joining node, and is another node. */
static int replacement_check(const struct member_change *c, const struct wire_member *m,
                             struct err_text *why)
{
    if (m->replica == c->voter)
        return refuse_for_role(c, m, why);
    if (is_connected(c, m))
        return refuse_as_running(c, m, why);
    if (!c->findings.is_reached)
        return err_set(why, ERR_ADDRESS,
                       "this node would replace member %.100s, but the leader does not reach it at "
                       "%.200s: check -raft-adv-addr",
                       m->name, c->addr);
    if (strcmp(m->addr, c->addr) != 0 && m->store_id != c->findings.absent_store_id)
        return err_set(why, ERR_BUSY, "another node has joined with this ID meanwhile");
    return 0;
}

/* Only the address of a member changes. Members can exchange their addresses, so a voter may take any. A
 * read replica waits until the voter has moved too, because it must not lock that one out. */
static int move_check(const struct member_change *c, struct err_text *why)
{
    const struct wire_conf *conf = node_conf(c->node);

    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++)
        if (!c->voter && m->voter && strcmp(m->addr, c->addr) == 0)
            return err_set(why, ERR_ADDRESS,
                           "this node has the address of member %.100s, which is a voter: give "
                           "this node its own -raft-adv-addr",
                           m->name);
    return 0;
}

int join_check_members(const struct member_change *c, struct err_text *why)
{
    const struct wire_conf *conf = node_conf(c->node);
    const struct wire_member *namesake = namesake_of(c);
    const struct wire_member *self =
        namesake && namesake->store_id == c->store_id ? namesake : NULL;
    int rc = 0;

    if (self && self->replica != c->voter)
        return move_check(c, why);
    if (self && (self->voter || self->replica)) /* a learner has no role yet */
        return refuse_for_role(c, self, why);
    for (const struct wire_member *m = conf->members; !rc && m < conf->members + conf->count; m++)
        if (m != self && (m == namesake || strcmp(m->addr, c->addr) == 0))
            rc = replacement_check(c, m, why);
    return rc;
}
