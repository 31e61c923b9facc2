/* db_page_commit.c — appends the pages of a transaction of librqlite to the tip, as if the writer's
 * connection had committed them (docs/decisions/0036). Called by db_batch.c.
 *
 *   its key ─► is its version the tip? ─► each page, with its checksum ─► header ─► schema
 *
 * The content of other pages is not checked: that would mean to read the whole database. */
#include "db_int.h"

#include <rq/util/crc.h>
#include <rq/util/endian.h>

static int refuse(struct err_text *why, const char *reason)
{
    return err_set(why, ERR_SQL, "the pages were refused, and nothing was changed: %s", reason);
}

/* The bytes before the change counter have the page size, the reserved bytes and the WAL mode. */
static int header_check(const uint8_t *old, const uint8_t *now, uint32_t page_count,
                        struct err_text *why)
{
    if (memcmp(old, now, FILE_CHANGE_COUNTER_AT) != 0 || get_be32(now + FILE_SCHEMA_FORMAT_AT) > 4)
        return refuse(why, "the format of the file cannot be changed");
    if (get_be32(now + FILE_ENCODING_AT) > 1)
        return refuse(why, "the text encoding must be UTF-8");
    if (get_be32(now + FILE_PAGE_COUNT_AT) != page_count)
        return refuse(why, "the header has another size than the database");
    return 0;
}

/* *schema_changed: set if the first page shows that. */
static int page_append(struct db *d, struct db_position base, const struct wire_page *p,
                       uint32_t page_count, bool *schema_changed, struct err_text *why)
{
    static const uint8_t zeros[DB_PAGE_BYTES];
    uint8_t old[DB_PAGE_BYTES], frame[DB_FRAME_BYTES], *now = frame + DB_FRAME_HEADER_BYTES;
    const bool from_base = p->file == WIRE_PAGE_FROM_BASE;

    if (p->number == DB_LOCK_PAGE || (from_base && p->number > base.page_count))
        return refuse(why, "a page does not exist");
    int rc = from_base || p->number == 1 ? db_wal_read(&d->files, base, p->number, old, NULL) : 0;
    if (rc)
        return rc;
    wire_page_apply(p, from_base ? old : zeros, now);
    if (crc32c(0, now, DB_PAGE_BYTES) != p->crc)
        return refuse(why, "a page has a wrong checksum");
    if (p->number == 1) {
        rc = header_check(old, now, page_count, why);
        *schema_changed = memcmp(old + FILE_SCHEMA_COOKIE_AT, now + FILE_SCHEMA_COOKIE_AT,
                                 DB_PAGE_BYTES - FILE_SCHEMA_COOKIE_AT) != 0;
    }
    if (rc == 0)
        rc = db_vfs_room_check(&d->files, db_limit_wal_end(d), p->number);
    return rc ? rc : db_wal_append(&d->files, p->number, frame, p->crc);
}

static int pages_append(struct db *d, const struct wire_pages_request *q, bool *schema_changed,
                        struct err_text *why)
{
    const struct db_position base = db_wal_tip(&d->files);
    const uint64_t memory_bytes = d->files.wal.room.memory_bytes;
    uint64_t count = q->page_count > base.page_count ? q->page_count - base.page_count : 0;
    struct slice rest = q->list;
    bool has_header = false;
    int rc = 0;

    for (struct wire_page p; rc == 0 && wire_delta_next_page(&rest, &p);) {
        has_header |= p.number == 1;
        count += p.number <= base.page_count;
        rc = memory_bytes && count * DB_FRAME_BYTES > memory_bytes
                 ? ERR_TOO_BIG
                 : page_append(d, base, &p, q->page_count, schema_changed, why);
    }
    if (rc == 0 && !has_header && q->page_count != base.page_count)
        rc = refuse(why, "the header has another size than the database");
    if (rc == 0)
        db_wal_rewind(&d->files, (struct db_position){db_wal_tip(&d->files).frames, q->page_count});
    return rc;
}

/* A schema that this SQLite cannot read would stop all other clients. */
static int schema_check(struct db *d, struct err_text *why)
{
    struct err_text reason;

    db_writer_close(d);
    int rc = db_writer_open(d, &reason);
    d->writer.state.plans_index = DB_NEXT_ENTRY;
    return rc == ERR_SQL ? refuse(why, reason.text) : rc;
}

/* The checksum also covers automatic maintenance, which does not set changed_index. */
static bool is_tip(const struct db *d, const struct wire_version *v)
{
    const struct db_replicated *tip = &d->writer.state;

    return tip->changed_index <= v->index && tip->files[DB_SET_MAIN].sum == v->sum &&
           tip->files[DB_SET_MAIN].page_count == v->page_count;
}

int db_page_commit(struct db *d, struct db_write *w, const struct wire_cmd *cmd,
                   bool *schema_changed, struct err_text *why)
{
    struct wire_pages_request q;
    struct db_sink *sink = w->sink;
    struct db_key found = {.known = false};

    if (wire_pages_request_get(cmd->body, &q) || q.operation != WIRE_PAGES_COMMIT ||
        cmd->idempotency_key.len == 0)
        return refuse(why, "the request is no COMMIT");
    int rc = db_roll_back(d);
    if (rc == 0)
        rc = db_idempotency_begin(d, w, cmd, &found, &sink);
    w->session_after = w->session;
    if (rc || found.known)
        return rc;
    if (!is_tip(d, &q.version))
        return db_idempotency_abort(d, w, &found);
    rc = pages_append(d, &q, schema_changed, why);
    if (rc == 0 && *schema_changed)
        rc = schema_check(d, why);
    d->writer.of_program = true;
    d->counters.requests.transactions += rc == 0;
    return rc ? rc : db_idempotency_end(d, cmd->idempotency_key, &found);
}
