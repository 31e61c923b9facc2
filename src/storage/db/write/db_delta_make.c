/* db_delta_make.c — turns what the writer has committed to the tip into log entries
 * (rq/wire/delta.h).
 *
 *   frames after the last entry ─► the last frame of each page ─► compare with its former content
 *
 * The pages of the database fill entries of config.delta_bytes. The last entry also contains the
 * idempotency keys, the state and the captured rows. No entry contains its own index. Both versions
 * of a page are verified when they are read, so damage in this node never becomes an entry.
 *
 * After a large VACUUM, all pages of the tip become the chunks of a load instead, and the tip is taken
 * back. The leader applies these entries like a follower. */
#include "db_change_int.h"

#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <stdlib.h>

/* ---- the changed pages of a file ------------------------------------------------------------- */

void db_changed_reset(struct db_changed *c)
{
    mem_free(c->pages);
    mem_free(c->outer_cells);
    *c = (struct db_changed){.pages = NULL};
}

static int compare(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return (x > y) - (x < y);
}

/* Fills c with the pages of the tip that were written after `base`, each with its last frame. */
static int frames_list(struct db_files *f, struct db_position base, struct db_changed *c)
{
    const struct db_position tip = db_wal_tip(f);
    uint32_t first = (uint32_t)(base.frames - f->wal.table.dropped) + 1;
    uint32_t count = (uint32_t)(tip.frames - base.frames);

    ASSERT(f->wal.table.dropped <= base.frames);
    ASSERT(base.frames <= tip.frames);
    db_changed_reset(c);
    if (count == 0)
        return 0;
    c->pages = mem_alloc(mem_array_bytes(count, sizeof(*c->pages)));
    if (!c->pages)
        return ERR_NOMEM;
    for (uint32_t i = 0; i < count; i++)
        c->pages[i] = (uint64_t)db_wal_page_of(f, first + i) << 32 | (first + i);
    qsort(c->pages, count, sizeof(*c->pages), compare);
    /* Keep only the last frame of each page, and no page beyond the end of the file. */
    for (uint32_t i = 0; i < count && c->pages[i] >> 32 <= tip.page_count; i++)
        if (i + 1 == count || c->pages[i + 1] >> 32 != c->pages[i] >> 32)
            c->pages[c->count++] = c->pages[i];
    return db_wal_index_check(f, first, first + count - 1);
}

/* SQLite can extend a file by a free page that it never writes. Older content at that place differs
 * between nodes, so such a page is written as zeros. *appended: there was one. */
static int gaps_fill(struct db_files *f, struct db_position base, const struct db_changed *c,
                     bool *appended)
{
    uint32_t page_count = db_wal_tip(f).page_count, i = c->count;
    static const uint8_t zeros[DB_PAGE_BYTES];
    int rc = 0;

    *appended = false;
    for (uint32_t number = page_count; rc == 0 && number > base.page_count; number--) {
        if (i > 0 && c->pages[i - 1] >> 32 == number) {
            i--;
        } else if (number != DB_LOCK_PAGE) {
            rc = db_wal_append(f, number, zeros, crc32c(0, zeros, sizeof(zeros)));
            *appended = true;
        }
    }
    return rc;
}

/* Lists the changed pages, and sets the size of the file in the state. */
static int file_begin(struct db *d, unsigned set)
{
    struct db_writer *writer = &d->writer;
    struct db_files *f = db_files_of(d, set);
    const struct db_position base = writer->base.at[set];
    bool appended = false;
    uint64_t lost = 0;
    int rc = frames_list(f, base, &writer->changed);

    if (rc == 0)
        rc = gaps_fill(f, base, &writer->changed, &appended);
    if (rc == 0 && appended)
        rc = frames_list(f, base, &writer->changed);
    if (rc == 0 && set == DB_SET_MAIN)
        rc = db_versions_note_size(d, &writer->base.state, base, db_wal_tip(f).page_count);
    if (rc == 0)
        rc = db_wal_share_after(f, base, writer->base.state.files[set].sum,
                                db_wal_tip(f).page_count, &lost);
    writer->state.files[set].page_count = db_wal_tip(f).page_count;
    writer->state.files[set].sum -= lost;
    return rc;
}

