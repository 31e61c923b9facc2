/* archive_listing.c — the list of stored objects. Their names alone determine the chains of images and
 * the ranges that can be restored (internals/backups.md, "Objects"). Segments may overlap, and a database
 * may have several images of one index: committed data is equal on all nodes of a cluster. */
#include "archive_int.h"

#include <rq/util/newer.h>
#include <rq/util/search.h>
#include <rq/util/text.h>
#include <stdlib.h>

enum { OBJECTS_MAX = 2 * OBJSTORE_ARCHIVE_OBJECTS_MAX };

/* ---- order ----------------------------------------------------------------------------------- */

enum { KEY_OF_CLUSTER = 1, KEY_OF_KIND = 2, KEY_OF_DATABASE = 3, KEY_OF_INDEX = 4, KEY_FIELDS = 9 };
struct key {
    uint64_t at[KEY_FIELDS];
};

/* Of two objects with the same content, the later one in this order is used. So a full image, or a
 * later upload, takes the place of a damaged object. An end_page of 0 sorts last. */
static struct key key_of(const struct archive_object *o)
{
    if (o->kind == ARCHIVE_IMAGE || o->kind == ARCHIVE_DROPPED)
        return (struct key){{o->cluster_id, o->kind, o->database_id, o->last, ~o->base,
                             o->end_page - 1, o->term, o->ms, o->crc}};
    return (struct key){{o->cluster_id, o->kind, 0, o->base, o->last, o->term, o->ms, o->crc}};
}

static int key_compare(const struct archive_object *o, const struct key *right)
{
    const struct key left = key_of(o);

    for (size_t i = 0; i < KEY_FIELDS; i++)
        if (left.at[i] != right->at[i])
            return left.at[i] < right->at[i] ? -1 : 1;
    return 0;
}

static int compare(const void *left, const void *right)
{
    const struct key key = key_of(right);
    return key_compare(left, &key);
}

static bool is_below(const void *objects, size_t at, const void *key)
{
    return key_compare((const struct archive_object *)objects + at, key) < 0;
}

/* Returns the objects whose keys begin with the first `fields` of this one. */
static struct archive_span span_of(const struct archive_listing *c, struct key key, size_t fields)
{
    static const struct archive_object none;

    if (c->count == 0)
        return (struct archive_span){&none, &none};
    const size_t begin = search_lower_bound(c->at, c->count, &key, is_below);
    key.at[fields] = UINT64_MAX;
    return (struct archive_span){c->at + begin,
                                 c->at + search_lower_bound(c->at, c->count, &key, is_below)};
}

struct archive_span archive_listing_of_cluster(const struct archive_listing *c, uint64_t cluster_id)
{
    return span_of(c, (struct key){{cluster_id}}, KEY_OF_CLUSTER);
}

struct archive_span archive_listing_span(const struct archive_listing *c, uint64_t cluster_id,
                                         enum archive_kind kind)
{
    return span_of(c, (struct key){{cluster_id, kind}}, KEY_OF_KIND);
}

struct archive_span archive_listing_of_database(const struct archive_listing *c,
                                                uint64_t cluster_id, enum archive_kind kind,
                                                uint64_t id)
{
    return span_of(c, (struct key){{cluster_id, kind, id}}, KEY_OF_DATABASE);
}

const struct archive_object *archive_listing_newest(const struct archive_listing *c,
                                                    uint64_t cluster_id, enum archive_kind kind)
{
    const struct archive_span all = archive_listing_span(c, cluster_id, kind);
    return all.begin < all.end ? all.end - 1 : NULL;
}

const struct archive_object *archive_listing_find(const struct archive_listing *c,
                                                  const struct archive_object *o)
{
    const struct key key = key_of(o);
    const size_t at = search_lower_bound(c->at, c->count, &key, is_below);

    return at < c->count && compare(&c->at[at], o) == 0 ? &c->at[at] : NULL;
}

const struct archive_object *archive_listing_manifest(const struct archive_listing *c,
                                                      uint64_t cluster_id, uint64_t base)
{
    const struct archive_span all =
        span_of(c, (struct key){{cluster_id, ARCHIVE_MANIFEST, 0, base}}, KEY_OF_INDEX);
    return all.begin < all.end ? all.end - 1 : NULL;
}

