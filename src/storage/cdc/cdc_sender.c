/* cdc_sender.c — delivers the groups after the watermark, one envelope at a time
 * (reference/changes.md, "The webhook").
 *
 *   IDLE ─► READING ─► (DELAYING ─► READING) ─► POSTING ⇄ BACKOFF ─► the watermark advances ─► IDLE
 *              └─► MISSING ─► another voter advances the watermark ─► IDLE
 *                     └─► no voter that replies has the groups ─► POSTING a GAP event
 *
 * Every envelope starts directly after a watermark, and a watermark only advances over delivered
 * groups. So the first copies of the groups arrive in order, also if two nodes send at the same
 * time. The databases take turns at the endpoint: a sender is QUEUED while another one posts. */
#include "cdc_int.h"
#include <rq/json/fields.h>
#include <rq/util/text.h>

/* Beyond this sum, a pooled database reads a large chunk again later. */
enum { HELD_BYTES = 16 * 1024 * 1024, SMALL_BYTES = 16 * 1024 };
/* In watermark intervals: the time for a reply before the next voter is asked too; and the least wait
 * before a GAP event, so that a silent voter that has just returned can open its database. */
enum { REPLY_INTERVALS = 3, LAST_CHANCE_INTERVALS = 10 };

static void send_to(struct cdc *c, uint64_t to, enum cdc_message_kind kind, uint64_t until)
{
    const struct cdc_message m = {.kind = kind, .watermark = c->watermark, .until = until};
    (void)c->owner.send(c->owner.ctx, to, &m); /* the next tick repeats the exchange */
}

static void watermark_broadcast(struct cdc *c)
{
    uint64_t ids[CDC_VOTERS_MAX];

    for (uint32_t i = c->owner.voters(c->owner.ctx, ids); i > 0; i--)
        send_to(c, ids[i - 1], CDC_MESSAGE_WATERMARK, 0);
}

static bool may_send(const struct cdc *c)
{
    return c->phase == CDC_RUNNING && c->config->post &&
           (c->leader || c->watermark < c->sender.asked_until);
}

/* ---- envelopes ------------------------------------------------------------------------------- */

/* Endpoints that were written for rqlite do not expect VACUUM. A table whose rowids it changes has a GAP. */
static bool is_for_endpoint(void *ctx, struct slice op, struct slice table)
{
    (void)ctx;
    return table.len > 0 || slice_equal_str(op, "\"GAP\"");
}

/* Returns false if the group has nothing for an endpoint. A load arrives as a GAP, so that an endpoint needs
 * to know only one reason for starting over. */
static bool group_put(struct slice line, struct buf *body)
{
    static const char load[] = "{\"op\":\"LOAD\"}]}"; /* it is the only event of its group */
    const size_t start = line.len - min_u64(line.len, strlen(load));

    if (!slice_equal_str(slice_of(line.data + start, line.len - start), load))
        return cdc_line_filter(line, is_for_endpoint, NULL, body);
    (void)buf_append(body, line.data, start);
    (void)buf_append_str(body, "{\"op\":\"GAP\",\"error\":\"a file has replaced the database\"}]}");
    return true;
}

static void envelope_build(struct cdc *c)
{
    struct cdc_sender *s = &c->sender;
    struct slice lines = buf_slice(&s->lines);
    struct json_writer w;

    buf_reset(&s->body, CDC_KEEP_BYTES);
    json_writer_init(&w, &s->body, false, 0);
    json_object_begin(&w);
    if (c->config->service_id)
        json_put_text(&w, "service_id", c->config->service_id);
    json_put_text(&w, "node_id", c->owner.name);
    if (c->owner.database_id != 0) {
        json_put_text(&w, "database", c->owner.database_name(c->owner.ctx));
        json_put_u64(&w, "database_id", c->owner.database_id);
    }
    (void)buf_append_str(&s->body, ",\"payload\":[");
    for (s->body_groups = 0; lines.len > 0 && s->body_groups < c->config->batch_size;) {
        if (group_put(text_cut(&lines, '\n'), &s->body)) {
            (void)buf_append_byte(&s->body, ',');
            s->body_groups++;
        }
    }
    if (s->body_groups > 0 && !s->body.failed)
        buf_truncate(&s->body, buf_len(&s->body) - 1);
    (void)buf_append_str(&s->body, "]}");
    s->body_through = lines.len > 0 ? cdc_line_index(lines) - 1 : s->through;
}

static void post_run(struct env_job *job)
{
    struct cdc *c = LIST_ENTRY(job, struct cdc, sender.job);
    struct cdc_sender *s = &c->sender;

    s->rc =
        c->config->post(c->config->ctx, s->cluster_id, buf_slice(&s->body), &s->cancel, &s->why);
}

