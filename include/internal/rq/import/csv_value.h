/* csv_value.h — writes a value as a field of CSV or TSV, so that an import gives the same value
 * (docs/reference/import.md). Pure: any thread. */
#ifndef RQ_IMPORT_CSV_VALUE_H
#define RQ_IMPORT_CSV_VALUE_H

#include <rq/util/buf.h>

/* U+2035 at the start of a field: the rest is exactly the value. It looks like the apostrophe that
 * other programs put before a formula. But no text begins with it, so an import can remove it. */
#define CSV_GUARD "\xe2\x80\xb5"

struct csv_style {
    struct slice separator, null_text;
    bool guards;
};

/* NULL is written as style->null_text, and a number as in JSON, with a point or an exponent if it is
 * a REAL. declared_type: of the column; empty for an expression and for a name in the header. */
void csv_text_put(struct buf *out, struct slice text, struct slice declared_type,
                  const struct csv_style *style);
void csv_blob_put(struct buf *out, struct slice bytes, struct slice declared_type,
                  const struct csv_style *style);
bool csv_needs_quotes(struct slice text, const struct csv_style *style);

#endif
