/* wire_msg.c — bodies of all frames except Raft messages and configurations.
 *
 * All integers are little-endian, in the order shown. T is a text (u16 length, bytes), B is u32
 * length, bytes.
 *
 *   snapshot    u64 transfer, u64 index, u32 next chunk, u8 window, u8 flags (1 zstd)
 *   snapshot reply
 *            u16 rc, u64 transfer, u32 chunk, u8 flags (1 packed), T error text, B bytes
 *   hello    u16 lowest protocol version, u16 highest, u64 cluster, u64 store, u64 id, u64 expected
 *            id, u64 expected store, T name, T raft address, T api url, T version, T sqlite; from
 *            version 9 on, u64 start; later versions may append fields
 *   join     u64 store, u8 flags (1 voter, 2 reservation), u64 serial, T name, T address, T user,
 *            T password
 *   answer   u16 rc, u64 cluster, T leader's address, T error text
 *   meta     u64 commit, u64 applied, u64 term, u8 flags (1 leader, 2 ready), T api url, T version;
 *            if members are behind: u8 count, and for each u64 id, u64 entries, u8 why
 *   member   T name, T user, T password
 *   upgrade  u32 cluster version, T user, T password
 *   index    u16 rc, u64 term, u64 index
 *   session  u8 flags (1 own, 2 has settings); if own: u32 settings, i64 rowid, i64 changes, i64
 *            total changes
 *   replay   u32 serial, u32 after, u8 flags (1 resumable, 2 records, 4 concurrent), 4 u64 seed
 *   forward  u8 kind, u8 level, u8 flags (1 further, 2 in parts, 4 repeated, 8 replay), u8 step, u32
 *            encode options, u64 timeout ms, u64 linearizable timeout ms, u64 db timeout ns, u64 wait
 *            index, u64 transaction, with flag 4 or 8 u64 begin index, with flag 8 replay, session,
 *            T user, T password, with flag 64 B privileges, B command
 *   forward reply
 *            u16 rc, u8 flags (1 more, 2 in transaction, 4 receipt), u8 outcome, session, u64 raft
 *            index, u64 queue, u64 sync, u64 quorum, u64 apply, u64 wait, u64 run ns, B error text, B
 *            encoded results, with flag 4 u32 receipt bytes
 *   forward pull
 *            u8 flags (1 stop, 2 cancel) */
#include "wire_int.h"
#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/text.h>
#include <rq/wire.h>
#include <rq/wire/privileges.h>

enum { FLAG_VOTER = 1, FLAG_RESERVE = 2, FLAG_RESTORES = 4 };
enum { FLAG_LEADER = 1, FLAG_READY = 2, FLAG_USAGE = 4, FLAG_SPARE = 16, FLAG_READING = 32 };
enum {
    FLAG_FURTHER = 1,
    FLAG_IN_PARTS = 2,
    FLAG_REPEATED = 4,
    FLAG_REPLAY = 8,
    FLAG_CLIENT = 16,
    FLAG_TOKEN = 32,
    FLAG_PRIVILEGES = 64
};
enum { FLAG_RESUMABLE = 1, FLAG_RECORDS = 2, FLAG_CONCURRENT = 4 };
enum { FLAG_MORE = 1, FLAG_IN_TRANSACTION = 2, FLAG_RECEIPT = 4, FLAG_SUSPENDED = 8 };
enum { FLAG_OWN = 1, FLAG_SETTINGS = 2, FLAG_TRANSACTION = 4 };
enum { FLAG_STOP = 1, FLAG_CANCEL = 2 };
enum { FLAG_ZSTD = 1, FLAG_LAST_RESORT = 2 };
enum { FLAG_PACKED = 1 };
/* The message ends with the name or the id of a database other than `default`. */
enum { FLAG_DATABASE = 128 };

/* u32 length and bytes. More bytes than a frame can contain are refused immediately. */
static void give_bytes(struct buf *out, struct slice s)
{
    if (s.len > LIMIT_PEER_FRAME_BYTES)
        wire_fail(out, ERR_TOO_BIG);
    wire_give_u32(out, (uint32_t)s.len);
    (void)buf_append_slice(out, s);
}

