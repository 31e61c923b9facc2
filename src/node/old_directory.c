/* old_directory.c — recognizes and converts old data directories (rq/node/old_directory.h).
 *
 *   before 1.0  The log has SQL text, whose result depends on the program that executes it.
 *   1.0         The snapshot is in image/, and its journal is image/cut.
 *   1.0, 1.1    Raft's term and members are in the snapshot of `default`. There is no catalog, or one
 *               without a position.
 *
 * A conversion renames those files, and then stores a catalog with a position (node_open.c). Each step
 * is atomic. Snapshots and log entries stay as they are, so an old snapshot means nothing once the
 * catalog has a position. */
#include <rq/node/old_directory.h>

#include <rq/catalog/read_only.h>
#include <rq/node/snapshot_state.h>
#include <rq/snapshot_store/read_only.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/endian.h>
#include <stdio.h>

enum { PATH_BYTES = 8192 };

/* ---- files ----------------------------------------------------------------------------------- */

static const char *path_of(const char *dir, const char *name, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/%s", dir, name);
    return out;
}

static bool exists(struct env *e, const char *dir, const char *name)
{
    char path[PATH_BYTES];
    struct env_file_facts facts;

    return env_file_stat(e, path_of(dir, name, path), &facts) == 0;
}

/* Reads the first len bytes of a file. Returns false if that fails. */
static bool head_read(struct env *e, const char *dir, const char *name, uint8_t *out, size_t len)
{
    char path[PATH_BYTES];
    struct env_file *file = NULL;
    size_t got = 0;

    int rc = env_file_open(e, path_of(dir, name, path), ENV_FILE_READONLY | ENV_FILE_SHARED, &file);
    rc = rc ? rc : env_file_read(file, out, len, 0, &got);
    env_file_close(file);
    return rc == 0 && got == len;
}

/* ---- the snapshot of `default` --------------------------------------------------------------- */

const char *old_directory_snapshot_name(struct env *e, const char *dir)
{
    return exists(e, dir, "image/record.a") && !exists(e, dir, "snapshot") ? "image" : "snapshot";
}

struct old_snapshot {
    uint64_t index, term; /* zeros: release 1.0 or 1.1 has stored none */
    struct snapshot_state_raft raft;
};

/* A damaged snapshot counts as missing. It is reported when it is opened. */
static int old_snapshot_read(struct env *e, const char *dir, struct old_snapshot *out)
{
    char path[PATH_BYTES];
    struct buf state;

    buf_init(&state, SNAPSHOT_STATE_MAX);
    int rc = snapshot_version_1_read(e, path_of(dir, old_directory_snapshot_name(e, dir), path),
                                     &out->index, &out->term, &state);
    rc = rc ? rc : snapshot_state_decode_raft(buf_slice(&state), &out->raft);
    buf_fini(&state);
    if (rc)
        *out = (struct old_snapshot){0};
    return rc == ERR_NOT_FOUND || rc == ERR_CORRUPT || rc == ERR_VERSION ? 0 : rc;
}

/* ---- refusals -------------------------------------------------------------------------------- */

static bool has_log_of_sql(struct env *e, const char *dir)
{
    static const char *const copies[] = {"raft/hard.a", "raft/hard.b"};
    static const uint8_t version_1[12] = {'r', 'q', 'l', 'o', 'g', 'h', 'r', 'd', 1};
    uint8_t head[sizeof(version_1)];

    for (size_t i = 0; i < sizeof(copies) / sizeof(copies[0]); i++)
        if (head_read(e, dir, copies[i], head, sizeof(head)) &&
            memcmp(head, version_1, sizeof(head)) == 0)
            return true;
    return false;
}

/* If release 1.0 is started after a conversion, it creates image/ again, but stores nothing in it. */
static bool has_two_snapshots(struct env *e, const char *dir)
{
    char path[PATH_BYTES];
    uint64_t index, term;

    if (!exists(e, dir, "image/record.a") || !exists(e, dir, "snapshot"))
        return false;
    return snapshot_position_read(e, path_of(dir, "image", path), &index, &term) != 0 || index > 0;
}

/* Until a snapshot has the members that a recovery has chosen, they are only in raft/forced. */
static bool recovery_is_unfinished(struct env *e, const char *dir, const struct old_snapshot *s)
{
    enum { AT_CLUSTER = 16 };
    uint8_t head[AT_CLUSTER + sizeof(uint64_t)];

    return head_read(e, dir, "raft/forced", head, sizeof(head)) &&
           get_u64(head + AT_CLUSTER) != s->raft.conf.cluster_id;
}

