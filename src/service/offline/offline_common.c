/* offline_common.c — findings, progress, and access to the databases of an open directory. */
#include "offline_int.h"

#include <rq/util/newer.h>
#include <rq/util/search.h>
#include <rq/wire/delta.h>

void offline_report(const struct offline *o, enum offline_finding kind,
                    const struct found_database *d, const char *fmt, ...)
{
    char text[2 * ERR_TEXT_MAX];
    const int at = d ? snprintf(text, sizeof(text), "database %s: ", d->shown.record.name) : 0;
    va_list args;

    va_start(args, fmt);
    (void)vsnprintf(text + at, sizeof(text) - (size_t)at, fmt, args);
    va_end(args);
    o->config.found(o->config.ctx, kind, text);
}

int offline_progress(const struct offline *o, const char *step, uint64_t done, uint64_t total)
{
    o->config.progress(o->config.ctx, step, done, total);
    return atomic_load(o->config.cancel) ? ERR_CANCELED : 0;
}

const struct offline_node *offline_node(const struct offline *o)
{
    return &o->node;
}

const struct offline_database *offline_database(const struct offline *o, uint32_t at)
{
    ASSERT(at < o->node.database_count);
    return &o->databases[at].shown;
}

static bool id_is_below(const void *databases, size_t at, const void *id)
{
    return ((const struct found_database *)databases)[at].shown.record.id < *(const uint64_t *)id;
}

struct found_database *offline_find(const struct offline *o, uint64_t id)
{
    const size_t count = o->node.database_count;
    const size_t at = search_lower_bound(o->databases, count, &id, id_is_below);

    return at < count && o->databases[at].shown.record.id == id ? &o->databases[at] : NULL;
}

const struct offline_database *offline_database_of_id(const struct offline *o, uint64_t id)
{
    const struct found_database *d = offline_find(o, id);

    return d ? &d->shown : NULL;
}

const char *offline_path(const struct offline *o, uint64_t id, const char *name,
                         char out[OFFLINE_PATH_BYTES])
{
    char dir[DB_PATH_MAX];

    catalog_database_dir(o->config.dir, id, dir, sizeof(dir));
    (void)snprintf(out, OFFLINE_PATH_BYTES, "%s/%.60s", dir, name);
    return out;
}

const char *offline_snapshot_name(const struct offline *o, uint64_t id)
{
    return id == WIRE_DEFAULT_ID ? o->default_snapshot_name : "snapshot";
}

static int state_decode(const struct snapshot_metadata *m, uint64_t id, const char *dir,
                        struct snapshot_state *state, struct err_text *why)
{
    int rc = snapshot_state_decode(m->state, state);

    if (rc == ERR_VERSION)
        return err_set(why, rc, "%s " NEWER_TEXT, dir);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        if (m->set[i].page_count > 0 && m->set[i].page_bytes != WIRE_PAGE_BYTES)
            rc = ERR_CORRUPT;
    if (rc)
        return err_set(why, rc, "%s: the state beside the pages is malformed", dir);
    if (state->database_id != id)
        return err_set(why, ERR_CORRUPT, "%s has the files of another database", dir);
    return 0;
}

int offline_snapshot_open(const struct offline *o, uint64_t id, struct snapshot_reader **out,
                          struct snapshot_state *state, struct err_text *why)
{
    char dir[OFFLINE_PATH_BYTES], main_path[OFFLINE_PATH_BYTES];

    *out = NULL;
    *state = (struct snapshot_state){0};
    int rc =
        snapshot_reader_open(o->config.env, offline_path(o, id, offline_snapshot_name(o, id), dir),
                             offline_path(o, id, "db.sqlite", main_path), out, why);
    if (rc == 0 && snapshot_reader_facts(*out)->metadata.index > 0)
        rc = state_decode(&snapshot_reader_facts(*out)->metadata, id, dir, state, why);
    if (rc) {
        snapshot_reader_close(*out);
        *out = NULL;
    }
    return rc;
}
