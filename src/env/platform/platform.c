/* platform.c — the only file that depends on the operating system. Its first half is for Linux.
 * Its second half uses libuv and POSIX; the CMake option RQ_PORTABLE selects it on Linux too, so
 * that tests can run it. */
#define _GNU_SOURCE /* preadv2, F_OFD_SETLK, liburing.h */
#include <rq/platform.h>

#include <rq/util/assert.h>
#include <rq/util/mem.h>

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>
#include <uv.h>

const char *platform_name(void)
{
#if defined(__APPLE__)
    return "darwin";
#elif defined(__FreeBSD__)
    return "freebsd";
#else
    return "linux";
#endif
}

int64_t platform_modified_ns(const struct stat *st)
{
#if defined(__APPLE__)
    const struct timespec t = st->st_mtimespec;
#else
    const struct timespec t = st->st_mtim;
#endif
    return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

/* A lock of the open file description conflicts with the traditional locks of other processes. */
int platform_file_lock(int fd, struct flock *range)
{
#if defined(F_OFD_SETLK)
    return (int)PLATFORM_RETRY(fcntl(fd, F_OFD_SETLK, range));
#else
    return (int)PLATFORM_RETRY(fcntl(fd, F_SETLK, range));
#endif
}

/* Only the sole user of a file gets a write lease. A process that opens the file meanwhile causes a signal,
 * so that is set to one that is ignored by default. */
bool platform_file_is_open_elsewhere(int fd)
{
#if defined(F_SETLEASE) && defined(F_SETSIG)
    if (fcntl(fd, F_SETSIG, SIGURG) != 0)
        return false;
    if (fcntl(fd, F_SETLEASE, F_WRLCK) != 0)
        return errno == EAGAIN;
    (void)fcntl(fd, F_SETLEASE, F_UNLCK);
#else
    (void)fd;
#endif
    return false;
}

void platform_file_read_ahead(int fd, size_t len, uint64_t offset)
{
#if defined(POSIX_FADV_WILLNEED)
    (void)posix_fadvise(fd, (off_t)offset, (off_t)len, POSIX_FADV_WILLNEED);
#else
    (void)fd;
    (void)len;
    (void)offset;
#endif
}

void platform_mapping_omit_from_forks(void *start, size_t len)
{
#if defined(MADV_DONTFORK)
    (void)madvise(start, len, MADV_DONTFORK);
#else
    (void)start;
    (void)len;
#endif
}

#if defined(__linux__) && !defined(RQ_PORTABLE)

#include <dirent.h>
#include <liburing.h>
#include <linux/if_packet.h>
#include <sched.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>

/* ---- Linux: processors ----------------------------------------------------------------------- */

int platform_cpu_to_spare(void)
{
    cpu_set_t set;
    size_t cpu = 0;

    if (sched_getaffinity(0, sizeof(set), &set) != 0 || CPU_COUNT(&set) < 2)
        return -1;
    while (!CPU_ISSET(cpu, &set))
        cpu++;
    return (int)cpu;
}

int platform_thread_id(void)
{
    static thread_local int id; /* allowed global: it saves a system call for each job */

    if (id == 0)
        id = (int)syscall(SYS_gettid);
    return id;
}

void platform_thread_allow_cpu(int thread, int cpu, bool allowed)
{
    cpu_set_t set;

    if (sched_getaffinity(thread, sizeof(set), &set) != 0)
        return;
    if (allowed)
        CPU_SET((size_t)cpu, &set);
    else
        CPU_CLR((size_t)cpu, &set);
    (void)sched_setaffinity(thread, sizeof(set), &set);
}

/* ---- Linux: idle threads --------------------------------------------------------------------- */

struct platform_waiter {
    int poll_fd, wake_fd, timer_fd, loop_fd;
};

static bool watch(struct platform_waiter *w, int operation, int fd, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.fd = fd};

    return epoll_ctl(w->poll_fd, operation, fd, &event) == 0;
}

