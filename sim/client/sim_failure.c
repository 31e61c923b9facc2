/* sim_failure.c — the causes and the outcomes that each error code can have (sim_failure.h). */
#include "sim_failure.h"
#include "sim_cause.h"
#include <string.h>

/* Sets of causes that several rows share. */
enum {
    NO_LEADER = SIM_BY_LEADER | SIM_BY_FAULT,
    /* A node also closes the connection to a member whose output exceeds the limit. */
    NO_REPLY = NO_LEADER | SIM_BY_WAIT | SIM_BY_FEW_REQUESTS,
    /* Tenants load their databases, and a repair replaces one too. */
    REPLACED = SIM_BY_REPLACEMENT | SIM_BY_TENANT | SIM_BY_FAULT,
    NO_RESULT = SIM_BY_SMALL_RESULTS | SIM_BY_MEMORY,
    LIMIT = SIM_BY_FEW_REQUESTS | SIM_BY_FEW_STREAMS | SIM_BY_FEW_READERS | SIM_BY_FEW_BACKUPS |
            SIM_BY_SMALL_INPUT | SIM_BY_CREDENTIALS | SIM_BY_TRANSACTION | SIM_BY_QUEUE,
};

/* Sets of outcomes. */
enum {
    UNCHANGED = 1 << WIRE_OUTCOME_NOT_EXECUTED | 1 << WIRE_OUTCOME_ROLLED_BACK,
    UNKNOWN = 1 << WIRE_OUTCOME_UNKNOWN,
    EXECUTED = 1 << WIRE_OUTCOME_EXECUTED,
    ANY = UNCHANGED | UNKNOWN | EXECUTED,
};

struct possible_error {
    int rc;
    unsigned outcomes;
    unsigned causes; /* one of these bits of enum sim_cause must apply */
};

static const struct possible_error possible_errors[] = {
    {ERR_NO_LEADER, UNCHANGED, NO_LEADER},
    {ERR_NOT_LEADER, UNCHANGED, NO_LEADER},
    {ERR_LEADERSHIP_LOST, UNCHANGED | UNKNOWN, NO_LEADER},
    {ERR_NOT_READY, ANY, NO_LEADER | REPLACED | SIM_BY_STORE},
    {ERR_REFUSED, UNCHANGED, NO_REPLY},
    {ERR_UNREACHABLE, UNCHANGED, NO_REPLY},
    {ERR_RESET, UNCHANGED | UNKNOWN, NO_REPLY | NO_RESULT},
    {ERR_CANCELED, ANY, REPLACED | SIM_BY_HALF_CLOSE | SIM_BY_FEW_OLD_PAGES},
    {ERR_TIMEOUT, ANY, SIM_BY_WAIT | REPLACED},
    {ERR_BUSY, UNCHANGED, SIM_BY_WAIT | SIM_BY_TRANSACTION | SIM_BY_REPLACEMENT | SIM_BY_STORE},
    {ERR_FULL, UNCHANGED, LIMIT | REPLACED | SIM_BY_MEMORY},
    {ERR_TOO_MANY_CONNECTIONS, UNCHANGED, SIM_BY_FEW_CONNECTIONS | SIM_BY_MEMORY},
    {ERR_NOMEM, UNCHANGED | UNKNOWN, SIM_BY_MEMORY},
    {ERR_NOSPC, UNCHANGED, SIM_BY_SPACE | SIM_BY_MEMORY}, /* a file in memory can be full too */
    {ERR_TOO_BIG, ANY, SIM_BY_SMALL_REQUESTS | SIM_BY_TENANT | SIM_BY_QUEUE | NO_RESULT},
    {ERR_STALE, UNCHANGED, SIM_BY_FRESHNESS},
    {ERR_DENIED, UNCHANGED, SIM_BY_CREDENTIALS},
    {ERR_CORRUPT, ANY, SIM_BY_DAMAGE},
    {ERR_IO, UNCHANGED, SIM_BY_STORE}, /* the history cannot be read */
    {ERR_NO_DATABASE, ANY, SIM_BY_TENANT},
    {ERR_NO_TRANSACTION, UNCHANGED, SIM_BY_TRANSACTION},
    {ERR_ABORTED, UNCHANGED, SIM_BY_TRANSACTION | SIM_BY_TENANT | SIM_BY_REPLACEMENT},
    {ERR_KEY_LOST, UNKNOWN, SIM_BY_FEW_KEYS | SIM_BY_TENANT | SIM_BY_CLOCKS},
    /* An operator or a time limit has ended the request, or a queue has dropped it. */
    {ERR_SQL, UNCHANGED,
     SIM_BY_WAIT | SIM_BY_TRANSACTION | SIM_BY_TENANT | SIM_BY_QUEUE | SIM_BY_FAULT},
    {ERR_SQL, UNKNOWN, SIM_BY_KEY | SIM_BY_QUEUE}, /* its response was too large to store */
};

