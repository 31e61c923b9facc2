/* db_load_entry.c — applies an entry that contains a chunk of a database file, or that installs the
 * complete file (db_load_staging.c). The file replaces the main file (db_replace.c), so no reader
 * sees a mixture of both, and nothing is copied.
 *
 * The settings of connections do not change, because a load is not a statement.
 *
 * The leader has validated the whole file before the proposal (db_import.c). Here the number and
 * the checksum of the chunks are checked, and a file that SQLite could not read is refused. The
 * result is equal on all nodes. */
#include "db_int.h"
#include <rq/util/endian.h>

/* ---- the header of a file -------------------------------------------------------------------- */

enum {
    PAGE = 16,
    WRITE = 18,
    READ = 19,
    CHANGED = 24,
    COUNT = 28,
    FREELIST = 36,
    ENCODING = 56,
    VALID = 92
};

const char *db_head_read(const uint8_t head[DB_HEAD_BYTES], uint64_t file_bytes,
                         struct db_head *out)
{
    if (memcmp(head, "SQLite format 3", 16) != 0)
        return "invalid SQLite data";
    out->page_bytes = get_be16(head + PAGE);
    if (out->page_bytes == 1)
        out->page_bytes = 65536;
    if (out->page_bytes < 512 || (out->page_bytes & (out->page_bytes - 1)))
        return "invalid SQLite data: page size";
    out->write_version = head[WRITE];
    out->read_version = head[READ];
    if (out->write_version < 1 || out->write_version > 2 || out->read_version < 1 ||
        out->read_version > 2)
        return "invalid SQLite data: file format version";
    out->page_count =
        get_be32(head + CHANGED) == get_be32(head + VALID) ? get_be32(head + COUNT) : 0;
    uint64_t pages = file_bytes / out->page_bytes;
    if (pages == 0 || pages > UINT32_MAX - 1 || file_bytes % out->page_bytes != 0 ||
        (out->page_count != 0 && out->page_count != pages))
        return "invalid SQLite data: the file size does not match the header";
    out->page_count = (uint32_t)pages;
    out->encoding = get_be32(head + ENCODING);
    out->settings = wire_settings_unpack(get_be32(head + FILE_SETTINGS_AT));
    out->index_build = (uint16_t)get_be32(head + FILE_INDEX_BUILD_AT);
    out->library_version = get_be32(head + FILE_LIBRARY_VERSION_AT);
    out->freelist_count = get_be32(head + FREELIST);
    if (out->encoding > 1)
        return "the text of the database is UTF-16, which is not supported: load it as SQL text";
    return NULL;
}

/* ---- installing ------------------------------------------------------------------------------ */

static const char *chunks_refused(const struct db_load_staging_state *s, const struct wire_load *l,
                                  uint64_t index)
{
    if (s->id != l->id || index - s->touched > LIMIT_LOAD_IDLE_ENTRIES)
        return "the load was canceled: another load started, or the next chunk arrived too late";
    if (s->bytes != l->at || s->page_count != l->migration.page_count)
        return "a chunk of the load is missing";
    if (s->digest != l->digest)
        return "a chunk of the load is damaged";
    if (s->bytes < DB_HEAD_BYTES)
        return "invalid SQLite data";
    return NULL;
}

static const char *condition_refused(uint64_t changed_index, const struct wire_load *l)
{
    if (l->origin && changed_index > 0)
        return "the backup is not restored, because the database has data";
    if (l->if_index && changed_index > l->if_index)
        return "another client changed the database during the load or after if_index; nothing "
               "was loaded: stop the other writers, or send the text in smaller parts";
    return NULL;
}

const char *db_install_refusal(const struct db_state *s, const struct wire_load *l, uint64_t index)
{
    const char *refused = chunks_refused(&s->staged, l, index);

    return refused ? refused : condition_refused(s->changed_index, l);
}

/* The entry was prepared, so the stored snapshot contains all pages. */
static int page_read(struct db *d, uint32_t number, uint8_t page[DB_PAGE_BYTES])
{
    const struct db_replacer *r = d->config.replacer;

    ASSERT(number - 1 < db_load_staging_pages(d));
    int rc = r->load_page(r->ctx, number, page, NULL);
    return rc ? db_context_failed(rc) : 0;
}

