/* api_hrana_record.h — the results for a libSQL client, as api_hrana_encode.c writes them and
 * api_hrana.c reads them, possibly on another node:
 *
 *   API_BODY_HRANA, then records: u8 kind, u32 length (little-endian), bytes */
#ifndef RQ_API_HRANA_RECORD_H
#define RQ_API_HRANA_RECORD_H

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

#endif
