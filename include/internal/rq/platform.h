/* platform.h — everything that only Linux offers, each with a fallback in libuv and POSIX
 * (internals/runtime.md, "What only Linux has"). Only the libuv driver and the programs use it. Any
 * thread, unless stated otherwise. */
#ifndef RQ_PLATFORM_H
#define RQ_PLATFORM_H

#include <rq/util/err.h>

#include <errno.h>
#include <stddef.h>
#include <stdint.h>

struct flock;
struct sockaddr;
struct stat;

/* Repeats a system call while it fails with EINTR, and returns its result. */
#define PLATFORM_RETRY(call)                                                                       \
    __extension__({                                                                                \
        long result_;                                                                              \
        do                                                                                         \
            result_ = (long)(call);                                                                \
        while (result_ == -1 && errno == EINTR);                                                   \
        result_;                                                                                   \
    })

/* Sends a state such as "READY=1" to systemd, if it has started this process. */
void platform_notify_service_manager(const char *state);

/* Gives a file the mode of `model`, and its owner and group as far as the process may. Errors are ignored,
 * because some file systems have no modes. */
void platform_copy_mode(const char *path, const struct stat *model);

/* ---- processors ------------------------------------------------------------------------------ */

/* Returns the first processor that this thread may use; -1: it has no other, or cannot choose. */
int platform_cpu_to_spare(void);
int platform_thread_id(void); /* of this thread; never 0 */
/* Adds a processor to those that a thread may use, or removes it. Errors are ignored. */
void platform_thread_allow_cpu(int thread, int cpu, bool allowed);

/* ---- idle threads ---------------------------------------------------------------------------- */

/* Threads without work wait in it. Each event wakes one of them. */
struct platform_waiter;
enum platform_event {
    PLATFORM_INTERRUPTED, /* by a signal */
    PLATFORM_WOKEN,       /* by platform_waiter_wake */
    PLATFORM_TIMER,
    PLATFORM_LOOP, /* the event loop has an event */
    PLATFORM_FAILED,
};

/* loop_fd: uv_backend_fd of the event loop. Returns NULL if memory or descriptors are short. */
struct platform_waiter *platform_waiter_create(int loop_fd);
void platform_waiter_destroy(struct platform_waiter *w); /* no thread waits; w may be NULL */
enum platform_event platform_waiter_wait(struct platform_waiter *w);
/* Wakes one thread, now or at its next wait. Several calls can wake a single thread. */
void platform_waiter_wake(struct platform_waiter *w);
/* Returns true if a waiting thread can watch the event loop. If not, one thread must keep the
 * loop, and the next two functions fail. */
bool platform_can_watch_loop(void);
/* on: the next event of the loop, or a pending one, wakes one thread. false: it has failed. */
bool platform_waiter_watch_loop(struct platform_waiter *w, bool on);
/* Wakes one thread at due_ms of uv_hrtime, and replaces the previous time. false: it has failed. */
bool platform_waiter_set_timer(struct platform_waiter *w, uint64_t due_ms);

/* ---- batches of socket transfers; one thread at a time --------------------------------------- */

struct platform_ring;

/* For at most `capacity` transfers at a time. Returns 0, or an error of libuv; UV_ENOTSUP: this
 * operating system has no io_uring. */
int platform_ring_create(unsigned capacity, struct platform_ring **out) MUST_USE;
void platform_ring_destroy(struct platform_ring *r); /* r may be NULL */
/* Adds a send or receive that never waits. bytes and result: borrowed until platform_ring_run
 * returns, which sets *result to the transferred bytes or to an error of libuv. */
void platform_ring_add(struct platform_ring *r, int fd, bool sends, void *bytes, size_t len,
                       int *result);
/* Executes the added transfers. Returns 0, or an error of libuv, after which only
 * platform_ring_destroy is allowed. UV_EIO: the result of a transfer is lost. Any other error: the
 * transfers without a result were not tried. */
int platform_ring_run(struct platform_ring *r) MUST_USE;

/* ---- files: these return 0, or -1 with errno, and repeat interrupted calls ------------------- */

/* Makes data and size durable, also against a power failure. */
int platform_file_sync(int fd);
/* Waits for the data that the previous call has sent to the disk, and sends what was written since.
 * Bytes before the offset may be left out. It promises no durability. A later sync does not report its
 * failure again. */
int platform_file_write_back(int fd, uint64_t offset);
/* Removes the clean pages of the file from the cache, if the system can do that. */
void platform_file_drop_cache(int fd);
/* As env_file_read_ahead. */
void platform_file_read_ahead(int fd, size_t len, uint64_t offset);
/* Like pwrite, without the cache. Returns 0 if the system or the alignment does not allow that. */
long platform_file_write_direct(int fd, const void *src, size_t len, uint64_t offset);
/* Reads all len bytes without waiting for the disk. EAGAIN: not now. EOPNOTSUPP or ENOSYS: not supported. */
int platform_file_read_cached(int fd, void *dst, size_t len, uint64_t offset);
/* Like fcntl with F_SETLK. Where the system can do that, the lock stays when the process closes
 * another descriptor of the file. */
int platform_file_lock(int fd, struct flock *range);
/* As env_file_is_open_elsewhere. */
bool platform_file_is_open_elsewhere(int fd);
/* A child of fork() does not get this mapping, if the system can prevent that. */
void platform_mapping_omit_from_forks(void *start, size_t len);

/* ---- facts ----------------------------------------------------------------------------------- */

const char *platform_name(void);                     /* static: "linux", "darwin" or "freebsd" */
int64_t platform_modified_ns(const struct stat *st); /* Unix time of the last write */
/* Returns the six bytes of an Ethernet address within an address of getifaddrs; NULL: none. */
const uint8_t *platform_hardware_address(const struct sockaddr *a);
/* Returns the memory of this process in bytes: resident and mapped. 0: unknown. */
void platform_memory(uint64_t *resident, uint64_t *mapped);
/* Returns the number of open descriptors of this process; 0: unknown. */
uint64_t platform_descriptor_count(void);

#endif
