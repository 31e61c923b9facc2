/* sim_model — a plain SQLite database as the model of the cluster. It executes what the cluster has
 * executed, and writes the expected results as patterns for sim_json_matches. It uses no code of
 * the server: the formats follow reference/http-api.md, "Response documents" and the specification of
 * Hrana.
 *
 * SQLite allocates from the current memory pool, so all calls for one database need the same. */
#ifndef SIM_MODEL_H
#define SIM_MODEL_H

#include "sim_text.h"
#include <sqlite3.h>

enum sim_endpoint { SIM_EXECUTE, SIM_QUERY, SIM_REQUEST, SIM_PIPELINE, SIM_CURSOR };

struct sim_form {
    enum sim_endpoint endpoint;
    bool associative, blob_array, qualify_columns, timings;
    bool no_rows;  /* libSQL: want_rows is false */
    bool any_id;   /* libSQL: only a statement that changes rows has a defined last_insert_rowid */
    uint32_t step; /* CURSOR */
};

sqlite3 *sim_model_open(void); /* empty; close it with sqlite3_close */
/* Opens a backup: a database file, or SQL text with a NUL after it. NULL: it is not valid. */
sqlite3 *sim_model_restore(struct slice backup, bool is_text);
/* Gives the connection the state of a new one: rolls back, and resets temporary tables, foreign
 * keys, last_insert_rowid() and changes(). */
void sim_model_reset(sqlite3 *model);
/* Executes a text, and appends its result, or its error, to *out. Returns false after an error.
 * For libSQL that is the object with message and code; a cursor has all lines of the step. */
bool sim_model_run(sqlite3 *model, const char *sql, const struct sim_form *f, struct sim_text *out);
/* Appends the result of libSQL's request `describe`; returns as sim_model_run. */
bool sim_model_describe(sqlite3 *model, const char *sql, struct sim_text *out);
/* Appends the definitions, rows, rowids and counters of all objects with this prefix. */
void sim_model_content(sqlite3 *model, const char *prefix, struct sim_text *out);
/* Appends the first column of all rows of a query. */
void sim_model_collect(sqlite3 *model, const char *sql, struct sim_text *out);

/* The end of a query for `name` and `type` of the tables and views with the prefix %s, without the
 * tables of a full-text index. */
#define SIM_MODEL_TABLES                                                                           \
    " FROM sqlite_schema WHERE type IN ('table','view') AND name GLOB '%s*'"                       \
    " AND name NOT GLOB '*_fts_*' ORDER BY name"

#endif
