/* offline_replay.c — builds one database in a temporary folder, as a follower would, and saves it.
 *
 *   snapshot ─► db_open ─► db_rebuild_apply, for each of its entries ─► db_rebuild_save ─► file
 *
 * Each transaction in the log has the checksum of the whole database. So entries are also tried after a
 * gap in the log: if a transaction can be applied, the absent entries were those of other databases.
 *
 * For a load, db expects its chunks and the keys in a stored snapshot. Two plain files stand for that. */
#include "offline_int.h"

#include <rq/db/rebuild.h>
#include <rq/db/salvage.h>
#include <rq/util/list.h>
#include <rq/util/text.h>
#include <rq/wire/sqlite_file.h>

enum {
    PAGE = WIRE_PAGE_BYTES,
    MEMORY_BYTES = 64 * 1024 * 1024, /* db derives the sizes of its buffers from it */
    WAL_BYTES = 16 * 1024 * 1024,
    LISTED_PAGES_MAX = 20,
};

struct replay {
    struct offline *offline;
    struct found_database *database;
    struct env *env;
    const char *temp_dir;
    struct err_text why;
    char step[WIRE_DATABASE_MAX + 64]; /* for the progress */

    struct snapshot_reader *snapshot;
    bool is_reported[DB_SET_COUNT]; /* a damaged page of the set */
    struct db *db;
    struct db_salvage salvage;
    struct buf wrong; /* a bit for each page of the main file, from page 0 on */

    struct db_replacer replacer;
    struct env_file *files[DB_SET_COUNT]; /* of DB_SET_KEYS and DB_SET_LOAD */
    uint32_t page_counts[DB_SET_COUNT];   /* in those files */

    uint64_t term;           /* of the last applied entry */
    uint64_t verified_index; /* the database lacks none of its entries up to here */
    bool was_stopped;        /* by an entry that cannot be applied */
    int apply_rc;
};

static void step_begin(struct replay *r, const char *what)
{
    (void)snprintf(r->step, sizeof(r->step), "%s: %s", r->database->shown.record.name, what);
}

/* ---- wrong pages ----------------------------------------------------------------------------- */

static void page_is_wrong(struct db_salvage *salvage, uint32_t number)
{
    struct buf *bits = &LIST_ENTRY(salvage, struct replay, salvage)->wrong;

    while (buf_len(bits) <= number / 8)
        if (buf_append_byte(bits, 0) != 0)
            return;
    bits->data[number / 8] |= (uint8_t)(1U << number % 8);
}

/* Returns their number. */
static uint64_t wrong_pages_report(const struct replay *r, uint64_t page_count)
{
    const struct slice bits = buf_slice(&r->wrong);
    char list[LISTED_PAGES_MAX * sizeof(", 4294967295")] = "";
    uint64_t count = 0;
    size_t len = 0;

    for (uint32_t number = 1; number <= page_count && number / 8 < bits.len; number++)
        if ((bits.data[number / 8] >> number % 8 & 1) && count++ < LISTED_PAGES_MAX)
            len +=
                (size_t)snprintf(list + len, sizeof(list) - len, "%s%u", len ? ", " : "", number);
    if (count == 0)
        offline_report(r->offline, OFFLINE_PROBLEM, r->database,
                       "it lacks the checksum of the log, and it is unknown which pages are wrong");
    else
        offline_report(r->offline, OFFLINE_PROBLEM, r->database,
                       "%" PRIu64 " of its %" PRIu64 " pages may be wrong: %s%s", count, page_count,
                       list, count > LISTED_PAGES_MAX ? " and more" : "");
    return count;
}

/* ---- loads ----------------------------------------------------------------------------------- */

static int file_page_write(void *ctx, unsigned set, uint32_t number, const void *bytes)
{
    struct replay *r = ctx;
    char path[OFFLINE_PATH_BYTES];
    int rc = offline_progress(r->offline, r->step, 0, 0);

    if (rc || set == DB_SET_MAIN) /* the load replaces it */
        return rc;
    if (!r->files[set]) {
        (void)snprintf(path, sizeof(path), "%s/set.%u", r->temp_dir, set);
        rc = env_file_open(r->env, path, ENV_FILE_CREATE, &r->files[set]);
        rc = rc ? rc : env_file_remove(r->env, path);
    }
    return rc ? rc : env_file_write(r->files[set], bytes, PAGE, (uint64_t)(number - 1) * PAGE);
}

