/* mask.c — removes secrets from addresses and arguments (rq/util/mask.h). The input may be invalid,
 * since errors show it too, so any part whose meaning is unclear is masked. */
#include <rq/util/mask.h>

#include <rq/util/assert.h>
#include <rq/util/text.h>

#define MASK "xxxxx"

static void append(char *out, size_t cap, struct slice text)
{
    const size_t len = strlen(out);

    (void)text_copy(out + len, cap - len, text);
}

/* Returns the length of the first URL of a list. A password can contain
 * commas too, so only a scheme begins the next URL. */
static size_t first_url_len(const char *list)
{
    for (const char *comma = strchr(list, ','); comma; comma = strchr(comma + 1, ',')) {
        const struct slice next = slice_trim(slice_str(comma + 1));
        if (slice_begins_with(next, "http://") || slice_begins_with(next, "https://"))
            return (size_t)(comma - list);
    }
    return strlen(list);
}

/* Removes the scheme and its "://" from *url, and returns them. */
static struct slice scheme_take(struct slice *url)
{
    struct slice rest = *url;
    const size_t len = text_cut(&rest, ':').len + strlen("://");
    const struct slice scheme = slice_of(url->data, text_take(&rest, "//") ? len : 0);

    *url = slice_of(url->data + scheme.len, url->len - scheme.len);
    return scheme;
}

static void url_append(char *out, size_t cap, struct slice url)
{
    size_t host_len = 0;

    append(out, cap, scheme_take(&url));
    while (host_len < url.len && !strchr("/?#", url.data[host_len]))
        host_len++;
    struct slice host = slice_of(url.data, host_len);
    const struct slice path = slice_of(url.data + host_len, url.len - host_len);

    if (text_contains(path, "@")) { /* the slash may be part of a password */
        append(out, cap, slice_str(MASK));
        return;
    }
    if (text_contains(host, "@"))
        append(out, cap, slice_str(MASK "@"));
    while (text_contains(host, "@"))
        (void)text_cut(&host, '@');
    append(out, cap, host);
    append(out, cap, path.len > 1 ? slice_str("/" MASK) : path);
}

static void list_append(char *out, size_t cap, const char *list)
{
    for (;;) {
        const size_t len = first_url_len(list);
        url_append(out, cap, slice_of(list, len));
        if (list[len] == '\0')
            return;
        append(out, cap, slice_str(","));
        list += len + 1;
    }
}

const char *mask_url(const char *url, char *out, size_t cap)
{
    ASSERT(cap >= 1);
    out[0] = '\0';
    list_append(out, cap, url);
    return out;
}

const char *mask_argument(const char *argument, char *out, size_t cap)
{
    const size_t name_len = strspn(argument, "-abcdefghijklmnopqrstuvwxyz0123456789");
    const bool has_name = argument[0] == '-' && argument[name_len] == '=';
    const char *value = has_name ? argument + name_len + 1 : argument;
    const bool has_credentials = strchr(value, '@') && strchr(value, ':');

    (void)text_copy(out, cap, slice_of(argument, (size_t)(value - argument)));
    if (strchr(value, '{'))
        append(out, cap, slice_str("{" MASK "}"));
    else if (has_credentials || strstr(value, "://"))
        list_append(out, cap, value);
    else
        append(out, cap, slice_str(value));
    return out;
}
