/* print_int.h — shared by the output modes. */
#ifndef RQ_SHELL_TEXT_PRINT_INT_H
#define RQ_SHELL_TEXT_PRINT_INT_H

#include <rq/shell_text/print.h>

/* A value of a row, or the name of a column. */
struct print_cell {
    enum {
        PRINT_CELL_NULL,
        PRINT_CELL_NUMBER, /* or true or false, from a server without exact_values */
        PRINT_CELL_TEXT,   /* it may be invalid UTF-8 */
        PRINT_CELL_BLOB,
    } kind;
    struct slice bytes; /* valid until print_cell_fini */
    struct buf decoded; /* private */
};

/* A failure to allocate stays in out->failed. */
void print_cell_init(struct print_cell *c, const struct json_value *v, struct buf *out);
void print_cell_fini(struct print_cell *c);
/* Appends x'00ff'. */
void print_blob(struct buf *out, struct slice bytes);
/* Appends [0 255], with this separator. */
void print_blob_array(struct buf *out, struct slice bytes, const char *separator);
/* Appends the text of a value for the modes that no program reads back. */
void print_plain(struct buf *out, const struct json_value *v, const struct print_style *style);

/* A result: columns are strings, each row is an array with the same number of values. NULL if one
 * is missing. */
struct print_parts {
    const struct json_value *columns, *types, *rows; /* types is not checked */
};

void print_framed(struct buf *out, struct print_parts p, const struct print_style *style);
void print_csv(struct buf *out, struct print_parts p, const struct print_style *style);
void print_list(struct buf *out, struct print_parts p, const struct print_style *style);
void print_lines(struct buf *out, struct print_parts p, const struct print_style *style);
/* The same for the rows before end; NULL: all. */
void print_lines_until(struct buf *out, struct print_parts p, const struct json_value *end,
                       const struct print_style *style);
void print_html(struct buf *out, struct print_parts p, const struct print_style *style);
void print_insert(struct buf *out, struct print_parts p, const struct print_style *style);
void print_objects(struct buf *out, struct print_parts p, const struct print_style *style);

#endif
