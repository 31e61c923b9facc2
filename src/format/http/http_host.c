/* http_host.c — classifies the names in the header Host (rq/http/host.h). */
#include <rq/http/host.h>

#include <rq/util/text.h>

static bool consists_of(struct slice text, const char *characters)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] == '\0' || !strchr(characters, slice_byte_lower(text.data[i])))
            return false;
    return true;
}

/* A browser never looks up a host that ends with a number (WHATWG URL Standard, "host parser"). */
static bool is_ipv4(struct slice name)
{
    return consists_of(name, "0123456789.");
}

struct slice http_host_name(struct slice authority)
{
    struct slice rest = authority;

    if (slice_begins_with(authority, "[")) {
        const size_t len = text_cut(&rest, ']').len;
        return slice_of(authority.data, len < authority.len ? len + 1 : len);
    }
    struct slice name = text_cut(&rest, ':');
    if (name.len > 0 && name.data[name.len - 1] == '.')
        name.len--;
    return name;
}

bool http_host_is_in(struct slice name, struct slice domain)
{
    if (domain.len == 0 || name.len < domain.len)
        return false;
    const size_t start = name.len - domain.len;
    return (start == 0 || name.data[start - 1] == '.') &&
           slice_equal_nocase(slice_of(name.data + start, domain.len), domain);
}

bool http_host_is_fixed(struct slice name)
{
    const bool is_ipv6 = slice_begins_with(name, "[") && consists_of(name, "[]:.0123456789abcdef");

    return is_ipv4(name) || is_ipv6 || http_host_is_in(name, slice_str("localhost"));
}

bool http_host_is_loopback(const char *address)
{
    const struct slice name = http_host_name(slice_str(address));

    return text_is_one_of(name, "localhost [::1]") || slice_begins_with(name, "[::ffff:127.") ||
           (slice_begins_with(name, "127.") && is_ipv4(name));
}
