/* pager.c — runs the pager. */
#include "pager.h"

#include "interrupt.h"
#include "terminal.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

enum { NOT_FOUND = 127 }; /* exit status of a shell for a missing program */

bool pager_show(struct slice text)
{
    const char *program = getenv("PAGER");
    size_t rows = terminal_rows(), lines = 0;

    for (size_t i = 0; i < text.len && lines < rows; i++)
        lines += text.data[i] == '\n';
    if (rows < 2 || lines < rows)
        return false;
    /* Do not wrap long lines, pass colours on, and leave the text on the screen. */
    (void)setenv("LESS", "SRX", 0);
    FILE *pager = popen(program && program[0] ? program : "less", "w");
    if (!pager)
        return false;
    (void)fwrite(text.data, 1, text.len, pager); /* the user may close the pager before the end */
    int status = pclose(pager);
    interrupt_clear(); /* Ctrl-C was meant for the pager */
    return !(WIFEXITED(status) && WEXITSTATUS(status) == NOT_FOUND);
}
