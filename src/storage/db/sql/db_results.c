/* db_results.c — computes a digest of the result of each text in a transaction. The first execution
 * appends it to a receipt, and a replay compares it with that receipt
 * (internals/transactions.md, "Suspend and replay").
 *
 * The digest covers all that the client can see, except durations. It is SHA-256 with the secret seed
 * of the transaction as a prefix, so a client cannot choose two results with the same digest. */
#define OPENSSL_API_COMPAT 10101 /* SHA256_CTX: a digest that allocates nothing and cannot fail */
#include "db_int.h"

/* The first byte of each item of the digest. Those of values are their types. */
enum item {
    ITEM_NUMBER = 16,
    ITEM_COLUMNS,
    ITEM_NAME,
    ITEM_OUTCOME,
    ITEM_WRITE,
    ITEM_ERROR,
    ITEM_ROWID
};

static struct db_results *results_of(struct db_sink *s)
{
    return (struct db_results *)(void *)s;
}

static void fold(struct db_results *r, unsigned item, uint64_t value)
{
    uint8_t bytes[9] = {(uint8_t)item};

    put_u64(bytes + 1, value);
    (void)SHA256_Update(&r->hash, bytes, sizeof(bytes));
}

static void fold_bytes(struct db_results *r, unsigned item, struct slice bytes)
{
    fold(r, item, bytes.len);
    if (bytes.data) /* otherwise it is empty, or memory was short and the step fails */
        (void)SHA256_Update(&r->hash, bytes.data, bytes.len);
}

static void fold_value(struct db_results *r, const struct db_value *v)
{
    uint64_t bits = (uint64_t)v->integer;

    if (v->type == DB_REAL)
        memcpy(&bits, &v->real, sizeof(bits));
    if (v->type == DB_TEXT || v->type == DB_BLOB)
        fold_bytes(r, v->type, v->bytes);
    else
        fold(r, v->type, bits);
}

/* SQLite makes equal names in a subquery unique by a colon and a number, which is random from the
 * sixth name on. */
static struct slice without_counter(struct slice name)
{
    size_t len = name.len;

    while (len > 0 && name.data[len - 1] >= '0' && name.data[len - 1] <= '9')
        len--;
    return len > 0 && name.data[len - 1] == ':' ? slice_of(name.data, len) : name;
}

static void fold_columns(struct db_results *r, const struct db_columns *c)
{
    fold(r, ITEM_COLUMNS, c->count);
    for (uint32_t i = 0; i < c->count; i++) {
        fold_bytes(r, ITEM_NAME, without_counter(c->names[i]));
        fold_bytes(r, ITEM_NAME, c->decltypes[i]);
    }
}

/* ---- the sink -------------------------------------------------------------------------------- */

static void on_outcome(struct db_sink *s, const struct db_outcome *o)
{
    struct db_results *r = results_of(s);

    if (!r->receipt.has_outcomes)
        return;
    fold(r, ITEM_OUTCOME, (uint64_t)o->sqlite_rc);
    fold(r, ITEM_NUMBER, (uint64_t)o->changes);
    fold(r, ITEM_NUMBER, (uint64_t)o->last_insert_rowid);
    if (r->client)
        r->client->ops->outcome(r->client, o);
}

static void on_describe(struct db_sink *s, const struct db_description *d)
{
    struct db_results *r = results_of(s);

    fold_columns(r, &d->columns);
    if (r->client)
        r->client->ops->describe(r->client, d);
}

static void on_blank(struct db_sink *s, bool as_query)
{
    struct db_sink *client = results_of(s)->client;

    if (client)
        client->ops->blank(client, as_query);
}

static void on_write(struct db_sink *s, int64_t last_insert_id, int64_t rows_affected,
                     uint64_t elapsed_ns)
{
    struct db_results *r = results_of(s);

    /* The arguments are either these two counters, or zeros. Later statements can read the counters in
     * both cases, so a replay must have the same. */
    fold(r, ITEM_WRITE, (uint64_t)db_session_rowid(r->run->conn));
    fold(r, ITEM_NUMBER, (uint64_t)r->run->session->changes);
    if (r->client)
        r->client->ops->write(r->client, last_insert_id, rows_affected, elapsed_ns);
}

