/* archive_retention.c — removes the objects that no kept moment needs (reference/backups.md, "Retention").
 *
 * One manifest is the oldest that stays. Everything else follows from it, and is removed in an order
 * that leaves each remaining object usable, wherever the removal is interrupted:
 *
 *   older manifests ─► segments, oldest first ─► images, children first ─► markers of drops
 *
 * Without segments, some older snapshots stay whole: the newest that is not partial, and for the grace
 * period the last one before the drop of a database. */
#include "archive_int.h"

enum { REMOVALS_MAX = 100 };  /* in one call, so that segments do not wait for long */
enum { DROP_KNOWN_S = 3600 }; /* so that a start with a wrong clock ends no grace period */

struct removal {
    const struct archive_access *access;
    struct archive_listing *listing;
    const struct archive_object *oldest; /* manifest that stays */
    bool has_one_set_of_keys;            /* the configuration and all manifests that stay */
    enum fate { UNDECIDED, NEEDED, REMOVED } * fates; /* by position in the listing */
    size_t count;                                     /* of expired objects */
    int rc;
    struct err_text *why;
};

/* ---- the oldest manifest --------------------------------------------------------------------- */

/* Returns the lowest index of an object whose time is within the retention period. Nothing after it is
 * old, even if a clock that was behind says so. A time far in the future does not count, because it
 * would keep the archive for ever. */
static uint64_t first_recent_index(const struct archive_retention *r,
                                   const struct archive_listing *c, uint64_t period_ms)
{
    uint64_t index = UINT64_MAX;

    for (size_t i = 0; i < c->count; i++) {
        const struct archive_object *o = &c->at[i];
        const bool counts = o->kind == ARCHIVE_MANIFEST || o->kind == ARCHIVE_SEGMENT;
        const bool is_recent = o->ms + period_ms > r->now_ms && o->ms < r->now_ms + period_ms;
        if (o->cluster_id == r->cluster_id && counts && is_recent)
            index = min_u64(index, o->last);
    }
    return index;
}

/* Returns the newest manifest that is older than the retention period; NULL: none. Wall clocks alone do
 * not show that: the monotonic clock or the number of later snapshots must agree.
 *   grace_ns  further time for which the segments before a partial manifest stay. A database that the
 *             leader could not read needs them, but they also have the entries of all others. */
static const struct archive_object *oldest_by_age(const struct archive_retention *r,
                                                  const struct objstore_config *s,
                                                  const struct archive_listing *c,
                                                  int64_t period_ns, int64_t grace_ns)
{
    const struct archive_span all = archive_listing_span(c, r->cluster_id, ARCHIVE_MANIFEST);
    const uint64_t period_ms = (uint64_t)period_ns / ENV_MS_NS;
    const int64_t interval_ns =
        s->archive && !s->timestamp ? s->archive_snapshot_ns : s->interval_ns;
    const struct archive_object *found = NULL;

    if (period_ms == 0)
        return all.end - 1;
    const int64_t snapshots_in_period = (period_ns - 1) / interval_ns + 1;
    const uint64_t grace_ms = (uint64_t)grace_ns / ENV_MS_NS;
    const uint64_t recent_index = first_recent_index(r, c, period_ms);
    const uint64_t log_index = archive_listing_last(c, r->cluster_id, ARCHIVE_SEGMENT);
    for (const struct archive_object *m = all.begin; m < all.end; m++) {
        if (r->is_store_full && s->archive && m->last > max_u64(m->base, log_index))
            continue; /* its first moment needs entries that are not stored */
        const bool is_old = m->ms + period_ms <= r->now_ms && m->last < recent_index;
        const bool is_confirmed =
            m->base <= r->manifests.aged_index || all.end - m > snapshots_in_period;
        const bool is_in_grace =
            m->ms + period_ms + grace_ms > r->now_ms || all.end - m <= grace_ns / interval_ns;
        const bool needs_earlier_segments = m->flags == ARCHIVE_PARTIAL && is_in_grace;
        if (is_old && is_confirmed && !needs_earlier_segments)
            found = m;
    }
    return found;
}

/* Exports with a time in their name are removed by the operator, and each needs its manifest. */
static const struct archive_object *oldest_by_stamp(const struct archive_retention *r,
                                                    struct archive_span all,
                                                    const struct archive_object *limit)
{
    const struct archive_object *m = all.begin;

    while (m < limit && m[1].ms <= r->stamp_ms)
        m++;
    return m;
}

