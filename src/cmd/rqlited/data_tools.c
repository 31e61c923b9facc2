/* data_tools.c — `rqlited data inspect`, `verify` and `export`
 * (use/disaster.md, "Export the databases of a stopped node"). It keeps nodes out of the directory,
 * and places the exported files. rq/offline.h does the reading. */
#include "data_report.h"
#include "output_folder.h"

#include <rq/util/text.h>

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PATH_BYTES = 4096, FINDINGS_BYTES_MAX = 4 * 1024 * 1024 };

struct options {
    const char *database;
    bool committed, entries;
};

/* ---- the directories ------------------------------------------------------------------------- */

/* Shares the lock that a node takes with env_lock_take, which would need write permission. *fd: -1 if
 * there is no such file, as in some copies. */
static int directory_lock(const char *dir, int *fd, struct err_text *why)
{
    char path[PATH_BYTES];

    if (access(dir, R_OK) != 0)
        return err_set(why, ERR_IO, "cannot read %s: %s", dir, strerror(errno));
    (void)snprintf(path, sizeof(path), "%s/lock", dir);
    *fd = open(path, O_RDONLY | O_CLOEXEC);
    if (*fd < 0 ? errno == ENOENT : flock(*fd, LOCK_SH | LOCK_NB) == 0)
        return 0;
    if (errno != EWOULDBLOCK)
        return err_set(why, ERR_IO, "cannot lock %s: %s", path, strerror(errno));
    return err_set(why, ERR_BUSY,
                   "%s is in use by a running node: stop the node, or get a backup from it", dir);
}

/* path, or its parent, exists. */
static bool is_inside(const char *path, const char *dir)
{
    char *copy = mem_must_strdup(path);
    char *outer = realpath(dir, NULL), *inner = realpath(path, NULL);
    bool inside = false;

    if (!inner)
        inner = realpath(dirname(copy), NULL);
    if (outer && inner) {
        struct slice rest = slice_str(inner);
        inside = text_take(&rest, outer) && (rest.len == 0 || rest.data[0] == '/');
    }
    free(inner);
    free(outer);
    mem_free(copy);
    return inside;
}

static int output_create(struct env *e, const char *output, const char *dir, struct err_text *why)
{
    if (is_inside(output, dir))
        return err_set(why, ERR_INVALID, "%s is inside the data directory: choose another folder",
                       output);
    return output_folder_create(e, output, why);
}

/* ---- the databases --------------------------------------------------------------------------- */

static int databases_choose(struct data_report *r, const char *name, struct err_text *why)
{
    const uint32_t count = offline_node(r->offline)->database_count;

    while (name && r->first < count &&
           strcmp(offline_database(r->offline, r->first)->record.name, name) != 0)
        r->first++;
    if (name && r->first == count)
        return err_set(why, ERR_NO_DATABASE,
                       "there is no database \"%s\": `rqlited data inspect` lists them", name);
    r->end = name ? r->first + 1 : count;
    return 0;
}

/* It is the last file, so it shows that the export has ended. */
static int report_save(const struct data_report *r, const char *output, struct err_text *why)
{
    struct json_writer w;
    struct buf text;

    buf_init(&text, SIZE_MAX / 2);
    json_writer_init(&w, &text, true, 0);
    json_object_begin(&w);
    data_report_write(r, &w);
    json_object_end(&w);
    const int rc = output_folder_finish(r->call->env, output, &text, why);
    buf_fini(&text);
    return rc;
}

/* output: NULL to verify only. */
static int databases_replay(struct data_report *r, const char *output, struct err_text *why)
{
    char part[PATH_BYTES], name[DATA_FILE_NAME_BYTES];
    const char *temp_dir;
    int rc = subcommand_temp_dir(r->call, output, &temp_dir, why);

    if (rc)
        return rc;
    (void)snprintf(part, sizeof(part), "%s/part", temp_dir);
    for (uint32_t i = r->first; rc == 0 && i < r->end; i++) {
        const struct offline_database *d = offline_database(r->offline, i);
        rc = offline_replay(r->offline, i, temp_dir, output ? part : NULL, why);
        if (rc == 0 && output && offline_has_content(d))
            rc = output_folder_add(r->call->env, part, output, data_report_file_name(d, name), why);
    }
    return rc == 0 && output ? report_save(r, output, why) : rc;
}

/* ---- the tools ------------------------------------------------------------------------------- */