static struct slice take_bytes(struct wire_reader *r)
{
    return wire_take_slice(r, wire_take_u32(r));
}

static int32_t take_rc(struct wire_reader *r)
{
    int32_t rc = 0;
    if (wire_rc_get(wire_take_u16(r), &rc))
        r->bad = true;
    return rc;
}

int wire_hello_put(struct buf *out, const struct wire_hello *h)
{
    ASSERT(h->store_id != 0 && h->id != 0);
    ASSERT(h->protocol_min != 0 && h->protocol_min <= h->protocol_max);
    wire_give_u16(out, h->protocol_min);
    wire_give_u16(out, h->protocol_max);
    wire_give_u64(out, h->cluster_id);
    wire_give_u64(out, h->store_id);
    wire_give_u64(out, h->id);
    wire_give_u64(out, h->expect_id);
    wire_give_u64(out, h->expect_store_id);
    wire_give_text(out, h->name, WIRE_NAME_MAX);
    wire_give_text(out, h->raft_addr, WIRE_ADDR_MAX);
    wire_give_text(out, h->api_url, WIRE_ADDR_MAX);
    wire_give_text(out, h->version, WIRE_TEXT_MAX);
    wire_give_text(out, h->sqlite, WIRE_TEXT_MAX);
    wire_give_u64(out, h->start_id);
    return out->failed;
}

size_t wire_hello_bytes(const struct wire_hello *h)
{
    return 2 * 2 + 6 * 8 + 5 * 2 + h->name.len + h->raft_addr.len + h->api_url.len +
           h->version.len + h->sqlite.len;
}

int wire_hello_get(struct slice body, struct wire_hello *h)
{
    struct wire_reader r = wire_reader_of(body);

    h->protocol_min = wire_take_u16(&r);
    h->protocol_max = wire_take_u16(&r);
    h->cluster_id = wire_take_u64(&r);
    h->store_id = wire_take_u64(&r);
    h->id = wire_take_u64(&r);
    h->expect_id = wire_take_u64(&r);
    h->expect_store_id = wire_take_u64(&r);
    h->name = wire_take_text(&r, WIRE_NAME_MAX);
    h->raft_addr = wire_take_text(&r, WIRE_ADDR_MAX);
    h->api_url = wire_take_text(&r, WIRE_ADDR_MAX);
    h->version = wire_take_text(&r, WIRE_TEXT_MAX);
    h->sqlite = wire_take_text(&r, WIRE_TEXT_MAX);
    h->start_id = wire_take_u64(&r);
    if (h->protocol_min == 0 || h->protocol_min > h->protocol_max)
        r.bad = true;
    if (h->store_id == 0 || h->id == 0)
        r.bad = true;
    if (!r.bad && h->protocol_max > WIRE_PROTOCOL_MAX)
        return 0;
    return wire_reader_end(&r);
}

uint16_t wire_protocol_common(uint16_t min, uint16_t max, const struct wire_hello *h)
{
    uint16_t low = min > h->protocol_min ? min : h->protocol_min;
    uint16_t high = max < h->protocol_max ? max : h->protocol_max;
    return low <= high ? high : 0;
}

struct version_range wire_hello_versions(const struct wire_hello *h)
{
    struct version_range range = {0};

    if (h->protocol_max <= WIRE_PROTOCOL_OFFSET)
        return range;
    range.max = (uint32_t)h->protocol_max - WIRE_PROTOCOL_OFFSET;
    range.min = CLUSTER_VERSION_FIRST;
    if (h->protocol_min > WIRE_PROTOCOL_OFFSET)
        range.min = (uint32_t)h->protocol_min - WIRE_PROTOCOL_OFFSET;
    return range;
}

