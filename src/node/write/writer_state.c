/* writer_state.c — answers what other folders ask about the writer of a database. */
#include "write_module_int.h"

bool writer_is_idle(const struct database *d)
{
    return d->write->writer.state == WRITER_IDLE;
}

bool writer_is_free(const struct database *d)
{
    return writer_is_idle(d) && d->write->holder.transaction == 0;
}

bool writer_is_running(const struct database *d)
{
    return d->write->writer.state == WRITER_RUNNING;
}

bool writer_is_executing(const struct database *d)
{
    return writer_is_running(d) && d->write->writer.executes;
}

uint64_t writer_started_ns(const struct database *d)
{
    return d->write->writer.started_ns;
}

bool writer_owes_entry(const struct database *d)
{
    return d->write->writer.needs_entry;
}

bool writer_needs_database(const struct database *d)
{
    const struct writer *writer = &d->write->writer;

    return !writer_is_free(d) || writer->needs_entry || writer->unpublished_count > 0 ||
           writer->barrier_index > d->applied_index;
}

bool writer_has_long_work(const struct database *d, uint64_t limit_ns)
{
    const struct database_writes *w = d->write;
    const uint64_t now_ns = env_now_ns(d->env);

    return w->writer.needs_entry ||
           (w->writer.state != WRITER_IDLE && now_ns - w->writer.started_ns >= limit_ns) ||
           (writer_holder_needs_leader(d) && now_ns - w->holder.began_ns >= limit_ns);
}

bool writer_has_lost_batch(const struct database *d)
{
    return d->write->writer.lost;
}

bool writer_runs_first(const struct request_pending *req)
{
    return req->database->write->writer.requests[0] == req;
}

bool writer_hold_get(const struct database *d, struct writer_hold *out)
{
    const struct writer_holder *holder = &d->write->holder;

    if (!holder->transaction || writer_is_running(d))
        return false;
    const uint64_t now_ns = env_now_ns(d->env);
    /* The node does not see the statements of a program. */
    const uint64_t idle_ns = holder->of_program ? holder->began_ns : holder->idle_ns;
    *out = (struct writer_hold){.of_program = holder->of_program,
                                .held_ms = (now_ns - holder->began_ns) / ENV_MS_NS,
                                .idle_ms = (now_ns - idle_ns) / ENV_MS_NS,
                                .waiting =
                                    list_length(&d->write->queue) + list_length(&holder->waiting)};
    return true;
}
