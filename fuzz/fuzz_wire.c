/* fuzz_wire.c — fuzzes the decoders of wire.h. The first byte selects the decoder.
 *
 * The encoder must reproduce each accepted input byte for byte, because the formats are canonical.
 * A payload that wire_cmd_open accepts can be iterated to its end. */
#include "fuzz_int.h"
#include <rq/catalog.h>
#include <rq/util/assert.h>
#include <rq/wire.h>
#include <rq/wire/joined.h>
#include <rq/wire/lease.h>
#include <rq/wire/replay.h>
#include <rq/wire/speed.h>

enum { OUT_MAX = 1 << 20 };

static void same(const struct buf *out, struct slice in)
{
    ASSERT(out->failed == 0);
    ASSERT(slice_equal(buf_slice(out), in));
}

static void fuzz_frame(struct slice in, struct buf *out)
{
    struct wire_frame f;
    size_t used = 0, need = 0;

    int rc = wire_frame_get(in, &f, &used, &need);
    ASSERT(rc != ERR_EOF || need > in.len);
    if (rc)
        return;
    ASSERT(used <= in.len);
    ASSERT(f.body.len + WIRE_FRAME_HEADER == used);
    ASSERT(wire_frame_put(out, f.kind, f.stream, f.body) == 0);
    same(out, slice_of(in.data, used));
}

struct entries {
    struct wire_entry entry[RAFT_ENTRIES_PER_STEP];
    uint32_t count;
};

static int collect(void *ctx, uint64_t index, const struct wire_entry *e)
{
    struct entries *es = ctx;

    ASSERT(index > 0);
    ASSERT(es->count < RAFT_ENTRIES_PER_STEP);
    es->entry[es->count++] = *e;
    return 0;
}

static void fuzz_raft(struct slice in, struct buf *out)
{
    static struct entries es;
    struct raft_msg m;

    es.count = 0;
    if (wire_raft_get(in, &m, collect, &es))
        return;
    ASSERT(es.count == m.span.count);
    (void)wire_raft_put(out, &m, es.entry);
    same(out, in);
}

static void fuzz_conf(struct slice in, struct buf *out)
{
    static struct wire_conf c;
    struct raft_conf r;

    if (wire_conf_get(in, &c))
        return;
    wire_conf_to_raft(&c, 1, 1, &r);
    (void)wire_conf_put(out, &c);
    same(out, in);
}

static void copy_statements(struct wire_cmd *c, struct buf *out)
{
    struct wire_param p;
    struct slice sql;
    uint32_t params;

    while (wire_cmd_next(c, &sql, &params) == 0) {
        wire_cmd_statement(out, sql);
        while (wire_cmd_next_param(c, &p) == 0)
            wire_cmd_param(out, &p);
    }
}

/* What was built from c is what c was read from. Wall clock, seed and checksum are the sealer's. */
static void same_cmd(const struct buf *out, struct slice in)
{
    ASSERT(buf_len(out) == in.len);
    ASSERT(memcmp(buf_slice(out).data + WIRE_CMD_HEAD, in.data + WIRE_CMD_HEAD,
                  in.len - WIRE_CMD_HEAD - 4) == 0);
}

/* Leaves the payload in out. */
static void change_apply(struct catalog *c, const struct wire_catalog_change *change,
                         struct buf *out, struct wire_cmd *cmd)
{
    struct err_text why;

    buf_truncate(out, 0);
    ASSERT(wire_cmd_catalog(out, change) == 0);
    ASSERT(wire_cmd_open(buf_slice(out), false, cmd) == 0);
    (void)catalog_apply(c, cmd, c->index + 1, &why);
}

static struct catalog catalog_of_a_and_b(struct buf *out)
{
    struct wire_catalog_change change = {.operation = WIRE_CATALOG_CREATE, .name = slice_str("a")};
    struct catalog c = {0};
    struct wire_cmd cmd;

