/* mask.h — shows addresses and arguments in logs and diagnostics, without the secrets that they can
 * contain. Pure: any thread. Each function writes a C string to `out`, cuts it to fit cap >= 1, and
 * returns it. */
#ifndef RQ_UTIL_MASK_H
#define RQ_UTIL_MASK_H

#include <stddef.h>

/* Keeps the scheme, the host and the port. A token can be in any other part, so the credentials, and
 * the path with its query, each become "xxxxx".
 *   url  may lack the scheme, or be a list of URLs with commas */
const char *mask_url(const char *url, char *out, size_t cap);
/* The same for a word of a command line, also in the form -flag=value. It masks URLs, addresses with
 * credentials, and JSON objects. */
const char *mask_argument(const char *argument, char *out, size_t cap);

#endif
