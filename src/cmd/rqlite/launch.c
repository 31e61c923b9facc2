/* launch.c — checks the program and the clusters, and passes the options to librqlite in the
 * environment.
 *
 * Each mapped path gets a placeholder: a text file. Programs that check for the file find one, and
 * a SQLite that does not use librqlite fails, instead of creating a local database. */
#include "launch.h"
#include "reason.h"

#include <rq/remote_link.h>
#include <rq/util/endian.h>
#include <sqlite3.h>

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { FAILED = 125, NOT_STARTED = 127 }; /* as env(1) and timeout(1) */
enum { DATABASES_MAX = 16, TEXT_MAX = 64 * 1024, COMMAND_MAX = 5 * PATH_MAX + 16 };

static const char usage[] =
    "Usage: rqlite run [OPTIONS] --db FILE=URL[,URL...] [--] PROGRAM [ARGUMENTS]\n\n"
    "Runs an unchanged SQLite program. When it opens FILE, it uses the database of the cluster.\n\n"
    "  rqlite run --db db.sqlite3=http://node1:4001,http://node2:4001 -- python manage.py "
    "runserver\n\n"
    "  --db FILE=URLS       the nodes are tried in this order; repeat it for other files.\n"
    "                       http://HOST:PORT/databases/NAME chooses a database\n"
    "  --import             first load the existing FILE into the empty database, and rename it\n"
    "                       to FILE.imported; PROGRAM may be omitted\n"
    "  --user NAME:PASSWORD or set RQLITE_USER\n"
    "  --ca-cert FILE       the authority of an https:// URL (default: those of the system)\n"
    "  --cache-mb N         size of the cache of each connection (default 32)\n"
    "  --staleness DURATION reads may be so old, and then need no request (default 0s)\n"
    "  --timeout DURATION   how long a request is repeated during a failover (default 30s)\n\n"
    "The exit status is that of PROGRAM; 125 if this command fails; 127 if PROGRAM cannot start.\n";

static const char placeholder[] =
    "This file is a placeholder. Its database is on a cluster of rqlited.\n"
    "Start the program with `rqlite run`. If it has its own copy of SQLite, it must load the\n"
    "extension librqlite and open file:NAME?vfs=rqlite&url=... instead.\n";

struct launch {
    char *databases[DATABASES_MAX]; /* FILE=URLS */
    size_t count;
    bool imports;
    char **program;
    char self[PATH_MAX];
    struct buf mapping;
    struct err_text why;
};

static int system_error(struct launch *l, const char *what)
{
    return err_set(&l->why, ERR_IO, "%s: %s", what, reason_of(errno));
}

/* ---- options --------------------------------------------------------------------------------- */

static int option_set(struct launch *l, struct slice name, char *value)
{
    static const char *const variables[][2] = {{"--user", "RQLITE_USER"},
                                               {"--ca-cert", "RQLITE_CA_CERT"},
                                               {"--cache-mb", "RQLITE_CACHE_MB"},
                                               {"--staleness", "RQLITE_STALENESS"},
                                               {"--timeout", "RQLITE_TIMEOUT"}};
    char path[PATH_MAX];

    if (value && slice_equal_str(name, "--ca-cert") && !(value = realpath(value, path)))
        return system_error(l, "--ca-cert");
    for (size_t i = 0; value && i < sizeof(variables) / sizeof(variables[0]); i++)
        if (slice_equal_str(name, variables[i][0]))
            return setenv(variables[i][1], value, 1) ? system_error(l, "setenv") : 0;
    if (!value || !slice_equal_str(name, "--db"))
        return err_set(&l->why, ERR_INVALID, "%.*s is no option, or lacks its value; see -h",
                       (int)name.len, (const char *)name.data);
    if (!strstr(value, "=http") || value[0] == '=' || strchr(value, '\n') ||
        l->count == DATABASES_MAX)
        return err_set(&l->why, ERR_INVALID, "--db needs FILE=http://HOST:PORT, at most 16 times");
    l->databases[l->count++] = value;
    return 0;
}

