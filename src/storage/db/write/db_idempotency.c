/* db_idempotency.c — executes a write with an idempotency key once. The keys are replicated with
 * the changes of their requests, so a retry gets the first outcome from any later leader.
 *
 *   key unknown                execute, and store the outcome
 *   known, same request        execute nothing; return the first outcome
 *   known, another request     execute nothing; return a request error
 *
 * A key is stored when its entry is made. Until then it is pending: struct pending, the key and the
 * outcome are in db_writer.keys. The entry has no index yet, so the key gets the commit number. If
 * the index turns out to be higher, the next transaction that stores keys corrects it. */
#include "db_int.h"
#include <rq/db/keys.h>

struct pending {
    struct db_key seen;
    size_t key_len;
};

/* Returns how many bytes the stored outcomes may have: a quarter of the working space, because the
 * keys themselves need space too, and a snapshot stores all of it again. */
static uint64_t share_bytes(const struct db *d)
{
    return db_temp_working_bytes(&d->temp) / 4;
}

static uint64_t fingerprint_of(const struct db_write *req, const struct wire_cmd *c)
{
    if (req->step == WIRE_STEP_COMMIT) /* the same with and without a record */
        return prng_hash(prng_mix(prng_mix(c->kind, 0), req->transaction), "", 0);
    const uint64_t print = prng_hash(prng_mix(prng_mix(c->kind, c->flags), req->transaction),
                                     c->body.data, c->body.len);
    /* A client must not get the stored rows of one that has other permissions. */
    return req->privileges.len > 0 ? prng_hash(print, req->privileges.data, req->privileges.len)
                                   : print;
}

void db_keys_time_set(struct db *d, int64_t earliest_ns, int64_t latest_ns)
{
    d->keys.earliest_ns = earliest_ns;
    d->keys.latest_ns = latest_ns;
}

static void index_resolve(const struct db_writer *writer, struct db_key *found)
{
    if (found->index == writer->state.keys_number)
        found->index = writer->state.keys_index;
}

int db_idempotency_find(struct db *d, struct slice key, struct db_key *found)
{
    struct db_writer *writer = &d->writer;
    int rc = db_idempotency_keys_open(&d->keys, &d->config);

    ASSERT(writer->state.keys_index != DB_THIS_ENTRY);
    if (rc == 0)
        rc = db_idempotency_keys_find(&d->keys, key, found, &writer->record.bytes);
    if (rc == 0)
        index_resolve(writer, found);
    return rc;
}

static bool asks_outcome(const struct db *d, const struct db_write *req)
{
    return req->of_transaction && req->of_transaction->asks_outcome &&
           !db_writer_in_transaction(&d->writer);
}

/* The key of a repeated COMMIT is unknown, but the transaction may have committed with another key,
 * which has the same fingerprint. If so, that one replaces *found. */
static int other_key_find(struct db *d, const struct db_write *req, uint64_t print,
                          struct db_key *found)
{
    struct db_writer *writer = &d->writer;
    struct db_key other;
    const int rc =
        db_idempotency_keys_find_print(&d->keys, print, req->of_transaction->begin_index,
                                       writer->state.keys_number, &other, &writer->record.bytes);

    if (rc == 0 && other.row) {
        *found = other;
        index_resolve(writer, found);
    }
    return rc;
}

int db_idempotency_begin(struct db *d, const struct db_write *req, const struct wire_cmd *cmd,
                         struct db_key *found, struct db_sink **sink)
{
    struct db_outcome_record *record = &d->writer.record;
    uint64_t print = fingerprint_of(req, cmd);
    int rc = db_idempotency_find(d, cmd->idempotency_key, found);

    if (rc == 0 && !found->known && asks_outcome(d, req)) {
        rc = db_idempotency_keys_keyless_find(&d->keys, req->of_transaction->begin_index, print,
                                              &found->known);
        if (found->known) /* a COMMIT has no results */
            return rc;
        if (rc == 0)
            rc = other_key_find(d, req, print, found);
    }
    if (rc)
        return rc;
    if (!found->known) {
        found->print = print;
        *sink = db_outcome_begin(record, req);
        return 0;
    }
    PROBE(KEY_REPLAYED, found->print == print);
    if (found->print == print)
        return db_outcome_replay(buf_slice(&record->bytes), found->index, req->sink,
                                 req->qualify_columns);
    if (req->sink->ops->note)
        req->sink->ops->note(req->sink, DB_NOTE_KEY_REUSED, found->index);
    req->sink->ops->request_error(req->sink,
                                  slice_str("idempotency key was used for a different request"));
    return 0;
}

int db_idempotency_end(struct db *d, struct slice key, const struct db_key *found)
{
    struct slice outcome;
    /* A retry whose key was displaced writes twice. So as many outcomes of the largest size must fit
     * as without a size limit. */
    const uint64_t bytes_max = share_bytes(d) / (LIMIT_KEYS_BYTES / LIMIT_KEY_OUTCOME_BYTES);
    int rc = db_outcome_end(&d->writer.record, bytes_max, &outcome);

    return rc ? rc : db_idempotency_keep(d, key, found, outcome);
}

int db_idempotency_keep(struct db *d, struct slice key, const struct db_key *found,
                        struct slice outcome)
{
    struct pending p = {.seen = *found, .key_len = key.len};

