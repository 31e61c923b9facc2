/* import_columns.h — the columns of the table: an existing one, or one that the file defines. */
#ifndef RQ_IMPORT_COLUMNS_H
#define RQ_IMPORT_COLUMNS_H

#include "import_value.h"

#include <rq/util/mem.h>

enum { SHOWN_BYTES = 80 };
/* Returns the start of a user's text for a message: whole characters, and no control characters. */
const char *import_shown(struct slice text, char out[SHOWN_BYTES]);

struct column {
    struct slice name;
    enum column_kind kind;
    bool is_generated;     /* SQLite computes it, so its values in the file are ignored */
    bool is_used;          /* the file has it */
    size_t field;          /* CSV: its position in a record */
    struct column_points { /* CSV with semicolons: what a point in a number may mean */
        uint64_t line;     /* of the first that may separate thousands; 0: none */
        char text[SHOWN_BYTES];
        bool is_settled; /* by another value of the column */
    } points;
    uint64_t object; /* JSON: the last one that had a value for it */
    struct wire_param value;

    /* Private: what the check has seen in a new column. */
    unsigned forms, quoted_forms;
    uint64_t number_count, word_count;
    struct column_doubt { /* the first field that keeps it from being one of numbers */
        uint64_t line;
        enum value_fault fault;
        char text[SHOWN_BYTES];
    } doubt;
};

static inline bool column_is_inserted(const struct column *c)
{
    return c->is_used && !c->is_generated;
}

enum { COLUMN_SLOTS = 4096 };
struct columns {
    struct column *at;
    size_t count;
    bool are_new;

    /* Private. */
    size_t allocated;
    struct arena names;
    uint16_t slots[COLUMN_SLOTS]; /* a hash table of positions, from 1 */
};

void columns_init(struct columns *c, bool are_new);
void columns_fini(struct columns *c);
/* Returns 0, ERR_NOMEM; ERR_TOO_BIG for more than IMPORT_COLUMNS_MAX. */
int columns_add(struct columns *c, struct slice name, enum column_kind kind) MUST_USE;
/* Returns the column with this name in any case, or NULL. In an existing table, spaces, hyphens and
 * underscores may differ too, if only one column matches then. */
struct column *columns_find(const struct columns *c, struct slice name);
/* Appends the names, for a message. */
void columns_list(const struct columns *c, struct buf *out);

/* These note a value of a new column. */
void column_survey_field(struct column *c, const struct import_options *o, struct csv_field field,
                         uint64_t line);
void column_survey_value(struct column *c, const struct wire_param *value);
/* Chooses the type with which a new column keeps its values. Returns 0, or ERR_INVALID if they may be
 * numbers in another notation. */
int column_type_choose(struct column *c, const struct value_rules *rules, const char **type,
                       struct err_text *why) MUST_USE;

#endif
