/* command_about.c — dot-commands that print the version, response time and licenses of a node. */
#include "command.h"

#include <time.h>

static const struct client_request readiness = {.method = "GET", .path = "readyz"};

static void write_line(struct session *s, const char *lead, struct slice text)
{
    struct buf out;

    buf_init(&out, SIZE_MAX / 4);
    (void)buf_append_str(&out, lead);
    print_escaped(&out, statement_trim(text));
    (void)buf_append_byte(&out, '\n');
    session_write(s, &out);
    buf_fini(&out);
}

void command_version(struct session *s, const struct statement_words *w)
{
    struct client_reply reply;
    (void)w;

    write_line(s, "shell ", slice_str(s->version));
    buf_init(&reply.body, 0);
    if (session_send(s, &readiness, &reply))
        write_line(s, "node ", slice_str(reply.version[0] ? reply.version : "unknown"));
    buf_fini(&reply.body);
}

static double clock_seconds(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

void command_ping(struct session *s, const struct statement_words *w)
{
    struct client_reply reply;
    double begun = clock_seconds();
    (void)w;

    buf_init(&reply.body, 0);
    if (session_fetch(s, &readiness, &reply))
        (void)printf("%s is ready (%.6f sec)\n", client_address(s->client),
                     clock_seconds() - begun);
    buf_fini(&reply.body);
}

void command_licenses(struct session *s, const struct statement_words *w)
{
    const struct client_request r = {.method = "GET", .path = "licenses"};
    struct client_reply reply;
    (void)w;

    buf_init(&reply.body, 0);
    if (session_fetch(s, &r, &reply))
        write_line(s, "", buf_slice(&reply.body));
    buf_fini(&reply.body);
}
