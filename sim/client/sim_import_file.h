/* sim_import_file — a file that sim_import_client.c imports into a table of its own, and what the
 * responses have promised about its rows (oracle C21). */
#ifndef SIM_IMPORT_FILE_H
#define SIM_IMPORT_FILE_H

#include "sim_int.h"
#include "sim_text.h"

struct sqlite3;

struct sim_import_file {
    uint32_t number; /* its table is import_NUMBER */
    enum sim_import_table {
        SIM_IMPORT_CREATED, /* by the import */
        SIM_IMPORT_PLAIN,   /* would accept a row twice */
        SIM_IMPORT_UNIQUE,
    } table;
    uint32_t rows;
    uint32_t batch_rows; /* 0: one transaction */
    uint32_t bad_row;    /* from 1; it violates a constraint. 0: none */
    uint32_t note_digits;
    bool is_json, is_compressed;

    /* The table has the first rows of the file: at least and at most so many. */
    uint32_t least, most;
    bool was_repeated; /* only its idempotency keys keep it from being imported twice */
};

void sim_import_file_draw(struct sim_import_file *f, uint32_t number, struct prng *r);
/* These append to `out`: the statement for a table that the import does not create; the file. */
void sim_import_file_table_put(const struct sim_import_file *f, struct sim_text *out);
void sim_import_file_put(const struct sim_import_file *f, struct sim_text *out);

/* Returns the number of rows before the transaction that has the bad row. */
uint32_t sim_import_file_reachable(const struct sim_import_file *f);
/* Returns true if the error reports the violated constraint, and the line of the bad row. */
bool sim_import_file_is_refused_by(const struct sim_import_file *f, const char *error);
/* Compares its table in a copy of the database with the promises. */
void sim_import_file_check(const struct sim_import_file *f, struct sim *s, struct sqlite3 *copy);

#endif
