/* import_int.h — what import.c shares with the readers of the two formats.
 *
 *   import.c ─► import_csv_rows.c ─► import_layout.c ─► import_csv.c ─► import_text.c
 *          └──► import_json_rows.c   both use import_record.c, import_columns.c and import_value.c */
#ifndef RQ_IMPORT_INT_H
#define RQ_IMPORT_INT_H

#include "import_layout.h"
#include "import_text.h"

struct import;

/* Each function returns as import_check. */
struct import_format_ops {
    int (*begin)(struct import *m, struct err_text *why); /* at the start of each pass */
    /* Consumes the next record. ERR_EOF: there is none. *is_row: false if it is skipped. */
    int (*next)(struct import *m, bool *is_row, struct err_text *why);
    /* These concern the row that `next` has found. */
    int (*check)(struct import *m, struct err_text *why);
    int (*put)(struct import *m, struct buf *payload, struct err_text *why);
    int (*finish)(struct import *m, struct err_text *why); /* at the end of the check */
};
extern const struct import_format_ops import_csv_ops, import_json_ops;

struct import {
    struct import_options options;
    struct import_source source;
    const struct import_format_ops *format; /* NULL: the file has not been opened */
    struct columns columns;
    bool allows_rowid;
    struct value_rules rules;
    struct import_facts facts;
    struct buf create;
    size_t largest_record;
    uint64_t transaction_bytes; /* of the batch that is being checked */

    struct import_pass {
        bool has_begun;
        struct import_text text;
        uint64_t next_line; /* of the start of the window */
        uint64_t bytes;     /* of text that were consumed */
        uint64_t rows;      /* that were consumed */
        /* The last record. It is valid until the window is filled again. */
        struct slice record;
        uint64_t line;
    } pass;

    struct import_csv_rows {
        struct layout layout;
        struct csv_reader reader;
        size_t field_count; /* of the header, up to its last name */
        struct buf unnamed; /* for each of those fields: 1 if it must be empty */
        bool has_bare_value, has_needless_quotes;
        uint64_t quoted_empty_rows;
    } csv;

    struct import_json_rows {
        enum import_json_place {
            JSON_ROWS_START,
            JSON_ROWS_LOOSE, /* the objects are not in an array */
            JSON_ROWS_FIRST,
            JSON_ROWS_AFTER_ROW,
            JSON_ROWS_AFTER_COMMA,
            JSON_ROWS_END,
        } place;
        uint64_t object;    /* counts the objects that were read, in all passes */
        struct arena arena; /* of one row */
        bool has_scalar;
        bool wraps_rows; /* a member has an array of objects or arrays */
    } json;
};

/* Sets `why` to the text after the line of the last record. Returns ERR_INVALID. */
int import_fail(const struct import *m, struct err_text *why, const char *format, ...)
    PRINTF_LIKE(3, 4);
int import_value_fail(const struct import *m, const struct column *c, struct slice text,
                      enum value_fault fault, struct err_text *why);
/* As import_text_fill, but returns as import_check. */
int import_window_fill(struct import *m, size_t wanted, struct err_text *why) MUST_USE;
/* Enlarges the window, because it ends within a record. hint: for a record above the limit. */
int import_window_grow(struct import *m, const char *hint, struct err_text *why) MUST_USE;
/* Makes the first bytes of the window the last record, and checks that they are UTF-8. */
int import_record_take(struct import *m, size_t bytes, uint64_t line_ends,
                       struct err_text *why) MUST_USE;
/* Finds or creates the column for a name of the file or of the option `columns`. */
int import_column_use(struct import *m, struct slice name, struct column **out,
                      struct err_text *why) MUST_USE;

#endif
