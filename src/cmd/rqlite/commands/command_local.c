/* command_local.c — dot-commands that need no node: texts, directory, history, error log. */
#include "command.h"

#include "history.h"
#include "reason.h"

#include <errno.h>
#include <unistd.h>

void command_print(struct session *s, const struct statement_words *w)
{
    for (size_t i = 0; i < w->count; i++) {
        (void)buf_append_str(&s->text, i > 0 ? " " : "");
        print_escaped(&s->text, slice_str(w->words[i]));
    }
    (void)buf_append_byte(&s->text, '\n');
    session_write(s);
}

void command_cd(struct session *s, const struct statement_words *w)
{
    if (chdir(w->all) != 0)
        session_error(s, "cd %s: %s", w->all, reason_of(errno));
}

void command_history(struct session *s, const struct statement_words *w)
{
    if (!s->input.past) {
        session_error(s, "there is no history: the input is not a terminal");
        return;
    }
    past_list(s->input.past, w->all, &s->text);
    session_write(s);
}

void command_log(struct session *s, const struct statement_words *w)
{
    FILE *f = NULL;

    if (strcmp(w->all, "off") != 0) {
        f = session_create(s, w->all, true);
        if (!f)
            return;
    }
    if (s->log)
        (void)fclose(s->log);
    s->log = f;
}
