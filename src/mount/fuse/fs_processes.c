/* fs_processes.c — tells applications from tools that copy files (docs/decisions/0092). An application
 * is a process that has taken a lock of SQLite on this mount. */
#include "fs_int.h"

enum { TEXT_BYTES = 1024, START_FIELD = 22, SWEEP_MIN = 64 };

/* The text is empty if the file cannot be read. */
static void proc_read(pid_t id, const char *file, char text[TEXT_BYTES])
{
    (void)snprintf(text, TEXT_BYTES, "/proc/%d/%s", (int)id, file);
    const int fd = open(text, O_RDONLY | O_CLOEXEC);
    const ssize_t got = fd < 0 ? 0 : read(fd, text, TEXT_BYTES - 1);

    text[got > 0 ? got : 0] = '\0';
    fs_close(fd);
}

/* The id is in the low half. Ids are reused, so the high half has the time of the start. */
uint64_t fs_process_of(pid_t thread)
{
    char text[TEXT_BYTES], file[32];

    proc_read(thread, "status", text);
    const char *at = strstr(text, "\nTgid:");
    if (!at)
        return 0;
    const pid_t id = (pid_t)strtol(at + strlen("\nTgid:"), NULL, 10);
    (void)snprintf(file, sizeof(file), "task/%d/stat", (int)id);
    proc_read(id, file, text);
    at = strrchr(text, ')'); /* the end of field 2 (proc(5)) */
    for (int field = 2; at && field < START_FIELD; field++)
        at = strchr(at + 1, ' ');
    return at ? (uint64_t)strtoull(at, NULL, 10) << 32 | (uint32_t)id : 0;
}

static bool is_listed(const struct fs_applications *all, uint64_t process)
{
    for (size_t i = 0; i < all->count; i++)
        if (all->processes[i] == process)
            return true;
    return false;
}

bool fs_process_has_ended(uint64_t process)
{
    return process != 0 && kill((pid_t)(uint32_t)process, 0) != 0 && errno == ESRCH;
}

/* Makes room, and leaves out the processes that have ended. */
static void list_rebuild(struct fs_applications *all)
{
    uint64_t *kept = mem_must_alloc((2 * all->count + SWEEP_MIN) * sizeof(*kept));
    size_t count = 0;

    for (size_t i = 0; i < all->count; i++)
        if (!fs_process_has_ended(all->processes[i]))
            kept[count++] = all->processes[i];
    mem_free(all->processes);
    *all = (struct fs_applications){kept, count, 2 * count + SWEEP_MIN};
}

void fs_process_note_lock(struct fs *fs, uint64_t process)
{
    struct fs_applications *all = &fs->applications;

    pthread_mutex_lock(&fs->mutex);
    if (process && !is_listed(all, process)) {
        if (all->count == all->cap)
            list_rebuild(all);
        all->processes[all->count++] = process;
    }
    pthread_mutex_unlock(&fs->mutex);
}

bool fs_process_is_application(struct fs *fs, uint64_t process)
{
    pthread_mutex_lock(&fs->mutex);
    const bool found = is_listed(&fs->applications, process);
    pthread_mutex_unlock(&fs->mutex);
    return found;
}

/* Their unlink(2) is the same as that of rm, so only the name of the program tells them apart. */
enum fs_tool fs_process_tool(pid_t thread)
{
    static const char *const copying[] = {"bsdtar", "cp", "cpio", "install", "ln", "unzip"};
    static const char *const moving[] = {"bunzip2", "bzip2", "gunzip", "gzip", "mv",
                                         "tar",     "unxz",  "unzstd", "xz",   "zstd"};
    char name[TEXT_BYTES];

    proc_read(thread, "comm", name);
    name[strcspn(name, "\n")] = '\0';
    if (name[0] == '\0') /* /proc does not show it */
        return FS_TOOL_MOVES;
    for (size_t i = 0; i < sizeof(copying) / sizeof(copying[0]); i++)
        if (strcmp(name, copying[i]) == 0)
            return FS_TOOL_COPIES;
    for (size_t i = 0; i < sizeof(moving) / sizeof(moving[0]); i++)
        if (strcmp(name, moving[i]) == 0)
            return FS_TOOL_MOVES;
    return FS_TOOL_NONE;
}