/* *lacks_position: the directory has no catalog, or one of release 1.1. */
static int format_check(struct env *e, const char *dir, bool *lacks_position, struct err_text *why)
{
    struct catalog_files files = {.env = e, .data_dir = dir};
    struct catalog catalog = {0};
    struct catalog_position saved;
    struct err_text reason;
    bool has_bad_copy;

    const int rc = catalog_files_read(&files, &catalog, &saved, &has_bad_copy, &reason);
    catalog_fini(&catalog);
    *lacks_position = rc == 0 && saved.term == 0;
    if (rc == ERR_VERSION)
        return err_set(why, rc, "%s", reason.text);
    if (*lacks_position && has_log_of_sql(e, dir))
        return err_set(why, ERR_VERSION,
                       "%.200s/raft was written by a version of rqlited before 1.0; nothing was "
                       "changed. Save its data with tools/convert-old-data from the source tree, "
                       "and load the result into a new cluster",
                       dir);
    if (has_two_snapshots(e, dir))
        return err_set(why, ERR_EXISTS,
                       "%.200s has two snapshots: in image/ from release 1.0, and in snapshot/ "
                       "from a later one; nothing was changed. Keep only that of the release which "
                       "has run last",
                       dir);
    return 0;
}

int old_directory_check(struct env *e, const char *dir, struct err_text *why)
{
    bool lacks_position;

    return format_check(e, dir, &lacks_position, why);
}

int old_directory_check_start(struct env *e, const char *dir, struct err_text *why)
{
    struct old_snapshot snapshot;
    bool lacks_position;

    const int rc = format_check(e, dir, &lacks_position, why);
    if (rc || !lacks_position || old_snapshot_read(e, dir, &snapshot) != 0)
        return rc;
    if (snapshot.index > 0 && !exists(e, dir, "raft/hard.a") && !exists(e, dir, "raft/hard.b"))
        return err_set(why, ERR_EXISTS,
                       "%.200s/%s belongs to a log that is missing; nothing was changed. Put raft/ "
                       "back, or use an empty directory. `rqlited data export` saves what is left",
                       dir, old_directory_snapshot_name(e, dir));
    if (recovery_is_unfinished(e, dir, &snapshot))
        return err_set(
            why, ERR_VERSION,
            "%.200s/raft/forced: an earlier release has begun a recovery; nothing was "
            "changed. Run the node with that release until its cluster accepts writes, or "
            "save its data with `rqlited data export`",
            dir);
    return 0;
}

/* ---- the conversion -------------------------------------------------------------------------- */

static int rename_in(struct env *e, const char *dir, const char *from, const char *to,
                     struct err_text *why)
{
    char from_path[PATH_BYTES], to_path[PATH_BYTES];

    int rc = env_file_rename(e, path_of(dir, from, from_path), path_of(dir, to, to_path));
    rc = rc ? rc : env_dir_sync(e, dir);
    return rc ? err_set(why, rc, "%.300s cannot be renamed: %s", from_path, err_text_of(rc)) : 0;
}

/* If a power failure undoes a rename, the next start repeats it. */
int old_directory_rename(struct env *e, const char *dir, struct err_text *why)
{
    const char *name = old_directory_snapshot_name(e, dir);
    char folder[PATH_BYTES];

    const int rc = strcmp(name, "snapshot") == 0 ? 0 : rename_in(e, dir, name, "snapshot", why);
    if (rc || !exists(e, dir, "snapshot/cut") || exists(e, dir, "snapshot/journal"))
        return rc;
    return rename_in(e, path_of(dir, "snapshot", folder), "cut", "journal", why);
}

int old_directory_position(struct env *e, const char *dir, struct catalog *catalog,
                           struct catalog_position *saved, struct err_text *why)
{
    struct wire_database *record = &catalog->by_id[0]->database;
    struct old_snapshot snapshot;

    ASSERT(saved->term == 0);
    ASSERT(record->id == WIRE_DEFAULT_ID);
    const int rc = old_snapshot_read(e, dir, &snapshot);
    if (rc)
        return err_set(why, rc, "%.300s/%s cannot be read: %s", dir,
                       old_directory_snapshot_name(e, dir), err_text_of(rc));
    /* The other databases may be behind the snapshot of `default`. They contain all their entries up
     * to the saved index of the catalog, and have none before the first one was created. */
    const uint64_t first =
        catalog->first_index ? catalog->first_index : snapshot.raft.first_database_index;
    const uint64_t index =
        first == 0 ? snapshot.index : min_u64(snapshot.index, max_u64(saved->index, first - 1));
    *saved = (struct catalog_position){.index = index,
                                       .term = index == snapshot.index ? snapshot.term : 0,
                                       .conf_index = min_u64(snapshot.raft.conf_index, index),
                                       .conf = snapshot.raft.conf};
    /* Just after a recovery, release 1.1 has not yet recorded which entries it has inherited. With 0, no
     * backup of the former cluster is replaced. */
    if (saved->conf.former[0].last_index == UINT64_MAX)
        saved->conf.former[0].last_index = 0;
    catalog->index = max_u64(catalog->index, index);
    record->last_index = catalog->index; /* the true index is unknown, but not higher */
    record->local.stored_index = snapshot.index;
    return 0;
}

bool old_directory_conf_is_former(const struct wire_conf *logged, const struct wire_conf *saved,
                                  uint64_t cluster_id)
{
    return logged->version == CLUSTER_VERSION_FIRST && logged->cluster_id != cluster_id &&
           saved->count > 0 && saved->cluster_id == cluster_id;
}