/* Query plans and most PRAGMAs describe the node, so they would always conflict. */
static bool shows_content(const struct db_run *run)
{
    const struct db_stmt *s = run->at.stmt;
    struct sql_pragma p;

    if (s->is_explain)
        return false;
    return !s->is_pragma || !sql_pragma_parse(slice_str(sqlite3_sql(s->stmt)), &p) ||
           db_pragma_shows_content(&p);
}

static void on_columns(struct db_sink *s, const struct db_columns *c)
{
    struct db_results *r = results_of(s);

    r->shows_content = shows_content(r->run);
    if (r->shows_content)
        fold_columns(r, c);
    if (r->client)
        r->client->ops->columns(r->client, c);
}

static int on_row(struct db_sink *s, const struct db_value *values, uint32_t count)
{
    struct db_results *r = results_of(s);

    for (uint32_t i = 0; r->shows_content && i < count; i++)
        fold_value(r, &values[i]);
    const int stop = r->client ? r->client->ops->row(r->client, values, count) : 0;
    if (stop) /* a replay would not stop here */
        db_results_unrepeatable(r);
    return stop;
}

static void on_end(struct db_sink *s, uint64_t elapsed_ns)
{
    struct db_sink *client = results_of(s)->client;

    if (client)
        client->ops->end(client, elapsed_ns);
}

static void on_error(struct db_sink *s, bool as_query, int sqlite_rc, struct slice text)
{
    struct db_results *r = results_of(s);

    fold_bytes(r, ITEM_ERROR, text);
    if (r->client)
        r->client->ops->error(r->client, as_query, sqlite_rc, text);
}

/* Such an error ends the transaction, so it needs no digest. */
static void on_request_error(struct db_sink *s, struct slice text)
{
    struct db_sink *client = results_of(s)->client;

    if (client)
        client->ops->request_error(client, text);
}

static const struct db_sink_ops ops = {
    .outcome = on_outcome,
    .describe = on_describe,
    .blank = on_blank,
    .write = on_write,
    .columns = on_columns,
    .row = on_row,
    .end = on_end,
    .error = on_error,
    .request_error = on_request_error,
};

/* ---- steps and texts ------------------------------------------------------------------------- */

struct db_sink *db_results_record(struct db_results *r, struct db_recording *recording,
                                  struct wire_receipt how, struct db_sink *client)
{
    how.serial = recording->replay.serial;
    how.has_outcomes = client->ops->outcome != NULL;
    *r = (struct db_results){.sink = {&ops, client->untimed},
                             .client = client,
                             .seed = &recording->replay.seed,
                             .receipt = how,
                             .out = &recording->receipt};
    if (!recording->replay.records) {
        db_results_unrepeatable(r);
        return client;
    }
    wire_receipt_begin(r->out, &how);
    return &r->sink;
}

struct db_sink *db_results_compare(struct db_results *r, const struct wire_seed *seed,
                                   const struct wire_receipt *receipt)
{
    *r = (struct db_results){.sink = {&ops, true}, .seed = seed, .receipt = *receipt};
    return &r->sink;
}

void db_results_add_rowid(struct db_results *r, int64_t rowid)
{
    fold(r, ITEM_ROWID, (uint64_t)rowid);
}

void db_results_unrepeatable(struct db_results *r)
{
    if (r->out)
        r->out->failed = ERR_NOT_SUPPORTED;
}

void db_results_text_begin(struct db_results *r, const struct db_run *run)
{
    uint8_t key[sizeof(*r->seed)];

    r->run = run;
    for (size_t i = 0; i < WIRE_SEED_WORDS; i++)
        put_u64(key + 8 * i, ~r->seed->words[i]); /* not the prefix of the random numbers */
    (void)SHA256_Init(&r->hash);
    (void)SHA256_Update(&r->hash, key, sizeof(key));
    db_context_repeatable(r->receipt.wall_ns, r->seed,
                          (uint64_t)r->receipt.serial << 32 | r->text_count++);
}

bool db_results_text_end(struct db_results *r)
{
    struct slice *expected = &r->receipt.digests;
    uint8_t digest[SHA256_DIGEST_LENGTH];

    (void)SHA256_Final(digest, &r->hash);
    if (r->out) {
        (void)buf_append(r->out, digest, WIRE_DIGEST_BYTES);
        return true;
    }
    if (expected->len == 0 || memcmp(expected->data, digest, WIRE_DIGEST_BYTES) != 0)
        return false;
    *expected = slice_of(expected->data + WIRE_DIGEST_BYTES, expected->len - WIRE_DIGEST_BYTES);
    return true;
}
