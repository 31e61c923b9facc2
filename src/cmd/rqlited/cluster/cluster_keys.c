/* cluster_keys.c — creates keys, and signs certificates and tokens, with OpenSSL. */
#include "cluster_int.h"

#include <rq/age.h>
#include <rq/util/base64.h>
#include <rq/util/text.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

enum {
    CA_DAYS = 3650,
    BACKDATED_S = 3600, /* the clock of a host may be behind */
    SERIAL_BITS = 127,
    ED25519_SIGNATURE_BYTES = 64,
};

static int openssl_failed(const char *action, struct err_text *why)
{
    const char *reason = ERR_reason_error_string(ERR_peek_last_error());

    ERR_clear_error();
    return err_set(why, ERR_INVALID, "cannot %s: %s", action, text_or(reason, "unknown reason"));
}

/* ---- PEM files ------------------------------------------------------------------------------- */

/* Appends the content of a memory BIO, and frees it. Returns `written`. */
static bool bio_finish(BIO *bio, bool written, struct buf *out)
{
    char *data = NULL;
    const long len = written ? BIO_get_mem_data(bio, &data) : 0;

    (void)buf_append(out, data, (size_t)len);
    BIO_free(bio);
    return written;
}

static bool certificate_append(const X509 *cert, struct buf *out)
{
    BIO *bio = BIO_new(BIO_s_mem());

    return bio_finish(bio, bio && PEM_write_bio_X509(bio, cert), out);
}

/* key: NULL after a failed generation. */
static int key_add(struct cluster_folder *f, const char *name, const EVP_PKEY *key,
                   struct err_text *why)
{
    BIO *bio = BIO_new(BIO_s_secmem());
    const bool written =
        bio && key && PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL);

    return bio_finish(bio, written, cluster_folder_add(f, name))
               ? 0
               : openssl_failed("create a key", why);
}

static int key_read(struct cluster_folder *f, const char *name, EVP_PKEY **out,
                    struct err_text *why)
{
    char passphrase[] = ""; /* otherwise OpenSSL would ask on the terminal */
    struct slice pem;
    const int rc = cluster_folder_read(f, name, &pem, why);

    if (rc != 0)
        return rc;
    BIO *bio = BIO_new_mem_buf(pem.data, (int)pem.len);
    *out = bio ? PEM_read_bio_PrivateKey(bio, NULL, NULL, passphrase) : NULL;
    BIO_free(bio);
    return *out ? 0
                : err_set(why, ERR_INVALID, "%s/%s must be a private key in PEM, not encrypted",
                          f->path, name);
}

/* P-256, because browsers accept no certificates with Ed25519. */
static int tls_key_get(struct cluster_folder *f, const char *name, bool creates, EVP_PKEY **out,
                       struct err_text *why)
{
    if (!creates)
        return key_read(f, name, out, why);
    *out = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    return key_add(f, name, *out, why);
}

/* ---- certificates ---------------------------------------------------------------------------- */

struct authority {
    EVP_PKEY *key;
    STACK_OF(X509) * all; /* the certificates of ca.pem */
    X509 *cert;           /* the one of the key; NULL: none */
};

static void authority_fini(struct authority *ca)
{
    EVP_PKEY_free(ca->key);
    sk_X509_pop_free(ca->all, X509_free);
}

/* Call authority_fini also after an error. */
static int authority_read(struct cluster_folder *f, bool creates_key, struct authority *ca,
                          struct err_text *why)
{
    struct slice pem = slice_str("");

