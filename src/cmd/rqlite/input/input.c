/* input.c — reads lines from the editor or from a pipe. */
#include "input.h"

#include "editor.h"
#include "interrupt.h"
#include "terminal.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { EDIT_COLUMNS_MIN = 10 }; /* minimum width after the prompt */

void input_init(struct input *in, struct session *s, bool history, bool color)
{
    bool from_terminal = isatty(STDIN_FILENO), to_terminal = isatty(STDOUT_FILENO);

    *in = (struct input){.prompts = from_terminal || !to_terminal || !terminal_is_usable()};
    buf_init(&in->edited, SIZE_MAX / 4);
    complete_init(&in->names, s);
    if (!from_terminal)
        return;
    past_init(&in->past, history);
    if (to_terminal && terminal_is_usable())
        in->editor = editor_create(&in->past, color, &in->names);
    if (in->editor)
        interrupt_edit();
}

void input_fini(struct input *in)
{
    editor_destroy(in->editor);
    past_fini(&in->past);
    complete_fini(&in->names);
    buf_fini(&in->edited);
    free(in->line); /* allocated by getline */
}

static enum input_event next_from_editor(struct input *in, const char *prompt, struct slice *line)
{
    complete_forget(&in->names);
    const enum input_event event = editor_next(in->editor, prompt, line);
    if (event != INPUT_LINE)
        return event;
    past_add(&in->past, *line);
    buf_reset(&in->edited, 1 << 16);
    (void)buf_append_slice(&in->edited, *line);
    if (buf_append_byte(&in->edited, '\n') != 0)
        return INPUT_FAILED;
    *line = buf_slice(&in->edited);
    return INPUT_LINE;
}

enum input_event input_next(struct input *in, const char *prompt, struct slice *line)
{
    (void)fflush(stdout);
    if (in->editor && terminal_columns() >= strlen(prompt) + EDIT_COLUMNS_MIN)
        return next_from_editor(in, prompt, line);
    if (in->prompts)
        (void)fputs(prompt, stdout);
    (void)fflush(stdout);
    ssize_t len = getline(&in->line, &in->line_cap, stdin);
    if (interrupt_pending()) {
        interrupt_clear();
        clearerr(stdin);
        return INPUT_INTERRUPTED;
    }
    if (ferror(stdin) || len < 0)
        return feof(stdin) ? INPUT_END : INPUT_FAILED;
    *line = slice_of(in->line, (size_t)len);
    past_add(&in->past, *line);
    return INPUT_LINE;
}

bool input_is_waiting(void)
{
    struct pollfd in = {.fd = STDIN_FILENO, .events = POLLIN};
    return poll(&in, 1, 0) > 0;
}
