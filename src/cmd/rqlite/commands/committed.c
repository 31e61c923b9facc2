/* committed.c — copies a database with SQLite's backup API, for .restore and .boot. */
#include "committed.h"

#include "interrupt.h"
#include "reason.h"
#include "target.h"

#include <sqlite3.h>

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { BUSY_MS = 5000, STEP_PAGES = 4096 };
enum { FORMAT_VERSIONS_OFFSET = 18 }; /* https://sqlite.org/fileformat2.html, section 1.3.3 */

/* Returns -1 if the file is missing. SQLite looks for it beside the target of a symbolic link. */
static off_t companion_bytes(const char *path, const char *ending)
{
    char resolved[PATH_MAX], companion[PATH_MAX + 16];
    struct stat facts;

    if (!realpath(path, resolved))
        return -1;
    (void)snprintf(companion, sizeof(companion), "%s%s", resolved, ending);
    return stat(companion, &facts) == 0 ? facts.st_size : -1;
}

bool committed_needs_copy(const char *path)
{
    const off_t wal_bytes = companion_bytes(path, "-wal");
    /* A program that has the database open could change the main file during the upload. */
    const bool may_be_open = wal_bytes >= 0 && companion_bytes(path, "-shm") >= 0;

    return may_be_open || wal_bytes > 0 || companion_bytes(path, "-journal") > 0;
}

/* Returns SQLite's result code. */
static int pages_copy(sqlite3 *from, const char *path)
{
    sqlite3 *to = NULL;
    int rc = sqlite3_open_v2(path, &to, SQLITE_OPEN_READWRITE, NULL);

    if (rc == SQLITE_OK)
        rc = sqlite3_exec(to, "PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF", NULL, NULL, NULL);
    sqlite3_backup *backup = rc == SQLITE_OK ? sqlite3_backup_init(to, "main", from, "main") : NULL;
    if (rc == SQLITE_OK && !backup)
        rc = sqlite3_errcode(to);
    while (rc == SQLITE_OK)
        rc = interrupt_pending() ? SQLITE_INTERRUPT : sqlite3_backup_step(backup, STEP_PAGES);
    (void)sqlite3_backup_finish(backup);
    (void)sqlite3_close(to);
    return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* Returns SQLite's extended result code. */
static int database_copy(const char *from_path, const char *to_path)
{
    char resolved[PATH_MAX]; /* SQLite could take a relative name for a URI */
    sqlite3 *from = NULL;
    int rc = SQLITE_CANTOPEN;

    if (realpath(from_path, resolved))
        rc = sqlite3_open_v2(resolved, &from, SQLITE_OPEN_READONLY | SQLITE_OPEN_EXRESCODE, NULL);
    if (rc == SQLITE_OK)
        rc = sqlite3_busy_timeout(from, BUSY_MS);
    /* Without one transaction for all steps, each commit of a program would restart the copy. */
    if (rc == SQLITE_OK)
        rc = sqlite3_exec(from, "BEGIN; PRAGMA schema_version", NULL, NULL, NULL);
    if (rc == SQLITE_OK)
        rc = pages_copy(from, to_path);
    (void)sqlite3_close(from);
    return rc;
}

/* Otherwise the node would warn that the WAL of the copy may be missing. */
static bool wal_mode_end(FILE *f)
{
    return fseeko(f, FORMAT_VERSIONS_OFFSET, SEEK_SET) == 0 && fwrite("\1\1", 2, 1, f) == 1 &&
           fflush(f) == 0;
}

FILE *committed_copy(struct session *s, const char *path)
{
    char temporary[PATH_MAX];
    FILE *f = target_temporary(temporary);

    if (!f) {
        session_error(s, "%s cannot be copied to a temporary file: %s; set TMPDIR", path,
                      reason_of(errno));
        return NULL;
    }
    int rc = database_copy(path, temporary);
    (void)unlink(temporary);
    if (rc == SQLITE_OK && !wal_mode_end(f))
        rc = SQLITE_IOERR;
    if (rc == SQLITE_OK)
        return f;
    (void)fclose(f);
    if (rc == SQLITE_INTERRUPT)
        session_interrupted(s, false);
    else if (rc == SQLITE_READONLY_ROLLBACK)
        session_error(s,
                      "nothing was loaded, because %s has an unfinished transaction, which its "
                      "-journal file undoes: run sqlite3 FILE .tables, and try again",
                      path);
    else
        session_error(s,
                      "nothing was loaded, because %s cannot be copied together with its -wal or "
                      "-journal file: %s. Make a copy with VACUUM INTO, and load that",
                      path, sqlite3_errstr(rc));
    return NULL;
}
