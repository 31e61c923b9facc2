/* offline_log.c — finds out which entries of the log can be read, which are committed, and to which
 * databases they belong.
 *
 * A node does not store its commit index with each write. An entry is known to be committed if the commit
 * hint covers it; if a snapshot or the catalog has the index and the term of that entry or of a later one
 * (thesis §3.5, Log Matching); or if this node is the only voter. */
#include "offline_int.h"

#include <rq/log_store/read_only.h>
#include <rq/node/old_directory.h>
#include <rq/util/newer.h>

int offline_log_open(struct offline *o, struct err_text *why)
{
    char dir[OFFLINE_PATH_BYTES];
    struct log_store_recovered found;
    struct log_store_damage damage;
    const int rc =
        log_store_open_read_only(o->config.env, offline_path(o, WIRE_DEFAULT_ID, "raft", dir),
                                 &found, &damage, &o->log, why);

    if (rc == ERR_NOT_FOUND) {
        offline_report(o, OFFLINE_PROBLEM, NULL, "%s: the log is missing", dir);
        o->node.first_index = 1;
        o->absent_index = UINT64_MAX;
        return 0;
    }
    if (rc)
        return rc;
    o->node.identity = found.identity;
    o->node.term = found.hard.term;
    o->node.last_term = found.compacted_term;
    o->node.first_index = found.first_index;
    o->node.last_index = found.last_index;
    o->node.committed_index = max_u64(found.hinted_index, found.compacted_index);
    o->absent_index = damage.end_is_lost ? UINT64_MAX : found.compacted_index;
    offline_log_compare(o, found.hard.missing_index, 0);
    if (damage.first.text[0] != '\0')
        offline_report(o, OFFLINE_PROBLEM, NULL, "%s", damage.first.text);
    if (damage.end_is_lost)
        offline_report(o, OFFLINE_PROBLEM, NULL,
                       "the end of the log, after entry %" PRIu64 ", is lost", found.last_index);
    if (found.torn_tail_removed)
        offline_report(o, OFFLINE_NOTE, NULL,
                       "an incomplete write after entry %" PRIu64 " of the log is ignored",
                       found.last_index);
    if (found.hard_repaired)
        offline_report(o, OFFLINE_NOTE, NULL,
                       "%s: one of the two copies of term and vote is invalid", dir);
    return 0;
}

int offline_entry(struct offline *o, uint64_t index, log_store_visit_fn *visit, void *ctx)
{
    ASSERT(index >= o->node.first_index);
    ASSERT(index <= o->node.last_index);
    return log_store_inspect(o->log, index, 1, SIZE_MAX, visit, ctx);
}

static int term_get(void *term, uint64_t index, const struct wire_entry *e)
{
    (void)index;
    *(uint64_t *)term = e->term;
    return 0;
}

void offline_log_compare(struct offline *o, uint64_t index, uint64_t term)
{
    struct offline_node *n = &o->node;
    uint64_t logged = 0;

    if (index > n->last_index) {
        o->absent_index = max_u64(o->absent_index, index);
        return;
    }
    if (term == 0 || index < n->first_index || offline_entry(o, index, term_get, &logged) != 0)
        return;
    if (logged == term) {
        n->committed_index = max_u64(n->committed_index, index);
        return;
    }
    offline_report(o, OFFLINE_NOTE, NULL,
                   "entries %" PRIu64 " to %" PRIu64
                   " of the log are ignored: a later leader has replaced them",
                   index, n->last_index);
    n->last_index = index - 1;
    o->absent_index = max_u64(o->absent_index, index);
}

/* ---- all entries ----------------------------------------------------------------------------- */

struct scan {
    struct offline *offline;
    uint64_t conf_index;
};

