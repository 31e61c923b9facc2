/* tls_output.c — encrypts output only as fast as the transport stream sends it. The rest stays
 * unencrypted, so a large response is not stored twice and its encryption does not block the
 * loop. */
#include "tls_int.h"

#include <openssl/err.h>

enum {
    RECORD_BYTES = 16 * 1024,
    /* Encryption pauses at this many pending bytes in the transport stream. */
    BELOW_ENOUGH_BYTES = 256 * 1024,
    /* Never reached: at most ENOUGH and one handshake flight are pending. */
    BELOW_MAX_BYTES = 16 * 1024 * 1024,
    LAST_BYTES_MS = 10 * 1000,
};

int tls_output_flush(struct tls_stream *s)
{
    char *bytes = NULL;
    long len = BIO_get_mem_data(s->out, &bytes);
    if (len <= 0)
        return 0;
    const struct slice part = slice_of(bytes, (size_t)len);
    int rc = env_stream_write(s->under, &part, 1, BELOW_MAX_BYTES);
    (void)BIO_reset(s->out);
    return rc;
}

/* Encrypt at most one record; *taken: encrypted bytes. Returns 0, or an error: the connection is
 * unusable. */
static int encrypt(struct tls_stream *s, struct slice bytes, size_t *taken)
{
    size_t len = bytes.len < RECORD_BYTES ? bytes.len : RECORD_BYTES;
    *taken = 0;
    ERR_clear_error();
    if (SSL_write_ex(s->ssl, bytes.data, len, taken) != 1) {
        (void)tls_reason();
        return ERR_RESET;
    }
    return tls_output_flush(s);
}

static bool room_below(const struct tls_stream *s)
{
    return s->state == TLS_OPEN && env_stream_pending(s->under) < BELOW_ENOUGH_BYTES;
}

static void send_last_bytes(struct tls_stream *s)
{
    ASSERT(s->finishing);
    ASSERT(!s->under_finishing);
    if (SSL_shutdown(s->ssl) < 0)
        (void)tls_reason();
    (void)tls_output_flush(s);
    s->under_finishing = true;
    env_stream_finish(s->under);
    env_timer_arm(&s->timer, LAST_BYTES_MS * ENV_MS_NS);
}

int tls_output_pump(struct tls_stream *s)
{
    int rc = 0;
    while (rc == 0 && buf_len(&s->plain) > 0 && room_below(s)) {
        size_t taken = 0;
        rc = encrypt(s, buf_slice(&s->plain), &taken);
        buf_consume(&s->plain, taken);
    }
    if (rc == 0 && buf_len(&s->plain) == 0 && s->state == TLS_OPEN) {
        buf_reset(&s->plain, 0);
        /* LAST_BYTES_MS is only for the alert. The owner decides how long its data may take. */
        if (s->finishing && !s->under_finishing && env_stream_pending(s->under) == 0)
            send_last_bytes(s);
    }
    return rc;
}

/* Encrypt as much of one part as possible now; copy the rest. */
static int write_chunk(struct tls_stream *s, struct slice chunk)
{
    while (chunk.len > 0 && buf_len(&s->plain) == 0 && room_below(s)) {
        size_t taken = 0;
        int rc = encrypt(s, chunk, &taken);
        if (rc != 0)
            return rc;
        chunk = slice_of(chunk.data + taken, chunk.len - taken);
    }
    return chunk.len > 0 && buf_append_slice(&s->plain, chunk) != 0 ? ERR_RESET : 0;
}

int tls_stream_write(struct env_stream *base, const struct slice *parts, size_t count,
                     size_t pending_max)
{
    struct tls_stream *s = (struct tls_stream *)(void *)base;
    size_t pending = tls_stream_pending(base);
    size_t total = 0;
    int rc = 0;
    if (s->state == TLS_BROKEN || s->finishing || s->closing)
        return ERR_RESET;
    for (size_t i = 0; i < count; i++)
        total += parts[i].len;
    if (pending > pending_max || total > pending_max - pending)
        return ERR_FULL;
    for (size_t i = 0; i < count && rc == 0; i++)
        rc = write_chunk(s, parts[i]);
    s->behind = s->behind || tls_stream_pending(base) > 0;
    return rc;
}
