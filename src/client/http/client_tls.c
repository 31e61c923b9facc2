/* client_tls.c — TLS with the system's OpenSSL 3, which is loaded for the first https:// URL. So
 * other programs get no further library. OpenSSL only uses memory buffers: its own writes to a
 * socket could cause SIGPIPE. */
#include "client_http_int.h"

#include <arpa/inet.h>
#include <dlfcn.h>
#include <netinet/in.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <sys/socket.h>

#define FUNCTIONS(X)                                                                               \
    X(TLS_client_method)                                                                           \
    X(SSL_CTX_new)                                                                                 \
    X(SSL_CTX_free)                                                                                \
    X(SSL_CTX_load_verify_file)                                                                    \
    X(SSL_CTX_set_default_verify_paths)                                                            \
    X(SSL_new)                                                                                     \
    X(SSL_free)                                                                                    \
    X(SSL_ctrl)                                                                                    \
    X(SSL_set_verify)                                                                              \
    X(SSL_get0_param)                                                                              \
    X(X509_VERIFY_PARAM_set_flags)                                                                 \
    X(SSL_set1_host)                                                                               \
    X(SSL_set_bio)                                                                                 \
    X(SSL_connect)                                                                                 \
    X(SSL_read)                                                                                    \
    X(SSL_write)                                                                                   \
    X(SSL_get_error)                                                                               \
    X(SSL_get_verify_result)                                                                       \
    X(X509_verify_cert_error_string)                                                               \
    X(BIO_new)                                                                                     \
    X(BIO_s_mem)                                                                                   \
    X(BIO_read)                                                                                    \
    X(BIO_write)                                                                                   \
    X(ERR_clear_error)

static struct {
    bool complete;
#define FIELD(name) typeof(name) *name;
    FUNCTIONS(FIELD)
} openssl;

enum { RECORD_BYTES = 16 * 1024 };

struct client_tls {
    SSL *ssl;
    BIO *in, *out; /* owned by ssl */
    uint8_t bytes[2 * RECORD_BYTES];
};

static void function_load(void *library, const char *name, void *field)
{
    void *function = dlsym(library, name);

    openssl.complete &= function != NULL;
    memcpy(field, (const void *)&function, sizeof(function));
}

static void openssl_load(void)
{
    void *library = dlopen("libssl.so.3", RTLD_NOW);

    openssl.complete = library != NULL;
#define LOAD(name) function_load(library, #name, (void *)&openssl.name);
    if (library) {
        FUNCTIONS(LOAD)
    }
}

/* Sends what OpenSSL has written to its memory buffer. */
static bool output_send(struct client_socket *s)
{
    struct client_tls *t = s->tls;

    for (;;) {
        const int len = openssl.BIO_read(t->out, t->bytes, sizeof(t->bytes));
        if (len <= 0)
            return true;
        if (!client_socket_send(s, slice_of(t->bytes, (size_t)len)))
            return false;
    }
}

/* After a call of OpenSSL has failed with rc: if the call only lacks input, sends the pending
 * output, receives more input, and returns true. The call can then be repeated. */
static bool input_receive(struct client_socket *s, int rc)
{
    struct client_tls *t = s->tls;
    const long verified = openssl.SSL_get_verify_result(t->ssl);
    const int error = openssl.SSL_get_error(t->ssl, rc);

    openssl.ERR_clear_error(); /* the program may use OpenSSL too */
    if (error != SSL_ERROR_WANT_READ && verified != X509_V_OK)
        return err_set(&s->why, false, "TLS: %s; --ca-cert or ca_cert names the authority",
                       openssl.X509_verify_cert_error_string(verified));
    if (error != SSL_ERROR_WANT_READ)
        return err_set(&s->why, false, "TLS: the handshake or the connection has failed");
    const long got = output_send(s) ? client_socket_receive(s, t->bytes, sizeof(t->bytes)) : -1;
    if (got == 0)
        return err_set(&s->why, false, "the connection was closed");
    return got > 0 && openssl.BIO_write(t->in, t->bytes, (int)got) == got;
}

