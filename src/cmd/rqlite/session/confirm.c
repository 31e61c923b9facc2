/* confirm.c — prints the question of .confirm and reads the answer. */
#include "confirm.h"

#include "interrupt.h"

#include <rq/shell_text/statement.h>

#include <strings.h>
#include <termios.h>
#include <unistd.h>

bool confirm_ask(struct session *s)
{
    char answer[8] = "";
    size_t len = 0;

    (void)fflush(stdout);
    (void)tcflush(STDIN_FILENO, TCIFLUSH); /* earlier input is not an answer */
    (void)fputs("This cannot be undone. Continue? [y/N] ", stderr);
    int c = getchar();
    for (; c != EOF && c != '\n'; c = getchar())
        if (len < sizeof(answer) - 1)
            answer[len++] = (char)c;
    if (c == EOF) {
        clearerr(stdin);
        if (s->input.direct && s->read_depth == 0)
            interrupt_clear(); /* in a script, Ctrl-C stays pending and ends the script too */
        (void)fputc('\n', stderr);
    } else if (strcasecmp(answer, "y") == 0 || strcasecmp(answer, "yes") == 0) {
        return true;
    }
    session_error(s, "canceled, nothing was sent");
    return false;
}

bool confirm_applies(const struct session *s)
{
    return s->input.confirm && s->input.typed && s->transaction.state == SESSION_TRANSACTION_NONE;
}
