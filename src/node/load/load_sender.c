/* load_sender.c — proposes chunks in windows.
 *
 * Each chunk is a log entry. The chunks of a window are proposed together, so they share their
 * messages, syncs and jobs, and other writes come between two windows. The next chunks are read while
 * a window is replicated. */
#include "node_int.h"

#include <rq/util/text.h>

enum { ADMISSION_POLL_MS = 20 };

void load_sender_init(struct load_sender *s)
{
    for (size_t i = 0; i < LIMIT_LOAD_WINDOW; i++)
        buf_init(&s->chunks[i], LIMIT_LOAD_CHUNK_BYTES + 1024);
}

void load_sender_fini(struct load_sender *s)
{
    ASSERT(s->pending == 0);
    for (size_t i = 0; i < LIMIT_LOAD_WINDOW; i++)
        buf_fini(&s->chunks[i]);
}

static void answered(void *sender, const struct node_answer *a)
{
    struct load_sender *s = sender;
    const struct slice error =
        a->rc ? slice_str("") : s->database->node->config.codec->error_of(a->body);
    char refusal[WIRE_TEXT_MAX + 1];

    ASSERT(s->pending > 0);
    s->pending--;
    (void)text_copy(refusal, sizeof(refusal), error);
    const int rc = s->judge(s->ctx, a, error.len > 0 ? refusal : NULL);
    if (s->rc == 0)
        s->rc = rc;
    if (s->pending == 0)
        env_proc_wake(s->proc);
}

static int submit(struct load_sender *s, struct slice payload)
{
    struct node_request r = s->request(s->ctx);

    r.f.payload = payload;
    TRY(node_submit(s->database->node, &r, answered, s, NULL));
    s->pending++;
    return 0;
}

int load_sender_propose(struct load_sender *s, enum wire_cmd_kind kind,
                        const struct wire_load *load)
{
    [[gnu::cleanup(buf_fini)]] struct buf payload;

    buf_init(&payload, 1024 + load->migration.commands.len);
    TRY(wire_cmd_load(&payload, kind, load));
    return submit(s, buf_slice(&payload));
}

int load_sender_await(struct load_sender *s)
{
    while (s->pending > 0)
        TRY(env_proc_wait(s->proc, ENV_NEVER));
    return atomic_load(&s->proc->cancel) ? ERR_CANCELED : s->rc;
}

/* Nothing reports the end of a delay, which can also be a matter of time (load_pace.c). */
static int admission_await(struct load_sender *s)
{
    for (;;) {
        if (s->is_paused && s->is_paused(s->ctx)) {
            TRY(env_proc_wait(s->proc, ENV_NEVER));
            continue;
        }
        if (write_admission(s->database, WORK_CHUNKS) == DELAY_NONE)
            return 0;
        const int rc = env_proc_sleep(s->proc, ADMISSION_POLL_MS * ENV_MS_NS);
        write_admission_end_chunks_wait(s->database);
        TRY(rc);
    }
}

/* Returns how many chunks the owner has provided in *count. */
static int chunks_read(struct load_sender *s, uint32_t *count)
{
    for (size_t i = 0; i < LIMIT_LOAD_WINDOW; i++)
        buf_truncate(&s->chunks[i], 0);
    TRY(s->read(s->ctx, s->chunks));
    *count = 0;
    while (*count < LIMIT_LOAD_WINDOW && buf_len(&s->chunks[*count]) > 0)
        ++*count;
    return 0;
}

static int window_send(struct load_sender *s, uint32_t from, uint32_t end)
{
    TRY(load_sender_await(s));
    TRY(admission_await(s));
    for (uint32_t i = from; i < end; i++) {
        TRY(submit(s, buf_slice(&s->chunks[i])));
        s->chunk_count++;
    }
    return 0;
}

int load_sender_send(struct load_sender *s, uint32_t first_window)
{
    ASSERT(s->pending == 0);
    s->rc = 0;
    for (uint32_t window = first_window;; window = LIMIT_LOAD_WINDOW) {
        uint32_t count = 0;
        TRY(chunks_read(s, &count));
        if (count == 0)
            return load_sender_await(s);
        TRY(window_send(s, 0, window < count ? window : count));
        if (window < count)
            TRY(window_send(s, window, count));
    }
}