static int options_read(struct launch *l, char **argv)
{
    char *ca_cert = getenv("RQLITE_CA_CERT"), path[PATH_MAX];
    int rc = 0;

    if (ca_cert && realpath(ca_cert, path)) /* the program may change its directory */
        rc = option_set(l, slice_str("--ca-cert"), path);
    while (rc == 0 && *argv && argv[0][0] == '-') {
        char *word = *argv++, *equals = strchr(word, '=');
        if (strcmp(word, "--") == 0)
            break;
        if (strcmp(word, "--import") == 0)
            l->imports = true;
        else
            rc = option_set(l, slice_of(word, strcspn(word, "=")),
                            equals  ? equals + 1
                            : *argv ? *argv++
                                    : NULL);
    }
    l->program = argv;
    if (rc == 0 && (l->count == 0 || (!*argv && !l->imports)))
        return err_set(&l->why, ERR_INVALID, "name a database with --db, and a program; see -h");
    return rc;
}

/* ---- the program ----------------------------------------------------------------------------- */

/* Returns true for a 64-bit ELF file without a program interpreter (elf(5)). */
static bool is_static(FILE *f)
{
    enum { TABLE_AT = 32, ENTRY_BYTES_AT = 54, COUNT_AT = 56, INTERPRETER = 3 };
    uint8_t head[64], type[4];

    if (fread(head, sizeof(head), 1, f) != 1 || memcmp(head, "\177ELF\2\1", 6) != 0)
        return false;
    for (uint64_t i = 0; i < get_u16(head + COUNT_AT); i++)
        if (fseek(f, (long)(get_u64(head + TABLE_AT) + i * get_u16(head + ENTRY_BYTES_AT)),
                  SEEK_SET) ||
            fread(type, sizeof(type), 1, f) != 1 || get_u32(type) == INTERPRETER)
            return false;
    return true;
}

static int program_check(struct launch *l, const char *name)
{
    const char *folders = strchr(name, '/') || !getenv("PATH") ? "" : getenv("PATH");
    char path[PATH_MAX];

    for (;; folders++) {
        const int len = (int)strcspn(folders, ":");
        (void)snprintf(path, sizeof(path), "%.*s%s%s", len, folders, len ? "/" : "", name);
        folders += len;
        if (access(path, X_OK) == 0 || !*folders)
            break;
    }
    FILE *f = fopen(path, "rb");
    const bool refused = f && is_static(f);
    if (f)
        (void)fclose(f);
    return refused ? err_set(&l->why, ERR_INVALID,
                             "%s is linked statically, so its SQLite cannot be redirected: use "
                             "the HTTP API, or build it with librqlite",
                             name)
                   : 0;
}

static int library_preload(struct launch *l)
{
    static const char *const places[] = {"", "/../lib", "/../lib64"};
    const int folder_len = (int)(strrchr(l->self, '/') - l->self);
    const char *others = getenv("LD_PRELOAD");
    char path[PATH_MAX + 64], list[TEXT_MAX];

    for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++) {
        (void)snprintf(path, sizeof(path), "%.*s%s/librqlite-preload.so", folder_len, l->self,
                       places[i]);
        if (access(path, R_OK) != 0)
            continue;
        if (strpbrk(path, " :"))
            return err_set(&l->why, ERR_INVALID, "LD_PRELOAD cannot have a space or colon: %s",
                           path);
        (void)snprintf(list, sizeof(list), "%s%s%s", others ? others : "", others ? ":" : "", path);
        return setenv("LD_PRELOAD", list, 1) ? system_error(l, "setenv") : 0;
    }
    return err_set(&l->why, ERR_NOT_FOUND,
                   "librqlite-preload.so is neither beside %s nor in ../lib", l->self);
}

/* ---- a database ------------------------------------------------------------------------------ */

