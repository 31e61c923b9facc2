/* check.c — checks if a response is a success. */
#define _GNU_SOURCE /* memmem */
#include "check.h"

#include <rq/json/value.h>
#include <rq/util/text.h>

#include <stdio.h>

static bool contains(struct slice text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

/* Finds the error of the first result that has one. */
static int check_results(struct slice body, struct err_text *why)
{
    struct arena a;
    int rc = 0;

    arena_init(&a, SIZE_MAX / 4);
    const struct json_value *root = json_value_parse(body, &a),
                            *results = json_member(root, "results");
    struct slice error = json_member_text(root, "error");
    for (const struct json_value *r = json_first(results); r && error.len == 0; r = r->next)
        error = json_member_text(r, "error");
    if (error.len > 0)
        rc =
            err_set(why, ERR_SQL, "received error: %.*s", (int)error.len, (const char *)error.data);
    else if (!results || results->kind != JSON_VALUE_ARRAY)
        rc = err_set(why, ERR_PROTOCOL, "the response is not the JSON of rqlite");
    else if (results->count == 0 && !json_member(root, "sequence_number")) /* of a queued write */
        rc = err_set(why, ERR_PROTOCOL, "expected at least 1 result, got 0");
    arena_fini(&a);
    return rc;
}

int check_reply(const struct http_client_reply *reply, bool status_only, struct err_text *why)
{
    struct slice rest = reply->body;

    if (reply->rc != 0)
        return err_set(why, reply->rc, "%s", err_text_of(reply->rc));
    if (reply->status != 200)
        return err_set(why, ERR_REFUSED, "received %d %s", reply->status,
                       http_status_text(reply->status));
    /* Parsing each response would measure this program. Most responses can be recognized as
     * successful without parsing. */
    const bool plain = text_take(&rest, "{\"results\":[{") && !contains(rest, "\"error\"");
    return status_only || plain ? 0 : check_results(reply->body, why);
}

int check_begun(const struct http_client_reply *reply, char id[CHECK_ID_MAX], struct err_text *why)
{
    struct arena a;
    int rc = check_reply(reply, true, why);

    arena_init(&a, SIZE_MAX / 4);
    const struct slice text = json_member_text(json_value_parse(reply->body, &a), "transaction");
    if (rc == 0 && (text.len == 0 || !text_copy(id, CHECK_ID_MAX, text) || strpbrk(id, " \r\n")))
        rc = err_set(why, ERR_PROTOCOL, "the response has no ID of a transaction");
    arena_fini(&a);
    return rc;
}

int check_integer(const struct http_client_reply *reply, int64_t *out, struct err_text *why)
{
    struct arena a;
    int rc = check_reply(reply, false, why);

    arena_init(&a, SIZE_MAX / 4);
    const struct json_value *results = json_member(json_value_parse(reply->body, &a), "results");
    const struct json_value *row = json_first(json_member(json_first(results), "values"));
    if (rc == 0 && !json_value_i64(json_first(row), out))
        rc = err_set(why, ERR_PROTOCOL, "the statement returned no integer for :result");
    arena_fini(&a);
    return rc;
}

int check_committed(const struct http_client_reply *reply, struct err_text *why)
{
    /* A successful commit has no results, so the body is parsed only for the text of an error. */
    return check_reply(reply, !contains(reply->body, "\"error\""), why);
}

struct wire_failure check_failure(const struct http_client_reply *reply)
{
    if (reply->rc != 0)
        return wire_failure_of_silence(reply->connected);
    return wire_failure_of_response(reply->status,
                                    http_header_value(reply->message, WIRE_CODE_HEADER),
                                    http_header_value(reply->message, WIRE_OUTCOME_HEADER));
}
