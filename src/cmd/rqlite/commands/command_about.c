/* command_about.c — dot-commands that print the version, response time and licenses of a node. */
#include "command.h"

#include <time.h>

static void write_line(struct session *s, const char *lead, struct slice text)
{
    (void)buf_append_str(&s->text, lead);
    print_escaped(&s->text, slice_trim(text));
    (void)buf_append_byte(&s->text, '\n');
    session_write(s);
}

void command_version(struct session *s, const struct statement_words *w)
{
    const struct client_request status = {.method = "GET", .path = "status"};
    (void)w;

    write_line(s, "shell ", slice_str(s->version));
    const struct client_reply *reply = session_send(s, &status);
    if (reply)
        write_line(s, "node ", client_reply_version(reply));
}

static double clock_seconds(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

void command_ping(struct session *s, const struct statement_words *w)
{
    const struct client_request readiness = {
        .method = "GET", .path = "readyz", .never_waits = true};
    double begun = clock_seconds();
    (void)w;

    if (session_fetch(s, &readiness))
        (void)printf("%s is ready (%.6f sec)\n", client_address(s->client),
                     clock_seconds() - begun);
}

void command_licenses(struct session *s, const struct statement_words *w)
{
    const struct client_request r = {.method = "GET", .path = "licenses"};
    (void)w;

    const struct client_reply *reply = session_fetch(s, &r);
    if (reply)
        write_line(s, "", buf_slice(&reply->body));
}
