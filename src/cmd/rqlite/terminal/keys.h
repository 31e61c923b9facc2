/* keys.h — reads bytes from the terminal. Pasted text is enclosed in brackets (ESC[200~ …
 * ESC[201~). Its line ends and tabs are quoted for libedit, so that they are inserted and have no
 * function. */
#ifndef RQ_SHELL_KEYS_H
#define RQ_SHELL_KEYS_H

#include <stddef.h>
#include <stdint.h>

enum { KEYS_BRACKET = 6 }; /* bytes of ESC[200~ */

struct keys {
    uint8_t waiting[KEYS_BRACKET]; /* read, but not returned yet */
    size_t waiting_count;
    bool pasting;
};

/* Makes the terminal put brackets around pasted text, or stops this. */
void keys_brackets(bool on);
/* Reads the next byte. Returns 1; 0 at the end of input; -1 with errno. */
int keys_next(struct keys *k, uint8_t *byte);

#endif
