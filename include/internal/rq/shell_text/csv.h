/* csv.h — reads comma-separated text (RFC 4180; a lone CR or LF ends a record, too). Pure. */
#ifndef RQ_SHELL_TEXT_CSV_H
#define RQ_SHELL_TEXT_CSV_H

#include <rq/util/buf.h>

struct csv_field {
    struct slice text; /* without its quotes */
    bool quoted;       /* "" is an empty text, and "NULL" no null */
};

enum { CSV_FIELDS_MAX = 32766 }; /* parameters of an SQLite statement */

struct csv_reader {
    uint8_t separator;
    /* Of the last record; valid as long as its input, and until the next call. */
    struct csv_field *fields;
    size_t fields_count;
    uint64_t line;           /* of the first byte of the last record, from 1 */
    size_t fields_allocated; /* private */
    struct buf unquoted;     /* private */
    uint64_t next_line;      /* private */
    bool after_cr;           /* private */
};

void csv_init(struct csv_reader *r, uint8_t separator);
void csv_fini(struct csv_reader *r);

/* Read one record from the start of input. Empty lines are skipped.
 *   last     no bytes follow input in the file
 *   *used    processed bytes of input
 *   returns  1             the record is in r->fields
 *            0             input ends inside a record, or is empty: call again with the rest of
 *                          input and more bytes
 *            ERR_TOO_BIG   more than CSV_FIELDS_MAX fields
 *            ERR_PROTOCOL  a quote is not closed at the end of the file, or text follows a closing
 *                          quote
 *            ERR_NOMEM
 *   r->line is the line of the record, also after an error */
int csv_next(struct csv_reader *r, struct slice input, bool last, size_t *used) MUST_USE;

#endif
