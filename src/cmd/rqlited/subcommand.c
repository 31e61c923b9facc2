/* subcommand.c — finds the tool that the arguments name, and runs it in a job (subcommand.h). */
#include "subcommand.h"

#include <rq/db.h>
#include <rq/env_uv.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>
#include <rq/util/mem_budget.h>
#include <rq/util/text.h>

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    STATUS_FAILED = 1,
    STATUS_USAGE = 2,
    PATH_BYTES = 4096,
    MEMORY_BYTES = 100 * 1000 * 1000, /* that a tool should stay below; it only tunes malloc */
    PROGRESS_TERMINAL_MS = 200,
    PROGRESS_LINE_MS = 5000,
};

struct common_options {
    bool json, quiet;
};
static const struct subcommand_option common_options[] = {
    {{"json", CLI_BOOL, offsetof(struct common_options, json)}, NULL, "print the result as JSON"},
    {{"quiet", CLI_BOOL, offsetof(struct common_options, quiet)}, NULL, "show no progress"},
};
enum { COMMON_COUNT = sizeof(common_options) / sizeof(common_options[0]) };

struct run {
    struct subcommand_call call;
    const struct subcommand_family *family;
    const struct subcommand *tool;
    struct common_options common;
    struct env_job job;
    atomic_bool cancel;
    bool on_terminal;           /* the standard error is one */
    atomic_bool progress_shown; /* the last line of the terminal is unfinished */
    uint64_t progress_ns;       /* when progress was last shown, or the job began */
    char temp_dir[PATH_BYTES];  /* "": none */
    int rc;
    struct err_text why;
};

static struct run *run_of(struct subcommand_call *call)
{
    return LIST_ENTRY(call, struct run, call);
}

/* ---- help ------------------------------------------------------------------------------------ */

static size_t operand_count(const struct subcommand *tool)
{
    size_t count = 0;

    while (count < SUBCOMMAND_OPERANDS_MAX && tool->operands[count])
        count++;
    return count;
}

static size_t option_count(const struct subcommand *tool)
{
    size_t count = 0;

    while (count < SUBCOMMAND_OPTIONS_MAX && tool->options[count].flag.name)
        count++;
    return count;
}

/* Prints "rqlited data export", for example. */
static void name_print(FILE *to, const struct subcommand_family *family,
                       const struct subcommand *tool)
{
    fprintf(to, "rqlited %s%s%s", family->name, tool->name ? " " : "", text_or(tool->name, ""));
}

static void error_print(const struct run *r, const char *text)
{
    name_print(stderr, r->family, r->tool);
    fprintf(stderr, ": %s\n", text);
}

static void synopsis_print(FILE *to, const char *prefix, const struct subcommand_family *family,
                           const struct subcommand *tool)
{
    fputs(prefix, to);
    name_print(to, family, tool);
    fputs(" [options]", to);
    for (size_t i = 0; i < operand_count(tool); i++)
        fprintf(to, " %s", tool->operands[i]);
    fputc('\n', to);
}

static void family_help_print(FILE *to, const struct subcommand_family *family)
{
    fputs("Usage:\n", to);
    for (size_t i = 0; i < family->count; i++) {
        synopsis_print(to, "  ", family, &family->tools[i]);
        fprintf(to, "      %s\n", family->tools[i].summary);
    }
    fputs("\nAdd -h to a command to see its options.\n", to);
}

static void options_print(const struct subcommand_option *options, size_t count)
{
    for (size_t i = 0; i < count; i++)
        printf("  -%s%s%s\n      %s\n", options[i].flag.name, options[i].value ? " " : "",
               text_or(options[i].value, ""), options[i].meaning);
}

static void tool_help_print(const struct run *r)
{
    synopsis_print(stdout, "Usage: ", r->family, r->tool);
    printf("\n%s\n%s\nOptions, with one dash or two:\n", r->tool->summary,
           text_or(r->tool->details, ""));
    options_print(r->tool->options, option_count(r->tool));
    options_print(common_options, COMMON_COUNT);
}

/* ---- arguments ------------------------------------------------------------------------------- */

/* Parses the option at argv[*at] into the struct of the tool, or into the common one. */
static enum cli_outcome option_parse(struct run *r, int argc, const char *const *argv, int *at,
                                     void *options)
{
    const char *name = argv[*at] + strspn(argv[*at], "-");
    struct cli_flag table[SUBCOMMAND_OPTIONS_MAX];
    const struct cli_flags own = {table, option_count(r->tool)};
    const struct cli_flag *taken;

    for (size_t i = 0; i < COMMON_COUNT; i++) {
        const struct cli_flags common = {&common_options[i].flag, 1};
        if (cli_flag_find(common.table, 1, name, strcspn(name, "=")))
            return cli_flag_parse(&common, argc, argv, at, &r->common, &taken, &r->why);
    }
    for (size_t i = 0; i < own.count; i++)
        table[i] = r->tool->options[i].flag;
    const enum cli_outcome outcome = cli_flag_parse(&own, argc, argv, at, options, &taken, &r->why);
    return outcome == CLI_STORED && cli_flag_refuse_empty(taken, options, &r->why) != 0 ? CLI_BAD
                                                                                        : outcome;
}

