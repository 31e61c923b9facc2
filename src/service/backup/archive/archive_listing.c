/* archive_listing.c — the list of archived objects. Their names alone determine what can be
 * restored (docs/spec/operations.md §12.2). Segments may overlap: committed entries are equal on
 * all nodes of a cluster. */
#include "archive_int.h"

#include <rq/util/prng.h>
#include <rq/util/search.h>
#include <stdlib.h>

enum { OBJECTS_MAX = 2 * OBJSTORE_ARCHIVE_OBJECTS_MAX, PRUNE_MAX = 100 };

static const char extensions[ARCHIVE_SETS][ARCHIVE_KINDS][20] = {
    [ARCHIVE_SET_DATABASES] = {"manifest", "partial-manifest", "image", "dropped"},
    [ARCHIVE_SET_BACKUP] = {"backup-manifest", "", "backup-image", "backup-dropped"},
};

static const char *extension_of(const struct archive_object *o)
{
    if (o->set != ARCHIVE_SET_LOG)
        return extensions[o->set][o->kind];
    if (o->idle)
        return "idle";
    return archive_is_snapshot(o) ? "snapshot" : "log";
}

const char *archive_object_name(const struct archive_object *o, char out[ARCHIVE_NAME_MAX])
{
    char keys[sizeof("-12345678")] = "";
    if (o->keys != 0)
        (void)snprintf(keys, sizeof(keys), "-%08" PRIx32, o->keys);
    (void)snprintf(out, ARCHIVE_NAME_MAX,
                   "%016" PRIx64 "-%020" PRIu64 "-%020" PRIu64 "-%" PRIu64 "-%" PRIu64 "%s.%s%s",
                   o->cluster_id, archive_object_number(o), o->last, o->ms, o->term, keys,
                   extension_of(o), o->encrypted ? ".age" : "");
    return out;
}

const char *archive_object_plain_name(struct archive_object o, char out[ARCHIVE_NAME_MAX])
{
    o.keys = 0;
    o.encrypted = false;
    return archive_object_name(&o, out);
}

/* Returns false if the name is not that of an object in o->set. The syntax is checked by writing
 * the name again from the parsed fields. */
static bool name_parse(struct slice name, struct archive_object *o)
{
    uint64_t number = 0;
    uint64_t *const fields[] = {&number, &o->last, &o->ms, &o->term};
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
    o->idle = number == o->last && strstr(at, ".idle") != NULL;
    for (uint8_t kind = 0; o->set != ARCHIVE_SET_LOG && kind < ARCHIVE_KINDS; kind++)
        if (extensions[o->set][kind][0] && strstr(at, extensions[o->set][kind]))
            o->kind = kind;
    o->encrypted = strstr(at, ".age") != NULL;
    if (o->kind == ARCHIVE_IMAGE || o->kind == ARCHIVE_DROPPED)
        o->database_id = number;
    else
        o->base = number;
    return o->cluster_id != 0 && number > 0 && number <= o->last &&
           slice_equal_str(name, archive_object_name(o, text));
}

