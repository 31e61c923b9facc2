/* main.c — the program: parses the flags, and runs the node of the library with what only the owner
 * of a process may use: signals, limits, standard error and the service manager. Or it runs one of
 * the tools that need no node. */
#include "subcommand.h"

#include <rq/platform.h>
#include <rq/process.h>
#include <rq/util/text.h>

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

/* `rqlited help [WORD]`. word: may be NULL. Returns the exit status. */
static int help_show(const struct subcommand_family *const *families, const char *word)
{
    const char *const asks_tool[] = {"rqlited", word, "-h"};
    struct buf out;
    int status = 0;

    if (!word)
        return fputs(flags_usage(), stdout) < 0;
    if (subcommand_main(families, 3, asks_tool, &status))
        return status;
    buf_init(&out, 1 << 16);
    const bool found =
        flags_describe(&out, strcmp(word, "flags") == 0 ? "" : word + strspn(word, "-"));
    if (found)
        fputs(text_terminate(&out), stdout);
    else
        fprintf(stderr, "No flag is about \"%s\". `rqlited help flags` lists them all.\n", word);
    buf_fini(&out);
    return found ? 0 : 2;
}

/* Logs a line before there is an environment, in the format of env_log. */
static void log_early(const char *text)
{
    char when[32] = "";
    struct tm now;
    const time_t t = time(NULL);
    if (localtime_r(&t, &now))
        strftime(when, sizeof(when), "%Y/%m/%d %H:%M:%S", &now);
    fprintf(stderr, "[rqlited] %s %s\n", when, text);
}

/* Prints the version, the help or the error with which the program ends before it starts a node.
 * Returns the exit status. */
static int outcome_report(enum flags_outcome outcome, const struct err_text *why)
{
    char version[512];

    switch (outcome) {
    case FLAGS_VERSION:
        runner_version_text(version, sizeof(version));
        fputs(version, stderr);
        return 0;
    case FLAGS_HELP:
        fputs(flags_usage(), stderr);
        return 0;
    case FLAGS_SYNTAX:
        fprintf(stderr, "%s\n`rqlited -h` shows the usage, and `rqlited help flags` all flags.\n",
                why->text);
        return 2;
    case FLAGS_REFUSED:
        fprintf(stderr, "fatal: %s\n", why->text);
        return 1;
    case FLAGS_PLAIN:
        fprintf(stderr, "%s\n", why->text);
        return 1;
    case FLAGS_MISSING:
        log_early(why->text);
        return 1;
    case FLAGS_RUN:
        break;
    }
    return 0;
}

/* Creates the files of -cpu-profile, -mem-profile and -trace-profile, which stay empty. These flags
 * exist only for compatibility with rqlite. */
static void profiles_create(const struct flags *f)
{
    const char *const paths[] = {f->cpu_profile, f->mem_profile, f->trace_profile};
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        FILE *file = paths[i][0] != '\0' ? fopen(paths[i], "w") : NULL;
        if (file)
            fclose(file);
    }
}

static void started(void *ctx)
{
    (void)ctx;
    platform_notify_service_manager("READY=1");
}

static void state_changed(void *ctx, const struct daemon_parts *parts)
{
    bool *notified = ctx;

    if (parts->stopping && !*notified) {
        platform_notify_service_manager("STOPPING=1");
        stop_watch_on_stopping();
    }
    *notified = parts->stopping;
}

static int run(const struct flags *f, const struct env_uv_log *log, const char *const *args)
{
    struct runner runner;
    struct descriptors descriptors;
    struct err_text why = {""};
    bool stop_notified = false;
    int status = 1;
    const struct daemon_observer observer = {.changed = state_changed,
                                             .ctx = &stop_notified,
                                             .started = getenv("NOTIFY_SOCKET") ? started : NULL};

    if (runner_init(&runner, f, args, (struct env_uv_config){.log = *log}, &why) != 0)
        return outcome_report(FLAGS_REFUSED, &why);
    mem_tune(runner.config.memory.limit);
    runner.memory_limit_changed = mem_tune;
    profiles_create(f);
    int rc = descriptors_reserve(runner.env, &descriptors, &why);
    if (rc == 0)
        rc = runner_start(&runner, &descriptors, &observer, &why);
    struct signals signals = {.env = runner.env, .daemon = runner.daemon};
    if (rc != 0) {
        env_error(runner.env, "rqlited", "%s", why.text[0] != '\0' ? why.text : err_text_of(rc));
    } else {
        signals_watch(&signals);
        stop_watch_start(runner.env, flags_ms(f->shutdown_timeout));
        status = runner_run(&runner);
        stop_watch_end();
    }
    runner_fini(&runner);
    return status;
}

int main(int argc, char **argv)
{
    static const struct subcommand_family *const families[] = {&backup_tools, &cluster_tools,
                                                               &data_tools, &recover_tool, NULL};
    struct flags flags;
    struct env_uv_log log;
    struct err_text why = {""};
    int status;

    if (subcommand_main(families, argc, (const char *const *)argv, &status))
        return status;
    if (argc > 1 && strcmp(argv[1], "help") == 0)
        return help_show(families, argv[2]);
    enum flags_outcome outcome =
        flags_parse(argc - 1, (const char *const *)argv + 1, runner_path_exists, &flags, &why);
    if (outcome != FLAGS_RUN)
        return outcome_report(outcome, &why);
    if (log_options_of(&flags, &log, &why) != 0)
        return outcome_report(FLAGS_REFUSED, &why);
    if (!log.json)
        banner_print();
    return run(&flags, &log, (const char *const *)argv);
}
