/* message_send.c — sends Raft messages. Entries are sent to each member in order, and some must be
 * read back from disk first. All other messages are sent at once, or deferred until the state that
 * they depend on is durable. */
#include "replication_module_int.h"

static struct member_link *link_find(struct node *n, raft_id id)
{
    for (uint32_t i = 0; i < n->replication->link_count; i++)
        if (n->replication->links[i].id == id)
            return &n->replication->links[i];
    return NULL;
}

/* A follower forwards requests on the connection that it has opened. A reply that waited behind a
 * large one would delay commits and could end the leader's lease, so it takes the newest connection
 * that the leader has opened. Raft tolerates the changed order. */
static peer_conn conn_for(struct node *n, const struct raft_msg *m)
{
    enum { BACKLOG_BYTES = 256 * 1024 };
    peer_conn usual = peer_conns_to(n, m->to);

    if (m->kind != RAFT_MSG_APPEND_RES || peer_pending(n->peers, usual) < BACKLOG_BYTES)
        return usual;
    return peer_conns_other(n, m->to);
}

/* Encodes a message into the buffer of the connection. Without a connection, or if the buffer is
 * full, the message is dropped, as on an unreliable network. */
static void send_encoded(struct node *n, const struct raft_msg *m, const struct wire_entry *entries)
{
    peer_conn c = conn_for(n, m);
    const struct peer_conns_entry *to = peer_conns_find(n, c);

    ASSERT(m->from == n->id);
    ASSERT(m->to != n->id);
    if (to && !cluster_version_may_send(n, to, m->kind))
        return;
    struct buf *out = peer_frame_begin(n->peers, c, WIRE_RAFT, 0);
    struct raft_msg sent = *m;
    if (!out)
        return;
    /* A node with a new data directory has not acknowledged the entries; the old directory had. */
    if (m->kind == RAFT_MSG_APPEND_REQ && (!to || peer_conns_is_another(n, to)))
        sent.hint_index = sent.hint_term = 0;
    (void)wire_raft_put(out, &sent, entries);
    (void)peer_frame_send(n->peers, c);
}

/* Returns an entry from the cache, or else from the reader; NULL: neither has it. The cache comes
 * first, because the disk may lack the last entries of a message, or still have the entries that
 * they replace. Waiting for the disk would not help while it is full. */
static struct log_entry *entry_find(struct node *n, const struct log_reader *l, uint64_t index)
{
    struct log_entry *e = entry_cache_get(&n->replication->cache, index);

    if (e || index < l->first || index - l->first >= l->count)
        return e;
    e = l->entries[index - l->first];
    return e->term == raft_term_at(n->replication->raft, index) ? e : NULL;
}

/* Sends the entries if all are in memory. Returns false otherwise. */
static bool send_append(struct node *n, const struct raft_msg *m, const struct log_reader *l)
{
    struct wire_entry small[64], *wire = small;
    uint32_t count = 0;

    ASSERT(m->kind == RAFT_MSG_APPEND_REQ && m->span.count > 0);
    ASSERT(n->view.role == RAFT_LEADER);
    ASSERT(m->term == n->view.hard.term);
    if (m->span.count > 64)
        wire = mem_must_alloc(mem_array_bytes(m->span.count, sizeof(*wire)));
    while (count < m->span.count) {
        const struct log_entry *e = entry_find(n, l, m->span.first + count);
        if (!e)
            break;
        wire[count++] = entry_cache_wire(e);
    }
    if (count == m->span.count)
        send_encoded(n, m, wire);
    if (wire != small)
        mem_free(wire);
    return count == m->span.count;
}

/* Returns true if the leader of that term would still send this message: the log may have changed
 * since the message was queued. */
static bool append_current(const struct node *n, const struct raft_msg *m)
{
    return n->view.role == RAFT_LEADER && n->view.hard.term == m->term &&
           m->span.first + m->span.count - 1 <= n->view.last_index;
}

/* Sends the queued messages of a member, until one needs entries from the disk. */
static void link_progress(struct node *n, struct member_link *link)
{
    while (link->count && !link->load.busy) {
        struct raft_msg *m = &link->queue[link->head];
        ASSERT(m->to == link->id);
        if (append_current(n, m) && !send_append(n, m, &link->load)) {
            link->load.ctx = link;
            log_reader_start(&link->load, n, m->span.first, m->span.count, SIZE_MAX);
            return;
        }
        link->head = (link->head + 1) % NODE_SEND_QUEUE_MAX;
        link->count--;
    }
}

static void link_loaded(struct log_reader *l)
{
    struct node *n = l->node;
    struct member_link *link = l->ctx;

    ASSERT(l == &link->load);
    if (link->count) {
        struct raft_msg *m = &link->queue[link->head];
        if (l->rc == 0 && append_current(n, m))
            (void)send_append(n, m, l); /* Raft repeats a lost message */
        link->head = (link->head + 1) % NODE_SEND_QUEUE_MAX;
        link->count--;
    }
    log_reader_free(l);
    if (n->phase == NODE_OPEN)
        link_progress(n, link);
}

