/* options.c — parses the command line of rqbench. */
#include "options.h"

#include <rq/cli.h>
#include <rq/http.h>
#include <rq/limits.h>

#include <stdio.h>
#include <string.h>

enum { V10_FLAGS = 9, CONNECTIONS_MAX = 10000, BATCH_MAX = 100000, ROUNDS_MAX = 1000 };

#define FIELD(name) offsetof(struct bench_options, name)
/* The options of rqlite v10 are first. */
static const struct cli_flag table[] = {
    {"a", CLI_TEXT, FIELD(address)},          {"b", CLI_INT, FIELD(batch)},
    {"m", CLI_INT, FIELD(progress)},          {"n", CLI_INT, FIELD(requests)},
    {"o", CLI_TEXT, FIELD(one_shot)},         {"p", CLI_TEXT, FIELD(path)},
    {"q", CLI_BOOL, FIELD(queued)},           {"t", CLI_TEXT, FIELD(transport)},
    {"x", CLI_BOOL, FIELD(transaction)},      {"against", CLI_TEXT, FIELD(against)},
    {"c", CLI_INT, FIELD(connections)},       {"ca", CLI_TEXT, FIELD(ca)},
    {"cert", CLI_TEXT, FIELD(cert)},          {"d", CLI_TIME, FIELD(duration_ns)},
    {"database", CLI_TEXT, FIELD(database)},  {"databases", CLI_INT, FIELD(databases)},
    {"insecure", CLI_BOOL, FIELD(insecure)},  {"json", CLI_BOOL, FIELD(json)},
    {"k", CLI_BOOL, FIELD(keep_going)},       {"key", CLI_TEXT, FIELD(key)},
    {"pause", CLI_TIME, FIELD(pause_ns)},     {"r", CLI_INT, FIELD(rate)},
    {"retries", CLI_INT, FIELD(retries)},     {"rounds", CLI_INT, FIELD(rounds)},
    {"timeout", CLI_TIME, FIELD(timeout_ns)}, {"user", CLI_TEXT, FIELD(user)},
    {"w", CLI_TIME, FIELD(warm_up_ns)},       {"workload", CLI_TEXT, FIELD(workload)},
};
static const struct cli_flags flags = {table, sizeof(table) / sizeof(table[0])};

static const char usage[] =
    "\n"
    "rqbench measures how fast a node of rqlited answers.\n"
    "\n"
    "Usage: rqbench [arguments] <SQL statement>\n"
    "       rqbench [arguments] -workload NAME|FILE\n"
    "  -a string\n    \tNode address (default \"localhost:4001\")\n"
    "  -against string\n    \tAddress of a second server: runs alternate, and the ratio is "
    "printed\n"
    "  -b int\n    \tStatements per request (default 1)\n"
    "  -c int\n    \tConnections, each with one request at a time (default 1)\n"
    "  -ca string\n    \tPEM file with the CA certificate, instead of the system's\n"
    "  -cert string\n    \tPEM file with the client certificate\n"
    "  -d duration\n    \tHow long to send requests, such as 30s, instead of -n\n"
    "  -database string\n    \tName of the database, instead of the default one\n"
    "  -databases int\n    \tSpread the requests over so many databases, which are created if "
    "necessary:\n    \trqbench-0, rqbench-1 and so on, or with -database NAME, NAME-0 and so on\n"
    "  -insecure\n    \tDo not verify the certificate of the node\n"
    "  -json\n    \tPrint the result as JSON\n"
    "  -k\tContinue after a failed request; failures are counted by reason\n"
    "  -key string\n    \tPEM file with the key of the client certificate\n"
    "  -m int\n    \tPrint progress every m requests\n"
    "  -n int\n    \tNumber of requests (default 100)\n"
    "  -o string\n    \tStatement to execute once before the test, such as CREATE TABLE\n"
    "  -p string\n    \tEndpoint, with its query string if any (default \"/db/execute\")\n"
    "  -pause duration\n    \tWait before each request, also within a transaction\n"
    "  -q\tUse queued writes\n"
    "  -r int\n    \tRequests per second. Latency counts from the planned time, so that a server\n"
    "    \tthat stops for a moment cannot hide the requests that had to wait\n"
    "  -retries int\n    \tHow often to repeat a request or a transaction that has failed without "
    "effect\n"
    "  -rounds int\n    \tRuns of each server with -against (default 5)\n"
    "  -t string\n    \tTransport: http or https (default \"http\")\n"
    "  -timeout duration\n    \tLimit for one request (default 30s)\n"
    "  -user string\n    \tCredentials as name:password\n"
    "  -w duration\n    \tWarm-up that is not measured\n"
    "  -workload string\n    \tinsert, batch, queued, read-none, read-weak, read-linearizable, "
    "read-strong, scan,\n    \tmixed, counter, or a file as docs/use/rqbench.md describes it\n"
    "  -x\tRun the statements of each request in a transaction\n";

