/* history.c — searches backwards through the log, one section at a time:
 *
 *   a window of the node's log ─► the window before it … ─► a segment of the archive ─► …
 *
 * A section can only be read forwards. So its newest matches are kept in a ring, which is then
 * written to the result in reverse. A query ends when it has enough rows or has run for QUERY_MS;
 * the client continues with the index in "next". */
#include <rq/history.h>
#include <rq/json/fields.h>
#include <rq/util/text.h>

#include <rq/archive/lineage.h>
#include <rq/db.h>
#include <rq/env_proc.h>
#include <rq/node/export.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/wire/catalog.h>
#include <rq/wire/delta.h>

#include <strings.h>

enum { WINDOW_ENTRIES = 1024, QUERY_MS = 2000, RESULT_BYTES_MAX = 16 * 1024 * 1024 };

struct row {
    uint64_t index, ms;
    size_t user_len, sql_len;
    char user[WIRE_USER_MAX], sql[WIRE_COMMAND_TEXT_MAX];
};

/* A job owns it while it runs. */
struct query {
    struct history *history;
    uint32_t limit, count;
    struct buf user, match;
    uint64_t until_ms, end_ns;
    struct archive_lineage lineage;
    uint64_t database_id; /* also the index after which its entries begin */
    uint64_t before;      /* all entries from this index on were searched */
    bool with_catalog;
    struct err_text unreadable; /* why the search ends although the archive has more */

    int rc;
    struct err_text why;
    struct buf result;
    struct json_writer writer;

    uint64_t first; /* of the section */
    size_t ring_size, ring_added;
    struct row ring[];
};

struct history {
    struct env *env;
    struct node *node;
    struct archive_reader *archive; /* NULL: no -auto-backup */
    struct env_proc proc;
    struct query *query;       /* NULL: none runs */
    api_history_done_fn *done; /* NULL: it has its reply */
    void *ctx;
};

/* ---- rows ------------------------------------------------------------------------------------ */

static bool contains(struct slice text, struct slice part)
{
    for (size_t at = 0; part.len > 0 && at + part.len <= text.len; at++)
        if (strncasecmp((const char *)text.data + at, (const char *)part.data, part.len) == 0)
            return true;
    return part.len == 0;
}

static void command_take(struct query *q, uint64_t index, uint64_t ms, struct slice user,
                         struct slice sql)
{
    if (!contains(sql, buf_slice(&q->match)) ||
        (buf_len(&q->user) > 0 && !slice_equal(user, buf_slice(&q->user))))
        return;
    struct row *r = &q->ring[q->ring_added++ % q->ring_size];
    r->index = index;
    r->ms = ms;
    r->user_len = user.len < sizeof(r->user) ? user.len : sizeof(r->user);
    r->sql_len = sql.len < sizeof(r->sql) ? sql.len : sizeof(r->sql);
    memcpy(r->user, user.data, r->user_len);
    memcpy(r->sql, sql.data, r->sql_len);
}

static void catalog_change_take(struct query *q, uint64_t index, uint64_t ms, struct slice body)
{
    char text[sizeof("-- ") + WIRE_CATALOG_TEXT_MAX] = "-- ";
    struct wire_catalog_change change;

    if (wire_catalog_change_get(body, &change) != 0 || change.refused)
        return;
    if (wire_catalog_change_text(&change, text + strlen(text)))
        command_take(q, index, ms, wire_catalog_change_user(&change), slice_str(text));
}

static void entry_take(void *ctx, const struct db_entry *e, uint64_t ms)
{
    struct query *q = ctx;
    struct wire_cmd cmd;
    struct wire_delta delta;
    struct slice user, sql;

    if (e->index >= q->before || ms > q->until_ms || e->kind != RAFT_ENTRY_NORMAL ||
        wire_cmd_open(e->payload, true, &cmd) != 0)
        return;
    if (cmd.kind == WIRE_CMD_CATALOG && q->with_catalog)
        catalog_change_take(q, e->index, ms, cmd.body);
    if (!archive_entry_is_of(e, q->database_id))
        return;
    struct slice commands = cmd.load.migration.commands;
    if (cmd.kind == WIRE_CMD_LOAD_INSTALL && commands.len == 0)
        command_take(q, e->index, ms, slice_str(""), slice_str("-- load of a database file"));
    if (cmd.kind == WIRE_CMD_DELTA) {
        wire_delta_open(&cmd, &delta);
        commands = delta.commands;
    }
    while (wire_delta_next_command(&commands, &user, &sql))
        command_take(q, e->index, ms, user, sql);
}