static void post_start(struct cdc *c)
{
    ASSERT(c->sender.body_groups > 0);
    ASSERT(!c->sender.body.failed);
    if (c->common->posting) {
        c->sender.state = CDC_SENDER_QUEUED;
        list_push_back(&c->common->queued, &c->sender.link);
        return;
    }
    c->common->posting = true;
    c->sender.cluster_id = c->owner.cluster_id(c->owner.ctx);
    c->sender.state = CDC_SENDER_POSTING;
    env_job_submit(c->env, ENV_LANE_READ, &c->sender.job);
}

static void read_start(struct cdc *c)
{
    struct cdc_sender *s = &c->sender;

    ASSERT(!env_timer_armed(&s->timer));
    c->common->held_bytes -= s->held_bytes;
    s->held_bytes = 0;
    buf_reset(&s->lines, cdc_keep_bytes(&c->store));
    buf_reset(&s->body, cdc_keep_bytes(&c->store));
    s->through = s->reader.after = c->watermark;
    s->state = may_send(c) ? CDC_SENDER_READING : CDC_SENDER_IDLE;
    if (s->state == CDC_SENDER_READING)
        cdc_read(c, &s->reader);
}

/* Continues with the lines after the watermark. */
static void proceed(struct cdc *c)
{
    struct cdc_sender *s = &c->sender;

    ASSERT(list_empty(&s->reader.link));
    if (!may_send(c) || s->through <= c->watermark) {
        read_start(c);
        return;
    }
    buf_consume(&s->lines,
                buf_len(&s->lines) - cdc_lines_after(buf_slice(&s->lines), c->watermark).len);
    envelope_build(c);
    bool partial = s->body_groups > 0 && s->body_groups < c->config->batch_size;
    /* An envelope that is not full waits once for further groups, if none are stored yet. */
    const bool awaits_more = partial && !s->delayed && s->through >= c->applied;
    if (s->lines.failed || s->body.failed || awaits_more) {
        s->state = CDC_SENDER_DELAYING;
        env_timer_arm(&s->timer, c->config->batch_delay_ns);
    } else if (s->body_groups == 0) {
        c->watermark = s->through;
        read_start(c);
    } else {
        s->delayed = false;
        s->attempts = 0;
        s->backoff_ns = c->config->backoff_min_ns;
        post_start(c);
    }
}

static void failure_note(struct cdc *c, bool failed)
{
    struct cdc_failure *f = &c->common->failure;

    if (!failed) {
        f->first_ns = 0;
        return;
    }
    f->last_ns = env_now_ns(c->env);
    f->why = c->sender.why;
    if (f->first_ns == 0)
        f->first_ns = f->last_ns;
}

static void post_done(struct env_job *job)
{
    struct cdc *c = LIST_ENTRY(job, struct cdc, sender.job);
    struct cdc_sender *s = &c->sender;
    bool failed = s->rc != 0 && may_send(c); /* otherwise the next leader repeats it */

    ASSERT(s->state == CDC_SENDER_POSTING);
    c->common->posting = false;
    failure_note(c, failed);
    struct list *next = list_pop_front(&c->common->queued);
    if (next)
        post_start(LIST_ENTRY(next, struct cdc, sender.link));
    if (failed && ++s->attempts != c->config->attempts_max) {
        uint64_t max_ns = c->config->backoff_max_ns;
        if ((s->attempts & (s->attempts - 1)) == 0) /* attempts 1, 2, 4, 8, … */
            env_warn(
                c->env, CDC_LOG, "attempt %llu to send the changes after index %llu failed: %s",
                (unsigned long long)s->attempts, (unsigned long long)c->watermark, s->why.text);
        if (c->config->exponential)
            s->backoff_ns = s->backoff_ns > max_ns / 2 ? max_ns : 2 * s->backoff_ns;
        c->common->counters.retries++;
        s->state = CDC_SENDER_BACKOFF;
        env_timer_arm(&s->timer, s->backoff_ns);
        return;
    }
    if (failed) {
        env_warn(c->env, CDC_LOG,
                 "failed to send request to endpoint after %llu retries, last error: %s",
                 (unsigned long long)s->attempts, s->why.text);
        c->common->counters.dropped++;
        c->common->counters.failed += s->body_groups;
    } else if (s->rc == 0) {
        c->common->counters.sent += s->body_groups;
        c->common->counters.sent_bytes += buf_len(&s->body);
    }
    if ((failed || s->rc == 0) && s->body_through > c->watermark)
        c->watermark = s->body_through;
    proceed(c);
    if (c->phase == CDC_STOPPED)
        c->owner.job_ended(c->owner.ctx);
    else
        watermark_broadcast(c);
}