static bool session_create(struct client_socket *s, const char *host, const char *ca_cert)
{
    struct client_tls *t = s->tls;
    SSL_CTX *context = openssl.SSL_CTX_new(openssl.TLS_client_method());
    const bool trusts = context && (ca_cert[0] ? openssl.SSL_CTX_load_verify_file(context, ca_cert)
                                               : openssl.SSL_CTX_set_default_verify_paths(context));
    struct in6_addr address;

    t->ssl = trusts ? openssl.SSL_new(context) : NULL;
    openssl.SSL_CTX_free(context);
    openssl.ERR_clear_error();
    if (!t->ssl)
        return err_set(&s->why, false, "TLS: cannot read the certificates %s", ca_cert);
    t->in = openssl.BIO_new(openssl.BIO_s_mem());
    t->out = openssl.BIO_new(openssl.BIO_s_mem());
    openssl.SSL_set_bio(t->ssl, t->in, t->out);
    openssl.SSL_set_verify(t->ssl, SSL_VERIFY_PEER, NULL);
    /* As for the nodes and the shell, the file may have only an intermediate CA. */
    if (ca_cert[0])
        (void)openssl.X509_VERIFY_PARAM_set_flags(openssl.SSL_get0_param(t->ssl),
                                                  X509_V_FLAG_PARTIAL_CHAIN);
    (void)openssl.SSL_ctrl(t->ssl, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_2_VERSION, NULL);
    /* The server name may not be an IP address (RFC 6066 §3). */
    if (inet_pton(AF_INET, host, &address) != 1 && inet_pton(AF_INET6, host, &address) != 1)
        (void)openssl.SSL_ctrl(t->ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name,
                               (void *)host);
    if (!t->in || !t->out || !openssl.SSL_set1_host(t->ssl, host))
        return err_set(&s->why, false, "out of memory");
    return true;
}

bool client_tls_connect(struct client_socket *s, const char *host, const char *ca_cert)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, openssl_load);
    if (!openssl.complete)
        return err_set(&s->why, false, "https needs libssl.so.3: install OpenSSL 3");
    s->tls = mem_zalloc(sizeof(*s->tls));
    if (!s->tls)
        return err_set(&s->why, false, "out of memory");
    if (!session_create(s, host, ca_cert))
        return false;
    for (;;) {
        const int rc = openssl.SSL_connect(s->tls->ssl);
        if (rc == 1)
            return output_send(s);
        if (!input_receive(s, rc))
            return false;
    }
}

void client_tls_free(struct client_socket *s)
{
    if (s->tls)
        openssl.SSL_free(s->tls->ssl);
    mem_free(s->tls);
    s->tls = NULL;
}

bool client_tls_send(struct client_socket *s, struct slice bytes)
{
    openssl.ERR_clear_error();
    for (size_t at = 0; at < bytes.len;) {
        const size_t len = bytes.len - at < RECORD_BYTES ? bytes.len - at : RECORD_BYTES;
        const int rc = openssl.SSL_write(s->tls->ssl, bytes.data + at, (int)len);
        if (rc > 0) {
            if (!output_send(s))
                return false;
            at += (size_t)rc;
        } else if (!input_receive(s, rc)) {
            return false;
        }
    }
    return true;
}

/* After the handshake, a server sends tickets. So readable input need not be a response. */
long client_tls_receive(struct client_socket *s, void *dst, size_t cap)
{
    int rc = openssl.SSL_read(s->tls->ssl, dst, (int)cap);

    if (rc <= 0 && !input_receive(s, rc))
        return -1;
    if (rc <= 0)
        rc = openssl.SSL_read(s->tls->ssl, dst, (int)cap);
    /* poll() does not show further records that were received already. */
    while (rc > 0 && (size_t)rc < cap) {
        const int more = openssl.SSL_read(s->tls->ssl, (uint8_t *)dst + rc, (int)cap - rc);
        if (more <= 0)
            break;
        rc += more;
    }
    return rc > 0 ? rc : CLIENT_TLS_AGAIN;
}
