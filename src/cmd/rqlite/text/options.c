/* options.c — parses the command line with a table of options
 * (reference/shell.md, "Options and addresses").
 * */
#include <rq/http.h>
#include <rq/shell_text/options.h>
#include <rq/util/assert.h>
#include <rq/util/text.h>

#include <stdlib.h>

enum { MINUTE_MS = 60 * 1000, TIMEOUT_MAX_MS = INT32_MAX };

enum kind { KIND_BOOL, KIND_TEXT, KIND_PORT, KIND_TIME, KIND_SQL, KIND_FILE };

struct option {
    char letter; /* 0: none */
    const char *name;
    enum kind kind;
    size_t offset;       /* of the field; not for KIND_SQL and KIND_FILE */
    const char *initial; /* printed in the usage text; NULL: none */
    const char *about;
};

#define FIELD(name) offsetof(struct options, name)
static const struct option table[] = {
    {'h', "help", KIND_BOOL, FIELD(help), NULL, "Show the usage"},
    {'a', "alternatives", KIND_TEXT, FIELD(alternatives), NULL,
     "Other nodes, as host:port,host:port: used if the first one does not respond"},
    {'s', "scheme", KIND_TEXT, FIELD(scheme), "http", "Protocol: http or https"},
    {'H', "host", KIND_TEXT, FIELD(host), "127.0.0.1", "Name or address of the node"},
    {'p', "port", KIND_PORT, FIELD(port), "4001", "HTTP port of the node"},
    {'P', "prefix", KIND_TEXT, FIELD(prefix), "/", "Path in front of every endpoint"},
    {'i', "insecure", KIND_BOOL, FIELD(insecure), "false", "Do not verify the node's certificate"},
    {'c', "ca-cert", KIND_TEXT, FIELD(ca_cert), NULL,
     "PEM file with the trusted root certificates, instead of the system's"},
    {'d', "client-cert", KIND_TEXT, FIELD(client_cert), NULL,
     "PEM file with the client certificate"},
    {'k', "client-key", KIND_TEXT, FIELD(client_key), NULL, "PEM file with the client's key"},
    {'u', "user", KIND_TEXT, FIELD(user), NULL,
     "Credentials, as name:password; without the password it is asked for"},
    {'v', "version", KIND_BOOL, FIELD(version), NULL, "Show the version"},
    {'t', "http-timeout", KIND_TIME, FIELD(timeout_ms), "30s",
     "Time limit of a request: seconds, or a duration such as 500ms or 1m30s"},
    /* Not in rqlite: */
    {'D', "database", KIND_TEXT, FIELD(database), NULL, "Database at start, see .use"},
    {'e', "execute", KIND_SQL, 0, NULL, "Run this SQL or dot-command and leave; can be repeated"},
    {'f', "file", KIND_FILE, 0, NULL, "Run this file and leave; - is standard input"},
    {'m', "mode", KIND_TEXT, FIELD(mode), NULL, "Output mode at start, see .mode"},
    {'o', "output", KIND_TEXT, FIELD(output), NULL, "Write results to this file"},
    {'l', "level", KIND_TEXT, FIELD(level), NULL, "Read consistency at start, see .consistency"},
    {0, "batch", KIND_BOOL, FIELD(batch), NULL, "Print results only; errors go to standard error"},
    {0, "interactive", KIND_BOOL, FIELD(interactive), NULL,
     "Print banner and prompts; after -e and -f, read from standard input"},
    {0, "bail", KIND_BOOL, FIELD(bail), "true",
     "Stop a script at its first error; --bail=false continues"},
    {0, "transaction", KIND_BOOL, FIELD(transaction), NULL,
     "Send all SQL of -e and -f as one transaction"},
    {0, "raw", KIND_BOOL, FIELD(raw), NULL,
     "Write files of CSV and TSV without the guard against formulas"},
    {0, "no-history", KIND_BOOL, FIELD(no_history), NULL, "Do not read or write the history file"},
    {0, "no-color", KIND_BOOL, FIELD(no_color), NULL, "No colours on a terminal"},
    {0, "quiet", KIND_BOOL, FIELD(quiet), NULL, "No banner"},
};
enum { OPTION_COUNT = sizeof(table) / sizeof(table[0]) };

