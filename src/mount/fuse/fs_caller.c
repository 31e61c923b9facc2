/* fs_caller.c — notices that the program for which a thread waits has been killed. */
#include "fs_int.h"

static thread_local pid_t caller;

void fs_caller_set(pid_t thread)
{
    caller = thread;
}

/* FUSE reports all signals alike. For a fatal one, the kernel makes SIGKILL pending in each thread. */
bool fs_caller_is_killed(void)
{
    static const char key[] = "\nSigPnd:";
    char path[32], text[4096] = "";

    (void)snprintf(path, sizeof(path), "/proc/%d/status", (int)caller);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    (void)!read(fd, text, sizeof(text) - 1);
    (void)close(fd);
    const char *field = strstr(text, key);
    return field && strtoull(field + strlen(key), NULL, 16) & 1U << (SIGKILL - 1);
}
