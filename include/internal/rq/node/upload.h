/* upload.h — where a higher module keeps a file of a client while it works on it. */
#ifndef RQ_NODE_UPLOAD_H
#define RQ_NODE_UPLOAD_H

#include <rq/node.h>

enum { NODE_UPLOADS = 16, NODE_UPLOAD_PATH_MAX = DB_PATH_MAX + 32 };

/* Returns a path in the data directory. The next start removes a file that is left there.
 * place: below NODE_UPLOADS. */
void node_upload_path(const struct node *n, uint32_t place, char out[NODE_UPLOAD_PATH_MAX]);

#endif
