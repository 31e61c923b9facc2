/* keys.c — reads typed and pasted bytes from the terminal. */
#include "keys.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { ESCAPE = 0x1b, QUOTE = 0x16 /* Ctrl-V */, SEQUENCE_MS = 20 };

void keys_brackets(bool on)
{
    (void)fputs(on ? "\x1b[?2004h" : "\x1b[?2004l", stdout);
    (void)fflush(stdout);
}

/* An ESC was read: reads further bytes while they can form a bracket. Returns true if they do. */
static bool take_bracket(struct keys *k)
{
    const char *bracket = k->pasting ? "\x1b[201~" : "\x1b[200~";
    struct pollfd more = {.fd = STDIN_FILENO, .events = POLLIN};

    k->waiting[0] = ESCAPE;
    k->waiting_count = 1;
    while (k->waiting_count < KEYS_BRACKET && poll(&more, 1, SEQUENCE_MS) > 0 &&
           read(STDIN_FILENO, k->waiting + k->waiting_count, 1) == 1) {
        k->waiting_count++;
        if (k->waiting[k->waiting_count - 1] != (uint8_t)bracket[k->waiting_count - 1])
            return false;
    }
    if (k->waiting_count < KEYS_BRACKET)
        return false;
    k->waiting_count = 0;
    k->pasting = !k->pasting;
    return true;
}

int keys_next(struct keys *k, uint8_t *byte)
{
    for (;;) {
        if (k->waiting_count > 0) {
            *byte = k->waiting[0];
            k->waiting_count--;
            memmove(k->waiting, k->waiting + 1, k->waiting_count);
            return 1;
        }
        ssize_t got = read(STDIN_FILENO, byte, 1);
        if (got <= 0)
            return (int)got;
        if (*byte == ESCAPE) {
            (void)take_bracket(k);
            continue;
        }
        if (!k->pasting || (*byte >= 0x20 && *byte != 0x7f))
            return 1;
        if (*byte != '\n' && *byte != '\r' && *byte != '\t')
            continue; /* other control characters are removed from pasted text */
        k->waiting[0] = *byte == '\r' ? '\n' : *byte;
        k->waiting_count = 1;
        *byte = QUOTE;
        return 1;
    }
}
