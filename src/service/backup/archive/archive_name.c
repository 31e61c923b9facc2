/* archive_name.c — the names of objects (internals/backups.md, "Objects"). Pure.
 *
 *   cluster-database-last-base-time-term-detail-extra-extra-extra-stretch-keys-checksum.kind[.age][.vN]
 *
 * N is the cluster version, unless that is the first one. All releases keep the cluster at the start
 * and the version at the end. */
#include "archive_int.h"

#include <rq/util/hex.h>
#include <rq/util/text.h>
#include <stdlib.h>

static const char extensions[ARCHIVE_KINDS][12] = {
    [ARCHIVE_IMAGE] = "image", [ARCHIVE_DROPPED] = "dropped", [ARCHIVE_MANIFEST] = "manifest",
    [ARCHIVE_SEGMENT] = "log", [ARCHIVE_END] = "end",         [ARCHIVE_SUCCESSOR] = "successor"};

enum { FLAG_VALUES = 10 }; /* the flags of a manifest are the last digit of its detail */

static uint64_t detail_of(const struct archive_object *o)
{
    return o->kind == ARCHIVE_MANIFEST ? o->image_sum * FLAG_VALUES + o->flags : o->bytes;
}

const char *archive_object_name(const struct archive_object *o, char out[ARCHIVE_NAME_MAX])
{
    char version[sizeof(".v65535")] = "";

    ASSERT(o->kind < ARCHIVE_KINDS);
    if (o->version > CLUSTER_VERSION_FIRST)
        (void)snprintf(version, sizeof(version), ".v%u", (unsigned)o->version);
    (void)snprintf(out, ARCHIVE_NAME_MAX,
                   "%016" PRIx64 "-%" PRIu64 "-%020" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64
                   "-%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIx64 "-%" PRIx32
                   "-%08" PRIx32 ".%.11s%s%s",
                   o->cluster_id, o->database_id, o->last, o->base, o->ms, o->term, detail_of(o),
                   o->extra[0], o->extra[1], o->extra[2], o->stretch_id, o->keys, o->crc,
                   extensions[o->kind], o->encrypted ? ".age" : "", version);
    return out;
}

const char *archive_object_plain_name(struct archive_object o, char out[ARCHIVE_NAME_MAX])
{
    o.keys = o.crc = 0;
    o.encrypted = false;
    return archive_object_name(&o, out);
}

const char *archive_object_pattern(const struct archive_object *o, char out[ARCHIVE_NAME_MAX])
{
    ASSERT(o->kind < ARCHIVE_KINDS);
    (void)snprintf(out, ARCHIVE_NAME_MAX, "%016" PRIx64 "-%" PRIu64 "-%020" PRIu64 "-*.%.11s",
                   o->cluster_id, o->database_id, o->last, extensions[o->kind]);
    return out;
}

void archive_log_names(uint64_t cluster_id, uint64_t last, char prefix[ARCHIVE_NAME_MAX],
                       char first[ARCHIVE_NAME_MAX])
{
    (void)snprintf(prefix, ARCHIVE_NAME_MAX, "%016" PRIx64 "-0-", cluster_id);
    (void)snprintf(first, ARCHIVE_NAME_MAX, "%016" PRIx64 "-0-%020" PRIu64, cluster_id, last);
}

uint16_t archive_name_version(struct slice name)
{
    const struct slice cluster = text_cut(&name, '-');
    struct slice ending = name;
    uint64_t id, version;

    while (name.len > 0)
        ending = text_cut(&name, '.');
    const bool is_object = cluster.len == 2 * sizeof(id) && hex_parse(cluster, &id);
    if (is_object && text_take(&ending, "v") && text_number(ending, UINT16_MAX, &version))
        return (uint16_t)version;
    return CLUSTER_VERSION_FIRST;
}

static bool is_plausible(const struct archive_object *o)
{
    if (o->cluster_id == 0 || o->last == 0 || o->last > INT64_MAX || o->ms > INT64_MAX)
        return false;
    if (o->kind == ARCHIVE_MANIFEST)
        return o->previous_base < o->base && o->base <= o->last;
    if (o->kind == ARCHIVE_SUCCESSOR)
        return o->predecessor_id != o->cluster_id;
    if (archive_is_piece(o) && (o->end_page <= o->begin_page || o->end_page > UINT32_MAX))
        return false;
    return o->base < o->last;
}

/* The syntax is checked by writing the name again from the parsed fields. */
bool archive_object_parse(struct slice name, struct archive_object *out)
{
    enum { DECIMAL_FIELDS = 9 };
    uint64_t keys = 0, crc = 0;
    uint64_t *const fields[] = {&out->database_id, &out->last,       &out->base,     &out->ms,
                                &out->term,        &out->bytes,      &out->extra[0], &out->extra[1],
                                &out->extra[2],    &out->stretch_id, &keys,          &crc};
    char text[ARCHIVE_NAME_MAX] = "", *at;

    if (name.len == 0 || name.len >= sizeof(text))
        return false;
    memcpy(text, name.data, name.len);
    *out = (struct archive_object){.cluster_id = strtoull(text, &at, 16)};
    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        if (*at != '-')
            return false;
        *fields[i] = strtoull(at + 1, &at, i < DECIMAL_FIELDS ? 10 : 16);
    }
    out->keys = (uint32_t)keys;
    out->crc = (uint32_t)crc;
    for (unsigned kind = 0; kind < ARCHIVE_KINDS; kind++)
        if (strstr(at, extensions[kind]))
            out->kind = (uint8_t)kind;
    if (out->kind == ARCHIVE_MANIFEST) {
        out->image_sum = out->flags / FLAG_VALUES;
        out->flags %= FLAG_VALUES;
    }
    out->version = archive_name_version(name);
    out->encrypted = strstr(at, ".age") != NULL;
    return is_plausible(out) && slice_equal_str(name, archive_object_name(out, text));
}

/* Those names began with the cluster, two indexes of 20 digits, and the time. */
bool archive_name_parse_old(struct slice name, uint64_t *ms)
{
    enum { INDEX_DIGITS = 20 };
    const struct slice cluster = text_cut(&name, '-');
    const struct slice base = text_cut(&name, '-');
    const struct slice last = text_cut(&name, '-');
    uint64_t id;

    return cluster.len == 2 * sizeof(id) && hex_parse(cluster, &id) && base.len == INDEX_DIGITS &&
           last.len == INDEX_DIGITS && text_number(text_cut(&name, '-'), UINT64_MAX, ms);
}
