/* command_about.c — dot-commands that print the version and the licenses of a node. */
#include "command.h"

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

void command_licenses(struct session *s, const struct statement_words *w)
{
    const struct client_request r = {.method = "GET", .path = "licenses"};
    (void)w;

    const struct client_reply *reply = session_fetch(s, &r);
    if (reply)
        write_line(s, "", buf_slice(&reply->body));
}
