/* import_value.h — the value that a field of CSV has in a column. */
#ifndef RQ_IMPORT_VALUE_H
#define RQ_IMPORT_VALUE_H

#include "import_csv.h"

#include <rq/wire.h>

/* What a declared type says about the values of its column. */
enum column_kind {
    COLUMN_ANY,
    COLUMN_VERBATIM, /* the same, but a number must be written as SQLite would show it */
    COLUMN_OTHER, /* such as STRING and UUID: any text, but SQLite converts one that is a number */
    COLUMN_TEXT,
    COLUMN_NUMBER,
    COLUMN_BOOLEAN,
    COLUMN_DATE,
};
static inline bool column_kind_is_strict(enum column_kind kind)
{
    return kind >= COLUMN_NUMBER;
}
enum column_kind column_kind_of(struct slice declared_type);

struct number {
    enum number_form {
        NUMBER_NONE,
        NUMBER_INTEGER,      /* it fits into 64 bits */
        NUMBER_LONG_INTEGER, /* it does not */
        NUMBER_REAL,
    } form;
    bool has_prefix; /* such as 007 and +49, which a number would lose */
    bool has_exponent;
    size_t digits; /* before the exponent */
    int64_t integer;
    struct slice text; /* without a plus sign and separators of thousands, and with a point */
};
enum { NUMBER_TEXT_MAX = 64 };
/* decimal: as in import_options. The result may borrow `room`. */
struct number number_parse(struct slice text, uint8_t decimal, uint8_t room[NUMBER_TEXT_MAX]);
/* Returns true if SQLite can keep all digits of the number. */
bool number_is_exact(const struct number *n);
struct wire_param number_value(const struct number *n);
/* Returns true for a text that is a number only with the option `decimal`. */
bool number_is_formatted(struct slice text);

/* Returns true for a number such as 1.234, whose point may separate thousands. */
bool number_may_have_thousands(struct slice text);

bool blob_is_literal(struct slice text);    /* such as x'00ff' */
bool date_has_iso_start(struct slice text); /* such as 2026-03 */

struct value_rules {
    const struct import_options *options;
    bool quotes_mean_text; /* false if the file quotes all fields */
    struct buf scratch;    /* holds the last value, if that is not part of its field */
};

enum value_fault {
    VALUE_GOOD,
    VALUE_NO_NUMBER,
    VALUE_FORMATTED_NUMBER,
    VALUE_TOO_MANY_DIGITS,
    VALUE_NO_BOOLEAN,
    VALUE_NO_DATE,
    VALUE_OTHER_DATE,
    VALUE_NO_MEMORY,
};
enum value_fault value_of_field(struct value_rules *rules, enum column_kind kind,
                                struct csv_field field, struct wire_param *out);
/* For a value that the file marks as text. SQLite converts it nevertheless in some columns. */
enum value_fault value_of_text(const struct import_options *o, enum column_kind kind,
                               struct slice text, struct wire_param *out);
/* Returns the cause and the remedy, as the rest of a sentence that begins with the value. */
const char *value_fault_text(enum value_fault fault);

/* Removes the guard from the field, and returns true, if it has one. */
bool value_unguard(const struct import_options *o, struct csv_field *field);
struct slice value_null_text(const struct import_options *o);

#endif
