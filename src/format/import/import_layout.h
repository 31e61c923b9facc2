/* import_layout.h — finds the separator and the header of a CSV file. */
#ifndef RQ_IMPORT_LAYOUT_H
#define RQ_IMPORT_LAYOUT_H

#include "import_columns.h"

enum { LAYOUT_SAMPLE_BYTES = 256 * 1024 };

struct layout {
    uint8_t separator;
    uint64_t first_line; /* of the header; or of the first row, if the file has no header */
    bool is_padded;      /* a space follows each separator of that line */
};

/* sample: the start of the text; is_whole: all of it. columns: of the existing table, if there is one.
 * Returns 0; ERR_NOMEM; ERR_INVALID if the text can be read in several ways. */
int layout_find(const struct import_options *o, const struct columns *columns, struct slice sample,
                bool is_whole, struct layout *out, struct err_text *why) MUST_USE;

#endif
