/* api_changes.c — GET /db/changes: the captured changes of this node, as lines of JSON or as
 * server-sent events (reference/changes.md, "The stream").
 *
 * The next chunk is read when the last one was sent, so a slow client occupies one chunk. */
#include "api_int.h"
#include <rq/node/health.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    PARAMS_MAX = 256,
    TABLES_MAX = 1000,
    INDEX_DIGITS_MAX = 19,
    POSITION_MS = 10 * 1000, /* a stream without output gets its position after this time */
    PART_BYTES_MAX = 128 * 1024 * 1024,
    PART_SMALL_BYTES = 1024 * 1024,
    UNSENT_BYTES_MAX = 256 * 1024 * 1024, /* of all streams; then only small parts are sent */
    STREAMS_MAX = 1000,
    DATABASE_STREAMS_MAX = 250, /* of one database other than `default` */
};

struct stream {
    struct api_op op;
    struct node *node; /* api_changes_set ends the stream before it is destroyed */
    struct cdc_reader reader;
    struct env_timer timer;
    bool is_sse;   /* text/event-stream */
    uint64_t end;  /* the response ends at this index or later */
    size_t unsent; /* output of the connection when the timer was armed */
    /* The ID of the cluster, as in /status. For a named database, "-" and its id follow, because its name
     * can pass to another database. */
    char cluster[40];
    bool other_cluster, other_database; /* the client has its index from there */

    /* The selected tables, sorted because each event is looked up; none: all. */
    struct slice *tables; /* they point into `names` */
    size_t table_count;
    struct buf names; /* JSON strings, each with a line end */
};

static void stream_free(struct api_op *op)
{
    struct stream *s = (struct stream *)op;

    list_remove(&s->reader.link);
    env_timer_disarm(&s->timer);
    mem_free(s->tables);
    buf_fini(&s->names);
    mem_free(s);
}

/* Frees the stream. The caller completes the response. */
static struct api_request *stream_end(struct stream *s)
{
    struct api_request *r = api_op_end(&s->op);

    stream_free(&s->op);
    return r;
}

static struct stream *stream_of(struct list *conn_link)
{
    struct api_op *op = LIST_ENTRY(conn_link, struct api_conn, link)->request.op;
    return op && op->disconnected == stream_free ? (struct stream *)op : NULL;
}

/* Returns the number of streams of a database; id 0: of all. Adds the pending output of all streams
 * to *unsent. */
static uint32_t streams_count(struct api *a, uint64_t database_id, size_t *unsent)
{
    uint32_t count = 0;

    for (struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        const struct stream *s = stream_of(l);
        if (!s)
            continue;
        if (database_id == 0 || s->reader.database_id == database_id)
            count++;
        *unsent += env_stream_pending(s->op.conn->stream);
    }
    return count;
}

void api_changes_set(struct api *a, struct cdc *c)
{
    a->cdc = c;
    for (struct list *l = a->conns.next; l != &a->conns; l = l->next)
        if (stream_of(l))
            api_conn_close(stream_of(l)->op.conn);
}

/* ---- output ---------------------------------------------------------------------------------- */

static int table_compare(const void *a, const void *b)
{
    return slice_compare_nocase(*(const struct slice *)a, *(const struct slice *)b);
}

static bool is_selected(void *ctx, struct slice op, struct slice table)
{
    const struct stream *s = ctx;

    (void)op;
    if (table.len == 0 || s->table_count == 0)
        return true;
    return bsearch(&table, s->tables, s->table_count, sizeof(table), table_compare) != NULL;
}

/* Ends the JSON object at the end of `out`, after inserting the name of its database. */
static void line_end(const struct stream *s, struct buf *out)
{
    const struct slice name = s->op.conn->request.database;

    if (name.len > 0 && !out->failed) {
        buf_truncate(out, buf_len(out) - 1);
        (void)buf_printf(out, ",\"database\":\"%.*s\"}", (int)name.len, (const char *)name.data);
    }
    (void)buf_append_str(out, s->is_sse ? "\n\n" : "\n");
}

