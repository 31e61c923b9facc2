/* api_head.h — what the head of a request says about its database. Private to src/api. LOOP. */
#ifndef RQ_API_HEAD_H
#define RQ_API_HEAD_H

#include "api_int.h"

/* Returns NAME if the host is NAME.domain and not the address of this node; else it is empty. */
struct slice api_head_host_label(const struct api *a, const struct http_message *m,
                                 const char *domain);
/* text: base64, or else a label of a host name. Returns a part of `name`; empty if text is invalid. */
struct slice api_head_name_convert(struct slice text, bool is_base64,
                                   uint8_t name[WIRE_DATABASE_MAX]);
/* Returns the id of the database whose memory the body may use; NODE_UNKNOWN_DATABASE unless the
 * credentials are known to give a permission for it. a must have a node. */
uint64_t api_head_body_owner(const struct api *a, const struct http_message *m);

#endif
