/* api_conn_buffers.c — memory that a connection needs only while it is active: parser, buffers,
 * arena. An idle connection has none of it. It returns its buffers after each response and takes
 * others when the next bytes arrive, usually some that are still in the CPU cache. Called by
 * api_conn.c. */
#include "api_head.h"
#include <rq/util/gzip.h>
#include <rq/util/text.h>

enum {
    STORES_MAX = 256,       /* unused buffers that are kept */
    STORES_MIN = 16,        /* the same while memory is short: they count for their last database */
    KEEP_BYTES = 32 * 1024, /* larger buffers are not kept */
    BUFFER_MAX_BYTES = 64 * 1024 * 1024,
    ARENA_MAX_BYTES = 256 * 1024 * 1024,
};

struct api_conn_buffers {
    struct list link; /* in api.spare while unused */
    struct http_conn_parser *parser;
    struct buf in, out, payload, text;
    struct arena arena;
    bool has_body_owner;
    uint64_t body_owner; /* api_head_body_owner of the current request */
};

/* The header of an SQLite file starts with "SQLite format 3" and a NUL; rqlite compares the first
 * thirteen bytes. */
bool api_body_is_sqlite(struct slice start)
{
    static const char magic[] = "SQLite format";
    return start.len > sizeof(magic) - 1 && memcmp(start.data, magic, sizeof(magic) - 1) == 0;
}

uint64_t api_body_announced_bytes(const struct http_message *m)
{
    uint64_t bytes;
    return text_number(http_header_value(m, "Content-Length"), UINT64_MAX, &bytes) ? bytes : 0;
}

bool api_body_streams(const void *api, const struct http_message *m, struct slice start)
{
    static const char load[] = "/db/load", boot[] = "/boot";
    const struct api *a = api;
    struct slice path, query;
    http_target_split(m->target, &path, &query);
    const bool named = text_take(&path, "/databases/") || text_take(&path, "/dev/");
    while (named && path.len > 0 && path.data[0] != '/')
        path = slice_of(path.data + 1, path.len - 1);
    if (named && path.len == 0 && m->method == HTTP_METHOD_PUT)
        return start.len == 0 || api_body_is_sqlite(start) || gzip_is_start(start);
    if (m->method == HTTP_METHOD_POST && slice_equal_str(path, "/db/import"))
        return true;
    bool loads = text_take(&path, load);
    if (m->method != HTTP_METHOD_POST || (!loads && !slice_equal_str(path, boot)))
        return false;
    uint64_t bytes = api_body_announced_bytes(m);
    if (start.len == 0 || !loads || api_body_is_sqlite(start) || gzip_is_start(start))
        return true;
    /* SQL text for /db/load is collected only if it is known to fit into one write. */
    const bool may_be_large =
        bytes == 0 || bytes > node_load_text_bytes(node_memory_budget(a->node));
    return may_be_large || http_header_find(m, "Upload-Offset");
}

static void store_free(struct api_conn_buffers *s)
{
    http_parser_destroy(s->parser);
    buf_fini(&s->in);
    buf_fini(&s->out);
    buf_fini(&s->payload);
    buf_fini(&s->text);
    arena_fini(&s->arena);
    mem_free(s);
}

static struct api_conn_buffers *store_new(const struct api *a)
{
    const struct http_parser_limits limits = {
        .header_bytes_max = a->limits.http_header_bytes,
        .body_bytes_max = a->limits.http_body_bytes,
        .streams = api_body_streams,
        .streams_ctx = a,
        .start_bytes = API_BODY_START_BYTES,
    };
    struct api_conn_buffers *s = mem_zalloc(sizeof(*s));
    if (!s)
        return NULL;
    list_init(&s->link);
    buf_init(&s->in, BUFFER_MAX_BYTES);
    buf_init(&s->out, BUFFER_MAX_BYTES);
    buf_init(&s->payload, LIMIT_ENTRY_BYTES);
    buf_init(&s->text, BUFFER_MAX_BYTES);
    arena_init(&s->arena, ARENA_MAX_BYTES);
    if (http_parser_create(HTTP_SERVER, &limits, &s->parser) != 0) {
        store_free(s);
        return NULL;
    }
    return s;
}

bool api_conn_buffers_take(struct api_conn *c)
{
    struct api *a = c->api;
    if (c->store)
        return true;
    struct list *l = list_pop_front(&a->spare.stores);
    struct api_conn_buffers *s = l ? LIST_ENTRY(l, struct api_conn_buffers, link) : store_new(a);
    if (!s)
        return false;
    if (l)
        a->spare.store_count--;
    c->store = s;
    c->parser = s->parser;
    c->in = s->in;
    c->out = s->out;
    c->payload = s->payload;
    c->text = s->text;
    c->arena = s->arena;
    return true;
}

static void input_set(struct api_conn *c, size_t bytes)
{
    ASSERT(c->api->bytes.input >= c->input_bytes);
    c->api->bytes.input += bytes - c->input_bytes;
    c->input_bytes = bytes;
}

