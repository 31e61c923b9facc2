/* stored.h — requests that let the shell show and write values as they are stored. */
#ifndef RQ_SHELL_STORED_H
#define RQ_SHELL_STORED_H

#include "session.h"

/* They end the path of each request for rows. rqlite knows only the first, and release 1.3 the first two. */
#define STORED_BLOB_FLAGS "&blob_array=&exact_blobs="
#define STORED_EXACT_FLAG "&exact_values="

/* Like session_send. If a request with has_exact_values reaches a leader of release 1.3, it is sent
 * again without that flag, unless it is for .export. */
const struct client_reply *stored_send(struct session *s, const struct client_request *r);
/* Returns true if the current node ignores exact_values. It prints nothing. */
bool stored_is_ignored(struct session *s);
/* Sets s->texts.generated to the generated columns in the table of the mode insert. They take no values.
 * It prints nothing. */
void stored_generated_update(struct session *s);

#endif
