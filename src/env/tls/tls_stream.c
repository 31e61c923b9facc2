/* tls_stream.c — one TLS connection.
 *
 *   connect ─► CONNECTING ─┐
 *   accept ────────────────┴─► WAITING? ─► HANDSHAKE ─► OPEN ─► [finish: alert, FIN] ─► closed
 *                                              └─► BROKEN ◄─┘
 *   BROKEN ─► alert, FIN, ended or opened(rc) ─► closed
 *
 * Received records are in `in`. They are decrypted only while the owner reads, and the transport
 * stream reads only then. So at most one chunk of input and one record are buffered.
 *
 * The handshakes of a thousand clients take seconds, in which the loop must still send heartbeats.
 * So expensive input is postponed: it waits in one queue, which gets a limited time in each turn. */
#include "tls_int.h"

#include <openssl/err.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { BROKEN_MS = 2 * 1000, PLAIN_MAX = 1 << 30, POST_HANDSHAKE_PER_S = 32 };
enum {
    POSTPONED_NS_PER_TURN = 5 * ENV_MS_NS,
    RECORDS_AT_ONCE = 64, /* a chunk of input can have thousands of small records */
};

static const char http_answer[] = "HTTP/1.0 400 Bad Request\r\n\r\n"
                                  "Client sent an HTTP request to an HTTPS server.\n";

static struct tls_stream *stream_of(const struct env_stream *base)
{
    return (struct tls_stream *)(uintptr_t)base;
}

static void reading_set(struct tls_stream *s)
{
    bool open = s->state == TLS_OPEN && s->want_read && !s->ended && !s->finishing;
    bool want =
        (open || s->state == TLS_HANDSHAKE) && !s->closing && list_empty(&s->postponed_link);
    if (want == s->reading)
        return;
    s->reading = want;
    if (want)
        env_stream_read_start(s->under);
    else
        env_stream_read_stop(s->under);
}

/* Close the transport stream, once. */
static void under_close(struct tls_stream *s)
{
    if (s->under_closing || !s->under)
        return;
    s->under_closing = true;
    env_timer_disarm(&s->timer);
    env_stream_close(s->under);
}

/* Let the transport stream send its last bytes, for at most limit_ms. */
static void under_finish(struct tls_stream *s, uint64_t limit_ms)
{
    if (s->under_finishing || s->under_closing || !s->under)
        return;
    s->under_finishing = true;
    env_stream_finish(s->under);
    env_timer_arm(&s->timer, limit_ms * ENV_MS_NS);
}

/* ---- errors ---------------------------------------------------------------------------------- */

static void failure_log(struct tls_stream *s, const char *message)
{
    struct tls *t = s->t;
    env_log_limited(t->env, &t->failures, ENV_LOG_WARN, t->component, "TLS with %s failed: %s",
                    env_stream_peer(s->under), message);
}

/* Inform the owner, once. Pending output, e.g. an alert, may still be sent. */
static void stream_break(struct tls_stream *s, int rc)
{
    if (s->state == TLS_BROKEN || s->closing)
        return;
    s->state = TLS_BROKEN;
    env_timer_disarm(&s->timer);
    reading_set(s);
    under_finish(s, BROKEN_MS);
    if (s->finishing)
        return;
    if (s->client && !s->opened_reported) {
        s->opened_reported = true;
        s->base.events->opened(s->base.ctx, rc);
    } else if (!s->ended) {
        s->ended = true;
        s->base.events->ended(s->base.ctx, rc);
    }
}

static int handshake_rc(const struct tls_stream *s)
{
    return s->client && SSL_get_verify_result(s->ssl) != X509_V_OK ? ERR_IDENTITY : ERR_PROTOCOL;
}