    change_apply(&c, &change, out, &cmd);
    change.name = slice_str("b");
    change_apply(&c, &change, out, &cmd);
    return c;
}

/* Each record can be found, and a node that stores the catalog can load it again. */
static void catalog_check_and_free(struct catalog *c, struct buf *out)
{
    struct catalog loaded = {0};

    for (uint32_t i = 0; i < c->count; i++) {
        const struct catalog_record *r = c->by_id[i];
        ASSERT(catalog_find(c, slice_str(r->database.name)) == r);
        ASSERT(catalog_find_id(c, r->database.id) == r);
    }
    buf_truncate(out, 0);
    ASSERT(catalog_encode(c, 0, out) == 0);
    ASSERT(catalog_merge(&loaded, buf_slice(out), true) == 0);
    ASSERT(loaded.count == c->count);
    ASSERT(loaded.leases.count == c->leases.count);
    catalog_fini(&loaded);
    catalog_fini(c);
}

static void fuzz_catalog_change(struct slice in, struct buf *out)
{
    struct wire_catalog_change change;
    struct wire_cmd cmd;

    if (wire_catalog_change_get(in, &change))
        return;
    struct catalog c = catalog_of_a_and_b(out);
    change_apply(&c, &change, out, &cmd);
    ASSERT(slice_equal(cmd.body, in));
    catalog_check_and_free(&c, out);
}

static void fuzz_catalog(struct slice in, struct buf *out)
{
    struct catalog c = catalog_of_a_and_b(out);

    if (catalog_merge(&c, in, false)) {
        ASSERT(c.index == 2);
        ASSERT(c.count == 2);
    }
    catalog_check_and_free(&c, out);
}

static void copy_joined_table(const struct wire_cmd *c, struct buf *out)
{
    struct wire_joined joined;
    uint32_t count = 0;

    for (wire_joined_open(c, &joined); wire_joined_next(&joined);)
        count++;
    wire_joined_begin(out, count);
    wire_joined_open(c, &joined);
    for (const struct wire_cmd *request; (request = wire_joined_next(&joined));)
        wire_joined_add(out, request->statement_count, request->flags & WIRE_CMD_TRANSACTION);
}

static void fuzz_cmd(struct slice in, struct buf *out)
{
    /* All other flags are set by the functions for the condition, or by the leader. */
    uint16_t given =
        WIRE_CMD_TRANSACTION | WIRE_CMD_QUEUED | WIRE_CMD_MAINTENANCE | WIRE_CMD_LOAD_TEXT;
    struct wire_cmd c, condition;

    if (wire_cmd_open(in, false, &c))
        return;
    if (c.kind == WIRE_CMD_CATALOG) {
        fuzz_catalog_change(c.body, out);
        ASSERT(buf_len(out) > 0);
        return;
    }
    if (wire_cmd_loads(&c)) {
        ASSERT(wire_cmd_load(out, c.kind, &c.load) == 0);
        struct wire_cmd again;
        ASSERT(wire_cmd_open(buf_slice(out), false, &again) == 0);
        ASSERT(wire_load_chunk_bytes(&again.load) == wire_load_chunk_bytes(&c.load));
        /* A chunk may contain pages of zeros, which the encoder omits. */
        if (c.load.zero_pages || !again.load.zero_pages)
            same_cmd(out, in);
        return;
    }
    wire_cmd_begin(out, c.kind, (uint16_t)(c.flags & given), c.idempotency_key);
    if (c.flags & WIRE_CMD_JOINED)
        copy_joined_table(&c, out);
    if (c.flags & WIRE_CMD_RECORD)
        wire_cmd_record(out, c.record);
    if (c.flags & WIRE_CMD_IF_INDEX)
        wire_cmd_if_index(out, c.if_index);
    if (c.flags & WIRE_CMD_IF) {
        wire_cmd_if_open(&c, &condition);
        wire_cmd_if_begin(out, (c.flags & WIRE_CMD_IS) != 0);
        copy_statements(&condition, out);
        wire_cmd_if_end(out);
    }
    copy_statements(&c, out);
    ASSERT(wire_cmd_finish(out) == 0);
    same_cmd(out, in);
}

