/* contract_syscalls.c — interrupts and shortens system calls, for a run of the contract against the
 * real environment.
 *
 * The functions here have the symbols of the C library, so they also replace its functions for
 * libuv. A call fails with EINTR before it has an effect, or transfers only a part of its bytes. */
#define _GNU_SOURCE /* RTLD_NEXT */
#include "env_contract.h"
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

/* X(name, parameters, arguments) */
#define CALLS_WITHOUT_BYTES(X)                                                                     \
    X(fdatasync, (int fd), (fd))                                                                   \
    X(fsync, (int fd), (fd))                                                                       \
    X(ftruncate, (int fd, off_t size), (fd, size))                                                 \
    X(flock, (int fd, int how), (fd, how))                                                         \
    X(rename, (const char *from, const char *to), (from, to))                                      \
    X(link, (const char *from, const char *to), (from, to))                                        \
    X(unlink, (const char *path), (path))                                                          \
    X(mkdir, (const char *path, mode_t mode), (path, mode))                                        \
    X(chmod, (const char *path, mode_t mode), (path, mode))                                        \
    X(accept4, (int fd, struct sockaddr *from, socklen_t *len, int how), (fd, from, len, how))
#define CALLS_WITH_BYTES(X)                                                                        \
    X(read, (int fd, void *bytes, size_t len), (fd, bytes, len))                                   \
    X(write, (int fd, const void *bytes, size_t len), (fd, bytes, len))                            \
    X(pread, (int fd, void *bytes, size_t len, off_t at), (fd, bytes, len, at))                    \
    X(pwrite, (int fd, const void *bytes, size_t len, off_t at), (fd, bytes, len, at))             \
    X(send, (int fd, const void *bytes, size_t len, int how), (fd, bytes, len, how))
#define CALLS(X) CALLS_WITHOUT_BYTES(X) CALLS_WITH_BYTES(X) X(writev, , ) X(open, , ) X(fcntl, , )

#define ENUM(name, parameters, arguments) CALL_##name,
enum call { CALLS(ENUM) CALL_COUNT };
#define NAME(name, parameters, arguments) #name,
static const char *const names[] = {CALLS(NAME)};

enum fault { FAULT_INTERRUPT, FAULT_SHORT, FAULT_NONE, FAULT_COUNT };

static atomic_bool enabled;
static atomic_uint counts[CALL_COUNT];

/* Each function goes through the faults in turn, so none depends on chance. */
static enum fault next_fault(enum call call)
{
    if (!enabled)
        return FAULT_NONE;
    enum fault fault = (enum fault)(counts[call]++ % FAULT_COUNT);
    if (fault == FAULT_INTERRUPT)
        errno = EINTR;
    return fault;
}

/* The descriptors with which libuv wakes its loop transfer whole records. */
static enum fault next_transfer_fault(enum call call, int fd)
{
    struct stat st;

    bool has_bytes = enabled && fstat(fd, &st) == 0 &&
                     (S_ISREG(st.st_mode) || S_ISSOCK(st.st_mode) || fd <= STDERR_FILENO);
    return has_bytes ? next_fault(call) : FAULT_NONE;
}

#define REAL(name, type, parameters)                                                               \
    ((union {                                                                                      \
         void *symbol;                                                                             \
         type(*function) parameters;                                                               \
     }){dlsym(RTLD_NEXT, #name)}                                                                   \
         .function)
#define REPLACE(name, type, parameters)                                                            \
    __attribute__((visibility("default"))) type replaced_##name parameters __asm__(#name);         \
    type replaced_##name parameters

#define WITHOUT_BYTES(name, parameters, arguments)                                                 \
    REPLACE(name, int, parameters)                                                                 \
    {                                                                                              \
        return next_fault(CALL_##name) == FAULT_INTERRUPT ? -1                                     \
                                                          : REAL(name, int, parameters) arguments; \
    }
CALLS_WITHOUT_BYTES(WITHOUT_BYTES)

#define WITH_BYTES(name, parameters, arguments)                                                    \
    REPLACE(name, ssize_t, parameters)                                                             \
    {                                                                                              \
        enum fault fault = next_transfer_fault(CALL_##name, fd);                                   \
        len -= fault == FAULT_SHORT ? len / 2 : 0;                                                 \
        return fault == FAULT_INTERRUPT ? -1 : REAL(name, ssize_t, parameters) arguments;          \
    }
CALLS_WITH_BYTES(WITH_BYTES)

REPLACE(writev, ssize_t, (int fd, const struct iovec *parts, int count))
{
    enum fault fault = next_transfer_fault(CALL_writev, fd);
    int first = 0;

    if (fault == FAULT_INTERRUPT)
        return -1;
    while (first < count && parts[first].iov_len == 0)
        first++;
    if (fault == FAULT_SHORT && first < count)
        return REAL(write, ssize_t, (int, const void *, size_t))(fd, parts[first].iov_base,
                                                                 (parts[first].iov_len + 1) / 2);
    return REAL(writev, ssize_t, (int, const struct iovec *, int))(fd, parts, count);
}

REPLACE(open, int, (const char *path, int flags, ...))
{
    va_list args;

    va_start(args, flags);
    mode_t mode = flags & O_CREAT ? va_arg(args, mode_t) : 0;
    va_end(args);
    if ((flags & O_CLOEXEC) && next_fault(CALL_open) == FAULT_INTERRUPT) /* not the test's own */
        return -1;
    return REAL(open, int, (const char *, int, ...))(path, flags, mode);
}

/* Like the C library, it passes on a third argument whether there is one or not. */
REPLACE(fcntl, int, (int fd, int command, ...))
{
    va_list args;

    va_start(args, command);
    void *argument = va_arg(args, void *);
    va_end(args);
    if (command == F_OFD_SETLK && next_fault(CALL_fcntl) == FAULT_INTERRUPT)
        return -1;
    return REAL(fcntl, int, (int, int, ...))(fd, command, argument);
}

void contract_syscall_faults_begin(void)
{
    enabled = true;
}

bool contract_syscall_faults_end(void)
{
    bool all = true;

    enabled = false;
    for (int i = 0; i < CALL_COUNT; i++) {
        bool is_used = !RQ_PORTABLE || (i != CALL_fdatasync && i != CALL_fcntl);
        if (is_used && counts[i] <= FAULT_SHORT) {
            (void)fprintf(stderr, "%s() had too few calls for its faults\n", names[i]);
            all = false;
        }
    }
    return all;
}