/* The pages of the load are those of the next main file. */
static int file_page_read(void *ctx, unsigned set, uint32_t number, void *dst)
{
    struct replay *r = ctx;
    struct env_file *file = r->files[set == DB_SET_MAIN ? DB_SET_LOAD : set];
    const int rc = offline_progress(r->offline, r->step, 0, 0);
    size_t got;

    memset(dst, 0, PAGE); /* SQLite's lock page is never written */
    return rc || !file ? rc : env_file_read(file, dst, PAGE, (uint64_t)(number - 1) * PAGE, &got);
}

static int load_page(void *ctx, uint32_t number, void *dst, struct err_text *why)
{
    (void)why;
    return file_page_read(ctx, DB_SET_LOAD, number, dst);
}

static int main_file_replace(void *ctx, const struct db_snapshot_metadata *m,
                             struct db_source *source, struct err_text *why)
{
    struct replay *r = ctx;

    (void)why;
    *source = (struct db_source){.metadata = *m, .page = file_page_read, .ctx = r};
    source->metadata.page_bytes[DB_SET_MAIN] = source->metadata.page_bytes[DB_SET_KEYS] = PAGE;
    source->metadata.page_count[DB_SET_MAIN] = r->page_counts[DB_SET_LOAD];
    source->metadata.page_count[DB_SET_KEYS] = r->page_counts[DB_SET_KEYS];
    buf_truncate(&r->wrong, 0);
    return 0;
}

/* Stores what db_entry.prepared requires. */
static int load_prepare(void *ctx, struct err_text *why)
{
    static const uint32_t known_counts[DB_SET_COUNT] = {[DB_SET_MAIN] = UINT32_MAX};
    struct replay *r = ctx;
    struct db_snapshot *s;
    int rc = db_snapshot_begin(r->db, &s, why);

    if (rc)
        return rc;
    memcpy(r->page_counts, db_snapshot_metadata(s)->page_count, sizeof(r->page_counts));
    rc = db_snapshot_pages(s, known_counts, file_page_write, r);
    db_snapshot_end(s, rc == 0);
    return rc;
}

/* ---- opening --------------------------------------------------------------------------------- */

static int snapshot_page(void *ctx, unsigned set, uint32_t number, void *dst)
{
    struct replay *r = ctx;
    const uint32_t count = snapshot_reader_facts(r->snapshot)->metadata.set[set].page_count;
    struct err_text damage;

    if (number > count)
        return ERR_CORRUPT;
    if (!snapshot_reader_page(r->snapshot, (enum snapshot_set)set, number, dst, &damage)) {
        if (!r->is_reported[set])
            offline_report(r->offline, OFFLINE_PROBLEM, r->database, "%s", damage.text);
        r->is_reported[set] = true;
        if (set == DB_SET_MAIN)
            page_is_wrong(&r->salvage, number);
    }
    return offline_progress(r->offline, r->step, number, count);
}

/* Replaces the open database, if there is one. source NULL: by an empty one. */
static int database_open(struct replay *r, const struct db_source *source)
{
    char path[OFFLINE_PATH_BYTES];
    const struct db_config config = {.id = r->database->shown.record.id,
                                     .path = path,
                                     .on_disk = true,
                                     .temp_dir = r->temp_dir,
                                     .memory = mem_plan_of(MEMORY_BYTES),
                                     .wal_limit_bytes = WAL_BYTES,
                                     .replacer = &r->replacer};

    if (r->db)
        db_close(r->db);
    r->db = NULL;
    r->term = source ? source->metadata.term : 0;
    (void)snprintf(path, sizeof(path), "%s/db.sqlite", r->temp_dir);
    return db_open_to_salvage(r->env, &config, source, &r->salvage, &r->db, &r->why);
}

