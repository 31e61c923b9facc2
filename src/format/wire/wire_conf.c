/* wire_conf.c — format of the replicated configuration: members, their addresses and store ids.
 *
 * It is the payload of CONF entries and part of the snapshot record. It is stored, hence the
 * version.
 *
 *   0     1              2                     4       8         16
 *   | ver | former count | cluster version - 1 | count | cluster | members … | former clusters … |
 *     u8    u8             u16                   u32     u64
 *
 *   former:  u64 cluster (not 0), u64 last index; with ver 2 also u64 last term, u8 flags (1 copy)
 *   member:  u64 id, u64 store, u8 flags (1 voter, 2 replica), T name, T address
 *            (T: u16 length, bytes; ids ascend strictly)
 *
 * ver 2 is used only if a former cluster needs it. Such a recovery raises the cluster version. */
#include "wire_int.h"
#include <rq/util/assert.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>
#include <rq/wire.h>

enum { CONF_VERSION_FIRST = 1, CONF_VERSION = 2 };
enum { FLAG_VOTER = 1, FLAG_REPLICA = 2 };
enum { FORMER_FLAG_COPY = 1 };

/* Never change it: all members would get other ids. */
static const uint64_t member_id_seed = UINT64_C(0x7271206d656d6265);

raft_id wire_member_id(struct slice name)
{
    uint64_t id = prng_hash(member_id_seed, name.data, name.len);
    return id ? id : 1;
}

static uint8_t layout_of(const struct wire_conf *c)
{
    for (uint32_t i = 0; i < WIRE_FORMER_MAX; i++)
        if (c->former[i].last_term != 0 || c->former[i].is_copy)
            return CONF_VERSION;
    return CONF_VERSION_FIRST;
}

int wire_conf_put(struct buf *out, const struct wire_conf *c)
{
    ASSERT(c->count <= RAFT_NODES_MAX);
    uint32_t former_count = 0;
    while (former_count < WIRE_FORMER_MAX && c->former[former_count].cluster_id != 0)
        former_count++;
    wire_give_u8(out, layout_of(c));
    wire_give_u8(out, (uint8_t)former_count);
    wire_give_u16(out, (uint16_t)(c->version ? c->version - CLUSTER_VERSION_FIRST : 0));
    wire_give_u32(out, c->count);
    wire_give_u64(out, c->cluster_id);
    for (uint32_t i = 0; i < c->count; i++) {
        const struct wire_member *m = &c->members[i];
        ASSERT(i == 0 || c->members[i - 1].id < m->id);
        ASSERT(!(m->voter && m->replica));
        wire_give_u64(out, m->id);
        wire_give_u64(out, m->store_id);
        wire_give_u8(out, (uint8_t)((m->voter ? FLAG_VOTER : 0) | (m->replica ? FLAG_REPLICA : 0)));
        wire_give_text(out, slice_str(m->name), WIRE_NAME_MAX);
        wire_give_text(out, slice_str(m->addr), WIRE_ADDR_MAX);
    }
    for (uint32_t i = 0; i < former_count; i++) {
        wire_give_u64(out, c->former[i].cluster_id);
        wire_give_u64(out, c->former[i].last_index);
        if (layout_of(c) == CONF_VERSION_FIRST)
            continue;
        wire_give_u64(out, c->former[i].last_term);
        wire_give_u8(out, c->former[i].is_copy ? FORMER_FLAG_COPY : 0);
    }
    return out->failed;
}

static void take_string(struct wire_reader *r, char *dst, size_t max)
{
    const struct slice s = wire_take_text(r, max);
    if (!r->bad)
        (void)text_copy(dst, max + 1, s);
}

static void member_get(struct wire_reader *r, struct wire_member *m)
{
    memset(m, 0, sizeof(*m));
    m->id = wire_take_u64(r);
    m->store_id = wire_take_u64(r);
    uint8_t flags = wire_take_flags(r, FLAG_VOTER | FLAG_REPLICA);
    m->voter = (flags & FLAG_VOTER) != 0;
    m->replica = (flags & FLAG_REPLICA) != 0;
    take_string(r, m->name, WIRE_NAME_MAX);
    take_string(r, m->addr, WIRE_ADDR_MAX);
    if (m->name[0] == '\0' || (m->voter && m->replica) ||
        m->id != wire_member_id(slice_str(m->name)))
        r->bad = true;
}

int wire_conf_get(struct slice payload, struct wire_conf *c)
{
    struct wire_reader r = wire_reader_of(payload);

    memset(c, 0, sizeof(*c));
    const uint8_t layout = wire_take_u8(&r);
    if (layout < CONF_VERSION_FIRST || layout > CONF_VERSION)
        return layout > CONF_VERSION ? ERR_VERSION : ERR_PROTOCOL;
    uint32_t former_count = wire_take_u8(&r);
    c->version = (uint32_t)wire_take_u16(&r) + CLUSTER_VERSION_FIRST;
    c->count = wire_take_u32(&r);
    c->cluster_id = wire_take_u64(&r);
    if (r.bad || c->count > RAFT_NODES_MAX || former_count > WIRE_FORMER_MAX)
        return ERR_PROTOCOL;
    for (uint32_t i = 0; i < c->count; i++) {
        member_get(&r, &c->members[i]);
        if (i > 0 && c->members[i].id <= c->members[i - 1].id)
            return ERR_PROTOCOL;
    }
    for (uint32_t i = 0; i < former_count; i++) {
        c->former[i].cluster_id = wire_take_u64(&r);
        c->former[i].last_index = wire_take_u64(&r);
        if (c->former[i].cluster_id == 0)
            return ERR_PROTOCOL;
        if (layout == CONF_VERSION_FIRST)
            continue;
        c->former[i].last_term = wire_take_u64(&r);
        c->former[i].is_copy = wire_take_flags(&r, FORMER_FLAG_COPY) != 0;
    }
    return layout == layout_of(c) ? wire_reader_end(&r) : ERR_PROTOCOL;
}

void wire_conf_insert(struct wire_conf *c, const struct wire_member *m)
{
    uint32_t at = c->count;

    ASSERT(c->count < RAFT_NODES_MAX);
    for (; at > 0 && c->members[at - 1].id > m->id; at--)
        c->members[at] = c->members[at - 1];
    ASSERT(at == 0 || c->members[at - 1].id != m->id);
    c->members[at] = *m;
    c->count++;
}

const struct wire_member *wire_conf_next_by_name(const struct wire_conf *conf, const char *name)
{
    const struct wire_member *next = NULL;

    for (uint32_t i = 0; i < conf->count; i++) {
        const struct wire_member *m = &conf->members[i];
        if (strcmp(m->name, name) > 0 && (!next || strcmp(m->name, next->name) < 0))
            next = m;
    }
    return next;
}

const struct wire_former *wire_conf_former(const struct wire_conf *c, uint64_t cluster_id)
{
    for (uint32_t i = 0; cluster_id != 0 && i < WIRE_FORMER_MAX; i++)
        if (c->former[i].cluster_id == cluster_id)
            return &c->former[i];
    return NULL;
}

void wire_conf_to_raft(const struct wire_conf *c, raft_id self, uint64_t store_id,
                       struct raft_conf *out)
{
    ASSERT(c->count <= RAFT_NODES_MAX);
    memset(out, 0, sizeof(*out));
    out->count = c->count;
    for (uint32_t i = 0; i < c->count; i++) {
        const struct wire_member *m = &c->members[i];
        out->members[i].id = m->id;
        out->members[i].voter = m->voter;
        out->members[i].predecessor = m->id == self && m->store_id && m->store_id != store_id;
    }
}
