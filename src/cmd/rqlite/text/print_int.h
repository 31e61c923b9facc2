/* print_int.h — shared by the output modes. */
#ifndef RQ_SHELL_TEXT_PRINT_INT_H
#define RQ_SHELL_TEXT_PRINT_INT_H

#include <rq/shell_text/print.h>

/* Appends the text of a value for csv, line, list and the framed modes: NULL as style->null_text,
 * arrays as [1 2 3]. */
void print_plain(struct buf *out, const struct json_value *v, const struct print_style *style);

/* A result: columns are strings, each row is an array with the same number of values. NULL if one
 * is missing. */
struct print_parts {
    const struct json_value *columns, *rows;
};

void print_framed(struct buf *out, struct print_parts p, const struct print_style *style);
void print_separated(struct buf *out, struct print_parts p, const struct print_style *style);
void print_lines(struct buf *out, struct print_parts p, const struct print_style *style);
/* The same for the rows before end; NULL: all. */
void print_lines_until(struct buf *out, struct print_parts p, const struct json_value *end,
                       const struct print_style *style);
void print_html(struct buf *out, struct print_parts p, const struct print_style *style);
void print_insert(struct buf *out, struct print_parts p, const struct print_style *style);
void print_objects(struct buf *out, struct print_parts p, const struct print_style *style);

#endif
