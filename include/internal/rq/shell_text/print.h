/* print.h — writes query results and nested documents as text (reference/shell.md, "Output modes" and
 * "Commands").
 * Pure: all output is appended to a buffer. */
#ifndef RQ_SHELL_TEXT_PRINT_H
#define RQ_SHELL_TEXT_PRINT_H

#include <rq/json/value.h>
#include <rq/util/buf.h>

enum print_mode {
    PRINT_COLUMN, /* the frame of rqlite v10: a border after each row */
    PRINT_CSV,
    PRINT_JSON,
    PRINT_LINE,
    PRINT_BOX,
    PRINT_TABLE, /* a border around the header only */
    PRINT_MARKDOWN,
    PRINT_TSV,
    PRINT_JSONL,
    PRINT_HTML,
    PRINT_INSERT,
    PRINT_LIST,
    PRINT_MODES
};

/* "column", "csv", …; PRINT_MODES for an unknown name. */
enum print_mode print_mode_of(const char *name);
const char *print_mode_name(enum print_mode mode);

enum { PRINT_WIDTHS_MAX = 64 };

struct print_layout {                  /* of the modes with a frame; all zero: as rqlite */
    uint32_t widths[PRINT_WIDTHS_MAX]; /* display columns; 0: as wide as the values */
    uint32_t wrap;                     /* limit of a column without a width; 0: none */
    uint32_t rows_max;                 /* 0: all rows */
    bool align;                        /* numbers at the right edge */
};

struct print_style {
    enum print_mode mode;
    const char *null_text;  /* borrowed; for all modes but json, jsonl and insert */
    const char *separator;  /* borrowed; of csv and list; NULL: "," and "|" */
    const char *table;      /* borrowed; of insert */
    struct slice generated; /* columns of that table which insert omits; a NUL follows each name */
    bool headers;           /* names above csv, tsv and list */
    bool blob_array;        /* a BLOB is a list of numbers, except in insert */
    bool guards;            /* csv and tsv are for a file, see csv_value.h */
    bool escape;            /* show control characters of values as \x1b: for terminals */
    struct print_layout layout;
    /* The width of the screen that shows the result; 0: none. The modes table and box then wrap
     * their widest columns, or print one value on each line, and say how many rows a long result has. */
    size_t screen_columns;
};

/* Write one result: an object with "columns" and "values" as /db/query returns it with
 * exact_values, read with JSON_VALUE_FOLDED. Missing members are empty. Failures to allocate stay in out->failed.
 *   returns  false: it is no table of names and rows; nothing was written */
bool print_result(struct buf *out, const struct json_value *result,
                  const struct print_style *style) MUST_USE;

/* Returns the name of a column with a text that is not valid UTF-8, and sets *row, which counts
 * from 1. NULL: the result has no such text. */
const struct json_value *print_invalid_text_find(const struct json_value *result, size_t *row);

/* Write the members of an object, one "key: value" per line, sorted by the bytes of the key.
 *   only  NULL, or the one member of the top level to write */
void print_nested(struct buf *out, const struct json_value *object, const char *only);

/* Append a string as JSON, with quotes. Control characters are escaped; < > & stay as they are. */
void print_json_string(struct buf *out, struct slice text);
/* Append a value as compact JSON; numbers as written. */
void print_json_value(struct buf *out, const struct json_value *v);
/* Append text for a terminal: invalid bytes, and control characters except line feeds and tabs, as
 * \x1b or \u202e. A second call would change nothing more. */
void print_escaped(struct buf *out, struct slice text);
/* Returns true if print_escaped would not change the text. */
bool print_is_harmless(struct slice text);

#endif
