/* db_past.c — a past state of a database. Unlike the transaction of a reader, it also gives the pages that
 * its connection sees, and the pages in which it differs from another state. */
#include "db_migration_int.h"

#include <rq/util/clamp.h>
#include <rq/util/crc.h>

static int page_read(const struct db_past_file *f, uint32_t number, uint8_t *page, uint32_t *crc)
{
    if (db_work_must_stop())
        return ERR_CANCELED;
    if (number == DB_LOCK_PAGE) {
        memset(page, 0, DB_PAGE_BYTES);
        *crc = crc32c(0, page, DB_PAGE_BYTES);
        return 0;
    }
    const int rc = db_pin_read(&f->pin, number, page, crc);
    return rc ? db_context_failed(rc) : 0;
}

int db_past_read(const struct db_past *p, uint32_t number, uint8_t *page)
{
    return page_read(&p->main, number, page, &(uint32_t){0});
}

/* The file has rollback journal mode here, so that SQLite needs no WAL. */
static int file_read(void *ctx, void *dst, size_t len, uint64_t offset)
{
    const struct db_past_file *f = ctx;
    const size_t from = (size_t)(offset % DB_PAGE_BYTES);
    uint8_t page[DB_PAGE_BYTES];

    ASSERT(from + len <= DB_PAGE_BYTES);
    const int rc = page_read(f, (uint32_t)(offset / DB_PAGE_BYTES) + 1, page, &(uint32_t){0});
    if (rc)
        return rc;
    if (offset < DB_PAGE_BYTES)
        db_backup_header_write(page, f->pin.at.page_count, true);
    memcpy(dst, page + from, len);
    return 0;
}

/* The caller closes *out, also after an error. */
static int file_connect(const struct db *d, struct db_past_file *f, enum db_conn_kind kind,
                        sqlite3 **out, struct err_text *why)
{
    struct db_config config = d->config;

    f->pin.is_bulk = true;
    f->files.env = d->env;
    (void)snprintf(f->files.path, sizeof(f->files.path), "past");
    f->files.stores[DB_SLOT_MAIN] =
        (struct db_backing){.exists = true,
                            .size = (uint64_t)f->pin.at.page_count * DB_PAGE_BYTES,
                            .read = file_read,
                            .read_ctx = f};
    config.cache_pages = 256;
    return db_conn_open(&f->files, &config, kind, out, why);
}

int db_past_keys_open(struct db_past *p, sqlite3 **out, struct err_text *why)
{
    ASSERT(p->keys.pin.files);
    return file_connect(p->db, &p->keys, DB_CONN_READER, out, why);
}

void db_past_keys_release(struct db_past *p)
{
    db_pin_end(&p->keys.pin);
    db_retained_trim(&p->db->keys.files);
}

int db_past_open(struct db_past *p, struct db *d, struct err_text *why)
{
    uint8_t first[DB_PAGE_BYTES];
    sqlite3 *conn = NULL;
    uint32_t crc = 0;

    ASSERT(!p->db);
    p->db = d;
    sqlite3_mutex_enter(d->view.mutex);
    db_pin_begin(&p->main.pin, &d->files);
    db_pin_begin(&p->keys.pin, &d->keys.files);
    p->state = d->view.state;
    sqlite3_mutex_leave(d->view.mutex);
    p->settings = db_settings_effective(&d->config, &p->state);

    int rc = db_merge_failed(page_read(&p->main, 1, first, &crc), why);
    p->journal_sum = db_journal_sum(&p->state, crc);
    rc = rc ? rc : file_connect(d, &p->main, DB_CONN_READER, &conn, why);
    if (rc == 0) {
        db_digits_set(conn, p->settings.real_digits);
        rc = db_merge_failed(db_schema_read(&p->schema, conn), why);
    }
    /* Without a transaction, SQLite would read the header again for each row. */
    if (rc == 0)
        return db_exec(conn, "BEGIN;PRAGMA schema_version", why);
    db_conn_close(conn);
    return rc;
}

