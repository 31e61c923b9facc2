/* launch.c — checks the program and the clusters, and passes the options to librqlite in the
 * environment.
 *
 * Each mapped path gets a placeholder: a text file. Programs that check for the file find one, and
 * a SQLite that does not use librqlite fails, instead of creating a local database. */
#include "launch.h"
#include "child.h"
#include "local_files.h"
#include "reason.h"

#include <rq/client_http.h>
#include <rq/json/value.h>
#include <rq/supervisor.h>
#include <rq/util/endian.h>
#include <rq/util/text.h>
#include <rq/util/word.h>
#include <rq/wire/catalog.h>
#include <rq/wire/sqlite_variant.h>
#include <sqlite3.h>

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { VALUES_MAX = 16, TARGET_MAX = 128, TEXT_MAX = 64 * 1024 };

static const char usage[] =
    "Usage: rqlite run [OPTIONS] --db FILE=URL[,URL...] [--] PROGRAM [ARGUMENTS]\n"
    "       rqlite run [OPTIONS] --dir DIR=URL[,URL...] [--] PROGRAM [ARGUMENTS]\n\n"
    "Runs an unchanged SQLite program. When it opens FILE, it uses the database of the cluster.\n\n"
    "  rqlite run --db db.sqlite3=http://node1:4001,http://node2:4001 -- python manage.py "
    "runserver\n\n"
    "  --db FILE=URLS       the nodes are tried in this order; repeat it for other files.\n"
    "                       http://HOST:PORT/databases/NAME chooses a database\n"
    "  --dir DIR=URLS       each file DIR/NAME.db is the database NAME, which is created if the\n"
    "                       user may do that. Other SQLite files below DIR are refused\n"
    "  --suffix TEXT        of those files (default .db)\n"
    "  --local GLOB         SQLite files below DIR that stay local; can be repeated\n"
    "  --import             first load each existing file into its empty database, and rename it\n"
    "                       to FILE.imported; PROGRAM may be omitted\n"
    "  --single NAME        run PROGRAM on only one of the hosts that give this name; the others\n"
    "                       wait, and take over\n"
    "  --single-timeout DURATION  kill PROGRAM after so long without the cluster (default 10s)\n"
    "  --health-addr HOST:PORT    with --single: serve /health and /metrics\n"
    "  --user NAME:PASSWORD or set RQLITE_USER\n"
    "  --ca-cert FILE       the authority of an https:// URL (default: those of the system)\n"
    "  --cluster ID         use only nodes of this cluster (default: the first that answers)\n"
    "  --cache-mb N         size of the cache of each connection (default 32)\n"
    "  --staleness DURATION reads may be so old, and then need no request (default 0s)\n"
    "  --timeout DURATION   how long a request is repeated during a failover (default 30s)\n\n"
    "The exit status is that of PROGRAM; 125 if this command fails; 127 if PROGRAM cannot start.\n";

struct values { /* of an option that can be repeated */
    char *at[VALUES_MAX];
    size_t count;
};

struct directory {
    char path[PATH_MAX + 1]; /* without links; it ends with a slash */
    const char *urls;
};

struct launch {
    struct values files, directories;    /* PATH=URLS */
    struct directory mapped[VALUES_MAX]; /* one for each of `directories` */
    struct values locals;
    struct supervisor_options supervisor;
    struct client_http_options lease; /* with --single: the nodes of the first --db or --dir */
    uint64_t cluster;                 /* their id */
    const char *suffix;
    bool imports;
    char **program;
    char self[PATH_MAX];
    struct buf mapping, rules; /* the files and the directories for client_path_find */
    struct err_text why;
};

static int system_error(struct launch *l, const char *what)
{
    return err_set(&l->why, ERR_IO, "%s: %s", what, reason_of(errno));
}

/* ---- options --------------------------------------------------------------------------------- */

/* Adds a value of --db, --dir or --local. Tabs and line ends are refused, because they separate the
 * fields of the environment variables. form: the start of the error message. */
