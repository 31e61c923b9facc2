/* otlp_encode.c — writes an ExportMetricsServiceRequest. Sources: metrics.proto of
 * opentelemetry-proto, and protobuf.dev/programming-guides/encoding. */
#include "otlp_int.h"

#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <stdio.h>

/* Field numbers; each enum is one message type. */
enum { REQUEST_METRICS = 1 };
enum { METRICS_RESOURCE = 1, METRICS_SCOPED = 2 };
enum { RESOURCE_ATTRIBUTE = 1 };
enum { ATTRIBUTE_KEY = 1, ATTRIBUTE_VALUE = 2 };
enum { VALUE_STRING = 1 };
enum { SCOPED_SCOPE = 1, SCOPED_METRIC = 2 };
enum { SCOPE_NAME = 1 };
enum { METRIC_NAME = 1, METRIC_UNIT = 3, METRIC_GAUGE = 5, METRIC_SUM = 7 };
enum { DATA_POINT = 1, DATA_TEMPORALITY = 2, DATA_MONOTONIC = 3 };
enum { POINT_START = 2, POINT_TIME = 3, POINT_INTEGER = 6 };

enum { TYPE_VARINT, TYPE_FIXED64, TYPE_LENGTH };
enum { CUMULATIVE = 2, GRPC_PREFIX_BYTES = 5, VARINT_BYTES_MAX = 10, NAME_BYTES = 128 };

/* ---- protobuf -------------------------------------------------------------------------------- */

static void tag_put(struct buf *b, int field, int type)
{
    ASSERT(field < 16);
    (void)buf_append_byte(b, (uint8_t)(field << 3 | type));
}

static void small_put(struct buf *b, int field, uint8_t value)
{
    ASSERT(value < 0x80);
    tag_put(b, field, TYPE_VARINT);
    (void)buf_append_byte(b, value);
}

static void fixed_put(struct buf *b, int field, uint64_t value)
{
    uint8_t bytes[sizeof(value)];

    put_u64(bytes, value);
    tag_put(b, field, TYPE_FIXED64);
    (void)buf_append(b, bytes, sizeof(bytes));
}

/* Begins a field with a length. Returns the offset of its content, for field_end. */
static size_t field_begin(struct buf *b, int field)
{
    tag_put(b, field, TYPE_LENGTH);
    return buf_len(b);
}

/* Inserts the length before the content. */
static void field_end(struct buf *b, size_t offset)
{
    uint8_t varint[VARINT_BYTES_MAX];
    size_t len = buf_len(b) - offset, rest = len, count = 0;

    for (; rest >= 0x80; rest >>= 7)
        varint[count++] = (uint8_t)(rest | 0x80);
    varint[count++] = (uint8_t)rest;
    if (buf_append(b, varint, count) != 0)
        return;
    memmove(b->data + offset + count, b->data + offset, len);
    memcpy(b->data + offset, varint, count);
}

static void text_put(struct buf *b, int field, const char *text)
{
    size_t offset = field_begin(b, field);
    (void)buf_append_str(b, text);
    field_end(b, offset);
}

/* ---- type and unit, from the name ------------------------------------------------------------ */

static bool ends_with(const char *name, const char *end)
{
    return strlen(name) >= strlen(end) && strcmp(name + strlen(name) - strlen(end), end) == 0;
}

static bool is_gauge(const char *name)
{
    return strstr(name, "duration") || strstr(name, ".last_") || ends_with(name, "_size") ||
           ends_with(name, "_ratio") || strstr(name, ".compact_frames_") ||
           ends_with(name, ".reap_snapshots") || ends_with(name, ".reap_wals");
}

static const char *unit_of(const char *name)
{
    if (strstr(name, "duration"))
        return ends_with(name, "_us") ? "us" : "ms";
    if (ends_with(name, "_bytes") || ends_with(name, "_wal_size") ||
        ends_with(name, ".persist_size"))
        return "By";
    return ends_with(name, "_ratio") ? "1" : "";
}

/* ---- messages -------------------------------------------------------------------------------- */

struct encoder {
    struct buf *out;
    int64_t start_ns, now_ns;
};

static void metric_put(void *to, const char *map, struct slice key, uint64_t value)
{
    const struct encoder *e = to;
    struct buf *b = e->out;
    char name[NAME_BYTES];

    (void)snprintf(name, sizeof(name), "rqlite.%s.%.*s", map, (int)key.len, (const char *)key.data);
    bool gauge = is_gauge(name);
    size_t metric = field_begin(b, SCOPED_METRIC);
    text_put(b, METRIC_NAME, name);
    text_put(b, METRIC_UNIT, unit_of(name));
    size_t data = field_begin(b, gauge ? METRIC_GAUGE : METRIC_SUM);
    size_t point = field_begin(b, DATA_POINT);
    fixed_put(b, POINT_START, (uint64_t)e->start_ns);
    fixed_put(b, POINT_TIME, (uint64_t)e->now_ns);
    fixed_put(b, POINT_INTEGER, value);
    field_end(b, point);
    if (!gauge) {
        small_put(b, DATA_TEMPORALITY, CUMULATIVE);
        small_put(b, DATA_MONOTONIC, true);
    }
    field_end(b, data);
    field_end(b, metric);
}

static void attribute_put(struct buf *b, const char *key, const char *text)
{
    size_t attribute = field_begin(b, RESOURCE_ATTRIBUTE);
    text_put(b, ATTRIBUTE_KEY, key);
    size_t value = field_begin(b, ATTRIBUTE_VALUE);
    text_put(b, VALUE_STRING, text);
    field_end(b, value);
    field_end(b, attribute);
}

void otlp_encode(const struct otlp_config *config, int64_t start_ns, int64_t now_ns,
                 struct buf *out)
{
    static const uint8_t prefix[GRPC_PREFIX_BYTES]; /* 0: not compressed; length, big-endian */
    struct encoder e = {out, start_ns, now_ns};

    ASSERT(out->end == 0);
    (void)buf_append(out, prefix, sizeof(prefix));
    size_t metrics = field_begin(out, REQUEST_METRICS);
    size_t resource = field_begin(out, METRICS_RESOURCE);
    attribute_put(out, "service.name", "rqlite");
    attribute_put(out, "service.version", config->version);
    attribute_put(out, "service.instance.id", config->node_id);
    field_end(out, resource);
    size_t scoped = field_begin(out, METRICS_SCOPED);
    size_t scope = field_begin(out, SCOPED_SCOPE);
    text_put(out, SCOPE_NAME, "rqlited");
    field_end(out, scope);
    config->collect(config->ctx, metric_put, &e);
    field_end(out, scoped);
    field_end(out, metrics);
    if (!out->failed)
        put_be32(out->data + 1, (uint32_t)(buf_len(out) - sizeof(prefix)));
}
