/* pg_source.c — the only file that uses libpq. */
#include "pg_source.h"

#include "interrupt.h"

#include <rq/util/mem.h>
#include <rq/util/text.h>

#if RQ_HAS_POSTGRES

#include <dlfcn.h>
#include <libpq-fe.h>
#include <poll.h>

enum { OLDEST_VERSION = 120000, COLUMNS_MAX = 1664 /* of a result in PostgreSQL */ };

/* clang-format off */
#define LIBPQ_FUNCTIONS(X) \
    X(conninfoParse) X(conninfoFree) X(connectdbParams) X(status) X(errorMessage) X(serverVersion) \
    X(parameterStatus) X(finish) X(sendQueryParams) X(setSingleRowMode) X(isBusy) X(socket) \
    X(consumeInput) X(getResult) X(resultStatus) X(nfields) X(getisnull) X(getvalue) X(getlength) X(clear)
/* clang-format on */

struct pg_source {
    struct {
#define FIELD(name) typeof(PQ##name) *name;
        LIBPQ_FUNCTIONS(FIELD)
    } pq;
    PGconn *connection;
    char time_zone[64];
    struct slice row[COLUMNS_MAX];
};

/* They make the texts of values and expressions independent of the server's configuration. With row_security
 * off, a query fails if a policy would hide rows. */
static const char settings_sql[] =
    "SELECT pg_catalog.set_config(name, value, false) FROM (VALUES ('search_path', 'pg_catalog'),"
    " ('TimeZone', 'UTC'), ('DateStyle', 'ISO'), ('IntervalStyle', 'iso_8601'), ('bytea_output', "
    "'hex'),"
    " ('extra_float_digits', '3'), ('standard_conforming_strings', 'on'), ('client_encoding', "
    "'UTF8'),"
    " ('quote_all_identifiers', 'off'), ('row_security', 'off'), ('synchronize_seqscans', 'off'),"
    " ('jit', 'off'), ('lock_timeout', '1min'), ('statement_timeout', '0'), "
    "('transaction_timeout', '0'),"
    " ('idle_in_transaction_session_timeout', '0')) AS wanted(name, value)"
    " WHERE pg_catalog.current_setting(name, true) IS NOT NULL";

static bool function_load(void *library, const char *name, void *field)
{
    void *function = dlsym(library, name);

    memcpy(field, (const void *)&function, sizeof(function));
    return function != NULL;
}

static int library_load(struct pg_source *s, struct err_text *why)
{
#ifdef __APPLE__
    void *library = dlopen("libpq.5.dylib", RTLD_NOW);
#else
    void *library = dlopen("libpq.so.5", RTLD_NOW);
#endif
#define LOAD(name) &&function_load(library, "PQ" #name, (void *)&s->pq.name)
    if (library LIBPQ_FUNCTIONS(LOAD))
        return 0;
    return err_set(why, ERR_NOT_SUPPORTED,
                   "install PostgreSQL's client library (Debian: libpq5): %s", dlerror());
}

/* The further lines of a message repeat the query, or ask questions. */
static int failed(const struct pg_source *s, int rc, struct err_text *why)
{
    struct slice rest = slice_str(s->pq.errorMessage(s->connection));
    const struct slice line = text_cut(&rest, '\n');

    return err_set(why, rc, "PostgreSQL: %.*s", (int)line.len, (const char *)line.data);
}

/* libpq's message about a malformed URL would repeat its password. */
static int connection_open(struct pg_source *s, const char *url, struct err_text *why)
{
    static const char *const keywords[] = {"connect_timeout", "fallback_application_name", "dbname",
                                           NULL};
    const char *const values[] = {"10", "rqlite .migrate", url, NULL};
    PQconninfoOption *parsed = s->pq.conninfoParse(url, NULL);

    if (!parsed)
        return err_set(why, ERR_INVALID,
                       "libpq does not accept this URL: write postgres://USER@HOST:PORT/DATABASE, "
                       "with only libpq's parameters, and with %%XX for special characters");
    s->pq.conninfoFree(parsed);
    s->connection = s->pq.connectdbParams(keywords, values, 1);
    if (s->pq.status(s->connection) != CONNECTION_OK)
        return failed(s, ERR_UNREACHABLE, why);
    if (s->pq.serverVersion(s->connection) < OLDEST_VERSION)
        return err_set(why, ERR_NOT_SUPPORTED, "it needs PostgreSQL 12 or later");
    return 0;
}