int wire_join_put(struct buf *out, const struct wire_join *j)
{
    ASSERT(j->store_id != 0);
    wire_give_u64(out, j->store_id);
    wire_give_u8(out, (uint8_t)((j->voter ? FLAG_VOTER : 0) | (j->reserve ? FLAG_RESERVE : 0) |
                                (j->restores ? FLAG_RESTORES : 0)));
    wire_give_u64(out, j->serial);
    wire_give_text(out, j->name, WIRE_NAME_MAX);
    wire_give_text(out, j->addr, WIRE_ADDR_MAX);
    wire_give_text(out, j->user, WIRE_USER_MAX);
    wire_give_text(out, j->password, WIRE_PASSWORD_MAX);
    return out->failed;
}

int wire_join_get(struct slice body, struct wire_join *j)
{
    struct wire_reader r = wire_reader_of(body);

    j->store_id = wire_take_u64(&r);
    unsigned flags = wire_take_flags(&r, FLAG_VOTER | FLAG_RESERVE | FLAG_RESTORES);
    j->voter = (flags & FLAG_VOTER) != 0;
    j->reserve = (flags & FLAG_RESERVE) != 0;
    j->restores = (flags & FLAG_RESTORES) != 0;
    j->serial = wire_take_u64(&r);
    j->name = wire_take_text(&r, WIRE_NAME_MAX);
    j->addr = wire_take_text(&r, WIRE_ADDR_MAX);
    j->user = wire_take_text(&r, WIRE_USER_MAX);
    j->password = wire_take_text(&r, WIRE_PASSWORD_MAX);
    if (j->store_id == 0 || j->name.len == 0 || j->addr.len == 0)
        r.bad = true;
    return wire_reader_end(&r);
}

int wire_member_request_put(struct buf *out, const struct wire_member_request *o)
{
    wire_give_text(out, o->name, WIRE_NAME_MAX);
    wire_give_text(out, o->user, WIRE_USER_MAX);
    wire_give_text(out, o->password, WIRE_PASSWORD_MAX);
    return out->failed;
}

int wire_member_request_get(struct slice body, struct wire_member_request *o)
{
    struct wire_reader r = wire_reader_of(body);

    o->name = wire_take_text(&r, WIRE_NAME_MAX);
    o->user = wire_take_text(&r, WIRE_USER_MAX);
    o->password = wire_take_text(&r, WIRE_PASSWORD_MAX);
    return wire_reader_end(&r);
}

int wire_upgrade_put(struct buf *out, const struct wire_upgrade *u)
{
    wire_give_u32(out, u->version);
    wire_give_text(out, u->user, WIRE_USER_MAX);
    wire_give_text(out, u->password, WIRE_PASSWORD_MAX);
    return out->failed;
}

int wire_upgrade_get(struct slice body, struct wire_upgrade *u)
{
    struct wire_reader r = wire_reader_of(body);

    u->version = wire_take_u32(&r);
    u->user = wire_take_text(&r, WIRE_USER_MAX);
    u->password = wire_take_text(&r, WIRE_PASSWORD_MAX);
    return wire_reader_end(&r);
}

/* Truncates an error text, but not inside of a UTF-8 sequence. */
static struct slice text_truncate(struct slice text, size_t max)
{
    if (text.len <= max)
        return text;
    size_t len = max;
    while (len > 0 && (text.data[len] & 0xC0) == 0x80)
        len--;
    return slice_of(text.data, len);
}

int wire_answer_put(struct buf *out, const struct wire_answer *a)
{
    wire_give_u16(out, wire_rc_put(a->rc));
    wire_give_u64(out, a->cluster_id);
    wire_give_text(out, a->leader_addr, WIRE_ADDR_MAX);
    wire_give_text(out, text_truncate(a->text, WIRE_TEXT_MAX), WIRE_TEXT_MAX);
    return out->failed;
}

int wire_answer_get(struct slice body, struct wire_answer *a)
{
    struct wire_reader r = wire_reader_of(body);

    a->rc = take_rc(&r);
    a->cluster_id = wire_take_u64(&r);
    a->leader_addr = wire_take_text(&r, WIRE_ADDR_MAX);
    a->text = wire_take_text(&r, WIRE_TEXT_MAX);
    return wire_reader_end(&r);
}