    *ca = (struct authority){.all = sk_X509_new_null()};
    if (!creates_key && !cluster_folder_has(f, "ca.key"))
        return err_set(why, ERR_NOT_FOUND, "%s/ca.key is missing: put the key of the CA there",
                       f->path);
    int rc = tls_key_get(f, "ca.key", creates_key, &ca->key, why);
    if (rc == 0 && (!creates_key || cluster_folder_has(f, "ca.pem")))
        rc = cluster_folder_read(f, "ca.pem", &pem, why);
    if (rc != 0)
        return rc;
    BIO *bio = BIO_new_mem_buf(pem.data, (int)pem.len);
    for (X509 *cert; bio && (cert = PEM_read_bio_X509(bio, NULL, NULL, NULL));) {
        if (sk_X509_push(ca->all, cert) <= 0)
            X509_free(cert);
        else if (!ca->cert && X509_check_private_key(cert, ca->key) == 1)
            ca->cert = cert;
    }
    const bool is_complete = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    BIO_free(bio);
    ERR_clear_error();
    if (!is_complete || !ca->all)
        return err_set(why, ERR_INVALID, "%s/ca.pem has a damaged certificate", f->path);
    if (!ca->cert && !creates_key)
        return err_set(why, ERR_INVALID,
                       "%s/ca.key is not the key of any certificate in ca.pem: restore both files "
                       "from your copy",
                       f->path);
    return 0;
}

static bool common_name_set(X509 *cert, const char *text)
{
    const int len = (int)strnlen(text, ub_common_name);

    return X509_NAME_add_entry_by_NID(X509_get_subject_name(cert), NID_commonName, MBSTRING_UTF8,
                                      (const unsigned char *)text, len, -1, 0);
}

/* Returns a certificate without names and extensions, or NULL. */
static X509 *certificate_begin(EVP_PKEY *key, uint64_t days)
{
    X509 *cert = X509_new();
    BIGNUM *serial = BN_new();
    const bool done = cert && serial && X509_set_version(cert, X509_VERSION_3) &&
                      BN_rand(serial, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
                      BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(cert)) &&
                      X509_gmtime_adj(X509_getm_notBefore(cert), -BACKDATED_S) &&
                      X509_time_adj_ex(X509_getm_notAfter(cert), (int)days, 0, NULL) &&
                      X509_set_pubkey(cert, key);

    BN_free(serial);
    if (done)
        return cert;
    X509_free(cert);
    return NULL;
}