static int value_add(struct launch *l, struct values *values, char *value, const char *form)
{
    const bool lacks_urls = values != &l->locals && (!strstr(value, "=http") || value[0] == '=');

    if (lacks_urls || strpbrk(value, "\t\n") || values->count == VALUES_MAX)
        return err_set(&l->why, ERR_INVALID, "%s, at most %d times", form, VALUES_MAX);
    values->at[values->count++] = value;
    return 0;
}

static int option_refuse(struct launch *l, struct slice name)
{
    return err_set(&l->why, ERR_INVALID, "%.*s is no option, or lacks its value; see -h",
                   (int)name.len, (const char *)name.data);
}

/* Returns the field for an option of the supervisor; NULL: it is another option. */
static const char **supervisor_option(struct launch *l, struct slice name)
{
    if (slice_equal_str(name, "--single"))
        return &l->supervisor.single;
    if (slice_equal_str(name, "--single-timeout"))
        return &l->supervisor.single_timeout;
    return slice_equal_str(name, "--health-addr") ? &l->supervisor.health_addr : NULL;
}

static int option_set(struct launch *l, struct slice name, char *value)
{
    static const char *const variables[][2] = {
        {"--user", "RQLITE_USER"},           {"--ca-cert", "RQLITE_CA_CERT"},
        {"--cluster", "RQLITE_CLUSTER"},     {"--cache-mb", "RQLITE_CACHE_MB"},
        {"--staleness", "RQLITE_STALENESS"}, {"--timeout", "RQLITE_TIMEOUT"}};
    const char **field = supervisor_option(l, name);
    char path[PATH_MAX];

    if (field) {
        *field = value;
        return 0;
    }
    if (slice_equal_str(name, "--ca-cert")) {
        if (!realpath(value, path))
            return system_error(l, "--ca-cert");
        value = path;
    }
    for (size_t i = 0; i < sizeof(variables) / sizeof(variables[0]); i++)
        if (slice_equal_str(name, variables[i][0]))
            return setenv(variables[i][1], value, 1) ? system_error(l, "setenv") : 0;
    if (slice_equal_str(name, "--db"))
        return value_add(l, &l->files, value, "--db needs FILE=http://HOST:PORT");
    if (slice_equal_str(name, "--dir"))
        return value_add(l, &l->directories, value, "--dir needs DIR=http://HOST:PORT");
    if (slice_equal_str(name, "--local"))
        return value_add(l, &l->locals, value, "--local needs a pattern such as 'cache/*'");
    if (!slice_equal_str(name, "--suffix"))
        return option_refuse(l, name);
    if (value[0] != '.' || strpbrk(value, "/\t\n") || strlen(value) > WIRE_DATABASE_MAX)
        return err_set(&l->why, ERR_INVALID, "--suffix needs a value such as .sqlite");
    l->suffix = value;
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
        else if (equals)
            rc = option_set(l, slice_of(word, (size_t)(equals - word)), equals + 1);
        else if (*argv)
            rc = option_set(l, slice_str(word), *argv++);
        else
            rc = option_refuse(l, slice_str(word));
    }
    l->program = argv;
    if (rc == 0 && l->directories.count == 0 && (l->suffix || l->locals.count > 0))
        return err_set(&l->why, ERR_INVALID, "--suffix and --local need --dir");
    if (rc == 0 && !l->supervisor.single &&
        (l->supervisor.single_timeout || l->supervisor.health_addr))
        return err_set(&l->why, ERR_INVALID, "--single-timeout and --health-addr need --single");
    l->suffix = l->suffix ? l->suffix : ".db";
    if (rc == 0 && (l->files.count + l->directories.count == 0 || (!*argv && !l->imports)))
        return err_set(&l->why, ERR_INVALID,
                       "name a database with --db or --dir, and a program; see -h");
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

/* Finds the program as execvp(3) does, and refuses it if LD_PRELOAD would have no effect. */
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

