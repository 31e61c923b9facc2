/* node_fixture.h — complete nodes in a simulated world, with a minimal codec. All
 * definitions are static. */
#ifndef NODE_WORLD_H
#define NODE_WORLD_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "node_state.h"
#include <cmocka.h>
#include <env/world.h>
#include <stdlib.h>

#define UNUSED __attribute__((unused))

enum { CHUNK_BYTES = 8192 };

struct server {
    struct host *host;
    struct node *node;
    struct node_config config;
    char name[8], addr[16];
    bool open, joined, refused, may_refuse;
    char why[300];
};

static struct {
    struct world *world;
    struct server a, b, c;
    uint32_t answered;
    uint32_t delay_ms, segment_bytes; /* for struct node_config */
    bool compress, on_disk, snapshot_taken;
    bool statements_may_fail;
    uint64_t step_ns;    /* world_config.step_ns; 0: the default */
    char log[64 * 1024]; /* log lines of the nodes */
    size_t log_len;
} t;

/* ---- a codec --------------------------------------------------------------------------------- */

/* With this option, the output is the first value of each row as an int64_t. Else there is none. */
enum { ENCODE_VALUES = 1 };
struct values {
    struct db_sink sink; /* first */
    struct buf *out;     /* NULL: no output */
};

static void on_reset(struct db_sink *s)
{
    struct buf *out = ((struct values *)(void *)s)->out;
    if (out)
        buf_truncate(out, 0);
}
static void on_columns(struct db_sink *s, const struct db_columns *c)
{
    (void)s;
    (void)c;
}
static int on_row(struct db_sink *s, const struct db_value *v, uint32_t count)
{
    struct buf *out = ((struct values *)(void *)s)->out;
    (void)count;
    return out ? buf_append(out, &v->integer, sizeof(v->integer)) : 0;
}
static void on_end(struct db_sink *s, uint64_t ns)
{
    (void)s;
    (void)ns;
}
static void on_changed(struct db_sink *s, int64_t id, int64_t rows, uint64_t ns)
{
    (void)s;
    (void)id;
    (void)rows;
    (void)ns;
}
static void on_error(struct db_sink *s, bool as_query, int sqlite_rc, struct slice text)
{
    (void)s;
    (void)as_query;
    (void)sqlite_rc;
    if (!t.statements_may_fail)
        fail_msg("%.*s", (int)text.len, (const char *)text.data);
}
static const struct db_sink_ops ops = {.reset = on_reset,
                                       .columns = on_columns,
                                       .row = on_row,
                                       .end = on_end,
                                       .write = on_changed,
                                       .error = on_error};
static struct db_sink *codec_new(uint32_t options, struct buf *out)
{
    struct values *v = mem_must_zalloc(sizeof(*v));
    v->sink.ops = &ops;
    v->out = options & ENCODE_VALUES ? out : NULL;
    return &v->sink;
}
static void codec_none(struct db_sink *s)
{
    (void)s;
}
static bool codec_pause(struct db_sink *s)
{
    (void)s;
    return true;
}
static void codec_free(struct db_sink *s)
{
    mem_free(s);
}
static const struct node_codec codec = {.sink_new = codec_new,
                                        .sink_finish = codec_none,
                                        .sink_pause = codec_pause,
                                        .sink_resume = codec_none,
                                        .sink_free = codec_free};

/* ---- two nodes ------------------------------------------------------------------------------- */

static void opened(void *ctx, int rc, const char *why)
{
    struct server *s = ctx;
    if (rc && !s->may_refuse)
        fail_msg("%s: %s", s->name, why);
    (void)snprintf(s->why, sizeof(s->why), "%s", why);
    s->open = rc == 0;
}

static void logged(void *ctx, struct host *h, const char *component, const char *line)
{
    (void)ctx;
    (void)component;
    int len = snprintf(t.log + t.log_len, sizeof(t.log) - t.log_len, "%s %s\n", host_name(h), line);
    if ((size_t)len < sizeof(t.log) - t.log_len)
        t.log_len += (size_t)len;
}

static UNUSED bool was_logged(const char *message)
{
    return strstr(t.log, message) != NULL;
}

static void boot(struct env *e, void *ctx)
{
    struct server *s = ctx;
    struct err_text why;

    s->open = false;
    assert_int_equal(node_create(e, &s->config, opened, s, &s->node, &why), 0);
}

