/* Real nodes for the tests of rqlite_node.h. Each process has its own loopback address and folder. */
#ifndef RQ_TESTS_EMBED_NODES_H
#define RQ_TESTS_EMBED_NODES_H

#include <rq/embed.h>
#include <rqlite_node.h>

#include <arpa/inet.h>
#include <malloc.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

enum { WAIT_MS = 60 * 1000, RAFT_PORT = 4710, HTTP_PORT = 4720 };

static char host[16], folder[256];

#define OPTIONS(...) ((const char *const[]){__VA_ARGS__, NULL})
#define EXPECT(call, code, part)                                                                   \
    do {                                                                                           \
        const int got_ = (call);                                                                   \
        if (got_ != RQLITE_NODE_##code || !strstr(rqlite_node_error(), part))                      \
            fail_msg("%s: %s", rqlite_node_code_text(got_), rqlite_node_error());                  \
    } while (0)
#define SUCCEEDS(call) EXPECT(call, OK, "")
#define EVENTUALLY(condition)                                                                      \
    for (int tries_ = 0; !(condition); usleep(2000))                                               \
    assert_true(++tries_ < WAIT_MS / 2)
#define NODE_TEST(name) cmocka_unit_test_setup_teardown(name, folder_enter, folder_remove)

/* It is 0 with a sanitizer, which finds leaks itself. */
static inline long heap_bytes(void)
{
#if __GLIBC_PREREQ(2, 33)
    const struct mallinfo2 m = mallinfo2();
#else /* the packages are built for an older one */
    const struct mallinfo m = mallinfo();
#endif

    return (long)m.uordblks + (long)m.hblkhd;
}

/* The result stays valid for the next 15 calls. */
static inline PRINTF_LIKE(1, 2) char *text(const char *format, ...)
{
    static thread_local char texts[16][1024];
    static thread_local unsigned next;
    char *out = texts[next++ % 16];
    va_list args;

    va_start(args, format);
    vsnprintf(out, sizeof(texts[0]), format, args);
    va_end(args);
    return out;
}

static inline int folder_enter(void **state)
{
    const unsigned pid = (unsigned)getpid();
    (void)state;
    snprintf(host, sizeof(host), "127.%u.%u.%u", 64 + (pid >> 16 & 63), pid >> 8 & 255, pid & 255);
    snprintf(folder, sizeof(folder), "%s/embed.XXXXXX",
             getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
    return mkdtemp(folder) ? chdir(folder) : -1;
}

static inline int folder_remove(void **state)
{
    (void)state;
    return chdir("/") || system(text("rm -r '%s'", folder));
}

static inline void file_put(const char *path, const char *content)
{
    FILE *f = fopen(path, "w");
    assert_non_null(f);
    fputs(content, f);
    fclose(f);
}

static inline const char *with_http(int i)
{
    return text("-http-addr=%s:%d", host, HTTP_PORT + i);
}

static inline const char *joining(int i)
{
    return text("-join=%s:%d", host, RAFT_PORT + i);
}

/* Node i has the ID and the directory "n<i>". */
static inline int try_open(int i, const char *const *more,
                           const struct rqlite_node_callbacks *callbacks, rqlite_node *out)
{
    const char *options[16] = {text("-raft-addr=%s:%d", host, RAFT_PORT + i), "-node-id",
                               text("n%d", i)};

    for (int k = 0; more && more[k]; k++)
        options[3 + k] = more[k];
    return rqlite_node_open(options[2], options, callbacks, out);
}

static inline rqlite_node ready_node(int i, const char *const *more,
                                     const struct rqlite_node_callbacks *callbacks)
{
    rqlite_node node;

    SUCCEEDS(try_open(i, more, callbacks, &node));
    SUCCEEDS(rqlite_node_wait_ready(node, WAIT_MS));
    return node;
}

static inline struct rqlite_node_status status_of(rqlite_node node)
{
    struct rqlite_node_status s = {.size = sizeof(s)};

    SUCCEEDS(rqlite_node_status(node, &s));
    return s;
}

/* Returns true if the response of node i contains `part`. */
static inline bool http(int i, const char *target, const char *body, const char *part)
{
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_port = htons((uint16_t)(HTTP_PORT + i)),
                             .sin_addr.s_addr = inet_addr(host)};
    const char *request =
        text("%s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: %zu\r\n\r\n%s",
             target, strlen(body), body);
    char response[16384] = "";
    const int fd = socket(AF_INET, SOCK_STREAM, 0);

    if (connect(fd, (struct sockaddr *)&to, sizeof(to)) == 0 &&
        send(fd, request, strlen(request), MSG_NOSIGNAL) > 0)
        (void)!recv(fd, response, sizeof(response) - 1, MSG_WAITALL);
    close(fd);
    return strstr(response, part) != NULL;
}

static inline void row_write(int i)
{
    assert_true(http(i, "POST /db/execute",
                     "[\"CREATE TABLE IF NOT EXISTS t(x)\", \"INSERT INTO t VALUES('kept')\"]",
                     "\"rows_affected\":1"));
}

static inline bool has_row(int i)
{
    return http(i, "POST /db/query?level=none", "[\"SELECT * FROM t\"]", "kept");
}

/* What the callbacks of one node have got. */
struct seen {
    struct rqlite_node_callbacks callbacks;
    const char *word; /* lines with it are counted */
    atomic_int lines, stops, changes;
    atomic_int leader; /* its number; 0: none */
    atomic_bool leads, blocks, is_blocked;
    _Atomic uint64_t index;
};

static inline void seen_log(void *context, int level, const char *line)
{
    struct seen *s = context;
    (void)level;
    s->lines += strstr(line, s->word) != NULL;
    for (; s->blocks; usleep(1000))
        s->is_blocked = true;
}

static inline void seen_leader(void *context, const char *id, int is_this_node)
{
    struct seen *s = context;
    s->leads = is_this_node;
    s->leader = id[0] ? id[1] - '0' : 0;
}

static inline void seen_changed(void *context, const char *database, uint64_t index)
{
    struct seen *s = context;
    s->changes++;
    if (strcmp(database, "default") == 0)
        s->index = index;
}

static inline void seen_stopped(void *context, const char *reason)
{
    struct seen *s = context;
    s->stops += reason[0] != '\0';
}

static inline struct rqlite_node_callbacks *watch(struct seen *s, const char *word)
{
    *s = (struct seen){
        .callbacks = {sizeof(s->callbacks), s, seen_log, seen_leader, seen_changed, seen_stopped},
        .word = word};
    return &s->callbacks;
}

#endif