static void handshake_failed(struct tls_stream *s)
{
    struct err_text message;
    long verdict = SSL_get_verify_result(s->ssl);
    const char *reason = tls_reason();
    const bool is_mismatch =
        verdict == X509_V_ERR_HOSTNAME_MISMATCH || verdict == X509_V_ERR_IP_ADDRESS_MISMATCH;
    if (verdict == X509_V_ERR_APPLICATION_VERIFICATION)
        err_set(&message, 0, "client did not provide any valid certificate that matches CN \"%s\"",
                s->t->rules.common_name);
    else if (is_mismatch && !s->t->rules.http && !s->t->rules.server_name)
        err_set(&message, 0,
                "%s. Add the host to that node's certificate, or set -node-verify-server-name to a "
                "name that the certificates of all nodes have",
                X509_verify_cert_error_string(verdict));
    else if (verdict != X509_V_OK)
        err_set(&message, 0, "%s", X509_verify_cert_error_string(verdict));
    else
        err_set(&message, 0, "%s", reason);
    failure_log(s, message.text);
    (void)tls_output_flush(s); /* sends the alert */
    stream_break(s, handshake_rc(s));
}

static void stream_late(struct env_timer *timer)
{
    struct tls_stream *s = timer->ctx;
    if (s->under_finishing) { /* the last bytes could not be sent in time */
        under_close(s);
        return;
    }
    failure_log(s, "timeout");
    stream_break(s, ERR_TIMEOUT);
}

/* ---- output ---------------------------------------------------------------------------------- */

size_t tls_stream_pending(const struct env_stream *base)
{
    const struct tls_stream *s = stream_of(base);
    bool connected = s->under && s->state != TLS_CONNECTING;
    size_t below = connected ? env_stream_pending(s->under) : 0;
    return below + buf_len(&s->plain);
}

static void output_go_on(struct tls_stream *s)
{
    if (tls_output_pump(s) != 0) {
        stream_break(s, ERR_RESET);
        return;
    }
    if (s->behind && !s->finishing && tls_stream_pending(&s->base) == 0) {
        s->behind = false;
        s->base.events->drained(s->base.ctx);
    }
}

/* ---- input ----------------------------------------------------------------------------------- */

/* Counts a handshake message on an open connection. Returns why it is refused, or NULL. In TLS 1.3,
 * these are session tickets and key updates (RFC 8446 §4.6). */
static const char *post_handshake_count(struct tls_stream *s)
{
    const uint64_t now_ns = env_now_ns(s->t->env);

    if (SSL_version(s->ssl) < TLS1_3_VERSION)
        return "renegotiation is not supported";
    if (now_ns - s->post_handshake.since_ns >= ENV_S_NS) {
        s->post_handshake.since_ns = now_ns;
        s->post_handshake.count = 0;
    }
    if (++s->post_handshake.count > POST_HANDSHAKE_PER_S)
        return "too many key updates or session tickets";
    return NULL;
}

/* SSL_read processes handshake messages itself, so no limit of the owner applies to them. */
static void message_seen(int is_sent, int version, int content_type, const void *bytes, size_t len,
                         SSL *ssl, void *arg)
{
    struct tls_stream *s = SSL_get_app_data(ssl);

    (void)version;
    (void)bytes;
    (void)len;
    (void)arg;
    if (is_sent || content_type != SSL3_RT_HANDSHAKE || s->post_handshake.refusal)
        return;
    s->post_handshake.refusal = post_handshake_count(s);
    /* This callback cannot return an error. With the flag, SSL_read ignores the remaining input. */
    if (s->post_handshake.refusal)
        SSL_set_shutdown(ssl, SSL_RECEIVED_SHUTDOWN);
}

static void input_fail(struct tls_stream *s, const char *reason)
{
    failure_log(s, reason);
    (void)tls_output_flush(s);
    stream_break(s, ERR_RESET);
}

