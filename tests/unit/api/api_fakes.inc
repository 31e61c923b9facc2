/* api_fakes.inc — the bodies of api_fakes.h; included by the test programs that use it. */

#include <rq/node/applications.h>
#include <rq/node/clock.h>
#include <rq/node/health.h>
#include <rq/node/identity.h>
#include <rq/node/leader.h>
#include <rq/node/migration.h>
#include <rq/node/role.h>
#include <rq/node/upload.h>
#include <rq/node/version.h>
#include <rq/node/webhook.h>
#include <rq/node/writers.h>

struct fake fake;
static struct fake_stream *streams[16];
static uint32_t stream_count;

static uint64_t f_now(struct env *e)
{
    (void)e;
    return fake.now_ns;
}
static int64_t f_wall(struct env *e)
{
    (void)e;
    return INT64_C(1614834367) * 1000000000 + (int64_t)fake.now_ns;
}
static uint64_t f_random(struct env *e)
{
    (void)e;
    return 4;
}
static void f_timer_disarm(struct env_timer *t)
{
    for (uint32_t i = 0; i < fake.timer_count; i++)
        if (fake.timers[i] == t)
            fake.timers[i] = fake.timers[--fake.timer_count];
    t->heap_at = 0;
}
static void f_timer_arm(struct env_timer *t, uint64_t due_ns)
{
    f_timer_disarm(t);
    assert_true(fake.timer_count < FAKE_TIMERS_MAX);
    t->due_ns = due_ns;
    t->heap_at = 1;
    fake.timers[fake.timer_count++] = t;
}
static void f_turn_schedule(struct env_turn *t)
{
    t->scheduled = true;
    t->next = fake.turns;
    fake.turns = t;
}
static void f_turn_cancel(struct env_turn *t)
{
    t->scheduled = false;
    for (struct env_turn **at = &fake.turns; *at; at = &(*at)->next) {
        if (*at == t) {
            *at = t->next;
            return;
        }
    }
}
static void f_job_submit(struct env *e, enum env_lane lane, struct env_job *j)
{
    (void)e;
    assert_int_equal(lane, ENV_LANE_DATABASES);
    assert_null(fake.job);
    fake.job = j;
}
static struct fake_stream *stream_of(const struct env_stream *s)
{
    return (struct fake_stream *)(uintptr_t)s;
}
static void f_read_start(struct env_stream *s)
{
    stream_of(s)->reading = true;
}
static void f_read_stop(struct env_stream *s)
{
    stream_of(s)->reading = false;
}
static int f_write(struct env_stream *s, const struct slice *parts, size_t count,
                   size_t pending_max)
{
    (void)pending_max;
    stream_of(s)->writes++;
    for (size_t i = 0; i < count; i++) {
        buf_append_slice(&stream_of(s)->written, parts[i]);
        stream_of(s)->pending += stream_of(s)->stuck ? parts[i].len : 0;
    }
    return 0;
}
static size_t f_pending(const struct env_stream *s)
{
    return stream_of(s)->pending;
}
static const char *f_peer(const struct env_stream *s)
{
    (void)s;
    return "127.0.0.1:9";
}
static void f_finish(struct env_stream *s)
{
    assert_false(stream_of(s)->finished);
    stream_of(s)->finished = true;
}
static void f_close(struct env_stream *s)
{
    assert_false(stream_of(s)->closed);
    stream_of(s)->closed = true;
}
static int f_listen(struct env *e, const char *addr, void (*accepted)(void *, struct env_stream *),
                    void *ctx, struct env_listener **out, struct err_text *why)
{
    (void)addr;
    (void)why;
    fake.listener.env = e;
    fake.listening = true;
    fake.accepted = accepted;
    fake.accepted_ctx = ctx;
    *out = &fake.listener;
    return 0;
}
static const char *f_listener_addr(const struct env_listener *l)
{
    (void)l;
    return "127.0.0.1:4001";
}
static void f_listener_close(struct env_listener *l)
{
    (void)l;
    fake.listening = false;
}
static void f_log(struct env *e, enum env_log_level level, const char *component, const char *fmt,
                  va_list args)
{
    (void)level;
    (void)e;
    (void)component;
    (void)fmt;
    (void)args;
}

