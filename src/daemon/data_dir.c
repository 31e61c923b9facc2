/* data_dir.c — decides if the node may use its data directory.
 *
 * A directory is the node's own if raft/ has one of its files. In any other directory, names that
 * the node would overwrite or that belong to a similar program are refused; all other files are
 * ignored.
 *
 * The node replaces its database file and the content of two folders. It does
 * so only if they were missing or empty when it first used them. The file `owned` lists them, one
 * per line. It is written before them, so a crash never makes the node refuse its own files. One
 * more line lets a single node repeat the creation of its cluster after a crash.
 *
 * A user may replace a database file later. The stored snapshot verifies db.sqlite by its
 * checksums. The file of -on-disk-path has none, so each start gives it a new random tag, which
 * precedes the path in `owned`. */
#include "data_dir.h"

#include <rq/db.h>
#include <rq/env_replace.h>
#include <rq/format_marker.h>
#include <rq/node/old_directory.h>
#include <rq/snapshot_store.h>
#include <rq/util/text.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PATH_BYTES = 8192, OWNED_BYTES_MAX = 1024 * 1024, TAG_DIGITS = 16 };

static const char creator_line[] = "(first node)";

struct claim {
    struct env *env;
    const char *dir;
    struct err_text *why;
    bool has_state, has_peers, has_other; /* files in raft/: of the node, peers.json, any other */
    struct buf owned;                     /* content of the file `owned` */
    const char *database;                 /* path of the database file; NULL: in memory */
    /* What database_clear does with the file at that path. */
    enum {
        FILE_STAYS,        /* it is missing or empty, or the stored snapshot will verify it */
        FILE_IS_REMOVED,   /* its tag shows that the last start has created it */
        FILE_IS_SET_ASIDE, /* it may be a user's, so it is kept under another name */
    } fate;
    uint64_t old_tag, tag; /* of the last start with that path, and of this one; 0: none */
};

static const char *path_of(const struct claim *c, const char *name, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/%s", c->dir, name);
    return out;
}

static bool exists(const struct claim *c, const char *name)
{
    char path[PATH_BYTES];
    struct env_file_facts facts;
    return env_file_stat(c->env, path_of(c, name, path), &facts) == 0;
}

static bool has_content(const struct claim *c, const char *path)
{
    struct env_file_facts facts;
    return env_file_stat(c->env, path, &facts) == 0 && facts.size > 0;
}

static void raft_visit(void *ctx, const char *name)
{
    struct claim *c = ctx;
    const char *dot = strrchr(name, '.');
    if (strncmp(name, "hard.", 5) == 0 || strncmp(name, "spare.", 6) == 0 ||
        (dot && strcmp(dot, ".seg") == 0))
        c->has_state = true;
    else if (strcmp(name, "peers.json") == 0)
        c->has_peers = true;
    else
        c->has_other = true;
}

/* ---- other programs -------------------------------------------------------------------------- */

static int refuse_rqlite(const struct claim *c, const char *name)
{
    return err_set(c->why, ERR_EXISTS,
                   "failed to open store: %.150s is a data directory of rqlite (it contains %s), "
                   "which this program cannot read; nothing was changed. "
                   "To migrate, start this program with an empty directory, and give rqlite's "
                   "directory or URL to the command .migrate of the shell%s",
                   c->dir, name,
                   c->has_state ? ". If you have migrated, move rqlite's files away" : "");
}

static int refuse_database(const struct claim *c, const char *path)
{
    return err_set(
        c->why, ERR_EXISTS,
        "failed to open store: %.200s is not the database of this node; nothing was changed. "
        "Move it away or use another path. To serve its data, load it with POST /boot or POST "
        "/db/load",
        path);
}

/* Refuses a directory with files of another program, or of a node whose log is missing. */
static int others_check(const struct claim *c)
{
    static const char *const of_rqlite[] = {"raft.db", "wsnapshots", "rsnapshots",
                                            "clean_snapshot"};
    /* Old rqlite; dqlite; LiteFS and sqld. */
    static const char *const of_others[] = {"snapshots", "metadata1", "dbs", "clusterid",
                                            "metastore"};
    char path[PATH_BYTES];
    const char *found = c->has_other ? "raft" : NULL;

    for (size_t i = 0; i < sizeof(of_rqlite) / sizeof(of_rqlite[0]); i++)
        if (exists(c, of_rqlite[i]))
            return refuse_rqlite(c, of_rqlite[i]);
    if (c->has_state)
        return 0;
    for (size_t i = 0; i < sizeof(of_others) / sizeof(of_others[0]); i++)
        if (exists(c, of_others[i]))
            found = of_others[i];
    if (found)
        return err_set(c->why, ERR_EXISTS,
                       "failed to open store: %.200s seems to be the data directory of another "
                       "program (it contains %s); nothing was changed. Use an empty directory",
                       c->dir, found);
    if (exists(c, "databases/catalog.a") || exists(c, "databases/catalog.b"))
        return err_set(c->why, ERR_EXISTS,
                       "failed to open store: %.200s/databases belongs to a log that is missing; "
                       "nothing was changed. Put raft/ back, or use an empty directory. `rqlited "
                       "data export` saves what is left",
                       c->dir);
    if (c->has_peers)
        return err_set(
            c->why, ERR_EXISTS,
            "failed to open store: failed to recover node: there is no state to recover in %s/raft",
            c->dir);
    if (has_content(c, path_of(c, "db.sqlite", path)) ||
        has_content(c, path_of(c, "db.sqlite-wal", path)))
        return refuse_database(c, path);
    return 0;
}