/* Finds librqlite-preload.so near this program, and appends it to LD_PRELOAD. */
static int library_preload(struct launch *l)
{
    static const char *const places[] = {"", "/" RQ_BINDIR_TO_LIBDIR};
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
    return err_set(&l->why, ERR_NOT_FOUND, "librqlite-preload.so is neither beside %s nor in %s",
                   l->self, RQ_BINDIR_TO_LIBDIR);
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
    const char *name = slash ? slash + 1 : file;
    const bool is_in_root = strcmp(folder, "/") == 0;
    if (snprintf(path, PATH_MAX, "%s/%s", is_in_root ? "" : folder, name) >= PATH_MAX)
        return err_set(&l->why, ERR_INVALID, "the path is too long: %s", file);
    return 0;
}

/* Call it when the link has had a response. A fencing token is valid only in the cluster of its lease. */
static int lease_cluster_check(struct launch *l, const struct client_http *link)
{
    if (l->supervisor.single && l->cluster && l->cluster != client_http_cluster(link))
        return err_set(&l->why, ERR_INVALID, "with --single, all databases must be on one cluster");
    l->cluster = client_http_cluster(link);
    return 0;
}

/* Checks that the database can be read. creates: a missing database is created. *empty: with
 * --import, the database has no table. */
static int cluster_check(struct launch *l, struct client_http *link, bool creates, bool *empty)
{
    enum { KIND_AT = 100, CELL_COUNT_AT = 103, LEAF = 13 }; /* fileformat2.html §1.6 */
    struct client_pages *r = client_http_pages(link);
    int rc = client_http_run(link, client_pages_begin(r, client_http_now_ns(), false), NULL);

    if (rc == ERR_NO_DATABASE && creates) {
        rc = client_http_run(link, client_pages_database_create(r, client_http_now_ns()), NULL);
        if (rc == 0)
            rc = client_http_run(link, client_pages_begin(r, client_http_now_ns(), false), NULL);
    }
    if (rc == 0 && l->imports)
        rc = client_http_run(link, client_pages_fetch(r, client_http_now_ns(), 1), NULL);
    if (rc == ERR_DENIED && !strstr(client_http_url(link), "/databases/"))
        return err_set(&l->why, rc,
                       "%s: %s; to choose a database, end each URL with /databases/NAME",
                       client_http_url(link), client_pages_error(r));
    if (rc)
        return err_set(&l->why, rc, "%s: %s", client_http_url(link), client_pages_error(r));
    const uint8_t *first = client_pages_read(r, 1);
    *empty = first && first[KIND_AT] == LEAF && get_be16(first + CELL_COUNT_AT) == 0;
    return 0;
}

/* With --import: refuses a file that its program could not read from the cluster. */
static int variant_check(struct launch *l, const char *path)
{
    uint8_t start[WIRE_VARIANT_BYTES];
    struct stat s;
    FILE *f = l->imports && stat(path, &s) == 0 && S_ISREG(s.st_mode) ? fopen(path, "rb") : NULL;

    if (!f)
        return 0;
    const size_t got = fread(start, 1, sizeof(start), f);
    const char *reason = wire_variant_refusal(slice_of(start, got), (uint64_t)s.st_size);
    (void)fclose(f);
    return reason ? err_set(&l->why, ERR_INVALID, "%s cannot be imported: %s", path, reason) : 0;
}

/* Leaving WAL mode moves all rows to the file, and fails if another program has it open. */
static int file_checkpoint(struct launch *l, const char *path)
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

/* Runs one step of the import of a file. A child process runs the shell, so that the user sees its
 * progress and its messages. */
