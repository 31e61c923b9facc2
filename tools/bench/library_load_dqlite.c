/* library_load.h with dqlite. Arguments: DIRECTORY ID ADDRESS BIND_ADDRESS [ADDRESS_OF_NODE_1]
 * A target is the leader's address: 127.0.0.1:PORT, or @NAME for an abstract Unix socket.
 *
 * dqlite has no public client in C. This one needs one write() and one read() for a statement. A
 * message consists of little-endian words of 8 bytes; the first has its length and its type. */
#include "library_load.h"
#include <dqlite.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>

enum { LEADER = 0, OPEN = 3, PREPARE = 4, EXEC = 5, QUERY = 6, ADD = 12, ASSIGN = 13 };
enum { FAILURE = 0, VOTER = 0, ONE_INTEGER = 0x0101, WORDS_MAX = 256 };
/* By default it writes the whole database after every 1,024 entries. */
enum { SNAPSHOT_ENTRIES = 32768, TIMEOUT_MS = 30000 };

struct statement {
    int fd;
    bool selects, has_parameter;
    uint64_t id, request_words;
    uint64_t request[WORDS_MAX], response[WORDS_MAX];
};

static dqlite_node *node;
static uint64_t node_id;

static int dial(void *unused, const char *address, int *fd)
{
    struct sockaddr_un local = {.sun_family = AF_UNIX};
    struct sockaddr_in tcp = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int rc;

    (void)unused;
    *fd = socket(address[0] == '@' ? AF_UNIX : AF_INET, SOCK_STREAM, 0);
    if (address[0] == '@') {
        strcpy(local.sun_path + 1, address + 1);
        rc = connect(*fd, (struct sockaddr *)&local,
                     (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(address)));
    } else {
        tcp.sin_port = htons((uint16_t)atoi(strchr(address, ':') + 1));
        setsockopt(*fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
        rc = connect(*fd, (struct sockaddr *)&tcp, sizeof(tcp));
    }
    if (rc)
        close(*fd);
    return rc;
}

static struct statement *connection_open(const char *address)
{
    struct statement *s = calloc(1, sizeof(*s));
    const uint64_t version = 1;

    REQUIRE(s && dial(NULL, address, &s->fd) == 0 && write(s->fd, &version, 8) == 8, address);
    return s;
}

static void word_put(struct statement *s, uint64_t word)
{
    s->request[++s->request_words] = word;
}

static void text_put(struct statement *s, const char *text)
{
    char *start = (char *)&s->request[s->request_words + 1];

    for (size_t i = 0; i <= strlen(text) / 8; i++)
        word_put(s, 0);
    strcpy(start, text);
}

/* Returns the position of the last word of the response. */
static uint32_t call(struct statement *s, uint64_t type)
{
    const size_t bytes = 8 * (s->request_words + 1);

    s->request[0] = s->request_words | type << 32;
    s->request_words = 0;
    REQUIRE(write(s->fd, s->request, bytes) == (ssize_t)bytes, "failed");
    for (size_t got = 0; got < 8 || got < 8 * ((uint32_t)s->response[0] + 1);) {
        const ssize_t n = read(s->fd, (char *)s->response + got, sizeof(s->response) - got);
        REQUIRE(n > 0, "no response");
        got += (size_t)n;
    }
    REQUIRE((uint8_t)(s->response[0] >> 32) != FAILURE, (char *)&s->response[2]);
    return (uint32_t)s->response[0];
}

void node_start(char **arguments)
{
    node_id = strtoull(arguments[1], NULL, 10);
    REQUIRE(dqlite_node_create(node_id, arguments[2], arguments[0], &node) == 0, "failed");
    REQUIRE(dqlite_node_set_bind_address(node, arguments[3]) == 0, "failed");
    REQUIRE(dqlite_node_set_connect_func(node, dial, NULL) == 0, "failed");
    REQUIRE(dqlite_node_set_snapshot_params(node, SNAPSHOT_ENTRIES, SNAPSHOT_ENTRIES) == 0,
            "failed");
#ifdef HAS_BUSY_TIMEOUT
    REQUIRE(dqlite_node_set_busy_timeout(node, TIMEOUT_MS) == 0, "failed");
#endif
    REQUIRE(dqlite_node_start(node) == 0, dqlite_node_errmsg(node));
    if (!arguments[4])
        return;
    struct statement *s = connection_open(arguments[4]);
    word_put(s, node_id);
    text_put(s, arguments[2]);
    call(s, ADD);
    word_put(s, node_id);
    word_put(s, VOTER);
    call(s, ASSIGN);
    statement_close(s);
}

void node_stop(void)
{
    REQUIRE(dqlite_node_stop(node) == 0, "failed");
    dqlite_node_destroy(node);
}

int node_leads(void)
{
    struct statement *s = connection_open(dqlite_node_get_bind_address(node));

    word_put(s, 0);
    call(s, LEADER);
    const bool leads = s->response[1] == node_id;
    statement_close(s);
    return leads;
}

struct statement *statement_open(const char *target, const char *sql)
{
    struct statement *s = connection_open(target);

    text_put(s, "default");
    word_put(s, 0);
    text_put(s, "");
    call(s, OPEN);
    word_put(s, (uint32_t)s->response[1]);
    text_put(s, sql);
    call(s, PREPARE);
    s->id = s->response[1];
    s->has_parameter = s->response[2] > 0;
    s->selects = strncmp(sql, "SELECT", strlen("SELECT")) == 0;
    return s;
}

int64_t statement_run(struct statement *s, int64_t parameter)
{
    word_put(s, s->id);
    if (s->has_parameter) {
        word_put(s, ONE_INTEGER);
        word_put(s, (uint64_t)parameter);
    }
    const uint32_t last = call(s, s->selects ? QUERY : EXEC);
    return (int64_t)s->response[s->selects ? last - 1 : last]; /* rows end with a marker */
}

void statement_close(struct statement *s)
{
    close(s->fd);
    free(s);
}
