/* api_queue_results.c — divides the results of a batch among its requests. They are encoded as the
 * records for libSQL, whose rows can be skipped without parsing them. In a batch of several requests,
 * each statement has exactly one result. Called by api_queue_flush.c and api_queue_request.c. No side
 * effects. */
#include "api_hrana_record.h"
#include "api_queue.h"

#include <rq/json/fields.h>

static struct slice error_text(struct slice record)
{
    const size_t skipped = api_record_bytes_min(API_RECORD_STATEMENT_ERROR);

    return record.len > skipped ? slice_of(record.data + skipped, record.len - skipped)
                                : slice_str(err_text_of(ERR_SQL));
}

struct statement_error {
    int sqlite_rc;
    struct slice text; /* len 0: the statement has succeeded */
};

/* Removes the records of one statement. Returns false at the end. */
static bool statement_next(struct slice *records, struct statement_error *error)
{
    struct slice record;
    uint8_t kind;

    while (api_record_next(records, &kind, &record)) {
        if (kind == API_RECORD_DONE) {
            *error = (struct statement_error){0};
            return true;
        }
        if (kind == API_RECORD_STATEMENT_ERROR) {
            *error = (struct statement_error){get_u16(record.data), error_text(record)};
            return true;
        }
    }
    return false;
}

/* The batch was executed. Statements before its failure may have been kept, or its results are lost. */
static struct api_queue_result failure_of(struct slice text)
{
    return (struct api_queue_result){.failure = {ERR_SQL, WIRE_OUTCOME_UNKNOWN}, .error = text};
}

struct api_queue_result api_queue_result_of_batch(struct slice body)
{
    const struct slice unreadable = slice_str("the results of the queued write cannot be read");
    struct slice record;
    uint8_t kind;

    if (body.len == 0 || body.data[0] != API_BODY_HRANA)
        return failure_of(unreadable);
    const struct slice records = slice_of(body.data + 1, body.len - 1);
    for (struct slice rest = records; rest.len > 0;) {
        if (!api_record_next(&rest, &kind, &record))
            return failure_of(unreadable);
        if (kind == API_RECORD_REQUEST_ERROR)
            return failure_of(error_text(record));
    }
    return (struct api_queue_result){.records = records};
}

struct api_queue_result api_queue_result_take(struct api_queue_result *batch,
                                              const struct api_queue_member *m)
{
    struct api_queue_result own = {.records = slice_of(batch->records.data, 0)};
    struct statement_error error;

    /* A marker waits for earlier requests. Their SQL is no concern of its client. */
    if (batch->failure.rc && (m->statement_count > 0 || batch->failure.rc != ERR_SQL))
        return *batch;
    for (uint32_t i = 0; i < m->statement_count && statement_next(&batch->records, &error); i++) {
        if (m->is_transaction && own.error.len > 0)
            continue; /* the statement was not executed */
        if (own.error.len == 0)
            own.error = error.text;
        own.records.len = (size_t)(batch->records.data - own.records.data);
    }
    return own;
}

void api_queue_result_write(struct json_writer *w, const struct api_queue_result *result,
                            uint32_t options)
{
    struct slice records = result->records;
    struct statement_error error;

    ASSERT(result->failure.rc == 0);
    json_array_begin(w);
    while (result->error.len > 0 && statement_next(&records, &error)) {
        json_object_begin(w);
        if (error.text.len > 0)
            api_error_put(w, options, error.sqlite_rc, error.text);
        json_object_end(w);
    }
    json_array_end(w);
}
