/* tree.h — creates and parses cJSON trees whose memory comes from util/mem.h in tests; cJSON_Delete frees
 * them. Only on the LOOP, because cJSON's allocation hooks are global. */
#ifndef RQ_JSON_TREE_H
#define RQ_JSON_TREE_H

#include <cjson/cJSON.h>
#include <rq/util/buf.h>

cJSON *json_tree_object(void) MUST_USE;             /* an empty one; NULL: memory is short */
cJSON *json_tree_parse(struct slice text) MUST_USE; /* NULL: not JSON, or memory is short */

#endif