const struct archive_object *archive_listing_complete(const struct archive_listing *c,
                                                      uint64_t cluster_id)
{
    const struct archive_span all = archive_listing_span(c, cluster_id, ARCHIVE_MANIFEST);

    for (const struct archive_object *m = all.end; m > all.begin; m--)
        if (!(m[-1].flags & ARCHIVE_PARTIAL))
            return m - 1;
    return NULL;
}

struct archive_object archive_listing_end(const struct archive_listing *c, uint64_t cluster_id)
{
    const struct archive_span all = archive_listing_span(c, cluster_id, ARCHIVE_END);
    struct archive_object end = {.last = 0};

    if (all.begin < all.end)
        end = all.end[-1];
    for (const struct archive_object *o = all.begin; o < all.end; o++) {
        end.newest_base = max_u64(end.newest_base, o->newest_base);
        end.kept_base = max_u64(end.kept_base, o->kept_base);
    }
    return end;
}

uint64_t archive_listing_last(const struct archive_listing *c, uint64_t cluster_id,
                              enum archive_kind kind)
{
    const struct archive_span all = archive_listing_span(c, cluster_id, kind);
    uint64_t last = 0;

    for (const struct archive_object *o = all.begin; o < all.end; o++)
        last = max_u64(last, o->last);
    return last;
}

/* ---- chains ---------------------------------------------------------------------------------- */

static bool is_parent(const struct archive_object *p, const struct archive_object *o)
{
    if (!archive_keys_equal(p, o) || p->end_page != o->begin_page)
        return false;
    return o->begin_page == 0 || (p->base == o->base && p->start_index == o->start_index);
}

/* The earlier images are linked already. */
static void image_link(const struct archive_listing *c, struct archive_object *o)
{
    const uint64_t first = o->begin_page ? o->start_index : o->base,
                   last = o->begin_page ? o->last : o->base;
    const struct key key = {{o->cluster_id, ARCHIVE_IMAGE, o->database_id, first}};
    const struct archive_object *parent = NULL;

    o->chain_length = o->base == 0 && o->begin_page == 0;
    o->parent_distance = 0;
    if (o->chain_length == 1)
        return;
    for (const struct archive_object *p =
             c->at + search_lower_bound(c->at, c->count, &key, is_below);
         p < o && p->last <= last; p++)
        if (is_parent(p, o) && (!parent || p->chain_length > 0))
            parent = p;
    if (!parent)
        return;
    o->parent_distance = (uint32_t)(o - parent);
    if (parent->chain_length > 0 && parent->chain_length < UINT16_MAX)
        o->chain_length = (uint16_t)(parent->chain_length + 1);
}

static void images_link(struct archive_listing *c)
{
    for (size_t i = 0; i < c->count; i++)
        if (c->at[i].kind == ARCHIVE_IMAGE)
            image_link(c, &c->at[i]);
}

enum { ANY_KEYS = 1, ANY_CHAIN = 2, PIECE = 4 };

static const struct archive_object *image_search(const struct archive_listing *c,
                                                 const struct archive_object *manifest, uint64_t id,
                                                 unsigned flags)
{
    const struct archive_span all =
        archive_listing_of_database(c, manifest->cluster_id, ARCHIVE_IMAGE, id);

    for (const struct archive_object *o = all.end; o > all.begin;) {
        o--;
        const bool has_keys = (flags & ANY_KEYS) || archive_keys_equal(o, manifest);
        const bool has_chain = (flags & ANY_CHAIN) || o->chain_length > 0;
        const bool has_form = archive_is_piece(o) == ((flags & PIECE) != 0);
        if (o->last <= manifest->last && has_keys && has_chain && has_form)
            return o;
    }
    return NULL;
}

const struct archive_object *archive_listing_image(const struct archive_listing *c,
                                                   const struct archive_object *manifest,
                                                   uint64_t database_id)
{
    return image_search(c, manifest, database_id, 0);
}

const struct archive_object *archive_listing_former_image(const struct archive_listing *c,
                                                          const struct archive_object *manifest,
                                                          uint64_t id)
{
    return image_search(c, manifest, id, ANY_KEYS);
}

