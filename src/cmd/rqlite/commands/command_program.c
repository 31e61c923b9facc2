/* command_program.c — dot-commands that start another program. Files and pipes cannot use them,
 * because a hostile server could put such a command into a dump that the user runs later. */
#include "command.h"

#include "interrupt.h"
#include "reason.h"
#include "submit.h"
#include "target.h"

#include <errno.h>
#include <limits.h>
#include <rq/util/text.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

enum { COMMAND_BYTES_MAX = 1 << 16, NOT_STARTED = 127 };

static bool is_allowed(struct session *s, const char *name)
{
    if (s->input.direct && s->read_depth == 0)
        return true;
    session_error(s, "%s starts a program: type it on a terminal, or use -e", name);
    return false;
}

/* Runs a script with sh. argument: its $1, or NULL. Returns false after printing a message. */
static bool script_run(struct session *s, const char *script, const char *argument)
{
    int status = 0;

    (void)fflush(NULL);
    pid_t child = fork();
    if (child == 0) {
        (void)signal(SIGPIPE, SIG_DFL);
        (void)signal(SIGQUIT, SIG_DFL);
        (void)execl("/bin/sh", "sh", "-c", script, "sh", argument, (char *)NULL);
        _exit(NOT_STARTED);
    }
    while (child > 0 && waitpid(child, &status, 0) < 0)
        if (errno != EINTR)
            child = -1;
    if (!s->batch)
        interrupt_clear(); /* Ctrl-C was meant for the program */
    if (child < 0)
        session_error(s, "the program cannot be run: %s", reason_of(errno));
    else if (WIFSIGNALED(status))
        session_error(s, "the program ended with signal %d", WTERMSIG(status));
    else if (status != 0)
        session_error(s, "the program ended with status %d", WEXITSTATUS(status));
    return child > 0 && status == 0;
}

void command_shell(struct session *s, const struct statement_words *w)
{
    char script[COMMAND_BYTES_MAX];

    if (!is_allowed(s, ".shell"))
        return;
    if (w->count == 0)
        session_error(s, "please specify a command");
    else if (!text_copy(script, sizeof(script), w->raw))
        session_error(s, "the command is longer than %d bytes", COMMAND_BYTES_MAX - 1);
    else
        (void)script_run(s, script, NULL);
}

/* Writes the last statement to a new file with mode 0600. Returns false after printing a message.
 */
static bool draft_create(struct session *s, char path[PATH_MAX])
{
    const struct slice sql = buf_slice(&s->last);
    FILE *f = target_temporary(path);

    if (!f) {
        session_error(s, "open %s: %s", path, reason_of(errno));
        return false;
    }
    bool written =
        sql.len == 0 || (fwrite(sql.data, 1, sql.len, f) == sql.len && fputc('\n', f) != EOF);
    if (fclose(f) == 0 && written)
        return true;
    session_error(s, "write %s: not everything could be written", path);
    (void)unlink(path);
    return false;
}

void command_edit(struct session *s, const struct statement_words *w)
{
    char path[PATH_MAX];
    struct buf sql;

    if (w->count > 0) {
        session_error(s, ".edit has no argument: it edits the last statement");
        return;
    }
    if (!is_allowed(s, ".edit") || !draft_create(s, path))
        return;
    buf_init(&sql, SUBMIT_FILE_BYTES_MAX);
    bool edited =
        script_run(s, "exec ${VISUAL:-${EDITOR:-vi}} \"$1\"", path) && submit_load(s, path, &sql);
    (void)unlink(path);
    const struct slice text = slice_trim(buf_slice(&sql));
    if (edited && text.len > 0)
        submit_sql(s, text);
    buf_fini(&sql);
}
