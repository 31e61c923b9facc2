/* cdc.c — creates and stops the parts of change capture, and reports their state. */
#include "cdc_int.h"
#include <rq/json/fields.h>
#include <stdio.h>

static void tick_fired(struct env_timer *t)
{
    struct cdc *c = t->ctx;

    ASSERT(c->phase == CDC_RUNNING);
    ASSERT(c->applied >= c->tick_applied);
    const bool has_advanced = c->applied != c->tick_applied || c->watermark != c->tick_watermark;
    const bool exceeds_share = c->share.retention_bytes && c->file_bytes > c->share.retention_bytes;
    if (has_advanced || exceeds_share || atomic_load(&c->store.reserve_bytes) > 0)
        c->feed.prune_due = true;
    c->tick_applied = c->applied;
    c->tick_watermark = c->watermark;
    cdc_feed_schedule(c);
    cdc_sender_tick(c);
    env_timer_arm(t, c->config->watermark_interval_ns);
}

void cdc_common_init(struct cdc_common *common, const struct cdc_config *config)
{
    ASSERT(config->batch_size > 0);
    ASSERT(config->watermark_interval_ns > 0);
    *common = (struct cdc_common){.config = config};
    list_init(&common->queued);
}

struct cdc *cdc_create(struct env *e, struct cdc_common *common, const struct cdc_owner *owner)
{
    struct cdc *c = mem_must_zalloc(sizeof(*c));

    ASSERT(common->config);
    c->env = c->store.env = e;
    c->config = c->store.config = common->config;
    c->common = common;
    c->owner = *owner;
    c->store.is_pooled = owner->is_pooled;
    (void)snprintf(c->store.dir, sizeof(c->store.dir), "%s/cdc", owner->dir);
    env_timer_init(&c->tick, e, tick_fired, c);
    cdc_feed_init(c);
    cdc_sender_init(c);
    return c;
}

int cdc_open(struct cdc *c, uint64_t store_id, struct err_text *why)
{
    int rc = cdc_store_open(&c->store, store_id);

    c->feed.run_bytes = cdc_store_bytes(&c->store);
    return rc ? err_set(why, rc, "cannot open %s: %s", c->store.dir, err_text_of(rc)) : 0;
}

void cdc_append(struct cdc *c, uint64_t after, uint64_t through, struct slice lines)
{
    if (lines.len > 0 && atomic_load(&c->store.reserve_bytes) > 0)
        cdc_store_prune(&c->store, c->store.watermark);
    (void)cdc_store_append(&c->store, after, through, lines);
    atomic_fetch_add(&c->common->appended_bytes, lines.len);
}

int cdc_sync(struct cdc *c, uint64_t through)
{
    int rc = cdc_store_append(&c->store, through, through, slice_of(NULL, 0));
    return rc ? rc : cdc_store_sync(&c->store);
}

void cdc_update(struct cdc *c, uint64_t applied_index, bool leader)
{
    if (c->phase == CDC_STOPPED)
        return;
    if (c->phase == CDC_OPENING) {
        ASSERT(!c->feed.busy);
        c->phase = CDC_RUNNING;
        c->watermark =
            c->store.watermark; /* only jobs of cdc_feed.c change it, and none has started */
        c->has_run = true;
        if (c->watermark < c->owner.watermark)
            c->watermark = c->owner.watermark;
        c->file_bytes = c->feed.run_bytes;
        env_timer_arm(&c->tick, c->config->watermark_interval_ns);
    }
    if (applied_index > c->applied) {
        c->applied = applied_index;
        cdc_feed_schedule(c);
    }
    if (leader == c->leader)
        return;
    c->leader = leader;
    if (!c->config->post)
        return;
    if (!leader)
        c->common->failure.first_ns = 0;
    if (!c->owner.is_pooled) /* one line for the node */
        env_log(c->env, CDC_LOG, "leadership changed, this node (ID:%s) %s CDC transmission",
                c->owner.name, leader ? "now leader, starting" : "no longer leader, pausing");
    cdc_sender_restart(c);
    cdc_sender_tick(c); /* a voter with a higher watermark replies */
}