static void lines_put(struct stream *s, struct slice lines, struct buf *out)
{
    while (lines.len > 0 && !out->failed) {
        const struct slice line = text_cut(&lines, '\n');
        size_t len = buf_len(out);
        if (s->is_sse)
            (void)buf_printf(out, "id: %llu\ndata: ", (unsigned long long)cdc_line_index(line));
        if (cdc_line_filter(line, is_selected, s, out))
            line_end(s, out);
        else if (!out->failed)
            buf_truncate(out, len);
    }
}

static void part_sent(struct api_op *op)
{
    struct stream *s = (struct stream *)op;

    if (list_empty(&s->reader.link))
        node_capture_read(s->node, &s->reader);
}

/* Sends the text, or else the position. It may free s. */
static void stream_send(struct stream *s, struct slice text)
{
    struct api_request *r = &s->op.conn->request;
    unsigned long long index = s->reader.after;
    char position[128], headers[160];

    if (r->in_parts && !api_auth_continues(r, AUTH_QUERY))
        return;
    int len = s->is_sse ? snprintf(position, sizeof(position), "id: %llu\ndata: ", index) : 0;
    (void)snprintf(position + len, sizeof(position) - (size_t)len,
                   "{\"index\":%llu,\"events\":[]}\n%s", index, s->is_sse ? "\n" : "");
    (void)snprintf(headers, sizeof(headers),
                   "Cache-Control: no-store\r\nX-Accel-Buffering: no\r\nX-Rqlite-Cluster: %s\r\n",
                   s->cluster);
    const struct api_reply reply = {
        .status = 200,
        .content_type = s->is_sse ? "text/event-stream" : "application/x-ndjson",
        .headers = slice_str(headers),
        .parts = {text.len > 0 ? text : slice_str(position)},
    };
    s->unsent = SIZE_MAX;
    env_timer_arm(&s->timer, POSITION_MS * ENV_MS_NS);
    if (index >= s->end && r->in_parts)
        api_reply_end(stream_end(s), reply.parts[0], slice_of(NULL, 0));
    else if (index >= s->end)
        api_reply(stream_end(s), &reply);
    else if (r->in_parts)
        api_reply_part(r, reply.parts[0]);
    else
        api_reply_begin(r, &reply);
}

/* Frees s. members: of a JSON object. */
static void stream_fail(struct stream *s, int status, int rc, const char *members)
{
    const struct api_request *r = &s->op.conn->request;
    bool event = s->is_sse && r->in_parts;
    char text[320];

    (void)snprintf(text, sizeof(text), "%s{%s}\n%s", event ? "event: gone\ndata: " : "", members,
                   event ? "\n" : "");
    const struct api_reply reply = {.status = status,
                                    .failure = wire_refusal(rc),
                                    .content_type = API_TYPE_JSON,
                                    .parts = {slice_str(text)}};
    if (r->in_parts)
        api_reply_end(stream_end(s), reply.parts[0], slice_of(NULL, 0));
    else
        api_reply(stream_end(s), &reply);
}

static void stream_missing(struct stream *s, unsigned long long through)
{
    char text[256];

    (void)snprintf(text, sizeof(text),
                   "\"error\":\"this node does not have the changes of entries %llu to %llu: "
                   "ask another node, or copy the tables again\",\"available_after\":%llu",
                   (unsigned long long)s->reader.after + 1, through, through);
    stream_fail(s, 410, ERR_NOT_FOUND, text);
}

/* Ends the stream if its database was dropped, or renamed, because permissions are given for names.
 * Returns true if it has freed s. */
static bool stream_lost_database(struct stream *s)
{
    const struct catalog_record *record =
        catalog_find(node_catalog(s->node), s->op.conn->request.database);

    if ((record ? record->database.id : 0) == s->reader.database_id)
        return false;
    stream_fail(s, 404, ERR_NO_DATABASE, "\"error\":\"the database was dropped or renamed\"");
    return true;
}

