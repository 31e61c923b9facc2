/* client_http.h — sends the requests of a struct client_pages to the nodes of a cluster, over one
 * blocking HTTP connection; a second one keeps the writer for as long as the process lives. It starts
 * no thread and causes no signal. One thread at a time.
 *
 * The VFS of librqlite and `rqlite run` call it. It connects when a request needs that, and
 * drops the connection after any failure, so a late response is never taken for that of another
 * request. The struct client_pages decides if a request is repeated, and if the next node is tried. */
#ifndef RQ_CLIENT_HTTP_H
#define RQ_CLIENT_HTTP_H

#include <rq/client_pages.h>

/* The options of docs/use/programs.md, as text. All are borrowed. For a NULL other than `url`, the
 * variable of the environment or the default applies. */
struct client_http_options {
    const char *url, *user, *ca_cert, *cache_mb, *staleness, *timeout, *cluster;
    uint64_t host_id; /* for struct client_pages_config */
};
/* Copies the library's variables, because the program may clear its environment. Call it once, before
 * other threads exist. */
void client_http_variables_save(void);
const char *client_http_variable(const char *name); /* getenv, or else that copy; or NULL */

struct client_http;
/* Checks the options; it does not connect. Returns 0 and *out; ERR_INVALID or ERR_NOMEM with why.
 */
int client_http_create(const struct client_http_options *o, struct client_http **out,
                       struct err_text *why) MUST_USE;
void client_http_destroy(struct client_http *client); /* may be NULL */
/* Returns true if both have the same nodes, credentials and options. */
bool client_http_equal(const struct client_http *a, const struct client_http *b);
/* In the child after fork(): leaves connection and transaction to the parent. */
void client_http_forked(struct client_http *client);
/* The first part of that. It is also safe if another thread of the parent was using the client. */
void client_http_socket_close(struct client_http *client);
/* Returns the state of the page protocol; borrowed until client_http_destroy. */
struct client_pages *client_http_pages(struct client_http *client);
/* Returns the position in `url` of the node that was used last, from 0. */
uint32_t client_http_node(const struct client_http *client);
/* Returns the URL of that node, without credentials; borrowed until client_http_destroy. */
const char *client_http_url(const struct client_http *client);

/* Returns whether the user may commit, if the last successful request was a SYNC or WAIT. */
enum client_access { CLIENT_ACCESS_UNKNOWN, CLIENT_ACCESS_READ, CLIENT_ACCESS_WRITE };
enum client_access client_http_access(const struct client_http *client);

/* Returns the process of a thread, which /proc shows; 0: it is not known. Any thread. */
int client_http_process_of(int thread);
/* For a mount: the next requests for the writer name the program of this thread, instead of the calling
 * process. thread: 0 if it is not known. */
void client_http_program_set(struct client_http *client, int thread);

uint64_t client_http_now_ns(void); /* for the functions of rq/client_pages.h; any thread */

/* Is called again and again while a request has waited for the writer for some time. It should
 * sleep with client_http_sleep. Returns 0 to give up. */
struct client_http_busy_handler {
    int (*wait)(void *ctx);
    void *ctx;
};
/* Completes an operation. rc: the result of its function. busy: NULL gives up at once. Returns the
 * result of the operation; or ERR_BUSY if the handler has given up: call client_pages_end then. */
int client_http_run(struct client_http *client, int rc,
                    const struct client_http_busy_handler *busy) MUST_USE;
/* The same, but it calls continues() before each repeated attempt, and at least every 250 ms of any
 * wait except that for DNS. After `false` it drops the request and returns ERR_BUSY; call client_pages_end
 * if that was one for the writer. NULL always continues. */
int client_http_run_while(struct client_http *client, int rc, bool (*continues)(void *argument),
                          void *argument) MUST_USE;
/* Sends the request of client_pages_fetch_ahead, whose result is rc, and does not wait. */
void client_http_send_ahead(struct client_http *client, int rc);
/* Receives the response to that request, if there is one. Call it before the next operation. */
void client_http_settle(struct client_http *client);
bool client_http_is_ahead(const struct client_http *client);
/* Within a handler of this thread: sleeps until the response arrives, at most for so long, and
 * returns true. Otherwise returns false at once. */
bool client_http_sleep(int milliseconds);

/* ---- the cluster that the URLs stand for ----------------------------------------------------- */

#define CLIENT_HTTP_CLUSTER_HEADER "X-Rqlite-Cluster"
/* Returns the id of the cluster; 0: not known yet. All clients of the process that have the same nodes
 * and the same option `cluster` share it. Any thread. */
uint64_t client_http_cluster(const struct client_http *client);
/* Call it for a successful response. sent: the id in its request; value: of its header, or empty.
 * Returns false if the response must not be used: another cluster has answered first. Any thread. */
bool client_http_cluster_confirm(struct client_http *client, uint64_t sent, struct slice value);
/* Passes the known clusters to child processes, in the environment. No other thread may exist.
 * Returns 0 or ERR_NOMEM. */
int client_http_clusters_export(void) MUST_USE;

/* ---- the lease of an application (rq/client_lease.h) ----------------------------------------- */

struct client_lease;
/* Sends the next request of a lease that has not ended, and updates l. That takes WIRE_LEASE_ROUND_MS
 * if nothing changes, and at most about 2 s plus the time for DNS. The client must serve no other
 * purpose; a database in its URLs is ignored. The cluster learns of the end of the process from the
 * client's connections, so a child that does not exec must call client_http_socket_close. */
void client_http_lease_step(struct client_http *client, struct client_lease *l);

/* Sends the report of a host (rq/wire/host.h) to one node, and returns true if the leader has taken it.
 * After a failure, the next call uses the next node. It takes as long as client_http_lease_step, and the
 * client must serve no other purpose either. continues: as for client_http_run_while; not NULL. */
bool client_http_report(struct client_http *client, struct slice json,
                        bool (*continues)(void *argument), void *argument);

/* Gives the fencing token to librqlite in a child process, in hexadecimal. */
#define CLIENT_HTTP_TOKEN_VARIABLE "RQLITE_LEASE_TOKEN"
/* Sets the fencing token of all clients of this process, for the operations that begin afterwards. It
 * replaces that of the variable. A write with an invalid token fails with ERR_DENIED. Any thread. */
void client_http_token_set(uint64_t token);
uint64_t client_http_token(void); /* the one that was set; 0: none */

/* ---- the paths of `rqlite run`; any thread --------------------------------------------------- */

enum { CLIENT_PATH_URLS_BYTES = 4096 };
enum client_path {
    CLIENT_PATH_LOCAL,
    CLIENT_PATH_FILE,         /* of --db */
    CLIENT_PATH_IN_DIRECTORY, /* of --dir; its database may not exist yet */
    CLIENT_PATH_REFUSED,      /* below such a directory, but neither a database nor --local */
};
/* Tells what an absolute path without links is, and sets urls for a database. files: lines of
 * PATH=URLS. directories: lines of PATH/, suffix, URLs and any globs, with tabs between them. Both may
 * be NULL. */
enum client_path client_path_find(const char *files, const char *directories, const char *path,
                                  char urls[CLIENT_PATH_URLS_BYTES]);
/* The first line of a placeholder, by which `rqlite run` and `rqlite mount` recognize it. */
#define CLIENT_PATH_PLACEHOLDER                                                                    \
    "This file is a placeholder. Its database is on a cluster of rqlited.\n"
bool client_path_has_data(const char *path); /* other content than a placeholder */
/* Writes a placeholder, unless the file has content. It is no error if the file cannot be written: then
 * SQLite cannot write it either. */
void client_path_reserve(const char *path);

#endif