static const struct options defaults = {
    .alternatives = "",
    .scheme = "http",
    .host = "127.0.0.1",
    .port = 4001,
    .bail = true,
    .prefix = "/",
    .ca_cert = "",
    .client_cert = "",
    .client_key = "",
    .user = "",
    .timeout_ms = MINUTE_MS / 2,
};

static const struct option *option_of_letter(char letter)
{
    for (size_t i = 0; i < OPTION_COUNT; i++)
        if (table[i].letter == letter)
            return &table[i];
    return NULL;
}

static const struct option *option_of_name(const char *name, size_t len)
{
    for (size_t i = 0; i < OPTION_COUNT; i++)
        if (strlen(table[i].name) == len && memcmp(table[i].name, name, len) == 0)
            return &table[i];
    return NULL;
}

/* ---- values ---------------------------------------------------------------------------------- */

/* Parses decimal, 0x…, 0o…, 0b…. Limits the result to INT64_MAX. Returns false if the text is not
 * an integer. */
static bool integer_parse(const char *text, int64_t *out)
{
    bool negative = text[0] == '-';
    const char *digits = text + (negative || text[0] == '+');
    int base = 10;

    if (digits[0] == '0' && digits[1] != '\0' && strchr("xXoObB", digits[1])) {
        if (strchr("xX", digits[1]))
            base = 16;
        else if (strchr("oO", digits[1]))
            base = 8;
        else
            base = 2;
        digits += 2;
    }
    if (digits[0] == '\0' || digits[strspn(digits, "0123456789abcdefABCDEF")] != '\0')
        return false;
    char *end = NULL;
    const long long n = strtoll(digits, &end, base);
    *out = negative ? -n : n;
    return *end == '\0';
}

static bool bool_parse(const char *text, bool *out)
{
    int64_t number = 0;

    if (integer_parse(text, &number)) {
        *out = number != 0;
        return true;
    }
    *out = text[0] == '\0' || text_is_one_of(slice_str(text), "true yes y");
    return *out || text_is_one_of(slice_str(text), "false none no not n");
}

int options_duration_ms(const char *text, int64_t *ms)
{
    int64_t number = 0;

    if (integer_parse(text, &number)) {
        if (number < 0 || number > TIMEOUT_MAX_MS / 1000)
            return ERR_INVALID;
        *ms = number * 1000;
        return 0;
    }
    if (http_duration_parse(slice_str(text), &number) != 0 || number < 0 ||
        number / 1000000 > TIMEOUT_MAX_MS)
        return ERR_INVALID;
    *ms = (number + 999999) / 1000000; /* never 0 for a positive time, because 0 means no limit */
    return 0;
}

static int value_store(struct options *o, const struct option *option, const char *text,
                       struct err_text *why)
{
    void *field = (char *)o + option->offset;
    int64_t number = 0;

    o->scheme_given = o->scheme_given || option == option_of_letter('s');
    o->target_given = o->target_given || option == option_of_letter('H') ||
                      option == option_of_letter('p') || option == option_of_letter('s');
    switch (option->kind) {
    case KIND_BOOL:
        if (!bool_parse(text, field))
            return err_set(why, ERR_INVALID, "invalid boolean '%s' for --%s", text, option->name);
        return 0;
    case KIND_TEXT:
        *(const char **)field = text;
        return 0;
    case KIND_PORT:
        if (!integer_parse(text, &number))
            return err_set(why, ERR_INVALID, "invalid number '%s' for --%s", text, option->name);
        if (number < 0 || number > UINT16_MAX)
            return err_set(why, ERR_INVALID, "value overflow");
        *(int64_t *)field = number;
        return 0;
    case KIND_TIME:
        if (options_duration_ms(text, field) != 0)
            return err_set(why, ERR_INVALID, "invalid duration '%s' for --%s", text, option->name);
        return 0;
    case KIND_SQL:
    case KIND_FILE:
        if (o->run_count == OPTIONS_RUN_MAX)
            return err_set(why, ERR_INVALID, "more than %d times -e or -f: use a file",
                           OPTIONS_RUN_MAX);
        o->run[o->run_count++] = (struct options_run){option->kind == KIND_FILE, text};
        return 0;
    }
    UNREACHABLE();
}

