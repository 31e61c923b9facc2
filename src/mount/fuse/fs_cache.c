/* fs_cache.c — the cache process, which reads and changes the kernel's page cache by using the mount
 * like a program, and the calls that the serving process makes to it
 * (internals/mount.md, "FUSE and the cache process").
 *
 * It works in the mount's hidden directory, where the files of a database are called KIND NAME,
 * such as "0app". In their own directory a lookup could wait for a lock of a program whose call
 * waits for this store. A channel is a socket with a thread, which opens each file at its first use:
 *
 *   name of the database, then repeatedly:
 *   (struct part, the bytes of a store)…, PART_END ─► ◄─ one byte
 *
 * The bytes of loads are returned in shared memory. After any error the thread closes the channel. */
#include "fs_int.h"

#include <poll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

enum { BUFFER_BYTES = 256 * 1024, FILE_NAME_BYTES = 1 + FS_NAME_BYTES, SILENCE_S = 60 };

enum { RESULT_COUNT = 16, LOAD_BYTES_MAX = 32 * 1024 };

struct fs_result { /* of one fs_cache_load; both processes have it at the same address */
    atomic_bool is_used;
    atomic_size_t len;
    alignas(64) uint8_t bytes[MOUNT_LOADS_MAX * LOAD_BYTES_MAX];
};

struct part {
    enum {
        PART_END,
        PART_STORE,
        PART_WORD,
        PART_LOAD,
        PART_WRITE_BACK,
        PART_SYNC,
        PART_DROP
    } operation;
    enum mount_kind kind;
    uint64_t offset, len;     /* PART_WORD has its value in place of a length */
    struct fs_result *result; /* PART_LOAD appends to it */
};

/* A message of one byte with one descriptor (unix(7)). */
struct fd_message {
    alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(sizeof(int))];
    struct msghdr message;
    struct iovec vector;
    uint8_t byte;
};

static struct cmsghdr *fd_message_init(struct fd_message *t)
{
    *t = (struct fd_message){.vector = {&t->byte, 1},
                             .message = {.msg_iov = &t->vector,
                                         .msg_iovlen = 1,
                                         .msg_control = t->control,
                                         .msg_controllen = sizeof(t->control)}};
    return (struct cmsghdr *)(void *)t->control;
}

static bool bytes_send(int socket, const void *bytes, size_t len)
{
    for (size_t at = 0; at < len;) {
        const ssize_t sent = send(socket, (const uint8_t *)bytes + at, len - at, MSG_NOSIGNAL);
        if (sent < 0 && errno != EINTR)
            return false;
        at += sent > 0 ? (size_t)sent : 0;
    }
    return true;
}

static bool bytes_receive(int socket, uint8_t *bytes, size_t len)
{
    for (size_t at = 0; at < len;) {
        const ssize_t got = TEMP_FAILURE_RETRY(recv(socket, bytes + at, len - at, 0));
        if (got <= 0)
            return false;
        at += (size_t)got;
    }
    return true;
}

/* A thread that waits in recv(2) is also woken, in vain, when the other side takes its last message. */
static bool input_await(int socket, int timeout_ms)
{
    struct pollfd input = {.fd = socket, .events = POLLIN};

    return TEMP_FAILURE_RETRY(poll(&input, 1, timeout_ms)) == 1;
}

static bool byte_receive(int socket)
{
    uint8_t byte;

    return bytes_receive(socket, &byte, 1);
}

/* ---- the cache process ----------------------------------------------------------------------- */

struct target { /* the files of the database that one channel serves */
    FILE *in;
    char name[FILE_NAME_BYTES];
    int fds[MOUNT_SHM + 1];    /* -1: not open */
    _Atomic uint32_t *mapping; /* of SHM; NULL: none */
    size_t mapped_bytes;
    uint32_t words[BUFFER_BYTES / 4];
};

static int file_open(struct target *t, enum mount_kind kind, int flags)
{
    t->name[0] = (char)('0' + kind);
    return open(t->name, flags | O_CLOEXEC);
}

static bool target_open(struct target *t, enum mount_kind kind)
{
    struct stat st;

    ASSERT(kind == MOUNT_MAIN || kind == MOUNT_SHM);
    if (t->fds[kind] >= 0)
        return true;
    const int fd = t->fds[kind] = file_open(t, kind, O_RDWR);
    if (fd < 0)
        return false;
    if (kind == MOUNT_MAIN)
        return posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM) == 0;
    if (fstat(fd, &st))
        return false;
    void *at = mmap(NULL, (size_t)st.st_size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (at == MAP_FAILED)
        return false;
    t->mapping = at;
    t->mapped_bytes = (size_t)st.st_size;
    (void)madvise(at, t->mapped_bytes, MADV_RANDOM); /* most of the file is never used */
    return true;
}