int wire_meta_put(struct buf *out, const struct wire_meta *m)
{
    wire_give_u64(out, m->commit_index);
    wire_give_u64(out, m->applied_index);
    wire_give_u64(out, m->term);
    wire_give_u8(out,
                 (uint8_t)((m->leader ? FLAG_LEADER : 0) | (m->ready ? FLAG_READY : 0) |
                           (m->usage.known ? FLAG_USAGE : 0) | (m->spare_bytes ? FLAG_SPARE : 0) |
                           (m->reading ? FLAG_READING : 0)));
    wire_give_text(out, m->api_url, WIRE_ADDR_MAX);
    wire_give_text(out, m->version, WIRE_TEXT_MAX);
    if (m->usage.known) {
        wire_give_u64(out, m->usage.disk_bytes);
        wire_give_u64(out, m->usage.memory_bytes);
        wire_give_u64(out, m->usage.contact_ms);
    }
    if (m->spare_bytes)
        wire_give_u64(out, m->spare_bytes);
    ASSERT(m->behind_count <= RAFT_NODES_MAX);
    if (m->behind_count)
        wire_give_u8(out, (uint8_t)m->behind_count);
    for (uint32_t i = 0; i < m->behind_count; i++) {
        wire_give_u64(out, m->behind[i].id);
        wire_give_u64(out, m->behind[i].entries);
        wire_give_u8(out, (uint8_t)m->behind[i].why);
    }
    return out->failed;
}

static void behind_get(struct wire_reader *r, struct wire_meta *m)
{
    m->behind_count = wire_take_u8(r);
    if (m->behind_count == 0 || m->behind_count > RAFT_NODES_MAX)
        r->bad = true;
    for (uint32_t i = 0; i < m->behind_count && !r->bad; i++) {
        struct wire_behind *b = &m->behind[i];
        b->id = wire_take_u64(r);
        b->entries = wire_take_u64(r);
        uint8_t why = wire_take_u8(r);
        b->why = (enum wire_behind_why)why;
        if (b->id == 0 || b->entries == 0 || why < WIRE_BEHIND_SILENT || why > WIRE_BEHIND_SLOW)
            r->bad = true;
    }
}

int wire_meta_get(struct slice body, struct wire_meta *m)
{
    struct wire_reader r = wire_reader_of(body);

    m->commit_index = wire_take_u64(&r);
    m->applied_index = wire_take_u64(&r);
    m->term = wire_take_u64(&r);
    uint8_t flags =
        wire_take_flags(&r, FLAG_LEADER | FLAG_READY | FLAG_USAGE | FLAG_SPARE | FLAG_READING);
    m->reading = (flags & FLAG_READING) != 0;
    m->leader = (flags & FLAG_LEADER) != 0;
    m->ready = (flags & FLAG_READY) != 0;
    m->api_url = wire_take_text(&r, WIRE_ADDR_MAX);
    m->version = wire_take_text(&r, WIRE_TEXT_MAX);
    m->usage = (struct wire_usage){.known = (flags & FLAG_USAGE) != 0};
    if (m->usage.known) {
        m->usage.disk_bytes = wire_take_u64(&r);
        m->usage.memory_bytes = wire_take_u64(&r);
        m->usage.contact_ms = wire_take_u64(&r);
    }
    m->spare_bytes = flags & FLAG_SPARE ? wire_take_u64(&r) : 0;
    r.bad = r.bad || ((flags & FLAG_SPARE) && m->spare_bytes == 0);
    m->behind_count = 0;
    if (!r.bad && r.left)
        behind_get(&r, m);
    return wire_reader_end(&r);
}

const char *wire_behind_text(enum wire_behind_why why)
{
    switch (why) {
    case WIRE_BEHIND_SILENT:
        return "it does not answer";
    case WIRE_BEHIND_OLDER:
        return "its data directory is an older copy: it gets the entries that it lost";
    case WIRE_BEHIND_SNAPSHOT:
        return "it receives a copy of the database";
    case WIRE_BEHIND_SLOW:
        return "it stores entries more slowly than they are written";
    }
    return "";
}