static void server_init(struct server *s, const char *name, bool first)
{
    (void)snprintf(s->name, sizeof(s->name), "%s", name);
    (void)snprintf(s->addr, sizeof(s->addr), "%s:4002", name);
    s->config = (struct node_config){
        .name = s->name,
        .dir = "data",
        .raft_bind = s->addr,
        .raft_addr = s->addr,
        .api_url = "http://n:4001",
        .version = "v10",
        .codec = &codec,
        .bootstrap = first,
        .db = {.on_disk = t.on_disk, .cache_pages = 10, .wal_limit_bytes = 1 << 20},
        .heartbeat_timeout_ms = 1000,
        .election_timeout_ms = 1000,
        .apply_timeout_ms = 10000,
        .replication.delay_ms = t.delay_ms,
        .segment_bytes = t.segment_bytes,
        .reader_count = 2,
        .snapshot.entries = 1000000,
        .snapshot_chunk_bytes = CHUNK_BYTES,
        .compress_snapshots = t.compress,
    };
    s->host = world_host_add(t.world, name, NULL);
}

static void run_ms(uint64_t ms)
{
    (void)world_run_for(t.world, ms * ENV_MS_NS);
}

static void replied(void *ctx, const struct node_answer *a)
{
    (void)ctx;
    if (a->rc)
        fail_msg("%s: %s", err_text_of(a->rc), a->text ? a->text : "");
    t.answered++;
}

static void execute_now(struct env *e, void *ctx)
{
    struct node_request r = {.f = {.kind = WIRE_EXECUTE, .timeout_ms = 30000}};
    struct buf b;

    (void)e;
    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, 0, slice_of(NULL, 0));
    wire_cmd_statement(&b, slice_str(ctx));
    assert_int_equal(wire_cmd_finish(&b), 0);
    r.f.payload = buf_slice(&b);
    assert_int_equal(node_submit(t.a.node, &r, replied, NULL, NULL), 0);
    buf_fini(&b);
}

static UNUSED void execute(const char *sql)
{
    uint32_t before = t.answered;

    assert_true(host_call(t.a.host, execute_now, (void *)(uintptr_t)sql));
    for (int i = 0; i < 1000 && t.answered == before; i++)
        run_ms(10);
    assert_int_equal(t.answered, before + 1);
}

static void snapshot_taken(void *ctx, int rc, const char *why)
{
    (void)ctx;
    (void)why;
    assert_int_equal(rc, 0);
    t.snapshot_taken = true;
}

/* server: NULL means a. */
static UNUSED void snapshot_now(struct env *e, void *server)
{
    const struct server *s = server ? server : &t.a;

    (void)e;
    assert_int_equal(node_snapshot(s->node, 0, snapshot_taken, NULL), 0);
}

static void join_done(void *ctx, int rc, const char *why)
{
    struct server *s = ctx;
    (void)snprintf(s->why, sizeof(s->why), "%s", why);
    s->joined = rc == 0;
    s->refused = rc != 0;
}

static UNUSED void join_now(struct env *e, void *ctx)
{
    (void)e;
    ((struct server *)ctx)->refused = false;
    assert_int_equal(node_join(((struct server *)ctx)->node, t.a.addr, 30000, join_done, ctx), 0);
}

static void world_begin(void)
{
    struct world_config config;
    static bool library;

    if (!library)
        assert_int_equal(db_library_init(true), 0);
    library = true;
    world_config_default(&config, 1);
    if (t.step_ns)
        config.step_ns = t.step_ns;
    t.world = world_create(&config);
    world_on_log(t.world, logged, NULL);
}

static UNUSED void start_and_join(struct server *s)
{
    host_start(s->host, boot, s);
    run_ms(500);
    host_post(s->host, 0, join_now, s);
    run_ms(5000);
    assert_true(s->joined);
}

static UNUSED void three_begin(void)
{
    world_begin();
    server_init(&t.a, "a", true);
    server_init(&t.b, "b", false);
    server_init(&t.c, "c", false);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    start_and_join(&t.b);
    start_and_join(&t.c);
}

/* The server ctx replaces its cluster by one without other members. */
static inline void recover_alone_now(struct env *e, void *ctx)
{
    static struct node_recovery recovery;
    struct node *n = ((struct server *)ctx)->node;

    (void)e;
    recovery.members.count = 0;
    wire_conf_insert(&recovery.members, node_member(n, n->id));
    assert_int_equal(node_recover(n, &recovery), 0);
}

#endif