/* ---- the file `owned` ------------------------------------------------------------------------ */

static bool is_owned(const struct claim *c, const char *name)
{
    for (struct slice rest = buf_slice(&c->owned); rest.len > 0;)
        if (slice_equal_str(text_cut(&rest, '\n'), name))
            return true;
    return false;
}

static void file_visit(void *ctx, const char *name)
{
    (void)name;
    *(bool *)ctx = true;
}

/* Adds a folder to c->owned, unless the folder has files that the node did not create. */
static int folder_claim(struct claim *c, const char *name)
{
    char path[PATH_BYTES];
    bool has_files = false;

    if (is_owned(c, name))
        return 0;
    (void)!env_dir_list(c->env, path_of(c, name, path), file_visit,
                        &has_files); /* may be missing */
    if (has_files)
        return err_set(
            c->why, ERR_EXISTS,
            "failed to open store: %.200s has files that this node did not create; nothing was "
            "changed. The node needs this folder for itself: keep them in another directory",
            path);
    return buf_printf(&c->owned, "%s\n", name);
}

/* Removes the line with the tag of the database from the list, and returns the tag; 0: none. */
static uint64_t tag_take(struct claim *c)
{
    size_t len = TAG_DIGITS + 1 + strlen(c->database) + 1; /* of "TAG PATH\n" */
    char *line = (char *)buf_slice(&c->owned).data;

    for (size_t left = buf_len(&c->owned); left >= len;) {
        char *newline = memchr(line, '\n', left);
        if (!newline)
            break;
        char *next = newline + 1;
        const size_t line_len = (size_t)(next - line);
        left -= line_len;
        if (line_len == len && line[TAG_DIGITS] == ' ' &&
            memcmp(line + TAG_DIGITS + 1, c->database, strlen(c->database)) == 0) {
            uint64_t tag = strtoull(line, NULL, 16);
            memmove(line, next, left);
            buf_truncate(&c->owned, buf_len(&c->owned) - len);
            return tag;
        }
        line = next;
    }
    return 0;
}

/* Decides c->fate, and adds the database file to c->owned; or refuses a file of the user. Changes
 * nothing on disk. live: the stored snapshot keeps its pages in the file. */
static int database_claim(struct claim *c, bool live)
{
    char other[PATH_BYTES];
    bool of_snapshot =
        is_owned(c, "db.sqlite") && strcmp(c->database, path_of(c, "db.sqlite", other)) == 0;
    bool has_data = has_content(c, c->database);

    c->old_tag = tag_take(c);
    enum db_file_origin origin =
        has_data ? db_file_origin(c->env, c->database, c->old_tag) : DB_FILE_FOREIGN;
    if (origin == DB_FILE_TAGGED)
        c->fate = FILE_IS_REMOVED;
    else if (!of_snapshot && origin == DB_FILE_UNCLEAR)
        c->fate = FILE_IS_SET_ASIDE;
    (void)snprintf(other, sizeof(other), "%s-wal", c->database);
    if (!of_snapshot && c->fate == FILE_STAYS &&
        (has_data || (c->old_tag == 0 && has_content(c, other))))
        return refuse_database(c, c->database);
    if (live)
        return of_snapshot ? 0 : buf_printf(&c->owned, "db.sqlite\n");
    c->tag = env_random_u64(c->env) | 1;
    return buf_printf(&c->owned, "%016llx %s\n", (unsigned long long)c->tag, c->database);
}

static int database_clear(const struct claim *c)
{
    char wal[PATH_BYTES];

    if (c->fate == FILE_STAYS)
        return 0;
    int rc = c->fate == FILE_IS_SET_ASIDE ? snapshot_file_keep(c->env, c->database, c->why) : 0;
    if (rc != 0)
        return rc;
    (void)snprintf(wal, sizeof(wal), "%s-wal", c->database);
    (void)!env_file_remove(c->env, wal); /* it may be missing */
    rc = env_file_remove(c->env, c->database);
    if (rc && rc != ERR_NOT_FOUND)
        return err_set(c->why, rc, "failed to open store: cannot remove %.200s: %s", c->database,
                       err_text_of(rc));
    return 0;
}

