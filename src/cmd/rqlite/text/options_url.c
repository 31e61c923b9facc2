/* options_url.c — parses connection addresses: RQLITE_HOST and the positional URL. */
#include <rq/shell_text/options.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

#include <stdio.h>

/* For errors, which scripts write to their logs. */
static const char *without_credentials(const char *url)
{
    const char *at = strrchr(url, '@');
    return at ? at + 1 : url;
}

static int malformed(struct err_text *why, const char *url)
{
    return err_set(why, ERR_INVALID, "'%s' is not an address: use http://host:port",
                   without_credentials(url));
}

/* Replaces %XX in place; %00 and a malformed escape are kept. */
static void unescape(char *text)
{
    char *to = text;
    for (const char *from = text; *from != '\0'; from++) {
        int high = from[0] == '%' ? hex_value((uint8_t)from[1]) : -1;
        int low = high >= 0 ? hex_value((uint8_t)from[2]) : -1;
        bool escape = low >= 0 && (high | low) != 0;
        *to++ = escape ? (char)(high * 16 + low) : *from;
        from += escape ? 2 : 0;
    }
    *to = '\0';
}

/* Parses "host", "host:port", "[v6]:port" or "[v6]"; removes the text after the host. */
static int host_take(struct options *o, char *text, const char *url, struct err_text *why)
{
    char *port = strchr(text, ':');
    if (text[0] == '[') {
        char *end = strchr(text, ']');
        if (!end || (end[1] != '\0' && end[1] != ':'))
            return malformed(why, url);
        port = end[1] == ':' ? end + 1 : NULL;
    }
    if (port) {
        const size_t digits = strspn(port + 1, "0123456789");
        uint64_t number = (uint64_t)o->port;
        if (port[1 + digits] != '\0')
            return malformed(why, url);
        if (digits > 0 && !text_number(slice_str(port + 1), UINT16_MAX, &number))
            return err_set(why, ERR_INVALID, "port number %s is outside of valid range [0, 65535]",
                           port + 1);
        o->port = (int64_t)number;
        *port = '\0';
    }
    if (text[0] == '\0')
        return err_set(why, ERR_INVALID, "'%s' does not contain a hostname",
                       without_credentials(url));
    o->host = text;
    return 0;
}

static int scheme_take(struct options *o, char *scheme, struct err_text *why)
{
    if (strcmp(scheme, "rqlite") == 0)
        o->scheme = "http";
    else if (strcmp(scheme, "rqlites") == 0)
        o->scheme = "https";
    else if (strcmp(scheme, "http") == 0 || strcmp(scheme, "https") == 0)
        o->scheme = scheme;
    else
        return err_set(why, ERR_INVALID, "unsupported protocol %s", scheme);
    o->scheme_given = true;
    return 0;
}

/* Parses the text after host and port: path, query, fragment. It starts with '/', '?' or '#'. This
 * first byte was overwritten by the terminator of the authority, so it is passed as mark. */
static int rest_take(struct options *o, char mark, char *text, const char *url,
                     struct err_text *why)
{
    char *query = mark == '?' ? text : strchr(text, '?');
    if (mark == '/') {
        text[strcspn(text, "?#")] = '\0';
        unescape(text);
        if (text[0] != '\0')
            o->prefix = text;
        query = query ? query + 1 : NULL;
    }
    if (!query || mark == '#')
        return 0;
    query[strcspn(query, "#")] = '\0';
    if (strncmp(query, "level=", 6) != 0 || strchr(query, '&'))
        return err_set(why, ERR_INVALID, "'%s': only ?level= is known there",
                       without_credentials(url));
    o->level = query + 6;
    return 0;
}

/* Rewrites "http://a/path,http://b/path", which is the form of `rqlite run` and `rqlite mount`, to
 * "http://a,b/path". Returns false if the URLs differ in more than host and port. */
static bool list_merge(char *text)
{
    char *scheme_end = strstr(text, "://");
    const char *last = strrchr(text, ',');
    const char *last_scheme_end = last ? strstr(last, "://") : NULL;
    char separator[2 * OPTIONS_URL_MAX];

    if (!scheme_end || !last_scheme_end)
        return !scheme_end || !strstr(scheme_end + 1, "://");
    const char *path = text_or(strchr(last_scheme_end + 3, '/'), "");
    (void)snprintf(separator, sizeof(separator), "%s,%.*s://", path, (int)(scheme_end - text),
                   text);
    const size_t path_len = strlen(path);
    for (char *at; (at = strstr(scheme_end + 3, separator));) {
        const char *host = at + strlen(separator);
        *at = ',';
        memmove(at + 1, host, strlen(host) + 1);
    }
    const char *hosts = scheme_end + 3;
    const size_t hosts_len = strcspn(hosts, "/"), first_len = strcspn(hosts, ",/");
    return strlen(hosts + hosts_len) == path_len &&
           !memchr(hosts + first_len, '@', hosts_len - first_len);
}

int options_url_parse(struct options *o, const char *url, char *storage, struct err_text *why)
{
    if (strlen(url) >= OPTIONS_URL_MAX)
        return err_set(why, ERR_INVALID, "the address is longer than %d bytes",
                       OPTIONS_URL_MAX - 1);
    memcpy(storage, url, strlen(url) + 1);
    if (!list_merge(storage))
        return err_set(
            why, ERR_INVALID,
            "the URLs must have the same scheme and path, and only the first can have a user");

    char *authority = storage, *slashes = strstr(storage, "//");
    if (slashes) {
        authority = slashes + 2;
        if (slashes > storage && slashes[-1] != ':')
            return malformed(why, url);
        if (slashes > storage) {
            slashes[-1] = '\0';
            if (scheme_take(o, storage, why) != 0)
                return ERR_INVALID;
        }
    }
    char *rest = authority + strcspn(authority, "/?#");
    char mark = *rest;
    if (mark != '\0') {
        *rest = '\0';
        if (rest_take(o, mark, rest + 1, url, why) != 0)
            return ERR_INVALID;
    }
    char *at = strrchr(authority, '@');
    if (at) {
        *at = '\0';
        unescape(authority);
        o->user = authority;
        authority = at + 1;
    }
    char *others = strchr(authority, ',');
    if (others) {
        *others = '\0';
        o->alternatives = others + 1;
    }
    return host_take(o, authority, url, why);
}
