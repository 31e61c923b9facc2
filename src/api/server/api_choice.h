/* api_choice.h — the database of a request, and its record in the catalog. Private to src/api. LOOP. */
#ifndef RQ_API_CHOICE_H
#define RQ_API_CHOICE_H

#include "api_int.h"

#define API_DATABASE_NAME_RULE                                                                     \
    "the name of a database has 1 to 63 lower case letters, digits, '-' and '_'"

static inline struct slice api_database_name(const struct api_request *r)
{
    return r->database.len > 0 ? r->database : slice_str(WIRE_DEFAULT_DATABASE);
}

/* These use the payload of the connection. They call done() once, possibly before they return, unless
 * the request is dropped. find: the answer has the id of r->database, and node_catalog is current,
 * unless the level of r is none. */
void api_database_find(struct api_request *r, api_catalog_fn *done);
void api_database_find_at(struct api_request *r, enum wire_level level, api_catalog_fn *done);
void api_database_change(struct api_request *r, const struct wire_catalog_change *change,
                         api_catalog_fn *done);
/* Executes the PRAGMA of the settings in r->database. change: NULL to read them, with a short timeout. */
void api_database_settings(struct api_request *r, const struct wire_settings *change,
                           api_catalog_fn *done);
/* Responds with the error rc. text: NULL for that of rc. */
void api_database_failed(struct api_request *r, struct wire_failure f, const char *text);

/* Each sets r->database if it finds a name, and returns true also if there is none. If it refuses
 * the request, as for an invalid or conflicting name, it responds and returns false. name: valid
 * until the response. libsql: the endpoint is one of libSQL's server. */
bool api_choose_name(struct api_request *r, struct slice name);
bool api_choose_by_headers(struct api_request *r);
bool api_choose_by_host(struct api_request *r, bool libsql);
/* Returns true if r->database is in the catalog of this node, which may be behind. `default` is
 * known even while there is no node. */
bool api_choice_is_known(const struct api_request *r);
/* For an authorized request: creates r->database if that is enabled and permitted. binds: then sets
 * r->database_id, or fails with ERR_NO_DATABASE. It calls done() as api_database_find does; at once
 * for `default`. */
void api_choice_prepare(struct api_request *r, bool binds, api_catalog_fn *done);
/* Returns true between such a call with `binds` and the moment when the id is known. */
bool api_choice_is_binding(const struct api_request *r);

#endif