    ASSERT(!found->known);
    ASSERT(key.len > 0);
    p.seen.bytes = outcome.len;
    (void)buf_append(&d->writer.keys, &p, sizeof(p));
    (void)buf_append_slice(&d->writer.keys, key);
    return buf_append_slice(&d->writer.keys, outcome) ? ERR_NOMEM : 0;
}

int db_idempotency_keyless_commit(struct db *d, const struct db_write *req,
                                  const struct wire_cmd *cmd)
{
    const uint64_t begin_index = req->of_transaction ? req->of_transaction->begin_index : 0;

    if (begin_index == 0) /* no client can ask */
        return 0;
    const int rc = db_idempotency_keys_open(&d->keys, &d->config);
    d->keys.share_bytes = share_bytes(d);
    return rc ? rc
              : db_idempotency_keys_keyless_put(&d->keys, begin_index, fingerprint_of(req, cmd));
}

int db_idempotency_abort(struct db *d, struct db_write *req, const struct db_key *found)
{
    uint64_t dropped = 0;
    int rc = db_idempotency_keys_dropped(&d->keys, &dropped);

    ASSERT(!found->known);
    ASSERT(req->step == WIRE_STEP_COMMIT);
    req->aborted = true;
    req->keys_lost_index = found->index > dropped ? found->index : dropped;
    return rc;
}

enum { FORBIDDEN_KEY_BYTES = 2 + 8 };

static struct slice forbidden_key(const struct db_write *req, uint8_t key[FORBIDDEN_KEY_BYTES])
{
    key[0] = WIRE_KEY_OF_NODE;
    key[1] = 'f';
    put_u64(key + 2, req->transaction);
    return slice_of(key, FORBIDDEN_KEY_BYTES);
}

int db_idempotency_forbid(struct db *d, const struct db_write *req)
{
    uint8_t bytes[FORBIDDEN_KEY_BYTES];
    const struct slice key = forbidden_key(req, bytes);
    struct db_key found = {.known = false};
    const int rc = db_idempotency_find(d, key, &found);

    PROBE(COMMIT_FORBIDDEN, rc == 0 && !found.known);
    return rc || found.known ? rc : db_idempotency_keep(d, key, &found, slice_str("-"));
}

int db_idempotency_may_commit(struct db *d, const struct db_write *req, struct err_text *why)
{
    uint8_t bytes[FORBIDDEN_KEY_BYTES];
    struct db_key found = {.known = false};
    const uint64_t begin_index = req->of_transaction->begin_index; /* 0: no client can ask */
    uint64_t dropped = 0;
    struct wire_cmd cmd;

    if (wire_cmd_open(req->payload, false, &cmd))
        UNREACHABLE(); /* the caller has opened it */
    const bool has_key = cmd.idempotency_key.len > 0;
    if (!has_key && (begin_index == 0 || d->writer.state.keys_index <= begin_index))
        return 0;
    int rc = db_idempotency_find(d, forbidden_key(req, bytes), &found);
    if (rc == 0 && (found.known || found.row))
        return err_set(why, ERR_ABORTED,
                       "the transaction has ended: a repeated commit has rolled it back");
    /* The question for the outcome has rolled the transaction back, so a replay would have followed. */
    if (rc == 0 && req->of_transaction->result.replayed)
        rc = db_idempotency_keys_dropped(&d->keys, &dropped);
    if (rc == 0 && dropped > begin_index)
        return err_set(why, ERR_ABORTED,
                       "the transaction has ended: it is older than all stored idempotency keys");
    return rc;
}

/* Removes the first pending key from *rest. Returns false if there is none. */
static bool pending_next(struct slice *rest, struct db_key *seen, struct slice *key,
                         struct slice *outcome)
{
    struct pending p;

    ASSERT(rest->len == 0 || rest->len > sizeof(p));
    if (rest->len == 0)
        return false;
    memcpy(&p, rest->data, sizeof(p));
    *seen = p.seen;
    *key = slice_of(rest->data + sizeof(p), p.key_len);
    *outcome = slice_of(key->data + key->len, p.seen.bytes);
    *rest = slice_of(outcome->data + outcome->len, rest->len - sizeof(p) - key->len - outcome->len);
    return true;
}

bool db_idempotency_is_pending(const struct db *d, struct slice key)
{
    struct slice rest = buf_slice(&d->writer.keys), other, outcome;
    struct db_key seen;

    while (pending_next(&rest, &seen, &other, &outcome))
        if (slice_equal(key, other))
            return true;
    return false;
}

int db_idempotency_store(struct db *d)
{
    struct db_replicated *state = &d->writer.state;
    struct slice rest = buf_slice(&d->writer.keys), key, outcome;
    struct db_key seen;

    if (rest.len == 0)
        return 0;
    int rc = db_idempotency_keys_open(&d->keys, &d->config);
    if (rc == 0)
        rc = db_idempotency_keys_run(&d->keys, DB_KEYS_BEGIN);
    if (rc == 0 && state->keys_index != state->keys_number)
        rc = db_idempotency_keys_resolve(&d->keys, state->keys_number, state->keys_index);
    state->keys_number = db_commit_number(&d->writer.base.state);
    state->keys_index = DB_THIS_ENTRY;
    d->keys.share_bytes = share_bytes(d);
    while (rc == 0 && pending_next(&rest, &seen, &key, &outcome)) {
        seen.index = state->keys_number;
        rc = db_idempotency_keys_put(&d->keys, key, &seen, outcome);
    }
    return rc ? rc : db_idempotency_keys_run(&d->keys, DB_KEYS_COMMIT);
}