static const struct env_ops fake_ops = {
    .now_ns = f_now,
    .wall_ns = f_wall,
    .random_u64 = f_random,
    .timer_arm = f_timer_arm,
    .timer_disarm = f_timer_disarm,
    .turn_schedule = f_turn_schedule,
    .turn_cancel = f_turn_cancel,
    .job_submit = f_job_submit,
    .stream_read_start = f_read_start,
    .stream_read_stop = f_read_stop,
    .stream_write = f_write,
    .stream_pending = f_pending,
    .stream_peer = f_peer,
    .stream_finish = f_finish,
    .stream_close = f_close,
    .listen = f_listen,
    .listener_addr = f_listener_addr,
    .listener_close = f_listener_close,
    .log = f_log,
};

/* ---- the node -------------------------------------------------------------------------------- */

int node_submit(struct node *n, const struct node_request *r, node_reply_fn *reply, void *ctx,
                uint64_t *ticket)
{
    static uint8_t payload[64 * 1024];

    (void)n;
    if (r->f.step == WIRE_STEP_ROLLBACK && !ticket) {
        fake.rollbacks++;
        fake.last_rollback = *r;
        return 0;
    }
    fake.submitted++;
    fake.last = *r;
    if (r->f.payload.len <= sizeof(payload))
        fake.last.f.payload.data = memcpy(payload, r->f.payload.data, r->f.payload.len);
    if (fake.submit_rc != 0)
        return fake.submit_rc;
    fake.reply = reply;
    fake.reply_ctx = ctx;
    if (ticket)
        *ticket = 7;
    return 0;
}
int node_database_refusal(const struct node *n, uint64_t id, struct err_text *why)
{
    (void)n, (void)id, (void)why;
    return 0;
}

const char *node_data_refusal(const struct node *n)
{
    (void)n;
    return NULL;
}
bool node_memory_is_used_only_by(const struct node *, uint64_t)
{
    return false;
}

void node_upload_path(const struct node *, uint32_t, char out[NODE_UPLOAD_PATH_MAX])
{
    out[0] = '\0';
}

void node_snapshot_release(struct node *n, uint64_t transaction)
{
    (void)n;
    assert_int_not_equal(transaction, 0);
    fake.releases++;
}
void node_capture_read(struct node *n, struct cdc_reader *r)
{
    (void)n;
    (void)r;
    UNREACHABLE(); /* the fake node captures nothing */
}

uint64_t node_capture_position(const struct node *n, const struct catalog_record *record)
{
    (void)n;
    return record->database.id;
}

uint64_t node_database_disk_bytes(const struct node *n)
{
    (void)n;
    return 0;
}

const struct catalog *node_catalog(const struct node *n)
{
    static const struct catalog empty;

    (void)n;
    return &empty;
}
uint32_t node_http_address(const struct node *n)
{
    (void)n;
    return FAKE_ADDRESS;
}
bool node_awaits_successor(const struct node *n)
{
    (void)n;
    return false;
}

uint64_t node_term(const struct node *n)
{
    (void)n;
    return 1;
}

uint64_t node_cluster_id(const struct node *n)
{
    (void)n;
    return 1;
}

bool node_is_of_cluster(const struct node *n, uint64_t cluster_id)
{
    return cluster_id == node_cluster_id(n);
}

uint32_t node_leader_http_address(const struct node *n)
{
    return node_http_address(n) + 1;
}