/* Decoders of small bodies: accepted, then encoded, gives the same. */
#define FUZZ_BODY(name)                                                                            \
    static void fuzz_##name(struct slice in, struct buf *out)                                      \
    {                                                                                              \
        struct wire_##name body;                                                                   \
        if (wire_##name##_get(in, &body))                                                          \
            return;                                                                                \
        (void)wire_##name##_put(out, &body);                                                       \
        same(out, in);                                                                             \
    }

/* The decoder skips fields that later versions append. */
static void fuzz_hello(struct slice in, struct buf *out)
{
    struct wire_hello h;

    if (wire_hello_get(in, &h))
        return;
    (void)wire_hello_put(out, &h);
    if (h.protocol_max > WIRE_PROTOCOL_MAX && in.len > buf_len(out))
        in.len = buf_len(out);
    same(out, in);
}

FUZZ_BODY(join)
FUZZ_BODY(answer)
FUZZ_BODY(meta)
FUZZ_BODY(index)
FUZZ_BODY(forward)
FUZZ_BODY(forward_answer)
FUZZ_BODY(member_request)
FUZZ_BODY(upgrade)
FUZZ_BODY(handover)
FUZZ_BODY(lease_request)
FUZZ_BODY(lease_reply)

static void receipt_copy(const struct wire_receipt *r, struct buf *out)
{
    struct buf rowids;

    ASSERT(r->digests.len % WIRE_DIGEST_BYTES == 0);
    buf_init(&rowids, OUT_MAX);
    for (size_t i = 0; i < r->rowids.len / WIRE_ROWID_BYTES; i++)
        wire_rowid_put(&rowids, wire_rowid_at(r->rowids, i));
    wire_receipt_begin(out, r);
    (void)buf_append_slice(out, r->digests);
    wire_receipt_end(out, buf_slice(&rowids));
    buf_fini(&rowids);
}

/* A replay executes each step before it decodes the next one, so each valid prefix counts. */
static void fuzz_record(struct slice in, struct buf *out)
{
    struct slice rest = in, payload;
    struct wire_session first;
    struct wire_receipt r;

    if (wire_record_open(&rest, &first))
        return;
    while (rest.len > 0 && wire_record_next(&rest, &payload, &r) == 0) {
        struct buf receipt;
        ASSERT(!wire_cmd_has_record(payload));
        buf_init(&receipt, OUT_MAX);
        receipt_copy(&r, &receipt);
        wire_record_append(out, &first, payload, buf_slice(&receipt));
        buf_fini(&receipt);
        same(out, slice_of(in.data, in.len - rest.len));
    }
}

static void fuzz_speed(struct slice in, struct buf *out)
{
    struct wire_speed_message m;

    if (wire_speed_get(in, &m) == 0 && wire_speed_put(out, &m) == 0)
        same(out, in);
}

static void (*const targets[])(struct slice, struct buf *) = {
    fuzz_frame,          fuzz_raft,          fuzz_conf,           fuzz_cmd,
    fuzz_hello,          fuzz_join,          fuzz_meta,           fuzz_forward,
    fuzz_forward_answer, fuzz_answer,        fuzz_member_request, fuzz_index,
    fuzz_catalog_change, fuzz_catalog,       fuzz_handover,       fuzz_record,
    fuzz_speed,          fuzz_lease_request, fuzz_lease_reply,    fuzz_upgrade,
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf out;

    if (size == 0)
        return 0;
    buf_init(&out, OUT_MAX);
    targets[data[0] % (sizeof(targets) / sizeof(targets[0]))](slice_of(data + 1, size - 1), &out);
    buf_fini(&out);
    return 0;
}
