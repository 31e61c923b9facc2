/* negotiation.h — how a client and a node agree on a format of the page protocol or of the lease
 * protocol (internals/formats.md, "Newer data is refused untouched"). Pure: any thread.
 *
 * The first byte of a request is its format, and the reply has the same format. A client begins with its
 * newest one. A node that does not accept it executes nothing, and responds with the status 400 and
 *
 *   accepted formats: MIN-MAX; a text for people
 *
 * The client then continues with the newest format that both have. All releases share these rules. */
#ifndef RQ_WIRE_NEGOTIATION_H
#define RQ_WIRE_NEGOTIATION_H

#include <rq/wire.h>

/* For a node. Returns true, and the body of the response, if the request has a format outside the range. */
bool wire_format_is_refused(struct slice request, struct version_range accepted,
                            struct err_text *response);
/* For a client that has sent the format *format, and also has those from `oldest` on. Returns true, and
 * lowers *format, if the response refuses that format and accepts one of the older ones. */
bool wire_format_lower(uint8_t *format, uint8_t oldest, int status, struct slice response);

#endif
