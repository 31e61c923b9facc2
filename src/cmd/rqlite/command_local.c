/* command_local.c — dot-commands that need no node: texts, directory, history, error log. */
#include "command.h"

#include "history.h"
#include "reason.h"

#include <errno.h>
#include <unistd.h>

void command_print(struct session *s, const struct statement_words *w)
{
    struct buf out;

    buf_init(&out, SIZE_MAX / 4);
    for (size_t i = 0; i < w->count; i++) {
        (void)buf_append_str(&out, i > 0 ? " " : "");
        print_escaped(&out, slice_str(w->words[i]));
    }
    (void)buf_append_byte(&out, '\n');
    session_write(s, &out);
    buf_fini(&out);
}

void command_cd(struct session *s, const struct statement_words *w)
{
    char reason[REASON_MAX];

    if (w->count == 0)
        session_error(s, "please specify a directory");
    else if (chdir(w->all) != 0)
        session_error(s, "cd %s: %s", w->all, reason_of(errno, reason));
}

void command_history(struct session *s, const struct statement_words *w)
{
    struct buf out;

    if (!s->input.past) {
        session_error(s, "there is no history: the input is not a terminal");
        return;
    }
    buf_init(&out, SIZE_MAX / 4);
    past_list(s->input.past, w->all, &out);
    session_write(s, &out);
    buf_fini(&out);
}

void command_log(struct session *s, const struct statement_words *w)
{
    char reason[REASON_MAX];
    FILE *f = NULL;

    if (w->count == 0) {
        session_error(s, "please specify a file for error messages, or 'off'");
        return;
    }
    if (strcmp(w->all, "off") != 0 && (f = fopen(w->all, "ab")) == NULL) {
        session_error(s, "open %s: %s", w->all, reason_of(errno, reason));
        return;
    }
    if (s->log)
        (void)fclose(s->log);
    s->log = f;
}
