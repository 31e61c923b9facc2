/* fs_options.c — the command line, and which paths it makes those of databases. */
#include "fs_int.h"

#include <fnmatch.h>
#include <openssl/sha.h>
#include <rq/cli.h>
#include <rq/http.h>
#include <rq/util/hex.h>

const char fs_usage[] =
    "Usage: rqlite mount [OPTIONS] --url URL[,URL...] DIR [-- PROGRAM [ARGUMENTS]]\n"
    "       rqlite mount --list DIR\n\n"
    "Shows each database of a cluster as the file DIR/NAME.db, which any SQLite can use.\n"
    "SQLite files with other names are replicated too; all other files stay local.\n"
    "With PROGRAM, the mount lasts as long as that runs.\n\n"
    "  rqlite mount --url http://node1:4001,http://node2:4001 /data -- gitea web\n\n"
    "  --url URLS               the nodes are tried in this order\n"
    "  --single NAME            run PROGRAM on only one of the hosts that give this name; the\n"
    "                           others wait, and take over\n"
    "  --single-timeout DURATION  kill PROGRAM after so long without the cluster (default 10s)\n"
    "  --health-addr HOST:PORT  serve /health and /metrics\n"
    "  --list                   print which files of a mounted DIR are replicated, and exit\n"
    "  --user NAME:PASSWORD     or set RQLITE_USER\n"
    "  --ca-cert FILE           the authority of an https:// URL (default: those of the system)\n"
    "  --cluster ID             move to this cluster, as after a restore (default: the cluster of\n"
    "                           the last start, or else the first that answers)\n"
    "  --suffix TEXT            of the files of databases (default .db)\n"
    "  --db FILE=NAME           the file DIR/FILE is the database NAME; can be repeated\n"
    "  --local GLOB             SQLite files that stay local; can be repeated\n"
    "  --import                 first load each existing FILE into a new or empty database, and\n"
    "                           rename it to FILE.imported\n"
    "  --allow-drop             rm and cp move a database to the trash, and mv\n"
    "                           renames it\n"
    "  --max-staleness DURATION reads may be so old, and then need no request; with `unlimited`\n"
    "                           they also work without the cluster (default 0s, and unlimited\n"
    "                           on the host that runs PROGRAM with --single)\n"
    "  --timeout DURATION       how long a request is repeated during a failover (default 30s)\n"
    "  --state DIRECTORY        for the replicas (default: DIR/" FS_HIDDEN
    ", hidden by the mount)\n"
    "  --allow-other            other users have access, as the modes of the files allow\n\n"
    "The exit status is that of PROGRAM; 125 if this command fails; 127 if PROGRAM cannot start.\n";

struct parsed {
    struct fs_options o;
    const char *mapping, *local, *staleness;
};
#define FLAG(name, kind, field) {name, kind, offsetof(struct parsed, field)}
static const struct cli_flag table[] = {
    FLAG("url", CLI_TEXT, o.remote.url),
    FLAG("single", CLI_TEXT, o.supervisor.single),
    FLAG("single-timeout", CLI_TEXT, o.supervisor.single_timeout),
    FLAG("health-addr", CLI_TEXT, o.supervisor.health_addr),
    FLAG("list", CLI_BOOL, o.lists),
    FLAG("user", CLI_TEXT, o.remote.user),
    FLAG("ca-cert", CLI_TEXT, o.remote.ca_cert),
    FLAG("timeout", CLI_TEXT, o.remote.timeout),
    FLAG("cluster", CLI_TEXT, o.remote.cluster),
    FLAG("suffix", CLI_TEXT, o.suffix),
    FLAG("db", CLI_TEXT, mapping),
    FLAG("local", CLI_TEXT, local),
    FLAG("import", CLI_BOOL, o.imports),
    FLAG("allow-drop", CLI_BOOL, o.allow_drop),
    FLAG("max-staleness", CLI_TEXT, staleness),
    FLAG("state", CLI_TEXT, o.state),
    FLAG("allow-other", CLI_BOOL, o.allow_other),
};