static bool extension_add(X509 *cert, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX context;

    X509V3_set_ctx(&context, issuer, cert, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_nconf_nid(NULL, &context, nid, value);
    const bool done = extension && X509_add_ext(cert, extension, -1);
    X509_EXTENSION_free(extension);
    return done;
}

/* The identifiers of the keys let a verifier choose among several CAs; Python requires them. */
static bool certificate_finish(X509 *cert, X509 *issuer, EVP_PKEY *key)
{
    const bool has_own_digest = EVP_PKEY_is_a(key, "ED25519") || EVP_PKEY_is_a(key, "ED448");

    return X509_set_issuer_name(cert, X509_get_subject_name(issuer)) &&
           extension_add(cert, issuer, NID_subject_key_identifier, "hash") &&
           (cert == issuer ||
            extension_add(cert, issuer, NID_authority_key_identifier, "keyid,issuer")) &&
           X509_sign(cert, key, has_own_digest ? NULL : EVP_sha256()) > 0;
}

/* With the same key and name, the old and the new certificate of a CA accept the same certificates. */
static bool ca_file_write(struct cluster_folder *f, const struct authority *ca)
{
    const char *name = cluster_folder_text(f, "rqlited CA %s", cluster_folder_random(f, 8));
    struct buf *out = cluster_folder_has(f, "ca.pem") ? cluster_folder_replace(f, "ca.pem")
                                                      : cluster_folder_add(f, "ca.pem");
    X509 *cert = certificate_begin(ca->key, CA_DAYS);
    bool done = cert &&
                (ca->cert ? X509_set_subject_name(cert, X509_get_subject_name(ca->cert))
                          : common_name_set(cert, name)) &&
                extension_add(cert, cert, NID_basic_constraints, "critical,CA:TRUE") &&
                extension_add(cert, cert, NID_key_usage, "critical,keyCertSign,cRLSign") &&
                certificate_finish(cert, cert, ca->key) && certificate_append(cert, out);

    for (int i = 0; done && i < sk_X509_num(ca->all); i++)
        if (sk_X509_value(ca->all, i) != ca->cert)
            done = certificate_append(sk_X509_value(ca->all, i), out);
    X509_free(cert);
    return done;
}

int cluster_ca_sign(struct cluster_folder *f, bool creates_key, struct err_text *why)
{
    struct authority ca;
    int rc = authority_read(f, creates_key, &ca, why);

    if (rc == 0 && ca.cert && X509_self_signed(ca.cert, 0) != 1)
        rc = err_set(why, ERR_INVALID, "another CA has signed this one, so renew it there");
    if (rc == 0 && !ca_file_write(f, &ca))
        rc = openssl_failed("sign the certificate of the CA", why);
    authority_fini(&ca);
    return rc;
}

/* Sets *out to the value of subjectAltName in the syntax of OpenSSL. */
static int alt_names_of(struct cluster_folder *f, const char *names, const char **out,
                        struct err_text *why)
{
    static const char separators[] = ", \t\r\n";
    const char *list = ",";

    for (names += strspn(names, separators); *names; names += strspn(names, separators)) {
        const char *name = cluster_folder_text(f, "%.*s", (int)strcspn(names, separators), names);
        ASN1_OCTET_STRING *address = a2i_IPADDRESS(name);
        const char *item = cluster_folder_text(f, ",%s:%s,", address ? "IP" : "DNS", name);
        const bool is_valid =
            address || cluster_text_is_of(name + (strncmp(name, "*.", 2) ? 0 : 2), NAME_CHARACTERS);
        ASN1_OCTET_STRING_free(address);
        if (!is_valid)
            return err_set(why, ERR_INVALID, "\"%s\" is neither a host name nor an IP address",
                           name);
        if (!strstr(list, item))
            list = cluster_folder_text(f, "%s%s", list, item + 1);
        names += strlen(name);
    }
    *out = cluster_folder_text(f, "%.*s", (int)strlen(list) - 2, list + 1);
    return 0;
}

/* A node presents one certificate as a server and as a client. */
static bool node_file_write(struct cluster_folder *f, const struct authority *ca, EVP_PKEY *key,
                            const char *alt_names, struct cluster_certificate *c)
{
    const char *name = cluster_folder_text(f, "node-%s.pem", c->id);
    const ASN1_TIME *ca_end = X509_get0_notAfter(ca->cert);
    X509 *cert = certificate_begin(key, c->days);
    struct tm end;
    const bool done =
        cert && common_name_set(cert, c->id) &&
        (ASN1_TIME_compare(X509_get0_notAfter(cert), ca_end) <= 0 ||
         X509_set1_notAfter(cert, ca_end)) &&
        ASN1_TIME_to_tm(X509_get0_notAfter(cert), &end) &&
        extension_add(cert, ca->cert, NID_basic_constraints, "critical,CA:FALSE") &&
        extension_add(cert, ca->cert, NID_key_usage, "critical,digitalSignature") &&
        extension_add(cert, ca->cert, NID_ext_key_usage, "serverAuth,clientAuth") &&
        extension_add(cert, ca->cert, NID_subject_alt_name, alt_names) &&
        certificate_finish(cert, ca->cert, ca->key) &&
        certificate_append(cert, cluster_folder_has(f, name) ? cluster_folder_replace(f, name)
                                                             : cluster_folder_add(f, name));

    c->expiry_s = done ? timegm(&end) : 0;
    X509_free(cert);
    return done;
}

int cluster_certificate_sign(struct cluster_folder *f, struct cluster_certificate *c,
                             struct err_text *why)
{
    const char *key_name = cluster_folder_text(f, "node-%s.key", c->id);
    const char *alt_names = NULL;
    struct authority ca;
    EVP_PKEY *key = NULL;
    int rc = authority_read(f, false, &ca, why);

    if (rc == 0 && X509_cmp_current_time(X509_get0_notAfter(ca.cert)) <= 0)
        rc = err_set(why, ERR_INVALID, "the CA has expired: run `rqlited cluster renew-ca` first");
    rc = rc ? rc : alt_names_of(f, c->names, &alt_names, why);
    rc = rc ? rc : tls_key_get(f, key_name, !cluster_folder_has(f, key_name), &key, why);
    if (rc == 0 && !node_file_write(f, &ca, key, alt_names, c))
        rc = openssl_failed("sign a certificate", why);
    EVP_PKEY_free(key);
    authority_fini(&ca);
    return rc;
}

/* ---- tokens ---------------------------------------------------------------------------------- */

int cluster_token_keys_add(struct cluster_folder *f, struct err_text *why)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
    int rc = key_add(f, "jwt.key", key, why);

    if (rc == 0) {
        BIO *bio = BIO_new(BIO_s_mem());
        if (!bio_finish(bio, bio && PEM_write_bio_PUBKEY(bio, key),
                        cluster_folder_add(f, "jwt.pub")))
            rc = openssl_failed("create a key", why);
    }
    EVP_PKEY_free(key);
    return rc;
}