int pg_source_open(struct pg_source **out, const char *url, struct err_text *why)
{
    struct pg_source *s = *out = mem_zalloc(sizeof(*s));

    if (!s)
        return err_set(why, ERR_NOMEM, "out of memory");
    TRY(library_load(s, why));
    TRY(connection_open(s, url, why));
    (void)text_copy(s->time_zone, sizeof(s->time_zone),
                    slice_str(text_or(s->pq.parameterStatus(s->connection, "TimeZone"), "")));
    return pg_source_query(s, settings_sql, NULL, NULL, NULL, why);
}

void pg_source_close(struct pg_source *s)
{
    if (s && s->connection)
        s->pq.finish(s->connection);
    mem_free(s);
}

const char *pg_source_time_zone(const struct pg_source *s)
{
    return s->time_zone;
}

/* PQgetResult would wait too, but not notice Ctrl-C. */
static int result_await(const struct pg_source *s, struct err_text *why)
{
    enum { PAUSE_MS = 200 };

    while (!interrupt_pending() && s->pq.isBusy(s->connection)) {
        struct pollfd socket = {.fd = s->pq.socket(s->connection), .events = POLLIN};
        (void)poll(&socket, 1, PAUSE_MS);
        if (!s->pq.consumeInput(s->connection))
            return failed(s, ERR_SQL, why);
    }
    return interrupt_pending() ? ERR_CANCELED : 0;
}

static int result_take(struct pg_source *s, const PGresult *result, pg_row_fn *each, void *ctx,
                       struct err_text *why)
{
    const ExecStatusType status = s->pq.resultStatus(result);

    if (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK)
        return 0;
    if (status != PGRES_SINGLE_TUPLE || s->pq.nfields(result) > COLUMNS_MAX)
        return failed(s, ERR_SQL, why);
    for (int i = s->pq.nfields(result) - 1; i >= 0; i--)
        s->row[i] = slice_of(s->pq.getisnull(result, 0, i) ? NULL : s->pq.getvalue(result, 0, i),
                             (size_t)s->pq.getlength(result, 0, i));
    return each ? each(ctx, s->row, why) : 0;
}

int pg_source_query(struct pg_source *s, const char *sql, const char *parameter, pg_row_fn *each,
                    void *ctx, struct err_text *why)
{
    if (!s->pq.sendQueryParams(s->connection, sql, parameter != NULL, NULL, &parameter, NULL, NULL,
                               0) ||
        !s->pq.setSingleRowMode(s->connection))
        return failed(s, ERR_SQL, why);
    for (;;) {
        TRY(result_await(s, why));
        PGresult *result = s->pq.getResult(s->connection);
        if (!result)
            return 0;
        const int rc = result_take(s, result, each, ctx, why);
        s->pq.clear(result);
        TRY(rc);
    }
}

#else

int pg_source_open(struct pg_source **out, const char *, struct err_text *why)
{
    *out = NULL;
    return err_set(
        why, ERR_NOT_SUPPORTED,
        "this program was built without the feature postgres, which needs the headers of "
        "libpq (Debian: libpq-dev)");
}

void pg_source_close(struct pg_source *)
{
}

const char *pg_source_time_zone(const struct pg_source *)
{
    return "";
}

int pg_source_query(struct pg_source *, const char *, const char *, pg_row_fn *, void *,
                    struct err_text *)
{
    return ERR_NOT_SUPPORTED;
}

#endif
