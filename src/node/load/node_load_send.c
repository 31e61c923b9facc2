/* node_load_send.c — proposes the chunks and the installation of a load, and sets its outcome.
 *
 * Each chunk is a log entry. LIMIT_LOAD_WINDOW of them are proposed at a time, and other writes
 * between them. The first chunk is proposed alone, with the client's credentials. If this node is
 * not the leader, chunks are forwarded like all writes. If the leader is lost, the unconfirmed
 * chunks are repeated. Only if the outcome of the installation is unknown, the client does not know
 * if the database was replaced. */
#include "node_load_int.h"

enum { INSTALL_BYTES_PER_MS = 10 * 1024, INTERRUPTION_MS = 15 * 60 * 1000 };

/* ---- the outcome ----------------------------------------------------------------------------- */

void node_load_notify(struct node_load *u)
{
    ASSERT(u->over);
    if (u->notified)
        return;
    u->notified = true;
    if (u->result.rc == 0 && u->pass_text)
        u->config.text(u->config.ctx, buf_slice(&u->bytes));
    else
        u->config.done(u->config.ctx, u->result.rc, u->result.outcome, u->result.message,
                       u->result.served_by);
}

/* done() is called when the next load may start, or at once if it would otherwise wait for other
 * nodes. A failed creation first frees its name. */
void node_load_over(struct node_load *u, int rc, enum wire_outcome outcome, const char *why)
{
    if (u->over)
        return;
    u->over = true;
    atomic_store(&u->canceled, true);
    u->result.rc = rc;
    u->result.outcome = outcome;
    (void)snprintf(u->result.message, sizeof(u->result.message), "%s",
                   why && why[0] != '\0' ? why : err_text_of(rc));
    if (u->in_flight > 0 && !u->config.creates)
        node_load_notify(u);
}

void node_load_fail(struct node_load *u, int rc, const char *why)
{
    node_load_over(u, rc, WIRE_OUTCOME_NOT_EXECUTED, why);
}

static void dropped(void *ctx, const struct node_answer *a)
{
    (void)ctx; /* if this failed, the chunks expire */
    (void)a;
}

/* Drops the chunks of a failed load, so that they do not stay until they expire. */
void node_load_drop_chunks(const struct node_load *u)
{
    const struct wire_load load = {.id = u->id};
    struct node_request r = node_load_request(u, WIRE_LOAD);
    struct buf payload;

    r.f.further = true;
    r.f.lease_token = 0; /* the load may have failed because of it */
    r.retries = 0;
    r.waits_while_connected = false;
    buf_init(&payload, 1024);
    if (wire_cmd_load(&payload, WIRE_CMD_LOAD_DROP, &load) == 0) {
        r.f.payload = buf_slice(&payload);
        (void)!node_submit(u->node, &r, dropped, NULL, NULL); /* or the chunks expire */
    }
    buf_fini(&payload);
}

/* ---- proposing ------------------------------------------------------------------------------- */

/* Fails the load. The error names the disk of this node if that may have cost the leadership. */
static void leader_lost(struct node_load *u)
{
    enum { RECENT_S = 30 };
    const struct node *n = u->node;
    const char *cause = "the logs of the nodes have the cause. Repeat the load";
    struct err_text why;

    if (log_writer_is_full(n))
        cause = "the disk of this node is full";
    else if (log_writer_was_slow(n, RECENT_S * ENV_S_NS))
        cause = "the disk of this node has needed longer than -raft-heartbeat-timeout for one sync";
    (void)err_set(
        &why, ERR_NOT_READY,
        "store not ready: the leader was lost during the load, and nothing was loaded; %s", cause);
    node_load_fail(u, ERR_NOT_READY, why.text);
}

uint64_t node_load_interruption_ns(const struct node_load *u)
{
    const bool shorter = !u->config.waits_while_connected && u->config.timeout_ms < INTERRUPTION_MS;

    return (shorter ? u->config.timeout_ms : INTERRUPTION_MS) * ENV_MS_NS;
}

/* A fork and a restore get exactly the settings of their source. Any other file only brings those
 * that were decided for it, so that a backup of `default` does not switch foreign keys off. */
