/* document.h — fetches a JSON object from the current node. */
#ifndef RQ_SHELL_DOCUMENT_H
#define RQ_SHELL_DOCUMENT_H

#include "session.h"

struct document { /* a JSON object fetched from the node */
    struct client_reply reply;
    struct arena arena;
    const struct json_value *root;
};

/* Returns false after printing a message. Call document_fini in both cases. */
bool document_fetch(struct session *s, struct document *d, const char *path);
void document_fini(struct document *d);

#endif
