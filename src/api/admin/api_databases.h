/* api_databases.h — the endpoints that manage databases (api_databases.c). Private to
 * src/api. LOOP. */
#ifndef RQ_API_DATABASES_H
#define RQ_API_DATABASES_H

#include "api_choice.h"

#include <rq/json/value.h>

/* Copies the record of found->database_id as clients see it; or responds and returns false. */
bool api_database_record(struct api_request *r, const struct node_answer *found,
                         struct wire_database *out);
/* Responds to a creation, change or drop. Status 502: it may have been executed. */
void api_database_changed(struct api_request *r, const struct node_answer *a);

void api_database_time_write(struct json_writer *w, const char *key, int64_t wall_ns); /* 0: null */
void api_trash_put(struct api_request *r); /* api_trash.c: moves r->database there, and responds */

/* Reads a body that is empty or a small JSON object. *first: its first member, or NULL. Returns 0,
 * ERR_INVALID or ERR_NOMEM. */
int api_database_body(struct api_request *r, const struct json_value **first,
                      struct err_text *why) MUST_USE;
/* Returns ERR_INVALID with a sentence that begins with the key of v. */
int api_database_bad_field(const struct json_value *v, const char *problem, struct err_text *why);

struct api_database_plan { /* its slices are valid until the response */
    struct wire_catalog_change change;
    struct slice from; /* a valid name, also "default"; empty: none */
    struct slice at;   /* only with from; not validated; empty: now */
    bool file;         /* the body is the content */
    bool is_exact;     /* only with from: see node_load_args.fork */
    bool to_trash;     /* a change only: the database moves to the trash */
    struct wire_settings settings;
    api_catalog_fn *created; /* responds after a creation with content has succeeded; may be NULL */
};
/* Checks the further permissions, creates r->database with content, and responds (api_load.c). An
 * unknown outcome has status 500. */
void api_database_create_from(struct api_request *r, const struct api_database_plan *plan);

void api_databases(struct api_request *r); /* GET /databases */
void api_database(struct api_request *r);  /* /databases/NAME */

/* The routes below /v1/namespaces/NAME (api_namespaces.c). */
void api_namespace_create(struct api_request *r);
void api_namespace_config(struct api_request *r);
void api_namespace_stats(struct api_request *r);
void api_namespace_fork(struct api_request *r);
void api_namespace_drop(struct api_request *r);

#endif