static int shell_run(struct launch *l, const char *path, const char *url, const char *command)
{
    const pid_t child = fork();
    int status = 0;

    if (child == 0) {
        (void)dup2(STDERR_FILENO, STDOUT_FILENO);
        (void)setenv("RQLITE_HOST", url, 1);
        /* .output discards results such as "0 row affected", but not errors or messages. */
        execl(l->self, "rqlite", "-e", ".output /dev/null", "-e", command, (char *)NULL);
        _exit(SUPERVISOR_NOT_STARTED);
    }
    if (child < 0 || waitpid(child, &status, 0) < 0)
        return system_error(l, "fork");
    if (status != 0)
        return err_set(&l->why, ERR_IO,
                       "%s was not imported; to load it with other options, use .restore of the "
                       "shell, and move the file away",
                       path);
    return 0;
}

static int restore_run(struct launch *l, const char *path, const char *url, uint64_t if_index)
{
    [[gnu::cleanup(buf_fini)]] struct buf command;

    buf_init(&command, TEXT_MAX);
    (void)buf_printf(&command, ".restore --if-index %llu ", (unsigned long long)if_index);
    word_put(&command, slice_str(path));
    const char *text = text_terminate(&command);
    return command.failed ? err_set(&l->why, command.failed, "out of memory")
                          : shell_run(l, path, url, text);
}

/* Gets an index of the log at which the database is empty. Fails if it has a table by now. */
static int empty_index_get(struct launch *l, const char *path, const char *url, uint64_t *index)
{
    struct client_http *link = NULL;
    bool empty = false;
    int rc = client_http_create(&(struct client_http_options){.url = url}, &link, &l->why);

    rc = rc ? rc : cluster_check(l, link, false, &empty);
    if (rc == 0 && !empty)
        rc = err_set(&l->why, ERR_EXISTS,
                     "%s was not imported, because another client has just created a table in its "
                     "database; move the file away, or replace the cluster's data with .restore",
                     path);
    if (rc == 0)
        *index = client_pages_version(client_http_pages(link))->index;
    client_http_destroy(link);
    return rc;
}

/* Loads the file into the cluster, and renames it to FILE.imported. Automatic maintenance is switched
 * off, because it could precede the first write of the program. The load has a condition, because
 * another host may start to write at any time. urls: only the first one is used. */
static int file_import(struct launch *l, const char *path, const char *urls)
{
    char renamed[PATH_MAX + 16], url[TEXT_MAX];
    uint64_t index = 0;
    int rc = file_checkpoint(l, path);

    (void)snprintf(renamed, sizeof(renamed), "%s.imported", path);
    (void)snprintf(url, sizeof(url), "%.*s", (int)strcspn(urls, ","), urls);
    if (rc)
        return rc;
    if (access(renamed, F_OK) == 0)
        return err_set(&l->why, ERR_EXISTS, "%s exists: move it away", renamed);
    rc = shell_run(l, path, url, "PRAGMA " WIRE_SETTINGS_PRAGMA "='maintenance=off'");
    rc = rc ? rc : empty_index_get(l, path, url, &index);
    if (rc)
        return rc;
    rc = restore_run(l, path, url, index ? index : 1); /* a load refuses the index 0 */
    if (rc == 0 && rename(path, renamed) != 0)
        return system_error(l, renamed);
    return rc;
}

/* Leaves a placeholder at the path, after the import of its file. text: the path for messages. */
static int database_prepare(struct launch *l, const char *text, const char *path, const char *urls,
                            bool creates)
{
    struct client_http *link = NULL;
    bool empty = false;

    int rc = variant_check(l, path);
    rc = rc ? rc : client_http_create(&(struct client_http_options){.url = urls}, &link, &l->why);
    rc = rc ? rc : cluster_check(l, link, creates, &empty);
    rc = rc ? rc : lease_cluster_check(l, link);
    const char *reachable = urls; /* advances to the URL of the node that has responded */
    for (uint32_t i = rc ? 0 : client_http_node(link); i > 0; i--)
        reachable += strcspn(reachable, ",") + 1;
    client_http_destroy(link);
    if (rc)
        return rc;
    if (client_path_has_data(path)) {
        if (empty)
            rc = file_import(l, path, reachable);
        else if (l->imports)
            rc = err_set(&l->why, ERR_EXISTS,
                         "%s is a local file, and the cluster already has tables: move the file "
                         "away, or replace the cluster's data with .restore",
                         text);
        else
            rc =
                err_set(&l->why, ERR_EXISTS,
                        "%s is a local file: add --import to load it into the cluster, or "
                        "move it away. If it is a database of a mount, choose another path instead",
                        text);
    } else if (l->imports && empty) {
        if (!*l->program)
            return err_set(&l->why, ERR_NOT_FOUND, "%s has no data to import", text);
        (void)fprintf(stderr, "rqlite run: %s has no data to import; the database is empty\n",
                      text);
    }
    if (rc == 0)
        client_path_reserve(path);
    return rc;
}

