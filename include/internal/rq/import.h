/* import.h — turns a file of CSV, TSV or JSON into the statements that insert its rows
 * (docs/reference/import.md). Pure: any thread, one at a time.
 *
 * The file is read twice, in short steps. import_check reads all of it, so that a fault is found
 * before anything is written. import_statements then gives the rows from any position. */
#ifndef RQ_IMPORT_H
#define RQ_IMPORT_H

#include <rq/json.h>
#include <rq/util/err.h>

enum {
    IMPORT_RECORD_BYTES = 32 * 1024 * 1024,
    IMPORT_COLUMNS_MAX = 2000, /* as in SQLite */
    /* One transaction must end before the leader takes the writer from it (-tx-lock-timeout). */
    IMPORT_TRANSACTION_ROWS = 5 * 1000 * 1000,
    IMPORT_TRANSACTION_BYTES = 256 * 1024 * 1024,
};

enum import_format { IMPORT_FORMAT_UNKNOWN, IMPORT_FORMAT_CSV, IMPORT_FORMAT_JSON };
enum import_quotes { IMPORT_QUOTES_UNKNOWN, IMPORT_QUOTES_ON, IMPORT_QUOTES_OFF };
enum import_dates { IMPORT_DATES_UNKNOWN, IMPORT_DATES_DMY, IMPORT_DATES_MDY, IMPORT_DATES_YMD };
enum { IMPORT_NO_SEPARATOR = '\n' }; /* each line is one field */

/* Zeros are the defaults. The texts are borrowed as long as the import exists. */
struct import_options {
    struct slice table;
    struct slice name;     /* of the file */
    struct slice encoding; /* a name that iconv knows */
    struct slice columns;  /* "a,b": they replace the header */
    struct slice null_text;
    bool has_null_text;
    enum import_format format;
    enum import_quotes quotes;
    enum import_dates dates;
    uint8_t separator;
    uint8_t decimal; /* '.' or ',': numbers may have separators of thousands */
    bool create, keeps_text, is_raw;
    uint64_t header_line;
    uint64_t after;      /* so many rows were imported earlier */
    uint64_t batch_rows; /* of each transaction; 0: all */
};
/* Stores one option. Returns 0; ERR_NOT_FOUND for an unknown key; ERR_INVALID. */
int import_option_set(struct import_options *o, struct slice key, struct slice value,
                      struct err_text *why) MUST_USE;

/* The first batch of an import that is continued has created the table already. */
static inline bool import_creates_table(const struct import_options *o)
{
    return o->create && o->after == 0;
}
/* Returns ERR_TOO_BIG, with the text for more than one transaction can take. */
int import_size_refuse(const struct import_options *o, struct err_text *why);

struct import_source {
    /* As env_file_read. */
    int (*read)(void *ctx, void *dst, size_t len, uint64_t offset, size_t *got);
    void *ctx;
    size_t step_bytes; /* about so much text is processed in one call of this module */
};

struct import;
/* Returns NULL if memory is short. */
struct import *import_create(const struct import_options *o, struct import_source source);
void import_destroy(struct import *m); /* m may be NULL */

/* Describes the next column of the existing table, before the check. Returns 0 or ERR_NOMEM. */
int import_column_add(struct import *m, struct slice name, struct slice declared_type,
                      bool is_generated) MUST_USE;

/* Keeps a field such as 1.10 as text in the columns without a type. A full-text index cannot declare any. */
void import_notation_keep(struct import *m);
/* Lets the file have a column with the name rowid, which the table does not declare. */
void import_rowid_allow(struct import *m);

struct import_facts {
    bool is_checked;
    uint64_t bytes;       /* of the file that the check has read */
    uint64_t rows;        /* that it has found, including options.after */
    uint64_t header_line; /* 0: the file has none */
    struct slice create;  /* after the check: the CREATE TABLE; empty if the table exists */
};
struct import_facts import_facts(const struct import *m);

/* Checks the next part of the file. Call it until import_facts says that it is checked.
 * Returns 0. ERR_INVALID, ERR_TOO_BIG: `why` names the line, the cause and the remedy. ERR_NOMEM, or
 * an error of the source. After an error, only import_destroy may follow. */
int import_check(struct import *m, struct err_text *why) MUST_USE;

/* Some consecutive rows as a command of the kind REQUEST. Each statement inserts several rows,
 * because that halves SQLite's time. */
struct import_step {
    struct buf payload;
    uint64_t rows;             /* 0: the file was only skipped, so call again */
    struct buf lines;          /* private: the line of each row */
    size_t rows_per_statement; /* private */
};
void import_step_init(struct import_step *s);
void import_step_fini(struct import_step *s);
/* Fills the step with rows from `first`, but not from `end`. They count from 0, and first < end <=
 * import_facts.rows. Returns like import_check. */
int import_statements(struct import *m, uint64_t first, uint64_t end, struct import_step *s,
                      struct err_text *why) MUST_USE;
/* Reduces the step to the rows of one of its statements, each in a statement of its own. The results
 * then show which row fails. Returns 0 or ERR_NOMEM. */
int import_step_narrow(const struct import *m, struct import_step *s, size_t statement) MUST_USE;
/* Returns the lines of the first and the last row of a statement. */
struct import_lines {
    uint64_t first, last;
};
struct import_lines import_step_lines(const struct import_step *s, size_t statement);

/* Writes the members "columns" and "sample" of a preview, with the first rows of the step. */
void import_preview_write(const struct import *m, const struct import_step *s,
                          struct json_writer *w);

#endif
