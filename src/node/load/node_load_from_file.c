/* node_load_from_file.c — the client of a load whose file is on this node. */
#include "node_load_int.h"

#include <rq/node/load_file.h>
#include <rq/util/text.h>

enum { PART_BYTES = 1024 * 1024 };

struct feed {
    struct env_proc *proc;
    const struct node_load_progress *progress;
    const char *path;
    struct env_file *file;
    uint64_t bytes, given;
    struct buf part;

    struct node_load *load; /* NULL: it has ended, with the following result */
    bool wants_part;
    int rc;
    enum wire_outcome outcome;
    struct err_text why;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

static int file_open(void *feed, struct err_text *)
{
    struct feed *f = feed;

    TRY(env_file_open(f->proc->env, f->path, ENV_FILE_READONLY, &f->file));
    return env_file_size(f->file, &f->bytes);
}

static int part_read(void *feed, struct err_text *)
{
    struct feed *f = feed;
    size_t got = 0;

    buf_reset(&f->part, PART_BYTES);
    uint8_t *to = buf_reserve(&f->part, PART_BYTES);
    if (!to)
        return ERR_NOMEM;
    TRY(env_file_read(f->file, to, PART_BYTES, f->given, &got));
    buf_commit(&f->part, got);
    f->given += got;
    return got > 0 || f->bytes == 0 ? 0 : ERR_IO;
}

static int file_close(void *feed, struct err_text *)
{
    env_file_close(((struct feed *)feed)->file);
    return 0;
}

/* ---- on the LOOP ----------------------------------------------------------------------------- */

static void part_taken(void *feed)
{
    struct feed *f = feed;

    f->wants_part = true;
    env_proc_wake(f->proc);
}

static void load_ended(void *feed, int rc, enum wire_outcome outcome, const char *why, const char *)
{
    struct feed *f = feed;

    f->load = NULL;
    f->rc = err_set(&f->why, rc, "%s", text_or(why, ""));
    f->outcome = outcome;
    env_proc_wake(f->proc);
}

static int load_begin(struct feed *f, struct node *n, struct node_load_args args)
{
    const uint64_t deadline_ns =
        env_now_ns(n->env) + min_u64(args.timeout_ms, INT64_MAX / ENV_MS_NS) * ENV_MS_NS;

    args.bytes = f->bytes;
    args.taken = part_taken;
    args.done = load_ended;
    args.text = NULL;
    args.ctx = f;
    for (;;) {
        const int rc = node_load_begin(n, &args, &f->load);
        if (rc == ERR_BUSY)
            return err_set(&f->why, rc, "another load is in progress");
        if (rc != ERR_FULL)
            return rc;
        const int waited = node_load_await_place(f->proc, n, deadline_ns);
        if (waited)
            return waited == ERR_TIMEOUT ? ERR_FULL : waited;
    }
}

static void progress_report(const struct feed *f)
{
    if (f->progress)
        f->progress->passed(f->progress->ctx, f->given, f->bytes);
}

static int feed_run(struct feed *f, struct node *n, struct node_load_args args)
{
    TRY(env_proc_job(f->proc, ENV_LANE_READ, file_open, f, NULL));
    TRY(load_begin(f, n, args));
    progress_report(f);
    while (f->load) {
        if (!f->wants_part) {
            TRY(env_proc_wait(f->proc, ENV_NEVER));
            continue;
        }
        TRY(env_proc_job(f->proc, ENV_LANE_READ, part_read, f, NULL));
        f->wants_part = false;
        if (!f->load)
            break;
        if (f->given >= f->bytes)
            f->outcome = WIRE_OUTCOME_UNKNOWN;
        progress_report(f);
        node_load_give(f->load, buf_slice(&f->part), f->given >= f->bytes);
    }
    return f->rc;
}

int node_load_from_file(struct env_proc *p, struct node *n, const char *path,
                        struct node_load_args args, const struct node_load_progress *progress,
                        enum wire_outcome *outcome, struct err_text *why)
{
    struct feed f = {
        .proc = p, .progress = progress, .path = path, .outcome = WIRE_OUTCOME_NOT_EXECUTED};

    buf_init(&f.part, 2 * PART_BYTES);
    const int rc = feed_run(&f, n, args);
    if (f.load)
        node_load_cancel(f.load);
    (void)!env_proc_job_always(p, ENV_LANE_READ, file_close, &f, NULL);
    buf_fini(&f.part);
    *outcome = f.outcome;
    return err_set(why, rc, "%s", text_or(f.why.text, err_text_of(rc)));
}
