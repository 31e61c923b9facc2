/* banner.c — prints the text at the start (reference/daemon.md, "The log"). */
#include <rq/process.h>

#include <poll.h>
#include <stdio.h>
#include <unistd.h>

void banner_print(void)
{
    static const char banner[] =
        "\n"
        "            _ _ _           _\n"
        "           | (_) |         | |\n"
        "  _ __ __ _| |_| |_ ___  __| |    SQLite, replicated by Raft,\n"
        " | '__/ _` | | | __/ _ \\/ _` |    with an HTTP API.\n"
        " | | | (_| | | | ||  __/ (_| |\n"
        " |_|  \\__, |_|_|\\__\\___|\\__,_|    Compatible with rqlite v10,\n"
        "         | |                      but not affiliated with it.\n"
        "         |_|\n"
        "\n";
    /* After a restart, the pipe of a supervisor may still be full. */
    if (poll(&(struct pollfd){.fd = STDOUT_FILENO, .events = POLLOUT}, 1, 0) == 0)
        return;
    fputs(banner, stdout);
    fflush(stdout);
}