/* Handle the reason why SSL_read returned no data. */
static void input_pause(struct tls_stream *s, int result)
{
    int error = SSL_get_error(s->ssl, result);
    if (error == SSL_ERROR_WANT_READ)
        return;
    if (error == SSL_ERROR_ZERO_RETURN) {
        s->ended = true;
        reading_set(s);
        s->base.events->ended(s->base.ctx, ERR_EOF);
        return;
    }
    /* Also if the server refused the certificate of a TLS 1.3 client. */
    input_fail(s, tls_reason());
}

/* A handshake that has begun goes first. Behind the new ones it could time out, which would waste
 * its key exchange. */
static void input_postpone(struct tls_stream *s)
{
    list_remove(&s->postponed_link);
    if (s->state == TLS_HANDSHAKE && !SSL_in_before(s->ssl))
        list_push_front(&s->t->postponed, &s->postponed_link);
    else
        list_push_back(&s->t->postponed, &s->postponed_link);
    reading_set(s);
    env_turn_schedule(&s->t->postponed_turn);
}

static void input_deliver(struct tls_stream *s)
{
    uint32_t records = 0;

    while (s->state == TLS_OPEN && s->want_read && !s->ended && !s->finishing && !s->closing) {
        if (++records > RECORDS_AT_ONCE) {
            input_postpone(s);
            break;
        }
        size_t got = 0;
        ERR_clear_error();
        int result = SSL_read_ex(s->ssl, s->t->bytes, sizeof(s->t->bytes), &got);
        if (s->post_handshake.refusal) {
            ERR_clear_error();
            input_fail(s, s->post_handshake.refusal);
            break;
        }
        if (result != 1) {
            input_pause(s, result);
            break;
        }
        s->base.events->data(s->base.ctx, slice_of(s->t->bytes, got));
    }
    if (s->state == TLS_OPEN && !s->under_finishing && !s->closing && tls_output_flush(s) != 0)
        stream_break(s, ERR_RESET); /* reply to a key update */
}

static void handshake_over(struct tls_stream *s)
{
    s->state = TLS_OPEN;
    SSL_set_msg_callback(s->ssl, message_seen);
    env_timer_disarm(&s->timer);
    if (s->client) {
        s->opened_reported = true;
        s->base.events->opened(s->base.ctx, 0);
    }
    if (s->closing)
        return;
    reading_set(s);
    output_go_on(s); /* data that the owner wrote during the handshake */
}

static void handshake_step(struct tls_stream *s)
{
    ERR_clear_error();
    int result = SSL_do_handshake(s->ssl);
    int error = result == 1 ? SSL_ERROR_NONE : SSL_get_error(s->ssl, result);
    if (error != SSL_ERROR_NONE && error != SSL_ERROR_WANT_READ) {
        handshake_failed(s);
        return;
    }
    if (tls_output_flush(s) != 0)
        stream_break(s, ERR_RESET);
    else if (error == SSL_ERROR_NONE)
        handshake_over(s);
}

static void stream_go_on(struct tls_stream *s)
{
    if (s->state == TLS_HANDSHAKE)
        handshake_step(s);
    if (s->state == TLS_OPEN)
        input_deliver(s);
}

void tls_streams_continue(struct env_turn *postponed_turn)
{
    struct tls *t = postponed_turn->ctx;
    const uint64_t end_ns = env_now_ns(t->env) + POSTPONED_NS_PER_TURN;

    while (!list_empty(&t->postponed)) {
        struct tls_stream *s =
            LIST_ENTRY(list_pop_front(&t->postponed), struct tls_stream, postponed_link);
        if (s->closing)
            continue;
        reading_set(s);
        stream_go_on(s);
        if (env_now_ns(t->env) >= end_ns) {
            env_turn_schedule(postponed_turn);
            return;
        }
    }
}

/* A TLS connection begins with a record of type 22, an HTTP request with a letter. Returns the answer to a
 * client without TLS; NULL: there is none. A node must be able to tell this port from a dead one. */
