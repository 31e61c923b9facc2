/* db_page_commit.c — appends the pages of a transaction of librqlite to the tip, as if the writer's
 * connection had committed them (docs/internals/programs.md). Called by db_batch.c.
 *
 *   its key ─► is its version the tip? ─► has it the writer? ─► each page, with its checksum
 *           ─► header ─► schema ─► the changed rows (db_page_rows.c)
 *
 * The parts of a large commit are appended as they arrive, while the transaction holds the writer.
 * Its rollback rewinds the tip, and only its COMMIT makes entries.
 *
 * Pages that the commit has not written are not checked: that would mean to read the whole database. */
#include "db_fts5_flags.h"
#include "db_page_rows_int.h"

#include <rq/util/crc.h>
#include <rq/util/endian.h>

static int refuse(struct err_text *why, const char *reason)
{
    return err_set(why, ERR_SQL, "the pages were refused: %s", reason);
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
    if (get_be32(now + FILE_FREELIST_COUNT_AT) >= page_count)
        return refuse(why, "the header has more free pages than the database has pages");
    return 0;
}

/* SQLite reads the statistics with the schema, so their pages count as those of the schema. */
static int schema_pages_list(struct db *d, struct buf *out)
{
    struct db_pages files[DB_SIDES];
    struct buf roots;

    buf_init(&roots, LIMIT_ENTRY_BYTES);
    int rc = db_statistics_check(d->writer.conn, &roots, NULL);
    rc = rc ? rc : roots.failed;
    rc = rc ? rc : db_former_pages(d, files);
    rc = rc ? rc : db_schema_pages(&files[DB_AFTER], buf_slice(&roots), out);
    buf_fini(&roots);
    return rc == ERR_SQL ? ERR_INVALID : rc;
}

/* Brings writer.checks up to the tip. With auto_vacuum, pages move without a new schema cookie. */
static int checks_renew(struct db *d, struct db_page_parts *c)
{
    struct db_page_checks *k = &d->writer.checks;
    uint8_t first[DB_PAGE_BYTES];
    int rc = db_wal_read(&d->files, db_wal_tip(&d->files), 1, first, NULL);

    if (rc)
        return rc;
    const bool known = k->known && k->cookie == get_be32(first + FILE_SCHEMA_COOKIE_AT);
    if (known && get_be32(first + FILE_AUTO_VACUUM_AT) == 0)
        return 0;
    k->cookie = get_be32(first + FILE_SCHEMA_COOKIE_AT);
    buf_reset(&k->schema_pages, 0);
    if (!known)
        db_page_rows_forget(d);
    rc = schema_pages_list(d, &k->schema_pages);
    k->known = rc == 0;
    c->changes_schema |= rc == ERR_INVALID; /* its pages are unknown, so any may be changed */
    return rc == ERR_INVALID ? 0 : rc;
}

static bool schema_has_page(const struct db *d, uint32_t from, uint32_t to)
{
    const struct slice list = buf_slice(&d->writer.checks.schema_pages);

    for (size_t at = 0; at < list.len; at += 4)
        if (get_u32(list.data + at) >= from && get_u32(list.data + at) <= to)
            return true;
    return false;
}

/* The new pages up to `last` that were not sent will be appended as zeros. They count before a later
 * page is appended, because tables in memory grow with the highest number. */
static int room_check(struct db *d, uint32_t last)
{
    const uint32_t before = d->writer.held.at[DB_SET_MAIN].page_count;
    const uint64_t unsent = last > before ? last - before - d->writer.parts.new_pages : 0;

    return db_vfs_room_check(&d->files, db_wal_tip_end(&d->files) + unsent * WAL_FRAME_BYTES, last);
}

