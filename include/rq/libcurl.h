/* libcurl.h — loads libcurl when it is first needed. With the thirty libraries that it depends on,
 * it would be a third of the memory of an idle node, and most nodes never use it.
 *
 * This module defines the functions of <curl/curl.h> that rqlited calls, and forwards them. */
#ifndef RQ_LIBCURL_H
#define RQ_LIBCURL_H

#include <rq/util/err.h>

/* Loads the library, once per process. Any thread. Returns 0, or ERR_NOT_FOUND with a text for the
 * operator; no function of libcurl may be called then. */
int libcurl_load(struct err_text *why) MUST_USE;

#endif