static void found(void *ctx, enum offline_finding kind, const char *text)
{
    struct data_report *r = ctx;

    r->problem_count += kind == OFFLINE_PROBLEM;
    (void)buf_append(&r->findings[kind], text, strlen(text) + 1);
}

static void progress(void *ctx, const char *step, uint64_t done, uint64_t total)
{
    subcommand_progress(((struct data_report *)ctx)->call, step, done, total);
}

static int tool_run(struct subcommand_call *call, bool replays, struct err_text *why)
{
    const struct options *options = call->options;
    const char *dir = call->operands[0], *output = call->operands[1];
    struct data_report r = {.call = call,
                            .only_committed = options->committed,
                            .lists_entries = options->entries,
                            .has_files = output != NULL};
    const struct offline_config config = {.env = call->env,
                                          .dir = dir,
                                          .only_committed = options->committed,
                                          .cancel = call->cancel,
                                          .found = found,
                                          .progress = progress,
                                          .ctx = &r};
    int lock = -1;

    buf_init(&r.findings[OFFLINE_NOTE], FINDINGS_BYTES_MAX);
    buf_init(&r.findings[OFFLINE_PROBLEM], FINDINGS_BYTES_MAX);
    int rc = directory_lock(dir, &lock, why);
    rc = rc ? rc : offline_open(&config, &r.offline, why);
    rc = rc ? rc : databases_choose(&r, options->database, why);
    if (rc == 0 && output)
        rc = output_create(call->env, output, dir, why);
    if (rc == 0) {
        rc = replays ? databases_replay(&r, output, why) : 0;
        if (call->json)
            data_report_write(&r, call->json);
        else
            data_report_print(&r);
    }
    if (rc == 0 && r.problem_count > 0)
        rc = err_set(why, ERR_CORRUPT, "%s has %" PRIu64 " problem%s%s%s", dir, r.problem_count,
                     r.problem_count > 1 ? "s" : "", output ? "; what could be saved is in " : "",
                     text_or(output, ""));
    offline_close(r.offline);
    if (lock >= 0)
        (void)close(lock);
    buf_fini(&r.findings[OFFLINE_NOTE]);
    buf_fini(&r.findings[OFFLINE_PROBLEM]);
    return rc;
}

static int inspect_run(struct subcommand_call *call, struct err_text *why)
{
    return tool_run(call, false, why);
}

static int replay_run(struct subcommand_call *call, struct err_text *why)
{
    return tool_run(call, true, why);
}

#define DATABASE_OPTION                                                                            \
    {{"database", CLI_TEXT, offsetof(struct options, database)}, "NAME", "only this database"}
#define ENTRIES_OPTION                                                                             \
    {{"entries", CLI_BOOL, offsetof(struct options, entries)},                                     \
     NULL,                                                                                         \
     "list the entries that are not known to be committed"}

static const struct subcommand tools[] = {
    {
        .name = "inspect",
        .operands = {"DIRECTORY"},
        .summary = "Show the members, the log and the databases of a stopped node.",
        .details = "It does not read the pages of the databases; verify does.\n",
        .options = {DATABASE_OPTION, ENTRIES_OPTION},
        .options_bytes = sizeof(struct options),
        .run = inspect_run,
    },
    {
        .name = "verify",
        .operands = {"DIRECTORY"},
        .summary = "Compare all databases of a stopped node with the checksums in its log.",
        .details = "It builds one database at a time in $TMPDIR, or in /var/tmp.\n"
                   "The exit status is 1 if anything is damaged or missing.\n",
        .options = {DATABASE_OPTION, ENTRIES_OPTION},
        .options_bytes = sizeof(struct options),
        .run = replay_run,
    },
    {
        .name = "export",
        .operands = {"DIRECTORY", "FOLDER"},
        .summary =
            "Save the databases of a stopped node, with the writes in its log, as SQLite files.",
        .details = "FOLDER must be new or empty. It gets NAME.sqlite for each database, and "
                   "databases.json.\n"
                   "From a damaged directory it saves what it can, and the exit status is 1.\n",
        .options = {DATABASE_OPTION,
                    ENTRIES_OPTION,
                    {{"committed", CLI_BOOL, offsetof(struct options, committed)},
                     NULL,
                     "leave those entries out, although clients may have got a success for them"}},
        .options_bytes = sizeof(struct options),
        .run = replay_run,
    },
};

const struct subcommand_family data_tools = {"data", tools, sizeof(tools) / sizeof(tools[0]),
                                             .uses_sqlite = true};