static int compare(const void *left, const void *right)
{
    const struct archive_object *a = left, *b = right;
    if (a->cluster_id != b->cluster_id)
        return a->cluster_id < b->cluster_id ? -1 : 1;
    if (archive_object_number(a) != archive_object_number(b))
        return archive_object_number(a) < archive_object_number(b) ? -1 : 1;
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

static int append(struct archive_listing *c, const struct archive_object *o)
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

int archive_listing_add(struct archive_listing *c, const struct archive_object *o)
{
    ASSERT(o->set == c->set);
    ASSERT(o->base <= o->last);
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
    struct archive_listing *c = ctx;
    struct archive_object o = {.set = (uint8_t)c->set};
    if (c->failed == 0 && name_parse(name, &o))
        c->failed = append(c, &o);
}

int archive_listing_read(struct archive_listing *c, struct objstore *s, const atomic_bool *cancel,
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
int archive_listing_prune(struct archive_listing *c, struct objstore *s, uint64_t cluster_id,
                          uint64_t since_ms, const atomic_bool *cancel, struct err_text *why)
{
    char name[ARCHIVE_NAME_MAX];
    uint64_t needed = 0; /* index of the oldest snapshot that stays */
    size_t kept = 0, removed = 0, last_idle = 0;
    bool locked = false; /* a store may protect its objects during the retention period */
    int rc = 0;

    ASSERT(c->set == ARCHIVE_SET_LOG);
    for (size_t i = 0; i < c->count; i++) {
        const struct archive_object *o = &c->at[i];
        if (o->cluster_id != cluster_id)
            continue;
        const bool is_old_enough =
            o->ms <= since_ms && (c->keep_index == 0 || o->last <= c->keep_index);
        if (archive_is_snapshot(o) && is_old_enough)
            needed = o->last;
        if (o->idle)
            last_idle = i;
    }
    for (size_t i = 0; i < c->count; i++) {
        const struct archive_object o = c->at[i];
        const bool is_older_marker = o.idle && i < last_idle;
        const bool precedes_snapshot = o.base < needed && o.last <= needed;
        const bool expired = o.cluster_id == cluster_id && (is_older_marker || precedes_snapshot);
        if (expired && rc == 0 && removed < PRUNE_MAX) {
            rc = objstore_archive_remove(s, archive_object_name(&o, name), cancel, why);
            if (rc == 0) {
                removed++;
                continue;
            }
            locked = o.idle && o.ms > since_ms;
        }
        c->at[kept++] = o;
    }
    c->count = kept;
    return locked ? 0 : rc;
}

bool archive_listing_range(const struct archive_listing *c, size_t *position,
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
        /* An idle marker extends the time of the range, and a segment also its indexes. */
        const bool extends = o->idle ? i > start : o->last > out->last;
        if (o->cluster_id != s->cluster_id || !extends)
            continue;
        if (o->last > out->last)
            out->last = o->last;
        if (o->ms > out->last_ms)
            out->last_ms = o->ms;
    }
    ASSERT(i > start); /* so the caller's loop ends */
    *position = i;
    return true;
}

/* Before the first upload of a term, the archive can only have entries of earlier terms. Later ones
 * are of a newer leader, or this cluster was started from a copy of its directories. In that case a
 * restore would mix the entries of two histories. */
int archive_listing_check_history(const struct archive_listing *c, struct env *e, const char *dir,
                                  const struct node_export_position *at, struct err_text *why)
{
    char name[ARCHIVE_NAME_MAX];
    const struct archive_object *newest = NULL;
    for (size_t i = 0; i < c->count; i++) {
        const struct archive_object *o = &c->at[i];
        if (o->cluster_id == at->cluster_id && !o->idle && (!newest || o->last > newest->last))
            newest = o;
    }
    if (!newest)
        return 0;
    uint64_t fingerprint = prng_hash(0, name, strlen(archive_object_name(newest, name)));
    if (newest->last < at->term_start_index && !objstore_conflict_is_recorded(e, dir, fingerprint))
        return 0;
    /* A newer leader would have a higher term, and entries that this node has not applied. */
    if (newest->term <= at->term || newest->last <= at->index)
        objstore_conflict_record(e, dir, fingerprint);
    return err_set(why, ERR_STALE, ARCHIVE_AHEAD_TEXT);
}

static bool is_below(const void *objects, size_t at, const void *key)
{
    return compare((const struct archive_object *)objects + at, key) < 0;
}

const struct archive_object *archive_listing_former_image(const struct archive_listing *c,
                                                          const struct archive_object *manifest,
                                                          uint64_t id)
{
    for (size_t i = c->count; i > 0; i--) {
        const struct archive_object *o = &c->at[i - 1];
        if (o->cluster_id == manifest->cluster_id && o->kind == ARCHIVE_IMAGE &&
            o->database_id == id && o->last <= manifest->last)
            return o;
    }
    return NULL;
}

const struct archive_object *archive_listing_image(const struct archive_listing *c,
                                                   const struct archive_object *manifest,
                                                   uint64_t id)
{
    const struct archive_object first = {.cluster_id = manifest->cluster_id, .database_id = id};
    const struct archive_object *found = NULL;
    size_t low = search_lower_bound(c->at, c->count, &first, is_below);

    for (; low < c->count && archive_object_number(&c->at[low]) == id; low++) {
        const struct archive_object *o = &c->at[low];
        if (o->cluster_id == manifest->cluster_id && o->kind == ARCHIVE_IMAGE &&
            o->last <= manifest->last && o->keys == manifest->keys &&
            o->encrypted == manifest->encrypted)
            found = o;
    }
    return found;
}
