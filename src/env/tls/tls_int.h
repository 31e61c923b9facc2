/* tls_int.h — private state and functions of the TLS module. A file calls only files below it:
 *
 *      tls.c            creation, shutdown; function table; listeners
 *      tls_stream.c     one connection
 *      tls_output.c     encrypts output at the speed at which it is sent
 *      tls_reload.c     detects changed certificates                  (lane READ)
 *      tls_check.c      examines the certificate of this process
 *      tls_context.c    creates OpenSSL contexts; rules for accepted certificates */
#ifndef RQ_TLS_INT_H
#define RQ_TLS_INT_H

#include <openssl/ssl.h>
#include <rq/env_impl.h>
#include <rq/limits.h>
#include <rq/tls.h>
#include <rq/util/assert.h>
#include <rq/util/buf.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>

/* ---- contexts (tls_context.c) ---------------------------------------------------------------- */

struct tls_rules { /* constant while the process runs */
    struct slice ca;
    bool verify_client, no_verify, http;
    const char *common_name, *server_name, *node_host; /* NULL: none */
};
struct tls_contexts {
    SSL_CTX *server; /* NULL: no certificate */
    SSL_CTX *client;
    /* set by tls_check */
    uint64_t expiry_s, ca_expiry_s; /* as tls_expiry and tls_ca_expiry */
    struct err_text peer_fault;     /* why other nodes would refuse the certificate; "": none */
};
/* cert.len 0: no certificate. Any thread. Returns 0; ERR_INVALID or ERR_NOMEM with `why`. */
int tls_contexts_make(const struct tls_rules *rules, struct slice cert, struct slice key,
                      struct tls_contexts *out, struct err_text *why) MUST_USE;
void tls_contexts_free(struct tls_contexts *c);
/* Returns OpenSSL's text for the last error of this thread, and clears its error queue. */
const char *tls_reason(void);
/* Compares the last common name of the subject, as Go does. */
bool tls_has_common_name(const X509 *cert, const char *want);

/* ---- the own certificate (tls_check.c) ------------------------------------------------------- */

void tls_check(const struct tls_rules *rules, struct tls_contexts *c);
/* next has passed tls_check. Returns 0, or ERR_IDENTITY with `why` if t should keep its contexts. LOOP. */
int tls_check_replacement(const struct tls *t, struct tls_contexts *next,
                          struct err_text *why) MUST_USE;

/* ---- reload (tls_reload.c) ------------------------------------------------------------------- */

enum { TLS_DIGEST_BYTES = 32 };

struct tls_waiter { /* a stream that waits until the certificate files were checked */
    struct list link;
    void (*ready)(struct tls_waiter *w);
};
struct tls_reload {
    struct env_job job;
    bool busy;
    bool again;          /* a reload was requested when the job may have read the files already */
    uint64_t checked_ns; /* end of the last check; 0: none */
    struct list waiters;
    /* Digests of the files in use, and of the last ones that were invalid. */
    uint8_t loaded[TLS_DIGEST_BYTES], refused[TLS_DIGEST_BYTES];
    struct err_text refusal; /* as tls_refusal; "": none */
    /* owned by the job while busy */
    uint8_t found[TLS_DIGEST_BYTES];
    int rc; /* ERR_EXISTS: unchanged */
    struct tls_contexts contexts;
    struct err_text why;
};
void tls_reload_init(struct tls *t, struct slice cert, struct slice key);
/* Returns false if the certificates were checked recently. true: w->ready() is called once,
 * later. */
bool tls_reload_wait(struct tls *t, struct tls_waiter *w);

/* ---- instance -------------------------------------------------------------------------------- */

struct tls {
    struct env net; /* must be first: the environment that owners use */
    struct env *env;
    struct arena arena;
    struct tls_rules rules;
    const char *cert_path, *key_path, *ca_path, *component;
    struct tls_contexts contexts;
    struct tls_reload reload;
    const struct tls *node; /* see tls_share_certificate; NULL: none */
    uint32_t stream_count, listener_count;
    struct env_log_limit failures;
    struct list postponed; /* streams whose input waits for postponed_turn */
    struct env_turn postponed_turn;
    /* Called when a job has ended or a stream was freed: completes tls_stop. */
    void (*idle)(struct tls *t);
    struct env_turn stop_turn;
    void (*stopped)(void *ctx);
    void *stopped_ctx;
    uint8_t bytes[16 * 1024]; /* decrypted data of one record */
};
static inline struct tls *tls_of(struct env *net)
{
    return (struct tls *)(void *)net;
}

enum tls_state {
    TLS_CONNECTING, /* the transport stream is not open yet */
    TLS_WAITING,    /* until the certificate files were checked */
    TLS_HANDSHAKE,
    TLS_OPEN,
    TLS_BROKEN, /* The owner was informed. The transport stream sends the alert, then closes. */
};

struct tls_stream {
    struct env_stream base; /* first */
    struct tls *t;
    struct env_stream *under; /* transport stream; NULL: closed before the owner closed this one */
    SSL *ssl;                 /* NULL before the handshake */
    BIO *in, *out;            /* received records, records to send; owned by ssl */
    enum tls_state state;
    bool client, opened_reported;
    bool want_read, reading; /* set by the owner; the transport stream is reading */
    bool ended;              /* ended() was called, or will not be called */
    /* Called by the owner: env_stream_finish, env_stream_close. */
    bool finishing, closing;
    bool under_finishing, under_closing; /* called on the transport stream */
    bool behind;                         /* output has been pending since the last drained() */
    bool sniffed;
    struct { /* handshake messages that arrive while the stream is open */
        uint64_t since_ns;
        uint32_t count;
        const char *refusal; /* not NULL: the stream must end for this reason */
    } post_handshake;
    struct buf plain; /* data of the owner that is not encrypted yet */
    struct env_turn turn;
    struct env_timer timer; /* for the handshake; then for sending the last bytes */
    struct tls_waiter waiter;
    struct list postponed_link;
    char host[256]; /* client: host of the server */
};

/* tls_stream.c */
int tls_stream_connect(struct env *net, const char *addr, const struct env_stream_events *events,
                       void *ctx, struct env_stream **out);
void tls_stream_read_start(struct env_stream *base);
void tls_stream_read_stop(struct env_stream *base);
size_t tls_stream_pending(const struct env_stream *base);
const char *tls_stream_peer(const struct env_stream *base);
void tls_stream_finish(struct env_stream *base);
void tls_stream_require_finish(struct env_stream *base);
void tls_stream_close(struct env_stream *base);
/* Process an accepted transport stream; accepted() transfers the TLS stream to the owner. */
void tls_stream_accept(struct tls *t, struct env_stream *under,
                       void (*accepted)(void *ctx, struct env_stream *s), void *ctx);
void tls_streams_continue(struct env_turn *postponed_turn);

/* tls_output.c */
int tls_stream_write(struct env_stream *base, const struct slice *parts, size_t count,
                     size_t pending_max);
/* Send the records that OpenSSL has created. Returns 0, or the error of the transport stream. */
int tls_output_flush(struct tls_stream *s);
/* Encrypt and send more of `plain`, as far as the transport stream has capacity. After the last
 * byte, execute a pending env_stream_finish. Returns 0, or an error: the connection is unusable. */
int tls_output_pump(struct tls_stream *s);

/* tls_reload.c: reads the three files; a path may be NULL. Call tls_files_fini in any case. */
struct tls_files {
    struct buf cert, key, ca;
};
int tls_files_read(struct env *e, const struct tls_config *paths, struct tls_files *out,
                   struct err_text *why) MUST_USE;
void tls_files_fini(struct tls_files *f);

#endif
