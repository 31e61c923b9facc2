/* disco_int.h — private state and functions of the disco module. A file calls only files below it:
 *
 *      disco.c                        public functions; runs requests one at a time
 *      disco_consul.c  disco_etcd.c   create requests, parse replies
 *      disco_config.c                 -disco-config
 *      disco_fetch.c                  run(): HTTP and DNS */
#ifndef RQ_DISCO_INT_H
#define RQ_DISCO_INT_H

#include <rq/disco.h>
#include <rq/env_fetch.h>
#include <rq/json/fields.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

enum { DISCO_ENDPOINTS_MAX = 16, DISCO_BODY_MAX = 1024 * 1024, DISCO_PEM_MAX = 256 * 1024 };

enum disco_kind { DISCO_DNS, DISCO_DNS_SRV, DISCO_CONSUL, DISCO_ETCD };

struct disco_tls { /* NULL or empty: not set */
    const char *server_name, *ca_file, *ca_path, *cert_file, *key_file;
    struct buf ca_pem, cert_pem, key_pem;
    bool no_verify;
};

struct disco_settings {
    struct env *env;
    struct arena arena; /* of the texts; those of other modes are NULL */
    /* dns, dns-srv */
    const char *name, *service;
    /* Not in rqlite: "ip:port,…", DNS servers to use instead of the system's. */
    const char *servers;
    uint16_t port;
    /* consul: one endpoint. etcd: several */
    char endpoints[DISCO_ENDPOINTS_MAX][DISCO_TEXT_MAX]; /* "http://host:port" */
    uint32_t endpoint_count;
    uint64_t sync_interval_ns; /* after which etcd is asked for its members; 0: never */
    const char *user, *datacenter, *ns, *partition;
    const char *etcd_token;                               /* instead of a login; "": none */
    char password[DISCO_TEXT_MAX], token[DISCO_TEXT_MAX]; /* wiped at the end */
    uint64_t dial_timeout_ms;                             /* 0: default */
    struct disco_tls tls;
};

/* Fill s, which must be zeroed. Returns 0, or an error with `why`. */
int disco_settings_read(struct env *e, enum disco_kind kind, struct slice json, uint16_t raft_port,
                        struct disco_settings *s, struct err_text *why) MUST_USE;
void disco_settings_fini(struct disco_settings *s);

/* ---- run() ----------------------------------------------------------------------------------- */

struct disco_addrs {
    uint32_t count;
    char at[DISCO_ADDRS_MAX][DISCO_TEXT_MAX];
    uint32_t missing_count;      /* see struct disco_nodes */
    struct err_text missing_why; /* of one of them */
};
/* Blocks for a few seconds at most, and ends soon after *abort is set. Returns 0, or an error with
 * `why`. */
int disco_resolve(const struct disco_settings *s, bool srv, const atomic_bool *abort,
                  struct disco_addrs *out, struct err_text *why) MUST_USE;

struct disco_exchange { /* one HTTP request and its response */
    const char *method;
    char url[4 * DISCO_TEXT_MAX];
    struct env_fetch_header headers[2]; /* the texts are borrowed until the job has ended */
    size_t header_count;
    const char *user, *password; /* HTTP Basic; NULL: none. Borrowed too */
    struct buf body;
    long status;
    struct buf answer;
};
/* The same for an HTTP request. Returns 0 for any HTTP status. */
int disco_fetch(const struct disco_settings *s, const atomic_bool *abort, struct disco_exchange *x,
                struct err_text *why) MUST_USE;

/* ---- requests and replies -------------------------------------------------------------------- */

enum disco_operation { DISCO_READ, DISCO_WRITE, DISCO_CLAIM, DISCO_LOGIN, DISCO_MEMBERS };

/* Returns 0, or ERR_INVALID and why if Consul cannot store a record under the key. */
int disco_consul_key_check(const char *key, struct err_text *why) MUST_USE;
/* Create the request for op on the record of the key. value: the record as JSON, only for WRITE and
 * CLAIM. */
int disco_consul_ask(const struct disco_settings *s, const char *key,
                     enum disco_operation operation, struct slice value,
                     struct disco_exchange *x) MUST_USE;
/* Returns 0 (READ: the value is appended), ERR_NOT_FOUND, ERR_EXISTS, or another error with
 * `why`. */
int disco_consul_answer(enum disco_operation operation, const struct disco_exchange *x,
                        struct buf *value, struct err_text *why) MUST_USE;
int disco_etcd_ask(const struct disco_settings *s, const char *endpoint, const char *token,
                   const char *key, enum disco_operation operation, struct slice value,
                   struct disco_exchange *x) MUST_USE;
/* LOGIN: the token is appended to value. MEMBERS: the URLs of the members are, each with a line end.
 * ERR_DENIED: the token is invalid, or its user lacks the permission. */
int disco_etcd_answer(enum disco_operation operation, const struct disco_exchange *x,
                      struct buf *value, struct err_text *why) MUST_USE;

/* Append the bytes of a text in base64 with padding. */
int disco_base64_get(struct slice text, struct buf *out) MUST_USE; /* 0, ERR_INVALID */

#endif
