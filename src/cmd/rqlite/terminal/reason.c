/* reason.c — converts system errors to the texts of rqlite. */
#include "reason.h"

#include <stdio.h>
#include <string.h>

const char *reason_of(int number)
{
    static char text[128];

    if (strerror_r(number, text, sizeof(text)) != 0)
        (void)snprintf(text, sizeof(text), "error %d", number);
    /* Go's texts begin in lower case, unless they begin with an abbreviation. */
    if (text[0] >= 'A' && text[0] <= 'Z' && !(text[1] >= 'A' && text[1] <= 'Z'))
        text[0] = (char)(text[0] - 'A' + 'a');
    return text;
}