void node_http_listen(struct node *n, void (*accepted)(void *ctx, struct env_stream *s), void *ctx)
{
    (void)n;
    (void)accepted;
    (void)ctx;
}
static void stream_init(struct fake_stream *s)
{
    memset(s, 0, sizeof(*s));
    s->stream.env = &fake.env;
    buf_init(&s->written, 256 * 1024 * 1024);
    streams[stream_count++] = s;
}
uint64_t node_statements_visit(const struct node *n, const struct catalog_record *database,
                               node_statement_fn *visit, void *ctx)
{
    (void)n;
    (void)database;
    (void)visit;
    (void)ctx;
    return 0;
}
void node_statements_reset(struct node *n, const struct catalog_record *database)
{
    (void)n;
    (void)database;
}
void node_abandon(struct node *n, uint64_t ticket)
{
    (void)n;
    assert_int_equal(ticket, 7);
    fake.forgotten++;
    fake.reply = NULL;
}
uint32_t node_running_list(struct node *n, struct slice database,
                           const struct node_writers_scope *others, struct node_running *out,
                           uint32_t max)
{
    (void)others;
    (void)database;
    (void)n;
    (void)max;
    *out = (struct node_running){.id = 0xab,
                                 .age_ns = 2 * ENV_S_NS,
                                 .state = "running",
                                 .sql = slice_of("SELECT 123", 8),
                                 .statement_count = 3,
                                 .can_end = true};
    return 1;
}
int node_running_end(struct node *n, struct slice database, uint64_t id, struct err_text *why)
{
    (void)database;
    (void)n;
    return id == 0xab ? 0 : err_set(why, id == 0xac ? ERR_INVALID : ERR_NOT_FOUND, "refused");
}
uint32_t node_writers_visit(struct node *n, enum node_writers_list list,
                            const struct node_writers_scope *scope,
                            void (*visit)(void *ctx, const struct node_writer *w), void *ctx)
{
    (void)n, (void)list, (void)scope, (void)visit, (void)ctx;
    return 0;
}
struct node_wait node_writers_wait_of(struct node *n, uint64_t running_id)
{
    (void)n, (void)running_id;
    return (struct node_wait){0};
}
int node_writers_end(struct node *n, const struct node_writers_scope *scope, uint64_t id,
                     struct err_text *why)
{
    (void)n, (void)scope, (void)id;
    return err_set(why, ERR_NOT_FOUND, "refused");
}
bool node_lease_is_expired(struct node *n, struct catalog_lease *l)
{
    (void)n, (void)l;
    return false;
}
int node_host_report(struct node *n, struct slice user, const struct wire_host *report,
                     const struct wire_host_work *work)
{
    (void)n, (void)user, (void)report, (void)work;
    return ERR_TOO_BIG;
}
bool node_migration_get(const struct node *n, struct node_migration *out)
{
    (void)n, (void)out;
    return false;
}
bool node_host_is_silent(const struct node *n, const struct node_host *h)
{
    (void)n, (void)h;
    return false;
}
void node_applications_visit(struct node *n,
                             void (*visit)(void *ctx, const struct node_application *a), void *ctx)
{
    (void)n, (void)visit, (void)ctx;
}
bool node_transactions_are_concurrent(struct node *n, uint64_t database_id)
{
    (void)n, (void)database_id;
    return false;
}
void node_writers_listen(struct node *n, node_writer_lost_fn *lost, void *ctx)
{
    (void)n, (void)lost, (void)ctx;
}
void node_interrupt(struct node *n, uint64_t ticket)
{
    (void)n;
    assert_int_equal(ticket, 7);
}
void node_cancel(struct node *n, uint64_t ticket)
{
    (void)n;
    assert_int_equal(ticket, 7);
    fake.canceled++;
    if (!fake.in_log)
        fake_reply(ERR_CANCELED, "canceled");
}
void node_request_next_part(struct node *n, uint64_t ticket)
{
    (void)n;
    assert_int_equal(ticket, 7);
    assert_true(fake.part_out);
    fake.part_out = false;
    fake.pulled++;
}
void node_status_get(const struct node *n, struct node_status *out)
{
    (void)n;
    *out = fake.status;
}
void node_health(const struct node *n, bool only_own, struct health_list *out)
{
    (void)n;
    (void)only_own;
    out->count = 0;
}
bool node_health_is_unready(const struct node *n, struct err_text *why)
{
    (void)n;
    (void)why;
    return false;
}
bool node_health_is_cut_off(const struct node *n)
{
    (void)n;
    return false;
}
uint64_t node_health_current_index(const struct node *n)
{
    (void)n;
    return 0;
}
bool node_health_cannot_read(const struct node *n, struct err_text *why)
{
    return node_health_is_unready(n, why);
}
void node_webhook(const struct node *n, struct node_webhook *out)
{
    (void)n;
    *out = (struct node_webhook){.configured = false};
}