static void row_put(struct json_writer *w, const struct row *r)
{
    char time[ARCHIVE_TIME_MAX];

    json_object_begin(w);
    json_put_u64(w, "index", r->index);
    json_put_text(w, "time", archive_time_text(r->ms, time));
    json_put_slice(w, "user", slice_of(r->user, r->user_len));
    json_put_slice(w, "sql", slice_of(r->sql, r->sql_len));
    json_object_end(w);
}

/* Moves the rows of a section to the result. It never ends within an entry, because the next query
 * continues before that entry. The ring has room for this excess. */
static void section_end(struct query *q)
{
    size_t oldest = q->ring_added > q->ring_size ? q->ring_added - q->ring_size : 0;

    for (size_t i = q->ring_added; i > oldest; i--) {
        const struct row *r = &q->ring[(i - 1) % q->ring_size];
        if (q->count >= q->limit && r->index < q->before)
            return;
        row_put(&q->writer, r);
        q->count++;
        q->before = r->index;
    }
    q->before = q->first;
}

/* ---- the search ------------------------------------------------------------------------------ */

struct window {
    struct query *query;
    uint64_t at; /* the next entry */
    bool is_reading;
    int rc;
};

static void window_part(void *ctx, const struct node_export_part *part)
{
    struct window *w = ctx;

    w->rc = part->rc;
    if (w->rc == 0)
        w->rc = archive_entries_visit(buf_slice(part->bytes), entry_take, w->query);
    w->at = part->index + 1;
    w->is_reading = false;
    env_proc_wake(&w->query->history->proc);
}

/* Returns ERR_NOT_FOUND if the log has no further entries, also if it was compacted meanwhile. */
static int window_search(struct query *q)
{
    struct history *h = q->history;
    const uint64_t log_first = node_export_first_index(h->node);

    if (q->before <= log_first)
        return ERR_NOT_FOUND;
    q->first = q->before - log_first > WINDOW_ENTRIES ? q->before - WINDOW_ENTRIES : log_first;
    q->ring_added = 0;
    for (struct window w = {.query = q, .at = q->first}; w.at < q->before;) {
        w.is_reading = true;
        node_export_history(h->node, w.at, q->before - 1, window_part, &w);
        if (!w.is_reading) /* the entries were in memory, so the LOOP has had no turn */
            TRY(env_proc_sleep(&h->proc, 0));
        while (w.is_reading) /* history_stop withdraws the callback */
            TRY(env_proc_wait(&h->proc, ENV_NEVER));
        TRY(w.rc);
    }
    section_end(q);
    return 0;
}

static int segment_search(void *ctx, struct err_text *why)
{
    struct query *q = ctx;
    const struct archive_search search = {.lineage = &q->lineage,
                                          .before = q->before,
                                          .until_ms = q->until_ms,
                                          .visit = entry_take,
                                          .ctx = q,
                                          .unreadable = &q->unreadable};

    q->ring_added = 0;
    return archive_reader_segment(q->history->archive, &search, &q->first, &q->history->proc.cancel,
                                  why);
}

static bool is_at_creation(const struct query *q)
{
    return q->before <= q->database_id + 1;
}

static bool may_continue(const struct query *q)
{
    return !is_at_creation(q) && q->count < q->limit && env_now_ns(q->history->env) <= q->end_ns;
}

/* *has_more: earlier entries can be searched by another query. */
static int sections_search(struct query *q, bool *has_more)
{
    struct history *h = q->history;
    int rc = 0;

    if (env_proc_is_stopping(&h->proc))
        return ERR_CANCELED;
    while (rc == 0 && may_continue(q))
        rc = window_search(q);
    if (rc != 0 && rc != ERR_NOT_FOUND)
        return rc;
    if (!h->archive && (rc != 0 || q->before <= node_export_first_index(h->node)))
        return 0;
    while (h->archive && may_continue(q)) {
        TRY(env_proc_job(&h->proc, ENV_LANE_READ, segment_search, q, &q->why));
        if (q->first == 0)
            return 0;
        section_end(q);
    }
    *has_more = !is_at_creation(q);
    return 0;
}

