/* api_write_options.c — reads the options of a write: an idempotency key, which identifies a retry,
 * and a condition for the execution (docs/use/api.md). Called by api_db.c for requests that may
 * write, before their statements are decoded. */
#include "api_int.h"

#include <rq/util/text.h>

static bool key_valid(struct slice key)
{
    if (key.len == 0 || key.len > LIMIT_KEY_BYTES)
        return false;
    for (size_t i = 0; i < key.len; i++)
        if (key.data[i] <= ' ' || key.data[i] > '~')
            return false;
    return true;
}

/* Two headers are refused, because it would be unclear which one counts. */
int api_write_options_key(const struct api_request *r, struct slice *key, struct err_text *why)
{
    const struct http_message *m = r->message;
    static const char name[] = "Idempotency-Key";
    const struct http_header *h = http_header_find(m, name);
    *key = slice_of(NULL, 0);
    if (!h)
        return 0;
    *key = h->value;
    if (!key_valid(*key))
        return err_set(why, ERR_INVALID, "%s must be 1 to %d visible ASCII characters", name,
                       LIMIT_KEY_BYTES);
    for (const struct http_header *next = h + 1; next < m->headers + m->header_count; next++)
        if (slice_equal_nocase(next->name, h->name))
            return err_set(why, ERR_INVALID, "more than one %s", name);
    return 0;
}

/* ---- conditions ------------------------------------------------------------------------------ */

static int condition_put(const struct api_request *r, struct err_text *why)
{
    const struct api_params *p = &r->params;
    struct buf *payload = &r->conn->payload;
    uint64_t index = 0;
    if (p->has_if_index && !text_number(p->if_index, UINT64_MAX, &index))
        return err_set(why, ERR_INVALID, "if_index is not a valid integer");
    if (p->has_is && !p->has_if)
        return err_set(why, ERR_INVALID, "is requires if");
    if (p->has_if_index)
        wire_cmd_if_index(payload, index);
    return p->has_if ? api_body_condition(r, why) : 0;
}

int api_write_options_begin(const struct api_request *r, enum wire_cmd_kind kind, uint16_t flags,
                            struct err_text *why)
{
    struct slice key;
    ASSERT(kind != WIRE_CMD_QUERY);
    int rc = api_write_options_key(r, &key, why);
    if (rc != 0)
        return rc;
    wire_cmd_begin(&r->conn->payload, kind, flags, key);
    return condition_put(r, why);
}

const char *api_write_options_refused(const struct api_request *r)
{
    const struct api_params *p = &r->params;
    if (http_header_find(r->message, "Idempotency-Key"))
        return "a queued write cannot have an Idempotency-Key";
    if (p->has_if_index || p->has_if || p->has_is)
        return "a queued write cannot have a condition";
    return NULL;
}
