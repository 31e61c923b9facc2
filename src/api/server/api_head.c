/* api_head.c — finds the database in the head of a request. It sends no response, so it can be used
 * before the body has arrived; api_choice.c refuses invalid and conflicting names afterwards. */
#include "api_head.h"

#include <rq/util/base64.h>
#include <rq/util/text.h>

struct slice api_head_host_label(const struct api *a, const struct http_message *m,
                                 const char *domain)
{
    struct slice value = http_header_value(m, "Host");
    struct slice own = slice_str(a->adv_addr);
    struct slice host = text_cut(&value, ':');
    const size_t len = strlen(domain);

    if (host.len > 0 && host.data[host.len - 1] == '.')
        host.len--;
    const bool is_in_domain =
        host.len > len && host.data[host.len - len - 1] == '.' &&
        slice_equal_str_nocase(slice_of(host.data + host.len - len, len), domain);
    if (!is_in_domain || slice_equal(host, text_cut(&own, ':')))
        return slice_of(NULL, 0);
    return slice_of(host.data, host.len - len - 1);
}

struct slice api_head_name_convert(struct slice text, bool is_base64,
                                   uint8_t name[WIRE_DATABASE_MAX])
{
    size_t len = text.len;

    if (is_base64) {
        const bool valid = base64_decode(text, name, WIRE_DATABASE_MAX, &len);
        return slice_of(name, valid ? len : 0);
    }
    if (len > WIRE_DATABASE_MAX)
        return slice_of(name, 0);
    for (size_t i = 0; i < len; i++)
        name[i] = slice_byte_lower(text.data[i]);
    return slice_of(name, len);
}

/* Returns the first name, which may be in `converted`; empty: none. */
static struct slice name_find(const struct api *a, const struct http_message *m,
                              uint8_t converted[WIRE_DATABASE_MAX])
{
    const struct slice plain = http_header_value(m, "x-namespace");
    const struct slice encoded = http_header_value(m, "x-namespace-bin");
    struct slice path, query;

    http_target_split(m->target, &path, &query);
    if (text_take(&path, "/databases/") || text_take(&path, "/dev/"))
        return text_cut(&path, '/');
    if (encoded.len > 0)
        return api_head_name_convert(encoded, true, converted);
    if (plain.len > 0 || !a->databases.domain)
        return plain;
    return api_head_name_convert(api_head_host_label(a, m, a->databases.domain), false, converted);
}

uint64_t api_head_body_owner(const struct api *a, const struct http_message *m)
{
    const struct http_header *credentials = http_header_find(m, "Authorization");
    uint8_t converted[WIRE_DATABASE_MAX];
    struct auth_basic basic;
    struct auth_request client = {.perms = AUTH_SHOW, .database = name_find(a, m, converted)};

    if (credentials) {
        auth_basic_parse(credentials->value, &basic);
        client.user = basic.user;
        client.password = basic.password;
    }
    if (client.database.len == 0)
        client.database = auth_queue_default_database(a->auth_queue, &client);
    else if (!wire_database_name_is_valid(client.database))
        return NODE_UNKNOWN_DATABASE;
    else if (slice_equal_str(client.database, WIRE_DEFAULT_DATABASE))
        client.database.len = 0;
    if (auth_queue_allows_now(a->auth_queue, &client))
        return node_database_id(a->node, client.database);
    return NODE_UNKNOWN_DATABASE;
}
