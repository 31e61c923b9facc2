/* tls_check.c — examines the certificate of this process as the other end of a connection would
 * (reference/security.md, "Renewal"). It uses the clock of the system, as handshakes do. Any thread. */
#include "tls_int.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

static STACK_OF(X509) * chain_of(const struct tls_contexts *c)
{
    STACK_OF(X509) *chain = NULL;

    (void)SSL_CTX_get0_chain_certs(c->server, &chain);
    return chain;
}

static uint64_t expiry_of(const X509 *cert)
{
    struct tm when;
    const time_t s = ASN1_TIME_to_tm(X509_get0_notAfter(cert), &when) == 1 ? timegm(&when) : 0;

    return s > 0 ? (uint64_t)s : 1; /* an invalid date counts as expired */
}

/* Returns the earlier of first_s and the expiry of the certificates from the index `from` on. */
static uint64_t expiry_earliest(STACK_OF(X509) * certs, int from, uint64_t first_s)
{
    for (int i = from; i < sk_X509_num(certs); i++) {
        const uint64_t end_s = expiry_of(sk_X509_value(certs, i));
        if (first_s == 0 || end_s < first_s)
            first_s = end_s;
    }
    return first_s;
}

/* Returns a verification that has not run yet, for X509_STORE_CTX_free; NULL: out of memory. */
static X509_STORE_CTX *verification_create(SSL_CTX *trusting, const struct tls_contexts *c)
{
    X509_STORE_CTX *v = X509_STORE_CTX_new();

    if (v && X509_STORE_CTX_init(v, SSL_CTX_get_cert_store(trusting),
                                 SSL_CTX_get0_certificate(c->server), chain_of(c)) == 1)
        return v;
    X509_STORE_CTX_free(v);
    return NULL;
}

/* Only the CA of the certificate counts, because a file may still have a CA that is no longer used. */
static uint64_t ca_expiry(const struct tls_rules *rules, const struct tls_contexts *c)
{
    if (rules->ca.len == 0)
        return 0;
    X509_STORE_CTX *v = verification_create(rules->verify_client ? c->server : c->client, c);
    if (!v)
        return 0;
    X509_STORE_CTX_set_flags(v, X509_V_FLAG_NO_CHECK_TIME);
    const uint64_t end_s =
        X509_verify_cert(v) == 1 ? expiry_earliest(X509_STORE_CTX_get0_chain(v), 1, 0) : 0;
    X509_STORE_CTX_free(v);
    return end_s;
}

static bool name_require(X509_STORE_CTX *v, const char *name)
{
    X509_VERIFY_PARAM *param = X509_STORE_CTX_get0_param(v);

    return X509_VERIFY_PARAM_set1_ip_asc(param, name) == 1 ||
           X509_VERIFY_PARAM_set1_host(param, name, 0) == 1;
}

/* name: NULL for the check of a client. Returns X509_V_OK or OpenSSL's verdict. */
static int verdict_of(SSL_CTX *trusting, const struct tls_contexts *c, const char *name)
{
    X509_STORE_CTX *v = verification_create(trusting, c);
    int verdict = X509_V_ERR_OUT_OF_MEM;

    if (v && X509_STORE_CTX_set_default(v, name ? "ssl_server" : "ssl_client") == 1 &&
        (!name || name_require(v, name)))
        verdict = X509_verify_cert(v) == 1 ? X509_V_OK : X509_STORE_CTX_get_error(v);
    X509_STORE_CTX_free(v);
    return verdict;
}

/* Assumes that the other nodes have the same flags, and the CAs of `trusting`. */
static void peer_fault_find(const struct tls_rules *rules, const struct tls_contexts *trusting,
                            struct tls_contexts *c)
{
    const char *name = rules->server_name ? rules->server_name : rules->node_host;
    int verdict = rules->no_verify ? X509_V_OK : verdict_of(trusting->client, c, name);
    const char *usage = "serverAuth";

    if (verdict == X509_V_OK && rules->verify_client) {
        verdict = verdict_of(trusting->server, c, NULL);
        usage = "clientAuth";
    }
    if (verdict == X509_V_ERR_HOSTNAME_MISMATCH || verdict == X509_V_ERR_IP_ADDRESS_MISMATCH)
        err_set(&c->peer_fault, 0,
                "it is not for the name %s; add that name, or see -node-verify-server-name", name);
    else if (verdict == X509_V_ERR_INVALID_PURPOSE)
        err_set(&c->peer_fault, 0, "it must allow the usage %s", usage);
    else if (verdict != X509_V_OK)
        err_set(&c->peer_fault, 0, "it is not valid for the CA of -node-ca-cert: %s",
                X509_verify_cert_error_string(verdict));
    else if (rules->verify_client && rules->common_name &&
             !tls_has_common_name(SSL_CTX_get0_certificate(c->server), rules->common_name))
        err_set(&c->peer_fault, 0, "its common name is not that of -node-verify-common-name");
}

void tls_check(const struct tls_rules *rules, struct tls_contexts *c)
{
    if (!c->server)
        return;
    c->expiry_s = expiry_earliest(chain_of(c), 0, expiry_of(SSL_CTX_get0_certificate(c->server)));
    c->ca_expiry_s = ca_expiry(rules, c);
    if (rules->node_host)
        peer_fault_find(rules, c, c);
    ERR_clear_error();
}

int tls_check_replacement(const struct tls *t, struct tls_contexts *next, struct err_text *why)
{
    const struct tls_contexts *old = &t->contexts;

    if (!next->server)
        return 0;
    const X509 *cert = SSL_CTX_get0_certificate(next->server);
    /* A new CA file must be accepted while the old certificate is still in place. */
    const bool is_new = X509_cmp(cert, SSL_CTX_get0_certificate(old->server)) != 0;
    if (is_new && X509_cmp_current_time(X509_get0_notAfter(cert)) <= 0)
        return err_set(why, ERR_IDENTITY, "the new certificate has expired");
    if (is_new && X509_cmp_current_time(X509_get0_notBefore(cert)) >= 0)
        return err_set(why, ERR_IDENTITY, "the new certificate is not valid yet");
    if (is_new && t->node) {
        old = &t->node->contexts;
        peer_fault_find(&t->node->rules, old, next);
        ERR_clear_error();
    }
    /* If the old certificate fails too, the other nodes may have other rules than this one. */
    if (next->peer_fault.text[0] != '\0' && old->peer_fault.text[0] == '\0')
        return err_set(why, ERR_IDENTITY, "the other nodes would refuse the certificate: %s",
                       next->peer_fault.text);
    return 0;
}
