/* main.c — the shell `rqlite`: start, the loop over inputs, exit status (docs/use/shell.md). */
#include "command.h"
#include "connect.h"
#include "input.h"
#include "interrupt.h"
#include "launch.h"
#include "prompt.h"
#include "query.h"
#include "queue.h"
#include "run.h"
#include "settings.h"
#include "terminal.h"

#include <limits.h>
#include <openssl/crypto.h>
#include <rq/mount_fuse.h>
#include <rq/shell_text/statement.h>
#include <rq/shell_text/width.h>
#include <rq/supervisor.h>
#include <rq/util/text.h>
#include <rq_commit.h>
#include <sqlite3.h>

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

enum { NODE_TIMEOUT_MS = 30 * 1000 }; /* the default of the parameter `timeout` */

#ifndef RQ_BUILD_TIME
#define RQ_BUILD_TIME "unknown"
#endif

/* Scripts may filter the first, which is that of rqlite's shell. */
static const char pipe_banner[] = "Welcome to the rqlite CLI.\nEnter \".help\" for usage hints.\n";
static const char screen_banner[] =
    "Welcome to the shell of rqlited.\nEnter \".help\" for usage hints.\n";

static bool wants_color(const struct options *o, int target)
{
    return !o->no_color && !getenv("NO_COLOR") && isatty(target);
}

static int usage_failure(const struct options *o, const char *lead, const char *text)
{
    bool color = lead[0] && wants_color(o, STDOUT_FILENO);
    (void)fprintf(stderr, "%s%s%s%s\n", color ? "\x1b[31m" : "", lead, color ? "\x1b[0m" : "",
                  text);
    if (isatty(STDERR_FILENO))
        (void)fputs("rqlite -h shows the usage.\n", stderr);
    return o->run_count > 0 ? SESSION_USAGE : 1;
}

/* Returns the exit status. */
static int help_show(const struct options *o)
{
    static char help_option[] = "-h";
    char *asks_for_help[] = {help_option, NULL};
    const char *topic = text_or(o->topic, "");
    struct buf out;

    if (strcmp(topic, "run") == 0)
        return launch_main(asks_for_help);
    if (strcmp(topic, "mount") == 0)
        return mount_fs_main(1, asks_for_help);
    buf_init(&out, 1 << 16);
    if (topic[0] == '\0')
        (void)buf_append_str(&out, options_usage());
    else if (strcmp(topic, "doctor") == 0)
        (void)buf_append_str(&out, command_doctor_usage());
    else if (strcmp(topic, "online") == 0)
        (void)buf_append_str(&out, command_online_usage());
    else if (strcmp(topic, "options") == 0)
        options_list(&out, wants_color(o, STDOUT_FILENO));
    else
        run_help(&out, strcmp(topic, "commands") == 0 ? "" : topic);
    const bool is_known = buf_len(&out) > 0;
    if (is_known)
        (void)fputs(text_terminate(&out), stdout);
    else
        (void)fprintf(stderr, "There is no help about '%s'. Try rqlite -h.\n", topic);
    buf_fini(&out);
    return is_known ? 0 : SESSION_USAGE;
}

/* ---- start ----------------------------------------------------------------------------------- */

/* Applies an option with its dot-command. value NULL: it was not given. */
static void option_apply(struct session *s, const char *command, const char *value)
{
    char line[2 * PATH_MAX];

    if (value && snprintf(line, sizeof(line), "%s %s", command, value) > 0)
        run_text(s, slice_str(line));
}

/* Runs ~/.rqliterc, if it exists. Its errors are shown, but do not end the shell. */
static void startup_file_run(struct session *s)
{
    const char *home = getenv("HOME");
    char path[PATH_MAX];

    if (!home || snprintf(path, sizeof(path), "%s/.rqliterc", home) >= (int)sizeof(path))
        return;
    FILE *f = fopen(path, "rb");
    if (!f)
        return;
    s->input.starting = true;
    run_file(s, f, path);
    s->input.starting = false;
    (void)fclose(f);
    s->outcome = SESSION_GOOD;
    s->input.stopped = false;
}

/* ---- inputs ---------------------------------------------------------------------------------- */

