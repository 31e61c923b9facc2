/* node_load_send.c — proposes the chunks and the installation of a load.
 *
 * The first chunk is proposed alone, with the client's credentials. If this node is not the leader,
 * chunks are forwarded like all writes. If the leader is lost, the unconfirmed chunks are repeated.
 * Only if the outcome of the installation is unknown, the client does not know if the database was
 * replaced. */
#include "node_load_int.h"

enum { INSTALL_BYTES_PER_MS = 10 * 1024 };

enum { REPEAT = ERR_ABORTED }; /* continue at the first unconfirmed chunk */

struct transfer {
    struct node_load *load;
    struct load_reader reader;
    struct load_sender sender;
    uint64_t confirmed; /* at least so many bytes are committed */
    bool is_alone; /* one proposal is pending, so its refusal is not caused by an earlier one */
};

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

/* ---- failures -------------------------------------------------------------------------------- */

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

/* Returns true if a proposal that has failed or was refused is sent again. */
static bool is_repeated(const struct transfer *t, const struct node_answer *a)
{
    const struct node_load *u = t->load;

    if (a->rc == 0) /* the chunk was refused, perhaps only because an earlier one is missing */
        return !t->is_alone && node_load_may_continue(u);
    /* The first chunk and the installation are repeated only if they had no effect. A repeated
     * first chunk could revive this load after another load has overwritten its file. */
    if ((t->confirmed == 0 || u->phase == LOAD_INSTALLING) && !wire_changed_nothing(a->outcome))
        return false;
    return node_load_may_repeat(u, a->rc);
}

/* ---- for the sender -------------------------------------------------------------------------- */

static struct node_request request_make(const void *transfer)
{
    const struct transfer *t = transfer;
    struct node_request r = node_load_request(t->load, WIRE_LOAD);
    const bool installs = t->load->phase == LOAD_INSTALLING;

    r.f.further = t->confirmed > 0 || installs;
    if (installs)
        r.f.timeout_ms += t->reader.files->total / INSTALL_BYTES_PER_MS;
    return r;
}

static int answer_judge(void *transfer, const struct node_answer *a, const char *refusal)
{
    struct transfer *t = transfer;
    struct node_load *u = t->load;

    ASSERT(u->phase == LOAD_WORKING || u->phase == LOAD_INSTALLING);
    if (a->served_by)
        (void)snprintf(u->result.served_by, sizeof(u->result.served_by), "%s", a->served_by);
    if (a->rc == 0 && !refusal) {
        /* Chunks are accepted without gaps, so it does not matter which of the pending ones this was. */
        t->confirmed =
            min_u64(t->confirmed + u->node->config.load.chunk_bytes, t->reader.files->total);
        t->is_alone = false;
        u->advanced_ns = env_now_ns(u->node->env);
        return 0;
    }
    if (is_repeated(t, a)) {
        if (u->phase == LOAD_INSTALLING) /* from now on, the loss of the client stops it again */
            node_load_phase_set(u, LOAD_WORKING);
        return REPEAT;
    }
    if (a->rc && u->phase == LOAD_INSTALLING && !wire_changed_nothing(a->outcome))
        node_load_over(u, a->rc, a->outcome, a->text);
    else if (a->rc == ERR_NO_LEADER || a->rc == ERR_LEADERSHIP_LOST)
        leader_lost(u);
    else if (a->rc)
        node_load_fail(u, a->rc, a->text);
    else
        node_load_fail(u, ERR_INVALID, refusal);
    return ERR_CANCELED;
}

static int chunks_read(void *transfer, struct buf chunks[LIMIT_LOAD_WINDOW])
{
    struct transfer *t = transfer;
    struct node_load *u = t->load;
    const uint64_t total = t->reader.files->total;

    if (node_load_progress_is_due(u))
        env_log(u->node->env, "load", "%sreplicated %llu of %llu MB", node_load_label(u),
                (unsigned long long)(t->reader.at >> 20), (unsigned long long)(total >> 20));
    if (t->reader.at == total)
        return 0;
    t->reader.chunks = chunks;
    return env_proc_job(&u->proc, ENV_LANE_READ, load_files_read_chunks, &t->reader, NULL);
}

static bool is_paused(const void *transfer)
{
    return node_load_is_suspended(((const struct transfer *)transfer)->load);
}

/* ---- in the procedure ------------------------------------------------------------------------ */

/* A fork and a restore get exactly the settings of their source. Any other file only brings those
 * that were decided for it, so that a backup of `default` does not switch foreign keys off. */
static struct wire_settings settings_of(const struct node_load *u, const struct load_files *f)
{
    const bool is_copy = u->config.checks == DB_IMPORT_HEADER;
    struct wire_settings s = f->facts.settings;

    if (!is_copy && s.foreign_keys == WIRE_SWITCH_AUTO)
        s.foreign_keys = 0;
    if (!is_copy && s.maintenance == WIRE_SWITCH_AUTO)
        s.maintenance = 0;
    if (is_copy && !s.concurrent_transactions)
        s.concurrent_transactions = WIRE_SWITCH_AUTO;
    return s;
}

static int install(struct transfer *t)
{
    struct node_load *u = t->load;
    const struct load_files *f = t->reader.files;
    const struct wire_load load = {.id = u->id,
                                   .origin = u->config.origin,
                                   .at = f->total,
                                   .digest = t->reader.digest,
                                   .sum = t->reader.checksum.sum,
                                   .was_stored = u->config.checks == DB_IMPORT_HEADER,
                                   .has_settings = true,
                                   .settings = settings_of(u, f),
                                   .index_build = f->facts.index_build,
                                   .if_index = f->if_index};

    ASSERT(t->confirmed == f->total);
    t->is_alone = true;
    node_load_phase_set(u, LOAD_INSTALLING);
    TRY(load_sender_propose(&t->sender, WIRE_CMD_LOAD_INSTALL, &load));
    return load_sender_await(&t->sender);
}

/* Sends all that is not confirmed. */
static int transfer_try(struct transfer *t)
{
    struct node_load *u = t->load;
    struct load_files *f = t->reader.files;

    t->reader.at = t->confirmed;
    t->is_alone = true;
    TRY(load_sender_send(&t->sender, 1));
    if (f->file) /* the database will lock it */
        TRY(env_proc_job(&u->proc, ENV_LANE_READ, load_files_close, f, NULL));
    TRY(node_load_await_client(u));
    return install(t);
}

int node_load_send(struct node_load *u, struct load_files *f)
{
    struct transfer t = {.load = u,
                         .reader.files = f,
                         .sender = {.proc = &u->proc,
                                    .database = u->database,
                                    .request = request_make,
                                    .read = chunks_read,
                                    .judge = answer_judge,
                                    .is_paused = is_paused,
                                    .ctx = &t}};

    load_sender_init(&t.sender);
    u->advanced_ns = env_now_ns(u->node->env);
    int rc = transfer_try(&t);
    while (rc == REPEAT) {
        rc = env_proc_sleep(&u->proc, LOAD_AGAIN_MS * ENV_MS_NS);
        if (rc == 0)
            rc = transfer_try(&t);
    }
    if (rc)
        node_load_fail(u, rc, f->why.text);
    (void)node_load_await_replies(u, &t.sender.pending);
    u->has_proposed = t.sender.chunk_count > 0;
    load_sender_fini(&t.sender);
    return rc;
}
