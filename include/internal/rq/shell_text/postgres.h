/* postgres.h — the values and expressions of PostgreSQL in their forms for SQLite
 * (docs/reference/from-postgresql.md). It expects the texts of a session with search_path=pg_catalog,
 * TimeZone=UTC and DateStyle=ISO. Pure. */
#ifndef RQ_SHELL_TEXT_POSTGRES_H
#define RQ_SHELL_TEXT_POSTGRES_H

#include <rq/util/buf.h>

enum postgres_form {
    POSTGRES_OTHER, /* the text that PostgreSQL prints */
    POSTGRES_BOOLEAN,
    POSTGRES_INTEGER,
    POSTGRES_WHOLE, /* numeric(p, 0): stored as an integer, but PostgreSQL computes with a decimal */
    POSTGRES_DECIMAL,
    POSTGRES_ROUNDED, /* a decimal that may lose digits */
    POSTGRES_FLOAT,
    POSTGRES_TEXT,
    POSTGRES_PADDED, /* char(n) */
    POSTGRES_ENUM,
    POSTGRES_UUID,
    POSTGRES_JSON,
    POSTGRES_ARRAY, /* PostgreSQL has turned it into JSON */
    POSTGRES_BYTES,
    POSTGRES_DATE,
    POSTGRES_TIME,
    POSTGRES_TIMESTAMP,
    POSTGRES_INSTANT, /* timestamp with time zone */
};

/* SQLite has no types for times and UUIDs, and compares their texts. So they must be written as the application
 * writes them. */
struct postgres_spelling {
    bool omits_hyphens;       /* of a UUID */
    bool keeps_zero_fraction; /* of a second. Any other fraction has six digits */
};
/* Returns true if the spelling matters for this form. */
bool postgres_form_is_spelled(enum postgres_form form);

/* Returns the form of a built-in type that is no array. name: without a modifier. */
enum postgres_form postgres_form_of(struct slice name);
/* Removes the name of such a type from the front of *rest. Returns POSTGRES_OTHER if there is none. */
enum postgres_form postgres_form_take(struct slice *rest);
/* Returns the declared type of a column in SQLite; static. */
const char *postgres_form_declared(enum postgres_form form);

struct postgres_value {
    int type; /* SQLITE_INTEGER, SQLITE_FLOAT, SQLITE_TEXT or SQLITE_BLOB */
    int64_t integer;
    double real;
    struct slice bytes; /* part of the input, or of `scratch` */
};
/* Converts a value that is not NULL. Returns 0; ERR_INVALID: it has no exact form; ERR_NOMEM. */
int postgres_value_convert(enum postgres_form form, struct postgres_spelling spelling,
                           struct slice text, struct buf *scratch,
                           struct postgres_value *out) MUST_USE;

struct postgres_column {
    const char *name;
    const char *type; /* without a modifier; of a domain, the type that it is based on */
    enum postgres_form form;
};

struct postgres_scope {
    const struct postgres_column *columns;
    size_t count;
    const struct postgres_column
        *value; /* what VALUE means in the check of a domain; may be NULL */
    struct postgres_spelling spelling;
};

enum postgres_translation {
    POSTGRES_UNTRANSLATED, /* SQLite lacks a part of it, or could compute another result */
    POSTGRES_TRANSLATED,
    POSTGRES_FOLDS_ASCII, /* translated, but it has lower() or upper() */
    POSTGRES_USES_UTC,    /* translated, but PostgreSQL takes the time zone of the session */
};
/* Appends an expression for SQLite, unless it is untranslated.
 *   text    as pg_get_expr() prints it, without "pretty"
 *   target  the column that gets its value; NULL: none */
enum postgres_translation postgres_expression_translate(struct slice text,
                                                        const struct postgres_scope *scope,
                                                        const struct postgres_column *target,
                                                        struct buf *out);
/* The same for the default of a column, which may also take the time or draw a UUID. */
enum postgres_translation postgres_default_translate(struct slice text,
                                                     const struct postgres_column *column,
                                                     struct postgres_spelling spelling,
                                                     struct buf *out);

#endif
