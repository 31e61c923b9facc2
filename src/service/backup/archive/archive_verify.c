/* archive_verify.c — verifies the objects of one cluster (rq/archive/verify.h), in rounds:
 *
 *   list ─► images ─► segments and markers ─► gaps ─► manifests, each with its moments
 *
 * A listing is not atomic, and a running cluster removes objects. So a round counts only if every
 * listed object could be downloaded, and if the round before it has missed the same objects. */
#include "archive_int.h"

#include <rq/archive/verify.h>
#include <rq/env_room.h>
#include <rq/json/fields.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>

enum { ROUNDS_MAX = 8 };

enum state {
    UNREAD,
    INTACT,
    UNDECRYPTED, /* its stored bytes are intact */
    BAD,
    VANISHED,   /* it was listed, but the download did not find it */
    REAPPEARED, /* unread; it had vanished in the previous round */
};

struct round {
    struct archive_verifier *v;
    struct archive_report *report;
    struct archive_span images, manifests, segments;
    uint64_t end_index;    /* the highest that the archive is known to have reached */
    uint64_t missing_hash; /* of the missing objects; 0: there are none */
    bool is_outdated;      /* an object has vanished */
    int rc;                /* the first error that is not about an object, with why */
    struct err_text *why;
};

static uint8_t *state_of(const struct round *r, const struct archive_object *o)
{
    return &r->v->states[o - r->v->listing.at];
}

static bool is_intact(const struct round *r, const struct archive_object *o)
{
    return *state_of(r, o) == INTACT || *state_of(r, o) == UNDECRYPTED;
}

static bool is_unread(const struct round *r, const struct archive_object *o)
{
    return *state_of(r, o) == UNREAD || *state_of(r, o) == REAPPEARED;
}

static struct archive_span span_of(const struct round *r, enum archive_kind kind)
{
    return archive_listing_span(&r->v->listing, r->v->cluster_id, kind);
}

/* ---- findings -------------------------------------------------------------------------------- */

/* Many manifests can lack the same image, which is reported once. */
static void finding_add(struct round *r, const struct archive_finding *f)
{
    struct archive_report *p = r->report;

    for (size_t i = 0; i < p->finding_count; i++)
        if (strcmp(p->findings[i].text.text, f->text.text) == 0)
            return;
    if (f->is_warning ? ++p->warnings > ARCHIVE_WARNINGS_MAX
                      : ++p->problems > ARCHIVE_PROBLEMS_MAX) {
        /* The repair needs these, however many old objects are damaged. */
        for (size_t i = 0; f->concerns_newest && i < p->finding_count; i++) {
            if (!p->findings[i].concerns_newest) {
                p->findings[i] = *f;
                break;
            }
        }
        return;
    }
    struct archive_finding *grown =
        mem_realloc(p->findings, mem_array_bytes(p->finding_count + 1, sizeof(*f)));
    if (!grown) {
        r->rc = ERR_NOMEM;
        return;
    }
    p->findings = grown;
    p->findings[p->finding_count++] = *f;
}

static void missing_add(struct round *r, const struct archive_finding *f)
{
    const uint64_t before = r->report->problems;

    finding_add(r, f);
    if (r->report->problems > before && before < ARCHIVE_PROBLEMS_MAX)
        r->missing_hash = prng_hash(r->missing_hash, f->text.text, strlen(f->text.text));
}

static struct archive_finding finding_of(const struct archive_object *o, const char *text)
{
    struct archive_finding f = {.object = *o};
    char name[ARCHIVE_NAME_MAX];

    (void)err_set(&f.text, 0, "%s: %s", archive_object_name(o, name), text);
    return f;
}

#define UNFINISHED_TEXT "no manifest uses it: a snapshot is unfinished"

static void warning_add(struct round *r, const struct archive_object *o, const char *text)
{
    struct archive_finding f = finding_of(o, text);

    f.is_warning = true;
    finding_add(r, &f);
}

static const struct archive_object *image_of(const struct round *r, const struct archive_object *m,
                                             uint64_t id)
{
    const struct archive_object *o = archive_listing_image(&r->v->listing, m, id);

    if (!o && (m->flags & ARCHIVE_PARTIAL))
        return archive_listing_former_image(&r->v->listing, m, id);
    return o;
}