static void query_run(void *ctx)
{
    struct query *q = ((struct history *)ctx)->query;
    bool has_more = false;

    json_object_begin(&q->writer);
    json_key_str(&q->writer, "commands");
    json_array_begin(&q->writer);
    q->rc = sections_search(q, &has_more);
    json_array_end(&q->writer);
    json_put_u64(&q->writer, has_more ? "next" : "first_index", q->before);
    if (!has_more && q->unreadable.text[0] != '\0')
        json_put_text(&q->writer, "unreadable", q->unreadable.text);
    json_object_end(&q->writer);
    if (q->rc == 0)
        q->rc = q->result.failed;
}

/* ---- requests -------------------------------------------------------------------------------- */

static void query_free(struct query *q)
{
    buf_fini(&q->result);
    buf_fini(&q->user);
    buf_fini(&q->match);
    mem_free(q);
}

/* The callback may begin another query. */
static void reply(struct history *h, int rc, struct slice text)
{
    api_history_done_fn *done = h->done;

    h->done = NULL;
    if (done)
        done(h->ctx, rc, text);
}

static void query_ended(void *ctx)
{
    struct history *h = ctx;
    struct query *q = h->query;

    h->query = NULL;
    reply(h, q->rc,
          q->rc ? slice_str(text_or(q->why.text, err_text_of(q->rc))) : buf_slice(&q->result));
    query_free(q);
}

/* Returns NULL without memory. */
static struct query *query_create(struct history *h, const struct api_history_query *asked,
                                  uint64_t until_ms)
{
    const uint64_t last = node_export_position(h->node).index;
    const size_t ring_size = asked->limit + WIRE_COMMANDS_MAX;
    struct query *q = mem_alloc(sizeof(*q) + mem_array_bytes(ring_size, sizeof(q->ring[0])));

    if (!q)
        return NULL;
    *q = (struct query){.history = h,
                        .limit = asked->limit,
                        .until_ms = until_ms,
                        .end_ns = env_now_ns(h->env) + QUERY_MS * ENV_MS_NS,
                        .database_id = asked->database_id,
                        .before = asked->before > last ? last + 1 : asked->before,
                        .with_catalog = asked->with_catalog,
                        .ring_size = ring_size};
    archive_lineage_get(h->node, &q->lineage);
    buf_init(&q->user, API_HISTORY_TEXT_MAX);
    buf_init(&q->match, API_HISTORY_TEXT_MAX);
    buf_init(&q->result, RESULT_BYTES_MAX);
    json_writer_init(&q->writer, &q->result, asked->pretty, 0);
    if (buf_append_slice(&q->user, asked->user) == 0 &&
        buf_append_slice(&q->match, asked->match) == 0)
        return q;
    query_free(q);
    return NULL;
}

int history_find(struct history *h, const struct api_history_query *q, api_history_done_fn *done,
                 void *ctx, struct err_text *why)
{
    uint64_t until_ms = UINT64_MAX;

    ASSERT(q->limit > 0);
    ASSERT(q->limit <= API_HISTORY_ROWS_MAX);
    if (h->query)
        return err_set(why, ERR_BUSY,
                       "this node is searching its history for another request: try again");
    if (q->until[0] != '\0' && !archive_time_parse(q->until, &until_ms))
        return err_set(why, ERR_INVALID,
                       "until must be a time with its zone, such as 2026-12-19T10:15:00Z");
    struct query *query = query_create(h, q, until_ms);
    if (!query)
        return err_set(why, ERR_NOMEM, "out of memory");
    if (env_proc_start(&h->proc, query_run, query_ended, h) != 0) {
        query_free(query);
        return err_set(why, ERR_NOMEM, "out of memory");
    }
    h->query = query;
    h->done = done;
    h->ctx = ctx;
    return 0;
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct history *history_create(struct env *e, struct node *n, const char *dir,
                               const char *backup_path)
{
    struct history *h = mem_zalloc(sizeof(*h));

    if (h && backup_path[0] != '\0' && !(h->archive = archive_reader_create(e, backup_path, dir))) {
        mem_free(h);
        return NULL;
    }
    if (!h)
        return NULL;
    h->env = e;
    h->node = n;
    env_proc_init(&h->proc, e);
    return h;
}

void history_stop(struct history *h, void (*stopped)(void *ctx), void *ctx)
{
    node_export_history_cancel(h->node);
    env_proc_stop(&h->proc, stopped, ctx);
    reply(h, ERR_NOT_READY, slice_str(err_text_of(ERR_NOT_READY)));
}

void history_destroy(struct history *h)
{
    if (!h)
        return;
    ASSERT(!h->query);
    archive_reader_destroy(h->archive);
    mem_free(h);
}