/* A copy of a data directory has the same tag, so only the lock that a running node holds
 * (snapshot_tasks.c) shows that the file is in use. The node reports other errors of that lock. */
static int database_clear_unless_used(const struct claim *c)
{
    char path[PATH_BYTES];
    struct env_lock *lock = NULL;

    (void)snprintf(path, sizeof(path), "%s-lock", text_or(c->database, ""));
    if (c->tag && c->fate != FILE_STAYS && env_lock_take(c->env, path, &lock) == ERR_BUSY)
        return err_set(c->why, ERR_BUSY,
                       "failed to open store: %.200s is in use by another node: give each node "
                       "its own -on-disk-path",
                       c->database);
    const int rc = database_clear(c);
    env_lock_release(lock);
    return rc;
}

/* Clears the database file and writes `owned`, both under the lock of the directory. changed: the
 * list differs in more than the tag. The lock shows that no node is running in the directory, whose
 * temporary files the caller would remove. The node reports other errors of the directory and of
 * the lock when it opens them. */
static int claim_store(struct claim *c, bool changed)
{
    char path[PATH_BYTES];
    struct env_lock *lock = NULL;

    int rc = env_dir_create(c->env, c->dir);
    if (rc == 0)
        rc = env_lock_take(c->env, path_of(c, "lock", path), &lock);
    if (rc == ERR_BUSY)
        return err_set(c->why, rc, "failed to open store: %s is in use by another process", c->dir);
    if (rc != 0)
        return 0;
    rc = database_clear_unless_used(c);
    int write_rc = 0;
    if (rc == 0 && (changed || c->tag))
        write_rc = env_file_replace(c->env, path_of(c, "owned", path), buf_slice(&c->owned), NULL);
    (void)!env_file_remove(c->env, path_of(c, "owned.new", path)); /* of a failed attempt */
    env_lock_release(lock);
    if (write_rc == ERR_NOSPC && !changed) /* a full disk must not prevent the start */
        c->tag = c->old_tag;
    else if (write_rc != 0)
        rc = err_set(c->why, write_rc, "failed to open store: %s/owned: %s", c->dir,
                     err_text_of(write_rc));
    return rc;
}

int data_dir_claim(struct env *e, const char *dir, const struct flags *f, uint32_t version_max,
                   struct data_dir *out, struct err_text *why)
{
    struct claim c = {.env = e, .dir = dir, .why = why};
    struct err_text reason, ignored;
    char path[PATH_BYTES];

    int rc = format_marker_check(e, dir, version_max, &reason);
    rc = rc ? rc : old_directory_check_start(e, dir, &reason);
    if (rc)
        return err_set(why, rc, "failed to open store: %s", reason.text);
    rc = env_dir_list(e, path_of(&c, "raft", path), raft_visit, &c);
    if (rc == ERR_PERMISSION || rc == ERR_IO) /* it may be missing, but must not look empty */
        return err_set(why, rc, "failed to open store: %s: %s", path, err_text_of(rc));
    buf_init(&c.owned, OWNED_BYTES_MAX);
    rc = env_file_load(e, path_of(&c, "owned", path), &c.owned, &ignored);
    if (rc ==
        ERR_PERMISSION) { /* without the list, its own files would look like those of others */
        buf_fini(&c.owned);
        return err_set(why, rc,
                       "failed to open store: %.200s: %s. Start the node as the user that owns its "
                       "directory",
                       path, err_text_of(rc));
    }
    const bool listed = rc == 0;
    size_t listed_bytes = buf_len(&c.owned);
    rc = others_check(&c);
    bool live = f->on_disk_path[0] == '\0';
    if (rc == 0 && f->on_disk) {
        c.database = live ? path_of(&c, "db.sqlite", path) : f->on_disk_path;
        rc = database_claim(&c, live);
    }
    if (rc == 0 && f->extensions_path[0] != '\0')
        rc = folder_claim(&c, "extensions");
    if (rc == 0 && f->cdc_config[0] != '\0')
        rc = folder_claim(&c, "cdc");
    bool alone = f->join_count == 0 && f->disco_mode[0] == '\0' && !f->raft_non_voter;
    if (rc == 0 && alone && !c.has_state && !is_owned(&c, creator_line))
        rc = buf_printf(&c.owned, "%s\n", creator_line);
    if (rc == 0)
        rc = claim_store(&c, !listed || buf_len(&c.owned) != listed_bytes);
    if (c.owned.failed)
        rc = err_set(why, c.owned.failed, "failed to open store: %s/owned: %s", dir,
                     err_text_of(c.owned.failed));
    *out = (struct data_dir){.has_state = c.has_state,
                             .has_peers = c.has_peers,
                             .tag = c.tag,
                             .creates_cluster = alone && is_owned(&c, creator_line),
                             .owns_extensions = is_owned(&c, "extensions")};
    buf_fini(&c.owned);
    return rc;
}
