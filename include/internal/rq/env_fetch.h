/* env_fetch.h — outbound HTTP and DNS, the part of env that calls other services: object stores,
 * webhooks, collectors, Consul, etcd, name servers.
 *
 * With env_uv, libcurl and c-ares do the work; the simulator has simulated peers. The functions
 * block, so call them only in run() of a job of lane READ. They return soon after *cancel is set.
 * They repeat a request only if a kept connection was closed without a response. All arguments are
 * borrowed for the call. */
#ifndef RQ_ENV_FETCH_H
#define RQ_ENV_FETCH_H

#include <rq/env.h>

/* ---- HTTP ------------------------------------------------------------------------------------ */

struct env_fetch_header {
    const char *name, *value;
};

/* For https. A text that is NULL or empty is not set. */
struct env_fetch_tls {
    /* Without it and ca_pem: the authorities of the system, or of SSL_CERT_FILE and SSL_CERT_DIR. */
    const char *ca_file;
    bool system_ca_dir; /* the directory of the system is trusted too */
    const char *cert_file, *key_file;
    struct slice ca_pem, cert_pem, key_pem; /* instead of the files */
    const char *server_name;                /* verified instead of the host of the URL */
    bool no_verify;
};

/* A request body: head, then a range of a file, then tail. Each part may be empty. */
struct env_fetch_body {
    struct slice head;
    struct env_file *file;
    uint64_t offset, len;
    struct slice tail;
};

struct env_fetch {
    const char *method, *url; /* the path is sent as it is */
    const struct env_fetch_header *headers;
    size_t header_count;
    const char *user, *password; /* Basic authentication (RFC 7617); NULL: none */
    struct env_fetch_body body;
    struct env_fetch_tls tls;
    /* Limits for the whole request, for the connection, and for a time without any byte in either
     * direction. 0: none; at least one of timeout_ms and stall_ms is set. */
    uint64_t timeout_ms, connect_ms, stall_ms;
    bool http1;            /* never HTTP/2, which https uses otherwise if the server offers it */
    bool http2;            /* as gRPC needs it: without TLS too, and never through a proxy */
    bool keeps_connection; /* for the next request to this server */
    /* Repeats the request after the statuses 307 and 308, which keep the method and the body
     * (RFC 9110 §15.4); never from https to http. Another origin gets neither the password nor the
     * client certificate, but all headers. The time limits apply to each request. The callbacks and
     * `answer` must be NULL. */
    bool follows_redirects;

    /* Called for each header and trailer of the response; name is in lower case. May be NULL. */
    void (*on_header)(void *ctx, struct slice name, struct slice value);
    void *ctx;
    struct buf *answer; /* the response body is appended, up to its limit; NULL: discarded */
    /* Not NULL: gets the parts of the body instead. An error ends the request. */
    int (*on_body)(void *ctx, int status, struct slice bytes);

    int status; /* result: that of the response; 0: none */
};

/* Send one request, and wait for the complete response.
 *   returns  0                there is a response, with any status
 *            ERR_INVALID      the URL is not valid; nothing was sent
 *            ERR_REFUSED      no connection; nothing was sent
 *            ERR_PERMISSION   a certificate file cannot be used; nothing was sent
 *            ERR_IDENTITY     the certificate of the server is not trusted; nothing was sent
 *            ERR_TIMEOUT, ERR_UNREACHABLE, ERR_CANCELED, ERR_NOMEM, or the error of `answer`, of
 *                             on_body or of a file: the server may have executed the request, or
 *                             may still do so
 * With follows_redirects or keeps_connection, "nothing was sent" describes the last connection
 * only. After an error, why contains the cause, without the URL. */
int env_fetch(struct env *e, struct env_fetch *f, const atomic_bool *cancel,
              struct err_text *why) MUST_USE;

/* Send up to ENV_FETCH_ALL_MAX requests at the same time, each on a new connection, and wait until all
 * have ended. The status of one that fails is 0; env_fetch can tell the reason. */
enum { ENV_FETCH_ALL_MAX = 16 };
void env_fetch_all(struct env *e, struct env_fetch *all, size_t count, const atomic_bool *cancel);

/* ---- DNS ------------------------------------------------------------------------------------- */

struct env_resolve {
    const char *name;
    bool srv;            /* name has SRV records (RFC 2782); their targets are resolved too */
    uint16_t port;       /* of all addresses, unless srv */
    const char *servers; /* "host:port,…"; "": those of the system */
    /* Called for each address, in any order: "10.0.0.1:4002" or "[::1]:4002". */
    void (*found)(void *ctx, const char *addr);
    /* srv: called for each target whose lookup has failed. That is no error of env_resolve. */
    void (*unresolved)(void *ctx, const char *why);
    void *ctx;
};

/* Look a name up in the hosts file and in DNS. Returns 0; ERR_NOT_FOUND, ERR_TIMEOUT,
 * ERR_UNREACHABLE, ERR_CANCELED, ERR_NOMEM, or ERR_INVALID for `servers`, each with `why`. found()
 * may have been called before an error. */
int env_resolve(struct env *e, const struct env_resolve *r, const atomic_bool *cancel,
                struct err_text *why) MUST_USE;

#endif