struct node_time node_time(const struct node *n)
{
    (void)n;
    return (struct node_time){0};
}
bool node_clock_difference(const struct node *n, raft_id member, int64_t *ahead_ns)
{
    (void)n;
    (void)member;
    *ahead_ns = 0;
    return false;
}
void node_counters_get(const struct node *n, struct node_counters *out)
{
    (void)n;
    *out = fake.counters;
}
const struct node_times *node_times_get(const struct node *n)
{
    static const struct node_times none;
    (void)n;
    return &none;
}
int node_meta(struct node *n, struct slice name, uint64_t timeout_ms,
              void (*done)(void *ctx, int rc, const struct wire_meta *meta, const char *why),
              void *ctx)
{
    const struct wire_meta meta = {.leader = true,
                                   .term = 1,
                                   .api_url = slice_str("http://127.0.0.1:4001"),
                                   .version = slice_str("v10.3.0")};
    (void)n;
    (void)timeout_ms;
    fake.now_ns += 19479;
    fake.metas++;
    if (slice_equal_str(name, "dead"))
        done(ctx, ERR_REFUSED, NULL, "dial tcp d:2: connect: connection refused");
    else
        done(ctx, 0, &meta, "");
    return 0;
}
int node_remove(struct node *n, const struct node_member_request *o,
                void (*done)(void *ctx, int rc, const char *why), void *ctx)
{
    (void)n;
    (void)snprintf(fake.order_user, sizeof(fake.order_user), "%.*s", (int)o->user.len,
                   o->user.len ? (const char *)o->user.data : "");
    done(ctx, fake.order_rc, "");
    return 0;
}
int node_load_begin(struct node *n, const struct node_load_args *ask, struct node_load **out)
{
    (void)n;
    if (fake.upload_rc != 0)
        return fake.upload_rc;
    assert_false(fake.uploading);
    fake.uploading = true;
    fake.upload = *ask;
    *out = (struct node_load *)(void *)&fake;
    return 0;
}
void node_load_give(struct node_load *u, struct slice bytes, bool last)
{
    (void)u;
    assert_true(fake.uploading && !fake.upload_last);
    buf_append_slice(&fake.uploaded, bytes);
    fake.upload_gives++;
    fake.upload_last = last;
}
uint64_t node_load_suspend(struct node *n, const struct node_load_args *ask)
{
    (void)n;
    (void)ask;
    return 0;
}
void node_load_cancel(struct node_load *u)
{
    (void)u;
    assert_true(fake.uploading);
    fake.uploading = false;
    fake.upload_canceled = true;
}
int node_snapshot(struct node *n, uint64_t trailing,
                  void (*done)(void *ctx, int rc, const char *why), void *ctx)
{
    (void)n;
    (void)trailing;
    (void)done;
    (void)ctx;
    return ERR_EXISTS;
}
uint32_t node_cluster_version(const struct node *n)
{
    (void)n;
    return CLUSTER_VERSION_FIRST;
}

int node_upgrade(struct node *n, const struct node_member_request *o,
                 void (*done)(void *ctx, int rc, const char *why), void *ctx)
{
    (void)n, (void)o, (void)done, (void)ctx;
    return ERR_NOT_LEADER;
}

void node_role_change(struct node *n, struct slice name, bool votes, uint64_t timeout_ms,
                      void (*done)(void *ctx, int rc, const char *why), void *ctx)
{
    (void)n, (void)name, (void)votes, (void)timeout_ms;
    done(ctx, ERR_NOT_LEADER, NULL);
}

int node_stepdown(struct node *n, const struct node_member_request *o,
                  void (*done)(void *ctx, int rc, const char *why), void *ctx)
{
    (void)n;
    (void)snprintf(fake.order_user, sizeof(fake.order_user), "%.*s", (int)o->user.len,
                   o->user.len ? (const char *)o->user.data : "");
    if (fake.order_rc == 0)
        return ERR_NOT_LEADER;
    done(ctx, fake.order_rc, "");
    return 0;
}
int node_transfer(struct node *n, struct slice name,
                  void (*done)(void *ctx, int rc, const char *why), void *ctx)
{
    (void)n;
    (void)name;
    (void)done;
    (void)ctx;
    return ERR_NOT_LEADER;
}

/* ---- driving --------------------------------------------------------------------------------- */

void fake_reset(void)
{
    memset(&fake, 0, sizeof(fake));
    fake.env.ops = &fake_ops;
    fake.now_ns = 1000;
    stream_count = 0;
    fake.status.open = fake.status.ready = fake.status.has_leader = true;
    fake.status.role = RAFT_LEADER;
    fake.status.db.applied_term = 1;
    fake.status.store_id = 77;
    fake.queue = (struct api_queue_config){
        .capacity = 1024, .batch_size = 128, .timeout_ns = 50 * ENV_MS_NS};
    strcpy(fake.status.leader_name, "n1");
    strcpy(fake.status.leader_addr, "127.0.0.1:4002");
    strcpy(fake.status.leader_api_url, "http://leader:4001");
    fake.status.member_count = 2;
    strcpy(fake.status.members[0].name, "dead");
    strcpy(fake.status.members[0].addr, "d:2");
    fake.status.members[0].voter = true;
    strcpy(fake.status.members[1].name, "n1");
    strcpy(fake.status.members[1].addr, "127.0.0.1:4002");
    fake.status.members[1].voter = fake.status.members[1].self = fake.status.members[1].leader =
        true;
}