/* Removes the directory from the start of an absolute path. */
static struct slice relative(const struct fs_options *o, struct slice path)
{
    struct slice rest = path;

    if (o->directory[0] != '/' || !text_take(&rest, o->directory))
        return path;
    const bool directory_ends_with_slash = rest.data[-1] == '/';
    if (text_take(&rest, "/") || directory_ends_with_slash)
        return rest;
    return path;
}

static int mapping_check(struct fs_options *o, struct fs_mapping *m, struct err_text *why)
{
    m->path = relative(o, m->path);
    bool valid = m->path.len > 0 && m->path.len < FS_PATH_BYTES &&
                 m->path.data[m->path.len - 1] != '/' &&
                 wire_database_name_is_valid(slice_str(m->name));
    for (struct slice rest = m->path; rest.len > 0;) {
        const struct slice part = text_cut(&rest, '/');
        valid &= part.len > 0 && !text_is_one_of(part, ". .. " FS_HIDDEN);
    }
    if (!valid)
        return err_set(
            why, ERR_INVALID,
            "--db needs FILE=NAME: a path relative to DIR, and 1 to 63 lower case letters, "
            "digits, '-' and '_'");
    for (const struct fs_mapping *other = o->mappings; other < m; other++)
        if (slice_equal(other->path, m->path) || strcmp(other->name, m->name) == 0)
            return err_set(why, ERR_INVALID, "--db has the same file or database twice");
    return 0;
}

static int options_check(struct fs_options *o, struct err_text *why)
{
    struct client_http *link = NULL;

    if (o->lists && (!o->directory || o->remote.url || *o->program))
        return err_set(why, ERR_INVALID, "--list needs only a directory that is mounted already");
    if (o->lists)
        return 0;
    if (!o->remote.url || !text_or(o->directory, NULL))
        return err_set(why, ERR_INVALID, "name the cluster with --url, and a directory; see -h");
    if (strstr(o->remote.url, "/databases/") || strlen(o->remote.url) > FS_URLS_BYTES / 2)
        return err_set(why, ERR_INVALID, "--url names only nodes; --db FILE=NAME names a database");
    if (o->suffix[0] != '.' || strchr(o->suffix, '/') || strlen(o->suffix) > FS_NAME_BYTES)
        return err_set(why, ERR_INVALID, "--suffix needs a value such as .sqlite");
    int rc = client_http_create(&o->remote, &link, why);
    client_http_destroy(link);
    rc = rc ? rc : http_duration_parse(slice_str(o->remote.timeout), &o->timeout_ns);
    for (size_t i = 0; rc == 0 && i < o->mapping_count; i++)
        rc = mapping_check(o, &o->mappings[i], why);
    for (size_t i = 0; i < o->local_count; i++)
        o->locals[i] = (const char *)relative(o, slice_str(o->locals[i])).data;
    return rc;
}

/* text: of --max-staleness; NULL: not given. */
static int staleness_set(struct fs_options *o, const char *text, struct err_text *why)
{
    int64_t ns = 0;

    o->holder_reads_locally = !text && o->supervisor.single;
    if (text && strcmp(text, "unlimited") == 0) {
        o->staleness_ns = MOUNT_ANY_AGE;
        return 0;
    }
    if (text &&
        (http_duration_parse(slice_str(text), &ns) || (ns != 0 && ns < 100 * (int64_t)ENV_MS_NS)))
        return err_set(why, ERR_INVALID,
                       "--max-staleness must be 0s, a duration of at least 100ms, or unlimited");
    o->staleness_ns = (uint64_t)ns;
    return 0;
}

bool fs_options_allows_stale_reads(const struct fs_options *o)
{
    return o->staleness_ns > 0 || o->holder_reads_locally;
}