static int page_append(struct db *d, struct db_position base, const struct wire_page *p,
                       uint32_t page_count, struct db_page_parts *c, struct err_text *why)
{
    static const uint8_t zeros[DB_PAGE_BYTES];
    uint8_t old[DB_PAGE_BYTES], now[DB_PAGE_BYTES];
    const bool from_base = p->file == WIRE_PAGE_FROM_BASE;

    if (p->number == DB_LOCK_PAGE || (from_base && p->number > base.page_count))
        return refuse(why, "a page does not exist");
    if (!wire_page_edits_are_valid(p))
        return refuse(why, "the edits of a page are malformed");
    int rc = from_base || p->number == 1 ? db_wal_read(&d->files, base, p->number, old, NULL) : 0;
    if (rc)
        return rc;
    wire_page_apply(p, from_base ? old : zeros, now);
    if (crc32c(0, now, DB_PAGE_BYTES) != p->crc)
        return refuse(why, "a page has a wrong checksum");
    if (p->number == 1) {
        rc = header_check(old, now, page_count, why);
        /* Any change from the schema cookie on counts, except one of the programs' versions. */
        file_header_copy_programs(old, now);
        c->changes_schema |= memcmp(old + FILE_SCHEMA_COOKIE_AT, now + FILE_SCHEMA_COOKIE_AT,
                                    DB_PAGE_BYTES - FILE_SCHEMA_COOKIE_AT) != 0;
    } else {
        c->changes_schema = c->changes_schema || schema_has_page(d, p->number, p->number);
    }
    if (rc == 0)
        rc = room_check(d, p->number);
    return rc ? rc : db_wal_append(&d->files, p->number, now, p->crc);
}

static int part_append(struct db *d, const struct wire_pages_request *q, struct err_text *why)
{
    const struct db_position base = d->writer.held.at[DB_SET_MAIN];
    struct db_page_parts *c = &d->writer.parts;
    struct slice rest = q->list;

    ASSERT(q->part == c->count);
    ASSERT(c->count > 0 || db_wal_tip(&d->files).frames == base.frames);
    c->count++;
    int rc = q->part == 0 ? checks_renew(d, c) : 0;
    if (q->part > 0 && q->new_page_count != c->page_count)
        return refuse(why, "the parts have different sizes of the database");
    c->page_count = q->new_page_count;
    for (struct wire_page p; rc == 0 && wire_delta_next_page(&rest, &p); c->last_page = p.number) {
        c->has_header |= p.number == 1;
        c->new_pages += p.number > base.page_count;
        if (p.number > c->last_page)
            rc = page_append(d, base, &p, q->new_page_count, c, why);
        else
            rc = refuse(why, "the pages are not in ascending order");
    }
    return rc;
}

/* Gives the tip the page count of the commit, after all parts were appended. */
static int size_set(struct db *d, struct err_text *why)
{
    struct db_page_parts *c = &d->writer.parts;
    const struct db_position tip = db_wal_tip(&d->files);

    ASSERT(!db_writer_in_transaction(&d->writer));
    c->changes_schema = c->changes_schema || schema_has_page(d, c->page_count + 1, UINT32_MAX);
    if (!c->has_header && c->page_count != tip.page_count)
        return refuse(why, "the header has another size than the database");
    int rc = room_check(d, c->page_count);
    if (rc == 0)
        db_wal_rewind(&d->files, (struct db_position){tip.frames, c->page_count});
    return rc;
}

