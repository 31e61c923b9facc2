/* local_files.h — finds SQLite files at paths that `rqlite run` has mapped to a cluster. */
#ifndef RQ_LOCAL_FILES_H
#define RQ_LOCAL_FILES_H

#include <time.h>

struct local_files_rules {
    const char *files, *directories; /* as for client_path_find; borrowed */
    struct timespec
        since; /* of local_files_now; files that are unchanged since then do not count */
};

bool local_files_is_sqlite(const char *path); /* by its first bytes */
struct timespec local_files_now(void);        /* of the clock that stamps files */
/* Prints each such file below the directory, whose path ends with a slash. Returns true if there is
 * any. It follows no symbolic link. */
bool local_files_report(const struct local_files_rules *rules, const char *directory);

#endif