/* Moves the value of a flag that can be repeated to its list. */
static int rule_add(struct parsed *p, struct err_text *why)
{
    const char *equals = p->mapping ? strrchr(p->mapping, '=') : NULL;

    if ((p->mapping && p->o.mapping_count == FS_RULES_MAX) ||
        (p->local && p->o.local_count == FS_RULES_MAX))
        return err_set(why, ERR_INVALID, "--db and --local can be given %d times", FS_RULES_MAX);
    if (equals)
        p->o.mappings[p->o.mapping_count++] =
            (struct fs_mapping){slice_of(p->mapping, (size_t)(equals - p->mapping)), equals + 1};
    else if (p->mapping) /* mapping_check will refuse it */
        p->o.mappings[p->o.mapping_count++] = (struct fs_mapping){slice_str(""), ""};
    if (p->local)
        p->o.locals[p->o.local_count++] = p->local;
    p->mapping = p->local = NULL;
    return 0;
}

int fs_options_parse(struct fs_options *o, int argc, char **argv, struct err_text *why)
{
    const struct cli_flags flags = {table, sizeof(table) / sizeof(table[0])};
    struct parsed p = {.o = {.suffix = ".db", .remote = {.cache_mb = "1", .staleness = "0s"}}};
    const struct cli_flag *taken;
    int at = 0;

    while (at < argc && strcmp(argv[at], "--") != 0 && !p.o.help) {
        const enum cli_outcome outcome =
            cli_flag_parse(&flags, argc, (const char *const *)argv, &at, &p, &taken, why);
        if (outcome == CLI_BAD || rule_add(&p, why))
            return ERR_INVALID;
        if (outcome == CLI_REST && p.o.directory)
            return err_set(why, ERR_INVALID, "name one directory, and write -- before a program");
        if (outcome == CLI_REST)
            p.o.directory = argv[at++];
        p.o.help = outcome == CLI_HELP;
    }
    *o = p.o;
    if (at < argc) /* skip the "--" */
        at++;
    o->program = argv + at;
    o->remote.user = text_or(o->remote.user, text_or(getenv("RQLITE_USER"), NULL));
    o->remote.cluster = text_or(o->remote.cluster, text_or(getenv("RQLITE_CLUSTER"), NULL));
    o->remote.timeout = text_or(o->remote.timeout, text_or(getenv("RQLITE_TIMEOUT"), "30s"));
    if (o->remote.url && strstr(o->remote.url, "https://"))
        o->remote.ca_cert = text_or(o->remote.ca_cert, text_or(getenv("RQLITE_CA_CERT"), NULL));
    if (o->help)
        return 0;
    const int rc = staleness_set(o, p.staleness, why);
    return rc ? rc : options_check(o, why);
}

/* ---- names ----------------------------------------------------------------------------------- */

enum { DIGEST_BYTES = 6, READABLE_MAX = WIRE_DATABASE_MAX - 1 - 2 * DIGEST_BYTES };

/* The name begins like the path, for people and for the patterns of permissions. It depends only on
 * the path, so hosts that create the same file at once get the same database. */
static void name_derive(struct slice path, char name[FS_NAME_BYTES])
{
    uint8_t digest[SHA256_DIGEST_LENGTH];
    size_t len = 0;

    for (size_t i = 0; i < path.len && len < READABLE_MAX; i++) {
        uint8_t c = path.data[i];
        if (c >= 'A' && c <= 'Z')
            c |= 0x20;
        if (wire_database_name_is_valid(slice_of(&c, 1)))
            name[len++] = (char)c;
        else if (len > 0 && name[len - 1] != '-')
            name[len++] = '-';
    }
    if (len == 0)
        name[len++] = '_';
    name[len++] = '-';
    (void)SHA256(path.data, path.len, digest);
    *hex_write(slice_of(digest, DIGEST_BYTES), HEX_LOWER, name + len) = '\0';
}

static bool ends_with(const char *text, const char *ending)
{
    return strlen(text) >= strlen(ending) &&
           strcmp(text + strlen(text) - strlen(ending), ending) == 0;
}