int wire_index_put(struct buf *out, const struct wire_index *a)
{
    ASSERT((a->rc == 0) == (a->term != 0) && (a->rc == 0) == (a->index != 0));
    wire_give_u16(out, wire_rc_put(a->rc));
    wire_give_u64(out, a->term);
    wire_give_u64(out, a->index);
    return out->failed;
}

int wire_index_get(struct slice body, struct wire_index *a)
{
    struct wire_reader r = wire_reader_of(body);

    a->rc = take_rc(&r);
    a->term = wire_take_u64(&r);
    a->index = wire_take_u64(&r);
    if ((a->rc == 0) != (a->term != 0) || (a->rc == 0) != (a->index != 0))
        r.bad = true;
    return wire_reader_end(&r);
}

void wire_give_session(struct buf *out, const struct wire_session *s)
{
    wire_give_u8(out, (uint8_t)((s->own ? FLAG_OWN : 0) | (s->has_settings ? FLAG_SETTINGS : 0) |
                                (s->transaction ? FLAG_TRANSACTION : 0)));
    if (!s->own)
        return;
    wire_give_u32(out, s->settings);
    wire_give_u64(out, (uint64_t)s->last_insert_rowid);
    wire_give_u64(out, (uint64_t)s->changes);
    wire_give_u64(out, (uint64_t)s->total_changes);
}

void wire_take_session(struct wire_reader *r, struct wire_session *s)
{
    uint8_t flags = wire_take_flags(r, FLAG_OWN | FLAG_SETTINGS | FLAG_TRANSACTION);

    *s = (struct wire_session){.own = (flags & FLAG_OWN) != 0,
                               .has_settings = (flags & FLAG_SETTINGS) != 0,
                               .transaction = (flags & FLAG_TRANSACTION) != 0};
    if (!s->own) {
        r->bad |= flags != 0;
        return;
    }
    s->settings = wire_take_u32(r);
    s->last_insert_rowid = (int64_t)wire_take_u64(r);
    s->changes = (int64_t)wire_take_u64(r);
    s->total_changes = (int64_t)wire_take_u64(r);
}

static void give_replay(struct buf *out, const struct wire_replay *p)
{
    wire_give_u32(out, p->serial);
    wire_give_u32(out, p->after);
    wire_give_u8(out,
                 (uint8_t)((p->resumable ? FLAG_RESUMABLE : 0) | (p->records ? FLAG_RECORDS : 0) |
                           (p->concurrent ? FLAG_CONCURRENT : 0)));
    for (size_t i = 0; i < WIRE_SEED_WORDS; i++)
        wire_give_u64(out, p->seed.words[i]);
}

static void take_replay(struct wire_reader *r, struct wire_replay *p)
{
    p->serial = wire_take_u32(r);
    p->after = wire_take_u32(r);
    const uint8_t flags = wire_take_flags(r, FLAG_RESUMABLE | FLAG_RECORDS | FLAG_CONCURRENT);
    p->resumable = (flags & FLAG_RESUMABLE) != 0;
    p->records = (flags & FLAG_RECORDS) != 0;
    p->concurrent = (flags & FLAG_CONCURRENT) != 0;
    for (size_t i = 0; i < WIRE_SEED_WORDS; i++)
        p->seed.words[i] = wire_take_u64(r);
    r->bad |= p->serial <= p->after;
}

static bool client_is_known(const struct wire_client *c)
{
    return c->address[0] != '\0' || c->program[0] != '\0';
}

static void give_client(struct buf *out, const struct wire_client *c)
{
    wire_give_text(out, slice_str(c->address), sizeof(c->address) - 1);
    wire_give_text(out, slice_str(c->program), sizeof(c->program) - 1);
}