/* Returns CLI_STORED, CLI_HELP, or CLI_BAD with r->why. */
static enum cli_outcome arguments_parse(struct run *r, int argc, const char *const *argv,
                                        void *options)
{
    bool only_operands = false;
    size_t count = 0;

    for (int at = 0; at < argc;) {
        const char *arg = argv[at];
        if (!only_operands && arg[0] == '-' && arg[1] != '\0') {
            const enum cli_outcome outcome = option_parse(r, argc, argv, &at, options);
            if (outcome == CLI_HELP || outcome == CLI_BAD)
                return outcome;
            only_operands = outcome == CLI_REST; /* it was "--" */
        } else if (count == operand_count(r->tool) || arg[0] == '\0') {
            err_set(&r->why, ERR_INVALID, "unexpected argument \"%s\"", arg);
            return CLI_BAD;
        } else {
            r->call.operands[count++] = argv[at++];
        }
    }
    if (count == operand_count(r->tool))
        return CLI_STORED;
    err_set(&r->why, ERR_INVALID, "%s is missing", r->tool->operands[count]);
    return CLI_BAD;
}

/* ---- output ---------------------------------------------------------------------------------- */

static void progress_erase(struct run *r)
{
    if (atomic_exchange(&r->progress_shown, false))
        fputs("\r\033[K", stderr);
}

void subcommand_progress(struct subcommand_call *call, const char *step, uint64_t done,
                         uint64_t total)
{
    struct run *r = run_of(call);
    const uint64_t now_ns = env_now_ns(call->env);
    const uint64_t period_ms = r->on_terminal ? PROGRESS_TERMINAL_MS : PROGRESS_LINE_MS;

    if (r->common.quiet || now_ns - r->progress_ns < period_ms * ENV_MS_NS)
        return;
    r->progress_ns = now_ns;
    (void)fflush(stdout);
    progress_erase(r);
    fputs(step, stderr);
    if (total > 0)
        fprintf(stderr, ": %.0f%%", 100.0 * (double)done / (double)total);
    if (r->on_terminal)
        atomic_store(&r->progress_shown, true);
    else
        fputc('\n', stderr);
}

void subcommand_print(struct subcommand_call *call, const char *fmt, ...)
{
    va_list args;

    if (call->json)
        return;
    progress_erase(run_of(call));
    va_start(args, fmt);
    (void)vprintf(fmt, args);
    va_end(args);
}

static void log_line(void *ctx, enum env_log_level level, const char *text)
{
    (void)level;
    progress_erase(ctx);
    fprintf(stderr, "%s\n", text);
}

/* Ends the output, and returns the exit status. */
static int result_print(struct run *r)
{
    const char *error = text_or(r->why.text, err_text_of(r->rc));
    struct json_writer *w = r->call.json;

    progress_erase(r);
    if (w) {
        json_put_bool(w, "ok", r->rc == 0);
        if (r->rc != 0)
            json_put_text(w, "error", error);
        json_object_end(w);
        puts(text_terminate(w->out));
    }
    const bool printed = fflush(stdout) == 0 && !ferror(stdout) && !(w && w->out->failed);
    if (r->rc == 0 && printed)
        return 0;
    error_print(r, r->rc != 0 ? error : "cannot write the result");
    return STATUS_FAILED;
}

/* ---- the temporary folder -------------------------------------------------------------------- */

int subcommand_temp_dir(struct subcommand_call *call, const char *parent, const char **out,
                        struct err_text *why)
{
    struct run *r = run_of(call);

    ASSERT(r->temp_dir[0] == '\0');
    /* Not /tmp, which is often in memory: the folder may get whole databases. */
    parent = text_or(parent, text_or(env_variable(call->env, "TMPDIR"), "/var/tmp"));
    (void)snprintf(r->temp_dir, sizeof(r->temp_dir), "%s/rqlited-tmp-XXXXXX", parent);
    *out = mkdtemp(r->temp_dir);
    if (*out)
        return 0;
    r->temp_dir[0] = '\0';
    return err_set(why, ERR_IO, "cannot create a temporary folder in %s: %s", parent,
                   strerror(errno));
}

struct folder {
    struct env *env;
    const char *path;
};

static void folder_remove(struct env *e, const char *path);

static bool entry_remove(void *ctx, const char *name, const struct env_file_facts *facts)
{
    const struct folder *folder = ctx;
    char path[PATH_BYTES];

    if (snprintf(path, sizeof(path), "%s/%s", folder->path, name) >= (int)sizeof(path))
        return true;
    if (facts->kind == ENV_KIND_DIRECTORY)
        folder_remove(folder->env, path);
    else
        (void)!env_file_remove(folder->env, path);
    return true;
}

