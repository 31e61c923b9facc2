/* offline.c — finds the databases of a stopped node, and how far their snapshots reach.
 *
 *   log ─► stored catalog ─► the snapshot in each directory ─► entries of the catalog ─► databases
 *
 * The snapshots come before the entries, because after an interrupted catch-up they can prove that the
 * end of the log was never committed. */
#include "offline_int.h"

#include <rq/catalog/read_only.h>
#include <rq/format_marker.h>
#include <rq/node/old_directory.h>
#include <rq/util/hex.h>
#include <rq/util/newer.h>
#include <rq/wire/delta.h>

#include <stdlib.h>

struct opening {
    struct offline *offline;
    struct err_text *why;
    int rc; /* of a scan of directories */
    struct catalog catalog;
    struct catalog_position saved;
    uint64_t stored_index; /* catalog.index before the entries of the log */
    struct buf ids;        /* uint64_t: of the directories in databases/ */
};

static bool exists(const struct offline *o, const char *name)
{
    char path[OFFLINE_PATH_BYTES];
    struct env_file_facts facts;

    return env_file_stat(o->config.env, offline_path(o, WIRE_DEFAULT_ID, name, path), &facts) == 0;
}

static int directory_check(const struct offline *o, struct err_text *why)
{
    const char *dir = o->config.dir;

    if (strlen(dir) > DB_PATH_MAX - sizeof("/databases/0123456789abcdef"))
        return err_set(why, ERR_NAME_TOO_LONG, "the path of the data directory is too long");
    int rc = format_marker_check(o->config.env, dir, CLUSTER_VERSION_MAX, why);
    rc = rc ? rc : old_directory_check(o->config.env, dir, why);
    if (rc)
        return rc;
    if (exists(o, "raft.db") ||
        !(exists(o, "raft") || exists(o, o->default_snapshot_name) || exists(o, "databases")))
        return err_set(why, ERR_NOT_FOUND, "%s is not a data directory of this program", dir);
    return 0;
}

/* ---- the catalog ----------------------------------------------------------------------------- */

static int catalog_read(struct opening *s)
{
    struct offline *o = s->offline;
    struct catalog_files files = {.env = o->config.env, .data_dir = o->config.dir};
    bool has_bad_copy;

    (void)catalog_add_default(&s->catalog);
    int rc = catalog_files_read(&files, &s->catalog, &s->saved, &has_bad_copy, s->why);
    if (rc == 0 && s->saved.term == 0)
        rc = old_directory_position(o->config.env, o->config.dir, &s->catalog, &s->saved, s->why);
    if (offline_is_damage(rc)) {
        offline_report(o, OFFLINE_PROBLEM, NULL, "%s", s->why->text);
        s->saved = (struct catalog_position){0};
        return 0;
    }
    if (rc == 0 && s->saved.conf.version > CLUSTER_VERSION_MAX)
        return err_set(s->why, ERR_VERSION, "%.300s/databases " NEWER_TEXT, o->config.dir);
    if (rc == 0 && has_bad_copy)
        offline_report(o, OFFLINE_NOTE, NULL,
                       "%s/databases: one of the two copies of the catalog is invalid",
                       o->config.dir);
    offline_log_compare(o, s->saved.index, s->saved.term);
    offline_log_compare(o, files.origin.index, files.origin.term);
    return rc;
}

static int catalog_change(void *catalog, uint64_t index, const struct wire_entry *e)
{
    struct err_text refusal;
    struct wire_cmd cmd;

    if (wire_cmd_open(e->payload, true, &cmd) != 0)
        return ERR_CORRUPT;
    (void)catalog_apply(catalog, &cmd, index, &refusal);
    return 0;
}

