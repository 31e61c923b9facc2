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
#include <rq/env_task.h>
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

struct history {
    struct env *env;
    struct node *node;
    struct archive_reader *archive; /* NULL: no -auto-backup */
    struct env_task task;           /* its job owns the fields from here on while it runs */

    api_history_done_fn *done; /* NULL: no query runs */
    void *ctx;
    uint32_t limit, count;
    struct buf user, match;
    uint64_t until_ms, end_ns;
    struct archive_lineage lineage;
    uint64_t database_id; /* also the index after which its entries begin */
    uint64_t before;      /* all entries from this index on were searched */
    bool with_catalog, in_archive, exhausted;
    struct err_text unreadable; /* why it is exhausted although the archive has more */

    uint64_t first, at; /* of the section; the next entry of a window */
    struct row *ring;
    size_t ring_size, ring_added;
    struct buf result;
    struct json_writer writer;
};

static void section_next(void *ctx);

/* ---- rows ------------------------------------------------------------------------------------ */

static bool contains(struct slice text, struct slice part)
{
    for (size_t at = 0; part.len > 0 && at + part.len <= text.len; at++)
        if (strncasecmp((const char *)text.data + at, (const char *)part.data, part.len) == 0)
            return true;
    return part.len == 0;
}

static void command_take(struct history *h, uint64_t index, uint64_t ms, struct slice user,
                         struct slice sql)
{
    if (!contains(sql, buf_slice(&h->match)) ||
        (buf_len(&h->user) > 0 && !slice_equal(user, buf_slice(&h->user))))
        return;
    struct row *r = &h->ring[h->ring_added++ % h->ring_size];
    r->index = index;
    r->ms = ms;
    r->user_len = user.len < sizeof(r->user) ? user.len : sizeof(r->user);
    r->sql_len = sql.len < sizeof(r->sql) ? sql.len : sizeof(r->sql);
    memcpy(r->user, user.data, r->user_len);
    memcpy(r->sql, sql.data, r->sql_len);
}

static void catalog_change_take(struct history *h, uint64_t index, uint64_t ms, struct slice body)
{
    char text[sizeof("-- ") + WIRE_CATALOG_TEXT_MAX] = "-- ";
    struct wire_catalog_change change;

    if (wire_catalog_change_get(body, &change) != 0 || change.refused)
        return;
    if (wire_catalog_change_text(&change, text + strlen(text)))
        command_take(h, index, ms, wire_catalog_change_user(&change), slice_str(text));
}