/* Prepares the file of one --db, and adds it to l->mapping. text: FILE=URLS; it is split in
 * place. */
static int database_map(struct launch *l, char *text)
{
    char *urls = strstr(text, "=http"), path[PATH_MAX];

    *urls++ = '\0';
    l->lease.url = text_or(l->lease.url, urls);
    int rc = path_resolve(l, text, path);
    rc = rc ? rc : database_prepare(l, text, path, urls, false);
    if (rc == 0) /* again, because a symbolic link may have had no target until now */
        rc = path_resolve(l, text, path);
    if (rc)
        return rc;
    return buf_printf(&l->mapping, "%s=%s\n", path, urls)
               ? err_set(&l->why, ERR_TOO_BIG, "--db is too long")
               : 0;
}

/* ---- a directory ----------------------------------------------------------------------------- */

/* Fills d from one --dir, and adds it to l->rules. text: DIR=URLS; it is split in place. */
static int directory_map(struct launch *l, char *text, struct directory *d)
{
    char *equals = strstr(text, "=http");

    *equals = '\0';
    d->urls = equals + 1;
    l->lease.url = text_or(l->lease.url, d->urls);
    if (!realpath(text, d->path))
        return system_error(l, text);
    if (strpbrk(d->path, "\t\n") || strstr(d->urls, "/databases/") ||
        strlen(d->urls) > CLIENT_PATH_URLS_BYTES / 2)
        return err_set(&l->why, ERR_INVALID,
                       "--dir needs DIR=http://HOST:PORT, without /databases/NAME");
    (void)stpcpy(d->path + strlen(d->path), d->path[1] ? "/" : "");
    (void)buf_printf(&l->rules, "%s\t%s\t%s", d->path, l->suffix, d->urls);
    for (size_t i = 0; i < l->locals.count; i++)
        (void)buf_printf(&l->rules, "\t%s", l->locals.at[i]);
    (void)buf_append_byte(&l->rules, '\n');
    return 0;
}

static bool is_of_directory(const struct launch *l, const char *path,
                            char urls[CLIENT_PATH_URLS_BYTES])
{
    return client_path_find((const char *)l->mapping.data, (const char *)l->rules.data, path,
                            urls) == CLIENT_PATH_IN_DIRECTORY;
}

/* Imports or refuses the local databases in the directory. Symbolic links are refused: SQLite opens
 * their targets, so the rule for the directory would not apply to them. */
static int directory_check(struct launch *l, const struct directory *d)
{
    char path[2 * PATH_MAX], urls[CLIENT_PATH_URLS_BYTES];
    DIR *entries = opendir(d->path);
    struct stat s;
    int rc = 0;

    if (!entries)
        return system_error(l, d->path);
    for (const struct dirent *e = readdir(entries); e && rc == 0; e = readdir(entries)) {
        if (snprintf(path, sizeof(path), "%s%s", d->path, e->d_name) >= PATH_MAX ||
            !is_of_directory(l, path, urls))
            continue;
        if (lstat(path, &s) == 0 && S_ISLNK(s.st_mode))
            rc = err_set(&l->why, ERR_INVALID,
                         "%s is a link: name it with --local, and its target with --db if that is "
                         "on the cluster",
                         path);
        else if (local_files_is_sqlite(path))
            rc = l->imports ? database_prepare(l, path, path, urls, true)
                            : err_set(&l->why, ERR_EXISTS,
                                      "%s is a local file: add --import to load it into the "
                                      "cluster, or --local to keep it here",
                                      path);
        else
            rc = variant_check(l, path);
    }
    (void)closedir(entries);
    return rc;
}