/* A consumer cannot tell a node that gets no entries from an idle cluster. Ends a stream that follows such
 * a node, and then returns true: s is freed. */
static bool stream_lost_cluster(struct stream *s)
{
    if (s->end != UINT64_MAX || !node_health_is_cut_off(s->node))
        return false;
    stream_fail(s, 503, ERR_NOT_READY,
                "\"error\":\"this node may lack the newest changes: continue at another one. GET "
                "/health has the reason\"");
    return true;
}

/* Small parts are always admitted; the limit on streams bounds their memory. */
static bool budget_admits(const struct api_request *r, size_t len)
{
    return len < MEM_STEP_BYTES ||
           mem_account_admits(api_conn_account(r->conn, NODE_MEMORY_EXECUTION), len);
}

static void read_done(struct cdc_reader *reader, const struct cdc_chunk *chunk)
{
    struct stream *s = LIST_ENTRY(reader, struct stream, reader);
    struct api_request *r = &s->op.conn->request;
    size_t unsent = 0;
    struct buf out;

    if (r->part_due)
        return; /* the position is not sent yet; part_sent reads again */
    if (stream_lost_database(s))
        return;
    struct slice text = chunk->lines;
    if (chunk->missing) {
        stream_missing(s, chunk->through);
        return;
    }
    buf_init(&out, PART_BYTES_MAX);
    if (s->is_sse || reader->database_id || s->table_count > 0) {
        lines_put(s, text, &out);
        text = buf_slice(&out);
    }
    if (text.len > PART_SMALL_BYTES)
        (void)streams_count(r->conn->api, 0, &unsent);
    reader->after = chunk->through;
    const bool fits = !out.failed && unsent <= UNSENT_BYTES_MAX && budget_admits(r, text.len);
    if (!fits && !r->in_parts)
        stream_fail(s, 503, ERR_NOMEM,
                    "\"error\":\"not enough memory for the change streams of this database: try "
                    "again later\"");
    else if (!fits)
        api_reply_abort(r, "not enough memory for all change streams");
    else if (text.len > 0 || !r->in_parts || reader->after >= s->end)
        stream_send(s, text);
    else
        part_sent(&s->op);
    buf_fini(&out);
}

/* Sends the position on an idle stream. While output is pending, it instead checks that the client
 * has read some of it. */
static void timer_fired(struct env_timer *t)
{
    struct stream *s = t->ctx;
    struct api_conn *c = s->op.conn;

    if (!c->request.part_due) {
        if (!stream_lost_database(s) && !stream_lost_cluster(s))
            stream_send(s, slice_of(NULL, 0));
    } else if (env_stream_pending(c->stream) < s->unsent) {
        s->unsent = env_stream_pending(c->stream);
        env_timer_arm(t, LIMIT_HTTP_IDLE_MS * ENV_MS_NS);
    } else {
        api_reply_abort(&c->request, "the client does not read its change stream");
    }
}

/* ---- the request ----------------------------------------------------------------------------- */

static bool index_parse(struct slice text, uint64_t *out)
{
    return text.len <= INDEX_DIGITS_MAX && text_number(text, UINT64_MAX, out);
}

/* Returns 0, ERR_NOMEM, or ERR_TOO_BIG. */
static int tables_parse(struct stream *s, struct slice list)
{
    struct json_writer w;
    size_t count = 0;

    while (list.len > 0) {
        if (++count > TABLES_MAX)
            return ERR_TOO_BIG;
        json_writer_init(&w, &s->names, false, 0);
        json_string(&w, text_cut(&list, ','));
        (void)buf_append_byte(&s->names, '\n');
    }
    if (s->names.failed || count == 0)
        return s->names.failed;
    s->tables = mem_alloc(mem_array_bytes(count, sizeof(*s->tables)));
    if (!s->tables)
        return ERR_NOMEM;
    for (struct slice names = buf_slice(&s->names); s->table_count < count;)
        s->tables[s->table_count++] = text_cut(&names, '\n');
    qsort(s->tables, count, sizeof(*s->tables), table_compare);
    return 0;
}

