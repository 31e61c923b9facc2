/* http_failure.h — interprets an HTTP response that is no reply of rq/wire/pages.h. Pure: any thread. */
#ifndef RQ_HTTP_FAILURE_H
#define RQ_HTTP_FAILURE_H

#include <rq/client_pages.h>

/* Returns the kind of failure, never WIRE_PAGES_OK, and sets why to a text for the user. status and
 * body: as for client_pages_replied. */
enum wire_pages_result http_failure_classify(int status, struct slice body, struct err_text *why);

#endif
