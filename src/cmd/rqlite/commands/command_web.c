/* command_web.c — `.web`: opens the web console of the connected node in a browser. The URL has no
 * credentials, because other users can see the arguments of a process. */
#include "command.h"

#include "reason.h"

#include <rq/util/text.h>

#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>

extern char **environ;

static bool has_variable(const char *name)
{
    return text_or(getenv(name), NULL) != NULL;
}

/* Returns 0 or an errno. The browser runs in the background, since it may not end for a long time. */
static int browser_start(char *url)
{
    char shell[] = "/bin/sh", option[] = "-c", script[] = "${BROWSER:-xdg-open} \"$1\" &";
    char *const arguments[] = {shell, option, script, shell, url, NULL};
    pid_t child;

    const int rc = posix_spawn(&child, shell, NULL, NULL, arguments, environ);
    if (rc == 0)
        (void)waitpid(child, NULL, 0);
    return rc;
}

void command_web(struct session *s, const struct statement_words *w)
{
    const struct client_request probe = {.method = "GET", .path = "console/", .never_waits = true};
    char url[2048];

    (void)w;
    if (!session_fetch(s, &probe))
        return;
    if (!text_copy(url, sizeof(url), client_url(s->client))) {
        session_error(s, "the URL of the web console is too long");
        return;
    }
    if (!has_variable("BROWSER") && !has_variable("DISPLAY") && !has_variable("WAYLAND_DISPLAY")) {
        (void)printf("There is no display for a browser. The web console is at %s\n", url);
        return;
    }
    (void)printf("Opening the rqlite web console at %s\n", url);
    (void)fflush(stdout);
    const int rc = browser_start(url);
    if (rc != 0)
        session_error(s, "could not open a browser: %s", reason_of(rc));
}