static void timer_fired(struct env_timer *t)
{
    struct cdc *c = t->ctx;

    ASSERT(c->phase == CDC_RUNNING);
    if (c->sender.state == CDC_SENDER_BACKOFF) {
        post_start(c);
        return;
    }
    ASSERT(c->sender.state == CDC_SENDER_DELAYING);
    c->sender.delayed = true;
    read_start(c);
}

/* ---- groups that this node does not have ----------------------------------------------------- */

static bool is_lacking(const struct cdc_sender *s, uint64_t id)
{
    for (uint32_t i = 0; i < s->lacking_count; i++)
        if (s->lacking[i] == id)
            return true;
    return false;
}

/* Returns the record of the voter, or else the one that was asked least recently. */
static struct cdc_silent_voter *silent_find(struct cdc_common *common, uint64_t id)
{
    struct cdc_silent_voter *oldest = common->silent;

    for (struct cdc_silent_voter *v = common->silent; v < common->silent + CDC_VOTERS_MAX; v++) {
        if (v->id == id)
            return v;
        if (v->asked_ns < oldest->asked_ns)
            oldest = v;
    }
    return oldest;
}

/* Notes a request, and returns how long the voter has been asked without a reply. */
static uint64_t silent_on_asked(struct cdc *c, uint64_t id)
{
    struct cdc_silent_voter *v = silent_find(c->common, id);
    const uint64_t now_ns = env_now_ns(c->env), step_ns = 2 * c->config->watermark_interval_ns;

    if (v->id != id || now_ns - v->asked_ns > c->config->voter_timeout_ns + step_ns)
        *v = (struct cdc_silent_voter){.id = id, .asked_ns = now_ns};
    v->silent_ns += min_u64(now_ns - v->asked_ns, step_ns);
    v->asked_ns = now_ns;
    return v->silent_ns;
}

static void silent_on_reply(struct cdc *c, uint64_t id)
{
    struct cdc_silent_voter *v = silent_find(c->common, id);

    if (v->id == id)
        *v = (struct cdc_silent_voter){0};
}

static bool has_waited_enough(const struct cdc *c, uint64_t silent_ns)
{
    const uint64_t own_ns = env_now_ns(c->env) - c->sender.missing_ns;

    return c->config->voter_timeout_ns && silent_ns >= c->config->voter_timeout_ns &&
           own_ns / LAST_CHANCE_INTERVALS >= c->config->watermark_interval_ns;
}

/* Asks the voters to deliver the missing groups, up to the first one that is not silent. The groups
 * are lost if every voter lacks them, or has been silent for voter_timeout_ns. */
static void missing_ask(struct cdc *c)
{
    struct cdc_sender *s = &c->sender;
    const struct cdc_message m = {CDC_MESSAGE_DELIVER, c->watermark, s->missing_until};
    unsigned long long first = c->watermark + 1, last = s->missing_until;
    uint64_t ids[CDC_VOTERS_MAX], least_silent_ns = UINT64_MAX;

    ASSERT(s->state == CDC_SENDER_MISSING);
    ASSERT(c->leader);
    ASSERT(s->missing_until > c->watermark);
    for (uint32_t i = c->owner.voters(c->owner.ctx, ids); i > 0; i--) {
        if (is_lacking(s, ids[i - 1]))
            continue;
        const int rc = c->owner.send(c->owner.ctx, ids[i - 1], &m);
        if (rc == ERR_VERSION)
            continue;
        const uint64_t silent_ns = silent_on_asked(c, ids[i - 1]);
        if (rc == 0 && silent_ns / REPLY_INTERVALS < c->config->watermark_interval_ns)
            return;
        least_silent_ns = min_u64(least_silent_ns, silent_ns);
    }
    const bool has_silent_voter = least_silent_ns != UINT64_MAX;
    if (has_silent_voter && !has_waited_enough(c, least_silent_ns)) {
        if (s->logged_until != last)
            env_warn(c->env, CDC_LOG,
                     "delivery waits: only an unreachable voter can have the changes of entries "
                     "%llu to %llu; start it within voter_timeout, or remove it",
                     first, last);
        s->logged_until = last;
        c->common->blocked_ns = env_now_ns(c->env);
        c->common->blocked_for_ns = least_silent_ns;
        return;
    }
    env_warn(c->env, CDC_LOG,
             "no voter has the changes of entries %llu to %llu%s: sending a GAP event", first, last,
             has_silent_voter ? ", except perhaps one that does not reply" : "");
    c->common->counters.gaps++;
    (void)buf_printf(&s->lines,
                     "{\"index\":%llu,\"events\":[{\"op\":\"GAP\",\"error\":\"the changes of "
                     "entries %llu to %llu are missing\"}]}\n",
                     last, first, last);
    s->through = last;
    s->delayed = true;
    proceed(c);
}