static int snapshot_read(struct replay *r)
{
    struct snapshot_state state;
    uint8_t page[PAGE];
    int rc = offline_snapshot_open(r->offline, r->database->shown.record.id, &r->snapshot, &state,
                                   &r->why);

    if (rc)
        return rc;
    const struct snapshot_reader_facts *facts = snapshot_reader_facts(r->snapshot);
    const struct snapshot_metadata *m = &facts->metadata;
    const bool was_reported = facts->damage.text[0] != '\0'; /* by offline_open */
    struct db_source source = {
        .metadata = {.index = m->index, .term = m->term, .state = state.db_state},
        .page = snapshot_page,
        .ctx = r};
    for (unsigned i = 0; i < DB_SET_COUNT; i++) {
        source.metadata.page_bytes[i] = m->set[i].page_bytes;
        source.metadata.page_count[i] = m->set[i].page_count;
    }
    step_begin(r, "reading the snapshot");
    rc = database_open(r, &source);
    for (uint32_t number = 1; rc == 0 && number <= m->set[SNAPSHOT_LOAD].page_count; number++) {
        rc = snapshot_page(r, DB_SET_LOAD, number, page);
        rc = rc ? rc : file_page_write(r, DB_SET_LOAD, number, page);
    }
    if (!was_reported && facts->damage.text[0] != '\0')
        offline_report(r->offline, OFFLINE_PROBLEM, r->database, "%s", facts->damage.text);
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        if (r->salvage.is_damaged[i] && !r->is_reported[i])
            offline_report(r->offline, OFFLINE_PROBLEM, r->database,
                           "the pages of its snapshot do not have the checksum of the log");
    return rc;
}

/* Leaves r->db NULL if there is nothing to which the entries could be applied. */
static int database_begin(struct replay *r)
{
    const struct offline *o = r->offline;
    const struct found_database *d = r->database;
    const bool log_has_all =
        o->absent_index <= d->shown.record.id && o->end_index >= d->covered_index;
    int rc = 0;

    r->verified_index = d->covered_index;
    if (d->shown.snapshot_index > 0)
        rc = snapshot_read(r);
    else if (!d->snapshot_is_lost)
        rc = database_open(r, NULL);
    if (rc == ERR_CORRUPT)
        offline_report(o, OFFLINE_PROBLEM, d, "%s", text_or(r->why.text, err_text_of(rc)));
    else if (rc)
        return rc;
    const bool is_intact =
        r->db && !r->salvage.is_damaged[DB_SET_MAIN] && !r->is_reported[DB_SET_LOAD];
    if (is_intact || !log_has_all)
        return 0;
    offline_report(o, OFFLINE_NOTE, d, "it is built from the log alone, which has all its entries");
    r->verified_index = d->shown.record.id;
    r->is_reported[DB_SET_LOAD] = false;
    return database_open(r, NULL);
}

/* ---- entries --------------------------------------------------------------------------------- */

static int entry_apply(void *ctx, uint64_t index, const struct wire_entry *logged)
{
    struct replay *r = ctx;
    struct db_entry e = {
        .index = index, .term = logged->term, .kind = logged->kind, .payload = logged->payload};
    uint64_t sum;

    if (e.term < r->term)
        return ERR_CORRUPT;
    r->term = e.term;
    int rc = db_rebuild_apply(r->db, &e, 1, load_prepare, r, &r->why);
    if (rc == 0 && e.refused && r->is_reported[DB_SET_LOAD])
        rc = ERR_CORRUPT; /* the cluster may have accepted the intact file */
    if (rc == 0 && db_entry_main_sum(&e, &sum))
        r->verified_index = index;
    r->apply_rc = rc;
    return rc;
}