static bool part_store(struct target *t, struct part p)
{
    const bool maps = p.kind == MOUNT_SHM;

    if (maps && p.offset + p.len > t->mapped_bytes)
        return false;
    for (size_t len; p.len > 0; p.offset += len, p.len -= len) {
        len = p.len < BUFFER_BYTES ? (size_t)p.len : BUFFER_BYTES;
        if (fread(t->words, len, 1, t->in) != 1)
            return false;
        if (maps) {
            for (size_t i = 0; i < len / 4; i++)
                atomic_store_explicit(&t->mapping[p.offset / 4 + i], t->words[i],
                                      memory_order_release);
        } else if (pwrite(t->fds[p.kind], t->words, len, (off_t)p.offset) != (ssize_t)len) {
            return false;
        }
    }
    return true;
}

static bool word_store(const struct target *t, struct part p)
{
    ASSERT(p.offset + 4 <= t->mapped_bytes);
    atomic_store_explicit(&t->mapping[p.offset / 4], (uint32_t)p.len, memory_order_release);
    return true;
}

static bool part_load(const struct target *t, struct part p)
{
    uint8_t *dst = p.result->bytes + p.result->len;
    bool loaded = true;

    ASSERT(p.len <= LOAD_BYTES_MAX);
    if (p.kind == MOUNT_SHM && p.offset + p.len <= t->mapped_bytes)
        memcpy(dst, (const uint8_t *)t->mapping + p.offset, (size_t)p.len);
    else
        loaded = pread(t->fds[p.kind], dst, (size_t)p.len, (off_t)p.offset) == (ssize_t)p.len;
    p.result->len += (size_t)p.len;
    return loaded;
}

/* Makes the kernel send the pages that programs have changed through mappings to the mount. An
 * error is ignored, because it only repeats that the mount has refused them. PART_SYNC also waits
 * for running writes, but costs a call of FUSE even if nothing has changed. */
static bool part_write_back(const struct target *t, struct part p)
{
    const unsigned flags =
        SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;

    if (p.operation == PART_SYNC || sync_file_range(t->fds[p.kind], 0, 0, flags))
        (void)fdatasync(t->fds[p.kind]);
    return true;
}

static bool part_run(struct target *t, struct part p)
{
    switch (p.operation) {
    case PART_STORE:
        return target_open(t, p.kind) && part_store(t, p);
    case PART_WORD:
        return target_open(t, p.kind) && word_store(t, p);
    case PART_LOAD:
        return target_open(t, p.kind) && part_load(t, p);
    case PART_WRITE_BACK:
    case PART_SYNC:
        return target_open(t, p.kind) && part_write_back(t, p);
    case PART_DROP: {
        const int fd = file_open(t, p.kind, O_RDONLY); /* the mount answers without keep_cache */
        if (fd >= 0)
            (void)close(fd);
        return fd >= 0;
    }
    case PART_END:
        break;
    }
    /* No request is sent before this reply, so t->in has buffered none. */
    return bytes_send(fileno(t->in), "", 1) && input_await(fileno(t->in), -1);
}

static void channel_serve(void *argument)
{
    FILE *in = argument;
    struct target *t = mem_must_alloc(sizeof(*t));
    struct part p;

    t->in = in;
    t->fds[MOUNT_MAIN] = t->fds[MOUNT_WAL] = t->fds[MOUNT_SHM] = -1;
    t->mapping = NULL;
    t->mapped_bytes = 0;
    bool good = fread(t->name + 1, FS_NAME_BYTES, 1, in) == 1;
    while (good && fread(&p, sizeof(p), 1, in) == 1)
        good = part_run(t, p);
    if (t->mapping)
        (void)munmap((void *)t->mapping, t->mapped_bytes);
    for (size_t i = 0; i <= MOUNT_SHM; i++)
        if (t->fds[i] >= 0)
            (void)close(t->fds[i]);
    mem_free(t);
    (void)fclose(in);
}

/* FUSE can only lower the default of 128 KB. This needs root. */
static void readahead_raise(unsigned device)
{
    char path[80];

    (void)snprintf(path, sizeof(path), "/sys/class/bdi/0:%u/read_ahead_kb", device);
    const int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0)
        return;
    (void)!write(fd, "1024", 4);
    (void)close(fd);
}

/* Files that are open in a copy of the mount do not keep umount(8) from removing the original. This
 * needs CAP_SYS_ADMIN. */
static void mount_copy_enter(void)
{
#ifdef SYS_open_tree
    enum { TREE_CLONE = 1 };
    const int copy = (int)syscall(SYS_open_tree, AT_FDCWD, ".", TREE_CLONE);

    if (copy >= 0)
        (void)!fchdir(copy);
#endif
}