/* Returns true if the newest manifest needs this image, or if the next one may. */
static bool concerns_newest(const struct round *r, const struct archive_object *o)
{
    if (r->manifests.begin == r->manifests.end || o->last > r->manifests.end[-1].last)
        return true;
    const struct archive_object *p = image_of(r, r->manifests.end - 1, o->database_id);
    while (p && p != o)
        p = archive_image_parent(p);
    return p != NULL;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Records the result of reading an object. Without its key, the checksum in its name is compared. */
static void result_record(struct round *r, const struct archive_object *o, int rc,
                          const struct err_text *text)
{
    struct archive_access *a = r->v->access;
    struct archive_finding f = {.object = *o, .text = *text};
    const bool lacks_key = rc == ERR_DENIED && !a->store_failed && !r->v->requires_key;
    uint8_t *state = state_of(r, o);

    if (lacks_key)
        rc = archive_object_check(a, o, &f.text);
    const bool is_about_object = rc == ERR_NOT_FOUND || rc == ERR_CORRUPT || rc == ERR_DENIED;
    r->v->objects_done += is_unread(r, o);
    if (rc == 0) {
        *state = lacks_key ? UNDECRYPTED : INTACT;
    } else if (a->store_failed || !is_about_object) {
        r->rc = err_set(r->why, rc, "%s", f.text.text);
    } else if (rc == ERR_NOT_FOUND && *state != REAPPEARED) {
        *state = VANISHED;
        r->is_outdated |= o->kind != ARCHIVE_END; /* that one is replaced all the time */
    } else {
        *state = BAD;
        f.concerns_newest = o->kind == ARCHIVE_IMAGE && concerns_newest(r, o);
        finding_add(r, &f);
    }
}

static int entries_check(void *ctx, struct slice rest, struct err_text *why)
{
    uint64_t *index = ctx, ms;
    struct db_entry e;

    (void)why;
    while (rest.len > 0)
        if (archive_entry_take(&rest, &e, &ms) != 0 || e.index != ++*index)
            return ERR_CORRUPT;
    return 0;
}

static void object_read(struct round *r, const struct archive_object *o)
{
    const bool is_segment = o->kind == ARCHIVE_SEGMENT;
    struct err_text text = {""};
    uint64_t index = o->base;

    if (r->rc != 0 || !is_unread(r, o))
        return;
    int rc = archive_object_read(r->v->access, o, is_segment ? entries_check : NULL, &index, &text);
    if (rc == 0 && is_segment && index != o->last) {
        text = finding_of(o, "it does not have the entries of its name").text;
        rc = ERR_CORRUPT;
    }
    result_record(r, o, rc, &text);
}

/* A restore uses the later of two objects with the same content. */
static bool is_replaced(const struct archive_object *o, struct archive_span all)
{
    if (o->kind == ARCHIVE_SEGMENT)
        return archive_segment_is_passed(o, all);
    if (o + 1 == all.end || o[1].last != o->last)
        return false;
    if (o->kind == ARCHIVE_MANIFEST)
        return o[1].flags == o->flags;
    for (const struct archive_object *p = o + 1;
         p < all.end && p->database_id == o->database_id && p->last == o->last; p++) {
        const bool has_same_start = p->base == o->base && p->start_index == o->start_index;
        if (p->chain_length > 0 && archive_keys_equal(o, p) && p->end_page == o->end_page &&
            (has_same_start || !archive_is_piece(o)))
            return true;
    }
    return false;
}

static void objects_prefetch(const struct round *r, const struct archive_object *o,
                             struct archive_span all)
{
    struct archive_prefetch p = {.count = 0};

    for (bool has_room = true; has_room && o < all.end; o++)
        if (is_unread(r, o) && !is_replaced(o, all))
            has_room = archive_prefetch_add(&p, o);
    archive_prefetch_run(r->v->access, &p);
}

/* The segments within a merged one are about to be removed, and no restore reads them. */
static void objects_read(struct round *r, struct archive_span all)
{
    uint64_t merged_last = 0;

    for (const struct archive_object *o = all.begin; r->rc == 0 && o < all.end; o++) {
        if (is_replaced(o, all) || o->last <= merged_last)
            continue;
        if (o->kind == ARCHIVE_SEGMENT && o->merged_count != 0)
            merged_last = o->last;
        if (is_unread(r, o) && archive_prefetch_is_due(r->v->access, o))
            objects_prefetch(r, o, all);
        object_read(r, o);
    }
}

static void space_check(struct round *r, const struct archive_object *image)
{
    const char *dir = r->v->node_dir;
    uint64_t bytes = 0;

    for (; image; image = archive_image_parent(image))
        bytes = max_u64(bytes, image->bytes);
    if (dir && disk_room_spare_at(r->v->access->env, dir) < bytes)
        r->rc = err_set(r->why, ERR_NOSPC, "%s has no space for an image of %" PRIu64 " bytes", dir,
                        bytes);
}

/* Only a whole chain can be compared with the checksums of the log. */
static void chain_read(struct round *r, const struct archive_object *image)
{
    const struct archive_object *bad = NULL;
    struct err_text text = {""};

    for (const struct archive_object *o = image; o; o = archive_image_parent(o))
        if (!is_unread(r, o) && *state_of(r, o) != INTACT)
            return;
    const int rc = archive_chain_read(r->v->access, image, NULL, &bad, &text);
    if (rc != 0) {
        result_record(r, bad, rc, &text);
        image = archive_image_parent(bad);
    }
    for (; image; image = archive_image_parent(image))
        result_record(r, image, 0, &text);
}

/* The newest image comes first, because its chain includes most others. A repeated round must be
 * short, so it does not read the ancestors of a new increment again. */
static void images_read(struct round *r, bool is_repeated)
{
    for (const struct archive_object *o = r->images.end; r->rc == 0 && o > r->images.begin;) {
        o--;
        if (!is_unread(r, o) || is_replaced(o, r->images))
            continue;
        const struct archive_object *root = o;
        while (archive_image_parent(root))
            root = archive_image_parent(root);
        space_check(r, o);
        if (r->rc == 0 && o->chain_length > 0 && !(is_repeated && is_intact(r, root)))
            chain_read(r, o);
        object_read(r, o);
    }
}

/* ---- late manifests -------------------------------------------------------------------------- */

/* The retention keeps these, however old they are. */
static bool is_kept_alone(const struct round *r, const struct archive_object *m)
{
    const struct archive_span drops = span_of(r, ARCHIVE_DROPPED);

    for (const struct archive_object *o = drops.begin; o < drops.end; o++)
        if (o->base == m->base)
            return true;
    return m == archive_listing_complete(&r->v->listing, m->cluster_id);
}

/* Without a retention period, the end marker does not say which manifests have expired. */
static bool keeps_only_newest(const struct round *r)
{
    for (const struct archive_object *m = r->manifests.begin; m < r->manifests.end; m++)
        if (m->retention_s != 0 || m->previous_base != 0)
            return false;
    return r->segments.begin == r->segments.end && !r->v->has_timestamps;
}

/* The store can execute the request of a former leader after the next leader has let all snapshots
 * before its own expire. Then the objects of that manifest are gone, and the manifest follows as soon
 * as the leader lists it. */
static bool is_late(const struct round *r, const struct archive_object *m)
{
    const struct archive_object *next = m + 1;

    if (next == r->manifests.end || next->term <= m->term || next->previous_base == m->base)
        return false;
    const uint64_t kept_base = archive_listing_end(&r->v->listing, m->cluster_id).kept_base;
    const bool has_expired = m->base < kept_base || keeps_only_newest(r);
    return has_expired && !is_kept_alone(r, m);
}

/* ---- missing objects ------------------------------------------------------------------------- */

static void gap_add(struct round *r, uint64_t base, uint64_t last)
{
    struct archive_finding f = {
        .object = {
            .cluster_id = r->v->cluster_id, .kind = ARCHIVE_SEGMENT, .base = base, .last = last}};
    char name[ARCHIVE_NAME_MAX];

    if (base >= last)
        return;
    (void)err_set(&f.text, 0, "%s: the entries %" PRIu64 " to %" PRIu64 " are missing",
                  archive_object_pattern(&f.object, name), base + 1, last);
    missing_add(r, &f);
}

static void gaps_find(struct round *r)
{
    const struct archive_object *m = r->manifests.begin, *newest = r->manifests.end - 1;
    const bool has_segments = r->segments.begin < r->segments.end;

    while (m < newest && (r->v->has_timestamps || (m->flags & ARCHIVE_STANDALONE) || is_late(r, m)))
        m++;
    uint64_t index = m->base;
    if (has_segments && r->v->has_timestamps)
        index = min_u64(index, r->segments.begin->base);
    for (const struct archive_object *o = r->segments.begin; o < r->segments.end; o++) {
        gap_add(r, index, o->base);
        index = max_u64(index, o->last);
    }
    if (!(newest->flags & ARCHIVE_STANDALONE))
        gap_add(r, index, r->end_index);
}

static void newest_manifest_missing(struct round *r)
{
    struct archive_finding f = {
        .object = {.cluster_id = r->v->cluster_id, .kind = ARCHIVE_MANIFEST}};

    (void)err_set(&f.text, 0, "%016" PRIx64 "-*.manifest: the newest manifest is missing",
                  r->v->cluster_id);
    missing_add(r, &f);
    r->report->lacks_newest = true;
}

static void manifest_require(struct round *r, const struct archive_object *end, uint64_t base)
{
    struct archive_finding f = {.object = {.cluster_id = end->cluster_id, .kind = ARCHIVE_MANIFEST},
                                .concerns_newest = base > r->manifests.end[-1].base};

    if (base == 0 || base < end->kept_base ||
        archive_listing_manifest(&r->v->listing, end->cluster_id, base))
        return;
    (void)err_set(&f.text, 0, "%016" PRIx64 "-*-%" PRIu64 "-*.manifest: the manifest is missing",
                  end->cluster_id, base);
    missing_add(r, &f);
}

/* The end marker names the newest manifest, and each manifest the one before it. */
static void references_check(struct round *r)
{
    const struct archive_object end = archive_listing_end(&r->v->listing, r->v->cluster_id);
    struct archive_finding f = {.object = {.cluster_id = r->v->cluster_id, .kind = ARCHIVE_END}};

    if (end.last == 0) {
        (void)err_set(
            &f.text, 0,
            "%016" PRIx64
            "-*.end: the end marker is missing, so the loss of other objects may go unnoticed",
            r->v->cluster_id);
        missing_add(r, &f);
        return;
    }
    if (end.newest_base > r->manifests.end[-1].base)
        manifest_require(r, &end, end.newest_base);
    for (const struct archive_object *m = r->manifests.begin; m < r->manifests.end; m++)
        if (!is_late(r, m))
            manifest_require(r, &end, m->previous_base);
    for (const struct archive_object *o = r->images.begin; o < r->images.end; o++)
        if (o->last > r->manifests.end[-1].last)
            warning_add(r, o, UNFINISHED_TEXT);
}

/* ---- manifests ------------------------------------------------------------------------------- */

static bool chain_is_intact(const struct round *r, const struct archive_object *image)
{
    while (image && is_intact(r, image))
        image = archive_image_parent(image);
    return image == NULL;
}

static bool records_check(struct round *r, const struct archive_object *m, const struct catalog *c)
{
    bool is_complete = true;

    for (uint32_t i = 0; i < c->count; i++) {
        struct archive_finding f = {.object = {.cluster_id = m->cluster_id,
                                               .kind = ARCHIVE_IMAGE,
                                               .database_id = c->by_id[i]->database.id}};
        const struct archive_object *image;
        const int rc =
            archive_image_find(&r->v->listing, m, &c->by_id[i]->database, &image, &f.text);
        if (rc != 0)
            missing_add(r, &f);
        is_complete &= rc == 0 && chain_is_intact(r, image);
    }
    return is_complete;
}

/* For a manifest that cannot be decrypted. If an image is missing, an older one or none takes its
 * place, which lowers the sum of their indexes. */
static bool names_check(struct round *r, const struct archive_object *m)
{
    const struct archive_listing *c = &r->v->listing;
    bool is_complete = true;
    uint64_t sum = 0;

    for (const struct archive_object *o = r->images.begin; o < r->images.end;) {
        const uint64_t id = o->database_id;
        const struct archive_span drops =
            archive_listing_of_database(c, m->cluster_id, ARCHIVE_DROPPED, id);
        const bool is_dropped = drops.begin < drops.end && drops.begin->last <= m->base;
        const struct archive_object *image = image_of(r, m, id);
        if (image && !is_dropped && id <= m->base) {
            sum += image->last;
            is_complete &= chain_is_intact(r, image);
        }
        while (o < r->images.end && o->database_id == id)
            o++;
    }
    if (sum >= m->image_sum)
        return is_complete;
    const struct archive_finding f = finding_of(m, "one of its images is missing");
    missing_add(r, &f);
    return false;
}

/* Returns true if the manifest and all its images are intact. */
static bool manifest_check(struct round *r, const struct archive_object *m)
{
    struct catalog catalog = {.count = 0};
    struct err_text text = {""};
    bool is_complete = false;

    result_record(r, m, archive_manifest_read(r->v->access, m, &catalog, &text), &text);
    if (*state_of(r, m) == INTACT)
        is_complete = records_check(r, m, &catalog);
    else if (*state_of(r, m) == UNDECRYPTED)
        is_complete = names_check(r, m);
    catalog_fini(&catalog);
    return is_complete;
}

/* ---- moments --------------------------------------------------------------------------------- */

/* Returns the moments that a restore builds from this manifest; last < first: none. It takes the
 * segments as archive_segments_read does, and ends where the next manifest takes over. */
static struct archive_range range_of(const struct round *r, const struct archive_object *m)
{
    const struct archive_object *end =
        archive_listing_newest(&r->v->listing, m->cluster_id, ARCHIVE_END);
    struct archive_range g = {.cluster_id = m->cluster_id,
                              .first = archive_manifest_moment(m),
                              .last = archive_manifest_moment(m),
                              .first_ms = archive_manifest_moment_ms(m),
                              .last_ms = archive_manifest_moment_ms(m),
                              .is_standalone = m->flags & ARCHIVE_STANDALONE};
    uint64_t limit = UINT64_MAX;

    if (g.is_standalone)
        return g;
    for (const struct archive_object *next = m + 1; next < r->manifests.end && next->base <= limit;
         next++)
        limit = min_u64(limit, next->last - 1);
    g.last = m->base;
    g.last_ms = 0;
    for (const struct archive_object *o = r->segments.begin; o < r->segments.end && g.last < limit;
         o++) {
        if (o->last <= g.last || is_replaced(o, r->segments))
            continue;
        if (o->base > g.last || !is_intact(r, o))
            break;
        g.last = o->last;
        if (o->last <= limit)
            g.last_ms = max_u64(g.last_ms, o->ms);
    }
    g.last = min_u64(g.last, limit);
    if (end && end->last == g.last)
        g.last_ms = max_u64(g.last_ms, end->ms);
    return g;
}

static bool continues_last_range(const struct archive_report *p, const struct archive_range *g)
{
    if (p->range_count == 0 || g->is_standalone)
        return false;
    const struct archive_range *last = &p->ranges[p->range_count - 1];
    return !last->is_standalone && last->last + 1 >= g->first;
}

static void range_add(struct archive_report *p, const struct archive_range *g)
{
    if (!continues_last_range(p, g)) {
        p->ranges[p->range_count++] = *g;
        return;
    }
    struct archive_range *last = &p->ranges[p->range_count - 1];
    last->last = g->last;
    last->last_ms = max_u64(last->last_ms, g->last_ms);
}

static void moments_find(struct round *r)
{
    struct archive_report *p = r->report;
    const struct archive_object *newest = r->manifests.end - 1;

    p->ranges = mem_alloc(
        mem_array_bytes((size_t)(r->manifests.end - r->manifests.begin), sizeof(*p->ranges)));
    if (!p->ranges) {
        r->rc = ERR_NOMEM;
        return;
    }
    for (const struct archive_object *m = r->manifests.begin; r->rc == 0 && m <= newest; m++) {
        if (is_replaced(m, r->manifests))
            continue;
        if (is_late(r, m)) {
            warning_add(r, m, "a former leader has stored it after it had expired");
            continue;
        }
        const struct archive_range g = range_of(r, m);
        bool is_usable = manifest_check(r, m);
        /* Earlier segments make up for an image that is out of date. */
        if ((m->flags & ARCHIVE_PARTIAL) && !continues_last_range(p, &g)) {
            const struct archive_finding f = finding_of(
                m, "it lacks the changes of a database that the leader could not upload");
            finding_add(r, &f);
            is_usable = false;
        }
        if (is_usable && g.first <= g.last)
            range_add(p, &g);
        p->lacks_newest = !is_usable || g.last < r->end_index;
    }
    if ((newest->flags & ARCHIVE_STANDALONE) && newest->base < r->end_index)
        newest_manifest_missing(r);
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static uint8_t state_inherit(const struct archive_verifier *v, const struct archive_object *o)
{
    const struct archive_object *known = archive_listing_find(&v->listing, o);
    const uint8_t state = known ? v->states[known - v->listing.at] : UNREAD;

    if (state == VANISHED)
        return REAPPEARED;
    if (state == BAD || o->kind == ARCHIVE_MANIFEST)
        return UNREAD;
    return v->only_manifests ? INTACT : state;
}

static int listing_renew(struct archive_verifier *v, struct err_text *why)
{
    struct archive_listing fresh = {.count = 0};
    const int rc = archive_listing_read(&fresh, v->access->store, v->access->cancel, why);
    uint8_t *states = rc ? NULL : mem_alloc(fresh.count + 1);

    if (!states) {
        mem_free(fresh.at);
        return rc ? rc : ERR_NOMEM;
    }
    v->objects_done = v->objects_total = 0;
    for (size_t i = 0; i < fresh.count; i++) {
        states[i] = state_inherit(v, &fresh.at[i]);
        v->objects_total += fresh.at[i].cluster_id == v->cluster_id;
        v->objects_done += states[i] == INTACT || states[i] == UNDECRYPTED;
    }
    archive_verifier_reset(v);
    v->listing = fresh;
    v->states = states;
    return 0;
}

/* Returns true if this cluster has never announced a backup, and the store has that of another one. */
static bool has_ended_in_first_snapshot(const struct round *r)
{
    const struct archive_listing *l = &r->v->listing;

    if (r->manifests.begin < r->manifests.end || r->end_index != 0)
        return false;
    for (size_t i = 0; i < l->count; i++)
        if (l->at[i].kind == ARCHIVE_MANIFEST)
            return true;
    return false;
}

static void round_run(struct round *r, bool is_repeated)
{
    struct archive_verifier *v = r->v;

    r->rc = listing_renew(v, r->why);
    if (r->rc != 0)
        return;
    r->images = span_of(r, ARCHIVE_IMAGE);
    r->manifests = span_of(r, ARCHIVE_MANIFEST);
    r->segments = span_of(r, ARCHIVE_SEGMENT);
    r->end_index = max_u64(archive_listing_last(&v->listing, v->cluster_id, ARCHIVE_SEGMENT),
                           archive_listing_last(&v->listing, v->cluster_id, ARCHIVE_END));
    r->end_index = max_u64(r->end_index, v->known_index);
    images_read(r, is_repeated);
    objects_read(r, r->segments);
    objects_read(r, span_of(r, ARCHIVE_DROPPED));
    objects_read(r, span_of(r, ARCHIVE_END));
    if (has_ended_in_first_snapshot(r)) {
        for (const struct archive_object *o = r->images.begin; o < r->images.end; o++)
            warning_add(r, o, UNFINISHED_TEXT);
        r->report->lacks_newest = true;
    } else if (r->manifests.begin == r->manifests.end) {
        newest_manifest_missing(r);
    } else {
        gaps_find(r);
        moments_find(r);
        references_check(r);
    }
    r->report->objects = v->objects_total;
    for (size_t i = 0; i < v->listing.count; i++)
        r->report->undecrypted += v->states[i] == UNDECRYPTED;
}

int archive_verify(struct archive_verifier *v, struct archive_report *out, struct err_text *why)
{
    uint64_t missing_hash = 0;
    int rc = 0;

    archive_report_fini(out);
    for (int i = 0; rc == 0 && i < ROUNDS_MAX; i++) {
        struct round r = {.v = v, .report = out, .why = why};
        round_run(&r, i > 0);
        rc = r.rc;
        if (rc == 0 && !r.is_outdated && (r.missing_hash == 0 || r.missing_hash == missing_hash))
            return 0;
        missing_hash = r.missing_hash;
        archive_report_fini(out);
    }
    return rc ? rc
              : err_set(why, ERR_BUSY,
                        "the cluster replaces objects faster than they can be read: raise "
                        "archive_retention");
}

void archive_verifier_reset(struct archive_verifier *v)
{
    mem_free(v->listing.at);
    mem_free(v->states);
    v->listing = (struct archive_listing){.count = 0};
    v->states = NULL;
}

/* ---- the report ------------------------------------------------------------------------------ */

void archive_report_fini(struct archive_report *r)
{
    mem_free(r->ranges);
    mem_free(r->findings);
    *r = (struct archive_report){.ranges = NULL};
}

static void findings_write(const struct archive_report *r, bool warnings, size_t max,
                           struct json_writer *w)
{
    json_key_str(w, warnings ? "warnings" : "problems");
    json_array_begin(w);
    for (size_t i = 0, count = 0; i < r->finding_count; i++)
        if (r->findings[i].is_warning == warnings && count++ < max)
            json_string_str(w, r->findings[i].text.text);
    json_array_end(w);
}

void archive_report_write(const struct archive_report *r, size_t max, struct json_writer *w)
{
    char text[ARCHIVE_TIME_MAX];

    json_put_bool(w, "lacks_newest", r->lacks_newest);
    json_put_u64(w, "objects", r->objects);
    json_put_u64(w, "objects_not_decrypted", r->undecrypted);
    json_put_u64(w, "problem_count", r->problems);
    findings_write(r, false, max, w);
    json_key_str(w, "ranges");
    json_array_begin(w);
    for (size_t i = r->range_count > max ? r->range_count - max : 0; i < r->range_count; i++) {
        const struct archive_range *g = &r->ranges[i];
        json_object_begin(w);
        json_put_u64(w, "first_index", g->first);
        json_put_u64(w, "last_index", g->last);
        if (g->first_ms <= g->last_ms) {
            json_put_text(w, "first_time", archive_time_text(g->first_ms, text));
            json_put_text(w, "last_time", archive_time_text(g->last_ms, text));
        }
        json_object_end(w);
    }
    json_array_end(w);
    findings_write(r, true, max, w);
}

int archive_report_add(struct archive_report *r, const struct archive_finding *f)
{
    struct archive_finding *all =
        mem_realloc(r->findings, mem_array_bytes(r->finding_count + 1, sizeof(*f)));

    if (!all)
        return ERR_NOMEM;
    size_t at = r->finding_count++;
    for (; at > 0 && !f->is_warning && all[at - 1].is_warning; at--)
        all[at] = all[at - 1];
    all[at] = *f;
    r->findings = all;
    r->warnings += f->is_warning;
    r->problems += !f->is_warning;
    return 0;
}

static int findings_read(struct archive_report *r, const struct json_value *json, bool warnings)
{
    const struct json_value *v = json_first(json_member(json, warnings ? "warnings" : "problems"));
    int rc = 0;

    for (; rc == 0 && v && v->kind == JSON_VALUE_STRING && r->finding_count < ARCHIVE_PROBLEMS_MAX;
         v = v->next) {
        struct archive_finding f = {.is_warning = warnings, .object.kind = ARCHIVE_KINDS};
        (void)text_copy(f.text.text, sizeof(f.text.text), v->text);
        rc = archive_report_add(r, &f);
    }
    return rc;
}

static uint64_t time_read(const struct json_value *json, const char *key, uint64_t otherwise)
{
    char text[ARCHIVE_TIME_MAX] = "";
    uint64_t ms = 0;

    (void)text_copy(text, sizeof(text), json_member_text(json, key));
    return archive_time_parse(text, &ms) ? ms : otherwise;
}

int archive_report_read(struct archive_report *r, const struct json_value *json)
{
    r->lacks_newest = json_member_is_true(json, "lacks_newest");
    r->objects = json_member_u64(json, "objects");
    r->undecrypted = json_member_u64(json, "objects_not_decrypted");
    for (const struct json_value *g = json_first(json_member(json, "ranges")); g; g = g->next) {
        struct archive_range *all =
            mem_realloc(r->ranges, mem_array_bytes(r->range_count + 1, sizeof(*all)));
        if (!all)
            return ERR_NOMEM;
        r->ranges = all;
        all[r->range_count++] = (struct archive_range){.first = json_member_u64(g, "first_index"),
                                                       .last = json_member_u64(g, "last_index"),
                                                       .first_ms = time_read(g, "first_time", 1),
                                                       .last_ms = time_read(g, "last_time", 0)};
    }
    const int rc = findings_read(r, json, false);
    if (r->problems > 0) /* a report with problems has the text of at least one */
        r->problems = max_u64(r->problems, json_member_u64(json, "problem_count"));
    return rc ? rc : findings_read(r, json, true);
}