/* A schema that this SQLite cannot read would stop all other clients. */
static int schema_check(struct db *d, struct db_limit limit, struct err_text *why)
{
    enum { SCHEMA_S = 5 }; /* statement_timeout alone could be too short for a large schema */
    const uint64_t former_bytes = d->writer.schema_bytes;
    struct err_text reason;

    db_writer_close(d);
    mem_mode_set(MEM_LIMITED);
    if (limit.deadline_ns)
        limit.deadline_ns += SCHEMA_S * ENV_S_NS;
    db_work_begin(d->env, limit);
    int rc = db_writer_open(d, &reason);
    const int stopped = db_work_end();
    if (stopped) {
        db_context_statement();
        rc = stopped;
    }
    mem_mode_set(MEM_COUNTED);
    if (rc == 0 && d->writer.schema_bytes > former_bytes)
        rc = db_schema_size_check(d->writer.schema_bytes, &reason);
    if (rc == 0)
        rc = db_fulltext_check(d->writer.conn, "main", &reason);
    if (rc == 0)
        rc = db_statistics_check(d->writer.conn, NULL, &reason);
    d->writer.state.plans_index = DB_THIS_ENTRY;
    return rc == ERR_SQL ? refuse(why, reason.text) : rc;
}

static int fulltext_refuse(void *why, const char *table)
{
    return err_set(why, ERR_SQL,
                   "SQLite before 3.44 could damage the full-text index %.40s, which a later "
                   "version has written; first send INSERT INTO %.40s(%.40s) VALUES('optimize') to "
                   "a node, and then let all programs use SQLite 3.44 or later",
                   table, table, table);
}

/* Sets *follows if a program with an old FTS5 has made the commit, and one with a new FTS5 the one before. */
static int old_follows_new(struct db *d, bool *follows)
{
    uint8_t before[DB_PAGE_BYTES], after[DB_PAGE_BYTES];
    int rc = db_wal_read(&d->files, d->writer.held.at[DB_SET_MAIN], 1, before, NULL);

    rc = rc ? rc : db_wal_read(&d->files, db_wal_tip(&d->files), 1, after, NULL);
    const uint32_t version = rc ? 0 : get_be32(after + FILE_LAST_PROGRAM_VERSION_AT);
    *follows = version != 0 && version < DB_FTS5_IGNORES_FLAGS_VERSION &&
               get_be32(before + FILE_LAST_PROGRAM_VERSION_AT) >= DB_FTS5_IGNORES_FLAGS_VERSION;
    return rc;
}

/* It checks the state before the commit, because a damaged index cannot be told from an intact one. */
static int fulltext_check(struct db *d, struct err_text *why)
{
    struct db_former *former = NULL;
    struct db_schema *schema;
    bool follows = false;
    int rc = d->writer.parts.has_header ? old_follows_new(d, &follows) : 0;

    if (rc || !follows)
        return rc;
    rc = db_former_schema(d, &former, &schema);
    rc = rc ? rc : db_fts5_each_unflagged(schema->conn, fulltext_refuse, why);
    db_former_close(former);
    return d->writer.limit_rc ? d->writer.limit_rc : rc;
}

/* The first commit after a change of the leader may have to read all pages. */
static int rows_check(struct db *d, struct db_limit limit, struct err_text *why)
{
    struct err_text reason = {""};

    limit.deadline_ns = db_limit_for_file(d, limit.deadline_ns);
    db_limit_set(d, &limit);
    int rc = db_settings_note_program(d);
    rc = rc ? rc : db_page_rows(d, &reason);
    if (rc == ERR_SQL && db_settings_adopt_digits(d))
        rc = db_page_rows(d, &reason);
    rc = rc ? rc : fulltext_check(d, &reason);
    db_limit_set(d, NULL);
    if (rc != ERR_SQL)
        return rc;
    return refuse(why, reason.text[0] ? reason.text : db_context_error_text(rc));
}

static int pages_commit(struct db *d, const struct db_write *req,
                        const struct wire_pages_request *q, struct err_text *why)
{
    struct db_page_parts *c = &d->writer.parts;
    int rc = part_append(d, q, why);

    rc = rc ? rc : size_set(d, why);
    if (rc == 0 && c->changes_schema)
        rc = schema_check(d, req->limit, why);
    if (rc == 0 && c->changes_schema)
        rc = checks_renew(d, c);
    return rc ? rc : rows_check(d, req->limit, why);
}

