/* node_vfs_source.c — supplies the pages of a database from a node of this process (struct
 * vfs_source). In a callback a connection can only be rolled back and closed. The same holds in the
 * child of fork(), where it never uses the node: its threads are missing there, and may have
 * held its mutex. */
#include "node_vfs_int.h"

#include <rq/embed.h>

struct source {
    struct vfs_database database;
    struct node_vfs_uri uri;
    struct local_conn *conn;
    struct vfs_temp changed;
    unsigned forks; /* embed_forks when it was opened */
};

static thread_local struct local_conn *waiting; /* its busy handler is running */

static struct local_conn *conn_of(const struct vfs_database *d)
{
    return ((const struct source *)d)->conn;
}

static bool is_inherited(const struct vfs_database *d)
{
    return ((const struct source *)d)->forks != embed_forks();
}

static bool is_usable(const struct vfs_database *d)
{
    return !is_inherited(d) && !embed_in_callback();
}

int node_vfs_report(uint64_t handle, int code, const char *database, const char *text)
{
    struct err_text line;

    (void)err_set(&line, ERR_IO, "connection to database %.80s: %s", database, text);
    sqlite3_log(code, "rqlite-node: %s", line.text);
    embed_error_set(line.text);
    if ((code & 0xFF) != SQLITE_BUSY)
        embed_log(handle, line.text);
    return code;
}

static void source_report(struct vfs_database *d, int code, const char *text)
{
    const struct source *s = (struct source *)d;

    (void)node_vfs_report(s->uri.handle, code, s->uri.database, text);
}

static const char *source_error(struct vfs_database *d)
{
    if (is_inherited(d))
        return "the child of fork() cannot use a connection of its parent";
    if (embed_in_callback())
        return "a callback cannot use a connection: pass the work to another thread";
    return local_error(conn_of(d));
}

static bool busy(void *ctx)
{
    const struct vfs_database *d = ctx;
    struct local_conn *outer = waiting; /* a handler may use another connection */

    waiting = conn_of(d);
    const bool continues = d->busy.wait && d->busy.wait(d->busy.ctx);
    waiting = outer;
    return continues;
}

bool node_vfs_source_sleep(uint64_t ns)
{
    if (waiting)
        local_sleep(waiting, ns);
    return waiting != NULL;
}

static int source_begin(struct vfs_database *d, bool for_writing)
{
    return is_usable(d) ? local_begin(conn_of(d), for_writing) : ERR_UNREACHABLE;
}

static struct vfs_snapshot source_snapshot(struct vfs_database *d)
{
    const struct local_conn *c = conn_of(d);

    return (struct vfs_snapshot){local_page_count(c), local_generation(c), local_replacements(c),
                                 local_short_digits(c)};
}

static int source_page(struct vfs_database *d, uint32_t number, const uint8_t **page)
{
    return is_usable(d) ? local_page(conn_of(d), number, page) : ERR_UNREACHABLE;
}

static int source_lock(struct vfs_database *d)
{
    return is_usable(d) ? local_lock(conn_of(d)) : ERR_UNREACHABLE;
}

static int source_confirm(struct vfs_database *d)
{
    return is_usable(d) ? local_confirm(conn_of(d)) : ERR_UNREACHABLE;
}

static int source_page_write(struct vfs_database *d, uint32_t number, const uint8_t *bytes)
{
    return is_usable(d) ? local_page_write(conn_of(d), number, bytes) : ERR_UNREACHABLE;
}

static int source_commit(struct vfs_database *d, uint32_t page_count)
{
    return is_usable(d) ? local_commit(conn_of(d), page_count) : ERR_UNREACHABLE;
}

static int source_unlock(struct vfs_database *d, bool confirms)
{
    const uint8_t *first;

    if (is_inherited(d))
        return ERR_UNREACHABLE;
    if (confirms)
        return local_unlock(conn_of(d));
    local_rollback(conn_of(d));
    /* This read fails if pending commits in the snapshot have failed. */
    return local_page(conn_of(d), 1, &first);
}

static void source_end(struct vfs_database *d)
{
    struct source *s = (struct source *)d;

    if (!is_inherited(d))
        local_end(s->conn);
    vfs_temp_close(&s->changed);
}

static void source_close(struct vfs_database *d)
{
    struct source *s = (struct source *)d;

    if (!is_inherited(d)) {
        local_close(s->conn);
        embed_connection_end(s->uri.handle);
    }
    sqlite3_free(s);
}

static int source_connect(struct source *s, bool creates)
{
    const struct local_options options = {.database = s->uri.database,
                                          .creates = creates,
                                          .level = s->uri.level,
                                          .timeout_ns = s->uri.timeout_ns,
                                          .spill = vfs_temp_spill(&s->changed),
                                          .busy = busy,
                                          .busy_ctx = s};
    struct local *local;
    struct err_text why;
    int rc = embed_connection_begin(&s->uri.handle, &local, &why);

    if (rc == 0) {
        rc = local_open(local, &options, &s->conn, &why);
        if (rc == 0)
            return SQLITE_OK;
        embed_connection_end(s->uri.handle);
    }
    return node_vfs_report(s->uri.handle, rc == ERR_DENIED ? SQLITE_AUTH : SQLITE_CANTOPEN,
                           s->uri.database, why.text);
}

int node_vfs_source_open(sqlite3_vfs *base, sqlite3_file *file, const struct node_vfs_uri *uri,
                         int flags)
{
    static const struct vfs_source source = {.begin = source_begin,
                                             .snapshot = source_snapshot,
                                             .page = source_page,
                                             .lock = source_lock,
                                             .confirm = source_confirm,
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
    *s = (struct source){.uri = *uri, .changed.vfs = base, .forks = embed_forks()};
    const int rc = source_connect(s, flags & SQLITE_OPEN_CREATE);
    if (rc)
        sqlite3_free(s);
    else
        vfs_database_open(file, &s->database, &source, uri->name, flags);
    return rc;
}