/* Creates a placeholder for each database in a response to GET /databases. Sets `target` to the
 * path of the next request, or to "" if the list is complete. */
static int placeholders_create(struct launch *l, const struct directory *d, struct slice body,
                               char target[TARGET_MAX])
{
    char path[2 * PATH_MAX], urls[CLIENT_PATH_URLS_BYTES];
    struct arena arena;

    arena_init(&arena, 64 * 1024 * 1024);
    const struct json_value *page = json_value_parse(body, &arena),
                            *list = json_member(page, "databases");
    for (const struct json_value *v = json_first(list); v; v = v->next) {
        const struct slice name = json_member_text(v, "name");
        if (wire_database_name_is_valid(name) &&
            snprintf(path, sizeof(path), "%s%.*s%s", d->path, (int)name.len,
                     (const char *)name.data, l->suffix) < PATH_MAX &&
            is_of_directory(l, path, urls))
            client_path_reserve(path);
    }
    const struct slice next = json_member_text(page, "next");
    const int rc = list ? 0 : err_set(&l->why, ERR_PROTOCOL, "the server of --dir is no rqlited");
    target[0] = '\0';
    if (wire_database_name_is_valid(next))
        (void)snprintf(target, TARGET_MAX, "/databases?after=%.*s", (int)next.len,
                       (const char *)next.data);
    arena_fini(&arena);
    return rc;
}

/* Creates a placeholder for each database of the cluster, so that the program also finds those that
 * were created from another host. */
static int directory_fill(struct launch *l, const struct directory *d)
{
    enum { REQUESTS_MAX = 1000 };
    char target[TARGET_MAX] = "/databases";
    struct client_http *link = NULL;
    int rc = client_http_create(&(struct client_http_options){.url = d->urls}, &link, &l->why);

    for (int i = 0; rc == 0 && target[0] && i < REQUESTS_MAX; i++) {
        struct client_pages *r = client_http_pages(link);
        rc = client_http_run(link, client_pages_http_get(r, client_http_now_ns(), target), NULL);
        rc = rc ? err_set(&l->why, rc, "%s: %s", client_http_url(link), client_pages_error(r))
                : placeholders_create(l, d, client_pages_reply(r)->list, target);
    }
    rc = rc ? rc : lease_cluster_check(l, link);
    client_http_destroy(link);
    return rc;
}

/* ---- all of it ------------------------------------------------------------------------------- */

/* Sets the environment variable to these lines, followed by those of an enclosing `rqlite run`. */
static int lines_export(struct launch *l, const char *variable, struct buf *lines)
{
    const char *outer = getenv(variable);

    if (lines->failed || buf_append_str(lines, outer ? outer : "") ||
        buf_append_byte(lines, '\0') || setenv(variable, (const char *)lines->data, 1))
        return err_set(&l->why, ERR_TOO_BIG, "--db or --dir is too long");
    return 0;
}

