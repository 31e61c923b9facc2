/* rqlite_node.h — a member of an rqlited cluster inside your program. Link with
 * `pkg-config --cflags --libs rqlite-node` and your own SQLite.
 *
 *   const char *options[] = {"-raft-addr=host2:4002", "-join=host1:4002", NULL};
 *   rqlite_node node;
 *   rqlite_node_open("/var/lib/app", options, NULL, &node);
 *   rqlite_node_wait_ready(node, 30000);
 *   rqlite_node_register();
 *   sqlite3_open_v2("file:default?vfs=rqlite-node", &db,
 *                   SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI, NULL);
 *
 * Threads. Any thread may call any function at any time, also while another one closes the node.
 * Signal handlers may not, and a thread must not be canceled within a call. A process may have
 * several nodes. Each runs on threads of its own, which block signals.
 *
 * Errors. Each function that takes a node may return MISUSE, and each but close may return FAILED or
 * NOMEM. Its comment lists the other codes, and rqlite_node_error has the details. A timeout of 0 makes
 * one attempt; any timeout may be exceeded by about half a second.
 *
 * The process. The library changes no signal handler, resource limit or environment variable, and
 * not the application's SQLite. Each node limits its connections and open databases to half of
 * RLIMIT_NOFILE. exit() ends all callbacks, and waits up to 30 s for open nodes to stop; exit handlers
 * from before the first rqlite_node_open find them stopped. No end of the process loses a commit.
 *
 * fork(). The nodes stay in the parent. The child does not keep their ports, connections to members,
 * files or locks. Its inherited handles return MISUSE, and its inherited SQLite connections fail. If a
 * node was open during the fork, the child cannot open one before exec.
 *
 * Later versions only add functions, codes, and fields at the end of structs. */
#ifndef RQLITE_NODE_H
#define RQLITE_NODE_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif
#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

/* The handle of an open node. It is never 0, and never used for another node. */
typedef uint64_t rqlite_node;

enum {
    RQLITE_NODE_OK = 0,
    /* A null pointer, a wrong size, a negative timeout, a handle that is not open, or a call from a
     * callback: nothing was done. A call that was waiting when the node was closed also returns it;
     * its outcome is then unknown. */
    RQLITE_NODE_MISUSE = 1,
    RQLITE_NODE_OPTION = 2,  /* an option, or a file that it names, is wrong */
    RQLITE_NODE_LOCKED = 3,  /* another node, in any process, uses the directory */
    RQLITE_NODE_BUSY = 4,    /* a connection is open; nothing was done */
    RQLITE_NODE_TIMEOUT = 5, /* the node continues, and a request may still take effect */
    RQLITE_NODE_CLUSTER = 6, /* the cluster has refused the request; the node continues */
    /* The node could not start, or has stopped, as after a disk error or a failed join. Close it; the
     * directory can then be opened again. */
    RQLITE_NODE_FAILED = 7,
    RQLITE_NODE_NOMEM = 8, /* not enough memory or threads; an open node continues */
    /* Like TIMEOUT, but a handler of SIGINT or SIGTERM has run on the waiting thread. */
    RQLITE_NODE_INTERRUPTED = 9
};

enum {
    RQLITE_NODE_LOG_DEBUG = 0,
    RQLITE_NODE_LOG_INFO = 1,
    RQLITE_NODE_LOG_WARN = 2,
    RQLITE_NODE_LOG_ERROR = 3
};

/* Each function may be NULL. They run one at a time on a thread that has no other work, so a slow one
 * delays only other callbacks, and close. They begin within rqlite_node_open; none runs after it has
 * failed, or after rqlite_node_close has succeeded. Strings are valid during the call. A callback
 * cannot use any node or its connections: pass such work to another thread. */
struct rqlite_node_callbacks {
    size_t size; /* sizeof(struct rqlite_node_callbacks) */
    void *context;
    /* A line of the log, without a newline. If too many are waiting, further ones are dropped, and a
     * warning says how many. */
    void (*log)(void *context, int level, const char *line);
    /* This node knows another leader, or none (""). Of quick changes only the last may be reported.
     * Do not use it as a lock: for a moment, two nodes can each see themselves as the leader. */
    void (*leader)(void *context, const char *leader_id, int is_this_node);
    /* Reads on this node now see the commits of this database up to that log index. One call may
     * cover several commits; the last one is always reported. If memory is short, the name is ""
     * and the index 0: any database may have changed. */
    void (*changed)(void *context, const char *database, uint64_t index);
    /* The node has stopped by itself, and calls return FAILED. At most once. */
    void (*stopped)(void *context, const char *reason);
};

/* Starts a node, and returns when it has read its directory and listens. It then creates, joins or
 * rejoins its cluster in the background. All arguments are copied.
 *
 *   directory  is created if it is missing. Like the paths in options, it may be relative to the
 *              present working directory. Paths within configuration files should be absolute.
 *   options    NULL, or flags of rqlited(1) as in argv, followed by NULL. Without -join or
 *              -disco-mode, a new node creates a cluster. Without -http-addr there is no HTTP.
 *              Flags that concern a whole process, such as -version, are refused.
 *   callbacks  may be NULL
 *
 * Errors: MISUSE, OPTION, LOCKED, NOMEM; FAILED, as for a port in use. Then *node is 0, and there is
 * nothing to close. */
