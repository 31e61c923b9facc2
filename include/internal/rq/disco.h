/* disco.h — discovers other nodes: with names in DNS, or one record in Consul or etcd (daemon.md
 * §4).
 *
 * Network requests run in a job of lane READ, and are canceled soon after disco_stop
 * (docs/decisions/0029). The lane should have one thread more than reads need. LOOP only.
 *
 * The cluster module is the only caller. An instance is idle, busy with one request, or
 * stopping. A claim of the record is atomic in the service, so only one of several new nodes
 * creates the cluster. */
#ifndef RQ_DISCO_H
#define RQ_DISCO_H

#include <rq/env.h>
#include <rq/util/buf.h>

struct disco;

enum { DISCO_ADDRS_MAX = 64, DISCO_TEXT_MAX = 512 };

struct disco_config {
    const char *mode; /* "dns", "dns-srv", "consul-kv", "etcd-kv"; copied */
    const char *key;  /* -disco-key; copied */
    /* Content of -disco-config, before variables are expanded; len 0: defaults. Borrowed. */
    struct slice json;
    /* dns: port of all addresses, unless the configuration contains another one. */
    uint16_t raft_port;
};
/* Returns 0 and *out; ERR_INVALID, ERR_NOMEM with `why`. */
int disco_create(struct env *e, const struct disco_config *config, struct disco **out,
                 struct err_text *why) MUST_USE;
/* The callbacks of a running request are not called any more. stopped() is called exactly once, in
 * a later turn, after the job has ended; then call disco_destroy. */
void disco_stop(struct disco *d, void (*stopped)(void *ctx), void *ctx);
void disco_destroy(struct disco *d); /* may be NULL */

bool disco_is_dns(const struct disco *d);

/* One request at a time: ERR_BUSY while one is running. 0: done() is called exactly once, later.
 * why: borrowed. */

/* dns, dns-srv: "host:port" of all nodes, sorted; borrowed until the next request. */
typedef void disco_addrs_fn(void *ctx, int rc, const char *const *addrs, uint32_t count,
                            const char *why);
int disco_lookup(struct disco *d, disco_addrs_fn *done, void *ctx) MUST_USE;
/* Returns how many further nodes the last successful lookup has listed, but cannot give: SRV targets
 * without an address, and addresses beyond DISCO_ADDRS_MAX. They may be members of a cluster. */
uint32_t disco_missing_count(const struct disco *d);

/* consul-kv, etcd-kv: the leader, or the node that bootstraps the cluster. */
struct disco_record {
    char id[DISCO_TEXT_MAX], api_addr[DISCO_TEXT_MAX], addr[DISCO_TEXT_MAX];
};
/* rc 0: record is set; ERR_NOT_FOUND: there is none. */
typedef void disco_record_fn(void *ctx, int rc, const struct disco_record *record, const char *why);
int disco_read(struct disco *d, disco_record_fn *done, void *ctx) MUST_USE;
/* rc 0: written. claim: only write if there is no record, else ERR_EXISTS. record: copied. */
typedef void disco_done_fn(void *ctx, int rc, const char *why);
int disco_write(struct disco *d, const struct disco_record *record, bool claim, disco_done_fn *done,
                void *ctx) MUST_USE;

/* Write the JSON object for /status. */
void disco_status(const struct disco *d, struct buf *out);

#endif