static void take_client(struct wire_reader *r, struct wire_client *c)
{
    (void)text_copy(c->address, sizeof(c->address), wire_take_text(r, sizeof(c->address) - 1));
    (void)text_copy(c->program, sizeof(c->program), wire_take_text(r, sizeof(c->program) - 1));
    r->bad |= !client_is_known(c);
}

int wire_forward_put(struct buf *out, const struct wire_forward *f)
{
    ASSERT(f->kind >= WIRE_EXECUTE && f->kind <= WIRE_LEASE);
    ASSERT(f->level <= WIRE_LEVEL_AUTO && f->wait_index <= INT64_MAX);
    wire_give_u8(out, (uint8_t)f->kind);
    wire_give_u8(out, (uint8_t)f->level);
    wire_give_u8(
        out,
        (uint8_t)((f->further ? FLAG_FURTHER : 0) | (f->in_parts ? FLAG_IN_PARTS : 0) |
                  (f->repeated ? FLAG_REPEATED : 0) | (f->replay.serial ? FLAG_REPLAY : 0) |
                  (client_is_known(&f->client) ? FLAG_CLIENT : 0) |
                  (f->lease_token ? FLAG_TOKEN : 0) | (f->privileges.len ? FLAG_PRIVILEGES : 0) |
                  (f->database.len ? FLAG_DATABASE : 0)));
    wire_give_u8(out, (uint8_t)f->step);
    wire_give_u32(out, f->encode_options);
    wire_give_u64(out, f->timeout_ms);
    wire_give_u64(out, f->linearizable_timeout_ms);
    wire_give_u64(out, f->db_timeout_ns);
    wire_give_u64(out, f->wait_index);
    wire_give_u64(out, f->transaction);
    if (f->repeated || f->replay.serial)
        wire_give_u64(out, f->begin_index);
    if (f->replay.serial)
        give_replay(out, &f->replay);
    wire_give_session(out, &f->session);
    wire_give_text(out, f->user, WIRE_USER_MAX);
    wire_give_text(out, f->password, WIRE_PASSWORD_MAX);
    if (client_is_known(&f->client))
        give_client(out, &f->client);
    if (f->lease_token)
        wire_give_u64(out, f->lease_token);
    if (f->privileges.len)
        give_bytes(out, f->privileges);
    give_bytes(out, f->payload);
    if (f->database.len) {
        wire_give_text(out, f->database, WIRE_DATABASE_MAX);
        wire_give_u64(out, f->database_id);
    }
    return out->failed;
}

int wire_forward_get(struct slice body, struct wire_forward *f)
{
    struct wire_reader r = wire_reader_of(body);
    uint8_t kind = wire_take_u8(&r);
    uint8_t level = wire_take_u8(&r);

    uint8_t flags =
        wire_take_flags(&r, FLAG_FURTHER | FLAG_IN_PARTS | FLAG_REPEATED | FLAG_REPLAY |
                                FLAG_CLIENT | FLAG_TOKEN | FLAG_PRIVILEGES | FLAG_DATABASE);
    f->repeated = (flags & FLAG_REPEATED) != 0;
    f->further = (flags & FLAG_FURTHER) != 0;
    f->in_parts = (flags & FLAG_IN_PARTS) != 0;
    uint8_t step = wire_take_u8(&r);
    f->encode_options = wire_take_u32(&r);
    f->timeout_ms = wire_take_u64(&r);
    f->linearizable_timeout_ms = wire_take_u64(&r);
    f->db_timeout_ns = wire_take_u64(&r);
    f->wait_index = wire_take_u64(&r);
    f->transaction = wire_take_u64(&r);
    f->begin_index = flags & (FLAG_REPEATED | FLAG_REPLAY) ? wire_take_u64(&r) : 0;
    f->replay = (struct wire_replay){0};
    if (flags & FLAG_REPLAY)
        take_replay(&r, &f->replay);
    wire_take_session(&r, &f->session);
    f->user = wire_take_text(&r, WIRE_USER_MAX);
    f->password = wire_take_text(&r, WIRE_PASSWORD_MAX);
    f->client = (struct wire_client){0};
    if (flags & FLAG_CLIENT)
        take_client(&r, &f->client);
    f->lease_token = flags & FLAG_TOKEN ? wire_take_u64(&r) : 0;
    r.bad |= (flags & FLAG_TOKEN) && f->lease_token == 0;
    f->privileges = flags & FLAG_PRIVILEGES ? take_bytes(&r) : slice_of(NULL, 0);
    r.bad |= (flags & FLAG_PRIVILEGES) &&
             (f->privileges.len == 0 || !wire_privileges_are_valid(f->privileges));
    f->payload = take_bytes(&r);
    f->database = flags & FLAG_DATABASE ? wire_take_database(&r) : slice_of(NULL, 0);
    f->database_id = f->database.len ? wire_take_u64(&r) : 0;
    r.bad |= (flags & FLAG_DATABASE) && f->database.len == 0;
    if (kind < WIRE_EXECUTE || kind > WIRE_LEASE || level > WIRE_LEVEL_AUTO ||
        f->wait_index > INT64_MAX)
        return ERR_PROTOCOL;
    if (step > WIRE_STEP_ROLLBACK || (step != 0) != (f->transaction != 0) ||
        (step != 0 && ((kind != WIRE_REQUEST && kind != WIRE_PAGES) || !f->session.own)))
        return ERR_PROTOCOL;
    f->step = (enum wire_step)step;
    f->kind = (enum wire_request_kind)kind;
    f->level = (enum wire_level)level;
    return wire_reader_end(&r);
}

