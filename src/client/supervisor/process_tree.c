/* process_tree.c — kills all descendants of this process. A subreaper inherits their orphans, so no
 * process can leave the tree (prctl(2)). All levels are killed at once, because a process that waits for
 * the mount keeps its children until that call returns. */
#include "supervisor_int.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdlib.h>

enum { DEPTH_MAX = 256, EMPTY_ROUNDS_MAX = 8, PAUSE_MAX_MS = 128 };

struct process {
    pid_t parent; /* 0: none, or the process has ended */
    bool is_zombie;
};

static struct process process_read(pid_t pid)
{
    char path[32], text[512] = "";

    (void)snprintf(path, sizeof(path), "/proc/%d/status", pid);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return (struct process){0};
    (void)!read(fd, text, sizeof(text) - 1);
    (void)close(fd);
    const char *field = strstr(text, "\nPPid:"); /* a line end in the name is escaped */
    return (struct process){.parent = field ? (pid_t)strtol(field + 6, NULL, 10) : 0,
                            .is_zombie = strstr(text, "\nState:\tZ") != NULL};
}

static bool is_below(struct process p, pid_t root)
{
    for (int depth = 0; p.parent > 1 && p.parent != root && depth < DEPTH_MAX; depth++)
        p = process_read(p.parent);
    return p.parent == root;
}

/* The /proc of another PID namespace has other numbers. */
static bool proc_is_usable(void)
{
    char text[16] = "";

    return readlink("/proc/self", text, sizeof(text) - 1) > 0 && strtol(text, NULL, 10) == getpid();
}

/* Returns true if it has killed a process whose end can be awaited. */
static bool round_run(pid_t spared)
{
    DIR *all = proc_is_usable() ? opendir("/proc") : NULL;
    const pid_t self = getpid();
    bool found = false;

    if (!all)
        return false;
    for (const struct dirent *e; (e = readdir(all));) {
        const pid_t pid = (pid_t)strtol(e->d_name, NULL, 10);
        if (pid <= 0 || pid == spared)
            continue;
        const struct process p = process_read(pid);
        /* A zombie is killed too, because its other threads may still run. */
        if (!is_below(p, self) || kill(pid, SIGKILL))
            continue;
        found |= p.parent == self || !p.is_zombie;
        (void)waitpid(pid, NULL, WNOHANG);
    }
    (void)closedir(all);
    return found;
}

static bool has_children(pid_t spared)
{
    siginfo_t child;

    while (!spared && waitpid(-1, NULL, WNOHANG) > 0)
        continue;
    return waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0;
}

bool process_tree_kill(pid_t spared)
{
    int pause_ms = 1;

    /* One round can miss a process that forks and exits meanwhile. */
    for (int empty_rounds = 0; empty_rounds < EMPTY_ROUNDS_MAX;) {
        if (!has_children(spared))
            return true;
        empty_rounds = round_run(spared) ? 0 : empty_rounds + 1;
        (void)poll(NULL, 0, pause_ms);
        if (pause_ms < PAUSE_MAX_MS)
            pause_ms *= 2;
    }
    return false;
}