static void folder_remove(struct env *e, const char *path)
{
    int rc = env_dir_scan(e, path, entry_remove, &(struct folder){e, path});

    if (rc == 0)
        rc = env_dir_remove(e, path);
    if (rc != 0 && rc != ERR_NOT_FOUND)
        env_warn(e, "rqlited", "cannot remove the temporary folder %s", path);
}

/* ---- the job --------------------------------------------------------------------------------- */

static void job_run(struct env_job *j)
{
    struct run *r = LIST_ENTRY(j, struct run, job);

    r->progress_ns = env_now_ns(r->call.env);
    r->rc = r->family->uses_sqlite ? db_version_check(r->call.env, &r->why) : 0;
    if (r->rc == 0)
        r->rc = r->tool->run(&r->call, &r->why);
    if (r->temp_dir[0] != '\0')
        folder_remove(r->call.env, r->temp_dir);
}

static void job_done(struct env_job *j)
{
    env_uv_stop(LIST_ENTRY(j, struct run, job)->call.env);
}

/* The first signal lets the tool remove its files. The second does not wait for a disk that hangs. */
static void interrupted(void *ctx, int number)
{
    struct run *r = ctx;

    (void)number;
    if (atomic_exchange(&r->cancel, true))
        _exit(STATUS_FAILED);
}

static void job_execute(struct run *r)
{
    const struct env_uv_config config = {.log = {.level = ENV_LOG_WARN, .line = log_line, .ctx = r},
                                         .read_threads = 1};

    mem_tune(MEMORY_BYTES);
    r->rc = db_library_init(false);
    if (r->rc == 0)
        r->rc = env_uv_create(&config, &r->call.env, &r->why);
    if (r->rc != 0)
        return;
    env_uv_on_signal(r->call.env, SIGINT, interrupted, r);
    env_uv_on_signal(r->call.env, SIGTERM, interrupted, r);
    if (signal(SIGHUP, SIG_IGN) != SIG_IGN) /* nohup(1) must keep its effect */
        env_uv_on_signal(r->call.env, SIGHUP, interrupted, r);
    r->job = (struct env_job){.run = job_run, .done = job_done};
    env_job_submit(r->call.env, ENV_LANE_READ, &r->job);
    env_uv_run(r->call.env);
    env_uv_destroy(r->call.env);
}

static int tool_main(const struct subcommand_family *family, const struct subcommand *tool,
                     int argc, const char *const *argv)
{
    void *options = mem_must_zalloc(tool->options_bytes);
    struct run r = {.call = {.options = options, .cancel = &r.cancel},
                    .family = family,
                    .tool = tool,
                    .on_terminal = isatty(STDERR_FILENO) == 1};
    const enum cli_outcome outcome = arguments_parse(&r, argc, argv, options);
    struct json_writer writer;
    struct buf text;
    int status = 0;

    if (outcome == CLI_HELP) {
        tool_help_print(&r);
    } else if (outcome == CLI_BAD) {
        error_print(&r, r.why.text);
        synopsis_print(stderr, "Usage: ", family, tool);
        status = STATUS_USAGE;
    } else {
        buf_init(&text, SIZE_MAX / 2);
        json_writer_init(&writer, &text, true, 0);
        json_object_begin(&writer);
        r.call.json = r.common.json ? &writer : NULL;
        job_execute(&r);
        status = result_print(&r);
        buf_fini(&text);
    }
    mem_free(options);
    return status;
}

/* A node accepts no argument after its data directory, so only one valid command of a node is taken:
 * `rqlited recover`, which would create a cluster when its operator wants to recover one. */
bool subcommand_main(const struct subcommand_family *const *families, int argc,
                     const char *const *argv, int *status)
{
    if (argc < 2)
        return false;
    while (*families && strcmp((*families)->name, argv[1]) != 0)
        families++;
    const struct subcommand_family *family = *families;
    if (family && !family->tools[0].name) {
        *status = tool_main(family, family->tools, argc - 2, argv + 2);
        return true;
    }
    if (!family || argc < 3)
        return false;
    for (size_t i = 0; i < family->count; i++) {
        if (strcmp(family->tools[i].name, argv[2]) == 0) {
            *status = tool_main(family, &family->tools[i], argc - 3, argv + 3);
            return true;
        }
    }
    if (text_is_one_of(slice_str(argv[2]), "-h --h -help --help help")) {
        family_help_print(stdout, family);
        *status = 0;
        return true;
    }
    if (argv[2][0] == '-')
        return false; /* a flag of a node in the wrong place, for which rqlite has a message */
    fprintf(stderr, "rqlited %s: unknown command \"%s\"\n", family->name, argv[2]);
    family_help_print(stderr, family);
    *status = STATUS_USAGE;
    return true;
}
