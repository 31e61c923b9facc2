/* local_files.c — launch.c uses it before the program starts, and after it has ended. */
#include "local_files.h"

#include <rq/client_http.h>

#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#ifndef CLOCK_REALTIME_COARSE /* Linux stamps files with it, and it lags behind the exact clock */
#define CLOCK_REALTIME_COARSE CLOCK_REALTIME
#endif
#ifdef __APPLE__
#define st_ctim st_ctimespec
#endif

bool local_files_is_sqlite(const char *path)
{
    static const char magic[] = "SQLite format 3";
    char start[sizeof(magic)];
    struct stat s;
    FILE *f = stat(path, &s) == 0 && S_ISREG(s.st_mode) ? fopen(path, "rb") : NULL;
    const bool found =
        f && fread(start, sizeof(start), 1, f) == 1 && memcmp(start, magic, sizeof(magic)) == 0;

    if (f)
        (void)fclose(f);
    return found;
}

struct timespec local_files_now(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME_COARSE, &now);
    return now;
}

static bool is_earlier(struct timespec a, struct timespec b)
{
    return a.tv_sec < b.tv_sec || (a.tv_sec == b.tv_sec && a.tv_nsec < b.tv_nsec);
}

static bool file_report(const struct local_files_rules *rules, const char *path)
{
    char urls[CLIENT_PATH_URLS_BYTES];
    const char *ending = strrchr(path, '.');

    if (ending && strcmp(ending, ".imported") == 0)
        return false;
    if (client_path_find(rules->files, rules->directories, path, urls) == CLIENT_PATH_LOCAL ||
        !local_files_is_sqlite(path))
        return false;
    (void)fprintf(stderr,
                  "rqlite run: the program has written %s as a local file, which the cluster does "
                  "not have: start it with `rqlite mount --import --url URLS DIR -- PROGRAM`, or "
                  "keep the file here with --local\n",
                  path);
    return true;
}

/* NOLINTNEXTLINE(misc-no-recursion): the length of a path limits the depth */
bool local_files_report(const struct local_files_rules *rules, const char *directory)
{
    DIR *entries = opendir(directory);
    char path[PATH_MAX + 1];
    bool found = false;
    struct stat st;

    if (!entries)
        return false;
    for (const struct dirent *e; (e = readdir(entries));) {
        const int len = snprintf(path, PATH_MAX, "%s%s", directory, e->d_name);
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0 || len >= PATH_MAX ||
            lstat(path, &st))
            continue;
        if (S_ISDIR(st.st_mode)) {
            memcpy(path + len, "/", 2);
            found |= local_files_report(rules, path);
        } else if (S_ISREG(st.st_mode) && !is_earlier(st.st_ctim, rules->since)) {
            found |= file_report(rules, path);
        }
    }
    (void)closedir(entries);
    return found;
}
