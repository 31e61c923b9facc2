/* sim_model_rules — where the server is stricter than SQLite (docs/reference/sql.md): it commits no
 * half of a statement, and lets no DROP TABLE change another table. Used by sim_model.c. */
#ifndef SIM_MODEL_RULES_H
#define SIM_MODEL_RULES_H

#include <sqlite3.h>

/* Call it before the first statement of sql is prepared. Returns true if the server refuses it, and then
 * does to the model what that refusal does. on_stream: the client is one of libSQL. */
bool sim_model_refuses(sqlite3 *model, const char *sql, bool on_stream);
/* Call it after a statement has been stepped to its end, with the code of its last step. It keeps the
 * error of the connection. */
void sim_model_follow(sqlite3 *model, sqlite3_stmt *s, int rc);
/* The parameter `transaction`: the request is a savepoint, which is undone unless it is ok. */
void sim_model_request_begin(sqlite3 *model);
void sim_model_request_end(sqlite3 *model, bool ok);

#endif