static uint64_t take_database_id(struct wire_reader *r, unsigned flags)
{
    const uint64_t id = flags & FLAG_DATABASE ? wire_take_u64(r) : 0;

    r->bad |= (flags & FLAG_DATABASE) && id == 0;
    return id;
}

int wire_forward_answer_put(struct buf *out, const struct wire_forward_answer *a)
{
    ASSERT(a->rc == 0 || !a->more);
    wire_give_u16(out, wire_rc_put(a->rc));
    wire_give_u8(
        out,
        (uint8_t)((a->more ? FLAG_MORE : 0) | (a->in_transaction ? FLAG_IN_TRANSACTION : 0) |
                  (a->is_suspended ? FLAG_SUSPENDED : 0) | (a->receipt_bytes ? FLAG_RECEIPT : 0) |
                  (a->database_id ? FLAG_DATABASE : 0)));
    wire_give_u8(out, (uint8_t)a->outcome);
    wire_give_session(out, &a->session);
    wire_give_u64(out, a->raft_index);
    wire_give_u64(out, a->phases.queue_ns);
    wire_give_u64(out, a->phases.sync_ns);
    wire_give_u64(out, a->phases.quorum_ns);
    wire_give_u64(out, a->phases.apply_ns);
    wire_give_u64(out, a->phases.wait_ns);
    wire_give_u64(out, a->phases.run_ns);
    give_bytes(out, a->text);
    give_bytes(out, a->body);
    if (a->receipt_bytes)
        wire_give_u32(out, a->receipt_bytes);
    if (a->database_id)
        wire_give_u64(out, a->database_id);
    return out->failed;
}

int wire_forward_answer_get(struct slice body, struct wire_forward_answer *a)
{
    struct wire_reader r = wire_reader_of(body);

    a->rc = take_rc(&r);
    uint8_t flags = wire_take_flags(&r, FLAG_MORE | FLAG_IN_TRANSACTION | FLAG_RECEIPT |
                                            FLAG_SUSPENDED | FLAG_DATABASE);
    a->more = (flags & FLAG_MORE) != 0;
    a->in_transaction = (flags & FLAG_IN_TRANSACTION) != 0;
    a->is_suspended = (flags & FLAG_SUSPENDED) != 0;
    a->outcome = (enum wire_outcome)wire_take_u8(&r);
    wire_take_session(&r, &a->session);
    a->raft_index = wire_take_u64(&r);
    a->phases.queue_ns = wire_take_u64(&r);
    a->phases.sync_ns = wire_take_u64(&r);
    a->phases.quorum_ns = wire_take_u64(&r);
    a->phases.apply_ns = wire_take_u64(&r);
    a->phases.wait_ns = wire_take_u64(&r);
    a->phases.run_ns = wire_take_u64(&r);
    a->text = take_bytes(&r);
    a->body = take_bytes(&r);
    a->receipt_bytes = flags & FLAG_RECEIPT ? wire_take_u32(&r) : 0;
    r.bad |= (flags & FLAG_RECEIPT) && a->receipt_bytes == 0;
    a->database_id = take_database_id(&r, flags);
    if ((a->rc != 0 && a->more) || a->outcome > WIRE_OUTCOME_EXECUTED)
        r.bad = true;
    return wire_reader_end(&r);
}

