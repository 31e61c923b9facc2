/* db_results.c — computes a digest of the results that a transaction has read from its snapshot
 * (docs/decisions/0027). Before its first write, the leader repeats these reads. If the digest
 * differs, another client has changed data that this client has used.
 *
 * The digest covers the values of all rows, and which statements failed. It covers neither column
 * names nor times. */
#include "db_int.h"

static struct db_results *results_of(struct db_sink *s)
{
    return (struct db_results *)(void *)s;
}

static void fold(struct db_results *r, uint64_t value)
{
    if (r->counts)
        r->seen->digest = prng_mix(r->seen->digest, value);
}

static void fold_value(struct db_results *r, const struct db_value *v)
{
    uint64_t bits = (uint64_t)v->integer;

    if (v->type == DB_REAL)
        memcpy(&bits, &v->real, sizeof(bits));
    if (v->type == DB_TEXT || v->type == DB_BLOB)
        bits = prng_hash(v->bytes.len, v->bytes.data, v->bytes.len);
    fold(r, prng_mix((uint64_t)v->type, bits));
}

static void on_outcome(struct db_sink *s, const struct db_outcome *o)
{
    struct db_sink *client = results_of(s)->client;

    if (client && client->ops->outcome)
        client->ops->outcome(client, o);
}

static void on_blank(struct db_sink *s, bool as_query)
{
    struct db_sink *client = results_of(s)->client;

    if (client)
        client->ops->blank(client, as_query);
}

static void on_columns(struct db_sink *s, const struct db_columns *c)
{
    struct db_results *r = results_of(s);

    fold(r, c->count);
    if (r->client)
        r->client->ops->columns(r->client, c);
}

/* Never stops the statement: the digest covers all rows. */
static int on_row(struct db_sink *s, const struct db_value *values, uint32_t count)
{
    struct db_results *r = results_of(s);

    for (uint32_t i = 0; i < count; i++)
        fold_value(r, &values[i]);
    if (r->client && !r->client_full)
        r->client_full = r->client->ops->row(r->client, values, count) != 0;
    return 0;
}

static void on_end(struct db_sink *s, uint64_t elapsed_ns)
{
    struct db_sink *client = results_of(s)->client;

    if (client)
        client->ops->end(client, elapsed_ns);
}

static void on_error(struct db_sink *s, bool as_query, struct slice text)
{
    struct db_results *r = results_of(s);

    fold(r, UINT64_MAX);
    if (r->client)
        r->client->ops->error(r->client, as_query, text);
}

struct db_sink *db_results_begin(struct db_results *r, struct wire_results *seen,
                                 struct db_sink *client)
{
    /* Only those that DB_RUN_QUERY calls. */
    static const struct db_sink_ops ops = {
        .outcome = on_outcome,
        .blank = on_blank,
        .columns = on_columns,
        .row = on_row,
        .end = on_end,
        .error = on_error,
    };

    ASSERT(client != &r->sink);
    *r = (struct db_results){.sink.ops = &ops, .client = client, .seen = seen};
    return &r->sink;
}

/* Query plans and most PRAGMAs describe the node, so they would always conflict. */
void db_results_next(struct db_results *r, struct slice sql)
{
    struct slice last = sql;
    struct sql_pragma p;

    for (struct slice statement; sql_split_next(&sql, &statement);)
        last = statement; /* only its results are reported */
    r->counts = sql_classify(last) != SQL_CLASS_EXPLAIN &&
                (!sql_pragma_parse(last, &p) || db_pragma_shows_content(&p));
    r->client_full = false;
    r->seen->count++;
    r->seen->digest = prng_mix(r->seen->digest, r->seen->count);
    db_context_repeatable(r->seen);
}