/* Appends the changes of one page to the entry, and updates the checksum of the file in the
 * writer's state. listed: an element of db_changed.pages. */
static int page_put(struct db *d, unsigned set, uint64_t listed, struct buf *out)
{
    struct db_writer *writer = &d->writer;
    struct db_files *f = db_files_of(d, set);
    uint8_t old[WIRE_BASE_BYTES], now[DB_PAGE_BYTES];
    struct wire_page p = {.file = (uint8_t)set, .number = (uint32_t)(listed >> 32)};
    bool existed = p.number <= writer->base.at[set].page_count;
    const struct db_position written = {.frames = f->wal.table.dropped + (uint32_t)listed};
    uint32_t old_crc = 0;
    int rc = 0;

    if (existed)
        rc = db_wal_read(f, writer->base.at[set], p.number, old, &old_crc);
    else
        memset(old, 0, DB_PAGE_BYTES);
    if (rc == 0)
        rc = db_wal_read(f, written, p.number, now, &p.crc);
    if (rc == 0)
        rc = db_neighbors_find(f, writer->base.at[set], &writer->changed, old, now, &p);
    if (rc == 0)
        rc = db_wal_read_neighbors(f, writer->base.at[set], &p, old);
    if (rc)
        return rc;
    const bool differs = wire_delta_page(out, &p, existed || p.neighbor_count ? old : NULL, now);
    writer->changed.differs |= differs;
    if (set == DB_SET_MAIN && (differs || !existed))
        db_versions_note(d, &writer->base.state, p.number, existed ? old : NULL);
    writer->state.files[set].sum += wire_page_share(p.number, p.crc);
    if (existed)
        writer->state.files[set].sum -= wire_page_share(p.number, old_crc);
    if (set == DB_SET_MAIN && p.number == 1)
        writer->state.freelist_count = get_be32(now + FILE_FREELIST_COUNT_AT);
    return out->failed;
}

/* Returns DB_MORE if pages are left when the entry has bytes_max. */
static int pages_put(struct db *d, unsigned set, size_t bytes_max, struct buf *out)
{
    struct db_changed *c = &d->writer.changed;
    size_t start = buf_len(out);

    while (c->next < c->count) {
        if (buf_len(out) - start >= bytes_max)
            return DB_MORE;
        int rc = page_put(d, set, c->pages[c->next++], out);
        if (rc)
            return rc;
    }
    return 0;
}

/* ---- the last entry -------------------------------------------------------------------------- */

/* Completes the last entry of a transaction with the pages of the idempotency keys, the captured
 * rows and the replicated state. */
static int last_put(struct db *d, uint8_t flags, struct buf *out)
{
    struct db_writer *writer = &d->writer;
    uint8_t state[DB_REPLICATED_BYTES] = {0};
    struct wire_delta delta = {.flags = flags | WIRE_DELTA_LAST,
                               .state = slice_of(state, sizeof(state)),
                               .commands = buf_slice(&writer->commands.list)};
    bool failed = false;

    ASSERT(writer->changed.next == writer->changed.count);
    db_page_rows_follow(d);
    writer->state.last_index = DB_THIS_ENTRY;
    /* One request of a batch may have reverted the change that another one has seen. */
    const bool changed = writer->changed.differs || (writer->shared && writer->changed.count > 0);
    if (changed && !writer->maintenance) {
        if (writer->state.changed_index == 0)
            db_settings_complete(&d->config, &writer->state);
        writer->state.changed_index = DB_THIS_ENTRY;
        writer->state.changed_by_many = writer->shared;
    }
    if (writer->state.maintenance.first_wall_ns == 0)
        writer->state.maintenance.first_wall_ns = writer->wall_ns;
    int rc = db_idempotency_store(d);
    if (rc == 0)
        rc = db_journal_store(d);
    if (rc == 0)
        rc = file_begin(d, DB_SET_KEYS);
    if (rc == 0)
        rc = pages_put(d, DB_SET_KEYS, SIZE_MAX, out);
    if (d->config.capture) {
        delta.flags |= WIRE_DELTA_CAPTURED;
        delta.events = db_capture_events(d->capture, &failed);
        if (delta.events.len > 0)
            delta.events.len--; /* the last comma */
    }
    db_replicated_put(&writer->state, state);
    if (rc == 0 && (failed || db_commands_failed(&writer->commands)))
        rc = ERR_NOMEM;
    return rc ? rc : wire_delta_finish(out, &delta);
}

