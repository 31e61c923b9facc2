/* archive_summary.c — what a listing means for the uploader of one cluster, and its report to the
 * operator (reference/backups.md, "Reports"). It neither reads nor changes the store. */
#include "archive_int.h"

#include <rq/json/fields.h>

/* Inserts a range in the order of time. If there are too many, the oldest is left out. */
static void range_keep(struct archive_summary *s, const struct archive_range *g)
{
    if (s->range_count == ARCHIVE_RANGES_MAX) {
        if (g->first_ms < s->ranges[0].first_ms)
            return;
        memmove(s->ranges, s->ranges + 1, --s->range_count * sizeof(*g));
    }
    uint32_t i = s->range_count++;
    for (; i > 0 && s->ranges[i - 1].first_ms > g->first_ms; i--)
        s->ranges[i] = s->ranges[i - 1];
    s->ranges[i] = *g;
}

bool archive_has_other_keys(const struct objstore_config *settings, const struct archive_object *o)
{
    return o->keys != age_keys_tag(&settings->recipients) || o->encrypted != (o->keys != 0);
}

/* The retention removes the oldest segments, but not the snapshots of exports with a time. */
static bool is_kept_for_export(const struct archive_range *g, struct archive_span segments)
{
    return g->first == g->last &&
           (segments.begin == segments.end || g->last < segments.begin->base);
}

/* A gap follows a range if a later segment exists, or only a later snapshot that segments will follow. */
static void gap_note(struct archive_summary *s, const struct archive_range *g,
                     struct archive_span segments)
{
    const struct archive_object *next = segments.begin;

    if (g->last >= s->index) {
        s->gaps += g->last < s->reach && !(s->manifest.flags & ARCHIVE_STANDALONE);
        return;
    }
    s->gaps++;
    while (next < segments.end && next->base <= g->last)
        next++;
    if (next == segments.end)
        return;
    if (s->hole_count == ARCHIVE_HOLES_MAX)
        memmove(s->holes, s->holes + 1, --s->hole_count * sizeof(s->holes[0]));
    s->holes[s->hole_count++] = (struct archive_hole){g->last, next->base};
}

void archive_summary_make(struct archive_summary *s, const struct archive_listing *c, uint64_t id,
                          const struct objstore_config *settings)
{
    const struct archive_span segments = archive_listing_span(c, id, ARCHIVE_SEGMENT);
    const struct archive_object *m = archive_listing_newest(c, id, ARCHIVE_MANIFEST);
    struct archive_range g;

    *s = (struct archive_summary){.branch_id = id, .end = archive_listing_end(c, id)};
    const struct archive_object *complete = archive_listing_complete(c, id);
    if (complete)
        s->complete = *complete;
    if (m) {
        s->manifest = *m;
        s->oldest_base = archive_listing_span(c, id, ARCHIVE_MANIFEST).begin->base;
        s->reach = m->flags & ARCHIVE_STANDALONE ? m->base : archive_listing_reach(c, id, m->base);
        s->needs_other_keys = archive_has_other_keys(settings, m);
    }
    for (const struct archive_object *o = segments.begin; o < segments.end; o++) {
        s->index = max_u64(s->index, o->last);
        if (o->ms != 0)
            s->entry_ms = o->ms;
        if (o->ms != 0 && o->last <= s->reach)
            s->reach_ms = o->ms;
        s->needs_other_keys |= o->last > s->manifest.base && archive_has_other_keys(settings, o);
    }
    if (s->index == 0 && !(s->manifest.flags & ARCHIVE_STANDALONE))
        s->index = s->manifest.base;
    for (size_t at = 0; archive_listing_range(c, &at, &g);) {
        range_keep(s, &g);
        if (g.cluster_id == id && !g.is_standalone &&
            !(settings->timestamp && is_kept_for_export(&g, segments)))
            gap_note(s, &g, segments);
    }
}

const struct archive_hole *archive_summary_hole(const struct archive_summary *s, uint64_t base)
{
    for (uint32_t i = 0; i < s->hole_count; i++)
        if (s->holes[i].base >= base)
            return &s->holes[i];
    return NULL;
}

/* ---- /status --------------------------------------------------------------------------------- */

static void time_put(struct json_writer *w, const char *key, uint64_t ms)
{
    char text[ARCHIVE_TIME_MAX];
    if (ms == 0)
        return;
    json_put_text(w, key, archive_time_text(ms, text));
}

static void cluster_put(struct json_writer *w, uint64_t id)
{
    char text[17];
    (void)snprintf(text, sizeof(text), "%016" PRIx64, id);
    json_put_text(w, "cluster", text);
}

void archive_summary_write(const struct archive_summary *s, const struct archive_counters *c,
                           uint64_t cluster_id, const char *error, struct json_writer *w)
{
    json_object_begin(w);
    cluster_put(w, cluster_id);
    if (error[0])
        json_put_text(w, "error", error);
    json_put_u64(w, "failures", c->failures);
    json_put_u64(w, "gaps", c->gaps);
    json_put_u64(w, "lag_entries", c->lag);
    json_put_u64(w, "last_index", c->index);
    time_put(w, "last_success_time", c->success_ms);
    json_key_str(w, "ranges");
    json_array_begin(w);
    for (uint32_t i = 0; i < s->range_count; i++) {
        const struct archive_range *g = &s->ranges[i];
        json_object_begin(w);
        cluster_put(w, g->cluster_id);
        json_put_u64(w, "first_index", g->first);
        json_put_u64(w, "last_index", g->last);
        if (g->first_ms <= g->last_ms) {
            time_put(w, "first_time", g->first_ms);
            time_put(w, "last_time", g->last_ms);
        }
        json_object_end(w);
    }
    json_array_end(w);
    time_put(w, "ranges_time", s->ms);
    json_object_end(w);
}