bool cdc_progress(const struct cdc *c, uint64_t *watermark, uint64_t *file_bytes)
{
    *watermark = c->watermark;
    *file_bytes = c->file_bytes;
    return c->has_run;
}

void cdc_share_set(struct cdc *c, struct cdc_share share)
{
    c->share = share;
}

void cdc_readers_take(struct cdc *c, struct list *out)
{
    ASSERT(c->phase == CDC_STOPPED);
    while (!list_empty(&c->feed.readers))
        list_push_back(out, list_pop_front(&c->feed.readers));
}

void cdc_stop(struct cdc *c)
{
    c->phase = CDC_STOPPED;
    atomic_store(&c->sender.cancel, true);
    env_timer_disarm(&c->tick);
    env_timer_disarm(&c->feed.timer);
    cdc_sender_restart(c);
}

bool cdc_idle(const struct cdc *c)
{
    return !c->feed.busy && c->sender.state == CDC_SENDER_IDLE;
}

void cdc_close(struct cdc *c)
{
    ASSERT(c->phase == CDC_STOPPED);
    ASSERT(cdc_idle(c));
    if (c->store.file)
        cdc_store_prune(&c->store, c->watermark);
    if (c->owner.is_pooled) /* for cdc_progress */
        c->file_bytes = cdc_store_bytes(&c->store);
    cdc_store_close(&c->store);
}

void cdc_destroy(struct cdc *c)
{
    ASSERT(cdc_idle(c));
    ASSERT(list_empty(&c->feed.readers));
    ASSERT(!c->store.file);
    ASSERT(!env_timer_armed(&c->sender.timer));
    buf_fini(&c->feed.text);
    buf_fini(&c->sender.lines);
    buf_fini(&c->sender.body);
    mem_free(c);
}

void cdc_space_set_reserve(struct cdc *c, uint64_t reserve_bytes)
{
    atomic_store(&c->store.reserve_bytes, reserve_bytes);
}

uint64_t cdc_space_take_appended(struct cdc_common *common)
{
    return atomic_exchange(&common->appended_bytes, 0);
}

uint64_t cdc_applied_index(const struct cdc *c)
{
    return c->applied;
}

void cdc_counters_get(const struct cdc *c, struct cdc_counters *out)
{
    *out = c->common->counters;
    out->file_bytes = c->file_bytes;
}

uint64_t cdc_backlog(const struct cdc *c)
{
    const bool has_next = c->config->post && c->feed.last_group > c->watermark;

    return has_next ? c->feed.last_group - c->watermark : 0;
}

uint64_t cdc_failing_ns(const struct cdc *c, const char **cause)
{
    enum { RECENT_S = 60 }; /* a skipped envelope or a dropped database has no further attempt */
    const struct cdc_common *common = c->common;
    const struct cdc_failure *f = &common->failure;
    const uint64_t now_ns = env_now_ns(c->env);
    const uint64_t pause_ns = max_u64(c->config->backoff_min_ns, c->config->backoff_max_ns);

    *cause = f->why.text;
    if (f->first_ns && (common->posting || now_ns - f->last_ns < pause_ns + RECENT_S * ENV_S_NS))
        return now_ns - f->first_ns;
    *cause = "only a voter that does not reply can have the next changes";
    if (common->blocked_ns && (now_ns - common->blocked_ns) / 2 < c->config->watermark_interval_ns)
        return common->blocked_for_ns;
    return 0;
}

void cdc_status(const struct cdc *c, struct buf *out)
{
    struct json_writer w;

    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "dir", c->store.dir);
    json_key_str(&w, "fifo");
    json_object_begin(&w);
    json_put_bool(&w, "has_next", cdc_backlog(c) > 0);
    json_put_u64(&w, "length", cdc_backlog(c));
    json_object_end(&w);
    json_put_u64(&w, "highwater_mark", c->watermark);
    json_put_bool(&w, "is_leader", c->leader);
    json_put_text(&w, "node_id", c->owner.name);
    if (c->config->service_id)
        json_put_text(&w, "service_id", c->config->service_id);
    json_put_text(&w, "sink", c->config->sink_name);
    json_object_end(&w);
}
