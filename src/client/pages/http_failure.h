/* http_failure.h — interprets an HTTP response that is no reply of rq/wire/pages.h. Pure: any thread. */
#ifndef RQ_REMOTE_HTTP_H
#define RQ_REMOTE_HTTP_H

#include <rq/client_pages.h>

/* Returns the kind of failure, never WIRE_PAGES_OK, and sets why to a text for the user. status and
 * body: as for remote_replied. */
enum wire_pages_result remote_http_failure(int status, struct slice body, struct err_text *why);

#endif