/* RFC 7515 §2: the alphabet for URLs, without padding. */
static void base64url_append(struct buf *out, struct slice bytes)
{
    const size_t start = buf_len(out);

    if (base64_append(out, bytes) != 0)
        return;
    uint8_t *text = out->data + out->start;
    size_t end = start;
    for (; end < buf_len(out) && text[end] != '='; end++) {
        if (text[end] == '+')
            text[end] = '-';
        else if (text[end] == '/')
            text[end] = '_';
    }
    buf_truncate(out, end);
}

int cluster_token_sign(struct cluster_folder *f, const char *claims, struct buf *out,
                       struct err_text *why)
{
    uint8_t signature[ED25519_SIGNATURE_BYTES];
    size_t len = sizeof(signature);
    EVP_PKEY *key = NULL;
    int rc = key_read(f, "jwt.key", &key, why);

    if (rc != 0)
        return rc;
    base64url_append(out, slice_str("{\"alg\":\"EdDSA\",\"typ\":\"JWT\"}"));
    (void)buf_append_byte(out, '.');
    base64url_append(out, slice_str(claims));
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    if (!EVP_PKEY_is_a(key, "ED25519"))
        rc = err_set(why, ERR_INVALID, "%s/jwt.key must be an Ed25519 key", f->path);
    else if (!context || EVP_DigestSignInit(context, NULL, NULL, NULL, key) != 1 ||
             EVP_DigestSign(context, signature, &len, buf_slice(out).data, buf_len(out)) != 1)
        rc = openssl_failed("sign the token", why);
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    if (rc != 0)
        return rc;
    (void)buf_append_byte(out, '.');
    base64url_append(out, slice_of(signature, len));
    return out->failed ? err_set(why, out->failed, "the token is too long") : 0;
}

/* ---- backups --------------------------------------------------------------------------------- */

int cluster_backup_keys_add(struct cluster_folder *f, struct err_text *why)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "X25519");
    uint8_t identity[AGE_KEY_BYTES], recipient[AGE_KEY_BYTES];
    size_t len = AGE_KEY_BYTES;
    const bool done = key && EVP_PKEY_get_raw_private_key(key, identity, &len) &&
                      EVP_PKEY_get_raw_public_key(key, recipient, &len);

    EVP_PKEY_free(key);
    if (!done)
        return openssl_failed("create a key", why);
    age_key_append(identity, AGE_IDENTITIES, cluster_folder_add(f, "backup.key"));
    age_key_append(recipient, AGE_RECIPIENTS, cluster_folder_add(f, "backup.pub"));
    mem_wipe(identity, sizeof(identity));
    return 0;
}
