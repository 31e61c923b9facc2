/* conf_list.c — stores recent cluster configurations by log index, with names and addresses;
 * src/raft stores only member ids. At most one change can follow the committed configuration, so
 * old ones are dropped when new ones are added. */
#include "replication_module_int.h"
#include <rq/node/recovery.h>

void conf_list_push(struct node *n, uint64_t index, const struct wire_conf *conf)
{
    struct conf_list *c = &n->replication->confs;

    ASSERT(c->count == 0 || c->at[c->count - 1].index < index);
    if (c->count == NODE_CONFS_MAX) {
        memmove(&c->at[0], &c->at[1], sizeof(c->at[0]) * (NODE_CONFS_MAX - 1));
        c->count--;
    }
    c->at[c->count].index = index;
    c->at[c->count].conf = *conf;
    c->count++;
}

void conf_list_truncate(struct node *n, uint64_t index)
{
    struct conf_list *c = &n->replication->confs;

    while (c->count && c->at[c->count - 1].index >= index)
        c->count--;
}

const struct wire_conf *node_conf(const struct node *n)
{
    const struct conf_list *c = &n->replication->confs;

    return c->count ? &c->at[c->count - 1].conf : NULL;
}

const struct wire_conf *node_previous_conf(const struct node *n)
{
    const struct conf_list *confs = &n->replication->confs;

    return !n->view.conf_committed && confs->count >= 2 ? &confs->at[confs->count - 2].conf : NULL;
}

const struct wire_conf *conf_list_at(const struct node *n, uint64_t index, uint64_t *conf_index)
{
    const struct conf_list *c = &n->replication->confs;
    const struct wire_conf *conf = NULL;

    for (uint32_t i = 0; i < c->count && c->at[i].index <= index; i++) {
        *conf_index = c->at[i].index;
        conf = &c->at[i].conf;
    }
    return conf;
}

const struct wire_member *conf_member_by_id(const struct wire_conf *c, raft_id id)
{
    for (uint32_t i = 0; c && i < c->count; i++)
        if (c->members[i].id == id)
            return &c->members[i];
    return NULL;
}

const struct wire_member *conf_member_by_name(const struct wire_conf *c, struct slice name)
{
    for (uint32_t i = 0; c && i < c->count; i++)
        if (slice_equal_str(name, c->members[i].name))
            return &c->members[i];
    return NULL;
}

uint32_t conf_quorum(const struct wire_conf *conf)
{
    uint32_t voters = 0;

    for (uint32_t i = 0; i < conf->count; i++)
        voters += conf->members[i].voter;
    return voters / 2 + 1;
}