static void ages_update(struct archive_ages *r, uint64_t newest_index, uint64_t now_ns,
                        uint64_t period_ns)
{
    if (now_ns - r->seen_ns >= period_ns)
        r->aged_index = r->seen_index;
    if (r->aged_index == r->seen_index) {
        r->seen_index = newest_index;
        r->seen_ns = now_ns;
    }
}

/* A node whose file lacks a key by mistake must not remove the history at once. */
static int64_t period_of(const struct objstore_config *s, struct archive_span manifests,
                         bool has_segments)
{
    uint64_t ns = (uint64_t)s->archive_retention_ns;

    if (ns == 0 && has_segments)
        ns = OBJSTORE_RETENTION_S * ENV_S_NS;
    for (const struct archive_object *m = manifests.begin; s->omits_retention && m < manifests.end;
         m++)
        ns = max_u64(ns, min_u64(m->retention_s, UINT32_MAX) * ENV_S_NS);
    return (int64_t)ns;
}

/* Returns true if a verification would miss one of the manifests before `oldest`, because the end
 * marker does not allow their removal yet. */
static bool needs_end_marker(const struct archive_listing *c, struct archive_span all,
                             const struct archive_object *oldest)
{
    const uint64_t kept_base = max_u64(archive_listing_end(c, oldest->cluster_id).kept_base, 1);

    for (const struct archive_object *m = all.begin; oldest > all.begin && m < all.end; m++)
        if (m->previous_base >= kept_base && m->previous_base < oldest->base)
            return true;
    return false;
}

/* ---- removing -------------------------------------------------------------------------------- */

static enum fate *fate_of(const struct removal *x, const struct archive_object *o)
{
    return &x->fates[o - x->listing->at];
}

/* After a failure or the limit, nothing more is removed, which keeps the order. */
static void object_remove(struct removal *x, const struct archive_object *o)
{
    char name[ARCHIVE_NAME_MAX];

    if (*fate_of(x, o) == NEEDED || x->rc != 0 || ++x->count > REMOVALS_MAX)
        return;
    x->rc = objstore_archive_remove(x->access->store, archive_object_name(o, name),
                                    x->access->cancel, x->why);
    if (x->rc == 0)
        *fate_of(x, o) = REMOVED;
}

static int removal_end(struct removal *x)
{
    for (size_t i = 0; i < x->listing->count; i++)
        if (x->fates[i] == REMOVED)
            x->listing->at[i].cluster_id = 0;
    archive_listing_compact(x->listing);
    mem_free(x->fates);
    return x->rc;
}

static bool is_dropped_at(const struct removal *x, uint64_t id, const struct archive_object *m)
{
    const struct archive_span drops =
        archive_listing_of_database(x->listing, m->cluster_id, ARCHIVE_DROPPED, id);

    return drops.begin < drops.end && drops.begin->last <= m->base;
}

static void snapshot_keep(struct removal *x, const struct archive_object *m)
{
    const struct archive_span all = archive_listing_span(x->listing, m->cluster_id, ARCHIVE_IMAGE);

    *fate_of(x, m) = NEEDED;
    for (const struct archive_object *o = all.begin; o < all.end;) {
        const uint64_t id = o->database_id;
        const struct archive_object *image = archive_listing_image(x->listing, m, id);
        if (!image)
            image = archive_listing_former_image(x->listing, m, id);
        if (image && !is_dropped_at(x, id, m))
            *fate_of(x, image) = NEEDED;
        o = archive_listing_of_database(x->listing, m->cluster_id, ARCHIVE_IMAGE, id).end;
    }
}

/* Keeps the snapshots before recent drops. */
static void drops_keep(struct removal *x, struct archive_retention *r, uint64_t grace_ns)
{
    const struct archive_span drops =
        archive_listing_span(x->listing, r->cluster_id, ARCHIVE_DROPPED);
    const uint64_t grace_ms = grace_ns / ENV_MS_NS;

    ages_update(&r->drops, archive_listing_last(x->listing, r->cluster_id, ARCHIVE_DROPPED),
                env_now_ns(x->access->env), min_u64(grace_ns, DROP_KNOWN_S * ENV_S_NS));
    for (const struct archive_object *o = drops.begin; grace_ns > 0 && o < drops.end; o++) {
        const struct archive_object *m =
            archive_listing_manifest(x->listing, r->cluster_id, o->base);
        if (!m || m >= x->oldest || !(m->flags & ARCHIVE_STANDALONE))
            continue;
        const uint64_t ms = max_u64(o->ms, m->ms); /* one of the clocks may have been behind */
        if (ms + grace_ms <= r->now_ms && o->last <= r->drops.aged_index)
            continue;
        *fate_of(x, o) = NEEDED;
        if (*fate_of(x, m) != NEEDED)
            snapshot_keep(x, m);
    }
}

