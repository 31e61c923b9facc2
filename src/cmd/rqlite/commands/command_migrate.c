/* command_migrate.c — `.migrate`: copies the database of rqlite v10 into an empty cluster, from the
 * directory of a stopped node or from a running one (docs/use/from-rqlite.md). It only reads the
 * source, and refuses a copy that could lack a write. PostgreSQL is left to command_postgres.c.
 *
 * rqlite keeps db.sqlite at its last snapshot, and later writes in db.sqlite-wal and in its log. A
 * graceful stop takes a snapshot, and each snapshot writes size and checksum of db.sqlite to the
 * file clean_snapshot. */
#include "command.h"

#include "connect.h"
#include "members.h"
#include "query.h"
#include "reason.h"

#include <rq/json/value.h>
#include <rq/shell_text/rqlite_log.h>
#include <rq/util/crc.h>
#include <rq/util/text.h>

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PATH_BYTES = 4096, ARENA_MAX = 1 << 26 };

static const char source_needs[] =
    "the old cluster needs a user with the permissions query, status and backup. Set "
    "RQLITE_MIGRATE_USER=NAME:PASSWORD, or use http://NAME@HOST to be asked for the password";
static const char target_needs[] = "the new cluster needs a user with the permissions query, "
                                   "status and load. Use -u or RQLITE_USER";

static void client_select(struct session *s, struct client *c, const char *needs)
{
    s->client = c;
    s->permission_hint = needs;
}

/* ---- from a directory ------------------------------------------------------------------------ */

struct mapped {
    int fd; /* -1: the file is missing */
    struct slice bytes;
};

static bool file_map(struct session *s, const char *dir, const char *name, struct mapped *out)
{
    char path[PATH_BYTES];
    struct stat st = {.st_size = 0};
    void *bytes = NULL;

    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    *out = (struct mapped){.fd = open(path, O_RDONLY | O_CLOEXEC)};
    bool ok = out->fd < 0 ? errno == ENOENT : fstat(out->fd, &st) == 0;
    if (ok && st.st_size > 0)
        bytes = mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_SHARED, out->fd, 0);
    if (!ok || bytes == MAP_FAILED) {
        session_error(s, "read %s: %s", path, reason_of(errno));
        return false;
    }
    out->bytes = slice_of(bytes, (size_t)st.st_size);
    return true;
}

static void file_unmap(struct mapped *m)
{
    if (m->bytes.len > 0)
        (void)munmap((void *)(uintptr_t)m->bytes.data, m->bytes.len);
    if (m->fd >= 0)
        (void)close(m->fd);
}

/* The folder of a complete snapshot is named TERM-INDEX-TIME. Returns 0 if there is none. */
static uint64_t snapshot_index(const char *dir)
{
    char path[PATH_BYTES], *end;
    uint64_t newest = 0;

    (void)snprintf(path, sizeof(path), "%s/wsnapshots", dir);
    DIR *list = opendir(path);
    if (!list)
        return 0;
    for (const struct dirent *e = readdir(list); e; e = readdir(list)) {
        const char *dash = strchr(e->d_name, '-');
        if (!dash || strchr(e->d_name, '.'))
            continue;
        const uint64_t index = strtoull(dash + 1, &end, 10);
        if (*end == '-' && index > newest)
            newest = index;
    }
    (void)closedir(list);
    return newest;
}

enum { FILE_LOG, FILE_DATABASE, FILE_WAL, FILE_MARKER, FILE_COUNT };

/* Returns NULL if db.sqlite has all writes of the node, and else the reason. */
static const char *incompleteness(const struct mapped f[FILE_COUNT], uint64_t index,
                                  struct arena *a)
{
    const struct json_value *marker = json_value_parse(f[FILE_MARKER].bytes, a);
    const struct slice database = f[FILE_DATABASE].bytes;
    uint64_t write_index;

    if (f[FILE_WAL].bytes.len > 0)
        return "it was not stopped gracefully, so later writes are in db.sqlite-wal and in its log";
    if (!marker || index == 0)
        return "it has no complete snapshot";
    if (rqlite_log_last_write(f[FILE_LOG].bytes, index, &write_index) != 0)
        return "its raft.db cannot be read";
    if (write_index != 0)
        return "its log has a write after the last snapshot";
    if (json_member_u64(marker, "size") != database.len ||
        json_member_u64(marker, "crc32") != crc32c(0, database.data, database.len))
        return "its db.sqlite does not have the checksum of the last snapshot";
    return NULL;
}