/* Runs the texts of -e and the files of -f, in the order of the command line. */
static void run_arguments(struct session *s, const struct options *o)
{
    s->scripted = true;
    if (o->transaction)
        query_run(s, slice_str("BEGIN"));
    s->transaction.forced = o->transaction;
    for (size_t i = 0; i < o->run_count && session_continues(s); i++) {
        const struct options_run *run = &o->run[i];
        s->input.direct = !run->is_file;
        if (!run->is_file) {
            run_text(s, slice_str(run->text));
            continue;
        }
        FILE *f = strcmp(run->text, "-") == 0 ? stdin : session_open(s, run->text);
        if (f)
            run_file(s, f, run->text);
        if (f && f != stdin)
            (void)fclose(f);
    }
}

/* Ends the transaction of --transaction. */
static void commit_forced(struct session *s)
{
    bool forced = s->transaction.forced;
    const unsigned failures = s->failures;

    s->transaction.forced = false;
    if (forced && !s->input.stopped)
        query_run(s, slice_str("COMMIT"));
    run_failure_locate(s, failures);
}

/* Runs a line or a paste. The settings of a paste end with it, or with its transaction. */
static void run_terminal(struct session *s, struct run_lines *lines, struct slice block)
{
    /* A terminal that does not mark pastes sends them line by line. So a line counts as typed only
     * if no input was waiting before it, and none is waiting after it. */
    bool waited = s->input.waiting;

    s->input.direct = !memchr(block.data, '\n', block.len - 1);
    s->input.waiting = s->input.direct && input_is_waiting();
    s->input.typed = s->input.direct && !waited && !s->input.waiting;
    run_block(s, lines, block);
    /* The rest of a paste that has stopped is not run, so its transaction is incomplete. */
    if (s->input.stopped && !s->input.typed && s->transaction.state != SESSION_TRANSACTION_NONE)
        s->transaction.state = SESSION_TRANSACTION_FAILED;
    s->input.stopped = s->input.stopped && s->input.waiting;
    if (!s->input.waiting && buf_len(&lines->text) == 0 &&
        s->transaction.state == SESSION_TRANSACTION_NONE)
        settings_end(s, (struct session_settings){0});
}

/* Runs standard input, a terminal or a pipe, until it ends or the session stops. */
static void run_input(struct session *s, const struct options *o)
{
    char prompt[PROMPT_MAX];
    struct run_lines lines;
    struct input in;
    struct slice line;

    input_init(&in, s, !o->no_history, wants_color(o, STDOUT_FILENO));
    const bool prompts = in.prompts && !s->batch;
    s->input.past = s->interactive ? &in.past : NULL;
    s->input.stopped = s->input.stopped && !s->interactive;
    s->scripted = !s->interactive;
    run_lines_init(&lines, s->interactive ? NULL : RUN_PIPE_NAME);
    while (s->interactive ? !s->leaving : session_continues(s)) {
        s->input.direct = false;
        /* A dump from a pipe would get a prompt for each row. */
        in.prompts =
            prompts && (s->interactive || s->transaction.state == SESSION_TRANSACTION_NONE);
        prompt_build(s, buf_len(&lines.text) > 0, prompt);
        enum input_event event = input_next(&in, prompt, &line);
        if (event == INPUT_INTERRUPTED) {
            run_lines_clear(&lines);
            (void)printf("\n");
            s->input.stopped = false;
            s->leaving = !s->interactive;
            s->outcome = s->leaving ? SESSION_INTERRUPTED : s->outcome;
        } else if (event == INPUT_FAILED) {
            session_error(s, "standard input cannot be read");
            break;
        } else if (event == INPUT_END) {
            if (!s->interactive)
                run_lines_end(s, &lines);
            else if (buf_len(&lines.text) > 0) /* the connection to the terminal may be lost */
                session_error(s, "the unfinished statement was not sent");
            break;
        } else if (s->interactive) {
            run_terminal(s, &lines, line);
        } else {
            run_block(s, &lines, line);
        }
    }
    commit_forced(s);
    query_abandon(s);
    (void)queue_wait(s);
    if (!s->batch)
        (void)printf("bye~\n");
    run_lines_fini(&lines);
    s->input.past = NULL;
    input_fini(&in);
}