struct api *fake_api(void)
{
    const struct api_config config = {.bind_addr = "127.0.0.1:4001",
                                      .adv_addr = "h:4001",
                                      .raft_addr = "h:4002",
                                      .version = "v10.3.0",
                                      .queue = fake.queue,
                                      .auth_queue = fake.auth_queue};
    struct api *a = NULL;
    struct err_text why;
    assert_int_equal(api_create(&fake.env, &config, &a, &why), 0);
    api_node_set(a, (struct node *)(void *)&fake);
    return a;
}

void fake_connect(struct fake_stream *s)
{
    stream_init(s);
    fake.accepted(fake.accepted_ctx, &s->stream);
    assert_non_null(s->stream.events);
}

void fake_send(struct fake_stream *s, const char *bytes)
{
    assert_true(s->reading);
    s->stream.events->data(s->stream.ctx, slice_str(bytes));
}

void fake_hang_up(struct fake_stream *s, int rc)
{
    s->stream.events->ended(s->stream.ctx, rc);
}

void fake_job(void)
{
    struct env_job *j = fake.job;
    assert_non_null(j);
    fake.job = NULL;
    j->run(j);
    j->submitted = false;
    j->done(j);
}

void fake_turn(void)
{
    struct env_turn *t;
    for (uint32_t i = 0; i < stream_count; i++) {
        struct fake_stream *s = streams[i];
        if ((s->closed || s->finished) && !s->close_notified) {
            s->close_notified = true;
            s->stream.events->closed(s->stream.ctx);
        }
    }
    while ((t = fake.turns) != NULL) {
        fake.turns = t->next;
        t->scheduled = false;
        t->run(t);
    }
}

void fake_pass(uint64_t ms)
{
    fake.now_ns += ms * ENV_MS_NS;
    for (uint32_t i = 0; i < fake.timer_count;) {
        struct env_timer *t = fake.timers[i];
        if (t->due_ns > fake.now_ns) {
            i++;
            continue;
        }
        f_timer_disarm(t);
        t->fire(t);
        i = 0;
    }
}

static enum wire_outcome usual_outcome(int rc)
{
    if (rc == 0)
        return WIRE_OUTCOME_EXECUTED;
    if (rc == ERR_TIMEOUT || rc == ERR_RESET || rc == ERR_CANCELED || rc == ERR_REFUSED ||
        rc == ERR_LEADERSHIP_LOST)
        return WIRE_OUTCOME_UNKNOWN;
    return rc == ERR_SQL ? WIRE_OUTCOME_ROLLED_BACK : WIRE_OUTCOME_NOT_EXECUTED;
}

void fake_reply(int rc, const char *message)
{
    const struct node_answer a = {.rc = rc,
                                  .outcome = usual_outcome(rc),
                                  .text = rc ? message : NULL,
                                  .body = rc ? slice_of(NULL, 0) : slice_str(message),
                                  .raft_index = 5};
    node_reply_fn *reply = fake.reply;
    assert_non_null(reply);
    fake.reply = NULL;
    assert_false(fake.part_out);
    reply(fake.reply_ctx, &a);
}

void fake_part(const char *body)
{
    const struct node_answer a = {.more = true, .body = slice_str(body)};
    assert_non_null(fake.reply);
    assert_false(fake.part_out);
    fake.part_out = true;
    fake.reply(fake.reply_ctx, &a);
}

const char *fake_written(struct fake_stream *s)
{
    static char text[256 * 1024];
    size_t len = buf_len(&s->written);
    assert_true(len < sizeof(text));
    if (len > 0)
        memcpy(text, buf_slice(&s->written).data, len);
    text[len] = '\0';
    buf_consume(&s->written, len);
    return text;
}

void fake_stream_end(struct fake_stream *s)
{
    if (!s->close_notified && !s->closed && !s->finished)
        fake_hang_up(s, ERR_RESET);
    fake_turn();
    for (uint32_t i = 0; i < stream_count; i++)
        if (streams[i] == s)
            streams[i] = streams[--stream_count];
    buf_fini(&s->written);
}