static struct wire_settings settings_of(const struct node_load *u)
{
    const bool is_copy = u->config.checks == DB_IMPORT_HEADER;
    struct wire_settings s = u->file_facts.settings;

    if (!is_copy && s.foreign_keys == WIRE_SWITCH_AUTO)
        s.foreign_keys = 0;
    if (!is_copy && s.maintenance == WIRE_SWITCH_AUTO)
        s.maintenance = 0;
    if (is_copy && !s.concurrent_transactions)
        s.concurrent_transactions = WIRE_SWITCH_AUTO;
    return s;
}

bool node_load_repeats(const struct node_load *u, const struct node_answer *a)
{
    const bool is_abandoned = u->notified && !u->client.suspended;
    const bool is_restore = u->config.origin != 0; /* the next leader begins its own */

    if (is_abandoned || is_restore)
        return false;
    if (env_now_ns(u->node->env) - u->confirmed.ns >= node_load_interruption_ns(u))
        return false;
    if (a->rc == 0) /* the chunk was refused, perhaps only because an earlier one is missing */
        return u->flow != LOAD_ALONE;
    /* The first chunk and the installation are repeated only if they had no effect. A repeated
     * first chunk could revive this load after another load has overwritten its file. */
    if ((u->confirmed.bytes == 0 || u->state == LOAD_INSTALLING) &&
        !wire_changed_nothing(a->outcome))
        return false;
    return a->rc == ERR_NO_LEADER || a->rc == ERR_NOT_LEADER || a->rc == ERR_LEADERSHIP_LOST ||
           a->rc == ERR_RESET || a->rc == ERR_UNREACHABLE || a->rc == ERR_REFUSED ||
           a->rc == ERR_TIMEOUT || a->rc == ERR_CANCELED;
}

/* Chunks are accepted without gaps, so it does not matter which of the pending ones this was. */
static void proposal_confirmed(struct node_load *u)
{
    const uint64_t next = u->confirmed.bytes + u->node->config.load.chunk_bytes;

    u->confirmed.bytes = next < u->total ? next : u->total;
    u->confirmed.ns = env_now_ns(u->node->env);
    ASSERT(u->confirmed.bytes <= u->sent);
    if (u->flow == LOAD_ALONE)
        u->flow = LOAD_PIPELINED;
}

static void proposal_answered(void *ctx, const struct node_answer *a)
{
    struct node_load *u = ctx;
    char message[WIRE_TEXT_MAX + 1] = "";
    struct slice error = a->rc ? slice_of(NULL, 0) : u->node->config.codec->error_of(a->body);

    ASSERT(u->in_flight > 0);
    ASSERT(u->state == LOAD_SENDING || u->state == LOAD_INSTALLING);
    u->in_flight--;
    if (a->served_by) {
        (void)snprintf(u->result.served_text, sizeof(u->result.served_text), "%s", a->served_by);
        u->result.served_by = u->result.served_text;
    }
    if (error.len > 0)
        (void)snprintf(message, sizeof(message), "%.*s", (int)error.len, (const char *)error.data);
    if (a->rc == 0 && error.len == 0) {
        proposal_confirmed(u);
    } else if (node_load_repeats(u, a)) {
        u->state = LOAD_SENDING;
        u->flow = LOAD_REWINDING;
        u->again_ns = env_now_ns(u->node->env) + LOAD_AGAIN_MS * ENV_MS_NS;
    } else if (a->rc && u->state == LOAD_INSTALLING && !wire_changed_nothing(a->outcome)) {
        node_load_over(u, a->rc, a->outcome, a->text);
    } else if (a->rc == ERR_NO_LEADER || a->rc == ERR_LEADERSHIP_LOST) {
        leader_lost(u);
    } else if (a->rc) {
        node_load_fail(u, a->rc, a->text);
    } else {
        node_load_fail(u, ERR_INVALID, message);
    }
    /* In a later turn: this function can run while other requests are being failed. */
    env_turn_schedule(&u->turn);
}