static int staged_refused(struct db *d, struct db_head *h, const char **refused)
{
    uint8_t page[DB_PAGE_BYTES];

    int rc = page_read(d, 1, page);
    if (rc)
        return rc;
    *refused = db_head_read(page, db_load_staging_bytes(d), h);
    if (!*refused &&
        (h->page_bytes != DB_PAGE_BYTES || h->write_version != 2 || h->read_version != 2))
        *refused = "the database file was not prepared for loading";
    return 0;
}

/* Reads the file with rollback journal mode in its header, because SQLite would create a WAL for it
 * otherwise. */
static int staged_read(void *ctx, void *dst, size_t len, uint64_t offset)
{
    struct db *d = ctx;
    uint8_t page[DB_PAGE_BYTES], *to = dst;

    ASSERT(offset + len <= db_load_staging_bytes(d));
    while (len > 0) {
        size_t from = (size_t)(offset % sizeof(page));
        size_t part = sizeof(page) - from < len ? sizeof(page) - from : len;
        int rc = page_read(d, (uint32_t)(offset / sizeof(page)) + 1, page);
        if (rc)
            return rc;
        if (offset < sizeof(page))
            page[WRITE] = page[READ] = 1;
        memcpy(to, page + from, part);
        to += part;
        offset += part;
        len -= part;
    }
    return 0;
}

static int staged_open(struct db *d, const char **refused)
{
    struct db_backing *store = &d->staged.stores[DB_SLOT_MAIN];
    sqlite3 *source = NULL;

    ASSERT(!store->exists);
    *store = (struct db_backing){
        .exists = true, .size = db_load_staging_bytes(d), .read = staged_read, .read_ctx = d};
    db_context_statement();
    int rc = db_conn_open(&d->staged, &d->config, DB_CONN_CHECKING, &source, NULL);
    if (rc == ERR_SQL) {
        *refused = "invalid SQLite data";
        rc = 0;
    } else if (rc == 0) {
        /* With a schema that SQLite cannot read, the database would be unusable. */
        int read = sqlite3_exec(source, "SELECT count(*) FROM sqlite_schema", NULL, NULL, NULL);
        rc = db_exec_context()->machine_rc;
        if (rc == 0 && read != SQLITE_OK)
            *refused = "invalid SQLite data: the schema cannot be read";
    }
    db_conn_close(source);
    *store = (struct db_backing){0};
    return rc;
}

static int install(struct db *d, uint64_t index, const struct wire_load *l, const char **refused,
                   struct db_head *head)
{
    *refused = chunks_refused(&d->stage.now, l, index);
    if (*refused)
        return 0;
    *refused = condition_refused(d->view.state.changed_index, l);
    int rc = *refused ? 0 : staged_refused(d, head, refused);
    if (rc == 0 && !*refused && !l->was_stored)
        rc = staged_open(d, refused);
    if (rc == 0)
        db_load_staging_drop(d); /* the stored snapshot contains the chunks */
    return rc;
}

/* ---- the entry ------------------------------------------------------------------------------- */

int db_load_entry_apply(struct db *d, struct db_entry *e, const struct wire_cmd *cmd,
                        struct db_head *head)
{
    struct db_origin *origin = &d->view.origin;

    ASSERT(cmd->kind != WIRE_CMD_LOAD_INSTALL || e->prepared);
    ASSERT(!d->series.on);
    db_context_query(cmd->wall_ns);
    if (cmd->kind == WIRE_CMD_LOAD_CHUNK)
        return db_load_staging_put(d, &cmd->load, e->index, &e->refused);
    if (cmd->kind == WIRE_CMD_LOAD_INSTALL)
        return install(d, e->index, &cmd->load, &e->refused, head);
    if (cmd->kind == WIRE_CMD_LOAD_AWAIT && origin->fingerprint == 0)
        origin->fingerprint = DB_ORIGIN_UNKNOWN;
    if (cmd->kind == WIRE_CMD_LOAD_DROP && d->stage.now.id == cmd->load.id)
        db_load_staging_drop(d);
    return 0;
}