static void directory_load(struct session *s, const char *dir, const struct mapped f[FILE_COUNT])
{
    char path[PATH_BYTES];

    if (f[FILE_LOG].fd < 0) {
        session_error(s, "%s has no raft.db, so it is not a data directory of rqlite", dir);
        return;
    }
    /* The lock also keeps rqlite from starting during the copy. */
    if (flock(f[FILE_LOG].fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        session_error(
            s, "rqlite is running in %s: stop it with SIGTERM, or give its URL to .migrate", dir);
        return;
    }
    const uint64_t index = snapshot_index(dir);
    struct arena a;
    arena_init(&a, ARENA_MAX);
    const char *reason = incompleteness(f, index, &a);
    arena_fini(&a);
    if (reason) {
        session_error(s,
                      "nothing was copied, because the database in %s could be incomplete: %s. "
                      "Start rqlite with a quorum of its nodes, and give its URL to .migrate",
                      dir, reason);
        return;
    }
    (void)snprintf(path, sizeof(path), "%s/db.sqlite", dir);
    if (query_empty_index(s) > 0 && command_file_load(s, path))
        (void)printf("It has the writes of that node up to index %llu.\n",
                     (unsigned long long)index);
}

static void from_directory(struct session *s, const char *dir)
{
    static const char *const names[] = {"raft.db", "db.sqlite", "db.sqlite-wal", "clean_snapshot"};
    struct mapped files[FILE_COUNT];
    int count = 0;
    bool ok = true;

    for (; ok && count < FILE_COUNT; count++)
        ok = file_map(s, dir, names[count], &files[count]);
    if (ok)
        directory_load(s, dir, files);
    while (count > 0)
        file_unmap(&files[--count]);
}

/* ---- from a running cluster ------------------------------------------------------------------ */

struct position {
    uint64_t index;  /* of the last entry of the log */
    bool is_of_read; /* that entry is a strong read, with which the position was found */
    char write[24];  /* the index of the last write, as a text; empty: an error was printed */
};

/* The source may be a follower, so its status counts only once it has applied the strong read. */
static struct position position_at_read(struct session *s, uint64_t read_index)
{
    enum { TRIES = 100, PAUSE_US = 100 * 1000 };
    struct position p = {.index = read_index, .is_of_read = true};

    for (int i = 0; i <= TRIES; i++) {
        const struct json_value *status = session_get(s, "status");
        const struct json_value *store = json_member(status, "store");
        if (json_member_u64(store, "fsm_index") >= read_index)
            (void)text_copy(p.write, sizeof(p.write), json_member_text(store, "db_applied_index"));
        if (!status || p.write[0] != '\0')
            return p;
        (void)usleep(PAUSE_US);
    }
    session_error(s, "%s is behind its leader, or is not a node of rqlite v10",
                  client_address(s->client));
    return p;
}

/* Makes the leader the current node of the client, if it is known. Returns false after an error. */
static bool leader_choose(struct session *s)
{
    struct members *m = members_fetch(s, false);

    if (!m)
        return false;
    for (const struct members_node *n = m->nodes; n < m->nodes + m->count; n++)
        if (n->leader && members_host(s, n))
            (void)!client_use(s->client, members_host(s, n)); /* the caller checks the role */
    mem_free(m);
    return true;
}

/* rqlite reports most failures with status 200. */
static bool read_succeeds(struct session *s)
{
    const struct json_value *root = session_get(s, "db/query?level=linearizable&q=SELECT+1");

    if (json_member(json_first(json_member(root, "results")), "values"))
        return true;
    if (root)
        session_refused(s, "a read at the old cluster has failed: ", ": ");
    return false;
}

/* Only the leader is sure to know the commit index, and only after a linearizable read. The second such
 * read waits until that index is applied, so that a following backup contains it. */
static struct position position_at_leader(struct session *s)
{
    const struct position failed = {0};

    for (bool is_first = true;; is_first = false) {
        const struct json_value *status = read_succeeds(s) ? session_get(s, "status") : NULL;
        const struct json_value *store = json_member(status, "store");
        const struct json_value *raft = json_member(store, "raft");
        if (!status)
            return failed;
        if (slice_equal_str(json_member_text(raft, "state"), "Leader")) {
            struct position p = {.index = json_member_u64(raft, "commit_index")};
            (void)text_copy(p.write, sizeof(p.write), json_member_text(store, "db_applied_index"));
            return read_succeeds(s) ? p : failed;
        }
        if (!is_first)
            break;
        if (!leader_choose(s))
            return failed;
    }
    session_error(s,
                  "the leader of the old cluster cannot be reached: give .migrate its URL, or give "
                  "the user the permission execute, with which any node will do");
    return failed;
}

/* Returns how far the log of the old cluster has advanced. A strong read shows that at any node, but
 * after release 10.11.2 rqlite requires the permission `execute` for it. */
static struct position position_of(struct session *s, struct client *source)
{
    const struct client_request read = {.method = "GET",
                                        .path = "db/query?level=strong&raft_index&q=SELECT+1"};
    struct client *target = s->client;
    struct position p = {0};

    client_select(s, source, source_needs);
    const struct client_reply *reply = session_send(s, &read);
    const uint64_t read_index = reply ? json_member_u64(reply->json, "raft_index") : 0;
    if (reply && reply->status == 401)
        p = position_at_leader(s);
    else if (reply && read_index == 0)
        session_refused(s, "a strong read at the old cluster gave no index: ", ": ");
    else if (reply)
        p = position_at_read(s, read_index);
    client_select(s, target, target_needs);
    return p;
}

/* Returns true if the old cluster has accepted no write since *p, and updates *p. db_applied_index
 * misses some writes, such as those with RETURNING (rqlite 10.3), so the only new entry of the log
 * may be the strong read of position_of. effect: the end of the error message. */
static bool is_unchanged(struct session *s, struct client *source, struct position *p,
                         const char *effect)
{
    const struct position now = position_of(s, source);
    bool same = strcmp(p->write, now.write) == 0 && now.index <= p->index + now.is_of_read;

    if (now.write[0] != '\0' && !same)
        session_error(s, "rqlite has accepted writes or strong reads during the copy, %s", effect);
    *p = now;
    return same;
}

static void source_copy(struct session *s, struct client *source, const char *file)
{
    struct client *target = s->client;
    struct position p = position_of(s, source);

    client_select(s, source, source_needs);
    bool ok = p.write[0] != '\0' && command_file_save(s, file, "db/backup");
    client_select(s, target, target_needs);
    if (!ok || !is_unchanged(s, source, &p, "so nothing was loaded: stop its clients first"))
        return;
    if (query_empty_index(s) == 0 || !command_file_load(s, file))
        return;
    if (is_unchanged(
            s, source, &p,
            "so this cluster may lack writes: stop its clients, and migrate into a new cluster"))
        (void)printf("It has all writes of rqlite, up to index %llu.\n",
                     (unsigned long long)p.index);
}

static void from_cluster(struct session *s, const char *url, const char *file)
{
    struct connect_storage storage = {.url = ""};
    struct client *source = NULL;

    if (!command_connect_source(s, url, getenv("RQLITE_MIGRATE_USER"), &storage, &source))
        return;
    source_copy(s, source, file);
    client_destroy(source);
}

/* Both kinds of servers are copied through a temporary file. */
static void from_server(struct session *s, const struct statement_words *w)
{
    const struct slice url = slice_str(w->words[0]);
    char file[PATH_BYTES];

    (void)snprintf(file, sizeof(file), "%s/rqlite-migrate-XXXXXX",
                   text_or(getenv("TMPDIR"), "/var/tmp"));
    const int fd = mkstemp(file);
    if (fd < 0) {
        session_error(s, "create %s: %s; TMPDIR selects the folder", file, reason_of(errno));
        return;
    }
    (void)close(fd);
    if (slice_begins_with(url, "postgres"))
        command_postgres_migrate(s, w, file);
    else if (query_empty_index(s) > 0)
        from_cluster(s, w->all, file);
    (void)unlink(file);
}

void command_migrate(struct session *s, const struct statement_words *w)
{
    const bool is_url = strstr(w->all, "://") != NULL;

    /* The message omits the argument: it may be an address with a password. */
    if (w->count == 0 || (is_url && !strstr(w->words[0], "://")) ||
        (!is_url && access(w->all, F_OK) != 0 && errno == ENOENT)) {
        session_error(s,
                      "please specify first the URL of PostgreSQL (postgres://…) or of a running "
                      "rqlite (http://…), or the existing data directory of a stopped rqlite");
        return;
    }
    s->permission_hint = target_needs;
    if (is_url)
        from_server(s, w);
    else if (query_empty_index(s) > 0)
        from_directory(s, w->all);
    s->permission_hint = NULL;
}