static const char *invalid_reason(const struct bench_options *o)
{
    if (strcmp(o->transport, "http") != 0 && strcmp(o->transport, "https") != 0)
        return "not a valid transport, use http or https";
    if (o->batch < 1 || o->batch > BATCH_MAX)
        return "-b must be between 1 and 100000";
    if (o->connections < 1 || o->connections > CONNECTIONS_MAX)
        return "-c must be between 1 and 10000";
    if (o->requests < 0 || o->progress < 0 || o->rate < 0)
        return "-n, -m and -r must not be negative";
    if (o->pause_ns < 0 || o->retries < 0)
        return "-pause and -retries must not be negative";
    if (o->rounds < 1 || o->rounds > ROUNDS_MAX)
        return "-rounds must be between 1 and 1000";
    if (o->duration_ns < 0 || o->warm_up_ns < 0 || o->timeout_ns <= 0)
        return "-d and -w must not be negative, and -timeout must be positive";
    if (o->databases < 0 || o->databases > LIMIT_DATABASES)
        return "-databases must be between 1 and 100000";
    if (o->database && (!o->database[0] ||
                        o->database[strspn(o->database, "abcdefghijklmnopqrstuvwxyz0123456789-_")]))
        return "-database must consist of lower case letters, digits, - and _";
    if (o->path[0] != '/')
        return "-p must begin with /";
    if (o->workload && (o->sql || o->queued || o->transaction))
        return "-workload has statements and endpoints of its own: give no statement, -q or -x";
    if ((o->cert != NULL) != (o->key != NULL))
        return "-cert and -key must be given together";
    if ((o->ca || o->cert) && o->user && strcmp(o->transport, "https") != 0)
        return "a certificate is given, but the password would be sent without TLS: add -t https";
    return NULL;
}

int bench_options_parse(int argc, const char *const *argv, struct bench_options *out)
{
    static const struct bench_options defaults = {
        .address = "localhost:4001",
        .path = "/db/execute",
        .transport = "http",
        .batch = 1,
        .requests = 100,
        .connections = 1,
        .rounds = 5,
        .timeout_ns = INT64_C(30000000000),
    };
    const struct cli_flag *taken = NULL;
    struct err_text why;
    enum cli_outcome outcome;
    int at = 1;

    *out = defaults;
    do {
        outcome = cli_flag_parse(&flags, argc, argv, &at, out, &taken, &why);
        if (outcome == CLI_STORED && taken >= table + V10_FLAGS)
            out->detailed = true;
    } while (outcome == CLI_STORED);
    if (out->databases && !out->database)
        out->database = "rqbench";
    out->sql = at < argc ? argv[at] : NULL;
    if (outcome == CLI_REST && (out->sql || out->workload)) {
        const char *reason = argc - at > 1
                                 ? "give one statement, in quotes, after all other arguments"
                                 : invalid_reason(out);
        if (reason)
            (void)fprintf(stderr, "%s\n", reason);
        return reason ? 2 : -1;
    }
    if (outcome == CLI_BAD)
        (void)fprintf(stderr, "%s\n", why.text);
    (void)fputs(usage, stderr);
    if (outcome == CLI_HELP)
        return 0;
    return outcome == CLI_BAD ? 2 : 1;
}