/* The entry is on the tip. The last one of a transaction gets a mark. */
static void entry_note(struct db *d, bool last)
{
    struct db_view *v = &d->view;
    const uint64_t commit_number = db_commit_number(&d->writer.base.state);

    if (last) {
        db_writer_entry_reset(d);
        db_undo_save(d, &d->writer.base);
        db_view_report(d);
    }
    sqlite3_mutex_enter(v->mutex);
    ASSERT(v->mark_count < DB_UNPUBLISHED_MAX);
    v->own_count++;
    if (last) {
        struct db_mark *m = &v->marks[(v->mark_first + v->mark_count++) % DB_UNPUBLISHED_MAX];
        m->commit_number = commit_number;
        memcpy(m->at, d->writer.base.at, sizeof(m->at));
    }
    sqlite3_mutex_leave(v->mutex);
}

/* Makes the next entry of a series. Returns DB_MORE unless it is the last one. */
static int delta_put(struct db *d, struct buf *out)
{
    const bool is_first = d->writer.next_entry == DB_ENTRY_FIRST;
    uint8_t flags = is_first ? WIRE_DELTA_FIRST : 0;

    if (d->writer.of_program)
        flags |= WIRE_DELTA_OF_PROGRAM;
    wire_delta_begin(out);
    int rc = 0;
    if (is_first && d->writer.file.pages > 0) /* file_put has called file_begin already */
        rc = frames_list(&d->files, d->writer.base.at[DB_SET_MAIN], &d->writer.changed);
    else if (is_first)
        rc = file_begin(d, DB_SET_MAIN);
    if (rc == 0)
        rc = pages_put(d, DB_SET_MAIN, d->config.delta_bytes, out);
    if (rc != DB_MORE)
        return rc ? rc : last_put(d, flags, out);
    rc = wire_delta_finish(out, &(struct wire_delta){.flags = flags});
    return rc ? rc : DB_MORE;
}

/* ---- the whole file -------------------------------------------------------------------------- */

static int chunk_put(struct db *d, struct buf *out)
{
    struct db_writer *writer = &d->writer;
    const struct db_position tip = db_wal_tip(&d->files);
    const size_t max = d->config.delta_bytes < LIMIT_LOAD_CHUNK_BYTES ? d->config.delta_bytes
                                                                      : LIMIT_LOAD_CHUNK_BYTES;
    struct wire_load chunk = {.id = db_vacuum_load_id(writer->term),
                              .at = (uint64_t)writer->file.pages * DB_PAGE_BYTES};
    uint8_t *pages = mem_zalloc(max + DB_PAGE_BYTES);
    size_t len = 0;
    int rc = pages ? 0 : ERR_NOMEM;

    for (; rc == 0 && len < max && writer->file.pages < tip.page_count; len += DB_PAGE_BYTES) {
        uint32_t number = ++writer->file.pages, crc = 0;
        if (number != DB_LOCK_PAGE)
            rc = db_wal_read(&d->files, tip, number, pages + len, &crc);
        if (number == 1)
            writer->state.freelist_count = get_be32(pages + FILE_FREELIST_COUNT_AT);
        writer->file.sum += wire_page_share(number, crc);
    }
    chunk.bytes = slice_of(pages, len);
    if (rc == 0)
        rc = wire_cmd_load(out, WIRE_CMD_LOAD_CHUNK, &chunk);
    mem_free(pages);
    return rc ? rc : DB_MORE;
}

