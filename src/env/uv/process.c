/* process.c — what belongs to the process: environment variables, files of the operator, standard
 * output, and waiting in a job. */
#include "env_uv_int.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { READ_STEP_BYTES = 16 * 1024 };

/* The program changes no variable after it has created its environment. */
const char *uv_env_variable(struct env *e, const char *name)
{
    (void)e;
    return getenv(name);
}

static int load_failed(const char *call, const char *path, struct err_text *why)
{
    char text[128];
    int number = errno;

    return err_set(why, uv_env_file_error(number), "%s %s: %s", call, path,
                   uv_env_errno_text(number, text, sizeof(text)));
}

int uv_env_file_load(struct env *e, const char *path, struct buf *out, struct err_text *why)
{
    uint8_t bytes[READ_STEP_BYTES];
    int fd, rc = 0;

    (void)e;
    do
        fd = open(path, O_RDONLY | O_CLOEXEC);
    while (fd < 0 && errno == EINTR);
    if (fd < 0)
        return load_failed("open", path, why);
    for (ssize_t got; rc == 0 && (got = read(fd, bytes, sizeof(bytes))) != 0;) {
        if (got < 0 && errno != EINTR)
            rc = load_failed("read", path, why);
        else if (got > 0 && buf_append(out, bytes, (size_t)got) != 0)
            rc = err_set(why, out->failed, "read %s: %s", path, err_text_of(out->failed));
    }
    mem_wipe(bytes, sizeof(bytes)); /* it may be a key */
    (void)close(fd);
    return rc;
}

int uv_env_stdout_write(struct env *e, struct slice bytes, const atomic_bool *cancel,
                        struct err_text *why)
{
    struct pollfd fd = {.fd = STDOUT_FILENO, .events = POLLOUT};

    while (bytes.len > 0) {
        if (uv_env_halted(e))
            return err_set(why, ERR_CANCELED, "canceled");
        if (poll(&fd, 1, FETCH_CANCEL_CHECK_MS) <= 0) {
            if (atomic_load(cancel))
                return err_set(why, ERR_CANCELED, "canceled");
            continue;
        }
        /* A write of this size does not block. */
        ssize_t n = write(fd.fd, bytes.data, bytes.len < PIPE_BUF ? bytes.len : PIPE_BUF);
        if (n < 0 && errno != EINTR && errno != EAGAIN)
            return err_set(why, ERR_IO, "cannot write to stdout: errno %d", errno);
        if (n > 0)
            bytes = slice_of(bytes.data + n, bytes.len - (size_t)n);
    }
    return 0;
}

bool uv_env_job_sleep(struct env *e, uint64_t ns, const atomic_bool *cancel)
{
    const uint64_t begin_ns = env_now_ns(e);

    while (!uv_env_halted(e) && (!cancel || !atomic_load(cancel))) {
        uint64_t slept_ns = env_now_ns(e) - begin_ns;
        if (slept_ns >= ns)
            return true;
        uint64_t step_ns = FETCH_CANCEL_CHECK_MS * ENV_MS_NS;
        if (ns - slept_ns < step_ns)
            step_ns = ns - slept_ns;
        /* Not uv_sleep: SQLite waits for microseconds. */
        (void)nanosleep(&(struct timespec){.tv_nsec = (long)step_ns}, NULL);
    }
    return false;
}
