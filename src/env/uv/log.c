/* log.c — writes log lines to stderr, one write(2) per line, so that lines of several threads are
 * not mixed. */
#include "env_uv_int.h"
#include <errno.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

enum { LOG_LINE_BYTES = 4096 };

/* Replaces control characters: client data in a message must not start a new log line. */
static void flatten(char *text, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if ((unsigned char)text[i] < 0x20 || text[i] == 0x7F)
            text[i] = ' ';
}

static size_t at_most(int printed, size_t room)
{
    if (printed < 0)
        return 0;
    return (size_t)printed < room ? (size_t)printed : room - 1;
}

void uv_env_log(struct env *e, const char *component, const char *fmt, va_list args)
{
    char line[LOG_LINE_BYTES];
    struct tm local;
    time_t now = time(NULL);

    (void)e;
    if (!localtime_r(&now, &local))
        memset(&local, 0, sizeof(local));
    size_t room = sizeof(line) - 1; /* one byte for the newline */
    size_t len = at_most(snprintf(line, room, "[%s] %04d/%02d/%02d %02d:%02d:%02d ", component,
                                  local.tm_year + 1900, local.tm_mon + 1, local.tm_mday,
                                  local.tm_hour, local.tm_min, local.tm_sec),
                         room);
    len += at_most(vsnprintf(line + len, room - len, fmt, args), room - len);
    flatten(line, len);
    line[len++] = '\n';
    for (size_t done = 0; done < len;) {
        ssize_t written = write(STDERR_FILENO, line + done, len - done);
        if (written > 0)
            done += (size_t)written;
        else if (written == 0 || errno != EINTR)
            return; /* an error of stderr cannot be reported */
    }
}

const char *uv_env_errno_text(int number, char *text, size_t cap)
{
    if (strerror_r(number, text, cap) != 0)
        (void)snprintf(text, cap, "error %d", number);
    if (text[0] >= 'A' && text[0] <= 'Z')
        text[0] = (char)(text[0] - 'A' + 'a');
    return text;
}

void uv_env_halt(struct env *e, const char *reason)
{
    env_log(e, "rqlited", "FATAL: %s", reason);
    _exit(1);
}