static bool has_images(const struct removal *x, const struct archive_object *drop)
{
    const struct archive_span all =
        archive_listing_of_database(x->listing, drop->cluster_id, ARCHIVE_IMAGE, drop->database_id);

    for (const struct archive_object *o = all.begin; o < all.end; o++)
        if (*fate_of(x, o) != REMOVED)
            return true;
    return false;
}

/* Returns true if a manifest that stays, or a future one, may use this image itself. */
static bool image_is_used(const struct removal *x, const struct archive_object *o)
{
    if (o->last > x->oldest->last)
        return true;
    if (is_dropped_at(x, o->database_id, x->oldest))
        return false;
    const struct archive_object *used =
        archive_listing_image(x->listing, x->oldest, o->database_id);
    if (!used || o->last > used->last)
        return true;
    if (archive_keys_equal(o, used))
        return o == used;
    /* Other keys are former keys, unless a later leader has them. */
    return o->term > x->oldest->term || !x->has_one_set_of_keys;
}

static void images_remove(struct removal *x)
{
    const struct archive_span images =
        archive_listing_span(x->listing, x->oldest->cluster_id, ARCHIVE_IMAGE);
    const struct archive_span drops =
        archive_listing_span(x->listing, x->oldest->cluster_id, ARCHIVE_DROPPED);

    for (const struct archive_object *o = images.end; o > images.begin;) {
        o--;
        if (*fate_of(x, o) != NEEDED && !image_is_used(x, o))
            object_remove(x, o);
        else if (archive_image_parent(o))
            *fate_of(x, archive_image_parent(o)) = NEEDED;
    }
    for (const struct archive_object *o = drops.begin; o < drops.end; o++)
        if (o->last <= x->oldest->base && !has_images(x, o))
            object_remove(x, o);
}

int archive_retention_apply(struct archive_retention *r, const struct objstore_config *settings,
                            const struct archive_access *a, struct archive_listing *c, bool *more,
                            struct err_text *why)
{
    const struct archive_span manifests = archive_listing_span(c, r->cluster_id, ARCHIVE_MANIFEST);
    const struct archive_span segments = archive_listing_span(c, r->cluster_id, ARCHIVE_SEGMENT);
    struct removal x = {.access = a, .listing = c, .why = why};

    *more = false;
    if (manifests.begin == manifests.end)
        return 0;
    const int64_t period_ns = period_of(settings, manifests, segments.begin < segments.end);
    /* A listing that is too long would end all backups. */
    const int64_t grace_ns =
        c->count > OBJSTORE_ARCHIVE_OBJECTS_MAX ? 0 : settings->archive_grace_ns;
    ages_update(&r->manifests, manifests.end[-1].base, env_now_ns(a->env), (uint64_t)period_ns);
    const struct archive_object *aged = oldest_by_age(r, settings, c, period_ns, grace_ns);
    if (!aged)
        return 0;
    x.oldest = settings->timestamp || r->stamp_ms != 0 ? oldest_by_stamp(r, manifests, aged) : aged;
    if (needs_end_marker(c, manifests, x.oldest)) {
        *more = r->kept_base != x.oldest->base;
        r->kept_base = x.oldest->base;
        if (!r->is_store_full)
            return 0;
    }
    x.has_one_set_of_keys = x.oldest->keys == age_keys_tag(&settings->recipients);
    for (const struct archive_object *m = x.oldest; m < manifests.end; m++)
        x.has_one_set_of_keys &= archive_keys_equal(m, x.oldest);
    x.fates = mem_zalloc(mem_array_bytes(c->count, sizeof(*x.fates)));
    if (!x.fates)
        return ERR_NOMEM;
    drops_keep(&x, r, (uint64_t)grace_ns);
    const struct archive_object *complete = archive_listing_complete(c, r->cluster_id);
    if (complete && complete < x.oldest && (complete->flags & ARCHIVE_STANDALONE))
        snapshot_keep(&x, complete);