/* Makes the next entry after a large VACUUM: a chunk of the file (DB_MORE), or finally the entry
 * that installs the chunks. */
static int file_put(struct db *d, struct buf *out)
{
    struct db_writer *writer = &d->writer;

    int rc = writer->next_entry == DB_ENTRY_FIRST ? file_begin(d, DB_SET_MAIN) : 0;
    db_changed_reset(&writer->changed);
    if (rc)
        return rc;
    if (writer->file.pages < db_wal_tip(&d->files).page_count)
        return chunk_put(d, out);
    buf_truncate(&writer->keys, 0); /* see file_prepare in db_batch.c */
    /* The lookup of the first key creates the schema of its file, but this entry has no pages. */
    db_idempotency_keys_close(&d->keys);
    db_wal_rewind(&d->keys.files, writer->base.at[DB_SET_KEYS]);
    writer->changed.differs = true;
    writer->state.files[DB_SET_MAIN].sum = writer->file.sum;
    wire_delta_begin(out);
    return last_put(d, WIRE_DELTA_FIRST | WIRE_DELTA_FILE, out);
}

/* Takes the VACUUM back from the tip, because applying its entries replaces the file. The counters
 * keep their new values. */
static void file_end(struct db *d)
{
    d->writer.base.counters = d->counters;
    db_undo_restore(d, &d->writer.base);
    db_writer_entry_reset(d);
}

uint64_t db_write_file_left(const struct db *d)
{
    ASSERT(d->writer.file.on);
    return (uint64_t)(db_wal_tip(&d->files).page_count - d->writer.file.pages) * DB_PAGE_BYTES;
}

void db_write_file_to_series(struct db *d)
{
    ASSERT(d->writer.file.on);
    d->writer.file.on = false;
    d->writer.next_entry = DB_ENTRY_FIRST;
}

void db_write_file_undo(struct db *d)
{
    ASSERT(d->writer.file.on);
    db_context_query(d->writer.wall_ns);
    db_exec_context()->writer = true;
    db_undo_restore(d, &d->writer.base);
    db_writer_entry_reset(d);
    db_limit_wal_release(d);
    db_context_idle();
}

/* ---- the next entry -------------------------------------------------------------------------- */

int db_write_entry(struct db *d, struct buf *out, struct err_text *why)
{
    struct db_writer *writer = &d->writer;

    ASSERT(!db_writer_in_transaction(writer));
    ASSERT(buf_len(out) == 0);
    ASSERT(writer->next_entry != DB_ENTRY_NONE);
    db_context_query(writer->wall_ns);
    db_exec_context()->writer = true;
    int rc = writer->file.on ? file_put(d, out) : delta_put(d, out);
    if (rc == 0 || rc == DB_MORE) {
        wire_cmd_set_database(out->data + out->start, d->config.id);
        wire_cmd_seal(out->data + out->start, buf_len(out), writer->wall_ns, d->build);
        writer->next_entry = DB_ENTRY_FURTHER;
        if (!writer->file.on)
            entry_note(d, rc == 0);
        else if (rc == 0)
            file_end(d);
    } else {
        db_undo_restore(d, &writer->base);
        db_writer_entry_reset(d);
        rc = err_set(why, rc == ERR_TOO_BIG ? ERR_NOMEM : rc,
                     "the changes cannot be replicated (%s)", err_text_of(rc));
    }
    db_context_idle();
    return rc;
}

uint64_t db_write_sum(const struct db *d)
{
    ASSERT(d->writer.term != 0);
    return d->writer.state.files[DB_SET_MAIN].sum;
}
