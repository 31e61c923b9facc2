/* check.c — checks if a response is a success. */
#define _GNU_SOURCE /* memmem */
#include "check.h"

#include <cjson/cJSON.h>

#include <stdio.h>

static bool contains(struct slice text, const char *part)
{
    return memmem(text.data, text.len, part, strlen(part)) != NULL;
}

/* Finds the error of the first result that has one. */
static bool check_results(struct slice body, char *reason, size_t reason_max)
{
    cJSON *root = cJSON_ParseWithLength((const char *)body.data, body.len);
    const cJSON *results = cJSON_GetObjectItemCaseSensitive(root, "results"), *result;
    const cJSON *error = cJSON_GetObjectItemCaseSensitive(root, "error");
    bool good = false;
    if (!cJSON_IsString(error))
        cJSON_ArrayForEach(result, results)
        {
            error = cJSON_GetObjectItemCaseSensitive(result, "error");
            if (cJSON_IsString(error))
                break;
        }
    if (cJSON_IsString(error))
        (void)snprintf(reason, reason_max, "received error: %s", error->valuestring);
    else if (!cJSON_IsArray(results))
        (void)snprintf(reason, reason_max, "the response is not the JSON of rqlite");
    else if (cJSON_GetArraySize(results) == 0)
        (void)snprintf(reason, reason_max, "expected at least 1 result, got 0");
    else
        good = true;
    cJSON_Delete(root);
    return good;
}

bool check_reply(const struct http_client_reply *reply, bool status_only, char *reason,
                 size_t reason_max)
{
    static const char usual[] = "{\"results\":[{";
    if (reply->rc != 0) {
        (void)snprintf(reason, reason_max, "%s", err_text_of(reply->rc));
        return false;
    }
    if (reply->status != 200) {
        (void)snprintf(reason, reason_max, "received %d %s", reply->status,
                       http_status_text(reply->status));
        return false;
    }
    /* Parsing each response would measure this program. Most responses can be recognized as
     * successful without parsing. */
    bool plain = reply->body.len >= sizeof(usual) - 1 &&
                 memcmp(reply->body.data, usual, sizeof(usual) - 1) == 0 &&
                 !contains(reply->body, "\"error\"");
    return status_only || plain || check_results(reply->body, reason, reason_max);
}

bool check_begun(const struct http_client_reply *reply, char id[CHECK_ID_MAX], char *reason,
                 size_t reason_max)
{
    if (!check_reply(reply, true, reason, reason_max))
        return false;
    cJSON *root = cJSON_ParseWithLength((const char *)reply->body.data, reply->body.len);
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(root, "transaction"));
    bool good = text && strlen(text) < CHECK_ID_MAX && !strpbrk(text, " \r\n");
    if (good)
        (void)snprintf(id, CHECK_ID_MAX, "%s", text);
    else
        (void)snprintf(reason, reason_max, "the response has no ID of a transaction");
    cJSON_Delete(root);
    return good;
}

bool check_committed(const struct http_client_reply *reply, char *reason, size_t reason_max)
{
    return check_reply(reply, !contains(reply->body, "\"error\""), reason, reason_max);
}
