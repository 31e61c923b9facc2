/* api_hrana_record.h — the results for a libSQL client, as api_hrana_encode.c writes them and
 * api_hrana.c and api_queue_results.c read them, possibly on another node:
 *
 *   API_BODY_HRANA, then records: u8 kind, u32 length (little-endian), bytes */
#ifndef RQ_API_HRANA_RECORD_H
#define RQ_API_HRANA_RECORD_H

#include <rq/util/endian.h>
#include <rq/util/slice.h>

enum { API_RECORD_HEAD_BYTES = 1 + 4 };

enum {
    API_RECORD_COLUMNS = 'C',     /* JSON */
    API_RECORD_ROW = 'R',         /* JSON */
    API_RECORD_DESCRIPTION = 'P', /* JSON */
    API_RECORD_DONE = 'D',        /* of a statement: i64 changed rows, i64 last insert rowid */
    /* Both: u16 SQLite's result code, u16 position of the error from 1 (0: none), text. */
    API_RECORD_STATEMENT_ERROR = 'X',
    API_RECORD_REQUEST_ERROR = 'Q',
};

/* Returns the size of the numbers with which a record of this kind begins. */
static inline size_t api_record_bytes_min(uint8_t kind)
{
    switch (kind) {
    case API_RECORD_DONE:
        return 2 * sizeof(uint64_t);
    case API_RECORD_COLUMNS:
    case API_RECORD_ROW:
    case API_RECORD_DESCRIPTION:
        return 0;
    default: /* every other kind is read as an error */
        return sizeof(uint32_t);
    }
}

/* Removes the first record from *rest. Returns false if there is none, or it is malformed. */
static inline bool api_record_next(struct slice *rest, uint8_t *kind, struct slice *record)
{
    if (rest->len < API_RECORD_HEAD_BYTES)
        return false;
    const size_t len = get_u32(rest->data + 1), left = rest->len - API_RECORD_HEAD_BYTES;
    *kind = rest->data[0];
    if (len > left || len < api_record_bytes_min(*kind))
        return false;
    *record = slice_of(rest->data + API_RECORD_HEAD_BYTES, len);
    *rest = slice_of(record->data + len, left - len);
    return true;
}

#endif