bool api_conn_buffers_count(struct api_conn *c, size_t more_bytes)
{
    ASSERT(c->store != NULL);
    input_set(c, c->in.cap + http_parser_held(c->parser) + more_bytes);
    return c->api->bytes.input <= c->api->limits.http_input_bytes ||
           c->input_bytes <= c->api->limits.http_input_small_bytes;
}

/* Enters the account that pays for the input of the parser. Heads and small bodies use the account
 * without a database. Any client can fill that account, so small blocks pass even then; the limit
 * of connections bounds them. head: NULL while it is incomplete. */
static struct mem_scope parser_account_enter(struct api_conn *c, const struct http_message *head)
{
    enum { SMALL_BYTES = 8192 };
    const struct node *n = c->api->node;
    struct api_conn_buffers *s = c->store;
    const uint64_t announced = head ? api_body_announced_bytes(head) : 0;

    if (!head || (announced > 0 && announced <= SMALL_BYTES))
        return api_head_input_enter(c->api);
    if (!s->has_body_owner)
        s->body_owner = api_head_body_owner(c->api, head);
    s->has_body_owner = true;
    return mem_enter(node_memory_account(n, s->body_owner, NODE_MEMORY_INPUT), MEM_STRICT);
}

enum http_progress api_conn_buffers_feed(struct api_conn *c, struct slice bytes, size_t *used,
                                         const struct http_message **message,
                                         struct http_refusal *refusal)
{
    enum { FIRST_BYTES = 4096 }; /* most requests, and the head of most others */
    const struct node *n = c->api->node;

    if (!node_memory_budget(n))
        return http_parser_feed(c->parser, bytes, used, message, refusal);
    const struct http_message *head = http_parser_head(c->parser);
    if (!head)
        c->store->has_body_owner = false;
    /* Parse little more than the head, so that a large body is counted for its database. */
    if (!head && bytes.len > FIRST_BYTES)
        bytes.len = FIRST_BYTES;
    if (http_parser_idle(c->parser))
        return http_parser_feed(c->parser, bytes, used, message, refusal);
    const struct mem_scope outer = parser_account_enter(c, head);
    const enum http_progress progress = http_parser_feed(c->parser, bytes, used, message, refusal);
    if (mem_leave(outer))
        refusal->text = "not enough memory: the request bodies for this database would exceed its "
                        "share of the node's budget; try again later, or with less data at a time";
    return progress;
}

static void buffer_take_back(struct buf *dst, struct buf *src)
{
    *dst = *src;
    buf_reset(dst, KEEP_BYTES);
    buf_init(src, 0); /* nothing may be written without buffers */
}

/* Exchanges the memory of two empty buffers. */
static void exchange(struct buf *a, struct buf *b)
{
    const struct buf former = *a;
    *a = (struct buf){.data = b->data, .cap = b->cap, .max_bytes = a->max_bytes};
    *b = (struct buf){.data = former.data, .cap = former.cap, .max_bytes = b->max_bytes};
}

void api_conn_buffer_borrow(struct buf *b, struct buf *spare)
{
    if (b->cap == 0 && !b->failed)
        exchange(b, spare);
}

void api_conn_buffer_return(struct buf *b, struct buf *spare)
{
    buf_reset(b, KEEP_BYTES);
    if (spare->cap == 0)
        exchange(b, spare);
}

void api_conn_buffers_give(struct api_conn *c)
{
    struct api *a = c->api;
    struct api_conn_buffers *s = c->store;
    if (!s)
        return;
    input_set(c, 0);
    http_parser_next(s->parser);
    s->arena = c->arena;
    arena_reset(&s->arena);
    arena_init(&c->arena, 0);
    buffer_take_back(&s->in, &c->in);
    buffer_take_back(&s->out, &c->out);
    api_conn_buffer_return(&s->out, &a->spare.out);
    buffer_take_back(&s->payload, &c->payload);
    buffer_take_back(&s->text, &c->text);
    c->store = NULL;
    c->parser = NULL;
    const bool has_enough =
        a->spare.store_count >= STORES_MAX ||
        (a->spare.store_count >= STORES_MIN && mem_budget_is_short(node_memory_budget(a->node)));
    /* These bytes would count for the next request, however small it is. */
    const bool is_large =
        s->in.cap + http_parser_held(s->parser) > a->limits.http_input_small_bytes;
    /* After a refusal the parser cannot be used again. */
    if (has_enough || is_large || !http_parser_idle(s->parser)) {
        store_free(s);
        return;
    }
    /* At the front: the last one is most likely in the CPU cache. */
    list_push_back(a->spare.stores.next, &s->link);
    a->spare.store_count++;
}

void api_conn_buffers_free_all(struct api *a)
{
    while (!list_empty(&a->spare.stores)) {
        struct list *l = list_pop_front(&a->spare.stores);
        store_free(LIST_ENTRY(l, struct api_conn_buffers, link));
    }
    a->spare.store_count = 0;
    buf_fini(&a->spare.out);
    buf_fini(&a->spare.payload);
}
