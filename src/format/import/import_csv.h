/* import_csv.h — splits text into records and fields (RFC 4180; a lone CR or LF ends a record, too). */
#ifndef RQ_IMPORT_CSV_H
#define RQ_IMPORT_CSV_H

#include <rq/import.h>

struct csv_field {
    struct slice text; /* without its quotes */
    bool is_quoted;
};

enum { CSV_FIELDS_MAX = 16384 }; /* the columns of a spreadsheet, which may save empty ones */

struct csv_reader {
    uint8_t separator;
    bool skips_spaces; /* before a field */
    /* Of the last record; valid as long as its input, and until the next call. */
    struct csv_field *fields;
    size_t field_count;
    uint64_t line_ends; /* in the bytes that were used */

    /* Private. */
    enum csv_quoting {
        CSV_QUOTING_OFF,
        CSV_QUOTING_UNSEEN, /* some writers of TSV quote fields, and others do not */
        CSV_QUOTING_SEEN,
        CSV_QUOTING_PROVEN, /* a field has needed its quotes */
    } quoting;
    size_t fields_allocated;
    struct buf unquoted;
    bool ends_field[256];
};

void csv_init(struct csv_reader *r, uint8_t separator, enum import_quotes quotes);
void csv_fini(struct csv_reader *r);

enum csv_result {
    CSV_RECORD,
    CSV_INCOMPLETE, /* call again with more bytes; if there are none, input was empty */
    CSV_OPEN_QUOTE,
    CSV_TEXT_AFTER_QUOTE,
    CSV_DOUBTFUL_QUOTE, /* the field may just as well be several records */
    CSV_TOO_MANY_FIELDS,
    CSV_NO_MEMORY,
};
/* Reads the first record of input, with its line end. An empty line has one empty field.
 * is_last: no bytes follow input in the file. */
enum csv_result csv_next(struct csv_reader *r, struct slice input, bool is_last, size_t *used);

static inline bool csv_field_is_blank(const struct csv_field *f)
{
    return slice_trim(f->text).len == 0;
}
/* Returns the number of fields up to the last one that is not blank. */
size_t csv_width(const struct csv_reader *r);

#endif