static int shell_run(struct session *s, struct options *o)
{
    s->batch = !o->interactive && (o->batch || o->run_count > 0);
    s->errors = s->batch ? stderr : stdout;
    s->color = wants_color(o, s->batch ? STDERR_FILENO : STDOUT_FILENO);
    s->interactive = isatty(STDIN_FILENO);
    s->pager = s->interactive && !s->batch && isatty(STDOUT_FILENO);
    const char *banner = s->on_screen ? screen_banner : pipe_banner;
    if (!connect_greet(s, s->client, o->quiet ? NULL : banner))
        return o->run_count > 0 ? SESSION_NO_CONNECTION : 1;
    if (s->interactive && !s->batch)
        startup_file_run(s);
    option_apply(s, ".mode", o->mode);
    option_apply(s, ".consistency", o->level);
    if (o->timeout_ms > NODE_TIMEOUT_MS) /* otherwise a node would give up before the shell */
        s->requests.timeout_ms = o->timeout_ms;
    option_apply(s, ".output", o->output);
    if (s->outcome != SESSION_GOOD)
        return o->run_count > 0 ? SESSION_USAGE : 1;
    s->bail = o->bail;
    run_arguments(s, o);
    /* Without -e and -f, --transaction applies to the input from a pipe; run_input commits it. */
    if (o->run_count > 0 || s->interactive)
        commit_forced(s);
    if (o->run_count == 0 || o->interactive)
        run_input(s, o);
    query_abandon(s);
    (void)queue_wait(s);
    settings_end(s, (struct session_settings){0});
    /* Mistakes at a terminal do not count: the user has seen them. */
    return !s->interactive || o->run_count > 0 ? (int)s->outcome : 0;
}

static int online_run(struct session *s, const struct options *o)
{
    s->batch = true;
    s->errors = stderr;
    if (!connect_greet(s, s->client, NULL))
        return SESSION_NO_CONNECTION;
    command_online_main(s, o->online, o->online_count);
    return (int)s->outcome;
}

#if !RQ_HAS_MOUNT
int mount_fs_main(int argc, char **argv)
{
    (void)argc;
    (void)argv;
    (void)fputs("rqlite mount: this command is not supported in this build: it needs Linux, "
                "and a build with -DRQ_WITH_MOUNT=ON\n",
                stderr);
    return SUPERVISOR_FAILED;
}
#endif

#if !RQ_HAS_SUPERVISOR
int supervisor_main(const struct supervisor_config *config)
{
    (void)fprintf(stderr, "rqlite %s: --single is only supported on Linux\n", config->command);
    return SUPERVISOR_FAILED;
}
#endif

int main(int argc, char **argv)
{
    static struct connect_storage storage;
    static struct options o;
    struct session s;
    struct err_text why;

    if (argc > 1 && strcmp(argv[1], "run") == 0)
        return launch_main(argv + 2);
    if (argc > 1 && strcmp(argv[1], "mount") == 0) {
        /* Its threads are detached, and may still use OpenSSL while the process exits. */
        (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
        return mount_fs_main(argc - 2, argv + 2);
    }
    width_locale_init();
    (void)signal(SIGPIPE, SIG_IGN);
    if (options_parse(&o, argc, (const char *const *)argv, &why) != 0)
        return usage_failure(&o, "ERR! ", why.text);
    if (o.help || (o.online_count == 1 && text_is_one_of(slice_str(o.online[0]), "-h --help")))
        return help_show(&o);
    if (o.version) {
        (void)printf("Version %s, commit %s, built on %s\n", RQ_RELEASE, RQ_COMMIT, RQ_BUILD_TIME);
        (void)puts("compatible with rqlite " RQ_VERSION);
        return 0;
    }
    if (connect_address(&o, &storage, &why) != 0)
        return usage_failure(&o, "", why.text);
    session_init(&s);
    s.version = RQ_RELEASE;
    s.raw.all = o.raw;
    s.on_screen = isatty(STDOUT_FILENO) && terminal_is_usable();
    s.style.mode = s.on_screen ? PRINT_TABLE : PRINT_COLUMN;
    int status = 1;
    if (connect_client(&s.client, &o, &storage, &why) != 0) {
        session_error(&s, "%s", why.text);
    } else {
        interrupt_install();
        (void)sqlite3_open(":memory:", &s.parser);
        status = o.online ? online_run(&s, &o) : shell_run(&s, &o);
        (void)sqlite3_close(s.parser);
    }
    client_destroy(s.client);
    session_fini(&s);
    return status;
}