static int prepare(struct launch *l, char **argv)
{
    int rc = options_read(l, argv);

    if (rc == 0 && readlink("/proc/self/exe", l->self, sizeof(l->self) - 1) <= 0)
        rc = err_set(&l->why, ERR_NOT_SUPPORTED, "this command is only supported on Linux");
    if (rc == 0 && *l->program)
        rc = program_check(l, *l->program);
    const size_t count = l->directories.count;
    for (size_t i = 0; rc == 0 && i < count; i++)
        rc = directory_map(l, l->directories.at[i], &l->mapped[i]);
    for (size_t i = 0; rc == 0 && i < l->files.count; i++)
        rc = database_map(l, l->files.at[i]);
    rc = rc ? rc : lines_export(l, "RQLITE_DATABASES", &l->mapping);
    rc = rc ? rc : lines_export(l, "RQLITE_DIRECTORIES", &l->rules);
    for (size_t i = 0; rc == 0 && i < count; i++) {
        rc = directory_check(l, &l->mapped[i]);
        rc = rc ? rc : directory_fill(l, &l->mapped[i]);
    }
    if (rc == 0 && client_http_clusters_export())
        rc = err_set(&l->why, ERR_NOMEM, "out of memory");
    if (rc == 0 && *l->program)
        rc = library_preload(l);
    return rc;
}

/* Before each start with --single. The former holder may have created databases. */
static int takeover_prepare(void *ctx, uint64_t token, struct err_text *why)
{
    struct launch *l = ctx;
    char text[24];

    (void)snprintf(text, sizeof(text), "%llx", (unsigned long long)token);
    int rc = setenv(CLIENT_HTTP_TOKEN_VARIABLE, text, 1) ? system_error(l, "setenv") : 0;
    l->cluster = 0; /* a recovery with peers.json changes the id */
    for (size_t i = 0; rc == 0 && i < l->directories.count; i++)
        rc = directory_fill(l, &l->mapped[i]);
    *why = l->why;
    return rc;
}

/* Executes the program in this process. Returns only after a failure. */
static int program_exec(struct launch *l)
{
    execvp(*l->program, l->program);
    (void)system_error(l, *l->program);
    (void)fprintf(stderr, "rqlite run: %s\n", l->why.text);
    return SUPERVISOR_NOT_STARTED;
}

/* Returns true if the program has left a local database in a mapped directory. The library cannot
 * prevent that if the program bypasses the C library, or copies a file there. */
static bool has_left_local_files(const struct launch *l, struct timespec began)
{
    const struct local_files_rules rules = {.files = (const char *)l->mapping.data,
                                            .directories = (const char *)l->rules.data,
                                            .since = began};
    bool found = false;

    for (size_t i = 0; i < l->directories.count; i++)
        found |= local_files_report(&rules, l->mapped[i].path);
    return found;
}

/* Returns the exit status of this command. */
static int program_run(struct launch *l)
{
    const struct timespec began = local_files_now();

    if (l->supervisor.single) {
        const int status =
            supervisor_main(&(struct supervisor_config){.command = "run",
                                                        .program = l->program,
                                                        .options = l->supervisor,
                                                        .remote = &l->lease,
                                                        .ctx = l,
                                                        .prepare = takeover_prepare});
        return has_left_local_files(l, began) && status == 0 ? SUPERVISOR_FAILED : status;
    }
    if (!*l->program)
        return 0;
    if (l->directories.count == 0) /* each mapped path has a placeholder */
        return program_exec(l);
    const pid_t child = child_fork();
    if (child == 0)
        _exit(program_exec(l));
    if (child < 0) {
        (void)fprintf(stderr, "rqlite run: fork: %s\n", reason_of(errno));
        return SUPERVISOR_FAILED;
    }
    const int status = child_await(child);
    return has_left_local_files(l, began) && status == 0 ? SUPERVISOR_FAILED
                                                         : child_end_alike(status);
}

int launch_main(char **argv)
{
    static struct launch l;

    if (!*argv || strcmp(*argv, "-h") == 0 || strcmp(*argv, "--help") == 0) {
        (void)fputs(usage, *argv ? stdout : stderr);
        return *argv ? 0 : SUPERVISOR_FAILED;
    }
    buf_init(&l.mapping, TEXT_MAX);
    buf_init(&l.rules, TEXT_MAX);
    if (prepare(&l, argv) == 0)
        return program_run(&l);
    (void)fprintf(stderr, "rqlite run: %s\n", l.why.text);
    return SUPERVISOR_FAILED;
}