/* Returns the --db that has this path or this name, or NULL. */
static const struct fs_mapping *mapping_find(const struct fs_options *o, struct slice path,
                                             const char *name)
{
    for (const struct fs_mapping *m = o->mappings; m < o->mappings + o->mapping_count; m++)
        if (slice_equal(m->path, path) || strcmp(m->name, name) == 0)
            return m;
    return NULL;
}

/* Returns NAME for the path NAME.db; otherwise it is empty. */
static struct slice stem_of(const struct fs_options *o, const char *path)
{
    const struct slice stem = slice_of(path, strcspn(path, "."));

    return wire_database_name_is_valid(stem) && strcmp(path + stem.len, o->suffix) == 0
               ? stem
               : slice_str("");
}

bool fs_options_database(const struct fs_options *o, struct slice path, char name[FS_NAME_BYTES])
{
    const struct fs_mapping *m = mapping_find(o, path, "");
    char text[FS_PATH_BYTES];

    if (m)
        return text_copy(name, FS_NAME_BYTES, slice_str(m->name));
    if (!wire_database_path_is_valid(path) || !text_copy(text, sizeof(text), path) ||
        fs_options_is_local(o, text) || ends_with(text, ".imported") ||
        fs_ending_cut(text) != MOUNT_MAIN)
        return false;
    const struct slice stem = stem_of(o, text);
    if (stem.len > 0)
        (void)text_copy(name, FS_NAME_BYTES, stem);
    else
        name_derive(path, name);
    return !mapping_find(o, path, name);
}

bool fs_options_is_configured(const struct fs_options *o, const char *path)
{
    return mapping_find(o, slice_str(path), "") ||
           (stem_of(o, path).len > 0 && !fs_options_is_local(o, path));
}

bool fs_options_is_declared(const struct fs_options *o, const char *path)
{
    if (mapping_find(o, slice_str(path), ""))
        return true;
    const bool has_ending =
        ends_with(path, o->suffix) ||
        text_is_one_of(slice_str(text_or(strrchr(path, '.'), "none")), ".db .db3 .sqlite .sqlite3");
    return has_ending && !fs_options_is_local(o, path);
}

static bool is_path_of(const struct fs_options *o, const char *path, const char *name)
{
    char found[FS_NAME_BYTES];

    return fs_options_database(o, slice_str(path), found) && strcmp(found, name) == 0;
}

void fs_options_path(const struct fs_options *o, const char *name, struct slice stored,
                     char path[FS_PATH_BYTES])
{
    const struct fs_mapping *m = mapping_find(o, slice_str(""), name);

    (void)text_copy(path, FS_PATH_BYTES, m ? m->path : stored);
    if (is_path_of(o, path, name))
        return;
    (void)snprintf(path, FS_PATH_BYTES, "%s%s", name, o->suffix);
    if (!is_path_of(o, path, name))
        path[0] = '\0';
}

bool fs_options_is_local(const struct fs_options *o, const char *path)
{
    for (size_t i = 0; i < o->local_count; i++)
        if (fnmatch(o->locals[i], path, 0) == 0)
            return true;
    return false;
}

bool fs_options_is_parent(const struct fs_options *o, const char *path)
{
    for (size_t i = 0; i < o->mapping_count; i++) {
        struct slice rest = o->mappings[i].path;
        if (text_take(&rest, path) && text_take(&rest, "/"))
            return true;
    }
    return false;
}

void fs_options_urls(const struct fs_options *o, const char *name, char urls[FS_URLS_BYTES])
{
    size_t len = 0;

    for (struct slice rest = slice_str(o->remote.url); rest.len > 0;) {
        const struct slice url = text_cut(&rest, ',');
        len += (size_t)snprintf(urls + len, FS_URLS_BYTES - len, "%s%.*s/databases%s%s",
                                len ? "," : "", (int)url.len - (url.data[url.len - 1] == '/'),
                                (const char *)url.data, name[0] ? "/" : "", name);
        ASSERT(len < FS_URLS_BYTES);
    }
}