static const char *plain_answer(struct tls_stream *s, struct slice bytes)
{
    enum { RECORD_HANDSHAKE = 22 };
    const bool is_first = !s->sniffed;

    s->sniffed = true;
    if (!is_first || s->client || bytes.data[0] == RECORD_HANDSHAKE)
        return NULL;
    if (s->t->rules.http)
        return bytes.data[0] >= 'A' && bytes.data[0] <= 'Z' ? http_answer : NULL;
    if (!slice_begins_with(bytes,
                           "GET ")) /* each node that joins tests for an HTTP port like this */
        failure_log(s, "the other end does not use TLS");
    return ENV_TLS_REQUIRED;
}

static void under_data(void *ctx, struct slice bytes)
{
    struct tls_stream *s = ctx;
    if (s->closing || s->state == TLS_BROKEN)
        return;
    const char *text = plain_answer(s, bytes);
    if (text) {
        const struct slice answer = slice_str(text);
        int rc = env_stream_write(s->under, &answer, 1, sizeof(http_answer));
        stream_break(s, rc == 0 ? ERR_PROTOCOL : rc);
        return;
    }
    size_t taken = 0;
    if (BIO_write_ex(s->in, bytes.data, bytes.len, &taken) != 1 || taken != bytes.len) {
        (void)tls_reason();
        stream_break(s, ERR_NOMEM);
        return;
    }
    if (s->state == TLS_HANDSHAKE && !s->client)
        input_postpone(s);
    else
        stream_go_on(s);
}

/* An end without a closing alert may be a truncation attack: report an error. */
static void under_ended(void *ctx, int rc)
{
    struct tls_stream *s = ctx;
    if (s->state == TLS_HANDSHAKE && rc == ERR_EOF)
        failure_log(s, "the connection ended");
    if (s->state != TLS_OPEN || !s->ended || rc != ERR_EOF)
        stream_break(s, rc == ERR_EOF ? ERR_RESET : rc);
}

static void under_drained(void *ctx)
{
    struct tls_stream *s = ctx;
    if (s->state == TLS_OPEN && !s->closing)
        output_go_on(s);
}

/* ---- creation and closing -------------------------------------------------------------------- */

static void stream_free(struct tls_stream *s)
{
    env_turn_cancel(&s->turn);
    env_timer_disarm(&s->timer);
    list_remove(&s->waiter.link);
    list_remove(&s->postponed_link);
    SSL_free(s->ssl); /* also frees its BIOs */
    buf_fini(&s->plain);
    s->t->stream_count--;
    s->t->idle(s->t);
    mem_free(s);
}

static void stream_release(struct tls_stream *s)
{
    const struct env_stream_events *events = s->base.events;
    void *owner = s->base.ctx;
    ASSERT(!s->under);
    ASSERT((s->closing || s->finishing));
    stream_free(s);
    events->closed(owner);
}

static void under_closed(void *ctx)
{
    struct tls_stream *s = ctx;
    s->under = NULL;
    env_timer_disarm(&s->timer);
    if (s->closing || s->finishing)
        stream_release(s); /* otherwise when the owner closes it */
}

/* Set the name that the certificate must have, and SNI, which does not allow addresses (RFC 6066
 * §3). */
static int client_names(struct tls_stream *s)
{
    const struct tls_rules *rules = &s->t->rules;
    const char *name = rules->server_name ? rules->server_name : s->host;
    X509_VERIFY_PARAM *param = SSL_get0_param(s->ssl);
    if (X509_VERIFY_PARAM_set1_ip_asc(param, name) == 1)
        return 0;
    ERR_clear_error();
    if (SSL_set_tlsext_host_name(s->ssl, name) == 1 && SSL_set1_host(s->ssl, name) == 1)
        return 0;
    return ERR_NOMEM;
}

/* A key exchange in one of these groups (RFC 7919) takes up to 200 ms, and cannot be interrupted. An
 * explicit list of the other groups would override the policy of the system. */
