/* confirm.c — prints the question of .confirm and reads the answer. */
#include "confirm.h"

#include "interrupt.h"

#include <rq/util/text.h>

#include <termios.h>
#include <unistd.h>

enum { ANSWER_BYTES = 8 };

/* Reads a line, of which it keeps the start. Returns false at the end of the input, or after Ctrl-C. */
static bool answer_read(char answer[ANSWER_BYTES])
{
    size_t len = 0;
    int c = getchar();

    for (; c != EOF && c != '\n'; c = getchar())
        if (len < ANSWER_BYTES - 1)
            answer[len++] = (char)c;
    answer[len] = '\0';
    return c != EOF;
}

/* There is no default answer. The rest of a slow paste arrives after the question, and none of its
 * lines may run if one was taken for the answer. */
bool confirm_ask(struct session *s)
{
    char answer[ANSWER_BYTES];

    (void)fflush(stdout);
    (void)tcflush(STDIN_FILENO, TCIFLUSH); /* earlier input is not an answer */
    (void)fputs("This cannot be undone. Continue? [y/n] ", stderr);
    bool is_answered = answer_read(answer);
    while (is_answered && !text_is_one_of(slice_trim(slice_str(answer)), "y yes n no")) {
        (void)fputs("That line was ignored. Continue? [y/n] ", stderr);
        is_answered = answer_read(answer);
    }
    if (is_answered && text_is_one_of(slice_trim(slice_str(answer)), "y yes"))
        return true;
    if (!is_answered) {
        clearerr(stdin);
        if (s->input.direct && s->read_depth == 0)
            interrupt_clear(); /* in a script, Ctrl-C stays pending and ends the script too */
        (void)fputc('\n', stderr);
    }
    session_error(s, "canceled, nothing was sent");
    return false;
}

bool confirm_applies(const struct session *s)
{
    return s->input.confirm && s->input.typed;
}
