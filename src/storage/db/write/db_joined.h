/* db_joined.h — the execution of queued requests that one command joins (rq/wire/joined.h). */
#ifndef RQ_DB_JOINED_H
#define RQ_DB_JOINED_H

#include "db_int.h"
#include <rq/wire/joined.h>

/* Like db_request_run, for a command with the flag WIRE_CMD_JOINED. */
int db_joined_run(struct db *d, struct db_write *req, const struct wire_cmd *cmd,
                  enum db_place place, bool *stopped);

#endif