int rqlite_node_open(const char *directory, const char *const *options,
                     const struct rqlite_node_callbacks *callbacks, rqlite_node *node);

/* Waits until the node is a member, has reached a leader, and has applied all that this leader had
 * committed when the call began. Errors: TIMEOUT, INTERRUPTED. */
int rqlite_node_wait_ready(rqlite_node node, int timeout_ms);

struct rqlite_node_status {
    size_t size; /* the caller sets it to sizeof(struct rqlite_node_status) */
    int ready;   /* it is a member, knows a leader and serves requests; it may be behind */
    int is_leader;
    int is_voter;
    int member_count; /* including read replicas */
    uint64_t term;
    uint64_t commit_index;  /* the last log entry that this node knows to be committed */
    uint64_t applied_index; /* the last one that it has applied */
    char id[256];           /* -node-id */
    char leader_id[256];    /* "": none is known */
};
/* Gets the state of this node, without asking others. After an error, *status is unchanged.
 * Errors: TIMEOUT if the node does not react for 30 s. */
int rqlite_node_status(rqlite_node node, struct rqlite_node_status *status);

struct rqlite_node_member {
    int is_voter;
    int is_leader;
    int is_this_node;
    char id[256];        /* for rqlite_node_transfer and rqlite_node_remove */
    char raft_addr[256]; /* HOST:PORT */
};
/* Gets the members as this node knows them, ordered by ID, without asking others. It sets *count to
 * their number, and fills at most `capacity` elements; with 0, members may be NULL.
 * member_size: sizeof(struct rqlite_node_member). Errors: like rqlite_node_status. */
int rqlite_node_members(rqlite_node node, struct rqlite_node_member *members, size_t member_size,
                        size_t capacity, size_t *count);

/* Gets the cluster version as this node knows it, and the highest one that all members are known to
 * support, which is never lower. Neither pointer may be NULL. Errors: like rqlite_node_status. */
int rqlite_node_cluster_version(rqlite_node node, int *version, int *available);

/* The next four work on any member, with the credentials of -join-as. They try again until the
 * timeout, as while there is no leader. Errors: TIMEOUT; INTERRUPTED; CLUSTER, as for missing
 * permissions. */

/* Makes the voter to_id the leader, unless it is already; with NULL, any but the present leader. On
 * success this node knows the new leader. CLUSTER: there is no such voter. */
int rqlite_node_transfer(rqlite_node node, const char *to_id, int timeout_ms);
/* Removes a member, such as a dead one. CLUSTER: it is unknown, or the last voter. */
int rqlite_node_remove(rqlite_node node, const char *id, int timeout_ms);
/* Removes this node from its cluster. It then receives no more changes, and should be closed; its
 * directory stays. CLUSTER: it is the last voter. */
int rqlite_node_leave(rqlite_node node, int timeout_ms);
/* Raises the cluster version, unless the cluster has it already. From then on no member can return to
 * a release that lacks this version. CLUSTER: nothing has changed, because a member lacks it or is
 * unreachable, or the cluster has a higher one. After other errors the version may still rise. */
int rqlite_node_upgrade(rqlite_node node, int version, int timeout_ms);

/* Starts to read credentials, secrets and certificates again, as SIGHUP does for rqlited. The results
 * go to the log; a file with an error changes nothing. Errors: like rqlite_node_status. */
int rqlite_node_reload(rqlite_node node);

/* Stops the node, which stays a member; a leader first transfers its leadership. Waits for the
 * remaining callbacks, and releases the threads, the ports and the directory.
 * Errors: BUSY while an SQLite connection to it is open; the node then continues. */
int rqlite_node_close(rqlite_node node);

/* These three never fail or return NULL, and also work in callbacks. */

/* The text of this thread's last error, or "". That includes the reason for which a connection has
 * failed, as with SQLITE_CANTOPEN. Valid until the thread uses the library or a connection again. */
const char *rqlite_node_error(void);
const char *rqlite_node_code_text(int code); /* a static text */
const char *rqlite_node_version(void);       /* static, such as "1.1.0" */

/* The entry point for sqlite3_load_extension. It registers the VFS "rqlite-node" until the process
 * ends, but not as the default, and returns a result code of SQLite. The URI of a database is
 *
 *   file:NAME?vfs=rqlite-node[&node=HANDLE][&level=linearizable|weak|none][&timeout=30s]
 *
 * NAME is `default` or another database; SQLITE_OPEN_CREATE creates it. The handle, in decimal, is
 * needed only if several nodes are open. */
struct sqlite3;
struct sqlite3_api_routines;
int rqlite_node_sqlite_init(struct sqlite3 *db, char **error,
                            const struct sqlite3_api_routines *api);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif

#if defined(SQLITE_VERSION_NUMBER) && !defined(SQLITE3EXT_H)
/* The same for a program that is linked with the library. Include <sqlite3.h> before this file. */
static inline int rqlite_node_register(void)
{
    void (*entry)(void) = (void (*)(void))rqlite_node_sqlite_init;
    sqlite3 *db = NULL;
    int rc = sqlite3_auto_extension(entry);

    if (rc == SQLITE_OK)
        rc = sqlite3_open(":memory:", &db);
    (void)sqlite3_close(db);
    (void)sqlite3_cancel_auto_extension(entry);
    return rc;
}
#endif

#ifdef __cplusplus
}
#endif

#endif