/* Makes the path absolute and without links, as SQLite does. The file need not exist. */
static int path_resolve(struct launch *l, char *file, char path[PATH_MAX])
{
    char *slash = strrchr(file, '/'), folder[PATH_MAX];

    if (realpath(file, path))
        return 0;
    (void)snprintf(path, PATH_MAX, "%.*s.", slash ? (int)(slash + 1 - file) : 0, file);
    if (!realpath(path, folder))
        return system_error(l, file);
    return snprintf(path, PATH_MAX, "%s/%s", folder[1] ? folder : "", slash ? slash + 1 : file) <
                   PATH_MAX
               ? 0
               : err_set(&l->why, ERR_INVALID, "the path is too long: %s", file);
}

/* Returns true if the file has other content than a placeholder. */
static bool has_data(const char *path)
{
    char start[24];
    FILE *f = fopen(path, "rb");
    const size_t got = f ? fread(start, 1, sizeof(start), f) : 0;

    if (f)
        (void)fclose(f);
    return got > 0 && memcmp(start, placeholder, got) != 0;
}

/* It is no error if the file cannot be written: then SQLite cannot write it either. */
static void placeholder_write(const char *path)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);

    if (fd < 0)
        return;
    (void)!write(fd, placeholder, strlen(placeholder));
    (void)close(fd);
}

/* *empty: the cluster has no table. */
static int cluster_check(struct launch *l, struct remote_link *link, bool *empty)
{
    enum { KIND_AT = 100, CELL_COUNT_AT = 103, LEAF = 13 }; /* fileformat2.html §1.6 */
    struct remote *r = remote_link_remote(link);
    int rc = remote_link_run(link, remote_begin(r, remote_link_now_ns(), false), NULL);

    if (rc == 0 && l->imports)
        rc = remote_link_run(link, remote_fetch(r, remote_link_now_ns(), 1), NULL);
    if (rc)
        return err_set(&l->why, rc, "%s: %s", remote_link_url(link), remote_error(r));
    const uint8_t *first = remote_page(r, 1);
    *empty = first && first[KIND_AT] == LEAF && get_be16(first + CELL_COUNT_AT) == 0;
    return 0;
}

/* Leaving WAL mode moves all rows to the file, and fails if another program has it open. */
static int file_complete(struct launch *l, const char *path)
{
    sqlite3 *db = NULL;
    int rc = sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE, NULL);

    if (rc == SQLITE_OK)
        rc = sqlite3_exec(db, "PRAGMA journal_mode=DELETE; BEGIN EXCLUSIVE; COMMIT", NULL, NULL,
                          NULL);
    if (rc)
        rc = err_set(&l->why, ERR_INVALID, "%s cannot be imported: %s%s", path, sqlite3_errmsg(db),
                     rc == SQLITE_BUSY ? "; stop the programs that use it" : "");
    (void)sqlite3_close(db);
    return rc;
}

/* Writes the command of the shell that loads a file. Its words are quoted as those of sh. */
static void command_format(char command[COMMAND_MAX], const char *path)
{
    char *at = stpcpy(command, ".restore '");

    for (; *path; path++)
        at = stpcpy(at, *path == '\'' ? "'\"'\"'" : (char[]){*path, '\0'});
    (void)stpcpy(at, "'");
}

/* The shell loads it, with its progress and its messages. url: ends at a comma. */
static int file_import(struct launch *l, const char *path, const char *url)
{
    const char *ca_cert = getenv("RQLITE_CA_CERT");
    char command[COMMAND_MAX], renamed[PATH_MAX + 16], host[TEXT_MAX];
    int status = 0, rc = file_complete(l, path);

    command_format(command, path);
    (void)snprintf(renamed, sizeof(renamed), "%s.imported", path);
    (void)snprintf(host, sizeof(host), "%.*s", (int)strcspn(url, ","), url);
    if (rc || access(renamed, F_OK) == 0)
        return rc ? rc : err_set(&l->why, ERR_EXISTS, "%s exists: move it away", renamed);
    const pid_t child = fork();
    if (child == 0) {
        (void)dup2(STDERR_FILENO, STDOUT_FILENO);
        (void)setenv("RQLITE_HOST", host, 1);
        execl(l->self, "rqlite", "-e", command, ca_cert ? "--ca-cert" : NULL, ca_cert,
              (char *)NULL);
        _exit(NOT_STARTED);
    }
    if (child < 0 || waitpid(child, &status, 0) < 0)
        return system_error(l, "fork");
    if (status != 0)
        return err_set(&l->why, ERR_IO, "%s was not imported", path);
    return rename(path, renamed) ? system_error(l, renamed) : 0;
}