int wire_forward_pull_put(struct buf *out, const struct wire_forward_pull *p)
{
    wire_give_u8(out, (p->stop ? FLAG_STOP : 0) | (p->cancel ? FLAG_CANCEL : 0));
    return out->failed;
}

int wire_forward_pull_get(struct slice body, struct wire_forward_pull *p)
{
    struct wire_reader r = wire_reader_of(body);

    unsigned flags = wire_take_flags(&r, FLAG_STOP | FLAG_CANCEL);
    p->stop = (flags & FLAG_STOP) != 0;
    p->cancel = (flags & FLAG_CANCEL) != 0;
    return wire_reader_end(&r);
}

int wire_snapshot_req_put(struct buf *out, const struct wire_snapshot_req *q)
{
    ASSERT(q->window != 0);
    wire_give_u64(out, q->transfer);
    wire_give_u64(out, q->index);
    wire_give_u32(out, q->next);
    wire_give_u8(out, q->window);
    wire_give_u8(out, (q->zstd ? FLAG_ZSTD : 0) | (q->last_resort ? FLAG_LAST_RESORT : 0) |
                          (q->database_id ? FLAG_DATABASE : 0));
    give_bytes(out, q->summary);
    if (q->database_id)
        wire_give_u64(out, q->database_id);
    return out->failed;
}

int wire_snapshot_req_get(struct slice body, struct wire_snapshot_req *q)
{
    struct wire_reader r = wire_reader_of(body);

    q->transfer = wire_take_u64(&r);
    q->index = wire_take_u64(&r);
    q->next = wire_take_u32(&r);
    q->window = wire_take_u8(&r);
    unsigned flags = wire_take_flags(&r, FLAG_ZSTD | FLAG_LAST_RESORT | FLAG_DATABASE);
    q->zstd = (flags & FLAG_ZSTD) != 0;
    q->last_resort = (flags & FLAG_LAST_RESORT) != 0;
    q->summary = take_bytes(&r);
    q->database_id = take_database_id(&r, flags);
    if (q->window == 0 || (q->transfer == 0 && q->next != 0))
        r.bad = true;
    return wire_reader_end(&r);
}

int wire_snapshot_res_put(struct buf *out, const struct wire_snapshot_res *res)
{
    wire_give_u16(out, wire_rc_put(res->rc));
    wire_give_u64(out, res->transfer);
    wire_give_u32(out, res->seq);
    wire_give_u8(out, res->packed ? FLAG_PACKED : 0);
    wire_give_text(out, text_truncate(res->text, WIRE_TEXT_MAX), WIRE_TEXT_MAX);
    give_bytes(out, res->chunk);
    return out->failed;
}

int wire_snapshot_res_get(struct slice body, struct wire_snapshot_res *res)
{
    struct wire_reader r = wire_reader_of(body);

    res->rc = take_rc(&r);
    res->transfer = wire_take_u64(&r);
    res->seq = wire_take_u32(&r);
    res->packed = wire_take_flags(&r, FLAG_PACKED) != 0;
    res->text = wire_take_text(&r, WIRE_TEXT_MAX);
    res->chunk = take_bytes(&r);
    if (res->rc ? res->chunk.len != 0 : res->chunk.len == 0 || res->transfer == 0)
        r.bad = true;
    return wire_reader_end(&r);
}
