/* api_auth.h — for endpoints that refuse a client after the router has admitted it. Private to
 * src/api. LOOP. */
#ifndef RQ_API_AUTH_H
#define RQ_API_AUTH_H

#include "api_int.h"

/* Responds with status 401, and logs and counts that like a refusal of the router. */
void api_auth_refuse(struct api_request *r);

#endif
