/* db_joined.c — executes the queued requests of a joined command one by one, so that neither the
 * failure nor the session of one reaches another. Called by db_batch.c.
 *
 * The queue assigns the results to its requests by counting. So each statement gets exactly one: its
 * error, or a blank. Blanks also keep the outcome that is stored with the key small. */
#include "db_joined.h"

/* Reduces the results of one request. */
struct reducer {
    struct db_sink sink; /* must be the first field */
    struct db_sink *client;
    uint32_t unsent; /* statements of the request for which the client has no result yet */
    /* Those of them that have succeeded. They are held back, because a COMMIT can still fail. */
    uint32_t successes;
};

static struct reducer *reducer_of(struct db_sink *s)
{
    return (struct reducer *)(void *)s;
}

static void blanks_send(struct reducer *r, uint32_t count)
{
    for (; count > 0 && r->unsent > 0; count--, r->unsent--)
        r->client->ops->blank(r->client, false);
    r->successes = 0;
}

static void on_blank(struct db_sink *s, [[maybe_unused]] bool as_query)
{
    reducer_of(s)->successes++;
}

static void on_write(struct db_sink *s, [[maybe_unused]] int64_t last_insert_id,
                     [[maybe_unused]] int64_t rows_affected, [[maybe_unused]] uint64_t elapsed_ns)
{
    reducer_of(s)->successes++;
}

static void on_columns([[maybe_unused]] struct db_sink *s,
                       [[maybe_unused]] const struct db_columns *c)
{
}

static int on_row([[maybe_unused]] struct db_sink *s,
                  [[maybe_unused]] const struct db_value *values, [[maybe_unused]] uint32_t count)
{
    return 0;
}

static void on_end(struct db_sink *s, [[maybe_unused]] uint64_t elapsed_ns)
{
    reducer_of(s)->successes++;
}

static void on_error(struct db_sink *s, [[maybe_unused]] bool as_query, int sqlite_rc,
                     struct slice text)
{
    struct reducer *r = reducer_of(s);

    if (r->unsent == 0) /* its last statement has failed already */
        return;
    blanks_send(r, r->successes < r->unsent ? r->successes : r->unsent - 1);
    r->client->ops->error(r->client, false, sqlite_rc, text);
    r->unsent--;
}

/* An error after the last statement, as of a COMMIT, becomes the error of that statement. */
static void on_request_error(struct db_sink *s, struct slice text)
{
    on_error(s, false, 0, text);
}

static int requests_run(struct db *d, struct db_write *whole, const struct wire_cmd *cmd,
                        struct db_sink *sink, enum db_place place, bool *stopped)
{
    static const struct db_sink_ops ops = {.blank = on_blank,
                                           .write = on_write,
                                           .columns = on_columns,
                                           .row = on_row,
                                           .end = on_end,
                                           .error = on_error,
                                           .request_error = on_request_error};
    struct reducer reducer = {.sink = {.ops = &ops, .untimed = true}, .client = sink};
    struct db_write one = *whole;
    const struct wire_cmd *request;
    struct wire_joined joined;
    int rc = 0;

    one.sink = &reducer.sink;
    whole->failed = false;
    wire_joined_open(cmd, &joined);
    while (rc == 0 && !*stopped && (request = wire_joined_next(&joined)) != NULL) {
        reducer.unsent = request->statement_count;
        rc = db_request_run(d, &one, request, place, stopped);
        blanks_send(&reducer, reducer.unsent);
        whole->failed |= one.failed;
    }
    return rc;
}

int db_joined_run(struct db *d, struct db_write *req, const struct wire_cmd *cmd,
                  enum db_place place, bool *stopped)
{
    const bool has_key = cmd->idempotency_key.len > 0;
    struct db_key found = {.known = false};
    struct db_sink *sink = req->sink;
    int rc = has_key ? db_idempotency_begin(d, req, cmd, &found, &sink) : 0;

    ASSERT(place != DB_IN_HELD);
    *stopped = false;
    req->session_after = req->session;
    if (rc || found.known)
        return rc;
    rc = requests_run(d, req, cmd, sink, place, stopped);
    if (rc || *stopped || !has_key)
        return rc;
    return db_idempotency_end(d, cmd->idempotency_key, &found);
}
