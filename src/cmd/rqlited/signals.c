/* signals.c — stops the daemon on some signals, and logs the others. A process that a signal ends
 * by default would leave no line in the log. */
#include <rq/process.h>

#include <rq/db.h>
#include <rq/env_uv.h>
#include <rq/sql/redact.h>

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const struct {
    int number;
    const char *name;   /* as rqlite logs it */
    const char *effect; /* the rest of the log line; NULL: the daemon stops */
} watched[] = {
    {SIGINT, "interrupt", NULL},
    {SIGTERM, "terminated", NULL},
    {SIGQUIT, "quit", NULL},
    {SIGXCPU, "CPU time limit exceeded", NULL},
    {SIGHUP, "hangup", ": reloading credentials, secrets and certificates"},
    {SIGUSR1, "user defined signal 1", ": ignored"},
    {SIGUSR2, "user defined signal 2", ": ignored"},
    {SIGALRM, "alarm clock", ": ignored"},
};

#define FATAL(name) {name, "[rqlited] FATAL: ended by signal " #name "\n"}
static const struct {
    int number;
    const char *line;
} fatal[] = {FATAL(SIGSEGV), FATAL(SIGBUS), FATAL(SIGILL),
             FATAL(SIGFPE),  FATAL(SIGSYS), FATAL(SIGABRT)};

static void received(void *ctx, int number)
{
    struct signals *s = ctx;
    size_t i = 0;

    while (watched[i].number != number)
        i++;
    env_log(s->env, "rqlited", "received signal \"%s\"%s", watched[i].name,
            watched[i].effect ? watched[i].effect : "");
    if (number == SIGHUP)
        daemon_reload(s->daemon);
    if (watched[i].effect)
        return;
    if (s->stops)
        daemon_stop_skip_waits(s->daemon);
    else
        daemon_stop(s->daemon);
    s->stops = true;
}

/* Writes the start of a client's text, which must not begin a new line of the log. */
static void client_text_write(const char *label, struct slice text)
{
    uint8_t shown[2000];
    const size_t len = text.len < sizeof(shown) ? text.len : sizeof(shown);

    for (size_t i = 0; i < len; i++)
        shown[i] = text.data[i] < ' ' || text.data[i] == 0x7F ? ' ' : text.data[i];
    (void)!write(STDERR_FILENO, label, strlen(label));
    (void)!write(STDERR_FILENO, shown, len);
}

/* Logs the SQL that the crashed thread was executing. It runs in a signal handler: no stdio. */
static void statement_report(void)
{
    const struct db_running running = db_running_of_thread();
    char shown[2000];

    if (running.sql.len == 0)
        return;
    client_text_write("[rqlited] FATAL: the thread was executing SQL of the user \"", running.user);
    client_text_write("\": ", slice_str(sql_redact(running.sql, shown, sizeof(shown))));
    (void)!write(STDERR_FILENO, "\n", 1);
}

static void report_timed_out(int number)
{
    (void)number;
    (void)signal(SIGABRT, SIG_DFL);
    abort();
}

/* A signal handler. The default action, which may write a core file, follows when it returns. */
static void crashed(int number)
{
    enum { REPORT_S = 2 }; /* stderr may block */
    size_t i = 0;

    while (fatal[i].number != number)
        i++;
    (void)signal(SIGALRM, report_timed_out);
    (void)alarm(REPORT_S);
    (void)!write(STDERR_FILENO, fatal[i].line, strlen(fatal[i].line));
    statement_report();
    (void)signal(number, SIG_DFL);
    (void)raise(number);
}

void signals_watch(struct signals *s)
{
    const struct sigaction action = {.sa_handler = crashed, .sa_flags = SA_ONSTACK};
    struct sigaction before;

    for (size_t i = 0; i < sizeof(watched) / sizeof(watched[0]); i++)
        env_uv_on_signal(s->env, watched[i].number, received, s);
    /* A handler that a sanitizer has installed stays in place. */
    for (size_t i = 0; i < sizeof(fatal) / sizeof(fatal[0]); i++)
        if (sigaction(fatal[i].number, NULL, &before) == 0 && before.sa_handler == SIG_DFL)
            (void)sigaction(fatal[i].number, &action, NULL);
}