static int security_check(const SSL *ssl, const SSL_CTX *ctx, int op, int bits, int nid,
                          void *other, void *data)
{
    if (nid == NID_ffdhe4096 || nid == NID_ffdhe6144 || nid == NID_ffdhe8192)
        return 0;
    return SSL_CTX_get_security_callback(SSL_get_SSL_CTX(ssl))(ssl, ctx, op, bits, nid, other,
                                                               data);
}

static int ssl_make(struct tls_stream *s)
{
    SSL_CTX *ctx = s->client ? s->t->contexts.client : s->t->contexts.server;
    s->ssl = SSL_new(ctx);
    if (!s->ssl)
        return ERR_NOMEM;
    BIO *in = BIO_new(BIO_s_mem()), *out = BIO_new(BIO_s_mem());
    if (!in || !out) {
        BIO_free(in);
        BIO_free(out);
        return ERR_NOMEM;
    }
    s->in = in;
    s->out = out;
    SSL_set_bio(s->ssl, in, out);
    SSL_set_app_data(s->ssl, s);
    if (!s->client) {
        SSL_set_security_callback(s->ssl, security_check);
        SSL_set_accept_state(s->ssl);
        return 0;
    }
    SSL_set_connect_state(s->ssl);
    return client_names(s);
}

static void handshake_begin(struct tls_stream *s)
{
    ASSERT(s->ssl == NULL);
    s->state = TLS_HANDSHAKE;
    int rc = ssl_make(s);
    if (rc != 0) {
        (void)tls_reason();
        stream_break(s, rc);
        return;
    }
    reading_set(s);
    if (s->client)
        stream_go_on(s);
}

static void waiter_ready(struct tls_waiter *w)
{
    handshake_begin(LIST_ENTRY(w, struct tls_stream, waiter));
}

/* The transport stream is open. */
static void stream_begin(struct tls_stream *s)
{
    s->state = TLS_WAITING;
    env_timer_arm(&s->timer, LIMIT_TLS_HANDSHAKE_MS * ENV_MS_NS);
    if (!tls_reload_wait(s->t, &s->waiter))
        handshake_begin(s);
}

static void under_opened(void *ctx, int rc)
{
    struct tls_stream *s = ctx;
    if (rc == 0) {
        stream_begin(s);
        return;
    }
    s->opened_reported = true;
    s->state = TLS_BROKEN;
    s->base.events->opened(s->base.ctx, rc);
}

static const struct env_stream_events under_events = {
    .opened = under_opened,
    .data = under_data,
    .ended = under_ended,
    .drained = under_drained,
    .closed = under_closed,
};

static void turn_run(struct env_turn *turn)
{
    struct tls_stream *s = turn->ctx;
    if (!s->under)
        stream_release(s);
    else if (s->state == TLS_OPEN && !s->closing)
        input_deliver(s);
}

static struct tls_stream *stream_new(struct tls *t, bool client)
{
    struct tls_stream *s = mem_zalloc(sizeof(*s));
    if (!s)
        return NULL;
    s->base.env = &t->net;
    s->t = t;
    s->client = client;
    buf_init(&s->plain, PLAIN_MAX);
    env_turn_init(&s->turn, t->env, turn_run, s);
    env_timer_init(&s->timer, t->env, stream_late, s);
    list_init(&s->waiter.link);
    list_init(&s->postponed_link);
    s->waiter.ready = waiter_ready;
    t->stream_count++;
    return s;
}

/* Events of an accepted connection that is closed because memory is short. */
static void ignore_data(void *ctx, struct slice bytes)
{
    (void)ctx;
    (void)bytes;
}
static void ignore_ended(void *ctx, int rc)
{
    (void)ctx;
    (void)rc;
}
static void ignore_event(void *ctx)
{
    (void)ctx;
}
static const struct env_stream_events ignoring_events = {
    .data = ignore_data, .ended = ignore_ended, .drained = ignore_event, .closed = ignore_event};