/* ---- grammar --------------------------------------------------------------------------------- */

struct words {
    const char *const *argv;
    int argc, at; /* at: the next argument */
};

/* Returns the next argument if it can be a value; otherwise "". SQL may begin with a comment. */
static const char *next_value(struct words *w, enum kind kind)
{
    if (kind == KIND_BOOL || w->at == w->argc)
        return "";
    const char *word = w->argv[w->at];
    const bool is_stdin = kind == KIND_FILE && strcmp(word, "-") == 0;
    if (word[0] == '-' && kind != KIND_SQL && !is_stdin)
        return "";
    w->at++;
    return word;
}

/* Options of one argument: "--name", "--name=value", "-n", "-n=value", "-nvalue", or booleans as
 * "-iv".
 *   *bad  set to ERR_INVALID for a bad value; why describes the first one
 *   returns  ERR_INVALID for an unknown option */
static int take_argument(struct options *o, struct words *w, int *bad, struct err_text *why)
{
    const char *arg = w->argv[w->at++];

    if (arg[1] == '-') {
        size_t len = strcspn(arg + 2, "=");
        const struct option *option = option_of_name(arg + 2, len);
        if (!option)
            return err_set(why, ERR_INVALID, "undefined option --%.*s",
                           (int)(len > 400 ? 400 : len), arg + 2);
        const char *value = arg[2 + len] == '=' ? arg + 3 + len : next_value(w, option->kind);
        const int rc = value_store(o, option, value, *bad ? NULL : why);
        *bad = *bad ? *bad : rc;
        return 0;
    }
    for (const char *at = arg + 1; *at != '\0'; at++) {
        const struct option *option = option_of_letter(*at);
        if (!option)
            return err_set(why, ERR_INVALID, "undefined option -%c", *at);
        bool more = option->kind == KIND_BOOL && at[1] != '=' && at[1] != '\0';
        const char *value;
        if (more) /* further letters are further options */
            value = "";
        else if (at[1] == '=') /* -p=4001 */
            value = at + 2;
        else if (at[1] != '\0') /* -p4001 */
            value = at + 1;
        else
            value = next_value(w, option->kind);
        const int rc = value_store(o, option, value, *bad ? NULL : why);
        *bad = *bad ? *bad : rc;
        if (!more)
            return 0;
    }
    return 0;
}

/* Returns the command with one more option, which is --json or --production. */
static const char *doctor_command(const char *command, const char *option)
{
    const char *alone = strcmp(option, "--json") == 0 ? ".doctor --json" : ".doctor --production";
    const bool has_other = strcmp(command, ".doctor") != 0 && strcmp(command, alone) != 0;

    return has_other ? ".doctor --json --production" : alone;
}

static int surplus_refuse(const char *argument, struct err_text *why)
{
    if (strstr(argument, "//")) /* it may contain a password */
        return err_set(why, ERR_INVALID, "more than one URL: separate the nodes with commas");
    return err_set(why, ERR_INVALID,
                   "unexpected argument '%.200s': use -D for a database, -H for a host, -e for a "
                   "statement, -f for a file",
                   argument);
}

