/* insert.h — collects rows and writes them as the body of one request to /db/execute. Values are
 * parameters. A statement contains many rows, because the server prepares it only once. Pure. */
#ifndef RQ_SHELL_TEXT_INSERT_H
#define RQ_SHELL_TEXT_INSERT_H

#include <rq/util/buf.h>

enum { INSERT_PARAMETERS_MAX = 32766, INSERT_STATEMENT_ROWS = 100 };

struct insert {
    struct buf target; /* private: "table"("column",…) */
    size_t columns;
    struct buf values; /* private: JSON of all rows */
    struct buf ends;   /* private: where each row ends there, as size_t */
    size_t rows;
    size_t column;    /* private: of the next value */
    struct buf casts; /* private: struct insert_cast */
};

/* Names are quoted, so any text will do. */
void insert_init(struct insert *i, struct slice table);
void insert_fini(struct insert *i);

/* Name each column before the first row. */
void insert_column(struct insert *i, struct slice name);

/* A text such as x'41'. As a parameter the server would treat it as a BLOB. So its bytes are sent,
 * and the statement converts them to text. */
struct insert_cast {
    size_t row, column;
};

/* Values of a row, as many as columns, then insert_row. json: a number, text or null as JSON.
 * insert_text: ERR_INVALID if it is no UTF-8; the server would replace such bytes. */
int insert_text(struct insert *i, struct slice text) MUST_USE;
void insert_json(struct insert *i, struct slice json);
void insert_row(struct insert *i);
size_t insert_bytes(const struct insert *i);

/* Append the body: first, if it is not empty, is a statement in front. With single, each row has a
 * statement of its own, so that the results name the one that fails. False: out of memory. */
bool insert_body(const struct insert *i, struct slice first, bool single, struct buf *out);
void insert_clear(struct insert *i); /* the rows */

#endif