static int entry_classify(void *ctx, uint64_t index, const struct wire_entry *e)
{
    const struct scan *s = ctx;
    struct offline_node *node = &s->offline->node;
    uint64_t *link = offline_link(s->offline, index);
    struct wire_conf conf;
    struct wire_cmd cmd;

    node->last_term = e->term;
    *link = LINK_NO_EFFECT;
    if (e->kind == RAFT_ENTRY_CONF && index > s->conf_index) {
        const int rc = wire_conf_get(e->payload, &conf);
        if (rc != 0)
            return rc;
        if (conf.version > CLUSTER_VERSION_MAX)
            return ERR_VERSION;
        if (!old_directory_conf_is_former(&conf, &node->conf, node->identity.cluster_id))
            node->conf = conf;
    }
    if (e->kind != RAFT_ENTRY_NORMAL)
        return 0;
    const int rc = wire_cmd_open(e->payload, true, &cmd);
    if (rc != 0)
        return rc;
    if (cmd.kind == WIRE_CMD_CATALOG)
        *link = LINK_CATALOG;
    else if (cmd.kind != WIRE_CMD_QUERY)
        *link = min_u64(wire_cmd_database(e->payload), LINK_NO_EFFECT);
    return 0;
}

static void losses_report(const struct offline *o)
{
    for (uint64_t index = o->node.first_index; index <= o->node.last_index; index++) {
        const uint64_t first = index;
        while (index <= o->node.last_index && *offline_link(o, index) == LINK_LOST)
            index++;
        if (index > first)
            offline_report(o, OFFLINE_PROBLEM, NULL,
                           "entries %" PRIu64 " to %" PRIu64 " of the log are lost", first,
                           index - 1);
    }
}

/* After a recovery with peers.json, the configuration in the log may be that of the former cluster. */
static bool is_only_voter(const struct offline_node *n)
{
    bool votes = false;

    for (uint32_t i = 0; i < n->conf.count; i++) {
        const struct wire_member *m = &n->conf.members[i];
        if (m->voter && m->store_id != n->identity.store_id)
            return false;
        votes |= m->voter;
    }
    return votes && n->conf.cluster_id == n->identity.cluster_id;
}

int offline_log_scan(struct offline *o, uint64_t conf_index, struct err_text *why)
{
    struct offline_node *n = &o->node;
    const uint64_t count = n->last_index + 1 - n->first_index;

    o->links = mem_zalloc(mem_array_bytes(count, sizeof(*o->links)));
    if (!o->links)
        return ERR_NOMEM;
    for (uint64_t index = n->first_index; index <= n->last_index; index++) {
        if (offline_progress(o, "reading the log", index - n->first_index, count) != 0)
            return ERR_CANCELED;
        const int rc = offline_entry(o, index, entry_classify, &(struct scan){o, conf_index});
        if (rc == ERR_VERSION)
            return err_set(why, rc, "%.300s/raft: entry %" PRIu64 " " NEWER_TEXT, o->config.dir,
                           index);
        if (rc != 0) {
            *offline_link(o, index) = LINK_LOST;
            o->absent_index = max_u64(o->absent_index, index);
        }
    }
    losses_report(o);
    /* An absent entry may have added a voter. */
    const bool has_all_entries = o->absent_index < n->first_index;
    if (n->committed_index > n->last_index || (has_all_entries && is_only_voter(n)))
        n->committed_index = n->last_index;
    o->end_index = o->config.only_committed ? n->committed_index : n->last_index;
    return 0;
}

void offline_log_link(struct offline *o)
{
    for (uint64_t index = o->end_index; index >= o->node.first_index; index--) {
        uint64_t *link = offline_link(o, index);
        struct found_database *d = *link < LINK_NO_EFFECT ? offline_find(o, *link) : NULL;
        if (!d)
            continue;
        *link = d->first_entry;
        d->first_entry = index;
        d->shown.entry_count += index > d->covered_index;
    }
}

uint64_t offline_log_next_absent(const struct offline *o, uint64_t index)
{
    if (index >= o->absent_index)
        return max_u64(index, o->node.last_index) + 1;
    do
        index++;
    while (index >= o->node.first_index && index <= o->node.last_index &&
           *offline_link(o, index) != LINK_LOST);
    return index;
}