static void source_compare(struct stream *s, struct slice given)
{
    struct slice own = slice_str(s->cluster);

    s->other_cluster = !slice_equal_nocase(text_cut(&given, '-'), text_cut(&own, '-'));
    s->other_database = given.len > 0 && !slice_equal(given, own);
}

/* Returns 0, ERR_INVALID or ERR_NOMEM. */
static int request_parse(struct api_request *r, struct stream *s, uint64_t applied,
                         struct err_text *why)
{
    const struct http_header *accept = http_header_find(r->message, "Accept");
    const struct http_header *last = http_header_find(r->message, "Last-Event-ID");
    struct http_param list[PARAMS_MAX];
    uint32_t count = 0;

    int rc = tables_parse(s, r->params.tables);
    if (rc && rc != ERR_NOMEM)
        return err_set(
            why, ERR_INVALID,
            "tables has more than %d names, or is too long: omit it, or use several streams",
            TABLES_MAX);
    if (rc == 0)
        rc = http_query_parse(r->query_raw, &r->conn->arena, list, PARAMS_MAX, &count, NULL);
    if (rc == ERR_NOMEM)
        return err_set(why, rc, "%s", err_text_of(rc));
    if (rc)
        return err_set(why, ERR_INVALID, "the query is too long");
    s->reader.after = applied;
    s->end = api_params_has(&r->params, API_FLAG_NOFOLLOW) ? applied : UINT64_MAX;
    for (const struct http_param *p = list; p < list + count; p++) {
        if (slice_equal_str(p->key, "after") && !index_parse(p->value, &s->reader.after))
            return err_set(why, ERR_INVALID, "after is not a valid index");
        if (slice_equal_str(p->key, "cluster"))
            source_compare(s, p->value);
    }
    /* A browser that connects again sends the same URL and this header. */
    if (last && !index_parse(last->value, &s->reader.after))
        return err_set(why, ERR_INVALID, "Last-Event-ID is not a valid index");
    if (r->params.fmt.len > 0 && !slice_equal_str_nocase(r->params.fmt, "sse"))
        return err_set(why, ERR_INVALID, "fmt is not valid: use sse, or omit it");
    s->is_sse = r->params.fmt.len > 0 ||
                (accept && slice_equal_str_nocase(accept->value, "text/event-stream"));
    return 0;
}

static void database_find(struct api_request *r, enum wire_level level);

/* record: callers pass NULL for `default`, which is always open and has its position in
 * node_status. is_confirmed: this node knows the commit index that the leader had at the request. */