void db_past_close(struct db_past *p)
{
    sqlite3 *conn = p->schema.conn;

    if (!p->db)
        return;
    db_schema_fini(&p->schema);
    db_conn_close(conn);
    db_past_keys_release(p);
    db_pin_end(&p->main.pin);
    db_retained_trim(&p->db->files);
    memset(p, 0, sizeof(*p));
}

int db_past_draft_open(struct db_past_file *f, struct db *d, sqlite3 **out, struct err_text *why)
{
    sqlite3_mutex_enter(d->view.mutex);
    db_pin_begin(&f->pin, &d->files);
    sqlite3_mutex_leave(d->view.mutex);
    f->files.bytes_max = 1; /* a commit fails instead of writing */
    TRY(file_connect(d, f, DB_CONN_CHECKING, out, why));
    return db_exec(*out, "PRAGMA query_only=OFF;PRAGMA journal_mode=MEMORY;BEGIN", why);
}

void db_past_draft_close(struct db_past_file *f, sqlite3 *conn)
{
    struct db_files *pinned = f->pin.files;

    db_conn_close(conn);
    db_pin_end(&f->pin);
    db_retained_trim(pinned);
}

/* ---- the pages that differ ------------------------------------------------------------------- */

static int pages_read(void *ctx, uint32_t number, uint8_t *page)
{
    return db_past_read(ctx, number, page);
}

/* Appends the number of the page if it differs, and then also corrects the checksum. */
static int page_compare(struct db_past *const states[DB_SIDES], uint32_t number,
                        struct buf *numbers, uint64_t *sum)
{
    uint8_t pages[DB_SIDES][DB_PAGE_BYTES];
    uint64_t shares[DB_SIDES] = {0, 0};
    bool is_in_both = true;

    for (enum db_side side = DB_BEFORE; side < DB_SIDES; side++) {
        uint32_t crc = 0;
        if (number > states[side]->main.pin.at.page_count) {
            is_in_both = false;
            continue;
        }
        const int rc = page_read(&states[side]->main, number, pages[side], &crc);
        if (rc)
            return rc;
        shares[side] = wire_page_share(number, crc);
    }
    if (is_in_both && memcmp(pages[DB_BEFORE], pages[DB_AFTER], DB_PAGE_BYTES) == 0)
        return 0;
    *sum += shares[DB_AFTER] - shares[DB_BEFORE];
    return buf_append(numbers, &number, sizeof(number));
}

static int pages_compare(struct db_past *const states[DB_SIDES], struct buf *numbers, uint64_t *sum)
{
    const struct db_past *before = states[DB_BEFORE], *after = states[DB_AFTER];
    const uint32_t common =
        (uint32_t)min_u64(before->main.pin.at.page_count, after->main.pin.at.page_count);
    const uint32_t count =
        (uint32_t)max_u64(before->main.pin.at.page_count, after->main.pin.at.page_count);
    int rc = 0;

    for (uint32_t number = 1; rc == 0 && number <= count; number++) {
        if (before->db == after->db && number <= common)
            number = db_versions_next_changed(after->db, before->state.last_index, number, common);
        if (number <= count)
            rc = page_compare(states, number, numbers, sum);
    }
    return rc;
}

int db_past_compare(struct db_past *const states[DB_SIDES], struct db_comparison *c,
                    struct buf *numbers, struct err_text *why)
{
    uint64_t sum = states[DB_BEFORE]->state.files[DB_SET_MAIN].sum;
    uint8_t first[DB_PAGE_BYTES];
    int rc = pages_compare(states, numbers, &sum);

    for (enum db_side side = DB_BEFORE; rc == 0 && side < DB_SIDES; side++) {
        struct db_past *p = states[side];
        rc = db_past_read(p, 1, first);
        const size_t reserved = rc ? 0 : first[FILE_RESERVED_BYTES_AT];
        c->files[side] =
            (struct db_pages){pages_read, p, p->main.pin.at.page_count, DB_PAGE_BYTES - reserved,
                              p->state.files[DB_SET_MAIN].sum};
    }
    c->written = buf_slice(numbers);
    if (rc == 0 && sum != states[DB_AFTER]->state.files[DB_SET_MAIN].sum)
        return err_set(why, ERR_CORRUPT, "changes of the database are missing");
    return db_merge_failed(rc, why);
}