struct platform_waiter *platform_waiter_create(int loop_fd)
{
    struct platform_waiter *w = mem_alloc(sizeof(*w));

    if (!w)
        return NULL;
    w->poll_fd = epoll_create1(EPOLL_CLOEXEC);
    w->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    w->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    w->loop_fd = loop_fd;
    /* Edge-triggered: each write or expiry wakes one thread, and nothing has to be read. */
    if (watch(w, EPOLL_CTL_ADD, w->wake_fd, EPOLLIN | EPOLLET) &&
        watch(w, EPOLL_CTL_ADD, w->timer_fd, EPOLLIN | EPOLLET) &&
        watch(w, EPOLL_CTL_ADD, loop_fd, EPOLLONESHOT))
        return w;
    platform_waiter_destroy(w);
    return NULL;
}

void platform_waiter_destroy(struct platform_waiter *w)
{
    if (!w)
        return;
    (void)close(w->timer_fd);
    (void)close(w->wake_fd);
    (void)close(w->poll_fd);
    mem_free(w);
}

enum platform_event platform_waiter_wait(struct platform_waiter *w)
{
    struct epoll_event event;
    int count = epoll_wait(w->poll_fd, &event, 1, -1);

    if (count != 1)
        return count == 0 || errno == EINTR ? PLATFORM_INTERRUPTED : PLATFORM_FAILED;
    if (event.data.fd == w->wake_fd)
        return PLATFORM_WOKEN;
    if (event.data.fd == w->timer_fd)
        return PLATFORM_TIMER;
    return PLATFORM_LOOP;
}

void platform_waiter_wake(struct platform_waiter *w)
{
    (void)eventfd_write(w->wake_fd, 1);
}

bool platform_can_watch_loop(void)
{
    return true;
}

bool platform_waiter_watch_loop(struct platform_waiter *w, bool on)
{
    return watch(w, EPOLL_CTL_MOD, w->loop_fd, on ? EPOLLIN | EPOLLONESHOT : EPOLLONESHOT);
}

bool platform_waiter_set_timer(struct platform_waiter *w, uint64_t due_ms)
{
    const struct itimerspec at = {.it_value = {.tv_sec = (time_t)(due_ms / 1000),
                                               .tv_nsec = (long)(due_ms % 1000 * 1000000)}};

    return timerfd_settime(w->timer_fd, TFD_TIMER_ABSTIME, &at, NULL) == 0;
}

/* ---- Linux: io_uring(7) ---------------------------------------------------------------------- */

struct platform_ring {
    struct io_uring queue;
    int count; /* of added transfers */
};

int platform_ring_create(unsigned capacity, struct platform_ring **out)
{
    struct platform_ring *r = mem_zalloc(sizeof(*r));
    /* The flag also excludes kernels before 5.18. */
    int rc = r ? io_uring_queue_init(capacity, &r->queue, IORING_SETUP_SUBMIT_ALL) : UV_ENOMEM;

    if (rc != 0)
        mem_free(r);
    else
        *out = r;
    return rc;
}

void platform_ring_destroy(struct platform_ring *r)
{
    if (r)
        io_uring_queue_exit(&r->queue);
    mem_free(r);
}

/* With MSG_DONTWAIT a transfer ends within platform_ring_run. So the kernel keeps no buffer and no
 * socket afterwards, and the next batch may come from another thread. */
void platform_ring_add(struct platform_ring *r, int fd, bool sends, void *bytes, size_t len,
                       int *result)
{
    struct io_uring_sqe *request = io_uring_get_sqe(&r->queue);

    ASSERT(request);
    if (sends)
        io_uring_prep_send(request, fd, bytes, len, MSG_DONTWAIT | MSG_NOSIGNAL);
    else
        io_uring_prep_recv(request, fd, bytes, len, MSG_DONTWAIT);
    io_uring_sqe_set_data(request, result);
    r->count++;
}