/* Returns when the serving process has ended. */
static void process_run(const struct fs *fs, int socket)
{
    struct stat st;

    if (!byte_receive(socket) || chdir(fs->path) || chdir(FS_HIDDEN) || stat(".", &st))
        return;
    const unsigned device = minor(st.st_dev);
    readahead_raise(device);
    mount_copy_enter();
    (void)bytes_send(socket, &device, sizeof(device));
    for (;;) {
        struct fd_message t;
        const struct cmsghdr *control = fd_message_init(&t);
        int channel;
        if (TEMP_FAILURE_RETRY(recvmsg(socket, &t.message, 0)) != 1)
            return;
        if (control->cmsg_len != CMSG_LEN(sizeof(channel))) /* no descriptor was free */
            continue;
        memcpy(&channel, t.control + CMSG_LEN(0), sizeof(channel));
        FILE *in = fdopen(channel, "rb");
        if (!in)
            (void)close(channel);
        else if (!fs_thread_start(channel_serve, in))
            (void)fclose(in);
    }
}

/* ---- the serving process --------------------------------------------------------------------- */

int fs_cache_fork(struct fs *fs, struct err_text *why)
{
    int pair[2];

    fs->results = mmap(NULL, RESULT_COUNT * sizeof(*fs->results), PROT_READ | PROT_WRITE,
                       MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (fs->results == MAP_FAILED || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) ||
        (fs->cache_pid = fork()) < 0)
        return fs_system_error(why, "cannot start the cache process");
    fs->cache_socket = pair[0];
    if (fs->cache_pid != 0) {
        (void)close(pair[1]);
        return 0;
    }
    (void)close(pair[0]);
    supervisor_forked(fs->supervisor);
    (void)prctl(PR_SET_NAME, "rqlite-cache");
    (void)signal(SIGBUS, SIG_DFL); /* a store after the mount has ended is no bug */
    process_run(fs, pair[1]);
    _exit(SUPERVISOR_FAILED);
}

int fs_cache_attach(struct fs *fs, struct err_text *why)
{
    unsigned device;

    if (!bytes_send(fs->cache_socket, "", 1) ||
        !bytes_receive(fs->cache_socket, (uint8_t *)&device, sizeof(device)))
        return err_set(why, ERR_IO, "the cache process cannot use %s", fs->path);
    fs->device = device;
    return 0;
}

bool fs_cache_is_caller(const struct fs *fs, pid_t thread)
{
    return syscall(SYS_tgkill, fs->cache_pid, thread, 0) == 0;
}

/* Returns a descriptor, or -1. */
static int channel_open(const struct fs_database *d)
{
    const struct timeval limit = {.tv_sec = SILENCE_S};
    struct fd_message t;
    int pair[2];

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair))
        return -1;
    (void)setsockopt(pair[0], SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit));
    (void)setsockopt(pair[0], SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));
    *fd_message_init(&t) = (struct cmsghdr){
        .cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(t.control + CMSG_LEN(0), &pair[1], sizeof(int));
    const bool sent = bytes_send(pair[0], d->name, FS_NAME_BYTES) &&
                      sendmsg(d->fs->cache_socket, &t.message, MSG_NOSIGNAL | MSG_DONTWAIT) == 1;
    (void)close(pair[1]);
    if (!sent)
        (void)close(pair[0]);
    return sent ? pair[0] : -1;
}

/* Adjacent parts are joined, because each write to MAIN is a request of FUSE. */
static bool parts_send(int channel, enum mount_kind kind, const struct mount_store *parts,
                       size_t count)
{
    const size_t unit = kind == MOUNT_MAIN ? WIRE_PAGE_BYTES : 4;
    struct buf out;
    bool good = true;

    buf_init(&out, SIZE_MAX / 4);
    for (size_t i = 0, end = 0; good && i < count; i++) {
        struct part joined = {PART_STORE, kind, parts[i].offset, 0, NULL};
        ASSERT(parts[i].offset % unit == 0);
        ASSERT(parts[i].bytes.len % unit == 0);
        if (i == end) { /* a run of adjacent parts begins, which gets one header */
            for (; end < count && parts[end].offset == joined.offset + joined.len; end++)
                joined.len += parts[end].bytes.len;
        }
        if (joined.len > 0)
            good = buf_append(&out, &joined, sizeof(joined)) == 0;
        good = good && buf_append_slice(&out, parts[i].bytes) == 0;
        if (good && buf_len(&out) >= BUFFER_BYTES) {
            good = bytes_send(channel, out.data, buf_len(&out));
            buf_truncate(&out, 0);
        }
    }
    good = good &&
           buf_append(&out, &(struct part){.operation = PART_END}, sizeof(struct part)) == 0 &&
           bytes_send(channel, out.data, buf_len(&out));
    buf_fini(&out);
    return good;
}