    for (const struct archive_object *m = manifests.begin; m < x.oldest; m++)
        object_remove(&x, m);
    for (const struct archive_object *o = segments.begin; o < segments.end; o++)
        if (o->last <= aged->base)
            object_remove(&x, o);
    images_remove(&x);

    *more = x.count > REMOVALS_MAX;
    return removal_end(&x);
}

/* ---- former owners --------------------------------------------------------------------------- */

/* A parent may have the only copy of some writes. One that has never stored a claim could not be asked
 * whether it still runs, so only an order of the operator lets it expire. */
static bool parent_has_expired(const struct archive_retention *r, const struct objstore_config *s,
                               const struct archive_claim *claim)
{
    const uint64_t ns = (uint64_t)s->archive_retention_ns + (uint64_t)s->archive_grace_ns;

    if (claim->epoch == 1 && claim->kind != ARCHIVE_CLAIM_SUCCESSOR)
        return false;
    return claim->ms + ns / ENV_MS_NS <= r->now_ms;
}

/* The end of a dispute names a parent again, and so begins its period anew. */
static bool is_last_to_name_parent(const struct archive_claim *claim,
                                   const struct archive_claim *owner)
{
    for (const struct archive_claim *later = claim + 1; later <= owner; later++)
        if (later->parent_id == claim->parent_id)
            return false;
    return true;
}

/* The end marker goes last, so that a restore reports the rest as incomplete. */
static int branch_remove(const struct archive_access *a, struct archive_listing *c, uint64_t id,
                         bool *more, struct err_text *why)
{
    static const enum archive_kind order[] = {ARCHIVE_MANIFEST, ARCHIVE_SEGMENT,   ARCHIVE_IMAGE,
                                              ARCHIVE_DROPPED,  ARCHIVE_SUCCESSOR, ARCHIVE_END};
    struct removal x = {.access = a, .listing = c, .why = why};

    x.fates = mem_zalloc(mem_array_bytes(c->count, sizeof(*x.fates)));
    if (!x.fates)
        return ERR_NOMEM;
    for (size_t i = 0; i < sizeof(order) / sizeof(order[0]); i++) {
        const struct archive_span all = archive_listing_span(c, id, order[i]);
        for (const struct archive_object *o = all.end; o > all.begin;)
            object_remove(&x, --o);
    }
    *more = x.rc == 0; /* a further branch may have expired too */
    return removal_end(&x);
}

static bool has_objects(const struct archive_listing *c, uint64_t id)
{
    const struct archive_span all = archive_listing_of_cluster(c, id);

    return all.begin < all.end;
}

/* The newest claim of each former owner stays as long as it or its parent has objects. The claim of a rival
 * stays, or that rival would make it again. */
static bool claim_is_needed(const struct archive_listing *c, const struct archive_claim *claim,
                            const struct archive_claim *owner)
{
    if (claim->kind == ARCHIVE_CLAIM_RIVAL || claim == owner ||
        claim == archive_claims_first_of_epoch(&c->claims))
        return true;
    for (const struct archive_claim *later = claim + 1; later <= owner; later++)
        if (later->kind != ARCHIVE_CLAIM_RIVAL && later->branch_id == claim->branch_id &&
            later->parent_id == claim->parent_id)
            return false;
    return claim->epoch == owner->epoch || has_objects(c, claim->branch_id) ||
           has_objects(c, claim->parent_id);
}

int archive_retention_of_owners(const struct archive_retention *r,
                                const struct objstore_config *settings,
                                const struct archive_access *a, struct archive_listing *c,
                                bool *more, struct err_text *why)
{
    const struct archive_claim *owner = archive_claims_owner(&c->claims);
    const bool has_stamps = settings->timestamp || r->stamp_ms != 0;
    struct err_text unused;

    if (!owner || owner->branch_id != r->cluster_id)
        return 0;
    /* A store may protect its objects for some time, and an outdated claim does no harm. */
    for (const struct archive_claim *x = c->claims.at; x < owner; x++)
        if (!claim_is_needed(c, x, owner) && archive_claim_remove(a, x, &unused) != 0)
            break;
    if (has_stamps || r->has_rival || !archive_listing_complete(c, r->cluster_id))
        return 0;
    for (const struct archive_claim *x = c->claims.at; x <= owner; x++)
        if (x->parent_id != r->cluster_id && has_objects(c, x->parent_id) &&
            is_last_to_name_parent(x, owner) && parent_has_expired(r, settings, x))
            return branch_remove(a, c, x->parent_id, more, why);
    return 0;
}
