/* api_activity_count.c — see api_activity.h. api_activity.c takes samples of the counts. */
#include "api_activity.h"

#include <rq/util/text.h>

void api_activity_count(const struct api_request *r, const struct node_answer *answer,
                        bool has_sql_error)
{
    struct api *a = r->conn->api;

    if (has_sql_error || answer->rc == ERR_SQL)
        a->latency.sql_failures++;
    else if (answer->rc == 0 && !answer->in_transaction)
        histogram_add(answer->raft_index ? &a->latency.write : &a->latency.read,
                      env_now_ns(a->env) - r->started_ns);
}

/* Returns true if a result has the member "error" or "error_v2". Only its text tells that, because
 * another node may have encoded it. A column of an associative row can have such a name too, so the
 * depth decides. It counts from the end, because `results` may be only their last part. */
static bool has_error_member(struct slice results)
{
    enum { RESULT_DEPTH = 2 };
    int64_t depth = 0, error_depth = INT32_MAX;
    bool in_string = false;

    if (!text_contains(results, "rror")) /* memchr would find a quote or an e too often */
        return false;
    for (size_t at = 0; at < results.len; at++) {
        const struct slice rest = slice_of(results.data + at, results.len - at);
        const uint8_t c = rest.data[0];
        if (in_string) {
            at += c == '\\';
            in_string = c != '"';
        } else if (c == '"') {
            if (depth < error_depth &&
                (slice_begins_with(rest, "\"error\":") || slice_begins_with(rest, "\"error_v2\":")))
                error_depth = depth;
            in_string = true;
        } else {
            depth += (c == '[' || c == '{') - (c == ']' || c == '}');
        }
    }
    return error_depth - depth == RESULT_DEPTH;
}

static bool body_has_error(struct slice body)
{
    enum { REPLAYED_BYTES = 1 + 8 };

    if (body.len > REPLAYED_BYTES && body.data[0] == API_BODY_REPLAYED)
        body = slice_of(body.data + REPLAYED_BYTES, body.len - REPLAYED_BYTES);
    return body.len > 0 && (body.data[0] != API_BODY_RESULTS || has_error_member(body));
}

void api_activity_count_results(const struct api_request *r, const struct node_answer *answer)
{
    api_activity_count(r, answer, answer->rc == 0 && body_has_error(answer->body));
}