static int database_map(struct launch *l, char *text)
{
    char *urls = strstr(text, "=http"), path[PATH_MAX];
    struct remote_link *link = NULL;
    bool empty = false;

    *urls++ = '\0';
    int rc = path_resolve(l, text, path);
    rc = rc ? rc : remote_link_create(&(struct remote_options){.url = urls}, &link, &l->why);
    rc = rc ? rc : cluster_check(l, link, &empty);
    const char *reachable = urls;
    for (uint32_t i = rc ? 0 : remote_link_node(link); i > 0; i--)
        reachable += strcspn(reachable, ",") + 1;
    remote_link_destroy(link);
    if (rc == 0 && has_data(path))
        rc = empty ? file_import(l, path, reachable)
                   : err_set(&l->why, ERR_EXISTS, "%s is a local file%s", text,
                             l->imports
                                 ? ", and the cluster already has tables: move the file "
                                   "away, or replace the cluster's data with .restore"
                                 : ": add --import to load it into the cluster, or move it away");
    else if (rc == 0 && l->imports && empty && *l->program)
        (void)fprintf(stderr, "rqlite run: %s has no data to import; the database is empty\n",
                      text);
    else if (rc == 0 && l->imports && empty)
        rc = err_set(&l->why, ERR_NOT_FOUND, "%s has no data to import", text);
    if (rc)
        return rc;
    placeholder_write(path);
    rc = path_resolve(l, text, path); /* a symbolic link may have had no target until now */
    if (rc)
        return rc;
    return buf_printf(&l->mapping, "%s=%s\n", path, urls)
               ? err_set(&l->why, ERR_TOO_BIG, "--db is too long")
               : 0;
}

static int prepare(struct launch *l, char **argv)
{
    int rc = options_read(l, argv);

    if (rc == 0 && readlink("/proc/self/exe", l->self, sizeof(l->self) - 1) <= 0)
        rc = err_set(&l->why, ERR_NOT_SUPPORTED, "this command is only supported on Linux");
    if (rc == 0 && *l->program)
        rc = program_check(l, *l->program);
    for (size_t i = 0; rc == 0 && i < l->count; i++)
        rc = database_map(l, l->databases[i]);
    if (rc || !*l->program)
        return rc;
    const char *outer = getenv("RQLITE_DATABASES"); /* of an enclosing `rqlite run` */
    if (buf_append_str(&l->mapping, outer ? outer : "") || buf_append_byte(&l->mapping, '\0') ||
        setenv("RQLITE_DATABASES", (const char *)l->mapping.data, 1))
        return err_set(&l->why, ERR_TOO_BIG, "--db is too long");
    return library_preload(l);
}

int launch_main(char **argv)
{
    static struct launch l;

    if (!*argv || strcmp(*argv, "-h") == 0 || strcmp(*argv, "--help") == 0) {
        (void)fputs(usage, *argv ? stdout : stderr);
        return *argv ? 0 : FAILED;
    }
    buf_init(&l.mapping, TEXT_MAX);
    int status = prepare(&l, argv) ? FAILED : 0;
    if (status == 0 && *l.program) {
        execvp(*l.program, l.program);
        (void)system_error(&l, *l.program);
        status = NOT_STARTED;
    }
    if (status)
        (void)fprintf(stderr, "rqlite run: %s\n", l.why.text);
    return status;
}