static void catalog_advance(struct opening *s)
{
    struct offline *o = s->offline;

    s->stored_index = s->catalog.index;
    offline_log_compare(o, s->stored_index, 0);
    for (uint64_t i = max_u64(s->stored_index + 1, o->node.first_index); i <= o->end_index; i++)
        if (*offline_link(o, i) == LINK_CATALOG &&
            offline_entry(o, i, catalog_change, &s->catalog) != 0)
            o->absent_index = max_u64(o->absent_index, i);
    if (o->absent_index > s->stored_index)
        offline_report(
            o, OFFLINE_PROBLEM, NULL,
            "the names and limits of the databases may be outdated, and databases may be "
            "missing: the catalog lacks entry %" PRIu64 ", which is not in the log",
            offline_log_next_absent(o, s->stored_index));
    if (o->absent_index > o->node.last_index && o->absent_index != UINT64_MAX)
        offline_report(o, OFFLINE_NOTE, NULL,
                       "the log ends at entry %" PRIu64
                       ", but the cluster had reached entry %" PRIu64
                       ", as during a catch-up; another node may have more",
                       o->node.last_index, o->absent_index);
}

/* ---- the snapshots --------------------------------------------------------------------------- */

/* Damage is reported later, by database_describe: the database may have been dropped. */
static int snapshot_compare(struct opening *s, uint64_t id)
{
    struct snapshot_reader *reader;
    struct snapshot_state state;
    const int rc = offline_snapshot_open(s->offline, id, &reader, &state, s->why);

    if (rc == 0) {
        const struct snapshot_metadata *m = &snapshot_reader_facts(reader)->metadata;
        offline_log_compare(s->offline, m->index, m->term);
    } else if (!offline_is_damage(rc)) {
        return rc;
    }
    snapshot_reader_close(reader);
    return offline_progress(s->offline, "finding the databases", 0, 0);
}

static bool directory_visit(void *ctx, const char *name, const struct env_file_facts *facts)
{
    struct opening *s = ctx;
    uint64_t id;

    if (facts->kind == ENV_KIND_REGULAR || strlen(name) != 2 * sizeof(id) ||
        !hex_parse(slice_str(name), &id) || id == WIRE_DEFAULT_ID)
        return true;
    s->rc = buf_append(&s->ids, &id, sizeof(id)) ? ERR_NOMEM : snapshot_compare(s, id);
    return s->rc == 0;
}

static int snapshots_compare(struct opening *s)
{
    struct offline *o = s->offline;
    char path[OFFLINE_PATH_BYTES];
    const int rc = env_dir_scan(o->config.env, offline_path(o, WIRE_DEFAULT_ID, "databases", path),
                                directory_visit, s);

    if (rc && rc != ERR_NOT_FOUND)
        offline_report(o, OFFLINE_PROBLEM, NULL, "%s: cannot be listed: %s", path, err_text_of(rc));
    return s->rc ? s->rc : snapshot_compare(s, WIRE_DEFAULT_ID);
}

/* ---- the databases --------------------------------------------------------------------------- */

/* A snapshot is taken only after a change, so it usually covers more than its own index. */
static uint64_t covered_index_of(const struct opening *s, const struct found_database *d)
{
    const struct wire_database *record = &d->shown.record;
    const uint64_t index = d->shown.snapshot_index, own = max_u64(index, record->id);

    if (d->snapshot_is_lost || index < record->local.stored_index)
        return own;
    return max_u64(own, record->last_index <= index ? s->stored_index : s->saved.index);
}

static int database_describe(struct opening *s, struct found_database *d)
{
    struct offline *o = s->offline;
    const uint64_t id = d->shown.record.id, least_index = d->shown.record.local.stored_index;
    char path[OFFLINE_PATH_BYTES];
    struct snapshot_reader *reader;
    struct snapshot_state state;
    const int rc = offline_snapshot_open(o, id, &reader, &state, s->why);

    if (offline_is_damage(rc)) {
        offline_report(o, OFFLINE_PROBLEM, d, "%s", s->why->text);
        d->snapshot_is_lost = true;
        return 0;
    }
    if (rc)
        return rc;
    const struct snapshot_reader_facts *facts = snapshot_reader_facts(reader);
    d->shown.index = d->shown.snapshot_index = facts->metadata.index;
    d->shown.bytes = (uint64_t)facts->metadata.set[SNAPSHOT_MAIN].page_count * WIRE_PAGE_BYTES;
    (void)offline_path(o, id, offline_snapshot_name(o, id), path);
    if (facts->metadata.index < least_index) {
        offline_report(o, OFFLINE_PROBLEM, d, "%s: the snapshot of entry %" PRIu64 " is missing",
                       path, least_index);
        d->snapshot_is_lost = facts->metadata.index == 0;
    }
    if (facts->damage.text[0] != '\0')
        offline_report(o, OFFLINE_PROBLEM, d, "%s", facts->damage.text);
    if (facts->has_bad_record)
        offline_report(o, OFFLINE_NOTE, d, "%s: one of the two copies of the record is invalid",
                       path);
    snapshot_reader_close(reader);
    return 0;
}