/* The codes of libSQL that are not those of the header (docs/reference/libsql.md). */
static const struct {
    const char *code;
    struct wire_failure failure;
} libsql_codes[] = {
    {"OUTCOME_UNKNOWN", {ERR_RESET, WIRE_OUTCOME_UNKNOWN}},
    {"RESPONSE_TOO_LARGE", {ERR_TOO_BIG, WIRE_OUTCOME_UNKNOWN}},
    {"SQLITE_BUSY", {ERR_ABORTED, WIRE_OUTCOME_ROLLED_BACK}},
    {"STREAM_NOT_OPEN", {ERR_NO_TRANSACTION, WIRE_OUTCOME_NOT_EXECUTED}},
    {"TOO_MANY_STREAMS", {ERR_FULL, WIRE_OUTCOME_NOT_EXECUTED}},
};

/* The errors that a fault or a limit can cause in a single statement, which has only a text. */
static const struct {
    const char *text;
    unsigned causes;
} statement_errors[] = {
    {"query timeout", SIM_BY_WAIT | SIM_BY_TENANT},
    {"out of memory", SIM_BY_MEMORY},
    {"malformed", SIM_BY_DAMAGE},
};

#define COUNT(table) (sizeof(table) / sizeof((table)[0]))

/* ---- reading a response ---------------------------------------------------------------------- */

static struct wire_failure failure_of_libsql_code(struct slice code)
{
    for (size_t i = 0; i < COUNT(libsql_codes); i++)
        if (slice_equal_str(code, libsql_codes[i].code))
            return libsql_codes[i].failure;
    return wire_refusal(wire_failure_rc(code));
}

/* A batch can have several errors. The one that promises least counts. */
static struct wire_failure failure_of_libsql(const char *body)
{
    static const char lead[] = "\",\"code\":\""; /* follows the message */
    struct wire_failure found = {0};

    for (const char *at = strstr(body, "{\"message\":\""); at && (at = strstr(at, lead));) {
        at += strlen(lead);
        const struct wire_failure f = failure_of_libsql_code(slice_of(at, strcspn(at, "\"")));
        if (f.rc && (!found.rc || f.outcome == WIRE_OUTCOME_UNKNOWN))
            found = f;
    }
    return found;
}

struct wire_failure sim_failure_of(const struct sim_answer *a)
{
    return a->failure.rc ? a->failure : failure_of_libsql(a->body);
}

/* ---- C15 ------------------------------------------------------------------------------------- */

/* A COMMIT with a key may follow an attempt that has succeeded, so no refusal settles its outcome. */
static bool may_be_keyed_commit(const struct sim_answer *a)
{
    return a->status == 503 && a->client->asked.has_stream && a->client->asked.has_key;
}

/* Returns the causes of which one must apply; 0: this error is not possible. */
static unsigned causes_of(const struct sim_answer *a, struct wire_failure f)
{
    if (a->status == 301) /* a client that asks for a redirect expects it */
        return 0;
    if (f.rc == 0) {
        for (size_t i = 0; i < COUNT(statement_errors); i++)
            if (strstr(a->body, statement_errors[i].text))
                return statement_errors[i].causes;
        return 0;
    }
    for (size_t i = 0; i < COUNT(possible_errors); i++) {
        const struct possible_error *e = &possible_errors[i];
        const unsigned outcomes = e->outcomes | (may_be_keyed_commit(a) ? UNKNOWN : 0);
        if (e->rc == f.rc && (outcomes & 1U << f.outcome))
            return e->causes;
    }
    return 0;
}

bool sim_failure_is_possible(const struct sim_answer *a)
{
    return causes_of(a, sim_failure_of(a)) != 0;
}

enum wire_outcome sim_failure_check(const struct sim_answer *a)
{
    struct sim *s = a->client->sim;
    const struct wire_failure f = sim_failure_of(a);
    const unsigned causes = causes_of(a, f);
    const char *code = f.rc ? wire_failure_code(f.rc) : "of a statement";
    const enum wire_outcome outcome = f.rc ? f.outcome : WIRE_OUTCOME_NOT_EXECUTED;
    /* In libSQL, the code SQL is not that of a statement, and other results may have errors of their own. */
    const bool is_of_sql = f.rc == 0 || a->failure.rc == ERR_SQL;

    sim_evaluated(s, SIM_C15);
    if (is_of_sql && (strstr(a->body, "scratch") || strstr(a->body, "FOREIGN KEY")))
        sim_violate(s, SIM_C14, "a statement failed because of another client: %.200s", a->body);
    else if (causes == 0)
        sim_violate(s, SIM_C15, "unexpected error %s (%s), with status %d: %.300s", code,
                    wire_outcome_name(outcome), a->status, a->body);
    else if (sim_cause_excuses(a->client, causes))
        return outcome;
    else if (causes == SIM_BY_DAMAGE)
        sim_violate(s, SIM_S5, "no data was changed, but a request failed: %.200s", a->body);
    else
        sim_violate(s, SIM_C15, "error %s without its cause, with status %d: %.300s", code,
                    a->status, a->body);
    return WIRE_OUTCOME_UNKNOWN;
}
