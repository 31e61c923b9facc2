/* A replicated service: POST /NAME raises a counter, and GET /NAME reads it (docs/use/library.md).
 * usage: counter PORT DIRECTORY [flags of rqlited] */
#include <sqlite3.h> /* before rqlite_node.h */

#include <netinet/in.h>
#include <poll.h>
#include <rqlite_node.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SCHEMA "CREATE TABLE IF NOT EXISTS counters(name TEXT PRIMARY KEY, n INTEGER)"
#define RAISE "INSERT INTO counters VALUES(?, 1) ON CONFLICT DO UPDATE SET n = n + 1 RETURNING n"
#define READ "SELECT n FROM counters WHERE name = ?"

static volatile sig_atomic_t stopping;

static void on_signal(int number)
{
    stopping = number;
}

static void on_log(void *context, int level, const char *line)
{
    if (level >= RQLITE_NODE_LOG_WARN)
        fprintf(context, "%s\n", line);
}

static void die(const char *text)
{
    fprintf(stderr, "counter: %s\n", text);
    exit(1);
}

static void serve(sqlite3 *db, int client)
{
    char line[1024], method[8] = "", name[64] = "";
    sqlite3_stmt *statement;
    long long n = 0;
    FILE *request = fdopen(client, "r");

    if (!request)
        return;
    setsockopt(client, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){5, 0}, sizeof(struct timeval));
    while (fgets(line, sizeof(line), request) && line[0] != '\r')
        if (!method[0])
            sscanf(line, "%7s /%63[^ ]", method, name);
    int rc = sqlite3_prepare_v2(db, strcmp(method, "POST") ? READ : RAISE, -1, &statement, NULL);
    if (rc == SQLITE_OK) {
        sqlite3_bind_text(statement, 1, name, -1, SQLITE_STATIC);
        while ((rc = sqlite3_step(statement)) == SQLITE_ROW)
            n = sqlite3_column_int64(statement, 0);
    }
    if (rc == SQLITE_DONE) /* only now is a write on a quorum */
        dprintf(client, "HTTP/1.0 200 OK\r\n\r\n%lld\n", n);
    else if (sqlite3_extended_errcode(db) == SQLITE_IOERR_FSYNC)
        dprintf(client, "HTTP/1.0 504 Gateway Timeout\r\n\r\nthe outcome is unknown\n");
    else
        dprintf(client, "HTTP/1.0 503 Service Unavailable\r\n\r\nnothing was changed\n");
    sqlite3_finalize(statement);
    fclose(request);
}

int main(int argc, char **argv)
{
    struct rqlite_node_callbacks callbacks = {sizeof(callbacks), .context = stderr, .log = on_log};
    rqlite_node node;
    sqlite3 *db;

    if (argc < 3)
        die("usage: counter PORT DIRECTORY [flags of rqlited]");
    if (rqlite_node_open(argv[2], (const char *const *)argv + 3, &callbacks, &node) ||
        rqlite_node_wait_ready(node, 60000))
        die(rqlite_node_error());
    if (rqlite_node_register())
        die("cannot register the VFS");
    if (sqlite3_open_v2("file:default?vfs=rqlite-node", &db,
                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI, NULL))
        die(rqlite_node_error());
    if (sqlite3_busy_timeout(db, 30000) || sqlite3_exec(db, SCHEMA, NULL, NULL, NULL))
        die(sqlite3_errmsg(db));

    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons((uint16_t)atoi(argv[1])),
                                        .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int server = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(server, (const struct sockaddr *)&address, sizeof(address)) || listen(server, 64))
        die("cannot listen on that port");
    signal(SIGPIPE, SIG_IGN);
    signal(SIGTERM, on_signal);
    while (!stopping)
        if (poll(&(struct pollfd){server, POLLIN, 0}, 1, 200) > 0)
            serve(db, accept(server, NULL, NULL));

    sqlite3_close(db);
    return rqlite_node_close(node);
}
