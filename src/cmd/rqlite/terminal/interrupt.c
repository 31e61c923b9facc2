/* interrupt.c — handles the signal SIGINT. */
#include "interrupt.h"

#include <signal.h>
#include <string.h>

static atomic_bool pending;

static void remember(int number)
{
    (void)number;
    pending = true;
}

static void ignore(int number)
{
    (void)number;
}

static void handle(int number, void (*handler)(int))
{
    const struct sigaction action = {.sa_handler = handler}; /* without SA_RESTART */
    (void)sigaction(number, &action, NULL);
}

void interrupt_install(void)
{
    handle(SIGINT, remember);
}

void interrupt_terminations(void)
{
    handle(SIGTERM, remember);
    handle(SIGHUP, remember);
}

void interrupt_edit(void)
{
    handle(SIGWINCH, ignore);
    handle(SIGTSTP, SIG_IGN);
    handle(SIGQUIT, SIG_IGN);
}

bool interrupt_pending(void)
{
    return pending;
}

void interrupt_clear(void)
{
    pending = false;
}

const atomic_bool *interrupt_flag(void)
{
    return &pending;
}
