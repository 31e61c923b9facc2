/* peer_secret.c — with -node-secret-file, both ends prove that they know a shared secret
 * (internals/cluster.md, "The secret of the nodes"). The secret itself is never sent.
 *
 *   dialling end                       accepting end
 *   WIRE_CHALLENGE: random bytes  ──►
 *                                 ◄──  WIRE_CHALLENGE: random bytes
 *   WIRE_HELLO and proof          ──►
 *                                 ◄──  WIRE_HELLO or WIRE_REFUSED, and proof
 *
 * A proof is the HMAC-SHA256 (RFC 2104) of the sender's role, both challenges and the body before
 * the proof. So it cannot be replayed, reflected, or attached to another WIRE_HELLO.
 *
 * An accepting end without a secret replies to the challenge with WIRE_REFUSED. If the secret of the
 * dialling end is optional, that end continues with a WIRE_HELLO without a proof. Two nodes that both
 * have a secret always exchange proofs, so a wrong secret shows while it is still optional. */
#include "peer_int.h"
#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>

#include <openssl/crypto.h>
#include <openssl/hmac.h>

enum { PROOF_BYTES = 32 };

static void secret_add(struct peer_secrets *out, struct slice line, bool with_mark)
{
    struct peer_secret *secret = &out->at[out->count++];
    const size_t start = with_mark ? strlen(TEXT_FILE_MARK) : 0;

    memcpy(secret->bytes, TEXT_FILE_MARK, start);
    memcpy(secret->bytes + start, line.data, line.len);
    secret->len = start + line.len;
}

/* A node of release 1.3 takes a byte order mark for a part of the first secret, and so do the tags
 * in its backups. So each secret is accepted with and without the mark, and the first is proved as
 * the file has it. */
int peer_secrets_parse(struct slice text, struct peer_secrets *out, struct err_text *why)
{
    const size_t file_bytes = text.len;

    out->count = 0;
    if (text_file_begin(&text, why) != 0)
        return ERR_INVALID;
    const bool has_mark = text.len < file_bytes;
    for (uint32_t number = 1; text.len > 0; number++) {
        const struct slice line = slice_trim(text_cut(&text, '\n'));
        if (line.len == 0)
            continue;
        if (line.len < PEER_SECRET_MIN || line.len > PEER_SECRET_MAX)
            return err_set(
                why, ERR_INVALID,
                "line %u: a secret must have %d to %d characters; `openssl rand -hex 32` makes one",
                number, PEER_SECRET_MIN, PEER_SECRET_MAX);
        if (out->count == 2 * PEER_SECRETS_MAX)
            return err_set(why, ERR_INVALID, "line %u: there are more than %d secrets: remove one",
                           number, PEER_SECRETS_MAX);
        secret_add(out, line, has_mark);
        secret_add(out, line, !has_mark);
    }
    return out->count > 0 ? 0 : err_set(why, ERR_INVALID, "the file contains no secret");
}

int peer_secret_challenge(struct peer_conn_state *conn)
{
    uint8_t *own = conn->challenges[conn->dialled];

    ASSERT(conn->dialled != conn->challenged); /* the dialling end begins */
    for (size_t at = 0; at < PEER_CHALLENGE_BYTES; at += sizeof(uint64_t))
        put_u64(own + at, env_random_u64(conn->set->env));
    return peer_output_frame(conn, WIRE_CHALLENGE, 0, slice_of(own, PEER_CHALLENGE_BYTES));
}

int peer_secret_challenge_take(struct peer_conn_state *conn, struct slice body)
{
    ASSERT(conn->state == PEER_HANDSHAKE);
    if (conn->challenged || conn->is_declined || body.len != PEER_CHALLENGE_BYTES)
        return ERR_PROTOCOL;
    memcpy(conn->challenges[!conn->dialled], body.data, body.len);
    conn->challenged = true;
    return 0;
}

static bool proof_make(const struct peer_conn_state *conn, const struct peer_secret *secret,
                       bool of_dialling_end, struct slice body, uint8_t out[PROOF_BYTES])
{
    uint8_t text[1 + sizeof(conn->challenges) + PEER_HELLO_BYTES_MAX] = {of_dialling_end};
    const size_t head = 1 + sizeof(conn->challenges);

    ASSERT(conn->challenged);
    if (body.len > PEER_HELLO_BYTES_MAX)
        return false;
    memcpy(text + 1, conn->challenges, sizeof(conn->challenges));
    memcpy(text + head, body.data, body.len);
    return HMAC(EVP_sha256(), secret->bytes, (int)secret->len, text, head + body.len, out, NULL);
}

/* The text of a proof begins with the byte 0 or 1, so no tag is a part of a proof. */
uint64_t peer_secret_tag(const struct peer_secret *secret, struct slice text)
{
    uint8_t mac[PROOF_BYTES];

    ASSERT(text.len > 0 && text.data[0] > 1);
    return HMAC(EVP_sha256(), secret->bytes, (int)secret->len, text.data, text.len, mac, NULL)
               ? get_u64(mac)
               : 0;
}

int peer_secret_commit(struct peer_conn_state *conn)
{
    const size_t body_at = conn->out_ready + WIRE_FRAME_HEADER;
    const struct slice frames = buf_slice(&conn->out);
    uint8_t proof[PROOF_BYTES];

    if (conn->challenged && !conn->out.failed) {
        if (!proof_make(conn, &conn->set->config.secrets->at[0], conn->dialled,
                        slice_of(frames.data + body_at, frames.len - body_at), proof))
            return ERR_NOMEM;
        (void)buf_append(&conn->out, proof, sizeof(proof));
    }
    return peer_output_commit(conn);
}

bool peer_secret_verify(const struct peer_conn_state *conn, struct slice *body)
{
    const struct peer_secrets *secrets = conn->set->config.secrets;
    uint8_t proof[PROOF_BYTES];

    if (!conn->challenged)
        return !secrets || conn->set->config.secret_is_optional;
    if (body->len < PROOF_BYTES)
        return false;
    const struct slice proven = slice_of(body->data, body->len - PROOF_BYTES);
    for (uint32_t i = 0; i < secrets->count; i++) {
        if (proof_make(conn, &secrets->at[i], !conn->dialled, proven, proof) &&
            CRYPTO_memcmp(proof, proven.data + proven.len, PROOF_BYTES) == 0) {
            *body = proven;
            return true;
        }
    }
    return false;
}
