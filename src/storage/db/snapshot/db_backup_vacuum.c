/* db_backup_vacuum.c — creates a vacuumed copy for a backup with VACUUM INTO an env file, and
 * returns its bytes. Called by db_backup.c.
 *
 * For the VFS the copy is a separate database: a set of files whose main file is on disk, so that
 * SQLite writes to it what does not fit into its cache. Its name is known to the VFS only while the
 * statement runs (db_vfs_opening). The file is never synced. After a crash it is useless, and the
 * caller, which chose the path, removes it. */
#include "db_int.h"

#include <rq/env_room.h>

enum { CHUNK_BYTES = 64 * 1024, SLACK_BYTES = 1024 * 1024 };

struct db_vacuum {
    struct db *db;
    struct db_files files; /* of the copy */
    bool made;
    uint64_t given; /* bytes that were returned */
};

struct db_vacuum *db_backup_vacuum_new(struct db *d, const char *path)
{
    struct db_vacuum *v = mem_zalloc(sizeof(*v));

    if (!v)
        return NULL;
    int len = snprintf(v->files.path, sizeof(v->files.path), "%s", path);
    ASSERT(len > 0 && len < (int)sizeof(v->files.path));
    v->db = d;
    v->files.env = d->env;
    v->files.on_disk = true;
    v->files.dirty.all = true;
    v->files.mutex = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST);
    return v;
}

void db_backup_vacuum_free(struct db_vacuum *v)
{
    if (!v)
        return;
    bool there = v->files.stores[DB_SLOT_MAIN].exists;
    for (int i = 0; i < DB_SLOT_COUNT; i++)
        db_backing_drop(&v->files.stores[i]);
    db_shm_free(&v->files);
    mem_free(v->files.dirty.page);
    sqlite3_mutex_free(v->files.mutex);
    if (there && env_file_remove(v->files.env, v->files.path))
        env_warn(v->files.env, "store", "cannot remove %s", v->files.path);
    mem_free(v);
}

/* ---- creating the copy ----------------------------------------------------------------------- */

/* Refuses if the disk does not have enough free space for a copy of the size of the database. */
static int space_check(struct db_vacuum *v, sqlite3 *conn, struct err_text *why)
{
    sqlite3_stmt *s = NULL;
    uint64_t need = 0;
    char dir[DB_PATH_MAX];

    int rc = sqlite3_prepare_v2(
        conn, "SELECT page_count*page_size FROM pragma_page_count, pragma_page_size", -1, &s, NULL);
    if (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        need = (uint64_t)sqlite3_column_int64(s, 0);
    (void)sqlite3_finalize(s);
    (void)snprintf(dir, sizeof(dir), "%s", v->files.path);
    char *slash = strrchr(dir, '/');
    if (slash)
        *slash = '\0';
    const uint64_t left = disk_room_free_at(v->files.env, slash ? dir : ".");
    if (left / 10 * 9 < need)
        return err_set(why, ERR_NOSPC, "a vacuumed copy may need %llu bytes, %llu are free",
                       (unsigned long long)need, (unsigned long long)left);
    return 0;
}

static int vacuum_failed(const struct db_vacuum *v, sqlite3 *conn, int rc, struct err_text *why)
{
    if (db_exec_context()->machine_rc == ERR_TOO_BIG)
        return err_set(why, ERR_SQL,
                       "vacuum: the copy is more than twice as large as the database: run PRAGMA "
                       "integrity_check, or make a backup without vacuum");
    if ((rc & 0xFF) == SQLITE_FULL || db_exec_context()->machine_rc == ERR_NOSPC)
        return err_set(why, ERR_NOSPC, "no space for a vacuumed copy");
    if ((rc & 0xFF) == SQLITE_NOMEM)
        return err_set(why, ERR_NOMEM, "no memory for a vacuumed copy");
    if ((rc & 0xFF) == SQLITE_CANTOPEN && db_exec_context()->machine_rc)
        return err_set(why, ERR_SQL, "vacuum: %s cannot be created: %s", v->files.path,
                       err_text_of(db_exec_context()->machine_rc));
    /* The error may come from either of the two files. Damage of the database is detected
     * elsewhere. */
    return err_set(why, ERR_SQL, "vacuum: %s", sqlite3_errmsg(conn));
}

static int vacuum_make(struct db_vacuum *v, struct err_text *why)
{
    sqlite3 *conn = NULL;

    ASSERT(v->given == 0);
    int rc = db_conn_open(&v->db->files, &v->db->config, DB_CONN_READER, &conn, why);
    /* The connection must have opened the main file and its WAL before db_vfs_opening sets the
     * files of the copy. */
    if (rc == 0)
        rc = db_exec(conn, "PRAGMA query_only=OFF;SELECT 1 FROM sqlite_schema", why);
    if (rc == 0)
        rc = space_check(v, conn, why);
    if (rc == 0)
        rc = db_index_guard(conn, DB_INDEXES_COLLATED, NULL, "VACUUM", why);
    if (rc == 0) {
        v->files.bytes_max = 2 * db_files_bytes(&v->db->files) + SLACK_BYTES;
        char *sql = sqlite3_mprintf("VACUUM INTO %Q", v->files.path);
        db_vfs_opening(&v->files);
        int sqlite_rc = sql ? sqlite3_exec(conn, sql, NULL, NULL, NULL) : SQLITE_NOMEM;
        db_vfs_opening(NULL);
        sqlite3_free(sql);
        rc = sqlite_rc == SQLITE_OK ? 0 : vacuum_failed(v, conn, sqlite_rc, why);
    }
    db_conn_close(conn);
    v->made = rc == 0;
    return rc;
}

/* ---- returning the copy ---------------------------------------------------------------------- */

int db_backup_vacuum_step(struct db_vacuum *v, struct buf *out, size_t bytes, struct err_text *why)
{
    struct db_backing *copy = &v->files.stores[DB_SLOT_MAIN];
    int rc = v->made ? 0 : vacuum_make(v, why);

    while (rc == 0 && v->given < copy->size && buf_len(out) < bytes) {
        size_t got = 0;
        uint8_t *dst = buf_reserve(out, CHUNK_BYTES);
        if (!dst)
            return out->failed;
        if (db_backing_read(copy, dst, CHUNK_BYTES, v->given, &got) || got == 0)
            return err_set(why, ERR_SQL, "the vacuumed copy cannot be read");
        buf_commit(out, got);
        v->given += got;
    }
    return rc || v->given >= copy->size ? rc : DB_MORE;
}
