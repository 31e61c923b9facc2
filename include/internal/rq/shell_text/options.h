/* options.h — parses the command line, RQLITE_HOST and connection URLs of the shell
 * (reference/shell.md, "Options and addresses"). Pure. */
#ifndef RQ_SHELL_TEXT_OPTIONS_H
#define RQ_SHELL_TEXT_OPTIONS_H

#include <rq/util/buf.h>

enum { OPTIONS_RUN_MAX = 256, OPTIONS_URL_MAX = 2048 };

struct options_run { /* one -e or -f */
    bool is_file;    /* text is a path, "-" is standard input; otherwise SQL or a dot-command */
    const char *text;
};

/* All texts are borrowed: from argv, or from the storage of options_url_parse. They are not NULL,
 * except where noted. */
struct options {
    const char *alternatives; /* "host:port,host:port"; "" for none */
    const char *scheme;       /* "http" or "https"; not checked by options_parse */
    const char *host;         /* an IPv6 address may have no brackets */
    int64_t port;             /* 0 to 65535 */
    const char *prefix;
    bool insecure;
    const char *ca_cert, *client_cert, *client_key; /* paths; "" if not given */
    const char *user;                               /* "name:password"; "" if not given */
    int64_t timeout_ms;
    bool help, version;
    const char *topic; /* of the help: the subcommand, or the word after "help"; NULL: none */

    const char *database, *mode, *output, *level; /* NULL if not given */
    bool batch, interactive, bail, transaction, no_history, no_color, quiet, raw;
    struct options_run run[OPTIONS_RUN_MAX]; /* in the order given */
    size_t run_count;
    const char *const *online; /* the arguments after the word "online"; NULL if there is none */
    size_t online_count;

    const char *url;   /* first positional argument with "//"; NULL if there is none */
    bool target_given; /* host, port or scheme is on the command line */
    bool scheme_given; /* by -s or by a URL */
};

/* Fill *o with the defaults, then with argv[1] and following.
 *   returns  0; ERR_INVALID: why has the reason. run_count then tells if -e or -f came before it.
 * A bad value does not matter if -h is also given. */
int options_parse(struct options *o, int argc, const char *const *argv,
                  struct err_text *why) MUST_USE;

/* Read host, port, scheme, credentials and prefix of
 * "[scheme:]//[user[:password]@]host[:port][/path]" or "host[:port]". Missing parts leave *o
 * unchanged. Further hosts, separated by commas, become the alternatives; "?level=L" the read
 * level.
 *   storage  OPTIONS_URL_MAX bytes; borrowed by *o
 *   returns  0; ERR_INVALID, *o is partly changed */
int options_url_parse(struct options *o, const char *url, char *storage,
                      struct err_text *why) MUST_USE;

/* "5" is five seconds; otherwise a Go duration such as "500ms" or "1m30s". ERR_INVALID: malformed,
 * negative, or longer than 24 days. */
int options_duration_ms(const char *text, int64_t *ms) MUST_USE;

/* Returns the text of -h, which fits one screen. It is static. */
const char *options_usage(void);
/* Appends all options. color: names in bold, defaults in grey. */
void options_list(struct buf *out, bool color);

#endif
