/* daemon.h — one node with all its parts, from its flags to the closed database
 * (reference/daemon.md, "Start" and "Signals").
 * rqlited runs one daemon over libuv, and the simulator runs one on each simulated host.
 * LOOP thread.
 *
 * The daemon owns every other module of the node, and is the only one that reads the flags.
 *
 *   checking the directory ─► opening the node ─► finding the cluster ─► serving ─► stopping
 *
 * daemon_stop or a fatal error leads from any state to the last one, which stops the API before
 * the node. finished() is called exactly once, after all parts have stopped. */
#ifndef RQ_DAEMON_H
#define RQ_DAEMON_H

#include <rq/api.h>
#include <rq/daemon/flags.h>

struct daemon;

/* The parts of a daemon at one time; borrowed until the next report. */
struct daemon_parts {
    struct api *api;     /* NULL: it does not exist */
    struct node *node;   /* NULL: it does not exist. A bootstrap replaces it once */
    bool open;           /* the node has opened, and serves the API */
    bool clustered;      /* it has created or joined its cluster, or was a member before */
    bool stopping;       /* after daemon_stop or a failure */
    const char *failure; /* the first reason for exit status 1; "": none */
    int failure_rc; /* ERR_BUSY: the directory is locked; ERR_INVALID: a flag is wrong; else 0 */
    const char *join_user, *join_password; /* of -join-as; join_user NULL: none */
};

/* For the service manager, and for the simulator, which needs smaller limits than flags allow. */
struct daemon_observer {
    /* May change what was derived from the flags, before the part is created. May be NULL. */
    void (*api_config)(void *ctx, struct api_config *c);
    void (*node_config)(void *ctx, struct node_config *c);
    /* Called after each change, also within daemon_start. It must not call the daemon. */
    void (*changed)(void *ctx, const struct daemon_parts *parts);
    void *ctx;
    /* The node has caught up, or cannot without other nodes. Called again if a bootstrap replaces
     * the node. May be NULL. */
    void (*started)(void *ctx);
};

struct daemon_config { /* everything that it points to is borrowed until daemon_destroy */
    const struct flags *flags;
    const char *version;     /* of rqlite, as reported to clients */
    const char *working_dir; /* absolute; "": unknown */
    /* Of the program and the machine. The daemon adds those that follow from the flags. */
    struct api_facts facts;
    uint32_t http_max, peer_max; /* connections that clients and other nodes may open; 0: default */
    uint32_t database_max;       /* open databases for which there are descriptors; 0: any number */
    struct mem_plan memory;      /* of what is available to the process */
    struct mem_budget *budget;   /* of that memory; borrowed until env is destroyed; NULL: none */
    uint32_t cluster_version_max;           /* of a usable data directory; 0: that of this build */
    const struct daemon_observer *observer; /* NULL: none */
};

/* Returns the number of threads that lane READ needs for these flags and processors. Pure. */
unsigned daemon_read_threads(const struct flags *f, uint32_t cpu_count);

/* Loads credentials and certificates, then starts HTTP, the node and the cluster. db_library_init
 * must have been called. finished() is called exactly once, when everything is closed, with the
 * exit status; then call daemon_destroy. Returns 0, or an error if nothing was started; why: the
 * reason. */
int daemon_start(struct env *e, const struct daemon_config *config,
                 void (*finished)(void *ctx, int status), void *ctx, struct daemon **out,
                 struct err_text *why) MUST_USE;
/* Reads credentials, secrets and certificates again, and logs the results. No effect during the
 * shutdown. */
void daemon_reload(struct daemon *d);
/* Starts a graceful shutdown after a signal. Further calls are ignored. */
void daemon_stop(struct daemon *d);
/* After daemon_stop: it does not wait for health checks and transactions any longer. */
void daemon_stop_skip_waits(struct daemon *d);
void daemon_destroy(struct daemon *d);

#endif