static int id_compare(const void *a, const void *b)
{
    const struct found_database *x = a, *y = b;

    return (x->shown.record.id > y->shown.record.id) - (x->shown.record.id < y->shown.record.id);
}

/* A directory without a record is that of a dropped database, unless the entry that created it is
 * absent. */
static void unnamed_add(struct opening *s, uint64_t id)
{
    struct offline *o = s->offline;

    if (catalog_find_id(&s->catalog, id) || id <= s->stored_index ||
        offline_log_next_absent(o, id - 1) != id)
        return;
    struct found_database *d = &o->databases[o->node.database_count++];
    d->shown.record.id = id;
    (void)snprintf(d->shown.record.name, sizeof(d->shown.record.name), "id.%" PRIu64, id);
    offline_report(o, OFFLINE_PROBLEM, d, "its name and its limits are lost");
}

static int databases_list(struct opening *s)
{
    struct offline *o = s->offline;
    const struct slice ids = buf_slice(&s->ids);
    int rc = 0;

    o->databases = mem_zalloc(
        mem_array_bytes((s->catalog.count + ids.len / sizeof(uint64_t)), sizeof(*o->databases)));
    if (!o->databases)
        return ERR_NOMEM;
    for (uint32_t i = 0; i < s->catalog.count; i++)
        o->databases[o->node.database_count++].shown.record = s->catalog.by_id[i]->database;
    for (size_t at = 0; at < ids.len; at += sizeof(uint64_t)) {
        uint64_t id;
        memcpy(&id, ids.data + at, sizeof(id));
        unnamed_add(s, id);
    }
    qsort(o->databases, o->node.database_count, sizeof(*o->databases), id_compare);
    for (uint32_t i = 0; rc == 0 && i < o->node.database_count; i++) {
        rc = offline_progress(o, "reading the snapshots", i, o->node.database_count);
        rc = rc ? rc : database_describe(s, &o->databases[i]);
        o->databases[i].covered_index = covered_index_of(s, &o->databases[i]);
    }
    return rc;
}

/* ---- open and close -------------------------------------------------------------------------- */

int offline_open(const struct offline_config *config, struct offline **out, struct err_text *why)
{
    struct offline *o = mem_must_zalloc(sizeof(*o));
    struct err_text reason = {""}; /* it also gets damage that is no failure */
    struct opening s = {.offline = o, .why = &reason};

    o->config = *config;
    o->default_snapshot_name = old_directory_snapshot_name(config->env, config->dir);
    buf_init(&s.ids, CATALOG_BYTES_MAX);
    int rc = directory_check(o, &reason);
    rc = rc ? rc : offline_log_open(o, &reason);
    rc = rc ? rc : catalog_read(&s);
    rc = rc ? rc : snapshots_compare(&s);
    o->node.conf = s.saved.conf;
    rc = rc ? rc : offline_log_scan(o, max_u64(s.saved.index, s.saved.conf_index), &reason);
    if (rc == 0) {
        catalog_advance(&s);
        rc = databases_list(&s);
    }
    catalog_fini(&s.catalog);
    buf_fini(&s.ids);
    if (rc) {
        offline_close(o);
        return err_set(why, rc, "%s",
                       rc == ERR_CANCELED || rc == ERR_NOMEM ? err_text_of(rc) : reason.text);
    }
    offline_log_link(o);
    *out = o;
    return 0;
}

void offline_close(struct offline *o)
{
    if (!o)
        return;
    if (o->log)
        log_store_close(o->log);
    mem_free(o->links);
    mem_free(o->databases);
    mem_free(o);
}
