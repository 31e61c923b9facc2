/* client_agent.c — names the program that asks for the writer, so that /db/writers can show it.
 *
 * It does not read /proc/PID/cmdline: that locks the memory of the program, which may wait for the
 * mount. */
#include "client_http_int.h"

#include <fcntl.h>
#include <rq/util/text.h>
#include <stdio.h>
#include <unistd.h>

enum { STATUS_BYTES = 256, NAME_BYTES = 24 }; /* the needed lines are the first ones */

/* Returns the value of a line in /proc/THREAD/status, stored in `bytes`; empty if there is none. */
static struct slice status_value(int thread, const char *key, char bytes[STATUS_BYTES])
{
    (void)snprintf(bytes, STATUS_BYTES, "/proc/%d/status", thread);
    const int fd = open(bytes, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return slice_str("");
    const ssize_t len = read(fd, bytes, STATUS_BYTES);
    (void)close(fd);
    for (struct slice rest = slice_of(bytes, len > 0 ? (size_t)len : 0); rest.len > 0;) {
        struct slice line = text_cut(&rest, '\n');
        if (text_take(&line, key))
            return line;
    }
    return slice_str("");
}

int client_http_process_of(int thread)
{
    char bytes[STATUS_BYTES];
    uint64_t process;

    return text_number(status_value(thread, "Tgid:\t", bytes), INT32_MAX, &process) ? (int)process
                                                                                    : 0;
}

const char *client_agent_header(struct client_agent *a)
{
    const char *product = a->of_mount ? "rqlite mount" : "librqlite";
    const int thread = a->of_mount ? a->thread : getpid();
    char bytes[STATUS_BYTES], name[NAME_BYTES];

    if (a->header[0] != '\0' && thread == a->described_thread)
        return a->header;
    a->described_thread = thread;
    const int process = client_http_process_of(thread);
    if (process == 0) {
        (void)snprintf(a->header, sizeof(a->header), "User-Agent: %s\r\n", product);
        return a->header;
    }
    (void)text_copy(name, sizeof(name), status_value(process, "Name:\t", bytes));
    for (char *c = name; *c != '\0'; c++)
        if (*c < ' ' || *c > '~')
            *c = '?';
    (void)snprintf(a->header, sizeof(a->header), "User-Agent: %s: %s (pid %d)\r\n", product, name,
                   process);
    return a->header;
}