static void entry_take(void *ctx, const struct db_entry *e, uint64_t ms)
{
    struct history *h = ctx;
    struct wire_cmd cmd;
    struct wire_delta delta;
    struct slice user, sql;

    if (e->index >= h->before || ms > h->until_ms || e->kind != RAFT_ENTRY_NORMAL ||
        wire_cmd_open(e->payload, true, &cmd) != 0)
        return;
    if (cmd.kind == WIRE_CMD_CATALOG && h->with_catalog)
        catalog_change_take(h, e->index, ms, cmd.body);
    if (!archive_entry_is_of(e, h->database_id))
        return;
    struct slice commands = cmd.load.migration.commands;
    if (cmd.kind == WIRE_CMD_LOAD_INSTALL && commands.len == 0)
        command_take(h, e->index, ms, slice_str(""), slice_str("-- load of a database file"));
    if (cmd.kind == WIRE_CMD_DELTA) {
        wire_delta_open(&cmd, &delta);
        commands = delta.commands;
    }
    while (wire_delta_next_command(&commands, &user, &sql))
        command_take(h, e->index, ms, user, sql);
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
static void section_end(struct history *h)
{
    size_t oldest = h->ring_added > h->ring_size ? h->ring_added - h->ring_size : 0;

    for (size_t i = h->ring_added; i > oldest; i--) {
        const struct row *r = &h->ring[(i - 1) % h->ring_size];
        if (h->count >= h->limit && r->index < h->before)
            return;
        row_put(&h->writer, r);
        h->count++;
        h->before = r->index;
    }
    h->before = h->first;
}

/* ---- the query ------------------------------------------------------------------------------- */

static void query_end(struct history *h, int rc, const char *why)
{
    api_history_done_fn *done = h->done;

    json_array_end(&h->writer);
    json_put_u64(&h->writer, h->exhausted ? "first_index" : "next", h->before);
    if (h->exhausted && h->unreadable.text[0] != '\0')
        json_put_text(&h->writer, "unreadable", h->unreadable.text);
    json_object_end(&h->writer);
    h->done = NULL;
    if (rc == 0)
        rc = h->result.failed;
    done(h->ctx, rc, rc ? slice_str(text_or(why, err_text_of(rc))) : buf_slice(&h->result));
}

static void query_free(struct history *h)
{
    mem_free(h->ring);
    h->ring = NULL;
    buf_reset(&h->result, 0);
    buf_reset(&h->user, 0);
    buf_reset(&h->match, 0);
}

static void query_finish(struct history *h, int rc, const char *why)
{
    query_end(h, rc, why);
    if (!h->done) /* else the callback has started another query */
        query_free(h);
}

static void window_read(void *ctx);

static void window_part(void *ctx, const struct node_export_part *part)
{
    struct history *h = ctx;
    int rc = part->rc ? part->rc : archive_entries_visit(buf_slice(part->bytes), entry_take, h);

    if (rc == 0 && part->index + 1 < h->before) {
        h->at = part->index + 1;
        env_task_after(&h->task, 0, window_read);
        return;
    }
    if (rc == 0)
        section_end(h);
    h->in_archive = rc == ERR_NOT_FOUND; /* the log was compacted meanwhile */
    if (rc == 0 || rc == ERR_NOT_FOUND)
        env_task_after(&h->task, 0, section_next);
    else
        query_finish(h, rc, NULL);
}

static void window_read(void *ctx)
{
    struct history *h = ctx;

    node_export_history(h->node, h->at, h->before - 1, window_part, h);
}

static int segment_run(void *ctx)
{
    struct history *h = ctx;
    const struct archive_search search = {.lineage = &h->lineage,
                                          .before = h->before,
                                          .until_ms = h->until_ms,
                                          .visit = entry_take,
                                          .ctx = h,
                                          .unreadable = &h->unreadable};

    return archive_reader_segment(h->archive, &search, &h->first, &h->task.cancel, &h->task.why);
}

static void segment_done(void *ctx)
{
    struct history *h = ctx;

    h->exhausted = h->task.rc == 0 && h->first == 0;
    if (h->task.rc != 0) {
        query_finish(h, h->task.rc, h->task.why.text);
        return;
    }
    if (!h->exhausted)
        section_end(h);
    section_next(h);
}

static void section_next(void *ctx)
{
    struct history *h = ctx;
    const uint64_t log_first = node_export_first_index(h->node);

    h->in_archive = h->in_archive || h->before <= log_first;
    h->exhausted =
        h->exhausted || h->before <= h->database_id + 1 || (h->in_archive && !h->archive);
    h->ring_added = 0;
    if (h->exhausted || h->count >= h->limit || env_now_ns(h->env) > h->end_ns) {
        query_finish(h, 0, NULL);
    } else if (h->in_archive) {
        env_task_run(&h->task, ENV_LANE_READ, segment_run, segment_done);
    } else {
        h->first = h->at =
            h->before - log_first > WINDOW_ENTRIES ? h->before - WINDOW_ENTRIES : log_first;
        window_read(h);
    }
}

int history_find(struct history *h, const struct api_history_query *q, api_history_done_fn *done,
                 void *ctx, struct err_text *why)
{
    const struct node_export_position position = node_export_position(h->node);

    ASSERT(q->limit > 0);
    ASSERT(q->limit <= API_HISTORY_ROWS_MAX);
    if (h->done)
        return err_set(why, ERR_BUSY,
                       "this node is searching its history for another request: try again");
    h->until_ms = UINT64_MAX;
    if (q->until[0] != '\0' && !archive_time_parse(q->until, &h->until_ms))
        return err_set(why, ERR_INVALID,
                       "until must be a time with its zone, such as 2026-12-19T10:15:00Z");
    query_free(h);
    h->ring_size = q->limit + WIRE_COMMANDS_MAX;
    h->ring = mem_alloc(mem_array_bytes(h->ring_size, sizeof(*h->ring)));
    if (!h->ring || buf_append_slice(&h->user, q->user) || buf_append_slice(&h->match, q->match))
        return err_set(why, ERR_NOMEM, "out of memory");
    h->done = done;
    h->ctx = ctx;
    h->limit = q->limit;
    h->count = 0;
    archive_lineage_get(h->node, &h->lineage);
    h->database_id = q->database_id;
    h->with_catalog = q->with_catalog;
    const uint64_t last = position.index;
    h->before = q->before > last ? last + 1 : q->before;
    h->end_ns = env_now_ns(h->env) + QUERY_MS * ENV_MS_NS;
    h->in_archive = h->exhausted = false;
    h->unreadable.text[0] = '\0';
    json_writer_init(&h->writer, &h->result, q->pretty, 0);
    json_object_begin(&h->writer);
    json_key_str(&h->writer, "commands");
    json_array_begin(&h->writer);
    env_task_after(&h->task, 0, section_next);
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
    buf_init(&h->user, API_HISTORY_TEXT_MAX);
    buf_init(&h->match, API_HISTORY_TEXT_MAX);
    buf_init(&h->result, RESULT_BYTES_MAX);
    env_task_init(&h->task, e, h);
    return h;
}

void history_stop(struct history *h, void (*stopped)(void *ctx), void *ctx)
{
    node_export_history_cancel(h->node);
    env_task_stop(&h->task, NULL, stopped, ctx);
    if (h->done) /* a job may still use the ring, but not the result */
        query_end(h, ERR_NOT_READY, NULL);
}

void history_destroy(struct history *h)
{
    if (!h)
        return;
    query_free(h);
    archive_reader_destroy(h->archive);
    mem_free(h);
}