static int entries_apply(struct replay *r)
{
    struct offline *o = r->offline;
    const uint64_t after = r->verified_index, gap = offline_log_next_absent(o, after);

    step_begin(r, "applying the log");
    for (uint64_t index = r->database->first_entry; index != 0; index = *offline_link(o, index)) {
        if (index <= after)
            continue;
        if (index > gap && r->salvage.is_damaged[DB_SET_MAIN])
            break; /* no checksum could show that the gap has none of its entries */
        if (offline_progress(o, r->step, index - after, o->end_index - after) != 0)
            return ERR_CANCELED;
        if (offline_entry(o, index, entry_apply, r) == 0)
            continue;
        if (r->apply_rc != 0 && r->apply_rc != ERR_CORRUPT)
            return r->apply_rc;
        offline_report(
            o, OFFLINE_PROBLEM, r->database,
            "entry %" PRIu64 " cannot be applied, so it and all later changes are missing", index);
        r->was_stopped = true;
        break;
    }
    return 0;
}

/* Sets the state and the index of the database. */
static void result_judge(struct replay *r)
{
    const struct offline *o = r->offline;
    struct found_database *d = r->database;
    /* The catalog can name a snapshot that a catch-up or a repair has never received. */
    const bool may_lack_entries =
        r->verified_index < o->absent_index ||
        d->shown.record.local.stored_index > max_u64(d->shown.snapshot_index, o->node.last_index);
    struct db_state state;

    db_state(r->db, &state);
    d->shown.bytes = state.page_count * PAGE;
    d->shown.state = OFFLINE_COMPLETE;
    d->shown.index = max_u64(d->covered_index, o->end_index);
    if (r->was_stopped || may_lack_entries) {
        d->shown.state = OFFLINE_OUTDATED;
        d->shown.index = max_u64(r->verified_index, state.transaction_index);
        offline_report(o, OFFLINE_PROBLEM, d, "changes after entry %" PRIu64 " %s missing",
                       d->shown.index, r->was_stopped ? "are" : "may be");
        if (state.transaction_index == 0)
            d->shown.state = OFFLINE_MISSING;
    } else if ((d->shown.record.settings[WIRE_DATABASE_INCOMPLETE] &&
                !wire_database_is_in_trash(&d->shown.record)) ||
               db_state_awaits_restore(&state) || db_state_is_not_restored(&state)) {
        d->shown.state = OFFLINE_UNFILLED;
        offline_report(o, OFFLINE_NOTE, d,
                       "it has no content, because its creation or its restore did not finish");
        return;
    }
    if (r->salvage.is_damaged[DB_SET_MAIN]) {
        const bool has_good_page = wrong_pages_report(r, state.page_count) < state.page_count;
        d->shown.state = has_good_page ? OFFLINE_DAMAGED : OFFLINE_MISSING;
    }
}

/* ---- saving ---------------------------------------------------------------------------------- */

static int part_seen(void *ctx, uint64_t offset, struct slice part)
{
    struct replay *r = ctx;
    struct offline_database *d = &r->database->shown;

    ASSERT(part.len >= PAGE);
    if (offset == 0)
        d->settings = wire_settings_unpack(get_be32(part.data + FILE_SETTINGS_AT));
    return offline_progress(r->offline, r->step, offset, d->bytes);
}

static int only_first_part_seen(void *ctx, uint64_t offset, struct slice part)
{
    TRY(part_seen(ctx, offset, part));
    return ERR_EOF;
}

/* Without a file, it only takes the settings from the first page. */
static int database_save(struct replay *r, struct env_file *file)
{
    if (file)
        return db_rebuild_save(r->db, file, part_seen, r, &r->why);
    const int rc = db_rebuild_save(r->db, NULL, only_first_part_seen, r, &r->why);
    return rc == ERR_EOF ? 0 : rc;
}

enum { MAIN_NAME_BYTES = sizeof("0123456789abcdef.main") };

static void main_file_seen(void *newest, const char *name)
{
    struct slice suffix = slice_str(name);

    if (text_cut(&suffix, '.').len == 16 && slice_equal_str(suffix, "main") &&
        strcmp(name, newest) > 0)
        memcpy(newest, name, MAIN_NAME_BYTES);
}

/* Without a record nothing can be verified or applied, but the main file is still an SQLite database.
 * Returns that file, or NULL. */
