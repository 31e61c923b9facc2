/* objstore_text.c — pure functions for the texts of configurations, requests and responses. */
#include "objstore_int.h"

#include <openssl/evp.h>
#include <rq/util/date.h>
#include <rq/util/endian.h>
#include <rq/util/text.h>
#include <stdio.h>

/* ---- JSON ------------------------------------------------------------------------------------ */

struct objstore_mark objstore_mark_read(struct json_fields *f, const struct json_value *object,
                                        const char *id_key, const char *cluster_key)
{
    struct objstore_mark mark = {"", ""};

    if (text_copy(mark.id, sizeof(mark.id), slice_str(json_field_text(f, object, id_key))) &&
        text_copy(mark.cluster, sizeof(mark.cluster),
                  slice_str(json_field_text(f, object, cluster_key))) &&
        mark.id[0] != '\0' && f->rc == 0)
        return mark;
    return (struct objstore_mark){"", ""};
}

/* ---- checksums ------------------------------------------------------------------------------- */

struct objstore_checksum objstore_checksum_of(uint32_t sum)
{
    struct objstore_checksum c = {OBJSTORE_CHECKSUM_PREFIX};
    uint8_t bytes[sizeof(sum)];

    put_be32(bytes, sum);
    (void)EVP_EncodeBlock((uint8_t *)c.text + strlen(c.text), bytes, sizeof(bytes));
    return c;
}

bool objstore_checksum_allows(const struct objstore_checksum *c, uint32_t sum)
{
    return c->text[0] == '\0' || strcmp(c->text, objstore_checksum_of(sum).text) == 0;
}

/* ---- addresses ------------------------------------------------------------------------------- */

int objstore_endpoint_parse(const char *given, struct arena *a, const char **out,
                            struct err_text *why)
{
    char text[OBJSTORE_DESTINATION_MAX];
    size_t len =
        (size_t)snprintf(text, sizeof(text), "%s%s", strstr(given, "://") ? "" : "https://", given);

    if (len >= sizeof(text))
        return err_set(why, ERR_TOO_BIG, "endpoint is too long");
    if (strpbrk(text, "@?")) /* no store would accept them, but every message would show them */
        return err_set(why, ERR_INVALID,
                       "endpoint must have no credentials and no query: use the keys for them");
    while (len > 0 && text[len - 1] == '/')
        text[--len] = '\0';
    if (strncmp(text, "http://", 7) != 0 && strncmp(text, "https://", 8) != 0)
        return err_set(why, ERR_INVALID,
                       "endpoint is neither http:// nor https://: use one of them");
    *out = arena_dup(a, text, len);
    return *out ? 0 : ERR_NOMEM;
}

/* ---- times ----------------------------------------------------------------------------------- */

/* separator: between date and time. */
static void digits_write(int64_t wall_ns, const char *separator, const char *end,
                         char out[OBJSTORE_TIME_MAX])
{
    const struct date d = date_of_seconds(wall_ns / (int64_t)ENV_S_NS);
    (void)snprintf(out, OBJSTORE_TIME_MAX, "%04u%02u%02u%s%02u%02u%02u%s", (unsigned)d.year % 10000,
                   d.month % 100, d.day % 100, separator, d.hour % 100, d.minute % 100,
                   d.second % 100, end);
}

void objstore_time_text(int64_t wall_ns, char out[OBJSTORE_TIME_MAX])
{
    digits_write(wall_ns, "T", "Z", out);
}

int64_t objstore_time_parse(struct slice text)
{
    struct date d;
    if (text.len >= DATE_TEXT_MAX - 1 && date_parse((const char *)text.data, &d))
        return date_seconds(&d);
    return 0;
}

void objstore_stamp(struct buf *out, const char *name, int64_t wall_ns)
{
    const char *slash = strrchr(name, '/');
    const char *last = slash ? slash + 1 : name;
    char stamp[OBJSTORE_TIME_MAX] = "";
    if (wall_ns != 0)
        digits_write(wall_ns, "", "_", stamp);
    (void)buf_append(out, name, (size_t)(last - name));
    (void)buf_append_str(out, stamp);
    (void)buf_append_str(out, last);
}
