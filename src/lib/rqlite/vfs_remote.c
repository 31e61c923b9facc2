/* vfs_remote.c — supplies the pages of a database over HTTP (struct vfs_source). */
#include "vfs_int.h"

#include <stdio.h>

enum { BEGIN_ATTEMPTS = 3 };

struct source {
    struct vfs_database database;
    struct vfs_link link;
    struct client_pages *remote;
    struct vfs_temp changed;
    bool creates; /* a missing database is created; only until the first snapshot */
};

/* At its first use after fork(), the child also leaves connection and transaction to the parent. */
static struct source *source_of(struct vfs_database *d)
{
    struct source *s = (struct source *)d;

    if (s->link.forked)
        client_http_forked(s->link.link);
    s->link.forked = false;
    return s;
}

int vfs_report(int code, const char *name, const char *url, const char *text)
{
    sqlite3_log(code, "librqlite: %s: %s", name, text);
    if ((code & 0xFF) != SQLITE_BUSY)
        (void)fprintf(stderr, "librqlite: %s%s%s: %s\n", name, url ? " at " : "", url ? url : "",
                      text);
    return code;
}

static void source_report(struct vfs_database *d, int code, const char *text)
{
    const struct source *s = source_of(d);

    (void)vfs_report(code, s->link.name, client_http_url(s->link.link), text);
}

static const char *source_error(struct vfs_database *d)
{
    return client_pages_error(source_of(d)->remote);
}

/* Returns the time for the next operation, which must not begin during a read-ahead. */
static uint64_t settled_now(struct source *s)
{
    client_http_settle(s->link.link);
    return client_http_now_ns();
}

static int run(struct source *s, int rc)
{
    const struct client_http_busy_handler busy = {s->database.busy.wait, s->database.busy.ctx};

    return client_http_run(s->link.link, rc, busy.wait ? &busy : NULL);
}

static struct vfs_snapshot source_snapshot(struct vfs_database *d)
{
    const struct client_pages *r = source_of(d)->remote;

    return (struct vfs_snapshot){client_pages_count(r), client_pages_generation(r),
                                 client_pages_replacements(r), client_pages_short_digits(r)};
}

static int source_page(struct vfs_database *d, uint32_t number, const uint8_t **page)
{
    struct source *s = source_of(d);

    *page = client_pages_read(s->remote, number);
    if (!*page && client_http_is_ahead(s->link.link)) {
        client_http_settle(s->link.link);
        *page = client_pages_read(s->remote, number);
    }
    if (*page)
        return 0;
    const int rc = run(s, client_pages_fetch(s->remote, settled_now(s), number));
    if (rc == 0)
        *page = client_pages_read(s->remote, number);
    return rc;
}

static void source_page_used(struct vfs_database *d, uint32_t number)
{
    struct source *s = source_of(d);

    if (!client_http_is_ahead(s->link.link))
        client_http_send_ahead(s->link.link,
                               client_pages_fetch_ahead(s->remote, client_http_now_ns(), number));
}

static void source_end(struct vfs_database *d)
{
    struct source *s = source_of(d);

    (void)!run(s, client_pages_end(s->remote, settled_now(s)));
    vfs_temp_close(&s->changed);
}

static int source_unlock(struct vfs_database *d, bool confirms)
{
    (void)confirms;
    source_end(d); /* the snapshot stays */
    return 0;
}

/* Takes a snapshot and reads its first page. If that is already too old, it takes another snapshot. */
static int source_begin(struct vfs_database *d, bool for_writing)
{
    struct source *s = source_of(d);
    const uint8_t *first;
    int rc = ERR_STALE;

    for (int i = 0; rc == ERR_STALE && i < BEGIN_ATTEMPTS; i++) {
        rc = run(s, client_pages_begin(s->remote, settled_now(s), for_writing));
        rc = rc ? rc : source_page(d, 1, &first);
        if (rc)
            source_end(d);
        if (rc == ERR_NO_DATABASE && s->creates) {
            rc = run(s, client_pages_database_create(s->remote, settled_now(s)));
            if (rc)
                return rc;
            s->creates = false;
            rc = ERR_STALE; /* the next attempt takes a snapshot of the new database */
        }
    }
    if (rc == 0)
        s->creates = false;
    return rc;
}

static int source_lock(struct vfs_database *d)
{
    struct source *s = source_of(d);

    return run(s, client_pages_lock(s->remote, settled_now(s)));
}

static int source_page_write(struct vfs_database *d, uint32_t number, const uint8_t *bytes)
{
    return client_pages_write(source_of(d)->remote, number, bytes);
}

static int source_commit(struct vfs_database *d, uint32_t page_count)
{
    struct source *s = source_of(d);

    return run(s, client_pages_commit(s->remote, settled_now(s), page_count));
}

static void source_close(struct vfs_database *d)
{
    struct source *s = source_of(d);

    client_pages_spill_set(s->remote, NULL);
    vfs_link_give(&s->link, true);
    sqlite3_free(s);
}

static int source_connect(struct source *s, const char *name, const struct client_http_options *o)
{
    const struct client_pages_spill spill = vfs_temp_spill(&s->changed);
    struct err_text why;

    if (sqlite3_uri_boolean(name, "nolock", false))
        return vfs_report(SQLITE_CANTOPEN, name, NULL, "nolock is not supported");
    if (vfs_link_take(&s->link, name, o, &why))
        return vfs_report(SQLITE_CANTOPEN, name, NULL, why.text);
    s->remote = client_http_pages(s->link.link);
    client_pages_spill_set(s->remote, &spill);
    int rc = client_pages_count(s->remote) == 0 ? source_begin(&s->database, false) : 0;
    if (rc) {
        rc = rc == ERR_DENIED ? SQLITE_AUTH : SQLITE_CANTOPEN;
        source_report(&s->database, rc, client_pages_error(s->remote));
        vfs_link_give(&s->link, false);
    }
    return rc;
}

int vfs_remote_open(sqlite3_vfs *base, sqlite3_file *file, const char *name,
                    const struct client_http_options *o, int flags)
{
    static const struct vfs_source source = {.begin = source_begin,
                                             .snapshot = source_snapshot,
                                             .page = source_page,
                                             .page_used = source_page_used,
                                             .lock = source_lock,
                                             .page_write = source_page_write,
                                             .commit = source_commit,
                                             .unlock = source_unlock,
                                             .end = source_end,
                                             .close = source_close,
                                             .error = source_error,
                                             .report = source_report};
    struct source *s = sqlite3_malloc(sizeof(*s));

    if (!s)
        return SQLITE_NOMEM;
    *s = (struct source){.changed.vfs = base, .creates = flags & SQLITE_OPEN_CREATE};
    int rc = source_connect(s, name, o);
    if (rc)
        sqlite3_free(s);
    else
        vfs_database_open(file, &s->database, &source, name, flags);
    return rc;
}