static void read_done(struct cdc_reader *r, const struct cdc_chunk *chunk)
{
    struct cdc *c = LIST_ENTRY(r, struct cdc, sender.reader);
    struct cdc_sender *s = &c->sender;

    ASSERT(s->state == CDC_SENDER_READING);
    ASSERT(r->after == c->watermark);
    ASSERT(buf_len(&s->lines) == 0);
    ASSERT(chunk->through > r->after);
    if (c->owner.is_pooled && chunk->lines.len > SMALL_BYTES &&
        c->common->held_bytes > HELD_BYTES) {
        s->state = CDC_SENDER_DELAYING;
        env_timer_arm(&s->timer, c->config->watermark_interval_ns);
    } else if (!chunk->missing) {
        s->held_bytes = chunk->lines.len;
        c->common->held_bytes += s->held_bytes;
        (void)buf_append_slice(&s->lines, chunk->lines);
        s->through = chunk->through;
        proceed(c);
    } else if (c->leader) {
        s->state = CDC_SENDER_MISSING;
        s->missing_until = chunk->through;
        s->lacking_count = 0;
        s->missing_ns = env_now_ns(c->env);
        missing_ask(c);
    } else {
        s->state = CDC_SENDER_IDLE;
        s->asked_until = 0;
        send_to(c, s->asked_by, CDC_MESSAGE_MISSING, chunk->through);
    }
}

/* ---- events ---------------------------------------------------------------------------------- */

void cdc_sender_restart(struct cdc *c)
{
    if (c->sender.state == CDC_SENDER_POSTING)
        return;
    list_remove(&c->sender.link);
    list_remove(&c->sender.reader.link);
    env_timer_disarm(&c->sender.timer);
    read_start(c);
}

void cdc_receive(struct cdc *c, uint64_t from, const struct cdc_message *m)
{
    struct cdc_sender *s = &c->sender;

    if (c->phase != CDC_RUNNING)
        return;
    if (m->kind >= CDC_MESSAGE_MISSING || m->watermark > c->watermark)
        silent_on_reply(c, from);
    if (m->watermark > c->watermark) {
        if (s->state == CDC_SENDER_BACKOFF) /* another voter has delivered the envelope */
            failure_note(c, false);
        c->watermark = m->watermark;
        cdc_sender_restart(c);
    } else if (m->watermark < c->watermark) {
        send_to(c, from, CDC_MESSAGE_WATERMARK, 0);
    }
    if (m->kind == CDC_MESSAGE_DELIVER) {
        s->asked_by = from;
        s->asked_until = m->until;
        if (s->state == CDC_SENDER_IDLE)
            read_start(c);
        else if (s->state != CDC_SENDER_READING && s->state != CDC_SENDER_MISSING)
            send_to(c, from, CDC_MESSAGE_DELIVERING, m->until);
    } else if (m->kind == CDC_MESSAGE_MISSING && s->state == CDC_SENDER_MISSING &&
               m->watermark == c->watermark && m->until > c->watermark && !is_lacking(s, from) &&
               s->lacking_count < CDC_VOTERS_MAX) {
        s->lacking[s->lacking_count++] = from;
        s->missing_until = m->until < s->missing_until ? m->until : s->missing_until;
        missing_ask(c);
    }
}

void cdc_sender_tick(struct cdc *c)
{
    ASSERT(env_timer_armed(&c->sender.timer) ==
           (c->sender.state == CDC_SENDER_DELAYING || c->sender.state == CDC_SENDER_BACKOFF));
    ASSERT(list_empty(&c->sender.reader.link) != (c->sender.state == CDC_SENDER_READING));
    ASSERT(c->sender.state != CDC_SENDER_IDLE || !may_send(c)); /* delivery never stalls */
    if (c->leader && c->config->post)
        watermark_broadcast(c);
    if (c->sender.state == CDC_SENDER_MISSING)
        missing_ask(c);
}

void cdc_sender_init(struct cdc *c)
{
    struct cdc_sender *s = &c->sender;

    list_init(&s->link);
    list_init(&s->reader.link);
    s->reader.done = read_done;
    s->job.run = post_run;
    s->job.done = post_done;
    env_timer_init(&s->timer, c->env, timer_fired, c);
    buf_init(&s->lines, CDC_BYTES_MAX + CDC_KEEP_BYTES);
    buf_init(&s->body, CDC_BYTES_MAX + 2 * CDC_KEEP_BYTES);
}