static bool result_take(struct io_uring *queue)
{
    struct io_uring_cqe *done;
    int rc;

    do
        rc = io_uring_wait_cqe(queue, &done);
    while (rc == UV_EINTR);
    if (rc != 0)
        return false;
    bool temporary = done->res == UV_EINTR || done->res == UV_ENOBUFS || done->res == UV_ENOMEM;
    *(int *)io_uring_cqe_get_data(done) = temporary ? UV_EAGAIN : done->res;
    io_uring_cqe_seen(queue, done);
    return true;
}

int platform_ring_run(struct platform_ring *r)
{
    int count = r->count, submitted = io_uring_submit(&r->queue);

    r->count = 0;
    for (int i = 0; i < submitted; i++)
        if (!result_take(&r->queue))
            return UV_EIO;
    if (submitted < 0)
        return submitted;
    return submitted < count ? UV_ENOMEM : 0;
}

/* ---- Linux: files and facts ------------------------------------------------------------------ */

/* fdatasync also stores the new size of a file that has grown, because POSIX requires what is
 * necessary to read the data. */
int platform_file_sync(int fd)
{
    return (int)PLATFORM_RETRY(fdatasync(fd));
}

int platform_file_write_back(int fd, uint64_t offset)
{
    int rc = (int)PLATFORM_RETRY(
        sync_file_range(fd, (off_t)offset, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE));

    /* Sandboxes may lack or forbid the call. */
    return rc != 0 && (errno == ENOSYS || errno == EPERM) ? platform_file_sync(fd) : rc;
}

void platform_file_drop_cache(int fd)
{
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
}

long platform_file_write_direct(int fd, const void *src, size_t len, uint64_t offset)
{
    const int flags = fcntl(fd, F_GETFL);

    if (flags < 0 || fcntl(fd, F_SETFL, flags | O_DIRECT) != 0)
        return 0;
    const long written = PLATFORM_RETRY(pwrite(fd, src, len, (off_t)offset));
    const int error = errno;
    if (fcntl(fd, F_SETFL, flags) != 0)
        return -1;
    errno = error;
    return written < 0 && error == EINVAL ? 0 : written;
}

int platform_file_read_cached(int fd, void *dst, size_t len, uint64_t offset)
{
    const struct iovec part = {.iov_base = dst, .iov_len = len};
    const long got = PLATFORM_RETRY(preadv2(fd, &part, 1, (off_t)offset, RWF_NOWAIT));

    if (got >= 0)
        errno = EAGAIN;
    return got == (long)len ? 0 : -1;
}

const uint8_t *platform_hardware_address(const struct sockaddr *a)
{
    const struct sockaddr_ll *link = (const void *)a;

    return a->sa_family == AF_PACKET && link->sll_halen == 6 ? link->sll_addr : NULL;
}

void platform_memory(uint64_t *resident, uint64_t *mapped)
{
    unsigned long long pages_mapped = 0, pages_resident = 0;
    uint64_t page = (uint64_t)sysconf(_SC_PAGESIZE);
    /* Generated by the kernel, so it never waits for a disk. */
    FILE *f = fopen("/proc/self/statm", "re");
    if (f && fscanf(f, "%llu %llu", &pages_mapped, &pages_resident) != 2)
        pages_mapped = pages_resident = 0;
    if (f)
        fclose(f);
    *resident = pages_resident * page;
    *mapped = pages_mapped * page;
}

/* Since Linux 6.2 the size of the directory is that number. */
uint64_t platform_descriptor_count(void)
{
    static const char path[] = "/proc/self/fd";
    uint64_t count = 0;
    struct stat st;

    if (stat(path, &st) == 0 && st.st_size > 0)
        return (uint64_t)st.st_size;
    DIR *dir = opendir(path);
    if (!dir)
        return 0;
    for (const struct dirent *entry; (entry = readdir(dir));)
        count += entry->d_name[0] != '.';
    (void)closedir(dir);
    return count - 1; /* without that of `dir` */
}

#else

/* ---- libuv and POSIX ------------------------------------------------------------------------- */