const struct archive_object *archive_listing_piece(const struct archive_listing *c,
                                                   const struct archive_object *manifest,
                                                   uint64_t id)
{
    return image_search(c, manifest, id, PIECE);
}

int archive_image_find(const struct archive_listing *c, const struct archive_object *manifest,
                       const struct wire_database *record, const struct archive_object **out,
                       struct err_text *why)
{
    struct archive_object missing = {.cluster_id = manifest->cluster_id,
                                     .kind = ARCHIVE_IMAGE,
                                     .database_id = record->id,
                                     .last = record->image_index};
    char name[ARCHIVE_NAME_MAX];

    *out = NULL;
    if (record->image_index == 0)
        return 0;
    const struct archive_object *o = archive_listing_image(c, manifest, record->id);
    if (!o && (manifest->flags & ARCHIVE_PARTIAL))
        o = archive_listing_former_image(c, manifest, record->id);
    if (o && o->last >= record->image_index) {
        *out = o;
        return 0;
    }
    o = image_search(c, manifest, record->id, ANY_CHAIN);
    for (; o && o->last >= missing.last; o = archive_image_parent(o)) {
        missing.last = o->base;
        if (o->begin_page != 0 && !archive_image_parent(o))
            return err_set(why, ERR_NOT_FOUND,
                           "%016" PRIx64 "-%" PRIu64 "-*-%" PRIu64 "-*-%" PRIu64
                           "-*.image: the piece is missing",
                           o->cluster_id, o->database_id, o->start_index, o->begin_page);
    }
    return err_set(why, ERR_NOT_FOUND, "%s: the image is missing",
                   archive_object_pattern(&missing, name));
}

/* ---- content --------------------------------------------------------------------------------- */

