/* assert.c — prints a failed assertion or another fatal error, and aborts the process. */
#include <rq/util/assert.h>
#include <rq/util/fatal.h>

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

[[noreturn]] void fatal_abort(const char *text)
{
    enum { OUTPUT_WAIT_MS = 2000 };
    struct pollfd output = {.fd = STDERR_FILENO, .events = POLLOUT};

    if (poll(&output, 1, OUTPUT_WAIT_MS) != 0) {
        (void)fprintf(stderr, "%s\n", text);
        (void)fflush(stderr);
    }
    abort();
}

[[noreturn]] void assert_fail(const char *expr, const char *file, int line, const char *func)
{
    char text[1024];

    (void)snprintf(text, sizeof(text), "ASSERT failed: %s, in %s at %s:%d", expr, func, file, line);
    fatal_abort(text);
}