static void stream_begin(struct api_request *r, const struct catalog_record *record,
                         bool is_confirmed)
{
    struct api *a = r->conn->api;
    const uint64_t id = record ? record->database.id : 0;
    uint64_t applied = a->cdc && a->node ? cdc_applied_index(a->cdc) : 0;
    size_t unsent = 0;

    if (applied == 0 || streams_count(a, 0, &unsent) >= STREAMS_MAX ||
        (id && streams_count(a, id, &unsent) >= DATABASE_STREAMS_MAX)) {
        api_refuse(r, applied ? ERR_FULL : ERR_NOT_OPEN,
                   applied ? "too many change streams" : "store not open");
        return;
    }
    struct stream *s = api_op_begin(r, sizeof(*s));
    if (!s)
        return;
    s->op.disconnected = stream_free;
    s->op.part_sent = part_sent;
    api_op_watch_disks(&s->op, false);
    s->node = a->node;
    s->reader.database_id = id;
    s->reader.done = read_done;
    list_init(&s->reader.link);
    env_timer_init(&s->timer, a->env, timer_fired, s);
    buf_init(&s->names, LIMIT_HTTP_HEADER_BYTES);
    struct node_status status;
    node_status_get(a->node, &status);
    (void)snprintf(s->cluster, sizeof(s->cluster), "%016llx%s%.0llu",
                   (unsigned long long)status.cluster_id, id ? "-" : "", (unsigned long long)id);
    /* The leader may not have stored the rows of its last entries yet. */
    applied = record ? node_capture_position(a->node, record) : status.db.applied_index;
    if (is_confirmed) /* the stream waits for the entries that are not applied yet */
        applied = max_u64(applied, catalog_find_id(node_catalog(a->node), id)->database.last_index);
    struct err_text why;
    const int rc = request_parse(r, s, applied, &why);
    if (record && record->database.last_index < applied) { /* the rest is of other databases */
        applied = record->database.last_index;
        if (s->end != UINT64_MAX)
            s->end = applied;
    }
    if (record) /* the database may have to wait for a place among the open databases */
        env_timer_arm(&s->timer, POSITION_MS * ENV_MS_NS);
    if (rc != 0)
        api_refuse(stream_end(s), rc, why.text);
    else if (s->end != UINT64_MAX && r->params.level != WIRE_LEVEL_NONE && !is_confirmed)
        database_find(stream_end(s), WIRE_LEVEL_LINEARIZABLE); /* a response that ends is a read */
    else if (s->other_cluster)
        api_reply_error(stream_end(s), 409, wire_refusal(ERR_INVALID),
                        "the index is of another cluster, for example from before a restore: copy "
                        "the tables again");
    else if (s->other_database)
        api_reply_error(stream_end(s), 409, wire_refusal(ERR_INVALID),
                        "the index is of another database with this name: copy the tables again");
    else if (s->reader.after > 0 && s->reader.after < id) /* the id is the index of its creation */
        api_reply_error(
            stream_end(s), 409, wire_refusal(ERR_INVALID),
            "the index is from before the creation of this database: copy the tables again");
    else if (s->reader.after > status.commit_index && !is_confirmed)
        database_find(stream_end(s), WIRE_LEVEL_LINEARIZABLE);
    else if (s->reader.after > status.commit_index)
        api_reply_error(stream_end(s), 409, wire_refusal(ERR_INVALID),
                        "the index is after the end of the log, for example because the cluster "
                        "was started from an older copy: copy the tables again");
    else if (stream_lost_cluster(s))
        return;
    else if (s->reader.after >= applied)
        stream_send(s, slice_of(NULL, 0));
    else
        node_capture_read(a->node, &s->reader); /* the first chunk decides the status */
}

static void stream_continue(struct api_request *r, const struct node_answer *found,
                            bool is_confirmed)
{
    const struct node *n = r->conn->api->node;

    r->ticket = 0;
    if (found->rc != 0 || !n)
        api_reply_error(r, found->rc == ERR_NO_DATABASE ? 404 : 503,
                        wire_refusal(found->rc ? found->rc : ERR_NOT_OPEN),
                        found->rc ? found->text : "store not open");
    else if (r->database.len == 0)
        stream_begin(r, NULL, is_confirmed);
    else
        stream_begin(r, catalog_find_id(node_catalog(n), found->database_id), is_confirmed);
}

static void database_found(void *ctx, const struct node_answer *found)
{
    stream_continue(ctx, found, false);
}

static void database_confirmed(void *ctx, const struct node_answer *found)
{
    stream_continue(ctx, found, true);
}

static void database_find(struct api_request *r, enum wire_level level)
{
    struct node_request find = api_node_request(r, WIRE_QUERY, slice_str(""));

    find.finds = true;
    find.f.level = level;
    const int rc =
        api_submit(r->conn->api, &find,
                   level == WIRE_LEVEL_NONE ? database_found : database_confirmed, r, &r->ticket);
    if (rc)
        api_reply_error(r, 503, wire_refusal(rc), NULL);
}

void api_changes(struct api_request *r)
{
    if (!r->conn->api->facts.captures)
        api_reply_error(r, 404, wire_refusal(ERR_NOT_SUPPORTED),
                        "changes are not captured: start the node with -cdc-config stream");
    else if (r->database.len == 0)
        stream_begin(r, NULL, false);
    else
        database_find(r, WIRE_LEVEL_NONE);
}
