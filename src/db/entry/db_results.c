/* db_results.c — an entry whose results a client has already received (docs/decisions/0014). A
 * digest is computed over the results of its statements, in the order in which a sink receives
 * them. Every node computes it when it applies the entry. If it differs from the digest in the
 * entry, another client has changed data that this client has read, and the entry changes nothing.
 *
 * The digest covers the values of all rows, the number of rows that each statement changed, and
 * last_insert_rowid(). It covers neither column names nor times. */
#include "db_int.h"

static struct db_results *results_of(struct db_sink *s)
{
    return (struct db_results *)(void *)s;
}

/* The client receives only the results that it has not received yet. */
static struct db_sink *client_of(const struct db_results *r)
{
    return r->ended >= r->expected.count ? r->client : NULL;
}

static void fold_value(struct db_results *r, const struct db_value *v)
{
    uint64_t bits = (uint64_t)v->integer;

    if (v->type == DB_REAL)
        memcpy(&bits, &v->real, sizeof(bits));
    if (v->type == DB_TEXT || v->type == DB_BLOB)
        bits = prng_hash(v->bytes.len, v->bytes.data, v->bytes.len);
    db_fold(&r->digest, prng_mix((uint64_t)v->type, bits));
}

static void on_reset(struct db_sink *s)
{
    struct db_results *r = results_of(s);

    if (r->client)
        r->client->ops->reset(r->client);
}

static void on_outcome(struct db_sink *s, const struct db_outcome *o)
{
    struct db_results *r = results_of(s);
    struct db_sink *client = client_of(r);

    db_fold(&r->digest, (uint64_t)o->changes);
    db_fold(&r->digest, (uint64_t)o->last_insert_rowid);
    if (client && client->ops->outcome)
        client->ops->outcome(client, o);
}

static void on_blank(struct db_sink *s, bool as_query)
{
    struct db_results *r = results_of(s);
    struct db_sink *client = client_of(r);

    if (client)
        client->ops->blank(client, as_query);
}

static void on_write(struct db_sink *s, int64_t last_insert_id, int64_t rows_affected,
                     uint64_t elapsed_ns)
{
    struct db_results *r = results_of(s);
    struct db_sink *client = client_of(r);

    if (client)
        client->ops->write(client, last_insert_id, rows_affected, elapsed_ns);
}

static void on_columns(struct db_sink *s, const struct db_columns *c)
{
    struct db_results *r = results_of(s);
    struct db_sink *client = client_of(r);

    db_fold(&r->digest, c->count);
    if (client)
        client->ops->columns(client, c);
}

static void on_describe(struct db_sink *s, const struct db_description *d)
{
    struct db_sink *client = client_of(results_of(s));

    if (client && client->ops->describe)
        client->ops->describe(client, d);
}

/* Never stops the statement: the digest covers all rows. */
static int on_row(struct db_sink *s, const struct db_value *values, uint32_t count)
{
    struct db_results *r = results_of(s);
    struct db_sink *client = client_of(r);

    for (uint32_t i = 0; i < count; i++)
        fold_value(r, &values[i]);
    if (client && !r->client_full)
        r->client_full = client->ops->row(client, values, count) != 0;
    return 0;
}

static void on_end(struct db_sink *s, uint64_t elapsed_ns)
{
    struct db_results *r = results_of(s);
    struct db_sink *client = client_of(r);

    if (client)
        client->ops->end(client, elapsed_ns);
}

static void on_error(struct db_sink *s, bool as_query, struct slice text)
{
    struct db_results *r = results_of(s);
    struct db_sink *client = client_of(r);

    r->failed = true;
    if (client)
        client->ops->error(client, as_query, text);
}

static void on_note(struct db_sink *s, enum db_note note, uint64_t index)
{
    struct db_results *r = results_of(s);

    if (r->client && r->client->ops->note)
        r->client->ops->note(r->client, note, index);
}

static void on_request_error(struct db_sink *s, struct slice text)
{
    struct db_results *r = results_of(s);

    r->failed = true;
    if (r->client)
        r->client->ops->request_error(r->client, text);
}

struct db_sink *db_results_begin(struct db_results *r, const struct wire_results *expected,
                                 struct db_sink *client)
{
    static const struct db_sink_ops ops = {
        .reset = on_reset,
        .outcome = on_outcome,
        .note = on_note,
        .blank = on_blank,
        .write = on_write,
        .columns = on_columns,
        .describe = on_describe,
        .row = on_row,
        .end = on_end,
        .error = on_error,
        .request_error = on_request_error,
    };

    *r = (struct db_results){.sink.ops = &ops, .client = client, .expected = *expected};
    return &r->sink;
}

/* The client has received the success of each expected statement. */
bool db_results_ended(struct db_results *r, bool ok)
{
    if (!ok)
        return r->ended < r->expected.count;
    r->client_full = false;
    r->ended++;
    return r->ended == r->expected.count && r->digest != r->expected.digest;
}

/* Returns NULL, or the reason why the statement cannot be executed and rolled back. */
static const char *statement_refused(struct slice statement)
{
    struct sql_pragma p;

    if (sql_controls_transaction(statement))
        return "BEGIN, COMMIT and ROLLBACK cannot be executed within this transaction";
    /* SQLite keeps the value for the next VACUUM in the connection, and cannot unset it. */
    if (sql_pragma_parse(statement, &p) && p.has_value &&
        sql_token_is((struct sql_token){SQL_TOKEN_WORD, p.name}, "auto_vacuum"))
        return "auto_vacuum cannot be set within this transaction: send it to /db/execute";
    return NULL;
}

bool db_results_allow(struct db_results *r, struct slice sql)
{
    struct slice rest = sql, statement;

    while (sql_split_next(&rest, &statement)) {
        const char *refused = statement_refused(statement);
        if (!refused)
            continue;
        const struct db_outcome o = {.sqlite_rc = SQLITE_ERROR};
        on_outcome(&r->sink, &o);
        on_error(&r->sink, false, slice_str(refused));
        return false;
    }
    return true;
}