int options_parse(struct options *o, int argc, const char *const *argv, struct err_text *why)
{
    struct words w = {argv, argc, 1};
    bool only_positions = false;
    struct options_run *doctor = NULL;
    const char *surplus = NULL;
    int bad = 0;

    *o = defaults;
    while (w.at < argc) {
        const char *arg = argv[w.at];
        if (o->run_count == 0 && strcmp(arg, "doctor") == 0) {
            doctor = &o->run[o->run_count++];
            doctor->text = ".doctor";
            o->topic = "doctor";
            w.at++;
        } else if (o->run_count == 0 && !only_positions && strcmp(arg, "help") == 0) {
            o->help = true;
            o->topic = w.at + 1 < argc ? argv[w.at + 1] : NULL;
            break;
        } else if (o->run_count == 0 && !only_positions && strcmp(arg, "online") == 0) {
            o->topic = "online";
            o->online = argv + w.at + 1;
            o->online_count = (size_t)(argc - w.at - 1);
            break;
        } else if (doctor && (strcmp(arg, "--json") == 0 || strcmp(arg, "--production") == 0)) {
            doctor->text = doctor_command(doctor->text, arg);
            w.at++;
        } else if (only_positions || arg[0] != '-') {
            if (strcmp(arg, "run") == 0 || strcmp(arg, "mount") == 0)
                o->topic = arg; /* it is a subcommand only as the first argument */
            if (!o->url && strstr(arg, "//"))
                o->url = arg;
            else if (!surplus)
                surplus = arg;
            w.at++;
        } else if (strcmp(arg, "--") == 0) {
            only_positions = true;
            w.at++;
        } else if (arg[1] == '\0') {
            return err_set(why, ERR_INVALID, "undefined option -");
        } else if (take_argument(o, &w, &bad, why) != 0) {
            return ERR_INVALID;
        }
    }
    if (!bad && surplus)
        bad = surplus_refuse(surplus, why);
    return o->help ? 0 : bad;
}

/* ---- usage ----------------------------------------------------------------------------------- */

static void usage_option(struct buf *out, const struct option *option, bool color)
{
    const char *bold = color ? "\x1b[1m" : "", *grey = color ? "\x1b[90m" : "";
    const char *normal = color ? "\x1b[0m" : "";

    (void)buf_append_str(out, "\n  ");
    if (option->letter)
        (void)buf_printf(out, "%s-%c%s, ", bold, option->letter, normal);
    (void)buf_printf(out, "%s--%s%s", bold, option->name, normal);
    if (option->initial)
        (void)buf_printf(out, "%s[=%s]%s", grey, option->initial, normal);
    (void)buf_printf(out, "\n      %s\n", option->about);
}

void options_list(struct buf *out, bool color)
{
    (void)buf_append_str(out, color ? "\x1b[1mOptions\x1b[0m:\n" : "Options:\n");
    for (size_t i = 0; i < OPTION_COUNT; i++)
        usage_option(out, &table[i], color);
    (void)buf_append_str(out, "\nThe variables RQLITE_HOST, RQLITE_USER and RQLITE_CA_CERT replace "
                              "the URL, -u and -c.\n");
}

const char *options_usage(void)
{
    return "The shell of rqlited. Without a URL, it connects to http://127.0.0.1:4001.\n"
           "\n"
           "Usage: rqlite [OPTIONS] [URL]   type SQL, or .help for the commands\n"
           "       rqlite doctor            what is wrong with the cluster, and what to do\n"
           "       rqlite online            migrate a database while it is being written\n"
           "       rqlite run               run a SQLite program on a cluster's database\n"
           "       rqlite mount             show the databases of a cluster as files\n"
           "\n"
           "  -H HOST, -p PORT    the node, instead of a URL\n"
           "  -D NAME             the database, if the cluster has several\n"
           "  -u NAME[:PASSWORD]  the user; a missing password is asked for\n"
           "  -c FILE             the certificate authority of an https:// node\n"
           "  -e SQL, -f FILE     run SQL, a dot-command or a file, and leave\n"
           "  -m MODE             table, csv, json, line and others\n"
           "\n"
           "Examples:\n"
           "  rqlite -m csv -e 'SELECT * FROM pets' > pets.csv\n"
           "  rqlite --transaction -f schema.sql\n"
           "  rqlite -c ca.pem -D shop rqlites://ann@node1:4001,node2:4001,node3:4001\n"
           "\n"
           "More: rqlite help options|commands|doctor|online|run|mount\n";
}