static struct env_file *unverified_open(struct replay *r)
{
    struct offline_database *d = &r->database->shown;
    const char *folder = offline_snapshot_name(r->offline, d->record.id);
    char newest[MAIN_NAME_BYTES] = "", name[64] = "db.sqlite", path[OFFLINE_PATH_BYTES];
    struct env_file *file = NULL;

    (void)!env_dir_list(r->env, offline_path(r->offline, d->record.id, folder, path),
                        main_file_seen, newest);
    if (newest[0] != '\0')
        (void)snprintf(name, sizeof(name), "%s/%s", folder, newest);
    (void)offline_path(r->offline, d->record.id, name, path);
    d->state = OFFLINE_MISSING;
    d->index = 0;
    if (env_file_open(r->env, path, ENV_FILE_READONLY | ENV_FILE_SHARED, &file) == 0 &&
        env_file_size(file, &d->bytes) == 0 && d->bytes > PAGE) {
        d->state = OFFLINE_DAMAGED;
        offline_report(r->offline, OFFLINE_PROBLEM, r->database,
                       "only %s is left, which cannot be verified and lacks the changes in the log",
                       path);
    }
    return file;
}

static int unverified_copy(struct replay *r, struct env_file *from, struct env_file *to)
{
    const uint64_t bytes = r->database->shown.bytes;
    int rc = 0;

    for (uint64_t offset = 0; rc == 0 && offset < bytes; offset += PAGE) {
        uint8_t page[PAGE] = {0};
        size_t got;
        (void)!env_file_read(from, page, PAGE, offset, &got); /* the other pages are still useful */
        rc = env_file_write(to, page, PAGE, offset);
        rc = rc ? rc : offline_progress(r->offline, r->step, offset, bytes);
    }
    return rc;
}

static int result_save(struct replay *r, const char *path)
{
    struct offline_database *d = &r->database->shown;
    struct env_file *unverified = NULL, *file = NULL;
    int rc = 0;

    if (!r->db || (d->state == OFFLINE_MISSING && d->snapshot_index == 0))
        unverified = unverified_open(r);
    if (!offline_has_content(d)) {
        d->bytes = d->index = 0;
        env_file_close(unverified);
        return 0;
    }
    step_begin(r, "writing the file");
    if (path)
        rc = env_file_open(r->env, path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &file);
    if (rc == 0 && !unverified)
        rc = database_save(r, file);
    else if (rc == 0 && file)
        rc = unverified_copy(r, unverified, file);
    if (rc == 0 && file)
        rc = env_file_sync(file);
    env_file_close(file);
    env_file_close(unverified);
    return rc;
}

int offline_replay(struct offline *o, uint32_t at, const char *temp_dir, const char *path,
                   struct err_text *why)
{
    ASSERT(at < o->node.database_count);
    struct replay r = {
        .offline = o,
        .database = &o->databases[at],
        .env = o->config.env,
        .temp_dir = temp_dir,
        .salvage.page_is_wrong = page_is_wrong,
        .replacer = {.ctx = &r, .load_page = load_page, .replace = main_file_replace}};

    buf_init(&r.wrong, UINT32_MAX / 8 + 1);
    int rc = database_begin(&r);
    if (rc == 0 && r.db)
        rc = entries_apply(&r);
    if (rc == 0 && r.db)
        result_judge(&r);
    rc = rc ? rc : result_save(&r, path);
    if (r.db)
        db_close(r.db);
    for (unsigned i = 0; i < DB_SET_COUNT; i++)
        env_file_close(r.files[i]);
    snapshot_reader_close(r.snapshot);
    buf_fini(&r.wrong);
    if (rc == 0)
        return 0;
    r.database->shown.state = OFFLINE_UNCHECKED;
    if (rc == ERR_CANCELED)
        return err_set(why, rc, "canceled");
    return err_set(why, rc, "database %s cannot be built in %s: %s", r.database->shown.record.name,
                   temp_dir, rc == ERR_VERSION ? r.why.text : err_text_of(rc));
}
