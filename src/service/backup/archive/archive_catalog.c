/* archive_catalog.c — the list of archived objects. Their names alone determine what can be
 * restored (docs/spec/operations.md §12.2). Segments may overlap: committed entries are equal on
 * all nodes of a cluster. */
#include "archive_int.h"

#include <stdlib.h>

enum { OBJECTS_MAX = 2 * OBJSTORE_ARCHIVE_OBJECTS_MAX, PRUNE_MAX = 100 };

const char *archive_object_name(const struct archive_object *o, char out[ARCHIVE_NAME_MAX])
{
    char keys[sizeof("-12345678")] = "";
    if (o->keys != 0)
        (void)snprintf(keys, sizeof(keys), "-%08" PRIx32, o->keys);
    (void)snprintf(out, ARCHIVE_NAME_MAX,
                   "%016" PRIx64 "-%020" PRIu64 "-%020" PRIu64 "-%" PRIu64 "-%" PRIu64 "%s.%s%s",
                   o->cluster_id, o->base, o->last, o->ms, o->term, keys,
                   o->idle                  ? "idle"
                   : archive_is_snapshot(o) ? "snapshot"
                                            : "log",
                   o->encrypted ? ".age" : "");
    return out;
}

const char *archive_object_plain_name(struct archive_object o, char out[ARCHIVE_NAME_MAX])
{
    o.keys = 0;
    o.encrypted = false;
    return archive_object_name(&o, out);
}

static bool name_parse(struct slice name, struct archive_object *o)
{
    uint64_t *const fields[] = {&o->base, &o->last, &o->ms, &o->term};
    char text[ARCHIVE_NAME_MAX] = "", *at;
    if (name.len >= sizeof(text))
        return false;
    memcpy(text, name.data, name.len);
    o->cluster_id = strtoull(text, &at, 16);
    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        if (*at != '-')
            return false;
        *fields[i] = strtoull(at + 1, &at, 10);
    }
    o->keys = *at == '-' ? (uint32_t)strtoull(at + 1, &at, 16) : 0;
    o->idle = o->base == o->last && strstr(at, ".idle") != NULL;
    o->encrypted = strstr(at, ".age") != NULL;
    return o->cluster_id != 0 && o->base > 0 && o->base <= o->last &&
           slice_equal_str(name, archive_object_name(o, text));
}

static int compare(const void *left, const void *right)
{
    const struct archive_object *a = left, *b = right;
    if (a->cluster_id != b->cluster_id)
        return a->cluster_id < b->cluster_id ? -1 : 1;
    if (a->base != b->base)
        return a->base < b->base ? -1 : 1;
    if (a->last != b->last)
        return a->last < b->last ? -1 : 1;
    if (a->idle != b->idle)
        return a->idle ? 1 : -1;
    if (a->ms != b->ms)
        return a->ms < b->ms ? -1 : 1;
    if (a->keys != b->keys)
        return a->keys < b->keys ? -1 : 1;
    return a->encrypted - b->encrypted;
}

static int append(struct archive_catalog *c, const struct archive_object *o)
{
    if (c->count == OBJECTS_MAX)
        return ERR_TOO_BIG;
    if (c->count == c->cap) {
        size_t cap = c->cap ? 2 * c->cap : 64;
        struct archive_object *grown = mem_realloc(c->at, cap * sizeof(*grown));
        if (!grown)
            return ERR_NOMEM;
        c->at = grown;
        c->cap = cap;
    }
    c->at[c->count++] = *o;
    return 0;
}

int archive_catalog_add(struct archive_catalog *c, const struct archive_object *o)
{
    for (size_t i = c->count; i > 0 && compare(&c->at[i - 1], o) >= 0; i--)
        if (compare(&c->at[i - 1], o) == 0 && c->at[i - 1].term == o->term)
            return 0;
    int rc = append(c, o);
    for (size_t i = c->count - 1; rc == 0 && i > 0 && compare(&c->at[i - 1], o) > 0; i--) {
        c->at[i] = c->at[i - 1];
        c->at[i - 1] = *o;
    }
    return rc;
}

static void listed(void *ctx, struct slice name)
{
    struct archive_catalog *c = ctx;
    struct archive_object o;
    if (c->failed == 0 && name_parse(name, &o))
        c->failed = append(c, &o);
}

int archive_catalog_list(struct archive_catalog *c, struct objstore *s, const atomic_bool *cancel,
                         struct err_text *why)
{
    c->count = 0;
    c->failed = 0;
    int rc = objstore_archive_list(s, (struct objstore_visitor){listed, c}, cancel, why);
    if (rc == 0 && c->failed)
        rc = err_set(why, c->failed,
                     "the archive has too many objects: remove those of former clusters");
    if (rc != 0)
        c->count = 0;
    if (c->count > 0)
        qsort(c->at, c->count, sizeof(*c->at), compare);
    return rc;
}

/* The oldest objects are removed first, so that an interruption leaves no gap. */
int archive_catalog_prune(struct archive_catalog *c, struct objstore *s, uint64_t cluster_id,
                          uint64_t since_ms, const atomic_bool *cancel, struct err_text *why)
{
    char name[ARCHIVE_NAME_MAX];
    uint64_t needed = 0; /* index of the oldest snapshot that stays */
    size_t kept = 0, last_idle = 0;
    bool locked = false; /* a store may protect its objects during the retention period */
    int rc = 0;
    for (size_t i = 0; i < c->count; i++)
        if (c->at[i].cluster_id == cluster_id && archive_is_snapshot(&c->at[i]) &&
            c->at[i].ms <= since_ms)
            needed = c->at[i].last;
    for (size_t i = 0; i < c->count; i++)
        if (c->at[i].cluster_id == cluster_id && c->at[i].idle)
            last_idle = i;
    for (size_t i = 0; i < c->count; i++) {
        const struct archive_object o = c->at[i];
        bool expired = o.cluster_id == cluster_id &&
                       ((o.idle && i < last_idle) || (o.base < needed && o.last <= needed));
        if (expired && rc == 0 && i - kept < PRUNE_MAX) {
            rc = objstore_archive_remove(s, archive_object_name(&o, name), cancel, why);
            if (rc == 0)
                continue;
            locked = o.idle && o.ms > since_ms;
        }
        c->at[kept++] = o;
    }
    c->count = kept;
    return locked ? 0 : rc;
}

bool archive_catalog_range(const struct archive_catalog *c, size_t *position,
                           struct archive_range *out)
{
    size_t i = *position, start = *position;
    while (start < c->count && !archive_is_snapshot(&c->at[start]))
        start++;
    if (start == c->count)
        return false;
    const struct archive_object *s = &c->at[start];
    *out = (struct archive_range){
        .cluster_id = s->cluster_id, .first = s->last, .last = s->last, .first_ms = s->ms};
    for (; i < c->count; i++) { /* a segment that begins before the snapshot may end after it */
        const struct archive_object *o = &c->at[i];
        if (i > start && (o->cluster_id != s->cluster_id || o->base > out->last))
            break;
        if (o->cluster_id != s->cluster_id || (o->idle ? i < start : o->last <= out->last))
            continue;
        out->last = o->last > out->last ? o->last : out->last;
        out->last_ms = o->ms > out->last_ms ? o->ms : out->last_ms;
    }
    *position = i;
    return true;
}
