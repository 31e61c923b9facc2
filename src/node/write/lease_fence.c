/* lease_fence.c — keeps the writes of a lease's former holder out of the log
 * (internals/programs.md, "Leases").
 *
 * The leader checks the token of a write when it dispatches it. The entry follows later, so before it
 * proposes the end of a grant it refuses the token, dispatches the queued writes again, and waits for
 * those that a writer is executing. A check counts only in its own term. */
#include "write_module_int.h"

#include <rq/node/leases.h>

/* About so much of a holder's silence has passed when a leader is elected. */
enum { ELECTION_MS = 1000 };

bool lease_end_is_proposed(const struct node *n, const struct catalog_lease *l)
{
    const struct lease_module *all = &n->write->leases;

    for (const struct lease_change *c = all->changes; c < all->changes + LEASE_CHANGES_MAX; c++)
        if (n->routed_index < c->index && c->ended_token == l->stored.grant.token)
            return true;
    return false;
}

struct catalog_lease_contact *lease_contact(struct node *n, struct catalog_lease *l)
{
    ASSERT(n->view.role == RAFT_LEADER);
    if (l->contact.term == n->view.hard.term)
        return &l->contact;
    l->contact = (struct catalog_lease_contact){.term = n->view.hard.term,
                                                .is_ending = lease_end_is_proposed(n, l)};
    if (l->stored.index > n->view.term_start_index)
        l->contact.expires_ns = env_now_ns(n->env) + WIRE_LEASE_SILENCE_MS * ENV_MS_NS;
    else
        l->contact.expires_ns =
            n->write->leases.elected_ns + (WIRE_LEASE_SILENCE_MS - ELECTION_MS) * ENV_MS_NS;
    return &l->contact;
}

/* A recovery can lose a later grant, and gives the cluster another id. */
bool lease_is_valid(const struct node *n, const struct catalog_lease *l)
{
    return l && l->stored.grant.cluster_id == n->cluster_id;
}

bool lease_awaits_catalog(struct request_pending *req)
{
    const struct node *n = req->node;

    if (n->routed_index >= n->view.term_start_index)
        return false;
    request_pending_unbind(req);
    read_index_wait_routed(req, n->view.term_start_index);
    return true;
}

bool lease_fence_admits(struct request_pending *req)
{
    struct node *n = req->node;

    if (lease_awaits_catalog(req))
        return false;
    struct catalog_lease *l =
        catalog_leases_find_token(&n->catalog.leases, req->args.f.lease_token);
    if (!lease_is_valid(n, l)) {
        if (!read_index_awaits_confirmation(req))
            request_pending_fail(req, ERR_FENCED, NULL);
        return false;
    }
    if (lease_contact(n, l)->is_ending) { /* the holder keeps it if that entry is never committed */
        request_pending_unbind(req);
        request_retry_until_timeout(req, ERR_NOT_READY, "the lease is passing to another host");
        return false;
    }
    return true;
}

bool lease_fence_close(struct node *n, struct catalog_lease *l)
{
    const uint64_t token = l->stored.grant.token;
    bool executes = false;

    lease_contact(n, l)->is_ending = true;
    EACH_DATABASE (n, d)
        writer_holder_fence(d, token);
    EACH_REQUEST (n, req) {
        if (req->args.f.lease_token != token)
            continue;
        if (req->state == REQUEST_WRITE_QUEUED)
            request_pending_resubmit(req);
        if (req->state != REQUEST_EXECUTE)
            continue;
        executes = true;
        if (req->args.f.step == WIRE_STEP_NONE)
            request_pending_interrupt(req, ERR_CANCELED, "the lease is passing to another host");
    }
    return !executes;
}

/* Writes stay queued behind a running job, also while there is no leader. */
void lease_fence_on_elected(struct node *n)
{
    EACH_REQUEST (n, req)
        if (req->state == REQUEST_WRITE_QUEUED && req->args.f.lease_token)
            request_pending_resubmit(req);
}
