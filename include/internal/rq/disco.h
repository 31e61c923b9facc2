/* disco.h — discovers other nodes: with names in DNS, or one record in Consul or etcd
 * (reference/cluster.md, "Discovery").
 *
 *
 * Network requests run in a job of lane READ, and are canceled soon after their procedure
 * (internals/runtime.md, "Outbound requests"). The lane should have one thread more than reads need.
 * LOOP only.
 *
 * The cluster module is the only caller. A claim of the record is atomic in the service, so only
 * one of several new nodes creates the cluster. */
#ifndef RQ_DISCO_H
#define RQ_DISCO_H

#include <rq/env_proc.h>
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
void disco_destroy(struct disco *d); /* may be NULL */

bool disco_is_dns(const struct disco *d);

/* Requests wait for their result in the body of p, one at a time. They return 0, an error with `why`,
 * or ERR_CANCELED. */

struct disco_nodes {
    const char *const *addrs; /* "host:port", sorted; borrowed until the next request */
    uint32_t count;
    /* Further nodes that are listed, but cannot be given: SRV targets without an address, and addresses
     * beyond DISCO_ADDRS_MAX. They may be members of a cluster. */
    uint32_t missing_count;
};
/* dns, dns-srv. After an error, *out is empty. */
int disco_lookup(struct disco *d, struct env_proc *p, struct disco_nodes *out,
                 struct err_text *why) MUST_USE;

/* consul-kv, etcd-kv: the leader, or the node that bootstraps the cluster. */
struct disco_record {
    char id[DISCO_TEXT_MAX], api_addr[DISCO_TEXT_MAX], addr[DISCO_TEXT_MAX];
};
/* ERR_NOT_FOUND: there is none. */
int disco_read(struct disco *d, struct env_proc *p, struct disco_record *out,
               struct err_text *why) MUST_USE;
/* claim: only write if there is no record, else ERR_EXISTS. */
int disco_write(struct disco *d, struct env_proc *p, const struct disco_record *record, bool claim,
                struct err_text *why) MUST_USE;

/* Write the JSON object for /status. */
void disco_status(const struct disco *d, struct buf *out);

#endif
