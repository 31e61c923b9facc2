/* tls.h — TLS as a filter over the streams of env.h. tls_net() returns an environment with only the
 * stream functions. A module that listens or connects through it uses TLS without any change: the
 * calls and events are the same (internals/runtime.md, "TLS").
 *
 *      owner ──env_stream_*──► TLS stream ──env_stream_*──► stream of the original environment
 *
 * TLS 1.2 and 1.3, no renegotiation. Differences for the owner of a stream:
 *   opened   is called after the handshake. ERR_IDENTITY: the certificate of the other end is not
 *            accepted; ERR_PROTOCOL: no TLS, or no common version; ERR_TIMEOUT
 *   ended    ERR_EOF: the other end sent a closing alert. Without it, the connection was
 *            interrupted: ERR_RESET. An accepted stream with a failed handshake ends without data.
 *   finish   sends the closing alert
 * Handshakes run on the loop and take about 1 ms each. Those of accepted streams share 5 ms of each
 * turn (internals/runtime.md, "TLS"). LOOP only. */
#ifndef RQ_TLS_H
#define RQ_TLS_H

#include <rq/env.h>

struct tls;

struct tls_config {                   /* strings and slices are copied */
    const char *cert_path, *key_path; /* Loaded again when they change. NULL: no certificate. */
    const char *ca_path;              /* loaded again when it changes; NULL: `ca` stays */
    /* Current content of the files, PEM. cert: certificate of this node, then its chain. */
    struct slice cert, key;
    struct slice ca;         /* PEM, for both directions; len 0: the CAs of the system */
    bool verify_client;      /* accepting: clients need a certificate of that CA … */
    const char *common_name; /* … with this common name in its subject; NULL: any */
    bool no_verify;          /* connecting: accept any certificate */
    /* connecting: required name in the certificate; NULL: the host of the address. */
    const char *server_name;
    /* For connections between nodes: the host by which the others reach this one. A new certificate
     * that they would refuse is then not loaded. NULL: it is checked only for its dates. */
    const char *node_host;
    /* ALPN http/1.1; a client that uses HTTP without TLS gets an explanation. */
    bool http;
    const char *component; /* component in log lines */
};

/* Returns 0 and *out; ERR_INVALID or ERR_NOMEM with `why`. e: borrowed until tls_destroy. */
int tls_create(struct env *e, const struct tls_config *config, struct tls **out,
               struct err_text *why) MUST_USE;
/* The same, but reads cert, key and ca from their paths. An empty file is an error. It blocks. */
int tls_load(struct env *e, struct tls_config config, struct tls **out,
             struct err_text *why) MUST_USE;
/* Environment for env_listen (needs a certificate) and env_stream_connect. Other functions do not
 * exist. */
struct env *tls_net(struct tls *t);
/* t has the same certificate file as `node`, which has a node_host. From now on, t too keeps its certificate if
 * other nodes would refuse the new one. `node` is borrowed until t has stopped. */
void tls_share_certificate(struct tls *t, const struct tls *node);
/* Returns the Unix time at which the certificate in use, or one of its chain, expires; 0: none.
 * Also starts a check of the files, so that a later call reports a renewed certificate. */
uint64_t tls_expiry(struct tls *t);
/* Returns the Unix time at which the CA of that certificate expires; 0: it is not in `ca`. */
uint64_t tls_ca_expiry(const struct tls *t);
/* Returns why the present content of the files is not in use, borrowed until the next turn; NULL: it
 * is in use. After a refusal it also starts a check, so that a later call reports a correction. */
const char *tls_refusal(struct tls *t);
/* Starts a check of the files now, or after the running one. Otherwise the next handshake does. */
void tls_reload(struct tls *t);
/* Call it when all listeners are closed and all streams are closing. stopped() is called exactly
 * once, in a later turn; then call tls_destroy. */
void tls_stop(struct tls *t, void (*stopped)(void *ctx), void *ctx);
void tls_destroy(struct tls *t); /* may be NULL */

#endif
