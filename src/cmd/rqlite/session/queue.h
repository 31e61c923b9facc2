/* queue.h — queued writes (docs/use/api.md). */
#ifndef RQ_SHELL_QUEUE_H
#define RQ_SHELL_QUEUE_H

#include "session.h"

/* Queues a JSON array of statements and prints its sequence number. */
void queue_send(struct session *s, struct slice body);
/* Waits until the current node has written its queue. Returns false after printing a message. */
bool queue_flush(struct session *s);
/* Calls queue_flush if a write was queued since the last call, so that the next request is executed
 * after that write. */
bool queue_wait(struct session *s);

#endif
