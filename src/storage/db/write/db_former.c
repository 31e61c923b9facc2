/* db_former.c — gives the pages before and after the commit of a program, and a connection that reads the
 * former ones. No ordinary reader can do that, because they need not be published. */
#include "db_page_rows_int.h"

/* ---- pages ----------------------------------------------------------------------------------- */

static int page_read(struct db *d, struct db_position at, uint32_t number, uint8_t *page)
{
    if (db_limit_reached(d))
        return d->writer.limit_rc;
    return db_wal_read(&d->files, at, number, page, NULL);
}

static int base_read(void *ctx, uint32_t number, uint8_t *page)
{
    struct db *d = ctx;

    return page_read(d, d->writer.base.at[DB_SET_MAIN], number, page);
}

/* A new page that a program has not sent will be appended as zeros. */
static int tip_read(void *ctx, uint32_t number, uint8_t *page)
{
    struct db *d = ctx;
    const struct db_position base = d->writer.base.at[DB_SET_MAIN], tip = db_wal_tip(&d->files);
    struct db_version v;

    if (number <= base.page_count || db_version_find(&d->files, tip.frames, number, &v) != 0 ||
        v.position > base.frames)
        return page_read(d, tip, number, page);
    memset(page, 0, DB_PAGE_BYTES);
    return 0;
}

int db_former_pages(struct db *d, struct db_pages files[DB_SIDES])
{
    const struct db_undo *base = &d->writer.base;
    uint8_t first[DB_PAGE_BYTES];
    const int rc = base_read(d, 1, first);
    const size_t usable = DB_PAGE_BYTES - (size_t)(rc ? 0 : first[FILE_RESERVED_BYTES_AT]);

    files[DB_BEFORE] = (struct db_pages){base_read, d, base->at[DB_SET_MAIN].page_count, usable,
                                         base->state.files[DB_SET_MAIN].sum};
    files[DB_AFTER] = (struct db_pages){tip_read, d, db_wal_tip(&d->files).page_count, usable,
                                        d->writer.state.files[DB_SET_MAIN].sum};
    return rc;
}

int db_former_written(const struct db *d, struct buf *numbers)
{
    const struct db_files *f = &d->files;

    for (uint64_t at = d->writer.base.at[DB_SET_MAIN].frames; at < db_wal_tip(f).frames; at++) {
        const uint32_t number = db_wal_page_of(f, (uint32_t)(at - f->wal.table.dropped) + 1);
        (void)buf_append(numbers, &number, sizeof(number));
    }
    return numbers->failed;
}

/* ---- the connection -------------------------------------------------------------------------- */

struct db_former {
    struct db *db;
    struct db_files files;
    uint64_t sum;            /* of the state that it shows */
    uint32_t change_counter; /* a new one makes SQLite empty its cache */
    struct db_schema schema; /* has the connection */
};

/* The file has rollback journal mode here, so that SQLite needs no WAL. */
static int file_read(void *ctx, void *dst, size_t len, uint64_t offset)
{
    const struct db_former *f = ctx;
    const size_t from = (size_t)(offset % DB_PAGE_BYTES);
    uint8_t page[DB_PAGE_BYTES];

    ASSERT(from + len <= DB_PAGE_BYTES);
    const int rc = base_read(f->db, (uint32_t)(offset / DB_PAGE_BYTES) + 1, page);
    if (rc)
        return db_context_failed(rc);
    if (offset < DB_PAGE_BYTES) {
        page[FILE_WRITE_VERSION_AT] = page[FILE_READ_VERSION_AT] = 1;
        put_be32(page + FILE_CHANGE_COUNTER_AT, f->change_counter);
    }
    memcpy(dst, page + from, len);
    return 0;
}

static int former_open(struct db_former *f)
{
    struct db_config config = f->db->config;
    sqlite3 *conn = NULL;

    config.cache_pages = 64;
    int rc = db_conn_open(&f->files, &config, DB_CONN_READER, &conn, NULL);
    if (rc == 0) {
        sqlite3_progress_handler(conn, DB_PROGRESS_STEPS, db_limit_on_progress, f->db);
        rc = db_schema_read(&f->schema, conn);
    }
    if (rc)
        db_conn_close(conn);
    return rc;
}

int db_former_schema(struct db *d, struct db_former **former, struct db_schema **out)
{
    const struct db_undo *base = &d->writer.base;

    if (!*former)
        *former = mem_zalloc(sizeof(**former));
    struct db_former *f = *former;
    if (!f)
        return ERR_NOMEM;
    f->db = d;
    f->files.env = d->env;
    (void)snprintf(f->files.path, sizeof(f->files.path), "former");
    f->files.stores[DB_SLOT_MAIN] =
        (struct db_backing){.exists = true,
                            .size = (uint64_t)base->at[DB_SET_MAIN].page_count * DB_PAGE_BYTES,
                            .read = file_read,
                            .read_ctx = f};
    f->change_counter += f->sum != base->state.files[DB_SET_MAIN].sum;
    f->sum = base->state.files[DB_SET_MAIN].sum;
    *out = &f->schema;
    return f->schema.conn ? 0 : former_open(f);
}

void db_former_trim(struct db_former *f)
{
    if (f)
        db_schema_trim(&f->schema);
}

void db_former_close(struct db_former *f)
{
    if (!f)
        return;
    sqlite3 *conn = f->schema.conn;
    db_schema_fini(&f->schema);
    db_conn_close(conn);
    mem_free(f);
}
