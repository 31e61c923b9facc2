/* interrupt.c — handles the signal SIGINT. */
#include "interrupt.h"

#include <signal.h>
#include <string.h>

static volatile sig_atomic_t pending;

static void remember(int number)
{
    (void)number;
    pending = 1;
}

static void ignore(int number)
{
    (void)number;
}

static void handle(int number, void (*handler)(int))
{
    struct sigaction action;
    memset(&action, 0, sizeof(action));
    action.sa_handler = handler; /* without SA_RESTART */
    (void)sigaction(number, &action, NULL);
}

void interrupt_install(void)
{
    handle(SIGINT, remember);
}

void interrupt_edit(void)
{
    handle(SIGWINCH, ignore);
    handle(SIGTSTP, SIG_IGN);
    handle(SIGQUIT, SIG_IGN);
}

bool interrupt_pending(void)
{
    return pending != 0;
}

void interrupt_clear(void)
{
    pending = 0;
}