int platform_cpu_to_spare(void)
{
    return -1;
}

int platform_thread_id(void)
{
    return 1;
}

void platform_thread_allow_cpu(int thread, int cpu, bool allowed)
{
    (void)thread;
    (void)cpu;
    (void)allowed;
}

struct platform_waiter {
    uv_mutex_t mutex;
    uv_cond_t changed;
    bool woken;
};

struct platform_waiter *platform_waiter_create(int loop_fd)
{
    struct platform_waiter *w = mem_zalloc(sizeof(*w));

    (void)loop_fd;
    if (w && uv_mutex_init(&w->mutex) == 0) {
        if (uv_cond_init(&w->changed) == 0)
            return w;
        uv_mutex_destroy(&w->mutex);
    }
    mem_free(w);
    return NULL;
}

void platform_waiter_destroy(struct platform_waiter *w)
{
    if (!w)
        return;
    uv_cond_destroy(&w->changed);
    uv_mutex_destroy(&w->mutex);
    mem_free(w);
}

enum platform_event platform_waiter_wait(struct platform_waiter *w)
{
    uv_mutex_lock(&w->mutex);
    while (!w->woken)
        uv_cond_wait(&w->changed, &w->mutex);
    w->woken = false;
    uv_mutex_unlock(&w->mutex);
    return PLATFORM_WOKEN;
}

void platform_waiter_wake(struct platform_waiter *w)
{
    uv_mutex_lock(&w->mutex);
    w->woken = true;
    uv_cond_signal(&w->changed);
    uv_mutex_unlock(&w->mutex);
}

bool platform_can_watch_loop(void)
{
    return false;
}

bool platform_waiter_watch_loop(struct platform_waiter *w, bool on)
{
    (void)w;
    (void)on;
    return false;
}

bool platform_waiter_set_timer(struct platform_waiter *w, uint64_t due_ms)
{
    (void)w;
    (void)due_ms;
    return false;
}

int platform_ring_create(unsigned capacity, struct platform_ring **out)
{
    (void)capacity;
    (void)out;
    return UV_ENOTSUP;
}

void platform_ring_destroy(struct platform_ring *r)
{
    ASSERT(r == NULL);
}

void platform_ring_add(struct platform_ring *r, int fd, bool sends, void *bytes, size_t len,
                       int *result)
{
    (void)r;
    (void)fd;
    (void)sends;
    (void)bytes;
    (void)len;
    *result = UV_EAGAIN;
}

int platform_ring_run(struct platform_ring *r)
{
    (void)r;
    return UV_ENOTSUP;
}

/* On macOS, fsync leaves the data in the cache of the drive (fsync(2)). */
int platform_file_sync(int fd)
{
#if defined(F_FULLFSYNC)
    return (int)PLATFORM_RETRY(fcntl(fd, F_FULLFSYNC));
#else
    return (int)PLATFORM_RETRY(fdatasync(fd));
#endif
}

int platform_file_write_back(int fd, uint64_t offset)
{
    (void)offset;
    return (int)PLATFORM_RETRY(fsync(fd));
}

void platform_file_drop_cache(int fd)
{
    (void)fd;
}

long platform_file_write_direct(int fd, const void *src, size_t len, uint64_t offset)
{
    (void)fd;
    (void)src;
    (void)len;
    (void)offset;
    return 0;
}

int platform_file_read_cached(int fd, void *dst, size_t len, uint64_t offset)
{
    (void)fd;
    (void)dst;
    (void)len;
    (void)offset;
    errno = EOPNOTSUPP;
    return -1;
}

const uint8_t *platform_hardware_address(const struct sockaddr *a)
{
    (void)a;
    return NULL;
}

void platform_memory(uint64_t *resident, uint64_t *mapped)
{
    size_t bytes = 0;

    *resident = uv_resident_set_memory(&bytes) == 0 ? bytes : 0;
    *mapped = 0;
}

uint64_t platform_descriptor_count(void)
{
    return 0;
}

#endif