static void commands_note(struct db_writer *writer, struct slice user)
{
    struct db_commands *commands = &writer->commands;

    for (struct slice rest = buf_slice(&writer->parts.history); rest.len > 0;)
        db_commands_add(commands, user, text_cut(&rest, '\0'));
    if (writer->parts.history.failed)
        db_commands_add_ellipsis(commands);
    db_commands_truncate(commands, buf_len(&commands->list)); /* no SQL commits them */
}

/* Returns true if the tip still has the pages of this version. The checksum also covers automatic
 * maintenance, which does not set changed_index. Renewed indexes may not even be in an entry yet. */
static bool is_tip(const struct db *d, const struct wire_version *v)
{
    const struct db_replicated *tip = &d->writer.state;

    ASSERT(tip->changed_index != DB_THIS_ENTRY);
    if (d->writer.held.at[DB_SET_MAIN].frames != d->writer.base.at[DB_SET_MAIN].frames)
        return false;
    return tip->changed_index <= v->index && tip->files[DB_SET_MAIN].sum == v->sum &&
           tip->files[DB_SET_MAIN].page_count == v->page_count;
}

static bool is_next(const struct db *d, const struct wire_pages_request *q)
{
    return q->part == d->writer.parts.count && is_tip(d, &q->version);
}

/* Takes back the pages of earlier PARTs: a COMMIT that changes nothing also makes an entry, which
 * must not contain them. Returns rc. */
static int parts_discard(struct db *d, int rc)
{
    if (d->writer.parts.count > 0)
        db_undo_restore(d, &d->writer.held);
    return rc;
}

int db_page_commit_part(struct db *d, const struct db_write *req, struct err_text *why)
{
    struct wire_pages_request q;

    ASSERT(req->of_program);
    ASSERT(db_writer_in_transaction(&d->writer));
    if (wire_pages_request_get(req->payload, &q) || q.operation != WIRE_PAGES_PART)
        return refuse(why, "the request is no PART");
    if (q.part < d->writer.parts.count) /* it was repeated */
        return 0;
    return is_next(d, &q) ? part_append(d, &q, why) : ERR_ABORTED;
}

/* The idempotency key is the number of the transaction. */
int db_page_commit(struct db *d, struct db_write *req, struct err_text *why)
{
    const uint64_t print = prng_hash(req->transaction, req->payload.data, req->payload.len);
    const bool has_writer = db_writer_in_transaction(&d->writer);
    uint8_t key[2 + 8] = {WIRE_KEY_OF_NODE, 'p'};
    struct wire_pages_request q;
    struct db_key found;

    ASSERT(req->of_program);
    ASSERT(req->step == WIRE_STEP_COMMIT);
    if (wire_pages_request_get(req->payload, &q) || q.operation != WIRE_PAGES_COMMIT)
        return refuse(why, "the request is no COMMIT");
    put_u64(key + 2, req->transaction);
    int rc = db_roll_back(d);
    if (rc == 0)
        rc = db_idempotency_find(d, slice_of(key, sizeof(key)), &found);
    if (rc)
        return rc;
    if (found.known) {
        req->replayed_index = found.index;
        return found.print == print ? parts_discard(d, 0)
                                    : refuse(why, "this transaction has committed other pages");
    }
    if (!is_next(d, &q))
        return parts_discard(d, db_idempotency_abort(d, req, &found));
    /* A later transaction may have had the writer, and concluded that this one has failed. No earlier
     * attempt has committed, even if keys were lost, because the version is still the tip. */
    if (!has_writer) {
        req->aborted = true;
        return 0;
    }
    rc = pages_commit(d, req, &q, why);
    if (rc == 0)
        commands_note(&d->writer, req->user);
    d->writer.of_program = true;
    db_versions_keep(d);
    d->counters.requests.transactions += rc == 0;
    found.print = print;
    return rc ? rc : db_idempotency_keep(d, slice_of(key, sizeof(key)), &found, slice_str(""));
}
