/* settings.h — the PRAGMA settings of a script, such as foreign_keys. The server keeps that one for
 * all clients, and the others for one request. So the shell keeps those of a script, and sends them
 * with each write to /db/load, which restores them afterwards (internals/tools.md, "Scripts"). */
#ifndef RQ_SHELL_SETTINGS_H
#define RQ_SHELL_SETTINGS_H

#include "session.h"

struct setting {
    unsigned index;            /* of its bit in struct session_settings */
    bool assigned;             /* the statement has a value; otherwise it is a query */
    bool is_valid, is_on;      /* the value is ON or OFF in some spelling; it is ON */
    bool outlasts_transaction; /* a value that is set inside a transaction holds after it */
    bool shared;               /* the server keeps the value for all clients */
};

/* Returns true if the statement is a PRAGMA of such a setting. */
bool settings_parse(struct slice sql, struct setting *out);
/* Records the value, which is valid. */
void settings_set(struct session *s, const struct setting *setting);

enum { SETTINGS_QUERY_MAX = 64 };
/* Writes a SELECT that shows the script's value. Returns false if the script has not set one. */
bool settings_query(const struct session *s, const struct setting *setting,
                    char query[SETTINGS_QUERY_MAX]);

/* Appends a PRAGMA statement for each setting of the script. */
void settings_put(const struct session *s, struct buf *out);
/* Records that a transaction, or a write outside of one, is sent with the settings. */
void settings_used(struct session *s);
/* Ends a script: the settings are as they were before it. Prints a note if the user may expect the
 * script's settings to last. */
void settings_end(struct session *s, struct session_settings before);

#endif