/* Waits until the file is closed, so that no store can happen later. */
static void channel_close(const struct fs *fs, int *channel)
{
    if (*channel < 0)
        return;
    (void)shutdown(*channel, SHUT_WR);
    do
        errno = 0;
    while (byte_receive(*channel));
    if (errno == EAGAIN) /* it does not respond; this ends the mount */
        (void)kill(fs->cache_pid, SIGKILL);
    (void)close(*channel);
    *channel = -1;
}

/* Returns true when the cache process has stored the parts. channel: may be -1. */
static bool parts_store(int channel, enum mount_kind kind, const struct mount_store *parts,
                        size_t count)
{
    return channel >= 0 && parts_send(channel, kind, parts, count) &&
           input_await(channel, SILENCE_S * 1000) && byte_receive(channel);
}

int fs_cache_store(struct fs_database *d, enum mount_kind kind, const struct mount_store *parts,
                   size_t count)
{
    bool stored;

    ASSERT(kind == MOUNT_MAIN || kind == MOUNT_SHM);
    d->fs->changes++;
    if (kind == MOUNT_SHM) { /* the channel of the database keeps SHM mapped */
        pthread_mutex_lock(&d->channel_mutex);
        if (d->channel < 0)
            d->channel = channel_open(d);
        stored = parts_store(d->channel, kind, parts, count);
        if (!stored)
            channel_close(d->fs, &d->channel);
        pthread_mutex_unlock(&d->channel_mutex);
    } else {
        int channel = channel_open(d);
        stored = parts_store(channel, kind, parts, count);
        channel_close(d->fs, &channel);
    }
    d->fs->changes--;
    return stored ? 0 : ERR_IO;
}

/* Returns an empty result. A load does not wait for the cluster, so one is soon free. */
static struct fs_result *result_take(const struct fs *fs)
{
    for (;; fs_sleep(1)) {
        for (struct fs_result *r = fs->results; r < fs->results + RESULT_COUNT; r++) {
            if (!atomic_exchange(&r->is_used, true)) {
                r->len = 0;
                return r;
            }
        }
    }
}

int fs_cache_load(struct fs_database *d, const struct mount_load *parts, size_t count, uint8_t *dst,
                  const struct mount_store *word)
{
    struct part request[MOUNT_LOADS_MAX + 3] = {{.kind = MOUNT_MAIN}};
    const struct fs_node *main = d->main;
    struct fs_result *result = result_take(d->fs);
    size_t len = 0;

    ASSERT(count <= MOUNT_LOADS_MAX);
    ASSERT(d->fs->changes > 0); /* a COMMIT is running */
    request[0].operation = main && main->plain_writers == 0 ? PART_WRITE_BACK : PART_SYNC;
    for (size_t i = 0; i < count; len += parts[i++].len)
        request[i + 1] =
            (struct part){PART_LOAD, parts[i].kind, parts[i].offset, parts[i].len, result};
    if (word) {
        uint32_t value;
        memcpy(&value, word->bytes.data, sizeof(value));
        request[++count] = (struct part){PART_WORD, MOUNT_SHM, word->offset, value, NULL};
    }
    pthread_mutex_lock(&d->channel_mutex);
    if (d->channel < 0)
        d->channel = channel_open(d);
    const bool loaded = d->channel >= 0 &&
                        bytes_send(d->channel, request, (count + 2) * sizeof(*request)) &&
                        input_await(d->channel, SILENCE_S * 1000) && byte_receive(d->channel);
    if (!loaded)
        channel_close(d->fs, &d->channel);
    pthread_mutex_unlock(&d->channel_mutex);
    if (loaded) {
        ASSERT(result->len == len);
        memcpy(dst, result->bytes, len);
    }
    result->is_used = false;
    return loaded ? 0 : ERR_IO;
}

int fs_cache_drop(struct fs_database *d)
{
    const struct part request[] = {{.operation = PART_DROP, .kind = MOUNT_MAIN},
                                   {.operation = PART_END}};

    d->fs->changes++;
    int channel = channel_open(d);
    const bool dropped =
        channel >= 0 && bytes_send(channel, request, sizeof(request)) && byte_receive(channel);
    channel_close(d->fs, &channel);
    d->fs->changes--;
    return dropped ? 0 : ERR_IO;
}

void fs_cache_close(struct fs_database *d)
{
    pthread_mutex_lock(&d->channel_mutex);
    channel_close(d->fs, &d->channel);
    pthread_mutex_unlock(&d->channel_mutex);
}