static int append(struct archive_listing *c, const struct archive_object *o)
{
    if (c->count == OBJECTS_MAX)
        return ERR_TOO_BIG;
    if (c->count == c->cap) {
        size_t cap = c->cap ? 2 * c->cap : 64;
        struct archive_object *grown = mem_realloc(c->at, mem_array_bytes(cap, sizeof(*grown)));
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
    const struct key key = key_of(o);
    const size_t at = search_lower_bound(c->at, c->count, &key, is_below);

    ASSERT(o->kind != ARCHIVE_IMAGE);
    if (at < c->count && compare(&c->at[at], o) == 0)
        return 0;
    const int rc = append(c, o);
    if (rc != 0)
        return rc;
    memmove(c->at + at + 1, c->at + at, (c->count - 1 - at) * sizeof(*o));
    c->at[at] = *o;
    return 0;
}

void archive_listing_compact(struct archive_listing *c)
{
    size_t kept = 0;

    for (size_t i = 0; i < c->count; i++)
        if (c->at[i].cluster_id != 0)
            c->at[kept++] = c->at[i];
    c->count = kept;
    images_link(c);
}

static void listed(void *ctx, struct slice name)
{
    struct archive_listing *c = ctx;
    struct archive_object o;

    if (archive_name_version(name) > CLUSTER_VERSION_MAX) {
        c->failed = ERR_VERSION;
    } else if (c->failed == 0 && archive_object_parse(name, &o)) {
        c->failed = append(c, &o);
    } else if (archive_name_parse_old(name, &o.ms)) {
        c->old.count++;
        c->old.ms = max_u64(c->old.ms, o.ms);
    }
}

/* rc: of the store. Completes a listing whose objects are in any order. */
static int listing_complete(struct archive_listing *c, struct objstore *s, int rc,
                            const atomic_bool *cancel, struct err_text *why)
{
    if (rc == 0 && c->failed == ERR_TOO_BIG)
        (void)err_set(why, 0, "the archive has too many objects: remove those of former clusters");
    if (rc == 0 && c->failed == ERR_VERSION)
        (void)err_set(why, 0,
                      "a backup in %.200s " NEWER_TEXT
                      ", or use another place for backups; nothing was changed",
                      objstore_destination(s));
    if (rc == 0)
        rc = c->failed;
    if (rc == 0) /* last, because an owner stores its claim before its objects */
        rc = archive_claims_read(&c->claims, s, cancel, why);
    if (rc != 0)
        c->count = 0;
    if (c->count > 0)
        qsort(c->at, c->count, sizeof(*c->at), compare);
    images_link(c);
    return rc;
}

int archive_listing_read(struct archive_listing *c, struct objstore *s, const atomic_bool *cancel,
                         struct err_text *why)
{
    *c = (struct archive_listing){.at = c->at, .cap = c->cap};
    const int rc = objstore_archive_list(s, (struct objstore_visitor){listed, c}, cancel, why);
    return listing_complete(c, s, rc, cancel, why);
}

static bool is_of_log(const struct archive_object *o)
{
    return o->kind == ARCHIVE_SEGMENT || o->kind == ARCHIVE_END;
}

/* The images of `default` have names of the same form. */
static void log_listed(void *ctx, struct slice name)
{
    struct archive_object o;

    if (!archive_object_parse(name, &o) || is_of_log(&o))
        listed(ctx, name);
}

int archive_listing_extend(struct archive_listing *c, struct objstore *s, uint64_t cluster_id,
                           uint64_t index, const atomic_bool *cancel, struct err_text *why)
{
    char prefix[ARCHIVE_NAME_MAX], first[ARCHIVE_NAME_MAX];

    for (size_t i = 0; i < c->count; i++)
        if (c->at[i].cluster_id == cluster_id && is_of_log(&c->at[i]) && c->at[i].last >= index)
            c->at[i].cluster_id = 0;
    archive_listing_compact(c);
    archive_log_names(cluster_id, index, prefix, first);
    const int rc = objstore_archive_list_from(
        s, prefix, first, (struct objstore_visitor){log_listed, c}, cancel, why);
    return listing_complete(c, s, rc, cancel, why);
}

/* ---- ranges ---------------------------------------------------------------------------------- */

uint64_t archive_listing_reach(const struct archive_listing *c, uint64_t cluster_id, uint64_t index)
{
    const struct archive_span all = archive_listing_span(c, cluster_id, ARCHIVE_SEGMENT);

    for (const struct archive_object *o = all.begin; o < all.end && o->base <= index; o++)
        index = max_u64(index, o->last);
    return index;
}

/* Returns the latest time of the objects that end in the range. */
static uint64_t latest_ms(const struct archive_listing *c, const struct archive_range *g,
                          enum archive_kind kind)
{
    const struct archive_span all = archive_listing_span(c, g->cluster_id, kind);
    uint64_t ms = 0;

    for (const struct archive_object *o = all.begin; o < all.end && o->base < g->last; o++)
        if (o->last >= g->first && o->last <= g->last)
            ms = max_u64(ms, o->ms);
    return ms;
}

static bool is_manifest_within(const struct archive_object *o, const struct archive_range *g)
{
    return o->kind == ARCHIVE_MANIFEST && o->cluster_id == g->cluster_id && o->last <= g->last &&
           g->is_standalone == ((o->flags & ARCHIVE_STANDALONE) != 0);
}

bool archive_listing_range(const struct archive_listing *c, size_t *position,
                           struct archive_range *out)
{
    while (*position < c->count) {
        const struct archive_object *m = &c->at[(*position)++];
        if (m->kind != ARCHIVE_MANIFEST)
            continue;
        *out = (struct archive_range){.cluster_id = m->cluster_id,
                                      .first = archive_manifest_moment(m),
                                      .last = archive_manifest_moment(m),
                                      .first_ms = archive_manifest_moment_ms(m),
                                      .last_ms = archive_manifest_moment_ms(m),
                                      .is_standalone = m->flags & ARCHIVE_STANDALONE};
        if (!out->is_standalone) {
            out->last = archive_listing_reach(c, m->cluster_id, m->base);
            out->last_ms =
                max_u64(latest_ms(c, out, ARCHIVE_SEGMENT), latest_ms(c, out, ARCHIVE_END));
        }
        if (out->last < out->first)
            continue;
        for (; *position < c->count && is_manifest_within(&c->at[*position], out); (*position)++)
            if (!out->is_standalone) /* the clock may have been ahead for the first one */
                out->first_ms = min_u64(out->first_ms, c->at[*position].ms);
        return true;
    }
    return false;
}