static void propose(struct node_load *u, enum wire_cmd_kind kind, struct wire_load load)
{
    bool first = kind == WIRE_CMD_LOAD_CHUNK && load.at == 0;
    struct buf payload;
    struct node_request r = node_load_request(u, WIRE_LOAD);

    ASSERT(!u->over);
    ASSERT(u->in_flight < LIMIT_LOAD_WINDOW);
    ASSERT(u->checksum.bytes >= u->sent);
    r.f.further = !first;
    load.was_stored = u->config.checks == DB_IMPORT_HEADER;
    if (kind == WIRE_CMD_LOAD_INSTALL)
        r.f.timeout_ms += u->total / INSTALL_BYTES_PER_MS;
    buf_init(&payload, LIMIT_LOAD_CHUNK_BYTES + 1024);
    int rc = wire_cmd_load(&payload, kind, &load);
    r.f.payload = buf_slice(&payload);
    u->in_flight++;
    if (rc == 0)
        rc = node_submit(u->node, &r, proposal_answered, u, NULL);
    buf_fini(&payload);
    if (rc == 0)
        return;
    u->in_flight--;
    node_load_fail(u, rc, NULL);
}

static void chunk_send(struct node_load *u)
{
    const struct slice rest = buf_slice(&u->bytes);
    const size_t max = u->node->config.load.chunk_bytes;
    const struct wire_load load = {
        .id = u->id, .at = u->sent, .bytes = slice_of(rest.data, rest.len < max ? rest.len : max)};

    ASSERT(u->state == LOAD_SENDING);
    ASSERT(load.bytes.len <= u->total - u->sent);
    u->sent += load.bytes.len;
    propose(u, WIRE_CMD_LOAD_CHUNK, load);
    u->proposed = true;
    buf_consume(&u->bytes, load.bytes.len);
}

/* Returns true if the next chunks are not admitted yet. The timer of the load then asks again. */
static bool chunks_must_wait(struct node_load *u)
{
    if (write_admission(u->database, WORK_CHUNKS) == DELAY_NONE)
        return false;
    if (!env_timer_armed(&u->timer))
        env_timer_arm(&u->timer, LOAD_POLL_MS * ENV_MS_NS);
    return true;
}

/* Goes back to the first unconfirmed chunk. Returns false while it is too early for that. */
static bool load_rewind(struct node_load *u)
{
    if (u->in_flight > 0)
        return false;
    if (env_now_ns(u->node->env) < u->again_ns) {
        env_timer_arm_at(&u->timer, u->again_ns);
        return false;
    }
    u->flow = LOAD_ALONE;
    u->sent = u->confirmed.bytes;
    buf_truncate(&u->bytes, 0);
    return true;
}

bool node_load_send(struct node_load *u)
{
    const uint32_t window = u->flow == LOAD_PIPELINED ? LIMIT_LOAD_WINDOW : 1;

    ASSERT(!u->has_job);
    ASSERT(u->sent <= u->total);
    if (u->flow == LOAD_REWINDING && !load_rewind(u))
        return false;
    /* Chunks that are proposed together share their messages, syncs and jobs. */
    if (buf_len(&u->bytes) > 0 && u->in_flight == 0 && !chunks_must_wait(u))
        while (buf_len(&u->bytes) > 0 && u->in_flight < window && !u->over)
            chunk_send(u);
    if (u->over)
        return false;
    const bool must_read = u->sent < u->total;
    const bool must_close = u->in_flight == 0 && u->file; /* before the installation */
    if (buf_len(&u->bytes) == 0 && (must_read || must_close))
        return true;
    if (u->sent == u->total && u->in_flight == 0) {
        ASSERT(u->confirmed.bytes == u->total);
        u->flow = LOAD_ALONE;
        const struct wire_load load = {.id = u->id,
                                       .origin = u->config.origin,
                                       .at = u->total,
                                       .digest = u->digest,
                                       .sum = u->checksum.sum,
                                       .has_settings = true,
                                       .settings = settings_of(u),
                                       .index_build = u->file_facts.index_build,
                                       .if_index = u->copy.index};
        u->state = LOAD_INSTALLING;
        propose(u, WIRE_CMD_LOAD_INSTALL, load);
    }
    return false;
}
