/* client_path.c — which paths `rqlite run` maps to databases, and their placeholders. The command and the
 * VFS both use it, so they agree on each path. A file with content is never overwritten. */
#include "client_http_int.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <rq/util/text.h>
#include <rq/wire/catalog.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

static const char placeholder[] = CLIENT_PATH_PLACEHOLDER
    "Start the program with `rqlite run`. If it has its own copy of SQLite, it must load the\n"
    "extension librqlite and open file:NAME?vfs=rqlite&url=... instead.\n";

bool client_path_has_data(const char *path)
{
    char start[24];
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    const ssize_t got = fd < 0 ? 0 : read(fd, start, sizeof(start));

    if (fd >= 0)
        (void)close(fd);
    return got > 0 && memcmp(start, placeholder, (size_t)got) != 0;
}

void client_path_reserve(const char *path)
{
    struct stat s;

    if (stat(path, &s) == 0 && (s.st_size > 0 || !S_ISREG(s.st_mode)))
        return;
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
    if (fd < 0)
        return;
    (void)!write(fd, placeholder, strlen(placeholder));
    (void)close(fd);
}

/* Appends /databases/NAME to each URL of `nodes`. Returns false if the result is empty or too long. */
static bool urls_format(struct slice nodes, struct slice name, char urls[CLIENT_PATH_URLS_BYTES])
{
    size_t len = 0;

    while (nodes.len > 0 && len < CLIENT_PATH_URLS_BYTES) {
        struct slice url = text_cut(&nodes, ',');
        if (url.len > 0 && url.data[url.len - 1] == '/')
            url.len--;
        len += (size_t)snprintf(urls + len, CLIENT_PATH_URLS_BYTES - len, "%s%.*s/databases/%.*s",
                                len ? "," : "", (int)url.len, (const char *)url.data, (int)name.len,
                                (const char *)name.data);
    }
    return len > 0 && len < CLIENT_PATH_URLS_BYTES;
}

/* Classifies a path within a mapped directory. rule: the line of that directory, from the suffix
 * on. below: the part of the path after the directory. */
static enum client_path rule_apply(struct slice rule, const char *path, const char *below,
                                   char urls[CLIENT_PATH_URLS_BYTES])
{
    const struct slice suffix = text_cut(&rule, '\t');
    const struct slice nodes = text_cut(&rule, '\t');
    const struct slice name = slice_of(below, strcspn(below, "."));
    char glob[PATH_MAX];

    while (rule.len > 0) {
        const struct slice text = text_cut(&rule, '\t');
        (void)snprintf(glob, sizeof(glob), "%.*s", (int)text.len, (const char *)text.data);
        if (fnmatch(glob, glob[0] == '/' ? path : below, 0) == 0)
            return CLIENT_PATH_LOCAL;
    }
    if (!wire_database_name_is_valid(name) || !slice_equal_str(suffix, below + name.len))
        return CLIENT_PATH_REFUSED;
    return urls_format(nodes, name, urls) ? CLIENT_PATH_IN_DIRECTORY : CLIENT_PATH_REFUSED;
}

enum client_path client_path_find(const char *files, const char *directories, const char *path,
                                  char urls[CLIENT_PATH_URLS_BYTES])
{
    struct slice rule = {0};
    size_t longest = 0;

    for (struct slice rest = slice_str(files ? files : ""); rest.len > 0;) {
        struct slice line = text_cut(&rest, '\n');
        if (text_take(&line, path) && text_take(&line, "=") && slice_begins_with(line, "http")) {
            (void)snprintf(urls, CLIENT_PATH_URLS_BYTES, "%.*s", (int)line.len,
                           (const char *)line.data);
            return CLIENT_PATH_FILE;
        }
    }
    for (struct slice rest = slice_str(directories ? directories : ""); rest.len > 0;) {
        struct slice line = text_cut(&rest, '\n');
        const struct slice directory = text_cut(&line, '\t');
        if (directory.len > longest &&
            strncmp(path, (const char *)directory.data, directory.len) == 0) {
            longest = directory.len;
            rule = line;
        }
    }
    return longest > 0 ? rule_apply(rule, path, path + longest, urls) : CLIENT_PATH_LOCAL;
}