void message_send(struct node *n, const struct raft_msg *m)
{
    struct member_link *link = link_find(n, m->to);

    /* Messages without entries do not wait for a large transfer. */
    if (m->kind != RAFT_MSG_APPEND_REQ || m->span.count == 0) {
        send_encoded(n, m, NULL);
        return;
    }
    if (!link || link->count == NODE_SEND_QUEUE_MAX)
        return;
    link->queue[(link->head + link->count) % NODE_SEND_QUEUE_MAX] = *m;
    link->count++;
    link_progress(n, link);
}

/* ---- one queue per member of the configuration ----------------------------------------------- */

static void link_drop(struct member_link *link)
{
    ASSERT(!link->load.busy);
    log_reader_free(&link->load);
    memset(link, 0, sizeof(*link));
}

void message_send_set_members(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    struct peer_member members[RAFT_NODES_MAX];
    uint32_t count = 0;

    for (uint32_t i = 0; conf && i < conf->count; i++) {
        const struct wire_member *m = &conf->members[i];
        if (m->id == n->id)
            continue;
        members[count].id = m->id;
        members[count].store_id = m->store_id;
        members[count].addr = m->addr;
        count++;
    }
    peer_members_set(n->peers, members, n->replication->is_paused ? 0 : count);
    /* A slot whose disk read has not ended is kept. It is used again if its member returns. */
    for (uint32_t i = 0; i < n->replication->link_count; i++)
        if (!conf_member_by_id(conf, n->replication->links[i].id))
            n->replication->links[i].count = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (link_find(n, members[i].id))
            continue;
        struct member_link *link = NULL;
        for (uint32_t j = 0; j < n->replication->link_count && !link; j++)
            if (!conf_member_by_id(conf, n->replication->links[j].id) &&
                !n->replication->links[j].load.busy)
                link = &n->replication->links[j];
        if (!link && n->replication->link_count < RAFT_NODES_MAX)
            link = &n->replication->links[n->replication->link_count++];
        /* All slots wait for disk reads of removed members: the next change tries again. */
        if (!link)
            continue;
        link_drop(link);
        link->id = members[i].id;
        link->load.done = link_loaded;
    }
}

void message_send_fini(struct node *n)
{
    for (uint32_t i = 0; i < n->replication->link_count; i++)
        link_drop(&n->replication->links[i]);
    n->replication->link_count = 0;
    mem_free(n->replication->deferred);
    n->replication->deferred = NULL;
}

/* ---- messages that depend on durable state --------------------------------------------------- */

/* While the disk hangs, each heartbeat can add a reply. Raft tolerates the loss of the oldest. */
enum { DEFERRED_MAX = 4096 };

void message_send_after_sync(struct node *n, const struct raft_msg *m, uint64_t seq)
{
    struct replication_module *r = n->replication;

    ASSERT(seq >= r->log.seq_stored);
    if (r->deferred_count == DEFERRED_MAX) {
        r->deferred_head = (r->deferred_head + 1) % r->deferred_cap;
        r->deferred_count--;
    }
    if (r->deferred_count == r->deferred_cap) {
        uint32_t cap = r->deferred_cap ? r->deferred_cap * 2 : 64;
        struct deferred_message *grown = mem_must_alloc(mem_array_bytes(cap, sizeof(*grown)));
        for (uint32_t i = 0; i < r->deferred_count; i++)
            grown[i] = r->deferred[(r->deferred_head + i) % r->deferred_cap];
        mem_free(r->deferred);
        r->deferred = grown;
        r->deferred_cap = cap;
        r->deferred_head = 0;
    }
    struct deferred_message *h =
        &r->deferred[(r->deferred_head + r->deferred_count) % r->deferred_cap];
    h->seq = seq;
    h->msg = *m;
    r->deferred_count++;
}

/* The queue is ordered by sequence number, so the first message decides. A deferred message of an
 * older term is dropped. */
void message_send_release_deferred(struct node *n)
{
    struct replication_module *r = n->replication;

    while (r->deferred_count) {
        struct deferred_message *h = &r->deferred[r->deferred_head];
        ASSERT(h->seq <= r->log.seq_pending);
        if (h->seq > r->log.seq_stored)
            return;
        struct raft_msg m = h->msg;
        r->deferred_head = (r->deferred_head + 1) % r->deferred_cap;
        r->deferred_count--;
        if (m.term >= n->view.hard.term)
            message_send(n, &m);
    }
}

void message_send_release_votes(struct node *n, uint64_t seq)
{
    struct replication_module *r = n->replication;
    uint32_t kept = 0;

    for (uint32_t i = 0; i < r->deferred_count; i++) {
        const struct deferred_message h = r->deferred[(r->deferred_head + i) % r->deferred_cap];
        const bool is_of_vote = h.msg.kind == RAFT_MSG_VOTE_REQ ||
                                h.msg.kind == RAFT_MSG_VOTE_RES ||
                                h.msg.kind == RAFT_MSG_PREVOTE_RES;
        if (!is_of_vote || h.seq > seq)
            r->deferred[(r->deferred_head + kept++) % r->deferred_cap] = h;
        else if (h.msg.term >= n->view.hard.term)
            message_send(n, &h.msg);
    }
    r->deferred_count = kept;
}
