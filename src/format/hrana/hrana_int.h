/* hrana_int.h — private functions of the hrana module. */
#ifndef RQ_HRANA_INT_H
#define RQ_HRANA_INT_H

#include <rq/hrana.h>
#include <rq/json/value.h>

/* Returns a member of an object; NULL if n is not an object, or the member is missing or null. */
static inline const struct json_value *hrana_member(const struct json_value *n, const char *key)
{
    const struct json_value *member = json_member(n, key);
    return member && member->kind != JSON_VALUE_NULL ? member : NULL;
}

/* Convert a typed value (docs/use/libsql.md). Returns 0, ERR_INVALID, ERR_NOMEM. */
int hrana_value_read(const struct json_value *n, struct arena *arena,
                     struct wire_param *out) MUST_USE;
/* The same for a value of HRANA_FORM_STATEMENTS, which has no member "type". */
int hrana_plain_value_read(const struct json_value *n, struct arena *arena,
                           struct wire_param *out) MUST_USE;

/* Converts a body of HRANA_FORM_STATEMENTS to a batch. Returns like hrana_parse. */
int hrana_statements_read(const struct json_value *root, struct arena *arena,
                          struct hrana_request *out, struct err_text *why) MUST_USE;

#endif