void tls_stream_accept(struct tls *t, struct env_stream *under,
                       void (*accepted)(void *ctx, struct env_stream *s), void *ctx)
{
    struct tls_stream *s = stream_new(t, false);
    if (!s) {
        env_stream_attach(under, &ignoring_events, NULL);
        env_stream_close(under);
        return;
    }
    s->under = under;
    s->state = TLS_WAITING;
    env_stream_attach(under, &under_events, s);
    accepted(ctx, &s->base);
    ASSERT(s->base.events != NULL);
    bool parting = s->finishing && buf_len(&s->plain) == 0;
    if (!s->closing && !parting)
        stream_begin(s);
}

/* Copies the host of "host:port" or "[::1]:port". */
static void host_copy(char *dst, size_t cap, const char *addr)
{
    size_t len = strcspn(addr, "@");

    while (len > 0 && addr[--len] != ':')
        continue;
    if (len >= 2 && addr[0] == '[' && addr[len - 1] == ']') {
        addr++;
        len -= 2;
    }
    (void)text_copy(dst, cap, slice_of(addr, len));
}

int tls_stream_connect(struct env *net, const char *addr, const struct env_stream_events *events,
                       void *ctx, struct env_stream **out)
{
    struct tls *t = tls_of(net);
    struct tls_stream *s = stream_new(t, true);
    if (!s)
        return ERR_NOMEM;
    s->base.events = events;
    s->base.ctx = ctx;
    host_copy(s->host, sizeof(s->host), addr);
    int rc = env_stream_connect(t->env, addr, &under_events, s, &s->under);
    if (rc != 0) {
        stream_free(s);
        return rc;
    }
    *out = &s->base;
    return 0;
}

void tls_stream_read_start(struct env_stream *base)
{
    struct tls_stream *s = stream_of(base);
    s->want_read = true;
    if (s->state != TLS_OPEN)
        return;
    reading_set(s);
    if (SSL_has_pending(s->ssl) || BIO_pending(s->in) > 0)
        env_turn_schedule(&s->turn); /* callbacks never run inside of a call */
}

void tls_stream_read_stop(struct env_stream *base)
{
    struct tls_stream *s = stream_of(base);
    s->want_read = false;
    reading_set(s);
}

const char *tls_stream_peer(const struct env_stream *base)
{
    const struct tls_stream *s = stream_of(base);
    return s->under ? env_stream_peer(s->under) : "?";
}

/* The owner closes the stream. The transport stream may be closed already. */
static void owner_detach(struct tls_stream *s)
{
    env_turn_cancel(&s->turn);
    list_remove(&s->waiter.link);
    if (!s->under)
        env_turn_schedule(&s->turn);
}

void tls_stream_finish(struct env_stream *base)
{
    struct tls_stream *s = stream_of(base);
    bool early = s->state == TLS_WAITING || s->state == TLS_HANDSHAKE;
    ASSERT(!s->finishing);
    ASSERT(!s->closing);
    s->finishing = true;
    if (early && buf_len(&s->plain) > 0)
        return; /* written data is sent after the handshake, within its timeout */
    owner_detach(s);
    if (!s->under)
        return;
    reading_set(s);
    if (s->state == TLS_OPEN && tls_output_pump(s) == 0)
        return; /* continues when pending output was sent */
    s->state = TLS_BROKEN;
    under_finish(s, BROKEN_MS);
}

/* Many clients accept a FIN without close_notify as the end. */
void tls_stream_require_finish(struct env_stream *base)
{
    const struct tls_stream *s = stream_of(base);
    if (s->under && s->state == TLS_OPEN)
        env_stream_require_finish(s->under);
}

void tls_stream_close(struct env_stream *base)
{
    struct tls_stream *s = stream_of(base);
    /* A broken connection is sending its alert; the timer ends that. */
    bool send_last_bytes = s->state == TLS_BROKEN && s->under_finishing && !s->finishing;
    ASSERT(!s->closing);
    s->closing = true;
    if (!s->finishing)
        owner_detach(s);
    if (!send_last_bytes)
        under_close(s);
}
